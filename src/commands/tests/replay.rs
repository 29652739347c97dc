//! Stores that execute the same log are equal. The logs consist of random commands.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

/// Commands for collections. `K` stands for a random key, and `N` for a random number.
const COLLECTION_LINES: &[&str] = &[
    "rpush K N a",
    "lpush K N",
    "lpop K",
    "lrem K 0 N",
    "linsert K BEFORE a N",
    "ltrim K 0 N",
    "rpoplpush K K",
    "hset K N v",
    "hdel K N",
    "hincrby K N 1",
    "hgetall K",
    "hpexpire K 20 FIELDS 2 N a",
    "hpersist K FIELDS 1 N",
    "sort K BY nosort STORE K",
    "bitfield K INCRBY u5 7 N",
    "sadd K N a",
    "srem K N",
    "spop K",
    "srandmember K",
    "sunionstore K K a",
    "zadd K N a 2 N",
    "zrem K a",
    "zpopmin K",
    "zrange K 0 N WITHSCORES",
    "del K",
];

/// A random command. There are few keys and small numbers, so that many commands change the same elements.
fn line() -> impl Strategy<Value = String> {
    let key = || prop::sample::select(vec!["a", "b", "c", "user:1", "a-key-that-needs-its-own-allocation"]);
    let number = || -3i64..40;
    let alone = "flushall|flushdb|randomkey|keys *|scan 0|dbsize|swapdb 0 1|swapdb 2 1|swapdb 3 0";
    let alone = prop::sample::select(alone.split('|').collect::<Vec<_>>());
    let on_key = "get|incr|del|persist|pttl|getdel|type|digest|decr|strlen";
    let on_key = prop::sample::select(on_key.split('|').collect::<Vec<_>>());
    let with_number = "set|append|getset|setnx|incrby|pexpire|incrbyfloat|delifeq";
    let with_number = prop::sample::select(with_number.split('|').collect::<Vec<_>>());
    let options = prop::sample::select(vec!["", " NX", " XX GET", " KEEPTTL", " IFEQ 1", " NX PX 5"]);
    prop_oneof![
        1 => alone.prop_map(String::from),
        6 => (on_key, key()).prop_map(|(name, key)| format!("{name} {key}")),
        6 => (with_number, key(), number()).prop_map(|(name, key, number)| format!("{name} {key} {number}")),
        4 => (key(), number(), options).prop_map(|(key, value, more)| format!("set {key} {value}{more}")),
        2 => (key(), 1i64..60).prop_map(|(key, span)| format!("set {key} v PX {span}")),
        1 => (key(), key()).prop_map(|(from, to)| format!("rename {from} {to}")),
        1 => (key(), key()).prop_map(|(from, to)| format!("mset {from} 1 {to} 2")),
        1 => (key(), 0..4).prop_map(|(key, database)| format!("move {key} {database}")),
        1 => (key(), 0..4).prop_map(|(key, database)| format!("copy {key} a DB {database}")),
        1 => (key(), 0i64..5).prop_map(|(key, offset)| format!("setrange {key} {offset} xyz")),
        6 => (key(), number(), 0..COLLECTION_LINES.len()).prop_map(|(key, number, line)| {
            let words = COLLECTION_LINES[line].split(' ').map(|word| match word {
                "K" => key.to_owned(),
                "N" => number.to_string(),
                word => word.to_owned(),
            });
            words.collect::<Vec<_>>().join(" ")
        }),
    ]
}

/// Most commands use the first database.
fn line_with_database() -> impl Strategy<Value = String> {
    let database = prop::sample::select(vec!["", "", "", "", "1> ", "3> "]);
    (database, line()).prop_map(|(database, line)| format!("{database}{line}"))
}

/// A random command or transaction.
fn batch() -> impl Strategy<Value = Batch> {
    let one = line_with_database()
        .prop_map(|line| parse(&line).expect("a command with the right number of arguments"));
    let several = vec(line_with_database(), 0..4).prop_map(|lines| {
        let mut batch = Batch::default();
        lines.iter().for_each(|line| batch.append(&parse(line).expect("a valid command")));
        transaction(&[(Key::from("a"), Revision(3)).into()], &batch).expect("it is short")
    });
    prop_oneof![8 => one, 1 => several, 1 => Just(Batch::one(&["_expire"]))]
}

/// The content of a log entry before it is encoded.
#[derive(Clone, Debug)]
pub(super) struct Logged {
    stamp: u64,
    once: Option<RequestId>,
    batch: Batch,
}

impl Logged {
    pub(super) fn apply(&self, store: &mut Store) -> Vec<Value> {
        apply_entry(store, &Update::encode(ClusterTime(self.stamp), self.once.as_ref(), &self.batch))
    }
}

/// The random entries of a log.
pub(super) fn log() -> impl Strategy<Value = Vec<Logged>> {
    let once = prop::option::of((0u64..3, 0u32..20));
    let entry = (0u64..30, once, vec(batch(), 0..3)).prop_map(|(stamp, once, batches)| {
        let name = |(client, token): (u64, u32)| RequestId {
            client: ClientId(client),
            token: Token(token.to_string().into()),
        };
        let mut batch = Batch::default();
        batches.iter().for_each(|other| batch.append(other));
        Logged { stamp, once: once.map(name), batch }
    });
    // The clocks of several leaders differ. So the timestamps grow on the whole, but not from each entry to
    // the next.
    vec(entry, 0..60).prop_map(|mut entries| {
        for (place, entry) in entries.iter_mut().enumerate() {
            entry.stamp += 5 * place as u64;
        }
        entries
    })
}

proptest! {
    #[test]
    fn stores_that_execute_the_same_log_are_always_equal(log in log()) {
        let mut stores = [Store::default(), Store::default()];
        for entry in log {
            let replies = entry.apply(&mut stores[0]);
            prop_assert_eq!(replies, entry.apply(&mut stores[1]));
            prop_assert_eq!(stores[0].digest(), stores[1].digest());
        }
        let [one, other] = stores;
        prop_assert_eq!(one, other);
    }

    #[test]
    fn replaying_the_start_of_a_log_restores_the_state_at_that_time(log in log(), cut in 0usize..60) {
        let cut = cut.min(log.len());
        let mut store = Store::default();
        log[..cut].iter().for_each(|entry| drop(entry.apply(&mut store)));
        let then = store.clone();
        log[cut..].iter().for_each(|entry| drop(entry.apply(&mut store)));
        let mut replayed = Store::default();
        log[..cut].iter().for_each(|entry| drop(entry.apply(&mut replayed)));
        prop_assert_eq!(replayed.digest(), then.digest());
        prop_assert_eq!(&replayed, &then);
        log[cut..].iter().for_each(|entry| drop(entry.apply(&mut replayed)));
        prop_assert_eq!(replayed.digest(), store.digest());
        prop_assert_eq!(replayed, store);
    }

    #[test]
    fn stores_that_differ_have_different_digests(one in log(), other in log()) {
        let [one, other] = [one, other].map(|log| {
            let mut store = Store::default();
            log.iter().for_each(|entry| drop(entry.apply(&mut store)));
            store
        });
        prop_assert_eq!(one == other, one.digest() == other.digest());
    }

    #[test]
    fn a_read_changes_nothing_and_has_the_same_reply_as_in_the_log(log in log(), line in line()) {
        let mut store = Store::default();
        log.iter().for_each(|entry| drop(entry.apply(&mut store)));
        let batch = parse(&line).expect("a command with the right number of arguments");
        if !batch.is_read_only() {
            return Ok(());
        }
        let reply = read(&store, &batch.commands().next().expect("one command"));
        let before = store.digest();
        let logged = apply_entry(&mut store, &Update::encode(ClusterTime(0), None, &batch));
        // Commands such as RANDOMKEY can choose another element each time.
        prop_assert!(logged == [reply] || line.contains("rand"));
        prop_assert_eq!(store.digest(), before);
    }

    #[test]
    fn writes_without_a_log_entry_have_the_same_replies_as_in_the_log(
        log in log(),
        lines in vec(line(), 1..4),
    ) {
        let mut store = Store::default();
        log.iter().for_each(|entry| drop(entry.apply(&mut store)));
        // Delete the expired keys: a log entry with the commands could do that, too.
        apply_entry(&mut store, &Update::encode(ClusterTime(0), None, &Batch::one(&["_expire"])));
        let mut batch = Batch::default();
        for line in lines {
            batch.append(&parse(&line).expect("a command with the right number of arguments"));
        }
        let replies = replies_without_change(&store, &batch);
        let before = store.clone();
        let logged = apply_entry(&mut store, &Update::encode(ClusterTime(0), None, &batch));
        prop_assert!(logged.starts_with(&replies), "{replies:?} {logged:?}");
        prop_assert!(replies.len() < batch.len() || store == before);
    }
}
