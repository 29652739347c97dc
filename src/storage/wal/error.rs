//! Errors of the log. Each message says what happened, where, and what to do.

use std::error::Error;
use std::sync::Arc;
use std::{fmt, io};

use quorate_base::limits::FREE_BYTES_TO_START;
use quorate_raft::{Index, Position};

use super::Identity;
use crate::disk::DiskFailure;

/// Why a log could not be opened. Only with [`OpenError::Failed`] and [`OpenError::Full`] may files have
/// changed: recovery was interrupted and continues next time.
#[derive(Debug)]
pub enum OpenError {
    /// The directory contains no log.
    NotFound,
    /// The directory already contains a log.
    AlreadyExists {
        /// A segment of that log.
        file: String,
    },
    /// The log belongs to another node.
    Foreign {
        /// The segment with the other identity.
        file: String,
        /// The node to which the log belongs.
        found: Identity,
        /// The node that tried to open the log.
        expected: Identity,
    },
    /// The log was written by a later version of this program.
    Newer {
        /// The segment with the later version.
        file: String,
        /// The format version.
        version: u32,
    },
    /// A segment that is needed does not exist.
    MissingSegment {
        /// The name.
        file: String,
    },
    /// Data that was durable cannot be read (D7). It is not removed, because entries in it may be committed.
    Damaged {
        /// The segment.
        file: String,
        /// The position in the file.
        offset: u64,
        /// The problem.
        what: String,
    },
    /// There is not enough space to copy the last segment.
    Full {
        /// The space needed, in bytes.
        bytes: u64,
    },
    /// A disk operation failed.
    Failed(DiskFailure),
}

/// Why a batch was not written.
#[derive(Debug)]
pub enum WriteError {
    /// There is no space for another segment. Nothing was written; the call can be repeated (R16).
    Full {
        /// The space needed, in bytes.
        bytes: u64,
    },
    /// A disk operation failed, now or earlier. Final: the node must not send anything that depends on this
    /// log (D5).
    Failed(DiskFailure),
}

/// Why entries could not be read.
#[derive(Debug)]
pub enum ReadError {
    /// The first requested entry was deleted after a snapshot.
    Compacted {
        /// The log starts after this position.
        start: Position,
    },
    /// The log ends before the requested entries. They may have been replaced.
    Unavailable {
        /// The index after the last entry.
        next: Index,
    },
    /// Data that was durable cannot be read (D6). Final, like a failed write.
    Damaged {
        /// The segment.
        file: String,
        /// Where the record starts.
        offset: u64,
        /// The problem.
        what: String,
    },
    /// A disk operation failed, now or earlier. Final (D5).
    Failed(DiskFailure),
}

/// Advice for a node with an unusable log. The other nodes have its data.
const ADVICE_TO_REPLACE: &str = "Do not change the files. Remove this node from the cluster and add a new \
                                 one with an empty directory; for a single node, see docs/repair/damaged.md";

/// Advice for an administrator whose disk has no space for `bytes` more bytes.
fn advice_to_free(bytes: u64) -> String {
    let megabytes = bytes.max(FREE_BYTES_TO_START).div_ceil(1_000_000);
    format!("free at least {megabytes} MB and start again")
}

impl OpenError {
    /// The message without the advice, for damage that the node repairs.
    pub fn without_advice(&self) -> String {
        self.to_string().trim_end_matches(ADVICE_TO_REPLACE).trim_end_matches(". ").to_owned()
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::NotFound => formatter.write_str("the directory contains no log; check its path"),
            OpenError::AlreadyExists { file } => {
                write!(formatter, "the directory already contains a log ({file}); choose an empty directory",)
            }
            OpenError::Foreign { file, found, expected } => write!(
                formatter,
                "{file} belongs to {}, but this is {}; check {}",
                Named(found),
                Named(expected),
                if found.incarnation == expected.incarnation {
                    "the setting id"
                } else {
                    "the path of the data directory"
                }
            ),
            OpenError::Newer { file, version } => write!(
                formatter,
                "{file} has format version {version}, but this program only supports {}; use a later \
                 release of quorate",
                super::segment::FORMAT_VERSION
            ),
            OpenError::MissingSegment { file } => {
                write!(formatter, "{file} is missing, so the log is incomplete. {ADVICE_TO_REPLACE}")
            }
            OpenError::Damaged { file, offset, what } => {
                write!(formatter, "{file} is damaged at byte {offset}: {what}. {ADVICE_TO_REPLACE}")
            }
            OpenError::Full { bytes } => {
                write!(formatter, "the disk is full; {}", advice_to_free(*bytes))
            }
            OpenError::Failed(failure) => {
                write!(formatter, "{failure}; check the disk, then start again")
            }
        }
    }
}

impl ReadError {
    /// The failure after which the writer must stop. `None` if it can continue after this error.
    pub(super) fn failure(&self) -> Option<DiskFailure> {
        match self {
            ReadError::Compacted { .. } | ReadError::Unavailable { .. } => None,
            ReadError::Damaged { file, offset, what } => {
                let error = io::Error::new(io::ErrorKind::InvalidData, format!("byte {offset}: {what}"));
                Some(DiskFailure { operation: "read", file: file.clone(), error: Arc::new(error) })
            }
            ReadError::Failed(failure) => Some(failure.clone()),
        }
    }
}

impl fmt::Display for WriteError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WriteError::Full { bytes } => {
                write!(formatter, "no space for another log segment; {}", advice_to_free(*bytes))
            }
            WriteError::Failed(failure) => {
                write!(
                    formatter,
                    "{failure}; the node stops, because it is unknown which entries are on the disk"
                )
            }
        }
    }
}

impl fmt::Display for ReadError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReadError::Compacted { start } => {
                write!(
                    formatter,
                    "the log starts after index {}; earlier entries are in a snapshot",
                    start.index.0
                )
            }
            ReadError::Unavailable { next } => {
                write!(formatter, "the log ends before index {}", next.0)
            }
            ReadError::Damaged { file, offset, what } => {
                write!(formatter, "{file} is damaged at byte {offset}: {what}. {ADVICE_TO_REPLACE}")
            }
            ReadError::Failed(failure) => {
                write!(formatter, "{failure}; this node must stop, because it cannot read its log")
            }
        }
    }
}

/// Formats an identity for messages.
struct Named<'a>(&'a Identity);

impl fmt::Display for Named<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Identity { cluster, node, incarnation } = self.0;
        write!(formatter, "node {} of cluster {:016x}, incarnation {:016x}", node.0, cluster.0, incarnation.0)
    }
}

impl Error for OpenError {}
impl Error for WriteError {}
impl Error for ReadError {}

impl From<DiskFailure> for OpenError {
    fn from(failure: DiskFailure) -> OpenError {
        OpenError::Failed(failure)
    }
}

impl From<DiskFailure> for WriteError {
    fn from(failure: DiskFailure) -> WriteError {
        WriteError::Failed(failure)
    }
}

impl From<DiskFailure> for ReadError {
    fn from(failure: DiskFailure) -> ReadError {
        ReadError::Failed(failure)
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::limits::WAL_SEGMENT_BYTES;

    use super::*;

    #[test]
    fn the_space_to_free_is_enough_for_more_than_the_next_segment() {
        let error = OpenError::Full { bytes: WAL_SEGMENT_BYTES };
        assert_eq!(error.to_string(), "the disk is full; free at least 50 MB and start again");
        let error = OpenError::Full { bytes: 70_000_001 };
        assert_eq!(error.to_string(), "the disk is full; free at least 71 MB and start again");
    }
}
