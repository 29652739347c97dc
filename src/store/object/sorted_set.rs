//! A sorted set: members with scores, ordered by score and then by name.

use std::borrow::Cow;
use std::mem;
use std::ops::{Bound, Range};

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use smallvec::SmallVec;

use super::map::Map;
use super::packed::{Element, Packed};
use super::tree::{Removed, Tree, TreeBuilder};
use crate::key::Key;

/// The size of a score in a key, in bytes.
const SCORE_BYTES: usize = 8;

/// Searching a member takes about as long as reading this number of members in their order.
const MEMBERS_PER_SEARCH: usize = 32;

/// A score. It is never NaN, and zero has no sign, so scores are equal exactly if their bits are.
#[derive(Clone, Copy, Default, PartialEq, PartialOrd, Debug, Serialize)]
pub struct Score(f64);

impl Eq for Score {}

impl<'de> Deserialize<'de> for Score {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Score, D::Error> {
        let number = f64::deserialize(deserializer)?;
        Score::new(number)
            .filter(|score| score.0.to_bits() == number.to_bits())
            .ok_or_else(|| D::Error::custom("a score is a number, and zero has no sign"))
    }
}

impl Score {
    /// The score with this value. `None` for NaN.
    pub fn new(number: f64) -> Option<Score> {
        // Adding zero removes the sign of a negative zero.
        (!number.is_nan()).then_some(Score(number + 0.0))
    }

    /// The number.
    pub fn get(self) -> f64 {
        self.0
    }

    /// Encodes the score as eight bytes that have the same order as the scores.
    pub(crate) fn to_bytes(self) -> [u8; SCORE_BYTES] {
        let bits = self.0.to_bits();
        // Negative numbers must come first. Their sign bit is set, and higher remaining bits mean a lower
        // number, so all bits are inverted. For other numbers, the sign bit is set instead.
        let ordered = if self.0 < 0.0 { !bits } else { bits | 1 << 63 };
        ordered.to_be_bytes()
    }

    /// Decodes the result of [`Score::to_bytes`].
    fn of_bytes(bytes: [u8; SCORE_BYTES]) -> Score {
        let ordered = u64::from_be_bytes(bytes);
        Score(f64::from_bits(if ordered >> 63 == 1 { ordered & !(1 << 63) } else { !ordered }))
    }

    /// Decodes bytes that may be invalid. `None` if no score has these bytes.
    pub(crate) fn decode(bytes: [u8; SCORE_BYTES]) -> Option<Score> {
        Score::new(Score::of_bytes(bytes).0).filter(|score| score.to_bytes() == bytes)
    }
}

/// Members with scores.
#[derive(Clone, Default, Debug)]
pub struct SortedSet {
    /// The score of each member.
    scores: Map,
    /// The key of an element is the score and the member.
    order: Tree,
}

/// The key of a member in [`SortedSet::order`].
fn to_tree_key(score: Score, member: &[u8]) -> SmallVec<[u8; 64]> {
    let mut key = SmallVec::from_slice(&score.to_bytes());
    key.extend_from_slice(member);
    key
}

/// The member and the score in a key of [`SortedSet::order`].
fn split(element: Element<'_>) -> (&[u8], Score) {
    let (score, member) = element.key.split_first_chunk().expect("a score is in front of every member");
    (member, Score::of_bytes(*score))
}

impl SortedSet {
    /// The number of members.
    #[expect(clippy::len_without_is_empty, reason = "an empty object does not exist")]
    pub fn len(&self) -> usize {
        self.order.len()
    }

    /// The size of its elements, in bytes. Each exists twice: ordered by score, and by member.
    pub(super) fn bytes(&self) -> usize {
        self.scores.bytes() + self.order.bytes()
    }

    /// The score of a member.
    pub fn score(&self, member: &[u8]) -> Option<Score> {
        let bytes = self.scores.get(member)?;
        Some(Score::of_bytes(bytes.try_into().expect("a score has eight bytes")))
    }

    /// The position of a member.
    pub fn rank(&self, member: &[u8]) -> Option<usize> {
        self.score(member).map(|score| self.order.find(&to_tree_key(score, member)).0.at)
    }

    /// The sorted set with these members, which must be different. Much faster than inserting one after the
    /// other.
    pub fn of_members<'a>(members: impl Iterator<Item = (&'a [u8], Score)>) -> SortedSet {
        SortedSet::try_of_members(members).expect("the members are different")
    }

    /// Like [`SortedSet::of_members`], but `None` if a member is repeated.
    pub fn try_of_members<'a>(members: impl Iterator<Item = (&'a [u8], Score)>) -> Option<SortedSet> {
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
        let scores = Map::of_ordered(elements.map(|((_, member, _), score)| (*member, &score[..])));
        members.sort_unstable();
        let mut order = TreeBuilder::default();
        for (score, member, _) in members {
            let key = to_tree_key(Score::of_bytes(score.to_be_bytes()), member);
            order.push(Element { key: &key, value: &[] });
        }
        Some(SortedSet { scores, order: order.finish() })
    }

    /// Sets the score of a member. Returns the old score.
    pub fn insert(&mut self, member: &[u8], score: Score) -> Option<Score> {
        let old = self.score(member);
        if old == Some(score) {
            return old;
        }
        if let Some(old) = old {
            self.order.remove(self.order.find(&to_tree_key(old, member)).0);
        }
        self.scores.insert(member, &score.to_bytes());
        let key = to_tree_key(score, member);
        self.order.insert(self.order.find(&key).0, Element { key: &key, value: &[] });
        old
    }

    /// Removes a member. Returns its score.
    pub fn remove(&mut self, member: &[u8]) -> Option<Score> {
        let old = self.score(member)?;
        self.scores.remove(member);
        self.order.remove(self.order.find(&to_tree_key(old, member)).0);
        Some(old)
    }

    /// Removes several members. Returns how many of them existed. Faster than removing many one by one.
    pub fn remove_all(&mut self, members: &[&[u8]]) -> usize {
        if let [member] = members {
            return usize::from(self.remove(member).is_some());
        }
        let mut keys = Vec::new();
        self.scores.take_all(members, |member, score| keys.push([score, member].concat()));
        keys.sort_unstable();
        self.order.remove_keys(keys.iter(), |_| ()).count
    }

    /// Removes the members at these positions, which must exist.
    pub fn remove_range(&mut self, positions: Range<usize>) -> Removed {
        let mut scores = Removed::default();
        if positions.len() == self.len() {
            scores = std::mem::take(&mut self.scores).garbage();
        } else if positions.len() <= self.len() / MEMBERS_PER_SEARCH {
            let members = self.order.range(positions.clone()).map(|element| split(element).0);
            self.scores.remove_all(&members.collect::<Vec<_>>());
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

    /// The members at these positions, with their scores.
    pub fn range(&self, positions: Range<usize>) -> impl ExactSizeIterator<Item = (&[u8], Score)> {
        self.order.range(positions).map(split)
    }

    /// The positions of members whose score is within these bounds.
    pub fn positions_by_score(&self, from: Bound<Score>, to: Bound<Score>) -> Range<usize> {
        // A key in the tree begins with the bytes of its score. So the members with a score are between its
        // bytes and the next higher number.
        let at = |score: Score| self.order.find(&score.to_bytes()).0.at;
        let after = |score: Score| match u64::from_be_bytes(score.to_bytes()).checked_add(1) {
            Some(next) => self.order.find(&next.to_be_bytes()).0.at,
            None => self.len(),
        };
        let start = match from {
            Bound::Included(score) => at(score),
            Bound::Excluded(score) => after(score),
            Bound::Unbounded => 0,
        };
        let end = match to {
            Bound::Included(score) => after(score),
            Bound::Excluded(score) => at(score),
            Bound::Unbounded => self.len(),
        };
        start..end.max(start)
    }

    /// The positions of members whose name is within these bounds, if all members have the same score.
    pub fn positions_by_name(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Range<usize> {
        let Some((_, score)) = self.range(0..1).next() else { return 0..0 };
        let at = |name: &[u8], is_after: bool| {
            let (place, found) = self.order.find(&to_tree_key(score, name));
            place.at + usize::from(is_after && found.is_some())
        };
        let start = match from {
            Bound::Included(name) => at(name, false),
            Bound::Excluded(name) => at(name, true),
            Bound::Unbounded => 0,
        };
        let end = match to {
            Bound::Included(name) => at(name, true),
            Bound::Excluded(name) => at(name, false),
            Bound::Unbounded => self.len(),
        };
        start..end.max(start)
    }

    /// The members from a hash on, each with its hash and score, in the order of ZSCAN.
    pub fn iter_from(&self, hash: u32) -> impl Iterator<Item = (u32, &[u8], Score)> {
        self.scores.iter_from(hash).map(|(hash, member, score)| {
            (hash, member, Score::of_bytes(score.try_into().expect("a score has eight bytes")))
        })
    }

    pub(super) fn digest(&self) -> u64 {
        self.scores.digest()
    }

    /// See [`Object::garbage`](super::Object::garbage).
    pub(super) fn garbage(&self) -> Removed {
        let mut garbage = self.scores.garbage();
        garbage.append(self.order.garbage());
        garbage
    }

    /// For a snapshot: the whole leaf of `scores` that contains position `at`, and the position after the
    /// leaf. These positions are not ranks. `order` is not saved, because `of_leaves` builds it again.
    pub(super) fn packed_at(&self, at: usize) -> (Cow<'_, [u8]>, usize) {
        self.scores.packed_at(at)
    }

    /// Restores a sorted set from the leaves of `scores` in a snapshot. `None` if they are not valid.
    pub(super) fn of_leaves(leaves: Vec<Packed>) -> Option<SortedSet> {
        let scores = Map::of_leaves(leaves)?;
        let mut keys = Vec::with_capacity(scores.len());
        for (member, bytes) in scores.iter() {
            let score = Score::decode(bytes.try_into().ok()?)?;
            keys.push(to_tree_key(score, member));
        }
        keys.sort_unstable();
        let mut order = TreeBuilder::default();
        keys.iter().for_each(|key| order.push(Element { key, value: &[] }));
        Some(SortedSet { scores, order: order.finish() })
    }
}

impl PartialEq for SortedSet {
    fn eq(&self, other: &SortedSet) -> bool {
        self.scores == other.scores
    }
}

impl Eq for SortedSet {}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::*;

    #[test]
    fn building_a_set_is_like_inserting_each_member() {
        for seed in 0..40 {
            let (mut prng, mut inserted) = (Prng::new(seed), SortedSet::default());
            let length = prng.place(if seed % 2 == 0 { 30 } else { 4_000 });
            let names: Vec<String> = (0..length).map(|number| number.to_string()).collect();
            let members = names
                .iter()
                .map(|name| (name.as_bytes(), Score::new(prng.below(50) as f64 - 9.0).expect("a number")));
            let members: Vec<(&[u8], Score)> = members.collect();
            for (member, score) in &members {
                inserted.insert(member, *score);
            }
            let built = SortedSet::of_members(members.into_iter());
            assert_eq!(
                (&built, built.digest(), built.bytes()),
                (&inserted, inserted.digest(), inserted.bytes())
            );
            assert!(built.range(0..length).eq(inserted.range(0..length)), "seed {seed}");
        }
    }

    /// Releases up to 0.2.0 remove members one by one. A cluster can have nodes of both releases, so the
    /// result must be the same, with its digest and its size.
    #[test]
    fn removing_many_members_is_like_removing_each() {
        for seed in 0..40 {
            let (mut prng, mut set) = (Prng::new(seed), SortedSet::default());
            let length = prng.place(if seed % 2 == 0 { 30 } else { 4_000 }) + 1;
            for number in 0..length {
                let score = Score::new(prng.below(50) as f64 - 9.0).expect("a number");
                set.insert(number.to_string().as_bytes(), score);
            }
            let start = prng.place(length);
            let count = match seed % 3 {
                0 => prng.place(9),
                1 => length,
                _ => prng.place(length),
            };
            let positions = start..length.min(start + count);
            let mut expected = set.clone();
            let members: Vec<Vec<u8>> = set.range(positions.clone()).map(|(name, _)| name.to_vec()).collect();
            members.iter().for_each(|member| assert!(expected.remove(member).is_some()));

            let mut by_name = set.clone();
            // Repeated and missing members do not count.
            let names = members.iter().chain(members.first()).map(Vec::as_slice);
            let names: Vec<&[u8]> = names.chain([&b"missing"[..]]).collect();
            assert_eq!(by_name.remove_all(&names), members.len());
            assert_eq!(set.remove_range(positions).count, members.len());
            for result in [set, by_name] {
                assert!(result.range(0..length).eq(expected.range(0..length)));
                assert_eq!(result, expected);
                assert_eq!((result.digest(), result.bytes()), (expected.digest(), expected.bytes()));
            }
        }
    }
}
