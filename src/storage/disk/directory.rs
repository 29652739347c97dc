//! A directory on the file system.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

use std::error::Error;
use std::fmt;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{
    ErrorKind, IoSlice, Read, Seek, SeekFrom, Write, {self},
};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::direct::{AppendBuffer, SwitchedFile};
use super::permissions::file_mode;
use super::removal::{Removal, remove_file, remove_files};
use super::{Disk, DiskFailure, During, write_pieces};

/// A directory on the file system. It is locked while this value exists.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    handle: File,
    /// Declared before the lock, so that its thread ends before the lock is released.
    removal: Removal,
    /// The operating system releases the lock when the process ends.
    _lock: File,
}

/// Why a directory could not be opened.
#[derive(Debug)]
pub enum LockError {
    /// Another process uses the directory.
    Busy {
        /// The path.
        directory: String,
    },
    /// The directory could not be opened or locked.
    Failed(DiskFailure),
}

/// The lock file. It is never deleted, because a lock on a deleted file would not exclude other processes.
const LOCK_NAME: &str = "lock";

/// Files are deleted in the background only if the free disk space is at least this multiple of their total
/// size. Otherwise a write could find the disk full before they are gone.
const FREE_FACTOR_MIN: u64 = 4;

impl Directory {
    /// Opens and locks an existing directory.
    ///
    /// # Errors
    ///
    /// [`LockError::Busy`] if another process uses the directory, otherwise [`LockError::Failed`].
    pub fn open(path: &Path) -> Result<Directory, LockError> {
        let shown = path.display().to_string();
        let handle = File::open(path).during("open", &shown)?;
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(file_mode(path))
            .open(path.join(LOCK_NAME));
        let lock = lock.during("open the lock in", &shown)?;
        match lock.try_lock() {
            Ok(()) => {
                Ok(Directory { path: path.to_owned(), handle, removal: Removal::default(), _lock: lock })
            }
            Err(TryLockError::WouldBlock) => Err(LockError::Busy { directory: shown }),
            Err(TryLockError::Error(error)) => Err(error).during("lock", &shown).map_err(LockError::from),
        }
    }
}

/// Must be called after a directory was created. Syncing the directory itself does not make its name durable,
/// because that is part of the directory above, which can be new, too. So after a power failure, the
/// directory and all its files could be missing.
///
/// # Errors
///
/// If a directory above cannot be synced.
pub fn sync_directories_above(path: &Path) -> io::Result<()> {
    directories_above(path)?.iter().try_for_each(|above| match File::open(above) {
        Ok(directory) => directory.sync_all(),
        // This user cannot have created anything there. So the directory is older, and probably durable.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
        Err(error) => Err(error),
    })
}

/// The directories above a path, up to the root of its file system.
fn directories_above(path: &Path) -> io::Result<Vec<PathBuf>> {
    let path = path.canonicalize()?;
    let device = path.metadata()?.dev();
    let is_on_device = |above: &&Path| above.metadata().is_ok_and(|metadata| metadata.dev() == device);
    Ok(path.ancestors().skip(1).take_while(is_on_device).map(Path::to_owned).collect())
}

/// An open file.
#[derive(Debug)]
pub struct OpenFile {
    file: SwitchedFile,
    /// For direct I/O. Created by the first append.
    append_buffer: Option<AppendBuffer>,
}

impl From<File> for OpenFile {
    fn from(file: File) -> OpenFile {
        OpenFile { file: SwitchedFile::new(file), append_buffer: None }
    }
}

impl Disk for Directory {
    type File = OpenFile;

    fn names(&mut self) -> io::Result<Vec<String>> {
        self.removal.finish()?;
        let mut names = Vec::new();
        for file in self.path.read_dir()? {
            // The node has no files whose names are not valid UTF-8.
            names.extend(file?.file_name().into_string().ok().filter(|name| name != LOCK_NAME));
        }
        Ok(names)
    }

    fn create(&mut self, name: &str) -> io::Result<OpenFile> {
        let path = self.path.join(name);
        OpenOptions::new()
            .create(true)
            .truncate(true)
            .read(true)
            .write(true)
            .mode(file_mode(&self.path))
            .open(path)
            .map(OpenFile::from)
    }

    fn open(&mut self, name: &str) -> io::Result<OpenFile> {
        OpenOptions::new().read(true).write(true).open(self.path.join(name)).map(OpenFile::from)
    }

    fn length(&mut self, file: &OpenFile) -> io::Result<u64> {
        file.file.either().metadata().map(|metadata| metadata.len())
    }

    fn read(&mut self, file: &OpenFile, buffer: &mut Vec<u8>) -> io::Result<()> {
        buffer.clear();
        let mut file = file.file.cached()?;
        file.seek(SeekFrom::Start(0))?;
        file.read_to_end(buffer).map(|_| ())
    }

    fn read_at(&mut self, file: &OpenFile, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        file.file.cached()?.read_exact_at(buffer, offset)
    }

    fn read_uncached(&mut self, file: &OpenFile, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        quorate_system::file::drop_cached(file.file.either(), offset, buffer.len());
        self.read_at(file, offset, buffer)
    }

    fn write(&mut self, file: &OpenFile, offset: u64, slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        let mut file = file.file.cached()?;
        if let [slice] = slices {
            // This saves a system call for each sync mark.
            return file.write_all_at(slice, offset);
        }
        file.seek(SeekFrom::Start(offset))?;
        write_all(&mut file, slices)
    }

    fn append<'a>(
        &mut self,
        file: &mut OpenFile,
        offset: u64,
        pieces: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> io::Result<()> {
        let bytes = pieces.clone().map(<[u8]>::len).sum();
        let append_buffer = match &mut file.append_buffer {
            Some(append_buffer) => append_buffer,
            none => none.insert(AppendBuffer::new(file.file.either())?),
        };
        if append_buffer.fits(offset, bytes) {
            return append_buffer.append(&file.file, offset, pieces);
        }
        append_buffer.invalidate();
        write_pieces(self, file, offset, pieces)
    }

    fn allocate(&mut self, file: &OpenFile, length: u64) -> io::Result<bool> {
        quorate_system::file::allocate(file.file.either(), length)
    }

    fn sync(&mut self, file: &OpenFile) -> io::Result<()> {
        file.file.either().sync_data()
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        remove_file(&self.path.join(name))
    }

    fn remove_later(&mut self, names: &[String]) -> io::Result<()> {
        let paths: Vec<PathBuf> = names.iter().map(|name| self.path.join(name)).collect();
        // An operator may have deleted some. Any other error is reported by their deletion.
        let bytes: u64 = paths.iter().flat_map(|path| path.metadata()).map(|metadata| metadata.len()).sum();
        let free = rustix::fs::fstatvfs(&self.handle).map_or(0, |it| it.f_bavail.saturating_mul(it.f_frsize));
        if free / FREE_FACTOR_MIN >= bytes {
            return self.removal.begin(&paths);
        }
        self.removal.finish()?;
        remove_files(&paths)
    }

    fn sync_directory(&mut self) -> io::Result<()> {
        self.handle.sync_all()
    }
}

/// Writes all slices consecutively.
fn write_all(file: &mut impl Write, mut slices: &mut [IoSlice<'_>]) -> io::Result<()> {
    // A write can be partial, for example if the disk is full. The next write then returns the error.
    while !slices.is_empty() {
        match file.write_vectored(slices) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => IoSlice::advance_slices(&mut slices, written),
            // On some network file systems, signals interrupt writes.
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

impl fmt::Display for LockError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LockError::Busy { directory } => write!(
                formatter,
                "{directory} is in use by another process; wait until that process has ended, or use another \
                 directory"
            ),
            LockError::Failed(failure) => write!(formatter, "{failure}; check the path and its permissions"),
        }
    }
}

impl Error for LockError {}

impl From<DiskFailure> for LockError {
    fn from(failure: DiskFailure) -> LockError {
        LockError::Failed(failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file that writes one byte at a time. A signal interrupts every second write.
    #[derive(Default)]
    struct InterruptedFile {
        content: Vec<u8>,
        calls: usize,
    }

    impl Write for InterruptedFile {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.calls += 1;
            if self.calls % 2 == 1 {
                return Err(ErrorKind::Interrupted.into());
            }
            self.content.push(bytes[0]);
            Ok(1)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn all_directories_above_a_new_one_are_synced() {
        let top = std::env::temp_dir().join(format!("quorate-above-{}", std::process::id()));
        let path = top.join("a/b");
        std::fs::create_dir_all(&path).unwrap();
        let above = directories_above(&path).unwrap();
        let top = top.canonicalize().unwrap();
        assert_eq!(above[..2], [top.join("a"), top.clone()]);
        sync_directories_above(&path).unwrap();
        std::fs::remove_dir_all(&top).unwrap();
        assert!(sync_directories_above(&path).is_err(), "the directory does not exist");
    }

    #[test]
    fn an_interrupted_write_is_continued() {
        let mut file = InterruptedFile::default();
        write_all(&mut file, &mut [IoSlice::new(b"ab"), IoSlice::new(b"c")]).unwrap();
        assert_eq!(file.content, b"abc");
    }

    #[test]
    fn a_large_append_is_not_overwritten_by_the_next_one() {
        let path = std::env::temp_dir().join(format!("quorate-directory-{}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        let mut disk = Directory::open(&path).unwrap();
        let mut file = disk.create("file").unwrap();
        write_pieces(&mut disk, &file, 0, [&[9; 200_000][..]].into_iter()).unwrap();
        for (offset, piece) in [(0, &[1; 5_000][..]), (100, &[2; 100_000]), (4_200, &[3; 50])] {
            disk.append(&mut file, offset, [piece].into_iter()).unwrap();
        }
        let mut found = [0; 4_250];
        disk.read_at(&file, 0, &mut found).unwrap();
        assert!(found[..100].iter().all(|byte| *byte == 1));
        assert!(found[100..4_200].iter().all(|byte| *byte == 2));
        assert!(found[4_200..].iter().all(|byte| *byte == 3));
        std::fs::remove_dir_all(&path).unwrap();
    }
}
