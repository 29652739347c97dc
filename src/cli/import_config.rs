//! `quorate import-config`: converts the configuration of Redis or Valkey.
//!
//! Settings with a counterpart become lines of a `quorate.toml`. Passwords, users and settings of the whole
//! cluster become commands in a comment, because a cluster stores them itself. All others are listed with the
//! reason why they are missing.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use serde_json::json;

use super::{Failure, show, wrong_argument};
use crate::commands::{self, Batch, Update};
use crate::resp::words_of;
use crate::store::{ClusterTime, Database, EvictionPolicy, Store, SupportedVersions, Value};
use crate::util::hexadecimal;
use crate::util::limits::{CLIENT_CONNECTIONS_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX};
use crate::util::text;
use crate::util::units::{ShortSuffix, parse_size};

pub(super) const HELP: &str = "\
quorate import-config: convert the configuration of Redis or Valkey

Usage: quorate import-config redis.conf [users.acl] > quorate.toml

Prints a configuration file for 'quorate serve'. Comments contain the commands that create the users
and the password, and list the settings without a counterpart. Users are read from redis.conf, from
the file that its setting aclfile names, or from the second argument. Passwords are printed as
hashes only.

Options:
  --help             show this text

Exit codes: 0 success, 64 invalid arguments, 65 a file is not valid, 74 input/output error
";

/// Settings without a counterpart, and the reason. A name that ends with * stands for all with this
/// beginning.
const MISSING: &[(&str, &[&str])] = &[
    (
        "not needed: every write is on the disks of a majority of the nodes before its reply",
        &[
            "save",
            "dbfilename",
            "dir",
            "rdb*",
            "stop-writes-on-bgsave-error",
            "append*",
            "aof*",
            "auto-aof*",
            "no-appendfsync-on-rewrite",
        ],
    ),
    (
        "not needed: the nodes in 'peers' replicate all data, and elect a leader",
        &[
            "replicaof",
            "slaveof",
            "master*",
            "primary*",
            "replica*",
            "slave*",
            "repl-*",
            "min-*",
            "cluster-*",
        ],
    ),
    (
        "not needed: the service manager starts the node, and logs go to stderr (QUORATE_LOG sets the level)",
        &[
            "daemonize",
            "supervised",
            "pidfile",
            "logfile",
            "loglevel",
            "syslog-*",
            "always-show-logo",
            "hide-user-data-from-log",
            "set-proc-title",
            "proc-title-template",
            "oom-score-adj*",
            "disable-thp",
            "locale-collate",
            "crash-*",
            "use-exit-on-panic",
            "shutdown-*",
        ],
    ),
    (
        "not needed: they adjust how Redis uses memory and threads",
        &[
            "*-max-listpack-*",
            "*-max-ziplist-*",
            "*-max-intset-entries",
            "hll-sparse-max-bytes",
            "stream-node-max-*",
            "list-compress-depth",
            "activerehashing",
            "active-*",
            "activedefrag",
            "lazyfree-*",
            "hz",
            "dynamic-hz",
            "jemalloc-bg-thread",
            "io-threads*",
            "maxmemory-samples",
            "maxmemory-eviction-tenacity",
            "maxmemory-clients",
            "lfu-*",
            "*_cpulist",
            "server-cpulist",
            "bio-cpulist",
            "events-per-io-thread",
            "prefetch-batch-max-size",
            "tracking-table-max-keys",
            "client-query-buffer-limit",
            "client-output-buffer-limit",
            "tcp-backlog",
            "tcp-keepalive",
            "bind-source-addr",
            "socket-mark-id",
            "unixsocketperm",
            "acl-pubsub-default",
            "acllog-max-len",
            "extended-redis-compatibility",
            "ignore-warnings",
            "enable-*",
            "lua-time-limit",
            "busy-reply-threshold",
            "proto-*",
            "latency-*",
            "slowlog-*",
            "commandlog-*",
        ],
    ),
    ("not supported: clients are never disconnected because they are idle", &["timeout"]),
    ("not supported: modules", &["loadmodule", "loadmodule-ex"]),
    (
        "not supported: commands have fixed names. Forbid them with rules for users, such as -flushall",
        &["rename-command"],
    ),
    ("not read: convert these files, too", &["include"]),
    ("not supported", &["tls-*", "databases"]),
];

/// What was converted so far.
#[derive(Default)]
struct Conversion {
    /// The values of all settings that are not repeated, with their names in lower case.
    values: BTreeMap<String, Vec<String>>,
    /// The names of the users, each followed by its rules.
    users: Vec<Vec<Vec<u8>>>,
    /// The value of `requirepass`.
    password: Option<Vec<u8>>,
    /// Lines of the new file, each with an optional comment at its end.
    lines: String,
    /// Commands for the new cluster.
    commands: Vec<String>,
    /// Lines about what needs attention.
    notes: Vec<String>,
}

pub(super) fn run(arguments: &[String]) -> Result<ExitCode, Failure> {
    use lexopt::prelude::{Value, ValueExt};
    let wrong = |error: lexopt::Error| wrong_argument("import-config", HELP, &error);
    let (mut files, mut parser) = (Vec::new(), lexopt::Parser::from_args(arguments));
    while let Some(argument) = parser.next().map_err(wrong)? {
        match argument {
            Value(name) if files.len() < 2 => files.push(super::path(&name.string().map_err(wrong)?)),
            other => return Err(wrong(other.unexpected())),
        }
    }
    let Some(file) = files.first() else {
        return Err(Failure::usage_of("import-config", "redis.conf is missing"));
    };
    let mut conversion = Conversion::default();
    conversion.read(file)?;
    if conversion.values.is_empty() && conversion.users.is_empty() && conversion.password.is_none() {
        return Err(Failure::damaged(format!("{} contains no settings", file.display())));
    }
    let named = conversion.values.remove("aclfile").and_then(|values| values.into_iter().next());
    // A relative path belongs to the directory in which Redis runs, which is often another one.
    let beside = |name: String| {
        let path = PathBuf::from(name);
        let file_name = path.file_name().map(|name| file.with_file_name(name));
        file_name.filter(|beside| !path.exists() && beside.exists()).unwrap_or(path)
    };
    if let Some(users) = files.get(1).cloned().or_else(|| named.map(beside)) {
        conversion.read(&users)?;
    }
    show(&conversion.convert(&file.display().to_string()))
}

impl Conversion {
    /// Reads a configuration file or a file with users, which have the same form.
    fn read(&mut self, path: &Path) -> Result<(), Failure> {
        let name = path.display();
        let bytes = fs::read(path).map_err(|error| Failure::io(format!("cannot read {name}: {error}")))?;
        let invalid = |line: usize, text: &str| Failure::damaged(format!("{name}, line {line}: {text}"));
        // Redis accepts any encoding, for example in comments.
        let decoded = text::decode(&bytes);
        if let Err(error) = &decoded
            && bytes.contains(&0)
        {
            return Err(invalid(error.line, "this is not text"));
        }
        let text = decoded.as_ref().map_or(&bytes[..], |text| text.as_bytes());
        for (number, line) in (1..).zip(text.split(|byte| *byte == b'\n')) {
            let line = line.trim_ascii();
            if line.is_empty() || line.starts_with(b"#") {
                continue;
            }
            let words = words_of(line).ok_or_else(|| invalid(number, "a quote is not closed"))?;
            let Some(name) = words.first() else { continue };
            let name = String::from_utf8_lossy(name).to_lowercase();
            if name == "user" {
                if words.len() < 2 {
                    return Err(invalid(number, "the name of the user is missing"));
                }
                self.users.push(words[1..].to_vec());
                continue;
            }
            if name == "requirepass" {
                self.password = words.into_iter().nth(1);
                continue;
            }
            let values = words[1..].iter().map(|word| String::from_utf8_lossy(word).into_owned());
            let values: Vec<String> = values.collect();
            // These settings can be repeated.
            let key = match &*name {
                "client-output-buffer-limit" if !values.is_empty() => format!("{name} {}", values[0]),
                _ => name,
            };
            self.values.insert(key, values);
        }
        Ok(())
    }

    /// Removes a setting and returns its first value.
    fn take(&mut self, name: &str) -> Option<String> {
        self.values.remove(name)?.into_iter().next()
    }

    /// Appends a setting to the new file. `comment` follows on the same line, unless it is empty.
    fn set(&mut self, name: &str, value: &serde_json::Value, comment: &str) {
        let comment = if comment.is_empty() { String::new() } else { format!("  # {comment}") };
        // JSON texts, numbers and lists are valid TOML.
        let _ = writeln!(self.lines, "{name} = {value}{comment}");
    }

    /// Returns the text of `quorate.toml`. `name` is the file of Redis, for the first comment. Each step
    /// removes the settings that it converts from `values`, and the rest is listed at the end.
    fn convert(mut self, name: &str) -> String {
        self.set("data", &json!("/var/lib/quorate"), "choose an empty directory");
        self.convert_addresses();
        self.convert_limits();
        self.convert_users();
        self.note_missing();
        let mut text = format!(
            "# Converted from {name}. Check the result: quorate serve --config FILE --check-config\n"
        );
        text +=
            "#\n# docs/configuration.md describes the settings for several nodes, such as id and peers.\n\n";
        text += &self.lines;
        if !self.commands.is_empty() {
            text += "\n# The cluster stores these settings. When it runs, execute once:\n#\n";
            self.commands.iter().for_each(|command| text += &format!("#   {command}\n"));
        }
        if !self.notes.is_empty() {
            text += "\n# Settings of Redis without a counterpart:\n#\n";
            self.notes.iter().for_each(|note| text += &wrapped(note));
        }
        text
    }

    /// Listen addresses, and the certificates that they need.
    fn convert_addresses(&mut self) {
        let port = |text: Option<String>, default: &str| {
            Some(text.unwrap_or_else(|| default.to_owned())).filter(|port| port != "0")
        };
        let (tcp, tls) = (port(self.take("port"), "6379"), port(self.take("tls-port"), "0"));
        let hosts = self.values.remove("bind").filter(|hosts| !hosts.is_empty());
        let hosts = hosts.unwrap_or_else(|| vec!["*".to_owned()]);
        // Redis ignores addresses with a minus if the machine does not have them.
        let (optional, required): (Vec<_>, Vec<_>) =
            hosts.into_iter().partition(|host| host.starts_with('-'));
        let hosts = if required.is_empty() { optional } else { required };
        let mut addresses = Vec::new();
        for host in hosts.iter().map(|host| host.trim_start_matches('-')) {
            let host = match host {
                "*" => "0.0.0.0".to_owned(),
                "::*" if hosts.iter().any(|host| host == "*") => continue,
                "::*" => "[::]".to_owned(),
                host if host.contains(':') => format!("[{host}]"),
                host => host.to_owned(),
            };
            addresses.extend(tcp.iter().map(|port| format!("tcp:{host}:{port}")));
            addresses.extend(tls.iter().map(|port| format!("tls:{host}:{port}")));
        }
        let socket = self.take("unixsocket").filter(|path| !path.is_empty());
        addresses.extend(socket.map(|path| format!("unix:{path}")));
        self.set("client", &json!(addresses), "change this while Redis still uses the addresses");
        if tls.is_some() {
            for (theirs, ours) in
                [("tls-cert-file", "tls-cert"), ("tls-key-file", "tls-key"), ("tls-ca-cert-file", "tls-ca")]
            {
                if let Some(path) = self.take(theirs) {
                    self.set(ours, &json!(path), "");
                }
            }
            let certificates = match self.take("tls-auth-clients").as_deref() {
                Some("no") => "none",
                Some("optional") => "optional",
                _ => "required",
            };
            self.set("tls-client-certificates", &json!(certificates), "");
        }
        if let Some(mode) = self.take("protected-mode") {
            self.set("protected-mode", &json!(mode != "no"), "");
        }
    }

    fn convert_limits(&mut self) {
        let size = |text: &str| parse_size(text, ShortSuffix::Decimal);
        if let Some(bytes) = self.take("maxmemory").as_deref().and_then(size) {
            self.set("maxmemory", &json!(bytes), "");
        }
        if let Some(policy) = self.take("maxmemory-policy") {
            let similar = if policy.starts_with("volatile") { "volatile-ttl" } else { "allkeys-lru" };
            match EvictionPolicy::named(&policy) {
                Some(policy) => self.set("maxmemory-policy", &json!(policy.name()), ""),
                None => {
                    let comment = format!("{policy} is not supported; this one is similar");
                    self.set("maxmemory-policy", &json!(similar), &comment);
                }
            }
        }
        if let Some(clients) = self.take("maxclients").and_then(|text| text.parse::<usize>().ok()) {
            self.set("clients-max", &json!(clients.clamp(1, CLIENT_CONNECTIONS_MAX)), "");
        }
        if let Some(bytes) = self.take("proto-max-bulk-len").as_deref().and_then(size) {
            let limit = bytes.clamp(KEY_BYTES_MAX as u64, VALUE_BYTES_MAX as u64);
            self.set("value-bytes-max", &json!(limit), "the longest value; at most 64 MiB");
        }
        let buffers = self.values.remove("client-output-buffer-limit pubsub");
        if let Some(bytes) = buffers.and_then(|words| size(words.get(1)?)).filter(|bytes| *bytes > 0) {
            self.set("subscriber-bytes-max", &json!(bytes.clamp(64 << 10, 1 << 30)), "");
        }
        let events = self.take("notify-keyspace-events").filter(|events| !events.is_empty());
        let command = events.map(|events| format!("quorate cli config set notify-keyspace-events {events}"));
        self.commands.extend(command);
    }

    /// Users, and the password of the default user.
    fn convert_users(&mut self) {
        // Rules for the default user replace what it may do otherwise, and `requirepass`.
        let mut has_rules = false;
        for user in self.users.iter_mut().filter(|user| user[0] == b"default") {
            user.insert(1, b"reset".to_vec());
            has_rules = true;
        }
        if let Some(password) = self.password.take().filter(|password| !has_rules && !password.is_empty()) {
            let rule = [b">", &password[..]].concat();
            self.users.push(vec![b"default".to_vec(), b"on".to_vec(), rule]);
        }
        // When the default user has a password, further commands would need it.
        self.users.sort_by_key(|user| user[0] == b"default");
        for user in std::mem::take(&mut self.users) {
            let mut words = vec![b"ACL".to_vec(), b"SETUSER".to_vec(), user[0].clone()];
            words.extend(user[1..].iter().map(|rule| hide_password(rule)));
            match check_user(&words) {
                Ok(()) => {
                    let words = words.iter().map(|word| shell_quoted(&String::from_utf8_lossy(word)));
                    self.commands.push(format!("quorate cli {}", words.collect::<Vec<_>>().join(" ")));
                }
                Err(error) => {
                    let name = String::from_utf8_lossy(&user[0]).into_owned();
                    self.notes
                        .push(format!("user {name}: create the user by hand, because of the error: {error}"));
                }
            }
        }
    }

    /// Lists the settings that are left.
    fn note_missing(&mut self) {
        let mut unknown: Vec<String> = std::mem::take(&mut self.values).into_keys().collect();
        for (reason, patterns) in MISSING {
            let is_listed = |name: &mut String| patterns.iter().any(|pattern| matches(pattern, name));
            let names: Vec<String> = unknown.extract_if(.., is_listed).collect();
            if !names.is_empty() {
                self.notes.push(format!("{reason}: {}", names.join(", ")));
            }
        }
        if !unknown.is_empty() {
            self.notes.push(format!("unknown: {}", unknown.join(", ")));
        }
    }
}

/// Whether a name matches a pattern with at most one * at each end.
fn matches(pattern: &str, name: &str) -> bool {
    // Some settings are followed by the kind of client to which they apply.
    let name = name.split(' ').next().unwrap_or(name);
    let middle = pattern.trim_matches('*');
    match (pattern.starts_with('*'), pattern.ends_with('*')) {
        (false, false) => name == pattern,
        (false, true) => name.starts_with(middle),
        (true, false) => name.ends_with(middle),
        (true, true) => name.contains(middle),
    }
}

/// A rule with the hash of a password instead of the password.
fn hide_password(rule: &[u8]) -> Vec<u8> {
    let hash = |password: &[u8]| {
        let digest = ring::digest::digest(&ring::digest::SHA256, password);
        hexadecimal::encode(digest.as_ref()).into_bytes()
    };
    match rule {
        [b'>', password @ ..] => [b"#".to_vec(), hash(password)].concat(),
        [b'<', password @ ..] => [b"!".to_vec(), hash(password)].concat(),
        rule => rule.to_vec(),
    }
}

/// Executes ACL SETUSER in an empty store, to find rules that are not valid.
fn check_user(words: &[Vec<u8>]) -> Result<(), String> {
    let mut store = Store::default();
    store.activate(SupportedVersions::default().latest);
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let mut batch = Batch::default();
    batch.select(Database::default());
    let command = commands::find(&words).map_err(|error| error.0.into_string())?;
    batch.push(command, command.arguments(&words)).map_err(|error| error.0.into_string())?;
    let entry = Update::encode(ClusterTime(0), None, &batch);
    match commands::apply(&mut store, &Update::decode(&entry).expect("it was just encoded")).pop() {
        Some(Value::Error(error)) => Err(error.into_string()),
        _ => Ok(()),
    }
}

/// A word as a shell reads it.
fn shell_quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_+@.:%=/".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

/// A note as comment lines of at most 100 columns.
fn wrapped(note: &str) -> String {
    let (mut text, mut columns) = ("# *".to_owned(), 3);
    for word in note.split(' ') {
        if columns + 1 + word.chars().count() > 100 {
            text += "\n#  ";
            columns = 4;
        }
        text += &format!(" {word}");
        columns += 1 + word.chars().count();
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(text: impl AsRef<[u8]>) -> String {
        let folder = std::env::temp_dir().join(format!("quorate-import-config-{}", std::process::id()));
        fs::write(&folder, text).expect("a temporary file");
        let mut conversion = Conversion::default();
        let read = conversion.read(&folder);
        fs::remove_file(&folder).expect("it exists");
        read.map_or_else(|failure| failure.message, |()| conversion.convert("redis.conf"))
    }

    /// The file has a byte order mark and the line ends of Windows.
    #[test]
    fn settings_are_converted_or_listed() {
        let text = convert(
            "\u{feff}bind 127.0.0.1 -::1\r\nPORT 7000\r\nmaxmemory 2gb\r\nmaxmemory-policy allkeys-lfu\r\n\
             requirepass \"pass word\"\r\nsave 900 1\r\nsave 300 10\r\nnotify-keyspace-events Ex\r\n\
             user alice on >secret ~a:* +get\r\nuser bob on +nosuchcommand\r\nmystery 1\r\n",
        );
        for part in [
            "client = [\"tcp:127.0.0.1:7000\"]",
            "maxmemory = 2147483648\n",
            "maxmemory-policy = \"allkeys-lru\"  # allkeys-lfu is not supported",
            "#   quorate cli config set notify-keyspace-events Ex\n",
            "#   quorate cli ACL SETUSER alice on '#2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6",
            "'~a:*' +get\n#   quorate cli ACL SETUSER default on '#",
            "before its reply: save\n",
            "unknown: mystery\n",
            "user bob: create the user by hand",
        ] {
            assert!(text.contains(part), "{part}\n{text}");
        }
        assert!(!text.contains("secret ") && !text.contains("pass word"), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 140), "{text}");
        assert!(convert("port 1\nbind \"a\n").contains("line 2: a quote is not closed"));
        assert!(convert(b"port 7000\n# gr\xf6\xdfer\n").contains(":7000\""));
        assert!(convert(b"REDIS0010\xff\0\0").contains("line 1: this is not text"));
        let text = convert("requirepass other\nuser default on >secret ~a:* +get\n");
        let expected = "ACL SETUSER default reset on '#2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6";
        assert!(text.contains(expected) && text.matches("SETUSER").count() == 1, "{text}");
    }
}
