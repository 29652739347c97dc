//! A timer with a file descriptor, for Linux, where the timeout of an event loop has whole milliseconds.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

/// Creates a timerfd. `None` on other systems: the timeout of kqueue is precise.
///
/// # Errors
///
/// Those of the operating system.
pub fn create() -> io::Result<Option<OwnedFd>> {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        use rustix::time::{TimerfdClockId, TimerfdFlags, timerfd_create};

        return Ok(Some(timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK)?));
    }
    Ok(None)
}

/// Makes a timer readable after the delay. An expired timer need not be read before it is set again.
///
/// # Errors
///
/// Those of the operating system.
pub fn set(timer: &OwnedFd, delay: Duration) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    {
        use rustix::time::{Itimerspec, TimerfdTimerFlags, Timespec, timerfd_settime};

        // Zero would disarm the timer.
        let it_value = delay.max(Duration::from_nanos(1)).try_into().map_err(io::Error::other)?;
        let setting = Itimerspec { it_interval: Timespec::default(), it_value };
        timerfd_settime(timer, TimerfdTimerFlags::empty(), &setting)?;
    }
    Ok(())
}
