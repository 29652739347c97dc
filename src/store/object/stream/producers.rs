//! The latest messages of each producer, with which `XADD IDMP` recognizes a repeated message.
//!
//! They are records in the tree of the consumer groups:
//!
//! | kind | rest of the key | value |
//! |---|---|---|
//! | `SETTINGS` | nothing | [`Deduplication`] |
//! | `PRODUCER` | producer | empty |
//! | `MESSAGE` | producer, message | id of the entry |
//! | `OF_PRODUCER` | producer, id of the entry, message | empty |
//! | `BY_AGE` | id of the entry, producer, message | empty |
//!
//! The name of a producer is preceded by its length. The age of a message follows from the id of its entry.
//! Expired messages are ignored, and each new message removes some of them.

use quorate_base::codec;
use quorate_base::time::WallClock;
use serde::{Deserialize, Serialize};

use super::groups::{Groups, RecordKey, decode, digest, insert, key};
use super::{ID_BYTES, Removed, Stream, StreamId};

const SETTINGS: u8 = 16;
const PRODUCER: u8 = 17;
const MESSAGE: u8 = 18;
const OF_PRODUCER: u8 = 19;
const BY_AGE: u8 = 20;

/// The kinds of the records about messages.
const KINDS: [u8; 4] = [PRODUCER, MESSAGE, OF_PRODUCER, BY_AGE];

/// A new message removes up to this many expired ones.
const EXPIRED_PER_MESSAGE: usize = 4;

/// How a stream remembers messages, and how many it has seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Deduplication {
    /// How long a message is remembered.
    pub seconds: u32,
    /// How many messages of each producer are remembered.
    pub messages_max: u32,
    /// The number of messages that were ever remembered.
    pub added: u64,
    /// The number of messages that were recognized as repeated.
    pub duplicates: u64,
    /// The sum of the digests of the records about messages.
    digest: u64,
}

/// The defaults of Redis.
impl Default for Deduplication {
    fn default() -> Deduplication {
        Deduplication { seconds: 100, messages_max: 100, added: 0, duplicates: 0, digest: 0 }
    }
}

impl Deduplication {
    fn has_expired(&self, id: StreamId, now: WallClock) -> bool {
        now.0.saturating_sub(id.milliseconds) > u64::from(self.seconds) * 1_000
    }
}

/// A remembered message: the id of its entry, its producer with the length, and its name.
struct Remembered {
    id: StreamId,
    producer: Vec<u8>,
    message: Vec<u8>,
}

impl Remembered {
    /// Parses the key of a record of kind `BY_AGE`.
    fn of_age_key(key: &[u8]) -> Option<Remembered> {
        let (id, rest) = key.get(1..)?.split_first_chunk()?;
        let length = usize::try_from(u64::from_be_bytes(*rest.first_chunk()?)).ok()?;
        let (producer, message) = rest.split_at_checked(length.checked_add(size_of::<u64>())?)?;
        Some(Remembered { id: StreamId::of_bytes(*id), producer: producer.into(), message: message.into() })
    }

    /// The keys of its records of the kinds `MESSAGE`, `OF_PRODUCER` and `BY_AGE`.
    fn keys(&self) -> [RecordKey; 3] {
        let (id, Remembered { producer, message, .. }) = (&self.id.to_bytes(), self);
        [
            key(MESSAGE, &[producer, message]),
            key(OF_PRODUCER, &[producer, id, message]),
            key(BY_AGE, &[id, producer, message]),
        ]
    }
}

fn with_length(name: &[u8]) -> Vec<u8> {
    [&(name.len() as u64).to_be_bytes(), name].concat()
}

impl Stream {
    /// How the stream remembers messages.
    pub fn deduplication(&self) -> Deduplication {
        self.groups.tree.find(&[SETTINGS]).1.map(|element| decode(element.value)).unwrap_or_default()
    }

    /// The numbers of producers and of messages that are stored, including expired ones.
    pub fn remembered_counts(&self) -> (usize, usize) {
        (self.groups.positions(&[PRODUCER]).len(), self.groups.positions(&[MESSAGE]).len())
    }

    /// The stored messages, including expired ones: the producer, the name, and the id of the entry. Those of
    /// a producer are adjacent, the oldest first.
    pub fn remembered_messages(&self) -> impl Iterator<Item = (&[u8], &[u8], StreamId)> {
        self.groups.records(&[OF_PRODUCER]).filter_map(|record| {
            let (length, rest) = record.key.get(1..)?.split_first_chunk()?;
            let (producer, rest) =
                rest.split_at_checked(usize::try_from(u64::from_be_bytes(*length)).ok()?)?;
            let (id, message) = rest.split_first_chunk()?;
            Some((producer, message, StreamId::of_bytes(*id)))
        })
    }

    /// Sets the numbers of messages that were ever remembered, and that were recognized as repeated.
    pub fn set_message_counts(&mut self, added: u64, duplicates: u64) {
        self.groups.save_deduplication(&Deduplication { added, duplicates, ..self.deduplication() });
    }

    /// The id of the entry that a producer has added with this message, unless it has expired.
    pub fn find_message(&self, producer: &[u8], message: &[u8], now: WallClock) -> Option<StreamId> {
        let id = self.groups.entry_of(&with_length(producer), message)?;
        Some(id).filter(|id| !self.deduplication().has_expired(*id, now))
    }

    /// Counts a message that was recognized as repeated.
    pub fn count_duplicate(&mut self) {
        let mut state = self.deduplication();
        state.duplicates = state.duplicates.saturating_add(1);
        self.groups.save_deduplication(&state);
    }

    /// Remembers a message with the id of its entry. Forgets the oldest message of the producer if it has too
    /// many.
    pub fn remember_message(&mut self, producer: &[u8], message: &[u8], id: StreamId, now: WallClock) {
        let (mut state, groups, producer) = (self.deduplication(), &mut self.groups, with_length(producer));
        let remembered =
            |id, message: &[u8]| Remembered { id, producer: producer.clone(), message: message.into() };
        if let Some(earlier) = groups.entry_of(&producer, message) {
            groups.forget(&remembered(earlier, message), &mut state);
        }
        for _ in 0..EXPIRED_PER_MESSAGE {
            let oldest = groups.records(&[BY_AGE]).next().and_then(|it| Remembered::of_age_key(it.key));
            let Some(expired) = oldest.filter(|oldest| state.has_expired(oldest.id, now)) else { break };
            groups.forget(&expired, &mut state);
        }
        let prefix = key(OF_PRODUCER, &[&producer]);
        let mut earlier = groups.records(&prefix);
        if earlier.len() >= state.messages_max as usize
            && let Some((id, message)) =
                earlier.next().and_then(|it| it.key[prefix.len()..].split_first_chunk())
        {
            groups.forget(&remembered(StreamId::of_bytes(*id), message), &mut state);
        }
        let [by_name, of_producer, by_age] = remembered(id, message).keys();
        let (id, of_name) = (id.to_bytes(), key(PRODUCER, &[&producer]));
        for (key, value) in [(by_name, &id[..]), (of_producer, &[]), (by_age, &[]), (of_name, &[])] {
            state.digest = state.digest.wrapping_add(insert(&mut groups.tree, &key, value));
        }
        state.added = state.added.saturating_add(1);
        groups.save_deduplication(&state);
    }

    /// Changes how messages are remembered. As in Redis, another value forgets all messages.
    pub fn set_deduplication(&mut self, seconds: u32, messages_max: u32) -> Removed {
        let (old, groups) = (self.deduplication(), &mut self.groups);
        if (seconds, messages_max) == (old.seconds, old.messages_max) {
            return Removed::default();
        }
        groups.save_deduplication(&Deduplication { seconds, messages_max, digest: 0, ..old });
        let ranges = KINDS.map(|kind| groups.positions(&[kind]));
        groups.tree.remove_ranges(ranges.into_iter())
    }
}

impl Groups {
    fn entry_of(&self, producer: &[u8], message: &[u8]) -> Option<StreamId> {
        let id: [u8; ID_BYTES] =
            self.tree.find(&key(MESSAGE, &[producer, message])).1?.value.try_into().ok()?;
        Some(StreamId::of_bytes(id))
    }

    fn save_deduplication(&mut self, state: &Deduplication) {
        self.digest = self.digest.wrapping_add(insert(&mut self.tree, &[SETTINGS], &codec::encode(state)));
    }

    /// Removes the records of a message, and that of its producer if this was its last message.
    fn forget(&mut self, message: &Remembered, state: &mut Deduplication) {
        let is_last = self.positions(&key(OF_PRODUCER, &[&message.producer])).len() == 1;
        for key in message.keys().into_iter().chain(is_last.then(|| key(PRODUCER, &[&message.producer]))) {
            if let (place, Some(old)) = self.tree.find(&key) {
                state.digest = state.digest.wrapping_sub(digest(&key, old.value));
                self.tree.remove(place);
            }
        }
    }

    /// Checks the records of a snapshot. Returns their number, and what they add to the digest of the groups.
    /// `None` if they are not valid.
    pub(super) fn check_producers(&self) -> Option<(usize, u64)> {
        let Some(settings) = self.tree.find(&[SETTINGS]).1 else { return Some((0, 0)) };
        let state: Deduplication = codec::decode(settings.value).ok()?;
        let records = || KINDS.into_iter().flat_map(|kind| self.records(&[kind]));
        let sum = records().map(|it| digest(it.key, it.value)).fold(0, u64::wrapping_add);
        (sum == state.digest).then(|| (1 + records().count(), digest(settings.key, settings.value)))
    }
}
