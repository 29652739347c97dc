//! The keys of a database, with an index of expiry times, the revision counter and a digest.
//!
//! All changes use [`Keyspace::put`], [`Keyspace::change`], [`Keyspace::change_string`], [`Keyspace::take`]
//! or [`Keyspace::clear`], which update the index, the counter and the digest. They also pass the old entry
//! to a snapshot in progress (see `snapshot`). The digest is the sum of a hash of each entry, so it can be
//! updated when an entry is added or removed, and does not depend on the order.
//!
//! Expired keys are invisible to callers, even before they are deleted. From cluster version 7 on, so is a
//! hash whose fields have all expired. If only some have, reads leave them out
//! ([`Keyspace::with_hidden_fields`]), and writes first delete those that they name
//! ([`Keyspace::expire_fields`]).

mod copies;
mod flushed;
pub(crate) mod indexes;
mod old_values;

use std::collections::BTreeSet;
use std::mem;
use std::ops::{Bound, Range};
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_base::prng::Prng;
use quorate_wire::resp::hash_slot::hash_slot;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::entry::{Entry, EntryRef, Revision};
use super::extension::{Extension, Load};
use super::key::{Key, KeyRef};
use crate::Rule;
use crate::bytes::Bytes;
use crate::expiry::expirations::Expirations;
use crate::expiry::hash_ends::{HashEnd, HashEnds};
use crate::expiry::paused_expiry::PausedExpiry;
use crate::hash_table::slots::Slot;
use crate::hash_table::table::Table;
use crate::memory::access_times::{AccessTimes, Usage};
use crate::memory::garbage::{FREED_PER_TURN, Garbage};
use crate::memory::sizes::Sizes;
use crate::metadata::settings::Settings;
use crate::notifications::changes::{Change, Changes, Effect};
use crate::object::{Collection, ExpiringHash, ListRef, Object, Removed, WrongType};
use crate::shards::SlotSet;
use crate::snapshot::{Block, Identity, KeySnapshot};
use crate::transactions::deleted::DeletedKeys;
use crate::transactions::recent_deletions::Deletion;
use crate::transactions::undo::{OldEntries, OldEntry};
use crate::types::{ClusterTime, Database, WallOffset};
use crate::version::ClusterVersion;

/// Up to this number of keys, FLUSHALL and FLUSHDB record each deleted key for WATCH.
const SEPARATELY_MARKED_KEYS_MAX: usize = 10_000;

/// Maximum number of strings that are not hashed after a change.
const UNHASHED_MAX: usize = 64;

/// The keys of a database, and the clock that determines which have expired. All databases of a store have
/// the same clock, wall-clock offset and revision counter; see [`Databases`](crate::Databases).
#[derive(Clone, Debug, Default)]
pub struct Keyspace {
    pub(crate) entries: Table,
    /// The keys that expire, by expiry time.
    expirations: Expirations,
    /// The hashes with fields that expire, by the expiry time of the next field.
    field_expirations: BTreeSet<(ClusterTime, Key)>,
    hash_ends: HashEnds,
    clock: ClusterTime,
    /// Cluster time for replies that contain the remaining time, such as that of TTL; see [`Keyspace::now`].
    now: ClusterTime,
    wall_offset: WallOffset,
    /// The version of the cluster, on which some limits depend.
    version: ClusterVersion,
    /// The number of the latest change.
    revision: Revision,
    /// The deleted keys, for WATCH. Empty before version 4 of the cluster, because earlier releases do not
    /// record them.
    pub(crate) deleted: DeletedKeys,
    /// The deletions that [`Databases`](crate::Databases) has not collected yet; `None` if it does not.
    pub(crate) deletions: Option<Vec<Deletion>>,
    /// A copy of the settings of the cluster.
    pub(crate) settings: Settings,
    /// The sum of the digests of all entries, in which those that are not hashed count as 0.
    pub(crate) digest: u64,
    /// Includes the keys of all strings that were not hashed after their last change. The next SETBIT or
    /// APPEND usually comes long before a digest is needed.
    unhashed: BTreeSet<Key>,
    /// The number of random choices since the last log entry.
    choices: Choices,
    /// How often [`Keyspace::get`] has not found a key, and how often it has.
    lookups: [Count; 2],
    /// See [`Keyspace::take_seen_expiry`]; 0 stands for `None`.
    seen_expiry: Count,
    /// How often [`Keyspace::now`] was called.
    time_readings: Count,
    /// The number of keys that were deleted because they had expired.
    expired: u64,
    /// The same for fields of hashes.
    expired_fields: u64,
    /// The sum of the sizes of all entries and search indexes.
    sizes: Sizes,
    /// The memory of deleted entries that is not free yet.
    garbage: Garbage,
    /// When or how often keys were accessed. Only recorded for eviction policies that need it.
    pub(crate) access_times: Option<Box<AccessTimes>>,
    /// The state of a snapshot in progress.
    snapshot: Option<Box<KeySnapshot>>,
    /// The changes since the last call of [`Keyspace::take_changes`], for keyspace notifications and for
    /// clients that cache values.
    changes: Changes,
    /// The entries before a script has changed them, while the script runs.
    pub(crate) old_entries: OldEntries,
    /// The entries at its first flush.
    flushed: Option<Box<flushed::Flushed>>,
    /// All writes, if this is an [`Excerpt`](crate::Excerpt).
    pub(crate) writes: Option<Vec<Write>>,
    /// What another API knows about the keys. `None` until one of its clients has used this database.
    pub(crate) extension: Option<Box<dyn Extension>>,
    /// `None` except in database 0, and until that has an index.
    indexes: Option<Box<indexes::Indexes>>,
    /// See [`Keyspace::is_hidden`].
    pub(crate) hidden: Option<SlotSet>,
    pub(crate) paused_expiry: PausedExpiry,
}

/// A call of [`Keyspace::put`], [`Keyspace::change`], [`Keyspace::take`] or [`Keyspace::notify`].
#[derive(Clone, Debug)]
pub(crate) enum Write {
    Put(Key, Object, Expiry),
    Change(Key, Object),
    Take(Key),
    Event(Key, &'static str),
}

/// A number of random choices. It is atomic, because commands that only read can make random choices, too.
#[derive(Debug, Default)]
struct Choices(AtomicU64);

impl Clone for Choices {
    fn clone(&self) -> Choices {
        Choices(AtomicU64::new(self.0.load(Ordering::Relaxed)))
    }
}

/// A number that functions with a shared reference can increase. Only one thread uses a store, so the
/// addition is not atomic, which would take longer.
#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, number: u64) {
        self.0.store(self.get().wrapping_add(number), Ordering::Relaxed);
    }
}

impl Clone for Count {
    fn clone(&self) -> Count {
        Count(AtomicU64::new(self.get()))
    }
}

/// The expiry time of a key that is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    /// The key does not expire.
    Never,
    /// Keep the existing expiry time, if there is one.
    Keep,
    /// The key expires at this time.
    At(ClusterTime),
}

impl Keyspace {
    /// Cluster time: the timestamp of the latest log entry.
    pub fn clock(&self) -> ClusterTime {
        self.clock
    }

    /// Advances the clock. It never goes back, even if a new leader's clock is behind.
    pub fn advance(&mut self, stamp: ClusterTime) {
        self.clock = self.clock.max(stamp);
        self.now = self.clock;
        self.choices = Choices::default();
    }

    /// Cluster time for replies that contain the remaining time, such as that of TTL. While a log entry is
    /// executed, it is [`Keyspace::clock`]. For a read, it includes the time since the latest log entry.
    pub fn now(&self) -> ClusterTime {
        self.time_readings.add(1);
        self.now
    }

    pub(crate) fn time_readings(&self) -> u64 {
        self.time_readings.get()
    }

    /// Sets the time that `now` returns for the next reads. It does not advance the clock, so no key expires.
    pub(crate) fn set_now(&mut self, now: ClusterTime) {
        self.now = now.max(self.clock);
    }

    /// A generator for a random choice. In a log entry it makes the same choice on every node; two reads of
    /// the same state make different choices.
    ///
    /// Each call changes the next choice. So a command that only reads must not call this for a database
    /// without keys: that database may exist only on some nodes, and only there would the next choice change.
    pub fn random(&self) -> Prng {
        let choice = self.choices.0.fetch_add(1, Ordering::Relaxed);
        let state = [self.revision.0.to_le_bytes(), self.clock.0.to_le_bytes(), choice.to_le_bytes()];
        Prng::new(xxh3_64_with_seed(state.as_flattened(), 0))
    }

    /// The difference between wall clocks and cluster time.
    pub fn wall_offset(&self) -> WallOffset {
        self.wall_offset
    }

    /// Sets the difference between wall clocks and cluster time.
    pub(crate) fn set_wall_offset(&mut self, offset: WallOffset) {
        self.wall_offset = offset;
    }

    /// The maximum length of a value, in bytes.
    pub fn value_bytes_max(&self) -> usize {
        self.version.value_bytes_max()
    }

    /// The version of the cluster.
    pub fn version(&self) -> ClusterVersion {
        self.version
    }

    /// Sets the active version of the cluster.
    pub(crate) fn set_version(&mut self, version: ClusterVersion) {
        self.version = version;
        self.deletions = version.has(Rule::RecentDeletions).then(Vec::new);
    }

    /// The settings of the cluster.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The revision of the latest change.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Continues the numbering of changes from here. `Databases` calls this to keep the revision equal in all
    /// databases.
    pub(crate) fn set_revision(&mut self, revision: Revision) {
        self.revision = revision;
    }

    /// Starts or stops recording changes for [`Keyspace::take_changes`].
    pub(crate) fn record_changes(&mut self, are_wanted: bool) {
        self.changes.are_recorded = are_wanted;
    }

    /// Records a keyspace notification; see [`Change::Event`].
    #[inline]
    pub fn notify(&mut self, key: &Key, event: &'static str) {
        if self.records_events() {
            self.record_event(key, event);
        }
    }

    /// Whether [`Keyspace::notify`] has an effect.
    #[inline]
    pub fn records_events(&self) -> bool {
        self.changes.are_recorded || self.writes.is_some()
    }

    /// Whether keyspace notifications need the names of fields.
    #[inline]
    pub fn records_fields(&self) -> bool {
        self.changes.are_recorded && self.settings.events().names_fields()
    }

    /// Like [`Keyspace::notify`], for an event about these fields of a hash.
    #[inline]
    pub fn notify_fields<F: AsRef<[u8]>>(
        &mut self,
        key: &Key,
        event: &'static str,
        fields: impl IntoIterator<Item = F>,
    ) {
        if self.records_fields() {
            let fields = fields.into_iter().map(|field| field.as_ref().into()).collect();
            self.changes.list.push(Change::Fields(key.clone(), event, fields));
        } else {
            self.notify(key, event);
        }
    }

    #[cold]
    fn record_event(&mut self, key: &Key, event: &'static str) {
        match &mut self.writes {
            Some(writes) => writes.push(Write::Event(key.clone(), event)),
            None => self.changes.list.push(Change::Event(key.clone(), event)),
        }
    }

    /// Returns and removes the changes that were recorded since the last call.
    pub(crate) fn take_changes(&mut self) -> Vec<Change> {
        mem::take(&mut self.changes.list)
    }

    /// The sum of the digests of all entries, of the deleted keys, of the extension, and of the indexes.
    pub(crate) fn digest(&self) -> u64 {
        let extension = self.extension.as_ref().map_or(0, |extension| extension.digest());
        let others = self.deleted.digest().wrapping_add(extension).wrapping_add(self.digest_of_indexes());
        self.digest_of_entries().wrapping_add(others)
    }

    /// The sum of the digests of all entries.
    fn digest_of_entries(&self) -> u64 {
        let missing =
            self.unhashed.iter().filter_map(|key| self.entries.get(key)?.missing_digest(key.view()));
        missing.fold(self.digest, u64::wrapping_add)
    }

    /// Recalculates the sum of the digests of all entries. Builds before release 0.2.0 hash entries
    /// differently, and `as_old_build` is needed to check their snapshots.
    pub(crate) fn sum_digests(&mut self, as_old_build: bool) {
        let digests = self
            .entries
            .iter()
            .map(|(key, entry)| if as_old_build { entry.old_digest(key) } else { entry.digest(key) });
        self.digest = digests.fold(0, u64::wrapping_add);
    }

    /// The number of entries, including expired ones that were not deleted yet.
    pub(crate) fn entries(&self) -> usize {
        self.entries.len()
    }

    /// The memory that all entries use, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.sizes.memory(self.version)
    }

    /// The same, as this cluster version counts it.
    pub(crate) fn memory_in(&self, version: ClusterVersion) -> usize {
        self.sizes.memory(version)
    }

    /// The size of all entries for the steps of scripts, in bytes.
    pub(crate) fn counted_bytes(&self) -> usize {
        self.sizes.counted
    }

    pub(crate) fn longest_string(&self) -> usize {
        self.sizes.longest_string().min(self.value_bytes_max())
    }

    /// The memory that a key uses, including its part of the search indexes, in bytes.
    pub(crate) fn memory_of(&self, key: &Key) -> usize {
        self.entries.get(key).map_or(0, |entry| entry.memory(key, self.version) + self.memory_in_indexes(key))
    }

    /// The keys that expire, beginning at a random time. After the last key, continues with the first one.
    pub(crate) fn expiring_from_random(&self, prng: &mut Prng) -> impl Iterator<Item = KeyRef<'_>> + use<'_> {
        let [first, last] = [self.expirations.first_time(), self.expirations.last_time()]
            .map(|time| time.unwrap_or_default().0);
        let start = ClusterTime(first + prng.below((last - first).max(1)));
        let earlier = self.expirations().take_while(move |(time, _)| *time < start);
        self.expirations.iter_from(start, &self.entries).chain(earlier).map(|(_, key)| key)
    }

    /// The average time until the keys with an expiry time expire, in milliseconds.
    pub(crate) fn average_time_to_live(&self) -> u64 {
        self.expirations.average_time().0.saturating_sub(self.now.0)
    }

    /// The number of fields of hashes that were deleted because they had expired.
    pub(crate) fn expired_fields(&self) -> u64 {
        self.expired_fields
    }

    /// The keys that expire, beginning with the next one.
    pub(crate) fn expirations(&self) -> impl Iterator<Item = (ClusterTime, KeyRef<'_>)> {
        self.expirations.iter_from(ClusterTime(0), &self.entries)
    }

    /// Sets what is recorded about the accesses to keys, and adapts its memory to their number.
    pub(crate) fn track_usage(&mut self, usage: Option<Usage>) {
        if usage != self.access_times.as_ref().map(|times| times.usage) {
            self.access_times = usage.map(|usage| Box::new(AccessTimes::new(self.entries.len(), usage)));
        }
        self.access_times.iter_mut().for_each(|times| times.resize(self.entries.len(), self.clock));
    }

    pub(crate) fn accesses(&self, usage: Usage) -> Option<&AccessTimes> {
        self.access_times.as_deref().filter(|times| times.usage == usage)
    }

    /// How long a key was not accessed, in units of 64 ms. 0 if that is not recorded, or the key is deleted.
    pub fn idle(&self, key: &Key) -> u32 {
        let times = self.accesses(Usage::Recency).filter(|_| self.entries.find(key).is_some());
        times.map_or(0, |times| times.idle(key.hash(), self.clock))
    }

    /// Sets the time from which this node has executed all reads; `None` if others execute some.
    pub(crate) fn see_all_reads(&mut self, since: Option<ClusterTime>) {
        if let Some(times) = &mut self.access_times {
            times.complete_since = since.map(|since| times.complete_since.unwrap_or(since));
        }
    }

    /// For OBJECT IDLETIME: a time in which the key has certainly not been accessed on any node, in seconds.
    /// It differs between nodes.
    pub fn idle_seconds(&self, key: &Key) -> u64 {
        let times = self.accesses(Usage::Recency);
        times.map_or(0, |times| times.certain_idle_milliseconds(key.hash(), self.now) / 1_000)
    }

    /// How often a key is accessed, as OBJECT FREQ returns it. `None` if that is not recorded. It differs
    /// between nodes.
    pub fn frequency(&self, key: &Key) -> Option<u8> {
        self.accesses(Usage::Frequency).map(|times| times.frequency(key.hash(), self.clock))
    }

    /// Like [`Keyspace::get`], but does not count as an access.
    pub fn peek(&self, key: &Key) -> Option<EntryRef<'_>> {
        self.entries.get(key).filter(|entry| self.is_live(*entry))
    }

    /// Whether a stored entry exists for commands.
    #[inline]
    pub fn is_live(&self, entry: EntryRef<'_>) -> bool {
        if let Some(time) = entry.expires_at() {
            if time <= self.clock {
                return false;
            }
            self.see_expiry(time);
        }
        self.field_expirations.is_empty() || self.has_live_fields(entry)
    }

    #[inline(never)]
    fn has_live_fields(&self, entry: EntryRef<'_>) -> bool {
        let Some(next) = entry.next_field_expiry() else { return true };
        let is_live = next > self.clock || self.end_of(entry).is_none_or(|end| end > self.clock);
        if is_live {
            self.see_expiry(next);
        }
        is_live
    }

    /// When a key ends: at its expiry time, or with its last field.
    pub fn end_of(&self, entry: EntryRef<'_>) -> Option<ClusterTime> {
        let hash = entry.collection::<ExpiringHash>().filter(|_| self.version.has(Rule::HiddenExpiredFields));
        hash.and_then(ExpiringHash::last_expiry).into_iter().chain(entry.expires_at()).min()
    }

    /// Whether a hash has expired fields that commands must not see.
    #[inline]
    pub fn has_hidden_fields(&self) -> bool {
        self.has_expired_fields() && self.version.has(Rule::HiddenExpiredFields)
    }

    /// The value of an entry, if it is such a hash.
    #[inline]
    pub fn with_hidden_fields<'a>(&self, entry: EntryRef<'a>) -> Option<&'a ExpiringHash> {
        let hides = entry.next_field_expiry()? <= self.clock && self.version.has(Rule::HiddenExpiredFields);
        entry.collection::<ExpiringHash>().filter(|_| hides)
    }

    /// Records that a command has seen something that expires at this time. If the time has passed, it stands
    /// for the next one, which is unknown.
    #[inline]
    fn see_expiry(&self, time: ClusterTime) {
        let (time, seen) = (time.0.max(self.clock.0.saturating_add(1)), self.seen_expiry.get());
        if seen == 0 || time < seen {
            self.seen_expiry.0.store(time, Ordering::Relaxed);
        }
    }

    /// Records that the result of a command depends on all keys.
    pub fn see_all_keys(&self) {
        let field = self.field_expirations.first().map(|(expires_at, _)| *expires_at);
        self.expirations.first_time().into_iter().chain(field).for_each(|time| self.see_expiry(time));
    }

    /// The earliest time at which the commands since the last call could have other results, because a key or
    /// a field expires. It is later than the clock.
    pub(crate) fn take_seen_expiry(&mut self) -> Option<ClusterTime> {
        Some(ClusterTime(mem::take(self.seen_expiry.0.get_mut()))).filter(|time| time.0 > 0)
    }

    /// See [`Databases::set_clock_for_reads`](crate::Databases::set_clock_for_reads).
    pub(crate) fn set_clock(&mut self, clock: ClusterTime) {
        self.clock = clock;
    }

    /// The entry of a key; `None` if the key has expired. Counts as an access for the eviction policies.
    #[inline]
    pub fn get(&self, key: &Key) -> Option<EntryRef<'_>> {
        self.access(key).map(|(_, entry)| entry)
    }

    /// Like [`Keyspace::peek`], but counts as a lookup. For commands that only describe a key, such as TTL.
    pub fn inspect(&self, key: &Key) -> Option<EntryRef<'_>> {
        let found = self.peek(key);
        self.lookups[usize::from(found.is_some())].add(1);
        found
    }

    /// Like [`Keyspace::get`], with the slot of the entry.
    fn access(&self, key: &Key) -> Option<(Slot, EntryRef<'_>)> {
        let found = self.entries.find(key).map(|slot| (slot, self.entries.at(slot)));
        let found = found.filter(|(_, entry)| self.is_live(*entry));
        if let Some(times) = &self.access_times
            && found.is_some()
        {
            times.record(key.hash(), self.now.max(self.clock), self.lookups[1].get());
        }
        self.lookups[usize::from(found.is_some())].add(1);
        found
    }

    /// How often [`Keyspace::get`] has found a key, and how often not.
    pub fn lookups(&self) -> (u64, u64) {
        (self.lookups[1].get(), self.lookups[0].get())
    }

    /// The number of keys that were deleted because they had expired.
    pub(crate) fn expired(&self) -> u64 {
        self.expired
    }

    /// The string of a key.
    ///
    /// # Errors
    ///
    /// [`WrongType`] if the value is not a string.
    pub fn string(&self, key: &Key) -> Result<Option<&[u8]>, WrongType> {
        self.get(key).map(|entry| entry.string().ok_or(WrongType)).transpose()
    }

    /// The list of a key.
    ///
    /// # Errors
    ///
    /// [`WrongType`] if the value is not a list.
    pub fn list(&self, key: &Key) -> Result<Option<ListRef<'_>>, WrongType> {
        self.get(key).map(|entry| entry.list().ok_or(WrongType)).transpose()
    }

    /// The collection of a key. For a list, [`Keyspace::list`] needs less memory.
    ///
    /// # Errors
    ///
    /// [`WrongType`] if the value has another type.
    pub fn collection<T: Collection>(&self, key: &Key) -> Result<Option<T::Ref<'_>>, WrongType> {
        self.get(key).map(|entry| entry.collection::<T>().ok_or(WrongType)).transpose()
    }

    /// Loads the entries of keys with these hashes into the CPU caches.
    pub fn prefetch(&self, hashes: &[u32]) {
        self.entries.prefetch(hashes);
    }

    /// Whether a key belongs to another shard: it is arriving, or has left and is not deleted yet.
    pub fn is_hidden(&self, key: &[u8]) -> bool {
        self.hidden.as_ref().is_some_and(|slots| slots.contains_key(key))
    }

    /// Whether the key exists.
    pub fn contains(&self, key: &Key) -> bool {
        self.get(key).is_some()
    }

    /// For WATCH: whether a key that was missing at this revision has been missing ever since. Other deleted
    /// keys can make this `false` by mistake (see `deleted`).
    pub fn is_missing_since(&self, key: &Key, revision: Revision) -> bool {
        self.has_no_entry_since(key, revision) && self.deleted.latest(key.hash()) <= revision
    }

    /// The same, if the key was not deleted by itself.
    pub(crate) fn has_no_entry_since(&self, key: &Key, revision: Revision) -> bool {
        // An expired key may still be stored. If its entry is older than the WATCH, the key was not created
        // again since.
        let was_expired = |entry: EntryRef<'_>| !self.is_live(entry) && entry.revision() <= revision;
        self.entries.get(key).is_none_or(was_expired) && self.deleted.all_deleted_at() <= revision
    }

    /// The number of keys. Takes time proportional to the number of expired keys that were not deleted yet.
    #[expect(clippy::len_without_is_empty, reason = "not needed")]
    pub fn len(&self) -> usize {
        self.see_all_keys();
        let emptied = if self.has_hidden_fields() { self.hash_ends.count(self.clock) } else { 0 };
        self.entries.len() - self.expirations.count_expired(self.clock) - emptied
    }

    /// The same for one hash slot. Without shards, it visits all keys.
    pub fn len_of_hash_slot(&self, slot: u16) -> usize {
        self.see_all_keys();
        if self.hidden.as_ref().is_some_and(|slots| slots.contains(slot)) {
            return 0;
        }
        let expired = self.expirations().take_while(|(time, _)| *time <= self.clock).map(|(_, key)| key);
        let is_emptied = |key: &&Key| {
            self.entries.get(key).is_some_and(|entry| !entry.is_expired(self.clock) && !self.is_live(entry))
        };
        let hashes = self.field_expirations.iter().take_while(|(time, _)| *time <= self.clock);
        let ended = expired.chain(hashes.map(|(_, key)| key).filter(is_emptied).map(Key::view));
        self.entries.len_of_hash_slot(slot) - ended.filter(|key| hash_slot(key.as_bytes()) == slot).count()
    }

    /// The keys of a hash slot, in order. The search ends with the last one.
    pub fn keys_of_hash_slot(&self, slot: u16) -> impl Iterator<Item = KeyRef<'_>> {
        let found = self.scan(Bound::Unbounded).filter(move |(key, _)| hash_slot(key.as_bytes()) == slot);
        found.filter(|(_, entry)| self.is_live(*entry)).map(|(key, _)| key).take(self.len_of_hash_slot(slot))
    }

    /// The number of keys, and how many of them expire. Both include expired keys that were not deleted yet.
    pub fn stored(&self) -> (usize, usize) {
        (self.entries.len(), self.expirations.len())
    }

    /// Iterates over the entries in order, including expired ones.
    pub fn walk(&self, from: Bound<&Key>) -> impl Iterator<Item = (KeyRef<'_>, EntryRef<'_>)> {
        self.entries.range(from)
    }

    /// Like [`Keyspace::walk`], but faster for hundreds of entries or more.
    pub(crate) fn scan(&self, from: Bound<&Key>) -> impl Iterator<Item = (KeyRef<'_>, EntryRef<'_>)> {
        self.entries.scan(from)
    }

    /// When the next key, field of a hash, part of the extension, or unfinished index expires.
    pub(crate) fn next_expiry(&self) -> Option<ClusterTime> {
        let (key, field) = match self.paused_expiry.is_active() {
            true => {
                (self.keys_to_expire().next().map(|it| it.0), self.hashes_to_expire().next().map(|it| it.0))
            }
            false => (self.expirations.first_time(), self.field_expirations.first().map(|it| it.0)),
        };
        [key, field, self.extension_expiry(), self.build_deadline()].into_iter().flatten().min()
    }

    /// Like [`Keyspace::expirations`], without the first keys whose expiry is paused.
    fn keys_to_expire(&self) -> impl Iterator<Item = (ClusterTime, KeyRef<'_>)> {
        self.expirations.iter_from(self.paused_expiry.keys_from, &self.entries)
    }

    /// The same for hashes with fields that expire.
    fn hashes_to_expire(&self) -> impl Iterator<Item = (ClusterTime, KeyRef<'_>)> {
        let first = (self.paused_expiry.fields_from, Key::first_of(0));
        self.field_expirations.range(first..).map(|(time, key)| (*time, key.view()))
    }

    /// When the next part of the extension expires.
    pub(crate) fn extension_expiry(&self) -> Option<ClusterTime> {
        self.extension.as_ref()?.next_expiry()
    }

    /// Removes the part of the extension that expires next, and the keys that end with it.
    pub(crate) fn expire_in_extension(&mut self) {
        let keys = self.extension.as_mut().map(|extension| extension.expire_next()).unwrap_or_default();
        keys.iter().for_each(|key| drop(self.take(key)));
    }

    /// Must be called after each command. From cluster version 6 on, a whole script counts as one command,
    /// because it may still be undone.
    pub(crate) fn end_command(&mut self) {
        if let Some(extension) = &mut self.extension
            && !(self.old_entries.is_recording() && self.version.has(Rule::UndoRestoresEtcd))
        {
            extension.end_command(&self.entries, self.clock, self.version, &self.settings);
        }
    }

    /// Whether keys have expired, and are not deleted yet.
    pub(crate) fn has_expired_keys(&self) -> bool {
        self.expirations.first_time().is_some_and(|expires_at| expires_at <= self.clock)
    }

    /// The number of hashes with fields that expire.
    pub(crate) fn expiring_hashes(&self) -> usize {
        self.field_expirations.len()
    }

    /// Whether fields of hashes have expired.
    pub(crate) fn has_expired_fields(&self) -> bool {
        self.field_expirations.first().is_some_and(|(expires_at, _)| *expires_at <= self.clock)
    }

    /// Deletes up to `count_max` fields of hashes that have expired. Returns their number.
    pub(crate) fn remove_expired_fields(&mut self, count_max: usize) -> usize {
        let mut removed = 0;
        while removed < count_max {
            let (keys, from) = self.paused_expiry.select(self.hashes_to_expire(), self.clock, 1);
            self.paused_expiry.fields_from = from;
            let Some(key) = keys.first() else { break };
            removed += self.expire_fields(key, &[], count_max - removed);
        }
        removed
    }

    /// Deletes expired fields of a key: those among `names`, and up to `count_max` others. Returns the number
    /// of the others. If the whole hash has ended, it is deleted, and counts like one field.
    pub fn expire_fields(&mut self, key: &Key, names: &[&[u8]], count_max: usize) -> usize {
        let clock = self.clock;
        let has_expired = |entry: &EntryRef<'_>| entry.next_field_expiry().is_some_and(|time| time <= clock);
        let Some(entry) = self.entries.get(key).filter(has_expired) else { return 0 };
        let hash = entry.collection::<ExpiringHash>().expect("only hashes have fields that expire");
        // How many names are copied for the event.
        let records_fields = self.records_fields();
        let listed = |count: usize| if records_fields { count } else { 0 };
        if !self.is_live(entry) {
            if !entry.is_expired(clock) {
                let fields: Vec<Box<[u8]>> =
                    hash.expired(clock).take(listed(usize::MAX)).map(Into::into).collect();
                self.expired_fields += hash.fields().len() as u64;
                self.notify_fields(key, Change::FIELDS_EXPIRED, fields);
            }
            self.take(key);
            return 1;
        }
        let mut names: Vec<&[u8]> =
            names.iter().copied().filter(|name| hash.has_expired(name, clock)).collect();
        if names.is_empty() && count_max == 0 {
            return 0;
        }
        let remove = |hash: &mut ExpiringHash| {
            names.retain(|name| hash.remove(name));
            let others: Vec<Box<[u8]>> =
                hash.expired(clock).take(listed(count_max)).map(Into::into).collect();
            (others, hash.remove_expired(clock, count_max))
        };
        let (others, count) = self.change(key, remove).expect("it is a hash");
        self.expired_fields += (names.len() + count) as u64;
        self.notify_fields(
            key,
            Change::FIELDS_EXPIRED,
            names.into_iter().chain(others.iter().map(|it| &**it)),
        );
        count
    }

    /// Sets the value of a key. If the expiry time has already passed, the key is deleted instead.
    pub fn put(&mut self, key: Key, value: Object, expiry: Expiry) {
        if expiry.has_passed(self.clock) {
            self.take(&key);
        } else {
            self.insert(key, value, expiry, Revision(self.revision.0 + 1));
        }
    }

    /// Stores a key from another shard with the revision that it has there, even if it has expired. `None`
    /// if this keyspace has not reached that revision.
    pub(crate) fn put_moved(
        &mut self,
        key: &Key,
        value: Object,
        expiry: Expiry,
        revision: Revision,
    ) -> Option<()> {
        (Revision(1)..=self.revision).contains(&revision).then_some(())?;
        self.insert(key.clone(), value, expiry, revision);
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.exclude(key.view(), self.entries.get(key)?);
        }
        Some(())
    }

    #[expect(clippy::needless_pass_by_value, reason = "callers have no further use for the key")]
    fn insert(&mut self, key: Key, value: Object, expiry: Expiry, revision: Revision) {
        if let Some(writes) = &mut self.writes {
            writes.push(Write::Put(key.clone(), value.clone(), expiry));
        }
        self.revision.0 += 1;
        // Even if all keys are deleted again and again, garbage must not accumulate. So a new key, or a new
        // element of a collection, frees at least as much memory as it needs.
        self.garbage.free(1);
        if value.view().is_collection() {
            self.garbage.free_for_stored(value.view().sizes().counted);
        }
        let clock = self.clock;
        if let Some(times) = &mut self.access_times {
            times.record(key.hash(), clock, self.revision.0);
            times.grow(self.entries.len(), clock);
        }
        let slot = self.entries.find(&key);
        let (view, found) = (key.view(), slot.map(|slot| self.entries.at(slot)));
        self.old_entries.save(&key, found);
        before_change(&mut self.extension, &key, found);
        self.changes.add_written(&key, found, clock, expiry);
        let old_expiry = found.and_then(EntryRef::expires_at);
        // If the old value has expired, the key counts as new and does not keep the old expiry time.
        let expires_at = expiry.expires_at(old_expiry.filter(|expires_at| *expires_at > clock));
        if let (Some(slot), Object::String(string), None) = (slot, &value, &self.snapshot)
            && let Some(difference) =
                self.entries.slots.overwrite_string(slot, view, string, expires_at, revision)
        {
            // The sizes are the same.
            self.digest = self.digest.wrapping_add(difference);
            return self.expirations.update(&key, old_expiry, expires_at, &self.entries);
        }

        let found = slot.map(|slot| self.entries.at(slot));
        let entry = Entry::new(&key, value, expires_at, revision);
        let field_expiries = (found.and_then(EntryRef::next_field_expiry), entry.view().next_field_expiry());
        update_expirations(&mut self.field_expirations, &key, field_expiries.0, field_expiries.1);
        if let Some(time) = field_expiries.1 {
            self.paused_expiry.fields_from = self.paused_expiry.fields_from.min(time);
        }
        self.hash_ends.update(found.and_then(HashEnd::of), HashEnd::of(entry.view()));
        self.digest = self.digest.wrapping_add(entry.view().digest(view));
        self.sizes += entry.view().sizes(view);
        if let Some(snapshot) = &mut self.snapshot {
            found.into_iter().for_each(|found| snapshot.save_replaced(view, found));
            snapshot.kept.set_removed(entry.view(), false);
        }
        if let Some((slot, found)) = slot.zip(found) {
            self.digest = self.digest.wrapping_sub(found.digest(view));
            self.sizes -= found.sizes(view);
            self.garbage.add_value(found);
            self.entries.replace(&key, slot, entry);
        } else {
            self.entries.insert(&key, entry);
        }
        self.expirations.update(&key, old_expiry, expires_at, &self.entries);
        self.update_indexes(&key);
    }

    /// Gives a key the entry that it had before a script that is undone.
    pub(crate) fn put_back(&mut self, key: Key, old: OldEntry) {
        if let Some(string) = old.changed_in_place().filter(|_| self.version.has(Rule::UndoInPlace)) {
            self.put_parts_back(key, &string.parts, string.expires_at);
        } else if let Some((value, expires_at)) = old.restore(&key, self.entries.get(&key)) {
            self.put(key, value, expires_at.map_or(Expiry::Never, Expiry::At));
        } else {
            self.take(&key);
        }
        if let Some(extension) = self.extension.as_mut().filter(|_| self.version.has(Rule::UndoRestoresEtcd))
        {
            extension.forget_changes();
        }
    }

    /// Changes a collection in place. A key that does not exist counts as an empty collection, and an empty
    /// collection is deleted.
    ///
    /// # Errors
    ///
    /// [`WrongType`] if the value has another type. Then `change` is not called.
    pub fn change<T: Collection, R>(
        &mut self,
        key: &Key,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<R, WrongType> {
        let Some((slot, found)) = self.access(key) else {
            let mut new = T::default();
            let result = change(&mut new);
            if new != T::default() {
                self.put(key.clone(), new.into_object(), Expiry::Never);
            }
            return Ok(result);
        };
        if !found.is_collection() && self.version.has(Rule::UndoInPlace) {
            // Saving the old entry would copy the string.
            return Err(WrongType);
        }
        // The collection gets this revision if it is different after the call of `change`.
        let revision = Revision(self.revision.0 + 1);
        let (result, is_empty) = self.entries.change(key, slot, |entry| {
            let (view, before) = (key.view(), entry.view());
            self.old_entries.save_shared(key, Some(before));
            let (old_digest, old_sizes) = (before.digest(view), before.sizes(view));
            let (old_field_expiry, old_end) = (before.next_field_expiry(), HashEnd::of(before));
            // This copy is cheap: it shares its memory with the collection, except for what changes.
            let old =
                self.snapshot.as_ref().filter(|snapshot| snapshot.needs(view, before)).map(|_| entry.clone());
            let identity = self.snapshot.as_ref().map(|_| before.with_value(Identity::of));
            let result = entry.change(revision, change);
            let (after, is_changed) = (entry.view(), entry.revision() == revision);
            if result.is_ok() {
                let written = Effect::Written { is_new: false, expires: false };
                self.changes.add(key, if is_changed { written } else { Effect::Unchanged });
            }
            let sizes = after.sizes(view);
            self.sizes += sizes;
            self.sizes -= old_sizes;
            self.garbage.free_for(sizes.counted.saturating_sub(old_sizes.counted));
            if is_changed {
                self.old_entries.count_change(key, old_sizes.counted.saturating_sub(sizes.counted));
            }
            update_expirations(&mut self.field_expirations, key, old_field_expiry, after.next_field_expiry());
            self.hash_ends.update(old_end, HashEnd::of(after));
            self.digest = self.digest.wrapping_sub(old_digest).wrapping_add(after.digest(view));
            if let (Some(snapshot), Some(identity), true) = (&mut self.snapshot, identity, is_changed) {
                old.iter().for_each(|old| snapshot.save(view, old.view()));
                snapshot.kept.count_change(
                    identity,
                    entry.value().view(),
                    old_sizes.real.saturating_sub(sizes.real),
                );
            }
            // An unchanged collection keeps its old revision.
            self.revision = entry.revision().max(self.revision);
            (result, entry.value().view().is_empty())
        });
        if self.writes.is_some() && result.is_ok() {
            self.record_change(key);
        }
        if is_empty {
            self.take(key);
        } else if self.revision == revision {
            self.update_indexes(key);
        }
        result
    }

    /// Adds the value of a collection that was just changed in place to `writes`, so that the write of an
    /// excerpt can be repeated in the store.
    #[cold]
    fn record_change(&mut self, key: &Key) {
        let value = self.entries.get(key).expect("the key was just changed").to_object();
        self.writes.get_or_insert_default().push(Write::Change(key.clone(), value));
    }

    /// Changes a string in place, and keeps its expiry time. A key that does not exist counts as an empty
    /// string.
    ///
    /// # Errors
    ///
    /// [`WrongType`] if the value has another type. Then `change` is not called.
    pub fn change_string<R>(
        &mut self,
        key: Key,
        change: impl FnOnce(&mut Bytes) -> R,
    ) -> Result<R, WrongType> {
        self.change_in_place(key, None, change)
    }

    /// Like [`Keyspace::change_string`], if `change` only appends bytes and overwrites those in `parts`. Then
    /// neither an undo nor a snapshot needs a copy of a long string.
    ///
    /// # Errors
    ///
    /// [`WrongType`] if the value has another type. Then `change` is not called.
    pub fn change_parts<R>(
        &mut self,
        key: Key,
        parts: &[Range<usize>],
        change: impl FnOnce(&mut Bytes) -> R,
    ) -> Result<R, WrongType> {
        self.change_in_place(key, Some(parts), change)
    }

    fn change_in_place<R>(
        &mut self,
        key: Key,
        parts: Option<&[Range<usize>]>,
        change: impl FnOnce(&mut Bytes) -> R,
    ) -> Result<R, WrongType> {
        let clock = self.clock;
        let found = self.entries.find(&key).map(|slot| (slot, self.entries.at(slot)));
        let Some((slot, entry)) = found.filter(|(_, entry)| !entry.is_expired(clock)) else {
            let mut new = Bytes::default();
            let result = change(&mut new);
            self.put(key, new.into(), Expiry::Keep);
            return Ok(result);
        };
        if entry.is_collection() {
            return Err(WrongType);
        }
        if let Some(times) = &self.access_times {
            times.record(key.hash(), clock, self.revision.0);
        }
        before_change(&mut self.extension, &key, Some(entry));
        match parts {
            Some(parts) => self.old_entries.save_parts(&key, entry, parts),
            None => self.old_entries.save(&key, Some(entry)),
        }
        self.changes.add_written(&key, Some(entry), clock, Expiry::Keep);
        if self.version.has(Rule::UndoInPlace) {
            self.old_entries.count_moved_string(&key);
        }
        self.revision.0 += 1;
        let (result, is_unhashed) = self.entries.change(&key, slot, |entry| {
            let view = key.view();
            self.digest = self.digest.wrapping_sub(entry.view().digest(view));
            self.sizes -= entry.view().sizes(view);
            if let Some(snapshot) = self.snapshot.as_mut().filter(|it| it.needs(view, entry.view())) {
                old_values::lend(entry);
                snapshot.save(view, entry.view());
            }
            let result = entry.change_string(&key, self.revision, |string| match &mut self.snapshot {
                Some(snapshot) => snapshot.kept.change_string(string, parts, change),
                None => change(string),
            });
            self.digest = self.digest.wrapping_add(entry.view().digest(view));
            self.sizes += entry.view().sizes(view);
            (result, entry.view().is_unhashed())
        });
        if is_unhashed {
            self.add_unhashed(key);
        }
        Ok(result)
    }

    /// Records that a string is not hashed. Hashes another one if there are too many.
    fn add_unhashed(&mut self, key: Key) {
        self.unhashed.insert(key);
        if self.unhashed.len() > UNHASHED_MAX
            && let Some(key) = self.unhashed.pop_first()
            && let Some(slot) = self.entries.find(&key).filter(|slot| self.entries.at(*slot).is_unhashed())
        {
            self.entries.change(&key, slot, |entry| {
                entry.update_digest(key.view());
                self.digest = self.digest.wrapping_add(entry.view().digest(key.view()));
            });
        }
    }

    /// Changes the expiry time of an existing key.
    pub fn set_expiry(&mut self, key: Key, expiry: Expiry) {
        if expiry.has_passed(self.clock) || !self.contains(&key) {
            self.take(&key);
            return;
        }
        if let Some(entry) = self.old_entries.is_recording().then(|| self.entries.get(&key)).flatten() {
            match entry.is_collection() && self.version.has(Rule::WholeTransactions) {
                true => self.old_entries.save_shared(&key, Some(entry)),
                false => self.old_entries.save_parts(&key, entry, &[]),
            }
        }
        self.old_entries.set_paused(true);
        // Uses `remove`, because `take` would record a deletion for WATCH, although the key continues to
        // exist.
        // The value stays the same, so the search indexes need not follow.
        let indexes = self.indexes.take();
        if let Some(entry) = self.remove(&key) {
            self.put(key, entry.into_value(), expiry);
        }
        self.indexes = indexes;
        self.old_entries.set_paused(false);
    }

    /// Deletes a key. Returns its entry unless it has expired.
    pub fn take(&mut self, key: &Key) -> Option<Entry> {
        if let Some(writes) = &mut self.writes {
            writes.push(Write::Take(key.clone()));
        }
        let entry = self.remove(key)?;
        self.access_times.iter().for_each(|times| times.forget(key.hash()));
        if self.version.has(Rule::DeletionMarks) {
            self.deleted.add(key.hash(), entry.revision());
        }
        if let Some(deletions) = &mut self.deletions {
            deletions.push(Deletion::new(key.view(), entry.revision()));
        }
        (!entry.view().is_expired(self.clock)).then_some(entry)
    }

    /// Removes an entry, without recording for WATCH that the key was deleted.
    fn remove(&mut self, key: &Key) -> Option<Entry> {
        let mut removed = self.entries.remove(key)?;
        if self.snapshot.as_ref().is_some_and(|snapshot| snapshot.needs(key.view(), removed.view())) {
            // The caller may store the value again, with another key or expiry time.
            old_values::lend(&mut removed);
        }
        let entry = removed.view();
        before_change(&mut self.extension, key, Some(entry));
        self.old_entries.save(key, Some(entry));
        self.digest = self.digest.wrapping_sub(entry.digest(key.view()));
        self.sizes -= entry.sizes(key.view());
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.save(key.view(), entry);
            snapshot.kept.set_removed(entry, true);
        }
        self.expirations.update(key, entry.expires_at(), None, &self.entries);
        update_expirations(&mut self.field_expirations, key, entry.next_field_expiry(), None);
        self.hash_ends.update(HashEnd::of(entry), None);
        self.garbage.add_value(entry);
        // A deletion is a change, too.
        self.revision.0 += 1;
        let has_expired = entry.is_expired(self.clock);
        self.expired += u64::from(has_expired);
        self.changes.add(key, if has_expired { Effect::Expired } else { Effect::Deleted });
        self.update_indexes(key);
        Some(removed)
    }

    /// Deletes up to `count_max` expired keys, in order of their expiry. Returns their number.
    pub fn remove_expired(&mut self, count_max: usize) -> usize {
        let (keys, from) = self.paused_expiry.select(self.keys_to_expire(), self.clock, count_max);
        self.paused_expiry.keys_from = from;
        keys.iter().for_each(|key| drop(self.take(key)));
        keys.len()
    }

    /// Deletes all keys and search indexes.
    pub fn clear(&mut self) {
        self.drop_indexes();
        // For WATCH, only keys that exist are deleted. But if there are very many, this would take too long.
        let marks_each =
            self.version.has(Rule::FlushMarksEachKey) && self.entries.len() <= SEPARATELY_MARKED_KEYS_MAX;
        if marks_each {
            self.entries.iter().for_each(|(key, entry)| self.deleted.add(key.hash(), entry.revision()));
            if let Some(deletions) = &mut self.deletions {
                deletions
                    .extend(self.entries.iter().map(|(key, entry)| Deletion::new(key, entry.revision())));
            }
        }
        if self.extension.is_some() {
            self.entries
                .iter()
                .for_each(|(key, entry)| before_change(&mut self.extension, &key.to_key(), Some(entry)));
        }
        if self.old_entries.is_recording() && self.version.has(Rule::WholeTransactions) {
            self.set_entries_aside();
        } else {
            self.snapshot
                .iter_mut()
                .for_each(|snapshot| snapshot.save_all(&mut self.entries, self.sizes.real));
            self.old_entries.give_up();
        }
        self.discard_entries();
        self.digest = 0;
        self.sizes = Sizes::default();
        self.revision.0 += 1;
        self.changes.add_all();
        if !marks_each {
            self.mark_all_deleted();
        }
    }

    /// Removes all entries. Their memory is freed later, in steps (see `garbage`).
    fn discard_entries(&mut self) {
        self.garbage.add_table(mem::take(&mut self.entries));
        self.garbage.add_expirations(mem::take(&mut self.expirations));
        self.garbage.add_expirations(mem::take(&mut self.field_expirations).into());
        self.hash_ends = HashEnds::default();
        self.access_times.iter_mut().for_each(|times| **times = AccessTimes::new(0, times.usage));
    }

    /// Frees a part of the memory of deleted entries. Returns whether there is more.
    pub(crate) fn free_garbage(&mut self) -> bool {
        self.garbage.free(FREED_PER_TURN);
        !self.garbage.is_empty()
    }

    /// Ends the recording of old entries. If a large collection was deleted meanwhile, the recording had the
    /// last copy.
    pub(crate) fn forget_old_entries(&mut self) {
        self.complete_flush();
        self.forget_old_indexes();
        self.old_entries.forget(|entry| self.garbage.add_value(entry.view()));
    }

    /// Queues the memory of elements that were removed from a collection, so that `free_garbage` frees it in
    /// steps. Returns the number of the elements.
    pub fn discard(&mut self, removed: Removed) -> usize {
        let count = removed.count;
        self.garbage.add_elements(removed);
        count
    }

    /// Takes over the memory of a keyspace that is not used any more, to free it in steps.
    pub(crate) fn take_over(&mut self, replaced: &mut Keyspace) {
        replaced.cancel_snapshot();
        self.expired += replaced.expired;
        self.expired_fields += replaced.expired_fields;
        replaced.drop_indexes();
        replaced.discard_entries();
        self.garbage.append(mem::take(&mut replaced.garbage));
    }

    /// Records for WATCH that all keys were deleted or replaced.
    pub(crate) fn mark_all_deleted(&mut self) {
        if self.version.has(Rule::DeletionMarks) {
            self.deleted.add_all(self.revision);
        }
    }

    /// Starts a snapshot in blocks of about this size. `database` is the present number of this keyspace,
    /// which SWAPDB can change before the snapshot is complete.
    pub(crate) fn begin_snapshot(&mut self, database: Database, bytes: usize) {
        let extension = self.extension.as_ref().map(|extension| extension.snapshot());
        let deleted = Block::of_deleted(database, &self.deleted);
        self.snapshot = Some(Box::new(KeySnapshot::new(database, self.revision, bytes, extension, deleted)));
    }

    /// The number of this database when the snapshot in progress began.
    pub(crate) fn snapshot_database(&self) -> Option<Database> {
        self.snapshot.as_ref().map(|snapshot| snapshot.database())
    }

    /// The next block of the snapshot. `None`: the snapshot is complete.
    pub(crate) fn next_snapshot_block(&mut self) -> Option<Vec<u8>> {
        let snapshot = self.snapshot.as_mut()?;
        let block = snapshot.next_block(&self.entries);
        self.garbage.add_elements(snapshot.take_garbage());
        if block.is_none() {
            self.cancel_snapshot();
        }
        block
    }

    /// Ends the snapshot, even if it is not complete.
    pub(crate) fn cancel_snapshot(&mut self) {
        let Some(mut snapshot) = self.snapshot.take() else { return };
        snapshot.drop_kept();
        self.garbage.add_elements(snapshot.take_garbage());
        if let Some(old_table) = snapshot.into_old_table() {
            self.garbage.add_table(old_table);
        }
    }

    /// An empty keyspace with the clocks, the revision and the version of this one.
    pub fn without_keys(&self) -> Keyspace {
        Keyspace {
            version: self.version,
            ..Keyspace::with_clock(self.clock, self.wall_offset, self.revision)
        }
    }

    /// Like [`Keyspace::without_keys`], but it records its writes, and makes other random choices each time.
    pub(crate) fn for_excerpt(&self) -> Keyspace {
        let choices = Choices(AtomicU64::new(self.choices.0.fetch_add(1, Ordering::Relaxed)));
        Keyspace { now: self.now, choices, writes: Some(Vec::new()), ..self.without_keys() }
    }

    /// An empty keyspace with the latest cluster version of this build. The default has the oldest one.
    pub fn latest() -> Keyspace {
        Keyspace { version: crate::SupportedVersions::default().latest, ..Keyspace::default() }
    }

    /// An empty keyspace with these clocks and this revision.
    pub(crate) fn with_clock(clock: ClusterTime, wall_offset: WallOffset, revision: Revision) -> Keyspace {
        Keyspace { clock, now: clock, wall_offset, revision, ..Keyspace::default() }
    }

    /// Adds a block of the extension from a snapshot. `None` if it is invalid.
    pub(crate) fn restore_extension(&mut self, block: &[u8], load: Load) -> Option<()> {
        match &mut self.extension {
            Some(extension) => extension.restore(block, &mut self.entries),
            None => load(block).map(|extension| self.extension = Some(extension)),
        }
    }

    /// Adds the record of deleted keys from a snapshot. `None` if it is invalid.
    pub(crate) fn restore_deleted(&mut self, deleted: DeletedKeys) -> Option<()> {
        let is_valid = self.deleted.is_empty() && deleted.is_within(self.revision);
        is_valid.then(|| self.deleted = deleted)
    }

    /// Adds an entry of a snapshot. Returns `None` if the snapshot is invalid: the revision is too high or
    /// the key already exists.
    pub(crate) fn restore(&mut self, key: &Key, entry: Entry) -> Option<()> {
        if entry.revision() > self.revision || self.entries.find(key).is_some() {
            return None;
        }
        let expires_at = entry.expires_at();
        update_expirations(&mut self.field_expirations, key, None, entry.view().next_field_expiry());
        self.hash_ends.update(None, HashEnd::of(entry.view()));
        self.digest = self.digest.wrapping_add(entry.view().digest(key.view()));
        self.sizes += entry.view().sizes(key.view());
        self.entries.insert(key, entry);
        self.expirations.update(key, None, expires_at, &self.entries);
        self.update_indexes(key);
        Some(())
    }
}

/// Ignores what can differ between nodes with the same data: snapshots in progress, memory that is not free
/// yet, random choices, the time of reads, the times of accesses and recorded changes. `Store` compares the
/// version.
impl PartialEq for Keyspace {
    fn eq(&self, other: &Keyspace) -> bool {
        let Keyspace {
            entries,
            field_expirations,
            clock,
            wall_offset,
            revision,
            deleted,
            sizes,
            extension,
            ..
        } = self;
        (entries, field_expirations) == (&other.entries, &other.field_expirations)
            && self.expirations().eq(other.expirations())
            && (clock, wall_offset) == (&other.clock, &other.wall_offset)
            && (revision, deleted) == (&other.revision, &other.deleted)
            && self.digest_of_entries() == other.digest_of_entries()
            && (sizes, extension) == (&other.sizes, &other.extension)
            && self.has_same_indexes(other)
    }
}

impl Eq for Keyspace {}

impl Expiry {
    /// Whether a key with this expiry time would be expired at once.
    pub fn has_passed(self, clock: ClusterTime) -> bool {
        matches!(self, Expiry::At(expires_at) if expires_at <= clock)
    }

    /// The new expiry time of a key whose present expiry time is `old`.
    fn expires_at(self, old: Option<ClusterTime>) -> Option<ClusterTime> {
        match self {
            Expiry::Never => None,
            Expiry::Keep => old,
            Expiry::At(expires_at) => Some(expires_at),
        }
    }
}

/// Must be called before a key changes.
fn before_change(extension: &mut Option<Box<dyn Extension>>, key: &Key, old: Option<EntryRef<'_>>) {
    if let Some(extension) = extension {
        extension.before_change(key, old);
    }
}

/// Updates the index of hashes with fields that expire, if the next expiry time of a hash has changed from
/// `old` to `new`.
fn update_expirations(
    expirations: &mut BTreeSet<(ClusterTime, Key)>,
    key: &Key,
    old: Option<ClusterTime>,
    new: Option<ClusterTime>,
) {
    if old != new {
        replace_expiration(expirations, key, old, new);
    }
}

/// The part of [`update_expirations`] that changes the index. It is not inlined, because it is rarely needed.
fn replace_expiration(
    expirations: &mut BTreeSet<(ClusterTime, Key)>,
    key: &Key,
    old: Option<ClusterTime>,
    new: Option<ClusterTime>,
) {
    if let Some(old) = old {
        expirations.remove(&(old, key.clone()));
    }
    if let Some(new) = new {
        expirations.insert((new, key.clone()));
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::limits::VALUE_BYTES_MAX_V3;

    use super::*;

    /// The sum of the digests of all entries, computed anew.
    fn computed_digest(space: &Keyspace) -> u64 {
        space.entries.iter().fold(0, |sum, (key, entry)| sum.wrapping_add(entry.digest(key)))
    }

    /// The index of expiry times, computed anew.
    fn expirations(space: &Keyspace) -> BTreeSet<(ClusterTime, KeyRef<'_>)> {
        space.entries.iter().filter_map(|(key, entry)| Some((entry.expires_at()?, key))).collect()
    }

    /// Pairs of keys with equal hashes.
    fn twins() -> Vec<Key> {
        let mut keys: Vec<Key> = (0..200_000u32).map(|number| Key::from(&*number.to_string())).collect();
        keys.sort_unstable();
        keys.windows(2).filter(|pair| pair[0].hash() == pair[1].hash()).flatten().cloned().collect()
    }

    /// Compares the incrementally updated digest and expiry index with newly computed ones.
    #[test]
    fn digest_and_expiry_index_stay_consistent() {
        let mut space = Keyspace::latest();
        let mut prng = quorate_base::prng::Prng::new(1);
        let mut keys = twins();
        assert!(keys.len() >= 4);
        keys.extend((0..8).map(|number| Key::new(&[b'k', number])));
        for step in 0..5_000 {
            let key = keys[prng.place(keys.len())].clone();
            let value = Object::from(&b"0123456789"[..usize::try_from(prng.below(10)).unwrap()]);
            let expires_at = ClusterTime((step + prng.below(50)) / 32 * 32);
            match prng.below(8) {
                0..3 => space.put(key, value, Expiry::At(expires_at)),
                3 => space.put(key, value, Expiry::Keep),
                4 => space.put(key, value, Expiry::Never),
                5 => drop(space.take(&key)),
                6 => space.set_expiry(key, Expiry::At(expires_at)),
                _ => drop(space.remove_expired(1)),
            }
            space.advance(ClusterTime(step));
            assert_eq!(space.digest, computed_digest(&space));
            let mut sizes = Sizes::default();
            space.entries.iter().for_each(|(key, entry)| sizes += entry.sizes(key));
            assert_eq!(space.sizes, sizes);
            assert!(space.expirations().eq(expirations(&space)));
            let sum: u64 = space.expirations().map(|(time, _)| time.0).sum();
            assert_eq!(space.expirations.average_time().0, sum / space.stored().1.max(1) as u64);
            assert_eq!(space.len(), keys.iter().filter(|key| space.contains(key)).count());
        }
    }

    #[test]
    fn a_key_exists_until_its_expiry_time() {
        let mut space = Keyspace::latest();
        let key = Key::from("k");
        space.put(key.clone(), Object::from("v"), Expiry::At(ClusterTime(10)));
        space.advance(ClusterTime(9));
        assert!(space.contains(&key) && space.len() == 1);
        space.advance(ClusterTime(10));
        assert!(!space.contains(&key) && space.len() == 0);
        assert!(space.take(&key).is_none(), "an expired key counts as deleted");
        assert_eq!(space.next_expiry(), None);
    }

    #[test]
    fn a_new_key_does_not_inherit_the_expiry_time_of_an_expired_one() {
        let mut space = Keyspace::latest();
        space.put(Key::from("k"), Object::from("v"), Expiry::At(ClusterTime(10)));
        space.advance(ClusterTime(10));
        space.put(Key::from("k"), Object::from("w"), Expiry::Keep);
        assert_eq!(space.get(&Key::from("k")).map(EntryRef::expires_at), Some(None));
    }

    #[test]
    fn a_string_that_grows_in_place_has_the_digest_of_a_new_one() {
        let (mut space, key) = (Keyspace::latest(), Key::from("k"));
        // Longer strings than `VALUE_BYTES_MAX_V3` have another kind of digest.
        let mut plain = vec![1; VALUE_BYTES_MAX_V3 - 3];
        space.put(key.clone(), plain.clone().into(), Expiry::At(ClusterTime(9)));
        for (number, at) in (0..).zip([7, plain.len(), plain.len() + 2, plain.len() + 9, 5000, 0]) {
            plain.resize(plain.len().max(at + 1), 0);
            plain[at] = number;
            space
                .change_string(key.clone(), |value| value.write(at..at + 1, |bytes| bytes[0] = number))
                .unwrap();
            let new = Entry::new(&key, plain.clone().into(), Some(ClusterTime(9)), space.revision);
            assert_eq!(space.get(&key), Some(new.view()));
            let expected = (new.view().digest(key.view()), new.view().sizes(key.view()));
            assert_eq!((space.digest_of_entries(), space.sizes), expected);
        }
    }

    #[test]
    fn strings_that_are_hashed_later_count_in_the_digest() {
        let (mut space, mut prng) = (Keyspace::latest(), Prng::new(1));
        for _ in 0..1_500 {
            let (key, at) = (Key::new(&prng.below(2 * UNHASHED_MAX as u64).to_le_bytes()), prng.place(9_000));
            match prng.below(20) {
                0 => drop(space.take(&key)),
                1 => space.set_expiry(key, Expiry::At(ClusterTime(9))),
                _ => space.change_string(key, |value| value.write(at..at + 1, |bytes| bytes[0] = 1)).unwrap(),
            }
        }
        let unhashed = space.entries.iter().filter(|(_, entry)| entry.is_unhashed()).count();
        assert!((UNHASHED_MAX / 2..=UNHASHED_MAX).contains(&unhashed), "{unhashed}");
        let digests = space.entries.iter().map(|(key, entry)| {
            Entry::new(&key.to_key(), entry.to_object(), entry.expires_at(), entry.revision())
                .view()
                .digest(key)
        });
        assert_eq!(space.digest_of_entries(), digests.fold(0, u64::wrapping_add));
    }

    #[test]
    fn different_stores_have_different_digests() {
        let mut digests = BTreeSet::new();
        for (key, value, expiry) in [
            ("k", "v", Expiry::Never),
            ("k", "w", Expiry::Never),
            ("l", "v", Expiry::Never),
            ("k", "v", Expiry::At(ClusterTime(1))),
            ("k", "v", Expiry::At(ClusterTime(2))),
        ] {
            let mut space = Keyspace::latest();
            space.put(Key::from(key), value.into(), expiry);
            assert!(digests.insert(space.digest()));
        }
    }
}
