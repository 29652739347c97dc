//! Converts the result of a script to a reply.
//!
//! A table can contain the same table or string many times, so a small result can stand for an almost endless
//! reply. Therefore every part is counted as it is converted.

use quorate_base::limits::{FRAME_BYTES_MAX, REPLY_DEPTH_MAX, SCRIPT_MEMORY_BYTES_MAX};
use quorate_lua as lua;
use quorate_lua::{Heap, Machine, Name, TableId, format_general, to_integer};
use quorate_store::{ClusterVersion, Rule, Score, Value};
use smallvec::SmallVec;

use super::machine::ScriptError;
use super::values::to_line;
use crate::error::CommandError;

/// The steps to convert a value, without its bytes.
const VALUE_STEPS: usize = 16;

/// One step is enough to copy this many bytes of a string, or to search as many of a table.
const BYTES_PER_STEP: usize = 32;

/// Maximum size of all tables of maps and sets in a reply, in bytes. It can be much more than the size of
/// their elements, because a table does not shrink when fields are removed.
const SEARCHED_BYTES_MAX: usize = 4 * SCRIPT_MEMORY_BYTES_MAX;

/// In cluster version 5, the conversion ends when the typed values count this many bytes, which needs
/// millions of them. Build 06f8c339 continues until it has no more memory.
const UNCOUNTED_BYTES_MAX: u64 = 1 << 30;

/// The reply for the result of a script, and the steps of the conversion. Fails if the reply would exceed
/// `bytes_max` or is nested too deeply. Then the changes of the script are undone.
pub(super) fn of_result(
    machine: &Machine,
    version: ClusterVersion,
    value: lua::Value,
    bytes_max: usize,
) -> (Result<Value, ScriptError>, usize) {
    let path = SmallVec::new();
    let mut converter = Converter {
        machine,
        version,
        room: bytes_max,
        values: 0,
        uncounted_bytes: 0,
        searched_bytes: 0,
        path,
    };
    let outcome = match converter.convert(value) {
        // This error says that nothing was done, so the node may execute the script again. That must also be
        // true if the script returns the error itself, for example from `redis.pcall`.
        Ok(reply) if version.has(Rule::StorableReplies) && super::super::is_too_long(&reply) => {
            Err(CommandError::reply_too_long())
        }
        outcome => outcome,
    };
    let steps = if version.has(Rule::StepsFollowWork) {
        VALUE_STEPS * converter.values
            + (bytes_max - converter.room + converter.searched_bytes) / BYTES_PER_STEP
    } else {
        0
    };
    (outcome.map_err(|error| ScriptError { error, undoes: true }), steps)
}

/// The content of a table such as `{ok = 'text'}`, whose field selects the type of the reply, as in Redis.
#[derive(Clone, Copy)]
enum Typed<'a> {
    Error(&'a [u8]),
    Status(&'a [u8]),
    Double(f64),
    Bytes(&'a [u8]),
}

impl<'a> Typed<'a> {
    fn of(heap: &'a Heap, table: TableId) -> Option<Typed<'a>> {
        let text = |table, name: Name| match heap.get(table, name.into()) {
            lua::Value::String(id) => Some(heap.bytes_of(id)),
            _ => None,
        };
        if let Some(error) = text(table, Name::Err) {
            return Some(Typed::Error(error));
        }
        if let Some(status) = text(table, Name::Ok) {
            return Some(Typed::Status(status));
        }
        if let lua::Value::Number(number) = heap.get(table, Name::Double.into()) {
            return Some(Typed::Double(number));
        }
        if let Some(number) = text(table, Name::BigNumber) {
            return Some(Typed::Bytes(number));
        }
        let lua::Value::Table(parts) = heap.get(table, Name::VerbatimString.into()) else {
            return None;
        };
        text(parts, Name::Format).and(text(parts, Name::String)).map(Typed::Bytes)
    }

    fn to_reply(self) -> Value {
        match self {
            Typed::Error(text) => Value::Error(to_line(text).into()),
            Typed::Status(b"OK") => Value::Okay,
            Typed::Status(text) => Value::Text(to_line(text).into()),
            Typed::Double(number) => Score::new(number)
                .map_or_else(|| Value::bytes(format_general(number, 17, false).as_bytes()), Value::Double),
            Typed::Bytes(bytes) => Value::bytes(bytes),
        }
    }
}

struct Converter<'a> {
    machine: &'a Machine,
    version: ClusterVersion,
    /// How many more bytes the reply may have.
    room: usize,
    /// The number of values that have taken room.
    values: usize,
    /// In cluster version 5, the size of the typed values, which take no `room`.
    uncounted_bytes: u64,
    /// The size of the tables of maps and sets so far.
    searched_bytes: usize,
    /// The tables that are being converted, the innermost last.
    path: SmallVec<[TableId; 4]>,
}

impl Converter<'_> {
    fn convert(&mut self, value: lua::Value) -> Result<Value, CommandError> {
        let reply = match value {
            lua::Value::String(id) => Value::bytes(self.machine.heap.bytes_of(id)),
            lua::Value::Number(number) => Value::Integer(to_integer(number)),
            lua::Value::Boolean(true) => Value::Integer(1),
            lua::Value::Table(table) => match Typed::of(&self.machine.heap, table) {
                Some(typed) if !self.version.has(Rule::StorableReplies) => {
                    let reply = if self.is_unstorable() { Value::Nil } else { typed.to_reply() };
                    self.uncounted_bytes += reply.size() as u64;
                    return Ok(reply);
                }
                Some(typed) => typed.to_reply(),
                None if self.path.len() < REPLY_DEPTH_MAX => {
                    self.path.push(table);
                    let reply = self.collection(table);
                    self.path.pop();
                    return reply;
                }
                // As in Redis, the reply for a table that contains itself ends with an error.
                None if self.path.contains(&table) && self.version.has(Rule::Redis8Scripts) => {
                    CommandError::new("reached lua stack limit").into()
                }
                None => return Err(CommandError::new("the reply of the script has too many levels")),
            },
            _ => Value::Nil,
        };
        self.take_room(reply.size())?;
        Ok(reply)
    }

    /// Whether no node can store or forward the reply, so that `apply_some` will replace it by an error. The
    /// other values are then only checked, because an error in them undoes the script.
    fn is_unstorable(&self) -> bool {
        self.uncounted_bytes > FRAME_BYTES_MAX as u64
    }

    fn take_room(&mut self, bytes: usize) -> Result<(), CommandError> {
        self.values += 1;
        self.room = self.room.checked_sub(bytes).ok_or_else(CommandError::reply_too_long)?;
        Ok(())
    }

    /// The reply for a table with the field `map` or `set`. Any other table is an array, which ends before
    /// its first `nil`.
    fn collection(&mut self, table: TableId) -> Result<Value, CommandError> {
        self.take_room(Value::OWN_BYTES)?;
        let heap = &self.machine.heap;
        if let lua::Value::Table(map) = heap.get(table, Name::Map.into()) {
            let fields = self.fields(map)?.into_iter().flat_map(<[lua::Value; 2]>::from);
            return self.convert_all(fields).map(Value::Map);
        }
        if let lua::Value::Table(set) = heap.get(table, Name::Set.into()) {
            let members = self.fields(set)?.into_iter().map(|(member, _)| member);
            return self.convert_all(members).map(Value::Set);
        }
        let elements = (1..).map(|index| heap.get(table, lua::Value::Number(f64::from(index))));
        self.convert_all(elements.take_while(|element| !element.is_nil())).map(Value::Array)
    }

    fn fields(&mut self, table: TableId) -> Result<Vec<(lua::Value, lua::Value)>, CommandError> {
        self.searched_bytes = self.searched_bytes.saturating_add(self.machine.heap.table_bytes(table));
        if self.searched_bytes > SEARCHED_BYTES_MAX && self.version.has(Rule::StorableReplies) {
            return Err(CommandError::reply_too_long());
        }
        Ok(self.machine.fields(table))
    }

    fn convert_all(&mut self, values: impl Iterator<Item = lua::Value>) -> Result<Vec<Value>, CommandError> {
        let mut replies = Vec::new();
        for value in values {
            if self.uncounted_bytes > UNCOUNTED_BYTES_MAX {
                break;
            }
            let is_needed = !self.is_unstorable();
            let reply = self.convert(value)?;
            replies.extend(is_needed.then_some(reply));
        }
        Ok(replies)
    }
}
