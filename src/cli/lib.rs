//! The command line of `quorate`: finds the subcommand, and has those that work on the files of a node. Under
//! the names `redis-server` and `redis-cli`, the program takes their command lines instead.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

mod bootstrap;
mod course;
mod fill_secret;
mod generate;
mod recover;
mod redis_server;
mod redis_volume;
mod restore;
mod serve;
mod simulator;
mod survivors;

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use clap::{ArgMatches, Command};
use quorate_base::text::closest;
use quorate_console::arguments::{self, asks_for_help, switch};
use quorate_console::{Failure, did_you_mean, panic_hook, show, to_utf8};
use quorate_migrate::{archive, backup, export, import, import_config};
use quorate_tools::{bench, demo, member, repl, setup, shard, status};

const NOTES: &str = "\
Try it:
  quorate demo                    start a cluster; then, in another terminal:
  quorate cli set greeting hello  write a key
  quorate status                  show the nodes

Environment:
  QUORATE_CONNECT    client addresses of the nodes, instead of --connect
  QUORATE_TLS_CA     instead of --tls-ca; likewise QUORATE_TLS_CERT, QUORATE_TLS_KEY, QUORATE_USER
                     and QUORATE_PASSWORD_FILE
  QUORATE_CLIENT_CONFIG
                     a TOML file with these options and 'connect' as keys (default:
                     ~/.config/quorate/client.toml, else /etc/quorate/client.toml)
  QUORATE_LOG        log level: error, warn, info, debug, off (default: warn for course, else info)
  QUORATE_PLACEMENT  for course: fused (one thread) or split (one thread for the socket, one for the
                     replica); default: split if there are two cores for each replica
  QUORATE_...        settings of serve; see 'quorate help serve'

Exit codes: 0 success, 1 negative result (error reply, no leader, failed check), 64 invalid arguments, \
65 damaged data, 70 internal error, 74 input/output error

Packages contain the pages that messages name, such as docs/repair/node-down.md, in the directory \
share/doc/quorate of /usr or /usr/local.";

/// The definition of a subcommand, and the function that runs it.
type Subcommand = (fn() -> Command, fn(&ArgMatches) -> Result<ExitCode, Failure>);

/// The subcommands, in the order of the help text.
const SUBCOMMANDS: [Subcommand; 19] = [
    (demo::command, demo::run),
    (setup::command, setup::run),
    (serve::command, serve::run),
    (bootstrap::command, bootstrap::run),
    (repl::command, repl::run),
    (status::command, status::run),
    (member::command, member::run),
    (shard::command, shard::run),
    (backup::command, backup::run),
    (archive::command, archive::run),
    (restore::command, restore::run),
    (import::command, import::run),
    (import_config::command, import_config::run),
    (export::command, export::run),
    (recover::command, recover::run),
    (bench::command, bench::run),
    (course::command, course::run),
    (fill_secret::command, fill_secret::run),
    (generate::command, |matches| generate::run(matches, program())),
];

/// The whole command line, for help texts, completions and the manual page.
fn program() -> Command {
    let subcommands = SUBCOMMANDS.map(|(command, _)| command());
    arguments::command("quorate", "a small, linearizable, Raft-replicated key-value store")
        .override_usage("quorate <COMMAND> [ARGUMENTS]")
        .arg(switch("version", "show the version").short('V'))
        .subcommands(subcommands)
        .subcommand(Command::new("version").about("show the version").disable_help_flag(true))
        .disable_help_subcommand(false)
        .after_help(NOTES)
}

/// Runs `quorate`. Returns its exit code.
pub fn main(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    panic_hook::install();
    run(arguments.collect()).unwrap_or_else(|failure| failure.report("quorate"))
}

/// Runs the program that was started under this name or path: `quorate`, or a program of Redis or Valkey.
pub fn main_with_name(path: &OsStr, arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let name = Path::new(path).file_name().and_then(OsStr::to_str).unwrap_or_default();
    let run = match name {
        "redis-server" | "valkey-server" => redis_server::run,
        "redis-cli" | "valkey-cli" => redis_cli,
        _ => return main(arguments),
    };
    panic_hook::install();
    run(name, &arguments.collect::<Vec<_>>()).unwrap_or_else(|failure| failure.report(name))
}

fn redis_cli(name: &str, arguments: &[OsString]) -> Result<ExitCode, Failure> {
    match arguments.first().and_then(|word| word.to_str()) {
        Some("-v" | "--version") => {
            show(&format!("{name} {} (quorate {})\n", redis_server::VERSION, env!("CARGO_PKG_VERSION")))
        }
        _ => Ok(repl::run_as_redis_cli(name, arguments)),
    }
}

fn run(mut words: Vec<OsString>) -> Result<ExitCode, Failure> {
    if words.is_empty() {
        return Err(Failure::usage("no command given"));
    }
    let name = to_utf8(words.remove(0))?;
    if name == "sim" {
        return Err(simulator::start(&words));
    }
    // The arguments of `cli` are keys and values, which can be any bytes, and also `--help`.
    if name != "cli" {
        let texts = words.iter().cloned().map(to_utf8).collect::<Result<Vec<_>, _>>()?;
        match (name.as_str(), texts.as_slice()) {
            _ if asks_for_help(&texts) => return show(&help(&name, &texts)?),
            ("help" | "--help" | "-h", [first, rest @ ..])
                if ["member", "shard", "archive"].contains(&&**first) =>
            {
                return show(&help(first, rest)?);
            }
            ("help" | "--help" | "-h", _) => return show(&help(texts.last().unwrap_or(&name), &[])?),
            ("version" | "--version" | "-V", _) => {
                return show(&format!("quorate {}\n", env!("CARGO_PKG_VERSION")));
            }
            _ => {}
        }
    }
    let mut subcommands = SUBCOMMANDS.iter().map(|(command, run)| (command(), run));
    let found = subcommands.find(|(command, _)| command.get_name() == name);
    let (command, run) = found.ok_or_else(|| unknown_command(&name))?;
    run(&arguments::parse(command, words).map_err(|message| Failure::usage_of(&name, message))?)
}

fn unknown_command(name: &str) -> Failure {
    let program = program();
    let hint = did_you_mean(closest(name, program.get_subcommands().map(Command::get_name).chain(["help"])));
    Failure::usage(format!("there is no command {name:?}{hint}"))
}

/// The help text of the command `name`, or of its subcommand if `words` contain the name of one.
fn help(name: &str, words: &[String]) -> Result<String, Failure> {
    let command = match name {
        "help" | "--help" | "-h" | "version" => return Ok(arguments::help(program(), "quorate")),
        "sim" => simulator::command(),
        _ => program().find_subcommand(name).ok_or_else(|| unknown_command(name))?.clone(),
    };
    Ok(match words.iter().find_map(|word| command.find_subcommand(word)) {
        Some(inner) => arguments::help(inner.clone(), &format!("quorate {name} {}", inner.get_name())),
        None => arguments::help(command, &format!("quorate {name}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definitions_are_consistent() {
        program().debug_assert();
    }

    #[test]
    fn help_covers_every_command_and_fits_a_terminal() {
        for command in SUBCOMMANDS.map(|(command, _)| command()) {
            let name = command.get_name();
            let text = help(name, &[]).unwrap();
            assert!(text.starts_with(&format!("quorate {name}: ")), "{text}");
            for line in text.lines() {
                assert!(line.chars().count() <= 100, "{line:?}");
            }
        }
    }
}
