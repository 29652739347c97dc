//! The note records the last known state of the Redis files, including those that other programs wrote.
//!
//! It lies beside them, so it stays true if the data directory is put back from a copy. Its name ends with a
//! number that changes with each renewal, and so does that of the [`NAMES`] in the data directory. A copy
//! that is unpacked over the volume therefore leaves two of each. The node starts if the [`History`] shows
//! that the copy has only replaced earlier states: the log and the snapshots tolerate their own old files.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use log::warn;
use quorate_runtime::arbitrary_seed;

use super::history::{History, parse_number};
use super::volume::Volume;
use crate::data_directory::file_calls::sync;

/// The file that contains `dbfilename`, a slash, and `appendfilename`.
const NAMES: &str = "rdb-names";

/// The file that contains the [`History`].
const HISTORY: &str = "rdb-history";

impl Volume {
    /// Why the data directory must not be used with this configuration.
    pub fn conflict(&self) -> io::Result<Option<String>> {
        let data = self.data.display();
        let paths = self.find_names()?;
        let Some(path) = paths.last() else { return Ok(None) };

        let history = self.read_history();
        let is_known = |path: &PathBuf| number(path).is_some_and(|it| history.contains(it));
        if paths.len() > 1 && !(number(path) == history.last() && paths.iter().all(is_known)) {
            return Ok(Some(format!(
                "a copy was unpacked over {data}, and is not known to continue the files that were there.\n  \
                 If you have the original, copy it into an empty directory, or with 'rsync -ac --delete'.\n  \
                 To restore a backup, empty the volume, and unpack it again. To load only the RDB file, move \
                 {data} away.\n  If the last copy was complete, and a later state of the same node, delete \
                 {data}/{NAMES}.* and {}.*",
                self.directory.join(self.note_name()).display()
            )));
        }

        let names = fs::read_to_string(path)?;
        let Some((dump, append_only)) = names.split_once('/') else { return Ok(None) };
        let is_in_use =
            |name: &str, present: &Path| name != self.name(present) && self.directory.join(name).is_file();
        let has_dump = dump == self.name(&self.dump) || self.owns(&self.dump)?;
        if has_dump && !is_in_use(dump, &self.dump) && !is_in_use(append_only, &self.append_only_file) {
            return Ok(None);
        }

        Ok(Some(format!(
            "{data} belongs to the server with dbfilename '{dump}' and appendfilename '{append_only}'.\n  To \
             run a second server, give it its own dir or QUORATE_DATA.\n  To change these names, rename the \
             files that have them, and delete {}",
            path.display()
        )))
    }

    /// Describes the present files in the note. A node can run without it.
    pub fn renew_note(&self) {
        if let Err(error) = self.write_note() {
            warn!("cannot describe the files in {}: {error}", self.directory.display());
        }
    }

    /// Writes the first note of a process. `has_stopped`: the previous one has ended cleanly.
    pub(super) fn write_first_note(&self, has_stopped: bool) -> io::Result<()> {
        let mut history = self.read_history();
        history.begin_run(self.present_number()?, has_stopped, self.describe_volume()?, arbitrary_seed());
        self.write_note_with(&history)
    }

    pub(super) fn write_note(&self) -> io::Result<()> {
        let mut history = self.read_history();
        match history.continue_run(self.present_number()?) {
            true => self.write_note_with(&history),
            false => self.write_first_note(false),
        }
    }

    /// Gives the note and the names the last number of this history.
    fn write_note_with(&self, history: &History) -> io::Result<()> {
        let note = keep_last(self.find_notes()?)?;
        let old_names = keep_last(self.find_names()?)?;

        let number = format!("{:016x}", history.last().expect("a run has begun"));
        let names = format!("{}/{}", self.name(&self.dump), self.name(&self.append_only_file));
        overwrite(old_names, &self.data.join(format!("{NAMES}.{number}")), &names)?;

        // Only a mixture of copies needs the history, so it is not synced.
        if let Err(error) = fs::write(self.data.join(HISTORY), history.to_string()) {
            warn!("cannot write {}: {error}", self.data.join(HISTORY).display());
        }

        let mut text = String::new();
        for path in self.files().into_iter().filter(|path| path.is_file()) {
            text += &self.describe(path)?.lines();
        }
        overwrite(note, &self.directory.join(format!("{}.{number}", self.note_name())), &text)
    }

    /// The last one counts. If a backup has brought others, it is the one with the number of the names.
    pub(super) fn find_notes(&self) -> io::Result<Vec<PathBuf>> {
        let present = self.present_number()?;
        let mut notes = find(&self.directory, &self.note_name())?;
        notes.sort_by_key(|note| number(note) == present);
        Ok(notes)
    }

    /// The last one counts. Copies of earlier states have left the others.
    fn find_names(&self) -> io::Result<Vec<PathBuf>> {
        let present = self.read_history().last();
        let mut paths = find(&self.data, NAMES)?;
        paths.sort_by_key(|path| number(path) == present);
        Ok(paths)
    }

    /// Whether a copy was unpacked over the data directory since the last start.
    pub(super) fn is_mixed(&self) -> bool {
        find(&self.data, NAMES).is_ok_and(|paths| paths.len() > 1)
    }

    fn present_number(&self) -> io::Result<Option<u64>> {
        Ok(self.find_names()?.last().and_then(|path| number(path)))
    }

    /// Without a readable file, the history is empty.
    fn read_history(&self) -> History {
        History::parse(&fs::read_to_string(self.data.join(HISTORY)).unwrap_or_default())
    }

    fn note_name(&self) -> String {
        format!("quorate.{}", self.name(&self.dump))
    }
}

/// The files that have this name, followed by a number.
fn find(directory: &Path, name: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths = fs::read_dir(directory)?.map(|it| Ok(it?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| {
        path.file_stem().is_some_and(|it| it == name) && path.extension().is_some_and(|it| it.len() == 16)
    });
    Ok(paths)
}

/// The number at the end of the name of a file.
fn number(path: &Path) -> Option<u64> {
    parse_number(path.extension()?.to_str()?)
}

/// Deletes these files except the last one, and returns that.
fn keep_last(mut paths: Vec<PathBuf>) -> io::Result<Option<PathBuf>> {
    let last = paths.pop();
    paths.iter().try_for_each(fs::remove_file)?;
    Ok(last)
}

/// Gives a file a new name and a text of less than a sector. It is reused, because the disk may be full.
fn overwrite(old: Option<PathBuf>, new: &Path, text: &str) -> io::Result<()> {
    if let Some(old) = old {
        fs::rename(old, new)?;
    }

    let mut file = File::options().write(true).create(true).truncate(false).open(new)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)?;
    file.sync_all()?;
    sync(new.parent().expect("it is in a directory"))
}
