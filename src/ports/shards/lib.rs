//! The connections between shards, and the work of a leader that moves slots.
//!
//! A shard changes another one only by sending it an [`Operation`](quorate_store::shards::Operation), which
//! that shard executes through its log. Only leaders send, except for `changes` and `successor`; any node
//! receives.
//!
//! Nothing here is needed after a restart: the next leader continues from the replicated state.
//! `docs/internals/shards.md` has the protocol.
//!
//! | module | contents |
//! |---|---|
//! | `link` | a connection, with its messages and its handshake |
//! | `callers` | the connections that other shards have opened, and their requests |
//! | `contacts` | the connections that this leader opens, and its requests |
//! | `own_requests` | the operations that this leader writes to its own log |
//! | `announcements` | tells the other shards about the nodes and slots of this one |
//! | `departure` | moves slots away |
//! | `batches` | how many of them at a time |
//! | `clocks` | how their expiry times change |
//! | `sharing` | gives all shards the same users, functions and settings |
//! | `changes` | orders the changes of these by this node's clients, and confirms them |
//! | `relay` | sends published messages to the other shards |
//! | `probes` | finds the shards that have failed |
//! | `successor` | whether a node that returns was replaced in a recovery |
//! | `predecessor` | whether a recovered shard may replace its old nodes |
//! | `leader` | what a leader does, and when |
//! | `port` | what the node calls |

mod announcements;
mod batches;
mod callers;
mod changes;
mod clocks;
mod contacts;
mod departure;
mod leader;
mod link;
mod own_requests;
mod port;
mod predecessor;
mod probes;
mod relay;
mod sharing;
mod successor;

pub use port::ShardPort;
