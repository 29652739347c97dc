//! Deletes files so that log writes do not wait long.
//!
//! Freeing 16 MiB can take more than 10 ms, and some disks do nothing else meanwhile. After a snapshot, a
//! node can free three times the size of its data. So large files shrink in steps, and old segments of the
//! log are deleted by a thread of their own.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::Instant;
use std::{fs, io};

use crossbeam_channel::Sender;

/// A large file shrinks by this many bytes at a time.
const STEP_BYTES: u64 = 16 << 20;

/// After each file, the thread pauses this many times as long as the deletion took.
const PAUSE_FACTOR: u32 = 3;

/// It makes no pauses while less than this many bytes are free, because the next snapshot may have begun.
const SCARCE_BYTES: u64 = 1 << 30;

/// Deletes a file. If it is large and has no other name, its space is then freed in steps.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    let is_large = path.symlink_metadata().is_ok_and(|it| it.is_file() && it.len() > STEP_BYTES);
    let file = is_large.then(|| fs::File::options().write(true).open(path));
    fs::remove_file(path)?;
    if let Some(Ok(file)) = file {
        // After an error, closing the file frees the rest at once.
        drop(shrink(&file, path));
    }
    Ok(())
}

/// Deletes files in the calling thread.
pub(super) fn remove_files(paths: &[PathBuf]) -> io::Result<()> {
    paths.iter().try_for_each(|path| remove_if_present(path))
}

fn shrink(file: &fs::File, path: &Path) -> io::Result<()> {
    // Otherwise a power failure could bring the file back without its end.
    fs::File::open(path.with_file_name("."))?.sync_all()?;
    let metadata = file.metadata()?;
    let steps = if metadata.nlink() == 0 { metadata.len().div_ceil(STEP_BYTES) } else { 0 };
    (0..steps).rev().try_for_each(|step| file.set_len(step * STEP_BYTES))
}

/// Like [`remove_file`], for a file that an operator may have deleted meanwhile. An error names it.
fn remove_if_present(path: &Path) -> io::Result<()> {
    remove_file(path).or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        kind => Err(io::Error::new(kind, format!("{}: {error}", path.display()))),
    })
}

/// Whether little is free on the disk that had this file.
fn is_space_needed(path: &Path) -> bool {
    let found = rustix::fs::statvfs(path.with_file_name("."));
    found.is_ok_and(|found| found.f_bavail.saturating_mul(found.f_frsize) < SCARCE_BYTES)
}

/// The deletion that may be in progress. Dropping it waits for its end.
#[derive(Debug, Default)]
pub(super) struct Removal {
    /// The thread makes no pauses after the sender was dropped.
    running: Option<(Sender<()>, JoinHandle<io::Result<()>>)>,
}

impl Removal {
    /// Waits for the previous deletion, and begins the next one. If no thread can be started, deletes the
    /// files before it returns.
    pub(super) fn begin(&mut self, paths: &[PathBuf]) -> io::Result<()> {
        self.finish()?;
        let ((sender, receiver), own_paths) = (crossbeam_channel::bounded(0), paths.to_vec());
        let remove = move |path: PathBuf| {
            let began = Instant::now();
            remove_if_present(&path)?;
            if !is_space_needed(&path) {
                // Nothing is ever sent, so both errors only end the pause.
                let _ = receiver.recv_timeout(PAUSE_FACTOR * began.elapsed());
            }
            Ok(())
        };
        let builder = thread::Builder::new().name("deletion".to_owned());
        match builder.spawn(move || own_paths.into_iter().try_for_each(remove)) {
            Ok(thread) => self.running = Some((sender, thread)),
            Err(_) => remove_files(paths)?,
        }
        Ok(())
    }

    /// Waits until the files are deleted. Returns the error that has prevented this.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        let Some((sender, thread)) = self.running.take() else { return Ok(()) };
        drop(sender);
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

impl Drop for Removal {
    fn drop(&mut self) {
        // The next start deletes what is left, and reports an error.
        drop(self.finish());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_files_are_deleted_at_the_end_and_an_error_is_reported_once() {
        let folder = std::env::temp_dir().join(format!("quorate-removal-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let paths: Vec<PathBuf> = (0..200).map(|number| folder.join(number.to_string())).collect();
        paths.iter().for_each(|path| fs::write(path, "old").unwrap());
        let mut removal = Removal::default();
        removal.begin(&[folder.join("missing"), paths[0].join("below-a-file")]).unwrap();
        assert!(removal.begin(&paths).unwrap_err().to_string().contains("below-a-file"));
        removal.begin(&paths).unwrap();
        drop(removal);
        fs::remove_dir(&folder).expect("it is empty");
    }

    #[test]
    fn a_large_file_shrinks_only_when_its_last_name_is_deleted() {
        let folder = std::env::temp_dir().join(format!("quorate-shrinking-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let [first, second, symbolic] = ["first", "second", "symbolic"].map(|name| folder.join(name));
        let (file, length) = (fs::File::create(&first).unwrap(), 2 * STEP_BYTES + 1);
        file.set_len(length).unwrap();
        fs::hard_link(&first, &second).unwrap();
        std::os::unix::fs::symlink(&first, &symbolic).unwrap();
        for (path, expected) in [(symbolic, length), (first, length), (second, 0)] {
            remove_file(&path).unwrap();
            assert_eq!(file.metadata().unwrap().len(), expected, "{}", path.display());
        }
        fs::remove_dir(&folder).expect("it is empty");
    }
}
