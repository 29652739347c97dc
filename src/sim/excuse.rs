//! The only reasons for which a run ends early, an administrator helps, or a fault or a check is left out.

use crate::named::named;

named! {
    /// Something that the simulator does not demand of the nodes.
    Excuse:
    /// The run ends, because a majority of the members has lost its disks or does not start.
    MajorityLost = "majority-lost",
    /// The run ends, because an entry that a leader needs is damaged on all nodes.
    NoGoodCopy = "no-good-copy",
}

impl Excuse {
    /// The sentence of docs/guarantees.md that permits it.
    pub fn sentence(self) -> &'static str {
        match self {
            Excuse::MajorityLost => "Nodes without a majority reject all reads and writes with CLUSTERDOWN.",
            Excuse::NoGoodCopy => "Damaged files are repaired while each entry has one good copy",
        }
    }
}
