//! What the log says about the nodes of a cluster beside their roles: the data directory of each member, and
//! which nodes should be members (R18, R40).
//!
//! Settings and files can differ between nodes, so the log decides. For example, a member loses its disk. The
//! leader removes it, but keeps its seat, so that any later leader adds the node again. Invariant: a member
//! never gets another directory.
//!
//! The roster is the note of the membership, as JSON. Raft copies that note when an administrator changes the
//! members, so [`Roster::of`] adapts it to the members.
//!
//! The setting `peers` removes a member only if a majority of the voters once had it in that setting, and a
//! majority no longer has. So a node with an outdated setting cannot cause the removal of a newer member.

mod lineage;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub use lineage::Lineage;
use quorate_base::identity::{ClusterId, Incarnation};
use quorate_base::time::WallClock;
use quorate_raft::{Index, MEMBERS_MAX, Member, MemberRole, Membership, NodeId};
use quorate_storage::node_files::MemberIdentity;
use quorate_store::Store;
use serde::{Deserialize, Serialize};

/// The largest number of former members that a roster keeps. The others only return by a command, or empty.
const FORMER_MAX: usize = 32;

/// The nodes of a cluster, and its origin.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Roster {
    seats: BTreeMap<NodeId, Seat>,
    /// The peer addresses of the first members. The others have theirs in the entry that has added them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    addresses: BTreeMap<NodeId, String>,
    /// `None` unless the cluster began with a recovery or a restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    lineage: Option<Lineage>,
    /// The peer addresses of nodes that this cluster replaces, as the operator has declared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    replaces: Vec<String>,
}

/// One node id.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Seat {
    /// The entry that has added the last member with this id. `None`: the seat waits for the next one.
    since: Option<Index>,
    /// The data directory of that member, once a leader knows it.
    directory: Option<Incarnation>,
    /// When a leader named that directory while it was connected to it. `None` for a founder.
    #[serde(skip_serializing_if = "Option::is_none")]
    joined_at: Option<WallClock>,
    /// The last `since` before the present one.
    #[serde(skip_serializing_if = "Option::is_none")]
    former: Option<Index>,
    wish: Wish,
    /// While the node is [`Wish::Unlisted`]: the members that were seen without it in `peers`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    unlisted_by: BTreeSet<NodeId>,
}

/// Whether a roster wants a node as a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Demand {
    /// It is a member, or its seat waits for it.
    Wanted,
    /// An administrator has removed it, or a majority has taken it out of `peers`.
    Removed,
    /// It has no seat.
    Unknown,
}

/// Whether a node should be a member, and why.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Wish {
    /// Wanted, although no majority has listed it in `peers`.
    Added,
    /// Wanted until a majority takes it out of `peers`.
    Listed,
    /// An administrator has removed it. That it is still listed means nothing.
    Removed,
    /// Not wanted until a majority lists it again.
    Unlisted,
}

impl Seat {
    const VACANT: Seat = Seat {
        since: None,
        directory: None,
        joined_at: None,
        former: None,
        wish: Wish::Added,
        unlisted_by: BTreeSet::new(),
    };

    fn is_wanted(&self) -> bool {
        matches!(self.wish, Wish::Added | Wish::Listed)
    }

    /// Ends the membership of the node in this seat, if there is one.
    fn vacate(&mut self) {
        self.former = self.since.take().or(self.former);
        self.directory = None;
        self.joined_at = None;
    }

    /// Makes this a seat for a new member.
    fn reserve(&mut self) {
        self.vacate();
        if !self.is_wanted() {
            self.wish = Wish::Added;
        }
    }
}

impl Roster {
    /// The roster of a new cluster that continues an earlier one.
    pub fn of_successor(lineage: Lineage, replaces: Vec<String>) -> Roster {
        Roster { lineage: Some(lineage), replaces, ..Roster::default() }
    }

    /// Returns the roster of a membership. A roster has a seat for each node id: the log entry that added the
    /// member (`since`), its data directory, and whether the node is wanted as a member (`wish`). Before
    /// cluster version 8, it names no directories.
    ///
    /// The roster is stored as JSON in the note of the membership. Raft only copies that note when an
    /// administrator adds or removes members, so this function adapts the seats to such changes.
    pub fn of(membership: &Membership) -> Roster {
        let mut roster: Roster = serde_json::from_str(membership.note()).unwrap_or_default();

        // A member without a seat, or with another `since`, gets a fresh seat. A member that is leaving gets
        // none, because its seat may already be reserved for its replacement.
        for member in membership.members().iter().filter(|member| member.role != MemberRole::Leaving) {
            let seat = roster.seats.entry(member.id).or_insert(Seat::VACANT);
            if seat.since != Some(member.since) {
                seat.reserve();
                seat.since = Some(member.since);
            }
        }

        // The seats of members stay, and so do wanted seats that wait for their next member. Any other seat
        // belongs to a former member; if it is still wanted, an administrator has removed that member. Only a
        // limited number of former members is kept.
        let mut former = 0;
        roster.seats.retain(|id, seat| {
            if membership.get(*id).is_some() || seat.since.is_none() && seat.is_wanted() {
                return true;
            }
            seat.vacate();
            if seat.is_wanted() {
                seat.wish = Wish::Removed;
            }
            former += 1;
            former <= FORMER_MAX
        });
        roster
    }

    /// The text for [`Membership::note`].
    pub fn to_note(&self) -> String {
        serde_json::to_string(self).expect("all keys are numbers")
    }

    /// The lineage of the cluster with this id in its files, and this store.
    pub fn lineage(&self, cluster: ClusterId, store: &Store) -> Lineage {
        self.lineage.unwrap_or_else(|| Lineage::first(cluster, store.unique_id().map(|unique| unique.id)))
    }

    /// The lineage of a successor. It is later than all that this roster records, even with a slow clock.
    pub fn next_lineage(&self, cluster: ClusterId, store: &Store, now: WallClock) -> Lineage {
        self.lineage(cluster, store)
            .next(self.seats.values().filter_map(|it| it.joined_at).fold(now, Ord::max))
    }

    /// Whether a member has joined after another cluster was made. That one was then not made to replace it.
    pub fn has_joined_after(&self, id: NodeId, other: Lineage) -> bool {
        self.seats.get(&id).is_some_and(|seat| seat.joined_at > Some(other.began_at()))
    }

    /// Whether the cluster began with a recovery or a restore.
    pub(crate) fn has_predecessor(&self) -> bool {
        self.lineage.is_some()
    }

    pub(crate) fn replaces(&self) -> &[String] {
        &self.replaces
    }

    /// The data directory of a member, if the log names it.
    pub fn identity(&self, id: NodeId) -> Option<MemberIdentity> {
        let seat = self.seats.get(&id)?;
        Some(MemberIdentity { added_by: seat.since?, incarnation: seat.directory? })
    }

    /// Whether a node should be a member. `None`: it has never been one.
    pub fn wants(&self, id: NodeId) -> Option<bool> {
        self.seats.get(&id).map(Seat::is_wanted)
    }

    /// Whether a node should be a member, should not, or has no seat.
    pub(crate) fn demand(&self, id: NodeId) -> Demand {
        match self.seats.get(&id) {
            Some(seat) if seat.is_wanted() => Demand::Wanted,
            Some(_) => Demand::Removed,
            None => Demand::Unknown,
        }
    }

    /// Whether no earlier roster of this log had a seat for a node.
    pub(crate) fn has_never_had(&self, id: NodeId) -> bool {
        self.has_all_seats() && !self.seats.contains_key(&id)
    }

    /// Whether this log has never had the member that the entry `since` has added. Its id may have been used.
    pub(crate) fn has_never_had_member(&self, id: NodeId, since: Index) -> bool {
        let last = self.seats.get(&id).and_then(|seat| seat.since.or(seat.former));
        last.map_or(self.has_all_seats(), |last| last < since)
    }

    fn has_all_seats(&self) -> bool {
        (1..FORMER_MAX).contains(&self.seats.len())
    }

    /// The nodes that should be voters, and are no members.
    pub(crate) fn missing(&self) -> impl Iterator<Item = NodeId> {
        self.seats.iter().filter(|(_, seat)| seat.since.is_none() && seat.is_wanted()).map(|(id, _)| *id)
    }

    /// Whether a member is to be removed when it stops. Learners stay.
    pub(crate) fn is_unlisted(&self, member: &Member) -> bool {
        member.role != MemberRole::Learner && self.demand(member.id) == Demand::Removed
    }

    /// Names the directory of the member that the entry with this roster adds.
    pub(crate) fn name_new_member(&mut self, id: NodeId, member: MemberIdentity, now: WallClock) {
        let seat = self.seats.entry(id).or_insert(Seat::VACANT);
        seat.reserve();
        seat.since = Some(member.added_by);
        seat.directory = Some(member.incarnation);
        seat.joined_at = Some(now);
    }

    /// Names the directories that `known` returns. A member never gets another one. `seen_at` returns the
    /// present time for a node that is connected.
    pub(crate) fn name_directories(
        &mut self,
        known: impl Fn(NodeId) -> Option<MemberIdentity>,
        seen_at: impl Fn(NodeId) -> Option<WallClock>,
    ) {
        for (id, seat) in self.seats.iter_mut().filter(|(_, seat)| seat.directory.is_none()) {
            seat.directory = known(*id).filter(|it| Some(it.added_by) == seat.since).map(|it| it.incarnation);
            seat.joined_at = seen_at(*id).filter(|_| seat.directory.is_some() && seat.since > Some(Index(0)));
        }
    }

    /// The addresses of the members that were not added with one.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = (NodeId, &str)> {
        self.addresses.iter().map(|(id, address)| (*id, address.as_str()))
    }

    /// Records these addresses. What a member has `announced` replaces its earlier one. What this node has
    /// `found` otherwise does not, because each leader may have other settings.
    pub(crate) fn name_addresses(
        &mut self,
        membership: &Membership,
        announced: impl Fn(NodeId) -> Option<String>,
        found: impl Fn(NodeId) -> Option<String>,
    ) {
        let mut earlier = std::mem::take(&mut self.addresses);
        for Member { id, .. } in membership.members().iter().filter(|member| member.note.is_empty()) {
            let address = announced(*id).or_else(|| earlier.remove(id)).or_else(|| found(*id));
            self.addresses.extend(address.map(|address| (*id, address)));
        }
    }

    /// Updates which nodes are wanted as members, where a majority of the voters agrees in the setting
    /// `peers`. `list_of` returns the ids in that setting of a node (its list), if they are known.
    ///
    /// Each node has a seat with a [`Wish`]. The wish becomes `Listed` when a majority of the voters lists
    /// the node, and `Unlisted` when a majority no longer does. An unlisted node that is no member any more
    /// returns only if one of the members that had left it out (`unlisted_by`) lists it again.
    pub(crate) fn follow_lists<'a>(
        &mut self,
        membership: &Membership,
        list_of: impl Fn(NodeId) -> Option<&'a [NodeId]>,
    ) {
        for (id, seat) in &mut self.seats {
            // Every node lists itself, so its own list says nothing. Neither does a list that is unknown.
            let list_of_other = |voter| list_of(voter).filter(|_| voter != *id);
            let lists = |voter| list_of_other(voter).is_some_and(|list| list.contains(id));
            let omits = |voter| list_of_other(voter).is_some_and(|list| !list.contains(id));

            // Of two voters, the other one alone is no majority, so the node could never become `Listed`. Its
            // own vote therefore counts if every majority needs it, unless it is the only voter.
            let is_listed_by_both = || {
                !membership.has_quorum(|voter| voter != *id)
                    && membership.has_quorum(|voter| voter == *id || lists(voter))
                    && !membership.has_quorum(|voter| voter == *id)
            };
            // New voters with outdated lists can form a majority, although no list has changed. That must not
            // bring a removed node back.
            let is_listed_anew = seat.unlisted_by.iter().any(|member| lists(*member));

            seat.wish = match seat.wish {
                Wish::Unlisted if !is_listed_anew && membership.get(*id).is_none() => Wish::Unlisted,
                Wish::Added | Wish::Unlisted if membership.has_quorum(lists) || is_listed_by_both() => {
                    Wish::Listed
                }
                Wish::Listed | Wish::Removed if membership.has_quorum(omits) => Wish::Unlisted,
                wish => wish,
            };

            // Remember the present members that have left the node out, for `is_listed_anew` in later calls.
            let members = membership.members().iter().map(|member| member.id);
            let has_unlisted = |member: &NodeId| {
                seat.wish == Wish::Unlisted && (omits(*member) || seat.unlisted_by.contains(member))
            };
            seat.unlisted_by = members.filter(has_unlisted).collect();
        }
    }

    /// Keeps a seat for the next member with this id. A present member must be removed in the same entry.
    pub(crate) fn reserve(&mut self, id: NodeId) {
        if self.missing().count() < MEMBERS_MAX {
            self.seats.entry(id).or_insert(Seat::VACANT).reserve();
        }
    }

    /// Gives up a node if it is missing. Returns whether it was.
    pub(crate) fn give_up(&mut self, id: NodeId) -> bool {
        let is_missing = self.missing().any(|missing| missing == id);
        if is_missing {
            self.seats.entry(id).and_modify(|seat| seat.wish = Wish::Removed);
        }
        is_missing
    }
}
