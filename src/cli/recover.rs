//! `quorate recover`: turns one surviving node into a new cluster after a majority was lost.

use std::io::{self, BufRead, IsTerminal};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgMatches, Command};
use quorate_base::limits::CLIENT_ADDRESS_BYTES_MAX;
use quorate_client::AccessOptions;
use quorate_console::arguments::{self, number, option, required, switch, values};
use quorate_console::{EXIT_FAILED, Failure};
use quorate_net::{Address, Url, quote_address};
use quorate_raft::{Index, MEMBERS_MAX, NodeId};
use quorate_server::data_directory::new_cluster;
use quorate_server::data_directory::recover::{RecoveryOptions, forget_successor, recover_with};

use crate::survivors;

const DESCRIPTION: &str = "\
The node must be stopped. It becomes a new cluster with one member and all data that it has. Writes that \
only the other nodes have received are lost, so use the node that --choose names. The old files are kept \
in the data directory. Old nodes stop serving if the node was one of their voters and keeps its address, \
or if --replaces names them.

Do not use this while a majority can still be started: the cluster then continues by itself.";

const NOTES: &str = "\
Exit codes: 0 success, 1 not confirmed, nothing was chosen or undone, or a log entry ends the process, \
64 invalid arguments, or the node is running, 65 damaged data, 74 input/output error";

pub(crate) fn command() -> Command {
    let choose = "only name the node to recover, among these: the client address of a running node, or \
        ID=DIR for a stopped one";
    let choose = option("choose", "NODE,...", choose).value_delimiter(',').action(ArgAction::Append);
    let undo = switch("undo", "let this superseded node serve again after its next start; it may be running");
    arguments::command("recover", "continue with one node after a majority was lost for ever")
        .before_help(DESCRIPTION)
        .arg(option("data", "DIR", "the data directory of the node").required_unless_present("choose"))
        .arg(number("id", 0..=u16::MAX, "the id of the node").default_value("1"))
        .arg(
            number("skip", 1..=u64::MAX, "leave out this log entry; can be repeated")
                .action(ArgAction::Append),
        )
        .arg(switch("yes", "do not ask for confirmation"))
        .arg(replaces_option())
        .arg(choose.conflicts_with_all(["data", "id", "skip", "yes", "replaces", "undo"]))
        .arg(undo.conflicts_with_all(["skip", "replaces"]))
        .args(AccessOptions::arguments().map(|option| option.conflicts_with("data")))
        .after_help(NOTES)
}

/// The option `--replaces`.
pub(crate) fn replaces_option() -> Arg {
    let help = "peer addresses of old nodes: for 30 days, the new cluster makes them stop serving";
    let parse = |text: &str| {
        let address = match Address::parse_only(text, Url::Peer) {
            Ok(_) if text.len() > "tcp:".len() + CLIENT_ADDRESS_BYTES_MAX => Err("too long".to_owned()),
            parsed => parsed.map(|address| address.to_string()),
        };
        address.map_err(|reason| format!("invalid address {} ({reason})", quote_address(text)))
    };
    option("replaces", "ADDRESS,...", help).value_delimiter(',').action(ArgAction::Append).value_parser(parse)
}

/// The addresses in `--replaces` of this command. They are stored in each membership.
pub(crate) fn replaced_addresses(matches: &ArgMatches, command: &str) -> Result<Vec<String>, Failure> {
    let too_many = || Failure::usage_of(command, format!("--replaces takes at most {MEMBERS_MAX} addresses"));
    Some(values(matches, "replaces")).filter(|all| all.len() <= MEMBERS_MAX).ok_or_else(too_many)
}

pub(crate) fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    quorate_server::allocator::avoid_gaps();
    if matches.contains_id("choose") {
        return survivors::run(matches);
    }
    let (data, id) = (PathBuf::from(required::<String>(matches, "data")), NodeId(required(matches, "id")));
    if matches.get_flag("undo") {
        return undo(&data);
    }
    let skipped = values(matches, "skip").into_iter().map(Index).collect();
    let options = RecoveryOptions { skipped, replaces: replaced_addresses(matches, "recover")? };
    let old = recover_with(&data, id, &options, |description| {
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

fn undo(data: &Path) -> Result<ExitCode, Failure> {
    let state = if forget_successor(data)? { "is no longer" } else { "is not" };
    eprintln!(
        "{} {state} marked as superseded. Do this for each old node. Stop the nodes of the successor and \
         empty their directories, or it supersedes them again; back it up first to keep its writes. Then \
         restart the old nodes.\n\
         If they are a shard, a restart is not enough, because the other shards remember the successor. Stop \
         the old nodes, and recover the one that --choose names.",
        data.display()
    );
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
