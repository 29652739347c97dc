//! Converts replies of commands to values of scripts.

use quorate_lua as lua;
use quorate_lua::{Error, Machine, Name};
use quorate_store::{ClusterVersion, Value};

use crate::keyspace::sorted_set::sorted_sets::score_text;

/// The memory of a string in an array of a script, beside its bytes.
pub(super) const ELEMENT_BYTES: usize = 64;

/// The further memory for each half of a pair in RESP3, in bytes: pairs and scores become tables.
const WRAPPED_BYTES: usize = 128;

/// A text on one line, as errors and simple strings must be. As in Redis, it ends before the first zero byte.
pub(super) fn to_line(text: &[u8]) -> String {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let line: Vec<u8> =
        text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }).collect();
    String::from_utf8(line).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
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

/// What decides the form in which a script gets replies.
#[derive(Clone, Copy)]
pub(super) struct ReplyForm {
    /// Whether the script has chosen this version of the protocol with `redis.setresp`.
    pub(super) is_resp3: bool,
    pub(super) version: ClusterVersion,
}

/// The value of a reply.
pub(super) fn to_script(machine: &mut Machine, reply: &Value, form: ReplyForm) -> Result<lua::Value, Error> {
    if let Value::ByProtocol(forms) = reply {
        return to_script(machine, Value::for_protocol(forms, form.is_resp3), form);
    }
    let bytes = reply.size();
    machine.check_room(bytes)?;
    machine.check_free(bytes + converted_bytes(reply, form.is_resp3))?;
    Ok(convert(machine, reply, form))
}

/// About the memory that [`convert`] needs, in bytes.
fn converted_bytes(reply: &Value, is_resp3: bool) -> usize {
    let Some(elements) = reply.elements() else { return ELEMENT_BYTES + reply.size() - Value::OWN_BYTES };
    let all: usize = elements.iter().map(|element| converted_bytes(element, is_resp3)).sum();
    let more = match reply {
        Value::Array(_) => 0,
        // The pairs are copied first.
        Value::PairedMap(_) if !is_resp3 => reply.size(),
        Value::Pairs(_) if is_resp3 => reply.size() + WRAPPED_BYTES * elements.len(),
        _ if is_resp3 => ELEMENT_BYTES * elements.len(),
        _ => 0,
    };
    ELEMENT_BYTES + all + more
}

fn convert(machine: &mut Machine, reply: &Value, form: ReplyForm) -> lua::Value {
    match reply {
        Value::Okay => with_field(machine, Name::Ok, Name::Okay.into()),
        Value::Nil | Value::NilArray if form.is_resp3 => lua::Value::Nil,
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
        Value::Encoded(_) | Value::Shared(_) => unreachable!("no command returns such a reply"),
        Value::Boolean(value) if form.is_resp3 => lua::Value::Boolean(*value),
        Value::Boolean(value) => lua::Value::Number(u8::from(*value).into()),
        Value::ByProtocol(forms) => convert(machine, Value::for_protocol(forms, form.is_resp3), form),
        Value::Array(values) => list(machine, values, form),
        Value::Map(values) | Value::PairedMap(values) if form.is_resp3 => {
            let fields = machine.heap.table(0, values.len() / 2);
            for [name, value] in values.as_chunks::<2>().0 {
                let [name, value] = [name, value].map(|part| convert(machine, part, form));
                machine.heap.set(fields, name, value);
            }
            with_field(machine, Name::Map, lua::Value::Table(fields))
        }
        Value::Set(values) if form.is_resp3 => {
            let members = machine.heap.table(0, values.len());
            for member in values {
                let member = convert(machine, member, form);
                machine.heap.set(members, member, lua::Value::Boolean(true));
            }
            with_field(machine, Name::Set, lua::Value::Table(members))
        }
        Value::Pairs(values) if form.is_resp3 => list(machine, &pairs(values), form),
        Value::PairedMap(values) => list(machine, &pairs(values), form),
        Value::Map(values) | Value::Set(values) | Value::Pairs(values) => list(machine, values, form),
        Value::Double(number) if form.is_resp3 => {
            with_field(machine, Name::Double, lua::Value::Number(number.get()))
        }
        Value::Double(number) => machine.heap.string(score_text(*number, form.version).as_bytes()),
    }
}

/// Each two values as an array.
fn pairs(values: &[Value]) -> Vec<Value> {
    values.chunks(2).map(|pair| Value::Array(pair.to_vec())).collect()
}

fn list(machine: &mut Machine, values: &[Value], form: ReplyForm) -> lua::Value {
    let values = values.iter().map(|value| convert(machine, value, form)).collect();
    machine.heap.list(values)
}
