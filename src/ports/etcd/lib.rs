//! The etcd port: the API of etcd v3, with gRPC, and in JSON as Patroni and other clients use it.
//!
//! A request is translated to a command of [`commands::etcd`](quorate_commands::etcd), which is executed like
//! the command of a Redis client: by the leader, or through the log. So every node accepts every request. A
//! node answers the others from its own state: watches, snapshots, reads that are `serializable`, and
//! requests about the node, the members and the users.
//!
//! gRPC and JSON differ only in the encoding of the messages and in the form of errors and streams. Both can
//! arrive over HTTP/2, with many requests at a time on one connection.
//!
//! | module | contents |
//! |---|---|
//! | `port`, `handler` | what the node calls; from connections to requests |
//! | `connections` | buffers and states of the connections |
//! | `session` | the calls of a connection with HTTP/2 |
//! | `calls` | requests in progress, and the form of their responses |
//! | `admission` | what a request waits for, so that it overtakes no confirmed change |
//! | `routes` | how each request is answered |
//! | `outcomes` | the responses to requests that the cluster has executed |
//! | `lists` | reads with large responses, of which few are executed at a time |
//! | `large_lists` | the largest responses, which are written while the client reads them |
//! | `list_queue` | the order in which these select their keys |
//! | `delivery` | changes for the clients that wait for them |
//! | `grpc` | what gRPC adds to HTTP/2 |
//! | `message`, `json` | the fields of messages in both encodings |
//! | `requests` | from messages to commands |
//! | `responses`, `failure` | from replies to messages |
//! | `status` | requests about the node and the members |
//! | `watches` | streams of changes |
//! | `watch_index` | finds the watches that a change concerns |
//! | `outbox` | their messages, which are written while the client reads them |
//! | `locks` | the Lock and Election services |
//! | `snapshot`, `bolt` | copies of all keys, in the file format of etcd |
//! | `tokens`, `users` | authentication, and requests about users |
//!
//! # Known limitations
//!
//! * With JSON, requests that are sent on a stream after its first response are ignored, and a watch that
//!   cannot continue ends the whole stream, with all of its watches.
//! * The time limit that a client sends with gRPC is not used: every request ends after the node's own
//!   timeout.

mod admission;
mod bolt;
mod calls;
mod connections;
mod delivery;
mod failure;
mod grpc;
mod handler;
mod json;
mod large_lists;
mod list_queue;
mod lists;
mod locks;
mod message;
mod outbox;
mod outcomes;
mod port;
mod requests;
mod responses;
mod routes;
mod session;
mod snapshot;
mod status;
mod tokens;
mod users;
mod watch_index;
mod watches;

pub use port::{EtcdPort, Metrics};
