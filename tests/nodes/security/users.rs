//! Passwords and permissions, with real processes.

use std::assert_matches;
use std::fs;
use std::process::{Command, Stdio};

use crate::client::{Client, Reply};
use crate::helpers::network::Network;
use crate::nodes::{Nodes, wait_until};

const PASSWORD: &str = "correct-horse";
const OTHER_PASSWORD: &str = "battery-staple";
const NEW_PASSWORD: &str = "seven-lamps";

/// A cluster whose default user has the first password.
fn protected(name: &str, size: u16) -> Nodes {
    let nodes = Nodes::new(name, size).with(&["--password-file", "password"]);
    fs::write(nodes.folder.join("password"), format!("{PASSWORD}\n")).expect("a file that this test created");
    nodes.with_long_timeouts().started()
}

fn administrator(nodes: &Nodes, id: u16) -> Client {
    let mut client = nodes.client(id);
    assert_eq!(client.run(&["AUTH", PASSWORD]), Reply::ok());
    client
}

/// A client of this user, as soon as the node knows it.
fn user(nodes: &Nodes, id: u16, name: &str) -> Client {
    let mut client = nodes.client(id);
    assert_eq!(client.run(&["AUTH", name, OTHER_PASSWORD]), Reply::ok());
    client
}

/// Runs a subcommand of the program in the folder of these nodes. Returns the exit code and the output.
fn program(nodes: &Nodes, words: &[&str], password: Option<&str>) -> (Option<i32>, String) {
    let mut command = Command::new(crate::nodes::program());
    output(command.args(words).current_dir(&nodes.folder), password)
}

/// Runs a command with this password. Returns the exit code and the output.
fn output(command: &mut Command, password: Option<&str>) -> (Option<i32>, String) {
    command.stdin(Stdio::null()).env_remove("QUORATE_PASSWORD");
    password.map(|password| command.env("QUORATE_PASSWORD", password));
    let output = command.output().expect("the binary starts");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

#[test]
fn the_first_password_holds_on_every_node_and_after_a_restart() {
    let mut nodes = protected("first-password", 3);
    for id in 1..=3 {
        let mut client = nodes.client(id);
        assert!(client.run(&["SET", "a", "1"]).is_error("NOAUTH"));
        assert!(client.run(&["INFO"]).is_error("NOAUTH"));
        assert!(client.run(&["AUTH", "wrong"]).is_error("WRONGPASS"));
        assert!(client.run(&["GET", "a"]).is_error("NOAUTH"));
        assert!(client.run(&["HELLO", "2", "AUTH", "default", "wrong"]).is_error("WRONGPASS"));
        assert_matches!(client.run(&["HELLO", "2", "AUTH", "default", PASSWORD]), Reply::Array(_));
        assert_eq!(client.run(&["SET", "a", "1"]), Reply::ok());
    }
    // It is only for a cluster without users.
    (1..=3).for_each(|id| nodes.kill(id));
    fs::write(nodes.folder.join("password"), OTHER_PASSWORD).expect("a file that this test created");
    (1..=3).for_each(|id| nodes.start(id, &[]));
    (1..=3).for_each(|id| nodes.await_ready(id));
    assert!(nodes.client(2).run(&["AUTH", OTHER_PASSWORD]).is_error("WRONGPASS"));
    assert_eq!(administrator(&nodes, 2).run(&["GET", "a"]), Reply::bulk("1"));
}

#[test]
fn open_connections_keep_their_permissions_when_the_first_password_is_set() {
    let nodes = Nodes::new("open-connections", 3).with_long_timeouts().started();
    let follower = nodes.followers()[0];
    let mut administrator = nodes.client(follower);
    let mut clients: Vec<Client> = (1..=3).map(|id| nodes.client(id)).collect();
    for client in &mut clients {
        assert_eq!(client.run(&["SET", "a", "1"]), Reply::ok());
    }
    let password = format!(">{PASSWORD}");
    assert_eq!(administrator.run(&["ACL", "SETUSER", "default", &password]), Reply::ok());
    assert_eq!(administrator.run(&["GET", "a"]), Reply::bulk("1"));
    for (id, client) in (1..=3).zip(&mut clients) {
        wait_until("the node has executed the change", || nodes.client(id).run(&["INFO"]).is_error("NOAUTH"));
        assert_eq!(client.run(&["GET", "a"]), Reply::bulk("1"), "node {id}");
        assert!(nodes.client(id).run(&["GET", "a"]).is_error("NOAUTH"), "node {id}");
    }
}

#[test]
fn a_lost_password_is_reset_on_a_follower() {
    let mut nodes = protected("lost-password", 3);
    let mut client = administrator(&nodes, 1);
    let password = format!(">{OTHER_PASSWORD}");
    let alice = ["ACL", "SETUSER", "alice", "on", &password, "~*", "+@all"];
    assert_eq!(client.run(&alice), Reply::ok());
    assert_eq!(client.run(&["ACL", "SETUSER", "default", "reset", ">lost"]), Reply::ok());
    let follows = |id: &u16| text_of(&user(&nodes, *id, "alice").run(&["ROLE"])).starts_with("slave");
    let follower = (1..=3).find(follows).expect("two of three nodes are followers");
    fs::write(nodes.folder.join("password"), NEW_PASSWORD).expect("a file that this test created");
    nodes.kill(follower);
    nodes.restart(follower);
    nodes.await_log(follower, "ignored the configured password of the user 'default'");
    assert!(nodes.client(follower).run(&["AUTH", NEW_PASSWORD]).is_error("WRONGPASS"));
    nodes.kill(follower);
    nodes.start(follower, &["--reset-password"]);
    nodes.await_log(follower, "the user 'default' now has the password in password-file");
    for id in 1..=3 {
        let mut client = nodes.client(id);
        assert!(client.run(&["AUTH", "lost"]).is_error("WRONGPASS"));
        assert_eq!(client.run(&["AUTH", NEW_PASSWORD]), Reply::ok());
        assert_eq!(client.run(&["SET", "a", "1"]), Reply::ok());
        assert_eq!(user(&nodes, id, "alice").run(&["GET", "a"]), Reply::bulk("1"));
    }
}

#[test]
fn a_revoked_permission_is_gone_on_every_node() {
    let nodes = protected("revoked", 3);
    let mut administrator = administrator(&nodes, 1);
    let password = format!(">{OTHER_PASSWORD}");
    let set = ["ACL", "SETUSER", "alice", "on", &password, "~a*", "+@all", "-@dangerous"];
    assert_eq!(administrator.run(&set), Reply::ok());
    let mut clients: Vec<Client> = (1..=3).map(|id| user(&nodes, id, "alice")).collect();
    for round in 0..20 {
        for client in &mut clients {
            assert_eq!(client.run(&["SET", "a", "1"]), Reply::ok());
            assert!(client.run(&["SET", "b", "1"]).is_error("NOPERM"));
            assert!(client.run(&["FLUSHALL"]).is_error("NOPERM"));
            assert!(client.run(&["RAFT.TRANSFER"]).is_error("NOPERM"));
        }
        assert_eq!(administrator.run(&["ACL", "SETUSER", "alice", "-set", "-get"]), Reply::ok());
        for client in &mut clients {
            assert!(client.run(&["SET", "a", "2"]).is_error("NOPERM"), "round {round}");
            assert!(client.run(&["GET", "a"]).is_error("NOPERM"), "round {round}");
            assert!(client.run(&["ONCE", &format!("t{round}"), "SET", "a", "2"]).is_error("NOPERM"));
            assert_eq!(client.run(&["MULTI"]), Reply::ok());
            let queued = client.run(&["SET", "a", "2"]);
            assert!(queued == Reply::Status("QUEUED".to_owned()) || queued.is_error("NOPERM"), "{queued:?}");
            assert!(client.run(&["EXEC"]).is_error("EXECABORT"), "round {round}");
        }
        assert_eq!(administrator.run(&["GET", "a"]), Reply::bulk("1"));
        assert_eq!(administrator.run(&["ACL", "SETUSER", "alice", "+set", "+get"]), Reply::ok());
    }
    assert_eq!(administrator.run(&["ACL", "DELUSER", "alice"]), Reply::Integer(1));
    // The same name and password, and another user.
    assert_eq!(administrator.run(&set), Reply::ok());
    for client in &mut clients {
        // Each node closes the connections of the deleted user when it has executed the command.
        while let Ok(reply) = client.send(b"GET a\r\n").and_then(|()| client.read_reply()) {
            assert!(reply.is_error("NOAUTH"), "{reply:?}");
        }
    }
}

#[test]
fn users_are_part_of_snapshots() {
    let mut nodes = Nodes::new("users-snapshot", 1).with(&["--snapshot-bytes", "64k"]).started();
    let mut client = nodes.client(1);
    let password = format!(">{OTHER_PASSWORD}");
    assert_eq!(client.run(&["ACL", "SETUSER", "alice", "on", &password, "~*", "+@all"]), Reply::ok());
    let value = "x".repeat(10_000);
    wait_until("there is a snapshot", || {
        assert_eq!(client.run(&["SET", "a", &value]), Reply::ok());
        !nodes.files(1, "snapshots", ".snapshot").is_empty()
    });
    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(user(&nodes, 1, "alice").run(&["STRLEN", "a"]), Reply::Integer(10_000));
}

/// All texts in a reply.
fn text_of(reply: &Reply) -> String {
    match reply {
        Reply::Status(text) | Reply::Error(text) => format!("{text} "),
        Reply::Bulk(bytes) => format!("{} ", String::from_utf8_lossy(bytes)),
        Reply::Array(replies) | Reply::Set(replies) | Reply::Map(replies) => {
            replies.iter().map(text_of).collect()
        }
        Reply::Integer(_) | Reply::Double(_) | Reply::Nil => String::new(),
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn passwords_are_nowhere_to_be_read() {
    let nodes = protected("secrets", 1);
    let mut client = administrator(&nodes, 1);
    // The slow log contains every command from now on.
    assert_eq!(client.run(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]), Reply::ok());
    let secret = format!(">{OTHER_PASSWORD}");
    assert_eq!(client.run(&["ACL", "SETUSER", "alice", "on", &secret]), Reply::ok());
    assert_eq!(client.run(&["ONCE", "token", "ACL", "SETUSER", "alice", &secret]), Reply::ok());
    let wrong = format!("<{PASSWORD}");
    let Reply::Error(error) = client.run(&["ACL", "SETUSER", "alice", &wrong]) else { panic!("an error") };
    assert!(nodes.client(1).run(&["AUTH", "alice", PASSWORD]).is_error("WRONGPASS"));
    let mut seen = error + &nodes.log(1);
    for words in
        [&["ACL", "LIST"][..], &["ACL", "LOG"], &["SLOWLOG", "GET"], &["INFO"], &["CONFIG", "GET", "*"]]
    {
        seen += &text_of(&client.run(words));
    }
    let check = ["serve", "--data", "d", "--check-config", "--password-file", "password"];
    seen += &program(&nodes, &check, Some(OTHER_PASSWORD)).1;
    assert!(seen.contains("reason auth"), "ACL LOG has the failure: {seen}");
    for password in [PASSWORD, OTHER_PASSWORD] {
        assert!(!seen.contains(password), "{seen}");
        for file in nodes.files(1, "log", "") {
            let bytes = fs::read(&file).expect("a file of the node");
            let is_there = bytes.windows(password.len()).any(|part| part == password.as_bytes());
            assert!(!is_there, "{} contains a password", file.display());
        }
    }
}

#[test]
fn the_programs_authenticate_with_a_file_or_a_variable() {
    let nodes = protected("programs", 1);
    let address = ["--connect", "unix:c1"];
    let run = |words: &[&str], password| program(&nodes, words, password);
    let cli = |more: &[&str], password| run(&[&["cli"], &address[..], more].concat(), password);
    let (code, text) = cli(&["get", "a"], None);
    assert!(code == Some(1) && text.contains("NOAUTH"), "{text}");
    assert_eq!(cli(&["--password-file", "password", "set", "a", "1"], None).0, Some(0));
    assert_eq!(cli(&["--user", "default", "get", "a"], Some(PASSWORD)), (Some(0), "1\n".to_owned()));
    let (code, text) = cli(&["get", "a"], Some("wrong"));
    assert!(code == Some(74) && text.contains("WRONGPASS") && !text.contains("\"wrong\""), "{text}");
    for (variable, password) in [(PASSWORD, None), ("wrong", Some(PASSWORD))] {
        let mut command = Command::new(crate::nodes::program());
        command
            .args(["cli", "-s", "c1", "get", "a"])
            .current_dir(&nodes.folder)
            .env("REDISCLI_AUTH", variable);
        assert_eq!(output(&mut command, password), (Some(0), "1\n".to_owned()));
    }
    let (code, text) = cli(&["--user", "alice", "get", "a"], None);
    assert!(code == Some(64) && text.contains("--password-file"), "{text}");
    let (code, text) = run(&["status", address[0], address[1]], None);
    assert!(code == Some(1) && text.contains("NOAUTH"), "{text}");
    let (code, text) = run(&["status", address[0], address[1]], Some(PASSWORD));
    assert!(code == Some(0) && text.contains("leader: node 1"), "{text}");
    let bench = ["bench", "unix:c1", "--requests", "100", "--clients", "2"];
    let (code, text) = run(&bench, None);
    assert!(text.contains("NOAUTH"), "{code:?} {text}");
    assert_eq!(run(&[&bench[..], &["--password-file", "password"]].concat(), None).0, Some(0));
    let (code, text) = run(&bench, Some("wrong"));
    assert!(code == Some(74) && text.contains("WRONGPASS"), "{text}");
}

#[test]
fn bad_password_files_are_refused() {
    let mut nodes = Nodes::new("password-file", 1);
    for (text, part) in [("", "is empty"), ("\n", "is empty"), ("a\nb\n", "more than one line")] {
        fs::write(nodes.folder.join("password"), text).expect("a file that this test created");
        let (code, said) = nodes.start_refused(1, &["--bootstrap", "--password-file", "password"]);
        assert!(code == Some(64) && said.contains(part), "{text:?}: {said}");
    }
    let (code, said) = nodes.start_refused(1, &["--password-file", "none"]);
    assert!(code == Some(74) && said.contains("cannot read none"), "{said}");
}

/// The address of this network that is not a loopback address counts as another machine.
#[test]
fn without_a_password_only_clients_of_the_same_machine_are_served() {
    let Some(network) = Network::new() else { return };
    let added = network.command("ip").args(["address", "add", "10.1.1.1/32", "dev", "lo"]).status();
    assert!(added.expect("ip is there").success());
    let listen = ["--client", "tcp:10.1.1.1:6379,tcp:127.0.0.1:6379"];
    let nodes = Nodes::new("protected-mode", 1).with(&listen).in_network(network.option()).started();
    let ask = |address: &str, words: &[&str], password: Option<&str>| {
        let mut command = network.command(&crate::nodes::program());
        output(command.args(["cli", "--connect", address]).args(words), password).1
    };
    let denied = ask("tcp:10.1.1.1:6379", &["ping"], None);
    assert!(denied.contains("DENIED this node accepts only connections over 127.0.0.1"), "{denied}");
    assert_eq!(ask("tcp:127.0.0.1:6379", &["ping"], None), "PONG\n");
    let password = format!(">{PASSWORD}");
    assert_eq!(nodes.client(1).run(&["ACL", "SETUSER", "default", &password]), Reply::ok());
    assert!(ask("tcp:10.1.1.1:6379", &["ping"], None).contains("NOAUTH"));
    assert_eq!(ask("tcp:10.1.1.1:6379", &["ping"], Some(PASSWORD)), "PONG\n");
}
