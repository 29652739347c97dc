//! Connects [`MemberChecks`](super::MemberChecks) with the members and the connections of its node.

use quorate_base::time::Instant;
use quorate_base::triggers::TriggeredStep;

use super::CheckedInput;
use crate::peers::Peers;
use crate::{Duty, Group};

/// Whether the members of this group are checked in the present turn.
pub fn are_members_checked(group: &Group) -> bool {
    TriggeredStep::Members.is_due(!group.member_checks.is_settled())
}

impl Group {
    /// Makes the checks due for the rest of this turn if their input has changed, or their time has come.
    pub(crate) fn trigger_member_checks(&mut self, now: Instant, peers: &Peers) {
        let input = self.quiet_input(peers);
        self.member_checks.trigger(now, input);
    }

    /// Records at the end of a turn what its checks have found.
    pub(crate) fn settle_member_checks(&mut self, now: Instant, peers: &Peers) {
        if self.member_checks.is_settled() {
            return;
        }

        let until = now + self.integrity.heartbeat;
        let input = self.quiet_input(peers).filter(|_| self.has_nothing_to_check(until, peers));
        self.member_checks.record(input, until);
    }

    /// The present input, unless there is news about members or connections.
    fn quiet_input(&self, peers: &Peers) -> Option<CheckedInput> {
        let status = self.status();
        let leader = status.leader?;

        let has_roster_news = self.output.members_changed || leader == self.id() && peers.has_roster_news;
        if has_roster_news || !self.open_reports.is_empty() || !peers.are_steady() {
            return None;
        }

        let members = self.membership().members();
        Some(CheckedInput {
            term: status.term,
            leader,
            version: self.store().version_of_data(),
            member_count: members.len(),
            last_addition: members.iter().map(|member| member.since).max(),
        })
    }

    /// Whether the checks find nothing before `until`, as long as there is no news.
    fn has_nothing_to_check(&self, until: Instant, peers: &Peers) -> bool {
        // A report for a congested node may have been dropped, and must be repeated.
        let needs_checks = |id| self.replica.has_stopped_replying(until, id) || peers.is_congested(id);

        self.may(Duty::Vote, peers)
            && self.membership().get(self.id()).is_some()
            && !self.lacks_entries()
            && self.succession.deadline().is_none()
            && self.log_conflicts.other_leader(&self.replica).is_none()
            && !self.membership().members().iter().any(|member| needs_checks(member.id))
    }
}
