//! The directory in which Redis has stored its data, when a node takes its place.
//!
//! The first start imports the files that Redis would load. Then it moves all files of Redis into a
//! directory of their own. A node does not update them, so a backup job that copies `dump.rdb` must fail,
//! instead of copying old data for ever.
//!
//! The imported files are moved last. As long as they are in their place, an interrupted import begins again,
//! also if Redis has changed them meanwhile.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use log::warn;
use quorate_console::{EXIT_FAILED, Failure};
use quorate_migrate::import;
use quorate_migrate::import_config::DataFiles;
use quorate_raft::NodeId;
use quorate_runtime::Clock;
use quorate_server::data_directory::new_cluster::FirstState;
use quorate_server::data_directory::{Filling, SNAPSHOT_DIRECTORY, has_node};
use quorate_server::settings::Settings;
use quorate_store::{ClusterTime, Store};

/// The directory into which the files of Redis are moved.
const KEPT: &str = "before-quorate";

/// The file in the data directory that describes an RDB file which could not be moved.
const UNMOVED: &str = "imported";

/// Data that Redis has written.
struct DataSet {
    /// The RDB file, the append-only file, or the manifest.
    start: PathBuf,
    /// The same file, or the directory of the manifest.
    whole: PathBuf,
    is_append_only: bool,
}

/// Creates the node at its first start, unless it joins a cluster. Fails if data of Redis would be ignored.
pub(crate) fn prepare(files: &DataFiles, settings: &Settings) -> Result<(), Failure> {
    let (directory, data) = (&files.directory, Path::new(&settings.data));
    fs::read_dir(directory).map_err(|error| cannot("open the directory", directory, &error))?;
    if has_node(data)? {
        return find(files)?.iter().try_for_each(|set| check_beside_node(&set.whole, data));
    }
    if has_node(directory)? && directory.join(SNAPSHOT_DIRECTORY).exists() {
        let directory = directory.display();
        return Err(refusal(&format!(
            "{directory} contains a node; to use it, set QUORATE_DATA={directory}"
        )));
    }
    if settings.is_alone() {
        // If Redis is still running, its port is in use, and its files must stay.
        quorate_server::check_start(settings)?;
        return create_node(files, data, NodeId(settings.id));
    }
    let Some(set) = find(files)?.pop() else { return Ok(()) };
    Err(refusal(&format!(
        "{} would not be loaded, because a node with peers gets its data from the others. To create a \
         cluster with this data, start the node once without peers. To join one, move the data away",
        set.whole.display()
    )))
}

fn refusal(message: &str) -> Failure {
    Failure { code: EXIT_FAILED, message: message.to_owned() }
}

fn cannot(action: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::io(format!("cannot {action} {}: {error}", path.display()))
}

/// The data sets that exist. The last one is the first choice of Redis.
fn find(files: &DataFiles) -> Result<Vec<DataSet>, Failure> {
    let folder = files.manifest.parent().expect("it is in a directory");
    let candidates = [
        (&files.dump, &*files.dump, false),
        (&files.append_only_file, &*files.append_only_file, true),
        (&files.manifest, folder, true),
    ];
    let mut found = Vec::new();
    for (start, whole, is_append_only) in candidates {
        if start.try_exists().map_err(|error| cannot("open", start, &error))? && !start.is_dir() {
            found.push(DataSet { start: start.clone(), whole: whole.to_owned(), is_append_only });
        }
    }
    found.sort_by_key(|set| set.is_append_only == files.is_append_only);
    Ok(found)
}

fn create_node(files: &DataFiles, data: &Path, id: NodeId) -> Result<(), Failure> {
    let import = Filling::import(data)?;
    let found = find(files)?;
    match found.last() {
        Some(set) if set.is_append_only == files.is_append_only => {
            import.create_node(id, FirstState::imported(load(set, files)?))?;
        }
        _ if import.has_created_node()? => {}
        // Redis creates append-only files at its start, so it has never run with this configuration.
        Some(set) if files.is_append_only => {
            return Err(refusal(&format!(
                "{} would not be loaded, because appendonly is yes. To load it, start once with \
                 --appendonly no. To start without its keys, move it away",
                set.whole.display()
            )));
        }
        _ => import.create_node(id, FirstState::imported(Store::latest()))?,
    }
    move_away(&found, files, data)?;
    import.finish()
}

fn load(set: &DataSet, files: &DataFiles) -> Result<Store, Failure> {
    let now = ClusterTime(Clock::start().present().wall.0);
    let (store, report) = import::load_at_start(&set.start, set.is_append_only, now)?;
    if report.is_truncated && !files.loads_truncated {
        return Err(refusal(&format!("{} is incomplete, and aof-load-truncated is no", set.whole.display())));
    }
    if !report.is_complete() {
        let text =
            "cannot be imported completely, so the node does not start. The files of Redis are unchanged";
        let report = report.to_string();
        let losses = report.split_once('\n').unwrap_or_default().1;
        return Err(refusal(&format!("{} {text}.\n{losses}", set.whole.display())));
    }
    warn!("imported {}; {report}", set.whole.display());
    Ok(store)
}

/// Moves the data sets into a new directory, in their order.
fn move_away(sets: &[DataSet], files: &DataFiles, data: &Path) -> Result<(), Failure> {
    let Some(last) = sets.last() else { return Ok(()) };
    let names =
        std::iter::once(KEPT.to_owned()).chain((2..u32::MAX).map(|number| format!("{KEPT}-{number}")));
    let mut unused = names.map(|name| files.directory.join(name)).filter(|path| !path.exists());
    let kept = unused.next().expect("a directory has fewer files");
    fs::create_dir(&kept).map_err(|error| cannot("create", &kept, &error))?;
    let sync = |path: &Path| File::open(path)?.sync_all();
    for set in sets {
        let path = &set.whole;
        if set.start != last.start || set.is_append_only != files.is_append_only {
            warn!("{} is not loaded, because Redis would not load it either", path.display());
        }
        let moved = match fs::rename(path, kept.join(path.file_name().expect("it has a name"))) {
            // A file that is mounted by itself cannot be replaced, so Redis has never saved to it.
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy && !set.is_append_only => {
                let record = data.join(UNMOVED);
                fs::write(&record, describe(path)?).and_then(|()| sync(&record))
            }
            moved => moved.inspect(|()| warn!("moved {} to {}", path.display(), kept.display())),
        };
        let synced = moved.and_then(|()| sync(&kept)).and_then(|()| sync(&files.directory));
        synced.map_err(|error| cannot("move", path, &error))?;
    }
    warn!("SAVE and BGSAVE write no RDB file; for a backup, use 'redis-cli --rdb FILE' or 'quorate backup'");
    Ok(())
}

/// A text that changes when the file does.
fn describe(path: &Path) -> Result<String, Failure> {
    let metadata = path.metadata().map_err(|error| cannot("open", path, &error))?;
    Ok(format!("{} {} {}\n", metadata.len(), metadata.mtime(), metadata.mtime_nsec()))
}

/// Fails if Redis has written this file or directory, and the node does not have its data.
fn check_beside_node(path: &Path, data: &Path) -> Result<(), Failure> {
    let description = describe(path)?;
    let is_imported = fs::read_to_string(data.join(UNMOVED)).is_ok_and(|record| record == description);
    let (name, data) = (path.display(), data.display());
    let remedy = format!("To load it instead of the data in {data}, move that directory away");
    if is_imported || is_export(path) {
        warn!("{name} is not loaded, and SAVE does not update it. {remedy}");
        return Ok(());
    }
    Err(refusal(&format!(
        "{name} has appeared since the first start of this node, and would not be loaded. {remedy}. To keep \
         the data of the node, move {name} away"
    )))
}

/// Whether quorate has written this RDB file. Redis and Valkey begin theirs with their version.
fn is_export(path: &Path) -> bool {
    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(32).read_to_end(&mut start));
    let has_version = start.windows(4).any(|part| part == b"-ver");
    read.is_ok() && (start.starts_with(b"REDIS") || start.starts_with(b"VALKEY")) && !has_version
}
