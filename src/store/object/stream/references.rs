//! Deletes entries with regard to the consumer groups that still refer to them.

use super::{Excess, Stream, StreamId};

/// What the deletion of an entry does about consumer groups.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum References {
    /// The entry remains pending (`KEEPREF`).
    #[default]
    Keep,
    /// The entry is no longer pending in any group (`DELREF`).
    Delete,
    /// The entry is only deleted if all groups have read and acknowledged it (`ACKED`).
    Respect,
}

impl Stream {
    /// Applies a policy to an entry that is about to be deleted. Returns whether it may be deleted.
    pub fn release_references(&mut self, id: StreamId, references: References) -> bool {
        let groups = &self.groups;
        match references {
            References::Keep => true,
            References::Respect => {
                groups.iter().all(|(_, it)| id <= it.last_id && !groups.is_pending(&it, id))
            }
            References::Delete => {
                let holders = groups.iter().filter(|(_, group)| groups.is_pending(group, id));
                for name in holders.map(|(name, _)| name.to_vec()).collect::<Vec<_>>() {
                    self.change_group(&name, |group| group.acknowledge(id));
                }
                true
            }
        }
    }

    /// Like an exact [`Stream::trim`], but applies a policy to each entry. Returns the numbers of removed
    /// and of visited entries.
    pub fn trim_each(&mut self, excess: Excess, count_max: usize, references: References) -> (usize, usize) {
        // With `ACKED`, no entry can be deleted that some group has not read.
        let all_read = self.groups.iter().map(|(_, group)| group.last_id).min();
        let end = all_read.filter(|_| references == References::Respect).unwrap_or(StreamId::MAX);
        let is_excess = |id: StreamId, len: usize| match excess {
            Excess::Beyond(len_max) => len > len_max,
            Excess::Below(first) => id < first,
        };
        let (mut at, mut count, mut visited) = (0, 0, 0);
        while at < self.blocks.len() && self.block(at).first() <= end {
            let ids: Vec<StreamId> = self.block(at).entries().map(|entry| entry.id).collect();
            let is_whole = is_excess(self.block(at).last(), self.len() + 1 - ids.len());
            if count + ids.len() > count_max {
                break;
            }
            let mut removed = Vec::new();
            for id in &ids {
                if !is_excess(*id, self.len() - removed.len()) {
                    break;
                }
                visited += 1;
                if self.release_references(*id, references) {
                    removed.push(*id);
                }
            }
            count += self.remove_from_block(at, |id| removed.binary_search(&id).is_ok());
            at += usize::from(removed.len() < ids.len());
            if !is_whole {
                break;
            }
        }
        (count, visited)
    }
}
