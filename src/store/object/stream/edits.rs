//! Applies edits to the copy of a stream in another shard. The copy is a valid stream after each call,
//! because a snapshot can contain it.
//!
//! A block is only checked against its neighbours. The records of the groups depend on each other, so all
//! their edits must come in one call, and all records are checked then.

use super::block::Block;
use super::{Groups, Stream, StreamId};
use crate::object::edits::Edit;
use crate::object::packed::Element;
use crate::object::tree::Tree;

impl Stream {
    /// A copy with these edits. `None` if it is not valid.
    pub(crate) fn with_edits(&self, edits: &[Edit]) -> Option<Stream> {
        let (mut stream, mut records) = (self.clone(), None);
        for edit in edits {
            match edit {
                Edit::Element(key, Some(value)) => stream.put_block(Element { key, value })?,
                Edit::Element(key, None) => {
                    let id = StreamId::of_bytes((**key).try_into().ok()?);
                    stream.remove_blocks(id, id);
                }
                Edit::Record(key, value) => {
                    let records = records.get_or_insert_with(|| self.groups.tree().clone());
                    set_record(records, key, value.as_deref())?;
                }
                Edit::Totals(totals) => {
                    let last = stream.last_id_before(stream.blocks.len());
                    stream.totals =
                        (totals.len == stream.totals.len && last <= totals.last_id).then_some(*totals)?;
                }
                Edit::Insert(..) | Edit::Cut(..) | Edit::ExpiringField(..) => return None,
            }
        }
        if let Some(records) = records {
            stream.groups = Groups::of_tree(records)?;
        }
        Some(stream)
    }

    /// Adds a block. It replaces all that begin in its range of ids: if the stream was deleted and created
    /// again, the edits that remove the old blocks may only follow in a later call.
    fn put_block(&mut self, element: Element<'_>) -> Option<()> {
        let block = Block::read(element)?;
        let last = block.check()?;
        let at = self.remove_blocks(block.first(), last);
        (self.last_id_before(at) < block.first()).then_some(())?;
        self.blocks.insert(at, element);
        self.digest = self.digest.wrapping_add(block.digest());
        self.totals.len += block.len() as u64;
        self.totals.last_id = self.totals.last_id.max(last);
        Some(())
    }

    /// Removes the blocks that begin between two ids, which are included. Returns their position.
    fn remove_blocks(&mut self, from: StreamId, to: StreamId) -> usize {
        let at = self.blocks.find(&from.to_bytes()).0.at;
        while at < self.blocks.len() && self.block(at).first() <= to {
            self.totals.len -= self.block(at).len() as u64;
            self.replace_block(at, None);
        }
        at
    }

    /// The id of the last entry before the block at this position.
    fn last_id_before(&self, at: usize) -> StreamId {
        let entry = at.checked_sub(1).and_then(|at| self.block(at).entries().last());
        entry.map_or(StreamId::MIN, |entry| entry.id)
    }
}

/// Sets or removes a record. `None` if there is none to remove.
fn set_record(records: &mut Tree, key: &[u8], value: Option<&[u8]>) -> Option<()> {
    match (records.find(key), value) {
        ((place, Some(_)), Some(value)) => records.replace(place, Element { key, value }),
        ((place, None), Some(value)) => records.insert(place, Element { key, value }),
        ((place, Some(_)), None) => records.remove(place),
        ((_, None), None) => return None,
    }
    Some(())
}
