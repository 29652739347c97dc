//! The key in which `--follow` stores how far the cluster has got, and what it could not copy.
//!
//! The first line of the value is the [`Stage`], and the second one the [`Details`] in JSON. Builds up to
//! 06f8c339 wrote only the first line.

use quorate_client::Reply;
use quorate_console::Failure;
use serde::{Deserialize, Serialize};

use super::Report;
use super::replication::Offset;
use super::target::Target;

/// The name of the key, in database 0.
pub(super) const PROGRESS_KEY: &[u8] = b"quorate-import:follow";

/// How far the cluster has got in the changes of the source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Position {
    pub(super) offset: Offset,
    /// The database of the next command.
    pub(super) database: u64,
    /// How many commands after the offset were already executed, because a transaction of the source was
    /// divided.
    pub(super) done: usize,
}

impl Position {
    fn encode(&self) -> String {
        format!("{} {} {} {}", self.offset.id, self.offset.bytes, self.database, self.done)
    }

    fn decode(text: &str) -> Option<Position> {
        let [id, bytes, database, done] = text.split(' ').collect::<Vec<_>>()[..] else { return None };
        let offset = Offset { id: id.to_owned(), bytes: bytes.parse().ok()? };
        Some(Position { offset, database: database.parse().ok()?, done: done.parse().ok()? })
    }
}

/// The stages of a move.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// The cluster has a part of a snapshot. Contains the replication id of the first master.
    Loading(String),
    /// The position in the changes of each master. Only a Redis Cluster has several.
    Following(Vec<Position>),
    /// The cluster no longer follows. The key is deleted when all expiry times are restored.
    Switched,
}

/// What `--switch` and a restarted `--follow` must know.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Details {
    /// Identifies the process that has written the value.
    pub(super) process: u64,
    /// The address of the source, and the machine on which it has that address. Empty if it is unknown.
    pub(super) source: String,
    /// What was not copied since the snapshot began.
    pub(super) losses: Report,
    /// How the source divides its keys among its masters; see `Topology::division`.
    pub(super) division: u64,
    /// For each master, the offset after the last command that has changed data. Pings follow.
    pub(super) last_changes: Vec<u64>,
    /// In shards, for each master: the number of commands up to its position; see `slot_marks`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) executed: Vec<u64>,
    /// Whether a command of the transaction that has written this value may have failed. The next
    /// transaction adds such a failure to `losses`.
    pub(super) is_unconfirmed: bool,
    /// Whether a command may have failed or had another result than in the source, without being in `losses`.
    pub(super) may_differ: bool,
}

/// The value of the key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Progress {
    pub(super) stage: Stage,
    pub(super) details: Details,
}

impl Progress {
    pub(super) fn encode(&self) -> String {
        let stage = match &self.stage {
            Stage::Loading(id) => format!("loading {id}"),
            Stage::Following(positions) => {
                positions.iter().map(Position::encode).collect::<Vec<_>>().join(",")
            }
            Stage::Switched => "switched".to_owned(),
        };
        format!("{stage}\n{}", serde_json::to_string(&self.details).expect("all keys are strings"))
    }

    fn decode(text: &str) -> Option<Progress> {
        let (stage, details) = match text.split_once('\n') {
            Some((stage, details)) => (stage, serde_json::from_str(details).ok()?),
            None => (text, Details { may_differ: true, ..Details::default() }),
        };
        let stage = match stage.split(' ').collect::<Vec<_>>()[..] {
            ["loading", id] => Stage::Loading(id.to_owned()),
            ["switched"] => Stage::Switched,
            _ => Stage::Following(stage.split(',').map(Position::decode).collect::<Option<_>>()?),
        };
        Some(Progress { stage, details })
    }

    /// The replication id of the first master. `None` after the switch.
    pub(super) fn history(&self) -> Option<&str> {
        match &self.stage {
            Stage::Loading(id) => Some(id),
            Stage::Following(positions) => positions.first().map(|position| &*position.offset.id),
            Stage::Switched => None,
        }
    }

    /// Reads the revision and the value of the key, from the same moment.
    pub(super) fn read(target: &mut Target) -> Result<(i64, Option<Progress>), Failure> {
        let commands: [&[&[u8]]; 2] = [&[b"REVISION", PROGRESS_KEY], &[b"GET", PROGRESS_KEY]];
        let invalid = || {
            let key = String::from_utf8_lossy(PROGRESS_KEY);
            Failure::damaged(format!(
                "the key {key} of the cluster was not written by this version of --follow"
            ))
        };
        match target.transaction(&commands)? {
            Reply::Array(replies) => match &replies[..] {
                [Reply::Integer(revision), Reply::Nil] => Ok((*revision, None)),
                [Reply::Integer(revision), Reply::Bulk(text)] => {
                    let progress = Progress::decode(&String::from_utf8_lossy(text)).ok_or_else(invalid)?;
                    Ok((*revision, Some(progress)))
                }
                _ => Err(invalid()),
            },
            other => Err(target.unexpected(&other)),
        }
    }

    /// Writes the key if it still has this revision. Returns `false` if it has another one, which is also
    /// the case if the write was repeated after a lost reply.
    pub(super) fn replace(&self, revision: i64, target: &mut Target) -> Result<bool, Failure> {
        let (revision, text) = (revision.to_string(), self.encode());
        let commands: [&[&[u8]]; 2] =
            [&[b"EXPECT", PROGRESS_KEY, revision.as_bytes()], &[b"SET", PROGRESS_KEY, text.as_bytes()]];
        match target.transaction(&commands)? {
            Reply::Array(replies) if !replies.iter().any(Reply::is_error) => Ok(true),
            Reply::Nil => Ok(false),
            other => Err(target.unexpected(&other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_is_restored() {
        let position = Position { offset: Offset { id: "abc".to_owned(), bytes: 7 }, database: 2, done: 3 };
        let mut details =
            Details { source: "tcp:a:1\n".to_owned(), last_changes: vec![5], ..Details::default() };
        details.losses.skip("a reason", 1, Some(b"key"));
        for stage in
            [Stage::Loading("abc".to_owned()), Stage::Following(vec![position.clone(); 2]), Stage::Switched]
        {
            let progress = Progress { stage, details: details.clone() };
            assert_eq!(Progress::decode(&progress.encode()), Some(progress));
        }
        let earlier = Progress::decode("abc 7 2 3").expect("the form of earlier builds");
        assert_eq!((earlier.stage, earlier.details.may_differ), (Stage::Following(vec![position]), true));
        assert_eq!(Progress::decode("something else"), None);
    }
}
