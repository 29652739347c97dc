//! Converts the limits for memory and clients, and the keyspace notifications.

use quorate_base::limits::{CLIENT_CONNECTIONS_SETTING_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_base::units::{ShortSuffix, parse_size};
use quorate_console::Failure;
use quorate_store::stream::BLOCK_ENTRIES;
use quorate_store::{EventClasses, EvictionPolicy, Setting};

use super::output::Output;
use super::source::Source;

const SIZE: &str = "a size such as 100mb";

fn size(text: &str) -> Option<u64> {
    parse_size(text, ShortSuffix::Decimal)
}

pub(super) fn convert(source: &mut Source, output: &mut Output) -> Result<(), Failure> {
    if let Some(bytes) = source.take("maxmemory", SIZE, size)? {
        output.set("maxmemory", bytes, "");
    }
    if let Some(policy) =
        source.take_choice("maxmemory-policy", &EvictionPolicy::ALL.map(EvictionPolicy::name))?
    {
        output.set("maxmemory-policy", policy, "");
    }
    if let Some(clients) = source.take("maxclients", "a number", |text| text.parse::<usize>().ok())? {
        let comment =
            if clients > CLIENT_CONNECTIONS_SETTING_MAX { "the highest possible value" } else { "" };
        output.set("clients-max", clients.clamp(1, CLIENT_CONNECTIONS_SETTING_MAX), comment);
    }
    if let Some(bytes) = source.take("proto-max-bulk-len", SIZE, size)? {
        let limit = bytes.clamp(KEY_BYTES_MAX as u64, VALUE_BYTES_MAX as u64);
        output.set("value-bytes-max", limit, "the longest value; at most 64 MiB");
    }
    let entries = |text: &str| text.parse::<i64>().ok().filter(|entries| *entries >= 0);
    let entries = source.take(Setting::STREAM_NODE_MAX_ENTRIES, "a number", entries)?;
    if let Some(entries) = entries.filter(|entries| entries.unsigned_abs() != BLOCK_ENTRIES) {
        output.command(&["config", "set", Setting::STREAM_NODE_MAX_ENTRIES, &entries.to_string()]);
    }
    convert_output_buffers(source, output)?;
    convert_notifications(source, output)
}

/// Each directive has groups of four values: the kind of client, two limits and a time.
fn convert_output_buffers(source: &Source, output: &mut Output) -> Result<(), Failure> {
    let (mut for_subscribers, mut has_others) = (None, false);
    for directive in &source.output_buffer_limits {
        let invalid = || directive.invalid("a kind of client, two sizes and a number of seconds are needed");
        for group in directive.values()?.chunks(4) {
            let [kind, limit, _, _] = group else { return Err(invalid()) };
            if kind == "pubsub" {
                for_subscribers = Some(size(limit).ok_or_else(invalid)?);
            } else {
                has_others = true;
            }
        }
    }
    if let Some(bytes) = for_subscribers {
        let (bytes, comment) =
            if bytes == 0 { (u64::MAX, "the highest possible value") } else { (bytes, "") };
        output.set("subscriber-bytes-max", bytes.clamp(64 << 10, 1 << 30), comment);
    }
    if has_others {
        output.note("except for subscribers, only CONFIG SET changes it: client-output-buffer-limit");
    }
    Ok(())
}

fn convert_notifications(source: &mut Source, output: &mut Output) -> Result<(), Failure> {
    let Some(directive) = source.take_used("notify-keyspace-events")? else { return Ok(()) };
    let (known, unknown): (Vec<u8>, Vec<u8>) =
        directive.value()?.iter().partition(|letter| EventClasses::parse(&[**letter]).is_some());
    if !unknown.is_empty() {
        output.problem(
            &directive,
            &format!("these classes of events are not supported: {}", unknown.escape_ascii()),
        );
    }
    output.command(&[&b"config"[..], b"set", b"notify-keyspace-events", &known]);
    Ok(())
}
