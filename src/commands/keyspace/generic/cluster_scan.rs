//! CLUSTERSCAN in a shard: iterates over the keys of all shards, one range of slots after the other.
//!
//! The cursor is `LAST-{TAG}-HASH`. The tag has the first slot of the range, so the cursor leads to its owner
//! like a key. `LAST` is the last slot, and `HASH` is the cursor of SCAN, which is valid on every shard. If a
//! part of the range moves away, the iteration over that part begins again. So a key that exists during the
//! whole iteration is returned at least once.

use quorate_store::shards::{Shard, SlotState};
use quorate_store::{Keyspace, Value};
use quorate_wire::resp::hash_slot::{SLOTS, hash_slot};

use super::keys::scan_options;
use super::scan;
use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::spec::Outcome;

/// The last slot, the tag and the hash in a cursor.
fn parse(cursor: &[u8]) -> Option<(u16, &str, u64)> {
    let (last, rest) = std::str::from_utf8(cursor).ok()?.split_once("-{")?;
    let (tag, hash) = rest.split_once("}-")?;
    Some((last.parse().ok()?, tag, hash.parse().ok()?))
}

/// The cursor that begins a range with this slot.
fn first_cursor(slot: u16) -> String {
    let characters = || (b'0'..=b'z').filter(u8::is_ascii_alphanumeric);
    let pairs = characters().flat_map(|first| characters().map(move |second| [first, second]));
    let mut tags = pairs.flat_map(|[first, second]| characters().map(move |third| [first, second, third]));
    let tag = tags.find(|tag| hash_slot(tag) == slot).expect("three such characters reach every slot");
    format!("0-{{{}}}-0", String::from_utf8_lossy(&tag))
}

/// `CLUSTERSCAN cursor [option ...]`. This shard serves the slot of the cursor.
pub(crate) fn cluster_scan(shard: &Shard, space: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let reply =
        |cursor: String, keys| Ok(Value::Array(vec![Value::Bytes(cursor.into()), Value::Array(keys)]));
    let (mut filter, count) = scan_options(args, true)?;
    let wanted = filter.slots.map(|(slot, _)| slot);
    if args[0] == b"0" {
        return reply(first_cursor(wanted.unwrap_or(0)), Vec::new());
    }
    let (last, tag, hash) = parse(args[0]).ok_or_else(|| CommandError::new("invalid cursor"))?;
    let first = hash_slot(args[0]);
    if wanted.is_some_and(|slot| slot != first) {
        return Err(CommandError::new("Cursor slot mismatch with SLOT argument"));
    }
    let end = wanted.unwrap_or(SLOTS - 1);
    let limit = if hash == 0 { end } else { last.min(end) };
    let last = (first..=limit).take_while(|slot| shard.state_of(*slot) == SlotState::Owned).last();
    let last = last.ok_or_else(|| CommandError::new("invalid cursor"))?;
    filter.slots = Some((first, last));
    match scan::visit(space, hash, count, &filter) {
        (0, keys) if last == end => reply("0".to_owned(), keys),
        (0, keys) => reply(first_cursor(last + 1), keys),
        (hash, keys) => reply(format!("{last}-{{{tag}}}-{hash}"), keys),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_has_a_cursor() {
        let characters = || (b'0'..=b'z').filter(u8::is_ascii_alphanumeric);
        let tags =
            characters().flat_map(|a| characters().flat_map(move |b| characters().map(move |c| [a, b, c])));
        let mut is_reached = vec![false; SLOTS.into()];
        tags.for_each(|tag| is_reached[usize::from(hash_slot(&tag))] = true);
        assert!(!is_reached.contains(&false));
        assert_eq!([0, 8_192].map(first_cursor), ["0-{06S}-0", "0-{8YG}-0"]);
    }
}
