//! The memory that the indexes need for the writes of other commands.

use quorate_store::{Database, Document, Hash, Store, indexes};

use crate::arguments::to_database;
use crate::invocation::Invocation;
use crate::keyspace::json::document_bytes;
use crate::spec::{Categories, Flags};

/// The memory for each byte of a text with short words: in its record, and for its postings up to a limit.
const RECORD_BYTES_PER_BYTE: usize = 2;
const POSTING_BYTES_PER_BYTE: usize = 8;
const POSTINGS_BYTES_MAX: usize = 80 << 10;

/// The indexes of a document can grow by this much without a check, in bytes of its text.
const UNCHECKED_TEXT_BYTES_MAX: usize = 16 << 10;

/// Whether the indexes have room for the keys that SWAPDB would move into database 0.
pub(crate) fn fits_swap(store: &Store, arguments: &[&[u8]]) -> bool {
    match [0, 1].map(|at| arguments.get(at).and_then(|word| to_database(word).ok())) {
        [Some(one), Some(other)] if one != other && one.min(other) == Database::default() => {
            indexes::fit_keys_of(store, one.max(other))
        }
        _ => true,
    }
}

/// How many times the indexes can have a field of a write that adds to a hash or a document.
pub(crate) fn copies_of_field(store: &Store, invocation: &Invocation<'_>) -> usize {
    let command = invocation.command;
    let has_type =
        [Categories::HASH, Categories::JSON].into_iter().any(|it| command.explicit_categories.has(it));
    if !has_type || !command.flags.has(Flags::DENYOOM) {
        return 0;
    }

    let space = store.databases().get(invocation.database);
    let keys = command.keys_among(&invocation.words).unwrap_or_default();
    keys.iter().map(|(key, _)| indexes::count_copies(space, key, None)).max().unwrap_or(0)
}

/// Whether a command can bring stored values into an index that does not have them, as RENAME does.
#[inline]
pub(crate) fn enters_index(store: &Store, invocation: &Invocation<'_>) -> bool {
    indexes::exist(store)
        && (growth_by_move(store, invocation).is_some() || may_select_more(store, invocation))
}

/// Whether a change of a document needs a check because the paths of an index may select other values after
/// it. Short documents need none for the writes that a full store refuses anyway.
fn may_select_more(store: &Store, invocation: &Invocation<'_>) -> bool {
    let command = invocation.command;
    if !command.explicit_categories.has(Categories::JSON) || !command.is_write() {
        return false;
    }

    let space = store.databases().get(invocation.database);
    let unchecked_bytes = if invocation.may_grow() { UNCHECKED_TEXT_BYTES_MAX } else { 0 };
    let keys = command.keys_among(&invocation.words).unwrap_or_default();
    keys.iter().any(|(key, _)| {
        document_bytes(space, key) * indexes::count_copies(space, key, None) > unchecked_bytes
    })
}

/// About the most that the indexes grow by such a command, in bytes. `None` for all others.
fn growth_by_move(store: &Store, invocation: &Invocation<'_>) -> Option<usize> {
    let command = invocation.command;
    let (database, position) = command.properties.destination?(invocation.database, &invocation.words)?;
    let source = invocation.arguments().key(0).ok()?;
    let entry = store.databases().get(invocation.database).peek(&source)?;
    let is_indexed = entry.collection::<Hash>().is_some() || entry.collection::<Document>().is_some();

    let is_renamed = database == invocation.database && !command.flags.has(Flags::COPIES_VALUES);
    let old_name = is_renamed.then_some(source.as_bytes());
    let copies =
        indexes::count_copies(store.databases().get(database), invocation.words.get(position)?, old_name);
    (is_indexed && copies > 0).then(|| copies * bytes_of_copy(entry.counted_bytes(&source)))
}

/// About the most that the indexes grow by a write whose arguments have this size, in bytes.
pub(crate) fn growth(store: &Store, invocation: &Invocation<'_>, bytes: usize) -> usize {
    growth_by_move(store, invocation)
        .unwrap_or_else(|| copies_of_field(store, invocation) * bytes_of_copy(bytes))
}

/// About the most memory of an attribute with a field of this size, in bytes.
fn bytes_of_copy(bytes: usize) -> usize {
    RECORD_BYTES_PER_BYTE * bytes + (POSTING_BYTES_PER_BYTE * bytes).min(POSTINGS_BYTES_MAX)
}
