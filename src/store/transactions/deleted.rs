//! Remembers which keys were deleted, with the revisions that they had, for WATCH.
//!
//! A transaction that watches a missing key must not be executed if the key was created and deleted since. To
//! save memory, keys share a fixed number of slots, which their hashes select. A slot contains the hash and
//! the revision of the key that was deleted last, but only the highest revision of all others. So a
//! key can seem deleted if two other keys of the same slot were created and deleted after WATCH. From cluster
//! version 7 on, `recent_deletions` decides then.

use quorate_base::codec::{
    DecodeError, {self},
};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::keys::entry::Revision;

/// The number of slots of a database. Together they use 24 KiB.
const SLOTS: u32 = 1024;

/// The deleted keys of a database.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct DeletedKeys {
    /// The revision at which all keys were last deleted at once; 0: never.
    all_deleted_at: Revision,
    /// The keys that were deleted since then. Empty if there are none.
    slots: Vec<Slot>,
    /// The sum of the digests of all slots.
    digest: u64,
}

/// The deleted keys whose hashes select this slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct Slot {
    /// The hash of the key that was deleted last.
    hash: u32,
    /// The revision that this key had. 0 if the slot is unused.
    revision: Revision,
    /// The highest revision that any other deleted key of this slot had.
    highest_other: Revision,
}

impl DeletedKeys {
    /// Whether no key was ever deleted.
    pub(crate) fn is_empty(&self) -> bool {
        *self == DeletedKeys::default()
    }

    /// Records the deletion of a key with this hash and revision.
    pub(crate) fn add(&mut self, hash: u32, revision: Revision) {
        self.slots.resize(SLOTS as usize, Slot::default());
        let slot = &mut self.slots[slot_index(hash)];
        self.digest = self.digest.wrapping_sub(slot.digest());
        if slot.hash == hash {
            slot.revision = revision.max(slot.revision);
        } else {
            *slot = Slot { hash, revision, highest_other: slot.highest_other.max(slot.revision) };
        }
        self.digest = self.digest.wrapping_add(slot.digest());
    }

    /// Records that all keys are deleted at this revision.
    pub(crate) fn add_all(&mut self, revision: Revision) {
        *self = DeletedKeys { all_deleted_at: revision, ..DeletedKeys::default() };
    }

    /// The revision at which all keys were last deleted at once.
    pub(crate) fn all_deleted_at(&self) -> Revision {
        self.all_deleted_at
    }

    /// The highest revision that the key with this hash can have had when it was deleted. The actual revision
    /// may be lower, because keys share slots.
    pub(crate) fn latest(&self, hash: u32) -> Revision {
        let Some(slot) = self.slots.get(slot_index(hash)) else { return self.all_deleted_at };
        let own = if slot.hash == hash { slot.revision } else { Revision(0) };
        self.all_deleted_at.max(slot.highest_other).max(own)
    }

    /// A digest of the deletions; 0 if no key was ever deleted.
    pub(crate) fn digest(&self) -> u64 {
        self.digest.wrapping_add(digest([u64::MAX, self.all_deleted_at.0, 0]))
    }

    /// The encoding in snapshots, without unused slots.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let used: Vec<Slot> = self.slots.iter().copied().filter(Slot::is_used).collect();
        codec::encode(&(self.all_deleted_at, used))
    }

    /// Decodes the result of [`DeletedKeys::encode`].
    pub(crate) fn decode(bytes: &[u8]) -> Result<DeletedKeys, DecodeError> {
        let (all_deleted_at, used): (Revision, Vec<Slot>) = codec::decode(bytes)?;
        let mut deleted = DeletedKeys { all_deleted_at, ..DeletedKeys::default() };
        for slot in used {
            deleted.slots.resize(SLOTS as usize, Slot::default());
            let target = &mut deleted.slots[slot_index(slot.hash)];
            if target.is_used() || !slot.is_used() {
                return Err(DecodeError);
            }
            *target = slot;
            deleted.digest = deleted.digest.wrapping_add(slot.digest());
        }
        Ok(deleted)
    }

    /// Whether no stored revision is higher than this one. Otherwise, a snapshot with these keys is invalid.
    pub(crate) fn is_within(&self, revision: Revision) -> bool {
        let is_within = |slot: &Slot| slot.revision.max(slot.highest_other) <= revision;
        self.all_deleted_at <= revision && self.slots.iter().all(is_within)
    }
}

impl Slot {
    fn is_used(&self) -> bool {
        self.revision > Revision(0)
    }

    fn digest(self) -> u64 {
        digest([u64::from(self.hash), self.revision.0, self.highest_other.0])
    }
}

/// The index of the slot that all keys with this hash use.
fn slot_index(hash: u32) -> usize {
    (hash % SLOTS) as usize
}

/// A hash of the numbers. 0 if the second number, a revision, is 0: then no key was deleted.
fn digest(numbers: [u64; 3]) -> u64 {
    if numbers[1] == 0 { 0 } else { xxh3_64(numbers.map(u64::to_le_bytes).as_flattened()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_deleted_key_of_a_slot_has_its_own_revision() {
        let mut deleted = DeletedKeys::default();
        assert!(deleted.is_empty() && deleted.digest() == 0);
        deleted.add(1 + SLOTS, Revision(5));
        assert_eq!([1, 1 + SLOTS, 2].map(|hash| deleted.latest(hash).0), [0, 5, 0]);
        deleted.add(1 + 2 * SLOTS, Revision(7));
        assert_eq!([1, 1 + SLOTS, 1 + 2 * SLOTS, 2].map(|hash| deleted.latest(hash).0), [5, 5, 7, 0]);
        deleted.add_all(Revision(9));
        assert_eq!([1, 2].map(|hash| deleted.latest(hash).0), [9, 9]);
    }

    #[test]
    fn a_decoded_copy_is_equal() {
        let mut deleted = DeletedKeys::default();
        deleted.add_all(Revision(3));
        for hash in [0, 1, 1 + SLOTS, 7] {
            deleted.add(hash, Revision(u64::from(hash) + 4));
            let copy = DeletedKeys::decode(&deleted.encode()).expect("it was encoded here");
            assert_eq!((copy.digest(), &copy), (deleted.digest(), &deleted));
        }
        assert!(deleted.is_within(Revision(1 + 4 + u64::from(SLOTS))));
        assert!(!deleted.is_within(Revision(4 + u64::from(SLOTS))));
        let twice = codec::encode(&(Revision(0), vec![deleted.slots[1], deleted.slots[1]]));
        assert_eq!(DeletedKeys::decode(&twice), Err(DecodeError));
    }
}
