//! Formats an empty data directory with `auto-membership`, when the other nodes have said how.

use std::path::Path;

use log::info;
use quorate_base::identity::{ClusterId, Incarnation};
use quorate_console::{Failure, ownership};
use quorate_node::auto_membership::message::INQUIRIES;
use quorate_node::auto_membership::{FirstStart, InquirySettings};
use quorate_node::peers::ClusterKey;
use quorate_raft::NodeId;
use quorate_runtime::arbitrary_seed;
use quorate_storage::disk::sync_directories_above;
use quorate_storage::node_files::{NodeFiles, NodeIdentity};
use quorate_storage::wal;
use signal_hook::iterator::Signals;

use super::filling::{cannot_create, lock_directory};
use super::{
    LOG_DIRECTORY, Opened, cluster_id, file_failure, format, node_list, space, wal_failure, without_clients,
};
use crate::first_start::{Inquired, Inquiring};
use crate::joining::wait_as;
use crate::serve::listen;
use crate::service_manager::{ServiceState, notify};
use crate::settings::Settings;
use crate::{Certificates, Listeners};

/// Opens the listeners, waits for the other nodes, and formats the directory. Returns `None` if a signal has
/// ended the wait.
pub(super) fn format_directory(
    settings: &Settings,
    secret: &[u8],
    (listeners, certificates): (&mut Listeners, &mut Option<Certificates>),
    signals: &mut Signals,
) -> Result<Option<Opened>, Failure> {
    let (id, data) = (NodeId(settings.id), Path::new(&settings.data));
    quorate_console::check_is_local(&settings.data)?;
    *listeners = listen(settings, listeners.tls.take())?;
    ownership::create_private_directory(data)
        .and_then(|()| sync_directories_above(data))
        .map_err(|error| cannot_create(data, &error))?;
    let mut files = NodeFiles::new(lock_directory(data)?);
    let cannot_store = |error| file_failure(data, &error);
    let incarnation = files.keep_incarnation(Incarnation(arbitrary_seed())).map_err(cannot_store)?;
    // Nodes of an earlier cluster with the same settings must not be taken for members.
    let ids: Vec<NodeId> = settings.peers.iter().map(|(id, _)| *id).collect();
    let new_cluster = ClusterId(cluster_id(&settings.cluster, &ids).0 ^ incarnation.0 >> 32);
    check_log_is_unused(data, wal::Identity { cluster: new_cluster, node: id, incarnation })?;
    let inquiries = InquirySettings {
        id,
        incarnation,
        name: settings.cluster.as_str().into(),
        peers: settings.peers.clone(),
        key: ClusterKey::from_lines(INQUIRIES, secret),
        election_timeout: settings.election_timeout,
    };
    info!("{} is empty; asking the other nodes whether there is a cluster", data.display());
    notify(ServiceState::Inquiring);
    let waiter = Inquiring::new(inquiries, new_cluster, secret, !listeners.peers.is_empty());
    let found = without_clients(settings, listeners, |it| wait_as(waiter, it, certificates, signals))?;
    let Some(Inquired { first_start, is_called_as_shard }) = found else { return Ok(None) };
    let FirstStart { cluster, founders, identities } = first_start;
    match founders.is_empty() {
        true => info!("joining the cluster of the other nodes"),
        false => info!("creating a new cluster of {}", node_list(&founders.iter().copied().collect())),
    }
    files.write_peers(&identities).map_err(cannot_store)?;
    let node = NodeIdentity { identity: wal::Identity { cluster, node: id, incarnation }, founders };
    format(data, &mut files, &node)?;
    Ok(Some(Opened { files, node, is_new: true, is_called_as_shard }))
}

/// A directory that has only lost the file `identity` must not say that it is empty. A log without entries
/// remains if the first start was interrupted.
fn check_log_is_unused(data: &Path, identity: wal::Identity) -> Result<(), Failure> {
    let path = data.join(LOG_DIRECTORY);
    if path.exists() {
        let disk = lock_directory(&path)?;
        wal::create(disk, identity, space::initial_log_sizes()).map_err(|error| {
            let mut failure = wal_failure(&error);
            if matches!(error, wal::OpenError::AlreadyExists { .. }) {
                failure.message += ". If this node has lost its file 'identity', see docs/repair/damaged.md";
            }
            failure
        })?;
    }
    Ok(())
}
