//! The mailbox with a channel whose users can wait, so that deadlocks are possible.

#[path = "../../../src/runtime/mailbox.rs"]
#[allow(
    unreachable_pub,
    dead_code,
    reason = "the file is part of a library, and not everything is used here"
)]
pub(crate) mod mailbox;

pub(crate) mod parts {
    use std::collections::VecDeque;

    use crossbeam_channel::SendError;
    use loom::sync::{Condvar, Mutex, MutexGuard};

    pub(crate) use crossbeam_channel::{RecvTimeoutError, TrySendError};
    pub(crate) use loom::sync::atomic::{AtomicBool, Ordering};
    pub(crate) use std::sync::Arc;
    pub(crate) use std::time::Instant;

    #[derive(Debug)]
    struct Channel<T> {
        state: Mutex<ChannelState<T>>,
        changed: Condvar,
    }

    #[derive(Debug)]
    struct ChannelState<T> {
        messages: VecDeque<T>,
        capacity: usize,
        senders: usize,
        has_receiver: bool,
    }

    impl<T> Channel<T> {
        fn state(&self) -> MutexGuard<'_, ChannelState<T>> {
            self.state.lock().expect("no thread panics while it holds the lock")
        }

        fn wait<'a>(&self, state: MutexGuard<'a, ChannelState<T>>) -> MutexGuard<'a, ChannelState<T>> {
            self.changed.wait(state).expect("no thread panics while it holds the lock")
        }
    }

    #[derive(Debug)]
    pub(crate) struct Sender<T>(Arc<Channel<T>>);

    #[derive(Debug)]
    pub(crate) struct Receiver<T>(Arc<Channel<T>>);

    pub(crate) fn bounded<T>(capacity: usize) -> (Sender<T>, Receiver<T>) {
        let state = ChannelState { messages: VecDeque::new(), capacity, senders: 1, has_receiver: true };
        let channel = Arc::new(Channel { state: Mutex::new(state), changed: Condvar::new() });
        (Sender(Arc::clone(&channel)), Receiver(channel))
    }

    impl<T> Clone for Sender<T> {
        fn clone(&self) -> Sender<T> {
            self.0.state().senders += 1;
            Sender(Arc::clone(&self.0))
        }
    }

    impl<T> Channel<T> {
        /// Records the end of a sender or receiver, unless the test has already failed.
        fn leave(&self, how: impl FnOnce(&mut ChannelState<T>)) {
            if !std::thread::panicking() {
                how(&mut self.state());
                self.changed.notify_all();
            }
        }
    }

    impl<T> Drop for Sender<T> {
        fn drop(&mut self) {
            self.0.leave(|state| state.senders -= 1);
        }
    }

    impl<T> Drop for Receiver<T> {
        fn drop(&mut self) {
            self.0.leave(|state| state.has_receiver = false);
        }
    }

    impl<T> Sender<T> {
        pub(crate) fn try_send(&self, message: T) -> Result<(), TrySendError<T>> {
            let mut state = self.0.state();
            if !state.has_receiver {
                return Err(TrySendError::Disconnected(message));
            }
            if state.messages.len() == state.capacity {
                return Err(TrySendError::Full(message));
            }
            state.messages.push_back(message);
            self.0.changed.notify_all();
            Ok(())
        }

        pub(crate) fn send(&self, message: T) -> Result<(), SendError<T>> {
            let mut state = self.0.state();
            while state.has_receiver && state.messages.len() == state.capacity {
                state = self.0.wait(state);
            }
            if !state.has_receiver {
                return Err(SendError(message));
            }
            state.messages.push_back(message);
            self.0.changed.notify_all();
            Ok(())
        }
    }

    impl<T> Receiver<T> {
        fn try_recv(&self) -> Option<T> {
            let message = self.0.state().messages.pop_front();
            self.0.changed.notify_all();
            message
        }

        pub(crate) fn try_iter(&self) -> TryIter<'_, T> {
            TryIter(self)
        }

        pub(crate) fn is_empty(&self) -> bool {
            self.0.state().messages.is_empty()
        }

        /// Waits without a deadline.
        pub(crate) fn recv_deadline(&self, _: Instant) -> Result<T, RecvTimeoutError> {
            let mut state = self.0.state();
            loop {
                if let Some(message) = state.messages.pop_front() {
                    self.0.changed.notify_all();
                    return Ok(message);
                }
                if state.senders == 0 {
                    return Err(RecvTimeoutError::Disconnected);
                }
                state = self.0.wait(state);
            }
        }
    }

    pub(crate) struct TryIter<'a, T>(&'a Receiver<T>);

    impl<T> Iterator for TryIter<'_, T> {
        type Item = T;

        fn next(&mut self) -> Option<T> {
            self.0.try_recv()
        }
    }

    pub(crate) use super::super::weak_channel::parts::Waker;
}
