//! What a node tells the others about itself. A fact is sent whenever it differs from what the receiver has
//! got. That covers changes, new connections, and messages for which there was no room.

use quorate_raft::{NodeId, Term};
use quorate_replica::MemoryReport;
use smallvec::SmallVec;

/// The capacity of a disk is sent again when it has changed by more than this fraction.
const DISK_TOLERANCE_DIVISOR: u64 = 64;

/// The number of variants of [`Fact`].
const KINDS: usize = 6;

/// The content of the message with the same name.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Fact {
    DiskFull(bool),
    HasCaches(bool),
    UncountedSubscribers(bool),
    DiskCapacity(u64),
    Memory(MemoryReport),
    /// The term is not sent. It makes the fact new after each election.
    Unresponsive(Term, SmallVec<[NodeId; 8]>),
}

impl Fact {
    fn kind(&self) -> usize {
        match self {
            Fact::DiskFull(_) => 0,
            Fact::HasCaches(_) => 1,
            Fact::UncountedSubscribers(_) => 2,
            Fact::DiskCapacity(_) => 3,
            Fact::Memory(_) => 4,
            Fact::Unresponsive(..) => 5,
        }
    }

    fn differs_from(&self, known: &Fact) -> bool {
        match (self, known) {
            (Fact::DiskCapacity(new), Fact::DiskCapacity(old)) => {
                new.abs_diff(*old) > new / DISK_TOLERANCE_DIVISOR
            }
            _ => self != known,
        }
    }
}

/// The last fact of each kind that a node has got.
#[derive(Debug, Default)]
pub(super) struct Facts([Option<Fact>; KINDS]);

impl Facts {
    /// Calls `send` if the node lacks this fact. `send` returns whether it has succeeded.
    pub(super) fn update(&mut self, fact: &Fact, send: impl FnOnce() -> bool) {
        let known = &mut self.0[fact.kind()];
        if known.as_ref().is_none_or(|known| fact.differs_from(known)) && send() {
            *known = Some(fact.clone());
        }
    }
}
