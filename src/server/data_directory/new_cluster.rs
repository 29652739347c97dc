//! Creates the data directory of a new cluster with a single node from existing data.
//!
//! The cluster and the directory get new random identities (R18). So nodes of the old cluster and of the new
//! one reject each other, even if they have the same ids and addresses. The stored membership looks as if the
//! last log entry in the data had added the node to a cluster.

use std::path::Path;

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_console::{Failure, lock_failure, ownership, shell_path};
use quorate_node::recovery::write_first_snapshot;
use quorate_raft::{NodeId, Position};
use quorate_runtime::{Clock, arbitrary_seed};
use quorate_storage::disk::Directory;
use quorate_storage::node_files::{NodeFiles, NodeIdentity};
use quorate_storage::wal;
use quorate_store::Store;

use crate::data_directory::{SNAPSHOT_DIRECTORY, format_after, snapshot_failure};

/// Clocks of different machines may differ by this much without a warning.
const CLOCK_ERROR_MILLISECONDS_MAX: u64 = 60_000;

/// Creates the directory `data` for node `id`. `store` is the result of all log entries up to `last`. Its
/// revisions are raised above those of the old cluster.
///
/// If this fails, the directory is not formatted, and no node can start with it.
pub fn create(data: &Path, id: NodeId, last: Position, mut store: Store) -> Result<(), Failure> {
    let (now, written) = (Clock::start().present().wall, store.wall_offset().wall(store.clock()));
    if now.0 + CLOCK_ERROR_MILLISECONDS_MAX < written.0 {
        let written = quorate_runtime::utc(written);
        eprintln!(
            "WARNING: the clock of this machine is behind the last write, at {written}. Revisions may be \
             lower than those of a cluster that was restored before."
        );
    }
    let identity = wal::Identity {
        cluster: ClusterId(xxhash_rust::xxh3::xxh3_64(&arbitrary_seed().to_le_bytes())),
        node: id,
        incarnation: Incarnation(arbitrary_seed()),
    };
    let path = data.join(SNAPSHOT_DIRECTORY);
    ownership::create_private_directory(data)
        .and_then(|()| ownership::create_subdirectory(&path))
        .map_err(|error| Failure::io(format!("cannot create {}: {error}", path.display())))?;
    let lock = |path: &Path| Directory::open(path).map_err(|error| lock_failure(&error));
    let (mut files, disk) = (NodeFiles::new(lock(data)?), lock(&path)?);
    write_first_snapshot(disk, identity, last, &mut store, None, now)
        .map_err(|error| snapshot_failure(&error))?;
    if store.has_long_revisions() {
        eprintln!(
            "WARNING: revisions must not go back, so they have more than 14 digits, which the cjson of Lua \
             rounds. To restore other data for the same clients later, you may need --revision-above; see \
             'Revisions' in docs/backups.md."
        );
    }
    format_after(data, &mut files, &NodeIdentity { identity, founders: Vec::new() }, last)
}

/// Tells the user how to start the node of the new cluster, and how to add another node.
pub fn next_steps(data: &Path, id: NodeId) -> String {
    let second_id = if id.0 == 2 { 3 } else { 2 };
    format!(
        "It is a new cluster with one node. Start it with its usual settings:\n  \
         quorate serve --id {id} --data {data} ...\n\
         To add a node, start it with an empty directory, and add it on the first one:\n  \
         quorate serve --id {second_id} --data DIR --join ...\n  \
         quorate member add {second_id} tcp:HOST:PORT\n",
        id = id.0,
        data = shell_path(data)
    )
}
