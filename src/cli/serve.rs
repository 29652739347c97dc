//! `quorate serve`: runs one durable node.

use std::process::ExitCode;

use log::LevelFilter;
use quorate_console::{Failure, show, start_log};
use quorate_server::allocator;
use quorate_server::settings::{self, Action, Settings};

/// Runs a node until a signal arrives or an error occurs.
pub(crate) fn run(arguments: &[String]) -> Result<ExitCode, Failure> {
    allocator::restart_with_small_pages();
    match settings::read(arguments, std::env::vars_os())? {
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
