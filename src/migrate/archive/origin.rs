//! Decides whether a node belongs to the cluster from which an archive was copied.
//!
//! The cluster id in the files does not show that: it is the same after all nodes were emptied and
//! bootstrapped again. The [`UniqueId`](quorate_store::UniqueId) does. An archive from before cluster version
//! 7 has none. Then the node must have had the same term and timestamp at the last archived write.

use std::io;

use quorate_base::identity::ClusterId;
use quorate_client::Client;
use quorate_commands::Update;
use quorate_raft::Position;
use quorate_store::ClusterTime;

use super::directory::Archive;
use super::format::Record;
use super::records::Records;
use super::source;

/// What an archive says about its cluster.
#[derive(Clone, Copy, Debug)]
pub(super) enum Origin {
    /// The archive has no data yet.
    Empty,
    /// The last write or base backup, and the cluster time at it.
    Written(Position, ClusterTime),
    Identified(ClusterId),
}

/// The cluster of a node, compared with that of an archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Relation {
    Same,
    Other,
    /// The node has deleted what could be compared.
    Unknown,
}

impl Relation {
    fn of(is_same: bool) -> Relation {
        if is_same { Relation::Same } else { Relation::Other }
    }
}

impl Origin {
    /// Without an id in the headers, this reads the entries after the newest base backup.
    pub(super) fn of(archive: &Archive) -> Origin {
        if let Some(id) = archive.unique_id() {
            return Origin::Identified(id);
        }
        let mut origin = Origin::Empty;
        archive.bases.iter().for_each(|index| origin.add_base(archive, *index));
        // Gaps and damage are reported by `quorate archive verify`.
        Records::new(archive, origin.last_index() + 1).flatten().for_each(|it| origin.add_record(&it));
        origin
    }

    pub(super) fn unique_id(self) -> Option<ClusterId> {
        if let Origin::Identified(id) = self { Some(id) } else { None }
    }

    /// The position that a comparison needs; 0 if it needs none.
    pub(super) fn last_index(self) -> u64 {
        if let Origin::Written(last, _) = self { last.index.0 } else { 0 }
    }

    /// Takes a base backup into account, unless it is damaged.
    pub(super) fn add_base(&mut self, archive: &Archive, index: u64) {
        if self.unique_id().is_none()
            && index > self.last_index()
            && let Ok(mut base) = archive.base(index)
            && let Some(clock) = base.read_header().ok().and_then(|header| header.clock())
        {
            *self = Origin::Written(base.last(), clock);
        }
    }

    /// Takes the next entries into account.
    pub(super) fn add_record(&mut self, record: &Record) {
        let mut entries = record.entries();
        while self.unique_id().is_none()
            && let Some(entry) = entries.next()
        {
            let Ok(update) = Update::decode(entry.bytes) else { continue };
            if let Some(unique) = quorate_commands::identified(&update) {
                *self = Origin::Identified(unique.id);
            } else if entry.position.index.0 > self.last_index() {
                *self = Origin::Written(entry.position, update.stamp);
            }
        }
    }

    /// Compares with a node that has applied all committed entries, the last of which is `applied`.
    pub(super) fn compare(self, client: &mut Client, applied: u64) -> io::Result<Relation> {
        let unique = source::unique_id(client)?;
        Ok(match self {
            Origin::Empty => Relation::Same,
            Origin::Identified(id) => Relation::of(unique.is_some_and(|unique| unique.id == id)),
            // The archive would contain the entry with this id.
            Origin::Written(last, _) if unique.is_some_and(|it| it.after < last.index.0) => Relation::Other,
            Origin::Written(last, _) if applied < last.index.0 => Relation::Other,
            Origin::Written(last, clock) => compare_history(client, last, clock)?,
        })
    }
}

/// Checks that the node's log has the position `last`, and that the last write up to it has this timestamp.
fn compare_history(client: &mut Client, last: Position, clock: ClusterTime) -> io::Result<Relation> {
    for index in (1..=last.index.0).rev() {
        let Some(found) = source::entries(client, index)? else { break };
        let Some(entry) = found.record.entries().next() else { break };
        if index == last.index.0 && entry.position != last {
            return Ok(Relation::Other);
        }
        if let Ok(update) = Update::decode(entry.bytes) {
            return Ok(Relation::of(update.stamp == clock));
        }
    }
    Ok(source::clock_of_snapshot(client, last)?
        .map_or(Relation::Unknown, |found| Relation::of(found == clock)))
}
