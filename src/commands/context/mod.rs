//! What commands can use that the node executes without the store: the state of the node, and of the
//! connection.
//!
//! | module | contents |
//! |---|---|
//! | `call` | a request, with the state of its connection |
//! | `listener_role` | whether a listener is a single server, a Sentinel, or a node of a Redis Cluster |
//! | `node_info`, `health`, `shard_counts` | the state of the node, its store, its cluster and its shard |
//! | `node_facts` | what else the group and the server tell INFO and CONFIG GET |
//! | `link_failures` | why other nodes cannot be reached |
//! | `modes`, `output_limits` | what CLIENT PAUSE, MONITOR and CONFIG SET change on a node |
//! | `subscriptions`, `tracking` | which clients get messages about channels and changed keys |
//! | `other_subscriptions` | the subscribers of the other nodes |
//! | `statistics`, `traffic`, `slow_log`, `denials` | counters; commands that took long, or were denied |

mod accounts;
mod call;
pub(super) mod denials;
mod health;
mod link_failures;
mod listener_role;
mod modes;
pub(super) mod node_facts;
mod node_info;
mod other_subscriptions;
mod output_limits;
mod refusals;
mod shard_counts;
pub(super) mod slow_log;
mod stand_in;
pub(super) mod statistics;
pub(super) mod subscriptions;
pub(super) mod tracking;
mod traffic;

pub use accounts::share_pool;
pub use call::{AuthenticatedUser, Call, ClientState, SyncOptions};
pub use denials::{DenialLog, DenialSource};
pub use health::{Condition, NodeHealth};
pub(crate) use listener_role::VERSION_WITHOUT_ROLE;
pub use listener_role::{ListenerRole, id_in_cluster, node_and_connection};
pub use modes::{ClientTotals, Modes, Pause, ReplyMode, SaveFiles, SavedFile, SharedModes};
pub use node_facts::{SaveTimes, ServerFacts};
pub(crate) use node_info::host_and_port;
pub use node_info::{
    ClientsInfo, ClockInfo, KeyspaceInfo, Link, Member, NodeInfo, NodeProcess, PersistenceInfo, ProcessInfo,
    SentinelAddresses,
};
pub use output_limits::{OutputLimit, OutputLimits};
pub use shard_counts::ShardCounts;
pub use slow_log::SlowCommand;
pub use stand_in::{SavePoint, StandIn, declares_database, stand_in_with_databases};
pub use statistics::{
    CommandCounts, FileHealth, KeyCounts, LeaderChange, LeaseStatistics, MemberHealth, RecentLatencies,
    Rejection, SharedStatistics, Statistics, backup_reports, record_input, record_output, show_empty_shard,
    show_group, show_server, update_rdb_saves,
};
pub use subscriptions::{
    Kind as SubscriptionKind, Scope, SharedSubscriptions, SubscriptionCounts, Subscriptions,
};
pub use tracking::{Invalidation, SharedTracking, Tracking, redirect_of};
