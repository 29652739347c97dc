//! The simulated clients and their requests.

mod abandoned;
pub(crate) mod caching_client;
pub(crate) mod clients;
mod collections;
pub(crate) mod etcd_clients;
mod expiry;
pub(crate) mod generated;
pub(crate) mod random_scripts;
pub(crate) mod read_context;
pub(crate) mod requests;
pub(crate) mod resp;
pub(crate) mod scripts;
pub(crate) mod streams;
pub(crate) mod subscriber;
mod used_keys;
