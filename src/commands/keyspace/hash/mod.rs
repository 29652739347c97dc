//! Commands for hashes, and for the expiry times of their fields.

pub(crate) mod field_expiry;
mod field_options;
pub(crate) mod hashes;
pub(super) mod live_fields;
