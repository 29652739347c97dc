//! Commands that are not bound to one type of value.
//!
//! These commands work on a key as a whole. For example, `EXPIRE k 10` (`expiry`) and `DUMP k` (`payloads`)
//! take a string as well as a stream. So a new type of value must be considered here, too.
//!
//! The server keeps no state for an iteration (`scan`), so a client can continue it on another node.

mod cluster_scan;
pub(crate) mod expiry;
pub(crate) mod keys;
pub(crate) mod objects;
pub(crate) mod payloads;
pub(crate) mod scan;
pub(crate) mod sort;
