//! Keyspace notifications: the setting, events in transactions, and expired keys.
//! `tests/commands/redis_difference` compares the events of all commands with those of Redis.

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

#[test]
fn a_replaced_value_has_events_but_a_changed_one_has_none() {
    for (command, events) in [
        ("set s 2", "overwritten=s set=s"),
        ("set l 2", "overwritten=l type_changed=l set=l"),
        ("set new 2", "set=new"),
        ("sort l STORE s", "overwritten=s type_changed=s sortstore=s"),
        ("rename s l", "rename_from=s rename_to=l overwritten=l type_changed=l"),
        ("copy plain expiring REPLACE", "copy_to=expiring overwritten=expiring"),
        ("incrbyfloat s 1", "incrbyfloat=s"),
        ("expire s 9", "expire=s"),
    ] {
        let mut shell = shell("EAoc");
        for fill in ["set s 1", "rpush l 1", "hset plain f 1", "hsetex expiring EX 9 FIELDS 1 f 1"] {
            shell.execute(fill);
        }
        shell.published();
        shell.execute(command);
        assert_eq!(shell.published().replace("event:", ""), events, "{command}");
    }
}

#[test]
fn fields_are_published_in_four_channels() {
    let mut shell = shell("hSTIV");
    shell.execute("hset k a 1 bc 2");
    let messages = "space:k=hset|1:a,2:bc event:hset=1:k|1:a,2:bc spaceitem:k\na=hset spaceitem:k\nbc=hset \
                    spaceevent:hset|k=1:a,2:bc";
    assert_eq!(shell.published().replace("__subkey", ""), messages);
    shell.execute("hset k\nl a 1");
    assert!(!shell.published().contains("item"), "that channel would be ambiguous");
}

#[test]
fn events_name_the_fields_that_have_changed() {
    for (command, events) in [
        ("hdel k a x a b", "hdel|1:a,1:b"),
        ("hgetdel k FIELDS 2 x b", "hdel|1:b"),
        ("hsetnx k a 2", ""),
        ("hincrby k x 2", "hincrby|1:x"),
        ("hexpire k 9 NX FIELDS 3 a b x", "hexpire|1:a"),
        ("hexpire k 0 FIELDS 2 x a", "hdel|1:a"),
        ("hpersist k FIELDS 2 a b", "hpersist|1:b"),
        ("hsetex k EX 9 FIELDS 1 x 1", "hset|1:x hexpire|1:x"),
    ] {
        let mut shell = shell("AS");
        ["hset k a 1 b 1 c 1", "hpexpire k 10 FIELDS 2 b c"]
            .iter()
            .for_each(|fill| drop(shell.execute(fill)));
        shell.published();
        shell.execute(command);
        assert_eq!(shell.published().replace("__subkeyspace:k=", ""), events, "{command}");
    }
    let mut shell = shell("AS");
    ["hset some a 1", "hsetex some PX 9 FIELDS 2 b 1 c 1", "hsetex all PX 10 FIELDS 2 a 1 b 1"]
        .iter()
        .for_each(|fill| drop(shell.execute(fill)));
    shell.published();
    shell.wait(10);
    shell.apply(&Batch::one(&["_expire"]));
    assert_eq!(shell.published().replace("__subkeyspace:", ""), "some=hexpired|1:b,1:c all=hexpired|1:a,1:b");
}

#[test]
fn messages_for_each_field_of_a_long_key_are_bounded() {
    let mut shell = shell("hI");
    let fields: String = (0..2_000).map(|number| format!(" {number} v")).collect();
    shell.run_script(&[(&format!("hset {}{fields}", "k".repeat(60_000)), "2000")]);
    assert!(shell.store.take_message_gap() && shell.published().is_empty());
    shell.execute("hset k a 1");
    assert!(!shell.store.take_message_gap() && !shell.published().is_empty());
}

#[test]
fn later_settings_need_version_7_and_get_the_errors_of_earlier_releases() {
    for (name, value, error) in [
        ("notify-keyspace-events", "Eo", "-ERR Invalid event class character. Use 'Ag$lshzxeKEtdn'."),
        ("stream-node-max-entries", "5", "-ERR unknown setting of the cluster"),
    ] {
        let batch = Batch::one(&["_config", name, value]);
        assert_eq!(batch.version(), ClusterVersion::V7);
        assert_eq!(format_reply(&Shell::with_version(ClusterVersion::V6).apply(&batch)), error);
    }
    assert_eq!(Batch::one(&["_config", "notify-keyspace-events", "AnKE"]).version(), ClusterVersion::V4);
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
