//! Gaps between allocations fill the memory of nodes for a while. The nodes then delay writes and pause their
//! execution, which must change no result.

use std::cell::Cell;

use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_commands::ProcessInfo;
use quorate_group::Task;
use quorate_store::Defragmentation;

use crate::environment::world::World;
use crate::reports::trace::mix;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings};

/// The memory of the small machine. It is enough for the data of a run.
const SMALL_MEMORY_BYTES: u64 = 256 << 20;

/// What it uses, in MiB. The last two sizes delay writes, and pause the execution.
const USED_MEBIBYTES: [u64; 6] = [0, 0, 0, 0, 240, 250];

/// How often that changes.
const PERIOD: Span = ELECTION_TIMEOUT.times(2);

thread_local! {
    /// The use of the small machine in bytes. A node measures with a function without an argument for it.
    static USED: Cell<u64> = Cell::default();
}

impl Settings {
    /// What the process on a machine measures.
    pub(crate) fn process_info(&self, at: usize) -> fn() -> ProcessInfo {
        if self.small_machine != Some(at) {
            return ProcessInfo::default;
        }
        || ProcessInfo {
            memory_max: SMALL_MEMORY_BYTES,
            memory_available: SMALL_MEMORY_BYTES,
            resident: USED.get(),
            ..ProcessInfo::default()
        }
    }
}

impl World {
    /// Before a turn: sets what the node measures, and moves its values if it asks for that.
    pub(crate) fn select_memory(&mut self, at: usize) {
        let settings = &self.settings;
        let has_faults = !self.faults_stopped && settings.tested_bug.is_none();
        let has_gaps = has_faults && settings.has_memory_gaps && settings.small_machine == Some(at);
        let used = || Prng::new(mix(self.injection_seed, self.now.0 / PERIOD.0)).pick(&USED_MEBIBYTES) << 20;
        USED.set(if has_gaps { used() } else { 0 });
        if let Some(process) = &mut self.machines[at].process
            && process.node.group.memory_task() == Some(Task::Defragmentation)
        {
            process.node.group.replica.defragment(&mut Defragmentation::default());
            self.sometimes.memory_pressure += 1;
        }
    }
}
