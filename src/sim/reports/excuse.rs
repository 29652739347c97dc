//! The only reasons for which a run ends early, an administrator helps, or a fault or a check is left out.

use crate::named::named;

named! {
    /// Something that the simulator does not demand of the nodes.
    Excuse:
    /// A client gets an error in a failover, because the files of its own node have hung.
    HangingNode = "hanging-node",
    /// The run ends, because a majority of the members has lost its disks or does not start.
    MajorityLost = "majority-lost",
    /// An administrator completes the setting `peers` of a damaged node, because no leader can call it.
    AddressesLost = "addresses-lost",
    /// Empty nodes create another cluster while no member with data can reach them.
    AllPeersEmpty = "all-peers-empty",
    /// An administrator empties a directory of another cluster.
    DataOfOtherCluster = "data-of-other-cluster",
    /// The run ends, because a node votes with an older copy before a node that knows better has reached it.
    OlderCopyUnnoticed = "older-copy-unnoticed",
    /// The run ends, because an entry that a leader needs is damaged on all nodes.
    NoGoodCopy = "no-good-copy",
    /// The run ends, because no node can join the good copies to one log.
    ScatteredCopies = "scattered-copies",
    /// The run ends, because the only good copy is on a learner that lacks the entry that adds it.
    CopyOnNewLearner = "copy-on-new-learner",
    /// An administrator starts the nodes that were to stay down, because a repair needs them.
    MembersStarted = "members-started",
    /// A node keeps its disk and its bits, or is not retired, because the others are no majority.
    MajoritySpared = "majority-spared",
    /// Damage is left out, because it would look like an interrupted write.
    LastRecord = "last-record",
    /// A damaged node need not start.
    DamagedNodeDown = "damaged-node-down",
    /// An administrator chooses the right data.
    DisputedData = "disputed-data",
    /// An administrator skips a failed entry, or restarts nodes with enough memory.
    UndecidedEntry = "undecided-entry",
    /// The cluster version lacks a protection. So no command is broken, or an administrator upgrades.
    OlderVersion = "older-version",
    /// The first timestamp after a restart of the voters is not checked, because wall clocks are wrong.
    WrongClocks = "wrong-clocks",
    /// Leases and moved keys may expire early, because clocks have other rates, or the voters have restarted.
    InexactTime = "inexact-time",
    /// Keys may expire late, because a new leader has its time from a message that waited for a hanging node.
    ElectedAfterHang = "elected-after-hang",
    /// An administrator upgrades a node.
    ReleaseTooOld = "release-too-old",
    /// A client gets an error because of another shard, although its own hides all failures.
    OtherShardSilent = "other-shard-silent",
    /// A move may change revisions and expiry times, its receiver is upgraded, or a recovery is left out.
    OlderShard = "older-shard",
    /// Replies about the slots of a lost shard, generated requests and changes of users are not checked.
    ShardRecovered = "shard-recovered",
    /// A follower may get more than two snapshots, because moves keep writing.
    SlowerThanMoves = "slower-than-moves",
    /// A recovery of a shard is left out.
    NoShardToAsk = "no-shard-to-ask",
    /// An administrator sends `SHARD.JOIN` again.
    ShardStranded = "shard-stranded",
    /// An administrator sends `SHARD.RESUME`.
    SlotsResumed = "slots-resumed",
    /// The nodes end with equal, wrong data, because most of them had it, or an administrator has chosen it.
    WrongDataWins = "wrong-data-wins",
    /// An administrator waits for the moves to a recovered shard before its removal.
    RemovalWaits = "removal-waits",
}

impl Excuse {
    /// The sentence of docs/limitations.md or docs/guarantees.md that permits it.
    pub fn sentence(self) -> &'static str {
        match self {
            Excuse::HangingNode => "A node whose disk hangs may not answer its own clients in time.",
            Excuse::MajorityLost | Excuse::MajoritySpared => {
                "Nodes without a majority reject all reads and writes with CLUSTERDOWN."
            }
            Excuse::AddressesLost => "Without a leader, a damaged node may need them all in its peers.",
            Excuse::AllPeersEmpty => {
                "If all nodes in peers are empty, and no member calls them, they create a new cluster."
            }
            Excuse::DataOfOtherCluster => "A node with the data of another cluster waits until you empty it.",
            Excuse::OlderCopyUnnoticed => {
                "An older copy of a directory is only noticed through a voter that knows better."
            }
            Excuse::NoGoodCopy => "Damaged files are repaired while each entry has one good copy",
            Excuse::ScatteredCopies => "A repair waits if no node can join the good copies to one log",
            Excuse::CopyOnNewLearner => "A repair can ignore a learner that has never caught up.",
            Excuse::MembersStarted => "A repair may need the members that are down.",
            Excuse::LastRecord => "The node takes it for an interrupted write, and removes it.",
            Excuse::DamagedNodeDown => {
                "A node does not start if damage hides who it is, or where its log has ended."
            }
            Excuse::DisputedData => "Nodes whose data differs wait if neither has a majority.",
            Excuse::WrongDataWins => "The data of a majority, or of the node that you choose, always wins.",
            Excuse::UndecidedEntry => {
                "An entry that no voter can execute waits if a client may have got its reply."
            }
            Excuse::OtherShardSilent => "A request that needs a shard which does not answer gets an error.",
            Excuse::OlderShard => "Exact moves and safe recoveries need cluster version 7 in all shards.",
            Excuse::ShardRecovered => "A recovered shard lacks the writes that only its old nodes have.",
            Excuse::SlowerThanMoves => "A follower that is slower than the writes needs further snapshots.",
            Excuse::NoShardToAsk => "To confirm its slots, it must know a shard that was never recovered.",
            Excuse::ShardStranded => {
                "A new or recovered shard that knows no working node of the others needs quorate shard add."
            }
            Excuse::SlotsResumed => "Slots whose arrival it has missed wait for quorate shard resume.",
            Excuse::RemovalWaits => "A bare SHARD.LEAVE can strand them; quorate shard remove waits.",
            Excuse::WrongClocks => {
                "After all nodes were down, the leader uses the wall clocks if a majority agrees"
            }
            Excuse::ElectedAfterHang => "or an election follows a node's long hang.",
            Excuse::InexactTime => {
                "The nodes share a cluster time, which advances with the leader's monotonic clock"
            }
            Excuse::OlderVersion => "The guarantees need the latest cluster version to be complete.",
            Excuse::ReleaseTooOld => "A node whose release does not support the cluster's version stays out.",
        }
    }
}
