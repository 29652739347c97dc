//! Numbers, and calculations with them.

use std::cmp::Ordering;
use std::fmt;

use crate::JsonError;

/// The value of a JSON number.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Number {
    /// An integer that fits into `i64` or `u64`.
    Integer(i128),
    /// A finite float.
    Float(f64),
}

/// What is done with a number in a document.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Adds the argument.
    Add,
    /// Multiplies by the argument.
    Multiply,
    /// Raises to the power of the argument.
    Power,
}

impl Number {
    fn to_f64(self) -> f64 {
        match self {
            Number::Integer(integer) => integer as f64,
            Number::Float(float) => float,
        }
    }

    /// The result of an operation. It is an integer if both numbers are.
    pub(crate) fn calculate(self, operation: Operation, argument: Number) -> Result<Number, JsonError> {
        if let (Number::Integer(left), Number::Integer(right)) = (self, argument) {
            let result = match operation {
                Operation::Add => left.checked_add(right),
                Operation::Multiply => left.checked_mul(right),
                Operation::Power => u32::try_from(right).ok().and_then(|right| left.checked_pow(right)),
            };
            // As in RedisJSON, a counter does not pass from the signed range into the unsigned one.
            let is_unsigned = left.max(right) > i64::MAX.into();
            let fits = |it: &i128| i64::try_from(*it).is_ok() || is_unsigned && u64::try_from(*it).is_ok();
            return result.filter(fits).map(Number::Integer).ok_or(JsonError::Overflow);
        }

        let result = match operation {
            Operation::Add => self.to_f64() + argument.to_f64(),
            Operation::Multiply => self.to_f64() * argument.to_f64(),
            Operation::Power => libm::pow(self.to_f64(), argument.to_f64()),
        };
        if result.is_finite() { Ok(Number::Float(result)) } else { Err(JsonError::NotFinite) }
    }

    /// Compares the values, so that 1 equals 1.0.
    pub(crate) fn compare(self, other: Number) -> Option<Ordering> {
        match (self, other) {
            (Number::Integer(left), Number::Integer(right)) => Some(left.cmp(&right)),
            _ => self.to_f64().partial_cmp(&other.to_f64()),
        }
    }
}

/// The canonical text. A float has the fewest digits that identify it, and a fraction or an exponent.
impl fmt::Display for Number {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Number::Integer(integer) => integer.fmt(out),
            Number::Float(float) => out.write_str(ryu::Buffer::new().format(*float)),
        }
    }
}
