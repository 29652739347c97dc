//! Commands that are not bound to one type of value.

mod cluster_scan;
pub(crate) mod expiry;
pub(crate) mod keys;
pub(crate) mod objects;
pub(crate) mod payloads;
pub(crate) mod scan;
pub(crate) mod sort;
