//! The etcd API.

pub(crate) mod api;
mod delays;
mod difference;
pub(crate) mod grpc_client;
mod http2_clients;
mod leases;
mod limits;
mod lists;
