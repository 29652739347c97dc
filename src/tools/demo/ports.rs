//! The ports of the nodes of a demo. They may differ from start to start.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use quorate_console::Failure;
use quorate_net::ReservedPort;

use super::options::DemoOptions;

/// The preferred client port of node 1.
const PORT_DEFAULT: u16 = 6379;

/// The preferred port of node 1 for the etcd API.
const ETCD_PORT_DEFAULT: u16 = 2379;

/// Difference between the peer port and the client port of a node, as in Redis Cluster.
const PEER_PORT_OFFSET: u16 = 10_000;

/// Difference between the HTTP port and the client port of a node.
const HTTP_PORT_OFFSET: u16 = 1_000;

/// The preferred difference between the port of a node as a single server and its client port.
const SINGLE_PORT_OFFSET: u16 = 2_000;

/// How long a connection to a port of this machine may take to be refused.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Ends the search for ports on a machine whose firewall drops connections instead of refusing them.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The TCP ports of one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodePorts {
    pub(super) client: u16,
    /// `None`: the nodes are connected over Unix sockets.
    pub(super) peer: Option<u16>,
    /// The port of the dashboard.
    pub(super) http: Option<u16>,
    pub(super) etcd: Option<u16>,
    /// The port with the role `single`.
    pub(super) single: Option<u16>,
}

/// Which ports each node needs besides its client port.
pub(super) struct NeededPorts {
    peer: bool,
    http: bool,
    etcd: bool,
    single: bool,
}

impl NeededPorts {
    pub(super) fn of(options: &DemoOptions, has_shards: bool) -> NeededPorts {
        // With `--program`, the nodes may be of an older release without HTTP and roles.
        let http = options.program.is_none();
        let peer = options.has_tcp_peers || has_shards;
        NeededPorts { peer, http, etcd: options.has_etcd, single: http && !has_shards }
    }

    /// Consecutive ports for `count` nodes, which are easy to type. `wanted` is the client port of node 1.
    pub(super) fn find(&self, wanted: Option<u16>, count: u16) -> Result<Vec<NodePorts>, Failure> {
        let mut offsets = vec![0];
        offsets.extend(self.peer.then_some(PEER_PORT_OFFSET));
        offsets.extend(self.http.then_some(HTTP_PORT_OFFSET));
        let client = find_ports(wanted, count, &offsets)?;
        let mut chosen: Vec<u32> = ports(client, count, &offsets).collect();
        let mut further =
            |is_wanted: bool, from| is_wanted.then(|| find_further_ports(from, count, &mut chosen));
        let etcd = further(self.etcd, ETCD_PORT_DEFAULT).transpose()?;
        let preferred = client.checked_add(SINGLE_PORT_OFFSET + count).map_or(PORT_DEFAULT, |it| it - count);
        let single = further(self.single, preferred).transpose()?;
        let node = |id| NodePorts {
            client: client_port(client, id),
            peer: self.peer.then(|| client_port(client, id) + PEER_PORT_OFFSET),
            http: self.http.then(|| client_port(client, id) + HTTP_PORT_OFFSET),
            etcd: etcd.map(|first| client_port(first, id)),
            single: single.map(|first| client_port(first, id)),
        };
        Ok((1..=count).map(node).collect())
    }

    /// Any ports for one node. Other clusters do not get them while they are in `held`.
    pub(super) fn reserve(&self, held: &mut Vec<ReservedPort>) -> Result<NodePorts, Failure> {
        let mut next = || {
            let failure = |error: io::Error| Failure::io(format!("cannot find a free port: {error}"));
            let reserved = ReservedPort::new().map_err(failure)?;
            let port = reserved.address.port();
            held.push(reserved);
            Ok::<_, Failure>(port)
        };
        let [peer, http, etcd, single] = [self.peer, self.http, self.etcd, self.single]
            .map(|is_needed| is_needed.then(&mut next).transpose());
        Ok(NodePorts { client: next()?, peer: peer?, http: http?, etcd: etcd?, single: single? })
    }
}

/// The client port of a node, if that of node 1 is `first`.
fn client_port(first: u16, id: u16) -> u16 {
    // Without the parentheses, this would overflow if the result is the highest port.
    first + (id - 1)
}

/// Whether a node can listen at this port, and no other server is reached there.
///
/// A successful `bind` is not enough: macOS allows it for 127.0.0.1 beside a server that listens on all
/// addresses, and the node would take over the new connections of that server's clients.
fn is_free(port: u32) -> bool {
    let Ok(port) = u16::try_from(port) else { return false };
    if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_err() {
        return false;
    }

    let connect = |host: IpAddr| TcpStream::connect_timeout(&(host, port).into(), PROBE_TIMEOUT);
    let is_refused = connect(Ipv4Addr::LOCALHOST.into())
        .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);

    // Clients of `localhost` may try IPv6 first. A machine without IPv6 has other errors than a refusal.
    is_refused && connect(Ipv6Addr::LOCALHOST.into()).is_err()
}

/// The ports that a search tries, in ascending order.
fn candidates(from: u16) -> impl Iterator<Item = u16> {
    let start = Instant::now();
    (from..=u16::MAX).take_while(move |_| start.elapsed() < SEARCH_TIMEOUT)
}

/// All ports that `count` nodes need if the first one is `first`.
fn ports(first: u16, count: u16, offsets: &[u16]) -> impl Iterator<Item = u32> {
    offsets.iter().flat_map(move |offset| {
        let start = u32::from(first) + u32::from(*offset);
        start..start + u32::from(count)
    })
}

/// Returns the first of `count` consecutive free ports, at or after `from`. They differ from the ports that
/// are `chosen`, which are still free, and are added to these.
fn find_further_ports(from: u16, count: u16, chosen: &mut Vec<u32>) -> Result<u16, Failure> {
    let is_usable = |port| !chosen.contains(&port) && is_free(port);
    let found = candidates(from).find(|first| ports(*first, count, &[0]).all(is_usable));
    let first = found.ok_or_else(|| Failure::io(format!("there are no {count} consecutive free ports")))?;
    chosen.extend(ports(first, count, &[0]));
    Ok(first)
}

/// Returns the first of `count` consecutive free ports, one for each node. For each of the `offsets`, the
/// ports that are higher by this number are free, too. `wanted` is the first port if the user has chosen it.
fn find_ports(wanted: Option<u16>, count: u16, offsets: &[u16]) -> Result<u16, Failure> {
    let ports = |first: u16| ports(first, count, offsets);
    if let Some(first) = wanted {
        return match ports(first).find(|port| !is_free(*port)) {
            None => Ok(first),
            Some(port) => {
                let reason = if port > u32::from(u16::MAX) { "does not exist" } else { "is in use" };
                let message = format!("the demo needs port {port}, which {reason}; choose another --port");
                Err(Failure::usage_of("demo", message))
            }
        };
    }
    let found = candidates(PORT_DEFAULT).find(|first| ports(*first).all(is_free));
    found.ok_or_else(|| Failure::io(format!("there are no {count} consecutive free ports")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_in_use_are_skipped_or_named() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = taken.local_addr().unwrap().port();
        let error = find_ports(Some(port), 1, &[0]).unwrap_err().message;
        assert!(error.contains(&format!("port {port}, which is in use")), "{error}");
        let error = find_ports(Some(65_000), 3, &[HTTP_PORT_OFFSET]).unwrap_err().message;
        assert!(error.contains("port 66000, which does not exist"), "{error}");
        assert!(find_ports(None, 3, &[0, PEER_PORT_OFFSET]).unwrap() >= PORT_DEFAULT);
        let chosen = &mut ports(ETCD_PORT_DEFAULT, 3, &[0]).collect();
        assert!(find_further_ports(ETCD_PORT_DEFAULT, 3, chosen).unwrap() >= ETCD_PORT_DEFAULT + 3);
        assert_eq!(client_port(65_533, 3), u16::MAX);
    }

    /// On Linux, the `bind` succeeds only beside a server for IPv6. On macOS, it does for IPv4, too.
    #[test]
    fn a_port_that_accepts_connections_is_in_use() {
        let Ok(server) = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)) else {
            return eprintln!("skipped: this machine has no IPv6");
        };

        assert!(!is_free(server.local_addr().unwrap().port().into()));
    }
}
