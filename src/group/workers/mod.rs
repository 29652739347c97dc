//! The work of the storage threads. The threads themselves are started elsewhere.
//!
//! Disk operations can block for a long time. So the server has one thread for the log and one for snapshots
//! (`server`). The simulator runs the same workers and chooses how long each step takes
//! (`sim`). A worker owns its files, handles one request after the other, and reports the
//! result.

mod log_worker;
mod snapshot_worker;

pub(crate) use log_worker::unreserved_record_bytes;
pub use log_worker::{IDLE, LogReport, LogRequest, LogWorker};
pub use snapshot_worker::{SnapshotReport, SnapshotRequest, SnapshotWorker};
