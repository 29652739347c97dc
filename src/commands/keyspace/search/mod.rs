//! The commands of RediSearch: indexes on hashes and JSON documents, and searches in them.
//!
//! | module | contents |
//! |---|---|
//! | `access` | which keys of an index a user may use |
//! | `info` | the reply to FT.INFO |
//! | `memory` | what the indexes need for the writes of other commands |
//! | `query` | FT.SEARCH, at once or in steps |

mod access;
mod info;
pub(crate) mod memory;
mod query;

use quorate_base::lower_limits;
use quorate_search::limits::INDEXES_MAX;
use quorate_search::{Definition, SearchError};
use quorate_store::indexes::{self, Creation};
use quorate_store::{Database, Keyspace, Store, Value};

pub(crate) use self::query::SteppedSearch;
use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::limits::memory_limit::does_not_fit;
use crate::properties::ScriptWork;
use crate::spec::{Command, Keys, Outcome, Run, commands};

/// The steps for which one log entry builds an index, which take about 10 ms.
const BUILD_STEPS: usize = 1_000_000;

/// FT.CREATE returns this if another log entry must continue it. No client gets it.
const UNFINISHED: &str = "TRYAGAIN the index is not complete yet";

const NOT_IN_SHARDS: &str = "shards have no search: each of them has only a part of the keys";

pub(crate) const COMMANDS: &[Command] = commands! {
    "ft.create" -5 [WRITE DENYOOM UNKNOWN_GROWTH WAKES_NO_CLIENTS VERSION_10] [SEARCH] Keys::None,
        "search" "8.0.0" "O(N) with N keys in the database"
        "Creates an index on the hashes or JSON documents whose keys have a prefix."
        syntax "index [ON <HASH | JSON>] [PREFIX numprefixes prefix [prefix ...]] \
                SCHEMA field type [field type ...]"
        // The leader lets it pass on a full store, so that its failure frees what was built before.
        => Run::WriteGuarded(create, |_| false),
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
    match indexes::create(store, definition, steps_max, invocation.is_above_capacity()) {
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
