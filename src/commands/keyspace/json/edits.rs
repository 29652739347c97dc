//! The writes for numbers, booleans, strings and arrays.

use quorate_json::{Budget, Document, Edit, EditResult, Json, Kind, Operation, Path};
use quorate_store::{Keyspace, Value};
use quorate_wire::resp::number::parse_i64;

use super::costs::{checked, metered};
use super::expanded::{self, Form};
use super::{check_count, find, missing_key, missing_or, path_text, replace, wrong_type};
use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::spec::Outcome;

/// The memory for a value in the arguments besides its text, in bytes.
const VALUE_BYTES: usize = 96;

/// The results of an edit, in the order of the matches.
struct Results {
    all: Vec<EditResult>,
    is_legacy: bool,
}

impl Results {
    /// A list with a reply for each match. For a legacy path, the reply for the last value of the right type,
    /// or else an error that ends with `problem`.
    fn reply(&self, problem: &str, mut convert: impl FnMut(&EditResult) -> Outcome) -> Outcome {
        if !self.is_legacy {
            return self.all.iter().map(convert).collect::<Result<_, _>>().map(Value::Array);
        }
        let last = self.all.iter().rfind(|result| **result != EditResult::OtherType);
        convert(last.ok_or_else(|| missing_or(problem))?)
    }

    fn lengths(&self, problem: &str) -> Outcome {
        self.reply(problem, |result| match result {
            EditResult::Length(length) => Ok(Value::count(*length)),
            _ => Ok(Value::Nil),
        })
    }
}

/// Parses the JSON texts in `values`, applies the edit that `edit` makes of them, and stores the new document
/// if there is room for the reply.
fn execute(
    store: &mut Keyspace,
    args: &Arguments<'_>,
    (path, values): (&[u8], &[&[u8]]),
    edit: impl FnOnce(&[Document]) -> Result<Edit<'_>, CommandError>,
    reply: impl FnOnce(&Results, &mut Budget) -> Outcome,
) -> Outcome {
    let key = args.key(0)?;
    let old = find(store, &key)?.ok_or_else(missing_key)?;

    let (new, reply) = metered(args, old.text().len(), |budget| {
        budget.take(values.len() * VALUE_BYTES)?;
        let values = values.iter().map(|text| Document::parse_within(text, None, budget));
        let values = values.collect::<Result<Vec<_>, _>>()?;
        let path = Path::parse_within(path, budget)?;

        let (new, all) = Json::of(old).edit(&path, edit(&values)?, budget)?;
        Ok((new, reply(&Results { all, is_legacy: path.is_legacy() }, budget)?))
    })?;

    let reply = checked(args, reply)?;
    if let Some(new) = new {
        replace(store, args, &key, new)?;
    }
    Ok(reply)
}

/// `JSON.NUMINCRBY key path number`, JSON.NUMMULTBY and JSON.NUMPOWBY. RESP2 has the results in a JSON text,
/// and RESP3 in a list, also for a legacy path.
pub(super) fn calculate(store: &mut Keyspace, args: &Arguments<'_>, operation: Operation) -> Outcome {
    let number = |result: &EditResult| if let EditResult::Number(it) = result { Some(*it) } else { None };
    let reply = |results: &Results, _: &mut Budget| {
        let numbers = || results.all.iter().map(number);
        let text = if results.is_legacy {
            let last = numbers().flatten().next_back();
            last.map(|it| it.to_string()).ok_or_else(|| missing_or("does not contains a number"))
        } else {
            let texts: Vec<_> = numbers().map(|it| it.map_or("null".into(), |it| it.to_string())).collect();
            Ok(format!("[{}]", texts.join(",")))
        };

        let resp2 = text.map_or_else(Value::from, |text| Value::bytes(text.as_bytes()));
        let resp3 = numbers().map(|it| it.map_or(Value::Nil, expanded::number)).collect();
        Ok(Value::ByProtocol(vec![resp2, Value::Array(resp3)]))
    };

    execute(
        store,
        args,
        (args[1], &args[2..]),
        |values| {
            let argument = Json::of(&values[0]).as_number().ok_or(CommandError("bad input number".into()))?;
            Ok(Edit::Calculate(operation, argument))
        },
        reply,
    )
}

/// `JSON.TOGGLE key path`
pub(super) fn toggle(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let reply = |results: &Results, _: &mut Budget| {
        results.reply("not a bool", |result| match result {
            EditResult::Boolean(value) if results.is_legacy => Ok(Value::bytes(value.to_string().as_bytes())),
            EditResult::Boolean(value) => Ok(Value::flag(*value)),
            _ => Ok(Value::Nil),
        })
    };
    execute(store, args, (args[1], &[]), |_| Ok(Edit::Toggle), reply)
}

/// `JSON.STRAPPEND key [path] json-string`
pub(super) fn append_string(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    check_count(args, 3)?;
    let path = if args.len() == 3 { args[1] } else { b"." };
    execute(
        store,
        args,
        (path, &args[args.len() - 1..]),
        |values| match Json::of(&values[0]) {
            suffix if suffix.kind() == Kind::String => Ok(Edit::AppendString(suffix)),
            _ => Err(wrong_type("string")),
        },
        |results, _| results.lengths("not a string"),
    )
}

/// `JSON.ARRAPPEND key path json [json ...]`
pub(super) fn append(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    execute(store, args, (args[1], &args[2..]), |values| Ok(Edit::Insert(None, values)), array_lengths)
}

/// `JSON.ARRINSERT key path index json [json ...]`
pub(super) fn insert(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let index = Some(args.integer(2)?);
    execute(store, args, (args[1], &args[3..]), |values| Ok(Edit::Insert(index, values)), array_lengths)
}

/// `JSON.ARRTRIM key path start stop`
pub(super) fn trim(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (start, stop) = (args.integer(2)?, args.integer(3)?);
    execute(store, args, (args[1], &[]), |_| Ok(Edit::Trim(start, stop)), array_lengths)
}

fn array_lengths(results: &Results, _: &mut Budget) -> Outcome {
    results.lengths("not an array")
}

/// `JSON.ARRPOP key [FORMAT STRINGS | EXPAND1 | EXPAND] [path [index]]`
pub(super) fn pop(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (form, path_at) = match args[1..] {
        [option, format, ..] if option.eq_ignore_ascii_case(b"format") => {
            (Form::parse(format, b"STRINGS")?, 3)
        }
        _ => (None, 1),
    };
    let path = path_text(args, path_at);
    // As in RedisJSON, a word that is no integer stands for the last element.
    let index = args.get(path_at + 1).and_then(|word| parse_i64(word)).unwrap_or(-1);
    if form.is_some() && Path::is_legacy_text(path) {
        return Err(CommandError("Legacy paths are supported only with FORMAT STRINGS".into()));
    }

    let reply = |results: &Results, budget: &mut Budget| {
        results.reply("not an array", |result| match (result, form) {
            (EditResult::Removed(Some(element)), Some(form)) => form.reply(Json::of(element), budget),
            (EditResult::Removed(Some(element)), None) => expanded::text(Json::of(element), budget),
            _ => Ok(Value::Nil),
        })
    };
    execute(store, args, (path, &[]), |_| Ok(Edit::Pop(index)), reply)
}
