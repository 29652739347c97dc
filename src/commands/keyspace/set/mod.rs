//! Commands for sets.

mod set_operations;
pub(crate) mod sets;
