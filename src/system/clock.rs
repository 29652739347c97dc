//! A monotonic clock that continues while the machine is suspended.

use nix::time::{ClockId, clock_gettime};

#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::CLOCK_BOOTTIME;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::CLOCK_MONOTONIC;

/// The time since the start of the machine.
///
/// # Panics
///
/// If the system lacks the clock.
#[inline]
pub fn nanoseconds() -> u64 {
    let time = clock_gettime(CLOCK).expect("every supported system has this clock");
    (time.tv_sec() * 1_000_000_000 + time.tv_nsec()).unsigned_abs()
}
