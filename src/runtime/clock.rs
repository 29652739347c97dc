//! The clocks of the operating system. No other module reads them.

use std::num::NonZeroU64;
use std::sync::LazyLock;
use std::{env, time};

use jiff::Timestamp;
use quorate_base::time::{Instant, Now, Span, WallClock};

/// The monotonic clock, which counts from the call of `Clock::start`. It includes the time in which the
/// machine was suspended, because leases end meanwhile.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: u64,
}

/// For tests of leases: a debug build divides the rate of its clock by `TEST_SLOW_CLOCK`.
static SLOWDOWN: LazyLock<NonZeroU64> = LazyLock::new(|| {
    env::var("TEST_SLOW_CLOCK").ok().and_then(|it| it.parse().ok()).unwrap_or(NonZeroU64::MIN)
});

fn monotonic_nanoseconds() -> u64 {
    let nanoseconds = quorate_system::clock::nanoseconds();
    if cfg!(debug_assertions) { nanoseconds / *SLOWDOWN } else { nanoseconds }
}

impl Clock {
    /// A clock that starts now.
    pub fn start() -> Clock {
        Clock { origin: monotonic_nanoseconds() }
    }

    /// The current time.
    pub fn now(&self) -> Instant {
        Instant(self.nanoseconds() / 1_000)
    }

    /// The current time in nanoseconds, for the load generator.
    pub fn nanoseconds(&self) -> u64 {
        monotonic_nanoseconds().saturating_sub(self.origin)
    }

    /// The current time of the monotonic clock and the wall clock.
    pub fn present(&self) -> Now {
        Now { monotonic: self.now(), wall: WallClock(milliseconds_since_1970()) }
    }

    /// How long to wait until `deadline`; zero if it has passed.
    pub fn until(&self, deadline: Instant) -> time::Duration {
        let Span(micros) = deadline - self.now();
        time::Duration::from_micros(micros)
    }

    /// `deadline` as an instant of the standard library, which `Mailbox::receive` needs.
    pub fn real(&self, deadline: Instant) -> time::Instant {
        let remaining = self.until(deadline);
        time::Instant::now() + remaining
    }
}

fn milliseconds_since_1970() -> u64 {
    let since = time::SystemTime::now().duration_since(time::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).expect("the time fits into 64 bits")
}

/// The current time in UTC, for log messages.
pub fn timestamp() -> impl std::fmt::Display {
    format!("{:.3}", to_timestamp(WallClock(milliseconds_since_1970())))
}

/// Formats a wall-clock time for people: RFC 3339 in UTC, in whole seconds.
pub fn utc(clock: WallClock) -> impl std::fmt::Display {
    format!("{:.0}", to_timestamp(clock))
}

/// A time after the year 9999 becomes the last one that RFC 3339 can express.
fn to_timestamp(clock: WallClock) -> Timestamp {
    let time = i64::try_from(clock.0).ok().and_then(|time| Timestamp::from_millisecond(time).ok());
    time.unwrap_or(Timestamp::MAX)
}

/// A seed that differs at every start.
pub fn arbitrary_seed() -> u64 {
    let since_epoch = time::SystemTime::now().duration_since(time::UNIX_EPOCH).unwrap_or_default();
    let nanos = u64::try_from(since_epoch.as_nanos() & u128::from(u64::MAX)).expect("masked to 64 bits");
    // The process id distinguishes nodes that start at the same time.
    nanos ^ (u64::from(std::process::id()) << 40)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shown_in_utc_with_a_fixed_width() {
        assert_eq!(utc(WallClock(0)).to_string(), "1970-01-01T00:00:00Z");
        assert_eq!(utc(WallClock(1_772_353_800_999)).to_string(), "2026-03-01T08:30:00Z");
        assert!(utc(WallClock(u64::MAX)).to_string().starts_with("9999-12-"));

        let shape = timestamp().to_string().replace(|letter: char| letter.is_ascii_digit(), "0");
        assert_eq!(shape, "0000-00-00T00:00:00.000Z");
    }
}
