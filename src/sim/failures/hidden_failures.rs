//! Runs in which a failover must be invisible to clients (C20), and the bugs that only they can find.
//!
//! In other runs, faults overlap, and a majority is often missing. Here one node fails at a time, for a few
//! election timeouts, and connections break now and then. Requests may wait for longer than that. So no
//! client gets an error: neither at the surviving nodes, nor at a leader that was paused or cut off.

use quorate_base::prng::Prng;
use quorate_base::time::{Now, Span};
use quorate_group::peers::PeerMessage;
use quorate_group::pending::Pending;
use quorate_node::Node;
use quorate_raft::{Index, Position, Transport};
use quorate_replica::{ReplyTo, Response};
use quorate_store::{MemoryLimit, Rule, SupportedVersions};

use crate::bugs::bug::Bug;
use crate::environment::machine::Machine;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;
use crate::runs::options::RunOptions;
use crate::runs::settings::{AfterPipeline, ELECTION_TIMEOUT, Settings};

/// Together with the seed of a run, this decides whether it is such a run.
const FAILOVER_SEED: u64 = 0xFA1;

/// A node that lacks more entries than this has not recovered from the last fault.
const LAG_MAX: u64 = 100;

/// The beginnings of errors about the cluster, for clients of Redis and of etcd.
const ERRORS: [&[u8]; 4] = [b"-UNCERTAIN", b"-TRYAGAIN", b"-CLUSTERDOWN", b"HTTP/1.1 503"];

impl Settings {
    /// In some runs, limits the faults to those that clients must not notice. Tunes the bugs about failover.
    pub(crate) fn choose_hidden_failures(&mut self, options: &RunOptions) {
        let mut prng = Prng::new(options.seed ^ FAILOVER_SEED);
        let is_possible =
            self.nodes >= 3 && options.faults.is_none() && !self.clients.has_large_values && !self.is_fast;
        self.hides_failures = match options.bug {
            None => is_possible && prng.chance(200),
            Some(bug) => matches!(
                bug,
                Bug::ResendAtNewTerm
                    | Bug::ResendBeforeEndOfLog
                    | Bug::OverlookOwnEntry
                    | Bug::IgnoreWithdrawal
                    | Bug::FailReplacedWrite
                    | Bug::GiveUpUnblocking
                    | Bug::IgnoreBusyLeader
                    | Bug::EndLeasesWhileBusy
                    | Bug::OvertakeWrites
            ),
        };
        if self.hides_failures {
            self.limit_to(&[
                Fault::Crash,
                Fault::Pause,
                Fault::Isolate,
                Fault::Refuse,
                Fault::TransferLeadership,
            ]);
            // A damaged frame ends its connection.
            self.network.damaged = prng.pick(&[0, 1, 3]);
            self.network.delay = self.network.delay.min(Span(5_000));
            (self.config.transport, self.network.is_in_order) = (Transport::Stream, true);
            self.config.uncommitted_bytes_max = 1 << 20;
            self.disk.sync = self.disk.sync.min(Span(5_000));
            // A snapshot from the leader hides the entries in it, and a full memory delays writes.
            (self.snapshot_bytes, self.memory_limit) = (1 << 30, MemoryLimit::default());
            (self.request_timeout, self.clients.timeout) =
                (ELECTION_TIMEOUT.times(20), ELECTION_TIMEOUT.times(25));
            (self.heal_weight, self.fault_gap, self.versions) =
                (0, ELECTION_TIMEOUT.times(2), SupportedVersions::default());
            self.clients.after_pipeline = AfterPipeline::KeepOpen;
        }
        self.tune_for_resending(options);
    }

    fn tune_for_resending(&mut self, options: &RunOptions) {
        match options.bug {
            Some(Bug::ResendBeforeEndOfLog) => self.network.damaged = 5,
            Some(Bug::FailReplacedWrite) => self.fault_gap = ELECTION_TIMEOUT.times(6),
            // The next election would end the wait.
            Some(Bug::IgnoreWithdrawal) => {
                (self.injected_faults, self.heal_weight, self.network.damaged) = (Vec::new(), 1, 15);
                self.request_timeout = ELECTION_TIMEOUT.times(8);
            }
            Some(Bug::ResendAfterSnapshot) => {
                (self.injected_faults, self.heal_weight) = (vec![Fault::Refuse], 0);
                (self.fault_gap, self.chunk_bytes) = (ELECTION_TIMEOUT.times(4), 1 << 16);
                (self.snapshot_bytes, self.config.cached_log_bytes_max) = (600, 0);
                (self.request_timeout, self.clients.timeout) =
                    (ELECTION_TIMEOUT.times(20), ELECTION_TIMEOUT.times(25));
                (self.config.transport, self.network.is_in_order) = (Transport::Stream, true);
            }
            Some(Bug::AppendInLaterTerm) => {
                self.fault_gap = ELECTION_TIMEOUT.divided(2);
                (self.request_timeout, self.clients.timeout) =
                    (ELECTION_TIMEOUT.times(20), ELECTION_TIMEOUT.times(25));
            }
            _ => {}
        }
        if options.bug.is_some_and(Bug::is_about_resending) {
            (self.clients.count, self.clients.reads, self.clients.with_token) = (8, 100, 0);
            let needs_time = matches!(
                options.bug,
                Some(Bug::AppendInLaterTerm | Bug::IgnoreWithdrawal | Bug::FailReplacedWrite)
            );
            self.clients.gap = Span(if needs_time { 200_000 } else { 30_000 });
        }
    }
}

impl Bug {
    fn is_about_resending(self) -> bool {
        use Bug::{
            AppendInLaterTerm, FailReplacedWrite, IgnoreWithdrawal, OverlookOwnEntry, ResendAfterSnapshot,
            ResendAtNewTerm, ResendBeforeEndOfLog,
        };
        matches!(
            self,
            AppendInLaterTerm
                | FailReplacedWrite
                | IgnoreWithdrawal
                | OverlookOwnEntry
                | ResendAfterSnapshot
                | ResendAtNewTerm
                | ResendBeforeEndOfLog
        )
    }
}

impl World {
    /// Whether another fault may be injected. If clients must not notice it, first repairs the network, and
    /// then waits until all nodes run, follow the same leader, and have caught up.
    pub(crate) fn has_recovered(&mut self) -> bool {
        if !self.settings.hides_failures {
            return true;
        }
        let is_current = |machine: &Machine| {
            machine
                .process
                .as_ref()
                .is_some_and(|it| it.replica().store().version().has(Rule::MarkedAttempts))
        };
        if self.hides_failures_from.is_none() && self.machines.iter().all(is_current) {
            // The requests that were forwarded in an earlier version end meanwhile.
            self.hides_failures_from = Some(self.now + ELECTION_TIMEOUT);
        }
        let was_cut =
            !self.network.cut.is_empty() || self.network.refused.values().any(|until| self.now < *until);
        self.heal();
        let all: Vec<usize> = (0..self.machines.len()).collect();
        self.must_hide_failures()
            && !was_cut
            && !self.has_hanging_files()
            && self.machines.iter().all(|machine| !machine.is_paused)
            && self.leader_of(&all).is_some()
            && self
                .machines
                .iter()
                .filter_map(|machine| machine.process.as_ref())
                .all(|process| process.replica().status().last.index.0 + LAG_MAX >= self.oracle.committed())
    }

    /// Whether faults must wait, because a new cluster begins with a version that cannot hide them.
    pub(crate) fn is_too_early_for_faults(&self) -> bool {
        self.settings.hides_failures && !self.must_hide_failures()
    }

    pub(crate) fn must_hide_failures(&self) -> bool {
        self.hides_failures_from.is_some_and(|from| from <= self.now) && !self.faults_stopped
    }

    /// C20: checks the output of a node to a client.
    pub(crate) fn check_hidden_failure(&self, at: usize, output: &[u8]) -> Checked {
        if !self.must_hide_failures() {
            return Ok(());
        }
        let is_error = |line: &[u8]| ERRORS.iter().any(|error| line.starts_with(error));
        if output.split(|byte| *byte == b'\n').any(|line| is_error(line) && !self.blames_other_shard(line)) {
            if self.has_hung_recently(at) {
                self.coverage.excuse(Excuse::HangingNode);
                return Ok(());
            }
            return fail("C20", format!("node {at} replies {}", output.escape_ascii()));
        }
        Ok(())
    }
}

/// Injects bugs into what a node has learned in a turn, before it answers its clients.
pub(crate) fn inject_before_delivery(bug: Bug, node: &mut Node, now: Now) {
    let group = &mut node.group;
    match bug {
        Bug::ResendAtNewTerm => {
            let term = group.replica.status().term;
            group.pending.queue_lost(now.monotonic, Position { term, index: Index(0) });
        }
        Bug::ResendAfterLostConnection => {
            let attempts = group.pending.requests().values().filter_map(Pending::attempt);
            let attempts: Vec<_> =
                attempts.filter(|(to, _)| !node.peers.is_connected(*to)).map(|it| it.1).collect();
            attempts.into_iter().for_each(|attempt| group.pending.repeat(now.monotonic, attempt));
        }
        Bug::GiveUpUnblocking => crate::failures::long_commands::give_up_unblocking(node, now),
        Bug::OvertakeWrites => {
            for number in group.pending.find(|request| request.catch_up.is_some()) {
                group.pending.respond(now.monotonic, number, Response::Done(Vec::new()));
            }
        }
        Bug::OverlookOwnEntry => group.replica.attempts.own_entries.clear(),
        Bug::ResendAfterSnapshot => group.replica.attempts.has_gap = false,
        Bug::FailReplacedWrite => {
            for reply in &mut group.output.replies {
                if let (ReplyTo::Local(_), Response::NotLeader(request)) = (&reply.reply_to, &reply.response)
                    && !request.batch.is_read_only()
                {
                    reply.response = Response::Overwritten;
                }
            }
        }
        _ => {}
    }
}

/// Injects bugs into a message that arrives at a node. Returns whether the node handles it.
pub(crate) fn inject_into_message(bug: Bug, node: &Node, message: &mut PeerMessage) -> bool {
    match (bug, message) {
        (Bug::AppendInLaterTerm, PeerMessage::Write(_, term, _)) => *term = node.group.replica.status().term,
        (Bug::ResendBeforeEndOfLog, PeerMessage::Withdrawn(.., index)) => *index = Index(0),
        (Bug::IgnoreWithdrawal, PeerMessage::Withdraw(..))
        | (Bug::IgnoreBusyLeader, PeerMessage::Executing) => return false,
        _ => {}
    }
    true
}
