//! The commands of RediSearch: indexes on hashes and JSON documents, and searches in them.
//!
//! | module | contents |
//! |---|---|
//! | `access` | which keys of an index a user may use |
//! | `info` | the reply to FT.INFO |
//! | `query` | FT.SEARCH, at once or in steps |

mod access;
mod info;
mod query;

use quorate_base::lower_limits;
use quorate_search::limits::INDEXES_MAX;
use quorate_search::{Definition, SearchError};
use quorate_store::indexes::{self, Creation};
use quorate_store::{Database, Keyspace, Store, Value};

pub(crate) use self::query::SteppedSearch;
use crate::arguments::{Arguments, to_database};
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::limits::memory_limit::does_not_fit;
use crate::properties::ScriptWork;
use crate::spec::{Categories, Command, Flags, Keys, Outcome, Run, commands};

/// The steps for which one log entry builds an index, which take about 10 ms.
const BUILD_STEPS: usize = 1_000_000;

/// The memory for each byte of a text with short words: in its record, and for its postings up to a limit.
const RECORD_BYTES_PER_BYTE: usize = 2;
const POSTING_BYTES_PER_BYTE: usize = 8;
const POSTINGS_BYTES_MAX: usize = 80 << 10;

/// FT.CREATE returns this if another log entry must continue it. No client gets it.
const UNFINISHED: &str = "TRYAGAIN the index is not complete yet";

const NOT_IN_SHARDS: &str = "shards have no search: each of them has only a part of the keys";

pub(crate) const COMMANDS: &[Command] = commands! {
    "ft.create" -5 [WRITE DENYOOM UNKNOWN_GROWTH WAKES_NO_CLIENTS VERSION_10] [SEARCH] Keys::None,
        "search" "8.0.0" "O(N) with N keys in the database"
        "Creates an index on the hashes or JSON documents whose keys have a prefix."
        syntax "index [ON <HASH | JSON>] [PREFIX numprefixes prefix [prefix ...]] \
                SCHEMA field type [field type ...]"
        => Run::WriteGuarded(create, |_| true),
        shard_refusal: |_| Some(NOT_IN_SHARDS);
    "ft.dropindex" -2 [WRITE VERSION_10] [SEARCH DANGEROUS] Keys::None,
        "search" "8.0.0" "O(1); with DD, O(N) with N keys in the index"
        "Deletes an index, and with DD its keys."
        syntax "index [DD]"
        => Run::WriteGuarded(drop_index, |_| false),
        shard_refusal: |arguments| (arguments.len() > 1).then_some(NOT_IN_SHARDS);
    "ft.info" 2 [READONLY VERSION_10] [SEARCH] Keys::None,
        "search" "8.0.0" "O(1)"
        "Returns the definition and the size of an index."
        syntax "index"
        => Run::Read(info::describe);
    "ft.search" -3 [READONLY NEEDS_ENTRY LISTS_KEYS VERSION_10] [SEARCH] Keys::None,
        "search" "8.0.0" "O(N) with N keys that have the rarest tag, number or word of the query"
        "Returns the keys of an index that match a query, with their values."
        syntax "index query [NOCONTENT] [RETURN numfields field [field ...]] [SORTBY field [ASC | DESC]] \
                [LIMIT offset count] [PARAMS nargs name value [name value ...]] [DIALECT dialect]"
        => Run::ReadGuarded(query::search),
        work: query::estimate,
        script_work: ScriptWork::Search,
        shard_refusal: |_| Some(NOT_IN_SHARDS);
    "ft._list" 1 [READONLY VERSION_10] [SEARCH] Keys::None,
        "search" "8.0.0" "O(N) with N indexes"
        "Returns the names of all indexes."
        => Run::Read(list);
};

impl From<SearchError> for CommandError {
    fn from(error: SearchError) -> CommandError {
        match error {
            SearchError::TooLarge => CommandError::reply_too_long(),
            error => CommandError(error.to_string().into()),
        }
    }
}

fn create(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    if invocation.database != Database::default() {
        return Err(CommandError("Cannot create index on db != 0".into()));
    }
    let definition = Definition::parse(&invocation.words)?;
    access::check_prefixes(store, invocation, &definition)?;

    // Nothing may come between the commands of a script or a transaction.
    let is_atomic = invocation.is_in_script || indexes::is_in_transaction(store);
    let steps_max = if is_atomic { usize::MAX } else { lower_limits::for_work(BUILD_STEPS) };
    match indexes::create(store, definition, steps_max) {
        Creation::Done => Ok(Value::Okay),
        Creation::Unfinished => Err(CommandError(UNFINISHED.into())),
        Creation::Exists => Err(CommandError("Index already exists".into())),
        Creation::TooMany => Err(SearchError::Limit("indexes", INDEXES_MAX).into()),
        Creation::TooLarge => Err(does_not_fit()),
    }
}

/// Whether a command has built a part of an index, and must be sent again for the next part.
#[inline]
pub(crate) fn is_unfinished(invocation: &Invocation<'_>, reply: &Value) -> bool {
    matches!(reply, Value::Error(error) if **error == *UNFINISHED)
        && matches!(invocation.command.run, Run::WriteGuarded(..))
}

fn drop_index(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    let (name, deletes_keys) = match &invocation.words[..] {
        // redis-py sends an empty word instead of no option.
        [name] | [name, b""] => (name, false),
        [name, option] if option.eq_ignore_ascii_case(b"dd") => (name, true),
        _ => return Err(CommandError::syntax()),
    };
    let content = indexes::find(store.databases().get(invocation.database), name);
    let content = content.ok_or_else(|| CommandError("Unknown Index name".into()))?;
    access::check_prefixes(store, invocation, content.definition())?;

    store.databases_mut().change(invocation.database, |space| indexes::remove(space, name, deletes_keys));
    Ok(Value::Okay)
}

fn list(space: &Keyspace, _: &Arguments<'_>) -> Outcome {
    let mut names: Vec<&[u8]> = indexes::all(space).map(|content| content.definition().name()).collect();
    names.sort_unstable();
    Ok(Value::Set(names.into_iter().map(info::text).collect()))
}

/// Whether the indexes have room for the keys that SWAPDB would move into database 0.
pub(crate) fn fits_swap(store: &Store, arguments: &[&[u8]]) -> bool {
    match [0, 1].map(|at| arguments.get(at).and_then(|word| to_database(word).ok())) {
        [Some(one), Some(other)] if one != other && one.min(other) == Database::default() => {
            indexes::fit_keys_of(store, one.max(other))
        }
        _ => true,
    }
}

/// How many indexes cover a key of a write that adds to a hash or a document.
pub(crate) fn covering_indexes(store: &Store, invocation: &Invocation<'_>) -> usize {
    let command = invocation.command;
    let has_type =
        [Categories::HASH, Categories::JSON].into_iter().any(|it| command.explicit_categories.has(it));
    if !has_type || !command.flags.has(Flags::DENYOOM) {
        return 0;
    }

    let space = store.databases().get(invocation.database);
    let keys = command.keys_among(&invocation.words).unwrap_or_default();
    keys.iter().map(|(key, _)| indexes::count_covering(space, key)).max().unwrap_or(0)
}

/// About the most that the indexes grow by a write whose arguments have this size, in bytes.
pub(crate) fn growth(store: &Store, invocation: &Invocation<'_>, bytes: usize) -> usize {
    let postings = (POSTING_BYTES_PER_BYTE * bytes).min(POSTINGS_BYTES_MAX);
    covering_indexes(store, invocation) * (RECORD_BYTES_PER_BYTE * bytes + postings)
}
