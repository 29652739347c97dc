//! What a consumer group may add when the memory is exhausted: a few consumers, and one pending entry. So it
//! can still process and acknowledge its entries. See `execute::margin`.

use quorate_store::Keyspace;
use quorate_store::stream::{Group, Stream};

use crate::arguments::{Arguments, to_key};

/// A group with this many consumers gets no further one.
const CONSUMERS_MAX: usize = 16;

/// The longest name of a new consumer, in bytes.
const NAME_BYTES_MAX: usize = 128;

/// A stream and one of its groups, if they exist.
pub(super) fn find_group<'a>(space: &'a Keyspace, key: &[u8], group: &[u8]) -> Option<(&'a Stream, Group)> {
    let stream = space.collection::<Stream>(&to_key(key).ok()?).ok()??;
    Some((stream, stream.groups().get(group)?))
}

/// Whether a consumer exists, or may be added.
pub(super) fn admits_consumer(stream: &Stream, group: &Group, name: &[u8]) -> bool {
    stream.groups().consumer(group, name).is_some()
        || name.len() <= NAME_BYTES_MAX && stream.groups().consumers(group).len() < CONSUMERS_MAX
}

/// Whether XCLAIM or XAUTOCLAIM stays within the bounds.
pub(super) fn is_bounded_claim(space: &Keyspace, args: &Arguments<'_>) -> bool {
    let found = find_group(space, args[0], args[1]);
    is_not_forced(space, args) && found.is_none_or(|(stream, group)| admits_consumer(stream, &group, args[2]))
}

/// Whether a command lacks the option FORCE, which creates pending entries.
pub(super) fn is_not_forced(_: &Keyspace, args: &Arguments<'_>) -> bool {
    !args[3..].iter().any(|word| word.eq_ignore_ascii_case(b"force"))
}
