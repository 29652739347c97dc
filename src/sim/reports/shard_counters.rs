//! Coverage counters for runs with shards; see [`Sometimes`](crate::Sometimes).

#![allow(unreachable_pub, dead_code, reason = "`named!` defines public enums that can be parsed")]

use std::ops::AddAssign;

use crate::failures::fault::Fault;
use crate::named::named;

named! {
    /// How far a move is.
    MoveStep:
    /// The sender has committed its departure.
    Departed = "before the copy",
    /// The receiver stores parts.
    Copying = "during the copy",
    /// The slots are sealed.
    Sealed = "between seal and adoption",
    /// The receiver owns the slots, but the sender does not know that yet.
    Adopted = "between adoption and verdict",
    /// Keys of another shard are being deleted.
    Cleaning = "during the cleanup",
}

named! {
    /// A rare situation.
    Situation:
    Joined = "shards that have joined",
    Left = "shards that have left",
    Adopted = "moves completed",
    Returned = "moves back to a former owner",
    EndedBeforeSeal = "moves ended before the seal",
    Refused = "seals ended by a refusal",
    LatePart = "parts that arrived after the end of their move",
    Cancelled = "moves with SHARD.CANCEL",
    GivenUp = "plans given up because the memory of the receiver was full",
    Flushed = "moves with FLUSHALL",
    Piece = "parts with a piece of a large collection",
    Edits = "parts with edits of a large collection",
    DeletedKey = "parts with deleted keys",
    ExpiryMoved = "expiry times compared after a move",
    ExpiredMoved = "moves with keys that have expired",
    Batch = "moves of only some of the planned slots",
    Evicted = "evictions of keys that are arriving",
    UserChanged = "confirmed changes of a user",
    JoinMissed = "changes of a user at a follower that was cut off when a shard joined",
    Watched = "transactions with WATCH that were executed",
    Recovered = "shards recovered",
    MissedArrival = "recoveries that have missed the arrival of slots",
    MissedDeparture = "recoveries that have missed the departure of slots",
    OldNodesStopped = "old clusters that have learned of their successor",
    HeldBack = "entries held back by a seal",
    RepeatedElsewhere = "ONCE answered by another shard than the one that executed it",
    BlockedMoved = "blocked clients whose slot has moved",
    Redirected = "replies with MOVED",
    SnapshotTaken = "snapshots taken during a move",
    SnapshotReceived = "snapshots received during a move",
    SnapshotLoaded = "starts with a snapshot during a move",
    LinkCut = "paths between shards interrupted",
    LinkReset = "connections between shards reset",
    LinkDamaged = "messages between shards damaged",
}

/// How often each rare situation occurred, and each fault in each step of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardCounters {
    situations: [u64; Situation::ALL.len()],
    faults: [[u64; MoveStep::ALL.len()]; Fault::Lose as usize],
}

impl Default for ShardCounters {
    fn default() -> ShardCounters {
        ShardCounters { situations: [0; _], faults: [[0; _]; _] }
    }
}

impl ShardCounters {
    pub(crate) fn count(&mut self, situation: Situation, has_occurred: bool) {
        self.situations[situation as usize] += u64::from(has_occurred);
    }

    /// Counts a fault that was injected into one of the two shards of a move.
    pub(crate) fn count_fault(&mut self, fault: Fault, step: MoveStep) {
        self.faults[fault as usize][step as usize] += 1;
    }

    /// The description and the count of every situation. Empty if no run had shards.
    pub fn all(&self) -> Vec<(String, u64)> {
        if *self == ShardCounters::default() {
            return Vec::new();
        }
        let names = Situation::ALL.iter().map(|situation| situation.name().to_owned());
        let mut all: Vec<(String, u64)> = names.zip(self.situations).collect();
        for (fault, counts) in Fault::ALL.iter().zip(self.faults) {
            all.extend(
                MoveStep::ALL.iter().map(|step| format!("{} {}", fault.name(), step.name())).zip(counts),
            );
        }
        all
    }
}

impl AddAssign for ShardCounters {
    fn add_assign(&mut self, other: ShardCounters) {
        let own = self.situations.iter_mut().chain(self.faults.as_flattened_mut());
        own.zip(other.situations.iter().chain(other.faults.as_flattened()))
            .for_each(|(sum, count)| *sum += count);
    }
}
