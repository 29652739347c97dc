//! A monotonic clock that continues while the machine is suspended.

use rustix::time::{ClockId, clock_gettime};

#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

/// The time since the start of the machine.
#[inline]
pub fn nanoseconds() -> u64 {
    let time = clock_gettime(CLOCK);
    (time.tv_sec * 1_000_000_000 + time.tv_nsec).unsigned_abs()
}
