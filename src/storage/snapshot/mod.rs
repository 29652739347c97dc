//! Snapshots: files that contain the state machine up to a position in the log, and replace the entries
//! before it (section 7 of the Raft paper; R15).
//!
//! A snapshot file contains the state machine as a sequence of blocks, and the membership at that position.
//! This module does not interpret the blocks.
//!
//! # Creating files
//!
//! A file with a snapshot's name is always complete. It is written under a temporary name: `building` for
//! this node's own snapshots, `receiving` for a leader's. When it is synced (and a received file also
//! verified), it is renamed and the directory is synced. Only then is it used. [`Snapshots::open`] deletes
//! temporary files that a crash left behind.
//!
//! # Detecting damage
//!
//! The header, every block and the footer have a checksum. The checksums form a chain, so blocks that are
//! missing, moved or from another file are detected. Opening the directory only checks headers and footers,
//! because files can be large; blocks are checked when they are read. The snapshot's id contains a digest of
//! all blocks, so files with equal ids are identical, and a transfer can continue from another sender.
//!
//! # Deleting files
//!
//! The two newest snapshots are kept, so that there is another snapshot if the newest is damaged. A damaged
//! file is reported, and deleted after two newer valid ones exist. A disk that is short of space keeps only
//! one.
//!
//! # Errors
//!
//! [`Snapshots`] can be used after every error, and the log still has the entries. A full disk, a failed sync
//! or an invalid transfer ends the attempt, and its file is deleted. A failed sync is never repeated, since
//! it could report success without writing anything.
//!
//! `docs/internals/disk-format.md` describes the format. All file access goes through
//! [`Disk`](crate::disk::Disk). The calls can block for a long time, so [`Snapshots`] should have a
//! thread of its own.
//!
//! # Known limitations
//!
//! * Snapshots are not compressed.
//! * A transfer does not resume after a restart of the receiver.

mod check;
mod error;
mod file;
mod pending_file;
mod reader;
mod receive;
mod snapshots;
mod stream;

pub use error::SnapshotError;
pub use receive::Received;
pub use snapshots::{DIVERGED_NAME, Found, Snapshots};
pub use stream::{SnapshotStream, StreamError};
