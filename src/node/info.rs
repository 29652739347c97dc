//! The state of a node, for commands such as INFO and for its operator.

use std::rc::Rc;
use std::sync::Arc;

use quorate_base::time::{Instant, Now};
use quorate_commands::{ClientsInfo, ClockInfo, KeyspaceInfo, Link, NodeInfo, PersistenceInfo};
use quorate_raft::Status;

use crate::Node;
use crate::clock_check::WallClocks;
use crate::leader_history::FormerLeader;
use crate::notice::{LeaderLoss, Notice};

impl Node {
    /// If the leader or the term has changed, reports this to subscribers, in the statistics, and to the
    /// operator.
    pub(super) fn note_leader(&mut self, now: Now) {
        let status = self.group.replica.status();
        let last = std::mem::replace(&mut self.leaders.last_status, status);
        if (last.leader, last.term) == (status.leader, status.term) || self.is_removed {
            return;
        }
        self.announce_leader(now, status);
        let Node { leaders, peers, group, .. } = self;
        let change = leaders.record_change(now.wall, status, |previous| FormerLeader {
            is_this_node: previous == group.id(),
            is_connected: peers.is_connected(previous),
            is_disk_full: group.has_full_disk(previous),
        });
        change.into_iter().for_each(|change| self.clients.statistics.borrow_mut().leader_changed(change));
        let Status { term, .. } = status;
        let cause = if term > last.term { LeaderLoss::Election(term) } else { LeaderLoss::Timeout };
        self.notices.extend(match (last.leader, status.leader) {
            (_, Some(leader)) if leader == self.id => Some(Notice::BecameLeader { term }),
            (_, Some(leader)) => Some(Notice::NewLeader { leader, term }),
            (Some(leader), None) if leader == self.id => Some(Notice::SteppedDown { cause }),
            (Some(leader), None) => Some(Notice::LostLeader { leader, cause }),
            (None, None) => None,
        });
    }

    /// On a leader, measures the time from appending an entry to its commit. This is a sample: the next entry
    /// is measured only after the last one was committed.
    pub(super) fn measure_commit(&mut self, now: Instant) {
        let status = self.group.replica.status();
        let uncommitted = &mut self.leaders.uncommitted;
        if status.leader != Some(self.id) {
            *uncommitted = None;
        } else if let Some((index, since)) = *uncommitted {
            if index <= status.commit.0 {
                self.clients.statistics.borrow_mut().commits.record((now - since).0, 1);
                *uncommitted = None;
            }
        } else if status.last.index > status.commit {
            *uncommitted = Some((status.last.index.0, now));
        }
    }

    /// The clock of this machine, and the time on which most nodes agree.
    pub(super) fn wall_clocks(&self, now: Now) -> WallClocks {
        WallClocks { own: now.wall, agreed: self.group.replica.agreed_wall(now) }
    }

    /// The state of this node, for commands such as INFO.
    pub(super) fn info(&self, now: Now) -> NodeInfo {
        let clocks = self.wall_clocks(now);
        let others = self.members.iter().map(|member| member.id).filter(|id| *id != self.id);
        let links = others.map(|to| Link {
            to,
            is_connected: self.peers.is_connected(to) && !self.group.has_stopped_replying(now.monotonic, to),
            has_full_disk: self.group.has_full_disk(to),
            matched: self.group.replica.matched(to),
        });
        let databases = self.group.replica.store().databases();
        NodeInfo {
            id: self.id,
            cluster: Arc::clone(&self.peers.cluster_name),
            cluster_id: self.peers.cluster(),
            members: Arc::clone(&self.members),
            members_for_tls: Arc::clone(&self.members_for_tls),
            links: links.collect(),
            is_removed: self.is_removed,
            status: self.group.replica.status(),
            clients: ClientsInfo {
                connected: self.clients.len(),
                connected_max: self.clients.limit,
                blocked: self.group.blocked.len() + self.clients.paused.len() + self.clients.delayed.len(),
                value_bytes_max: self.clients.value_bytes_max(),
            },
            now: now.monotonic,
            clock: ClockInfo {
                time: clocks.time(),
                microseconds: self.fine_clock.microseconds,
                ahead: clocks.ahead(),
                is_ignored: clocks.is_ignored(),
            },
            process: self.process,
            modes: Rc::clone(&self.clients.modes),
            persistence: PersistenceInfo {
                is_disk_full: self.group.is_disk_full,
                log_bytes: self.log_bytes,
                snapshot_bytes: self.group.snapshots.last_bytes(),
                is_taking_snapshot: self.group.snapshots.is_in_progress(),
                last_save: self.last_save,
                has_failed_to_save: self.group.snapshots.has_failed(),
            },
            keyspace: KeyspaceInfo {
                databases: databases.stored().collect(),
                memory: databases.memory(),
                memory_limit: self.group.replica.memory_limit(),
                key_counts: self.clients.statistics.borrow().key_counts(databases),
            },
            statistics: Rc::clone(&self.clients.statistics),
            subscriptions: Rc::clone(&self.clients.subscriptions),
            tracking: Rc::clone(&self.clients.tracking),
            users: Arc::clone(self.group.replica.store().users()),
            awaits_password: self.awaits_password(),
            denials: Arc::clone(&self.denials),
            version: self.group.replica.store().version(),
            events: self.group.replica.store().events(),
        }
    }
}
