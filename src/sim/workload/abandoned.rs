//! Clients that close their connections while their node is paused (C19).

use quorate_group::ConnectionKind;

use crate::bugs::bug::Bug;
use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::runs::settings::ELECTION_TIMEOUT;

impl World {
    /// At the end of a pause: records the closed connections, if the pause was longer than an election
    /// timeout on the clock of the node.
    pub(crate) fn note_abandoned(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        let is_long = (self.now - machine.paused_at).0 * machine.rate / 1_000 > ELECTION_TIMEOUT.0 + 1;
        // With these bugs, the node cannot notice the pause. Other checks must find them.
        let is_hidden = matches!(self.bug, Some(Bug::ClockStopsInPause | Bug::UseTimeBeforePause));
        let Some(process) = machine.process.as_ref().filter(|_| is_long && !is_hidden) else { return };
        for (connection, (wire, side)) in &machine.wires {
            // Each request of another shard is checked against the state of its move, however late it is.
            let is_client = connection.kind() != ConnectionKind::Peer;
            if is_client && self.network.wires.get(wire).is_some_and(|wire| wire.pipes[*side].has_ended) {
                let mut requests = process.node.group.pending.requests().iter();
                let in_progress = requests.find(|(_, request)| request.client.client() == Some(*connection));
                machine.abandoned.insert(*connection, in_progress.map(|(number, _)| *number));
            }
        }
    }

    /// C19: checks that the node has begun no further request for these connections.
    pub(crate) fn check_abandoned(&self, at: usize) -> Checked {
        let machine = &self.machines[at];
        let Some(process) = &machine.process else { return Ok(()) };
        for (number, request) in process.node.group.pending.requests() {
            let abandoned = request.client.client().and_then(|client| machine.abandoned.get(&client));
            if abandoned.is_some_and(|earlier| *earlier != Some(*number)) {
                return fail("C19", format!("node {at} begins {number:?} for {:?}", request.client));
            }
        }
        Ok(())
    }
}
