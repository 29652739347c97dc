//! What an import has copied, and what not.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use quorate_base::time::Instant;
use quorate_client::Reply;
use quorate_console::{Failure, show_progress, show_seconds};
use quorate_runtime::Clock;
use quorate_wire::resp::errors::ErrorKind;
use serde::{Deserialize, Serialize};

use super::syntax::{field, is_one_of};

/// Maximum number of different reasons why keys were not copied that are reported separately.
const REASONS_MAX: usize = 20;

/// Maximum number of keys that are named for each of these reasons.
const NAMES_MAX: usize = 100;

/// Maximum length of a reason, in characters.
const REASON_LENGTH_MAX: usize = 200;

/// The beginning of an entry about data that may have been copied, but could not be checked.
const NOT_COMPARED: &str = "not compared: ";

/// What was copied, and what was not.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Report {
    /// Whether the append-only files end within a command or a transaction, which was left out.
    #[serde(skip)]
    pub is_truncated: bool,
    /// The number of keys that the source had at the start.
    pub(super) total: u64,
    /// The number of keys that were read, or left out.
    pub(super) visited: u64,
    pub(crate) copied: u64,
    /// The number of keys that the cluster had already, with `--keep-existing`.
    pub(super) kept: u64,
    /// For each reason why keys were not copied: their number, and the names of some of them.
    pub(super) skipped: BTreeMap<String, (u64, Vec<String>)>,
    /// What was not copied and is no key, such as functions and search indexes.
    omitted: BTreeSet<String>,
}

/// What was copied, and why the import has ended early.
pub(super) type Imported = (Report, Result<(), Failure>);

/// How the report names a command of the source, which the cluster may get in another form.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Origin {
    command: String,
    /// The key that the command changes.
    key: Option<String>,
}

impl Origin {
    pub(super) fn of(words: &[Vec<u8>]) -> Origin {
        let command = short_name(&words[0]).to_uppercase();
        let after =
            |options: &[&str]| words.iter().rposition(|word| is_one_of(word, options)).map(|at| at + 1);
        let key_at = match &*command {
            "BITOP" | "XGROUP" | "MSETEX" | "COPY" => Some(2),
            "EVAL" | "EVALSHA" => Some(3),
            "SORT" | "GEORADIUS" | "GEORADIUSBYMEMBER" => after(&["store", "storedist"]),
            "FUNCTION" | "SWAPDB" => None,
            _ => Some(1),
        };
        Origin { command, key: key_at.and_then(|at| words.get(at)).map(|key| short_name(key)) }
    }
}

impl Report {
    /// Whether everything was copied.
    pub fn is_complete(&self) -> bool {
        self.skipped.is_empty() && self.omitted.is_empty()
    }

    /// Adds something that was not copied and is no key.
    pub(crate) fn omit(&mut self, what: &str) {
        let what = if self.omitted.len() < NAMES_MAX { what } else { "more than is listed here" };
        self.omitted.insert(what.chars().take(REASON_LENGTH_MAX).collect());
    }

    /// Adds a search index that is missing in the copy.
    pub(crate) fn omit_index(&mut self, name: &[u8]) {
        self.omit(&format!("the search index \"{}\"; create it again with FT.CREATE", name.escape_ascii()));
    }

    /// Adds the reason why the copy could not be compared with the source.
    pub(super) fn add_not_compared(&mut self, reason: &str) {
        self.omit(&format!("{NOT_COMPARED}{reason}"));
    }

    /// Whether something is known to be missing or to differ.
    pub(super) fn has_known_losses(&self) -> bool {
        !self.skipped.is_empty() || self.omitted.iter().any(|what| !what.starts_with(NOT_COMPARED))
    }

    /// Reports if the cluster has evicted keys between two requests of `INFO stats`, to each shard.
    pub(super) fn add_evictions(&mut self, before: &[Reply], after: &[Reply]) {
        let count = |info: &Reply| field(&info.text()?, "evicted_keys")?.parse::<u64>().ok();
        let count = |infos: &[Reply]| infos.iter().map(count).sum::<Option<u64>>();
        let evicted = count(after).zip(count(before)).and_then(|(after, before)| after.checked_sub(before));
        if let Some(evicted @ 1..) = evicted {
            self.omit(&format!("the cluster has evicted {}, because of maxmemory", number_of_keys(evicted)));
        }
    }

    /// Adds a command of the source that could not be copied. Returns a line that says so.
    pub(super) fn skip_command(&mut self, Origin { command, key }: &Origin, error: &str) -> String {
        // This error quotes the arguments, so each command would have a reason of its own.
        let error = error.split(", with args beginning").next().unwrap_or_default();
        let reason = format!("the command {command} has failed: {error}");
        self.skip_all(&reason, 1, key.iter().cloned().collect());
        printable(&key.as_ref().map_or(reason.clone(), |key| format!("{key:?}: {reason}")))
    }

    /// What was not copied, with at most this number of names for each reason.
    pub(super) fn losses(&self, names_max: usize) -> Report {
        let shorten = |(reason, (count, names)): (&String, &(u64, Vec<String>))| {
            (reason.clone(), (*count, names.iter().take(names_max).cloned().collect()))
        };
        let skipped = self.skipped.iter().map(shorten).collect();
        Report { skipped, omitted: self.omitted.clone(), ..Report::default() }
    }

    /// The lines about what was not copied. Each begins with a line end.
    pub(super) fn describe_losses(&self) -> String {
        let keys = self.skipped.iter().map(|(reason, (count, names))| {
            let names: Vec<String> = names.iter().map(|name| format!("{name:?}")).collect();
            let such_as = if names.is_empty() { "" } else { ", such as " };
            format!("{}{such_as}{}: {reason}", number_of_keys(*count), names.join(", "))
        });
        let lines = keys.chain(self.omitted.iter().cloned());
        let label = |line: &str| if line.starts_with(NOT_COMPARED) { "" } else { "not copied: " };
        lines.map(|line| format!("\n{}{}", label(&line), printable(&line))).collect()
    }

    /// How far the import is, and an estimate of the remaining time, if all keys take equally long. `now` is
    /// the time since the start.
    pub(super) fn progress(&self, now: Instant) -> String {
        // Keys may have been created since the start.
        let (visited, total) = (self.visited, self.total.max(self.visited));
        let seconds = now.0 / 1_000_000 * (total - visited) / visited.max(1);
        format!("{visited} of {}, about {} left", number_of_keys(total), show_seconds(seconds))
    }

    /// Shows the progress after every thousand keys.
    pub(super) fn show_progress(&self, clock: &Clock) {
        if self.visited.is_multiple_of(1000) {
            show_progress(&self.progress(clock.now()));
        }
    }

    /// Counts keys that could not be copied. `key` is one of them.
    pub(crate) fn skip(&mut self, reason: &str, count: u64, key: Option<&[u8]>) {
        self.skip_all(reason, count, key.map(short_name).into_iter().collect());
    }

    /// Prints a key that will be skipped, if the report has no room for its name. So the user learns all keys
    /// of the types that the cluster lacks.
    pub(super) fn print_if_full(&self, reason: &str, key: &[u8]) {
        if self.skipped.get(reason).is_some_and(|(_, names)| names.len() >= NAMES_MAX) {
            show_progress("");
            eprintln!("not copied: {}", printable(&format!("{:?}: {reason}", String::from_utf8_lossy(key))));
        }
    }

    /// Adds `count` keys that were not copied for this reason. `names` are examples of them. The numbers of
    /// reasons and of names are limited, so that the report stays short.
    fn skip_all(&mut self, reason: &str, count: u64, names: Vec<String>) {
        let reason: String = reason.chars().take(REASON_LENGTH_MAX).collect();
        let is_listed = self.skipped.len() < REASONS_MAX || self.skipped.contains_key(&reason);
        let reason = if is_listed { reason } else { "other reasons".to_owned() };
        let (total, known) = self.skipped.entry(reason).or_default();
        *total += count;
        for name in names {
            if known.len() < NAMES_MAX && !known.contains(&name) {
                known.push(name);
            }
        }
    }

    /// Adds the keys of another report.
    pub(super) fn merge(&mut self, other: Report) {
        self.copied += other.copied;
        self.kept += other.kept;
        other.skipped.into_iter().for_each(|(reason, (count, names))| self.skip_all(&reason, count, names));
        other.omitted.iter().for_each(|what| self.omit(what));
    }

    /// Reports a library as not copied if `reply`, the reply to `FUNCTION LOAD`, is an error. With
    /// `keeps_existing`, a library that already exists is not an error.
    pub(super) fn add_function(&mut self, reply: &Reply, keeps_existing: bool) {
        match reply.error() {
            Some(error) if !keeps_existing || !ErrorKind::NameTaken.matches(error) => {
                self.omit(&format!("functions: {}", String::from_utf8_lossy(error)));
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
        formatter.write_str(&self.describe_losses())
    }
}

/// The beginning of a name, as text.
pub(super) fn short_name(name: &[u8]) -> String {
    String::from_utf8_lossy(&name[..name.len().min(256)]).chars().take(64).collect()
}

/// Escapes line ends, and the characters that control a terminal or are invisible. So a text that contains
/// names or errors from a server or a file remains one line.
pub(super) fn printable(text: &str) -> String {
    let mut line = String::new();
    for character in text.chars() {
        match character {
            '\'' | '"' | '\\' => line.push(character),
            _ => line.extend(character.escape_debug()),
        }
    }
    line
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
        report.skip("a reason", 2, None);
        assert_eq!(report.to_string(), "copied: 1 key\nnot copied: 2 keys: a reason");
    }

    #[test]
    fn names_and_reasons_remain_text() {
        let mut report = Report::default();
        report.skip("a\ncopied: 9 keys", 1, Some("\x1b[2J\u{202e}é\"".as_bytes()));
        report.omit("b\r\u{9b}");
        let expected = r#"not copied: 1 key, such as "\u{1b}[2J\u{202e}é\"": a\ncopied: 9 keys"#;
        assert_eq!(report.to_string(), format!("copied: 0 keys\n{expected}\nnot copied: b\\r\\u{{9b}}"));
    }
}
