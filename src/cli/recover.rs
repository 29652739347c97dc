//! `quorate recover`: turns one surviving node into a new cluster after a majority was lost.

use std::io::{self, BufRead, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;

use quorate_console::{EXIT_FAILED, Failure, wrong_argument};
use quorate_raft::NodeId;
use quorate_server::data_directory::new_cluster;
use quorate_server::data_directory::recover::recover;

pub(crate) const HELP: &str = "\
quorate recover: continue with one node after a majority was lost for ever

Usage: quorate recover --data DIR [--id N] [--yes]

The node must be stopped. It becomes a new cluster with one member and all data that it has. Writes
that only the other nodes have received are lost, so use the node with the latest log entry. The old
files are kept in the data directory.

Do not use this while a majority can still be started: the cluster then continues by itself.

Options:
  --data DIR         the data directory of the node
  --id N             the id of the node (default: 1)
  --yes              do not ask for confirmation
  --help             show this text

Exit codes: 0 success, 1 not confirmed, 64 invalid arguments, or the node is running,
65 damaged data, 74 input/output error
";

struct RecoverOptions {
    data: PathBuf,
    id: NodeId,
    is_confirmed: bool,
}

pub(crate) fn run(arguments: &[String]) -> Result<ExitCode, Failure> {
    let RecoverOptions { data, id, is_confirmed } = RecoverOptions::parse(arguments)?;
    let old = recover(&data, id, |description| {
        eprint!("{description}");
        Ok(is_confirmed || confirm()?)
    })?;
    let Some(old) = old else {
        eprintln!("nothing was changed");
        return Ok(ExitCode::from(EXIT_FAILED));
    };
    eprint!("recovered {}. {}", data.display(), new_cluster::next_steps(&data, id));
    eprintln!("The old files are in {}. Delete them when everything works.", old.display());
    Ok(ExitCode::SUCCESS)
}

impl RecoverOptions {
    fn parse(arguments: &[String]) -> Result<RecoverOptions, Failure> {
        use lexopt::prelude::{Long, ValueExt};
        let usage = |message: &str| Failure::usage_of("recover", message);
        let wrong = |error: lexopt::Error| wrong_argument("recover", HELP, &error);
        let (mut data, mut id, mut is_confirmed) = (None, 1, false);
        let mut parser = lexopt::Parser::from_args(arguments);
        while let Some(argument) = parser.next().map_err(wrong)? {
            match argument {
                Long("data") => data = Some(parser.value().map_err(wrong)?.into()),
                Long("id") => id = parser.value().and_then(|id| id.parse()).map_err(wrong)?,
                Long("yes") => is_confirmed = true,
                other => return Err(wrong(other.unexpected())),
            }
        }
        let data = data.ok_or_else(|| usage("the data directory is missing; use --data DIR"))?;
        Ok(RecoverOptions { data, id: NodeId(id), is_confirmed })
    }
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
