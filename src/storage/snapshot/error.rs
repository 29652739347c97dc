//! Errors of snapshots. Each message says what happened, where, and what to do.

use std::error::Error;
use std::fmt;

use quorate_base::identity::ClusterId;

use crate::disk::DiskFailure;

/// Why an operation on a snapshot failed.
#[derive(Clone, Debug)]
pub enum SnapshotError {
    /// The disk is full. The attempt has ended and its file is deleted. A later attempt may succeed (R16).
    Full {
        /// The size of the part that could not be written, in bytes; 0 if it is unknown.
        bytes: u64,
    },
    /// A disk operation failed. If a file was being written, it is deleted if possible.
    Failed(DiskFailure),
    /// Data that was durable cannot be read.
    Damaged {
        /// The file.
        file: String,
        /// The position in the file.
        offset: u64,
        /// The problem.
        what: String,
    },
    /// A received snapshot does not match its id. Its file is deleted.
    InvalidTransfer {
        /// The position in the file.
        offset: u64,
        /// The problem.
        what: String,
    },
    /// The file belongs to another cluster.
    Foreign {
        /// The file.
        file: String,
        /// The cluster to which the file belongs.
        found: ClusterId,
        /// The cluster of this node.
        expected: ClusterId,
    },
    /// The file was written by a later version of this program.
    Newer {
        /// The file.
        file: String,
        /// The version of its format or of the cluster.
        version: u32,
    },
    /// The snapshot does not exist, or was deleted.
    NotFound {
        /// The file name.
        file: String,
    },
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotError::Full { bytes } => {
                formatter.write_str("not enough disk space for a snapshot")?;
                if *bytes > 0 {
                    write!(formatter, "; the next {bytes} bytes could not be written")
                } else {
                    Ok(())
                }
            }
            SnapshotError::Failed(failure) => {
                write!(formatter, "{failure}; check the disk")
            }
            SnapshotError::Damaged { file, offset, what } => {
                write!(formatter, "{file} is damaged at byte {offset}: {what}")
            }
            SnapshotError::InvalidTransfer { offset, what } => write!(
                formatter,
                "the received snapshot is invalid at byte {offset}: {what}. It was deleted; \
                 check the sender's disk if this happens again"
            ),
            SnapshotError::Foreign { file, found, expected } => write!(
                formatter,
                "{file} belongs to cluster {:016x}, but this is cluster {:016x}; check the path of the \
                 data directory",
                found.0, expected.0
            ),
            SnapshotError::Newer { file, version } => write!(
                formatter,
                "{file} has version {version}, which this release of quorate does not support; use a later \
                 release"
            ),
            SnapshotError::NotFound { file } => {
                write!(formatter, "{file} does not exist any more; use the latest snapshot")
            }
        }
    }
}

impl Error for SnapshotError {}

impl From<DiskFailure> for SnapshotError {
    fn from(failure: DiskFailure) -> SnapshotError {
        SnapshotError::Failed(failure)
    }
}

impl SnapshotError {
    pub(super) fn damaged(file: &str, offset: u64, what: impl Into<String>) -> SnapshotError {
        SnapshotError::Damaged { file: file.to_owned(), offset, what: what.into() }
    }

    /// Converts a failed write of `bytes` bytes. A full disk becomes `Full`, after which the node can try
    /// again; every other failure becomes `Failed`.
    pub(super) fn of_write(failure: DiskFailure, bytes: u64) -> SnapshotError {
        if failure.is_full() { SnapshotError::Full { bytes } } else { SnapshotError::Failed(failure) }
    }
}
