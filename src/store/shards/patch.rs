//! Copies large collections by their edits. So a long queue that keeps changing is not sent again as a whole
//! while its slot is sealed, and the receiver builds it in small steps.

use std::collections::BTreeMap;

use quorate_base::limits::STREAM_PATCH_BYTES_MAX;
use serde::{Deserialize, Serialize};

use crate::entry::EntryRef;
use crate::key::{Key, KeyRef};
use crate::keyspace::{Expiry, Keyspace};
use crate::object::{
    Collection, Edit, Editable, Edits, Hash, List, Object, ObjectRef, ObjectType, Set, SortedSet,
};
use crate::types::ClusterTime;

/// Some edits of a collection.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Patch {
    /// Its key.
    pub key: Key,
    /// Its type, as in snapshots.
    object_type: u8,
    /// Whether they begin with an empty collection, instead of the one that the receiver has.
    is_first: bool,
    /// The edits, in order.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub edits: Vec<Edit>,
    /// With the last edits: the digest of the result.
    digest: Option<u64>,
    /// Only set in the last round. If the copy expired before, later edits could not be applied.
    pub(super) expires_at: Option<ClusterTime>,
}

/// The large collections of a copy in progress.
#[derive(Debug, Default)]
pub(super) struct Patcher {
    /// What the receiver has of each. They share their memory with the store, except for what has changed.
    sent: BTreeMap<Key, Object>,
    /// The collection that continues in the next part, and the fields for its next patch.
    present: Option<(Edits, Patch)>,
}

/// How a key is sent.
pub(super) enum Form {
    Whole,
    /// As a whole, but without its expiry time, so that patches can follow.
    Lasting,
    /// [`Patcher::next_patch`] returns its edits.
    Edits,
}

impl Patcher {
    /// The keys whose expiry time the last round has to send.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.sent.keys()
    }

    /// Whether a collection continues in the next part.
    pub(super) fn is_busy(&self) -> bool {
        self.present.is_some()
    }

    pub(super) fn forget(&mut self, key: &Key) {
        self.sent.remove(key);
    }

    /// Decides how a key is sent. Values up to `bytes_max` are always sent as a whole.
    pub(super) fn begin(
        &mut self,
        key: KeyRef<'_>,
        entry: EntryRef<'_>,
        bytes_max: usize,
        is_last: bool,
    ) -> Form {
        let value = entry.value();
        let old = if self.sent.is_empty() { None } else { self.sent.remove(&key.to_key()) };
        if !value.has_edits() || value.sizes().counted <= bytes_max {
            return Form::Whole;
        }
        let old = old.filter(|old| old.view().object_type() == value.object_type());
        let (key, new) = (key.to_key(), value.to_object());
        self.sent.insert(key.clone(), new.clone());
        if let ObjectRef::Stream(_) = value {
            let fits = |old| Edits::between(Some(old), new.clone()).take(STREAM_PATCH_BYTES_MAX).1;
            if !old.clone().is_some_and(fits) {
                return if is_last { Form::Whole } else { Form::Lasting };
            }
        }
        let patch = Patch {
            key,
            object_type: value.object_type() as u8,
            is_first: old.is_none(),
            edits: Vec::new(),
            digest: None,
            expires_at: entry.expires_at().filter(|_| is_last),
        };
        self.present = Some((Edits::between(old, new), patch));
        Form::Edits
    }

    /// The next edits of the present collection, of about this size.
    pub(super) fn next_patch(&mut self, bytes_max: usize) -> Option<Patch> {
        let (remaining, next) = self.present.as_mut()?;
        let is_stream = matches!(remaining.new, Object::Stream(_));
        let (edits, is_complete) = remaining.take(if is_stream { STREAM_PATCH_BYTES_MAX } else { bytes_max });
        let digest = is_complete.then(|| remaining.new.view().collection_digest());
        let patch = Patch { edits, digest, ..next.clone() };
        next.is_first = false;
        self.present.take_if(|_| is_complete);
        Some(patch)
    }
}

impl Patch {
    /// Its approximate size when it is encoded, in bytes.
    pub(super) fn bytes(&self) -> usize {
        2 * self.key.memory() + self.edits.iter().map(Edit::bytes).sum::<usize>()
    }

    /// Applies the edits; after the last ones, sets the expiry time. `None` if they do not fit the key.
    pub(super) fn apply(&self, space: &mut Keyspace, expiry: Expiry) -> Option<()> {
        if self.is_first {
            space.take(&self.key);
        }
        let object_type = ObjectType::ALL.into_iter().find(|it| *it as u8 == self.object_type)?;
        let found = space.peek(&self.key).map(EntryRef::value);
        found.is_none_or(|value| value.object_type() == object_type).then_some(())?;
        match (object_type, found) {
            (ObjectType::List, _) => self.edit::<List>(space)?,
            (ObjectType::Hash, _) => self.edit::<Hash>(space)?,
            (ObjectType::Set, _) => self.edit::<Set>(space)?,
            (ObjectType::SortedSet, _) => self.edit::<SortedSet>(space)?,
            (_, Some(ObjectRef::Stream(stream))) => {
                let edited = stream.with_edits(&self.edits)?.into_object();
                space.put(self.key.clone(), edited, Expiry::Never);
            }
            _ => return None,
        }
        if let Some(digest) = self.digest {
            (space.peek(&self.key)?.value().collection_digest() == digest).then_some(())?;
            // This also gives it a new revision if the edits have changed nothing.
            space.set_expiry(self.key.clone(), expiry);
        }
        Some(())
    }

    fn edit<T: Collection + Editable>(&self, space: &mut Keyspace) -> Option<()> {
        space.change(&self.key, |it: &mut T| self.edits.iter().try_for_each(|edit| it.apply(edit))).ok()?
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::*;
    use crate::object::stream::{Excess, StreamId};
    use crate::{ClusterVersion, Score, Stream};

    /// Adds, replaces or removes an element of the collection of each type.
    fn change_all(space: &mut Keyspace, prng: &mut Prng, grows: bool) {
        let (name, number) = (format!("name {}", prng.below(6_000)).into_bytes(), prng.below(1_000));
        let adds = grows || prng.below(2) == 0;
        let list = space.change(&"list".into(), |list: &mut List| {
            let at = [0, list.len().saturating_sub(1), prng.place(list.len().max(1))][prng.place(3)];
            if adds { list.insert(at, &name) } else { list.remove(at) }
        });
        let hash = space.change(&"hash".into(), |hash: &mut Hash| match adds {
            true => hash.insert(&name, &number.to_le_bytes(), ClusterVersion::V6),
            false => hash.remove(&name),
        });
        let set = space.change(&"set".into(), |set: &mut Set| match adds {
            true => set.insert(&name, ClusterVersion::V6),
            false => set.remove(&name),
        });
        let sorted = space.change(&"sorted".into(), |set: &mut SortedSet| match adds {
            true => set.insert(&name, Score::new(number as f64).unwrap()),
            false => set.remove(&name),
        });
        let stream = space.change(&"stream".into(), |stream: &mut Stream| {
            let id = StreamId { milliseconds: stream.totals().last_id.milliseconds + 1, number };
            match prng.below(100) {
                0 => drop(stream.create_group(&name, id, None)),
                1 => drop(stream.trim(Excess::Beyond(stream.len().saturating_sub(9)), true, usize::MAX)),
                _ => stream.add(id, &[b"field", &name]),
            }
        });
        assert!(list.is_ok() && hash.is_ok() && set.is_ok() && sorted.is_ok() && stream.is_ok());
    }

    /// Brings the copy of a key up to date. Returns the size of the patches.
    fn send(patcher: &mut Patcher, key: &Key, from: &Keyspace, to: &mut Keyspace) -> usize {
        let entry = from.peek(key).unwrap();
        if !matches!(patcher.begin(key.view(), entry, 1_000, false), Form::Edits) {
            to.put(key.clone(), entry.to_object(), Expiry::Never);
            return usize::MAX;
        }
        let patches = std::iter::from_fn(|| patcher.next_patch(1_000));
        patches.inspect(|patch| patch.apply(to, Expiry::Never).unwrap()).map(|patch| patch.bytes()).sum()
    }

    #[test]
    fn patches_keep_a_copy_equal_and_are_as_large_as_the_changes() {
        let (mut from, mut to, mut prng) = (Keyspace::default(), Keyspace::default(), Prng::new(1));
        let mut patcher = Patcher::default();
        for (round, changes) in [8_000, 1, 0, 700, 3, 3_000, 1].into_iter().enumerate() {
            (0..changes).for_each(|_| change_all(&mut from, &mut prng, round == 0));
            for key in ["list", "hash", "set", "sorted", "stream"].map(Key::from) {
                let bytes = send(&mut patcher, &key, &from, &mut to);
                assert!(
                    to.peek(&key).unwrap().to_object() == from.peek(&key).unwrap().to_object(),
                    "{key:?}"
                );
                assert!(bytes <= 100 + 8_000 * changes || round == 0, "{key:?} {changes}: {bytes}");
            }
        }
    }

    #[test]
    fn a_patch_for_another_version_is_rejected() {
        let (mut from, mut to, mut prng) = (Keyspace::default(), Keyspace::default(), Prng::new(2));
        let (mut patcher, key) = (Patcher::default(), Key::from("hash"));
        (0..2_000).for_each(|_| change_all(&mut from, &mut prng, true));
        send(&mut patcher, &key, &from, &mut to);
        to.take(&key);
        change_all(&mut from, &mut prng, true);
        patcher.begin(key.view(), from.peek(&key).unwrap(), 1_000, false);
        assert_eq!(patcher.next_patch(1_000).unwrap().apply(&mut to, Expiry::Never), None);
    }
}
