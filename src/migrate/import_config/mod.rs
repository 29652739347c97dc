//! `quorate import-config`: converts the configuration of Redis or Valkey.
//!
//! Settings with a counterpart become lines of a `quorate.toml`. Passwords, users and settings of the whole
//! cluster become commands in a comment, because a cluster stores them itself. All others are listed with the
//! reason why they are missing.
//!
//! Whatever may make a node more open than the old server, or is not understood, is a *problem*. The result
//! is still printed, with the stricter choice where there is one, but the exit code is not 0.
//!
//! | module | contents |
//! |---|---|
//! | `source` | the lines of the files, split into words as Redis does |
//! | `files` | finds and reads the files |
//! | `network`, `limits`, `users` | convert the settings |
//! | `missing` | the settings without a counterpart |
//! | `output` | the text of the result |
//! | `server` | the same conversion for a node that runs under the name `redis-server` |
//! | `command_line` | the arguments of `redis-server`, as lines of a configuration |
//! | `values` | refuses lines with more values than their directive takes |
//! | `rewrite` | reads the configuration of `redis-server` again, and changes lines in it |

mod command_line;
mod files;
mod limits;
mod missing;
mod network;
mod output;
mod rewrite;
mod server;
mod source;
mod users;
mod values;

use std::path::Path;
use std::process::ExitCode;

use clap::{ArgMatches, Command};
pub use files::Machine;
use output::Output;
use quorate_console::arguments::{self, operand, required, value};
use quorate_console::{EXIT_FAILED, Failure, path, show};
pub use rewrite::Origin;
pub use server::{DataFiles, Process, RedisServer};
use source::Source;
use users::Disabled;

const DESCRIPTION: &str = "\
Prints a configuration file for 'quorate serve'. Comments contain the commands that create the users and \
the password, and list the settings without a counterpart. Included files are read, too. Users are read \
from redis.conf, from the file that its setting aclfile names, or from the second argument. Passwords are \
printed as hashes only.

If a setting or a rule is unknown, or a node could be more open than the old server, the result is \
incomplete. Then stderr and the first comment say why, and the exit code is 1.";

const NOTES: &str = "\
Exit codes: 0 success, 1 the result is incomplete, 64 invalid arguments, 65 a file is not valid, 74 \
input/output error";

/// The command line.
pub fn command() -> Command {
    arguments::command("import-config", "convert the configuration of Redis or Valkey")
        .override_usage("quorate import-config redis.conf [users.acl] > quorate.toml")
        .before_help(DESCRIPTION)
        .arg(operand("config", "FILE", "the configuration").value_name("redis.conf").required(true))
        .arg(operand("users", "FILE", "the users").value_name("users.acl"))
        .after_help(NOTES)
}

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let config = path(&required::<String>(matches, "config"));
    let users = value::<String>(matches, "users").map(|text| path(&text));
    let Conversion { text, problems } = import(Machine::Local(&[]), &config, users.as_deref())?;
    let code = show(&text)?;
    match &problems[..] {
        [] => Ok(code),
        problems => {
            let message = format!("the result is incomplete:\n  {}", problems.join("\n  "));
            Err(Failure { code: EXIT_FAILED, message })
        }
    }
}

/// The result of the command.
#[derive(Debug)]
pub struct Conversion {
    /// The text of `quorate.toml`.
    pub text: String,
    /// Why it is incomplete.
    pub problems: Vec<String>,
}

/// Converts a configuration with all files that it names. `users` replaces its setting `aclfile`.
pub fn import(machine: Machine<'_>, config: &Path, users: Option<&Path>) -> Result<Conversion, Failure> {
    let mut output = Output::default();
    let source = files::read(config, users, machine, &mut output)?;
    convert(source, &mut output)?;
    Ok(Conversion { text: output.text(), problems: output.problems().to_vec() })
}

/// Each step removes the settings that it converts from `source`, and the rest is listed at the end.
fn convert(mut source: Source, output: &mut Output) -> Result<(), Failure> {
    output.set("data", "/var/lib/quorate", "choose an empty directory");
    network::convert(&mut source, false, output)?;
    limits::convert(&mut source, output)?;
    let protected_mode = source.take_choice("protected-mode", &["yes", "no"])?;
    let needs_no_password = users::convert(&mut source, Disabled::Reported, output)?;
    missing::note_missing(source.settings, output);
    match protected_mode {
        None => {}
        Some("yes") => output.set("protected-mode", true, ""),
        Some(_) if needs_no_password && output.problems().is_empty() => {
            output.set("protected-mode", false, "");
        }
        // Until the commands are executed, the node has no password.
        Some(_) => output.set("protected-mode", true, "has no effect once the user 'default' has a password"),
    }
    Ok(())
}
