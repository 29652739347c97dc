//! XADD, XRANGE, XDEL, XTRIM and XSETID: the entries of a stream.

use quorate_base::portable::to_usize;
use quorate_store::stream::{Excess, References, Stream, StreamEntry, StreamId};
use quorate_store::{Key, Keyspace, Rule, Value};

use super::ids::{invalid, reply_id, to_end, to_id, to_number, to_start};
use super::producers::Producer;
use super::references::to_references;
use super::{stream_of, wall_time};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::keyspace::collections::reply;
use crate::keyspace::{events, searches};
use crate::spec::Outcome;

/// How many entries `MAXLEN ~` and `MINID ~` remove at most, unless `LIMIT` says otherwise: those of 100
/// blocks, within the bounds of Redis.
fn trimmed_max(store: &Keyspace) -> usize {
    match store.settings().stream_node_max_entries() {
        0 => 10_000,
        entries => 100 * usize::try_from(entries.min(10_000)).expect("it is small"),
    }
}

/// The id of a new entry.
#[derive(Clone, Copy)]
enum NewId {
    /// `*`
    Next,
    /// `milliseconds-*`
    NextOf(u64),
    Given(StreamId),
}

/// The arguments of XTRIM, which are also options of XADD.
struct Trim {
    excess: Excess,
    is_exact: bool,
    count_max: usize,
    references: References,
}

/// The options of XADD and XTRIM.
struct TrimOptions<'a> {
    trim: Option<Trim>,
    /// `IDMP` or `IDMPAUTO` of XADD.
    producer: Option<Producer<'a>>,
    /// `NOMKSTREAM` of XADD.
    creates_no_stream: bool,
    /// The position of the first argument that is no option.
    end: usize,
}

impl<'a> TrimOptions<'a> {
    /// Parses the options after the key, in the order of Redis. `is_add`: for XADD, not XTRIM.
    fn parse(args: &Arguments<'a>, store: &Keyspace, is_add: bool) -> Result<Self, CommandError> {
        let has_new_options = store.version().has(Rule::Redis8Options);
        let (mut references, mut producer, mut creates_no_stream) = (None, None, false);
        let (mut excess, mut is_approximate, mut limit) = (None, false, None);
        let mut at = 1;
        while at < args.len() {
            let rest = args.from(at + 1);
            match &*to_option(args[at]) {
                name @ ("maxlen" | "minid") if !rest.is_empty() => {
                    if excess.is_some() {
                        let text =
                            "syntax error, MAXLEN and MINID options at the same time are not compatible";
                        return Err(CommandError::new(text));
                    }
                    let has_sign = rest.len() > 1 && matches!(rest[0], b"~" | b"=");
                    is_approximate = has_sign && rest[0] == b"~";
                    let word = rest[usize::from(has_sign)];
                    excess = Some(if name == "maxlen" {
                        Excess::Beyond(to_size(word, "The MAXLEN argument must be >= 0.")?)
                    } else {
                        Excess::Below(to_id(word, 0)?)
                    });
                    at += 1 + usize::from(has_sign);
                }
                "limit" if !rest.is_empty() => {
                    limit = Some(to_size(rest[0], "The LIMIT argument must be >= 0.")?);
                    at += 1;
                }
                "nomkstream" if is_add => creates_no_stream = true,
                name if has_new_options && references.is_none() && to_references(name).is_some() => {
                    references = to_references(name);
                }
                name @ ("idmp" | "idmpauto")
                    if has_new_options && is_add && rest.len() > usize::from(name == "idmp") =>
                {
                    if producer.is_some() {
                        return Err(CommandError::new(
                            "syntax error, IDMP/IDMPAUTO specified multiple times",
                        ));
                    }
                    producer = Some(Producer::new(rest[0], (name == "idmp").then(|| rest[1]))?);
                    at += 1 + usize::from(name == "idmp");
                }
                _ if is_add => break,
                _ => return Err(CommandError::syntax()),
            }
            at += 1;
        }
        if is_add
            && let Some(word) = args.get(at)
            && !matches!(NewId::parse(word)?, NewId::Next)
            && producer.is_some()
        {
            return Err(CommandError::new(
                "syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
            ));
        }
        if excess.is_none() && limit.is_some_and(|limit| limit > 0) {
            let text = "syntax error, LIMIT cannot be used without specifying a trimming strategy";
            return Err(CommandError::new(text));
        }
        if has_new_options && !is_add && excess.is_none() {
            return Err(CommandError::new("syntax error, XTRIM must be called with a trimming strategy"));
        }
        let count_max = to_count_max(store, limit, is_approximate)?;
        let references = references.unwrap_or_default();
        let trim = excess.map(|excess| Trim { excess, is_exact: !is_approximate, count_max, references });
        Ok(TrimOptions { trim, producer, creates_no_stream, end: at })
    }
}

/// How many entries may be removed with this number after `LIMIT`.
fn to_count_max(store: &Keyspace, limit: Option<usize>, is_approximate: bool) -> Result<usize, CommandError> {
    match (limit, is_approximate) {
        (Some(_), false) => {
            Err(CommandError::new("syntax error, LIMIT cannot be used without the special ~ option"))
        }
        (None, false) | (Some(0), true) => Ok(usize::MAX),
        (limit, true) => Ok(limit.unwrap_or_else(|| trimmed_max(store))),
    }
}

/// Parses a number that must not be negative.
fn to_size(word: &[u8], error: &str) -> Result<usize, CommandError> {
    to_usize(to_integer(word)?).ok_or_else(|| CommandError::new(error))
}

impl Trim {
    /// Removes entries. Returns their number.
    fn apply(&self, store: &mut Keyspace, key: &Key) -> Result<usize, CommandError> {
        let Trim { excess, is_exact, count_max, references } = *self;
        if references != References::Keep {
            let trim = |stream: &mut Stream| {
                let (count, visited) = stream.trim_each(excess, count_max, references);
                // One more for the search of the group that has read least.
                searches::count_references(visited + 1, stream.groups().len());
                count
            };
            return Ok(store.change(key, trim)?);
        }
        let trim = |stream: &mut Stream| stream.trim(excess, is_exact, count_max);
        let removed = store.change(key, trim)?;
        Ok(store.discard(removed))
    }
}

impl NewId {
    fn parse(word: &[u8]) -> Result<NewId, CommandError> {
        if word == b"*" {
            return Ok(NewId::Next);
        }
        match word.strip_suffix(b"-*") {
            Some(milliseconds) => {
                let text = std::str::from_utf8(milliseconds).unwrap_or("-");
                to_number(text).map(NewId::NextOf).ok_or_else(invalid)
            }
            None => to_id(word, 0).map(NewId::Given),
        }
    }

    /// The id that XADD gives to a new entry. `last` is the last id of the stream, and `now` the Unix time in
    /// milliseconds, for `*`. Fails unless the id is higher than `last`.
    fn after(self, last: StreamId, now: u64) -> Result<StreamId, CommandError> {
        let Some(next) = last.next() else {
            let text = "The stream has exhausted the last possible ID, unable to add more items";
            return Err(CommandError::new(text));
        };
        let first_of = |milliseconds| StreamId { milliseconds, number: 0 };
        let id = match self {
            NewId::Next => first_of(now).max(next),
            NewId::NextOf(milliseconds) if milliseconds == last.milliseconds => next,
            NewId::NextOf(milliseconds) => first_of(milliseconds),
            NewId::Given(id) => id,
        };
        let is_in_order = id > last && !matches!(self, NewId::NextOf(first) if first != id.milliseconds);
        let text = "The ID specified in XADD is equal or smaller than the target stream top item";
        if is_in_order { Ok(id) } else { Err(CommandError::new(text)) }
    }
}

/// `XADD key [NOMKSTREAM] [MAXLEN|MINID [=|~] threshold [LIMIT count]] *|id field value ...`
pub(super) fn add(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let TrimOptions { trim, producer, creates_no_stream, end } = TrimOptions::parse(args, store, true)?;
    let (id, fields) = match args.from(end) {
        [id, fields @ ..] if !fields.is_empty() && fields.len().is_multiple_of(2) => {
            (NewId::parse(id)?, fields)
        }
        _ => return Err(CommandError::wrong_arity("xadd")),
    };
    args.check_values(end + 1)?;
    if matches!(id, NewId::Given(StreamId::MIN)) {
        return Err(CommandError::new("The ID specified in XADD must be greater than 0-0"));
    }
    let key = args.key(0)?;
    if creates_no_stream && store.collection::<Stream>(&key)?.is_none() {
        return Ok(Value::Nil);
    }
    let (now, message) =
        (wall_time(store), producer.map(|producer| (producer.name, producer.message(fields))));
    if let Some((producer, message)) = &message
        && let Some(id) =
            stream_of(store, args)?.and_then(|stream| stream.find_message(producer, message, now))
    {
        store.change(&key, Stream::count_duplicate)?;
        return Ok(reply_id(id));
    }
    let block_entries_max = store.settings().stream_node_max_entries();
    let add = |stream: &mut Stream| {
        let id = id.after(stream.totals().last_id, now.0)?;
        stream.add_with_limit(id, fields, block_entries_max);
        if let Some((producer, message)) = &message {
            stream.remember_message(producer, message, id, now);
        }
        Ok::<_, CommandError>(id)
    };
    let id = store.change(&key, add)??;
    store.notify(&key, "xadd");
    if let Some(trim) = trim
        && trim.apply(store, &key)? > 0
    {
        store.notify(&key, "xtrim");
    }
    Ok(reply_id(id))
}

/// `XTRIM key MAXLEN|MINID [=|~] threshold [LIMIT count]`
pub(super) fn trim(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let trim = TrimOptions::parse(args, store, false)?.trim.ok_or_else(CommandError::syntax)?;
    let key = args.key(0)?;
    if store.collection::<Stream>(&key)?.is_none() {
        return Ok(Value::Integer(0));
    }
    let count = trim.apply(store, &key)?;
    Ok(events::counted(store, args, "xtrim", count))
}

/// `XDEL key id ...`
pub(super) fn delete(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    if stream_of(store, args)?.is_none() {
        return Ok(Value::Integer(0));
    }
    let ids = args[1..].iter().map(|word| to_id(word, 0)).collect::<Result<Vec<_>, _>>()?;
    let delete = |stream: &mut Stream| ids.iter().filter(|id| stream.remove(**id)).count();
    let count = store.change(&args.key(0)?, delete)?;
    Ok(events::counted(store, args, "xdel", count))
}

/// The reply for an entry: its id and its fields.
pub(super) fn reply_entry(entry: &StreamEntry<'_>) -> Value {
    Value::Array(vec![reply_id(entry.id), Value::Array(entry.fields().map(Value::bytes).collect())])
}

/// `XRANGE key start end [COUNT count]`, and XREVRANGE with the end first.
pub(super) fn range(store: &Keyspace, args: &Arguments<'_>, is_reversed: bool) -> Outcome {
    let (first, last, count) = to_range(args, is_reversed)?;
    let Some(stream) = stream_of(store, args)? else { return Ok(Value::Array(Vec::new())) };
    if count == 0 {
        return Ok(Value::NilArray);
    }
    let entries = if is_reversed {
        reply(stream.range_back(first, last).take(count).map(|entry| reply_entry(&entry)))
    } else {
        reply(stream.range(first, last).take(count).map(|entry| reply_entry(&entry)))
    };
    entries.map(Value::Array)
}

/// Parses the arguments of XRANGE or XREVRANGE: the lowest id, the highest id, and the count.
pub(super) fn to_range(
    args: &Arguments<'_>,
    is_reversed: bool,
) -> Result<(StreamId, StreamId, usize), CommandError> {
    let (first, last) = if is_reversed { (args[2], args[1]) } else { (args[1], args[2]) };
    let (first, last) = (to_start(first)?, to_end(last)?);
    let mut count = usize::MAX;
    for option in args[3..].chunks(2) {
        match option {
            [name, number] if to_option(name) == "count" => {
                count = to_usize(to_integer(number)?).unwrap_or(0);
            }
            _ => return Err(CommandError::syntax()),
        }
    }
    Ok((first, last, count))
}

/// `XSETID key last-id [ENTRIESADDED number] [MAXDELETEDID id]`
pub(super) fn set_last_id(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let last_id = to_id(args[1], 0)?;
    let (mut added, mut max_deleted_id) = (None, None);
    for option in args[2..].chunks(2) {
        match option {
            [name, number] if to_option(name) == "entriesadded" => {
                let number = to_integer(number)?;
                let number = u64::try_from(number);
                added = Some(number.map_err(|_| CommandError::new("entries_added must be positive"))?);
            }
            [name, id] if to_option(name) == "maxdeletedid" => {
                let id = to_id(id, 0)?;
                if id > last_id {
                    let text = "The ID specified in XSETID is smaller than the provided max_deleted_entry_id";
                    return Err(CommandError::new(text));
                }
                // As in Redis, 0-0 has no effect.
                max_deleted_id = Some(id).filter(|id| *id != StreamId::MIN);
            }
            _ => return Err(CommandError::syntax()),
        }
    }
    let stream = stream_of(store, args)?.ok_or_else(CommandError::no_such_key)?;
    if last_id < stream.totals().max_deleted_id && store.version().has(Rule::Redis8ArgumentChecks) {
        return Err(CommandError::new(
            "The ID specified in XSETID is smaller than current max_deleted_entry_id",
        ));
    }
    let last_entry = stream.range_back(StreamId::MIN, StreamId::MAX).next();
    if last_entry.is_some_and(|entry| last_id < entry.id) {
        let text = "The ID specified in XSETID is smaller than the target stream top item";
        return Err(CommandError::new(text));
    }
    if last_entry.is_some() && added.is_some_and(|added| added < stream.len() as u64) {
        let text = "The entries_added specified in XSETID is smaller than the target stream length";
        return Err(CommandError::new(text));
    }
    store.change(&args.key(0)?, |stream: &mut Stream| stream.set_last_id(last_id, added, max_deleted_id))?;
    events::emit(store, args, "xsetid");
    Ok(Value::Okay)
}
