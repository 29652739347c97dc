//! Commands for strings, and for the numbers, bits and estimates that strings hold.
//!
//! A string is only bytes, and each command reads them in its own way. For example, INCRBYFLOAT reads a
//! `decimal` number, and SETBIT an array of bits (`bitmaps`).
//!
//! All nodes must store the same bytes, so no result may depend on the processor.

pub(crate) mod bitfields;
pub(crate) mod bitmaps;
pub(crate) mod counters;
pub(crate) mod decimal;
pub(crate) mod hyperloglog;
mod options;
pub(crate) mod strings;
