//! All commands. Each has a row in the command table, and a function that executes it. Both are in the file
//! of the command's family, such as `keyspace::lists`.
//!
//! A row ([`Command`]) holds the name, the arity, flags, ACL categories, the positions of keys, the
//! documentation, and the function that executes the command. The rest of the server treats all commands
//! alike, except those in [`Special`], which change how a connection or the cluster works.
//!
//! To add a command, write its row and its function into the file of its family, and a test. A command that
//! is not in the last release also gets the flag of a cluster version, so that nodes of that release never
//! receive it: see [`version`](quorate_store::version).
//!
//! | module | contents |
//! |---|---|
//! | `spec`, `properties` | the type of a row, and its optional parts |
//! | `arguments`, `invocation`, `error` | what the function of a row gets and returns |
//! | `context` | the state of the node and of the connection |
//! | `keyspace` | commands that read and change keys |
//! | `connections` | commands about connections, and messages between them |
//! | `admin` | INFO, CONFIG and other commands for operators |
//! | `clustering` | commands about members, leaders and shards |
//! | `acl` | users, and what they may do |
//! | `scripts` | the stored scripts and functions |
//! | `help` | COMMAND and HELP |
//! | [`etcd`], `leader_state` | requests of the etcd API; state that only the leader has |
//! | `table` | all rows, found by name |
//! | `batch` | commands as they are forwarded and logged |
//! | `execute` | log entries and reads, applied to a store; transactions, scripts, and clients that wait |
//! | `limits` | how much memory commands need and may use; what happens when it is full |
//! | `sources` | which keys a command reads for its result, and which it changes |
//! | `encoded_replies` | replies that a read writes directly in the protocol of its client |
//! | [`generator`] | random requests for tests, made from the rows |
//!
//! Commands that use the store are deterministic: their effect and their reply depend only on the store and
//! on the words of the request. So all nodes that execute the same commands have the same data.

mod acl;
mod admin;
mod arguments;
mod batch;
mod clustering;
mod connections;
mod context;
mod encoded_replies;
mod error;
pub mod etcd;
mod execute;
pub mod generator;
mod help;
mod invocation;
mod keyspace;
mod leader_state;
mod limits;
mod properties;
mod scripts;
mod sources;
mod spec;
mod table;

#[cfg(test)]
mod tests;

pub use acl::declared::UserDeclaration;
pub use acl::{
    Access, UserRules, allows_on_some_keys, allows_request, allows_subscriptions, authentication,
    check_local, check_queued, check_rules, hash_password,
};
pub use admin::cluster_settings::{changes_cluster, cluster_settings, is_for_cluster};
pub use admin::hot_keys::HotKeys;
pub use admin::migrate::{MigrateRequest, first_migrate_secret};
pub use admin::server::{Wait, parse_wait};
pub use admin::settings::saved_settings;
pub use arguments::{Arguments, Words, to_database, to_key};
pub use batch::mark::Mark;
pub use batch::{
    Attempt, Batch, Commands, Malformed, Update, activated_version, blocking, eviction, first_password,
    identification, identified, new_version, new_wall_offset, password_reset, replica_count, skipped_entry,
    skipping, transaction, unblocking,
};
pub use clustering::cross_slot::record_cross_slot;
pub use clustering::item_scope::ItemScope;
pub use clustering::parts;
pub use clustering::sentinel::switch_master;
pub use clustering::shards::{STILL_MOVING, publishes_to_all_shards, shard_operation, without_sealed};
pub use connections::connection::{Credentials, Handshake, Hello};
pub use connections::pubsub::{end_moved_subscriptions, write_message};
pub use connections::subscriber_counts;
pub use context::{
    AuthenticatedUser, Call, ClientState, ClientTotals, ClientsInfo, ClockInfo, CommandCounts, Condition,
    DenialLog, DenialSource, FileHealth, Invalidation, KeyCounts, KeyspaceInfo, LeaderChange,
    LeaseStatistics, Link, ListenerRole, Member, MemberHealth, Modes, NodeHealth, NodeInfo, NodeProcess,
    OutputLimit, OutputLimits, Pause, PersistenceInfo, ProcessInfo, RecentLatencies, Rejection, ReplyMode,
    SaveFiles, SavePoint, SavedFile, Scope, SentinelAddresses, ShardCounts, SharedModes, SharedStatistics,
    SharedSubscriptions, SharedTracking, SlowCommand, StandIn, Statistics, SubscriptionCounts,
    SubscriptionKind, Subscriptions, SyncOptions, Tracking, declares_database, id_in_cluster,
    node_and_connection, redirect_of, share_pool, show_empty_shard, stand_in_with_databases,
};
pub use context::{
    SaveTimes, ServerFacts, backup_reports, record_input, record_output, show_group, show_server,
    update_rdb_saves,
};
pub use encoded_replies::{Encoding, accept_encoded_replies};
pub use error::CommandError;
pub use execute::idle_waits::{unblocked_by, with_fixed_ids, would_wait};
pub use execute::{
    Conflicts, KeyListing, Slots, apply, apply_some, change_nothing, common_slot, fingerprint, is_remembered,
    keeping_scripts, known_replies, large, leading_reads, may_only_read, must_wait, next_claim, prefetch,
    read, read_within, redirection, replies_without_change, slots_of, stored_replies, with_logged_scripts,
};
pub use invocation::Invocation;
pub use keyspace::blocking::{may_wait, timeout, timeout_in_version};
pub use keyspace::generic::payloads::{ObjectBuilder, visit};
pub use keyspace::streams::message_of_fields;
pub use keyspace::transactions::{WatchedKey, revision_of};
pub use leader_state::{LeaderState, leader_states};
pub use limits::fullness::{
    Fullness, refuse_growth, without_growth, without_growth_of, without_growth_on_disk,
};
pub use limits::growth::{Growth, copied_bytes, creates_index, padding_of};
pub use limits::refusal::Refusal;
pub use scripts::renamed::RenamedCommands;
pub use sources::{has_short_reply, may_change_key, visit_sources};
pub use spec::{Categories, Command, Flags, KeyUse, Keys, Outcome, Run, Special};
pub use table::{COMMANDS, exists_in, find, find_again, find_name, find_named};
