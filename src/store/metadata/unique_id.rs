//! The random id of a cluster.
//!
//! The id in messages and files is a hash of the settings, because the founders need it before they have met.
//! So it is the same after all nodes were emptied and bootstrapped again. This one is not.

use quorate_base::identity::ClusterId;

/// The id that a leader has drawn for its cluster; see [`Rule::UniqueIds`](crate::Rule::UniqueIds).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UniqueId {
    /// A random number other than 0.
    pub id: ClusterId,
    /// The index of the leader's last log entry at that time.
    pub after: u64,
}

impl UniqueId {
    /// Both numbers in little-endian order, for log entries, snapshots and replies.
    pub fn encode(self) -> Vec<u8> {
        [self.id.0, self.after].map(u64::to_le_bytes).concat()
    }

    /// `None` if the length is wrong.
    pub fn decode(bytes: &[u8]) -> Option<UniqueId> {
        let ([id, after], []) = bytes.as_chunks() else { return None };
        Some(UniqueId { id: ClusterId(u64::from_le_bytes(*id)), after: u64::from_le_bytes(*after) })
    }
}
