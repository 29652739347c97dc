//! The types from which mailboxes are built. They are in a file of their own, because
//! `tests/simulation/threads` compiles `mailbox.rs` with other types, in order to run all possible
//! interleavings of the threads.

pub(super) use std::sync::Arc;
pub(super) use std::sync::atomic::{AtomicBool, Ordering};
pub(super) use std::time::Instant;

pub(super) use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, TryIter, TrySendError, bounded};
pub(super) use mio::Waker;

/// Like `Receiver::recv_deadline`, but sleeps at once. That one first yields the processor several times,
/// each with a system call; our threads decide themselves when spinning pays.
pub(super) fn receive_until<T>(receiver: &Receiver<T>, deadline: Instant) -> Result<T, RecvTimeoutError> {
    let mut select = crossbeam_channel::Select::new();
    select.recv(receiver);

    let ready = select.select_deadline(deadline).map_err(|_| RecvTimeoutError::Timeout)?;
    ready.recv(receiver).map_err(|_| RecvTimeoutError::Disconnected)
}
