//! Configurations of Redis, with the files that they name.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| quorate_fuzz::redis_conf(bytes));
