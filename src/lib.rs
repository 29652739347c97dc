//! Quorate: a small, fast, linearizable, Raft-replicated key-value store.
//!
//! [`Cluster`] runs nodes inside your program, so that its tests need no server:
//!
//! ```
//! use std::io::{BufRead, BufReader, Write};
//! use std::net::TcpStream;
//!
//! // Any Redis client can connect to the address.
//! let ask = |address, command: &str| -> std::io::Result<String> {
//!     let mut stream = TcpStream::connect(address)?;
//!     write!(stream, "{command}\r\n")?;
//!     BufReader::new(stream).lines().next().expect("a reply")
//! };
//!
//! let mut cluster = quorate::Cluster::start(3)?;
//! assert_eq!(ask(cluster.redis_address(1)?, "INCR visits")?, ":1");
//!
//! cluster.kill(cluster.leader()?)?;
//! let successor = cluster.leader()?;
//! assert_eq!(ask(cluster.redis_address(successor)?, "INCR visits")?, ":2");
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! To replicate a state machine of your own, use the crate [`quorate_raft`]. `docs/embedding.md` describes
//! both interfaces, and `docs/internals/architecture.md` says what each crate of the workspace is for.

mod earlier_paths;

#[doc(hidden)]
pub use earlier_paths::*;
#[doc(inline)]
pub use quorate_server::{Cluster, ClusterBuilder};
