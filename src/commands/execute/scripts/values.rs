//! Converts replies of commands to values of scripts, and back.

use super::machine::ScriptError;
use crate::commands::error::CommandError;
use crate::lua::{self, Error, Machine, Name, format_general, to_integer};
use crate::resp::number::format_f64;
use crate::store::{Score, Value};
use crate::util::limits::REPLY_DEPTH_MAX;

/// A text on one line, as errors and simple strings must be. As in Redis, it ends before the first zero byte.
pub(super) fn to_line(text: &[u8]) -> String {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    String::from_utf8_lossy(text).replace(['\r', '\n'], " ")
}

/// A table with one field, such as `{ok='OK'}`.
pub(super) fn with_field(machine: &mut Machine, name: Name, value: lua::Value) -> lua::Value {
    let table = machine.heap.table(0, 1);
    machine.heap.set(table, name.into(), value);
    lua::Value::Table(table)
}

/// A table with an error, as `redis.pcall` returns it.
pub(super) fn error_table(machine: &mut Machine, text: &str) -> lua::TableId {
    let (error, text) = (machine.heap.table(0, 0), machine.heap.string(text.as_bytes()));
    machine.heap.set(error, Name::Err.into(), text);
    error
}

/// The value of a reply. `is_resp3`: the script has chosen this version of the protocol with `redis.setresp`.
pub(super) fn to_script(machine: &mut Machine, reply: &Value, is_resp3: bool) -> Result<lua::Value, Error> {
    machine.check_room(reply.size())?;
    Ok(convert(machine, reply, is_resp3))
}

fn convert(machine: &mut Machine, reply: &Value, is_resp3: bool) -> lua::Value {
    match reply {
        Value::Okay => with_field(machine, Name::Ok, Name::Okay.into()),
        Value::Nil | Value::NilArray if is_resp3 => lua::Value::Nil,
        Value::Nil | Value::NilArray => lua::Value::Boolean(false),
        #[expect(clippy::cast_precision_loss, reason = "Lua has no integers")]
        Value::Integer(number) => lua::Value::Number(*number as f64),
        Value::Bytes(bytes) => machine.heap.string(bytes),
        Value::Text(text) => {
            let text = machine.heap.string(text.as_bytes());
            with_field(machine, Name::Ok, text)
        }
        Value::Error(text) => {
            let error = error_table(machine, text);
            // Scripts can see this field of Redis, for example with `cjson.encode`.
            machine.heap.set(error, Name::IgnoreErrorStatsUpdate.into(), lua::Value::Boolean(true));
            lua::Value::Table(error)
        }
        Value::Encoded(_) => unreachable!("no command returns an encoded reply"),
        Value::Array(values) => list(machine, values, is_resp3),
        Value::Map(values) | Value::PairedMap(values) if is_resp3 => {
            let fields = machine.heap.table(0, values.len() / 2);
            for [name, value] in values.as_chunks::<2>().0 {
                let [name, value] = [name, value].map(|part| convert(machine, part, is_resp3));
                machine.heap.set(fields, name, value);
            }
            with_field(machine, Name::Map, lua::Value::Table(fields))
        }
        Value::Set(values) if is_resp3 => {
            let members = machine.heap.table(0, values.len());
            for member in values {
                let member = convert(machine, member, is_resp3);
                machine.heap.set(members, member, lua::Value::Boolean(true));
            }
            with_field(machine, Name::Set, lua::Value::Table(members))
        }
        Value::Pairs(values) if is_resp3 => list(machine, &pairs(values), is_resp3),
        Value::PairedMap(values) => list(machine, &pairs(values), is_resp3),
        Value::Map(values) | Value::Set(values) | Value::Pairs(values) => list(machine, values, is_resp3),
        Value::Double(number) if is_resp3 => {
            with_field(machine, Name::Double, lua::Value::Number(number.get()))
        }
        Value::Double(number) => machine.heap.string(format_f64(number.get()).as_bytes()),
    }
}

/// Each two values as an array.
fn pairs(values: &[Value]) -> Vec<Value> {
    values.chunks(2).map(|pair| Value::Array(pair.to_vec())).collect()
}

fn list(machine: &mut Machine, values: &[Value], is_resp3: bool) -> lua::Value {
    let values = values.iter().map(|value| convert(machine, value, is_resp3)).collect();
    machine.heap.list(values)
}

/// The reply for the result of a script. Fails if it would exceed `bytes_max` or is nested too deeply. Then
/// the changes of the script are undone.
pub(super) fn to_reply(machine: &Machine, value: lua::Value, bytes_max: usize) -> Result<Value, ScriptError> {
    let mut room = bytes_max;
    let reply = reply_of(machine, value, REPLY_DEPTH_MAX, &mut room);
    reply.map_err(|error| ScriptError { error, undoes: true })
}

/// Converts a value of a script to a reply. `depth`: how many more levels of tables are allowed. `room`: how
/// many more bytes the reply may have; the size of this value is subtracted.
fn reply_of(
    machine: &Machine,
    value: lua::Value,
    depth: usize,
    room: &mut usize,
) -> Result<Value, CommandError> {
    let reply = match value {
        lua::Value::String(id) => Value::bytes(machine.heap.bytes_of(id)),
        lua::Value::Number(number) => Value::Integer(to_integer(number)),
        lua::Value::Boolean(true) => Value::Integer(1),
        lua::Value::Table(table) => return reply_of_table(machine, table, depth, room),
        _ => Value::Nil,
    };
    *room = room.checked_sub(reply.size()).ok_or_else(CommandError::reply_too_long)?;
    Ok(reply)
}

/// Like `reply_of`, for a table. As in Redis, a field such as `err`, `ok` or `map` selects the type of the
/// reply. Any other table is an array, which ends before its first `nil`.
fn reply_of_table(
    machine: &Machine,
    table: lua::TableId,
    depth: usize,
    room: &mut usize,
) -> Result<Value, CommandError> {
    let field = |name: Name| machine.heap.get(table, name.into());
    let text = |value| match value {
        lua::Value::String(_) => machine.to_bytes_uncounted(value),
        _ => None,
    };
    if let Some(error) = text(field(Name::Err)) {
        return Ok(Value::Error(to_line(&error).into()));
    }
    if let Some(status) = text(field(Name::Ok)) {
        return Ok(if status == b"OK" { Value::Okay } else { Value::Text(to_line(&status).into()) });
    }
    if let lua::Value::Number(number) = field(Name::Double) {
        return Ok(Score::new(number)
            .map_or(Value::bytes(format_general(number, 17, false).as_bytes()), Value::Double));
    }
    if let Some(number) = text(field(Name::BigNumber)) {
        return Ok(Value::Bytes(number.into()));
    }
    if let lua::Value::Table(parts) = field(Name::VerbatimString)
        && let Some(string) = text(machine.heap.get(parts, Name::String.into()))
        && text(machine.heap.get(parts, Name::Format.into())).is_some()
    {
        return Ok(Value::Bytes(string.into()));
    }
    let depth = depth
        .checked_sub(1)
        .ok_or_else(|| CommandError::new("the reply of the script has too many levels"))?;
    // Without this, a table that contains itself several times could have an almost endless reply.
    *room = room.checked_sub(size_of::<Value>()).ok_or_else(CommandError::reply_too_long)?;
    let mut values = Vec::new();
    if let lua::Value::Table(fields) = field(Name::Map) {
        for (name, value) in machine.fields(fields) {
            values.extend([reply_of(machine, name, depth, room)?, reply_of(machine, value, depth, room)?]);
        }
        return Ok(Value::Map(values));
    }
    if let lua::Value::Table(members) = field(Name::Set) {
        for (member, _) in machine.fields(members) {
            values.push(reply_of(machine, member, depth, room)?);
        }
        return Ok(Value::Set(values));
    }
    for index in 1.. {
        let value = machine.heap.get(table, lua::Value::Number(f64::from(index)));
        if value.is_nil() {
            break;
        }
        values.push(reply_of(machine, value, depth, room)?);
    }
    Ok(Value::Array(values))
}
