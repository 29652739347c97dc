//! A sorted set in two trees: one ordered by score, and one to find the score of a member.
//!
//! So that a long member is not stored twice, the first tree has only its beginning and its hash, by which
//! it is found in the second one. Members that have the same hash as another one are never abbreviated.

use std::borrow::Cow;
use std::mem;
use std::ops::Range;

use smallvec::SmallVec;

use super::content::Kind;
use super::large_map::{self, HASH_BYTES, LargeMap, join_key};
use super::packed::{Element, Packed, packed_bytes};
use super::score::{SCORE_BYTES, Score, ScoreChange};
use super::tree::{Place, Removed, Tree, TreeBuilder, tree_memory};
use crate::keys::key::Key;
use crate::memory::sizes::Sizes;

/// Searching a member takes about as long as reading this number of members in their order.
const MEMBERS_PER_SEARCH: usize = 32;

/// A longer member is abbreviated, in bytes. Reading it in the order of the scores then needs a search. UUIDs
/// stay whole.
const WHOLE_BYTES_MAX: usize = 40;

/// The length of the beginning of an abbreviated member, in bytes. It decides most comparisons.
const BEGINNING_BYTES: usize = 16;

/// The members of a sorted set that is neither small nor medium.
#[derive(Clone, Debug)]
pub(super) struct LargeSortedSet {
    /// The score of each member, in the order of their hashes.
    pub(super) scores: LargeMap,
    /// The key of an element is the score and the member. The value is empty, or the hash of the member if
    /// that is abbreviated.
    pub(super) order: Tree,
    order_bytes: OrderBytes,
}

/// The size of the elements in [`LargeSortedSet::order`], if no long member were abbreviated, and if all
/// were.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct OrderBytes {
    pub(super) whole: usize,
    pub(super) abbreviated: usize,
}

impl OrderBytes {
    fn of(member: &[u8]) -> OrderBytes {
        let whole = packed_bytes(SCORE_BYTES + member.len(), 0);
        let short = packed_bytes(SCORE_BYTES + BEGINNING_BYTES, HASH_BYTES);
        OrderBytes { whole, abbreviated: if member.len() > WHOLE_BYTES_MAX { short } else { whole } }
    }

    fn add(&mut self, member: &[u8]) {
        let OrderBytes { whole, abbreviated } = OrderBytes::of(member);
        (self.whole, self.abbreviated) = (self.whole + whole, self.abbreviated + abbreviated);
    }

    fn remove(&mut self, member: &[u8]) {
        let OrderBytes { whole, abbreviated } = OrderBytes::of(member);
        (self.whole, self.abbreviated) = (self.whole - whole, self.abbreviated - abbreviated);
    }

    /// The sizes of the tree.
    pub(super) fn sizes(self) -> Sizes {
        let [allocated, real] = [self.whole, self.abbreviated].map(|bytes| tree_memory(bytes, 15));
        Sizes { allocated, ..Sizes::new(self.whole, real) }
    }
}

/// The key of a member in [`LargeSortedSet::order`].
#[inline]
fn to_tree_key(score: Score, member: &[u8]) -> SmallVec<[u8; 64]> {
    join_key(score.to_bytes(), member)
}

/// Calls `store` with the element for [`LargeSortedSet::order`].
fn with_element(score: Score, member: &[u8], is_abbreviated: bool, store: impl FnOnce(Element<'_>)) {
    if is_abbreviated {
        let key = to_tree_key(score, &member[..BEGINNING_BYTES]);
        store(Element { key: &key, value: &Key::hash_of(member).to_be_bytes() });
    } else {
        store(Element { key: &to_tree_key(score, member), value: &[] });
    }
}

/// The member and the score in an element of [`LargeSortedSet::order`].
#[inline]
pub(super) fn split<'a>(scores: &'a LargeMap, element: Element<'a>) -> (&'a [u8], Score) {
    let (score, member) = element.key.split_first_chunk().expect("a score is in front of every member");
    let member = if element.value.is_empty() { member } else { complete(scores, element.value, member) };
    (member, Score::of_bytes(*score))
}

/// The only member with this hash.
fn complete<'a>(scores: &'a LargeMap, hash: &[u8], beginning: &[u8]) -> &'a [u8] {
    let mut key = [0; HASH_BYTES + BEGINNING_BYTES];
    key[..HASH_BYTES].copy_from_slice(hash);
    key[HASH_BYTES..].copy_from_slice(beginning);
    let (_, found) = scores.tree.find_by(&key, |element| element.key[..HASH_BYTES].cmp(hash));
    &found.expect("both trees have the member").key[HASH_BYTES..]
}

/// Like [`split`], but `scores` can change afterwards.
fn split_off<'a>(scores: &LargeMap, element: Element<'a>) -> (Cow<'a, [u8]>, Score) {
    let (member, score) = split(scores, element);
    (if element.value.is_empty() { element.key[SCORE_BYTES..].into() } else { member.to_vec().into() }, score)
}

/// The score in a value of [`LargeSortedSet::scores`].
pub(super) fn to_score(value: &[u8]) -> Score {
    Score::of_bytes(value.try_into().expect("a score has eight bytes"))
}

/// A stored score as a number with the same order. `None` if it is not valid.
fn to_number(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(Score::decode(bytes.try_into().ok()?)?.to_bytes()))
}

/// Divides the order of a set into about equal parts. Sorting all members at once would need nearly as much
/// memory as the set, so a full node could not load it. `None` if a score is not valid.
fn ends_of_parts(scores: &LargeMap) -> Option<Vec<(u64, &[u8])>> {
    const PART_MEMBERS_MIN: usize = 40_000;
    const PARTS_MAX: usize = 10;
    const SAMPLES_PER_PART: usize = 64;
    let parts = (scores.tree.len() / PART_MEMBERS_MIN).min(PARTS_MAX);
    // The order of the hashes makes the first members a random sample.
    let first = scores.iter_from(0).take(parts * SAMPLES_PER_PART);
    let mut sample: Vec<_> =
        first.map(|(_, member, bytes)| Some((to_number(bytes)?, member))).collect::<Option<_>>()?;
    sample.sort_unstable();
    Some(sample.into_iter().step_by(SAMPLES_PER_PART).skip(1).collect())
}

impl LargeSortedSet {
    /// `None` if a member is repeated.
    pub(super) fn of_members<'a>(members: impl Iterator<Item = (&'a [u8], Score)>) -> Option<LargeSortedSet> {
        let mut members: Vec<_> =
            members.map(|(member, score)| (Key::hash_of(member), member, score.to_bytes())).collect();
        members.sort_unstable();
        if members.windows(2).any(|pair| (pair[0].0, pair[0].1) == (pair[1].0, pair[1].1)) {
            return None;
        }
        let elements = members.iter().map(|(_, member, score)| (*member, &score[..]));
        let scores = LargeMap::of_elements(Kind::Scores, elements)?;
        drop(members);
        LargeSortedSet::of_scores(scores)
    }

    /// Restores a sorted set from the leaves of `scores` in a snapshot. `None` if they are not valid.
    pub(super) fn of_leaves(leaves: Vec<Packed>) -> Option<LargeSortedSet> {
        LargeSortedSet::of_scores(LargeMap::of_leaves(Kind::Scores, leaves).filter(LargeMap::is_sorted)?)
    }

    /// `None` if a score is not valid.
    fn of_scores(scores: LargeMap) -> Option<LargeSortedSet> {
        let (mut order, mut order_bytes) = (TreeBuilder::default(), OrderBytes::default());
        let (mut members, mut start) = (Vec::new(), None);
        for end in ends_of_parts(&scores)?.into_iter().map(Some).chain([None]) {
            let (mut all, mut last_hash) = (scores.iter_from(0).peekable(), None);
            while let Some((hash, member, bytes)) = all.next() {
                let is_twin =
                    last_hash.replace(hash) == Some(hash) || all.peek().is_some_and(|it| it.0 == hash);
                let key = (to_number(bytes)?, member);
                if start <= Some(key) && end.is_none_or(|end| key < end) {
                    members.push((key, member.len() > WHOLE_BYTES_MAX && !is_twin));
                }
            }
            members.sort_unstable();
            for ((score, member), is_abbreviated) in members.drain(..) {
                order_bytes.add(member);
                let score = Score::of_bytes(score.to_be_bytes());
                with_element(score, member, is_abbreviated, |new| order.push(new));
            }
            start = end;
        }
        Some(LargeSortedSet { scores, order: order.finish(), order_bytes })
    }

    pub(super) fn sizes(&self) -> Sizes {
        self.scores.sizes(self.order_bytes.sizes())
    }

    pub(super) fn score(&self, member: &[u8]) -> Option<Score> {
        self.scores.get(member).map(to_score)
    }

    /// The number of members before this one, and whether it exists with this score.
    pub(super) fn position(&self, score: Score, member: &[u8]) -> (usize, bool) {
        let (place, found) = self.find(score, member);
        (place.at, found.is_some())
    }

    /// The number of members with this score or a lower one.
    pub(super) fn position_after(&self, score: Score) -> usize {
        // The highest score is infinity, and a higher number follows its bytes.
        self.order.find(&(u64::from_be_bytes(score.to_bytes()) + 1).to_be_bytes()).0.at
    }

    fn has_long_members(&self) -> bool {
        self.order_bytes.whole != self.order_bytes.abbreviated
    }

    /// The place of a member with this score in `order`, and its element if it exists.
    fn find(&self, score: Score, member: &[u8]) -> (Place, Option<Element<'_>>) {
        let key = to_tree_key(score, member);
        if !self.has_long_members() {
            return self.order.find(&key);
        }
        self.order.find_by(&key, |element| {
            let beginning = element.key.cmp(&key[..key.len().min(element.key.len())]);
            beginning.then_with(|| split(&self.scores, element).0.cmp(member))
        })
    }

    /// Like [`LargeSortedSet::find`], but the place is only good for a change; see [`Tree::seek`].
    fn seek(&self, score: Score, member: &[u8]) -> (Place, Option<Element<'_>>) {
        if self.has_long_members() {
            self.find(score, member)
        } else {
            self.order.seek(&to_tree_key(score, member))
        }
    }

    /// See [`update_score`](super::update_score).
    pub(super) fn update(
        &mut self,
        member: &[u8],
        choose: impl FnOnce(Option<Score>) -> Option<Score>,
    ) -> ScoreChange {
        let key = large_map::to_tree_key(member);
        let (place, found) = self.scores.tree.seek(&key);
        let old = found.map(|element| to_score(element.value));
        let Some(score) = choose(old).filter(|score| old != Some(*score)) else { return ScoreChange::None };

        let is_abbreviated = if let Some(old) = old {
            let (place, element) = self.seek(old, member);
            let was_abbreviated = element.is_some_and(|element| !element.value.is_empty());
            self.order.remove(place);
            was_abbreviated
        } else {
            self.order_bytes.add(member);
            self.has_long_members() && !self.complete_twin(member) && member.len() > WHOLE_BYTES_MAX
        };

        // Only `order` has changed, so the place in `scores` is still valid.
        let new = Element { key: &key, value: &score.to_bytes() };
        self.scores.put(place, new, old.map(Score::to_bytes).as_ref().map(|old| &old[..]));

        let place = self.seek(score, member).0;
        with_element(score, member, is_abbreviated, |new| self.order.insert(place, new));
        if old.is_some() { ScoreChange::Changed } else { ScoreChange::Added }
    }

    /// Must be called before a new member is added. If another one has the same hash, it is not abbreviated
    /// any more. Returns whether there is one.
    fn complete_twin(&mut self, member: &[u8]) -> bool {
        let hash = Key::hash_of(member);
        let Some((_, twin, score)) = self.scores.iter_from(hash).next().filter(|(other, ..)| *other == hash)
        else {
            return false;
        };
        let place = self.find(to_score(score), twin).0;
        with_element(to_score(score), twin, false, |whole| self.order.replace(place, whole));
        true
    }

    /// Removes a member, which has this score.
    pub(super) fn remove(&mut self, member: &[u8], score: Score) {
        self.order.remove(self.seek(score, member).0);
        self.scores.remove(member);
        self.order_bytes.remove(member);
    }

    /// Removes several members. Returns how many of them existed.
    pub(super) fn remove_all(&mut self, members: &[&[u8]]) -> usize {
        if self.has_long_members() {
            let position = |member: &&[u8]| Some(self.position(self.score(member)?, member).0);
            let mut positions: Vec<usize> = members.iter().filter_map(position).collect();
            positions.sort_unstable();
            positions.dedup();
            self.scores.take_all(members, |member, _| self.order_bytes.remove(member));
            return self.order.remove_ranges(positions.into_iter().map(|at| at..at + 1)).count;
        }
        let mut keys = Vec::new();
        self.scores.take_all(members, |member, score| {
            self.order_bytes.remove(member);
            keys.push([score, member].concat());
        });
        keys.sort_unstable();
        self.order.remove_keys(keys.iter(), |_| ()).count
    }

    /// Removes the members at these positions, which must exist.
    pub(super) fn remove_range(&mut self, positions: Range<usize>) -> Removed {
        let LargeSortedSet { scores, order, order_bytes } = self;
        if positions.len() == 1 {
            let (place, element) = order.locate(positions.start);
            let (member, _) = split_off(scores, element);
            scores.remove(&member);
            order_bytes.remove(&member);
            order.remove(place);
            return Removed::of_count(1);
        }
        let mut garbage = Removed::default();
        if positions.len() == order.len() {
            garbage = mem::replace(scores, LargeMap::new(Kind::Scores)).tree.garbage();
            *order_bytes = OrderBytes::default();
        } else if positions.len() <= order.len() / MEMBERS_PER_SEARCH {
            let members: Vec<_> = order.range(positions.clone()).map(|it| split_off(scores, it).0).collect();
            let members: Vec<&[u8]> = members.iter().map(|member| &**member).collect();
            scores.take_all(&members, |member, _| order_bytes.remove(member));
        } else {
            let [first, last] = [positions.start, positions.end - 1].map(|at| {
                let (member, score) = split_off(scores, order.locate(at).1);
                (u64::from_be_bytes(score.to_bytes()), member)
            });
            let removed = (first.0, &*first.1)..=(last.0, &*last.1);
            scores.remove_where(|member, score| {
                let key = (u64::from_be_bytes(score.try_into().expect("a score has eight bytes")), member);
                let is_removed = *removed.start() <= key && key <= *removed.end();
                if is_removed {
                    order_bytes.remove(member);
                }
                is_removed
            });
        }
        let mut removed = order.remove_range(positions);
        removed.append(garbage);
        removed
    }

    /// See [`ObjectRef::garbage`](super::ObjectRef::garbage).
    pub(super) fn garbage(&self) -> Removed {
        let mut garbage = self.order.garbage();
        garbage.append(self.scores.tree.garbage());
        garbage
    }
}
