//! The queue of the clients that wait for an element of a list or sorted set, or for an entry of a stream.
//!
//! When `_block` is executed, the command in it takes an element. If there is none, the client joins the
//! queue ([`BlockedClients`]).
//!
//! After every command or transaction that may have added elements, [`serve`] gives them to the clients that
//! wait, in the order of Redis: first the key that got an element first, and for each key first the client
//! that has waited longest. An entry of a stream goes to all clients that wait with XREAD, and to one
//! consumer of each group. No other command is executed in between, so no other client can take the element.
//! All of this happens on every node, so a client keeps its place in the queue when the leader changes.
//!
//! # Known limitations
//!
//! * Each command that has to wait needs a log entry, and another entry if it ends without an element.

use std::collections::{BTreeMap, VecDeque};

use quorate_store::{BlockedClient, BlockedId, ClusterTime, Database, GroupName, Key, Rule, Store, Value};

use super::{check, margin, notifications, room};
use crate::batch::{Batch, Commands};
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::keyspace::blocking::{Request, can_serve, to_id};
use crate::keyspace::streams::{claims, reading_group};
use crate::properties::PopKind;
use crate::spec::{Flags, Keys, Outcome, Run};

/// `_block node request command`: executes the command, or adds its client to the queue. Also records whether
/// the client has to wait, because the node that it is connected to must know that.
pub(super) fn block(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    let args = invocation.arguments();
    let id = to_id(args[0], args[1])?;
    let inner = invocation.blocking().and_then(|mut commands| commands.next());
    let inner = inner.filter(|inner| inner.command.flags.has(Flags::BLOCKING));
    let mut inner = inner.ok_or_else(|| CommandError::new("invalid command"))?;
    limit_deliveries(store, &mut inner);
    let outcome = take_or_wait(store, id, &inner);
    if !matches!(outcome, Ok(None)) {
        store.blocked_mut().note_executed(id);
    }
    // If the client waits, this reply is not sent.
    Ok(outcome?.unwrap_or(Value::NilArray))
}

/// Executes a blocking command if one of its keys has an element. Otherwise adds its client to the queue, and
/// returns `None`.
fn take_or_wait(
    store: &mut Store,
    id: BlockedId,
    invocation: &Invocation<'_>,
) -> Result<Option<Value>, CommandError> {
    check(store, invocation)?;
    margin::check(store, invocation)?;
    let arguments = invocation.arguments();
    let request = Request::parse(invocation.command, &arguments, store.version())?;
    let database = invocation.database;
    let taken = store.databases_mut().change(database, |space| request.execute(space));
    note_ready(store, invocation);
    notifications::publish(store, Some(invocation));
    if let Some(reply) = taken? {
        return Ok(Some(reply));
    }
    // The queue stores the command with its user, whose permissions are checked again when it is executed.
    let mut batch = Batch::for_client(invocation.user, invocation.origin);
    batch.select(database);
    if let Request::Read(read) | Request::ReadGroup(read) = &request {
        let words = read.waiting_arguments(store.databases().get(database), &arguments)?;
        batch.push(invocation.command, &words.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
    } else {
        batch.push(invocation.command, &arguments)?;
    }
    let (keys, command) = (request.keys()?, batch.as_bytes().into());
    let client = BlockedClient { id, database: database.number(), keys, command };
    let bytes_max = store.blocked_bytes_max();
    store
        .blocked_mut()
        .add_within(client, bytes_max)
        .map_err(|_| CommandError::new("nothing was done: too many clients wait for elements"))?;
    Ok(None)
}

/// Keeps a reply with several elements, and new pending entries, within the room of the log entry. That entry
/// can serve thousands of groups, so each gets a single stream entry once the keys have filled the room.
fn limit_deliveries(store: &Store, invocation: &mut Invocation<'_>) {
    if matches!(invocation.command.keys, Keys::Streams(..)) && store.version().has(Rule::PartialDeliveries) {
        let is_filled = invocation.command.delivers() && store.growth_bytes() == 0;
        invocation.reply_bytes_max = if is_filled { 0 } else { room::reply_bytes_max(store) };
    } else if matches!(invocation.command.properties.pop, Some(PopKind::Values | PopKind::Members))
        && store.version().has(Rule::MemoryPool)
    {
        invocation.reply_bytes_max = room::reply_bytes_max(store);
    }
}

/// Called after each command of a client, transaction or script. If the command may have added elements to
/// keys for which clients wait, records these keys for [`serve`].
pub(super) fn note_ready(store: &mut Store, invocation: &Invocation<'_>) {
    if !store.blocked().is_empty() && may_serve_clients(store, invocation) {
        let mut ready = VecDeque::new();
        add_ready(store, invocation, &mut ready);
        store.blocked_mut().add_ready(ready);
    }
}

/// `false` for the frequent commands of consumers, after which no other consumer can read more. In cluster
/// version 5, they still end the wait of clients that have lost their permissions.
fn may_serve_clients(store: &Store, invocation: &Invocation<'_>) -> bool {
    !store.version().has(Rule::SelectiveWakeUps) || !invocation.command.flags.has(Flags::WAKES_NO_CLIENTS)
}

/// Called after a command, transaction or script. Executes the commands of the clients that wait for the keys
/// that [`note_ready`] has recorded.
pub(super) fn serve(store: &mut Store) {
    if store.blocked().is_empty() {
        return;
    }
    let mut ready = store.blocked_mut().take_ready();
    find_groups(store);
    while let Some((database, key)) = ready.pop_front() {
        // If a command has deleted the key, only the consumers of its groups must be told.
        let was_deleted = !store.databases().get(database).contains(&key);
        // The next client of each group, and the next one without a group, by their places in the queue.
        let mut next: BTreeMap<u64, GroupName> = store.blocked().first_of_groups(database, &key).collect();
        if !was_deleted {
            next.extend(store.blocked().next_for(database, &key, None).map(|place| (place, None)));
        }
        // When the last element has been taken, no other client can be served.
        while (was_deleted || store.databases().get(database).contains(&key))
            && let Some((place, group)) = next.pop_first()
        {
            let is_served = serve_client(store, place, (database, &key), &mut ready);
            // If a consumer gets nothing, its group has read all entries. Another client may need a value of
            // another type, and stays in the queue.
            if (is_served || group.is_none())
                && let Some(place) = store.blocked().next_in(&group, database, &key, Some(place))
            {
                next.insert(place, group);
            }
        }
    }
}

/// When the next client that waits with `CLAIM` can get an idle entry, and how many groups and entries the
/// search has visited. At that time, the leader must append `_claim`.
pub fn next_claim(store: &mut Store) -> (Option<ClusterTime>, u64) {
    find_groups(store);
    claims::next_claim(store)
}

/// Sorts the clients into their consumer groups if they are new, or were loaded from a snapshot.
pub(super) fn find_groups(store: &mut Store) {
    store.blocked_mut().find_groups(group_of);
}

/// The consumer group in the command of a client that waits.
fn group_of(command: &[u8]) -> GroupName {
    let invocation =
        Commands::new(command).next().filter(|it| matches!(it.command.keys, Keys::Streams(..)))?;
    reading_group(&invocation.arguments()).map(Into::into)
}

/// Adds keys to `ready`: those for which clients wait, and to which this command may have added elements.
fn add_ready(store: &Store, invocation: &Invocation<'_>, ready: &mut VecDeque<(Database, Key)>) {
    let (Invocation { command, database, .. }, blocked) = (invocation, store.blocked());
    if !command.is_write() {
        return;
    }
    let arguments = invocation.arguments();
    let keys = command.keys_in_version(&arguments, store.version()).unwrap_or_default();
    let mut add = |database: Database| {
        let keys = keys.iter().map(|(key, _)| Key::new(key));
        let awaited = keys.filter(|key| blocked.is_awaited(database, key));
        ready.extend(awaited.map(|key| (database, key)));
    };
    match command.run {
        // Internal commands, such as `_expire`, add no elements.
        Run::WriteDatabases(_) if command.flags.has(Flags::INTERNAL) => {}
        // SWAPDB can add elements to any key, and FLUSHALL deletes streams that consumers wait for.
        _ if command.changes_all_keys() => ready.extend(blocked.awaited_keys()),
        // COPY and MOVE can add the key to any database.
        Run::WriteDatabases(_) => Database::all().for_each(add),
        _ => add(*database),
    }
}

/// Executes the command of the client at this place in the queue, if the value of the key has the type that
/// the command needs. Returns whether the client was served. Adds the destination of BLMOVE and BRPOPLPUSH to
/// `ready`, because clients may wait for that key, too.
fn serve_client(
    store: &mut Store,
    place: u64,
    (database, key): (Database, &Key),
    ready: &mut VecDeque<(Database, Key)>,
) -> bool {
    let bytes = store.blocked().command(place);
    let command = Commands::new(bytes).next_command().expect("it was checked when the client was added");
    // Check the type first. Parsing the arguments takes long if the client waits for thousands of keys, and
    // this function may be called for each of them.
    if !can_serve(command, store.databases().get(database), key) {
        return false;
    }
    let bytes = bytes.clone();
    let mut invocation = Commands::new(&bytes).next().expect("it was checked when the client was added");
    limit_deliveries(store, &mut invocation);
    let arguments = invocation.arguments();
    let request = Request::parse(invocation.command, &arguments, store.version())
        .expect("it was parsed when the client was added");
    // The permissions may have changed since the client has begun to wait.
    let reply = check(store, &invocation)
        .and_then(|()| store.databases_mut().change(database, |space| request.serve(space, key)));
    notifications::publish(store, Some(&invocation));
    let Some(reply) = reply.unwrap_or_else(|error| Some(error.into())) else { return false };
    store.blocked_mut().serve(place, reply);
    ready.extend(request.destination().map(|destination| (database, destination)));
    true
}
