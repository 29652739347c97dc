//! Reads on a node that does not lead, unless its lease covers them (see `leases`).
//!
//! The node asks the leader for the read index: the last log entry that the leader had executed when a
//! majority confirmed its leadership. In a cluster of three, the question itself confirms it, because these
//! two nodes are a majority. When this node has executed that entry, too, it answers the reads from its own
//! store. So every node answers the reads of its clients, and they are as linearizable as those of the
//! leader.
//!
//! One question serves all reads that have arrived before it was sent. Questions overlap like the rounds of a
//! leader. With many clients, `question_pacing` collects more reads for each.
//!
//! A node that is too far behind forwards its reads to the leader for a while, like writes. It forwards all
//! of them if the leader has to know which keys are used, because it evicts the others.

use std::collections::VecDeque;

use quorate_base::limits::REPLY_BYTES_MAX;
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::Run;
use quorate_raft::{NodeId, next_round_at};
use quorate_replica::{RequestNumber, Response};
use quorate_store::{Database, Rule, Value};
use quorate_wire::resp::errors::ErrorKind;

use super::question_pacing::QuestionPacing;
use super::state::RequestState;
use crate::peers::Peers;
use crate::requests::request::Requester;
use crate::{ClientBatch, ConnectionId, Group, Outcome};

/// If this node has not executed the entry at the read index after this time, the leader gets the reads.
pub(crate) const PATIENCE: Span = Span::milliseconds(50);

/// How long the leader then gets all reads.
const PAUSE: Span = Span::milliseconds(1_000);

/// The reads of this node's clients, while another node leads.
#[derive(Debug, Default)]
pub struct FollowerReads {
    /// Reads that have arrived since the latest question was sent.
    pub waiting: Vec<RequestNumber>,
    /// The questions for the read index that are in progress, oldest first.
    pub questions: VecDeque<Question>,
    /// Until then, reads are forwarded to the leader.
    paused_until: Instant,
    /// Reads whose reply does not fit into a message. They wait for this node, even if it is behind.
    too_long: Vec<RequestNumber>,
    pacing: QuestionPacing,
}

/// A question to the leader.
#[derive(Debug)]
pub struct Question {
    pub number: RequestNumber,
    leader: Option<NodeId>,
    pub reads: Vec<RequestNumber>,
    asked_at: Instant,
    pub answer: Option<Outcome>,
}

impl FollowerReads {
    /// Records the leader's answer to a question for the read index. `continue_reads` handles it in the
    /// next turn.
    pub fn set_answer(&mut self, number: RequestNumber, outcome: Outcome) {
        if let Some(question) = self.questions.iter_mut().find(|question| question.number == number) {
            question.answer = Some(outcome);
        }
    }

    /// Adds a read of this client. It waits for the next question.
    fn add(&mut self, now: Instant, client: ConnectionId, read: RequestNumber) {
        self.pacing.record_read(now, client);
        self.waiting.push(read);
    }

    /// When the next question is due. `None` if no read waits.
    fn question_at(&self, now: Instant) -> Option<Instant> {
        let due = self.pacing.question_at(now, self.waiting.len())?;
        let open = self.questions.front().zip(self.questions.back());
        Some(open.map_or(due, |(oldest, newest)| due.max(next_round_at(oldest.asked_at, newest.asked_at))))
    }

    /// Takes the waiting reads, if the next question is due.
    fn take_for_question(&mut self, now: Instant) -> Option<Vec<RequestNumber>> {
        if self.question_at(now)? > now {
            return None;
        }
        self.pacing.record_question(now);
        Some(std::mem::take(&mut self.waiting))
    }

    /// When `continue_reads` has to handle the answer, or to send the next question.
    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        let has_answer = self.questions.front().is_some_and(|oldest| oldest.answer.is_some());
        if has_answer { Some(now) } else { self.question_at(now) }
    }
}

/// Whether any node can execute these commands. Only the leader knows which leases were renewed, and which
/// nodes have which log entries.
fn can_follower_execute(batch: &ClientBatch) -> bool {
    let is_read = |run| {
        matches!(
            run,
            Run::Read(_)
                | Run::ReadGuarded(_)
                | Run::ReadUsers(_)
                | Run::ReadStore(_)
                | Run::Script { is_readonly: true }
        )
    };
    batch.only_reads()
        && batch
            .request
            .batch
            .commands()
            .all(|read| is_read(read.command.run) && read.database != Database::ETCD)
}

impl Group {
    /// Lets a read wait on this follower for the next question to the leader about the read index, after
    /// which this node executes the read itself. Returns `None` then. If only the leader can execute the
    /// request, returns the batch, which the caller forwards.
    pub(crate) fn read_on_follower(
        &mut self,
        now: Instant,
        (number, batch): (RequestNumber, ClientBatch),
        leader: NodeId,
        peers: &Peers,
    ) -> Option<ClientBatch> {
        // A leader of an earlier release would only send the commit index with its next heartbeat.
        let is_supported = peers.supports(leader, Rule::FollowerReads);
        // After this node was found to be behind, the leader gets the reads until `paused_until`, except
        // those whose replies are `too_long` for a message.
        let is_paused = now < self.reads.paused_until && !self.reads.too_long.contains(&number);
        let has_data = self.is_serving(self.id()) && !self.is_empty_shard();
        // A leader that evicts by LRU or LFU needs the access times of the keys, so it must see the reads.
        let is_leader_needed = is_paused || self.replica.needs_access_times() || !has_data;
        if !is_supported || is_leader_needed || !can_follower_execute(&batch) {
            return Some(batch);
        }

        // The time of the next question depends on how many clients read. A request of this node itself has
        // no client, and is forwarded.
        let Some(client) = self.pending.requests().get(&number).and_then(|pending| pending.client.client())
        else {
            return Some(batch);
        };

        self.pending.update(number, |pending| pending.state = RequestState::AwaitsReadIndex(Box::new(batch)));
        self.reads.add(now, client, number);
        None
    }

    /// Ends the attempt to forward a read and queues it again, if its reply was too long for a message, but
    /// this node has room for a longer one.
    pub(crate) fn take_back_long_read(&mut self, now: Instant, attempt: RequestNumber, response: &Response) {
        if let Response::Done(values) | Response::Partial(values, _) = response
            && let Some(Value::Error(error)) = values.first()
            && ErrorKind::ReplyTooLong.matches(&**error)
            && let Some(sent) = self.pending.forwarded.get(attempt)
            && sent.batch.request.reply_bytes_max > REPLY_BYTES_MAX
            && !sent.batch.is_write()
            && can_follower_execute(&sent.batch)
            && !self.reads.too_long.contains(&sent.request)
        {
            self.reads.too_long.retain(|read| self.pending.requests().contains_key(read));
            self.reads.too_long.push(sent.request);
            self.pending.repeat(now, attempt);
            self.has_new_requests = true;
        }
    }

    /// Advances the reads that this follower executes itself. Such reads wait for a *question*: a request to
    /// the leader for the read index, which serves all reads that have arrived before it.
    ///
    /// Handles the answers to earlier questions, submits reads again that have waited for too long, and sends
    /// the next question if one is due.
    pub fn continue_reads(&mut self, now: Now, peers: &mut Peers) {
        // The questions are requests of this node itself, so their outcomes go to no port.
        let is_answer =
            |(client, _): &mut (Requester, Outcome)| matches!(client, Requester::FollowerReads(_));
        for (client, outcome) in self.pending.outcomes.extract_if(.., is_answer) {
            if let Requester::FollowerReads(number) = client {
                self.reads.set_answer(number, outcome);
            }
        }

        // Questions are handled in their order. The reads of one that got no answer are submitted anew.
        let leader = self.replica.status().leader;
        // A question is also over when the leader has changed, because the new one will not answer it.
        let is_over = |question: &mut Question| question.answer.is_some() || question.leader != leader;
        while let Some(Question { number, reads, answer, .. }) = self.reads.questions.pop_front_if(is_over) {
            if let Some(answer) = answer {
                self.handle_answer(now, &answer, reads, peers);
            } else {
                self.pending.remove(number);
                self.submit_all(now, reads, peers);
            }
        }

        // This node has not executed the log up to the read index of these reads in time. It is behind, so
        // `submit` forwards reads to the leader until `paused_until`.
        for (number, request) in self.replica.take_late_reads(now.monotonic) {
            self.reads.paused_until = now.monotonic + PAUSE;
            if self.is_pending(number) {
                self.submit(now, number, request.into(), peers);
            }
        }

        // A request without commands asks for the read index.
        if let Some(reads) = self.reads.take_for_question(now.monotonic) {
            let number = self.pending.next_number();
            let batch = ClientBatch::default();
            let asked_at = now.monotonic;
            self.reads.questions.push_back(Question { number, leader, reads, asked_at, answer: None });
            self.pending.add(asked_at, number, Requester::FollowerReads(number), &batch);
            self.submit(now, number, batch, peers);
        }
    }

    /// Passes reads to the replica, which executes them when it has applied the read index in `answer`. If
    /// the answer contains no index, forwards them to the leader.
    fn handle_answer(&mut self, now: Now, answer: &Outcome, reads: Vec<RequestNumber>, peers: &mut Peers) {
        let Some(index) = answer.read_index() else {
            self.reads.paused_until = now.monotonic + PAUSE;
            return self.submit_all(now, reads, peers);
        };
        for number in reads {
            if let Some(batch) = self.pending.take_batch(number) {
                self.pending.record_local(now.monotonic, number);
                self.replica.read_at(index, now.monotonic + PATIENCE, number, batch.request);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_follower_asks_once_for_many_reads_and_forgets_none() {
        let mut reads = FollowerReads::default();
        let mut questions = Vec::new();
        // Each of 40 clients reads once in a millisecond, and the leader answers at once.
        for read in 0..1_003 {
            let now = Instant(25 * read as u64);
            reads.add(now, ConnectionId(read % 40), RequestNumber(now.0));
            questions.extend(reads.take_for_question(now).map(|reads| reads.len()));
        }
        assert_eq!((questions.first(), questions.last()), (Some(&1), Some(&20)));
        let deadline = reads.deadline(Instant(25 * 1_003)).expect("the last reads still wait");
        questions.extend(reads.take_for_question(deadline).map(|reads| reads.len()));
        assert_eq!((questions.iter().sum(), reads.deadline(deadline)), (1_003_usize, None));
    }
}
