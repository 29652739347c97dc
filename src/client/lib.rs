//! A blocking client for the Redis protocol, with which the tools reach a node or a server of Redis.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

mod access;
mod config_file;
mod connection;
mod info;
mod login;
mod shards;
mod value;

pub use access::{Access, AccessOptions, certificate_expiries};
pub use config_file::config_file_path;
pub use connection::{
    ADDRESS_DEFAULT, Client, InvalidReply, Reply, Socket, default_addresses, encode, is_same_address,
    parse_addresses, read_reply,
};
pub use info::{is_same_cluster, parse_client_addresses, parse_database, parse_info};
pub use login::Login;
pub use shards::{FoundShard, RequestError, ShardClient, Shards, address_of_node, reported_address};
pub use value::{Aggregate, Value};
