//! The Redis port: parses the requests of clients, submits their commands in batches, and writes the replies.
//!
//! Redis executes each command at once. Here, a command waits for the log or the leader, which takes far
//! longer than its execution. So the commands that a client has sent together share one request to the
//! cluster. For example, the pipeline `SET a 1`, `PING`, `GET a` becomes one batch with `SET` and `GET`. This
//! node answers `PING` by itself, and holds that reply until the reply to `SET` is written.
//!
//! Invariant: a connection has at most one batch in progress, and gets its replies in the order of its
//! commands.
//!
//! `port` has what the node calls. `clients` shares the memory and the turn among all connections; a `client`
//! is one of them, and its `session` has the state of the protocol. `subscribers`, `invalidation` and
//! `monitors` send what clients get without a request. `other_nodes` adds the clients of the other nodes.

mod backlog;
mod client;
mod client_commands;
mod client_memory;
mod clients;
mod encoding;
mod invalidation;
mod login;
mod long_replies;
mod membership_commands;
mod migration;
mod monitors;
mod other_nodes;
mod port;
mod push_queue;
mod rdb_transfer;
mod replica_wait;
mod reservations;
mod restriction;
mod session;
#[cfg(test)]
mod session_tests;
mod shard_logins;
mod shard_subscribers;
mod shared_replies;
mod sources;
mod subscriber_reports;
mod subscribers;
pub mod up_to_date;
mod write_fence;

pub use encoding::write_value;
pub use port::{Limits, RedisPort, clients_awaiting_exit, prepare_output};
