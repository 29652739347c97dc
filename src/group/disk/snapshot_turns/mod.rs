//! Lets the voters take turns with their snapshots.
//!
//! A snapshot keeps a disk busy for seconds, and becomes due on all nodes at the same entry. But any majority
//! can commit, so clients need not feel it as long as enough other disks are free.
//!
//! Each node reports the [`SnapshotStage`] of its snapshot, and the leader reports which of the waiting
//! voters may begin. Nothing depends on these reports for long: `snapshot_schedule` does not ask for a turn
//! if a snapshot is urgent, and stops waiting when it is overdue.
//!
//! Turns need disks with time to spare. Under a load that fills them, the cluster would run at the pace of
//! one busy disk after the other. So if a voter's log falls behind during its snapshot, the others *join* it.

mod exchange;

use quorate_raft::{Membership, NodeId};
use serde::{Deserialize, Serialize};

/// What a node does about its next snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) enum SnapshotStage {
    /// None is due, or the present one makes no progress.
    #[default]
    Idle,
    /// One is due, and waits for its turn.
    Waiting,
    Writing,
}

/// What a node tells the others about snapshots.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct SnapshotTurns {
    pub(crate) stage: SnapshotStage,
    /// The waiting voters that may begin. Empty unless the sender leads.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub(crate) granted: Vec<NodeId>,
    /// Whether the leader has seen a backlog at a voter that writes a snapshot, since none was written.
    pub(crate) is_overloaded: bool,
    /// Whether log writes wait until the snapshot has freed space, and that snapshot makes progress.
    pub(crate) holds_log: bool,
}

/// A voter as this node sees it.
#[derive(Clone, Copy, Debug)]
struct Voter {
    id: NodeId,
    stage: SnapshotStage,
    /// Whether it would store a new entry promptly, if it wrote no snapshot.
    is_available: bool,
}

/// The voters of a group at one moment.
struct Voters<'a> {
    all: Vec<Voter>,
    membership: &'a Membership,
}

impl Voters<'_> {
    fn in_stage(&self, stage: SnapshotStage) -> impl Iterator<Item = NodeId> {
        self.all.iter().filter(move |it| it.stage == stage).map(|it| it.id)
    }

    fn is_available(&self, id: NodeId) -> bool {
        self.all.iter().any(|it| it.id == id && it.is_available)
    }

    /// Whether the snapshot of `voter` would delay commits only because it coincides with those that are
    /// being written, or are `granted`.
    ///
    /// If every majority needs this voter, clients feel its snapshot in any case. They do so for the shortest
    /// time if all snapshots are written at once.
    fn collides(&self, voter: NodeId, granted: &[NodeId]) -> bool {
        let can_stand_in = |id| id != voter && self.is_available(id);
        let is_busy = |id| granted.contains(&id) || self.in_stage(SnapshotStage::Writing).any(|it| it == id);

        self.is_available(voter)
            && self.membership.has_quorum(can_stand_in)
            && !self.membership.has_quorum(|id| can_stand_in(id) && !is_busy(id))
    }

    /// The waiting voters that may begin. Those in `earlier` keep their turns: they may have begun already.
    fn grant_turns(&self, earlier: &[NodeId]) -> Vec<NodeId> {
        let (mut granted, others): (Vec<NodeId>, Vec<NodeId>) =
            self.in_stage(SnapshotStage::Waiting).partition(|id| earlier.contains(id));

        for voter in others {
            if !self.collides(voter, &granted) {
                granted.push(voter);
            }
        }
        granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a voter that is idle (`i`), waits (`w`) or writes its snapshot (`s`). A capital letter
    /// is one that is not available. Returns the positions of those that may begin.
    fn granted(letters: &str, earlier: &[u16]) -> Vec<u16> {
        let voter = |(id, letter): (u16, char)| {
            let stage = match letter.to_ascii_lowercase() {
                'w' => SnapshotStage::Waiting,
                's' => SnapshotStage::Writing,
                _ => SnapshotStage::Idle,
            };
            Voter { id: NodeId(id), stage, is_available: letter.is_lowercase() }
        };
        let all: Vec<Voter> = (0..).zip(letters.chars()).map(voter).collect();
        let membership = Membership::of_voters(&all.iter().map(|it| it.id).collect::<Vec<_>>());
        let earlier: Vec<NodeId> = earlier.iter().copied().map(NodeId).collect();

        Voters { all, membership: &membership }.grant_turns(&earlier).iter().map(|it| it.0).collect()
    }

    #[test]
    fn as_many_voters_write_as_the_majority_can_spare() {
        assert_eq!(granted("www", &[]), [0]);
        assert_eq!(granted("sww", &[0]), [0; 0]);
        assert_eq!(granted("iww", &[]), [1]);
        assert_eq!(granted("wwwww", &[]), [0, 1]);
        assert_eq!(granted("swwww", &[]), [1]);
        assert_eq!(granted("wwwwI", &[]), [0]);
        assert_eq!(granted("wwwwwww", &[]), [0, 1, 2]);
    }

    #[test]
    fn a_turn_is_not_taken_back() {
        assert_eq!(granted("www", &[2]), [2]);
        assert_eq!(granted("sww", &[2]), [2]);
    }

    #[test]
    fn a_voter_begins_at_once_if_there_is_no_quorum_without_it() {
        assert_eq!(granted("w", &[]), [0]);
        assert_eq!(granted("sw", &[]), [1]);
        assert_eq!(granted("wwI", &[]), [0, 1]);
        assert_eq!(granted("swwII", &[]), [1, 2]);
    }

    #[test]
    fn a_voter_that_is_not_available_neither_waits_nor_holds_others_up() {
        assert_eq!(granted("wwS", &[]), [0, 1]);
        assert_eq!(granted("sswwW", &[]), [4]);
        assert_eq!(granted("wwwwS", &[]), [0]);
    }
}
