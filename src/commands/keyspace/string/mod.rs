//! Commands for strings, and for the numbers, bits and estimates that strings hold.

pub(crate) mod bitfields;
pub(crate) mod bitmaps;
pub(crate) mod counters;
pub(crate) mod decimal;
pub(crate) mod hyperloglog;
mod options;
pub(crate) mod strings;
