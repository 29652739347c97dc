//! The kinds of faults.

use crate::named::named;

named! {
    /// A kind of fault. Those before `Lose` are injected at random times; the others are active throughout
    /// the run.
    Fault:
    /// A process is killed, or its machine loses power.
    Crash = "crash",
    /// All machines lose power at once.
    CrashAll = "crash-all",
    /// A process is paused for a while.
    Pause = "pause",
    /// A node executes a script for up to four election timeouts.
    LongScript = "long-script",
    /// A node and its disks are slow for a while.
    Slow = "slow",
    /// The network is partitioned into two parts, in both directions or only one.
    Partition = "partition",
    /// One node cannot send, cannot receive, or both.
    Isolate = "isolate",
    /// The network is partitioned into two parts, except for one node that reaches both.
    Bridge = "bridge",
    /// A network path repeatedly fails and recovers.
    Flap = "flap",
    /// A network path delays all data for a while.
    Clog = "clog",
    /// All messages to one node take longer, by about an election timeout.
    Lag = "lag",
    /// A firewall resets and refuses the connections between a node and one or all others.
    Refuse = "refuse",
    /// A disk operation fails.
    FailDisk = "fail-disk",
    /// A disk is full for a while.
    FillDisk = "fill-disk",
    /// A bit on a disk flips. Affects a minority of the nodes, and also their files `identity` and `peers`.
    FlipBit = "flip-bit",
    /// A node loses power, and the last record of its log is damaged, so that it looks like a torn write.
    DamageTail = "damage-tail",
    /// The transfer of a snapshot is interrupted.
    InterruptSnapshot = "interrupt-snapshot",
    /// A leader is asked to transfer its leadership.
    TransferLeadership = "transfer-leadership",
    /// An administrator changes the membership.
    ChangeMembers = "change-members",
    /// The wall clock of a node jumps.
    JumpClock = "jump-clock",
    /// A node is upgraded to the next release, or returns to the previous one.
    ChangeRelease = "change-release",
    /// A bug changes the state of one node.
    ChangeState = "change-state",
    /// A command panics on some nodes.
    PanicOnSome = "panic-on-some",
    /// A command panics on all nodes.
    PanicOnAll = "panic-on-all",
    /// A command ends the process on all nodes. So do the commands that would panic in this run.
    DieAtEntry = "die-at-entry",
    /// All nodes restart with too little memory for an entry that was executed before.
    DieAtRestart = "die-at-restart",
    /// A node with `auto-membership` loses its disk. All nodes of the run have this setting.
    LoseDisk = "lose-disk",
    /// The log or the snapshots of one node, or of all nodes, are damaged.
    DamageFiles = "damage-files",
    /// A node loses its disk, and an administrator replaces it under its id.
    ReplaceMember = "replace-member",
    /// A node restarts with any list of nodes in its setting `peers`.
    ChangePeers = "change-peers",
    /// The data directories of some nodes are missing for a while.
    UnmountDirectory = "unmount-directory",
    /// A node restarts with an older copy of its data directory.
    RollBackDirectory = "roll-back-directory",
    /// The calls of the node thread or of the storage workers on files hang for a while.
    HangFiles = "hang-files",
    /// Messages are lost.
    Lose = "lose",
    /// Messages are duplicated.
    Duplicate = "duplicate",
    /// Some messages are delayed for up to three election timeouts.
    Delay = "delay",
    /// Bits in messages are flipped.
    Corrupt = "corrupt",
    /// Nodes of another cluster connect.
    OtherCluster = "other-cluster",
    /// Clocks run at different rates.
    Skew = "skew",
    /// Some syncs take longer than an election.
    StallDisk = "stall-disk",
    /// Some recoveries are interrupted.
    InterruptRecovery = "interrupt-recovery",
}

impl Fault {
    /// The faults that stand for a bug in a command.
    pub(crate) const BROKEN_COMMANDS: [Fault; 4] =
        [Fault::ChangeState, Fault::PanicOnSome, Fault::PanicOnAll, Fault::DieAtEntry];

    /// Whether the fault is injected at random times, rather than active throughout the run.
    pub fn is_injected(self) -> bool {
        self < Fault::Lose
    }
}
