//! Operators, with the conversions between strings and numbers, and with metatables.

use std::ops::Range;

use super::code::{Comparison, Operator};
use super::error::Error;
use super::machine::{Host, Machine};
use super::names::Name;
use super::number::{conversion_steps, format_number, parse_number};
use super::value::{TableId, Value};

/// The maximum number of `__index` tables that are searched for a field, as in Lua 5.1.
const LOOKUPS_MAX: usize = 100;

/// The number of bytes of two strings that are compared in one step.
const COMPARED_BYTES_PER_STEP: usize = 64;

/// The further steps of a power, or of an operation whose operands have to be converted.
const SLOW_ARITHMETIC_STEPS: usize = 10;

/// The maximum length of a number as a string.
const NUMBER_BYTES_MAX: usize = 24;

/// The result of an operation with two numbers.
pub(super) fn arithmetic(operator: Operator, left: f64, right: f64) -> f64 {
    match operator {
        Operator::Add => left + right,
        Operator::Subtract => left - right,
        Operator::Multiply => left * right,
        Operator::Divide => left / right,
        Operator::Modulo => left - (left / right).floor() * right,
        Operator::Power => libm::pow(left, right),
    }
}

impl Machine {
    /// The metatable of a value.
    pub(super) fn metatable(&self, value: Value) -> Option<TableId> {
        match value {
            Value::Table(table) => self.heap.tables.get(table.0).metatable,
            Value::String(_) => Some(self.string_metatable),
            _ => None,
        }
    }

    /// The function for an operation with a value; `nil` if there is none.
    pub(super) fn metamethod(&self, value: Value, metamethod: Name) -> Value {
        self.metatable(value).map_or(Value::Nil, |metatable| self.heap.get(metatable, metamethod.into()))
    }

    /// The number that a value stands for: strings are converted.
    pub fn to_number(&self, value: Value) -> Option<f64> {
        match value {
            Value::Number(number) => Some(number),
            Value::String(id) => parse_number(self.heap.strings.bytes(id)),
            _ => None,
        }
    }

    /// The string that a value stands for: numbers are converted. If that exceeds the limit for steps, the
    /// next instruction fails.
    pub fn to_bytes(&mut self, value: Value) -> Option<Vec<u8>> {
        match value {
            Value::Number(number) => self.steps = self.steps.saturating_sub(conversion_steps(number)),
            Value::String(_) => self.charge_size(value),
            _ => {}
        }
        self.to_bytes_uncounted(value)
    }

    /// Like [`Machine::to_bytes`], but counts no steps. For the result of a script that has ended.
    pub fn to_bytes_uncounted(&self, value: Value) -> Option<Vec<u8>> {
        match value {
            Value::String(id) => Some(self.heap.strings.bytes(id).to_vec()),
            Value::Number(number) => Some(format_number(number).into_bytes()),
            _ => None,
        }
    }

    /// `object[key]`
    pub(super) fn index(&mut self, host: &mut dyn Host, object: Value, key: Value) -> Result<Value, Error> {
        // A long key is compared with that of the field.
        self.charge_comparison(key, key)?;
        if let Value::Table(table) = object {
            let value = self.heap.get(table, key);
            if !value.is_nil() || self.heap.tables.get(table.0).metatable.is_none() {
                return Ok(value);
            }
        }
        self.slow_index(host, object, key)
    }

    /// `object[key]` if the object is no table, or lacks the key and has a metatable: follows `__index`.
    fn slow_index(&mut self, host: &mut dyn Host, mut object: Value, key: Value) -> Result<Value, Error> {
        for _ in 0..LOOKUPS_MAX {
            if let Value::Table(table) = object {
                let value = self.heap.get(table, key);
                if !value.is_nil() {
                    return Ok(value);
                }
            }
            match (self.metamethod(object, Name::Index), object) {
                (Value::Nil, Value::Table(_)) => return Ok(Value::Nil),
                (Value::Nil, _) => {
                    return Err(Error::Operand { operand: 0, attempt: "index", found: object.type_name() });
                }
                (handler @ Value::Function(_), _) => {
                    return self.call_for_value(host, handler, &[object, key]);
                }
                (handler, _) => object = handler,
            }
        }
        Err(Error::new("loop in gettable"))
    }

    /// `object[key] = value`
    pub(super) fn set_index(
        &mut self,
        host: &mut dyn Host,
        mut object: Value,
        key: Value,
        value: Value,
    ) -> Result<(), Error> {
        for _ in 0..LOOKUPS_MAX {
            if let Value::Table(table) = object {
                let has_handler = self.heap.tables.get(table.0).metatable.is_some()
                    && self.heap.get(table, key).is_nil()
                    && !self.metamethod(object, Name::NewIndex).is_nil();
                if !has_handler {
                    return self.raw_set(table, key, value);
                }
            }
            match self.metamethod(object, Name::NewIndex) {
                Value::Nil => {
                    return Err(Error::Operand { operand: 0, attempt: "index", found: object.type_name() });
                }
                handler @ Value::Function(_) => {
                    return self.call_for_value(host, handler, &[object, key, value]).map(drop);
                }
                handler => object = handler,
            }
        }
        Err(Error::new("loop in settable"))
    }

    /// Checks that scripts can change a table.
    pub(super) fn check_writable(&self, table: TableId) -> Result<(), Error> {
        if self.heap.tables.get(table.0).is_readonly {
            return Err(Error::new("Attempt to modify a readonly table"));
        }
        Ok(())
    }

    /// Changes a field without metamethods, if the script may do that.
    pub(super) fn raw_set(&mut self, table: TableId, key: Value, value: Value) -> Result<(), Error> {
        self.charge_comparison(key, key)?;
        self.check_writable(table)?;
        match key {
            Value::Nil => return Err(Error::new("table index is nil")),
            Value::Number(number) if number.is_nan() => return Err(Error::new("table index is NaN")),
            _ => {}
        }
        self.heap.set(table, key, value);
        if self.heap.work > 0 {
            let work = std::mem::take(&mut self.heap.work);
            self.charge(work)?;
        }
        Ok(())
    }

    /// An operation with values that are not both numbers, or a power, which counts as more steps. Converts
    /// strings to numbers, or else calls a metamethod.
    #[cold]
    pub(super) fn slow_arithmetic(
        &mut self,
        host: &mut dyn Host,
        operator: Operator,
        left: Value,
        right: Value,
    ) -> Result<Value, Error> {
        self.charge(SLOW_ARITHMETIC_STEPS)?;
        let numbers = [left, right].map(|value| self.to_number(value));
        if let [Some(left), Some(right)] = numbers {
            return Ok(Value::Number(arithmetic(operator, left, right)));
        }
        let metamethod = match operator {
            Operator::Add => Name::Add,
            Operator::Subtract => Name::Subtract,
            Operator::Multiply => Name::Multiply,
            Operator::Divide => Name::Divide,
            Operator::Modulo => Name::Modulo,
            Operator::Power => Name::Power,
        };
        if let Some(handler) = self.binary_handler(metamethod, left, right) {
            return self.call_for_value(host, handler, &[left, right]);
        }
        let (operand, culprit) = if numbers[0].is_none() { (0, left) } else { (1, right) };
        Err(Error::Operand { operand, attempt: "perform arithmetic on", found: culprit.type_name() })
    }

    /// The metamethod of the first operand, or else of the second one.
    fn binary_handler(&self, metamethod: Name, left: Value, right: Value) -> Option<Value> {
        [left, right]
            .map(|value| self.metamethod(value, metamethod))
            .into_iter()
            .find(|handler| !handler.is_nil())
    }

    pub(super) fn negate(&mut self, host: &mut dyn Host, value: Value) -> Result<Value, Error> {
        if let Some(number) = self.to_number(value) {
            return Ok(Value::Number(-number));
        }
        match self.metamethod(value, Name::Negate) {
            Value::Nil => {
                Err(Error::Operand { operand: 0, attempt: "perform arithmetic on", found: value.type_name() })
            }
            handler => self.call_for_value(host, handler, &[value, value]),
        }
    }

    /// `#value`. Also charges the nodes that long searches in tables have visited, which `heap.strings`
    /// counts: the search for the length can visit very many.
    pub(super) fn length(&mut self, value: Value) -> Result<Value, Error> {
        match value {
            Value::Table(table) => {
                let length = self.heap.length(table);
                self.charge(self.heap.strings.take_visited_nodes())?;
                Ok(super::table::to_number(length))
            }
            Value::String(id) => Ok(super::table::to_number(self.heap.strings.bytes(id).len())),
            _ => Err(Error::Operand { operand: 0, attempt: "get length of", found: value.type_name() }),
        }
    }

    /// Counts the work of comparing long strings.
    fn charge_comparison(&mut self, left: Value, right: Value) -> Result<(), Error> {
        let (Value::String(left), Value::String(right)) = (left, right) else { return Ok(()) };
        let (left, right) = (self.heap.strings.bytes(left).len(), self.heap.strings.bytes(right).len());
        self.charge(left.min(right) / COMPARED_BYTES_PER_STEP)
    }

    /// Like `charge_comparison`, for comparisons that cluster version 5 does not count.
    pub(super) fn charge_raw_comparison(&mut self, left: Value, right: Value) -> Result<(), Error> {
        if self.rules.steps_follow_work { self.charge_comparison(left, right) } else { Ok(()) }
    }

    /// `left == right`
    pub(super) fn is_equal(&mut self, host: &mut dyn Host, left: Value, right: Value) -> Result<bool, Error> {
        self.charge_comparison(left, right)?;
        if self.heap.strings.is_same(left, right) {
            return Ok(true);
        }
        let (Value::Table(_), Value::Table(_)) = (left, right) else { return Ok(false) };
        match self.common_handler(Name::Equal, left, right) {
            Some(handler) => Ok(self.call_for_value(host, handler, &[left, right])?.is_truthy()),
            None => Ok(false),
        }
    }

    /// The metamethod for a comparison, which both operands must have.
    fn common_handler(&self, metamethod: Name, left: Value, right: Value) -> Option<Value> {
        let [one, other] = [left, right].map(|value| self.metamethod(value, metamethod));
        (!one.is_nil() && self.heap.strings.is_same(one, other)).then_some(one)
    }

    /// `<` and `<=` for values that are not both numbers.
    pub(super) fn slow_compare(
        &mut self,
        host: &mut dyn Host,
        comparison: Comparison,
        left: Value,
        right: Value,
    ) -> Result<bool, Error> {
        if let (Value::String(one), Value::String(other)) = (left, right) {
            self.charge_comparison(left, right)?;
            let (one, other) = (self.heap.strings.bytes(one), self.heap.strings.bytes(other));
            return Ok(if comparison == Comparison::Less { one < other } else { one <= other });
        }
        if let Value::Table(_) = left
            && let Value::Table(_) = right
        {
            let metamethod = if comparison == Comparison::Less { Name::Less } else { Name::LessOrEqual };
            if let Some(handler) = self.common_handler(metamethod, left, right) {
                return Ok(self.call_for_value(host, handler, &[left, right])?.is_truthy());
            }
            // Without `__le`, `a <= b` is `not (b < a)`.
            if comparison == Comparison::LessOrEqual
                && let Some(handler) = self.common_handler(Name::Less, right, left)
            {
                return Ok(!self.call_for_value(host, handler, &[right, left])?.is_truthy());
            }
        }
        let [left, right] = [left, right].map(Value::type_name);
        Err(Error::Text(if left == right {
            format!("attempt to compare two {left} values")
        } else {
            format!("attempt to compare {left} with {right}")
        }))
    }

    /// Whether one value is less than another one (`<`), for library functions. As in Lua, the text of an
    /// error has no position then.
    pub(super) fn is_less(&mut self, host: &mut dyn Host, left: Value, right: Value) -> Result<bool, Error> {
        match (left, right) {
            (Value::Number(left), Value::Number(right)) => Ok(left < right),
            _ => self.slow_compare(host, Comparison::Less, left, right).map_err(|error| match error {
                Error::Text(text) => Error::thrown(self.heap.string(text.as_bytes())),
                other => other,
            }),
        }
    }

    /// Joins the values in this part of the stack (`..`).
    pub(super) fn concatenate(&mut self, host: &mut dyn Host, values: Range<usize>) -> Result<Value, Error> {
        let is_text = |value: &Value| matches!(value, Value::String(_) | Value::Number(_));
        if !self.stack[values.clone()].iter().all(is_text) {
            return self.concatenate_pairs(host, values);
        }
        let length = self.stack[values.clone()].iter().map(|value| match value {
            Value::String(id) => self.heap.strings.bytes(*id).len(),
            _ => NUMBER_BYTES_MAX,
        });
        let length = length.fold(0, usize::saturating_add);
        self.check_room(length)?;
        self.check_buffer(length)?;
        let steps =
            |value: &Value| if let Value::Number(number) = value { conversion_steps(*number) } else { 0 };
        self.charge(self.stack[values.clone()].iter().map(steps).sum())?;
        let mut joined = Vec::with_capacity(length);
        for value in &self.stack[values] {
            match value {
                Value::String(id) => joined.extend_from_slice(self.heap.strings.bytes(*id)),
                Value::Number(number) => joined.extend_from_slice(format_number(*number).as_bytes()),
                _ => unreachable!("all values were checked"),
            }
        }
        Ok(self.heap.string(&joined))
    }

    /// Joins values from the last to the first, because some of them may have a metamethod.
    fn concatenate_pairs(&mut self, host: &mut dyn Host, values: Range<usize>) -> Result<Value, Error> {
        let mut joined = self.stack[values.end - 1];
        for at in values.clone().rev().skip(1) {
            let left = self.stack[at];
            joined = match [left, joined].map(|value| self.to_bytes(value)) {
                [Some(left), Some(right)] => {
                    self.check_room(left.len() + right.len())?;
                    self.check_buffer(left.len() + right.len())?;
                    let joined = [left, right].concat();
                    self.heap.string(&joined)
                }
                [left_bytes, _] => {
                    let Some(handler) = self.binary_handler(Name::Concatenate, left, joined) else {
                        let is_left = left_bytes.is_none();
                        let (at, culprit) = if is_left { (at, left) } else { (at + 1, joined) };
                        return Err(Error::Operand {
                            operand: u8::try_from(at - values.start)
                                .expect("the number of operands is limited"),
                            attempt: "concatenate",
                            found: culprit.type_name(),
                        });
                    };
                    self.call_for_value(host, handler, &[left, joined])?
                }
            };
            // Keep the string while later metamethods run.
            self.stack[at] = joined;
        }
        Ok(joined)
    }
}
