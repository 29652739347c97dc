//! The commands of RedisJSON.
//!
//! With a JSONPath, a command returns a list with a result for each match. With a legacy path, it returns one
//! result or an error. A write builds a new document, and stores it only when nothing can fail any more.
//!
//! | module | contents |
//! |---|---|
//! | `get` | JSON.GET, JSON.MGET and JSON.RESP, which return values |
//! | `inspect` | types, lengths, names and positions |
//! | `set` | writes for values of any type |
//! | `edits` | writes for numbers, booleans, strings and arrays |
//! | `expanded` | converts values to nested replies |
//! | `costs` | the time and the memory of a command |

mod costs;
mod edits;
mod expanded;
mod get;
mod inspect;
mod set;

pub(crate) use self::costs::document_bytes;
use quorate_json::{Document, JsonError, Operation};
use quorate_store::{Key, Keyspace, Object};

use super::events;
use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::properties::ScriptWork;
use crate::spec::{Command, Keys, Run, commands, usage};

pub(crate) const COMMANDS: &[Command] = commands! {
    "json.get" -2 [READONLY VERSION_10] [JSON] Keys::One(usage::RO_ACCESS),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Returns the values at paths as a JSON text."
        syntax "key [INDENT indent] [NEWLINE newline] [SPACE space] [FORMAT format] [path [path ...]]"
        => Run::Read(get::get),
        work: costs::of_get,
        script_work: ScriptWork::Search;
    "json.mget" -3 [READONLY VERSION_10] [JSON] Keys::AllButLast(usage::RO_ACCESS),
        "json" "1.0.0" "O(N) with N bytes in the documents"
        "Returns the values at a path in several documents."
        syntax "key [key ...] path"
        => Run::Read(get::get_many),
        work: costs::of_get_many,
        script_work: ScriptWork::Search;
    "json.resp" -2 [READONLY VERSION_10] [JSON] Keys::One(usage::RO_ACCESS),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Returns the values at a path as nested replies."
        syntax "key [path]"
        => Run::Read(get::resp),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.type" -2 [READONLY VERSION_10] [JSON] Keys::One(usage::RO_ACCESS),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Returns the types of the values at a path."
        syntax "key [path]"
        => Run::Read(inspect::types),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.strlen" -2 [READONLY VERSION_10] [JSON] Keys::One(usage::RO_ACCESS),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Returns the lengths of the strings at a path, in bytes."
        syntax "key [path]"
        => Run::Read(inspect::string_length),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.arrlen" -2 [READONLY VERSION_10] [JSON] Keys::One(usage::RO_ACCESS),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Returns the lengths of the arrays at a path."
        syntax "key [path]"
        => Run::Read(inspect::array_length),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.arrindex" -4 [READONLY VERSION_10] [JSON] Keys::One(usage::RO_ACCESS),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Returns the first position of a value in the arrays at a path."
        syntax "key path json [start [stop]]"
        => Run::Read(inspect::array_index),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.objlen" -2 [READONLY VERSION_10] [JSON] Keys::One(usage::RO_ACCESS),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Returns the numbers of members of the objects at a path."
        syntax "key [path]"
        => Run::Read(inspect::object_length),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.objkeys" -2 [READONLY VERSION_10] [JSON] Keys::One(usage::RO_ACCESS),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Returns the names in the objects at a path."
        syntax "key [path]"
        => Run::Read(inspect::object_keys),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.set" -4 [WRITE DENYOOM COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Creates a document, replaces the values at a path, or adds a member."
        syntax "key path json [NX | XX] [FPHA float-type]"
        => Run::Write(set::set),
        work: costs::of_set,
        script_work: ScriptWork::Search;
    "json.mset" -4 [WRITE DENYOOM COPIES_VALUES VERSION_10] [JSON] Keys::Triples(usage::RW_ACCESS_UPDATE),
        "json" "2.6.0" "O(N) with N bytes in the documents"
        "Sets values in several documents atomically."
        syntax "key path json [key path json ...]"
        => Run::Write(set::set_many),
        work: costs::of_set,
        script_work: ScriptWork::Search;
    "json.merge" -4 [WRITE DENYOOM COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "2.6.0" "O(N) with N bytes in the document"
        "Merges a patch into the values at a path."
        syntax "key path json [FORMAT input-format]"
        => Run::Write(set::merge),
        work: costs::of_merge,
        script_work: ScriptWork::Search;
    "json.del" -2 [WRITE COPIES_VALUES NO_DEL_EVENT VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_DELETE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Deletes the values at a path, and the key if the document becomes empty."
        syntax "key [path]"
        => Run::Write(set::delete),
        work: costs::of_delete,
        script_work: ScriptWork::Search;
    "json.forget" -2 [WRITE COPIES_VALUES NO_DEL_EVENT VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_DELETE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Another name for JSON.DEL."
        syntax "key [path]"
        => Run::Write(set::delete),
        work: costs::of_delete,
        script_work: ScriptWork::Search;
    "json.clear" -2 [WRITE COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "2.0.0" "O(N) with N bytes in the document"
        "Empties the arrays and objects at a path, and sets the numbers to 0."
        syntax "key [path]"
        => Run::Write(set::clear),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.numincrby" 4 [WRITE DENYOOM COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Adds to the numbers at a path."
        syntax "key path number"
        => Run::Write(|store, args| edits::calculate(store, args, Operation::Add)),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.nummultby" 4 [WRITE DENYOOM COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Multiplies the numbers at a path."
        syntax "key path number"
        => Run::Write(|store, args| edits::calculate(store, args, Operation::Multiply)),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.numpowby" 4 [WRITE DENYOOM COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Raises the numbers at a path to a power."
        syntax "key path number"
        => Run::Write(|store, args| edits::calculate(store, args, Operation::Power)),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.toggle" 3 [WRITE COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "2.0.0" "O(N) with N bytes in the document"
        "Negates the booleans at a path."
        syntax "key path"
        => Run::Write(edits::toggle),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.strappend" -3 [WRITE DENYOOM COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Appends to the strings at a path."
        syntax "key [path] json-string"
        => Run::Write(edits::append_string),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.arrappend" -4 [WRITE DENYOOM COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Appends values to the arrays at a path."
        syntax "key path json [json ...]"
        => Run::Write(edits::append),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.arrinsert" -5 [WRITE DENYOOM COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Inserts values into the arrays at a path."
        syntax "key path index json [json ...]"
        => Run::Write(edits::insert),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.arrpop" -2 [WRITE COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Removes and returns an element of the arrays at a path."
        syntax "key [FORMAT format] [path [index]]"
        => Run::Write(edits::pop),
        work: costs::of_path,
        script_work: ScriptWork::Search;
    "json.arrtrim" 5 [WRITE COPIES_VALUES VERSION_10] [JSON] Keys::One(usage::RW_ACCESS_UPDATE),
        "json" "1.0.0" "O(N) with N bytes in the document"
        "Keeps only a range of the arrays at a path."
        syntax "key path start stop"
        => Run::Write(edits::trim),
        work: costs::of_path,
        script_work: ScriptWork::Search;
};

/// The document of a key.
fn find<'a>(store: &'a Keyspace, key: &Key) -> Result<Option<&'a Document>, CommandError> {
    store.collection::<Document>(key).map_err(|_| CommandError("Existing key has wrong Redis type".into()))
}

/// The path at this index. Without one, it is the legacy path of the root.
fn path_text<'a>(args: &Arguments<'a>, index: usize) -> &'a [u8] {
    args.from(0).get(index).copied().unwrap_or(b".")
}

/// Checks that a command has at most this many arguments. As in RedisJSON, most ignore further ones.
fn check_count(args: &Arguments<'_>, count_max: usize) -> Result<(), CommandError> {
    if args.len() > count_max { Err(CommandError::wrong_arity(args.command)) } else { Ok(()) }
}

/// Checks that a new document is not longer than a value may be.
fn check_length(store: &Keyspace, document: &Document) -> Result<(), CommandError> {
    if document.text().len() > store.value_bytes_max() { Err(JsonError::TooLong.into()) } else { Ok(()) }
}

/// Stores a new document, and emits the event with the name of the command. The key keeps its expiry time.
fn replace(store: &mut Keyspace, args: &Arguments<'_>, key: &Key, new: Document) -> Result<(), CommandError> {
    check_length(store, &new)?;
    events::update(store, key, Object::Json(new), args.command);
    Ok(())
}

fn missing_key() -> CommandError {
    CommandError::new("could not perform this operation on a key that doesn't exist")
}

fn missing_path() -> CommandError {
    CommandError::new("Path does not exist")
}

/// A legacy path has selected no value of the right type.
fn missing_or(problem: &str) -> CommandError {
    CommandError::new(&format!("Path does not exist or {problem}"))
}

fn wrong_type(expected: &str) -> CommandError {
    CommandError(format!("WRONGTYPE wrong type of path value - expected {expected}").into())
}

impl From<JsonError> for CommandError {
    fn from(error: JsonError) -> CommandError {
        CommandError(error.to_string().into())
    }
}
