//! Keeps old nodes of a recovered shard from serving keys when they return.
//!
//! After its start, and after a long absence, a node asks other shards which generation of its shard they
//! know. Requests for keys wait meanwhile. Followers ask too, so a failover needs no questions.
//!
//! A shard must work while the others are down, so a node that gets no answer serves after a second.

use std::collections::BTreeSet;

use quorate_base::time::{Instant, Span};
use quorate_group::ClusterView;
use quorate_store::Store;
use quorate_store::shards::{Shard, ShardId};

use crate::contacts::{Contacts, Purpose, Response};
use crate::link::Message;
use crate::probes::{alias, generation_in};

/// A node may hang, so after this time, the next node of its shard is asked as well.
const ROUND_INTERVAL: Span = Span::milliseconds(250);
const ROUNDS_MAX: usize = 4;

/// The maximum number of shards to ask. A successor serves only when all of them know it.
const ASKED_MAX: usize = 16;

/// A node asks again if it was paused or without a leader for this time.
const ABSENCE_MIN: Span = Span::milliseconds(5_000);

/// Whether this node may serve keys.
#[derive(Debug, Default)]
pub(crate) struct SuccessorSearch {
    state: State,
    /// The connections of each round.
    pub(crate) rounds: Vec<Contacts>,
    /// The shards that were asked, and have not answered.
    unanswered: BTreeSet<ShardId>,
    /// The latest generation of this shard in an answer.
    generation: u64,
    /// The last turn in which this node had a leader.
    had_leader_at: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum State {
    /// The search begins when this node has a leader. An earlier answer could be outdated by then.
    #[default]
    Due,
    Asking {
        next_round: Instant,
    },
    Ended,
}

impl SuccessorSearch {
    /// Whether requests for keys must wait. With a successor, they do until the leader has recorded it.
    pub(crate) fn holds_keys(&self, store: &Store) -> bool {
        let is_outdated = |it: &Shard| it.directory.generation(it.id) < self.generation;
        store.shard().is_none_or(|it| !it.has_left() && (self.state != State::Ended || is_outdated(it)))
    }

    pub(crate) fn has_given_up_on(&self, shard: ShardId) -> bool {
        self.state == State::Ended && self.unanswered.contains(&shard)
    }

    /// Whether the search can begin. A leader first executes its log, which may have newer addresses.
    pub(crate) fn is_due(&self, cluster: &ClusterView<'_>) -> bool {
        self.state == State::Due
            && cluster.store().shard().is_some()
            && cluster.reaches_leader()
            && (cluster.status().leader != Some(cluster.id()) || cluster.term_as_current_leader().is_some())
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let State::Asking { next_round } = self.state else { return None };
        Some(self.rounds.iter().filter_map(Contacts::deadline).fold(next_round, Instant::min))
    }

    pub(crate) fn turn(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        let is_absent = cluster.is_resuming() || cluster.cut_off_since().is_some();
        if cluster.store().shard().is_none() {
            self.generation = 0;
            return self.close(State::Due, cluster);
        } else if is_absent && self.had_leader_at.is_some_and(|at| at + ABSENCE_MIN <= now) {
            self.close(State::Due, cluster);
        }
        if cluster.reaches_leader() {
            self.had_leader_at = Some(now);
        }
        if let Some(shard) = cluster.store().shard().filter(|_| self.is_due(cluster)) {
            let others = shard.directory.shards().map(|(id, _)| id).filter(|id| *id != shard.id);
            self.unanswered = others.take(if shard.has_left() { 0 } else { ASKED_MAX }).collect();
            self.state = State::Asking { next_round: now };
        }
        if let State::Asking { next_round } = self.state
            && let Some(shard) = cluster.store().shard().cloned()
        {
            self.receive_answers(now, &shard, cluster);
            let is_down =
                |id| self.rounds.iter().flat_map(|it| it.unreachable(&shard)).any(|(down, _)| down == id);
            let is_complete = self.unanswered.iter().all(|id| !shard.directory.contains(*id) || is_down(*id));
            if is_complete || next_round <= now && self.rounds.len() == ROUNDS_MAX {
                self.close(State::Ended, cluster);
            } else if next_round <= now {
                self.begin_round(now, cluster);
            }
        }
    }

    fn begin_round(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        let mut round = Contacts::beginning_with(self.rounds.len());
        self.unanswered.iter().for_each(|to| round.send_message(*to, Purpose::Probe, &Message::Probe));
        self.rounds.push(round);
        self.state = State::Asking { next_round: now + ROUND_INTERVAL };
        cluster.stop_timeout_clock(now, ROUND_INTERVAL);
    }

    fn receive_answers(&mut self, now: Instant, shard: &Shard, cluster: &mut ClusterView<'_>) {
        for round in &mut self.rounds {
            for Response { from, reply, .. } in round.turn(now, alias(shard.id), shard, cluster) {
                if let Some(reply) = reply {
                    self.generation = self.generation.max(generation_in(&reply));
                    self.unanswered.remove(&from);
                } else if self.unanswered.contains(&from) && shard.directory.contains(from) {
                    round.send_message(from, Purpose::Probe, &Message::Probe);
                }
            }
        }
    }

    fn close(&mut self, next: State, cluster: &mut ClusterView<'_>) {
        self.rounds.drain(..).for_each(|round| round.close(cluster));
        self.state = next;
    }
}
