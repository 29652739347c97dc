//! Commands for sets.
//!
//! `sets` has the rows of the commands. Those that combine sets, such as `SINTER a b`, can need much time and
//! memory, and use `set_operations`.
//!
//! Such an operation ends early if it exceeds its allowance. A write must check that before it stores the
//! result.

mod set_operations;
pub(crate) mod sets;
