//! Leases, which end when they are not renewed in time.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::types::ClusterTime;

/// The id of a lease. Never 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct LeaseId(pub i64);

/// A lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lease {
    /// How long it lasts after it was granted or renewed, in seconds.
    pub seconds: u64,
    /// When it ends, unless it is renewed.
    pub expires_at: ClusterTime,
}

impl Lease {
    /// When it ends if it was granted or renewed at `time`.
    pub(super) fn end_after(self, time: ClusterTime) -> ClusterTime {
        ClusterTime(time.0.saturating_add(self.seconds.saturating_mul(1_000)))
    }
}

/// All leases.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    leases: BTreeMap<LeaseId, Lease>,
    /// The leases in the order in which they end.
    expirations: BTreeSet<(ClusterTime, LeaseId)>,
    /// The sum of the digests of all leases.
    digest: u64,
}

impl Leases {
    /// The lease with this id.
    pub fn get(&self, id: LeaseId) -> Option<Lease> {
        self.leases.get(&id).copied()
    }

    /// All leases, in the order in which they end.
    pub fn ids(&self) -> impl ExactSizeIterator<Item = LeaseId> {
        self.expirations.iter().map(|(_, id)| *id)
    }

    /// The lease that ends first.
    pub(crate) fn first(&self) -> Option<(ClusterTime, LeaseId)> {
        self.expirations.first().copied()
    }

    /// The leases whose time has passed, in the order in which they end.
    pub(super) fn ended(&self, now: ClusterTime) -> impl Iterator<Item = (ClusterTime, LeaseId)> {
        self.expirations.iter().copied().take_while(move |(end, _)| *end <= now)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LeaseId, Lease)> {
        self.leases.iter().map(|(id, lease)| (*id, *lease))
    }

    /// Creates a lease, or starts its time again. It ends `seconds` after `start`.
    pub(super) fn renew(&mut self, id: LeaseId, seconds: u64, start: ClusterTime) {
        let mut lease = Lease { seconds, expires_at: start };
        lease.expires_at = lease.end_after(start);
        self.insert(id, lease);
    }

    /// Adds a lease, or replaces the lease with the same id.
    pub(super) fn insert(&mut self, id: LeaseId, lease: Lease) {
        self.remove(id);
        self.leases.insert(id, lease);
        self.expirations.insert((lease.expires_at, id));
        self.digest = self.digest.wrapping_add(digest(id, lease));
    }

    /// Removes a lease, if it exists.
    pub(super) fn remove(&mut self, id: LeaseId) {
        if let Some(lease) = self.leases.remove(&id) {
            self.expirations.remove(&(lease.expires_at, id));
            self.digest = self.digest.wrapping_sub(digest(id, lease));
        }
    }

    /// The sum of the digests of all leases.
    pub(super) fn digest(&self) -> u64 {
        self.digest
    }
}

/// The digest of one lease.
fn digest(id: LeaseId, lease: Lease) -> u64 {
    let numbers = [id.0.cast_unsigned(), lease.seconds, lease.expires_at.0].map(u64::to_le_bytes);
    xxh3_64(numbers.as_flattened())
}
