//! Estimates the memory that a command needs while it sorts or combines values, beside its reply.
//!
//! That can be many times the size of its keys, because stored elements are packed. A command is refused
//! before it begins if its estimate is too high for the [`Room`](quorate_store::Room). So the estimates
//! decide results, and a change needs a new rule.
//!
//! In a room with shares, the estimates assume the largest result. Otherwise SORT and the combinations of
//! sets need none, because they count their memory for their [`allowance`].

use std::collections::BTreeSet;

use quorate_base::budget::Shares;
use quorate_store::{Key, Keyspace, Store};

use crate::invocation::Invocation;
use crate::keyspace::work;
use crate::limits::allowance;
use crate::properties::Temporary;
use crate::spec::{Categories, Flags, Keys};

/// The bytes for each member while a sorted set is built, beside its counted size.
const BUILT_MEMBER_BYTES: usize = 32;

/// A search for positions or a stored range needs about one byte for this number of its estimated steps.
const STEPS_PER_BYTE: usize = 2;

/// Whether the room of the store is large enough for the temporary memory of a command.
#[inline]
pub(super) fn fits(store: &Store, invocation: &Invocation<'_>) -> bool {
    invocation.command.properties.temporary.is_none_or(|kind| {
        let space = store.databases().get(invocation.database);
        match store.free_bytes() {
            Some(free) => known_bytes(space, invocation, kind) <= free.saturating_sub(allowance::held()),
            None => worst_case(space, invocation, kind) <= store.room().temporary_bytes_max(),
        }
    })
}

/// The memory that a command needs and does not count itself, in bytes.
fn known_bytes(space: &Keyspace, invocation: &Invocation<'_>, kind: Temporary) -> usize {
    match (kind, invocation.command.keys) {
        (Temporary::Found, _) if invocation.command.flags.has(Flags::COPIES_VALUES) => {
            worst_case(space, invocation, kind).saturating_add(stored_bytes(space, invocation).unwrap_or(0))
        }
        // The second is DUMP.
        (Temporary::Found, _) | (Temporary::First, Keys::One(_)) => worst_case(space, invocation, kind),
        _ => 0,
    }
}

/// The memory to store the members that a command finds in its second key, in bytes.
fn stored_bytes(space: &Keyspace, invocation: &Invocation<'_>) -> Option<usize> {
    let command = invocation.command;
    let key = work::keys(command, &invocation.words).into_iter().nth(1)?;
    let source = space.peek(&key).filter(|entry| entry.is_collection())?;
    let is_search = command.explicit_categories.has(Categories::GEO);
    let each = if is_search { work::BUILD } else { work::of_elements(space, &key, 1, work::BUILD) };
    let found = (work::steps(space, command, &invocation.arguments()) / each).min(source.elements());
    let member_bytes = source.counted_bytes(&key).checked_div(source.elements())?;
    Some(found.saturating_mul(BUILT_MEMBER_BYTES + member_bytes))
}

/// The temporary memory of a command with its largest possible result, in bytes.
fn worst_case(space: &Keyspace, invocation: &Invocation<'_>, kind: Temporary) -> usize {
    let command = invocation.command;
    // The keys that it reads. The destination comes first, except for SORT.
    let sources = || {
        let has_destination = command.flags.has(Flags::WRITE) && !matches!(kind, Temporary::Order);
        work::keys(command, &invocation.words).into_iter().skip(usize::from(has_destination))
    };
    let size = |key: &Key| {
        let Some(entry) = space.peek(key) else { return (0, 0) };
        let elements = if entry.is_collection() { entry.elements() } else { 0 };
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
    match kind {
        Temporary::Order => {
            sources().next().map_or(0, |key| size(&key).0.saturating_mul(Shares::SORTED_ELEMENT_BYTES))
        }
        Temporary::First => first(0),
        Temporary::Smallest => smallest(0),
        Temporary::Union => all(Shares::UNION_MEMBER_BYTES),
        Temporary::StoredUnion => {
            all(Shares::UNION_MEMBER_BYTES).min(steps().saturating_mul(Shares::UNION_MEMBER_BYTES))
        }
        Temporary::ScoredUnion => all(Shares::SCORED_MEMBER_BYTES),
        Temporary::ScoredIntersection => smallest(Shares::SCORED_MEMBER_BYTES),
        Temporary::ScoredDifference => first(Shares::SCORED_MEMBER_BYTES),
        Temporary::Found => steps() / STEPS_PER_BYTE,
    }
}
