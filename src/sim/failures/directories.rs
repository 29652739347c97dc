//! Data directories that are lost, are missing for a while, or return from an older copy.
//!
//! The oracle learns of a lost directory when the machine gets the next one. Until then, the node seems to be
//! down.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_group::ConnectionId;
use quorate_raft::{Index, NodeId, Position};
use quorate_storage::disk::{SimDisk, Survival};

use crate::bugs::bug::Bug;
use crate::environment::data_directory::{DataDirectory, NodeSettings};
use crate::environment::events::Event;
use crate::environment::machine::Bit;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::membership::auto_membership::Formatting;
use crate::oracle::{Checked, DirectoryRecord};
use crate::runs::settings::{ELECTION_TIMEOUT, up_to};

/// The directories that no machine uses at present.
#[derive(Default)]
pub(crate) struct Directories {
    away: BTreeMap<usize, SavedDirectory>,
    /// The machines that do not start while their directory is away. The others start with an empty one.
    waiting: BTreeSet<usize>,
    copies: BTreeMap<usize, SavedDirectory>,
    /// The machines whose directory was away, and has returned.
    pub(crate) returned: BTreeSet<usize>,
    /// The machines whose directory comes from an older copy.
    pub(crate) rolled_back: BTreeSet<usize>,
}

/// A process that was running when a node started with an older copy.
#[derive(Clone, Copy)]
pub(crate) struct Witness {
    pub(crate) at: usize,
    /// The machine with the copy.
    pub(crate) of: usize,
    /// What the witness knew to be committed then.
    pub(crate) commit: Position,
    /// The connection on which the copy has got that report.
    pub(crate) heard_on: Option<ConnectionId>,
}

/// A directory, and what the simulator knows about it.
struct SavedDirectory {
    data: DataDirectory,
    formatting: Formatting,
    record: DirectoryRecord,
    flipped_bit: Option<Bit>,
    was_damaged: bool,
    has_damaged_repair_file: bool,
}

impl Directories {
    pub(crate) fn is_any_away(&self) -> bool {
        !self.away.is_empty()
    }

    pub(crate) fn is_awaited_by(&self, at: usize) -> bool {
        self.waiting.contains(&at)
    }
}

impl DataDirectory {
    /// A copy of what is durable, on disks without faults.
    pub(crate) fn copy(&self) -> DataDirectory {
        let [log_disk, snapshot_disk, file_disk] = self.disks().map(SimDisk::fork);
        let copy = DataDirectory { settings: self.settings.clone(), log_disk, snapshot_disk, file_disk };
        for disk in copy.disks() {
            disk.set_capacity(None);
            disk.cut_power(Survival::Nothing);
        }
        copy
    }
}

impl World {
    /// Whether a machine has a directory of the cluster that the oracle follows.
    pub(crate) fn has_directory(&self, at: usize) -> bool {
        !self.lifecycle.empty.contains_key(&at) && !self.is_foreign(at)
    }

    /// Restarts a machine with an empty directory.
    pub(crate) fn wipe(&mut self, at: usize) -> Checked {
        self.kill(at, Some(Survival::Nothing))?;
        self.forget_directory(at);
        self.trace_line(|| format!("node {at} has lost its disk"));
        Ok(())
    }

    /// Makes the directory of a stopped machine count as empty.
    pub(crate) fn forget_directory(&mut self, at: usize) {
        let incarnation = match self.bug {
            Some(Bug::KeepIncarnation) => self.machines[at].data.settings.identity.incarnation,
            _ => Incarnation(self.prng.next_u64()),
        };
        self.lifecycle.empty.insert(at, incarnation);
    }

    /// Formats an empty directory. No log entry before `first_entry` can have added it.
    pub(crate) fn format_directory(
        &mut self,
        at: usize,
        cluster: ClusterId,
        founders: Vec<NodeId>,
        first_entry: Index,
    ) {
        let mut settings = self.machines[at].data.settings.clone();
        settings.identity.cluster = cluster;
        settings.identity.incarnation = self.lifecycle.empty[&at];
        settings.config.voters = founders;
        match cluster == self.cluster() {
            true => self.oracle.replace_node(at),
            false => self.oracle.exchange_directory(at, DirectoryRecord::default()),
        }
        self.lifecycle.formatted += 1;
        self.lifecycle.directories.rolled_back.remove(&at);
        self.mount(
            at,
            DataDirectory::new(settings),
            Formatting { number: self.lifecycle.formatted, first_entry },
        );
        let machine = &mut self.machines[at];
        machine.flipped_bit = None;
        machine.data.format().expect("an empty disk has space for a log");
        machine.write_identity();
    }

    fn mount(&mut self, at: usize, data: DataDirectory, formatting: Formatting) {
        self.lifecycle.empty.remove(&at);
        self.lifecycle.processes.remove(&at);
        self.lifecycle.formats.insert(at, formatting);
        self.note_empty_log(at);
        let machine = &mut self.machines[at];
        // The release belongs to the machine.
        let settings = NodeSettings { versions: machine.data.settings.versions, ..data.settings };
        machine.data = DataDirectory { settings, ..data };
        (machine.will_disk_fail, machine.is_disk_full, machine.loses_last_record) = (false, false, false);
    }

    fn save_directory(&self, at: usize) -> SavedDirectory {
        let machine = &self.machines[at];
        SavedDirectory {
            data: machine.data.copy(),
            formatting: self.formatting(at),
            record: self.oracle.copy_directory(at),
            flipped_bit: machine.flipped_bit.clone(),
            was_damaged: machine.was_damaged,
            has_damaged_repair_file: machine.has_damaged_repair_file,
        }
    }

    /// Restarts a machine with this directory. Its present one is lost.
    fn restart_with(&mut self, at: usize, saved: SavedDirectory) -> Checked {
        self.kill(at, Some(Survival::Nothing))?;
        let identity = saved.data.settings.identity;
        if identity.cluster != self.cluster() {
            self.oracle.exchange_directory(at, DirectoryRecord::default());
        } else if identity == self.machines[at].data.settings.identity {
            self.oracle.roll_back(at, saved.record);
        } else {
            self.oracle.exchange_directory(at, saved.record);
        }
        self.mount(at, saved.data, saved.formatting);
        let machine = &mut self.machines[at];
        machine.flipped_bit = saved.flipped_bit;
        machine.was_damaged |= saved.was_damaged;
        machine.has_damaged_repair_file |= saved.has_damaged_repair_file;
        Ok(())
    }

    /// Takes the directory of a machine away for a while, or those of some or all other machines.
    pub(crate) fn unmount_directories(&mut self, first: usize) -> Checked {
        let (others, waits) = (self.prng.pick(&[0, 0, 500, 1_000]), self.prng.chance(500));
        let timeouts_max = self.prng.pick(&[4, 4, 20, 200]);
        for at in 0..self.machines.len() {
            let is_possible = self.has_directory(at) && !self.lifecycle.directories.away.contains_key(&at);
            let is_chosen = if at == first { others == 0 } else { self.prng.chance(others) };
            if is_possible && is_chosen {
                self.wipe(at)?;
                self.trace_line(|| format!("the directory of node {at} is only away"));
                self.coverage.note(Fault::UnmountDirectory);
                let saved = self.save_directory(at);
                self.lifecycle.directories.away.insert(at, saved);
                self.lifecycle.directories.waiting.extend(waits.then_some(at));
                self.schedule_return(at, timeouts_max);
            }
        }
        self.call_administrator();
        Ok(())
    }

    fn schedule_return(&mut self, at: usize, timeouts_max: u64) {
        let span = up_to(&mut self.prng, ELECTION_TIMEOUT.times(timeouts_max));
        self.enqueue(span, Event::ReturnDirectory(at));
    }

    /// After a recovery, the directories of the old cluster are still away, and may return.
    pub(crate) fn expect_directories(&mut self, old: Directories) {
        let waits = self.prng.chance(700);
        for (at, saved) in old.away {
            self.lifecycle.directories.away.insert(at, saved);
            self.lifecycle.directories.waiting.extend(waits.then_some(at));
            self.schedule_return(at, 8);
        }
    }

    /// Mounts a directory again. One that is still away when the faults stop is lost for its cluster.
    pub(crate) fn return_directory(&mut self, at: usize) -> Checked {
        if self.faults_stopped {
            return Ok(());
        }
        let directories = &mut self.lifecycle.directories;
        let saved = directories.away.remove(&at).expect("each absence has one end");
        directories.waiting.remove(&at);
        directories.returned.insert(at);
        self.trace_line(|| format!("the directory of node {at} returns"));
        self.call_administrator();
        self.restart_with(at, saved)
    }

    /// Starts the machines that still wait for their directories, with empty ones.
    pub(crate) fn stop_waiting_for_directories(&mut self) {
        for at in std::mem::take(&mut self.lifecycle.directories.waiting) {
            self.enqueue(quorate_base::time::Span(0), Event::Start(at));
        }
    }

    /// Restarts a machine with the last copy of its directory, if there is one, and copies all directories.
    pub(crate) fn roll_back_directory(&mut self, at: usize) -> Checked {
        let copy = self.lifecycle.directories.copies.remove(&at);
        if let Some(copy) = copy.filter(|it| self.has_directory(at) && it.formatting == self.formatting(at))
            && self.may_lose_directory(at)
        {
            self.trace_line(|| format!("node {at} returns to an older copy of its directory"));
            self.coverage.note(Fault::RollBackDirectory);
            self.lifecycle.directories.rolled_back.insert(at);
            self.restart_with(at, copy)?;
        }
        self.copy_directories();
        Ok(())
    }

    pub(crate) fn copy_directories(&mut self) {
        let machines = (0..self.machines.len()).filter(|at| self.has_directory(*at));
        self.lifecycle.directories.copies = machines.map(|at| (at, self.save_directory(at))).collect();
    }
}
