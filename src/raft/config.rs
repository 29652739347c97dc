//! Settings of the consensus core. They do not change while a node runs.

use std::fmt;

use quorate_base::limits::REPLICAS_MAX;
use quorate_base::time::Span;

use super::membership::Membership;
use super::types::NodeId;

/// Initial members, timeouts and limits. Equal on all nodes, except for `id`, and for `voters` on a node that
/// joins an existing cluster. [`Config::new`] has defaults.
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
    /// A leader steps down when a log write takes longer than this (R8). Its own snapshot adds four election
    /// timeouts.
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

/// Why [`Raft::try_new`](super::Raft::try_new) has rejected a [`Config`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ConfigError {
    /// The setting with this name is zero.
    Zero(&'static str),
    /// `heartbeat` is more than a third of `election_timeout`, so two lost heartbeats could cause an
    /// election.
    HeartbeatTooLong,
    /// `reply_timeout_min` exceeds `election_timeout`, so an election could start before the leader retries.
    ReplyTimeoutTooLong,
    /// `voters` has more than 64 nodes.
    TooManyVoters,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigError::Zero(setting) => write!(formatter, "{setting} must not be zero"),
            ConfigError::HeartbeatTooLong => {
                formatter.write_str("heartbeat must be at most a third of election_timeout")
            }
            ConfigError::ReplyTimeoutTooLong => {
                formatter.write_str("reply_timeout_min must be at most election_timeout")
            }
            ConfigError::TooManyVoters => write!(formatter, "voters must have at most {REPLICAS_MAX} nodes"),
        }
    }
}

impl std::error::Error for ConfigError {}

/// A time that passes on any clock before `span` has passed on any other (R20).
pub(super) fn allow_for_drift(span: Span) -> Span {
    span.divided(10).times(9)
}

impl Config {
    /// Defaults for a local network that may lose messages: a heartbeat every 100 ms, an election timeout of
    /// 1 s, and reads that do not depend on clocks. All followers receive new entries immediately.
    pub fn new(id: NodeId, voters: Vec<NodeId>) -> Config {
        Config {
            id,
            voters,
            election_timeout: Span::milliseconds(1_000),
            initial_election_timeout: Span::milliseconds(100),
            heartbeat: Span::milliseconds(100),
            reply_timeout_min: Span::milliseconds(100),
            vote_retry_interval: Span::milliseconds(50),
            replication: Replication::All { batch_interval: Span(0) },
            reads: ReadMode::ReadIndex,
            next_leader_commit_delay: None,
            append_bytes_max: 1 << 20,
            inflight_max: 16,
            inflight_bytes_max: 1 << 20,
            transport: Transport::Datagram,
            uncommitted_bytes_max: 4 << 20,
            cached_log_bytes_max: 8 << 20,
            write_timeout: Span::milliseconds(2_000),
        }
    }

    /// How long a lease is valid: 10 % shorter than the time for which followers refuse to vote, to allow for
    /// clock drift (R20).
    pub(super) fn lease_duration(&self) -> Span {
        allow_for_drift(self.election_timeout)
    }

    /// If a follower that the majority needs has not replied for this time, the leader requests a reply.
    /// Longer than a heartbeat interval, so that a follower that answers heartbeats gets no extra requests.
    pub(super) fn reply_interval_max(&self) -> Span {
        self.heartbeat.times(3).divided(2)
    }

    /// The minimum time between two batches. Zero if followers get none, or only with heartbeats.
    pub(super) fn batch_interval(&self) -> Span {
        if let Replication::All { batch_interval } = self.replication { batch_interval } else { Span(0) }
    }

    /// The membership that applies until the log contains one.
    pub(super) fn initial_membership(&self) -> Membership {
        Membership::of_voters(&self.voters)
    }

    /// Checks the range of each setting, and that the settings do not contradict each other.
    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        let rules = [
            (self.heartbeat > Span(0), ConfigError::Zero("heartbeat")),
            (self.reply_timeout_min > Span(0), ConfigError::Zero("reply_timeout_min")),
            (self.vote_retry_interval > Span(0), ConfigError::Zero("vote_retry_interval")),
            (self.write_timeout > Span(0), ConfigError::Zero("write_timeout")),
            (self.append_bytes_max > 0, ConfigError::Zero("append_bytes_max")),
            (self.inflight_max > 0, ConfigError::Zero("inflight_max")),
            (self.inflight_bytes_max > 0, ConfigError::Zero("inflight_bytes_max")),
            (self.heartbeat.times(3) <= self.election_timeout, ConfigError::HeartbeatTooLong),
            (self.reply_timeout_min <= self.election_timeout, ConfigError::ReplyTimeoutTooLong),
            (self.voters.len() <= REPLICAS_MAX, ConfigError::TooManyVoters),
        ];
        rules.into_iter().try_for_each(|(holds, error)| if holds { Ok(()) } else { Err(error) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Instant, Raft, Recovered};

    /// The error for the default settings with this change. Empty if there is none.
    fn error(change: fn(&mut Config)) -> String {
        let mut config = Config::new(NodeId(1), vec![NodeId(1)]);
        change(&mut config);
        let result = Raft::try_new(config, Recovered::default(), Instant(0), 1);
        result.err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn an_error_names_the_setting_that_is_zero() {
        assert_eq!(error(|c| c.heartbeat = Span(0)), "heartbeat must not be zero");
        assert_eq!(error(|c| c.reply_timeout_min = Span(0)), "reply_timeout_min must not be zero");
        assert_eq!(error(|c| c.vote_retry_interval = Span(0)), "vote_retry_interval must not be zero");
        assert_eq!(error(|c| c.write_timeout = Span(0)), "write_timeout must not be zero");
        assert_eq!(error(|c| c.append_bytes_max = 0), "append_bytes_max must not be zero");
        assert_eq!(error(|c| c.inflight_max = 0), "inflight_max must not be zero");
        assert_eq!(error(|c| c.inflight_bytes_max = 0), "inflight_bytes_max must not be zero");
    }

    #[test]
    fn settings_are_accepted_up_to_their_limits() {
        assert_eq!(error(|c| c.heartbeat = Span(333_333)), "");
        assert!(error(|c| c.heartbeat = Span(333_334)).starts_with("heartbeat must be at most"));
        assert_eq!(error(|c| c.reply_timeout_min = Span(1_000_000)), "");
        assert!(error(|c| c.reply_timeout_min = Span(1_000_001)).starts_with("reply_timeout_min must be"));
        assert_eq!(error(|c| c.voters = (1..=64).map(NodeId).collect()), "");
        assert_eq!(error(|c| c.voters = (1..=65).map(NodeId).collect()), "voters must have at most 64 nodes");
    }
}
