//! Flipped bits on disks (D6).
//!
//! The simulator first flips a bit on a copy of the disk and opens the copy, like a restart. There are four
//! valid results:
//!
//! * Recovery detects the damage.
//! * The damage is in a snapshot, and recovery uses the older snapshot and a longer part of the log instead.
//! * The bit is never read.
//! * The damage is in the last record of the log. Recovery cannot distinguish this from a torn write, and
//!   removes the record. The simulator does not leave a disk in this state; see [`World::damage_tail`].
//!
//! Then one of the bits that would be detected is flipped on the disk itself. That node counts as lost: it
//! may stay down, for example if the bit is in its file `identity`. So this affects only a minority of the
//! nodes. The copies are opened without repairs; `damage.rs` tests those.

use quorate_group::recovery::Storage;
use quorate_raft::{NodeId, Payload};
use quorate_storage::disk::{Disk, SimDisk, Survival};
use quorate_storage::node_files::NodeFiles;
use quorate_storage::wal::SYNC_MARK_NAME;

use super::fault::Fault;
use crate::environment::data_directory::with_whole_log;
use crate::environment::machine::{Bit, DiskName, Machine};
use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;

/// The number of bits that are tried in each fault injection.
const TRIALS: usize = 4;

/// The effect of a flipped bit on the next start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Effect {
    /// The node stays down.
    Detected,
    /// Recovery uses an older snapshot and a longer part of the log.
    Bypassed,
    /// The next start is the same as without it, because recovery does not need the bit.
    Unread,
    /// Recovery removes the record as a torn write.
    Torn,
}

impl World {
    /// Tests the effect of some flipped bits on copies of a node's disks, and flips one of them on the disk
    /// itself. Does nothing if the other nodes with intact disks are no majority.
    pub(crate) fn flip_bits(&mut self, at: usize) -> Checked {
        if !self.has_directory(at) || !self.may_lose_directory(at) {
            return Ok(());
        }
        // The trials need intact files to compare with. `damage.rs` adds damage to damage.
        if self.machines[at].is_lost || self.bug.is_some() || self.machines[at].was_damaged {
            return Ok(());
        }
        let Ok(intact) = self.machines[at].data.durable() else { return Ok(()) };
        for _ in 0..TRIALS {
            let Some(bit) = self.random_bit(at) else { continue };
            // Flipping the same bit again would repair it.
            if self.machines[at].flipped_bit.as_ref() == Some(&bit) {
                continue;
            }
            let effect = self.effect_of(at, &bit, &intact)?;
            match effect {
                Effect::Detected | Effect::Bypassed => self.sometimes.flipped_bits_detected += 1,
                Effect::Unread => self.sometimes.flipped_bits_unread += 1,
                Effect::Torn => self.sometimes.flipped_bits_torn += 1,
            }
            if matches!(effect, Effect::Detected | Effect::Bypassed) && !self.machines[at].has_flipped_bit() {
                self.trace_line(|| format!("node {at} has a flipped bit: {bit:?}"));
                self.sometimes.identity_files_damaged += u64::from(bit.disk == DiskName::SmallFiles);
                self.machines[at].disk(bit.disk).flip(&bit.file, bit.offset, bit.bit);
                self.machines[at].flipped_bit = Some(bit);
                self.coverage.note(Fault::FlipBit);
            }
        }
        Ok(())
    }

    /// Damages the last record of a stopped node's log after the record was acknowledged. The sync mark is
    /// lost, so the next start removes the record as a torn write.
    /// docs/limitations.md names the cases in which this can lose data:
    /// too few other disks have the entries, or the record contains a vote or a membership. In these cases
    /// nothing is damaged.
    pub(crate) fn damage_tail(&mut self, at: usize) -> Checked {
        let Ok(mut intact) = self.machines[at].data.durable() else { return Ok(()) };
        // If the last record is already damaged, flipping the same bit again would repair it.
        let is_torn = intact.findings.torn_tail.is_some();
        let has_faults = self.machines[at].will_disk_fail || self.has_damaged_files();
        if is_torn || self.is_unrecoverable(at) || has_faults || self.bug.is_some() {
            self.coverage.excuse(Excuse::LastRecord);
            return Ok(());
        }
        let disk = self.machines[at].data.log_disk.fork();
        // The last record usually ends at the last byte of a file that is not zero. The effect `Torn` shows
        // whether the byte really belongs to that record.
        for file in disk.file_names() {
            let last_byte =
                disk.content(&file).and_then(|content| content.iter().rposition(|byte| *byte != 0));
            let Some(offset) = last_byte else { continue };
            let bit = Bit { disk: DiskName::Log, file, offset, bit: 0 };
            if self.effect_of(at, &bit, &intact)? != Effect::Torn {
                continue;
            }
            let found =
                self.machines[at].data.durable_with(|log, _| log.flip(&bit.file, bit.offset, bit.bit));
            let Ok(mut found) = found else { continue };
            let (Ok(after), Ok(before)) = (with_whole_log(&mut found), with_whole_log(&mut intact)) else {
                continue;
            };
            let is_vote_kept = after.hard_state == before.hard_state && after.start == before.start;
            let mut lost = before.entries.iter().skip(after.entries.len());
            let is_member_lost = lost.any(|entry| matches!(entry.payload, Payload::Membership(_)));
            let keeps_state = is_vote_kept && !is_member_lost && after.snapshot == before.snapshot;
            let id = NodeId(self.machines[at].id());
            // The node has acknowledged the entries in its last record. A leader could count this
            // acknowledgement and commit the entries, although the node loses them. So the entries must be
            // committed already, or there must be no leader.
            let last = before.start.index.0 + before.entries.len() as u64;
            // If the node has led, its followers count its entries in the same way (R35).
            let mut running = self.machines.iter().filter_map(|machine| machine.process.as_ref());
            let has_followers = before.hard_state.vote == Some(id)
                && running.any(|process| process.replica().status().term == before.hard_state.term);
            let has_leader = has_followers || (0..self.machines.len()).any(|other| self.leads(other));
            let is_allowed = keeps_state && (last <= self.oracle.committed() || !has_leader);
            if is_allowed && self.oracle.loses_last_record(at, id, &after)? {
                self.trace_line(|| format!("node {at} loses its last record: {bit:?}"));
                self.machines[at].data.log_disk.flip(&bit.file, bit.offset, bit.bit);
                self.machines[at].data.log_disk.tamper(SYNC_MARK_NAME, None);
                self.sometimes.last_records_damaged += 1;
            } else {
                self.coverage.excuse(Excuse::LastRecord);
            }
            return Ok(());
        }
        Ok(())
    }

    /// Whether a node is down for the rest of the run, or will be when it reads a flipped bit.
    pub(crate) fn is_unrecoverable(&self, at: usize) -> bool {
        self.machines[at].is_lost || self.machines[at].has_flipped_bit() && self.has_directory(at)
    }

    /// A random bit in one of the durable files of a node; `None` if the file is empty or there are none.
    fn random_bit(&mut self, at: usize) -> Option<Bit> {
        let disk = match self.prng.below(10) {
            0..6 => DiskName::Log,
            6..9 => DiskName::Snapshots,
            _ => DiskName::SmallFiles,
        };
        // On the copy, only durable files remain.
        let copy = self.machines[at].disk(disk).fork();
        copy.cut_power(Survival::Nothing);
        let mut files = copy.file_names();
        if files.is_empty() {
            return None;
        }
        let file = files.swap_remove(self.prng.place(files.len()));
        // Ignores the zeros in the unused space at the end of the file.
        let length = copy.content(&file)?.iter().rposition(|byte| *byte != 0)? + 1;
        let bit = u8::try_from(self.prng.below(8)).expect("below eight");
        Some(Bit { disk, file, offset: self.prng.place(length), bit })
    }

    /// Whether recovery gives the same result as without the damaged file. An example is a snapshot that was
    /// just received from the leader, and to which the log does not refer yet.
    fn is_unreferenced(&self, at: usize, bit: &Bit, found: &Storage<SimDisk>) -> bool {
        let opened = self.machines[at].data.durable_with(|log, snapshots| {
            let mut disk = if bit.disk == DiskName::Log { log } else { snapshots }.clone();
            disk.remove(&bit.file).expect("the file with the bit exists");
        });
        opened.is_ok_and(|without| {
            without.recovered == found.recovered && without.store.digest() == found.store.digest()
        })
    }

    /// Like [`World::effect_of`], for the files `identity` and `peers`. Recovery must detect every flipped
    /// bit in them, and also the loss of records if the file ends there.
    fn effect_on_small_files(&self, at: usize, bit: &Bit) -> Result<Effect, crate::Violation> {
        let disk = self.machines[at].data.file_disk.fork();
        let cut = disk.fork();
        cut.tamper(&bit.file, disk.content(&bit.file).map(|bytes| bytes[..bit.offset].to_vec()));
        // Reading also asserts that the identity is complete.
        let peers = |disk: &SimDisk| NodeFiles::new(disk.fork()).read_peers().ok();
        if self.machines[at].read_identities(&cut).is_ok() && peers(&cut) != peers(&disk) {
            return fail(
                "D6",
                format!("a cut in the file peers of node {at} before {bit:?} would not be detected"),
            );
        }
        disk.flip(&bit.file, bit.offset, bit.bit);
        match self.machines[at].read_identities(&disk) {
            Err(_) => Ok(Effect::Detected),
            Ok(_) => fail("D6", format!("a restart of node {at} would not detect the flipped bit {bit:?}")),
        }
    }

    /// Flips a bit on a copy of the disks and opens the copy, like a restart. `intact` is the result without
    /// the flipped bit.
    fn effect_of(&self, at: usize, bit: &Bit, intact: &Storage<SimDisk>) -> Result<Effect, crate::Violation> {
        if bit.disk == DiskName::SmallFiles {
            return self.effect_on_small_files(at, bit);
        }
        let data = &self.machines[at].data;
        let opened = data.durable_with(|log, snapshots| {
            let disk = if bit.disk == DiskName::Log { log } else { snapshots };
            disk.flip(&bit.file, bit.offset, bit.bit);
        });
        let Ok(found) = opened else { return Ok(Effect::Detected) };
        let (after, before) = (&found.recovered, &intact.recovered);
        let is_same_log = (after.hard_state, after.start) == (before.hard_state, before.start)
            && after.entries == before.entries;
        if is_same_log && after.snapshot == before.snapshot && found.store.digest() == intact.store.digest() {
            return Ok(Effect::Unread);
        }
        let is_reported = !found.findings.damaged.is_empty();
        if is_reported && (is_same_log || self.is_unreferenced(at, bit, &found)) {
            return Ok(Effect::Bypassed);
        }
        // Recovery removes the record that contains the bit, and everything after it.
        let offset = bit.offset as u64;
        if found.findings.torn_tail.is_some_and(|cut| cut.file == bit.file && cut.offset <= offset) {
            return Ok(Effect::Torn);
        }
        fail("D6", format!("a restart of node {at} would not detect the flipped bit {bit:?}"))
    }
}

impl Machine {
    fn disk(&self, name: DiskName) -> &SimDisk {
        match name {
            DiskName::Log => &self.data.log_disk,
            DiskName::Snapshots => &self.data.snapshot_disk,
            DiskName::SmallFiles => &self.data.file_disk,
        }
    }
}
