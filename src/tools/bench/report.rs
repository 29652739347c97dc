//! The result of `quorate bench` as a table or JSON.

use std::fmt::Write;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde_json::{Value, json};

use crate::load::{End, Judgement, Kind, KindStatistics, Outcome, Pace, Plan};

/// The quantiles in the output: name in the table, name in JSON, value.
const QUANTILES: [(&str, &str, f64); 4] =
    [("p50", "p50", 0.5), ("p90", "p90", 0.9), ("p99", "p99", 0.99), ("p99.9", "p999", 0.999)];

/// The kinds of requests that were sent.
fn kinds(outcome: &Outcome) -> impl Iterator<Item = (Kind, &KindStatistics)> {
    Kind::ALL.into_iter().zip(&outcome.statistics.kinds).filter(|(_, statistics)| statistics.sent > 0)
}

/// A rate, formatted for the table.
#[expect(clippy::cast_precision_loss, reason = "the result is rounded")]
pub(super) fn per_second(count: u64, time: Duration) -> String {
    let rate = count as f64 / time.as_secs_f64().max(1e-9);
    grouped(&format!("{rate:.0}"))
}

/// Separates thousands by commas.
fn grouped(digits: &str) -> String {
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

pub(super) fn table(plan: &Plan, outcome: &Outcome) -> String {
    let mut text = describe(plan);
    let statistics = &outcome.statistics;
    text.push_str("\n            replies         /s");
    for (name, _, _) in QUANTILES {
        write!(text, "{name:>10}").expect("writing to a string succeeds");
    }
    text.push_str("       max   (milliseconds)\n");
    let shown: Vec<_> = kinds(outcome).collect();
    for (kind, statistics) in &shown {
        text.push_str(&row(kind.name(), statistics.answered, &statistics.latency, outcome.measured));
    }
    if shown.len() != 1 {
        text.push_str(&row("all", statistics.answered(), &statistics.latency(), outcome.measured));
    }
    text.push('\n');
    for (label, detail) in details(plan, outcome) {
        writeln!(text, "{label:<12}{detail}").expect("writing to a string succeeds");
    }
    text
}

/// The row of the table for one kind of request, or for all.
fn row(name: &str, answered: u64, latency: &Histogram<u64>, measured: Duration) -> String {
    let count = grouped(&answered.to_string());
    let mut text = format!("{name:<6}{count:>13}{:>12}", per_second(answered, measured));
    let values = QUANTILES.map(|(_, _, quantile)| latency.value_at_quantile(quantile));
    for nanoseconds in values.into_iter().chain([latency.max()]) {
        write!(text, "{:>10}", milliseconds(nanoseconds)).expect("writing to a string succeeds");
    }
    text.push('\n');
    text
}

/// A time in milliseconds for the table. Short times have more decimal places.
fn milliseconds(nanoseconds: u64) -> String {
    let milliseconds = Duration::from_nanos(nanoseconds).as_secs_f64() * 1e3;
    let decimal_places = if milliseconds < 10.0 { 3 } else { 1 };
    format!("{milliseconds:.decimal_places$}")
}

fn describe(plan: &Plan) -> String {
    let Plan { clients, pipeline, mix, keys, distribution, value, .. } = plan;
    let addresses: Vec<String> = plan.addresses.iter().map(ToString::to_string).collect();
    let pace = match plan.pace {
        Pace::Closed => "closed loop".to_owned(),
        Pace::Open { rate } => {
            format!("open loop: {rate} requests/s, latencies measured from the scheduled time")
        }
    };
    format!(
        "{} with {clients} connections, pipeline {pipeline}, {mix}\n{keys} keys, {distribution}, values of \
         {value} bytes\n{pace}\n",
        addresses.join(", ")
    )
}

/// The lines below the table, each with its label and its text.
fn details(plan: &Plan, outcome: &Outcome) -> Vec<(&'static str, String)> {
    let statistics = &outcome.statistics;
    let mut details = Vec::new();
    details.push((
        "requests",
        format!(
            "{} sent: {} answered, {} refused, {} uncertain, {} failed, {} without a reply",
            statistics.sent(),
            statistics.answered(),
            statistics.refused,
            statistics.uncertain,
            statistics.failed,
            statistics.unknown
        ),
    ));
    let misses: u64 = statistics.kinds.iter().map(|kind| kind.misses).sum();
    if misses > 0 {
        details.push((
            "no value",
            format!("{misses} gets of missing keys (use --fill to write every key first)"),
        ));
    }
    for (code, count) in &statistics.codes {
        details.push(("error", format!("{count} times {code}")));
    }
    if let Some(loss) = &outcome.first_loss {
        let count = outcome.lost_connections;
        details.push(("connections", format!("{count} lost and reopened; the first one: {loss}")));
    }
    if outcome.unfilled > 0 {
        details.push(("fill", format!("up to {} keys were not written", outcome.unfilled)));
    }
    if outcome.is_interrupted {
        let reason = if outcome.checked.is_some() {
            "interrupted, or too many requests to check"
        } else {
            "interrupted"
        };
        details.push(("ended early", reason.to_owned()));
    }
    if let Pace::Open { rate } = plan.pace {
        details.push(("schedule", schedule(rate, &statistics.lateness, outcome.unsent)));
    }
    if let Some(cpu_time) = outcome.cpu_time {
        details.push(("generator", generator_usage(cpu_time, outcome)));
    }
    if let Some(checked) = &outcome.checked {
        let scope = format!("{} requests for {} keys", checked.operations, checked.keys);
        details.push((
            "check",
            match &checked.judgement {
                Judgement::Linearizable => format!("linearizable: {scope}"),
                Judgement::Undecided(keys) => {
                    format!("undecided for {keys} keys, too expensive; the others are linearizable: {scope}")
                }
                Judgement::Violated(violation) => format!("NOT LINEARIZABLE: {scope}\n{violation}"),
            },
        ));
    }
    details
}

/// An open loop has kept its schedule if no request was later than this, in nanoseconds.
const LATENESS_MAX: u64 = 100_000_000;

/// Whether an open loop has sent its requests at their scheduled times.
fn schedule(rate: u64, lateness: &Histogram<u64>, unsent: u64) -> String {
    let late: u64 = lateness
        .iter_recorded()
        .filter(|it| it.value_iterated_to() > LATENESS_MAX)
        .map(|it| it.count_at_value())
        .sum();
    let problem = match (unsent, late) {
        (0, 0) => {
            let most = milliseconds(lateness.value_at_quantile(0.99));
            return format!("kept: 99% of the requests were sent within {most} ms of their scheduled time");
        }
        (0, _) => format!(
            "{late} requests were sent more than {} ms late, up to {} ms",
            LATENESS_MAX / 1_000_000,
            milliseconds(lateness.max())
        ),
        _ => format!("{unsent} requests were not sent"),
    };
    format!("NOT KEPT: {problem}; the server is too slow for {rate} requests/s with these connections")
}

/// The CPU usage of the load generator.
fn generator_usage(cpu_time: Duration, outcome: &Outcome) -> String {
    let share = 100.0 * cpu_time.as_secs_f64() / outcome.measured.as_secs_f64().max(1e-9);
    format!(
        "{:.2} s of CPU time, {:.2} s per million requests, {share:.0}% busy",
        cpu_time.as_secs_f64(),
        cpu_seconds_per_million(cpu_time, outcome)
    )
}

/// The CPU time that the load generator needs for a million requests.
#[expect(clippy::cast_precision_loss, reason = "the result is rounded")]
fn cpu_seconds_per_million(cpu_time: Duration, outcome: &Outcome) -> f64 {
    cpu_time.as_secs_f64() * 1e6 / outcome.statistics.sent().max(1) as f64
}

/// The result as JSON. Durations are in seconds, latencies in microseconds.
pub(super) fn json(plan: &Plan, outcome: &Outcome) -> String {
    let statistics = &outcome.statistics;
    let seconds = outcome.measured.as_secs_f64();
    let operations =
        kinds(outcome).map(|(kind, statistics)| (kind.name().to_owned(), kind_json(statistics, seconds)));
    let operations: serde_json::Map<String, Value> = operations.collect();
    let value = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "plan": plan_json(plan),
        "seconds": seconds,
        "sent": statistics.sent(),
        "answered": statistics.answered(),
        "refused": statistics.refused,
        "uncertain": statistics.uncertain,
        "failed": statistics.failed,
        "unknown": statistics.unknown,
        "unsent": outcome.unsent,
        "unfilled": outcome.unfilled,
        "errors": statistics.codes,
        "lost_connections": outcome.lost_connections,
        "first_loss": outcome.first_loss,
        "ended_early": outcome.is_interrupted,
        "throughput": rate(statistics.answered(), seconds),
        "latency_us": latency_json(&statistics.latency()),
        "lateness_us": latency_json(&statistics.lateness),
        "operations": operations,
        "generator": outcome.cpu_time.map(|cpu_time| json!({
            "cpu_seconds": cpu_time.as_secs_f64(),
            "cpu_seconds_per_million": cpu_seconds_per_million(cpu_time, outcome),
            "busy": cpu_time.as_secs_f64() / seconds.max(1e-9),
        })),
        "check": check_json(outcome),
    });
    format!("{value:#}\n")
}

fn check_json(outcome: &Outcome) -> Value {
    let Some(checked) = &outcome.checked else { return Value::Null };
    let (verdict, detail) = match &checked.judgement {
        Judgement::Linearizable => ("linearizable", Value::Null),
        Judgement::Undecided(keys) => ("undecided", json!(keys)),
        Judgement::Violated(violation) => ("violated", json!(violation.to_string())),
    };
    json!({
        "operations": checked.operations,
        "keys": checked.keys,
        "verdict": verdict,
        "detail": detail,
    })
}

fn plan_json(plan: &Plan) -> Value {
    let addresses: Vec<String> = plan.addresses.iter().map(ToString::to_string).collect();
    json!({
        "addresses": addresses,
        "clients": plan.clients,
        "pipeline": plan.pipeline,
        "mix": plan.mix.to_string(),
        "keys": plan.keys,
        "distribution": plan.distribution.to_string(),
        "value": plan.value.to_string(),
        "loop": if plan.pace == Pace::Closed { "closed" } else { "open" },
        "rate": match plan.pace { Pace::Open { rate } => Some(rate), Pace::Closed => None },
        "seconds": match plan.end { End::After(time) => Some(time.as_secs_f64()), End::Requests(_) => None },
        "requests": match plan.end { End::Requests(count) => Some(count), End::After(_) => None },
        "warmup": plan.warmup.as_secs_f64(),
        "seed": plan.seed,
        "fill": plan.is_filled,
        "check": plan.is_checked,
    })
}

fn kind_json(statistics: &KindStatistics, seconds: f64) -> Value {
    json!({
        "sent": statistics.sent,
        "answered": statistics.answered,
        "misses": statistics.misses,
        // The name of `misses` before release 0.2.0.
        "missed": statistics.misses,
        "throughput": rate(statistics.answered, seconds),
        "latency_us": latency_json(&statistics.latency),
    })
}

#[expect(clippy::cast_precision_loss, reason = "counts are less than 2^53")]
fn rate(count: u64, seconds: f64) -> f64 {
    count as f64 / seconds.max(1e-9)
}

fn latency_json(latency: &Histogram<u64>) -> Value {
    let micros = |nanoseconds: u64| json!(Duration::from_nanos(nanoseconds).as_secs_f64() * 1e6);
    let mut map = serde_json::Map::new();
    for (_, name, quantile) in QUANTILES {
        map.insert(name.to_owned(), micros(latency.value_at_quantile(quantile)));
    }
    map.insert("max".to_owned(), micros(latency.max()));
    map.insert("mean".to_owned(), json!(latency.mean() / 1e3));
    Value::Object(map)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_late_request_breaks_the_schedule() {
        let mut lateness = Histogram::new(3).unwrap();
        lateness.record_n(50_000, 1_000).unwrap();
        assert!(schedule(50, &lateness, 0).starts_with("kept: "));
        assert!(schedule(50, &lateness, 7).starts_with("NOT KEPT: 7 requests were not sent"));
        lateness.record(3_000_000_000).unwrap();
        let text = schedule(50, &lateness, 0);
        assert!(
            text.starts_with("NOT KEPT: 1 requests were sent more than 100 ms late, up to 300"),
            "{text}"
        );
    }
}
