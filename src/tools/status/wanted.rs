//! Nodes that should be members and are not: missing ones, those of another cluster, and superseded ones.

use std::collections::{BTreeMap, BTreeSet};

use super::members::{newest_report, node_list, reports};
use super::{Report, Row, best_report};
use crate::member::describe_missing;

pub(super) fn ids(report: &Report, field: &str) -> Vec<u16> {
    report.text(field).split(',').filter_map(|id| id.parse().ok()).collect()
}

/// The nodes that are wanted as voters, and are no members.
pub(super) fn missing(rows: &[Row]) -> Vec<u16> {
    newest_report(rows).map(|report| ids(report, "missing_members")).unwrap_or_default()
}

/// The nodes that `peers` lists, and that have never asked to join.
pub(super) fn unseen(rows: &[Row]) -> Vec<u16> {
    // Without `auto-membership`, `peers` only has addresses.
    let report = best_report(rows).filter(|report| report.text("auto_membership_of_node") == "true");
    let (mut unseen, foreign) = (report.map(|it| ids(it, "unseen_nodes")).unwrap_or_default(), foreign(rows));
    unseen.retain(|id| !foreign.contains(id));
    unseen
}

/// The nodes at whose addresses one of the queried nodes has found another cluster.
pub(super) fn foreign(rows: &[Row]) -> BTreeSet<u16> {
    reports(rows).flat_map(|report| ids(report, "foreign_nodes")).collect()
}

/// Whether a recovered or restored cluster has replaced that of a node.
pub(super) fn is_superseded(report: &Report) -> bool {
    report.text("superseded") == "1"
}

/// Names each of these nodes, with the remedy.
pub(super) fn warnings(rows: &[Row]) -> Vec<String> {
    let mut warnings: Vec<String> = missing(rows).into_iter().map(describe_missing).collect();
    warnings.extend(unseen(rows).into_iter().map(|id| {
        format!(
            "WARNING: node {id} is in peers, but has not asked to join. Start it, or take it out of peers."
        )
    }));
    let mut finders: BTreeMap<Vec<u16>, Vec<&str>> = BTreeMap::new();
    for report in reports(rows) {
        finders.entry(ids(report, "foreign_nodes")).or_default().push(report.text("node"));
    }
    for (foreign, finders) in finders.iter().filter(|(foreign, _)| !foreign.is_empty()) {
        warnings.push(format!(
            "WARNING: {} found the data of another cluster on {}. It may be the only copy: before you \
             empty a directory, see 'Two clusters run' in docs/repair/two-clusters.md.",
            node_list(finders),
            node_list(foreign)
        ));
    }
    if best_report(rows).is_none() {
        warnings.extend(reports(rows).filter_map(describe_voters_ahead));
    }
    for (address, report) in rows {
        let cause = match report {
            Ok(report) if report.text("older_copy") == "1" => "as a copy of data that other nodes have",
            Ok(report) if is_superseded(report) => "by a recovered or restored cluster",
            _ => continue,
        };
        warnings.push(format!(
            "WARNING: the node at {address} is superseded {cause}. It keeps its data, and does not serve. To \
             let it join the others, empty its directory. To save its writes, or to continue with its data, \
             see 'Two clusters run' in docs/repair/two-clusters.md."
        ));
    }
    warnings
}

fn describe_voters_ahead(report: &Report) -> Option<String> {
    let ahead = ids(report, "voters_ahead");
    (!ahead.is_empty()).then(|| {
        format!(
            "WARNING: node {} lacks committed entries of {}, and elects no leader without them. If that \
             lasts, see 'Which nodes have the data?' in docs/repair/which-data.md.",
            report.text("node"),
            node_list(&ahead)
        )
    })
}
