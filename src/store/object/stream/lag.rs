//! How many entries of a stream a consumer group has read, and how many it has not.
//!
//! The number of entries up to an id is known as long as none was deleted in between. The rules are those of
//! Redis, so that XINFO returns the same.

use super::{Group, Stream, StreamId, Totals};
use crate::Rule;
use crate::version::{ClusterVersion, SupportedVersions};

/// What is known about the entries of a stream.
#[derive(Clone, Copy, Debug)]
pub struct EntryCounter {
    totals: Totals,
    /// The id of the first entry; 0-0 if there is none.
    first_id: StreamId,
    /// Without [`Rule::Redis8GroupCounters`], the count is wrong after unread entries were trimmed.
    version: ClusterVersion,
}

impl Stream {
    /// A copy of what is needed to calculate the lag of groups. It does not borrow the stream, so it can be
    /// used while a group is changed.
    pub fn counter(&self) -> EntryCounter {
        EntryCounter {
            totals: self.totals,
            first_id: self.first_id().unwrap_or_default(),
            version: SupportedVersions::default().latest,
        }
    }
}

impl EntryCounter {
    /// The counter with the rules of this cluster version.
    #[must_use]
    pub fn in_version(self, version: ClusterVersion) -> EntryCounter {
        EntryCounter { version, ..self }
    }

    /// Whether an entry with this id or a higher one was deleted from the middle of the stream.
    fn has_deleted_from(&self, id: StreamId) -> bool {
        let Totals { max_deleted_id, .. } = self.totals;
        let id = if self.version.has(Rule::Redis8GroupCounters) { id } else { id.max(self.first_id) };
        max_deleted_id != StreamId::MIN && max_deleted_id >= id && self.totals.len > 0
    }

    /// The number of entries that were ever added up to this id. `None` if it is unknown.
    pub fn count_to(&self, id: StreamId) -> Option<u64> {
        let Totals { len, last_id, max_deleted_id, added } = self.totals;
        if added == 0 {
            return Some(0);
        }
        if len == 0 && id <= last_id {
            return Some(added);
        }
        if id > last_id
            || self.version.has(Rule::Redis8GroupCounters) && id != StreamId::MIN && id < max_deleted_id
        {
            return None;
        }
        if id == last_id {
            return Some(added);
        }
        let has_all = max_deleted_id == StreamId::MIN || max_deleted_id < self.first_id;
        if !has_all || id > self.first_id {
            return None;
        }
        Some(added - len + u64::from(id == self.first_id))
    }

    /// Records that a group has read an entry with a higher id than all before.
    pub fn advance(&self, group: &mut Group, id: StreamId) {
        let has_missed_none = match self.version.has(Rule::Redis8GroupCounters) {
            false => !self.has_deleted_from(id),
            true => group.last_id >= self.first_id && !self.has_deleted_from(group.last_id),
        };
        group.entries_read = match group.entries_read {
            Some(read) if has_missed_none => Some(read + 1),
            read if self.totals.added == 0 => read,
            _ => self.count_to(id),
        };
        group.last_id = id;
    }

    /// The number of entries that a group has not read yet. `None` if it is unknown. Can be negative if a
    /// client has set the number of read entries.
    pub fn lag(&self, group: &Group) -> Option<i64> {
        if self.totals.added == 0 {
            return Some(0);
        }
        let is_before_all = group.last_id.max(self.totals.max_deleted_id) < self.first_id;
        if self.version.has(Rule::Redis8GroupCounters) && (self.totals.len == 0 || is_before_all) {
            return Some(self.totals.len.cast_signed());
        }
        let read = match group.entries_read {
            Some(read) if !self.has_deleted_from(group.last_id) => Some(read),
            _ => self.count_to(group.last_id),
        };
        read.map(|read| self.totals.added.wrapping_sub(read).cast_signed())
    }
}
