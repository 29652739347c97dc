//! The border between the group and the ports, which own the connections of clients.
//!
//! Redis clients, etcd clients, the monitor and other shards use different protocols, but need the same
//! things: to submit requests, and to read the state of the node. The group should know none of these
//! protocols.
//!
//! For example, the Redis port parses `GET a` from its `buffers`, and submits it through the `view`. In the
//! same turn or a later one, the node passes the outcome to `ClientPort::answer` (`port`), which encodes the
//! reply. `client_budget` counts the memory for that, and `info` collects what `INFO` shows.
//!
//! Invariant: a port changes the store only by a request.

pub(crate) mod buffers;
pub(crate) mod client_budget;
pub(crate) mod info;
pub(crate) mod output;
pub(crate) mod port;
pub(crate) mod view;
