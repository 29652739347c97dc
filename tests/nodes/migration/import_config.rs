//! `quorate import-config`: the result is never more open than the old server, unless the exit code says so.

use std::assert_matches;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::client::{Client, Reply};
use crate::helpers::redis::Redis;
use crate::nodes::{Nodes, program};

/// The beginning of the SHA-256 hash of `secret`.
const SECRET: &str = "'#2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6";

/// The result of a conversion.
#[derive(Debug)]
struct Converted {
    code: Option<i32>,
    toml: String,
    errors: String,
}

/// Writes files into a folder, and converts the first one. The program runs in another directory.
fn convert_in(folder: &Path, files: &[(&str, &[u8])]) -> Converted {
    for (name, bytes) in files {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().expect("it is in the folder")).expect("a folder of this test");
        fs::write(path, bytes).expect("a file of this test");
    }
    let mut command = Command::new(program());
    let output = command.arg("import-config").arg(folder.join(files[0].0)).output().expect("it starts");
    let text = |bytes| String::from_utf8(bytes).expect("the output is text");
    let converted =
        Converted { code: output.status.code(), toml: text(output.stdout), errors: text(output.stderr) };
    assert!(toml::de::DeTable::parse(&converted.toml).is_ok(), "{converted:?}");
    converted
}

fn convert(configuration: impl AsRef<[u8]>) -> Converted {
    convert_in(&Nodes::new("convert", 0).folder, &[("redis.conf", configuration.as_ref())])
}

impl Converted {
    /// Checks the exit code, and that the result or the errors contain all of these parts.
    fn check(&self, code: i32, parts: &[&str]) {
        assert_eq!((self.code, self.errors.is_empty()), (Some(code), code == 0), "{self:?}");
        for part in parts {
            assert!(
                self.toml.contains(part) || self.errors.contains(part),
                "{part}\n{}{}",
                self.toml,
                self.errors
            );
        }
    }

    /// Pastes the commands into a shell.
    fn paste(&self, nodes: &Nodes) {
        let commands = self.toml.lines().filter_map(|line| line.strip_prefix("#   quorate cli "));
        let script: String =
            commands.map(|words| format!("\"$0\" cli --connect unix:c1 {words}\n")).collect();
        let output =
            Command::new("sh").args(["-ec", &script, &program()]).current_dir(&nodes.folder).output();
        let output = output.expect("there is a shell");
        assert!(output.status.success(), "{script}\n{output:?}");
    }
}

/// Whether a new client may execute the last command, after the others. Words are separated by spaces.
fn may(mut client: Client, commands: &[&[u8]]) -> bool {
    let mut run = |line: &&[u8]| client.run(&line.split(|byte| *byte == b' ').collect::<Vec<_>>());
    commands.iter().all(|line| !run(line).is_error(""))
}

/// Converts files, and checks what clients may do. If Redis is installed, checks it with the same files.
fn check_access(files: &[(&str, &[u8])], cases: &[(&[&[u8]], bool)]) -> Nodes {
    let nodes = Nodes::new("converted", 1).with_election_timeout(300).started();
    let converted = convert_in(&nodes.folder, files);
    converted.check(0, &[]);
    converted.paste(&nodes);
    let redis = Redis::start(&nodes, &["--include", files[0].0]);
    for (number, (commands, is_allowed)) in cases.iter().enumerate() {
        assert_eq!(may(nodes.client(1), commands), *is_allowed, "case {number}: {}", converted.toml);
        assert!(
            redis.iter().all(|redis| may(redis.client(), commands) == *is_allowed),
            "Redis, case {number}"
        );
    }
    nodes
}

/// The file has a byte order mark and the line ends of Windows.
#[test]
fn settings_are_converted_or_listed() {
    let converted = convert(
        "\u{feff}bind 127.0.0.1 -::1\r\nPORT 7000\r\nmaxmemory 2gb\r\nmaxmemory-policy allkeys-lfu\r\n\
         requirepass \"pass word\"\r\nsave 900 1\r\nsave 300 10\r\nnotify-keyspace-events Ex\r\n\
         user alice on >secret ~a:* +get\r\nrename-command DEBUG \"\"\r\n",
    );
    converted.check(
        0,
        &[
            "client = [\"tcp:127.0.0.1:7000\"]",
            "maxmemory = 2147483648\n",
            "maxmemory-policy = \"allkeys-lfu\"\n",
            "#   quorate cli config set notify-keyspace-events Ex\n",
            &format!("#   quorate cli ACL SETUSER alice on {SECRET}"),
            "'~a:*' +get\n#   quorate cli ACL SETUSER default on '#",
            "before its reply: save\n",
        ],
    );
    assert!(!converted.toml.contains("secret") && !converted.toml.contains("pass word"), "{converted:?}");
    convert(b"port 7000\n# gr\xf6\xdfer\n").check(0, &[":7000\""]);
    let converted = convert("requirepass other\nuser default on >secret ~a:* +get\n");
    converted.check(0, &[&format!("ACL SETUSER default reset on {SECRET}")]);
    assert_eq!(converted.toml.matches("SETUSER").count(), 1, "{converted:?}");
}

#[test]
fn values_are_read_as_redis_reads_them() {
    for (configuration, part) in [
        ("maxmemory-policy VOLATILE-LRU", "maxmemory-policy = \"volatile-lru\""),
        ("protected-mode NO", "protected-mode = false"),
        ("protected-mode no\nrequirepass secret", "protected-mode = true"),
        ("tls-port 1\ntls-auth-clients-user CN", "tls-certificate-users = true"),
        ("tls-port 1\ntls-auth-clients Optional", "tls-client-certificates = \"optional\""),
        ("bind \"10.0.0.1 ::1\"", "client = [\"tcp:10.0.0.1:6379\", \"tcp:[::1]:6379\"]"),
        ("bind\ndir /run\nunixsocket a", "client = [\"unix:/run/a\"]"),
        ("port 00\nunixsocket /a", "client = [\"unix:/a\"]"),
        ("unixsocket /a\nunixsocketperm 0770", "unixsocketperm = \"770\""),
        ("tcp-keepalive 60", "tcp-keepalive = 60"),
        ("stream-node-max-entries 10", "config set stream-node-max-entries 10"),
        ("client-output-buffer-limit normal 0 0 0 PUBSUB 1mb 0 0", "subscriber-bytes-max = 1048576"),
    ] {
        let converted = convert(configuration);
        converted.check(0, &[]);
        assert!(converted.toml.replace("\",\"", "\", \"").contains(part), "{part}\n{}", converted.toml);
    }
}

#[test]
fn what_may_be_more_open_is_an_error() {
    let locked = format!("ACL SETUSER default reset on {SECRET}");
    for (configuration, code, parts) in [
        (
            "user default on >secret ~* +@all newrule",
            1,
            &["line 1: user default: the rule newrule is", &locked][..],
        ),
        ("user default on >secret ~* db=0 +@all", 1, &["rules for databases", &locked]),
        ("user a on nopass (resetdbs +get)", 1, &["rules for databases", "ACL SETUSER a reset on\n"]),
        ("user a on +get +bf.add", 1, &["the rule +bf.add is not supported", "ACL SETUSER a on +get\n"]),
        (
            "rename-command FLUSHALL secret\nuser a (+@all)",
            1,
            &["'(+@all -flushall)' -flushall\n", "default -flushall\n"],
        ),
        (
            "protected-mode no\nrequirepass=secret",
            1,
            &["line 2: unknown: requirepass=...", "protected-mode = true"],
        ),
        ("user a on +@all -PSYNC -failover", 0, &["-PSYNC -raft.backup -failover -raft.transfer\n"]),
        ("rename-command SYNC secret", 1, &["default -raft.backup -sync\n"]),
        ("bind ::*", 1, &["client = [\"tcp:[::1]:6379\"]"]),
        ("bind \"\"", 1, &["no address for clients"]),
        ("bind 127.0.0.1:1,0.0.0.0", 1, &["client = []"]),
        ("port 0\nunixsocket /a,0.0.0.0:1", 1, &["client = []"]),
        ("tls-port 1\ntls-protocols TLSv1.3", 1, &["tls-protocols"]),
        ("tls-port 1\ntls-auth-clients-user URI", 1, &["tls-auth-clients-user"]),
        ("tls-port 1\ntls-ca-cert-dir /a", 1, &["tls-ca-cert-dir"]),
        ("include missing/*.conf\nport 1", 1, &["was not found"]),
        ("include missing.conf", 74, &["cannot read"]),
        ("include redis.conf", 65, &["includes itself"]),
        ("requirepass", 65, &["line 1: requirepass needs one value"]),
        ("maxmemory much", 65, &["must be a size"]),
        ("user a off\nuser a on", 65, &["line 2: the same user is in"]),
        ("port 1\rrequirepass secret\r", 65, &["CR only"]),
        ("port 1\nbind \"a\n", 65, &["line 2: a quote is not closed"]),
        ("REDIS0010\0\0", 65, &["line 1: this is not text"]),
    ] {
        let converted = convert(configuration);
        converted.check(code, parts);
        assert!(!format!("{converted:?}").contains("secret"), "{converted:?}");
    }
}

#[test]
fn the_users_of_valkey_are_converted() {
    let users = "user default on sanitize-payload >secret ~* &* alldbs +@all -commandlog|reset\n\
                 user a on nopass resetchannels alldbs -@all (~a* resetchannels alldbs -@all +get)\n";
    let nodes = Nodes::new("converted", 1).with_election_timeout(300).started();
    let converted =
        convert_in(&nodes.folder, &[("redis.conf", b"aclfile a.acl"), ("a.acl", users.as_bytes())]);
    converted.check(0, &[]);
    converted.paste(&nodes);
    assert!(!may(nodes.client(1), &[b"GET a"]) && may(nodes.client(1), &[b"AUTH secret", b"SET b 1"]));
    assert!(
        may(nodes.client(1), &[b"AUTH a x", b"GET a"]) && !may(nodes.client(1), &[b"AUTH a x", b"GET b"])
    );
}

#[test]
fn included_files_are_read_in_their_order() {
    check_access(
        &[
            ("redis.conf", b"requirepass first\nINCLUDE conf.d/*.conf\ninclude conf.d/*.none\n"),
            ("conf.d/1.conf", b"requirepass second\n"),
            ("conf.d/2.conf", b"dir conf.d\ninclude nested\ndir ..\n# The next file continues this line: "),
            ("conf.d/3.conf", b"requirepass \"\"\n"),
            ("conf.d/.hidden.conf", b"user hidden on nopass\n"),
            ("conf.d/nested", b"requirepass \"l\\x61st\"\n"),
        ],
        &[
            (&[b"GET a"], false),
            (&[b"AUTH second"], false),
            (&[b"AUTH last"], true),
            (&[b"AUTH hidden x"], false),
        ],
    );
}

#[test]
fn a_file_with_users_has_no_quotes_except_in_selectors() {
    check_access(
        &[
            ("redis.conf", b"aclfile users.acl\n"),
            ("users.acl", b"user a on >\"p\\x41\" >it's ~\"k\" +get (~\"s\" +set)\r\nuser default off\n"),
        ],
        &[
            (&[b"AUTH a pA"], false),
            (&[b"AUTH a \"p\\x41\"", b"GET \"k\"", b"SET s 1"], true),
            (&[b"AUTH a it's", b"GET k"], false),
            (&[b"GET k"], false),
        ],
    );
}

#[test]
fn users_get_the_default_for_channels() {
    let users =
        b"user a on nopass +@all\nuser b reset on nopass (+publish)\nuser c on nopass resetchannels +@all\n\
                  acl-pubsub-default ALLCHANNELS\n";
    check_access(
        &[("redis.conf", users)],
        &[
            (&[b"AUTH a x", b"PUBLISH c m"], true),
            (&[b"AUTH b x", b"PUBLISH c m"], true),
            (&[b"AUTH c x", b"PUBLISH c m"], false),
        ],
    );
}

#[test]
fn text_from_the_files_remains_text() {
    let nodes = check_access(
        &[("redis.conf", b"notify-keyspace-events Eg$lsh\nuser $(a)`b` on nopass +get \"~\\xff\\x1b'\"\n")],
        &[
            (&[b"AUTH $(a)`b` x", b"GET \xff\x1b'"], true),
            (&[b"AUTH $(a)`b` x", b"GET \xef\xbf\xbd\x1b'"], false),
        ],
    );
    let Reply::Array(setting) = nodes.client(1).run(&["CONFIG", "GET", "notify-keyspace-events"]) else {
        panic!("a list")
    };
    assert_eq!(setting[1], Reply::bulk("g$lshE"));
    let added = "\\nprotected-mode = false\\n";
    let lines = [
        "user \"aX\" on",
        "user a \"~X\"",
        "user b \"+X\"",
        "\"save-X\" 1",
        "bind a \"X\"",
        "unixsocket \"/aX\"",
    ];
    let configuration = lines.map(|line| line.replace('X', added)).join("\n");
    let converted = convert_in(&nodes.folder, &[("a\nprotected-mode = false\n", configuration.as_bytes())]);
    converted.check(1, &[]);
    let mut lines = converted.toml.lines().chain(converted.errors.lines());
    assert!(!lines.any(|line| line.starts_with("protected-mode")), "{converted:?}");
}

#[test]
fn a_user_that_could_not_change_the_cluster_cannot_move_slots_or_skip_entries() {
    let nodes = Nodes::new("counterparts", 1).started();
    let cases = [
        ("-cluster", "SHARD.MOVE 1 2,SHARD.LEAVE,SHARD.JOIN a b,SHARD.CANCEL,RAFT.SKIP 1,RAFT.TRUST"),
        ("-replicaof", "RAFT.SKIP 1,RAFT.TRUST,RAFT.REMOVE 1"),
        ("-CLUSTER|SETSLOT", "SHARD.MOVE 1 2,SHARD.ENABLE a b"),
        ("-cluster|migration", "SHARD.MOVE 1 2"),
        ("-cluster|forget", "RAFT.REMOVE 1,SHARD.LEAVE"),
        ("-cluster|failover", "RAFT.TRANSFER"),
        ("-@dangerous", "SHARD.MOVE 1 2,RAFT.SKIP 1"),
    ];
    for (rule, commands) in cases {
        convert(format!("user u reset on nopass ~* +@all {rule}")).paste(&nodes);
        let dry_run =
            |line: &str| nodes.client(1).run(&format!("ACL DRYRUN u {line}").split(' ').collect::<Vec<_>>());
        assert_eq!(dry_run("SET k v"), Reply::ok());
        for command in commands.split(',') {
            assert_matches!(dry_run(command), Reply::Bulk(_), "{rule} permits {command}");
        }
    }
}
