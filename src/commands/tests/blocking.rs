//! Commands that wait for an element, and the order in which clients are served.

use quorate_store::{BlockedId, BlockingEvent};

use super::*;

const NODE: u16 = 1;

impl Shell {
    /// Executes a command that may block, as request `number` of node 1. Returns the events of
    /// `apply_for_events`.
    fn send(&mut self, number: u64, command: &str) -> String {
        let id = BlockedId { node: NODE, request: number };
        self.apply_for_events(&blocking(id, &parse(command).expect("a valid command")))
    }

    /// Executes any other command. Returns the events of `apply_for_events`.
    fn run(&mut self, command: &str) -> String {
        self.apply_for_events(&parse(command).expect("a valid command"))
    }

    /// Executes commands as a transaction. Returns the events of `apply_for_events`.
    fn transact(&mut self, commands: &[&str]) -> String {
        let mut inner = Batch::default();
        commands.iter().for_each(|command| inner.append(&parse(command).expect("a valid command")));
        self.apply_for_events(&transaction(&[], &inner).expect("it is short"))
    }

    /// Applies a log entry. Returns its events for requests that may block: `1 waits`, `1: reply` or `1
    /// removed`, where 1 is the number of the request.
    fn apply_for_events(&mut self, batch: &Batch) -> String {
        let reply = self.apply(batch);
        let events = self.store.blocked_mut().take_events().into_iter().map(|(id, event)| {
            assert_eq!(id.node, NODE);
            match event {
                BlockingEvent::Executed => format!("{}: {}", id.request, format_reply(&reply)),
                BlockingEvent::Blocked => format!("{} waits", id.request),
                BlockingEvent::Served(value) => format!("{}: {}", id.request, format_reply(&value)),
                BlockingEvent::Removed(_) => format!("{} removed", id.request),
            }
        });
        events.collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn a_command_that_need_not_wait_uses_the_first_key_with_an_element() {
    Shell::check(&[
        ("blpop a b 0", "nil-array"),
        ("blmove a b LEFT RIGHT 0", "nil"),
        ("brpoplpush a b 0", "nil"),
        ("blmpop 0 1 a LEFT", "nil-array"),
        ("bzpopmin a 0", "nil-array"),
        ("rpush b 1 2 3 4 5", "5"),
        ("blpop a b 0", r#"["b" "1"]"#),
        ("brpop b a 0", r#"["b" "5"]"#),
        ("blmove b c RIGHT LEFT 0", r#""4""#),
        ("blmpop 0 2 a b RIGHT COUNT 9", r#"["b" ["3" "2"]]"#),
        ("zadd z 1 m 2 n 3 o", "3"),
        ("bzpopmin a z 0", r#"["z" "m" 1]"#),
        ("bzpopmax z 0", r#"["z" "o" 3]"#),
        ("bzmpop 0 1 z MIN COUNT 5", r#"["z" [["n" 2]]]"#),
        ("bzpopmin c 0", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("blpop a x", "-ERR timeout is not a float or out of range"),
        ("blpop a -1", "-ERR timeout is negative"),
        ("blpop a inf", "-ERR timeout is out of range"),
        ("blmove a b x LEFT x", "-ERR syntax error"),
        ("blmpop 0 0 a LEFT", "-ERR numkeys should be greater than 0"),
    ]);
}

#[test]
fn timeouts_are_rounded_up_to_milliseconds() {
    let span = |command: &str| {
        let batch = parse(command).expect("a valid command");
        let invocation = batch.commands().next().expect("one command");
        timeout(invocation.command, &invocation.arguments())
    };
    assert_eq!(span("blpop a 0.0001"), Ok(Some(quorate_base::time::Span::milliseconds(1))));
    assert_eq!(span("bzmpop 1.5 1 a MIN"), Ok(Some(quorate_base::time::Span::milliseconds(1_500))));
    assert_eq!(span("blpop a 0"), Ok(None));
    assert!(span("blpop a 1e300").is_err() && span("blpop a nan").is_err());
}

#[test]
fn clients_are_served_in_the_order_of_their_arrival() {
    let mut shell = Shell::new();
    assert_eq!(shell.send(1, "blpop a b 0"), "1 waits");
    assert_eq!(shell.send(2, "brpop b 0"), "2 waits");
    assert_eq!(shell.send(3, "blpop b a 0"), "3 waits");
    // One command serves several clients. The next element stays in the list, because no client waits any
    // more.
    assert_eq!(shell.run("rpush b x y z"), r#"1: ["b" "x"], 2: ["b" "z"], 3: ["b" "y"]"#);
    assert_eq!(shell.run("rpush b x"), "");
    assert_eq!(shell.send(4, "blpop a b 0"), r#"4: ["b" "x"]"#);
    shell.run_script(&[("exists a b", "0")]);
}

#[test]
fn after_a_transaction_clients_get_elements_in_the_order_in_which_keys_were_written() {
    let mut shell = Shell::with_version(ClusterVersion::V5);
    shell.send(1, "blpop a b 0");
    shell.send(2, "blpop a 0");
    assert_eq!(shell.transact(&["rpush b 1", "rpush a 2 3"]), r#"1: ["b" "1"], 2: ["a" "2"]"#);
    shell.send(3, "blpop c 0");
    assert_eq!(
        shell.transact(&["rpush c 1", "del c"]),
        "",
        "a client that waits gets no element that the transaction deletes"
    );
    assert_eq!(shell.transact(&["rpush c 1", "del c", "rpush c 2"]), r#"3: ["c" "2"]"#);
}

#[test]
fn a_moved_element_serves_the_next_client() {
    let mut shell = Shell::new();
    shell.send(1, "blpop c 0");
    shell.send(2, "blmove b c LEFT RIGHT 0");
    shell.send(3, "brpoplpush a b 0");
    assert_eq!(shell.run("rpush a x"), r#"3: "x", 2: "x", 1: ["c" "x"]"#);
    shell.send(4, "blmove a text LEFT LEFT 0");
    shell.send(5, "blpop a 0");
    shell.run("set text t");
    let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    assert_eq!(shell.run("rpush a y"), format!(r#"4: {wrong}, 5: ["a" "y"]"#), "the element is not lost");
}

#[test]
fn clients_only_get_elements_of_the_type_that_they_wait_for() {
    let mut shell = Shell::new();
    shell.send(1, "bzpopmin k 0");
    shell.send(2, "blpop k 0");
    shell.send(3, "bzmpop 0 1 k MAX COUNT 2");
    assert_eq!(shell.run("rpush k x"), r#"2: ["k" "x"]"#);
    assert_eq!(shell.run("set k x"), "");
    assert_eq!(shell.run("del k"), "");
    assert_eq!(shell.run("zadd k 1 m 2 n 3 o"), r#"1: ["k" "m" 1], 3: ["k" [["o" 3] ["n" 2]]]"#);
}

#[test]
fn every_command_that_creates_a_list_serves_the_clients_that_wait() {
    let mut shell = Shell::new();
    for (create, command) in [
        ("rpush s 1", "rename s k"),
        ("rpush s 1", "copy s k"),
        ("del s", "del s"),
        ("rpush s 1", "lmove s k LEFT LEFT"),
        ("rpush s 1", "sort s STORE k"),
        ("del s", "del s"),
        ("3> rpush k 1", "3> move k 0"),
        ("3> rpush k 1", "swapdb 0 3"),
    ] {
        shell.run(create);
        let expected = if command == "del s" { "" } else { r#"1: ["k" "1"]"# };
        shell.send(1, "blpop k 0");
        assert_eq!(shell.run(command), expected, "{command}");
        shell.apply_for_events(&unblocking(NODE, &[]));
    }
}

/// If each deletion of expired keys visited all keys for which clients wait, this test would take a minute.
#[test]
fn expired_keys_are_deleted_quickly_while_a_client_waits_for_many_keys() {
    let mut shell = Shell::new();
    let keys: String = (0..16_000).map(|number| format!(" k{number}")).collect();
    assert_eq!(shell.send(1, &format!("blpop{keys} 0")), "1 waits");
    for _ in 0..50_000 {
        shell.apply(&Batch::one(&["_expire"]));
    }
    assert_eq!(shell.run("rpush k7 x"), r#"1: ["k7" "x"]"#);
}

#[test]
fn a_removed_client_gets_nothing_and_others_keep_their_place() {
    let mut shell = Shell::new();
    (1..=4).for_each(|number| drop(shell.send(number, "blpop a 0")));
    assert_eq!(shell.apply_for_events(&unblocking(NODE, &[1, 3, 9])), "1 removed, 3 removed");
    assert_eq!(shell.run("rpush a x"), r#"2: ["a" "x"]"#);
    assert_eq!(shell.apply_for_events(&unblocking(NODE + 1, &[])), "", "no client of this node waits");
    assert_eq!(shell.apply_for_events(&unblocking(NODE, &[])), "4 removed");
    assert!(shell.store.blocked().is_empty());
}

#[test]
fn the_permission_is_checked_when_a_client_is_served() {
    let mut shell = Shell::new();
    shell.execute("acl setuser worker on nopass +@all ~*");
    let created = shell.store.users().get("worker").expect("it was created").created;
    let mut batch = Batch::default();
    batch.set_user(Some(quorate_store::UserId { name: "worker", created }));
    batch.add(&["blpop", "a", "0"]);
    assert_eq!(shell.apply_for_events(&blocking(BlockedId { node: NODE, request: 1 }, &batch)), "1 waits");
    shell.send(2, "blpop a 0");
    shell.execute("acl setuser worker resetkeys");
    let events = shell.run("rpush a x");
    assert!(events.starts_with("1: -NOPERM") && events.ends_with(r#"2: ["a" "x"]"#), "{events}");
}

#[test]
fn clients_that_wait_are_part_of_snapshots() {
    let mut shell = Shell::new();
    shell.run("rpush other x");
    (1..=3).for_each(|number| drop(shell.send(number, "5> blpop a 0")));
    shell.store.begin_snapshot(1_000);
    assert_eq!(shell.run("5> rpush a x"), r#"1: ["a" "x"]"#);
    let mut restorer = Restorer::new();
    while let Some(block) = shell.store.next_snapshot_block() {
        restorer.add_block(&block).expect("a valid block");
    }
    let mut restored = Shell { store: restorer.finish().expect("a complete snapshot"), clock: shell.clock };
    assert_eq!(restored.store.blocked().len(), 3);
    assert_eq!(restored.run("5> rpush a x"), r#"1: ["a" "x"]"#);
    assert_eq!(restored.store.digest(), shell.store.digest());
    assert!(restored.store == shell.store);
}

#[test]
fn an_entry_goes_to_all_readers_and_to_one_consumer_of_each_group() {
    let mut shell = Shell::new();
    shell.run("xgroup create s g $ MKSTREAM");
    shell.run("xgroup create s h $");
    assert_eq!(shell.send(1, "xread BLOCK 0 STREAMS s $"), "1 waits");
    assert_eq!(shell.send(2, "xreadgroup GROUP g one BLOCK 0 STREAMS s >"), "2 waits");
    assert_eq!(shell.send(3, "xreadgroup GROUP g two BLOCK 0 STREAMS s >"), "3 waits");
    assert_eq!(shell.send(4, "xread BLOCK 0 STREAMS s t $ $"), "4 waits");
    assert_eq!(shell.send(5, "xreadgroup GROUP h one BLOCK 0 STREAMS s >"), "5 waits");
    let served = |number: u64, id: &str| format!(r#"{number}: {{"s" [["{id}" ["f" "v"]]]}}"#);
    let first = [1, 2, 4, 5].map(|number| served(number, "1-0")).join(", ");
    assert_eq!(shell.run("xadd s 1-0 f v"), first);
    assert_eq!(shell.run("xadd s 2-0 f v"), served(3, "2-0"));
    assert_eq!(shell.send(6, "xreadgroup GROUP g one BLOCK 0 STREAMS s >"), "6 waits");
    assert_eq!(
        shell.run("del s"),
        "6: -NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option"
    );
}

/// How often a command looks for a key while this many clients wait. `waiting` returns the command of each.
fn lookups_with(clients: u64, waiting: impl Fn(u64) -> String, command: &str) -> u64 {
    let mut shell = Shell::with_scripts();
    (0..clients).for_each(|group| drop(shell.run(&format!("xgroup create s g{group} $ MKSTREAM"))));
    (0..clients).for_each(|number| drop(shell.send(number, &waiting(number))));
    assert_eq!(shell.store.blocked().len() as u64, clients);
    // The groups of the clients are not part of a snapshot.
    shell.store = super::snapshots::restore(&super::snapshots::snapshot(&mut shell.store, 1 << 16))
        .expect("it was just written");
    let lookups = |shell: &Shell| {
        let (found, missed) = shell.store.databases().get(quorate_store::Database::default()).lookups();
        found + missed
    };
    let before = lookups(&shell);
    match command.contains("BLOCK") || command.starts_with("blpop") {
        true => shell.send(clients, command),
        false => shell.run(command),
    };
    lookups(&shell) - before
}

#[test]
fn the_work_of_a_command_does_not_depend_on_the_clients_that_it_does_not_serve() {
    let one_group = |number| format!("xreadgroup GROUP g0 c{number} BLOCK 0 STREAMS s >");
    let own_groups = |number| format!("xreadgroup GROUP g{number} c BLOCK 0 STREAMS s >");
    let list = |_| "blpop l 0".to_owned();
    let cases: [(&dyn Fn(u64) -> String, &str); 7] = [
        (&one_group, "xadd s * a 1"),
        (&one_group, "xack s g0 1-1"),
        (&own_groups, "xack s g0 1-1"),
        (&own_groups, "xreadgroup GROUP g0 other BLOCK 0 STREAMS s >"),
        (&list, "blpop l 0"),
        (&list, "lpop l"),
        (&list, "rpush l 1"),
    ];
    for (waiting, command) in cases {
        assert_eq!(lookups_with(10, waiting, command), lookups_with(100, waiting, command), "{command}");
    }
}

#[test]
fn a_node_keeps_one_reply_for_all_its_readers_and_none_for_those_of_others() {
    use super::fullness::request;
    for adds in [format!("xadd s * f {}", "x".repeat(9_000)), ["xadd s * f v"; 30].join("; ")] {
        let mut shell = Shell::new();
        shell.store.blocked_mut().keep_replies_of(1);
        for number in 0..12_u16 {
            shell.execute(&format!("xgroup create s {number} 0 mkstream"));
            let of_group = format!("xreadgroup group {number} c block 0 streams s >");
            let read = request(if number < 6 { "xread block 0 streams s $" } else { &of_group });
            shell.apply(&crate::blocking(BlockedId { node: number % 3, request: number.into() }, &read));
        }
        shell.apply(&request(&adds));
        let (events, expected) = (shell.store.blocked_mut().take_events(), shell.read("xread streams s 0"));
        assert_eq!(events.len(), 12);
        for (id, event) in &events {
            match event {
                BlockingEvent::Served(Value::Shared(reply)) => {
                    assert!(id.node == 1 && **reply == expected && std::sync::Arc::strong_count(reply) == 4);
                }
                _ => assert!(id.node != 1 && *event == BlockingEvent::Served(Value::Nil)),
            }
        }
    }
}
