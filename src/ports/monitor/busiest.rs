//! The commands that the clients of a node have sent most often in the last one to two minutes.

use std::cmp::Reverse;

use quorate_base::time::{Instant, Span};
use quorate_commands::Statistics;
use serde::{Deserialize, Serialize};

use crate::history::{growth, rate};

/// The time between two copies of the counters.
const PERIOD: Span = Span::milliseconds(60_000);

/// Maximum number of commands in a report.
const COMMANDS_MAX: usize = 16;

/// The recent calls of a command.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CommandReport {
    name: String,
    per_second: f32,
    errors_per_second: f32,
    /// The mean time until the reply, in microseconds.
    micros: u64,
}

/// The counters of a command.
#[derive(Clone, Copy, Debug, Default)]
struct Counters {
    name: &'static str,
    calls: u64,
    errors: u64,
    micros: u64,
}

fn counters(statistics: &Statistics) -> impl Iterator<Item = Counters> {
    statistics.calls().map(|(command, latencies, unsuccessful)| Counters {
        name: command.name,
        calls: latencies.count(),
        errors: unsuccessful.rejected + unsuccessful.failed,
        micros: latencies.sum(),
    })
}

/// The counters of the commands that were used, at an earlier time.
#[derive(Debug, Default)]
struct Baseline {
    at: Instant,
    commands: Vec<Counters>,
}

/// Two baselines. Reports compare with the older one, so that they never describe only a moment.
#[derive(Debug, Default)]
pub(super) struct BusiestCommands(Option<(Baseline, Baseline)>);

impl BusiestCommands {
    /// Replaces the older baseline if the newer one is a minute old. The first call is at the node's start.
    pub(super) fn advance(&mut self, now: Instant, statistics: &Statistics) {
        let empty = || Baseline { at: now, commands: Vec::new() };
        let (older, newer) = self.0.get_or_insert_with(|| (empty(), empty()));
        if now - newer.at >= PERIOD {
            *older = std::mem::replace(newer, Baseline { at: now, commands: counters(statistics).collect() });
        }
    }

    /// The busiest commands, the one with most calls first.
    pub(super) fn report(&self, now: Instant, statistics: &Statistics) -> Vec<CommandReport> {
        let Some((older, _)) = &self.0 else { return Vec::new() };
        let since_baseline = |present: Counters| {
            let before =
                older.commands.iter().find(|it| it.name == present.name && it.calls <= present.calls);
            let before = before.copied().unwrap_or_default();
            Counters {
                name: present.name,
                calls: present.calls - before.calls,
                errors: growth(before.errors, present.errors),
                micros: growth(before.micros, present.micros),
            }
        };
        let mut recent: Vec<Counters> =
            counters(statistics).map(since_baseline).filter(|it| it.calls > 0).collect();
        recent.sort_by_key(|command| Reverse(command.calls));
        let describe = |command: &Counters| CommandReport {
            name: command.name.to_owned(),
            per_second: rate(command.calls, now - older.at),
            errors_per_second: rate(command.errors, now - older.at),
            micros: command.micros / command.calls,
        };
        recent.iter().take(COMMANDS_MAX).map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_commands::CommandCounts;

    use super::*;

    #[test]
    fn only_recent_calls_count() {
        let (mut busiest, mut statistics) = (BusiestCommands::default(), Statistics::default());
        let at = |seconds: u64| Instant(seconds * 1_000_000);
        for second in 0..180 {
            busiest.advance(at(second), &statistics);
            let mut counts = CommandCounts::default();
            let names: &[&[u8]] =
                if second < 60 { &[b"strlen".as_slice(); 50] } else { &[b"ttl", b"get", b"get"] };
            for name in names {
                counts.add(quorate_commands::find(&[name, b"key"]).expect("it exists"));
            }
            statistics.record(at(second), &mut counts, Span(300));
        }
        let expected = [("get", 2.0), ("ttl", 1.0)].map(|(name, per_second)| CommandReport {
            name: name.to_owned(),
            per_second,
            errors_per_second: 0.0,
            micros: 300,
        });
        assert_eq!(busiest.report(at(180), &statistics), expected);
    }
}
