//! Copies large collections by their edits. So a long queue that keeps changing is not sent again as a whole
//! while its slot is sealed, and the receiver builds it in small steps.

use std::collections::BTreeMap;

use quorate_base::limits::STREAM_PATCH_BYTES_MAX;
use quorate_base::lower_limits;
use serde::{Deserialize, Serialize};

use crate::keys::entry::{EntryRef, Revision};
use crate::keys::key::{Key, KeyRef};
use crate::keys::keyspace::{Expiry, Keyspace};
use crate::object::{
    Collection, Edit, Editable, Edits, ExpiringHash, Hash, LISTED_MAX, List, Object, ObjectType, Set,
    SortedSet, Stream,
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
    pub(super) is_first: bool,
    /// The edits, in order.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub edits: Vec<Edit>,
    /// With the last edits: the digest of the result.
    digest: Option<u64>,
    /// Only set in the last round. If the copy expired before, later edits could not be applied.
    expires_at: Option<ClusterTime>,
}

/// The large collections of a copy in progress.
#[derive(Debug, Default)]
pub(super) struct Patcher {
    /// What the receiver has of each. They share their memory with the store, except for what has changed.
    sent: BTreeMap<Key, Object>,
    /// The collection that continues in the next part, and the fields for its next patch.
    present: Option<(Edits, Patch)>,
    /// The revision of the collection of the last patch.
    pub(super) revision: Revision,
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
        let old = if self.sent.is_empty() { None } else { self.sent.remove(&key.to_key()) };
        // With edits, it would have no expiry time until the last round, so a cache could not evict it.
        let is_cache_entry = entry.expires_at().is_some()
            && entry
                .collection::<Hash>()
                .or(entry.collection::<Set>())
                .is_some_and(|map| map.len() <= LISTED_MAX);
        if entry.with_value(|value| !value.has_edits() || value.sizes().counted <= bytes_max)
            || is_cache_entry
        {
            return Form::Whole;
        }
        let old = old.filter(|old| old.view().object_type() == entry.object_type());
        let (key, new) = (key.to_key(), entry.to_object());
        self.sent.insert(key.clone(), new.clone());
        let (is_first, edits) = (old.is_none(), Edits::between(old, new));
        if !edits.fit_into(lower_limits::for_work(STREAM_PATCH_BYTES_MAX)) {
            return if is_last { Form::Whole } else { Form::Lasting };
        }
        let patch = Patch {
            key,
            object_type: entry.object_type() as u8,
            is_first,
            edits: Vec::new(),
            digest: None,
            expires_at: entry.expires_at().filter(|_| is_last),
        };
        (self.present, self.revision) = (Some((edits, patch)), entry.revision());
        Form::Edits
    }

    /// The next edits of the present collection, of about this size.
    pub(super) fn next_patch(&mut self, bytes_max: usize) -> Option<Patch> {
        let (remaining, next) = self.present.as_mut()?;
        let (edits, is_complete) = remaining.take(bytes_max);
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

    /// With the last edits: the expiry time that the collection then gets.
    pub(super) fn final_expiry(&self) -> Option<Option<ClusterTime>> {
        self.digest.map(|_| self.expires_at)
    }

    /// Applies the edits. `None` if they do not fit the key. `convert` converts times to the clock of the
    /// receiver.
    pub(super) fn apply(
        &self,
        space: &mut Keyspace,
        convert: impl Fn(ClusterTime) -> ClusterTime,
    ) -> Option<()> {
        if self.is_first {
            space.take(&self.key);
        }
        let object_type = ObjectType::ALL.into_iter().find(|it| *it as u8 == self.object_type)?;
        let found = space.peek(&self.key);
        found.is_none_or(|entry| entry.object_type() == object_type).then_some(())?;
        match object_type {
            ObjectType::List => self.edit::<List>(space)?,
            ObjectType::Hash => self.edit::<Hash>(space)?,
            ObjectType::Set => self.edit::<Set>(space)?,
            ObjectType::SortedSet => self.edit::<SortedSet>(space)?,
            ObjectType::ExpiringHash => {
                let edit =
                    |hash: &mut ExpiringHash| self.edits.iter().try_for_each(|it| hash.apply(it, &convert));
                space.change(&self.key, edit).ok()??;
            }
            ObjectType::Stream => {
                let edited = found
                    .and_then(EntryRef::collection::<Stream>)
                    .unwrap_or(&Stream::default())
                    .with_edits(&self.edits)?;
                space.put(self.key.clone(), edited.into_object(), Expiry::Never);
            }
            ObjectType::String | ObjectType::Json => return None,
        }
        // Fields have other expiry times here, and may be gone already.
        if let Some(digest) = self.digest.filter(|_| object_type != ObjectType::ExpiringHash) {
            (space.peek(&self.key)?.with_value(|value| value.collection_digest()) == digest).then_some(())?;
        }
        Some(())
    }

    fn edit<T: Collection + Editable>(&self, space: &mut Keyspace) -> Option<()> {
        space.change(&self.key, |it: &mut T| self.edits.iter().try_for_each(|edit| it.apply(edit))).ok()?
    }
}

#[cfg(test)]
mod tests;
