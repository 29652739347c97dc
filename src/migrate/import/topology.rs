//! Which server a source is, and whether it receives all writes of its clients.

use std::fs;

use quorate_console::Failure;
use quorate_net::Address;

use super::connection::Server;
use super::syntax::field;

/// Distinguishes a source from others, also after it has restarted. A path or a loopback address means
/// another server on each machine, so the text names this machine.
pub(super) fn identify(address: &Address) -> String {
    // Other systems than Linux have no such file.
    let machine = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let address = match address {
        Address::Unix(path) => Address::Unix(std::path::absolute(path).unwrap_or_else(|_| path.clone())),
        other => other.clone(),
    };
    format!("{address} (from {})", machine.trim())
}

/// If the server has only a part of the keys of a Redis Cluster: a text that says so. `info` is its reply to
/// INFO.
pub(super) fn other_masters(source: &mut Server, info: &str) -> Result<Option<String>, Failure> {
    if field(info, "cluster_enabled") != Some("1") {
        return Ok(None);
    }
    let nodes = source.request(&[b"CLUSTER", b"NODES"])?.text();
    let has_all_slots = nodes.is_some_and(|nodes| has_all_slots(&nodes));
    let text =
        format!("the keys of the other masters of the Redis Cluster to which {} belongs", source.address);
    Ok((!has_all_slots).then_some(text))
}

/// Whether no other master than the server itself, or the one that it replicates, has hash slots. `nodes` is
/// the reply to CLUSTER NODES.
fn has_all_slots(nodes: &str) -> bool {
    // The columns are the id, the address, flags, the master, four columns about the state, and the slots.
    let nodes: Vec<Vec<&str>> = nodes.lines().map(|line| line.split_whitespace().collect()).collect();
    let own = nodes.iter().find(|node| node.len() > 3 && node[2].contains("myself"));
    own.is_some_and(|own| nodes.iter().all(|node| node.len() <= 8 || node[0] == own[0] || node[0] == own[3]))
}

/// Checks that no client can write anywhere when this server stops its writes. `info` is its reply to INFO.
pub(super) fn check_is_primary(address: &Address, info: &str) -> Result<(), Failure> {
    if field(info, "role") == Some("master") {
        return Ok(());
    }
    let primary = field(info, "master_host").zip(field(info, "master_port"));
    let primary = primary.map(|(host, port)| format!(" ({host}, port {port})")).unwrap_or_default();
    let text = format!(
        "{address} is a replica, so it cannot stop the writes. Use --switch with its primary{primary}"
    );
    Err(Failure::usage_of("import", text))
}

/// Sentinel would replace a server that stops writes, and clients would continue with another one.
pub(super) fn check_sentinel(source: &mut Server) -> Result<(), Failure> {
    // Without permission for this command, nothing is known about Sentinel.
    let clients = source.request(&[b"CLIENT", b"LIST"])?;
    if clients.text().is_some_and(|clients| clients.contains(" name=sentinel-")) {
        let text = "Sentinel watches the server, and would replace it during the switch. First run this on \
                    each Sentinel: redis-cli -p 26379 SENTINEL REMOVE NAME";
        return Err(Failure::usage_of("import", text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_single_master_of_a_redis_cluster_has_all_slots() {
        let master = "a :1@2 myself,master - 0 0 1 connected 0-16383\nb :3@4 slave a 0 0 1 connected\n";
        let replica = "a :1@2 master - 0 0 1 connected 0-16383\nb :3@4 myself,slave a 0 0 1 connected\n";
        let shard = "a :1@2 myself,master - 0 0 1 connected 0-9\nb :3@4 master - 0 0 2 connected 10-16383\n";
        assert_eq!([master, replica, shard, ""].map(has_all_slots), [true, true, false, false]);
    }
}
