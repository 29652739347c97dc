//! Clusters with a typical history: writes, snapshots, a leader change, and a node that was disconnected for
//! a long time.

use quorate_commands::Batch;
use quorate_raft::NodeId;
use quorate_replica::Response;
use quorate_storage::disk::Disk;
use quorate_storage::wal::LogSizes;
use quorate_store::{ClientId, RequestId, Token, Value};

use super::cluster::{Cluster, TINY, ids};
use super::log_files;
use super::replica::Node;

/// An idle cluster, and the number of acknowledged requests.
pub(crate) struct History {
    pub(crate) cluster: Cluster,
    pub(crate) acknowledged: u64,
}

impl History {
    /// A new cluster.
    pub(crate) fn new(options: LogSizes) -> History {
        History { cluster: Cluster::new(options), acknowledged: 0 }
    }

    /// Executes this number of further writes.
    pub(crate) fn write(&mut self, count: u64) {
        for number in self.acknowledged..self.acknowledged + count {
            let answer = self.cluster.ask(Some(&name(number)), &asked(number));
            let counted = Value::Integer(i64::try_from(number + 1).expect("a small number"));
            assert_eq!(answer, Some(Response::Done(vec![counted, Value::Okay])), "request {number}");
        }
        self.acknowledged += count;
    }

    /// A cluster with a typical history.
    pub(crate) fn full(options: LogSizes) -> History {
        let mut history = History::new(options);
        history.live();
        history
    }

    /// The same, with all messages recorded.
    pub(crate) fn recorded() -> History {
        let mut history = History::new(TINY);
        history.cluster.traffic = Some(Vec::new());
        history.live();
        history
    }

    /// One node is disconnected until the others only have a snapshot of the missing entries. Then the leader
    /// is replaced.
    fn live(&mut self) {
        self.write(12);
        self.away(NodeId(3), 12);
        let leader = self.cluster.leader().expect("there is a leader");
        self.away(leader, 6);
        self.write(3);
        self.cluster.rest(200);
    }

    /// Disconnects a node during this number of writes.
    pub(crate) fn away(&mut self, node: NodeId, writes: u64) {
        self.cluster.apart.insert(node);
        self.cluster.rest(300);
        self.write(writes);
        self.cluster.apart.remove(&node);
        self.cluster.rest(200);
    }
}

/// Reads the counter that every write increments.
pub(crate) fn counted() -> Batch {
    Batch::one(&["get", "counter"])
}

fn name(number: u64) -> RequestId {
    RequestId { client: ClientId(1), token: Token(number.to_string().into()) }
}

fn asked(number: u64) -> Batch {
    let value = "x".repeat(usize::try_from(number * 37 % 150).expect("a small number"));
    let mut batch = Batch::one(&["incr", "counter"]);
    batch.add(&["set", &format!("key{}", number % 5), &value]);
    batch
}

/// The last record of every node is a term and a vote.
pub(crate) fn just_elected() -> History {
    let mut history = History::new(TINY);
    // So many that the vote is not the first record of a segment.
    history.write(8);
    let leader = history.cluster.leader().expect("there is a leader");
    history.cluster.apart.insert(leader);
    let has_voted = |node: &Node| {
        let vote = node.open().map(|storage| storage.recovered.hard_state.vote);
        vote.is_ok_and(|vote| vote.is_some_and(|vote| vote != leader))
    };
    for _ in 0..2_000 {
        history.cluster.step();
        let cluster = history.cluster.powered_off();
        if cluster.powered_off().nodes.iter().filter(|node| has_voted(node)).count() == 2 {
            cluster.nodes.iter().filter(|node| has_voted(node)).for_each(forget_behind_vote);
            return History { cluster, acknowledged: history.acknowledged };
        }
    }
    panic!("two nodes without a leader did not elect one");
}

/// Simulates a power failure immediately after the vote: everything after it in the newest segment is zero.
fn forget_behind_vote(node: &Node) {
    let names = node.log_disk.clone().names().expect("it does not fail");
    let newest = names.iter().filter(|name| name.ends_with(".wal")).max().expect("there is a segment");
    let mut bytes = node.log_disk.content(newest).expect("it exists");
    let vote = log_files::hard_states(&bytes).pop().expect("an opening at least");
    let ends = log_files::records(&bytes).into_iter().map(|(_, end)| end);
    let end = ends.filter(|end| *end >= vote.end).min().expect("it is in a record");
    bytes[end..].fill(0);
    node.log_disk.tamper(newest, Some(bytes));
}

/// One node was disconnected during the last writes.
pub(crate) fn lagging() -> History {
    let mut history = History::new(TINY);
    history.write(10);
    let leader = history.cluster.leader().expect("there is a leader");
    let follower = ids().find(|id| *id != leader).expect("there are three nodes");
    history.cluster.apart.insert(follower);
    history.write(3);
    history
}
