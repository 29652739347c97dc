//! The reads that describe values. RedisJSON has other replies in each for what is missing.

use quorate_json::{Budget, Document, Json, Kind, Path};
use quorate_store::{Keyspace, Value};

use super::costs::{checked, document_bytes, metered};
use super::{check_count, expanded, find, missing_key, missing_or, missing_path, path_text, wrong_type};
use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::spec::Outcome;

/// Why there is no value to describe.
#[derive(Clone, Copy)]
enum Missing {
    /// The key, with a JSONPath.
    Key,
    /// The key, with a legacy path.
    LegacyKey,
    /// A match of a legacy path.
    Match,
    /// The first match of a legacy path has another type.
    Type,
}

/// Executes `key [path]`. `describe` gets the matches of this kind, or all matches.
fn inspect(
    store: &Keyspace,
    args: &Arguments<'_>,
    kind: Option<Kind>,
    describe: impl Fn(Json<'_>, &mut Budget) -> Outcome,
    without_value: fn(Missing) -> Outcome,
) -> Outcome {
    let path = path_text(args, 1);
    let Some(document) = find(store, &args.key(0)?)? else {
        return without_value(if Path::is_legacy_text(path) { Missing::LegacyKey } else { Missing::Key });
    };
    let has_kind = |value: Json<'_>| kind.is_none_or(|kind| value.kind() == kind);

    let reply = metered(args, document.text().len(), |budget| {
        let path = Path::parse_within(path, budget)?;
        let matches = path.select(Json::of(document), budget)?;
        match matches.first() {
            _ if !path.is_legacy() => {
                budget.take(matches.len() * Value::OWN_BYTES)?;
                let reply = |value| if has_kind(value) { describe(value, budget) } else { Ok(Value::Nil) };
                matches.into_iter().map(reply).collect::<Result<_, _>>().map(Value::Array)
            }
            Some(first) if has_kind(*first) => describe(*first, budget),
            Some(_) => without_value(Missing::Type),
            None => without_value(Missing::Match),
        }
    })?;
    checked(args, reply)
}

fn count(value: Json<'_>, budget: &mut Budget) -> Outcome {
    Ok(Value::count(value.count(budget)?))
}

/// `JSON.TYPE key [path]`. In RESP3, the reply is inside one more list.
pub(super) fn types(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let name = |value: Json<'_>, _: &mut Budget| Ok(Value::bytes(value.kind().name().as_bytes()));
    let reply = inspect(store, args, None, name, |_| Ok(Value::Nil))?;
    checked(args, Value::ByProtocol(vec![reply.clone(), Value::Array(vec![reply])]))
}

/// `JSON.STRLEN key [path]`
pub(super) fn string_length(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let length = |value: Json<'_>, budget: &mut Budget| Ok(Value::count(value.string_length(budget)?));
    inspect(store, args, Some(Kind::String), length, |missing| match missing {
        Missing::Key => Err(missing_key()),
        Missing::LegacyKey => Ok(Value::Nil),
        Missing::Match => Err(missing_path()),
        Missing::Type => Err(wrong_type("string")),
    })
}

/// `JSON.ARRLEN key [path]`
pub(super) fn array_length(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    inspect(store, args, Some(Kind::Array), count, |missing| match missing {
        Missing::Key => Err(missing_key()),
        Missing::LegacyKey => Ok(Value::Nil),
        Missing::Match => Err(missing_path()),
        Missing::Type => Err(missing_or("not an array")),
    })
}

/// `JSON.OBJLEN key [path]`
pub(super) fn object_length(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    inspect(store, args, Some(Kind::Object), count, |missing| match missing {
        Missing::Key => Err(missing_or("not an object")),
        Missing::LegacyKey | Missing::Match => Ok(Value::Nil),
        Missing::Type => Err(wrong_type("object")),
    })
}

/// `JSON.OBJKEYS key [path]`
pub(super) fn object_keys(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let names = |object: Json<'_>, budget: &mut Budget| {
        budget.scan(object.text().len())?;
        let name = |(name, _)| {
            budget.take(Value::OWN_BYTES)?;
            expanded::string(name, budget)
        };
        object.members().map(name).collect::<Result<_, CommandError>>().map(Value::Array)
    };
    inspect(store, args, Some(Kind::Object), names, |missing| match missing {
        Missing::Key => Err(missing_key()),
        Missing::LegacyKey | Missing::Match => Ok(Value::Nil),
        Missing::Type => Err(missing_or("not an object")),
    })
}

/// `JSON.ARRINDEX key path json [start [stop]]`. The search ends before `stop`, unless that is 0.
pub(super) fn array_index(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    check_count(args, 5)?;
    let bound = |index| if index < args.len() { args.integer(index) } else { Ok(0) };
    let (start, stop) = (bound(3)?, bound(4)?);
    let bytes = document_bytes(store, args[0]);
    let wanted = metered(args, bytes, |budget| Ok(Document::parse_within(args[2], None, budget)?))?;

    let search = |array: Json<'_>, budget: &mut Budget| {
        let length = i64::try_from(array.count(budget)?).unwrap_or(i64::MAX);
        let start = if start < 0 { length + start } else { start.min(length - 1) };
        let stop = if stop <= 0 { length + stop } else { stop };
        for (position, element) in (0..stop).zip(array.elements()) {
            budget.scan(element.text().len())?;
            if position >= start && element.equals(Json::of(&wanted), budget)? {
                return Ok(Value::Integer(position));
            }
        }
        Ok(Value::Integer(-1))
    };
    inspect(store, args, Some(Kind::Array), search, |missing| match missing {
        Missing::Key | Missing::LegacyKey | Missing::Match => Err(missing_path()),
        Missing::Type => Err(wrong_type("array")),
    })
}
