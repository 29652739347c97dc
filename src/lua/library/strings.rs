//! `string`

use std::ops::Range;

use quorate_base::portable::to_usize;

use super::format::format;
use super::pattern::{Captured, Matcher};
use super::{C_STACK_MAX, until_zero};
use crate::error::{Error, LimitError};
use crate::heap::Function;
use crate::machine::{Arguments, Host, Machine};
use crate::table::{to_index, to_number};
use crate::value::Value;

/// The number of bytes that are compared or copied in one step.
const BYTES_PER_STEP: usize = 16;

/// The number of steps for which a new string with a capture counts.
const CAPTURE_STEPS: usize = 4;

pub(super) fn add(machine: &mut Machine) {
    let library = machine.add_library(
        "string",
        &[
            ("byte", byte),
            ("char", char),
            ("dump", |machine, _, arguments| match machine.argument(arguments, 0) {
                Value::Function(_) => Err(Error::new("unable to dump given function")),
                _ => Err(machine.wrong_type(arguments, 0, "function")),
            }),
            ("find", |machine, _, arguments| find(machine, arguments, true)),
            ("format", format),
            ("gmatch", all_matches),
            ("gsub", substitute),
            ("len", |machine, _, arguments| {
                let text = machine.string_argument(arguments, 0)?;
                machine.return_one(to_number(machine.heap.strings.bytes(text).len()))
            }),
            ("lower", |machine, _, arguments| map(machine, arguments, <[u8]>::make_ascii_lowercase)),
            ("match", |machine, _, arguments| find(machine, arguments, false)),
            ("rep", repeat),
            ("reverse", |machine, _, arguments| map(machine, arguments, <[u8]>::reverse)),
            ("sub", part),
            ("upper", |machine, _, arguments| map(machine, arguments, <[u8]>::make_ascii_uppercase)),
        ],
    );
    // The name of `gmatch` in Lua 5.0.
    let all_matches = machine.name("gmatch");
    let all_matches = machine.heap.get(library, all_matches);
    machine.set_field(library, "gfind", all_matches);
    machine.set_field(machine.string_metatable, "__index", Value::Table(library));
}

impl Machine {
    /// Adds bytes to the result of a library function, if the script may use that much memory.
    pub(super) fn append(&mut self, result: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Error> {
        let size = self.heap.bytes().saturating_add(result.len()).saturating_add(bytes.len());
        if size > self.memory_bytes_max {
            return Err(Error::Limit(LimitError::Memory));
        }
        self.check_buffer(result.len() + bytes.len())?;
        self.charge(bytes.len() / BYTES_PER_STEP)?;
        result.extend_from_slice(bytes);
        Ok(())
    }
}

fn map(machine: &mut Machine, arguments: Arguments, change: fn(&mut [u8])) -> Result<usize, Error> {
    let text = machine.text_argument(arguments, 0)?;
    machine.check_room(2 * text.len())?;
    let mut text = text.to_vec();
    change(&mut text);
    machine.return_string(&text)
}

/// Converts the inclusive positions of Lua to a range of bytes in a text of this length. They count from 1
/// on, or backwards from -1, which is the last byte.
fn positions(first: i64, last: i64, length: usize) -> Range<usize> {
    let absolute = |position: i64| {
        let end = i64::try_from(length).unwrap_or(i64::MAX);
        let position = if position < 0 { position.saturating_add(end + 1) } else { position };
        to_usize(position).unwrap_or(0)
    };
    let (start, end) = (absolute(first).max(1) - 1, absolute(last).min(length));
    start..end.max(start)
}

/// `string.sub(text, first [, last])`
fn part(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let text = machine.text_argument(arguments, 0)?;
    let (first, last) =
        (machine.integer_argument(arguments, 1)?, machine.optional_integer(arguments, 2, -1)?);
    machine.return_string(text.get(positions(first, last, text.len())).unwrap_or_default())
}

fn byte(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let text = machine.text_argument(arguments, 0)?;
    let first = machine.optional_integer(arguments, 1, 1)?;
    let last = machine.optional_integer(arguments, 2, first)?;
    let bytes = text.get(positions(first, last, text.len())).unwrap_or_default();
    if arguments.len() + bytes.len() > C_STACK_MAX {
        return Err(Error::new("stack overflow (string slice too long)"));
    }
    machine.charge(bytes.len())?;
    machine.stack.extend(bytes.iter().map(|byte| Value::Number(f64::from(*byte))));
    Ok(bytes.len())
}

fn char(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    machine.charge(arguments.len())?;
    let bytes = (0..arguments.len()).map(|index| {
        let byte = u8::try_from(machine.int_argument(arguments, index)?);
        byte.map_err(|_| Error::Argument(index + 1, "invalid value".into()))
    });
    let bytes = bytes.collect::<Result<Vec<u8>, Error>>()?;
    machine.return_string(&bytes)
}

fn repeat(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let text = machine.text_argument(arguments, 0)?;
    let count = usize::try_from(machine.int_argument(arguments, 1)?).unwrap_or(0);
    machine.check_room(text.len().saturating_mul(count).saturating_mul(2))?;
    machine.return_string(&text.repeat(count))
}

/// `string.find(text, pattern [, first [, is_plain]])` and `string.match(text, pattern [, first])`
fn find(machine: &mut Machine, arguments: Arguments, is_find: bool) -> Result<usize, Error> {
    let [text, pattern] = [machine.text_argument(arguments, 0)?, machine.text_argument(arguments, 1)?];
    let first = machine.optional_integer(arguments, 2, 1)?;
    let start = positions(first, 0, text.len()).start.min(text.len());
    machine.charge(pattern.len() / BYTES_PER_STEP)?;
    if is_find && (machine.argument(arguments, 3).is_truthy() || !has_special_characters(&pattern)) {
        let Some(at) = find_bytes(machine, &text[start..], &pattern)? else {
            return machine.return_one(Value::Nil);
        };
        machine.stack.extend([to_number(start + at + 1), to_number(start + at + pattern.len())]);
        return Ok(2);
    }
    let mut matcher = Matcher::new(machine, &text, &pattern)?;
    let last = if matcher.take_anchor() { start } else { text.len() };
    let Some(found) = matcher.find(machine, start..last + 1)? else {
        return machine.return_one(Value::Nil);
    };
    if !is_find {
        return push_captures(machine, &matcher, &text, &found, true);
    }
    machine.stack.extend([to_number(found.start + 1), to_number(found.end)]);
    Ok(2 + push_captures(machine, &matcher, &text, &found, false)?)
}

/// Whether a pattern needs the matcher, and not just a search for its bytes. As in C, only the part before
/// the first zero byte is examined.
fn has_special_characters(pattern: &[u8]) -> bool {
    until_zero(pattern).iter().any(|byte| b"^$*+?.([%-".contains(byte))
}

/// The position of the first occurrence.
fn find_bytes(machine: &mut Machine, text: &[u8], wanted: &[u8]) -> Result<Option<usize>, Error> {
    let Some((first, rest)) = wanted.split_first() else { return Ok(Some(0)) };
    let mut at = 0;
    loop {
        let skipped = text[at..].iter().position(|byte| byte == first);
        machine.charge(1 + skipped.unwrap_or(text.len() - at) / BYTES_PER_STEP)?;
        let Some(skipped) = skipped else { return Ok(None) };
        at += skipped + 1;
        if text.len() - at < rest.len() {
            return Ok(None);
        }
        machine.charge(rest.len() / BYTES_PER_STEP)?;
        if text[at..].starts_with(rest) {
            return Ok(Some(at - 1));
        }
    }
}

/// Adds all captures to the stack. Returns their number. With `has_whole`, adds the whole match `found` if
/// the pattern has no captures.
fn push_captures(
    machine: &mut Machine,
    matcher: &Matcher,
    text: &[u8],
    found: &Range<usize>,
    has_whole: bool,
) -> Result<usize, Error> {
    let count = matcher.capture_count(has_whole);
    for index in 0..count {
        let value = capture(machine, matcher, text, found, index)?;
        machine.push(value);
    }
    Ok(count)
}

fn capture(
    machine: &mut Machine,
    matcher: &Matcher,
    text: &[u8],
    found: &Range<usize>,
    index: usize,
) -> Result<Value, Error> {
    Ok(match matcher.capture(index, found)? {
        Captured::Text(range) => {
            machine.charge(CAPTURE_STEPS)?;
            machine.new_string(&text[range])?
        }
        Captured::Position(position) => to_number(position),
    })
}

/// `string.gmatch(text, pattern)`
fn all_matches(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let [text, pattern] = [machine.string_argument(arguments, 0)?, machine.string_argument(arguments, 1)?];
    let upvalues = [Value::String(text), Value::String(pattern), to_number(0)];
    let function = machine.heap.function(Function::Library(next_match, upvalues.into()));
    machine.return_one(function)
}

/// Continues the iterator that `string.gmatch` has returned.
fn next_match(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let [Value::String(text), Value::String(pattern), Value::Number(start)] = *machine.upvalues(arguments)
    else {
        unreachable!("`string.gmatch` has set them")
    };
    let start = to_index(start).unwrap_or_default();
    let [text, pattern] = [text, pattern].map(|id| machine.heap.strings.shared(id));
    let mut matcher = Matcher::new(machine, &text, &pattern)?;
    let Some(found) = matcher.find(machine, start..text.len() + 1)? else { return Ok(0) };
    let next = if found.is_empty() { found.end + 1 } else { found.end };
    machine.upvalues(arguments)[2] = to_number(next);
    push_captures(machine, &matcher, &text, &found, true)
}

/// `string.gsub(text, pattern, replacement [, count])`
fn substitute(machine: &mut Machine, host: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let [text, pattern] = [machine.text_argument(arguments, 0)?, machine.text_argument(arguments, 1)?];
    let replacement = machine.argument(arguments, 2);
    let count_max = match machine.argument(arguments, 3) {
        Value::Nil => text.len() + 1,
        _ => usize::try_from(machine.int_argument(arguments, 3)?).unwrap_or(0),
    };
    let template = match replacement {
        Value::String(_) | Value::Number(_) => Some(machine.text_argument(arguments, 2)?),
        Value::Function(_) | Value::Table(_) => None,
        _ => return Err(Error::Argument(3, "string/function/table expected".into())),
    };
    let mut matcher = Matcher::new(machine, &text, &pattern)?;
    let is_anchored = matcher.take_anchor();
    let (mut result, mut count, mut copied, mut next) = (Vec::new(), 0, 0, 0);
    while count < count_max && next <= text.len() {
        let last = if is_anchored { next } else { text.len() };
        let Some(found) = matcher.find(machine, next..last + 1)? else { break };
        count += 1;
        machine.append(&mut result, &text[copied..found.start])?;
        match &template {
            Some(template) => expand(machine, &matcher, &text, &found, template, &mut result)?,
            None => replace(machine, host, &matcher, &text, &found, replacement, &mut result)?,
        }
        copied = found.end;
        // The next match begins later, also if this one is empty.
        next = if found.is_empty() { found.end + 1 } else { found.end };
        if is_anchored {
            break;
        }
    }
    machine.append(&mut result, &text[copied..])?;
    machine.return_string(&result)?;
    machine.push(to_number(count));
    Ok(2)
}

/// Adds a replacement in which `%0` is the whole match, and `%1` the first capture.
fn expand(
    machine: &mut Machine,
    matcher: &Matcher,
    text: &[u8],
    found: &Range<usize>,
    template: &[u8],
    result: &mut Vec<u8>,
) -> Result<(), Error> {
    let mut rest = template;
    while let Some(at) = rest.iter().position(|byte| *byte == b'%') {
        machine.charge(1 + at / BYTES_PER_STEP)?;
        machine.append(result, &rest[..at])?;
        // In C, a zero byte follows the text.
        let escaped = rest.get(at + 1).copied().unwrap_or(0);
        rest = rest.get(at + 2..).unwrap_or_default();
        match escaped {
            b'0' => machine.append(result, &text[found.clone()])?,
            b'1'..=b'9' => match matcher.capture(usize::from(escaped - b'1'), found)? {
                Captured::Text(range) => machine.append(result, &text[range])?,
                Captured::Position(position) => machine.append(result, position.to_string().as_bytes())?,
            },
            _ => machine.append(result, &[escaped])?,
        }
    }
    machine.append(result, rest)
}

/// Adds what a function returns for the captures, or what a table has for the first one. If that is `nil` or
/// `false`, the match remains.
fn replace(
    machine: &mut Machine,
    host: &mut dyn Host,
    matcher: &Matcher,
    text: &[u8],
    found: &Range<usize>,
    replacement: Value,
    result: &mut Vec<u8>,
) -> Result<(), Error> {
    let at = machine.stack.len();
    let value = machine.beside_buffer(result.len() + matcher.bytes(), |machine| {
        if let Value::Table(_) = replacement {
            let key = capture(machine, matcher, text, found, 0)?;
            machine.push(key);
            return machine.index(host, replacement, key).map_err(|error| machine.without_position(error));
        }
        machine.push(replacement);
        let count = push_captures(machine, matcher, text, found, true)?;
        let results = machine.call_at(host, at, count).map_err(|error| machine.without_position(error))?;
        Ok(machine.argument(results, 0))
    })?;
    machine.stack.truncate(at);
    match value {
        Value::Nil | Value::Boolean(false) => machine.append(result, &text[found.clone()])?,
        _ => {
            let Some(bytes) = machine.to_bytes(value) else {
                return Err(Error::Text(format!("invalid replacement value (a {})", value.type_name())));
            };
            machine.append(result, &bytes)?;
        }
    }
    // Keys and captures can be garbage now.
    machine.check_memory()
}
