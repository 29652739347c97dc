//! The data for all measurements: a SET of a 32-byte value as a request, a command, a log entry and a
//! message.

use std::sync::Arc;

use quorate_commands::{Batch, Update};
use quorate_raft::{
    Entry, Envelope, Index, LeaderHeader, Message, MessageStamp, NodeId, Payload, Position, Term,
};
use quorate_store::ClusterTime;

pub(crate) const VALUE: &[u8; 32] = b"0123456789abcdef0123456789abcdef";

/// Keys have the same length as those of common load generators.
pub(crate) fn key(number: u32) -> String {
    format!("key:{number:012}")
}

pub(crate) fn set(number: u32) -> Batch {
    Batch::one(&[&b"set"[..], key(number).as_bytes(), VALUE])
}

/// The content of a log entry that executes a batch.
pub(crate) fn logged(batch: &Batch) -> Arc<[u8]> {
    Update::encode(ClusterTime(0), None, batch)
}

/// This number of entries with one SET each.
pub(crate) fn entries(count: u32) -> Vec<Entry> {
    (0..count)
        .map(|number| Entry { term: Term(3), payload: Payload::Command(logged(&set(number))) })
        .collect()
}

/// An append from a leader to a follower.
pub(crate) fn append(count: u32) -> Envelope {
    let header = LeaderHeader { stamp: MessageStamp::default(), priority: 0 };
    let previous = Position::default();
    let message = Message::Append { header, previous, entries: entries(count), commit: Index(0) };
    Envelope { from: NodeId(0), to: NodeId(1), term: Term(3), message }
}

/// An encoded command.
pub(crate) fn command() -> Arc<[u8]> {
    logged(&set(1))
}
