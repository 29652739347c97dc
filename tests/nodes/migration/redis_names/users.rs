//! What a restart of `redis-server` does to passwords, users and settings.

mod etcd;
mod values;

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::{Command, Stdio};

use super::{Client, Reply, Server, Volume, command, run, wait_until};
use crate::helpers::redis::Release;

/// Starts a server with these arguments.
type Start = fn(&Volume, &str) -> Server;

const SLIPS: [&str; 6] = [
    "--save 60 1 requirepass pw",
    "--save 60 1 requirepass pw --save 1 1",
    "--appendfsync always requirepass pw",
    "--timeout 0 aclfile users.acl",
    "--hz 10 user default on >pw",
    "--hz --requirepass=pw",
];

fn start(volume: &Volume, line: &str) -> Server {
    let mut server = volume.spawn("redis-server", &format!("{line} --port 0 --unixsocket s"), "");
    wait_until("it is ready", || {
        assert_eq!(server.0.try_wait().expect("it was started"), None, "{}", volume.log());
        volume.log().contains("Ready to accept connections")
    });
    server
}

fn spawn_redis(volume: &Volume, line: &str) -> Server {
    let mut redis = Command::new(Release::Redis8.program());
    redis.args(line.split(' ')).args(["--port", "0", "--unixsocket", "s"]).current_dir(volume.path(""));
    Server(redis.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it is installed"))
}

fn start_redis(volume: &Volume, line: &str) -> Server {
    let server = spawn_redis(volume, line);
    wait_until("it listens", || Client::connect(&volume.path("s")).is_ok());
    server
}

fn connect(volume: &Volume) -> Client {
    Client::connect(&volume.path("s")).expect("it listens")
}

/// Sends commands as a pipeline, and returns the last reply.
fn send(volume: &Volume, lines: &[&str]) -> Reply {
    let mut client = connect(volume);
    let bytes: Vec<u8> =
        lines.iter().flat_map(|line| command(&line.split(' ').collect::<Vec<_>>())).collect();
    client.send(&bytes).expect("it is connected");
    for line in &lines[..lines.len() - 1] {
        let reply = client.read_reply().expect("it replies");
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
    client.read_reply().expect("it replies")
}

fn accepts(volume: &Volume, login: &str) -> bool {
    run(&mut connect(volume), &format!("AUTH {login}")) == Reply::ok()
}

fn read(volume: &Volume, name: &str) -> String {
    fs::read_to_string(volume.path(name)).expect("a file of this test")
}

fn check_rewrite(name: &str, first: Start, second: Start) {
    let volume = &Volume::new(name);
    volume.write("redis.conf", "# kept\nmaxmemory 1gb\nuser gone on >g");
    let server = first(volume, "redis.conf");
    let changes = [
        "CONFIG SET requirepass new",
        "ACL DELUSER gone",
        "ACL SETUSER shop on >s %R~a* +get (+set ~b)",
        "CONFIG SET maxmemory 2000000000 notify-keyspace-events Ex",
        "CONFIG SET timeout 900",
        "CONFIG REWRITE",
    ];
    let saved = send(volume, &changes);
    assert!(
        send(volume, &["AUTH new", "CONFIG SET requirepass unsaved", "ACL SAVE"]).is_error("ERR This Redis")
    );
    drop(server);
    let _server = second(volume, "redis.conf");
    assert!(send(volume, &["GET a"]).is_error("NOAUTH"), "the server is open");
    assert_eq!(saved, Reply::ok());
    assert!(!accepts(volume, "gone g") && !accepts(volume, "unsaved"));
    assert!(send(volume, &["AUTH shop s", "GET a", "SET b 1", "SET a 1"]).is_error("NOPERM"));
    for (name, value) in [("maxmemory", "2000000000"), ("notify-keyspace-events", "xE"), ("timeout", "900")] {
        let found = send(volume, &["AUTH new", &format!("CONFIG GET {name}")]);
        assert_eq!(found, Reply::Array(vec![Reply::bulk(name), Reply::bulk(value)]));
    }
    assert!(read(volume, "redis.conf").starts_with("# kept\n"));
}

fn check_acl_save(name: &str, first: Start, second: Start) {
    let volume = &Volume::new(name);
    volume.write("users.acl", "user default on >a ~* &* +@all\nuser gone on >g\nuser kept on >k\n");
    let server = first(volume, "--aclfile users.acl");
    let saved = send(volume, &["AUTH a", "ACL DELUSER gone", "ACL SETUSER new on >n (+get ~a)", "ACL SAVE"]);
    let rewritten = send(volume, &["AUTH a", "ACL DELUSER kept", "CONFIG REWRITE"]);
    drop(server);
    let _server = second(volume, "--aclfile users.acl");
    assert_eq!(["gone g", "kept k", "new n", "a"].map(|it| accepts(volume, it)), [false, true, true, true]);
    assert!(saved == Reply::ok() && rewritten.is_error("ERR The server is running without a config file"));
}

#[test]
fn changes_last_after_config_rewrite() {
    check_rewrite("redis-rewrite", start, start);
}

#[test]
fn changes_last_after_acl_save() {
    check_acl_save("redis-acl-save", start, start);
}

#[test]
fn saved_files_have_what_redis_needs_and_no_commands_that_it_lacks() {
    let volume = &Volume::new("redis-saved-rules");
    volume.write("redis.conf", "aclfile users.acl\nrename-command MIGRATE other");
    volume.write("users.acl", "user u on >u +@all -sync -replicaof +get -cluster (+@all -psync)");
    let server = start(volume, "redis.conf --requirepass a");
    let changes = ["AUTH a", "ACL SETUSER u >v", "ACL SAVE", "CONFIG SET appendonly yes", "CONFIG REWRITE"];
    assert_eq!(send(volume, &changes), Reply::ok());
    let (users, saved) = (send(volume, &["AUTH a", "ACL LIST"]), read(volume, "users.acl"));
    assert!(!saved.contains("raft.") && !saved.contains("shard."), "{saved}");
    assert!(read(volume, "redis.conf").ends_with("appendonly yes\n"));
    drop(server);
    let _server = start(volume, "redis.conf");
    assert_eq!(send(volume, &["AUTH a", "ACL LIST"]), users);
}

#[test]
fn a_slip_does_not_start_an_open_server() {
    let volume = Volume::new("redis-slip");
    for slip in SLIPS {
        let mut server = volume.spawn("redis-server", &format!("--port 0 --unixsocket s {slip}"), "");
        wait_until("it ends", || {
            assert!(!volume.log().contains("Ready to accept"), "it has started with {slip}");
            server.0.try_wait().expect("it was started").is_some()
        });
        assert_eq!(server.0.wait().expect("it has ended").code(), Some(65), "{}", volume.log());
    }
}

#[test]
fn redis_does_the_same_and_each_reads_the_files_of_the_other() {
    if !Path::new(&Release::Redis8.program()).exists() {
        return eprintln!("skipped: Redis 8.8 is not installed");
    }
    for [first, second] in [[start_redis as Start; 2], [start, start_redis], [start_redis, start]] {
        check_rewrite("redis-real", first, second);
        check_acl_save("redis-real", first, second);
    }
    let volume = Volume::new("redis-real-slip");
    for slip in SLIPS {
        let mut server = spawn_redis(&volume, slip);
        wait_until(slip, || server.0.try_wait().expect("it was started").is_some());
    }
}

#[test]
fn saving_keeps_links_and_permissions_and_fails_if_it_would_not_last() {
    let volume = &Volume::new("redis-unsaved");
    volume.write("real.conf", "requirepass old\n");
    fs::set_permissions(volume.path("real.conf"), fs::Permissions::from_mode(0o640)).unwrap();
    symlink("real.conf", volume.path("redis.conf")).unwrap();
    let server = start(volume, "redis.conf --user fixed on");
    let changes =
        ["AUTH old", "CONFIG SET requirepass new", "ACL SETUSER odd on >o ~\"\u{e4} +get", "CONFIG REWRITE"];
    assert_eq!(send(volume, &changes), Reply::ok());
    let saved = read(volume, "real.conf");
    assert!(!saved.contains("requirepass"), "{saved}");
    assert_eq!(volume.path("real.conf").metadata().unwrap().permissions().mode() & 0o777, 0o640);
    assert!(
        send(volume, &["AUTH new", "MULTI", "ACL DELUSER odd", "CONFIG REWRITE", "EXEC"])
            .is_error("EXECABORT")
    );
    for change in ["ACL SETUSER fixed off", "ACL DELUSER fixed"] {
        assert!(send(volume, &["AUTH new", change, "CONFIG REWRITE"]).is_error("ERR"), "{change}");
    }
    assert_eq!(read(volume, "redis.conf"), saved);
    drop(server);
    let _server = start(volume, "redis.conf");
    assert_eq!(send(volume, &["AUTH odd o", "GET \"\u{e4}"]), Reply::Nil);
}

#[test]
fn the_settings_for_passwords_and_users_keep_their_meaning() {
    let volume = &Volume::new("redis-flags");
    volume.write("password", "file");
    volume.write("users", "user shop on >s");
    let watching = "QUORATE_PASSWORD_FILE=password QUORATE_WATCH_PASSWORD=true QUORATE_USERS_FILE=users";
    let server = start(volume, watching);
    wait_until("the users are recorded", || volume.path("quorate/declared-users").exists());
    assert_eq!(send(volume, &["AUTH file", "CONFIG SET requirepass by-hand"]), Reply::ok());
    drop(server);
    let server = start(volume, watching);
    assert_eq!(["shop s", "by-hand"].map(|it| accepts(volume, it)), [true; 2]);
    drop(server);
    let _server =
        start(volume, "--requirepass lost QUORATE_PASSWORD_FILE=password QUORATE_RESET_PASSWORD=true");
    assert!(accepts(volume, "file"));
}

#[test]
fn saving_the_users_does_not_override_the_password_file() {
    let volume = &Volume::new("redis-saved-password");
    volume.write("users.acl", "");
    volume.write("password", "old");
    let line = "--aclfile users.acl QUORATE_PASSWORD_FILE=password";
    let server = start(volume, line);
    assert_eq!(send(volume, &["AUTH old", "ACL SETUSER shop", "ACL SAVE"]), Reply::ok());
    drop(server);
    volume.write("password", "new");
    let server = start(volume, line);
    assert_eq!(["old", "new"].map(|it| accepts(volume, it)), [false, true]);
    drop(server);
    let _server = start(volume, &format!("--requirepass own {line}"));
    assert!(volume.log().contains("overrides the password"), "{}", volume.log());
    assert_eq!(send(volume, &["AUTH own", "ACL SAVE"]), Reply::ok());
    assert!(std::fs::read_to_string(volume.path("users.acl")).unwrap().contains("user default"));
}

#[test]
fn a_member_with_an_old_file_reverts_nothing() {
    let volumes = [Volume::new("redis-old-1"), Volume::new("redis-old-2")];
    let ([first, second], [one, two]) = (&volumes, volumes.each_ref().map(|volume| volume.0.path("p")));
    let member = |id| format!("redis.conf QUORATE_ID={id} QUORATE_PEERS=1=unix:{one},2=unix:{two}");
    let configure = |volume: &Volume, password| {
        volume.write("redis.conf", format!("requirepass {password}\nuser u on >u"));
    };
    volumes.iter().for_each(|volume| configure(volume, "a"));
    drop(start(first, "redis.conf"));
    let mut leader = start(first, &member(1));
    let joining = second.spawn("redis-server", &format!("{} --port 0 --unixsocket s", member(2)), "");
    let changes =
        ["AUTH a", "CONFIG SET requirepass b", "ACL DELUSER u", &format!("RAFT.ADD 2 unix:{two} LEARNER")];
    assert_eq!(send(first, &changes), Reply::ok());
    wait_until("it has joined", || second.log().contains("Ready to accept connections"));
    drop(joining);
    let restart_with = |password| {
        let server = start(second, &member(2));
        assert!(accepts(first, password) && !accepts(first, "u u"), "{password}: {}", second.log());
        server
    };
    restart_with("b");
    assert!(second.log().contains("the user \"default\" stays as it is"), "{}", second.log());

    // The second node gets a file only after the first one has got its successor.
    for password in ["c", "d"] {
        drop(leader);
        configure(first, password);
        leader = start(first, &member(1));
    }
    for (configured, valid) in [("c", "d"), ("e", "e"), ("c", "c")] {
        configure(second, configured);
        restart_with(valid);
    }

    // A saved file is no change either.
    let server = restart_with("c");
    assert_eq!(send(first, &["AUTH c", "CONFIG SET requirepass f"]), Reply::ok());
    assert_eq!(send(second, &["AUTH f", "CONFIG REWRITE", "CONFIG SET requirepass g"]), Reply::ok());
    drop(server);
    let (server, template) = (restart_with("g"), read(second, "redis.conf"));

    // A container may get its file from a template at each start.
    assert_eq!(send(second, &["AUTH g", "CONFIG REWRITE"]), Reply::ok());
    drop(server);
    second.write("redis.conf", template);
    restart_with("g");
}

/// Starts a node with peers, after it has created its cluster alone.
fn start_member(volume: &Volume, configuration: &str) -> Server {
    volume.write("redis.conf", configuration);
    if !volume.path("quorate").exists() {
        drop(start(volume, "redis.conf"));
    }
    let [one, two] = ["p1", "p2"].map(|name| volume.0.path(name));
    start(volume, &format!("redis.conf QUORATE_ID=1 QUORATE_PEERS=1=unix:{one},2=unix:{two}"))
}

fn check_maxmemory(volume: &Volume, password: &str, bytes: &str) {
    let found = send(volume, &[&format!("AUTH {password}"), "CONFIG GET maxmemory"]);
    assert_eq!(found, Reply::Array(vec![Reply::bulk("maxmemory"), Reply::bulk(bytes)]));
}

#[test]
fn a_member_sets_new_values_but_none_that_a_command_has_replaced() {
    let volume = &Volume::new("redis-replaced");
    let server = start_member(volume, "requirepass a\nmaxmemory 30m");
    let changes = [
        "AUTH a",
        "ACL SETUSER u on >u",
        "ACL DELUSER u",
        "CONFIG SET requirepass b",
        "CONFIG SET requirepass c",
        "CONFIG SET maxmemory 40m",
        "CONFIG SET maxmemory 50m",
    ];
    assert_eq!(send(volume, &changes), Reply::ok());
    drop(server);
    let server = start_member(volume, "requirepass b\nmaxmemory 40m\nuser u on >u\nuser v on >v");
    assert_eq!(["b", "u u", "v v"].map(|it| accepts(volume, it)), [false, false, true]);
    check_maxmemory(volume, "c", "50000000");
    assert!(volume.log().contains("maxmemory stays as it is"), "{}", volume.log());
    drop(server);
    let _server = start_member(volume, "requirepass d\nmaxmemory 60m\nuser u on >new");
    assert!(accepts(volume, "u new"));
    check_maxmemory(volume, "d", "60000000");
}

#[test]
fn the_file_from_before_a_save_reverts_nothing_at_any_later_start() {
    for original in ["requirepass a\nuser u on >u\nmaxmemory 30m", "user u on >u"] {
        let volume = &Volume::new("redis-recreated");
        let mut server = start_member(volume, original);
        let changes = [
            "AUTH default a",
            "ACL DELUSER u",
            "CONFIG SET requirepass b",
            "CONFIG SET maxmemory 50m",
            "CONFIG REWRITE",
        ];
        assert_eq!(send(volume, &changes), Reply::ok());
        for file in [&read(volume, "redis.conf"), original, original] {
            drop(server);
            server = start_member(volume, file);
            assert!(!accepts(volume, "default a") && !accepts(volume, "u u"), "{file}");
            check_maxmemory(volume, "b", "50000000");
        }
    }
}

#[test]
fn a_start_makes_the_records_private() {
    let volume = &Volume::new("redis-records");
    drop(start(volume, "--requirepass a"));
    let records =
        ["configuration", "password", "users"].map(|it| volume.path(&format!("quorate/declared-{it}")));
    for path in &records {
        fs::write(path, "1\n").unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o644)).unwrap();
    }
    let _server = start(volume, "--requirepass a");
    assert_eq!(records.map(|path| path.metadata().unwrap().permissions().mode() & 0o007), [0; 3]);
}
