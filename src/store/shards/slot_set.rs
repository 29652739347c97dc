//! Sets of hash slots.

use std::fmt;
use std::ops::RangeInclusive;

use quorate_wire::resp::hash_slot::{SLOTS, hash_slot};
use serde::{Deserialize, Serialize};

/// Some of the hash slots, as ascending ranges that do not touch each other.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "Ranges")]
pub struct SlotSet(Vec<(u16, u16)>);

/// The first and last slot of each range, not checked yet.
#[derive(Deserialize)]
struct Ranges(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<(u16, u16)>);

impl SlotSet {
    /// All slots.
    pub fn all() -> SlotSet {
        SlotSet(vec![(0, SLOTS - 1)])
    }

    /// The slots of ranges in any order. Numbers that are too high for a slot are left out.
    pub fn of_ranges(ranges: impl IntoIterator<Item = RangeInclusive<u16>>) -> SlotSet {
        let ranges = ranges.into_iter().map(|range| (*range.start(), (*range.end()).min(SLOTS - 1)));
        let mut ranges: Vec<(u16, u16)> = ranges.filter(|(first, last)| first <= last).collect();
        ranges.sort_unstable();
        ranges.dedup_by(|(first, last), (_, last_before)| {
            let touches = *first <= *last_before + 1;
            if touches {
                *last_before = (*last_before).max(*last);
            }
            touches
        });
        SlotSet(ranges)
    }

    /// Parses slots and ranges that are separated by commas, such as `0-99,512`.
    pub fn parse(text: &str) -> Option<SlotSet> {
        let slot = |text: &str| text.trim().parse().ok().filter(|slot| *slot < SLOTS);
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some(slot(first)?..=slot(last)?).filter(|range| !range.is_empty())
        };
        text.split(',').map(range).collect::<Option<Vec<_>>>().map(SlotSet::of_ranges)
    }

    /// Whether it has a slot.
    pub fn contains(&self, slot: u16) -> bool {
        let at = self.0.partition_point(|(_, last)| *last < slot);
        self.0.get(at).is_some_and(|(first, _)| *first <= slot)
    }

    /// Whether it has the slot of a key.
    pub fn contains_key(&self, key: &[u8]) -> bool {
        self.contains(hash_slot(key))
    }

    /// The number of slots.
    pub fn len(&self) -> usize {
        self.ranges().map(|range| range.len()).sum()
    }

    /// Whether it has no slot.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The ranges, ascending.
    pub fn ranges(&self) -> impl DoubleEndedIterator<Item = RangeInclusive<u16>> {
        self.0.iter().map(|(first, last)| *first..=*last)
    }

    /// The slots, ascending.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = u16> {
        self.ranges().flatten()
    }

    /// The slots of both sets.
    #[must_use]
    pub fn union(&self, other: &SlotSet) -> SlotSet {
        SlotSet::of_ranges(self.ranges().chain(other.ranges()))
    }

    /// The slots that the other set lacks.
    #[must_use]
    pub fn without(&self, other: &SlotSet) -> SlotSet {
        self.complement().union(other).complement()
    }

    /// All other slots.
    fn complement(&self) -> SlotSet {
        let firsts = std::iter::once(0).chain(self.0.iter().map(|(_, last)| last + 1));
        let ends = self.0.iter().map(|(first, _)| *first).chain([SLOTS]);
        SlotSet(
            firsts
                .zip(ends)
                .filter(|(first, end)| first < end)
                .map(|(first, end)| (first, end - 1))
                .collect(),
        )
    }

    /// Whether a slot is in both sets.
    pub fn overlaps(&self, other: &SlotSet) -> bool {
        self.union(other).len() < self.len() + other.len()
    }
}

impl FromIterator<u16> for SlotSet {
    fn from_iter<T: IntoIterator<Item = u16>>(slots: T) -> SlotSet {
        let mut set = SlotSet::of_ranges(slots.into_iter().map(|slot| slot..=slot));
        set.0.shrink_to_fit();
        set
    }
}

impl TryFrom<Ranges> for SlotSet {
    type Error = &'static str;

    fn try_from(Ranges(ranges): Ranges) -> Result<SlotSet, &'static str> {
        let set = SlotSet::of_ranges(ranges.iter().map(|(first, last)| *first..=*last));
        if set.0 == ranges { Ok(set) } else { Err("invalid ranges of slots") }
    }
}

/// The form that [`SlotSet::parse`] reads.
impl fmt::Display for SlotSet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (first, last)) in self.0.iter().enumerate() {
            write!(formatter, "{}{first}", if number > 0 { "," } else { "" })?;
            if last > first {
                write!(formatter, "-{last}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::codec;

    use super::*;

    fn set(text: &str) -> SlotSet {
        SlotSet::parse(text).unwrap()
    }

    #[test]
    fn ranges_are_sorted_and_joined() {
        let slots = set("16383, 7-9,0-3,2-4,10");
        assert_eq!((slots.to_string(), slots.len()), ("0-4,7-10,16383".to_owned(), 10));
        assert_eq!([4, 5, 7, 11, 16383].map(|slot| slots.contains(slot)), [true, false, true, false, true]);
        assert_eq!(slots.without(&set("1-8")), set("0,9-10,16383"));
        assert_eq!(SlotSet::all().without(&slots), set("5-6,11-16382"));
        assert!(slots.without(&SlotSet::all()).is_empty() && slots.without(&SlotSet::default()) == slots);
        assert!(slots.overlaps(&set("10-20")) && !slots.overlaps(&set("5-6,11-20")));
        assert_eq!(codec::decode(&codec::encode(&slots)), Ok(slots));
    }

    #[test]
    fn invalid_ranges_are_rejected() {
        for text in ["", "16384", "5-4", "1-2-3", "a", "1,,2"] {
            assert_eq!(SlotSet::parse(text), None, "{text}");
        }
        for ranges in [vec![(0_u16, SLOTS)], vec![(5, 4)], vec![(7, 8), (1, 2)]] {
            assert!(codec::decode::<SlotSet>(&codec::encode(&ranges)).is_err(), "{ranges:?}");
        }
    }
}
