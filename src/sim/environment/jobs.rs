//! The jobs of simulated nodes: large commands, and the encoding of long replies.

use quorate_base::time::Span;
use quorate_group::Job;

use super::events::{Event, Report};
use super::world::World;
use crate::bugs::bug::Bug;
use crate::runs::settings::up_to;

/// The longest duration of most jobs.
const USUAL_DURATION: Span = Span::milliseconds(20);

/// How many of 1,000 jobs take longer, so that leaders change and requests would time out meanwhile.
const LONG_JOBS: u64 = 10;

impl World {
    /// Chooses how long a job takes. [`World::job_done`] executes it when that time has passed.
    pub(crate) fn start_job(&mut self, at: usize, job: Job) {
        let is_long = self.prng.chance(LONG_JOBS);
        let duration = if is_long { self.long_duration() } else { up_to(&mut self.prng, USUAL_DURATION) };
        let machine = &mut self.machines[at];
        let number = machine.jobs.last_key_value().map_or(0, |(last, _)| last + 1);
        machine.jobs.insert(number, job);
        let event = Event::JobDone(at, machine.process_number, number);
        self.sometimes.jobs += 1;
        self.enqueue(duration, event);
    }

    /// Executes a job, and passes its result to the node.
    pub(crate) fn job_done(&mut self, at: usize, process_number: u64, number: u64) {
        if self.can_end_step(at, process_number, Event::JobDone(at, process_number, number))
            && let Some(result) = self.machines[at].jobs.remove(&number).and_then(Job::run)
            && self.bug != Some(Bug::LoseJob)
        {
            self.report(at, Report::Job(result));
        }
    }
}
