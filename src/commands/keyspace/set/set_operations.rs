//! Intersections, unions and differences of sets.
//!
//! All large sets have the same order. So they are read side by side, which takes far less time than
//! searching each member of one set in the others.
//!
//! The operations end early if they exceed their [`allowance`], so a write must check that.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::iter::{self, Peekable};

use quorate_store::{ClusterVersion, LISTED_MAX, MapRef, Name, Set};

use crate::limits::allowance;

/// The memory of a member in a new set, beside its bytes.
const MEMBER_BYTES: usize = 10;

/// The memory to read a set in order, in bytes.
const READER_BYTES: usize = 512;

/// A short set has another order, so its members are sorted first. That needs this many bytes for each.
const SORTED_MEMBER_BYTES: usize = 72;

/// A change of a set copies about this many bytes that it has shared with another one.
const CHANGE_BYTES: usize = 2 << 10;

/// Searching a member takes about as long as reading this number of members in their order.
const MEMBERS_PER_SEARCH: usize = 32;

/// Sets with at most this number of members are always searched.
const SHORT_SET: usize = 64;

/// A member with its hash, by which sets are ordered.
type Member<'a> = (u32, Name<'a>);

/// The members of a set in the order of their hashes.
fn members(set: MapRef<'_>) -> impl Iterator<Item = Member<'_>> {
    let sorted = if set.len() <= LISTED_MAX { set.len() } else { 0 };
    let all = allowance::take(READER_BYTES + SORTED_MEMBER_BYTES * sorted).ok().map(|()| set.iter_from(0));
    let mut all = all.map(|all| all.map(|(hash, member, _)| (hash, member)));
    iter::from_fn(move || all.as_mut()?.next())
}

/// The memory of a member in a new set, with its part of the tree, in bytes.
fn member_bytes(member: &[u8]) -> usize {
    MEMBER_BYTES + member.len() + member.len() / 4
}

/// The set with these members, which are in the order of their hashes.
pub(in crate::keyspace) fn to_set<'a>(members: impl Iterator<Item = Name<'a>>) -> Set {
    Set::of_ordered(members.take_while(|member| allowance::take(member_bytes(member)).is_ok()))
}

/// A copy of a set for a few changes. It shares its memory with the original.
fn copy_for(set: MapRef<'_>, changes: usize) -> Option<Set> {
    allowance::take(changes.saturating_mul(CHANGE_BYTES).min(set.bytes())).ok()?;
    Some(Set::from(set.to_map()))
}

/// Finds members in a set, one after the other in their order.
enum Search<'a> {
    /// Searches each member, because there are few.
    Each(MapRef<'a>),
    /// Reads the whole set once.
    All(Peekable<Box<dyn Iterator<Item = Member<'a>> + 'a>>),
}

impl<'a> Search<'a> {
    /// `count`: about how many members will be searched.
    fn new(set: MapRef<'a>, count: usize) -> Search<'a> {
        if is_worth_searching(count, set.len()) {
            return Search::Each(set);
        }
        let all: Box<dyn Iterator<Item = Member<'a>> + 'a> = Box::new(members(set));
        Search::All(all.peekable())
    }

    /// Whether the set has a member. The caller must ask for members in ascending order, because
    /// `Search::All` only moves forward.
    fn contains(&mut self, member: Member<'_>) -> bool {
        match self {
            Search::Each(set) => set.contains(&member.1),
            Search::All(rest) => {
                while rest.next_if(|next| *next < member).is_some() {}
                rest.next_if(|next| *next == member).is_some()
            }
        }
    }
}

/// Whether searching `count` members takes less time than reading a set of this length.
fn is_worth_searching(count: usize, length: usize) -> bool {
    length <= SHORT_SET || count < length / MEMBERS_PER_SEARCH
}

/// The members that all sets have.
pub(in crate::keyspace) fn intersection(sets: Vec<Option<MapRef<'_>>>) -> impl Iterator<Item = Name<'_>> {
    // If a set is missing, the result is empty.
    let mut sets: Vec<MapRef<'_>> = sets.into_iter().collect::<Option<_>>().unwrap_or_default();
    sets.sort_by_key(|set| set.len());
    let smallest = sets.first().copied();
    let count = smallest.map_or(0, MapRef::len);
    let mut others: Vec<Search<'_>> = sets.into_iter().skip(1).map(|set| Search::new(set, count)).collect();
    let in_all = move |member: &Member<'_>| others.iter_mut().all(|other| other.contains(*member));
    smallest.into_iter().flat_map(members).filter(in_all).map(|(_, member)| member)
}

/// The members that at least one set has.
pub(in crate::keyspace) fn union(mut sets: Vec<MapRef<'_>>, version: ClusterVersion) -> Set {
    sets.sort_by_key(|set| Reverse(set.len()));
    let Some((largest, others)) = sets.split_first() else { return Set::default() };
    let changes = others.iter().map(|set| set.len()).sum();
    if is_worth_searching(changes, largest.len()) {
        let Some(mut result) = copy_for(*largest, changes) else { return Set::default() };
        for (member, _) in others.iter().flat_map(|set| set.iter()) {
            // Insertions leave the nodes of a tree partly empty.
            let is_new = result.insert(&member, version);
            if is_new && allowance::take(member_bytes(&member) * 3 / 2).is_err() {
                break;
            }
        }
        return result;
    }
    let mut readers: Vec<_> = sets.iter().map(|set| members(*set)).collect();
    // The next member of each set, with the position of its reader.
    let mut heads: BinaryHeap<_> =
        readers.iter_mut().enumerate().filter_map(|(at, rest)| Some(Reverse((rest.next()?, at)))).collect();
    let merged = iter::from_fn(|| {
        let mut head = heads.peek_mut()?;
        let Reverse((member, at)) = *head;
        if let Some(next) = readers[at].next() {
            *head = Reverse((next, at));
        } else {
            PeekMut::pop(head);
        }
        Some(member)
    });
    let mut last = None;
    to_set(merged.filter(|member| last.replace(*member) != Some(*member)).map(|(_, member)| member))
}

/// The members of the first set that none of the others has.
pub(in crate::keyspace) fn difference<'a>(
    first: MapRef<'a>,
    others: impl Iterator<Item = MapRef<'a>> + Clone,
) -> Set {
    let changes = others.clone().map(MapRef::len).sum();
    if is_worth_searching(changes, first.len()) {
        let Some(mut result) = copy_for(first, changes) else { return Set::default() };
        for (member, _) in others.flat_map(MapRef::iter) {
            result.remove(&member);
        }
        return result;
    }
    let mut others: Vec<Search<'_>> = others.map(|set| Search::new(set, first.len())).collect();
    let is_kept = |member: &Member<'a>| !others.iter_mut().any(|other| other.contains(*member));
    to_set(members(first).filter(is_kept).map(|(_, member)| member))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_base::prng::Prng;

    use super::*;

    fn set_of(members: &BTreeSet<u64>) -> Set {
        let mut set = Set::default();
        for member in members {
            set.insert(member.to_string().as_bytes(), ClusterVersion::V5);
        }
        set
    }

    /// Sets of very different sizes are searched, and similar ones are read side by side.
    #[test]
    fn operations_have_the_same_results_for_all_sizes() {
        const SIZES: [u64; 3] = [0, 20, 2_000];
        let mut prng = Prng::new(1);
        for (first, second, third) in (0..27).map(|case| (case % 3, case / 3 % 3, case / 9)) {
            let numbers = [first, second, third].map(|size| {
                let size = SIZES[size];
                (0..size).map(|_| prng.below(size * 3 / 2)).collect::<BTreeSet<u64>>()
            });
            let sets = numbers.each_ref().map(set_of);
            let sets = sets.each_ref().map(|set| set.view());
            let [one, two, three] = &numbers;
            let others: BTreeSet<u64> = two | three;
            assert_eq!(union(sets.to_vec(), ClusterVersion::V5), set_of(&(one | &others)));
            assert_eq!(difference(sets[0], sets[1..].iter().copied()), set_of(&(one - &others)));
            let found = Set::of_ordered(intersection(sets.map(Some).to_vec()));
            assert_eq!(found, set_of(&(&(one & two) & three)));
        }
        assert_eq!(intersection(vec![Some(set_of(&BTreeSet::from([1])).view()), None]).count(), 0);
    }
}
