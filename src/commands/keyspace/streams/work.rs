//! Estimates how many entries a read returns, for [`work`](crate::keyspace::work).

use quorate_base::portable::to_usize;
use quorate_store::stream::{Stream, StreamId};
use quorate_store::{Key, Keyspace};

use super::entries::to_range;
use super::read::StreamRead;
use crate::arguments::{Arguments, to_integer};
use crate::error::CommandError;

/// If a command asks for at most this many entries, they are not counted.
const UNCOUNTED_MAX: usize = 1_000;

/// For each stream of a command: about how many entries it returns. Counting ends at `enough`.
pub(in crate::keyspace) fn returned_entries(
    space: &Keyspace,
    args: &Arguments<'_>,
    enough: usize,
) -> Result<Vec<(Key, usize)>, CommandError> {
    let count = |key: Key, first: StreamId, last: StreamId, wanted: usize| {
        let found = space.collection::<Stream>(&key)?.map_or(0, |stream| match wanted {
            ..=UNCOUNTED_MAX => wanted.min(stream.len()),
            _ => stream.range(first, last).take(wanted.min(enough)).count(),
        });
        Ok((key, found))
    };
    let number = |word: &[u8]| to_integer(word).map(|number| to_usize(number).unwrap_or(0));
    let wanted = match (args.command, &args[..]) {
        ("xread", _) => {
            let read = StreamRead::parse(args, space.version())?;
            return read
                .ranges(space)?
                .map(|(key, first, wanted)| count(key, first, StreamId::MAX, wanted))
                .collect();
        }
        ("xrange" | "xrevrange", _) => {
            let (first, last, wanted) = to_range(args, args.command == "xrevrange")?;
            return Ok(vec![count(args.key(0)?, first, last, wanted)?]);
        }
        ("xinfo|stream", [_, _, _, wanted]) => {
            Some(number(wanted)?).filter(|it| *it > 0).unwrap_or(usize::MAX)
        }
        // Without and with the option IDLE.
        (
            "xpending",
            [_, group, _, _, wanted] | [_, group, _, _, wanted, _] | [_, group, _, _, _, _, wanted, ..],
        ) => {
            let groups = space.collection::<Stream>(&args.key(0)?)?.map(Stream::groups);
            let pending = groups.and_then(|groups| Some(groups.pending_count(&groups.get(group)?)));
            return Ok(vec![(args.key(0)?, number(wanted)?.min(pending.unwrap_or(0)))]);
        }
        _ => 0,
    };
    Ok(vec![count(args.key(0)?, StreamId::MIN, StreamId::MAX, wanted)?])
}
