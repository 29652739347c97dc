//! A consensus core whose peers and disk are controlled by the test.

use std::collections::{BTreeMap, VecDeque};

use quorate_raft::{
    AppendOutcome, Config, Effects, Entry, Envelope, HardState, Index, Instant, LeaderHeader, LogWrite,
    Message, MessageStamp, NodeId, Payload, Position, ProposalOutcome, Raft, ReadId, Recovered, Span, Term,
    WriteAck,
};

use super::modes::{Mode, mode};

/// The election timeout.
pub(crate) const TIMEOUT: Span = Span::milliseconds(1000);
pub(crate) const HEARTBEAT: Span = Span::milliseconds(100);
pub(crate) const BATCH_INTERVAL: Span = Span::milliseconds(5);
pub(crate) const RETRY: Span = Span::milliseconds(10);

/// Node 0 of a cluster, and its output so far.
pub(crate) struct Node {
    pub(crate) raft: Raft,
    pub(crate) now: Instant,
    /// Pending log writes.
    writes: VecDeque<LogWrite>,
    /// Messages that were sent since the last [`Node::take_sent`].
    sent: Vec<Envelope>,
    /// The stamp of the latest message to each follower.
    stamps: BTreeMap<NodeId, MessageStamp>,
    pub(crate) applied: Vec<Entry>,
    pub(crate) ready: Vec<u64>,
    pub(crate) failed: Vec<u64>,
    /// The data on disk.
    pub(crate) stored: HardState,
    pub(crate) stored_log: Vec<Entry>,
}

/// The settings of the current mode, with timeouts and limits that are the same in all modes.
pub(crate) fn config(count: u16) -> Config {
    Config {
        election_timeout: TIMEOUT,
        initial_election_timeout: Span::milliseconds(50),
        heartbeat: HEARTBEAT,
        reply_timeout_min: RETRY,
        vote_retry_interval: Span::milliseconds(20),
        append_bytes_max: 1 << 20,
        inflight_max: 4,
        uncommitted_bytes_max: 1 << 20,
        cached_log_bytes_max: usize::MAX,
        write_timeout: TIMEOUT.times(100),
        ..mode().config(NodeId(0), (0..count).map(NodeId).collect())
    }
}

impl Node {
    /// A new node.
    pub(crate) fn fresh(count: u16) -> Node {
        Node::new(config(count), 0, &[])
    }

    /// A node that restarted more than an election timeout ago, with this term and entries of these terms.
    pub(crate) fn with_log(count: u16, term: u64, terms: &[u64]) -> Node {
        let mut node = Node::new(config(count), term, terms);
        node.now = node.now + TIMEOUT;
        node
    }

    pub(crate) fn new(config: Config, term: u64, terms: &[u64]) -> Node {
        let stored = HardState { term: Term(term), vote: None };
        let stored_log = entries(terms);
        let recovered = Recovered { hard_state: stored, entries: stored_log.clone(), ..Recovered::default() };
        let now = Instant(1_000_000_000);
        Node {
            raft: mode().start(config, recovered, now, 7),
            now,
            writes: VecDeque::new(),
            sent: Vec::new(),
            stamps: BTreeMap::new(),
            applied: Vec::new(),
            ready: Vec::new(),
            failed: Vec::new(),
            stored,
            stored_log,
        }
    }

    /// The leader of term `term + 1`. The first entry of its term was sent and written, but not acknowledged.
    pub(crate) fn elected(config: Config, term: u64, terms: &[u64]) -> Node {
        let majority = u16::try_from(config.voters.len() / 2).expect("a small cluster");
        let mut node = Node::new(config, term, terms);
        node.start_election();
        for from in 1..=majority {
            node.grant_pre_vote(from);
        }
        node.settle();
        for from in 1..=majority {
            node.receive(from, term + 1, vote_reply(true));
        }
        node.settle();
        assert!(node.raft.is_leader(), "a majority has voted for it");
        node
    }

    /// The leader of a cluster. The first entry of its term is committed.
    pub(crate) fn leading(config: Config) -> Node {
        let others = u16::try_from(config.voters.len()).expect("a small cluster");
        let mut node = Node::elected(config, 0, &[]);
        for from in 1..others {
            node.acknowledge(from, 1);
        }
        node.settle();
        assert_eq!(node.raft.status().commit, Index(1), "the first entry of the term is committed");
        node.take_sent();
        node
    }

    /// Like [`Node::leading`], but the next read needs a round in every mode.
    pub(crate) fn leading_without_lease(config: Config) -> Node {
        let mut node = Node::leading(config);
        node.expire_lease();
        node.settle();
        node.take_sent();
        node
    }

    /// With leases, advances the time until no earlier message can grant one. Very late replies keep the
    /// leader from stepping down.
    pub(crate) fn expire_lease(&mut self) {
        if self.raft.uses_leases() {
            self.now = self.now + TIMEOUT;
            for peer in self.raft.peers() {
                self.receive(peer.0, self.term(), Message::HeartbeatReply { stamp: MessageStamp::default() });
            }
        }
    }

    /// Waits until the followers outside the majority have got a message, too.
    pub(crate) fn wait_for_batch(&mut self) {
        match mode() {
            Mode::Library => {}
            Mode::Course => self.advance(HEARTBEAT),
            Mode::Server => self.advance(BATCH_INTERVAL),
        }
    }

    /// Waits for the election timeout, after which the node requests pre-votes.
    pub(crate) fn start_election(&mut self) {
        self.now = self.raft.deadline().max(self.now);
        self.turn();
    }

    /// A peer grants the latest pre-vote.
    pub(crate) fn grant_pre_vote(&mut self, from: u16) {
        let campaign = self.campaign().expect("it has requested pre-votes");
        let term = self.raft.status().term.0;
        self.receive(from, term, pre_vote_reply(campaign, true));
    }

    /// The id in the latest pre-vote requests.
    pub(crate) fn campaign(&self) -> Option<u64> {
        self.sent.iter().rev().find_map(|envelope| match envelope.message {
            Message::PreVote { campaign, .. } => Some(campaign),
            _ => None,
        })
    }

    /// Delivers a message. The output follows in the next turn.
    pub(crate) fn receive(&mut self, from: u16, term: u64, message: Message) {
        let envelope = Envelope { from: NodeId(from), to: NodeId(0), term: Term(term), message };
        self.raft.receive(self.now, envelope);
    }

    /// A follower acknowledges the latest message. Its log matches up to `index`.
    pub(crate) fn acknowledge(&mut self, from: u16, index: u64) {
        let outcome = AppendOutcome::Matched(Index(index));
        self.reply_to_append(from, outcome);
    }

    pub(crate) fn reply_to_append(&mut self, from: u16, outcome: AppendOutcome) {
        let stamp = self.stamp(from);
        self.receive(from, self.raft.status().term.0, Message::AppendReply { stamp, outcome });
    }

    /// A follower replies to the latest message as to a heartbeat.
    pub(crate) fn reply_to_heartbeat(&mut self, from: u16) {
        let stamp = self.stamp(from);
        self.receive(from, self.raft.status().term.0, Message::HeartbeatReply { stamp });
    }

    pub(crate) fn stamp(&self, follower: u16) -> MessageStamp {
        self.stamps.get(&NodeId(follower)).copied().unwrap_or_default()
    }

    pub(crate) fn propose(&mut self, text: &str) -> ProposalOutcome {
        self.raft.propose(Payload::Command(text.as_bytes().into()))
    }

    pub(crate) fn read(&mut self, read: u64) {
        self.raft.read(ReadId(read));
    }

    /// Runs one turn without completing log writes.
    pub(crate) fn turn(&mut self) {
        let mut effects = Effects::default();
        self.raft.flush(self.now, &mut effects);
        self.writes.extend(effects.write);
        self.record_sent(effects.send);
        self.applied.extend(effects.committed.into_iter().map(|committed| committed.entry));
        self.ready.extend(effects.reads_ready.iter().map(|read| read.0));
        self.failed.extend(effects.reads_failed.iter().map(|read| read.0));
    }

    /// Completes the oldest pending write and sends the messages that waited for it.
    pub(crate) fn complete_write(&mut self) -> WriteAck {
        let write = self.writes.pop_front().expect("there is a pending write");
        self.stored = write.hard_state.unwrap_or(self.stored);
        if let Some(append) = write.entries {
            self.stored_log.truncate(usize::try_from(append.first.0 - 1).expect("a short log"));
            self.stored_log.extend(append.entries);
        }
        self.record_sent(write.then_send);
        WriteAck(write.sequence)
    }

    /// Runs turns and completes writes until there are none.
    pub(crate) fn settle(&mut self) {
        self.turn();
        while self.has_pending_writes() {
            let ack = self.complete_write();
            self.raft.write_completed(ack);
            self.turn();
        }
    }

    /// Lets time pass and then calls [`Node::settle`].
    pub(crate) fn advance(&mut self, span: Span) {
        self.now = self.now + span;
        self.settle();
    }

    /// Lets time pass and runs a turn without completing writes.
    pub(crate) fn advance_without_disk(&mut self, span: Span) {
        self.now = self.now + span;
        self.turn();
    }

    pub(crate) fn has_pending_writes(&self) -> bool {
        !self.writes.is_empty()
    }

    pub(crate) fn pending_write_count(&self) -> usize {
        self.writes.len()
    }

    pub(crate) fn term(&self) -> u64 {
        self.raft.status().term.0
    }

    pub(crate) fn commit(&self) -> u64 {
        self.raft.status().commit.0
    }

    pub(crate) fn last(&self) -> Position {
        self.raft.status().last
    }

    pub(crate) fn leader(&self) -> Option<u16> {
        self.raft.leader().map(|leader| leader.0)
    }

    pub(crate) fn stored_terms(&self) -> Vec<u64> {
        self.stored_log.iter().map(|entry| entry.term.0).collect()
    }

    pub(crate) fn take_sent(&mut self) -> Vec<Envelope> {
        std::mem::take(&mut self.sent)
    }

    /// Removes the sent messages and returns their types and receivers, such as `"append>1"`.
    pub(crate) fn take_kinds(&mut self) -> Vec<String> {
        let kind = |envelope: Envelope| format!("{}>{}", envelope.message.kind(), envelope.to.0);
        self.take_sent().into_iter().map(kind).collect()
    }

    /// Removes and returns the only sent message.
    pub(crate) fn take_one(&mut self) -> Envelope {
        let mut sent = self.take_sent();
        assert_eq!(sent.len(), 1, "{sent:?}");
        sent.remove(0)
    }

    fn record_sent(&mut self, envelopes: Vec<Envelope>) {
        for envelope in &envelopes {
            if let Message::Append { header, .. } | Message::Heartbeat { header, .. } = &envelope.message {
                self.stamps.insert(envelope.to, header.stamp);
            }
        }
        self.sent.extend(envelopes);
    }
}

pub(crate) fn at(index: u64, term: u64) -> Position {
    Position { index: Index(index), term: Term(term) }
}

/// Entries of these terms.
pub(crate) fn entries(terms: &[u64]) -> Vec<Entry> {
    terms.iter().map(|term| Entry { term: Term(*term), payload: Payload::Noop }).collect()
}

pub(crate) fn append(previous: Position, terms: &[u64], commit: u64) -> Message {
    Message::Append { header: header(), previous, entries: entries(terms), commit: Index(commit) }
}

pub(crate) fn heartbeat(commit: u64) -> Message {
    Message::Heartbeat { header: header(), commit: Index(commit), reply: true }
}

pub(crate) fn vote(last: Position) -> Message {
    Message::Vote { last, transfer: false }
}

pub(crate) fn pre_vote(last: Position) -> Message {
    Message::PreVote { last, campaign: 99 }
}

pub(crate) fn vote_reply(granted: bool) -> Message {
    Message::VoteReply { granted, commit: Index(0) }
}

pub(crate) fn pre_vote_reply(campaign: u64, granted: bool) -> Message {
    Message::PreVoteReply { campaign, granted, commit: Index(0) }
}

pub(crate) fn matched(index: u64) -> AppendOutcome {
    AppendOutcome::Matched(Index(index))
}

fn header() -> LeaderHeader {
    LeaderHeader { stamp: MessageStamp::default(), priority: 0 }
}

/// The outcome in the only sent message, a reply to an append.
pub(crate) fn outcome(node: &mut Node) -> AppendOutcome {
    match node.take_one().message {
        Message::AppendReply { outcome, .. } => outcome,
        other => panic!("not a reply to an append: {other:?}"),
    }
}

/// Whether the only sent message grants a vote or pre-vote.
pub(crate) fn is_granted(node: &mut Node) -> bool {
    match node.take_one().message {
        Message::VoteReply { granted, .. } | Message::PreVoteReply { granted, .. } => granted,
        other => panic!("not a reply to a vote request: {other:?}"),
    }
}

/// The first index and the number of entries of each append to this follower.
pub(crate) fn appends_to(sent: &[Envelope], follower: u16) -> Vec<(u64, usize)> {
    let to = sent.iter().filter(|envelope| envelope.to == NodeId(follower));
    to.filter_map(|envelope| match &envelope.message {
        Message::Append { previous, entries, .. } => Some((previous.index.0 + 1, entries.len())),
        _ => None,
    })
    .collect()
}
