//! The bounds of a search. Nodes are numbered from 0.

use crate::mode::Mode;
use crate::properties::Condition;

pub(crate) struct Scope {
    pub(crate) name: &'static str,
    /// That of the server, that of the course, or both. Each is a search of its own.
    pub(crate) modes: &'static [Mode],
    /// Whether all modes use leases. That of the course always does.
    pub(crate) has_leases: bool,
    /// The nodes that ask for leases while they follow.
    pub(crate) holders: &'static [u16],
    /// Whether an append holds only one entry, as with large commands.
    pub(crate) has_short_appends: bool,
    /// For each node, the terms of the entries on its disk. All nodes begin in the highest of these terms.
    pub(crate) logs: &'static [&'static [u64]],
    /// The number of initial voters. Further nodes wait until they are added.
    pub(crate) voters: u16,
    /// On these nodes, each sync is a step of its own. The others sync a write in the step that starts it.
    pub(crate) slow_disks: &'static [u16],
    /// Leads to the state in which the search begins.
    pub(crate) setup: &'static [Event],
    /// Each list happens in its order. The search interleaves the lists, all deliveries and all syncs.
    pub(crate) events: &'static [&'static [Event]],
    /// Each of these must be true in some state.
    pub(crate) goals: &'static [Condition],
}

/// An event waits until it is possible: a write, for example, until its node is the leader.
#[derive(Clone, Copy, PartialEq, Hash, Debug)]
pub(crate) enum Event {
    At(u16, Local),
    /// Time passes until the next deadline of this node, which handles it. The other nodes notice the time
    /// in their next step. The clocks of other leaders stand still, or are 9 % slow if they use leases.
    /// So are those of other holders.
    Timeout(u16),
    /// This many milliseconds pass, in which no node takes a step.
    Wait(u64),
    /// This many milliseconds pass, in which nothing is late. For the setup.
    Run(u64),
    /// From now on, the messages between two nodes are lost.
    Cut(u16, u16),
    /// Two nodes get a new connection, which ends a cut.
    Connect(u16, u16),
    /// The datagrams from the first node to the second are duplicated. On a stream, the copy of a heartbeat
    /// overtakes the other messages.
    Repeat(u16, u16),
}

/// An event at one node.
#[derive(Clone, Copy, PartialEq, Hash, Debug)]
pub(crate) enum Local {
    Write,
    /// A write that this follower has forwarded arrives at the leader.
    WriteFor(u16),
    /// A client reads. A follower asks its leader for the read index.
    Read,
    /// A client reads at a follower that has a lease.
    LeaseRead,
    /// A holder gives up its lease, as before a shutdown.
    Release,
    /// The leader steps down, as for a stalled disk.
    StepDown,
    TransferTo(u16),
    /// The leader refuses a connection, although it may still run (R28).
    ForgetLeader,
    /// The next two inputs share one flush.
    Busy,
    /// The node restarts without the writes that are not synced.
    PowerCut,
    /// A power cut after which only this many entries are readable (R38).
    Damage(usize),
    /// The node sends the entries on its disk after an index, for a repair.
    SendFragment {
        to: u16,
        after: usize,
    },
    AddLearner(u16),
    Replace {
        voter: u16,
        learner: u16,
    },
    Remove(u16),
}
