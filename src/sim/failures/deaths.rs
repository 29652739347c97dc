//! Processes that die at a log entry, and machines with little memory (C22, L11, L12).
//!
//! In a run with deaths, an injected panic in a log entry stands for the end of the process: nothing that it
//! does afterwards reaches the journal, a disk or the network.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_base::identity::Incarnation;
use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_commands::Batch;
use quorate_group::recovery::journal::{CacheId, Executor, Journal, JournalFile};
use quorate_group::recovery::{Precautions, Storage, StorageError};
use quorate_group::test_faults::{self, HAS_ENTRY_FAILED};
use quorate_group::{ClientBatch, Requester};
use quorate_raft::{Membership, NodeId};
use quorate_storage::disk::{SimDisk, Survival};
use quorate_store::{Database, Key, MemoryLimit, Rule, SupportedVersions};

use crate::bugs::bug::Bug;
use crate::environment::data_directory::NodeSettings;
use crate::environment::events::Event;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings};

/// Together with the seed of a run, this decides whether it has these faults.
const DEATHS_SEED: u64 = 0xDEAD;

/// Only a process with too little memory dies at a write to this key. For `test_faults`, it has this id.
const HUNGRY_KEY: &str = "test:panic:999";
const SHORT_OF_MEMORY: NodeId = NodeId(999);

/// For `test_faults`, the id of a process that only panics where all do.
const WITH_ENOUGH_MEMORY: NodeId = NodeId(998);

/// The state of these faults in a run.
#[derive(Debug, Default)]
pub(crate) struct Deaths {
    /// The journal of each data directory; see [`World::directory_of`].
    journals: BTreeMap<(usize, u64), SimulatedJournal>,
    /// Whether a client has written [`HUNGRY_KEY`].
    has_hungry_key: bool,
    /// Whether processes die at [`HUNGRY_KEY`] until the faults stop.
    pub(crate) has_less_memory: bool,
    /// For `Bug::KeepCapacityOfDeadNode`: the last capacity that each node has known.
    capacities: BTreeMap<usize, u64>,
}

/// A file that is never synced.
#[derive(Clone, Debug, Default)]
struct SimulatedJournal(Arc<Mutex<JournalState>>);

#[derive(Debug, Default)]
struct JournalState {
    cached: Vec<u8>,
    /// What a power failure leaves.
    durable: Vec<u8>,
    power_cuts: u64,
}

impl SimulatedJournal {
    fn state(&self) -> MutexGuard<'_, JournalState> {
        self.0.lock().expect("nothing panics with the lock")
    }
}

impl JournalFile for SimulatedJournal {
    fn write(&mut self, record: &[u8]) -> Result<(), String> {
        if !HAS_ENTRY_FAILED.get() {
            record.clone_into(&mut self.state().cached);
        }
        Ok(())
    }
}

impl Settings {
    /// Adds these faults to some runs. To be called after `choose_broken_commands`.
    pub(crate) fn choose_deaths(&mut self, options: &RunOptions) {
        let mut prng = Prng::new(options.seed ^ DEATHS_SEED);
        let is_free = options.bug.is_none();
        if options.bug == Some(Bug::KeepCapacityOfDeadNode) || is_free && prng.chance(200) {
            self.small_machine = Some(prng.place(self.nodes.into()));
        }
        let is_free = is_free && options.faults.is_none() && !self.is_fast && !self.hides_failures;
        self.has_memory_gaps = is_free && self.small_machine.is_some();
        let breaks = |fault: &Fault| Fault::BROKEN_COMMANDS.contains(fault);
        if matches!(options.bug, Some(Bug::ForgetExecution | Bug::TrustJournalAfterPowerCut)) {
            self.limit_to(&[Fault::DieAtRestart]);
            // The key must be written, and must stay in the log.
            (self.snapshot_bytes, self.memory_limit) = (1 << 30, MemoryLimit::default());
            self.versions = SupportedVersions::default();
            (self.heal_weight, self.fault_gap) = (0, ELECTION_TIMEOUT);
        } else if is_free && self.injected_faults.iter().any(breaks) {
            self.injected_faults.extend(prng.chance(400).then_some(Fault::DieAtEntry));
        }
        if is_free && prng.chance(100) {
            self.injected_faults.extend([Fault::DieAtRestart; 4]);
        }
        self.has_deaths =
            [Fault::DieAtEntry, Fault::DieAtRestart].iter().any(|it| self.injected_faults.contains(it));
    }
}

impl World {
    /// Called before a node executes entries.
    pub(crate) fn enable_test_faults(&mut self, at: usize) {
        let panicking = &self.settings.panicking_nodes;
        let all_panic = |it: &Membership| it.members().iter().all(|member| panicking.contains(&member.id.0));
        self.broken.has_enough_memory |=
            !panicking.is_empty() && self.oracle.possible_memberships().any(all_panic);
        test_faults::enable(if self.deaths.has_less_memory && !self.faults_stopped {
            SHORT_OF_MEMORY
        } else if self.broken.has_enough_memory {
            WITH_ENOUGH_MEMORY
        } else {
            NodeId(self.machines[at].id())
        });
        HAS_ENTRY_FAILED.set(false);
    }

    /// Identifies the present data directory of a machine.
    fn directory_of(&self, at: usize) -> (usize, u64) {
        let Incarnation(number) = self.machines[at].data.settings.identity.incarnation;
        (at, number)
    }

    /// Cuts the journal of a stopped node short. A missing one is read like an empty one.
    pub(crate) fn cut_journal(&mut self, at: usize) {
        if let Some(file) = self.deaths.journals.get(&self.directory_of(at)) {
            let cached = &mut file.state().cached;
            cached.truncate(self.prng.place(cached.len() + 1));
        }
    }

    /// Whether the process has died since [`World::enable_test_faults`].
    pub(crate) fn has_died(&self) -> bool {
        self.settings.has_deaths && HAS_ENTRY_FAILED.get()
    }

    /// Opens the storage of a node that starts. In a run with deaths, it has a journal.
    pub(crate) fn open_storage(&mut self, at: usize) -> Result<Storage<SimDisk>, StorageError> {
        self.enable_test_faults(at);
        let mut precautions = Precautions::default();
        if self.settings.has_deaths {
            let file = self.deaths.journals.entry(self.directory_of(at)).or_default();
            let state = file.state();
            let cache = CacheId::new(state.power_cuts + 1);
            precautions.journal = Journal::open(Box::new(file.clone()), &state.cached, cache, Executor::Node);
        }
        let data = &self.machines[at].data;
        let NodeSettings { identity, options, versions, .. } = data.settings;
        let disks = (data.log_disk.clone(), data.snapshot_disk.clone());
        let opened =
            Storage::open_and_repair(disks, identity, options, versions, precautions, self.has_peers());
        opened.map(|(storage, _)| storage)
    }

    /// Ends a process that has died at an entry. A service manager starts it again.
    pub(crate) fn die(&mut self, at: usize) -> Checked {
        self.trace_line(|| format!("node {at} dies at an entry"));
        self.sometimes.deaths_at_entries += 1;
        self.coverage.note(if self.deaths.has_less_memory { Fault::DieAtRestart } else { Fault::DieAtEntry });
        if let Some(process) = &mut self.machines[at].process {
            process.node.group.replica.health.journal = Journal::default();
        }
        self.kill(at, None)?;
        self.enqueue(Span::milliseconds(1), Event::Start(at));
        Ok(())
    }

    /// Called before any process ends.
    pub(crate) fn close_journal(&mut self, at: usize, has_power: bool) {
        let Some(file) = self.deaths.journals.get(&self.directory_of(at)) else { return };
        if let Some(process) = &mut self.machines[at].process {
            // The model must know in advance which entries are skipped, so other faults do not count.
            HAS_ENTRY_FAILED.set(false);
            process.node.group.replica.health.journal.cancel_entry();
        }
        let state = &mut *file.state();
        if !has_power || self.bug == Some(Bug::ForgetExecution) && !self.deaths.has_less_memory {
            state.cached.clone_from(&state.durable);
        }
        state.power_cuts += u64::from(!has_power && self.bug != Some(Bug::TrustJournalAfterPowerCut));
    }

    /// Writes [`HUNGRY_KEY`]. Once this node has executed that, restarts all nodes with too little memory.
    pub(crate) fn die_at_restart(&mut self, at: usize) -> Checked {
        let (now, machine) = (self.local_time(at), &mut self.machines[at]);
        let is_possible = !machine.is_paused && !self.deaths.has_less_memory;
        let Some(process) = machine.process.as_mut().filter(|_| is_possible) else { return Ok(()) };
        let store = process.replica().store();
        if !store.version().has(Rule::ExecutionJournal) {
            self.coverage.excuse(Excuse::OlderVersion);
            return Ok(());
        }
        if !std::mem::replace(&mut self.deaths.has_hungry_key, true) {
            self.broken.injections += 1;
            for file in self.deaths.journals.values() {
                let state = &mut *file.state();
                state.durable.clone_from(&state.cached);
            }
            let batch = ClientBatch::new(Batch::one(&["incr", HUNGRY_KEY]));
            process.node.group.request(now, Requester::Nobody, batch, &mut process.node.peers);
            // The deferred commands of idle workers get their timestamps now, too.
            self.machines[at].unwritten_since.get_or_insert(self.now);
            self.schedule_turn(at);
        } else if store.databases().memory_of(Database::default(), &Key::from(HUNGRY_KEY)) > 0 {
            let loses_power = self.prng.chance(500) || self.bug == Some(Bug::TrustJournalAfterPowerCut);
            let power_cut = loses_power.then_some(Survival::Nothing);
            (0..self.machines.len()).try_for_each(|at| self.kill(at, power_cut))?;
            self.deaths.has_less_memory = true;
        }
        Ok(())
    }

    /// Injects `Bug::KeepCapacityOfDeadNode` after a turn.
    pub(crate) fn inject_bugs_into_capacity(&mut self, at: usize) {
        if self.bug == Some(Bug::KeepCapacityOfDeadNode)
            && let Some(process) = &mut self.machines[at].process
        {
            let kept = self.deaths.capacities.entry(at).or_default();
            *kept = process.replica().memory_capacity().max(*kept);
            process.node.group.replica.set_memory_capacity(*kept);
        }
    }

    /// L12: the small machine limits none of these nodes, if it has been down or cut off for long.
    pub(crate) fn check_capacities(&self, nodes: &[usize]) -> Checked {
        let Some(small) = self.settings.small_machine else { return Ok(()) };
        for at in nodes {
            let is_gone = self.machines[small].is_lost || self.network.cut.contains(&(small, *at));
            let process = self.machines[*at].process.as_ref();
            if is_gone && process.is_some_and(|process| process.replica().memory_capacity() > 0) {
                return fail("L12", format!("node {at} limits writes to the memory of node {small}"));
            }
        }
        Ok(())
    }
}
