//! The dashboard: the page, and the state of the whole cluster for a browser that can reach only one node.
//!
//! When the page sends a request, the node returns the latest reports of the other nodes, and requests new
//! ones for the next time. So the request does not wait, and no reports are sent while no page is open.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Access, CommandError, NodeInfo};
use quorate_group::ClusterView;
use quorate_raft::NodeId;
use quorate_wire::http::{Response, Status};
use serde::Serialize;

use crate::busiest::BusiestCommands;
use crate::history::History;
use crate::report::Report;
use crate::shards::ShardsReport;
use crate::streams::{StreamSearch, StreamsReport};

/// The page that shows the reports, as one document.
pub(super) const PAGE: Response = Response {
    status: Status::Ok,
    content_type: "text/html; charset=utf-8",
    headers: "Content-Security-Policy: default-src 'none'; script-src 'unsafe-inline'; \
              style-src 'unsafe-inline'; img-src data:; connect-src 'self'; frame-ancestors 'none'\r\n",
    body: std::borrow::Cow::Borrowed(
        concat!(
            include_str!("page/body.html"),
            "<style>\n",
            include_str!("page/style.css"),
            "</style>\n<script>\n\"use strict\"\n",
            include_str!("page/format.js"),
            include_str!("page/chart.js"),
            include_str!("page/history.js"),
            include_str!("page/panels.js"),
            include_str!("page/update.js"),
            "</script>\n</html>\n",
        )
        .as_bytes(),
    ),
};

/// The shortest time between two requests to the other nodes for reports.
const INTERVAL: Span = Span::milliseconds(500);

/// Older reports are dropped: their nodes do not answer any more.
const AGE_MAX: Span = Span::milliseconds(10_000);

/// What a node keeps for the dashboard.
#[derive(Debug, Default)]
pub(super) struct Dashboard {
    /// When this node last requested reports; `None` if it never did.
    asked_at: Option<Instant>,
    /// The latest report of each other node, and when it arrived.
    received: BTreeMap<NodeId, (Instant, Report)>,
    /// Where browsers find this node's page.
    pub(super) url: Option<String>,
    history: History,
    busiest: BusiestCommands,
    /// `None` while no page shows streams.
    streams: Option<StreamSearch>,
}

/// The reply to the page.
#[derive(Serialize)]
struct ClusterReport {
    /// The node that answers.
    node: u16,
    /// Whether the user may see slow commands.
    shows_commands: bool,
    nodes: Vec<Report>,
    /// For each other node in `nodes`: the milliseconds since its report arrived.
    report_ages: BTreeMap<u16, u64>,
    /// `None` if the user may not see streams.
    streams: Option<StreamsReport>,
    /// `None` without shards.
    shards: Option<ShardsReport>,
}

/// Checks whether a user may execute a command without keys.
pub(super) fn check(access: Access<'_>, words: &[&[u8]]) -> Result<(), CommandError> {
    quorate_commands::check_local(access, quorate_commands::find(words)?, words)
}

impl Dashboard {
    /// Does the work that is due. The history needs no deadline: even an idle node has several turns in the
    /// time between two samples.
    #[inline]
    pub(super) fn turn(&mut self, now: Now, cluster: &ClusterView<'_>) {
        if self.history.is_due(now.monotonic) {
            self.sample(&cluster.info(now));
        }
        if let Some(search) = &mut self.streams {
            search.step(now.monotonic, cluster.store().databases());
            self.streams.take_if(|search| !search.is_wanted(now.monotonic));
        }
    }

    /// When the search for streams continues.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.streams.as_ref().map(StreamSearch::deadline)
    }

    #[cold]
    fn sample(&mut self, info: &NodeInfo) {
        self.history.sample(info);
        self.busiest.advance(info.now, &info.statistics.borrow());
        self.drop_old_reports(info);
    }

    fn drop_old_reports(&mut self, info: &NodeInfo) {
        self.received.retain(|id, (at, _)| {
            info.now - *at < AGE_MAX && info.members.iter().any(|member| member.id == *id)
        });
    }

    /// The report of this node.
    pub(super) fn own_report(&self, info: &NodeInfo, cluster: &ClusterView<'_>) -> Report {
        let mut report = Report::new(info, cluster);
        report.url.clone_from(&self.url);
        report.history = Some(self.history.samples());
        report.busiest = Some(self.busiest.report(info.now, &info.statistics.borrow()));
        report
    }

    /// The response with the latest reports of all nodes. Also requests new reports, for the next call.
    pub(super) fn respond(
        &mut self,
        now: Now,
        info: &NodeInfo,
        access: Access<'_>,
        cluster: &mut ClusterView<'_>,
    ) -> Response {
        if self.asked_at.is_none_or(|at| now.monotonic - at >= INTERVAL) {
            self.asked_at = Some(now.monotonic);
            info.members.iter().for_each(|member| cluster.request_report(member.id));
        }
        self.drop_old_reports(info);
        let others = self.received.values().map(|(_, report)| report.clone());
        let mut nodes: Vec<Report> = std::iter::once(self.own_report(info, cluster)).chain(others).collect();
        let shows_commands = !info.lacks_users && check(access, &[b"slowlog", b"get"]).is_ok();
        if !shows_commands {
            nodes.iter_mut().for_each(|report| report.slow.clear());
        }
        let ages = self.received.iter().map(|(id, (at, _))| (id.0, (now.monotonic - *at).0 / 1_000));
        let report_ages = ages.collect();
        let streams = self.streams(now.monotonic, access, cluster);
        let (node, shards) = (cluster.id().0, info.shard.as_deref().map(ShardsReport::of));
        Response::json(
            Status::Ok,
            &ClusterReport { node, shows_commands, nodes, report_ages, streams, shards },
        )
    }

    /// The streams for which the user may execute XINFO GROUPS; `None` if the user may not use that command.
    fn streams(
        &mut self,
        now: Instant,
        access: Access<'_>,
        cluster: &ClusterView<'_>,
    ) -> Option<StreamsReport> {
        let command = quorate_commands::find(&[b"xinfo", b"groups", b""]).ok()?;
        if cluster.lacks_users() || !quorate_commands::allows_on_some_keys(access, command) {
            return None;
        }
        let may_see = |database, key: &[u8]| {
            quorate_commands::allows_request(access, database, command, &[b"xinfo", b"groups", key])
        };
        Some(self.streams.get_or_insert_default().report(now, cluster.store().databases(), may_see))
    }

    /// Another node has sent its report. Ignores reports that were not requested, so that they use no memory.
    pub(super) fn receive_report(&mut self, now: Now, from: NodeId, text: &str) {
        let is_expected = self.asked_at.is_some_and(|at| now.monotonic - at < AGE_MAX);
        if is_expected
            && let Some(report) = Report::from_message(text)
            && report.node == from.0
        {
            self.received.insert(from, (now.monotonic, report));
        }
    }
}
