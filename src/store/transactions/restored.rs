//! Revisions in a cluster that was created from the data of another one.
//!
//! The old cluster has given out revisions that the data does not show, and so may another cluster that was
//! restored from the same data before. So revisions continue at a number that is derived from the wall clock.
//! It grows as fast as 14 digits allow, because Lua rounds longer numbers when it writes them.
//!
//! Release 0.4.0 derived numbers with 15 digits. A backup does not show whether that release has restored it,
//! so all data that it could read continues with its numbers.
//!
//! Known limitation: a restored cluster that changes keys faster than that, on average, gets ahead of the
//! number. Only a backup from then on shows this.

use quorate_base::time::WallClock;

use crate::keys::entry::{RESTORED_MIN, Revision};
use crate::state_machine::Store;
use crate::types::Database;

/// The first number with 15 digits.
const LONG_MIN: u64 = 100_000_000_000_000;

/// If the data is ahead of the derived number, a multiple of this is added.
const LEAP: u64 = 1_000_000_000_000;

/// Derives revisions from the wall clock.
struct Scale {
    epoch: WallClock,
    at_epoch: u64,
    per_millisecond: u64,
}

/// Begins with 2026, and has 14 digits until 2052.
const SHORT: Scale =
    Scale { epoch: WallClock(1_767_225_600_000), at_epoch: RESTORED_MIN, per_millisecond: 100 };

/// That of release 0.4.0, which was 0 at the beginning of 2025. It is below 2^53 until 2053.
const LONG: Scale =
    Scale { epoch: WallClock(1_745_689_600_001), at_epoch: LONG_MIN + 10_000, per_millisecond: 10_000 };

/// A later time is that of a wrong clock: the beginning of 2200.
const TIME_MAX: WallClock = WallClock(7_258_118_400_000);

impl Scale {
    fn at(&self, time: u64) -> u64 {
        self.at_epoch + time.saturating_sub(self.epoch.0) * self.per_millisecond
    }
}

/// The revision at which data continues that had the revision `old` at the time `written`.
fn raised(old: u64, written: WallClock, now: WallClock) -> u64 {
    let scale = if old < LONG_MIN { SHORT } else { LONG };
    let now = if now.0 <= TIME_MAX.0 { now.0 } else { 0 };
    let lead = (old + 1).saturating_sub(scale.at(written.0.min(now)));
    scale.at(now) + lead.next_multiple_of(LEAP)
}

impl Store {
    /// Raises the revision of the store and that of the etcd API above all that earlier clusters have given
    /// out until `now`. Deletes the history of the etcd API, so that their watches end as compacted. Keys
    /// keep their revisions.
    pub fn raise_revisions(&mut self, now: WallClock) {
        let etcd = self.databases().get(Database::ETCD).etcd().map(crate::etcd::EtcdKeys::revision);
        let old = self.databases().revision().0.max(etcd.unwrap_or(0)).min(u64::MAX / 2);
        let new = raised(old, self.wall_offset().wall(self.clock()), now);
        self.skip_revisions(new);
        if etcd.is_some() {
            self.databases_mut().change(Database::ETCD, |space| {
                space.etcd_mut().expect("it was just found").continue_at(new);
            });
        }
    }

    /// Treats the revisions up to `last` as given out.
    pub fn skip_revisions(&mut self, last: u64) {
        let revision = self.databases().revision().max(Revision(last));
        self.databases_mut().change(Database::default(), |space| space.set_revision(revision));
    }

    /// Makes [`Store::raise_revisions`] continue above every restore by release 0.4.0.
    pub fn use_long_revisions(&mut self) {
        self.skip_revisions(LONG_MIN);
    }

    /// Whether new revisions have more than 14 digits.
    pub fn has_long_revisions(&self) -> bool {
        self.databases().revision().0 >= LONG_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Expiry, Key, Keyspace};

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
            let mut backup = Store::latest();
            if has_used_etcd {
                write(&mut backup);
            }
            let mut highest = write(&mut backup.clone())[1];
            for milliseconds in [0, 51] {
                let mut store = backup.clone();
                store.raise_revisions(WallClock(NOW.0 + milliseconds));
                assert!(write(&mut store).iter().all(|revision| *revision > highest + 1));
                highest = (0..5_000).flat_map(|_| write(&mut store)).max().expect("some writes");
                assert!(highest < LONG_MIN);
            }
        }
    }

    #[test]
    fn revisions_grow_and_stay_short_even_if_the_clock_is_wrong() {
        for clock in [0, SHORT.epoch.0 + 1, NOW.0 - 1, u64::MAX] {
            let old = SHORT.at(NOW.0);
            assert!((old + 1_000_000_000..LONG_MIN).contains(&raised(old, NOW, WallClock(clock))), "{clock}");
        }
    }

    #[test]
    fn a_cluster_that_is_ahead_of_the_clock_leaps_once() {
        let after = |seconds: u64| WallClock(NOW.0 + seconds * 1_000);
        let mut revision = SHORT.at(NOW.0) + 5_000_000;
        for restore in 0..1_000 {
            revision = raised(revision + 10, after(2 * restore), after(2 * restore + 1));
        }
        assert_eq!(revision, SHORT.at(after(1_999).0) + LEAP);
    }

    #[test]
    fn long_revisions_do_not_depend_on_the_age_of_the_backup() {
        for written in [0, NOW.0 - 86_400_000, NOW.0] {
            assert_eq!(raised(LONG_MIN, WallClock(written), NOW), 643_104_000_000_000);
        }
    }

    #[test]
    fn data_that_release_0_4_has_restored_continues_above_its_later_restores() {
        let (restored, a_minute_later) = (643_104_000_000_000, 643_104_600_000_000);
        let new = raised(restored + 7, WallClock(NOW.0 + 1_000), WallClock(NOW.0 + 60_001));
        assert_eq!(new, a_minute_later + 10_000);
    }
}
