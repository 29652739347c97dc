//! Malformed input for every decoder of the project. For all of them, these tests check:
//!
//! * No decoder panics or runs forever. The result does not depend on how a stream is divided into pieces.
//! * Memory is only allocated for bytes that have arrived, not for announced lengths. For input of the
//!   maximum size there is a fixed limit (`bounds.rs`).
//! * A value has only one valid encoding.
//! * Changed bytes below a checksum are never accepted: a frame is one that was sent, a log consists of the
//!   first records that were written, and a snapshot is the one that was created (`suite.rs`).
//! * A node with damaged files reports the damage, or has the same data as before (`rot.rs`).
//!
//! Each decoder's file creates valid input with the real encoders. A seeded mutator (`mutator.rs`) changes
//! this input: directly, and also inside frames, records and blocks, whose checksums are then corrected. The
//! checks accept any bytes, so the fuzzer in `fuzz/` uses the same files.
//!
//! ```text
//! cargo test --test hostile -- --include-ignored               0.1 M for each port, 10,000 flipped bits
//! HOSTILE_FRAMES=10000000 HOSTILE_FLIPS=500000 cargo test --release --test hostile -- --include-ignored
//! HOSTILE_INPUT=1234 cargo test --test hostile peer_port -- --include-ignored       one input once more
//! ```

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "this is no part of the product")]

use quorate_test_support::replica;

mod answers;
mod bounds;
mod client;
mod cluster;
mod commands;
mod course;
mod golden;
mod history;
mod http2;
mod json;
mod log_files;
mod lying_member;
mod mutator;
mod peer;
mod pieces;
mod probes;
mod queries;
mod rdb_files;
mod redis_conf;
mod rot;
mod s3_replies;
mod scripts;
mod seeds;
mod shards;
mod snapshot_files;
mod suite;
mod switched_off;
mod user_files;
mod verdict;
mod weigh;
