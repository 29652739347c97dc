//! Quorate: a small, fast, linearizable, Raft-replicated key-value store.
//!
//! `docs/internals/architecture.md` says what each crate of the workspace is for.

mod earlier_paths;

#[doc(hidden)]
pub use earlier_paths::*;
