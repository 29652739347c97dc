//! One function for each decoder. It accepts any bytes, and panics if the decoder breaks a guarantee.
//!
//! The checks are those of `tests/hostile`, compiled from the same files. There, a seeded mutator generates
//! the input; here, libFuzzer does, guided by code coverage. libFuzzer also limits memory
//! (`-malloc_limit_mb`) and time (`-timeout`).

#[path = "../../tests/hostile"]
#[allow(dead_code, reason = "the shared files also contain functions that only `tests/hostile` uses")]
mod hostile {
    use quorate_test_support::replica;

    pub(crate) mod answers;
    pub(crate) mod client;
    mod cluster;
    pub(crate) mod commands;
    pub(crate) mod course;
    mod history;
    pub(crate) mod http2;
    pub(crate) mod json;
    pub(crate) mod log_files;
    pub(crate) mod peer;
    mod pieces;
    mod probes;
    pub(crate) mod queries;
    pub(crate) mod rdb_files;
    pub(crate) mod redis_conf;
    pub(crate) mod s3_replies;
    pub(crate) mod scripts;
    pub(crate) mod snapshot_files;
    pub(crate) mod user_files;
    mod verdict;

    /// Replaces the counting allocator of the test suite, which libFuzzer does not need.
    mod weigh {
        pub(crate) struct Weight {
            pub(crate) peak: u64,
            pub(crate) kept: i64,
        }

        pub(crate) fn weigh<T>(work: impl FnOnce() -> T) -> (T, Weight) {
            (work(), Weight { peak: 0, kept: 0 })
        }
    }
}

use hostile::{
    answers, client, commands, course, http2, json, log_files, peer, queries, rdb_files, redis_conf,
    s3_replies, scripts, snapshot_files, user_files,
};

/// Streams on the peer port.
pub fn peer_streams(bytes: &[u8]) {
    peer::check(bytes);
}

/// The contents of frames with valid checksums.
pub fn peer_bodies(bytes: &[u8]) {
    peer::check(&peer::sealed(bytes));
}

/// Requests of Redis clients.
pub fn requests(bytes: &[u8]) {
    client::check(bytes);
}

/// HTTP/2 connections of etcd clients.
pub fn etcd_streams(bytes: &[u8]) {
    http2::check(bytes);
    http2::check(&[quorate_wire::http2::PREFACE, b"\0\0\0\x04\0\0\0\0\0", bytes].concat());
}

/// Messages of the etcd API.
pub fn etcd_messages(bytes: &[u8]) {
    http2::check_message(bytes);
}

/// Replies to `quorate cli`.
pub fn answers(bytes: &[u8]) {
    answers::check(bytes);
}

/// Packets of a course simulator.
pub fn course_packets(bytes: &[u8]) {
    course::check(bytes);
}

/// Raft messages in valid packets of a course simulator.
pub fn course_bodies(bytes: &[u8]) {
    course::check(&course::sealed(bytes));
}

/// Commands and values in log entries.
pub fn commands(bytes: &[u8]) {
    commands::check(bytes);
}

/// Log segments.
pub fn log_files(bytes: &[u8]) {
    log_files::check(bytes);
}

/// The contents of log records with valid checksums.
pub fn log_records(bytes: &[u8]) {
    log_files::check(&log_files::sealed(bytes));
}

/// Snapshot files.
pub fn snapshot_files(bytes: &[u8]) {
    snapshot_files::check(bytes);
}

/// Snapshot blocks with valid checksums.
pub fn snapshot_blocks(bytes: &[u8]) {
    snapshot_files::check(&snapshot_files::sealed(bytes));
}

/// RDB files of Redis.
pub fn rdb_files(bytes: &[u8]) {
    rdb_files::check(bytes);
}

/// The records of an RDB file without a checksum.
pub fn rdb_records(bytes: &[u8]) {
    rdb_files::check(&rdb_files::sealed(bytes));
}

/// The compiler of Lua.
pub fn lua_compiler(bytes: &[u8]) {
    scripts::check_compiler(bytes);
}

/// The interpreter of Lua, with scripts and libraries.
pub fn lua_scripts(bytes: &[u8]) {
    scripts::check(bytes);
}

/// Configurations of Redis, with the files that they name.
pub fn redis_conf(bytes: &[u8]) {
    redis_conf::check(bytes);
}

/// ACL files, `users-file` and password files.
pub fn user_files(bytes: &[u8]) {
    user_files::check(bytes);
}

/// Replies of S3 servers.
pub fn s3_replies(bytes: &[u8]) {
    s3_replies::check(bytes);
}

/// JSON paths and documents.
pub fn json_paths(bytes: &[u8]) {
    json::check(bytes);
}

/// Definitions of search indexes, and queries.
pub fn queries(bytes: &[u8]) {
    queries::check(bytes);
}
