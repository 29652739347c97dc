//! Digests for the parts of a configuration, and the history of their replaced values.
//!
//! A **part** can change alone: a setting, or the state, the passwords or the permissions of a user. The
//! history keeps a node from setting a value that was revoked before the node read it in its file.

use quorate_base::codec;
use quorate_store::{Rule, Store};
use xxhash_rust::xxh3::xxh3_64;

/// These bits of a digest identify the part, and the others its value.
const PART_BITS: u64 = u64::MAX << 32;

/// What the digests of all values of one part have in common.
pub fn part_of(digest: u64) -> u64 {
    digest & PART_BITS
}

/// The digest of a setting with a normalized value.
pub fn of_setting(name: &str, value: &str) -> u64 {
    digest("setting", name, value.as_bytes())
}

pub(crate) fn digest(kind: &str, name: &str, value: &[u8]) -> u64 {
    part_of(xxh3_64(&codec::encode(&(kind, name)))) | (xxh3_64(value) & !PART_BITS)
}

/// Whether replaced values are remembered. A shard does not see all values that the others had.
pub fn has_history(store: &Store) -> bool {
    store.version().has(Rule::DeclarationHistory) && store.shard().is_none()
}

/// Adds values to the history.
pub(crate) fn remember(store: &mut Store, replaced: impl IntoIterator<Item = u64>) {
    if has_history(store) {
        let mut settings = *store.databases().settings();
        replaced.into_iter().for_each(|digest| settings.add_replaced(digest));
        store.change_settings(settings);
    }
}
