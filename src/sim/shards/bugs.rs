//! Injected bugs in the moves of slots. Most of them alter the requests that shards send each other.

use quorate_base::codec;
use quorate_base::limits::FRAME_BYTES_MAX;
use quorate_commands::Batch;
use quorate_group::peers::BETWEEN_SHARDS;
use quorate_group::{ClientBatch, Requester, UNKNOWN_SHARDS};
use quorate_store::shards::{Operation, Part};
use quorate_store::{ClusterVersion, Value};
use quorate_wire::frame::{Frames, append_frame_of};

use super::checker::id_of;
use super::set::ShardSet;
use super::store_bugs::{KINDS_OF_REPLIES, has_piece};
use super::workload::{Kind, Request};
use crate::bugs::bug::Bug;
use crate::reports::shard_counters::MoveStep;

/// The number of the variant `Request` among the messages between shards.
pub(super) const REQUEST: u32 = 3;

/// Changes the difference of the clocks, which follows the type of the first block.
fn shift_times(part: &mut Part, milliseconds: i64) {
    let (kind, shift, revisions): (u8, i64, Vec<u64>) =
        codec::decode(&part.blocks[0]).expect("it is an annex");
    part.blocks[0] = codec::encode(&(kind, shift + milliseconds, revisions)).into();
}

/// For the bug `ConfirmWithoutNewShard`: whether a node without that check would have replied `OK`.
pub(super) fn confirms_by_bug(bug: Option<Bug>, replies: &[Value]) -> bool {
    bug == Some(Bug::ConfirmWithoutNewShard) && replies == [Value::Error(UNKNOWN_SHARDS.into())]
}

impl ShardSet {
    /// Injects bugs into the frames that a shard sends.
    pub(super) fn inject_bugs_into_link(&mut self, from: usize, bytes: Vec<u8>) -> Vec<u8> {
        let Some(bug) = self.bug else { return bytes };
        let mut altered = Vec::new();
        for body in Frames::new(&bytes, BETWEEN_SHARDS, FRAME_BYTES_MAX) {
            let body = body.expect("nodes send valid frames");
            let body = match codec::decode::<(u32, Operation)>(body) {
                Ok((REQUEST, operation)) => codec::encode(&(REQUEST, self.alter(bug, from, operation))),
                _ => body.to_vec(),
            };
            append_frame_of(ClusterVersion::V6.0, &mut altered, BETWEEN_SHARDS, |frame| frame.extend(body));
        }
        altered
    }

    fn alter(&self, bug: Bug, from: usize, mut operation: Operation) -> Operation {
        match (bug, &mut operation) {
            (Bug::LoseDeletions, Operation::Store(part)) => part.deleted.clear(),
            (Bug::LoseStoredReplies, Operation::Store(part)) => {
                part.blocks.retain(|it| !KINDS_OF_REPLIES.contains(&it[0]));
            }
            (Bug::LosePiece, Operation::Store(part)) => part.blocks.retain(|block| !has_piece(block)),
            (Bug::LoseEdits, Operation::Store(part)) => part.patches.clear(),
            (Bug::KeepOwnRevision, Operation::Store(part)) => part.revision = 0,
            (Bug::RenewRevisions, Operation::Store(part)) => drop(part.blocks.remove(0)),
            (Bug::ShiftExpiryTimes, Operation::Store(part)) => shift_times(part, 7),
            (Bug::ShortenTimeToLive, Operation::Store(part)) => shift_times(part, -2_000),
            (Bug::ExtendTimeToLive, Operation::Store(part)) => shift_times(part, 2_000),
            (Bug::AdoptBeforeSeal, Operation::Store(part)) => part.is_last = part.progress == 1_000,
            // No move has the number 1, so the receiver only returns its directory.
            (Bug::AskWithoutClosing, Operation::Close(_, number)) => *number = 1.min(*number),
            (Bug::LoseAnnouncements, Operation::Merge(directory)) if directory.epoch(0) > 1 => {
                return Operation::Close(id_of(from), 1);
            }
            _ => {}
        }
        operation
    }

    /// Injects bugs when a move has reached another step in this shard.
    pub(super) fn inject_bugs_after_step(&mut self, at: usize) {
        let Some(shard) = self.checker.shard(at).filter(|_| self.bug == Some(Bug::UnsealWithoutVerdict))
        else {
            return;
        };
        let Some(departure) = shard.departure.as_ref() else { return };
        let world = &mut self.worlds[at];
        let leader = (0..world.machines.len()).find(|node| world.leads(*node));
        if let Some(leader) = leader.filter(|_| self.checker.step_of(at) == Some(MoveStep::Sealed)) {
            let conclude = Operation::Conclude(departure.number, Some(shard.directory.clone()));
            let batch = quorate_commands::shard_operation(&conclude).expect("it is short");
            let (now, node) = (world.local_time(leader), &mut world.running(leader).node);
            node.group.request(now, Requester::Nobody, ClientBatch::new(batch), &mut node.peers);
            world.schedule_turn(leader);
        }
    }

    /// For the bug `ChangeUserLocally`: gives a request to the log of a node. Returns whether it did.
    pub(super) fn change_user_by_bug(&mut self, (shard, at): (usize, usize), request: &Request) -> bool {
        let world = &mut self.worlds[shard];
        let is_due = self.bug == Some(Bug::ChangeUserLocally) && matches!(request.kind, Kind::ChangeUser);
        if is_due && world.leads(at) {
            let (now, node) = (world.local_time(at), &mut world.running(at).node);
            let words = &request.commands[0];
            let batch = ClientBatch::new(Batch::one(&[&b"acl|setuser"[..], &words[2], &words[3]]));
            node.group.request(now, Requester::Nobody, batch, &mut node.peers);
            world.schedule_turn(at);
        }
        is_due
    }

    /// For the bug `ReadBehindSeal`: the reply of a node that does not let a read wait for the verdict.
    pub(super) fn premature_reply_by_bug(
        &self,
        (shard, at): (usize, usize),
        request: &Request,
    ) -> Option<Value> {
        let Kind::Checked(batch) = &request.kind else { return None };
        let process = self.worlds[shard].machines[at].process.as_ref();
        let store = process.filter(|_| self.bug == Some(Bug::ReadBehindSeal))?.replica().store();
        let read = batch.commands().next().filter(|first| first.command.name == "get")?;
        let string = store.databases().get(Default::default()).string(&read.arguments()[0].into()).ok()?;
        quorate_commands::must_wait(store, batch.commands()).then(|| string.map_or(Value::Nil, Value::bytes))
    }
}
