//! R15: snapshot chunks on a follower.

use std::sync::Arc;

use quorate_raft::{Effects, LeaderHeader, Message, MessageStamp, Round, SnapshotId};

use super::modes::in_each_mode;
use super::node::{Node, at};

fn id() -> SnapshotId {
    SnapshotId { last: at(9, 1), bytes: 100, digest: 7 }
}

fn chunk(round: u64) -> Message {
    let header =
        LeaderHeader { stamp: MessageStamp { round: Round(round), ..MessageStamp::default() }, priority: 0 };
    Message::Snapshot { header, id: id(), offset: 0, bytes: Arc::from([1; 40]) }
}

/// Flushes, and returns the number of chunks to store.
fn stored_chunks(node: &mut Node) -> usize {
    let mut effects = Effects::default();
    node.raft.flush(node.now, &mut effects);
    effects.snapshot_chunks.len()
}

#[test]
fn r9_a_snapshot_reply_is_dropped_if_the_term_has_changed() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 1, &[]);
        node.receive(1, 1, chunk(50));
        assert_eq!(stored_chunks(&mut node), 1);
        // The leader is replaced and elected again while the chunk is being stored.
        node.receive(1, 3, super::node::heartbeat(0));
        node.settle();
        node.take_sent();
        node.raft.snapshot_chunk_stored(id(), 40);
        node.settle();
        assert!(node.take_kinds().is_empty(), "a reply in term 3 must not contain a stamp of term 1");
    });
}

#[test]
fn r15_a_repeated_chunk_is_stored_once() {
    in_each_mode(|| {
        let mut node = Node::with_log(3, 1, &[]);
        node.receive(1, 1, chunk(1));
        assert_eq!(stored_chunks(&mut node), 1);
        node.receive(1, 1, chunk(2));
        assert_eq!(stored_chunks(&mut node), 0, "the chunk is already being stored");
        node.raft.snapshot_chunk_stored(id(), 40);
        node.settle();
        assert_eq!(node.take_kinds(), ["snapshot-reply>1"]);
        node.receive(1, 1, chunk(3));
        assert_eq!(stored_chunks(&mut node), 1, "the next chunk is stored");
    });
}
