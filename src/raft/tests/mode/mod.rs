//! The ways in which programs set up the consensus core. The tests of the paper, the scripts and the model
//! checker share this file. Tests of the server and the course compare their settings with it.

use quorate_base::limits::{COURSE_APPEND_BYTES_MAX, FOLLOWER_INFLIGHT_BYTES_MAX, UNCOMMITTED_BYTES_MAX};

use super::raft::{Config, Instant, NodeId, Raft, ReadMode, Recovered, Replication, Span, Transport};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    /// The defaults of `Config::new`, which are closest to the paper.
    Library,
    /// A replica of the course, which saves messages.
    Course,
    /// `quorate serve` with its default settings.
    Server,
}

impl Mode {
    pub(crate) const ALL: [Mode; 3] = [Mode::Library, Mode::Course, Mode::Server];

    pub(crate) fn config(self, id: NodeId, voters: Vec<NodeId>) -> Config {
        let defaults = Config::new(id, voters);
        match self {
            Mode::Library => defaults,
            Mode::Course => Config {
                election_timeout: Span::milliseconds(1_500),
                initial_election_timeout: Span::milliseconds(500 + 20 * defaults.voters.len() as u64),
                heartbeat: Span::milliseconds(500),
                reply_timeout_min: Span::milliseconds(1),
                vote_retry_interval: Span::milliseconds(40),
                replication: Replication::Majority,
                reads: ReadMode::Lease,
                next_leader_commit_delay: Some(Span::milliseconds(2)),
                append_bytes_max: COURSE_APPEND_BYTES_MAX,
                inflight_bytes_max: usize::MAX,
                cached_log_bytes_max: usize::MAX,
                write_timeout: Span::milliseconds(3_000),
                ..defaults
            },
            Mode::Server => Config {
                initial_election_timeout: Span::milliseconds(200),
                reply_timeout_min: Span::milliseconds(1_000),
                replication: Replication::All { batch_interval: Span::milliseconds(5) },
                inflight_max: 256,
                inflight_bytes_max: FOLLOWER_INFLIGHT_BYTES_MAX,
                transport: Transport::Stream,
                uncommitted_bytes_max: UNCOMMITTED_BYTES_MAX,
                ..defaults
            },
        }
    }

    pub(crate) fn start(self, config: Config, recovered: Recovered, now: Instant, seed: u64) -> Raft {
        let mut raft = Raft::new(config, recovered, now, seed);
        if self == Mode::Server {
            raft.enable_fast_failover();
            raft.enable_low_latency();
        }
        raft
    }
}
