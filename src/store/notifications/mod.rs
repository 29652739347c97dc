//! What the execution of a log entry reports to its node, beside the replies.
//!
//! The store has no connections, but a write can concern other clients than its sender. So the store collects
//! what has happened, and the node passes it on. For example, `DEL k` is recorded in `changes`, and becomes
//! an invalidation for a client that caches `k`.
//!
//! What is collected is not part of the replicated state, so a node can leave out what none of its clients
//! needs. Only the setting in `event_classes` is replicated.

pub(crate) mod changes;
pub(crate) mod event_classes;
pub(crate) mod messages;
pub(crate) mod script_calls;
pub(crate) mod script_reads;
