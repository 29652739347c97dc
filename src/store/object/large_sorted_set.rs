//! A sorted set in two trees: one ordered by score, and one to find the score of a member.

use std::mem;
use std::ops::Range;

use smallvec::SmallVec;

use super::large_map::LargeMap;
use super::packed::{Element, Packed};
use super::score::{SCORE_BYTES, Score};
use super::tree::{Removed, Tree, TreeBuilder};
use crate::key::Key;

/// Searching a member takes about as long as reading this number of members in their order.
const MEMBERS_PER_SEARCH: usize = 32;

/// The members of a sorted set that is not small.
#[derive(Clone, Debug)]
pub(super) struct LargeSortedSet {
    /// The score of each member, in the order of their hashes.
    pub(super) scores: LargeMap,
    /// The key of an element is the score and the member.
    pub(super) order: Tree,
}

/// The key of a member in [`LargeSortedSet::order`].
fn to_tree_key(score: Score, member: &[u8]) -> SmallVec<[u8; 64]> {
    let mut key = SmallVec::from_slice(&score.to_bytes());
    key.extend_from_slice(member);
    key
}

/// The member and the score in a key of [`LargeSortedSet::order`].
pub(super) fn split(element: Element<'_>) -> (&[u8], Score) {
    let (score, member) = element.key.split_first_chunk().expect("a score is in front of every member");
    (member, Score::of_bytes(*score))
}

/// The score in a value of [`LargeSortedSet::scores`].
pub(super) fn to_score(value: &[u8]) -> Score {
    Score::of_bytes(value.try_into().expect("a score has eight bytes"))
}

impl LargeSortedSet {
    pub(super) fn score(&self, member: &[u8]) -> Option<Score> {
        self.scores.get(member).map(to_score)
    }

    /// The number of members before this one, and whether it exists with this score.
    pub(super) fn position(&self, score: Score, member: &[u8]) -> (usize, bool) {
        let (place, found) = self.order.find(&to_tree_key(score, member));
        (place.at, found.is_some())
    }

    /// The number of members with this score or a lower one.
    pub(super) fn position_after(&self, score: Score) -> usize {
        // The highest score is infinity, and a higher number follows its bytes.
        self.order.find(&(u64::from_be_bytes(score.to_bytes()) + 1).to_be_bytes()).0.at
    }

    /// `None` if a member is repeated.
    pub(super) fn of_members<'a>(members: impl Iterator<Item = (&'a [u8], Score)>) -> Option<LargeSortedSet> {
        // Each member with the number by which it is sorted, and the other one: first the hash, then the
        // score.
        let number = |(member, score): (&'a [u8], Score)| {
            (u64::from(Key::hash_of(member)), member, u64::from_be_bytes(score.to_bytes()))
        };
        let mut members: Vec<(u64, &[u8], u64)> = members.map(number).collect();
        members.sort_unstable();
        if members.windows(2).any(|pair| (pair[0].0, pair[0].1) == (pair[1].0, pair[1].1)) {
            return None;
        }
        for (hash, _, score) in &mut members {
            mem::swap(hash, score);
        }
        let scores: Vec<[u8; SCORE_BYTES]> = members.iter().map(|(score, ..)| score.to_be_bytes()).collect();
        let elements = members.iter().zip(&scores);
        let scores = LargeMap::of_elements(elements.map(|((_, member, _), score)| (*member, &score[..])))?;
        members.sort_unstable();
        let mut order = TreeBuilder::default();
        for (score, member, _) in members {
            let key = to_tree_key(Score::of_bytes(score.to_be_bytes()), member);
            order.push(Element { key: &key, value: &[] });
        }
        Some(LargeSortedSet { scores, order: order.finish() })
    }

    /// Sets the score of a member, whose present score is `old`.
    pub(super) fn insert(&mut self, member: &[u8], old: Option<Score>, score: Score) {
        if let Some(old) = old {
            self.order.remove(self.order.find(&to_tree_key(old, member)).0);
        }
        self.scores.insert(member, &score.to_bytes(), false);
        let key = to_tree_key(score, member);
        self.order.insert(self.order.find(&key).0, Element { key: &key, value: &[] });
    }

    /// Removes a member, which has this score.
    pub(super) fn remove(&mut self, member: &[u8], score: Score) {
        self.scores.remove(member);
        self.order.remove(self.order.find(&to_tree_key(score, member)).0);
    }

    /// Removes several members. Returns how many of them existed.
    pub(super) fn remove_all(&mut self, members: &[&[u8]]) -> usize {
        let mut keys = Vec::new();
        self.scores.take_all(members, |member, score| keys.push([score, member].concat()));
        keys.sort_unstable();
        self.order.remove_keys(keys.iter(), |_| ()).count
    }

    /// Removes the members at these positions, which must exist.
    pub(super) fn remove_range(&mut self, positions: Range<usize>) -> Removed {
        if positions.len() == 1 {
            let (place, element) = self.order.locate(positions.start);
            self.scores.remove(split(element).0);
            self.order.remove(place);
            return Removed::of_count(1);
        }
        let mut scores = Removed::default();
        if positions.len() == self.order.len() {
            scores = mem::take(&mut self.scores).tree.garbage();
        } else if positions.len() <= self.order.len() / MEMBERS_PER_SEARCH {
            let members = self.order.range(positions.clone()).map(|element| split(element).0);
            self.scores.take_all(&members.collect::<Vec<_>>(), |_, _| ());
        } else {
            let key = |at| {
                let (member, score) = split(self.order.get(at).expect("the position exists"));
                (u64::from_be_bytes(score.to_bytes()), member)
            };
            let (first, last) = (key(positions.start), key(positions.end - 1));
            self.scores.remove_where(|member, score| {
                let score = u64::from_be_bytes(score.try_into().expect("a score has eight bytes"));
                first <= (score, member) && (score, member) <= last
            });
        }
        let mut removed = self.order.remove_range(positions);
        removed.append(scores);
        removed
    }

    /// See [`ObjectRef::garbage`](super::ObjectRef::garbage).
    pub(super) fn garbage(&self) -> Removed {
        let mut garbage = self.order.garbage();
        garbage.append(self.scores.tree.garbage());
        garbage
    }

    /// Restores a sorted set from the leaves of `scores` in a snapshot. `None` if they are not valid.
    pub(super) fn of_leaves(leaves: Vec<Packed>) -> Option<LargeSortedSet> {
        let scores = LargeMap::of_leaves(leaves).filter(LargeMap::is_sorted)?;
        let mut keys = Vec::with_capacity(scores.tree.len());
        for (member, bytes) in scores.range(0..scores.tree.len()) {
            let score = Score::decode(bytes.try_into().ok()?)?;
            keys.push(to_tree_key(score, member));
        }
        keys.sort_unstable();
        let mut order = TreeBuilder::default();
        keys.iter().for_each(|key| order.push(Element { key, value: &[] }));
        Some(LargeSortedSet { scores, order: order.finish() })
    }
}
