//! The state of the whole cluster, for a dashboard that can reach only one node.
//!
//! When the dashboard sends a request, the node returns the latest reports of the other nodes, and requests
//! new ones for the next time. So the request does not wait, and no reports are sent while no dashboard is
//! open.
//!
//! Reports are sent as JSON, so that nodes of different releases understand each other.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{LeaderChange, NodeInfo, SlowCommand};
use quorate_group::ClusterView;
use quorate_raft::NodeId;
use quorate_wire::http::{Response, Status};
use serde::{Deserialize, Serialize};

/// The page that shows the reports.
pub(super) const DASHBOARD: Response = Response {
    status: Status::Ok,
    content_type: "text/html; charset=utf-8",
    headers: "Content-Security-Policy: default-src 'none'; script-src 'unsafe-inline'; \
              style-src 'unsafe-inline'; img-src data:; connect-src 'self'; frame-ancestors 'none'\r\n",
    body: std::borrow::Cow::Borrowed(include_bytes!("dashboard.html")),
};

/// The shortest time between two requests to the other nodes for reports.
const INTERVAL: Span = Span::milliseconds(500);

/// Older reports are dropped: their nodes do not answer any more.
const AGE_MAX: Span = Span::milliseconds(10_000);

/// Longest report in bytes. Longer ones are ignored.
const REPORT_BYTES_MAX: usize = 64 << 10;

/// Maximum number of slow commands in a report.
const SLOW_COMMANDS: usize = 10;

/// Maximum length of a slow command in a report. The rest is cut off.
const COMMAND_CHARACTERS: usize = 200;

/// The reports of the other nodes.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// When this node last requested reports; `None` if it never did.
    asked_at: Option<Instant>,
    /// The latest report of each node, and when it arrived.
    received: BTreeMap<NodeId, (Instant, Report)>,
}

/// The state of a node. Sizes are in bytes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Report {
    node: u16,
    version: String,
    role: String,
    term: u64,
    members: Vec<MemberReport>,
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
    /// The number of commands since the start.
    commands: u64,
    commands_per_second: u64,
    /// Requests by latency: the buckets of a [`Histogram`](quorate_base::histogram::Histogram).
    reads: Vec<u64>,
    writes: Vec<u64>,
    /// Writes to the log, by the time until they are synced.
    syncs: Vec<u64>,
    slow: Vec<SlowReport>,
    changes: Vec<ChangeReport>,
}

/// A member of the cluster, as the node of the report sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct MemberReport {
    id: u16,
    role: String,
    address: String,
}

/// A slow command: when it was executed, in milliseconds since 1970, and its duration in microseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct SlowReport {
    at: u64,
    micros: u64,
    command: String,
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
        SlowReport { at: slow.at.0, micros: slow.duration.0, command }
    }
}

impl From<&LeaderChange> for ChangeReport {
    fn from(change: &LeaderChange) -> ChangeReport {
        let LeaderChange { at, term, leader, cause, is_first } = change;
        ChangeReport { at: at.0, term: term.0, leader: leader.0, cause: cause.clone(), is_first: *is_first }
    }
}

impl Report {
    /// The report of this node.
    fn new(node: &NodeInfo) -> Report {
        let (statistics, process) = (node.statistics.borrow(), (node.process.info)());
        let members = node.members.iter().map(|member| MemberReport {
            id: member.id.0,
            role: member.role().to_owned(),
            address: member.address.clone(),
        });
        let mut slow: Vec<&SlowCommand> = statistics.slow_log.entries().collect();
        slow.sort_by_key(|entry| Reverse(entry.duration));
        Report {
            node: node.id.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            role: node.role().to_owned(),
            term: node.status.term.0,
            members: members.collect(),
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
            commands: statistics.total_commands,
            commands_per_second: statistics.commands_per_second(node.now),
            reads: statistics.reads.counts().to_vec(),
            writes: statistics.writes.counts().to_vec(),
            syncs: statistics.syncs.counts().to_vec(),
            slow: slow.into_iter().take(SLOW_COMMANDS).map(SlowReport::from).collect(),
            changes: statistics.last_leader_changes.iter().map(ChangeReport::from).collect(),
        }
    }
}

/// The reply to the dashboard.
#[derive(Serialize)]
struct ClusterReport {
    /// The node that answers.
    node: u16,
    /// Whether the user may see slow commands.
    shows_commands: bool,
    nodes: Vec<Report>,
}

impl Reports {
    /// The response with the latest reports of all nodes. Also requests new reports, for the next call.
    pub(super) fn respond(
        &mut self,
        now: Now,
        info: &NodeInfo,
        shows_commands: bool,
        cluster: &mut ClusterView<'_>,
    ) -> Response {
        if self.asked_at.is_none_or(|at| now.monotonic - at >= INTERVAL) {
            self.asked_at = Some(now.monotonic);
            info.members.iter().for_each(|member| cluster.request_report(member.id));
        }
        self.received.retain(|id, (at, _)| {
            now.monotonic - *at < AGE_MAX && info.members.iter().any(|member| member.id == *id)
        });
        let others = self.received.values().map(|(_, report)| report.clone());
        let mut nodes: Vec<Report> = std::iter::once(Report::new(info)).chain(others).collect();
        if !shows_commands {
            nodes.iter_mut().for_each(|report| report.slow.clear());
        }
        Response::json(Status::Ok, &ClusterReport { node: cluster.id().0, shows_commands, nodes })
    }

    /// Another node has sent its report. Ignores reports that were not requested, so that they use no memory.
    pub(super) fn receive(&mut self, now: Now, from: NodeId, text: &str) {
        let is_expected = self.asked_at.is_some_and(|at| now.monotonic - at < AGE_MAX);
        if is_expected
            && text.len() <= REPORT_BYTES_MAX
            && let Ok(report) = serde_json::from_str::<Report>(text)
            && report.node == from.0
        {
            self.received.insert(from, (now.monotonic, report));
        }
    }
}

/// Sends a report about this node to another node that has requested it.
pub fn send_report(now: Now, to: NodeId, cluster: &mut ClusterView<'_>) {
    let report = serde_json::to_string(&Report::new(&cluster.info(now)));
    cluster.send_report(to, report.expect("a report has only texts and numbers"));
}
