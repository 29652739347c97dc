//! Whether a shard serves the keys of a command. The errors are those of Redis Cluster.

use quorate_store::shards::{Shard, SlotState};
use quorate_store::{Database, RequestId, Rule, Store, Value};
use quorate_wire::resp::hash_slot::{hash_slot, tag};

use crate::batch::Commands;
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::spec::{Flags, Keys, Run};

/// The hash slots of the keys of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Slots {
    /// It has no keys.
    None,
    /// All have this slot.
    One(u16),
    /// They have different slots.
    Several,
}

impl Slots {
    fn of_key(key: &[u8]) -> Slots {
        Slots::One(hash_slot(key))
    }

    fn union(self, other: Slots) -> Slots {
        match (self, other) {
            (Slots::None, slots) | (slots, Slots::None) => slots,
            _ if self == other => self,
            _ => Slots::Several,
        }
    }
}

/// The slots of the keys of a command, or of all commands and watched keys of a transaction.
pub fn slots_of(invocation: &Invocation<'_>) -> Slots {
    let (command, words) = (invocation.command, &*invocation.words);
    match (command.keys, command.run) {
        (Keys::One(_), _) if command.flags.has(Flags::KEY_PATTERNS) => {
            Slots::of_key(words[0]).union(of_patterns(words))
        }
        (Keys::One(_), _) | (_, Run::Publish { is_sharded: true }) => {
            words.first().map_or(Slots::None, |key| Slots::of_key(key))
        }
        (_, Run::Transaction | Run::Block) => {
            let inner = inner_commands(invocation).map(|inner| slots_of(&inner));
            let watched = invocation.transaction().map_or(&[][..], |_| &words[1..]);
            inner
                .chain(watched.iter().step_by(2).map(|key| Slots::of_key(key)))
                .fold(Slots::None, Slots::union)
        }
        (Keys::None, _) if command.properties.scan_in_shard.is_some() => {
            words.first().filter(|cursor| tag(cursor).is_some()).map_or(Slots::None, |it| Slots::of_key(it))
        }
        (Keys::None, _) => Slots::None,
        _ if command.flags.has(Flags::EVICTS) => Slots::None,
        (keys, _) => {
            let named = command.keys_among(words).unwrap_or_default();
            let slots = named.iter().map(|(key, _)| Slots::of_key(key)).fold(Slots::None, Slots::union);
            if keys == Keys::Sorted { slots.union(of_patterns(words)) } else { slots }
        }
    }
}

/// The commands in a transaction or in `_block`. Those that are nested further are never executed.
fn inner_commands<'a>(invocation: &'a Invocation<'_>) -> impl Iterator<Item = Invocation<'a>> {
    let inner = invocation.transaction().or_else(|| invocation.blocking()).unwrap_or_default();
    inner.filter(|inner| !matches!(inner.command.run, Run::Transaction | Run::Block))
}

/// The slots of the keys that the options BY and GET of SORT can read.
fn of_patterns(arguments: &[&[u8]]) -> Slots {
    let (mut slots, mut options) = (Slots::None, arguments.iter().skip(1));
    while let Some(option) = options.next() {
        let has_pattern = option.eq_ignore_ascii_case(b"by") || option.eq_ignore_ascii_case(b"get");
        let argument =
            (has_pattern || option.eq_ignore_ascii_case(b"store")).then(|| options.next()).flatten();
        // The slot is only known if a whole hash tag precedes the asterisk.
        if let Some(pattern) = argument.filter(|_| has_pattern)
            && let Some(end) = pattern.iter().position(|byte| *byte == b'*')
        {
            slots =
                slots.union(tag(&pattern[..end]).map_or(Slots::Several, |_| Slots::of_key(&pattern[..end])));
        }
    }
    slots
}

/// Whether a command is FLUSHALL or FLUSHDB.
pub(super) fn deletes_all_keys(invocation: &Invocation<'_>) -> bool {
    invocation.command.flags.has(Flags::DELETES_ALL_KEYS)
}

/// Whether one of these commands may use keys of a sealed slot. Then none is executed, and the request is
/// sent again when the move is decided.
#[inline]
pub fn must_wait(store: &Store, mut commands: Commands<'_>) -> bool {
    store.shard().is_some_and(|shard| shard.sealed().is_some())
        && commands.any(|invocation| uses_sealed_slot(store, &invocation))
}

/// The same for one command.
pub(crate) fn uses_sealed_slot(store: &Store, invocation: &Invocation<'_>) -> bool {
    let Some(sealed) = store.shard().and_then(|shard| shard.sealed()) else { return false };
    let may_use_any_key =
        |it: &Invocation<'_>| deletes_all_keys(it) || matches!(it.command.run, Run::Script { .. });
    match slots_of(invocation) {
        Slots::One(slot) => {
            sealed.contains(slot) || inner_commands(invocation).any(|it| deletes_all_keys(&it))
        }
        Slots::None => {
            may_use_any_key(invocation) || inner_commands(invocation).any(|it| may_use_any_key(&it))
        }
        Slots::Several => false,
    }
}

/// Whether this shard may execute a command. A script may also use keys that it has not declared, if this
/// shard serves them.
pub(super) fn check(shard: &Shard, invocation: &Invocation<'_>) -> Result<(), CommandError> {
    check_database(invocation)?;
    let (slot, state) = match slots_of(invocation) {
        Slots::One(slot) => (slot, shard.state_of(slot)),
        Slots::None if shard.sealed().is_some() && deletes_all_keys(invocation) => (0, SlotState::Sealed),
        Slots::None => return Ok(()),
        Slots::Several if invocation.is_in_script => {
            return Err(CommandError::new(
                "Script attempted to access keys that do not hash to the same slot",
            ));
        }
        Slots::Several => return Err(CommandError(CROSS_SLOT.into())),
    };
    match state {
        SlotState::Owned => Ok(()),
        _ if invocation.is_in_script => {
            Err(CommandError::new("Script attempted to access a non local key in a cluster node"))
        }
        SlotState::Sealed => Err(CommandError("TRYAGAIN nothing was done: the slot is moving".into())),
        SlotState::Withheld => Err(CommandError(
            "CLUSTERDOWN nothing was done: the shard was recovered; see 'quorate status'".into(),
        )),
        SlotState::Foreign => Err(redirection(shard, slot, false)),
    }
}

/// Refuses PUBLISH in a shard that lacks the present users of its set, whose subscribers would get it.
pub(super) fn check_publisher(store: &Store, channel: &[u8]) -> Result<(), CommandError> {
    match store.shard().filter(|_| store.version().has(Rule::MessagesNeedSharedUsers)) {
        Some(shard) if shard.has_left() => Err(redirection(shard, hash_slot(channel), false)),
        Some(_) => crate::clustering::sharing::check_joined(store),
        None => Ok(()),
    }
}

const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

/// The common slot of keys or shard channels in a command that a node handles by itself.
///
/// # Errors
///
/// If they have different slots.
pub fn common_slot<'a>(names: impl Iterator<Item = &'a [u8]>) -> Result<Option<u16>, CommandError> {
    match names.map(Slots::of_key).fold(Slots::None, Slots::union) {
        Slots::None => Ok(None),
        Slots::One(slot) => Ok(Some(slot)),
        Slots::Several => Err(CommandError(CROSS_SLOT.into())),
    }
}

/// Shards only have database 0.
fn check_database(invocation: &Invocation<'_>) -> Result<(), CommandError> {
    if invocation.database != Database::default() && !invocation.command.flags.has(Flags::EVICTS) {
        return Err(CommandError::new("shards have only database 0, and no etcd API"));
    }
    let refusal = invocation.command.properties.shard_refusal.and_then(|refusal| refusal(&invocation.words));
    refusal.map_or(Ok(()), |text| Err(CommandError::new(text)))
}

/// The error that sends a client to the owner of a slot.
pub fn redirection(shard: &Shard, slot: u16, uses_tls: bool) -> CommandError {
    CommandError(match shard.directory.address(slot, uses_tls) {
        // Redis writes IPv6 addresses without brackets.
        Some(address) => format!("MOVED {slot} {}", address.replace(['[', ']'], "")).into(),
        None => "CLUSTERDOWN Hash slot not served: its shard has no TCP address for clients".into(),
    })
}

/// Stores the replies to a request with an id, unless its keys belong to another shard: there, the client
/// must not get this refusal when it repeats the request.
pub(super) fn record(store: &mut Store, id: &RequestId, commands: Commands<'_>, replies: &[Value]) {
    let Some(shard) = store.shard() else { return store.record(id.clone(), replies) };
    match commands.map(|invocation| slots_of(&invocation)).fold(Slots::None, Slots::union) {
        Slots::One(slot) if matches!(shard.state_of(slot), SlotState::Foreign | SlotState::Withheld) => {}
        Slots::One(slot) => store.record_in_slot(id.clone(), Some(slot), replies),
        Slots::None | Slots::Several => store.record(id.clone(), replies),
    }
}
