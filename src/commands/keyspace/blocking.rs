//! Commands that wait for an element of a list or sorted set, or for an entry of a stream.
//!
//! Inside a transaction they do not wait, as in Redis, and neither do they with a token (`ONCE`).
//!
//! Otherwise the node that the client is connected to puts the command into the internal command `_block`,
//! which `execute::blocked_clients` executes. `_unblock` removes clients that have disconnected or whose
//! timeout has passed.

use quorate_base::time::Span;
use quorate_store::{BlockedId, ClusterVersion, Key, Keyspace, Rule, SortedSet, Store, Stream, Value};

use super::collections::numbered_keys;
use super::lists::{
    End, to_pop_count, {self},
};
use super::sorted_set::sorted_sets::{
    is_maximum, pop_members, {self},
};
use super::streams::{StreamRead, claims, wait_time};
use crate::arguments::{Arguments, to_keys};
use crate::error::CommandError;
use crate::properties::{PopKind, WhenFull};
use crate::spec::{Categories, Command, Flags, Keys, Outcome, Run, commands, usage};

/// The internal command that contains a blocking command.
pub(crate) const BLOCK: &[u8] = b"_block";

pub(crate) const COMMANDS: &[Command] = commands! {
    "blpop" -3 [WRITE BLOCKING NOSCRIPT_IN_REDIS_7 VERSION_4] [LIST]
        Keys::AllButLast(usage::RW_ACCESS_DELETE),
        "list" "2.0.0" "O(N) with N keys"
        "Removes and returns the first value of a list. Waits until one of the lists has a value."
        syntax "key [key ...] timeout"
        => Run::Write(|store, args| pop(store, args, PopKind::Left)),
        pop: PopKind::Left;
    "brpop" -3 [WRITE BLOCKING NOSCRIPT_IN_REDIS_7 VERSION_4] [LIST]
        Keys::AllButLast(usage::RW_ACCESS_DELETE),
        "list" "2.0.0" "O(N) with N keys"
        "Removes and returns the last value of a list. Waits until one of the lists has a value."
        syntax "key [key ...] timeout"
        => Run::Write(|store, args| pop(store, args, PopKind::Right)),
        pop: PopKind::Right;
    "blmove" 6 [WRITE DENYOOM BLOCKING NOSCRIPT_IN_REDIS_7 VERSION_4] [LIST]
        Keys::Two(usage::RW_ACCESS_DELETE, usage::RW_INSERT),
        "list" "6.2.0" "O(1)"
        "Moves a value from one list to another. Waits until there is one."
        syntax "source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout"
        => Run::Write(|store, args| pop(store, args, PopKind::Moved)),
        pop: PopKind::Moved,
        when_full: WhenFull::Moves;
    "brpoplpush" 4 [WRITE DENYOOM BLOCKING NOSCRIPT_IN_REDIS_7 VERSION_4] [LIST]
        Keys::Two(usage::RW_ACCESS_DELETE, usage::RW_INSERT),
        "list" "2.2.0" "O(1)"
        "Moves the last value of a list to the start of another. Waits until there is one."
        syntax "source destination timeout"
        => Run::Write(|store, args| pop(store, args, PopKind::Rotated)),
        pop: PopKind::Rotated,
        when_full: WhenFull::Moves;
    "blmpop" -5 [WRITE BLOCKING MOVABLEKEYS VERSION_4] [LIST]
        Keys::NumberedAfterTimeout(usage::RW_ACCESS_DELETE),
        "list" "7.0.0" "O(N+M) with N keys and M values returned"
        "Removes and returns values of a list. Waits until one of the lists has a value."
        syntax "timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]"
        => Run::Write(|store, args| pop(store, args, PopKind::Values)),
        pop: PopKind::Values;
    "bzpopmin" -3 [WRITE BLOCKING FAST NOSCRIPT_IN_REDIS_7 VERSION_4] [SORTEDSET]
        Keys::AllButLast(usage::RW_ACCESS_DELETE),
        "sorted-set" "5.0.0" "O(log N) with N members"
        "Removes and returns the member with the lowest score. Waits until one of the sets has a member."
        syntax "key [key ...] timeout"
        => Run::Write(|store, args| pop(store, args, PopKind::Lowest)),
        pop: PopKind::Lowest;
    "bzpopmax" -3 [WRITE BLOCKING FAST NOSCRIPT_IN_REDIS_7 VERSION_4] [SORTEDSET]
        Keys::AllButLast(usage::RW_ACCESS_DELETE),
        "sorted-set" "5.0.0" "O(log N) with N members"
        "Removes and returns the member with the highest score. Waits until one of the sets has a member."
        syntax "key [key ...] timeout"
        => Run::Write(|store, args| pop(store, args, PopKind::Highest)),
        pop: PopKind::Highest;
    "bzmpop" -5 [WRITE BLOCKING MOVABLEKEYS VERSION_4] [SORTEDSET]
        Keys::NumberedAfterTimeout(usage::RW_ACCESS_DELETE),
        "sorted-set" "7.0.0" "O(K+M log N) with K keys and N members, M of them removed"
        "Removes and returns members of a sorted set. Waits until one of the sets has a member."
        syntax "timeout numkeys key [key ...] <MIN | MAX> [COUNT count]"
        => Run::Write(|store, args| pop(store, args, PopKind::Members)),
        pop: PopKind::Members;
    "_block" 4 [WRITE INTERNAL VERSION_4] [] Keys::None,
        "generic" "1.0.0" "Depends on the command"
        "Executes a command, now or when one of its keys has an element."
        => Run::Block;
    "_unblock" -2 [WRITE INTERNAL ROUTINE KEEPS_LIVE_KEYS VERSION_4] [] Keys::None,
        "generic" "1.0.0" "O(N log M) with N of M clients"
        "Removes clients of a node from the queue: the given ones, or all."
        => Run::WriteStore(unblock);
    "_claim" 1 [WRITE INTERNAL ROUTINE VERSION_7] [] Keys::None,
        "generic" "1.0.0" "O(N) with N keys that clients wait for"
        "Gives idle entries of streams to the clients that wait with CLAIM."
        => Run::WriteStore(claims::wake_claiming_clients);
};

/// Whether a client may have to wait for the reply of this command. XREAD and XREADGROUP only wait with the
/// option `BLOCK`.
pub fn may_wait(command: &Command, arguments: &[&[u8]]) -> bool {
    command.flags.has(Flags::BLOCKING)
        && (!command.categories().has(Categories::STREAM)
            || wait_time(&Arguments::of(command, arguments), ClusterVersion::default()).is_some())
}

/// The timeout of a command for which [`may_wait`] is true; `None` without a limit.
///
/// # Errors
///
/// If the argument is not valid.
pub fn timeout(command: &Command, arguments: &[&[u8]]) -> Result<Option<Span>, CommandError> {
    timeout_in_version(command, arguments, quorate_store::SupportedVersions::default().latest)
}

/// Like [`timeout`], in a cluster with this version.
///
/// # Errors
///
/// If the argument is not valid.
pub fn timeout_in_version(
    command: &Command,
    arguments: &[&[u8]],
    version: ClusterVersion,
) -> Result<Option<Span>, CommandError> {
    if command.categories().has(Categories::STREAM) {
        return wait_time(&Arguments::of(command, arguments), version).ok_or_else(CommandError::syntax);
    }
    let word = match command.keys {
        Keys::NumberedAfterTimeout(_) => arguments.first(),
        _ => arguments.last(),
    };
    to_timeout(word.ok_or_else(CommandError::syntax)?)
}

/// The largest timeout, in milliseconds: some hundred million years. Much larger numbers do not fit into an
/// `i64`.
const TIMEOUT_MAX: f64 = 9.0e18;

/// Parses seconds with a fraction, rounded up to milliseconds. Zero means no limit, and returns `None`.
fn to_timeout(word: &[u8]) -> Result<Option<Span>, CommandError> {
    let seconds = std::str::from_utf8(word).ok().and_then(|text| text.parse::<f64>().ok());
    let seconds = seconds.filter(|seconds| !seconds.is_nan());
    let seconds = seconds.ok_or_else(|| CommandError::new("timeout is not a float or out of range"))?;
    let milliseconds = (seconds * 1_000.0).ceil();
    if milliseconds < 0.0 {
        return Err(CommandError::new("timeout is negative"));
    }
    if milliseconds > TIMEOUT_MAX {
        return Err(CommandError::new("timeout is out of range"));
    }
    #[expect(clippy::cast_possible_truncation, reason = "it is a whole number in the range")]
    let milliseconds = milliseconds as i64;
    Ok(Some(Span::milliseconds(1).times(milliseconds.unsigned_abs())).filter(|span| *span > Span(0)))
}

/// What a command removes from the first key that has an element.
enum Take {
    /// A value of a list.
    Value(End),
    /// Up to this many values of a list.
    Values(End, usize),
    /// A value of a list, which is moved to the list with this key: from the first end to the second.
    Move(Key, (End, End)),
    /// The member of a sorted set with the highest or the lowest score.
    Member { is_highest: bool },
    /// Up to `count` members of a sorted set with the highest or the lowest scores.
    Members { is_highest: bool, count: usize },
}

/// The parsed arguments of a blocking command.
pub(crate) struct Pop {
    keys: Vec<Key>,
    take: Take,
    /// Maximum size of the reply, in bytes.
    reply_bytes_max: usize,
}

impl Pop {
    /// Parses the arguments in the order of Redis, so that a request with several errors gets the same error.
    /// The timeout is only checked: the node of the client measures the time.
    fn parse(args: &Arguments<'_>, kind: PopKind) -> Result<Pop, CommandError> {
        let reply_bytes_max = args.reply_bytes_max;
        let (timeout, before_timeout) = args.split_last().ok_or_else(CommandError::syntax)?;
        let take = match kind {
            PopKind::Left => Take::Value(End::Left),
            PopKind::Right => Take::Value(End::Right),
            PopKind::Lowest => Take::Member { is_highest: false },
            PopKind::Highest => Take::Member { is_highest: true },
            PopKind::Values | PopKind::Members => return Pop::parse_several(args, kind),
            PopKind::Moved | PopKind::Rotated => {
                let ends = if kind == PopKind::Rotated {
                    (End::Right, End::Left)
                } else {
                    (End::parse(args[2])?, End::parse(args[3])?)
                };
                to_timeout(timeout)?;
                let take = Take::Move(args.key(1)?, ends);
                return Ok(Pop { keys: vec![args.key(0)?], take, reply_bytes_max });
            }
        };
        to_timeout(timeout)?;
        Ok(Pop { keys: to_keys(before_timeout)?, take, reply_bytes_max })
    }

    /// `BLMPOP timeout numkeys key ... LEFT|RIGHT [COUNT count]`, and BZMPOP with `MIN` or `MAX`.
    fn parse_several(args: &Arguments<'_>, kind: PopKind) -> Result<Pop, CommandError> {
        let (keys, rest) = numbered_keys(args, 1)?;
        let end = rest.first().ok_or_else(CommandError::syntax)?;
        let take = if kind == PopKind::Values {
            let end = End::parse(end)?;
            Take::Values(end, to_pop_count(&rest[1..])?)
        } else {
            let is_highest = is_maximum(Some(end))?;
            Take::Members { is_highest, count: to_pop_count(&rest[1..])? }
        };
        to_timeout(args[0])?;
        Ok(Pop { keys, take, reply_bytes_max: args.reply_bytes_max })
    }

    /// Takes elements from the first key that exists. `None` if no key exists.
    fn take_first(&self, store: &mut Keyspace) -> Result<Option<Value>, CommandError> {
        for key in &self.keys {
            if let Some(reply) = self.take(store, key)? {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }

    /// Takes elements from this key. `None` if it does not exist.
    fn take(&self, store: &mut Keyspace, key: &Key) -> Result<Option<Value>, CommandError> {
        let bytes_max = self.reply_bytes_max;
        let key_name = || Value::bytes(key.as_bytes());
        Ok(match &self.take {
            Take::Value(end) => lists::pop_value(store, key, *end, bytes_max)?
                .map(|value| Value::Array(vec![key_name(), value])),
            Take::Values(end, count) => lists::pop_several(store, key, *end, *count, bytes_max)?,
            Take::Move(destination, ends) => {
                let moved = lists::move_value(store, key, destination, *ends, bytes_max)?;
                Some(moved).filter(|value| *value != Value::Nil)
            }
            Take::Member { is_highest } => pop_members(store, key, 1, *is_highest, bytes_max)?
                .pop()
                .map(|[member, score]| Value::Array(vec![key_name(), member, score])),
            Take::Members { is_highest, count } => {
                sorted_sets::pop_several(store, key, *count, *is_highest, bytes_max)?
            }
        })
    }
}

/// The parsed arguments of any command that may wait.
pub(crate) enum Request<'a> {
    Pop(Pop),
    Read(StreamRead<'a>),
    ReadGroup(StreamRead<'a>),
}

impl<'a> Request<'a> {
    pub(crate) fn parse(
        command: &Command,
        args: &Arguments<'a>,
        version: ClusterVersion,
    ) -> Result<Request<'a>, CommandError> {
        match command.properties.pop {
            Some(kind) => Pop::parse(args, kind).map(Request::Pop),
            None if args.is_write => StreamRead::parse(args, version).map(Request::ReadGroup),
            None => StreamRead::parse(args, version).map(Request::Read),
        }
    }

    /// The keys that it waits for.
    pub(crate) fn keys(&self) -> Result<Vec<Key>, CommandError> {
        match self {
            Request::Pop(pop) => Ok(pop.keys.clone()),
            Request::Read(read) | Request::ReadGroup(read) => read.keys(),
        }
    }

    /// Executes the command. `None` if the client has to wait.
    pub(crate) fn execute(&self, store: &mut Keyspace) -> Result<Option<Value>, CommandError> {
        match self {
            Request::Pop(pop) => pop.take_first(store),
            Request::Read(read) => read.read(store),
            Request::ReadGroup(read) => read.deliver(store),
        }
    }

    /// Executes the command of a client that has waited for this key. `None` if it has to wait longer.
    pub(crate) fn serve(&self, store: &mut Keyspace, key: &Key) -> Result<Option<Value>, CommandError> {
        match self {
            // As in Redis, the whole command is executed again.
            Request::Pop(pop) if store.version().has(Rule::BlockedCommandsRunAgain) => pop.take_first(store),
            Request::Pop(pop) => pop.take(store, key),
            Request::Read(read) | Request::ReadGroup(read) => read.serve(store, key),
        }
    }

    /// The list to which BLMOVE or BRPOPLPUSH moves an element. Other clients may wait for that list, and
    /// must be served next. `None` for all other commands.
    pub(crate) fn destination(self) -> Option<Key> {
        match self {
            Request::Pop(Pop { take: Take::Move(destination, _), .. }) => Some(destination),
            _ => None,
        }
    }
}

/// Whether a client that waits with this command may be served, because a key has a value of the right type.
/// XREADGROUP ends with an error if its stream no longer exists.
pub(crate) fn can_serve(command: &Command, store: &Keyspace, key: &Key) -> bool {
    let categories = command.categories();
    if categories.has(Categories::SORTEDSET) {
        matches!(store.collection::<SortedSet>(key), Ok(Some(_)))
    } else if categories.has(Categories::STREAM) {
        command.is_write() || matches!(store.collection::<Stream>(key), Ok(Some(_)))
    } else {
        matches!(store.list(key), Ok(Some(_)))
    }
}

/// Executes any blocking command without waiting, as in a transaction.
fn pop(store: &mut Keyspace, args: &Arguments<'_>, kind: PopKind) -> Outcome {
    let pop = Pop::parse(args, kind)?;
    let nothing = if let Take::Move(..) = pop.take { Value::Nil } else { Value::NilArray };
    Ok(pop.take_first(store)?.unwrap_or(nothing))
}

/// `_unblock node [request ...]`. Returns the number of clients that were waiting.
fn unblock(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let requests = if args.len() == 1 {
        let node = to_id(args[0], b"0")?.node;
        store.blocked().of_node(node).map(|request| BlockedId { node, request }).collect()
    } else {
        args[1..].iter().map(|request| to_id(args[0], request)).collect::<Result<Vec<_>, _>>()?
    };
    Ok(Value::count(requests.into_iter().filter(|id| store.blocked_mut().remove(*id)).count()))
}

/// Parses the id of a request that may have to wait: the number of its node, and its number on that node.
pub(crate) fn to_id(node: &[u8], request: &[u8]) -> Result<BlockedId, CommandError> {
    let number = |word| std::str::from_utf8(word).ok().and_then(|text| text.parse::<u64>().ok());
    let node = number(node).and_then(|node| u16::try_from(node).ok());
    let id = node.zip(number(request)).map(|(node, request)| BlockedId { node, request });
    id.ok_or_else(CommandError::not_an_integer)
}
