//! Writes that would change nothing, such as LPOP on an empty list, or SET with NX for a lock that another
//! client holds. Clients that wait for an element or for a lock often repeat such commands.
//!
//! The leader answers these commands like reads. So they need no log entry, and cause no disk write on any
//! node. Of the commands about keys, only those with one key are checked, because one look at this key must
//! be enough to decide. Scripts that only read are executed here, too: their text does not say whether they
//! write.

use quorate_base::limits::READ_REPLY_BYTES;
use quorate_store::{Database, Keyspace, Store, Value};

use super::{check, limits, lookups, read, read_within, room, scripts};
use crate::arguments::to_key;
use crate::batch::Batch;
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::spec::{Flags, Keys, Run};

/// Why a command changes nothing.
enum Reason {
    /// Its key does not exist, and the command does not create it.
    MissingKey,
    /// What it would write is there already, or it must not replace what is there. Contains its reply.
    ExistingValue(Value),
    /// The user may not execute it.
    Denied(CommandError),
}

/// Whether these commands are reads, or scripts that have only read so far. The leader then tries to execute
/// them without a log entry.
pub fn may_only_read(store: &Store, batch: &Batch) -> bool {
    batch.commands().all(|invocation| match invocation.command.run {
        Run::Script { .. } => scripts::may_only_read(store, &invocation),
        _ => is_read(&invocation),
    })
}

/// Whether a command needs only the store, and does not change it.
fn is_read(invocation: &Invocation<'_>) -> bool {
    matches!(
        invocation.command.run,
        Run::Read(_) | Run::ReadGuarded(_) | Run::ReadUsers(_) | Run::ReadStore(_)
    )
}

/// Whether none of these commands would change anything now. That can be different when the leadership is
/// confirmed, so [`replies_without_change`] checks it again.
pub fn change_nothing(store: &Store, batch: &Batch) -> bool {
    known_replies(store, batch).is_some()
}

/// Like [`change_nothing`], with the replies that the look at their keys has already given. If there is one
/// for each command, they hold until the next log entry or expiry.
pub fn known_replies(store: &Store, batch: &Batch) -> Option<Vec<Value>> {
    let mut replies = Vec::new();

    for invocation in batch.commands() {
        if let Reason::ExistingValue(reply) = find_reason(store, &invocation)? {
            replies.push(reply);
        }
    }
    Some(replies)
}

/// The replies of the first commands, up to the first one that needs a log entry, or until they have reached
/// [`READ_REPLY_BYTES`].
pub fn replies_without_change(store: &Store, batch: &Batch) -> Vec<Value> {
    // Commands whose key does not exist are executed here. All databases have the same clocks, but only
    // database 0 always exists.
    let mut empty = store.databases().get(Database::default()).without_keys();
    let mut bytes = 0;
    let replies = batch.commands().map_while(|invocation| {
        let reply =
            (bytes < READ_REPLY_BYTES).then(|| reply_without_change(store, &mut empty, &invocation))??;
        bytes += reply.size();
        Some(reply)
    });
    replies.collect()
}

/// The reply of a write that changes nothing. `None` if it needs a log entry. `empty` has no keys.
fn reply_without_change(store: &Store, empty: &mut Keyspace, invocation: &Invocation<'_>) -> Option<Value> {
    let run = match invocation.command.run {
        Run::Write(run) => run,
        Run::Script { .. } => return scripts::try_read(store, invocation),
        _ if is_read(invocation) => return read_among_writes(store, invocation),
        _ => return None,
    };
    match find_reason(store, invocation)? {
        Reason::ExistingValue(reply) => Some(reply),
        Reason::Denied(error) => Some(error.into()),
        Reason::MissingKey => {
            let revision = empty.revision();
            let outcome = run(empty, &invocation.arguments());
            let is_unchanged = empty.revision() == revision;
            if is_unchanged {
                lookups::count_returned(store, invocation, &outcome);
            }
            is_unchanged.then(|| outcome.unwrap_or_else(CommandError::into))
        }
    }
}

/// The reply of a read, which gets no more memory than in a log entry, because none is reserved for it.
/// `None` if it must be sent again without the writes.
fn read_among_writes(store: &Store, invocation: &Invocation<'_>) -> Option<Value> {
    let reply = if limits::can_be_read_alone(store, invocation) {
        read_within(store, &mut invocation.clone(), room::reply_bytes_max(store)).ok()?
    } else {
        read(store, invocation)
    };
    (!limits::must_be_read_alone(store, invocation, &reply)).then_some(reply)
}

/// Why a command changes nothing. `None` if it needs a log entry.
fn find_reason(store: &Store, invocation: &Invocation<'_>) -> Option<Reason> {
    if invocation.command.usually_changes_data(&invocation.words) {
        return None;
    }
    // Only commands that may need more memory create keys.
    let may_create_key = invocation.command.flags.has(Flags::DENYOOM);
    let key = to_key(only_key(invocation)?).ok()?;
    if let Err(error) = check(store, invocation) {
        return Some(Reason::Denied(error));
    }
    let keys = store.databases().get(invocation.database);
    let Some(entry) = keys.get(&key) else { return (!may_create_key).then_some(Reason::MissingKey) };
    let next_expiry = entry.expires_at().into_iter().chain(entry.next_field_expiry()).min();
    if next_expiry.is_some_and(|expires_at| expires_at <= keys.now()) {
        // A log entry must first delete what has expired.
        return None;
    }
    invocation.command.properties.unchanged?(keys, &invocation.arguments()).map(Reason::ExistingValue)
}

/// The key of a command that reads and writes only this key. The database of the etcd API is excluded: its
/// keys can belong to a lease that has ended, and are then deleted by the next log entry.
fn only_key<'a>(invocation: &'a Invocation<'_>) -> Option<&'a [u8]> {
    let Run::Write(_) = invocation.command.run else { return None };
    let arguments = invocation.arguments();
    let has_one_key = match invocation.command.keys {
        Keys::One(_) => true,
        Keys::All(_) => arguments.len() == 1,
        _ => false,
    };
    (has_one_key && invocation.database != Database::ETCD).then(|| arguments.from(0)[0])
}

#[cfg(test)]
mod tests {
    use quorate_store::ClusterTime;

    use super::*;
    use crate::{COMMANDS, Update, apply};

    fn execute(store: &mut Store, stamp: u64, words: &[&str]) {
        let entry = Update::encode(ClusterTime(stamp), None, &Batch::one(words));
        apply(store, &Update::decode(&entry).expect("it was just encoded"));
    }

    /// The reply, if the command changes nothing.
    fn reply(store: &Store, words: &[&str]) -> Option<Value> {
        replies_without_change(store, &Batch::one(words)).pop()
    }

    #[test]
    fn commands_that_change_nothing_need_no_log_entry() {
        let mut store = Store::latest();
        execute(&mut store, 1, &["set", "lock", "a", "px", "100"]);
        execute(&mut store, 1, &["sadd", "set", "a"]);
        execute(&mut store, 1, &["zadd", "sorted", "1", "a"]);
        for (words, expected) in [
            (&["set", "lock", "b", "nx"][..], Value::Nil),
            (&["set", "lock", "b", "px", "5", "nx"], Value::Nil),
            (&["setnx", "lock", "b"], Value::Integer(0)),
            (&["sadd", "set", "a"], Value::Integer(0)),
            (&["zadd", "sorted", "1", "a"], Value::Integer(0)),
            (&["lpop", "missing"], Value::Nil),
            (&["del", "missing"], Value::Integer(0)),
        ] {
            assert_eq!(reply(&store, words), Some(expected), "{words:?}");
            assert!(!Batch::one(words).usually_changes_data(), "{words:?}");
        }
        for words in [
            &["set", "lock", "b", "xx"][..],
            &["set", "lock", "b", "ifeq", "nx"],
            &["setnx", "missing", "b"],
            &["sadd", "set", "b"],
            &["zadd", "sorted", "2", "a"],
            &["spop", "set"],
            &["del", "set"],
        ] {
            assert_eq!(reply(&store, words), None, "{words:?}");
        }
    }

    #[test]
    fn a_lock_can_be_taken_when_it_has_expired() {
        let mut store = Store::latest();
        execute(&mut store, 1, &["set", "lock", "a", "px", "100"]);
        // The entry that deletes the key is not in the log yet.
        store.set_now(ClusterTime(101));
        assert_eq!(reply(&store, &["set", "lock", "b", "nx"]), None);
    }

    #[test]
    fn a_batch_needs_a_log_entry_if_one_of_its_commands_does() {
        let store = Store::latest();
        let changes_nothing = |lines: &[&[&str]]| {
            let mut batch = Batch::default();
            lines.iter().for_each(|words| batch.add(words));
            change_nothing(&store, &batch)
        };
        assert!(changes_nothing(&[&["lpop", "a"], &["del", "a"]]));
        for other in [&["rpush", "a", "1"][..], &["move", "a", "1"], &["get", "a"], &["publish", "a", "1"]] {
            assert!(!changes_nothing(&[&["del", "a"], other]), "{other:?}");
        }
    }

    #[test]
    fn a_batch_usually_changes_data_if_one_of_its_commands_does() {
        let mut batch = Batch::one(&["eval", "return 1", "0"]);
        assert!(!batch.usually_changes_data(), "a script may only read");
        batch.add(&["set", "a", "1"]);
        batch.add(&["get", "a"]);
        assert!(batch.usually_changes_data());
        assert!(Batch::try_from(batch.as_bytes().to_vec()).unwrap().usually_changes_data());
        assert!(!batch.without_first(2).usually_changes_data());
    }

    #[test]
    fn only_commands_with_the_flag_denyoom_can_create_a_key() {
        let store = Store::latest();
        for command in COMMANDS {
            let is_one_key = matches!(command.keys, Keys::One(_)) && matches!(command.run, Run::Write(_));
            if !is_one_key || command.flags.has(Flags::DENYOOM) {
                continue;
            }
            for count in (1..9).filter(|count| command.accepts(command.name_words() + count)) {
                let words = [&[command.name][..], &vec!["1"; count]].concat();
                assert!(reply(&store, &words).is_some(), "{words:?}");
            }
        }
    }
}
