//! Estimates the steps of reads from the entries that they return; see [`work`](crate::keyspace::work).

use quorate_base::limits::LARGE_COMMAND_STEPS;
use quorate_base::portable::to_usize;
use quorate_store::stream::{Stream, StreamId};
use quorate_store::{Key, Keyspace};

use super::entries::to_range;
use super::read::StreamRead;
use crate::arguments::{Arguments, to_integer};
use crate::keyspace::work::{BUILD, Estimate, of_elements};

/// If a command asks for at most this many entries, they are not counted.
const UNCOUNTED_MAX: usize = 1_000;

/// The steps to return up to `wanted` entries between two ids. Counting ends when the command is large.
fn of_entries(space: &Keyspace, key: &Key, (first, last, wanted): (StreamId, StreamId, usize)) -> Estimate {
    let count = space.collection::<Stream>(key)?.map_or(0, |stream| match wanted {
        ..=UNCOUNTED_MAX => wanted.min(stream.len()),
        _ => stream.range(first, last).take(wanted.min(LARGE_COMMAND_STEPS / BUILD + 1)).count(),
    });
    Ok(of_elements(space, key, count, BUILD))
}

pub(super) fn of_read(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    let read = StreamRead::parse(args, space.version())?;
    read.ranges(space)?.try_fold(0, |steps, (key, first, wanted)| {
        Ok(of_entries(space, &key, (first, StreamId::MAX, wanted))?.saturating_add(steps))
    })
}

pub(super) fn of_range(space: &Keyspace, args: &Arguments<'_>, is_reversed: bool) -> Estimate {
    of_entries(space, &args.key(0)?, to_range(args, is_reversed)?)
}

pub(super) fn of_info(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    let [_, _, _, wanted] = args[..] else { return Ok(0) };
    let wanted = to_usize(to_integer(wanted)?).filter(|it| *it > 0).unwrap_or(usize::MAX);
    of_entries(space, &args.key(0)?, (StreamId::MIN, StreamId::MAX, wanted))
}

pub(super) fn of_pending(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    // Without and with the option IDLE.
    let ([_, _, wanted] | [_, _, wanted, _] | [_, _, _, _, wanted, ..]) = args[2..] else { return Ok(0) };
    let (key, wanted) = (args.key(0)?, to_usize(to_integer(wanted)?).unwrap_or(0));
    let groups = space.collection::<Stream>(&key)?.map(Stream::groups);
    let pending = groups.and_then(|groups| Some(groups.pending_count(&groups.get(args[1])?)));
    Ok(of_elements(space, &key, wanted.min(pending.unwrap_or(0)), BUILD))
}
