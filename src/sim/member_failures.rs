//! Recognizes the known failures about members by their causes.

use crate::known_failure::KnownFailure;
use crate::oracle::Violation;
use crate::world::World;

impl World {
    /// The cause of the violation that has just ended the run, if it is a known one.
    pub(crate) fn known_failure(&self, violation: &Violation) -> Option<KnownFailure> {
        let any = |has_cause: &dyn Fn(usize) -> bool| (0..self.machines.len()).any(has_cause);
        let is_voter_with_copy = |at: usize| {
            let beginnings = [format!("node {at} had "), format!("n{at} votes twice")];
            self.lifecycle.directories.rolled_back.contains(&at)
                && beginnings.iter().any(|it| violation.detail.starts_with(it))
        };
        match violation.id {
            "D10" | "D12" => self.lifecycle.cause,
            "S1" | "S5" | "S6" if any(&|at| self.leads_with_older_copy(at)) => {
                Some(KnownFailure::VoteFromOlderCopy)
            }
            "D7" | "S2" if any(&is_voter_with_copy) => Some(KnownFailure::VoteFromOlderCopy),
            "L13" if self.repair_needs_unknown_member() => Some(KnownFailure::UnknownAfterDamage),
            "L14" if self.leader_rejects_damaged_members() => Some(KnownFailure::UnknownAfterDamage),
            "L1" | "L15" if self.election_needs_older_copy() => Some(KnownFailure::UnknownAfterDamage),
            _ => None,
        }
    }

    /// The only voter in such a copy elects itself without a message.
    fn leads_with_older_copy(&self, at: usize) -> bool {
        self.lifecycle.directories.rolled_back.contains(&at)
            && self.leads(at)
            && self.oracle.lacks_entries(at)
    }

    fn election_needs_older_copy(&self) -> bool {
        let waiting: Vec<usize> =
            (0..self.machines.len()).filter(|at| self.waits_in_older_copy(*at)).collect();
        !waiting.is_empty() && self.latest_leader().is_none() && self.lacks_majority(&waiting)
    }
}
