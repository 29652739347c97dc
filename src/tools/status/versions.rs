//! How far an upgrade is: the cluster version, whether it is held, and the releases of the nodes.

use std::collections::BTreeMap;

use super::members::{node_list, reports};
use super::{PLAIN, Report, Row, YELLOW};

/// The highest cluster version that a node reports as active.
pub(super) fn active(rows: &[Row]) -> Option<u64> {
    reports(rows).filter_map(|report| report.number("cluster_version")).max()
}

/// The ids of the nodes that fulfil a condition, in ascending order.
fn nodes(rows: &[Row], is_wanted: impl Fn(&Report) -> bool) -> Vec<u64> {
    let wanted = reports(rows).filter(|report| is_wanted(report));
    let mut ids: Vec<u64> = wanted.filter_map(|report| report.number("node")).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// The nodes whose setting `cluster-version-max` keeps the version from rising.
pub(super) fn holders(rows: &[Row]) -> Vec<u64> {
    let active = active(rows);
    nodes(rows, |report| {
        report.number("cluster_version_max").is_some_and(|held| Some(held) <= active)
            && report.number("cluster_version_supported") > active
    })
}

/// The nodes of each release.
pub(super) fn releases(rows: &[Row]) -> BTreeMap<&str, Vec<u64>> {
    let names = reports(rows).filter_map(|report| report.fields.get("quorate_version"));
    names.map(|name| (name.as_str(), nodes(rows, |report| report.text("quorate_version") == name))).collect()
}

/// The lines below the table, with their colors.
pub(super) fn lines(rows: &[Row]) -> Vec<(&'static str, String)> {
    let Some(active) = active(rows) else { return Vec::new() };
    let mut lines = vec![(PLAIN, format!("cluster version: {active}"))];

    let holders = holders(rows);
    if !holders.is_empty() {
        let text = format!(
            "the version is held by cluster-version-max on {}; to complete the upgrade, see \
             docs/run/upgrade.md",
            node_list(&holders)
        );
        lines.push((PLAIN, text));
    }

    let late = nodes(rows, |report| report.number("cluster_version_max").is_some_and(|held| held < active));
    if !late.is_empty() {
        let text = format!(
            "cluster-version-max is lower on {}, but version {active} stays active: releases without it \
             cannot read the data",
            node_list(&late)
        );
        lines.push((YELLOW, text));
    }

    let releases = releases(rows);
    if releases.len() > 1 {
        let parts: Vec<String> =
            releases.iter().map(|(name, nodes)| format!("{name} on {}", node_list(nodes))).collect();
        lines.push((PLAIN, format!("releases: {}", parts.join("; "))));
    }
    lines
}

#[cfg(test)]
mod tests {
    use quorate_client::parse_info;
    use quorate_net::Address;

    use super::*;

    fn text(nodes: &[&str]) -> Vec<String> {
        let row = |fields: &&str| {
            (Address::Unix("c".into()), Ok(Report::new(parse_info(&fields.replace(' ', "\r\n")))))
        };
        let rows: Vec<Row> = nodes.iter().map(row).collect();
        lines(&rows).into_iter().map(|(_, line)| line).collect()
    }

    #[test]
    fn releases_are_shown_only_while_they_differ() {
        let old = "node:2 cluster_version:9 quorate_version:0.7.0";
        let new = |id| format!("node:{id} cluster_version:9 quorate_version:0.8.0");
        assert_eq!(text(&[&new(1), &new(3)]), ["cluster version: 9"]);
        assert_eq!(text(&[&new(3), old, &new(1)])[1], "releases: 0.7.0 on node 2; 0.8.0 on nodes 1, 3");
    }

    #[test]
    fn a_version_is_held_only_if_it_could_rise_otherwise() {
        let line = |active: u16, held: u16| {
            let fields = format!("cluster_version:{active} cluster_version_max:{held}");
            text(&[&format!("node:1 cluster_version_supported:10 {fields}")])[1..].concat()
        };
        assert!(line(9, 9).starts_with("the version is held by cluster-version-max on node 1;"));
        assert!(line(10, 9).starts_with("cluster-version-max is lower on node 1, but version 10 stays"));
        assert_eq!([line(10, 10), line(10, 11), line(8, 9)], ["", "", ""]);
    }
}
