//! The check that a new voter is known to all nodes that count on it (D16).
//!
//! Otherwise a node that has never met it rejects it if damage takes its log, and the repair waits (R38).

use quorate_group::Roster;
use quorate_raft::{Member, MemberRole, Payload};
use quorate_replica::Replica;
use quorate_store::Rule;

use crate::oracle::{Checked, Turn, fail};

/// D16: checks the promotions that a leader has appended in this turn.
pub(crate) fn check_promotions(replica: &Replica, turn: &Turn<'_>) -> Checked {
    let Some(append) = turn.write.and_then(|write| write.entries.as_ref()) else { return Ok(()) };
    if turn.status.leader != Some(turn.id) || !replica.store().version().has(Rule::Rosters) {
        return Ok(());
    }

    let was_staging = |member: &Member| {
        let before = replica.applied_membership().get(member.id);
        before.is_some_and(|it| matches!(it.role, MemberRole::Staging { .. }))
    };
    for entry in append.entries.iter().filter(|entry| entry.term == turn.status.term) {
        let Payload::Membership(membership) = &entry.payload else { continue };
        let roster = Roster::of(membership);
        let mut promoted =
            membership.members().iter().filter(|it| it.role == MemberRole::Joining && was_staging(it));
        if let Some(member) = promoted.find(|it| roster.identity(it.id).is_none()) {
            return fail("D16", format!("node {} promotes {:?} without its directory", turn.at, member.id));
        }
    }
    Ok(())
}
