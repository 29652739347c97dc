//! `cjson`: JSON.
//!
//! Tables can be nested deeply, so neither direction is recursive.

use std::ops::RangeInclusive;

use super::C_STACK_MAX;
use super::base::next_field;
use super::output::Output;
use crate::error::Error;
use crate::heap::Function;
use crate::json_settings::JsonSettings;
use crate::machine::{Arguments, Host, LibraryFunction, Machine};
use crate::number::{conversion_steps, format_general, parse_number_prefix};
use crate::strings::hash_of;
use crate::table::{to_index, to_number};
use crate::value::{TableId, Value};

/// The steps for each encoded or decoded value.
const VALUE_STEPS: usize = 16;

/// The work of `cjson.new`, in steps.
const NEW_STEPS: usize = 256;

/// A table is an array if its metatable has this field.
const ARRAY_MARK: &str = "__is_cjson_array";

/// The function that only exists with `Rules::marked_json_arrays`.
const MARK_ARRAYS: &str = "decode_array_with_array_mt";

/// The order of the functions determines that of `pairs(cjson)`.
const FUNCTIONS: [(&str, LibraryFunction); 11] = [
    ("encode", encode),
    ("decode", decode),
    (MARK_ARRAYS, |machine, _, arguments| {
        check_count(arguments, 1)?;
        choice_setting(machine, arguments, &["off", "on"], |settings| &mut settings.marks_arrays)
    }),
    ("encode_sparse_array", set_sparse_array),
    ("encode_max_depth", |machine, _, arguments| {
        check_count(arguments, 1)?;
        integer_setting(machine, arguments, 0, 1..=i32::MAX, |settings| &mut settings.encode_depth_max)
    }),
    ("decode_max_depth", |machine, _, arguments| {
        check_count(arguments, 1)?;
        integer_setting(machine, arguments, 0, 1..=i32::MAX, |settings| &mut settings.decode_depth_max)
    }),
    ("encode_number_precision", |machine, _, arguments| {
        check_count(arguments, 1)?;
        integer_setting(machine, arguments, 0, 1..=14, |settings| &mut settings.precision)
    }),
    ("encode_keep_buffer", |machine, _, arguments| {
        check_count(arguments, 1)?;
        choice_setting(machine, arguments, &["off", "on"], |settings| &mut settings.keeps_buffer)
    }),
    ("encode_invalid_numbers", |machine, _, arguments| {
        check_count(arguments, 1)?;
        choice_setting(machine, arguments, &["off", "on", "null"], |settings| &mut settings.encode_invalid)
    }),
    ("decode_invalid_numbers", |machine, _, arguments| {
        check_count(arguments, 1)?;
        choice_setting(machine, arguments, &["off", "on"], |settings| &mut settings.decode_invalid)
    }),
    ("new", new),
];

pub(super) fn add(machine: &mut Machine) {
    if machine.rules.marked_json_arrays {
        // The name becomes permanent, so that later uses need no memory.
        machine.name(ARRAY_MARK);
    }
    let library = create(machine, 0);
    machine.set_field(machine.globals(), "cjson", Value::Table(library));
}

/// Creates a table like `cjson`, whose functions use the settings with this number.
fn create(machine: &mut Machine, settings: usize) -> TableId {
    let library = machine.heap.table(0, 0);
    let has_marks = machine.rules.marked_json_arrays;
    for (name, function) in FUNCTIONS.into_iter().filter(|(name, _)| has_marks || *name != MARK_ARRAYS) {
        let function = machine.heap.function(Function::Library(function, [to_number(settings)].into()));
        machine.set_field(library, name, function);
    }
    machine.set_field(library, "null", Value::Null);
    let [name, version] = ["cjson", "2.1.0"].map(|text| machine.name(text));
    machine.set_field(library, "_NAME", name);
    machine.set_field(library, "_VERSION", version);
    library
}

/// `cjson.new()` returns a library with its own settings.
fn new(machine: &mut Machine, _: &mut dyn Host, _: Arguments) -> Result<usize, Error> {
    machine.charge(NEW_STEPS)?;
    machine.check_room(0)?;
    // The settings of `cjson` have the number 0.
    let number = machine.json_settings.len().max(1);
    machine.json_settings.resize(number + 1, JsonSettings::default());
    let library = create(machine, number);
    machine.return_one(Value::Table(library))
}

/// The settings of the function that was called with these arguments.
fn settings(machine: &mut Machine, arguments: Arguments) -> &mut JsonSettings {
    let [Value::Number(number)] = *machine.upvalues(arguments) else {
        unreachable!("every function of this library has one")
    };
    let number = to_index(number).unwrap_or_default();
    if number >= machine.json_settings.len() {
        machine.json_settings.resize(number + 1, JsonSettings::default());
    }
    &mut machine.json_settings[number]
}

fn check_count(arguments: Arguments, count_max: usize) -> Result<(), Error> {
    if arguments.len() > count_max {
        return Err(Error::Argument(count_max + 1, "found too many arguments".into()));
    }
    Ok(())
}

/// Changes a setting if there is an argument, and returns its value.
fn integer_setting(
    machine: &mut Machine,
    arguments: Arguments,
    index: usize,
    allowed: RangeInclusive<i32>,
    setting: fn(&mut JsonSettings) -> &mut i32,
) -> Result<usize, Error> {
    if !machine.argument(arguments, index).is_nil() {
        let value = machine.int_argument(arguments, index)?;
        if !allowed.contains(&value) {
            let text = format!("expected integer between {} and {}", allowed.start(), allowed.end());
            return Err(Error::Argument(1, text));
        }
        *setting(settings(machine, arguments)) = value;
    }
    let value = *setting(settings(machine, arguments));
    machine.return_one(Value::Number(value.into()))
}

/// Changes a setting that is on, off, or has another name, and returns its value.
fn choice_setting(
    machine: &mut Machine,
    arguments: Arguments,
    names: &[&str],
    setting: fn(&mut JsonSettings) -> &mut usize,
) -> Result<usize, Error> {
    let chosen = match machine.argument(arguments, 0) {
        Value::Nil => None,
        Value::Boolean(is_on) => Some(usize::from(is_on)),
        _ => {
            let id = machine.string_argument(arguments, 0)?;
            let given = machine.heap.strings.bytes(id);
            let chosen = names.iter().position(|name| name.as_bytes() == given);
            if chosen.is_none() {
                let given = String::from_utf8_lossy(given);
                return Err(Error::Argument(1, format!("invalid option '{given}'")));
            }
            chosen
        }
    };
    if let Some(chosen) = chosen {
        *setting(settings(machine, arguments)) = chosen;
    }
    match *setting(settings(machine, arguments)) {
        2 => machine.return_string(names[2].as_bytes()),
        chosen => machine.return_one(Value::Boolean(chosen == 1)),
    }
}

/// `cjson.encode_sparse_array([as_object [, ratio [, safe]]])`
fn set_sparse_array(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    check_count(arguments, 3)?;
    choice_setting(machine, arguments, &["off", "on"], |settings| &mut settings.sparse_as_object)?;
    integer_setting(machine, arguments, 1, 0..=i32::MAX, |settings| &mut settings.sparse_ratio)?;
    integer_setting(machine, arguments, 2, 0..=i32::MAX, |settings| &mut settings.sparse_safe)?;
    Ok(3)
}

/// `cjson.encode(value)`
fn encode(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    if arguments.len() != 1 {
        return Err(Error::Argument(1, "expected 1 argument".into()));
    }
    let settings = *settings(machine, arguments);
    let mut encoder = Encoder { settings, output: Output::default(), open: Vec::new(), stack: 1 };
    encoder.value(machine, machine.argument(arguments, 0))?;
    while let Some(open) = encoder.open.pop() {
        encoder.next(machine, open)?;
    }
    encoder.output.finish(machine)
}

struct Encoder {
    settings: JsonSettings,
    output: Output,
    /// The arrays and objects that have begun, the innermost last.
    open: Vec<Open>,
    /// The number of values that Redis has in the stack of this function.
    stack: usize,
}

/// An array or object that has begun.
#[derive(Clone, Copy)]
enum Open {
    /// The number of elements that were written, and the length.
    Array(TableId, usize, usize),
    /// The last key that was written; `nil` at first.
    Object(TableId, Value),
}

impl Encoder {
    fn write(&mut self, machine: &mut Machine, bytes: &[u8]) -> Result<(), Error> {
        self.output.add(machine, bytes)
    }

    /// Writes the next element or field, or ends the array or object.
    fn next(&mut self, machine: &mut Machine, open: Open) -> Result<(), Error> {
        machine.charge(VALUE_STEPS)?;
        match open {
            Open::Array(_, written, length) if written == length => {
                self.stack -= 1;
                self.write(machine, b"]")
            }
            Open::Array(table, written, length) => {
                if written > 0 {
                    self.write(machine, b",")?;
                }
                self.open.push(Open::Array(table, written + 1, length));
                self.value(machine, machine.heap.get(table, to_number(written + 1)))
            }
            Open::Object(table, last) => {
                let Some((key, value)) = next_field(machine, table, last)? else {
                    self.stack -= 2;
                    return self.write(machine, b"}");
                };
                if !last.is_nil() {
                    self.write(machine, b",")?;
                }
                self.key(machine, key)?;
                self.open.push(Open::Object(table, key));
                self.value(machine, value)
            }
        }
    }

    fn key(&mut self, machine: &mut Machine, key: Value) -> Result<(), Error> {
        match key {
            Value::Number(number) => {
                self.write(machine, b"\"")?;
                self.number(machine, number)?;
                self.write(machine, b"\":")
            }
            Value::String(_) => {
                self.value(machine, key)?;
                self.write(machine, b":")
            }
            _ => Err(unsupported(key, "table key must be a number or string")),
        }
    }

    /// Writes a value, or the beginning of an array or object.
    fn value(&mut self, machine: &mut Machine, value: Value) -> Result<(), Error> {
        match value {
            Value::Nil | Value::Null => self.write(machine, b"null"),
            Value::Boolean(true) => self.write(machine, b"true"),
            Value::Boolean(false) => self.write(machine, b"false"),
            Value::Number(number) => self.number(machine, number),
            Value::String(id) => {
                let text = machine.heap.strings.shared(id);
                self.string(machine, &text)
            }
            Value::Table(table) => self.begin_table(machine, table),
            Value::Function(_) | Value::Coroutine(_) | Value::Shared(_) => {
                Err(unsupported(value, "type not supported"))
            }
        }
    }

    fn begin_table(&mut self, machine: &mut Machine, table: TableId) -> Result<(), Error> {
        let depth = self.open.len() + 1;
        if !is_depth_allowed(depth, self.settings.encode_depth_max) || self.stack + 3 > C_STACK_MAX {
            return Err(Error::Text(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        if let Some(length) = self.array_length(machine, table)? {
            self.stack += 1;
            self.open.push(Open::Array(table, 0, length));
            return self.write(machine, b"[");
        }
        self.stack += 2;
        self.open.push(Open::Object(table, Value::Nil));
        self.write(machine, b"{")
    }

    /// The length if the table is encoded as an array: its highest key, if all keys are positive integers.
    /// `None` for an object, which includes an empty table. An excessively sparse array is an object or an
    /// error, depending on the settings. A table that is marked as an array always has the length `#`.
    fn array_length(&self, machine: &mut Machine, table: TableId) -> Result<Option<usize>, Error> {
        if is_marked_array(machine, table) {
            return Ok(Some(machine.heap.length(table)));
        }
        let (mut highest, mut count, mut key) = (0_i32, 0_i32, Value::Nil);
        while let Some((next, _)) = next_field(machine, table, key)? {
            machine.charge(VALUE_STEPS)?;
            let Value::Number(number) = next else { return Ok(None) };
            if number < 1.0 || number != number.floor() {
                return Ok(None);
            }
            if number > f64::from(highest) {
                // Redis converts a higher number to the lowest one.
                highest = to_int(number);
            }
            count = count.wrapping_add(1);
            key = next;
        }
        let JsonSettings { sparse_as_object, sparse_ratio, sparse_safe, .. } = self.settings;
        if sparse_ratio > 0 && highest > count.wrapping_mul(sparse_ratio) && highest > sparse_safe {
            if sparse_as_object == 0 {
                return Err(unsupported(Value::Table(table), "excessively sparse array"));
            }
            return Ok(None);
        }
        Ok(usize::try_from(highest).ok().filter(|length| *length > 0))
    }

    fn number(&mut self, machine: &mut Machine, number: f64) -> Result<(), Error> {
        if !number.is_finite() {
            match self.settings.encode_invalid {
                0 => return Err(unsupported(Value::Number(number), "must not be NaN or Inf")),
                1 if number.is_nan() => return self.write(machine, b"nan"),
                1 => {}
                _ => return self.write(machine, b"null"),
            }
        }
        let precision = usize::try_from(self.settings.precision).unwrap_or_default();
        machine.charge(conversion_steps(number))?;
        self.write(machine, format_general(number, precision, false).as_bytes())
    }

    fn string(&mut self, machine: &mut Machine, text: &[u8]) -> Result<(), Error> {
        machine.charge(text.len() / 16)?;
        self.write(machine, b"\"")?;
        for part in text.split_inclusive(|byte| is_escaped(*byte)) {
            match part.split_last() {
                Some((last, before)) if is_escaped(*last) => {
                    self.write(machine, before)?;
                    self.write(machine, escape(*last).as_bytes())?;
                }
                _ => self.write(machine, part)?,
            }
        }
        self.write(machine, b"\"")
    }
}

fn is_marked_array(machine: &mut Machine, table: TableId) -> bool {
    let metatable = machine.heap.tables.get(table.0).metatable.filter(|_| machine.rules.marked_json_arrays);
    metatable.is_some_and(|metatable| {
        let mark = machine.name(ARRAY_MARK);
        !matches!(machine.heap.get(metatable, mark), Value::Nil | Value::Boolean(false))
    })
}

/// Gives a new table a read-only metatable that marks it as an array.
fn mark_array(machine: &mut Machine, table: TableId) -> Result<(), Error> {
    machine.charge(VALUE_STEPS)?;
    let metatable = machine.heap.table(0, 1);
    machine.set_field(metatable, ARRAY_MARK, Value::Boolean(true));
    machine.protect(metatable, None);
    machine.heap.tables.get_mut(table.0).metatable = Some(metatable);
    Ok(())
}

fn unsupported(value: Value, reason: &str) -> Error {
    Error::Text(format!("Cannot serialise {}: {reason}", value.type_name()))
}

fn is_depth_allowed(depth: usize, depth_max: i32) -> bool {
    usize::try_from(depth_max).is_ok_and(|depth_max| depth <= depth_max)
}

/// The number as a 32-bit integer; the lowest one if it is out of range, as on an x86 processor.
#[expect(clippy::cast_possible_truncation, reason = "the number is in the range")]
fn to_int(number: f64) -> i32 {
    if number <= f64::from(i32::MAX) { number as i32 } else { i32::MIN }
}

fn is_escaped(byte: u8) -> bool {
    byte < 0x20 || matches!(byte, b'"' | b'/' | b'\\' | 0x7F)
}

fn escape(byte: u8) -> String {
    let letter = match byte {
        0x08 => 'b',
        b'\t' => 't',
        b'\n' => 'n',
        0x0C => 'f',
        b'\r' => 'r',
        b'"' | b'/' | b'\\' => char::from(byte),
        _ => return format!("\\u{byte:04x}"),
    };
    format!("\\{letter}")
}

/// In a text of at least this length, equal short strings share their memory.
const SHARING_BYTES_MIN: usize = 16 << 10;

/// The length of the longest string that is shared.
const SHARED_BYTES_MAX: usize = 40;

/// The number of strings that the decoder remembers.
const RECENT_STRINGS: usize = 1_021;

/// `cjson.decode(text)`
fn decode(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    if arguments.len() != 1 {
        return Err(Error::Argument(1, "expected 1 argument".into()));
    }
    let text = machine.text_argument(arguments, 0)?;
    if text.len() >= 2 && text[..2].contains(&0) {
        return Err(Error::new("JSON parser does not support UTF-16 or UTF-32"));
    }
    let settings = *settings(machine, arguments);
    let shares_strings = machine.heap.free.is_limited() && text.len() >= SHARING_BYTES_MIN;
    let recent = vec![Value::Nil; if shares_strings { RECENT_STRINGS } else { 0 }];
    let mut decoder = Decoder { settings, text: &text, at: 0, open: Vec::new(), stack: 1, recent };
    let result = decoder.document(machine)?;
    machine.return_one(result)
}

struct Decoder<'a> {
    settings: JsonSettings,
    text: &'a [u8],
    at: usize,
    /// The arrays and objects that have begun, the innermost last.
    open: Vec<Unfinished>,
    /// The number of values that Redis has in the stack of this function.
    stack: usize,
    /// Recent short strings, by their hashes. Empty if no strings are shared. No garbage is collected while
    /// a text is decoded.
    recent: Vec<Value>,
}

/// An array or object that was not read completely.
#[derive(Clone, Copy)]
enum Unfinished {
    /// The number of elements that were read.
    Array(TableId, usize),
    /// The key of the next value.
    Object(TableId, Value),
}

enum Token {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    String(Vec<u8>),
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Invalid(&'static str),
}

impl Token {
    /// As Redis shows it in errors.
    fn name(&self) -> &'static str {
        match self {
            Token::ObjectBegin => "T_OBJ_BEGIN",
            Token::ObjectEnd => "T_OBJ_END",
            Token::ArrayBegin => "T_ARR_BEGIN",
            Token::ArrayEnd => "T_ARR_END",
            Token::String(_) => "T_STRING",
            Token::Number(_) => "T_NUMBER",
            Token::Boolean(_) => "T_BOOLEAN",
            Token::Null => "T_NULL",
            Token::Colon => "T_COLON",
            Token::Comma => "T_COMMA",
            Token::End => "T_END",
            Token::Invalid(reason) => reason,
        }
    }
}

/// The error for a token at this position, which counts from 0.
fn unexpected(expected: &str, (found, at): &(Token, usize)) -> Error {
    Error::Text(format!("Expected {expected} but found {} at character {}", found.name(), at + 1))
}

impl Decoder<'_> {
    fn document(&mut self, machine: &mut Machine) -> Result<Value, Error> {
        let mut token = self.token(machine)?;
        loop {
            // `None` after the beginning of an array or object that is not empty.
            let mut complete = self.value(machine, &mut token)?;
            while let Some(value) = complete {
                let Some(open) = self.open.pop() else { return self.end(machine, value) };
                complete = self.add_to(machine, open, value, &mut token)?;
            }
        }
    }

    fn end(&mut self, machine: &mut Machine, value: Value) -> Result<Value, Error> {
        match self.token(machine)? {
            (Token::End, _) => Ok(value),
            other => Err(unexpected("the end", &other)),
        }
    }

    /// Reads a value that begins with this token. If it is an array or object with values, its first value
    /// begins with the new token.
    fn value(&mut self, machine: &mut Machine, token: &mut (Token, usize)) -> Result<Option<Value>, Error> {
        machine.charge(VALUE_STEPS)?;
        machine.check_growth()?;
        Ok(Some(match &token.0 {
            Token::String(text) => self.string(machine, text)?,
            Token::Number(number) => Value::Number(*number),
            Token::Boolean(value) => Value::Boolean(*value),
            Token::Null => Value::Null,
            Token::ArrayBegin => {
                let table = self.descend(machine, 2)?;
                if self.settings.marks_arrays != 0 {
                    mark_array(machine, table)?;
                }
                *token = self.token(machine)?;
                if !matches!(token.0, Token::ArrayEnd) {
                    self.stack += 1;
                    self.open.push(Unfinished::Array(table, 0));
                    return Ok(None);
                }
                Value::Table(table)
            }
            Token::ObjectBegin => {
                let table = self.descend(machine, 3)?;
                *token = self.token(machine)?;
                if !matches!(token.0, Token::ObjectEnd) {
                    self.stack += 2;
                    self.key(machine, table, token)?;
                    return Ok(None);
                }
                Value::Table(table)
            }
            _ => return Err(unexpected("value", token)),
        }))
    }

    /// The string for a key or a value. Most documents repeat their keys many times.
    fn string(&mut self, machine: &mut Machine, text: &[u8]) -> Result<Value, Error> {
        if self.recent.is_empty() || text.len() > SHARED_BYTES_MAX {
            return machine.new_string(text);
        }
        let recent = &mut self.recent[hash_of(text) as usize % RECENT_STRINGS];
        if !matches!(*recent, Value::String(id) if machine.heap.bytes_of(id) == text) {
            *recent = machine.new_string(text)?;
        }
        Ok(*recent)
    }

    /// Creates the table for an array or object, unless it is nested too deeply. `slots` is the room that
    /// Redis needs in its Lua stack for this level, which limits the depth, too.
    fn descend(&mut self, machine: &mut Machine, slots: usize) -> Result<TableId, Error> {
        let depth = self.open.len() + 1;
        if !is_depth_allowed(depth, self.settings.decode_depth_max) || self.stack + slots > C_STACK_MAX {
            let at = self.at;
            return Err(Error::Text(format!(
                "Found too many nested data structures ({depth}) at character {at}"
            )));
        }
        machine.check_room(0)?;
        Ok(machine.heap.table(0, 0))
    }

    /// Reads the key that begins with this token, and the colon. The token becomes the first one of the
    /// value.
    fn key(
        &mut self,
        machine: &mut Machine,
        table: TableId,
        token: &mut (Token, usize),
    ) -> Result<(), Error> {
        let Token::String(text) = &token.0 else { return Err(unexpected("object key string", token)) };
        let key = self.string(machine, text)?;
        let colon = self.token(machine)?;
        if !matches!(colon.0, Token::Colon) {
            return Err(unexpected("colon", &colon));
        }
        *token = self.token(machine)?;
        self.open.push(Unfinished::Object(table, key));
        Ok(())
    }

    /// Adds a value to its array or object. Returns the latter if it is complete. Otherwise the token becomes
    /// the first one of the next value.
    fn add_to(
        &mut self,
        machine: &mut Machine,
        open: Unfinished,
        value: Value,
        token: &mut (Token, usize),
    ) -> Result<Option<Value>, Error> {
        match open {
            Unfinished::Array(table, count) => {
                machine.raw_set(table, to_number(count + 1), value)?;
                *token = self.token(machine)?;
                match token.0 {
                    Token::ArrayEnd => {
                        self.stack -= 1;
                        return Ok(Some(Value::Table(table)));
                    }
                    Token::Comma => *token = self.token(machine)?,
                    _ => return Err(unexpected("comma or array end", token)),
                }
                self.open.push(Unfinished::Array(table, count + 1));
            }
            Unfinished::Object(table, key) => {
                machine.raw_set(table, key, value)?;
                *token = self.token(machine)?;
                match token.0 {
                    Token::ObjectEnd => {
                        self.stack -= 2;
                        return Ok(Some(Value::Table(table)));
                    }
                    Token::Comma => *token = self.token(machine)?,
                    _ => return Err(unexpected("comma or object end", token)),
                }
                self.key(machine, table, token)?;
            }
        }
        Ok(None)
    }

    /// The byte at this position; 0 after the end, as in C.
    fn byte(&self, at: usize) -> u8 {
        self.text.get(at).copied().unwrap_or(0)
    }

    /// Reads the next token. Returns it with its position, or the position of an error.
    fn token(&mut self, machine: &mut Machine) -> Result<(Token, usize), Error> {
        let start = self.at;
        while matches!(self.byte(self.at), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        let begin = self.at;
        let single = match self.byte(begin) {
            b'{' => Some(Token::ObjectBegin),
            b'}' => Some(Token::ObjectEnd),
            b'[' => Some(Token::ArrayBegin),
            b']' => Some(Token::ArrayEnd),
            b',' => Some(Token::Comma),
            b':' => Some(Token::Colon),
            _ => None,
        };
        let token = if let Some(token) = single {
            self.at += 1;
            token
        } else {
            self.long_token()
        };
        let at = if let Token::Invalid(_) = token { self.at } else { begin };
        machine.charge((self.at - start) / 16)?;
        Ok((token, at))
    }

    /// Reads a token that is not punctuation: a string, a number, `true`, `false`, `null`, or the end.
    fn long_token(&mut self) -> Token {
        let rest = &self.text[self.at.min(self.text.len())..];
        let (length, token) = match rest {
            [] | [0, ..] => (0, Token::End),
            [b'"', ..] => return self.string_token().unwrap_or_else(Token::Invalid),
            [b'-' | b'0'..=b'9', ..] => return self.number_token(),
            [b't', b'r', b'u', b'e', ..] => (4, Token::Boolean(true)),
            [b'f', b'a', b'l', b's', b'e', ..] => (5, Token::Boolean(false)),
            [b'n', b'u', b'l', b'l', ..] => (4, Token::Null),
            [b'+' | b'i' | b'I' | b'n' | b'N', ..]
                if self.settings.decode_invalid != 0 && is_invalid_number(rest) =>
            {
                return self.number_token();
            }
            _ => (0, Token::Invalid("invalid token")),
        };
        self.at += length;
        token
    }

    fn number_token(&mut self) -> Token {
        let rest = &self.text[self.at..];
        if self.settings.decode_invalid == 0 && is_invalid_number(rest) {
            return Token::Invalid("invalid number");
        }
        match parse_number_prefix(rest) {
            Some((number, length)) => {
                self.at += length;
                Token::Number(number)
            }
            None => Token::Invalid("invalid number"),
        }
    }

    fn string_token(&mut self) -> Result<Token, &'static str> {
        let mut text = Vec::new();
        self.at += 1;
        loop {
            let rest = &self.text[self.at.min(self.text.len())..];
            let plain = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | 0)).unwrap_or(rest.len());
            text.extend_from_slice(&rest[..plain]);
            self.at += plain;
            match self.byte(self.at) {
                b'"' => {
                    self.at += 1;
                    return Ok(Token::String(text));
                }
                b'\\' => self.escape(&mut text)?,
                _ => return Err("unexpected end of string"),
            }
        }
    }

    /// Reads an escape sequence, and adds what it stands for.
    fn escape(&mut self, text: &mut Vec<u8>) -> Result<(), &'static str> {
        text.push(match self.byte(self.at + 1) {
            byte @ (b'"' | b'\\' | b'/') => byte,
            b'b' => 0x08,
            b't' => b'\t',
            b'n' => b'\n',
            b'f' => 0x0C,
            b'r' => b'\r',
            b'u' => {
                let (character, length) = self.unicode_escape().ok_or("invalid unicode escape code")?;
                text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                self.at += length;
                return Ok(());
            }
            _ => return Err("invalid escape code"),
        });
        self.at += 2;
        Ok(())
    }

    /// The character of `\u1234`, or of two surrogates, and the length.
    fn unicode_escape(&self) -> Option<(char, usize)> {
        let first = self.hexadecimal(self.at + 2)?;
        if let Some(character) = char::from_u32(first) {
            return Some((character, 6));
        }
        if self.byte(self.at + 6) != b'\\' || self.byte(self.at + 7) != b'u' {
            return None;
        }
        let second = self.hexadecimal(self.at + 8)?;
        if !(0xD800..0xDC00).contains(&first) || !(0xDC00..0xE000).contains(&second) {
            return None;
        }
        let character = char::from_u32(0x1_0000 + ((first - 0xD800) << 10) + (second - 0xDC00))?;
        Some((character, 12))
    }

    /// Four hexadecimal digits.
    fn hexadecimal(&self, at: usize) -> Option<u32> {
        let digits = self.text.get(at..at + 4)?;
        digits.iter().try_fold(0, |number, digit| Some(16 * number + char::from(*digit).to_digit(16)?))
    }
}

/// Whether a number is not allowed in JSON, although the C library can read it.
fn is_invalid_number(text: &[u8]) -> bool {
    match text.strip_prefix(b"-").unwrap_or(text) {
        [b'+', ..] => text[0] == b'+',
        [b'0', next, ..] => matches!(next, b'x' | b'X' | b'0'..=b'9'),
        other => {
            let name = other.get(..3).map(<[u8]>::to_ascii_lowercase);
            name.is_some_and(|name| name == b"inf" || name == b"nan")
        }
    }
}
