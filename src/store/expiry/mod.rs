//! Finds the keys and fields that have expired.
//!
//! Expired data must be found without a visit to every key. For example, `EXPIRE k 10` adds `k` to
//! `expirations`, which is ordered by time, so the keys that are due are at its beginning.
//!
//! The deletion only frees memory and causes a notification: an expired key is already missing for all
//! commands. So it can wait, as for the slots in `paused_expiry`.

pub(crate) mod dense_set;
pub(crate) mod expirations;
pub(crate) mod hash_ends;
pub(crate) mod paused_expiry;
