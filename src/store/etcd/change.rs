//! A change of a key in the history.

use quorate_base::portable::counted_size;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::KeyValue;
use crate::bytes::Bytes;

/// What a command has done to a key. A transaction can change a key several times; each time is a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Change {
    /// The revision of the command.
    pub revision: u64,
    /// The key.
    pub key: Bytes,
    /// The key afterwards. `None`: it was deleted.
    pub new: Option<KeyValue>,
    /// The key before. `None`: it was created.
    pub old: Option<KeyValue>,
}

/// The size of a change without its allocations.
const CHANGE_BYTES: usize = counted_size::<Change>(288);

impl Change {
    /// Approximate size in memory, in bytes.
    pub fn size(&self) -> usize {
        let key_values = self.new.iter().chain(&self.old);
        let content_bytes = key_values.map(|key_value| key_value.key.len() + key_value.value.len());
        CHANGE_BYTES + self.key.len() + content_bytes.sum::<usize>()
    }

    /// The size of the key and the value that it has replaced, in bytes.
    pub(super) fn old_bytes(&self) -> usize {
        self.old.as_ref().map_or(0, |old| old.key.len() + old.value.len())
    }

    /// By how much it increases the number of keys: 1, 0 or -1.
    pub(super) fn growth(&self) -> isize {
        isize::from(self.new.is_some()) - isize::from(self.old.is_some())
    }

    /// What this change contributes to the digest of the history, which is a sum.
    pub(super) fn digest(&self) -> u64 {
        let new_value = self.new.as_ref().map_or(0, |new| xxh3_64_with_seed(&new.value, new.version.version));
        xxh3_64_with_seed(&self.key, self.revision.rotate_left(32) ^ new_value)
    }
}
