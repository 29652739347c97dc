//! OBJECT and MEMORY: how the value of a key is stored, and how much memory is used.
//!
//! OBJECT ENCODING returns what Redis would use for the same value with its default settings, because
//! tools expect one of those names.

use quorate_store::{ClusterVersion, EntryRef, Keyspace, MapRef, ObjectRef, Rule, Value};
use quorate_wire::resp::number::parse_i64;

use crate::admin::memory_report::memory_stats;
use crate::arguments::{Arguments, to_integer, to_option};
use crate::context::Call;
use crate::error::CommandError;
use crate::help::subcommands::{container, help};
use crate::help::tips;
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "object" -2 [CONTAINER] [] Keys::None,
        "generic" "2.2.3" "Depends on the subcommand"
        "Container for commands about how values are stored."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "object|encoding" 3 [READONLY VERSION_4] [KEYSPACE] Keys::One(usage::RO),
        "generic" "2.2.3" "O(1)"
        "Returns the name of the encoding that Redis uses for such a value."
        syntax "key"
        => Run::Read(|store, args| {
            of_entry(store, args, |entry| {
                Ok(Value::bytes(entry.with_value(|value| encoding(value, store.version()))))
            })
        }),
        tips: &[tips::VARYING_OUTPUT];
    "object|freq" 3 [READONLY SHOWS_ACCESSES VERSION_4] [KEYSPACE] Keys::One(usage::RO),
        "generic" "4.0.0" "O(1)"
        "Returns how often a key is accessed, if the eviction policy is LFU."
        syntax "key"
        => Run::Read(frequency),
        tips: &[tips::VARYING_OUTPUT];
    "object|help" 2 [LOADING STALE] [KEYSPACE] Keys::None,
        "generic" "6.2.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "object|idletime" 3 [READONLY SHOWS_ACCESSES VERSION_4] [KEYSPACE] Keys::One(usage::RO),
        "generic" "2.2.3" "O(1)"
        "Returns the seconds since the last access to a key, if the eviction policy is LRU."
        syntax "key"
        => Run::Read(idle_time),
        tips: &[tips::VARYING_OUTPUT];
    "object|refcount" 3 [READONLY VERSION_4] [KEYSPACE] Keys::One(usage::RO),
        "generic" "2.2.3" "O(1)"
        "Returns 1: values are not shared between keys."
        syntax "key"
        => Run::Read(|store, args| of_entry(store, args, |_| Ok(Value::Integer(1)))),
        tips: &[tips::VARYING_OUTPUT];
    "memory" -2 [CONTAINER] [] Keys::None,
        "server" "4.0.0" "Depends on the subcommand"
        "Container for commands about memory."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "memory|help" 2 [LOADING STALE] [] Keys::None,
        "server" "4.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "memory|doctor" 2 [] [] Keys::None,
        "server" "4.0.0" "O(1)"
        "Returns the memory of the keys and of the process as a text."
        => Run::Local(memory_doctor),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_SHARDS, tips::SPECIAL_RESPONSE];
    "memory|malloc-stats" 2 [] [] Keys::None,
        "server" "4.0.0" "O(1)"
        "Returns a text that says that the allocator has no statistics."
        => Run::Local(|call| call.reply.verbatim(*b"txt", b"Stats not supported for the current allocator")),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_SHARDS, tips::SPECIAL_RESPONSE];
    "memory|purge" 2 [] [] Keys::None,
        "server" "4.0.0" "O(1)"
        "Accepted for compatibility; has no effect."
        => Run::Local(|call| call.reply.ok()),
        tips: &[tips::ALL_SHARDS, tips::ALL_SUCCEEDED];
    "memory|stats" 2 [SHOWS_DATA] [] Keys::None,
        "server" "4.0.0" "O(1)"
        "Returns the memory of the keys and of the process."
        => Run::Local(memory_stats),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_SHARDS, tips::SPECIAL_RESPONSE];
    "memory|usage" -3 [READONLY VERSION_4] [] Keys::One(usage::RO),
        "server" "4.0.0" "O(1)"
        "Returns the memory that a key and its value use, in bytes."
        syntax "key [SAMPLES count]"
        => Run::Read(memory_usage);
};

const NO_FREQUENCY: &str = "An LFU maxmemory policy is not selected, access frequency not tracked. Please \
                            note that when switching between policies at runtime LRU and LFU data will take \
                            some time to adjust.";

const NO_IDLE_TIME: &str = "An LFU maxmemory policy is selected, idle time not tracked. Please note that \
                            when switching between policies at runtime LRU and LFU data will take some time \
                            to adjust.";

/// Calls `reply` with the entry of the key, and returns its result. Returns nil if the key does not exist.
fn of_entry(store: &Keyspace, args: &Arguments<'_>, reply: impl FnOnce(EntryRef<'_>) -> Outcome) -> Outcome {
    store.inspect(&args.key(0)?).map_or(Ok(Value::Nil), reply)
}

/// `OBJECT FREQ key`. Each node has its own counters, so a log entry cannot read them.
fn frequency(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    if store.peek(&key).is_none() {
        return Ok(Value::Nil);
    }
    let frequency = store.frequency(&key).filter(|_| args.is_local);
    frequency.map(|frequency| Value::Integer(frequency.into())).ok_or_else(|| CommandError::new(NO_FREQUENCY))
}

/// `OBJECT IDLETIME key`. Programs delete keys that seem idle, so the reply is 0 wherever an access may be
/// unknown. That includes log entries, which must have the same result on all nodes.
fn idle_time(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    of_entry(store, args, |_| match args.is_local {
        true if store.frequency(&key).is_some() => Err(CommandError::new(NO_IDLE_TIME)),
        true => Ok(Value::Integer(store.idle_seconds(&key).cast_signed())),
        false => Ok(Value::Integer(0)),
    })
}

/// The largest list for which Redis uses a listpack, in bytes.
const LIST_LISTPACK_BYTES_MAX: usize = 8 << 10;

/// The largest number of fields of a hash for which Redis uses a listpack, its compact encoding of small
/// collections.
const HASH_LISTPACK_LENGTH_MAX: usize = 512;

/// The largest number of members of a set or sorted set for which Redis uses a listpack.
const SET_LISTPACK_LENGTH_MAX: usize = 128;

/// The largest field, value or member in a listpack, in bytes.
const LISTPACK_BYTES_MAX: usize = 64;

/// The largest number of members for which Redis uses an intset, its compact encoding of sets of integers.
const INTSET_LENGTH_MAX: usize = 512;

/// The longest string that Redis stores in one allocation with its object header (`embstr`), in bytes.
const EMBEDDED_BYTES_MAX: usize = 44;

/// The name of the encoding that Redis would use for a value. Before cluster version 6, that of Redis 7.0.
fn encoding(value: ObjectRef<'_>, version: ClusterVersion) -> &'static [u8] {
    let is_new = version.has(Rule::Redis8Replies);
    let fits = |bytes: &[u8]| bytes.len() <= LISTPACK_BYTES_MAX;
    let is_small_hash = |hash: MapRef<'_>| {
        hash.len() <= HASH_LISTPACK_LENGTH_MAX
            && hash.iter().all(|(field, value)| fits(&field) && fits(value))
    };
    match value {
        ObjectRef::String(bytes) if parse_i64(bytes).is_some() => b"int",
        ObjectRef::String(bytes) if bytes.len() <= EMBEDDED_BYTES_MAX => b"embstr",
        ObjectRef::String(_) => b"raw",
        ObjectRef::List(list) => {
            // Each element needs at least two more bytes.
            let bytes = || list.view().range(0..list.len()).map(|element| element.len() + 2).sum::<usize>();
            let is_small = list.len() <= LIST_LISTPACK_BYTES_MAX / 2 && bytes() <= LIST_LISTPACK_BYTES_MAX;
            if is_new && is_small { b"listpack" } else { b"quicklist" }
        }
        ObjectRef::Hash(hash) if is_small_hash(hash) => b"listpack",
        ObjectRef::ExpiringHash(hash) if is_new && is_small_hash(hash.fields()) => b"listpackex",
        ObjectRef::Hash(_) | ObjectRef::ExpiringHash(_) => b"hashtable",
        ObjectRef::Set(set) => {
            let members = || set.iter().map(|(member, _)| member);
            if set.len() <= INTSET_LENGTH_MAX && members().all(|member| parse_i64(&member).is_some()) {
                b"intset"
            } else if is_new && set.len() <= SET_LISTPACK_LENGTH_MAX && members().all(|member| fits(&member))
            {
                b"listpack"
            } else {
                b"hashtable"
            }
        }
        ObjectRef::SortedSet(set) => {
            let is_small = set.len() <= SET_LISTPACK_LENGTH_MAX
                && set.range(0..set.len()).all(|(member, _)| fits(member));
            if is_small { b"listpack" } else { b"skiplist" }
        }
        ObjectRef::Stream(_) => b"stream",
        ObjectRef::Json(_) => b"raw",
    }
}

/// `MEMORY USAGE key [SAMPLES count]`: the count has no effect.
fn memory_usage(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    match args[1..] {
        [] => {}
        [option, count] if to_option(option) == "samples" => {
            if to_integer(count)? < 0 {
                return Err(CommandError::syntax());
            }
        }
        _ => return Err(CommandError::syntax()),
    }
    let key = args.key(0)?;
    Ok(store.inspect(&key).map_or(Value::Nil, |entry| Value::count(entry.memory(&key, store.version()))))
}

fn memory_doctor(call: &mut Call<'_, '_>) {
    let (node, process) = (call.node, (call.node.process.info)());
    let text = format!(
        "The keys use {} bytes, and the process uses {} bytes of memory.\n",
        node.keyspace.memory, process.resident
    );
    call.reply.verbatim(*b"txt", text.as_bytes());
}
