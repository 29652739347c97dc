//! The last hour of a node, for the charts of the dashboard.
//!
//! Samples are taken at multiples of ten seconds on the wall clock, so that those of different nodes describe
//! the same periods. Rates use the monotonic clock. Periods in which the process was paused have no samples.

use std::collections::VecDeque;

use quorate_base::histogram::FineHistogram;
use quorate_base::time::{Instant, Span};
use quorate_commands::NodeInfo;
use serde::{Deserialize, Serialize};

/// The time between two samples, in milliseconds.
const PERIOD: u64 = 10_000;

/// The number of samples in an hour.
const SAMPLES_MAX: usize = 360;

const _: () = assert!(SAMPLES_MAX * size_of::<Sample>() <= 32 << 10, "an idle node keeps the history");

/// A period of ten seconds. The names in JSON are short because a report contains hundreds of samples.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Sample {
    /// The end of the period, in seconds since 1970.
    #[serde(rename = "t")]
    pub(super) at: u64,
    /// Commands and error replies per second.
    #[serde(rename = "q")]
    pub(super) rates: (f32, f32),
    /// The latency of reads; `None` if there were none.
    #[serde(rename = "r", skip_serializing_if = "Option::is_none")]
    pub(super) reads: Option<Percentiles>,
    #[serde(rename = "w", skip_serializing_if = "Option::is_none")]
    pub(super) writes: Option<Percentiles>,
    #[serde(rename = "s", skip_serializing_if = "Option::is_none")]
    pub(super) syncs: Option<Percentiles>,
    /// The memory of the keys, in bytes.
    #[serde(rename = "m")]
    pub(super) memory: usize,
    #[serde(rename = "c")]
    pub(super) clients: usize,
}

/// The median and the 99th percentile, in microseconds.
type Percentiles = (u32, u32);

fn percentiles(histogram: &FineHistogram) -> Option<Percentiles> {
    histogram.percentile(500).zip(histogram.percentile(990))
}

/// How much a counter has grown. A lower value means that CONFIG RESETSTAT has reset it.
pub(super) fn growth(before: u64, now: u64) -> u64 {
    now.checked_sub(before).unwrap_or(now)
}

/// Events per second, rounded to hundredths.
#[allow(clippy::cast_precision_loss, reason = "a chart needs few digits")]
pub(super) fn rate(count: u64, elapsed: Span) -> f32 {
    let hundredths = (u128::from(count) * 200_000_000 / u128::from(elapsed.0.max(1))).div_ceil(2);
    hundredths as f32 / 100.0
}

/// The samples of this node.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The oldest one in front.
    samples: VecDeque<Sample>,
    /// When the present period began, and the numbers of commands and errors at that time.
    began: Option<(Instant, u64, u64)>,
    /// When the present period ends.
    due: Instant,
}

impl History {
    pub(super) fn is_due(&self, now: Instant) -> bool {
        now >= self.due
    }

    /// Ends the present period, and begins the next one. The first call only begins a period.
    pub(super) fn sample(&mut self, node: &NodeInfo) {
        let mut statistics = node.statistics.borrow_mut();
        let time = node.clock.time.0;
        let end = time.saturating_add(PERIOD / 2) / PERIOD * PERIOD;
        self.due = node.now + Span::milliseconds(end.saturating_add(PERIOD) - time);
        let (commands, errors) = (statistics.total_commands, statistics.total_errors);
        let Some((began, commands_before, errors_before)) = self.began.replace((node.now, commands, errors))
        else {
            return;
        };
        let (recent, elapsed, at) = (std::mem::take(&mut statistics.recent), node.now - began, end / 1_000);
        // If the wall clock was set back, samples of the same times would exist twice.
        self.samples.retain(|sample| sample.at < at);
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.reserve_exact(SAMPLES_MAX - self.samples.len());
        self.samples.push_back(Sample {
            at,
            rates: (
                rate(growth(commands_before, commands), elapsed),
                rate(growth(errors_before, errors), elapsed),
            ),
            reads: percentiles(&recent.reads),
            writes: percentiles(&recent.writes),
            syncs: percentiles(&recent.syncs),
            memory: node.keyspace.memory,
            clients: node.clients.connected,
        });
    }

    /// The samples, the oldest one first.
    pub(super) fn samples(&self) -> Vec<Sample> {
        self.samples.iter().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::time::WallClock;

    use super::*;

    /// Runs a turn every second for this time.
    fn run(history: &mut History, node: &mut NodeInfo, seconds: u64, commands_per_second: u64) {
        for _ in 0..seconds {
            node.now = node.now + Span::milliseconds(1_000);
            node.clock.time = WallClock(node.clock.time.0 + 1_000);
            node.statistics.borrow_mut().total_commands += commands_per_second;
            if history.is_due(node.now) {
                history.sample(node);
            }
        }
    }

    #[test]
    fn an_hour_is_kept_in_fixed_memory() {
        let (mut history, mut node) = (History::default(), NodeInfo::default());
        run(&mut history, &mut node, 7_203, 7);
        let samples = history.samples();
        assert!(samples.iter().map(|sample| sample.at).eq((3_610..=7_200).step_by(10)));
        assert!(samples.iter().all(|sample| sample.rates == (7.0, 0.0)));
        assert_eq!(history.samples.capacity(), SAMPLES_MAX);
    }

    #[test]
    fn a_period_without_requests_has_no_latency() {
        let (mut history, mut node) = (History::default(), NodeInfo::default());
        node.statistics.borrow_mut().record_latency(true, Span(1_100));
        run(&mut history, &mut node, 20, 0);
        let latencies: Vec<_> =
            history.samples().iter().map(|sample| (sample.reads, sample.writes)).collect();
        assert_eq!(latencies, [(None, Some((1_088, 1_088))), (None, None)]);
    }

    #[test]
    fn samples_stay_in_order_after_a_reset_of_the_counters_and_of_the_clock() {
        let (mut history, mut node) = (History::default(), NodeInfo::default());
        run(&mut history, &mut node, 100, 5);
        node.statistics.borrow_mut().total_commands = 0;
        node.clock.time = WallClock(20_000);
        run(&mut history, &mut node, 10, 2);
        let rates: Vec<_> = history.samples().iter().map(|sample| (sample.at, sample.rates.0)).collect();
        assert_eq!(rates, [(10, 5.0), (20, 5.0), (30, 2.0)]);
    }
}
