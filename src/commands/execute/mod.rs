//! Executes commands on the store: updates from the log, and reads.
//!
//! | module | contents |
//! |---|---|
//! | `checks` | whether a command may run: cluster version, permission and memory |
//! | `room` | refuses or undoes what needs too much memory |
//! | `margin` | what may still grow when the keys exceed the capacity |
//! | `limits` | which commands can reach a limit, and which errors report one |
//! | `permits` | writes that wait for memory for their reply |
//! | `once` | commands with a token |
//! | `cached_scripts` | the keys that scripts read, for CLIENT TRACKING |
//! | `routing` | whether a shard serves the keys of a command |
//! | `transaction` | executes the commands between MULTI and EXEC |
//! | `scripts` | runs scripts and functions |
//! | `blocked_clients` | the queue of the clients that wait for an element |
//! | [`large`] | commands that another thread executes |
//! | `key_listing` | KEYS for a large database, and large searches, in steps |
//! | `lookups` | counts how many keys reads have found |
//! | `notifications` | messages about changed keys |
//! | `unchanged` | writes that would change nothing, which need no log entry |
//! | `conflicts` | which log entries may change the reply to a read |
//! | `user_changes` | changes of users, which other shards must get |

mod blocked_clients;
mod cached_scripts;
mod checks;
mod conflicts;
pub(crate) mod idle_waits;
mod key_listing;
pub mod large;
pub(crate) mod limits;
mod lookups;
mod margin;
mod notifications;
mod once;
mod permits;
mod room;
mod routing;
mod scripts;
mod temporary;
mod transaction;
mod unchanged;
mod user_changes;

pub use blocked_clients::next_claim;
pub use cached_scripts::with_logged_scripts;
pub(super) use checks::check;
pub use conflicts::Conflicts;
pub use key_listing::KeyListing;
pub use limits::leading_reads;
use once::Once;
pub use once::{fingerprint, is_remembered, stored_replies};
use quorate_base::limits::{
    ERROR_BYTES, KEY_BYTES_MAX, KEYS_PER_COMMAND_MAX, REPLY_BYTES_BEFORE_TRANSACTION, REPLY_BYTES_MAX,
    SCRIPT_STEPS_PER_ENTRY, STORABLE_REPLY_BYTES_MAX,
};
use quorate_store::{Database, Key, RequestId, Rule, Store, Value, indexes};
use quorate_wire::resp::errors::ErrorKind;
pub(crate) use room::script_reply_bytes_max;
pub(crate) use routing::uses_sealed_slot;
pub use routing::{Slots, common_slot, must_wait, redirection, slots_of};
pub use scripts::keeping_scripts;
pub use unchanged::{change_nothing, known_replies, may_only_read, replies_without_change};

use super::batch::{Commands, Update};
use super::error::CommandError;
use super::invocation::Invocation;
use super::keyspace::{search, work};
use super::spec::{Categories, Flags, Outcome, Run};

/// Applies an update to the store. Returns a reply for each command that was executed: all commands, unless
/// the replies would exceed their limit (see [`apply_some`]).
pub fn apply(store: &mut Store, update: &Update<'_>) -> Vec<Value> {
    apply_some(store, update).0
}

/// Applies an update to the store, until the replies would exceed their limit. Returns the replies, and the
/// commands that were not executed, which must be proposed again.
///
/// If an update with the same request id was applied before, this one only advances the clock, and returns
/// the replies of the first one. No command is executed if it has keys of sealed slots ([`must_wait`]), or
/// its first reply needs a permit, or is that of a read and too large for a log entry ([`leading_reads`]).
pub fn apply_some<'a>(store: &mut Store, update: &Update<'a>) -> (Vec<Value>, Commands<'a>) {
    let room_of_node = store.replace_room(update.commands.room());
    let result = apply_in_room(store, update);
    store.replace_room(room_of_node);
    result
}

/// The part of [`apply_some`] in which the store has the room of the update.
fn apply_in_room<'a>(store: &mut Store, update: &Update<'a>) -> (Vec<Value>, Commands<'a>) {
    // The node then calls `take_events` to learn which blocked clients this update has affected. So remove
    // the events of earlier updates.
    store.blocked_mut().clear_events();
    blocked_clients::find_groups(store);
    store.advance(update.stamp);
    // Notify clients of hash fields that have expired at the new time.
    notifications::publish(store, None);
    if let Some(replies) = update.once.as_ref().and_then(|id| store.recorded_replies(id)) {
        // Permissions are not checked again: an error would wrongly say that nothing was done.
        return (replies.to_vec(), Commands::default());
    }
    if must_wait(store, update.commands) {
        return (Vec::new(), update.commands);
    }
    if let Some(id) = &update.once
        && store.version().has(Rule::TimedTokens)
        && update.commands.count() == 1
    {
        return execute_some(store, update, Some(id));
    }
    // Build b60ec73, which wrote the converted entries, executed all their commands, even if the replies were
    // too large.
    let (mut replies, rest) = if update.is_converted {
        (execute_all(store, update.commands, 0), Commands::default())
    } else {
        execute_some(store, update, None)
    };
    if store.version().has(Rule::Scripts) && !store.version().has(Rule::StorableReplies) {
        replace_unstorable(&mut replies);
    }
    if let Some(id) = &update.once
        && (!store.version().has(Rule::OnceIgnoresInvalidArguments)
            || !update
                .commands
                .zip(&replies)
                .all(|(it, reply)| once::has_invalid_arguments(store, &it, reply)))
    {
        routing::record(store, id, update.commands, &replies);
    }
    (replies, rest)
}

/// Replaces the last reply by an error if the replies fit neither into a snapshot nor into a message. Cluster
/// version 5 does not limit the errors and statuses of scripts, but executes no command after a long reply.
fn replace_unstorable(replies: &mut [Value]) {
    if replies.iter().map(Value::size).sum::<usize>() > STORABLE_REPLY_BYTES_MAX
        && let Some(last) = replies.last_mut()
    {
        *last = CommandError::new("the script was executed, but its reply exceeds the maximum size").into();
    }
}

/// The work of scripts and of search indexes for the commands of one log entry. It is equal on all nodes.
struct EntrySteps {
    of_earlier_scripts: u64,
    of_earlier_indexing: usize,
}

impl EntrySteps {
    #[inline]
    fn begin(store: &Store) -> EntrySteps {
        EntrySteps {
            of_earlier_scripts: store.interpreter().steps(),
            of_earlier_indexing: indexes::steps(store),
        }
    }

    #[inline]
    fn exceed_limit(&self, store: &Store) -> bool {
        let of_indexes = indexes::steps(store).saturating_sub(self.of_earlier_indexing) as u64;
        of_indexes.max(store.interpreter().steps() - self.of_earlier_scripts) > SCRIPT_STEPS_PER_ENTRY
    }
}

/// Executes commands in order until the replies might exceed their limit, or a command is refused at a limit.
/// Returns the replies, and the commands that were not executed. `request` has the token of a single command.
fn execute_some<'a>(
    store: &mut Store,
    update: &Update<'a>,
    request: Option<&RequestId>,
) -> (Vec<Value>, Commands<'a>) {
    let mut commands = update.commands;
    let (version, memory_for_replies) = (store.version(), store.room().reply_bytes_max());
    let (mut replies, mut room) = (Vec::new(), version.reply_bytes_max());
    // The maximum size of a reply with one value.
    let value_reply_max = version.value_bytes_max() + Value::OWN_BYTES;
    // The commands that have no reply yet, including the present one.
    let mut rest = commands;
    let steps = EntrySteps::begin(store);
    while let Some(mut invocation) = commands.next() {
        let is_first = replies.is_empty();
        // A write cannot be undone, so there must be room for its reply before it is executed. Most commands
        // return at most one value. The replies of a transaction alone can take `reply_bytes_max`. So a
        // transaction is only executed if the replies before it are short: a message to another node has room
        // for `REPLY_BYTES_BEFORE_TRANSACTION` more.
        let has_long_reply = matches!(invocation.command.run, Run::Transaction | Run::Script { .. });
        let needed = match has_long_reply {
            true => version.reply_bytes_max() - value_reply_max.min(REPLY_BYTES_BEFORE_TRANSACTION),
            false => value_reply_max,
        };
        // Other entries can follow, and heartbeats, before the next script or indexed write.
        let is_long = !is_first && steps.exceed_limit(store);
        let has_filled_memory = version.reply_bytes_max() - room > memory_for_replies / 2;
        if !is_first && (room < needed || is_long || has_filled_memory) {
            return (replies, rest);
        }
        if version.has(Rule::ReplyRoomChecks) && invocation.transaction().is_none() {
            // A command that removes several elements can have a reply longer than `value_reply_max`. So the
            // command itself checks the size before it removes them.
            invocation.reply_bytes_max = reply_limit(room).min(room::reply_bytes_max(store));
        }
        let once = Once::of(&invocation, request);
        if let Some(reply) = once.as_ref().and_then(|it| it.reply_without_execution(store, &invocation)) {
            if !is_first && reply.size() > room {
                return (replies, rest);
            }
            (room, rest) = (room.saturating_sub(reply.size()), commands);
            replies.push(reply);
            continue;
        }
        let Some(mut reply) = execute_or_postpone(store, &mut invocation, is_first) else {
            return (replies, rest);
        };
        blocked_clients::serve(store);
        let mut size = reply.size();
        if size > room && !invocation.command.is_write() {
            if !is_first {
                // The read has changed nothing, so it can be proposed again.
                return (replies, rest);
            }
            reply = CommandError::reply_too_long().into();
            size = reply.size();
        }
        once.iter().for_each(|once| once.record(store, &invocation, &reply));
        (room, rest) = (room.saturating_sub(size), commands);
        let ends_entry = limits::ends_entry(store, update, &reply);
        replies.push(reply);
        if ends_entry {
            return (replies, rest);
        }
    }
    // All commands were executed. Malformed bytes after them are ignored: no correct leader writes them (rule
    // R27 in docs/internals/raft.md).
    (replies, commands)
}

/// Executes a command of a log entry. `None` if it had no effect and must be sent again, because its reply
/// has more room at the start of an entry, with a permit, or as a read. FT.CREATE is sent again, too, until
/// its index is complete.
#[inline]
fn execute_or_postpone(store: &mut Store, invocation: &mut Invocation<'_>, is_first: bool) -> Option<Value> {
    let can_get_room = permits::limit_reply(store, invocation) || !is_first;
    let reply = reply(execute(store, invocation));
    let rule = || if invocation.command.is_write() { Rule::ReplyRoomChecks } else { Rule::WholeTransactions };
    let is_postponed = can_get_room && is_too_long(&reply) && store.version().has(rule())
        || search::is_unfinished(invocation, &reply)
        || permits::is_needed_for_read(store, invocation, &reply)
        || limits::must_be_read_alone(store, invocation, &reply);
    (!is_postponed).then_some(reply)
}

/// The limit for the reply to a command of a log entry, if `room` bytes are left for the replies. A message
/// to another node has room for `REPLY_BYTES_BEFORE_TRANSACTION` more.
fn reply_limit(room: usize) -> usize {
    (room + REPLY_BYTES_BEFORE_TRANSACTION).saturating_sub(REPLY_HEAD_BYTES).min(REPLY_BYTES_MAX)
}

/// Executes a command that changes nothing.
///
/// # Panics
///
/// If the command may change the store: such a command needs a log entry.
pub fn read(store: &Store, invocation: &Invocation<'_>) -> Value {
    if let Some(reply) = Once::of(invocation, None).and_then(|once| once.stored_reply(store)) {
        return reply;
    }
    let outcome = check(store, invocation).and_then(|()| match invocation.command.run {
        Run::Read(run) if invocation.is_in_script || invocation.command.properties.temporary.is_some() => {
            room::read(store, invocation, || lookups::read(store, invocation, run, !invocation.is_in_script))
        }
        Run::Read(run) => lookups::read(store, invocation, run, true),
        Run::ReadGuarded(run) => {
            // The etcd API finds keys with an index of its own.
            store.databases().get(Database::ETCD).see_all_keys();
            run(store, invocation)
        }
        Run::ReadUsers(run) => run(store.users(), &invocation.arguments()),
        Run::ReadStore(run) => run(store, &invocation.arguments()),
        Run::Script { .. } => {
            let outcome = scripts::read(store, invocation);
            cached_scripts::end_in_read(store, invocation);
            outcome
        }
        // The replica answers these commands without this function, because the store knows neither the other
        // nodes nor the latest renewals of leases.
        Run::CountReplicas | Run::Lease => Ok(Value::Nil),
        _ => panic!("{invocation:?} needs a log entry"),
    });
    let value = reply(outcome.map_err(|error| name_limit(store, error)));
    // Most commands check this limit themselves. SCAN and HSCAN can exceed it, because they return all
    // elements with equal hashes at once.
    if value.size() > REPLY_BYTES_MAX + REPLY_HEAD_BYTES {
        return CommandError::reply_too_long().into();
    }
    value
}

/// Like [`read`], but gives up when the reply exceeds `bytes_max`. A script keeps the limit of log entries,
/// because it could catch the error.
///
/// # Errors
///
/// The reply for the client, if the limit was exceeded.
#[inline]
pub fn read_within(store: &Store, invocation: &mut Invocation<'_>, bytes_max: usize) -> Outcome {
    if let Run::Script { .. } = invocation.command.run {
        return Ok(read(store, invocation));
    }
    invocation.limit_reply(bytes_max);
    crate::limits::reply_room::within(bytes_max, || read(store, invocation))
}

/// Loads the entries for the keys of these commands into the CPU caches. Otherwise the CPU would wait
/// for the memory of one key after the other. Returns whether one of the commands can be large, which saves
/// another pass over them.
pub fn prefetch<'a>(store: &Store, batches: impl Iterator<Item = Commands<'a>>) -> bool {
    let mut hashes = Vec::with_capacity(PREFETCHED_KEYS_MAX);
    let mut current = Database::default();
    let mut may_be_large = false;

    let mut add = |database, key: &[u8]| {
        if database != current || hashes.len() == PREFETCHED_KEYS_MAX {
            store.databases().get(current).prefetch(&hashes);
            hashes.clear();
            current = database;
        }
        hashes.push(Key::hash_of(key));
    };
    for commands in batches {
        may_be_large |= commands.visit_keys(&mut add);
    }
    store.databases().get(current).prefetch(&hashes);
    may_be_large
}

/// The number of keys whose buckets are loaded before their entries.
const PREFETCHED_KEYS_MAX: usize = 128;

/// Upper limit for the size of a reply without its elements, in bytes: the name of their key, and arrays.
const REPLY_HEAD_BYTES: usize = KEY_BYTES_MAX + 8 * Value::OWN_BYTES;

/// After this many replies that are too long, a transaction executes no further reads: each can take long.
const LONG_REPLIES_MAX: usize = 8;

/// Whether a command returned the error for a reply that would be too long. Then it has changed nothing.
fn is_too_long(reply: &Value) -> bool {
    matches!(reply, Value::Error(error) if ErrorKind::ReplyTooLong.matches(&**error))
}

/// Executes all commands of a transaction before cluster version 8, or of a converted entry. Their replies
/// have a common size limit. A reply that exceeds it is replaced by an error, although the command has
/// taken effect.
///
/// From cluster version 4 on, commands that remove or replace the values that they return check the limit
/// first. If the reply would be too long, they return the error and have no effect.
///
/// A message has room for `KEYS_PER_COMMAND_MAX` such errors beyond the limit. For each of the `more`
/// commands above that number, room for an error is reserved until a command has a reply.
pub(super) fn execute_all(store: &mut Store, commands: Commands<'_>, mut more: usize) -> Vec<Value> {
    let version = store.version();
    let (mut room, mut long_replies) = (version.reply_bytes_max().saturating_sub(more * ERROR_BYTES), 0);
    if store.room().reply_bytes_max() < REPLY_BYTES_MAX {
        // Short replies need less memory than the errors that would replace them.
        room = room.min(store.room().reply_bytes_max() + commands.count() * ERROR_BYTES);
    }
    let replies = commands.map(|mut invocation| {
        if long_replies >= LONG_REPLIES_MAX && !invocation.command.is_write() {
            return CommandError::reply_too_long().into();
        }
        if version.has(Rule::ReplyRoomChecks) {
            invocation.reply_bytes_max = room.saturating_sub(REPLY_HEAD_BYTES);
        }
        let reply = reply(execute(store, &invocation));
        let room_after = room.checked_sub(reply.size());
        // Many commands check the size themselves, and return the error instead of a reply that is too long.
        let is_long = room_after.is_none() || is_too_long(&reply);
        long_replies += usize::from(is_long && version.has(Rule::ReplyRoomChecks));
        let Some(room_after) = room_after else { return CommandError::reply_too_long().into() };
        room = room_after;
        if more > 0 {
            (more, room) = (more - 1, room + ERROR_BYTES);
        }
        reply
    });
    replies.collect()
}

/// Executes one command of a client, a transaction or a script, with everything that belongs to it: checks
/// that it may run ([`check`]), records the keys for which blocked clients wait and those that clients may
/// have cached, and publishes keyspace notifications. Expired keys are missing for every command.
pub(super) fn execute(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    check(store, invocation)?;
    match invocation.shortage {
        Some(_) => margin::execute(store, invocation, execute_in_room),
        None => execute_in_room(store, invocation),
    }
}

/// The part of [`execute`] that keeps a command within the room of its log entry.
#[inline]
fn execute_in_room(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    match store.room().is_limited() {
        true => room::execute(store, invocation, execute_permitted),
        false => execute_permitted(store, invocation),
    }
}

/// The part of [`execute`] after the checks.
fn execute_permitted(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    if store.shard().is_some() && invocation.command.flags.has(Flags::EVICTS) {
        invocation.arguments().keys(0)?.iter().for_each(|key| store.note_eviction(key));
    }
    if store.databases().get(invocation.database).has_hidden_fields() && invocation.command.is_write() {
        expire_named_fields(store, invocation);
    }
    let may_be_large = invocation.command.flags.has(Flags::LARGE);
    let precomputed = if may_be_large { large::take_result(store, invocation) } else { None };
    let outcome = precomputed.unwrap_or_else(|| run(store, invocation));
    let outcome = outcome.map_err(|error| name_limit(store, error));
    if store.shard().is_some() && outcome.is_ok() && routing::deletes_all_keys(invocation) {
        store.restart_moves();
    }
    lookups::count_returned(store, invocation, &outcome);
    blocked_clients::note_ready(store, invocation);
    notifications::publish(store, Some(invocation));
    outcome
}

/// Deletes the expired fields that a write could find: its keys if all their fields have expired, and the
/// arguments of a command for hashes. The time does not depend on how many other fields have expired.
#[cold]
fn expire_named_fields(store: &mut Store, invocation: &Invocation<'_>) {
    let names = if invocation.command.explicit_categories.has(Categories::HASH) {
        &invocation.words[1..]
    } else {
        &[]
    };
    for key in work::keys(invocation.command, &invocation.words) {
        store.databases_mut().change(invocation.database, |space| space.expire_fields(&key, names, 0));
    }
    notifications::publish(store, None);
}

/// Calls the function of a command, without any check.
fn run(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    let database = invocation.database;
    match invocation.command.run {
        Run::Read(run) => lookups::read(store, invocation, run, false),
        Run::Write(run) => {
            store.databases_mut().change(database, |space| run(space, &invocation.arguments()))
        }
        Run::WriteDatabases(run) => run(store.databases_mut(), database, &invocation.arguments()),
        Run::ReadGuarded(run) => run(store, invocation),
        Run::ReadUsers(run) => run(store.users(), &invocation.arguments()),
        Run::WriteUsers(run) => user_changes::change_users(store, invocation, run),
        Run::WriteGuarded(run, _) => run(store, invocation),
        Run::Transaction => transaction::execute(store, invocation),
        Run::WriteStore(run) => run(store, &invocation.arguments()),
        Run::ReadStore(run) => run(store, &invocation.arguments()),
        Run::Script { .. } => {
            let outcome = scripts::execute(store, invocation);
            cached_scripts::end_in_entry(store, invocation);
            outcome
        }
        Run::LoadScript => scripts::load(store, invocation),
        Run::Block => blocked_clients::block(store, invocation),
        // No correct leader writes these commands to the log; see `read`.
        Run::CountReplicas | Run::Lease => Ok(Value::Nil),
        Run::Publish { is_sharded } => {
            let args = invocation.arguments();
            if !is_sharded {
                routing::check_publisher(store, args[0])?;
            }
            // Every node compares the channel with the patterns of its subscribers, so its length is limited.
            store.publish(is_sharded, args.key(0)?.as_bytes(), args[1]);
            if !is_sharded {
                store.relay(args[0], args[1]);
            }
            Ok(crate::connections::subscriber_counts::receivers(store, invocation, is_sharded))
        }
        Run::Local(_) | Run::Subscription(_) | Run::Special(_) => {
            unreachable!("a batch holds commands about the store")
        }
    }
}

/// Adds the limit to the error for too many keys. Earlier cluster versions keep their reply.
fn name_limit(store: &Store, error: CommandError) -> CommandError {
    if !store.version().has(Rule::ManyKeys) || !ErrorKind::TooManyKeys.matches(&*error.0) {
        return error;
    }
    CommandError(format!("{}: the limit for this command is {KEYS_PER_COMMAND_MAX}", error.0).into())
}

fn reply(outcome: Outcome) -> Value {
    outcome.unwrap_or_else(Value::from)
}
