//! The edits that turn one version of a large collection into another one, for a copy in another shard.
//!
//! Finding and applying them takes time in proportion to what has changed, and can be done in steps. Only
//! the edits of consumer groups must be applied at once, because they are not valid in between.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::large_map::HASH_BYTES;
use super::packed::Element;
use super::stream::Totals;
use super::tree::{Difference, Replacement, Tree};
use super::{ExpiringHash, Hash, List, Object, ObjectRef, Score, Set, SortedSet, Stream};
use crate::bytes::Bytes;
use crate::types::ClusterTime;
use crate::version::ClusterVersion;

/// The size of an encoded edit without its names and values, in bytes.
const EDIT_BYTES: usize = 20;

/// A change of a collection.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Edit {
    /// Sets or removes a field, a member with its score, or a block of a stream.
    Element(Bytes, Option<Bytes>),
    /// Inserts a value into a list.
    Insert(usize, Bytes),
    /// Removes this number of values from a list, from this position on.
    Cut(usize, usize),
    /// Sets or removes a record of the consumer groups of a stream.
    Record(Bytes, Option<Bytes>),
    /// Sets the totals of a stream.
    Totals(Totals),
    /// Sets a field and its expiry time. The value is always needed, because the copy of the field may have
    /// expired.
    ExpiringField(Bytes, Bytes, ClusterTime),
}

/// The edits between two versions of a collection that were not taken yet.
#[derive(Debug)]
pub(crate) struct Edits {
    /// `None` stands for an empty collection.
    old: Option<Object>,
    pub(crate) new: Object,
    /// Of a sorted tree: where the comparison continues.
    positions: (usize, usize),
    /// The same for the expiry times of fields.
    time_positions: (usize, usize),
    /// Of a list: what remains.
    replacements: VecDeque<Replacement>,
}

impl ObjectRef<'_> {
    /// Whether [`Edits`] can lead to this value, and begin with it.
    pub(crate) fn has_edits(self) -> bool {
        matches!(self, ObjectRef::List(_)) || sorted_tree(self).is_some()
    }
}

/// The tree of a collection whose order follows from its names or ids.
fn sorted_tree(value: ObjectRef<'_>) -> Option<&Tree> {
    match value {
        ObjectRef::Hash(map) | ObjectRef::Set(map) => map.long_tree(),
        ObjectRef::ExpiringHash(hash) => hash.fields().long_tree(),
        ObjectRef::Stream(stream) => Some(stream.trees()[0]),
        ObjectRef::SortedSet(set) => set.tree_of_scores(),
        _ => None,
    }
}

/// The name after the first `skipped` bytes of the key, and the new value.
fn to_change(difference: &Difference<'_>, skipped: usize) -> (Bytes, Option<Bytes>) {
    match *difference {
        Difference::Put(Element { key, value }) => (key[skipped..].into(), Some(value.into())),
        Difference::Removed(key) => (key[skipped..].into(), None),
    }
}

impl Edit {
    /// Its approximate size when it is encoded, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        EDIT_BYTES
            + match self {
                Edit::Element(key, value) | Edit::Record(key, value) => {
                    key.len() + value.as_ref().map_or(0, |value| value.len())
                }
                Edit::ExpiringField(field, value, _) => field.len() + value.len(),
                Edit::Insert(_, value) => value.len(),
                Edit::Cut(..) | Edit::Totals(_) => 0,
            }
    }
}

impl Edits {
    /// Both versions must have the same type, and [`ObjectRef::has_edits`].
    pub(crate) fn between(old: Option<Object>, new: Object) -> Edits {
        let replacements = match (&old, &new) {
            (Some(Object::List(old)), Object::List(new)) => Tree::replacements(old.tree(), new.tree()),
            (None, Object::List(new)) => vec![(0, 0..new.len())],
            _ => Vec::new(),
        };
        Edits { old, new, positions: (0, 0), time_positions: (0, 0), replacements: replacements.into() }
    }

    /// Whether the edits that must be applied at once have at most this size.
    pub(crate) fn fit_into(&self, bytes_max: usize) -> bool {
        let (Object::Stream(new), mut bytes) = (&self.new, 0) else { return true };
        compare_groups(self.old.as_ref(), new, |edit| {
            bytes += edit.bytes();
            bytes <= bytes_max
        });
        bytes <= bytes_max
    }

    /// Takes the next edits, until they have this size. Returns them, and whether they are the last ones.
    pub(crate) fn take(&mut self, bytes_max: usize) -> (Vec<Edit>, bool) {
        let (mut edits, mut bytes) = (Vec::new(), 0);
        // Returns whether there is room for more.
        let mut add = |edit: Edit| {
            bytes += edit.bytes();
            edits.push(edit);
            bytes < bytes_max
        };
        let empty = Tree::default();
        let [old, new] =
            [self.old.as_ref(), Some(&self.new)].map(|it| it.and_then(|it| sorted_tree(it.view())));
        let trees = (old.unwrap_or(&empty), new.unwrap_or(&empty));
        let is_complete = match &self.new {
            Object::List(list) => replace(list, &mut self.replacements, add),
            Object::ExpiringHash(hash) => {
                Tree::compare(trees, &mut self.positions, |it| add(hash.edit_of(&it.key()[HASH_BYTES..])))
                    && compare_times(self.old.as_ref(), hash, &mut self.time_positions, add)
            }
            new => Tree::compare(trees, &mut self.positions, |difference| {
                let skipped = if matches!(new, Object::Stream(_)) { 0 } else { HASH_BYTES };
                let (name, value) = to_change(&difference, skipped);
                add(Edit::Element(name, value))
            }),
        };
        if let (Object::Stream(stream), true) = (&self.new, is_complete) {
            edits.push(Edit::Totals(*stream.totals()));
            compare_groups(self.old.as_ref(), stream, |edit| {
                edits.push(edit);
                true
            });
        }
        (edits, is_complete)
    }
}

/// Passes the edits of the consumer groups to `add` until that returns `false`.
fn compare_groups(old: Option<&Object>, new: &Stream, mut add: impl FnMut(Edit) -> bool) {
    let old = if let Some(Object::Stream(old)) = old { old } else { &Stream::default() };
    Tree::compare((old.trees()[1], new.trees()[1]), &mut (0, 0), |difference| {
        let (key, value) = to_change(&difference, 0);
        add(Edit::Record(key, value))
    });
}

/// Passes the edits of the fields with another expiry time to `add`, like [`Tree::compare`].
fn compare_times(
    old: Option<&Object>,
    new: &ExpiringHash,
    positions: &mut (usize, usize),
    mut add: impl FnMut(Edit) -> bool,
) -> bool {
    // Without an old version, all fields were just sent.
    let Some(Object::ExpiringHash(old)) = old else { return true };
    let [old_times, times] = [old, new].map(|hash| hash.expirations.view().to_tree_of_scores());
    Tree::compare((&old_times, &times), positions, |it| add(new.edit_of(&it.key()[HASH_BYTES..])))
}

/// Passes edits of a list to `add` until that returns `false`. Returns whether none is left.
fn replace(list: &List, replacements: &mut VecDeque<Replacement>, mut add: impl FnMut(Edit) -> bool) -> bool {
    let mut has_room = true;
    while has_room && let Some((removed, added)) = replacements.front_mut() {
        if *removed > 0 {
            has_room = add(Edit::Cut(added.start, std::mem::take(removed)));
        }
        let mut values = list.view().range(added.clone());
        while has_room && let Some(value) = values.next() {
            has_room = add(Edit::Insert(added.start, (*value).into()));
            added.start += 1;
        }
        replacements.pop_front_if(|(_, added)| added.start == added.end);
    }
    replacements.is_empty()
}

/// A collection to which edits can be applied.
pub(crate) trait Editable {
    /// `None` if the edit does not fit. The collection is still valid then.
    fn apply(&mut self, edit: &Edit) -> Option<()>;
}

impl Editable for List {
    fn apply(&mut self, edit: &Edit) -> Option<()> {
        match *edit {
            Edit::Insert(at, ref value) if at <= self.len() => self.insert(at, value),
            Edit::Cut(at, count) => {
                let end = at.checked_add(count).filter(|end| at < *end && *end <= self.len())?;
                if at == 0 {
                    drop(self.keep(end..self.len()));
                } else if end == self.len() {
                    drop(self.keep(0..at));
                } else {
                    self.remove_all(&(at..end).collect::<Vec<_>>());
                }
            }
            _ => return None,
        }
        Some(())
    }
}

impl Editable for Hash {
    fn apply(&mut self, edit: &Edit) -> Option<()> {
        match edit {
            Edit::Element(field, Some(value)) => Hash::insert(self, field, value, ClusterVersion::V6),
            Edit::Element(field, None) => self.remove(field),
            _ => return None,
        };
        Some(())
    }
}

impl Editable for Set {
    fn apply(&mut self, edit: &Edit) -> Option<()> {
        match edit {
            Edit::Element(member, Some(_)) => self.insert(member, ClusterVersion::V6),
            Edit::Element(member, None) => self.remove(member),
            _ => return None,
        };
        Some(())
    }
}

impl Editable for SortedSet {
    fn apply(&mut self, edit: &Edit) -> Option<()> {
        match edit {
            Edit::Element(member, Some(score)) => {
                self.insert(member, Score::decode((**score).try_into().ok()?)?)
            }
            Edit::Element(member, None) => self.remove(member),
            _ => return None,
        };
        Some(())
    }
}
