//! The configuration of the cluster, derived only from the entries that were written (R12, S17, S18).

use std::collections::BTreeMap;

use quorate_raft::{Entry, Index, LogWrite, MemberRole, Membership, NodeId, Payload, Term};

use super::view::LogView;

/// All configurations that were ever written, by the position of their entry.
#[derive(Default)]
pub(super) struct Configurations {
    founders: Membership,
    written: BTreeMap<(Index, Term), Membership>,
}

impl Configurations {
    pub(super) fn new(founders: Membership) -> Configurations {
        Configurations { founders, written: BTreeMap::new() }
    }

    pub(super) fn is_founder(&self, id: NodeId) -> bool {
        self.founders.get(id).is_some()
    }

    /// Records the configuration in a new entry, if the entry contains one.
    pub(super) fn note(&mut self, index: Index, entry: &Entry) {
        if let Payload::Membership(membership) = &entry.payload {
            self.written.insert((index, entry.term), Membership::clone(membership));
        }
    }

    /// The latest configuration in a log up to an index. `committed` returns the term of a committed entry,
    /// for the part of the log that was replaced by a snapshot.
    pub(super) fn latest_in(
        &self,
        log: &LogView,
        until: Index,
        committed: &dyn Fn(Index) -> Option<Term>,
    ) -> &Membership {
        let mut newest = self.written.range(..(until.next(), Term(0))).rev();
        let found = newest.find(|(position, _)| is_in(log, **position, committed));
        found.map_or(&self.founders, |(_, membership)| membership)
    }

    /// The configurations in a log after an index.
    pub(super) fn after<'a>(
        &'a self,
        log: &'a LogView,
        index: Index,
    ) -> impl Iterator<Item = &'a Membership> {
        let later = self.written.range((index.next(), Term(0))..);
        later.filter(|(position, _)| is_in(log, **position, &|_| None)).map(|(_, membership)| membership)
    }
}

/// Whether a log contains the entry at this position.
fn is_in(log: &LogView, (index, term): (Index, Term), committed: &dyn Fn(Index) -> Option<Term>) -> bool {
    let held = if index <= log.start.index { committed(index) } else { log.term_at(index) };
    held == Some(term)
}

/// The last index of a leader's log when it counted the acknowledgements of this turn. `last` is the last
/// index at the end of the turn. The leader counts before it appends an entry that leaves a joint
/// configuration. So the configuration at this index is the one whose majority the commit needed (S8).
pub(super) fn last_index_at_commit(last: Index, write: Option<&LogWrite>) -> Index {
    let newest = write.and_then(|write| write.entries.as_ref()).and_then(|append| append.entries.last());
    let leaves_joint = newest.is_some_and(|entry| match &entry.payload {
        Payload::Membership(membership) => !membership.is_joint(),
        _ => false,
    });
    if leaves_joint { last.previous() } else { last }
}

/// The voter sets that each need a majority, derived from the roles of the members.
fn voter_sets(membership: &Membership) -> Vec<Vec<NodeId>> {
    let set = |role: MemberRole, other_role: MemberRole| -> Vec<NodeId> {
        let voters = membership.members().iter().filter(|member| [role, other_role].contains(&member.role));
        voters.map(|member| member.id).collect()
    };
    let new = set(MemberRole::Voter, MemberRole::Joining);
    let old = set(MemberRole::Voter, MemberRole::Leaving);
    if new == old { vec![new] } else { vec![new, old] }
}

fn is_majority(set: &[NodeId], holds: impl Fn(usize) -> bool) -> bool {
    set.iter().filter(|id| holds(usize::from(id.0))).count() * 2 > set.len()
}

/// Whether `holds` is true for a majority of each voter set.
pub(super) fn is_quorum(membership: &Membership, holds: impl Fn(usize) -> bool) -> bool {
    voter_sets(membership).iter().all(|set| is_majority(set, &holds))
}

/// Whether every leader that can be elected needs the vote of a node for which `holds` is true. It is enough
/// if `holds` is true for a majority of one voter set, since an election needs a majority of each.
pub(super) fn meets_every_quorum(membership: &Membership, holds: impl Fn(usize) -> bool) -> bool {
    voter_sets(membership).iter().any(|set| is_majority(set, &holds))
}
