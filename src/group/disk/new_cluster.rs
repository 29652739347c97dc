//! The snapshot and the log with which a cluster begins after a restore, a recovery or an import.

use quorate_base::codec;
use quorate_base::limits::SNAPSHOT_BLOCK_BYTES;
use quorate_base::time::WallClock;
use quorate_raft::{HardState, Index, LogStart, LogWrite, Membership, Position, WriteSequence};
use quorate_storage::disk::Disk;
use quorate_storage::snapshot::{SnapshotError, Snapshots};
use quorate_storage::wal::{Identity, WriteError, Writer};
use quorate_store::{BackupState, Store};

use crate::Roster;

/// Writes the first snapshot of a new cluster that begins with existing data, after a restore, a recovery or
/// an import. The node with this `identity` is its only voter. `store` is the result of all log entries up to
/// `last`. `roster` lists the nodes of the new cluster, and says which cluster it succeeds; it is stored as a
/// note in the membership.
///
/// # Errors
///
/// If the disk fails, or has snapshots of another cluster.
pub fn write_first_snapshot<D: Disk>(
    disk: D,
    identity: Identity,
    last: Position,
    store: &mut Store,
    roster: Option<&Roster>,
    now: WallClock,
) -> Result<(), SnapshotError> {
    // The revisions must exceed all that the old cluster has given out. The id, and the records about the
    // archive and the backups, belong to the old cluster.
    store.raise_revisions(now);
    store.set_unique_id(None);
    store.set_archive(None);
    BackupState::default().save(store);

    let (mut snapshots, _) = Snapshots::open(disk, identity.cluster)?;

    // The membership contains the index of the log entry that has added the node. Index 0 stands for an
    // initial voter, but the identity file of this node lists no initial voters. So the node would take the
    // voter for an earlier node with the same id, and never start an election.
    let added_at = last.index.max(Index(1));
    let note = roster.map(Roster::to_note).unwrap_or_default();
    let membership = Membership::of_single_voter(identity.node, added_at).with_note(&note);

    snapshots.begin(last, &codec::encode(&membership))?;
    store.begin_snapshot(SNAPSHOT_BLOCK_BYTES);
    while let Some(block) = store.next_snapshot_block() {
        snapshots.append_block(&block)?;
    }
    snapshots.finish(&[]).map(drop)
}

/// Lets the new log of that cluster start after its snapshot. Otherwise, a node that loses the snapshot
/// before its first start would look like one that has never had data.
///
/// # Errors
///
/// If the disk fails or is full.
pub fn begin_first_log<D: Disk>(writer: &mut Writer<D>, last: Position) -> Result<(), WriteError> {
    if last == Position::default() {
        return Ok(());
    }
    replace_log(writer, HardState { term: last.term, vote: None }, last)
}

/// Makes a log empty, with its start after this entry.
pub(crate) fn replace_log<D: Disk>(
    writer: &mut Writer<D>,
    hard_state: HardState,
    after: Position,
) -> Result<(), WriteError> {
    let write = LogWrite {
        sequence: WriteSequence::default(),
        hard_state: Some(hard_state),
        start: Some(LogStart { after, keeps_tail: false }),
        entries: None,
        then_send: Vec::new(),
    };
    writer.write(&mut vec![write]).map(drop)
}
