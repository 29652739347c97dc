//! The effects of the injected bugs.
//!
//! The simulator injects them from outside, so the node has no code for them. It changes the state of a node
//! between two turns, the results of a turn, the bytes on a connection, or the recovered state.

use std::any::Any;

use quorate_base::codec;
use quorate_base::limits::FRAME_BYTES_MAX;
use quorate_base::time::{Instant, Span};
use quorate_commands::etcd::{EtcdRequest, Operation, PutRequest, Txn};
use quorate_commands::{Batch, Update};
use quorate_group::peers::{Caller, Hello, PeerMessage};
use quorate_group::pending::{Pending, RequestState};
use quorate_group::workers::{LogReport, SnapshotReport, SnapshotRequest};
use quorate_group::{Action, ClientBatch, ConnectionId, Group, Outcome, Requester, pending};
use quorate_node::Node;
use quorate_raft::{
    AppendOutcome, Entry, Envelope, HardState, LogStart, Message, NodeId, Payload, Position, Recovered,
    WriteAck,
};
use quorate_replica::{Event as ReplicaEvent, Replica, Request, RequestNumber, Response};
use quorate_store::etcd::{LeaseId, LoggedRenewals, Renewals};
use quorate_store::{BlockingEvent, ClusterTime, EvictionPolicy, MemoryLimit, Value};
use quorate_wire::frame::{FRAME_HEAD_BYTES, Frames, append_frame};
use quorate_wire::resp::{Protocol, ReplyWriter};

use super::bug::Bug;
use super::bug_state::BugState;
use super::read_bugs::{alter_read_index, answer_unconfirmed, inject_into_reads};
use super::script_bugs::without_inner_checks;
use super::stream_bugs::hide_delivered_entries;
use crate::bugs::latency_bugs;
use crate::environment::machine::{Machine, Process};
use crate::environment::wires::{End, WireId, frames};
use crate::environment::world::World;
use crate::failures::hidden_failures;
use crate::workload::requests::{add_copy, as_default_user, drop_tokens};
use crate::workload::resp::parse;

impl World {
    fn has_bug(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Whether a client uses another token for each attempt, because of an injected bug.
    pub(crate) fn changes_tokens(&self) -> bool {
        self.has_bug(Bug::ChangeTokenOnRetry)
    }

    /// Whether nodes accept connections from other clusters, because of an injected bug.
    pub(crate) fn accepts_other_clusters(&self) -> bool {
        self.has_bug(Bug::AcceptOtherCluster)
    }

    /// Whether the injected bug `CloseAtEndOfInput` affects this connection: the node treats the end of the
    /// client's output as the end of the connection.
    pub(crate) fn closes_at_end_of_input(&self, id: WireId) -> bool {
        let from = self.network.wires.get(&id).map(|wire| wire.ends[0]);
        self.has_bug(Bug::CloseAtEndOfInput) && matches!(from, Some(End::Client(_)))
    }

    /// The first revision that a watcher requests, which injected bugs change.
    pub(crate) fn inject_bugs_into_watch_start(&self, revision: u64) -> u64 {
        match self.bug {
            Some(Bug::BeginWatchTooLate) => revision + 1,
            // A watch from revision 0 would begin with the next change.
            Some(Bug::BeginWatchTooEarly) => revision.saturating_sub(1).max(1),
            _ => revision,
        }
    }

    /// Gives a damaged frame a valid checksum, as if the receiver did not verify it.
    pub(crate) fn inject_bugs_into_checksum(&self, frame: &mut Vec<u8>) {
        if self.has_bug(Bug::SkipChecksum) {
            let body = frame.split_off(FRAME_HEAD_BYTES);
            frame.clear();
            append_frame(frame, self.cluster(), |buffer| buffer.extend_from_slice(&body));
        }
    }

    /// Injects bugs into the state of a node before its turn.
    pub(crate) fn inject_bugs_before_turn(&mut self, at: usize) {
        let Some(bug) = self.bug else { return };
        self.inject_latency_bugs_before_turn(bug, at);
        self.inject_lease_bugs_before_turn(bug, at);
        let (now, memory_limit) = (self.local_time(at), self.settings.memory_limit);
        let Machine { process, bug_state, .. } = &mut self.machines[at];
        let Some(process) = process else { return };
        let node = &mut process.node;
        match bug {
            // With any other policy, a follower answers reads.
            Bug::HideFollowerReads => {
                let follower_policy = EvictionPolicy::AllKeysRandom;
                let policy = if node.group.leads() { memory_limit.policy } else { follower_policy };
                node.group.replica.configure_memory_limit(MemoryLimit { policy, ..memory_limit });
            }
            Bug::EvictWithoutWrite => {
                let last = node.group.replica.status().last;
                if last.term != bug_state.first_of_term.term {
                    bug_state.first_of_term = last;
                }
                let has_written = last != bug_state.first_of_term;
                let bytes = if has_written { memory_limit.bytes } else { memory_limit.bytes / 2 };
                node.group.replica.configure_memory_limit(MemoryLimit { bytes, ..memory_limit });
            }
            // The node never notices that it is cut off.
            Bug::KeepCachesWhenCutOff => node.ports.redis.up_to_date.confirmed = now.monotonic,
            Bug::IgnorePause => node.pause.last_turn = now.monotonic,
            Bug::AcceptOldAck => {
                if let Some(ack) = bug_state.ack_before_restart {
                    node.group.replica.write_completed(ack);
                }
            }
            Bug::TrustLoggedLeases => trust_logged_leases(node),
            Bug::EndLeasesWhileBusy => renewals(node).for_each(|it| it.record_entry(ClusterTime(u64::MAX))),
            Bug::SubmitTwice => copy_queued(node, |_| true),
            Bug::QueueForgetsToken => change_requests(node, |request| {
                if let RequestState::Queued(batch) = &mut request.state {
                    drop_tokens(&mut batch.request);
                }
            }),
            Bug::IgnoreTimeouts => {
                change_requests(node, |it| it.deadline = it.deadline.map(|_| Instant(u64::MAX / 2)));
            }
            Bug::TrustOldConnections => {
                let identities = &mut node.peers.identities;
                for hello in node.peers.incoming.callers.values().filter_map(Caller::accepted_hello) {
                    let added_by = identities.added_by(hello.from);
                    // Pretends that the old process knows the latest entry that added its id. So the node
                    // takes it for the new member.
                    identities.accept(&Hello { added_by, ..hello.clone() }).ok();
                }
            }
            Bug::WriteWhenIdle
                if now.monotonic >= bug_state.unnecessary_write_at + Span::milliseconds(20_000) =>
            {
                bug_state.unnecessary_write_at = now.monotonic;
                node.group.replica.unblock_node(now, NodeId(u16::MAX));
            }
            Bug::RejectAtTimeout => change_requests(node, |request| request.is_write = false),
            Bug::WakeAtLeaderChange if node.group.replica.status().leader.is_none() => {
                wake_blocked(node, |_| true);
            }
            Bug::ReplyAtBlockingTimeout => {
                wake_blocked(node, |request| request.blocks_until <= Some(now.monotonic));
            }
            _ => inject_into_reads(bug, node, bug_state.read_index),
        }
    }

    /// Injects bugs into the messages, the log write and the storage requests of a turn before they leave the
    /// node. If `is_new_write` is false, the log write is from an earlier turn and already contains its bugs.
    pub(crate) fn inject_bugs_before_sending(&mut self, at: usize, is_new_write: bool) {
        let Some(bug) = self.bug else { return };
        let Machine { process: Some(Process { node, .. }), bug_state, .. } = &mut self.machines[at] else {
            return;
        };
        alter_sent(bug, node, bug_state);
        latency_bugs::alter_sent(bug, node);
        if bug == Bug::LoseSnapshotRequests {
            node.storage.snapshots.retain(|request| !matches!(request, SnapshotRequest::Read { .. }));
        }
        if is_new_write {
            alter_write(bug, node, bug_state);
        }
    }

    /// Injects bugs into the replies of a turn before they leave the node.
    pub(crate) fn inject_bugs_before_delivery(&mut self, at: usize) {
        let Some(bug) = self.bug else { return };
        let now = self.local_time(at);
        let Machine { process, .. } = &mut self.machines[at];
        let Some(process) = process else { return };
        let node = &mut process.node;
        match bug {
            Bug::ForgetReads => {
                node.group.output.replies.retain(|reply| !matches!(reply.response, Response::NotLeader(_)));
            }
            Bug::BusyAfterForwarding => {
                let forwarded = node.group.pending.find(|request| request.attempt().is_some());
                forwarded.into_iter().for_each(|number| node.group.pending.fail(number, pending::BUSY));
            }
            Bug::ServeAnotherClient | Bug::ServeTwoClients => {
                serve_another(node, bug == Bug::ServeTwoClients);
            }
            Bug::ServeAfterDiverging => {
                node.group.replica.set_condition(quorate_commands::Condition::Serving);
            }
            Bug::ForgetChangedKeys => node.group.output.outdated.clear(),
            Bug::IgnoreMessageGap => node.group.output.has_message_gap = false,
            Bug::SwapMessages => node.group.output.messages.reverse(),
            Bug::InvalidateOnLeaderOnly if !node.group.leads() => node.group.output.outdated.clear(),
            Bug::MisplaceSnapshot => {
                if let Some(SnapshotRequest::Begin(last, _)) = node.storage.snapshots.last_mut()
                    && last.index.0 > 1
                {
                    *last = Position { term: last.term, index: last.index.previous() };
                }
            }
            _ => hidden_failures::inject_before_delivery(bug, node, now),
        }
    }

    /// Counts logs that are replaced by a snapshot. This is for the coverage counters, and not a bug.
    pub(crate) fn count_replaced_log(&mut self, at: usize) {
        let process = self.machines[at].process.as_ref();
        let write = process.and_then(|process| process.node.storage.write.as_ref());
        let is_replaced =
            write.is_some_and(|write| matches!(write.start, Some(LogStart { keeps_tail: false, .. })));
        self.sometimes.logs_replaced_by_snapshot += u64::from(is_replaced);
    }

    /// Injects a bug: swaps two writes in the queue of the log worker.
    pub(crate) fn inject_bugs_into_log_queue(&mut self, at: usize) {
        if self.has_bug(Bug::SwapWrites)
            && let Some(process) = &mut self.machines[at].process
            && process.workers.log_requests.len() > 1
        {
            process.workers.log_requests.swap(0, 1);
        }
    }

    /// Injects a bug: a leader that steps down reports "nothing was done" for its pending requests.
    pub(crate) fn inject_bugs_at_step_down(&mut self, at: usize) {
        if self.has_bug(Bug::RejectAtStepDown) {
            let Some(process) = &mut self.machines[at].process else { return };
            let pending = &mut process.node.group.pending;
            let numbers = pending.find(|request| matches!(request.state, RequestState::Local));
            numbers.into_iter().for_each(|number| pending.fail(number, pending::OVERWRITTEN));
        }
    }

    /// Injects bugs into a report of the log worker.
    pub(crate) fn inject_bugs_into_log_report(&mut self, at: usize, report: &mut LogReport) {
        if let LogReport::Written { ack, .. } = report {
            let bug_state = &mut self.machines[at].bug_state;
            bug_state.last_ack = Some(*ack);
            if self.bug == Some(Bug::AcknowledgeNewestWrite) {
                *ack = bug_state.newest_ack.unwrap_or(*ack);
            }
        }
    }

    /// Injects bugs into a report of the snapshot worker.
    pub(crate) fn inject_bugs_into_snapshot_report(&mut self, at: usize, report: &mut SnapshotReport) {
        let SnapshotReport::Received(_, image) = report else { return };
        self.inject_bugs_into_loaded_snapshot(&mut image.store);
        if self.has_bug(Bug::KeepOldStore)
            && let Some(process) = &self.machines[at].process
        {
            image.store = process.replica().store().clone();
            image.store.cancel_snapshot();
        }
    }

    /// Injects bugs into the state that recovery has found.
    pub(crate) fn inject_bugs_into_recovered(&mut self, at: usize, recovered: &mut Recovered) {
        let last_term = recovered.entries.last().map_or(recovered.start.term, |entry| entry.term);
        match self.bug {
            Some(Bug::ForgetVote) => recovered.hard_state.vote = None,
            Some(Bug::ForgetTerm) => {
                recovered.hard_state = HardState { term: last_term, vote: None };
            }
            Some(Bug::ForgetLastEntry) => drop(recovered.entries.pop()),
            Some(Bug::AcceptOldAck) => {
                let bug_state = &mut self.machines[at].bug_state;
                bug_state.ack_before_restart = bug_state.last_ack;
            }
            _ => {}
        }
    }

    /// The memory limit with which nodes start. Some injected bugs change it.
    pub(crate) fn memory_limit(&self) -> MemoryLimit {
        let limit = self.settings.memory_limit;
        match self.bug {
            Some(Bug::IgnoreMemoryLimit) => MemoryLimit::default(),
            Some(Bug::EvictTooEarly) => MemoryLimit { bytes: limit.bytes / 2, ..limit },
            _ => limit,
        }
    }

    /// Whether the injected bug `NeverReconnect` prevents a node from opening a connection.
    pub(crate) fn is_dropped_by_bug(&mut self, at: usize, action: &Action) -> bool {
        if let Action::Connect(..) = action {
            let connections = &mut self.machines[at].bug_state.connections;
            *connections += 1;
            return self.bug == Some(Bug::NeverReconnect) && *connections > self.machines.len();
        }
        false
    }

    /// Injects bugs into the replies to clients.
    pub(crate) fn inject_bugs_into_replies(&mut self, replies: &mut [(ConnectionId, Vec<u8>)]) {
        match self.bug {
            Some(Bug::ReplyToAnotherClient) if replies.len() > 1 => {
                let (first, rest) = replies.split_at_mut(1);
                std::mem::swap(&mut first[0].1, &mut rest[0].1);
            }
            Some(Bug::ReplyTwice) => {
                for (_, bytes) in replies {
                    bytes.extend_from_within(..);
                }
            }
            Some(bug @ (Bug::LoseWatchedChanges | Bug::RepeatWatchedChanges)) => {
                let is_affected = self.events.is_multiple_of(10);
                let has_changes = |bytes: &[u8]| bytes.windows(8).any(|part| part == b"\"events\"");
                for (_, bytes) in replies.iter_mut().filter(|(_, bytes)| is_affected && has_changes(bytes)) {
                    match bug {
                        Bug::LoseWatchedChanges => bytes.clear(),
                        _ => bytes.extend_from_within(..),
                    }
                }
            }
            Some(Bug::OmitDeletedKeys) => {
                let has_deletion = |bytes: &[u8]| bytes.windows(8).any(|part| part == b"\"DELETE\"");
                replies
                    .iter_mut()
                    .filter(|(_, bytes)| has_deletion(bytes))
                    .for_each(|(_, bytes)| bytes.clear());
            }
            Some(Bug::LoseUnreturnedEntries) => {
                replies.iter_mut().for_each(|(_, bytes)| *bytes = with_hidden_entries(bytes));
            }
            Some(Bug::SwapReplies) => replies.iter_mut().for_each(|(_, bytes)| swap_first_two(bytes)),
            Some(Bug::InvalidateBeforeReply) => {
                replies.iter_mut().for_each(|(_, bytes)| *bytes = with_pushes_first(bytes));
            }
            Some(Bug::HideUncertain) => {
                for (_, bytes) in replies.iter_mut().filter(|(_, bytes)| bytes.starts_with(b"-UNCERTAIN")) {
                    *bytes = format!("-{}\r\n", pending::OVERWRITTEN).into_bytes();
                }
            }
            _ => {}
        }
    }

    /// Injects bugs into the bytes that arrive at a node. `from` is `None` for a client.
    pub(crate) fn inject_bugs_into_input(&mut self, at: usize, from: Option<usize>, bytes: &[u8]) -> Vec<u8> {
        match (self.bug, from) {
            (Some(Bug::LoseSplitByte), None) if !bytes.ends_with(b"\r\n") => {
                return bytes[..bytes.len() - 1].to_vec();
            }
            (Some(bug), Some(from)) => return self.alter_messages(bug, at, from, bytes),
            _ => {}
        }
        bytes.to_vec()
    }

    /// Injects bugs into the messages that arrive from another node.
    fn alter_messages(&mut self, bug: Bug, at: usize, from: usize, bytes: &[u8]) -> Vec<u8> {
        let cluster = self.cluster();
        let mut altered = Vec::new();
        for frame in frames(bytes) {
            let body = Frames::new(frame, cluster, FRAME_BYTES_MAX).next();
            let message = body.and_then(Result::ok).and_then(|body| codec::decode::<PeerMessage>(body).ok());
            let Some(mut message) = message else {
                altered.extend_from_slice(frame);
                continue;
            };
            self.inject_bugs_into_failover(at, &message);
            self.inject_lease_bugs(bug, at, from, &mut message);
            latency_bugs::alter_received(bug, &mut message);
            for _ in 0..self.alter_message(bug, at, from, &mut message) {
                append_frame(&mut altered, cluster, |buffer| codec::encode_into(&message, buffer));
            }
        }
        altered
    }

    /// Injects bugs into a message. Returns how many copies of it arrive.
    fn alter_message(&mut self, bug: Bug, at: usize, from: usize, message: &mut PeerMessage) -> usize {
        if self.is_vote_withheld(from, message) || self.is_report_ignored(message) {
            return 0;
        }
        let now = self.local_time(at);
        let others = (0..self.machines.len()).filter(|other| *other != at && *other != from);
        let Machine { process, bug_state, .. } = &mut self.machines[at];
        let Some(process) = process else { return 1 };
        if answer_unconfirmed(bug, &mut process.node, from, message)
            || !crate::failures::broken_commands::inject_into_report(bug, message)
            || !hidden_failures::inject_into_message(bug, &process.node, message)
        {
            return 0;
        }
        reverse_arrays(bug, message);
        alter_read_index(bug, &process.node, &mut bug_state.read_index, message);
        let status = process.replica().status();
        match message {
            PeerMessage::Request(_, forwarded) | PeerMessage::Write(.., forwarded) => {
                return alter_request(bug, process.replica(), forwarded);
            }
            PeerMessage::Response(number, _) if bug == Bug::MisrouteResponse => {
                let from = Some(NodeId(u16::try_from(from).expect("few nodes")));
                let requests = process.node.group.pending.requests();
                let first = requests.values().filter_map(Pending::attempt).find(|(to, _)| Some(*to) == from);
                *number = first.map_or(*number, |(_, attempt)| attempt);
            }
            PeerMessage::Response(_, Response::Done(values)) if bug == Bug::ClaimOutOfMemory => {
                values.fill(Value::Error("OOM command not allowed".into()));
            }
            PeerMessage::Response(number, Response::Done(_)) if bug == Bug::ClaimDiskFull => {
                *message = PeerMessage::NoSpace(*number);
            }
            PeerMessage::Raft(_, clocks) if bug == Bug::OmitClusterTime => clocks.time = None,
            PeerMessage::Raft(Envelope { to, term, message, .. }, _) => {
                let is_late = *term < status.term;
                match (bug, message) {
                    (Bug::CommitBeyondMatch, Message::Heartbeat { commit, .. }) => {
                        *commit = status.last.index;
                    }
                    (
                        Bug::AcceptStaleTerm,
                        Message::Append { .. } | Message::Heartbeat { .. } | Message::Snapshot { .. },
                    ) if is_late => *term = status.term,
                    (Bug::EvictOtherKeys, Message::Append { entries, .. }) => {
                        entries.iter_mut().for_each(evict_other_keys);
                    }
                    (Bug::CountStaleVotes, Message::VoteReply { granted: true, .. }) if is_late => {
                        *term = status.term;
                    }
                    (
                        Bug::ConfirmWithAnyReply,
                        Message::AppendReply { stamp, .. } | Message::HeartbeatReply { stamp },
                    ) => {
                        let newest = bug_state.newest_heartbeats.get(&from).copied();
                        *stamp = newest.filter(|_| !is_late).unwrap_or(*stamp);
                    }
                    (Bug::CountVoteTwice, vote @ Message::VoteReply { granted: true, .. }) => {
                        for other in others {
                            let from = NodeId(u16::try_from(other).expect("few nodes"));
                            let copy = Envelope { from, to: *to, term: *term, message: vote.clone() };
                            process.node.group.replica.on(now, ReplicaEvent::Peer(copy));
                        }
                    }
                    _ => {}
                }
            }
            _ => {}
        }
        1
    }

    /// For bugs that cause early replies: the reply that a node computes from its own store and sends at
    /// once. `None` if the node handles the request normally.
    pub(crate) fn premature_reply_by_bug(&mut self, at: usize, client: End, bytes: &[u8]) -> Option<Vec<u8>> {
        let early = [
            Bug::UnconfirmedRead,
            Bug::ReadAtFollower,
            Bug::ReplyBeforeCommit,
            Bug::AnswerScriptsUnconfirmed,
            Bug::WriteInReadPath,
        ];
        let bug = self.bug.filter(|bug| early.contains(bug))?;
        if !matches!(client, End::Client(_)) {
            return None;
        }
        let leads = self.leads(at);
        let Some((Value::Array(words), used)) = parse(bytes) else { return None };
        if used < bytes.len() {
            return None;
        }
        let words: Option<Vec<Vec<u8>>> = words.into_iter().map(bytes_of).collect();
        let words = words?;
        // `None`: the value is read from the node's store below.
        let value = match (bug, words[0].as_slice()) {
            (Bug::UnconfirmedRead, b"get" | b"mget") if leads => None,
            (Bug::ReadAtFollower, b"get" | b"mget") => None,
            (Bug::ReplyBeforeCommit, b"set") if leads => Some(Value::Okay),
            (_, b"eval" | b"eval_ro" | b"evalsha" | b"evalsha_ro") if leads => {
                Some(self.premature_script_reply(at, &Batch::one(&words))?)
            }
            _ => return None,
        };
        let process = self.machines[at].process.as_ref()?;
        let value = value.unwrap_or_else(|| {
            let batch = Batch::one(&words);
            let read = batch.commands().next().expect("one command");
            quorate_commands::read(process.replica().store(), &read)
        });
        let mut reply = Vec::new();
        quorate_redis::write_value(&mut ReplyWriter::new(&mut reply, Protocol::default()), &value);
        Some(reply)
    }
}

/// Injects a bug: replies to blocked clients as if their timeouts had passed.
fn wake_blocked(node: &mut Node, is_affected: impl Fn(&Pending) -> bool) {
    let pending = &mut node.group.pending;
    for number in
        pending.find(|request| (request.is_blocked() || request.is_idle_wait()) && is_affected(request))
    {
        let client =
            pending.update(number, |request| std::mem::replace(&mut request.client, Requester::Nobody));
        pending.outcomes.extend(client.map(|client| (client, Outcome::Done(vec![Value::NilArray]))));
    }
}

/// Injects [`Bug::ReverseForwardedArrays`].
fn reverse_arrays(bug: Bug, message: &mut PeerMessage) {
    if let (Bug::ReverseForwardedArrays, PeerMessage::Response(_, Response::Done(replies))) = (bug, message)
        && let [Value::Array(elements)] = &mut replies[..]
    {
        elements.reverse();
    }
}

/// Changes all requests of a node.
fn change_requests(node: &mut Node, change: impl Fn(&mut Pending)) {
    for number in node.group.pending.find(|_| true) {
        node.group.pending.update(number, &change);
    }
}

/// Injects a bug: gives the element for a blocked client to another client instead, or to both.
fn serve_another(node: &mut Node, to_both: bool) {
    let Group { pending, output, .. } = &mut node.group;
    let served = output.blocking.iter_mut().find(|(_, event)| matches!(event, BlockingEvent::Served(_)));
    let Some((number, event)) = served else { return };
    let other = pending.find(Pending::is_blocked).into_iter().find(|other| other != number);
    if to_both {
        let copy = other.map(|other| (other, event.clone()));
        output.blocking.extend(copy);
    } else {
        *number = other.unwrap_or(*number);
    }
}

/// Whether a request removes blocked clients from their queue.
fn is_unblocking(batch: &Batch) -> bool {
    batch.commands().any(|invocation| invocation.command.name == "_unblock")
}

/// Injects bugs into the messages of the consensus core.
fn alter_sent(bug: Bug, node: &mut Node, bug_state: &mut BugState) {
    let last = node.group.replica.status().last.index;
    for envelope in &mut node.group.output.peers {
        match &mut envelope.message {
            Message::Append { header, .. } | Message::Heartbeat { header, .. } => {
                // For `Bug::ConfirmWithAnyReply`, which needs it when the follower replies.
                bug_state.newest_heartbeats.insert(usize::from(envelope.to.0), header.stamp);
            }
            Message::AppendReply { outcome, .. } => match (bug, &*outcome) {
                (Bug::MatchOwnTail, AppendOutcome::Matched(_)) => *outcome = AppendOutcome::Matched(last),
                (Bug::IgnoreLogMismatch, AppendOutcome::Mismatch { previous, .. }) => {
                    *outcome = AppendOutcome::Matched(*previous);
                }
                _ => {}
            },
            _ => {}
        }
    }
}

/// Injects bugs into a write to the log.
fn alter_write(bug: Bug, node: &mut Node, bug_state: &mut BugState) {
    if let Some(write) = node.storage.write.as_mut() {
        bug_state.newest_ack = Some(WriteAck(write.sequence));
        match bug {
            Bug::AcknowledgeBeforeSync => node.group.output.peers.append(&mut write.then_send),
            Bug::DurableBeforeSync => node.group.replica.write_completed(WriteAck(write.sequence)),
            Bug::SkipLogStart => write.start = None,
            Bug::DropHardState => write.hard_state = None,
            Bug::CommitTooEarly => {
                if let Some(append) = &mut write.entries {
                    append.commit = append.first.previous();
                }
            }
            Bug::LoseWrite if write.sequence.0.is_multiple_of(20) => write.entries = None,
            _ => {}
        }
    }
}

/// Injects bugs into a forwarded request. Returns how many copies of it arrive.
fn alter_request(bug: Bug, replica: &Replica, forwarded: &mut Request) -> usize {
    match bug {
        Bug::ForwardTwice => return 2,
        Bug::IgnoreUnblock if is_unblocking(&forwarded.batch) => return 0,
        Bug::IgnoreComparisons | Bug::SwapBranches | Bug::IgnoreLeaseOfKey | Bug::RenewAnotherLease => {
            forwarded.batch = with_altered_etcd_requests(bug, &forwarded.batch);
        }
        Bug::DropToken => drop_tokens(forwarded),
        Bug::DropWatch => forwarded.batch = without_watch(&forwarded.batch),
        Bug::ForwardAsDefaultUser => forwarded.batch = as_default_user(&forwarded.batch),
        Bug::CheckOuterCommandOnly if has_transaction(&forwarded.batch) => {
            forwarded.batch = as_default_user(&forwarded.batch);
        }
        Bug::CheckPermissionTooEarly if is_allowed(replica, &forwarded.batch) => {
            forwarded.batch = as_default_user(&forwarded.batch);
        }
        Bug::CheckScriptOnly => {
            if let Some(altered) = without_inner_checks(&forwarded.batch) {
                forwarded.batch = altered;
            }
        }
        _ => {}
    }
    1
}

/// Injects a bug: if an entry evicts keys, makes it evict the key `v0` instead.
fn evict_other_keys(entry: &mut Entry) {
    let Payload::Command(bytes) = &entry.payload else { return };
    let update = Update::decode(bytes).expect("a leader encoded it");
    if update.commands.clone().next().is_some_and(|first| first.command.name == "_evict") {
        let other = Batch::one(&["_evict", "v0"]);
        entry.payload = Payload::Command(Update::encode(update.stamp, None, &other));
    }
}

/// The contents of a string; `None` for other values.
fn bytes_of(value: Value) -> Option<Vec<u8>> {
    if let Value::Bytes(bytes) = value { Some(bytes.to_vec()) } else { None }
}

/// For the injected bug `InvalidateBeforeReply`: moves push messages (a type of RESP3) in front of the
/// replies.
fn with_pushes_first(mut bytes: &[u8]) -> Vec<u8> {
    let (mut pushes, mut replies) = (Vec::new(), Vec::new());
    while let Some((_, used)) = parse(bytes) {
        let (first, rest) = bytes.split_at(used);
        if first[0] == b'>' { &mut pushes } else { &mut replies }.extend_from_slice(first);
        bytes = rest;
    }
    [&pushes[..], &replies, bytes].concat()
}

/// For the injected bug `LoseUnreturnedEntries`: changes the replies to transactions.
fn with_hidden_entries(mut bytes: &[u8]) -> Vec<u8> {
    let mut altered = Vec::new();
    while let Some((mut reply, used)) = parse(bytes) {
        if hide_delivered_entries(&mut reply) {
            quorate_redis::write_value(&mut ReplyWriter::new(&mut altered, Protocol::default()), &reply);
        } else {
            altered.extend_from_slice(&bytes[..used]);
        }
        bytes = &bytes[used..];
    }
    [&altered, bytes].concat()
}

/// For the injected bug `SwapReplies`: swaps the first two replies.
fn swap_first_two(bytes: &mut [u8]) {
    if let Some((_, first)) = parse(bytes)
        && let Some((_, second)) = parse(&bytes[first..])
    {
        bytes[..first + second].rotate_left(first);
    }
}

fn has_transaction(batch: &Batch) -> bool {
    batch.commands().any(|invocation| invocation.transaction().is_some())
}

/// For the injected bug `CheckPermissionTooEarly`: whether the user of a request may access all keys when the
/// request arrives at this replica.
fn is_allowed(replica: &Replica, batch: &Batch) -> bool {
    let user = batch.user().and_then(|user| replica.store().users().get(user.name));
    user.is_some_and(|user| user.permissions.allows_all_keys())
}

/// Injects a bug into the requests of the etcd API.
fn with_altered_etcd_requests(bug: Bug, batch: &Batch) -> Batch {
    let mut altered = Batch::default();
    for invocation in batch.commands() {
        let request = codec::decode(invocation.arguments().first().copied().unwrap_or_default());
        let is_etcd = matches!(invocation.command.name, "_etcd" | "_etcd_lease");
        match request.ok().filter(|_| is_etcd).and_then(|request| alter_etcd_request(bug, request)) {
            Some(request) => {
                quorate_commands::etcd::command(&request, true, &mut altered).expect("a small request");
            }
            None => {
                altered.select(invocation.database);
                add_copy(&mut altered, &invocation);
            }
        }
    }
    altered
}

/// The request after a bug was injected. `None`: the bug does not affect it.
fn alter_etcd_request(bug: Bug, request: EtcdRequest) -> Option<EtcdRequest> {
    let txn = match (bug, request) {
        (Bug::RenewAnotherLease, EtcdRequest::KeepAlive(id)) => {
            return Some(EtcdRequest::KeepAlive(LeaseId(id.0 + 1)));
        }
        (_, EtcdRequest::Keys(Operation::Txn(txn))) => txn,
        _ => return None,
    };
    let without_lease = |operation| match operation {
        Operation::Put(put) => Operation::Put(PutRequest { lease: None, ..put }),
        other => other,
    };
    let txn = match bug {
        Bug::IgnoreComparisons => Txn { compare: Vec::new(), ..txn },
        Bug::SwapBranches => Txn { success: txn.failure, failure: txn.success, ..txn },
        Bug::IgnoreLeaseOfKey => Txn { success: txn.success.into_iter().map(without_lease).collect(), ..txn },
        _ => return None,
    };
    Some(EtcdRequest::Keys(Operation::Txn(txn)))
}

/// For the injected bug `DropWatch`: removes the watched keys from transactions.
fn without_watch(batch: &Batch) -> Batch {
    let mut altered = Batch::default();
    for invocation in batch.commands() {
        match invocation.transaction() {
            Some(inner) => {
                altered.append(&quorate_commands::transaction(&[], &inner.into()).expect("few commands"));
            }
            None => add_copy(&mut altered, &invocation),
        }
    }
    altered
}

fn renewals(node: &mut Node) -> impl Iterator<Item = &mut Renewals> {
    let states = node.group.replica.leader_states.iter_mut();
    states.filter_map(|state| (&mut **state as &mut dyn Any).downcast_mut())
}

/// A new leader acts as if it had renewed all leases already.
fn trust_logged_leases(node: &mut Node) {
    for renewals in renewals(node).filter(|renewals| renewals.is_new_leader()) {
        renewals.set_logged(&LoggedRenewals::All(ClusterTime::default()));
    }
}

/// Copies some of the requests that wait for a leader. The copies have other numbers, and no clients.
pub(crate) fn copy_queued(node: &mut Node, is_copied: impl Fn(&ClientBatch) -> bool) {
    let pending = &mut node.group.pending;
    for number in pending.queued().clone() {
        let (original, copy) = (&pending.requests()[&number], RequestNumber(number.0 / 2));
        if let RequestState::Queued(batch) = &original.state
            && original.client != Requester::Nobody
            && is_copied(batch)
            && !pending.requests().contains_key(&copy)
        {
            let (batch, deadline) = (ClientBatch::clone(batch), original.deadline);
            pending.add(Instant(0), copy, Requester::Nobody, &batch);
            pending.update(copy, |copy| copy.deadline = deadline);
            pending.enqueue(copy, batch);
        }
    }
}
