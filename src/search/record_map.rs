//! The records of an index, in the order of their groups.
//!
//! Neighbours share a *block*, in which short records lie next to each other. So these need no allocation and
//! no pointer of their own, and a scan reads them in sequence. The blocks depend on the order of the changes,
//! so no result may depend on them.

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;

use crate::content::{Group, Id};
use crate::record::Record;

/// A longer record has an allocation of its own, in bytes. So a change copies at most about 4 KiB.
const SHORT_BYTES_MAX: u8 = 64;

/// A block with more records is split, unless they all have the same group.
const BLOCK_LENGTH_MAX: usize = 64;

/// A block with fewer records joins its neighbour.
const BLOCK_LENGTH_MIN: usize = 24;

/// The memory of a [`Head`], and its part of a half-full block in a half-full tree, in bytes. A snapshot
/// fills both in order, which leaves them like that.
const HEAD_BYTES: usize = 10;

/// The memory of the pointer to a long record, with what the allocator may add, in bytes.
const POINTER_BYTES: usize = 20;

/// A map from ids to records. The positions in a group have no gaps, so a change can renumber later ones.
#[derive(Clone, Default, Debug)]
pub(crate) struct RecordMap {
    /// Each block with the lowest group that it can have. That of the first one is 0.
    blocks: BTreeMap<Group, Block>,
    len: usize,
}

#[derive(Clone, Default, Debug)]
struct Block {
    /// One for each record.
    heads: Box<[Head]>,
    /// The bytes of the short records.
    short: Box<[u8]>,
    long: Box<[Box<[u8]>]>,
}

#[derive(Clone, Copy, Debug)]
struct Head {
    /// As bytes, which need no padding.
    group: [u8; 4],
    /// The size of a short record, which is never empty. 0 for a long one.
    short_bytes: u8,
}

impl RecordMap {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The records from this group on.
    pub(crate) fn iter_from(&self, group: Group) -> impl Iterator<Item = (Group, Record<'_>)> {
        let start = self.block_of(group).map_or(group, |(start, _)| start);
        self.blocks.range(start..).flat_map(move |(_, block)| {
            block.prefetch();
            block.iter_from(block.count_below(group))
        })
    }

    /// The records of a group, in the order of their positions.
    pub(crate) fn of_group(&self, group: Group) -> impl Iterator<Item = Record<'_>> {
        let block = self.block_of(group).into_iter();
        let records = block.flat_map(move |(_, block)| block.iter_from(block.count_below(group)));
        records.take_while(move |(other, _)| *other == group).map(|(_, record)| record)
    }

    /// Removes `removed` records from an id on, and inserts `new` in their place.
    pub(crate) fn splice(&mut self, Id(group, position): Id, removed: usize, new: Option<Box<[u8]>>) {
        self.len = self.len - removed + usize::from(new.is_some());
        if self.blocks.is_empty() {
            self.blocks.insert(Group(0), Block::default());
        }

        let (&start, block) = self.blocks.range_mut(..=group).next_back().expect("a block begins at 0");
        let at = block.count_below(group) + position as usize;
        block.splice(at..at + removed, new.map(|record| Block::of(group, record)).unwrap_or_default());

        if block.heads.len() < BLOCK_LENGTH_MIN {
            self.join_neighbour(start);
        } else if let Some(upper) = block.split_if_long() {
            self.blocks.insert(upper.heads[0].group(), upper);
        }
    }

    /// Frees about `count` records of a map that is not used any more. Returns whether all are free.
    pub(crate) fn free_some(&mut self, count: usize) -> bool {
        for _ in 0..count.div_ceil(BLOCK_LENGTH_MAX) {
            self.blocks.pop_first();
        }
        self.blocks.is_empty()
    }

    fn block_of(&self, group: Group) -> Option<(Group, &Block)> {
        self.blocks.range(..=group).next_back().map(|(start, block)| (*start, block))
    }

    /// Joins a block with the previous one, or the first block with the second.
    fn join_neighbour(&mut self, start: Group) {
        let Some((&later_start, _)) = self.blocks.range(start.max(Group(1))..).next() else { return };
        let later = self.blocks.remove(&later_start).expect("it was just found");

        let (_, block) = self.blocks.range_mut(..later_start).next_back().expect("a block begins at 0");
        let end = block.heads.len();
        block.splice(end..end, later);
        if let Some(upper) = block.split_if_long() {
            self.blocks.insert(upper.heads[0].group(), upper);
        }
    }
}

/// Ignores the blocks.
impl PartialEq for RecordMap {
    fn eq(&self, other: &RecordMap) -> bool {
        self.iter_from(Group(0)).eq(other.iter_from(Group(0)))
    }
}

impl Eq for RecordMap {}

impl Block {
    fn of(group: Group, record: Box<[u8]>) -> Block {
        let head = |short_bytes| Box::new([Head { group: group.0.to_le_bytes(), short_bytes }]);
        match u8::try_from(record.len()) {
            Ok(bytes @ 1..=SHORT_BYTES_MAX) => {
                Block { heads: head(bytes), short: record, long: Box::default() }
            }
            _ => Block { heads: head(0), short: Box::default(), long: Box::new([record]) },
        }
    }

    /// The number of records in lower groups.
    fn count_below(&self, group: Group) -> usize {
        self.heads.partition_point(|head| head.group() < group)
    }

    /// Where the records from this one on begin in `short`, and in `long`.
    fn offsets(&self, at: usize) -> (usize, usize) {
        let sizes = self.heads[..at].iter().map(|head| usize::from(head.short_bytes));
        (sizes.clone().sum(), sizes.filter(|bytes| *bytes == 0).count())
    }

    fn iter_from(&self, at: usize) -> impl Iterator<Item = (Group, Record<'_>)> {
        let (short_offset, long_offset) = self.offsets(at);
        let mut short = &self.short[short_offset..];
        let mut long = self.long[long_offset..].iter();

        self.heads[at..].iter().map(move |head| {
            let bytes = match usize::from(head.short_bytes) {
                0 => long.next().map(|record| &record[..]),
                bytes => short.split_off(..bytes),
            };
            (head.group(), Record(bytes.expect("each head has a record")))
        })
    }

    /// Loads the start of each long record into the CPU caches. Otherwise a scan waits for each in turn.
    fn prefetch(&self) {
        std::hint::black_box(self.long.iter().fold(0, |sum, record| sum ^ record.first().unwrap_or(&0)));
    }

    /// Replaces some records by those of another block, and returns them.
    fn splice(&mut self, range: Range<usize>, new: Block) -> Block {
        let (short_start, long_start) = self.offsets(range.start);
        let (short_end, long_end) = self.offsets(range.end);
        Block {
            heads: splice(&mut self.heads, range, new.heads),
            short: splice(&mut self.short, short_start..short_end, new.short),
            long: splice(&mut self.long, long_start..long_end, new.long),
        }
    }

    /// If there are too many records, removes the upper half of them, and returns it. A group stays together.
    fn split_if_long(&mut self) -> Option<Block> {
        let len = self.heads.len();
        if len <= BLOCK_LENGTH_MAX {
            return None;
        }

        let middle = self.heads[len / 2].group();
        let borders = [self.count_below(middle), self.heads.partition_point(|head| head.group() <= middle)];
        let at = borders.into_iter().find(|at| (1..len).contains(at))?;
        Some(self.splice(at..len, Block::default()))
    }
}

impl Head {
    fn group(self) -> Group {
        Group(u32::from_le_bytes(self.group))
    }
}

/// Replaces some items, and returns them. Both parts get new allocations, because the allocator does not
/// shrink one to more than half of its size.
fn splice<T>(items: &mut Box<[T]>, range: Range<usize>, new: Box<[T]>) -> Box<[T]> {
    if range.is_empty() && new.is_empty() {
        return new;
    }

    let mut old = mem::take(items).into_vec();
    let removed = old.drain(range.clone()).collect();

    let mut all = Vec::with_capacity(old.len() + new.len());
    all.append(&mut old);
    all.splice(range.start..range.start, new);
    *items = all.into();
    removed
}

/// About the memory for a record of this size, in bytes.
pub(crate) fn memory_of(bytes: usize) -> usize {
    // The allocator has four sizes for each power of two, so it adds up to a quarter.
    if bytes <= SHORT_BYTES_MAX.into() {
        return HEAD_BYTES + bytes + bytes / 4;
    }
    HEAD_BYTES + POINTER_BYTES + bytes.next_multiple_of((bytes.next_power_of_two() / 8).clamp(16, 16 << 10))
}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::*;

    #[test]
    fn it_equals_a_sorted_list_while_it_grows_and_shrinks() {
        // With few groups, some of them are longer than a block.
        for groups in [3, 40, 100_000] {
            let mut prng = Prng::new(groups);
            let mut map = RecordMap::default();
            let mut model: Vec<(Group, Box<[u8]>)> = Vec::new();

            for round in 0..2_000_u16 {
                let is_growing = round < 800;
                let removes = !model.is_empty() && prng.chance(if is_growing { 200 } else { 900 });
                let group = match removes {
                    true => model[prng.place(model.len())].0,
                    false => Group(prng.below(groups).try_into().unwrap()),
                };
                let first = model.partition_point(|(other, _)| *other < group);
                let position = prng.place(map.of_group(group).count() + usize::from(!removes));
                let record: Box<[u8]> = round.to_le_bytes().repeat(1 + prng.place(50)).into();
                let new = (!removes || prng.chance(200)).then_some(record);

                let at = first + position;
                model.splice(at..at + usize::from(removes), new.clone().map(|new| (group, new)));
                map.splice(Id(group, position.try_into().unwrap()), removes.into(), new);

                let rest = model[first..].iter().map(|(group, bytes)| (*group, Record(bytes)));
                assert!(map.iter_from(group).eq(rest.clone()) && map.len() == model.len());
                assert!(map.of_group(group).eq(rest.filter(|it| it.0 == group).map(|it| it.1)));
                if groups > 40 && map.blocks.len() > 1 {
                    let allowed = BLOCK_LENGTH_MIN..=BLOCK_LENGTH_MAX;
                    assert!(map.blocks.values().all(|block| allowed.contains(&block.heads.len())));
                }
            }
        }
    }
}
