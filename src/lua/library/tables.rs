//! `table`

use quorate_base::portable::to_usize;

use super::base::next_field;
use crate::error::Error;
use crate::machine::{Arguments, Host, Machine};
use crate::value::{TableId, Value};

/// The number of steps for which a visited field counts.
const FIELD_STEPS: usize = 8;

/// The number of steps for which a comparison of `table.sort` counts.
const COMPARISON_STEPS: usize = 4;

pub(super) fn add(machine: &mut Machine) {
    machine.add_library(
        "table",
        &[
            ("concat", concatenate),
            ("foreach", for_each),
            ("foreachi", for_each_index),
            ("getn", |machine, _, arguments| {
                let table = machine.table_argument(arguments, 0)?;
                machine.return_one(Value::Number(length(machine, table).into()))
            }),
            ("insert", insert),
            ("maxn", highest_key),
            ("remove", remove),
            ("setn", |machine, _, arguments| {
                machine.table_argument(arguments, 0)?;
                Err(Error::new("'setn' is obsolete"))
            }),
            ("sort", sort),
        ],
    );
}

fn length(machine: &Machine, table: TableId) -> i32 {
    i32::try_from(machine.heap.length(table)).unwrap_or(i32::MAX)
}

fn get(machine: &Machine, table: TableId, index: i32) -> Value {
    machine.heap.get(table, Value::Number(index.into()))
}

fn set(machine: &mut Machine, table: TableId, index: i32, value: Value) -> Result<(), Error> {
    machine.set_element(table, Value::Number(index.into()), value)
}

/// Counts the steps for shifting the elements between two positions, as `insert` and `remove` do.
fn charge_range(machine: &mut Machine, first: i32, last: i32) -> Result<(), Error> {
    machine.charge(to_usize(2 * (i64::from(last) - i64::from(first))).unwrap_or(0))
}

/// `table.concat(table [, separator [, first [, last]]])`
fn concatenate(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let separator = match machine.argument(arguments, 1) {
        Value::Nil => None,
        _ => Some(machine.text_argument(arguments, 1)?),
    };
    let table = machine.table_argument(arguments, 0)?;
    let first = machine.optional_int(arguments, 2, 1)?;
    let last = match machine.argument(arguments, 3) {
        Value::Nil => length(machine, table),
        _ => machine.int_argument(arguments, 3)?,
    };
    let mut result = Vec::new();
    for index in first..=last {
        machine.charge(1)?;
        let value = get(machine, table, index);
        if let Value::String(id) = value {
            let text = machine.heap.strings.shared(id);
            machine.append(&mut result, &text)?;
        } else if let Some(number) = machine.to_bytes(value) {
            machine.append(&mut result, &number)?;
        } else {
            let found = value.type_name();
            return Err(Error::Text(format!(
                "invalid value ({found}) at index {index} in table for 'concat'"
            )));
        }
        if let Some(separator) = separator.as_ref().filter(|_| index < last) {
            machine.append(&mut result, separator)?;
        }
    }
    machine.return_string(&result)
}

fn function_argument(machine: &Machine, arguments: Arguments, index: usize) -> Result<Value, Error> {
    match machine.argument(arguments, index) {
        function @ Value::Function(_) => Ok(function),
        _ => Err(machine.wrong_type(arguments, index, "function")),
    }
}

/// Calls a function with a key and a value, which remain in the stack. Returns its first result.
fn visit(
    machine: &mut Machine,
    host: &mut dyn Host,
    function: Value,
    field: [Value; 2],
) -> Result<Value, Error> {
    let at = machine.stack.len();
    machine.stack.extend(field);
    let result = machine.call_for_value(host, function, &field);
    let result = result.map_err(|error| machine.without_position(error))?;
    machine.stack.truncate(at);
    Ok(result)
}

/// `table.foreach(table, function)`: until the function returns a value.
fn for_each(machine: &mut Machine, host: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let function = function_argument(machine, arguments, 1)?;
    let mut last = Value::Nil;
    while let Some((key, value)) = next_field(machine, table, last)? {
        let result = visit(machine, host, function, [key, value])?;
        if !result.is_nil() {
            return machine.return_one(result);
        }
        last = key;
    }
    Ok(0)
}

/// `table.foreachi(table, function)`: until the function returns a value.
fn for_each_index(machine: &mut Machine, host: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let function = function_argument(machine, arguments, 1)?;
    for index in 1..=length(machine, table) {
        let value = get(machine, table, index);
        let result = visit(machine, host, function, [Value::Number(index.into()), value])?;
        if !result.is_nil() {
            return machine.return_one(result);
        }
    }
    Ok(0)
}

/// `table.maxn(table)`
fn highest_key(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let (mut highest, mut last) = (0.0, Value::Nil);
    while let Some((key, _)) = next_field(machine, table, last)? {
        machine.charge(FIELD_STEPS)?;
        if let Value::Number(number) = key
            && number > highest
        {
            highest = number;
        }
        last = key;
    }
    machine.return_one(Value::Number(highest))
}

/// `table.insert(table, [position,] value)`
fn insert(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let end = length(machine, table).saturating_add(1);
    let position = match arguments.len() {
        2 => end,
        3 => machine.int_argument(arguments, 1)?,
        _ => return Err(Error::new("wrong number of arguments to 'insert'")),
    };
    charge_range(machine, position, end)?;
    for index in (position..end).rev() {
        set(machine, table, index + 1, get(machine, table, index))?;
    }
    set(machine, table, position, machine.argument(arguments, arguments.len() - 1))?;
    Ok(0)
}

/// `table.remove(table [, position])`
fn remove(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let end = length(machine, table);
    let position = machine.optional_int(arguments, 1, end)?;
    if !(1..=end).contains(&position) {
        return Ok(0);
    }
    let removed = get(machine, table, position);
    charge_range(machine, position, end)?;
    for index in position..end {
        set(machine, table, index, get(machine, table, index + 1))?;
    }
    set(machine, table, end, Value::Nil)?;
    machine.return_one(removed)
}

/// What `table.sort` sorts.
struct Sorting {
    table: TableId,
    /// Whether one value belongs before another one; `nil` for `<`.
    is_before: Value,
}

/// `table.sort(table [, function])`
fn sort(machine: &mut Machine, host: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let length = length(machine, table);
    let is_before = match machine.argument(arguments, 1) {
        Value::Nil => Value::Nil,
        _ => function_argument(machine, arguments, 1)?,
    };
    let sorting = Sorting { table, is_before };
    // The parts that are not sorted yet, the next one last.
    let mut parts = vec![(1, length)];
    while let Some((first, last)) = parts.pop() {
        if first < last
            && let Some(middle) = sorting.partition(machine, host, first, last)?
        {
            let (left, right) = ((first, middle - 1), (middle + 1, last));
            // The smaller part is sorted first, as in Lua.
            parts.extend(if middle - first < last - middle { [right, left] } else { [left, right] });
        }
    }
    Ok(0)
}

/// The quicksort of Lua 5.1, because the order of equal values depends on the algorithm.
impl Sorting {
    /// Moves the values that belong before a pivot to its left, and the others to its right. Returns its
    /// position; `None` if the part is so short that it is sorted now.
    fn partition(
        &self,
        machine: &mut Machine,
        host: &mut dyn Host,
        first: i32,
        last: i32,
    ) -> Result<Option<i32>, Error> {
        self.order(machine, host, first, last)?;
        if last - first == 1 {
            return Ok(None);
        }
        let middle = i32::midpoint(first, last);
        if !self.order(machine, host, first, middle)? {
            self.order(machine, host, middle, last)?;
        }
        if last - first == 2 {
            return Ok(None);
        }
        let pivot = get(machine, self.table, middle);
        self.swap(machine, (middle, pivot), (last - 1, get(machine, self.table, last - 1)))?;
        // The comparison function can change the table, so the stack keeps the pivot.
        machine.push(pivot);
        let position = self.move_around(machine, host, pivot, first, last)?;
        machine.stack.pop();
        let [pivot, other] = [last - 1, position].map(|index| (index, get(machine, self.table, index)));
        self.swap(machine, pivot, other)?;
        Ok(Some(position))
    }

    /// Exchanges values between both ends until they are on the right side of the pivot. Returns its
    /// position.
    fn move_around(
        &self,
        machine: &mut Machine,
        host: &mut dyn Host,
        pivot: Value,
        first: i32,
        last: i32,
    ) -> Result<i32, Error> {
        let (mut left, mut right) = (first, last - 1);
        loop {
            left += 1;
            let mut large = get(machine, self.table, left);
            while self.is_before(machine, host, large, pivot)? {
                if left > last {
                    return Err(invalid_function());
                }
                left += 1;
                large = get(machine, self.table, left);
            }
            machine.push(large);
            right -= 1;
            let mut small = get(machine, self.table, right);
            while self.is_before(machine, host, pivot, small)? {
                if right < first {
                    return Err(invalid_function());
                }
                right -= 1;
                small = get(machine, self.table, right);
            }
            machine.stack.pop();
            if right < left {
                return Ok(left);
            }
            self.swap(machine, (left, large), (right, small))?;
        }
    }

    /// Exchanges two values if the second one belongs before the first one. Returns whether it did.
    fn order(
        &self,
        machine: &mut Machine,
        host: &mut dyn Host,
        first: i32,
        second: i32,
    ) -> Result<bool, Error> {
        let [one, other] = [first, second].map(|index| get(machine, self.table, index));
        let is_wrong = self.is_before(machine, host, other, one)?;
        if is_wrong {
            self.swap(machine, (first, one), (second, other))?;
        }
        Ok(is_wrong)
    }

    fn swap(&self, machine: &mut Machine, one: (i32, Value), other: (i32, Value)) -> Result<(), Error> {
        set(machine, self.table, one.0, other.1)?;
        set(machine, self.table, other.0, one.1)
    }

    fn is_before(
        &self,
        machine: &mut Machine,
        host: &mut dyn Host,
        one: Value,
        other: Value,
    ) -> Result<bool, Error> {
        machine.charge(COMPARISON_STEPS)?;
        // Keep both values, also if the function removes them from the table.
        let at = machine.stack.len();
        machine.stack.extend([one, other]);
        let is_before = if self.is_before.is_nil() {
            machine.is_less(host, one, other)
        } else {
            machine.call_for_value(host, self.is_before, &[one, other]).map(Value::is_truthy)
        };
        let is_before = is_before.map_err(|error| machine.without_position(error))?;
        machine.stack.truncate(at);
        Ok(is_before)
    }
}

fn invalid_function() -> Error {
    Error::new("invalid order function for sorting")
}
