//! Decides when a follower asks the leader for the read index.
//!
//! A question costs the leader about as much as three reads, however many reads wait for the answer. On a
//! fast network, a follower that asks again after each answer has only collected a few. So a follower with
//! many reading clients waits until half of them have sent a read, but not for long. It does not wait for
//! more, because the others can receive their replies while the question is on its way.

use quorate_base::id_map::IdMap;
use quorate_base::time::{Instant, Span};

use crate::ConnectionId;

/// The clients that read are counted in periods of this length.
const PERIOD: Span = Span::milliseconds(2);

/// A period is busy if at least this many clients read in it.
const MANY_CLIENTS: usize = 16;

/// A follower only waits after this many busy periods in a row. After a single burst, it would wait for
/// clients that do not come.
const BUSY_PERIODS_MIN: usize = 4;

/// The longest time between two questions while reads wait. If nothing else happens, the timer of the event
/// loop can add a millisecond.
const INTERVAL_MAX: Span = Span::milliseconds(1);

/// The recent reads and questions of a follower.
#[derive(Debug, Default)]
pub(super) struct QuestionPacing {
    /// The clients that have sent a read in the present period.
    clients: IdMap<ConnectionId, ()>,
    period_end: Instant,
    /// How many clients have sent a read in the period before.
    previous_clients: usize,
    /// How many of the latest complete periods were busy.
    busy_periods: usize,
    /// When the next question is due, however few reads wait.
    deadline: Instant,
}

impl QuestionPacing {
    pub(super) fn record_read(&mut self, now: Instant, client: ConnectionId) {
        if self.period_end <= now {
            self.previous_clients = if now < self.period_end + PERIOD { self.clients.len() } else { 0 };
            let was_busy = self.previous_clients >= MANY_CLIENTS;
            self.busy_periods = if was_busy { self.busy_periods.saturating_add(1) } else { 0 };
            self.period_end = now + PERIOD;
            self.clients.clear();
            self.clients.shrink_to(2 * self.previous_clients.max(MANY_CLIENTS));
        }
        self.clients.insert(client, ());
    }

    pub(super) fn record_question(&mut self, now: Instant) {
        self.deadline = now + INTERVAL_MAX;
    }

    /// When to ask for this number of waiting reads, unless more arrive. Can be in the past. `None` if no
    /// read waits.
    pub(super) fn question_at(&self, now: Instant, reads: usize) -> Option<Instant> {
        let awaits_more = self.busy_periods >= BUSY_PERIODS_MIN && 2 * reads < self.previous_clients;
        (reads > 0).then_some(if awaits_more { self.deadline } else { now })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(100 * PERIOD.0);

    /// A follower that has just asked. In each of the periods before, this many clients have read five times.
    fn after(periods: &[usize]) -> QuestionPacing {
        let mut pacing = QuestionPacing::default();
        for (clients, period) in periods.iter().zip(100 - periods.len() as u64..) {
            let reads = (0..5).flat_map(|_| 0..*clients);
            reads.for_each(|client| pacing.record_read(Instant(period * PERIOD.0), ConnectionId(client)));
        }
        pacing.record_question(NOW);
        pacing.record_read(NOW, ConnectionId(0));
        pacing
    }

    #[test]
    fn many_clients_wait_for_half_of_them_or_for_a_millisecond() {
        let pacing = after(&[16, 16, 16, 50]);
        assert_eq!(pacing.question_at(NOW, 0), None);
        assert_eq!(pacing.question_at(NOW, 24), Some(NOW + Span::milliseconds(1)));
        assert_eq!(pacing.question_at(NOW, 25), Some(NOW));
    }

    #[test]
    fn reads_are_not_delayed_with_few_clients_or_after_a_burst() {
        for periods in [&[15; 9][..], &[1, 1, 50, 50, 50], &[50, 50, 50, 50, 3], &[50, 50, 50, 50, 0]] {
            assert_eq!(after(periods).question_at(NOW, 1), Some(NOW), "{periods:?}");
        }
    }
}
