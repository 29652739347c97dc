//! The time and the memory of a JSON command: estimated before it runs, and counted while it does.

use quorate_json::{Budget, Document, JsonError};
use quorate_store::{Keyspace, Value};

use super::path_text;
use crate::arguments::{Arguments, to_key};
use crate::error::CommandError;
use crate::keyspace::searches;
use crate::keyspace::work::Estimate;
use crate::limits::allowance::{self, REPLY_COPIES};

/// Any read may use this much memory for its matches and its reply, in bytes.
const READ_BYTES_MIN: usize = 1 << 20;

/// One step is enough to parse or to rewrite this many bytes, and to copy this many.
const PARSED_BYTES: usize = 4;
const COPIED_BYTES: usize = 32;

/// The estimated steps for each byte of a document, if a path can have several matches.
const SEARCH_STEPS: usize = 16;

/// The estimated steps for each byte of a value whose numbers are rounded with FPHA.
const ROUNDING_STEPS: usize = 36;

/// Calls `run` with the budget for the arguments and for documents of this size. Then counts its memory for
/// the allowance, and its steps for scripts. `run` must not change the store.
pub(super) fn metered<T>(
    args: &Arguments<'_>,
    document_bytes: usize,
    run: impl FnOnce(&mut Budget) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    // A read outside of the log has no allowance. Its node repeats it if the reply needs more room.
    let for_read = args.reply_bytes_max.saturating_mul(REPLY_COPIES).max(READ_BYTES_MIN);
    let memory = allowance::left().min(if args.is_write { usize::MAX } else { for_read });
    let mut budget =
        Budget::for_input(document_bytes.saturating_add(argument_bytes(args))).with_memory(memory);

    let result = run(&mut budget);
    searches::count(budget.steps() as u64);
    allowance::take(budget.peak_bytes())?;
    allowance::release(budget.peak_bytes());

    match result {
        Err(error) if !args.is_write && error == JsonError::TooMuchMemory.into() => {
            Err(CommandError::reply_too_long())
        }
        result => result,
    }
}

/// Checks that there is room for a reply.
pub(super) fn checked(args: &Arguments<'_>, reply: Value) -> Result<Value, CommandError> {
    let is_too_long = allowance::exceeds(reply.size(), args.reply_bytes_max);
    if is_too_long { Err(CommandError::reply_too_long()) } else { Ok(reply) }
}

/// The size of a key's document in bytes; 0 if it has none.
pub(crate) fn document_bytes(space: &Keyspace, key: &[u8]) -> usize {
    let document = to_key(key).ok().and_then(|key| space.peek(&key)?.collection::<Document>());
    document.map_or(0, |document| document.text().len())
}

/// `key [path] ...`. An option can come before the path.
pub(super) fn of_path(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    let has_format = path_text(args, 1).eq_ignore_ascii_case(b"format");
    let path = path_text(args, if has_format { 3 } else { 1 });
    Ok(of_search(document_bytes(space, args[0]), path) + argument_bytes(args) / PARSED_BYTES)
}

/// `key [path]`
pub(super) fn of_delete(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    if is_root(path_text(args, 1)) { Ok(0) } else { of_path(space, args) }
}

/// `key path json ...`
pub(super) fn of_set(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    let changes = args.as_chunks::<3>().0.iter().filter(|triple| !is_root(triple[1]));
    // An earlier value can be part of the document in which a later one is set.
    let earlier = if args.len() > 5 { argument_bytes(args) } else { 0 };
    let searches = changes.map(|triple| of_search(document_bytes(space, triple[0]) + earlier, triple[1]));
    Ok(searches.fold(of_parsing(argument_bytes(args), &args[3..]), usize::saturating_add))
}

/// The steps to parse this many bytes with these options of JSON.SET.
fn of_parsing(bytes: usize, options: &[&[u8]]) -> usize {
    let rounds = options.iter().any(|option| option.eq_ignore_ascii_case(b"fpha"));
    if rounds { bytes.saturating_mul(ROUNDING_STEPS) } else { bytes / PARSED_BYTES }
}

/// `key path json ...`. Each level of a patch reads the levels below it again.
pub(super) fn of_merge(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    Ok(of_path(space, args)?.saturating_add(args[2].len().saturating_mul(SEARCH_STEPS)))
}

/// `key [option | path] ...`
pub(super) fn of_get(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    let bytes = document_bytes(space, args[0]);
    let searches = args[1..].iter().filter(|word| !is_root(word)).map(|path| of_search(bytes, path));
    Ok(searches.fold(bytes / COPIED_BYTES, usize::saturating_add))
}

/// `key ... path`
pub(super) fn of_get_many(space: &Keyspace, args: &Arguments<'_>) -> Estimate {
    let (keys, path) = args.split_at(args.len() - 1);
    let bytes = keys.iter().map(|key| document_bytes(space, key)).fold(0, usize::saturating_add);
    Ok(if is_root(path[0]) { bytes / COPIED_BYTES } else { of_search(bytes, path[0]) })
}

/// The steps to find the matches of a path in a document of this size, and to use them.
fn of_search(bytes: usize, path: &[u8]) -> usize {
    let has_slice = path.iter().skip_while(|byte| **byte != b'[').any(|byte| *byte == b':');
    let has_many = has_slice
        || path.iter().any(|byte| b"*?,".contains(byte))
        || path.windows(2).any(|pair| pair == b"..");
    let segments = path.iter().filter(|byte| b".[".contains(byte)).count();
    if has_many { bytes.saturating_mul(SEARCH_STEPS) } else { bytes / PARSED_BYTES * (1 + segments / 2) }
}

/// Whether a path is one of the usual spellings of the root.
pub(super) fn is_root(path: &[u8]) -> bool {
    matches!(path, b"$" | b".")
}

fn argument_bytes(args: &Arguments<'_>) -> usize {
    args.iter().map(|word| word.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slice_has_many_matches() {
        assert_eq!(of_search(1_000, b"$[0:]"), of_search(1_000, b"$[*]"));
        assert_eq!(of_search(1_000, b"$.a:b"), of_search(1_000, b"$.a"));
    }

    #[test]
    fn rounding_takes_longer_than_parsing() {
        assert_eq!(of_parsing(1_000, &[b"NX"]), 250);
        assert_eq!(of_parsing(1_000, &[b"FPHA", b"FP16"]), 36_000);
    }
}
