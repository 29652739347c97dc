//! The clients that wait for an element of a list or sorted set, in the order of their arrival.
//!
//! This queue is part of the replicated state. So all nodes agree on which client gets an element, and all
//! clients keep their places in the queue when the leader changes.
//!
//! A client belongs to the node that it is connected to. That node follows the log, and replies to the client
//! when an entry has served it ([`BlockingEvent`]). It also removes clients that have disconnected or have
//! waited long enough, with another log entry.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use quorate_base::codec::{
    DecodeError, {self},
};
use quorate_base::limits::BLOCKED_BYTES_MAX;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::equal_replies::EqualReplies;
use crate::bytes::Bytes;
use crate::keys::key::Key;
use crate::types::Database;
use crate::value::Value;

/// Identifies a blocked request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct BlockedId {
    /// The node that the client is connected to.
    pub node: u16,
    /// The number of the request on that node.
    pub request: u64,
}

/// A client that waits, with its command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BlockedClient {
    /// Its request.
    pub id: BlockedId,
    /// The number of the database with the keys.
    pub database: u8,
    /// The keys that it waits for.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub keys: Vec<Key>,
    /// The command to execute when one of the keys has an element, encoded as a batch.
    pub command: Bytes,
}

/// What a log entry has done with a request that may block.
#[derive(Clone, PartialEq, Debug)]
pub enum BlockingEvent {
    /// The request was executed at once. The reply to the log entry contains its reply.
    Executed,
    /// The request waits.
    Blocked,
    /// A request that was waiting has been executed, with this reply.
    Served(Value),
    /// A request that was waiting has been removed without being executed. This is its command.
    Removed(Bytes),
}

/// Places in the queue. A lower one is served first.
type Place = u64;

/// The consumer group of a client; `None` if it has none, or if that is not known yet.
pub type GroupName = Option<Arc<[u8]>>;

/// All blocked clients.
#[derive(Clone, Default, Debug)]
pub struct BlockedClients {
    clients: BTreeMap<Place, BlockedClient>,
    places: BTreeMap<BlockedId, Place>,
    /// The clients that wait for each key, by their consumer groups. When a group has read all entries, its
    /// other consumers need not be visited.
    keys: BTreeMap<(u8, Key), BTreeMap<GroupName, BTreeSet<Place>>>,
    /// The group of each client that has one.
    groups: BTreeMap<Place, Arc<[u8]>>,
    /// The clients that [`BlockedClients::find_groups`] has not seen yet.
    unsorted: BTreeSet<Place>,
    /// Approximate size in memory, in bytes.
    bytes: usize,
    /// The sum of the hashes of all clients.
    digest: u64,
    /// What the latest log entry has done with requests.
    events: Vec<(BlockedId, BlockingEvent)>,
    /// See [`BlockedClients::keep_replies_of`].
    own_node: Option<u16>,
    /// The replies in `events` that further clients can share.
    replies: EqualReplies,
    /// Keys for which clients wait, and to which commands may have added elements.
    ready: VecDeque<(Database, Key)>,
}

/// The queue is full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooManyBlocked;

impl BlockedClients {
    /// Whether no client waits.
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// The number of clients that wait.
    pub fn len(&self) -> usize {
        self.clients.len()
    }

    /// Their approximate size in memory, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The nodes with clients that wait.
    pub fn nodes(&self) -> impl Iterator<Item = u16> {
        // Requests are sorted by node. Jumps from the first request of each node to that of the next node.
        let first_node = |range| self.places.range(range).next().map(|(id, _)| id.node);
        let next_node = move |node: &u16| {
            let last_of_node = BlockedId { node: *node, request: u64::MAX };
            first_node((Bound::Excluded(last_of_node), Bound::Unbounded))
        };
        std::iter::successors(first_node((Bound::Unbounded, Bound::Unbounded)), next_node)
    }

    /// The blocked requests of a node.
    pub fn of_node(&self, node: u16) -> impl Iterator<Item = u64> {
        let range = BlockedId { node, request: 0 }..=BlockedId { node, request: u64::MAX };
        self.places.range(range).map(|(id, _)| id.request)
    }

    /// Whether a client waits for a key.
    pub fn is_awaited(&self, database: Database, key: &Key) -> bool {
        self.keys.contains_key(&(database.number(), key.clone()))
    }

    /// All keys that clients wait for.
    pub fn awaited_keys(&self) -> impl Iterator<Item = (Database, Key)> {
        let database = |number| Database::new(number).expect("it was checked when the client was added");
        self.keys.keys().map(move |(number, key)| (database(*number), key.clone()))
    }

    /// `false` if no client waits as a consumer of a group.
    pub fn may_have_groups(&self) -> bool {
        !self.groups.is_empty() || !self.unsorted.is_empty()
    }

    /// All keys that clients wait for, once with each of their groups.
    pub fn awaited_by_groups(&self) -> impl Iterator<Item = (Database, &Key, Option<&[u8]>)> {
        self.keys.iter().flat_map(|((number, key), groups)| {
            let database = Database::new(*number).expect("it was checked when the client was added");
            groups.keys().map(move |group| (database, key, group.as_deref()))
        })
    }

    /// The places of all clients in the queue, with their keys.
    pub fn waiting(&self) -> impl Iterator<Item = (u64, &[Key])> {
        self.clients.iter().map(|(place, client)| (*place, &client.keys[..]))
    }

    /// Sorts new clients into their consumer groups. `group_of` returns the group in a command.
    pub fn find_groups(&mut self, group_of: impl Fn(&[u8]) -> GroupName) {
        while let Some(place) = self.unsorted.pop_first() {
            if let Some(group) = group_of(&self.clients[&place].command) {
                self.remove_from_keys(place);
                self.groups.insert(place, group);
                self.add_to_keys(place);
            }
        }
    }

    /// For each consumer group that waits for a key: the place of its first client, and its name.
    pub fn first_of_groups(&self, database: Database, key: &Key) -> impl Iterator<Item = (u64, GroupName)> {
        let groups = self.keys.get(&(database.number(), key.clone())).into_iter().flatten();
        let named = groups.filter(|(group, _)| group.is_some());
        named.filter_map(|(group, places)| Some((*places.first()?, group.clone())))
    }

    /// The place in the queue of the first client without a consumer group that waits for a key. With
    /// `after`, only considers clients that are behind this place.
    pub fn next_for(&self, database: Database, key: &Key, after: Option<u64>) -> Option<u64> {
        self.next_in(&None, database, key, after)
    }

    /// Like [`BlockedClients::next_for`], for the clients of a group.
    pub fn next_in(
        &self,
        group: &GroupName,
        database: Database,
        key: &Key,
        after: Option<u64>,
    ) -> Option<u64> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let waiting = self.keys.get(&(database.number(), key.clone()))?.get(group)?;
        waiting.range((start, Bound::Unbounded)).next().copied()
    }

    /// The command of the client at a place in the queue.
    ///
    /// # Panics
    ///
    /// If there is none.
    pub fn command(&self, place: u64) -> &Bytes {
        &self.clients[&place].command
    }

    /// Records that a request was executed without waiting.
    pub fn note_executed(&mut self, id: BlockedId) {
        self.events.push((id, BlockingEvent::Executed));
    }

    /// Adds a client at the end of the queue. A request that waits already keeps its place.
    ///
    /// # Errors
    ///
    /// If all clients together would use too much memory.
    pub fn add(&mut self, client: BlockedClient) -> Result<(), TooManyBlocked> {
        self.add_within(client, BLOCKED_BYTES_MAX)
    }

    /// Like [`BlockedClients::add`], with a limit for all clients, in bytes.
    ///
    /// # Errors
    ///
    /// If they would exceed it.
    pub fn add_within(&mut self, client: BlockedClient, bytes_max: usize) -> Result<(), TooManyBlocked> {
        let id = client.id;
        if !self.places.contains_key(&id) {
            if self.bytes + memory(&client) > bytes_max {
                return Err(TooManyBlocked);
            }
            // The place only depends on the clients that wait, so it is the same on a node that has loaded a
            // snapshot.
            let place = self.clients.last_key_value().map_or(0, |(last, _)| last + 1);
            self.insert(place, client);
        }
        self.events.push((id, BlockingEvent::Blocked));
        Ok(())
    }

    /// Adds a client at a place in the queue that is free.
    fn insert(&mut self, place: u64, client: BlockedClient) {
        self.bytes += memory(&client);
        self.digest = self.digest.wrapping_add(hash(place, &client));
        self.places.insert(client.id, place);
        self.clients.insert(place, client);
        self.unsorted.insert(place);
        self.add_to_keys(place);
    }

    /// Removes the client at a place in the queue.
    fn take(&mut self, place: u64) -> BlockedClient {
        self.remove_from_keys(place);
        self.groups.remove(&place);
        self.unsorted.remove(&place);
        let client = self.clients.remove(&place).expect("only clients that wait are removed");
        self.bytes -= memory(&client);
        self.digest = self.digest.wrapping_sub(hash(place, &client));
        self.places.remove(&client.id);
        client
    }

    fn add_to_keys(&mut self, place: u64) {
        let (client, group) = (&self.clients[&place], self.groups.get(&place));
        for key in &client.keys {
            let groups = self.keys.entry((client.database, key.clone())).or_default();
            groups.entry(group.cloned()).or_default().insert(place);
        }
    }

    fn remove_from_keys(&mut self, place: u64) {
        let (client, group) = (&self.clients[&place], self.groups.get(&place).cloned());
        for key in &client.keys {
            let key = (client.database, key.clone());
            // `None` if the command names a key twice, and the first one was already removed.
            let Some(groups) = self.keys.get_mut(&key) else { continue };
            let Some(waiting) = groups.get_mut(&group) else { continue };
            waiting.remove(&place);
            if waiting.is_empty() {
                groups.remove(&group);
            }
            if groups.is_empty() {
                self.keys.remove(&key);
            }
        }
    }

    /// From now on, [`BlockingEvent::Served`] has [`Value::Nil`] for the clients of other nodes, and the
    /// clients of this node share equal replies ([`Value::Shared`]).
    pub fn keep_replies_of(&mut self, node: u16) {
        self.own_node = Some(node);
    }

    /// Removes the client at a place in the queue, and records the reply that it gets.
    pub fn serve(&mut self, place: u64, reply: Value) {
        let id = self.take(place).id;
        let reply = match self.own_node {
            Some(node) if node == id.node => self.replies.share(reply),
            Some(_) => Value::Nil,
            None => reply,
        };
        self.events.push((id, BlockingEvent::Served(reply)));
    }

    /// Removes a request. Returns whether it was waiting.
    pub fn remove(&mut self, id: BlockedId) -> bool {
        let Some(place) = self.places.get(&id).copied() else { return false };
        let command = self.take(place).command;
        self.events.push((id, BlockingEvent::Removed(command)));
        true
    }

    /// Records that a command may have added elements to these keys. `serve` in
    /// `commands/execute/blocked_clients.rs` then serves the clients that wait for them.
    pub fn add_ready(&mut self, keys: impl IntoIterator<Item = (Database, Key)>) {
        self.ready.extend(keys);
    }

    /// The number of keys that were recorded with [`BlockedClients::add_ready`].
    pub(crate) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// Forgets those that were recorded after the first `count`, because their changes were undone.
    pub(crate) fn truncate_ready(&mut self, count: usize) {
        self.ready.truncate(count);
    }

    /// Returns and removes the keys that were recorded with [`BlockedClients::add_ready`].
    pub fn take_ready(&mut self) -> VecDeque<(Database, Key)> {
        std::mem::take(&mut self.ready)
    }

    /// Removes the events of earlier log entries. Called before an entry is executed.
    pub fn clear_events(&mut self) {
        self.take_events();
    }

    /// Returns and removes the events of the latest log entry.
    pub fn take_events(&mut self) -> Vec<(BlockedId, BlockingEvent)> {
        if !self.events.is_empty() {
            self.replies = EqualReplies::default();
        }
        std::mem::take(&mut self.events)
    }

    /// A hash that is equal on all nodes; 0 if no client waits.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// The encoding in snapshots.
    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(&self.clients.iter().collect::<Vec<_>>())
    }

    /// Decodes clients from a snapshot.
    pub(crate) fn decode(bytes: &[u8]) -> Result<BlockedClients, DecodeError> {
        let EncodedQueue(clients) = codec::decode(bytes)?;
        let mut blocked = BlockedClients::default();
        for QueuedClient { place, client } in clients {
            let is_new = !blocked.clients.contains_key(&place) && !blocked.places.contains_key(&client.id);
            if !is_new || Database::new(client.database).is_none() {
                return Err(DecodeError);
            }
            blocked.insert(place, client);
        }
        // A snapshot has no block for an empty queue.
        if blocked.is_empty() { Err(DecodeError) } else { Ok(blocked) }
    }
}

/// Ignores the events.
impl PartialEq for BlockedClients {
    fn eq(&self, other: &BlockedClients) -> bool {
        self.clients == other.clients
    }
}

impl Eq for BlockedClients {}

/// The queue in a snapshot.
#[derive(Deserialize)]
struct EncodedQueue(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<QueuedClient>);

/// A client with its place in the queue.
#[derive(Deserialize)]
struct QueuedClient {
    place: u64,
    client: BlockedClient,
}

/// The part of a client in the digest of the queue.
fn hash(place: u64, client: &BlockedClient) -> u64 {
    xxh3_64(&codec::encode(&(place, client)))
}

/// Approximate memory usage of a client, in bytes.
fn memory(client: &BlockedClient) -> usize {
    /// Size of the tree nodes for a client, besides its command and its keys.
    const CLIENT_OVERHEAD: usize = 256;
    /// Size of the tree nodes for each key of a client. The key itself is stored twice.
    const KEY_OVERHEAD: usize = 128;
    let keys: usize = client.keys.iter().map(|key| KEY_OVERHEAD + 2 * key.memory()).sum();
    CLIENT_OVERHEAD + client.command.len() + keys
}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::*;

    fn client(node: u16, request: u64, keys: &[&str]) -> BlockedClient {
        let keys = keys.iter().map(|key| Key::from(*key)).collect();
        BlockedClient { id: BlockedId { node, request }, database: 0, keys, command: Bytes::from(&b"x"[..]) }
    }

    #[test]
    fn clients_wait_in_order_for_all_their_keys() {
        let mut blocked = BlockedClients::default();
        for (node, request, keys) in [(2, 7, &["a", "b", "a"][..]), (1, 9, &["b"]), (2, 1, &["b", "c"])] {
            blocked.add(client(node, request, keys)).expect("there is room");
        }
        let waiting = |blocked: &BlockedClients, key: &str| {
            let (database, key) = (Database::default(), Key::from(key));
            let next = |after: &u64| blocked.next_for(database, &key, Some(*after));
            std::iter::successors(blocked.next_for(database, &key, None), next).collect::<Vec<_>>()
        };
        assert_eq!(waiting(&blocked, "b"), [0, 1, 2]);
        assert_eq!(blocked.nodes().collect::<Vec<_>>(), [1, 2]);
        assert_eq!(blocked.of_node(2).collect::<Vec<_>>(), [1, 7]);
        blocked.serve(0, Value::Nil);
        assert_eq!((waiting(&blocked, "a"), waiting(&blocked, "b")), (vec![], vec![1, 2]));
        assert!(blocked.remove(BlockedId { node: 2, request: 1 }));
        assert!(!blocked.remove(BlockedId { node: 2, request: 1 }));
        assert_eq!(waiting(&blocked, "b"), [1]);
        assert!(blocked.remove(BlockedId { node: 1, request: 9 }));
        assert!(blocked.keys.is_empty() && blocked.bytes == 0 && blocked.digest() == 0);
        assert_eq!(blocked.take_events().len(), 6);
    }

    #[test]
    fn a_restored_queue_continues_like_the_original() {
        let mut blocked = BlockedClients::default();
        (0..5).for_each(|number| blocked.add(client(1, number, &["a"])).expect("there is room"));
        blocked.serve(0, Value::Nil);
        blocked.remove(BlockedId { node: 1, request: 4 });
        let mut restored = BlockedClients::decode(&blocked.encode()).expect("it was just encoded");
        for queue in [&mut blocked, &mut restored] {
            queue.add(client(1, 8, &["a"])).expect("there is room");
        }
        assert_eq!(
            (&restored, restored.digest(), restored.bytes),
            (&blocked, blocked.digest(), blocked.bytes)
        );
    }

    #[test]
    fn the_memory_of_blocked_clients_is_limited() {
        let mut blocked = BlockedClients::default();
        let long = "x".repeat(60_000);
        let full = (0..10_000).find(|number| blocked.add(client(1, *number, &[&long])).is_err());
        assert!(full.is_some_and(|count| count > 50) && blocked.bytes <= BLOCKED_BYTES_MAX);
        assert!(BlockedClients::decode(&blocked.encode()).is_ok_and(|restored| restored == blocked));
    }

    /// The commands of these tests are the names of their groups.
    fn group_of(command: &[u8]) -> GroupName {
        (!command.is_empty()).then(|| command.into())
    }

    /// Compares the clients that wait for a key with those in a model of the queue.
    fn check_key(blocked: &BlockedClients, model: &[(Place, BlockedClient)], number: u8, key: &Key) {
        let database = Database::new(number).expect("it exists");
        let mut groups: BTreeMap<GroupName, Vec<Place>> = BTreeMap::new();
        for (place, client) in model.iter().filter(|(_, it)| it.database == number && it.keys.contains(key)) {
            groups.entry(group_of(&client.command)).or_default().push(*place);
        }

        for (group, places) in &groups {
            let next = |after| blocked.next_in(group, database, key, after);
            assert_eq!(&Vec::from_iter(std::iter::successors(next(None), |it| next(Some(*it)))), places);
        }

        let named = groups.iter().filter(|(group, _)| group.is_some());
        assert!(blocked.first_of_groups(database, key).eq(named.map(|(group, all)| (all[0], group.clone()))));

        let awaited = blocked.awaited_by_groups().filter(|it| (it.0, it.1) == (database, key));
        assert!(awaited.map(|it| it.2).eq(groups.keys().map(Option::as_deref)));
        assert_eq!(blocked.is_awaited(database, key), !groups.is_empty());
    }

    #[test]
    fn clients_with_and_without_groups_wait_like_those_in_a_vector() {
        let mut prng = Prng::new(1);
        let mut blocked = BlockedClients::default();
        let mut model: Vec<(Place, BlockedClient)> = Vec::new();

        for step in 0..600 {
            let keys = [(); 2].map(|()| ["a", "b"][prng.place(2)]);
            let mut new = client([1, 4][prng.place(2)], prng.below(3), &keys);
            new.database = u8::from(prng.chance(300));
            new.command = Bytes::from(["", "", "g", "h"][prng.place(4)].as_bytes());

            let event = match model.iter().position(|(_, it)| it.id == new.id) {
                Some(at) if prng.chance(400) => {
                    blocked.serve(model.remove(at).0, Value::Integer(step));
                    BlockingEvent::Served(Value::Integer(step))
                }
                Some(at) if prng.chance(700) => {
                    assert!(blocked.remove(new.id));
                    BlockingEvent::Removed(model.remove(at).1.command)
                }
                known => {
                    let place = model.last().map_or(0, |(last, _)| last + 1);
                    model.extend(known.is_none().then(|| (place, new.clone())));
                    blocked.add(new.clone()).expect("there is room");
                    BlockingEvent::Blocked
                }
            };
            assert_eq!(blocked.take_events(), [(new.id, event)]);

            if step % 50 == 0 && !model.is_empty() {
                blocked = BlockedClients::decode(&blocked.encode()).expect("it was just encoded");
                assert!(blocked.may_have_groups());
            }
            if prng.chance(700) {
                blocked.find_groups(group_of);
                assert_eq!(blocked.may_have_groups(), model.iter().any(|(_, it)| !it.command.is_empty()));
                new.keys.iter().for_each(|key| check_key(&blocked, &model, new.database, key));
            }

            assert!(blocked.waiting().eq(model.iter().map(|(place, it)| (*place, &it.keys[..]))));
            assert_eq!(blocked.bytes(), model.iter().map(|(_, it)| memory(it)).sum::<usize>());
        }
    }
}
