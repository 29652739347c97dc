//! From the settings to a running node: secrets, certificates, listeners and the data directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use log::{LevelFilter, warn};
use quorate_base::limits::{FOLLOWER_INFLIGHT_BYTES_MAX, UNCOMMITTED_BYTES_MAX};
use quorate_base::time::Span;
use quorate_console::{Failure, announce, password, start_log};
use quorate_net::{Address, Listener, Tls, TlsFiles};
use quorate_node::peers::{ClusterKey, PeerIdentities, PeerSettings, Process};
use quorate_node::recovery::Storage;
use quorate_node::recovery::journal::Executor;
use quorate_raft::{Config, NodeId, Payload, ReadMode, Recovered, Replication, Transport};
use quorate_runtime::arbitrary_seed;
use quorate_storage::disk::Directory;
use quorate_storage::node_files::NodeIdentity;
use quorate_storage::wal::Identity;
use quorate_store::{ClusterVersion, MemoryLimit, SupportedVersions};
use signal_hook::iterator::Signals;

use super::host::{EmbeddedNode, Host};
use super::settings::Settings;
use super::start::{Options, run_in};
use crate::allocator::Pages;
use crate::announced::{Announced, own_peer_address};
use crate::data_directory::{Opened, open_storage, reserve_space, snapshot_bytes};
use crate::declared::{ConfigurationFiles, Declared, Sources, WatchedFile, read_first_password};
use crate::redis_files::Replacement;
use crate::{Certificates, Listeners, Setup, data_directory};

type RedisConfiguration = (Declared, Box<dyn ConfigurationFiles>);

/// Reads the files that the settings name, in the same way as the start of the node.
pub fn check_files(settings: &Settings) -> Result<(), Failure> {
    settings.warn_of_missing_secret();
    // Settings are often checked before the secrets are installed.
    let exists = |path: &Path| {
        let is_missing = !path.as_os_str().is_empty() && matches!(path.try_exists(), Ok(false));
        if is_missing {
            warn!("{} does not exist, so it was not checked; the node needs it to start", path.display());
        }
        !is_missing
    };
    if exists(&settings.peer_secret_file) {
        read_peer_secret(settings)?;
    }
    if exists(&settings.tls_cert) & exists(&settings.tls_key) & exists(&settings.tls_ca) {
        load_certificates(settings)?;
    }
    if exists(&settings.password_file) {
        read_first_password(settings)?;
        if exists(&settings.users_file) {
            WatchedFile::read_all(settings)?;
        }
    }
    Ok(())
}

/// Opens the data directory and the listeners, and runs the node. The first start also formats the data
/// directory; with `--join`, it first waits until the node is added to a cluster.
pub fn serve(settings: &Settings) -> Result<(), Failure> {
    start_log(&settings.id.to_string(), LevelFilter::Info)?;
    serve_in(Host::Process, settings, None, start_pages(settings)?, crate::catch_signals())
}

/// Like [`serve`], for a node with a configuration of Redis. The caller has started the log.
pub fn serve_declared(
    settings: &Settings,
    declared: Declared,
    files: Box<dyn ConfigurationFiles>,
    replacement: Replacement,
) -> Result<(), Failure> {
    let redis = Some(((declared, files), replacement));
    serve_in(Host::Process, settings, redis, start_pages(settings)?, crate::catch_signals())
}

/// Checks that a node could read the files in its settings, and listen at its addresses.
pub fn check_start(settings: &Settings) -> Result<(), Failure> {
    read_peer_secret(settings)?;
    read_first_password(settings)?;
    WatchedFile::read_all(settings)?;
    load_certificates(settings)?;
    listen(settings, None).map(drop)
}

fn start_pages(settings: &Settings) -> Result<Pages, Failure> {
    let pages = Pages::start(snapshot_bytes(Path::new(&settings.data)));
    let mut pages = pages.map_err(|error| Failure::io(format!("cannot start a thread: {error}")))?;
    crate::process_info::set_memory_budget(settings.memory_budget);
    pages.prepare_replay(crate::process_info::read().memory_max);
    if crate::process_info::has_little_memory() {
        pages.save_memory();
    }
    Ok(pages)
}

/// Like [`serve`], but leaves the allocator, the logger and the signals to the program that contains the
/// node.
pub(super) fn serve_embedded(settings: &Settings, node: Arc<EmbeddedNode>) -> Result<(), Failure> {
    crate::process_info::set_memory_budget(settings.memory_budget);
    serve_in(Host::Embedded(node), settings, None, Pages::unmanaged(), Signals::new([0; 0]))
}

fn serve_in(
    host: Host,
    settings: &Settings,
    redis: Option<(RedisConfiguration, Replacement)>,
    pages: Pages,
    signals: io::Result<Signals>,
) -> Result<(), Failure> {
    let (id, data) = (NodeId(settings.id), Path::new(&settings.data));
    let (owns_process, (redis, replacement)) = (matches!(host, Host::Process), redis.unzip());
    let mut signals = signals.map_err(|error| Failure::io(format!("cannot handle signals: {error}")))?;
    settings.warn_of_missing_secret();
    let secret = read_peer_secret(settings)?;
    let (mut declared, mut certificates) =
        (Sources::read(settings, redis, &host)?, load_certificates(settings)?);
    let tls = certificates.as_ref().map(|certificates| certificates.loaded.clone());
    let mut listeners = Listeners { tls, ..Listeners::default() };
    let opened = data_directory::open(settings, &secret, (&mut listeners, &mut certificates), &mut signals)?;
    let Some(Opened { mut files, node, is_new, is_called_as_shard }) = opened else { return Ok(()) };
    let (NodeIdentity { identity, founders }, versions) = (node, supported_versions());
    let recorded_peers = files.read_peers().map_err(|error| data_directory::file_failure(data, &error))?;
    let storage = open_node_storage(settings, identity, versions, !recorded_peers.is_empty())?;
    if !is_new {
        data_directory::check_peers(settings, &founders, &known_members(&storage, &founders))?;
        // Listen only now: clients that connected earlier would wait until the log is read.
        listeners = listen(settings, listeners.tls)?;
    } else if founders.is_empty() {
        declared.skip_present_content();
    }
    let is_locked = declared.has_password();
    warn_of_addresses(settings, &listeners, is_locked || !storage.store.users().needs_no_password());
    let Announced { roles, clients, for_sentinel, etcd_url, http_url } = Announced::new(settings, &listeners);
    let of_settings = Options::of(settings, &secret);
    let options =
        Options { roles, for_sentinel, http_url, declared, replacement, is_called_as_shard, ..of_settings };
    let peers = PeerSettings {
        key: ClusterKey::from_lines(identity.cluster, &secret),
        cluster_name: settings.cluster.as_str().into(),
        id,
        client_addresses: clients,
        etcd_url: etcd_url.into(),
        identities: PeerIdentities::new(id, identity.incarnation, !founders.is_empty(), recorded_peers),
        process: Process { number: arbitrary_seed(), pid: std::process::id() },
        addresses: settings.peers.clone(),
        election_timeout: settings.election_timeout,
    };
    let setup = Setup {
        config: raft_config(settings, founders),
        peers,
        data: data.to_owned(),
        files,
        storage,
        pages,
        certificates,
        listeners,
        snapshot_bytes: settings.snapshot_bytes,
        value_bytes_max: settings.value_bytes_max,
        memory_limit: MemoryLimit { bytes: settings.maxmemory, policy: settings.maxmemory_policy },
        subscriber_bytes_max: settings.subscriber_bytes_max,
        clients_max: settings.clients_max,
        placement: settings.placement,
        is_protected: settings.protected_mode,
        first_password: options.declared.first_password,
        resets_password: options.declared.resets_password,
        versions,
        signals,
        on_ready: Box::new(move || announce_ready(owns_process, id)),
    };
    run_in(host, setup, options).map_err(|error| Failure::io(format!("node {}: {error}", id.0)))?;
    remove_socket_files(settings);
    Ok(())
}

/// The next start replaces a file that could not be removed.
fn remove_socket_files(settings: &Settings) {
    socket_files(settings).into_iter().for_each(|path| drop(fs::remove_file(path)));
}

/// Opens the log and the snapshots. Damage may cost entries if other nodes can have them.
fn open_node_storage(
    settings: &Settings,
    identity: Identity,
    versions: SupportedVersions,
    has_met_peers: bool,
) -> Result<Storage<Directory>, Failure> {
    let (data, has_peers) = (Path::new(&settings.data), has_met_peers || settings.peers.len() > 1);
    reserve_space(data, open_storage(data, identity, versions, Executor::Node, None, has_peers)?)
}

/// The members of the cluster; none if the log has lost entries, which may have changed them.
fn known_members(storage: &Storage<Directory>, founders: &[NodeId]) -> Vec<NodeId> {
    if storage.writer.lost_end().is_some() { Vec::new() } else { members(&storage.recovered, founders) }
}

/// Prints that the node serves clients, unless the output belongs to another program.
fn announce_ready(owns_process: bool, id: NodeId) {
    if owns_process {
        announce(&format!("ready: node {}", id.0));
    }
}

/// Warns of addresses at which other machines will not be served.
fn warn_of_addresses(settings: &Settings, listeners: &Listeners, has_password: bool) {
    warn_of_loopback(settings);
    if settings.protected_mode && !has_password {
        warn_of_protected_mode(&listeners.clients);
    }
}

/// Many systems give the machine's own name a loopback address. Then other machines cannot reach this node.
fn warn_of_loopback(settings: &Settings) {
    // With TLS, the other nodes are told the name, and look it up themselves.
    let is_reachable = |address: &Address| {
        matches!(address, Address::Tls(..)) && address.sockets().iter().any(|it| !it.ip().is_loopback())
    };
    if settings.peers.len() > 1
        && !settings.peer.iter().any(is_reachable)
        && let Some(own @ (Address::Tcp(endpoint) | Address::Tls(endpoint))) = own_peer_address(settings)
        && let Some(name) = own.name().filter(|name| !name.starts_with("localhost:"))
        && endpoint.sockets().all(|address| address.ip().is_loopback())
    {
        warn!(
            "{name} is a loopback address on this machine, so other machines cannot reach this node: use its \
             IP address in peers, or correct /etc/hosts"
        );
    }
}

/// Warns if the node listens for clients on other machines, which protected mode will reject. Builds before
/// 0.2.0 accept all clients, so the operator of such a cluster may not expect this mode.
fn warn_of_protected_mode(listeners: &[Listener]) {
    let is_remote = |listener: &Listener| match listener.address() {
        Ok(Address::Tcp(endpoint) | Address::Tls(endpoint)) => {
            endpoint.socket().is_ok_and(|address| !address.ip().is_loopback())
        }
        _ => false,
    };
    if listeners.iter().any(is_remote) {
        warn!(
            "clients on other machines are rejected until there is a password: run \
             'quorate cli ACL SETUSER default \">PASSWORD\"' on this machine, or set protected-mode to false"
        );
    }
}

/// The cluster versions that this node supports. Tests of upgrades set `TEST_CLUSTER_VERSION`, so that a
/// build with debug assertions behaves like another release.
fn supported_versions() -> SupportedVersions {
    let mut versions = SupportedVersions::default();
    if cfg!(debug_assertions)
        && let Some(latest) = std::env::var("TEST_CLUSTER_VERSION").ok().and_then(|text| text.parse().ok())
    {
        versions.latest = ClusterVersion(latest);
    }
    versions
}

/// The paths of the Unix sockets on which this node listens.
fn socket_files(settings: &Settings) -> Vec<PathBuf> {
    let path = |address: &Address| match address {
        Address::Unix(path) => Some(path.clone()),
        Address::Tcp(_) | Address::Tls(_) => None,
    };
    settings.listen_addresses().filter_map(|(_, address)| path(address)).collect()
}

/// Reads the certificates in the settings, if there are any.
pub(super) fn load_certificates(settings: &Settings) -> Result<Option<Certificates>, Failure> {
    if settings.tls_cert.as_os_str().is_empty() {
        return Ok(None);
    }
    let files = TlsFiles {
        certificate: settings.tls_cert.clone(),
        key: settings.tls_key.clone(),
        ca: settings.tls_ca.clone(),
    };
    let peer_host = match own_peer_address(settings) {
        Some(Address::Tls(endpoint)) => Some(endpoint.host().to_owned()),
        _ => None,
    };
    let loaded = Certificates::load(files, settings.tls_client_certificates, peer_host);
    loaded.map(Some).map_err(|error| Failure::usage_of("serve", error))
}

/// Listens on all addresses in the settings.
pub(super) fn listen(settings: &Settings, tls: Option<Tls>) -> Result<Listeners, Failure> {
    let (peers, clients) = (listen_on(&settings.peer)?, listen_with_permissions(settings, &settings.client)?);
    let (http, etcd) = (listen_on(&settings.http)?, listen_with_permissions(settings, &settings.etcd)?);
    Ok(Listeners { peers, clients, http, etcd, tls })
}

pub(super) fn listen_on(addresses: &[Address]) -> Result<Vec<Listener>, Failure> {
    crate::listen(addresses).map_err(|error| Failure::io(error.to_string()))
}

/// Like [`listen_on`], with the permissions in `unixsocketperm`.
pub(super) fn listen_with_permissions(
    settings: &Settings,
    addresses: &[Address],
) -> Result<Vec<Listener>, Failure> {
    let mode = Some(settings.unixsocketperm).filter(|mode| *mode > 0);
    let is_ipv6_only = settings.binds_like_redis && addresses == settings.client;
    crate::binding::listen_with_mode(addresses, mode, is_ipv6_only)
        .map_err(|error| Failure::io(error.to_string()))
}

/// The members in the newest stored configuration, committed or not.
fn members(recovered: &Recovered, founders: &[NodeId]) -> Vec<NodeId> {
    let in_log = recovered.entries.iter().rev().find_map(|entry| match &entry.payload {
        Payload::Membership(membership) => Some(&**membership),
        _ => None,
    });
    match in_log.or(recovered.membership.as_ref()) {
        Some(membership) => membership.members().iter().map(|member| member.id).collect(),
        None => founders.to_vec(),
    }
}

/// The interval at which a leader sends entries to followers that are not needed for a majority. It is long
/// enough to batch most single writes under load, and short enough that these followers can replace a slow
/// voter in the majority.
const BATCH_INTERVAL: Span = Span::milliseconds(5);

fn raft_config(settings: &Settings, founders: Vec<NodeId>) -> Config {
    let election_timeout = settings.election_timeout;
    let milliseconds = election_timeout.0 / 1_000;
    Config {
        election_timeout,
        initial_election_timeout: settings.first_election_delay,
        heartbeat: settings.heartbeat,
        // An open connection loses no messages, and a closed one is reported. So an early retry is useless.
        reply_timeout_min: election_timeout.min(Span::milliseconds(1_000)),
        // The requests of an early election are lost while the connections are not open yet.
        vote_retry_interval: Span::milliseconds((milliseconds / 20).clamp(1, 1_000))
            .min(settings.first_election_delay),
        replication: Replication::All { batch_interval: BATCH_INTERVAL.min(settings.heartbeat) },
        reads: if settings.leases { ReadMode::Lease } else { ReadMode::ReadIndex },
        inflight_max: 256,
        inflight_bytes_max: FOLLOWER_INFLIGHT_BYTES_MAX,
        transport: Transport::Stream,
        uncommitted_bytes_max: UNCOMMITTED_BYTES_MAX,
        write_timeout: (election_timeout + election_timeout).max(Span::milliseconds(1_000)),
        ..Config::new(NodeId(settings.id), founders)
    }
}

/// The secret that all nodes of the cluster share. Empty if the settings name no file.
pub(crate) fn read_peer_secret(settings: &Settings) -> Result<Vec<u8>, Failure> {
    password::read_peer_secret(&settings.peer_secret_file, settings.is_new_cluster())
}

#[cfg(test)]
#[path = "raft_mode_tests.rs"]
mod raft_mode_tests;
