//! Revisions in a cluster that was created from the data of another one.
//!
//! The old cluster has given out revisions that the data does not show, and so may another cluster that was
//! restored from the same data before. So revisions continue at a number that is derived from the wall clock,
//! and that grows faster than any cluster can change keys.

use quorate_base::time::WallClock;

use super::entry::Revision;
use super::state_machine::Store;
use super::types::Database;

/// The time at which the derived number is 0: the beginning of 2025. Until 2053, the number is below 2^53, so
/// it is exact in Lua and JavaScript.
const EPOCH: WallClock = WallClock(1_735_689_600_000);

/// How fast the derived number grows: ten million per second.
const REVISIONS_PER_MILLISECOND: u64 = 10_000;

/// By how much revisions grow if the clock is wrong. Only a restored cluster has such a high revision.
pub(super) const RESTORED_MIN: u64 = 1 << 44;

impl Store {
    /// Raises the revision of the store and that of the etcd API above all that earlier clusters have given
    /// out until `now`. Deletes the history of the etcd API, so that their watches end as compacted. Keys
    /// keep their revisions.
    pub fn raise_revisions(&mut self, now: WallClock) {
        let etcd = self.databases().get(Database::ETCD).etcd().map(super::etcd::EtcdKeys::revision);
        let old = self.databases().revision().0.max(etcd.unwrap_or(0));
        let derived = now.0.saturating_sub(EPOCH.0).saturating_mul(REVISIONS_PER_MILLISECOND);
        let is_plausible =
            (old.saturating_add(1).max(RESTORED_MIN)..Revision::LIMIT.0 / 2).contains(&derived);
        let new = if is_plausible { derived } else { old.saturating_add(RESTORED_MIN) };
        self.databases_mut().change(Database::default(), |space| space.set_revision(Revision(new)));
        if etcd.is_some() {
            self.databases_mut().change(Database::ETCD, |space| {
                space.etcd_mut().expect("it was just found").continue_at(new);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterVersion, Expiry, Key, Keyspace};

    const NOW: WallClock = WallClock(1_800_000_000_000);

    /// Writes a key of the etcd API. Returns its two revisions, and the oldest one that a watch can begin at.
    fn write(store: &mut Store) -> [u64; 3] {
        store.databases_mut().change(Database::ETCD, Keyspace::enable_etcd);
        let put = |space: &mut Keyspace| space.put(Key::from("k"), "1".into(), Expiry::Never);
        store.databases_mut().change(Database::ETCD, put);
        let space = store.databases().get(Database::ETCD);
        let etcd = space.etcd().expect("it was enabled");
        [space.revision().0, etcd.revision(), etcd.history().compacted()]
    }

    #[test]
    fn each_restore_of_the_same_data_continues_above_the_one_before() {
        for has_used_etcd in [true, false] {
            let mut backup = Store::default();
            backup.activate(ClusterVersion::V6);
            if has_used_etcd {
                write(&mut backup);
            }
            let mut highest = write(&mut backup.clone())[1];
            for milliseconds in [0, 1] {
                let mut store = backup.clone();
                store.raise_revisions(WallClock(NOW.0 + milliseconds));
                assert!(write(&mut store).iter().all(|revision| *revision > highest + 1));
                highest = (0..5_000).flat_map(|_| write(&mut store)).max().expect("some writes");
                assert!(highest < 1 << 53);
            }
        }
    }

    #[test]
    fn revisions_grow_even_if_the_clock_is_wrong() {
        for clock in [0, EPOCH.0 + 1, NOW.0 - 1, u64::MAX] {
            let mut store = Store::default();
            write(&mut store);
            store.raise_revisions(NOW);
            let before = write(&mut store)[0];
            store.raise_revisions(WallClock(clock));
            let expected = before + RESTORED_MIN;
            assert_eq!(write(&mut store), [expected + 1, expected + 1, expected]);
        }
    }
}
