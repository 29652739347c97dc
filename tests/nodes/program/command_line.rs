//! Output and exit codes of the program.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use quorate_test_support::folder;

use folder::Folder;

use crate::nodes::{Nodes, free_port};

const PROGRAM: &str = env!("CARGO_BIN_EXE_quorate");

/// The program without `QUORATE_` variables.
fn program(words: &[&str]) -> Command {
    let mut command = Command::new(PROGRAM);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("QUORATE_") {
            command.env_remove(name);
        }
    }
    command.args(words).stdin(Stdio::null());
    command
}

fn run(words: &[&str]) -> Output {
    program(words).output().expect("the program can be started")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("the output is text")
}

/// Starts a cluster of one node. Also returns its address for clients.
fn start(options: &[&str]) -> (Nodes, String) {
    let nodes = Nodes::new("command-line", 1).with_manual_membership().with(options).started();
    let address = nodes.socket(1).display().to_string();
    (nodes, address)
}

/// The exit code after SIGTERM.
fn stop(nodes: &mut Nodes) -> Option<i32> {
    nodes.signal(1, "TERM");
    nodes.wait_for_exit(1).0
}

#[test]
fn invalid_arguments_cause_one_line_and_exit_code_64() {
    for (words, part) in [
        (&["nonsense"][..], "there is no command \"nonsense\""),
        (&["stauts"], "there is no command \"stauts\"; did you mean status?"),
        (&["cli", "--conect", "x", "ping"], "there is no option --conect; did you mean --connect?"),
        (&["bench", "--client", "5"], "there is no option --client; did you mean --clients?"),
        (&["demo", "--node", "5"], "there is no option --node; did you mean --nodes?"),
        (&["status", "--connect", "http://127.0.0.1:1"], "for the Redis protocol, not for http://"),
        (&["import", "--from", "redis://:geheim@127.0.0.1:1"], "\"redis://...@127.0.0.1:1\""),
        (&["cli", "-u", "redis://me:geheim"], "the port and the database in -u must be numbers"),
        (&["member"], "expected list, add, promote, remove, keep or replace"),
        (&["member", "lst"], "lst"),
        (&["member", "add", "4"], "ADDRESS is missing"),
        (&["member", "replace", "3", "3", "nowhere"], "invalid address \"nowhere\""),
        (&[], "no command given"),
        (&["help", "nonsense"], "there is no command \"nonsense\""),
        (&["serve"], "data is not set"),
        (&["serve", "--data", "d", "--id", "65535"], "id is \"65535\", must be 0 to 65534"),
        (&["serve", "--data", "d", "--join", "--bootstrap"], "exclude each other"),
        (&["serve", "--data", "/nowhere/at/all"], "use --bootstrap to create a cluster"),
        (&["status", "--connect", "tls:127.0.0.1:1"], "required for tls:127.0.0.1:1"),
        (&["cli", "--connect", "tls:127.0.0.1:1", "ping"], "--tls-ca is not set"),
    ] {
        let output = run(words);
        assert_eq!(output.status.code(), Some(64), "{words:?}");
        assert!(output.stdout.is_empty(), "{words:?}");
        let printed = text(&output.stderr);
        assert!(printed.starts_with("quorate: ") && printed.contains(part), "{words:?}: {printed}");
        assert_eq!(printed.lines().count(), 1, "{words:?}: {printed}");
    }
}

#[test]
fn an_unknown_log_level_is_rejected_with_the_valid_ones() {
    for level in ["warning", "quorate=debug"] {
        // If the level was accepted, the node would fail later, because this directory cannot be created.
        let mut command = program(&["serve", "--data", "/dev/null/data", "--bootstrap"]);
        let output = command.env("QUORATE_LOG", level).output().expect("the program can be started");
        let error = text(&output.stderr);
        assert_eq!(output.status.code(), Some(64), "{error}");
        assert!(error.contains(&format!("QUORATE_LOG is {level:?}")), "{error}");
        assert!(error.contains("error, warn, info, debug, off"), "{error}");
    }
}

#[test]
fn help_and_settings_go_to_stdout() {
    for words in [&["help"][..], &["help", "serve"], &["serve", "--help"], &["--version"]] {
        let output = run(words);
        assert_eq!(output.status.code(), Some(0), "{words:?}");
        assert!(text(&output.stdout).starts_with("quorate"), "{words:?}");
    }
    let shown = program(&["serve", "--check-config"]).env("QUORATE_DATA", "/d").output().expect("it starts");
    assert_eq!(shown.status.code(), Some(0));
    assert!(text(&shown.stdout).contains("# variable QUORATE_DATA\n"));
    assert!(text(&shown.stdout).contains("client = [\"tcp:127.0.0.1:6379\"]"));
}

/// Starts a node, stops it when it is ready, and returns its log.
fn log_of_start(words: &[&str]) -> String {
    let mut command = program(&[&["serve"], words].concat());
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it can be started");
    let mut line = String::new();
    BufReader::new(child.stdout.take().expect("a pipe")).read_line(&mut line).expect("a line");
    let pid = child.id().to_string();
    assert!(Command::new("kill").args(["-TERM", &pid]).status().expect("kill can be started").success());
    let output = child.wait_with_output().expect("it ends");
    let log = text(&output.stderr);
    assert!(line.starts_with("ready: ") && output.status.success(), "{line}{log}");
    log
}

#[test]
fn check_config_reads_the_files_in_the_settings() {
    let folder = Folder::new("check");
    let secret = folder.path("secret");
    let check = |option: &str| {
        let output = run(&["serve", "--data", "/d", "--bootstrap", option, &secret, "--check-config"]);
        assert!(text(&output.stdout).contains(&format!("{} = \"{secret}\"", &option[2..])), "it prints them");
        (output.status.code(), text(&output.stderr))
    };
    for option in ["--peer-secret-file", "--password-file"] {
        let (code, error) = check(option);
        assert!(code == Some(0) && error.contains(&format!("{secret} does not exist")), "{error}");
    }
    fs::write(&secret, "0123456789abcdef \n").expect("a file can be written");
    for option in ["--peer-secret-file", "--password-file"] {
        let (code, warning) = check(option);
        assert!(code == Some(0) && warning.contains("begins or ends with a space"), "{warning}");
    }
    for (bytes, expected) in [
        (&b"0123456789abcdef\r\n"[..], None),
        (b"0123456789abcdef\n  \n", None),
        (b"\xef\xbb\xbf0123456789abcdef\n", Some("begins with a byte order mark")),
        (b"\xff\xfe0\x001\x002\x003\x004\x005\x006\x007\x00\r\x00\n\x00", Some("UTF-16")),
        (b"", Some("is empty")),
    ] {
        fs::write(&secret, bytes).expect("a file can be written");
        for option in ["--peer-secret-file", "--password-file"] {
            let (code, error) = check(option);
            assert_eq!(code, Some(if expected.is_some() { 64 } else { 0 }), "{bytes:?}: {error}");
            assert!(error.contains(expected.unwrap_or_default()), "{bytes:?}: {error}");
        }
    }
}

#[test]
fn a_node_that_exists_already_starts_with_a_warning_instead_of_an_error() {
    let folder = Folder::new("existing");
    let (data, secret, peer) = (folder.path("data"), folder.path("secret"), folder.path("p"));
    let sockets = ["--client", &folder.path("c"), "--election-timeout", "100ms"];
    let local = [&["--data", &data, "--peer", &peer], &sockets[..]].concat();
    fs::write(&secret, "0123456789abcdef \n").expect("a file can be written");
    assert!(!log_of_start(&[&local[..], &["--bootstrap"]].concat()).contains(" WARN "));
    let with_space = log_of_start(&[&local[..], &["--peer-secret-file", &secret]].concat());
    assert!(with_space.contains("ends with a space"), "{with_space}");
    let remote = log_of_start(&[&["--data", &data, "--peer", "tcp:0.0.0.0:0"], &sockets[..]].concat());
    assert!(
        remote.contains("THE CLUSTER IS NOT PROTECTED") && remote.contains("--peer-secret-file"),
        "{remote}"
    );
}

#[test]
fn a_node_warns_if_it_announces_an_address_that_other_machines_cannot_use() {
    let folder = Folder::new("announce");
    let (data, peer) = (folder.path("data"), folder.path("p"));
    let words =
        ["--data", &data, "--peer", &peer, "--peers", "1=tcp:127.0.0.1:1", "--id", "1", "--bootstrap"];
    let log = |client: &[&str]| log_of_start(&[&words[..], &["--election-timeout", "100"], client].concat());
    let warning = "are then told to use 127.0.0.1: set client-announce";
    let found = log(&["--client", "tcp:0.0.0.0:0"]);
    assert!(found.contains(warning) && found.contains("clients on other machines are rejected"), "{found}");
    let found =
        log(&["--client", "tcp:0.0.0.0:0", "--client-announce", "db:6379", "--etcd", "tcp:0.0.0.0:0"]);
    assert!(!found.contains(warning), "{found}");
    let found = log(&["--client", "tcp:127.0.0.1:0"]);
    assert!(!found.contains(" WARN "), "{found}");
}

#[test]
fn a_password_file_is_accepted_with_what_an_editor_adds() {
    let folder = Folder::new("password-ends");
    let password = folder.path("password");
    fs::write(&password, "secret").expect("a file can be written");
    let (_nodes, address) = start(&["--password-file", &password]);
    for text_of_file in ["\u{feff}secret\r\n", "secret \n"] {
        fs::write(&password, text_of_file).expect("a file can be written");
        let access = ["--connect", &address, "--password-file", &password];
        let reply = run(&[&["cli"], &access[..], &["ping"]].concat());
        assert_eq!(text(&reply.stdout), "PONG\n", "{text_of_file:?}: {}", text(&reply.stderr));
        let status = run(&[&["status"], &access[..]].concat());
        assert_eq!(status.status.code(), Some(0), "{text_of_file:?}: {}", text(&status.stdout));
    }
}

#[test]
fn nodes_accept_clients_over_ipv4_and_ipv6() {
    if TcpListener::bind("[::1]:0").is_err() {
        return println!("skipped: this machine has no IPv6");
    }
    for hosts in [&["localhost"][..], &["0.0.0.0", "[::]"], &["[::]", "0.0.0.0"], &["[::]"]] {
        let port = free_port();
        let addresses: Vec<String> = hosts.iter().map(|host| format!("--client=tcp:{host}:{port}")).collect();
        let options: Vec<&str> = addresses.iter().map(String::as_str).collect();
        let _nodes = start(&options);
        for host in ["127.0.0.1", "[::1]"] {
            let reply = run(&["cli", "--connect", &format!("tcp:{host}:{port}"), "ping"]);
            assert_eq!(text(&reply.stdout), "PONG\n", "{hosts:?}, {host}: {}", text(&reply.stderr));
        }
    }
}

#[test]
fn damaged_data_causes_exit_code_65_and_an_unusable_directory_74() {
    let folder = Folder::new("damage");
    fs::create_dir_all(folder.path("data/log")).expect("a folder can be made");
    fs::write(folder.path("data/log/0000000000000001.wal"), "").expect("a file can be written");
    fs::write(folder.path("data/identity"), "not a number").expect("a file can be written");
    let places = ["--client", &folder.path("c"), "--peer", &folder.path("p")];
    let serve = |data: &str| run(&[&["serve", "--data", data, "--bootstrap"], &places[..]].concat());
    assert_eq!(serve(&folder.path("data")).status.code(), Some(65));
    fs::write(folder.path("file"), "").expect("a file can be written");
    assert_eq!(serve(&folder.path("file/data")).status.code(), Some(74));
}

#[test]
fn sigterm_causes_exit_code_0_and_removes_the_sockets() {
    let (mut nodes, client) = start(&[]);
    let mut stream = UnixStream::connect(&client).expect("a node listens");
    stream.set_read_timeout(Some(Duration::from_secs(5))).expect("a socket has timeouts");
    stream.write_all(b"SET a 1\r\n").expect("a node reads");
    let mut answer = [0; 5];
    stream.read_exact(&mut answer).expect("a node answers");
    assert_eq!(&answer, b"+OK\r\n");
    assert_eq!(stop(&mut nodes), Some(0));
    assert!(!PathBuf::from(client).exists());
    assert!(!nodes.folder.join("p1").exists());
}

#[test]
fn a_service_manager_learns_the_state_of_the_node() {
    let folder = Folder::new("notify");
    let socket = UnixDatagram::bind(folder.path("notify")).expect("a socket for notifications");
    socket.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    let next = || {
        let mut message = [0; 256];
        let length = socket.recv(&mut message).expect("a notification");
        text(&message[..length])
    };
    let mut nodes = Nodes::new("notify", 1);
    nodes.set_prelude(&format!("export NOTIFY_SOCKET='{}'", folder.path("notify")));
    nodes.start_without_peers(1);
    assert_eq!(next(), "READY=1\nSTATUS=waiting to be added to a cluster with RAFT.ADD");
    assert_eq!(stop(&mut nodes), Some(0));
    nodes.start_with_options(1, &["--bootstrap"]);
    assert_eq!(next(), "READY=1\nSTATUS=waiting for a leader");
    assert_eq!(next(), "STATUS=started; 'quorate status' shows the cluster");
    assert_eq!(stop(&mut nodes), Some(0));
    assert_eq!(next(), "STOPPING=1");
}

#[test]
fn the_unit_of_the_debian_package_is_valid() {
    let unit = fs::read_to_string("packaging/debian/quorate.service").expect("the unit");
    let folder = Folder::new("unit");
    let path = folder.path("quorate.service");
    // The package and its manual page are not installed here.
    let unit = unit.replace("/usr/bin/quorate", PROGRAM).replace("Documentation=man:quorate(1)\n", "");
    fs::write(&path, unit).expect("a copy of the unit");
    let Ok(output) = Command::new("systemd-analyze").args(["verify", &path]).output() else {
        eprintln!("skipped: there is no systemd-analyze");
        return;
    };
    let errors = text(&output.stderr);
    assert!(output.status.success() && !errors.contains("quorate.service"), "{errors}");
}

#[test]
fn bootstrap_creates_a_node_once() {
    let mut nodes = Nodes::new("bootstrap", 1);
    let [client, peer, data] = ["c1", "p1", "d1"].map(|name| nodes.folder.join(name).display().to_string());
    let words = ["--data", &data, "--client", &client, "--peer", &peer];
    let bootstrap = || run(&[&["bootstrap"], &words[..]].concat());
    let first = bootstrap();
    assert!(first.status.success(), "{}", text(&first.stderr));
    assert_eq!(text(&first.stdout), format!("{data} is ready for node 1 of a new cluster of node 1\n"));
    let second = bootstrap();
    assert_eq!(second.status.code(), Some(64));
    assert!(text(&second.stderr).contains("contains a node already"), "{}", text(&second.stderr));
    nodes.start_with_options(1, &[]);
    nodes.await_ready(1);
    assert_eq!(fs::read_to_string(nodes.folder.join("out1")).expect("its output"), "ready: node 1\n");
    assert_eq!(stop(&mut nodes), Some(0));
}

#[test]
fn clients_beyond_the_maximum_get_an_error() {
    let (_nodes, address) = start(&["--clients-max", "1"]);
    let connect = || {
        let stream = UnixStream::connect(&address).expect("a node listens");
        stream.set_read_timeout(Some(Duration::from_secs(5))).expect("a socket has timeouts");
        BufReader::new(stream)
    };
    let (mut first, mut second, mut reply) = (connect(), connect(), String::new());
    second.read_to_string(&mut reply).expect("the node closes the connection");
    assert_eq!(reply, "-ERR max number of clients reached\r\n");
    first.get_mut().write_all(b"PING\r\n").expect("the first connection is open");
    reply.clear();
    first.read_line(&mut reply).expect("the node replies");
    assert_eq!(reply, "+PONG\r\n");
}

#[test]
fn cli_prints_the_replies() {
    let (_nodes, address) = start(&[]);
    let ask = |words: &[&str]| {
        let output = run(&[&["cli", "--connect", &address], words].concat());
        (output.status.code(), text(&output.stdout))
    };
    assert_eq!(ask(&["set", "a", "x\ny"]), (Some(0), "OK\n".to_owned()));
    assert_eq!(ask(&["get", "a"]), (Some(0), "x\ny\n".to_owned()));
    assert_eq!(ask(&["--no-raw", "get", "a"]), (Some(0), "\"x\\ny\"\n".to_owned()));
    assert_eq!(ask(&["incr", "a"]).0, Some(1));
    assert_eq!(ask(&["incrby", "n", "-5"]), (Some(0), "-5\n".to_owned()));

    let mut command = program(&["cli", "--connect", &address]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("the program can be started");
    let mut input = child.stdin.take().expect("its input is a pipe");
    input.write_all(b"mset b 1 c \"2 3\"\n\nmget b c d\n").expect("it reads");
    input.write_all(b"client reply skip\nincr b\nincr b\nclient reply off\nincr b\n").expect("it reads");
    drop(input);
    let output = child.wait_with_output().expect("it ends");
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(0), "OK\n1\n2 3\n\n3\n".to_owned()));
    assert_eq!(ask(&["get", "b"]), (Some(0), "4\n".to_owned()));
    assert_eq!(ask(&["client", "reply", "off"]), (Some(0), String::new()));
}

#[test]
fn cli_prints_the_replies_for_all_channels_and_then_the_messages() {
    let (mut nodes, address) = start(&[]);
    let mut command = program(&["cli", "--connect", &address]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().expect("the program can be started");
    let mut input = child.stdin.take().expect("its input is a pipe");
    input.write_all(b"unsubscribe a b\nping\nsubscribe a b\n").expect("it reads");
    drop(input);
    let mut lines = BufReader::new(child.stdout.take().expect("its output is a pipe")).lines();
    let mut next = |count| {
        let lines = lines.by_ref().take(count).map(|line| line.expect("the output is text"));
        lines.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(next(7), "unsubscribe a 0 unsubscribe b 0 PONG");
    assert_eq!(next(6), "subscribe a 1 subscribe b 2");
    assert_eq!(text(&run(&["cli", "--connect", &address, "publish", "b", "hello"]).stdout), "1\n");
    assert_eq!(next(3), "message b hello");
    assert_eq!(stop(&mut nodes), Some(0));
    assert_eq!(child.wait().expect("it can be waited for").code(), Some(74), "the connection was lost");
}

/// The exit code and stdout of the program with this input.
fn run_with_input(words: &[&str], input: &[u8]) -> (Option<i32>, String) {
    let mut child = program(words).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
    child.stdin.take().expect("its input is a pipe").write_all(input).expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    (output.status.code(), text(&output.stdout))
}

#[test]
fn cli_has_the_options_of_redis_cli() {
    let folder = Folder::new("cli-redis");
    fs::write(folder.path("password"), "-se cret").expect("a file can be written");
    let (_nodes, address) = start(&["--password-file", &folder.path("password")]);
    let ask = |line: &str, input: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let access = ["cli", "-s", &address, "-a", "-se cret", "--no-auth-warning"];
        run_with_input(&[&access[..], &words].concat(), input.as_bytes())
    };
    let success = |output: &str| (Some(0), output.to_owned());
    assert_eq!(ask("-x hset h f", "a\nb"), success("1\n"));
    assert_eq!(ask("-3 --no-raw hgetall h", ""), success("1# \"f\" => \"a\\nb\"\n"));
    assert_eq!(ask("", "multi\nclient reply on\nping\nexec\n"), success("OK\nQUEUED\nQUEUED\nOK\nPONG\n"));
    assert_eq!(ask("", "multi\nclient reply off\n").0, Some(1));
    assert_eq!(ask("-r 2 -i 0.01 incr n", ""), success("1\n2\n"));
    // The message about `n` is not taken for the reply to the next command.
    let (code, output) = ask("", "hello 3\nclient tracking on\nget n\nincr n\nget n\nquit\nhgetall h\n");
    assert!(code == Some(0) && output.ends_with("OK\n2\n3\n3\nOK\nf a\nb\n"), "{output}");

    let requests: String =
        (0..5_000).map(|key| format!("*3\r\n$3\r\nSET\r\n$5\r\nk{key:04}\r\n$0\r\n\r\n")).collect();
    let (code, output) = ask("-n 2 --pipe", &format!("{requests}\r\nset other 1\n"));
    assert!(code == Some(0) && output.ends_with("errors: 0, replies: 5001\n"), "{output}");
    let (code, keys) = ask("-n 2 --scan --pattern k* --count 700", "");
    assert_eq!((code, keys.lines().count()), (Some(0), 5_000));
    assert_eq!(ask("", "\u{feff}ping\r\n"), success("PONG\n"));
    assert_eq!(ask("--pipe", "\u{feff}multi\r\nping\r\nexec\r\n").0, Some(0));
    for (input, replies) in [
        ("ping\n*2\r\n$3\r\nGET\r\n", 1),
        ("incr h\nping\n", 2),
        ("subscribe a\nping\n", 0),
        ("multi\nping\n", 2),
        ("multi\nincr h\nexec\n", 3),
    ] {
        let (code, output) = ask("--pipe", input);
        assert!(code == Some(1) && output.ends_with(&format!("errors: 1, replies: {replies}\n")), "{output}");
    }
    assert_eq!(ask("--scan --count 0", "").0, Some(1));
}

#[test]
fn member_changes_the_cluster_and_status_finds_its_nodes() {
    let (mut nodes, address) = start(&[]);
    let join = |nodes: &mut Nodes, id: u16| {
        nodes.start_with_options(id, &["--join", "--client", "tcp:127.0.0.1:0"]);
        nodes.folder.join(format!("p{id}")).display().to_string()
    };
    let ask = |words: &[&str]| {
        let output = run(&[words, &["--connect", &address]].concat());
        (output.status.code(), text(&output.stdout) + &text(&output.stderr))
    };
    let success = |output: &str| (Some(0), output.to_owned());
    let [second, third] = [2, 3].map(|id| join(&mut nodes, id));
    assert_eq!(ask(&["member", "add", "2", &second]), success("node 2 is a voter\n"));
    assert_eq!(ask(&["member", "add", "3", &third]), success("node 3 is a voter\n"));
    assert_eq!(ask(&["member", "add", "3", &third]).0, Some(1));
    let rows = |words: &[&str]| ask(words).1.lines().take_while(|line| !line.is_empty()).count() - 1;
    assert_eq!((rows(&["status"]), rows(&["status", "--no-discovery"])), (3, 1));

    nodes.kill(3);
    fs::remove_dir_all(nodes.data(3)).expect("the node had a directory");
    let third = join(&mut nodes, 3);
    assert_eq!(
        ask(&["member", "replace", "3", "3", &third]),
        success("node 3 is a voter\nnode 3 was removed\n")
    );
    let fourth = join(&mut nodes, 4);
    assert_eq!(
        ask(&["member", "replace", "3", "4", &fourth]),
        success("node 4 is a voter, and node 3 was removed\n")
    );
    let (code, error) = ask(&["member", "add", "5", "unix:p5", "--timeout", "0.2"]);
    assert!(code == Some(1) && error.contains("is not a voter yet"), "{error}");
    assert!(ask(&["member", "list"]).1.contains("\n5     staging  unix:"));
    assert_eq!(ask(&["member", "remove", "5"]).0, Some(0));
    let members: serde_json::Value =
        serde_json::from_str(&ask(&["member", "list", "--json"]).1).expect("JSON");
    assert_eq!(members[2]["node"], 4);
    // The command can replace the node to which it is connected.
    let sixth = join(&mut nodes, 6);
    let replaced = ask(&["member", "replace", "1", "6", &sixth, "--timeout", "30"]);
    assert_eq!(replaced, success("node 6 is a voter, and node 1 was removed\n"));
}

#[test]
fn a_plain_cargo_build_creates_both_programs() {
    let output = Command::new(env!("CARGO")).args(["metadata", "--no-deps", "--format-version=1"]).output();
    let metadata: serde_json::Value =
        serde_json::from_slice(&output.expect("cargo runs").stdout).expect("JSON");
    let list = |value: &serde_json::Value| value.as_array().cloned().unwrap_or_default();
    let mut packages = list(&metadata["packages"]);
    packages.retain(|package| list(&metadata["workspace_default_members"]).contains(&package["id"]));
    let mut programs: Vec<_> = packages.iter().flat_map(|package| list(&package["targets"])).collect();
    programs.retain(|target| target["kind"][0] == "bin" && list(&target["required-features"]).is_empty());
    for name in ["quorate", "quorate-sim"] {
        assert!(programs.iter().any(|program| program["name"] == name), "{name}");
    }
}

#[test]
fn status_shows_the_leader_and_unreachable_nodes() {
    let folder = Folder::new("status");
    let (_nodes, address) = start(&[]);
    let nowhere = folder.path("nowhere");
    let both = run(&["status", "--connect", &format!("{address},{nowhere}")]);
    let printed = text(&both.stdout);
    assert_eq!(both.status.code(), Some(0));
    assert!(printed.contains("  leader  ") && printed.contains("\nleader: node 1\n"), "{printed}");
    assert!(
        printed.contains(&format!("unix:{nowhere}")) && printed.contains("unreachable: No such file"),
        "{printed}"
    );
    let none = run(&["status", "--connect", &nowhere]);
    assert_eq!(none.status.code(), Some(1));
    assert!(text(&none.stdout).contains("leader: unknown, because no node has replied"));
    assert_eq!(run(&["cli", "--connect", &nowhere, "ping"]).status.code(), Some(74));
}

#[test]
fn a_demo_restarts_a_killed_node_and_keeps_its_data() {
    let folder = Folder::new("demo");
    let mut command = program(&["demo", "--dir", &folder.path("cluster"), "--nodes", "1", "--tls", "--etcd"]);
    let mut demo = command.stdout(Stdio::piped()).spawn().expect("the program can be started");
    let mut lines = BufReader::new(demo.stdout.take().expect("its output is a pipe")).lines();
    let mut line_with = |part: &str| {
        let found = lines.find(|line| line.as_ref().is_ok_and(|line| line.contains(part)));
        found.unwrap_or_else(|| panic!("there is no line with {part:?}")).expect("the output is text")
    };
    let row = line_with("  node 1  pid ");
    let (pid, socket) = (row.split_whitespace().nth(3), row.split_whitespace().last());
    let (pid, socket) = (pid.expect("the pid"), socket.expect("the socket"));
    let over_tls = line_with(" cli --tls-ca ");
    let etcdctl = line_with("etcdctl --cacert ");
    let etcd = etcdctl.split(' ').find_map(|word| word.strip_prefix("https://")).expect("an endpoint");
    assert!(TcpStream::connect(etcd).is_ok(), "{etcdctl}");
    line_with("Ctrl-C stops the nodes");
    let ask = |words: &[&str]| text(&run(&[&["cli", "--connect", socket], words].concat()).stdout);
    assert_eq!(ask(&["set", "key", "value"]), "OK\n");
    let printed = Command::new("sh").args(["-c", &format!("{over_tls} get key")]).output();
    assert_eq!(text(&printed.expect("sh can be started").stdout), "value\n", "{over_tls}");
    assert!(Command::new("kill").args(["-KILL", pid]).status().expect("kill can be started").success());
    line_with("node 1 was killed by signal 9");
    line_with("node 1 restarted, pid ");
    line_with("node 1 is the leader");
    assert_eq!(ask(&["get", "key"]), "value\n");
    let demo_pid = demo.id().to_string();
    assert!(Command::new("kill").args(["-INT", &demo_pid]).status().expect("kill can be started").success());
    line_with("stopping the nodes");
    assert_eq!(demo.wait().expect("it can be waited for").code(), Some(0));
    assert!(UnixStream::connect(socket).is_err(), "no node is left");
}

/// A demo that is stopped when it is dropped.
struct Demo(Child);

impl Demo {
    /// Returns when it is ready, with the command for `quorate cli` that it has printed.
    fn start(words: &[&str]) -> (Demo, String) {
        let child = program(words).stdout(Stdio::piped()).spawn().expect("the program can be started");
        let mut demo = Demo(child);
        let output = BufReader::new(demo.0.stdout.as_mut().expect("its output is a pipe"));
        let cli = output.lines().map_while(Result::ok).find(|line| line.contains(" --connect "));
        (demo, cli.expect("it prints a command"))
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        Command::new("kill").arg(self.0.id().to_string()).status().expect("kill can be started");
        self.0.wait().expect("it can be waited for");
    }
}

#[test]
fn node_1_of_a_demo_begins_as_a_follower_also_after_a_restart() {
    let folder = Folder::new("demo-leader");
    let directory = folder.path("cluster");

    for start in 0..2 {
        // Ports of its own, because other tests start demos at the same time.
        let port = (14_000 + std::process::id() % 150 * 6 + start * 3).to_string();
        let (_demo, _) = Demo::start(&["demo", "--dir", &directory, "--port", &port]);

        let info = text(&run(&["cli", "-p", &port, "info", "raft"]).stdout);
        assert!(info.contains("state:follower"), "start {start}: {info}");
    }
}

#[test]
fn a_demo_with_shards_keeps_its_data_at_other_ports() {
    let folder = Folder::new("demo-shards");
    let directory = folder.path("cluster");
    // Ports of its own, because other tests start demos at the same time.
    let port = |start: u32| (11_000 + std::process::id() % 400 * 2 + start * 10).to_string();
    let ask = |cli: &str, words: &str| {
        text(&Command::new("sh").args(["-c", &format!("{cli} {words}")]).output().expect("sh starts").stdout)
    };
    let start = ["demo", "--dir", &directory, "--tls", "--port"];
    let (demo, cli) = Demo::start(&[&start[..], &[&port(0), "--shards", "3", "--nodes", "1"]].concat());
    // Each of these keys belongs to another shard.
    for key in ["a", "b", "c"] {
        assert_eq!(ask(&cli, &format!("set {key} {key}")), "OK\n");
    }
    assert_eq!(ask(&cli, "dbsize"), "1\n");
    drop(demo);
    let refused = run(&["demo", "--dir", &directory, "--shards", "2"]);
    assert!(text(&refused.stderr).contains("has 3 shards"), "{refused:?}");
    let (_demo, cli) = Demo::start(&[&start[..], &[&port(1)]].concat());
    for key in ["a", "b", "c"] {
        assert_eq!(ask(&cli, &format!("get {key}")), format!("{key}\n"));
    }
}

#[test]
fn the_addresses_of_the_nodes_can_come_from_the_environment() {
    let folder = Folder::new("connect-variable");
    let http = folder.path("http");
    let (mut nodes, address) = start(&["--http", &http]);
    let addresses = format!("{}, {}", folder.path("nowhere"), address);
    let run_with = |words: &[&str]| {
        program(words).env("QUORATE_CONNECT", &addresses).output().expect("the program can be started")
    };
    assert_eq!(text(&run_with(&["cli", "ping"]).stdout), "PONG\n", "the second node replies");
    assert!(text(&run_with(&["status"]).stdout).contains("unreachable"), "both nodes are shown");
    assert_eq!(run_with(&["cli", "--connect", &folder.path("nowhere"), "ping"]).status.code(), Some(74));
    // The node is ready, although this command has no password.
    assert_eq!(text(&run_with(&["cli", "acl", "setuser", "default", "resetpass", ">secret"]).stdout), "OK\n");
    assert_eq!(run_with(&["status"]).status.code(), Some(1));
    let ready = run(&["status", "--ready", &http]);
    assert_eq!((ready.status.code(), text(&ready.stdout)), (Some(0), "ok\n".to_owned()));
    assert_eq!(run(&["status", "--ready", &address]).status.code(), Some(74));
    assert_eq!(stop(&mut nodes), Some(0));
    assert_eq!(run(&["status", "--ready", &http]).status.code(), Some(74));
}

/// A prompt on a terminal, which the program `script` provides.
struct Prompt {
    child: Child,
    shown: String,
}

impl Prompt {
    fn start(folder: &Folder, client: &str) -> Prompt {
        let mut command = Command::new("script");
        command.args(["--quiet", "--command", &format!("{PROGRAM} cli --connect {client}"), "/dev/null"]);
        command.env("HOME", folder.path("")).env("TERM", "xterm").env_remove("QUORATE_CONNECT");
        command.env_remove("NO_COLOR");
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut prompt = Prompt { child: child.expect("script can be started"), shown: String::new() };
        prompt.wait_for("> ");
        prompt
    }

    /// Presses keys and returns what is shown until the text appears.
    fn press(&mut self, keys: &str, part: &str) -> String {
        self.shown.clear();
        let input = self.child.stdin.as_mut().expect("its input is a pipe");
        input.write_all(keys.as_bytes()).expect("it reads");
        self.wait_for(part);
        self.shown.clone()
    }

    fn wait_for(&mut self, part: &str) {
        let output = self.child.stdout.as_mut().expect("its output is a pipe");
        let mut byte = [0];
        while !self.shown.contains(part) {
            assert_eq!(output.read(&mut byte).expect("it can be read"), 1, "{part:?} in {:?}", self.shown);
            self.shown.push(char::from(byte[0]));
        }
    }
}

#[test]
fn the_prompt_completes_commands_and_has_a_history_without_passwords() {
    let folder = Folder::new("prompt");
    let (mut nodes, address) = start(&[]);
    let mut prompt = Prompt::start(&folder, &address);
    prompt.press("pin\t\r", "PONG");
    // Each line of a pasted text is a command.
    prompt.press("set a 1\rget a\r", "\"1\"");
    prompt.press("lrange a ", "start stop");
    prompt.press("0 1\r", "WRONGTYPE");
    prompt.press("auth secret\r", "(error)");
    prompt.press("exit\r", "exit");
    assert!(prompt.child.wait().expect("it can be waited for").success());
    let history = fs::read_to_string(folder.path(".quorate_history")).expect("there is a history");
    assert!(history.contains("\nping\nset a 1\nget a\n") && !history.contains("secret"), "{history}");
    let mut prompt = Prompt::start(&folder, &address);
    let (up, down) = ("\x1b[A", "\x1b[B");
    prompt.press(&format!("{up}{up}{up}{up}{up}{up}{down}\r"), "OK");
    // Ctrl-D ends the prompt.
    prompt.press("\x04", "");
    assert!(prompt.child.wait().expect("it can be waited for").success());
    assert_eq!(stop(&mut nodes), Some(0));
}

#[test]
fn the_command_sim_starts_the_simulator() {
    let folder = Folder::new("simulator");
    // Another process writes the programs. If this one did, a child of another test could inherit the open
    // file, and starting the program would fail with "Text file busy".
    let install = |from: &str, to: &str| {
        assert!(Command::new("install").args([from, to]).status().expect("install can be started").success());
    };
    let program = folder.path("quorate");
    install(PROGRAM, &program);
    let run_sim = || {
        let mut command = Command::new(&program);
        let output = command.args(["sim", "--seed", "7", "--help"]).env("PATH", folder.path("bin")).output();
        let output = output.expect("the program can be started");
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let (code, _, error) = run_sim();
    assert!(code == Some(64) && error.contains("quorate-sim, which is not installed"), "{error}");
    fs::create_dir(folder.path("bin")).expect("the directory can be created");
    for place in ["bin/quorate-sim", "quorate-sim"] {
        let script = folder.path("script");
        fs::write(&script, format!("#!/bin/sh\necho {place} \"$@\"\n")).expect("the script can be written");
        install(&script, &folder.path(place));
        assert_eq!(run_sim(), (Some(0), format!("{place} --seed 7 --help\n"), String::new()));
    }
    assert!(text(&run(&["help", "sim"]).stdout).contains("quorate-sim"));
}
