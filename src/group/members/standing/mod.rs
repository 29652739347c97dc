//! Whether a node may vote, lead, execute and serve. One table lists the obstacles to each duty.
//!
//! [`Standing`] stores only the phases of the process. Other facts are read from their owners when a duty
//! depends on them, so no copy can be outdated. What the log itself allows is decided by the consensus core.
//!
//! For example, a node with a full disk may still vote, but must not hold a read lease. Invariant: each part
//! of the node gets the same answer, because only this table gives one.

mod facts;
#[cfg(test)]
mod tests;

use quorate_wire::resp::errors::{NO_LEADER, REMOVED, SUPERSEDED};

const OTHER_HISTORY: &str =
    "CLUSTERDOWN nothing was done: the data of this node contradicts that of the leader; use another one";

/// Something that a node may be unable to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Duty {
    /// Vote and lead.
    Vote,
    /// Ask to be added, and add or remove others.
    ChangeMembers,
    /// Hand over the leadership because of its disk.
    HandOver,
    /// Execute log entries, from which subscribers and watchers get their changes.
    Execute,
    /// Expect that its log tells the outcome of a request.
    AwaitLog,
    /// Act as a node of its cluster. Otherwise requests are refused, and waiting clients must leave.
    Serve,
    /// Grant a read lease to a follower, or hold one as a follower.
    ShareLease,
    /// Take new requests from its connections.
    TakeRequests,
    /// Submit the requests that have waited for a leader.
    SubmitQueue,
    /// Pass the health check of the etcd port.
    BeHealthy,
    /// Get new clients from a load balancer.
    BeReady,
}

/// A time in the life of a process. Phases can overlap.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// It has yet to catch up, or to connect with the other members.
    Starting,
    /// The first password in its settings is not replicated yet.
    AwaitingPassword,
    /// It has just continued after a pause.
    Resuming,
    /// It was told to shut down.
    ShuttingDown,
}

/// What can keep a node from a duty.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "`Obstacle::reason` explains the variants")]
pub enum Obstacle {
    In(Phase),
    Removed,
    Superseded,
    OtherHistory,
    MayHaveToYield,
    UnknownDirectory,
    NoLeader,
    LeaderUnreachable,
    CutOff,
    DiskFull,
    Halted,
    DataUnusable,
    LeaderDataUnusable,
    LacksUsers,
}

impl Duty {
    /// The table of the conditions that keep a node from each duty, such as voting or serving clients. A node
    /// may do a duty if none of its obstacles applies. The order matters, because the first obstacle that
    /// applies is reported. [`Obstacle::reason`] describes each obstacle, and `In` stands for a phase of the
    /// process.
    fn obstacles(self) -> &'static [Obstacle] {
        use Obstacle::{
            CutOff, DataUnusable, DiskFull, Halted, In, LacksUsers, LeaderDataUnusable, LeaderUnreachable,
            MayHaveToYield, NoLeader, OtherHistory, Removed, Superseded, UnknownDirectory,
        };
        match self {
            Duty::Vote => &[Superseded, MayHaveToYield, UnknownDirectory],
            Duty::ChangeMembers => &[Superseded],
            Duty::HandOver => &[In(Phase::ShuttingDown)],
            Duty::Execute => &[Halted],
            Duty::AwaitLog => &[CutOff, DiskFull, DataUnusable],
            Duty::Serve => &[Removed, Superseded, OtherHistory],
            Duty::ShareLease => &[Removed, Superseded, In(Phase::ShuttingDown), DiskFull, DataUnusable],
            Duty::TakeRequests => &[In(Phase::ShuttingDown), In(Phase::Resuming)],
            Duty::SubmitQueue => &[In(Phase::Resuming)],
            Duty::BeHealthy => {
                &[Superseded, OtherHistory, LeaderUnreachable, DataUnusable, LeaderDataUnusable, LacksUsers]
            }
            Duty::BeReady => &[
                Removed,
                Superseded,
                OtherHistory,
                In(Phase::ShuttingDown),
                NoLeader,
                LeaderUnreachable,
                DataUnusable,
                LeaderDataUnusable,
                In(Phase::AwaitingPassword),
                In(Phase::Starting),
                LacksUsers,
            ],
        }
    }
}

impl Obstacle {
    /// Describes this obstacle for the operator: why the node cannot vote, serve clients, or do another duty.
    pub fn reason(self) -> &'static str {
        match self {
            Obstacle::Removed => "this node was removed from its cluster",
            Obstacle::Superseded => "another cluster has superseded that of this node",
            Obstacle::OtherHistory => "the data of this node contradicts that of the leader",
            Obstacle::MayHaveToYield => "this node does not know yet whether another cluster has its place",
            Obstacle::UnknownDirectory => "this node has lost its disk, or waits for the entry that adds it",
            Obstacle::NoLeader => "no leader is known",
            Obstacle::LeaderUnreachable => "this node cannot connect to the leader",
            Obstacle::CutOff => "this node has reached no leader for a long time",
            Obstacle::DiskFull => "the disk of this node is full",
            Obstacle::Halted => "this node executes nothing until its data is repaired",
            Obstacle::DataUnusable | Obstacle::LeaderDataUnusable => {
                "this node or the leader does not use its data"
            }
            Obstacle::In(Phase::Starting) | Obstacle::LacksUsers => {
                "this node is catching up, or is not connected with all running nodes yet"
            }
            Obstacle::In(Phase::AwaitingPassword) => "the first password is not replicated yet",
            Obstacle::In(Phase::Resuming) => "this process has just continued after a pause",
            Obstacle::In(Phase::ShuttingDown) => "this node is shutting down",
        }
    }

    /// The reply to a request that is refused for this reason.
    pub fn error(self) -> &'static str {
        match self {
            Obstacle::Removed => REMOVED,
            Obstacle::Superseded => SUPERSEDED,
            Obstacle::OtherHistory => OTHER_HISTORY,
            _ => NO_LEADER,
        }
    }
}

/// Decides what a node may do.
#[derive(Debug)]
pub(crate) struct Standing {
    /// Whether the process is in each [`Phase`].
    phases: [bool; Phase::ShuttingDown as usize + 1],
}

impl Default for Standing {
    fn default() -> Standing {
        Standing { phases: std::array::from_fn(|phase| phase == Phase::Starting as usize) }
    }
}

impl Standing {
    fn set(&mut self, phase: Phase, is_in: bool) {
        self.phases[phase as usize] = is_in;
    }

    fn is_in(&self, phase: Phase) -> bool {
        self.phases[phase as usize]
    }

    /// The first obstacle to a duty. `applies` is asked for those that are no phases.
    #[inline]
    fn obstacle(&self, duty: Duty, applies: impl Fn(Obstacle) -> bool) -> Option<Obstacle> {
        duty.obstacles().iter().copied().find(|obstacle| match *obstacle {
            Obstacle::In(phase) => self.is_in(phase),
            other => applies(other),
        })
    }
}
