//! Decides which node yields when two clusters meet: the one that comes later (R42).
//!
//! For example, a cluster is recovered from one node while the others are cut off. When these return, the
//! same addresses have two clusters, and clients could write to both.
//!
//! Invariant: a node that yields deletes nothing, so the operator can undo the decision.
//!
//! A node sends a probe to the address of a member that rejects it, and learns which cluster runs there. A
//! *successor* was recovered or restored from the data of this cluster. It counts only if it answers at the
//! address of a present member, so a rehearsal at other addresses stops nothing.
//!
//! * A restored node that has not served yet asks its peers, and yields if one has data.
//! * A node that has had no leader since its start yields to a successor.
//! * Any other node yields only if the operator has said so; see [`Origin`].
//!
//! A node that has yielded is *superseded*. It keeps its data, and takes no part in its cluster until the
//! operator undoes that, or it learns that the member in whose place it found the successor was removed.

mod origin;
mod probe;
mod successor;
#[cfg(test)]
mod tests;
mod turn;

use std::collections::BTreeMap;

pub use origin::Origin;
use probe::{Probe, Purpose};
pub use probe::{inviter, is_probe};
use quorate_base::identity::Incarnation;
use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};
use quorate_net::Address;
use quorate_raft::{Index, Member, Membership, NodeId};
pub use successor::Successor;

use crate::Roster;
use crate::members::auto_membership::Question;
use crate::peers::ClusterKey;

/// How long a node has to answer. That includes the lookup of its name, and a TLS handshake.
const ANSWER_TIMEOUT: Span = Span::milliseconds(2_000);

/// For how many election timeouts a starting node that has found a successor waits for a leader of its own
/// cluster. The other members may need an election first.
const TIMEOUTS_FOR_LEADER: u64 = 3;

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

/// This node and its cluster, by its own log.
struct OwnCluster<'a> {
    probe: Probe,
    membership: &'a Membership,
    roster: &'a Roster,
    /// The data directory of a member, if it is known.
    directory_of: &'a dyn Fn(NodeId) -> Option<Incarnation>,
}

impl OwnCluster<'_> {
    fn precedes(&self, other: &Probe) -> bool {
        other.cluster != self.probe.cluster && other.lineage.succeeds(self.probe.lineage)
    }

    /// Whether another cluster can have been made to take the place of this member.
    fn yields_place(&self, member: NodeId, other: &Probe) -> bool {
        self.precedes(other) && !self.roster.has_joined_after(member, other.lineage)
    }

    /// Whether the operator has said that the cluster in the place of this member replaces this one.
    fn is_replaced_by(&self, member: NodeId, other: &Probe) -> bool {
        let is_voter = self.membership.get(member).is_some_and(|it| !it.role.is_learner());
        let recovery = (self.directory_of)(member).filter(|_| is_voter).map(Origin::Recovery);

        recovery.into_iter().chain([Origin::Declaration]).any(|origin| origin.is_of(other.cluster))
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
    /// Whether no probe has ended yet.
    is_first: bool,
}

/// What a process knows about its own cluster.
#[derive(Debug)]
enum Start {
    /// It has had no leader yet.
    Leaderless,
    /// It has had none, and found a successor at this time. It does not vote, and yields unless one appears.
    Yielding(Successor, Instant),
    /// It has had a leader.
    Complete,
}

/// What a node knows about other clusters at the addresses of its own.
#[derive(Debug)]
pub(crate) struct Succession {
    start: Start,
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
        Succession {
            start: Start::Leaderless,
            removals: BTreeMap::new(),
            searches: BTreeMap::new(),
            interval: ANSWER_TIMEOUT,
            successor: None,
            store_at: None,
            prng: Prng::new(seed.rotate_left(32)),
        }
    }

    pub(crate) fn is_superseded(&self) -> bool {
        self.successor.is_some()
    }

    /// Whether this node was restored, and has yielded before it served.
    fn is_yielded_restore(&self) -> bool {
        self.successor.as_ref().is_some_and(Successor::is_peer_of_restore)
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

    /// Returns the probes that are due. A probe asks which cluster runs at an address, so that of two
    /// clusters with the same addresses, one can stop. `targets` are the addresses to probe, each with the
    /// reason. `searches` keeps the state of the probes for each target; all other targets are forgotten.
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

            // Whether another cluster runs there. The last result remains valid, unless the last probe is
            // still `open`: then it got no answer in time.
            let is_foreign = last.is_some_and(|search| search.is_foreign && search.open.is_none());

            // A node that the operator has declared replaced is told to stop, and a node that is wanted as a
            // member is invited. The others are only asked.
            let purpose = match target {
                Target::Replaced(_) => Purpose::Supersede,
                Target::Missing(_) => Purpose::Invite,
                Target::Member(_) | Target::Listed(_) => Purpose::Ask,
            };

            // The probe describes this node and its cluster. The nonce links the answer to the probe.
            let nonce = self.prng.next_u64();
            let bytes = Probe { purpose, nonce, ..own.probe.clone() }.encode(key);
            let open = Some((nonce, address.clone()));
            self.searches.insert(target, Search { open, sent_at: now, is_foreign, is_first: last.is_none() });
            questions.push(Question { nonce, address, bytes, until: now + ANSWER_TIMEOUT });
        }
        questions
    }

    /// Handles the end of the probe with this nonce. A probe asks which cluster runs at an address; `answer`
    /// is `None` if nothing valid came back. If the answer shows a successor, a cluster that was recovered or
    /// restored from this one, this node may yield: it keeps its data, but stops taking part in its cluster
    /// (`supersede`).
    ///
    /// Returns `false` if no open probe has this nonce. The connection has then carried an inquiry of
    /// `auto-membership`.
    fn receive_answer(
        &mut self,
        now: Instant,
        nonce: u64,
        answer: Option<Probe>,
        own: &OwnCluster<'_>,
    ) -> bool {
        let found = self.searches.iter_mut().find_map(|(target, search)| {
            let (_, address) = search.open.take_if(|(sent, _)| *sent == nonce)?;
            Some((address, *target, search))
        });
        let Some((address, target, search)) = found else { return false };

        // Even without a valid answer, the first probe has ended. `is_foreign`: another cluster runs there.
        let answer = answer.filter(|answer| (answer.purpose, answer.nonce) == (Purpose::Answer, nonce));
        search.is_first = false;
        search.is_foreign = answer.as_ref().is_some_and(|answer| answer.cluster != own.probe.cluster);
        let Some(answer) = answer else { return true };

        // A restored node that has not served yet yields to a peer that has data. Any other node yields only
        // to a successor at the address of a present member, so a rehearsal elsewhere stops nothing.
        if own.probe.is_restore_beside(&answer) {
            self.supersede(Successor::PeerOfRestore(answer.from));
        } else if let Target::Member(id) = target
            && own.yields_place(id, &answer)
            && !self.is_removed(id, own.membership)
        {
            let successor = Successor::InPlaceOf(id, address.to_string().into());
            // If the operator has said that the successor replaces this cluster, this node yields at once.
            // Otherwise it yields only if it has had no leader since its start, and none appears soon.
            if own.is_replaced_by(id, &answer) {
                self.supersede(successor);
            } else if let Start::Leaderless = self.start {
                self.start = Start::Yielding(successor, now);
            }
        }
        true
    }

    /// Returns the answer to the probe of another node.
    fn answer(&mut self, probe: &Probe, own: &OwnCluster<'_>) -> Probe {
        // Of two restored nodes, the one that listens later may be the only one whose probe arrives.
        if own.probe.is_restore_beside(probe) {
            self.supersede(Successor::PeerOfRestore(probe.from));
        } else if probe.purpose == Purpose::Supersede && own.precedes(probe) {
            self.supersede(Successor::Caller(probe.address.clone()));
        }
        Probe { purpose: Purpose::Answer, nonce: probe.nonce, ..own.probe.clone() }
    }

    /// Ends the start if there is a leader, or yields if the time for one is over.
    fn follow_start(&mut self, now: Instant, has_leader: bool, election_timeout: Span) {
        if has_leader {
            self.start = Start::Complete;
        } else if let Start::Yielding(successor, since) = &self.start
            && *since + election_timeout.times(TIMEOUTS_FOR_LEADER) <= now
        {
            self.supersede(successor.clone());
            self.start = Start::Leaderless;
        }
    }

    /// Stops this node.
    fn supersede(&mut self, by: Successor) {
        if !self.is_superseded() {
            self.successor = Some(by);
            self.store_at = Some(Instant(0));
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
            self.successor = None;
            self.store_at = Some(Instant(0));
        }
        !self.is_superseded()
    }
}
