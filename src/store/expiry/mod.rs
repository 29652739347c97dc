//! Finds the keys and fields that have expired.

pub(crate) mod dense_set;
pub(crate) mod expirations;
pub(crate) mod hash_ends;
pub(crate) mod paused_expiry;
