//! Recognizes the known failures about members by their causes.

use quorate_raft::NodeId;

use crate::bit_flips::CUT_PEERS;
use crate::known_failure::KnownFailure;
use crate::oracle::Violation;
use crate::world::World;

impl World {
    pub(crate) fn known_failure_of_members(&self, violation: &Violation) -> Option<KnownFailure> {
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
            "D7" | "S2" if any(&is_voter_with_copy) => Some(KnownFailure::VoteFromOlderCopy),
            "D6" if violation.detail.starts_with(CUT_PEERS) => Some(KnownFailure::CutPeersFile),
            _ => None,
        }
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
