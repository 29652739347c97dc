//! A hash with fields that expire.
//!
//! Most hashes have no such fields, so this is a separate variant of `Object`. A hash becomes one with the
//! first HEXPIRE, and remains one. Commands that do not concern expiry times only see the [`Hash`] in it.
//! HSET and HDEL first remove the expiry times of their fields.

use std::ops::Bound;

use super::{Edit, Editable, Hash, MapRef, Score, SortedSet};
use crate::types::ClusterTime;
use crate::version::ClusterVersion;

/// The latest valid expiry time.
const LATEST: ClusterTime = ClusterTime(ExpiringHash::TIME_MAX.0 - 1);

/// A hash, and the expiry times of some of its fields.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct ExpiringHash {
    pub(super) fields: Hash,
    /// The names of fields that expire, with their expiry times as scores.
    pub(super) expirations: SortedSet,
}

impl From<Hash> for ExpiringHash {
    fn from(fields: Hash) -> ExpiringHash {
        ExpiringHash { fields, expirations: SortedSet::default() }
    }
}

impl ExpiringHash {
    /// Combines both parts of a hash from a snapshot. `None` if an expiry time is not valid, or belongs to a
    /// field that does not exist.
    pub(super) fn decode(fields: Hash, expirations: SortedSet) -> Option<ExpiringHash> {
        let is_valid = |(field, score): (&[u8], Score)| {
            fields.view().contains(field)
                && to_time(score) < ExpiringHash::TIME_MAX
                // A score with a fraction is not a time.
                && to_score(to_time(score)) == score
        };
        let is_valid = expirations.view().iter().all(is_valid);
        is_valid.then_some(ExpiringHash { fields, expirations })
    }

    /// Expiry times of fields must be earlier than this, as in Redis. So a score, which is a floating-point
    /// number, represents them exactly.
    pub const TIME_MAX: ClusterTime = ClusterTime(1 << 46);

    /// The fields.
    pub fn fields(&self) -> MapRef<'_> {
        self.fields.view()
    }

    /// When a field expires.
    pub fn expires_at(&self, field: &[u8]) -> Option<ClusterTime> {
        self.expirations.view().score(field).map(to_time)
    }

    /// When the next field expires.
    pub fn next_expiry(&self) -> Option<ClusterTime> {
        self.expirations.view().range(0..1).next().map(|(_, score)| to_time(score))
    }

    /// When the last field expires. `None` if a field has no expiry time.
    pub fn last_expiry(&self) -> Option<ClusterTime> {
        let count = self.expirations.view().len();
        let last = count.checked_sub(1).filter(|_| count == self.fields().len())?;
        self.expirations.view().range(last..count).next().map(|(_, score)| to_time(score))
    }

    /// Whether a field is still stored, although it has expired.
    pub fn has_expired(&self, field: &[u8], clock: ClusterTime) -> bool {
        self.expires_at(field).is_some_and(|time| time <= clock)
    }

    /// The number of such fields.
    pub fn count_expired(&self, clock: ClusterTime) -> usize {
        self.expirations.view().positions_by_score(Bound::Unbounded, Bound::Included(to_score(clock))).len()
    }

    /// Their names, by expiry time.
    pub(crate) fn expired(&self, clock: ClusterTime) -> impl Iterator<Item = &[u8]> {
        let all = self.expirations.view().range(0..self.expirations.view().len());
        all.take_while(move |(_, score)| to_time(*score) <= clock).map(|(field, _)| field)
    }

    /// Sets the expiry time of an existing field.
    pub fn expire(&mut self, field: &[u8], time: ClusterTime) {
        assert!(self.fields.view().contains(field) && time < ExpiringHash::TIME_MAX);
        self.expirations.insert(field, to_score(time));
    }

    /// Converts all expiry times to another clock.
    pub(crate) fn convert_times(&mut self, convert: impl Fn(ClusterTime) -> ClusterTime) {
        for (field, score) in std::mem::take(&mut self.expirations).view().iter() {
            self.expirations.insert(field, to_score(convert(to_time(score)).min(LATEST)));
        }
    }

    /// The edit that gives a field of a copy the value and the expiry time that it has here.
    pub(super) fn edit_of(&self, field: &[u8]) -> Edit {
        match (self.fields().get(field), self.expires_at(field)) {
            (Some(value), Some(time)) => Edit::ExpiringField(field.into(), value.into(), time),
            (value, _) => Edit::Element(field.into(), value.map(Into::into)),
        }
    }

    /// Applies an edit, and converts its time to the own clock. `None` if it is not one for a hash.
    pub(crate) fn apply(&mut self, edit: &Edit, convert: impl Fn(ClusterTime) -> ClusterTime) -> Option<()> {
        match edit {
            Edit::ExpiringField(field, value, time) => {
                Hash::insert(&mut self.fields, field, value, ClusterVersion::V6);
                self.expirations.insert(field, to_score(convert(*time).min(LATEST)));
            }
            Edit::Element(field, _) => {
                self.persist(field);
                self.fields.apply(edit)?;
            }
            _ => return None,
        }
        Some(())
    }

    /// Removes the expiry time of a field. Returns whether it had one.
    pub fn persist(&mut self, field: &[u8]) -> bool {
        self.expirations.remove(field).is_some()
    }

    /// Deletes a field. Returns whether it existed.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        self.persist(field);
        self.fields.remove(field)
    }

    /// Deletes up to `count_max` fields that have expired. Returns their number.
    pub fn remove_expired(&mut self, clock: ClusterTime, count_max: usize) -> usize {
        let mut removed = 0;
        while removed < count_max && self.next_expiry().is_some_and(|time| time <= clock) {
            let (field, _) = self.expirations.view().range(0..1).next().expect("it was found above");
            let field = field.to_vec();
            self.remove(&field);
            removed += 1;
        }
        removed
    }
}

fn to_score(time: ClusterTime) -> Score {
    Score::new(time.0 as f64).expect("an integer is a number")
}

fn to_time(score: Score) -> ClusterTime {
    #[expect(clippy::cast_possible_truncation, reason = "it was converted by to_score")]
    ClusterTime(score.get() as u64)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_base::prng::Prng;

    use super::*;

    type Model = BTreeMap<Vec<u8>, Option<ClusterTime>>;

    /// Compares a hash with its model. Returns the fields that have expired, the earliest first.
    fn check(hash: &ExpiringHash, model: &Model, clock: ClusterTime) -> Vec<Vec<u8>> {
        let mut times: Vec<_> = model.iter().filter_map(|(field, time)| Some(((*time)?, field))).collect();
        times.sort_unstable();
        assert_eq!(hash.fields().len(), model.len());
        assert_eq!(hash.next_expiry(), times.first().map(|it| it.0));
        assert_eq!(hash.last_expiry(), times.last().map(|it| it.0).filter(|_| times.len() == model.len()));

        let expired: Vec<Vec<u8>> = times.iter().filter(|it| it.0 <= clock).map(|it| it.1.clone()).collect();
        assert!(hash.expired(clock).eq(&expired));
        assert_eq!(hash.count_expired(clock), expired.len());
        expired
    }

    #[test]
    fn expiry_times_equal_those_in_a_btree_map() {
        let mut prng = Prng::new(1);
        for (names, steps_per_check) in [(4, 2), (2_000, 50)] {
            let mut hash = ExpiringHash::default();
            let mut model = Model::new();

            for step in 0..800 {
                let field = prng.below(names).to_string().into_bytes();
                let time = ClusterTime(prng.below(20));
                let old = model.remove(&field);
                assert_eq!(hash.expires_at(&field), old.flatten());
                assert_eq!(hash.has_expired(&field, time), old.flatten().is_some_and(|it| it <= time));

                match prng.below(8) {
                    0 => assert_eq!(hash.remove(&field), old.is_some()),
                    1 => {
                        let edit = Edit::Element(field[..].into(), Some(field[..].into()));
                        hash.apply(&edit, |it| it).expect("it is for a hash");
                        model.insert(field, None);
                    }
                    2 if old.is_some() => {
                        hash.expire(&field, time);
                        model.insert(field, Some(time));
                    }
                    _ => {
                        let edit = Edit::ExpiringField(field[..].into(), field[..].into(), time);
                        hash.apply(&edit, |it| ClusterTime(it.0 + 3)).expect("it is for a hash");
                        model.insert(field, Some(ClusterTime(time.0 + 3)));
                    }
                }

                if step % steps_per_check == 0 {
                    let count_max = prng.place(3);
                    let mut expired = check(&hash, &model, time);
                    expired.truncate(count_max);
                    assert_eq!(hash.remove_expired(time, count_max), expired.len());
                    model.retain(|field, _| !expired.contains(field));
                }
            }
        }
    }
}
