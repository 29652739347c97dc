//! `quorate cli --bigkeys`, `--stat` and `--latency`. Scripts read their lines, which are those of redis-cli.

use std::fmt::Write;
use std::thread;
use std::time::{Duration, Instant};

use quorate_client::{Reply, Value, encode};
use quorate_console::{Failure, print, show, show_bytes};

use super::reply_text::{self, Format};
use super::{Repl, bulk};

/// The types, each with the command for the size of a value, and the unit of that.
const TYPES: [(&str, &str, &str); 6] = [
    ("string", "STRLEN", "bytes"),
    ("list", "LLEN", "items"),
    ("hash", "HLEN", "fields"),
    ("set", "SCARD", "members"),
    ("zset", "ZCARD", "members"),
    ("stream", "XLEN", "entries"),
];

/// The most requests that are sent before their replies are read.
const PIPELINE_LENGTH: usize = 100;

/// `--stat` repeats its heading after this many lines.
const LINES_PER_HEADING: usize = 20;

const PING_PAUSE: Duration = Duration::from_millis(10);

/// The keys of one type.
#[derive(Default)]
struct TypeTotals {
    keys: u64,
    size: u64,
    /// The size and the quoted name of the largest key.
    largest: Option<(u64, String)>,
}

/// Prints the largest key and the totals of each type. Returns `false` after an error reply to SCAN.
pub(super) fn big_keys(repl: &mut Repl, options: &[Vec<u8>], interval: Duration) -> Result<bool, Failure> {
    let (mut totals, mut name_bytes) = (TYPES.map(|_| TypeTotals::default()), 0);
    let is_complete = bulk::scan_with(repl, options, interval, |repl, keys| {
        let types = ask_each(repl, &keys.iter().map(|key| ("TYPE", key)).collect::<Vec<_>>())?;
        // A key can have been deleted meanwhile.
        let position = |name| TYPES.iter().position(|(known, ..)| known.as_bytes() == bytes_of(name));
        let typed: Vec<_> =
            types.iter().zip(keys).filter_map(|(it, key)| Some((position(it)?, key))).collect();
        let sizes = ask_each(repl, &typed.iter().map(|&(at, key)| (TYPES[at].1, key)).collect::<Vec<_>>())?;
        for ((at, key), size) in typed.into_iter().zip(sizes) {
            let Value::Plain(Reply::Integer(size)) = size else { continue };
            let (of_type, size) = (&mut totals[at], size.unsigned_abs());
            name_bytes += bytes_of(key).len() as u64;
            of_type.keys += 1;
            of_type.size += size;
            if of_type.largest.as_ref().is_none_or(|(largest, _)| size > *largest) {
                let name = reply_text::formatted(key);
                of_type.largest = Some((size, String::from_utf8_lossy(name.trim_ascii_end()).into_owned()));
            }
        }
        Ok(true)
    })?;
    show(&summary(&totals, name_bytes)).map(|_| is_complete)
}

fn summary(totals: &[TypeTotals], name_bytes: u64) -> String {
    let all: u64 = totals.iter().map(|it| it.keys).sum();
    let (mut records, mut sums) = (String::new(), String::new());
    for ((name, _, unit), TypeTotals { keys, size, largest }) in TYPES.iter().zip(totals) {
        if let Some((size, key)) = largest {
            let _ = writeln!(records, "Biggest {name:>6} found {key} has {size} {unit}");
        }
        let (share, mean) = (quotient(100 * keys, all), quotient(*size, *keys));
        let _ = writeln!(sums, "{keys} {name}s with {size} {unit} ({share:0>5}% of keys, avg size {mean})");
    }
    format!(
        "-------- summary -------\n\nSampled {all} keys in the keyspace!\n\
         Total key length in bytes is {name_bytes} (avg len {})\n\n{records}\n{sums}",
        quotient(name_bytes, all)
    )
}

/// Sends commands with one key each. A key that has changed its type gets its error as the reply.
fn ask_each(repl: &mut Repl, requests: &[(&str, &Value)]) -> Result<Vec<Value>, Failure> {
    let lost = |error| Failure::io(format!("lost the connection: {error}"));
    let mut replies = Vec::new();
    for part in requests.chunks(PIPELINE_LENGTH) {
        let bytes: Vec<u8> =
            part.iter().flat_map(|(name, key)| encode(&[name.as_bytes(), bytes_of(key)])).collect();
        repl.client()?.send(&bytes).map_err(lost)?;
        for _ in part {
            let reply = repl.client()?.receive().map_err(lost)?;
            let has_other_type = reply.error().is_some_and(|error| error.starts_with(b"WRONGTYPE"));
            replies.push(if has_other_type { reply } else { accepted(reply)? });
        }
    }
    Ok(replies)
}

/// Prints a line with numbers of INFO after each interval, until stdout is closed.
pub(super) fn statistics(repl: &mut Repl, interval: Duration) -> Result<(), Failure> {
    let row = |[keys, memory, clients, blocked, requests, connections]: [&str; 6]| {
        format!("{keys:10} {memory:8} {clients:7} {blocked:7} {requests:19} {connections}\n")
    };
    let heading = "------- data ------ --------------------- load --------------------\n".to_owned()
        + &row(["keys", "mem", "clients", "blocked", "requests", "connections"]);
    let mut previous = None;
    for number in (0..LINES_PER_HEADING).cycle() {
        let reply = accepted(repl.request(&[b"INFO".to_vec()])?)?;
        let info = String::from_utf8_lossy(bytes_of(&reply));
        let fields = || info.lines().filter_map(|line| line.split_once(':'));
        let field = |wanted| fields().find(|(name, _)| *name == wanted).map_or("0", |(_, value)| value);
        let keys_in = |value: &str| value.strip_prefix("keys=")?.split(',').next()?.parse::<u64>().ok();
        let requests: u64 = field("total_commands_processed").parse().unwrap_or(0);
        let line = row([
            &fields().filter_map(|(_, value)| keys_in(value)).sum::<u64>().to_string(),
            field("used_memory_human"),
            field("connected_clients"),
            field("blocked_clients"),
            &format!(
                "{requests} (+{})",
                requests.saturating_sub(previous.replace(requests).unwrap_or(requests))
            ),
            field("total_connections_received"),
        ]);
        if !show_bytes([if number == 0 { &heading } else { "" }, &line].concat().as_bytes())? {
            break;
        }
        thread::sleep(interval);
    }
    Ok(())
}

/// Measures PING in milliseconds. On a terminal, updates its line for ever; otherwise ends after `duration`.
pub(super) fn latency(repl: &mut Repl, duration: Duration) -> Result<(), Failure> {
    repl.client()?;
    let (began, mut min, mut max, mut sum, mut count) = (Instant::now(), u64::MAX, 0, 0, 0);
    loop {
        let sent = Instant::now();
        accepted(repl.request(&[b"PING".to_vec()])?)?;
        let microseconds = u64::try_from(sent.elapsed().as_micros()).expect("no reply takes millennia");
        (min, max) = (min.min(microseconds / 1_000), max.max(microseconds.div_ceil(1_000)));
        (sum, count) = (sum + microseconds, count + 1);
        let mean = quotient(sum, count * 1_000);
        let line = match repl.format {
            Format::Typed => format!("\r\x1b[Kmin: {min}, max: {max}, avg: {mean} ({count} samples)"),
            Format::Raw => format!("{min} {max} {mean} {count}\n"),
            Format::Csv => format!("{min},{max},{mean},{count}\n"),
            Format::Json => {
                format!("{{\"min\": {min}, \"max\": {max}, \"avg\": {mean}, \"count\": {count}}}\n")
            }
        };
        match repl.format {
            Format::Typed if !show_bytes(line.as_bytes())? => return Ok(()),
            Format::Raw | Format::Csv | Format::Json if began.elapsed() >= duration => {
                return print(&line);
            }
            _ => thread::sleep(PING_PAUSE),
        }
    }
}

/// Makes an error reply a failure.
fn accepted(reply: Value) -> Result<Value, Failure> {
    match reply.error() {
        Some(error) => Err(Failure::io(String::from_utf8_lossy(error))),
        None => Ok(reply),
    }
}

fn bytes_of(reply: &Value) -> &[u8] {
    match reply {
        Value::Plain(Reply::Status(bytes) | Reply::Bulk(bytes)) | Value::Verbatim(bytes) => bytes,
        _ => &[],
    }
}

/// With two decimals.
fn quotient(dividend: u64, divisor: u64) -> String {
    let hundredths = (100 * dividend + divisor / 2) / divisor.max(1);
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}
