//! The configuration of a node that runs under the name `redis-server`.
//!
//! It is converted as by `quorate import-config`, but without a review by the user. So each problem is an
//! error, and so is a directive that would make Redis another kind of server, such as a replica.

use std::ffi::{OsStr, OsString};
use std::io::Read;
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use log::LevelFilter;
use quorate_commands::SavePoint;
use quorate_console::{EXIT_USAGE, Failure};
use quorate_net::is_host_name;
use quorate_store::Database;
use serde_json::Value;

use super::files::Machine;
use super::output::Output;
use super::source::{Directive, Line, Source, lines};
use super::users::Disabled;
use super::{command_line, files, limits, missing, network, users};

/// Directives that a node executes like CONFIG SET when it starts.
const SET_AT_START: &[&str] = &[
    "acllog-max-len",
    "client-output-buffer-limit",
    "client-query-buffer-limit",
    "latency-monitor-threshold",
    "maxmemory-clients",
    "slowlog-log-slower-than",
    "slowlog-max-len",
    "timeout",
    "tracking-table-max-keys",
];

/// Directives that a node cannot honour, with the value that has no effect, and what to do instead.
const REFUSED: &[(&str, &str, &str)] = &[
    ("replicaof", "no one", "add a member to the cluster, or use 'quorate import --follow'"),
    ("slaveof", "no one", "add a member to the cluster, or use 'quorate import --follow'"),
    ("cluster-enabled", "no", "import a Redis Cluster with 'quorate import --from'"),
    ("sentinel", "", "the nodes elect their leader, and answer the requests for a Sentinel"),
    ("loadmodule", "", "there are no modules"),
    ("loadmodule-ex", "", "there are no modules"),
];

/// The beginnings of the directives for TLS that do not decide which clients can connect.
const TLS_TUNING: &[&str] =
    &["tls-session-", "tls-client-", "tls-replication", "tls-cluster", "tls-dh-", "tls-prefer-", "tls-auto-"];

/// The default of `save` in Redis and Valkey.
const DEFAULT_SAVE_POINTS: &[u8] = b"3600 1 300 100 60 10000";

/// A name and a value.
type Pair = (String, String);

/// What a configuration of Redis means for a node.
#[derive(Debug)]
pub struct RedisServer {
    /// All directives, from which [`RedisServer::of_text`] gets the same result.
    pub text: Vec<u8>,
    /// If it was started with a regular file: an `include` for that, and the other directives in its
    /// arguments.
    pub arguments: Option<Vec<u8>>,
    /// The file with the users.
    pub aclfile: Option<PathBuf>,
    /// Settings of the node.
    pub settings: Vec<Pair>,
    /// Whether a directive has chosen the addresses in the setting `client`.
    pub has_addresses: bool,
    /// The name and the rules of each user, as for ACL SETUSER in a new cluster.
    pub users: Vec<Vec<Vec<u8>>>,
    /// Whether clients can use the user `default` without a password.
    pub needs_no_password: bool,
    /// The arguments of CONFIG SET.
    pub config: Vec<Pair>,
    /// Where Redis has its data.
    pub files: DataFiles,
    /// When the RDB file is written.
    pub save_points: Vec<SavePoint>,
    /// Whether they come from a directive, and are not the default.
    pub has_save_directive: bool,
    /// Whether `shutdown-on-sigterm` has `save` or `nosave`; `None` without either.
    pub saves_at_sigterm: Option<bool>,
    /// Whether `shutdown-on-sigint` has `save` or `nosave`; `None` without either.
    pub saves_at_sigint: Option<bool>,
    /// The commands that have another name, each with that name.
    pub renamed: Vec<[Vec<u8>; 2]>,
    /// The number of databases that Redis would have.
    pub databases: usize,
    /// How the process runs.
    pub process: Process,
    /// The directives that have no effect, with the reasons.
    pub notes: Vec<String>,
    /// Differences that clients can notice.
    pub warnings: Vec<String>,
}

/// The files in which Redis stores its data. They need not exist.
#[derive(Debug)]
pub struct DataFiles {
    /// The directory that contains the others.
    pub directory: PathBuf,
    /// The RDB file.
    pub dump: PathBuf,
    /// The single append-only file of Redis before version 7.
    pub append_only_file: PathBuf,
    /// The manifest in the directory of the append-only files.
    pub manifest: PathBuf,
    /// Whether Redis loads the append-only files instead of the RDB file.
    pub is_append_only: bool,
    /// Whether Redis starts although the last command in these files is incomplete.
    pub loads_truncated: bool,
}

/// The directives about the process and its log.
#[derive(Debug)]
pub struct Process {
    /// `loglevel`
    pub log_level: LevelFilter,
    /// `logfile`
    pub log_file: Option<PathBuf>,
    /// `pidfile`
    pub pid_file: Option<PathBuf>,
    /// `daemonize`
    pub is_daemon: bool,
}

impl RedisServer {
    /// Reads the command line of a server that is started in `directory`, and the files that it names.
    pub fn of_arguments(arguments: &[OsString], stdin: impl Read, directory: &Path) -> Result<Self, Failure> {
        let lines = command_line::lines_of(arguments, stdin)?;
        let has_file = arguments
            .first()
            .is_some_and(|it| !it.as_bytes().starts_with(b"-") && is_lasting(&directory.join(it)));
        let used = lines.iter().filter(|line| !line.bytes.starts_with(b"#"));
        let arguments =
            has_file.then(|| used.flat_map(|line| line.bytes.iter().chain(b"\n")).copied().collect());
        Ok(RedisServer { arguments, ..convert(&lines, directory, Machine::Local(&[]))? })
    }

    /// Reads [`RedisServer::text`].
    pub fn of_text(text: &[u8], directory: &Path) -> Result<Self, Failure> {
        RedisServer::on_machine(Machine::Local(&[]), text, directory)
    }

    /// Reads the configuration of a server that is started in a directory of `machine`.
    pub fn on_machine(machine: Machine<'_>, text: &[u8], directory: &Path) -> Result<Self, Failure> {
        convert(&lines(Path::new("the configuration"), text)?, directory, machine)
    }
}

/// Whether a path names a file that can be read again, unlike a pipe or `/dev/stdin`.
fn is_lasting(path: &Path) -> bool {
    path.is_file() && !["/dev/stdin", "/dev/fd", "/proc"].iter().any(|start| path.starts_with(start))
}

pub(super) fn convert(
    lines: &[Line],
    directory: &Path,
    machine: Machine<'_>,
) -> Result<RedisServer, Failure> {
    let mut output = Output::default();
    let mut source = files::read_at_start(lines, directory, machine, &mut output)?;
    let has = |name: &&str| source.settings.contains_key(*name);
    let has_save_directive = has(&"save");
    let has_addresses = ["bind", "port", "tls-port", "unixsocket"].iter().any(has);
    let (files, process) = (take_files(&mut source)?, take_process(&mut source)?);
    let databases =
        source.take("databases", "a number", |text| text.parse().ok())?.unwrap_or(Database::COUNT);
    let (save_points, renamed) = (take_save_points(&mut source), new_names(&source)?);
    if !machine.is_simulated() {
        keep_existing_addresses(&mut source)?;
    }
    drop_unused_socket_permissions(&mut source);
    let saves_at_sigterm = take_save_option(&mut source, "shutdown-on-sigterm")?;
    let saves_at_sigint = take_save_option(&mut source, "shutdown-on-sigint")?;
    let mut config = take_pairs(&mut source, SET_AT_START);
    network::convert(&mut source, true, &mut output)?;
    limits::convert(&mut source, &mut output)?;
    if let Some(choice) = source.take_choice("protected-mode", &["yes", "no"])? {
        output.set("protected-mode", choice == "yes", "");
    }
    let needs_no_password = users::convert(&mut source, Disabled::Enforced, &mut output)?;
    refuse_unsupported(&mut source, &mut output)?;
    missing::note_missing(source.settings, &mut output);
    if !output.problems().is_empty() {
        let message =
            format!("a node cannot honour this configuration:\n  {}", output.problems().join("\n  "));
        return Err(Failure { code: EXIT_USAGE, message });
    }
    let settings =
        output.settings.iter().map(|(name, value, _)| ((*name).to_owned(), text_of(value))).collect();
    let (users, others): (Vec<_>, _) = output.commands.into_iter().partition(|words| words[0] == b"ACL");
    let word = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    config.extend(others.iter().map(|words| (word(&words[2]), word(&words[3]))));
    Ok(RedisServer {
        text: source.text,
        arguments: None,
        aclfile: source.aclfile,
        settings,
        has_addresses,
        users: users.into_iter().map(|words| words[2..].to_vec()).collect(),
        needs_no_password,
        config,
        files,
        save_points,
        has_save_directive,
        saves_at_sigterm,
        saves_at_sigint,
        renamed,
        databases,
        process,
        notes: output.notes,
        warnings: warning_about_databases(databases).into_iter().collect(),
    })
}

/// The value of a setting, as in a flag.
fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(values) => values.iter().map(text_of).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// Removes the directives with these names, and returns them with their values.
fn take_pairs(source: &mut Source, names: &[&str]) -> Vec<Pair> {
    let mut take = |name: &str| {
        let directives = match name {
            "client-output-buffer-limit" => std::mem::take(&mut source.output_buffer_limits),
            _ => source.settings.remove(name).into_iter().collect(),
        };
        let words: Vec<Vec<u8>> = directives.into_iter().flat_map(|directive| directive.arguments).collect();
        (!words.is_empty())
            .then(|| (name.to_owned(), String::from_utf8_lossy(&words.join(&b' ')).into_owned()))
    };
    names.iter().filter_map(|name| take(name)).collect()
}

fn take_files(source: &mut Source) -> Result<DataFiles, Failure> {
    source.settings.remove("dir");
    let mut take = |name: &str, default: &str| -> Result<OsString, Failure> {
        let Some(directive) = source.settings.remove(name) else { return Ok(default.into()) };
        let value = directive.value()?;
        if value.contains(&b'/') || name == "appenddirname" && matches!(value, b"" | b"." | b"..") {
            return Err(directive.invalid(format_args!("{name} must be a name, not a path")));
        }
        Ok(OsStr::from_bytes(value).to_owned())
    };
    let (dump, file) = (take("dbfilename", "dump.rdb")?, take("appendfilename", "appendonly.aof")?);
    let folder = take("appenddirname", "appendonlydir")?;
    let directory: PathBuf = source.directory.components().collect();
    Ok(DataFiles {
        dump: directory.join(dump),
        append_only_file: directory.join(&file),
        manifest: directory.join(folder).join(file).with_added_extension("manifest"),
        is_append_only: source.take_choice("appendonly", &["yes", "no"])? == Some("yes"),
        loads_truncated: source.take_choice("aof-load-truncated", &["yes", "no"])? != Some("no"),
        directory,
    })
}

fn take_save_option(source: &mut Source, name: &str) -> Result<Option<bool>, Failure> {
    let Some(directive) = source.settings.remove(name) else { return Ok(None) };
    Ok(directive.values()?.iter().filter(|option| option.ends_with("save")).map(|it| it == "save").min())
}

fn take_save_points(source: &mut Source) -> Vec<SavePoint> {
    let text = source.settings.remove("save").map(|directive| directive.arguments.join(&b' '));
    SavePoint::parse_all(&String::from_utf8_lossy(text.as_deref().unwrap_or(DEFAULT_SAVE_POINTS)))
        .unwrap_or_default()
}

/// The commands that `rename-command` gives another name. No message shows that name, which is a secret.
fn new_names(source: &Source) -> Result<Vec<[Vec<u8>; 2]>, Failure> {
    let mut renamed: Vec<[Vec<u8>; 2]> = Vec::new();
    for directive in &source.renamed_commands {
        let [old, new] = &directive.arguments[..] else { continue };
        let (old, new) = (old.to_ascii_lowercase(), new.to_ascii_lowercase());
        if quorate_commands::find_name(&old).is_none() || new.is_empty() || new == old {
            continue;
        }
        let is_taken = quorate_commands::find_name(&new).is_some()
            || renamed.iter().any(|[first, second]| *first == old || *second == new);
        if is_taken || old.contains(&b'|') {
            return Err(directive.invalid("rename-command needs a command, and a name that is not in use"));
        }
        renamed.push([old, new]);
    }
    Ok(renamed)
}

fn take_process(source: &mut Source) -> Result<Process, Failure> {
    let mut take_path = |name| -> Result<Option<PathBuf>, Failure> {
        let Some(directive) = source.take_used(name)? else { return Ok(None) };
        Ok(Some(source.directory.join(directive.path()?)))
    };
    let (log_file, pid_file) = (take_path("logfile")?, take_path("pidfile")?);
    let levels = ["debug", "verbose", "notice", "warning", "nothing"];
    let log_level = match source.take_choice("loglevel", &levels)? {
        Some("debug") => LevelFilter::Debug,
        Some("warning") => LevelFilter::Warn,
        Some("nothing") => LevelFilter::Off,
        _ => LevelFilter::Info,
    };
    let is_daemon = source.take_choice("daemonize", &["yes", "no"])? == Some("yes");
    Ok(Process { log_level, log_file, pid_file, is_daemon })
}

/// Returns a warning if Redis would have another number of databases.
fn warning_about_databases(wanted: usize) -> Option<String> {
    let count = Database::COUNT;
    (wanted != count).then(|| format!("databases is {wanted}, but a node always has {count}"))
}

/// Removes the optional addresses in `bind` that this machine does not have, and makes the others required.
fn keep_existing_addresses(source: &mut Source) -> Result<(), Failure> {
    let all = || Directive { place: "bind".into(), name: "bind".into(), arguments: vec![b"* -::*".to_vec()] };
    let bind = source.settings.entry("bind".to_owned()).or_insert_with(all);
    let exists = |host: &str| match host {
        "*" => true,
        "::*" => UdpSocket::bind(("::", 0)).is_ok(),
        _ => UdpSocket::bind((host, 0)).is_ok(),
    };
    // A node would listen at all addresses of a name, but Redis only does at the first one with IPv4.
    let resolved = |host: &str| {
        let found = (host, 0).to_socket_addrs().ok().and_then(|mut all| all.find(SocketAddr::is_ipv4));
        found.map_or_else(|| host.to_owned(), |address| address.ip().to_string()).into_bytes()
    };
    let resolved = |host: &str| if is_host_name(host) { resolved(host) } else { host.into() };
    let existing = |word: String| match word.strip_prefix('-') {
        Some(host) => exists(host).then(|| resolved(host)),
        None => Some(resolved(&word)),
    };
    bind.arguments = bind.values()?.into_iter().filter_map(existing).collect();
    Ok(())
}

/// Removes the directives about a Unix socket that have no effect in Redis.
fn drop_unused_socket_permissions(source: &mut Source) {
    let is_default = |directive: &Directive| directive.arguments.iter().flatten().all(|byte| *byte == b'0');
    let has_socket = source.settings.get("unixsocket").is_some_and(|it| it.arguments != [b""]);
    let is_permission = |name: &str| ["unixsocketperm", "unixsocketgroup"].contains(&name);
    source.settings.retain(|name, directive| !is_permission(name) || has_socket && !is_default(directive));
}

/// Reports the remaining directives that restrict access, or that make Redis another kind of server.
fn refuse_unsupported(source: &mut Source, output: &mut Output) -> Result<(), Failure> {
    for (name, harmless, remedy) in REFUSED {
        if let Some(directive) = source.settings.remove(*name)
            && (harmless.is_empty() || directive.values()?.join(" ") != *harmless)
        {
            output.problem(&directive, &format!("{name} is not supported: {remedy}"));
        }
    }
    let has_tls = output.settings.iter().any(|(name, ..)| *name == "tls-client-certificates");
    let restricts = |name: &String, _: &mut Directive| {
        let is_tuning = TLS_TUNING.iter().any(|start| name.starts_with(start));
        name.starts_with("unixsocket") || has_tls && name.starts_with("tls-") && !is_tuning
    };
    for (_, directive) in source.settings.extract_if(.., restricts) {
        let text = format!("{} is not supported, and may restrict access", directive.shown_name());
        output.problem(&directive, &text);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(text: &str) -> Result<RedisServer, Failure> {
        RedisServer::of_text(text.as_bytes(), Path::new("/start"))
    }

    fn client(text: &str) -> String {
        convert(text).unwrap().settings.into_iter().find(|(name, _)| name == "client").unwrap().1
    }

    #[test]
    fn a_node_listens_only_where_redis_would() {
        assert!(client("").starts_with("tcp:0.0.0.0:6379"));
        assert_eq!(client("bind -127.0.0.1\nport 7000"), "tcp:127.0.0.1:7000");
        assert_eq!(client("bind localhost"), "tcp:127.0.0.1:6379");
        assert_eq!(client("port 0\ndir run\nunixsocket s\nunixsocketperm 0"), "unix:/start/run/s");
        assert_eq!(client("port 0\ntls-port 1\nbind 127.0.0.1\ntls-session-caching no"), "tls:127.0.0.1:1");
    }

    #[test]
    fn a_directive_that_cannot_be_honoured_is_named() {
        for (text, name) in [
            ("port 0", "no address"),
            ("replicaof 127.0.0.1 6379", "replicaof"),
            ("cluster-enabled yes", "cluster-enabled"),
            ("loadmodule json.so", "loadmodule"),
            ("sentinel monitor a 127.0.0.1 6379 2", "sentinel"),
            ("rename-command CONFIG secret\nrename-command KEYS SECRET", "rename-command"),
            ("rename-command CONFIG get", "rename-command"),
            ("rename-command AUTH \"\"", "rename-command"),
            ("unixsocket /s\nunixsocketgroup staff", "unixsocketgroup"),
            ("tls-port 1\ntls-protocols TLSv1.3", "tls-protocols"),
            ("tls-port 1\ntls-future-check yes", "tls-future-check"),
            ("aclfile missing.acl", "missing.acl"),
            ("user a on >secret +nonsense", "+nonsense"),
            ("requirepas secret", "requirepas"),
            ("requirepass", "requirepass"),
        ] {
            let message = convert(text).unwrap_err().message;
            assert!(message.contains(name) && !message.contains("secret"), "{text}: {message}");
        }
    }

    #[test]
    fn tuning_is_named_and_the_text_has_the_same_meaning() {
        let text = "# a\ndir a\ndir b\nreplicaof NO ONE\nhz 20\ntimeout 5\ndatabases 32\nappendfilename x";
        let server = convert(text).unwrap();
        assert!(server.notes.concat().ends_with(": hz") && server.warnings[0].contains("databases is 32"));
        assert_eq!(server.config, [("timeout".to_owned(), "5".to_owned())]);
        assert_eq!(server.files.manifest, Path::new("/start/a/b/appendonlydir/x.manifest"));
        let again = RedisServer::of_text(&server.text, Path::new("/start")).unwrap();
        assert_eq!(format!("{again:?}"), format!("{server:?}"));
    }
}
