//! What a node tells the others about itself. A fact is sent whenever it differs from what the receiver has
//! got. That covers changes, new connections, and messages for which there was no room.

use quorate_raft::{NodeId, Term};
use quorate_replica::MemoryReport;
use quorate_store::ClusterVersion;

use crate::disk::snapshot_turns::SnapshotTurns;

/// The capacity of a disk is sent again when it has changed by more than this fraction.
const DISK_TOLERANCE_DIVISOR: u64 = 64;

/// The content of the message with the same name.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Fact<'a> {
    DiskFull(bool),
    HasCaches(bool),
    UncountedSubscribers(bool),
    DiskCapacity(u64),
    Memory(MemoryReport),
    Unresponsive(&'a [NodeId]),
    VersionMax(ClusterVersion),
    SnapshotTurns(&'a SnapshotTurns),
}

/// The facts about a node, or the last of each kind that another node has got. `None` stands for none.
#[derive(Debug, Default)]
pub(super) struct Facts {
    pub(super) is_disk_full: Option<bool>,
    pub(super) has_caches: Option<bool>,
    pub(super) has_uncounted: Option<bool>,
    pub(super) disk: Option<u64>,
    pub(super) memory: Option<MemoryReport>,
    pub(super) unresponsive: Option<Unresponsive>,
    pub(super) version_max: Option<ClusterVersion>,
    pub(super) snapshot_turns: Option<SnapshotTurns>,
}

/// The followers from which a leader gets no replies.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Unresponsive {
    /// It is not sent, but makes the fact new after each election.
    pub(super) term: Term,
    pub(super) nodes: Vec<NodeId>,
}

impl Facts {
    /// Calls `send` for each of the `present` facts that the receiver lacks. `send` returns whether it has
    /// succeeded.
    pub(super) fn update(&mut self, present: &Facts, mut send: impl FnMut(Fact<'_>) -> bool) {
        update(&mut self.is_disk_full, &present.is_disk_full, |it| send(Fact::DiskFull(*it)));
        update(&mut self.has_caches, &present.has_caches, |it| send(Fact::HasCaches(*it)));
        update(&mut self.has_uncounted, &present.has_uncounted, |it| send(Fact::UncountedSubscribers(*it)));

        let is_close = |(old, new): (u64, u64)| new.abs_diff(old) <= new / DISK_TOLERANCE_DIVISOR;
        if !self.disk.zip(present.disk).is_some_and(is_close) {
            update(&mut self.disk, &present.disk, |it| send(Fact::DiskCapacity(*it)));
        }

        update(&mut self.memory, &present.memory, |it| send(Fact::Memory(*it)));
        update(&mut self.unresponsive, &present.unresponsive, |it| send(Fact::Unresponsive(&it.nodes)));
        update(&mut self.version_max, &present.version_max, |it| send(Fact::VersionMax(*it)));
        update(&mut self.snapshot_turns, &present.snapshot_turns, |it| send(Fact::SnapshotTurns(it)));
    }
}

#[inline]
fn update<T: Clone + PartialEq>(known: &mut Option<T>, present: &Option<T>, send: impl FnOnce(&T) -> bool) {
    if known != present && present.as_ref().is_some_and(send) {
        known.clone_from(present);
    }
}
