//! The databases, their keys, and what is stored with each key.
//!
//! Commands need to find a key's value, and WATCH, expiry, snapshots and the comparison of nodes all need to
//! know when it changes. For example, `SET k v EX 10` goes to the `keyspace` of one of the `databases`. That
//! stores an `entry` under the `key`, and updates the revision, the index of expiry times and the digest.
//!
//! All changes pass through a few functions of the keyspace, so these always agree with the keys.

pub(crate) mod databases;
mod earlier_methods;
pub(crate) mod entry;
pub(crate) mod excerpt;
pub(crate) mod extension;
pub(crate) mod hash_slot_counts;
pub(crate) mod key;
pub(crate) mod keyspace;
