//! Compares the wall clock of this machine with the time on which a majority of the voters agrees.

use quorate_base::time::{Instant, Span, WallClock};
use quorate_replica::AGREEMENT_MS;

use crate::Notice;

/// How long the clock has to be wrong before this is reported. After all clocks were corrected, for example,
/// the nodes need a moment to agree on the new time.
const REPORTED_AFTER: Span = Span::milliseconds(3_000);

/// The time as two clocks show it.
#[derive(Clone, Copy, Debug)]
pub struct WallClocks {
    /// The clock of this machine.
    pub(crate) own: WallClock,
    /// The time on which the nodes agree, if this node knows it.
    pub(crate) agreed: Option<WallClock>,
}

/// Adds microseconds to the wall clock, which has a resolution of one millisecond: they come from the
/// monotonic clock.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct FineClock {
    /// The present time in microseconds since 1970.
    pub(crate) microseconds: u64,
    /// When `microseconds` was updated.
    updated: Instant,
}

impl FineClock {
    /// Sets the present time. The result is in the present millisecond of the wall clock.
    pub(crate) fn update(&mut self, now: Instant, time: WallClock) {
        let first = time.0.saturating_mul(1_000);
        let expected = self.microseconds.saturating_add((now - self.updated).0);
        *self = FineClock { microseconds: expected.clamp(first, first.saturating_add(999)), updated: now };
    }
}

/// Reports once that the clock is wrong, and once that it is right again.
#[derive(Debug, Default)]
pub struct ClockCheck {
    /// Since when the clock has been wrong.
    wrong_since: Option<Instant>,
    /// Whether the operator was told that the clock is wrong.
    is_reported: bool,
}

impl WallClocks {
    /// How many milliseconds the clock of this machine is ahead of the agreed time; negative if it is behind.
    pub(crate) fn ahead(self) -> i64 {
        let agreed = self.agreed.unwrap_or(self.own);
        let difference = i128::from(self.own.0) - i128::from(agreed.0);
        i64::try_from(difference).unwrap_or(if difference < 0 { i64::MIN } else { i64::MAX })
    }

    /// Whether the clock of this machine is too wrong to be used.
    pub(crate) fn is_ignored(self) -> bool {
        self.ahead().unsigned_abs() > AGREEMENT_MS
    }

    /// The time for clients: the agreed one while the clock of this machine is ignored.
    pub fn time(self) -> WallClock {
        self.agreed.filter(|_| self.is_ignored()).unwrap_or(self.own)
    }
}

impl ClockCheck {
    /// Called in every turn. Returns the event to report, if there is one.
    pub fn update(&mut self, now: Instant, clocks: WallClocks) -> Option<Notice> {
        if !clocks.is_ignored() {
            self.wrong_since = None;
            return std::mem::take(&mut self.is_reported).then_some(Notice::ClockRight);
        }
        let since = *self.wrong_since.get_or_insert(now);
        if self.is_reported || now - since < REPORTED_AFTER {
            return None;
        }
        self.is_reported = true;
        Some(Notice::ClockWrong {
            seconds: clocks.ahead().unsigned_abs() / 1_000,
            is_ahead: clocks.ahead() > 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn microseconds_follow_the_wall_clock() {
        let mut clock = FineClock::default();
        // Each row: the monotonic clock, the wall clock in milliseconds, and the result.
        for (now, wall, expected) in [
            (10, 5_000, 5_000_000),
            (310, 5_000, 5_000_300),
            // The millisecond has ended earlier than expected.
            (350, 5_001, 5_001_000),
            (1_350, 5_001, 5_001_999),
            (1_351, 5_002, 5_002_000),
            (2_000, 4_000, 4_000_999),
            (2_500, 9_000, 9_000_000),
        ] {
            clock.update(Instant(now), WallClock(wall));
            assert_eq!(clock.microseconds, expected);
        }
    }

    #[test]
    fn a_clock_is_ignored_when_it_is_more_than_a_second_off() {
        let clocks = |own, agreed| WallClocks { own: WallClock(own), agreed };
        assert_eq!(clocks(9_000, None).time(), WallClock(9_000));
        assert_eq!(clocks(9_000, Some(WallClock(8_000))).time(), WallClock(9_000));
        assert_eq!(clocks(9_001, Some(WallClock(8_000))).time(), WallClock(8_000));
        assert_eq!(clocks(0, Some(WallClock(u64::MAX))).ahead(), i64::MIN);
    }
}
