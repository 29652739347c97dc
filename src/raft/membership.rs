//! The members of a cluster (section 6, thesis 4.3; R12, R13).
//!
//! A membership is stored in a log entry and takes effect as soon as it is *appended*. If that entry is
//! replaced, the previous membership applies again. Voters change by joint consensus: between the old and the
//! new voters there is a joint membership, in which every decision needs a majority of both sets. So voters
//! can be added, removed or replaced in one step, and two disjoint majorities never exist. The leader leaves
//! the joint membership when it is committed (see `membership_change`).
//!
//! New members start as learners, which receive the log but do not vote. A learner can become a voter when it
//! has almost all entries, so a new voter never delays commits. The leader promotes staging members as soon
//! as that is the case, and other learners only on request.

use std::fmt;
use std::sync::Arc;

use quorate_base::limits::REPLICAS_MAX;
use serde::{Deserialize, Serialize};

use super::membership_format::StoredMembership;
use super::quorum::Voters;
use super::types::{Index, NodeId};

/// The members of a cluster, sorted by id.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "StoredMembership", into = "StoredMembership")]
pub struct Membership {
    pub(super) members: Vec<Member>,
    pub(super) note: Arc<str>,
}

/// A member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// The node id.
    pub id: NodeId,
    /// The index of the entry that added it; 0 for initial voters. A node that was removed and added again is
    /// a new member, for which old acknowledgements do not count (R18).
    pub since: Index,
    /// Whether and how it votes.
    pub role: MemberRole,
    /// Information for the caller, such as the node's address. Raft does not interpret it. This is no `Box`,
    /// because empty ones point to no memory, and comparing them is very slow on some processors.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub note: Arc<str>,
}

/// Whether and how a member votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MemberRole {
    /// Receives the log and does not vote.
    Learner,
    /// Votes.
    Voter,
    /// Votes in the new set of a joint membership.
    Joining,
    /// Votes in the old set of a joint membership.
    Leaving,
    /// A learner that the leader makes a voter as soon as possible.
    Staging {
        /// The member that is removed in the same step.
        replaces: Option<NodeId>,
    },
}

impl MemberRole {
    /// Whether the member receives the log and does not vote.
    pub fn is_learner(self) -> bool {
        matches!(self, MemberRole::Learner | MemberRole::Staging { .. })
    }
}

/// A requested change of the members.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Adds a learner.
    Add {
        /// The node id.
        id: NodeId,
        /// See [`Member::note`].
        #[serde(deserialize_with = "quorate_base::bounded::text")]
        note: Arc<str>,
    },
    /// Promotes learners and removes members in one step. If a promoted member is staging and replaces
    /// another member, that one is removed, too.
    PromoteAndRemove {
        /// Learners that become voters. Members that vote already are not changed.
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        promote: Vec<NodeId>,
        /// Members to remove.
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        remove: Vec<NodeId>,
    },
    /// Adds a learner that becomes a voter as soon as it has almost all entries.
    AddVoter {
        /// The node id.
        id: NodeId,
        /// See [`Member::note`].
        #[serde(deserialize_with = "quorate_base::bounded::text")]
        note: Arc<str>,
        /// The member that it replaces.
        replaces: Option<NodeId>,
    },
}

/// Why a change was rejected. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ChangeRejection {
    /// An earlier change or the leader's first entry is not committed yet, or a leadership transfer is in
    /// progress.
    Busy,
    /// The node is already a member.
    AlreadyMember(NodeId),
    /// The node is not a member.
    NotMember(NodeId),
    /// The node is not a learner, so it cannot be promoted.
    NotLearner(NodeId),
    /// The node lacks too many entries or does not reply.
    NotCaughtUp(NodeId),
    /// No voters would remain.
    NoVoters,
    /// The cluster would have too many members or voters.
    TooManyMembers,
    /// Too few voters reply to commit the change or any later entry.
    NoQuorum,
}

/// Maximum number of members, including learners, when a member is added. The leader sends every entry to
/// each of them. An initial cluster can have more ([`REPLICAS_MAX`]).
pub const MEMBERS_MAX: usize = 16;

/// Maximum number of voters when a voter is added. Seven voters tolerate three failures. With more of them,
/// every write would have to wait for more disks. An initial cluster can have more.
pub const VOTERS_MAX: usize = 7;

impl Membership {
    /// A membership with these voters.
    pub fn of_voters(ids: &[NodeId]) -> Membership {
        let voter =
            |id: &NodeId| Member { id: *id, since: Index(0), role: MemberRole::Voter, note: "".into() };
        Membership::new(ids.iter().map(voter).collect())
    }

    /// A membership with one voter, which the entry at `since` has added. For a new cluster that one node
    /// creates from a backup, or from the data of an old cluster.
    pub fn of_single_voter(id: NodeId, since: Index) -> Membership {
        Membership::new(vec![Member { id, since, role: MemberRole::Voter, note: "".into() }])
    }

    fn new(mut members: Vec<Member>) -> Membership {
        members.sort_by_key(|member| member.id);
        members.dedup_by_key(|member| member.id);
        Membership { members, note: "".into() }
    }

    /// Information of the caller about the whole cluster. Raft does not interpret it, and passes it on to the
    /// next membership.
    pub fn note(&self) -> &str {
        &self.note
    }

    /// The same members with another [`Membership::note`].
    pub fn with_note(self, note: &str) -> Membership {
        Membership { note: note.into(), ..self }
    }

    /// Whether a correct leader can have proposed this membership: it is sorted, not larger than an initial
    /// cluster can be, and every set of voters has a member.
    pub(super) fn is_valid(&self) -> bool {
        let is_sorted = self.members.is_sorted_by(|earlier, later| earlier.id < later.id);
        is_sorted && self.members.len() <= REPLICAS_MAX && !self.voters().has_empty_set()
    }

    /// All members, sorted by id.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The member with this id.
    pub fn get(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Whether a change of the voters is in progress.
    pub fn is_joint(&self) -> bool {
        self.members.iter().any(|member| matches!(member.role, MemberRole::Joining | MemberRole::Leaving))
    }

    /// Whether the node is a voter and will still be one after the current change.
    pub fn will_vote(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(|member| matches!(member.role, MemberRole::Voter | MemberRole::Joining))
    }

    /// Whether enough voters fulfil the condition to elect a leader and to commit entries. `false` on a new
    /// node that knows no voters yet.
    pub fn has_quorum(&self, condition: impl Fn(NodeId) -> bool) -> bool {
        let voters = self.voters();
        !voters.has_empty_set() && voters.has_quorum(condition)
    }

    /// The sets of voters. Decisions need a majority of each.
    pub(super) fn voters(&self) -> Voters {
        let new = self.with_roles([MemberRole::Voter, MemberRole::Joining]);
        let old = self.is_joint().then(|| self.with_roles([MemberRole::Voter, MemberRole::Leaving]));
        Voters::new(new, old)
    }

    /// The members with one of these roles.
    fn with_roles(&self, wanted: [MemberRole; 2]) -> Vec<NodeId> {
        let found = self.members.iter().filter(|member| wanted.contains(&member.role));
        found.map(|member| member.id).collect()
    }

    /// Returns a reason to reject the change, if it does not fit the present members or exceeds their limits.
    /// Whether enough nodes reply is checked separately, by `Raft::check_quorum`.
    ///
    /// `Add` adds a learner. `AddVoter` adds a *staging* member: a learner that the leader promotes when it
    /// has caught up, and that may then replace another member.
    pub(super) fn check_change(&self, change: &Change) -> Option<ChangeRejection> {
        match change {
            Change::Add { id, .. } | Change::AddVoter { id, .. } if self.get(*id).is_some() => {
                Some(ChangeRejection::AlreadyMember(*id))
            }
            Change::AddVoter { replaces: Some(id), .. } if self.get(*id).is_none() => {
                Some(ChangeRejection::NotMember(*id))
            }
            // The ids of this addition are valid, so only the limits remain.
            Change::Add { .. } | Change::AddVoter { .. } => {
                // Staging members count as voters, because they will become voters.
                let is_voter = |member: &Member| member.role != MemberRole::Learner;
                let voters = self.members.iter().filter(|member| is_voter(member)).count();

                // A new member that replaces a voter does not increase the number of voters, unless another
                // staging member already replaces the same voter.
                let has_successor = |id: NodeId| {
                    let successor = MemberRole::Staging { replaces: Some(id) };
                    self.members.iter().any(|member| member.role == successor)
                };
                let makes_room = |id: NodeId| self.get(id).is_some_and(is_voter) && !has_successor(id);
                let adds_voter = matches!(change, Change::AddVoter { replaces, .. }
                    if !replaces.is_some_and(makes_room));
                (self.members.len() >= MEMBERS_MAX || adds_voter && voters >= VOTERS_MAX)
                    .then_some(ChangeRejection::TooManyMembers)
            }
            Change::PromoteAndRemove { promote, remove } => {
                let named = || promote.iter().chain(remove);
                if let Some(absent) = named().find(|id| self.get(**id).is_none()) {
                    return Some(ChangeRejection::NotMember(*absent));
                }

                // One change cannot both promote and remove a member.
                if let Some(id) = promote.iter().find(|id| remove.contains(id)) {
                    return Some(ChangeRejection::NotLearner(*id));
                }

                // This is a trial of both steps of the change, so the index of its entry does not matter.
                let voters_after = self.with_change(change, Index(0)).leave_joint().voters().count();
                // Initial clusters can have more voters than the maximum. So a change is only rejected for
                // too many voters if it also increases their number.
                match voters_after {
                    0 => Some(ChangeRejection::NoVoters),
                    _ => (voters_after > VOTERS_MAX.max(self.voters().count()) && !promote.is_empty())
                        .then_some(ChangeRejection::TooManyMembers),
                }
            }
        }
    }

    /// The membership after the first step of a valid change. If voters change, it is *joint*: it has
    /// `Joining` and `Leaving` members, and needs a second step (section 6).
    ///
    /// The log entry at `index` will contain the membership; a new member records that index as `since`. A
    /// *staging* member is a learner that the leader promotes when it has caught up.
    pub fn with_change(&self, change: &Change, index: Index) -> Membership {
        let mut members = self.members.clone();
        match change {
            Change::Add { id, note } => {
                let (id, note) = (*id, note.clone());
                members.push(Member { id, since: index, role: MemberRole::Learner, note });
            }
            Change::AddVoter { id, note, replaces } => {
                let (id, note, role) = (*id, note.clone(), MemberRole::Staging { replaces: *replaces });
                members.push(Member { id, since: index, role, note });
            }
            Change::PromoteAndRemove { promote, remove } => {
                // A staging member that is promoted also removes the member that it replaces.
                let replaced = members.iter().filter_map(|member| match member.role {
                    MemberRole::Staging { replaces } if promote.contains(&member.id) => replaces,
                    _ => None,
                });
                let remove: Vec<NodeId> = remove.iter().copied().chain(replaced).collect();

                // Learners have no vote, so they leave at once. Voters join and leave through the joint
                // membership.
                members.retain(|member| !member.role.is_learner() || !remove.contains(&member.id));
                for member in &mut members {
                    // If the member that a staging member would replace is removed now, the replacement is
                    // cancelled: it must not hit a later member with the same id.
                    if let MemberRole::Staging { replaces } = &mut member.role {
                        *replaces = replaces.filter(|id| !remove.contains(id));
                    }
                    if promote.contains(&member.id) && member.role.is_learner() {
                        member.role = MemberRole::Joining;
                    } else if remove.contains(&member.id) {
                        member.role = MemberRole::Leaving;
                    }
                }
            }
        }
        Membership::new(members).with_note(&self.note)
    }

    /// The changes that make staging members voters.
    pub(super) fn promotions(&self) -> impl Iterator<Item = Change> {
        let staging = self.members.iter().filter(|member| matches!(member.role, MemberRole::Staging { .. }));
        staging.map(|member| Change::PromoteAndRemove { promote: vec![member.id], remove: Vec::new() })
    }

    /// If `change` promotes one staging member and removes one other member: the membership in which that
    /// removal is deferred until the staging member becomes a voter. Used when the promotion is not possible
    /// yet. `None` for other changes, and if the staging member already replaces a different member.
    pub(super) fn with_replacement(&self, change: &Change) -> Option<Membership> {
        let Change::PromoteAndRemove { promote, remove } = change else { return None };
        let ([promoted], [removed]) = (&promote[..], &remove[..]) else { return None };
        let mut next = self.clone();
        let member = next.members.iter_mut().find(|member| member.id == *promoted)?;
        let MemberRole::Staging { replaces } = &mut member.role else { return None };
        (*replaces.get_or_insert(*removed) == *removed).then_some(next)
    }

    /// The membership that follows this joint one.
    pub(super) fn leave_joint(&self) -> Membership {
        let stays = self.members.iter().filter(|member| member.role != MemberRole::Leaving);
        let members = stays.map(|member| match member.role {
            MemberRole::Joining => Member { role: MemberRole::Voter, ..member.clone() },
            _ => member.clone(),
        });
        Membership { members: members.collect(), note: self.note.clone() }
    }

    /// Approximate size on the wire and in memory, in bytes.
    pub(super) fn size(&self) -> usize {
        const OVERHEAD: usize = 24;
        self.members.iter().map(|member| OVERHEAD + member.note.len()).sum::<usize>() + self.note.len()
    }
}

impl fmt::Display for ChangeRejection {
    /// The error text for the administrator whose membership change was rejected.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChangeRejection::Busy => formatter
                .write_str("another membership change or leadership transfer is in progress, try again"),
            ChangeRejection::AlreadyMember(id) => write!(formatter, "node {} is already a member", id.0),
            ChangeRejection::NotMember(id) => write!(formatter, "node {} is not a member", id.0),
            ChangeRejection::NotLearner(id) => {
                write!(formatter, "node {} is not a learner; only learners can become voters", id.0)
            }
            ChangeRejection::NotCaughtUp(id) => {
                write!(formatter, "node {} does not respond or is too far behind, try again", id.0)
            }
            ChangeRejection::NoVoters => formatter.write_str("the last voter cannot be removed"),
            ChangeRejection::TooManyMembers => {
                write!(formatter, "a cluster can have at most {MEMBERS_MAX} members and {VOTERS_MAX} voters")
            }
            ChangeRejection::NoQuorum => formatter.write_str(
                "too few voters respond and are up to date, so the cluster could become unavailable; check \
                 the other voters and try again",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn initial_membership() -> Membership {
        Membership::of_voters(&[NodeId(3), NodeId(1), NodeId(2)])
    }

    fn promote_and_remove(promote: &[u16], remove: &[u16]) -> Change {
        let ids = |ids: &[u16]| ids.iter().map(|id| NodeId(*id)).collect();
        Change::PromoteAndRemove { promote: ids(promote), remove: ids(remove) }
    }

    #[test]
    fn a_node_that_knows_no_voters_has_no_quorum() {
        assert!(initial_membership().has_quorum(|_| true) && !Membership::default().has_quorum(|_| true));
    }

    #[test]
    fn removing_a_learner_needs_no_joint_membership() {
        let add = Change::Add { id: NodeId(4), note: "".into() };
        let with_learner = initial_membership().with_change(&add, Index(9));
        assert_eq!(with_learner.with_change(&promote_and_remove(&[], &[4]), Index(10)), initial_membership());
    }

    #[test]
    fn invalid_changes_are_rejected() {
        let rejection = |change| initial_membership().check_change(&change);
        let add = |id| Change::Add { id: NodeId(id), note: "".into() };
        assert_eq!(rejection(add(3)), Some(ChangeRejection::AlreadyMember(NodeId(3))));
        assert_eq!(rejection(add(4)), None);
        assert_eq!(rejection(promote_and_remove(&[2], &[2])), Some(ChangeRejection::NotLearner(NodeId(2))));
        assert_eq!(rejection(promote_and_remove(&[9], &[])), Some(ChangeRejection::NotMember(NodeId(9))));
        assert_eq!(rejection(promote_and_remove(&[], &[9])), Some(ChangeRejection::NotMember(NodeId(9))));
        assert_eq!(rejection(promote_and_remove(&[], &[1, 2, 3])), Some(ChangeRejection::NoVoters));
    }

    #[test]
    fn promoting_a_voter_still_removes_the_other_member() {
        let change = promote_and_remove(&[2], &[3]);
        assert_eq!(initial_membership().check_change(&change), None);
        let next = initial_membership().with_change(&change, Index(9)).leave_joint();
        assert_eq!(next, Membership::of_voters(&[NodeId(1), NodeId(2)]));
        let unchanged = initial_membership().with_change(&promote_and_remove(&[2], &[]), Index(9));
        assert_eq!(unchanged, initial_membership());
    }

    #[test]
    fn promoting_a_staging_member_removes_the_member_that_it_replaces() {
        let add = Change::AddVoter { id: NodeId(4), note: "".into(), replaces: Some(NodeId(3)) };
        let staging = initial_membership().with_change(&add, Index(9));
        for (remove, voters) in [(&[][..], &[1, 2, 4][..]), (&[2], &[1, 4])] {
            let next = staging.with_change(&promote_and_remove(&[4], remove), Index(10)).leave_joint();
            let ids: Vec<u16> = next.members().iter().map(|member| member.id.0).collect();
            assert_eq!(ids, voters);
            assert!(!next.is_joint() && next.members().iter().all(|member| member.role == MemberRole::Voter));
        }
    }

    #[test]
    fn with_the_maximum_number_of_voters_a_new_voter_must_replace_another_one() {
        let learner = Change::Add { id: NodeId(8), note: "".into() };
        let membership =
            Membership::of_voters(&[1, 2, 3, 4, 5, 6, 7].map(NodeId)).with_change(&learner, Index(9));
        let rejection = |replaces: Option<u16>| {
            let replaces = replaces.map(NodeId);
            membership.check_change(&Change::AddVoter { id: NodeId(9), note: "".into(), replaces })
        };
        assert_eq!(rejection(None), Some(ChangeRejection::TooManyMembers));
        assert_eq!(rejection(Some(8)), Some(ChangeRejection::TooManyMembers), "a learner has no vote");
        assert_eq!(rejection(Some(1)), None);
        let replacement = Change::AddVoter { id: NodeId(10), note: "".into(), replaces: Some(NodeId(1)) };
        let twice = membership.with_change(&replacement, Index(10)).check_change(&Change::AddVoter {
            id: NodeId(9),
            note: "".into(),
            replaces: Some(NodeId(1)),
        });
        assert_eq!(twice, Some(ChangeRejection::TooManyMembers), "only one node can replace node 1");
    }

    #[test]
    fn a_voter_can_be_replaced_in_a_cluster_with_more_than_the_maximum() {
        let founders: Vec<NodeId> = (1..=9).map(NodeId).collect();
        let replacement = Change::AddVoter { id: NodeId(10), note: "".into(), replaces: Some(NodeId(3)) };
        let membership = Membership::of_voters(&founders);
        assert_eq!(membership.check_change(&replacement), None);
        let staging = membership.with_change(&replacement, Index(9));
        let promotion = staging.promotions().next().expect("node 10 is to become a voter");
        assert_eq!(staging.check_change(&promotion), None);
    }
}
