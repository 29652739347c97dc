//! The mailbox with a channel that synchronizes only its messages. A receiver may miss a message unless
//! it has synchronized with the sender in another way.

#[path = "../../../src/runtime/mailbox.rs"]
#[allow(
    unreachable_pub,
    dead_code,
    reason = "the file is part of a library, and not everything is used here"
)]
pub(crate) mod mailbox;

pub(crate) mod parts {
    use std::sync::Mutex as Cell;

    use crossbeam_channel::SendError;
    use loom::sync::atomic::AtomicUsize;
    use loom::sync::{Condvar, Mutex};

    pub(crate) use crossbeam_channel::{RecvTimeoutError, TrySendError};
    pub(crate) use loom::sync::atomic::{AtomicBool, Ordering};
    pub(crate) use std::sync::Arc;
    pub(crate) use std::time::Instant;

    /// A ring buffer.
    #[derive(Debug)]
    struct Ring<T> {
        slots: Vec<Slot<T>>,
        /// The number of slots that senders have reserved, and that the receiver has emptied.
        taken: AtomicUsize,
        emptied: AtomicUsize,
    }

    /// Loom only sees the flag, which protects the message.
    #[derive(Debug)]
    struct Slot<T> {
        is_full: AtomicBool,
        message: Cell<Option<T>>,
    }

    impl<T> Slot<T> {
        fn put(&self, message: T) {
            *self.message.try_lock().expect("the flag gives exclusive access") = Some(message);
            self.is_full.store(true, Ordering::Release);
        }

        fn take(&self) -> Option<T> {
            if !self.is_full.load(Ordering::Acquire) {
                return None;
            }
            let message = self.message.try_lock().expect("the flag gives exclusive access").take();
            self.is_full.store(false, Ordering::Relaxed);
            message
        }
    }

    #[derive(Debug)]
    pub(crate) struct Sender<T>(Arc<Ring<T>>);

    #[derive(Debug)]
    pub(crate) struct Receiver<T>(Arc<Ring<T>>);

    impl<T> Clone for Sender<T> {
        fn clone(&self) -> Sender<T> {
            Sender(Arc::clone(&self.0))
        }
    }

    pub(crate) fn bounded<T>(capacity: usize) -> (Sender<T>, Receiver<T>) {
        let slot = || Slot { is_full: AtomicBool::new(false), message: Cell::new(None) };
        let slots = (0..capacity).map(|_| slot()).collect();
        let ring = Arc::new(Ring { slots, taken: AtomicUsize::new(0), emptied: AtomicUsize::new(0) });
        (Sender(Arc::clone(&ring)), Receiver(ring))
    }

    impl<T> Sender<T> {
        pub(crate) fn try_send(&self, message: T) -> Result<(), TrySendError<T>> {
            let Ring { slots, taken, emptied } = &*self.0;
            loop {
                let place = taken.load(Ordering::Relaxed);
                if place >= emptied.load(Ordering::Acquire) + slots.len() {
                    return Err(TrySendError::Full(message));
                }
                let is_ours = taken.compare_exchange(place, place + 1, Ordering::Relaxed, Ordering::Relaxed);
                if is_ours.is_ok() {
                    slots[place % slots.len()].put(message);
                    return Ok(());
                }
            }
        }

        pub(crate) fn send(&self, _: T) -> Result<(), SendError<T>> {
            unreachable!("these tests do not wait in the channel")
        }
    }

    impl<T> Receiver<T> {
        pub(crate) fn try_iter(&self) -> TryIter<'_, T> {
            TryIter(self)
        }

        pub(crate) fn is_empty(&self) -> bool {
            let Ring { slots, emptied, .. } = &*self.0;
            let place = emptied.load(Ordering::Relaxed);
            !slots[place % slots.len()].is_full.load(Ordering::Acquire)
        }

        pub(crate) fn recv_deadline(&self, _: Instant) -> Result<T, RecvTimeoutError> {
            unreachable!("these tests do not wait in the channel")
        }
    }

    pub(crate) struct TryIter<'a, T>(&'a Receiver<T>);

    impl<T> Iterator for TryIter<'_, T> {
        type Item = T;

        fn next(&mut self) -> Option<T> {
            let Ring { slots, emptied, .. } = &*self.0.0;
            let place = emptied.load(Ordering::Relaxed);
            let message = slots[place % slots.len()].take()?;
            emptied.store(place + 1, Ordering::Release);
            Some(message)
        }
    }

    /// Wakes an event loop, and counts how often.
    #[derive(Clone, Debug, Default)]
    pub(crate) struct Waker(Arc<WakeUps>);

    #[derive(Debug, Default)]
    struct WakeUps {
        is_pending: Mutex<bool>,
        changed: Condvar,
        count: std::sync::atomic::AtomicUsize,
    }

    impl Waker {
        pub(crate) fn wake(&self) -> std::io::Result<()> {
            self.0.count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            *self.0.is_pending.lock().expect("no thread panics while it holds the lock") = true;
            self.0.changed.notify_one();
            Ok(())
        }

        /// Waits for a wake-up.
        pub(crate) fn poll(&self) {
            let mut is_pending = self.0.is_pending.lock().expect("no thread panics while it holds the lock");
            while !*is_pending {
                is_pending =
                    self.0.changed.wait(is_pending).expect("no thread panics while it holds the lock");
            }
            *is_pending = false;
        }

        /// The number of wake-ups.
        pub(crate) fn count(&self) -> usize {
            self.0.count.load(std::sync::atomic::Ordering::Relaxed)
        }
    }
}
