//! The databases of a store: sixteen independent keyspaces.
//!
//! Most clusters use only database 0. Each of the others is created by the first write to it, or to a
//! database with a higher number.
//!
//! All databases share the clocks and the revision counter, so that a revision is unique in the whole store.
//! Each keyspace has a copy of them, because commands see only one keyspace. [`Databases::change`] keeps the
//! copies equal.
//!
//! # Known limitations
//!
//! * If the etcd API is in use, one log entry deletes all keys of its database that have expired, and all
//!   keys of ended leases. If there are many, other commands wait.

use quorate_base::limits::EXPIRED_FIELDS_PER_COMMAND_MAX;
use quorate_base::lower_limits;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::entry::{Entry, Revision};
use super::extension;
use super::key::Key;
use super::keyspace::{Count, Keyspace};
use crate::Rule;
use crate::memory::access_times::Usage;
use crate::metadata::settings::Settings;
use crate::notifications::changes::Change;
use crate::shards::SlotSet;
use crate::transactions::deleted::DeletedKeys;
use crate::transactions::recent_deletions::RecentDeletions;
use crate::types::{ClusterTime, Database, WallOffset};
use crate::version::ClusterVersion;

/// The keyspaces of a store.
#[derive(Clone, Debug)]
pub struct Databases {
    /// The databases by number, up to the last one that was ever written to. There is always a first one.
    pub(crate) spaces: Vec<Keyspace>,
    /// What commands read in the other databases. A node that was restored from a snapshot lacks the empty
    /// databases of the others, so no command may notice a difference between the two.
    unused: Box<Keyspace>,
    /// The changes of all databases since the last call of [`Databases::take_changes`], in order.
    changes: Vec<(Database, Change)>,
    /// Whether changes are recorded.
    records_changes: bool,
    /// The databases that were exchanged while old entries are recorded, in order.
    swaps: Vec<(Database, Database)>,
    pub(crate) recent_deletions: RecentDeletions,
    settings: Settings,
    version: ClusterVersion,
    /// The number of keys that were evicted since this node has started.
    evicted: u64,
    /// How many keys reads have found since this node has started.
    hits: Count,
    /// How many keys reads have not found since this node has started.
    misses: Count,
}

impl Default for Databases {
    fn default() -> Databases {
        Databases {
            spaces: vec![Keyspace::default()],
            unused: unused_keyspace(ClusterVersion::default()),
            changes: Vec::new(),
            records_changes: false,
            swaps: Vec::new(),
            recent_deletions: RecentDeletions::default(),
            settings: Settings::default(),
            version: ClusterVersion::default(),
            evicted: 0,
            hits: Count::default(),
            misses: Count::default(),
        }
    }
}

impl Databases {
    /// Empty databases with these clocks and this revision, to load a snapshot into.
    pub(crate) fn with_clock(clock: ClusterTime, wall_offset: WallOffset, revision: Revision) -> Databases {
        let spaces = vec![Keyspace::with_clock(clock, wall_offset, revision)];
        Databases { spaces, ..Databases::default() }
    }

    /// The keys of a database.
    pub fn get(&self, database: Database) -> &Keyspace {
        self.spaces.get(index_of(database)).unwrap_or(&self.unused)
    }

    /// Calls `change` with the keys of a database. Then copies their new revision to the other databases, and
    /// collects the deletions and the recorded changes.
    pub fn change<R>(&mut self, database: Database, change: impl FnOnce(&mut Keyspace) -> R) -> R {
        let index = index_of(database);
        if self.spaces.len() <= index {
            self.create_up_to(index);
        }
        let result = change(&mut self.spaces[index]);
        self.spaces[index].end_command();
        if let Some(deletions) = self.spaces[index].deletions.as_mut().filter(|it| !it.is_empty()) {
            std::mem::take(deletions).into_iter().for_each(|it| self.recent_deletions.add(database, it));
        }
        if self.spaces.len() > 1 {
            let revision = self.spaces[index].revision();
            self.spaces.iter_mut().for_each(|space| space.set_revision(revision));
        }
        if self.records_changes {
            let changes = self.spaces[index].take_changes().into_iter();
            self.changes.extend(changes.map(|change| (database, change)));
        }
        result
    }

    /// Like [`Keyspace::notify`], for a command that uses several databases.
    pub fn notify(&mut self, database: Database, key: &Key, event: &'static str) {
        if self.records_changes {
            self.changes.push((database, Change::Event(key.clone(), event)));
        }
    }

    /// For WATCH: whether a key that was missing at this revision has been missing ever since. This can be
    /// `false` by mistake, but from cluster version 7 on only after very many deletions.
    pub fn is_missing_since(&self, database: Database, key: &Key, revision: Revision) -> bool {
        let space = self.get(database);
        space.is_missing_since(key, revision)
            || self.version.has(Rule::RecentDeletions)
                && space.has_no_entry_since(key, revision)
                && self.recent_deletions.lacks(database, key.view(), revision)
    }

    /// Begins the table of recent deletions, when its cluster version becomes active.
    pub(crate) fn begin_recent_deletions(&mut self) {
        if self.spaces.iter().any(|space| !space.deleted.is_empty()) {
            self.recent_deletions = RecentDeletions::after(self.revision());
        }
    }

    /// Sets the slots of other shards of which database 0 may have keys.
    pub(crate) fn hide(&mut self, slots: Option<SlotSet>) {
        self.spaces[0].hidden = slots;
    }

    /// See [`Store::count_hash_slots`](crate::Store::count_hash_slots).
    pub(crate) fn count_hash_slots(&mut self, is_wanted: bool) -> bool {
        self.spaces[0].entries.count_hash_slots(is_wanted)
    }

    /// Sets the slots of database 0 whose expired keys are not deleted.
    pub(crate) fn pause_expiry(&mut self, slots: SlotSet) {
        self.spaces[0].paused_expiry.set(slots);
    }

    /// Starts or stops recording changes for [`Databases::take_changes`].
    pub(crate) fn record_changes(&mut self, are_wanted: bool) {
        if self.records_changes != are_wanted {
            self.records_changes = are_wanted;
            self.spaces.iter_mut().for_each(|space| space.record_changes(are_wanted));
        }
    }

    /// Whether changes were recorded since the last call of `take_changes`.
    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// The changes since the last call.
    pub(crate) fn take_changes(&mut self) -> Vec<(Database, Change)> {
        std::mem::take(&mut self.changes)
    }

    /// Creates all databases up to this number that do not exist yet. They get the clocks and the revision of
    /// database 0, and record changes and old entries if it does.
    fn create_up_to(&mut self, index: usize) {
        while self.spaces.len() <= index {
            let first = &self.spaces[0];
            let mut new = Keyspace::with_clock(first.clock(), first.wall_offset(), first.revision());
            new.record_changes(self.records_changes);
            new.set_version(self.version);
            new.settings = self.settings;
            if first.old_entries.is_recording() {
                new.old_entries.begin();
            }
            self.spaces.push(new);
        }
    }

    /// Exchanges the keys of two databases.
    pub fn swap(&mut self, one: Database, other: Database) {
        self.create_up_to(index_of(one.max(other)));
        if !self.version.has(Rule::WholeTransactions) {
            self.spaces.iter_mut().for_each(|space| space.old_entries.give_up());
        } else if self.spaces[0].old_entries.is_recording() {
            self.swaps.push((one, other));
        }
        // The search indexes stay in database 0.
        let replaces_first = one != other && one.min(other) == Database::default();
        let indexes = replaces_first.then(|| self.detach_indexes()).flatten();
        self.spaces.swap(index_of(one), index_of(other));
        self.attach_indexes(indexes);
        let revision = Revision(self.revision().0 + 1);
        self.spaces.iter_mut().for_each(|space| space.set_revision(revision));
        [one, other].iter().for_each(|swapped| self.spaces[index_of(*swapped)].mark_all_deleted());
        if self.records_changes {
            // One change is enough, because it makes the cached values of all databases outdated.
            self.changes.push((one, Change::AllKeys));
        }
    }

    /// Begins to record the old entries of all keys that change, for [`Databases::undo`]. A script that
    /// exceeds a limit is undone with them.
    pub fn record_old_entries(&mut self) {
        self.spaces.iter_mut().for_each(|space| space.old_entries.begin());
    }

    /// About the memory that the old entries need in addition to the present ones, in bytes.
    pub(crate) fn old_bytes(&self) -> u64 {
        self.spaces.iter().map(|space| space.old_entries.bytes()).sum()
    }

    /// Drops the old entries of all databases if one of them cannot be restored. Returns whether that is so.
    pub(crate) fn drop_incomplete_old_entries(&mut self) -> bool {
        let is_incomplete = self.spaces.iter().any(|space| !space.old_entries.is_complete());
        if is_incomplete {
            self.spaces.iter_mut().for_each(|space| space.old_entries.give_up());
        }
        is_incomplete
    }

    /// Ends the recording that `record_old_entries` has begun, and keeps the changes.
    pub fn forget_old_entries(&mut self) {
        self.swaps = Vec::new();
        self.spaces.iter_mut().for_each(Keyspace::forget_old_entries);
        self.spaces.iter_mut().for_each(Keyspace::end_command);
    }

    /// Gives all keys that have changed since the call of [`Databases::record_old_entries`] their old values
    /// and expiry times, and ends the recording. Returns `false` if all keys of a database were deleted or
    /// replaced meanwhile before cluster version 8: then nothing is restored.
    ///
    /// For WATCH, this is a change of these keys, too: they get a new revision. Clients of the etcd API
    /// notice nothing, from cluster version 6 on.
    pub fn undo(&mut self) -> bool {
        if !self.spaces.iter().all(|space| space.old_entries.is_complete()) {
            self.forget_old_entries();
            return false;
        }
        let indexes = self.detach_indexes_for_undo();
        for (one, other) in std::mem::take(&mut self.swaps).into_iter().rev() {
            self.spaces.swap(index_of(one), index_of(other));
        }
        self.spaces.iter_mut().for_each(Keyspace::undo_flush);
        let old: Vec<Vec<_>> =
            self.spaces.iter_mut().map(|space| space.old_entries.end().collect()).collect();
        for (database, old) in Database::all().zip(old) {
            for (key, entry) in old {
                self.change(database, |space| space.put_back(key, entry));
            }
        }
        self.attach_indexes(indexes);
        true
    }

    /// Deletes the keys of all databases.
    pub fn clear(&mut self) {
        self.flush_all(Database::ETCD);
    }

    /// FLUSHALL of a client that has selected this database. An application that empties its cache must not
    /// delete the data of Kubernetes or Patroni.
    pub fn flush_all(&mut self, selected: Database) {
        let spares_etcd = self.version.has(Rule::FlushSparesEtcd)
            && self.is_extended(Database::ETCD)
            && selected != Database::ETCD;
        for database in Database::all().filter(|it| !spares_etcd || *it != Database::ETCD) {
            // Clearing a database increases the revision, which must be equal on all nodes. So empty
            // databases are skipped: only database 0 exists on every node.
            if database == Database::default() || self.get(database).entries() > 0 {
                self.change(database, Keyspace::clear);
            }
        }
    }

    /// Deletes up to `count_max` expired keys. Returns their number.
    pub fn remove_expired(&mut self, count_max: usize) -> usize {
        let mut removed = 0;
        for database in Database::all().take(self.spaces.len()) {
            removed += self.change(database, |space| space.remove_expired(count_max - removed));
        }
        removed
    }

    /// For each database up to the last one in use: the number of keys, and how many of them expire. Both
    /// include expired keys that were not deleted yet.
    pub fn stored(&self) -> impl Iterator<Item = (usize, usize)> {
        self.spaces.iter().map(Keyspace::stored)
    }

    /// Cluster time: the timestamp of the latest log entry.
    pub fn clock(&self) -> ClusterTime {
        self.spaces[0].clock()
    }

    /// The difference between wall clocks and cluster time.
    pub fn wall_offset(&self) -> WallOffset {
        self.spaces[0].wall_offset()
    }

    /// Sets the difference between wall clocks and cluster time.
    pub fn set_wall_offset(&mut self, offset: WallOffset) {
        self.spaces.iter_mut().for_each(|space| space.set_wall_offset(offset));
    }

    /// The revision of the latest change.
    pub(crate) fn revision(&self) -> Revision {
        self.spaces[0].revision()
    }

    /// Sets the time from which the next reads calculate remaining times, such as the reply of TTL. It does
    /// not advance the clock, so no key expires.
    pub(crate) fn set_now(&mut self, now: ClusterTime) {
        self.spaces.iter_mut().for_each(|space| space.set_now(now));
    }

    /// The earliest time at which the commands since the last call could have other results, because a key or
    /// a field expires.
    pub fn take_seen_expiry(&mut self) -> Option<ClusterTime> {
        self.spaces.iter_mut().filter_map(Keyspace::take_seen_expiry).min()
    }

    /// Grows with each command whose reply depends on the present time, such as TTL.
    pub fn time_readings(&self) -> u64 {
        self.spaces.iter().chain([&*self.unused]).map(Keyspace::time_readings).sum()
    }

    /// Sets the clock without a log entry. After its reads, the caller must set the earlier value again.
    pub fn set_clock_for_reads(&mut self, clock: ClusterTime) {
        self.spaces.iter_mut().for_each(|space| space.set_clock(clock));
    }

    /// Advances the clock, which never goes back. Also deletes expired fields of hashes, leases, and keys of
    /// the etcd API. If too many fields have expired, the next log entries delete the rest.
    pub(crate) fn advance(&mut self, stamp: ClusterTime) {
        self.spaces.iter_mut().for_each(|space| space.advance(stamp));
        self.spaces[0].drop_abandoned_indexes();
        let mut count_max = lower_limits::for_expired_fields(EXPIRED_FIELDS_PER_COMMAND_MAX);
        for database in Database::all().take(self.spaces.len()) {
            if self.get(database).has_expired_fields() {
                count_max -= self.change(database, |space| space.remove_expired_fields(count_max));
            }
        }
        for database in Database::all().take(self.spaces.len()) {
            while self.get(database).extension_expiry().is_some_and(|expiry| expiry <= self.clock()) {
                self.change(database, Keyspace::expire_in_extension);
            }
            // An extension shows a key until it is deleted.
            if self.is_extended(database) && self.get(database).has_expired_keys() {
                self.change(database, |space| space.remove_expired(usize::MAX));
            }
        }
    }

    /// Whether another API uses the keys of a database. Then they are neither evicted nor swapped.
    pub fn is_extended(&self, database: Database) -> bool {
        self.get(database).extension.is_some()
    }

    /// Adds a block of an extension from a snapshot. `None` if it is invalid.
    pub(crate) fn restore_extension(&mut self, block: &[u8]) -> Option<()> {
        let (database, load) = *extension::IN_SNAPSHOTS.first()?;
        self.create_up_to(index_of(database));
        self.spaces[index_of(database)].restore_extension(block, load)
    }

    /// Adds the record of deleted keys from a snapshot. `None` if it is invalid.
    pub(crate) fn restore_deleted(&mut self, database: Database, deleted: DeletedKeys) -> Option<()> {
        self.create_up_to(index_of(database));
        self.spaces[index_of(database)].restore_deleted(deleted)
    }

    /// The memory that all keys use, in bytes.
    pub fn memory(&self) -> usize {
        self.spaces.iter().map(Keyspace::memory).sum()
    }

    /// The same, as this cluster version counts it.
    pub fn memory_in(&self, version: ClusterVersion) -> usize {
        self.spaces.iter().map(|space| space.memory_in(version)).sum()
    }

    /// The size of all keys for the steps of scripts, in bytes. It is equal in all releases.
    pub fn counted_bytes(&self) -> usize {
        self.spaces.iter().map(Keyspace::counted_bytes).sum()
    }

    /// About the length of the longest string, in bytes. It can be up to 1 MiB too low, and is too high if
    /// several strings are almost as long.
    pub fn longest_string(&self) -> usize {
        self.spaces.iter().map(Keyspace::longest_string).max().unwrap_or(0)
    }

    /// Sets the active version of the cluster.
    pub(crate) fn set_version(&mut self, version: ClusterVersion) {
        self.version = version;
        self.spaces.iter_mut().for_each(|space| space.set_version(version));
        self.unused = unused_keyspace(version);
    }

    /// Changes the settings of the cluster, also for the commands.
    pub(crate) fn set_settings(&mut self, settings: Settings) {
        self.settings = settings;
        self.spaces.iter_mut().for_each(|space| space.settings = settings);
    }

    /// The settings of the cluster.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The same, to change them. Commands only see what `Store::change_settings` has set.
    pub fn settings_mut(&mut self) -> &mut Settings {
        &mut self.settings
    }

    /// The number of keys that were evicted since this node has started.
    pub fn evicted(&self) -> u64 {
        self.evicted
    }

    /// The number of keys that were deleted because they had expired, since this node has started.
    pub fn expired(&self) -> u64 {
        self.spaces.iter().map(Keyspace::expired).sum()
    }

    /// Counts the keys that a read has found and not found.
    pub fn count_read(&self, hits: u64, misses: u64) {
        self.hits.add(hits);
        self.misses.add(misses);
    }

    /// How many keys reads have found and not found since this node has started.
    pub fn reads(&self) -> (u64, u64) {
        (self.hits.get(), self.misses.get())
    }

    /// Evicts a key.
    pub fn evict(&mut self, database: Database, key: &Key) {
        let evicted =
            self.change(database, |space| space.take(key).inspect(|_| space.notify(key, "evicted")));
        self.evicted += u64::from(evicted.is_some());
    }

    /// Must be called when these databases, which were loaded from a snapshot, replace others. Takes over
    /// their counters, and frees their memory in steps.
    pub fn take_over(&mut self, replaced: &mut Databases) {
        self.evicted = replaced.evicted;
        (self.hits, self.misses) = (replaced.hits.clone(), replaced.misses.clone());
        self.free(replaced);
    }

    /// Takes over the memory of databases that are not used any more. Freeing millions of keys at once would
    /// take too long, so [`Databases::free_garbage`] frees them in steps.
    pub fn free(&mut self, unused: &mut Databases) {
        unused.spaces.iter_mut().for_each(|space| self.spaces[0].take_over(space));
    }

    /// Frees a part of the memory of deleted keys. Returns whether there is more. Must be called in each turn
    /// of the event loop.
    pub fn free_garbage(&mut self) -> bool {
        self.spaces.iter_mut().any(Keyspace::free_garbage)
    }

    /// Starts or stops recording when keys were last accessed.
    pub fn track_accesses(&mut self, is_needed: bool) {
        self.track_usage(is_needed.then_some(Usage::Recency));
    }

    /// Sets what is recorded about the accesses to keys.
    pub fn track_usage(&mut self, usage: Option<Usage>) {
        self.spaces.iter_mut().for_each(|space| space.track_usage(usage));
    }

    /// Sets whether the next accesses are collected for the leader, if accesses are recorded at all.
    pub fn collect_accesses(&mut self, is_wanted: bool) {
        self.collected().for_each(|it| it.is_collecting = is_wanted);
    }

    /// Whether [`Databases::take_collected_accesses`] would return any.
    pub fn has_collected_accesses(&mut self) -> bool {
        self.collected().any(|it| !it.hashes.get_mut().is_empty())
    }

    /// Removes the collected accesses. Each is the number of a database and the hash of a key.
    pub fn take_collected_accesses(&mut self) -> Vec<(u8, u32)> {
        let mut accesses = Vec::new();
        for (number, space) in (0..).zip(&mut self.spaces) {
            let hashes = space.access_times.as_mut().map(|it| std::mem::take(it.collected.hashes.get_mut()));
            accesses.extend(hashes.into_iter().flatten().map(|hash| (number, hash)));
        }
        accesses
    }

    /// Records the accesses that another node has collected.
    pub fn record_accesses(&self, now: ClusterTime, accesses: &[(u8, u32)]) {
        for (count, (number, hash)) in (0..).zip(accesses) {
            if let Some(times) = self.spaces.get(usize::from(*number)).and_then(|it| it.access_times.as_ref())
            {
                times.record(*hash, now, now.0.rotate_left(20) ^ count);
            }
        }
    }

    fn collected(&mut self) -> impl Iterator<Item = &mut crate::memory::access_times::Collected> {
        self.spaces.iter_mut().filter_map(|space| Some(&mut space.access_times.as_mut()?.collected))
    }

    /// Tells the databases whether this node executes all reads at this time, for OBJECT IDLETIME.
    pub fn see_all_reads(&mut self, now: Option<ClusterTime>) {
        let now = now.filter(|_| self.version.has(Rule::IdleTimes));
        self.spaces.iter_mut().for_each(|space| space.see_all_reads(now));
    }

    /// For each database in [`Databases::stored`]: the average time until its keys expire, in milliseconds.
    pub fn average_times_to_live(&self) -> impl Iterator<Item = u64> {
        self.spaces.iter().map(Keyspace::average_time_to_live)
    }

    /// The number of hashes with fields that expire, for each database.
    pub fn expiring_hashes(&self) -> impl Iterator<Item = usize> {
        self.spaces.iter().map(Keyspace::expiring_hashes)
    }

    /// The number of fields of hashes that this node has deleted because they had expired.
    pub fn expired_fields(&self) -> u64 {
        self.spaces.iter().map(Keyspace::expired_fields).sum()
    }

    /// The number of entries, including expired ones that were not deleted yet.
    pub(crate) fn entries(&self) -> usize {
        self.spaces.iter().map(Keyspace::entries).sum()
    }

    /// When the next key, field of a hash, or lease of the etcd API expires.
    pub(crate) fn next_expiry(&self) -> Option<ClusterTime> {
        self.spaces.iter().filter_map(Keyspace::next_expiry).min()
    }

    /// A digest of keys, values, expiry times, clocks and revision. Empty databases have no part in it.
    pub(crate) fn digest(&self) -> u64 {
        let mut sum = 0u64;
        for (number, space) in (0..).zip(&self.spaces) {
            // Each database has a different factor, so the sum changes if databases are swapped. All factors
            // are odd, so no bits of a digest are lost.
            let factor = 2 * number + 1;
            sum = sum.wrapping_add(space.digest().wrapping_mul(factor));
        }
        let numbers = [sum, self.clock().0, self.revision().0].map(u64::to_le_bytes);
        let digest = xxh3_64_with_seed(numbers.as_flattened(), self.wall_offset().to_bits());
        digest.wrapping_add(self.settings.digest()).wrapping_add(self.recent_deletions.digest())
    }

    /// Recalculates the digests of all databases, to check the snapshot of an earlier build.
    pub(crate) fn sum_digests(&mut self, as_old_build: bool) {
        self.spaces.iter_mut().for_each(|space| space.sum_digests(as_old_build));
    }

    /// Starts a snapshot in blocks of about this size.
    pub(crate) fn begin_snapshot(&mut self, bytes: usize) {
        for (database, space) in Database::all().zip(&mut self.spaces) {
            space.begin_snapshot(database, bytes);
        }
    }

    /// The next block of the snapshot. `None`: the snapshot is complete.
    pub(crate) fn next_snapshot_block(&mut self) -> Option<Vec<u8>> {
        loop {
            // The blocks of one database must follow each other, because a collection can continue in the
            // next block. So the databases are written in the order of their numbers when the snapshot began,
            // even if they were swapped since then.
            let unfinished = self.spaces.iter_mut().filter(|space| space.snapshot_database().is_some());
            let next = unfinished.min_by_key(|space| space.snapshot_database())?;
            if let Some(block) = next.next_snapshot_block() {
                return Some(block);
            }
        }
    }

    /// Cancels the snapshot.
    pub(crate) fn cancel_snapshot(&mut self) {
        self.spaces.iter_mut().for_each(Keyspace::cancel_snapshot);
    }

    /// Adds an entry of a snapshot. Returns `None` if the snapshot is invalid: the revision is too high or
    /// the key already exists.
    pub(crate) fn restore(&mut self, database: Database, key: &Key, entry: Entry) -> Option<()> {
        self.create_up_to(index_of(database));
        self.spaces[index_of(database)].restore(key, entry)
    }
}

/// The contents of a database that was never written to.
fn unused_keyspace(version: ClusterVersion) -> Box<Keyspace> {
    let mut unused = Box::<Keyspace>::default();
    // Log entries of version 5 keep the results of build 06f8c339, in which this database has version 4.
    unused.set_version(if version.has(Rule::CurrentEmptyDatabases) { version } else { ClusterVersion::V4 });
    unused
}

/// The position of a database in [`Databases::spaces`].
fn index_of(database: Database) -> usize {
    usize::from(database.number())
}

/// An empty database equals one that was never written to.
impl PartialEq for Databases {
    fn eq(&self, other: &Databases) -> bool {
        let clocks = |all: &Databases| (all.clock(), all.wall_offset(), all.revision());
        (clocks(self), self.settings) == (clocks(other), other.settings)
            && self.recent_deletions == other.recent_deletions
            && Database::all().all(|database| {
                let (one, other) = (self.get(database), other.get(database));
                let are_empty = one.entries() == 0 && other.entries() == 0;
                are_empty && one.digest() == other.digest() || one == other
            })
    }
}

impl Eq for Databases {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_base::prng::Prng;

    use super::*;
    use crate::{Expiry, SupportedVersions};

    /// For each database: the value and the expiry time of each key.
    type Model = [BTreeMap<Key, (String, ClusterTime)>; 4];

    const KEYS: [&str; 3] = ["a", "b", "c"];

    fn change(databases: &mut Databases, model: &mut Model, prng: &mut Prng) {
        let [one, other] = [(); 2].map(|()| Database::all().nth(prng.place(model.len())).expect("it exists"));
        let key = Key::from(KEYS[prng.place(KEYS.len())]);

        match prng.below(10) {
            0..3 => {
                databases.swap(one, other);
                model.swap(index_of(one), index_of(other));
            }
            3 => {
                databases.change(one, Keyspace::clear);
                model[index_of(one)].clear();
            }
            4 => {
                let taken = databases.change(one, |space| space.take(&key));
                assert_eq!(taken.is_some(), model[index_of(one)].remove(&key).is_some());
            }
            _ => {
                let value = prng.below(1_000).to_string();
                let time = ClusterTime(1 + prng.below(99));
                databases.change(one, |space| space.put(key.clone(), value[..].into(), Expiry::At(time)));
                model[index_of(one)].insert(key, (value, time));
            }
        }
    }

    fn check(databases: &Databases, model: &Model) {
        for (database, keys) in Database::all().zip(model) {
            let space = databases.get(database);
            assert_eq!(space.stored(), (keys.len(), keys.len()));

            for (key, (value, time)) in keys {
                assert_eq!(space.string(key), Ok(Some(value.as_bytes())));
                assert_eq!(space.get(key).and_then(crate::keys::entry::EntryRef::expires_at), Some(*time));
            }
        }

        assert_eq!(databases.next_expiry(), model.iter().flatten().map(|(_, (_, time))| *time).min());
    }

    #[test]
    fn any_mix_of_writes_swaps_and_flushes_is_kept_or_undone() {
        for seed in 0..20 {
            let mut prng = Prng::new(seed);
            let mut model = Model::default();
            let mut databases = Databases::default();
            databases.set_version(SupportedVersions::default().latest);

            for _ in 0..6 {
                let mut changed = model.clone();
                databases.record_old_entries();
                (0..10).for_each(|_| change(&mut databases, &mut changed, &mut prng));

                if prng.chance(500) {
                    assert!(databases.undo());
                } else {
                    databases.forget_old_entries();
                    model = changed;
                }
                check(&databases, &model);
            }
        }
    }

    #[test]
    fn all_databases_share_the_limit_for_deleting_expired_keys() {
        let mut databases = Databases::default();
        for (database, key) in Database::all().take(3).flat_map(|it| KEYS.map(|key| (it, key))) {
            databases.change(database, |space| space.put(key.into(), "v".into(), Expiry::At(ClusterTime(5))));
        }
        databases.advance(ClusterTime(5));

        assert_eq!([4; 4].map(|count_max| databases.remove_expired(count_max)), [4, 4, 1, 0]);
        assert_eq!((databases.entries(), databases.expired()), (0, 9));
    }
}
