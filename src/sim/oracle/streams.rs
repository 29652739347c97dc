//! A simple, independent implementation of the commands for streams that clients use.
//!
//! All ids begin with `0-`, so only their second number is stored. A stream has at most one group.

use quorate_base::{codec, lower_limits};
use quorate_commands::Invocation;
use quorate_store::{Bytes, Value};
use serde::{Deserialize, Serialize};

use super::collections::Effect;
use crate::workload::requests::is_cut;

/// A stream.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Stream {
    last: u64,
    /// The id of each entry, and the number that it contains.
    entries: Vec<(u64, Vec<u8>)>,
    group: Option<Group>,
}

/// A consumer group.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Group {
    last: u64,
    /// The id of each pending entry, in order, and the consumer that has it.
    pub pending: Vec<(u64, Vec<u8>)>,
}

/// Whether a command is about streams.
pub(super) fn is_known(invocation: &Invocation<'_>) -> bool {
    invocation.command.group == "stream"
}

/// The key among the arguments of a command.
fn key<'a>(invocation: &Invocation<'_>, words: &[&'a [u8]]) -> &'a [u8] {
    match invocation.command.name {
        "xread" | "xreadgroup" => words[words.len() - 2],
        _ => words[0],
    }
}

/// Executes a command. `value` returns the present value of a key, and `actual` is the reply of the store.
pub(super) fn execute(
    invocation: &Invocation<'_>,
    value: impl Fn(&[u8]) -> Value,
    actual: &Value,
) -> Option<Effect> {
    if is_cut(actual) {
        return Some(Effect { changes: Vec::new(), reply: actual.clone() });
    }
    let words = invocation.arguments();
    match words.iter().position(|word| *word == b"STREAMS") {
        Some(before) if invocation.command.name == "xreadgroup" && words.len() - before > 3 => {
            Some(deliver_all(words[2], &words[before + 1..], value, actual))
        }
        // Without a margin, a group gets one entry at a time.
        _ if invocation.is_above_capacity() && count_entries(actual) == Some(1) => {
            execute_on_one(invocation, value, 1)
        }
        _ => execute_on_one(invocation, value, u64::MAX),
    }
}

/// The number of entries of the first stream in a reply to XREADGROUP.
fn count_entries(reply: &Value) -> Option<usize> {
    Some(reply.elements()?.first()?.elements()?.get(1)?.elements()?.len())
}

/// Executes a command with one key. Without `COUNT`, XREADGROUP delivers up to `count_max` new entries.
fn execute_on_one(
    invocation: &Invocation<'_>,
    value: impl Fn(&[u8]) -> Value,
    count_max: u64,
) -> Option<Effect> {
    let words = invocation.arguments();
    let key = key(invocation, &words);
    let old = value(key);
    let found = stream_of(&old);
    let exists = found.is_some();
    let mut stream = found.unwrap_or_default();
    let reply = match invocation.command.name {
        "xadd" => {
            let new = stream.last + 1;
            stream.last = new;
            stream.entries.push((new, words[words.len() - 1].to_vec()));
            if words[1] == b"MAXLEN" {
                stream.trim(4);
            }
            id(new)
        }
        "xtrim" => Value::count(stream.trim(usize::from(words[2][0] - b'0'))),
        "xdel" => {
            let id = id_in(words[1]);
            Value::count(stream.entries.extract_if(.., |entry| entry.0 == id).count())
        }
        "xgroup|create" if stream.group.is_some() => {
            Value::Error("BUSYGROUP Consumer Group name already exists".into())
        }
        "xgroup|create" => {
            stream.group = Some(Group::default());
            let changes = vec![(key.to_vec(), to_value(&stream))];
            return Some(Effect { changes, reply: Value::Okay });
        }
        "xgroup|destroy" if !exists => return Some(error(NO_STREAM)),
        "xgroup|destroy" => Value::flag(stream.group.take().is_some()),
        "xack" => {
            let id = id_in(words[2]);
            let pending =
                stream.group.iter_mut().flat_map(|group| group.pending.extract_if(.., |it| it.0 == id));
            Value::count(pending.count())
        }
        "xautoclaim" => match stream.claim(words[2]) {
            Some(reply) => reply,
            None => return Some(missing_group(key, "")),
        },
        "xreadgroup" => {
            if stream.group.is_none() {
                return Some(missing_group(key, " in XREADGROUP with GROUP option"));
            }
            let (consumer, count) =
                (words[2], if words[3] == b"COUNT" { id_in(words[4]) } else { count_max });
            match words[words.len() - 1] {
                b">" => stream.deliver(consumer, count).map_or(Value::Nil, |entries| named(key, entries)),
                _ => named(key, stream.delivered(consumer)),
            }
        }
        _ => return None,
    };
    // A stream that does not exist stays missing, unless an entry was added.
    let changes =
        if exists || stream.last > 0 { vec![(key.to_vec(), to_value(&stream))] } else { Vec::new() };
    Some(Effect { changes, reply })
}

/// XREADGROUP for the new entries of several streams. If they do not fit into a reply, the last streams are
/// missing in it, and nothing of them is delivered.
fn deliver_all(
    consumer: &[u8],
    keys_and_ids: &[&[u8]],
    value: impl Fn(&[u8]) -> Value,
    actual: &Value,
) -> Effect {
    let keys = &keys_and_ids[..keys_and_ids.len() / 2];
    let streams: Vec<_> = keys.iter().map(|key| (*key, stream_of(&value(key)).unwrap_or_default())).collect();
    if let Some((key, _)) = streams.iter().find(|(_, stream)| stream.group.is_none()) {
        return missing_group(key, " in XREADGROUP with GROUP option");
    }
    let count_max = match actual {
        Value::Array(returned) if lower_limits::are_active() => returned.len(),
        _ => usize::MAX,
    };
    let new = streams.into_iter().filter_map(|(key, mut stream)| {
        let entries = stream.deliver(consumer, u64::MAX)?;
        let reply = Value::Array(vec![Value::bytes(key), entries]);
        Some(((key.to_vec(), to_value(&stream)), reply))
    });
    let (changes, replies): (Vec<_>, Vec<_>) = new.take(count_max).unzip();
    let reply = if replies.is_empty() { Value::Nil } else { Value::Array(replies) };
    Effect { changes, reply }
}

/// Executes a command that only reads. `value` returns the present value of a key.
pub(super) fn read(invocation: &Invocation<'_>, value: impl Fn(&[u8]) -> Value) -> Option<Value> {
    let words = invocation.arguments();
    let key = key(invocation, &words);
    let stream = stream_of(&value(key)).unwrap_or_default();
    Some(match invocation.command.name {
        "xrange" => entries(stream.entries.iter()),
        "xread" => {
            let start = match words[words.len() - 1] {
                b"$" => stream.last,
                id => id_in(id),
            };
            let new: Vec<_> = stream.entries.iter().filter(|entry| entry.0 > start).collect();
            if new.is_empty() { Value::Nil } else { named(key, entries(new.into_iter())) }
        }
        "xpending" => match &stream.group {
            None => missing_group(key, "").reply,
            Some(Group { pending, .. }) => {
                let (Some(first), Some(last)) = (pending.first(), pending.last()) else {
                    return Some(Value::Array(vec![Value::Integer(0), Value::Nil, Value::Nil, Value::Nil]));
                };
                let mut consumers: Vec<&Vec<u8>> = pending.iter().map(|(_, consumer)| consumer).collect();
                consumers.sort_unstable();
                let counts = consumers.chunk_by(|one, next| one == next).map(|same| {
                    Value::Array(vec![Value::bytes(same[0]), Value::bytes(same.len().to_string().as_bytes())])
                });
                let counts = Value::Array(counts.collect());
                Value::Array(vec![Value::count(pending.len()), id(first.0), id(last.0), counts])
            }
        },
        _ => return None,
    })
}

/// The effect of a blocking command; `None` if it has to wait. `has_own_error`: the client has waited before,
/// in a cluster version that has another error for this case.
pub(super) fn take(
    invocation: &Invocation<'_>,
    value: impl Fn(&[u8]) -> Value,
    has_own_error: bool,
) -> Option<Effect> {
    if invocation.command.name == "xread" {
        let reply = read(invocation, value).filter(|reply| *reply != Value::Nil)?;
        return Some(Effect { changes: Vec::new(), reply });
    }
    let has_stream = stream_of(&value(key(invocation, &invocation.arguments()))).is_some();
    let effect = execute_on_one(invocation, value, u64::MAX).filter(|effect| effect.reply != Value::Nil)?;
    if has_own_error && matches!(effect.reply, Value::Error(_)) {
        return Some(error(match has_stream {
            true => "NOGROUP the consumer group this client was blocked on no longer exists",
            false => "UNBLOCKED the stream key no longer exists",
        }));
    }
    Some(effect)
}

/// The id that `$` stands for in a blocking `XREAD`: the present last id of the stream. `None` if the command
/// does not end with `$`. A waiting client keeps this id, so that it gets the entries that are added later.
pub(super) fn last_id(invocation: &Invocation<'_>, value: impl Fn(&[u8]) -> Value) -> Option<String> {
    let words = invocation.arguments();
    let is_from_end = words.last() == Some(&&b"$"[..]);
    let stream = stream_of(&value(key(invocation, &words))).unwrap_or_default();
    is_from_end.then(|| format!("0-{}", stream.last))
}

impl Stream {
    /// Removes the oldest entries until there are at most `len_max`. Returns how many were removed.
    fn trim(&mut self, len_max: usize) -> usize {
        self.entries.drain(..self.entries.len().saturating_sub(len_max)).count()
    }

    /// Delivers new entries to a consumer of the group.
    fn deliver(&mut self, consumer: &[u8], count: u64) -> Option<Value> {
        let group = self.group.as_mut()?;
        let new = self.entries.iter().filter(|entry| entry.0 > group.last);
        let new: Vec<_> = new.take(usize::try_from(count).unwrap_or(usize::MAX)).collect();
        group.last = new.last()?.0;
        group.pending.extend(new.iter().map(|entry| (entry.0, consumer.to_vec())));
        Some(entries(new.into_iter()))
    }

    /// The entries that a consumer has got and not acknowledged.
    fn delivered(&self, consumer: &[u8]) -> Value {
        let pending = self.group.iter().flat_map(|group| &group.pending).filter(|it| it.1 == consumer);
        let reply = pending.map(|(number, _)| match self.entries.iter().find(|entry| entry.0 == *number) {
            Some((_, content)) => entry(*number, content),
            None => Value::Array(vec![id(*number), Value::Nil]),
        });
        Value::Array(reply.collect())
    }

    /// `XAUTOCLAIM ... 0 - JUSTID`: gives all pending entries to a consumer, except those that were deleted.
    fn claim(&mut self, consumer: &[u8]) -> Option<Value> {
        let group = self.group.as_mut()?;
        let exists = |(number, _): &mut (u64, Vec<u8>)| self.entries.iter().any(|entry| entry.0 == *number);
        let deleted = group.pending.extract_if(.., |pending| !exists(pending)).map(|it| id(it.0)).collect();
        group.pending.iter_mut().for_each(|(_, owner)| *owner = consumer.to_vec());
        let claimed = group.pending.iter().map(|it| id(it.0)).collect();
        Some(Value::Array(vec![Value::bytes(b"0-0"), Value::Array(claimed), Value::Array(deleted)]))
    }
}

const NO_STREAM: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may \
                         want to use the MKSTREAM option to create an empty stream automatically.";

fn error(text: &str) -> Effect {
    Effect { changes: Vec::new(), reply: Value::Error(text.into()) }
}

/// The error for a missing stream or group. `place` is the end of its text, which depends on the command.
fn missing_group(key: &[u8], place: &str) -> Effect {
    let key = String::from_utf8_lossy(key);
    error(&format!("NOGROUP No such key '{key}' or consumer group 'g'{place}"))
}

/// The reply of `XREAD` or `XREADGROUP` for one stream: its key and these entries.
fn named(key: &[u8], entries: Value) -> Value {
    Value::Array(vec![Value::Array(vec![Value::bytes(key), entries])])
}

fn entries<'a>(entries: impl Iterator<Item = &'a (u64, Vec<u8>)>) -> Value {
    Value::Array(entries.map(|(number, content)| entry(*number, content)).collect())
}

fn entry(number: u64, content: &[u8]) -> Value {
    Value::Array(vec![id(number), Value::Array(vec![Value::bytes(b"n"), Value::bytes(content)])])
}

fn id(number: u64) -> Value {
    Value::Bytes(Bytes::from(format!("0-{number}").into_bytes()))
}

/// The second number of an id, or a whole number.
fn id_in(word: &[u8]) -> u64 {
    let text = String::from_utf8_lossy(word);
    text.rsplit('-').next().and_then(|number| number.parse().ok()).unwrap_or(0)
}

/// The stream in a value that `to_value` has encoded; `None` for a missing key.
fn stream_of(value: &Value) -> Option<Stream> {
    if let Value::Bytes(bytes) = value { codec::decode(bytes).ok() } else { None }
}

/// Encodes a stream as bytes, because the model stores the content of every key as a `Value`.
fn to_value(stream: &Stream) -> Value {
    Value::Bytes(codec::encode(stream).into())
}
