//! Commands about connections, and messages between them.

pub(crate) mod clients;
pub(crate) mod connection;
pub(crate) mod pubsub;
pub mod subscriber_counts;
