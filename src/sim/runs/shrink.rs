//! Reduces a failing run, so that its trace is easier to understand.
//!
//! The search tries to remove kinds of faults, single fault injections, nodes, clients, requests and events.
//! It keeps a change if the smaller run violates the same invariant and has no more events than the first
//! one. A run with fewer nodes or clients is a different one, so a few neighbouring seeds are tried as well.
//! The search is deterministic, and its number of attempts is limited.
//!
//! The caller executes the runs. A failed assertion in a node ends the process, so each attempt may need a
//! process of its own.

use super::options::RunOptions;
use crate::failures::fault::Fault;
use crate::reports::trace::RunSize;

/// The failure of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunFailure {
    /// The id of the violated invariant.
    pub id: String,
    /// The size of the run when it failed.
    pub size: RunSize,
}

/// The options of a failing run, and its failure.
pub type FailingRun = (RunOptions, RunFailure);

/// The number of seeds that are tried for each smaller number of nodes or clients.
const SEEDS: u64 = 6;

/// The state of the search.
struct Search<'a> {
    /// The options of the smallest failing run so far.
    options: RunOptions,
    /// The failure of that run.
    failure: RunFailure,
    /// The number of events in the original run. Runs with more events are rejected.
    events_max: u64,
    attempts_left: u64,
    run: &'a mut dyn FnMut(&RunOptions) -> Option<RunFailure>,
}

/// Searches for a smaller run with the same failure. `run` executes a run and returns its failure. `attempts`
/// is the maximum number of runs.
pub fn shrink(
    failing: FailingRun,
    attempts: u64,
    run: &mut dyn FnMut(&RunOptions) -> Option<RunFailure>,
) -> FailingRun {
    let (mut options, failure) = failing;
    // Lists the faults that the seed has chosen, so that single ones can be removed.
    options.faults.get_or_insert_with(|| failure.size.faults.clone());
    options.injections.get_or_insert_with(|| (0..failure.size.injections).collect());
    let events_max = failure.size.events;
    let mut search = Search { options, failure, events_max, attempts_left: attempts, run };
    loop {
        let before = search.options.clone();
        search.fewer_injections();
        search.fewer_faults();
        search.fewer_nodes();
        search.fewer_clients();
        search.fewer_operations();
        search.shorter_fault_phase();
        if search.options == before || search.attempts_left == 0 {
            return (search.options, search.failure);
        }
    }
}

impl Search<'_> {
    /// Runs the simulation with changed options, and keeps them if the run fails in the same way. Returns
    /// whether it does.
    fn attempt(&mut self, change: impl FnOnce(&mut RunOptions)) -> bool {
        let mut options = self.options.clone();
        change(&mut options);
        if self.attempts_left == 0 || options == self.options {
            return false;
        }
        self.attempts_left -= 1;
        let Some(failure) = (self.run)(&options) else { return false };
        let is_kept = failure.id == self.failure.id && failure.size.events <= self.events_max;
        if is_kept {
            (self.options, self.failure) = (options, failure);
        }
        is_kept
    }

    /// Like [`Search::attempt`]. If that fails, tries neighbouring seeds, which have different faults.
    fn attempt_seeds(&mut self, change: impl Fn(&mut RunOptions)) -> bool {
        let first = self.options.seed;
        self.attempt(&change)
            || (1..SEEDS).any(|step| {
                self.attempt(|options| {
                    change(options);
                    options.seed = first + step;
                })
            })
    }

    fn fewer_faults(&mut self) {
        let list = |options: &RunOptions| options.faults.clone().unwrap_or_default();
        self.fewer(list, |options, faults: Vec<Fault>| options.faults = Some(faults));
    }

    fn fewer_injections(&mut self) {
        let list = |options: &RunOptions| options.injections.clone().unwrap_or_default();
        self.fewer(list, |options, injections: Vec<u64>| options.injections = Some(injections));
    }

    /// Shortens a list in the options, which `list` returns and `set` replaces. Tries to remove the whole
    /// list, then halves, then quarters, and finally single elements.
    fn fewer<T: Clone>(
        &mut self,
        list: impl Fn(&RunOptions) -> Vec<T>,
        set: impl Fn(&mut RunOptions, Vec<T>),
    ) {
        let mut length = list(&self.options).len();
        while length > 0 {
            let mut from = 0;
            while from < list(&self.options).len() {
                let mut rest = list(&self.options);
                rest.drain(from..(from + length).min(rest.len()));
                if !self.attempt(|options| set(options, rest)) {
                    from += length;
                }
            }
            length /= 2;
        }
    }

    /// Finds the smallest number of nodes with which a run fails in the same way.
    fn fewer_nodes(&mut self) {
        let nodes = self.failure.size.nodes;
        let _ = (1..nodes).any(|fewer| self.attempt_seeds(|options| options.nodes = Some(fewer)));
    }

    /// Like [`Search::fewer_nodes`], for clients.
    fn fewer_clients(&mut self) {
        let clients = self.failure.size.clients;
        let _ = (1..clients).any(|fewer| self.attempt_seeds(|options| options.clients = Some(fewer)));
    }

    /// Reduces the number of requests, first by half, then in smaller steps.
    fn fewer_operations(&mut self) {
        let mut step = self.failure.size.operations.div_ceil(2);
        while step > 0 {
            let fewer = self.failure.size.operations.saturating_sub(step);
            if !self.attempt(|options| options.operations = Some(fewer)) {
                step /= 2;
            }
        }
    }

    /// Like [`Search::fewer_operations`], for the number of events before the faults stop.
    fn shorter_fault_phase(&mut self) {
        let mut step = self.failure.size.events.div_ceil(2);
        // A smaller step is not worth a run.
        while step > 50 {
            let fewer = self.options.events.unwrap_or(self.failure.size.events).saturating_sub(step);
            if !self.attempt(|options| options.events = Some(fewer)) {
                step /= 2;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if there are at least two nodes, and the fault injections include 3 and 17.
    fn run(options: &RunOptions) -> Option<RunFailure> {
        let injections = options.injections.as_ref()?;
        let is_enough =
            injections.contains(&3) && injections.contains(&17) && options.nodes.unwrap_or(5) >= 2;
        is_enough.then(|| RunFailure { id: "S1".to_owned(), size: size(options) })
    }

    fn size(options: &RunOptions) -> RunSize {
        RunSize {
            nodes: options.nodes.unwrap_or(5),
            clients: options.clients.unwrap_or(8),
            operations: options.operations.unwrap_or(100),
            events: options.events.unwrap_or(10_000),
            faults: options.faults.clone().unwrap_or_else(|| vec![Fault::Crash, Fault::Partition]),
            injections: 40,
        }
    }

    #[test]
    fn unnecessary_parts_are_removed() {
        let options = RunOptions { seed: 7, ..RunOptions::default() };
        let failure = RunFailure { id: "S1".to_owned(), size: size(&options) };
        let (small, failure) = shrink((options, failure), 1_000, &mut run);
        assert_eq!(small.injections, Some(vec![3, 17]));
        assert_eq!((small.nodes, small.clients, small.operations), (Some(2), Some(1), Some(0)));
        assert_eq!(small.faults, Some(Vec::new()));
        assert!(failure.size.events <= 100, "{failure:?}");
    }

    #[test]
    fn attempts_are_limited_and_other_violations_are_ignored() {
        let options = RunOptions::default();
        let failure = RunFailure { id: "S1".to_owned(), size: size(&options) };
        let mut attempts = 0;
        let (_, kept) = shrink((options, failure.clone()), 25, &mut |options| {
            attempts += 1;
            Some(RunFailure { id: "S2".to_owned(), size: size(options) })
        });
        assert_eq!((attempts, kept), (25, failure));
    }
}
