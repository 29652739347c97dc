//! The search indexes of database 0.
//!
//! Only their definitions are state. Their content follows from the stored entries, including expired ones,
//! through [`Keyspace::update_indexes`]. So it is equal on all nodes, and counts for the size of the keys.
//!
//! An index for many keys is built by several log entries, and is invisible until the last one. Meanwhile it
//! follows the changes of the keys that it has reached.
//!
//! # Known limitations
//!
//! * SWAPDB builds all indexes at once. So does the undo of a transaction or a script that has created or
//!   dropped one, or has flushed or swapped database 0.

use std::ops::Bound;
use std::sync::Arc;

use quorate_base::codec::{self, DecodeError};
use quorate_search::limits::INDEXES_MAX;
use quorate_search::{Content, Definition, Source};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::Keyspace;
use crate::memory::sizes::Sizes;
use crate::{Bytes, ClusterTime, Databases, Document, EntryRef, Hash, Key, MapRef};

/// An unfinished index is dropped if no log entry continues it for this long, in milliseconds.
const BUILD_TIMEOUT: u64 = 30_000;

/// The steps to visit a key while an index is built.
const KEY_STEPS: usize = 10;

/// The indexes of a keyspace.
#[derive(Clone, Debug, Default)]
pub(crate) struct Indexes {
    /// In the order in which they were begun. Only unfinished ones can have the same name.
    all: Vec<Index>,
    /// The indexes before the present script or transaction, once it has changed them.
    before_attempt: Option<Vec<IndexState>>,
    /// See [`steps`](crate::indexes::steps).
    steps: usize,
    /// By how many bytes they may still grow; see [`within`](crate::indexes::within).
    growth_limit: Option<usize>,
    /// The keys that some indexes lack, because these did not fit.
    left_out: Vec<Key>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Index {
    content: Content,
    /// `None` once it is complete.
    build: Option<Build>,
}

/// How far an index is built.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Build {
    /// It has the keys up to this one.
    last: Option<Key>,
    deadline: ClusterTime,
}

/// An index without its content.
#[derive(Clone, Debug)]
pub(crate) struct IndexState {
    definition: Arc<Definition>,
    build: Option<Build>,
}

/// The result of [`create`](crate::indexes::create).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Creation {
    /// The index is complete.
    Done,
    /// Another call must continue it.
    Unfinished,
    /// Another index has this name.
    Exists,
    /// There are [`INDEXES_MAX`] indexes.
    TooMany,
    /// It does not fit into the room of the log entry.
    TooLarge,
}

/// The complete indexes of a database.
pub fn all(space: &Keyspace) -> impl Iterator<Item = &Content> {
    space.index_list().iter().filter(|index| index.build.is_none()).map(|index| &index.content)
}

/// The complete index with this name.
pub fn find<'a>(space: &'a Keyspace, name: &[u8]) -> Option<&'a Content> {
    all(space).find(|content| content.definition().name() == name)
}

#[inline]
pub(crate) fn count_in(space: &Keyspace) -> usize {
    space.index_list().len()
}

/// How many times the indexes can have a field of a key, including unfinished ones. With `except`, those
/// that also cover this other key are left out.
pub fn count_copies(space: &Keyspace, key: &[u8], except: Option<&[u8]>) -> usize {
    let definitions = space.index_list().iter().map(|index| index.content.definition());
    let covering = definitions.filter(|it| it.covers(key) && except.is_none_or(|other| !it.covers(other)));
    covering.map(|definition| definition.repetitions()).sum()
}

/// Drops a complete index, and with `deletes_keys` the keys that it can find. Returns whether it existed.
pub fn remove(space: &mut Keyspace, name: &[u8], deletes_keys: bool) -> bool {
    let is_named = |index: &Index| index.build.is_none() && index.content.definition().name() == name;
    let Some(position) = space.index_list().iter().position(is_named) else { return false };

    let content = space.take_index(position);
    if deletes_keys {
        for key in content.keys() {
            space.take(&Key::new(key));
        }
    }
    space.garbage.add_index(content);
    space.revision.0 += 1;
    true
}

#[inline]
pub(crate) fn steps_of(space: &Keyspace) -> usize {
    space.indexes.as_ref().map_or(0, |indexes| indexes.steps)
}

/// The value of a field in the hash of each key, even if it has expired. It is empty if the hash lacks the
/// field. The keys must be stored.
pub fn stored_fields<'a>(space: &'a Keyspace, keys: &[&[u8]], name: &[u8]) -> Vec<&'a [u8]> {
    let hashes: Vec<_> = space.entries.get_stored(keys).map(|entry| entry?.collection::<Hash>()).collect();
    MapRef::get_in_each(&hashes, name)
}

/// Whether the indexes of `space` would grow by at most this much if it had the keys of `other`.
pub(crate) fn fit(space: &Keyspace, other: &Keyspace, growth_bytes: usize) -> bool {
    let indexes = space.index_list();
    let freed: usize = indexes.iter().map(|index| index.content.bytes()).sum();
    let mut bytes_left = growth_bytes.saturating_add(freed);

    indexes.iter().all(|index| {
        let mut scratch = Content::new(Arc::clone(index.content.definition()));
        let entries = other.scan(Bound::Unbounded);
        entries.filter(|(key, _)| index.content.definition().covers(key.as_bytes())).all(|(key, entry)| {
            update(&mut scratch, key.as_bytes(), Some(entry));
            let rest = bytes_left.checked_sub(scratch.bytes());
            scratch.update(key.as_bytes(), None);
            rest.inspect(|rest| bytes_left = *rest).is_some()
        })
    })
}

/// Calls `visit` with the stored keys that have expired, and with the hashes that have expired fields.
pub fn visit_expired(space: &Keyspace, visit: &mut dyn FnMut(&[u8])) {
    let hashes = space.field_expirations.iter().map(|(time, key)| (*time, key.view()));
    let has_passed = |(time, _): &(ClusterTime, _)| *time <= space.clock;
    for (_, key) in space.expirations().take_while(has_passed).chain(hashes.take_while(has_passed)) {
        visit(key.as_bytes());
    }
}

pub(crate) fn are_current(spaces: &[Keyspace]) -> bool {
    let mut sizes = Sizes::default();
    for (key, entry) in spaces[0].entries.iter() {
        sizes += entry.sizes(key);
    }
    for index in spaces[0].index_list() {
        sizes += sizes_of(index.bytes());
    }

    spaces[0].index_list().iter().all(|index| *index == spaces[0].built(index.state()))
        && spaces[0].sizes == sizes
        && spaces[1..].iter().all(|space| space.indexes.is_none())
}

/// Gives an index the new entry of a key that it covers. Returns the steps.
fn update(content: &mut Content, key: &[u8], entry: Option<EntryRef<'_>>) -> usize {
    match entry.and_then(EntryRef::collection::<Hash>) {
        Some(hash) => content.update(key, Some(Source::Hash(&|name| hash.get(name)))),
        None => content.update(key, entry.and_then(EntryRef::collection::<Document>).map(Source::Json)),
    }
}

fn sizes_of(bytes: usize) -> Sizes {
    Sizes::new(bytes, bytes)
}

impl Index {
    fn new(IndexState { definition, build }: IndexState) -> Index {
        Index { content: Content::new(definition), build }
    }

    fn state(&self) -> IndexState {
        IndexState { definition: Arc::clone(self.content.definition()), build: self.build.clone() }
    }

    fn bytes(&self) -> usize {
        self.content.definition().bytes() + self.content.bytes()
    }

    fn follows(&self, key: &Key) -> bool {
        self.content.definition().covers(key.as_bytes())
            && self.build.as_ref().is_none_or(|build| build.last.as_ref().is_some_and(|last| key <= last))
    }
}

impl IndexState {
    /// The arguments of `FT.CREATE` and the progress, in the encoding of `codec`.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let arguments: Vec<Bytes> = self.definition.arguments().iter().map(|word| word[..].into()).collect();
        codec::encode(&(arguments, &self.build))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<IndexState, DecodeError> {
        #[derive(Deserialize)]
        struct Encoded(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Bytes>, Option<Build>);

        let Encoded(arguments, build) = codec::decode(bytes)?;
        let words: Vec<&[u8]> = arguments.iter().map(|word| &word[..]).collect();
        Ok(IndexState { definition: Arc::new(Definition::parse(&words).map_err(|_| DecodeError)?), build })
    }

    /// The name of the index, if it is complete.
    pub(crate) fn name(&self) -> Option<&[u8]> {
        self.build.is_none().then(|| self.definition.name())
    }
}

impl Keyspace {
    #[inline]
    fn index_list(&self) -> &[Index] {
        self.indexes.as_ref().map_or(&[], |indexes| &indexes.all)
    }

    /// The memory of a key in all indexes, in bytes.
    pub(super) fn memory_in_indexes(&self, key: &Key) -> usize {
        let following = self.index_list().iter().filter(|index| index.follows(key));
        following.map(|index| index.content.bytes_of(key.as_bytes())).sum()
    }

    /// Must be called after the value of a key was stored, changed or removed.
    #[inline]
    pub(super) fn update_indexes(&mut self, key: &Key) {
        if self.indexes.is_some() {
            self.update_each_index(key);
        }
    }

    #[cold]
    fn update_each_index(&mut self, key: &Key) {
        let Some(Indexes { all, steps, growth_limit, left_out, .. }) = self.indexes.as_deref_mut() else {
            return;
        };
        for index in all {
            *steps = steps.saturating_add(index.content.definition().prefixes.len());
            if !index.follows(key) {
                continue;
            }

            let mut entry = self.entries.get(key);
            if *growth_limit == Some(0) && entry.take().is_some() && left_out.last() != Some(key) {
                left_out.push(key.clone());
            }

            let old_bytes = index.content.bytes();
            *steps = steps.saturating_add(update(&mut index.content, key.as_bytes(), entry));
            let new_bytes = index.content.bytes();
            self.sizes -= sizes_of(old_bytes);
            self.sizes += sizes_of(new_bytes);
            if let Some(left @ 1..) = growth_limit {
                *left = left.saturating_add(old_bytes).saturating_sub(new_bytes);
            }
        }
    }

    /// Sets or removes the limit for the growth of the indexes, in bytes. Returns whether they lack keys.
    pub(crate) fn limit_index_growth(&mut self, bytes: Option<usize>) -> bool {
        let Some(indexes) = &mut self.indexes else { return false };
        indexes.growth_limit = bytes;
        !indexes.left_out.is_empty()
    }

    /// Adds the keys that were left out at the limit. An undo has usually restored them already.
    #[inline]
    pub(crate) fn complete_indexes(&mut self) {
        while let Some(key) = self.indexes.as_mut().and_then(|indexes| indexes.left_out.pop()) {
            self.update_each_index(&key);
        }
    }

    pub(crate) fn create_index(
        &mut self,
        definition: Definition,
        steps_max: usize,
        bytes_max: usize,
    ) -> Creation {
        let is_begun = |index: &Index| index.build.is_some() && **index.content.definition() == definition;
        let position = self.index_list().iter().position(is_begun);
        if find(self, definition.name()).is_some() {
            position.inspect(|position| self.drop_index(*position));
            return Creation::Exists;
        }
        if position.is_none() && self.index_list().len() >= INDEXES_MAX {
            return Creation::TooMany;
        }

        let bytes_max = self.sizes.real.saturating_add(bytes_max);
        let last = position.and_then(|position| self.index_list()[position].build.clone()?.last);
        let mut content = match position {
            Some(position) => self.take_index(position),
            None => Content::new(Arc::new(definition)),
        };
        let bytes_max = bytes_max.saturating_sub(self.sizes.real + content.definition().bytes());

        let mut steps = 0;
        let mut build = None;
        for (key, entry) in self.entries.scan(last.as_ref().map_or(Bound::Unbounded, Bound::Excluded)) {
            steps += KEY_STEPS + content.definition().prefixes.len();
            if content.definition().covers(key.as_bytes()) {
                steps += update(&mut content, key.as_bytes(), Some(entry));
            }
            if steps >= steps_max || content.bytes() >= bytes_max {
                let deadline = ClusterTime(self.clock.0.saturating_add(BUILD_TIMEOUT));
                build = Some(Build { last: Some(key.to_key()), deadline });
                break;
            }
        }

        let indexes = self.indexes.get_or_insert_default();
        indexes.steps = indexes.steps.saturating_add(steps);
        if content.bytes() >= bytes_max {
            self.garbage.add_index(content);
            return Creation::TooLarge;
        }
        let creation = if build.is_some() { Creation::Unfinished } else { Creation::Done };
        self.add_index(Index { content, build });
        self.revision.0 += 1;
        creation
    }

    /// The list of the indexes, after it was saved for an undo.
    fn index_list_mut(&mut self) -> &mut Vec<Index> {
        let indexes = self.indexes.get_or_insert_default();
        if self.old_entries.is_recording() && indexes.before_attempt.is_none() {
            indexes.before_attempt = Some(indexes.all.iter().map(Index::state).collect());
        }
        &mut indexes.all
    }

    fn add_index(&mut self, index: Index) {
        self.sizes += sizes_of(index.bytes());
        self.index_list_mut().push(index);
    }

    fn take_index(&mut self, position: usize) -> Content {
        let index = self.index_list_mut().remove(position);
        self.sizes -= sizes_of(index.bytes());
        index.content
    }

    fn drop_index(&mut self, position: usize) {
        let content = self.take_index(position);
        self.garbage.add_index(content);
    }

    /// Drops all indexes. Their memory is freed in steps.
    pub(super) fn drop_indexes(&mut self) {
        for position in (0..self.index_list().len()).rev() {
            self.drop_index(position);
        }
    }

    /// When the next unfinished index is dropped.
    pub(super) fn build_deadline(&self) -> Option<ClusterTime> {
        self.index_list().iter().filter_map(|index| Some(index.build.as_ref()?.deadline)).min()
    }

    /// Drops the unfinished indexes whose clients have given up.
    #[inline]
    pub(crate) fn drop_abandoned_indexes(&mut self) {
        for position in (0..self.index_list().len()).rev() {
            if self.index_list()[position].build.as_ref().is_some_and(|build| build.deadline <= self.clock) {
                self.drop_index(position);
            }
        }
    }

    /// An index with the present keys.
    fn built(&self, state: IndexState) -> Index {
        let mut index = Index::new(state);
        for (key, entry) in self.entries.scan(Bound::Unbounded) {
            if index.content.definition().covers(key.as_bytes()) && index.follows(&key.to_key()) {
                update(&mut index.content, key.as_bytes(), Some(entry));
            }
        }
        index
    }

    /// Keeps the changes of the indexes in a script or a transaction.
    pub(super) fn forget_old_indexes(&mut self) {
        if let Some(indexes) = &mut self.indexes {
            indexes.before_attempt = None;
        }
    }

    pub(crate) fn index_states(&self) -> Vec<IndexState> {
        self.index_list().iter().map(Index::state).collect()
    }

    /// Adds an index of a snapshot, whose keys follow. `None` if the snapshot is invalid.
    pub(crate) fn restore_index(&mut self, state: IndexState) -> Option<()> {
        let is_new = state.name().is_none_or(|name| find(self, name).is_none());
        let is_valid = is_new && self.entries.len() == 0 && self.index_list().len() < INDEXES_MAX;
        is_valid.then(|| self.add_index(Index::new(state)))
    }

    /// 0 without indexes.
    pub(super) fn digest_of_indexes(&self) -> u64 {
        let digest = |index: &Index| {
            let build = index.build.as_ref().map_or(0, |build| xxh3_64(&codec::encode(build)));
            index.content.definition().digest().wrapping_add(build)
        };
        self.index_list().iter().map(digest).fold(0, u64::wrapping_add)
    }

    pub(super) fn has_same_indexes(&self, other: &Keyspace) -> bool {
        self.index_list() == other.index_list()
    }
}

/// The indexes of database 0 while its keys are replaced. They have no content.
pub(crate) struct Detached {
    states: Vec<IndexState>,
    before_attempt: Option<Vec<IndexState>>,
    steps: usize,
}

impl Databases {
    /// Removes the indexes, and frees their memory at once, because the new ones need it.
    pub(crate) fn detach_indexes(&mut self) -> Option<Detached> {
        let space = &mut self.spaces[0];
        space.indexes.as_ref()?;
        let states = space.index_states();
        space.drop_indexes();
        space.garbage.free_indexes();

        let Indexes { before_attempt, steps, .. } = *space.indexes.take()?;
        Some(Detached { states, before_attempt, steps })
    }

    /// If a script or a transaction has changed the indexes, removes them, and returns the earlier ones.
    pub(crate) fn detach_indexes_for_undo(&mut self) -> Option<Detached> {
        self.spaces[0].indexes.as_ref()?.before_attempt.as_ref()?;
        let Detached { before_attempt, steps, .. } = self.detach_indexes()?;
        Some(Detached { states: before_attempt?, before_attempt: None, steps })
    }

    /// Builds the indexes for the present keys.
    pub(crate) fn attach_indexes(&mut self, detached: Option<Detached>) {
        let Some(Detached { states, before_attempt, mut steps }) = detached else { return };
        let space = &mut self.spaces[0];
        let all: Vec<Index> = states.into_iter().map(|state| space.built(state)).collect();
        for index in &all {
            space.sizes += sizes_of(index.bytes());
            steps = steps.saturating_add(KEY_STEPS * space.entries.len() + index.content.bytes());
        }
        space.indexes = Some(Box::new(Indexes { all, before_attempt, steps, ..Indexes::default() }));
    }
}
