//! Membership changes by the leader (section 6; R12).
//!
//! There is one change at a time. Its first entry adds a learner, removes learners, or starts a joint
//! membership. In the last case, the leader appends a second entry that ends the joint membership when the
//! first one is committed.
//!
//! A staging member is promoted by the leader itself, with a change like that of an administrator. If the
//! change is rejected, for example because the member is still too far behind, the leader tries again at the
//! next flush. Meanwhile other changes are possible.
//!
//! A change is rejected if the nodes that currently reply and are up to date could not commit it. So an
//! administrator cannot make the cluster unavailable by mistake, for example by removing a voter while
//! another node is down.

use quorate_base::time::Instant;

use super::leader::{Leader, sort_by_priority};
use super::membership::{Change, ChangeRejection, Membership};
use super::node::{Raft, Role};
use super::progress::{Progress, Removal};
use super::types::{Entry, Index, NodeId, Payload, Position};

/// A node counts as caught up when it lacks at most this many entries. Under load, every follower lacks some,
/// because they are still in flight.
const PROMOTION_LAG_MAX: u64 = 1_000;

/// The result of [`Raft::change`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangeOutcome {
    /// The first entry of the change is in the leader's log.
    Started(Position),
    /// Nothing has changed: this node is not the leader, or transfers its leadership.
    NotLeader,
    /// Nothing has changed.
    Rejected(ChangeRejection),
}

/// Changes whenever the result of [`Raft::membership`] or [`Raft::peers`] can change.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct MembersVersion {
    /// The index of the latest membership.
    index: Index,
    is_committed: bool,
    /// The number of memberships in the history. Their members are peers.
    membership_count: usize,
    /// On a leader, the number of its followers, including removed ones.
    follower_count: usize,
    is_removed: bool,
}

/// The last membership that contains this node, if a later one removes it and may be uncommitted. The node
/// may then be the only one that can win an election (thesis 4.2.2).
pub fn membership_before_removal(raft: &Raft) -> Option<&Membership> {
    let is_leaving =
        raft.membership().get(raft.config.id).is_none() && raft.memberships.index() > raft.commit;
    is_leaving.then(|| raft.memberships.latest_with(raft.config.id))?
}

impl Raft {
    /// Whether members or peers may have changed since the last call.
    pub(super) fn take_members_changed(&mut self) -> bool {
        let follower_count = self.as_leader().map_or(0, |leader| leader.followers.len());
        let index = self.memberships.index();
        let current = MembersVersion {
            index,
            is_committed: index <= self.commit,
            membership_count: self.memberships.iter().count(),
            follower_count,
            is_removed: self.is_removed(),
        };
        std::mem::replace(&mut self.members_version, current) != current
    }

    /// The latest membership in the log, committed or not.
    pub fn membership(&self) -> &Membership {
        self.memberships.active()
    }

    /// The membership at the last applied entry.
    pub fn applied_membership(&self) -> &Membership {
        self.memberships.at(self.applied)
    }

    /// All nodes that this node may exchange messages with: the members in all memberships of the log, and
    /// removed followers that do not know about their removal yet.
    pub fn peers(&self) -> Vec<NodeId> {
        let members = self.memberships.iter().flat_map(Membership::members).map(|member| member.id);
        let mut peers: Vec<NodeId> = members.collect();
        if let Role::Leader(leader) = &self.role {
            peers.extend(leader.followers.iter().map(|follower| follower.id));
        }
        peers.sort_unstable();
        peers.dedup();
        peers.retain(|peer| *peer != self.config.id);
        peers
    }

    /// Whether a committed entry has removed this node from the cluster. This node may not have received that
    /// entry: then another node has reported it.
    pub fn is_removed(&self) -> bool {
        let is_reported = self.reported_removal > Some(self.memberships.index());
        let is_absent = |it: &Membership| it.get(self.config.id).is_none() && !it.members().is_empty();
        // Another change can follow the removal. The leader does not tell this node of that commit.
        let is_committed =
            is_absent(self.memberships.active()) && is_absent(self.memberships.at(self.commit));
        is_committed || is_reported && self.leader().is_none()
    }

    /// The index of the latest membership, if it is committed and does not contain the node `id`. A removed
    /// node that still asks for pre-votes is sent this index; see `Raft::report_removal`.
    pub fn removed_at(&self, id: NodeId) -> Option<Index> {
        let (membership, index) = (self.memberships.active(), self.memberships.index());
        let is_removed = membership.get(id).is_none() && !membership.members().is_empty();
        (is_removed && index <= self.commit).then_some(index)
    }

    /// For a member that does not vote: an index that follows the removal of all earlier members with its id.
    /// It is not after the entry that adds the member, even if the present one is replaced, because a change
    /// only begins when the membership before it is committed.
    pub fn first_entry_of(&self, id: NodeId) -> Option<Index> {
        let since = self.membership().get(id).filter(|member| member.role.is_learner())?.since;
        Some(self.memberships.index_before(since).map_or(since, Index::next))
    }

    /// Records another node's report that the committed membership at `index` does not contain this node,
    /// which may have been down when it was removed. The report is ignored while this node knows a leader,
    /// and once it has a membership at this index or a later one.
    pub fn report_removal(&mut self, index: Index) {
        self.reported_removal = self.reported_removal.max(Some(index));
    }

    /// Whether a membership change is in progress, as far as this node knows.
    pub fn is_changing_members(&self) -> bool {
        self.memberships.index() > self.commit || self.memberships.active().is_joint()
    }

    /// Starts a membership change for an administrator. If a staging member is to replace another member, but
    /// cannot become a voter yet, the other member is removed later, when it does.
    pub fn change(&mut self, now: Instant, change: &Change) -> ChangeOutcome {
        let outcome = self.change_now(now, change, None);
        if let ChangeOutcome::Rejected(ChangeRejection::NotCaughtUp(_) | ChangeRejection::NoQuorum) = outcome
            && let Some(next) = self.memberships.active().with_replacement(change)
        {
            return ChangeOutcome::Started(self.append_membership(now, next));
        }
        outcome
    }

    /// On a leader, checks a membership change and appends its first entry, or rejects the change if it is
    /// not possible now. A `note` replaces [`Membership::note`], the caller's own data about the cluster, in
    /// the same entry.
    pub fn change_now(&mut self, now: Instant, change: &Change, note: Option<&str>) -> ChangeOutcome {
        let Role::Leader(leader) = &self.role else { return ChangeOutcome::NotLeader };
        // A leader starts no change while it transfers its leadership. One that was removed from the cluster
        // is about to do so.
        if leader.transfer.is_some() || self.memberships.active().get(self.config.id).is_none() {
            return ChangeOutcome::NotLeader;
        }

        // There is one change at a time. A new leader first commits an entry of its term, because an
        // uncommitted change of an earlier leader could otherwise still take effect (R12).
        if self.commit < leader.term_start || self.is_changing_members() {
            return ChangeOutcome::Rejected(ChangeRejection::Busy);
        }

        // The change must be valid, and the nodes that reply must be able to commit it.
        let membership = self.memberships.active();
        if let Some(rejection) =
            membership.check_change(change).or_else(|| self.check_quorum(leader, now, change))
        {
            return ChangeOutcome::Rejected(rejection);
        }

        let next = membership.with_change(change, self.log.last().index.next());
        let next = next.with_note(note.unwrap_or(membership.note()));
        ChangeOutcome::Started(self.append_membership(now, next))
    }

    /// On a leader, returns a reason to reject a membership change that could make the cluster unavailable.
    /// The promoted learners, and enough voters to commit the change, must reply and be up to date. Adding a
    /// learner changes no majority, so it needs no check.
    fn check_quorum(&self, leader: &Leader, now: Instant, change: &Change) -> Option<ChangeRejection> {
        let Change::PromoteAndRemove { promote, .. } = change else { return None };
        let follower = |id: NodeId| leader.progress(id);
        let is_responsive =
            |id: NodeId| follower(id).is_some_and(|follower| follower.is_responsive(now, &self.config));
        let last = self.log.last().index;

        // A learner must have the entry that added it (`since`). Other nodes reject a voter without that
        // entry, because such a voter seems to have lost its disk (see `group::peers::identities`).
        let is_caught_up = |id: NodeId| {
            let with_own_entry = follower(id).filter(|follower| follower.matched >= follower.since);
            with_own_entry.is_some_and(|follower| {
                // Even a few entries can be very large. So the missing ones must also be in the leader's
                // memory, which holds a limited number of bytes.
                last.0 - follower.matched.0 <= PROMOTION_LAG_MAX && follower.matched >= self.log.start().index
            })
        };

        let will_vote = |id: NodeId| self.memberships.active().will_vote(id);
        // A member that votes already needs no check. Neither does this leader, which in rare cases is itself
        // a learner to promote: it was elected in an earlier membership, in which its id had a vote (thesis
        // 4.2.2).
        let is_ready_to_vote =
            |id: NodeId| will_vote(id) || id == self.config.id || is_responsive(id) && is_caught_up(id);
        if let Some(behind) = promote.iter().find(|id| !is_ready_to_vote(**id)) {
            return Some(ChangeRejection::NotCaughtUp(*behind));
        }

        // A voter can only help to commit the change soon if it has almost all committed entries. It need not
        // be near the end of the log: under load, every voter lacks many entries that are still in flight.
        let is_near_commit = |id: NodeId| {
            follower(id).is_some_and(|voter| self.commit.0 <= voter.matched.0 + PROMOTION_LAG_MAX)
        };
        let is_ready = |id: NodeId| id == self.config.id || is_responsive(id) && is_near_commit(id);

        // The joint membership and the one after it must both be committed.
        let next = self.memberships.active().with_change(change, last.next());
        let has_quorum =
            next.voters().has_quorum(is_ready) && next.leave_joint().voters().has_quorum(is_ready);
        (next.is_joint() && !has_quorum).then_some(ChangeRejection::NoQuorum)
    }

    /// Starts the promotion of a staging member, if one is possible.
    pub(super) fn promote_staging_member(&mut self, now: Instant) {
        let changes: Vec<Change> = self.memberships.active().promotions().collect();
        for change in changes {
            if matches!(self.change_now(now, &change, None), ChangeOutcome::Started(_)) {
                return;
            }
        }
    }

    /// Leaves a joint membership when it is committed. Transfers the leadership if this node was removed.
    pub(super) fn finish_membership_change(&mut self, now: Instant) {
        let Role::Leader(leader) = &self.role else { return };
        let (membership, index) = (self.memberships.active(), self.memberships.index());
        // Wait until the membership and this leader's first entry are committed.
        if self.commit < leader.term_start || index > self.commit {
            return;
        }
        if membership.is_joint() {
            let next = membership.leave_joint();
            self.append_membership(now, next);
            self.check_new_quorum(now);
        } else if membership.get(self.config.id).is_none() && leader.transfer.is_none() {
            self.transfer_leadership(now, None);
        }
    }

    /// Steps down if a majority of the new voters has not replied recently (R7).
    fn check_new_quorum(&mut self, now: Instant) {
        if let Role::Leader(leader) = &self.role
            && leader.has_lost_quorum(now, &self.config, self.memberships.voters())
        {
            self.become_follower(now, None);
        }
    }

    /// Appends a membership, which takes effect immediately.
    fn append_membership(&mut self, now: Instant, membership: Membership) -> Position {
        let payload = Payload::Membership(membership.clone().into());
        let entry = Entry { term: self.hard_state.term, payload };
        if let Role::Leader(leader) = &mut self.role {
            leader.increase_uncommitted(entry.size());
        }
        let position = self.log.push(entry);
        self.memberships.push(position.index, membership);
        self.update_followers(now);
        position
    }

    /// Updates the membership history after log entries from `first` on have changed.
    pub(super) fn update_memberships(&mut self, first: Index) {
        self.memberships.update(first, self.log.suffix(first));
    }

    /// On a leader that has just appended a membership, adapts the list of followers. New members go to the
    /// end of the list, which is the lowest election priority. A removed member stays until it knows about
    /// its removal, but at most for an election timeout.
    fn update_followers(&mut self, now: Instant) {
        let (me, changed_at) = (self.config.id, self.log.last().index);
        let removal = Removal { index: changed_at, until: now + self.config.election_timeout };
        let Role::Leader(leader) = &mut self.role else { return };
        let membership = self.memberships.active();

        // `since` is the entry that added a member. If it differs, the node was removed and added again, and
        // its old acknowledgements must not count (R18).
        leader.followers.retain(|follower| {
            membership.get(follower.id).is_none_or(|member| member.since == follower.since)
        });

        for follower in &mut leader.followers {
            follower.is_voter = self.memberships.voters().contains(follower.id);
            if membership.get(follower.id).is_none() {
                follower.removal.get_or_insert(removal);
            }
        }

        for member in membership.members().iter().filter(|member| member.id != me) {
            if leader.priority_of(member.id).is_none() {
                leader.followers.push(Progress::new(member, changed_at, now));
            }
        }
        sort_by_priority(&mut leader.followers);
    }
}
