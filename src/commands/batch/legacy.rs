//! Log entries written by build b60ec73 (before release 0.2.0), converted to the present format.
//!
//! That build encoded an enum of operations with bincode. After an upgrade, the log still contains such
//! entries, and a node converts them to commands when it applies them. The next snapshot replaces them.
//!
//! The order of fields and variants must not change: it determines the encoding.

use quorate_base::codec;
use quorate_store::{Bytes, ClusterTime, Key, RequestId, Revision};
use serde::Deserialize;

use super::Batch;
use super::internal::transaction;
use crate::error::CommandError;
use crate::keyspace::transactions::{WatchedKey, revision_of};
use crate::table::find_name;

/// The content of a log entry. `stamp` is the time at which the leader has appended the entry. `once` is the
/// id of a request that must take effect only once.
#[derive(Deserialize)]
struct Command {
    stamp: ClusterTime,
    once: Option<RequestId>,
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    operations: Vec<Operation>,
}

/// An operation of that build. `add_operation` shows which command does the same.
#[derive(Deserialize)]
enum Operation {
    Get {
        key: Key,
    },
    Set {
        key: Key,
        value: Bytes,
        options: SetOptions,
    },
    GetMany {
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        keys: Vec<Key>,
    },
    SetMany {
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        pairs: Vec<(Key, Bytes)>,
        condition: Presence,
        expiry: NewExpiry,
        reply: SetReply,
    },
    GetAndSetExpiry {
        key: Key,
        expiry: NewExpiry,
    },
    GetAndDelete {
        key: Key,
    },
    Length {
        key: Key,
    },
    GetRange {
        key: Key,
        start: i64,
        end: i64,
    },
    SetRange {
        key: Key,
        offset: u64,
        value: Bytes,
    },
    Append {
        key: Key,
        value: Bytes,
    },
    Add {
        key: Key,
        delta: i64,
    },
    AddDecimal {
        key: Key,
        delta: Bytes,
    },
    Digest {
        key: Key,
    },
    Delete {
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        keys: Vec<Key>,
    },
    DeleteIf {
        key: Key,
        comparison: Comparison,
    },
    Exists {
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        keys: Vec<Key>,
    },
    Type {
        key: Key,
    },
    Expiry {
        key: Key,
        form: ExpiryForm,
    },
    SetExpiry {
        key: Key,
        time: ExpiryTime,
        condition: ExpiryCondition,
    },
    Persist {
        key: Key,
    },
    Rename {
        from: Key,
        to: Key,
        only_if_absent: bool,
    },
    Copy {
        from: Key,
        to: Key,
        replace: bool,
    },
    Keys {
        pattern: Bytes,
    },
    Scan {
        cursor: u64,
        pattern: Option<Bytes>,
        count: u64,
        kind: Option<Bytes>,
    },
    RandomKey,
    Count,
    Clear,
    Revision {
        key: Key,
    },
    Transaction {
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        watched: Vec<(Key, Revision)>,
        #[serde(deserialize_with = "quorate_base::bounded::list")]
        operations: Vec<Operation>,
    },
    Expire,
}

/// The options of SET.
#[derive(Deserialize)]
struct SetOptions {
    condition: SetCondition,
    expiry: NewExpiry,
    reply: SetReply,
}

/// Under which condition SET takes effect.
#[derive(Deserialize)]
enum SetCondition {
    Key(Presence),
    Value(Box<Comparison>),
}

/// Whether a key, or the expiry time of a key, must exist.
#[derive(Deserialize)]
enum Presence {
    Any,
    Absent,
    Present,
}

/// The condition of SET or DELEX on the value of the key.
#[derive(Deserialize)]
enum Comparison {
    Equal(Bytes),
    Different(Bytes),
    DigestEqual(u64),
    DigestDifferent(u64),
}

/// The expiry time of a key after a command. `Keep`: the same as before.
#[derive(Deserialize)]
enum NewExpiry {
    Never,
    Keep,
    Set(ExpiryTime),
}

/// A Unix time, or a time from now, in milliseconds.
#[derive(Deserialize)]
enum ExpiryTime {
    At(ClusterTime),
    After(u64),
}

/// The reply to SET and its variants: `OK`, the old value, or whether the value was set (1 or 0).
#[derive(Deserialize)]
enum SetReply {
    Okay,
    OldValue,
    IsSet,
}

/// Under which condition EXPIRE takes effect.
#[derive(Deserialize)]
struct ExpiryCondition {
    old_expiry: Presence,
    order: ExpiryOrder,
}

/// Whether the new expiry time must be later or earlier than the old one.
#[derive(Deserialize)]
enum ExpiryOrder {
    Any,
    Later,
    Earlier,
}

/// The form in which a command returns the expiry time of a key.
#[derive(Deserialize)]
enum ExpiryForm {
    SecondsLeft,
    MillisecondsLeft,
    SecondsSince1970,
    MillisecondsSince1970,
}

/// Converts a log entry to its timestamp, request id and commands. `None` if it is malformed.
pub(super) fn convert(bytes: &[u8]) -> Option<(ClusterTime, Option<RequestId>, Batch)> {
    let Command { stamp, once, operations } = codec::decode(bytes).ok()?;
    Some((stamp, once, to_batch(&operations).ok()?))
}

fn to_batch(operations: &[Operation]) -> Result<Batch, CommandError> {
    let mut batch = Batch::default();
    operations.iter().try_for_each(|operation| add_operation(&mut batch, operation))?;
    Ok(batch)
}

/// A command as a client sends it: its name and arguments.
struct CommandLine(Vec<Vec<u8>>);

impl CommandLine {
    fn new(name: &str) -> CommandLine {
        CommandLine(vec![name.as_bytes().to_vec()])
    }

    fn word(mut self, word: impl AsRef<[u8]>) -> CommandLine {
        self.0.push(word.as_ref().to_vec());
        self
    }

    fn number(self, number: impl Into<i128>) -> CommandLine {
        self.word(number.into().to_string())
    }

    fn key(self, key: &Key) -> CommandLine {
        self.word(key.as_bytes())
    }

    fn keys(self, keys: &[Key]) -> CommandLine {
        keys.iter().fold(self, CommandLine::key)
    }

    /// Adds an option without arguments if it is given.
    fn option(self, is_given: bool, name: &str) -> CommandLine {
        if is_given { self.word(name) } else { self }
    }

    fn presence(self, presence: &Presence) -> CommandLine {
        match presence {
            Presence::Any => self,
            Presence::Absent => self.word("NX"),
            Presence::Present => self.word("XX"),
        }
    }

    fn comparison(self, comparison: &Comparison) -> CommandLine {
        match comparison {
            Comparison::Equal(value) => self.word("IFEQ").word(value),
            Comparison::Different(value) => self.word("IFNE").word(value),
            Comparison::DigestEqual(digest) => self.word("IFDEQ").word(format!("{digest:016x}")),
            Comparison::DigestDifferent(digest) => self.word("IFDNE").word(format!("{digest:016x}")),
        }
    }

    fn expiry(self, expiry: &NewExpiry) -> CommandLine {
        match expiry {
            NewExpiry::Never => self,
            NewExpiry::Keep => self.word("KEEPTTL"),
            NewExpiry::Set(ExpiryTime::At(time)) => self.word("PXAT").number(time.0),
            NewExpiry::Set(ExpiryTime::After(span)) => self.word("PX").number(*span),
        }
    }
}

/// Appends the command that does the same as an operation.
fn add_operation(batch: &mut Batch, operation: &Operation) -> Result<(), CommandError> {
    let line = match operation {
        Operation::Get { key } => CommandLine::new("get").key(key),
        Operation::Set { key, value, options } => set(key, value, options),
        Operation::GetMany { keys } => CommandLine::new("mget").keys(keys),
        Operation::SetMany { pairs, condition, expiry, reply } => set_many(pairs, condition, expiry, reply),
        Operation::GetAndSetExpiry { key, expiry } => match expiry {
            NewExpiry::Never => CommandLine::new("getex").key(key).word("PERSIST"),
            expiry => CommandLine::new("getex").key(key).expiry(expiry),
        },
        Operation::GetAndDelete { key } => CommandLine::new("getdel").key(key),
        Operation::Length { key } => CommandLine::new("strlen").key(key),
        Operation::GetRange { key, start, end } => {
            CommandLine::new("getrange").key(key).number(*start).number(*end)
        }
        Operation::SetRange { key, offset, value } => {
            CommandLine::new("setrange").key(key).number(*offset).word(value)
        }
        Operation::Append { key, value } => CommandLine::new("append").key(key).word(value),
        Operation::Add { key, delta } => CommandLine::new("incrby").key(key).number(*delta),
        Operation::AddDecimal { key, delta } => CommandLine::new("incrbyfloat").key(key).word(delta),
        Operation::Digest { key } => CommandLine::new("digest").key(key),
        Operation::Delete { keys } => CommandLine::new("del").keys(keys),
        Operation::DeleteIf { key, comparison } => CommandLine::new("delex").key(key).comparison(comparison),
        Operation::Exists { keys } => CommandLine::new("exists").keys(keys),
        Operation::Type { key } => CommandLine::new("type").key(key),
        Operation::Expiry { key, form } => CommandLine::new(match form {
            ExpiryForm::SecondsLeft => "ttl",
            ExpiryForm::MillisecondsLeft => "pttl",
            ExpiryForm::SecondsSince1970 => "expiretime",
            ExpiryForm::MillisecondsSince1970 => "pexpiretime",
        })
        .key(key),
        Operation::SetExpiry { key, time, condition } => set_expiry(key, time, condition),
        Operation::Persist { key } => CommandLine::new("persist").key(key),
        Operation::Rename { from, to, only_if_absent } => {
            CommandLine::new(if *only_if_absent { "renamenx" } else { "rename" }).key(from).key(to)
        }
        Operation::Copy { from, to, replace } => {
            CommandLine::new("copy").key(from).key(to).option(*replace, "REPLACE")
        }
        Operation::Keys { pattern } => CommandLine::new("keys").word(pattern),
        Operation::Scan { cursor, pattern, count, kind } => {
            let line = CommandLine::new("scan").number(*cursor).word("COUNT").number(*count);
            let line = pattern.iter().fold(line, |line, pattern| line.word("MATCH").word(pattern));
            kind.iter().fold(line, |line, kind| line.word("TYPE").word(kind))
        }
        Operation::RandomKey => CommandLine::new("randomkey"),
        Operation::Count => CommandLine::new("dbsize"),
        Operation::Clear => CommandLine::new("flushall"),
        Operation::Revision { key } => {
            let [name, key] = revision_of(key.as_bytes());
            CommandLine(vec![name.to_vec(), key.to_vec()])
        }
        Operation::Transaction { watched, operations } => {
            let watched: Vec<_> = watched.iter().cloned().map(WatchedKey::from).collect();
            batch.append(&transaction(&watched, &to_batch(operations)?)?);
            return Ok(());
        }
        Operation::Expire => CommandLine::new("_expire"),
    };
    let words: Vec<&[u8]> = line.0.iter().map(Vec::as_slice).collect();
    batch.push(find_name(words[0]).expect("these commands still exist"), &words[1..])
}

/// The command SET or SETNX.
fn set(key: &Key, value: &Bytes, options: &SetOptions) -> CommandLine {
    if matches!(options.reply, SetReply::IsSet) {
        return CommandLine::new("setnx").key(key).word(value);
    }
    let line = CommandLine::new("set").key(key).word(value);
    let line = match &options.condition {
        SetCondition::Key(presence) => line.presence(presence),
        SetCondition::Value(comparison) => line.comparison(comparison),
    };
    line.option(matches!(options.reply, SetReply::OldValue), "GET").expiry(&options.expiry)
}

/// The command MSET or MSETEX. MSETNX becomes MSETEX with the option `NX`, which does the same.
fn set_many(
    pairs: &[(Key, Bytes)],
    presence: &Presence,
    expiry: &NewExpiry,
    reply: &SetReply,
) -> CommandLine {
    let write_pairs =
        |line| pairs.iter().fold(line, |line: CommandLine, (key, value)| line.key(key).word(value));
    match reply {
        SetReply::IsSet => write_pairs(CommandLine::new("msetex").word(pairs.len().to_string()))
            .presence(presence)
            .expiry(expiry),
        SetReply::Okay | SetReply::OldValue => write_pairs(CommandLine::new("mset")),
    }
}

/// The command PEXPIRE or PEXPIREAT.
fn set_expiry(key: &Key, time: &ExpiryTime, condition: &ExpiryCondition) -> CommandLine {
    let (name, number) = match time {
        ExpiryTime::At(time) => ("pexpireat", time.0),
        ExpiryTime::After(span) => ("pexpire", *span),
    };
    let line = CommandLine::new(name).key(key).number(number).presence(&condition.old_expiry);
    match condition.order {
        ExpiryOrder::Any => line,
        ExpiryOrder::Later => line.word("GT"),
        ExpiryOrder::Earlier => line.word("LT"),
    }
}
