//! Estimates the memory that a command needs while it sorts or combines values, beside its reply.
//!
//! That can be many times the size of its keys, because stored elements are packed. A command is refused
//! before it begins if its estimate is too high for the [`Room`](quorate_store::Room). So the estimates
//! decide results, and a change needs a new rule.
//!
//! # Known limitations
//!
//! * The estimates assume the largest result: the sets of a union have no common members, and an intersection
//!   or a difference removes none.

use std::collections::BTreeSet;

use quorate_store::{Key, Keyspace, Store};

use crate::invocation::Invocation;
use crate::keyspace::work;
use crate::properties::Temporary;
use crate::spec::Flags;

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
    invocation.command.properties.temporary.is_none_or(|kind| {
        let space = store.databases().get(invocation.database);
        estimate(space, invocation, kind) <= store.room().temporary_bytes_max()
    })
}

/// The temporary memory of a command, in bytes.
fn estimate(space: &Keyspace, invocation: &Invocation<'_>, kind: Temporary) -> usize {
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
            sources().next().map_or(0, |key| size(&key).0.saturating_mul(SORTED_ELEMENT_BYTES))
        }
        Temporary::First => first(0),
        Temporary::Smallest => smallest(0),
        Temporary::Union => all(UNION_MEMBER_BYTES),
        Temporary::StoredUnion => all(UNION_MEMBER_BYTES).min(steps().saturating_mul(UNION_MEMBER_BYTES)),
        Temporary::ScoredUnion => all(SCORED_MEMBER_BYTES),
        Temporary::ScoredIntersection => smallest(SCORED_MEMBER_BYTES),
        Temporary::ScoredDifference => first(SCORED_MEMBER_BYTES),
        Temporary::Found => steps() / STEPS_PER_BYTE,
    }
}
