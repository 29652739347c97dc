//! The simulated clients and their requests.
//!
//! A fault only shows a bug if clients use the cluster meanwhile. For example, one of the `clients` sends
//! `ONCE token SET k v`, loses its connection, and repeats the request. The oracle recognizes it by the
//! conventions in `requests`, and checks that it takes effect once.
//!
//! Clients repeat only what docs/build/errors.md allows them to repeat, so a second effect is a bug of the
//! nodes.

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
