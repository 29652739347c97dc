//! Verifies the log and the snapshots slowly, again and again, and replaces what is damaged.
//!
//! A running node has all its data in memory. So a new snapshot repairs every damage: it takes the place of
//! a damaged snapshot, and the log up to it can be deleted.

use quorate_base::time::{Instant, Span};
use quorate_commands::FileHealth;
use quorate_raft::Index;
use quorate_storage::disk::CheckProgress;
use quorate_storage::wal::LogDamage;

use crate::workers::{LogRequest, SnapshotReport, SnapshotRequest};
use crate::{Group, Notice, StorageRequests};

/// The size of a step, and the pause after it: 1 MiB per second.
const STEP_BYTES: usize = 256 << 10;
const STEP_PAUSE: Span = Span::milliseconds(250);

/// The pause after all files were checked, and between two attempts to repair them, in election timeouts.
const ROUND_PAUSE: u64 = 60;

/// The progress of the checks, and the damage that they have found.
#[derive(Debug, Default)]
pub struct FileChecks {
    step_bytes: usize,
    step_pause: Span,
    round_pause: Span,
    /// When the next step is due. `None` while a worker executes one, and before the start.
    next_step: Option<Instant>,
    /// Whether the log is checked in this round, so that the snapshots are next.
    is_log_checked: bool,
    /// The entry after which the log must start, because it is damaged before that.
    damaged_log: Option<Index>,
    has_damaged_snapshot: bool,
    /// The earliest time of the next snapshot for a repair. One can fail because the disk is full.
    next_attempt: Instant,
    checks: u64,
    damages: u64,
    pub(crate) notices: Vec<Notice>,
}

impl FileChecks {
    /// The recovery has just read the files, so the checks begin with a pause.
    pub(crate) fn start(&mut self, now: Instant, election_timeout: Span, was_damaged: bool) {
        self.set_pace(now, STEP_BYTES, STEP_PAUSE, election_timeout.times(ROUND_PAUSE));
        self.damages = u64::from(was_damaged);
    }

    /// Sets the size of steps, and the pauses after steps and rounds. The simulator uses smaller ones.
    pub fn set_pace(&mut self, now: Instant, step_bytes: usize, step_pause: Span, round_pause: Span) {
        self.step_bytes = step_bytes;
        self.step_pause = step_pause;
        self.round_pause = round_pause;
        self.next_step = Some(now + round_pause);
    }

    /// When the next step is due.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.next_step
    }

    fn is_damaged(&self) -> bool {
        self.damaged_log.is_some() || self.has_damaged_snapshot
    }

    /// Records damage in the log.
    pub(crate) fn note_log_damage(&mut self, LogDamage { what, last }: LogDamage) {
        // Damage after that entry is found again.
        if self.damaged_log.is_none_or(|known| last < known) {
            self.damaged_log = Some(last);
            self.note_damage(Notice::FileDamaged(format!("log/{what}")));
        }
    }

    /// Counts a damage, and tells the operator.
    pub(crate) fn note_damage(&mut self, notice: Notice) {
        self.damages += 1;
        self.notices.push(notice);
    }

    /// Handles a report of the snapshot worker. If a new snapshot contains the damaged entries, changes the
    /// report so that they are deleted, and returns `true`.
    pub(crate) fn note_snapshot(&mut self, report: &mut SnapshotReport) -> bool {
        let SnapshotReport::Taken(id, keep_after) = report else { return false };
        let was_damaged = self.is_damaged();
        let covers_damage = self.damaged_log.take_if(|last| *last <= id.last.index).is_some();
        if covers_damage {
            *keep_after = Some(id.last);
        }
        self.has_damaged_snapshot = false;
        self.next_attempt = Instant(0);
        if was_damaged && !self.is_damaged() {
            self.notices.push(Notice::FilesReplaced);
        }
        covers_damage
    }

    /// Moves the events for the operator to `notices`, and returns the state.
    pub(crate) fn report(&mut self, notices: &mut Vec<Notice>) -> FileHealth {
        notices.append(&mut self.notices);
        let FileChecks { checks, damages, .. } = *self;
        FileHealth { checks, damages, is_damaged: self.is_damaged(), lacks_entries: false }
    }
}

impl Group {
    /// Requests the next step of the checks, and a snapshot that replaces damaged data, if they are due.
    pub(crate) fn check_files(&mut self, now: Instant, storage: &mut StorageRequests) {
        let checks = &mut self.file_checks;
        if checks.next_step.take_if(|at| *at <= now).is_some() {
            if checks.is_log_checked {
                storage.snapshots.push(SnapshotRequest::Check(checks.step_bytes));
            } else {
                self.log_requests.push_back(LogRequest::Check(checks.step_bytes));
            }
        }
        if checks.is_damaged() && checks.next_attempt <= now && !self.snapshots.is_in_progress() {
            let applied = self.replica.status().applied;
            let helps = checks.has_damaged_snapshot || checks.damaged_log.is_some_and(|last| last <= applied);
            if helps && applied > Index(0) {
                checks.next_attempt = now + checks.round_pause;
                self.snapshots.request_repair(applied);
            }
        }
    }

    /// Handles the result of a step in the log.
    pub(crate) fn log_checked(&mut self, now: Instant, progress: CheckProgress<LogDamage>) {
        let checks = &mut self.file_checks;
        checks.next_step = Some(now + checks.step_pause);
        match progress {
            CheckProgress::Continues => {}
            CheckProgress::Complete => checks.is_log_checked = true,
            CheckProgress::Damaged(damage) => checks.note_log_damage(damage),
        }
    }

    /// Handles the result of a step in the snapshots.
    pub(crate) fn snapshots_checked(&mut self, now: Instant, progress: CheckProgress<String>) {
        let checks = &mut self.file_checks;
        checks.next_step = Some(now + checks.step_pause);
        match progress {
            CheckProgress::Continues => {}
            CheckProgress::Complete => {
                checks.is_log_checked = false;
                checks.next_step = Some(now + checks.round_pause);
                checks.checks += 1;
            }
            CheckProgress::Damaged(what) => {
                checks.has_damaged_snapshot = true;
                checks.note_damage(Notice::FileDamaged(format!("snapshots/{what}")));
            }
        }
    }
}
