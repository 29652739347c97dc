//! Loads a store from the blocks of a snapshot.

use std::ops::Bound;

use quorate_base::codec::DecodeError;
use quorate_base::time::WallClock;

use super::block::{Content, DecodedPiece, Header, Reader};
use crate::Rule;
use crate::clients::blocked::BlockedClients;
use crate::clients::session::ClientSessions;
use crate::clients::subscribers::Subscribers;
use crate::clients::tokens::Tokens;
use crate::keys::databases::Databases;
use crate::keys::entry::{Entry, EntryRef};
use crate::keys::key::{Key, KeyRef};
use crate::keys::keyspace::Keyspace;
use crate::metadata::archive_state::ArchiveState;
use crate::metadata::backup_state::BackupState;
use crate::metadata::scripts::Scripts;
use crate::metadata::settings::Settings;
use crate::metadata::unique_id::UniqueId;
use crate::metadata::users::Users;
use crate::object::Builder;
use crate::shards::{Arrival, Relay, RelayPositions, Shard, Versions};
use crate::state_machine::Store;
use crate::types::{ClusterTime, Database, ScriptTime};
use crate::version::ClusterVersion;

/// Loads a store. After an error it must not be used any more.
#[derive(Debug, Default)]
pub struct Restorer {
    header: Option<Header>,
    databases: Databases,
    sessions: ClientSessions,
    tokens: Tokens,
    users: Option<Users>,
    version: ClusterVersion,
    unique_id: Option<UniqueId>,
    archive: Option<ArchiveState>,
    backups: Option<BackupState>,
    blocked: BlockedClients,
    subscribers: Subscribers,
    scripts: Option<Scripts>,
    script_time: ScriptTime,
    shard: Option<Box<Shard>>,
    sharing: Option<(Versions, RelayPositions)>,
    /// A collection of which only some elements were read; the next record has more of them.
    incomplete: Option<(Database, Key, Builder)>,
}

impl Restorer {
    /// An empty restorer, which expects the first block.
    pub fn new() -> Restorer {
        Restorer::default()
    }

    /// The version of the cluster. A build that does not support it may be unable to decode the other blocks.
    pub fn version(&self) -> ClusterVersion {
        self.version
    }

    /// The wall-clock time of the last log entry in the snapshot, after its header was added.
    pub fn time(&self) -> Option<WallClock> {
        self.header.map(|header| header.wall_offset.wall(header.clock))
    }

    /// The cluster time of the last log entry in the snapshot, after its header was added.
    pub fn clock(&self) -> Option<ClusterTime> {
        self.header.map(|header| header.clock)
    }

    /// The random id of the cluster. If there is one, it precedes the header.
    pub fn unique_id(&self) -> Option<UniqueId> {
        self.unique_id
    }

    /// Adds the next block.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the block is invalid or in the wrong place.
    pub fn add_block(&mut self, block: &[u8]) -> Result<(), DecodeError> {
        // Only the version and the id precede the header. The conditions reject a second block of a type.
        match (Content::of(block)?, self.header) {
            (Content::Version(version), None) if self.version == ClusterVersion::default() => {
                self.version = version;
                Ok(())
            }
            (Content::UniqueId(id), None) if self.unique_id.is_none() => {
                self.unique_id = Some(id);
                Ok(())
            }
            (Content::Header(header), None) => {
                self.databases = Databases::with_clock(header.clock, header.wall_offset, header.revision);
                self.header = Some(header);
                Ok(())
            }
            (Content::Strings(database, reader), Some(_)) => self.add_strings(database, reader),
            (Content::Collections(database, reader), Some(_)) => self.add_collections(database, reader),
            (Content::Replies(reader), Some(_)) => self.add_replies(reader),
            (Content::Tokens(time, records), Some(_)) => {
                self.tokens.add_encoded(time, records).ok_or(DecodeError)
            }
            (Content::Archive(state), Some(_)) => set_once(&mut self.archive, state),
            (Content::Backups(state), Some(_)) => set_once(&mut self.backups, state),
            (Content::Settings(settings), Some(_)) if *self.databases.settings() == Settings::default() => {
                self.databases.set_settings(*settings);
                Ok(())
            }
            (Content::Extension(part), Some(_)) => self.databases.restore_extension(part).ok_or(DecodeError),
            (Content::Deleted(database, deleted), Some(_)) => {
                self.databases.restore_deleted(database, deleted).ok_or(DecodeError)
            }
            (Content::RecentDeletions(rows), Some(header)) => {
                self.databases.recent_deletions.restore(rows, header.revision)
            }
            (Content::Users(users), Some(_)) => set_once(&mut self.users, users),
            (Content::Blocked(blocked), Some(_)) if self.blocked.is_empty() => {
                self.blocked = blocked;
                Ok(())
            }
            (Content::Subscribers(part), Some(_)) => self.subscribers.restore(part),
            (Content::ScriptTime(time), Some(_)) if self.script_time == ScriptTime::default() => {
                self.script_time = time;
                Ok(())
            }
            (Content::Scripts(scripts), Some(_)) if self.scripts.is_none() => {
                self.scripts = Some(scripts);
                Ok(())
            }
            (Content::Index(index), Some(_)) if self.version.has(Rule::SearchIndexes) => {
                self.databases.spaces[0].restore_index(index).ok_or(DecodeError)
            }
            (Content::Shard(shard), Some(_)) if self.shard.is_none() => {
                self.shard = Some(shard);
                Ok(())
            }
            (Content::Sharing(sharing), Some(_)) if self.shard.is_some() && self.sharing.is_none() => {
                self.sharing.insert(sharing).0.is_intact().then_some(()).ok_or(DecodeError)
            }
            (Content::ShardAdditions(additions), Some(_)) => {
                let shard = self.shard.as_mut().filter(|shard| shard.additions().is_none());
                shard.map(|shard| (shard.recovery, shard.flushed_at) = additions).ok_or(DecodeError)
            }
            (Content::Piece(piece), Some(_)) => {
                let arrival = self.shard.as_mut().and_then(|shard| shard.arrival.as_mut());
                arrival.map(|arrival| arrival.pieces.push(piece.into())).ok_or(DecodeError)
            }
            _ => Err(DecodeError),
        }
    }

    fn add_strings(&mut self, database: Database, mut reader: Reader<'_>) -> Result<(), DecodeError> {
        while !reader.is_empty() {
            let (key, entry) = reader.string()?;
            self.databases.restore(database, &key, entry).ok_or(DecodeError)?;
        }
        Ok(())
    }

    fn add_collections(&mut self, database: Database, mut reader: Reader<'_>) -> Result<(), DecodeError> {
        while !reader.is_empty() {
            self.add_piece(database, &reader.piece()?).ok_or(DecodeError)?;
        }
        Ok(())
    }

    /// Adds some elements of a collection. When it is complete, adds the collection to the store. `None` if
    /// the elements are not valid.
    fn add_piece(&mut self, database: Database, piece: &DecodedPiece<'_>) -> Option<()> {
        let mut builder = match self.incomplete.take() {
            Some((last_database, last_key, builder))
                if (last_database, &last_key) == (database, &piece.key) =>
            {
                builder
            }
            // The rest of the previous collection is missing.
            Some(_) => return None,
            None => Builder::new(piece.object_type),
        };
        piece.packed.iter().try_for_each(|packed| builder.add(packed))?;
        if piece.has_more {
            self.incomplete = Some((database, piece.key.clone(), builder));
            return Some(());
        }
        let entry = Entry::new(&piece.key, builder.finish()?, piece.expires_at, piece.revision);
        self.databases.restore(database, &piece.key, entry)
    }

    fn add_replies(&mut self, mut reader: Reader<'_>) -> Result<(), DecodeError> {
        while !reader.is_empty() {
            self.sessions.restore(reader.reply()?).ok_or(DecodeError)?;
        }
        Ok(())
    }

    /// Returns the store after the last block was added.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if blocks are missing or the digest does not match.
    pub fn finish(self) -> Result<Store, DecodeError> {
        let header = self.header.filter(|_| self.incomplete.is_none()).ok_or(DecodeError)?;
        let users = self.users.unwrap_or_default();
        let scripts = self.scripts.unwrap_or_default();
        let mut store = Store::of(self.databases, self.sessions, users, self.version, self.blocked, scripts);
        let hash = |arrival: &Arrival| arrival.pieces.iter().fold(0, |hash, it| Arrival::hash_with(hash, it));
        if self.shard.iter().flat_map(|shard| &shard.arrival).any(|it| hash(it) != it.pieces_hash) {
            return Err(DecodeError);
        }
        store.set_unique_id(self.unique_id);
        store.set_archive(self.archive);
        self.backups.unwrap_or_default().save(&mut store);
        *store.tokens_mut() = self.tokens;
        *store.subscribers_mut() = self.subscribers;
        store.script_time = self.script_time;
        store.set_shard(self.shard.map(|shard| *shard));
        let (versions, positions) = self.sharing.unwrap_or_default();
        (store.versions, store.relay) = (versions, Relay::of(positions));
        if store.header() == header || store.header_of_old_build() == header {
            Ok(store)
        } else {
            Err(DecodeError)
        }
    }
}

/// Stores the content of a block that a snapshot has at most once.
fn set_once<T>(place: &mut Option<T>, content: T) -> Result<(), DecodeError> {
    if place.is_some() {
        return Err(DecodeError);
    }
    *place = Some(content);
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_base::limits::VALUE_BYTES_MAX_V3;

    use super::*;
    use crate::{Database, Expiry, Key, Keyspace};

    #[test]
    fn the_digests_of_earlier_builds_are_accepted() {
        let mut store = Store::with_version(ClusterVersion::V3);
        let long = vec![1; VALUE_BYTES_MAX_V3 + 1];
        let put = |space: &mut Keyspace| space.put(Key::from("k"), long.into(), Expiry::Never);
        store.databases_mut().change(Database::default(), put);
        let old = store.header_of_old_build();
        assert_ne!(old, store.header());
        store.begin_snapshot(100);
        let blocks: Vec<Vec<u8>> = std::iter::from_fn(|| store.next_snapshot_block()).collect();
        let restored = |header: &Header| {
            let mut restorer = Restorer::new();
            restorer.add_block(&header.encode())?;
            blocks[1..].iter().try_for_each(|block| restorer.add_block(block))?;
            restorer.finish()
        };
        assert_eq!(restored(&old), Ok(store));
        assert_eq!(restored(&Header { digest: old.digest + 1, ..old }), Err(DecodeError));
    }
}

/// Reads the keys of a snapshot without storing them, for an export.
#[derive(Debug, Default)]
pub struct KeyReader {
    restorer: Restorer,
    /// The names of the search indexes that were not taken yet.
    index_names: Vec<Vec<u8>>,
}

impl KeyReader {
    /// Reads the next block, and passes on its keys. The [`Keyspace`] contains only the keys of this block.
    ///
    /// # Errors
    ///
    /// See [`Restorer::add_block`].
    pub fn read(
        &mut self,
        block: &[u8],
        mut give: impl FnMut(Database, &Keyspace, KeyRef<'_>, EntryRef<'_>),
    ) -> Result<(), DecodeError> {
        match Content::of(block)? {
            Content::Extension(_)
            | Content::Deleted(..)
            | Content::RecentDeletions(_)
            | Content::Replies(_)
            | Content::Tokens(..)
            | Content::Piece(_) => return Ok(()),
            Content::Index(index) => {
                self.index_names.extend(index.name().map(<[u8]>::to_vec));
                return Ok(());
            }
            _ => {}
        }
        self.restorer.add_block(block)?;
        let hidden = self.shard().and_then(Shard::hidden);
        let is_own = |key: KeyRef<'_>| hidden.as_ref().is_none_or(|it| !it.contains_key(key.as_bytes()));
        for database in Database::all() {
            let keys = self.restorer.databases.get(database);
            let own = keys.walk(Bound::Unbounded).filter(|(key, _)| is_own(*key));
            own.for_each(|(key, entry)| give(database, keys, key, entry));
        }
        if let Some(Header { clock, wall_offset, revision, .. }) = self.restorer.header {
            let settings = *self.restorer.databases.settings();
            self.restorer.databases = Databases::with_clock(clock, wall_offset, revision);
            *self.restorer.databases.settings_mut() = settings;
        }
        Ok(())
    }

    /// The scripts and functions, after their block was read.
    pub fn take_scripts(&mut self) -> Option<Scripts> {
        self.restorer.scripts.take()
    }

    /// The names of the search indexes whose blocks were read since the last call.
    #[doc(hidden)]
    pub fn take_index_names(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.index_names)
    }

    /// The state of the shard, after its block was read. That precedes the keys.
    pub fn shard(&self) -> Option<&Shard> {
        self.restorer.shard.as_deref()
    }

    /// The number of keys in the whole snapshot, after its header was read.
    pub fn keys(&self) -> u64 {
        self.restorer.header.map_or(0, |header| header.keys)
    }
}
