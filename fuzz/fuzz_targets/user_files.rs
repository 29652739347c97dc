//! ACL files, `users-file` and password files.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| quorate_fuzz::user_files(bytes));
