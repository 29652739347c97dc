//! Estimates how long a command takes, for the `work` in its row. One step is about ten nanoseconds.
//!
//! The estimate decides on which thread a command is executed (see `execute::large`). It need not be exact.
//! But it must take little time, and a command that touches a few elements of a large value must not count as
//! large. Scripts count these steps, too, so all nodes must agree: a change needs a new cluster version.

use quorate_base::limits::LARGE_COMMAND_STEPS;
use quorate_base::lower_limits;
use quorate_store::{Key, Keyspace, SortedSet};

use super::collections::{numbered_keys, positions, to_count};
use super::generic::scan;
use super::set::sets;
use super::sorted_set::score_ranges::{By, Query};
use crate::arguments::{Arguments, to_key, to_pattern};
use crate::error::CommandError;
use crate::spec::Command;

/// The steps to compare an element.
const COMPARE: usize = 1;

/// The steps for each member of a sorted set when a large part of it is removed.
const FILTER: usize = 4;

/// The steps to copy an element into a reply or a new set.
pub(super) const COPY: usize = 10;

/// The steps to sort an element, or to find it by its position.
pub(super) const SORT: usize = 30;

/// The steps to insert or remove a member of a sorted set, to calculate a distance, or to return an entry of
/// a stream.
pub(crate) const BUILD: usize = 100;

/// One step is enough to copy this many bytes.
const BYTES_PER_STEP: usize = 16;

/// When sets are combined, each member of a small set takes as long as this many members of a large one.
const SEARCH_FACTOR: usize = 32;

/// The size of a collection.
#[derive(Clone, Copy, Default)]
struct Size {
    elements: usize,
    /// The average size of an element, in bytes.
    element_bytes: usize,
}

impl Size {
    fn of(space: &Keyspace, key: &Key) -> Size {
        let Some(entry) = space.get(key).filter(|entry| entry.is_collection()) else {
            return Size::default();
        };
        let elements = entry.elements();
        Size { elements, element_bytes: entry.counted_bytes(key) / elements.max(1) }
    }

    /// The steps for this number of elements, with `each` steps for a short one.
    fn steps(self, count: usize, each: usize) -> usize {
        count.saturating_mul(each + self.element_bytes / BYTES_PER_STEP)
    }

    /// The steps for all elements.
    fn all(self, each: usize) -> usize {
        self.steps(self.elements, each)
    }

    /// The steps for this number of elements, or for all if there are fewer.
    fn up_to(self, count: usize, each: usize) -> usize {
        self.steps(count.min(self.elements), each)
    }
}

/// The steps of a command. 0 if it will fail because of its arguments. Also 0 if it depends on more than the
/// keys that it names, such as SORT with a pattern: another thread cannot execute it.
pub(crate) fn steps(space: &Keyspace, command: &Command, args: &Arguments<'_>) -> usize {
    command.properties.work.and_then(|work| work(space, args).ok()).unwrap_or(0)
}

/// The steps of a command, or the error in its arguments.
pub(super) type Estimate = Result<usize, CommandError>;

/// This number of elements of a key, with `each` steps for a short one.
pub(crate) fn of_elements(space: &Keyspace, key: &Key, count: usize, each: usize) -> usize {
    Size::of(space, key).steps(count, each)
}

/// All elements of the key in the first argument.
pub(super) fn of_all(space: &Keyspace, args: &Arguments<'_>, each: usize) -> Estimate {
    Ok(Size::of(space, &args.key(0)?).all(each))
}

/// Removing elements with `key [count]`.
pub(super) fn of_pop(space: &Keyspace, args: &Arguments<'_>, each: usize) -> Estimate {
    let Some(count) = args.get(1) else { return Ok(0) };
    Ok(Size::of(space, &args.key(0)?).up_to(to_count(count)?, each))
}

/// The same for random members, if another thread can choose them.
pub(super) fn of_random_pop(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    let is_independent = args.len() > 1 && sets::is_chosen_by_revision(space, to_count(args[1])?);
    if is_independent { of_pop(space, args, SORT) } else { Ok(0) }
}

/// Removing elements with `numkeys key ... end [COUNT count]`.
pub(super) fn of_pop_from_first(space: &Keyspace, args: &Arguments<'_>, each: usize) -> Estimate {
    let (keys, options) = numbered_keys(args, 0)?;
    let count = options.get(2).map_or(Ok(1), |count| to_count(count))?;
    let first = keys.iter().map(|key| Size::of(space, key)).find(|size| size.elements > 0);
    Ok(first.unwrap_or_default().up_to(count, each))
}

/// Returning random elements with `key [count]`.
pub(super) fn of_sample(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    if args.len() == 1 {
        return Ok(0);
    }
    let (size, count) = (Size::of(space, &args.key(0)?), args.integer(1)?);
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    // With a negative count, elements are repeated.
    Ok(if count < 0 && size.elements > 0 { size.steps(wanted, BUILD) } else { size.up_to(wanted, SORT) })
}

/// The same for a hash. If some fields have expired and are still stored, all are visited to find the others.
pub(super) fn of_field_sample(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    let entry = if space.has_hidden_fields() { space.peek(&args.key(0)?) } else { None };
    let visited = entry.and_then(|it| space.with_hidden_fields(it)).map_or(0, |hash| hash.fields().len());
    Ok(of_sample(space, args).unwrap_or(0).saturating_add(visited.saturating_mul(SORT)))
}

/// Comparing all keys with a pattern.
pub(super) fn of_key_listing(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    scan::check_key_count(space, || space.stored().0)?;
    space.see_all_keys();
    Ok(space.stored().0 * (COPY + to_pattern(args[0])?.len() / BYTES_PER_STEP))
}

/// Returning a part of a list with `key start stop`.
pub(super) fn of_list_range(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    let size = Size::of(space, &args.key(0)?);
    Ok(size.steps(positions(size.elements, args.integer(1)?, args.integer(2)?).len(), COPY))
}

/// The steps of LPOS, LREM and LINSERT, which compare elements until they have found enough. 0 if the search
/// is known to end soon, otherwise the steps for the whole list.
/// `count` has the meaning that it has for LREM.
pub(super) fn of_list_search(space: &Keyspace, args: &Arguments<'_>, element: &[u8], count: i64) -> Estimate {
    let Some(list) = space.list(&args.key(0)?)? else { return Ok(0) };
    let (all, short) = (list.len() * COMPARE, lower_limits::for_work(LARGE_COMMAND_STEPS) / COMPARE);
    let Some(last) = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX).checked_sub(1) else {
        return Ok(all);
    };
    if list.len() <= short {
        return Ok(0);
    }
    // The search may end early. That is checked in ever longer parts at its start.
    let lengths = std::iter::successors(Some(16), |length| Some(length * 8));
    let ends_early = lengths.take_while(|length| *length <= short).any(|length| {
        let part = if count < 0 { list.len() - length..list.len() } else { 0..length };
        list.range(part).filter(|other| **other == *element).nth(last).is_some()
    });
    Ok(if ends_early { 0 } else { all })
}

/// The size of a sorted set, and the number of its members in a range.
fn in_range(space: &Keyspace, key: &Key, query: &Query<'_>) -> Result<(Size, usize), CommandError> {
    let count = space.collection::<SortedSet>(key)?.map(|set| query.positions(set, space.version()).len());
    Ok(count.map(|count| (Size::of(space, key), count)).unwrap_or_default())
}

/// Returning a range of a sorted set.
pub(super) fn of_range(space: &Keyspace, args: &Arguments<'_>, query: &Query<'_>) -> Estimate {
    let (size, count) = in_range(space, &args.key(0)?, query)?;
    Ok(size.steps(count, if query.with_scores { 2 * COPY } else { COPY }))
}

/// Storing a range of a sorted set.
pub(super) fn of_stored_range(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    let (size, count) = in_range(space, &args.key(1)?, &Query::parse(args, 2, space.version())?)?;
    Ok(size.steps(count, BUILD))
}

/// Removing a range of a sorted set. A range with all members is removed at once.
pub(super) fn of_removed_range(space: &Keyspace, args: &Arguments<'_>, by: By) -> Estimate {
    let (size, count) = in_range(space, &args.key(0)?, &Query::simple(by, args[1], args[2])?)?;
    Ok(if count == size.elements { 0 } else { size.steps(count, BUILD).min(size.all(FILTER)) })
}

/// The steps for each of the sets or sorted sets that a command combines.
pub(super) struct Inputs(Vec<usize>);

impl Inputs {
    pub(super) fn of(space: &Keyspace, keys: &[Key], each: usize) -> Inputs {
        Inputs(keys.iter().map(|key| Size::of(space, key).all(each)).collect())
    }

    /// The sets in the arguments from index `at` on.
    pub(super) fn sets(space: &Keyspace, args: &Arguments<'_>, at: usize) -> Result<Inputs, CommandError> {
        Ok(Inputs::of(space, &args.keys(at)?, COPY))
    }

    /// The sorted sets whose number is the argument at index `at`.
    pub(super) fn sorted(space: &Keyspace, args: &Arguments<'_>, at: usize) -> Result<Inputs, CommandError> {
        Ok(Inputs::of(space, &numbered_keys(args, at)?.0, BUILD))
    }

    pub(super) fn union(&self) -> usize {
        self.0.iter().copied().fold(0, usize::saturating_add)
    }

    pub(super) fn intersection(&self) -> usize {
        self.0.iter().min().map_or(0, |min| min.saturating_mul(self.0.len()))
    }

    pub(super) fn difference(&self) -> usize {
        self.0[0].saturating_mul(self.0.len()).min(self.union())
    }

    pub(super) fn sorted_difference(&self) -> usize {
        self.0[0].saturating_mul(self.0.len().div_ceil(BUILD / COPY))
    }

    pub(super) fn stored_union(&self) -> usize {
        self.union().min(self.changing(self.0.iter().copied().max().unwrap_or(0)))
    }

    pub(super) fn stored_difference(&self) -> usize {
        self.0[0].min(self.changing(self.0[0]))
    }

    /// The steps to change a cheap copy of the set with `one` steps, which is faster if the others are small.
    fn changing(&self, one: usize) -> usize {
        (self.union() - one).saturating_mul(SEARCH_FACTOR)
    }
}

/// The keys that a command names, without those that are too long. Another thread that executes the command
/// gets only these keys.
pub(crate) fn keys(command: &Command, arguments: &[&[u8]]) -> Vec<Key> {
    let keys = command.keys_among(arguments).unwrap_or_default();
    keys.into_iter().filter_map(|(key, _)| to_key(key).ok()).collect()
}
