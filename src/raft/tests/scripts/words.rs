//! Formats the output of scripts.

use quorate_raft::{
    AppendOutcome, Entry, Envelope, HardState, LeaderHeader, LogWrite, Member, MemberRole, Membership,
    Message, Payload, Position,
};

pub(crate) fn entries(entries: &[Entry]) -> String {
    let shown: Vec<String> = entries.iter().map(entry).collect();
    format!("[{}]", shown.join(" "))
}

pub(crate) fn entry(entry: &Entry) -> String {
    match &entry.payload {
        Payload::Noop => format!("t{}:-", entry.term.0),
        Payload::Command(bytes) => format!("t{}:{}", entry.term.0, String::from_utf8_lossy(bytes)),
        Payload::Membership(membership) => format!("t{}:{}", entry.term.0, self::membership(membership)),
    }
}

/// The members, with a mark for each that is not an ordinary voter.
pub(crate) fn membership(membership: &Membership) -> String {
    let member = |member: &Member| match member.role {
        MemberRole::Voter => member.id.0.to_string(),
        MemberRole::Learner => format!("{}?", member.id.0),
        MemberRole::Staging { .. } => format!("{}!", member.id.0),
        MemberRole::Joining => format!("+{}", member.id.0),
        MemberRole::Leaving => format!("-{}", member.id.0),
    };
    let members: Vec<String> = membership.members().iter().map(member).collect();
    format!("{{{}}}", members.join(" "))
}

pub(crate) fn position(position: Position) -> String {
    format!("{}@t{}", position.index.0, position.term.0)
}

pub(crate) fn envelope(envelope: &Envelope) -> String {
    let Envelope { from, to, term, message } = envelope;
    format!("{}->{} t{} {}", from.0, to.0, term.0, self::message(message))
}

pub(crate) fn hard_state(hard: HardState) -> String {
    let vote = hard.vote.map_or("no vote".to_owned(), |vote| format!("vote for {}", vote.0));
    format!("t{} {vote}", hard.term.0)
}

pub(crate) fn write(write: &LogWrite) -> String {
    let mut parts = Vec::new();
    if let Some(hard) = write.hard_state {
        parts.push(hard_state(hard));
    }
    if let Some(append) = &write.entries {
        parts.push(format!("from {} {}", append.first.0, entries(&append.entries)));
    }
    if parts.is_empty() {
        parts.push("nothing".to_owned());
    }
    if !write.then_send.is_empty() {
        let plural = if write.then_send.len() == 1 { "" } else { "s" };
        parts.push(format!("then sends {} message{plural}", write.then_send.len()));
    }
    parts.join(", ")
}

fn message(message: &Message) -> String {
    let kind = message.kind();
    let yes = |granted: &bool| if *granted { "yes" } else { "no" };
    match message {
        Message::PreVote { last, .. } | Message::Vote { last, .. } => {
            format!("{kind}, log to {}", position(*last))
        }
        Message::PreVoteReply { granted, commit, .. } | Message::VoteReply { granted, commit } => {
            format!("{kind} {}, commit {}", yes(granted), commit.0)
        }
        Message::Append { header, previous, entries, commit } => {
            let after = position(*previous);
            format!(
                "{kind} {} after {after}, commit {}{}",
                self::entries(entries),
                commit.0,
                self::header(header)
            )
        }
        Message::AppendReply { stamp, outcome } => {
            format!("{kind} {}{}", self::outcome(outcome), round(stamp.round.0))
        }
        Message::Heartbeat { header, commit, reply } => {
            let request = if *reply { ", requests a reply" } else { "" };
            format!("{kind} commit {}{}{request}", commit.0, self::header(header))
        }
        Message::HeartbeatReply { stamp } => format!("{kind}{}", round(stamp.round.0)),
        Message::Snapshot { id, offset, .. } => format!("{kind} to {} from {offset}", position(id.last)),
        Message::SnapshotReply { last, outcome, .. } => {
            format!("{kind} to {}: {outcome:?}", position(*last))
        }
        Message::TimeoutNow => kind.to_owned(),
    }
}

fn outcome(outcome: &AppendOutcome) -> String {
    match outcome {
        AppendOutcome::Matched(index) => format!("matched {}", index.0),
        AppendOutcome::Mismatch { previous, hint } => {
            format!("mismatch at {}, try {}", previous.0, position(*hint))
        }
        AppendOutcome::StaleTerm => "stale term".to_owned(),
    }
}

fn header(header: &LeaderHeader) -> String {
    format!(", priority {}{}", header.priority, round(header.stamp.round.0))
}

fn round(round: u64) -> String {
    if round == 0 { String::new() } else { format!(", round {round}") }
}
