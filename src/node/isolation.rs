//! Decides when clients should leave a node that has no leader.
//!
//! Such a node may be cut off while the others continue, or may have been removed without learning it. Client
//! libraries look for another node only when their connection or stream ends.

use quorate_base::time::{Instant, Span};

/// Clients leave after this number of election timeouts, as in etcd. Elections end much earlier.
const ELECTION_TIMEOUTS: u64 = 3;

/// The shortest time after which clients leave. A restart of the whole cluster is often faster.
const LEAVE_AFTER_MIN: Span = Span::milliseconds(3_000);

/// Blocked clients wait longer. The cluster may have given them an element, which is lost if they leave.
const GIVE_UP_AFTER: Span = Span::milliseconds(30_000);

/// How long this node has been without a leader.
#[derive(Debug)]
pub(crate) struct Isolation {
    leave_after: Span,
    /// `None` while there is a leader.
    since: Option<Instant>,
    /// When [`CutOff::is_cut_off`] was last set, or the leader was lost.
    left_at: Instant,
    /// The same for [`CutOff::has_given_up`].
    given_up_at: Instant,
}

/// What has to end in a turn. Both are set again and again while there is no leader.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct CutOff {
    /// Subscriptions and watches.
    pub(crate) is_cut_off: bool,
    /// The waits of blocked clients.
    pub(crate) has_given_up: bool,
}

impl Isolation {
    pub(crate) fn new(election_timeout: Span) -> Isolation {
        let leave_after = election_timeout.times(ELECTION_TIMEOUTS).max(LEAVE_AFTER_MIN);
        Isolation { leave_after, since: None, left_at: Instant(0), given_up_at: Instant(0) }
    }

    /// Called in every turn.
    pub(crate) fn turn(&mut self, now: Instant, has_leader: bool) -> CutOff {
        if has_leader || self.since.is_none() {
            self.since = (!has_leader).then_some(now);
            self.left_at = now;
            self.given_up_at = now;
            return CutOff::default();
        }
        let is_due = |last: &mut Instant, period: Span| {
            let is_due = *last + period <= now;
            if is_due {
                *last = now;
            }
            is_due
        };
        CutOff {
            is_cut_off: is_due(&mut self.left_at, self.leave_after),
            has_given_up: is_due(&mut self.given_up_at, GIVE_UP_AFTER.max(self.leave_after)),
        }
    }

    /// Since when clients should leave.
    pub(crate) fn cut_off_since(&self, now: Instant) -> Option<Instant> {
        self.since.map(|since| since + self.leave_after).filter(|since| *since <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscribers_leave_early_and_blocked_clients_late() {
        let mut isolation = Isolation::new(Span::milliseconds(1_000));
        let at = |second| Instant(0) + Span::milliseconds(1_000).times(second);
        let turns: Vec<_> =
            (0..=45).map(|second| (second, isolation.turn(at(second), second <= 9))).collect();
        let seconds = |is_set: fn(&CutOff) -> bool| -> Vec<u64> {
            turns.iter().filter(|(_, turn)| is_set(turn)).map(|(second, _)| *second).collect()
        };
        assert_eq!(seconds(|turn| turn.is_cut_off)[..3], [13, 16, 19]);
        assert_eq!(seconds(|turn| turn.has_given_up), [40]);
        assert_eq!([12, 13].map(|second| isolation.cut_off_since(at(second))), [None, Some(at(13))]);
        isolation.turn(at(46), true);
        assert_eq!(isolation.cut_off_since(at(60)), None);
    }
}
