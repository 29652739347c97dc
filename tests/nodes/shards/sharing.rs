//! What shards have in common: users, functions, settings and messages. Also the rest of cluster mode.

use std::collections::BTreeSet;
use std::fs;

use crate::client::{Client, Reply, command};
use crate::http_client::Connection;
use crate::nodes::{Nodes, wait_until};
use crate::shard_set::{ShardSet, id, state_at};

fn run(client: &mut Client, line: &str) -> Reply {
    client.run(&line.split(' ').collect::<Vec<_>>())
}

/// A reply on one line.
fn text(reply: &Reply) -> String {
    match reply {
        Reply::Array(elements) => elements.iter().map(text).collect::<Vec<_>>().join(" "),
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Integer(number) => number.to_string(),
        Reply::Error(error) => error.clone(),
        other => format!("{other:?}"),
    }
}

fn next(client: &mut Client) -> String {
    text(&client.read_reply().expect("a message"))
}

fn await_reply(client: &mut Client, line: &str, expected: &str) {
    wait_until(&format!("{line} returns {expected}"), || text(&run(client, line)) == expected);
}

fn code(library: &str, function: &str) -> String {
    format!("#!lua name={library}\nredis.register_function('{function}', function() return '{library}' end)")
}

fn load(client: &mut Client, library: &str, function: &str) {
    assert_eq!(client.run(&["FUNCTION", "LOAD", &code(library, function)]), Reply::bulk(library));
}

fn subscriber(mut client: Client, line: &str) -> Client {
    assert!(text(&run(&mut client, line)).contains("subscribe "));
    client
}

#[test]
fn a_new_shard_gets_users_functions_settings_and_scripts_and_loses_its_own() {
    let [first, new] = [(); 2].map(|()| Nodes::new("sharing-join", 1).for_shard().started());
    let (mut one, mut other) = (first.client(first.leader()), new.client(new.leader()));
    for (client, name) in [(&mut one, "ours"), (&mut other, "own")] {
        wait_until("functions can be stored", || run(client, "FUNCTION FLUSH") == Reply::ok());
        load(client, name, "f");
        assert_eq!(run(client, &format!("ACL SETUSER {name} on >word ~* +@all")), Reply::ok());
    }
    (0..70).for_each(|number| assert_eq!(run(&mut one, &format!("ACL SETUSER user{number}")), Reply::ok()));
    assert_eq!(run(&mut one, "CONFIG SET maxmemory 1gb"), Reply::ok());
    assert_eq!(run(&mut other, "CONFIG SET notify-keyspace-events KA"), Reply::ok());
    let set = ShardSet::of(vec![first, new]);
    let script = text(&one.run(&["SCRIPT", "LOAD", "return 7"]));
    assert_eq!(run(&mut one, "AUTH ours word"), Reply::ok());
    assert_eq!(run(&mut one, "ONCE token INCR counter"), Reply::Integer(1));
    set.move_slots(0, 1, "0-16383");
    for line in ["ACL LIST", "FCALL f 0", "CONFIG GET maxmemory notify-keyspace-events"] {
        assert_eq!(run(&mut other, line), run(&mut one, line), "{line}");
    }
    assert_eq!(text(&run(&mut other, "FCALL f 0")), "ours");
    assert_eq!(run(&mut other, &format!("EVALSHA {script} 0")), Reply::Integer(7));
    assert_eq!(run(&mut other, "AUTH ours word"), Reply::ok());
    assert_eq!(run(&mut other, "ONCE token INCR counter"), Reply::Integer(1));
    for line in ["MULTI", "ACL SETUSER default >secret", "ACL DELUSER ours", "EXEC"] {
        assert!(!run(&mut other, line).is_error(""), "{line}");
    }
    assert!(one.is_closed(), "its user was deleted");
    wait_until("the password is needed", || run(&mut set.0[0].client(1), "DBSIZE").is_error("NOAUTH"));
}

#[test]
fn a_shard_that_was_down_catches_up_from_a_third_one() {
    let mut set = ShardSet::started("sharing-down", 3, 1);
    assert_eq!(run(&mut set.client(0), "ACL SETUSER old"), Reply::ok());
    await_reply(&mut set.client(2), "ACL USERS", "default old");
    set.0[2].kill(1);
    let (mut first, mut listener) = (set.client(0), subscriber(set.client(1), "SUBSCRIBE c"));
    for line in
        ["PUBLISH c hello", "MULTI", "ACL DELUSER old", "ACL SETUSER new", "CONFIG SET maxmemory 12345678"]
    {
        assert!(!run(&mut first, line).is_error(""), "{line}");
    }
    assert!(!first.run(&["FUNCTION", "LOAD", &code("a", "f")]).is_error(""));
    assert!(run(&mut first, "EXEC").is_error("UNCERTAIN"));
    assert_eq!(next(&mut listener), "message c hello");
    await_reply(&mut set.client(1), "FCALL f 0", "a");
    set.0[0].kill(1);
    set.0[2].restart(1);
    let mut third = set.client(2);
    await_reply(&mut third, "ACL USERS", "default new");
    await_reply(&mut third, "FCALL f 0", "a");
    await_reply(&mut third, "CONFIG GET maxmemory", "maxmemory 12345678");
}

#[test]
fn shards_that_cannot_agree_report_that_and_then_send_nothing() {
    // Changes have one order, so the conflict needs two clusters that have begun the same set on their own.
    let set = ShardSet((0..2).map(|_| Nodes::new("sharing-conflict", 1).for_shard().started()).collect());
    for (at, library) in ["a", "b"].into_iter().enumerate() {
        wait_until("it is a shard", || {
            run(&mut set.client(at), &format!("SHARD.ENABLE {} 7", id(at))) == Reply::ok()
        });
        load(&mut set.client(at), library, "f");
    }
    wait_until("it has its claim", || set.state(0).directory.address(0, false).is_some());
    let state = quorate_base::codec::encode(&set.state(0));
    assert_eq!(set.client(1).run(&[b"SHARD.JOIN", id(1).to_string().as_bytes(), &state]), Reply::ok());
    wait_until("both report it", || {
        (0..2).all(|at| set.state(at).problem.contains("function with the same name"))
    });
    wait_until("the logs stop growing", || {
        let commits = || [0, 1].map(|at| set.0[at].info(1, "commit"));
        let before = commits();
        std::thread::sleep(std::time::Duration::from_millis(600));
        before == commits()
    });
    assert_eq!(run(&mut set.client(1), "FUNCTION DELETE b"), Reply::ok());
    await_reply(&mut set.client(1), "FCALL f 0", "a");
    wait_until("the problem has ended", || (0..2).all(|at| set.state(at).problem.is_empty()));
}

#[test]
fn a_cluster_with_another_secret_gets_nothing() {
    let start = |secret: &str| {
        let nodes = Nodes::new("sharing-secret", 1).for_shard().with(&["--peer-secret-file", "secret"]);
        fs::write(nodes.folder.join("secret"), secret).expect("a file that this test created");
        nodes.started()
    };
    let (set, stranger) =
        (ShardSet::of(vec![start("the secret of the shards")]), start("another secret of nodes"));
    assert_eq!(run(&mut set.client(0), "ACL SETUSER ours"), Reply::ok());
    let (mut client, state) =
        (stranger.client(stranger.leader()), quorate_base::codec::encode(&set.state(0)));
    wait_until("it has joined", || {
        client.run(&[b"SHARD.JOIN", id(1).to_string().as_bytes(), &state]) == Reply::ok()
    });
    wait_until("it reports why", || {
        state_at(&stranger, 1).is_some_and(|it| it.problem.contains("another secret"))
    });
    assert_eq!(text(&run(&mut client, "ACL USERS")), "default");
    assert!(client.run_once(&["ACL", "SETUSER", "theirs"]).is_error("TRYAGAIN"));
    assert_eq!(set.state(0).directory.shards().count(), 1);
}

#[test]
fn messages_reach_other_shards_once_and_in_order_although_both_leaders_fail() {
    let mut set = ShardSet::started("sharing-messages", 2, 3);
    let [mut publisher, listener] = [0, 1].map(|at| set.0[at].client(set.0[at].followers()[0]));
    let mut listener = subscriber(listener, "PSUBSCRIBE *");
    for line in [
        "CONFIG SET notify-keyspace-events KEA",
        "SET key 1",
        "SPUBLISH c own",
        "MULTI",
        "PUBLISH c 0",
        "EXEC",
    ] {
        assert!(!run(&mut publisher, line).is_error(""), "{line}");
    }
    for number in 1..300 {
        if number % 100 == 0 {
            let nodes = &mut set.0[number / 100 % 2];
            nodes.kill(nodes.leader());
        }
        let line = format!("ONCE token{number} PUBLISH c {number}");
        wait_until("it is published", || run(&mut publisher, &line) == Reply::Integer(0));
    }
    (0..300).for_each(|number| assert_eq!(next(&mut listener), format!("pmessage * c {number}")));
}

#[test]
fn clients_get_the_replies_of_redis_cluster() {
    let start =
        || Nodes::new("sharing-replies", 1).for_shard().with(&["--etcd", "tcp:127.0.0.1:0"]).started();
    let set = ShardSet::of(vec![start(), start()]);
    let mut client = set.client(0);
    // The slots of a, b and c are 15495, 3300 and 7365.
    let mut listener = subscriber(set.client(0), "SSUBSCRIBE b");
    listener.send(&command(&["SSUBSCRIBE", "a"])).expect("the node reads");
    assert_eq!(next(&mut listener), "ssubscribe a 2");
    let mut invalidations = set.client(0);
    let tracking = format!("CLIENT TRACKING ON REDIRECT {}", text(&run(&mut invalidations, "CLIENT ID")));
    let mut invalidations = subscriber(invalidations, "SUBSCRIBE __redis__:invalidate");
    for line in [&tracking, "SET a 1", "GET a", "SPUBLISH a last", "SENTINEL MASTERS"] {
        assert!(!run(&mut client, line).is_error(""), "{line}");
    }
    let epoch =
        |at| text(&run(&mut set.client(at), "CLUSTER INFO")).split("my_epoch").nth(1).map(String::from);
    let epochs = [0, 1].map(epoch);
    set.move_slots(0, 1, "8192-16383");
    assert!((0..2).all(|at| epoch(at) != epochs[at]), "scans must notice the move");
    assert_eq!([next(&mut listener), next(&mut listener)], ["smessage a last", "sunsubscribe a 1"]);
    assert_eq!(next(&mut invalidations), "message __redis__:invalidate nil");
    for line in ["SELECT 0", "READONLY", "READWRITE", "ASKING"] {
        assert_eq!(run(&mut client, line), Reply::ok(), "{line}");
    }
    for (lines, expected) in [
        ("HELLO", "mode cluster"),
        ("SELECT 1", "ERR SELECT is not allowed in cluster mode"),
        ("MULTI|SELECT 1|EXEC", "ERR SELECT is not allowed in cluster mode"),
        ("SSUBSCRIBE a", "MOVED 15495 "),
        ("SSUBSCRIBE b c", "CROSSSLOT "),
        ("WATCH a", "MOVED 15495 "),
        ("WATCH b c", "CROSSSLOT "),
        ("MULTI|SET a 1|EXEC", "MOVED 15495 "),
        ("MULTI|SET b 1|SET c 1|EXEC", "CROSSSLOT "),
        ("SENTINEL MASTERS", "several shards"),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME quorate", "several shards"),
        ("CLUSTERSCAN 0-{b}-0 SLOT 1", "mismatch"),
    ] {
        let replies: Vec<String> = lines.split('|').map(|line| text(&run(&mut client, line))).collect();
        assert!(replies[replies.len() - 1].contains(expected), "{lines}: {replies:?}");
    }
    assert_eq!([0, 1].map(|at| text(&run(&mut set.client(at), "CLUSTER COUNTKEYSINSLOT 15495"))), ["0", "1"]);
    let log = set.0[0].log(1);
    let port = log.split("the etcd API at tcp:127.0.0.1:").nth(1).expect("the log names the port");
    let port = port.split(|it: char| !it.is_ascii_digit()).next().and_then(|port| port.parse().ok());
    let (status, body) = Connection::open(port.expect("a number"), false).exchange("/v3/kv/range", "", b"{}");
    assert!(status == 412 && String::from_utf8_lossy(&body).contains("without shards"));
}

#[test]
fn clusterscan_returns_every_key_while_slots_move() {
    let set = ShardSet::started("sharing-scan", 2, 1);
    let (mut router, names) = (set.router(), (0..200).map(|number| format!("key:{number}")));
    names.clone().for_each(|name| assert_eq!(router.run(&["SET", &name, "1"]), Reply::ok()));
    let (mut cursor, mut found) = ("0".to_owned(), BTreeSet::new());
    for call in 0.. {
        match call {
            3 => set.move_slots(0, 1, "0-4000,9000-12000"),
            6 => set.move_slots(0, 1, "4001-6000"),
            _ => {}
        }
        let reply = text(&router.run(&["CLUSTERSCAN", &cursor, "COUNT", "15"]));
        let mut words = reply.split_whitespace().map(str::to_owned);
        cursor = words.next().expect("a cursor");
        found.extend(words);
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(found, names.collect());
}
