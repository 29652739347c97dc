//! What is demanded of a node that runs on an older copy of its directory (R41).
//!
//! It cannot know what it has lost until a voter that knows better has reached it. While that is connected,
//! it votes for no log without the entries that the voter had committed (D13). Any other wrong vote ends the
//! run.

use quorate_group::ConnectionId;
use quorate_group::peers::PeerMessage;
use quorate_raft::NodeId;
use quorate_store::Rule;

use crate::bugs::bug::Bug;
use crate::environment::wires::{End, Wire};
use crate::environment::world::World;
use crate::failures::directories::Witness;
use crate::oracle::{Checked, Violation};
use crate::reports::excuse::Excuse;

impl World {
    /// Called when a machine starts a process.
    pub(crate) fn find_witnesses(&mut self, of: usize) {
        self.lifecycle
            .witnesses
            .iter()
            .for_each(|witness| self.oracle.set_witnessed_commit(witness.of, None));
        self.lifecycle.witnesses.retain(|witness| witness.at != of && witness.of != of);
        if !self.lifecycle.directories.rolled_back.contains(&of) || self.is_foreign(of) {
            return;
        }
        let directory = self.machines[of].data.settings.identity;
        for at in (0..self.machines.len()).filter(|at| *at != of) {
            if let Some(process) = &self.machines[at].process
                && let Some(known) = process.node.peers.identities.recorded().get(&directory.node)
                && known.incarnation == directory.incarnation
                && process.node.peers.identities.added_by(directory.node) == Some(known.added_by)
            {
                self.lifecycle.witnesses.push(Witness {
                    at,
                    of,
                    commit: process.replica().commit_position(),
                    heard_on: None,
                });
            }
        }
    }

    /// Tells the oracle about the witnesses whose first messages have arrived, and that are still connected.
    pub(crate) fn hear_witnesses(&mut self) {
        let witnesses = std::mem::take(&mut self.lifecycle.witnesses);
        witnesses.iter().for_each(|witness| self.oracle.set_witnessed_commit(witness.of, None));

        for mut witness in witnesses {
            let (process, id) = (&self.machines[witness.at].process, NodeId(self.machines[witness.of].id()));
            let Some(peers) = process.as_ref().map(|it| &it.node.peers) else { continue };
            if peers.identities.added_by(id).is_none() {
                continue;
            }

            if witness.heard_on.is_none() && peers.supports(id, Rule::CommitReports) {
                witness.heard_on = self.network.wires.values().find_map(|it| self.drained(it, witness));
            }
            if let Some(connection) = witness.heard_on {
                if !self.has_input(witness.of, connection) || !self.has_voter(witness.of, witness.at) {
                    continue;
                }
                self.oracle.set_witnessed_commit(witness.of, Some(witness.commit));
            }
            self.lifecycle.witnesses.push(witness);
        }
    }

    /// The connection of this wire, if it is an accepted one from the witness, of which everything was read.
    fn drained(&self, wire: &Wire, witness: Witness) -> Option<ConnectionId> {
        let [End::Node { at: from, .. }, End::Node { at: to, connection }] = wire.ends else { return None };
        let is_drained = (from, to) == (witness.at, witness.of)
            && wire.pipes[1].in_flight.is_empty()
            && wire.pipes[1].received.is_empty();
        (is_drained && self.has_input(to, connection)).then_some(connection)
    }

    fn has_input(&self, at: usize, connection: ConnectionId) -> bool {
        let process = self.machines[at].process.as_ref();
        process.is_some_and(|it| it.node.peer_inputs().any(|input| input == connection))
    }

    /// Whether the log of a machine has another one as a voter.
    fn has_voter(&self, at: usize, other: usize) -> bool {
        let process = self.machines[at].process.as_ref();
        let member = process.and_then(|it| it.replica().membership().get(NodeId(self.machines[other].id())));
        member.is_some_and(|member| !member.role.is_learner())
    }

    /// Whether a node runs on an intact copy from before the entry that added it. Like an empty disk, that
    /// copy has no vote until a leader has sent the entry.
    pub(crate) fn is_copy_of_newcomer(&self, at: usize) -> bool {
        let machine = &self.machines[at];
        let is_intact = machine.process.as_ref().is_some_and(|it| it.replica().lost_end().is_none());
        let last = self.oracle.last_stored(at).index;
        let mut seats = self.oracle.possible_memberships().filter_map(|it| it.get(NodeId(machine.id())));

        self.lifecycle.directories.rolled_back.contains(&at) && is_intact && seats.any(|it| it.since > last)
    }

    /// Whether a violation comes from entries or a vote that a copy lacks, and of which no witness has told.
    pub(crate) fn excuses_older_copy(&self, violation: &Violation) -> bool {
        let is_cause = |at: &usize| match violation.id {
            // The only voter in a copy elects itself without a message.
            "S1" | "S5" | "S6" => self.leads(*at) && self.oracle.lacks_unwitnessed_entries(*at),
            "D7" => violation.detail.starts_with(&format!("node {at} had ")),
            "S2" => violation.detail.starts_with(&format!("n{at} votes twice")),
            _ => false,
        };
        let is_excused = self.lifecycle.directories.rolled_back.iter().any(is_cause);
        if is_excused {
            self.coverage.excuse(Excuse::OlderCopyUnnoticed);
        }
        is_excused
    }

    /// Whether the bug of the run drops this message.
    pub(crate) fn is_report_ignored(&self, message: &PeerMessage) -> bool {
        self.bug == Some(Bug::IgnoreCommitReports) && matches!(message, PeerMessage::Committed(_))
    }

    /// The fault for that bug: a follower falls behind, the other one returns to that state, and the
    /// two reach each other.
    pub(crate) fn roll_back_beside_lagging_node(&mut self, leader: usize) -> Checked {
        let [lagging, other] = [1, 2].map(|step| (leader + step) % self.machines.len());
        if self.network.cut.is_empty() {
            self.copy_directories();
            self.cut_off(&[lagging]);
            return Ok(());
        }
        self.network.cut.retain(|path| path.0 != other && path.1 != other);
        self.roll_back_directory(other)
    }
}
