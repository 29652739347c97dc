//! A backup of all shards: a directory with a file `shard-ID.backup` for each, which is an ordinary backup.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{io, thread};

use quorate_console::{Failure, show_progress};
use quorate_runtime::arbitrary_seed;
use quorate_store::shards::{Shard, ShardId};

use super::agreement::Agreement;
use super::describe;
use super::downloads::Downloads;
use crate::backup::{Download, Output, cannot_write, follow_links, prefixed};
use crate::snapshot::Backup;

/// The files of a backup, by the shards in their names.
pub(crate) struct ShardFiles {
    directory: PathBuf,
    files: BTreeMap<ShardId, PathBuf>,
}

fn name_of(id: ShardId) -> String {
    format!("shard-{id}.backup")
}

fn shard_of(file: &Path) -> Option<ShardId> {
    file.file_name()?.to_str()?.strip_prefix("shard-")?.strip_suffix(".backup")?.parse().ok()
}

fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

impl ShardFiles {
    /// `None` unless this is a directory with files of shards.
    pub(crate) fn find(directory: &Path) -> Option<ShardFiles> {
        let named = entries(directory).ok()?.into_iter().filter_map(|file| Some((shard_of(&file)?, file)));
        Some(ShardFiles { directory: directory.to_owned(), files: named.collect() })
            .filter(|found| !found.files.is_empty())
    }

    pub(crate) fn paths(&self) -> impl Iterator<Item = &Path> {
        self.files.values().map(PathBuf::as_path)
    }

    /// Checks that each slot is in exactly one file. Reads only their beginnings.
    pub(crate) fn check_slots(&self) -> Result<Vec<Shard>, Failure> {
        let mut states = Vec::<Shard>::new();
        for (id, path) in &self.files {
            let fits = |it: &Shard| it.id == *id && states.iter().all(|other| other.set == it.set);
            let foreign = || Failure::damaged(format!("{} does not belong to this backup", path.display()));
            let state = Backup::open(path)?.read_shard()?.filter(fits).ok_or_else(foreign)?;
            states.push(state);
        }
        let Some(id) = Agreement::of(states.iter()).outdated.pop_first() else { return Ok(states) };
        let path = self.directory.join(name_of(id));
        let problem = match self.files.contains_key(&id) {
            true => "does not fit the other files: slots have moved between them",
            false => "is missing",
        };
        Err(Failure::damaged(format!("{} {problem}", path.display())))
    }

    /// Checks the slots, and all bytes. Returns a text about the result.
    pub(crate) fn verify(&self) -> Result<String, Failure> {
        let mut text = String::new();
        for (state, path) in self.check_slots()?.iter().zip(self.paths()) {
            show_progress(&describe(state));
            let (mut backup, mut block) = (Backup::open(path)?, Vec::new());
            while backup.next_block(&mut block)? {}
            text.extend([&name_of(state.id), ": ", &describe(state), "\n"]);
        }
        Ok(text + "verified: no damage, and each hash slot is in exactly one file\n")
    }
}

/// Copies the snapshots of `begin` to the directory `name`, which is replaced when all are complete.
pub(crate) fn back_up(
    name: &str,
    begin: impl FnOnce() -> Result<Downloads, Failure>,
) -> Result<String, Failure> {
    let path = &follow_links(Path::new(name)).map_err(|error| cannot_write(name, &error))?;
    // Nothing else than an earlier backup may be deleted.
    let is_backup = |files: Vec<PathBuf>| files.iter().all(|file| shard_of(file).is_some());
    if path.file_name().is_none() || path.exists() && !entries(path).is_ok_and(is_backup) {
        let text = format!(
            "the cluster has shards, so the backup is a directory with a file for each, but {name} exists \
             and is no such directory. Choose another name, or use --one-shard"
        );
        return Err(Failure::usage_of("backup", text));
    }
    let downloads = begin()?;
    let (count, bytes) = (downloads.len(), downloads.values().map(|(_, it)| it.bytes()).sum::<i64>());
    let beside = |ending: &str| path.with_added_extension(format!("{}.{ending}", arbitrary_seed()));
    let (unfinished, replaced) = (beside("unfinished"), beside("replaced"));
    let cannot_write = |error| cannot_write(name, &error);
    DirBuilder::new().mode(0o700).create(&unfinished).map_err(cannot_write)?;
    let copied = copy_all(downloads, &unfinished);
    copied.and_then(|()| replace(path, &unfinished, &replaced).map_err(cannot_write)).inspect_err(|_| {
        // The command already reports why the backup has failed.
        let _ = fs::remove_dir_all(&unfinished);
    })?;
    Ok(format!("all shards: {count} files, {bytes} bytes, verified, with each hash slot in exactly one file"))
}

/// Copies all snapshots at the same time, because a node deletes one that is not read.
fn copy_all(downloads: Downloads, directory: &Path) -> Result<(), Failure> {
    let copy = |id, download: Download| {
        let file = directory.join(name_of(id)).to_string_lossy().into_owned();
        let mut output = Output::create(&file).map_err(|error| cannot_write(&file, &error))?;
        download.copy_to(&mut output, &file).map_err(|it| prefixed(&format!("the shard {id}"), it))?;
        output.complete().map_err(|error| cannot_write(&file, &error))
    };
    thread::scope(|scope| {
        let start = |(id, (_, download))| scope.spawn(move || copy(id, download));
        let threads: Vec<_> = downloads.into_iter().map(start).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("a panic aborts"))
    })
}

/// Gives the directory `new` the name `path`. An earlier backup is called `replaced` until it is deleted.
fn replace(path: &Path, new: &Path, replaced: &Path) -> io::Result<()> {
    let has_earlier = path.exists();
    if has_earlier {
        fs::rename(path, replaced)?;
    }
    fs::rename(new, path)?;
    File::open(path.join(".."))?.sync_all()?;
    if has_earlier { fs::remove_dir_all(replaced) } else { Ok(()) }
}
