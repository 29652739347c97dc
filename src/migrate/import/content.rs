//! Decides whether a key has the same content in the source and in the cluster.
//!
//! The form in which a value is stored does not count. Neither does what a server does not send to its
//! replicas: consumers without pending entries, when and how often an entry was delivered, and the numbers
//! from which the lag of a group is calculated.

use std::collections::BTreeMap;

use quorate_rdb::{Part, Producers, read_payload};
use quorate_store::stream::StreamId;

use super::expiry::{Expiries, without_delay};

/// Expiry times may differ by this number of milliseconds, because the cluster shifts them when its clock is
/// corrected.
const CLOCK_ERROR_MAX: u64 = 5_000;

/// Scores may differ by this number, and those below 1 by this fraction.
const SCORE_ERROR_MAX: f64 = 1e-6;

/// The number of registers of a HyperLogLog.
const REGISTERS: usize = 1 << 14;

/// Whether the cluster has the expiry time of the source, with or without the delay.
pub(super) fn is_same_expiry(source: Option<u64>, cluster: Option<u64>) -> bool {
    match (source, cluster) {
        (Some(source), Some(cluster)) => {
            without_delay(Expiries::Delayed.time(source)).abs_diff(without_delay(cluster)) <= CLOCK_ERROR_MAX
        }
        _ => source == cluster,
    }
}

/// Whether a key or field with this expiry time may be missing on the other side. `now` is the Unix time of
/// the source in milliseconds.
pub(super) fn has_expired(time: Option<u64>, now: u64) -> bool {
    time.is_some_and(|time| without_delay(time) <= now + CLOCK_ERROR_MAX)
}

/// Compares the scores of a member, which sets do not have. The last digits of a distance that
/// `GEOSEARCHSTORE` has calculated can differ.
fn is_same_score(scores: (&Option<f64>, &Option<f64>)) -> bool {
    match scores {
        (Some(one), Some(other)) => {
            one == other || (one - other).abs() <= SCORE_ERROR_MAX * one.abs().min(1.0)
        }
        (one, other) => one == other,
    }
}

/// A value in a form that can be compared.
#[derive(Default)]
pub(super) struct Content {
    /// The values and expiry times of the fields of a hash.
    fields: BTreeMap<Vec<u8>, (Vec<u8>, Option<u64>)>,
    /// The members of a set, and those of a sorted set with their scores.
    members: BTreeMap<Vec<u8>, Option<f64>>,
    /// The parts whose order is fixed.
    sequence: Vec<Part<'static>>,
}

impl Content {
    /// Reads a payload of DUMP.
    ///
    /// # Errors
    ///
    /// See [`read_payload`].
    pub(super) fn read(payload: &[u8]) -> Result<Content, String> {
        let mut content = Content::default();
        read_payload(payload, &mut |part| content.add(part))?;
        Ok(content)
    }

    fn add(&mut self, part: Part<'_>) {
        match part {
            Part::Field(field, value, time) => drop(self.fields.insert(field.into(), (value.into(), time))),
            Part::Member(member) => drop(self.members.insert(member.into(), None)),
            Part::ScoredMember(member, score) => drop(self.members.insert(member.into(), Some(score))),
            Part::Stream(mut info) => {
                (info.highest_deleted_id, info.entries_added) = (StreamId::MIN, 0);
                self.sequence.push(Part::Stream(info));
            }
            Part::Group(mut group) => {
                group.entries_read = None;
                group.consumers.retain(|consumer| !consumer.pending.is_empty());
                for consumer in &mut group.consumers {
                    (consumer.seen_at, consumer.active_at) = (0, None);
                    consumer
                        .pending
                        .iter_mut()
                        .for_each(|entry| (entry.delivered_at, entry.deliveries) = (0, 0));
                }
                self.sequence.push(Part::Group(group));
            }
            // Each side removes expired messages at its own time, so only the settings are compared.
            Part::Producers(producers) => {
                let settings = Producers { messages: Vec::new(), added: 0, duplicates: 0, ..producers };
                self.sequence.extend((!settings.is_unused()).then_some(Part::Producers(settings)));
            }
            other => self.sequence.push(other.into_owned()),
        }
    }

    /// Whether this value of the source equals one of the cluster. `now` is the Unix time of the source in
    /// milliseconds.
    pub(super) fn equals(&self, cluster: &Content, now: u64) -> bool {
        if let ([Part::String(one)], [Part::String(other)]) = (&self.sequence[..], &cluster.sequence[..]) {
            return one == other || registers(one).is_some_and(|one| Some(one) == registers(other));
        }
        let is_copied =
            |(field, (value, time)): (&Vec<u8>, &(Vec<u8>, Option<u64>))| match cluster.fields.get(field) {
                Some((copy, copied_time)) => value == copy && is_same_expiry(*time, *copied_time),
                None => has_expired(*time, now),
            };
        self.sequence == cluster.sequence
            && self.members.keys().eq(cluster.members.keys())
            && self.members.values().zip(cluster.members.values()).all(is_same_score)
            && self.fields.iter().all(is_copied)
            && cluster
                .fields
                .iter()
                .all(|(field, (_, time))| self.fields.contains_key(field) || has_expired(*time, now))
    }
}

/// The registers of a HyperLogLog, which has two forms and caches its estimate. `None` for another string.
fn registers(string: &[u8]) -> Option<Vec<u8>> {
    let (header, mut bytes) = string.strip_prefix(b"HYLL")?.split_at_checked(12)?;
    let mut registers = Vec::new();
    if header[0] == 0 {
        // Dense: three bytes contain four registers.
        let (groups, []) = bytes.as_chunks::<3>() else { return None };
        for [low, middle, high] in groups {
            let bits = u32::from_le_bytes([*low, *middle, *high, 0]);
            registers.extend([0, 6, 12, 18].map(|shift| (bits >> shift).to_le_bytes()[0] & 63));
        }
        bytes = &[];
    }
    // Sparse: runs of equal registers.
    while registers.len() <= REGISTERS {
        let (value, length, rest) = match bytes {
            [] => break,
            [byte @ 0..0x40, rest @ ..] => (0, usize::from(*byte), rest),
            [byte @ 0x80..=0xFF, rest @ ..] => ((byte >> 2 & 31) + 1, usize::from(byte & 3), rest),
            [high, low, rest @ ..] => (0, usize::from(high & 63) << 8 | usize::from(*low), rest),
            [_] => return None,
        };
        registers.extend(std::iter::repeat_n(value, length + 1));
        bytes = rest;
    }
    (registers.len() == REGISTERS).then_some(registers)
}

#[cfg(test)]
mod tests {
    use super::super::expiry::DELAY;
    use super::*;

    const NOW: u64 = 1_800_000_000_000;

    fn equals(source: &[Part<'_>], cluster: &[Part<'_>]) -> bool {
        let [source, cluster] = [source, cluster].map(|parts| {
            let mut content = Content::default();
            parts.iter().for_each(|part| content.add(part.clone()));
            content
        });
        source.equals(&cluster, NOW)
    }

    #[test]
    fn only_the_order_of_lists_counts() {
        let members = [b"a", b"b", b"a"].map(|name| Part::Member(name.into()));
        let elements = [b"a", b"b", b"a"].map(|name| Part::Element(name.into()));
        assert!(equals(&members[..2], &members[1..]));
        assert!(!equals(&elements[..2], &elements[1..]));
        assert!(!equals(&members[..1], &elements[..1]));
        assert!(!equals(&members[..1], &[Part::ScoredMember(b"a".into(), 0.0)]));
    }

    #[test]
    fn only_the_last_digits_of_scores_may_differ() {
        let member = |score| [Part::ScoredMember(b"a".into(), score)];
        let pairs = [(0.775_646_435_207, 0.775_646_435_219), (1e-9, 2e-9), (1.8e12, 1.8e12 + 0.001)];
        assert_eq!(pairs.map(|(one, other)| equals(&member(one), &member(other))), [true, false, false]);
        assert!(equals(&member(f64::INFINITY), &member(f64::INFINITY)));
    }

    #[test]
    fn only_fields_that_have_expired_may_be_missing() {
        let field = |time| [Part::Field(b"f".into(), b"1".into(), time)];
        let later = NOW + 60_000;
        assert!(equals(&field(Some(later)), &field(Some(later + DELAY))));
        assert!(equals(&[], &field(Some(NOW + DELAY))));
        assert!(!equals(&[], &field(Some(later + DELAY))));
        assert!(!equals(&field(Some(later)), &[]));
        assert!(!equals(&field(Some(later)), &field(None)));
        assert!(!equals(&field(Some(later)), &field(Some(later + 60_000 + DELAY))));
    }

    #[test]
    fn both_forms_of_a_hyperloglog_are_equal() {
        let string =
            |form: u8, bytes: &[u8]| [Part::String([b"HYLL", &[form; 12][..], bytes].concat().into())];
        // The second register is 3.
        let sparse = string(1, &[0x00, 0x88, 0x7F, 0xFD]);
        let mut dense = vec![0; REGISTERS * 6 / 8];
        assert!(!equals(&sparse, &string(0, &dense)));
        dense[0] = 3 << 6;
        assert!(equals(&sparse, &string(0, &dense)));
    }
}
