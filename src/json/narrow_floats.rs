//! The types in which RedisJSON can store the numbers of an array.
//!
//! A document has only text. So such a number becomes the shortest decimal that identifies it in its type,
//! which is what RedisJSON returns for it.

/// A binary format for floats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FloatType {
    /// 16 bits, of which 8 are the exponent.
    Bf16,
    /// 16 bits, of which 5 are the exponent.
    F16,
    /// 32 bits.
    F32,
    /// 64 bits.
    F64,
}

/// This many decimal digits identify each number with 16 bits.
const DIGITS_MAX: usize = 5;

impl FloatType {
    /// The number that stands for `number` in an array of this type. `None` if it is out of range.
    #[expect(clippy::cast_possible_truncation, reason = "rounding is the purpose")]
    pub fn narrow(self, number: f64) -> Option<f64> {
        let narrowed = match self {
            FloatType::F64 => number,
            FloatType::F32 => ryu::Buffer::new().format(number as f32).parse().ok()?,
            FloatType::F16 => shortest(number, |number| round(number, 11, 15)),
            FloatType::Bf16 => shortest(number, |number| round(number, 8, 127)),
        };
        narrowed.is_finite().then_some(narrowed)
    }
}

/// The decimal with the fewest digits that is rounded to the same value as `number`. Integers stay exact.
fn shortest(number: f64, round: impl Fn(f64) -> f64) -> f64 {
    let exact = round(number);
    if !exact.is_finite() || libm::trunc(exact) == exact {
        return exact;
    }
    let mut decimals = (0..DIGITS_MAX).filter_map(|places| format!("{exact:.places$e}").parse().ok());
    decimals.find(|decimal| round(*decimal) == exact).unwrap_or(exact)
}

/// Rounds to the nearest float with this many significant bits and this largest exponent; ties go to even.
fn round(number: f64, bits: i32, exponent_max: i32) -> f64 {
    let exponent = libm::ilogb(number).clamp(1 - exponent_max, exponent_max + 1);
    let unit = libm::ldexp(1.0, exponent + 1 - bits);
    let rounded = (number / unit).round_ties_even() * unit;
    if rounded.abs() < libm::ldexp(1.0, exponent_max + 1) { rounded } else { f64::INFINITY }
}
