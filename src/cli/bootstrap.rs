//! `quorate bootstrap`: creates the data directory of a node of a new cluster.

use std::process::ExitCode;

use log::LevelFilter;
use quorate_console::{Failure, show, start_log};
use quorate_server::data_directory;
use quorate_server::settings::{self, Action};

use crate::serve;

pub(crate) const HELP: &str = "\
quorate bootstrap: create the data directory of a node of a new cluster

Usage: quorate bootstrap [--config FILE] [OPTIONS]

This does the same as the first start of 'quorate serve --bootstrap', but does not start the node.
Use this command if a service manager starts the node, always with the same command line. Run it
once for each node of the new cluster. Do not run it again for a node that has lost its disk:
replace the node with RAFT.ADD.

Options:
  --config FILE  read settings from a TOML file, as 'quorate serve' does
  --help         show this text

All settings of 'quorate serve' can be used, too. They are checked, but only the name of the cluster
and the ids of its nodes are stored.

Exit codes: 0 success, 64 invalid settings, or the directory exists already, 74 input/output error
";

pub(crate) fn run(arguments: &[String]) -> Result<ExitCode, Failure> {
    let settings = match settings::read(arguments, std::env::vars_os())? {
        Action::Serve(settings) => *settings,
        Action::Check(settings, text) => return serve::check(&settings, &text),
    };
    let (data, id) = (settings.data.clone(), settings.id);
    start_log(&id.to_string(), LevelFilter::Warn)?;
    let founders = data_directory::bootstrap(settings)?;
    show(&format!("{data} is ready for node {id} of a new cluster of {founders}\n"))
}
