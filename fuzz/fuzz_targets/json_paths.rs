//! JSON paths and documents.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| quorate_fuzz::json_paths(bytes));
