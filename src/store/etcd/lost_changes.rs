//! Which keys the changes have concerned that the history no longer has, so that other watches can continue.
//!
//! All keys are divided into segments, each with the revisions of its latest lost changes. A changed key gets
//! a segment of its own. If there are too many, neighbors with long common prefixes are joined. So a loss can
//! be reported by mistake, but is never overlooked.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Change, KeyRange, RangeEnd};
use crate::bytes::Bytes;

/// Above this number of segments, half of them are joined with others.
const SEGMENTS_MAX: usize = 4_096;

/// Keys that only differ after this number of bytes share a segment.
const PREFIX_BYTES_MAX: usize = 128;

/// The latest revisions at which some keys have lost a change; 0 if there is none.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Losses {
    /// A put or a deletion.
    pub(super) change: u64,
    pub(super) deletion: u64,
}

impl Losses {
    fn join(self, other: Losses) -> Losses {
        Losses { change: self.change.max(other.change), deletion: self.deletion.max(other.deletion) }
    }

    fn digest(self, start: &[u8]) -> u64 {
        xxh3_64_with_seed(start, self.change ^ self.deletion.rotate_left(32))
    }
}

/// The segments of all keys.
#[derive(Clone, Default, Debug)]
pub(super) struct LostChanges {
    /// Each reaches from its key to that of the next one.
    segments: BTreeMap<Bytes, Losses>,
    /// The sum of their digests.
    digest: u64,
}

impl FromIterator<(Bytes, Losses)> for LostChanges {
    fn from_iter<T: IntoIterator<Item = (Bytes, Losses)>>(segments: T) -> LostChanges {
        let segments = BTreeMap::from_iter(segments);
        let digest = segments.iter().map(|(start, losses)| losses.digest(start)).fold(0, u64::wrapping_add);
        LostChanges { segments, digest }
    }
}

impl LostChanges {
    /// Any key may have lost changes before this revision.
    pub(super) fn all_before(revision: u64) -> LostChanges {
        let last = revision.saturating_sub(1);
        [(Bytes::default(), Losses { change: last, deletion: last })].into_iter().collect()
    }

    /// Records a change that leaves the history.
    pub(super) fn add(&mut self, change: &Change) {
        let start = prefix(&change.key);
        let (before, next) = (self.at(&start), Bytes::from([&start, &[0][..]].concat()));
        if !self.segments.contains_key(&next) {
            self.set(&next, before);
        }
        let deletion = if change.new.is_none() { change.revision } else { 0 };
        self.set(&start, before.join(Losses { change: change.revision, deletion }));
        if self.segments.len() > SEGMENTS_MAX {
            self.halve();
        }
    }

    /// The losses of all segments that overlap a range.
    pub(super) fn of(&self, range: &KeyRange) -> Losses {
        let start = prefix(&range.start);
        let end = if range.end == RangeEnd::Single { Bound::Included(&start) } else { range.bounds().1 };
        let inner = self.segments.range::<Bytes, _>((Bound::Included(&start), end));
        inner.map(|(_, losses)| *losses).fold(self.at(&start), Losses::join)
    }

    /// The segments, for a snapshot.
    pub(super) fn to_vec(&self) -> Vec<(Bytes, Losses)> {
        self.segments.iter().map(|(start, losses)| (start.clone(), *losses)).collect()
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    fn at(&self, key: &Bytes) -> Losses {
        self.segments.range::<Bytes, _>(..=key).next_back().map(|(_, losses)| *losses).unwrap_or_default()
    }

    fn set(&mut self, start: &Bytes, losses: Losses) {
        let old = self.segments.insert(start.clone(), losses).map_or(0, |old| old.digest(start));
        self.digest = self.digest.wrapping_sub(old).wrapping_add(losses.digest(start));
    }

    /// Joins half of the segments with their predecessors: those for which the result has the longest prefix.
    fn halve(&mut self) {
        let all: Vec<_> = std::mem::take(&mut self.segments).into_iter().collect();
        let common = |one: &[u8], other: &[u8]| one.iter().zip(other).take_while(|(a, b)| a == b).count();
        let rank = |at: usize| (Reverse(common(&all[at - 1].0, &all[at + 1].0)), at);
        let mut ranks: Vec<_> = (1..all.len() - 1).map(rank).collect();
        let (narrowest, ..) = ranks.select_nth_unstable(all.len() / 2);
        let mut is_joined = vec![false; all.len()];
        narrowest.iter().for_each(|(_, at)| is_joined[*at] = true);
        let mut kept: Vec<(Bytes, Losses)> = Vec::new();
        for ((start, losses), is_joined) in all.into_iter().zip(is_joined) {
            match kept.last_mut().filter(|_| is_joined) {
                Some((_, previous)) => *previous = previous.join(losses),
                None => kept.push((start, losses)),
            }
        }
        *self = kept.into_iter().collect();
    }
}

fn prefix(key: &[u8]) -> Bytes {
    key[..key.len().min(PREFIX_BYTES_MAX)].into()
}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::*;
    use crate::etcd::EtcdKeys;
    use crate::{ClusterTime, ClusterVersion};

    /// Puts or deletes a key, and keeps a history of a few changes.
    fn change(etcd: &mut EtcdKeys, key: &[u8], is_put: bool) {
        etcd.note(key, || None);
        etcd.record(None, |_| is_put.then(Bytes::default));
        etcd.end_command(ClusterTime(0), ClusterVersion::V8, Some(4_000));
        assert!(etcd.history.lost().segments.len() <= SEGMENTS_MAX);
    }

    #[test]
    fn no_lost_change_of_a_range_is_overlooked() {
        let mut prng = Prng::new(1);
        let key = |prng: &mut Prng| -> Bytes {
            let start = vec![1; prng.pick(&[1, 2, PREFIX_BYTES_MAX - 3])];
            [start, (0..prng.below(8)).map(|_| prng.pick(&[0, 1, 2, 3, 255])).collect()].concat().into()
        };
        let (mut etcd, mut all, mut spared) = (EtcdKeys::with_revision(1), Vec::new(), 0);
        for step in 0..12_000 {
            let changed = key(&mut prng);
            let is_put = etcd.version(&changed).is_none() || prng.chance(500);
            change(&mut etcd, &changed, is_put);
            all.push((etcd.revision(), changed));
            let end = match step % 50 {
                0 => RangeEnd::Unbounded,
                1..5 => RangeEnd::Before(key(&mut prng)),
                _ => RangeEnd::Single,
            };
            let range = KeyRange { start: key(&mut prng), end };
            let later = &all[all.len().saturating_sub(prng.pick(&[5, 12, 30, 500]))..];
            let has_lost =
                later.iter().any(|(at, key)| *at < etcd.history.compacted() && range.contains(key));
            let is_reported = etcd.may_have_lost(&range, later[0].0);
            assert!(is_reported || !has_lost, "{range:?} at step {step}");
            spared += usize::from(!is_reported);
        }
        assert!(spared > 9_000, "{spared}");
    }

    #[test]
    fn quiet_keys_among_many_busy_ones_lose_nothing() {
        let mut etcd = EtcdKeys::with_revision(1);
        change(&mut etcd, b"jobs/2500/lock", true);
        for number in 0..5_000 {
            for (name, is_put) in [("jobs", true), ("jobs", false), ("nodes", true)] {
                change(&mut etcd, format!("{name}/{number}").as_bytes(), is_put);
            }
        }
        let below = |name: &str| {
            let [start, end] = ['/', '0'].map(|last| format!("{name}{last}").as_bytes().into());
            KeyRange { start, end: RangeEnd::Before(end) }
        };
        let single = |key: &str| KeyRange::single(key.into());
        for quiet in [single("jobs/2500/lock"), single("nodes/2500x"), below("locks"), below("nodes/2500")] {
            assert!(!etcd.may_have_lost(&quiet, 3), "{quiet:?}");
        }
        for busy in [single("jobs/2500"), single("nodes/2500"), below("jobs"), below("nodes")] {
            assert!(etcd.may_have_lost(&busy, 3), "{busy:?}");
        }
        assert!(etcd.may_have_lost(&single("jobs/2500/lock"), 2));
    }
}
