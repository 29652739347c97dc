//! Checks of limits: the length of queues, the size of messages, the number of snapshots, the traffic of an
//! idle cluster (B1 to B7), and the time that requests wait (C9, L3).

use quorate_base::limits::{MAILBOX_BATCHES_MAX, SNAPSHOT_REQUESTS_MAX, VALUE_BYTES_MAX_V3};
use quorate_base::time::{Now, Span};
use quorate_group::FollowerReads;
use quorate_group::pending::{Pending, RequestState, TIMEOUTS_FOR_LOG, additional_timeout};
use quorate_raft::{Envelope, Index, Message};
use quorate_store::Database;

use crate::environment::machine::{Process, WaitingRequest};
use crate::environment::world::{IdleTraffic, World};
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;
use crate::reports::trace_text;
use crate::runs::settings::ELECTION_TIMEOUT;

/// The number of snapshots that a node may receive after the faults have stopped (B7).
const SNAPSHOTS_MAX: u64 = 2;

/// The buffer space for heartbeats, single large entries, requests and replies, in addition to that for
/// entries and snapshots, in bytes.
const OTHER_BUFFERED_BYTES_MAX: usize = 256 << 10;

/// A new subscriber causes rounds of messages for its login, the barrier, its log entry, and the commit.
const ROUNDS_PER_SUBSCRIPTION: u64 = 4;

impl World {
    /// B1, C9, L3: after a turn, no queue exceeds its limit, no read waits at a node that is not the leader,
    /// and no request waits for longer than its timeout.
    pub(crate) fn check_queues(&mut self, at: usize, now: Now) -> Checked {
        let machine = &mut self.machines[at];
        let Some(Process { node, workers }) = &machine.process else { return Ok(()) };
        // In addition to writes, the log worker's queue can contain one read of old entries for each
        // follower, one read for each node's repair, and one check.
        let log_requests_max =
            MAILBOX_BATCHES_MAX.max(self.settings.log_requests_max) + 2 * usize::from(self.settings.nodes);
        let (log, snapshots) = (workers.log_requests.len(), workers.snapshot_requests.len());
        if log > log_requests_max || snapshots > SNAPSHOT_REQUESTS_MAX {
            return fail(
                "B1",
                format!(
                    "node {at} has too many storage requests: {log} for its log, {snapshots} for snapshots"
                ),
            );
        }
        let requests = node.group.pending.requests();
        // A read that this node has to answer itself, as the leader. XREAD with `BLOCK` has a log entry.
        let is_own_read = |request: &Pending| {
            matches!(request.state, RequestState::Local)
                && !request.is_write
                && request.blocks_until.is_none()
        };
        // When the lease of an etcd key has ended, a read goes through the log (see `Replica::request`) and
        // waits like a write. So runs with clients of the etcd port are not checked.
        // Neither are they while a follower waits for the read index of its own reads, or executes them.
        let (FollowerReads { waiting, questions, .. }, replica) = (&node.group.reads, &node.group.replica);
        let has_follower_reads = !waiting.is_empty()
            || !questions.is_empty()
            || !replica.awaited_reads.is_empty()
            || !replica.reads_after_entries.is_empty()
            || !replica.postponed_reads.is_empty()
            || replica.expiry.awaited.is_some()
            || replica.has_delayed_requests();
        if !node.group.leads()
            && !self.settings.clients.use_etcd
            && !has_follower_reads
            && let Some((number, _)) = requests.iter().find(|(_, request)| is_own_read(request))
        {
            return fail("C9", format!("read {number:?} waits at node {at}, which is not the leader"));
        }
        self.check_timeouts(at, now)
    }

    /// L3: no request waits for longer than its timeout, not counting the time of long commands.
    fn check_timeouts(&mut self, at: usize, now: Now) -> Checked {
        let machine = &mut self.machines[at];
        let Some(Process { node, .. }) = &machine.process else { return Ok(()) };
        let (pending, status) = (&node.group.pending, node.group.replica.status());
        let time = pending.time(now.monotonic);
        // After a pause, all timeouts begin again.
        let was_paused = now.monotonic > machine.checked_at + ELECTION_TIMEOUT;
        machine.checked_at = now.monotonic;
        // A node checks its timeouts before it applies the entries that have just been committed.
        let was_behind = std::mem::replace(&mut machine.checked_applied, status.applied) < status.commit;
        let can_time_out = |request: &Pending| request.deadline.is_some();
        machine
            .requests
            .retain(|number, _| pending.requests().get(number).is_some_and(can_time_out) && !was_paused);
        // Nodes wait longer for large requests. No pipeline is larger than this.
        let bytes_max = if self.settings.clients.has_large_values { 16 * VALUE_BYTES_MAX_V3 } else { 0 };
        let timeout = self.settings.request_timeout + additional_timeout(bytes_max);
        // While a request waits for a large command or for memory, its timeout begins again.
        let may_be_delayed =
            self.settings.work_max.is_some() || self.settings.limits_data() || self.settings.has_memory_gaps;
        for (number, request) in pending.requests().iter().filter(|(_, request)| can_time_out(request)) {
            let first_seen = WaitingRequest { since: time, may_take_effect: false };
            let WaitingRequest { since, may_take_effect } =
                machine.requests.entry(*number).or_insert(first_seen);
            // The applied entries can show that a write was lost, after its timeout was extended.
            let could_take_effect = std::mem::replace(may_take_effect, request.may_take_effect());
            let is_behind = (could_take_effect || *may_take_effect) && was_behind;
            if (may_be_delayed || is_behind)
                && request.deadline.is_some_and(|it| (time..=time + timeout).contains(&it))
            {
                *since = time;
            }
            let awaits_log = request.blocks_until.is_some() || request.catch_up.is_some();
            let limit = timeout.times(if awaits_log { TIMEOUTS_FOR_LOG } else { 1 });
            if *since + limit < time && !node.group.replica.has_backlog() {
                return fail(
                    "L3",
                    format!("request {number:?} waits at node {at} for longer than its timeout"),
                );
            }
        }
        Ok(())
    }

    /// B1: if a follower does not read, a leader buffers a limited amount of data for it. After a change of
    /// the term, the buffer can also contain the same amount from the previous term.
    pub(crate) fn check_buffers(&self, at: usize) -> Checked {
        let settings = &self.machines[at].data.settings;
        let config = &settings.config;
        let largest = config.append_bytes_max.max(settings.read_back_bytes).max(settings.chunk_bytes);
        // Space for entries, requests and replies with large values, which can be in the buffer together.
        let values = if self.settings.clients.has_large_values { 64 * VALUE_BYTES_MAX_V3 } else { 0 };
        let limit = 2 * (config.inflight_bytes_max + largest) + OTHER_BUFFERED_BYTES_MAX + values;
        match self.machines[at].wires.keys().find(|wire| self.unread_bytes(at, **wire) > limit) {
            Some(wire) => fail("B1", format!("more than {limit} unread bytes on {wire:?} of node {at}")),
            None => Ok(()),
        }
    }

    /// B2: the size of a message is limited, except for a single larger entry.
    pub(crate) fn check_message_size(&self, at: usize, envelope: &Envelope) -> Checked {
        let settings = &self.machines[at].data.settings;
        let is_within_limit = match &envelope.message {
            Message::Append { entries, .. } => {
                let bytes: usize = entries.iter().map(quorate_raft::Entry::size).sum();
                // Entries come from memory or from the files of the log, with different limits.
                entries.len() <= 1 || bytes <= settings.config.append_bytes_max.max(settings.read_back_bytes)
            }
            Message::Snapshot { bytes, .. } => bytes.len() <= settings.chunk_bytes,
            _ => true,
        };
        if is_within_limit {
            return Ok(());
        }
        fail("B2", format!("node {at} sends a message that is too large: {}", trace_text::message(envelope)))
    }

    /// B7: counts a snapshot that a node has received. After the faults have stopped, a node must not need
    /// more than [`SNAPSHOTS_MAX`] to catch up.
    ///
    /// In a shard, moves go on after that, and can write faster than the smallest limits let a follower catch
    /// up. So there the count begins again if the node has continued with the log since its last snapshot.
    pub(crate) fn count_received_snapshot(&mut self, at: usize, last: Index) -> Checked {
        // A halted node needs a snapshot for each entry at which it fails.
        let is_counted = self.faults_stopped && !self.is_halted(at);
        let machine = &mut self.machines[at];
        let before = std::mem::replace(&mut machine.last_received_snapshot, last);
        let has_continued = machine.process.as_ref().is_some_and(|it| it.replica().status().applied > before);
        if has_continued && self.settings.shard.is_some() && machine.snapshots_after_faults > 0 {
            self.coverage.excuse(Excuse::SlowerThanMoves);
            machine.snapshots_after_faults = 0;
        }
        machine.snapshots_after_faults += u64::from(is_counted);
        let count = machine.snapshots_after_faults;
        if count <= SNAPSHOTS_MAX {
            Ok(())
        } else {
            fail("B7", format!("node {at} has received {count} snapshots since the faults have stopped"))
        }
    }

    /// Starts to count the messages and log writes of these nodes, which must only send heartbeats from now
    /// on. Does nothing if the leader may still have a reason to write an entry: a key expires, or a client
    /// sends the first request to the etcd port, which causes a write even if it is a watch.
    pub(crate) fn start_idle_check(&mut self, majority: &[usize]) {
        let use_etcd = self.settings.clients.use_etcd;
        let may_write = |at: &usize| {
            let store = self.machines[*at].process.as_ref().map(|process| process.replica().store());
            store.is_some_and(|store| {
                let has_etcd_keys = store.databases().get(Database::ETCD).etcd().is_some();
                store.next_expiry().is_some() || use_etcd && !has_etcd_keys
            })
        };
        if majority.iter().any(may_write) {
            return;
        }
        // The leader will remove the subscribers of a lost node, and a report may be on its way.
        let is_lost = |id| majority.iter().all(|at| self.machines[*at].id() != id);
        let lost = self.oracle.committed_store().subscribers().nodes().filter(|(id, _)| is_lost(*id)).count();
        let subscriber_changes = lost as u64
            + self.unreported_departures(majority)
            + u64::from(!self.has_steady_subscriber(majority, ELECTION_TIMEOUT));
        self.sometimes.idle += 1;
        self.idle_traffic =
            Some(IdleTraffic { nodes: majority.to_vec(), subscriber_changes, ..IdleTraffic::default() });
    }

    /// Counts a message if both nodes should be idle.
    pub(crate) fn note_idle_message(&mut self, from: usize, to: usize) {
        if let Some(idle_traffic) = &mut self.idle_traffic
            && idle_traffic.nodes.contains(&from)
            && idle_traffic.nodes.contains(&to)
        {
            idle_traffic.messages += 1;
        }
    }

    /// Counts a log write if the node should be idle.
    pub(crate) fn note_idle_write(&mut self, at: usize) {
        if let Some(idle_traffic) = &mut self.idle_traffic
            && idle_traffic.nodes.contains(&at)
        {
            idle_traffic.writes += 1;
        }
    }

    /// B5: checks the traffic of a cluster that was idle for a time of `span`.
    pub(crate) fn check_idle_traffic(&mut self, span: Span) -> Checked {
        let Some(IdleTraffic { nodes, messages, writes, subscriber_changes }) = self.idle_traffic.take()
        else {
            return Ok(());
        };
        // The fastest clock may run at one and a half times the true rate.
        let heartbeats = span.0 * 3 / 2 / self.settings.config.heartbeat.0 + 2;
        // If clock rates differ, the leader writes an entry to correct the offset of the wall clocks, but at
        // most once per second.
        let entries = if self.settings.have_equal_clocks() { 0 } else { span.0 / 1_000_000 + 2 };
        // Each heartbeat or entry is sent to every other node, and each of them replies.
        let messages_max = 2
            * (nodes.len() as u64 - 1)
            * (heartbeats + entries + ROUNDS_PER_SUBSCRIPTION * subscriber_changes);
        // The entry for a subscriber can cause a snapshot, after which the log gets a new start.
        if messages <= messages_max && writes <= (entries + 2 * subscriber_changes) * nodes.len() as u64 {
            return Ok(());
        }
        let timeouts = span.0 / ELECTION_TIMEOUT.0;
        fail(
            "B5",
            format!(
                "in {timeouts} election timeouts, the idle nodes {nodes:?} sent {messages} messages and \
                 made {writes} log writes"
            ),
        )
    }
}
