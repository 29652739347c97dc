//! Iterating over keys: SCAN, KEYS and RANDOMKEY.
//!
//! **The cursor.** Keys are ordered by a 32-bit hash first. A cursor is the hash at which the iteration
//! continues. The cursor 0 starts an iteration; in a reply, it means that the iteration is complete. A call
//! visits keys in this order until it has visited as many as requested. If the next key has the same hash as
//! the last one, it continues up to the next hash, because the next call can only start at a hash. The hash
//! of a key never changes, so a key that exists during the whole iteration is returned exactly once. The
//! server keeps no state between two calls: an iteration can continue on another node, or after a restart.

use std::ops::Bound;

use quorate_base::limits::{KEYS_VISITED_MAX, SCAN_BYTES_MAX, SCAN_VISITED_MAX};
use quorate_store::{EntryRef, Key, KeyRef, Keyspace, Rule, Value};
use quorate_wire::resp::hash_slot::hash_slot;
use quorate_wire::resp::number::matches;

use crate::error::CommandError;
use crate::limits::reply_room;
use crate::spec::Outcome;

/// Which keys are returned.
#[derive(Clone, Copy, Default, Debug)]
pub(in crate::keyspace) struct Filter<'a> {
    pub(in crate::keyspace) pattern: Option<&'a [u8]>,
    pub(in crate::keyspace) value_type: Option<&'a [u8]>,
    /// The first and the last hash slot.
    pub(in crate::keyspace) slots: Option<(u16, u16)>,
}

impl Filter<'_> {
    fn accepts(&self, space: &Keyspace, key: KeyRef<'_>, entry: EntryRef<'_>) -> bool {
        let has_type = self
            .value_type
            .is_none_or(|value_type| value_type.eq_ignore_ascii_case(entry.object_type().name().as_bytes()));
        let has_name = || self.pattern.is_none_or(|pattern| matches(pattern, key.as_bytes()));
        let has_slot =
            self.slots.is_none_or(|(first, last)| (first..=last).contains(&hash_slot(key.as_bytes())));
        has_type && has_slot && is_visible(space, key, entry) && has_name()
    }
}

fn is_visible(space: &Keyspace, key: KeyRef<'_>, entry: EntryRef<'_>) -> bool {
    space.is_live(entry) && !space.is_hidden(key.as_bytes())
}

/// Executes one call of SCAN. Returns the next cursor, and the keys that the filter accepts. `count` is the
/// number of keys to visit, not to return.
pub(in crate::keyspace) fn scan(space: &Keyspace, cursor: u64, count: u64, filter: &Filter<'_>) -> Value {
    let (next_cursor, found) = visit(space, cursor, count, filter);
    Value::Array(vec![Value::Bytes(next_cursor.to_string().into()), Value::Array(found)])
}

/// The two parts of the reply of [`scan`].
pub(in crate::keyspace) fn visit(
    space: &Keyspace,
    cursor: u64,
    count: u64,
    filter: &Filter<'_>,
) -> (u32, Vec<Value>) {
    let visited_max = count.min(SCAN_VISITED_MAX);
    let (mut found, mut bytes, mut visited, mut last_hash) = (Vec::new(), 0, 0, None);
    let mut next_cursor = 0;
    // Hashes have 32 bits, so a larger cursor finds nothing.
    if let Ok(hash) = u32::try_from(cursor) {
        for (key, entry) in space.walk(Bound::Included(&Key::first_of(hash))) {
            if (visited >= visited_max || bytes >= SCAN_BYTES_MAX) && last_hash != Some(key.hash()) {
                next_cursor = key.hash();
                break;
            }
            visited += 1;
            last_hash = Some(key.hash());
            if filter.accepts(space, key, entry) {
                bytes += key.as_bytes().len();
                found.push(Value::bytes(key.as_bytes()));
            }
        }
    }
    (next_cursor, found)
}

/// Fails if the cluster version does not allow KEYS in a database with this number of keys.
pub(crate) fn check_key_count(space: &Keyspace, count: impl FnOnce() -> usize) -> Result<(), CommandError> {
    let is_allowed = space.version().has(Rule::KeysInLargeDatabases) || count() <= KEYS_VISITED_MAX;
    if is_allowed { Ok(()) } else { Err(CommandError::new("too many keys for KEYS, use SCAN")) }
}

/// All keys that match a pattern, for KEYS.
pub(crate) fn keys(space: &Keyspace, pattern: &[u8]) -> Outcome {
    check_key_count(space, || space.len())?;
    let filter = Filter { pattern: Some(pattern), ..Filter::default() };
    let found = space.walk(Bound::Unbounded).filter(|(key, entry)| filter.accepts(space, *key, *entry));
    names(found.map(|(key, _)| key))
}

/// A reply with the names of these keys.
pub(crate) fn names<'a>(keys: impl Iterator<Item = KeyRef<'a>>) -> Outcome {
    let (mut found, mut bytes) = (Vec::new(), 0);
    for key in keys {
        let name = Value::bytes(key.as_bytes());
        bytes += name.size();
        if crate::limits::allowance::exceeds(bytes, reply_room::bytes_max()) {
            return Err(CommandError::reply_too_long());
        }
        found.push(name);
    }
    Ok(Value::Array(found))
}

/// A random key: the first one from a random hash on. So a key that follows a large gap in the hashes is
/// chosen more often than others.
pub(in crate::keyspace) fn random_key(space: &Keyspace) -> Value {
    // An empty database may exist only on some nodes. `random` must not be called for it, because that would
    // change later random choices on these nodes only. Before version 4 there is only database 0, which
    // exists on all nodes.
    if space.stored().0 == 0 && space.version().has(Rule::EmptyDatabaseDrawsNothing) {
        return Value::Nil;
    }
    let hash = space.random().next_u64() >> 32;
    let from = Key::first_of(u32::try_from(hash).expect("32 bits remain"));
    let following = space.walk(Bound::Included(&from));
    // If all following keys have expired, or there are none, the search starts again at the first key.
    let mut candidates = following.chain(space.walk(Bound::Unbounded));
    let found = candidates.find(|(key, entry)| is_visible(space, *key, *entry));
    found.map_or(Value::Nil, |(key, _)| Value::bytes(key.as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use quorate_store::{Bytes, ClusterTime, Expiry};

    use super::*;

    fn put(space: &mut Keyspace, name: &str) {
        space.put(Key::from(name), Bytes::default().into(), Expiry::Never);
    }

    /// The next cursor and the keys that one call of SCAN returns.
    fn scan_once(space: &Keyspace, cursor: u64, count: u64, pattern: Option<&[u8]>) -> (u64, Vec<Vec<u8>>) {
        let Value::Array(parts) = scan(space, cursor, count, &Filter { pattern, ..Filter::default() }) else {
            panic!("two parts")
        };
        let [Value::Bytes(cursor), Value::Array(keys)] = &parts[..] else { panic!("{parts:?}") };
        let name = |key: &Value| match key {
            Value::Bytes(key) => key.to_vec(),
            other => panic!("{other:?}"),
        };
        let cursor = std::str::from_utf8(cursor).unwrap().parse().unwrap();
        (cursor, keys.iter().map(name).collect())
    }

    #[test]
    fn a_key_that_exists_during_the_whole_iteration_is_returned_once() {
        for seed in 0..20 {
            let mut prng = quorate_base::prng::Prng::new(seed);
            let mut space = Keyspace::latest();
            for number in 0..300 {
                put(&mut space, &format!("stays:{number}"));
                put(&mut space, &format!("goes:{number}"));
            }
            let (mut cursor, mut seen) = (0, BTreeMap::new());
            loop {
                let (next, keys) = scan_once(&space, cursor, 1 + prng.below(20), None);
                for key in keys {
                    *seen.entry(key).or_insert(0) += 1;
                }
                for _ in 0..10 {
                    space.take(&Key::from(&*format!("goes:{}", prng.below(300))));
                    put(&mut space, &format!("comes:{}", prng.below(300)));
                }
                cursor = next;
                if cursor == 0 {
                    break;
                }
            }
            let stayed: Vec<u32> = (0..300).map(|n| seen[format!("stays:{n}").as_bytes()]).collect();
            assert_eq!(stayed, [1; 300]);
        }
    }

    #[test]
    fn a_call_visits_as_many_keys_as_requested() {
        let mut space = Keyspace::latest();
        for number in 0..100 {
            put(&mut space, &number.to_string());
        }
        let (next, keys) = scan_once(&space, 0, 10, None);
        assert!(next > 0 && keys.len() == 10);
        let (next, keys) = scan_once(&space, next, 1000, Some(b"?"));
        assert!(next == 0 && keys.len() <= 10);
        assert_eq!(scan_once(&space, u64::MAX, 10, None), (0, vec![]));
    }

    #[test]
    fn keys_with_equal_hashes_are_returned_by_the_same_call() {
        let (one, other) = names_with_equal_hashes();
        let mut space = Keyspace::latest();
        put(&mut space, &one);
        put(&mut space, &other);
        put(&mut space, "a third");
        let (mut cursor, mut seen) = (0, BTreeSet::new());
        loop {
            let (next, keys) = scan_once(&space, cursor, 1, None);
            let both = [&one, &other].map(|name| keys.contains(&name.as_bytes().to_vec()));
            assert_eq!(both[0], both[1]);
            seen.extend(keys);
            cursor = next;
            if cursor == 0 {
                break;
            }
        }
        assert_eq!(seen.len(), 3);
    }

    fn names_with_equal_hashes() -> (String, String) {
        let mut names = BTreeMap::new();
        for number in 0.. {
            let name = format!("{number}");
            if let Some(other) = names.insert(Key::from(&*name).hash(), name.clone()) {
                return (other, name);
            }
        }
        unreachable!("there are more numbers than hashes")
    }

    #[test]
    fn a_random_key_exists_and_has_not_expired() {
        let mut space = Keyspace::latest();
        assert_eq!(random_key(&space), Value::Nil);
        let mut seen = BTreeSet::new();
        for number in 0..10 {
            put(&mut space, &number.to_string());
        }
        space.put(Key::from("expired"), Bytes::default().into(), Expiry::At(ClusterTime(1)));
        space.advance(ClusterTime(1));
        for _ in 0..300 {
            let Value::Bytes(key) = random_key(&space) else { panic!("there are keys") };
            seen.insert(key);
        }
        assert!(seen.len() >= 7 && !seen.contains(&b"expired"[..].into()), "{seen:?}");
    }
}
