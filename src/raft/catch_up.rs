//! Followers that need entries that the leader no longer has in memory (section 7; R15).
//!
//! Older entries are in the log files; the oldest are only part of a snapshot. The core cannot read files, so
//! it returns [`Effects::storage_reads`]. The caller replies to each with [`Raft::entries_loaded`] or
//! [`Raft::snapshot_chunk_loaded`], and the core sends the data if the follower still needs it.
//!
//! The leader sends a snapshot in chunks. It sends each chunk after the follower has stored the previous
//! chunk. The follower's reply contains the offset of the next chunk. So an interrupted transfer can resume,
//! and duplicate or late chunks are harmless.
//!
//! The follower's caller stores each chunk ([`Effects::snapshot_chunks`], [`Raft::snapshot_chunk_stored`]).
//! When the snapshot is complete, it syncs the file, loads the state machine from it, and calls
//! [`Raft::install`].

use std::sync::Arc;

use quorate_base::time::Instant;

use super::effects::{Effects, EntryRange, LogStart, SnapshotChunk, StorageRead, StoredData};
use super::membership::Membership;
use super::message::{AppendOutcome, Message, MessageStamp, SnapshotOutcome};
use super::node::{Raft, Role};
use super::progress::{Progress, ProgressState};
use super::types::{Index, NodeId, Position, SnapshotId};

impl Raft {
    /// Requests the next entries or the next snapshot chunk from disk for the follower with this election
    /// priority, if it can receive more.
    pub(super) fn read_storage(&mut self, priority: usize, effects: &mut Effects) {
        let Role::Leader(leader) = &mut self.role else { return };
        let follower = &mut leader.followers[priority];
        if let Some(newest) = self.snapshot {
            follower.use_newest_snapshot(newest);
        }
        if let Some(wanted) = follower.next_storage_read(&self.config) {
            follower.pending_read = Some(wanted);
            effects.storage_reads.push(StorageRead { to: follower.id, wanted });
        }
    }

    /// On a leader, sends the follower `to` old entries that the caller has read from disk, as
    /// [`Effects::storage_reads`] has requested. `range` has the entries from `first` on. If it is `None`,
    /// the log files no longer have them, and the follower gets a snapshot instead.
    pub fn entries_loaded(&mut self, now: Instant, to: NodeId, first: Index, range: Option<EntryRange>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(priority) = leader.priority_of(to) else { return };
        let follower = &mut leader.followers[priority];

        // While the disk was read, the follower may have come to need other entries, or a snapshot.
        if follower.pending_read.take_if(|wanted| *wanted == StoredData::Entries(first)).is_none()
            || follower.next != first
            || follower.is_receiving_snapshot()
        {
            // The follower does not need these entries any more.
            return;
        }

        let Some(EntryRange { previous, entries }) = range else {
            let snapshot = self.snapshot.expect("there is a snapshot with the deleted entries (S22)");
            return follower.start_snapshot(snapshot);
        };

        assert!(
            previous.index.next() == first && !entries.is_empty(),
            "the loaded entries start at `first` (R3)"
        );
        self.send_append(now, priority, previous, entries);
    }

    /// On a leader, sends the latest snapshot to a follower whose state machine is paused, unless the
    /// follower is receiving one.
    pub fn send_snapshot(&mut self, to: NodeId) {
        if let Role::Leader(leader) = &mut self.role
            && let Some((follower, snapshot)) = leader.follower(to).zip(self.snapshot)
            && !follower.is_receiving_snapshot()
        {
            follower.start_snapshot(snapshot);
        }
    }

    /// Whether this node needs a snapshot that ends with this entry.
    fn needs_snapshot(&self, last: Index) -> bool {
        // Committed entries after the snapshot must stay in the log, which requires that it is written.
        last > self.commit || self.is_paused && last > self.applied && last <= self.log.durable()
    }

    /// On a leader, sends the follower `to` the chunk at `offset` of the snapshot `id`. The caller has read
    /// the chunk from disk, as [`Effects::storage_reads`] has requested.
    ///
    /// `bytes` is `None` if the snapshot was deleted because there is a newer one, or if it is damaged. In
    /// the second case, the caller will take another snapshot.
    pub fn snapshot_chunk_loaded(
        &mut self,
        now: Instant,
        to: NodeId,
        id: SnapshotId,
        offset: u64,
        bytes: Option<Arc<[u8]>>,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(priority) = leader.priority_of(to) else { return };
        let header = leader.header(priority, now);
        let follower = &mut leader.followers[priority];

        // While the chunk was read, the transfer may have ended or moved on.
        if follower.pending_read.take_if(|wanted| *wanted == StoredData::SnapshotChunk(id, offset)).is_none()
        {
            return;
        }
        let ProgressState::Snapshot(transfer) = &mut follower.state else { return };
        if transfer.id != id || transfer.offset != offset {
            return;
        }

        // The snapshot was deleted, so the transfer starts over with the newer one.
        if bytes.is_none() && self.snapshot != Some(id) {
            return follower.start_snapshot(self.snapshot.expect("there is a newer snapshot (S22)"));
        }

        transfer.record_sent(now);
        follower.expect_reply(header.stamp, &self.config);
        // Without `bytes`, the newest snapshot is damaged. Nothing is sent, and the leader tries again after
        // the timeout, as if the chunk was lost.
        let Some(bytes) = bytes else { return };
        follower.sent_at = now;
        self.send(to, Message::Snapshot { header, id, offset, bytes });
    }

    /// On a leader, handles the reply to a snapshot chunk. The follower asks for the chunk at an offset
    /// (`Continue`), or needs no more chunks because it has the log up to an index (`Matched`).
    ///
    /// `stamp` identifies the message that is answered. `last`, the last entry in the snapshot, identifies
    /// the snapshot.
    pub(super) fn on_snapshot_reply(
        &mut self,
        now: Instant,
        from: NodeId,
        stamp: MessageStamp,
        last: Position,
        outcome: SnapshotOutcome,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        // A reply to a message of an earlier term does not confirm the leadership in the current term (R9).
        if outcome == SnapshotOutcome::StaleTerm {
            return;
        }

        let Some(follower) = leader.follower(from) else { return };
        follower.record_reply(now, stamp);
        if !follower.is_from_current_connection(stamp) {
            // The reply is outdated: the follower may have restarted since then, with a shorter log.
            return;
        }

        match outcome {
            SnapshotOutcome::Continue(offset) => follower.chunk_stored(now, stamp, last, offset),
            SnapshotOutcome::Matched(index) => {
                assert!(
                    index <= self.log.last().index,
                    "node {} acknowledged entry {}, which is not in the log (S19)",
                    from.0,
                    index.0
                );
                follower.record_match(now, index, &self.config);
            }
            SnapshotOutcome::StaleTerm => unreachable!("returned above"),
        }
    }

    /// Passes a received chunk to the caller, unless the snapshot has no new entries.
    pub(super) fn on_snapshot(&mut self, from: NodeId, stamp: MessageStamp, chunk: SnapshotChunk) {
        if !self.needs_snapshot(chunk.id.last.index) {
            let outcome = SnapshotOutcome::Matched(self.commit);
            return self.send_reply(from, Message::SnapshotReply { stamp, last: chunk.id.last, outcome });
        }
        // The next reply contains the stamp of the latest message, even if the chunk in this message is
        // dropped because an earlier chunk is still being stored.
        self.chunk_reply_to = Some((from, stamp));
        if !self.is_storing_chunk {
            self.is_storing_chunk = true;
            self.snapshot_chunks.push(chunk);
        }
    }

    /// Reports that a snapshot chunk was stored, and asks the leader for the next one, which starts at
    /// `offset`.
    pub fn snapshot_chunk_stored(&mut self, id: SnapshotId, offset: u64) {
        self.is_storing_chunk = false;
        if let Some((to, stamp)) = self.chunk_reply_to.take() {
            let outcome = SnapshotOutcome::Continue(offset);
            self.send_reply(to, Message::SnapshotReply { stamp, last: id.last, outcome });
        }
    }

    /// On a follower, replaces the start of the log by a received snapshot, and replies to the leader. The
    /// caller has stored the snapshot on disk and loaded it into the state machine. `membership` is that of
    /// the snapshot; `None` means the initial voters.
    ///
    /// Returns `false` if this node does not need the snapshot. Then the log stays as it is.
    pub fn install(&mut self, id: SnapshotId, membership: Option<Membership>) -> bool {
        self.is_storing_chunk = false;

        // A leader has all committed entries in its own log (S6).
        let is_newer = self.needs_snapshot(id.last.index) && !self.is_leader();
        if is_newer {
            assert!(
                id.last.term <= self.hard_state.term,
                "the snapshot has a higher term than this node (S15)"
            );

            // The *tail* is the entries after the snapshot. It is removed unless it continues the snapshot.
            let keeps_tail = self.log.restore_snapshot(id.last);
            if !keeps_tail {
                // The removed entries must not be acknowledged (R2).
                self.send_after_write.retain(|envelope| match envelope.message {
                    Message::AppendReply { outcome: AppendOutcome::Matched(index), .. } => {
                        index <= id.last.index
                    }
                    _ => true,
                });
            }

            let membership = membership.unwrap_or_else(|| self.config.initial_membership());
            self.memberships.restore_snapshot(id.last.index, membership, keeps_tail);
            self.new_log_start = Some(LogStart { after: id.last, keeps_tail });
            self.snapshot = Some(id);
            self.commit = self.commit.max(id.last.index);
            self.applied = id.last.index;
        }

        // The last chunk of the snapshot has no reply yet.
        if let Some((to, stamp)) = self.chunk_reply_to.take() {
            // The reply is sent after the new start of the log is on disk.
            let outcome = SnapshotOutcome::Matched(self.commit);
            self.send_reply(to, Message::SnapshotReply { stamp, last: id.last, outcome });
        }
        is_newer
    }

    /// The snapshots that followers have received in part. The caller must not delete them.
    pub fn pinned_snapshots(&self) -> Vec<SnapshotId> {
        match &self.role {
            Role::Leader(leader) => leader.followers.iter().filter_map(Progress::pinned_snapshot).collect(),
            _ => Vec::new(),
        }
    }

    /// The latest snapshot on this node.
    pub fn snapshot(&self) -> Option<SnapshotId> {
        self.snapshot
    }

    /// Reports that this node's own snapshot is on disk. Entries up to `keep_after` can be deleted from the
    /// log files. Later ones are kept: if the new snapshot is damaged, recovery uses an older one, which ends
    /// at `keep_after`, and these entries. `None`: no entries can be deleted yet.
    pub fn took_snapshot(&mut self, id: SnapshotId, keep_after: Option<Position>) {
        assert!(id.last.index <= self.applied, "a snapshot only includes applied entries (S12)");
        if let Some(known) = self.snapshot.filter(|known| known.last.index >= id.last.index) {
            if known.last == id.last {
                // The new file replaces a damaged one.
                self.snapshot = Some(id);
                if keep_after == Some(id.last) && self.new_log_start.is_none_or(|start| start.keeps_tail) {
                    self.new_log_start = Some(LogStart { after: id.last, keeps_tail: true });
                }
            }
            return;
        }
        self.snapshot = Some(id);
        if let Some(after) = keep_after {
            assert!(after.index <= id.last.index, "a snapshot must include the deleted entries (S22)");
            self.new_log_start = Some(LogStart { after, keeps_tail: true });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::config::Config;
    use super::super::effects::WriteAck;
    use super::super::membership::Change;
    use super::super::message::{Envelope, LeaderHeader};
    use super::super::types::{Entry, HardState, Payload, Recovered, Term};
    use super::*;

    const FOLLOWER: NodeId = NodeId(2);

    fn snapshot(index: u64) -> SnapshotId {
        SnapshotId { last: Position { index: Index(index), term: Term(1) }, bytes: 1_000, digest: index }
    }

    /// Lets the leader work for some milliseconds. The follower has no entries and replies at once. Returns
    /// the chunks that the leader reads for it; none of them can be read.
    fn read_damaged(raft: &mut Raft, milliseconds: std::ops::Range<u64>) -> Vec<SnapshotId> {
        let mut read = Vec::new();
        for now in milliseconds.map(|time| Instant(time * 1_000)) {
            let mut effects = Effects::default();
            raft.flush(now, &mut effects);
            if let Some(write) = effects.write {
                raft.write_completed(WriteAck(write.sequence));
            }
            for Envelope { term, message, .. } in effects.send {
                let message = match message {
                    Message::Append { header: LeaderHeader { stamp, .. }, previous, .. } => {
                        let outcome =
                            AppendOutcome::Mismatch { previous: previous.index, hint: Position::default() };
                        Message::AppendReply { stamp, outcome }
                    }
                    Message::Heartbeat { header: LeaderHeader { stamp, .. }, reply: true, .. } => {
                        Message::HeartbeatReply { stamp }
                    }
                    _ => continue,
                };
                raft.receive(now, Envelope { from: FOLLOWER, to: NodeId(1), term, message });
            }
            for StorageRead { to, wanted } in effects.storage_reads {
                match wanted {
                    StoredData::Entries(first) => raft.entries_loaded(now, to, first, None),
                    StoredData::SnapshotChunk(id, offset) => {
                        read.push(id);
                        raft.snapshot_chunk_loaded(now, to, id, offset, None);
                    }
                }
            }
        }
        read
    }

    #[test]
    fn the_leader_waits_for_another_snapshot_if_the_newest_one_is_damaged() {
        let recovered = Recovered {
            hard_state: HardState { term: Term(1), vote: None },
            start: snapshot(9).last,
            snapshot: Some(snapshot(9)),
            applied: Index(9),
            ..Recovered::default()
        };
        let mut raft = Raft::new(Config::new(NodeId(1), vec![NodeId(1)]), recovered, Instant(0), 1);
        assert_eq!(read_damaged(&mut raft, 0..5_000), []);
        raft.change(Instant(5_000_000), &Change::Add { id: FOLLOWER, note: "".into() });
        let read = read_damaged(&mut raft, 5_000..10_000);
        assert!((2..100).contains(&read.len()) && read.iter().all(|id| *id == snapshot(9)), "{read:?}");
        raft.took_snapshot(snapshot(10), None);
        assert_eq!(read_damaged(&mut raft, 10_000..15_000).last(), Some(&snapshot(10)));
    }

    #[test]
    fn many_entries_only_stay_in_memory_while_a_follower_needs_them() {
        let config = Config { cached_log_bytes_max: 64_500, ..Config::new(NodeId(1), vec![NodeId(1)]) };
        let mut raft = Raft::new(config, Recovered::default(), Instant(0), 1);
        let now = Instant(5_000_000);
        let cached_after_writes = |raft: &mut Raft| {
            for _ in 0..20 {
                raft.propose(Payload::Command(vec![0; 5_000].into()));
            }
            for _ in 0..3 {
                let mut effects = Effects::default();
                raft.flush(now, &mut effects);
                effects.write.into_iter().for_each(|write| raft.write_completed(WriteAck(write.sequence)));
            }
            raft.log.last().index.0 - raft.log.start().index.0
        };
        read_damaged(&mut raft, 0..5_000);
        assert_eq!(cached_after_writes(&mut raft), 0);
        raft.change(now, &Change::Add { id: FOLLOWER, note: "".into() });
        assert_eq!(cached_after_writes(&mut raft), 12);
        let last = raft.log.last().index;
        let Role::Leader(leader) = &mut raft.role else { panic!("it is the only voter") };
        leader.followers[0].record_match(now, Index(last.0 - 3), &raft.config);
        raft.flush(now, &mut Effects::default());
        assert_eq!(raft.log.start().index, Index(last.0 - 3));
    }

    #[test]
    fn a_leader_caches_few_entries_that_are_fully_replicated() {
        let config = Config { cached_log_bytes_max: 1 << 20, ..Config::new(NodeId(1), vec![NodeId(1)]) };
        let mut raft = Raft::new(config, Recovered::default(), Instant(0), 1);
        read_damaged(&mut raft, 0..5_000);
        for _ in 0..20 {
            raft.propose(Payload::Command(vec![0; 400].into()));
        }
        read_damaged(&mut raft, 5_000..10_000);
        assert_eq!(raft.log.last().index.0 - raft.log.start().index.0, 2);
    }

    #[test]
    fn entries_that_a_snapshot_removes_are_not_acknowledged() {
        let (id, leader, now) = (NodeId(1), NodeId(2), Instant(0));
        let mut raft = Raft::new(Config::new(id, vec![id, leader]), Recovered::default(), now, 1);
        let header = LeaderHeader { stamp: MessageStamp::default(), priority: 0 };
        let entries = vec![Entry { term: Term(1), payload: Payload::Noop }; 3];
        let message = Message::Append { header, previous: Position::default(), entries, commit: Index(0) };
        raft.receive(now, Envelope { from: leader, to: id, term: Term(1), message });
        // No entry was submitted to the log writer yet, so the log cannot keep the third one.
        assert!(raft.install(snapshot(2), None));
        let mut effects = Effects::default();
        raft.flush(now, &mut effects);
        let write = effects.write.expect("the log has a new start");
        assert!(write.then_send.is_empty(), "{:?}", write.then_send);
    }
}
