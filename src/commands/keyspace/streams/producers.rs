//! `XADD IDMP`, XCFGSET and XIDMPRECORD: a producer can repeat a message without adding it twice.

use quorate_base::time::WallClock;
use quorate_rdb::Producers;
use quorate_store::stream::Stream;
use quorate_store::{Keyspace, Value};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use super::ids::to_id;
use super::{stream_of, wall_time};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::spec::Outcome;

/// The limit of Redis for `IDMP-DURATION`.
const SECONDS_MAX: u32 = 86_400;

/// The limit of Redis for `IDMP-MAXSIZE`.
const MESSAGES_MAX: u32 = 10_000;

/// The option `IDMP` or `IDMPAUTO` of XADD.
#[derive(Clone, Copy)]
pub(super) struct Producer<'a> {
    pub(super) name: &'a [u8],
    /// `None`: the content identifies the message.
    message: Option<&'a [u8]>,
}

impl<'a> Producer<'a> {
    pub(super) fn new(name: &'a [u8], message: Option<&'a [u8]>) -> Result<Producer<'a>, CommandError> {
        let problem = match (name, message) {
            ([], Some(_)) => "IDMP requires a non-empty producer ID",
            ([], None) => "IDMPAUTO requires a non-empty producer ID",
            (_, Some([])) => "IDMP requires a non-empty idempotent ID",
            _ => return Ok(Producer { name, message }),
        };
        Err(CommandError::new(&format!("syntax error, {problem}")))
    }

    /// The name of the message with these fields and values.
    pub(super) fn message(&self, fields: &[&[u8]]) -> Vec<u8> {
        self.message.map_or_else(|| message_of_fields(fields), Vec::from)
    }
}

/// The name that `XADD IDMPAUTO` gives to the message with these fields and values. Their order does not
/// matter.
pub fn message_of_fields(fields: &[&[u8]]) -> Vec<u8> {
    let hashes = fields.as_chunks().0.iter().map(|[field, value]| xxh3_128_with_seed(value, xxh3_64(field)));
    hashes.fold(0, u128::wrapping_add).to_be_bytes().into()
}

/// Adds the settings and messages in a payload to a new stream. `None` if they are not valid.
pub(in crate::keyspace) fn restore_producers(stream: &mut Stream, producers: &Producers) -> Option<()> {
    let setting = |number: u64, limit: u32| u32::try_from(number).ok().filter(|it| (1..=limit).contains(it));
    let seconds = setting(producers.seconds, SECONDS_MAX)?;
    drop(stream.set_deduplication(seconds, setting(producers.messages_max, MESSAGES_MAX)?));
    for message in &producers.messages {
        // With this time, no message counts as expired.
        stream.remember_message(&message.producer, &message.name, message.id, WallClock(0));
    }
    stream.set_message_counts(producers.added, producers.duplicates);
    Some(())
}

/// `XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]`
pub(super) fn configure(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let old = stream_of(store, args)?.ok_or_else(CommandError::no_such_key)?.deduplication();
    let (mut seconds, mut messages_max) = (None, None);
    for option in args[1..].chunks(2) {
        let name = to_option(option[0]).to_uppercase();
        let (setting, limit, unit) = match (&*name, option.len()) {
            ("IDMP-DURATION", 2) => (&mut seconds, SECONDS_MAX, "seconds"),
            ("IDMP-MAXSIZE", 2) => (&mut messages_max, MESSAGES_MAX, "entries"),
            _ => return Err(CommandError::syntax()),
        };
        if setting.is_some() {
            return Err(CommandError::new(&format!("{name} specified multiple times")));
        }
        *setting = u32::try_from(to_integer(option[1])?).ok().filter(|number| (1..=limit).contains(number));
        if setting.is_none() {
            return Err(CommandError::new(&format!("{name} must be between 1 and {limit} {unit}")));
        }
    }
    if args.len() == 1 {
        return Err(CommandError::new("At least one parameter must be specified"));
    }
    let (seconds, messages_max) = (seconds.unwrap_or(old.seconds), messages_max.unwrap_or(old.messages_max));
    let removed =
        store.change(&args.key(0)?, |stream: &mut Stream| stream.set_deduplication(seconds, messages_max))?;
    store.discard(removed);
    Ok(Value::Okay)
}

/// `XIDMPRECORD key producer message id`
pub(super) fn record(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let stream = stream_of(store, args)?.ok_or_else(CommandError::no_such_key)?;
    let (producer, message, id, now) = (args.value(1)?, args.value(2)?, to_id(args[3], 0)?, wall_time(store));
    // The entry can come from a server whose clock is ahead, and on which an earlier message has expired.
    let added_at = now.max(WallClock(id.milliseconds.saturating_add(1)));
    let problem = match stream.find_message(producer, message, added_at) {
        _ if producer.is_empty() => "producer ID must be non-empty",
        _ if message.is_empty() => "idempotent ID must be non-empty",
        _ if stream.get(id).is_none() => "No such message in stream",
        Some(earlier) if earlier == id => return Ok(Value::Okay),
        Some(_) => "IID already exists for this producer with a different stream ID",
        None => {
            store.change(&args.key(0)?, |stream: &mut Stream| {
                stream.remember_message(producer, message, id, now);
            })?;
            return Ok(Value::Okay);
        }
    };
    Err(CommandError::new(problem))
}
