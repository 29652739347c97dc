//! `redis-server` and `valkey-server`: runs a node with the command line and the configuration of Redis.
//!
//! The program reads the configuration, and executes itself again with the directives in a variable instead
//! of arguments. So other users cannot see a password in the list of processes, as with Redis, and a node
//! that restarts itself still has the directives that came from stdin.

use std::ffi::{OsStr, OsString};
use std::fs::{self, OpenOptions};
use std::io::{self, BufRead, BufReader};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::{env, process};

use log::{debug, info, warn};
use quorate_console::{EXIT_FAILED, Failure, show, start_log_in, to_utf8};
use quorate_migrate::import_config::{Origin, RedisServer};
use quorate_server::data_directory::SUBDIRECTORY;
use quorate_server::redis_files::{ProcessFiles, ReplacedServer, Replacement};
use quorate_server::settings::{self, Settings};
use quorate_server::{ConfigurationFiles, Declared, Draft, Edits};

use crate::redis_volume;

/// The text before each address in the setting `client`, which makes its listener a single server.
const LISTENER_ROLE: &str = "single=";

/// The version of Redis that `--version` reports.
pub(crate) const VERSION: &str = "8.8.0";

/// Contains the directives when the program has executed itself again.
const DIRECTIVES_VARIABLE: &str = "REDIS_SERVER_DIRECTIVES";

/// Contains [`RedisServer::arguments`] beside the directives.
const ARGUMENTS_VARIABLE: &str = "REDIS_SERVER_ARGUMENTS";

/// If it is `no`, `protected-mode` is off by default, as in the official container images.
const PROTECTED_MODE_VARIABLE: &str = "REDIS_PROTECTED_MODE_DEFAULT";

/// Variables with which other images than the official ones get a password.
const FOREIGN_VARIABLES: [&str; 4] =
    ["REDIS_PASSWORD", "REDIS_PASSWORD_FILE", "VALKEY_PASSWORD", "REDIS_ARGS"];

const HELP: &str = "\
[FILE] [--DIRECTIVE VALUE ...] [-]

Runs a node of quorate with a configuration of Redis: that in FILE, then that on stdin if the first or
the last argument is -, and then the options. For example:

  redis-server /etc/redis/redis.conf --port 6380 --requirepass secret

A start imports the files of Redis in the directory 'dir', and a stop writes them. With the variable
REDIS_SAVE_ONLY=yes, the node stops as soon as it has its data. The settings of 'quorate serve' can
be variables such as QUORATE_PEERS. See docs/migration.md.

Exit codes: 0 stopped by a signal or SHUTDOWN, 1 data would be lost or does not fit, 64 a directive is
not supported, 65 an invalid directive or damaged data, 70 internal error, 74 input/output error
";

pub(crate) fn run(name: &str, arguments: &[OsString]) -> Result<ExitCode, Failure> {
    match arguments.first().and_then(|word| word.to_str()) {
        Some("-v" | "--version") => {
            let ours = env!("CARGO_PKG_VERSION");
            return show(&format!("Redis server v={VERSION} bits={} (quorate {ours})\n", usize::BITS));
        }
        Some("-h" | "--help") => return show(&format!("Usage: {name} {HELP}")),
        _ => {}
    }
    let directory = env::current_dir()
        .map_err(|error| Failure::io(format!("cannot find the working directory: {error}")))?;
    if let Some(text) = env::var_os(DIRECTIVES_VARIABLE).filter(|_| arguments.is_empty()) {
        let arguments = env::var_os(ARGUMENTS_VARIABLE).filter(|it| !it.is_empty());
        let origin = Origin::new(text.as_bytes(), arguments.as_deref().map(OsStr::as_bytes), &directory)?;
        return serve(name, RedisServer::of_text(text.as_bytes(), &directory)?, Files(origin));
    }
    let server = RedisServer::of_arguments(arguments, io::stdin(), &directory)?;
    // Later errors may only appear in the log file.
    read_settings(&server)?;
    execute_again(name, &server)
}

/// Whether the node only writes the files of Redis, which a killed one has not done.
fn saves_only() -> bool {
    env::var_os("REDIS_SAVE_ONLY").is_some_and(|value| value == "yes")
}

fn read_settings(server: &RedisServer) -> Result<Settings, Failure> {
    let is_protected = env::var_os(PROTECTED_MODE_VARIABLE).is_none_or(|value| value != "no");
    let mut defaults = vec![
        ("data".to_owned(), to_utf8(server.files.directory.join(SUBDIRECTORY).into())?),
        ("protected-mode".to_owned(), is_protected.to_string()),
        // Redis accepts even longer values.
        ("value-bytes-max".to_owned(), "64m".to_owned()),
    ];
    let mut directives = Vec::new();
    for (name, value) in server.settings.iter().cloned() {
        if name == "client" {
            let addresses: Vec<String> = value.split(',').map(|it| [LISTENER_ROLE, it].concat()).collect();
            let list = if server.has_addresses { &mut directives } else { &mut defaults };
            list.push((name, addresses.join(",")));
        } else {
            directives.push((name, value));
        }
    }
    settings::read_for_redis(&defaults, &directives, env::vars_os())
}

/// Replaces this process by the node, or starts the node in the background and waits until it is ready.
fn execute_again(name: &str, server: &RedisServer) -> Result<ExitCode, Failure> {
    let cannot_start = |error: io::Error| match error.kind() {
        io::ErrorKind::ArgumentListTooLong => Failure::usage("the directives are too long; use an aclfile"),
        _ => Failure::io(format!("cannot start the node: {error}")),
    };
    let mut command = Command::new(env::current_exe().map_err(cannot_start)?);
    command.arg0(name).env(DIRECTIVES_VARIABLE, OsStr::from_bytes(&server.text));
    command.env(ARGUMENTS_VARIABLE, OsStr::from_bytes(server.arguments.as_deref().unwrap_or_default()));
    // A service manager that waits for a notification needs the process in the foreground.
    let is_daemon = server.process.is_daemon && env::var_os("NOTIFY_SOCKET").is_none() && !saves_only();
    if let Some(path) = &server.process.log_file {
        let file = OpenOptions::new().create(true).append(true).open(path);
        command
            .stderr(file.map_err(|error| Failure::io(format!("cannot open {}: {error}", path.display())))?);
    } else if is_daemon {
        command.stderr(Stdio::null());
    }
    if !is_daemon {
        return Err(cannot_start(command.exec()));
    }
    command.stdin(Stdio::null()).stdout(Stdio::piped()).process_group(0);
    let mut node = command.spawn().map_err(cannot_start)?;
    let mut output = BufReader::new(node.stdout.take().expect("it is a pipe"));
    if output.read_line(&mut String::new()).map_err(cannot_start)? > 0 {
        return Ok(ExitCode::SUCCESS);
    }
    let code = node.wait().map_err(cannot_start)?.code().and_then(|code| u8::try_from(code).ok());
    let message =
        "the node has ended. The reason is in its logfile, or is shown with --daemonize no".to_owned();
    Err(Failure { code: code.filter(|code| *code > 0).unwrap_or(EXIT_FAILED), message })
}

fn serve(name: &str, mut server: RedisServer, files: Files) -> Result<ExitCode, Failure> {
    let settings = read_settings(&server)?;
    start_log_in(server.process.log_file.clone(), &settings.id.to_string(), server.process.log_level)?;
    // Health checks such as `pgrep redis-server` look for this name.
    if let Err(error) = fs::write("/proc/self/comm", name) {
        debug!("cannot set the name of the process: {error}");
    }
    info!("quorate {} runs as {name}, with its data in {}", env!("CARGO_PKG_VERSION"), settings.data);
    server.notes.iter().for_each(|note| info!("{note}"));
    server.warnings.iter().for_each(|warning| warn!("{warning}"));
    for variable in
        FOREIGN_VARIABLES.iter().filter(|it| server.needs_no_password && env::var_os(it).is_some())
    {
        warn!("{variable} has no effect, as in the official image of Redis; a password needs --requirepass");
    }
    let volume = redis_volume::prepare(&server.files, &settings)?;

    let pid_file = server.process.pid_file.take().filter(|path| write_pid_file(path));
    let process = ProcessFiles {
        config_file: files.0.file().map(Path::to_owned),
        acl_file: server.aclfile.clone(),
        log_file: server.process.log_file.clone(),
        pid_file: pid_file.clone(),
        is_daemon: server.process.is_daemon,
    };

    let by_name = ReplacedServer { is_valkey: name.starts_with("valkey"), version: String::new() };
    let replacement = Replacement {
        server: volume.replaced_server().unwrap_or(by_name),
        volume,
        is_alone: settings.is_alone(),
        saves_only: saves_only(),
        save_points: std::mem::take(&mut server.save_points),
        has_save_directive: server.has_save_directive,
        saves_at_sigterm: server.saves_at_sigterm,
        saves_at_sigint: server.saves_at_sigint,
        renamed: std::mem::take(&mut server.renamed),
        databases: server.databases,
        process,
    };

    let served =
        quorate_server::serve_declared(&settings, files.declared(server), Box::new(files), replacement);
    if let Some(Err(error)) = pid_file.map(fs::remove_file) {
        warn!("cannot remove the pidfile: {error}");
    }
    served.map(|()| ExitCode::SUCCESS)
}

/// Gives the node access to the files of its configuration.
struct Files(Origin);

impl Files {
    fn declared(&self, server: RedisServer) -> Declared {
        let (has_file, has_aclfile) = (self.0.file().is_some(), server.aclfile.is_some());
        Declared { users: server.users, config: server.config, has_file, has_aclfile }
    }
}

impl ConfigurationFiles for Files {
    fn read(&self, drafts: &[Draft]) -> Result<Declared, Failure> {
        let server = self.0.read(drafts)?;
        read_settings(&server)?;
        Ok(self.declared(server))
    }

    fn edit(&self, edits: &Edits) -> Result<Vec<Draft>, Failure> {
        self.0.edit(&edits.users, &edits.settings)
    }
}

/// Returns whether the file was written. Redis runs without it, too. The file of a running process is kept.
fn write_pid_file(path: &Path) -> bool {
    let other = fs::read_to_string(path).ok().and_then(|text| text.trim().parse::<u32>().ok());
    let is_server =
        |id| fs::read_to_string(format!("/proc/{id}/comm")).is_ok_and(|it| it.ends_with("-server\n"));
    let written = match other.filter(|id| *id != process::id() && is_server(*id)) {
        Some(id) => Err(io::Error::other(format!("it belongs to process {id}"))),
        None => fs::write(path, format!("{}\n", process::id())),
    };
    written.inspect_err(|error| warn!("cannot write the pidfile {}: {error}", path.display())).is_ok()
}
