//! The keys that FLUSHDB or FLUSHALL has deleted in a transaction or a script, until that has succeeded.

use std::collections::BTreeSet;
use std::mem;

use super::Keyspace;
use crate::expiry::expirations::Expirations;
use crate::expiry::hash_ends::HashEnds;
use crate::hash_table::table::Table;
use crate::memory::sizes::Sizes;
use crate::{ClusterTime, Key};

/// All entries of a keyspace, with its indexes and sums.
#[derive(Clone, Debug, Default)]
pub(super) struct Flushed {
    entries: Table,
    expirations: Expirations,
    field_expirations: BTreeSet<(ClusterTime, Key)>,
    hash_ends: HashEnds,
    unhashed: BTreeSet<Key>,
    digest: u64,
    sizes: Sizes,
}

impl Keyspace {
    /// Removes all entries, and keeps them for [`Keyspace::undo_flush`]. After an earlier flush of the same
    /// attempt, they are all new, and need not be kept.
    pub(super) fn set_entries_aside(&mut self) {
        if self.flushed.is_none() {
            self.old_entries.note_flush(self.counted_bytes());
            let mut flushed = Box::default();
            self.exchange_entries(&mut flushed);
            self.flushed = Some(flushed);
        }
    }

    /// Replaces the present entries by those that were set aside, if there are any.
    pub(crate) fn undo_flush(&mut self) {
        let Some(mut flushed) = self.flushed.take() else { return };
        self.discard_entries();
        self.exchange_entries(&mut flushed);
        self.extension.iter_mut().for_each(|extension| extension.forget_changes());
    }

    /// Frees the entries that were set aside, unless a snapshot in progress needs them.
    pub(super) fn complete_flush(&mut self) {
        let Some(mut flushed) = self.flushed.take() else { return };
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.save_all(&mut flushed.entries, flushed.sizes.real);
        }
        self.garbage.add_table(flushed.entries);
        self.garbage.add_expirations(flushed.expirations);
        self.garbage.add_expirations(flushed.field_expirations.into());
    }

    fn exchange_entries(&mut self, other: &mut Flushed) {
        mem::swap(&mut self.entries, &mut other.entries);
        mem::swap(&mut self.expirations, &mut other.expirations);
        mem::swap(&mut self.field_expirations, &mut other.field_expirations);
        mem::swap(&mut self.hash_ends, &mut other.hash_ends);
        mem::swap(&mut self.unhashed, &mut other.unhashed);
        mem::swap(&mut self.digest, &mut other.digest);
        mem::swap(&mut self.sizes, &mut other.sizes);
    }
}
