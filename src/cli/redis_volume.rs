//! The directory in which Redis has stored its data, when a node takes its place.
//!
//! The first start imports the files that Redis would load, and moves all files of Redis into a directory of
//! their own. If the files have changed since a clean stop, a later start moves the node's data aside, and
//! continues like a first start. It refuses if they have changed since any other end.
//!
//! The imported files are moved last. As long as they are in their place, an interrupted import begins again,
//! also if Redis has changed them meanwhile.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use log::{info, warn};
use quorate_console::{EXIT_FAILED, Failure, lock_failure};
use quorate_migrate::import;
use quorate_migrate::import_config::DataFiles;
use quorate_raft::NodeId;
use quorate_runtime::Clock;
use quorate_server::data_directory::new_cluster::FirstState;
use quorate_server::data_directory::{Filling, SNAPSHOT_DIRECTORY, has_node};
use quorate_server::redis_files::{
    ReplacedServer, Stop, Volume, check_fit, header_field, is_export, prepare_allocator,
};
use quorate_server::settings::Settings;
use quorate_storage::disk::Directory;
use quorate_store::{ClusterTime, Store};

/// The directory into which the files of Redis are moved.
const KEPT: &str = "before-quorate";

/// The file in the data directory that describes an RDB file which could not be moved.
const UNMOVED: &str = "imported";

/// Keys that have expired are removed before the size of the data is checked, this many at a time.
const EXPIRED_KEYS_PER_STEP: usize = 1_000;

/// Data that Redis has written.
struct DataSet {
    /// The RDB file, the append-only file, or the manifest.
    start: PathBuf,
    /// The same file, or the directory of the manifest.
    whole: PathBuf,
    is_append_only: bool,
}

/// Creates the node, unless it exists or joins a cluster. Fails if data of Redis would be ignored.
pub(crate) fn prepare(files: &DataFiles, settings: &Settings) -> Result<Volume, Failure> {
    let volume = Volume {
        directory: files.directory.clone(),
        dump: files.dump.clone(),
        append_only_file: files.append_only_file.clone(),
        manifest: files.manifest.clone(),
        is_append_only: files.is_append_only,
        data: Path::new(&settings.data).components().collect(),
    };
    fs::read_dir(&files.directory).map_err(|error| cannot("open the directory", &files.directory, &error))?;
    volume.put_guard_back().map_err(|error| cannot("remove", &files.manifest, &error))?;
    match has_node(&volume.data)? {
        true => prepare_later_start(files, &volume, settings)?,
        false => prepare_first_start(files, &volume, settings)?,
    }
    Ok(volume)
}

fn prepare_first_start(files: &DataFiles, volume: &Volume, settings: &Settings) -> Result<(), Failure> {
    let directory = &files.directory;
    if has_node(directory)? && directory.join(SNAPSHOT_DIRECTORY).exists() {
        let directory = directory.display();
        return Err(refusal(&format!(
            "{directory} contains a node; to use it, set QUORATE_DATA={directory}"
        )));
    }
    if settings.is_alone() {
        // If Redis is still running, its port is in use, and its files must stay.
        quorate_server::check_start(settings)?;
        return create_node(files, volume, settings);
    }
    let Some(set) = find(volume)?.pop() else { return Ok(()) };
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
fn find(files: &Volume) -> Result<Vec<DataSet>, Failure> {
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
    if files.has_guard() || !files.has_append_only_name() {
        found.retain(|set| !set.is_append_only || set.start != files.append_only_file);
    }
    found.sort_by_key(|set| set.is_append_only == files.is_append_only);
    Ok(found)
}

fn create_node(files: &DataFiles, volume: &Volume, settings: &Settings) -> Result<(), Failure> {
    let (import, id) = (Filling::import(&volume.data)?, NodeId(settings.id));
    let found = find(volume)?;
    let is_exported = |set: &DataSet| !set.is_append_only && is_export(&set.start);
    match found.last() {
        Some(set) if set.is_append_only == files.is_append_only || is_exported(set) => {
            import.create_node(id, FirstState::imported(load(set, files, settings)?))?;
            return finish(import, &found, author_of(set), volume);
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
        _ => import.create_node(id, FirstState::imported(import::new_store(settings.held_version())))?,
    }
    found.last().into_iter().for_each(warn_of_unused);
    finish(import, &found, None, volume)
}

/// Ends an import, which has loaded at most the last data set.
fn finish(
    import: Filling,
    sets: &[DataSet],
    author: Option<ReplacedServer>,
    volume: &Volume,
) -> Result<(), Failure> {
    let recorded = author.map_or(Ok(()), |server| volume.set_replaced_server(&server));
    recorded.map_err(|error| cannot("write to", &volume.data, &error))?;
    sets.iter().rev().skip(1).for_each(warn_of_unused);
    move_away(sets, volume)?;
    // From now on, a server with another `dbfilename` is refused.
    volume.renew_note();
    import.finish()
}

fn warn_of_unused(set: &DataSet) {
    warn!("{} is not loaded, because Redis would not load it either", set.whole.display());
}

/// Replaces the node if the files have changed since its clean stop.
fn prepare_later_start(files: &DataFiles, volume: &Volume, settings: &Settings) -> Result<(), Failure> {
    let data = &volume.data;
    if let Some(conflict) = volume.conflict().map_err(|error| cannot("read", data, &error))? {
        return Err(refusal(&conflict));
    }

    let (mut unchanged, mut changed) = (Vec::new(), Vec::new());
    for set in find(volume)? {
        let (path, description) = (&set.start, describe(&set.whole)?);
        if fs::read_to_string(data.join(UNMOVED)).is_ok_and(|record| record == description) {
            continue;
        }
        match volume.is_unchanged(path).map_err(|error| cannot("read", path, &error))? {
            true => unchanged.push(set),
            false => changed.push(set),
        }
    }

    // Writing to the RDB file also changes the append-only file that the last stop has linked to it.
    let inode = |set: &DataSet| set.start.metadata().ok().map(|file| (file.dev(), file.ino()));
    if matches!(&changed[..], [first, second] if inode(first) == inode(second)) {
        changed.sort_by_key(|set| !set.is_append_only);
    }
    let Some(set) = changed.last() else {
        let is_saved = volume.last_stop() == Some(Stop::Saved);
        let is_current = |set: &DataSet| is_saved && volume.owns(&set.start).unwrap_or(false);
        for DataSet { whole, .. } in unchanged.iter().filter(|set| !is_current(set)) {
            let (path, data) = (whole.display(), data.display());
            warn!("{path} may lack writes, and is not loaded. To go back to it, move {data} away");
        }
        return Ok(());
    };
    let names: Vec<String> = changed.iter().map(|set| set.whole.display().to_string()).collect();
    let way_back = format!("To keep the data of the node, move {} away", names.join(" and "));
    if let Some(obstacle) = obstacle(set, volume, settings) {
        return Err(refusal(&format!(
            "{name} has appeared since the first start of this node, and is not loaded: {obstacle}. Nothing \
             was changed.\n  {way_back}. 'quorate import' can add the keys later.\n  To load {name} \
             instead, move {} away{}",
            data.display(),
            if settings.is_alone() { "" } else { ", and begin a new cluster without peers" },
            name = set.whole.display(),
        )));
    }
    // Neither Redis nor the node may be running.
    quorate_server::check_start(settings)?;
    let _lock = Directory::open(data).map_err(|error| lock_failure(&error))?;
    let store = load(set, files, settings)
        .map_err(|Failure { code, message }| Failure { code, message: format!("{message}\n  {way_back}") })?;
    let author = author_of(set).or(volume.replaced_server());
    // After a crash, a first start must not prefer one of these.
    for DataSet { start, .. } in &unchanged {
        volume.clear(start).map_err(|error| cannot("remove", start, &error))?;
    }
    let previous = unused_path(&data.with_added_extension("previous"));
    fs::rename(data, &previous).map_err(|error| cannot("move", data, &error))?;
    warn!("{} replaces the data of this node, which is kept in {}", set.whole.display(), previous.display());
    warn!("only the users of the configuration remain; if you have run 'etcdctl auth enable', repeat that");
    let import = Filling::import(data)?;
    import.create_node(NodeId(settings.id), FirstState::imported(store))?;
    finish(import, &changed, author, volume)
}

/// Why a data set must not replace the node.
fn obstacle(set: &DataSet, volume: &Volume, settings: &Settings) -> Option<&'static str> {
    // A backup from before the stop is no work of a Redis that has started with outdated files.
    let written_at = header_field(&set.start, "ctime").and_then(|text| text.parse::<i64>().ok());
    let is_backup = |stop| is_export(&set.start) || written_at.is_some_and(|at| at < stop);
    match volume.last_stop() {
        _ if !settings.is_alone() => Some("a node with peers has the data of its cluster"),
        _ if set.is_append_only && !volume.is_append_only => Some("it needs --appendonly yes"),
        _ if set.start.metadata().is_ok_and(|file| file.len() == 0) => Some("it is empty"),
        Some(Stop::Saved) => None,
        Some(Stop::Unsaved(at)) if !set.is_append_only && is_backup(at) => None,
        _ => Some("the node has stopped without saving, so its last writes would be lost"),
    }
}

fn load(set: &DataSet, files: &DataFiles, settings: &Settings) -> Result<Store, Failure> {
    let now = ClusterTime(Clock::start().present().wall.0);
    prepare_allocator(settings);
    info!("loading {}; it stays unchanged if the memory is not enough", set.whole.display());
    let (mut store, report) =
        import::load_at_start(&set.start, set.is_append_only, now, settings.held_version())?;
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
    while store.databases_mut().remove_expired(EXPIRED_KEYS_PER_STEP) > 0 {}
    check_fit(&store, settings, !has_node(Path::new(&settings.data))?).map_err(|cause| {
        let name = set.whole.display();
        refusal(&format!("{name} is not imported, because writes would fail: {cause}. No file was moved"))
    })?;
    warn!("imported {}; {report}", set.whole.display());
    Ok(store)
}

/// This path, with a number if it exists.
fn unused_path(path: &Path) -> PathBuf {
    let numbered = (2..u32::MAX).map(|number| {
        let mut name = path.as_os_str().to_owned();
        name.push(format!("-{number}"));
        PathBuf::from(name)
    });
    let mut paths = std::iter::once(path.to_owned()).chain(numbered);
    paths.find(|path| !path.exists()).expect("a directory has fewer files")
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Moves the data sets into a new directory, in their order.
fn move_away(sets: &[DataSet], files: &Volume) -> Result<(), Failure> {
    if sets.is_empty() {
        return Ok(());
    }
    let kept = unused_path(&files.directory.join(KEPT));
    fs::create_dir(&kept).map_err(|error| cannot("create", &kept, &error))?;
    for set in sets {
        let path = &set.whole;
        let moved = match fs::rename(path, kept.join(path.file_name().expect("it has a name"))) {
            // A file that is mounted by itself cannot be replaced, so Redis has never saved to it.
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy && !set.is_append_only => {
                let record = files.data.join(UNMOVED);
                fs::write(&record, describe(path)?).and_then(|()| sync(&record))
            }
            moved => moved.inspect(|()| warn!("moved {} to {}", path.display(), kept.display())),
        };
        let synced = moved.and_then(|()| sync(&kept)).and_then(|()| sync(&files.directory));
        synced.map_err(|error| cannot("move", path, &error))?;
    }
    Ok(())
}

/// A text that changes when the file does.
fn describe(path: &Path) -> Result<String, Failure> {
    let metadata = path.metadata().map_err(|error| cannot("open", path, &error))?;
    Ok(format!("{} {} {}\n", metadata.len(), metadata.mtime(), metadata.mtime_nsec()))
}

/// The server that has written a data set; `None` if its files do not say that.
fn author_of(set: &DataSet) -> Option<ReplacedServer> {
    let parts = fs::read_dir(&set.whole).into_iter().flatten().flatten().map(|file| file.path());
    let paths: Vec<PathBuf> = parts.chain([set.start.clone()]).collect();

    [("valkey-ver", true), ("redis-ver", false)].into_iter().find_map(|(field, is_valkey)| {
        let version = paths.iter().find_map(|path| header_field(path, field))?;
        Some(ReplacedServer { is_valkey, version })
    })
}
