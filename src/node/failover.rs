//! Connects the state of the connections with the elections: a follower forgets a leader that is down (R28).

use quorate_base::time::Instant;
use quorate_group::Notice;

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

    /// If this node leads without leases, tells its followers.
    pub(super) fn announce_no_leases(&mut self) {
        if let Some(term) = self.group.replica.term_led_without_leases() {
            self.peers.announce_no_leases(term);
        }
    }
}
