//! Snapshots of the store: its state at one time, in blocks, while it continues to change.
//!
//! Starting a snapshot copies little and blocks nothing. [`KeySnapshot`] iterates over the keys, one block at
//! a time. Before an entry changes that the iteration has not reached yet, the old entry is added to the
//! current block. So while a snapshot is in progress, each write copies a little more, and memory grows with
//! the changes instead of the data. Entries that were written later have a higher revision and are skipped.
//! Of a collection or a long string, only the parts that change are copied (see `kept`). If all keys are
//! deleted, the snapshot keeps the old table. The sessions use [`SnapshotIterator`], which saves replies that
//! are removed before the iteration reaches them.
//!
//! # Format
//!
//! All numbers are little-endian. The first byte of a block is its type:
//!
//! * 1, header, one block after the version: number of keys (u64), number of replies (u64), clock (u64),
//!   revision (u64), digest of the store (u64), wall-clock offset (i64, omitted if 0): milliseconds times
//!   two, plus one if it is doubtful.
//! * 2, strings. For each: length of the key (u32), length of the value (u32), revision (u64), expiry time or
//!   0 (u64), key, value.
//! * 3, replies. For each: sequence number (u64), client (u64), length of the token (u32), number of values
//!   (u32), token, values. A value is a type byte and its content: 0 okay, 1 nil, 2 integer (i64), 3 bytes, 4
//!   text, 5 error (each length as u32, then the bytes), 6 array (count as u32, then the values), 7 map, 8
//!   set, 9 pairs (each like an array), 10 double (as in a sorted set), 11 null array, 12 map
//!   that RESP2 sends as pairs (like an array), 13 false, 14 true, 15 the replies for RESP2 and RESP3 (like
//!   an array). In a shard, the highest bit of the sequence number says that the
//!   [`Placement`](crate::clients::session::Placement) (u16) follows it.
//! * 4, users; omitted if they have never been changed. The encoding is that of `util::codec`: the number of
//!   changes (u64), a list of names and users, and a list of names and selectors if there are any.
//! * 5, the cluster version (u16), the first block; omitted if the version is 3.
//! * 16, the [`UniqueId`](crate::UniqueId) (two u64), between the version and the header; omitted without
//!   one.
//! * 6, collections. For each: type (u8; 1 list, 2 hash, 3 set, 4 sorted set, 5 hash followed by the expiry
//!   times of its fields as a sorted set, 6 stream; plus 128 if more elements follow in the next record),
//!   length of the key (u32), revision (u64), expiry time or 0 (u64), key, number of packed parts (u32). Each
//!   part has its length (u32) and elements as they are in memory (see `object::packed`). Type 7 is a
//!   JSON document, whose parts together are its text.
//! * 7, keys of another database than the first: its number (u8), and a block of type 2 or 6.
//! * 8, the settings of the cluster that were changed: a line of text for each, with its name and value.
//! * 9, clients that wait for an element; omitted if there are none. The encoding is that of `util::codec`: a
//!   list of places and clients, as in `blocked`.
//! * 10, metadata of the etcd API, if it was ever used, in several blocks after the keys of its database. The
//!   encoding of each is that of `util::codec`; see `store::etcd`.
//! * 11, the deleted keys of a database; omitted if there were none: its number (u8). The rest is in the
//!   encoding of `util::codec`; see `store::deleted`.
//! * 12, scripts and functions; omitted if none was ever loaded. The encoding is that of `util::codec`: the
//!   number of the next script (u64), the scripts with their hashes, and the libraries of functions with
//!   their names; see `store::scripts`.
//! * 13, the state of the shard; omitted without shards. The encoding is that of `util::codec`; see
//!   `store::shards`.
//! * 14, after type 13: a piece of a collection that is arriving from another shard, as in type 6.
//! * 15, after type 13: the versions of the users, functions and settings, and the positions of the messages
//!   between shards. The encoding is that of `util::codec`.
//! * 20, after type 3: tokens of `ONCE`. The time of the last one (u64), and records as in `store::tokens`.
//! * 21, before type 3: recent deletions; omitted before cluster version 7. The revision at which their table
//!   began (u64), and rows. For each: its number (u16), the number of its keys (u8), the highest forgotten
//!   revision (u64), and the fingerprint (u32) and revision (u64) of each key; see `store::recent_deletions`.
//! * 22, after type 8: the [`ArchiveState`](crate::ArchiveState) (two u64); omitted without an archive.
//! * 23, after type 14: the [`Recovery`](crate::shards::Recovery) of the shard and the time of its last
//!   FLUSHALL, in the encoding of `util::codec`; omitted without both.
//! * 24, only in the parts of a move: see `store::shards::part`.
//! * 25, after type 9: numbers of subscribers, in the encoding of `util::codec`; see `store::subscribers`.
//! * 26, after type 22: the [`BackupState`](crate::BackupState), in the same encoding; omitted if empty.
//! * 27, after type 12: the [`ScriptTime`](crate::ScriptTime) (u64); omitted if it is 0.
//! * 30, after type 27: a search index, in the encoding of `util::codec`: the arguments of `FT.CREATE`, and
//!   for an unfinished one its last key and its deadline. Its content is built while the keys are loaded.
//!
//! Keys are in any order, each once. Replies are sorted by sequence number. A [`Restorer`] checks all lengths
//! and counts, and compares the digest of the result.
//!
//! # Known limitations
//!
//! * There are no incremental snapshots.
//! * A string is in one block, so writing it needs its size once more.

mod block;
mod iterator;
mod kept;
mod keys;
mod parts;
mod restorer;

pub use block::find_shard;
pub(super) use block::{Block, DecodedReply, Header, KIND_ANNEX};
pub(super) use iterator::SnapshotIterator;
pub(super) use kept::{Identity, is_long_string};
pub(super) use keys::KeySnapshot;
pub(super) use parts::{Item, PartWriter, is_from_documents, read_part};
pub use restorer::{KeyReader, Restorer};
