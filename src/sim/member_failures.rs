//! Recognizes the known failures about members by their causes.

use quorate_raft::NodeId;

use crate::bit_flips::CUT_PEERS;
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
            "S1" | "S5" | "S6" if any(&|at| self.leads_as_earlier_member(at)) => {
                Some(KnownFailure::NewNodeLeadsAsEarlierMember)
            }
            "S1" | "S5" | "S6" if any(&|at| self.leads_with_older_copy(at)) => {
                Some(KnownFailure::VoteFromOlderCopy)
            }
            "D7" | "S2" if any(&is_voter_with_copy) => Some(KnownFailure::VoteFromOlderCopy),
            "D6" if violation.detail.starts_with(CUT_PEERS) => Some(KnownFailure::CutPeersFile),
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

    /// Whether a node that has joined by hand leads with a configuration from before its directory existed.
    fn leads_as_earlier_member(&self, at: usize) -> bool {
        let machine = &self.machines[at];
        let own = machine.process.as_ref().and_then(|it| it.replica().membership().get(NodeId(machine.id())));
        !self.settings.has_auto_membership()
            && self.leads(at)
            && own.is_some_and(|member| member.since < self.formatting(at).first_entry)
    }
}
