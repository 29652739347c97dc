//! Checks the timestamps in the log. The expiry of all keys depends on them.
//!
//! A key expires when the timestamps in the log have advanced by its time to live. So instead of checking
//! single keys, this module compares the timestamps of all committed entries with the true times at which
//! they were written. If timestamps advance by more than the true time between two entries, a key can expire
//! early (C10); if they advance by much less, a key expires late (C11). The leader's clock determines the
//! timestamps, so the limits follow from the slowest and the fastest clock.
//!
//! *Cluster time* is the clock from which leaders take the timestamps; see [`clock`](quorate_replica).
//!
//! The limits are in nanoseconds: a time in microseconds multiplied by a clock rate in thousandths.

use std::collections::VecDeque;

use quorate_base::time::{Instant, Span};
use quorate_raft::Term;

use super::violation::{Checked, fail};

/// The interval of true time in which an entry got its timestamp. The exact time is not known.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StampInterval {
    pub(crate) from: Instant,
    pub(crate) until: Instant,
}

/// Rounding errors, since timestamps and clock readings are in whole milliseconds.
const ROUNDING: Span = Span::milliseconds(5);

/// The error of cluster time when a leader has to derive it from wall clocks. The stored offset of the wall
/// clocks, the clock from which it was derived, and the one that is read now may each be wrong by a second.
const WALL_CLOCK_ERROR: Span = Span::milliseconds(3_100);

/// The error caused by a change of leader: the last message with cluster time may have been delayed, or may
/// have waited for a paused process.
const ELECTION_ERROR: Span = Span::milliseconds(3_000);

/// The maximum time since a new leader last received cluster time. The clocks of the two leaders may have
/// diverged during this time.
const LEADER_SILENCE_MAX: Span = Span::milliseconds(20_000);

/// The limits for the next timestamp.
#[derive(Debug)]
pub(super) struct TimestampCheck {
    /// The rate of the slowest clock, in thousandths of the true rate.
    slowest: i128,
    /// The rate of the fastest clock, in thousandths of the true rate.
    fastest: i128,
    /// The next timestamp may be ahead of the fastest clock by at most this number of nanoseconds. `None` if
    /// there is no limit.
    ahead_max: Option<i128>,
    /// The next timestamp must be ahead of the slowest clock by at least this number of nanoseconds. `None`
    /// if there is no limit.
    ahead_min: Option<i128>,
    /// The term of the last entry that was checked.
    term: Term,
    /// When leaders were elected whose voters did not know cluster time.
    cluster_time_losses: VecDeque<Instant>,
    /// When leaders were elected whose time may be further behind, and by how many nanoseconds.
    late_elections: VecDeque<(Instant, i128)>,
    /// Whether a majority of the wall clocks has always been correct, so that a leader could derive cluster
    /// time from them.
    is_majority_correct: bool,
    /// Whether all wall clocks have always been correct. Otherwise a leader may not have found a majority
    /// that agrees.
    are_all_correct: bool,
    /// Whether leaders have always learned cluster time from other nodes.
    was_never_lost: bool,
}

impl TimestampCheck {
    /// `rates` are those of all clocks, in thousandths of the true rate.
    pub(super) fn new(rates: &[u64]) -> TimestampCheck {
        let rate = |rate: Option<&u64>| i128::from(rate.copied().unwrap_or(1_000));
        TimestampCheck {
            slowest: rate(rates.iter().min()),
            // Cluster time can come from wall clocks, which have the true rate.
            fastest: rate(rates.iter().max()).max(1_000),
            ahead_max: None,
            ahead_min: None,
            term: Term(0),
            cluster_time_losses: VecDeque::new(),
            late_elections: VecDeque::new(),
            is_majority_correct: true,
            are_all_correct: true,
            was_never_lost: true,
        }
    }

    /// C10, C11: checks a committed entry. `clock` is the store's clock after the entry, in milliseconds.
    ///
    /// If an entry with a low timestamp sets a key, later timestamps must not jump ahead to the true time:
    /// the key would expire early. So a low timestamp also lowers the limit for later ones. This does not
    /// apply if `sets_keys` is false: a leader that does not know cluster time yet can write entries without
    /// keys, and the next leader may know the time.
    pub(super) fn check_timestamp(
        &mut self,
        index: u64,
        term: Term,
        clock: u64,
        stamped: StampInterval,
        sets_keys: bool,
    ) -> Checked {
        self.widen_limits_after_losses(stamped.until);
        // Each change of the leader since the last entry makes the limits less exact.
        let elections = i128::from(term.0 - self.term.0);
        self.ahead_min = self.ahead_min.map(|min| min - elections * nanoseconds(ELECTION_ERROR));
        let divergence_max = (self.fastest - self.slowest) * i128::from(LEADER_SILENCE_MAX.0);
        self.ahead_max = self.ahead_max.map(|max| max + elections * divergence_max);
        self.term = term;
        // By how many nanoseconds the timestamp is ahead of a clock with this rate. The leader took the
        // timestamp between `from` and `until`, so the true difference is between those for these two times.
        let ahead = |rate: i128, at: Instant| i128::from(clock) * 1_000_000 - rate * i128::from(at.0);
        let (ahead_least, ahead_most) =
            (ahead(self.fastest, stamped.until), ahead(self.slowest, stamped.from));
        let rounding = nanoseconds(ROUNDING);
        if let Some(max) = self.ahead_max.filter(|max| ahead_least > max + rounding) {
            return fail(
                "C10",
                format!("the timestamp of entry {index} is {} ms too high", (ahead_least - max) / 1_000_000),
            );
        }
        if let Some(min) = self.ahead_min.filter(|min| ahead_most < min - nanoseconds(ELECTION_ERROR)) {
            return fail(
                "C11",
                format!("the timestamp of entry {index} is {} ms too low", (min - ahead_most) / 1_000_000),
            );
        }
        // The limits for how far the next timestamps may be ahead of the clocks. This timestamp was taken at
        // an unknown time between `from` and `until`, so the limits allow for both.
        let (next_max, next_min) = (ahead(self.fastest, stamped.from), ahead(self.slowest, stamped.until));
        if sets_keys {
            self.ahead_max = Some(self.ahead_max.map_or(next_max, |max| max.min(next_max)));
        }
        self.ahead_min = Some(self.ahead_min.map_or(next_min, |min| min.max(next_min)));
        Ok(())
    }

    /// Records the election of a leader whose voters did not know cluster time, because they had restarted or
    /// had never been connected to the last leader. The new leader has to derive the time from wall clocks.
    pub(super) fn cluster_time_lost(&mut self, now: Instant) {
        self.cluster_time_losses.push_back(now);
        // Before the first timestamp there is no time that could be lost.
        self.was_never_lost &= self.ahead_max.is_none();
    }

    /// Records that the leader that is elected now may have its time from a message with this delay. Returns
    /// whether that is more than each election allows.
    pub(super) fn allow_message_delay(&mut self, now: Instant, delay: Span) -> bool {
        let excess = nanoseconds(delay) - nanoseconds(ELECTION_ERROR);
        if excess > 0 {
            self.late_elections.push_back((now, excess));
        }
        excess > 0
    }

    /// Records that some wall clocks are wrong. If `is_time_recoverable` is false, a majority of the clocks
    /// may be wrong, and a leader would derive a wrong time from them.
    pub(super) fn note_wrong_clocks(&mut self, is_time_recoverable: bool) {
        self.are_all_correct = false;
        self.is_majority_correct &= is_time_recoverable;
    }

    /// Whether cluster time has never advanced faster than true time.
    pub(super) fn is_exact(&self) -> bool {
        self.was_never_lost && (self.slowest, self.fastest) == (1_000, 1_000)
    }

    /// Whether a leader had to use the wall clocks in a run in which some were wrong.
    pub(super) fn has_used_wrong_clocks(&self) -> bool {
        !self.was_never_lost && !self.are_all_correct
    }

    /// Whether no wall clock has been wrong so far.
    pub(super) fn are_clocks_correct(&self) -> bool {
        self.are_all_correct
    }

    /// Widens the limits for each loss of cluster time up to `until`. After a loss, the timestamps come from
    /// wall clocks, which are less exact or even wrong. Also widens them for each late election.
    fn widen_limits_after_losses(&mut self, until: Instant) {
        while let Some((_, excess)) = self.late_elections.pop_front_if(|(at, _)| *at <= until) {
            self.ahead_min = self.ahead_min.map(|min| min - excess);
        }

        while self.cluster_time_losses.pop_front_if(|at| *at <= until).is_some() {
            let error = nanoseconds(WALL_CLOCK_ERROR);
            self.ahead_max = self.ahead_max.filter(|_| self.is_majority_correct).map(|max| max + error);
            self.ahead_min = self.ahead_min.filter(|_| self.are_all_correct).map(|min| min - error);
        }
    }

    /// C11: at the end, no key is left that should have expired.
    pub(super) fn check_expiry(&mut self, now: Instant, next_expiry: Option<u64>) -> Checked {
        self.widen_limits_after_losses(now);
        let Some((min, expiry)) = self.ahead_min.zip(next_expiry) else { return Ok(()) };
        // The lowest timestamp that a new entry could have now, in nanoseconds.
        let timestamp_min = min + self.slowest * i128::from(now.0);
        let overdue = timestamp_min - i128::from(expiry) * 1_000_000;
        if overdue <= nanoseconds(ELECTION_ERROR) {
            return Ok(());
        }
        fail("C11", format!("a key still exists {} ms after its expiry time", overdue / 1_000_000))
    }
}

fn nanoseconds(span: Span) -> i128 {
    i128::from(span.0) * 1_000
}
