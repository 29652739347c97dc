//! Events for the operator. Each is logged as one message.

use std::fmt;

use quorate_base::time::Span;
use quorate_commands::Condition;
use quorate_net::Address;
use quorate_raft::{Index, NodeId, Term};
use quorate_replica::{Incident, UpgradeNote};
use quorate_store::shards::ShardId;

/// An event that the server logs for the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the messages below explain the fields")]
pub enum Notice {
    BecameLeader { term: Term },
    NewLeader { leader: NodeId, term: Term },
    LostLeader { leader: NodeId, cause: LeaderLoss },
    LeaderDown { leader: NodeId },
    SteppedDown { cause: LeaderLoss },
    TransferBecauseDiskFull { to: NodeId },
    TransferBecauseDiskSlow { to: NodeId },
    SlowLeaseHolder { node: NodeId, penalty: Span },
    LeasesSuspended,
    ShuttingDown { successor: Option<NodeId> },
    Removed,
    AddedAgain,
    DiskLost,
    Adding { node: NodeId },
    Replacing { node: NodeId },
    RemovingUnlisted { node: NodeId },
    NotAdded(String),
    SlotsMoved { slots: usize, to: ShardId },
    ShardProblem(String),
    Connected { to: NodeId, address: Address, attempts: u64 },
    Disconnected { from: NodeId, address: Address, was_connected: bool, cause: String },
    RejectedBy { by: NodeId, address: Address, reason: String },
    Rejected { from: Option<NodeId>, reason: String },
    AcceptedAgain { from: NodeId, rejections: u64 },
    ConnectionOutdated { from: NodeId },
    NoAddress { of: NodeId },
    SlowClient { address: Box<str> },
    OutputLimit { address: Box<str> },
    HttpClient { address: Box<str> },
    Paused { milliseconds: u64, closed: usize },
    SubscribersLost { count: usize, cause: SubscriberLoss },
    ClockWrong { seconds: u64, is_ahead: bool },
    ClockRight,
    AmbiguousRdbFile { warning: Box<str> },
    RdbFileLacksIndex { name: Box<[u8]> },
    PasswordIgnored,
    PasswordReset,
    PasswordNotReset { error: Box<str> },
    Incident(Incident),
    Diverged { index: Index },
    Disputed { index: Index },
    DisputeEnded,
    MemoryLow { data: u64, capacity: u64, node: NodeId },
    MemoryLimitRaised(u64),
    DiskLow { data: u64, capacity: u64 },
    MayBeAcknowledged(Index),
    LimitAboveBudget { limit: u64, capacity: u64 },
    UpgradeWaits { data: u64, capacity: u64 },
    FileDamaged(String),
    FilesReplaced,
    EntriesMissing { first: Index, last: Index },
    LogRepaired,
    OlderCopy { last: Index },
    ContinuedOlderCopy { member: NodeId },
    Superseded { by: Box<str> },
    RestoreYields { peer: NodeId },
}

/// Why a node no longer has a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaderLoss {
    /// For a leader: no majority has answered for an election timeout, or its disk is too slow. For a
    /// follower: no heartbeat has arrived for that time.
    Timeout,
    /// Another node has started an election.
    Election(Term),
}

/// Why subscribers were disconnected. They may have missed messages, or would miss the next ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SubscriberLoss {
    /// The subscribers did not read their messages.
    Slow,
    /// This node has not executed the log without interruption: it has installed a snapshot, or has executed
    /// entries from before its restart.
    Gap,
    /// This node has known no leader for a long time.
    NoLeader,
    /// This node was removed from its cluster.
    Removed,
    /// After a change of permissions, the users of the subscribers may not use the channels any more.
    Permission,
    /// Messages of another shard will never arrive.
    OtherShard,
    /// This shard was removed, so the others send it no messages.
    ShardRemoved,
    /// A recovered or restored cluster has replaced that of this node.
    Superseded,
}

impl SubscriberLoss {
    /// Why the subscribers were disconnected, as the end of a log message. "They" in the texts are these
    /// subscribers.
    fn reason(self) -> &'static str {
        match self {
            SubscriberLoss::Slow => {
                "their unread messages exceeded the limit (setting subscriber-bytes-max, or \
                 client-output-buffer-limit)"
            }
            SubscriberLoss::Gap => {
                "they may have missed messages: this node was far behind, or had too many at once"
            }
            SubscriberLoss::NoLeader => {
                "this node has known no leader for a long time, and may have been removed from its cluster"
            }
            SubscriberLoss::Removed => "this node was removed from its cluster",
            SubscriberLoss::Superseded => "another cluster has superseded that of this node",
            SubscriberLoss::Permission => "their users may not use the channels any more",
            SubscriberLoss::OtherShard => {
                "they may have missed messages of another shard, which was lost, cut off, or too far ahead"
            }
            SubscriberLoss::ShardRemoved => "this shard was removed",
        }
    }
}

impl Notice {
    /// Whether the operator may have to act. Such events are logged as warnings.
    pub fn is_warning(&self) -> bool {
        matches!(
            self,
            Notice::LostLeader { .. }
                | Notice::LeaderDown { .. }
                | Notice::SteppedDown { .. }
                | Notice::Disconnected { .. }
                | Notice::RejectedBy { .. }
                | Notice::DiskLost
                | Notice::Replacing { .. }
                | Notice::NotAdded(_)
                | Notice::TransferBecauseDiskSlow { .. }
                | Notice::SlowLeaseHolder { .. }
                | Notice::LeasesSuspended
                | Notice::Rejected { .. }
                | Notice::SlowClient { .. }
                | Notice::OutputLimit { .. }
                | Notice::HttpClient { .. }
                | Notice::Paused { .. }
                | Notice::SubscribersLost { cause: SubscriberLoss::Slow | SubscriberLoss::OtherShard, .. }
                | Notice::ClockWrong { .. }
                | Notice::AmbiguousRdbFile { .. }
                | Notice::RdbFileLacksIndex { .. }
                | Notice::PasswordNotReset { .. }
                | Notice::Incident(_)
                | Notice::Diverged { .. }
                | Notice::Disputed { .. }
                | Notice::MemoryLow { .. }
                | Notice::LimitAboveBudget { .. }
                | Notice::MemoryLimitRaised(_)
                | Notice::UpgradeWaits { .. }
                | Notice::DiskLow { .. }
                | Notice::MayBeAcknowledged(_)
                | Notice::ShardProblem(_)
                | Notice::FileDamaged(_)
                | Notice::EntriesMissing { .. }
                | Notice::OlderCopy { .. }
                | Notice::ContinuedOlderCopy { .. }
                | Notice::Superseded { .. }
                | Notice::RestoreYields { .. }
        )
    }
}

impl From<UpgradeNote> for Notice {
    fn from(note: UpgradeNote) -> Notice {
        match note {
            UpgradeNote::LimitRaised(bytes) => Notice::MemoryLimitRaised(bytes),
            UpgradeNote::Waits { data, capacity } => Notice::UpgradeWaits { data, capacity },
        }
    }
}

const DISK_LOST: &str = "another node knows an earlier data directory of this node, so it neither votes \
    nor serves clients; see 'Which nodes have the data?' in docs/repair/which-data.md";

impl fmt::Display for Notice {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(
            &self
                .about_cluster()
                .or_else(|| self.about_members())
                .or_else(|| self.about_data())
                .or_else(|| self.about_files())
                .unwrap_or_else(|| self.about_connections()),
        )
    }
}

impl Notice {
    /// The log message for an event about the membership; `None` for other events. `Display` tries each of
    /// the `about_` functions in turn.
    fn about_members(&self) -> Option<String> {
        Some(match self {
            Notice::Removed => "this node was removed from its cluster and can be stopped".to_owned(),
            Notice::AddedAgain => "this node is a member of its cluster again".to_owned(),
            Notice::Adding { node } => format!("adding node {}, which votes when it has caught up", node.0),
            Notice::Replacing { node } => {
                format!("node {} has another data directory than before; removing it to add it again", node.0)
            }
            Notice::RemovingUnlisted { node } => {
                format!("removing node {}, which is down and was taken out of the setting peers", node.0)
            }
            Notice::Superseded { by } => format!(
                "the cluster at {by} continues the data of this one, and has superseded it. This node keeps \
                 its data, and does not serve. Empty its directory to let it join that cluster, or go back \
                 with 'quorate recover --undo'; see 'Two clusters run' in docs/repair/two-clusters.md"
            ),
            Notice::RestoreYields { peer } => format!(
                "this node was restored, but node {} has data, too. This node keeps its data, and does not \
                 serve. To let it join the others, empty its directory. To replace their data, empty all \
                 directories and restore on one node, or restore again with --replaces; see 'Two clusters \
                 run' in docs/repair/two-clusters.md",
                peer.0
            ),
            Notice::NotAdded(text) => text.clone(),
            _ => return None,
        })
    }

    /// The log message for an event about the leader, read leases, shards, the clock, the process or the
    /// password; `None` for other events. `Display` tries each of the `about_` functions in turn.
    fn about_cluster(&self) -> Option<String> {
        Some(match self {
            Notice::BecameLeader { term } => format!("this node was elected leader in term {}", term.0),
            Notice::NewLeader { leader, term } => {
                format!("node {} is the new leader in term {}", leader.0, term.0)
            }
            Notice::LostLeader { leader, cause: LeaderLoss::Timeout } => {
                format!("no heartbeat from the leader, node {}; an election follows", leader.0)
            }
            Notice::LostLeader { leader, cause: LeaderLoss::Election(term) } => {
                format!(
                    "another node started an election in term {}; the leader was node {}",
                    term.0, leader.0
                )
            }
            Notice::LeaderDown { leader } => {
                format!("the leader, node {}, refuses connections; an election follows", leader.0)
            }
            Notice::SteppedDown { cause: LeaderLoss::Timeout } => {
                "stepped down as leader: no answers from a majority, or the disk is too slow".to_owned()
            }
            Notice::SteppedDown { cause: LeaderLoss::Election(term) } => {
                format!("stepped down as leader: another node started an election in term {}", term.0)
            }
            Notice::TransferBecauseDiskFull { to } => {
                format!("the disk is full; transferring the leadership to node {}", to.0)
            }
            Notice::TransferBecauseDiskSlow { to } => {
                format!("the disk is slow; transferring the leadership to node {}", to.0)
            }
            Notice::SlowLeaseHolder { node, penalty } => {
                format!("node {} delays writes; it gets no read lease for {} ms", node.0, penalty.0 / 1_000)
            }
            Notice::LeasesSuspended => {
                "a failed transfer has ended all read leases; run RAFT.TRANSFER".into()
            }
            Notice::ShuttingDown { successor: Some(to) } => {
                format!("shutting down; transferring the leadership to node {}", to.0)
            }
            Notice::ShuttingDown { successor: None } => "shutting down".to_owned(),
            Notice::SlotsMoved { slots, to } => format!("{slots} slots have moved to the shard {to}"),
            Notice::ShardProblem(text) => text.clone(),
            Notice::ClockWrong { seconds, is_ahead } => {
                let direction = if *is_ahead { "ahead of" } else { "behind" };
                format!(
                    "the clock of this machine is {seconds} s {direction} the time that most nodes agree on, \
                     and is ignored until it is right again; is NTP running?"
                )
            }
            Notice::ClockRight => "the clock of this machine agrees with the other nodes again".to_owned(),
            Notice::Paused { milliseconds, closed } => format!(
                "this node was paused or busy for {milliseconds} ms; discarded the unexecuted commands of \
                 {closed} connections that their clients have closed"
            ),
            Notice::PasswordIgnored => {
                "ignored the configured password of the user 'default', because the cluster already has \
                 users; to set it anyway, use reset-password"
                    .to_owned()
            }
            Notice::PasswordReset => {
                "the user 'default' now has the password in password-file; restart this node without \
                 reset-password"
                    .to_owned()
            }
            Notice::PasswordNotReset { error } => {
                format!("cannot reset the password of the user 'default': {error}")
            }
            _ => return None,
        })
    }

    /// The event for a change of this node's condition, unless an [`Incident`] explains that.
    pub(crate) fn about_condition(before: Condition, after: Condition, index: Index) -> Option<Notice> {
        match (before, after) {
            (_, Condition::Diverged) => Some(Notice::Diverged { index }),
            (_, Condition::Disputed) => Some(Notice::Disputed { index }),
            (Condition::Disputed, Condition::Serving) => Some(Notice::DisputeEnded),
            _ => None,
        }
    }

    /// The log message for an event about the store, or the memory and disk space for it; `None` for other
    /// events. `Display` tries each of the `about_` functions in turn. Sizes are in bytes, and `>> 20`
    /// converts them to MiB.
    fn about_data(&self) -> Option<String> {
        Some(match self {
            Notice::Incident(Incident::EntryFailed { index, request, cause }) => format!(
                "cannot execute log entry {0} ({request}): {cause}. This node waits for the data of \
                 a node that can, or until all members have failed; if one is down for long, see \
                 RAFT.SKIP {0}",
                index.0
            ),
            Notice::Incident(Incident::EntrySkipped { index, request }) => {
                format!("skipped log entry {} ({request}), because no voter could execute it", index.0)
            }
            Notice::Incident(Incident::RequestFailed { request, cause }) => {
                format!("cannot execute {request}: {cause}. The client gets an error")
            }
            Notice::Incident(Incident::Repaired { index }) => {
                format!("repaired the data of this node with the leader's snapshot up to entry {}", index.0)
            }
            Notice::MayBeAcknowledged(Index(index)) => format!(
                "a client may have got the reply to log entry {index}, so it is not skipped automatically. \
                 To try again, restart this node, with more memory if it had too little"
            ),
            Notice::Diverged { index } => format!(
                "the data of this node differs from the majority at log entry {} or before; it is not used \
                 any more, and a snapshot will replace it",
                index.0
            ),
            Notice::Disputed { index } => format!(
                "the data of this node differs from another one at log entry {} or before, and is not used \
                 until a majority agrees; if none can, see RAFT.TRUST",
                index.0
            ),
            Notice::DisputeEnded => "the data of this node is right, and is used again".to_owned(),
            Notice::LimitAboveBudget { limit, capacity } => format!(
                "maxmemory is {} MiB, but the memory of this node can hold only {} MiB of keys beside large \
                 requests; keys may be evicted or writes refused below maxmemory",
                limit >> 20,
                capacity >> 20
            ),
            Notice::MemoryLow { data, capacity, node } => format!(
                "the data needs {} MiB, and the memory of node {} can hold {} MiB; without maxmemory, writes \
                 are refused above that",
                data >> 20,
                node.0,
                capacity >> 20
            ),
            Notice::MemoryLimitRaised(bytes) => format!(
                "the new cluster version counts more memory for the same keys, so maxmemory is now {bytes} \
                 for the whole cluster; CONFIG SET changes it"
            ),
            Notice::UpgradeWaits { data, capacity } => format!(
                "the new cluster version waits: the data needs {} MiB, and the memory or the disks could \
                 then hold only {} MiB; see 'From release 0.4.0' in docs/upgrades.md",
                data >> 20,
                capacity >> 20
            ),
            Notice::DiskLow { data, capacity } => format!(
                "the data needs {} MiB, and the disks can hold {} MiB; above that, writes are refused or \
                 evict keys. Use larger disks, or give a cache a maxmemory below that size",
                data >> 20,
                capacity >> 20
            ),
            _ => return None,
        })
    }

    /// The log message for an event about damaged or outdated files; `None` for other events. `Display` tries
    /// each of the `about_` functions in turn.
    fn about_files(&self) -> Option<String> {
        Some(match self {
            Notice::FileDamaged(what) => {
                format!("{what}. The data in memory is intact, and a new snapshot follows; check the disk")
            }
            Notice::FilesReplaced => "a new snapshot has replaced the damaged data".to_owned(),
            Notice::EntriesMissing { first, last } => format!(
                "the log has lost entries through damage: it ends before entry {}, and had entry {}. No \
                 node that is connected can send them, and there is no leader. Start the members that \
                 are down; if all run, see docs/repair/damaged.md",
                first.0, last.0
            ),
            Notice::OlderCopy { last } => format!(
                "the log ends at entry {}, but this node has acknowledged later ones: its directory is an \
                 older copy, or its disk has lost writes. It does not lead until it has them again",
                last.0
            ),
            Notice::ContinuedOlderCopy { member } => format!(
                "node {} has log entries that this cluster lacks: the voters may have continued from older \
                 copies of their directories. Keep its data; see docs/repair/two-clusters.md",
                member.0
            ),
            Notice::LogRepaired => "repaired the log with the entries of other nodes".to_owned(),
            _ => return None,
        })
    }

    /// The log message for an event about the connection to another node or a client. `Display` calls this
    /// function last, when the other `about_` functions have returned `None`, so no other event gets here.
    fn about_connections(&self) -> String {
        match self {
            Notice::Connected { to, address, attempts: 0 | 1 } => {
                format!("connected to node {} at {address}", to.0)
            }
            Notice::Connected { to, address, attempts } => {
                format!("connected to node {} at {address} after {attempts} attempts", to.0)
            }
            Notice::Disconnected { from, address, was_connected: true, cause } => {
                format!("lost the connection to node {} at {address}: {cause}", from.0)
            }
            Notice::Disconnected { from, address, was_connected: false, cause } => {
                format!(
                    "cannot connect to node {} at {address}: {cause}; trying again until it works",
                    from.0
                )
            }
            Notice::DiskLost => DISK_LOST.to_owned(),
            Notice::RejectedBy { by, address, reason } => {
                format!("node {} at {address} rejects this node: {reason}", by.0)
            }
            Notice::Rejected { from: Some(id), reason } => {
                format!("rejected a connection from node {}: {reason}", id.0)
            }
            Notice::Rejected { from: None, reason } => {
                format!("rejected a connection to the peer port: {reason}")
            }
            Notice::AcceptedAgain { from, rejections } => {
                format!("accepted node {} after {rejections} rejected connections", from.0)
            }
            Notice::ConnectionOutdated { from } => {
                format!(
                    "closed the connection from node {}: the members have changed; the node connects again \
                     by itself",
                    from.0
                )
            }
            Notice::NoAddress { of } => {
                format!(
                    "the address of node {} is unknown until it connects to this node; --peers can set it",
                    of.0
                )
            }
            Notice::SlowClient { address } => format!(
                "disconnected the client at {address}: it did not finish a large request or read a large \
                 reply, and other clients were waiting for the memory"
            ),
            Notice::OutputLimit { address } => {
                format!("disconnected the client at {address}: it exceeded client-output-buffer-limit")
            }
            Notice::AmbiguousRdbFile { warning } => {
                format!("a client has read all keys with SYNC. {warning}")
            }
            Notice::RdbFileLacksIndex { name } => format!(
                "a client has read all keys with SYNC. Its RDB file lacks the search index \"{}\"",
                name.escape_ascii()
            ),
            Notice::HttpClient { address } => format!(
                "possible security attack: disconnected the client at {address}, because it sent an HTTP \
                 request to the port for Redis clients; a website may have sent it through a browser. \
                 Further ones are not logged for a minute"
            ),
            Notice::SubscribersLost { count, cause } => {
                format!("disconnected {count} subscribers: {}", cause.reason())
            }
            other => unreachable!("{other:?} is not about a connection"),
        }
    }
}
