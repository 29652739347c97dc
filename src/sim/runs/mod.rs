//! One run, from its options to its result.

mod depth;
pub(crate) mod options;
pub(crate) mod run;
pub(crate) mod settings;
pub(crate) mod shrink;
