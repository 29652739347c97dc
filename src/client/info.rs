//! Reads the reply to INFO.

use std::collections::BTreeMap;

/// The fields of the reply, which has lines like `NAME:VALUE`.
pub fn parse_info(info: &str) -> BTreeMap<String, String> {
    let field = |line: &str| line.split_once(':').map(|(name, value)| (name.to_owned(), value.to_owned()));
    info.lines().filter(|line| !line.starts_with('#')).filter_map(field).collect()
}

/// Parses a field of INFO like `db1:keys=3,expires=0`. Returns the number of the database and its size.
pub fn parse_database<'a>(name: &'a str, text: &str) -> Option<(&'a str, u64)> {
    let keys = text.strip_prefix("keys=")?.split(',').next()?;
    Some((name.strip_prefix("db")?, keys.parse().ok()?))
}

/// The ids and client addresses of all nodes. `None` unless the listener is a single server or a Sentinel,
/// which lack CLUSTER NODES.
pub fn parse_client_addresses(fields: &BTreeMap<String, String>) -> Option<Vec<(u16, &str)>> {
    let entries = fields.get("client_addresses")?.split(',').filter_map(|entry| entry.split_once('='));
    Some(entries.filter_map(|(id, address)| Some((id.parse().ok()?, address))).collect())
}

/// Whether two nodes with these fields belong to one cluster. A node that is behind may not know the random
/// id of its cluster yet, and then reports its `bootstrap_id` instead.
pub fn is_same_cluster(one: &BTreeMap<String, String>, other: &BTreeMap<String, String>) -> bool {
    let fits = |one: &BTreeMap<String, String>, other: &BTreeMap<String, String>| {
        one.get("cluster_id").is_some_and(|id| other.get("bootstrap_id") == Some(id))
    };
    one.get("cluster_id") == other.get("cluster_id") || fits(one, other) || fits(other, one)
}
