//! Commands about connections, and messages between them.
//!
//! Most of these commands concern only the connection of their client, such as HELLO and SELECT, so its node
//! answers them. But subscribers are spread over all nodes. So `PUBLISH news hello` goes through the log, and
//! each node passes the message to its own subscribers.
//!
//! Therefore all subscribers in a cluster get its messages in the same order, and only after they are
//! committed.

pub(crate) mod clients;
pub(crate) mod connection;
pub(crate) mod pubsub;
pub mod subscriber_counts;
