//! Estimates how long a command takes, if it has the flag `LARGE`. One step is about ten nanoseconds.
//!
//! The estimate decides on which thread a command is executed (see `execute::large`). It need not be exact.
//! But it must take little time, and a command that touches a few elements of a large value must not count as
//! large. Scripts count these steps, too, so all nodes must agree: a change needs a new cluster version.

use quorate_base::limits::{KEYS_VISITED_MAX, LARGE_COMMAND_STEPS};
use quorate_base::lower_limits;
use quorate_store::{Key, Keyspace, List, SortedSet};

use super::collections::{numbered_keys, positions, to_count};
use super::score_ranges::{By, Query};
use super::{geo, payloads, sets, sort, streams};
use crate::arguments::{Arguments, to_integer, to_key, to_keys, to_pattern};
use crate::error::CommandError;
use crate::spec::Command;

/// The steps to compare an element.
const COMPARE: usize = 1;

/// The steps for each member of a sorted set when a large part of it is removed.
const FILTER: usize = 4;

/// The steps to copy an element into a reply or a new set.
const COPY: usize = 10;

/// The steps to sort an element, or to find it by its position.
const SORT: usize = 30;

/// The steps to insert or remove a member of a sorted set, to calculate a distance, or to return an entry of
/// a stream.
const BUILD: usize = 100;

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
        let Some(entry) = space.get(key).filter(|entry| entry.value().is_collection()) else {
            return Size::default();
        };
        let elements = entry.value().len();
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
    estimate(space, command, args).unwrap_or(0).saturating_add(of_hidden_fields(space, args).unwrap_or(0))
}

/// If some fields of its hash have expired and are still stored, HRANDFIELD visits all to find the others.
fn of_hidden_fields(space: &Keyspace, args: &Arguments<'_>) -> Option<usize> {
    if !space.has_hidden_fields() || args.command != "hrandfield" {
        return None;
    }
    let hash = space.with_hidden_fields(space.peek(&args.key(0).ok()?)?)?;
    Some(hash.fields().len().saturating_mul(SORT))
}

fn estimate(space: &Keyspace, command: &Command, args: &Arguments<'_>) -> Result<usize, CommandError> {
    let size = |index: usize| args.key(index).map(|key| Size::of(space, &key));
    Ok(match args.command {
        "lpop" | "rpop" | "spop" | "zpopmin" | "zpopmax" | "hrandfield" | "srandmember" | "zrandmember"
            if args.len() == 1 =>
        {
            0
        }
        "lpop" | "rpop" => size(0)?.up_to(to_count(args[1])?, COPY),
        "zpopmin" | "zpopmax" => size(0)?.up_to(to_count(args[1])?, BUILD),
        "spop" if sets::is_chosen_by_revision(space, to_count(args[1])?) => {
            size(0)?.up_to(to_count(args[1])?, SORT)
        }
        "lmpop" | "zmpop" => {
            let (keys, options) = numbered_keys(args, 0)?;
            let count = options.get(2).map_or(Ok(1), |count| to_count(count))?;
            let first = keys.iter().map(|key| Size::of(space, key)).find(|size| size.elements > 0);
            first.unwrap_or_default().up_to(count, if args.command == "lmpop" { COPY } else { BUILD })
        }
        "hrandfield" | "srandmember" | "zrandmember" => {
            let (size, count) = (size(0)?, args.integer(1)?);
            let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
            // With a negative count, elements are repeated.
            if count < 0 && size.elements > 0 { size.steps(wanted, BUILD) } else { size.up_to(wanted, SORT) }
        }
        "hkeys" | "hvals" | "smembers" | "dump" => size(0)?.all(COPY),
        // With more keys, the command is refused.
        "keys" if space.stored().0 <= KEYS_VISITED_MAX => {
            space.see_all_keys();
            space.stored().0 * (COPY + to_pattern(args[0])?.len() / BYTES_PER_STEP)
        }
        "restore" => payloads::restoring_steps(space, args)?,
        "hgetall" => size(0)?.all(2 * COPY),
        "sort" | "sort_ro" if sort::pattern_of(command, args).is_none() => size(0)?.all(SORT),
        "lrange" => {
            let size = size(0)?;
            size.steps(positions(size.elements, args.integer(1)?, args.integer(2)?).len(), COPY)
        }
        "lpos" | "lrem" | "linsert" => of_list_search(space, args)?,
        "xrange" | "xrevrange" | "xread" | "xpending" | "xinfo|stream" => {
            let mut steps: usize = 0;
            for (key, count) in streams::returned_entries(space, args, LARGE_COMMAND_STEPS / BUILD + 1)? {
                steps = steps.saturating_add(Size::of(space, &key).steps(count, BUILD));
            }
            steps
        }
        _ if command.group == "geo" => geo::members_near(space, args)? * BUILD,
        name if name.contains("range") => of_sorted_range(space, args)?,
        name if ["union", "inter", "diff"].iter().any(|part| name.contains(part)) => {
            of_combination(space, args)?
        }
        _ => 0,
    })
}

/// The steps of LPOS, LREM and LINSERT, which compare elements until they have found enough. 0 if the search
/// is known to end soon, otherwise the steps for the whole list.
fn of_list_search(space: &Keyspace, args: &Arguments<'_>) -> Result<usize, CommandError> {
    let Some(list) = space.collection::<List>(&args.key(0)?)? else { return Ok(0) };
    let (element, count) = match args.command {
        "lrem" => (args[2], to_integer(args[1])?),
        "linsert" => (args[2], 1),
        _ => (args[1], i64::from(args.len() == 2)),
    };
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
        list.range(part).filter(|other| *other == element).nth(last).is_some()
    });
    Ok(if ends_early { 0 } else { all })
}

/// Commands that return, store or remove a range of a sorted set.
fn of_sorted_range(space: &Keyspace, args: &Arguments<'_>) -> Result<usize, CommandError> {
    let key = args.key(usize::from(args.command == "zrangestore"))?;
    let Some(set) = space.collection::<SortedSet>(&key)? else { return Ok(0) };
    let by = match args.command {
        name if name.ends_with("byscore") => By::Score,
        name if name.ends_with("bylex") => By::Name,
        _ => By::Position,
    };
    let is_removal = args.command.starts_with("zrem");
    let query = match args.command {
        "zrange" => Query::parse(args, 1, space.version())?,
        "zrangestore" => Query::parse(args, 2, space.version())?,
        _ if is_removal => Query::simple(by, args[1], args[2])?,
        name => Query::parse_old(args, by, name.starts_with("zrev"))?,
    };
    let (size, count) = (Size::of(space, &key), query.positions(set, space.version()).len());
    Ok(match args.command {
        "zrangestore" => size.steps(count, BUILD),
        // All members are removed at once.
        _ if is_removal && count == set.len() => 0,
        _ if is_removal => size.steps(count, BUILD).min(size.all(FILTER)),
        _ => size.steps(count, if query.with_scores { 2 * COPY } else { COPY }),
    })
}

/// Unions, intersections and differences of sets and sorted sets.
fn of_combination(space: &Keyspace, args: &Arguments<'_>) -> Result<usize, CommandError> {
    let (name, first) = (args.command, usize::from(args.command.ends_with("store")));
    let is_sorted = name.starts_with('z');
    let keys = match is_sorted || name == "sintercard" {
        true => numbered_keys(args, first)?.0,
        false => to_keys(args.from(first))?,
    };
    let each = if is_sorted { BUILD } else { COPY };
    let steps: Vec<usize> = keys.iter().map(|key| Size::of(space, key).all(each)).collect();
    let total = steps.iter().copied().fold(0, usize::saturating_add);
    let others_than = |one: usize| (total - one).saturating_mul(SEARCH_FACTOR);
    Ok(match name {
        // These change a cheap copy of one set, if the others are small.
        "sunionstore" => total.min(others_than(steps.iter().copied().max().unwrap_or(0))),
        "sdiffstore" => steps[0].min(others_than(steps[0])),
        _ if name.contains("union") => total,
        _ if name.contains("inter") => steps.iter().min().map_or(0, |min| min.saturating_mul(keys.len())),
        _ if is_sorted => steps[0].saturating_mul(keys.len().div_ceil(BUILD / COPY)),
        _ => steps[0].saturating_mul(keys.len()).min(total),
    })
}

/// The keys that a command names, without those that are too long. Another thread that executes the command
/// gets only these keys.
pub(crate) fn keys(command: &Command, arguments: &[&[u8]]) -> Vec<Key> {
    let keys = command.keys_among(arguments).unwrap_or_default();
    keys.into_iter().filter_map(|(key, _)| to_key(key).ok()).collect()
}
