//! SORT: returns or stores the sorted elements of a list, a set or a sorted set.
//!
//! Two options have patterns that name another key for each element: `BY` sorts by the values of these keys,
//! and `GET` returns their values instead of the elements.

use std::cmp::Ordering;
use std::iter;

use quorate_base::limits::REPLY_BYTES_MAX;
use quorate_base::portable::to_usize;
use quorate_store::{
    Collection, EventClasses, Expiry, Keyspace, List, Name, Rule, Set, SortedSet, Value, WrongType,
};

use crate::arguments::{Arguments, to_integer, to_key, to_option};
use crate::error::CommandError;
use crate::keyspace::collections::reply_within;
use crate::keyspace::hash::live_fields::LiveFields;
use crate::keyspace::set::sets::members;
use crate::keyspace::{events, work};
use crate::limits::allowance;
use crate::properties::{ScriptWork, Temporary};
use crate::spec::{Command, Flags, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "sort" -2 [WRITE DENYOOM MOVABLEKEYS COPIES_VALUES KEY_PATTERNS VERSION_4] [SET SORTEDSET LIST DANGEROUS]
        Keys::Sorted,
        "generic" "1.0.0" "O(N*log(N)+M) with N elements, M of them returned"
        "Sorts a list, a set or a sorted set; may store the result."
        syntax "key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] [STORE \
                destination]"
        => Run::Write(sort),
        event_class: EventClasses::LIST,
        temporary: Temporary::Order,
        work: steps,
        script_work: ScriptWork::Passes(4);
    "sort_ro" -2 [READONLY MOVABLEKEYS KEY_PATTERNS VERSION_4] [SET SORTEDSET LIST DANGEROUS]
        Keys::One(usage::RO_ACCESS),
        "generic" "7.0.0" "O(N*log(N)+M) with N elements, M of them returned"
        "Sorts a list, a set or a sorted set. Faster than SORT, because it is not replicated."
        syntax "key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA]"
        => Run::Read(|store, args| Ok(Value::Array(sorted(store, args, &SortOptions::parse(args)?)?))),
        temporary: Temporary::Order,
        work: steps,
        script_work: ScriptWork::Passes(4);
};

/// The memory for an element with its weight, in bytes.
const ELEMENT_BYTES: usize = 48;

/// With `LIMIT`, at least this many further elements are collected before the surplus is dropped.
const SURPLUS_MIN: usize = 256;

/// The options of SORT.
#[derive(Default)]
struct SortOptions<'a> {
    is_descending: bool,
    /// Whether elements are compared as text.
    is_alphabetical: bool,
    /// The pattern of the keys whose values are compared instead of the elements.
    by: Option<&'a [u8]>,
    /// The patterns of the keys whose values are returned instead of the elements.
    get: Vec<&'a [u8]>,
    /// How many elements are skipped (`LIMIT`).
    offset: usize,
    /// How many elements are returned (`LIMIT`). `None`: all.
    count: Option<usize>,
    /// The key in which the result is stored (`STORE`). `None`: it is returned.
    destination: Option<&'a [u8]>,
}

impl<'a> SortOptions<'a> {
    /// `[BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] [STORE destination]`
    fn parse(args: &Arguments<'a>) -> Result<SortOptions<'a>, CommandError> {
        let (mut options, mut rest) = (SortOptions::default(), args.from(1));
        while let [name, arguments @ ..] = rest {
            rest = arguments;
            match (&*to_option(name), arguments) {
                ("asc", _) => options.is_descending = false,
                ("desc", _) => options.is_descending = true,
                ("alpha", _) => options.is_alphabetical = true,
                ("limit", [offset, count, more @ ..]) => {
                    options.offset = to_usize(to_integer(offset)?).unwrap_or(0);
                    options.count = to_usize(to_integer(count)?);
                    rest = more;
                }
                ("by", [pattern, more @ ..]) => {
                    options.by = Some(pattern);
                    rest = more;
                }
                ("get", [pattern, more @ ..]) => {
                    options.get.push(pattern);
                    rest = more;
                }
                ("store", [key, more @ ..]) if args.is_write => {
                    options.destination = Some(key);
                    rest = more;
                }
                _ => return Err(CommandError::syntax()),
            }
        }
        Ok(options)
    }
}

/// The first pattern in a SORT command that can name other keys; `None` if there is none. Only users who may
/// read all keys may use such a pattern, because these keys are not among the arguments. As in Redis, this
/// also applies to `GET #`, which names no key.
pub(crate) fn pattern_of<'a>(command: &Command, arguments: &'a [&'a [u8]]) -> Option<&'a [u8]> {
    (command.flags.has(Flags::KEY_PATTERNS) && !arguments.is_empty())
        .then(|| first_pattern(&Arguments::of(command, arguments)))?
}

fn first_pattern<'a>(args: &Arguments<'a>) -> Option<&'a [u8]> {
    let options = SortOptions::parse(args).ok()?;
    options.by.filter(|pattern| pattern.contains(&b'*')).or_else(|| options.get.first().copied())
}

/// The estimated steps. 0 with a pattern, because another thread would not have the keys that it names.
fn steps(store: &Keyspace, args: &Arguments<'_>) -> work::Estimate {
    if first_pattern(args).is_some() { Ok(0) } else { work::of_all(store, args, work::SORT) }
}

/// The value by which an element is sorted.
enum Weight<'a> {
    Number(f64),
    /// `None`: the key does not exist, or only the elements themselves are compared.
    Text(Option<&'a [u8]>),
}

impl Weight<'_> {
    /// Compares two weights of the same type.
    fn cmp(&self, other: &Weight<'_>) -> Ordering {
        match (self, other) {
            (Weight::Number(one), Weight::Number(other)) => one.partial_cmp(other).unwrap_or(Ordering::Equal),
            (Weight::Text(one), Weight::Text(other)) => one.cmp(other),
            _ => unreachable!("all weights of a command have the same type"),
        }
    }
}

type Weighted<'a> = (Weight<'a>, Name<'a>);

type Elements<'a> = Box<dyn Iterator<Item = Name<'a>> + 'a>;

/// The length of the list, set or sorted set, and its elements in their present order.
fn elements<'a>(store: &'a Keyspace, args: &Arguments<'_>) -> Result<(usize, Elements<'a>), CommandError> {
    let Some(entry) = store.get(&args.key(0)?) else { return Ok((0, Box::new(iter::empty()))) };
    Ok(if let Some(list) = entry.list() {
        (list.len(), Box::new(list.range(0..list.len())))
    } else if let Some(set) = entry.collection::<Set>() {
        (set.len(), Box::new(members(set, store.version())))
    } else {
        let set = entry.collection::<SortedSet>().ok_or(WrongType)?;
        (set.len(), Box::new(set.iter().map(|(member, _)| member.into())))
    })
}

/// The value of the key that a pattern names for an element. In the pattern, `*` stands for the element, and
/// `->` precedes the field of a hash: `user:*->name`.
fn look_up<'a>(store: &'a Keyspace, pattern: &[u8], element: &[u8]) -> Option<&'a [u8]> {
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let (before_star, after_star) = (&pattern[..star], &pattern[star + 1..]);
    // An arrow at the end of the pattern belongs to the key, because no field follows.
    let arrow = after_star.windows(2).position(|pair| pair == b"->");
    let (key_end, field) = match arrow.filter(|arrow| arrow + 2 < after_star.len()) {
        Some(arrow) => (&after_star[..arrow], Some(&after_star[arrow + 2..])),
        None => (after_star, None),
    };
    let key = to_key(&[before_star, element, key_end].concat()).ok()?;
    match field {
        Some(field) => LiveFields::of(store, &key).ok()??.get(field),
        None => store.string(&key).ok()?,
    }
}

/// Parses a number like `strtod` of C, which Redis uses, but without hexadecimal numbers. The text ends at
/// the first zero byte.
fn to_number(text: &[u8]) -> Result<f64, CommandError> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let text = std::str::from_utf8(text).map(str::trim_ascii_start);
    let number = text.map(|text| if text.is_empty() { Some(0.0) } else { text.parse::<f64>().ok() });
    let number = number.ok().flatten().filter(|number| !number.is_nan());
    number.ok_or_else(|| CommandError::new("One or more scores can't be converted into double"))
}

/// An empty list with memory for this number of elements.
fn reserve<'a>(count: usize) -> Result<Vec<Weighted<'a>>, CommandError> {
    allowance::take(count.saturating_mul(ELEMENT_BYTES)).map(|()| Vec::with_capacity(count))
}

/// The first `count` of `length` elements, in order. The memory depends only on `count`.
fn first_in_order<'a>(
    elements: impl Iterator<Item = Result<Weighted<'a>, CommandError>>,
    length: usize,
    count: usize,
    is_descending: bool,
) -> Result<Vec<Weighted<'a>>, CommandError> {
    let compare = |(a_weight, a): &Weighted<'_>, (b_weight, b): &Weighted<'_>| {
        let order = a_weight.cmp(b_weight).then_with(|| a[..].cmp(&b[..]));
        if is_descending { order.reverse() } else { order }
    };
    let capacity = length.min(count + SURPLUS_MIN.max(count / 2));
    let mut first = reserve(capacity)?;
    for element in elements {
        if first.len() == capacity {
            first.select_nth_unstable_by(count, compare);
            first.truncate(count);
        }
        first.push(element?);
    }
    first.sort_unstable_by(compare);
    first.truncate(count);
    Ok(first)
}

/// The elements that `LIMIT` selects, in the order that the options demand.
fn chosen<'a>(
    store: &'a Keyspace,
    args: &Arguments<'_>,
    options: &SortOptions<'_>,
) -> Result<Vec<Weighted<'a>>, CommandError> {
    let (length, elements) = elements(store, args)?;
    let start = options.offset.min(length);
    let end = start.saturating_add(options.count.unwrap_or(length)).min(length);
    let is_unordered = store.get(&args.key(0)?).is_some_and(|entry| entry.collection::<Set>().is_some());
    // `BY nosort`, or another pattern without `*`, keeps the present order. But the elements of a set have no
    // order for clients, so they are sorted as text before they are stored, and for scripts.
    let keeps_order = options.by.is_some_and(|pattern| !pattern.contains(&b'*'));
    let is_in_script = args.is_in_script && store.version().has(Rule::Redis8Scripts);
    let must_sort = keeps_order && is_unordered && (options.destination.is_some() || is_in_script);
    if keeps_order && !must_sort {
        let skipped = if options.is_descending { length - end } else { start };
        let mut chosen = reserve(end - start)?;
        chosen.extend(elements.skip(skipped).take(end - start).map(|element| (Weight::Text(None), element)));
        if options.is_descending {
            chosen.reverse();
        }
        return Ok(chosen);
    }
    let by = options.by.filter(|_| !must_sort);
    let weight = |element: &[u8]| {
        let value = by.map(|pattern| look_up(store, pattern, element));
        if options.is_alphabetical || must_sort {
            return Ok(Weight::Text(value.flatten()));
        }
        // As in Redis, a key that does not exist counts as 0.
        value.unwrap_or(Some(element)).map_or(Ok(0.0), to_number).map(Weight::Number)
    };
    let weighted = elements.map(|element| Ok((weight(&element)?, element)));
    let mut chosen = first_in_order(weighted, length, end, options.is_descending)?;
    chosen.drain(..start);
    Ok(chosen)
}

/// The elements, or the values that GET selects, in the order that the options demand.
fn sorted(
    store: &Keyspace,
    args: &Arguments<'_>,
    options: &SortOptions<'_>,
) -> Result<Vec<Value>, CommandError> {
    // With STORE, the reply is only a number, so it does not matter how much room there is for replies.
    let bytes_max = if options.destination.is_none() { args.reply_bytes_max } else { REPLY_BYTES_MAX };
    let chosen = chosen(store, args, options)?;
    let chosen = chosen.iter().map(|(_, element)| &**element);
    if options.get.is_empty() {
        return reply_within(bytes_max, chosen.map(Value::bytes));
    }
    let value = |pattern: &[u8], element: &[u8]| match pattern {
        b"#" => Value::bytes(element),
        _ => look_up(store, pattern, element).map_or(Value::Nil, Value::bytes),
    };
    let values = |element| options.get.iter().map(move |pattern| value(pattern, element));
    reply_within(bytes_max, chosen.flat_map(values))
}

/// `SORT key [option ...]`
fn sort(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let options = SortOptions::parse(args)?;
    let found = sorted(store, args, &options)?;
    let Some(destination) = options.destination else { return Ok(Value::Array(found)) };
    let (destination, mut list) = (to_key(destination)?, List::default());
    for (at, value) in found.iter().enumerate() {
        // For a key that does not exist, an empty value is stored.
        list.insert(at, if let Value::Bytes(bytes) = value { bytes } else { b"" });
    }
    if found.is_empty() {
        store.take(&destination);
    } else {
        events::put(store, destination, list.into_object(), Expiry::Never, &["sortstore"]);
    }
    Ok(Value::count(found.len()))
}
