//! Archives, from which the data of any point in time can be restored: base backups, and all log entries
//! since the oldest of them.
//!
//! | module | contents |
//! |---|---|
//! | `format`, `directory`, `records` | the bytes of a file; all files; their entries in order |
//! | `follow`, `source`, `writer` | `quorate backup --follow`; its requests; its changes of files |
//! | `lock`, `open_file` | what differs for the writer between a directory and a bucket |
//! | `check`, `health` | the writer's checks of its files; its reports to the cluster |
//! | `origin` | whether a node belongs to the cluster of an archive |
//! | `replay` | the data at a point, for `restore` and `export` |
//! | `list`, `verify` | the subcommands of `quorate archive` |
//! | `point` | times and positions in options |

mod check;
mod directory;
mod follow;
mod format;
mod health;
mod list;
mod lock;
mod open_file;
mod origin;
mod point;
mod records;
mod replay;
mod source;
mod verify;
mod writer;

#[cfg(test)]
mod tests;

use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgMatches, Command};
use directory::Archive;
pub(crate) use follow::follow;
pub(crate) use health::report_failure;
use point::Point;
use quorate_console::arguments::{self, number, operand, required, value, values};
use quorate_console::{Failure, show, show_progress};
pub use replay::State;

use crate::place::Place;
use crate::shards::ShardFiles;

const NOTES: &str = "\
A TIME without an offset is in the time zone of this machine: '2026-03-01 14:30:05', 14:30 (today), \
2026-03-01T13:30:05.250Z, '10 minutes ago', or @ and a Unix time. A plain number is a POSITION in the log.

Exit codes: 0 success, 1 the archive has a gap, 64 invalid arguments, 65 damaged data, 74 input/output error";

/// The command line.
pub fn command() -> Command {
    let subcommand = |name, summary| {
        let directory =
            operand("directory", "DIR", "the directory or s3:// address of 'quorate backup --follow'");
        arguments::command(name, summary).arg(directory.required(true)).after_help(NOTES)
    };
    arguments::command("archive", "list or verify what 'quorate backup --follow' has stored")
        .subcommands([
            subcommand("list", "show writes with their position, time, user and keys").args(list::options()),
            subcommand("verify", "check all files of an archive, a backup, or a backup of shards"),
        ])
        .after_help(NOTES)
}

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let (name, matches) =
        matches.subcommand().ok_or_else(|| Failure::usage_of("archive", "archive needs list or verify"))?;
    let path = Place::parse(&required::<String>(matches, "directory"))?;
    if let Some(files) = ShardFiles::find(&path).filter(|_| name == "verify") {
        let verified = files.verify();
        show_progress("");
        return show(&verified?);
    }
    if name == "verify" && !is_archive(&path)? && path.local().is_none_or(|path| !path.is_dir()) {
        return verify::run_for_backup(&path);
    }
    let archive = Archive::open(&path, "archive")?;
    if name == "list" { list::run(&archive, matches) } else { verify::run(&archive) }
}

/// The options that select a point in an archive.
pub fn point_options() -> [Arg; 3] {
    let until = "for an archive: the last write to include, such as '2026-03-01 14:30:05', '10 minutes ago' \
                 or a position from 'quorate archive list' (default: the end of the archive)";
    let before = "for an archive: the first write to leave out";
    let skip = "for an archive: leave out only the write at this position; can be repeated";
    let skip = number("skip", 1..=u64::MAX, skip).action(ArgAction::Append);
    [Point::option("until", until), Point::option("before", before).conflicts_with("until"), skip]
}

/// The data in an archive at the point in [`point_options`]. `None` if `path` is no archive, and there is no
/// such option. `command` is the subcommand of the program, for errors.
pub fn load(path: &Place, matches: &ArgMatches, command: &str) -> Result<Option<State>, Failure> {
    let until = value(matches, "until").or_else(|| value(matches, "before").map(Point::previous));
    let left_out: Vec<u64> = values(matches, "skip");
    let is_archive = until.is_some() || !left_out.is_empty() || is_archive(path)?;
    is_archive.then(|| replay::load(path, until, &left_out, command)).transpose()
}

/// Whether a place has files of an archive. Otherwise it can be a single file.
fn is_archive(place: &Place) -> Result<bool, Failure> {
    match Archive::read(place) {
        Ok(archive) => Ok(!archive.is_empty()),
        // The permission to list objects is not needed for a single one.
        Err(failure) if place.local().is_none() && place.open().is_err() => Err(failure),
        Err(_) => Ok(false),
    }
}
