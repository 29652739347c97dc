//! Keeps a recovered copy of a shard from replacing nodes that still work, as in a rehearsal.
//!
//! Until its first claim, a recovered shard has the peer addresses of its old nodes. Its leader asks each of
//! them once, before it contacts another shard. Old nodes that it cannot reach, or that have no leader, count
//! as lost.

use quorate_base::time::Instant;
use quorate_group::ClusterView;
use quorate_store::shards::Shard;

use crate::contacts::{Contacts, Purpose};
use crate::link::Message;
use crate::probes::{alias, generation_in};

/// What a leader knows about the old nodes of its shard.
#[derive(Debug, Default)]
pub(crate) struct Predecessor {
    state: State,
    /// The connection to each old node whose response is missing.
    pub(crate) awaited: Vec<Contacts>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum State {
    #[default]
    NotAsked,
    Asked,
    /// They are not asked again: the copy must not replace them during their next restart.
    Works,
    Replaceable,
}

impl Predecessor {
    /// Whether this leader may tell other shards about its nodes.
    pub(crate) fn is_replaceable(&self) -> bool {
        self.state == State::Replaceable
    }

    pub(crate) fn problem(&self) -> Option<&'static str> {
        (self.state == State::Works).then_some(
            "its old nodes still work, so this copy does not replace them; if it should, stop them, and \
             restart this node",
        )
    }

    pub(crate) fn turn(&mut self, now: Instant, shard: &Shard, cluster: &mut ClusterView<'_>) {
        let old_nodes = shard.old_nodes();
        if old_nodes.is_empty() || cluster.is_declared_successor() {
            self.state = State::Replaceable;
        } else if self.state == State::NotAsked {
            self.state = State::Asked;
            self.awaited = (0..old_nodes.len()).map(Contacts::beginning_with).collect();
            self.awaited.iter_mut().for_each(|it| it.send_message(shard.id, Purpose::Probe, &Message::Probe));
        }
        for mut contacts in std::mem::take(&mut self.awaited) {
            let Some(response) = contacts.turn(now, alias(shard.id), shard, cluster).pop() else {
                self.awaited.push(contacts);
                continue;
            };
            contacts.close(cluster);
            if let Some(reply) = response.reply.filter(|_| !self.is_replaceable()) {
                // Otherwise this cluster has taken the address, or a later one has, to which it will yield.
                let is_older = generation_in(&reply) < shard.directory.generation(shard.id);
                self.state = if is_older { State::Works } else { State::Replaceable };
            }
        }
        if self.state == State::Asked && self.awaited.is_empty() {
            self.state = State::Replaceable;
        }
    }
}
