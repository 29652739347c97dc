//! WAIT and WAITAOF: how many other nodes have the writes of a client.
//!
//! A write is confirmed when a majority has stored it. If WAIT asks for more nodes than that, this node asks
//! the leader, which knows how much of the log each follower has. This node repeats the question after
//! increasing pauses, until enough nodes have the writes or the timeout has passed. So the leader stores
//! nothing about a WAIT, and a new leader can answer the next question.

use quorate_base::time::{Instant, Span};
use quorate_commands::Wait;
use quorate_group::{ClientBatch, Outcome};
use quorate_store::Value;
use quorate_wire::resp::errors::{REMOVED, SUPERSEDED};

/// Half of the first pause between two questions to the leader. Each pause is twice as long as the pause
/// before it.
const PAUSE_MIN: Span = Span::milliseconds(1);

/// The longest pause between two questions to the leader.
const PAUSE_MAX: Span = Span::milliseconds(500);

/// The state of a WAIT.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ReplicaWait {
    /// What the client waits for.
    request: Wait,
    /// When the timeout of the WAIT has passed.
    pub(super) until: Instant,
    /// The pause before the next question.
    pub(super) pause: Span,
    /// The leader's last answer: the log index of the last write before WAIT, and the number of nodes that
    /// have this write.
    last_answer: Option<(i64, i64)>,
}

impl ReplicaWait {
    pub(super) fn new(request: Wait, until: Instant) -> ReplicaWait {
        ReplicaWait { request, until, pause: PAUSE_MIN, last_answer: None }
    }

    /// The request that asks the leader how many nodes have the writes.
    pub(super) fn batch(&self) -> ClientBatch {
        let index = self.last_answer.map(|(index, _)| index);
        ClientBatch::new(quorate_commands::replica_count(index))
    }

    /// Continues WAIT with the leader's answer, which has the log index of the last write before WAIT, and
    /// the number of nodes that have this write. Returns `Ok` with the reply to the client if enough nodes
    /// have it, or if the timeout (`until`) has passed. Otherwise returns `Err(self)`, and the caller asks
    /// again after `pause`, which doubles each time.
    pub(super) fn handle_answer(mut self, now: Instant, outcome: Outcome) -> Result<Outcome, ReplicaWait> {
        match &outcome {
            Outcome::Done(values) => {
                let numbers = if let [Value::Array(numbers)] = &values[..] { &numbers[..] } else { &[] };
                let [Value::Integer(index), Value::Integer(count)] = numbers else { return Ok(outcome) };
                self.last_answer = Some((*index, *count));
            }
            // This node will never reach a leader again, so repeating is pointless.
            Outcome::Failed(error) if [REMOVED, SUPERSEDED].contains(&&**error) => return Ok(outcome),
            // The leader has changed, or there is none. The next attempt may succeed.
            Outcome::Failed(_) => {}
            Outcome::Partial(..) | Outcome::Blocked => return Ok(outcome),
        }

        // `None`, if the leader has never answered, is less than every number.
        let count = self.last_answer.map(|(_, count)| count);
        if count < Some(self.request.replicas) && now < self.until {
            self.pause = self.pause.times(2).min(PAUSE_MAX);
            return Err(self);
        }

        // The reply is the last known count, or the error if there is none. `true` is for WAITAOF, which also
        // reports that the writes are confirmed.
        Ok(count.map_or(outcome, |count| Outcome::Done(vec![self.request.reply(true, count)])))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_is_asked_until_enough_nodes_have_the_writes() {
        let answer =
            |count| Outcome::Done(vec![Value::Array(vec![Value::Integer(7), Value::Integer(count)])]);
        let reply = |outcome| match outcome {
            Ok(Outcome::Done(values)) => values,
            other => panic!("{other:?} is no reply"),
        };
        let wait = ReplicaWait::new(Wait { replicas: 2, timeout: None, is_for_disks: false }, Instant(100));
        let wait = wait.handle_answer(Instant(0), answer(1)).expect_err("one is not enough");
        let wait =
            wait.handle_answer(Instant(50), Outcome::Failed("no leader".into())).expect_err("it tries again");
        assert_eq!((wait.last_answer, wait.pause), (Some((7, 1)), PAUSE_MIN.times(4)));
        assert_eq!(reply(wait.clone().handle_answer(Instant(60), answer(2))), [Value::Integer(2)]);
        let late = wait.handle_answer(Instant(100), Outcome::Failed("no leader".into()));
        assert_eq!(reply(late), [Value::Integer(1)]);
    }
}
