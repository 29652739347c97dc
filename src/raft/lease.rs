//! Read leases: a node that holds one answers reads without a message (R20).
//!
//! The leader has a lease while a majority has promised to elect no other node. It can share the rest of
//! that time with followers, the *holders*, and then commits only entries that they have received. So the log
//! of every node with a lease contains all committed entries.
//!
//! This file has the holder's side, and `lease_grants` that of the leader.

use quorate_base::time::{Instant, Span};
use serde::{Deserialize, Serialize};

use super::node::{Raft, Role};
use super::types::{Index, NodeId, Term};

/// A message about a follower's lease. The caller carries it from [`Raft::take_lease_messages`] to
/// [`Raft::receive_lease_message`]. It may be lost, repeated or late.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LeaseMessage {
    /// The sender's term.
    pub term: Term,
    /// The holder's process. The next one may lack entries that this one has received.
    pub process: u64,
    /// The content.
    pub step: LeaseStep,
}

/// The content of a [`LeaseMessage`]. All instants are on the holder's clock, and identify its requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LeaseStep {
    /// A follower asks for a lease or its renewal at this time, and has the log up to this index.
    Request(Instant, Index),
    /// The reply, unless the leader refuses.
    Grant {
        /// The time in the request.
        requested_at: Instant,
        /// How long the lease lasts from then on.
        duration: Span,
        /// The holder needs the entries up to here, for which the leader may not have waited.
        commit: Index,
    },
    /// The holder has the log up to this index, but perhaps not on its disk.
    Receipt(Index),
    /// The leader asks for a `Release`.
    Revoke {
        /// If the holder has just delayed a commit: for how long it gets no lease.
        penalty: Option<Span>,
    },
    /// The holder uses no grant for its requests up to this time.
    Release(Instant),
}

/// The state of a node that asks for leases while it follows.
#[derive(Debug, Default)]
pub(super) struct Holder {
    process: u64,
    /// The term to which the other fields belong.
    term: Term,
    requested_at: Option<Instant>,
    /// The time in the last `Release`.
    released: Option<Instant>,
    is_revoked: bool,
    /// The end of the lease, and the last entry that the log needs for it.
    lease: Option<(Instant, Index)>,
    /// The last entry that was reported as received.
    reported: Index,
}

impl Holder {
    /// The message that is due. `interval` is the least time between requests.
    fn next_step(&mut self, now: Instant, is_wanted: bool, last: Index, interval: Span) -> Option<LeaseStep> {
        let has_ended = std::mem::take(&mut self.is_revoked) || self.lease.is_some_and(|(end, _)| end <= now);
        if has_ended || !is_wanted && self.released < self.requested_at {
            (self.lease, self.released) = (None, self.requested_at);
            return self.released.map(LeaseStep::Release);
        }
        if is_wanted && self.requested_at.is_none_or(|at| at + interval < now) {
            (self.requested_at, self.reported) = (Some(now), last);
            return Some(LeaseStep::Request(now, last));
        }
        (self.lease.is_some() && self.reported < last).then(|| {
            self.reported = last;
            LeaseStep::Receipt(last)
        })
    }
}

impl Raft {
    /// Lets this node ask for leases while it follows. `process` must differ after each restart.
    pub fn enable_follower_lease(&mut self, process: u64) {
        self.holder = Some(Holder { process, ..Holder::default() });
    }

    /// Whether the log of this node has all entries that any node has committed until `now`. A leader also
    /// knows which ones these are; at a follower, each entry of its log can be among them.
    pub fn has_lease(&self, now: Instant) -> bool {
        let (term, last) = (self.hard_state.term, self.log.last());
        let granted = self.holder.as_ref().filter(|it| it.term == term).and_then(|holder| holder.lease);
        granted.is_some_and(|(end, commit)| now < end && commit <= last.index)
            || self.leader_lease().is_some_and(|end| end > now)
    }

    /// Whether the leader may wait for this node, which therefore should not end yet.
    pub fn must_release_lease(&self) -> bool {
        let is_open = |it: &Holder| it.term == self.hard_state.term && it.released < it.requested_at;
        self.holder.as_ref().is_some_and(is_open) && self.leader().is_some()
    }

    /// The end of this leader's own lease.
    pub(super) fn leader_lease(&self) -> Option<Instant> {
        let leader = self.as_leader()?;
        let is_possible = self.uses_leases() && !leader.lease_disabled && leader.term_start <= self.commit;
        is_possible.then(|| leader.lease_expires(&self.config, self.memberships.voters()))?
    }

    /// Handles a message about a read lease, with which a follower answers reads without asking the leader
    /// (R20). Returns whether the message has granted or renewed a lease of this node.
    ///
    /// A leader gets requests, receipts and releases. A follower gets grants and revocations, and keeps its
    /// state in `holder`. They count only if they come from its leader and are meant for this `process`:
    /// after a restart, the follower may lack entries that it had received.
    pub fn receive_lease_message(&mut self, from: NodeId, message: LeaseMessage) -> bool {
        let LeaseMessage { term, process, step } = message;
        match (&mut self.role, &mut self.holder) {
            // Every role ignores the messages of other terms.
            _ if term != self.hard_state.term => {}
            (Role::Leader(leader), _) => {
                leader.grants.receive(from, self.memberships.active().get(from).is_some(), message);
            }
            (Role::Follower { leader, .. }, Some(holder))
                if *leader == Some(from) && holder.term == term && holder.process == process =>
            {
                // `take_lease_messages` gives up a revoked lease, and tells the leader.
                holder.is_revoked |= matches!(step, LeaseStep::Revoke { .. });

                // A late grant for a request that was released since must not be used: the leader no longer
                // waits for this node.
                if let LeaseStep::Grant { requested_at, duration, commit } = step
                    && holder.released < Some(requested_at)
                {
                    // The lease is only valid once the log has the entry `needed`. Grants can arrive out of
                    // order, so neither that entry nor the end moves back.
                    let (end, needed) = holder.lease.unwrap_or_default();
                    holder.lease = Some((end.max(requested_at + duration), needed.max(commit)));
                    return true;
                }
            }
            _ => {}
        }
        false
    }

    /// After a flush, calls `send` with the messages about read leases (R20). A leader grants and revokes
    /// leases. A follower asks for one, reports the entries that it has received, or gives its lease up. A
    /// follower needs no timer for that, because heartbeats wake it.
    ///
    /// With `is_able` false, the caller rules out leases for now: a leader grants none, and a follower gives
    /// up its own.
    pub fn take_lease_messages(
        &mut self,
        now: Instant,
        is_able: bool,
        mut send: impl FnMut(NodeId, LeaseMessage),
    ) {
        let Role::Follower { leader: Some(leader), .. } = self.role else {
            // This does nothing unless this node leads.
            return self.answer_holders(now, is_able, send);
        };

        let (term, last) = (self.hard_state.term, self.log.last());
        // A lease needs a log that is a prefix of the leader's, which holds if it ends with an entry of this
        // term.
        let is_wanted = is_able && last.term == term && !self.is_disk_stalled(now);

        // `holder` is this follower's lease state, if leases are enabled. A new term resets all of it except
        // the id of this process.
        let Some(holder) = &mut self.holder else { return };
        let process = holder.process;
        if holder.term != term {
            *holder = Holder { process, term, ..Holder::default() };
        }

        // Requests are at least half a heartbeat interval apart, so about every heartbeat renews the lease.
        if let Some(step) = holder.next_step(now, is_wanted, last.index, self.config.heartbeat.divided(2)) {
            send(leader, LeaseMessage { term, process, step });
        }
    }
}
