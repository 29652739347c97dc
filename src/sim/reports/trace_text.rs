//! The text of requests, messages and node states in a trace.

use quorate_commands::Batch;
use quorate_raft::{AppendOutcome, Entry, Envelope, Message, Payload, SnapshotOutcome, Status};

/// The commands of a request in one line.
pub(crate) fn batch(batch: &Batch) -> String {
    let mut text = format!("{batch:?}");
    if text.len() > 160 {
        text.truncate((0..=160).rfind(|end| text.is_char_boundary(*end)).unwrap_or(0));
        text.push_str("...");
    }
    text
}

/// A message of the consensus core in one line.
pub(crate) fn message(envelope: &Envelope) -> String {
    let Envelope { term, message, .. } = envelope;
    let kind = message.kind();
    let rest = match message {
        Message::PreVote { last, campaign } => format!("last entry {last:?}, campaign {}", short(*campaign)),
        Message::PreVoteReply { campaign, granted, commit } => {
            format!("{}, commit {}, campaign {}", vote(*granted), commit.0, short(*campaign))
        }
        Message::Vote { last, transfer } => {
            format!("last entry {last:?}{}", if *transfer { ", leadership transfer" } else { "" })
        }
        Message::VoteReply { granted, commit } => format!("{}, commit {}", vote(*granted), commit.0),
        Message::Append { previous, entries, commit, header } => {
            let (round, entry_terms) = (header.stamp.round.0, entry_terms(entries));
            format!("after {previous:?} {entry_terms}, commit {}, round {round}", commit.0)
        }
        Message::AppendReply { outcome, stamp } => {
            let outcome = match outcome {
                AppendOutcome::Matched(index) => format!("matches up to {}", index.0),
                AppendOutcome::Mismatch { previous, hint } => {
                    format!("mismatch at {}, hint {hint:?}", previous.0)
                }
                AppendOutcome::StaleTerm => "stale term".to_owned(),
            };
            format!("{outcome}, round {}", stamp.round.0)
        }
        Message::Heartbeat { commit, reply, header } => {
            let request = if *reply { ", reply requested" } else { "" };
            format!("commit {}, round {}{request}", commit.0, header.stamp.round.0)
        }
        Message::HeartbeatReply { stamp } => format!("round {}", stamp.round.0),
        Message::Snapshot { id, offset, bytes, .. } => {
            format!("to {:?}: {} of {} bytes, at byte {offset}", id.last, bytes.len(), id.bytes)
        }
        Message::SnapshotReply { last, outcome, .. } => match outcome {
            SnapshotOutcome::Continue(offset) => format!("to {last:?}: continue at byte {offset}"),
            SnapshotOutcome::Matched(index) => format!("to {last:?}: matches up to {}", index.0),
            SnapshotOutcome::StaleTerm => "stale term".to_owned(),
        },
        Message::TimeoutNow => String::new(),
    };
    format!("{term:?} {kind} {rest}").trim_end().to_owned()
}

fn vote(granted: bool) -> &'static str {
    if granted { "granted" } else { "rejected" }
}

/// The terms of entries, with the first entry of a leader marked: `[t2 no-op] [t2] [t2]`.
fn entry_terms(entries: &[Entry]) -> String {
    let one = |entry: &Entry| {
        let kind = if entry.payload == Payload::Noop { " no-op" } else { "" };
        format!("[{:?}{kind}]", entry.term)
    };
    match entries {
        [] => "nothing".to_owned(),
        [first, .., last] if entries.len() > 4 => {
            format!("{} ... {} ({} entries)", one(first), one(last), entries.len())
        }
        few => few.iter().map(one).collect::<Vec<_>>().join(" "),
    }
}

/// The last three digits of a number, enough to distinguish it from others.
fn short(number: u64) -> String {
    format!("..{:03}", number % 1_000)
}

/// The state of a node in one line.
pub(crate) fn status(status: &Status) -> String {
    let leader = status.leader.map_or("no leader".to_owned(), |leader| format!("leader {leader:?}"));
    format!(
        "{:?}, {leader}, last entry {:?}, commit {}, applied {}, durable {}, snapshot {}",
        status.term, status.last, status.commit.0, status.applied.0, status.durable.0, status.snapshot.0
    )
}
