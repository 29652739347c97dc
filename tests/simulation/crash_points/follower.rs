//! One of three nodes. A script acts as its leaders: appends, conflicts, votes, and snapshots that keep or
//! delete the end of the log.

use std::io;
use std::sync::Arc;

use quorate_base::identity::ClusterId;
use quorate_commands::{Batch, Update};
use quorate_raft::{
    AppendOutcome, Entry, Envelope, Index, LeaderHeader, Message, NodeId, Payload, Position, Recovered,
    SnapshotId, SnapshotOutcome, Term,
};
use quorate_replica::Event;
use quorate_storage::disk::SimDisk;
use quorate_storage::snapshot::Snapshots;
use quorate_store::{ClusterTime, Store};

use super::replica::Node;
use super::{Scenario, at, make, open};

/// The follower, and the nodes that lead it.
const SELF: NodeId = NodeId(2);
const OTHERS: [NodeId; 2] = [NodeId(1), NodeId(3)];

/// The terms of the finally committed entries, and the number of entries of each.
const TERMS: [(u64, u64); 4] = [(1, 6), (3, 8), (4, 10), (6, 16)];

pub(crate) struct Script {
    entries: Vec<Entry>,
    steps: Vec<Step>,
    digest: u64,
}

/// The next action of a leader.
enum Step {
    /// Sends committed entries after one index up to another, with a commit index.
    Append { term: u64, after: u64, to: u64, commit: u64 },
    /// Sends entries after an index that are replaced later.
    Doomed { term: u64, after: u64, count: u64 },
    /// Another node requests a vote in this term.
    Vote { term: u64 },
    /// Sends the snapshot up to an index.
    Snapshot { term: u64, id: SnapshotId, bytes: Vec<u8> },
}

/// The replies of the follower.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replies {
    /// Up to this index the follower has acknowledged the leader's log.
    matched: u64,
    term: Term,
    vote: Option<(Term, NodeId)>,
}

impl Script {
    pub(crate) fn new() -> Script {
        let terms = TERMS.into_iter().flat_map(|(term, count)| (0..count).map(move |_| term));
        let entries: Vec<Entry> = (1..).zip(terms).map(|(index, term)| entry(term, index)).collect();
        let steps = vec![
            Step::Append { term: 1, after: 0, to: 3, commit: 0 },
            Step::Append { term: 1, after: 3, to: 6, commit: 5 },
            Step::Doomed { term: 1, after: 6, count: 3 },
            Step::Vote { term: 2 },
            Step::Append { term: 3, after: 6, to: 10, commit: 8 },
            Step::Append { term: 3, after: 10, to: 14, commit: 13 },
            Step::Doomed { term: 3, after: 14, count: 3 },
            snapshot(4, &entries, 20),
            Step::Append { term: 4, after: 20, to: 24, commit: 24 },
            Step::Doomed { term: 4, after: 24, count: 2 },
            Step::Vote { term: 5 },
            Step::Append { term: 6, after: 24, to: 30, commit: 30 },
            Step::Append { term: 6, after: 30, to: 36, commit: 30 },
            snapshot(6, &entries, 33),
            Step::Append { term: 6, after: 36, to: 40, commit: 40 },
        ];
        let digest = store(&entries, 40).digest();
        let script = Script { entries, steps, digest };
        let mut node = script.node();
        assert_eq!(script.run(&mut node).matched, 40, "nothing fails without a crash");
        script
    }

    fn position(&self, index: u64) -> Position {
        let place = usize::try_from(index).expect("a small number").checked_sub(1);
        let term = place.map_or(Term(0), |place| self.entries[place].term);
        Position { term, index: Index(index) }
    }

    fn take(&self, node: &mut Node, step: &Step, replies: &mut Replies) -> io::Result<()> {
        match step {
            Step::Append { term, after, to, commit } => {
                let entries = self.run_of(*after, *to);
                replies.deliver(node, *to, self.append(*term, *after, entries, *commit))
            }
            Step::Doomed { term, after, count } => {
                let entries = (0..*count).map(|number| entry(*term, 1_000 + number)).collect();
                replies.deliver(node, *after, self.append(*term, *after, entries, *after))
            }
            Step::Vote { term } => {
                let last = Position { term: Term(*term), index: Index(100) };
                replies.deliver(node, 0, envelope(*term, Message::Vote { last, transfer: true }))
            }
            Step::Snapshot { term, id, bytes } => send_snapshot(node, *term, *id, bytes, replies),
        }
    }

    fn run_of(&self, after: u64, to: u64) -> Vec<Entry> {
        let place = |index: u64| usize::try_from(index).expect("a small number");
        self.entries[place(after)..place(to)].to_vec()
    }

    fn append(&self, term: u64, after: u64, entries: Vec<Entry>, commit: u64) -> Envelope {
        let (previous, commit) = (self.position(after), Index(commit));
        envelope(term, Message::Append { header: header(), previous, entries, commit })
    }
}

/// Sends the chunks that the follower requests until it has the whole snapshot.
fn send_snapshot(
    node: &mut Node,
    term: u64,
    id: SnapshotId,
    bytes: &[u8],
    replies: &mut Replies,
) -> io::Result<()> {
    let mut offset = 0;
    while replies.matched < id.last.index.0 {
        let part = bytes[offset..].iter().take(node.settings.chunk_bytes).copied().collect::<Vec<u8>>();
        let message =
            Message::Snapshot { header: header(), id, offset: offset as u64, bytes: Arc::from(part.clone()) };
        replies.deliver(node, id.last.index.0, envelope(term, message))?;
        offset += part.len();
    }
    Ok(())
}

impl Replies {
    /// Delivers a message and records the replies. The follower may match the leader's log at most up to
    /// `agrees_to`.
    fn deliver(&mut self, node: &mut Node, agrees_to: u64, envelope: Envelope) -> io::Result<()> {
        let now = at(10, 0);
        let process = node.process.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        process.on(now, Event::Peer(envelope));
        let (mut replies, mut sent) = (Vec::new(), Vec::new());
        let outcome = process.settle(now, &mut replies, &mut sent);
        for Envelope { to, term, message, .. } in sent {
            self.term = self.term.max(term);
            match message {
                Message::AppendReply { outcome: AppendOutcome::Matched(index), .. }
                | Message::SnapshotReply { outcome: SnapshotOutcome::Matched(index), .. } => {
                    self.matched = self.matched.max(index.0.min(agrees_to));
                }
                Message::VoteReply { granted: true, .. } => self.vote = Some((term, to)),
                _ => {}
            }
        }
        outcome
    }
}

fn entry(term: u64, number: u64) -> Entry {
    let value = "x".repeat(usize::try_from(number * 53 % 170).expect("a small number"));
    let mut batch = Batch::one(&["set", &format!("key{}", number % 6), &value]);
    batch.add(&["incr", "counter"]);
    Entry { term: Term(term), payload: Payload::Command(Update::encode(ClusterTime(number), None, &batch)) }
}

/// A store after the first `count` entries.
fn store(entries: &[Entry], count: usize) -> Store {
    let mut store = Store::default();
    for entry in &entries[..count] {
        if let Payload::Command(bytes) = &entry.payload {
            quorate_commands::apply(&mut store, &Update::decode(bytes).expect("it was encoded here"));
        }
    }
    store
}

fn snapshot(term: u64, entries: &[Entry], index: usize) -> Step {
    let last = Position { term: entries[index - 1].term, index: Index(index as u64) };
    let (mut snapshots, _) = Snapshots::open(SimDisk::new(), ClusterId(7)).expect("an empty disk");
    snapshots.begin(last, &[]).expect("nothing fails");
    let mut store = store(entries, index);
    store.begin_snapshot(200);
    while let Some(block) = store.next_snapshot_block() {
        snapshots.append_block(&block).expect("nothing fails");
    }
    let id = snapshots.finish(&[]).expect("nothing fails");
    let bytes = snapshots.read_chunk(id, 0, usize::MAX).expect("nothing fails").expect("it exists");
    Step::Snapshot { term, id, bytes }
}

/// Each term has another leader, so that no node votes or leads where it must not.
fn envelope(term: u64, message: Message) -> Envelope {
    let from = OTHERS[usize::try_from(term / 2 % 2).expect("at most one")];
    Envelope { from, to: SELF, term: Term(term), message }
}

fn header() -> LeaderHeader {
    LeaderHeader { stamp: quorate_raft::MessageStamp::default(), priority: 0 }
}

impl Scenario for Script {
    type Acknowledged = Replies;

    fn node(&self) -> Node {
        Node::new(make(SELF.0, 3))
    }

    fn run(&self, node: &mut Node) -> Replies {
        let mut replies = Replies::default();
        if node.format().is_err() || node.start(at(0, 0).monotonic, 1).is_err() {
            return replies;
        }
        for step in &self.steps {
            if self.take(node, step, &mut replies).is_err() {
                node.process = None;
                break;
            }
        }
        replies
    }

    fn check(&self, recovered: &Recovered, replies: &Replies, context: &str) {
        let hard = recovered.hard_state;
        assert!(hard.term >= replies.term, "{context}: {replies:?}, and then {hard:?}");
        if let Some((term, to)) = replies.vote {
            let is_kept = hard.term > term || hard.vote == Some(to);
            assert!(is_kept, "{context}: {replies:?}, and then {hard:?}");
        }
        let start = recovered.start.index.0;
        let held = replies
            .matched
            .checked_sub(start + 1)
            .map(|place| usize::try_from(place).expect("a small number"));
        let holds = held.is_none_or(|place| {
            recovered.entries.get(place)
                == Some(&self.entries[place + usize::try_from(start).expect("a small number")])
        });
        assert!(holds, "{context}: {replies:?}, and then {recovered:?}");
    }

    fn finish(&self, node: &mut Node, replies: &Replies, context: &str) {
        if node.process.is_none() {
            open(node, context);
        }
        let count = self.entries.len() as u64;
        let commit = node.process.as_ref().expect("it is open").replica().status().commit.0;
        let entries = self.run_of(commit, count);
        let mut replies = replies.clone();
        replies
            .deliver(node, count, self.append(9, commit, entries, count))
            .unwrap_or_else(|error| panic!("{context}: {error}"));
        let process = node.process.as_ref().expect("it is open");
        assert_eq!(process.replica().status().applied.0, count, "{context}");
        assert_eq!(process.replica().store().digest(), self.digest, "{context}");
        let durable = node.durable().unwrap_or_else(|error| panic!("{context}: {error}"));
        self.check(&durable.recovered, &replies, context);
    }
}
