//! CLIENT TRACKING: which clients have cached which keys, and which clients to notify when a key changes.
//!
//! Every node does this for its own clients. It finds the changes in the log entries that it executes, so the
//! writer can be connected to any node.
//!
//! **Order.** The leader executes reads, and says which log entry it has executed last. This node may execute
//! that entry earlier or later. So for each cached value, it remembers this index, and only later entries
//! make the value outdated. If such an entry changes a key while a client is reading it, the client gets the
//! invalidation message after the reply, because it would keep the old value otherwise. If the index is
//! unknown, as for reads in a batch with writes, every change counts as later; this can cost the client one
//! more read.
//!
//! **Completeness.** If a node may have missed changes, it tells its clients to empty their caches: see
//! `node::invalidation`.
//!
//! As in Redis, the keys of different databases are not distinguished. After a change of a key was reported
//! to a client, further changes are not reported until the client reads the key again.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

use quorate_base::limits::{SUBSCRIPTIONS_BYTES_MAX, TRACKED_BYTES_MAX};
use quorate_raft::Index;
use quorate_store::{Key, Origin, OutdatedKey, UndeclaredKeys};
use smallvec::SmallVec;

use super::call::Call;
use crate::arguments::{to_integer, to_option};
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::spec::{Command, Flags, Run};

/// The cached keys of a node's clients, shared by the commands that read keys and the code that sends
/// invalidation messages.
pub type SharedTracking = Rc<RefCell<Tracking>>;

/// The default of the setting `tracking-table-max-keys`, as in Redis.
const KEYS_MAX: usize = 1_000_000;

/// Maximum number of prefixes of a client.
const PREFIXES_MAX: usize = 1_000;

/// The size of a tracked key or prefix beyond its name, in bytes: an element of a tree, and its clients.
const KEY_BYTES: usize = 96;

/// What the clients of a node have cached.
#[derive(Debug)]
pub struct Tracking {
    clients: BTreeMap<u64, TrackingClient>,
    /// The clients that have read each key since it last changed. Clients that have disconnected are only
    /// removed with the key.
    readers: BTreeMap<Key, SmallVec<[Reader; 2]>>,
    /// The clients that get messages for all changed keys with a prefix (option `BCAST`).
    prefixes: BTreeMap<Box<[u8]>, BTreeSet<u64>>,
    /// The approximate size of `readers`, in bytes.
    pub(super) reader_bytes: usize,
    /// The number of readers of all keys in `readers`.
    reader_count: usize,
    /// The approximate size of `prefixes`, in bytes.
    pub(super) prefix_bytes: usize,
    /// The limit for `reader_bytes` that the memory of the node sets.
    pub(super) reader_bytes_max: usize,
    /// The limit for `prefix_bytes` that the memory of the node sets.
    pub(super) prefix_bytes_max: usize,
    /// The largest number of keys in `readers`. 0: only their size is limited.
    pub(crate) keys_max: usize,
    /// The last key that was removed because there were too many. The next removal takes the key after it.
    last_removed: Option<Key>,
    /// Whether a client may have cached something since all caches were emptied. If not, this node need not
    /// check whether it has missed changes.
    has_readers: bool,
    /// A random number that distinguishes the clients of this process from those of other processes in log
    /// entries.
    seed: u64,
    /// The messages since the last call of [`Tracking::take_invalidations`].
    invalidations: Vec<Invalidation>,
}

/// A client that may have cached a key.
#[derive(Clone, Copy, Debug)]
struct Reader {
    client: u64,
    /// The last log entry that the cached value takes into account.
    read_at: Index,
}

/// A key that a client is reading.
#[derive(Clone, Copy, Debug)]
struct ReadInProgress {
    /// Whether the client may have cached the key already.
    is_cached: bool,
    /// The last log entry that has changed the key since the request was sent to the leader.
    changed_at: Index,
}

/// A client with tracking.
#[derive(Debug, Default)]
struct TrackingClient {
    options: TrackingOptions,
    /// Whether the client has sent CLIENT CACHING for the present command or transaction: `YES` in the mode
    /// [`Mode::OptIn`], `NO` in the mode [`Mode::OptOut`].
    is_caching_given: bool,
    /// Whether the other connection that should get its messages has ended.
    is_redirect_broken: bool,
    /// Whether the request in progress has a script whose result the client may cache.
    awaits_script: bool,
    /// Whether all keys were forgotten since that request was sent, so that its reply may be outdated.
    has_lost_script_reads: bool,
    /// The keys of the request in progress.
    reading: BTreeMap<Key, ReadInProgress>,
    /// The last log entry that the replies to this request take into account. `None` if it is unknown.
    read_at: Option<Index>,
}

impl TrackingClient {
    /// Whether the client may cache the result of its present command.
    fn may_cache(&self) -> bool {
        match self.options.mode {
            Mode::Read | Mode::Broadcast => true,
            Mode::OptIn => self.is_caching_given,
            Mode::OptOut => !self.is_caching_given,
        }
    }
}

/// The options of CLIENT TRACKING.
#[derive(Clone, Debug, Default)]
struct TrackingOptions {
    /// The other connection that gets the messages (`REDIRECT`). `None`: the client gets them itself.
    redirect: Option<u64>,
    mode: Mode,
    /// Whether the client gets no messages about its own changes (`NOLOOP`).
    no_loop: bool,
    prefixes: Vec<Box<[u8]>>,
}

/// For which keys a client gets invalidation messages.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
enum Mode {
    /// Those that it has read.
    #[default]
    Read,
    /// Those that it has read after CLIENT CACHING YES.
    OptIn,
    /// Those that it has read, except after CLIENT CACHING NO.
    OptOut,
    /// All keys with its prefixes.
    Broadcast,
}

/// A message to some clients: they must remove these keys from their caches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Invalidation {
    /// The clients.
    pub clients: Vec<u64>,
    /// The keys; `None`: all.
    pub keys: Option<Vec<Key>>,
}

impl Tracking {
    /// A state without clients. `seed` is a random number.
    pub fn new(seed: u64) -> Tracking {
        Tracking {
            clients: BTreeMap::new(),
            readers: BTreeMap::new(),
            prefixes: BTreeMap::new(),
            reader_bytes: 0,
            reader_count: 0,
            prefix_bytes: 0,
            reader_bytes_max: usize::MAX,
            prefix_bytes_max: usize::MAX,
            keys_max: KEYS_MAX,
            last_removed: None,
            has_readers: false,
            seed,
            invalidations: Vec::new(),
        }
    }

    /// Whether no client uses tracking.
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// Whether a client uses tracking.
    pub fn contains(&self, client: u64) -> bool {
        self.clients.contains_key(&client)
    }

    /// Whether a client may have cached something since all caches were emptied.
    pub fn has_readers(&self) -> bool {
        self.has_readers
    }

    /// The numbers of clients and of tracked keys.
    pub fn counts(&self) -> (usize, usize) {
        (self.clients.len(), self.readers.len())
    }

    /// The sum of the readers of all tracked keys, and the number of prefixes.
    pub(crate) fn reader_counts(&self) -> (usize, usize) {
        (self.reader_count, self.prefixes.len())
    }

    /// The approximate memory of the tracked keys and prefixes, in bytes.
    pub fn memory(&self) -> usize {
        self.reader_bytes + self.prefix_bytes
    }

    /// Sets how many bytes the node has for them. Prefixes can use half of that.
    pub fn set_memory_max(&mut self, bytes: usize) {
        (self.reader_bytes_max, self.prefix_bytes_max) = (bytes.saturating_sub(self.prefix_bytes), bytes / 2);
    }

    /// Changes the setting `tracking-table-max-keys`.
    pub(crate) fn set_keys_max(&mut self, keys_max: usize) {
        self.keys_max = keys_max;
        self.enforce_limits();
    }

    /// `CLIENT TRACKING ON|OFF [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]`. Returns
    /// whether tracking is now on.
    ///
    /// # Errors
    ///
    /// The reply to an invalid request.
    pub fn configure(
        &mut self,
        client: u64,
        words: &[&[u8]],
        is_connected: impl Fn(u64) -> bool,
    ) -> Result<bool, CommandError> {
        let options = TrackingOptions::parse(&words[3..], is_connected)?;
        match &*to_option(words[2]) {
            "on" => {
                let old = self.clients.get(&client).map(|client| &client.options);
                // Each prefix is compared with all others, so their number must be limited first.
                if options.prefixes.len() + old.map_or(0, |old| old.prefixes.len()) > PREFIXES_MAX {
                    return Err(CommandError::new("too many prefixes: a client can have 1000"));
                }
                let options = options.merged_with(old)?;
                let added: usize = options.prefixes.iter().map(|prefix| prefix.len() + KEY_BYTES).sum();
                if added
                    > SUBSCRIPTIONS_BYTES_MAX.min(self.prefix_bytes_max).saturating_sub(self.prefix_bytes)
                {
                    let text = "the clients of this node have too many prefixes; connect to another node";
                    return Err(CommandError::new(text));
                }
                self.set_options(client, options);
                Ok(true)
            }
            "off" => {
                self.remove(client);
                Ok(false)
            }
            _ => Err(CommandError::syntax()),
        }
    }

    /// Replaces the options of a client, and registers it for its prefixes.
    fn set_options(&mut self, client: u64, options: TrackingOptions) {
        for prefix in &options.prefixes {
            if self.prefixes.entry(prefix.clone()).or_default().insert(client) {
                self.prefix_bytes += prefix.len() + KEY_BYTES;
            }
        }
        let tracked = self.clients.entry(client).or_default();
        (tracked.options, tracked.is_redirect_broken) = (options, false);
    }

    /// Ends the tracking of a client.
    pub fn remove(&mut self, client: u64) {
        let Some(tracked) = self.clients.remove(&client) else { return };
        for prefix in &tracked.options.prefixes {
            self.prefix_bytes -= prefix.len() + KEY_BYTES;
            if let Some(clients) = self.prefixes.get_mut(prefix) {
                clients.remove(&client);
                if clients.is_empty() {
                    self.prefixes.remove(prefix);
                }
            }
        }
        if self.clients.is_empty() {
            self.forget_keys();
        }
    }

    /// Stops tracking all keys.
    fn forget_keys(&mut self) {
        self.readers.clear();
        (self.reader_bytes, self.reader_count, self.has_readers) = (0, 0, false);
    }

    /// Ends the effect of CLIENT CACHING, which is for one command or transaction.
    pub fn end_caching(&mut self, client: u64) {
        if let Some(client) = self.clients.get_mut(&client) {
            client.is_caching_given = false;
        }
    }

    /// The number that identifies a client in log entries.
    pub fn origin_of(&self, client: u64) -> Origin {
        Origin(self.seed.wrapping_add(client))
    }

    /// The number that identifies a client in log entries. `None` unless the client has the option `NOLOOP`.
    pub fn origin(&self, client: u64) -> Option<Origin> {
        let tracked = self.clients.get(&client).filter(|tracked| tracked.options.no_loop);
        tracked.map(|_| self.origin_of(client))
    }

    /// The number that identifies a client in log entries, if it may cache the result of its present command.
    pub fn caching_origin(&self, client: u64) -> Option<Origin> {
        self.clients.get(&client)?.may_cache().then(|| self.origin_of(client))
    }

    /// Tracks the keys that a client reads with a command. Must be called before the command is sent to the
    /// leader, so that no change is missed. For a script, these are the keys in its arguments.
    pub fn record_reads(&mut self, client: u64, command: &Command, arguments: &[&[u8]]) {
        let Some(tracked) = self.clients.get_mut(&client).filter(|it| it.may_cache()) else { return };
        let is_script = matches!(command.run, Run::Script { .. });
        if !command.flags.has(Flags::READONLY) && !is_script {
            return;
        }
        tracked.awaits_script |= is_script;
        self.has_readers |= is_script;
        let keys = command.keys_among(arguments).unwrap_or_default();
        self.track(client, keys.into_iter().map(|(key, _)| Key::new(key)), None);
    }

    /// Tracks the other keys that a script has read in the log entry at `index`, if its client is one of this
    /// node. Must be called before the changes of that entry are reported.
    pub fn record_script_reads(&mut self, index: Index, UndeclaredKeys { reader, keys }: UndeclaredKeys) {
        let client = reader.0.wrapping_sub(self.seed);
        let Some(tracked) = self.clients.get_mut(&client) else { return };
        let Some(keys) = keys else { return self.invalidate_all() };
        // The script itself may have changed a key after reading it.
        let read_at = index.previous();
        if tracked.awaits_script {
            self.set_read_at(client, read_at);
        }
        self.track(client, keys.into_iter(), Some(read_at));
    }

    /// Adds a client to the readers of keys. `read_at` is `None` if it has not read them yet.
    fn track(&mut self, client: u64, keys: impl Iterator<Item = Key>, read_at: Option<Index>) {
        let Some(tracked) = self.clients.get_mut(&client) else { return };
        for key in keys {
            self.has_readers = true;
            let mut is_cached = true;
            if tracked.options.mode != Mode::Broadcast {
                let readers = self.readers.entry(key.clone()).or_insert_with(|| {
                    self.reader_bytes += key.as_bytes().len() + KEY_BYTES;
                    SmallVec::new()
                });
                if let Some(reader) = readers.iter_mut().find(|reader| reader.client == client) {
                    reader.read_at = reader.read_at.min(read_at.unwrap_or(reader.read_at));
                } else {
                    is_cached = false;
                    readers.push(Reader { client, read_at: read_at.unwrap_or(Index(0)) });
                    self.reader_bytes += size_of::<Reader>();
                    self.reader_count += 1;
                }
            }
            if read_at.is_none() || tracked.awaits_script {
                tracked.reading.entry(key).or_insert(ReadInProgress { is_cached, changed_at: Index(0) });
            }
        }
        self.enforce_limits();
    }

    /// Tracks the keys that the commands of a transaction read.
    pub fn record_all_reads<'a>(&mut self, client: u64, commands: impl Iterator<Item = Invocation<'a>>) {
        for invocation in commands {
            self.record_reads(client, invocation.command, &invocation.arguments());
        }
    }

    /// Stops tracking some keys if there are too many. The clients that have read them must remove them from
    /// their caches, because later changes will not be reported.
    pub(super) fn enforce_limits(&mut self) {
        let keys_max = if self.keys_max == 0 { usize::MAX } else { self.keys_max };
        let bytes_max = TRACKED_BYTES_MAX.min(self.reader_bytes_max);
        while self.readers.len() > keys_max || self.reader_bytes > bytes_max {
            // Continue after the key that was removed last, so that no key is removed more often than others.
            let start = self.last_removed.take().map_or(Bound::Unbounded, Bound::Excluded);
            let next =
                self.readers.range((start, Bound::Unbounded)).next().or_else(|| self.readers.iter().next());
            let key = next.expect("there are too many").0.clone();
            for Reader { client, .. } in self.take_readers(&key) {
                // No later change of the key will be reported.
                self.note_change(client, &key, Index(u64::MAX));
                self.invalidate(vec![client], vec![key.clone()]);
            }
            self.last_removed = Some(key);
        }
    }

    /// Stops tracking a key. Returns the clients that have read it.
    fn take_readers(&mut self, key: &Key) -> SmallVec<[Reader; 2]> {
        let Some(mut readers) = self.readers.remove(key) else { return SmallVec::new() };
        self.reader_bytes -= key.as_bytes().len() + KEY_BYTES + readers.len() * size_of::<Reader>();
        self.reader_count -= readers.len();
        // A client that has changed to BCAST since then gets a message for its prefix.
        let has_mode_read = |tracked: &TrackingClient| tracked.options.mode != Mode::Broadcast;
        readers.retain(|reader| self.clients.get(&reader.client).is_some_and(has_mode_read));
        readers
    }

    /// Keeps only the readers of a key for which `is_kept` returns `true`. They are taken out of the table
    /// meanwhile, so that `is_kept` can change the rest of the state.
    fn retain_readers(&mut self, key: &Key, mut is_kept: impl FnMut(&mut Tracking, &mut Reader) -> bool) {
        let mut readers = self.take_readers(key);
        readers.retain(|reader| is_kept(self, reader));
        if !readers.is_empty() {
            self.reader_bytes += key.as_bytes().len() + KEY_BYTES + readers.len() * size_of::<Reader>();
            self.reader_count += readers.len();
            self.readers.insert(key.clone(), readers);
        }
    }

    /// If the client is reading the key, records that the log entry `changed_at` has changed it, and returns
    /// `true`. `reply_written` then decides whether the reply is outdated.
    fn note_change(&mut self, client: u64, key: &Key, changed_at: Index) -> bool {
        let reading = self.clients.get_mut(&client).and_then(|client| client.reading.get_mut(key));
        reading.map(|reading| reading.changed_at = changed_at).is_some()
    }

    /// A read of a client was executed. The reply takes log entries up to this one into account. To be called
    /// before [`Tracking::reply_written`].
    pub fn set_read_at(&mut self, client: u64, index: Index) {
        if let Some(tracked) = self.clients.get_mut(&client) {
            // A long reply can have several parts.
            tracked.read_at = Some(tracked.read_at.map_or(index, |earlier| earlier.min(index)));
        }
    }

    /// Reports the keys that have changed after a client has read them, but before its reply was written.
    /// Must be called after each part of the reply was written. `is_complete`: whether this was the last
    /// part.
    pub fn reply_written(&mut self, client: u64, is_complete: bool) {
        let Some(tracked) = self.clients.get_mut(&client) else { return };
        if tracked.has_lost_script_reads {
            tracked.has_lost_script_reads = !is_complete;
            self.invalidations.push(Invalidation { clients: vec![client], keys: None });
        }
        // If this part has no index, because it has writes, the index of a later part must not count for it.
        let read_at = *tracked.read_at.get_or_insert(Index(0));
        let is_changed = |reading: &ReadInProgress| reading.changed_at > read_at;
        let changed = tracked.reading.iter().filter(|(_, reading)| is_changed(reading));
        let keys: Vec<Key> = changed.map(|(key, _)| key.clone()).collect();
        if is_complete {
            (tracked.read_at, tracked.awaits_script) = (None, false);
            for (key, reading) in std::mem::take(&mut tracked.reading) {
                if is_changed(&reading) {
                    self.retain_readers(&key, |_, reader| reader.client != client);
                } else if let Some(readers) = self.readers.get_mut(&key) {
                    let reader = readers.iter_mut().find(|reader| reader.client == client);
                    // A client can keep the replies to several commands for a key, so the oldest one counts.
                    if let Some(reader) = reader {
                        reader.read_at =
                            if reading.is_cached { reader.read_at.min(read_at) } else { read_at };
                    }
                }
            }
        }
        if !keys.is_empty() {
            self.invalidations.push(Invalidation { clients: vec![client], keys: Some(keys) });
        }
    }

    /// Tells clients which keys were changed by these log entries.
    pub fn report_changes(&mut self, entries: &[(Index, Vec<OutdatedKey>)]) {
        if self.clients.is_empty() {
            return;
        }
        // The data may have grown, and left less memory for the tracked keys.
        self.enforce_limits();
        let outdated = || entries.iter().flat_map(|(index, keys)| keys.iter().map(move |key| (*index, key)));
        // After FLUSHALL, for example, all keys are outdated.
        if outdated().any(|(_, outdated)| outdated.key.is_none()) {
            return self.invalidate_all();
        }
        let mut changed: BTreeMap<u64, Vec<Key>> = BTreeMap::new();
        for (index, OutdatedKey { key, origin }) in outdated() {
            let Some(key) = key else { continue };
            self.retain_readers(key, |tracking, Reader { client, read_at }| {
                // A client with `NOLOOP` may have cached the value that it has written.
                let is_own = origin.is_some() && *origin == tracking.origin(*client);
                if is_own || index <= *read_at {
                    return true;
                }
                // If the client is reading the key, `reply_written` decides whether the reply is outdated.
                let is_reading = tracking.note_change(*client, key, index);
                if !is_reading || tracking.take_cached(*client, key) {
                    changed.entry(*client).or_default().push(key.clone());
                }
                is_reading
            });
        }
        changed.into_iter().for_each(|(client, keys)| self.invalidate(vec![client], keys));
        if !self.prefixes.is_empty() {
            let keys = outdated().filter_map(|(index, key)| Some((key.key.as_ref()?, key.origin, index)));
            self.broadcast(&keys.collect::<Vec<_>>());
        }
    }

    /// Whether a client may have cached an earlier value of a key that it is reading, and was not told yet
    /// that this value is outdated. Clears that mark, so the caller must tell the client.
    fn take_cached(&mut self, client: u64, key: &Key) -> bool {
        let reading = self.clients.get_mut(&client).and_then(|client| client.reading.get_mut(key));
        reading.is_some_and(|reading| std::mem::take(&mut reading.is_cached))
    }

    /// Tells clients with the option `BCAST` which changed keys have one of their prefixes. All clients of a
    /// prefix get the same message. But a client with `NOLOOP` that has changed one of the keys gets a
    /// message without this key.
    fn broadcast(&mut self, keys: &[(&Key, Option<Origin>, Index)]) {
        let (mut messages, mut being_read) = (Vec::new(), Vec::new());
        for (prefix, clients) in &self.prefixes {
            let matching: Vec<_> =
                keys.iter().filter(|(key, ..)| key.as_bytes().starts_with(prefix)).collect();
            // The keys that were not changed by the client `own`. `None`: all changed keys.
            let changed_by_others = |own: Option<Origin>| -> Vec<Key> {
                let keys = matching.iter().filter(|(_, origin, _)| origin.is_none() || *origin != own);
                let different: BTreeSet<&Key> = keys.map(|(key, ..)| *key).collect();
                different.into_iter().cloned().collect()
            };
            let has_changed_key = |client: &&u64| {
                let own = self.origin(**client);
                own.is_some() && matching.iter().any(|(_, origin, _)| *origin == own)
            };
            for client in clients {
                let (own, reading) = (self.origin(*client), &self.clients[client].reading);
                let changed = matching.iter().filter(|(_, origin, _)| origin.is_none() || *origin != own);
                let changed = changed.filter(|(key, ..)| !reading.is_empty() && reading.contains_key(*key));
                being_read.extend(changed.map(|(key, _, index)| (*client, *key, *index)));
            }
            let (writers, others): (Vec<u64>, Vec<u64>) = clients.iter().partition(has_changed_key);
            messages.push((others, changed_by_others(None)));
            let own_message = |client| (vec![client], changed_by_others(self.origin(client)));
            messages.extend(writers.into_iter().map(own_message));
        }
        for (client, key, index) in being_read {
            self.note_change(client, key, index);
        }
        messages.into_iter().for_each(|(clients, keys)| self.invalidate(clients, keys));
    }

    /// Tells clients to remove keys from their caches.
    fn invalidate(&mut self, clients: Vec<u64>, keys: Vec<Key>) {
        if !clients.is_empty() && !keys.is_empty() {
            self.invalidations.push(Invalidation { clients, keys: Some(keys) });
        }
    }

    /// Tells all clients to empty their caches.
    pub fn invalidate_all(&mut self) {
        self.forget_keys();
        for client in self.clients.values_mut() {
            client.has_lost_script_reads = client.awaits_script;
            client.reading.values_mut().for_each(|reading| reading.changed_at = Index(u64::MAX));
        }
        let clients: Vec<u64> = self.clients.keys().copied().collect();
        if !clients.is_empty() {
            self.invalidations.push(Invalidation { clients, keys: None });
        }
    }

    /// Returns the messages for clients since the last call, in the order in which they must be sent.
    pub fn take_invalidations(&mut self) -> Vec<Invalidation> {
        std::mem::take(&mut self.invalidations)
    }

    /// The other connection that gets the messages for a client; `Some(None)`: the client gets them itself.
    /// `None`: the client does not use tracking.
    pub fn redirect(&self, client: u64) -> Option<Option<u64>> {
        self.clients.get(&client).map(|client| client.options.redirect)
    }

    /// The clients whose messages go to another connection.
    pub fn redirecting(&self) -> Vec<u64> {
        self.clients
            .iter()
            .filter(|(_, client)| client.options.redirect.is_some())
            .map(|(id, _)| *id)
            .collect()
    }

    /// Records that the other connection that should get the messages for a client has ended. CLIENT
    /// TRACKINGINFO then shows the flag `broken_redirect`.
    pub fn break_redirect(&mut self, client: u64) {
        if let Some(client) = self.clients.get_mut(&client) {
            client.is_redirect_broken = true;
        }
    }
}

/// Without a random number, for tests.
impl Default for Tracking {
    fn default() -> Tracking {
        Tracking::new(0)
    }
}

/// The id in the option REDIRECT of a CLIENT TRACKING with valid options.
pub fn redirect_of(words: &[&[u8]]) -> Option<u64> {
    TrackingOptions::parse(&words[3..], |_| true).ok()?.redirect
}

impl TrackingOptions {
    /// Parses the options of CLIENT TRACKING. `is_connected`: whether there is a connection with this id.
    fn parse(words: &[&[u8]], is_connected: impl Fn(u64) -> bool) -> Result<TrackingOptions, CommandError> {
        let (mut options, mut modes) = (TrackingOptions::default(), Vec::new());
        let mut rest = words.iter();
        while let Some(word) = rest.next() {
            match &*to_option(word) {
                "redirect" if rest.len() > 0 => {
                    if options.redirect.is_some() {
                        return Err(CommandError::new("A client can only redirect to a single other client"));
                    }
                    let id = u64::try_from(to_integer(rest.next().expect("it is not the last"))?).ok();
                    options.redirect = id.filter(|id| is_connected(*id));
                    if options.redirect.is_none() {
                        let text = "The client ID you want redirect to does not exist";
                        return Err(CommandError::new(text));
                    }
                }
                "prefix" if rest.len() > 0 => {
                    options.prefixes.extend(rest.next().map(|prefix| (*prefix).into()));
                }
                "noloop" => options.no_loop = true,
                "bcast" => modes.push(Mode::Broadcast),
                "optin" => modes.push(Mode::OptIn),
                "optout" => modes.push(Mode::OptOut),
                _ => return Err(CommandError::syntax()),
            }
        }
        let has = |mode| modes.contains(&mode);
        if !has(Mode::Broadcast) && !options.prefixes.is_empty() {
            return Err(CommandError::new("PREFIX option requires BCAST mode to be enabled"));
        }
        if has(Mode::Broadcast) && (has(Mode::OptIn) || has(Mode::OptOut)) {
            return Err(CommandError::new("OPTIN and OPTOUT are not compatible with BCAST"));
        }
        if has(Mode::OptIn) && has(Mode::OptOut) {
            return Err(CommandError::new("You can't specify both OPTIN mode and OPTOUT mode"));
        }
        options.mode = modes.first().copied().unwrap_or_default();
        Ok(options)
    }

    /// Combines these options with the old ones of the client, if it has tracking already. New prefixes are
    /// added to the old ones. As in Redis, tracking must be switched off before some changes of the mode.
    fn merged_with(mut self, old: Option<&TrackingOptions>) -> Result<TrackingOptions, CommandError> {
        let is_broadcast = |options: &TrackingOptions| options.mode == Mode::Broadcast;
        if old.is_some_and(|old| is_broadcast(old) != is_broadcast(&self)) {
            let text = "You can't switch BCAST mode on/off before disabling tracking for this client, and \
                        then re-enabling it with a different mode.";
            return Err(CommandError::new(text));
        }
        if let (Some(Mode::OptIn), Mode::OptOut) | (Some(Mode::OptOut), Mode::OptIn) =
            (old.map(|old| old.mode), self.mode)
        {
            let text = "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and \
                        then re-enabling it with a different mode.";
            return Err(CommandError::new(text));
        }
        let old_prefixes = old.map_or(&[][..], |old| &old.prefixes);
        for (at, prefix) in self.prefixes.iter().enumerate() {
            let find_overlap = |others: &[Box<[u8]>]| {
                others.iter().find(|other| other.starts_with(prefix) || prefix.starts_with(other)).cloned()
            };
            let existing = find_overlap(old_prefixes).map(|other| (other, "an existing"));
            let provided = find_overlap(&self.prefixes[at + 1..]).map(|other| (other, "another provided"));
            if let Some((other, which)) = existing.or(provided) {
                let [prefix, other] = [prefix, &other].map(|prefix| prefix.escape_ascii());
                let text = format!(
                    "Prefix '{prefix}' overlaps with {which} prefix '{other}'. Prefixes for a single client \
                     must not overlap."
                );
                return Err(CommandError::new(&text));
            }
        }
        // BCAST without the option PREFIX means all keys. This is stored as the empty prefix, unless the
        // client has this prefix already.
        let needs_all_keys = self.mode == Mode::Broadcast && self.prefixes.is_empty();
        let had_all_keys = old_prefixes.iter().any(|prefix| prefix.is_empty());
        self.prefixes.extend_from_slice(old_prefixes);
        if needs_all_keys && !had_all_keys {
            self.prefixes.push(Box::default());
        }
        Ok(self)
    }
}

/// `CLIENT CACHING YES|NO`
pub(crate) fn caching(call: &mut Call<'_, '_>) {
    let mut tracking = call.node.tracking.borrow_mut();
    let tracked = tracking.clients.get_mut(&call.client.id);
    let Some(tracked) = tracked else {
        return call.reply.error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT \
             mode enabled",
        );
    };
    match (&*to_option(call.words[2]), tracked.options.mode) {
        ("yes", Mode::OptIn) | ("no", Mode::OptOut) => {
            tracked.is_caching_given = true;
            call.reply.ok();
        }
        ("yes", _) => {
            call.reply.error("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
        }
        ("no", _) => {
            call.reply.error("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
        }
        _ => call.reply.error("ERR syntax error"),
    }
}

/// The id of the connection that gets the messages for a client. 0: the client itself; -1: it has no
/// tracking.
fn redirect_number(tracked: Option<&TrackingClient>) -> i64 {
    let number = |tracked: &TrackingClient| tracked.options.redirect.unwrap_or(0);
    tracked.map_or(-1, |tracked| i64::try_from(number(tracked)).unwrap_or(i64::MAX))
}

/// `CLIENT GETREDIR`
pub(crate) fn get_redirect(call: &mut Call<'_, '_>) {
    let tracking = call.node.tracking.borrow();
    call.reply.integer(redirect_number(tracking.clients.get(&call.client.id)));
}

/// `CLIENT TRACKINGINFO`
pub(crate) fn info(call: &mut Call<'_, '_>) {
    let tracking = call.node.tracking.borrow();
    let tracked = tracking.clients.get(&call.client.id);
    let mut flags = vec![if tracked.is_some() { "on" } else { "off" }];
    if let Some(TrackingClient { options, is_caching_given, is_redirect_broken, .. }) = tracked {
        flags.extend(match options.mode {
            Mode::Read => None,
            Mode::OptIn => Some("optin"),
            Mode::OptOut => Some("optout"),
            Mode::Broadcast => Some("bcast"),
        });
        let caching = if options.mode == Mode::OptIn { "caching-yes" } else { "caching-no" };
        flags.extend(is_caching_given.then_some(caching));
        flags.extend(options.no_loop.then_some("noloop"));
        flags.extend(is_redirect_broken.then_some("broken_redirect"));
    }
    call.reply.map(3);
    call.reply.bulk(b"flags");
    call.reply.set(flags.len());
    flags.into_iter().for_each(|flag| call.reply.bulk(flag.as_bytes()));
    call.reply.bulk(b"redirect");
    call.reply.integer(redirect_number(tracked));
    call.reply.bulk(b"prefixes");
    let mut prefixes = tracked.map(|tracked| tracked.options.prefixes.clone()).unwrap_or_default();
    prefixes.sort_unstable();
    call.reply.array(prefixes.len());
    prefixes.iter().for_each(|prefix| call.reply.bulk(prefix));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::find_name;

    /// The tracking of some clients, numbered from 1, each with these options of CLIENT TRACKING.
    fn tracking(options: &[&str]) -> Tracking {
        let mut tracking = Tracking::default();
        (1..)
            .zip(options)
            .for_each(|(client, options)| configure(&mut tracking, client, options).expect("valid"));
        tracking
    }

    fn configure(tracking: &mut Tracking, client: u64, options: &str) -> Result<(), String> {
        let line = format!("CLIENT TRACKING {options}");
        let words: Vec<&[u8]> = line.trim_end().split(' ').map(str::as_bytes).collect();
        tracking.configure(client, &words, |id| id < 9).map(drop).map_err(|error| error.0.into())
    }

    fn read(tracking: &mut Tracking, client: u64, key: &str) {
        tracking.record_reads(client, find_name(b"get").expect("a command"), &[key.as_bytes()]);
    }

    /// Reports changes of keys. `a1` means that client 1 has changed the key `a`.
    fn change(tracking: &mut Tracking, keys: &[&str]) {
        change_at(tracking, 1, keys);
    }

    /// Reports changes of keys by the log entry with this index.
    fn change_at(tracking: &mut Tracking, index: u64, keys: &[&str]) {
        let outdated = keys.iter().map(|text| {
            let (key, client) = text.split_at(1);
            let origin = client.parse().ok().and_then(|client| tracking.origin(client));
            OutdatedKey { key: Some(key.into()), origin }
        });
        let outdated: Vec<_> = outdated.collect();
        tracking.report_changes(&[(Index(index), outdated)]);
    }

    /// The messages to clients since the last call: `1:a,b` means that client 1 must remove the keys `a` and
    /// `b`, `1:*` that it must remove all.
    fn sent_messages(tracking: &mut Tracking) -> Vec<String> {
        let text = |Invalidation { clients, keys }: Invalidation| {
            let clients: Vec<String> = clients.iter().map(u64::to_string).collect();
            let keys = keys.map_or("*".to_owned(), |keys| {
                let mut keys: Vec<_> =
                    keys.iter().map(|key| key.as_bytes().escape_ascii().to_string()).collect();
                keys.sort();
                keys.join(",")
            });
            format!("{}:{keys}", clients.join("+"))
        };
        let mut all: Vec<String> = tracking.take_invalidations().into_iter().map(text).collect();
        all.sort();
        all
    }

    #[test]
    fn a_client_that_changes_to_broadcasts_is_told_once() {
        let mut tracking = tracking(&["ON", "ON"]);
        read(&mut tracking, 1, "a");
        tracking.reply_written(1, true);
        configure(&mut tracking, 1, "OFF").expect("valid");
        configure(&mut tracking, 1, "ON BCAST").expect("valid");
        change(&mut tracking, &["a"]);
        assert_eq!(sent_messages(&mut tracking), ["1:a"]);
    }

    #[test]
    fn a_client_is_told_once_of_the_keys_that_it_has_read() {
        let mut tracking = tracking(&["ON", "ON"]);
        for (client, key) in [(1, "a"), (1, "b"), (2, "b")] {
            read(&mut tracking, client, key);
            tracking.reply_written(client, true);
        }
        change(&mut tracking, &["a", "b", "c"]);
        assert_eq!(sent_messages(&mut tracking), ["1:a,b", "2:b"]);
        change(&mut tracking, &["a", "b"]);
        assert_eq!(sent_messages(&mut tracking), [""; 0]);
        assert_eq!((tracking.reader_bytes, tracking.counts()), (0, (2, 0)));
    }

    #[test]
    fn only_changes_after_the_read_are_reported() {
        let mut tracking = tracking(&["ON"]);
        // The leader has executed entry 5 before this read. This node executes entries 4 and 5 later.
        read(&mut tracking, 1, "a");
        change_at(&mut tracking, 4, &["a"]);
        tracking.set_read_at(1, Index(5));
        tracking.reply_written(1, true);
        change_at(&mut tracking, 5, &["a"]);
        assert_eq!(sent_messages(&mut tracking), [""; 0], "the value is cached, and not outdated");
        // The client reads the key again, although it has cached it.
        read(&mut tracking, 1, "a");
        change_at(&mut tracking, 6, &["a"]);
        assert_eq!(sent_messages(&mut tracking), ["1:a"], "the cached value is outdated");
        change_at(&mut tracking, 7, &["a"]);
        tracking.set_read_at(1, Index(6));
        tracking.reply_written(1, true);
        assert_eq!(sent_messages(&mut tracking), ["1:a"], "so is the value in the reply");
        change_at(&mut tracking, 8, &["a"]);
        assert_eq!(sent_messages(&mut tracking), [""; 0], "the client was told already");
        assert_eq!((tracking.reader_bytes, tracking.counts()), (0, (1, 0)));
    }

    #[test]
    fn a_second_read_does_not_hide_a_change_from_the_first() {
        let mut tracking = tracking(&["ON"]);
        // The leader executes entry 6 between the reads, and this node only after both.
        for index in [5, 6] {
            read(&mut tracking, 1, "a");
            tracking.set_read_at(1, Index(index));
            tracking.reply_written(1, true);
        }
        change_at(&mut tracking, 6, &["a"]);
        assert_eq!(sent_messages(&mut tracking), ["1:a"]);
    }

    #[test]
    fn a_reply_in_parts_is_as_old_as_its_first_part() {
        let mut tracking = tracking(&["ON"]);
        read(&mut tracking, 1, "a");
        tracking.set_read_at(1, Index(5));
        tracking.reply_written(1, false);
        change_at(&mut tracking, 6, &["a"]);
        tracking.set_read_at(1, Index(7));
        tracking.reply_written(1, true);
        assert_eq!(sent_messages(&mut tracking), ["1:a"]);
    }

    #[test]
    fn a_change_between_a_part_with_writes_and_a_part_with_reads_is_reported() {
        let mut tracking = tracking(&["ON"]);
        read(&mut tracking, 1, "a");
        tracking.reply_written(1, false);
        tracking.set_read_at(1, Index(7));
        tracking.reply_written(1, true);
        change_at(&mut tracking, 6, &["a"]);
        assert_eq!(sent_messages(&mut tracking), ["1:a"]);
    }

    #[test]
    fn a_change_during_a_read_is_reported_again_after_the_reply() {
        for options in ["ON", "ON BCAST"] {
            let mut tracking = tracking(&[options]);
            read(&mut tracking, 1, "a");
            read(&mut tracking, 1, "b");
            change(&mut tracking, &["a"]);
            // With BCAST, the client may have cached the key without having read it through this node.
            assert_eq!(sent_messages(&mut tracking).len(), usize::from(options == "ON BCAST"));
            tracking.reply_written(1, false);
            assert_eq!(sent_messages(&mut tracking), ["1:a"]);
            tracking.reply_written(1, true);
            assert_eq!(sent_messages(&mut tracking), ["1:a"]);
            tracking.reply_written(1, true);
            assert_eq!(sent_messages(&mut tracking), [""; 0]);
            // The same if all caches are emptied meanwhile.
            read(&mut tracking, 1, "a");
            tracking.invalidate_all();
            tracking.reply_written(1, true);
            assert_eq!(sent_messages(&mut tracking), ["1:*", "1:a"], "{options}");
            assert!(!tracking.has_readers());
        }
    }

    #[test]
    fn clients_choose_what_they_are_told() {
        let options = [
            "ON BCAST PREFIX a PREFIX b",
            "ON BCAST",
            "ON OPTIN",
            "ON OPTOUT",
            "ON NOLOOP",
            "ON BCAST NOLOOP",
        ];
        let mut tracking = tracking(&options);
        for client in 3..=5 {
            read(&mut tracking, client, "a");
            tracking.reply_written(client, true);
        }
        change(&mut tracking, &["a5", "c"]);
        assert_eq!(
            sent_messages(&mut tracking),
            ["1:a", "2+6:a,c", "4:a"],
            "5 has changed it, and 3 has not asked"
        );
        for client in [3, 4] {
            tracking.clients.get_mut(&client).expect("it exists").is_caching_given = true;
            read(&mut tracking, client, "a");
            tracking.reply_written(client, true);
        }
        change(&mut tracking, &["a6", "b"]);
        assert_eq!(sent_messages(&mut tracking), ["1:a", "1:b", "2:a,b", "3:a", "5:a", "6:b"]);
    }

    #[test]
    fn the_number_of_tracked_keys_is_limited() {
        let mut tracking = tracking(&["ON"]);
        tracking.set_keys_max(2);
        for key in ["a", "b", "c", "d"] {
            read(&mut tracking, 1, key);
            tracking.reply_written(1, true);
        }
        let mut forgotten = sent_messages(&mut tracking);
        assert_eq!((forgotten.len(), tracking.counts()), (2, (1, 2)));
        change(&mut tracking, &["a", "b", "c", "d"]);
        forgotten.extend(sent_messages(&mut tracking));
        let mut keys: Vec<&str> = forgotten.iter().flat_map(|it| it[2..].split(',')).collect();
        keys.sort_unstable();
        assert_eq!(keys, ["a", "b", "c", "d"], "each key is reported once");
        read(&mut tracking, 1, &"x".repeat(100));
        tracking.remove(1);
        assert_eq!((tracking.reader_bytes, tracking.prefix_bytes, tracking.has_readers()), (0, 0, false));
    }

    /// The texts begin like those of Redis 7.0.15.
    #[test]
    fn invalid_options_are_rejected() {
        let mut tracking = Tracking::default();
        for (options, error) in [
            ("ON PREFIX a", "PREFIX option requires BCAST mode to be enabled"),
            (
                "ON BCAST PREFIX a PREFIX ab",
                "Prefix 'a' overlaps with another provided prefix 'ab'. Prefixes for a single client",
            ),
            ("ON BCAST PREFIX a PREFIX b", ""),
            (
                "ON BCAST PREFIX ab",
                "Prefix 'ab' overlaps with an existing prefix 'a'. Prefixes for a single client",
            ),
            ("ON", "You can't switch BCAST mode on/off before disabling tracking for this client"),
            ("ON REDIRECT 99", "The client ID you want redirect to does not exist"),
            ("OFF", ""),
            ("ON OPTIN OPTOUT", "You can't specify both OPTIN mode and OPTOUT mode"),
            ("ON BCAST OPTIN", "OPTIN and OPTOUT are not compatible with BCAST"),
            ("ON OPTIN", ""),
            ("ON OPTOUT", "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client"),
            ("ON NOLOOP", ""),
            ("MAYBE", "syntax error"),
            ("ON FOO", "syntax error"),
            ("ON REDIRECT", "syntax error"),
            ("ON REDIRECT 1 REDIRECT 2", "A client can only redirect to a single other client"),
            ("OFF NOLOOP", ""),
            ("ON BCAST", ""),
            ("ON BCAST", ""),
            ("OFF", ""),
        ] {
            let result = configure(&mut tracking, 7, options).err().unwrap_or_default();
            let wanted = if error.is_empty() { String::new() } else { format!("ERR {error}") };
            assert!(
                result.starts_with(&wanted) && result.is_empty() == wanted.is_empty(),
                "{options}: {result}"
            );
        }
        assert!(tracking.is_empty() && tracking.prefixes.is_empty());
        assert_eq!(tracking.prefix_bytes, 0);
    }
}
