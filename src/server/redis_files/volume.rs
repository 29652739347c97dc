//! Tells whether the files of Redis have changed since the node has ended, and how it has ended.
//!
//! A record in the data directory describes the RDB file that the node has written. It gets the checksum of a
//! new file before that file gets its name, so no crash makes the node's file look foreign. The note beside
//! the files describes those of other programs, too. An empty file marks a clean [`Stop`]. Removing that mark
//! needs no space, and precedes the first write of the next process.
//!
//! With `appendonly yes`, Redis ignores the RDB file, but takes over the single append-only file of its
//! earlier versions, which may be an RDB file. A clean stop links that name to the RDB file. At all other
//! times it is the [`GUARD`].

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use log::warn;
use quorate_rdb::{FileReader, ListpackForm, Record};
use quorate_storage::node_files::IDENTITY;

use super::output::duplicate;
use crate::data_directory::file_calls::{if_present, sync};
use crate::declared::replace_file;

/// The files in the data directory: the record, the marks of a stop, and the mark for data of Valkey.
const RECORD: &str = "rdb-file";
const SAVED: &str = "rdb-saved";
const UNSAVED: &str = "rdb-unsaved";
const REPLACED_SERVER: &str = "rdb-server";

/// An append-only file with an unknown command. Redis logs the command and exits, instead of starting empty.
const GUARD: &[u8] =
    b"*1\r\n$74\r\nquorate has the data. To get it, run quorate once with REDIS_SAVE_ONLY=yes\r\n";

/// The paths of the files. They need not exist.
#[derive(Clone, Debug)]
pub struct Volume {
    /// The directory of Redis.
    pub directory: PathBuf,
    /// The RDB file. With an empty `dbfilename`, it is the directory.
    pub dump: PathBuf,
    /// The single append-only file.
    pub append_only_file: PathBuf,
    /// The manifest in the directory of the append-only files.
    pub manifest: PathBuf,
    /// Whether Redis loads the append-only files instead of the RDB file.
    pub is_append_only: bool,
    /// The data directory of the node.
    pub data: PathBuf,
}

/// What the record and the note say about a file. Each field is a line.
pub(super) struct Description {
    /// The size and the checksum.
    content: String,
    /// The inode and the time of the last write.
    file: String,
    /// Changes with a copy of the volume, after which `file` says nothing.
    volume: String,
}

impl Description {
    pub(super) fn lines(&self) -> String {
        format!("{}\n{}\n{}\n", self.content, self.file, self.volume)
    }

    /// Whether a text describes this very file, and not one that a copy has replaced.
    fn is_in(&self, text: &str) -> bool {
        has(text, &self.content) && (has(text, &self.file) || !has(text, &self.volume))
    }
}

/// How a node without peers has stopped, if its data may be replaced by a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stop {
    /// The files that Redis loads had all its data.
    Saved,
    /// It was not meant to save, at this Unix time in seconds.
    Unsaved(i64),
}

/// A field at the start of an RDB file. Redis and Valkey write their version there, and quorate does not.
pub fn header_field(path: &Path, wanted: &str) -> Option<String> {
    let mut reader = FileReader::open(BufReader::new(File::open(path).ok()?)).ok()?;
    while let Ok(Some(Record::Information(name, text))) = reader.next_record() {
        if name[..] == *wanted.as_bytes() {
            return Some(String::from_utf8_lossy(&text).into_owned());
        }
    }
    None
}

/// The server whose place a node has taken, and for which it writes its RDB files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplacedServer {
    /// Whether it is Valkey, or Redis.
    pub is_valkey: bool,
    /// Its version; empty if that is unknown. Release 0.6.0 has not recorded it.
    pub version: String,
}

impl ReplacedServer {
    /// `None` if the version is unknown.
    pub(crate) fn listpack_form(&self) -> Option<ListpackForm> {
        ListpackForm::of_server(self.is_valkey, &self.version)
    }
}

/// Whether this is an RDB file of quorate.
pub fn is_export(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| FileReader::open(BufReader::new(file)).is_ok())
        && ["redis-ver", "valkey-ver"].iter().all(|name| header_field(path, name).is_none())
}

impl Volume {
    /// The files with which Redis begins to load.
    pub(super) fn files(&self) -> [&Path; 3] {
        [&self.dump, &self.append_only_file, &self.manifest]
    }

    /// The name of a file in the directory of Redis.
    pub(crate) fn name(&self, path: &Path) -> String {
        path.strip_prefix(&self.directory).unwrap_or(path).display().to_string()
    }

    /// Whether a file is as the node has left it.
    pub fn is_unchanged(&self, path: &Path) -> io::Result<bool> {
        let found = self.describe(path)?;
        let record = self.read_record()?;
        let note = self.find_notes()?.pop().map_or(Ok(String::new()), fs::read_to_string)?;

        // A copy of the last save is a restore only where Redis would lose later writes by it.
        let is_last_save = has(&record, &found.content);
        let keeps_writes = self.is_append_only || path != self.dump || self.last_stop() == Some(Stop::Saved);
        let is_in =
            |text: &str| found.is_in(text) || is_last_save && keeps_writes && has(text, &found.content);

        // The record is newer than the note after a crash in a save, and after a run of release 0.6.0.
        let may_be_newer = self.last_stop().is_none() || note.is_empty() || has(&record, &found.file);

        // Release 0.5.0 has ignored exports, and 0.6.0 its files under earlier names.
        let is_ignored = match self.data.join(RECORD).exists() {
            false => path == self.dump && is_export(path),
            true => !is_last_save && record.contains(&format!("{}\" {}", self.name(path), found.content)),
        };
        Ok(is_in(&note) || may_be_newer && is_in(&record) || is_ignored)
    }

    /// Whether the node has written this file, so that it may delete it.
    pub fn owns(&self, path: &Path) -> io::Result<bool> {
        if !path.is_file() {
            return Ok(false);
        }

        let found = self.describe(path)?;
        let record = self.read_record()?;
        Ok(found.is_in(&record) || path != self.dump && has(&record, &found.content) || is_guard(path))
    }

    pub(super) fn describe(&self, path: &Path) -> io::Result<Description> {
        let file = path.metadata()?;
        Ok(Description {
            content: format!("content {} {:016x}", file.len(), checksum(path)?),
            file: format!("file {} {} {}", file.ino(), file.mtime(), file.mtime_nsec()),
            volume: self.describe_volume()?,
        })
    }

    /// A line that changes with a copy of the volume.
    pub(super) fn describe_volume(&self) -> io::Result<String> {
        let identity = self.data.join(IDENTITY).metadata()?;
        Ok(format!("volume {} {} {}", identity.ino(), identity.ctime(), identity.ctime_nsec()))
    }

    fn read_record(&self) -> io::Result<String> {
        if_present(fs::read(self.data.join(RECORD))).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    fn write_record(&self, text: &str) -> io::Result<()> {
        replace_file(&self.data.join(RECORD), text.as_bytes())
    }

    /// The lines for the RDB file, if the node has written it.
    fn describe_own_dump(&self) -> io::Result<String> {
        Ok(if self.owns(&self.dump)? { self.describe(&self.dump)?.lines() } else { String::new() })
    }

    /// Whether the single append-only file has a name of its own. Otherwise the node does not write it.
    pub fn has_append_only_name(&self) -> bool {
        self.append_only_file != self.dump && self.append_only_file != self.directory
    }

    /// `None` if the node may have writes that the author of a file did not know of.
    pub fn last_stop(&self) -> Option<Stop> {
        // A mark may be left from the earlier copy.
        if self.is_mixed() {
            return None;
        }

        let unsaved = self.data.join(UNSAVED).metadata().ok().map(|mark| Stop::Unsaved(mark.mtime()));
        unsaved.or(self.data.join(SAVED).exists().then_some(Stop::Saved))
    }

    /// From now on, a change of the files is a restore.
    pub(super) fn mark_stop(&self, is_saved: bool) -> io::Result<()> {
        self.write_note()?;
        replace_file(&self.data.join(if is_saved { SAVED } else { UNSAVED }), b"")
    }

    /// The server from which the data has come; `None` if it has come from no server.
    pub fn replaced_server(&self) -> Option<ReplacedServer> {
        let text = fs::read_to_string(self.data.join(REPLACED_SERVER)).ok()?;
        let (name, version) = text.split_once(' ').unwrap_or((&text, ""));
        Some(ReplacedServer { is_valkey: name == "valkey", version: version.to_owned() })
    }

    /// Records the result of [`Volume::replaced_server`].
    pub fn set_replaced_server(&self, server: &ReplacedServer) -> io::Result<()> {
        let name = if server.is_valkey { "valkey" } else { "redis" };
        replace_file(&self.data.join(REPLACED_SERVER), format!("{name} {}", server.version).as_bytes())
    }

    /// Whether the single append-only file contains no data, and only keeps Redis from starting.
    pub fn has_guard(&self) -> bool {
        is_guard(&self.append_only_file)
    }

    /// Undoes what a Redis has done before it failed at the guard: it has moved that into its directory.
    pub fn put_guard_back(&self) -> io::Result<()> {
        let moved = self.manifest.with_extension("");
        if is_guard(&moved) && if_present(fs::read_to_string(&self.manifest))?.lines().count() <= 1 {
            if_present(fs::remove_file(&self.manifest))?;
            fs::rename(&moved, &self.append_only_file)?;
            // It stays if it has other files.
            let _ = moved.parent().map(fs::remove_dir);
        }
        Ok(())
    }

    /// Called before the node accepts writes. A full disk is no error.
    pub(super) fn begin(&self) -> io::Result<()> {
        let has_stopped = self.last_stop().is_some();
        forget_stop(&self.data)?;
        self.remove_unfinished();
        self.place_guard()?;

        let noted = self.write_first_note(has_stopped);
        if let Err(error) = noted.and_then(|()| self.write_record(&self.describe_own_dump()?)) {
            warn!("cannot describe the files in {}: {error}", self.directory.display());
        }
        Ok(())
    }

    /// Replaces the single append-only file by the guard. With `appendonly no`, removes the node's own.
    pub(super) fn place_guard(&self) -> io::Result<()> {
        if !self.has_append_only_name() || self.is_append_only && self.has_guard() {
            return Ok(());
        }

        if self.is_append_only {
            self.keep_foreign(&self.append_only_file)?;
            let Err(error) = self.replace_append_only_file(|path| fs::write(path, GUARD)) else {
                return Ok(());
            };
            warn!("a Redis would start empty in this directory: {error}");
        }
        if self.owns(&self.append_only_file)? { self.clear(&self.append_only_file) } else { Ok(()) }
    }

    /// Where the next RDB file is written.
    pub(super) fn unfinished(&self) -> PathBuf {
        let name = self.dump.file_name().unwrap_or_default();
        self.directory.join(name).with_added_extension("saving")
    }

    pub(super) fn remove_unfinished(&self) {
        // It rarely exists, and the next save reports a directory that cannot be changed.
        let _ = fs::remove_file(self.unfinished());
    }

    /// Renames one of the files, with its directory if it is the manifest, unless the node has written it.
    fn keep_foreign(&self, path: &Path) -> io::Result<()> {
        if !path.is_file() || self.owns(path)? {
            return Ok(());
        }

        let whole = path.parent().filter(|_| path == self.manifest).unwrap_or(path);
        let kept = whole.with_added_extension("replaced");
        if_present(if whole.is_dir() { fs::remove_dir_all(&kept) } else { fs::remove_file(&kept) })?;
        fs::rename(whole, &kept)?;
        warn!("this node has not written {}; moved it to {}", whole.display(), kept.display());
        sync(&self.directory)
    }

    /// Removes one of the files if the node has written it, and renames it otherwise.
    pub fn clear(&self, path: &Path) -> io::Result<()> {
        self.keep_foreign(path)?;
        if path.is_file() { fs::remove_file(path).and_then(|()| sync(&self.directory)) } else { Ok(()) }
    }

    /// Gives the unfinished file, which is synced, its name. `is_last`: no write will follow.
    pub(super) fn publish(&self, is_last: bool) -> io::Result<()> {
        let unfinished = self.unfinished();
        self.keep_foreign(&self.dump)?;
        if is_last && self.is_append_only {
            self.put_guard_back()?;
            self.files().into_iter().try_for_each(|path| self.keep_foreign(path))?;
        }

        self.write_record(&(self.describe_own_dump()? + &self.describe(&unfinished)?.lines()))?;
        if is_last && self.is_append_only && self.has_append_only_name() {
            self.replace_append_only_file(|path| duplicate(self, &unfinished, path))?;
        }
        if is_last && self.dump.is_dir() {
            return fs::remove_file(unfinished);
        }
        fs::rename(unfinished, &self.dump)?;
        sync(&self.directory)?;
        self.write_record(&self.describe(&self.dump)?.lines())
    }

    fn replace_append_only_file(&self, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let new = self.append_only_file.with_added_extension("saving");
        if_present(fs::remove_file(&new))?;
        create(&new).and_then(|()| sync(&new)).inspect_err(|_| drop(fs::remove_file(&new)))?;
        fs::rename(new, &self.append_only_file)?;
        sync(&self.directory)
    }
}

/// Removes the mark of the last stop. Every node does so before it accepts writes, under any name.
pub(crate) fn forget_stop(data: &Path) -> io::Result<()> {
    [SAVED, UNSAVED]
        .iter()
        .try_for_each(|it| if_present(fs::remove_file(data.join(it)).and_then(|()| sync(data))))
}

fn is_guard(path: &Path) -> bool {
    path.metadata().is_ok_and(|it| it.len() == GUARD.len() as u64)
        && fs::read(path).is_ok_and(|it| it == GUARD)
}

fn has(text: &str, line: &str) -> bool {
    text.lines().any(|it| it == line)
}

/// The last eight bytes of a file, where an RDB file has its checksum.
fn checksum(path: &Path) -> io::Result<u64> {
    let file = match File::open(path) {
        // `docker cp` gives a file to root.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(0),
        file => file?,
    };

    let mut bytes = [0; 8];
    file.read_at(&mut bytes, file.metadata()?.len().saturating_sub(8))?;
    Ok(u64::from_le_bytes(bytes))
}
