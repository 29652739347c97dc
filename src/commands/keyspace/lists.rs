//! Lists: values in order.

use quorate_base::portable::to_usize;
use quorate_store::{Key, Keyspace, List, ListRef, Removed, Value};

use super::collections::{
    Shape, check_size, numbered_keys, positions, reply, reply_strings, reply_within, to_count,
};
use super::{copies, events, searches, work};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::properties::{ScriptWork, WhenFull};
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "lpush" -3 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [LIST] Keys::One(usage::RW_INSERT),
        "list" "1.0.0" "O(N) with N values"
        "Inserts values at the start of a list. Returns its length."
        syntax "key element [element ...]"
        => Run::Write(|store, args| push(store, args, End::Left, false));
    "rpush" -3 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [LIST] Keys::One(usage::RW_INSERT),
        "list" "1.0.0" "O(N) with N values"
        "Appends values to a list. Returns its length."
        syntax "key element [element ...]"
        => Run::Write(|store, args| push(store, args, End::Right, false));
    "lpushx" -3 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [LIST] Keys::One(usage::RW_INSERT),
        "list" "2.2.0" "O(N) with N values"
        "Inserts values at the start of a list if the list exists."
        syntax "key element [element ...]"
        => Run::Write(|store, args| push(store, args, End::Left, true));
    "rpushx" -3 [WRITE DENYOOM FAST VERSION_4 SHORT_REPLY] [LIST] Keys::One(usage::RW_INSERT),
        "list" "2.2.0" "O(N) with N values"
        "Appends values to a list if the list exists."
        syntax "key element [element ...]"
        => Run::Write(|store, args| push(store, args, End::Right, true));
    "lpop" -2 [WRITE FAST VERSION_4] [LIST] Keys::One(usage::RW_ACCESS_DELETE),
        "list" "1.0.0" "O(N) with N values returned"
        "Removes and returns the first values of a list."
        syntax "key [count]"
        => Run::Write(|store, args| pop(store, args, End::Left)),
        work: |store, args| work::of_pop(store, args, work::COPY);
    "rpop" -2 [WRITE FAST VERSION_4] [LIST] Keys::One(usage::RW_ACCESS_DELETE),
        "list" "1.0.0" "O(N) with N values returned"
        "Removes and returns the last values of a list."
        syntax "key [count]"
        => Run::Write(|store, args| pop(store, args, End::Right)),
        work: |store, args| work::of_pop(store, args, work::COPY);
    "lmpop" -4 [WRITE MOVABLEKEYS VERSION_4] [LIST] Keys::Numbered(usage::RW_ACCESS_DELETE),
        "list" "7.0.0" "O(N+M) with N keys and M values returned"
        "Removes and returns values of the first list that exists."
        syntax "numkeys key [key ...] <LEFT | RIGHT> [COUNT count]"
        => Run::Write(pop_from_first),
        work: |store, args| work::of_pop_from_first(store, args, work::COPY);
    "llen" 2 [READONLY FAST VERSION_4 SHORT_REPLY] [LIST] Keys::One(usage::RO),
        "list" "1.0.0" "O(1)"
        "Returns the length of a list."
        syntax "key"
        => Run::Read(|store, args| Ok(Value::count(list_of(store, args)?.map_or(0, ListRef::len))));
    "lindex" 3 [READONLY VERSION_4] [LIST] Keys::One(usage::RO_ACCESS),
        "list" "1.0.0" "O(log N) with N values"
        "Returns the value at a position."
        syntax "key index"
        => Run::Read(index);
    "lrange" 4 [READONLY VERSION_4] [LIST] Keys::One(usage::RO_ACCESS),
        "list" "1.0.0" "O(log N+M) with N values, M of them returned"
        "Returns a part of a list."
        syntax "key start stop"
        => Run::Read(range),
        work: work::of_list_range;
    "lpos" -3 [READONLY VERSION_4] [LIST] Keys::One(usage::RO_ACCESS),
        "list" "6.0.6" "O(N) with N values"
        "Returns the positions of a value."
        syntax "key element [RANK rank] [COUNT count] [MAXLEN length]"
        => Run::Read(find),
        work: |store, args| work::of_list_search(store, args, args[1], i64::from(args.len() == 2)),
        script_work: ScriptWork::Search;
    "lset" 4 [WRITE DENYOOM VERSION_4 SHORT_REPLY] [LIST] Keys::One(usage::RW_UPDATE),
        "list" "1.0.0" "O(log N) with N values"
        "Replaces the value at a position."
        syntax "key index element"
        => Run::Write(set);
    "linsert" 5 [WRITE DENYOOM VERSION_4 SHORT_REPLY] [LIST] Keys::One(usage::RW_INSERT),
        "list" "2.2.0" "O(N) with N values before the position"
        "Inserts a value before or after another one."
        syntax "key <BEFORE | AFTER> pivot element"
        => Run::Write(insert),
        work: |store, args| work::of_list_search(store, args, args[2], 1),
        script_work: ScriptWork::Search;
    "lrem" 4 [WRITE VERSION_4 SHORT_REPLY] [LIST] Keys::One(usage::RW_DELETE),
        "list" "1.0.0" "O(N) with N values"
        "Removes values that are equal to the given one."
        syntax "key count element"
        => Run::Write(remove),
        work: |store, args| work::of_list_search(store, args, args[2], args.integer(1)?),
        places: copies::of_equal_values,
        script_work: ScriptWork::Search;
    "ltrim" 4 [WRITE VERSION_4 SHORT_REPLY] [LIST] Keys::One(usage::RW_DELETE),
        "list" "1.0.0" "O(N) with N values removed"
        "Removes all values outside of a range."
        syntax "key start stop"
        => Run::Write(trim),
        script_work: ScriptWork::Deletion;
    "lmove" 5 [WRITE DENYOOM VERSION_4] [LIST] Keys::Two(usage::RW_ACCESS_DELETE, usage::RW_INSERT),
        "list" "6.2.0" "O(1)"
        "Moves a value from one end of a list to one end of another."
        syntax "source destination <LEFT | RIGHT> <LEFT | RIGHT>"
        => Run::Write(|store, args| {
            let ends = (End::parse(args[2])?, End::parse(args[3])?);
            move_value(store, &args.key(0)?, &args.key(1)?, ends, args.reply_bytes_max)
        }),
        when_full: WhenFull::Moves;
    "rpoplpush" 3 [WRITE DENYOOM VERSION_4] [LIST] Keys::Two(usage::RW_ACCESS_DELETE, usage::RW_INSERT),
        "list" "1.2.0" "O(1)"
        "Moves the last value of a list to the start of another."
        syntax "source destination"
        => Run::Write(|store, args| {
            move_value(store, &args.key(0)?, &args.key(1)?, (End::Right, End::Left), args.reply_bytes_max)
        }),
        when_full: WhenFull::Moves;
};

/// An end of a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    Left,
    Right,
}

impl End {
    /// Parses `LEFT` or `RIGHT`.
    pub(super) fn parse(word: &[u8]) -> Result<End, CommandError> {
        match &*to_option(word) {
            "left" => Ok(End::Left),
            "right" => Ok(End::Right),
            _ => Err(CommandError::syntax()),
        }
    }

    fn push_event(self) -> &'static str {
        if self == End::Left { "lpush" } else { "rpush" }
    }

    fn pop_event(self) -> &'static str {
        if self == End::Left { "lpop" } else { "rpop" }
    }

    /// Inserts a value at this end.
    fn insert(self, list: &mut List, value: &[u8]) {
        list.insert(if self == End::Left { 0 } else { list.len() }, value);
    }

    /// Returns up to `count` values, starting from this end. Does not remove them yet: if they are larger
    /// than `bytes_max`, the command must fail without changing the list.
    fn values(self, list: ListRef<'_>, count: usize, bytes_max: usize) -> Result<Vec<Value>, CommandError> {
        let count = count.min(list.len());
        match self {
            End::Left => reply_within(bytes_max, list.range(0..count).map(|value| Value::bytes(&value))),
            End::Right => {
                let last = list.range(list.len() - count..list.len());
                let mut values = reply_within(bytes_max, last.map(|value| Value::bytes(&value)))?;
                values.reverse();
                Ok(values)
            }
        }
    }

    /// Removes and returns the value at this end of a list with values, unless it is larger than `bytes_max`.
    fn take(self, list: &mut List, bytes_max: usize) -> Outcome {
        list.take(if self == End::Left { 0 } else { list.len() - 1 }, |value| {
            let reply = Value::bytes(value);
            check_size(&reply, bytes_max)?;
            Ok(reply)
        })
    }

    /// Removes `count` values at this end.
    fn remove(self, list: &mut List, count: usize) -> Removed {
        match self {
            End::Left => list.keep(count..list.len()),
            End::Right => list.keep(0..list.len() - count),
        }
    }
}

/// The list whose key is the first argument; `None` if it does not exist.
fn list_of<'a>(store: &'a Keyspace, args: &Arguments<'_>) -> Result<Option<ListRef<'a>>, CommandError> {
    Ok(store.list(&args.key(0)?)?)
}

/// `LPUSH key value ...` and `RPUSH key value ...`. With `must_exist`: LPUSHX and RPUSHX, which only change
/// an existing list.
fn push(store: &mut Keyspace, args: &Arguments<'_>, end: End, must_exist: bool) -> Outcome {
    args.check_values(1)?;
    if must_exist && list_of(store, args)?.is_none() {
        return Ok(Value::Integer(0));
    }
    let length = store.change(&args.key(0)?, |list: &mut List| {
        args[1..].iter().for_each(|value| end.insert(list, value));
        list.len()
    })?;
    events::emit(store, args, end.push_event());
    Ok(Value::count(length))
}

/// `LPOP key [count]`, `RPOP key [count]`
fn pop(store: &mut Keyspace, args: &Arguments<'_>, end: End) -> Outcome {
    if args.len() > 2 {
        return Err(CommandError::wrong_arity(args.command));
    }
    let count = args.get(1).map(|count| to_count(count)).transpose()?;
    let (key, bytes_max) = (args.key(0)?, args.reply_bytes_max);
    let Some(count) = count else {
        return Ok(pop_value(store, &key, end, bytes_max)?.unwrap_or(Value::Nil));
    };
    Ok(pop_values(store, &key, end, count, bytes_max)?.map_or(Value::NilArray, Value::Array))
}

/// `LMPOP numkeys key ... LEFT|RIGHT [COUNT count]`
fn pop_from_first(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (keys, rest) = numbered_keys(args, 0)?;
    let end = End::parse(rest.first().ok_or_else(CommandError::syntax)?)?;
    let count = to_pop_count(&rest[1..])?;
    for key in keys {
        if let Some(reply) = pop_several(store, &key, end, count, args.reply_bytes_max)? {
            return Ok(reply);
        }
    }
    Ok(Value::NilArray)
}

/// Removes up to `count` values of a list. Returns the reply of LMPOP: the key, and the values. `None` if the
/// list does not exist.
pub(super) fn pop_several(
    store: &mut Keyspace,
    key: &Key,
    end: End,
    count: usize,
    bytes_max: usize,
) -> Result<Option<Value>, CommandError> {
    let values = pop_values(store, key, end, count, bytes_max)?;
    Ok(values.map(|values| Value::Array(vec![Value::bytes(key.as_bytes()), Value::Array(values)])))
}

/// Removes and returns a value. `None` if the list does not exist.
pub(super) fn pop_value(
    store: &mut Keyspace,
    key: &Key,
    end: End,
    bytes_max: usize,
) -> Result<Option<Value>, CommandError> {
    // `change` passes an empty list if there is none.
    let take = |list: &mut List| (list.len() > 0).then(|| end.take(list, bytes_max)).transpose();
    Ok(store.change(key, take)??.inspect(|_| store.notify(key, end.pop_event())))
}

/// Removes and returns up to `count` values. `None` if the list does not exist.
fn pop_values(
    store: &mut Keyspace,
    key: &Key,
    end: End,
    count: usize,
    bytes_max: usize,
) -> Result<Option<Vec<Value>>, CommandError> {
    let Some(list) = store.list(key)? else { return Ok(None) };
    let values = end.values(list, count, bytes_max)?;
    let removed = store.change(key, |list| end.remove(list, values.len()))?;
    store.discard(removed);
    if count > 0 {
        store.notify(key, end.pop_event());
    }
    Ok(Some(values))
}

/// Parses the option `COUNT` of LMPOP and ZMPOP. Without it, the count is 1.
pub(super) fn to_pop_count(options: &[&[u8]]) -> Result<usize, CommandError> {
    match options {
        [] => Ok(1),
        [option, count] if to_option(option) == "count" => {
            let count = to_integer(count).ok().and_then(to_usize);
            count
                .filter(|count| *count > 0)
                .ok_or_else(|| CommandError::new("count should be greater than 0"))
        }
        _ => Err(CommandError::syntax()),
    }
}

/// The position that an index stands for; `None` if it is outside of the list. Negative indexes count from
/// the end: -1 is the last value.
fn position(list: ListRef<'_>, index: i64) -> Option<usize> {
    let length = i64::try_from(list.len()).expect("a list is far shorter");
    let at = if index < 0 { length.checked_add(index)? } else { index };
    usize::try_from(at).ok().filter(|at| *at < list.len())
}

/// `LINDEX key index`
fn index(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let Some(list) = list_of(store, args)? else { return Ok(Value::Nil) };
    let value = position(list, args.integer(1)?).and_then(|at| list.get(at));
    Ok(value.map_or(Value::Nil, |value| Value::bytes(&value)))
}

/// `LRANGE key start end`
fn range(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (start, end) = (args.integer(1)?, args.integer(2)?);
    let Some(list) = list_of(store, args)? else { return Ok(Value::Array(vec![])) };
    let positions = positions(list.len(), start, end);
    reply_strings(Shape::Array, || positions.len(), list.range(positions.clone()))
}

/// Parses the option `RANK` of LPOS: 2 is the second match, -2 the second one from the end.
fn to_rank(word: &[u8]) -> Result<i64, CommandError> {
    let rank = to_integer(word)?;
    if rank == 0 {
        let text = "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
                    negative to start from the end of the list";
        return Err(CommandError::new(text));
    }
    if rank == i64::MIN {
        return Err(CommandError::new(
            "value is out of range, value must between -9223372036854775807 and \
                                      9223372036854775807",
        ));
    }
    Ok(rank)
}

/// Like [`ListRef::positions_of`], and counts the work for a script.
fn positions_of(list: ListRef<'_>, value: &[u8], length: usize, from_end: bool, count: usize) -> Vec<usize> {
    let found = list.positions_of(value, length, from_end, count);
    let compared = match found.last().filter(|_| found.len() == count) {
        Some(last) if from_end => list.len() - last,
        Some(last) => last + 1,
        None => length,
    };
    searches::count_values(compared, list.average_bytes(), value.len(), found.len());
    found
}

/// `LPOS key value [RANK rank] [COUNT count] [MAXLEN length]`. `COUNT 0` and `MAXLEN 0` mean no limit.
fn find(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (mut rank, mut count, mut length_max) = (1, None, 0);
    let not_negative = |name: &str, word| {
        let number = to_integer(word).ok().and_then(to_usize);
        number.ok_or_else(|| CommandError::new(&format!("{name} can't be negative")))
    };
    for option in args[2..].chunks(2) {
        match (&*to_option(option[0]), option.get(1)) {
            ("rank", Some(argument)) => rank = to_rank(argument)?,
            ("count", Some(argument)) => count = Some(not_negative("COUNT", argument)?),
            ("maxlen", Some(argument)) => length_max = not_negative("MAXLEN", argument)?,
            _ => return Err(CommandError::syntax()),
        }
    }
    let Some(list) = list_of(store, args)? else {
        return Ok(count.map_or(Value::Nil, |_| Value::Array(vec![])));
    };
    let length = if length_max == 0 { list.len() } else { length_max.min(list.len()) };
    // `RANK 3` and `RANK -3` skip the first two matches.
    let skipped = usize::try_from(rank.unsigned_abs() - 1).unwrap_or(usize::MAX);
    let wanted = count.map_or(1, |count| if count == 0 { usize::MAX } else { count });
    let found = positions_of(list, args[1], length, rank < 0, skipped.saturating_add(wanted));
    let mut found = found.into_iter().skip(skipped).take(wanted).map(Value::count);
    if count.is_none() {
        return Ok(found.next().unwrap_or(Value::Nil));
    }
    reply(found).map(Value::Array)
}

/// `LSET key index value`
fn set(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (key, value) = (args.key(0)?, args.value(2)?);
    let list = store.list(&key)?.ok_or_else(CommandError::no_such_key)?;
    let at = position(list, args.integer(1)?).ok_or_else(|| CommandError::new("index out of range"))?;
    store.change(&key, |list: &mut List| list.replace(at, value))?;
    store.notify(&key, "lset");
    Ok(Value::Okay)
}

/// `LINSERT key BEFORE|AFTER pivot value`
fn insert(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let is_after = match &*to_option(args[1]) {
        "before" => false,
        "after" => true,
        _ => return Err(CommandError::syntax()),
    };
    let (key, value) = (args.key(0)?, args.value(3)?);
    let Some(list) = store.list(&key)? else { return Ok(Value::Integer(0)) };
    let Some(at) = positions_of(list, args[2], list.len(), false, 1).pop() else {
        return Ok(Value::Integer(-1));
    };
    let length = store.change(&key, |list: &mut List| {
        list.insert(at + usize::from(is_after), value);
        list.len()
    })?;
    store.notify(&key, "linsert");
    Ok(Value::count(length))
}

/// `LREM key count value`: removes the first `count` elements that are equal to `value`. If `count` is
/// negative, removes the last `-count` ones instead; if it is 0, all.
fn remove(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (key, count) = (args.key(0)?, args.integer(1)?);
    let Some(list) = store.list(&key)? else { return Ok(Value::Integer(0)) };
    let wanted =
        if count == 0 { usize::MAX } else { usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX) };
    let mut found = positions_of(list, args[2], list.len(), count < 0, wanted);
    if count < 0 {
        found.reverse();
    }
    if found.len() > 1 {
        searches::count_removals(found.len(), list.len(), list.average_bytes());
    }
    store.change(&key, |list: &mut List| list.remove_all(&found))?;
    Ok(events::counted(store, args, "lrem", found.len()))
}

/// `LTRIM key start end`
fn trim(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (key, start, end) = (args.key(0)?, args.integer(1)?, args.integer(2)?);
    let trim = |list: &mut List| (list.len() > 0, list.keep(positions(list.len(), start, end)));
    let (exists, removed) = store.change(&key, trim)?;
    if exists {
        store.notify(&key, "ltrim");
    }
    store.discard(removed);
    Ok(Value::Okay)
}

/// Moves a value from the end `from` of the list `source` to the end `to` of the list `destination`, which
/// can be the same list. Returns the value, or nil if `source` does not exist.
pub(super) fn move_value(
    store: &mut Keyspace,
    source: &Key,
    destination: &Key,
    (from, to): (End, End),
    bytes_max: usize,
) -> Outcome {
    let Some(list) = store.list(source)? else { return Ok(Value::Nil) };
    // Check the type of the destination before the source is changed.
    store.list(destination)?;
    let at = if from == End::Left { 0 } else { list.len() - 1 };
    let value = list.get(at).expect("a list is not empty").to_vec();
    let reply = Value::bytes(&value);
    check_size(&reply, bytes_max)?;
    if source == destination {
        // Remove and insert in one change. Otherwise a list with one value would be deleted in between, and
        // would lose its expiry time.
        store.change(source, |list: &mut List| {
            list.remove(at);
            to.insert(list, &value);
        })?;
    } else {
        store.change(source, |list: &mut List| list.remove(at))?;
        store.change(destination, |list: &mut List| to.insert(list, &value))?;
    }
    store.notify(destination, to.push_event());
    store.notify(source, from.pop_event());
    Ok(reply)
}
