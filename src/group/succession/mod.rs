//! A cluster stops when it finds its successor: a cluster that was recovered or restored from its data (R42).
//!
//! If the node at the address of a member rejects this one, this node sends a probe there. A successor counts
//! only if it answers at such an address, or if the operator has told it to call this node. So a rehearsal at
//! other addresses stops nothing. After its start, a node waits for an election timeout before it votes
//! (R20), and looks for a successor meanwhile.
//!
//! The successor must have taken the place of a present member. It does not count if that member has joined
//! after the successor was made, or if another node reports that the member was removed.
//!
//! A *superseded* node keeps its data, and takes no part in its cluster until it gets such a report, or the
//! operator undoes the succession.

mod probe;
mod successor;
#[cfg(test)]
mod tests;
mod turn;

use std::collections::BTreeMap;

use probe::{Probe, Purpose};
pub use probe::{inviter, is_probe};
use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};
use quorate_net::Address;
use quorate_raft::{Index, Member, Membership, NodeId, Position};
pub use successor::Successor;

use crate::Roster;
use crate::auto_membership::Question;
use crate::peers::ClusterKey;

/// How long a node has to answer. That includes the lookup of its name, and a TLS handshake.
const ANSWER_TIMEOUT: Span = Span::milliseconds(2_000);

/// Why an address gets probes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Target {
    /// It belongs to this member.
    Member(NodeId),
    /// The setting `peers` or `member add` has given it for this node, which has never joined.
    Listed(NodeId),
    /// It belongs to this node, which is wanted as a member.
    Missing(NodeId),
    /// It has this place among the addresses that the cluster replaces.
    Replaced(usize),
}

/// A member that has sent a report, and that the log of this node does not have, or only as a learner.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnknownMember {
    pub(crate) id: NodeId,
    /// The entry that has added it.
    pub(crate) since: Index,
    /// If it votes: an entry by which it was promoted.
    pub(crate) voter_by: Option<Index>,
    pub(crate) commit: Position,
}

impl UnknownMember {
    /// If a log with this membership lacks the addition or promotion: the latest index that it can have.
    pub(crate) fn missing_entry(&self, membership: &Membership) -> Option<Index> {
        if Roster::of(membership).has_never_had_member(self.id, self.since) {
            return Some(self.since);
        }
        membership.get(self.id).filter(|it| it.since == self.since && it.role.is_learner()).and(self.voter_by)
    }
}

/// This node and its cluster, by its own log.
struct OwnCluster<'a> {
    probe: Probe,
    membership: &'a Membership,
    roster: &'a Roster,
}

impl OwnCluster<'_> {
    fn precedes(&self, other: &Probe) -> bool {
        other.cluster != self.probe.cluster && other.lineage.succeeds(self.probe.lineage)
    }

    /// Whether another cluster can have been made to take the place of this member.
    fn yields_place(&self, member: NodeId, other: &Probe) -> bool {
        self.precedes(other) && !self.roster.has_joined_after(member, other.lineage)
    }

    /// Whether the log has this address for a member. The settings of a rehearsal may name production.
    fn has_logged(&self, id: NodeId, address: &str) -> bool {
        self.membership.get(id).is_some_and(|member| *member.note == *address)
            || self.roster.addresses().any(|logged| logged == (id, address))
    }
}

/// The probes for one target.
#[derive(Debug)]
struct Search {
    /// The nonce and the address of the probe that waits for its answer.
    open: Option<(u64, Address)>,
    sent_at: Instant,
    /// Whether the last probe has found another cluster.
    is_foreign: bool,
}

/// What a node knows about other clusters at the addresses of its own.
#[derive(Debug)]
pub(crate) struct Succession {
    /// The last such member, until it is known whether this node runs on an older copy (R41).
    pub(crate) unknown_member: Option<UnknownMember>,
    /// For each node: the members in the log of this node that its last report has shown to be removed.
    removals: BTreeMap<NodeId, Vec<(NodeId, Index)>>,
    searches: BTreeMap<Target, Search>,
    /// The time between two probes for a target.
    interval: Span,
    /// `None` unless this node is superseded.
    successor: Option<Successor>,
    /// When to store that value; `None` if it is on the disk.
    store_at: Option<Instant>,
    prng: Prng,
}

impl Search {
    fn next_probe(&self, interval: Span) -> Instant {
        self.sent_at + if self.open.is_some() { ANSWER_TIMEOUT } else { interval }
    }
}

impl Succession {
    pub(crate) fn new(seed: u64) -> Succession {
        let (searches, prng) = (BTreeMap::new(), Prng::new(seed.rotate_left(32)));
        Succession {
            unknown_member: None,
            removals: BTreeMap::new(),
            searches,
            interval: ANSWER_TIMEOUT,
            successor: None,
            store_at: None,
            prng,
        }
    }

    pub(crate) fn is_superseded(&self) -> bool {
        self.successor.is_some()
    }

    /// Whether this node is superseded by the later members of its own cluster.
    pub(crate) fn is_older_copy(&self) -> bool {
        self.successor.as_ref().is_some_and(Successor::is_later_member)
    }

    /// The nodes that run with the data of another cluster.
    pub(crate) fn foreign(&self) -> impl Iterator<Item = NodeId> {
        self.searches.iter().filter(|(_, search)| search.is_foreign).filter_map(|(target, _)| match target {
            Target::Member(id) | Target::Listed(id) | Target::Missing(id) => Some(*id),
            Target::Replaced(_) => None,
        })
    }

    /// When the next probe is due.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.searches.values().map(|search| search.next_probe(self.interval)).min()
    }

    /// Returns the probes that are due, and forgets all other targets.
    fn ask(
        &mut self,
        now: Instant,
        targets: Vec<(Target, Address)>,
        own: &OwnCluster<'_>,
        key: &ClusterKey,
    ) -> Vec<Question> {
        self.searches.retain(|known, _| targets.iter().any(|(target, _)| target == known));
        let mut questions = Vec::new();
        for (target, address) in targets {
            let last = self.searches.get(&target);
            if last.is_some_and(|search| now < search.next_probe(self.interval)) {
                continue;
            }
            let is_foreign = last.is_some_and(|search| search.is_foreign && search.open.is_none());
            let purpose = match target {
                Target::Replaced(_) => Purpose::Supersede,
                Target::Missing(_) => Purpose::Invite,
                Target::Member(id) if own.has_logged(id, &address.to_string()) => Purpose::Claim,
                Target::Member(_) | Target::Listed(_) => Purpose::Ask,
            };
            let nonce = self.prng.next_u64();
            let bytes = Probe { purpose, nonce, ..own.probe.clone() }.encode(key);
            self.searches
                .insert(target, Search { open: Some((nonce, address.clone())), sent_at: now, is_foreign });
            questions.push(Question { nonce, address, bytes, until: now + ANSWER_TIMEOUT });
        }
        questions
    }

    /// Handles the end of a connection that this node has opened. Returns whether it had carried a probe.
    fn receive_answer(&mut self, nonce: u64, answer: Option<Probe>, own: &OwnCluster<'_>) -> bool {
        let mut searches = self.searches.iter_mut();
        let Some(((_, address), target, search)) = searches.find_map(|(target, search)| {
            Some((search.open.take_if(|(own, _)| *own == nonce)?, target, search))
        }) else {
            return false;
        };
        let answer = answer.filter(|answer| (answer.purpose, answer.nonce) == (Purpose::Answer, nonce));
        search.is_foreign = answer.as_ref().is_some_and(|answer| answer.cluster != own.probe.cluster);
        if let (Target::Member(id), Some(answer)) = (*target, answer)
            && own.yields_place(id, &answer)
            && !self.is_removed(id, own.membership)
        {
            self.supersede(Successor::InPlaceOf(id, address.to_string().into()));
        }
        true
    }

    /// Returns the answer to the probe of another node.
    fn answer(&mut self, probe: &Probe, own: &OwnCluster<'_>) -> Probe {
        // A recovered node that has stayed alone has no member at whose address it could ask.
        let is_alone = own.roster.has_predecessor() && own.membership.members().len() == 1;
        let must_yield = match probe.purpose {
            Purpose::Supersede => own.precedes(probe),
            Purpose::Claim => is_alone && own.yields_place(own.probe.from, probe),
            Purpose::Ask | Purpose::Answer | Purpose::Invite => false,
        };
        if must_yield {
            self.supersede(Successor::Caller(probe.address.clone()));
        }
        Probe { purpose: Purpose::Answer, nonce: probe.nonce, ..own.probe.clone() }
    }

    /// Stops this node.
    pub(crate) fn supersede(&mut self, by: Successor) {
        if !self.is_superseded() {
            (self.successor, self.store_at) = (Some(by), Some(Instant(0)));
        }
    }

    /// Replaces the members that the node `from` has reported as removed.
    pub(crate) fn record_removals<'a>(&mut self, from: NodeId, members: impl Iterator<Item = &'a Member>) {
        self.removals.insert(from, members.map(|member| (member.id, member.since)).collect());
        self.removals.retain(|_, members| !members.is_empty());
    }

    /// Whether a member was removed, by the log of this node or by a report.
    fn is_removed(&self, id: NodeId, membership: &Membership) -> bool {
        membership.get(id).is_none() || self.is_removal_reported(id, membership)
    }

    fn is_removal_reported(&self, id: NodeId, membership: &Membership) -> bool {
        membership
            .get(id)
            .is_some_and(|member| self.removals.values().any(|it| it.contains(&(id, member.since))))
    }

    /// Lets this node continue if it was superseded because it had missed a removal. Returns whether it was.
    fn resume(&mut self, membership: &Membership) -> bool {
        let Some(Successor::InPlaceOf(id, _)) = self.successor else { return false };
        if self.is_removal_reported(id, membership) {
            (self.successor, self.store_at) = (None, Some(Instant(0)));
        }
        !self.is_superseded()
    }
}
