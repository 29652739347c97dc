//! A precise timer for the event loop.
//!
//! The timeout of `epoll_wait` has whole milliseconds, rounded up. An open loop of 20,000 requests per second
//! would send twenty requests at once, half a millisecond late on average, and that would count as latency. A
//! timerfd is precise.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};

#[derive(Debug)]
pub(super) struct Timer {
    timer: OwnedFd,
    /// The time to which the timer was set last, in nanoseconds.
    at: Option<u64>,
}

impl Timer {
    /// Creates a timer whose events have the `token`.
    pub(super) fn new(registry: &Registry, token: Token) -> io::Result<Timer> {
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK)?;
        registry.register(&mut SourceFd(&timer.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Timer { timer, at: None })
    }

    /// Sets the timer to a time in nanoseconds. An expired timer need not be read: setting it again rearms
    /// it.
    pub(super) fn set(&mut self, at: u64, now: u64) -> io::Result<()> {
        if self.at == Some(at) {
            return Ok(());
        }
        self.at = Some(at);
        // Zero would disarm the timer.
        let delay = at.saturating_sub(now).max(1);
        let to_i64 = |number: u64| i64::try_from(number).expect("it is far below 2^63");
        let delay =
            Timespec { tv_sec: to_i64(delay / 1_000_000_000), tv_nsec: to_i64(delay % 1_000_000_000) };
        let setting = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value: delay };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &setting)?;
        Ok(())
    }
}
