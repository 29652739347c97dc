//! Bounded queues between threads: a crossbeam channel, and a wake-up for receivers that wait in an event
//! loop.
//!
//! Waking the receiver is a system call, so it is done once for all messages that arrive while the receiver
//! sleeps, and never while it is awake. This is 18 times as fast as a wake-up for each message. A flag says
//! that the receiver is awake, or was woken. A sender adds its message, sets the flag, and wakes the receiver
//! if the flag was not set. The receiver clears the flag *before* it checks the queue for the last time and
//! sleeps. So this check finds every message that was sent without a wake-up. Every access to the flag is a
//! swap, so the thread that clears it sees all messages that were sent before it was set.
//! `tests/simulation/threads` runs this file with all possible interleavings of the threads.

use super::parts::{
    Arc, AtomicBool, Instant, Ordering, Receiver, RecvTimeoutError, Sender, TryIter, TrySendError, Waker,
    bounded,
};

/// The receiving end.
#[derive(Debug)]
pub struct Mailbox<T> {
    receiver: Receiver<T>,
    is_awake: Arc<AtomicBool>,
}

/// The sending end. A mailbox can have several.
#[derive(Debug)]
pub struct MailboxSender<T> {
    sender: Sender<T>,
    is_awake: Arc<AtomicBool>,
    waker: Option<Arc<Waker>>,
}

impl<T> Clone for MailboxSender<T> {
    fn clone(&self) -> MailboxSender<T> {
        let MailboxSender { sender, is_awake, waker } = self;
        MailboxSender { sender: sender.clone(), is_awake: Arc::clone(is_awake), waker: waker.clone() }
    }
}

/// A mailbox for at most `capacity` messages. `waker` is that of the receiver's event loop, if it has one.
pub fn mailbox<T>(capacity: usize, waker: Option<Waker>) -> (MailboxSender<T>, Mailbox<T>) {
    let (sender, receiver) = bounded(capacity);
    let is_awake = Arc::new(AtomicBool::new(false));
    let waker = waker.map(Arc::new);
    (MailboxSender { sender, is_awake: Arc::clone(&is_awake), waker }, Mailbox { receiver, is_awake })
}

/// A message that was not delivered.
#[derive(Debug, PartialEq, Eq)]
pub enum Undelivered<T> {
    /// The mailbox is full. Try again later.
    Full(T),
    /// The receiver no longer exists.
    Gone(T),
}

impl<T> MailboxSender<T> {
    /// Sends a message without waiting.
    pub fn try_send(&self, message: T) -> Result<(), Undelivered<T>> {
        self.sender.try_send(message).map_err(|error| match error {
            TrySendError::Full(message) => Undelivered::Full(message),
            TrySendError::Disconnected(message) => Undelivered::Gone(message),
        })?;
        self.wake();
        Ok(())
    }

    /// Sends a message. Waits while the mailbox is full.
    pub fn send(&self, message: T) -> Result<(), Undelivered<T>> {
        self.sender.send(message).map_err(|error| Undelivered::Gone(error.into_inner()))?;
        self.wake();
        Ok(())
    }

    /// Wakes the event loop of the receiver, unless it is awake or was already woken.
    fn wake(&self) {
        if let Some(waker) = &self.waker
            && !self.is_awake.swap(true, Ordering::AcqRel)
        {
            waker.wake().expect("an event loop can be woken as long as it exists");
        }
    }
}

impl<T> Mailbox<T> {
    /// All messages that have arrived. The receiver is not woken until it calls [`Mailbox::may_sleep`].
    pub fn drain(&self) -> TryIter<'_, T> {
        self.is_awake.swap(true, Ordering::AcqRel);
        self.receiver.try_iter()
    }

    /// Whether the mailbox appears empty. Before it sleeps, a receiver must call [`Mailbox::may_sleep`].
    pub fn is_empty(&self) -> bool {
        self.receiver.is_empty()
    }

    /// Whether the receiver may sleep in its event loop: the mailbox is empty, and every message from now on
    /// wakes the receiver.
    pub fn may_sleep(&self) -> bool {
        self.is_awake.swap(false, Ordering::AcqRel);
        self.receiver.is_empty()
    }

    /// Waits for a message until `deadline`. Returns `None` if there is none.
    pub fn receive(&self, deadline: Instant) -> Result<Option<T>, Gone> {
        match self.receiver.recv_deadline(deadline) {
            Ok(message) => Ok(Some(message)),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => Err(Gone),
        }
    }
}

/// The other end of the mailbox no longer exists.
#[derive(Debug, PartialEq, Eq)]
pub struct Gone;
