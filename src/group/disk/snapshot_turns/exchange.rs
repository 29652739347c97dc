//! Connects the turns with the reports of the other nodes, the consensus core and the schedule of this node.

use quorate_base::time::Instant;
use quorate_commands::Condition;
use quorate_raft::NodeId;
use quorate_replica::{has_log_backlog, set_busy_disks, set_commits_delayed};
use quorate_store::Rule;

use super::{SnapshotStage, SnapshotTurns, Voter, Voters};
use crate::Group;
use crate::peers::Peers;

impl Group {
    /// Ends a turn of the event loop. Updates what this node reports about snapshots, and lets its own
    /// snapshot begin if it need not wait.
    #[inline]
    pub(crate) fn take_turns_with_snapshots(&mut self, now: Instant, peers: &Peers) {
        let stage = self.snapshots.stage(now);
        let is_quiet = stage == SnapshotStage::Idle && self.snapshot_turns == SnapshotTurns::default();
        if !is_quiet || self.records.has_snapshot_news {
            self.update_turns(now, stage, peers);
        }
    }

    fn update_turns(&mut self, now: Instant, stage: SnapshotStage, peers: &Peers) {
        let all = self.voters_with_stages(now, stage, peers);
        let voters = Voters { all, membership: self.replica.membership() };

        let was_overloaded = self.snapshot_turns.is_overloaded;
        let is_overloaded = match self.status().leader {
            Some(leader) if leader == self.id() => {
                let has_backlog = |id| voters.is_available(id) && has_log_backlog(&self.replica, id);
                voters.in_stage(SnapshotStage::Writing).any(|id| was_overloaded || has_backlog(id))
            }
            leader => {
                leader.and_then(|it| self.records.snapshot_turns(it)).is_some_and(|it| it.is_overloaded)
            }
        };

        let granted = match self.leads() {
            true if is_overloaded => voters.in_stage(SnapshotStage::Waiting).collect(),
            true => voters.grant_turns(&self.snapshot_turns.granted),
            false => Vec::new(),
        };
        let holds_log = stage == SnapshotStage::Writing && self.snapshots.last_held_write().is_some();
        self.snapshot_turns = SnapshotTurns { stage, granted, is_overloaded, holds_log };
        self.snapshots.has_collided |= stage == SnapshotStage::Writing && voters.collides(self.id(), &[]);

        // Other nodes can fail or leave without a further report, so the next turn looks again.
        self.records.has_snapshot_news = voters.all.iter().any(|it| it.stage != SnapshotStage::Idle);

        let writing: Vec<NodeId> = voters.in_stage(SnapshotStage::Writing).collect();
        // If the other voters form a majority, no request waits long enough for this to matter.
        let are_commits_delayed = self.leads() && writing.iter().any(|id| self.holds_log(now, *id));
        set_commits_delayed(&mut self.replica, are_commits_delayed);
        set_busy_disks(&mut self.replica, writing);

        if is_overloaded && !was_overloaded && stage == SnapshotStage::Idle && self.has_voter(self.id()) {
            self.snapshots.join_others();
        }
        if stage == SnapshotStage::Waiting && self.may_begin_snapshot(peers) {
            self.snapshots.has_turn = true;
            self.has_new_requests = true;
        }
    }

    /// Whether the log of this voter waits for its snapshot. The report of a silent node may be outdated.
    fn holds_log(&self, now: Instant, id: NodeId) -> bool {
        if id == self.id() {
            return self.snapshot_turns.holds_log;
        }
        self.records.snapshot_turns(id).is_some_and(|it| it.holds_log) && !self.has_stopped_replying(now, id)
    }

    fn voters_with_stages(&self, now: Instant, own_stage: SnapshotStage, peers: &Peers) -> Vec<Voter> {
        let voters = self.membership().members().iter().filter(|it| !it.role.is_learner());
        let describe = |id| {
            if id == self.id() {
                let is_available = !self.is_disk_full && !self.replica.is_disk_stalled(now);
                return Voter { id, stage: own_stage, is_available };
            }
            let stage = self.records.snapshot_turns(id).map(|it| it.stage).unwrap_or_default();
            Voter { id, stage, is_available: self.is_other_voter_available(now, id, peers) }
        };
        voters.map(|it| describe(it.id)).collect()
    }

    fn is_other_voter_available(&self, now: Instant, id: NodeId, peers: &Peers) -> bool {
        let is_reachable = peers.is_connected(id) && !self.has_stopped_replying(now, id);
        let has_working_disk = !self.has_full_disk(id)
            && self.records.with_stalled_disk(now, self.pending.timeout).all(|it| it != id);
        // A follower that lacks entries of the leader's snapshot needs long to catch up. Only a leader knows.
        let keeps_up = self.replica.matched(id).is_none_or(|it| it >= self.status().snapshot);

        is_reachable && has_working_disk && keeps_up && self.records.condition_of(id) == Condition::Serving
    }

    /// Whether this node has the turn, or needs none: it does not vote, or no leader can grant one.
    fn may_begin_snapshot(&self, peers: &Peers) -> bool {
        let own = self.id();
        let turns = match self.status().leader {
            Some(leader) if leader == own => Some(&self.snapshot_turns),
            Some(leader) if peers.supports(leader, Rule::SnapshotTurns) => {
                self.records.snapshot_turns(leader)
            }
            _ => None,
        };
        !self.has_voter(own) || turns.is_none_or(|it| it.granted.contains(&own))
    }
}
