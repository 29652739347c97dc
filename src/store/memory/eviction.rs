//! Chooses the keys to evict when the memory limit is exceeded.
//!
//! Only the leader does this. It writes the names of the keys to the log, so all nodes evict the same ones.
//!
//! For LRU, LFU and LRM, it draws a sample with several keys for each victim, and evicts the least valuable
//! ones. Keys are in the order of their hashes, so a few neighbours are as random as one key, and are close
//! to each other in memory. But a sample must have keys from many places: otherwise some ranges of hashes
//! would lose all their keys, while unused keys accumulate in others. If too few neighbours have an expiry
//! time for a `volatile` policy, the index of expiry times provides more.
//!
//! LFU evicts the keys that were written last only if the sample has no others. Otherwise keys that were once
//! popular would fill the memory, and new ones would be evicted before their second access.
//!
//! Keys of the etcd API are never evicted, because they can be locks.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Bound;

use quorate_base::limits::{EVICTED_KEY_BYTES_MAX, EVICTED_PER_COMMAND_MAX};
use quorate_base::prng::Prng;

use super::access_times::Usage;
use crate::keys::databases::Databases;
use crate::keys::entry::EntryRef;
use crate::keys::key::{Key, KeyRef};
use crate::keys::keyspace::Keyspace;
use crate::metadata::settings::EvictionPolicy;
use crate::types::Database;

/// The number of keys in a sample for each victim, like `maxmemory-samples` in Redis.
const SAMPLES_PER_VICTIM: usize = 8;

/// The number of further keys in a sample. Without them, a single victim would often be a valuable key.
const EXTRA_SAMPLES: usize = 40;

/// The number of keys that a sample has from one place.
const NEIGHBOURS: usize = 4;

/// For LFU, a key is new until the store has had as many changes as its number of keys divided by this. Each
/// new key causes two changes in a full memory, so a sixth of the keys are new.
const NEW_KEYS_DIVISOR: usize = 3;

/// A key in a sample.
type Sampled<'a> = (Database, KeyRef<'a>, EntryRef<'a>);

/// Keys to evict, in the order of their databases.
pub type Victims = BTreeSet<(Database, Key)>;

impl Databases {
    /// Whether there are keys that may be evicted.
    pub fn can_evict(&self, policy: EvictionPolicy) -> bool {
        match policy {
            EvictionPolicy::NoEviction => false,
            _ => self.candidates(policy) > 0,
        }
    }

    /// The memory that a key uses, in bytes; 0 if it does not exist.
    pub fn memory_of(&self, database: Database, key: &Key) -> usize {
        self.get(database).memory_of(key)
    }

    /// The databases whose keys may be evicted.
    fn evictable(&self) -> impl Iterator<Item = Database> {
        Database::all().filter(|database| !self.is_extended(*database))
    }

    /// The number of keys of a database that a policy may evict.
    fn candidates_in(&self, database: Database, policy: EvictionPolicy) -> usize {
        let (all, expiring) = self.get(database).stored();
        if policy.is_volatile() { expiring } else { all }
    }

    /// The number of keys that a policy may evict.
    fn candidates(&self, policy: EvictionPolicy) -> usize {
        self.evictable().map(|database| self.candidates_in(database, policy)).sum()
    }

    /// Chooses keys that use at least this memory, in bytes. If that needs too many keys for one log entry,
    /// chooses fewer.
    pub fn choose_victims(&self, policy: EvictionPolicy, bytes: usize) -> Victims {
        let mut selection = Selection { missing_bytes: bytes, name_bytes: 0, victims: Victims::new() };
        match policy {
            EvictionPolicy::NoEviction => {}
            EvictionPolicy::VolatileTtl => self.choose_expiring(&mut selection),
            _ => self.choose_sampled(&mut selection, policy),
        }
        selection.victims
    }

    /// Chooses the keys that expire next.
    fn choose_expiring(&self, selection: &mut Selection) {
        let mut next: Vec<_> = self
            .evictable()
            .flat_map(|database| {
                let keys = self.get(database).expirations().take(EVICTED_PER_COMMAND_MAX);
                keys.map(move |(expires_at, key)| (expires_at, database, key))
            })
            .collect();
        next.sort_unstable();
        for (_, database, key) in next {
            if selection.is_complete() {
                return;
            }
            selection.add(self, database, &key.to_key());
        }
    }

    /// Chooses the least valuable keys of one sample after the other.
    fn choose_sampled(&self, selection: &mut Selection, policy: EvictionPolicy) {
        let mut prng = self.get(Database::default()).random();
        let average_bytes = (self.memory() / self.entries().max(1)).max(1);
        let is_random = matches!(policy, EvictionPolicy::AllKeysRandom | EvictionPolicy::VolatileRandom);
        let new_revisions = (self.candidates(policy) / NEW_KEYS_DIVISOR) as u64;
        while !selection.is_complete() {
            let chosen_before = selection.victims.len();
            let wanted =
                selection.missing_bytes.div_ceil(average_bytes).min(EVICTED_PER_COMMAND_MAX - chosen_before);
            let size =
                if is_random { wanted + NEIGHBOURS } else { wanted * SAMPLES_PER_VICTIM + EXTRA_SAMPLES };
            let mut sample = self.sample(policy, size, &mut prng);
            sample.sort_by_cached_key(|sampled| {
                let rank = if is_random { None } else { Some(self.rank(sampled, policy, new_revisions)) };
                (rank, prng.next_u64())
            });
            for (database, key, _) in sample {
                if selection.is_complete() || selection.victims.len() == chosen_before + wanted {
                    break;
                }
                selection.add(self, database, &key.to_key());
            }
            if selection.victims.len() == chosen_before {
                return;
            }
        }
    }

    /// About this number of random keys that a policy may evict, or all if there are no more. A key can occur
    /// several times.
    fn sample(&self, policy: EvictionPolicy, size: usize, prng: &mut Prng) -> Vec<Sampled<'_>> {
        let mut sample = Vec::new();
        if self.candidates(policy) > size {
            for _ in 0..size.div_ceil(NEIGHBOURS) {
                let database = self.random_database(policy, prng);
                let keys = neighbours(self.get(database), policy, prng);
                sample.extend(keys.map(|(key, entry)| (database, key, entry)));
            }
            return sample;
        }
        for database in self.evictable() {
            let space = self.get(database);
            let add = |(key, entry)| sample.push((database, key, entry));
            if policy.is_volatile() {
                with_entries(space, space.expirations().map(|(_, key)| key)).for_each(add);
            } else {
                space.walk(Bound::Unbounded).for_each(add);
            }
        }
        sample
    }

    /// The lower this is, the sooner a policy evicts the key. Keys that were written within the last
    /// `new_revisions` changes are new.
    fn rank(&self, (database, key, entry): &Sampled<'_>, policy: EvictionPolicy, new_revisions: u64) -> Rank {
        let (space, revision) = (self.get(*database), entry.revision().0);
        match policy {
            EvictionPolicy::AllKeysLfu | EvictionPolicy::VolatileLfu => Rank::Frequency {
                is_new: space.revision().0 - revision < new_revisions,
                frequency: space.accesses(Usage::Frequency).map(|it| it.frequency(key.hash(), space.clock())),
                revision,
            },
            EvictionPolicy::AllKeysLrm | EvictionPolicy::VolatileLrm => Rank::Revision(revision),
            _ => Rank::Idle(Reverse(
                space.accesses(Usage::Recency).map(|it| it.idle(key.hash(), space.clock())),
            )),
        }
    }

    /// The database of a random key. So databases with more keys are chosen more often.
    fn random_database(&self, policy: EvictionPolicy, prng: &mut Prng) -> Database {
        let mut key_number = prng.place(self.candidates(policy));
        for database in self.evictable() {
            let entries = self.candidates_in(database, policy);
            if key_number < entries {
                return database;
            }
            key_number -= entries;
        }
        unreachable!("the number is below that of all keys")
    }
}

/// A few keys from a random place that a policy may evict.
fn neighbours<'a>(
    space: &'a Keyspace,
    policy: EvictionPolicy,
    prng: &mut Prng,
) -> impl Iterator<Item = (KeyRef<'a>, EntryRef<'a>)> + use<'a> {
    let is_volatile = policy.is_volatile();
    let first = Key::first_of(u32::try_from(prng.next_u64() >> 32).expect("half of 64 bits"));
    // After the last key, continues with the first one.
    let visited = space
        .entries
        .range(Bound::Included(&first))
        .chain(space.entries.range(Bound::Unbounded))
        .take(4 * NEIGHBOURS);
    let expiring = is_volatile.then(|| with_entries(space, space.expiring_from_random(prng)));
    let evictable = visited.filter(move |(_, entry)| !is_volatile || entry.expires_at().is_some());
    evictable.chain(expiring.into_iter().flatten()).take(NEIGHBOURS)
}

/// Adds the entries to stored keys.
fn with_entries<'a>(
    space: &'a Keyspace,
    keys: impl Iterator<Item = KeyRef<'a>>,
) -> impl Iterator<Item = (KeyRef<'a>, EntryRef<'a>)> {
    keys.filter_map(|key| Some((key, space.entries.get(&key.to_key())?)))
}

/// The value of a key for LRU, LFU or LRM. What is not recorded is `None`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Rank {
    Idle(Reverse<Option<u32>>),
    Frequency { is_new: bool, frequency: Option<u8>, revision: u64 },
    Revision(u64),
}

/// The keys that were chosen so far.
struct Selection {
    /// The memory that must still be freed, in bytes.
    missing_bytes: usize,
    /// The total length of the names of the chosen keys, in bytes.
    name_bytes: usize,
    victims: Victims,
}

impl Selection {
    /// Whether the chosen keys use enough memory, or are as many as one log entry may evict.
    fn is_complete(&self) -> bool {
        self.missing_bytes == 0
            || self.name_bytes >= EVICTED_KEY_BYTES_MAX
            || self.victims.len() == EVICTED_PER_COMMAND_MAX
    }

    /// Chooses a key, unless it is chosen already.
    fn add(&mut self, databases: &Databases, database: Database, key: &Key) {
        if self.victims.insert((database, key.clone())) {
            self.missing_bytes = self.missing_bytes.saturating_sub(databases.memory_of(database, key));
            self.name_bytes += key.as_bytes().len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterTime, Expiry, MemoryLimit};

    const VALUE_BYTES: usize = 1_000;

    /// Two databases with this number of keys each.
    fn filled(keys: u64) -> Databases {
        let mut databases = Databases::default();
        for (database, number) in (0..keys).flat_map(|number| [(0, number), (5, number)]) {
            let key = Key::from(&*number.to_string());
            let expiry =
                if number % 2 == 0 { Expiry::At(ClusterTime(1_000_000 - number)) } else { Expiry::Never };
            let database = Database::new(database).expect("it exists");
            databases.change(database, |space| space.put(key, vec![7; VALUE_BYTES].into(), expiry));
        }
        databases
    }

    fn evict(databases: &mut Databases, victims: &Victims) {
        for (database, key) in victims {
            assert!(databases.change(*database, |space| space.take(key)).is_some(), "each is chosen once");
        }
    }

    #[test]
    fn enough_keys_are_chosen_until_none_is_left() {
        for policy in EvictionPolicy::ALL {
            let mut databases = filled(300);
            while databases.can_evict(policy) {
                let before = databases.memory();
                let victims = databases.choose_victims(policy, 20 * VALUE_BYTES);
                evict(&mut databases, &victims);
                let freed = before - databases.memory();
                let is_enough = (20 * VALUE_BYTES..22 * VALUE_BYTES).contains(&freed);
                assert!(is_enough || databases.entries() <= 320, "{policy:?}: {freed} bytes");
                assert!(!victims.is_empty());
            }
            let left = match policy {
                EvictionPolicy::NoEviction => 600,
                _ if policy.is_volatile() => 300,
                _ => 0,
            };
            assert_eq!(databases.entries(), left, "{policy:?}");
            assert_eq!(databases.memory() == 0, left == 0, "{policy:?}");
        }
    }

    #[test]
    fn keys_of_the_etcd_api_are_not_evicted() {
        let mut databases = filled(10);
        databases.change(Database::new(5).expect("it exists"), Keyspace::enable_etcd);
        for policy in [EvictionPolicy::AllKeysRandom, EvictionPolicy::VolatileTtl] {
            let victims = databases.choose_victims(policy, usize::MAX);
            assert!(!victims.is_empty() && victims.iter().all(|(database, _)| database.number() == 0));
        }
        Database::all().take(1).for_each(|first| databases.change(first, Keyspace::clear));
        assert!(!databases.can_evict(EvictionPolicy::AllKeysLru));
    }

    #[test]
    fn one_log_entry_evicts_a_limited_number_of_keys() {
        let databases = filled(2_000);
        for policy in [EvictionPolicy::AllKeysLru, EvictionPolicy::AllKeysRandom, EvictionPolicy::VolatileTtl]
        {
            assert_eq!(databases.choose_victims(policy, usize::MAX).len(), EVICTED_PER_COMMAND_MAX);
        }
    }

    #[test]
    fn the_keys_that_expire_next_are_evicted_first() {
        let databases = filled(100);
        let victims = databases.choose_victims(EvictionPolicy::VolatileTtl, 3 * VALUE_BYTES);
        let names = victims.iter().map(|(database, key)| (database.number(), key.as_bytes()));
        assert_eq!(names.collect::<BTreeSet<_>>(), [(0, &b"98"[..]), (0, b"96"), (5, b"98")].into());
    }

    /// Reads one fifth of all keys, and then chooses keys to evict. Returns which fraction of these was read.
    fn evicted_recently_accessed(policy: EvictionPolicy) -> f64 {
        let mut databases = filled(5_000);
        databases.track_usage(MemoryLimit { bytes: 1, policy }.usage());
        databases.advance(ClusterTime(100_000));
        let is_read = |key: &Key| key.hash().is_multiple_of(5);
        let read = |space: &Keyspace| {
            let keys = space.walk(Bound::Unbounded).map(|(key, _)| key.to_key());
            keys.filter(is_read).for_each(|key| assert!(space.contains(&key)));
        };
        Database::all().for_each(|database| read(databases.get(database)));
        let victims = databases.choose_victims(policy, 500 * VALUE_BYTES);
        let recent = victims.iter().filter(|(_, key)| is_read(key)).count();
        recent as f64 / victims.len() as f64
    }

    #[test]
    fn keys_that_were_accessed_recently_are_evicted_last() {
        for policy in &EvictionPolicy::ALL[1..] {
            let (fraction, counts_reads) = (evicted_recently_accessed(*policy), policy.name().ends_with('u'));
            assert!(if counts_reads { fraction < 0.01 } else { fraction > 0.1 }, "{policy:?}: {fraction}");
        }
    }

    #[test]
    fn keys_that_were_changed_recently_are_evicted_last() {
        for policy in [EvictionPolicy::AllKeysLrm, EvictionPolicy::VolatileLrm] {
            // The keys were written in the order of their numbers.
            let victims = filled(2_000).choose_victims(policy, 100 * VALUE_BYTES);
            let number =
                |key: &Key| String::from_utf8_lossy(key.as_bytes()).parse::<usize>().expect("a number");
            let average = victims.iter().map(|(_, key)| number(key)).sum::<usize>() / victims.len();
            assert!(average < 400, "{policy:?}: {average}");
        }
    }
}
