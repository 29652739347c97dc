//! Small disks that other programs share, as the nodes measure them.
//!
//! Only the measurement is simulated here. Writes fail during the fault `fill-disk`.

use std::cell::Cell;

use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_group::DiskSpace;

use crate::environment::world::World;
use crate::reports::trace::mix;
use crate::runs::settings::ELECTION_TIMEOUT;

/// How often the files of the other programs change.
const PERIOD: Span = ELECTION_TIMEOUT.times(10);

/// The size of a disk after the faults have stopped, in bytes.
const LARGE_DISK_BYTES: u64 = 1 << 40;

thread_local! {
    /// The space of the node that has its turn. A node measures with a function without an argument for it.
    static SPACE: Cell<DiskSpace> = Cell::default();
}

/// What a node calls to measure its disk.
pub(crate) fn measure(_plenty: u64) -> DiskSpace {
    SPACE.get()
}

impl World {
    /// Lets [`measure`] return the space of this machine.
    pub(crate) fn select_disk(&self, at: usize) {
        // The shards in a run with a bug have their parameters from plain seeds.
        let bytes = self.settings.disk_bytes.filter(|_| self.settings.tested_bug.is_none());
        SPACE.set(bytes.map(|bytes| self.space_of(at, bytes)).unwrap_or_default());
    }

    fn space_of(&self, at: usize, disk_bytes: u64) -> DiskSpace {
        let machine = &self.machines[at];
        let used = machine.data.log_disk.used_bytes() + machine.data.snapshot_disk.used_bytes();
        let mut prng = Prng::new(mix(mix(self.injection_seed, at as u64), self.now.0 / PERIOD.0));
        let left_by_others = disk_bytes / prng.pick(&[1, 1, 2, 16]);
        let size = if self.faults_stopped { LARGE_DISK_BYTES } else { left_by_others };
        DiskSpace { free: if machine.is_disk_full { 0 } else { size.saturating_sub(used) }, used }
    }
}
