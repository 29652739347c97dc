//! The memory that the indexes need for the writes of other commands.

use quorate_store::{Database, Store, indexes};

use crate::arguments::to_database;
use crate::invocation::Invocation;
use crate::spec::{Categories, Flags};

/// The memory for each byte of a text with short words: in its record, and for its postings up to a limit.
const RECORD_BYTES_PER_BYTE: usize = 2;
const POSTING_BYTES_PER_BYTE: usize = 8;
const POSTINGS_BYTES_MAX: usize = 80 << 10;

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
