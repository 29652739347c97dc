//! The command line of `quorate`: finds the subcommand, and has those that work on the files of a node.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

mod bootstrap;
mod course;
mod generate;
mod recover;
mod restore;
mod serve;
mod simulator;

use std::ffi::OsString;
use std::process::ExitCode;

use quorate_base::text::closest;
use quorate_console::{Failure, asks_for_help, did_you_mean, panic_hook, show, to_utf8};
use quorate_migrate::{backup, export, import, import_config};
use quorate_server::settings;
use quorate_tools::{bench, demo, repl, status};

const HELP: &str = "\
quorate: a small, linearizable, Raft-replicated key-value store

Usage: quorate <command> [arguments]

Commands:
  demo [OPTIONS]                start a cluster on this machine to try it out
  serve [OPTIONS]               run one node of a durable cluster that any Redis client can use
  bootstrap [OPTIONS]           create the data directory of a node of a new cluster
  cli [OPTIONS] [COMMAND...]    send commands to a node and print the replies
  status [OPTIONS]              show the state of each node of a cluster
  backup [OPTIONS] FILE         copy all data of a running cluster to a file
  restore FILE --data DIR       create a new cluster from a backup
  import FILE|--from ADDRESS    copy a file of Redis or Valkey, or a running server, into a cluster
  import-config FILE            convert the configuration of Redis or Valkey
  export [OPTIONS] FILE         write all keys to an RDB file that Redis loads
  recover --data DIR            continue with one node after a majority was lost for ever
  bench [ADDRESS...] [OPTIONS]  measure throughput and latency of a Redis-compatible server
  course [PORT] ID OTHER-ID...  run one replica under a simulator of the networks course
  generate WHAT                 print shell completions, a manual page or a configuration file
  help [COMMAND]                show this text or the options of a command
  version                       show the version

Try it:
  quorate demo                  and in another terminal:
  quorate cli set greeting hello
  quorate status

Environment:
  QUORATE_CONNECT    for cli, status and backup: client addresses of the nodes, instead of --connect
  QUORATE_LOG        log level: error, warn, info, debug, off (default: warn for course, else info)
  QUORATE_PLACEMENT  for course: fused (one thread) or split (one thread for the socket, one for the
                     replica); default: split if there are two cores for each replica
  QUORATE_...        settings of serve; see 'quorate help serve'

Exit codes: 0 success, 1 negative result (error reply, no leader, failed check),
64 invalid arguments, 65 damaged data, 70 internal error, 74 input/output error

Packages contain the pages that messages name, such as docs/operations.md, in the directory
share/doc/quorate of /usr or /usr/local.
";

/// Runs `quorate`. Returns its exit code.
pub fn main(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    panic_hook::install();
    run(arguments.collect()).unwrap_or_else(|failure| failure.report("quorate"))
}

fn run(mut arguments: Vec<OsString>) -> Result<ExitCode, Failure> {
    if arguments.is_empty() {
        return Err(Failure::usage("no command given"));
    }
    let command = to_utf8(arguments.remove(0))?;
    if command == "cli" {
        // The arguments need not be text: keys and values can be any bytes.
        return repl::run(arguments);
    }
    if command == "sim" {
        return Err(simulator::start(&arguments));
    }
    let arguments = arguments.into_iter().map(to_utf8).collect::<Result<Vec<_>, _>>()?;
    if asks_for_help(&arguments) {
        return show(&help(Some(&command))?);
    }
    match command.as_str() {
        "backup" => backup::run(&arguments),
        "bench" => bench::run(&arguments),
        "bootstrap" => bootstrap::run(&arguments),
        "course" => course::run(&arguments),
        "demo" => demo::run(&arguments),
        "export" => export::run(&arguments),
        "generate" => generate::run(&arguments),
        "import" => import::run(&arguments),
        "import-config" => import_config::run(&arguments),
        "recover" => recover::run(&arguments),
        "restore" => restore::run(&arguments),
        "serve" => serve::run(&arguments),
        "status" => status::run(&arguments),
        "help" | "--help" | "-h" => show(&help(arguments.last().map(String::as_str))?),
        "version" | "--version" | "-V" => show(&format!("quorate {}\n", env!("CARGO_PKG_VERSION"))),
        _ => Err(unknown_command(&command)),
    }
}

fn unknown_command(name: &str) -> Failure {
    // The lines of the commands in the help text begin with two spaces and the name.
    let commands = HELP.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let hint = did_you_mean(closest(name, commands.filter(|command| !command.is_empty())));
    Failure::usage(format!("there is no command {name:?}{hint}"))
}

fn help(command: Option<&str>) -> Result<String, Failure> {
    let text = match command {
        None | Some("help" | "version") => HELP,
        Some("backup") => backup::HELP,
        Some("bench") => bench::HELP,
        Some("bootstrap") => bootstrap::HELP,
        Some("cli") => repl::HELP,
        Some("course") => course::HELP,
        Some("demo") => demo::HELP,
        Some("export") => export::HELP,
        Some("generate") => generate::HELP,
        Some("import") => import::HELP,
        Some("import-config") => import_config::HELP,
        Some("recover") => recover::HELP,
        Some("restore") => restore::HELP,
        Some("serve") => return Ok(settings::help()),
        Some("sim") => simulator::HELP,
        Some("status") => status::HELP,
        Some(name) => return Err(unknown_command(name)),
    };
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_covers_every_command_and_fits_a_terminal() {
        let commands = [
            "demo",
            "serve",
            "bootstrap",
            "cli",
            "status",
            "backup",
            "restore",
            "import",
            "import-config",
            "export",
            "recover",
            "bench",
            "course",
            "generate",
        ];
        for command in commands {
            assert!(help(Some(command)).unwrap().starts_with(&format!("quorate {command}: ")));
            assert!(HELP.contains(&format!("\n  {command} ")));
        }
        for command in commands.into_iter().map(Some).chain([None]) {
            for line in help(command).unwrap().lines() {
                assert!(line.chars().count() <= 100 && !line.ends_with(' '), "{line:?}");
            }
        }
    }
}
