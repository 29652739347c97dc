//! The public paths of releases 0.1.0 to 0.3.0, when quorate was one crate. `tests/earlier_paths.rs` has a
//! list of them. New programs should use the documented interfaces.
//!
//! An alias restores the name of an item, not the earlier names of its fields, variants and methods.

#![allow(missing_docs, reason = "these modules are hidden from the documentation")]

// Rustdoc shows re-exports that are not hidden themselves, even through a hidden glob import.
#[doc(hidden)]
pub use quorate_lua as lua;
#[doc(hidden)]
pub use quorate_rdb as rdb;
#[doc(hidden)]
pub use quorate_tools::load as bench;
#[doc(hidden)]
pub use quorate_wire::{http, http2};

#[doc(hidden)]
pub use self::util::{bounded, identity, prng, shared_bytes};

pub mod cli {
    pub use quorate_cli::main;
    pub use quorate_client::{Reply, read_reply};
    pub use quorate_console::{EXIT_DAMAGED, EXIT_FAILED, EXIT_INTERNAL, EXIT_IO, EXIT_USAGE, Failure};
    #[cfg(feature = "simulator")]
    pub use quorate_sim::command_line::main as simulate;

    pub mod settings {
        pub use quorate_server::settings::{Action as Wish, Settings, read};
    }
}

pub mod commands {
    pub use quorate_commands::etcd::allows_watch;
    pub use quorate_commands::*;
    pub use quorate_wire::resp::errors::REMOVED;
}

pub mod course {
    pub use quorate_course::{Adapter as Desk, DecodeError as Kind, SimulatorAddress as Dialect, *};
}

pub mod lincheck {
    pub use quorate_lincheck::{ModelStore as State, *};
}

pub mod net {
    pub use quorate_net::{Socket as Connection, *};
    pub use quorate_wire::frame::*;
}

pub mod node {
    pub use quorate_node::*;

    pub mod peers {
        pub use quorate_node::peers::*;
        pub use quorate_replica::Request as Forwarded;
    }
}

pub mod raft {
    pub use quorate_raft::{
        ChangeOutcome as Changed, ChangeRejection as Refusal, EntryRange as Stretch, LeaderHeader as Reign,
        MemberRole as Standing, MessageStamp as Beat, ProposalOutcome as Proposal,
        SnapshotChunk as SnapshotPart, StorageRead as Fetch, StoredData as Wanted, WriteAck as Receipt, *,
    };
}

pub mod replica {
    pub use quorate_base::time::Now;
    pub use quorate_replica::{
        AdminRequest as Order, ReplyTo as Asker, Request as Returned, Request as Unexecuted,
        RequestNumber as Ticket, Response as Answer, *,
    };
}

pub mod resp {
    pub use quorate_wire::resp::*;

    pub use super::commands::{COMMANDS, Categories, Command as CommandSpec, Flags, Keys, find, find_name};
}

pub mod runtime {
    pub use quorate_course::{run as run_course, turn_in_memory};
    pub use quorate_runtime::{MailboxSender as Address, *};
}

pub mod server {
    pub use quorate_server::{Listeners as Doors, wait_for_cluster as wait_to_be_taken_in, *};

    pub use super::node::peers::handshake::{NotForUs, PeerStream as Hearing, cluster_of_caller as greeting};
    pub use super::node::peers::{Forwarded, Hello, PeerIdentities as Acquaintances, PeerMessage};
}

#[cfg(feature = "simulator")]
pub mod sim {
    pub use quorate_sim::{
        Bug as Planted, DataDirectory as Node, FailingRun as Failing, NodeSettings as Make,
        RunFailure as ShrinkFailure, RunOptions as Order, RunResult as Outcome, RunSize as Size,
        RunStatistics as Summary, TraceBuffer as Lines, Workers as Life, *,
    };
}

pub mod storage {
    pub use quorate_node::recovery::*;
    pub use quorate_node::workers;
    pub use quorate_storage::*;

    pub use self::{ReplicatedState as Image, load_snapshot as load};

    pub mod wal {
        pub use quorate_storage::wal::{LogSizes as Options, *};
    }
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

// Only release 0.1.0 had the following modules.

#[doc(hidden)]
pub use self::lincheck as check;
#[doc(hidden)]
pub use self::storage::snapshot;

pub mod codec {
    pub use super::util::codec::{DecodeError as Garbage, *};
}

pub mod disk {
    pub use super::storage::disk::{DurabilityBug as Neglect, *};
}

pub mod keepers {
    pub use super::node::SnapshotSchedule as Imaging;
    pub use super::node::workers::{
        IDLE, LogReport, LogRequest as LogOrder, LogWorker as LogKeeper, SnapshotReport,
        SnapshotRequest as SnapshotOrder, SnapshotWorker as SnapshotKeeper,
    };
}

pub mod kv {
    pub use super::commands::{COMMANDS, Command as Form, Update as Command};
    pub use super::store::{
        Bytes, ClientId, Key, RequestId, Restorer, Revision, Store, Token, Value, WallClock,
    };
}

pub mod limits {
    pub use super::util::limits::{
        CLIENT_SESSIONS_MAX as CLIENTS_MAX, ENTRY_READ_BYTES as READ_BACK_BYTES,
        PEER_OUTPUT_BYTES_MAX as LINK_UNWRITTEN_MAX, QUEUED_BYTES_MAX as HELD_BYTES_MAX,
        QUEUED_REQUESTS_MAX as HELD_REQUESTS_MAX, READ_REPLY_BYTES as READ_ANSWER_BYTES,
        REPLIES_PER_CLIENT_MAX as ANSWERS_PER_CLIENT_MAX,
        REPLY_BYTES_PER_CLIENT_MAX as ANSWER_BYTES_PER_CLIENT_MAX,
        RESP_UNAUTHENTICATED_ARGUMENTS_MAX as RESP_STRANGER_ARGUMENTS_MAX,
        SNAPSHOT_REQUESTS_MAX as SNAPSHOT_ORDERS_MAX, STORED_REPLY_BYTES_MAX as ANSWER_BYTES_MAX,
        WAL_RECYCLED_MAX as WAL_RETIRED_MAX, *,
    };
}

pub mod load {
    pub use super::bench::{
        BenchError as LoadError, ErrorClass as Refusal, KindStatistics as KindFigures, Statistics as Figures,
        *,
    };
}

pub mod wal {
    pub use super::storage::wal::{
        DurableBatch as Durable, NextSegment as Spare, RecoveredLog as Recovered, TornTail as Cut, *,
    };
}
