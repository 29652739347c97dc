//! Rate limiting for warnings that remote hosts can cause, such as failed TLS handshakes. The first one is
//! logged immediately; repetitions are counted and logged together.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};

/// Time between two log messages about the same problem.
const INTERVAL: Span = Span::milliseconds(10_000);

/// Maximum number of problems whose repetitions are counted at the same time. Others are not logged.
const PROBLEMS_MAX: usize = 32;

/// Problems that were logged in the last [`INTERVAL`].
#[derive(Debug, Default)]
pub(super) struct RepeatedWarnings {
    problems: BTreeMap<String, Repetitions>,
}

#[derive(Debug)]
struct Repetitions {
    logged_at: Instant,
    /// The number of repetitions since `logged_at`.
    count: u64,
    /// The remote host that has caused the last repetition.
    last_source: String,
}

impl RepeatedWarnings {
    /// Records a problem caused by `source`. Returns the text to log, or `None` for a repetition.
    pub(super) fn add(&mut self, now: Instant, problem: &str, source: &str) -> Option<String> {
        if let Some(repetitions) = self.problems.get_mut(problem) {
            repetitions.count += 1;
            source.clone_into(&mut repetitions.last_source);
            return None;
        }
        if self.problems.len() >= PROBLEMS_MAX {
            return None;
        }
        let repetitions = Repetitions { logged_at: now, count: 0, last_source: String::new() };
        self.problems.insert(problem.to_owned(), repetitions);
        Some(format!("{problem} ({source})"))
    }

    /// The next time at which [`RepeatedWarnings::take_due`] must be called.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.problems.values().map(|repetitions| repetitions.logged_at + INTERVAL).min()
    }

    /// The texts to log for repetitions, such as `<problem> (5 more times, last: <source>)`. Forgets problems
    /// that were not repeated.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<String> {
        let mut texts = Vec::new();
        self.problems.retain(|problem, repetitions| {
            if now < repetitions.logged_at + INTERVAL {
                return true;
            }
            let count = std::mem::take(&mut repetitions.count);
            if count > 0 {
                repetitions.logged_at = now;
                texts.push(format!("{problem} ({count} more times, last: {})", repetitions.last_source));
            }
            count > 0
        });
        texts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repetitions_are_counted_in_one_line() {
        let at = |milliseconds| Instant(0) + Span::milliseconds(milliseconds);
        let mut warnings = RepeatedWarnings::default();
        assert_eq!(warnings.deadline(), None);
        assert_eq!(warnings.add(at(0), "it failed", "a").as_deref(), Some("it failed (a)"));
        assert_eq!(warnings.add(at(1), "it failed", "b"), None);
        assert_eq!(warnings.add(at(2), "it failed", "c"), None);
        assert!(warnings.add(at(3), "other", "c").is_some());
        assert!(warnings.take_due(at(9_999)).is_empty());
        assert_eq!(warnings.deadline(), Some(at(10_000)));
        assert_eq!(warnings.take_due(at(10_003)), ["it failed (2 more times, last: c)"]);
        assert!(warnings.take_due(at(20_003)).is_empty());
        assert_eq!(warnings.deadline(), None, "after a pause it is a new problem");
        assert!(warnings.add(at(20_004), "it failed", "a").is_some());
    }

    #[test]
    fn the_number_of_problems_is_bounded() {
        let mut warnings = RepeatedWarnings::default();
        let lines = (0..100).filter_map(|number| warnings.add(Instant(0), &number.to_string(), "a"));
        assert_eq!(lines.count(), PROBLEMS_MAX);
    }
}
