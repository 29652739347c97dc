//! Keyspace notifications: the setting, events in transactions, and expired keys. `tests/redis_difference`
//! compares the events of all commands with those of Redis.

use quorate_store::EventClasses;

use super::*;

/// A store whose node has subscribers.
fn shell(classes: &str) -> Shell {
    let mut shell = Shell::new();
    shell.store.set_recorded(true, false);
    shell.apply(&Batch::one(&["_config", "notify-keyspace-events", classes]));
    shell.published();
    shell
}

impl Shell {
    /// The messages since the last call, without `__key` and the number of the first database.
    pub(super) fn published(&mut self) -> String {
        let mut messages = Vec::new();
        self.store.take_messages(&mut messages);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).replace("__key", "").replace("@0__", "");
        let all = messages.iter().map(|it| format!("{}={}", text(&it.channel), text(&it.payload)));
        all.collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn events_are_published_in_two_channels() {
    let mut shell = shell("KEA");
    shell.execute("set a 1 EX 9");
    assert_eq!(shell.published(), "space:a=set event:set=a space:a=expire event:expire=a");
    shell.execute("3> sadd a 1");
    assert_eq!(shell.published(), "space@3__:a=sadd event@3__:sadd=a");
    shell.execute("get a");
    shell.execute("del b");
    assert_eq!(shell.published(), "");
}

#[test]
fn only_the_chosen_classes_are_published() {
    let mut shell = shell("El");
    shell.execute("set a 1");
    shell.execute("rpush l 1");
    assert_eq!(shell.published(), "event:rpush=l");
    shell.apply(&Batch::one(&["_config", "notify-keyspace-events", ""]));
    shell.execute("rpush l 1");
    assert_eq!(shell.published(), "");
}

#[test]
fn a_key_can_have_the_name_of_an_option() {
    let mut shell = shell("KA");
    for (fill, pop, name) in [
        ("rpush left 1 2", "lmpop 1 left RIGHT", "rpop"),
        ("rpush right 1 2", "blmpop 0 1 right left COUNT 1", "lpop"),
        ("zadd min 1 a 2 b", "zmpop 1 min MAX COUNT 1", "zpopmax"),
    ] {
        shell.execute(fill);
        shell.published();
        shell.execute(pop);
        assert!(shell.published().ends_with(&format!("={name}")), "{pop}");
    }
}

#[test]
fn a_transaction_publishes_events_and_messages_in_order() {
    let mut shell = shell("KA");
    let mut inner = Batch::one(&["set", "a", "1"]);
    inner.add(&["publish", "news", "x"]);
    inner.add(&["del", "a"]);
    shell.apply(&transaction(&[], &inner).expect("it is short"));
    assert_eq!(shell.published(), "space:a=set news=x space:a=del");
}

#[test]
fn keys_and_fields_expire_with_an_event() {
    let mut shell = shell("EA");
    for command in ["set a 1 PX 10", "set b 1 PX 10", "hset h f 1 g 1", "hpexpire h 10 FIELDS 1 f"] {
        shell.execute(command);
    }
    shell.published();
    shell.wait(10);
    // A key that is written before it is deleted has expired, too.
    shell.execute("set b 2");
    assert_eq!(shell.published(), "event:hexpired=h event:expired=b event:set=b");
    shell.apply(&Batch::one(&["_expire"]));
    assert_eq!(shell.published(), "event:expired=a");
}

#[test]
fn an_expired_destination_has_the_first_event() {
    for (command, events) in [
        ("rename a b", "expired=b new=b rename_from=a rename_to=b"),
        ("renamenx a b", "expired=b new=b rename_from=a rename_to=b"),
        ("move a 1", "expired=a new=a move_from=a move_to=a"),
        ("lmove a b LEFT RIGHT", "expired=b new=b rpush=b lpop=a del=a"),
        ("rpoplpush a b", "expired=b new=b lpush=b rpop=a del=a"),
        ("smove s b 1", "expired=b srem=s del=s new=b sadd=b"),
        ("msetnx c 1 b 1", "expired=b new=c set=c new=b set=b"),
    ] {
        let mut shell = shell("EAn");
        for fill in ["rpush a 1", "sadd s 1", "set b 1 PX 10", "1> set a 1 PX 10"] {
            shell.execute(fill);
        }
        shell.wait(10);
        shell.published();
        shell.execute(command);
        assert_eq!(shell.published().replace("event:", "").replace("event@1__:", ""), events, "{command}");
    }
}

#[test]
fn the_setting_is_part_of_the_state() {
    let mut shell = shell("KEx");
    assert_ne!(shell.store.digest(), Store::latest().digest());
    shell.store.begin_snapshot(100);
    let mut restorer = Restorer::new();
    while let Some(block) = shell.store.next_snapshot_block() {
        restorer.add_block(&block).expect("a valid block");
    }
    let restored = restorer.finish().expect("a complete snapshot");
    assert_eq!(Some(restored.events()), EventClasses::parse(b"KEx"));
    assert_eq!(restored, shell.store);
}

#[test]
fn events_follow_what_a_command_does_and_not_the_final_value() {
    for (fill, command, events) in [
        ("zadd k 1 m", "zadd k 3 m 1 m", "zadd=k"),
        ("zadd k 1 m", "zadd k 1 m", ""),
        ("zadd k 1 m", "zincrby k 0 m", ""),
        ("geoadd k 1 1 m", "geoadd k 2 2 m 1 1 m", "zadd=k"),
        ("setbit k 1 1", "setbit k 1 1", ""),
        ("setbit k 1 1", "setbit k 99 0", "setbit=k"),
        ("set k a", "bitfield k SET u8 0 97", ""),
        ("set k a", "bitfield k SET u8 0 1 SET u8 0 97", "setbit=k"),
        ("rpush k a", "lmove k k LEFT RIGHT", "rpush=k lpop=k"),
        ("rpush k a", "ltrim k 1 0", "ltrim=k del=k"),
        ("rpush k a", "lpop k 0", ""),
        ("set k a", "msetex 1 k b EX 9", "expire=k set=k"),
    ] {
        let mut shell = shell("EAn");
        shell.execute(fill);
        shell.published();
        shell.execute(command);
        assert_eq!(shell.published().replace("event:", ""), events, "{command}");
    }
}

/// Finds a new command that forgets its event. As in Redis, most changes of consumer groups have none.
#[test]
fn every_command_that_changes_a_key_has_events() {
    let (mut shell, mut prng) = (shell("EA"), quorate_base::prng::Prng::new(1));
    let mut commands = generator::store_commands(shell.store.version());
    commands.retain(|it| {
        it.flags.has(Flags::WRITE) && it.keys != Keys::None && !it.categories().has(Categories::STREAM)
    });
    let mut has_events = std::collections::BTreeMap::new();
    for _ in 0..5_000 {
        let command = prng.pick(&commands);
        let words = generator::request(command, &shell.store, &mut prng);
        let revision =
            |shell: &Shell| shell.store.databases().get(quorate_store::Database::default()).revision();
        let before = revision(&shell);
        shell.apply(&Batch::one(&words));
        let published = shell.published();
        // The store has the event `del` by itself.
        if revision(&shell) != before && !published.starts_with("event:del=") {
            *has_events.entry(command.name).or_insert(false) |= !published.is_empty();
        }
    }
    assert!(has_events.len() > 50, "{has_events:?}");
    has_events.retain(|_, has_events| !*has_events);
    assert!(has_events.is_empty(), "{has_events:?}");
}
