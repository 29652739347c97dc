//! The state of a node, for commands such as INFO and for the monitor.

use std::rc::Rc;
use std::sync::Arc;

use quorate_base::budget::MemoryUse;
use quorate_base::time::Now;
use quorate_commands::{
    ClientsInfo, ClockInfo, DenialLog, KeyspaceInfo, Link, NodeInfo, PersistenceInfo, SharedModes,
    SharedStatistics, SharedSubscriptions, SharedTracking, show_empty_shard, show_group,
};
use serde::{Deserialize, Serialize};

use crate::disk::backup::CompletedBackup;
use crate::peers::clock_check::WallClocks;
use crate::ports::view::ClusterView;

/// The part of the state of a node that belongs to the Redis port, which keeps it up to date.
#[derive(Clone, Debug)]
pub struct ClientsState {
    /// The numbers of clients. `blocked` lacks those that wait for an element: the group counts them.
    pub counts: ClientsInfo,
    /// CLIENT PAUSE and MONITOR.
    pub modes: SharedModes,
    /// Counters and latencies. The other parts of the node add theirs.
    pub statistics: SharedStatistics,
    /// The channels of subscribers.
    pub subscriptions: SharedSubscriptions,
    /// The keys that clients have cached.
    pub tracking: SharedTracking,
    /// The latest denied requests.
    pub denials: Arc<DenialLog>,
}

/// What the etcd port of a node publishes for the dashboard.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EtcdCounts {
    /// The connections to this node.
    pub connections: usize,
    /// The watches on these connections.
    pub watches: usize,
    /// The leases of the cluster.
    pub leases: usize,
    /// The keys of the etcd API.
    pub keys: usize,
    /// Their revision; `None` before the first request.
    pub revision: Option<u64>,
}

impl ClusterView<'_> {
    /// Sets the result of [`ClusterView::etcd_counts`].
    pub fn publish_etcd_counts(&mut self, counts: Option<EtcdCounts>) {
        self.shared.etcd_counts = counts;
    }

    /// What the etcd port has last published; `None` if this node does not serve that API.
    pub fn etcd_counts(&self) -> Option<EtcdCounts> {
        self.shared.etcd_counts
    }

    /// The latest backup of the cluster that a client has verified.
    pub fn last_backup(&self) -> Option<CompletedBackup> {
        let last = quorate_store::BackupState::of(self.store()).last?;
        Some(CompletedBackup { at: last.at, bytes: last.bytes })
    }

    /// The clock of this machine, and the time on which most nodes agree.
    pub fn wall_clocks(&self, now: Now) -> WallClocks {
        WallClocks { own: now.wall, agreed: self.group.replica.agreed_wall(now) }
    }

    /// Updates the microseconds in [`ClusterView::info`]. Called before clients can ask for the time.
    pub fn update_clock(&mut self, now: Now) {
        let time = self.wall_clocks(now).time();
        self.shared.fine_clock.update(now.monotonic, time);
    }

    /// Updates the numbers of clients in [`ClusterView::info`].
    pub fn count_clients(&mut self, counts: ClientsInfo) {
        self.shared.clients.counts = counts;
    }

    fn keyspace_info(&self) -> KeyspaceInfo {
        let clients = &self.shared.clients;
        let databases = self.store().databases();
        KeyspaceInfo {
            databases: databases.stored().collect(),
            times_to_live: databases.average_times_to_live().collect(),
            expiring_hashes: databases.expiring_hashes().collect(),
            expired_fields: databases.expired_fields(),
            scripts: self.group.replica.store().scripts().usage().0,
            memory: databases.memory(),
            memory_limit: self.group.replica.memory_limit(),
            configured_limit: self.group.replica.configured_memory_limit(),
            settings: *self.store().databases().settings(),
            capacity: self.group.replica.memory_capacity(),
            disk_capacity: self.group.replica.disk_capacity(),
            key_counts: clients.statistics.borrow().key_counts(databases),
        }
    }

    /// The state of this node, for commands such as INFO. It is collected anew in each call, from the parts
    /// that own it.
    ///
    /// The first statements copy some facts into the statistics, which the result shares by reference. A
    /// *link* is what this node knows about another member. `clients.counts` lacks the clients that wait for
    /// an element, as in BLPOP, because the group counts those.
    pub fn info(&self, now: Now) -> NodeInfo {
        let clients = &self.shared.clients;
        // These facts are shown with the statistics, which the result shares.
        clients.statistics.borrow().set_archive(self.store().archive());
        show_empty_shard(&clients.statistics.borrow(), self.group.is_empty_shard());
        show_group(
            &clients.statistics.borrow(),
            now.monotonic,
            self.group.is_loading(self.peers),
            self.group.snapshots.times,
            self.store(),
        );
        let clocks = self.wall_clocks(now);
        let others = self.shared.members.iter().map(|member| member.id).filter(|id| *id != self.id());
        let links = others.map(|to| Link {
            to,
            is_connected: self.peers.is_connected(to) && !self.group.has_stopped_replying(now.monotonic, to),
            has_full_disk: self.group.has_full_disk(to),
            condition: self.group.records.condition_of(to),
            matched: self.group.replica.matched(to),
        });
        NodeInfo {
            id: self.id(),
            cluster: Arc::clone(&self.peers.cluster_name),
            cluster_id: self.cluster_id(),
            bootstrap_id: self.peers.cluster(),
            members: Arc::clone(&self.shared.members),
            members_for_tls: Arc::clone(&self.shared.members_for_tls),
            links: links.collect(),
            is_removed: self.shared.is_removed,
            status: self.group.replica.status(),
            health: self.group.health(),
            memory: MemoryUse::of_pool(self.budget(), self.pool()),
            clients: ClientsInfo {
                blocked: clients.counts.blocked + self.group.pending.blocked_count(),
                ..clients.counts
            },
            now: now.monotonic,
            clock: ClockInfo {
                time: clocks.time(),
                microseconds: self.shared.fine_clock.microseconds,
                ahead: clocks.ahead(),
                is_ignored: clocks.is_ignored(),
            },
            process: self.shared.process,
            modes: Rc::clone(&clients.modes),
            persistence: PersistenceInfo {
                is_disk_full: self.group.is_disk_full,
                log_bytes: self.shared.log_bytes,
                snapshot_bytes: self.group.snapshots.last_bytes(),
                is_taking_snapshot: self.group.snapshots.is_in_progress(),
                last_save: self.shared.last_save,
                has_failed_to_save: self.group.snapshots.has_failed(),
                is_archived: self.group.archives.is_in_use(now.monotonic),
            },
            keyspace: self.keyspace_info(),
            statistics: Rc::clone(&clients.statistics),
            subscriptions: Rc::clone(&clients.subscriptions),
            tracking: Rc::clone(&clients.tracking),
            users: Arc::clone(self.group.replica.store().users()),
            awaits_password: self.awaits_password(),
            lacks_users: self.lacks_users(),
            denials: Arc::clone(&clients.denials),
            version: self.group.replica.store().version(),
            events: self.group.replica.store().events(),
            script_steps_max: self.group.replica.store().script_steps_max(),
            once_bytes_max: self.group.replica.store().once_bytes_max(),
            stream_node_max_entries: self.store().databases().settings().stream_node_max_entries(),
            shard: self.store().shard().cloned(),
        }
    }
}
