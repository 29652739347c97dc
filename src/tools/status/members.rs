//! The members of the cluster, and which of them a row stands for whose node has not replied.

use std::collections::BTreeMap;

use quorate_client::is_same_address;
use quorate_net::{Address, Url};

use super::{Report, Row, best_report};

pub(super) fn reports(rows: &[Row]) -> impl Iterator<Item = &Report> + Clone {
    rows.iter().filter_map(|(_, report)| report.as_ref().ok())
}

/// The report with the newest configuration: that of the leader, or without one that with the longest log.
pub(super) fn newest_report(rows: &[Row]) -> Option<&Report> {
    best_report(rows).or_else(|| reports(rows).max_by_key(|it| (it.number("last"), it.number("term"))))
}

/// The highest term of all nodes.
pub(super) fn latest_term(rows: &[Row]) -> Option<u64> {
    reports(rows).filter_map(|report| report.number("term")).max()
}

/// A text like `node 1` or `nodes 1, 2`.
pub(super) fn node_list(ids: &[impl ToString]) -> String {
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}

fn host(address: &Address) -> Option<&str> {
    match address {
        Address::Unix(_) => None,
        Address::Tcp(endpoint) | Address::Tls(endpoint) => Some(endpoint.host()),
    }
}

/// The id, if there is exactly one.
fn only<'a>(mut ids: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    ids.next().filter(|first| ids.all(|id| id == *first))
}

/// The id of the node of a row. If the node has not replied, that of the member with this client address. A
/// node that was restarted does not know the client addresses of dead members, but their hosts.
pub(super) fn id_of<'a>(rows: &'a [Row], (address, report): &'a Row) -> Option<&'a str> {
    if let Ok(report) = report {
        return Some(report.text("node"));
    }
    let listed = reports(rows).flat_map(|report| &report.others);
    let by_address = listed.clone().filter(|(_, other)| is_same_address(other, address));
    let has_host = |peer: &str| {
        let peer = Address::parse_only(peer, Url::Peer);
        peer.is_ok_and(|peer| host(&peer).is_some_and(|it| Some(it) == host(address)))
    };
    let by_host = newest_report(rows)?.members().filter(|(_, peer, _)| has_host(peer)).map(|(id, ..)| id);
    let id = only(by_address.map(|(id, _)| id.as_str()))
        .or_else(|| only(by_host).filter(|id| listed.clone().all(|(other, _)| other != id)));
    id.filter(|id| reports(rows).all(|report| report.text("node") != *id))
}

/// Members without a row, with their peer addresses and roles.
pub(super) fn without_row(rows: &[Row]) -> BTreeMap<&str, (&str, &str)> {
    let members = reports(rows).flat_map(Report::members).map(|(id, address, role)| (id, (address, role)));
    let mut members: BTreeMap<&str, (&str, &str)> = members.collect();
    members.retain(|id, _| rows.iter().all(|row| id_of(rows, row) != Some(*id)));
    members
}

/// The term and the members of a cluster without a leader.
pub(super) fn describe_without_leader(rows: &[Row]) -> Option<String> {
    let (term, report) = (latest_term(rows)?, newest_report(rows)?);
    let voters = report.voters();
    let replying = voters.iter().filter(|id| reports(rows).any(|it| it.text("node") == **id)).count();
    let members: Vec<String> = report.members().map(|(id, _, role)| format!("{id} ({role})")).collect();
    (!members.is_empty()).then(|| {
        format!(
            "term: {term}\nmembers: {}\nvoters that have replied: {replying} of {}; a leader needs {}\n{}",
            members.join(", "),
            voters.len(),
            voters.len() / 2 + 1,
            next_step(replying, voters.len())
        )
    })
}

/// What an administrator does about a cluster without a leader.
fn next_step(replying: usize, voters: usize) -> &'static str {
    if replying > voters / 2 {
        "If no leader is elected within seconds, see docs/repair/which-data.md."
    } else {
        "Start or reconnect the other voters. If half or more are lost for good, see docs/repair/majority.md."
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::parse_info;

    use super::super::query::Problem;
    use super::*;

    #[test]
    fn a_dead_node_gets_an_id_only_if_that_is_certain() {
        let info = "node:1\r\nleader:none\r\nmember1:address=tcp:a:1,voter\r\n\
                    member2:address=tcp:b:1,voter\r\nmember3:address=tcp:c:1,voter\r\n\
                    member4:address=tcp:d:1,voter\r\nmember5:address=tcp:d:2,voter\r\n";
        let address = |text| Address::parse_only(text, Url::Redis).unwrap();
        let others = vec![("2".to_owned(), address("other:9"))];
        let report = Report { others, ..Report::new(parse_info(info)) };
        for (dead, id) in
            [("other:9", Some("2")), ("c:9", Some("3")), ("a:8", None), ("b:9", None), ("d:9", None)]
        {
            let rows = [(address("a:9"), Ok(report.clone())), (address(dead), Err(Problem::NoLeader))];
            assert_eq!(id_of(&rows, &rows[1]), id, "{dead}");
        }
    }
}
