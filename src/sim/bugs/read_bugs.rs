//! Injected bugs in reads on nodes that do not lead.

use quorate_group::Outcome;
use quorate_group::peers::PeerMessage;
use quorate_node::Node;
use quorate_raft::{Index, NodeId};
use quorate_replica::{Reply, ReplyTo, Response};
use quorate_store::{ClusterTime, Value};

use super::bug::Bug;

/// Injects a bug into the reads of a node before its turn. `read_index` is the first read index that the node
/// got from a leader, which `ReuseReadIndex` uses for later reads.
pub(crate) fn inject_into_reads(bug: Bug, node: &mut Node, read_index: Option<i64>) {
    let reads = &mut node.group.reads;
    match bug {
        Bug::IgnoreReadIndex => {
            node.group.replica.awaited_reads.iter_mut().for_each(|read| read.index = Index(0));
        }
        Bug::ReadDuringJob if node.group.replica.large.is_stalled => {
            let replica = &mut node.group.replica;
            replica.awaited_reads.iter_mut().for_each(|read| read.index = Index(0));
            replica.reads_after_entries.iter_mut().for_each(|(index, _)| *index = Index(0));
        }
        Bug::ReadExpiredKeys => ignore_time_of_reads(node),
        Bug::JoinReadQuestion => {
            if let [oldest, .., newest] = reads.questions.make_contiguous() {
                oldest.reads.append(&mut newest.reads);
            }
        }
        Bug::ReuseReadIndex => {
            if let Some((index, question)) = read_index.zip(reads.questions.front_mut()) {
                question.answer = Some(Outcome::Done(vec![Value::Integer(index)]));
            }
        }
        _ => {}
    }
}

/// For the injected bug `UnconfirmedReadIndex`: a leader answers a request for the read index at once,
/// without confirming its leadership with a majority. Returns whether it did; the caller then drops the
/// message.
pub(crate) fn answer_unconfirmed(bug: Bug, node: &mut Node, from: usize, message: &PeerMessage) -> bool {
    let PeerMessage::ReadIndex(number, _) = message else { return false };
    if bug != Bug::UnconfirmedReadIndex || !node.group.leads() {
        return false;
    }
    let applied = node.group.replica.status().applied.0;
    let values = vec![Value::Integer(i64::try_from(applied).expect("few entries"))];
    let from = NodeId(u16::try_from(from).expect("few nodes"));
    let reply_to = ReplyTo::Peer(from, *number);
    node.group.output.replies.push(Reply { reply_to, response: Response::Done(values) });
    true
}

/// Records the first read index that a node gets, and lowers it for `LowerReadIndex`.
pub(crate) fn alter_read_index(
    bug: Bug,
    node: &Node,
    read_index: &mut Option<i64>,
    message: &mut PeerMessage,
) {
    if let PeerMessage::Response(number, Response::Done(values)) = message
        && node.group.reads.questions.iter().any(|question| question.number == *number)
        && let [Value::Integer(index)] = &mut values[..]
    {
        read_index.get_or_insert(*index);
        if bug == Bug::LowerReadIndex {
            *index = 1;
        }
    }
}

/// The injected bug `ReadExpiredKeys`: reads only use the clock of the store, and do not wait for an entry.
fn ignore_time_of_reads(node: &mut Node) {
    let replica = &mut node.group.replica;
    replica.pending_reads.iter_mut().for_each(|read| read.time = Some(ClusterTime(0)));
    replica.expiry.awaited.iter_mut().for_each(|(index, _)| *index = Index(0));
}
