//! Shows how far the moves are, and how long they will take.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use quorate_commands::ShardCounts;
use quorate_console::{show_progress, show_seconds};
use quorate_store::shards::Shard;

/// The interval between two lines if stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The progress of one wait.
pub(super) struct Progress {
    start: Instant,
    last_line: Instant,
    /// The largest number of slots that were in the plans.
    slots: usize,
    /// The most work that has remained; see [`remaining_work`].
    work: u64,
}

/// Prints a line about a step to stderr.
pub(super) fn note(line: &str) {
    show_progress("");
    // A closed pipe must not end the work, or leave the nodes of a demo behind.
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// The slots in the plans, and the work for them in thousandths of a slot.
fn remaining_work(states: &[&Shard]) -> (usize, u64) {
    let counts = || states.iter().map(|state| ShardCounts::of(state));
    let slots: usize = counts().map(|it| it.planned).sum();
    let copied: u64 = counts().map(|it| it.arriving as u64 * u64::from(it.progress)).sum();
    (slots, (slots as u64 * 1_000).saturating_sub(copied))
}

impl Progress {
    pub(super) fn new() -> Progress {
        Progress { start: Instant::now(), last_line: Instant::now(), slots: 0, work: 0 }
    }

    /// `awaited` is shown if no slots are moving.
    pub(super) fn show(&mut self, states: &[&Shard], awaited: &str) {
        let (slots, work) = remaining_work(states);
        (self.slots, self.work) = (self.slots.max(slots), self.work.max(work));
        let line =
            if slots == 0 { format!("waiting: {awaited}") } else { self.line(work, self.start.elapsed()) };
        // A longer line could not be overwritten.
        show_progress(&line.chars().take(79).collect::<String>());
        if !std::io::stderr().is_terminal() && self.last_line.elapsed() >= LINE_INTERVAL {
            self.last_line = Instant::now();
            note(&line);
        }
    }

    fn line(&self, work: u64, elapsed: Duration) -> String {
        let (done, all) = (self.work - work, (self.slots as u64 * 1_000).max(1));
        let line = format!("moving {} slots: {}%", self.slots, (all - work) * 100 / all);
        if done == 0 || elapsed < Duration::from_secs(1) {
            return line;
        }
        let seconds = elapsed.mul_f64(work as f64 / done as f64).as_secs() + 1;
        format!("{line}, about {} left", show_seconds(seconds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remaining_time_follows_from_the_work_that_this_command_has_seen() {
        // Half of the work was done before the command began.
        let progress = Progress { slots: 100, work: 50_000, ..Progress::new() };
        assert_eq!(progress.line(50_000, Duration::from_secs(9)), "moving 100 slots: 50%");
        assert_eq!(
            progress.line(40_000, Duration::from_secs(20)),
            "moving 100 slots: 60%, about 1m 21s left"
        );
    }
}
