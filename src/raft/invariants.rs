//! Invariants that are checked after every flush, also in release builds. Each check takes at most
//! O(followers).
//!
//! A node that violates an invariant stops. The cluster tolerates a stopped node, but not a wrong one.

use super::node::{Raft, Role};

/// Panics if the state of a node violates an invariant. Runs after every flush. `docs/internals/raft.md`
/// defines the numbers, such as S12.
///
/// `durable` is the last entry on this node's disk. Only in the mode with low latency may a node apply
/// committed entries that it is still writing.
pub(super) fn check(raft: &Raft) {
    let last = raft.log.last();
    assert!(raft.log.start().index <= raft.applied, "only applied entries are discarded (S12)");
    assert!(raft.applied <= raft.commit, "applied <= commit (S12)");
    assert!(raft.commit <= last.index, "commit <= last (S12)");
    assert!(raft.is_low_latency || raft.applied <= raft.log.durable(), "applied <= durable (S12)");
    assert!(raft.log.durable() <= last.index, "durable <= last (S12)");
    assert!(last.term <= raft.hard_state.term, "no entry has a higher term than its node (S15)");
    assert!(raft.memberships.index() <= last.index, "the latest membership is in the log (S18)");

    match &raft.role {
        Role::Leader(leader) => {
            assert_eq!(last.term, raft.hard_state.term, "a leader's last entry is of its own term (S5)");
            assert_eq!(raft.hard_state.vote, Some(raft.config.id), "a leader has voted for itself (S2)");
            for follower in &leader.followers {
                follower.assert_valid(&raft.config);
                assert!(follower.matched <= last.index, "no follower matches beyond the leader's log (S19)");
            }
        }
        Role::Candidate(_) => {
            assert_eq!(raft.hard_state.vote, Some(raft.config.id), "a candidate has voted for itself (S2)");
        }
        Role::PreCandidate(_) | Role::Follower { .. } => {}
    }
}
