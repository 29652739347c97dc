//! The work of the storage threads. The threads themselves are started elsewhere.
//!
//! Disk operations can block for a long time. So the server has one thread for the log and one for snapshots
//! (`server`). The simulator runs the same workers and chooses how long each step takes (`sim`). A worker
//! owns its files, handles one request after the other, and reports the result.
//!
//! For example, three log writes arrive during a sync. The log worker writes them as one batch, and reports
//! them after one more sync.
//!
//! Invariant: a write is reported, and the messages that depend on it are released, only after it is on the
//! disk.

mod log_worker;
mod snapshot_worker;

pub(crate) use log_worker::unreserved_record_bytes;
pub use log_worker::{IDLE, LogReport, LogRequest, LogWorker};
pub use snapshot_worker::{SnapshotReport, SnapshotRequest, SnapshotWorker};
