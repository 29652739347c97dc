//! The store: the replicated state machine, with keys, values, expiry times and the replies of completed
//! requests.
//!
//! The store is deterministic. It only changes when a log entry is applied, and its clock is the timestamp in
//! the latest entry. The `commands` module implements the commands; this module contains
//! the data.
//!
//! * A [`Keyspace`] maps each [`Key`] to an [`Entry`]: a value with its expiry time and revision.
//! * [`Databases`] are sixteen keyspaces, of which most clusters use one.
//! * [`etcd`] adds revisions, leases and a history to the keys of one database, for the etcd API.
//! * An [`Object`] is the value of a key: a string, list, hash, set or sorted set.
//! * Small entries are packed into bytes. So commands read them as an [`EntryRef`] with an [`ObjectRef`].
//! * [`Settings`] apply to the whole cluster, such as the memory limit.
//! * A [`Room`] says how much memory a log entry may use.
//! * [`Users`] are the users and their permissions.
//! * [`BlockedClients`] wait for elements of lists and sorted sets.
//! * A [`Message`] was published in a channel, for the subscribers of this node.
//! * [`subscribers`] has the numbers of subscribers of all nodes, for scripts.
//! * A [`Change`] says how a log entry has changed a key. [`EventClasses`] select the changes that are
//!   published as keyspace notifications.
//! * An [`Excerpt`] has copies of a few keys, with which another thread executes a large command.
//! * [`Tokens`] remembers replies, so that a retried command takes effect only once. `session` does that for
//!   the course simulators and before cluster version 7 ([`RequestId`]).
//! * [`shards`] says which hash slots this cluster owns, if it is one of several shards.
//! * [`version`] says which features the nodes of a cluster may use, and how to gate a new one.
//! * `snapshot` saves a [`Store`] in blocks while it continues to change. A [`Restorer`] loads it.

mod access_times;
mod archive_state;
mod backup_state;
mod blocked;
mod bucket;
mod buckets;
mod bytes;
mod changes;
mod databases;
mod defragmentation;
mod deleted;
mod dense_set;
mod earlier_methods;
mod entry;
mod equal_replies;
pub mod etcd;
mod event_classes;
mod eviction;
#[cfg(test)]
mod eviction_tests;
mod excerpt;
mod expirations;
mod extension;
mod garbage;
mod hash_ends;
mod hash_slot_counts;
mod key;
mod keyspace;
mod lent_lists;
mod messages;
mod object;
mod old_items;
mod old_parts;
mod paused_expiry;
mod recent_deletions;
mod record;
mod restored;
mod room;
mod rules;
mod script_calls;
mod script_reads;
pub mod scripts;
mod session;
mod settings;
pub mod shards;
mod sizes;
mod slots;
mod snapshot;
mod state_machine;
pub mod subscribers;
mod table;
mod tokens;
mod types;
mod undo;
mod unique_id;
mod users;
mod value;
pub mod version;

pub use access_times::Usage;
pub use archive_state::ArchiveState;
pub use backup_state::{BackupAlert, BackupState, VerifiedBackup};
pub use blocked::{BlockedClient, BlockedClients, BlockedId, BlockingEvent, GroupName, TooManyBlocked};
pub use bytes::Bytes;
pub use changes::{Change, Effect, OutdatedKey};
pub use databases::Databases;
pub use defragmentation::Defragmentation;
pub use entry::{Entry, EntryRef, Revision};
pub use event_classes::EventClasses;
pub use eviction::Victims;
pub use excerpt::{Excerpt, Precomputed};
pub use key::{Key, KeyRef};
pub use keyspace::{Expiry, Keyspace};
pub use messages::Message;
pub use object::{
    AnyObject, Collection, ExpiringHash, Hash, LISTED_BYTES_MAX, LISTED_MAX, List, ListRef, Map, MapRef,
    Name, Object, ObjectRef, ObjectType, Removed, Score, Set, SortedSet, SortedSetRef, Stream, WrongType,
    stream,
};
pub use old_items::OldItems;
pub use quorate_json::Document;
pub use room::{HISTORY_BYTES_MIN, Room, RoomUsage};
pub use rules::Rule;
pub use script_reads::{ScriptReads, UndeclaredKeys};
pub use settings::{EvictionPolicy, MemoryLimit, Setting, Settings};
pub use snapshot::{KeyReader, Restorer, find_shard};
pub use state_machine::Store;
pub use tokens::{Fingerprint, TokenId, TokenRecord, Tokens};
pub use types::{ClientId, ClusterTime, Database, Origin, RequestId, Token, WallOffset};
pub use undo::MovedBytes;
pub use unique_id::UniqueId;
pub use users::{
    CommandRule, DEFAULT_USER, DatabaseSet, KeyPattern, PasswordHash, Permissions, TooManyUsers, User,
    UserId, Users,
};
pub use value::Value;
pub use version::{ClusterVersion, NodeVersions, SupportedVersions, UnsupportedVersion};
