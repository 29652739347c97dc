//! Keeps the replies for blocked clients small. One XADD can serve thousands of readers.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::Value;

/// A smaller reply needs no more memory than its blocked client did, in bytes.
const SHARED_BYTES_MIN: usize = 512;

/// The replies to reads of streams in one log entry, by their hashes.
#[derive(Clone, Default, Debug)]
pub(crate) struct EqualReplies(BTreeMap<u64, Arc<Value>>);

impl EqualReplies {
    /// Returns a reply that shares its memory with the earlier ones that are equal to it.
    pub(crate) fn share(&mut self, reply: Value) -> Value {
        // Other commands remove what they return, so their replies need no additional memory.
        if !matches!(reply, Value::PairedMap(_)) || reply.size() < SHARED_BYTES_MIN {
            return reply;
        }
        let reply = Arc::new(reply);
        let first = self.0.entry(hash(0, &reply)).or_insert_with(|| Arc::clone(&reply));
        Value::Shared(if *first == reply { Arc::clone(first) } else { reply })
    }
}

/// A hash of the strings and the numbers in a reply.
fn hash(seed: u64, value: &Value) -> u64 {
    match value {
        Value::Bytes(bytes) => xxh3_64_with_seed(bytes, seed),
        Value::Integer(number) => xxh3_64_with_seed(&number.to_le_bytes(), seed),
        _ => value.elements().unwrap_or_default().iter().fold(seed, hash),
    }
}
