//! `quorate recover`: turns one surviving node into a new cluster after a majority was lost.

use std::io::{self, BufRead, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{ArgAction, ArgMatches, Command};
use quorate_console::arguments::{self, number, option, required, switch, values};
use quorate_console::{EXIT_FAILED, Failure};
use quorate_raft::{Index, NodeId};
use quorate_server::data_directory::new_cluster;
use quorate_server::data_directory::recover::recover_without;

const DESCRIPTION: &str = "\
The node must be stopped. It becomes a new cluster with one member and all data that it has. Writes that \
only the other nodes have received are lost, so use the node with the latest log entry. The old files are \
kept in the data directory.

Do not use this while a majority can still be started: the cluster then continues by itself.";

const NOTES: &str = "\
Exit codes: 0 success, 1 not confirmed, or a log entry ends the process, 64 invalid arguments, or the node \
is running, 65 damaged data, 74 input/output error";

pub(crate) fn command() -> Command {
    arguments::command("recover", "continue with one node after a majority was lost for ever")
        .before_help(DESCRIPTION)
        .arg(option("data", "DIR", "the data directory of the node").required(true))
        .arg(number("id", 0..=u16::MAX, "the id of the node").default_value("1"))
        .arg(
            number("skip", 1..=u64::MAX, "leave out this log entry; can be repeated")
                .action(ArgAction::Append),
        )
        .arg(switch("yes", "do not ask for confirmation"))
        .after_help(NOTES)
}

pub(crate) fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    quorate_server::allocator::avoid_gaps();
    let (data, id) = (PathBuf::from(required::<String>(matches, "data")), NodeId(required(matches, "id")));
    let skipped = values(matches, "skip").into_iter().map(Index).collect();
    let old = recover_without(&data, id, &skipped, |description| {
        eprint!("{description}");
        Ok(matches.get_flag("yes") || confirm()?)
    })?;
    let Some(old) = old else {
        eprintln!("nothing was changed");
        return Ok(ExitCode::from(EXIT_FAILED));
    };
    eprint!("recovered {}. {}", data.display(), new_cluster::next_steps(&data, id));
    eprintln!("The old files are in {}. Delete them when everything works.", old.display());
    Ok(ExitCode::SUCCESS)
}

fn confirm() -> Result<bool, Failure> {
    if !io::stdin().is_terminal() {
        eprintln!("To continue without a terminal, use --yes.");
        return Ok(false);
    }
    eprint!("Continue with this node alone? Type yes: ");
    let mut line = String::new();
    let read = io::stdin().lock().read_line(&mut line);
    read.map_err(|error| Failure::io(format!("cannot read the answer: {error}")))?;
    Ok(line.trim() == "yes")
}
