//! The barrier that keeps the requests of all ports from overtaking confirmed writes.
//!
//! A write can be confirmed before this node has executed it. So before a port answers from the keys, users
//! or settings of this node, it asks the leader for the read index, and waits until this node has executed
//! that entry. One wait serves all requests of a client that have arrived before it began.
//!
//! The wait can fail, and [`Freshness`] says how. Operators need a node most when it has no majority, so each
//! port decides what it still answers then.

use quorate_base::time::Now;
use quorate_replica::RequestNumber;

use crate::ports::buffers::ConnectionId;
use crate::ports::view::ClusterView;
use crate::requests::pending::{BEHIND, BUSY, Outcome};
use crate::requests::request::{CatchUp, ClientBatch, Requester};

/// Whether this node has executed the writes that were confirmed before a wait began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Freshness {
    /// It has.
    Current,
    /// It has not, although a leader works: its disk is slow or full, or it is being repaired.
    Behind,
    /// No leader has answered.
    Unknown,
}

/// How far the requests of a client have passed the barrier.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Barrier {
    /// The wait that has begun after the requests arrived.
    wait: Option<CatchUp>,
    state: WaitState,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
enum WaitState {
    #[default]
    Unused,
    Waiting,
    Ended(Freshness),
}

impl Barrier {
    /// The result for a request that needs this wait. `None`: the request has yet to wait.
    pub fn passed(self, needed: CatchUp) -> Option<Freshness> {
        let WaitState::Ended(freshness) = self.state else { return None };
        (needed <= self.wait? || freshness == Freshness::Current).then_some(freshness)
    }

    /// Begins a wait. The caller submits the request, and passes its outcome to [`Barrier::end`].
    pub fn begin(&mut self, needed: CatchUp) -> ClientBatch {
        *self = Barrier { wait: Some(needed), state: WaitState::Waiting };
        needed.into()
    }

    /// Whether a wait is in progress.
    pub fn is_waiting(self) -> bool {
        self.state == WaitState::Waiting
    }

    /// Ends the wait in progress.
    pub fn end(&mut self, outcome: &Outcome) {
        self.state = WaitState::Ended(match outcome {
            Outcome::Done(_) => Freshness::Current,
            Outcome::Failed(error) if error == BEHIND || error == BUSY => Freshness::Behind,
            _ => Freshness::Unknown,
        });
    }

    /// Further requests have arrived, for which no earlier wait counts.
    pub fn reset(&mut self) {
        self.wait = None;
    }
}

impl ClusterView<'_> {
    /// Begins a wait, and submits its request. Returns `None` if the wait has ended at once.
    pub fn wait_at(
        &mut self,
        now: Now,
        client: ConnectionId,
        barrier: &mut Barrier,
        needed: CatchUp,
    ) -> Option<RequestNumber> {
        let batch = barrier.begin(needed);
        match self.group.check_catch_up(needed, self.peers) {
            Err(error) => barrier.end(&Outcome::Failed(error.into())),
            // The only node of a cluster confirms a write after it has executed it.
            Ok(()) if self.members().len() == 1 && self.term_as_current_leader().is_some() => {
                barrier.state = WaitState::Ended(Freshness::Current);
            }
            Ok(()) => return Some(self.submit(now, Requester::Client(client), batch)),
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_brief_wait_counts_as_a_complete_one_only_if_it_has_succeeded() {
        let mut barrier = Barrier::default();
        for (outcome, brief, complete) in [
            (Outcome::Done(Vec::new()), Freshness::Current, Some(Freshness::Current)),
            (Outcome::Failed(BEHIND.into()), Freshness::Behind, None),
            (Outcome::Failed("CLUSTERDOWN".into()), Freshness::Unknown, None),
        ] {
            barrier.begin(CatchUp::Brief);
            assert_eq!(barrier.passed(CatchUp::Brief), None);
            barrier.end(&outcome);
            assert_eq!(barrier.passed(CatchUp::Brief), Some(brief));
            assert_eq!(barrier.passed(CatchUp::Complete), complete);
        }
    }

    #[test]
    fn a_wait_does_not_count_for_a_request_that_arrives_during_it() {
        let mut barrier = Barrier::default();
        barrier.begin(CatchUp::Complete);
        barrier.reset();
        assert!(barrier.is_waiting());
        barrier.end(&Outcome::Done(Vec::new()));
        assert_eq!(barrier.passed(CatchUp::Brief), None);
    }
}
