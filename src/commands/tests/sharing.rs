//! Users, functions, settings and messages of several shards.

use std::assert_matches;

use quorate_base::codec;
use quorate_base::limits::{RELAY_BYTES_MAX, RELAY_MILLISECONDS_MAX, TOMBSTONES_BYTES_MAX, USERS_BYTES_MAX};
use quorate_base::prng::Prng;
use quorate_store::shards::{
    Exchange, Item, ItemName, Items, Operation, RelayPosition, SetId, ShardId, SlotSet,
};

use super::*;

fn operate(shell: &mut Shell, operation: &Operation) -> Value {
    shell.apply(&shard_operation(operation).expect("it is small"))
}

fn join(shell: &mut Shell, id: u32, first: &Shell) {
    shell.store.join_shards(ShardId(id), first.store.shard().expect("it is one")).expect("it is empty");
}

/// Shards that have the same items.
fn shards<const COUNT: usize>() -> [Shell; COUNT] {
    let mut shells = [(); COUNT].map(|()| Shell::new());
    let (first, others) = shells.split_first_mut().expect("there is one");
    first.store.enable_shards(ShardId(0), SetId(1)).expect("it is new");
    for (id, other) in (1..).zip(others) {
        join(other, id, first);
        send(requests(first), other);
        operate(other, &Operation::Share(Exchange::Complete));
    }
    shells
}

/// All items of a shard.
fn requests(shell: &Shell) -> Vec<Items> {
    let mut names = shell.store.versions().iter().map(|(name, _)| name.clone());
    std::iter::from_fn(|| Some(shell.store.items(&mut names)).filter(|items| !items.0.is_empty())).collect()
}

/// Returns the refusals.
fn send(requests: Vec<Items>, to: &mut Shell) -> Vec<Value> {
    let replies = requests.into_iter().map(|items| operate(to, &Operation::Share(Exchange::Put(items))));
    replies.filter(|reply| *reply != Value::Okay).collect()
}

fn load(shell: &mut Shell, library: &str, function: &str, result: u64) -> Value {
    let code = format!(
        "#!lua name={library}\nredis.register_function('{function}', function() return {result} end)"
    );
    shell.apply(&Batch::one(&["function|load", "replace", &code]))
}

/// Everything that the shards must have in common.
fn content(shell: &Shell) -> String {
    let store = &shell.store;
    let users: Vec<_> = store.users().iter().collect();
    format!("{:?}", (users, store.scripts().libraries(), store.databases().settings(), store.versions()))
}

fn restored(store: &mut Store) -> Store {
    let mut restorer = Restorer::new();
    store.begin_snapshot(1_000);
    std::iter::from_fn(|| store.next_snapshot_block()).for_each(|it| restorer.add_block(&it).expect("valid"));
    restorer.finish().expect("the digest is the same")
}

#[test]
fn changes_merge_in_any_order() {
    for seed in 0..10 {
        let (mut prng, mut shells, mut history) = (Prng::new(seed), shards::<3>(), Vec::new());
        for step in 0..60 {
            let (shell, name) = (&mut shells[prng.place(3)], format!("n{}", prng.below(3)));
            shell.wait(prng.below(3));
            match prng.below(7) {
                0 => drop(shell.execute(&format!("acl setuser {name} on ~k{step} db=0,2 (+get) (db=1)"))),
                1 => drop(shell.execute(&format!("acl deluser {name}"))),
                2 => assert_eq!(load(shell, &name, &name, step), Value::bytes(name.as_bytes())),
                3 => drop(shell.execute(&format!("function delete {name}"))),
                4 => drop(shell.apply(&Batch::one(&["_config", "maxmemory", &step.to_string()]))),
                _ if history.is_empty() => {}
                _ => assert_eq!(send(Vec::clone(&history[prng.place(history.len())]), shell), []),
            }
            history.push(requests(shell));
        }
        for shell in &mut shells {
            let mut rest = history.clone();
            while !rest.is_empty() {
                assert_eq!(send(rest.swap_remove(prng.place(rest.len())), shell), []);
            }
            assert!(restored(&mut shell.store) == shell.store);
        }
        assert!(shells[0].store.versions().iter().count() > 5);
        assert!(shells.iter().all(|shell| content(shell) == content(&shells[0])), "{seed}");
    }
}

#[test]
fn a_new_shard_gets_slots_only_after_the_items_of_the_set_have_replaced_its_own() {
    let ([mut first], mut new) = (shards(), Shell::new());
    first.execute("acl setuser ours on");
    new.wait(1_000_000);
    new.execute("acl setuser own on");
    new.apply(&Batch::one(&["_config", "maxmemory", "1"]));
    load(&mut new, "own", "own", 1);
    join(&mut new, 1, &first);
    assert!(format_reply(&new.execute("acl setuser late")).contains("TRYAGAIN"));
    let directory = first.store.shard().expect("it is one").directory.clone();
    let begin = Operation::Begin(ShardId(0), 1, SlotSet::all(), directory);
    assert!(requests(&new).is_empty() && restored(&mut new.store).versions().is_joining);
    send(requests(&first), &mut new);
    assert_eq!(operate(&mut new, &begin), Value::Nil);
    operate(&mut new, &Operation::Share(Exchange::Complete));
    new.apply(&first_password(&hash_password(b"own")));
    assert_eq!((content(&new), operate(&mut new, &begin)), (content(&first), Value::Okay));
}

#[test]
fn a_command_for_all_shards_succeeds_although_its_change_has_arrived() {
    let [mut one, mut other] = shards();
    let code = "#!lua name=l\nredis.register_function('f', function() end)";
    let mut on_both = |batch: &Batch| {
        let reply = one.apply(batch);
        send(requests(&one), &mut other);
        assert_eq!(other.apply(batch), reply);
        (!matches!(reply, Value::Error(_))).then(|| one.execute("function dump"))
    };
    let Some(Value::Bytes(dump)) = on_both(&Batch::one(&["function|load", code])) else { panic!("loaded") };
    assert!(on_both(&Batch::one(&["function|load", &format!("{code} ")])).is_none());
    assert!(on_both(&Batch::one(&["function|delete", "l"])).is_some());
    assert!(on_both(&Batch::one(&["function|delete", "unknown"])).is_none());
    assert!(on_both(&Batch::one(&[&b"function|restore"[..], &dump])).is_some());
    assert!(on_both(&Batch::one(&["function|flush"])).is_some());
}

#[test]
fn an_item_that_does_not_fit_is_refused_alone() {
    let [mut one, mut other] = shards();
    let patterns: Vec<String> =
        (0..600).map(|it| format!("~{it}{}", "x".repeat(USERS_BYTES_MAX / 1_100))).collect();
    for (shell, name) in [(&mut one, "a"), (&mut other, "b")] {
        assert_eq!(shell.execute(&format!("acl setuser {name} {}", patterns.join(" "))), Value::Okay);
        load(shell, name, "same", 1);
    }
    one.execute("acl setuser small");
    let refusals = [
        "cannot store the user 'a': all users together would be too large",
        "cannot store the library 'a': the library 'b' has a function with the same name",
    ];
    assert_eq!(send(requests(&one), &mut other), refusals.map(|text| Value::Text(text.into())));
    assert!(
        other.store.users().get("small").is_some() && other.store.scripts().library_of("same") == Some("b")
    );
    other.execute("acl deluser b");
    load(&mut other, "b", "different", 1);
    assert_eq!(send(requests(&one), &mut other), []);
    send(requests(&other), &mut one);
    // The libraries swap their functions.
    for (library, function) in [("a", "third"), ("b", "same"), ("a", "different")] {
        load(&mut one, library, function, 2);
    }
    assert_eq!(send(requests(&one), &mut other), []);
    assert!(content(&one) == content(&other));
}

fn confirm_all(shell: &mut Shell) {
    let confirmation = Item::confirmation(ShardId(1), shell.store.versions().digest());
    assert_eq!(send(vec![Items(vec![confirmation])], shell), []);
}

#[test]
fn a_shard_that_was_down_brings_back_no_deleted_user() {
    let [mut up, mut down] = shards();
    up.run_script(&[("acl setuser gone on", "OK"), ("acl setuser next on", "OK")]);
    send(requests(&up), &mut down);
    confirm_all(&mut up);
    up.execute("acl deluser gone");
    // These tombstones leave 52 bytes, which that of `gone` needs.
    for (number, bytes) in [TOMBSTONES_BYTES_MAX / 2, TOMBSTONES_BYTES_MAX / 2 - 52].into_iter().enumerate() {
        load(&mut up, &number.to_string().repeat(bytes - 48), "f", 1);
        assert_eq!(up.execute("function flush"), Value::Okay);
    }
    load(&mut up, "next", "f", 1);
    let without_users = UserDeclaration::of_users("").expect("it is valid").batch();
    for deletion in [Batch::one(&["acl|deluser", "next"]), Batch::one(&["function|flush"]), without_users] {
        assert!(format_reply(&up.apply(&deletion)).contains("TRYAGAIN"), "{deletion:?}");
    }
    assert_eq!(up.execute("acl setuser next off (+get)"), Value::Okay);
    send(requests(&down), &mut up);
    send(requests(&up), &mut down);
    assert!([&up, &down].iter().all(|shell| shell.store.users().get("gone").is_none()));
    confirm_all(&mut up);
    assert_eq!(up.execute("acl deluser next"), Value::Integer(1));
    send(requests(&down), &mut up);
    assert_eq!(up.execute("function flush"), Value::Okay);
}

#[test]
fn only_the_latest_deletions_are_remembered() {
    let [mut shell] = shards();
    let name = |number: u64| format!("{number}{}", "x".repeat(TOMBSTONES_BYTES_MAX / 4));
    for number in 0..6 {
        load(&mut shell, &name(number), "f", 1);
        assert_eq!(shell.execute("function flush"), Value::Okay);
        confirm_all(&mut shell);
    }
    let is_known = |number| shell.store.versions().get(&ItemName::Library(name(number).into())).is_some();
    assert_eq!([0, 1, 2, 3, 4, 5].map(is_known), [false, false, false, true, true, true]);
}

#[test]
fn each_published_message_reaches_another_shard_once() {
    let [mut receiver, mut sender] = shards();
    receiver.store.set_recorded(true, false);
    sender.apply(&Batch::one(&["_config", "notify-keyspace-events", "KEA", "script-steps-max", "1000000"]));
    sender.store.set_recorded(true, false);
    let waiting = |it: &Shell| it.store.messages_after(RelayPosition::default(), ClusterTime(it.clock));
    sender.execute("publish c 1");
    let early = waiting(&sender);
    sender.apply(&Batch::one(&["eval", "redis.call('publish', 'c', 'undone') while true do end", "0"]));
    sender.apply(&Batch::one(&["eval", "redis.call('publish', 'c', '2')", "0"]));
    let all = waiting(&sender);
    let replies = [&early, &all, &early, &all].map(|messages| {
        let reply = operate(&mut receiver, &Operation::Publish(ShardId(1), messages.clone()));
        receiver.store.take_messages(&mut Vec::new());
        reply
    });
    let Value::Bytes(position) = &replies[3] else { panic!("{replies:?}") };
    assert!(!sender.store.has_messages_after(codec::decode(position).unwrap(), ClusterTime(sender.clock)));
    receiver.store = restored(&mut receiver.store);
    receiver.store.set_recorded(true, false);
    sender.execute("publish c 3");
    operate(&mut receiver, &Operation::Publish(ShardId(1), waiting(&sender)));
    let mut messages = Vec::new();
    receiver.store.take_messages(&mut messages);
    assert_eq!((all.len(), messages.iter().map(|it| &*it.payload).collect()), (2, vec![&b"3"[..]]));
    assert!(waiting(&receiver).is_empty(), "messages of other shards are not sent on");
    assert!(restored(&mut sender.store) == sender.store);
    sender.wait(RELAY_MILLISECONDS_MAX + 1);
    assert!(waiting(&sender).is_empty());
    for bytes in [1, RELAY_BYTES_MAX, 2] {
        sender.apply(&Batch::one(&[&b"publish"[..], b"c", &vec![0; bytes]]));
    }
    assert_matches!(&waiting(&sender)[..], [large] if large.size() > RELAY_BYTES_MAX);
}

#[test]
fn only_confirmed_items_can_be_set_again_without_the_other_shards() {
    let [mut own, mut other] = shards();
    let [early, late] = ["early", "late"].map(|name| Batch::one(&["acl|setuser", name, "on"]));
    let is_spared = |store: &Store, batch| crate::ItemScope::without_changes(store, batch, None).is_some();
    let confirm = |shell: &mut Shell, digest| {
        assert_eq!(send(vec![Items(vec![Item::confirmation(ShardId(1), digest)])], shell), []);
    };
    other.apply(&early);
    let outdated = own.store.versions().digest();
    own.apply(&late);
    confirm(&mut own, outdated);
    assert!(!is_spared(&own.store, &late));
    let digest = own.store.versions().digest();
    confirm(&mut own, digest);
    assert!(is_spared(&restored(&mut own.store), &late) && !is_spared(&own.store, &early));
    send(requests(&other), &mut own);
    assert!(!is_spared(&own.store, &early), "it has a low counter, but has arrived after the confirmation");

    own.apply(&Batch::one(&["acl|setuser", "default", "-acl"]));
    let digest = own.store.versions().digest();
    confirm(&mut own, digest);
    assert!(!is_spared(&own.store, &late), "the user may not send it");
}
