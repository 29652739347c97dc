//! Creates the data directory of a new cluster with a single node from existing data.
//!
//! The cluster and the directory get new random identities (R18). So nodes of the old cluster and of the new
//! one reject each other, even if they have the same ids and addresses. The stored membership looks as if the
//! last log entry in the data had added the node to a cluster.

use std::path::Path;

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_console::{Failure, ownership, shell_path};
pub use quorate_node::Origin;
use quorate_node::Roster;
use quorate_node::recovery::write_first_snapshot;
use quorate_raft::{Index, Membership, NodeId, Position, Term};
use quorate_runtime::{Clock, arbitrary_seed};
use quorate_storage::node_files::{NodeFiles, NodeIdentity};
use quorate_storage::wal;
use quorate_store::Store;

use super::filling::{cannot_create, lock_directory};
use crate::data_directory::{SNAPSHOT_DIRECTORY, format_after, snapshot_failure};

/// Clocks of different machines may differ by this much without a warning.
const CLOCK_ERROR_MILLISECONDS_MAX: u64 = 60_000;

/// What a new cluster begins with, after a restore, a recovery or an import.
#[derive(Debug)]
pub struct FirstState {
    /// The result of all log entries up to `last`.
    pub store: Store,
    last: Position,
    /// Says which cluster the new one succeeds (R42).
    roster: Option<Roster>,
    /// Decides whether the new cluster yields to others, or stops them. With `None`, it does neither.
    pub origin: Option<Origin>,
}

impl FirstState {
    /// Data of Redis or etcd.
    pub fn imported(store: Store) -> FirstState {
        let last = Position { index: Index(1), term: Term(1) };
        FirstState { store, last, roster: None, origin: None }
    }

    /// Data of the cluster that has this id in its files, and this membership. The new cluster stops the
    /// nodes of that one at the peer addresses in `replaces`. With `None`, no operator has decided to replace
    /// that cluster, so the new one gets the same generation, and does not supersede it.
    pub fn succeeding(
        cluster: ClusterId,
        membership: Option<&Membership>,
        last: Position,
        store: Store,
        replaces: Option<Vec<String>>,
    ) -> FirstState {
        let old = membership.map(Roster::of).unwrap_or_default();
        let lineage = match replaces {
            Some(_) => old.next_lineage(cluster, &store, Clock::start().present().wall),
            None => old.lineage(cluster, &store).beside(Clock::start().present().wall),
        };
        let roster = Roster::of_successor(lineage, replaces.unwrap_or_default());
        FirstState { store, last, roster: Some(roster), origin: None }
    }

    /// Writes the files of the node `id`, the identity last.
    pub(super) fn write(self, data: &Path, id: NodeId) -> Result<(), Failure> {
        let FirstState { mut store, last, roster, origin } = self;
        let (now, written) = (Clock::start().present().wall, store.wall_offset().wall(store.clock()));
        if now.0 + CLOCK_ERROR_MILLISECONDS_MAX < written.0 {
            let written = quorate_runtime::utc(written);
            eprintln!(
                "WARNING: the clock of this machine is behind the last write, at {written}. Revisions may be \
                 lower than those of a cluster that was restored before, and old nodes may not stop. Correct \
                 the clock, and repeat this."
            );
        }
        let random = xxhash_rust::xxh3::xxh3_64(&arbitrary_seed().to_le_bytes());
        let identity = wal::Identity {
            cluster: origin.map_or(ClusterId(random), |origin| origin.cluster_id(random)),
            node: id,
            incarnation: Incarnation(arbitrary_seed()),
        };
        let path = data.join(SNAPSHOT_DIRECTORY);
        ownership::create_private_directory(data)
            .and_then(|()| ownership::create_subdirectory(&path))
            .map_err(|error| cannot_create(&path, &error))?;
        let (mut files, disk) = (NodeFiles::new(lock_directory(data)?), lock_directory(&path)?);
        write_first_snapshot(disk, identity, last, &mut store, roster.as_ref(), now)
            .map_err(|error| snapshot_failure(&error))?;
        if store.has_long_revisions() {
            eprintln!(
                "WARNING: revisions must not go back, so they have more than 14 digits, which the cjson of \
                 Lua rounds. To restore other data for the same clients later, you may need \
                 --revision-above; see 'Revisions' in docs/backups.md."
            );
        }
        format_after(data, &mut files, &NodeIdentity { identity, founders: Vec::new() }, last)
    }
}

/// Creates the directory `data` for node `id`. `store` is the result of all log entries up to `last`. Its
/// revisions are raised above those of the old cluster.
///
/// If this fails, the directory is not formatted, and no node can start with it.
pub fn create(data: &Path, id: NodeId, last: Position, store: Store) -> Result<(), Failure> {
    FirstState { store, last, roster: None, origin: None }.write(data, id)
}

/// Tells the user how to start the node of the new cluster, and how to add the others.
pub fn next_steps(data: &Path, id: NodeId) -> String {
    format!(
        "It is a new cluster with one node. Start it with its usual settings:\n  \
         quorate serve --id {id} --data {data} ...\n\
         Then start the other nodes with empty directories. With auto-membership, they add themselves; \
         without it, see docs/manual-membership.md.\n",
        id = id.0,
        data = shell_path(data)
    )
}

/// Tells the user when the nodes of the old cluster stop serving.
pub fn succession_warning(origin: Origin, replaces: &[String]) -> String {
    let rule = match (origin, replaces) {
        (Origin::Restore, _) => {
            "this node does not serve if a node in its setting peers has data at its first \
            start. Old nodes that start later stop when they find it at the address of a member. Only \
            --replaces stops those that run"
                .to_owned()
        }
        (_, []) => {
            "old nodes stop serving when they find the new cluster at the address of this voter. If it \
            was no voter or has another address, and is no rehearsal, it needs --replaces"
                .to_owned()
        }
        _ => format!(
            "old nodes stop serving when they find the new cluster at the address of a member. For 30 days, \
             it also stops those at {}",
            replaces.join(", ")
        ),
    };
    format!(
        "WARNING: {rule}. Old nodes that cannot reach it, or run release 0.5.0 or earlier, can serve the old \
         data: keep them off.\n"
    )
}
