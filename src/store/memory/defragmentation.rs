//! Moves keys and values to new allocations, in steps.
//!
//! The allocator can only return a page to the system when all blocks in it are free. After most values were
//! deleted, each page still has a few. The allocator puts new blocks into the gaps, one page after the other.
//! So when every value is copied once, some pages become full, and the others empty.
//!
//! No content changes, so each node decides for itself when to do this.
//!
//! # Known limitations
//!
//! * Memory that a value shares with a copy or with the history of etcd stays where it is.
//! * The buckets of the table and the indexes are not moved. They are small, and values fill their gaps.

use super::sizes::ALLOCATION_BYTES;
use crate::hash_table::slots::Slots;
use crate::keys::databases::Databases;
use crate::object::Object;

/// The work of one step, in copied bytes. That takes about 0.1 ms.
const STEP_BYTES: usize = 256 << 10;

/// How far a defragmentation has come. The store may change between its steps; then some values are moved
/// twice, or not at all.
#[derive(Clone, Copy, Default, Debug)]
pub struct Defragmentation {
    database: usize,
    /// The next chunk of records. They are moved first.
    chunk: usize,
    /// The position among the whole entries.
    entry: usize,
    /// The number of a tree of that entry, and the position in it. `None` if the entry is not begun.
    element: Option<(usize, usize)>,
}

impl Defragmentation {
    /// Moves the next values. Returns whether there are more. While a snapshot is in progress, it waits at
    /// a large collection, which could not be moved if the snapshot shared it.
    pub fn step(&mut self, databases: &mut Databases) -> bool {
        let mut bytes_left = STEP_BYTES;
        while bytes_left > 0 {
            let Some(space) = databases.spaces.get_mut(self.database) else { return false };
            if space.snapshot_database().is_some() && self.is_in_large_collection(&mut space.entries.slots) {
                break;
            }
            if self.move_next(&mut space.entries.slots, &mut bytes_left).is_none() {
                *self = Defragmentation { database: self.database + 1, ..Defragmentation::default() };
            }
        }
        true
    }

    fn is_in_large_collection(&self, slots: &mut Slots) -> bool {
        let begun = self.element.and(slots.whole_at(self.entry)).map(|(_, entry)| entry.value().view());
        begun.is_some_and(|value| value.is_collection() && value.sizes().real > STEP_BYTES)
    }

    /// Moves a chunk, an entry, or a part of a tree. `None` at the end of the table.
    fn move_next(&mut self, slots: &mut Slots, bytes_left: &mut usize) -> Option<()> {
        if let Some(bytes) = slots.reallocate_chunk(self.chunk) {
            *bytes_left = bytes_left.saturating_sub(ALLOCATION_BYTES + bytes);
            self.chunk += 1;
            return Some(());
        }
        let (key, entry) = slots.whole_at(self.entry)?;
        let value = entry.value_mut();
        let Some((number, at)) = self.element else {
            *key = key.clone();
            *bytes_left = bytes_left.saturating_sub(ALLOCATION_BYTES + key.memory() + reallocate(value));
            self.element = Some((0, 0));
            return Some(());
        };
        self.element = value.reallocate_tree(number, at, bytes_left);
        self.entry += usize::from(self.element.is_none());
        Some(())
    }
}

/// Moves the allocations of a value that are not part of a tree. Returns about their size, in bytes.
fn reallocate(value: &mut Object) -> usize {
    // No collection has more bytes outside of its trees.
    const PACKED_BYTES_MAX: usize = 16 << 10;
    if let Object::String(bytes) = value {
        return bytes.reallocate();
    }
    // The copy shares the trees, and has them for itself when the original is dropped.
    *value = value.clone();
    value.view().sizes().real.min(PACKED_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::stream::StreamId;
    use crate::{
        ClusterVersion, Database, Expiry, Hash, Key, Keyspace, List, ListRef, ObjectRef, Score, SortedSet,
        Stream,
    };

    const TEXT: [u8; 100] = [b't'; 100];

    fn fill(space: &mut Keyspace, name: &str, count: usize) {
        let key = |kind: &str| Key::from(&*format!("{kind} {name}"));
        space.put(key("string"), vec![7; count].into(), Expiry::Never);
        for at in 0..count {
            let (member, id) = (format!("{at:030}"), StreamId { milliseconds: 1, number: at as u64 });
            let (member, score) = (member.as_bytes(), Score::default());
            space.change(&key("list"), |list: &mut List| list.insert(at, &TEXT)).unwrap();
            space.change(&key("hash"), |hash| Hash::insert(hash, member, &TEXT, ClusterVersion::V6)).unwrap();
            space.change(&key("sorted"), |set: &mut SortedSet| set.insert(member, score)).unwrap();
            space.change(&key("stream"), |stream: &mut Stream| stream.add(id, &[b"name", &TEXT])).unwrap();
        }
    }

    /// Where each string and each element is, in the order of the keys.
    fn addresses(databases: &Databases) -> Vec<*const u8> {
        let of_value = |value: ObjectRef<'_>| -> Vec<*const u8> {
            match value {
                ObjectRef::String(bytes) => vec![bytes.as_ptr()],
                ObjectRef::Hash(hash) => hash.iter().map(|(_, value)| value.as_ptr()).collect(),
                ObjectRef::SortedSet(set) => set.iter().map(|(member, _)| member.as_ptr()).collect(),
                ObjectRef::Stream(stream) => {
                    let entries = stream.range(StreamId::MIN, StreamId::MAX);
                    entries.flat_map(|entry| entry.fields()).map(<[u8]>::as_ptr).collect()
                }
                _ => unreachable!("there is no such value"),
            }
        };
        let entries = databases.spaces.iter().flat_map(|space| space.entries.iter());
        let of_list = |list: ListRef<'_>| list.range(0..list.len()).map(|value| value.as_ptr()).collect();
        entries
            .flat_map(|(_, entry)| entry.list().map_or_else(|| entry.with_value(of_value), of_list))
            .collect()
    }

    fn steps(databases: &mut Databases) -> usize {
        let mut defragmentation = Defragmentation::default();
        (0..).take_while(|_| defragmentation.step(databases)).count()
    }

    #[test]
    fn everything_is_moved_in_small_steps_and_nothing_changes() {
        let [mut databases, mut expected] = [(); 2].map(|()| Databases::default());
        for databases in [&mut databases, &mut expected] {
            for count in [2, 60, 3_000] {
                databases.change(Database::default(), |space| fill(space, &count.to_string(), count));
            }
        }
        let before = addresses(&databases);
        assert!(steps(&mut databases) >= databases.memory() / STEP_BYTES);
        assert_eq!(before.iter().zip(addresses(&databases)).filter(|(old, new)| *old == new).count(), 0);
        assert!(databases.spaces == expected.spaces);
    }

    #[test]
    fn only_large_collections_wait_for_a_snapshot() {
        let (mut databases, mut defragmentation) = (Databases::default(), Defragmentation::default());
        databases.change(Database::default(), |space| fill(space, "few", 60));
        databases.begin_snapshot(1 << 20);
        assert!(!Defragmentation::default().step(&mut databases));
        databases.cancel_snapshot();
        let push = |list: &mut List| (0..3_000).for_each(|at| list.insert(at, &TEXT));
        databases.change(Database::default(), |space| space.change(&"large".into(), push)).unwrap();
        databases.begin_snapshot(1 << 20);
        assert!((0..9).all(|_| defragmentation.step(&mut databases)));
        databases.cancel_snapshot();
        assert!((0..9).any(|_| !defragmentation.step(&mut databases)));
    }

    #[test]
    fn shared_trees_stay_shared() {
        let mut databases = Databases::default();
        databases.change(Database::default(), |space| {
            space
                .change(&"a".into(), |list: &mut List| (0..900).for_each(|at| list.insert(at, &TEXT)))
                .unwrap();
            space.put("b".into(), space.get(&"a".into()).unwrap().to_object(), Expiry::Never);
        });
        steps(&mut databases);
        assert_eq!(addresses(&databases).into_iter().collect::<BTreeSet<_>>().len(), 900);
    }
}
