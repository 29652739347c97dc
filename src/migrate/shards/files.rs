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
use crate::place::Place;
use crate::snapshot::{Backup, cannot_read};

/// The files of a backup, by the shards in their names.
pub(crate) struct ShardFiles {
    directory: Place,
    files: BTreeMap<ShardId, Place>,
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
    pub(crate) fn find(directory: &Place) -> Option<ShardFiles> {
        let listed = directory.list("shard").ok()?.into_iter();
        let named = listed.filter_map(|(name, _)| Some((shard_of(Path::new(&name))?, directory.join(&name))));
        Some(ShardFiles { directory: directory.clone(), files: named.collect() })
            .filter(|found| !found.files.is_empty())
    }

    pub(crate) fn places(&self) -> impl Iterator<Item = &Place> {
        self.files.values()
    }

    /// Checks that each slot is in exactly one file. Reads only their beginnings.
    pub(crate) fn check_slots(&self) -> Result<Vec<Shard>, Failure> {
        let mut states = Vec::<Shard>::new();
        for (id, path) in &self.files {
            let fits = |it: &Shard| it.id == *id && states.iter().all(|other| other.set == it.set);
            let foreign = || Failure::damaged(format!("{path} does not belong to this backup"));
            let state = Backup::open(path)?.read_shard()?.filter(fits).ok_or_else(foreign)?;
            states.push(state);
        }
        let Some(id) = Agreement::of(states.iter()).outdated.pop_first() else { return Ok(states) };
        let path = self.directory.join(&name_of(id));
        let problem = match self.files.contains_key(&id) {
            true => "does not fit the other files: slots have moved between them",
            false => "is missing",
        };
        Err(Failure::damaged(format!("{path} {problem}")))
    }

    /// Checks the slots, and all bytes. Returns a text about the result.
    pub(crate) fn verify(&self) -> Result<String, Failure> {
        let mut text = String::new();
        for (state, path) in self.check_slots()?.iter().zip(self.places()) {
            show_progress(&describe(state));
            let (mut backup, mut block) = (Backup::open(path)?, Vec::new());
            while backup.next_block(&mut block)? {}
            text.extend([&name_of(state.id), ": ", &describe(state), "\n"]);
        }
        Ok(text + "verified: no damage, and each hash slot is in exactly one file\n")
    }
}

/// Copies the snapshots of `begin` to a directory, which is replaced when all are complete.
pub(crate) fn back_up(
    place: &Place,
    begin: impl FnOnce() -> Result<Downloads, Failure>,
) -> Result<String, Failure> {
    let cannot_write = |error| cannot_write(place, &error);
    let path = place.local().map(follow_links).transpose().map_err(cannot_write)?;
    // Nothing else than an earlier backup may be deleted.
    let is_backup = |files: &[PathBuf]| files.iter().all(|file| shard_of(file).is_some());
    let mut earlier = Vec::new();
    let is_free = match &path {
        Some(path) => {
            path.file_name().is_some() && (!path.exists() || entries(path).is_ok_and(|it| is_backup(&it)))
        }
        None => {
            earlier = place.list("").map_err(|error| cannot_read(place, &error))?;
            earlier.iter().all(|(name, _)| shard_of(Path::new(name)).is_some())
        }
    };
    if !is_free {
        let text = format!(
            "the cluster has shards, so the backup is a directory with a file for each, but {place} exists \
             and is no such directory. Choose another name, or use --one-shard"
        );
        return Err(Failure::usage_of("backup", text));
    }
    let downloads = begin()?;
    let (count, bytes) = (downloads.len(), downloads.values().map(|(_, it)| it.bytes()).sum::<i64>());
    match path {
        Some(path) => back_up_to_directory(downloads, &path, place)?,
        None => {
            earlier.retain(|(name, _)| downloads.keys().all(|id| name_of(*id) != *name));
            // A bucket cannot replace several objects at once.
            let mixed = |failure| prefixed("the files may now be from different backups", failure);
            complete_all(copy_all(downloads, place)?).map_err(mixed)?;
            let removed = earlier.iter().try_for_each(|(name, _)| place.join(name).remove());
            removed.map_err(cannot_write).map_err(mixed)?;
        }
    }
    Ok(format!("all shards: {count} files, {bytes} bytes, verified, with each hash slot in exactly one file"))
}

/// `name` is what the user has called `path`.
fn back_up_to_directory(downloads: Downloads, path: &Path, name: &Place) -> Result<(), Failure> {
    let beside = |ending: &str| path.with_added_extension(format!("{}.{ending}", arbitrary_seed()));
    let (unfinished, replaced) = (beside("unfinished"), beside("replaced"));
    let cannot_write = |error| cannot_write(name, &error);
    DirBuilder::new().mode(0o700).create(&unfinished).map_err(cannot_write)?;
    let copied = copy_all(downloads, &Place::Local(unfinished.clone())).and_then(complete_all);
    copied.and_then(|()| replace(path, &unfinished, &replaced).map_err(cannot_write)).inspect_err(|_| {
        // The command already reports why the backup has failed.
        let _ = fs::remove_dir_all(&unfinished);
    })
}

/// Copies all snapshots at the same time, because a node deletes one that is not read. The files do not get
/// their names yet.
fn copy_all(downloads: Downloads, directory: &Place) -> Result<Vec<(Place, Output)>, Failure> {
    let copy = |id, download: Download| {
        let file = directory.join(&name_of(id));
        let output = download.copy_unnamed(&file).map_err(|it| prefixed(&format!("the shard {id}"), it))?;
        Ok((file, output))
    };
    let copies: Vec<Result<(Place, Output), Failure>> = thread::scope(|scope| {
        let start = |(id, (_, download))| scope.spawn(move || copy(id, download));
        let threads: Vec<_> = downloads.into_iter().map(start).collect();
        threads.into_iter().map(|thread| thread.join().expect("a panic aborts")).collect()
    });
    if copies.iter().any(Result::is_err) {
        copies.iter().flatten().for_each(|(_, output)| output.discard());
    }
    copies.into_iter().collect()
}

/// Gives the files their names.
fn complete_all(mut files: Vec<(Place, Output)>) -> Result<(), Failure> {
    let complete =
        |(file, output): &mut (Place, Output)| output.complete().map_err(|it| cannot_write(file, &it));
    files.iter_mut().try_for_each(complete).inspect_err(|_| files.iter().for_each(|(_, it)| it.discard()))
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
