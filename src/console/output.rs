//! What the program writes: results to stdout, log lines and the progress to stderr.

use std::fs::OpenOptions;
use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use env_logger::Target;
use log::{LevelFilter, Log, Metadata, Record};
use quorate_base::escape::printable;

use super::failure::Failure;
use super::input::to_utf8;

/// Log levels that `QUORATE_LOG` accepts.
const LOG_LEVELS: [LevelFilter; 5] =
    [LevelFilter::Error, LevelFilter::Warn, LevelFilter::Info, LevelFilter::Debug, LevelFilter::Off];

/// Sends log lines to stderr. Each line contains the name of the replica, so that the logs of several
/// replicas can be merged. `QUORATE_LOG` overrides the default level.
pub fn start_log(replica: &str, default_level: LevelFilter) -> Result<(), Failure> {
    start_log_in(None, replica, default_level)
}

/// Like [`start_log`]. If there is a `file`, the lines are appended to that.
pub fn start_log_in(file: Option<PathBuf>, replica: &str, default_level: LevelFilter) -> Result<(), Failure> {
    let level = match std::env::var_os("QUORATE_LOG") {
        Some(level) if !level.is_empty() => parse_log_level(&to_utf8(level)?)?,
        _ => default_level,
    };
    let replica = replica.to_owned();
    let logger = env_logger::Builder::new()
        .target(file.map_or(Target::Stderr, |path| Target::Pipe(Box::new(LogFile(path)))))
        .filter_level(level)
        // Their messages repeat errors that we report, and can contain signed addresses.
        .filter_module("rustls", LevelFilter::Off)
        .filter_module("ureq", LevelFilter::Off)
        .format(move |out, record| {
            // A message can contain text of a client or of another node, which must not begin a new line.
            let message = record.args().to_string();
            writeln!(
                out,
                "{} {replica} {} {}",
                quorate_runtime::timestamp(),
                record.level(),
                printable(&message)
            )
        })
        .build();
    log::set_max_level(logger.filter());
    log::set_boxed_logger(Box::new(Logger(logger)))
        .map_err(|error| Failure::io(format!("cannot start the log: {error}")))
}

/// Is opened for each line, because logrotate renames the file of Redis without sending a signal.
struct LogFile(PathBuf);

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        match OpenOptions::new().create(true).append(true).open(&self.0) {
            Ok(mut file) => file.write(line),
            Err(_) => std::io::stderr().write(line),
        }
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Marks each log line as a call that can hang: stderr may be a full pipe, or a file on a frozen disk.
struct Logger(env_logger::Logger);

impl Log for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.0.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        quorate_runtime::file_call(|| self.0.log(record));
    }

    fn flush(&self) {}
}

pub(super) fn parse_log_level(text: &str) -> Result<LevelFilter, Failure> {
    let found = LOG_LEVELS.into_iter().find(|level| level.as_str().eq_ignore_ascii_case(text.trim()));
    found.ok_or_else(|| {
        let names = LOG_LEVELS.map(|level| level.as_str().to_lowercase()).join(", ");
        Failure::usage(format!("QUORATE_LOG is {text:?}, which is not a log level; use one of {names}"))
    })
}

/// Prints a line to stdout, for a parent process that waits for it. Ignores errors.
pub fn announce(line: &str) {
    let _ = print(&format!("{line}\n"));
}

/// Whether a person reads stdout, and not a program.
pub fn stdout_is_terminal() -> bool {
    std::io::stdout().is_terminal()
}

/// Whether output may contain colors: stdout is a terminal that knows them, and the user has not disabled
/// them (<https://no-color.org>).
pub fn stdout_has_colors() -> bool {
    let variable = |name: &str| std::env::var_os(name).unwrap_or_default();
    stdout_is_terminal() && variable("NO_COLOR").is_empty() && variable("TERM") != "dumb"
}

/// Writes to stdout. A closed pipe is not an error.
pub fn print(text: &str) -> Result<(), Failure> {
    show_bytes(text.as_bytes()).map(drop)
}

/// Prints the result of a command, and returns the exit code for success.
pub fn show(text: &str) -> Result<ExitCode, Failure> {
    print(text).map(|()| ExitCode::SUCCESS)
}

/// Writes to stdout. Returns `false` if the pipe is closed.
pub fn show_bytes(bytes: &[u8]) -> Result<bool, Failure> {
    let mut out = std::io::stdout();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::io(format!("cannot write to stdout: {error}"))),
    }
}

/// Overwrites the progress line on stderr if that is a terminal. An empty `line` erases it.
pub fn show_progress(line: &str) {
    let mut out = std::io::stderr();
    if out.is_terminal() {
        // Progress is not essential.
        let _ = out.write_all(format!("\r\x1b[K{line}").as_bytes()).and_then(|()| out.flush());
    }
}
