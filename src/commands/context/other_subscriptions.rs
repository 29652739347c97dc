//! How many subscribers the other nodes have for each channel, for the replies of a single server.

use std::collections::BTreeMap;

use quorate_raft::NodeId;
use smallvec::SmallVec;

use super::subscriptions::{Kind, SUBSCRIPTION_BYTES};

/// The nodes that have subscribers of one channel or pattern, with their number.
type Counts = SmallVec<[(NodeId, u32); 2]>;

/// What the other nodes have reported.
#[derive(Debug, Default)]
pub(super) struct OtherSubscriptions {
    /// By [`Kind`].
    counts: [BTreeMap<Box<[u8]>, Counts>; 3],
    /// The approximate size of `counts`, in bytes.
    pub(super) bytes: usize,
}

impl OtherSubscriptions {
    /// Records the number of a node's subscribers.
    pub(super) fn set(&mut self, node: NodeId, kind: Kind, name: &[u8], count: u32) {
        let names = &mut self.counts[kind as usize];
        if let Some(counts) = names.get_mut(name) {
            counts.retain(|(other, _)| *other != node);
            counts.extend((count > 0).then_some((node, count)));
            if counts.is_empty() {
                names.remove(name);
                self.bytes -= name.len() + SUBSCRIPTION_BYTES;
            }
        } else if count > 0 {
            names.insert(name.into(), Counts::from_slice(&[(node, count)]));
            self.bytes += name.len() + SUBSCRIPTION_BYTES;
        }
    }

    /// Removes all that a node has reported.
    pub(super) fn forget(&mut self, node: NodeId) {
        for names in &mut self.counts {
            names.retain(|name, counts| {
                counts.retain(|(other, _)| *other != node);
                self.bytes -= if counts.is_empty() { name.len() + SUBSCRIPTION_BYTES } else { 0 };
                !counts.is_empty()
            });
        }
    }

    pub(super) fn contains(&self, kind: Kind, name: &[u8]) -> bool {
        self.counts[kind as usize].contains_key(name)
    }

    /// The subscribers of a channel or pattern on all other nodes.
    pub(super) fn count(&self, kind: Kind, name: &[u8]) -> usize {
        self.counts[kind as usize].get(name).map_or(0, sum)
    }

    /// All channels or patterns with the number of their subscribers.
    pub(super) fn all(&self, kind: Kind) -> impl ExactSizeIterator<Item = (&[u8], usize)> {
        self.counts[kind as usize].iter().map(|(name, counts)| (&**name, sum(counts)))
    }
}

fn sum(counts: &Counts) -> usize {
    counts.iter().fold(0, |sum, (_, count)| sum.saturating_add(*count as usize))
}
