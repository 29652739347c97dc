//! The write-ahead log: everything except snapshots that a node must still know after a power failure.
//!
//! There is one log for entries, terms, votes and the start of the log, in the order in which the consensus
//! core created them. So a term cannot be written after an entry of that term (S15), and one sequence number
//! says what is durable (R2). [`open`] reads an existing log, and [`Writer`] appends to it.
//!
//! # Records
//!
//! The [`Writer`] combines all waiting writes into one batch. A batch is one record with one checksum, one
//! write call and one fdatasync. So after a crash it is either complete or missing, regardless of the order
//! in which the disk wrote its sectors.
//!
//! A record is only started when the previous one is durable. So if a valid record follows an invalid one,
//! the invalid one was durable before, and is damaged. An invalid last record can also be a torn write.
//! [`open`] cannot distinguish the two cases, and removes the record (R17). [`open_for_repair`] asks the sync
//! mark (`sync_mark`), and lets the node replace a damaged log (`rebuild`, R38).
//!
//! Each record contains the checksum of the previous one, a batch number, and the checksum of the segment's
//! header. So recovery recognizes stale sectors, misdirected writes and old segment files. A client cannot
//! store a value that looks like a record, because it does not know the header's checksum.
//!
//! # Segments
//!
//! The log consists of files of a fixed size. The next one is prepared in advance under a temporary name:
//! either an old segment is recycled, or the space for a new file is allocated. So a full disk is noticed
//! before a batch is written (R16). The file gets its final name when its header and first record are
//! durable, so a file with a segment's name is always valid. Later segments can be larger (`growth`).
//!
//! The first write to an allocated block costs a commit of metadata. So the writer keeps some zeros ahead of
//! small records, but not of large ones.
//!
//! The first record of each segment repeats the term, the vote and the start of the log. So older segments
//! can be deleted when the log starts after them.
//!
//! # Recycled segments
//!
//! Recycling avoids these zeros and commits. A recycled segment must never reappear under its old name
//! with new content. So it is renamed and the directory is synced, and only the process that did this may
//! write to it. A later process cannot know whether the rename is durable, and deletes such files. Old
//! records in a recycled segment do not match its new header. Zeros after each record mark the end of the
//! log, so that unused space is not mistaken for a torn write.
//!
//! A snapshot frees the segments of a whole interval between two snapshots, and the next interval needs as
//! many again. So they are kept, as far as the owner allows it ([`Writer::limit_recycled`]). A new file is
//! only created when none is left, so the directory never needs more space than the longest log has.
//!
//! # Recovery
//!
//! Recovery reads all segments before it changes anything. Then it makes durable what it has read: it syncs
//! the older segments, and copies the last one to a new file without the torn write. It does not sync the old
//! file, because after a failed fdatasync the kernel may show readers data that it will never write, and a
//! second fdatasync reports success. Recovery can be interrupted and repeated at any point. A placeholder
//! file holds the space for the copy, so that a node can start on a full disk.
//!
//! # Reading entries
//!
//! The consensus core only keeps recent entries in memory. [`Writer::read`] reads older ones for followers
//! that are far behind. A sparse index in memory shows where to start (`sparse_index`). Every record is
//! verified before it is used.
//!
//! # Errors
//!
//! A full disk that prevents the creation of a segment is reported before anything is written. Every other
//! error is final: the writer rejects all further calls, and the process should exit with status 74 (D5).
//!
//! `docs/internals/disk-format.md` describes the format. All file access goes through
//! [`Disk`](crate::disk::Disk).
//!
//! # Known limitations
//!
//! * If a disk loses the end of the log after it reported it as durable, and the sync mark too, this module
//!   cannot notice it. Only the other nodes can.
//! * On a full disk, terms and votes wait for earlier entries for which there is no space. So the node cannot
//!   vote. Its vote would not help: a leader that needs it would also need the node to store new entries.

mod check;
mod error;
mod extent;
mod growth;
mod protection;
mod reader;
mod rebuild;
mod record;
mod recover;
mod salvage;
mod segment;
mod segment_pool;
mod sparse_index;
mod sync_mark;
mod terms;
mod writer;

pub use error::{OpenError, ReadError, WriteError};
pub use protection::{DamageAtStart, LogDamage, visit_old_entries};
use quorate_base::identity::{ClusterId, Incarnation};
use quorate_base::limits::{WAL_BATCH_BYTES, WAL_RESERVE_BYTES, WAL_SEGMENT_BYTES};
use quorate_raft::{HardState, Index, NodeId, Position};
pub use rebuild::{DamagedLog, OpenedLog, open_for_repair};
pub use recover::open;
pub use segment::{author_of, is_recycled, is_segment};
pub use segment_pool::NextSegment;
use sparse_index::SparseIndex;
pub use sync_mark::SYNC_MARK_NAME;
pub use writer::{DurableBatch, Writer, create};

/// Identifies the node that a log belongs to. A node does not open the log of another node (R18).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Identity {
    /// Derived from the cluster's name and initial members.
    pub cluster: ClusterId,
    /// The node id.
    pub node: NodeId,
    /// A random number, chosen when the node's data directory was created.
    pub incarnation: Incarnation,
}

/// The sizes of segments, batches and reads. Tests use smaller ones than the default.
#[derive(Clone, Copy, Debug)]
pub struct LogSizes {
    /// The size of a segment. A larger record gets a larger segment of its own.
    pub segment_bytes: u64,
    /// Space at the end of a segment for terms, votes and log starts, in bytes. With it, a node can vote and
    /// free space on a full disk, unless they must wait for entries. Entries may only use half of this space,
    /// and only if a log start follows them.
    pub reserve_bytes: u64,
    /// A batch that has reached this size is not extended further.
    pub batch_bytes: usize,
    /// The distance between two entries of the sparse index, and the size of reads.
    pub index_interval_bytes: u64,
}

/// The default interval between two entries of the sparse index. An index entry takes about 50 bytes, so a
/// log of 1 GB needs less than 1 MB. Verifying the records between two index entries takes about 10 µs.
const INDEX_INTERVAL_BYTES: u64 = 64 << 10;

/// A segment is at most the room on the disk divided by this. Up to six segments have no entries: the next
/// one, the placeholder, and the recycled ones that are kept even if the disk is short of space.
const SEGMENTS_PER_DISK: u64 = 64;

/// The size of a segment on the smallest disks.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

impl Default for LogSizes {
    fn default() -> LogSizes {
        LogSizes {
            segment_bytes: WAL_SEGMENT_BYTES,
            reserve_bytes: WAL_RESERVE_BYTES,
            batch_bytes: WAL_BATCH_BYTES,
            index_interval_bytes: INDEX_INTERVAL_BYTES,
        }
    }
}

impl LogSizes {
    /// The sizes for a disk on which the log and the snapshots can use this many bytes; 0 if that is unknown.
    /// A log can be opened with other sizes than before.
    pub fn for_room(bytes: u64) -> LogSizes {
        let share = if bytes == 0 { WAL_SEGMENT_BYTES } else { bytes / SEGMENTS_PER_DISK };
        let segment_bytes = 1 << share.clamp(SEGMENT_BYTES_MIN, WAL_SEGMENT_BYTES).ilog2();
        LogSizes { segment_bytes, ..LogSizes::default() }
    }

    /// Panics if a segment has no room for its header, its first record and `reserve_bytes`.
    fn assert_valid(&self) {
        let first_record_bytes = record::record_bytes(record::PREAMBLE_BYTES);
        let first_record_end = (segment::SEGMENT_HEADER_BYTES + first_record_bytes) as u64;
        assert!(
            self.segment_bytes >= first_record_end + self.reserve_bytes,
            "the segment size is too small: {self:?}"
        );
    }

    /// An empty sparse index for a log with these options.
    fn new_sparse_index(&self) -> SparseIndex {
        SparseIndex::new(self.index_interval_bytes)
    }
}

/// The state of the log after [`open`], without its entries. All of it is durable (D3).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredLog {
    /// The stored term and vote.
    pub hard_state: HardState,
    /// The log starts after this position. A snapshot contains the entries before it.
    pub start: Position,
    /// The last entry, or `start.index` if there are none.
    pub last: Index,
    /// The highest commit index that the log contains. More entries may be committed, because the commit
    /// index is only stored together with new entries.
    pub commit: Index,
    /// The torn write that was removed, if there was one. It was never acknowledged.
    pub torn_tail: Option<TornTail>,
}

/// An incomplete write at the end of the last segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TornTail {
    /// The segment file.
    pub file: String,
    /// Where the last valid record ends.
    pub offset: u64,
}
