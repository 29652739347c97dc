//! A member that has lost its whole log replaces itself, as one that has lost its disk (R18, R40).
//!
//! The log cannot be repaired, because the last vote is unknown: the sync mark may be older than it. The node
//! gives up its identity only when its cluster has a leader. Otherwise, nodes that have all lost their logs
//! would create an empty cluster. No file is deleted.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use log::warn;
use quorate_console::{Failure, ownership};
use quorate_net::{Address, TlsConnector, Url};
use quorate_node::auto_membership::message::{Answer, Formatted, INQUIRIES, Inquiry};
use quorate_node::peers::ClusterKey;
use quorate_raft::{Index, NodeId};
use quorate_runtime::arbitrary_seed;
use quorate_storage::node_files::{IDENTITY, INCARNATION, NodeFiles, PEERS, SUCCESSOR};
use quorate_storage::wal::Identity;
use signal_hook::consts::SIGHUP;
use signal_hook::iterator::Signals;

use super::content::Content;
use super::file_calls::{if_present, sync};
use super::filling::{cannot_write, lock_directory, read_content};
use super::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY, check_cluster, file_failure, journal};
use crate::first_start::inquire;
use crate::service_manager::{ServiceState, notify};
use crate::settings::Settings;

/// The pause between two inquiries.
const PAUSE: Duration = Duration::from_millis(250);

/// Waits for a leader, and moves the files of the node aside. Returns `false` if a signal has ended the wait.
pub(super) fn give_up_identity(
    settings: &Settings,
    secret: &[u8],
    tls: &TlsConnector,
    signals: &mut Signals,
) -> Result<bool, Failure> {
    let (id, data) = (NodeId(settings.id), Path::new(&settings.data));
    let changed = || Failure::io(format!("the files in {} have changed; start again", data.display()));
    let mut files = NodeFiles::new(lock_directory(data)?);
    let node = files.read_identity(id).map_err(|error| file_failure(data, &error))?.ok_or_else(changed)?;
    check_cluster(settings, &node)?;
    notify(ServiceState::Inquiring);
    let (key, mut reported) = (ClusterKey::from_lines(INQUIRIES, secret), BTreeMap::new());
    let mut others = settings.peers.iter().filter(|(other, _)| *other != id).cycle();
    loop {
        let (other, address) = others.next().expect("peers has several nodes");
        let Err(cause) = find_leader(settings, node.identity, (*other, address), &key, tls) else { break };
        if reported.insert(*other, cause.clone()).as_ref() != Some(&cause) {
            warn!(
                "the log is missing, and only a leader can replace this node; node {}: {cause}. See 'The log \
                 is missing' in docs/repair/damaged.md",
                other.0
            );
        }
        thread::sleep(PAUSE);
        if signals.pending().any(|signal| signal != SIGHUP) {
            return Ok(false);
        }
    }
    if read_content(data)? != Content::NodeWithoutLog {
        return Err(changed());
    }
    let kept = data.join(format!("before-replacement-{:016x}", arbitrary_seed()));
    move_files(data, &kept).map_err(|error| cannot_write(data, &error))?;
    warn!("the log is missing, so this node joins as a new member; its old files are in {}", kept.display());
    Ok(true)
}

/// Asks a node, and then the leader that it names. Fails unless a leader of this cluster wants this node.
fn find_leader(
    settings: &Settings,
    Identity { cluster, node: from, incarnation }: Identity,
    (first, address): (NodeId, &Address),
    key: &ClusterKey,
    tls: &TlsConnector,
) -> Result<(), String> {
    let added_by = Some(Index(0));
    let directory = Some(Formatted { cluster, unique_id: None, added_by, first_entry: Index(0) });
    let ask = |to, address| {
        let (nonce, name) = (arbitrary_seed(), settings.cluster.as_str().into());
        inquire(
            address,
            &Inquiry { nonce, from, to, name, address: "".into(), incarnation, directory },
            key,
            tls,
        )
    };
    let answer = match ask(first, address.clone())? {
        Answer::AskLeader(leader, address) => ask(leader, Address::parse_only(&address, Url::Peer)?)?,
        answer => answer,
    };
    match answer {
        Answer::InProgress | Answer::Join(..) => Ok(()),
        Answer::Refused(reason) => Err(reason.into()),
        _ => Err("it knows no leader".to_owned()),
    }
}

/// The identity is moved last, so the next start repeats an interrupted attempt.
fn move_files(data: &Path, kept: &Path) -> io::Result<()> {
    ownership::create_subdirectory(kept)?;
    let others = [LOG_DIRECTORY, SNAPSHOT_DIRECTORY, PEERS, INCARNATION, SUCCESSOR, journal::NAME];
    for names in [&others[..], &[IDENTITY]] {
        names.iter().try_for_each(|name| if_present(fs::rename(data.join(name), kept.join(name))))?;
        sync(kept).and_then(|()| sync(data))?;
    }
    Ok(())
}
