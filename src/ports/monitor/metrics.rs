//! The metrics of a node in the text format of Prometheus.
//!
//! Names follow the conventions of Prometheus: base units, `_total` for counters, and the standard names for
//! the process. docs/monitoring.md lists them.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};

use quorate_base::budget::MemoryUse;
use quorate_base::histogram::Histogram;
use quorate_commands::{
    Condition, FileHealth, KeyCounts, MemberHealth, NodeHealth, NodeInfo, ProcessInfo, ShardCounts,
    Statistics,
};
use quorate_store::shards::Shard;
use quorate_store::{ArchiveState, BackupState};
use quorate_wire::http::{Response, Status};

/// The response to a request for the metrics.
pub(super) fn response(node: &NodeInfo) -> Response {
    let (mut metrics, statistics, process) =
        (Metrics::default(), node.statistics.borrow(), (node.process.info)());
    metrics.raft(node, &statistics);
    metrics.requests(&statistics);
    metrics.clients(node, &statistics);
    metrics.storage(node, process);
    statistics.archive().into_iter().for_each(|state| metrics.archive(state, node));
    metrics.backups(quorate_commands::backup_reports(node));
    node.shard.iter().for_each(|shard| metrics.shard(shard));
    metrics.process(process);
    let content_type = "text/plain; version=0.0.4; charset=utf-8";
    Response { status: Status::Ok, content_type, headers: "", body: metrics.0.into_bytes().into() }
}

#[derive(Default)]
struct Metrics(String);

impl Metrics {
    /// Begins a metric with its help text and its type.
    fn begin(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a string cannot fail.
        let _ = write!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
    }

    /// Adds a sample. `labels` are in braces, or empty.
    fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        let _ = writeln!(self.0, "{name}{labels} {value}");
    }

    fn gauge(&mut self, name: &str, value: impl Display, help: &str) {
        self.begin(name, "gauge", help);
        self.sample(name, "", value);
    }

    fn counter(&mut self, name: &str, value: impl Display, help: &str) {
        self.begin(name, "counter", help);
        self.sample(name, "", value);
    }

    /// Adds the samples of a histogram. `label` is empty, or a label with a comma at its end, such as
    /// `kind="read",`.
    fn histogram(&mut self, name: &str, label: &str, histogram: &Histogram) {
        let count = histogram.count();
        for (limit, count) in histogram.cumulative().filter(|(limit, _)| *limit >= SHORTEST_LIMIT) {
            self.sample(&format!("{name}_bucket"), &format!("{{{label}le=\"{}\"}}", seconds(limit)), count);
        }
        self.sample(&format!("{name}_bucket"), &format!("{{{label}le=\"+Inf\"}}"), count);
        let labels = label.strip_suffix(',').map_or(String::new(), |label| format!("{{{label}}}"));
        self.sample(&format!("{name}_sum"), &labels, seconds(histogram.sum()));
        self.sample(&format!("{name}_count"), &labels, count);
    }

    fn raft(&mut self, node: &NodeInfo, statistics: &Statistics) {
        let status = node.status;
        self.gauge("quorate_is_leader", u8::from(node.is_leader()), "Whether this node is the leader.");
        let has_leader = u8::from(status.leader.is_some());
        self.gauge("quorate_has_leader", has_leader, "Whether this node knows a leader.");
        self.gauge("quorate_term", status.term.0, "The current Raft term.");
        let help = "How often this node has learned of a new leader or term.";
        self.counter("quorate_leader_changes_total", statistics.leader_changes, help);
        self.gauge("quorate_commit_index", status.commit.0, "The last committed log entry.");
        self.gauge(
            "quorate_applied_index",
            status.applied.0,
            "The last log entry that this node has executed.",
        );
        if let Some(count) = node.tolerated_failures() {
            let help = "How many more voters can fail before writes are impossible, as this node sees it.";
            self.gauge("quorate_tolerated_failures", count, help);
        }
        let voters = node.members.iter().filter(|member| !member.role.is_learner()).count();
        self.gauge("quorate_voters", voters, "Members with a vote.");
        let wanted = node.members.iter().filter(|member| member.role() != "learner").count();
        let help = "Voters, staging members and missing nodes.";
        self.gauge("quorate_wanted_voters", wanted + statistics.members.missing.len(), help);
        let help = "Whether the clock of this machine differs from most others, and is ignored.";
        self.gauge("quorate_clock_ignored", u8::from(node.clock.is_ignored), help);
        let help = "Whether this node can send to another member and, if it is the leader, gets replies.";
        self.begin("quorate_peer_connected", "gauge", help);
        for link in &node.links {
            let labels = format!("{{peer=\"{}\"}}", link.to.0);
            self.sample("quorate_peer_connected", &labels, u8::from(link.is_connected));
        }
        self.begin(
            "quorate_follower_lag_entries",
            "gauge",
            "On the leader: log entries that a follower lacks.",
        );
        for (follower, lag) in node.lags() {
            self.sample("quorate_follower_lag_entries", &format!("{{follower=\"{}\"}}", follower.0), lag);
        }
        let name = "quorate_replication_duration_seconds";
        let help = "On the leader: time from appending an entry until a majority has stored it (sampled).";
        self.begin(name, "histogram", help);
        self.histogram(name, "", &statistics.commits);
        self.health(node.health);
        self.files(node.statistics.borrow().files);
        self.members(&statistics.members);
    }

    fn members(&mut self, members: &MemberHealth) {
        let help = "Nodes that should be voters, but are not members.";
        self.gauge("quorate_missing_members", members.missing.len(), help);
        let help = "Nodes at addresses of this cluster that run with the data of another cluster.";
        self.gauge("quorate_foreign_nodes", members.foreign.len(), help);
        let help = "Whether this node has yielded to another cluster.";
        self.gauge("quorate_superseded", u8::from(members.is_superseded), help);
    }

    fn health(&mut self, health: NodeHealth) {
        let name = "quorate_data_unusable";
        self.begin(name, "gauge", "Whether this node does not use its data, by reason.");
        for condition in [Condition::Disputed, Condition::Diverged, Condition::Failed] {
            let labels = format!("{{reason=\"{}\"}}", condition.name());
            self.sample(name, &labels, u8::from(health.condition == condition));
        }
        let help = "The last log entry after which this node has seen a majority with the same data.";
        self.gauge("quorate_compared_index", health.compared.0, help);
        let help = "How often a snapshot has replaced unusable data of this node.";
        self.counter("quorate_repairs_total", health.repairs, help);
        let help = "Requests and log entries that this node could not execute, because of a bug.";
        self.counter("quorate_command_panics_total", health.panics, help);
        self.counter(
            "quorate_skipped_entries_total",
            health.skips,
            "Log entries that no voter could execute.",
        );
    }

    fn files(&mut self, files: FileHealth) {
        let help = "Whether the log or a snapshot is damaged, and not repaired yet.";
        self.gauge("quorate_files_damaged", u8::from(files.is_damaged || files.lacks_entries), help);
        self.counter("quorate_file_damages_total", files.damages, "How often damage was found in the files.");
        self.counter("quorate_file_checks_total", files.checks, "How often all files were verified.");
    }

    fn requests(&mut self, statistics: &Statistics) {
        let mut families = BTreeMap::new();
        for (command, latencies) in statistics.commands() {
            *families.entry(command.group).or_insert(0) += latencies.count();
        }
        self.begin("quorate_commands_total", "counter", "Commands of clients, by family.");
        for (family, count) in families {
            self.sample("quorate_commands_total", &format!("{{family=\"{family}\"}}"), count);
        }
        let name = "quorate_request_duration_seconds";
        self.begin(
            name,
            "histogram",
            "Time until the reply to the commands that a client has sent together.",
        );
        self.histogram(name, "kind=\"read\",", &statistics.reads);
        self.histogram(name, "kind=\"write\",", &statistics.writes);
        self.counter("quorate_error_replies_total", statistics.total_errors, "Error replies to clients.");
        let help = "Rejected connections and requests, by reason.";
        self.begin("quorate_rejections_total", "counter", help);
        for (reason, count) in statistics.rejections() {
            self.sample("quorate_rejections_total", &format!("{{reason=\"{reason}\"}}"), count);
        }
        let help = "What was refused for lack of memory or disk space, by kind.";
        self.begin("quorate_refusals_total", "counter", help);
        for (kind, count) in statistics.refusals.counts() {
            self.sample("quorate_refusals_total", &format!("{{kind=\"{kind}\"}}"), count);
        }
    }

    fn clients(&mut self, node: &NodeInfo, statistics: &Statistics) {
        self.gauge("quorate_clients", node.clients.connected, "Connected clients.");
        self.gauge("quorate_clients_limit", node.clients.connected_max, "The limit for connected clients.");
        let help = "Accepted client connections.";
        self.counter("quorate_client_connections_total", statistics.connections, help);
        let help = "Bytes received from clients.";
        self.counter("quorate_client_received_bytes_total", statistics.input_bytes, help);
        self.counter("quorate_client_sent_bytes_total", statistics.output_bytes, "Bytes sent to clients.");
    }

    fn storage(&mut self, node: &NodeInfo, process: ProcessInfo) {
        self.gauge("quorate_keys", node.keys(), "Keys in the store of this node.");
        self.gauge(
            "quorate_memory_used_bytes",
            node.keyspace.memory,
            "Memory of the keys, which maxmemory limits.",
        );
        let help = "The limit for the memory of the keys (maxmemory); 0 without one.";
        self.gauge("quorate_memory_limit_bytes", node.keyspace.memory_limit.bytes, help);
        let help = "How much memory of keys the smallest voter can hold.";
        self.gauge("quorate_memory_capacity_bytes", node.keyspace.capacity, help);
        let help = "How much memory of keys the disks of a majority can hold. Writes are refused above it.";
        self.gauge("quorate_disk_capacity_bytes", node.keyspace.disk_capacity, help);
        self.budget(node.memory);
        let help = "Keys that were evicted because the memory limit was exceeded.";
        self.counter("quorate_evicted_keys_total", node.keyspace.key_counts.evicted, help);
        let help = "Keys that were deleted because they had expired.";
        self.counter("quorate_expired_keys_total", node.keyspace.key_counts.expired, help);
        let KeyCounts { hits, misses, .. } = node.keyspace.key_counts;
        self.counter("quorate_keyspace_hits_total", hits, "Keys that reads on this node have found.");
        self.counter("quorate_keyspace_misses_total", misses, "Keys that reads on this node have not found.");
        self.gauge("quorate_log_size_bytes", node.persistence.log_bytes, "Size of the log on the disk.");
        self.gauge(
            "quorate_snapshot_size_bytes",
            node.persistence.snapshot_bytes,
            "Size of the last snapshot.",
        );
        let (size, free) = process.disk;
        self.gauge("quorate_disk_size_bytes", size, "Size of the file system with the data directory.");
        self.gauge("quorate_disk_free_bytes", free, "Free space in the file system with the data directory.");
        let help = "Whether this node cannot store writes because its disk is full.";
        self.gauge("quorate_disk_full", u8::from(node.persistence.is_disk_full), help);
        let (name, help) =
            ("quorate_fsync_duration_seconds", "Time to write a batch to the log and sync it.");
        self.begin(name, "histogram", help);
        self.histogram(name, "", &node.statistics.borrow().syncs);
    }

    fn archive(&mut self, state: ArchiveState, node: &NodeInfo) {
        let help = "Time since the latest moment that can be restored from the archive.";
        self.gauge("quorate_archive_age_seconds", state.age(node.clock.time), help);
        let help = "When a file of the archive was last found damaged or missing, since 1970; 0 if never.";
        self.gauge("quorate_archive_damage_timestamp_seconds", state.damaged_at.0 / 1_000, help);
    }

    fn backups(&mut self, state: BackupState) {
        if let Some(last) = state.last {
            let help = "When a backup was last verified, since 1970.";
            self.gauge("quorate_backup_timestamp_seconds", last.at.0 / 1_000, help);
        }
        if let Some(due) = state.due() {
            let help = "When the next backup must be verified, according to --alert-after, since 1970.";
            self.gauge("quorate_backup_due_timestamp_seconds", due.0 / 1_000, help);
        }
    }

    fn budget(&mut self, memory: MemoryUse) {
        let help = "How much memory the process may use; 0 if that is unknown.";
        self.gauge("quorate_memory_budget_bytes", memory.budget.total(), help);
        let label = |name: &str| format!("{{consumer=\"{name}\"}}");
        let name = "quorate_memory_consumer_used_bytes";
        self.begin(name, "gauge", "Memory beside that of the keys, by consumer.");
        memory.consumers().for_each(|consumer| self.sample(name, &label(consumer.name), consumer.used));
        let name = "quorate_memory_consumer_share_bytes";
        self.begin(name, "gauge", "How much memory each consumer may use at present.");
        memory.consumers().for_each(|consumer| self.sample(name, &label(consumer.name), consumer.share));
    }

    fn shard(&mut self, shard: &Shard) {
        let ShardCounts { shards, owned, planned, sealed, arriving, .. } = ShardCounts::of(shard);
        self.begin("quorate_shard_info", "gauge", "The shard of this node.");
        self.sample("quorate_shard_info", &format!("{{shard=\"{}\"}}", shard.id), 1);
        self.gauge("quorate_shards", shards, "The shards that this one knows, including itself.");
        self.begin("quorate_shard_slots", "gauge", "The hash slots of this shard, by state.");
        let states = [("owned", owned), ("planned", planned), ("sealed", sealed), ("arriving", arriving)];
        for (state, count) in states {
            self.sample("quorate_shard_slots", &format!("{{state=\"{state}\"}}"), count);
        }
        let help = "Whether something keeps this shard from moving slots or from reaching other shards.";
        self.gauge("quorate_shard_problem", u8::from(!shard.problem.is_empty()), help);
    }

    fn process(&mut self, process: ProcessInfo) {
        self.begin("quorate_build_info", "gauge", "The version of this node.");
        self.sample("quorate_build_info", concat!("{version=\"", env!("CARGO_PKG_VERSION"), "\"}"), 1);
        let help = "Resident memory of the process.";
        self.gauge("process_resident_memory_bytes", process.resident, help);
        let (user, system) = process.cpu;
        let help = "Processor time of the process.";
        self.counter("process_cpu_seconds_total", seconds((user + system) * 1_000), help);
        let help = "When the process was started, since 1970.";
        self.gauge("process_start_time_seconds", process.started_at, help);
        if process.certificate_expires_at > 0 {
            let help = "When the TLS certificate of this node expires, since 1970.";
            self.gauge("quorate_certificate_expiry_timestamp_seconds", process.certificate_expires_at, help);
        }
    }
}

/// The upper limit of the first bucket of a histogram, in microseconds. That bucket counts all shorter
/// durations: finer buckets would only make the response longer.
const SHORTEST_LIMIT: u64 = 64;

/// Microseconds as seconds.
fn seconds(microseconds: u64) -> String {
    format!("{}.{:06}", microseconds / 1_000_000, microseconds % 1_000_000)
}
