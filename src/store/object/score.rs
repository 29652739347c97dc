//! The score of a member of a sorted set.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use super::small::{integer_bytes, to_number};

/// The size of an encoded score, in bytes.
pub(super) const SCORE_BYTES: usize = 8;

/// A score. It is never NaN, and zero has no sign, so scores are equal exactly if their bits are.
#[derive(Clone, Copy, Default, PartialEq, PartialOrd, Debug, Serialize)]
pub struct Score(f64);

impl Eq for Score {}

impl<'de> Deserialize<'de> for Score {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Score, D::Error> {
        let number = f64::deserialize(deserializer)?;
        Score::new(number)
            .filter(|score| score.0.to_bits() == number.to_bits())
            .ok_or_else(|| D::Error::custom("a score is a number, and zero has no sign"))
    }
}

impl Score {
    /// The score with this value. `None` for NaN.
    pub fn new(number: f64) -> Option<Score> {
        // Adding zero removes the sign of a negative zero.
        (!number.is_nan()).then_some(Score(number + 0.0))
    }

    /// The number.
    pub fn get(self) -> f64 {
        self.0
    }

    /// Encodes the score as eight bytes that have the same order as the scores.
    pub(crate) fn to_bytes(self) -> [u8; SCORE_BYTES] {
        let bits = self.0.to_bits();
        // Negative numbers must come first. Their sign bit is set, and higher remaining bits mean a lower
        // number, so all bits are inverted. For other numbers, the sign bit is set instead.
        let ordered = if self.0 < 0.0 { !bits } else { bits | 1 << 63 };
        ordered.to_be_bytes()
    }

    /// Decodes the result of [`Score::to_bytes`].
    pub(super) fn of_bytes(bytes: [u8; SCORE_BYTES]) -> Score {
        let ordered = u64::from_be_bytes(bytes);
        Score(f64::from_bits(if ordered >> 63 == 1 { ordered & !(1 << 63) } else { !ordered }))
    }

    /// The bits of the number, and how many bytes remain without the zeros at the end. Most integers need
    /// only a few.
    pub(super) fn to_short_bytes(self) -> ([u8; SCORE_BYTES], usize) {
        let bits = self.0.to_bits();
        (bits.to_be_bytes(), SCORE_BYTES - bits.trailing_zeros() as usize / 8)
    }

    /// Decodes the result of [`Score::to_short_bytes`].
    pub(super) fn of_short_bytes(bytes: &[u8]) -> Score {
        let bits = (0..).zip(bytes).fold(0, |bits, (at, byte)| bits | u64::from(*byte) << (56 - 8 * at));
        Score(f64::from_bits(bits))
    }

    /// An integer in as few bytes as possible, or else the eight bytes of the number; and how many are used.
    pub(super) fn to_integer_bytes(self) -> ([u8; SCORE_BYTES], usize) {
        #[expect(clippy::cast_possible_truncation, reason = "the result is compared with the score")]
        let number = self.0 as i64;
        if number as f64 == self.0 && integer_bytes(number) < SCORE_BYTES {
            (number.to_le_bytes(), integer_bytes(number))
        } else {
            (self.0.to_le_bytes(), SCORE_BYTES)
        }
    }

    /// Decodes the result of [`Score::to_integer_bytes`].
    #[inline]
    pub(super) fn of_integer_bytes(bytes: &[u8]) -> Score {
        Score(bytes.try_into().map_or_else(|_| to_number(bytes) as f64, f64::from_le_bytes))
    }

    /// Decodes bytes that may be invalid. `None` if no score has these bytes.
    pub(crate) fn decode(bytes: [u8; SCORE_BYTES]) -> Option<Score> {
        Score::new(Score::of_bytes(bytes).0).filter(|score| score.to_bytes() == bytes)
    }
}

/// What [`update_score`](super::update_score) has done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScoreChange {
    /// Nothing.
    None,
    /// The member is new.
    Added,
    /// The member has another score.
    Changed,
}
