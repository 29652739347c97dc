//! Definitions of search indexes, and queries.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| quorate_fuzz::queries(bytes));
