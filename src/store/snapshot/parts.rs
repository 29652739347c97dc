//! Writes and reads the parts in which keys move to another shard. They consist of blocks of a snapshot.

use std::mem;

use super::block::{Block, Content, DecodedReply, PartialCollection, Reader};
use crate::Document;
use crate::bytes::Bytes;
use crate::keys::entry::{EntryRef, Revision};
use crate::keys::key::{Key, KeyRef};
use crate::object::{Builder, Object, ObjectType};
use crate::rules::Rule;
use crate::shards::Arrival;
use crate::types::{ClusterTime, Database};
use crate::value::Value;
use crate::version::ClusterVersion;

/// Fills one part after the other.
#[derive(Debug)]
pub(crate) struct PartWriter {
    /// A part is full when it has this size.
    pub(crate) bytes_max: usize,
    strings: Block,
    collections: Block,
    pub(crate) replies: Block,
    /// Whether this part or an earlier one has something that needs [`Rule::JsonDocuments`].
    pub(crate) has_documents: bool,
    /// The size of what this part has besides its blocks.
    other_bytes: usize,
    /// A collection that continues in the next part, as it was when its first piece was written.
    collection: Option<PartialCollection>,
}

/// The content of a part.
pub(crate) enum Item {
    Key(Key, Object, Option<ClusterTime>, Revision),
    Reply(DecodedReply),
    /// Records of tokens.
    Tokens(Vec<u8>),
}

impl PartWriter {
    pub(crate) fn new(bytes_max: usize) -> PartWriter {
        PartWriter {
            bytes_max,
            strings: Block::of_strings(Database::default(), bytes_max),
            collections: Block::of_collections(Database::default(), bytes_max),
            replies: Block::of_replies(bytes_max),
            has_documents: false,
            other_bytes: 0,
            collection: None,
        }
    }

    /// Whether more can be added to this part.
    pub(crate) fn has_room(&self) -> bool {
        let bytes = self.strings.size() + self.collections.size() + self.replies.size() + self.other_bytes;
        bytes < self.bytes_max && !self.has_collection()
    }

    /// Whether a collection continues in the next part.
    pub(crate) fn has_collection(&self) -> bool {
        self.collection.is_some()
    }

    pub(crate) fn add_key(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>) {
        if let Some(value) = entry.string() {
            self.strings.add_string(key, value, entry);
        } else {
            self.has_documents |= entry.collection::<Document>().is_some();
            self.collection = Some(PartialCollection::new(key.to_key(), entry.to_entry(key)));
            self.continue_collection();
        }
    }

    /// Adds the next piece of the collection, if there is one.
    pub(crate) fn continue_collection(&mut self) {
        if let Some(collection) = &mut self.collection {
            self.collections.add_piece(collection);
            self.collection.take_if(|collection| collection.is_complete());
        }
    }

    /// Something else than a block takes room in this part.
    pub(crate) fn count(&mut self, bytes: usize) {
        self.other_bytes += bytes;
    }

    /// Ends this part.
    pub(crate) fn take_blocks(&mut self) -> Vec<Bytes> {
        let next = PartWriter {
            collection: self.collection.take(),
            has_documents: self.has_documents,
            ..PartWriter::new(self.bytes_max)
        };
        let PartWriter { strings, collections, replies, .. } = mem::replace(self, next);
        [strings, collections, replies].into_iter().filter_map(Block::finish).map(Bytes::from).collect()
    }
}

/// Whether a reply has a type that only the commands for JSON and search return.
pub(crate) fn is_from_documents(reply: &Value) -> bool {
    match reply {
        Value::Boolean(_) | Value::ByProtocol(_) => true,
        Value::Array(values)
        | Value::Map(values)
        | Value::Set(values)
        | Value::Pairs(values)
        | Value::PairedMap(values) => values.iter().any(is_from_documents),
        _ => false,
    }
}

/// Passes the content of a part to `take`. The pieces of a collection that is not complete are added to those
/// of the arrival, with their hash. `None` if the part is invalid, or `take` has returned that.
///
/// The sender can have a later cluster version than `version`. What that has added is invalid from its first
/// piece on, as it is for the nodes of an earlier release.
pub(crate) fn read_part(
    blocks: &[Bytes],
    version: ClusterVersion,
    (pieces, hash): (&mut Vec<Bytes>, &mut u64),
    mut take: impl FnMut(Item) -> Option<()>,
) -> Option<()> {
    let knows_documents = version.has(Rule::JsonDocuments);
    for block in blocks {
        match Content::of(block).ok()? {
            Content::Strings(_, mut reader) => {
                while !reader.is_empty() {
                    let (key, entry) = reader.string().ok()?;
                    let (expires_at, revision) = (entry.expires_at(), entry.revision());
                    take(Item::Key(key, entry.into_value(), expires_at, revision))?;
                }
            }
            Content::Collections(_, mut reader) => {
                while !reader.is_empty() {
                    let before = reader.rest();
                    let piece = reader.piece().ok()?;
                    (knows_documents || piece.object_type != ObjectType::Json).then_some(())?;
                    if piece.has_more {
                        let encoded = &before[..before.len() - reader.rest().len()];
                        *hash = Arrival::hash_with(*hash, encoded);
                        pieces.push(encoded.into());
                        continue;
                    }
                    *hash = 0;
                    let mut builder = Builder::new(piece.object_type);
                    for earlier in mem::take(pieces) {
                        let earlier = Reader::new(&earlier).piece().ok().filter(|it| it.key == piece.key)?;
                        earlier.packed.iter().try_for_each(|packed| builder.add(packed))?;
                    }
                    piece.packed.iter().try_for_each(|packed| builder.add(packed))?;
                    take(Item::Key(piece.key, builder.finish()?, piece.expires_at, piece.revision))?;
                }
            }
            Content::Replies(mut reader) => {
                while !reader.is_empty() {
                    let reply = reader.reply().ok()?;
                    (knows_documents || !reply.values.iter().any(is_from_documents)).then_some(())?;
                    take(Item::Reply(reply))?;
                }
            }
            Content::Tokens(_, records) => take(Item::Tokens(records.to_vec()))?,
            _ => return None,
        }
    }
    Some(())
}
