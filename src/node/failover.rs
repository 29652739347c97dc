//! Distinguishes failed nodes from busy ones: a follower forgets a leader that is down (R28), and a node
//! sends heartbeats while it executes a long command (R30).

use quorate_base::time::{Instant, Now};
use quorate_group::Notice;
use quorate_group::peers::BusyHeartbeats;

use crate::Node;

impl Node {
    /// Starts an election early if the process of the leader seems to have ended. To be called after the
    /// messages of a turn were handled.
    pub(super) fn check_leader(&mut self, now: Instant) {
        if let Some(leader) = self.group.forget_leader_if_down(now, &self.peers) {
            self.shared.notices.push(Notice::LeaderDown { leader });
            // So `note_leader` does not report a timeout.
            self.leaders.last_status.leader = None;
        }
    }

    /// Lends the output for other nodes to `heartbeats`. Until [`Node::end_execution`], only [`Node::apply`]
    /// may be called.
    pub fn begin_execution(&mut self, now: Now, heartbeats: &mut BusyHeartbeats) {
        self.group.begin_execution(now, heartbeats, &mut self.peers);
    }

    /// Takes the output back. The time of the execution counts neither as a pause of this process nor as
    /// silence of other nodes.
    pub fn end_execution(&mut self, heartbeats: &mut BusyHeartbeats) {
        let busy = self.group.end_execution(heartbeats, &mut self.peers);
        self.pause.last_turn = self.pause.last_turn + busy;
    }
}
