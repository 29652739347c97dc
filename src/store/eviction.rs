//! Chooses the keys to evict when the memory limit is exceeded.
//!
//! Only the leader does this. It writes the names of the keys to the log, so all nodes evict the same ones.
//!
//! For LRU, LFU and LRM, it compares a few keys, as Redis does, and evicts the least valuable one. Keys are
//! in the order of their hashes, so neighbours are a random sample, and are close to each other in memory. If
//! too few of them have an expiry time for a `volatile` policy, the index of expiry times provides more.
//!
//! Keys of the etcd API are never evicted, because they can be locks.

use std::collections::BTreeSet;
use std::ops::Bound;

use quorate_base::limits::{EVICTED_KEY_BYTES_MAX, EVICTED_PER_COMMAND_MAX};
use quorate_base::prng::Prng;

use super::databases::Databases;
use super::key::{Key, KeyRef};
use super::keyspace::Keyspace;
use super::settings::EvictionPolicy;
use super::types::Database;

/// The number of keys that are compared, like `maxmemory-samples` in Redis.
const SAMPLES: usize = 10;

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
            EvictionPolicy::AllKeysRandom | EvictionPolicy::VolatileRandom => {
                self.choose_random(&mut selection, policy, 1);
            }
            _ => self.choose_random(&mut selection, policy, SAMPLES),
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

    /// Repeatedly compares this number of random keys, and chooses the least valuable one.
    fn choose_random(&self, selection: &mut Selection, policy: EvictionPolicy, samples: usize) {
        let (mut prng, entries) = (self.get(Database::default()).random(), self.candidates(policy));
        // Some attempts fail, because all keys that they visit are already chosen.
        for _ in 0..2 * EVICTED_PER_COMMAND_MAX {
            if selection.is_complete() || selection.victims.len() == entries {
                return;
            }
            let database = self.random_database(policy, &mut prng);
            let space = self.get(database);
            let random_hash = u32::try_from(prng.next_u64() >> 32).expect("half of 64 bits");
            let first = Key::first_of(random_hash);
            // After the last key, continues with the first one.
            let neighbours = space.walk(Bound::Included(&first)).chain(space.walk(Bound::Unbounded));
            // Visits more keys than it compares, because some may already be chosen.
            let neighbours = neighbours.take(4 * SAMPLES);
            let neighbours =
                neighbours.filter(|(_, entry)| !policy.is_volatile() || entry.expires_at().is_some());
            let expiring =
                policy.is_volatile().then(|| space.expiring_from_random(&mut prng).take(4 * SAMPLES));
            let neighbours =
                neighbours.map(|(key, _)| key).chain(expiring.into_iter().flatten()).map(KeyRef::to_key);
            let is_new = |key: &Key| !selection.victims.contains(&(database, key.clone()));
            let sample = neighbours.filter(is_new).take(samples);
            if let Some(key) = sample.max_by_key(|key| dispensability(space, key, policy)) {
                selection.add(self, database, &key);
            }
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

/// The higher this number is, the sooner a policy evicts the key.
fn dispensability(space: &Keyspace, key: &Key, policy: EvictionPolicy) -> u64 {
    match policy {
        EvictionPolicy::AllKeysLfu | EvictionPolicy::VolatileLfu => {
            (u8::MAX - space.frequency(key).unwrap_or(0)).into()
        }
        EvictionPolicy::AllKeysLrm | EvictionPolicy::VolatileLrm => {
            u64::MAX - space.peek(key).map_or(0, |entry| entry.revision().0)
        }
        _ => space.idle(key).into(),
    }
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

    /// Chooses a key.
    fn add(&mut self, databases: &Databases, database: Database, key: &Key) {
        self.missing_bytes = self.missing_bytes.saturating_sub(databases.memory_of(database, key));
        self.name_bytes += key.as_bytes().len();
        self.victims.insert((database, key.clone()));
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
