//! `quorate import`: copies the keys of Redis or Valkey into a cluster.
//!
//! A file is read by `file`, and `loader` writes its keys. `server` copies a running server. `follow` also
//! copies its later changes, until `switch`, which checks the result with `comparison`. If the cluster
//! has shards, `router` divides the requests among them, and `slot_marks` executes the changes.

use std::path::Path;
use std::process::ExitCode;

mod changes;
mod comparison;
mod connection;
mod content;
mod dataset;
mod delayed_expiry;
mod expiry;
mod file;
mod follow;
mod loader;
mod master_changes;
mod nodes;
mod options;
mod parts;
mod progress;
mod receiver;
mod redis_cluster;
mod replication;
mod report;
mod requests;
mod router;
mod server;
mod slot_marks;
mod spool;
mod switch;
mod syntax;
mod target;
mod topology;
mod translate;

use clap::ArgMatches;
use dataset::Dataset;
use file::{Files, Input};
use loader::{KeySink, Loader};
pub use options::command;
use options::{ImportOptions, Source};
use quorate_console::{EXIT_FAILED, Failure, show_progress};
use quorate_runtime::Clock;
use quorate_store::{ClusterTime, ClusterVersion, Store, SupportedVersions};
pub(super) use report::Report;
use report::{Imported, number_of_keys, printable};
use requests::{STATISTICS, extended};
use target::Target;

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    import(ImportOptions::of(matches)?).map_err(as_one_line)
}

/// The message of a failure can quote a server or a file.
fn as_one_line(Failure { code, message }: Failure) -> Failure {
    Failure { code, message: printable(&message) }
}

fn import(options: ImportOptions) -> Result<ExitCode, Failure> {
    let ImportOptions { source, from_access, to, to_access, keeps_existing } = options;
    let access = to_access.read(&to)?;
    let (report, result) = match source {
        Source::File(path) => {
            import_file(&quorate_console::path(&path), Target::new(to, access), keeps_existing)?
        }
        Source::Server(from) => server::import_server(from, &from_access, &to[0], &access, keeps_existing)?,
        Source::Changes(from) => {
            let from_access = from_access.read_for_source(&from)?;
            return follow::follow(from, from_access, Target::new(to, access));
        }
        Source::LastChanges(from, options) => {
            let from_access = from_access.read_for_source(&from)?;
            return switch::switch(from, &from_access, Target::new(to, access), options);
        }
    };
    show_progress("");
    if let Err(failure) = result {
        let copied = number_of_keys(report.copied);
        return Err(extended(failure, &format!("; copied before: {copied}. The import can be repeated")));
    }
    eprintln!("{report}");
    Ok(if report.is_complete() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

/// The oldest cluster version that can store everything that an import loads.
const VERSION_MIN: ClusterVersion = ClusterVersion::V7;

/// The empty store of a cluster that begins with imported data. `held` is the setting `cluster-version-max`.
pub fn new_store(held: Option<ClusterVersion>) -> Store {
    let latest = SupportedVersions::default().latest;
    Store::with_version(held.map_or(latest, |held| held.clamp(VERSION_MIN, latest)))
}

/// Loads a file of Redis into memory, for `quorate restore`. Keys expire from `now` on. Returns the store,
/// and what it does not contain. `None` if this is not such a file.
pub fn load(
    path: &Path,
    now: ClusterTime,
    held: Option<ClusterVersion>,
) -> Result<Option<(Store, Report)>, Failure> {
    if file::is_backup(path) {
        return Ok(None);
    }
    load_files(Files::find(path), now, held).map(Some)
}

/// Like [`load`], for the RDB file, append-only file or manifest that Redis would load at its start.
pub fn load_at_start(
    path: &Path,
    is_append_only: bool,
    now: ClusterTime,
    held: Option<ClusterVersion>,
) -> Result<(Store, Report), Failure> {
    // Redis creates its append-only file before the first write.
    let is_new = is_append_only && path.metadata().is_ok_and(|metadata| metadata.len() == 0);
    load_files(if is_new { Ok(Files::AppendOnly(Vec::new())) } else { Files::find(path) }, now, held)
}

fn load_files(
    files: Result<Files, Failure>,
    now: ClusterTime,
    held: Option<ClusterVersion>,
) -> Result<(Store, Report), Failure> {
    let mut dataset = files.and_then(|files| file::load(&files, now.0, held)).map_err(as_one_line)?;
    dataset.report().copied = dataset.keys();
    Ok(dataset.into_store())
}

/// Copies a file.
fn import_file(path: &Path, mut target: Target, keeps_existing: bool) -> Result<Imported, Failure> {
    let mut files = Files::find(path)?;
    let mut keys = 0;
    if let Files::Rdb(path) = &files {
        let summary = file::check(Input::open(path)?)?;
        keys = summary.keys;
        if summary.has_commands {
            files = Files::AppendOnly(vec![path.clone()]);
        }
    }
    let now = Clock::start().present().wall.0;
    let dataset =
        if matches!(files, Files::AppendOnly(_)) { Some(file::load(&files, now, None)?) } else { None };
    target.check_is_quorate()?;
    let clock = Clock::start();
    let statistics = target.run_on_each(STATISTICS)?;
    let mut loader = Loader::start(target.another(), keeps_existing)?;
    loader.report().total = dataset.as_ref().map_or(keys, Dataset::keys);
    let copied = match (&files, dataset) {
        (Files::Rdb(path), _) => Input::open(path).and_then(|input| file::copy(input, &mut loader, &clock)),
        (_, Some(mut dataset)) => dataset.copy_to(&mut loader, &clock),
        (Files::AppendOnly(_), None) => unreachable!("these files were loaded"),
    };
    let (mut report, finished) = loader.finish();
    // If the connections have failed, they know the reason.
    let later = finished.and(copied).and_then(|()| target.run_on_each(STATISTICS));
    let result = later.map(|later| report.add_evictions(&statistics, &later));
    Ok((report, result))
}
