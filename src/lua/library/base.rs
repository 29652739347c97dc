//! Functions without a library, such as `pcall` and `pairs`.

use quorate_base::limits::COMPILER_BYTES;

use crate::coroutine::Frame;
use crate::error::{Error, LimitError, Thrown};
use crate::heap::Function;
use crate::machine::{Arguments, Host, Machine};
use crate::names::Name;
use crate::number::parse_number;
use crate::table::{UnknownKey, to_number};
use crate::value::{TableId, Value};

/// The maximum number of values that `unpack` returns, as in Redis.
const UNPACKED_MAX: i64 = 7999;

/// The number of unused fields that `next` skips in one step.
const SKIPPED_PER_STEP: usize = 8;

/// The number of steps for which the compilation of a text counts, in addition to its length.
const COMPILATION_STEPS: usize = 64;

pub(super) fn add(machine: &mut Machine) {
    let globals = machine.globals();
    machine.add_functions(
        globals,
        &[
            ("assert", assert),
            ("collectgarbage", |machine, _, _| machine.return_one(Value::Number(0.0))),
            ("gcinfo", |machine, _, _| machine.return_one(Value::Number(0.0))),
            ("error", error),
            ("getmetatable", get_metatable),
            ("setmetatable", set_metatable),
            ("ipairs", ipairs),
            ("pairs", pairs),
            ("next", next),
            ("load", load),
            ("loadstring", load_string),
            ("pcall", protected_call),
            ("xpcall", protected_call_with_handler),
            ("rawequal", |machine, _, arguments| {
                let [one, other] = [machine.any_argument(arguments, 0)?, machine.any_argument(arguments, 1)?];
                machine.charge_raw_comparison(one, other)?;
                machine.return_one(Value::Boolean(machine.heap.strings.is_same(one, other)))
            }),
            ("rawget", |machine, _, arguments| {
                let table = machine.table_argument(arguments, 0)?;
                let key = machine.any_argument(arguments, 1)?;
                machine.charge_raw_comparison(key, key)?;
                machine.return_one(machine.heap.get(table, key))
            }),
            ("rawset", |machine, _, arguments| {
                let table = machine.table_argument(arguments, 0)?;
                let [key, value] = [machine.any_argument(arguments, 1)?, machine.any_argument(arguments, 2)?];
                machine.set_element(table, key, value)?;
                machine.return_one(Value::Table(table))
            }),
            ("select", select),
            ("tonumber", tonumber),
            ("tostring", |machine, host, arguments| {
                let value = machine.any_argument(arguments, 0)?;
                let text = machine.describe(host, value)?;
                machine.return_string(&text)
            }),
            ("type", |machine, _, arguments| {
                let name = machine.any_argument(arguments, 0)?.type_name();
                let name = machine.name(name);
                machine.return_one(name)
            }),
            ("unpack", unpack),
        ],
    );
    machine.set_field(globals, "_G", Value::Table(globals));
    let version = machine.name("Lua 5.1");
    machine.set_field(globals, "_VERSION", version);
}

fn assert(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    if !machine.any_argument(arguments, 0)?.is_truthy() {
        let text = match machine.argument(arguments, 1) {
            Value::Nil => "assertion failed!".to_owned(),
            _ => String::from_utf8_lossy(&machine.text_argument(arguments, 1)?).into_owned(),
        };
        return Err(Error::Text(text));
    }
    // All arguments are at the end of the stack already.
    Ok(arguments.len())
}

/// `error(value [, level])`. A text gets the position in the function at this level: that of the caller, or
/// of its callers.
fn error(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let level = usize::try_from(machine.optional_int(arguments, 1, 1)?).unwrap_or_default();
    let value = machine.argument(arguments, 0);
    if level == 0 || !matches!(value, Value::String(_) | Value::Number(_)) {
        return Err(Error::thrown(value));
    }
    let id = machine.string_argument(arguments, 0)?;
    // If a library function such as `pcall` has called this one, it counts as a level, and has no position.
    let skipped = if machine.is_called_by_script { Some(level - 1) } else { level.checked_sub(2) };
    let Some(frame) = skipped.and_then(|skipped| machine.frames.iter().nth_back(skipped)) else {
        return Err(Error::thrown(Value::String(id)));
    };
    let position = |frame: &Frame| frame.prototype.line(frame.next.saturating_sub(1));
    let line = machine.frames.last().map_or(0, position);
    let mut text = frame.prototype.position(frame.next.saturating_sub(1)).into_bytes();
    text.extend_from_slice(machine.heap.strings.bytes(id));
    Err(Error::Thrown(Thrown { value: machine.new_string(&text)?, line }))
}

fn get_metatable(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let value = machine.any_argument(arguments, 0)?;
    let Some(metatable) = machine.metatable(value) else { return machine.return_one(Value::Nil) };
    let shown = machine.heap.get(metatable, Name::Metatable.into());
    machine.return_one(if shown.is_nil() { Value::Table(metatable) } else { shown })
}

fn set_metatable(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let metatable = match machine.argument(arguments, 1) {
        Value::Table(metatable) => Some(metatable),
        Value::Nil if arguments.len() > 1 => None,
        _ => return Err(Error::Argument(2, "nil or table expected".into())),
    };
    if !machine.metamethod(Value::Table(table), Name::Metatable).is_nil() {
        return Err(Error::new("cannot change a protected metatable"));
    }
    machine.check_writable(table).map_err(|error| machine.without_position(error))?;
    machine.heap.tables.get_mut(table.0).metatable = metatable;
    machine.return_one(Value::Table(table))
}

fn ipairs(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let function = machine.heap.function(Function::Library(next_element, Box::default()));
    machine.stack.extend([function, Value::Table(table), Value::Number(0.0)]);
    Ok(3)
}

/// Continues the loop of `ipairs`.
fn next_element(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let Value::Number(index) = machine.argument(arguments, 1) else {
        return Err(machine.wrong_type(arguments, 1, "number"));
    };
    let index = Value::Number(index + 1.0);
    let value = machine.heap.get(table, index);
    if value.is_nil() {
        return Ok(0);
    }
    machine.stack.extend([index, value]);
    Ok(2)
}

fn pairs(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let next = machine.name("next");
    let next = machine.heap.get(machine.globals(), next);
    machine.stack.extend([next, Value::Table(table), Value::Nil]);
    Ok(3)
}

fn next(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let key = machine.argument(arguments, 1);
    machine.charge_raw_comparison(key, key)?;
    match next_field(machine, table, key)? {
        Some((key, value)) => {
            machine.stack.extend([key, value]);
            Ok(2)
        }
        None => machine.return_one(Value::Nil),
    }
}

/// The field after this key, or the first one after `nil`, as `next` returns it. Skipped unused fields count
/// as steps.
pub(super) fn next_field(
    machine: &mut Machine,
    table: TableId,
    key: Value,
) -> Result<Option<(Value, Value)>, Error> {
    let next = machine.heap.tables.get(table.0).next_and_skipped(&machine.heap.strings, key);
    let (field, skipped) = next.map_err(|UnknownKey| {
        // As in Lua, this error has no position.
        Error::thrown(machine.heap.string(b"invalid key to 'next'"))
    })?;
    machine.charge(skipped / SKIPPED_PER_STEP)?;
    Ok(field)
}

/// Compiles a text. Returns a function, or `nil` and an error.
fn load_text(machine: &mut Machine, name: &str, text: &[u8]) -> Result<usize, Error> {
    machine.check_room(8 * text.len())?;
    machine.charge(COMPILATION_STEPS + 4 * text.len())?;
    if text.len() > machine.buffer_bytes_max() / COMPILER_BYTES {
        return Err(Error::Limit(LimitError::Memory));
    }
    match machine.compile_function(name, text) {
        Ok(prototype) => {
            if machine.rules.counted_buffers {
                machine.heap.count_code(&prototype);
            }
            let function = machine.heap.function(Function::Script(prototype, Box::default()));
            machine.return_one(function)
        }
        Err(error) => {
            let error = machine.heap.string(error.as_bytes());
            machine.stack.extend([Value::Nil, error]);
            Ok(2)
        }
    }
}

/// The name of a script in errors: a text is shown as `[string "..."]`.
fn chunk_name(machine: &mut Machine, arguments: Arguments, text: &[u8]) -> Result<String, Error> {
    let name;
    let given = match machine.argument(arguments, 1) {
        Value::Nil => text,
        _ => {
            name = machine.text_argument(arguments, 1)?;
            machine.charge_size(machine.argument(arguments, 1));
            &name
        }
    };
    if let [b'=' | b'@', name @ ..] = given {
        return Ok(String::from_utf8_lossy(name).into_owned());
    }
    let line = given.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let shown = String::from_utf8_lossy(&line[..line.len().min(45)]).into_owned();
    let dots = if shown.len() < given.len() { "..." } else { "" };
    Ok(format!("[string \"{shown}{dots}\"]"))
}

fn load_string(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let text = machine.text_argument(arguments, 0)?;
    let name = chunk_name(machine, arguments, &text)?;
    load_text(machine, &name, &text)
}

/// `load(function [, name])`: the function returns parts of the text until it returns `nil` or an empty
/// string.
fn load(machine: &mut Machine, host: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let Value::Function(_) = machine.argument(arguments, 0) else {
        return Err(machine.wrong_type(arguments, 0, "function"));
    };
    let mut text = Vec::new();
    loop {
        let reader = machine.argument(arguments, 0);
        let part = machine.beside_buffer(text.len(), |machine| machine.call_for_value(host, reader, &[]))?;
        match (part, machine.to_bytes(part)) {
            (Value::Nil, _) => break,
            (_, Some(part)) if part.is_empty() => break,
            (_, Some(part)) => {
                machine.check_room(text.len() + part.len())?;
                text.extend_from_slice(&part);
            }
            _ => return Err(Error::new("reader function must return a string")),
        }
    }
    let name = match machine.argument(arguments, 1) {
        Value::Nil => "[string \"=(load)\"]".to_owned(),
        _ => chunk_name(machine, arguments, b"")?,
    };
    load_text(machine, &name, &text)
}

/// `pcall(function, ...)`. As in Redis, an error of `redis.call` is returned as a text, not as a table.
fn protected_call(machine: &mut Machine, host: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    machine.any_argument(arguments, 0)?;
    // The result `true` comes before the others.
    machine.stack.insert(arguments.first, Value::Boolean(true));
    match machine.call_at(host, arguments.first + 1, arguments.len() - 1) {
        Ok(results) => Ok(results.len() + 1),
        Err(error) => {
            let mut value = machine.caught(error)?;
            if let Value::Table(table) = value
                && let text @ Value::String(_) = machine.heap.get(table, Name::Err.into())
            {
                value = text;
            }
            machine.stack.extend([Value::Boolean(false), value]);
            if let Value::Table(_) = value {
                // Redis adds this result if the table has no text.
                machine.stack.push(Value::Nil);
                return Ok(3);
            }
            Ok(2)
        }
    }
}

/// `xpcall(function, handler)`. Unlike in Lua, the handler is called after the functions have ended; it
/// cannot see them, because there is no `debug` library.
fn protected_call_with_handler(
    machine: &mut Machine,
    host: &mut dyn Host,
    arguments: Arguments,
) -> Result<usize, Error> {
    let handler = machine.any_argument(arguments, 1)?;
    machine.stack.push(Value::Boolean(true));
    match machine.call(host, machine.argument(arguments, 0), &[]) {
        Ok(results) => Ok(results.len() + 1),
        Err(error) => {
            let value = machine.caught(error)?;
            machine.stack.push(Value::Boolean(false));
            let results = machine.call(host, handler, &[value])?;
            Ok(results.len() + 1)
        }
    }
}

/// `select('#', ...)` or `select(index, ...)`. The selected values are at the end of the stack already, so
/// only their number is returned.
fn select(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    if let Value::String(id) = machine.argument(arguments, 0)
        && machine.heap.strings.bytes(id) == b"#"
    {
        return machine.return_one(to_number(arguments.len() - 1));
    }
    // As in Redis, the index has 32 bits.
    let index = i64::from(machine.int_argument(arguments, 0)?);
    let count = arguments.len();
    let skipped = if index < 0 {
        i64::try_from(count).ok().and_then(|count| usize::try_from(count + index).ok())
    } else {
        usize::try_from(index).ok()
    };
    match skipped.filter(|skipped| *skipped > 0) {
        Some(skipped) => Ok(count.saturating_sub(skipped)),
        None => Err(Error::Argument(1, "index out of range".into())),
    }
}

/// `tonumber(value [, base])`
fn tonumber(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let base = machine.optional_int(arguments, 1, 10)?;
    if base == 10 {
        let value = machine.any_argument(arguments, 0)?;
        let number = machine.to_number(value);
        return machine.return_one(number.map_or(Value::Nil, Value::Number));
    }
    let text = machine.string_argument(arguments, 0)?;
    let base = u32::try_from(base).ok().filter(|base| (2..=36).contains(base));
    let base = base.ok_or_else(|| Error::Argument(2, "base out of range".into()))?;
    machine.charge(machine.heap.strings.bytes(text).len() / 4)?;
    let text = String::from_utf8_lossy(machine.heap.strings.bytes(text)).trim().to_ascii_lowercase();
    if base == 16 && text.trim_start_matches(['-', '+']).starts_with("0x") {
        let number = parse_number(text.as_bytes()).map_or(Value::Nil, Value::Number);
        return machine.return_one(number);
    }
    let (is_negative, digits) =
        text.strip_prefix('-').map_or((false, text.as_str()), |digits| (true, digits));
    let digits = digits.strip_prefix('+').unwrap_or(digits);
    let number = digits.chars().try_fold(0_u64, |number, digit| {
        Some(number.saturating_mul(base.into()).saturating_add(digit.to_digit(base)?.into()))
    });
    #[expect(clippy::cast_precision_loss, reason = "as in Lua")]
    // As in C, the negative of an unsigned number is a large one.
    let number = number
        .filter(|_| !digits.is_empty())
        .map(|number| if is_negative { number.wrapping_neg() as f64 } else { number as f64 });
    machine.return_one(number.map_or(Value::Nil, Value::Number))
}

/// `unpack(table [, first [, last]])`
fn unpack(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let table = machine.table_argument(arguments, 0)?;
    let first = machine.optional_int(arguments, 1, 1)?;
    let length = i32::try_from(machine.heap.length(table)).unwrap_or(i32::MAX);
    let last = machine.optional_int(arguments, 2, length)?;
    if first > last {
        return Ok(0);
    }
    let count = i64::from(last) - i64::from(first) + 1;
    if count > UNPACKED_MAX {
        return Err(Error::new("too many results to unpack"));
    }
    for index in first..=last {
        let value = machine.heap.get(table, Value::Number(index.into()));
        machine.push(value);
    }
    let count = usize::try_from(count).expect("the number is small");
    machine.charge(count)?;
    Ok(count)
}
