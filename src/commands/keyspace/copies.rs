//! Estimates how much of a collection a write copies while a snapshot, a job or an undo has the old value.
//!
//! The two values share all leaves of their trees that have not changed. Neighbours in a list or a stream are
//! in the same leaf. But each changed member of a hash or a set can be in another one, so a short command can
//! copy the whole collection. The estimates for an undo decide results, so a change needs a new rule.

use quorate_store::{Key, Keyspace, SortedSet, Store};

use super::collections::{numbered_keys, to_count};
use super::sorted_set::score_ranges::{By, Query};
use crate::arguments::Arguments;
use crate::invocation::Invocation;
use crate::spec::{Categories, Flags, Keys};

/// The memory of a usual leaf, in bytes.
const LEAF_BYTES: usize = 1_280;

/// A leaf with long elements has up to this many of them, or the size of this many usual leaves.
const LONG_ELEMENTS_PER_LEAF: usize = 3;

/// Up to this number of places count like any other change of a collection.
const FEW_PLACES: usize = 8;

/// A key, and in how many separate places a command changes its collection.
pub(crate) type Places = Option<(Key, usize)>;

/// The key of which a command copies many leaves, and their size in bytes.
pub(crate) fn of_command(store: &Store, invocation: &Invocation<'_>) -> Option<(Key, usize)> {
    let (command, space) = (invocation.command, store.databases().get(invocation.database));
    let names_members = || {
        let types = [Categories::HASH, Categories::SET, Categories::SORTEDSET, Categories::GEO];
        command.is_write()
            && matches!(command.keys, Keys::One(_))
            && types.into_iter().any(|category| command.explicit_categories.has(category))
    };
    let places = match command.properties.places {
        Some(places) => places(space, &invocation.arguments()),
        None if invocation.words.len() > FEW_PLACES && names_members() => {
            // A member of a sorted set also has two arguments, but is in two trees.
            let has_values =
                command.explicit_categories.has(Categories::HASH) && command.flags.has(Flags::DENYOOM);
            let places = of_arguments(space, &invocation.arguments());
            places.map(|(key, count)| (key, if has_values { count / 2 } else { count }))
        }
        None => None,
    };
    let (key, count) = places.filter(|(_, count)| *count > FEW_PLACES)?;
    let entry = space.peek(&key).filter(|entry| entry.is_collection())?;
    let bytes = entry.counted_bytes(&key);
    let element = bytes / entry.elements().max(1);
    let leaf = (LONG_ELEMENTS_PER_LEAF * element.min(LEAF_BYTES)).max(LEAF_BYTES).max(element);
    Some((key, count.saturating_mul(leaf).min(bytes)))
}

/// Changing an element for each argument.
pub(super) fn of_arguments(_: &Keyspace, args: &Arguments<'_>) -> Places {
    Some((args.key(0).ok()?, args.len()))
}

/// Removing members with `key [count]`.
pub(super) fn of_pop(_: &Keyspace, args: &Arguments<'_>) -> Places {
    let count = to_count(args.get(1)?).ok()?;
    Some((args.key(0).ok()?, count))
}

/// Removing members with `numkeys key ... end [COUNT count]`.
pub(super) fn of_pop_from_first(space: &Keyspace, args: &Arguments<'_>) -> Places {
    let (keys, options) = numbered_keys(args, 0).ok()?;
    let count = to_count(options.get(2)?).ok()?;
    Some((keys.into_iter().find(|key| space.peek(key).is_some())?, count))
}

/// Removing a range of a sorted set. A range with all members is removed at once.
pub(super) fn of_removed_range(space: &Keyspace, args: &Arguments<'_>, by: By) -> Places {
    let (key, query) = (args.key(0).ok()?, Query::simple(by, args[1], args[2]).ok()?);
    let entry = space.peek(&key)?;
    let count = query.positions(entry.collection::<SortedSet>()?, space.version()).len();
    (count < entry.elements()).then_some((key, count))
}

/// Removing the values of a list with `key count element`.
pub(super) fn of_equal_values(space: &Keyspace, args: &Arguments<'_>) -> Places {
    let (key, count) = (args.key(0).ok()?, args.integer(1).ok()?);
    let wanted = usize::try_from(count.unsigned_abs()).ok().filter(|it| *it > 0).unwrap_or(usize::MAX);
    let entry = space.peek(&key).filter(|_| wanted > FEW_PLACES)?;
    let (list, leaves) = (entry.list()?, entry.counted_bytes(&key).div_ceil(LEAF_BYTES));
    Some((key, list.positions_of(args[2], list.len(), count < 0, wanted.min(leaves)).len()))
}
