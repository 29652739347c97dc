//! Tells the node's own files from those that Redis or a person has put into the directory.
//!
//! A record in the data directory describes the RDB file. It gets the checksum of a new file before that file
//! gets its name, so no crash makes the node's file look foreign. An empty file marks a clean [`Stop`].
//! Removing that mark needs no space, and precedes the first write of the next process.
//!
//! With `appendonly yes`, Redis ignores the RDB file, but takes over the single append-only file of its
//! earlier versions, which may be an RDB file. A clean stop links that name to the RDB file. At all other
//! times it is the [`GUARD`].

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use log::warn;
use quorate_rdb::{FileReader, Record};
use quorate_storage::node_files::IDENTITY;
use quorate_system::file::KEEP_ACCESS_TIME;

use crate::data_directory::file_calls::{if_present, sync};
use crate::declared::replace_file;

/// The files in the data directory: the record, the marks of a stop, and the mark for data of Valkey.
const RECORD: &str = "rdb-file";
const SAVED: &str = "rdb-saved";
const UNSAVED: &str = "rdb-unsaved";
const REPLACED_SERVER: &str = "rdb-server";

/// How many files with earlier names the record describes.
const EARLIER_FILES_MAX: usize = 64;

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

/// Who has put a file in its place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Author {
    /// This node.
    Node,
    /// Only its times have changed, as after `touch`, `cp -p` of the same content, or a needless `chown`.
    Unknown,
    /// Redis, or a person.
    Other,
}

/// How a node without peers has stopped, if its data may be replaced by a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stop {
    /// The files that Redis loads had all its data.
    Saved,
    /// It was not meant to save, at this Unix time in seconds. No write has followed another author's file.
    Unsaved(i64),
}

/// What Redis and Valkey write at the start of an RDB file, and quorate does not.
#[derive(Clone, Copy, Debug, Default)]
pub struct Header {
    /// Whether the server was Valkey; `None` if the file names no server.
    pub is_valkey: Option<bool>,
    /// Unix time in seconds.
    pub written_at: Option<i64>,
}

impl Header {
    /// `None` if this is no RDB file.
    pub fn read(path: &Path) -> Option<Header> {
        let mut reader = FileReader::open(BufReader::new(File::open(path).ok()?)).ok()?;
        let mut header = Header::default();
        while let Ok(Some(Record::Information(name, text))) = reader.next_record() {
            match &name[..] {
                b"valkey-ver" => header.is_valkey = Some(true),
                b"redis-ver" => header.is_valkey = header.is_valkey.or(Some(false)),
                b"ctime" => header.written_at = String::from_utf8_lossy(&text).parse().ok(),
                _ => {}
            }
        }
        Some(header)
    }
}

impl Volume {
    /// Who has put the RDB file or the single append-only file there. `None` if it does not exist.
    pub fn author(&self, path: &Path) -> io::Result<Option<Author>> {
        if !path.is_file() {
            return Ok(None);
        }
        let (record, facts) = match self.describe(path) {
            // `docker cp` gives a file to root.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(Some(Author::Other)),
            facts => (self.read_record()?, facts?),
        };
        let had_this_name = record.lines().any(|line| line == self.name_line(path, &facts[0]));
        let [content, volume, file, access, status, birth] =
            facts.map(|fact| record.lines().any(|it| it == fact));
        // `touch` also sets the time of the last access. Writing does not.
        let is_touched = birth && path.metadata().is_ok_and(|it| it.accessed().ok() >= it.modified().ok());
        // After a copy or a `chown` of the whole volume, only the content says something.
        let is_content_enough = !volume || path != self.dump || self.last_stop() == Some(Stop::Saved);
        Ok(Some(match content {
            true if is_content_enough || file && (status || !access) => Author::Node,
            true if file || is_touched => Author::Unknown,
            false if had_this_name => Author::Node,
            _ if is_guard(path) => Author::Node,
            _ => Author::Other,
        }))
    }

    /// The lines of the record for this file.
    fn describe(&self, path: &Path) -> io::Result<[String; 6]> {
        let (file, identity) = (path.metadata()?, self.data.join(IDENTITY).metadata()?);
        let birth = file.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        Ok([
            describe_content(path)?,
            format!("volume {} {} {}", identity.ino(), identity.ctime(), identity.ctime_nsec()),
            format!("file {} {} {}", file.ino(), file.mtime(), file.mtime_nsec()),
            format!("access {} {} {} {}", file.mode(), file.uid(), file.gid(), file.nlink()),
            format!("status {} {}", file.ctime(), file.ctime_nsec()),
            format!("birth {} {}", file.ino(), birth.unwrap_or_default().as_nanos()),
        ])
    }

    fn read_record(&self) -> io::Result<String> {
        if_present(fs::read(self.data.join(RECORD))).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The line for a file with this name and content. It outlasts a change of `dbfilename`, `appendfilename`
    /// or `dir`, so that going back to that name restores nothing.
    fn name_line(&self, path: &Path, content: &str) -> String {
        let name = self.data.parent().and_then(|parent| path.strip_prefix(parent).ok()).unwrap_or(path);
        format!("name \"{}\" {content}", name.as_os_str().as_encoded_bytes().escape_ascii())
    }

    fn write_record(&self, facts: &[String]) -> io::Result<()> {
        let (paths, record, mut lines) =
            ([&self.dump, &self.append_only_file], self.read_record()?, facts.to_vec());
        for content in facts.iter().filter(|fact| fact.starts_with("content ")) {
            lines.extend(paths.map(|path| self.name_line(path, content)));
        }
        let has_earlier_name = |line: &&str| {
            line.starts_with("name ") && !paths.iter().any(|path| line.starts_with(&self.name_line(path, "")))
        };
        lines.extend(record.lines().filter(has_earlier_name).take(EARLIER_FILES_MAX).map(str::to_owned));
        replace_file(&self.data.join(RECORD), (lines.join("\n") + "\n").as_bytes())
    }

    /// Whether the RDB file has the content that the node has saved last.
    pub fn has_last_save(&self) -> bool {
        let found = describe_content(&self.dump).ok().zip(self.read_record().ok());
        found.is_some_and(|(content, record)| record.lines().any(|line| line == content))
    }

    /// Whether the single append-only file has a name of its own. Otherwise the node does not write it.
    pub fn has_append_only_name(&self) -> bool {
        self.append_only_file != self.dump && self.append_only_file != self.directory
    }

    /// Records the present RDB file as the node's own.
    pub(super) fn adopt_dump(&self) -> io::Result<()> {
        self.write_record(&self.describe(&self.dump)?)
    }

    /// Whether the RDB file is an export beside a node of release 0.5.0, which started without loading it.
    pub fn has_earlier_export(&self) -> bool {
        !self.data.join(RECORD).exists() && Header::read(&self.dump).is_some_and(|it| it.is_valkey.is_none())
    }

    /// `None` if the node may have writes that the author of a file did not know of.
    pub fn last_stop(&self) -> Option<Stop> {
        let unsaved = self.data.join(UNSAVED).metadata().ok().map(|mark| Stop::Unsaved(mark.mtime()));
        unsaved.or(self.data.join(SAVED).exists().then_some(Stop::Saved))
    }

    pub(super) fn mark_stop(&self, is_saved: bool) -> io::Result<()> {
        replace_file(&self.data.join(if is_saved { SAVED } else { UNSAVED }), b"")
    }

    /// Whether the data has come from Valkey; `None` if it has come from no server.
    pub fn is_from_valkey(&self) -> Option<bool> {
        fs::read(self.data.join(REPLACED_SERVER)).ok().map(|name| name == b"valkey")
    }

    /// Records the result of [`Volume::is_from_valkey`].
    pub fn set_from_valkey(&self, is_valkey: bool) -> io::Result<()> {
        replace_file(&self.data.join(REPLACED_SERVER), if is_valkey { b"valkey" } else { b"redis" })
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
        let is_export = self.has_earlier_export();
        let owns_dump = matches!(self.author(&self.dump)?, Some(Author::Node | Author::Unknown));
        forget_stop(&self.data)?;
        self.remove_unfinished();
        self.place_guard()?;
        let may_be_backup = is_export || !owns_dump && self.is_append_only && self.has_last_save();
        let recorded = match (may_be_backup, owns_dump) {
            (true, _) => self.keep_dump().and_then(|()| self.adopt_dump()),
            (_, true) => self.adopt_dump(),
            _ => self.write_record(&[]),
        };
        if let Err(error) = recorded {
            warn!("cannot write {}: {error}", self.data.join(RECORD).display());
        }
        Ok(())
    }

    /// Replaces the node's own append-only file by the guard, or removes it with `appendonly no`.
    pub(super) fn place_guard(&self) -> io::Result<()> {
        if !self.has_append_only_name() {
            return Ok(());
        }
        let author = self.author(&self.append_only_file)?;
        if author != Some(Author::Other) && !(self.is_append_only && self.has_guard()) {
            let guard = || self.replace_append_only_file(|path| fs::write(path, GUARD));
            let report = |error: &io::Error| warn!("a Redis would start empty in this directory: {error}");
            if !(self.is_append_only && guard().inspect_err(report).is_ok()) && author.is_some() {
                fs::remove_file(&self.append_only_file).and_then(|()| sync(&self.directory))?;
            }
        }
        Ok(())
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

    fn replaced(&self) -> PathBuf {
        self.dump.with_added_extension("replaced")
    }

    /// Gives the RDB file a second name, under which it outlasts the next save.
    pub(super) fn keep_dump(&self) -> io::Result<()> {
        if_present(fs::remove_file(self.replaced()))?;
        super::output::duplicate(self, &self.dump, &self.replaced())
    }

    /// Gives the unfinished file, which is synced, its name. `is_last`: no write will follow.
    /// `duplicate` creates a file with the same content.
    pub(super) fn publish(
        &self,
        is_last: bool,
        duplicate: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let unfinished = self.unfinished();
        let mut contents = vec![describe_content(&unfinished)?];
        match self.author(&self.dump)? {
            Some(Author::Node) => contents.push(describe_content(&self.dump)?),
            Some(Author::Unknown | Author::Other) => {
                fs::rename(&self.dump, self.replaced())?;
                warn!("another program has changed the RDB file; moved it to {}", self.replaced().display());
            }
            None => {}
        }
        self.write_record(&contents)?;
        if is_last && self.is_append_only && self.has_append_only_name() {
            self.replace_append_only_file(duplicate)?;
        }
        if is_last && self.dump.is_dir() {
            return fs::remove_file(unfinished);
        }
        fs::rename(unfinished, &self.dump)?;
        sync(&self.directory)?;
        self.adopt_dump()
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

/// The size of an RDB file, and the checksum at its end.
fn describe_content(path: &Path) -> io::Result<String> {
    let file = File::options().read(true).custom_flags(KEEP_ACCESS_TIME).open(path);
    let (file, mut checksum) = (file.or_else(|_| File::open(path))?, [0; 8]);
    let bytes = file.metadata()?.len();
    if let Some(offset) = bytes.checked_sub(8) {
        file.read_exact_at(&mut checksum, offset)?;
    }
    Ok(format!("content {bytes} {:016x}", u64::from_le_bytes(checksum)))
}
