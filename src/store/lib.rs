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
//! * [`indexes`] follow the hashes and JSON documents of database 0, for searches.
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
//!
//! | module | contents |
//! |---|---|
//! | `state_machine` | the [`Store`], which owns all the rest |
//! | `keys`, `hash_table`, `expiry` | the databases, the table of their keys, and the index of expiry times |
//! | `object` | the values of keys |
//! | `transactions` | earlier states, for undoing and for WATCH |
//! | `clients` | clients that wait, subscribers, and remembered replies |
//! | `metadata` | the id, settings, users, scripts and backups of the cluster |
//! | `notifications` | what a log entry reports to its node, beside the replies |
//! | `memory` | sizes, limits, eviction and defragmentation |
//! | [`etcd`], [`shards`] | the state for the etcd API, and that of a shard |
//! | `script_clock` | the time that scripts see |
//! | `snapshot` | saves and loads the store |
//! | [`version`], `rules` | cluster versions, and their differences |
//! | `bytes`, `value`, `types` | binary data, replies, ids and times |

mod bytes;
mod clients;
pub mod etcd;
mod expiry;
mod hash_table;
pub mod indexes;
mod keys;
mod memory;
mod metadata;
mod notifications;
mod object;
mod rules;
mod script_clock;
pub mod shards;
mod snapshot;
mod state_machine;
mod transactions;
mod types;
mod value;
pub mod version;

pub use bytes::Bytes;
pub use clients::blocked::{
    BlockedClient, BlockedClients, BlockedId, BlockingEvent, GroupName, TooManyBlocked,
};
pub use clients::subscribers;
pub use clients::tokens::{Fingerprint, TokenId, TokenRecord, Tokens};
pub use keys::databases::Databases;
pub use keys::entry::{Entry, EntryRef, Revision};
pub use keys::excerpt::{Excerpt, Precomputed};
pub use keys::key::{Key, KeyRef};
pub use keys::keyspace::{Expiry, Keyspace};
pub use memory::access_times::Usage;
pub use memory::defragmentation::Defragmentation;
pub use memory::eviction::Victims;
pub use memory::room::{HISTORY_BYTES_MIN, Room, RoomUsage};
pub use metadata::archive_state::ArchiveState;
pub use metadata::backup_state::{BackupAlert, BackupState, VerifiedBackup};
pub use metadata::scripts;
pub use metadata::settings::{EvictionPolicy, MemoryLimit, Setting, Settings};
pub use metadata::unique_id::UniqueId;
pub use metadata::users::{
    CommandRule, DEFAULT_USER, DatabaseSet, KeyPattern, PasswordHash, Permissions, TooManyUsers, User,
    UserId, Users,
};
pub use notifications::changes::{Change, Effect, OutdatedKey};
pub use notifications::event_classes::EventClasses;
pub use notifications::messages::Message;
pub use notifications::script_reads::{ScriptReads, UndeclaredKeys};
pub use object::{
    AnyObject, Collection, ExpiringHash, Hash, LISTED_BYTES_MAX, LISTED_MAX, List, ListRef, Map, MapRef,
    Name, Object, ObjectRef, ObjectType, Removed, Score, ScoreChange, Set, SortedSet, SortedSetRef, Stream,
    WrongType, stream, update_score,
};
pub use quorate_json::Document;
pub use rules::Rule;
pub use snapshot::{KeyReader, Restorer, find_shard};
pub use state_machine::Store;
pub use transactions::old_items::OldItems;
pub use transactions::undo::MovedBytes;
pub use types::{ClientId, ClusterTime, Database, Origin, RequestId, ScriptTime, Token, WallOffset};
pub use value::Value;
pub use version::{ClusterVersion, NodeVersions, SupportedVersions, UnsupportedVersion};
