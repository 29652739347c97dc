//! Commands with bugs, which change the state of one node or panic, and the checks that the cluster repairs
//! itself (C21, C22, L11).
//!
//! The model must know in advance whether an entry will be skipped. So an entry panics either on all nodes,
//! or on a set of nodes that is fixed for the run and leaves out a member. Those panics stand for
//! a lack of memory. It ends when the members change so that all of them would panic.

use std::collections::BTreeSet;

use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};
use quorate_commands::{Batch, Condition};
use quorate_group::peers::PeerMessage;
use quorate_group::recovery::journal::FATAL_ENTRY;
use quorate_group::{ClientBatch, Incident, Notice, Requester, test_faults};
use quorate_raft::Index;
use quorate_store::{Rule, Store};

use crate::bugs::bug::Bug;
use crate::environment::events::Event;
use crate::environment::machine::Process;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;
use crate::runs::options::RunOptions;
use crate::runs::settings::Settings;

/// Together with the seed of a run, this decides whether it has these faults.
const BROKEN_COMMANDS_SEED: u64 = 0xB406;

/// The maximum number of these faults in a run. Each stops the cluster for a while.
const INJECTIONS_MAX: u64 = 4;

/// What was injected in a run.
#[derive(Debug, Default)]
pub(crate) struct BrokenCommands {
    pub(crate) injections: u64,
    /// The nodes whose stores or snapshots may be wrong.
    pub(crate) changed: BTreeSet<usize>,
    /// Whether a wrong state may win: a snapshot has copied it, or an administrator has found no right one.
    pub(crate) may_be_wrong: bool,
    /// Whether entries no longer panic on some nodes.
    pub(crate) has_enough_memory: bool,
    /// When an administrator looks at the halted nodes.
    pub(crate) next_visit: Option<Instant>,
}

impl Settings {
    /// Adds these faults to some runs, and tunes the bugs about them.
    pub(crate) fn choose_broken_commands(&mut self, options: &RunOptions) {
        let mut prng = Prng::new(options.seed ^ BROKEN_COMMANDS_SEED);
        let is_possible = options.faults.is_none() && !self.is_fast && !self.hides_failures;
        let faults: &[Fault] = match options.bug {
            Some(bug) if bug.is_about_digests() => &[Fault::ChangeState],
            Some(Bug::SkipWithoutAllVoters | Bug::CountSlowNodeAsFailed | Bug::KeepLeadAfterPanic) => {
                &[Fault::PanicOnSome, Fault::PanicOnSome, Fault::Isolate]
            }
            Some(Bug::HidePanic) => &[Fault::PanicOnAll],
            None if is_possible && prng.chance(250) => prng.pick(&[
                &[Fault::ChangeState][..],
                &[Fault::ChangeState, Fault::PanicOnAll],
                &[Fault::PanicOnSome],
                &[Fault::PanicOnSome, Fault::PanicOnAll],
                &[Fault::PanicOnAll],
                &[Fault::ChangeState, Fault::PanicOnSome],
            ]),
            _ => &[],
        };
        if options.bug.is_some() && !faults.is_empty() {
            self.limit_to(&[]);
        }
        self.injected_faults.extend(faults.repeat(if options.bug.is_some() { 1 } else { 2 }));
        if self.injected_faults.contains(&Fault::PanicOnSome) {
            let spared = prng.below(self.nodes.into());
            let is_affected = |node: &u16| u64::from(*node) != spared && prng.chance(700);
            self.panicking_nodes = (0..self.nodes).filter(is_affected).collect();
        }
    }
}

impl Bug {
    fn is_about_digests(self) -> bool {
        (Bug::LoseStateReports..=Bug::IgnoreRepairRequest).contains(&self)
    }
}

impl World {
    /// Injects one of these faults at a node.
    pub(crate) fn break_command(&mut self, fault: Fault, at: usize) {
        let (now, is_read, number) = (self.local_time(at), self.prng.chance(200), self.prng.next_u64());
        let machine = &mut self.machines[at];
        let is_possible = !machine.is_paused && self.broken.injections < INJECTIONS_MAX;
        let Some(node) = machine.process.as_mut().filter(|_| is_possible).map(|it| &mut it.node) else {
            return;
        };
        if !node.group.replica.store().version().has(Rule::SkippedEntries) {
            return self.coverage.excuse(Excuse::OlderVersion);
        }
        self.broken.injections += 1;
        if fault == Fault::ChangeState {
            test_faults::corrupt(&mut node.group.replica.store, number);
            self.broken.changed.insert(at);
            return self.coverage.note(fault);
        }
        let some: Vec<String> = self.settings.panicking_nodes.iter().map(u16::to_string).collect();
        let nodes = if fault == Fault::PanicOnAll { "all".to_owned() } else { some.join(",") };
        // A leader refuses a request that it has seen skipped, so each has another key.
        let key = format!("test:panic:{nodes}:{}", "x".repeat(usize::try_from(number % 20).unwrap_or(0) + 1));
        let batch = ClientBatch::new(Batch::one(&[if is_read { "get" } else { "incr" }, &key]));
        node.group.request(now, Requester::Nobody, batch, &mut node.peers);
        // The deferred commands of idle workers get their timestamps now, too.
        self.machines[at].unwritten_since.get_or_insert(self.now);
        self.schedule_turn(at);
    }

    /// Whether any of these faults was injected. Repairs need snapshots, restarts and elections.
    pub(crate) fn has_broken_commands(&self) -> bool {
        self.broken.injections > 0
    }

    /// The digest that the oracle is to check: the right one, if the node has a reason to have another.
    pub(crate) fn excused_digest(&self, at: usize, applied: Index, digest: u64, has_failed: bool) -> u64 {
        // Only the store of the oracle has these bugs. If the nodes had them, the digests would be equal.
        let is_shared =
            self.bug.is_some_and(|bug| (Bug::ForgetAcknowledgement..=Bug::StartTooLate).contains(&bug));
        let is_excused = has_failed || is_shared || self.broken.changed.contains(&at);
        self.oracle.digest_at(applied).filter(|_| is_excused).unwrap_or(digest)
    }

    /// Called when a node has received a snapshot.
    pub(crate) fn note_received_state(&mut self, at: usize, last: Index, store: &Store) {
        // After `SCRIPT FLUSH`, a changed store can have the right digest until it stores the next script.
        let is_suspect = self.broken.may_be_wrong || self.oracle.digest_at(last) != Some(store.digest());
        let sender = self.machines[at].process.as_ref().and_then(|it| it.replica().status().leader);
        let may_be_hidden = sender.is_some_and(|id| self.broken.changed.contains(&id.0.into()))
            && self.oracle.successful_commands().contains("script|flush");
        if may_be_hidden || !self.broken.changed.is_empty() && is_suspect {
            self.broken.changed.insert(at);
            self.broken.may_be_wrong = true;
        }
    }

    pub(crate) fn has_right_state(&self, at: usize) -> bool {
        let replica = self.machines[at].process.as_ref().map(Process::replica);
        replica.is_some_and(|it| self.oracle.digest_at(it.status().applied) == Some(it.store().digest()))
    }

    /// Whether a checkpoint of a node is wrong. Its state may be right again, after `SCRIPT FLUSH`.
    fn has_wrong_checkpoint(&self, at: usize) -> bool {
        let mut checkpoints = self.machines[at].process.iter().flat_map(|it| it.replica().checkpoints());
        checkpoints.any(|it| self.oracle.digest_at(it.index).is_some_and(|right| right != it.digest))
    }

    /// Whether the right state must win. With changes of the membership, a wrong node can be a majority.
    pub(crate) fn must_end_right(&self) -> bool {
        // `SCRIPT FLUSH` removes what distinguishes the changed stores, so they can form a majority, too.
        let may_agree = 2 * self.broken.changed.len() > self.machines.len()
            && self.oracle.successful_commands().contains("script|flush");
        self.broken.changed.is_empty()
            || !self.broken.may_be_wrong
                && !may_agree
                && !self.settings.changes_members()
                && self.settings.nodes > 1
    }

    /// C21: checks that an alarm has a reason.
    pub(crate) fn check_alarm(&mut self, at: usize, notice: &Notice) -> Checked {
        if let Notice::Incident(Incident::EntryFailed { index, .. }) = notice {
            match self.oracle.committed_update(index.0) {
                None => self.coverage.note(Fault::PanicOnAll),
                Some(_) if !self.deaths.has_less_memory => self.coverage.note(Fault::PanicOnSome),
                Some(_) => {}
            }
        }
        let (is_justified, counter) = match notice {
            Notice::Disputed { .. } => (!self.broken.changed.is_empty(), &mut self.sometimes.states_disputed),
            Notice::Diverged { .. } => {
                let was_wrong = !self.has_right_state(at) || self.has_wrong_checkpoint(at);
                (was_wrong || !self.must_end_right(), &mut self.sometimes.states_diverged)
            }
            Notice::Incident(Incident::EntryFailed { cause, .. } | Incident::RequestFailed { cause, .. }) => {
                (cause == test_faults::CAUSE || cause == FATAL_ENTRY, &mut self.sometimes.commands_panicked)
            }
            Notice::Incident(Incident::EntrySkipped { .. }) => (true, &mut self.sometimes.entries_skipped),
            Notice::Incident(Incident::Repaired { .. }) => (true, &mut self.sometimes.states_repaired),
            _ => return Ok(()),
        };
        *counter += 1;
        if is_justified { Ok(()) } else { fail("C21", format!("node {at} reports: {notice}")) }
    }

    /// Restarts a node that asks for it.
    pub(crate) fn restart_if_due(&mut self, at: usize) -> Checked {
        let now = self.local_time(at).monotonic;
        let process = self.machines[at].process.as_ref();
        if process.is_none_or(|process| process.node.group.integrity.due_restart(now).is_none()) {
            return Ok(());
        }
        self.kill(at, None)?;
        self.enqueue(Span(0), Event::Start(at));
        Ok(())
    }

    /// L11: whether the members among these nodes use their stores, and have the same, right state.
    pub(crate) fn are_repaired(&self, nodes: &[usize]) -> bool {
        if !self.has_broken_commands() {
            return true;
        }
        let members = self.members_among(nodes);
        let state = |at: &usize| {
            let replica = self.machines[*at].process.as_ref()?.replica();
            let is_acceptable = self.has_right_state(*at) || !self.must_end_right();
            (replica.condition() == Condition::Serving && is_acceptable).then(|| replica.store().digest())
        };
        members.iter().all(|at| state(at).is_some() && state(at) == state(&members[0]))
    }

    /// Counts a run in which L11 has accepted a wrong state.
    pub(crate) fn excuse_wrong_state(&mut self, nodes: &[usize]) {
        if !self.must_end_right() && self.members_among(nodes).iter().any(|at| !self.has_right_state(*at)) {
            self.coverage.excuse(Excuse::WrongDataWins);
        }
    }
}

/// Injects bugs into a report that arrives at a node. Returns whether the node handles the message.
pub(crate) fn inject_into_report(bug: Bug, message: &mut PeerMessage) -> bool {
    let PeerMessage::State(report) = message else { return true };
    match bug {
        Bug::LoseStateReports => return false,
        Bug::CompareOtherEntries => report.checkpoints.iter_mut().for_each(|it| it.index = it.index.next()),
        Bug::ConfirmOwnDigest => report.confirmed = report.checkpoints.last().copied(),
        Bug::TrustOtherNode => report.is_trusted = true,
        Bug::IgnoreRepairRequest => report.wants_snapshot = false,
        Bug::SkipWithoutAllVoters => report.may_skip = true,
        Bug::CountSlowNodeAsFailed if report.condition == Condition::Serving => {
            (report.condition, report.applied) = (Condition::Failed, Index(0));
        }
        Bug::KeepLeadAfterPanic if report.condition == Condition::Serving => report.applied = Index(0),
        Bug::HidePanic => report.condition = Condition::Serving,
        _ => {}
    }
    true
}
