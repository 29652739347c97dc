//! Mailboxes between threads, in all possible orders of execution.
//!
//! The simulator has one thread, so it cannot test this. Loom runs the code in every order in which threads
//! can be interrupted, up to a number of interruptions, and with every value that the memory model allows.
//! `src/runtime/mailbox.rs` is compiled into this test twice, with different channels: one without any
//! synchronization besides that of its messages (`weak_channel.rs`), which shows that the mailbox needs no
//! more, and one whose users can wait (`blocking_channel.rs`), to detect deadlocks. The loops of the server's
//! threads are imitated, because the real ones also use sockets and disks.
//!
//! Injected bugs show that the tests can fail.
//!
//! ```text
//! cargo test --test simulation threads -- --include-ignored                                    some seconds
//! MORE_INTERRUPTIONS=1 cargo test --release --test simulation threads -- --include-ignored     some minutes
//! ```

#![allow(clippy::duplicate_mod, reason = "the mailbox is compiled with two channels")]

mod blocking_channel;
mod deadlocks;
mod explore;
mod hand_over;
mod wake_ups;
mod weak_channel;
