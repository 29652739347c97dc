//! The libraries that Redis offers to scripts.
//!
//! A library function finds its arguments with the methods below, adds its results to the stack, and counts
//! its work with [`Machine::charge`]. Texts of errors are those of Lua 5.1 and of the libraries in Redis 7.

mod base;
mod bits;
mod coroutines;
mod format;
mod json;
mod math;
mod messagepack;
mod output;
mod pack;
mod pattern;
mod strings;
mod tables;

use std::sync::Arc;

use super::error::Error;
use super::heap::Function;
use super::machine::{Arguments, LibraryFunction, Machine, Rules};
use super::names::Name;
use super::number::to_integer;
use super::value::{StringId, TableId, Value};

/// The maximum number of values that a library function of Redis can have in its stack. Some functions report
/// an error when they reach it, so they have the same limit here.
const C_STACK_MAX: usize = 8000;

/// The text before the first zero byte, where a text ends in C.
fn until_zero(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == 0).next().unwrap_or_default()
}

impl Machine {
    /// An interpreter whose global variables are all libraries.
    pub fn with_libraries() -> Machine {
        Machine::with_libraries_for(Rules::ALL)
    }

    /// The same with the functions that exist under these rules. [`Machine::use_rules`] must follow.
    pub fn with_libraries_for(rules: Rules) -> Machine {
        let mut machine = Machine::new();
        machine.rules.marked_json_arrays = rules.marked_json_arrays;
        base::add(&mut machine);
        coroutines::add(&mut machine);
        json::add(&mut machine);
        math::add(&mut machine);
        strings::add(&mut machine);
        tables::add(&mut machine);
        bits::add(&mut machine);
        messagepack::add(&mut machine);
        pack::add(&mut machine);
        machine
    }

    /// Adds a table with functions to the global variables.
    pub fn add_library(&mut self, name: &str, functions: &[(&str, LibraryFunction)]) -> TableId {
        let library = self.heap.table(0, functions.len());
        self.add_functions(library, functions);
        self.set_field(self.globals, name, Value::Table(library));
        library
    }

    /// Adds functions to a table.
    pub fn add_functions(&mut self, table: TableId, functions: &[(&str, LibraryFunction)]) {
        for (name, function) in functions {
            let function = self.heap.function(Function::Library(*function, Box::default()));
            self.set_field(table, name, function);
        }
    }

    /// The values that are stored with the running library function, such as the position of a `gmatch`
    /// iterator. The function is found in the stack before its arguments.
    fn upvalues(&mut self, arguments: Arguments) -> &mut [Value] {
        if let Value::Function(function) = self.stack[arguments.first - 1]
            && let Function::Library(_, upvalues) = self.heap.functions.get_mut(function.0)
        {
            return upvalues;
        }
        unreachable!("a function is before its arguments")
    }

    /// An argument of any type, which must be there. `index` counts from 0.
    ///
    /// # Errors
    ///
    /// If there are fewer arguments.
    pub fn any_argument(&self, arguments: Arguments, index: usize) -> Result<Value, Error> {
        if index < arguments.len() {
            return Ok(self.argument(arguments, index));
        }
        Err(Error::Argument(index + 1, "value expected".into()))
    }

    /// The error for an argument of the wrong type.
    pub fn wrong_type(&self, arguments: Arguments, index: usize, expected: &str) -> Error {
        let found =
            if index < arguments.len() { self.argument(arguments, index).type_name() } else { "no value" };
        Error::Argument(index + 1, format!("{expected} expected, got {found}"))
    }

    /// An argument that is a table.
    ///
    /// # Errors
    ///
    /// If it has another type.
    pub fn table_argument(&self, arguments: Arguments, index: usize) -> Result<TableId, Error> {
        match self.argument(arguments, index) {
            Value::Table(table) => Ok(table),
            _ => Err(self.wrong_type(arguments, index, "table")),
        }
    }

    /// An argument that is a number, or a string with a number.
    ///
    /// # Errors
    ///
    /// If it has another type.
    pub fn number_argument(&self, arguments: Arguments, index: usize) -> Result<f64, Error> {
        self.to_number(self.argument(arguments, index))
            .ok_or_else(|| self.wrong_type(arguments, index, "number"))
    }

    /// Like [`Machine::number_argument`], without a fraction.
    ///
    /// # Errors
    ///
    /// If it has another type.
    pub fn integer_argument(&self, arguments: Arguments, index: usize) -> Result<i64, Error> {
        self.number_argument(arguments, index).map(to_integer)
    }

    /// Like [`Machine::integer_argument`], but only the lower 32 bits, like an `int` in C.
    ///
    /// # Errors
    ///
    /// If it has another type.
    pub fn int_argument(&self, arguments: Arguments, index: usize) -> Result<i32, Error> {
        #[expect(clippy::cast_possible_truncation, reason = "as in Lua")]
        self.integer_argument(arguments, index).map(|number| number as i32)
    }

    /// An integer, or this value if the argument is missing or `nil`.
    ///
    /// # Errors
    ///
    /// If it has another type.
    pub fn optional_integer(&self, arguments: Arguments, index: usize, missing: i64) -> Result<i64, Error> {
        match self.argument(arguments, index) {
            Value::Nil => Ok(missing),
            _ => self.integer_argument(arguments, index),
        }
    }

    /// Like [`Machine::optional_integer`], but only the lower 32 bits.
    fn optional_int(&self, arguments: Arguments, index: usize, missing: i32) -> Result<i32, Error> {
        match self.argument(arguments, index) {
            Value::Nil => Ok(missing),
            _ => self.int_argument(arguments, index),
        }
    }

    /// An argument that is a string. A number is converted.
    ///
    /// # Errors
    ///
    /// If it has another type.
    pub fn string_argument(&mut self, arguments: Arguments, index: usize) -> Result<StringId, Error> {
        match self.argument(arguments, index) {
            Value::String(id) => Ok(id),
            Value::Number(number) => {
                self.charge(super::number::conversion_steps(number))?;
                let value = self.heap.string(super::number::format_number(number).as_bytes());
                // Keep it in the stack, so that it is not collected.
                self.stack[arguments.first + index] = value;
                let Value::String(id) = value else { unreachable!("it was just created") };
                Ok(id)
            }
            _ => Err(self.wrong_type(arguments, index, "string")),
        }
    }

    /// The bytes of an argument that is a string. A number is converted.
    fn text_argument(&mut self, arguments: Arguments, index: usize) -> Result<Arc<[u8]>, Error> {
        let text = self.string_argument(arguments, index)?;
        Ok(self.heap.strings.shared(text))
    }

    /// An error that Lua reports without the position in the script, because it occurs in a library function.
    fn without_position(&mut self, error: Error) -> Error {
        match error {
            Error::Thrown(_) | Error::Limit(_) | Error::Yield(_) => error,
            _ => self.caught(error).map_or_else(|error| error, Error::thrown),
        }
    }

    /// Changes a field for a library function. As in Lua, the text of an error has no position.
    fn set_element(&mut self, table: TableId, key: Value, value: Value) -> Result<(), Error> {
        self.raw_set(table, key, value).map_err(|error| self.without_position(error))
    }

    /// `tostring(value)`
    ///
    /// # Errors
    ///
    /// If the value has a metatable whose `__tostring` fails.
    pub fn describe(&mut self, host: &mut dyn super::Host, value: Value) -> Result<Vec<u8>, Error> {
        let handler = self.metamethod(value, Name::ToString);
        if !handler.is_nil() {
            let result = self.call_for_value(host, handler, &[value])?;
            return self
                .to_bytes(result)
                .ok_or_else(|| Error::new("'tostring' must return a string to 'print'"));
        }
        Ok(self.to_bytes(value).unwrap_or_else(|| self.describe_plain(value)))
    }

    /// Like [`Machine::describe`], without metatables.
    pub fn describe_plain(&self, value: Value) -> Vec<u8> {
        match value {
            Value::Nil => b"nil".to_vec(),
            Value::Boolean(value) => value.to_string().into_bytes(),
            Value::String(_) | Value::Number(_) => self.to_bytes_uncounted(value).unwrap_or_default(),
            // Redis shows the address, which differs between nodes.
            Value::Null => b"userdata: (nil)".to_vec(),
            Value::Table(id) => format!("table: 0x{:08x}", id.0).into_bytes(),
            Value::Function(id) => format!("function: 0x{:08x}", id.0).into_bytes(),
            Value::Coroutine(id) => format!("thread: 0x{:08x}", id.0).into_bytes(),
            Value::Shared(_) => unreachable!("a script never gets a shared variable"),
        }
    }
}
