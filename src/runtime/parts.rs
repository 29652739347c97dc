//! The types from which mailboxes are built. They are in a file of their own, because
//! `tests/simulation/threads` compiles `mailbox.rs` with other types, in order to run all possible
//! interleavings of the threads.

pub(super) use std::sync::Arc;
pub(super) use std::sync::atomic::{AtomicBool, Ordering};
pub(super) use std::time::Instant;

pub(super) use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, TryIter, TrySendError, bounded};
pub(super) use mio::Waker;
