//! Names with values: the fields of a hash, or the members of a set.
//!
//! The order of the elements is part of the replicated state. A long map has the order of the keys of a
//! store: by a 32-bit hash first, and by the bytes second (see `store::key`). Before cluster version 6, all
//! maps have it. From then on, a new name in a short map becomes the last one, as in Redis.

use std::borrow::Cow;
use std::iter::{Skip, Take};
use std::ops::Range;

use super::content::{Content, Delay, Kind};
use super::large_map::{
    HASH_BYTES, LISTED_BYTES_MAX, LISTED_MAX, LargeMap, counted_bytes, digest, digest_of_place, tag,
    tag_of_name, to_tree_key, tree_bytes,
};
use super::medium::{Medium, MediumItem, MediumItems};
use super::medium_map;
use super::name::{Name, to_integer};
use super::packed::{Element, Packed};
use super::small::{Head, Item, Items, Small, SmallRef, TREE_BYTES_MAX};
use super::tree::{LEAF_BYTES_MAX, Removed, Tree, TreeRange};
use crate::Rule;
use crate::keys::key::Key;
use crate::memory::sizes::{Sizes, allocated};
use crate::version::ClusterVersion;

/// A map from names to values. [`Map::view`] reads it.
#[derive(Clone, Debug)]
pub struct Map(Form<Small, Box<Medium>, Box<LargeMap>>);

/// A [`Map`] for reading. An element is found by its name, or by its position in the order.
#[derive(Clone, Copy, Debug)]
pub struct MapRef<'a>(Form<SmallRef<'a>, &'a Medium, &'a LargeMap>);

/// How a collection is stored.
#[derive(Clone, Copy, Debug)]
pub(super) enum Form<S, M, L> {
    Small(S),
    Medium(M),
    Large(L),
}

impl Default for Map {
    fn default() -> Map {
        Map(Form::Small(Small::default()))
    }
}

fn tag_of(item: Item<'_>) -> u16 {
    tag_of_name(&item.name())
}

impl Map {
    /// The map, for reading.
    #[inline]
    pub fn view(&self) -> MapRef<'_> {
        MapRef(match &self.0 {
            Form::Small(small) => Form::Small(small.view()),
            Form::Medium(medium) => Form::Medium(medium),
            Form::Large(large) => Form::Large(large),
        })
    }

    /// Sets the value of a name. Returns whether the name is new. Its position depends on the version.
    pub(super) fn set(&mut self, name: &[u8], value: &[u8], version: ClusterVersion) -> bool {
        let appends = version.has(Rule::RedisElementOrder);
        let is_new = match &mut self.0 {
            Form::Small(small) => insert_in_small(small, name, value, appends),
            Form::Medium(medium) => medium_map::insert(medium, name, value, appends),
            Form::Large(large) => Some(large.insert(name, value, appends)),
        };
        if let Some(is_new) = is_new {
            self.shrink(1);
            return is_new;
        }
        let mut large = LargeMap::of_elements(Kind::Map, self.view().iter()).expect("the map is valid");
        let is_new = large.insert(name, value, appends);
        *self = Map::of_large(large);
        if let Some((content, delay)) = self.delay() {
            *delay = Delay::after_growth(content.len);
        }
        is_new
    }

    /// Removes a name. Returns whether it existed.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        let existed = match &mut self.0 {
            Form::Small(small) => remove_from_small(small, name).is_some(),
            Form::Medium(medium) => medium_map::remove(medium, name).is_some(),
            Form::Large(large) => large.remove(name),
        };
        self.shrink(1);
        existed
    }

    /// Removes several names. Returns how many of them existed. Faster than removing many one by one.
    pub fn remove_all(&mut self, names: &[&[u8]]) -> usize {
        match &mut self.0 {
            Form::Large(large) if large.is_sorted() && names.len() > 1 => {
                let mut removed = 0;
                large.take_all(names, |_, _| removed += 1);
                self.shrink(removed);
                removed
            }
            _ => names.iter().filter(|name| self.remove(name)).count(),
        }
    }

    /// The tree of a large map, to move it in memory.
    pub(super) fn tree_mut(&mut self) -> Option<&mut Tree> {
        if let Form::Large(large) = &mut self.0 { Some(&mut large.tree) } else { None }
    }

    /// The content and the delay of a map that is not small.
    #[inline]
    fn delay(&mut self) -> Option<(Content, &mut Delay)> {
        match &mut self.0 {
            Form::Small(_) => None,
            Form::Medium(medium) => Some((medium.content(), &mut medium.delay)),
            Form::Large(large) => Some((large.content(), &mut large.delay)),
        }
    }

    /// Counts changed elements. Then gives the map its best form, unless it has outgrown that recently.
    fn shrink(&mut self, changes: usize) {
        let Some((content, delay)) = self.delay() else { return };
        if !delay.is_over_after(changes) {
            return;
        }
        if content.small_bytes().is_some() {
            let (mut small, map) = (Small::default(), self.view());
            let head = Head { digest: map.digest(), len: content.len, tree_bytes: content.tree_bytes };
            for (name, value) in map.iter() {
                small.push(Item::new(&name, value, &mut [0; 8]).expect("the name is short"), head);
            }
            self.0 = Form::Small(small);
        } else if let Form::Large(large) = &self.0
            && content.fits_medium()
        {
            self.0 = Form::Medium(Box::new(medium_map::of_large(large)));
        }
    }

    /// The map that results if these elements are inserted one after the other, but much faster. `None` if a
    /// name is repeated.
    pub fn of_elements<'a>(
        elements: impl Iterator<Item = (&'a [u8], &'a [u8])>,
        version: ClusterVersion,
    ) -> Option<Map> {
        let mut elements: Vec<_> =
            elements.map(|(name, value)| ((Key::hash_of(name), name), value)).collect();
        let bytes = || elements.iter().map(|((_, name), value)| tree_bytes(name, value)).sum::<usize>();
        if !version.has(Rule::RedisElementOrder) || elements.len() > LISTED_MAX || bytes() > LISTED_BYTES_MAX
        {
            elements.sort_unstable_by_key(|(key, _)| *key);
        }
        Map::in_order(elements.into_iter().map(|((_, name), value)| (name, value)))
    }

    /// The map with these elements in this order. `None` if a name is repeated, or if the map is long and the
    /// names are not in the order of their hashes.
    pub(super) fn in_order<'a>(elements: impl Iterator<Item = (impl AsRef<[u8]>, &'a [u8])>) -> Option<Map> {
        LargeMap::of_elements(Kind::Map, elements).map(Map::of_large)
    }

    /// Restores a map from the leaves that `packed_at` has returned for a snapshot. `None` if they are not
    /// valid.
    pub(super) fn of_leaves(leaves: Vec<Packed>) -> Option<Map> {
        LargeMap::of_leaves(Kind::Map, leaves).map(Map::of_large)
    }

    fn of_large(large: LargeMap) -> Map {
        let mut map = Map(Form::Large(Box::new(large)));
        map.shrink(0);
        map
    }
}

/// Like [`Map::set`]. `None` if the map would not be small any more; then it is not changed.
fn insert_in_small(small: &mut Small, name: &[u8], value: &[u8], appends: bool) -> Option<bool> {
    let (mut buffer, mut head) = ([0; 8], small.view().head());
    let new = Item::new(name, value, &mut buffer)?;
    let mut gap = small.view().gap_before(|item| item.has_name_of(new));
    let old = gap.next.map(|old| old.value);
    if old == Some(value) {
        return Some(false);
    }
    head.tree_bytes = head.tree_bytes + tree_bytes(name, value) - old.map_or(0, |old| tree_bytes(name, old));
    if head.tree_bytes > TREE_BYTES_MAX {
        return None;
    }
    let key = to_tree_key(name);
    head.digest = head.digest.wrapping_add(digest(&key, value));
    let (replaced, is_new) = if let Some(old) = old {
        head.digest = head.digest.wrapping_sub(digest(&key, old));
        (gap.next_bytes, false)
    } else {
        if !appends {
            let wanted = (Key::hash_of(name), Name::from(name));
            gap = small.view().gap_before(|item| (Key::hash_of(&item.name()), item.name()) > wanted);
        }
        let place = digest_of_place(gap.previous.map(tag_of), tag(&key), gap.next.map(tag_of));
        (head.digest, head.len) = (head.digest.wrapping_add(place), head.len + 1);
        (gap.no_bytes(), true)
    };
    small.edit(replaced, Some(new), head);
    Some(is_new)
}

/// Removes a name. `None` if it does not exist.
fn remove_from_small(small: &mut Small, name: &[u8]) -> Option<()> {
    let (mut buffer, head) = ([0; 8], small.view().head());
    let wanted = Item::new(name, &[], &mut buffer)?;
    let mut gap = small.view().gap_before(|item| item.has_name_of(wanted));
    let (value, key) = (gap.next?.value, to_tree_key(name));
    let place = digest_of_place(gap.previous.map(tag_of), tag(&key), gap.rest.next().map(tag_of));
    let digest = head.digest.wrapping_sub(digest(&key, value)).wrapping_sub(place);
    let head = Head { digest, len: head.len - 1, tree_bytes: head.tree_bytes - tree_bytes(name, value) };
    small.edit(gap.next_bytes, None, head);
    Some(())
}

impl<'a> MapRef<'a> {
    #[inline]
    pub(crate) fn of_small(small: SmallRef<'a>) -> MapRef<'a> {
        MapRef(Form::Small(small))
    }

    #[inline]
    pub(crate) fn small(self) -> Option<SmallRef<'a>> {
        if let Form::Small(small) = self.0 { Some(small) } else { None }
    }

    /// The size of the small form, in bytes. `None` if the elements do not fit.
    #[inline]
    pub(crate) fn small_bytes(self) -> Option<usize> {
        match self.0 {
            Form::Small(small) => Some(small.0.len()),
            Form::Medium(medium) => medium.content().small_bytes(),
            Form::Large(large) => large.content().small_bytes(),
        }
    }

    /// A copy. That of a large map shares its memory with the original, except for what changes.
    pub fn to_map(self) -> Map {
        Map(match self.0 {
            Form::Small(small) => Form::Small(small.to_small()),
            Form::Medium(medium) => Form::Medium(Box::new(medium.clone())),
            Form::Large(large) => Form::Large(Box::new(large.clone())),
        })
    }

    /// The number of elements.
    #[expect(clippy::len_without_is_empty, reason = "an empty object does not exist")]
    #[inline]
    pub fn len(self) -> usize {
        match self.0 {
            Form::Small(small) => small.head().len,
            Form::Medium(medium) => medium.len(),
            Form::Large(large) => large.tree.len(),
        }
    }

    /// The value of a name.
    pub fn get(self, name: &[u8]) -> Option<&'a [u8]> {
        match self.0 {
            Form::Small(small) => {
                let mut buffer = [0; 8];
                let wanted = Item::new(name, &[], &mut buffer)?;
                small.items().find(|item| item.has_name_of(wanted)).map(|item| item.value)
            }
            Form::Medium(medium) => medium.find(name).map(|(_, item)| item.value),
            Form::Large(large) => large.get(name),
        }
    }

    /// The value of a name in each map; it is empty if it is missing. Faster than [`MapRef::get`] for each,
    /// if the maps are not in the CPU caches.
    pub(crate) fn get_in_each(maps: &[Option<MapRef<'a>>], name: &[u8]) -> Vec<&'a [u8]> {
        let large = maps.iter().filter_map(|map| match map.as_ref()?.0 {
            Form::Large(large) => Some(large),
            Form::Small(_) | Form::Medium(_) => None,
        });
        LargeMap::prefetch(&large.collect::<Vec<_>>());

        let key = to_tree_key(name);
        let get = |map: MapRef<'a>| match map.0 {
            Form::Large(large) => large.get_by_key(&key),
            Form::Small(_) | Form::Medium(_) => map.get(name),
        };
        maps.iter().map(|map| map.and_then(get).unwrap_or_default()).collect()
    }

    /// Whether the name exists.
    pub fn contains(self, name: &[u8]) -> bool {
        self.get(name).is_some()
    }

    /// The elements at these positions.
    pub fn range(self, positions: Range<usize>) -> impl ExactSizeIterator<Item = (Name<'a>, &'a [u8])> {
        let len = positions.end.min(self.len()).saturating_sub(positions.start);
        let elements = match self.0 {
            Form::Small(small) => Form::Small(small.items().skip(positions.start).take(len)),
            Form::Medium(medium) => Form::Medium(medium.items_from(positions.start)),
            Form::Large(large) => Form::Large(large.tree.range(positions)),
        };
        Pairs { elements, len }
    }

    /// All elements.
    pub fn iter(self) -> impl ExactSizeIterator<Item = (Name<'a>, &'a [u8])> {
        self.range(0..self.len())
    }

    /// The names in ascending order, if all are integers and there are at most [`LISTED_MAX`]. Redis returns
    /// the members of such a set in this order.
    pub fn ascending_integers(self) -> Option<Vec<i64>> {
        let mut numbers: Vec<i64> = match self.0 {
            Form::Small(small) => small.items().map(Item::integer).collect::<Option<_>>()?,
            Form::Medium(medium) => medium.items_from(0).map(MediumItem::integer).collect::<Option<_>>()?,
            Form::Large(_) if self.len() > LISTED_MAX => return None,
            Form::Large(_) => self.iter().map(|(name, _)| to_integer(&name)).collect::<Option<_>>()?,
        };
        numbers.sort_unstable();
        Some(numbers)
    }

    /// The elements whose names have this hash or a higher one, in the order of their hashes, each as hash,
    /// name and value. The hash is the cursor of HSCAN and SSCAN.
    pub fn iter_from(self, hash: u32) -> impl Iterator<Item = (u32, Name<'a>, &'a [u8])> {
        let (mut few, mut many) = (Vec::new(), None);
        match self.0 {
            Form::Large(large) if large.is_sorted() => many = Some(large.iter_from(hash)),
            _ => {
                let all = self.iter().map(|(name, value)| (Key::hash_of(&name), name, value));
                few.extend(all.filter(|(other, ..)| *other >= hash));
                few.sort_unstable();
            }
        }
        few.into_iter()
            .chain(many.into_iter().flatten().map(|(hash, name, value)| (hash, name.into(), value)))
    }

    /// The size of the elements with their hashes, in bytes.
    pub fn bytes(self) -> usize {
        match self.0 {
            Form::Small(small) => small.head().tree_bytes,
            Form::Medium(medium) => medium.content().tree_bytes,
            Form::Large(large) => large.tree.bytes(),
        }
    }

    #[inline]
    pub(super) fn digest(self) -> u64 {
        match self.0 {
            Form::Small(small) => small.head().digest,
            Form::Medium(medium) => medium.digest,
            Form::Large(large) => large.digest,
        }
    }

    /// See [`ObjectRef::garbage`](super::ObjectRef::garbage).
    pub(super) fn garbage(self) -> Removed {
        match self.0 {
            Form::Small(_) | Form::Medium(_) => Removed::default(),
            Form::Large(large) => large.tree.garbage(),
        }
    }

    /// The sizes of the elements. Takes constant time.
    #[inline]
    pub(super) fn sizes(self) -> Sizes {
        match self.0 {
            Form::Small(small) => {
                let Head { len, tree_bytes, .. } = small.head();
                let counted = counted_bytes(tree_bytes, || tree_bytes - HASH_BYTES * len);
                Sizes::new(counted, if len == 0 { 0 } else { allocated(small.0.len()) })
            }
            Form::Medium(medium) => {
                medium.content().sizes(|| medium.content().bytes_without_hashes(), Sizes::default())
            }
            Form::Large(large) => large.sizes(Sizes::default()),
        }
    }

    /// The whole leaf that contains position `at`, including the elements before `at`, and the position after
    /// the leaf. Without a tree, a leaf begins at `at`. The elements are packed as a snapshot contains them:
    /// the key of each is the hash and the name.
    pub(super) fn packed_at(self, at: usize) -> (Cow<'a, [u8]>, usize) {
        if let Form::Large(large) = self.0 {
            return large.tree.packed_at(at);
        }
        let (mut bytes, mut next) = (Vec::with_capacity(self.bytes().min(LEAF_BYTES_MAX)), at);
        for (name, value) in self.range(at..self.len()) {
            if next > at && bytes.len() + tree_bytes(&name, value) > LEAF_BYTES_MAX {
                break;
            }
            Element { key: &to_tree_key(&name), value }.append_to(&mut bytes);
            next += 1;
        }
        (Cow::Owned(bytes), next)
    }

    /// The tree, if the map is so long that its order cannot depend on its history.
    pub(super) fn long_tree(self) -> Option<&'a Tree> {
        if let Form::Large(large) = self.0 {
            Some(&large.tree)
                .filter(|it| large.is_sorted() && (it.len() > LISTED_MAX || it.bytes() > LISTED_BYTES_MAX))
        } else {
            None
        }
    }
}

/// Iterates over names and values.
struct Pairs<'a> {
    elements: Form<Take<Skip<Items<'a>>>, MediumItems<'a>, TreeRange<'a>>,
    len: usize,
}

impl<'a> Iterator for Pairs<'a> {
    type Item = (Name<'a>, &'a [u8]);
    fn next(&mut self) -> Option<Self::Item> {
        self.len = self.len.checked_sub(1)?;
        match &mut self.elements {
            Form::Small(items) => items.next().map(|item| (item.name(), item.value)),
            Form::Medium(items) => items.next().map(|item| (item.name(), item.value)),
            Form::Large(tree) => tree.next().map(|element| (element.key[HASH_BYTES..].into(), element.value)),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl ExactSizeIterator for Pairs<'_> {}

impl PartialEq for Map {
    fn eq(&self, other: &Map) -> bool {
        let (one, other) = (self.view(), other.view());
        one.digest() == other.digest() && one.iter().eq(other.iter())
    }
}

impl Eq for Map {}

#[cfg(test)]
mod tests {
    use std::mem::discriminant;

    use quorate_base::prng::Prng;

    use super::super::packed::packed_bytes;
    use super::super::tree::tree_memory;
    use super::*;

    type Model = Vec<(Vec<u8>, Vec<u8>)>;

    /// The map that a node loads from a snapshot.
    fn restored(map: MapRef<'_>) -> Map {
        let (mut leaves, mut next) = (Vec::new(), 0);
        while next < map.len() {
            let (packed, after) = map.packed_at(next);
            leaves.push(Packed::decode(&packed).unwrap());
            next = after;
        }
        Map::of_leaves(leaves).unwrap()
    }

    fn insert(model: &mut Model, name: &[u8], value: &[u8], version: ClusterVersion) -> bool {
        if let Some((_, old)) = model.iter_mut().find(|(other, _)| other == name) {
            *old = value.to_vec();
            return false;
        }
        let is_sorted = model.len() >= 128 && model.is_sorted_by_key(|(name, _)| Key::hash_of(name));
        model.push((name.to_vec(), value.to_vec()));
        if !version.has(Rule::RedisElementOrder) || is_sorted || model.len() > LISTED_MAX {
            model.sort_by_cached_key(|(name, _)| Key::new(name));
        }
        true
    }

    fn check(map: MapRef<'_>, model: &Model) {
        assert_eq!(
            map.iter().map(|(name, value)| (name.to_vec(), value.to_vec())).collect::<Model>(),
            *model
        );
        let mut keys: Vec<Key> = model.iter().map(|(name, _)| Key::new(name)).collect();
        keys.sort();
        let (skipped, from) = (keys.len() / 2, keys.get(keys.len() / 2).map_or(0, Key::hash));
        assert!(map.iter_from(from).map(|(_, name, _)| Key::new(&name)).eq(keys.into_iter().skip(skipped)));
        let bytes =
            |hash| model.iter().map(|(name, value)| packed_bytes(hash + name.len(), value.len())).sum();
        let (with_hashes, without): (usize, usize) = (bytes(HASH_BYTES), bytes(0));
        assert_eq!(map.sizes().counted, if with_hashes <= 512 { without } else { 24 + with_hashes });
    }

    /// One of the two maps is loaded from a snapshot again and again, and version 6 is activated on the way.
    #[test]
    fn the_order_and_the_sizes_do_not_depend_on_how_a_map_was_loaded() {
        let (mut conversions, mut longest) = (0, 0);
        for seed in 0..12 {
            let (mut prng, mut model) = (Prng::new(seed), Model::new());
            let (mut map, mut copy) = (Map::default(), Map::default());
            let (names, activated_at) = ([6, 60, 200, 900][prng.place(4)], prng.place(3) * 300);
            for step in 0..3_000 {
                let version = if step < activated_at { ClusterVersion::V5 } else { ClusterVersion::V6 };
                let name = match prng.below(names) {
                    0 if seed % 2 == 0 => "n".repeat(252),
                    number if number % 3 == 0 => format!("n{number}"),
                    number => (number.cast_signed() - 20).pow(if number < 40 { 13 } else { 1 }).to_string(),
                };
                let (name, was_small) = (name.as_bytes(), map.view().small().is_some());
                if prng.chance(if step < 2_000 { 200 } else { 900 }) {
                    let old = model.iter().position(|(other, _)| other == name).map(|at| model.remove(at));
                    assert_eq!([map.remove(name), copy.remove_all(&[name, name]) == 1], [old.is_some(); 2]);
                } else {
                    let value = vec![b'v'; prng.place(30) * prng.place(if step % 20 == 0 { 30 } else { 2 })];
                    let is_new = insert(&mut model, name, &value, version);
                    assert_eq!([&mut map, &mut copy].map(|map| map.set(name, &value, version)), [is_new; 2]);
                    assert_eq!(map.view().get(name), Some(&value[..]));
                }
                conversions += u32::from(was_small != map.view().small().is_some());
                longest = longest.max(model.len());
                if step % 25 == 0 {
                    copy = restored(copy.view());
                    assert_eq!((&copy, copy.view().sizes()), (&map, map.view().sizes()));
                    check(map.view(), &model);
                }
            }
        }
        assert!(conversions > 50 && longest > LISTED_MAX, "{conversions} {longest}");
    }

    /// The size of a map in cluster version 6.
    fn allocated_in_version_6(large: &LargeMap) -> usize {
        let (bytes, len) = (large.tree.bytes(), large.tree.len());
        let mut small = Small::default();
        let mut push =
            |(name, value)| Item::new(name, value, &mut [0; 8]).map(|item| small.push(item, Head::default()));
        if bytes <= TREE_BYTES_MAX && large.range(0..len).all(|element| push(element).is_some()) {
            return if len == 0 { 0 } else { allocated(small.view().0.len()) };
        }
        64 + if len <= LISTED_MAX { tree_memory(bytes, 10) + 3 * len } else { tree_memory(bytes, 20) }
    }

    #[test]
    fn a_medium_map_behaves_like_a_large_one() {
        let mut medium_steps = 0;
        for seed in 0..8 {
            let (mut prng, mut map, mut large) = (Prng::new(seed), Map::default(), LargeMap::new(Kind::Map));
            let names = if seed % 4 < 2 { 250 } else { 800 };
            for step in 0..2_500 {
                let is_new = seed < 4 || step > 500;
                // At first, all names are short integers, and all values are empty.
                let (number, is_varied) = (prng.below(names).cast_signed() - 9, seed % 2 == 1 && step > 300);
                let name = match prng.below(9) {
                    0 if is_varied => format!("n{}", number % 9),
                    1 if is_varied => (number % 60).wrapping_pow(11).to_string(),
                    _ => number.to_string(),
                };
                let value = vec![b'v'; if is_varied { prng.place(2) * prng.place(40) } else { 0 }];
                if prng.chance(if step < 1_700 { 100 } else { 900 }) {
                    assert_eq!(map.remove(name.as_bytes()), large.remove(name.as_bytes()));
                } else {
                    let version = if is_new { ClusterVersion::V6 } else { ClusterVersion::V5 };
                    assert_eq!(
                        map.set(name.as_bytes(), &value, version),
                        large.insert(name.as_bytes(), &value, is_new)
                    );
                }
                let [one, other] = [map.view(), MapRef(Form::Large(&large))];
                assert_eq!(
                    (one.digest(), one.sizes(), one.bytes()),
                    (other.digest(), other.sizes(), other.bytes())
                );
                medium_steps += u32::from(matches!(one.0, Form::Medium(_)));
                if step % 100 == 0 {
                    assert!(
                        one.iter().eq(other.iter()) && one.iter_from(1 << 31).eq(other.iter_from(1 << 31))
                    );
                    assert!(other.iter().all(|(name, value)| one.get(&name) == Some(value)));
                    assert_eq!(one.ascending_integers(), other.ascending_integers());
                    assert_eq!(one.sizes().allocated, allocated_in_version_6(&large));
                }
            }
        }
        assert!(medium_steps > 10_000, "{medium_steps}");
    }

    #[test]
    fn a_map_at_a_limit_is_rarely_converted_and_shrinks_later() {
        let long = [7; 2_000];
        for (len, value) in [(111, &[][..]), (512, &[]), (20, &long), (300, &long)] {
            let (mut map, mut conversions) = (Map::default(), 0);
            (100..100 + len).for_each(|name| assert!(map.insert(name.to_string().as_bytes(), b"")));
            let best = discriminant(&map.0);
            for step in 0..1_000 {
                let before = discriminant(&map.0);
                assert!(if step % 2 == 0 { map.insert(b"999", value) } else { map.remove(b"999") });
                conversions += u32::from(before != discriminant(&map.0));
            }
            assert!((2..70).contains(&conversions), "{len}: {conversions}");
            (0..100).for_each(|_| assert!(!map.insert(b"100", b"")));
            assert_eq!(discriminant(&map.0), best);
        }
    }

    #[test]
    fn the_digest_depends_on_the_order() {
        let digest = |names: [&str; 3]| {
            Map::in_order(names.iter().map(|name| (name, &[][..]))).map(|map| map.view().digest())
        };
        assert_ne!(digest(["a", "b", "c"]), digest(["c", "b", "a"]));
        assert_eq!(digest(["a", "b", "a"]), None);
    }

    #[test]
    fn large_values_end_the_order_of_insertion() {
        let names: Vec<String> = (0..20).map(|number| format!("f{number}")).collect();
        let large = vec![0; LISTED_BYTES_MAX];
        // The first name is new, the second one is replaced.
        for name in ["new", "f3"] {
            let [mut listed, mut sorted] = [Map::default(), Map::default()];
            for (map, version) in [(&mut listed, ClusterVersion::V6), (&mut sorted, ClusterVersion::V5)] {
                names.iter().for_each(|name| assert!(map.set(name.as_bytes(), &[1; 64], version)));
            }
            assert_ne!(listed.view().digest(), sorted.view().digest());
            listed.set(name.as_bytes(), &large, ClusterVersion::V6);
            sorted.set(name.as_bytes(), &large, ClusterVersion::V5);
            assert!(listed.view().iter().eq(sorted.view().iter()), "{name}");
            assert_eq!(listed.view().digest(), sorted.view().digest());
        }
    }
}
