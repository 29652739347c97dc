//! How often a cache misses with LRU and LFU, in virtual time. The loads are those of
//! `tests/bench/eviction.py`, and docs/measurements/eviction.md has Valkey's results for them.

use quorate_base::prng::Prng;

use crate::{ClusterTime, Database, Databases, EvictionPolicy, Expiry, Key, MemoryLimit};

/// The number of keys that fit.
const KEYS: u64 = 2_000;

/// The number of requests. Misses are counted after the first quarter.
const REQUESTS: u64 = 40_000;

/// A client that writes each key that it has missed, with one request in each millisecond.
struct Cache {
    databases: Databases,
    policy: EvictionPolicy,
    time: u64,
}

impl Cache {
    /// Returns whether the key was missing.
    fn request(&mut self, number: u64) -> bool {
        let (key, database) = (Key::from(&*format!("{number:010}")), Database::default());
        self.time += 1;
        self.databases.track_usage(MemoryLimit { bytes: 1, policy: self.policy }.usage());
        if self.databases.get(database).contains(&key) {
            return false;
        }
        self.databases.advance(ClusterTime(self.time));
        let expiry =
            if self.policy.is_volatile() { Expiry::At(ClusterTime(self.time << 8)) } else { Expiry::Never };
        self.databases.change(database, |space| space.put(key, vec![7; 10].into(), expiry));
        if self.databases.entries() as u64 > KEYS {
            for (database, key) in self.databases.choose_victims(self.policy, 1) {
                self.databases.evict(database, &key);
            }
        }
        true
    }
}

/// The percentage of misses. `load` returns the key for the request with a number, or `None` for a key that
/// is only requested once. Those do not count.
fn misses(policy: EvictionPolicy, mut load: impl FnMut(u64, &mut Prng) -> Option<u64>) -> f64 {
    let (mut cache, mut prng) =
        (Cache { databases: Databases::default(), policy, time: 1 << 30 }, Prng::new(1));
    let once = |number: u64| 1_000_000 + number;
    (0..KEYS).for_each(|number| assert!(cache.request(once(REQUESTS + number))));
    let (mut missed, mut counted) = (0, 0);
    for number in 0..REQUESTS {
        let key = load(number, &mut prng);
        let is_missing = cache.request(key.unwrap_or(once(number)));
        if key.is_some() && number >= REQUESTS / 4 {
            (missed, counted) = (missed + u32::from(is_missing), counted + 1);
        }
    }
    let percent = 100.0 * f64::from(missed) / f64::from(counted);
    println!("{policy:?}: {percent:.2} %");
    percent
}

/// Compares LRU and LFU with Valkey's percentages of misses.
fn assert_like_valkey(valkey: [f64; 2], load: impl Fn(u64, &mut Prng) -> Option<u64>) {
    let ours = [EvictionPolicy::AllKeysLru, EvictionPolicy::AllKeysLfu].map(|policy| misses(policy, &load));
    assert!(ours[0] < valkey[0] + 1.0 && ours[1] < valkey[1] + 1.0, "{ours:?}");
}

#[test]
fn a_hot_fifth_stays_among_keys_that_are_written_once() {
    for policy in [EvictionPolicy::AllKeysLru, EvictionPolicy::AllKeysLfu, EvictionPolicy::VolatileLru] {
        assert!(
            misses(policy, |number, prng| (!number.is_multiple_of(4)).then(|| prng.below(KEYS / 5))) < 0.02
        );
    }
}

#[test]
fn zipf_traffic_misses_no_more_often_than_in_valkey() {
    let add = |sum: &mut u64, rank: u64| {
        *sum += (1 << 32) / rank;
        Some(*sum)
    };
    let sums: Vec<u64> = (1..=10 * KEYS).scan(0, add).collect();
    let load = |_, prng: &mut Prng| {
        let drawn = prng.below(sums[sums.len() - 1]);
        Some(sums.partition_point(|sum| *sum <= drawn) as u64)
    };
    assert_like_valkey([30.7, 29.2], load);
}

#[test]
fn a_hot_half_misses_no_more_often_during_scans_than_in_valkey() {
    let load = |number: u64, prng: &mut Prng| {
        let is_scanning = number % (5 * KEYS) >= 3 * KEYS && !number.is_multiple_of(4);
        (!is_scanning).then(|| prng.below(KEYS / 2))
    };
    assert_like_valkey([14.4, 3.1], load);
}

#[test]
fn a_moving_hot_half_misses_no_more_often_than_in_valkey() {
    let load = |number: u64, prng: &mut Prng| Some(number / 8 + prng.below(KEYS / 2));
    assert_like_valkey([12.4, 16.1], load);
}

#[test]
fn a_hot_set_that_is_replaced_misses_no_more_often_than_in_valkey() {
    let load = |number: u64, prng: &mut Prng| Some(number / (4 * KEYS) * KEYS + prng.below(KEYS * 3 / 4));
    assert_like_valkey([16.2, 31.5], load);
}
