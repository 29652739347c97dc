//! Tells the other shards about the nodes and slots of this one.
//!
//! A leader sends its directory to each other shard after its election, and when its own part of it changes.
//! The reply is the directory of that shard. So a change costs one request for each shard, and shards in
//! which nothing changes send nothing.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::codec;
use quorate_base::time::Now;
use quorate_commands::{Member, NodeInfo};
use quorate_group::ClusterView;
use quorate_store::Value;
use quorate_store::shards::{Claim, Directory, Operation, Shard, ShardId, ShardNode};

use crate::contacts::{Contacts, Purpose};
use crate::own_requests::{OwnRequests, Task};

/// What a shard announces: its claim, and the epochs of its slots.
type OwnPart = (Option<Claim>, Vec<(u16, u16, u64)>);

/// Which shards know what.
#[derive(Debug, Default)]
pub(crate) struct Announcements {
    own: OwnPart,
    /// The shards that know `own`, or to which it is on the way.
    informed: BTreeSet<ShardId>,
    /// The shards whose reply is missing.
    awaited: BTreeSet<ShardId>,
    /// The shards that have replied, each with the generation of its nodes.
    replied: BTreeMap<ShardId, u64>,
    /// What the replies have added to the directory, until it is in the log.
    learned: Option<Directory>,
    /// The errors with which shards have replied.
    refusals: BTreeMap<ShardId, Box<str>>,
    /// The [`Directory::moves`] of the last time at which all shards knew `own`.
    pub(crate) known_moves: u64,
}

/// The directory in a reply.
pub(crate) fn directory_in(reply: &Value) -> Option<Directory> {
    if let Value::Bytes(bytes) = reply { codec::decode(bytes).ok() } else { None }
}

/// The nodes of this shard as its leader sees them. If it has no address of one, the old one remains.
pub(crate) fn own_nodes(node: &NodeInfo, old: &[ShardNode]) -> Vec<ShardNode> {
    let describe = |(member, for_tls): (&Member, &Member)| {
        let old = old.iter().find(|old| old.id == member.id.0);
        let or_old = |address: &str, of_old: fn(&ShardNode) -> &str| {
            if address.is_empty() { old.map_or("", of_old) } else { address }.into()
        };
        ShardNode {
            id: member.id.0,
            peer_address: or_old(&member.address, |old| &old.peer_address),
            client_address: or_old(&member.client_address, |old| &old.client_address),
            tls_address: or_old(&for_tls.client_address, |old| &old.tls_address),
            has_failed: member.id != node.id && !node.is_responsive(member.id),
        }
    };
    let mut nodes: Vec<ShardNode> = node.members.iter().zip(&*node.members_for_tls).map(describe).collect();
    nodes.sort_by_key(|it| (it.id != node.id.0, it.has_failed, it.id));
    nodes
}

impl Announcements {
    pub(crate) fn handle(&mut self, from: ShardId, reply: Option<Value>, shard: &Shard) {
        self.awaited.remove(&from);
        self.refusals.remove(&from);
        if let Some(directory) = reply.as_ref().and_then(directory_in) {
            // Old nodes can name their successor, which then needs the announcement, too.
            let generation = directory.generation(from).min(shard.directory.generation(from));
            self.replied.insert(from, generation);
            if !shard.directory.has_replaced(from, &directory) {
                self.learned.get_or_insert_with(|| shard.directory.clone()).merge(&directory);
            }
        } else if let Some(Value::Error(error)) = reply {
            self.refusals.insert(from, error);
        } else {
            self.informed.remove(&from);
        }
    }

    /// Repeats the announcements that were refused.
    pub(crate) fn retry(&mut self, shard: &Shard) {
        // A removed shard is not told of new nodes, so it must ask the others for them.
        let asks_all = shard.has_left() && (self.problem(shard).is_some() || !shard.unreachable.is_empty());
        self.informed.retain(|other| !asks_all && !self.refusals.contains_key(other));
    }

    /// Repeats the announcement to a shard, to get its directory.
    pub(crate) fn repeat(&mut self, to: ShardId) {
        self.informed.remove(&to);
    }

    /// Whether the present nodes of all other shards have replied, and their directories are in the log.
    pub(crate) fn has_all_replies(&self, shard: &Shard) -> bool {
        self.learned.is_none() && shard.has_all_replies(&self.replied)
    }

    /// Whether all other shards know this joining one. If they say that it owns slots, other nodes have
    /// completed its join, before or after a recovery. It cannot merge such replies while it is joining.
    pub(crate) fn is_known_to_all(&self, shard: &Shard) -> bool {
        let owns_slots = |directory: &Directory| !directory.slots_of(shard.id).is_empty();
        self.has_all_replies(shard) || self.learned.as_ref().is_some_and(owns_slots)
    }

    /// Why a shard does not accept the announcement.
    pub(crate) fn problem(&self, shard: &Shard) -> Option<String> {
        let (id, error) = self.refusals.iter().find(|(id, _)| shard.directory.contains(**id))?;
        Some(format!("the shard {id} replies: {error}"))
    }

    /// Sends the directory to the shards that need it. Called when the claim of this shard is up to date.
    pub(crate) fn send(&mut self, shard: &Shard, contacts: &mut Contacts) {
        let ranges = shard.directory.ranges().filter(|(_, owner, _)| *owner == shard.id);
        let ranges = ranges.map(|(slots, _, epoch)| (*slots.start(), *slots.end(), epoch)).collect();
        let own = (shard.directory.claim(shard.id).cloned(), ranges);
        if self.own != own {
            self.own = own;
            self.informed.clear();
        }
        for (to, _) in shard.directory.shards().filter(|(id, _)| *id != shard.id) {
            // The reply has come from nodes that were replaced.
            if self.replied.get(&to).is_some_and(|generation| *generation < shard.directory.generation(to)) {
                self.replied.remove(&to);
                self.informed.remove(&to);
            }
            if !self.awaited.contains(&to) && self.informed.insert(to) {
                self.awaited.insert(to);
                contacts.send(to, Purpose::Announcement, Operation::Merge(shard.directory.clone()));
            }
        }
        if self.awaited.is_empty() {
            self.known_moves = shard.directory.moves();
        }
    }

    /// Writes what the replies have added to the log.
    pub(crate) fn merge(
        &mut self,
        now: Now,
        shard: &Shard,
        own: &mut OwnRequests,
        cluster: &mut ClusterView<'_>,
    ) {
        let Some(learned) = &mut self.learned else { return };
        learned.merge(&shard.directory);
        if *learned == shard.directory {
            self.learned = None;
        } else if own.is_free(Task::Merge) {
            own.submit(now, Task::Merge, &Operation::Merge(learned.clone()), cluster);
        }
    }
}
