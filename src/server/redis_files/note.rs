//! The note records the last known state of the Redis files, including those that other programs wrote.
//!
//! It lies beside them, so it stays true if the data directory is put back from a copy. Its name ends with a
//! number that changes with each renewal, and so does that of the [`NAMES`] in the data directory. A copy
//! that is unpacked over the volume therefore leaves two of each.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use log::warn;
use quorate_runtime::arbitrary_seed;

use super::volume::Volume;
use crate::data_directory::file_calls::sync;

/// The file that contains `dbfilename`, a slash, and `appendfilename`.
const NAMES: &str = "rdb-names";

impl Volume {
    /// Why the data directory must not be used with this configuration.
    pub fn conflict(&self) -> io::Result<Option<String>> {
        let data = self.data.display();
        let mut paths = find(&self.data, NAMES)?;
        let Some(path) = paths.pop() else { return Ok(None) };
        if !paths.is_empty() {
            return Ok(Some(format!(
                "a copy was unpacked over {data}, which now has files from different times.\n  To restore \
                 the copy, empty the volume, and unpack it again. To load only its RDB file, move {data} \
                 away.\n  To start with the mixed files anyway, delete {data}/{NAMES}.* and {}.*",
                self.directory.join(self.note_name()).display()
            )));
        }

        let names = fs::read_to_string(&path)?;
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

    pub(super) fn write_note(&self) -> io::Result<()> {
        let mut notes = self.find_notes()?;
        let note = notes.pop();
        notes.iter().try_for_each(fs::remove_file)?;

        let number = format!("{:016x}", arbitrary_seed());
        let names = format!("{}/{}", self.name(&self.dump), self.name(&self.append_only_file));
        overwrite(find(&self.data, NAMES)?.pop(), &self.data.join(format!("{NAMES}.{number}")), &names)?;

        let mut text = String::new();
        for path in self.files().into_iter().filter(|path| path.is_file()) {
            text += &self.describe(path)?.lines();
        }
        overwrite(note, &self.directory.join(format!("{}.{number}", self.note_name())), &text)
    }

    /// The last one counts. If a backup has brought others, it is the one with the number of the names.
    pub(super) fn find_notes(&self) -> io::Result<Vec<PathBuf>> {
        let names = find(&self.data, NAMES)?;
        let mut notes = find(&self.directory, &self.note_name())?;
        notes.sort_by_key(|note| names.iter().any(|it| it.extension() == note.extension()));
        Ok(notes)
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
