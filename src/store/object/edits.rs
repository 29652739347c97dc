//! The edits that turn one version of a large collection into another one, for a copy in another shard.
//!
//! Finding and applying them takes time in proportion to what has changed, and can be done in steps. Only
//! the edits of a stream must be applied at once, because it is not valid in between.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::large_map::HASH_BYTES;
use super::packed::Element;
use super::stream::Totals;
use super::tree::{Difference, Replacement, Tree};
use super::{Hash, List, Object, ObjectRef, Score, Set, SortedSet};
use crate::bytes::Bytes;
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
}

/// The edits between two versions of a collection that were not taken yet.
#[derive(Debug)]
pub(crate) struct Edits {
    /// `None` stands for an empty collection.
    old: Option<Object>,
    pub(crate) new: Object,
    /// Of a sorted tree: where the comparison continues.
    positions: (usize, usize),
    /// Of a list: what remains.
    replacements: VecDeque<Replacement>,
}

impl ObjectRef<'_> {
    /// Whether [`Edits`] can lead to this value, and begin with it. A stream cannot begin empty.
    pub(crate) fn has_edits(self) -> bool {
        matches!(self, ObjectRef::List(_) | ObjectRef::Stream(_)) || sorted_tree(self).is_some()
    }
}

/// The tree of a collection whose order follows from its names.
fn sorted_tree(value: ObjectRef<'_>) -> Option<&Tree> {
    match value {
        ObjectRef::Hash(map) | ObjectRef::Set(map) => map.long_tree(),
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
        Edits { old, new, positions: (0, 0), replacements: replacements.into() }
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
        let is_complete = match (&self.old, &self.new) {
            (_, Object::List(list)) => replace(list, &mut self.replacements, add),
            (Some(Object::Stream(old)), Object::Stream(new)) => {
                let ([old_blocks, old_records], [blocks, records]) = (old.trees(), new.trees());
                add(Edit::Totals(*new.totals()));
                Tree::compare((old_blocks, blocks), &mut (0, 0), |difference| {
                    let (key, value) = to_change(&difference, 0);
                    add(Edit::Element(key, value))
                }) && Tree::compare((old_records, records), &mut (0, 0), |difference| {
                    let (key, value) = to_change(&difference, 0);
                    add(Edit::Record(key, value))
                })
            }
            (old, new) => {
                let empty = Tree::default();
                let old = old.as_ref().and_then(|old| sorted_tree(old.view())).unwrap_or(&empty);
                let new = sorted_tree(new.view()).unwrap_or(&empty);
                Tree::compare((old, new), &mut self.positions, |difference| {
                    let (name, value) = to_change(&difference, HASH_BYTES);
                    add(Edit::Element(name, value))
                })
            }
        };
        (edits, is_complete)
    }
}

/// Passes edits of a list to `add` until that returns `false`. Returns whether none is left.
fn replace(list: &List, replacements: &mut VecDeque<Replacement>, mut add: impl FnMut(Edit) -> bool) -> bool {
    let mut has_room = true;
    while has_room && let Some((removed, added)) = replacements.front_mut() {
        if *removed > 0 {
            has_room = add(Edit::Cut(added.start, std::mem::take(removed)));
        }
        let mut values = list.range(added.clone());
        while has_room && let Some(value) = values.next() {
            has_room = add(Edit::Insert(added.start, value.into()));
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
            Edit::Element(field, Some(value)) => self.insert(field, value, ClusterVersion::V6),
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
