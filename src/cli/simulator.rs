//! `quorate sim`: starts `quorate-sim`, which was a part of this program before release 0.2.0.

use std::env;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use quorate_console::{Failure, arguments};

const SIMULATOR: &str = "quorate-sim";

const DESCRIPTION: &str = "\
quorate-sim is a program of its own, and no part of the packages. To build it, run './run.py build' in a \
clone of the source code. 'quorate-sim --help' shows its options.";

/// Only for the help text: the simulator parses its arguments itself.
pub(super) fn command() -> clap::Command {
    arguments::command("sim", "start quorate-sim, which tests clusters in a simulator")
        .before_help(DESCRIPTION)
}

/// Replaces this process with the simulator. Returns only if that fails.
pub(super) fn start(arguments: &[OsString]) -> Failure {
    let beside = env::current_exe().ok().map(|program| program.with_file_name(SIMULATOR));
    // A name without a directory is searched on PATH.
    let program = beside.filter(|program| program.is_file()).unwrap_or_else(|| PathBuf::from(SIMULATOR));
    let error = Command::new(&program).args(arguments).exec();
    match error.kind() {
        ErrorKind::NotFound => Failure::usage_of(
            "sim",
            "the simulator is a program of its own, quorate-sim, which is not installed",
        ),
        _ => Failure::io(format!("cannot start {}: {error}", program.display())),
    }
}
