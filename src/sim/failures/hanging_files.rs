//! Calls on files that hang, and the check that the other nodes go on (L20).

use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};

use crate::environment::events::Event;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings, up_to};

/// Together with the seed of a run, this decides whether it has this fault.
const HANGS_SEED: u64 = 0x4A26;

/// L20: the time in which another node must lead and commit.
const TAKEOVER_TIME: Span = ELECTION_TIMEOUT.times(10);

/// How often a hang is checked.
const INTERVAL: Span = ELECTION_TIMEOUT.divided(3);

/// Whose calls hang.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Caller {
    /// The node thread writes the journal or a log line during a command, so the heartbeat thread has its
    /// connections.
    Execution,
    /// The node thread writes a log line or measures the disk at another time.
    NodeThread,
    LogWorker,
    SnapshotWorker,
    BothWorkers,
}

/// The last hang of a machine.
pub(crate) struct Hang {
    caller: Caller,
    process_number: u64,
    since: Instant,
    until: Instant,
    is_over: bool,
    /// The steps of the workers that wait for its end.
    steps: Vec<Event>,
    /// Since when the node has been unable to store entries, until another one is seen to lead.
    awaits_takeover: Option<Instant>,
}

impl Settings {
    /// Adds this fault to some runs, unless their leader must not change.
    pub(crate) fn choose_hanging_files(&mut self, options: &RunOptions) {
        if options.bug.is_none() && options.faults.is_none() && !self.is_fast && !self.has_long_commands {
            let weight = Prng::new(options.seed ^ HANGS_SEED).pick(&[0, 0, 1, 1, 3]);
            self.injected_faults.extend(std::iter::repeat_n(Fault::HangFiles, weight));
        }
    }
}

impl World {
    /// Lets the calls of one thread of a node hang for a while.
    pub(crate) fn hang_files(&mut self, at: usize) {
        use Caller::{BothWorkers, Execution, LogWorker, NodeThread, SnapshotWorker};
        let machine = &self.machines[at];
        if machine.process.is_none() || machine.is_paused || self.hangs.get(&at).is_some_and(|it| !it.is_over)
        {
            return;
        }
        let process_number = machine.process_number;
        let caller =
            self.prng.pick(&[Execution, Execution, NodeThread, LogWorker, SnapshotWorker, BothWorkers]);
        let is_long = self.settings.hides_failures || self.prng.chance(200);
        let until = self.now + up_to(&mut self.prng, ELECTION_TIMEOUT.times(if is_long { 40 } else { 4 }));
        self.trace_line(|| format!("the files of node {at} hang for {caller:?} until {until:?}"));
        match caller {
            Execution => self.begin_execution(at),
            NodeThread => (self.machines[at].is_paused, self.machines[at].paused_at) = (true, self.now),
            LogWorker | SnapshotWorker | BothWorkers => {}
        }
        let awaits_takeover = self.machines[at].is_paused.then_some(self.now);
        if awaits_takeover.is_some() {
            self.coverage.note(Fault::HangFiles);
        }
        let since = self.now;
        let hang =
            Hang { caller, process_number, since, until, is_over: false, steps: Vec::new(), awaits_takeover };
        self.hangs.insert(at, hang);
        self.enqueue(INTERVAL, Event::CheckHang(at));
    }

    fn hanging_caller(&self, at: usize) -> Option<Caller> {
        let (hang, machine) = (self.hangs.get(&at)?, &self.machines[at]);
        let is_same_process = machine.process.is_some() && machine.process_number == hang.process_number;
        (is_same_process && !hang.is_over).then_some(hang.caller)
    }

    /// Whether the node thread is in a call that hangs.
    pub(crate) fn waits_for_file(&self, at: usize) -> bool {
        matches!(self.hanging_caller(at), Some(Caller::Execution | Caller::NodeThread))
    }

    pub(crate) fn has_hanging_files(&self) -> bool {
        self.hangs.values().any(|hang| !hang.is_over)
    }

    /// Whether requests at this node may have waited for a call that hangs.
    pub(crate) fn has_hung_recently(&self, at: usize) -> bool {
        self.hangs.get(&at).is_some_and(|hang| self.now < hang.until + self.settings.request_timeout)
    }

    /// Called when a node is elected. A node whose thread has just hung may have its cluster time from a
    /// message that has waited meanwhile, and passes that on as a leader or with its vote.
    pub(crate) fn allow_for_recent_hangs(&mut self) {
        let recent = self.hangs.iter().filter(|(at, hang)| {
            hang.is_over
                && matches!(hang.caller, Caller::Execution | Caller::NodeThread)
                && hang.process_number == self.machines[**at].process_number
                && self.has_hung_recently(**at)
        });
        let longest = recent.map(|(_, hang)| hang.until.min(self.now) - hang.since).max();

        if longest.is_some_and(|delay| self.oracle.allow_message_delay(self.now, delay)) {
            self.coverage.excuse(Excuse::ElectedAfterHang);
        }
    }

    /// Keeps the step of a worker whose calls hang. Otherwise returns it.
    pub(crate) fn unless_hanging(&mut self, at: usize, step: Event) -> Option<Event> {
        let is_write = match (&step, self.hanging_caller(at)) {
            (Event::LogStepDone(..), Some(Caller::LogWorker | Caller::BothWorkers)) => {
                self.running(at).workers.log.has_writes()
            }
            (Event::SnapshotStepDone(..), Some(Caller::SnapshotWorker | Caller::BothWorkers)) => false,
            _ => return Some(step),
        };
        self.coverage.note(Fault::HangFiles);
        let hang = self.hangs.get_mut(&at).expect("it has a caller");
        hang.awaits_takeover = hang.awaits_takeover.or(is_write.then_some(self.now));
        hang.steps.push(step);
        None
    }

    /// Ends a hang if that is due. L20: if it is the only fault, another node must lead in time.
    pub(crate) fn check_hang(&mut self, at: usize) -> Checked {
        let is_replaced = (0..self.machines.len()).any(|other| other != at && self.leads_and_commits(other));
        let has_ended = self.faults_stopped || self.hanging_caller(at).is_none();
        let hang = self.hangs.get_mut(&at).expect("it has queued this event");
        if has_ended || hang.until <= self.now {
            self.end_hang(at);
            return Ok(());
        }
        hang.awaits_takeover.take_if(|_| is_replaced);
        if self.settings.hides_failures
            && hang.awaits_takeover.is_some_and(|it| self.now - it > TAKEOVER_TIME)
        {
            return fail(
                "L20",
                format!("the files of node {at} hang ({:?}), and no other node leads", hang.caller),
            );
        }
        self.enqueue(INTERVAL, Event::CheckHang(at));
        Ok(())
    }

    /// Whether a node leads, and has committed an entry of its term.
    fn leads_and_commits(&self, at: usize) -> bool {
        let process = self.machines[at].process.as_ref().filter(|_| self.leads(at));
        process.is_some_and(|it| self.oracle.last_committed_term() == Some(it.replica().status().term))
    }

    fn end_hang(&mut self, at: usize) {
        if self.waits_for_file(at) {
            self.resume(at, self.machines[at].process_number);
        }
        let hang = self.hangs.get_mut(&at).expect("it has begun");
        hang.is_over = true;
        for step in std::mem::take(&mut hang.steps) {
            self.enqueue(Span(0), step);
        }
    }
}
