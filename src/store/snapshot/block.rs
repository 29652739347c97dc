//! Encodes and decodes the blocks of a snapshot. `mod.rs` describes the format.

use std::ops::ControlFlow;

use quorate_base::bounded;
use quorate_base::codec::{self, DecodeError};
use quorate_base::limits::LIST_DEPTH_MAX;

use crate::clients::blocked::BlockedClients;
use crate::clients::session::Placement;
use crate::clients::subscribers::SubscribersSnapshot;
use crate::keys::entry::{Entry, EntryRef, Revision};
use crate::keys::extension::ExtensionSnapshot;
use crate::keys::key::{Key, KeyRef};
use crate::keys::keyspace::indexes::IndexState;
use crate::metadata::archive_state::ArchiveState;
use crate::metadata::backup_state::BackupState;
use crate::metadata::scripts::Scripts;
use crate::metadata::settings::Settings;
use crate::metadata::unique_id::UniqueId;
use crate::metadata::users::Users;
use crate::object::{ObjectType, Removed, Score};
use crate::shards::{Recovery, RelayPositions, Shard, Versions};
use crate::transactions::deleted::DeletedKeys;
use crate::transactions::old_parts::OldParts;
use crate::transactions::recent_deletions::RecentDeletions;
use crate::types::{ClientId, ClusterTime, Database, ScriptTime, Token, WallOffset};
use crate::value::Value;
use crate::version::ClusterVersion;

// The first byte of a block: what the block contains.
const KIND_HEADER: u8 = 1;
const KIND_STRINGS: u8 = 2;
const KIND_REPLIES: u8 = 3;
const KIND_USERS: u8 = 4;
const KIND_VERSION: u8 = 5;
const KIND_COLLECTIONS: u8 = 6;
const KIND_DATABASE: u8 = 7;
const KIND_SETTINGS: u8 = 8;
const KIND_BLOCKED: u8 = 9;
const KIND_EXTENSION: u8 = 10;
const KIND_DELETED: u8 = 11;
const KIND_SCRIPTS: u8 = 12;
const KIND_SHARD: u8 = 13;
const KIND_PIECE: u8 = 14;
const KIND_SHARING: u8 = 15;
const KIND_UNIQUE_ID: u8 = 16;
const KIND_TOKENS: u8 = 20;
const KIND_RECENT_DELETIONS: u8 = 21;
const KIND_ARCHIVE: u8 = 22;
const KIND_SHARD_ADDITIONS: u8 = 23;
pub(crate) const KIND_ANNEX: u8 = 24;
const KIND_SUBSCRIBERS: u8 = 25;
const KIND_BACKUPS: u8 = 26;
const KIND_SCRIPT_TIME: u8 = 27;
const KIND_INDEX: u8 = 30;

// The first byte of a value in a stored reply: its type.
const VALUE_OKAY: u8 = 0;
const VALUE_NIL: u8 = 1;
const VALUE_INTEGER: u8 = 2;
const VALUE_BYTES: u8 = 3;
const VALUE_TEXT: u8 = 4;
const VALUE_ERROR: u8 = 5;
const VALUE_ARRAY: u8 = 6;
const VALUE_MAP: u8 = 7;
const VALUE_SET: u8 = 8;
const VALUE_PAIRS: u8 = 9;
const VALUE_DOUBLE: u8 = 10;
const VALUE_NIL_ARRAY: u8 = 11;
const VALUE_PAIRED_MAP: u8 = 12;
const VALUE_FALSE: u8 = 13;
const VALUE_TRUE: u8 = 14;
const VALUE_BY_PROTOCOL: u8 = 15;

/// The size of the fixed fields of a string: two lengths, the revision and the expiry time.
const KEY_NUMBERS_BYTES: usize = 24;

/// This bit is set in the type of a collection if the next record contains more elements of it.
const HAS_MORE: u8 = 1 << 7;

/// This bit is set in the sequence number of a reply if its placement follows.
const HAS_PLACEMENT: u64 = 1 << 63;

/// Maximum capacity that is allocated for a block in advance, in bytes.
const INITIAL_CAPACITY_MAX: usize = 1 << 20;

/// The header of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    /// The number of keys.
    pub(crate) keys: u64,
    /// The number of stored replies.
    pub(crate) replies: u64,
    /// The timestamp of the last log entry.
    pub(crate) clock: ClusterTime,
    pub(crate) revision: Revision,
    /// The digest of the whole store.
    pub(crate) digest: u64,
    pub(crate) wall_offset: WallOffset,
}

impl Header {
    /// Encodes the header as a block. A zero wall-clock offset is omitted, for compatibility with old
    /// snapshots.
    pub(crate) fn encode(self) -> Vec<u8> {
        let Header { keys, replies, clock, revision, digest, wall_offset } = self;
        let mut block = vec![KIND_HEADER];
        block.extend([keys, replies, clock.0, revision.0, digest].map(u64::to_le_bytes).as_flattened());
        if wall_offset != WallOffset::default() {
            block.extend(wall_offset.to_bits().to_le_bytes());
        }
        block
    }
}

/// A block that is being written.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    bytes: Vec<u8>,
    /// The size of the block's type and database, which precede the first element.
    head_bytes: usize,
    /// The block is complete when it has this size, in bytes.
    block_bytes: usize,
}

impl Block {
    /// An empty block for keys with strings. It is complete when it has `block_bytes`.
    pub(crate) fn of_strings(database: Database, block_bytes: usize) -> Block {
        Block::of_keys(database, KIND_STRINGS, block_bytes)
    }

    /// An empty block for keys with collections. It is complete when it has `block_bytes`.
    pub(crate) fn of_collections(database: Database, block_bytes: usize) -> Block {
        Block::of_keys(database, KIND_COLLECTIONS, block_bytes)
    }

    /// An empty block for keys of this database. Only databases other than the first are named, for
    /// compatibility with old snapshots.
    fn of_keys(database: Database, kind: u8, block_bytes: usize) -> Block {
        match database.number() {
            0 => Block::new(&[kind], block_bytes),
            number => Block::new(&[KIND_DATABASE, number, kind], block_bytes),
        }
    }

    /// An empty block for stored replies. It is complete when it has `block_bytes`.
    pub(crate) fn of_replies(block_bytes: usize) -> Block {
        Block::new(&[KIND_REPLIES], block_bytes)
    }

    /// A block with records of tokens, of which the last one was added at this time.
    pub(crate) fn of_tokens(time: ClusterTime, records: &[u8]) -> Vec<u8> {
        [&[KIND_TOKENS], &time.0.to_le_bytes()[..], records].concat()
    }

    /// The first block: the version of the cluster. `None` in the first version, for compatibility with old
    /// snapshots. This block never changes, so that every release can read it.
    pub(crate) fn of_version(version: ClusterVersion) -> Option<Vec<u8>> {
        let [low, high] = version.0.to_le_bytes();
        (version != ClusterVersion::default()).then(|| vec![KIND_VERSION, low, high])
    }

    /// Encodes the random id of the cluster as one block.
    pub(crate) fn of_unique_id(id: UniqueId) -> Vec<u8> {
        [vec![KIND_UNIQUE_ID], id.encode()].concat()
    }

    /// Encodes the reports about the archive as one block.
    pub(crate) fn of_archive(state: ArchiveState) -> Vec<u8> {
        [vec![KIND_ARCHIVE], state.encode()].concat()
    }

    /// Encodes the reports about backups as one block. `None` if there are none.
    pub(crate) fn of_backups(state: BackupState) -> Option<Vec<u8>> {
        (state != BackupState::default()).then(|| codec::encode(&(KIND_BACKUPS, state)))
    }

    /// Encodes the settings of the cluster as one block. `None` if none was changed.
    pub(crate) fn of_settings(settings: &Settings) -> Option<Vec<u8>> {
        let encoded = settings.encode();
        (!encoded.is_empty()).then(|| [&[KIND_SETTINGS], encoded.as_bytes()].concat())
    }

    /// Encodes the users as one block. `None` if they have never been changed.
    pub(crate) fn of_users(users: &Users) -> Option<Vec<u8>> {
        (users.revision() > 0).then(|| [&[KIND_USERS][..], &users.encode()].concat())
    }

    /// Encodes the blocked clients as one block. `None` if there are none.
    pub(crate) fn of_blocked(blocked: &BlockedClients) -> Option<Vec<u8>> {
        (!blocked.is_empty()).then(|| [&[KIND_BLOCKED][..], &blocked.encode()].concat())
    }

    /// Encodes the next numbers of subscribers. `None` after the last ones.
    pub(crate) fn of_subscribers(subscribers: &mut SubscribersSnapshot, bytes: usize) -> Option<Vec<u8>> {
        Some([vec![KIND_SUBSCRIBERS], subscribers.next_part(bytes)?].concat())
    }

    /// Encodes scripts and functions as one block. `None` if none was ever loaded.
    pub(crate) fn of_scripts(scripts: &Scripts) -> Option<Vec<u8>> {
        (!scripts.is_empty()).then(|| [&[KIND_SCRIPTS][..], &scripts.encode()].concat())
    }

    /// Encodes the time of the last script as one block. `None` before the first one.
    pub(crate) fn of_script_time(time: ScriptTime) -> Option<Vec<u8>> {
        (time != ScriptTime::default()).then(|| [&[KIND_SCRIPT_TIME][..], &time.0.to_le_bytes()].concat())
    }

    /// Encodes a search index without its content.
    pub(crate) fn of_index(index: &IndexState) -> Vec<u8> {
        [vec![KIND_INDEX], index.encode()].concat()
    }

    /// The block of a shard with this number: first its state, then each piece that has arrived, and then
    /// what cluster version 7 has added to the state.
    pub(crate) fn of_shard(shard: &Shard, number: usize) -> Option<Vec<u8>> {
        let pieces = shard.arrival.as_ref().map_or(&[][..], |arrival| &arrival.pieces);
        match number.checked_sub(1) {
            None => Some([&[KIND_SHARD][..], &codec::encode(shard)].concat()),
            Some(at) if at == pieces.len() => Some([vec![KIND_SHARD_ADDITIONS], shard.additions()?].concat()),
            Some(at) => Some([&[KIND_PIECE][..], pieces.get(at)?].concat()),
        }
    }

    /// The block with what a shard has exchanged with others.
    pub(crate) fn of_sharing(versions: &Versions, positions: &RelayPositions) -> Vec<u8> {
        codec::encode(&(KIND_SHARING, versions, positions))
    }

    /// Encodes the next part of an extension. `None` after the last one.
    pub(crate) fn of_extension(extension: &mut dyn ExtensionSnapshot, bytes_max: usize) -> Option<Vec<u8>> {
        let mut block = vec![KIND_EXTENSION];
        extension.write_next(bytes_max, &mut block).map(|()| block)
    }

    /// Encodes the record of deleted keys. `None` if there were none.
    pub(crate) fn of_deleted(database: Database, deleted: &DeletedKeys) -> Option<Vec<u8>> {
        (!deleted.is_empty()).then(|| [&[KIND_DELETED, database.number()], &deleted.encode()[..]].concat())
    }

    /// Encodes the recent deletions of all databases.
    pub(crate) fn of_recent_deletions(deletions: &RecentDeletions) -> Vec<Vec<u8>> {
        deletions.encode(KIND_RECENT_DELETIONS)
    }

    /// An empty block that starts with `head`: its type, and the database if necessary.
    fn new(head: &[u8], block_bytes: usize) -> Block {
        // The last element usually exceeds the block size a little.
        let mut bytes = Vec::with_capacity(block_bytes.min(INITIAL_CAPACITY_MAX) + 256);
        bytes.extend_from_slice(head);
        Block { bytes, head_bytes: head.len(), block_bytes }
    }

    /// Adds a key with its string, revision and expiry time. Returns whether the block has room for more.
    pub(crate) fn add_string(&mut self, key: KeyRef<'_>, value: &[u8], entry: EntryRef<'_>) -> bool {
        let key = key.as_bytes();
        let mut numbers = [0; KEY_NUMBERS_BYTES];
        numbers[..4].copy_from_slice(&length_field(key.len()).to_le_bytes());
        numbers[4..8].copy_from_slice(&length_field(value.len()).to_le_bytes());
        numbers[8..16].copy_from_slice(&entry.revision().0.to_le_bytes());
        numbers[16..].copy_from_slice(&entry.expires_at().map_or(0, |time| time.0).to_le_bytes());
        self.bytes.reserve(numbers.len() + key.len() + value.len());
        self.bytes.extend_from_slice(&numbers);
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.has_room()
    }

    /// Adds a key with its string as it was before the changes in `parts`.
    pub(crate) fn add_old_string(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>, parts: &OldParts) {
        let Some(changed) = entry.string() else { unreachable!("only strings have parts") };
        self.add_string(key, &changed[..parts.length()], entry);
        let start = self.bytes.len() - parts.length();
        parts.write_back(&mut self.bytes[start..]);
    }

    /// Adds a record with the next elements of a collection, until the block is full. Returns whether the
    /// block has room for more.
    pub(crate) fn add_piece(&mut self, collection: &mut PartialCollection) -> bool {
        let PartialCollection { key, entry, next } = collection;
        let (key, value) = (key.as_bytes(), entry.value().view());
        let type_offset = self.bytes.len();
        self.bytes.push(value.object_type() as u8);
        self.add_length(key.len());
        self.add_number(entry.revision().0);
        self.add_number(entry.expires_at().map_or(0, |time| time.0));
        self.bytes.extend_from_slice(key);
        let count_offset = self.bytes.len();
        // The number of packed parts. It is replaced below, when it is known.
        self.add_length(0);
        let mut count = 0;
        while *next < value.packed_len() && (count == 0 || self.has_room()) {
            let (packed, after_packed) = value.packed_at(*next);
            self.add_length(packed.len());
            self.bytes.extend_from_slice(&packed);
            *next = after_packed;
            count += 1;
        }
        self.bytes[count_offset..count_offset + 4].copy_from_slice(&length_field(count).to_le_bytes());
        if !collection.is_complete() {
            self.bytes[type_offset] |= HAS_MORE;
        }
        self.has_room()
    }

    /// Adds the stored replies to a request. A retry of the request gets them even after the snapshot was
    /// loaded. Returns whether the block has room for more.
    pub(crate) fn add_reply(
        &mut self,
        (sequence, placement): (u64, Placement),
        client: ClientId,
        token: &Token,
        values: &[Value],
    ) -> bool {
        if placement == Placement::default() {
            self.add_number(sequence);
        } else {
            self.add_number(sequence | HAS_PLACEMENT);
            self.bytes.extend(placement.0.to_le_bytes());
        }
        self.add_number(client.0);
        self.add_length(token.0.len());
        self.add_length(values.len());
        self.bytes.extend(token.0.as_bytes());
        values.iter().for_each(|value| self.add_value(value));
        self.has_room()
    }

    /// The size of its elements, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len() - self.head_bytes
    }

    pub(super) fn has_room(&self) -> bool {
        self.bytes.len() < self.block_bytes
    }

    /// The encoded block, unless it is empty.
    pub(crate) fn finish(self) -> Option<Vec<u8>> {
        (self.bytes.len() > self.head_bytes).then_some(self.bytes)
    }

    /// Adds a value of a stored reply.
    fn add_value(&mut self, value: &Value) {
        match value {
            Value::Okay => self.bytes.push(VALUE_OKAY),
            Value::Nil => self.bytes.push(VALUE_NIL),
            Value::Integer(number) => {
                self.bytes.push(VALUE_INTEGER);
                self.bytes.extend(number.to_le_bytes());
            }
            Value::Bytes(bytes) => self.add_bytes(VALUE_BYTES, bytes),
            Value::Text(text) => self.add_bytes(VALUE_TEXT, text.as_bytes()),
            Value::Error(text) => self.add_bytes(VALUE_ERROR, text.as_bytes()),
            Value::Array(values) => self.add_values(VALUE_ARRAY, values),
            Value::Map(values) => self.add_values(VALUE_MAP, values),
            Value::Set(values) => self.add_values(VALUE_SET, values),
            Value::Pairs(values) => self.add_values(VALUE_PAIRS, values),
            Value::Double(number) => {
                self.bytes.push(VALUE_DOUBLE);
                self.bytes.extend(number.to_bytes());
            }
            Value::Encoded(_) | Value::Shared(_) => unreachable!("only the replies of commands are stored"),
            Value::NilArray => self.bytes.push(VALUE_NIL_ARRAY),
            Value::PairedMap(values) => self.add_values(VALUE_PAIRED_MAP, values),
            Value::Boolean(value) => self.bytes.push(if *value { VALUE_TRUE } else { VALUE_FALSE }),
            Value::ByProtocol(forms) => self.add_values(VALUE_BY_PROTOCOL, forms),
        }
    }

    fn add_values(&mut self, kind: u8, values: &[Value]) {
        self.bytes.push(kind);
        self.add_length(values.len());
        values.iter().for_each(|value| self.add_value(value));
    }

    fn add_bytes(&mut self, kind: u8, bytes: &[u8]) {
        self.bytes.push(kind);
        self.add_length(bytes.len());
        self.bytes.extend(bytes);
    }

    /// Adds a length or a count.
    fn add_length(&mut self, count: usize) {
        self.bytes.extend(length_field(count).to_le_bytes());
    }

    fn add_number(&mut self, number: u64) {
        self.bytes.extend(number.to_le_bytes());
    }
}

/// Converts a length or a count to the type that blocks contain.
fn length_field(count: usize) -> u32 {
    u32::try_from(count).expect("all lengths in the store are limited")
}

/// A collection of which only some elements have been written.
#[derive(Clone, Debug)]
pub(crate) struct PartialCollection {
    key: Key,
    entry: Entry,
    /// The position of the next element to write.
    next: usize,
}

impl PartialCollection {
    pub(crate) fn new(key: Key, entry: Entry) -> PartialCollection {
        PartialCollection { key, entry, next: 0 }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.next == self.entry.value().view().packed_len()
    }

    /// The memory of the elements, to free it in steps after the collection was dropped.
    pub(crate) fn garbage(&self) -> Removed {
        self.entry.value().view().garbage()
    }
}

/// A decoded block.
pub(super) enum Content<'a> {
    Header(Header),
    Strings(Database, Reader<'a>),
    Collections(Database, Reader<'a>),
    Replies(Reader<'a>),
    Tokens(ClusterTime, &'a [u8]),
    Users(Users),
    Blocked(BlockedClients),
    Subscribers(&'a [u8]),
    Version(ClusterVersion),
    UniqueId(UniqueId),
    Archive(ArchiveState),
    Backups(BackupState),
    Settings(Box<Settings>),
    Extension(&'a [u8]),
    Deleted(Database, DeletedKeys),
    RecentDeletions(&'a [u8]),
    Scripts(Scripts),
    ScriptTime(ScriptTime),
    Index(IndexState),
    Shard(Box<Shard>),
    Piece(&'a [u8]),
    ShardAdditions((Recovery, Option<ClusterTime>)),
    Sharing((Versions, RelayPositions)),
}

/// Looks for the state of the shard in the next block of a snapshot, without decoding other blocks. Breaks
/// when it is found, or with `None` when the keys begin without it.
///
/// # Errors
///
/// If the state is invalid.
pub fn find_shard(block: &[u8]) -> Result<ControlFlow<Option<Shard>>, DecodeError> {
    Ok(match block {
        [KIND_SHARD, state @ ..] => ControlFlow::Break(Some(codec::decode(state)?)),
        [KIND_STRINGS | KIND_COLLECTIONS | KIND_DATABASE | KIND_EXTENSION | KIND_REPLIES, ..] => {
            ControlFlow::Break(None)
        }
        _ => ControlFlow::Continue(()),
    })
}

impl<'a> Content<'a> {
    /// Determines the type of a block. Strings, collections and replies are only decoded when the caller
    /// reads them.
    pub(super) fn of(block: &'a [u8]) -> Result<Content<'a>, DecodeError> {
        let (kind, rest) = block.split_first().ok_or(DecodeError)?;
        let mut reader = Reader(rest);
        match *kind {
            KIND_HEADER => {
                let header = reader.header()?;
                if reader.is_empty() { Ok(Content::Header(header)) } else { Err(DecodeError) }
            }
            KIND_STRINGS => Ok(Content::Strings(Database::default(), reader)),
            KIND_COLLECTIONS => Ok(Content::Collections(Database::default(), reader)),
            KIND_DATABASE => {
                let [number, kind] = reader.array()?;
                let database = Database::new(number).filter(|database| *database != Database::default());
                match (database, kind) {
                    (Some(database), KIND_STRINGS) => Ok(Content::Strings(database, reader)),
                    (Some(database), KIND_COLLECTIONS) => Ok(Content::Collections(database, reader)),
                    _ => Err(DecodeError),
                }
            }
            KIND_REPLIES => Ok(Content::Replies(reader)),
            KIND_TOKENS => Ok(Content::Tokens(ClusterTime(reader.number()?), reader.rest())),
            KIND_USERS => Users::decode(rest).map(Content::Users),
            KIND_BLOCKED => BlockedClients::decode(rest).map(Content::Blocked),
            KIND_SUBSCRIBERS => Ok(Content::Subscribers(rest)),
            KIND_SCRIPTS => Scripts::decode(rest).map(Content::Scripts),
            KIND_SCRIPT_TIME => ScriptTime::decode(rest).map(Content::ScriptTime).ok_or(DecodeError),
            KIND_INDEX => IndexState::decode(rest).map(Content::Index),
            KIND_SHARD => codec::decode(rest).map(Content::Shard),
            KIND_SHARD_ADDITIONS => codec::decode(rest).map(Content::ShardAdditions),
            KIND_SHARING => codec::decode(rest).map(Content::Sharing),
            KIND_UNIQUE_ID => UniqueId::decode(rest).map(Content::UniqueId).ok_or(DecodeError),
            KIND_ARCHIVE => ArchiveState::decode(rest).map(Content::Archive).ok_or(DecodeError),
            KIND_BACKUPS => codec::decode(rest).map(Content::Backups),
            KIND_PIECE => Ok(Content::Piece(rest)),
            KIND_SETTINGS => Settings::decode(rest).map(Box::new).map(Content::Settings),
            KIND_EXTENSION => Ok(Content::Extension(rest)),
            KIND_RECENT_DELETIONS => Ok(Content::RecentDeletions(rest)),
            KIND_DELETED => {
                let [number] = reader.array()?;
                let database = Database::new(number).ok_or(DecodeError)?;
                DeletedKeys::decode(reader.0).map(|deleted| Content::Deleted(database, deleted))
            }
            KIND_VERSION => {
                let version = ClusterVersion(u16::from_le_bytes(rest.try_into().map_err(|_| DecodeError)?));
                if version > ClusterVersion::default() {
                    Ok(Content::Version(version))
                } else {
                    Err(DecodeError)
                }
            }
            _ => Err(DecodeError),
        }
    }
}

/// Reads the content of a block. Checks that data exists before allocating memory for it.
pub(super) struct Reader<'a>(&'a [u8]);

/// A record with some elements of a collection.
pub(super) struct DecodedPiece<'a> {
    pub(super) key: Key,
    pub(super) object_type: ObjectType,
    pub(super) revision: Revision,
    pub(super) expires_at: Option<ClusterTime>,
    /// Groups of elements, each packed as in memory.
    pub(super) packed: Vec<&'a [u8]>,
    /// Whether the next record has more elements of this collection.
    pub(super) has_more: bool,
}

/// A reply in a snapshot.
pub(crate) struct DecodedReply {
    pub(crate) sequence: u64,
    pub(crate) placement: Placement,
    pub(crate) client: ClientId,
    pub(crate) token: Token,
    pub(crate) values: Vec<Value>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader(bytes)
    }

    /// The bytes that were not read yet.
    pub(super) fn rest(&self) -> &'a [u8] {
        self.0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn header(&mut self) -> Result<Header, DecodeError> {
        Ok(Header {
            keys: self.number()?,
            replies: self.number()?,
            clock: ClusterTime(self.number()?),
            revision: Some(Revision(self.number()?))
                .filter(|revision| *revision < Revision::LIMIT)
                .ok_or(DecodeError)?,
            digest: self.number()?,
            wall_offset: self.wall_offset()?,
        })
    }

    /// Reads the last field of the header. It is omitted if the offset is the default.
    fn wall_offset(&mut self) -> Result<WallOffset, DecodeError> {
        if self.is_empty() {
            return Ok(WallOffset::default());
        }
        let offset = WallOffset::from_bits(self.number()?);
        // A default offset would have been omitted.
        if offset == WallOffset::default() { Err(DecodeError) } else { Ok(offset) }
    }

    /// Reads a key with a string.
    pub(super) fn string(&mut self) -> Result<(Key, Entry), DecodeError> {
        let (key_bytes, value_bytes) = (self.length()?, self.length()?);
        let revision = Revision(self.number()?);
        let expires_at = Some(ClusterTime(self.number()?)).filter(|time| time.0 > 0);
        let key = Key::new(self.take(key_bytes)?);
        let value = self.take(value_bytes)?.into();
        let entry = Entry::new(&key, value, expires_at, revision);
        Ok((key, entry))
    }

    /// Reads a record with some elements of a collection.
    pub(super) fn piece(&mut self) -> Result<DecodedPiece<'a>, DecodeError> {
        let [kind] = self.array()?;
        let is_type = |object_type: &ObjectType| *object_type as u8 == kind & !HAS_MORE;
        let object_type = ObjectType::ALL.into_iter().find(is_type).ok_or(DecodeError)?;
        let key_bytes = self.length()?;
        let revision = Revision(self.number()?);
        let expires_at = Some(ClusterTime(self.number()?)).filter(|time| time.0 > 0);
        let key = Key::new(self.take(key_bytes)?);
        let count = self.length()?;
        let mut packed = Vec::new();
        for _ in 0..count {
            let bytes = self.length()?;
            packed.push(self.take(bytes)?);
        }
        Ok(DecodedPiece { key, object_type, revision, expires_at, packed, has_more: kind & HAS_MORE != 0 })
    }

    /// Reads the stored replies to a request.
    pub(super) fn reply(&mut self) -> Result<DecodedReply, DecodeError> {
        let first = self.number()?;
        let placement = Placement(if first < HAS_PLACEMENT { 0 } else { u16::from_le_bytes(self.array()?) });
        let (sequence, client) = (first & !HAS_PLACEMENT, ClientId(self.number()?));
        let (token_bytes, values) = (self.length()?, self.length()?);
        let token = Token(self.text(token_bytes)?);
        bounded::begin_value();
        let values = self.values(values, LIST_DEPTH_MAX)?;
        Ok(DecodedReply { sequence, placement, client, token, values })
    }

    /// Reads this many values, in which lists are nested up to `depth_max`. Each value takes at least one
    /// byte, so invalid counts are detected early.
    fn values(&mut self, count: usize, depth_max: usize) -> Result<Vec<Value>, DecodeError> {
        if count > self.0.len() {
            return Err(DecodeError);
        }
        (0..count).map(|_| self.value(depth_max)).collect()
    }

    /// Reads a value. Limits the memory and the depth of nested values, because the input is not trusted.
    fn value(&mut self, depth_max: usize) -> Result<Value, DecodeError> {
        if !bounded::claim(Value::OWN_BYTES) {
            return Err(DecodeError);
        }
        match self.array::<1>()? {
            [VALUE_OKAY] => Ok(Value::Okay),
            [VALUE_NIL] => Ok(Value::Nil),
            [VALUE_INTEGER] => Ok(Value::Integer(i64::from_le_bytes(self.array()?))),
            [VALUE_BYTES] => {
                let length = self.length()?;
                Ok(Value::Bytes(self.take(length)?.into()))
            }
            [VALUE_TEXT] => {
                let length = self.length()?;
                Ok(Value::Text(self.text(length)?))
            }
            [VALUE_ERROR] => {
                let length = self.length()?;
                Ok(Value::Error(self.text(length)?))
            }
            [VALUE_DOUBLE] => Score::decode(self.array()?).map(Value::Double).ok_or(DecodeError),
            [VALUE_NIL_ARRAY] => Ok(Value::NilArray),
            [kind @ (VALUE_FALSE | VALUE_TRUE)] => Ok(Value::Boolean(kind == VALUE_TRUE)),
            [
                kind @ (VALUE_ARRAY | VALUE_MAP | VALUE_SET | VALUE_PAIRS | VALUE_PAIRED_MAP
                | VALUE_BY_PROTOCOL),
            ] => {
                let count = self.length()?;
                let depth_max = depth_max.checked_sub(1).ok_or(DecodeError)?;
                let values = self.values(count, depth_max)?;
                Ok(match kind {
                    VALUE_ARRAY => Value::Array(values),
                    VALUE_MAP => Value::Map(values),
                    VALUE_SET => Value::Set(values),
                    VALUE_PAIRED_MAP => Value::PairedMap(values),
                    VALUE_BY_PROTOCOL => Value::ByProtocol(values),
                    _ => Value::Pairs(values),
                })
            }
            _ => Err(DecodeError),
        }
    }

    fn text(&mut self, length: usize) -> Result<Box<str>, DecodeError> {
        std::str::from_utf8(self.take(length)?).map(Box::from).map_err(|_| DecodeError)
    }

    fn length(&mut self) -> Result<usize, DecodeError> {
        usize::try_from(u32::from_le_bytes(self.array()?)).map_err(|_| DecodeError)
    }

    fn number(&mut self) -> Result<u64, DecodeError> {
        self.array().map(u64::from_le_bytes)
    }

    /// Removes the next `COUNT` bytes, and returns them.
    fn array<const COUNT: usize>(&mut self) -> Result<[u8; COUNT], DecodeError> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(DecodeError)?;
        self.0 = rest;
        Ok(*taken)
    }

    /// Removes the next `count` bytes, and returns them.
    fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(DecodeError)?;
        self.0 = rest;
        Ok(taken)
    }
}
