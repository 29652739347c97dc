//! A cluster stops when it finds its successor: a cluster that was recovered or restored from its data (R42).
//!
//! If the node at the address of a member rejects this one, this node sends a probe there. A successor counts
//! only if it answers at such an address, or if the operator has told it to call this node. So a rehearsal at
//! other addresses stops nothing. After its start, a node waits for an election timeout before it votes
//! (R20), and looks for a successor meanwhile.
//!
//! A *superseded* node keeps its data, and takes no part in its cluster until the operator undoes that.

mod probe;
#[cfg(test)]
mod tests;
mod turn;

use std::collections::BTreeMap;

pub(crate) use probe::inviter;
pub use probe::is_probe;
use probe::{Probe, Purpose};
use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};
use quorate_net::Address;
use quorate_raft::{NodeId, Position};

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
    /// A member that the log of this node does not know yet, and the commit that it has reported (R41).
    pub(crate) unknown_member: Option<(NodeId, Position)>,
    searches: BTreeMap<Target, Search>,
    /// The time between two probes for a target.
    interval: Span,
    /// The address of the successor, if this node is superseded.
    successor: Option<Box<str>>,
    /// When to store that address; `None` if it is on the disk.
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
        own: &Probe,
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
                Target::Member(_) | Target::Listed(_) => Purpose::Ask,
            };
            let nonce = self.prng.next_u64();
            let bytes = Probe { purpose, nonce, ..own.clone() }.encode(key);
            self.searches
                .insert(target, Search { open: Some((nonce, address.clone())), sent_at: now, is_foreign });
            questions.push(Question { nonce, address, bytes, until: now + ANSWER_TIMEOUT });
        }
        questions
    }

    /// Handles the end of a connection that this node has opened. Returns whether it had carried a probe.
    fn receive_answer(&mut self, nonce: u64, answer: Option<Probe>, own: &Probe) -> bool {
        let mut searches = self.searches.iter_mut();
        let Some(((_, address), target, search)) = searches.find_map(|(target, search)| {
            Some((search.open.take_if(|(own, _)| *own == nonce)?, target, search))
        }) else {
            return false;
        };
        let answer = answer.filter(|answer| (answer.purpose, answer.nonce) == (Purpose::Answer, nonce));
        search.is_foreign = answer.as_ref().is_some_and(|answer| answer.cluster != own.cluster);
        if let (Target::Member(_), Some(answer)) = (target, answer) {
            self.yield_to(&Probe { address: address.to_string().into(), ..answer }, own);
        }
        true
    }

    /// Returns the answer to the probe of another node.
    fn answer(&mut self, probe: &Probe, own: &Probe) -> Probe {
        if probe.purpose == Purpose::Supersede {
            self.yield_to(probe, own);
        }
        Probe { purpose: Purpose::Answer, nonce: probe.nonce, ..own.clone() }
    }

    fn yield_to(&mut self, other: &Probe, own: &Probe) {
        if other.cluster != own.cluster && other.lineage.succeeds(own.lineage) {
            self.supersede(&other.address);
        }
    }

    /// Stops this node in favour of the cluster at this place.
    pub(crate) fn supersede(&mut self, by: &str) {
        if !self.is_superseded() {
            (self.successor, self.store_at) = (Some(by.into()), Some(Instant(0)));
        }
    }
}
