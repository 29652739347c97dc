//! Majorities of voters. They are found by sorting, which is simple on purpose: an optimized vote counter in
//! openraft committed entries without a quorum (openraft issue 1802).

use smallvec::SmallVec;

use super::membership::VOTERS_MAX;
use super::types::NodeId;

/// The voters. During a membership change there are two sets, and every decision needs a majority of each.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Voters {
    /// The new set, sorted by id. Empty only while the node knows no members.
    incoming: Vec<NodeId>,
    /// The old set, during a membership change.
    outgoing: Option<Vec<NodeId>>,
}

impl Voters {
    /// The voters of the new set, and of the old one during a membership change. Both are sorted and without
    /// duplicates, like the members of a [`Membership`](super::membership::Membership).
    pub(super) fn new(incoming: Vec<NodeId>, outgoing: Option<Vec<NodeId>>) -> Voters {
        Voters { incoming, outgoing }
    }

    /// The sets of which a decision needs a majority: the new one, and the old one during a membership
    /// change.
    fn sets(&self) -> impl Iterator<Item = &[NodeId]> {
        std::iter::once(&self.incoming[..]).chain(self.outgoing.as_deref())
    }

    /// Whether no decision is possible because a set has no voters.
    pub(super) fn has_empty_set(&self) -> bool {
        self.sets().any(<[NodeId]>::is_empty)
    }

    pub(super) fn contains(&self, id: NodeId) -> bool {
        self.sets().any(|set| set.contains(&id))
    }

    /// Whether there are two sets.
    pub(super) fn is_joint(&self) -> bool {
        self.outgoing.is_some()
    }

    /// The number of voters; with two sets, the size of the larger one.
    pub(super) fn count(&self) -> usize {
        self.sets().map(<[NodeId]>::len).max().unwrap_or(0)
    }

    /// All voters of both sets except `id`.
    pub(super) fn others(&self, id: NodeId) -> Vec<NodeId> {
        let mut others: Vec<NodeId> = self.sets().flatten().copied().filter(|other| *other != id).collect();
        others.sort_unstable();
        others.dedup();
        others
    }

    /// The number of voters with a lower id. This is the election priority in a new cluster: the voter with
    /// the lowest id starts the first election.
    pub(super) fn initial_priority(&self, id: NodeId) -> usize {
        self.incoming.partition_point(|other| *other < id)
    }

    /// How many other voters a voter needs for a majority.
    pub(super) fn needed_others(&self) -> usize {
        majority(self.count()) - 1
    }

    /// Whether the condition holds for a majority of each set.
    pub(super) fn has_quorum(&self, condition: impl Fn(NodeId) -> bool) -> bool {
        // `true` is greater than `false`, so the result is `true` if a majority of each set has this value.
        self.quorum_value(condition)
    }

    /// The highest value that a majority of each set has reached.
    pub(super) fn quorum_value<T: Ord + Copy>(&self, value: impl Fn(NodeId) -> T) -> T {
        self.sets().map(|set| reached_by_majority(set, &value)).min().expect("there is at least one set")
    }
}

fn reached_by_majority<T: Ord + Copy>(set: &[NodeId], value: &impl Fn(NodeId) -> T) -> T {
    assert!(!set.is_empty(), "there are no voters");
    let mut values = SmallVec::<[T; VOTERS_MAX]>::new();
    for id in set {
        values.push(value(*id));
    }

    // With three voters, two have reached the second value.
    values.sort_unstable();
    values[set.len() - majority(set.len())]
}

fn majority(count: usize) -> usize {
    count / 2 + 1
}
