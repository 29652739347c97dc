//! What the commands for lists, hashes, sets and sorted sets have in common.

use std::collections::BTreeSet;
use std::ops::Range;

use quorate_base::limits::{SCAN_BYTES_MAX, SCAN_VISITED_MAX};
use quorate_base::portable::to_usize;
use quorate_base::prng::Prng;
use quorate_store::{ClusterVersion, Collection, Key, Keyspace, Name, Rule, Value};
use quorate_wire::resp::ReplyWriter;
use quorate_wire::resp::number::matches;

use crate::arguments::{Arguments, to_integer, to_keys, to_option, to_pattern};
use crate::error::CommandError;
use crate::limits::allowance;
use crate::limits::reply_room;
use crate::spec::Outcome;

/// HSCAN, SSCAN and ZSCAN return a collection with up to this many elements in one call, whatever COUNT is.
/// Redis does the same with collections in its compact encoding.
pub(super) const SCANNED_AT_ONCE_MAX: usize = 128;

/// The size of a short string in the protocol, in bytes. A reply begins with this room for each element.
const USUAL_ELEMENT_BYTES: usize = 40;

/// The kind of a reply with several elements. RESP3 distinguishes them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shape {
    Array,
    Set,
    Map,
}

impl Shape {
    pub(super) fn of(self, values: Vec<Value>) -> Value {
        match self {
            Shape::Array => Value::Array(values),
            Shape::Set => Value::Set(values),
            Shape::Map => Value::Map(values),
        }
    }
}

/// Collects the elements of a reply. Fails if they exceed the size limit.
pub(super) fn reply(elements: impl Iterator<Item = Value>) -> Result<Vec<Value>, CommandError> {
    reply_within(reply_room::bytes_max(), elements)
}

/// Like [`reply`], with another limit. For commands that remove the elements that they return: the limit is
/// then [`Arguments::reply_bytes_max`], which is smaller if the same log entry has earlier replies. The
/// removal cannot be undone, so the size must be checked first.
pub(super) fn reply_within(
    bytes_max: usize,
    elements: impl Iterator<Item = Value>,
) -> Result<Vec<Value>, CommandError> {
    check_count(elements.size_hint().0, bytes_max)?;
    let (mut values, mut bytes) = (Vec::with_capacity(elements.size_hint().0), 0);
    for value in elements {
        bytes += value.size();
        if allowance::exceeds(bytes, bytes_max) {
            return Err(CommandError::reply_too_long());
        }
        values.push(value);
    }
    Ok(values)
}

/// The whole reply of a command, which consists of `count` strings. Its limit is the same in both forms.
pub(super) fn reply_strings(
    shape: Shape,
    count: impl FnOnce() -> usize,
    strings: impl Iterator<Item = impl AsRef<[u8]>>,
) -> Outcome {
    let Some(protocol) = reply_room::protocol() else {
        let values = reply(strings.map(|it| Value::bytes(it.as_ref())))?;
        return Ok(shape.of(values));
    };

    let (count, bytes_max) = (count(), reply_room::bytes_max());
    let mut counted = count.saturating_mul(Value::OWN_BYTES);
    if allowance::exceeds(counted, bytes_max) {
        return Err(CommandError::reply_too_long());
    }

    let mut bytes = Vec::with_capacity((count + 1) * USUAL_ELEMENT_BYTES);
    let mut writer = ReplyWriter::new(&mut bytes, protocol);
    match shape {
        Shape::Array => writer.array(count),
        Shape::Set => writer.set(count),
        Shape::Map => writer.map(count / 2),
    }

    let mut written = 0;
    for string in strings {
        let string = string.as_ref();
        counted += string.len();
        if allowance::exceeds(counted, bytes_max) {
            return Err(CommandError::reply_too_long());
        }
        writer.bulk(string);
        written += 1;
    }
    assert_eq!(written, count, "the header announces all elements");

    // Only the length counts against the memory of the client.
    bytes.shrink_to(2 * bytes.len());
    Ok(Value::Encoded(bytes))
}

/// Checks that a reply with this number of elements is not too long even without their contents. Must be
/// called before all elements of a collection are visited, because there can be many millions.
pub(super) fn check_count(elements: usize, bytes_max: usize) -> Result<(), CommandError> {
    let bytes = elements.saturating_mul(Value::OWN_BYTES);
    if allowance::exceeds(bytes, bytes_max) { Err(CommandError::reply_too_long()) } else { Ok(()) }
}

/// Checks the size of a reply before a command removes or replaces what it returns.
pub(super) fn check_size(reply: &Value, bytes_max: usize) -> Result<(), CommandError> {
    if reply.size() > bytes_max { Err(CommandError::reply_too_long()) } else { Ok(()) }
}

/// The positions from `start` to `end`, both included. Negative numbers count from the end of the collection.
pub(super) fn positions(length: usize, start: i64, end: i64) -> Range<usize> {
    let length = i64::try_from(length).expect("a collection is far shorter");
    let from_start = |at: i64| if at < 0 { length.saturating_add(at) } else { at };
    let (start, end) = (from_start(start).max(0), from_start(end).min(length - 1));
    let position = |at: i64| usize::try_from(at).expect("it is between zero and the length");
    if start > end { 0..0 } else { position(start)..position(end) + 1 }
}

/// The positions of random elements, for the `count` of HRANDFIELD, SRANDMEMBER and ZRANDMEMBER: up to
/// `count` different ones, or, if it is negative, exactly `-count` that can be equal.
pub(super) fn random_positions(mut prng: Prng, len: usize, count: i64) -> Box<dyn Iterator<Item = usize>> {
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count < 0 {
        return Box::new((0..wanted).map(move |_| prng.place(len)));
    }
    if wanted >= len {
        return Box::new(0..len);
    }
    // Draw the positions to return, or the positions to leave out, whichever are fewer.
    let drawn = wanted.min(len - wanted);
    let mut positions = BTreeSet::new();
    while positions.len() < drawn {
        positions.insert(prng.place(len));
    }
    if drawn == wanted {
        Box::new(positions.into_iter())
    } else {
        Box::new((0..len).filter(move |at| !positions.contains(at)))
    }
}

/// Parses `key [count [WITHVALUES]]`, where `option` is the name of the last word. Returns the count, and
/// whether the option is given. From cluster version 5 on, counts that Redis rejects are errors.
pub(super) fn to_random_options(
    store: &Keyspace,
    args: &Arguments<'_>,
    option: &str,
) -> Result<(Option<i64>, bool), CommandError> {
    let count = args.get(1).map(|count| to_integer(count)).transpose()?;
    let exceeds = |limit: i64| {
        store.version().has(Rule::Redis7ArgumentChecks)
            && count.is_some_and(|count| count.unsigned_abs() > limit.unsigned_abs())
    };
    if exceeds(i64::MAX) {
        let text = "value is out of range, value must between -9223372036854775807 and 9223372036854775807";
        return Err(CommandError::new(text));
    }
    match args.get(2) {
        None => Ok((count, false)),
        // Each element has two values in the reply.
        Some(word) if args.len() == 3 && to_option(word) == option => match exceeds(i64::MAX / 2) {
            true => Err(CommandError::new("value is out of range")),
            false => Ok((count, true)),
        },
        Some(_) => Err(CommandError::syntax()),
    }
}

/// HSCAN, SSCAN and ZSCAN: `key cursor [MATCH pattern] [COUNT number]`.
///
/// The cursor is the hash of a name, as for SCAN: an element that exists during the whole iteration is
/// returned exactly once.
pub(super) struct Scan<'a> {
    cursor: u64,
    count: u64,
    pattern: Option<&'a [u8]>,
    version: ClusterVersion,
    /// `false` with the option `NOVALUES` of HSCAN, or `NOSCORES` of ZSCAN.
    pub(super) has_values: bool,
}

impl<'a> Scan<'a> {
    /// Parses the arguments and finds the collection. As in Redis, options are ignored if the key does not
    /// exist. `names_only` is the option that leaves out the values.
    pub(super) fn begin<'s, T: Collection>(
        store: &'s Keyspace,
        args: &Arguments<'a>,
        names_only: Option<&str>,
    ) -> Result<Option<(Scan<'a>, T::Ref<'s>)>, CommandError> {
        let cursor = std::str::from_utf8(args[1]).ok().and_then(|text| text.parse().ok());
        let cursor = cursor.ok_or_else(|| CommandError::new("invalid cursor"))?;
        let Some(collection) = store.collection::<T>(&args.key(0)?)? else { return Ok(None) };
        let scan = Scan { cursor, count: 10, pattern: None, version: store.version(), has_values: true };
        Ok(Some((scan.with_options(args, names_only)?, collection)))
    }

    fn with_options(
        mut self,
        args: &Arguments<'a>,
        names_only: Option<&str>,
    ) -> Result<Scan<'a>, CommandError> {
        let mut rest = args[2..].iter();
        while let Some(option) = rest.next() {
            match &*to_option(option) {
                "match" => self.pattern = Some(to_pattern(rest.next().ok_or_else(CommandError::syntax)?)?),
                "count" => {
                    let count = to_integer(rest.next().ok_or_else(CommandError::syntax)?)?;
                    self.count = u64::try_from(count)
                        .ok()
                        .filter(|count| *count > 0)
                        .ok_or_else(CommandError::syntax)?;
                }
                "novalues" if names_only == Some("novalues") => self.has_values = false,
                _ if !self.version.has(Rule::Redis8Options) => return Err(CommandError::syntax()),
                "novalues" => return Err(CommandError::new("NOVALUES option can only be used in HSCAN")),
                option if names_only == Some(option) => self.has_values = false,
                _ => return Err(CommandError::syntax()),
            }
        }
        Ok(self)
    }

    /// The reply for a key that does not exist.
    pub(super) fn nothing() -> Outcome {
        Ok(Value::Array(vec![Value::bytes(b"0"), Value::Array(vec![])]))
    }

    /// Whether a collection of this size is returned in one call, in the order that Redis gives it.
    pub(super) fn takes_all(&self, len: usize, len_max: usize, bytes: usize) -> bool {
        self.version.has(Rule::RedisElementOrder)
            && self.cursor == 0
            && len <= len_max
            && bytes <= SCAN_BYTES_MAX
    }

    /// Returns all names that match, with their values.
    pub(super) fn run_all<'e>(&self, elements: impl Iterator<Item = (Name<'e>, Option<Value>)>) -> Outcome {
        // Elements with equal hashes are never separated.
        self.run(0, |_| elements.map(|(name, value)| (0, name, value)))
    }

    /// Executes one call for a collection with `len` elements. `iterate` returns the elements in the order of
    /// their hashes, beginning at the hash in its argument: each as its hash, name and value.
    pub(super) fn run<'e, E: Iterator<Item = (u32, Name<'e>, Option<Value>)>>(
        &self,
        len: usize,
        iterate: impl FnOnce(u32) -> E,
    ) -> Outcome {
        self.run_without(len, iterate, |_| false)
    }

    /// Like [`Scan::run`], but leaves out the hidden names. They count as visited.
    pub(super) fn run_without<'e, E: Iterator<Item = (u32, Name<'e>, Option<Value>)>>(
        &self,
        len: usize,
        iterate: impl FnOnce(u32) -> E,
        is_hidden: impl Fn(&[u8]) -> bool,
    ) -> Outcome {
        let visited_max =
            if len <= SCANNED_AT_ONCE_MAX { SCAN_VISITED_MAX } else { self.count.min(SCAN_VISITED_MAX) };
        let (mut found, mut bytes, mut visited, mut last_hash) = (Vec::new(), 0, 0, None);
        // The cursor 0 tells the client that the iteration is complete.
        let mut next_cursor = 0;
        // Hashes have 32 bits, so a larger cursor finds nothing.
        let start = u32::try_from(self.cursor).ok();
        // Elements with equal hashes are returned together, because the next call starts at a hash.
        for (hash, name, value) in start.map(iterate).into_iter().flatten() {
            if (visited >= visited_max || bytes >= SCAN_BYTES_MAX) && last_hash != Some(hash) {
                next_cursor = hash;
                break;
            }
            visited += 1;
            last_hash = Some(hash);
            if self.pattern.is_none_or(|pattern| matches(pattern, &name)) && !is_hidden(&name) {
                bytes += name.len() + value.as_ref().map_or(0, Value::size);
                found.push(Value::bytes(&name));
                found.extend(value);
            }
        }
        Ok(Value::Array(vec![Value::Bytes(next_cursor.to_string().into()), Value::Array(found)]))
    }
}

/// Parses `numkeys key ...`, where `numkeys` is at `index`. Returns the keys and the remaining arguments.
pub(super) fn numbered_keys<'a>(
    args: &Arguments<'a>,
    index: usize,
) -> Result<(Vec<Key>, &'a [&'a [u8]]), CommandError> {
    let count = args.integer(index).ok().and_then(to_usize).filter(|count| *count > 0);
    let count = count.ok_or_else(|| CommandError::new("numkeys should be greater than 0"))?;
    let rest = args.from(index + 1);
    let (keys, rest) = rest.split_at_checked(count).ok_or_else(CommandError::syntax)?;
    Ok((to_keys(keys)?, rest))
}

/// The number of elements that a command asks for, which must not be negative.
pub(crate) fn to_count(word: &[u8]) -> Result<usize, CommandError> {
    let count = to_integer(word).ok().and_then(to_usize);
    count.ok_or_else(|| CommandError::new("value is out of range, must be positive"))
}
