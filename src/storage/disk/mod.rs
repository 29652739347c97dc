//! The file operations that the log and the snapshots need.
//!
//! Callers may only rely on this: the content and length of a file survive a power failure after `sync`, and
//! file names after `sync_directory`. Before that, any subset of the changes may survive, in any order
//! (Pillai et al., "All File Systems Are Not Created Equal", 2014).
//!
//! There are two implementations: [`Directory`] on a real file system, and [`SimDisk`], which simulates
//! failures.

mod check;
mod direct;
mod directory;
mod failure;
pub mod permissions;
mod removal;
mod sim_disk;

use std::io::{
    IoSlice, {self},
};

pub use check::CheckProgress;
pub(crate) use check::{ChecksumCursor, read_uncached};
pub use directory::{Directory, LockError, sync_directories_above};
pub use failure::DiskFailure;
pub(crate) use failure::During;
pub use sim_disk::{DurabilityBug, SimDisk, Survival};

/// A directory of files.
pub trait Disk {
    /// An open file. It remains valid when the file is renamed.
    type File;

    /// The names of all files.
    fn names(&mut self) -> io::Result<Vec<String>>;

    /// Creates an empty file. Replaces an existing one.
    fn create(&mut self, name: &str) -> io::Result<Self::File>;

    /// Opens a file for reading and writing.
    fn open(&mut self, name: &str) -> io::Result<Self::File>;

    /// The file size in bytes.
    fn length(&mut self, file: &Self::File) -> io::Result<u64>;

    /// Replaces the content of `buffer` with the whole file.
    fn read(&mut self, file: &Self::File, buffer: &mut Vec<u8>) -> io::Result<()>;

    /// Fills `buffer` from `offset` on. Fails if the file is too short.
    fn read_at(&mut self, file: &Self::File, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Like `read_at`, but reads from the disk itself if that is possible, and not from a cache.
    fn read_uncached(&mut self, file: &Self::File, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.read_at(file, offset, buffer)
    }

    /// Writes the slices consecutively from `offset` on.
    fn write(&mut self, file: &Self::File, offset: u64, slices: &mut [IoSlice<'_>]) -> io::Result<()>;

    /// Like `write`, for data that is synced immediately afterwards. This may use direct I/O, which writes
    /// whole blocks from a buffer. So the bytes after the data may become zeros, and the file must not be
    /// changed with `write` after the first call, because the buffer would be outdated.
    fn append<'a>(
        &mut self,
        file: &mut Self::File,
        offset: u64,
        pieces: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> io::Result<()>;

    /// Extends a file to this length and reserves the space, without writing to it. The new part reads as
    /// zeros. Returns `false` if the disk cannot do this.
    fn allocate(&mut self, _file: &Self::File, _length: u64) -> io::Result<bool> {
        Ok(false)
    }

    /// Makes the content and length of a file durable.
    fn sync(&mut self, file: &Self::File) -> io::Result<()>;

    /// Renames a file atomically. Replaces an existing one.
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    /// Deletes a file.
    fn remove(&mut self, name: &str) -> io::Result<()>;

    /// Deletes files whose names are never used again. This may continue after the call, and then a later
    /// call returns its error.
    fn remove_later(&mut self, names: &[String]) -> io::Result<()> {
        names.iter().try_for_each(|name| self.remove(name))
    }

    /// Makes created, renamed and deleted names durable.
    fn sync_directory(&mut self) -> io::Result<()>;
}

/// Number of slices that one write call gets. Linux allows 1024, but the slices are on the stack.
const SLICES_PER_CALL: usize = 64;

/// A buffer of zeros for [`zeros`].
static ZEROS: [u8; 4096] = [0; 4096];

/// Writes the pieces consecutively from `offset` on.
pub(crate) fn write_pieces<'a, D: Disk>(
    disk: &mut D,
    file: &D::File,
    mut offset: u64,
    pieces: impl Iterator<Item = &'a [u8]>,
) -> io::Result<()> {
    let mut pieces = pieces.peekable();
    while pieces.peek().is_some() {
        let mut slices = [IoSlice::new(&[]); SLICES_PER_CALL];
        let mut count = 0;
        let mut bytes = 0;
        for (slot, piece) in slices.iter_mut().zip(pieces.by_ref().take(SLICES_PER_CALL)) {
            *slot = IoSlice::new(piece);
            count += 1;
            bytes += piece.len() as u64;
        }
        disk.write(file, offset, &mut slices[..count])?;
        offset += bytes;
    }
    Ok(())
}

/// Maximum number of bytes that one call of `write_zeros` writes.
pub const ZEROS_PER_CALL: u64 = (ZEROS.len() * SLICES_PER_CALL) as u64;

/// This number of zeros, in pieces.
pub(crate) fn zeros<'a>(count: u64) -> impl Iterator<Item = &'a [u8]> + Clone {
    let count = usize::try_from(count).expect("the count is small");
    (0..count).step_by(ZEROS.len()).map(move |start| &ZEROS[..ZEROS.len().min(count - start)])
}

/// Writes up to `count` zeros from `offset` on. Returns how many were written: at most [`ZEROS_PER_CALL`], so
/// that no call takes long.
pub(crate) fn write_zeros<D: Disk>(disk: &mut D, file: &D::File, offset: u64, count: u64) -> io::Result<u64> {
    let bytes = count.min(ZEROS_PER_CALL);
    write_pieces(disk, file, offset, zeros(bytes))?;
    Ok(bytes)
}
