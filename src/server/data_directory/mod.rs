//! Opens the data directory, and formats it at the first start. `quorate bootstrap` does only this.
//!
//! The file `identity` is written once, when the directory is formatted. It contains the incarnation (a
//! random id of the directory), the cluster id, and the founders, which are the initial voters of the
//! cluster. Later starts do not change the file. They only use the addresses in `--peers`, and
//! `check_peers` rejects node ids in `--peers` that contradict the stored members.
//!
//! A directory is formatted only with `--bootstrap`, `--join` or `--auto-membership`, because a node that has
//! lost its disk must not start again with its old id and an empty disk (R18). The first start formats the
//! directory last, after all steps that may fail, such as listening. So after an error, the same command can
//! be repeated. `content` decides which of these ways applies.

mod automatic;
mod content;
pub(crate) mod file_calls;
mod filling;
mod journal;
mod layout;
mod lost_log;
pub mod new_cluster;
pub mod recover;
pub(crate) mod room;
pub(crate) mod space;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use content::Source;
pub use filling::{Filling, has_node};
use filling::{cannot_create, cannot_open, lock_directory, read_content};
pub use layout::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY, SUBDIRECTORY};
use log::{info, warn};
use quorate_base::identity::{ClusterId, Incarnation};
use quorate_console::{Failure, ownership, shell_path};
use quorate_net::Address;
use quorate_node::recovery::journal::Executor;
use quorate_node::recovery::{Precautions, Storage, StorageError, begin_first_log};
use quorate_raft::{Index, NodeId, Position};
use quorate_runtime::{Clock, arbitrary_seed};
use quorate_storage::disk::{Directory, sync_directories_above};
use quorate_storage::node_files::{FileError, IDENTITY, NodeFiles, NodeIdentity, PEERS};
use quorate_storage::snapshot::SnapshotError;
use quorate_storage::wal;
use quorate_storage::wal::ReadError;
use quorate_store::SupportedVersions;
use signal_hook::iterator::Signals;

use super::declared::read_first_password;
use super::serve::{listen, listen_on, listen_with_permissions, load_certificates};
use super::settings::Settings;
use crate::{Certificates, Listeners};

/// The default names of the files of Redis.
const REDIS_FILES: [&str; 3] = ["dump.rdb", "appendonly.aof", "appendonlydir"];

/// A data directory that belongs to this node.
pub(super) struct Opened {
    pub(super) files: NodeFiles<Directory>,
    pub(super) node: NodeIdentity,
    /// Whether this start formatted the directory.
    pub(super) is_new: bool,
    /// Whether another shard has called this node while it waited for its cluster.
    pub(super) is_called_as_shard: bool,
}

/// Opens the data directory. If it is not formatted, and `--bootstrap` or `--join` is set, opens the
/// listeners and then formats the directory. The listeners come first for two reasons: with `--join`, the
/// cluster must reach this node to add it; and if listening fails, the same command can be repeated. Returns
/// `None` if a signal arrived while the node waited to be added to a cluster.
pub(super) fn open(
    settings: &Settings,
    secret: &[u8],
    (listeners, certificates): (&mut Listeners, &mut Option<Certificates>),
    signals: &mut Signals,
) -> Result<Option<Opened>, Failure> {
    let (id, data) = (NodeId(settings.id), Path::new(&settings.data));
    let source = read_content(data)?.source(settings)?;
    warn_of_unused_data(data);
    if source == Source::Replacement {
        let tls = listeners.tls.as_ref().map(|tls| tls.connector.clone()).unwrap_or_default();
        if !lost_log::give_up_identity(settings, secret, &tls, signals)? {
            return Ok(None);
        }
    }
    if let Source::Inquiry | Source::Replacement = source {
        return automatic::format_directory(settings, secret, (listeners, certificates), signals);
    }
    // With `--join`: the id of the cluster that has added this node.
    let mut joined_cluster = None;
    if source != Source::OwnFiles {
        quorate_console::check_is_local(&settings.data)?;
        *listeners = listen(settings, listeners.tls.take())?;
        if source == Source::Join {
            info!(
                "waiting to be added to a cluster; run RAFT.ADD {} ADDRESS on one of its nodes; ADDRESS is \
                 where they reach the --peer port of this node",
                id.0
            );
            joined_cluster = without_clients(settings, listeners, |listeners| {
                crate::wait_for_cluster(listeners, certificates, id, secret, signals)
            })?;
            if joined_cluster.is_none() {
                return Ok(None);
            }
        }
        ownership::create_private_directory(data).map_err(|error| cannot_open(data, &error))?;
    }
    let mut files = NodeFiles::new(lock_directory(data)?);
    if let Some(node) = files.read_identity(id).map_err(|error| file_failure(data, &error))? {
        check_cluster(settings, &node)?;
        files.remove_incarnation().map_err(|error| file_failure(data, &error))?;
        return Ok(Some(Opened { files, node, is_new: false, is_called_as_shard: false }));
    }
    let (cluster, founders) = match joined_cluster {
        Some(cluster) => (cluster, Vec::new()),
        None => {
            let founders: Vec<NodeId> = settings.peers.iter().map(|(id, _)| *id).collect();
            (cluster_id(&settings.cluster, &founders), founders)
        }
    };
    let identity = wal::Identity { cluster, node: id, incarnation: Incarnation(arbitrary_seed()) };
    let node = NodeIdentity { identity, founders };
    format(data, &mut files, &node)?;
    Ok(Some(Opened { files, node, is_new: true, is_called_as_shard: false }))
}

/// Waits for the cluster. Meanwhile, clients get a connection error instead of no reply.
fn without_clients<T>(
    settings: &Settings,
    listeners: &mut Listeners,
    wait: impl FnOnce(&mut Listeners) -> std::io::Result<Option<T>>,
) -> Result<Option<T>, Failure> {
    listeners.clients.clear();
    listeners.http.clear();
    listeners.etcd.clear();
    let found =
        wait(listeners).map_err(|error| Failure::io(format!("cannot wait for the cluster: {error}")))?;
    if found.is_some() {
        listeners.clients = listen_with_permissions(settings, &settings.client)?;
        listeners.http = listen_on(&settings.http)?;
        listeners.etcd = listen_with_permissions(settings, &settings.etcd)?;
    }
    Ok(found)
}

/// Warns of data that a node in this directory does not load.
fn warn_of_unused_data(data: &Path) {
    for path in REDIS_FILES.map(|name| data.join(name)).iter().filter(|path| path.exists()) {
        warn!(
            "{} is not loaded, and SAVE does not update it. Move it away, so that no backup copies it. To \
             copy its keys first, run: quorate import {}",
            path.display(),
            shell_path(path)
        );
    }
    let inner = data.join(SUBDIRECTORY);
    if inner.join(IDENTITY).exists() {
        warn!("{} contains another node, whose data is not loaded; see --data", inner.display());
    }
}

pub(super) fn file_failure(data: &Path, error: &FileError) -> Failure {
    let message = format!("{}: {error}", data.display());
    match error {
        FileError::Damaged { .. } => Failure::damaged(message),
        FileError::Failed { .. } => Failure::io(message),
    }
}

/// The id of a new cluster. All founders compute the same id from the same settings, without exchanging
/// messages.
fn cluster_id(name: &str, founders: &[NodeId]) -> ClusterId {
    let ids: Vec<u16> = founders.iter().map(|id| id.0).collect();
    ClusterId(xxhash_rust::xxh3::xxh3_64(format!("{name} {ids:?}").as_bytes()))
}

/// Checks that the name of the cluster has not changed since the directory was formatted.
fn check_cluster(settings: &Settings, node: &NodeIdentity) -> Result<(), Failure> {
    let NodeIdentity { identity, founders } = node;
    let Settings { data, cluster, .. } = settings;
    // A node that has joined a cluster does not store the founders, so it cannot compute the cluster id.
    // With `auto-membership`, only the upper half of the id follows from the settings.
    if founders.is_empty() || cluster_id(cluster, founders).0 >> 32 == identity.cluster.0 >> 32 {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "{data} belongs to a cluster with a different name than {cluster:?}; see --cluster"
    )))
}

/// Compares `--peers` with the members of an existing directory. Rejects contradictions that would lead to
/// several clusters where one was intended.
pub(super) fn check_peers(
    settings: &Settings,
    founders: &[NodeId],
    members: &[NodeId],
) -> Result<(), Failure> {
    let founders: BTreeSet<NodeId> = founders.iter().copied().collect();
    let members: BTreeSet<NodeId> = members.iter().copied().collect();
    let in_peers: BTreeSet<NodeId> = settings.peers.iter().map(|(id, _)| *id).collect();
    let data = &settings.data;
    // A node that has just joined may not know the members yet. Then there is nothing to compare with.
    if members.is_empty() {
        return Ok(());
    }
    if settings.is_alone() && members.len() > 1 {
        return Err(Failure::usage(format!(
            "{data} belongs to a cluster of {}, but the others cannot reach this node; set QUORATE_PEERS",
            node_list(&members)
        )));
    }
    let is_unknown = |id: &&NodeId| !founders.contains(id) && !members.contains(id);
    let unknown: BTreeSet<NodeId> = in_peers.iter().filter(is_unknown).copied().collect();
    if settings.bootstrap && in_peers != founders && in_peers != members {
        let message = format!(
            "--bootstrap is for a new cluster, but {data} belongs to a cluster of {}, and --peers names {}. \
             To start this node, omit --bootstrap; use RAFT.ADD and RAFT.REMOVE to change the members. For a \
             new cluster, use an empty directory",
            node_list(&members),
            node_list(&in_peers)
        );
        // With empty directories and the same settings, the unknown nodes would create a second cluster if
        // they are a majority of it.
        if unknown.len() > in_peers.len() / 2 {
            return Err(Failure::usage(message));
        }
        warn!("{message}. This node continues as a member of its cluster");
        return Ok(());
    }
    if unknown.is_empty() || settings.auto_membership {
        return Ok(());
    }
    if founders.len() == 1 && members == founders {
        return Err(Failure::usage(format!(
            "--peers names {}, but {data} belongs to a cluster with a single member, {}, because it was \
             bootstrapped without --peers. Nodes that were bootstrapped like that are separate clusters. To \
             make one cluster, keep this directory and start this node without the others in --peers; start \
             the others with empty directories and --join, and add them with RAFT.ADD (see \
             docs/manual-membership.md)",
            node_list(&unknown),
            node_list(&members)
        )));
    }
    warn!(
        "--peers names {}, but the members of the cluster are {}. To add a node, start it with --join and \
         use RAFT.ADD",
        node_list(&unknown),
        node_list(&members)
    );
    Ok(())
}

/// `node 1` or `nodes 1, 2`.
fn node_list(ids: &BTreeSet<NodeId>) -> String {
    let ids: Vec<String> = ids.iter().map(|id| id.0.to_string()).collect();
    let noun = if ids.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", ids.join(", "))
}

/// Creates the log, and marks the directory as formatted.
pub(super) fn format(
    data: &Path,
    files: &mut NodeFiles<Directory>,
    node: &NodeIdentity,
) -> Result<(), Failure> {
    format_after(data, files, node, Position::default())
}

/// Formats a directory that has a snapshot up to `last`.
fn format_after(
    data: &Path,
    files: &mut NodeFiles<Directory>,
    node: &NodeIdentity,
    last: Position,
) -> Result<(), Failure> {
    for name in [LOG_DIRECTORY, SNAPSHOT_DIRECTORY] {
        let path = data.join(name);
        ownership::create_subdirectory(&path).map_err(|error| cannot_create(&path, &error))?;
    }
    // The data directory may be new. If it were missing after a power failure, the node could vote again.
    sync_directories_above(data).map_err(|error| cannot_create(data, &error))?;
    let disk = lock_directory(&data.join(LOG_DIRECTORY))?;
    let mut log =
        wal::create(disk, node.identity, space::initial_log_sizes()).map_err(|error| wal_failure(&error))?;
    begin_first_log(&mut log, last).map_err(|error| Failure::io(error.to_string()))?;
    // The identity marks the directory as formatted, so it is written last.
    files
        .write_identity(node)
        .and_then(|()| files.remove_incarnation())
        .map_err(|error| file_failure(data, &error))
}

/// The size of the largest snapshot in a data directory, in bytes; 0 if none can be found. It estimates the
/// size of the store, so that the allocator can choose its page size before the store is loaded.
pub(crate) fn snapshot_bytes(data: &Path) -> usize {
    let files = fs::read_dir(data.join(SNAPSHOT_DIRECTORY)).into_iter().flatten().flatten();
    let largest = files.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).max();
    usize::try_from(largest.unwrap_or(0)).unwrap_or(usize::MAX)
}

/// Makes the node's files private, which releases before 0.5.0 did not. The directory may have other uses.
fn protect(data: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(data)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let is_in_use =
            [LOG_DIRECTORY, SNAPSHOT_DIRECTORY, IDENTITY, PEERS, journal::NAME, "lock"].contains(&&*name);
        if is_in_use || crate::declared::RECORDS.contains(&&*name) || name.starts_with("before-recovery-") {
            ownership::make_private(&data.join(name))?;
        }
    }
    Ok(())
}

/// Opens the Raft log and the snapshots, and logs which damage was repaired. Applies no entry from `stop_at`
/// on. `may_lack_entries`: damage is no error if the log is shorter afterwards.
pub(super) fn open_storage(
    data: &Path,
    identity: wal::Identity,
    versions: SupportedVersions,
    executor: Executor,
    stop_at: Option<Index>,
    may_lack_entries: bool,
) -> Result<Storage<Directory>, Failure> {
    if let Err(error) = protect(data) {
        warn!("other users may be able to read {}: cannot change permissions: {error}", data.display());
    }
    let open = |name: &str| {
        let path = data.join(name);
        let created = if path.exists() {
            Ok(())
        } else {
            ownership::create_subdirectory(&path).and_then(|()| sync_directories_above(&path))
        };
        created.map_err(|error| cannot_create(&path, &error))?;
        lock_directory(&path)
    };
    let (log, snapshots, options) =
        (open(LOG_DIRECTORY)?, open(SNAPSHOT_DIRECTORY)?, space::initial_log_sizes());
    if cfg!(debug_assertions) && std::env::var_os("TEST_FAULTS").is_some() {
        quorate_node::test_faults::enable(identity.node);
    }
    let (clock, precautions) =
        (Clock::start(), Precautions { journal: journal::open(data, executor), stop_at });
    let began = clock.now();
    let (mut storage, damage) = Storage::open_within(
        Some(crate::process_info::measure_memory),
        (log, snapshots),
        identity,
        options,
        versions,
        precautions,
        may_lack_entries,
    )
    .map_err(storage_failure)?;
    storage.findings.duration = clock.now() - began;
    if let Some(cut) = &storage.findings.torn_tail {
        info!("removed an incomplete record from the end of the log: {}, byte {}", cut.file, cut.offset);
    }
    for damage in &storage.findings.damaged {
        warn!("{damage}; using an older snapshot and more of the log instead");
    }
    let damage = damage.map(|damage| format!("{damage}; check the disk. "));
    match (storage.writer.lost_end(), damage) {
        (Some(end), damage) => warn!(
            "{}The log needs the entries {} to {} again; until it has them, this node does not lead",
            damage.unwrap_or_default(),
            storage.writer.range().1.0.min(end.index.0),
            end.index.0
        ),
        (None, Some(damage)) => warn!("{damage}The log was repaired, and no entry is lost"),
        (None, None) => {}
    }
    Ok(storage)
}

/// Reserves the disk space that the next start needs, if that is possible, and lets the segments grow.
pub(super) fn reserve_space(
    data: &Path,
    mut storage: Storage<Directory>,
) -> Result<Storage<Directory>, Failure> {
    if !storage.writer.hold_space_for_recovery().map_err(|error| wal_failure(&error))? {
        info!("cannot reserve disk space for the next start, which may fail if the disk is full");
    }
    let grown = storage.writer.grow_segments(space::segment_bytes_max(data));
    grown.map_err(|failure| wal_failure(&failure.into()))?;
    Ok(storage)
}

pub(super) fn storage_failure(error: StorageError) -> Failure {
    match error {
        StorageError::Log(error) => wal_failure(&error),
        StorageError::Gap { .. } | StorageError::Read(ReadError::Damaged { .. }) => {
            Failure::damaged(error.to_string())
        }
        StorageError::Version(_) => Failure::usage(error.to_string()),
        StorageError::Snapshots(error) => snapshot_failure(&error),
        StorageError::LogStart(_) | StorageError::Read(_) => Failure::io(error.to_string()),
    }
}

pub(super) fn snapshot_failure(error: &SnapshotError) -> Failure {
    match error {
        SnapshotError::Foreign { .. } | SnapshotError::Newer { .. } => Failure::usage(error.to_string()),
        _ => Failure::io(error.to_string()),
    }
}

pub(super) fn wal_failure(error: &wal::OpenError) -> Failure {
    match error {
        wal::OpenError::Failed(_) | wal::OpenError::Full { .. } => Failure::io(error.to_string()),
        wal::OpenError::Damaged { .. } | wal::OpenError::MissingSegment { .. } => {
            Failure::damaged(error.to_string())
        }
        _ => Failure::usage(error.to_string()),
    }
}

/// Formats the data directory of a node of a new cluster. Returns a description of its initial voters.
pub fn bootstrap(mut settings: Settings) -> Result<String, Failure> {
    if settings.auto_membership {
        return Err(Failure::usage_of(
            "bootstrap",
            "with auto-membership, start the node: it creates the cluster",
        ));
    }
    (settings.bootstrap, settings.join) = (true, false);
    // Do not listen on Unix sockets: their directories may exist only while the service runs.
    for addresses in [&mut settings.client, &mut settings.peer, &mut settings.http, &mut settings.etcd] {
        addresses.retain(|address| !matches!(address, Address::Unix(_)));
    }
    let mut signals =
        crate::catch_signals().map_err(|error| Failure::io(format!("cannot handle signals: {error}")))?;
    let secret = super::serve::read_peer_secret(&settings)?;
    // The password and the certificates are not used here. This only reports errors in them.
    read_first_password(&settings)?;
    load_certificates(&settings)?;
    let opened = open(&settings, &secret, (&mut Listeners::default(), &mut None), &mut signals)?;
    let Opened { node, .. } = opened.filter(|opened| opened.is_new).ok_or_else(|| {
        Failure::usage_of("bootstrap", format!("{} contains a node already", settings.data))
    })?;
    let founders = node_list(&node.founders.into_iter().collect());
    ownership::give_to_owner(Path::new(&settings.data))?;
    Ok(founders)
}
