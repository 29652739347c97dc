//! Restores the log and the store of a replica when it starts.
//!
//! The node keeps two snapshots, and the log begins at the older one. So if the newer snapshot is damaged,
//! the older one and the log contain the same data. After a snapshot was received from a leader, there is no
//! older one. If that does not help, or the log is damaged, the node begins a new log (R38).
//!
//! If the process ended after a received snapshot was synced, but before the start of the log was changed,
//! recovery changes the start (R15). Recovery can be interrupted at any step and repeated.
//!
//! Each log write contains the commit index at that time. The entries up to the highest commit index in the
//! log are applied to the store here, in small batches, so that the memory does not depend on the length of
//! the log. Only the later entries are kept for the consensus core. The whole log is synced first (R17), so
//! only durable entries are applied (R5).
//!
//! All of this works with any [`Disk`], so the simulator starts replicas in the same way.

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt;

use quorate_base::codec;
use quorate_base::time::Span;
use quorate_commands as commands;
use quorate_raft::{HardState, Index, Membership, Payload, Position, Recovered, SnapshotId};
use quorate_replica::Replica;
pub use quorate_replica::journal;
use quorate_replica::journal::{FATAL_ENTRY, Journal};
use quorate_replica::{Skip, skipped_by};
use quorate_storage::disk::Disk;
use quorate_storage::snapshot::{SnapshotError, Snapshots};
use quorate_storage::wal::{
    DamagedLog, Identity, LogSizes, OpenError, OpenedLog, ReadError, TornTail, WriteError, Writer, {self},
};
use quorate_store::{Restorer, Store, SupportedVersions, UnsupportedVersion};

use crate::MeasureMemory;
use crate::disk::new_cluster::replace_log;
pub use crate::disk::new_cluster::{begin_first_log, write_first_snapshot};
pub use crate::disk::replay::FailedEntry;
use crate::disk::replay::{Plan, Replay, find_skips};

/// The opened log and snapshots, and their contents.
pub struct Storage<D: Disk> {
    /// The initial state of the consensus core.
    pub recovered: Recovered,
    /// The store after the entry [`Recovered::applied`] was applied.
    pub store: Store,
    /// The value of [`Writer::written_bytes`] when the newest snapshot was begun. The difference to the
    /// present value determines when the next snapshot is due.
    pub written_at_snapshot: u64,
    /// The log.
    pub writer: Writer<D>,
    /// The snapshots.
    pub snapshots: Snapshots<D>,
    /// Problems that were found, for log messages.
    pub findings: Findings,
}

/// Problems that were found but did not prevent the start.
#[derive(Debug, Default)]
pub struct Findings {
    /// An incomplete write that was removed from the end of the log.
    pub torn_tail: Option<TornTail>,
    /// Snapshots that cannot be used.
    pub damaged: Vec<SnapshotError>,
    /// The entry after [`Recovered::applied`], if it cannot be executed. The replica must be told.
    pub failure: Option<FailedEntry>,
    /// What earlier processes and this recovery have executed.
    pub journal: Journal,
    /// How long the recovery has taken, if its caller has measured that.
    pub duration: Span,
    /// The entries that the log gives up, also before the snapshot.
    pub skips: Vec<Skip>,
}

impl Findings {
    /// Passes the journal, the skips and the failure to the replica that has got the store.
    pub fn hand_to(self, replica: &mut Replica) {
        replica.health.skips.add_recovered(self.skips);
        replica.set_journal(self.journal);
        if let Some(failed) = self.failure {
            replica.fail_at_start(failed.cause);
        }
    }
}

/// What keeps a recovery from executing an entry that would end the process.
#[derive(Debug, Default)]
pub struct Precautions {
    /// The journal of the data directory.
    pub journal: Journal,
    /// The first entry that is not applied, even if it is committed.
    pub stop_at: Option<Index>,
}

/// Why the storage cannot be used.
#[derive(Debug)]
pub enum StorageError {
    /// The log cannot be opened.
    Log(OpenError),
    /// The snapshots cannot be opened.
    Snapshots(SnapshotError),
    /// The log begins after every snapshot that can be read.
    Gap {
        /// The position at which the log begins.
        start: Position,
        /// The errors of the snapshots.
        damaged: Vec<SnapshotError>,
    },
    /// The new start of the log could not be written.
    LogStart(WriteError),
    /// The log cannot be read.
    Read(ReadError),
    /// The data has a version that this node does not support.
    Version(UnsupportedVersion),
}

impl<D: Disk> Storage<D> {
    /// Opens a log and its snapshots, which have a directory each. Loads the newest snapshot that can be
    /// used, and applies the entries after it that are known to be committed.
    ///
    /// # Errors
    ///
    /// A [`StorageError`]. No data was deleted.
    pub fn open(
        log: D,
        snapshots: D,
        identity: Identity,
        options: LogSizes,
        versions: SupportedVersions,
    ) -> Result<Storage<D>, StorageError> {
        Storage::open_with(log, snapshots, identity, options, versions, Precautions::default())
    }

    /// Like [`Storage::open`], with precautions.
    ///
    /// # Errors
    ///
    /// A [`StorageError`]. No data was deleted.
    pub fn open_with(
        log: D,
        snapshots: D,
        identity: Identity,
        options: LogSizes,
        versions: SupportedVersions,
        precautions: Precautions,
    ) -> Result<Storage<D>, StorageError> {
        let (log, writer) = wal::open(log, identity, options).map_err(StorageError::Log)?;
        let (files, _) = OpenFiles::new(OpenedLog::Usable(log, writer), snapshots, identity, false)?;
        Storage::replay(files, versions, precautions, None)
    }

    /// Like [`Storage::open_with`], but begins or continues the repair of damaged files (R38). Also returns
    /// the damage that has made a new log necessary. Only with `has_peers` can the log lack entries
    /// afterwards. The caller must pass [`Writer::damage`] to `Group::protect_files`.
    ///
    /// # Errors
    ///
    /// A [`StorageError`]. No data was deleted.
    pub fn open_and_repair(
        disks: (D, D),
        identity: Identity,
        options: LogSizes,
        versions: SupportedVersions,
        precautions: Precautions,
        has_peers: bool,
    ) -> Result<(Storage<D>, Option<String>), StorageError> {
        Storage::open_within(None, disks, identity, options, versions, precautions, has_peers)
    }

    /// Like [`Storage::open_and_repair`], and defragments the store if gaps fill the measured memory.
    ///
    /// # Errors
    ///
    /// A [`StorageError`]. No data was deleted.
    pub fn open_within(
        memory: Option<MeasureMemory>,
        (log, snapshots): (D, D),
        identity: Identity,
        options: LogSizes,
        versions: SupportedVersions,
        precautions: Precautions,
        has_peers: bool,
    ) -> Result<(Storage<D>, Option<String>), StorageError> {
        let log = wal::open_for_repair(log, identity, options, has_peers).map_err(StorageError::Log)?;
        let (files, damage) = OpenFiles::new(log, snapshots, identity, has_peers)?;
        Ok((Storage::replay(files, versions, precautions, memory)?, damage))
    }

    /// Builds the store at the start of a node, from the snapshot and the committed entries after it. The
    /// later entries are only read, for the consensus core. Fails if the data needs a cluster version outside
    /// of `versions`.
    ///
    /// The replay stops before an entry that fails, that the cluster has skipped, or that `stop_at` names.
    /// The `journal` records which entry is being executed, in case that entry ends the process. `memory`
    /// measures the process, so that the replay can defragment the store.
    fn replay(
        files: OpenFiles<D>,
        versions: SupportedVersions,
        Precautions { mut journal, stop_at }: Precautions,
        memory: Option<MeasureMemory>,
    ) -> Result<Storage<D>, StorageError> {
        let OpenFiles { log: recovered_log, mut writer, mut snapshots, loaded, damaged } = files;
        // Without a snapshot, the log contains all entries, and they are applied to an empty store.
        let (snapshot, state) = loaded.unzip();
        let last_in_snapshot = snapshot.map_or(Position::default(), |snapshot| snapshot.last);
        let wal::RecoveredLog { commit: applied, last, hard_state, torn_tail, .. } = recovered_log;

        // The cluster gives up an entry that cannot be executed by appending an entry `_skip`. That comes
        // later in the log, so the whole log is searched before anything is executed.
        let skips = find_skips(&mut writer).map_err(StorageError::Read)?;
        let skipped = skips.iter().map(|skip| skip.entry).filter(|index| *index > last_in_snapshot.index);
        let plan = Plan {
            snapshot: last_in_snapshot,
            applied,
            last,
            left_out: skipped.chain(stop_at).collect(),
            memory,
        };

        // After a failed entry, the closure loads the snapshot again for a second pass.
        let (replay, failure) =
            replay_committed(state.unwrap_or_default(), plan, &mut writer, &mut journal, || {
                reload(&mut snapshots, snapshot)
            })?;
        let Replay { state, applied, entries, bytes: replayed_bytes, .. } = replay;
        let ReplicatedState { store, membership } = state;

        let versions_in_log = entries.iter().filter_map(|entry| match &entry.payload {
            Payload::Command(bytes) => commands::activated_version(bytes),
            _ => None,
        });
        // Uncommitted entries count too: this node would have to stop when they are committed.
        versions
            .check("this node", store.version_of_data().max(versions_in_log.max()))
            .map_err(StorageError::Version)?;

        let recovered =
            Recovered { hard_state, start: applied, entries, snapshot, applied: applied.index, membership };
        let findings = Findings { torn_tail, damaged, failure, journal, duration: Span(0), skips };
        // The replayed entries count towards the next snapshot, as they did before the restart.
        let written_at_snapshot = writer.written_bytes().saturating_sub(replayed_bytes);
        Ok(Storage { recovered, store, written_at_snapshot, writer, snapshots, findings })
    }

    /// Also applies the entries of which it is unknown whether they are committed. Only for a node whose data
    /// becomes the start of a new cluster: a client may have got OK for these entries.
    /// Returns the entries that were left out, because they cannot be executed.
    ///
    /// # Errors
    ///
    /// If the files cannot be read again.
    pub fn apply_all(&mut self) -> Result<Vec<FailedEntry>, StorageError> {
        self.apply_all_except(BTreeSet::new())
    }

    /// Like [`Storage::apply_all`], but also leaves out these entries, which must not be applied yet. If the
    /// journal refuses an entry, it is the last one that is returned, and the store is useless.
    ///
    /// # Errors
    ///
    /// If the files cannot be read again.
    pub fn apply_all_except(&mut self, left_out: BTreeSet<Index>) -> Result<Vec<FailedEntry>, StorageError> {
        self.apply_all_within(None, left_out)
    }

    /// Applies the rest of the log to the store, although it is unknown whether these entries are committed.
    /// Only for a node whose data becomes the start of a new cluster: a client may have got OK for them.
    /// `memory` measures the process, so that the replay can defragment the store.
    ///
    /// Leaves out the entries in `left_out`, which must not be applied yet, those that a `_skip` entry gives
    /// up, and those that fail. Returns the failed ones. If the last of these has repeatedly ended the
    /// process (`FATAL_ENTRY`), the work stops there, and the store is useless.
    ///
    /// # Errors
    ///
    /// If the files cannot be read again.
    pub fn apply_all_within(
        &mut self,
        memory: Option<MeasureMemory>,
        mut left_out: BTreeSet<Index>,
    ) -> Result<Vec<FailedEntry>, StorageError> {
        let Recovered { start, entries, applied, membership, snapshot, .. } = &mut self.recovered;
        let last = Index(start.index.0 + entries.len() as u64);
        let mut failures = Vec::new();
        // `entries` are those after `start`, which are not applied yet. The replay reads them from the files
        // again, so they are only searched for `_skip` here.
        left_out.extend(entries.drain(..).filter_map(|entry| skipped_by(&entry)));
        let journal = &mut self.findings.journal;
        let mut plan = Plan { snapshot: *start, applied: last, last, left_out, memory };
        let mut state =
            ReplicatedState { store: std::mem::take(&mut self.store), membership: membership.take() };

        // Each pass ends at the first entry that fails, and the next one leaves that entry out.
        loop {
            let mut replay =
                Replay::run(state, &plan, &mut self.writer, journal).map_err(StorageError::Read)?;
            journal.cancel_entry();
            let Some(failure) = replay.failure.take() else {
                *start = replay.applied;
                *applied = replay.applied.index;
                self.store = replay.state.store;
                *membership = replay.state.membership;
                return Ok(failures);
            };

            // The failed entry may have changed the store in part. So the next pass begins at the snapshot.
            // The old store is freed first, so that the memory never holds two.
            drop(replay);
            plan.left_out.insert(failure.index);
            plan.snapshot = snapshot.map_or(Position::default(), |id| id.last);
            let is_fatal = failure.cause == FATAL_ENTRY;
            failures.push(failure);
            if is_fatal {
                return Ok(failures);
            }
            state = reload(&mut self.snapshots, *snapshot)?;
        }
    }
}

/// A snapshot, and a log that continues it.
struct OpenFiles<D: Disk> {
    log: wal::RecoveredLog,
    writer: Writer<D>,
    snapshots: Snapshots<D>,
    /// The newest snapshot that can be read.
    loaded: Option<(SnapshotId, ReplicatedState)>,
    damaged: Vec<SnapshotError>,
}

impl<D: Disk> OpenFiles<D> {
    /// Opens the snapshots at the start of a node, loads the newest readable one, and makes sure that the log
    /// continues it. If the log is damaged or does not reach back to that snapshot, a new log is built from
    /// what is still readable, and the reason is returned, too.
    ///
    /// `has_peers`: whether other nodes exist that can send lost entries. Without them, lost entries are an
    /// error.
    fn new(
        log: OpenedLog<D>,
        snapshots: D,
        identity: Identity,
        has_peers: bool,
    ) -> Result<(OpenFiles<D>, Option<String>), StorageError> {
        let (mut snapshots, found) =
            Snapshots::open(snapshots, identity.cluster).map_err(StorageError::Snapshots)?;

        // The newest snapshot comes first. If it is damaged, the log may still reach back to an older one.
        let mut loaded = None;
        let mut damaged = found.damaged;
        for id in found.snapshots {
            match load_snapshot(&mut snapshots, id) {
                Ok(state) => {
                    loaded = Some((id, state));
                    break;
                }
                Err(error @ SnapshotError::Damaged { .. }) => damaged.push(error),
                Err(error) => return Err(StorageError::Snapshots(error)),
            }
        }

        // `rebuild` begins a new log in place of a damaged one. It returns `None` if too little of the old
        // log is readable.
        let snapshot = loaded.as_ref().map_or(Position::default(), |(id, _)| id.last);
        let rebuild = |old: DamagedLog<D>| old.rebuild(snapshot, has_peers).map_err(StorageError::Log);
        let ((mut log, mut writer), damage) = match log {
            OpenedLog::Usable(log, writer) if log.start.index <= snapshot.index => ((log, writer), None),
            // The entries between the snapshot and the log are missing.
            OpenedLog::Usable(wal::RecoveredLog { start, .. }, writer) => {
                let rebuilt = if has_peers { rebuild(writer.into_damaged())? } else { None };
                let Some(rebuilt) = rebuilt else { return Err(StorageError::Gap { start, damaged }) };
                (rebuilt, Some(format!("there is no readable snapshot up to entry {}", start.index.0)))
            }
            OpenedLog::Damaged(old, error) => {
                let damage = error.without_advice();
                (rebuild(old)?.ok_or(StorageError::Log(error))?, Some(damage))
            }
        };

        // A new log first gets back the entries that are still readable in the old files. If it remains
        // shorter than before the damage (`lost_end`), only peers can provide the rest.
        begin_log_after_snapshot(snapshot, &mut log, &mut writer)?;
        writer.restore_own_entries(&mut log).map_err(StorageError::LogStart)?;
        if writer.lost_end().is_some() && !has_peers {
            let file = format!("entry {}", log.last.next().0);
            return Err(StorageError::Log(OpenError::MissingSegment { file }));
        }
        Ok((OpenFiles { log, writer, snapshots, loaded, damaged }, damage))
    }
}

/// What all nodes agree on after they have applied the same entries. A snapshot contains it.
#[derive(Debug, Default)]
pub struct ReplicatedState {
    /// The store.
    pub store: Store,
    /// The membership. `None` until a snapshot or an entry contains one: the initial voters are in the file
    /// `identity`.
    pub membership: Option<Membership>,
}

/// Reads a snapshot from the disk, verifies it, and returns the store and the membership in it. Fails if the
/// disk fails, if the file is damaged, or if it has a later version than this release supports.
pub fn load_snapshot<D: Disk>(
    snapshots: &mut Snapshots<D>,
    id: SnapshotId,
) -> Result<ReplicatedState, SnapshotError> {
    let mut restorer = Restorer::new();
    let loaded = snapshots.load(id, |block| restorer.add_block(block));
    let name = format!("the snapshot up to entry {}", id.last.index.0);
    // Check the version before `loaded`: a snapshot of a later version may look damaged to this release.
    if restorer.version() > SupportedVersions::default().latest {
        return Err(SnapshotError::Newer { file: name, version: restorer.version().0.into() });
    }
    let membership = loaded?;

    // The file was read to its end, so errors in its content are reported at that offset. A snapshot without
    // a membership has no bytes for it.
    let damaged = |what: String| SnapshotError::Damaged { file: name.clone(), offset: id.bytes, what };
    let store = restorer.finish().map_err(|error| damaged(error.to_string()))?;
    let membership = match &membership[..] {
        [] => None,
        bytes => Some(codec::decode(bytes).map_err(|error| damaged(error.to_string()))?),
    };
    Ok(ReplicatedState { store, membership })
}

/// If the log does not contain the snapshot's last entry, makes the log start after the snapshot. In this
/// case the snapshot was received from a leader, and the process ended before it changed the log. If the
/// snapshot has a higher term than the stored one, also stores this term, without a vote: this node has only
/// voted in terms that it has stored.
fn begin_log_after_snapshot<D: Disk>(
    snapshot: Position,
    log: &mut wal::RecoveredLog,
    writer: &mut Writer<D>,
) -> Result<(), StorageError> {
    if position_at(log, writer, snapshot.index)? == Some(snapshot) {
        return Ok(());
    }
    if log.hard_state.term < snapshot.term {
        log.hard_state = HardState { term: snapshot.term, vote: None };
    }
    log.start = snapshot;
    log.last = snapshot.index;
    log.commit = snapshot.index;
    replace_log(writer, log.hard_state, snapshot).map_err(StorageError::LogStart)
}

/// The index and term of the entry at `index`, if the log contains this entry or starts directly after it.
fn position_at<D: Disk>(
    log: &wal::RecoveredLog,
    writer: &mut Writer<D>,
    index: Index,
) -> Result<Option<Position>, StorageError> {
    if index <= log.start.index || index > log.last {
        return Ok((index == log.start.index).then_some(log.start));
    }
    // With a size limit of 0, this reads only one entry.
    let found = writer.read(index, 0).map_err(StorageError::Read)?;
    Ok(Some(Position { index, term: found.entries[0].term }))
}

/// Applies the committed entries to `state`, the content of the snapshot, when a node starts. Stops before
/// the first entry in `plan.left_out`.
///
/// If an entry fails, `reload` provides the snapshot again, and a second pass stops before that entry. The
/// failed entry is returned, too, because the running replica decides what happens to it (R33). The `journal`
/// records which entry is being executed, in case that entry ends the process.
fn replay_committed<D: Disk>(
    mut state: ReplicatedState,
    mut plan: Plan,
    writer: &mut Writer<D>,
    journal: &mut Journal,
    mut reload: impl FnMut() -> Result<ReplicatedState, StorageError>,
) -> Result<(Replay, Option<FailedEntry>), StorageError> {
    plan.applied = plan.left_out.iter().map(|index| index.previous()).fold(plan.applied, Index::min);
    // The journal concludes from an empty log that no entry was ever executed. That is wrong if damage has
    // emptied the log, so the journal is then told that it ends at entry 1 or later.
    let has_lost_entries = writer.lost_end().is_some();
    journal.begin_replay(plan.last.max(if has_lost_entries { Index(1) } else { Index(0) }));

    // A second pass is only needed after a failure.
    let mut failure = None;
    loop {
        let mut replay = Replay::run(state, &plan, writer, journal).map_err(StorageError::Read)?;
        journal.cancel_entry();
        let Some(index) = replay.failure.as_ref().map(|failed| failed.index) else {
            journal.end_replay();
            return Ok((replay, failure));
        };

        // The failed entry may have changed the store in part. That store is freed before the snapshot is
        // loaded again, so that the memory never holds two.
        plan.applied = index.previous();
        failure = replay.failure.take();
        drop(replay);
        state = reload()?;
    }
}

/// The content of a snapshot that was loaded before, or an empty store.
fn reload<D: Disk>(
    snapshots: &mut Snapshots<D>,
    id: Option<SnapshotId>,
) -> Result<ReplicatedState, StorageError> {
    id.map_or_else(
        || Ok(ReplicatedState::default()),
        |id| load_snapshot(snapshots, id).map_err(StorageError::Snapshots),
    )
}

impl fmt::Display for StorageError {
    /// The cause as a message for the operator. If entries are missing between the snapshots and the log, the
    /// message also lists the damaged snapshots, and says what to do.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StorageError::Log(error) => error.fmt(formatter),
            StorageError::Snapshots(error) => error.fmt(formatter),
            StorageError::LogStart(error) => error.fmt(formatter),
            StorageError::Read(error) => error.fmt(formatter),
            StorageError::Version(error) => error.fmt(formatter),
            StorageError::Gap { start, damaged } => {
                write!(
                    formatter,
                    "the log begins after entry {} and there is no readable snapshot up to that entry",
                    start.index.0
                )?;
                damaged.iter().try_for_each(|error| write!(formatter, "; {error}"))?;
                write!(
                    formatter,
                    "; remove this node from the cluster and add a new one with an empty directory"
                )
            }
        }
    }
}

impl Error for StorageError {}

#[cfg(test)]
mod tests {
    use quorate_base::identity::{ClusterId, Incarnation};
    use quorate_commands::{Batch, Update};
    use quorate_raft::{Entry, LogAppend, LogWrite, NodeId, Term, WriteSequence};
    use quorate_storage::disk::SimDisk;
    use quorate_store::{ClusterTime, ClusterVersion, Value};

    use super::*;

    /// Writes entries to a log and opens it again. Each element of `batches` contains the term, the number of
    /// entries, and the commit index. Each entry increments a counter.
    fn restarted(batches: &[(u64, u64, u64)]) -> Storage<SimDisk> {
        let increments = |count| (0..count).map(|_| Batch::one(&["incr", "counter"])).collect();
        let batches = batches.iter().map(|(term, count, commit)| (*term, increments(*count), *commit));
        open(&log_with(batches), SupportedVersions::default()).unwrap()
    }

    const IDENTITY: Identity =
        Identity { cluster: ClusterId(1), node: NodeId(1), incarnation: Incarnation(1) };

    fn open(log: &SimDisk, versions: SupportedVersions) -> Result<Storage<SimDisk>, StorageError> {
        Storage::open(log.clone(), SimDisk::new(), IDENTITY, LogSizes::default(), versions)
    }

    /// A log with these writes: the term, the commands, and the commit index of each.
    fn log_with(batches: impl Iterator<Item = (u64, Vec<Batch>, u64)>) -> SimDisk {
        let log = SimDisk::new();
        let mut writer = wal::create(log.clone(), IDENTITY, LogSizes::default()).unwrap();
        let mut first = Index(1);
        for (sequence, (term, commands, commit)) in (1..).zip(batches) {
            let payload = |batch| Payload::Command(Update::encode(ClusterTime(1), None, batch));
            let entries: Vec<Entry> =
                commands.iter().map(|batch| Entry { term: Term(term), payload: payload(batch) }).collect();
            let count = entries.len() as u64;
            let write = LogWrite {
                sequence: WriteSequence(sequence),
                hard_state: Some(HardState { term: Term(term), vote: None }),
                start: None,
                entries: Some(LogAppend { first, entries, commit: Index(commit) }),
                then_send: Vec::new(),
            };
            writer.write(&mut vec![write]).unwrap();
            first.0 += count;
        }
        log
    }

    /// The activation of a version counts even if it may not be committed: a node that cannot execute the
    /// commands after it must not start.
    #[test]
    fn a_release_refuses_data_of_a_later_version() {
        let set = || vec![Batch::one(&["set", "a", "1"])];
        let activate = || vec![commands::new_version(ClusterVersion::V4)];
        let old = SupportedVersions { oldest: ClusterVersion::V3, latest: ClusterVersion::V3 };
        let new = SupportedVersions { latest: ClusterVersion::V4, ..old };
        let next = SupportedVersions { oldest: ClusterVersion::V4, latest: ClusterVersion(5) };
        let before = log_with([(1, set(), 0), (1, set(), 1)].into_iter());
        assert!(open(&before, old).is_ok() && open(&before, new).is_ok());
        let text = |result: Result<_, StorageError>| result.map(drop).unwrap_err().to_string();
        assert_eq!(
            text(open(&before, next)),
            "the cluster has version 3, but this node supports only versions 4 to 5; first upgrade the whole \
             cluster to the release in between"
        );
        for commit in [0, 2] {
            let after = log_with([(1, set(), 0), (1, activate(), 0), (1, set(), commit)].into_iter());
            assert_eq!(
                text(open(&after, old)),
                "the cluster has version 4, but this node supports only version 3; it needs a later release \
                 of quorate, such as the one that it used before"
            );
            assert!(open(&after, new).is_ok() && open(&after, next).is_ok());
        }
    }

    /// The last index that was applied, and the number of entries that are left for the consensus core.
    /// Checks that the counter shows the number of applied entries.
    fn applied_and_remaining(storage: &Storage<SimDisk>) -> (u64, usize) {
        let Recovered { applied, start, entries, .. } = &storage.recovered;
        assert_eq!(*applied, start.index);
        let get = Batch::one(&["get", "counter"]);
        let counter = commands::read(&storage.store, &get.commands().next().expect("one command"));
        let expected = if applied.0 == 0 { Value::Nil } else { Value::Bytes(applied.0.to_string().into()) };
        assert_eq!(counter, expected, "all entries up to this index were applied");
        (applied.0, entries.len())
    }

    #[test]
    fn entries_that_are_known_to_be_committed_are_applied() {
        assert_eq!(applied_and_remaining(&restarted(&[(1, 50, 0), (1, 50, 30), (2, 20, 90)])), (90, 30));
        assert_eq!(
            applied_and_remaining(&restarted(&[(1, 50, 0), (1, 50, 80)])),
            (50, 50),
            "only a commit index before the write's own entries is stored"
        );
    }
}
