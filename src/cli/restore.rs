//! `quorate restore`: creates a new cluster from a backup or an archive, or from a file of Redis or etcd.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

use clap::{ArgMatches, Command};
use quorate_client::AccessOptions;
use quorate_console::arguments::{self, number, operand, option, required, value};
use quorate_console::{EXIT_FAILED, Failure, ownership, show_progress};
use quorate_migrate::snapshot::Backup;
use quorate_migrate::{archive, etcd_file, import, shards};
use quorate_net::Address;
use quorate_raft::{Index, NodeId, Position, Term};
use quorate_runtime::Clock;
use quorate_server::data_directory::new_cluster;
use quorate_store::{ClusterTime, Store};

const DESCRIPTION: &str = "\
DIR must be empty or not exist. It becomes the data directory of the first node; other nodes can be added \
when it runs. The nodes of the old cluster are not changed, and cannot join the new one. With - the backup \
is read from stdin. The data must fit into memory.

FILE can also be an archive (the directory of 'quorate backup --follow'), a file of 'etcdctl snapshot save', \
or an RDB file (dump.rdb) or append-only files, as for 'quorate import'.

Each shard is restored from its own file. It becomes a part of a new set of shards, unless --rejoin is set.";

const NOTES: &str = "\
Exit codes: 0 success, 1 some data of Redis, etcd or a shard could not be restored, or the archive lacks the \
requested time, 64 invalid arguments, or DIR is not empty, 65 the file is damaged, 74 input/output error";

pub(crate) fn command() -> Command {
    let rejoin = "put a lost shard back into its running set, of which this is a node";
    arguments::command("restore", "create a new cluster from a backup, or from a file of Redis or etcd")
        .before_help(DESCRIPTION)
        .arg(operand("file", "FILE", "the backup").required(true))
        .arg(option("data", "DIR", "the data directory").required(true))
        .arg(number("id", 0..=u16::MAX, "the id of the node").default_value("1"))
        .args(archive::point_options())
        .arg(number("revision-above", 0..=1_u64 << 60, "make new revisions higher than this one, too"))
        .arg(option("rejoin", "ADDRESS", rejoin).value_parser(|text: &str| text.parse::<Address>()))
        .args(AccessOptions::arguments().map(|option| option.requires("rejoin")))
        .after_help(NOTES)
}

/// What was read.
struct Loaded {
    store: Store,
    last: Position,
    /// A text for the user about the content.
    summary: Option<String>,
    is_complete: bool,
}

pub(super) fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let file: String = required(matches, "file");
    let (data, id) = (PathBuf::from(required::<String>(matches, "data")), NodeId(required(matches, "id")));
    quorate_console::check_is_local(&data.to_string_lossy())?;
    let existed = check_empty(&data)?;
    shards::check_is_one_shard(Path::new(&file))?;
    let live: Option<Address> = value(matches, "rejoin");
    let access = live.as_ref().map(|address| AccessOptions::of(matches).read([address])).transpose()?;
    let loaded = load(&file, matches);
    show_progress("");
    let Loaded { mut store, last, summary, is_complete } = loaded?;
    let shard = shards::restore(&mut store, live.as_ref().zip(access.as_ref()))?;
    let is_complete = is_complete && shard.as_ref().is_none_or(|shard| shard.is_complete);
    store.skip_revisions(value(matches, "revision-above").unwrap_or(0));
    new_cluster::create(&data, id, last, store).inspect_err(|_| remove(&data, existed))?;
    ownership::give_to_owner(&data)?;
    summary.inspect(|summary| eprintln!("{summary}"));
    eprint!("restored {file} to {}. {}", data.display(), new_cluster::next_steps(&data, id));
    shard.inspect(|shard| eprintln!("{}", shard.text));
    Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

/// Finds out what kind of file this is, and loads it into memory.
fn load(file: &str, matches: &ArgMatches) -> Result<Loaded, Failure> {
    let (path, now) = (Path::new(file), ClusterTime(Clock::start().present().wall.0));
    if let Some(state) = archive::load(path, matches, "restore")? {
        let summary = Some(state.describe());
        return Ok(Loaded { store: state.store, last: state.last, summary, is_complete: true });
    }
    let foreign = match etcd_file::load(path, now)? {
        None => import::load(path, now)?,
        found => found,
    };
    if let Some((store, report)) = foreign {
        let last = Position { index: Index(1), term: Term(1) };
        return Ok(Loaded {
            store,
            last,
            summary: Some(report.to_string()),
            is_complete: report.is_complete(),
        });
    }
    let backup = Backup::open_or_stdin(file)?;
    Ok(Loaded { last: backup.last(), store: backup.load()?, summary: None, is_complete: true })
}

/// Names that an empty directory may contain: the files of a node that was never formatted, and the directory
/// that some file systems create.
const IGNORED: [&str; 3] = ["lock", "incarnation", "lost+found"];

/// Checks that the data directory is empty. Returns `false` if it does not exist.
///
/// # Errors
///
/// If there are files in it, or it cannot be read.
fn check_empty(data: &Path) -> Result<bool, Failure> {
    let cannot_read = |error| Failure::io(format!("cannot read {}: {error}", data.display()));
    let entries = match fs::read_dir(data) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !data.is_symlink() => return Ok(false),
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
