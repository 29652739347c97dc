//! Times and durations. They are plain numbers: the code that decides never reads a clock, but is told the
//! time.

use std::fmt;
use std::ops::{Add, Sub};

use serde::{Deserialize, Serialize};

/// A time on one node's monotonic clock, in microseconds. The clocks of two nodes cannot be compared.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Instant(pub u64);

/// A duration in microseconds.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span(pub u64);

/// Wall-clock time, in milliseconds since 1970.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct WallClock(pub u64);

/// The current time.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The monotonic clock, for timeouts.
    pub monotonic: Instant,
    /// The wall clock. It may be wrong, and it may jump.
    pub wall: WallClock,
}

impl Span {
    /// A duration in milliseconds.
    pub const fn milliseconds(count: u64) -> Span {
        Span(count.saturating_mul(1_000))
    }

    /// This duration multiplied by `factor`.
    pub const fn times(self, factor: u64) -> Span {
        Span(self.0.saturating_mul(factor))
    }

    /// This duration divided by `parts`.
    pub const fn divided(self, parts: u64) -> Span {
        Span(self.0 / parts)
    }
}

impl Add<Span> for Instant {
    type Output = Instant;
    fn add(self, span: Span) -> Instant {
        Instant(self.0.saturating_add(span.0))
    }
}

impl Sub<Instant> for Instant {
    type Output = Span;
    /// The time since `earlier`, or zero if `earlier` is later.
    fn sub(self, earlier: Instant) -> Span {
        Span(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Span> for Span {
    type Output = Span;
    fn add(self, other: Span) -> Span {
        Span(self.0.saturating_add(other.0))
    }
}

impl fmt::Debug for Span {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "us{}", self.0)
    }
}

impl fmt::Debug for Instant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "@{}", self.0)
    }
}
