//! Messages between nodes.
//!
//! There are two differences from Figure 2 of the paper. Heartbeats are separate messages without a previous
//! position: if they were empty appends, a late rejection could look as if the follower had lost its log
//! (openraft issue 1500). And every message from a leader has a [`MessageStamp`], which the reply echoes. The
//! leader must know *which* message was answered in order to confirm reads, extend its lease and measure
//! round-trip times.

use std::sync::Arc;

use quorate_base::time::Instant;
use serde::{Deserialize, Serialize};

use super::types::{Entry, Index, NodeId, Position, Round, SnapshotId, Term};

/// A message with its sender, its receiver and the sender's term (R1).
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Envelope {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term. In `Vote` this is the term of the election; in `PreVote` the election would be in
    /// the next term.
    pub term: Term,
    /// The content.
    pub message: Message,
}

/// Identifies a message from a leader. Followers copy it into the reply.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct MessageStamp {
    /// The leader's latest confirmation round when it sent the message (R9).
    pub round: Round,
    /// When the leader sent the message, on its own clock (R20).
    pub sent: Instant,
    /// Whether the message is a copy that was sent on another connection, where it can overtake appends. A
    /// reply to a copy does not prove that earlier messages were lost. So a follower also sets this in a
    /// reply that overtakes its acknowledgements.
    pub is_copy: bool,
}

/// Common fields of all messages from a leader to a follower.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct LeaderHeader {
    /// The follower's reply contains the same stamp.
    pub stamp: MessageStamp,
    /// The follower's election priority; 0 is highest. The follower with the highest priority has the
    /// shortest election timeout, and learns first about new commits.
    pub priority: u16,
}

/// The content of a message.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Message {
    /// Asks whether the receiver would vote for the sender in the next term. Does not change the receiver's
    /// state (thesis 9.6).
    PreVote {
        /// The sender's last log entry.
        last: Position,
        /// Identifies the pre-vote round, so that replies to an earlier round are ignored.
        campaign: u64,
    },
    /// Reply to `PreVote`.
    PreVoteReply {
        /// Copied from the request.
        campaign: u64,
        /// Whether the sender would vote for the candidate.
        granted: bool,
        /// The sender's commit index. If the candidate wins, it commits up to the highest one immediately.
        commit: Index,
    },
    /// RequestVote (5.2).
    Vote {
        /// The candidate's last log entry.
        last: Position,
        /// Whether the leader requested this election (R14). If so, voters grant their vote although they
        /// have a leader.
        transfer: bool,
    },
    /// Reply to `Vote`.
    VoteReply {
        /// Whether the sender voted for the candidate.
        granted: bool,
        /// The sender's commit index. If the candidate wins, it commits up to the highest one immediately.
        commit: Index,
    },
    /// AppendEntries (5.3).
    Append {
        /// See [`LeaderHeader`].
        header: LeaderHeader,
        /// The position before the first entry.
        previous: Position,
        /// The entries. Empty when the leader only checks whether the logs match at `previous`.
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: Index,
    },
    /// Reply to `Append`, sent after the entries are on disk (R2).
    AppendReply {
        /// Copied from the request.
        stamp: MessageStamp,
        /// The result.
        outcome: AppendOutcome,
    },
    /// Prevents elections while there is nothing else to send.
    Heartbeat {
        /// See [`LeaderHeader`].
        header: LeaderHeader,
        /// The leader's commit index, but at most the last entry that the receiver is known to have.
        commit: Index,
        /// Whether the receiver must reply.
        reply: bool,
    },
    /// Reply to `Heartbeat`, if the leader asked for one.
    HeartbeatReply {
        /// Copied from the request.
        stamp: MessageStamp,
    },
    /// InstallSnapshot: one chunk of a snapshot, for a follower that needs entries that the leader has
    /// discarded (section 7; R15).
    Snapshot {
        /// See [`LeaderHeader`].
        header: LeaderHeader,
        /// The snapshot.
        id: SnapshotId,
        /// Offset of the chunk in the snapshot file.
        offset: u64,
        /// The chunk. Empty only at the end of the file.
        #[serde(with = "quorate_base::shared_bytes")]
        bytes: Arc<[u8]>,
    },
    /// Reply to `Snapshot`.
    SnapshotReply {
        /// Copied from the request.
        stamp: MessageStamp,
        /// The last log entry that the snapshot includes.
        last: Position,
        /// The result.
        outcome: SnapshotOutcome,
    },
    /// The leader asks the receiver to start an election immediately (thesis 3.10).
    TimeoutNow,
}

/// How a follower handled a snapshot chunk.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub enum SnapshotOutcome {
    /// The leader should continue at this offset.
    Continue(u64),
    /// The follower needs no more chunks: its log matches the leader's up to this index, on disk.
    Matched(Index),
    /// The request was from an earlier term. The envelope of the reply has the current term, so the sender of
    /// the request steps down.
    StaleTerm,
}

/// How a follower handled an append.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub enum AppendOutcome {
    /// The follower's log matches the leader's up to this index, on disk.
    Matched(Index),
    /// The follower has no entry at `previous`, or one of another term.
    Mismatch {
        /// The index of `previous` in the rejected append.
        previous: Index,
        /// The last position before `previous` where the logs can match: the follower's last entry there
        /// whose term is not higher than that of `previous`.
        hint: Position,
    },
    /// The request was from an earlier term. The envelope of the reply has the current term, so the sender of
    /// the request steps down.
    StaleTerm,
}

impl Envelope {
    /// A second heartbeat for the follower that gets this append, snapshot chunk or heartbeat. The leader
    /// sends it on another connection, the one that the follower has opened. No appends are sent there: a
    /// large append could delay the heartbeat so long that the follower starts an election.
    ///
    /// The heartbeat has the same header, and the commit index 0: the follower may have restarted with a
    /// shorter log before the heartbeat arrives.
    ///
    /// For a heartbeat reply, returns a copy of the reply. For all other messages, returns `None`.
    pub fn heartbeat_copy(&self) -> Option<Envelope> {
        let copy = |stamp: MessageStamp| MessageStamp { is_copy: true, ..stamp };
        let heartbeat = |header: LeaderHeader, reply| Message::Heartbeat {
            header: LeaderHeader { stamp: copy(header.stamp), ..header },
            commit: Index(0),
            reply,
        };
        let message = match self.message {
            Message::Append { header, .. } | Message::Snapshot { header, .. } => heartbeat(header, true),
            Message::Heartbeat { header, reply, .. } => heartbeat(header, reply),
            Message::HeartbeatReply { stamp } => Message::HeartbeatReply { stamp: copy(stamp) },
            _ => return None,
        };
        Some(Envelope { from: self.from, to: self.to, term: self.term, message })
    }
}

impl Message {
    /// Whether this is a heartbeat or a reply to one.
    pub fn is_heartbeat(&self) -> bool {
        matches!(self, Message::Heartbeat { .. } | Message::HeartbeatReply { .. })
    }

    /// The message type for traces and for the `type` field of the course protocol.
    pub fn kind(&self) -> &'static str {
        match self {
            Message::PreVote { .. } => "pre-vote",
            Message::PreVoteReply { .. } => "pre-vote-reply",
            Message::Vote { .. } => "vote",
            Message::VoteReply { .. } => "vote-reply",
            Message::Append { .. } => "append",
            Message::AppendReply { .. } => "append-reply",
            Message::Heartbeat { .. } => "heartbeat",
            Message::HeartbeatReply { .. } => "heartbeat-reply",
            Message::Snapshot { .. } => "snapshot",
            Message::SnapshotReply { .. } => "snapshot-reply",
            Message::TimeoutNow => "timeout-now",
        }
    }
}
