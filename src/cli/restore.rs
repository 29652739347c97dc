//! `quorate restore`: creates a new cluster from a backup, or from a file of Redis.

use std::fs::{
    File, {self},
};
use std::io::{
    Read, {self},
};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{ArgMatches, Command};
use quorate_base::limits::SNAPSHOT_BLOCK_BYTES;
use quorate_console::arguments::{self, number, operand, option, required};
use quorate_console::{EXIT_FAILED, Failure, ownership, show_progress};
use quorate_migrate::import;
use quorate_raft::{Index, NodeId, Position, Term};
use quorate_runtime::Clock;
use quorate_server::data_directory::new_cluster;
use quorate_storage::snapshot::{SnapshotStream, StreamError};
use quorate_store::{ClusterTime, Store};

const DESCRIPTION: &str = "\
DIR must be empty or not exist. It becomes the data directory of the first node; other nodes can be added \
when it runs. The nodes of the old cluster are not changed, and cannot join the new one. With - the backup \
is read from stdin.

FILE can also be an RDB file (dump.rdb) or append-only files, as for 'quorate import'. Their data set must \
fit into memory.";

const NOTES: &str = "\
Exit codes: 0 success, 1 some keys of Redis could not be restored, 64 invalid arguments, or DIR is not \
empty, 65 the file is damaged, 74 input/output error";

pub(crate) fn command() -> Command {
    arguments::command("restore", "create a new cluster from a backup, or from a file of Redis or Valkey")
        .before_help(DESCRIPTION)
        .arg(operand("file", "FILE", "the backup").required(true))
        .arg(option("data", "DIR", "the data directory").required(true))
        .arg(number("id", 0..=u16::MAX, "the id of the node").default_value("1"))
        .after_help(NOTES)
}

pub(super) fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let file: String = required(matches, "file");
    let (data, id) = (PathBuf::from(required::<String>(matches, "data")), NodeId(required(matches, "id")));
    let now = ClusterTime(Clock::start().present().wall.0);
    let skipped = match import::load(Path::new(&file), now)? {
        Some((store, report)) => {
            restore_redis(store, &data, id)?;
            eprintln!("{report}");
            !report.is_complete()
        }
        None => {
            restore_backup(&file, &data, id)?;
            false
        }
    };
    ownership::give_to_owner(&data)?;
    eprint!("restored {file} to {}. {}", data.display(), new_cluster::next_steps(&data, id));
    Ok(if skipped { ExitCode::from(EXIT_FAILED) } else { ExitCode::SUCCESS })
}

fn restore_backup(file: &str, data: &Path, id: NodeId) -> Result<(), Failure> {
    let cannot_read = |error| Failure::io(format!("cannot read {file}: {error}"));
    let source: Box<dyn Read> = match file {
        "-" => Box::new(io::stdin()),
        path => Box::new(File::open(path).map_err(cannot_read)?),
    };
    let failure = |error: StreamError| match error {
        StreamError::Failed(error) => cannot_read(error),
        other => Failure::damaged(format!("{file} is {other}; nothing was restored")),
    };
    let mut stream = SnapshotStream::open(source).map_err(failure)?;
    // Skip the first block, which contains the members of the old cluster.
    stream.next_block(&mut Vec::new()).map_err(failure)?;
    create(data, id, stream.last(), |block| {
        show_progress(&format!("{} MB", stream.offset() / 1_000_000));
        stream.next_block(block).map_err(failure)
    })
}

/// Restores keys that were loaded from a file of Redis.
fn restore_redis(mut store: Store, data: &Path, id: NodeId) -> Result<(), Failure> {
    store.begin_snapshot(SNAPSHOT_BLOCK_BYTES);
    create(data, id, Position { index: Index(1), term: Term(1) }, |block| {
        let next = store.next_snapshot_block();
        *block = next.unwrap_or_default();
        Ok(!block.is_empty())
    })
}

/// Creates the data directory. If this fails, removes its files.
fn create(
    data: &Path,
    id: NodeId,
    last: Position,
    next_block: impl FnMut(&mut Vec<u8>) -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let existed = check_empty(data)?;
    let created = new_cluster::create(data, id, last, next_block);
    show_progress("");
    created.inspect_err(|_| remove(data, existed))
}

/// Names that an empty directory may contain: the lock of a node that was never formatted, and the directory
/// that some file systems create.
const IGNORED: [&str; 2] = ["lock", "lost+found"];

/// Checks that the data directory is empty. Returns `false` if it does not exist.
///
/// # Errors
///
/// If there are files in it, or it cannot be read.
fn check_empty(data: &Path) -> Result<bool, Failure> {
    let cannot_read = |error| Failure::io(format!("cannot read {}: {error}", data.display()));
    let entries = match fs::read_dir(data) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries.map_err(cannot_read)?,
    };
    for entry in entries {
        let name = entry.map_err(cannot_read)?.file_name();
        if !IGNORED.iter().any(|ignored| name == *ignored) {
            let (data, name) = (data.display(), name.display());
            let message = format!("{data} is not empty: it contains {name}. Restore to an empty directory");
            return Err(Failure::usage_of("restore", message));
        }
    }
    Ok(true)
}

/// Removes the files of a failed restore, so that the command can be repeated. Keeps the data directory if it
/// has `existed` before.
fn remove(data: &Path, existed: bool) {
    // If this fails, the next attempt says that the directory is not empty.
    if !existed {
        let _ = fs::remove_dir_all(data);
        return;
    }
    for name in
        [quorate_server::data_directory::LOG_DIRECTORY, quorate_server::data_directory::SNAPSHOT_DIRECTORY]
    {
        let _ = fs::remove_dir_all(data.join(name));
    }
}
