//! Commands for hashes, and for the expiry times of their fields.
//!
//! A field can expire before its hash. For example, after `HEXPIRE h 10 FIELDS 1 f` (`field_expiry`), `f` may
//! still be stored when the ten seconds are over.
//!
//! Reads leave such fields out (`live_fields`), so their replies do not depend on when these are deleted.

pub(crate) mod field_expiry;
mod field_options;
pub(crate) mod hashes;
pub(super) mod live_fields;
