//! Why nodes that run do not find each other: a wrong address, or a rejection.

use quorate_net::Address;
use quorate_wire::resp::errors::ErrorKind;
use serde_json::json;

use super::members::{id_of, reports};
use super::query::Problem;
use super::wanted::{ids, is_superseded};
use super::{Report, Row, cluster_of, is_removed, leader};

/// A node that was started less than this time ago may know no leader although nothing is wrong.
const START_SECONDS: u64 = 10;

/// Parts of the rejections that only mean that an address leads to another node than it should.
const WRONG_NODE: [&str; 2] = [" leads to node ", " at this address, and this is node "];

/// A part of the cause when the node at an address has the data of another cluster.
const OTHER_CLUSTER: &str = "belongs to another cluster";

/// A connection between nodes that does not work.
struct LinkFailure<'a> {
    from: &'a str,
    to: &'a str,
    /// The peer address that `from` has tried.
    address: &'a str,
    cause: &'a str,
    /// Whether the nodes reach each other, but one does not accept the other.
    is_rejection: bool,
}

impl LinkFailure<'_> {
    fn describe(&self) -> String {
        let LinkFailure { from, to, address, cause, is_rejection } = self;
        match is_rejection {
            true => format!("node {to} at {address} rejects node {from}: {cause}"),
            false => format!("node {from} cannot connect to node {to} at {address}: {cause}"),
        }
    }
}

/// The failures in fields of INFO like `link3:problem=unreachable,address=ADDRESS,cause=TEXT`. Earlier
/// releases report none.
fn failures(report: &Report) -> impl Iterator<Item = LinkFailure<'_>> {
    report.fields.iter().filter_map(|(name, value)| {
        let to = name.strip_prefix("link").filter(|id| id.parse::<u16>().is_ok())?;
        let (problem, rest) = value.strip_prefix("problem=")?.split_once(",address=")?;
        let (address, cause) = rest.split_once(",cause=")?;
        let is_wrong_node = WRONG_NODE.iter().any(|part| cause.contains(part));
        let is_rejection = (problem == "rejected" && !is_wrong_node) || cause.contains(OTHER_CLUSTER);
        Some(LinkFailure { from: report.text("node"), to, address, cause, is_rejection })
    })
}

/// Whether the node of a row runs, but knows no leader.
fn lacks_leader(report: &Result<Report, Problem>) -> bool {
    match report {
        Ok(report) => report.leader().is_none(),
        Err(problem) => *problem == Problem::NoLeader,
    }
}

/// Whether a node needs the leader to set the first password, or to learn that it is set. Every node of a new
/// cluster passes through this state.
fn is_starting(report: &Result<Report, Problem>) -> bool {
    matches!(report, Err(Problem::Rejected(error)) if ErrorKind::Loading.matches(error.as_bytes()))
}

/// Explains why nodes that run know no leader, or have no connection with it.
pub(super) fn warnings(rows: &[Row]) -> Vec<String> {
    let all = || reports(rows).flat_map(failures);
    let Some(leader) = leader(rows) else { return all().map(|failure| failure.describe()).collect() };
    let mut warnings = Vec::new();
    let may_run = |(_, report): &&Row| match report {
        Ok(report) => !is_removed(rows, report) && !is_superseded(report),
        Err(problem) => matches!(problem, Problem::NoLeader | Problem::Rejected(_)),
    };
    for row @ (address, report) in rows.iter().filter(may_run) {
        let id = id_of(rows, row);
        // There may be two clusters. A node that has a leader is only compared with its own.
        let led = report.as_ref().ok().filter(|report| report.leader().is_some());
        let leader = led.and_then(Report::leader).unwrap_or(leader);
        let related =
            reports(rows).filter(|it| led.is_none_or(|own| cluster_of(rows, own) == cluster_of(rows, it)));
        // A rejection stays in INFO for a while after the leader has reached its follower again.
        let is_over = |it: &LinkFailure<'_>| {
            led.is_some() && it.is_rejection && it.from == leader && !it.cause.contains("invalid message")
        };
        let is_with_leader = |it: &LinkFailure<'_>| {
            (it.from == leader && Some(it.to) == id) || (it.to == leader && Some(it.from) == id)
        };
        let mut found: Vec<LinkFailure<'_>> =
            related.flat_map(failures).filter(|it| is_with_leader(it) && !is_over(it)).collect();
        // Both nodes often give the same reason.
        found.dedup_by(|one, other| one.is_rejection && one.cause == other.cause);
        let uptime = report.as_ref().ok().and_then(|report| report.number("uptime_in_seconds"));
        let has_other_data = report.as_ref().is_ok_and(|report| !ids(report, "foreign_nodes").is_empty());
        // A founder of a new cluster can have its first entries while the leader still reports it as empty.
        let was_empty = found.iter().any(|it| it.from == leader && it.cause.contains("empty data directory"));
        if found.iter().any(|failure| failure.is_rejection || has_other_data) {
            warnings.push(not_accepted(address, report, was_empty));
        } else if !found.is_empty() {
            warnings.push(not_connected(address));
        } else if is_starting(report) {
            warnings.push(format!(
                "the node at {address} waits for the leader. If this lasts, see docs/repair/node-down.md."
            ));
        } else if lacks_leader(report) && uptime.is_none_or(|seconds| seconds >= START_SECONDS) {
            warnings.push(not_accepted(address, report, was_empty) + " Or the network drops its packets.");
        }
        warnings.extend(found.iter().map(LinkFailure::describe));
    }
    warnings
}

/// Whether a node reports that its connection to this member does not work.
pub(super) fn has_failed(rows: &[Row], member: &str) -> bool {
    reports(rows).flat_map(failures).any(|failure| failure.to == member)
}

fn not_connected(address: &Address) -> String {
    format!(
        "the node at {address} runs, but has no connection with the leader. Check the addresses in the \
         settings peers and peer, the certificates, and the firewall:"
    )
}

fn not_accepted(address: &Address, report: &Result<Report, Problem>, was_empty: bool) -> String {
    let is_empty = |it: &Report| it.number("last") == Some(0) && it.text("file_condition") != "incomplete";
    if was_empty || report.as_ref().is_ok_and(is_empty) {
        return format!(
            "WARNING: the leader does not accept the node at {address}, which has no data. If it should have \
             some, mount its disk; see docs/repair/node-down.md."
        );
    }
    format!(
        "WARNING: the leader does not accept the node at {address}. It may have the only copy of the data: \
         before you replace it, see 'Which nodes have the data?' in docs/repair/which-data.md."
    )
}

/// Why the leader cannot connect to this member, as the end of a line. Empty if that is unknown.
pub(super) fn cause_at_leader(leader: &Report, member: &str) -> String {
    failures(leader).find(|it| it.to == member).map_or(String::new(), |it| format!(": {}", it.cause))
}

/// All failures, for `--json`.
pub(super) fn to_json(rows: &[Row]) -> Vec<serde_json::Value> {
    let describe = |LinkFailure { from, to, address, cause, is_rejection }| {
        let (from, to) = (from.parse::<u16>().ok(), to.parse::<u16>().ok());
        json!({ "from": from, "to": to, "address": address, "cause": cause, "is_rejection": is_rejection })
    };
    reports(rows).flat_map(failures).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use quorate_client::parse_info;

    use super::*;

    #[test]
    fn a_new_node_is_not_said_to_have_the_only_copy() {
        let report = |fields: &str| Ok(Report::new(parse_info(&fields.replace(' ', "\r\n"))));
        let warning = |other| {
            let rows = [report("node:1 leader:1"), other].map(|it| (Address::Unix("c".into()), it));
            warnings(&rows).concat()
        };

        assert!(warning(report("node:2 leader:none last:7")).contains("only copy"));
        for (other, part) in [
            (report("node:2 leader:none last:0"), "which has no data"),
            (
                Err(Problem::Rejected("LOADING it waits for its first password".into())),
                "waits for the leader",
            ),
        ] {
            let text = warning(other);
            assert!(text.contains(part) && !text.contains("only copy"), "{text}");
        }
    }

    #[test]
    fn a_node_that_the_leader_has_found_empty_is_not_said_to_have_the_only_copy() {
        let rejection = "problem=rejected,address=a,cause=it runs with an empty data directory";
        let leader = format!("node:1\r\nleader:1\r\nlink2:{rejection}");
        let row = |info| (Address::Unix("c".into()), Ok(Report::new(parse_info(info))));

        let text = warnings(&[&*leader, "node:2\r\nleader:none\r\nlast:1"].map(row)).concat();
        assert!(text.contains("which has no data") && !text.contains("only copy"), "{text}");
    }

    #[test]
    fn a_node_that_follows_its_leader_is_not_called_rejected() {
        let row = |fields: &str| {
            let info = fields.replace(' ', "\r\n").replace("REJECTED", "problem=rejected,address=a,cause=c");
            (
                Address::Unix("c".into()),
                Ok(Report::new(parse_info(&info.replace("INVALID", "invalid message")))),
            )
        };
        for (fields, is_reported) in [
            ("node:2 cluster_id:a leader:none", true),
            ("node:2 cluster_id:a leader:1", false),
            ("node:2 cluster_id:a leader:1 link1:REJECTED", true),
            ("node:2 cluster_id:b leader:3 link1:REJECTED", false),
        ] {
            let rows = [row("node:1 cluster_id:a leader:1 term:9 link2:REJECTED"), row(fields)];
            assert_eq!(warnings(&rows).concat().contains("does not accept"), is_reported, "{fields}");
        }
        let rows =
            ["node:1 cluster_id:a leader:1 link2:REJECTED:INVALID", "node:2 cluster_id:a leader:1"].map(row);
        assert!(warnings(&rows).concat().contains("does not accept"), "it rejects the leader's entries");
    }
}
