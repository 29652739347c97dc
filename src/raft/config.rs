//! Settings of the consensus core. They do not change while a node runs.

use quorate_base::time::Span;

use super::membership::Membership;
use super::types::NodeId;

/// Initial members, timeouts and limits. Equal on all nodes, except for `id`, and for `voters` on a node that
/// joins an existing cluster.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node.
    pub id: NodeId,
    /// The initial voters, in any order. A membership in the log or snapshot takes precedence. Empty: this
    /// node joins an existing cluster, and waits until its leader adds it.
    pub voters: Vec<NodeId>,
    /// A follower that receives nothing from a leader for one to two election timeouts starts an election
    /// (R6). At least three heartbeat intervals.
    pub election_timeout: Span,
    /// Election timeout of the lowest node id while the cluster is new. Higher ids wait a little longer each,
    /// so that the first election does not split the votes.
    pub initial_election_timeout: Span,
    /// The leader sends at least one message to each follower in this interval.
    pub heartbeat: Span,
    /// Minimum time to wait for a reply before the leader retries. It waits longer if the follower usually
    /// takes longer.
    pub reply_timeout_min: Span,
    /// A candidate repeats unanswered vote requests after this time. Each repetition doubles the time.
    pub vote_retry_interval: Span,
    /// Which followers receive new entries immediately.
    pub replication: Replication,
    /// How a leader confirms its leadership before it answers reads.
    pub reads: ReadMode,
    /// After this delay, the leader sends a new commit index to the follower with the highest election
    /// priority, unless another message has contained it. If the leader fails, this follower then knows which
    /// requests were answered. `None`: no separate message.
    pub next_leader_commit_delay: Option<Span>,
    /// Maximum size of the entries in one append, in bytes. A single larger entry is sent alone.
    pub append_bytes_max: usize,
    /// Maximum number of unacknowledged appends per follower.
    pub inflight_max: usize,
    /// The leader stops sending appends to a follower when this many bytes of entries are unacknowledged.
    /// This limits the memory used for a slow follower, and the time that a heartbeat waits behind appends.
    pub inflight_bytes_max: usize,
    /// How messages are delivered.
    pub transport: Transport,
    /// Maximum size of uncommitted entries, in bytes. The leader rejects proposals beyond it (R11).
    pub uncommitted_bytes_max: usize,
    /// Applied and durable entries stay in memory up to this size, in bytes. The leader sends them to
    /// followers that are slightly behind without reading its log files. Entries that no follower needs are
    /// discarded as soon as the log in memory exceeds 1/32 of this size.
    pub cached_log_bytes_max: usize,
    /// A leader steps down when a log write takes longer than this (R8).
    pub write_timeout: Span,
}

/// How messages are delivered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transport {
    /// Any message can get lost. The leader resends appends that are not answered in time.
    Datagram,
    /// Messages arrive in order until the connection breaks, which [`Raft::connection_changed`](super::Raft)
    /// reports. A late reply means that the network or the follower is slow, not that the message is lost.
    Stream,
}

/// Which followers receive new entries immediately. The others receive them later.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Replication {
    /// Only the followers with the highest election priority, as many as a majority needs. The next follower
    /// replaces one that does not reply in time. The others get their entries with the next heartbeat. With
    /// five nodes this takes two appends and two replies instead of four each.
    Majority,
    /// All followers. Those that the majority does not need receive the entries in batches, after a short
    /// delay. If such a follower is much faster than one of the majority, they exchange priorities.
    All {
        /// Minimum time between two such batches. Zero: send every append immediately. At most `heartbeat`.
        batch_interval: Span,
    },
}

/// How a leader confirms its leadership before it answers reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadMode {
    /// A majority must reply to a message that was sent after the read arrived (thesis 6.4, R9). Does not
    /// depend on clocks.
    ReadIndex,
    /// A majority has replied recently and will not vote for another node during the lease (thesis 6.4.1,
    /// R20). Requires that clock rates differ by less than 10 %. Uses `ReadIndex` when the lease has expired.
    Lease,
}

impl Config {
    /// How long a lease is valid: 10 % shorter than the time for which followers refuse to vote, to allow for
    /// clock drift (R20).
    pub(super) fn lease_duration(&self) -> Span {
        Span(self.election_timeout.0 / 10 * 9)
    }

    /// If a follower that the majority needs has not replied for this time, the leader requests a reply.
    /// Longer than a heartbeat interval, so that a follower that answers heartbeats gets no extra requests.
    pub(super) fn reply_interval_max(&self) -> Span {
        self.heartbeat.times(3).divided(2)
    }

    /// The membership that applies until the log contains one.
    pub(super) fn initial_membership(&self) -> Membership {
        Membership::of_voters(&self.voters)
    }

    /// Panics if the settings contradict each other.
    pub(super) fn assert_valid(&self) {
        assert!(
            self.heartbeat.times(3) <= self.election_timeout,
            "two lost heartbeats must not cause an election"
        );
        assert!(
            self.reply_timeout_min <= self.election_timeout,
            "the leader must retry before an election timeout"
        );
        assert!(
            self.reply_timeout_min > Span(0) && self.vote_retry_interval > Span(0),
            "retry intervals must not be zero"
        );
        assert!(
            self.inflight_max.min(self.inflight_bytes_max).min(self.append_bytes_max) > 0,
            "limits for appends must not be zero"
        );
    }
}

impl Config {
    /// A configuration for tests that do not depend on the values.
    pub fn for_tests(id: NodeId, voters: Vec<NodeId>) -> Config {
        Config {
            id,
            voters,
            election_timeout: Span::milliseconds(1_000),
            initial_election_timeout: Span::milliseconds(100),
            heartbeat: Span::milliseconds(100),
            reply_timeout_min: Span::milliseconds(100),
            vote_retry_interval: Span::milliseconds(50),
            replication: Replication::Majority,
            reads: ReadMode::ReadIndex,
            next_leader_commit_delay: None,
            append_bytes_max: 1 << 20,
            inflight_max: 16,
            inflight_bytes_max: 1 << 20,
            transport: Transport::Datagram,
            uncommitted_bytes_max: 1 << 20,
            cached_log_bytes_max: 0,
            write_timeout: Span::milliseconds(2_000),
        }
    }
}
