//! The order of changes of users, functions and settings in several shards, and access to a new shard.

use std::thread;

use crate::client::{Client, Reply, command};
use crate::nodes::{Nodes, wait_until};
use crate::shard_set::{ShardSet, id, state_at};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn run(client: &mut Client, line: &str) -> Reply {
    client.run_once(&words(line))
}

#[track_caller]
fn change(client: &mut Client, line: &str) {
    let reply = run(client, line);
    assert!(!reply.is_error(""), "{line}: {reply:?}");
}

/// Shards with the user `u`, who has the password `p0`.
fn shards(name: &str, sizes: &[u16]) -> ShardSet {
    let start = |size: &u16| Nodes::new(name, *size).for_shard().with_election_timeout(1_000).started();
    let set = ShardSet::of(sizes.iter().map(start).collect());
    for at in 0..sizes.len() {
        assert_eq!(set.client(at).run(&words("ACL SETUSER u on >p0")), Reply::ok());
    }
    set
}

/// The line of `u` in ACL LIST.
fn rules(client: &mut Client) -> String {
    let Reply::Array(users) = client.run(&["ACL", "LIST"]) else { panic!("a list") };
    let Some(Reply::Bulk(line)) = users.last() else { panic!("{users:?}") };
    String::from_utf8_lossy(line).into_owned()
}

#[test]
fn a_change_holds_in_all_shards_after_its_reply() {
    let set = shards("users-reply", &[3, 1]);
    let mut clients = [set.0[0].client(set.0[0].followers()[0]), set.client(1)];
    for round in 0..12 {
        clients.reverse();
        let [one, other] = &mut clients;
        let rotation = format!("ACL SETUSER u <p{round} >p{}", round + 1);
        match round % 3 {
            0 => change(one, &rotation),
            1 => change(one, &format!("ONCE token{round} {rotation}")),
            _ => ["MULTI", &rotation, "EXEC"].into_iter().for_each(|line| change(one, line)),
        }
        change(other, "ACL SETUSER u -flushall");
        change(one, "ACL SETUSER gone on nopass");
        assert_eq!(run(other, "ACL DELUSER gone"), Reply::Integer(1));
        assert!(run(one, "AUTH gone any").is_error("WRONGPASS"));
        let code = format!("#!lua name=l\nredis.register_function('f', function() return {round} end)");
        assert_eq!(one.run_once(&["FUNCTION", "LOAD", "REPLACE", &code]), Reply::bulk("l"));
        assert_eq!(run(other, "FCALL f 0"), Reply::Integer(round));
        change(one, &format!("CONFIG SET maxmemory {}", 100_000_000 + round));
        assert_eq!(set.0[1].info(1, "maxmemory"), (100_000_000 + round).to_string());
        assert!(clients.iter_mut().all(|it| run(it, &format!("AUTH u p{round}")).is_error("WRONGPASS")));
    }
}

#[test]
fn concurrent_changes_of_a_user_all_take_effect() {
    let set = shards("users-concurrent", &[1, 3, 1]);
    let clients = set.0.iter().flat_map(|nodes| (1..=nodes.size).map(|node| nodes.client(node)));
    thread::scope(|scope| {
        for (at, mut client) in clients.enumerate() {
            scope.spawn(move || {
                (0..8).for_each(|it| change(&mut client, &format!("ACL SETUSER u ~{at}:{it}")));
            });
        }
    });
    (0..3).for_each(|at| assert_eq!(rules(&mut set.client(at)).matches('~').count(), 40));
}

#[test]
fn a_change_can_be_sent_to_all_masters() {
    let set = shards("users-masters", &[1, 1, 1]);
    let mut clients = [0, 1, 2].map(|at| set.client(at));
    for client in &mut clients {
        change(client, "ACL SETUSER u <p0 >p1 ~a allkeys");
        change(client, "ACL SETUSER u (+get ~b)");
        wait_until("all have it", || (0..3).all(|at| rules(&mut set.client(at)) == rules(client)));
    }
    clients.iter_mut().for_each(|it| it.send(&command(&words("ACL SETUSER u <p1 >p2"))).unwrap());
    clients.iter_mut().for_each(|it| assert_eq!(it.read_reply().unwrap(), Reply::ok()));
    assert_eq!(['#', '('].map(|sign| rules(&mut clients[0]).matches(sign).count()), [1, 1]);
    assert!(run(&mut clients[1], "ACL SETUSER u <mistyped").is_error("ERR"));
    let mut unused = [0, 1, 2].map(|at| set.client(at));
    unused.iter_mut().for_each(|client| change(client, "PING"));
    unused.iter_mut().for_each(|client| change(client, "CONFIG SET requirepass secret"));
    assert!(set.0.iter().all(|nodes| run(&mut nodes.client(1), "DBSIZE").is_error("NOAUTH")));
}

#[test]
fn a_shard_that_has_missed_a_change_cannot_undo_it() {
    let mut set = shards("users-missed", &[1, 1]);
    set.0[1].kill(1);
    let reply = run(&mut set.client(0), "ACL SETUSER u <p0 >p1");
    assert!(reply.is_error("UNCERTAIN") && format!("{reply:?}").contains("00000002"), "{reply:?}");
    assert!(run(&mut set.client(0), "AUTH u p0").is_error("WRONGPASS"));
    set.0[0].kill(1);
    set.0[1].restart(1);
    assert!(run(&mut set.client(1), "ACL SETUSER u -flushall").is_error("TRYAGAIN"));
    set.0[0].restart(1);
    assert_eq!(set.client(1).run(&words("ACL SETUSER u -flushall")), Reply::ok());
    assert!((0..2).all(|at| run(&mut set.client(at), "AUTH u p0").is_error("WRONGPASS")));
}

fn load(client: &mut Client, name: &str, result: u8) -> Reply {
    let code =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return {result} end)");
    client.run_once(&["FUNCTION", "LOAD", "REPLACE", &code])
}

/// What an application sends whenever it starts.
#[track_caller]
fn start_application(client: &mut Client) {
    assert_eq!(run(client, "CONFIG SET notify-keyspace-events Ex"), Reply::ok());
    assert_eq!(load(client, "l", 1), Reply::bulk("l"));
}

#[test]
fn a_change_that_changes_nothing_works_while_a_shard_is_down() {
    let mut set = shards("users-unchanged", &[3, 1]);
    start_application(&mut set.client(1));
    set.0[1].kill(1);
    let client = &mut set.0[0].client(set.0[0].followers()[0]);
    start_application(client);
    assert_eq!(run(client, "ACL DELUSER nobody"), Reply::Integer(0));
    let Reply::Bulk(dump) = run(client, "FUNCTION DUMP") else { panic!("a payload") };
    assert_eq!(client.run(&[&b"FUNCTION"[..], b"RESTORE", &dump, b"REPLACE"]), Reply::ok());
    for line in ["ONCE t ACL SETUSER u reset on >p0", "CONFIG SET maxmemory-policy noeviction", "MULTI"] {
        assert_eq!(run(client, line), Reply::ok(), "{line}");
    }
    ["ACL SETUSER u on", "FCALL l 0"].into_iter().for_each(|line| change(client, line));
    assert_eq!(run(client, "EXEC"), Reply::Array(vec![Reply::ok(), Reply::Integer(1)]));

    // The other shard still accepts the password, so a repetition must not confirm the change.
    for _ in 0..2 {
        assert!(run(client, "ACL SETUSER u resetpass").is_error("UNCERTAIN"));
    }
    assert!(load(client, "other", 1).is_error("UNCERTAIN"));
    start_application(client);
}

#[test]
fn a_change_that_changes_nothing_needs_no_majority_and_undoes_nothing() {
    let mut set = shards("users-minority", &[1, 1]);
    start_application(&mut set.client(0));
    set.0[1].kill(1);
    assert!(load(&mut set.client(0), "l", 2).is_error("UNCERTAIN"));
    set.0[0].kill(1);
    set.0[1].restart(1);
    set.0[1].leader();
    start_application(&mut set.client(1));
    assert!(run(&mut set.client(1), "ACL DELUSER unknown-here").is_error("TRYAGAIN"));
    set.0[0].restart(1);
    wait_until("the change arrives", || run(&mut set.client(1), "FCALL l 0") == Reply::Integer(2));
}

#[test]
fn items_from_before_the_first_split_can_be_set_again_while_a_shard_is_down() {
    let nodes = [(); 2].map(|()| Nodes::new("users-early", 1).for_shard().started());
    let mut client = nodes[0].client(nodes[0].leader());
    wait_until("it can become a shard", || run(&mut client, "SHARD.STATE") == Reply::Nil);
    start_application(&mut client);
    let mut set = ShardSet::of(nodes.into());
    set.0[1].kill(1);
    start_application(&mut client);
}

#[test]
fn a_connection_to_a_new_shard_keeps_only_the_access_that_the_set_gives() {
    let [mut first, new] = [(); 2].map(|()| Nodes::new("users-join", 1).for_shard().started());
    for (nodes, password) in [(&first, "ours"), (&new, "theirs")] {
        let mut client = nodes.client(nodes.leader());
        wait_until("it can become a shard", || run(&mut client, "SHARD.STATE") == Reply::Nil);
        change(&mut client, &format!("ACL SETUSER admin on >{password} >common +@all &*"));
    }
    change(&mut first.client(1), &format!("SHARD.ENABLE {} 7", id(0)));
    let state = || state_at(&first, 1).unwrap();
    wait_until("it has its claim", || state().directory.address(0, false).is_some());
    let state = quorate_base::codec::encode(&state());
    change(&mut first.client(1), "ACL SETUSER default >secret");
    first.kill(1);
    let lines =
        ["SUBSCRIBE c", "AUTH admin common", "AUTH admin theirs", "ACL SETUSER own", "PING", "DBSIZE"];
    let [mut listener, mut trusted, strangers @ ..] = lines.map(|line| {
        let mut client = new.client(1);
        change(&mut client, line);
        client
    });
    assert_eq!(trusted.run(&[b"SHARD.JOIN", id(1).to_string().as_bytes(), &state]), Reply::ok());
    let early = run(&mut new.client(1), "PUBLISH c early");
    first.restart(1);
    assert_eq!(trusted.run(&words("ACL SETUSER joined")), Reply::ok());
    for mut stranger in strangers {
        let reply = stranger.request(&words("ACL SETUSER intruder on nopass +@all"));
        assert!(reply.iter().all(|reply| reply.is_error("NOAUTH")), "{reply:?}");
    }
    assert!(listener.is_closed() && early.is_error("TRYAGAIN"));
}

#[test]
fn a_new_shard_refuses_publish_until_all_shards_know_it() {
    let mut set = shards("users-unknown", &[1, 1]);
    let new = Nodes::new("users-unknown", 1).for_shard().started();
    let mut client = new.client(new.leader());
    wait_until("it can become a shard", || run(&mut client, "SHARD.STATE") == Reply::Nil);
    set.0[0].kill(1);
    let state = quorate_base::codec::encode(&set.state(1));
    assert_eq!(client.run(&[b"SHARD.JOIN", id(2).to_string().as_bytes(), &state]), Reply::ok());
    wait_until("it has the users", || run(&mut new.client(1), "AUTH u p0") == Reply::ok());
    wait_until("it has given up on the first shard", || !state_at(&new, 1).unwrap().unreachable.is_empty());
    assert!(run(&mut client, "PUBLISH c early").is_error("TRYAGAIN"));
    set.0[0].restart(1);
    wait_until("it has joined", || run(&mut client, "PUBLISH c late") == Reply::Integer(0));
}
