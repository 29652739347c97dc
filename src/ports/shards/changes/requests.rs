//! The requests that a change needs, to the own shard and to the others.

use quorate_base::time::{Instant, Now};
use quorate_group::{ClientBatch, ClusterView, ConnectionId, ConnectionKind, Outcome, Requester};
use quorate_store::Value;
use quorate_store::shards::{Exchange, Operation, ShardId};

use crate::contacts::{Contacts, Purpose, Response};
use crate::link::{Message, reply_of};

/// Spreads the ids of nodes over all 32 bits. It is odd, so different ids stay different.
const ALIAS_FACTOR: u32 = 0x9E37_79B1;

#[derive(Debug, Default)]
pub(crate) struct Requests {
    pub(crate) contacts: Contacts,
    /// Responses to requests of earlier rounds are dropped.
    round: u64,
    /// The request to the own shard.
    own: Option<(ConnectionId, ShardId)>,
    own_response: Option<(ShardId, Option<Value>)>,
}

impl Requests {
    /// Drops the responses to all requests so far.
    pub(super) fn begin_round(&mut self) {
        (self.round, self.own, self.own_response) = (self.round + 1, None, None);
    }

    /// Lets a shard execute an exchange. Each shard may have one in progress.
    pub(super) fn exchange(&mut self, now: Now, to: ShardId, step: Exchange, cluster: &mut ClusterView<'_>) {
        let operation = Operation::Share(step);
        if cluster.store().shard().is_none_or(|own| own.id != to) {
            return self.send(to, &Message::Request(operation));
        }
        match quorate_commands::shard_operation(&operation) {
            Ok(batch) => {
                let id = cluster.new_call_id(ConnectionKind::Peer);
                self.own = Some((id, to));
                cluster.submit(now, Requester::Client(id), ClientBatch::new(batch));
            }
            Err(error) => self.own_response = Some((to, Some(error.into()))),
        }
    }

    /// Sends a message over a connection, even to the own shard.
    pub(super) fn send(&mut self, to: ShardId, message: &Message) {
        self.contacts.send_message(to, Purpose::Change(self.round), message);
    }

    /// Whether this is the id of the request to the own shard.
    pub(crate) fn awaits(&self, id: ConnectionId) -> bool {
        self.own.is_some_and(|(own, _)| own == id)
    }

    /// Records the outcome of that request.
    pub(crate) fn answer(&mut self, outcome: Outcome) {
        self.own_response = self.own.take().map(|(_, shard)| (shard, reply_of(outcome).ok()));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.own_response.is_some() { Some(Instant(0)) } else { self.contacts.deadline() }
    }

    /// Serves the connections. Returns the replies of this round; `None` for a request that has failed.
    pub(super) fn take_responses(
        &mut self,
        now: Instant,
        cluster: &mut ClusterView<'_>,
    ) -> Vec<(ShardId, Option<Value>)> {
        let Some(shard) = cluster.store().shard().cloned() else {
            self.close(cluster);
            return Vec::new();
        };
        // A node keeps one connection for each caller, and the id of the shard is that of its leader.
        let alias = ShardId(shard.id.0 ^ (u32::from(cluster.id().0) + 1).wrapping_mul(ALIAS_FACTOR));
        let mut responses = self.contacts.turn(now, alias, &shard, cluster);
        responses.retain(|response| response.purpose == Purpose::Change(self.round));
        let replies = responses.into_iter().map(|Response { from, reply, .. }| (from, reply));
        replies.chain(self.own_response.take()).collect()
    }

    pub(super) fn close(&mut self, cluster: &mut ClusterView<'_>) {
        self.begin_round();
        std::mem::take(&mut self.contacts).close(cluster);
    }
}
