//! Injected bugs in the paths that avoid waiting for a disk or a round trip (R9, R34, R35).

use quorate_base::time::Span;
use quorate_group::peers::PeerMessage;
use quorate_node::Node;
use quorate_raft::{AppendOutcome, Index, LeaderProgress, Message, MessageStamp, ReadMode};

use crate::bugs::bug::Bug;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::runs::settings::Settings;

impl Settings {
    /// Chooses conditions under which these bugs have an effect.
    pub(crate) fn tune_for_latency_bugs(&mut self, bug: Option<Bug>) {
        let (faults, sync, reads): (&[Fault], _, _) = match bug {
            Some(Bug::ConfirmBeforeTermIsStored) => {
                (&[Fault::TransferLeadership, Fault::StallDisk], 30_000, 500)
            }
            Some(Bug::AcknowledgeWithEarlyReply | Bug::SnapshotAheadOfLog) => {
                (&[Fault::StallDisk], 30_000, 300)
            }
            Some(Bug::DelegateUnsyncedEntries | Bug::CommitDelegatedAtOnce) => (&[Fault::Crash], 30_000, 20),
            Some(Bug::ForgetDelegation) => (&[Fault::Lag, Fault::Clog], 5_000, 600),
            _ => return,
        };
        self.limit_to(faults);
        (self.disk.sync, self.snapshot_bytes, self.config.reads) = (Span(sync), 600, ReadMode::ReadIndex);
        (self.network.delay_min, self.network.delay, self.turn_delay) = (Span(1), Span(1_000), Span(1));
        let clients = &mut self.clients;
        (clients.count, clients.keys, clients.reads, clients.gap) = (8, 1, reads, Span(10_000));
    }
}

impl World {
    /// Changes the state of a node before its turn.
    pub(crate) fn inject_latency_bugs_before_turn(&mut self, bug: Bug, at: usize) {
        let status = |at: usize| Some(self.machines[at].process.as_ref()?.replica().status());
        let leader = status(at).and_then(|own| own.leader);
        let leader = leader.and_then(|id| Some((id, status(usize::from(id.0))?)));
        let Some(process) = &mut self.machines[at].process else { return };
        let group = &mut process.node.group;
        match (bug, leader) {
            (Bug::SnapshotAheadOfLog, _) => group.snapshots.awaited = Index(0),
            (Bug::ForgetDelegation, Some((id, status))) => {
                let progress =
                    LeaderProgress { term: status.term, commit: Index(0), delegated: status.durable };
                group.replica.receive_progress(id, progress);
            }
            _ => {}
        }
    }
}

/// Changes the messages that a node is about to send.
pub(crate) fn alter_sent(bug: Bug, node: &mut Node) {
    let last = node.group.replica.status().last.index;
    for envelope in &mut node.group.output.peers {
        if let (Bug::AcknowledgeWithEarlyReply, Message::HeartbeatReply { stamp }) = (bug, &envelope.message)
            && stamp.is_copy
        {
            let stamp = MessageStamp { is_copy: false, ..*stamp };
            envelope.message = Message::AppendReply { stamp, outcome: AppendOutcome::Matched(last) };
        }
    }
}

/// Releases replies that wait for a log write, before the oracle sees the messages of the turn.
pub(crate) fn release_replies(bug: Option<Bug>, node: &mut Node) {
    if let (Some(Bug::ConfirmBeforeTermIsStored), Some(write)) = (bug, &mut node.storage.write) {
        node.group.output.peers.extend(write.then_send.extract_if(.., |it| it.message.is_heartbeat()));
    }
}

/// Changes a message that has arrived.
pub(crate) fn alter_received(bug: Bug, message: &mut PeerMessage) {
    match (bug, message) {
        (Bug::DelegateUnsyncedEntries, PeerMessage::Progress(progress)) => {
            progress.delegated = Index(u64::MAX);
        }
        (Bug::CommitDelegatedAtOnce, PeerMessage::Progress(progress)) => {
            progress.commit = progress.commit.max(progress.delegated);
        }
        _ => {}
    }
}
