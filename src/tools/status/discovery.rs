//! Finds the other nodes of a cluster from one node, which lists their client addresses in `CLUSTER NODES`
//! or `INFO`.
//!
//! Such an address may be unusable from here, or belong to another server: by default, nodes only accept
//! clients of their own machine. So the identity of each node is checked, and a failure is not shown for a
//! node to which the leader is connected.

use std::thread;
use std::time::Duration;

use quorate_base::limits::REPLICAS_MAX;
use quorate_client::{
    Access, Client, is_same_address, is_same_cluster, parse_client_addresses, reported_address,
};
use quorate_net::Address;

use super::query::{Problem, TIMEOUT, probe, query};
use super::{Report, Row, best_report};

/// How long a node that the user has not named may take for its first reply.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The latest list of nodes. With `--watch`, it remains in use while the first node is down.
#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// The report of the first node.
    first: Report,
    /// The ids and client addresses of the other nodes.
    others: Vec<(String, Address)>,
}

impl Discovery {
    /// Returns `first`, followed by the rows of the other nodes.
    pub(super) fn complete(&mut self, first: Row, access: &Access) -> Vec<Row> {
        if let (address, Ok(report)) = &first {
            // By default, each node has the same address, for the clients of its own machine.
            let others = report.others.iter().filter(|(_, other)| !is_same_address(other, address));
            (self.first, self.others) = (report.clone(), others.cloned().collect());
        }
        let mut rows = vec![first];
        thread::scope(|scope| {
            let this = &*self;
            let start = |node| scope.spawn(move || this.query(node, access));
            let threads: Vec<_> = self.others.iter().map(start).collect();
            rows.extend(threads.into_iter().map(|thread| thread.join().expect("a query does not panic")));
        });
        let disconnected = best_report(&rows).map(|report| report.text("disconnected_members").to_owned());
        let is_down = |id: &str| disconnected.as_ref().is_none_or(|ids| ids.split(',').any(|it| it == id));
        let found = rows.split_off(1).into_iter().zip(&self.others);
        rows.extend(found.filter(|((_, report), (id, _))| report.is_ok() || is_down(id)).map(|(row, _)| row));
        rows
    }

    fn query(&self, (id, address): &(String, Address), access: &Access) -> Row {
        let mut address = address.clone();
        let report = address.resolve().map_err(Problem::Unreachable).and_then(|()| {
            probe(&address, &access.tls, PROBE_TIMEOUT)?;
            let (fields, mut client) = query(&address, access, TIMEOUT)?;
            let mut report = Report::new(fields);
            report.others = other_nodes(&report, &address, &mut client);
            match report.text("node") == id && is_same_cluster(&report.fields, &self.first.fields) {
                true => Ok(report),
                false => Err(Problem::Unreachable(format!("another node than {id} has this address"))),
            }
        });
        (address, report)
    }
}

/// The other nodes in the INFO of a single server at `first`.
fn listed_nodes(report: &Report, first: &Address) -> Option<Vec<(String, Address)>> {
    let parse = |(id, address): (u16, &str)| {
        let id = Some(id.to_string()).filter(|id| id != report.text("node"))?;
        Some((id, reported_address(address, matches!(first, Address::Tls(_)), first)?))
    };
    Some(parse_client_addresses(&report.fields)?.into_iter().filter_map(parse).take(REPLICAS_MAX).collect())
}

/// The ids and client addresses of the nodes that the node at `address` lists besides itself. None if it does
/// not tell them, for example because the user lacks the permission.
pub(super) fn other_nodes(report: &Report, address: &Address, client: &mut Client) -> Vec<(String, Address)> {
    let in_cluster_nodes =
        || Some(parse_nodes(&client.request(&["CLUSTER", "NODES"]).ok()?.text()?, address));
    listed_nodes(report, address).or_else(in_cluster_nodes).unwrap_or_default()
}

/// The other nodes of the same shard in lines like `ID HOST:PORT@PORT FLAGS ...`, which the node at `first`
/// has sent. They use TLS if `first` does.
fn parse_nodes(nodes: &str, first: &Address) -> Vec<(String, Address)> {
    // An id begins with that of the shard.
    let shard = nodes.lines().find(|line| line.contains(" myself,")).and_then(|line| line.get(..8));
    let parse = |line: &str| {
        let [id, endpoint, flags, ..] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
        let id = id.strip_prefix(shard?).filter(|_| !flags.contains("myself"))?;
        let address = reported_address(endpoint.split('@').next()?, matches!(first, Address::Tls(_)), first)?;
        Some((u16::from_str_radix(id, 16).ok()?.to_string(), address))
    };
    nodes.lines().filter_map(parse).take(REPLICAS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_of_the_shard_with_usable_addresses_are_found() {
        let nodes = "0000000701 10.0.0.1:1@1 myself,master\n0000000702 127.0.0.1:0@0 slave\n\
                     0000000703 127.0.0.1:3@3 slave\n000000070a fd00::4:4@4 slave,fail\n\
                     0000000802 10.0.0.2:1@1 master\nnonsense\n";
        let found = |first: &str| -> Vec<String> {
            let nodes = parse_nodes(nodes, &first.parse().unwrap());
            nodes.iter().map(|(id, address)| format!("{id}={address}")).collect()
        };
        assert_eq!(found("unix:/a"), ["3=tcp:127.0.0.1:3", "10=tcp:[fd00::4]:4"]);
        assert_eq!(found("tls:10.0.0.1:1"), ["10=tls:[fd00::4]:4"]);
    }
}
