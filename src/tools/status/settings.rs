//! Settings that should be equal on all members. They differ during a rolling restart, so they only cause a
//! warning.

use std::collections::BTreeMap;

use quorate_client::is_same_cluster;

use super::Row;
use super::members::{newest_report, node_list, reports};

/// INFO has each of these as a field like `election_timeout_of_node`. Earlier releases lack most of them.
const COMPARED: [&str; 10] = [
    "cluster",
    "auto-membership",
    "peers",
    "peer-secret-file",
    "election-timeout",
    "heartbeat",
    "leases",
    "value-bytes-max",
    "maxmemory",
    "maxmemory-policy",
];

/// The ids of the nodes with each value of a setting.
type NodesByValue<'a> = BTreeMap<&'a str, Vec<u64>>;

/// The settings that have several values, by their names.
pub(super) fn differences(rows: &[Row]) -> BTreeMap<&'static str, NodesByValue<'_>> {
    let all = COMPARED.into_iter().map(|name| (name, values(rows, name)));
    all.filter(|(_, values)| values.len() > 1).collect()
}

fn values<'a>(rows: &'a [Row], name: &str) -> NodesByValue<'a> {
    let mut values = NodesByValue::new();
    let Some(newest) = newest_report(rows) else { return values };
    // After CONFIG SET, the values of the nodes have no effect.
    if newest.text("cluster_settings").split(',').any(|replicated| replicated == name) {
        return values;
    }
    let field = format!("{}_of_node", name.replace('-', "_"));
    // Learners have the setting `join` instead.
    for (id, ..) in newest.members().filter(|(_, _, role)| *role != "learner" || name != "auto-membership") {
        let mut of_cluster = reports(rows).filter(|report| is_same_cluster(&report.fields, &newest.fields));
        if let Some(report) = of_cluster.find(|report| report.text("node") == id)
            && let Some(value) = report.fields.get(&field)
        {
            values.entry(value).or_default().extend(report.number("node"));
        }
    }
    values
}

/// A line for each setting that differs, and for an unfinished change of the secret.
pub(super) fn warnings(rows: &[Row]) -> Vec<String> {
    let line = |(name, values): (&str, NodesByValue<'_>)| {
        let values: Vec<String> =
            values.iter().map(|(value, nodes)| format!("{value} on {}", node_list(nodes))).collect();
        format!("WARNING: the setting {name} should be equal on all nodes, but is {}.", values.join("; "))
    };
    let has_two_secrets = reports(rows).any(|report| report.text("peer_secret_file_of_node").contains('+'));
    let unfinished = "two secrets are valid: when all nodes of all shards have this file, continue with \
                      'Change the secret' in docs/security.md";
    differences(rows).into_iter().map(line).chain(has_two_secrets.then(|| unfinished.to_owned())).collect()
}
