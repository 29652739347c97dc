//! Damaged files on any number of nodes (R38).
//!
//! Bits flip, ranges become zeros, and files are cut short or disappear, also while the node runs or repairs
//! earlier damage. `repairs.rs` checks the result.
//!
//! Left out is what a node takes for a torn write: the last record is damaged, and the sync mark is damaged
//! or older (`bit_flips.rs` has that case); or the last record of a single node ends with zeros.

use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_group::peers::PeerMessage;
use quorate_group::recovery::StorageError;
use quorate_group::workers::{LogReport, SnapshotReport};
use quorate_node::Node;
use quorate_raft::{Envelope, Message};
use quorate_storage::disk::{CheckProgress, SimDisk, Survival};
use quorate_storage::wal::{DamageAtStart, SYNC_MARK_NAME};

use crate::bugs::bug::Bug;
use crate::checks::log_image::{LogImage, REPAIR_FILE};
use crate::environment::events::Event;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;
use crate::reports::feature::Feature;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings};

/// Together with the seed of a run, this decides whether it has damage.
const SEED: u64 = 0xDA3A;

/// The number of records that count as the beginning of a log.
const FIRST_RECORDS: usize = 4;

/// A change of a file.
#[derive(Debug)]
enum Damage {
    Flip { offset: usize, bit: u8 },
    Zeros { offset: usize, length: usize },
    Cut { length: usize },
    Deletion,
}

impl Damage {
    fn apply(&self, disk: &SimDisk, file: &str) {
        match *self {
            Damage::Flip { offset, bit } => disk.flip(file, offset, bit),
            Damage::Zeros { offset, length } => {
                let bytes = disk.content(file).unwrap_or_default().into_iter().enumerate();
                for (offset, byte) in bytes.skip(offset).take(length) {
                    (0..8).filter(|bit| byte >> bit & 1 == 1).for_each(|bit| disk.flip(file, offset, bit));
                }
            }
            Damage::Cut { length } => {
                disk.tamper(file, disk.content(file).map(|bytes| bytes.into_iter().take(length).collect()));
            }
            Damage::Deletion => disk.tamper(file, None),
        }
    }
}

/// A copy of a disk as a power failure would leave it.
pub(crate) fn durable(disk: &SimDisk) -> SimDisk {
    let copy = disk.fork();
    copy.set_capacity(None);
    copy.cut_power(Survival::Nothing);
    copy
}

impl Settings {
    pub(crate) fn has_damage(&self) -> bool {
        self.injected_faults.contains(&Fault::DamageFiles)
    }

    /// Whether a cluster whose members change has only one founder. Then a node that loses the beginning of
    /// its log knows none of the others.
    pub(crate) fn grows_from_one_node(&self, seed: u64) -> bool {
        let is_chosen = self.has_damage() && Prng::new(!seed ^ SEED).chance(400);
        self.tested_bug.map_or(is_chosen, Bug::needs_grown_cluster)
    }

    /// Adds lost disks, damage or both to some ordinary runs.
    pub(crate) fn choose_disk_faults(&mut self, options: &RunOptions) {
        self.choose_auto_membership(options);
        let is_ordinary = !(self.is_fast || self.hides_failures);
        let is_open = options.bug.is_none() && options.faults.is_none();
        let mut prng = Prng::new(options.seed ^ SEED);
        if is_open && is_ordinary && prng.chance(400) {
            self.injected_faults.extend(std::iter::repeat_n(Fault::DamageFiles, 1 + prng.place(3)));
        }
    }
}

impl World {
    /// Damages the files of one node, or of all.
    pub(crate) fn damage_files(&mut self, at: usize) -> Checked {
        let is_calm = (0..self.machines.len()).all(|other| !self.oracle.lacks_entries(other));
        // Damage to a cluster that has no node to spare is rarely repairable, and ends the run.
        let is_fragile = !is_calm || self.lacks_majority(&[at]);
        if is_fragile && self.settings.tested_bug.is_none() && self.prng.chance(850) {
            self.coverage.excuse(Excuse::MajoritySpared);
            return Ok(());
        }
        if self.settings.changes_members() && is_calm && self.prng.chance(200) {
            let spared = self.prng.chance(600).then_some(at);
            return self.damage_beginnings(spared);
        }
        let is_for_all = self.prng.chance(if is_calm { 400 } else { 50 });
        let restarts = self.prng.chance(if is_for_all { 800 } else { 500 });
        for at in if is_for_all { 0..self.machines.len() } else { at..at + 1 } {
            if self.lifecycle.empty.contains_key(&at) {
                continue;
            }
            // Usually the kernel has written the mark by now.
            if self.prng.chance(900) {
                self.machines[at].data.log_disk.write_back(SYNC_MARK_NAME);
            }
            if restarts {
                let loses_power = self.prng.chance(300);
                self.kill(at, loses_power.then_some(Survival::Nothing))?;
            }
            match self.prng.below(10) {
                0..2 => self.damage_last_record(at),
                2..7 => self.damage_any(at, true, 1),
                7..9 => self.damage_any(at, false, 1),
                _ => self.damage_any(at, false, 4),
            }
        }
        Ok(())
    }

    /// Restarts all nodes, which lose one of their first records, and so the later changes of the members. If
    /// one node is spared, the others also lose their snapshots.
    pub(crate) fn damage_beginnings(&mut self, spared: Option<usize>) -> Checked {
        for at in 0..self.machines.len() {
            self.machines[at].data.log_disk.write_back(SYNC_MARK_NAME);
            self.kill(at, None)?;
            if Some(at) == spared || self.lifecycle.empty.contains_key(&at) {
                continue;
            }
            for file in self.machines[at].data.snapshot_disk.file_names() {
                if spared.is_some() && file.ends_with(".snapshot") {
                    self.inject_damage(at, false, &file, &Damage::Deletion);
                }
            }
            let image = LogImage::of(&durable(&self.machines[at].data.log_disk));
            if let Some((file, offset)) = image.records.get(self.prng.place(FIRST_RECORDS)) {
                self.inject_damage(at, true, file, &Damage::Flip { offset: *offset, bit: 0 });
            }
        }
        Ok(())
    }

    fn damage_last_record(&mut self, at: usize) {
        let image = LogImage::of(&durable(&self.machines[at].data.log_disk));
        let Some((file, start, end)) = image.last_record else { return };
        let offset = start + self.prng.place(end - start);
        let damage = match self.prng.chance(700) {
            true => Damage::Flip { offset, bit: 0 },
            false => Damage::Zeros { offset, length: end - offset },
        };
        self.inject_damage(at, true, &file, &damage);
    }

    /// Damages `count` random places of the log, or of the snapshots.
    pub(crate) fn damage_any(&mut self, at: usize, is_log: bool, count: usize) {
        for _ in 0..count {
            let data = &self.machines[at].data;
            let copy = durable(if is_log { &data.log_disk } else { &data.snapshot_disk });
            let mut files = copy.file_names();
            files.retain(|name| {
                name.ends_with(".wal") || name.ends_with(".snapshot") || name == SYNC_MARK_NAME
            });
            if files.is_empty() {
                return;
            }
            let file = files.swap_remove(self.prng.place(files.len()));
            let last_byte = copy.content(&file).and_then(|bytes| bytes.iter().rposition(|byte| *byte != 0));
            let offset = self.prng.place(last_byte.unwrap_or(0) + 1);
            let damage = match self.prng.below(10) {
                0 if self.machines[at].process.is_none() && file != REPAIR_FILE => Damage::Deletion,
                1..3 => Damage::Zeros { offset, length: 1 + self.prng.place(512) },
                3..5 if self.machines[at].process.is_none() && self.settings.tested_bug.is_none() => {
                    self.cut_journal(at);
                    Damage::Cut { length: if self.prng.chance(200) { 0 } else { offset } }
                }
                _ => Damage::Flip { offset, bit: self.prng.pick(&[0, 3, 7]) },
            };
            self.inject_damage(at, is_log, &file, &damage);
        }
    }

    /// Changes a file, unless no node could notice that afterwards.
    fn inject_damage(&mut self, at: usize, is_log: bool, file: &str, damage: &Damage) {
        let has_peers = self.has_peers();
        let machine = &mut self.machines[at];
        let disk = if is_log { &machine.data.log_disk } else { &machine.data.snapshot_disk };
        let hides_end = |copy: SimDisk| {
            let before = LogImage::of(&copy);
            damage.apply(&copy, file);
            let ends_with_zeros = |(file, _, end): &(String, usize, usize)| {
                copy.content(file)
                    .is_some_and(|bytes| bytes.get(..*end).is_some_and(|it| it.ends_with(&[0; 16])))
            };
            let is_beyond_records = before.is_mark_ahead() && matches!(damage, Damage::Zeros { .. });
            let looks_torn = is_beyond_records || before.last_record.as_ref().is_some_and(ends_with_zeros);
            LogImage::of(&copy).known_batch() < before.known_batch() || !has_peers && looks_torn
        };
        // In the simulated disk, a pending write would undo the damage.
        if disk.content(file) != durable(disk).content(file) {
            return;
        }
        if is_log && (hides_end(durable(disk)) || hides_end(disk.fork())) {
            return self.coverage.excuse(Excuse::LastRecord);
        }
        match damage {
            Damage::Cut { .. } => self.coverage.note(Feature::CutFile),
            Damage::Deletion => self.coverage.note(Feature::DeletedFile),
            Damage::Flip { .. } | Damage::Zeros { .. } => {}
        }
        damage.apply(disk, file);
        machine.was_damaged = true;
        machine.has_damaged_repair_file |= file == REPAIR_FILE;
        self.sometimes.files_damaged += 1;
        self.trace_line(|| format!("node {at} has damage in {file}: {damage:?}"));
    }

    /// Whether the run has damaged any files. A damaged snapshot may then be sent several times.
    pub(crate) fn has_damaged_files(&self) -> bool {
        self.machines.iter().any(|machine| machine.was_damaged)
    }

    /// Whether a node knows of others. A single one must not start with a log that lacks entries.
    pub(crate) fn has_peers(&self) -> bool {
        self.machines.len() > 1
    }

    /// L13: checks that a node with damaged files has a reason not to start.
    pub(crate) fn check_refusal(&self, at: usize, error: &StorageError) -> Checked {
        let machine = &self.machines[at];
        let is_excused = !self.has_peers()
            || machine.has_damaged_repair_file
            || !LogImage::of(&machine.data.log_disk).has_known_end();
        if is_excused { Ok(()) } else { fail("L13", format!("node {at} does not start: {error}")) }
    }

    /// Tells a node that starts about the damage in its log, like the server.
    pub(crate) fn protect_files(&self, at: usize, node: &mut Node, mut damage: DamageAtStart) {
        let now = self.local_time(at).monotonic;
        match self.bug {
            Some(Bug::ForgetLostEntries) => damage.lost_end = None,
            Some(Bug::ForgetLastLostEntry) => {
                damage.lost_end.iter_mut().for_each(|end| end.index = end.index.previous());
            }
            _ => {}
        }
        node.group.protect_files(now, damage);
        if self.settings.has_damage() {
            let step_bytes = if self.settings.clients.has_large_values { 1 << 18 } else { 1_000 };
            node.group.file_checks.set_pace(now, step_bytes, Span(2_000), ELECTION_TIMEOUT.times(8));
        }
    }

    /// Injects bugs into the files of a node that is about to start.
    pub(crate) fn inject_bugs_into_files(&self, at: usize) {
        let disk = &self.machines[at].data.log_disk;
        match self.bug {
            Some(Bug::TakeDamageForTornWrite) => disk.tamper(SYNC_MARK_NAME, None),
            Some(Bug::ForgetRepairAtRestart) => disk.tamper(REPAIR_FILE, None),
            _ => {}
        }
    }

    /// Whether this message is a vote that its sender would not give with the bug of the run.
    pub(crate) fn is_vote_withheld(&self, from: usize, message: &PeerMessage) -> bool {
        let sender = self.machines[from].process.as_ref();
        self.bug == Some(Bug::AbstainInRepair)
            && matches!(message, PeerMessage::Raft(Envelope { message: Message::VoteReply { .. }, .. }, _))
            && sender.is_some_and(|process| process.node.peers.identities.must_abstain(false))
    }

    /// Counts a report of the log worker about damage, and injects bugs into it.
    pub(crate) fn note_repair_report(&mut self, report: &mut LogReport) {
        match (self.bug, report) {
            (Some(Bug::LoseFragments), LogReport::Fragment(_, fragment)) => *fragment = None,
            (Some(Bug::MisplaceFragment), LogReport::Fragment(_, Some(fragment))) => {
                let skipped = usize::from(fragment.entries.len() > 1);
                fragment.entries.drain(..skipped);
            }
            (Some(Bug::IgnoreDamagedLog), LogReport::Checked(progress @ CheckProgress::Damaged(_))) => {
                *progress = CheckProgress::Continues;
            }
            (_, LogReport::Fragment(_, Some(_))) => self.sometimes.fragments_read += 1,
            (_, LogReport::Checked(CheckProgress::Damaged(_))) => self.sometimes.damaged_logs_found += 1,
            (_, LogReport::Damaged(_)) => self.sometimes.damaged_reads += 1,
            _ => {}
        }
    }

    /// Counts a report of the snapshot worker about damage.
    pub(crate) fn note_checked_snapshot(&mut self, report: &SnapshotReport) {
        let is_damaged = matches!(report, SnapshotReport::Checked(CheckProgress::Damaged(_)));
        self.sometimes.damaged_snapshots_found += u64::from(is_damaged);
    }

    /// The fault for the bugs in repairs: a follower falls behind, and then the other nodes are damaged.
    pub(crate) fn damage_beside_lagging_node(&mut self, follower: usize) -> Checked {
        if self.network.cut.is_empty() {
            let others = (0..self.machines.len()).filter(|other| *other != follower);
            self.network.cut.extend(others.flat_map(|other| [(follower, other), (other, follower)]));
            return Ok(());
        }
        for at in 0..self.machines.len() {
            self.machines[at].data.log_disk.write_back(SYNC_MARK_NAME);
            self.kill(at, None)?;
            self.damage_last_record(at);
            self.enqueue(Span(0), Event::Start(at));
        }
        self.heal();
        Ok(())
    }
}
