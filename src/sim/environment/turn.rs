//! The turns of simulated nodes.
//!
//! A node collects its input and processes it in turns, like the server's event loop. The simulator checks
//! the results of each step before they take effect, that is, before messages are sent and writes reach the
//! log worker. Then an injected bug may change them, and later checks must detect the consequences.

use std::collections::BTreeMap;

use quorate_base::time::{Now, Span};
use quorate_base::work;
use quorate_commands::Condition;
use quorate_group::{Action, ConnectionId, Job, Notice, Port};
use quorate_node::Node;
use quorate_node::turn::{
    Step, Surroundings, {self},
};
use quorate_raft::{NodeId, Status, WriteSequence};
use quorate_storage::node_files::{MemberIdentity, NodeFiles};
use quorate_store::UnsupportedVersion;

use super::events::Report;
use super::machine::{Machine, Process};
use super::world::World;
use crate::bugs::bug::Bug;
use crate::checks::promotions::check_promotions;
use crate::oracle::{Checked, ScriptUsage, StampInterval, Turn, Violation, fail, memory_of_last_script};
use crate::reports::trace_text;

/// How many times in a row the next turn of a node may be due immediately. A node needs several turns for a
/// large amount of input.
const BUSY_TURNS_MAX: u32 = 500;

/// How long a node needs to change a leaf of a large value. A real one is much faster. So 600 members in
/// the simulator stand for a value with 60,000.
const STEP: Span = Span(20);

/// B9: how many leaves the commands of a turn may change, whatever their arguments are.
const STEPS_MAX: u64 = 500;

/// B9: for as many bytes of log entries, they may change another leaf.
const BYTES_PER_STEP: u64 = 4;

/// B9: a command in a script has at least as many steps of the script.
const STEPS_PER_CALL: u64 = 100;

/// The network, disks and clocks of a node during its turn.
struct SimulatedMachine<'a> {
    world: &'a mut World,
    at: usize,
    /// The interval in which the node's commands got their timestamps.
    stamped: StampInterval,
    /// Whether the last log write still waits for the log worker. Then the node creates no other write, and
    /// executes nothing.
    was_write_blocked: bool,
    /// The last write that has waited for a snapshot before this turn. The oracle has seen it already.
    held_write: Option<WriteSequence>,
    /// The last step.
    step: Step,
    /// The steps of all scripts before this turn.
    script_steps: u64,
    /// Whether the node may execute reads in this turn. They can contain scripts.
    has_reads: bool,
    /// What the output to clients has violated.
    violation: Option<Violation>,
}

/// Why a turn has ended early.
enum Interruption {
    Violation(Violation),
    /// The release of the node does not support the version of the cluster.
    Refused,
    /// The process has died at a log entry.
    Died,
}

impl From<Violation> for Interruption {
    fn from(violation: Violation) -> Interruption {
        Interruption::Violation(violation)
    }
}

impl From<UnsupportedVersion> for Interruption {
    fn from(_: UnsupportedVersion) -> Interruption {
        Interruption::Refused
    }
}

impl SimulatedMachine<'_> {
    /// The total number of steps that the node's Lua interpreter has executed. The difference between two
    /// readings is what the scripts of a turn have used (S27, B9).
    fn steps_of_scripts(&mut self) -> u64 {
        self.world.running(self.at).replica().store().interpreter().steps()
    }

    /// Checks what the consensus core has decided.
    fn check_processed(&mut self) -> Checked {
        let SimulatedMachine { world, at, stamped, was_write_blocked, held_write, .. } = self;
        let replica = world.running(*at).replica();
        let (status, reads) = (replica.status(), replica.awaited_reads.len());
        let local_reads = replica.pending_reads.iter().filter(|read| read.is_local).count();
        world.sometimes.local_reads += local_reads as u64;
        world.sometimes.follower_reads += reads as u64;
        // A write that still waits for the log worker was checked in an earlier turn.
        if !*was_write_blocked {
            world.check_turn(*at, *stamped, &status, *held_write)?;
        }
        crate::bugs::latency_bugs::release_replies(world.bug, &mut world.running(*at).node);
        world.check_messages(*at)?;
        world.check_abandoned(*at)?;
        world.count_replaced_log(*at);
        world.inject_bugs_before_sending(*at, !*was_write_blocked);
        world.inject_bugs_into_commands();
        self.script_steps = self.steps_of_scripts();
        self.has_reads = !self.world.running(self.at).replica().pending_reads.is_empty();
        // The steps until now are not those of the node's commands.
        work::take_steps();
        Ok(())
    }

    /// Checks the results of the executed commands.
    fn check_applied(&mut self) -> Checked {
        let steps = work::take_steps();
        let script_steps = self.steps_of_scripts() - self.script_steps;
        let SimulatedMachine { world, at, was_write_blocked, has_reads, .. } = self;
        world.machines[*at].busy_until = world.now + STEP.times(steps);
        if !*was_write_blocked {
            let replica = world.running(*at).replica();
            let (status, digest) = (replica.status(), replica.store().digest());
            let has_failed = replica.condition() == Condition::Failed;
            let scripts = (!*has_reads)
                .then(|| ScriptUsage { steps: script_steps, memory: memory_of_last_script(replica.store()) });
            let id = NodeId(world.machines[*at].id());
            let excused = world.excused_digest(*at, status.applied, digest, has_failed);
            let size = world.oracle.check_applied(*at, id, &status, excused, scripts)?;
            let steps_max = STEPS_MAX + size as u64 / BYTES_PER_STEP + script_steps / STEPS_PER_CALL;
            if steps > steps_max {
                let text = format!("the commands of node {at} change {steps} parts of values in one turn");
                return fail("B9", text);
            }
            world.trace.add_event(&[digest]);
        }
        let snapshots = std::mem::take(&mut world.running(*at).node.group.snapshots.begun_for_scripts);
        world.sometimes.snapshots_for_scripts += snapshots;
        world.inject_bugs_before_delivery(*at);
        Ok(())
    }
}

impl Surroundings for SimulatedMachine<'_> {
    type Error = Interruption;

    fn node(&mut self) -> &mut Node {
        &mut self.world.running(self.at).node
    }

    fn read(&mut self, now: Now) -> Now {
        let mut reads = Vec::new();
        self.node().reads(now, &mut reads);
        for read in reads {
            let (bytes, received) = self.world.read(self.at, read.connection, read.budget);
            self.node().receive(read.connection, &bytes, received);
        }
        // An injected bug.
        let is_old = self.world.bug == Some(Bug::UseTimeBeforePause);
        if is_old { now } else { self.world.local_time(self.at) }
    }

    fn request_storage(&mut self, step: Step) -> Result<(), Interruption> {
        match step {
            Step::Applied if self.world.has_died() => return Err(Interruption::Died),
            _ if self.world.is_foreign(self.at) => {}
            Step::Processed => self.check_processed()?,
            Step::Applied => self.check_applied()?,
        }
        self.step = step;
        let Process { node, workers } = self.world.running(self.at);
        workers.take(&mut node.storage);
        workers.log_requests.append(&mut node.group.log_requests);
        // Once in each turn: a second exchange would undo the first one.
        if step == Step::Applied {
            self.world.inject_bugs_into_log_queue(self.at);
        }
        self.world.inject_bugs_into_refused_write(self.at);
        Ok(())
    }

    fn start_job(&mut self, job: Job) {
        self.world.start_job(self.at, job);
    }

    fn send(&mut self, _: Now) {
        if self.node().group.replica.expiry.is_log_full {
            let (expected, store) = self.world.oracle.generated();
            expected.record_full_log(store);
        }
        if !self.world.inject_bugs_before_output(self.at, self.step) {
            let (sent, checked) = self.world.send_output(self.at);
            self.violation = self.violation.take().or(checked.err());
            if self.step == Step::Processed && self.world.bug.is_some() {
                self.world.machines[self.at].bug_state.sent_before_commands = sent;
            }
        }
    }

    fn store_identities(&mut self, identities: &BTreeMap<NodeId, MemberIdentity>) -> Result<(), String> {
        let machine = &mut self.world.machines[self.at];
        let mut files = NodeFiles::new(machine.data.file_disk.clone());
        files.write_peers(identities).map_err(|error| error.to_string())
    }

    fn store_successor(&mut self, address: &str) -> bool {
        let disk = self.world.machines[self.at].data.file_disk.clone();
        NodeFiles::new(disk).write_successor(Some(address)).is_ok()
    }

    fn carry_out(&mut self, _: Now, action: Action) {
        let SimulatedMachine { world, at, .. } = self;
        if world.is_dropped_by_bug(*at, &action) {
            return;
        }
        world.trace_line(|| format!("node {at}: {action:?}"));
        match action {
            Action::Connect(connection, address) => world.node_connects(*at, connection, &address),
            Action::EndOutput(connection) => world.end_output(*at, connection),
            Action::Close(connection, output) => world.close(*at, connection, output),
        }
    }

    fn notify(&mut self, notice: Notice) {
        let SimulatedMachine { world, at, violation, .. } = self;
        if !world.is_foreign(*at) {
            *violation = violation.take().or(world.check_alarm(*at, &notice).err());
        }
        world.note_notice(*at, &notice);
        // A disk that cannot keep up with the clients justifies another leader (R36).
        world.must_keep_leader &= !matches!(notice, Notice::TransferBecauseDiskSlow { .. });
        if let Notice::SlowLeaseHolder { node, .. } = notice {
            world.sometimes.slow_holders += 1;
            world.inject_bugs_into_revocation(*at, node);
        }
        world.upgrade_if_rejected(*at, &notice);
        world.trace_line(|| format!("node {at} reports: {notice}"));
    }
}

impl World {
    /// Runs the next turn of a node if it is due.
    pub(crate) fn wake(&mut self, at: usize) -> Checked {
        let machine = &mut self.machines[at];
        if machine.wake_event_at != Some(self.now) {
            // The next turn was moved to an earlier time after this event was queued.
            return Ok(());
        }
        machine.wake_event_at = None;
        if machine.process.is_none() || machine.is_paused {
            return Ok(());
        }
        match machine.turn_at {
            // The turn is not due yet: the event was queued before a restart.
            Some(later) if later > self.now => {
                self.schedule_turn_at(at, later);
                return Ok(());
            }
            _ => machine.turn_at = None,
        }
        machine.has_input = false;
        let began = machine.turn_began.take();
        let now = began.unwrap_or_else(|| self.local_time(at));
        self.select_disk(at);
        self.select_memory(at);
        self.take_reports(at, now);
        self.inject_released_bug_into_turn(at);
        self.inject_bugs_before_turn(at);
        self.inject_script_bugs_before_turn(at);
        self.enable_test_faults(at);
        let votes = self.oracle.vote_count();
        self.with_harmless_entries(at, |world| world.run_turn(at, now))?;
        if self.oracle.vote_count() > votes {
            self.restart_voter(at)?;
        }
        self.inject_bugs_into_capacity(at);
        self.restart_if_due(at)?;
        self.start_worker_steps(at);
        self.schedule_deadline(at)
    }

    /// Passes the reports of the storage workers since the last turn to the node.
    fn take_reports(&mut self, at: usize, now: Now) {
        for report in std::mem::take(&mut self.machines[at].reports) {
            let Some(process) = &mut self.machines[at].process else { return };
            match report {
                Report::Log(report) => process.node.log_report(now, report),
                Report::Job(result) => process.node.job_done(result),
                Report::Snapshot(mut report) => {
                    self.inject_bugs_into_snapshot_report(at, &mut report);
                    let process = self.machines[at].process.as_mut().expect("it is running");
                    process.node.snapshot_report(now, report);
                }
            }
        }
    }

    /// Runs one turn of a node.
    fn run_turn(&mut self, at: usize, now: Now) -> Checked {
        let Machine { process, unwritten_since, .. } = &mut self.machines[at];
        let Some(Process { node, .. }) = process else { return Ok(()) };
        let was_write_blocked = node.storage.write.is_some();
        let held_write = node.group.snapshots.last_held_write().map(|write| write.sequence);
        // While a write is blocked, new commands already get their timestamps. The next write contains them,
        // so its timestamps can be from this whole time.
        let stamped = StampInterval { from: unwritten_since.unwrap_or(self.now), until: self.now };
        *unwritten_since = was_write_blocked.then_some(stamped.from);
        let mut machine = SimulatedMachine {
            world: self,
            at,
            stamped,
            was_write_blocked,
            held_write,
            step: Step::Processed,
            script_steps: 0,
            has_reads: false,
            violation: None,
        };
        match turn::run(&mut machine, now)
            .and_then(|()| machine.violation.map_or(Ok(()), |found| Err(found.into())))
        {
            Err(Interruption::Violation(violation)) => return Err(violation),
            Err(Interruption::Refused) => return self.upgrade_refused(at),
            Err(Interruption::Died) => return self.die(at),
            Ok(()) => {}
        }
        // The next write also contains the entries that this turn has appended after its own.
        let Machine { process, unwritten_since, .. } = &mut self.machines[at];
        if process.as_ref().is_some_and(|it| it.replica().status().last.index > self.oracle.last_written(at))
        {
            unwritten_since.get_or_insert(self.now);
        }
        // While a write is blocked, the node skips the turns of its replica, so requests may exceed their
        // limits.
        if was_write_blocked { Ok(()) } else { self.check_queues(at, self.local_time(at)) }
    }

    pub(crate) fn running(&mut self, at: usize) -> &mut Process {
        self.machines[at].process.as_mut().expect("the node is running")
    }

    /// Passes the results of a turn to the oracle, which checks them. Also counts the rare events in this
    /// turn.
    fn check_turn(
        &mut self,
        at: usize,
        stamped: StampInterval,
        status: &Status,
        held_write: Option<WriteSequence>,
    ) -> Checked {
        let now = self.local_time(at);
        let Machine { process, data, process_number, .. } = &self.machines[at];
        let Some(Process { node, .. }) = process else { return Ok(()) };
        let clock_term = node.group.replica.clock_reading(now).time.map(|(term, _)| term);
        let membership = node.group.replica.membership();
        let (id, process_number) = (data.settings.config.id, *process_number);
        let newest = node.group.snapshots.last_held_write().or(node.storage.write.as_ref());
        let write = newest.filter(|write| Some(write.sequence) != held_write);
        let turn = Turn { at, id, process_number, status: *status, membership, write, stamped, clock_term };
        let events = self.oracle.check_turn(&turn)?;
        check_promotions(&node.group.replica, &turn)?;
        for (batch, reply) in self.oracle.take_executed() {
            batch.commands().for_each(|command| self.history.note_executed(&command, &reply, self.events));
        }
        // With these bugs, the oracle does not see the votes.
        let hides_votes = matches!(self.bug, Some(Bug::AcknowledgeBeforeSync | Bug::SendBeforeRefusedWrite));
        if events.was_elected && !hides_votes {
            self.oracle.check_votes(&turn)?;
        }
        let is_write = write.is_some_and(|write| {
            write.hard_state.is_some() || write.start.is_some() || write.entries.is_some()
        });
        if is_write {
            self.note_idle_write(at);
        }
        if events.is_joint {
            self.note_clocks();
        }
        if events.was_elected {
            self.allow_for_recent_hangs();
        }
        self.check_stable_leader(at, &events)?;
        self.sometimes.note_members(&events);
        self.sometimes.elections += u64::from(events.was_elected);
        self.sometimes.stepped_down += u64::from(events.stepped_down);
        self.sometimes.logs_truncated += u64::from(events.was_truncated);
        self.sometimes.logs_truncated_during_write += u64::from(events.was_truncated_during_write);
        self.sometimes.commits_before_own_disk += u64::from(events.committed_before_own_disk);
        if events.stepped_down {
            self.inject_bugs_at_step_down(at);
        }
        self.trace.add_event(&[at as u64, status.term.0, status.last.index.0, status.commit.0]);
        if self.traced_status.get(&at) != Some(status) {
            self.trace_line(|| format!("node {at}: {}", trace_text::status(status)));
            if self.trace.is_recorded() {
                self.traced_status.insert(at, *status);
            }
        }
        Ok(())
    }

    /// Checks the messages of the consensus core before they are sent.
    fn check_messages(&mut self, at: usize) -> Checked {
        let Some(process) = &mut self.machines[at].process else { return Ok(()) };
        if let Some((from, reason)) = process.node.group.output.invalid.first() {
            return fail("S25", format!("node {at} rejects a message of {from:?}: {reason}"));
        }
        let envelopes = std::mem::take(&mut process.node.group.output.peers);
        for envelope in &envelopes {
            let to = usize::from(envelope.to.0);
            self.check_disks(at)?;
            self.oracle.check_message(at, to, envelope)?;
            self.check_message_size(at, envelope)?;
            self.note_transfer((at, to), envelope);
            self.note_message(at, to, envelope);
            self.note_sent_entries(to, envelope);
            self.trace_line(|| format!("{at} -> {to}   {}", trace_text::message(envelope)));
        }
        self.machines[at].process.as_mut().expect("it is running").node.group.output.peers = envelopes;
        Ok(())
    }

    /// D5: a node with a failed disk sends nothing.
    fn check_disks(&self, at: usize) -> Checked {
        let data = &self.machines[at].data;
        if data.log_disk.has_failed() || data.snapshot_disk.has_failed() {
            return fail("D5", format!("node {at} sends a message after a disk error"));
        }
        Ok(())
    }

    /// Sends the output of a node on its connections to clients and other nodes. With an injected bug,
    /// returns what was sent to other nodes, which `SendOutputAgain` and `SendOutputOnce` need later in the
    /// turn. Also returns the result of checking the replies.
    fn send_output(&mut self, at: usize) -> (Vec<(ConnectionId, Vec<u8>)>, Checked) {
        let Machine { process, wires, .. } = &mut self.machines[at];
        let node = &mut process.as_mut().expect("the node is running").node;
        // All output is collected before it is sent, because an injected bug can exchange the replies.
        let (mut replies, mut messages) = (Vec::new(), Vec::new());
        let mut unsent = Vec::new();
        node.take_unsent(&mut unsent);
        // A leader writes to another shard before it connects. That is sent when the connection is open.
        unsent
            .retain(|connection| wires.contains_key(connection) || !node.ports.shards.contains(*connection));
        for connection in unsent {
            let mut bytes = Vec::new();
            loop {
                let output = node.output(connection);
                let count = output.len();
                if count == 0 {
                    break;
                }
                bytes.extend_from_slice(output);
                node.mark_sent(connection, count);
            }
            let is_client = node.is_client(connection);
            if is_client { replies.push((connection, bytes)) } else { messages.push((connection, bytes)) }
        }
        let checked = replies.iter().try_for_each(|(_, bytes)| self.check_hidden_failure(at, bytes));
        self.inject_bugs_into_replies(&mut replies);
        let sent = if self.bug.is_some() { messages.clone() } else { Vec::new() };
        for (connection, bytes) in messages {
            self.send(at, connection, bytes);
        }
        for (connection, bytes) in replies {
            self.send(at, connection, bytes);
        }
        (sent, checked)
    }

    /// Schedules the next turn of a node at its deadline. B6: turns must not be due immediately forever.
    fn schedule_deadline(&mut self, at: usize) -> Checked {
        let now = self.local_time(at);
        let machine = &mut self.machines[at];
        let Some(process) = &machine.process else { return Ok(()) };
        let Some(deadline) = process.node.deadline(now.monotonic) else { return Ok(()) };
        let status = process.replica().status();
        // A backlog of committed entries can have any length.
        let is_catching_up = std::mem::replace(&mut machine.last_applied, status.applied) < status.applied
            && status.applied < status.commit;
        if deadline > now.monotonic {
            machine.busy_turns = 0;
        } else if !is_catching_up {
            machine.busy_turns += 1;
        }
        if machine.busy_turns > BUSY_TURNS_MAX {
            return fail("B6", format!("the next turn of node {at} is always due immediately"));
        }
        // While a write is blocked, the next report of the log worker causes the next turn.
        if process.is_write_blocked() || self.bug == Some(Bug::IgnoreTimers) {
            return Ok(());
        }
        let true_time = Span(deadline.0.saturating_mul(1_000).div_ceil(machine.rate));
        let moment = machine.started + machine.clock_stopped + true_time;
        self.schedule_turn_at(at, moment.max(self.now + Span(1)));
        Ok(())
    }
}
