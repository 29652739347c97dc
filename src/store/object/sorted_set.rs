//! A sorted set: members with scores, ordered by score and then by name.
//!
//! A small or medium one has its members in this order, each with its score as the value. Its digest and its
//! form in a snapshot are those of a large one.

use std::borrow::Cow;
use std::iter::{Skip, Take};
use std::ops::{Bound, Range};

use super::content::{Content, Delay};
use super::large_map::{HASH_BYTES, LargeMap, counted_bytes, digest, to_tree_key, tree_bytes};
use super::large_sorted_set::{LargeSortedSet, OrderBytes, split, to_score};
use super::map::Form;
use super::medium::{Medium, MediumItem, MediumItems};
use super::packed::{Element, Packed};
use super::score::{SCORE_BYTES, Score, ScoreChange};
use super::small::{Gap, Head, Item, Items, Small, SmallRef, TREE_BYTES_MAX};
use super::tree::{Removed, Tree, TreeRange};
use crate::keys::key::Key;
use crate::memory::sizes::{Sizes, allocated};

/// Members with scores. [`SortedSet::view`] reads them.
#[derive(Clone, Debug)]
pub struct SortedSet(Form<Small, Box<Medium>, Box<LargeSortedSet>>);

/// A [`SortedSet`] for reading.
#[derive(Clone, Copy, Debug)]
pub struct SortedSetRef<'a>(Form<SmallRef<'a>, &'a Medium, &'a LargeSortedSet>);

impl Default for SortedSet {
    fn default() -> SortedSet {
        SortedSet(Form::Small(Small::default()))
    }
}

/// The member and the score in an element of a small set.
fn split_item(item: Item<'_>) -> (&[u8], Score) {
    (item.stored_name, Score::of_short_bytes(item.value))
}

/// The gap before a member of a small set. `None` if it does not exist.
fn gap_before_member<'a>(small: SmallRef<'a>, member: &[u8]) -> Option<Gap<'a>> {
    let wanted = Item::of_text(member, &[])?;
    Some(small.gap_before(|item| item.has_name_of(wanted))).filter(|gap| gap.next.is_some())
}

/// The gap before the first member of a small set that is not lower than this one.
fn gap_for<'a>(small: SmallRef<'a>, score: Score, member: &[u8]) -> Gap<'a> {
    small.gap_before(|item| (Score::of_short_bytes(item.value), item.stored_name) >= (score, member))
}

/// The head of a small set without one of its members.
fn without(head: Head, (member, score): (&[u8], Score)) -> Head {
    Head {
        digest: head.digest.wrapping_sub(digest(&to_tree_key(member), &score.to_bytes())),
        len: head.len - 1,
        tree_bytes: head.tree_bytes - tree_bytes(member, &[0; SCORE_BYTES]),
    }
}

/// Adds a new member to a small set. `None` if the set would not be small any more; then it is not changed.
fn add_to_small(small: &mut Small, member: &[u8], score: Score) -> Option<()> {
    let ((bytes, count), mut head) = (score.to_short_bytes(), small.view().head());
    head.tree_bytes += tree_bytes(member, &bytes);
    let new = Item::of_text(member, &bytes[..count]).filter(|_| head.tree_bytes <= TREE_BYTES_MAX)?;
    head.digest = head.digest.wrapping_add(digest(&to_tree_key(member), &score.to_bytes()));
    head.len += 1;
    small.edit(gap_for(small.view(), score, member).no_bytes(), Some(new), head);
    Some(())
}

/// Removes a member of a small set. Returns its score.
fn remove_from_small(small: &mut Small, member: &[u8]) -> Option<Score> {
    let gap = gap_before_member(small.view(), member)?;
    let (_, score) = split_item(gap.next?);
    small.edit(gap.next_bytes, None, without(small.view().head(), (member, score)));
    Some(score)
}

/// Like [`add_to_small`].
fn add_to_medium(medium: &mut Medium, member: &[u8], score: Score) -> Option<()> {
    medium.content().with(member, &score.to_bytes()).fits_medium().then(|| {
        medium.insert(position_in_medium(medium, score, member), member, &score.to_bytes());
    })
}

/// Like [`remove_from_small`].
fn remove_from_medium(medium: &mut Medium, member: &[u8]) -> Option<Score> {
    let (at, score) = medium.find(member).map(|(at, item)| (at, item.member().1))?;
    medium.remove(at..at + 1);
    Some(score)
}

/// The number of members of a medium set that are lower than this one.
fn position_in_medium(medium: &Medium, score: Score, member: &[u8]) -> usize {
    medium.partition_point(|item| (item.member().1, item.stored_name) < (score, member))
}

/// Passes the present score of a member to `choose`, and sets the score that it returns, if any. A large set
/// looks the member up only once.
///
/// This is not a method, because those of [`SortedSet`] are public in the crate `quorate`.
pub fn update_score(
    set: &mut SortedSet,
    member: &[u8],
    choose: impl FnOnce(Option<Score>) -> Option<Score>,
) -> ScoreChange {
    if let Form::Large(large) = &mut set.0 {
        let change = large.update(member, choose);
        if change != ScoreChange::None {
            set.shrink(1);
        }
        return change;
    }

    let old = set.view().score(member);
    let Some(score) = choose(old).filter(|score| old != Some(*score)) else { return ScoreChange::None };
    set.replace(member, old, score);
    if old.is_some() { ScoreChange::Changed } else { ScoreChange::Added }
}

impl SortedSet {
    /// The sorted set, for reading.
    #[inline]
    pub fn view(&self) -> SortedSetRef<'_> {
        SortedSetRef(match &self.0 {
            Form::Small(small) => Form::Small(small.view()),
            Form::Medium(medium) => Form::Medium(medium),
            Form::Large(large) => Form::Large(large),
        })
    }

    /// The sorted set with these members, which must be different. Much faster than inserting one after the
    /// other.
    pub fn of_members<'a>(members: impl Iterator<Item = (&'a [u8], Score)>) -> SortedSet {
        SortedSet::try_of_members(members).expect("the members are different")
    }

    /// Like [`SortedSet::of_members`], but `None` if a member is repeated.
    pub fn try_of_members<'a>(members: impl Iterator<Item = (&'a [u8], Score)>) -> Option<SortedSet> {
        LargeSortedSet::of_members(members).map(SortedSet::of_large)
    }

    /// Restores a sorted set from the leaves that `packed_at` has returned for a snapshot. `None` if they are
    /// not valid.
    pub(super) fn of_leaves(leaves: Vec<Packed>) -> Option<SortedSet> {
        LargeSortedSet::of_leaves(leaves).map(SortedSet::of_large)
    }

    fn of_large(large: LargeSortedSet) -> SortedSet {
        let mut set = SortedSet(Form::Large(Box::new(large)));
        set.shrink(0);
        set
    }

    /// The trees of a large set, to move them in memory.
    pub(super) fn trees_mut(&mut self) -> Option<(&mut Tree, &mut Tree)> {
        if let Form::Large(large) = &mut self.0 {
            Some((&mut large.scores.tree, &mut large.order))
        } else {
            None
        }
    }

    /// The content and the delay of a set that is not small.
    #[inline]
    fn delay(&mut self) -> Option<(Content, &mut Delay)> {
        match &mut self.0 {
            Form::Small(_) => None,
            Form::Medium(medium) => Some((medium.content(), &mut medium.delay)),
            Form::Large(large) => Some((large.scores.content(), &mut large.scores.delay)),
        }
    }

    /// Counts changed members. Then gives the set its best form, unless it has outgrown that recently.
    fn shrink(&mut self, changes: usize) {
        let Some((content, delay)) = self.delay() else { return };
        if !delay.is_over_after(changes) {
            return;
        }
        let set = self.view();
        if content.small_bytes().is_some() {
            let mut small = Small::default();
            let head = Head { digest: set.digest(), len: content.len, tree_bytes: content.tree_bytes };
            for (member, score) in set.iter() {
                let (bytes, count) = score.to_short_bytes();
                small.push(Item::of_text(member, &bytes[..count]).expect("the name is short"), head);
            }
            self.0 = Form::Small(small);
        } else if matches!(self.0, Form::Large(_)) && content.fits_medium() {
            let members = set.iter().map(|(member, score)| (member, score.to_bytes()));
            self.0 = Form::Medium(Box::new(Medium::new(content, set.digest(), members)));
        }
    }

    /// Sets the score of a member. Returns the old score.
    pub fn insert(&mut self, member: &[u8], score: Score) -> Option<Score> {
        let mut old = None;
        update_score(self, member, |found| {
            old = found;
            Some(score)
        });
        old
    }

    /// Like [`SortedSet::insert`], if the caller has looked up the present score, which must be `old`.
    pub fn replace(&mut self, member: &[u8], old: Option<Score>, score: Score) {
        let added = match &mut self.0 {
            _ if old == Some(score) => return,
            Form::Small(small) => {
                old.and_then(|_| remove_from_small(small, member));
                add_to_small(small, member, score)
            }
            Form::Medium(medium) => {
                old.and_then(|_| remove_from_medium(medium, member));
                add_to_medium(medium, member, score)
            }
            Form::Large(large) => {
                large.update(member, |_| Some(score));
                Some(())
            }
        };
        if added.is_some() {
            return self.shrink(1);
        }
        *self = SortedSet::of_members(self.view().iter().chain([(member, score)]));
        if let Some((content, delay)) = self.delay() {
            *delay = Delay::after_growth(content.len);
        }
    }

    /// Removes a member. Returns its score.
    pub fn remove(&mut self, member: &[u8]) -> Option<Score> {
        let old = match &mut self.0 {
            Form::Small(small) => remove_from_small(small, member),
            Form::Medium(medium) => remove_from_medium(medium, member),
            Form::Large(large) => large.score(member).inspect(|old| large.remove(member, *old)),
        };
        self.shrink(1);
        old
    }

    /// Removes several members. Returns how many of them existed. Faster than removing many one by one.
    pub fn remove_all(&mut self, members: &[&[u8]]) -> usize {
        match &mut self.0 {
            Form::Large(large) if members.len() > 1 => {
                let removed = large.remove_all(members);
                self.shrink(removed);
                removed
            }
            _ => members.iter().filter_map(|member| self.remove(member)).count(),
        }
    }

    /// Removes the members at these positions, which must exist.
    pub fn remove_range(&mut self, positions: Range<usize>) -> Removed {
        let removed = match &mut self.0 {
            _ if positions.is_empty() => Removed::default(),
            Form::Large(large) => large.remove_range(positions),
            Form::Medium(medium) => {
                medium.remove(positions.clone());
                Removed::of_count(positions.len())
            }
            Form::Small(small) => {
                let mut items = small.view().items();
                items.by_ref().take(positions.start).for_each(drop);
                let start = items.offset;
                let head =
                    items.by_ref().take(positions.len()).map(split_item).fold(small.view().head(), without);
                small.edit(start..items.offset, None, head);
                Removed::of_count(positions.len())
            }
        };
        self.shrink(removed.count);
        removed
    }
}

impl<'a> SortedSetRef<'a> {
    #[inline]
    pub(crate) fn of_small(small: SmallRef<'a>) -> SortedSetRef<'a> {
        SortedSetRef(Form::Small(small))
    }

    #[inline]
    pub(crate) fn small(self) -> Option<SmallRef<'a>> {
        if let Form::Small(small) = self.0 { Some(small) } else { None }
    }

    /// The size of the small form, in bytes. `None` if the members do not fit.
    #[inline]
    pub(crate) fn small_bytes(self) -> Option<usize> {
        match self.0 {
            Form::Small(small) => Some(small.0.len()),
            Form::Medium(medium) => medium.content().small_bytes(),
            Form::Large(large) => large.scores.content().small_bytes(),
        }
    }

    /// A copy. That of a large set shares its memory with the original, except for what changes.
    pub(super) fn to_sorted_set(self) -> SortedSet {
        SortedSet(match self.0 {
            Form::Small(small) => Form::Small(small.to_small()),
            Form::Medium(medium) => Form::Medium(Box::new(medium.clone())),
            Form::Large(large) => Form::Large(Box::new(large.clone())),
        })
    }

    /// The number of members.
    #[expect(clippy::len_without_is_empty, reason = "an empty object does not exist")]
    #[inline]
    pub fn len(self) -> usize {
        match self.0 {
            Form::Small(small) => small.head().len,
            Form::Medium(medium) => medium.len(),
            Form::Large(large) => large.order.len(),
        }
    }

    /// The size of the members with their hashes and scores, in bytes.
    pub fn bytes(self) -> usize {
        match self.0 {
            Form::Small(small) => small.head().tree_bytes,
            Form::Medium(medium) => medium.content().tree_bytes,
            Form::Large(large) => large.scores.tree.bytes(),
        }
    }

    /// The sizes of the members. Takes constant time.
    pub(super) fn sizes(self) -> Sizes {
        match self.0 {
            Form::Small(small) => {
                let Head { len, tree_bytes, .. } = small.head();
                let without_hashes = tree_bytes - HASH_BYTES * len;
                let counted = counted_bytes(tree_bytes, || without_hashes) + without_hashes;
                Sizes::new(counted, if len == 0 { 0 } else { allocated(small.0.len()) })
            }
            Form::Medium(medium) => {
                let bytes = medium.content().bytes_without_hashes();
                medium.content().sizes(|| bytes, OrderBytes { whole: bytes, abbreviated: bytes }.sizes())
            }
            Form::Large(large) => large.sizes(),
        }
    }

    /// The score of a member.
    pub fn score(self, member: &[u8]) -> Option<Score> {
        match self.0 {
            Form::Small(small) => gap_before_member(small, member)?.next.map(|item| split_item(item).1),
            Form::Medium(medium) => medium.find(member).map(|(_, item)| item.member().1),
            Form::Large(large) => large.score(member),
        }
    }

    /// The position of a member.
    pub fn rank(self, member: &[u8]) -> Option<usize> {
        match self.0 {
            Form::Small(small) => gap_before_member(small, member).map(|gap| gap.at),
            Form::Medium(medium) => medium.find(member).map(|(at, _)| at),
            Form::Large(large) => large.score(member).map(|score| large.position(score, member).0),
        }
    }

    /// The members at these positions, with their scores.
    pub fn range(self, positions: Range<usize>) -> impl ExactSizeIterator<Item = (&'a [u8], Score)> {
        let len = positions.end.min(self.len()).saturating_sub(positions.start);
        let elements = match self.0 {
            Form::Small(small) => Form::Small(small.items().skip(positions.start).take(len)),
            Form::Medium(medium) => Form::Medium(medium.items_from(positions.start)),
            Form::Large(large) => Form::Large((large.order.range(positions), &large.scores)),
        };
        Members { elements, len }
    }

    /// All members, with their scores.
    pub fn iter(self) -> impl ExactSizeIterator<Item = (&'a [u8], Score)> {
        self.range(0..self.len())
    }

    /// The number of members before this one, and whether it exists with this score.
    fn position(self, score: Score, member: &[u8]) -> (usize, bool) {
        match self.0 {
            Form::Small(small) => {
                let gap = gap_for(small, score, member);
                (gap.at, gap.next.map(split_item) == Some((member, score)))
            }
            Form::Medium(medium) => {
                let at = position_in_medium(medium, score, member);
                (at, medium.get(at).map(MediumItem::member) == Some((member, score)))
            }
            Form::Large(large) => large.position(score, member),
        }
    }

    /// The positions of members whose score is within these bounds.
    pub fn positions_by_score(self, from: Bound<Score>, to: Bound<Score>) -> Range<usize> {
        self.positions(from, to, |score, is_after| match self.0 {
            _ if !is_after => self.position(score, &[]).0,
            Form::Small(small) => small.gap_before(|item| split_item(item).1 > score).at,
            Form::Medium(medium) => medium.partition_point(|item| item.member().1 <= score),
            Form::Large(large) => large.position_after(score),
        })
    }

    /// The positions of members whose name is within these bounds, if all members have the same score.
    pub fn positions_by_name(self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Range<usize> {
        let Some((_, score)) = self.range(0..1).next() else { return 0..0 };
        self.positions(from, to, |name, is_after| {
            let (at, exists) = self.position(score, name);
            at + usize::from(is_after && exists)
        })
    }

    /// The positions between two bounds. `at` returns the position before or after the members at a bound.
    fn positions<T>(self, from: Bound<T>, to: Bound<T>, at: impl Fn(T, bool) -> usize) -> Range<usize> {
        let start = match from {
            Bound::Included(bound) => at(bound, false),
            Bound::Excluded(bound) => at(bound, true),
            Bound::Unbounded => 0,
        };
        let end = match to {
            Bound::Included(bound) => at(bound, true),
            Bound::Excluded(bound) => at(bound, false),
            Bound::Unbounded => self.len(),
        };
        start..end.max(start)
    }

    /// The members from a hash on, in the order of their hashes, each with its hash and score. The hash is
    /// the cursor of ZSCAN.
    pub fn iter_from(self, hash: u32) -> impl Iterator<Item = (u32, &'a [u8], Score)> {
        let (mut few, mut many) = (Vec::new(), None);
        if let Form::Large(large) = self.0 {
            many = Some(large.scores.iter_from(hash));
        } else {
            few.extend(self.iter().map(|(member, score)| (Key::hash_of(member), member, score)));
            few.retain(|(other, ..)| *other >= hash);
            few.sort_unstable_by_key(|(hash, member, _)| (*hash, *member));
        }
        let many = many.into_iter().flatten().map(|(hash, member, score)| (hash, member, to_score(score)));
        few.into_iter().chain(many)
    }

    #[inline]
    pub(super) fn digest(self) -> u64 {
        match self.0 {
            Form::Small(small) => small.head().digest,
            Form::Medium(medium) => medium.digest,
            Form::Large(large) => large.scores.digest,
        }
    }

    /// See [`ObjectRef::garbage`](super::ObjectRef::garbage).
    pub(super) fn garbage(self) -> Removed {
        match self.0 {
            Form::Small(_) | Form::Medium(_) => Removed::default(),
            Form::Large(large) => large.garbage(),
        }
    }

    /// For a snapshot: the whole leaf of the scores that contains position `at`, and the position after the
    /// leaf. These positions are not ranks. A set without a tree counts as one leaf.
    pub(super) fn packed_at(self, at: usize) -> (Cow<'a, [u8]>, usize) {
        if let Form::Large(large) = self.0 {
            return large.scores.tree.packed_at(at);
        }
        let mut bytes = Vec::with_capacity(self.bytes());
        for (_, member, score) in self.iter_from(0) {
            Element { key: &to_tree_key(member), value: &score.to_bytes() }.append_to(&mut bytes);
        }
        (Cow::Owned(bytes), self.len())
    }

    /// Like [`SortedSetRef::tree_of_scores`], but it is built if the set has none.
    pub(super) fn to_tree_of_scores(self) -> Tree {
        let build =
            || LargeSortedSet::of_members(self.iter()).expect("the members are different").scores.tree;
        self.tree_of_scores().map_or_else(build, Tree::clone)
    }

    /// The tree with the score of each member, if the set is large.
    pub(super) fn tree_of_scores(self) -> Option<&'a Tree> {
        if let Form::Large(large) = self.0 { Some(&large.scores.tree) } else { None }
    }
}

/// Iterates over members and scores.
struct Members<'a> {
    elements: Form<Take<Skip<Items<'a>>>, MediumItems<'a>, (TreeRange<'a>, &'a LargeMap)>,
    len: usize,
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a [u8], Score);
    fn next(&mut self) -> Option<Self::Item> {
        self.len = self.len.checked_sub(1)?;
        match &mut self.elements {
            Form::Small(items) => items.next().map(split_item),
            Form::Medium(items) => items.next().map(MediumItem::member),
            Form::Large((order, scores)) => order.next().map(|element| split(scores, element)),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl ExactSizeIterator for Members<'_> {}

impl PartialEq for SortedSet {
    fn eq(&self, other: &SortedSet) -> bool {
        let (one, other) = (self.view(), other.view());
        one.digest() == other.digest() && one.iter().eq(other.iter())
    }
}

impl Eq for SortedSet {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_base::prng::Prng;

    use super::*;

    #[test]
    fn building_a_set_is_like_inserting_each_member() {
        for seed in 0..40 {
            let (mut prng, mut inserted) = (Prng::new(seed), SortedSet::default());
            let length = prng.place(if seed % 2 == 0 { 90 } else { 4_000 });
            let names: Vec<String> = (0..length).map(|number| number.to_string()).collect();
            let members = names
                .iter()
                .map(|name| (name.as_bytes(), Score::new(prng.below(50) as f64 - 9.0).expect("a number")));
            let members: Vec<(&[u8], Score)> = members.collect();
            for (member, score) in &members {
                inserted.insert(member, *score);
            }
            let built = SortedSet::of_members(members.into_iter());
            assert_eq!((&built, built.view().sizes()), (&inserted, inserted.view().sizes()));
            assert!(built.view().range(0..length).eq(inserted.view().range(0..length)), "seed {seed}");
        }
    }

    #[test]
    fn an_update_sees_the_old_score_and_may_leave_it() {
        // A small, a medium and a large set, and one with abbreviated members.
        for (count, width) in [(8, 0), (100, 0), (3_000, 0), (1_000, 70)] {
            let mut prng = Prng::new(count);
            let mut set = SortedSet::default();
            let mut model = BTreeMap::new();
            for _ in 0..4 * count + 200 {
                let member = format!("{:0width$}", prng.below(count)).into_bytes();
                let chosen = Score::new(prng.below(5) as f64).filter(|_| prng.chance(800));
                let old = model.get(&member).copied();

                let change = update_score(&mut set, &member, |found| {
                    assert_eq!(found, old);
                    chosen
                });

                let expected = match (old, chosen) {
                    (None, Some(_)) => ScoreChange::Added,
                    (Some(old), Some(new)) if old != new => ScoreChange::Changed,
                    _ => ScoreChange::None,
                };
                assert_eq!(change, expected);
                model.extend(chosen.map(|score| (member, score)));
            }

            let built = SortedSet::of_members(model.iter().map(|(member, score)| (&**member, *score)));
            assert_eq!((&set, set.view().sizes()), (&built, built.view().sizes()));
        }
    }

    #[test]
    fn a_small_set_behaves_like_a_large_one() {
        let (mut prng, mut set) = (Prng::new(1), SortedSet::default());
        let scores =
            [f64::NEG_INFINITY, -2.5, 0.0, 0.1, 1.0, 1e12, f64::INFINITY].map(|it| Score::new(it).unwrap());
        for _ in 0..2_000 {
            let (member, score) = (prng.below(30).to_string(), scores[prng.place(scores.len())]);
            let (member, old) = (member.as_bytes(), set.view().score(member.as_bytes()));
            assert_eq!(if prng.chance(400) { set.remove(member) } else { set.insert(member, score) }, old);
            let large = LargeSortedSet::of_members(set.view().iter()).unwrap();
            let [small, large] = [set.view(), SortedSetRef(Form::Large(&large))].map(|set| {
                let bounds = [Bound::Included(score), Bound::Excluded(score), Bound::Unbounded];
                let by_score = bounds.map(|from| bounds.map(|to| set.positions_by_score(from, to)));
                let by_name = set.positions_by_name(Bound::Excluded(b"1"), Bound::Included(member));
                let members: (Vec<_>, Vec<_>) = (set.range(1..9).collect(), set.iter_from(1 << 30).collect());
                let saved = (set.len() > 0).then(|| set.packed_at(0));
                (by_score, by_name, members, saved, set.rank(member), set.digest(), set.sizes().counted)
            });
            assert!(set.view().small().is_some());
            assert_eq!(small, large);
        }
    }

    /// Long members with the same beginning, of which some have equal hashes, and short ones between them.
    fn mixed_members() -> Vec<Vec<u8>> {
        let long = |number: u32| format!("{number:070}").into_bytes();
        let mut hashes: Vec<(u32, u32)> = (0..150_000).map(|it| (Key::hash_of(&long(it)), it)).collect();
        hashes.sort_unstable();
        let twins = hashes.windows(2).filter(|pair| pair[0].0 == pair[1].0).flatten();
        let mut members: Vec<Vec<u8>> = twins.map(|(_, number)| long(*number)).collect();
        assert!(!members.is_empty());
        members.extend((0..400).map(|it| match it % 4 {
            0 => format!("{it:0width$}", width = it as usize / 8).into_bytes(),
            1 => format!("{it:<width$}", width = 65 + it as usize / 2).into_bytes(),
            _ => long(it),
        }));
        members.push(vec![b'0'; 16]);
        members
    }

    #[test]
    fn all_forms_and_abbreviated_members_behave_like_a_sorted_list() {
        let (members, mut prng) = (mixed_members(), Prng::new(1));
        let scores = [f64::NEG_INFINITY, -70_000.0, 0.0, 0.1, 3.0, 1e17].map(|it| Score::new(it).unwrap());
        for count in [25, 100, members.len()] {
            let (mut set, mut model) = (SortedSet::default(), Vec::<(&[u8], Score)>::new());
            for step in 0..2_500 {
                let [member, other] = [(); 2].map(|()| &members[prng.place(count)][..]);
                let (score, start) = (scores[prng.place(scores.len())], prng.place(model.len() + 1));
                let old = model.iter().position(|it| it.0 == member).map(|at| model.remove(at).1);
                assert_eq!(set.view().score(member), old);
                let at = model.partition_point(|it| (it.1, it.0) < (score, member));
                match prng.below(100) {
                    0..3 => {
                        set.remove(member);
                        let end = model.len().min(start + [1, 3, 60][prng.place(3)]);
                        assert_eq!(
                            set.remove_range(start.min(end)..end).count,
                            model.drain(start.min(end)..end).count()
                        );
                    }
                    3..9 => {
                        set.remove_all(&[member, other, member]);
                        model.retain(|it| it.0 != other);
                    }
                    9..20 => assert_eq!(set.remove(member), old),
                    _ => {
                        model.insert(at, (member, score));
                        assert_eq!((set.insert(member, score), set.view().rank(member)), (old, Some(at)));
                    }
                }
                if step % 50 == 0 {
                    let large = LargeSortedSet::of_members(model.iter().copied()).unwrap();
                    let expected =
                        model.partition_point(|it| it.1 < score)..model.partition_point(|it| it.1 <= score);
                    let [one, other] = [set.view(), SortedSetRef(Form::Large(&large))].map(|set| {
                        assert!(set.iter().eq(model.iter().copied()));
                        assert_eq!(
                            set.positions_by_score(Bound::Included(score), Bound::Included(score)),
                            expected
                        );
                        (set.digest(), set.sizes(), set.small_bytes().filter(|_| set.len() > 0))
                    });
                    assert_eq!(one, other);
                }
            }
        }
    }

    /// Releases up to 0.2.0 remove members one by one. A cluster can have nodes of both releases, so the
    /// result must be the same, with its digest and its size.
    #[test]
    fn removing_many_members_is_like_removing_each() {
        for seed in 0..40 {
            let (mut prng, mut set) = (Prng::new(seed), SortedSet::default());
            let length = prng.place(if seed % 2 == 0 { 90 } else { 4_000 }) + 1;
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
            let members: Vec<Vec<u8>> =
                set.view().range(positions.clone()).map(|(name, _)| name.to_vec()).collect();
            members.iter().for_each(|member| assert!(expected.remove(member).is_some()));

            let mut by_name = set.clone();
            // Repeated and missing members do not count.
            let names = members.iter().chain(members.first()).map(Vec::as_slice);
            let names: Vec<&[u8]> = names.chain([&b"missing"[..]]).collect();
            assert_eq!(by_name.remove_all(&names), members.len());
            assert_eq!(set.remove_range(positions).count, members.len());
            for result in [set, by_name] {
                assert!(result.view().range(0..length).eq(expected.view().range(0..length)));
                assert_eq!(result, expected);
                assert_eq!(result.view().sizes(), expected.view().sizes());
            }
        }
    }
}
