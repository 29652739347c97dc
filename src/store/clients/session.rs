//! Client sessions: the replies of completed requests, so that a retried request takes effect only once
//! (section 8 of the Raft paper; R19).
//!
//! A request can be in the log twice, because it was sent again after its reply was lost. The second entry
//! gets the stored replies of the first. The sessions are part of the state machine, so all nodes treat the
//! same entry as the duplicate.
//!
//! From cluster version 7 on, `tokens` remembers the commands with `ONCE` instead.
//!
//! Memory is limited. First the oldest replies of each client are removed, then those of the client that was
//! inactive for longest. The latest reply is always kept, regardless of its size. All of this only depends on
//! the log, so it is the same on all nodes.
//!
//! In a shard, replies move with the slot of their keys. Those that have arrived count as those of another
//! client, so that they do not displace the recent replies of this shard.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use quorate_base::codec;
use quorate_base::limits::{
    CLIENT_SESSIONS_MAX, MOVED_REPLY_BYTES_MAX, REPLIES_PER_CLIENT_MAX, REPLY_BYTES_PER_CLIENT_MAX,
    STORED_REPLY_BYTES_MAX,
};
use quorate_wire::resp::hash_slot::SLOTS;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::shards::SlotSet;
use crate::snapshot::{Block, DecodedReply, PartWriter, SnapshotIterator, is_from_documents};
use crate::types::{ClientId, RequestId, Token};
use crate::value::Value;

/// Replaces a reply that does not fit into a part for another shard. The request is not executed again.
const TOO_LARGE_TO_MOVE: &str =
    "ERR the command was executed, but its reply was too large to move with its slot";

/// The sessions of all clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientSessions {
    clients: BTreeMap<ClientId, ClientSession>,
    /// All replies by their sequence number, oldest first.
    replies: BTreeMap<u64, StoredReply>,
    /// Each client by the sequence number of its latest reply, so the first one was inactive for longest.
    by_last_use: BTreeMap<u64, ClientId>,
    /// The sequence number of the latest reply.
    last_sequence: u64,
    /// Approximate size of all replies in memory, in bytes.
    bytes: usize,
    /// The sum of the hashes of all replies.
    digest: u64,
    /// The state of a snapshot in progress.
    snapshot: Option<Box<SnapshotInProgress>>,
}

/// Where a reply belongs in a set of shards: its slot plus one, or 0 if it has none and goes with all slots.
/// The highest bit says that it has come from another shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement(pub(crate) u16);

impl Placement {
    const MOVED: u16 = 1 << 15;

    fn slot(self) -> Option<u16> {
        (self.0 & !Placement::MOVED).checked_sub(1).filter(|slot| *slot < SLOTS)
    }

    fn has_moved(self) -> bool {
        self.0 & Placement::MOVED != 0
    }
}

/// Converts a client to the one under which its replies from other shards are stored, and back.
fn counterpart(client: ClientId) -> ClientId {
    ClientId(!client.0)
}

/// The stored replies of one client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ClientSession {
    /// The sequence number of the reply to each request.
    sequences: BTreeMap<Token, u64>,
    /// The same sequence numbers, oldest first.
    order: VecDeque<u64>,
    /// Approximate size of the client's replies in memory, in bytes.
    bytes: usize,
}

/// The replies to the commands of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredReply {
    client: ClientId,
    token: Token,
    placement: Placement,
    values: Box<[Value]>,
    /// Approximate size in memory, in bytes.
    bytes: usize,
    /// The part of this reply in the digest of all sessions.
    hash: u64,
}

/// A snapshot in progress. It contains all replies up to `last`. Replies never change, so it only needs to
/// save those that are removed before it reaches them.
#[derive(Clone, Debug)]
struct SnapshotInProgress {
    /// The sequence number of the latest reply when the snapshot began.
    last: u64,
    iterator: SnapshotIterator<u64, StoredReply>,
}

impl ClientSessions {
    /// The replies to a request, if it has taken effect and they are still stored.
    pub(crate) fn replies(&self, id: &RequestId) -> Option<&[Value]> {
        let find = |client| Some(&self.replies[self.clients.get(&client)?.sequences.get(&id.token)?]);
        let moved = || find(counterpart(id.client)).filter(|reply| reply.placement.has_moved());
        find(id.client).or_else(moved).map(|reply| &*reply.values)
    }

    /// The number of stored replies.
    pub(crate) fn reply_count(&self) -> usize {
        self.replies.len()
    }

    /// Stores the replies of a request that has just taken effect.
    /// In a shard, `slot` is that of its keys.
    pub(crate) fn record(&mut self, id: RequestId, slot: Option<u16>, values: &[Value]) {
        self.add_latest(id.client, id.token, Placement(slot.map_or(0, |slot| slot + 1)), values);
    }

    /// Adds the replies after `last` that go with these slots to a part, while it has room, and advances
    /// `last`. Returns whether none is left.
    pub(crate) fn write_moving(&self, slots: &SlotSet, last: &mut u64, part: &mut PartWriter) -> bool {
        for (sequence, reply) in self.replies.range((Bound::Excluded(*last), Bound::Unbounded)) {
            let StoredReply { client, token, placement, values, bytes, .. } = reply;
            if placement.slot().is_none_or(|slot| slots.contains(slot)) {
                if !part.has_room() {
                    return false;
                }
                let client = if placement.has_moved() { counterpart(*client) } else { *client };
                let errors = (*bytes > MOVED_REPLY_BYTES_MAX)
                    .then(|| vec![Value::Error(TOO_LARGE_TO_MOVE.into()); values.len()]);
                let values = errors.as_deref().unwrap_or(values);
                part.has_documents |= values.iter().any(is_from_documents);
                part.replies.add_reply((*sequence, *placement), client, token, values);
            }
            *last = *sequence;
        }
        true
    }

    /// Stores a reply from another shard, unless it is known.
    pub(crate) fn add_moved(&mut self, reply: DecodedReply) {
        let DecodedReply { placement, client, token, values, .. } = reply;
        if !self.contains(client, &token) && !self.contains(counterpart(client), &token) {
            self.add_latest(counterpart(client), token, Placement(placement.0 | Placement::MOVED), &values);
        }
    }

    fn contains(&self, client: ClientId, token: &Token) -> bool {
        self.clients.get(&client).is_some_and(|session| session.sequences.contains_key(token))
    }

    /// Stores a reply, and removes old ones if there are too many.
    fn add_latest(&mut self, client: ClientId, token: Token, placement: Placement, values: &[Value]) {
        self.add((self.last_sequence + 1, placement), client, token, values);
        while self.clients.get(&client).is_some_and(ClientSession::is_too_large) {
            self.remove_oldest_reply(client);
        }
        while self.clients.len() > 1
            && (self.clients.len() > CLIENT_SESSIONS_MAX || self.bytes > STORED_REPLY_BYTES_MAX)
        {
            self.remove_least_recent_client();
        }
    }

    /// A digest of all replies and their order.
    pub(crate) fn digest(&self) -> u64 {
        self.digest.wrapping_add(self.last_sequence)
    }

    /// Stores a reply. Its sequence number must be higher than all others.
    fn add(
        &mut self,
        (sequence, placement): (u64, Placement),
        client: ClientId,
        token: Token,
        values: &[Value],
    ) {
        self.last_sequence = sequence;
        let reply = StoredReply::new(client, token, (sequence, placement), values);
        self.bytes += reply.bytes;
        self.digest = self.digest.wrapping_add(reply.hash);
        let session = self.clients.entry(client).or_default();
        if let Some(last_use) = session.order.back() {
            self.by_last_use.remove(last_use);
        }
        self.by_last_use.insert(sequence, client);
        session.push(sequence, &reply);
        self.replies.insert(sequence, reply);
    }

    /// Removes the oldest stored reply of a client. If the client repeats that request, it is executed again.
    fn remove_oldest_reply(&mut self, client: ClientId) {
        let session = self.clients.get_mut(&client).expect("the client has a session");
        let sequence = session.order.pop_front().expect("a session that is too large is not empty");
        let reply = self.replies.remove(&sequence).expect("every sequence number has a reply");
        session.sequences.remove(&reply.token);
        session.bytes -= reply.bytes;
        self.finish_removal(sequence, reply);
    }

    /// Removes the session of the client that was inactive for longest.
    fn remove_least_recent_client(&mut self) {
        let (_, client) = self.by_last_use.pop_first().expect("there is a session");
        let session = self.clients.remove(&client).expect("the client has a session");
        for sequence in session.order {
            let reply = self.replies.remove(&sequence).expect("every sequence number has a reply");
            self.finish_removal(sequence, reply);
        }
    }

    /// Updates the totals after a reply was removed, and saves the reply if a snapshot still needs it.
    fn finish_removal(&mut self, sequence: u64, reply: StoredReply) {
        self.bytes -= reply.bytes;
        self.digest = self.digest.wrapping_sub(reply.hash);
        if let Some(snapshot) = &mut self.snapshot
            && sequence <= snapshot.last
            && snapshot.iterator.is_ahead(&sequence)
        {
            snapshot.iterator.save(sequence, reply);
        }
    }

    /// Starts a snapshot.
    pub(crate) fn begin_snapshot(&mut self) {
        self.snapshot = Some(Box::new(SnapshotInProgress {
            last: self.last_sequence,
            iterator: SnapshotIterator::new(),
        }));
    }

    /// The next block of the snapshot. `None`: the snapshot is complete.
    pub(crate) fn next_snapshot_block(&mut self, bytes: usize) -> Option<Vec<u8>> {
        let SnapshotInProgress { last, iterator } = &mut **self.snapshot.as_mut()?;
        let mut block = Block::of_replies(bytes);
        // Adds a reply to the block. Returns whether the block has room for more.
        let mut add = |sequence: &u64, reply: &StoredReply| {
            block.add_reply((*sequence, reply.placement), reply.client, &reply.token, &reply.values)
        };
        let range = |from: Bound<&u64>| self.replies.range((from, Bound::Unbounded));
        // Later replies are not part of the snapshot.
        iterator.continue_with(range, |sequence, _| sequence <= last, &mut add);
        let block = block.finish();
        if block.is_none() {
            self.snapshot = None;
        }
        block
    }

    /// Cancels the snapshot.
    pub(crate) fn cancel_snapshot(&mut self) {
        self.snapshot = None;
    }

    /// Adds a reply from a snapshot, in order. Returns `None` if the snapshot is invalid.
    pub(crate) fn restore(&mut self, reply: DecodedReply) -> Option<()> {
        let DecodedReply { sequence, placement, client, token, values } = reply;
        if sequence <= self.last_sequence || self.contains(client, &token) {
            return None;
        }
        self.add((sequence, placement), client, token, &values);
        Some(())
    }
}

/// Ignores snapshots in progress.
impl PartialEq for ClientSessions {
    fn eq(&self, other: &ClientSessions) -> bool {
        let ClientSessions { clients, replies, by_last_use, last_sequence, bytes, digest, snapshot: _ } =
            self;
        (clients, replies, by_last_use, last_sequence, bytes, digest)
            == (
                &other.clients,
                &other.replies,
                &other.by_last_use,
                &other.last_sequence,
                &other.bytes,
                &other.digest,
            )
    }
}

impl Eq for ClientSessions {}

impl ClientSession {
    /// Adds the latest reply.
    fn push(&mut self, sequence: u64, reply: &StoredReply) {
        self.bytes += reply.bytes;
        self.order.push_back(sequence);
        let known = self.sequences.insert(reply.token.clone(), sequence);
        assert!(known.is_none(), "a request takes effect only once");
    }

    /// Whether the oldest reply must be removed. The latest one is kept even if it alone exceeds the limit.
    fn is_too_large(&self) -> bool {
        let exceeds_limits =
            self.order.len() > REPLIES_PER_CLIENT_MAX || self.bytes > REPLY_BYTES_PER_CLIENT_MAX;
        exceeds_limits && self.order.len() > 1
    }
}

impl StoredReply {
    fn new(
        client: ClientId,
        token: Token,
        (sequence, placement): (u64, Placement),
        values: &[Value],
    ) -> StoredReply {
        /// Approximate size of tree nodes and queue elements. The token is stored twice.
        const OVERHEAD: usize = 128;
        let bytes = OVERHEAD + 2 * token.0.len() + values.iter().map(Value::size).sum::<usize>();
        let hash = xxh3_64_with_seed(&codec::encode(&(client, &token, sequence, values)), placement.0.into());
        StoredReply { client, token, placement, values: values.into(), bytes, hash }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::{Item, read_part};

    fn id(client: u64, token: usize) -> RequestId {
        RequestId { client: ClientId(client), token: Token(token.to_string().into()) }
    }

    /// The size and the digest of all replies, computed anew.
    fn computed_totals(sessions: &ClientSessions) -> (usize, u64) {
        let replies = sessions.replies.values();
        replies.fold((0, 0), |(bytes, digest), reply| (bytes + reply.bytes, reply.hash.wrapping_add(digest)))
    }

    #[test]
    fn tokens_are_separate_for_each_client() {
        let mut sessions = ClientSessions::default();
        sessions.record(id(1, 7), None, &[Value::Integer(5), Value::Nil]);
        assert_eq!(sessions.replies(&id(1, 7)), Some(&[Value::Integer(5), Value::Nil][..]));
        assert_eq!(sessions.replies(&id(2, 7)), None);
        assert_eq!(sessions.replies(&id(1, 8)), None);
    }

    #[test]
    fn the_oldest_replies_and_inactive_clients_are_removed() {
        let mut sessions = ClientSessions::default();
        for token in 0..=REPLIES_PER_CLIENT_MAX {
            sessions.record(id(0, token), None, &[Value::Okay]);
        }
        assert!(sessions.replies(&id(0, 0)).is_none() && sessions.replies(&id(0, 1)).is_some());
        for client in 1..CLIENT_SESSIONS_MAX as u64 {
            sessions.record(id(client, 0), None, &[Value::Okay]);
        }
        sessions.record(id(0, usize::MAX), None, &[Value::Okay]);
        sessions.record(id(u64::MAX, 0), None, &[Value::Okay]);
        assert!(sessions.replies(&id(0, usize::MAX)).is_some(), "active recently");
        assert!(sessions.replies(&id(1, 0)).is_none(), "inactive for longest");
        assert_eq!(sessions.clients.len(), CLIENT_SESSIONS_MAX);
        assert_eq!(sessions.by_last_use.len(), CLIENT_SESSIONS_MAX);
        assert_eq!((sessions.bytes, sessions.digest), computed_totals(&sessions));
    }

    #[test]
    fn a_reply_that_fits_into_no_part_moves_as_an_error() {
        let (mut sessions, mut other) = (ClientSessions::default(), ClientSessions::default());
        sessions.record(id(1, 7), Some(5), &[Value::bytes(&vec![0; MOVED_REPLY_BYTES_MAX])]);
        let mut part = PartWriter::new(1_000);
        assert!(sessions.write_moving(&SlotSet::all(), &mut 0, &mut part));
        let read =
            read_part(&part.take_blocks(), crate::ClusterVersion::V9, (&mut Vec::new(), &mut 0), |item| {
                let Item::Reply(reply) = item else { return None };
                other.add_moved(reply);
                Some(())
            });
        assert!(read.is_some());
        assert!(other.replies(&id(1, 7)) == Some(&[Value::Error(TOO_LARGE_TO_MOVE.into())][..]));
    }

    #[test]
    fn large_replies_cause_more_removals() {
        let mut sessions = ClientSessions::default();
        let large = [Value::bytes(&vec![0; REPLY_BYTES_PER_CLIENT_MAX / 2 - 1000])];
        for token in 0..3 {
            sessions.record(id(0, token), None, &large);
        }
        assert!(sessions.replies(&id(0, 0)).is_none() && sessions.replies(&id(0, 1)).is_some());
        let huge = [Value::bytes(&vec![0; REPLY_BYTES_PER_CLIENT_MAX + 1])];
        sessions.record(id(0, 3), None, &huge);
        assert_eq!(sessions.replies(&id(0, 3)), Some(&huge[..]), "the latest is kept, whatever its size");
        assert!(sessions.replies(&id(0, 2)).is_none());
        for client in 1..=1 + 2 * (STORED_REPLY_BYTES_MAX / REPLY_BYTES_PER_CLIENT_MAX) as u64 {
            sessions.record(id(client, 4), None, &large);
        }
        assert!(sessions.bytes <= STORED_REPLY_BYTES_MAX);
        assert!(sessions.replies(&id(0, 3)).is_none() && sessions.replies(&id(1, 4)).is_none());
        assert_eq!((sessions.bytes, sessions.digest), computed_totals(&sessions));
    }
}
