//! The writes for values of any type.

use std::collections::BTreeMap;

use quorate_json::{Budget, Condition, Document, FloatType, Json, JsonError, Path};
use quorate_store::{Expiry, Keyspace, Object, Value};

use super::costs::{document_bytes, is_root, metered};
use super::{check_count, check_length, find, missing_key, path_text, replace};
use crate::arguments::{Arguments, to_key, to_option};
use crate::error::CommandError;
use crate::spec::Outcome;

/// The memory for a key of JSON.MSET until its document is stored, besides their bytes.
const KEY_BYTES: usize = 160;

/// The options of JSON.SET.
struct Options {
    condition: Condition,
    floats: Option<FloatType>,
}

impl Options {
    const NONE: Options = Options { condition: Condition::Always, floats: None };

    /// Parses what follows `key path json`.
    fn parse(args: &Arguments<'_>) -> Result<Options, CommandError> {
        let mut options = Options::NONE;
        let mut words = args[3..].iter().copied();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| CommandError::wrong_arity(args.command));
            match (&*to_option(word), options.condition) {
                ("nx", Condition::Always) => options.condition = Condition::IfMissing,
                ("xx", Condition::Always) => options.condition = Condition::IfPresent,
                ("fpha", _) => options.floats = Some(float_type(value()?)?),
                ("format", _) => match value()? {
                    b"JSON" | b"STRING" => {}
                    b"BSON" => return Err(CommandError::new("FORMAT BSON is not supported")),
                    _ => return Err(CommandError::new("wrong format")),
                },
                _ => return Err(CommandError::syntax()),
            }
        }
        Ok(options)
    }
}

fn float_type(word: &[u8]) -> Result<FloatType, CommandError> {
    match &*to_option(word) {
        "bf16" => Ok(FloatType::Bf16),
        "fp16" => Ok(FloatType::F16),
        "fp32" => Ok(FloatType::F32),
        "fp64" => Ok(FloatType::F64),
        _ => Err(CommandError::new("invalid FPHA type")),
    }
}

/// The document after `path json` was set in this one. `None` if nothing was set.
fn with_value(
    old: Option<&Document>,
    [path, json]: [&[u8]; 2],
    options: &Options,
    budget: &mut Budget,
) -> Result<Option<Document>, CommandError> {
    let value = Document::parse_within(json, options.floats, budget)?;
    match old {
        Some(old) => {
            Ok(Json::of(old).set(&Path::parse_within(path, budget)?, &value, options.condition, budget)?)
        }
        None if options.condition == Condition::IfPresent => Ok(None),
        None if is_root(path) => Ok(Some(value)),
        None => Err(CommandError::new("new objects must be created at the root")),
    }
}

/// `JSON.SET key path json [NX | XX] [FPHA BF16 | FP16 | FP32 | FP64]`
pub(super) fn set(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let options = Options::parse(args)?;
    let key = args.key(0)?;
    let old = find(store, &key)?;

    let bytes = old.map_or(0, |old| old.text().len());
    let new = metered(args, bytes, |budget| with_value(old, [args[1], args[2]], &options, budget))?;
    new.map_or(Ok(Value::Nil), |new| replace(store, args, &key, new).map(|()| Value::Okay))
}

/// `JSON.MSET key path json [key path json ...]`: sets all values or none. Each sees the earlier ones.
pub(super) fn set_many(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let (triples, []) = args.as_chunks::<3>() else { return Err(CommandError::wrong_arity(args.command)) };
    let bytes = triples.iter().map(|[key, ..]| document_bytes(store, key)).fold(0, usize::saturating_add);

    let mut documents = BTreeMap::new();
    let mut changed = Vec::new();
    metered(args, bytes, |budget| {
        for [key, path, json] in triples {
            let key = to_key(key)?;
            let old = documents.get(&key).or(find(store, &key)?);
            let replaced_bytes = documents.get(&key).map_or(0, |old| old.text().len());
            let new = match with_value(old, [path, json], &Options::NONE, budget) {
                // As in RedisJSON, it is no error if an earlier value has removed the element.
                Err(error) if replaced_bytes > 0 && error == JsonError::NoSuchElement.into() => None,
                result => result?,
            };
            if let Some(new) = new {
                check_length(store, &new)?;
                budget.release(replaced_bytes);
                budget.take(KEY_BYTES + 2 * key.as_bytes().len())?;
                documents.insert(key.clone(), new);
                changed.push(key);
            }
        }
        Ok(())
    })?;

    for key in &changed {
        match documents.remove(key) {
            Some(new) => replace(store, args, key, new)?,
            None => store.notify(key, args.command),
        }
    }
    Ok(Value::Okay)
}

/// `JSON.MERGE key path json [FORMAT JSON]`
pub(super) fn merge(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let options = Options::parse(args)?;
    if options.condition != Condition::Always || options.floats.is_some() {
        return Err(CommandError::syntax());
    }
    let key = args.key(0)?;
    let Some(old) = find(store, &key)? else { return set(store, args) };

    let new = metered(args, old.text().len(), |budget| {
        let patch = Document::parse_within(args[2], None, budget)?;
        Ok(Json::of(old).merge(&Path::parse_within(args[1], budget)?, &patch, budget)?)
    })?;
    new.map_or(Ok(Value::Nil), |new| replace(store, args, &key, new).map(|()| Value::Okay))
}

/// `JSON.DEL key [path]`
pub(super) fn delete(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    let Some(old) = find(store, &key)? else { return Ok(Value::Integer(0)) };

    let (new, count) = match path_text(args, 1) {
        path if is_root(path) => (None, 1),
        path => {
            let delete =
                |budget: &mut Budget| Ok(Json::of(old).delete(&Path::parse_within(path, budget)?, budget)?);
            let Some((new, count)) = metered(args, old.text().len(), delete)? else {
                return Ok(Value::Integer(0));
            };
            (Some(new).filter(|new| !Json::of(new).is_empty_container()), count)
        }
    };

    match new {
        Some(new) => store.put(key.clone(), Object::Json(new), Expiry::Keep),
        None => drop(store.take(&key)),
    }
    store.notify(&key, "json.del");
    Ok(Value::count(count))
}

/// `JSON.CLEAR key [path]`
pub(super) fn clear(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    check_count(args, 2)?;
    let key = args.key(0)?;
    let old = find(store, &key)?.ok_or_else(missing_key)?;

    let clear = |budget: &mut Budget| {
        Ok(Json::of(old).clear(&Path::parse_within(path_text(args, 1), budget)?, budget)?)
    };
    let Some((new, count)) = metered(args, old.text().len(), clear)? else { return Ok(Value::Integer(0)) };
    replace(store, args, &key, new)?;
    Ok(Value::count(count))
}
