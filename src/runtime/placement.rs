//! Whether the event loop, the log and the replica share a thread.

use std::thread;

/// Which work is done on which thread.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum Placement {
    /// All work is done on the thread of the event loop.
    Fused,
    /// The log has a thread of its own. Under a course simulator (see `docs/course.md`), there is no log on
    /// disk, and the replica has a thread of its own instead.
    #[default]
    Split,
}

impl Placement {
    /// The name in settings.
    pub fn name(self) -> &'static str {
        match self {
            Placement::Fused => "fused",
            Placement::Split => "split",
        }
    }

    /// The placement with this name.
    pub fn named(name: &str) -> Option<Placement> {
        [Placement::Fused, Placement::Split].into_iter().find(|placement| placement.name() == name)
    }

    /// The default under a course simulator, which runs this number of replicas on one machine: `Split` if
    /// each can have two cores, otherwise `Fused`.
    pub fn for_replicas(replicas: usize) -> Placement {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        if cores >= 2 * replicas { Placement::Split } else { Placement::Fused }
    }
}
