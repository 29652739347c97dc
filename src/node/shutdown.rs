//! Ends a node without a long pause for the cluster, and without lost replies.

use quorate_base::time::{Instant, Now, Span};
use quorate_group::{ClientPort, Phase};
use quorate_raft::NodeId;

use crate::Node;

/// How long a node that is shutting down waits for the end of requests and for its successor.
const SHUTDOWN_TIMEOUT: Span = Span::milliseconds(3_000);

/// How long it waits at most while requests wait for long commands. Kubernetes kills a pod after 30 s.
const SHUTDOWN_TIME_MAX: Span = Span::milliseconds(25_000);

/// The state of a node that is shutting down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shutdown {
    pub(super) deadline: Instant,
    /// The latest time to which `deadline` can be postponed.
    deadline_max: Instant,
    /// The deadline on the clock for requests.
    requests_deadline: Instant,
    /// The target of the leadership transfer, if this node was the leader.
    pub(super) successor: Option<NodeId>,
}

impl Node {
    /// Whether this node was told to shut down.
    pub fn is_shutting_down(&self) -> bool {
        self.shutdown.is_some()
    }

    /// When a node that is shutting down ends at the latest.
    pub fn shutdown_deadline(&self) -> Option<Instant> {
        self.shutdown.map(|shutdown| shutdown.deadline)
    }

    /// Whether a client has sent SHUTDOWN since the last call.
    pub fn take_shutdown_request(&self) -> bool {
        self.shared.clients.modes.wants_shutdown.take()
    }

    /// Begins to shut down: transfers the leadership and completes the requests in progress.
    pub fn shut_down(&mut self, now: Now) {
        if self.shutdown.is_none() {
            self.group.set_phase(Phase::ShuttingDown, true, &mut self.shared);
            self.for_each_port(|port, cluster| port.shut_down(cluster));
            self.shutdown = Some(Shutdown {
                deadline: now.monotonic + SHUTDOWN_TIMEOUT,
                deadline_max: now.monotonic + SHUTDOWN_TIME_MAX,
                requests_deadline: self.group.pending.time(now.monotonic) + SHUTDOWN_TIMEOUT,
                successor: None,
            });
            self.choose_successor(now);
        }
    }

    /// The time in which requests wait for long commands does not count: a blocked client may have got an
    /// element in an entry that this node has yet to execute.
    pub(super) fn postpone_shutdown(&mut self) {
        if let Some(shutdown) = &mut self.shutdown {
            shutdown.deadline =
                self.group.pending.reaches(shutdown.requests_deadline).min(shutdown.deadline_max);
        }
    }

    /// Chooses another successor if the first one has not taken over in time. It may be frozen.
    pub(super) fn check_successor(&mut self, now: Now) {
        if self.shutdown.is_some_and(|shutdown| shutdown.successor.is_some()) && self.group.keeps_leading() {
            self.choose_successor(now);
        }
    }

    /// If this node leads, transfers the leadership before the node ends.
    pub(super) fn choose_successor(&mut self, now: Now) {
        let successor = self.group.hand_over_for_shutdown(now, &mut self.shared.notices);
        self.shutdown = self.shutdown.map(|shutdown| Shutdown { successor, ..shutdown });
    }

    /// Whether the shutdown is complete.
    pub fn is_shut_down(&self, now: Now) -> bool {
        let Some(Shutdown { deadline, successor, .. }) = self.shutdown else { return false };
        if self.ports.shards.has_changes() && now.monotonic < deadline {
            return false;
        }
        // Until a heartbeat of the successor arrives, the successor may still need this node's vote.
        let leader = self.group.status().leader;
        let is_replaced = successor.is_none() || leader.is_some_and(|leader| leader != self.id);
        let is_done = is_replaced
            && self.group.is_idle()
            && self.peers.is_flushed()
            && self.ports.for_clients().all(ClientPort::is_flushed);
        is_done || deadline <= now.monotonic
    }
}
