//! The internal commands that nodes create: those that contain commands of clients, and those that no client
//! has requested.

use quorate_base::hexadecimal;
use quorate_raft::Index;
use quorate_store::{BlockedId, ClusterVersion, Database, PasswordHash, UniqueId, Victims, WallOffset};

use super::Batch;
use super::update::Update;
use crate::clustering::cluster::to_version;
use crate::error::CommandError;
use crate::keyspace::blocking::BLOCK;
use crate::keyspace::transactions::{EXEC, WatchedKey};
use crate::table::find_name;

/// The command `_exec` that executes `commands` if the watched keys have not changed.
///
/// # Errors
///
/// If it is too large.
pub fn transaction(watched: &[WatchedKey], commands: &Batch) -> Result<Batch, CommandError> {
    let revisions: Vec<Vec<u8>> = watched.iter().map(WatchedKey::encode_revision).collect();
    let mut words = vec![commands.as_bytes()];
    for (watched, revision) in watched.iter().zip(&revisions) {
        words.push(watched.key.as_bytes());
        words.push(revision);
    }

    // If the buffer grew for the watched keys, it would copy the commands once more.
    let mut batch = Batch::default();
    batch.reserve(words.iter().chain([&EXEC]).map(|word| word.len() + size_of::<u64>()).sum());
    batch.push(find_name(EXEC).expect("it is in the table"), &words)?;
    Ok(batch)
}

/// Puts the only command of `batch` into `_block`, which executes it or adds its client to the queue.
///
/// # Panics
///
/// If the batch is empty.
pub fn blocking(id: BlockedId, batch: &Batch) -> Batch {
    let invocation = batch.commands().next().expect("a client that may wait has sent a command");
    let mut inner = Batch::default();
    inner.select(invocation.database);
    inner.push(invocation.command, &invocation.arguments()).expect("it was not too large for the batch");
    let [node, request] = [id.node.into(), id.request].map(|number: u64| number.to_string());
    let mut blocking = batch.for_same_client();
    blocking.add(&[BLOCK, node.as_bytes(), request.as_bytes(), inner.as_bytes()]);
    blocking
}

/// The command that removes requests of a node from the queue: those in `requests`, or all if it is empty.
pub fn unblocking(node: u16, requests: &[u64]) -> Batch {
    let numbers = std::iter::once(node.into()).chain(requests.iter().copied());
    let words: Vec<String> =
        std::iter::once("_unblock".to_owned()).chain(numbers.map(|it| it.to_string())).collect();
    Batch::one(&words)
}

/// The commands that evict these keys, one for each database.
pub fn eviction(victims: &Victims) -> Batch {
    let (command, mut batch) = (find_name(b"_evict").expect("it is in the table"), Batch::default());
    for database in Database::all() {
        let in_database = victims.iter().filter(|(database_of_key, _)| *database_of_key == database);
        let keys: Vec<&[u8]> = in_database.map(|(_, key)| key.as_bytes()).collect();
        if !keys.is_empty() {
            batch.select(database);
            batch.push(command, &keys).expect("the number and the size of the keys are limited");
        }
    }
    batch
}

/// The command that activates a version of the cluster.
pub fn new_version(version: ClusterVersion) -> Batch {
    Batch::one(&["_version", &version.to_string()])
}

/// The cluster version that a log entry activates, if any. A node that starts checks with this whether it
/// supports all versions in its log.
pub fn activated_version(entry: &[u8]) -> Option<ClusterVersion> {
    let command = Update::decode(entry).ok()?.commands.next()?;
    let activates = command.command.name == "_version";
    activates.then(|| to_version(&command.arguments()).ok()).flatten()
}

/// The command that gives a cluster its random id.
pub fn identification(id: UniqueId) -> Batch {
    Batch::one(&[&b"_identify"[..], &id.encode()])
}

/// The id in a log entry, if it is `_identify`.
pub fn identified(update: &Update<'_>) -> Option<UniqueId> {
    let command = update.commands.clone().next().filter(|it| it.command.name == "_identify")?;
    UniqueId::decode(command.arguments()[0])
}

/// The command that makes all nodes leave out an earlier log entry.
pub fn skipping(index: Index) -> Batch {
    Batch::one(&["_skip", &index.0.to_string()])
}

/// The index that a log entry names, if it is `_skip`. Nodes ask this for every entry, so it is cheap.
pub fn skipped_entry(entry: &[u8]) -> Option<Index> {
    // The timestamp and the format; no token; two words, of which the first one has five bytes.
    entry.get(8..)?.strip_prefix(b"\0\x02\x05_skip")?;
    let command = Update::decode(entry).ok()?.commands.next()?;
    u64::try_from(command.arguments().integer(0).ok()?).ok().map(Index)
}

/// The command that sets the offset of the wall clocks. The leader appends it to the log when a majority of
/// the voters' clocks agrees on another offset.
pub fn new_wall_offset(offset: WallOffset) -> Batch {
    let milliseconds = offset.milliseconds.to_string();
    Batch::one(&["_clocks", &milliseconds, if offset.is_doubtful { "1" } else { "0" }])
}

/// The command `_replicas`, which returns how many other nodes have the log up to an index. Without an index,
/// it counts the nodes that have the log up to the last applied entry.
pub fn replica_count(index: Option<i64>) -> Batch {
    let words = std::iter::once("_replicas".to_owned()).chain(index.map(|index| index.to_string()));
    Batch::one(&words.collect::<Vec<_>>())
}

/// The command that sets the password of the default user in a new cluster. It has no effect if the users
/// were changed before.
pub fn first_password(hash: &PasswordHash) -> Batch {
    Batch::one(&["_password", &hexadecimal::encode(&hash.0)])
}

/// The command that replaces a lost password of the default user.
pub fn password_reset(hash: &PasswordHash) -> Batch {
    Batch::one(&["_reset_password", &hexadecimal::encode(&hash.0)])
}

#[cfg(test)]
mod tests {
    use quorate_store::{BlockedId, Key, Keyspace, Store, Value};

    use super::*;
    use crate::limits::memory_limit::OUT_OF_MEMORY;
    use crate::without_growth;

    /// The database and the name of each command.
    fn names(batch: &Batch) -> Vec<(u8, &'static str)> {
        batch.commands().map(|invocation| (invocation.database.number(), invocation.command.name)).collect()
    }

    #[test]
    fn only_commands_that_may_need_more_memory_are_rejected() {
        let mut batch = Batch::one(&["get", "a"]);
        batch.add(&["set", "a", "1"]);
        batch.select(Database::new(3).expect("it exists"));
        batch.add(&["del", "a"]);
        batch.add(&["rpush", "l", "1"]);
        assert_eq!(names(&without_growth(&batch)), [(0, "get"), (0, "_oom"), (3, "del"), (3, "_oom")]);
        for (command, expected) in [(["incr", "a"], "_oom"), (["del", "a"], "_exec")] {
            let transaction = crate::transaction(&[], &Batch::one(&command)).expect("it is short");
            assert_eq!(names(&without_growth(&transaction)), [(0, expected)]);
        }
        let id = BlockedId { node: 1, request: 1 };
        for (command, expected) in
            [(&["blmove", "a", "b", "LEFT", "LEFT", "0"][..], "_oom"), (&["blpop", "a", "0"], "_block")]
        {
            let blocking = crate::blocking(id, &Batch::one(command));
            assert_eq!(names(&without_growth(&blocking)), [(0, expected)]);
        }
        let script = Batch::one(&["eval", "return 1", "0"]);
        for batch in [&script, &crate::transaction(&[], &script).expect("it is short")] {
            let altered = without_growth(batch);
            assert!(altered.commands().next().is_some_and(|first| first.is_memory_full), "{batch:?}");
        }
        let rejected = without_growth(&Batch::one(&["set", "a", "1"]));
        assert!(rejected.is_read_only(), "it needs no log entry");
        let reply = crate::read(&Store::latest(), &rejected.commands().next().expect("one command"));
        assert_eq!(reply, Value::Error(OUT_OF_MEMORY.into()));
    }

    #[test]
    fn requests_of_the_etcd_api_are_rejected_if_they_put_keys() {
        use crate::etcd::{self, DeleteRequest, EtcdRequest, Operation, PutRequest, Txn};
        let (key, value) = ("a".into(), Some("1".into()));
        let put = PutRequest { key, value, lease: None, keeps_lease: false, prev_kv: false };
        let range = quorate_store::etcd::KeyRange::single("a".into());
        let delete = Operation::Delete(DeleteRequest { range, prev_kv: true });
        let txn = |operation| Operation::Txn(Txn { failure: vec![operation], ..Txn::default() });
        for (operation, expected) in [
            (txn(Operation::Put(put.clone())), "_oom"),
            (Operation::Put(put), "_oom"),
            (txn(delete.clone()), "_etcd"),
            (delete, "_etcd"),
        ] {
            let mut batch = Batch::default();
            etcd::command(&EtcdRequest::Keys(operation), true, &mut batch).expect("it is short");
            assert_eq!(names(&without_growth(&batch)), [(15, expected)]);
        }
    }

    #[test]
    fn keys_are_evicted_from_their_databases() {
        let other = Database::new(2).expect("it exists");
        let victims =
            [(Database::default(), Key::from("a")), (other, Key::from("a")), (other, Key::from("b"))];
        let mut store = Store::latest();
        for (database, name) in [(0, "a"), (0, "b"), (2, "a"), (2, "b"), (2, "c")] {
            let database = Database::new(database).expect("it exists");
            let put =
                |space: &mut Keyspace| space.put(Key::from(name), "1".into(), quorate_store::Expiry::Never);
            store.databases_mut().change(database, put);
        }
        let entry = crate::Update::encode(quorate_store::ClusterTime(1), None, &eviction(&victims.into()));
        crate::apply(&mut store, &crate::Update::decode(&entry).expect("it was just encoded"));
        assert_eq!(store.databases().stored().collect::<Vec<_>>(), [(1, 0), (0, 0), (1, 0)]);
        assert_eq!(store.databases().evicted(), 3);
    }
}
