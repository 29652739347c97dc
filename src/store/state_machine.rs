//! The state machine: the keys, the users, and the replies of completed requests.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_base::limits::SCRIPT_STEPS_MAX_V5;
use quorate_base::lower_limits;
use xxhash_rust::xxh3::xxh3_64;

use super::shards::{Relay, Shard, ShardError, Versions};
use super::snapshot::{Block, Header};
use super::types::{ClusterTime, Database, Origin, RequestId, ScriptTime, WallOffset};
use super::value::Value;
use super::version::ClusterVersion;
use crate::clients::blocked::BlockedClients;
use crate::clients::session::ClientSessions;
use crate::clients::subscribers::{Subscribers, SubscribersSnapshot};
use crate::clients::tokens::{Chunk, Tokens};
use crate::keys::databases::Databases;
use crate::keys::entry::Revision;
use crate::keys::excerpt::Precomputed;
use crate::keys::keyspace::indexes::IndexState;
use crate::memory::room::{Room, RoomUsage};
use crate::metadata::scripts::{Interpreter, Scripts};
use crate::metadata::settings::Settings;
use crate::metadata::users::Users;
use crate::notifications::changes::{Change, OutdatedKey};
use crate::notifications::event_classes::EventClasses;
use crate::notifications::messages::{Message, Messages};
use crate::{ArchiveState, BackupState, Rule, UniqueId};

/// The state that results from all applied log entries.
#[derive(Clone, Debug, Default)]
pub struct Store {
    databases: Databases,
    sessions: ClientSessions,
    tokens: Tokens,
    /// Shared with the node and with a snapshot in progress. They change rarely.
    users: Arc<Users>,
    version: ClusterVersion,
    unique_id: Option<UniqueId>,
    archive: Option<ArchiveState>,
    pub(super) backups: BackupState,
    blocked: BlockedClients,
    subscribers: Subscribers,
    scripts: Scripts,
    pub(super) script_time: ScriptTime,
    /// `None` unless this cluster is one of several shards. Shared like the users.
    shard: Option<Arc<Shard>>,
    /// The digest of `shard`; 0 without one.
    shard_digest: u64,
    /// These two are empty without shards.
    pub(super) versions: Versions,
    pub(super) relay: Relay,
    interpreter: Interpreter,
    /// The snapshot in progress, if there is one.
    snapshot: Option<SnapshotInProgress>,
    messages: Messages,
    /// The keys that were changed since the last call of [`Store::take_outdated`].
    outdated: Vec<OutdatedKey>,
    /// Whether clients of this node cache values. Otherwise `outdated` stays empty.
    keeps_outdated: bool,
    /// Results that another thread has computed for the log entry that is being applied.
    precomputed: Vec<Precomputed>,
    room: Room,
    /// `None` outside of [`Store::attempt`].
    room_usage: Option<RoomUsage>,
}

/// A snapshot in progress.
#[derive(Clone, Debug)]
struct SnapshotInProgress {
    next: NextPart,
    settings: Settings,
    archive: Option<ArchiveState>,
    backups: BackupState,
    users: Arc<Users>,
    /// The blocked clients, encoded.
    blocked: Option<Vec<u8>>,
    subscribers: SubscribersSnapshot,
    /// The scripts and functions, encoded.
    scripts: Option<Vec<u8>>,
    script_time: ScriptTime,
    indexes: VecDeque<IndexState>,
    shard: Option<Arc<Shard>>,
    /// What the shard has exchanged with others, encoded.
    sharing: Option<Vec<u8>>,
    tokens: VecDeque<Chunk>,
    /// The recent deletions, encoded.
    deletions: VecDeque<Vec<u8>>,
    /// The size of a block, in bytes.
    bytes: usize,
}

/// The part of the snapshot that is saved next. A variant contains the data that later parts still need.
#[derive(Clone, Copy, Debug)]
enum NextPart {
    Version(ClusterVersion, Option<UniqueId>, Header),
    UniqueId(Option<UniqueId>, Header),
    Header(Header),
    Settings,
    Archive,
    Backups,
    Users,
    Blocked,
    Subscribers,
    Scripts,
    ScriptTime,
    Indexes,
    /// The block of the shard with this number.
    Shard(usize),
    Sharing,
    Keys,
    Deletions,
    Replies,
    Tokens,
}

impl Store {
    /// An empty store with the latest cluster version of this build. The default has the oldest one.
    pub fn latest() -> Store {
        Store::with_version(crate::SupportedVersions::default().latest)
    }

    /// An empty store with this cluster version.
    pub fn with_version(version: ClusterVersion) -> Store {
        let mut store = Store::default();
        store.activate(version);
        store
    }

    /// The keys, with their values and expiry times.
    pub fn databases(&self) -> &Databases {
        &self.databases
    }

    /// The keys, for commands that change them.
    pub fn databases_mut(&mut self) -> &mut Databases {
        &mut self.databases
    }

    /// The random id of the cluster, if it has one yet.
    pub fn unique_id(&self) -> Option<UniqueId> {
        self.unique_id
    }

    /// Sets that id. Without one, the next leader draws another.
    pub fn set_unique_id(&mut self, id: Option<UniqueId>) {
        self.unique_id = id;
    }

    /// What was reported about the archive of this cluster. `None` without one.
    pub fn archive(&self) -> Option<ArchiveState> {
        self.archive
    }

    /// Replaces the reports about the archive.
    pub fn set_archive(&mut self, state: Option<ArchiveState>) {
        self.archive = state;
    }

    /// The users.
    pub fn users(&self) -> &Arc<Users> {
        &self.users
    }

    /// The users, for commands that change them.
    pub fn users_mut(&mut self) -> &mut Users {
        Arc::make_mut(&mut self.users)
    }

    /// The clients that wait for an element.
    pub fn blocked(&self) -> &BlockedClients {
        &self.blocked
    }

    /// The clients that wait, for commands that add, serve or remove them.
    pub fn blocked_mut(&mut self) -> &mut BlockedClients {
        &mut self.blocked
    }

    /// The numbers of subscribers that the nodes have reported.
    pub fn subscribers(&self) -> &Subscribers {
        &self.subscribers
    }

    /// The numbers of subscribers, for commands that change them.
    pub fn subscribers_mut(&mut self) -> &mut Subscribers {
        &mut self.subscribers
    }

    /// The scripts and functions that clients have loaded.
    pub fn scripts(&self) -> &Scripts {
        &self.scripts
    }

    /// The scripts and functions, to change them.
    pub fn scripts_mut(&mut self) -> &mut Scripts {
        &mut self.scripts
    }

    /// The state of this shard; `None` if the cluster has no shards.
    pub fn shard(&self) -> Option<&Arc<Shard>> {
        self.shard.as_ref()
    }

    /// A number that changes when [`Store::shard`] does.
    pub fn shard_digest(&self) -> u64 {
        self.shard_digest
    }

    /// Replaces the state of the shard. Only log entries, a restore and tests may do that.
    pub fn set_shard(&mut self, shard: Option<Shard>) {
        self.shard_digest = shard.as_ref().map_or(0, Shard::digest);
        self.databases.hide(shard.as_ref().and_then(Shard::hidden));
        if shard.is_none() {
            (self.versions, self.relay) = Default::default();
        }
        self.shard = shard.map(Arc::new);
        self.pause_expiry();
    }

    fn pause_expiry(&mut self) {
        let shard = self.shard.as_ref().filter(|_| self.version.has(Rule::ExactMoves));
        self.databases.pause_expiry(shard.map(|shard| shard.undecided()).unwrap_or_default());
    }

    /// In a shard, takes a step in counting the keys of each hash slot. Returns whether more remain. Must be
    /// called in each turn of the event loop.
    pub fn count_hash_slots(&mut self) -> bool {
        self.databases.count_hash_slots(self.shard.is_some())
    }

    pub(super) fn change_shard<R>(&mut self, change: impl FnOnce(&mut Shard) -> R) -> Result<R, ShardError> {
        let mut shard = Arc::unwrap_or_clone(self.shard.take().ok_or_else(ShardError::no_shard)?);
        let result = change(&mut shard);
        self.set_shard(Some(shard));
        Ok(result)
    }

    /// The tokens of `ONCE` and their replies.
    pub fn tokens(&self) -> &Tokens {
        &self.tokens
    }

    /// The same, to add one.
    pub fn tokens_mut(&mut self) -> &mut Tokens {
        &mut self.tokens
    }

    /// Whether changed keys are recorded for [`Store::take_outdated`].
    pub fn keeps_outdated(&self) -> bool {
        self.keeps_outdated
    }

    /// See [`ScriptReads::take_entry_request`](crate::ScriptReads::take_entry_request).
    pub fn take_entry_request(&mut self) -> bool {
        self.interpreter.reads.take_entry_request()
    }

    pub(super) fn sessions(&self) -> &ClientSessions {
        &self.sessions
    }

    pub(super) fn sessions_mut(&mut self) -> &mut ClientSessions {
        &mut self.sessions
    }

    /// Makes the clients of this node empty their caches.
    pub(super) fn outdate_all_keys(&mut self) {
        self.outdated.extend(self.keeps_outdated.then_some(OutdatedKey { key: None, origin: None }));
    }

    /// The interpreter of this node.
    pub fn interpreter(&self) -> &Interpreter {
        &self.interpreter
    }

    /// Results that a background thread has computed for slow commands of the entry that is being applied.
    /// They are a local cache: without a valid result, a command is executed as usual.
    pub fn precomputed(&self) -> &[Precomputed] {
        &self.precomputed
    }

    /// The same, to add or take them.
    pub fn precomputed_mut(&mut self) -> &mut Vec<Precomputed> {
        &mut self.precomputed
    }

    /// The room of the log entry that is being applied. Between entries, that for reads and jobs.
    #[inline]
    pub fn room(&self) -> Room {
        self.room
    }

    /// Sets the room, and returns the previous one.
    pub fn replace_room(&mut self, room: Room) -> Room {
        std::mem::replace(&mut self.room, room)
    }

    /// What [`Store::attempt`] has used of the room; `None` outside of it.
    pub fn room_usage(&self) -> Option<RoomUsage> {
        self.room_usage
    }

    /// Changes that, if there is an attempt.
    pub fn change_room_usage(&mut self, change: impl FnOnce(&mut RoomUsage)) {
        if let Some(usage) = &mut self.room_usage {
            change(usage);
        }
    }

    /// The active version of the cluster.
    pub fn version(&self) -> ClusterVersion {
        self.version
    }

    /// The version that a node must support to use this store: the active one. `None` before the first write
    /// or activation, because every release can read an empty store.
    pub fn version_of_data(&self) -> Option<ClusterVersion> {
        let is_new = self.databases.revision() == Revision::default() && self.users.revision() == 0;
        let is_decided = !is_new || self.version > ClusterVersion::default();
        is_decided.then_some(self.version)
    }

    /// Activates a version of the cluster. It never decreases.
    pub fn activate(&mut self, version: ClusterVersion) {
        if version > self.version {
            // Their interpreters have the rules of the earlier version.
            drop(self.interpreter().take_loaded());
        }
        if version.has(Rule::RecentDeletions) && !self.version.has(Rule::RecentDeletions) {
            self.databases.begin_recent_deletions();
        }
        self.version = self.version.max(version);
        self.databases.set_version(self.version);
        self.pause_expiry();
    }

    /// The keyspace notifications that are published.
    pub fn events(&self) -> EventClasses {
        self.databases.settings().events()
    }

    /// The limit for the steps of a script, or of all scripts of a transaction.
    pub fn script_steps_max(&self) -> usize {
        lower_limits::for_script_steps(match self.version.has(Rule::ScriptStepsSetting) {
            true => self.databases.settings().script_steps_max(),
            false => SCRIPT_STEPS_MAX_V5,
        })
    }

    /// How many steps the next script may have.
    pub fn script_steps_left(&self) -> usize {
        self.script_steps_max().saturating_sub(self.interpreter().steps_of_transaction())
    }

    /// Changes the settings of the cluster.
    pub fn change_settings(&mut self, settings: Settings) {
        self.databases.set_settings(settings);
        // The setting `notify-keyspace-events` may have changed, which determines whether changes are
        // recorded.
        self.set_recorded(self.messages.are_wanted, self.keeps_outdated);
    }

    /// Sets what is recorded for clients of this node while log entries are applied: published messages, for
    /// [`Store::take_messages`], and changed keys, for [`Store::take_outdated`].
    pub fn set_recorded(&mut self, messages: bool, changed_keys: bool) {
        self.messages.are_wanted = messages;
        self.keeps_outdated = changed_keys;
        // Keyspace notifications are messages, too, and are made from the recorded changes.
        self.databases.record_changes(changed_keys || messages && self.events().is_enabled());
    }

    /// The changes of keys since the last call, if they are recorded. The keys are kept for
    /// [`Store::take_outdated`]. `origin`: the connection that has made these changes, if it wants no
    /// invalidation messages for them.
    pub fn take_changes(&mut self, origin: Option<Origin>) -> Vec<(Database, Change)> {
        let changes = self.databases.take_changes();
        if self.keeps_outdated {
            for (_, change) in &changes {
                let key = match change {
                    Change::Key(key, _) => Some(key.clone()),
                    Change::AllKeys => None,
                    Change::Event(..) | Change::Fields(..) => continue,
                };
                self.outdated.push(OutdatedKey { key, origin });
            }
        }
        changes
    }

    /// Returns the keys that were changed since the last call. The node sends invalidation messages for them
    /// to clients that cache values.
    pub fn take_outdated(&mut self) -> Vec<OutdatedKey> {
        std::mem::take(&mut self.outdated)
    }

    /// Calls `change`, such as a script. If it returns an error, undoes its changes of keys and its
    /// messages. Returns its result, and a flag that is `false` only if the changes could not be undone (see
    /// [`Databases::undo`]).
    pub fn attempt<R, E>(&mut self, change: impl FnOnce(&mut Store) -> Result<R, E>) -> (Result<R, E>, bool) {
        let (messages, ready) = (self.messages.len(), self.blocked.ready_count());
        let (relayed, counted_at) = (self.relay.positions.published, self.subscribers.counted_at);
        // A flush restarts the moves of slots.
        let shard = self.shard.clone().map(|shard| (shard, self.shard_digest));
        self.databases.record_old_entries();
        let keys_before = self.databases.counted_bytes() as u64;
        self.room_usage =
            Some(RoomUsage { keys_before, charged_before: self.charged_bytes(), ..RoomUsage::default() });
        let result = change(self);
        let lacks_memory = self.room_usage.take().is_some_and(|usage| usage.is_exceeded);
        if result.is_ok() {
            self.databases.forget_old_entries();
            self.databases.spaces[0].complete_indexes();
            return (result, true);
        }
        let is_undone = self.databases.undo();
        self.databases.spaces[0].complete_indexes();
        if is_undone {
            // Restoring the keys must not cause keyspace notifications.
            self.take_changes(None);
            self.messages.truncate(messages);
            self.relay.truncate(relayed);
            self.subscribers.counted_at = counted_at;
            self.blocked.truncate_ready(ready);
            if let Some((shard, _)) = shard.filter(|(_, digest)| *digest != self.shard_digest) {
                self.set_shard(Some(Arc::unwrap_or_clone(shard)));
            }
        }
        // The next command may need as much memory again.
        while lacks_memory && self.databases.free_garbage() {}
        (result, is_undone)
    }

    /// Records that there may be keyspace notifications. Needed if only other nodes have subscribers: then
    /// this node records no changes, and cannot know whether there are notifications. See
    /// [`Store::has_published`].
    pub fn note_events(&mut self) {
        self.messages.note_published();
    }

    /// Publishes a message in a channel, or in a shard channel.
    pub fn publish(&mut self, is_sharded: bool, channel: &[u8], payload: &[u8]) {
        self.messages.add(is_sharded, channel, payload);
    }

    /// Whether to publish messages of this size in bytes, which can be far larger than their command. If this
    /// node has no memory for them, its subscribers must be disconnected; see [`Store::take_message_gap`].
    pub fn reserve_messages(&mut self, bytes: usize) -> bool {
        self.messages.reserve(bytes, self.room.reply_bytes_max())
    }

    /// Whether messages were left out since the last call.
    pub fn take_message_gap(&mut self) -> bool {
        std::mem::take(&mut self.messages.has_gap)
    }

    /// Whether any message was published since the last call of [`Store::take_messages`], even if this node
    /// has no subscribers. Then the leader announces the commit at once, so that the subscribers of other
    /// nodes do not wait.
    pub fn has_published(&self) -> bool {
        self.messages.has_published()
    }

    /// Moves the messages since the last call to the end of `messages`. Returns the same as
    /// [`Store::has_published`].
    pub fn take_messages(&mut self, messages: &mut Vec<Message>) -> bool {
        self.messages.take(messages)
    }

    /// Advances the clock to the timestamp of a log entry. It never goes back.
    pub fn advance(&mut self, stamp: ClusterTime) {
        self.databases.advance(stamp);
        self.tokens.advance(self.databases.clock());
    }

    /// Sets the time for the next reads; see [`Keyspace::now`](super::Keyspace::now).
    pub fn set_now(&mut self, now: ClusterTime) {
        self.databases.set_now(now);
    }

    /// Stores the replies of a completed request, in case the client sends it again.
    pub fn record(&mut self, id: RequestId, replies: &[Value]) {
        self.record_in_slot(id, None, replies);
    }

    /// The same in a shard, for a request whose keys have this hash slot. The replies move with the slot.
    pub fn record_in_slot(&mut self, id: RequestId, slot: Option<u16>, replies: &[Value]) {
        self.sessions.record(id, slot, replies);
    }

    /// The timestamp of the latest log entry.
    pub fn clock(&self) -> ClusterTime {
        self.databases.clock()
    }

    /// The difference between wall clocks and cluster time.
    pub fn wall_offset(&self) -> WallOffset {
        self.databases.wall_offset()
    }

    /// The earliest expiry time of a key, hash field or lease. At that time, the leader proposes a log entry
    /// that deletes it.
    pub fn next_expiry(&self) -> Option<ClusterTime> {
        self.databases.next_expiry()
    }

    /// A digest of the whole state, equal on all nodes that have applied the same entries. It is updated with
    /// every change, so this call is cheap.
    pub fn digest(&self) -> u64 {
        let parts = [self.databases.digest(), self.sessions.digest()].map(u64::to_le_bytes);
        let unique_id = self.unique_id.map_or(0, |it| it.id.0.wrapping_add(it.after));
        let digest = xxh3_64(parts.as_flattened()).wrapping_add(unique_id).wrapping_add(self.tokens.digest());
        // Earlier builds lack the users, the blocked clients and the version. Each of these parts is 0 until
        // it is used. So until then, the digest is equal to that of an earlier build.
        let version = self.version.0 - ClusterVersion::default().0;
        let others =
            [self.users.digest(), self.blocked.digest(), self.scripts.digest(), self.subscribers.digest()]
                .into_iter()
                .fold(self.script_time.0, u64::wrapping_add);
        let shard = self.shard_digest.wrapping_add(self.sharing_digest()).wrapping_add(self.relay.digest());
        let archive = self.archive.map_or(0, |it| it.complete_until.0 ^ it.damaged_at.0.rotate_left(32));
        let reports = archive.wrapping_add(self.backups.digest());
        digest.wrapping_add(others).wrapping_add(version.into()).wrapping_add(shard).wrapping_add(reports)
    }

    /// The replies to a request that has taken effect, if they are still remembered.
    pub fn recorded_replies(&self, id: &RequestId) -> Option<&[Value]> {
        self.sessions.replies(id)
    }

    /// Starts a snapshot of the current state. Later changes do not affect it. This call copies only small
    /// parts, such as the blocked clients. The blocks have about `bytes` bytes; one with a large entry can
    /// have more.
    ///
    /// # Panics
    ///
    /// If another snapshot is in progress.
    pub fn begin_snapshot(&mut self, bytes: usize) {
        assert!(self.snapshot.is_none(), "only one snapshot at a time");
        let (next, users) =
            (NextPart::Version(self.version, self.unique_id, self.header()), Arc::clone(&self.users));
        let blocked = Block::of_blocked(&self.blocked);
        let scripts = Block::of_scripts(&self.scripts);
        let (settings, shard) = (*self.databases.settings(), self.shard.clone());
        let sharing = shard.is_some().then(|| Block::of_sharing(&self.versions, &self.relay.positions));
        let tokens = self.tokens.chunks();
        self.snapshot = Some(SnapshotInProgress {
            next,
            settings,
            archive: self.archive,
            backups: self.backups,
            users,
            blocked,
            subscribers: self.subscribers.snapshot(),
            scripts,
            script_time: self.script_time,
            indexes: self.databases.spaces[0].index_states().into(),
            shard,
            sharing,
            tokens,
            deletions: Block::of_recent_deletions(&self.databases.recent_deletions).into(),
            bytes,
        });
        self.databases.begin_snapshot(bytes);
        self.sessions.begin_snapshot();
    }

    /// The next block of the snapshot. `None`: the snapshot is complete.
    pub fn next_snapshot_block(&mut self) -> Option<Vec<u8>> {
        loop {
            let snapshot = self.snapshot.as_mut()?;
            let block = match snapshot.next {
                NextPart::Version(version, ..) => Block::of_version(version),
                NextPart::UniqueId(id, _) => id.map(Block::of_unique_id),
                NextPart::Header(header) => Some(header.encode()),
                NextPart::Settings => Block::of_settings(&snapshot.settings),
                NextPart::Archive => snapshot.archive.map(Block::of_archive),
                NextPart::Backups => Block::of_backups(snapshot.backups),
                NextPart::Users => Block::of_users(&snapshot.users),
                NextPart::Blocked => snapshot.blocked.take(),
                NextPart::Subscribers => Block::of_subscribers(&mut snapshot.subscribers, snapshot.bytes),
                NextPart::Scripts => snapshot.scripts.take(),
                NextPart::ScriptTime => Block::of_script_time(snapshot.script_time),
                NextPart::Indexes => snapshot.indexes.pop_front().as_ref().map(Block::of_index),
                NextPart::Shard(number) => snapshot.shard.as_ref().and_then(|it| Block::of_shard(it, number)),
                NextPart::Sharing => snapshot.sharing.take(),
                NextPart::Keys => self.databases.next_snapshot_block(),
                NextPart::Deletions => snapshot.deletions.pop_front(),
                NextPart::Replies => self.sessions.next_snapshot_block(snapshot.bytes),
                NextPart::Tokens => {
                    snapshot.tokens.pop_front().map(|it| Block::of_tokens(it.time, &it.records))
                }
            };
            match (snapshot.next, &block) {
                (NextPart::Version(_, id, header), _) => snapshot.next = NextPart::UniqueId(id, header),
                (NextPart::UniqueId(_, header), _) => snapshot.next = NextPart::Header(header),
                (NextPart::Header(_), _) => snapshot.next = NextPart::Settings,
                (NextPart::Settings, _) => snapshot.next = NextPart::Archive,
                (NextPart::Archive, _) => snapshot.next = NextPart::Backups,
                (NextPart::Backups, _) => snapshot.next = NextPart::Users,
                (NextPart::Users, _) => snapshot.next = NextPart::Blocked,
                (NextPart::Blocked, _) | (NextPart::Subscribers, Some(_)) => {
                    snapshot.next = NextPart::Subscribers;
                }
                (NextPart::Subscribers, None) => snapshot.next = NextPart::Scripts,
                (NextPart::Scripts, _) => snapshot.next = NextPart::ScriptTime,
                (NextPart::ScriptTime, _) | (NextPart::Indexes, Some(_)) => snapshot.next = NextPart::Indexes,
                (NextPart::Indexes, None) => snapshot.next = NextPart::Shard(0),
                (NextPart::Shard(number), Some(_)) => snapshot.next = NextPart::Shard(number + 1),
                (NextPart::Shard(_), None) => snapshot.next = NextPart::Sharing,
                (NextPart::Sharing, _) => snapshot.next = NextPart::Keys,
                (NextPart::Keys, None) => snapshot.next = NextPart::Deletions,
                (NextPart::Deletions, None) => snapshot.next = NextPart::Replies,
                (NextPart::Replies, None) => snapshot.next = NextPart::Tokens,
                (NextPart::Tokens, None) => self.snapshot = None,
                // More blocks of keys or replies may follow.
                (NextPart::Keys | NextPart::Deletions | NextPart::Replies | NextPart::Tokens, Some(_)) => {}
            }
            if block.is_some() {
                return block;
            }
        }
    }

    /// Whether a snapshot is in progress.
    pub fn is_taking_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Cancels the snapshot in progress, if there is one.
    pub fn cancel_snapshot(&mut self) {
        self.snapshot = None;
        self.databases.cancel_snapshot();
        self.sessions.cancel_snapshot();
    }

    /// A store with this content, which was loaded from a snapshot.
    pub(super) fn of(
        mut databases: Databases,
        sessions: ClientSessions,
        users: Users,
        version: ClusterVersion,
        blocked: BlockedClients,
        scripts: Scripts,
    ) -> Store {
        databases.set_version(version);
        let users = Arc::new(users);
        Store { databases, sessions, users, version, blocked, scripts, ..Store::default() }
    }

    /// The header that a build before release 0.2.0 writes for this state, to check a snapshot of that build.
    /// Its digest is different if there are long strings. Reads all entries twice, and leaves the store as it
    /// was.
    pub(super) fn header_of_old_build(&mut self) -> Header {
        self.databases.sum_digests(true);
        let header = self.header();
        self.databases.sum_digests(false);
        header
    }

    /// The header for a snapshot of the current state.
    pub(super) fn header(&self) -> Header {
        let count = |entries: usize| u64::try_from(entries).expect("a count fits in 64 bits");
        Header {
            keys: count(self.databases.entries()),
            replies: count(self.sessions.reply_count()),
            clock: self.databases.clock(),
            revision: self.databases.revision(),
            digest: self.digest(),
            wall_offset: self.databases.wall_offset(),
        }
    }
}

/// Ignores snapshots in progress, the interpreter, and the messages and changed keys for clients of this
/// node.
impl PartialEq for Store {
    fn eq(&self, other: &Store) -> bool {
        let Store { databases, sessions, users, version, blocked, scripts, shard, .. } = self;
        (databases, sessions, users, version)
            == (&other.databases, &other.sessions, &other.users, &other.version)
            && (self.unique_id, self.archive, self.backups) == (other.unique_id, other.archive, other.backups)
            && (blocked, scripts, shard) == (&other.blocked, &other.scripts, &other.shard)
            && (&self.tokens, &self.subscribers) == (&other.tokens, &other.subscribers)
            && self.script_time == other.script_time
            && (&self.versions, &self.relay.positions) == (&other.versions, &other.relay.positions)
    }
}

impl Eq for Store {}

impl BackupState {
    /// The reports in a store.
    pub fn of(store: &Store) -> BackupState {
        store.backups
    }

    /// Replaces the reports in a store.
    pub fn save(self, store: &mut Store) {
        store.backups = self;
    }
}
