//! Converts JSON values to nested replies.

use quorate_base::limits::REPLY_DEPTH_MAX;
use quorate_json::{Budget, Json, Kind, Number};
use quorate_store::{Score, Value};

use crate::error::CommandError;

/// Maximum number of levels of an expanded value. A command puts up to three lists around it.
const DEPTH_MAX: usize = REPLY_DEPTH_MAX - 3;

/// How a value becomes a reply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// JSON.RESP: arrays and objects are lists that begin with a bracket.
    Brackets,
    /// `FORMAT EXPAND`: the types of RESP3.
    Expanded,
    /// `FORMAT EXPAND1`: the same, but strings, arrays and objects are JSON texts.
    Scalars,
}

impl Form {
    /// Parses the argument of FORMAT. `None` for `texts`, with which the command returns JSON texts.
    pub(super) fn parse(word: &[u8], texts: &[u8]) -> Result<Option<Form>, CommandError> {
        match word {
            b"EXPAND" => Ok(Some(Form::Expanded)),
            b"EXPAND1" => Ok(Some(Form::Scalars)),
            _ if word == texts => Ok(None),
            _ => Err(CommandError::new("wrong reply format")),
        }
    }

    /// The reply for a value.
    pub(super) fn reply(self, value: Json<'_>, budget: &mut Budget) -> Result<Value, CommandError> {
        self.expand(value, 0, budget)
    }

    fn expand(self, value: Json<'_>, depth: usize, budget: &mut Budget) -> Result<Value, CommandError> {
        budget.take(Value::OWN_BYTES)?;
        budget.scan(value.text().len())?;
        Ok(match value.kind() {
            Kind::Null => Value::Nil,
            Kind::Boolean if self == Form::Brackets => Value::Text(value.text().into()),
            Kind::Boolean => Value::Boolean(value.as_bool() == Some(true)),
            Kind::Integer | Kind::Float => value.as_number().map_or(Value::Nil, number),
            _ if self == Form::Scalars => text(value, budget)?,
            Kind::String => string(value, budget)?,
            Kind::Array | Kind::Object => self.container(value, depth, budget)?,
        })
    }

    fn container(self, value: Json<'_>, depth: usize, budget: &mut Budget) -> Result<Value, CommandError> {
        if depth == DEPTH_MAX {
            let text = format!("nothing was done: a reply may have {DEPTH_MAX} levels; request a JSON text");
            return Err(CommandError::new(&text));
        }

        let mut replies = Vec::new();
        if self == Form::Brackets {
            budget.take(Value::OWN_BYTES)?;
            replies.push(Value::Text(value.text()[..1].into()));
        }
        for child in value.elements().chain(value.members().flat_map(<[Json<'_>; 2]>::from)) {
            replies.push(self.expand(child, depth + 1, budget)?);
        }
        replies.shrink_to_fit();

        let is_map = self == Form::Expanded && value.kind() == Kind::Object;
        Ok(if is_map { Value::Map(replies) } else { Value::Array(replies) })
    }
}

/// A number as an integer, or as a double if RESP has no such integer.
pub(super) fn number(number: Number) -> Value {
    let double = |float| Score::new(float).map_or(Value::Nil, Value::Double);
    match number {
        Number::Integer(integer) => {
            i64::try_from(integer).map_or_else(|_| double(integer as f64), Value::Integer)
        }
        Number::Float(float) => double(float),
    }
}

/// The content of a string.
pub(super) fn string(value: Json<'_>, budget: &mut Budget) -> Result<Value, CommandError> {
    budget.take(value.text().len())?;
    Ok(Value::bytes(value.as_str().unwrap_or_default().as_bytes()))
}

/// The JSON text of a value.
pub(super) fn text(value: Json<'_>, budget: &mut Budget) -> Result<Value, CommandError> {
    budget.take(value.text().len())?;
    Ok(Value::bytes(value.text().as_bytes()))
}
