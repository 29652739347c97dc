//! The tokens of `ONCE` and their replies, from cluster version 7 on.
//!
//! A token is remembered for at least [`TOKEN_SECONDS_MIN`]. If the table is full, new tokens are refused. So
//! records must be small: they contain hashes of the token and of the command, and follow each other in
//! chunks, oldest first. Whole chunks are forgotten, and each is a block of a snapshot.
//!
//! A record has the id (12 bytes), the fingerprint of the command (4), the hash slot or 65,535 (2), the
//! length of the reply (1; or 255, then 4), and the reply. Numbers are little-endian.
//!
//! # Known limitations
//!
//! * All users share the table, so one can cause the tokens of the others to be refused.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_base::codec;
use quorate_base::limits::{MOVED_REPLY_BYTES_MAX, OLD_TOKENS_BYTES_MAX, TOKEN_SECONDS_MIN};
use xxhash_rust::xxh3::xxh3_64;

use crate::expiry::dense_set::DenseSet;
use crate::types::ClusterTime;
use crate::value::Value;

/// A chunk is complete when it has this size. So each record begins at a lower offset.
const CHUNK_BYTES: usize = 16 << 10;

/// The memory that counts for a record in the index, in bytes.
const INDEX_BYTES: usize = 11;

/// Cluster time can jump ahead by some seconds after all nodes were down.
const KEPT_MILLISECONDS: u64 = (TOKEN_SECONDS_MIN as u64 + 4) * 1_000;

/// How many records one part of a move visits.
const VISITED_PER_PART: usize = 100_000;

/// The slot of a record without one. It moves with all slots.
const NO_SLOT: u16 = u16::MAX;

// The first byte of a reply.
const OKAY: u8 = 0;
const NIL: u8 = 1;
/// Followed by an i64 without the zeros at its end.
const INTEGER: u8 = 2;
const BYTES: u8 = 3;
/// Followed by the encoding of `codec`.
const OTHER: u8 = 4;

/// A hash of a token and its user.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TokenId(pub [u8; 12]);

/// A hash of a command with its arguments and its database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fingerprint(pub [u8; 4]);

/// A command that was executed with a token.
#[derive(Clone, Copy, Debug)]
pub struct TokenRecord<'a> {
    id: TokenId,
    /// Identifies the command.
    pub fingerprint: Fingerprint,
    slot: u16,
    /// Empty if it was too large to move to this shard.
    reply: &'a [u8],
}

/// Records that follow each other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Chunk {
    /// When the last one was added.
    pub(crate) time: ClusterTime,
    /// Shared with a snapshot in progress.
    pub(crate) records: Arc<Vec<u8>>,
}

/// The remembered tokens.
#[derive(Clone, Default, Debug)]
pub struct Tokens {
    chunks: VecDeque<Chunk>,
    /// The position of the first chunk. Each further one is `CHUNK_BYTES` later. It differs between nodes.
    start: u64,
    /// For each record: 32 bits of its id, then the lower 32 bits of its position.
    index: DenseSet<u64>,
    /// The size of the records and of the index, equal on all nodes.
    bytes: usize,
    /// The sum of the hashes of all records, and of the times of all chunks.
    digest: u64,
}

impl Tokens {
    /// The record of a token.
    pub fn get(&self, id: TokenId) -> Option<TokenRecord<'_>> {
        let first = index_key(id, 0);
        let candidates = self.index.iter_from(first).take_while(|key| *key >> 32 == first >> 32);
        let mut records = candidates.filter_map(|key| {
            let (chunk, offset) = self.locate(*key);
            TokenRecord::read(&mut &self.chunks[chunk].records[offset..])
        });
        records.find(|record| record.id == id)
    }

    /// The memory that the table uses, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Forgets old tokens until the table is smaller than `bytes_max`. Returns `false` if that is impossible.
    pub fn make_room(&mut self, now: ClusterTime, bytes_max: usize) -> bool {
        while self.bytes >= bytes_max && self.forget_oldest_chunk(now) {}
        self.bytes < bytes_max
    }

    /// Remembers a new token. In a shard, `slot` is that of the keys of its command.
    pub fn add(&mut self, now: ClusterTime, of: (TokenId, Fingerprint), slot: Option<u16>, reply: &Value) {
        let ((id, fingerprint), slot) = (of, slot.unwrap_or(NO_SLOT));
        self.push(now, TokenRecord { id, fingerprint, slot, reply: &encode_reply(reply) });
    }

    /// Frees some memory if the table is large, and has old tokens. Called for each log entry.
    #[inline]
    pub(crate) fn advance(&mut self, now: ClusterTime) {
        if self.bytes > OLD_TOKENS_BYTES_MAX {
            self.forget_oldest_chunk(now);
        }
    }

    /// From when on a log entry frees memory of old tokens. `None` if the table is small.
    #[inline]
    pub fn next_release(&self) -> Option<ClusterTime> {
        let oldest = self.chunks.front().filter(|_| self.bytes > OLD_TOKENS_BYTES_MAX)?;
        Some(ClusterTime(oldest.time.0.saturating_add(KEPT_MILLISECONDS + 1)))
    }

    /// A hash that is equal on all nodes; 0 without tokens.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// The content for a snapshot. It shares its memory with the table.
    pub(crate) fn chunks(&self) -> VecDeque<Chunk> {
        self.chunks.clone()
    }

    /// Adds the records of a snapshot or of another shard, except for known ones. `None` if one is invalid.
    pub(crate) fn add_encoded(&mut self, time: ClusterTime, mut records: &[u8]) -> Option<()> {
        while !records.is_empty() {
            let record = TokenRecord::read(&mut records)?;
            if self.get(record.id).is_none() {
                self.push(time, record);
            }
        }
        Some(())
    }

    /// About `bytes_max` of the records of moving slots, from the position `next` on, which is advanced. Also
    /// returns whether none is left.
    pub(crate) fn moving(
        &self,
        moves: impl Fn(u16) -> bool,
        next: &mut u64,
        bytes_max: usize,
    ) -> (Vec<u8>, bool) {
        let mut found = Vec::new();
        *next = self.start.max(*next);
        for _ in 0..VISITED_PER_PART {
            let (chunk, offset) = self.locate(*next);
            let all = self.chunks.get(chunk).map_or(&[][..], |chunk| &chunk.records);
            let mut rest = all.get(offset..).unwrap_or_default();
            let Some(record) = TokenRecord::read(&mut rest) else { return (found, true) };
            if record.slot == NO_SLOT || moves(record.slot) {
                if found.len() >= bytes_max {
                    break;
                }
                let reply = if record.reply.len() > MOVED_REPLY_BYTES_MAX { &[] } else { record.reply };
                TokenRecord { reply, ..record }.write(&mut found);
            }
            *next += ((all.len() - rest.len()).min(CHUNK_BYTES) - offset) as u64;
        }
        (found, false)
    }

    /// The chunk and the offset for the lower 32 bits of a position. The table is smaller than 4 GiB.
    fn locate(&self, position: u64) -> (usize, usize) {
        let distance = position.wrapping_sub(self.start) & u64::from(u32::MAX);
        let distance = usize::try_from(distance).expect("it has 32 bits");
        (distance / CHUNK_BYTES, distance % CHUNK_BYTES)
    }

    fn push(&mut self, now: ClusterTime, record: TokenRecord<'_>) {
        if self.chunks.back().is_none_or(|last| last.records.len() >= CHUNK_BYTES) {
            self.chunks.push_back(Chunk { time: ClusterTime(0), records: Arc::default() });
        }
        let number = self.chunks.len() - 1;
        let chunk = &mut self.chunks[number];
        let records = Arc::make_mut(&mut chunk.records);
        let offset = records.len();
        record.write(records);
        if records.len() >= CHUNK_BYTES && records.len() < records.capacity() {
            // A copy, because the allocator does not shrink a block to half of its size.
            *records = records.clone();
        }
        self.index.insert(index_key(record.id, self.start + (number * CHUNK_BYTES + offset) as u64));
        self.bytes += records.len() - offset + INDEX_BYTES;
        let elapsed = now.0.wrapping_sub(chunk.time.0);
        self.digest = self.digest.wrapping_add(xxh3_64(&records[offset..])).wrapping_add(elapsed);
        chunk.time = now;
    }

    /// Returns `false` if all chunks are still needed.
    fn forget_oldest_chunk(&mut self, now: ClusterTime) -> bool {
        let is_old = |chunk: &mut Chunk| now.0.saturating_sub(chunk.time.0) > KEPT_MILLISECONDS;
        let Some(Chunk { time, records }) = self.chunks.pop_front_if(is_old) else { return false };
        let (mut rest, mut offset) = (&records[..], 0);
        while let Some(record) = TokenRecord::read(&mut rest) {
            let end = records.len() - rest.len();
            self.index.remove(index_key(record.id, self.start + offset as u64));
            self.bytes -= end - offset + INDEX_BYTES;
            self.digest = self.digest.wrapping_sub(xxh3_64(&records[offset..end]));
            offset = end;
        }
        self.digest = self.digest.wrapping_sub(time.0);
        self.start += CHUNK_BYTES as u64;
        true
    }
}

/// Ignores the positions.
impl PartialEq for Tokens {
    fn eq(&self, other: &Tokens) -> bool {
        self.chunks == other.chunks
    }
}

impl<'a> TokenRecord<'a> {
    /// The reply to the command.
    pub fn reply(&self) -> Value {
        let decoded = match self.reply {
            [OKAY] => Some(Value::Okay),
            [NIL] => Some(Value::Nil),
            [INTEGER, bytes @ ..] => {
                Some(Value::Integer(bytes.iter().rfold(0, |number, byte| number << 8 | i64::from(*byte))))
            }
            [BYTES, bytes @ ..] => Some(Value::bytes(bytes)),
            [OTHER, encoded @ ..] => codec::decode(encoded).ok(),
            _ => None,
        };
        let lost = "ERR the command was executed, but its reply was too large to be kept";
        decoded.unwrap_or_else(|| Value::Error(lost.into()))
    }

    /// Removes a record from the start of `bytes`. `None` if there is no complete one.
    fn read(bytes: &mut &'a [u8]) -> Option<TokenRecord<'a>> {
        let (id, fingerprint) = (TokenId(take(bytes)?), Fingerprint(take(bytes)?));
        let slot = u16::from_le_bytes(take(bytes)?);
        let length = match take(bytes)? {
            [u8::MAX] => usize::try_from(u32::from_le_bytes(take(bytes)?)).ok()?,
            [length] => usize::from(length),
        };
        Some(TokenRecord { id, fingerprint, slot, reply: bytes.split_off(..length)? })
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.id.0);
        bytes.extend_from_slice(&self.fingerprint.0);
        bytes.extend_from_slice(&self.slot.to_le_bytes());
        let short_length = u8::try_from(self.reply.len()).unwrap_or(u8::MAX);
        bytes.push(short_length);
        if short_length == u8::MAX {
            bytes.extend(u32::try_from(self.reply.len()).expect("replies are limited").to_le_bytes());
        }
        bytes.extend_from_slice(self.reply);
    }
}

fn take<const COUNT: usize>(bytes: &mut &[u8]) -> Option<[u8; COUNT]> {
    bytes.split_off(..COUNT)?.try_into().ok()
}

fn index_key(TokenId([a, b, c, d, ..]): TokenId, position: u64) -> u64 {
    u64::from(u32::from_le_bytes([a, b, c, d])) << 32 | position & u64::from(u32::MAX)
}

fn encode_reply(reply: &Value) -> Vec<u8> {
    match reply {
        Value::Okay => vec![OKAY],
        Value::Nil => vec![NIL],
        Value::Integer(number) => {
            [&[INTEGER], &number.to_le_bytes()[..8 - number.leading_zeros() as usize / 8]].concat()
        }
        Value::Bytes(bytes) => [&[BYTES], &bytes[..]].concat(),
        other => codec::encode(&(OTHER, other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three ids each have the same part in the index.
    fn id(number: u16) -> TokenId {
        let mut id = [0; 12];
        id[..2].copy_from_slice(&(number / 3).to_le_bytes());
        id[10..].copy_from_slice(&number.to_le_bytes());
        TokenId(id)
    }

    fn reply(number: u16) -> Value {
        match number % 5 {
            0 => Value::Integer((i64::from(number) - 500).pow(5)),
            1 => Value::bytes(&vec![
                7;
                if number.is_multiple_of(101) { 40_000 } else { usize::from(number / 5) }
            ]),
            2 => Value::Array(vec![Value::NilArray, Value::Error("ERR".into())]),
            3 => Value::Nil,
            _ => Value::Okay,
        }
    }

    /// A token for each 100 ms. Their positions cross a multiple of 4 GiB.
    fn table() -> Tokens {
        let mut tokens = Tokens { start: (1 << 32) - 6 * CHUNK_BYTES as u64, ..Tokens::default() };
        for number in 0..2_000 {
            let now = ClusterTime(100 * u64::from(number));
            tokens.add(now, (id(number), Fingerprint([1; 4])), Some(number % 2), &reply(number));
        }
        tokens
    }

    #[test]
    fn only_old_tokens_are_forgotten() {
        let (mut tokens, mut restored) = (table(), Tokens::default());
        assert!(!tokens.make_room(ClusterTime(200_000), 1));
        assert!(tokens.get(id(0)).is_none());
        assert!((1_400..2_000).all(|number| tokens.get(id(number)).unwrap().reply() == reply(number)));
        tokens.chunks().iter().for_each(|it| restored.add_encoded(it.time, &it.records).unwrap());
        assert_eq!((&restored, restored.digest, restored.bytes), (&tokens, tokens.digest, tokens.bytes));
        assert!(tokens.make_room(ClusterTime(300_000), 1));
        assert_eq!((tokens.digest, tokens.index.len()), (0, 0));
    }

    #[test]
    fn tokens_move_with_their_slots_in_parts() {
        let (tokens, mut other, mut next, mut is_complete) = (table(), Tokens::default(), 0, false);
        while !is_complete {
            let records;
            (records, is_complete) = tokens.moving(|slot| slot == 0, &mut next, 500);
            other.add_encoded(ClusterTime(1), &records).unwrap();
        }
        for number in 0..2_000 {
            assert_eq!(other.get(id(number)).map(|it| it.reply()), (number % 2 == 0).then(|| reply(number)));
        }
    }

    #[test]
    fn a_chunk_is_kept_for_the_whole_time_after_its_last_token() {
        let mut tokens = Tokens::default();
        tokens.add(ClusterTime(10), (id(0), Fingerprint([1; 4])), None, &Value::Okay);
        tokens.add(ClusterTime(500), (id(1), Fingerprint([2; 4])), None, &Value::Okay);

        assert!(!tokens.make_room(ClusterTime(500 + KEPT_MILLISECONDS), tokens.bytes()));
        assert_eq!(tokens.get(id(1)).map(|it| it.fingerprint), Some(Fingerprint([2; 4])));

        assert!(tokens.make_room(ClusterTime(501 + KEPT_MILLISECONDS), tokens.bytes()));
        assert_eq!(tokens.bytes(), 0);
    }

    #[test]
    fn a_token_without_a_slot_always_moves_and_is_added_once() {
        let mut tokens = Tokens::default();
        tokens.add(ClusterTime(1), (id(0), Fingerprint([1; 4])), None, &Value::Okay);
        let (records, _) = tokens.moving(|_| false, &mut 0, 500);

        let mut other = Tokens::default();
        for time in [1, 2] {
            other.add_encoded(ClusterTime(time), &records).expect("they were just encoded");
            assert_eq!(other, tokens);
        }
    }
}
