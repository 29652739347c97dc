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
        if let Some(leader) = self.group.replica.status().leader
            && self.peers.is_down(leader)
            && self.group.replica.forget_leader(now)
        {
            self.shared.notices.push(Notice::LeaderDown { leader });
            // So `note_leader` does not report a timeout.
            self.leaders.last_status.leader = None;
        }
    }

    /// Lends the output for other nodes to `heartbeats`. Until [`Node::end_execution`], only [`Node::apply`]
    /// may be called.
    pub fn begin_execution(&mut self, now: Now, heartbeats: &mut BusyHeartbeats) {
        heartbeats.begin(now, &self.group.replica, &mut self.peers);
    }

    /// Takes the output back. The time of the execution counts neither as a pause of this process nor as
    /// silence of other nodes.
    pub fn end_execution(&mut self, heartbeats: &mut BusyHeartbeats) {
        let busy = heartbeats.end(&mut self.peers);
        self.pause.last_turn = self.pause.last_turn + busy;
        self.group.silence.record_busy_time(busy);
        self.group.pending.record_busy_time(heartbeats.began(), busy);
        self.group.replica.record_busy_time(busy);
        self.group.replica.record_delay(heartbeats.began() + busy, busy);
    }

    /// If this node leads without leases, tells its followers.
    pub(super) fn announce_no_leases(&mut self) {
        if let Some(term) = self.group.replica.term_led_without_leases() {
            self.peers.announce_no_leases(term);
        }
    }
}
