//! The report of a node: its state for the dashboard.
//!
//! Reports are sent as JSON, so that nodes of different releases understand each other. Fields that earlier
//! releases do not send are options, so that the dashboard shows no data for them instead of zeros.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_base::budget::MemoryUse;
use quorate_commands::{LeaderChange, NodeInfo, SlowCommand};
use quorate_group::{ClusterView, EtcdCounts};
use serde::{Deserialize, Serialize};

use crate::busiest::CommandReport;
use crate::history::Sample;

/// Longest report in bytes. Longer ones are ignored.
const REPORT_BYTES_MAX: usize = 64 << 10;

/// Maximum number of slow commands in a report.
const SLOW_COMMANDS: usize = 10;

/// Maximum length of a slow command in a report. The rest is cut off.
const COMMAND_CHARACTERS: usize = 200;

/// Maximum length of a key, or of the name of a client or a consumer group. The rest is cut off.
const NAME_BYTES: usize = 100;

/// The state of a node. Sizes are in bytes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    pub(super) node: u16,
    version: String,
    role: String,
    term: u64,
    members: Vec<MemberReport>,
    /// See [`MemberHealth`](quorate_commands::MemberHealth).
    missing_members: Vec<u16>,
    foreign_nodes: Vec<u16>,
    is_superseded: bool,
    tolerated_failures: Option<usize>,
    /// On the leader: how many entries each follower lacks.
    lags: BTreeMap<u16, u64>,
    /// Milliseconds since 1970.
    time: u64,
    /// Seconds since the start.
    uptime: u64,
    /// The process id, which tells whether the node was restarted.
    started: u32,
    clients: usize,
    keys: usize,
    memory: u64,
    log_bytes: u64,
    snapshot_bytes: u64,
    disk_size: u64,
    disk_free: u64,
    is_disk_full: bool,
    /// Whether the node uses its data. Empty for earlier releases.
    condition: String,
    /// How much memory of keys the smallest voter can hold.
    capacity: u64,
    /// The number of commands since the start.
    commands: u64,
    commands_per_second: u64,
    /// Requests by latency: the buckets of a [`Histogram`](quorate_base::histogram::Histogram).
    reads: Vec<u64>,
    writes: Vec<u64>,
    /// Writes to the log, by the time until they are synced.
    syncs: Vec<u64>,
    pub(super) slow: Vec<SlowReport>,
    changes: Vec<ChangeReport>,
    cluster: Option<String>,
    cluster_version: Option<u16>,
    clients_limit: Option<usize>,
    key_memory: Option<MemoryReport>,
    budget: Option<BudgetReport>,
    /// The latest verified backup of the cluster; empty if there is none. Releases up to 0.7.0 report the
    /// latest snapshot that was read from them.
    backups: Option<Vec<BackupReport>>,
    etcd: Option<EtcdCounts>,
    /// With `leases`: whether the node holds one, and its numbers of local and remote reads.
    lease: Option<(bool, u64, u64)>,
    /// The URL of the node's dashboard.
    pub(super) url: Option<String>,
    pub(super) busiest: Option<Vec<CommandReport>>,
    /// The oldest sample first.
    pub(super) history: Option<Vec<Sample>>,
}

/// The memory of the keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct MemoryReport {
    used: usize,
    /// `None` if there is no limit.
    limit: Option<u64>,
    policy: String,
    evicted_keys: u64,
}

/// The memory that the process may use, and what each consumer uses and may use of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct BudgetReport {
    total: u64,
    consumers: BTreeMap<String, (usize, usize)>,
}

impl From<MemoryUse> for BudgetReport {
    fn from(memory: MemoryUse) -> BudgetReport {
        let consumers = memory.consumers().map(|it| (it.name.to_owned(), (it.used, it.share)));
        BudgetReport { total: memory.budget.total(), consumers: consumers.collect() }
    }
}

/// A backup: when it was completed, in milliseconds since 1970, and the size of its snapshot.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct BackupReport {
    at: u64,
    bytes: u64,
}

/// A member of the cluster, as the node of the report sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct MemberReport {
    id: u16,
    role: String,
    address: String,
    client_address: Option<String>,
}

/// A slow command: when it was executed, in milliseconds since 1970, and its duration in microseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SlowReport {
    at: u64,
    micros: u64,
    command: String,
    /// The name of the client, or else its address.
    client: Option<String>,
}

/// A change of the leader; see [`LeaderChange`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct ChangeReport {
    at: u64,
    term: u64,
    leader: u16,
    cause: String,
    is_first: bool,
}

impl From<&SlowCommand> for SlowReport {
    fn from(slow: &SlowCommand) -> SlowReport {
        let words: Vec<String> = slow.words.iter().map(|word| word.escape_ascii().to_string()).collect();
        let command = words.join(" ").chars().take(COMMAND_CHARACTERS).collect();
        let client = printable(if slow.name.is_empty() { slow.address.as_bytes() } else { &slow.name });
        SlowReport { at: slow.at.0, micros: slow.duration.0, command, client: Some(client) }
    }
}

impl From<&LeaderChange> for ChangeReport {
    fn from(change: &LeaderChange) -> ChangeReport {
        let LeaderChange { at, term, leader, cause, is_first } = change;
        ChangeReport { at: at.0, term: term.0, leader: leader.0, cause: cause.clone(), is_first: *is_first }
    }
}

impl Report {
    /// The report of this node, without its history and its busiest commands.
    pub(super) fn new(node: &NodeInfo, cluster: &ClusterView<'_>) -> Report {
        let (statistics, process) = (node.statistics.borrow(), (node.process.info)());
        let members = node.members.iter().map(|member| MemberReport {
            id: member.id.0,
            role: member.role().to_owned(),
            address: member.address.clone(),
            client_address: Some(member.client_address.to_string()).filter(|address| !address.is_empty()),
        });
        let mut slow: Vec<&SlowCommand> = statistics.slow_log.entries().collect();
        slow.sort_by_key(|entry| Reverse(entry.duration));
        let backup =
            cluster.last_backup().map(|backup| BackupReport { at: backup.at.0, bytes: backup.bytes });
        Report {
            node: node.id.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            role: node.role().to_owned(),
            term: node.status.term.0,
            members: members.collect(),
            missing_members: statistics.members.missing.iter().map(|id| id.0).collect(),
            foreign_nodes: statistics.members.foreign.iter().map(|id| id.0).collect(),
            is_superseded: statistics.members.is_superseded,
            tolerated_failures: node.tolerated_failures(),
            lags: node.lags().map(|(id, lag)| (id.0, lag)).collect(),
            time: node.clock.time.0,
            uptime: process.uptime,
            started: process.id,
            clients: node.clients.connected,
            keys: node.keys(),
            memory: process.resident,
            log_bytes: node.persistence.log_bytes,
            snapshot_bytes: node.persistence.snapshot_bytes,
            disk_size: process.disk.0,
            disk_free: process.disk.1,
            is_disk_full: node.persistence.is_disk_full,
            condition: node.health.condition.name().to_owned(),
            capacity: node.keyspace.capacity,
            commands: statistics.total_commands,
            commands_per_second: statistics.commands_per_second(node.now),
            reads: statistics.reads.counts().to_vec(),
            writes: statistics.writes.counts().to_vec(),
            syncs: statistics.syncs.counts().to_vec(),
            slow: slow.into_iter().take(SLOW_COMMANDS).map(SlowReport::from).collect(),
            changes: statistics.last_leader_changes.iter().map(ChangeReport::from).collect(),
            cluster: Some(node.cluster.to_string()),
            cluster_version: Some(node.version.0),
            clients_limit: Some(node.clients.connected_max),
            key_memory: Some(MemoryReport {
                used: node.keyspace.memory,
                limit: Some(node.keyspace.memory_limit.bytes).filter(|bytes| *bytes > 0),
                policy: node.keyspace.memory_limit.policy.name().to_owned(),
                evicted_keys: node.keyspace.key_counts.evicted,
            }),
            lease: statistics.leases.as_ref().map(|it| (it.is_held, it.local_reads, it.remote_reads)),
            budget: Some(node.memory.into()),
            backups: Some(backup.into_iter().collect()),
            etcd: cluster.etcd_counts(),
            url: None,
            busiest: None,
            history: None,
        }
    }

    /// The report for another node. Older samples are omitted if it would be too long.
    pub(super) fn into_message(mut self) -> String {
        loop {
            let text = serde_json::to_string(&self).expect("a report has only texts and numbers");
            match &mut self.history {
                Some(samples) if text.len() > REPORT_BYTES_MAX && !samples.is_empty() => {
                    samples.drain(..samples.len().div_ceil(2));
                }
                _ => return text,
            }
        }
    }

    /// The report of another node; `None` if it is too long or invalid.
    pub(super) fn from_message(text: &str) -> Option<Report> {
        (text.len() <= REPORT_BYTES_MAX).then(|| serde_json::from_str(text).ok())?
    }
}

/// The beginning of a key or a name, in printable ASCII.
pub(super) fn printable(name: &[u8]) -> String {
    let dots = if name.len() > NAME_BYTES { "..." } else { "" };
    format!("{}{dots}", name[..name.len().min(NAME_BYTES)].escape_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_that_an_earlier_release_lacks_are_null() {
        let report =
            Report::from_message(r#"{"node":2,"keys":7,"members":[{"id":2}]}"#).expect("it is valid");
        let json = serde_json::to_value(report).expect("it is valid");
        for field in ["history", "busiest", "key_memory", "budget", "backups", "etcd", "clients_limit"] {
            assert_eq!(json.get(field), Some(&serde_json::Value::Null), "{field}");
        }
        assert_eq!(json["keys"], 7);
    }

    #[test]
    fn a_report_that_is_too_long_loses_its_oldest_samples() {
        let history = (0..5_000).map(|at| Sample { at, ..Sample::default() }).collect();
        let message = Report { history: Some(history), ..Report::default() }.into_message();
        let history = Report::from_message(&message).and_then(|report| report.history).expect("it fits");
        assert!(history[0].at > 0);
        assert_eq!(history.last().map(|sample| sample.at), Some(4_999));
    }
}
