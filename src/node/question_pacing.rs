//! Decides when a follower asks the leader for the read index.
//!
//! A question costs the leader about as much as three reads, however many reads wait for the answer. On a
//! fast network, a follower that asks again after each answer has only collected a few. So a follower with
//! many reading clients waits until half of them have sent a read, but not for long. It does not wait for
//! more, because the others can receive their replies while the question is on its way.

use super::buffers::ConnectionId;
use crate::raft::{Instant, Span};
use crate::util::id_map::IdMap;

/// The clients that read are counted in periods of this length.
const PERIOD: Span = Span::milliseconds(2);

/// With fewer clients in a period, a follower does not wait.
const MANY_CLIENTS: usize = 16;

/// A follower does not wait if its last question was this long ago.
const INTERVAL_MAX: Span = Span::milliseconds(1);

/// The recent reads and questions of a follower.
#[derive(Debug, Default)]
pub(super) struct QuestionPacing {
    /// The clients that have sent a read in the present period.
    clients: IdMap<ConnectionId, ()>,
    period_end: Instant,
    /// How many clients have sent a read in the period before.
    previous_clients: usize,
    /// When the next question is due, however few reads wait.
    deadline: Instant,
}

impl QuestionPacing {
    pub(super) fn record_read(&mut self, now: Instant, client: ConnectionId) {
        if self.period_end <= now {
            self.previous_clients = if now < self.period_end + PERIOD { self.clients.len() } else { 0 };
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
        let awaits_more = self.previous_clients >= MANY_CLIENTS && 2 * reads < self.previous_clients;
        (reads > 0).then_some(if awaits_more { self.deadline } else { now })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(PERIOD.0);

    /// A follower that has just asked, after each of these clients has sent five reads in one period.
    fn after_reads_of(clients: usize) -> QuestionPacing {
        let mut pacing = QuestionPacing::default();
        (0..5 * clients).for_each(|read| pacing.record_read(Instant(0), ConnectionId(read % clients)));
        pacing.record_question(NOW);
        pacing.record_read(NOW, ConnectionId(0));
        pacing
    }

    #[test]
    fn few_clients_do_not_wait_however_often_they_read() {
        let pacing = after_reads_of(MANY_CLIENTS - 1);
        assert_eq!(pacing.question_at(NOW, 0), None);
        assert_eq!(pacing.question_at(NOW, 1), Some(NOW));
    }

    #[test]
    fn many_clients_wait_for_half_of_them_or_for_a_millisecond() {
        let pacing = after_reads_of(50);
        assert_eq!(pacing.question_at(NOW, 24), Some(NOW + Span::milliseconds(1)));
        assert_eq!(pacing.question_at(NOW, 25), Some(NOW));
    }

    #[test]
    fn clients_that_have_stopped_reading_are_not_awaited() {
        let mut pacing = after_reads_of(50);
        let later = NOW + PERIOD;
        pacing.record_question(later);
        pacing.record_read(later, ConnectionId(0));
        assert_eq!(pacing.question_at(later, 1), Some(later), "one client has read in the last period");

        (0..50).for_each(|client| pacing.record_read(later, ConnectionId(client)));
        let later = later + PERIOD + PERIOD;
        pacing.record_question(later);
        pacing.record_read(later, ConnectionId(0));
        assert_eq!(pacing.question_at(later, 1), Some(later), "nobody has read in the last period");
    }
}
