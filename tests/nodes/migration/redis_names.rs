//! The program under the names `redis-server` and `redis-cli`, in a directory with files of Redis.

mod dumps;
mod habits;
mod restores;
mod users;

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use quorate_test_support::folder::Folder;

use crate::client::{Client, Reply, command};
use crate::nodes::{program, wait_until};

/// The beginning of a file of Redis 7: the version of the format, and that of the server.
const RDB_HEADER: &[u8] = b"REDIS0010\xfa\x09redis-ver\x057.0.0";

/// An RDB file without a checksum, with the key `source` in this database.
fn rdb(database: u8, value: &str) -> Vec<u8> {
    let length = u8::try_from(value.len()).expect("it is short");
    [RDB_HEADER, &[0xfe, database, 0, 6], b"source", &[length], value.as_bytes(), &[0xff], &[0; 8]].concat()
}

/// The working directory of a server, which listens at the socket `s` in it.
struct Volume(Folder);

/// A process that is killed with this value.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        self.0.wait().expect("it was started");
    }
}

impl Volume {
    fn new(name: &str) -> Volume {
        Volume(Folder::new(name))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.0.join(name)
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().expect("it is inside")).expect("a folder of this test");
        fs::write(self.path(name), bytes).expect("a file of this test");
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("output")).expect("a server was started")
    }

    /// The program under this name. Words that begin with `QUORATE_` are variables.
    fn command(&self, name: &str, line: &str) -> Command {
        let mut command = Command::new(program());
        command.arg0(name).current_dir(&self.0.0).env("QUORATE_ELECTION_TIMEOUT", "2000");
        command.env_remove("QUORATE_PROGRAM");
        for word in line.split_whitespace() {
            match word.split_once('=').filter(|_| word.starts_with("QUORATE_") || word.starts_with("TEST_")) {
                Some((variable, value)) => command.env(variable, value),
                None => command.arg(word),
            };
        }
        command
    }

    fn spawn(&self, name: &str, line: &str, stdin: &str) -> Server {
        let output = File::create(self.path("output")).expect("a file of this test");
        let mut command = self.command(name, line);
        command.stdin(Stdio::piped()).stdout(output.try_clone().expect("a descriptor")).stderr(output);
        let mut server = Server(command.spawn().expect("it starts"));
        server.0.stdin.take().expect("a pipe").write_all(stdin.as_bytes()).expect("it is short");
        server
    }

    /// Starts a server, and connects as early as possible.
    fn start(&self, options: &str) -> (Server, Client) {
        let mut server = self.spawn("redis-server", &format!("--port 0 --unixsocket s {options}"), "");
        let client = self.connect(&mut server);
        (server, client)
    }

    fn connect(&self, server: &mut Server) -> Client {
        wait_until("it listens", || {
            assert_eq!(server.0.try_wait().expect("it was started"), None, "{}", self.log());
            // A start listens for a moment before an import, to check its addresses.
            let is_checking =
                ["quorate/rdb-saved", "quorate/rdb-unsaved"].iter().any(|it| self.path(it).exists());
            !is_checking && self.path("quorate/identity").exists() && Client::connect(&self.path("s")).is_ok()
        });
        Client::connect(&self.path("s")).expect("it listens")
    }

    /// Checks that a server ends with this exit code, and with a message that contains `part`.
    fn check_refusal(&self, options: &str, code: i32, part: &str) {
        let mut server = self.spawn("redis-server", &format!("--port 0 --unixsocket s {options}"), "");
        wait_until("it ends", || server.0.try_wait().expect("it was started").is_some());
        assert_eq!(server.0.wait().expect("it has ended").code(), Some(code), "{}", self.log());
        assert!(self.log().contains(part), "{}", self.log());
    }

    /// The exit code, stdout and stderr of redis-cli.
    fn cli(&self, line: &str) -> (i32, String, String) {
        let output = self.command("redis-cli", &format!("-s s {line}")).output().expect("it starts");
        let text = |bytes| String::from_utf8(bytes).expect("the output is text");
        (output.status.code().expect("no signal"), text(output.stdout), text(output.stderr))
    }
}

fn run(client: &mut Client, line: &str) -> Reply {
    client.run(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn each_start_has_the_password_of_its_configuration_from_the_first_request_on() {
    let volume = Volume::new("redis-password");
    volume.write("redis.conf", "\u{feff}port 0\r\nunixsocket s\r\nrequirepass file\r\nhz 50\r\ntimeout 900");
    let mut server = volume.spawn("valkey-server", "redis.conf --maxmemory 1gb -", "requirepass first");
    let mut client = volume.connect(&mut server);
    assert!(client.run_once(&["GET", "a"]).is_error("NOAUTH"));
    for line in ["AUTH first", "SET a 1", "ACL SETUSER extra on nopass", "CONFIG SET maxmemory 2gb"] {
        assert_eq!(run(&mut client, line), Reply::ok(), "{line}");
    }
    let setting = |name, value| Reply::Array(vec![Reply::bulk(name), Reply::bulk(value)]);
    assert_eq!(run(&mut client, "CONFIG GET timeout"), setting("timeout", "900"));
    assert!(volume.log().contains(": hz\n") && !volume.log().contains("other nodes"), "{}", volume.log());
    drop(server);

    let (server, mut client) = volume.start("--requirepass second --maxmemory 3000000000");
    assert!(client.run_once(&["AUTH", "first"]).is_error("WRONGPASS"));
    assert!(run(&mut client, "AUTH extra any").is_error("WRONGPASS"));
    assert_eq!(run(&mut client, "AUTH second"), Reply::ok());
    assert_eq!(run(&mut client, "CONFIG GET maxmemory"), setting("maxmemory", "3000000000"));
    let arguments = fs::read_to_string(format!("/proc/{}/cmdline", server.0.id())).expect("it runs");
    assert_eq!(arguments, "redis-server\0");
    drop(server);

    let (server, mut client) = volume.start("QUORATE_PASSWORD=third");
    assert!(client.run_once(&["GET", "a"]).is_error("NOAUTH"));
    assert_eq!(run(&mut client, "AUTH third"), Reply::ok());
    drop(server);

    volume.write("redis.conf", "port 0\nunixsocket s\nrename-command FLUSHALL ''");
    let mut server = volume.spawn("redis-server", "redis.conf", "");
    let mut client = volume.connect(&mut server);
    assert_eq!(run(&mut client, "GET a"), Reply::bulk("1"));
    for line in ["FLUSHALL", "ACL SETUSER default +flushall"] {
        assert!(run(&mut client, line).is_error("NOPERM"), "{line}");
    }
}

#[test]
fn the_files_that_redis_would_load_are_imported_once_and_kept() {
    let append_only = command(&["SET", "source", "directory"]);
    for (options, source) in [("", "dump"), ("--appendonly yes", "directory"), ("--dbfilename a", "other")] {
        let volume = Volume::new("redis-files");
        volume.write("dump.rdb", rdb(0, "dump"));
        volume.write("a", rdb(0, "other"));
        volume.write("appendonly.aof", command(&["SET", "source", "file"]));
        volume.write("appendonlydir/appendonly.aof.manifest", "file 1.aof seq 1 type i\n");
        volume.write("appendonlydir/1.aof", &append_only);
        let (server, mut client) = volume.start(options);
        assert_eq!(run(&mut client, "GETSET source node"), Reply::bulk(source));
        assert_eq!(run(&mut client, "SAVE"), Reply::ok());
        let dump = if source == "other" { "a" } else { "dump.rdb" };
        assert!(volume.path(dump).exists() && volume.path("before-quorate").join(dump).exists());
        assert_eq!(
            fs::read(volume.path("before-quorate/appendonlydir/1.aof")).expect("it is kept"),
            append_only
        );
        drop(server);

        let (server, mut client) = volume.start(options);
        assert_eq!(run(&mut client, "GET source"), Reply::bulk("node"));
        drop(server);
        volume.write(dump, rdb(0, "Redis has run again"));
        volume.check_refusal(options, 1, "has appeared since the first start");
    }
}

#[test]
fn a_start_that_would_lose_data_is_refused_and_can_be_repeated() {
    let volume = Volume::new("redis-losses");
    let complete = rdb(0, "dump");
    for (file, options, code, part) in [
        (&rdb(16, "dump")[..], "--databases 32", 1, "database 16"),
        (&complete[..complete.len() - 10], "", 65, "dump.rdb"),
        (&complete, "--appendonly yes", 1, "--appendonly no"),
        (&complete, "QUORATE_PEER=unix:p", 1, "without peers"),
        (&complete, "QUORATE_USERS_FILE=missing", 74, "cannot read"),
        (&complete, "--unixsocket missing/s", 74, "cannot listen"),
    ] {
        volume.write("dump.rdb", file);
        volume.check_refusal(options, code, part);
        assert_eq!(fs::read(volume.path("dump.rdb")).expect("it is in its place"), file);
    }
    let (_server, mut client) = volume.start("");
    assert_eq!(run(&mut client, "GET source"), Reply::bulk("dump"));
}

/// Each case has the files that a crash leaves at one step.
#[test]
fn a_cut_append_only_file_is_loaded_only_if_redis_would_load_it() {
    let volume = Volume::new("redis-cut");
    let commands = [command(&["SET", "a", "1"]), command(&["SET", "a", "2"])].concat();
    volume.write("appendonly.aof", &commands[..commands.len() - 5]);
    volume.check_refusal("--appendonly yes --aof-load-truncated no", 1, "aof-load-truncated is no");
    let (_server, mut client) = volume.start("--appendonly yes");
    assert_eq!(run(&mut client, "GET a"), Reply::bulk("1"));
}

#[test]
fn an_interrupted_import_is_completed() {
    let volume = Volume::new("redis-crash");
    volume.write("dump.rdb", rdb(0, "first"));
    drop(volume.start(""));
    for (has_identity, file, expected) in
        [(false, Some("second"), "second"), (true, Some("third"), "third"), (true, None, "third")]
    {
        volume.write("quorate/importing", "");
        if !has_identity {
            fs::remove_file(volume.path("quorate/identity")).expect("it exists");
        }
        file.inspect(|value| volume.write("dump.rdb", rdb(0, value)));
        let serve = volume
            .command("quorate", "serve --data quorate --bootstrap --client unix:s --peer unix:p")
            .output();
        assert_eq!(serve.expect("it starts").status.code(), Some(64));
        let mut server = volume.spawn("redis-server", "--port 0 --unixsocket s", "");
        wait_until("it is ready", || volume.log().contains("Ready to accept connections"));
        assert_eq!(run(&mut volume.connect(&mut server), "GET source"), Reply::bulk(expected));
    }
}

#[test]
fn a_node_grows_and_never_starts_anew_after_it_has_lost_its_disk() {
    let volumes = [Volume::new("redis-grow-1"), Volume::new("redis-grow-2")];
    let [first, second] = &volumes;
    first.write("dump.rdb", rdb(0, "dump"));
    let (server, mut client) = first.start("--requirepass a");
    assert_eq!(run(&mut client, "AUTH a"), Reply::ok());
    drop(server);
    let [one, two] = volumes.each_ref().map(|volume| volume.0.path("p"));
    let member = |id| format!("--requirepass a QUORATE_ID={id} QUORATE_PEERS=1=unix:{one},2=unix:{two}");
    let await_addition = |volume: &Volume, id| {
        let server = volume.spawn("redis-server", &format!("--port 0 --unixsocket s {}", member(id)), "");
        wait_until("it waits", || volume.log().contains("waiting to be added"));
        server
    };
    let mut joining = await_addition(second, 2);
    let (server, mut client) = first.start(&member(1));
    assert_eq!(run(&mut client, "AUTH a"), Reply::ok());
    assert_eq!(run(&mut client, &format!("RAFT.ADD 2 unix:{two} LEARNER")), Reply::ok());
    wait_until("it has joined", || second.log().contains("Ready to accept connections"));
    let mut client = second.connect(&mut joining);
    assert!(run(&mut client, "GET source").is_error("NOAUTH"));
    assert_eq!(run(&mut client, "AUTH a"), Reply::ok());
    assert_eq!(run(&mut client, "GET source"), Reply::bulk("dump"));
    drop((server, joining));

    first.check_refusal("", 64, "QUORATE_PEERS");
    first.check_refusal("QUORATE_PEER=tcp:0.0.0.0:0", 64, "need a secret");
    fs::remove_dir_all(first.path("quorate")).expect("it exists");
    drop(await_addition(first, 1));
    assert!(!first.path("quorate/identity").exists());
}

#[test]
fn redis_cli_has_the_exit_codes_on_which_health_checks_rely() {
    let volume = Volume::new("redis-cli");
    let check = |line: &str, code: i32, stdout: &str, stderr: &str| {
        let found = volume.cli(line);
        let is_expected = found.2.starts_with(stderr) && found.2.is_empty() == stderr.is_empty();
        assert!(found.0 == code && found.1 == stdout && is_expected, "{line}: {found:?}");
    };
    check("ping", 1, "", "Could not connect to Redis at s: No such file or directory\n");
    let daemon = "--port 0 --unixsocket s --requirepass a --daemonize yes --pidfile pid --logfile output";
    assert!(volume.command("redis-server", daemon).status().expect("it starts").success());
    // The server is stopped also if a check fails.
    let checked = std::panic::catch_unwind(|| {
        let refusal = "NOAUTH Authentication required.\n";
        check("ping", 0, &format!("{refusal}\n"), "");
        check("-e ping", 1, "", refusal);
        check("-a b --no-auth-warning -n 1 ping", 0, &format!("{refusal}\n"), "AUTH failed: WRONGPASS");
        check("-a a --raw incr ping", 0, "1\n", "Warning: Using a password");
        volume.write("script.lua", "return {KEYS[1], ARGV[1], #KEYS}");
        check("-a a --no-auth-warning --eval script.lua key , argument", 0, "key\nargument\n1\n", "");
        assert!(volume.path("pid").exists());
    });
    check("-a a --no-auth-warning shutdown", 0, "", "");
    wait_until("it has ended", || !volume.path("pid").exists());
    assert!(checked.is_ok());
}

#[test]
fn quorate_serve_warns_of_files_of_redis_in_its_directory() {
    let volume = Volume::new("redis-beside");
    volume.write("dump.rdb", rdb(0, "dump"));
    let _server = volume.spawn("quorate", "serve --data . --bootstrap --client unix:s --peer unix:p", "");
    wait_until("it is ready", || volume.log().contains("ready: node 1"));
    assert!(volume.log().contains("WARN ./dump.rdb is not loaded"), "{}", volume.log());
}
