//! The numbers of subscribers of all nodes, as the log has them. Scripts count these, so all nodes and every
//! replay get the same result.
//!
//! Each node sends numbered [`Report`]s. A **series** of reports begins without subscribers, and replaces the
//! previous series of its node, such as that from before a restart.
//!
//! # Known limitations
//!
//! * Names beyond the memory limit are **unlisted**. Their subscribers count for every name that the node has
//!   not listed, until its next series. So the numbers are too high, but never too low.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_base::codec;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::{Bytes, ClusterTime};

/// The memory that counts for a name beside its bytes.
const NAME_BYTES: usize = 80;

/// What a client can subscribe to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Kind {
    /// The channel with a name.
    Channel,
    /// All channels whose names match a glob pattern, except shard channels.
    Pattern,
    /// The shard channel with a name.
    ShardChannel,
}

impl Kind {
    /// All kinds, in their order.
    pub const ALL: [Kind; 3] = [Kind::Channel, Kind::Pattern, Kind::ShardChannel];
}

/// The number of a node's subscribers of one channel or pattern.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Count<Name = Bytes> {
    /// The kind of the name.
    pub kind: Kind,
    /// The channel or pattern.
    pub name: Name,
    /// The present number, not a difference.
    pub subscribers: u32,
}

/// Removes counts from a queue until they have about this size in bytes, and returns them.
pub fn take_counts(queue: &mut VecDeque<Count<impl AsRef<[u8]>>>, bytes_max: usize) -> Vec<Count> {
    let (mut counts, mut bytes) = (Vec::new(), 0);
    while let Some(Count { kind, name, subscribers }) = queue.pop_front_if(|_| bytes <= bytes_max) {
        bytes += name.as_ref().len() + Bytes::OWN_BYTES;
        counts.push(Count { kind, name: name.as_ref().into(), subscribers });
    }
    counts
}

/// The numbers that have changed on a node since its previous report.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Report {
    /// The id of the node.
    pub node: u16,
    /// A random id of the series.
    pub series: u64,
    /// The position in the series, from 0.
    pub number: u64,
    /// The new numbers.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub counts: Vec<Count>,
}

/// The subscribers of all nodes.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Subscribers {
    nodes: BTreeMap<u16, NodeSubscribers>,
    /// When the reply to PUBLISH has last depended on these numbers. A node whose report is late learns from
    /// this whether its subscribers were missed.
    pub counted_at: Option<ClusterTime>,
}

/// The subscribers of one node.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct NodeSubscribers {
    series: Series,
    /// By [`Kind`]. No number is 0.
    listed: [BTreeMap<Arc<[u8]>, u32>; 3],
    /// The counted memory of `listed`, in bytes.
    pub(crate) bytes: usize,
    /// The sum of the hashes of the elements of `listed`.
    digest: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Series {
    id: u64,
    next_report: u64,
    /// See [`NodeSubscribers::counted_before`].
    counted_before: Option<ClusterTime>,
    /// See [`NodeSubscribers::unlisted`].
    unlisted: [u32; 3],
}

impl Subscribers {
    /// The nodes that have reported, with their ids.
    pub fn nodes(&self) -> impl Iterator<Item = (u16, &NodeSubscribers)> {
        self.nodes.iter().map(|(id, node)| (*id, node))
    }

    /// The subscribers of a node, if it has reported.
    pub fn of_node(&self, node: u16) -> Option<&NodeSubscribers> {
        self.nodes.get(&node)
    }

    /// The number of subscribers of a channel on all nodes, without those of patterns.
    pub fn count(&self, kind: Kind, name: &[u8]) -> i64 {
        let count = |node: &NodeSubscribers| {
            node.listed[kind as usize].get(name).copied().unwrap_or(node.unlisted(kind))
        };
        self.nodes.values().map(count).map(i64::from).sum()
    }

    /// The approximate memory, in bytes.
    pub fn memory(&self) -> usize {
        self.nodes.values().map(|node| node.bytes).sum()
    }

    /// Applies a report, unless it is repeated. The names of its node may use `bytes_max`. Returns `false`
    /// and changes nothing if the earlier reports of its series are missing.
    pub fn apply(&mut self, report: &Report, bytes_max: usize) -> bool {
        if report.number == 0 && self.of_node(report.node).is_none_or(|node| node.series.id != report.series)
        {
            let series = Series { id: report.series, ..Series::default() };
            self.nodes.insert(report.node, NodeSubscribers { series, ..NodeSubscribers::default() });
        }
        let Some(node) = self.nodes.get_mut(&report.node).filter(|node| node.series.id == report.series)
        else {
            return false;
        };
        if report.number == node.series.next_report {
            node.series.next_report = report.number.saturating_add(1);
            node.series.counted_before = self.counted_at;
            // The names without subscribers make room for the others.
            let ended = report.counts.iter().filter(|count| count.subscribers == 0);
            let others = report.counts.iter().filter(|count| count.subscribers > 0);
            ended.chain(others).for_each(|count| node.set(count, bytes_max));
        }
        report.number < node.series.next_report
    }

    /// Removes the subscribers of a node, unless it has begun another series.
    pub fn forget(&mut self, node: u16, series: u64) {
        self.nodes.retain(|id, it| (*id, it.series.id) != (node, series));
    }

    /// A digest of the state; 0 if it was never changed.
    pub(crate) fn digest(&self) -> u64 {
        let nodes = self.nodes().map(|(id, node)| {
            let [channels, patterns, sharded] = node.series.unlisted.map(u64::from);
            let numbers = [
                id.into(),
                node.series.id,
                node.series.next_report,
                node.series.counted_before.map_or(0, |time| time.0),
                channels,
                patterns,
                sharded,
                node.digest,
            ];
            xxh3_64(numbers.map(u64::to_le_bytes).as_flattened())
        });
        nodes.fold(self.counted_at.map_or(0, |time| xxh3_64(&time.0.to_le_bytes())), u64::wrapping_add)
    }

    /// The present state for a snapshot. It shares the names.
    pub(crate) fn snapshot(&self) -> SubscribersSnapshot {
        let nodes = self.nodes().map(|(id, node)| {
            let counts = Kind::ALL.into_iter().zip(&node.listed).flat_map(|(kind, names)| {
                names.iter().map(move |(name, count)| Count {
                    kind,
                    name: Arc::clone(name),
                    subscribers: *count,
                })
            });
            UnsavedNode { id, series: node.series, counts: counts.collect() }
        });
        SubscribersSnapshot { counted_at: self.counted_at, nodes: nodes.collect() }
    }

    /// Adds a part of a snapshot.
    pub(crate) fn restore(&mut self, part: &[u8]) -> Result<(), codec::DecodeError> {
        match codec::decode(part)? {
            SavedPart::CountedAt(time) => self.counted_at = Some(time),
            SavedPart::Node(id, series, counts) => {
                let node = self.nodes.entry(id).or_default();
                node.series = series;
                counts.iter().for_each(|count| node.set(count, usize::MAX));
            }
        }
        Ok(())
    }
}

impl NodeSubscribers {
    /// The id of the series of its reports.
    pub fn series(&self) -> u64 {
        self.series.id
    }

    /// [`Subscribers::counted_at`] when its latest report took effect. Repeating the report does not change
    /// it.
    pub fn counted_before(&self) -> Option<ClusterTime> {
        self.series.counted_before
    }

    /// Whether the node has no subscribers.
    pub fn is_empty(&self) -> bool {
        self.bytes == 0 && !self.has_unlisted()
    }

    /// The channels or patterns in order, with the numbers of their subscribers.
    pub fn listed(&self, kind: Kind) -> impl Iterator<Item = (&[u8], u32)> {
        self.listed[kind as usize].iter().map(|(name, count)| (&**name, *count))
    }

    /// An upper bound for the subscribers of any one unlisted channel, or of all unlisted patterns together.
    pub fn unlisted(&self, kind: Kind) -> u32 {
        self.series.unlisted[kind as usize]
    }

    /// Whether there was no room for a name of this series.
    pub fn has_unlisted(&self) -> bool {
        self.series.unlisted != [0; 3]
    }

    fn set(&mut self, &Count { kind, ref name, subscribers }: &Count, bytes_max: usize) {
        let hash = |count: u32| xxh3_64_with_seed(name, u64::from(count) << 2 | kind as u64);
        let (names, bytes) = (&mut self.listed[kind as usize], name.len() + NAME_BYTES);
        let previous = names.remove(&**name);
        if let Some(count) = previous {
            (self.bytes, self.digest) = (self.bytes - bytes, self.digest.wrapping_sub(hash(count)));
        }
        if previous.is_none() && self.bytes + bytes > bytes_max {
            let unlisted = &mut self.series.unlisted[kind as usize];
            *unlisted = match kind {
                Kind::Pattern => unlisted.saturating_add(subscribers),
                Kind::Channel | Kind::ShardChannel => subscribers.max(*unlisted),
            };
        } else if subscribers > 0 {
            names.insert(Arc::from(&**name), subscribers);
            (self.bytes, self.digest) = (self.bytes + bytes, self.digest.wrapping_add(hash(subscribers)));
        }
    }
}

/// The subscribers that a snapshot in progress has yet to save.
#[derive(Clone, Debug)]
pub(crate) struct SubscribersSnapshot {
    counted_at: Option<ClusterTime>,
    nodes: Vec<UnsavedNode>,
}

#[derive(Clone, Debug)]
struct UnsavedNode {
    id: u16,
    series: Series,
    counts: VecDeque<Count<Arc<[u8]>>>,
}

/// The content of a block. A node can have several.
#[derive(Serialize, Deserialize)]
enum SavedPart {
    CountedAt(ClusterTime),
    Node(u16, Series, #[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Count>),
}

impl SubscribersSnapshot {
    /// Encodes the next part, with about this size in bytes. `None` after the last one.
    pub(crate) fn next_part(&mut self, bytes: usize) -> Option<Vec<u8>> {
        if let Some(time) = self.counted_at.take() {
            return Some(codec::encode(&SavedPart::CountedAt(time)));
        }
        let node = self.nodes.last_mut()?;
        let part = SavedPart::Node(node.id, node.series, take_counts(&mut node.counts, bytes));
        self.nodes.pop_if(|node| node.counts.is_empty());
        Some(codec::encode(&part))
    }
}
