//! Directories, ports and arguments of the nodes of a demo.
//!
//! The directories `node1` to `nodeN` are created together before the first start, and determine the number
//! of nodes of later starts. With several shards, the file `shards` has their number, and each has the next
//! few nodes. Ports may differ from start to start.

use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use quorate_console::ownership::create_private_directory;
use quorate_console::password::BYTE_ORDER_MARK;
use quorate_console::{Failure, lock_failure};
use quorate_net::Address;
use quorate_storage::disk::Directory;

use super::certificates;
use super::options::{DemoOptions, SHARDS_MAX};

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

/// The number of nodes of a new demo.
const NODES_DEFAULT: u16 = 3;

/// The file with the number of shards. A demo without it has one.
const SHARDS_FILE: &str = "shards";

/// The options of a node that uses TLS.
const TLS_OPTIONS: [[&str; 2]; 4] = [
    ["--tls-cert", certificates::CERTIFICATE],
    ["--tls-key", certificates::KEY],
    ["--tls-ca", certificates::CA],
    ["--tls-client-certificates", "none"],
];

pub(super) struct Layout {
    /// The directory of the demo, as an absolute path.
    pub(super) directory: PathBuf,
    pub(super) program: PathBuf,
    pub(super) nodes: Vec<NodeLayout>,
    /// The number of nodes of each shard.
    pub(super) shard_size: usize,
    /// The certificate of the authority, if the demo uses TLS.
    pub(super) ca: Option<PathBuf>,
    /// Prevents a second demo in the same directory.
    _lock: Directory,
}

#[derive(Clone, Debug)]
pub(super) struct NodeLayout {
    pub(super) id: u16,
    pub(super) client_port: u16,
    /// The port of the dashboard, if there is one.
    pub(super) http_port: Option<u16>,
    /// The port of the etcd API, if there is one.
    pub(super) etcd_port: Option<u16>,
    /// The port with the role `single`, if there is one.
    pub(super) single_port: Option<u16>,
    has_tls: bool,
    /// The working directory of the process. Relative to it, the paths of Unix sockets are short, as the
    /// operating system requires.
    pub(super) directory: PathBuf,
    pub(super) program: PathBuf,
    pub(super) arguments: Vec<String>,
}

/// The ports of node 1. Each further node has the next ones.
struct FirstPorts {
    client: u16,
    has_http: bool,
    etcd: Option<u16>,
    single: Option<u16>,
}

impl FirstPorts {
    fn find(
        options: &DemoOptions,
        count: u16,
        has_tcp_peers: bool,
        has_shards: bool,
    ) -> Result<Self, Failure> {
        // With `--program`, the nodes may be of an older release without HTTP and roles.
        let has_http = options.program.is_none();
        let mut offsets = vec![0];
        offsets.extend(has_tcp_peers.then_some(PEER_PORT_OFFSET));
        offsets.extend(has_http.then_some(HTTP_PORT_OFFSET));
        let client = find_ports(options.port, count, &offsets)?;
        let mut chosen: Vec<u32> = ports(client, count, &offsets).collect();
        let mut further =
            |is_wanted: bool, from| is_wanted.then(|| find_further_ports(from, count, &mut chosen));
        let etcd = further(options.has_etcd, ETCD_PORT_DEFAULT).transpose()?;
        let preferred = client.checked_add(SINGLE_PORT_OFFSET + count).map_or(PORT_DEFAULT, |it| it - count);
        let single = further(has_http && !has_shards, preferred).transpose()?;
        Ok(FirstPorts { client, has_http, etcd, single })
    }
}

impl Layout {
    /// Creates and locks the directory, and finds free ports.
    pub(super) fn open(options: &DemoOptions) -> Result<Layout, Failure> {
        let shown = options.directory.display();
        let unusable = |error| Failure::io(format!("cannot use the directory {shown}: {error}"));
        fs::create_dir_all(&options.directory).map_err(unusable)?;
        let directory = fs::canonicalize(&options.directory).map_err(unusable)?;
        let lock = Directory::open(&directory).map_err(|error| lock_failure(&error))?;
        let shards = choose_shard_count(&directory, options)?;
        let size = choose_node_count(&directory, options.nodes, shards)?;
        let (count, has_tcp_peers) = (shards * size, options.has_tcp_peers || shards > 1);
        if shards > 1 && !directory.join(SHARDS_FILE).exists() {
            fs::write(directory.join(SHARDS_FILE), format!("{shards}\n")).map_err(unusable)?;
        }
        for id in 1..=count {
            create_private_directory(&directory.join(format!("node{id}"))).map_err(unusable)?;
        }
        let first = FirstPorts::find(options, count, has_tcp_peers, shards > 1)?;
        let program = options.program.clone().map_or_else(std::env::current_exe, fs::canonicalize);
        let program = program.map_err(|error| Failure::io(format!("cannot find the program: {error}")))?;
        if options.has_tls {
            certificates::create(&directory)?;
        }
        let scheme = if options.has_tls { "tls" } else { "tcp" };
        let peer = |id: u16| match has_tcp_peers {
            true => format!("{scheme}:127.0.0.1:{}", client_port(first.client, id) + PEER_PORT_OFFSET),
            false => format!("unix:node{id}.peer.sock"),
        };
        let node = |id: u16| {
            let members = (1..=count).filter(|other| (other - 1) / size == (id - 1) / size);
            let peers: Vec<String> = members.map(|id| format!("{id}={}", peer(id))).collect();
            let [etcd_port, single_port] = [first.etcd, first.single].map(|it| Some(client_port(it?, id)));
            let client_port = client_port(first.client, id);
            let mut arguments = vec!["serve".to_owned()];
            if !options.serve_options.iter().any(|word| word == "--auto-membership") {
                arguments.push("--bootstrap".to_owned());
            }
            let http_port = first.has_http.then_some(client_port + HTTP_PORT_OFFSET);
            for (name, value) in [
                ("--id", Some(id.to_string())),
                ("--data", Some(format!("node{id}"))),
                ("--client", Some(format!("{scheme}:localhost:{client_port}"))),
                ("--client", Some(format!("unix:node{id}.sock"))),
                ("--client", single_port.map(|port| format!("single={scheme}:localhost:{port}"))),
                ("--peer", Some(peer(id))),
                ("--peers", Some(peers.join(","))),
                ("--http", http_port.map(|port| format!("tcp:localhost:{port}"))),
                ("--etcd", etcd_port.map(|port| format!("{scheme}:localhost:{port}"))),
            ] {
                arguments.extend(value.into_iter().flat_map(|value| [name.to_owned(), value]));
            }
            if options.has_tls {
                arguments.extend(TLS_OPTIONS.as_flattened().iter().map(|word| (*word).to_owned()));
            }
            arguments.extend(options.serve_options.iter().cloned());
            let (directory, program, has_tls) = (directory.clone(), program.clone(), options.has_tls);
            NodeLayout {
                id,
                client_port,
                http_port,
                etcd_port,
                single_port,
                has_tls,
                directory,
                program,
                arguments,
            }
        };
        let ca = options.has_tls.then(|| directory.join(certificates::CA));
        let nodes = (1..=count).map(node).collect();
        Ok(Layout { nodes, shard_size: size.into(), ca, directory, program, _lock: lock })
    }

    /// Whether there are several shards.
    pub(super) fn has_shards(&self) -> bool {
        self.nodes.len() > self.shard_size
    }

    /// The client addresses of the nodes of each shard.
    pub(super) fn shard_addresses(&self) -> Vec<Vec<Address>> {
        let shards = self.nodes.chunks(self.shard_size);
        shards.map(|nodes| nodes.iter().map(NodeLayout::client_address).collect()).collect()
    }
}

impl NodeLayout {
    /// The TCP address for clients.
    pub(super) fn client_address(&self) -> Address {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.client_port)).into();
        if self.has_tls { Address::Tls(address) } else { Address::Tcp(address) }
    }

    /// The Unix socket for clients.
    pub(super) fn client_socket(&self) -> PathBuf {
        self.directory.join(format!("node{}.sock", self.id))
    }

    /// The file that receives the output of the process.
    pub(super) fn log_file(&self) -> PathBuf {
        self.directory.join(format!("node{}.log", self.id))
    }
}

/// The number of shards: that of the existing demo in the directory, else that of the options.
fn choose_shard_count(directory: &Path, options: &DemoOptions) -> Result<u16, Failure> {
    let path = directory.join(SHARDS_FILE);
    let unusable = |cause: &str| Failure::io(format!("cannot use {}: {cause}", path.display()));
    let existing = match fs::read_to_string(&path) {
        Ok(text) => {
            let count = text.trim_start_matches(BYTE_ORDER_MARK).trim().parse().ok();
            let count = count.filter(|count| (1..=SHARDS_MAX).contains(count));
            Some(count.ok_or_else(|| unusable("it must contain the number of shards"))?)
        }
        Err(error) if error.kind() == ErrorKind::NotFound => directory.join("node1").exists().then_some(1),
        Err(error) => return Err(unusable(&error.to_string())),
    };
    let count = choose("shards", directory, existing, options.shards)?.unwrap_or(1);
    if count > 1 && options.has_etcd {
        return Err(Failure::usage_of("demo", "--etcd needs a cluster without shards"));
    }
    Ok(count)
}

/// The number of nodes of each shard: that of the existing demo in the directory, else `wanted` or the
/// default.
fn choose_node_count(directory: &Path, wanted: Option<u16>, shards: u16) -> Result<u16, Failure> {
    let all = (1..).take_while(|id| directory.join(format!("node{id}")).exists()).count();
    let existing = u16::try_from(all).expect("a demo has few nodes").div_ceil(shards);
    Ok(choose("nodes", directory, (existing > 0).then_some(existing), wanted)?.unwrap_or(NODES_DEFAULT))
}

/// The value of an option that cannot change after the first start.
fn choose(
    name: &str,
    directory: &Path,
    existing: Option<u16>,
    wanted: Option<u16>,
) -> Result<Option<u16>, Failure> {
    match (existing, wanted) {
        (Some(existing), Some(wanted)) if existing != wanted => Err(Failure::usage_of(
            "demo",
            format!(
                "--{name} is {wanted}, but the cluster in {} has {existing} {name}; choose another --dir",
                directory.display()
            ),
        )),
        _ => Ok(existing.or(wanted)),
    }
}

/// The client port of a node, if that of node 1 is `first`.
fn client_port(first: u16, id: u16) -> u16 {
    // Without the parentheses, this would overflow if the result is the highest port.
    first + (id - 1)
}

fn is_free(port: u32) -> bool {
    u16::try_from(port).is_ok_and(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok())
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
    let found = (from..=u16::MAX).find(|first| ports(*first, count, &[0]).all(is_usable));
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
    let found = (PORT_DEFAULT..=u16::MAX).find(|first| ports(*first).all(is_free));
    found.ok_or_else(|| Failure::io(format!("there are no {count} consecutive free ports")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_determines_the_number_of_nodes() {
        let directory = std::env::temp_dir().join(format!("quorate-demo-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        assert_eq!(choose_node_count(&directory, None, 1).unwrap(), 3);
        assert_eq!(choose_node_count(&directory, Some(5), 1).unwrap(), 5);
        fs::create_dir_all(directory.join("node1")).unwrap();
        fs::create_dir_all(directory.join("node2")).unwrap();
        assert_eq!(choose_node_count(&directory, None, 1).unwrap(), 2);
        assert_eq!(choose_node_count(&directory, None, 2).unwrap(), 1);
        let error = choose_node_count(&directory, Some(3), 1).unwrap_err().message;
        assert!(error.contains("has 2 nodes"), "{error}");
        fs::remove_dir_all(directory).unwrap();
    }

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
}
