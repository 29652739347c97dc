//! `quorate serve`: runs one durable node.

use std::process::ExitCode;

use clap::{ArgMatches, Command};
use log::LevelFilter;
use quorate_console::{Failure, arguments, show, start_log};
use quorate_server::allocator;
use quorate_server::settings::{self, Action, Settings};

const DESCRIPTION: &str = "\
A single node:
  quorate serve --data /var/lib/quorate --bootstrap

One of three nodes (--peers is the same on all of them):
  quorate serve --id 1 --data /var/lib/quorate --client tcp:127.0.0.1:6379 --auto-membership \\
    --peer-secret-file /etc/quorate/secret \\
    --peers 1=tcp:10.0.0.1:16379,2=tcp:10.0.0.2:16379,3=tcp:10.0.0.3:16379";

const NOTES: &str = "\
An ADDRESS is unix:PATH, tcp:HOST:PORT or tls:HOST:PORT. To set several, repeat the flag or use commas.

A flag overrides the environment variable (QUORATE_ELECTION_TIMEOUT for --election-timeout), which \
overrides the configuration file. QUORATE_CONFIG can name that file. QUORATE_PASSWORD can contain the \
first password instead of --password-file. QUORATE_LOG sets the log level (error, warn, info, debug, off).

SIGTERM or SIGINT stops the node. SIGHUP reloads the certificates.

Exit codes: 0 stopped by a signal, 64 invalid arguments, 65 damaged data, 70 internal error, 74 \
input/output error";

pub(crate) fn command() -> Command {
    arguments::command("serve", "run one node of a durable cluster that any Redis client can use")
        .override_usage("quorate serve --data DIR [OPTIONS]")
        .before_help(DESCRIPTION)
        .args(settings::flags())
        .after_help(NOTES)
}

/// Runs a node until a signal arrives or an error occurs.
pub(crate) fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    allocator::restart_with_small_pages();
    match settings::read(matches, std::env::vars_os())? {
        Action::Serve(settings) => quorate_server::serve(&settings).map(|()| ExitCode::SUCCESS),
        Action::Check(settings, text) => check(&settings, &text),
    }
}

/// Implements `--check-config`: prints `text`, which lists the settings, and reads the files that they name.
pub(crate) fn check(settings: &Settings, text: &str) -> Result<ExitCode, Failure> {
    start_log(&settings.id.to_string(), LevelFilter::Warn)?;
    let shown = show(text)?;
    quorate_server::check_files(settings)?;
    Ok(shown)
}
