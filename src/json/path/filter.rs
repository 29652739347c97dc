//! Evaluates the condition of a filter.

use std::cmp::Ordering;
use std::rc::Rc;

use super::select::{MATCH_BYTES, Match, Selector};
use super::{Comparison, Filter, Operand};
use crate::{Json, JsonError, Kind};

/// The steps to compare two short values, which may have to be converted to numbers.
const COMPARISON_STEPS: usize = 8;

/// The values of an operand.
enum Values<'a> {
    Literal(Json<'a>),
    Relative(Vec<Match<'a>>),
    Absolute(Rc<[Match<'a>]>),
}

impl<'a> Values<'a> {
    fn iter(&self) -> impl Iterator<Item = Json<'a>> {
        let (literal, matches) = match self {
            Values::Literal(value) => (Some(*value), &[][..]),
            Values::Relative(matches) => (None, &matches[..]),
            Values::Absolute(matches) => (None, &matches[..]),
        };
        literal.into_iter().chain(matches.iter().map(|found| found.value))
    }

    /// The memory that is free when they are dropped, in bytes.
    fn own_bytes(&self) -> usize {
        if let Values::Relative(matches) = self { matches.len() * MATCH_BYTES } else { 0 }
    }
}

impl<'a> Selector<'a, '_> {
    /// Whether a condition holds for the value `@`.
    pub(super) fn holds(&mut self, filter: &Filter, current: Json<'a>) -> Result<bool, JsonError> {
        self.budget.spend(1)?;
        match filter {
            Filter::Any(parts) | Filter::All(parts) => {
                let decisive = matches!(filter, Filter::Any(_));
                for part in parts {
                    if self.holds(part, current)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Filter::Exists(operand) => {
                let values = self.values(operand, current)?;
                self.budget.release(values.own_bytes());
                Ok(values.iter().next().is_some())
            }
            Filter::Compare(left, comparison, right) => {
                let left = self.values(left, current)?;
                let right = self.values(right, current)?;
                let has_pair = self.has_pair(&left, *comparison, &right)?;
                self.budget.release(left.own_bytes() + right.own_bytes());
                Ok(has_pair != (*comparison == Comparison::NotEqual))
            }
        }
    }

    fn values<'v>(&mut self, operand: &'v Operand, current: Json<'a>) -> Result<Values<'v>, JsonError>
    where
        'a: 'v,
    {
        match operand {
            Operand::Literal(document) => Ok(Values::Literal(Json::of(document))),
            Operand::Relative(segments) => Ok(Values::Relative(self.select(segments, current)?)),
            Operand::Absolute { offset, segments } => {
                if !self.absolute.contains_key(offset) {
                    let matches = self.select(segments, self.root)?;
                    self.absolute.insert(*offset, matches.into());
                }
                Ok(Values::Absolute(self.absolute[offset].clone()))
            }
        }
    }

    /// Whether the comparison holds for any pair of values. For `!=`, whether any pair is equal.
    fn has_pair(
        &mut self,
        left: &Values<'_>,
        comparison: Comparison,
        right: &Values<'_>,
    ) -> Result<bool, JsonError> {
        for left in left.iter() {
            self.budget.spend(1)?;
            for right in right.iter() {
                if self.compare(left, comparison, right)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn compare(
        &mut self,
        left: Json<'_>,
        comparison: Comparison,
        right: Json<'_>,
    ) -> Result<bool, JsonError> {
        self.budget.spend(COMPARISON_STEPS)?;
        let are_strings = left.kind() == Kind::String && right.kind() == Kind::String;
        let accepts: fn(Ordering) -> bool = match comparison {
            Comparison::Matches if are_strings => return self.regexes.is_match(right, left, self.budget),
            Comparison::Matches => return Ok(false),
            Comparison::Equal | Comparison::NotEqual if are_strings || left.is_container() => {
                return left.equals(right, self.budget);
            }
            Comparison::Equal | Comparison::NotEqual => Ordering::is_eq,
            Comparison::Less => Ordering::is_lt,
            Comparison::LessOrEqual => Ordering::is_le,
            Comparison::Greater => Ordering::is_gt,
            Comparison::GreaterOrEqual => Ordering::is_ge,
        };

        let order = match (left.kind(), right.kind()) {
            (Kind::String, Kind::String) => {
                self.budget.scan(left.text().len() + right.text().len())?;
                Some(left.as_str().cmp(&right.as_str()))
            }
            (Kind::Integer | Kind::Float, Kind::Integer | Kind::Float) => {
                left.as_number().zip(right.as_number()).and_then(|(left, right)| left.compare(right))
            }
            (Kind::Boolean, Kind::Boolean) | (Kind::Null, Kind::Null) => {
                Some(left.as_bool().cmp(&right.as_bool()))
            }
            _ => None,
        };
        Ok(order.is_some_and(accepts))
    }
}
