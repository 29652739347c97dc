//! Transactions.
//!
//! The connection collects the commands between MULTI and EXEC. EXEC sends them as one internal command,
//! `_exec`, which the store executes atomically, if the revisions of the watched keys have not changed since
//! WATCH.

use quorate_store::{Database, Databases, EntryRef, Key, Keyspace, Revision, Rule, Value};

use crate::arguments::Arguments;
use crate::spec::{Command, Keys, Outcome, Run, Special, commands, usage};

/// The internal command that executes a transaction.
pub(crate) const EXEC: &[u8] = b"_exec";

pub(crate) const COMMANDS: &[Command] = commands! {
    "multi" 1 [NOSCRIPT LOADING STALE FAST ALLOW_BUSY] [TRANSACTION] Keys::None,
        "transactions" "1.2.0" "O(1)"
        "Starts a transaction."
        => Run::Special(Special::Multi);
    "exec" 1 [NOSCRIPT LOADING STALE SKIP_SLOWLOG] [TRANSACTION] Keys::None,
        "transactions" "1.2.0" "Depends on the requests"
        "Executes the transaction."
        => Run::Special(Special::Exec);
    "discard" 1 [NOSCRIPT LOADING STALE FAST ALLOW_BUSY] [TRANSACTION] Keys::None,
        "transactions" "2.0.0" "O(N) with N requests"
        "Discards the transaction."
        => Run::Special(Special::Discard);
    "watch" -2 [NOSCRIPT LOADING STALE FAST ALLOW_BUSY] [TRANSACTION] Keys::All(usage::RO),
        "transactions" "2.2.0" "O(N) with N keys"
        "Makes the next transaction conditional on keys not changing."
        syntax "key [key ...]"
        => Run::Special(Special::Watch);
    "unwatch" 1 [NOSCRIPT LOADING STALE FAST ALLOW_BUSY] [TRANSACTION] Keys::None,
        "transactions" "2.2.0" "O(1)"
        "Undoes WATCH."
        => Run::Special(Special::Unwatch);
    "revision" 2 [READONLY FAST VERSION_4 SHORT_REPLY] [KEYSPACE] Keys::One(usage::RO),
        "transactions" "7.0.0" "O(1)"
        "Returns the number of the last change of a key, which only grows: a fencing token."
        syntax "key"
        => Run::Read(revision);
    "expect" 3 [NOSCRIPT LOADING STALE FAST ALLOW_BUSY] [TRANSACTION] Keys::One(usage::RO),
        "transactions" "7.0.0" "O(1)"
        "Makes a transaction conditional on a key still having this revision."
        syntax "key revision"
        => Run::Special(Special::Expect);
    "_exec" -2 [WRITE INTERNAL] [] Keys::None,
        "transactions" "1.0.0" "O(N)"
        "Executes the commands of a transaction."
        => Run::Transaction,
        permissions: &["multi", "exec"];
    "_revision" 2 [READONLY INTERNAL] [] Keys::One(usage::RO),
        "transactions" "1.0.0" "O(1)"
        "Returns the revision of a key for WATCH."
        => Run::Read(watched_revision),
        permissions: &["watch"];
    "once" -3 [WRITE MOVABLEKEYS] [] Keys::None,
        "transactions" "1.0.0" "Depends on the command"
        "Executes a command that takes effect only once, however often it is repeated with this token."
        syntax "token command [argument ...]"
        => Run::Special(Special::Once);
};

/// A key on which the next transaction of a connection depends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchedKey {
    /// The database.
    pub database: Database,
    /// The key.
    pub key: Key,
    /// The revision at the time of WATCH.
    pub revision: Revision,
}

/// The command that returns the revision of a key, for WATCH.
pub fn revision_of(key: &[u8]) -> [&[u8]; 2] {
    [b"_revision", key]
}

/// A key of database 0.
impl From<(Key, Revision)> for WatchedKey {
    fn from((key, revision): (Key, Revision)) -> WatchedKey {
        WatchedKey { database: Database::default(), key, revision }
    }
}

impl WatchedKey {
    /// The argument that follows the key in `_exec`: the revision in eight bytes, and then the number of the
    /// database unless that is 0.
    pub(crate) fn encode_revision(&self) -> Vec<u8> {
        let mut bytes = self.revision.0.to_le_bytes().to_vec();
        if self.database != Database::default() {
            bytes.push(self.database.number());
        }
        bytes
    }

    /// Reverses `encode_revision`. `None` if the revision is malformed.
    pub(crate) fn decode(key: &[u8], revision: &[u8]) -> Option<WatchedKey> {
        let (revision, database) = revision.split_first_chunk()?;
        let database = match database {
            [] => Database::default(),
            [number] => Database::new(*number)?,
            _ => return None,
        };
        Some(WatchedKey { database, key: Key::new(key), revision: Revision(u64::from_le_bytes(*revision)) })
    }

    /// Whether the key has not changed since WATCH.
    pub(crate) fn is_unchanged(&self, databases: &Databases) -> bool {
        // For a key that did not exist, `watched_revision` has added `Revision::LIMIT` to the revision of the
        // database.
        match self.revision.0.checked_sub(Revision::LIMIT.0) {
            Some(since) => databases.is_missing_since(self.database, &self.key, Revision(since)),
            None => revision_in(databases.get(self.database), &self.key) == self.revision,
        }
    }
}

/// Whether a transaction depends on keys of a database other than 0, which needs cluster version 4. Their
/// encoded revisions are longer than eight bytes, because they include the number of the database.
pub(crate) fn watches_databases(arguments: &[&[u8]]) -> bool {
    arguments[1..].chunks(2).any(|watched| watched.last().is_some_and(|revision| revision.len() > 8))
}

/// `REVISION key`
fn revision(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(to_value(revision_in(store, &args.key(0)?)))
}

/// `_revision key`: the revision of a key for WATCH. For a missing key it is [`Revision::LIMIT`] plus the
/// revision of the database. With this, the transaction fails if the key was created after WATCH, even if it
/// was deleted again.
fn watched_revision(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    let is_missing = store.version().has(Rule::DeletionMarks) && !store.contains(&key);
    let missing = Revision(Revision::LIMIT.0 + store.revision().0);
    Ok(to_value(if is_missing { missing } else { revision_in(store, &key) }))
}

fn to_value(revision: Revision) -> Value {
    Value::Integer(i64::try_from(revision.0).expect("it is less than twice the limit"))
}

/// The revision of a key; 0 if it does not exist.
fn revision_in(store: &Keyspace, key: &Key) -> Revision {
    store.get(key).map_or(Revision(0), EntryRef::revision)
}
