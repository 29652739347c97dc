//! The metadata of the etcd API in a snapshot of the store.
//!
//! Copying it takes little time: the keys share their memory with the store, and the number of leases and
//! changes is limited.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::change::Change;
use super::leases::{Lease, LeaseId};
use super::lost_changes::Losses;
use super::{EtcdKeys, KeyVersion};
use crate::bytes::Bytes;
use crate::hash_table::table::Table;
use crate::object::OrderedMap;
use crate::types::ClusterTime;

/// The content of a block.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Part {
    /// The first block: the revision of the store, and the first revision whose changes are known.
    Revisions(u64, u64),
    /// Leases.
    Leases(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<(LeaseId, Lease)>),
    /// Keys, in order.
    Keys(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<(Bytes, KeyVersion)>),
    /// Changes, in order.
    Changes(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Change>),
    /// The times of some revisions; only since cluster version 5.
    Times(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<(ClusterTime, u64)>),
    /// The last requested compaction, and the segments of the lost changes; only since cluster version 8.
    Losses(u64, #[serde(deserialize_with = "quorate_base::bounded::list")] Vec<(Bytes, Losses)>),
}

/// The metadata at the time of a snapshot. Leases and changes are removed when they have been written.
#[derive(Clone, Debug)]
pub(crate) struct EtcdSnapshot {
    /// The content of [`Part::Revisions`], until it was written.
    revisions: Option<(u64, u64)>,
    leases: Vec<(LeaseId, Lease)>,
    times: Vec<(ClusterTime, u64)>,
    /// [`Part::Losses`], until it was written.
    losses: Option<Part>,
    /// All keys with their encoded metadata.
    keys: OrderedMap,
    /// The position of the next key.
    next: usize,
    changes: VecDeque<Arc<Change>>,
}

/// Maximum number of leases or keys in a part.
const ELEMENTS_PER_PART: usize = 4_096;

impl EtcdSnapshot {
    /// The next part, which contains at most about `bytes_max` of keys or changes. `None` at the end.
    pub(crate) fn next_part(&mut self, bytes_max: usize) -> Option<Part> {
        if let Some((revision, compacted)) = self.revisions.take() {
            return Some(Part::Revisions(revision, compacted));
        }
        if !self.leases.is_empty() {
            // The order of leases does not matter, so take them from the end.
            let remaining = self.leases.len().saturating_sub(ELEMENTS_PER_PART);
            return Some(Part::Leases(self.leases.split_off(remaining)));
        }
        if !self.times.is_empty() {
            return Some(Part::Times(std::mem::take(&mut self.times)));
        }
        if self.losses.is_some() {
            return self.losses.take();
        }
        let start = self.next;
        if start < self.keys.len() {
            let (mut keys, mut bytes) = (Vec::new(), 0);
            for (key, version) in self.keys.range(start..start + ELEMENTS_PER_PART) {
                keys.push((key.into(), KeyVersion::decode(version)));
                bytes += key.len();
                if bytes >= bytes_max {
                    break;
                }
            }
            self.next += keys.len();
            return Some(Part::Keys(keys));
        }
        let (mut changes, mut bytes) = (Vec::new(), 0);
        while bytes < bytes_max
            && let Some(change) = self.changes.pop_front()
        {
            bytes += change.size();
            changes.push((*change).clone());
        }
        (!changes.is_empty()).then_some(Part::Changes(changes))
    }
}

impl EtcdKeys {
    /// The present metadata, for a snapshot.
    pub(crate) fn snapshot(&self) -> EtcdSnapshot {
        let losses = || Part::Losses(self.history.compacted_on_request(), self.history.lost().to_vec());
        EtcdSnapshot {
            revisions: Some((self.revision, self.history.compacted())),
            leases: self.leases.iter().collect(),
            times: self.history.times().iter().copied().collect(),
            losses: self.history.are_losses_replicated().then(losses),
            keys: self.keys.clone(),
            next: 0,
            changes: self.history.changes().clone(),
        }
    }

    /// Begins to load the metadata from a snapshot. `None` if `part` is not the first part.
    pub(crate) fn of_first(part: &Part) -> Option<EtcdKeys> {
        let Part::Revisions(revision, compacted) = part else { return None };
        let mut new = EtcdKeys::with_revision(*revision);
        new.history.set_compacted(*compacted);
        Some(new)
    }

    /// Adds another part of a snapshot. `None` if it is not valid at this position. The caller must compare
    /// the digest of the result with that in the snapshot.
    pub(crate) fn restore(&mut self, part: Part, entries: &mut Table) -> Option<()> {
        match part {
            Part::Revisions(..) => return None,
            Part::Leases(leases) => {
                leases.into_iter().for_each(|(id, lease)| self.leases.insert(id, lease));
            }
            Part::Keys(keys) => {
                for (key, version) in keys {
                    self.keys.insert(&key, &version.encode());
                    self.leased.extend(version.lease.map(|lease| (lease, key)));
                }
            }
            Part::Losses(requested, lost) => {
                self.history.replicate_losses(requested, lost.into_iter().collect());
            }
            Part::Times(times) => self.history.set_times(times),
            Part::Changes(changes) => {
                changes.into_iter().for_each(|change| self.restore_change(change, entries));
            }
        }
        Some(())
    }
}
