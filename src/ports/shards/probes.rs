//! Finds the shards that have failed, even if this leader has nothing to send to them.
//!
//! The leader asks the other shards in turn whether they have a leader. That needs no log entry. A check
//! sends a limited number of probes, so that many shards cost few connections; then a failure is noticed
//! later.
//!
//! Release 0.4.0 closes the connection after a probe, which shows that it runs. Therefore probes have
//! connections of their own.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use quorate_base::time::{Instant, Span};
use quorate_group::ClusterView;
use quorate_store::Value;
use quorate_store::shards::{Shard, ShardId};

use crate::contacts::{Contacts, Purpose, Response};
use crate::link::Message;

/// The shortest time between two probes of a shard that answers.
const ROUND_INTERVAL: Span = Span::milliseconds(1_000);

/// How many such shards get a probe in one check.
const PROBES_PER_CHECK: usize = 4;

/// A shard has failed if no node has answered for this time. That is enough for an election.
const FAILURE_TIMEOUT: Span = Span::milliseconds(5_000);

#[derive(Debug, Default)]
pub(crate) struct Probes {
    pub(crate) contacts: Contacts,
    /// The shards that have not got a probe in this round.
    round: Vec<ShardId>,
    next_round: Instant,
    /// The shards whose response is missing, and when their probe was sent.
    awaited: BTreeMap<ShardId, Instant>,
    /// The shards whose last probe has failed, and when the first of the failed probes was sent.
    failing: BTreeMap<ShardId, Instant>,
}

/// The id with which a shard sends its probes, and the other way round. A node keeps one connection for each
/// caller, and the id of the shard is that of its leader.
pub(crate) fn alias(id: ShardId) -> ShardId {
    ShardId(!id.0)
}

/// The generation of the caller's shard in the reply to a probe. Release 0.4.0 knows none.
pub(crate) fn generation_in(reply: &Value) -> u64 {
    if let Value::Integer(generation) = reply { u64::try_from(*generation).unwrap_or(0) } else { 0 }
}

impl Probes {
    /// Serves the connections, and records the responses. Returns a shard that knows a later generation of
    /// this one: these nodes were replaced or forgotten.
    pub(crate) fn turn(
        &mut self,
        now: Instant,
        shard: &Shard,
        cluster: &mut ClusterView<'_>,
    ) -> Option<ShardId> {
        let mut witness = None;
        for Response { from, reply, .. } in self.contacts.turn(now, alias(shard.id), shard, cluster) {
            let known = reply.as_ref().map_or(0, generation_in);
            witness = witness.or((known > shard.directory.generation(shard.id)).then_some(from));
            let sent_at = self.awaited.remove(&from).unwrap_or(now);
            if reply.is_some() || !shard.directory.contains(from) {
                self.failing.remove(&from);
            } else {
                self.failing.entry(from).or_insert(sent_at);
            }
        }
        witness
    }

    /// Sends the next probes. Called at regular intervals.
    pub(crate) fn check(&mut self, now: Instant, shard: &Shard) {
        if shard.has_left() {
            return self.failing.clear();
        }
        if self.round.is_empty() && self.next_round <= now {
            self.next_round = now + ROUND_INTERVAL;
            self.round.extend(shard.directory.shards().map(|(id, _)| id).filter(|id| *id != shard.id));
        }
        let next = self.round.drain(self.round.len().saturating_sub(PROBES_PER_CHECK)..);
        for to in next.chain(self.failing.keys().copied()).collect::<BTreeSet<_>>() {
            if let Entry::Vacant(entry) = self.awaited.entry(to) {
                entry.insert(now);
                self.contacts.send_message(to, Purpose::Probe, &Message::Probe);
            }
        }
    }

    /// The shards that have failed, each with the cause.
    pub(crate) fn failed<'a>(
        &'a self,
        now: Instant,
        shard: &'a Shard,
    ) -> impl Iterator<Item = (ShardId, &'a str)> {
        let is_old = move |id: &ShardId| self.failing.get(id).is_some_and(|it| *it + FAILURE_TIMEOUT <= now);
        self.contacts.unreachable(shard).filter(move |(id, _)| is_old(id))
    }
}
