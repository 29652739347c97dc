//! Estimates the memory that a command needs while it sorts or combines values, beside its reply.
//!
//! That can be many times the size of its keys, because stored elements are packed. In a small
//! [`Room`](quorate_store::Room), a command is refused before it begins if its estimate is too high. So the
//! estimates decide results, and a change needs a new rule.
//!
//! # Known limitations
//!
//! * The estimates assume the largest result: the sets of a union have no common members, and an intersection
//!   or a difference removes none.
//! * A room that does not lower the limit for replies does not limit this memory either.

use std::collections::BTreeSet;

use quorate_base::limits::REPLY_BYTES_MAX;
use quorate_store::{Key, Keyspace, Store};

use crate::invocation::Invocation;
use crate::keyspace::work;
use crate::spec::Flags;

/// The limit is this multiple of the limit for replies, which makes it half of the spare memory.
const REPLY_LIMITS: usize = 4;

/// The bytes for each element that SORT orders.
const SORTED_ELEMENT_BYTES: usize = 80;

/// The bytes for each member while sorted sets are combined, without the member itself.
const SCORED_MEMBER_BYTES: usize = 96;

/// The same for a union of sets.
const UNION_MEMBER_BYTES: usize = 48;

/// A search for positions or a stored range needs about one byte for this number of its estimated steps.
const STEPS_PER_BYTE: usize = 2;

/// Whether the room of the store is large enough for the temporary memory of a command.
#[inline]
pub(super) fn fits(store: &Store, invocation: &Invocation<'_>) -> bool {
    if !invocation.command.flags.has(Flags::LARGE) {
        return true;
    }
    let reply_bytes_max = store.room().reply_bytes_max();
    reply_bytes_max >= REPLY_BYTES_MAX
        || estimate(store.databases().get(invocation.database), invocation) <= REPLY_LIMITS * reply_bytes_max
}

/// The temporary memory of a command, in bytes. 0 if it needs little more than its reply.
fn estimate(space: &Keyspace, invocation: &Invocation<'_>) -> usize {
    let command = invocation.command;
    // The keys that it reads. The destination comes first, except for SORT, which reads only its first key.
    let sources = || {
        let destinations = usize::from(command.name.ends_with("store"));
        work::keys(command, &invocation.words).into_iter().skip(destinations)
    };
    let size = |key: &Key| {
        let Some(entry) = space.peek(key) else { return (0, 0) };
        let elements = if entry.value().is_collection() { entry.value().len() } else { 0 };
        (elements, entry.counted_bytes(key))
    };
    // The bytes for a copy of a value, with `each` more for an element.
    let copy = |key: Key, each: usize| {
        let (elements, bytes) = size(&key);
        elements.saturating_mul(each).saturating_add(bytes)
    };
    let first = |each| sources().next().map_or(0, |key| copy(key, each));
    let smallest = |each| sources().map(|key| copy(key, each)).min().unwrap_or(0);
    let all = |each| {
        let keys: BTreeSet<Key> = sources().collect();
        keys.into_iter().map(|key| copy(key, each)).fold(0, usize::saturating_add)
    };
    let steps = || work::steps(space, command, &invocation.arguments());
    match command.name {
        "sort" | "sort_ro" => {
            sources().next().map_or(0, |key| size(&key).0.saturating_mul(SORTED_ELEMENT_BYTES))
        }
        "zunion" | "zunionstore" => all(SCORED_MEMBER_BYTES),
        "zinter" | "zinterstore" | "zintercard" => smallest(SCORED_MEMBER_BYTES),
        "zdiff" | "zdiffstore" => first(SCORED_MEMBER_BYTES),
        "sunion" => all(UNION_MEMBER_BYTES),
        // Adding a few members to a copy of a large set takes few steps and little memory.
        "sunionstore" => all(UNION_MEMBER_BYTES).min(steps().saturating_mul(UNION_MEMBER_BYTES)),
        "sinter" => smallest(0),
        "sdiff" | "dump" => first(0),
        name if name == "zrangestore" || name.contains("geo") => steps() / STEPS_PER_BYTE,
        _ => 0,
    }
}
