//! Commands that make a cluster a shard and move its slots. `quorate shard` uses them.

use quorate_base::codec;
use quorate_store::shards::{Move, Operation, SetId, ShardError, ShardId, SlotSet, SlotState};
use quorate_store::{Store, Value};
use quorate_wire::resp::hash_slot::hash_slot;

use super::cluster::NODE_CHANGES;
use crate::arguments::Arguments;
use crate::batch::Batch;
use crate::error::CommandError;
use crate::execute::{redirection, uses_sealed_slot};
use crate::invocation::Invocation;
use crate::spec::{Command, Keys, Outcome, Run, commands};
use crate::table::find_name;

/// The commands of Redis that change the owners of slots.
const SLOT_CHANGES: &[&str] = &[
    "cluster|addslots",
    "cluster|addslotsrange",
    "cluster|cancelslotmigrations",
    "cluster|delslots",
    "cluster|delslotsrange",
    "cluster|flushslot",
    "cluster|flushslots",
    "cluster|migrateslots",
    "cluster|migration",
    "cluster|setslot",
    "cluster|syncslots",
];

pub(crate) const COMMANDS: &[Command] = commands! {
    "shard.cancel" 1 [ADMIN NOSCRIPT NO_MULTI VERSION_6] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Ends the moves of slots away from this shard."
        => Run::WriteStore(|store, _| change(store, Store::cancel_moves)),
        counterparts: &[NODE_CHANGES, SLOT_CHANGES];
    "shard.enable" 3 [ADMIN NOSCRIPT NO_MULTI VERSION_6] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Makes this cluster the first shard of a new set."
        syntax "shard set"
        => Run::WriteStore(enable),
        counterparts: &[NODE_CHANGES, SLOT_CHANGES];
    "shard.join" 3 [ADMIN NOSCRIPT NO_MULTI VERSION_6] [] Keys::None,
        "cluster" "1.0.0" "O(N) with N shards"
        "Makes this empty cluster a shard beside the one that has returned this state."
        syntax "shard state"
        => Run::WriteStore(join),
        counterparts: &[NODE_CHANGES, SLOT_CHANGES];
    "shard.leave" 1 [ADMIN NOSCRIPT NO_MULTI VERSION_6] [] Keys::None,
        "cluster" "1.0.0" "O(N) with N shards"
        "Removes this shard if it has no slots. The last one becomes a cluster without shards."
        => Run::WriteStore(|store, _| change(store, Store::leave_shards)),
        counterparts: &[NODE_CHANGES, SLOT_CHANGES];
    "shard.move" 3 [ADMIN NOSCRIPT NO_MULTI VERSION_6] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Plans a move of slots, such as 0-99,512, to another shard."
        syntax "shard slots"
        => Run::WriteStore(plan_move),
        counterparts: &[NODE_CHANGES, SLOT_CHANGES, &["migrate"]];
    "shard.resume" 1 [ADMIN NOSCRIPT NO_MULTI VERSION_7] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Serves all slots of a recovered shard, even if it has missed moves."
        => Run::WriteStore(|store, _| change(store, Store::resume_shard)),
        counterparts: &[NODE_CHANGES, SLOT_CHANGES];
    "shard.state" 1 [ADMIN NOSCRIPT NO_MULTI VERSION_6] [] Keys::None,
        "cluster" "1.0.0" "O(N) with N shards"
        "Returns the state of this shard in a binary form; nil without shards."
        => Run::ReadStore(state);
    "_shard" 2 [WRITE INTERNAL VERSION_6] [] Keys::None,
        "cluster" "1.0.0" "O(N)"
        "Executes a step of a move, or merges what other shards know."
        => Run::WriteStore(execute);
    "_shard_store" 2 [WRITE DENYOOM INTERNAL UNKNOWN_GROWTH VERSION_6] [] Keys::None,
        "cluster" "1.0.0" "O(N)"
        "Like _shard, for keys that arrive. It fails if the memory is full."
        => Run::WriteStore(execute);
    "_sealed" 1 [READONLY INTERNAL VERSION_7] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Replaces a command that was refused, because its slot has been sealed for too long."
        => Run::Read(|_, _| Err(CommandError(STILL_MOVING.into())));
    "_unchanged" 2 [READONLY INTERNAL REPLACES_WRITE VERSION_8] [] Keys::None,
        "cluster" "1.0.0" "O(1)"
        "Replaces a change of users, functions or settings that has nothing to do."
        => Run::Read(|_, args| Ok(reply_of_unchanged(args[0])));
};

/// `_unchanged reply`: the argument is `+` for OK, `:` for 0, or the name of a library.
fn reply_of_unchanged(argument: &[u8]) -> Value {
    match argument {
        b"+" => Value::Okay,
        b":" => Value::Integer(0),
        name => Value::bytes(name),
    }
}

/// The argument with which `_unchanged` has this reply.
pub(crate) fn argument_of_unchanged(reply: &Value) -> Option<Vec<u8>> {
    match reply {
        Value::Okay => Some(b"+".to_vec()),
        Value::Integer(0) => Some(b":".to_vec()),
        Value::Bytes(name) => Some(name.to_vec()),
        _ => None,
    }
}

/// The reply to a command whose slot has been sealed for too long.
pub const STILL_MOVING: &str =
    "TRYAGAIN nothing was done: the slot is moving to a shard that does not answer";

/// The same commands, with the error [`STILL_MOVING`] in place of those that would wait for a seal. `None` if
/// no others are left, or if the cluster version cannot refuse a part of a batch.
pub fn without_sealed(store: &Store, batch: &Batch) -> Option<Batch> {
    let refusal = find_name(b"_sealed").expect("it is in the table");
    let is_sealed = |invocation: &Invocation<'_>| uses_sealed_slot(store, invocation);
    if refusal.version() > store.version() || batch.commands().all(|invocation| is_sealed(&invocation)) {
        return None;
    }
    let mut altered = batch.for_same_client();
    for invocation in batch.commands() {
        altered.select(invocation.database);
        let pushed = match is_sealed(&invocation) {
            true => altered.push(refusal, &[]),
            false => altered.push_marked(invocation.mark(), invocation.command, &invocation.arguments()),
        };
        pushed.expect("the command was in a batch already, so it is not too large");
    }
    Some(altered)
}

/// Whether a batch contains PUBLISH, also in a transaction.
pub fn publishes_to_all_shards(batch: &Batch) -> bool {
    let is_publish = |it: &Invocation<'_>| matches!(it.command.run, Run::Publish { is_sharded: false });
    batch
        .commands()
        .any(|it| is_publish(&it) || it.transaction().is_some_and(|mut all| all.any(|it| is_publish(&it))))
}

/// The command that executes an operation.
///
/// # Errors
///
/// If it is too large.
pub fn shard_operation(operation: &Operation) -> Result<Batch, CommandError> {
    let name: &[u8] = if matches!(operation, Operation::Store(_)) { b"_shard_store" } else { b"_shard" };
    let mut batch = Batch::default();
    batch.push(find_name(name).expect("it is in the table"), &[&codec::encode(operation)])?;
    Ok(batch)
}

impl From<ShardError> for CommandError {
    fn from(error: ShardError) -> CommandError {
        CommandError::new(&error.0)
    }
}

fn to_shard(word: &[u8]) -> Result<ShardId, CommandError> {
    String::from_utf8_lossy(word).parse().map_err(CommandError::new)
}

/// `SHARD.STATE`
fn state(store: &Store, _: &Arguments<'_>) -> Outcome {
    store.check_not_replaced()?;
    Ok(store.shard().map_or(Value::Nil, |shard| Value::Bytes(codec::encode(&**shard).into())))
}

/// `SHARD.ENABLE shard set`
fn enable(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let (id, set) = (to_shard(args[0])?, SetId(args.integer(1)?.cast_unsigned()));
    change(store, |store| store.enable_shards(id, set))
}

/// `SHARD.JOIN shard state`
fn join(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let other = codec::decode(args[1]).map_err(|_| CommandError::new("this is no reply of SHARD.STATE"))?;
    let id = to_shard(args[0])?;
    change(store, |store| store.join_shards(id, &other))
}

/// `SHARD.MOVE shard slots`
fn plan_move(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let slots = SlotSet::parse(&String::from_utf8_lossy(args[1]));
    let slots = slots.ok_or_else(|| CommandError::new("slots are numbers up to 16383, such as 0-99,512"))?;
    let to = to_shard(args[0])?;
    change(store, |store| store.plan_move(Move { to, slots }))
}

/// `_shard operation`
fn execute(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let operation = codec::decode(args[0]).map_err(|_| CommandError::new("invalid operation"))?;
    let may_lose_slots =
        !matches!(operation, Operation::Store(_) | Operation::Clean) && !operation.is_about_sharing();
    let reply = store.execute_on_shard(operation);
    // Keys that move cause no keyspace notifications.
    store.take_changes(None);
    if may_lose_slots {
        redirect_blocked_clients(store);
    }
    // Requests may wait on the followers until they know of this entry.
    store.note_events();
    Ok(reply?)
}

/// Executes a command of an operator.
fn change(store: &mut Store, change: impl FnOnce(&mut Store) -> Result<(), ShardError>) -> Outcome {
    change(store)?;
    redirect_blocked_clients(store);
    store.note_events();
    Ok(Value::Okay)
}

/// Ends the waits for keys that belong to other shards.
fn redirect_blocked_clients(store: &mut Store) {
    let Some(shard) = store.shard() else { return };
    let redirected = store.blocked().waiting().filter_map(|(place, keys)| {
        let mut slots = keys.iter().map(|key| hash_slot(key.as_bytes()));
        let slot = slots.find(|slot| shard.state_of(*slot) == SlotState::Foreign)?;
        Some((place, redirection(shard, slot, false)))
    });
    for (place, error) in redirected.collect::<Vec<_>>() {
        store.blocked_mut().serve(place, error.into());
    }
}
