//! SLOWLOG and LATENCY: commands and events that took long.
//!
//! Events are recorded only after `CONFIG SET latency-monitor-threshold` with a number of milliseconds, as in
//! Redis. Each node has its own slow log, events and settings for them. All are lost when the node restarts.
//!
//! Differences from Redis:
//!
//! * Durations include replication and writes to the disk. So by default, a command must take 100 ms to get
//!   into the slow log. With the 10 ms of Redis, the log would be full of ordinary writes whenever the disk
//!   is busy.
//! * Commands that a client has sent together have one entry, with the arguments of the first command.
//!
//! Known limitation: LATENCY GRAPH is not supported.

use std::collections::VecDeque;

use quorate_base::histogram::Histogram;
use quorate_wire::resp::number::parse_i64;

use crate::context::Call;
use crate::context::slow_log::{LatencyEvents, Samples};
use crate::help::introspection;
use crate::help::subcommands::{container, help};
use crate::help::tips;
use crate::spec::{Command, Keys, Run, commands};

pub(crate) const COMMANDS: &[Command] = commands! {
    "latency" -2 [CONTAINER] [] Keys::None,
        "server" "2.8.13" "Depends on the subcommand"
        "Container for latency commands."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "latency|doctor" 2 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "2.8.13" "O(1)"
        "Returns an analysis of slow events."
        => Run::Local(latency_doctor),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_NODES, tips::SPECIAL_RESPONSE];
    "latency|graph" 3 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "2.8.13" "O(1)"
        "Returns a graph of the latencies of an event."
        syntax "event"
        => Run::Local(latency_graph),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_NODES, tips::SPECIAL_RESPONSE];
    "latency|help" 2 [LOADING STALE] [] Keys::None,
        "server" "2.8.13" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "latency|histogram" -2 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "7.0.0" "O(N) with N commands asked for"
        "Returns the latencies of commands as histograms."
        syntax "[command ...]"
        => Run::Local(latency_histogram),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_NODES, tips::SPECIAL_RESPONSE];
    "latency|history" 3 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "2.8.13" "O(1)"
        "Returns the latencies of an event."
        syntax "event"
        => Run::Local(latency_history),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_NODES, tips::SPECIAL_RESPONSE];
    "latency|latest" 2 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "2.8.13" "O(1)"
        "Returns the latest latency of each event."
        => Run::Local(latency_latest),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_NODES, tips::SPECIAL_RESPONSE];
    "latency|reset" -2 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "2.8.13" "O(1)"
        "Deletes the recorded latencies."
        syntax "[event ...]"
        => Run::Local(latency_reset),
        tips: &[tips::ALL_NODES, tips::AGG_SUM];
    "slowlog" -2 [CONTAINER] [] Keys::None,
        "server" "2.2.12" "Depends on the subcommand"
        "Container for slow log commands."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "slowlog|get" -2 [ADMIN LOADING STALE] [] Keys::None,
        "server" "2.2.12" "O(N) with N answers"
        "Returns the slow log."
        syntax "[count]"
        => Run::Local(slowlog_get),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_NODES];
    "slowlog|help" 2 [LOADING STALE] [] Keys::None,
        "server" "6.2.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "slowlog|len" 2 [ADMIN LOADING STALE] [] Keys::None,
        "server" "2.2.12" "O(1)"
        "Returns the number of entries in the slow log."
        => Run::Local(slowlog_len),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_NODES, tips::AGG_SUM];
    "slowlog|reset" 2 [ADMIN LOADING STALE] [] Keys::None,
        "server" "2.2.12" "O(N) with N slow commands"
        "Deletes the slow log."
        => Run::Local(slowlog_reset),
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "commandlog" -2 [CONTAINER VERSION_6] [] Keys::None,
        "server" "8.1.0" "Depends on the subcommand"
        "Container for the slow log commands of Valkey."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "commandlog|get" 4 [ADMIN LOADING STALE VERSION_6] [] Keys::None,
        "server" "8.1.0" "O(N) with N answers"
        "Returns the slow log."
        syntax "count SLOW"
        => Run::Local(|call| on_slow_log(call, slowlog_get));
    "commandlog|help" 2 [LOADING STALE VERSION_6] [] Keys::None,
        "server" "8.1.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "commandlog|len" 3 [ADMIN LOADING STALE VERSION_6] [] Keys::None,
        "server" "8.1.0" "O(1)"
        "Returns the number of entries in the slow log."
        syntax "SLOW"
        => Run::Local(|call| on_slow_log(call, slowlog_len));
    "commandlog|reset" 3 [ADMIN LOADING STALE VERSION_6] [] Keys::None,
        "server" "8.1.0" "O(N) with N slow commands"
        "Deletes the slow log."
        syntax "SLOW"
        => Run::Local(|call| on_slow_log(call, slowlog_reset));
};

fn to_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Executes a subcommand of COMMANDLOG as that of SLOWLOG, if its last argument names the slow log.
fn on_slow_log(call: &mut Call<'_, '_>, run: fn(&mut Call<'_, '_>)) {
    let last = call.words.len() - 1;
    if !call.is_option(last, "slow") {
        return call.reply.error("ERR type should be slow: large requests and replies are not recorded");
    }
    call.words = &call.words[..last];
    run(call);
}

/// `SLOWLOG GET [count]`: returns the latest 10 entries, or `count`. A count of -1 means all.
fn slowlog_get(call: &mut Call<'_, '_>) {
    let count = call.word(2).map_or(Some(10), parse_i64).filter(|count| *count >= -1);
    let Some(count) = count.filter(|_| call.words.len() <= 3) else {
        return call.reply.error("ERR count should be greater than or equal to -1");
    };
    let statistics = call.node.statistics.borrow();
    let log = &statistics.slow_log;
    let count = usize::try_from(count).unwrap_or(usize::MAX).min(log.entries.len());
    call.reply.array(count);
    // The ids of the entries are consecutive, and the latest entry has the highest one.
    for (age, entry) in (1..).zip(log.entries.iter().take(count)) {
        call.reply.array(6);
        call.reply.integer(log.next_id - age);
        call.reply.integer(to_i64(entry.at.0 / 1_000));
        call.reply.integer(to_i64(entry.duration.0));
        call.reply.array(entry.words.len());
        entry.words.iter().for_each(|word| call.reply.bulk(word));
        call.reply.bulk(entry.address.as_bytes());
        call.reply.bulk(&entry.name);
    }
}

fn slowlog_len(call: &mut Call<'_, '_>) {
    let length = call.node.statistics.borrow().slow_log.entries.len();
    call.reply.integer(to_i64(length as u64));
}

fn slowlog_reset(call: &mut Call<'_, '_>) {
    call.node.statistics.borrow_mut().slow_log.entries.clear();
    call.reply.ok();
}

/// `LATENCY LATEST`: for each event, the time and duration of the latest one, and the longest duration
fn latency_latest(call: &mut Call<'_, '_>) {
    let statistics = call.node.statistics.borrow();
    let events = &statistics.latency_events.events;
    call.reply.array(events.len());
    for (event, Samples { latest, max }) in events {
        let (at, duration) = latest.back().copied().unwrap_or_default();
        call.reply.array(4);
        call.reply.bulk(event.as_bytes());
        [at, duration, *max].into_iter().for_each(|number| call.reply.integer(to_i64(number)));
    }
}

/// `LATENCY HISTORY event`
fn latency_history(call: &mut Call<'_, '_>) {
    let statistics = call.node.statistics.borrow();
    let event = std::str::from_utf8(call.words[2]).ok();
    let samples = event.and_then(|event| statistics.latency_events.events.get(event));
    let latest = samples.map_or_else(VecDeque::new, |samples| samples.latest.clone());
    call.reply.array(latest.len());
    for (at, duration) in latest {
        call.reply.array(2);
        call.reply.integer(to_i64(at));
        call.reply.integer(to_i64(duration));
    }
}

/// `LATENCY RESET [event ...]`: without names, all events.
fn latency_reset(call: &mut Call<'_, '_>) {
    let mut statistics = call.node.statistics.borrow_mut();
    let (events, names) = (&mut statistics.latency_events.events, &call.words[2..]);
    let before = events.len();
    let is_named = |event: &str| names.iter().any(|name| name.eq_ignore_ascii_case(event.as_bytes()));
    events.retain(|event, _| !names.is_empty() && !is_named(event));
    call.reply.integer(to_i64((before - events.len()) as u64));
}

/// `LATENCY HISTOGRAM [command ...]`
fn latency_histogram(call: &mut Call<'_, '_>) {
    if introspection::reject_too_many_names(call) {
        return;
    }
    let names = &call.words[2..];
    let is_named = |name: &str| names.iter().any(|wanted| wanted.eq_ignore_ascii_case(name.as_bytes()));
    let is_wanted = |name: &str| {
        // As in Redis, the name of a command such as CONFIG also selects its subcommands.
        let container = name.split_once('|').map_or(name, |(container, _)| container);
        names.is_empty() || is_named(name) || is_named(container)
    };
    let statistics = call.node.statistics.borrow();
    let found: Vec<_> = statistics.commands().filter(|(command, _)| is_wanted(command.name)).collect();
    call.reply.map(found.len());
    for (command, latencies) in found {
        call.reply.bulk(command.name.as_bytes());
        call.reply.map(2);
        call.reply.bulk(b"calls");
        call.reply.integer(to_i64(latencies.count()));
        call.reply.bulk(b"histogram_usec");
        let buckets = filled_buckets(latencies);
        call.reply.map(buckets.len());
        for (limit, count) in buckets {
            call.reply.integer(to_i64(limit));
            call.reply.integer(to_i64(count));
        }
    }
}

/// The upper limit of each bucket that is not empty, in microseconds, and the number of durations up to it.
fn filled_buckets(histogram: &Histogram) -> Vec<(u64, u64)> {
    let (mut filled, mut previous_count) = (Vec::new(), 0);
    for (limit, count) in histogram.cumulative() {
        // The counts are cumulative, so the count of an empty bucket is that of the previous one.
        if count > previous_count {
            filled.push((limit, count));
        }
        previous_count = count;
    }
    filled
}

/// `LATENCY DOCTOR`: a text for operators about the recorded events
fn latency_doctor(call: &mut Call<'_, '_>) {
    let statistics = call.node.statistics.borrow();
    let LatencyEvents { threshold, events } = &statistics.latency_events;
    let mut text = match (threshold, events.is_empty()) {
        (0, _) => {
            "Slow events are not recorded. To change that, use CONFIG SET latency-monitor-threshold with \
                   a number of milliseconds.\n"
                .to_owned()
        }
        (_, true) => format!("No event took {threshold} ms or longer.\n"),
        _ => format!("Events that took {threshold} ms or longer:\n"),
    };
    for (event, Samples { latest, max }) in events {
        text +=
            &format!("{event}: occurred in {} different seconds, the longest took {max} ms\n", latest.len());
    }
    call.reply.verbatim(*b"txt", text.as_bytes());
}

fn latency_graph(call: &mut Call<'_, '_>) {
    call.reply
        .error("ERR LATENCY GRAPH is not supported; use LATENCY HISTORY or the dashboard (setting http)");
}
