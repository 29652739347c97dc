//! Replies of S3 servers.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| quorate_fuzz::s3_replies(bytes));
