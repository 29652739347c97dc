//! The public paths of releases 0.1.0 to 0.3.0, when quorate was one crate. `tests/earlier_paths.rs` has a
//! list of them. New programs should use the documented interfaces.

#![allow(missing_docs, reason = "these modules are hidden from the documentation")]

pub use quorate_course as course;
pub use quorate_lua as lua;
pub use quorate_raft as raft;
pub use quorate_rdb as rdb;
pub use quorate_runtime as runtime;
pub use quorate_server as server;
#[cfg(feature = "simulator")]
pub use quorate_sim as sim;
pub use quorate_tools::load as bench;
pub use quorate_wire::{http, http2, resp};

pub mod cli {
    pub use quorate_cli::main;
    pub use quorate_client::{Reply, read_reply};
    pub use quorate_console::{EXIT_DAMAGED, EXIT_FAILED, EXIT_INTERNAL, EXIT_IO, EXIT_USAGE, Failure};
    #[cfg(feature = "simulator")]
    pub use quorate_sim::command_line::main as simulate;
}

pub mod commands {
    pub use quorate_commands::*;
    pub use quorate_wire::resp::errors::REMOVED;
}

pub mod lincheck {
    pub use quorate_lincheck::*;
}

pub mod net {
    pub use quorate_net::*;
    pub use quorate_wire::frame::*;
}

pub mod node {
    pub use quorate_node::*;
}

pub mod replica {
    pub use quorate_base::time::Now;
    pub use quorate_replica::*;
}

pub mod storage {
    pub use quorate_node::recovery::*;
    pub use quorate_node::workers;
    pub use quorate_storage::*;
}

pub mod store {
    pub use quorate_base::time::WallClock;
    pub use quorate_store::*;
}

pub mod util {
    pub use quorate_base::*;
    pub use quorate_wire::protobuf;

    pub mod sort {
        pub fn sort_few<T, K: Ord>(elements: &mut [T], key: impl Fn(&T) -> K) {
            elements.sort_by_key(key);
        }
    }

    pub mod tree {
        pub fn collect_tree<T, C: Default + Extend<T>>(elements: impl IntoIterator<Item = T>) -> C {
            let mut tree = C::default();
            tree.extend(elements);
            tree
        }
    }
}
