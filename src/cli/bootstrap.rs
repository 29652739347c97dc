//! `quorate bootstrap`: creates the data directory of a node of a new cluster.

use std::process::ExitCode;

use clap::{ArgMatches, Command};
use log::LevelFilter;
use quorate_console::{Failure, arguments, show, start_log};
use quorate_server::data_directory;
use quorate_server::settings::{self, Action};

use crate::serve;

const DESCRIPTION: &str = "\
This does the same as the first start of 'quorate serve --bootstrap', but does not start the node. Use \
this command if a service manager starts the node, always with the same command line. Run it once for each \
node of the new cluster. Do not run it again for a node that has lost its disk: replace the node with \
'quorate member replace'.";

const NOTES: &str = "\
All settings of 'quorate serve' can be used. They are checked, but only the name of the cluster and \
the ids of its nodes are stored.

Exit codes: 0 success, 64 invalid settings, or the directory exists already, 74 input/output error";

pub(crate) fn command() -> Command {
    arguments::command("bootstrap", "create the data directory of a node of a new cluster")
        .before_help(DESCRIPTION)
        .args(settings::flags())
        .after_help(NOTES)
}

pub(crate) fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let settings = match settings::read(matches, std::env::vars_os())? {
        Action::Serve(settings) => *settings,
        Action::Check(settings, text) => return serve::check(&settings, &text),
    };
    let (data, id) = (settings.data.clone(), settings.id);
    start_log(&id.to_string(), LevelFilter::Warn)?;
    let founders = data_directory::bootstrap(settings)?;
    show(&format!("{data} is ready for node {id} of a new cluster of {founders}\n"))
}
