//! A precise timer for the event loop.
//!
//! The timeout of `epoll_wait` has whole milliseconds, rounded up. An open loop of 20,000 requests per second
//! would send twenty requests at once, half a millisecond late on average, and that would count as latency. A
//! timerfd is precise.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use quorate_system::timer;

#[derive(Debug)]
pub(super) struct Timer {
    /// `None` on a system without timerfd.
    timer: Option<OwnedFd>,
    /// The time to which the timer was set last, in nanoseconds.
    at: Option<u64>,
}

impl Timer {
    /// Creates a timer whose events have the `token`.
    pub(super) fn new(registry: &Registry, token: Token) -> io::Result<Timer> {
        let timer = timer::create()?;
        if let Some(timer) = &timer {
            registry.register(&mut SourceFd(&timer.as_raw_fd()), token, Interest::READABLE)?;
        }
        Ok(Timer { timer, at: None })
    }

    /// Sets the timer to a time in nanoseconds. To be called before each wait that the timer should end.
    pub(super) fn set(&mut self, at: u64, now: u64) -> io::Result<()> {
        let before = self.at.replace(at);
        match &self.timer {
            Some(timer) if before != Some(at) => {
                timer::set(timer, Duration::from_nanos(at.saturating_sub(now)))
            }
            _ => Ok(()),
        }
    }

    /// When the next wait must end, if this timer has no events.
    pub(super) fn take_deadline(&mut self) -> Option<u64> {
        self.at.take_if(|_| self.timer.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_without_events_ends_only_the_next_wait() {
        let mut timer = Timer { timer: None, at: None };
        for _ in 0..2 {
            timer.set(7, 0).unwrap();
            assert_eq!([timer.take_deadline(), timer.take_deadline()], [Some(7), None]);
        }
    }
}
