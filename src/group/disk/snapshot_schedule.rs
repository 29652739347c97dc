//! Decides when a snapshot is taken, and tracks its progress.
//!
//! The next snapshot is due when the log has grown by twice the size of the last snapshot, and at least by
//! the configured number of bytes. So snapshots write at most half as many bytes as the log, and the log that
//! a restart has to read stays in proportion to the data. If a follower needs the last snapshot and its file
//! is damaged, the next snapshot is due at once.
//!
//! While data is loaded, most of the log is data that a snapshot would only write again. So a snapshot also
//! waits until the log has grown by twice as much as the store, unless the store has grown only a little.
//!
//! But only snapshots let the log shrink, and they need space. So they are due earlier on a small disk (see
//! `disk_plan`), and writes wait for a snapshot if they would take too much space.
//!
//! A short entry can contain a long script, which a restart executes again. So the steps of scripts count in
//! the same way as bytes, with a minimum of their own. So does the time that entries of any kind have taken,
//! beyond what is usual for their size.
//!
//! A snapshot that is due for one of these amounts waits for its turn (see `snapshot_turns`), until the
//! amount has grown by a further quarter. One that was requested, or that the disk needs, does not wait. So
//! on a small disk, a node asks for its turn that much earlier if its last snapshot has collided with others.

use std::collections::VecDeque;

use quorate_base::limits::SNAPSHOT_CHUNK_BYTES;
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::Condition;
use quorate_commands::SaveTimes;
use quorate_raft::{Index, LogWrite, Position, Status};
use quorate_replica::Replica;

use crate::disk::disk_plan::{DiskPlan, DiskRecord, DiskRecordFile, MeasureDisk, Waiting};
use crate::disk::recovery::ReplicatedState;
use crate::disk::snapshot_turns::SnapshotStage;
use crate::workers::{SnapshotReport, SnapshotRequest};

/// Growth of the log that triggers a snapshot, as a multiple of the size of the last one. A larger factor
/// saves processor time for each write, and costs disk space and a longer restart, but no memory.
const GROWTH_FACTOR: u64 = 2;

/// Less growth of the store than this, in bytes, does not postpone a snapshot.
const LOADED_BYTES_MIN: u64 = 32 << 20;

/// Steps of scripts in the log that trigger a snapshot of a small store. They take one or two seconds.
const STEPS_MIN: u64 = 50_000_000;

/// The time of log entries that triggers a snapshot of a small store.
const TIME_MIN: Span = Span::milliseconds(2_000);

/// Ordinary entries are executed faster than this, even on a slow machine.
const LOG_BYTES_PER_MICROSECOND: u64 = 5;

/// The speed at which a slow machine writes a snapshot.
const SNAPSHOT_BYTES_PER_MICROSECOND: u64 = 30;

/// A snapshot stops waiting for its turn when what has made it due has grown by this fraction.
const DELAY_DIVISOR: u64 = 4;

/// A node joins the snapshot of an overloaded voter if its own interval is over by this fraction. Otherwise
/// the two are close enough already.
const JOINING_DIVISOR: u64 = 4;

/// Clients hardly feel a smaller snapshot, so it is never taken early.
const EARLY_SNAPSHOT_BYTES_MIN: u64 = 32 << 20;

/// Other nodes do not wait for a snapshot of which no block was written for this long.
const PROGRESS_TIMEOUT: Span = Span::milliseconds(5_000);

/// Decides when snapshots are taken, and passes the store to the snapshot worker block by block.
#[derive(Debug)]
pub struct SnapshotSchedule {
    /// The least growth of the log between two snapshots, in bytes.
    growth_min: u64,
    /// The value of `log_bytes` when the last snapshot was begun.
    log_bytes_at_start: u64,
    /// The size of the log at the start of this process, plus all bytes written since. Deleting old entries
    /// does not reduce it.
    log_bytes: u64,
    /// The memory of the store when the last snapshot was begun or received, in bytes. `None` until the first
    /// call of `next` after a start with a snapshot.
    memory_at_start: Option<u64>,
    pub(crate) disk: DiskPlan,
    /// Whether the disk may have a snapshot beside the newest one.
    may_have_older: bool,
    /// The size of the blocks of the present snapshot so far, in bytes.
    block_bytes: u64,
    /// Whether log writes must wait for the present snapshot.
    holds_log: bool,
    /// The log writes that wait, oldest first. To the consensus core, this is like a slow disk.
    held_writes: VecDeque<LogWrite>,
    /// The least number of steps of scripts between two snapshots. Only the simulator changes it.
    pub steps_min: u64,
    /// The value of `Replica::entry_steps` when the last snapshot was begun or received.
    steps_at_start: u64,
    /// The total of `Replica::entry_time` at that moment.
    time_at_start: Span,
    /// How long the recovery has taken, until the first snapshot is begun or received.
    recovery_time: Span,
    /// The number of snapshots that were due because of scripts.
    pub begun_for_scripts: u64,
    /// The size of the last snapshot.
    last_bytes: u64,
    /// The position of the last snapshot that was begun. Reports of the snapshot worker contain it.
    position: Position,
    /// The snapshot waits until the log has this entry on disk. Otherwise a restart would discard the log,
    /// and could not use the previous snapshot if this one is damaged. Only the simulator changes it.
    pub awaited: Index,
    /// The next snapshot is due as soon as this entry is applied. Reasons: a backup must include the entry;
    /// or the last snapshot, which ends with it, is damaged.
    requested: Option<Index>,
    /// The last entry of a snapshot that was cancelled because the disk is full. The next request for a
    /// backup clears it, and fails if that snapshot would have been sufficient.
    cancelled: Option<Index>,
    state: SnapshotState,
    /// See [`take_no_turns`].
    takes_turns: bool,
    /// Whether the snapshot that waits for its turn may begin.
    pub(crate) has_turn: bool,
    /// Whether the next call of `next` should begin a snapshot at the same time as other voters.
    joins_others: bool,
    /// Whether this node's last snapshot overlapped with others, so that no quorum of idle disks was left.
    pub(crate) has_collided: bool,
    /// By how many bytes the log grew while the last snapshot was written.
    growth_while_writing: u64,
    /// When the present snapshot has made its last progress.
    pub(crate) progress_at: Instant,
    /// Whether a copy of the diverged store is to be written, and whether the present snapshot is that copy.
    needs_copy: bool,
    is_copy: bool,
    /// For INFO.
    pub(crate) times: SaveTimes,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SnapshotState {
    /// No snapshot is being taken.
    Idle,
    /// A snapshot is due, and waits for its turn.
    Due,
    /// The worker is writing.
    Writing,
    /// The worker waits for the next block.
    Ready,
}

/// How soon the next snapshot is needed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Need {
    Later,
    /// It can wait for its turn.
    Soon,
    Now,
}

impl Need {
    /// The need that follows from an amount, such as the growth of the log, and the limit that makes it due.
    fn of(amount: u64, limit: u64) -> Need {
        match amount.checked_sub(limit) {
            None => Need::Later,
            Some(excess) if excess < limit / DELAY_DIVISOR => Need::Soon,
            Some(_) => Need::Now,
        }
    }
}

impl SnapshotSchedule {
    /// The schedule of a node that has just started. The log must grow by `growth_min` bytes between two
    /// regular snapshots. The last snapshot has `last_bytes`, which is 0 if there is none, and was begun when
    /// `log_bytes_at_start` bytes of log had been written.
    pub fn new(growth_min: u64, last_bytes: u64, log_bytes_at_start: u64) -> SnapshotSchedule {
        SnapshotSchedule {
            growth_min,
            log_bytes_at_start,
            log_bytes: log_bytes_at_start,
            // The size of the store at the last snapshot. Without one, it was 0. Otherwise `next` sets it.
            memory_at_start: (last_bytes == 0).then_some(0),
            disk: DiskPlan::default(),
            // The files are unknown here. So if space is short, `next` tries to delete an older snapshot.
            may_have_older: last_bytes > 0,
            block_bytes: 0,
            holds_log: false,
            held_writes: VecDeque::new(),
            steps_min: STEPS_MIN,
            steps_at_start: 0,
            time_at_start: Span(0),
            recovery_time: Span(0),
            begun_for_scripts: 0,
            last_bytes,
            position: Position::default(),
            awaited: Index(0),
            requested: None,
            cancelled: None,
            state: SnapshotState::Idle,
            takes_turns: true,
            has_turn: false,
            joins_others: false,
            has_collided: false,
            growth_while_writing: 0,
            progress_at: Instant(0),
            needs_copy: false,
            is_copy: false,
            times: SaveTimes::default(),
        }
    }

    /// Counts the time of the recovery, which the next start would need again. `log_bytes`: how many bytes of
    /// log have been written.
    pub fn count_recovery(&mut self, time: Span, log_bytes: u64) {
        self.recovery_time = time;
        self.log_bytes = log_bytes;
    }

    /// Plans for the space that this function measures. Otherwise the disk has no limit.
    pub fn watch_disk(&mut self, measure: MeasureDisk) {
        self.disk.source = Some(measure);
    }

    /// Continues with the record of the previous process, and writes later ones to `file`.
    pub fn keep_disk_record(&mut self, record: DiskRecord, file: Box<dyn DiskRecordFile>) {
        self.disk.resume(record, file);
        if self.last_bytes == 0 {
            self.disk.set_snapshot(0, 0);
        }
    }

    fn set_waiting(&mut self, waiting: Waiting, replica: &mut Replica) {
        // A new start of the log frees space, so it does not wait.
        self.holds_log =
            waiting == Waiting::LogWrites && self.held_writes.iter().all(|it| it.start.is_none());
        replica.delay_growth(waiting >= Waiting::Requests);
    }

    /// Takes the next log write, if there is one. Returns the write that the log worker gets now.
    pub(crate) fn admit(&mut self, write: Option<LogWrite>) -> Option<LogWrite> {
        if self.held_writes.is_empty() && !self.holds_log {
            return write;
        }
        self.held_writes.extend(write);
        self.held_writes.pop_front_if(|_| !self.holds_log)
    }

    /// The newest log write that waits for the snapshot.
    pub fn last_held_write(&self) -> Option<&LogWrite> {
        self.held_writes.back()
    }

    /// Whether `admit` would return a write that has waited.
    pub(crate) fn can_release_write(&self) -> bool {
        !self.holds_log && !self.held_writes.is_empty()
    }

    /// If the disk is short of space after a snapshot, changes its report so that all entries in the snapshot
    /// are deleted from the log. Returns whether it has done so.
    pub(crate) fn free_log_if_short(&mut self, replica: &Replica, report: &mut SnapshotReport) -> bool {
        let SnapshotReport::Taken(id, keep_after) = report else { return false };
        self.disk.measure(memory_of(replica));
        let is_short = self.disk.is_short(memory_of(replica));
        if is_short {
            *keep_after = Some(id.last);
        }
        is_short
    }

    /// The need that follows from the steps of the scripts since the last snapshot.
    fn need_for_scripts(&self, replica: &Replica) -> Need {
        let steps = replica.entry_steps - self.steps_at_start;
        Need::of(steps, self.steps_min.max(GROWTH_FACTOR * self.last_bytes))
    }

    /// The need that follows from entries that have taken much longer than their size suggests.
    fn need_for_slow_entries(&self, replica: &Replica) -> Need {
        let time = self.recovery_time.0 + replica.entry_time.total.0 - self.time_at_start.0;
        let usual = (self.log_bytes - self.log_bytes_at_start) / LOG_BYTES_PER_MICROSECOND;
        let limit = TIME_MIN.0.max(GROWTH_FACTOR * self.last_bytes / SNAPSHOT_BYTES_PER_MICROSECOND);
        Need::of(time.saturating_sub(usual), limit)
    }

    /// Called when a snapshot makes it unnecessary to execute the entries until now again.
    fn reset_work(&mut self, replica: &Replica) {
        self.steps_at_start = replica.entry_steps;
        self.time_at_start = replica.entry_time.total;
        self.recovery_time = Span(0);
    }

    /// Requests a snapshot that includes this index, for a backup or BGSAVE. A backup repeats the request
    /// until there is one. Returns `false`, once, if the disk had no space for such a snapshot.
    pub(crate) fn request(&mut self, index: Index) -> bool {
        if self.cancelled.take().is_some_and(|last| last >= index) {
            return false;
        }
        if !self.is_in_progress() || self.position.index < index {
            self.requested = Some(index);
        }
        true
    }

    /// Requests a snapshot that replaces damaged files, even if the last one ends with the same entry.
    pub(crate) fn request_repair(&mut self, applied: Index) {
        self.requested = Some(applied);
    }

    /// Requests a snapshot at the same time as those of other voters, unless the last one is recent.
    pub(crate) fn join_others(&mut self) {
        self.joins_others = !self.is_in_progress();
    }

    /// Requests a copy of the store, which has diverged.
    pub(crate) fn keep_copy(&mut self) {
        self.needs_copy = true;
    }

    /// Whether that copy is not complete yet.
    pub(crate) fn is_copying(&self) -> bool {
        self.needs_copy || self.is_copy && self.is_in_progress()
    }

    /// Like `next`, for a replica that does not serve. Its store must not get into a snapshot.
    fn next_in_doubt(&mut self, replica: &mut Replica) -> Option<SnapshotRequest> {
        match self.state {
            SnapshotState::Ready if replica.condition().is_halted() => {
                self.cancel(self.position, replica);
                Some(SnapshotRequest::Cancel)
            }
            SnapshotState::Idle if std::mem::take(&mut self.needs_copy) => Some(self.begin(replica, true)),
            _ => None,
        }
    }

    fn begin(&mut self, replica: &mut Replica, is_copy: bool) -> SnapshotRequest {
        self.state = SnapshotState::Writing;
        self.is_copy = is_copy;
        self.block_bytes = 0;
        self.position = replica.begin_snapshot();
        self.awaited = if is_copy { Index(0) } else { self.position.index };
        SnapshotRequest::Begin(self.position, replica.applied_membership().clone())
    }

    /// The log worker has written to the log. `bytes` is the new value of `log_bytes`.
    pub(crate) fn log_written(&mut self, bytes: u64) {
        self.disk.count_written(bytes.saturating_sub(self.log_bytes));
        self.log_bytes = bytes;
    }

    /// The next request to the snapshot worker, if there is one now: to begin a snapshot that is due, to
    /// write its next block, to complete it, or to delete an older one. Called in every turn.
    ///
    /// Also decides anew whether writes must wait, because the log would take the disk space that a snapshot
    /// needs. `follows`: whether another node leads, and the change of leader is complete.
    pub(crate) fn next(&mut self, replica: &mut Replica, follows: bool) -> Option<SnapshotRequest> {
        // Writes wait only if `limit_writes` says so again below.
        self.set_waiting(Waiting::Nothing, replica);
        if !self.is_in_progress() {
            // Likewise, `begin_if_due` says again whether a snapshot is due.
            self.state = SnapshotState::Idle;
            self.disk.is_log_stopped = self.disk.must_stop_log(memory_of(replica));
        }

        // A store that may be wrong gets into no snapshot. If it has diverged from the majority, a copy is
        // written for the operator: `needs_copy` requests that, and `is_copy` marks it while in progress.
        if replica.condition() != Condition::Diverged {
            self.needs_copy = false;
        }
        let is_copying = self.is_copy && self.is_in_progress();
        if replica.condition() != Condition::Serving && !is_copying {
            return self.next_in_doubt(replica);
        }

        let durable = replica.status().durable;
        let memory = memory_of(replica);
        self.record_store_size(memory);
        // `awaited` is the last entry in the snapshot. The snapshot waits until the log has that entry on the
        // disk, so log writes must not wait for the snapshot before then.
        if self.is_in_progress() && durable >= self.awaited {
            self.limit_writes(replica, memory, follows);
        }

        match self.state {
            SnapshotState::Writing => None,
            // The worker is ready, but the log must reach the snapshot first. Otherwise a restart would
            // discard the log, and could not use the previous snapshot if this one is damaged.
            SnapshotState::Ready if durable < self.awaited => None,
            SnapshotState::Ready => Some(self.next_block(replica)),
            SnapshotState::Idle if self.may_have_older && self.disk.is_short(memory) => {
                // No snapshot is pinned: a follower that receives an older one would need the newest anyway.
                self.may_have_older = false;
                Some(SnapshotRequest::DeleteOlder { pinned: Vec::new() })
            }
            SnapshotState::Idle | SnapshotState::Due => self.begin_if_due(replica, memory),
        }
    }

    /// Begins a snapshot if one is due, and need not wait for its turn.
    fn begin_if_due(&mut self, replica: &mut Replica, memory: u64) -> Option<SnapshotRequest> {
        let Status { applied, snapshot, .. } = replica.status();
        let has_turn = std::mem::take(&mut self.has_turn) || !self.takes_turns;
        let joins_others = std::mem::take(&mut self.joins_others) && self.is_worth_joining(memory);

        // Without newly applied entries, as just after a restart, another snapshot would be equal to the last
        // one. That is only useful if the last one is damaged, and so was `requested` again.
        if applied <= snapshot && self.requested != Some(snapshot) {
            return None;
        }

        // A restart executes the log again, so slow entries make a snapshot due before their size would.
        let for_scripts = self.need_for_scripts(replica);
        let for_restart = for_scripts.max(self.need_for_slow_entries(replica));

        match for_restart.max(self.need_for_log(applied, memory)) {
            Need::Later if !joins_others => None,
            Need::Soon if !has_turn && !joins_others && !self.disk.is_short(memory) => {
                self.state = SnapshotState::Due;
                None
            }
            _ => Some(self.begin_regular(replica, memory, for_scripts != Need::Later)),
        }
    }

    /// Tells the plan of the disk the present size of the store, `memory`.
    fn record_store_size(&mut self, memory: u64) {
        // The size at the last snapshot is unknown after a start, so the present one stands in for it.
        if self.memory_at_start.is_none() {
            self.memory_at_start = Some(memory);
            self.disk.set_first_snapshot(memory, self.last_bytes);
        }
        self.disk.keep_current(memory);
    }

    /// Begins a snapshot that is no copy for the operator. What makes the next one due is counted from here.
    fn begin_regular(
        &mut self,
        replica: &mut Replica,
        memory: u64,
        has_long_scripts: bool,
    ) -> SnapshotRequest {
        self.log_bytes_at_start = self.log_bytes;
        self.reset_work(replica);
        self.begun_for_scripts += u64::from(has_long_scripts);
        self.has_collided = false;
        self.requested = None;
        self.cancelled = None;
        self.memory_at_start = Some(memory);
        self.begin(replica, false)
    }

    /// Lets writes wait if the log would take the space of the snapshot in progress.
    fn limit_writes(&mut self, replica: &mut Replica, memory: u64, follows: bool) {
        // Waiting saves no snapshot that is bound to fail, and would delay votes, too. So the log can grow as
        // far as it could after the failure. But after deletions, waiting may let the next one fit.
        let least_memory = self.memory_at_start.unwrap_or(0).min(memory);
        let will_fail = self.disk.is_bound_to_fail(self.block_bytes, least_memory);
        if will_fail && self.disk.can_log_grow(self.block_bytes, memory) {
            return;
        }

        let growth = self.log_bytes - self.log_bytes_at_start;
        let waiting = match self.disk.waiting(self.block_bytes, growth, memory) {
            // A follower cannot delay requests, so its log waits in their place. But the cluster does not
            // even answer reads until the votes and the first entry of the new leader are stored.
            Waiting::Requests if follows => Waiting::LogWrites,
            waiting => waiting,
        };
        self.set_waiting(waiting, replica);
    }

    /// The request to write the next block, or to complete the snapshot after the last one.
    fn next_block(&mut self, replica: &mut Replica) -> SnapshotRequest {
        self.state = SnapshotState::Writing;
        let block = replica.next_snapshot_block();

        let bytes = block.as_ref().map_or(0, Vec::len) as u64;
        self.block_bytes += bytes;
        self.disk.count_written(bytes);

        match block {
            Some(block) => SnapshotRequest::Block(block),
            None if self.is_copy => SnapshotRequest::FinishDiverged,
            None => SnapshotRequest::Finish { pinned: replica.pinned_snapshots() },
        }
    }

    /// The need that follows from the growth of the log, from the disk, and from requests. `memory`: the size
    /// of the store, in bytes.
    fn need_for_log(&self, applied: Index, memory: u64) -> Need {
        let growth = self.log_bytes - self.log_bytes_at_start;
        if self.disk.needs_snapshot(growth, memory) || self.requested.is_some_and(|index| index <= applied) {
            return Need::Now;
        }

        match Need::of(growth, self.growth_limit(memory)) {
            Need::Later if self.asks_early(growth, memory) => Need::Soon,
            need => need,
        }
    }

    /// The growth of the log that makes a snapshot due on a large disk, in bytes.
    fn growth_limit(&self, memory: u64) -> u64 {
        let loaded = memory.saturating_sub(self.memory_at_start.unwrap_or(memory));
        let is_loading = loaded >= LOADED_BYTES_MIN && self.disk.is_known();
        let bytes = if is_loading { loaded } else { 0 };
        self.growth_min.max(GROWTH_FACTOR * bytes.max(self.last_bytes))
    }

    /// Whether enough of the interval is over to begin the next snapshot together with other voters.
    fn is_worth_joining(&self, memory: u64) -> bool {
        let growth = (self.log_bytes - self.log_bytes_at_start) * JOINING_DIVISOR;
        let would_be_due = growth >= self.growth_limit(memory) || self.disk.needs_snapshot(growth, memory);
        would_be_due && !self.disk.is_short(memory)
    }

    /// Whether to ask for a turn because the disk will soon need a snapshot, which could then not wait. One
    /// early snapshot sets the voters apart, because each counts the growth from the start of its own.
    fn asks_early(&self, growth: u64, memory: u64) -> bool {
        // Under a heavier load, the snapshots of all voters do not fit into an interval one after the other.
        let do_turns_fit = self.growth_while_writing < growth / DELAY_DIVISOR;

        self.takes_turns
            && self.has_collided
            && do_turns_fit
            && self.last_bytes >= EARLY_SNAPSHOT_BYTES_MIN
            && !self.disk.is_short(memory)
            && self.disk.needs_snapshot(growth + growth / DELAY_DIVISOR, memory)
    }

    /// Handles a report of the snapshot worker: about the snapshot that this node takes (`Ready`, `Taken`,
    /// `NotTaken`), a chunk that was read for a follower (`Read`), or the snapshot that the leader sends
    /// (`Stored`, `Received`). Updates the schedule and the plan of the disk, and informs the replica.
    /// Returns the request that has to follow at once, if there is one.
    ///
    /// `keep_after` is the position up to which the log can be deleted. `memory_at_start` is the size of the
    /// store when the latest snapshot was begun. `cancelled` is the last entry of a snapshot that did not fit
    /// on the disk. `is_copy` marks the copy of a diverged store, which is only for the operator.
    pub(crate) fn report(
        &mut self,
        now: Now,
        replica: &mut Replica,
        report: SnapshotReport,
    ) -> Option<SnapshotRequest> {
        match report {
            SnapshotReport::Ready => {
                self.progress_at = now.monotonic;
                // The snapshot may have been cancelled since the worker wrote the block.
                if self.state == SnapshotState::Writing {
                    self.state = SnapshotState::Ready;
                }
            }
            SnapshotReport::Taken(id, keep_after) => {
                self.complete(id.last, id.bytes);
                self.times.complete(now.monotonic);
                self.growth_while_writing = self.log_bytes - self.log_bytes_at_start;
                // The writes that have waited continue, even if the next snapshot begins at once.
                self.set_waiting(Waiting::Nothing, replica);
                self.disk.set_snapshot(self.memory_at_start.unwrap_or(0), id.bytes);
                replica.took_snapshot(id, keep_after);
            }
            // A copy of a diverged store always ends with this report. Otherwise the disk was full, and the
            // next attempt waits for more space than there is now.
            SnapshotReport::NotTaken(position) => {
                self.cancelled = if self.is_copy { None } else { Some(position.index) };
                self.disk.measure(memory_of(replica));
                self.disk.failure =
                    self.cancelled.map(|_| self.disk.spare(self.memory_at_start.unwrap_or(0)));
                self.disk.has_replaced_files = false;
                self.disk.age_seconds = 0;
                // A backup may have kept an older snapshot in its place.
                self.may_have_older = true;
                self.cancel(position, replica);
            }
            SnapshotReport::Read { to, id, offset, bytes } => {
                // There are no bytes if the snapshot was deleted or is damaged. The latest snapshot is never
                // deleted. So if it cannot be read, it is damaged, and the follower needs another snapshot.
                // If the last attempt to take one was cancelled because the disk is full, wait until the log
                // has grown.
                let can_try = !self.is_in_progress() && self.cancelled.is_none();
                if bytes.is_none() && replica.snapshot() == Some(id) && can_try {
                    self.requested = Some(id.last.index);
                }
                replica.snapshot_chunk_loaded(now, to, id, offset, bytes);
            }
            SnapshotReport::ReadForBackup { .. } | SnapshotReport::NotLoaded | SnapshotReport::Checked(_) => {
                unreachable!("the group handles it")
            }
            SnapshotReport::Stored(id, offset) => {
                self.disk.count_written(SNAPSHOT_CHUNK_BYTES as u64);
                replica.snapshot_chunk_stored(id, offset);
            }
            SnapshotReport::Received(id, state) => {
                // This node cancels its own snapshot, because the leader's is newer.
                let was_in_progress = self.is_in_progress();
                self.cancel(self.position, replica);
                self.complete(id.last, id.bytes);

                // The next snapshot is planned from the new store.
                let ReplicatedState { store, membership } = *state;
                replica.install(id, store, membership);
                self.memory_at_start = Some(memory_of(replica));
                self.disk.set_snapshot(memory_of(replica), id.bytes);
                self.reset_work(replica);
                return was_in_progress.then_some(SnapshotRequest::Cancel);
            }
        }
        None
    }

    /// Called when the snapshot that ends at `position` is durable. If this node has cancelled it too late,
    /// the next snapshot may be in progress already, and continues.
    fn complete(&mut self, position: Position, bytes: u64) {
        self.last_bytes = bytes;
        self.may_have_older = true;
        self.disk.failure = None;
        self.disk.has_replaced_files = true;
        self.disk.age_seconds = 0;
        if position == self.position {
            self.state = SnapshotState::Idle;
        }
    }

    /// Ends the snapshot up to `position`, which was not completed. The next one is due when the log has
    /// grown by as much again, the disk has more space, or the data has shrunk.
    fn cancel(&mut self, position: Position, replica: &mut Replica) {
        if position == self.position && self.is_in_progress() {
            replica.cancel_snapshot();
            self.state = SnapshotState::Idle;
        }
    }

    /// How many bytes of old segments the log may keep for recycling. That follows the present size of the
    /// store, `memory`, so that deleted data frees them without a snapshot.
    pub(crate) fn recycled_bytes_max(&self, memory: u64) -> u64 {
        let interval = self.growth_min.max(GROWTH_FACTOR * self.disk.snapshot_bytes(memory));
        self.disk.recycled_bytes_max(interval, memory)
    }

    /// The size of the last snapshot.
    pub(crate) fn last_bytes(&self) -> u64 {
        self.last_bytes
    }

    /// Whether the last snapshot was cancelled because the disk was full.
    pub(crate) fn has_failed(&self) -> bool {
        self.cancelled.is_some()
    }

    /// Whether a snapshot is being taken.
    pub fn is_in_progress(&self) -> bool {
        matches!(self.state, SnapshotState::Writing | SnapshotState::Ready)
    }

    /// What the other nodes are told.
    pub(crate) fn stage(&self, now: Instant) -> SnapshotStage {
        match self.state {
            SnapshotState::Due => SnapshotStage::Waiting,
            SnapshotState::Writing | SnapshotState::Ready if now < self.progress_at + PROGRESS_TIMEOUT => {
                SnapshotStage::Writing
            }
            _ => SnapshotStage::Idle,
        }
    }
}

/// Sets the room that the node would have without the files of other programs, in bytes.
pub fn set_whole_room(schedule: &mut SnapshotSchedule, bytes: u64) {
    schedule.disk.whole_room = bytes;
}

/// Lets each snapshot begin when it is due. That is for a node whose event loop waits for the log: its
/// clients feel its own snapshot and that of the leader in any case, so the two should coincide.
pub fn take_no_turns(schedule: &mut SnapshotSchedule) {
    schedule.takes_turns = false;
}

/// The size of the store, in bytes.
fn memory_of(replica: &Replica) -> u64 {
    replica.store().databases().memory() as u64
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_base::time::{Instant, WallClock};
    use quorate_raft::{Config, HardState, NodeId, Recovered, SnapshotId, Term};
    use quorate_store::Store;

    use super::*;
    use crate::DiskSpace;

    /// Whether the first snapshot is due. Sizes are in MiB.
    fn is_due(log: u64, loaded: u64, room: u64) -> bool {
        let mut schedule = SnapshotSchedule::new(16 << 20, 0, 0);
        schedule.disk.set_space(DiskSpace { free: room << 20, used: 0 }, 0);
        schedule.log_written(log << 20);
        schedule.need_for_log(Index(1), loaded << 20) != Need::Later
    }

    #[test]
    fn a_snapshot_waits_while_most_of_the_log_is_new_data() {
        assert!(!is_due(15, 0, 9_000) && is_due(16, 0, 9_000) && is_due(16, 16, 9_000));
        assert!(!is_due(199, 100, 9_000) && is_due(200, 100, 9_000));
    }

    #[test]
    fn a_snapshot_does_not_wait_if_the_free_space_is_small_or_unknown() {
        assert!(!is_due(110, 100, 8 * 110) && is_due(111, 100, 8 * 110));
        assert!(is_due(110, 100, 0) && !is_due(15, 100, 0));
    }

    #[test]
    fn a_snapshot_waits_for_its_turn_for_a_further_quarter_unless_it_is_needed() {
        let need = |log: u64, room: u64, is_requested| {
            let mut schedule = SnapshotSchedule::new(16 << 20, 0, 0);
            schedule.disk.set_space(DiskSpace { free: room << 20, used: 0 }, 0);
            schedule.log_written(log << 20);
            if is_requested {
                schedule.request(Index(1));
            }
            schedule.need_for_log(Index(1), 0)
        };

        let needs = [15, 16, 19, 20].map(|log| need(log, 9_000, false));
        assert_eq!(needs, [Need::Later, Need::Soon, Need::Soon, Need::Now]);
        assert_eq!(need(16, 9_000, true), Need::Now);
        assert_eq!(need(17, 8 * 16, false), Need::Now, "the log has used its share of the disk");
    }

    #[test]
    fn on_a_small_disk_only_a_large_snapshot_that_has_collided_is_followed_by_an_early_one() {
        let need_after = |growth_while_writing: u64, log: u64, snapshot: u64, has_collided| {
            let mut schedule = SnapshotSchedule::new(1 << 30, snapshot << 20, 0);
            schedule.disk.set_snapshot(snapshot << 20, snapshot << 20);
            schedule.disk.set_space(DiskSpace { free: 800 << 20, used: 0 }, snapshot << 20);
            schedule.has_collided = has_collided;
            schedule.growth_while_writing = growth_while_writing << 20;
            schedule.log_written(log << 20);
            schedule.need_for_log(Index(1), snapshot << 20)
        };
        let need = |log, snapshot, has_collided| need_after(10, log, snapshot, has_collided);

        assert_eq!(need_after(30, 100, 100, true), Need::Later, "the load is too heavy for turns");
        assert_eq!([80, 81, 101].map(|log| need(log, 100, true)), [Need::Later, Need::Soon, Need::Now]);
        assert_eq!([need(100, 100, false), need(100, 10, true)], [Need::Later; 2]);
    }

    #[test]
    fn a_node_joins_others_after_a_quarter_of_its_interval() {
        let joins = |log: u64, room: u64| {
            let mut schedule = SnapshotSchedule::new(64 << 20, 0, 0);
            schedule.disk.set_space(DiskSpace { free: room << 20, used: 0 }, 0);
            schedule.log_written(log << 20);
            schedule.is_worth_joining(0)
        };

        assert!(!joins(15, 9_000) && joins(16, 9_000));
        assert!(!joins(8, 8 * 32) && joins(9, 8 * 32), "the disk sets the interval");
    }

    #[test]
    fn a_damaged_snapshot_is_replaced_even_if_nothing_was_applied_since() {
        let last = Position { index: Index(9), term: Term(1) };
        let id = SnapshotId { last, bytes: 1_000, digest: 1 };
        let recovered = Recovered {
            hard_state: HardState { term: last.term, vote: None },
            start: last,
            snapshot: Some(id),
            applied: last.index,
            ..Recovered::default()
        };
        let config = Config::new(NodeId(1), vec![NodeId(1)]);
        let mut replica = Replica::new(config, recovered, Store::latest(), Instant(0), 1);
        let mut schedule = SnapshotSchedule::new(u64::MAX, id.bytes, 0);
        let now = Now { monotonic: Instant(0), wall: WallClock(0) };
        let mut read = |bytes, schedule: &mut SnapshotSchedule| {
            let report = SnapshotReport::Read { to: NodeId(2), id, offset: 0, bytes };
            schedule.report(now, &mut replica, report);
            schedule.next(&mut replica, false)
        };
        assert!(read(Some([0].into()), &mut schedule).is_none());
        let next = read(None, &mut schedule);
        assert_matches!(next, Some(SnapshotRequest::Begin(position, _)) if position == last);
        assert!(read(None, &mut schedule).is_none(), "it is being written");
        let other = SnapshotId { digest: 2, ..id };
        schedule.report(now, &mut replica, SnapshotReport::Taken(other, None));
        assert_eq!(replica.snapshot(), Some(other));
        assert!(schedule.next(&mut replica, false).is_none());
    }
}
