//! Directories and arguments of the nodes of a demo.
//!
//! The directories `node1` to `nodeN` are created together before the first start, and determine the number
//! of nodes of later starts. With several shards, the file `shards` has their number, and each has the next
//! few nodes.

use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use quorate_console::ownership::create_private_directory;
use quorate_console::password::BYTE_ORDER_MARK;
use quorate_console::{Failure, lock_failure};
use quorate_net::{Address, ReservedPort};
use quorate_storage::disk::Directory;
use tempfile::TempDir;

use super::certificates;
use super::options::{DemoOptions, SHARDS_MAX};
use super::ports::{NeededPorts, NodePorts};

/// The number of nodes of a new demo.
const NODES_DEFAULT: u16 = 3;

/// The file with the number of shards. A demo without it has one.
const SHARDS_FILE: &str = "shards";

/// The option for the time before the first election of a new cluster.
const FIRST_ELECTION_DELAY: &str = "--first-election-delay";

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
    /// Whether the first node of a shard should begin as a follower; see `first_leader`.
    pub(super) avoids_first_leader: bool,
    /// The certificate of the authority, if the demo uses TLS.
    pub(super) ca: Option<PathBuf>,
    /// Prevents a second demo in the same directory.
    _lock: Directory,
    _reserved: Vec<ReservedPort>,
    /// Removes the directory on drop, if it is temporary.
    _temporary: Option<TempDir>,
}

#[derive(Clone, Debug)]
pub(super) struct NodeLayout {
    pub(super) id: u16,
    pub(super) ports: NodePorts,
    has_tls: bool,
    /// The working directory of the process. Relative to it, the paths of Unix sockets are short, as the
    /// operating system requires.
    pub(super) directory: PathBuf,
    pub(super) program: PathBuf,
    pub(super) arguments: Vec<String>,
}

impl Layout {
    /// Creates and locks the directory, and finds free ports.
    pub(super) fn open(options: &DemoOptions) -> Result<Layout, Failure> {
        let place = options.directory.clone().unwrap_or_else(std::env::temp_dir);
        let unusable = |error| Failure::io(format!("cannot use the directory {}: {error}", place.display()));
        let temporary = options.directory.is_none().then(|| TempDir::with_prefix("quorate-"));
        let temporary = temporary.transpose().map_err(unusable)?;
        let directory = temporary.as_ref().map_or(place.as_path(), TempDir::path);
        fs::create_dir_all(directory).map_err(unusable)?;
        let directory = fs::canonicalize(directory).map_err(unusable)?;
        let lock = Directory::open(&directory).map_err(|error| lock_failure(&error))?;
        let shards = choose_shard_count(&directory, options)?;
        let size = choose_node_count(&directory, options.nodes, shards)?;
        let count = shards * size;
        if shards > 1 && !directory.join(SHARDS_FILE).exists() {
            fs::write(directory.join(SHARDS_FILE), format!("{shards}\n")).map_err(unusable)?;
        }
        for id in 1..=count {
            create_private_directory(&directory.join(format!("node{id}"))).map_err(unusable)?;
        }
        let (needed, mut reserved) = (NeededPorts::of(options, shards > 1), Vec::new());
        let ports = match options.port {
            None if options.is_controlled => (0..count).map(|_| needed.reserve(&mut reserved)).collect(),
            wanted => needed.find(wanted, count),
        }?;
        let program = options.program.clone().map_or_else(std::env::current_exe, fs::canonicalize);
        let program = program.map_err(|error| Failure::io(format!("cannot find the program: {error}")))?;
        if options.has_tls {
            certificates::create(&directory)?;
        }
        let node = |(id, own): (u16, &NodePorts)| NodeLayout {
            id,
            ports: *own,
            has_tls: options.has_tls,
            directory: directory.clone(),
            program: program.clone(),
            arguments: serve_arguments(options, id, size, &ports),
        };
        Ok(Layout {
            nodes: (1..).zip(&ports).map(node).collect(),
            shard_size: size.into(),
            avoids_first_leader: avoids_first_leader(options, size),
            ca: options.has_tls.then(|| directory.join(certificates::CA)),
            directory,
            program,
            _lock: lock,
            _reserved: reserved,
            _temporary: temporary,
        })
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
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.ports.client)).into();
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

/// With `--program`, the nodes may be of an older release, which lacks the setting for an early election.
fn avoids_first_leader(options: &DemoOptions, shard_size: u16) -> bool {
    shard_size > 1 && options.program.is_none()
}

/// The node that starts the first election of a new shard at once. There is at most one, because several
/// early candidates would split the votes. `first` is the lowest id in the shard.
fn early_candidate(options: &DemoOptions, first: u16, shard_size: u16) -> Option<u16> {
    // A node refuses a setting that is given twice.
    if options.serve_options.iter().any(|word| word.starts_with(FIRST_ELECTION_DELAY)) {
        return None;
    }

    if avoids_first_leader(options, shard_size) {
        return Some(first + 1);
    }
    options.is_controlled.then_some(first)
}

/// The command line of a node. `ports` are those of all nodes.
fn serve_arguments(options: &DemoOptions, id: u16, shard_size: u16, ports: &[NodePorts]) -> Vec<String> {
    let scheme = if options.has_tls { "tls" } else { "tcp" };
    // Ports are reserved only at this address.
    let host = if options.is_controlled { "127.0.0.1" } else { "localhost" };
    let peer = |id: u16| match ports[usize::from(id - 1)].peer {
        Some(port) => format!("{scheme}:127.0.0.1:{port}"),
        None => format!("unix:node{id}.peer.sock"),
    };
    let (own, first) = (ports[usize::from(id - 1)], id - (id - 1) % shard_size);
    let peers: Vec<String> = (first..first + shard_size).map(|id| format!("{id}={}", peer(id))).collect();
    let is_early = early_candidate(options, first, shard_size) == Some(id);
    let mut arguments = vec!["serve".to_owned()];
    if !options.serve_options.iter().any(|word| word.trim_end_matches("=true") == "--auto-membership") {
        arguments.push("--bootstrap".to_owned());
    }
    for (name, value) in [
        ("--id", Some(id.to_string())),
        ("--data", Some(format!("node{id}"))),
        ("--client", Some(format!("{scheme}:{host}:{}", own.client))),
        ("--client", Some(format!("unix:node{id}.sock"))),
        ("--client", own.single.map(|port| format!("single={scheme}:{host}:{port}"))),
        ("--peer", Some(peer(id))),
        ("--peers", Some(peers.join(","))),
        ("--http", own.http.map(|port| format!("tcp:{host}:{port}"))),
        ("--etcd", own.etcd.map(|port| format!("{scheme}:{host}:{port}"))),
        (FIRST_ELECTION_DELAY, is_early.then(|| "1".to_owned())),
    ] {
        arguments.extend(value.into_iter().flat_map(|value| [name.to_owned(), value]));
    }
    if options.has_tls {
        arguments.extend(TLS_OPTIONS.as_flattened().iter().map(|word| (*word).to_owned()));
    }
    arguments.extend(options.serve_options.iter().cloned());
    arguments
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
}
