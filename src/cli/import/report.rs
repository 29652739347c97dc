//! What an import has copied, and what not.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::super::client::Reply;
use super::super::show_progress;
use crate::raft::Instant;
use crate::runtime::Clock;

/// Maximum number of different reasons why keys were not copied that are reported separately.
const REASONS_MAX: usize = 20;

/// Maximum number of keys that are named for each of these reasons.
const NAMES_MAX: usize = 100;

/// What was copied, and what was not.
#[derive(Default)]
pub(in crate::cli) struct Report {
    /// The number of keys that the source had at the start.
    pub(super) total: u64,
    /// The number of keys that were read, or left out.
    pub(super) visited: u64,
    pub(in crate::cli) copied: u64,
    /// The number of keys that the cluster had already, with `--keep-existing`.
    pub(super) kept: u64,
    /// For each reason why keys were not copied: their number, and the names of some of them.
    pub(in crate::cli) skipped: BTreeMap<String, (u64, Vec<String>)>,
}

impl Report {
    /// How far the import is, and an estimate of the remaining time, if all keys take equally long. `now` is
    /// the time since the start.
    pub(super) fn progress(&self, now: Instant) -> String {
        // Keys may have been created since the start.
        let (visited, total) = (self.visited, self.total.max(self.visited));
        let seconds = now.0 / 1_000_000 * (total - visited) / visited.max(1);
        let remaining = humantime::format_duration(Duration::from_secs(seconds));
        format!("{visited} of {}, about {remaining} left", number_of_keys(total))
    }

    /// Shows the progress after every thousand keys.
    pub(super) fn show_progress(&self, clock: &Clock) {
        if self.visited.is_multiple_of(1000) {
            show_progress(&self.progress(clock.now()));
        }
    }

    /// Counts keys that could not be copied. `key` is one of them.
    pub(in crate::cli) fn skip(&mut self, reason: String, count: u64, key: Option<&[u8]>) {
        let names = key.map(|key| String::from_utf8_lossy(key).chars().take(64).collect());
        self.skip_all(reason, count, names.into_iter().collect());
    }

    /// Adds `count` keys that were not copied for this reason. `names` are examples of them. The numbers of
    /// reasons and of names are limited, so that the report stays short.
    fn skip_all(&mut self, reason: String, count: u64, names: Vec<String>) {
        let is_listed = self.skipped.len() < REASONS_MAX || self.skipped.contains_key(&reason);
        let reason = if is_listed { reason } else { "other reasons".to_owned() };
        let (total, known) = self.skipped.entry(reason).or_default();
        *total += count;
        known.extend(names.into_iter().take(NAMES_MAX - known.len()));
    }

    /// Adds the keys of another report.
    pub(super) fn merge(&mut self, other: Report) {
        self.copied += other.copied;
        self.kept += other.kept;
        other.skipped.into_iter().for_each(|(reason, (count, names))| self.skip_all(reason, count, names));
    }

    /// Reports a library as not copied if `reply`, the reply to `FUNCTION LOAD`, is an error. With
    /// `keeps_existing`, a library that already exists is not an error.
    pub(super) fn add_function(&mut self, reply: &Reply, keeps_existing: bool) {
        match reply.error() {
            Some(error) if !keeps_existing || !error.ends_with(b"already exists") => {
                self.skip(format!("functions: {}", String::from_utf8_lossy(error)), 1, None);
            }
            _ => {}
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "copied: {}", number_of_keys(self.copied))?;
        if self.kept > 0 {
            write!(formatter, "\nnot replaced, because of --keep-existing: {}", number_of_keys(self.kept))?;
        }
        for (reason, (count, names)) in &self.skipped {
            write!(formatter, "\nnot copied: {}", number_of_keys(*count))?;
            for (at, name) in names.iter().enumerate() {
                write!(formatter, "{} {name:?}", if at == 0 { ", such as" } else { "," })?;
            }
            write!(formatter, ": {reason}")?;
        }
        Ok(())
    }
}

/// `1 key` or `2 keys`.
pub(super) fn number_of_keys(count: u64) -> String {
    format!("{count} {}", if count == 1 { "key" } else { "keys" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_contains_the_total_and_the_remaining_time() {
        let report = Report { visited: 200, total: 1_000, ..Report::default() };
        assert_eq!(report.progress(Instant(30_000_000)), "200 of 1000 keys, about 2m left");
        // More keys than at the start.
        let report = Report { visited: 1_001, ..report };
        assert_eq!(report.progress(Instant(30_000_000)), "1001 of 1001 keys, about 0s left");
    }

    #[test]
    fn the_report_distinguishes_one_key_from_several() {
        let mut report = Report { copied: 1, ..Report::default() };
        report.skip("a reason".to_owned(), 2, None);
        assert_eq!(report.to_string(), "copied: 1 key\nnot copied: 2 keys: a reason");
    }
}
