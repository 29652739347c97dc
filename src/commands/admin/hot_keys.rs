//! HOTKEYS: finds the keys for which the clients of this node need the most time or send the most bytes.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span, WallClock};
use quorate_store::Key;
use quorate_wire::resp::hash_slot::SLOTS;
use quorate_wire::resp::number::parse_i64;

use crate::arguments::to_option;
use crate::context::{Call, NodeInfo};
use crate::help::subcommands::{container, help};
use crate::help::tips;
use crate::spec::{Command, Keys, Run, commands};

pub(crate) const COMMANDS: &[Command] = commands! {
    "hotkeys" -2 [CONTAINER VERSION_6] [] Keys::None,
        "server" "8.6.0" "Depends on the subcommand"
        "Container for commands that find the busiest keys."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "hotkeys|get" 2 [ADMIN NOSCRIPT VERSION_6] [] Keys::None,
        "server" "8.6.0" "O(N) with N counted keys"
        "Returns the busiest keys of this node."
        => Run::Local(get),
        tips: &[tips::VARYING_OUTPUT, tips::SPECIAL_REQUEST, tips::SPECIAL_RESPONSE];
    "hotkeys|help" 2 [LOADING STALE VERSION_6] [] Keys::None,
        "server" "8.6.1" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "hotkeys|reset" 2 [ADMIN NOSCRIPT VERSION_6] [] Keys::None,
        "server" "8.6.0" "O(N) with N counted keys"
        "Deletes the results."
        => Run::Local(reset),
        tips: &[tips::SPECIAL_REQUEST];
    "hotkeys|start" -4 [ADMIN NOSCRIPT VERSION_6] [] Keys::None,
        "server" "8.6.0" "O(1)"
        "Begins to count the time and the bytes of the requests for each key."
        syntax "METRICS count [CPU] [NET] [COUNT keys] [DURATION seconds] [SAMPLE ratio]"
        => Run::Local(start),
        tips: &[tips::SPECIAL_REQUEST];
    "hotkeys|stop" 2 [ADMIN NOSCRIPT VERSION_6] [] Keys::None,
        "server" "8.6.0" "O(1)"
        "Ends the counting, and keeps the results."
        => Run::Local(stop),
        tips: &[tips::SPECIAL_REQUEST];
};

/// When this many keys are counted, those with the lowest counts are forgotten.
const KEYS_MAX: usize = 4_096;

/// The positions of the two metrics in [`Cost`].
const MICROSECONDS: usize = 0;
const BYTES: usize = 1;

/// Microseconds until the reply, and bytes of requests and replies.
type Cost = [u64; 2];

/// The counts since HOTKEYS START.
#[derive(Debug)]
pub struct HotKeys {
    /// Which parts of a [`Cost`] are reported.
    metrics: [bool; 2],
    /// The number of reported keys.
    count: usize,
    /// One of this many commands is counted.
    ratio: u64,
    commands: u64,
    began: (Instant, WallClock),
    /// When the counting ends, or has ended.
    until: Instant,
    /// The processor time of the process at the beginning, and at HOTKEYS STOP.
    cpu: ((u64, u64), Option<(u64, u64)>),
    total: Cost,
    keys: BTreeMap<Key, Cost>,
}

impl HotKeys {
    /// Whether commands are counted at this time.
    pub fn is_active(&self, now: Instant) -> bool {
        now < self.until
    }

    /// Whether the next command is counted.
    pub fn samples_next(&mut self, now: Instant) -> bool {
        self.commands += 1;
        self.is_active(now) && self.commands.is_multiple_of(self.ratio)
    }

    /// Adds microseconds and bytes to the counts of a key.
    pub fn add(&mut self, key: Key, cost: [u64; 2]) {
        for counts in [&mut self.total, self.keys.entry(key).or_default()] {
            *counts = [MICROSECONDS, BYTES].map(|metric| counts[metric].saturating_add(cost[metric]));
        }
        if self.keys.len() >= KEYS_MAX {
            let kept =
                [MICROSECONDS, BYTES].into_iter().flat_map(|metric| self.highest(metric, KEYS_MAX / 4));
            self.keys = kept.map(|(key, cost)| (key.clone(), *cost)).collect();
        }
    }

    /// The keys with the highest counts of a metric, in descending order.
    fn highest(&self, metric: usize, count: usize) -> Vec<(&Key, &Cost)> {
        let mut keys: Vec<_> = self.keys.iter().collect();
        keys.sort_by_key(|(_, cost)| std::cmp::Reverse(cost[metric]));
        keys.truncate(count);
        keys
    }

    /// Parses the arguments of HOTKEYS START.
    fn new(arguments: &[&[u8]], node: &NodeInfo) -> Result<HotKeys, &'static str> {
        let (metrics, options) = parse_metrics(arguments)?;
        let (mut count, mut until, mut ratio) = (10, Instant(u64::MAX), 1);
        for pair in options.chunks(2) {
            let number = pair.get(1).and_then(|word| u32::try_from(parse_i64(word)?).ok());
            match (&*to_option(pair[0]), number) {
                ("slots", _) => return Err("ERR SLOTS parameter cannot be used in non-cluster mode"),
                _ if pair.len() < 2 => return Err("ERR syntax error"),
                ("count", Some(number @ 1..=64)) => count = number as usize,
                ("count", _) => return Err("ERR COUNT must be between 1 and 64"),
                ("duration", Some(seconds @ 1..=1_000_000)) => {
                    until = node.now + Span::milliseconds(1_000).times(seconds.into());
                }
                ("duration", _) => return Err("ERR DURATION must be between 1 and 1000000"),
                ("sample", Some(number @ 1..)) => ratio = number.into(),
                ("sample", _) => return Err("ERR SAMPLE ratio must be positive"),
                _ => return Err("ERR syntax error"),
            }
        }
        let (began, cpu) = ((node.now, node.clock.time), ((node.process.info)().cpu, None));
        Ok(HotKeys { metrics, count, ratio, commands: 0, began, until, cpu, total: [0; 2], keys: [].into() })
    }
}

/// The metrics that the arguments begin with, and the options after them.
type Metrics<'w, 'a> = ([bool; 2], &'w [&'a [u8]]);

/// Parses `METRICS count [CPU] [NET]`.
fn parse_metrics<'w, 'a>(arguments: &'w [&'a [u8]]) -> Result<Metrics<'w, 'a>, &'static str> {
    let [option, count, rest @ ..] = arguments else { return Err("ERR METRICS parameter is required") };
    if to_option(option) != "metrics" {
        return Err("ERR METRICS parameter is required");
    }
    let count = parse_i64(count).and_then(|count| usize::try_from(count).ok());
    let parts = count.filter(|count| (1..=2).contains(count)).and_then(|count| rest.split_at_checked(count));
    let (names, options) = parts.ok_or("ERR METRICS count does not match number of metric types provided")?;
    let metrics = ["cpu", "net"].map(|metric| names.iter().any(|name| to_option(name) == metric));
    if metrics.iter().filter(|is_named| **is_named).count() < names.len() {
        return Err("ERR METRICS no valid metrics passed. Supported: CPU|NET");
    }
    Ok((metrics, options))
}

fn is_active(node: &NodeInfo) -> bool {
    node.modes.hot_keys.borrow().as_ref().is_some_and(|hot_keys| hot_keys.is_active(node.now))
}

fn start(call: &mut Call<'_, '_>) {
    match HotKeys::new(&call.words[2..], call.node) {
        Err(error) => call.reply.error(error),
        Ok(_) if is_active(call.node) => call.reply.error("ERR hotkey tracking session already in progress"),
        Ok(hot_keys) => {
            call.node.modes.hot_keys.replace(Some(hot_keys));
            call.reply.ok();
        }
    }
}

fn stop(call: &mut Call<'_, '_>) {
    let node = call.node;
    match node.modes.hot_keys.borrow_mut().as_mut().filter(|hot_keys| hot_keys.is_active(node.now)) {
        Some(hot_keys) => {
            (hot_keys.until, hot_keys.cpu.1) = (node.now, Some((node.process.info)().cpu));
            call.reply.ok();
        }
        None => call.reply.null(),
    }
}

fn reset(call: &mut Call<'_, '_>) {
    if is_active(call.node) {
        return call.reply.error("ERR hotkey tracking session in progress, stop tracking first");
    }
    call.node.modes.hot_keys.take();
    call.reply.ok();
}

fn get(call: &mut Call<'_, '_>) {
    let (node, reply) = (call.node, &mut *call.reply);
    let hot_keys = node.modes.hot_keys.borrow();
    let Some(hot_keys) = &*hot_keys else { return reply.null() };
    let HotKeys { metrics, total, began, cpu: (before, after), .. } = *hot_keys;
    let after = after.unwrap_or_else(|| (node.process.info)().cpu);
    let numbers = [
        ("tracking-active", hot_keys.is_active(node.now).into(), true),
        ("sample-ratio", hot_keys.ratio, true),
        ("all-commands-all-slots-us", total[MICROSECONDS].saturating_mul(hot_keys.ratio), true),
        ("net-bytes-all-commands-all-slots", total[BYTES].saturating_mul(hot_keys.ratio), true),
        ("collection-start-time-unix-ms", began.1.0, true),
        ("collection-duration-ms", (node.now.min(hot_keys.until) - began.0).0 / 1_000, true),
        ("total-cpu-time-user-ms", after.0.saturating_sub(before.0), metrics[MICROSECONDS]),
        ("total-cpu-time-sys-ms", after.1.saturating_sub(before.1), metrics[MICROSECONDS]),
        ("total-net-bytes", total[BYTES].saturating_mul(hot_keys.ratio), metrics[BYTES]),
    ];
    let numbers: Vec<_> = numbers.into_iter().filter(|(.., is_shown)| *is_shown).collect();
    let lists = [("by-cpu-time-us", MICROSECONDS), ("by-net-bytes", BYTES)];
    let lists: Vec<_> = lists.into_iter().filter(|(_, metric)| metrics[*metric]).collect();
    reply.array(1);
    reply.map(numbers.len() + 1 + lists.len());
    for (name, number, _) in numbers {
        reply.bulk(name.as_bytes());
        reply.integer(number.cast_signed());
    }
    reply.bulk(b"selected-slots");
    reply.array(1);
    reply.array(2);
    reply.integer(0);
    reply.integer(i64::from(SLOTS) - 1);
    for (name, metric) in lists {
        let keys = hot_keys.highest(metric, hot_keys.count);
        reply.bulk(name.as_bytes());
        reply.array(2 * keys.len());
        for (key, cost) in keys {
            reply.bulk(key.as_bytes());
            reply.integer(cost[metric].cast_signed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_key_stays_in_front_of_any_number_of_others() {
        let mut hot_keys = HotKeys::new(&[b"metrics", b"1", b"net"], &NodeInfo::default()).expect("valid");
        for number in 0..10 * KEYS_MAX {
            hot_keys.add(Key::new(number.to_string().as_bytes()), [1, 30]);
            if number % 100 == 0 {
                hot_keys.add(Key::new(b"busy"), [0, 40]);
            }
            assert!(hot_keys.keys.len() < KEYS_MAX);
        }
        assert_eq!(hot_keys.highest(BYTES, 1), [(&Key::new(b"busy"), &[0, 40 * 410])]);
    }
}
