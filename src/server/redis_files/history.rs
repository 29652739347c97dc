//! The earlier numbers of the note, which show whether one state of a data directory precedes another.
//!
//! Each run of a node counts up from a random number. The file has a fixed name, so a folder into which
//! several copies were unpacked has the history of the last one.

use std::fmt;
use std::ops::RangeInclusive;

/// Earlier runs are forgotten, so that the file fits into one block.
const RUNS_MAX: usize = 100;

/// The content of the file.
#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct History {
    /// The line of a description that changes with a copy of the volume, as of the last start.
    volume: String,
    /// The numbers of each run, oldest first.
    runs: Vec<RangeInclusive<u64>>,
}

pub(super) fn parse_number(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

impl History {
    /// Leaves out damaged lines: a shorter history accepts fewer mixtures.
    pub(super) fn parse(text: &str) -> History {
        let parse_run = |line: &str| {
            let (first, last) = line.split_once(' ')?;
            Some(parse_number(first)?..=parse_number(last)?)
        };

        let mut lines = text.lines();
        let volume = lines.next().unwrap_or_default().to_owned();
        History { volume, runs: lines.filter_map(parse_run).collect() }
    }

    /// The number of the present state.
    pub(super) fn last(&self) -> Option<u64> {
        self.runs.last().map(|run| *run.end())
    }

    /// Whether the present state has come from the one with this number, or is that one.
    pub(super) fn contains(&self, number: u64) -> bool {
        self.runs.iter().any(|run| run.contains(&number))
    }

    /// Begins a run in a directory that has the number `found`. `has_stopped`: its last stop was clean.
    pub(super) fn begin_run(&mut self, found: Option<u64>, has_stopped: bool, volume: String, first: u64) {
        // Release 0.7.0 has numbers, but no history.
        let unknown = found.filter(|_| found != self.last());
        self.runs.extend(unknown.map(|number| number..=number));

        // If this is a copy of a running node, the original may have more writes under the same number.
        if !has_stopped
            && self.volume != volume
            && let Some(run) = self.runs.last_mut()
        {
            *run = *run.start()..=run.end().saturating_sub(1);
        }

        self.volume = volume;
        self.runs.push(first..=first);
        self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX));
    }

    /// Continues the last run after the number `found`. Returns `false` if the run does not end with it.
    pub(super) fn continue_run(&mut self, found: Option<u64>) -> bool {
        let Some(run) = self.runs.last_mut().filter(|run| Some(*run.end()) == found) else { return false };
        *run = *run.start()..=run.end().wrapping_add(1);
        true
    }
}

impl fmt::Display for History {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}", self.volume)?;
        self.runs.iter().try_for_each(|run| writeln!(out, "{:016x} {:016x}", run.start(), run.end()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_a_running_node_does_not_continue_the_last_number_of_its_original() {
        for (has_stopped, volume, continues) in
            [(true, "copy", true), (false, "a", true), (false, "copy", false)]
        {
            let mut history = History::default();
            history.begin_run(None, false, "a".into(), 10);
            assert!(history.continue_run(Some(10)) && !history.continue_run(Some(10)));

            history.begin_run(Some(11), has_stopped, volume.into(), 20);
            assert_eq!([10, 11, 12, 20].map(|it| history.contains(it)), [true, continues, false, true]);
        }
    }

    #[test]
    fn the_file_keeps_the_latest_runs_in_one_block() {
        let mut history = History::default();
        (1..=300).for_each(|run| history.begin_run(history.last(), true, "a".into(), run * 10));

        let text = history.to_string();
        assert!(text.len() < 4_000 && history.contains(2_010) && !history.contains(2_000));
        assert_eq!(History::parse(&text), history);
    }
}
