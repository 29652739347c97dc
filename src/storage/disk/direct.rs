//! Appends to files with direct I/O (`O_DIRECT`), without the page cache.
//!
//! The log is synced after every write and rarely read. With the page cache, each write is copied and stays
//! in memory, and the sync must search the cache for it. With direct I/O, writing and syncing 2.5 KB took 37
//! instead of 50 µs of CPU time, and 83 instead of 125 µs in total on an idle disk.
//!
//! Direct writes must start and end at block boundaries. So the last block of the previous append is written
//! again, from a copy in memory, and the rest of the new last block is filled with zeros.
//!
//! If direct I/O is not possible, because the file system does not support it or the file ends within a
//! block, the data is written normally.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

use std::fmt;
use std::fs::File;
use std::io::{
    ErrorKind, {self},
};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_system::file::set_direct;

/// Alignment of direct writes. Sufficient for all common disks, also with larger memory pages.
const BLOCK_BYTES: usize = 4096;

/// Maximum size of a direct write. For larger ones the page cache is faster, because it writes several parts
/// at the same time.
const BUFFER_BYTES: usize = 64 << 10;

/// A file that switches between direct I/O and the page cache. A switch is a system call, so the file stays
/// as it is until the other way is needed.
#[derive(Debug)]
pub(super) struct SwitchedFile {
    file: File,
    is_direct: AtomicBool,
}

impl SwitchedFile {
    pub(super) fn new(file: File) -> SwitchedFile {
        SwitchedFile { file, is_direct: AtomicBool::new(false) }
    }

    /// The file, for reads and writes through the page cache.
    pub(super) fn cached(&self) -> io::Result<&File> {
        self.switched(false)
    }

    /// The file, for calls that neither read nor write its content.
    pub(super) fn either(&self) -> &File {
        &self.file
    }

    fn switched(&self, is_direct: bool) -> io::Result<&File> {
        if self.is_direct.load(Ordering::Relaxed) != is_direct {
            set_direct(&self.file, is_direct)?;
            self.is_direct.store(is_direct, Ordering::Relaxed);
        }
        Ok(&self.file)
    }
}

/// A copy of the end of a file to which data is appended with direct I/O.
pub(super) struct AppendBuffer {
    /// Larger than needed, so that it contains an aligned buffer.
    memory: Box<[u8]>,
    /// Where the aligned buffer starts in `memory`.
    start: usize,
    /// The position of the buffer in the file, a multiple of the block size.
    file_offset: u64,
    /// The number of bytes at the start of the buffer that are equal to those in the file.
    length: usize,
    /// The size of the file. Direct writes must not extend it.
    file_length: u64,
    /// `false` after the file system has rejected a direct write.
    is_direct: bool,
}

impl AppendBuffer {
    /// A buffer for a file, without any content.
    pub(super) fn new(file: &File) -> io::Result<AppendBuffer> {
        let memory = vec![0; BUFFER_BYTES + BLOCK_BYTES].into_boxed_slice();
        let start = memory.as_ptr().align_offset(BLOCK_BYTES);
        assert!(start <= BLOCK_BYTES, "the offset is less than a block");
        Ok(AppendBuffer {
            memory,
            start,
            file_offset: 0,
            length: 0,
            file_length: file.metadata()?.len(),
            is_direct: true,
        })
    }

    /// The aligned buffer.
    fn bytes(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..self.start + BUFFER_BYTES]
    }

    /// Whether an append of this size at `offset` can use direct I/O.
    pub(super) fn fits(&self, offset: u64, bytes: usize) -> bool {
        let end = (offset + bytes as u64).next_multiple_of(BLOCK_BYTES as u64);
        self.is_direct && bytes <= BUFFER_BYTES - BLOCK_BYTES && end <= self.file_length
    }

    /// Invalidates the buffer after a write to the file that did not use it.
    pub(super) fn invalidate(&mut self) {
        self.length = 0;
    }

    /// Appends the pieces consecutively from `offset` on. [`AppendBuffer::fits`] must be true for them.
    pub(super) fn append<'a>(
        &mut self,
        file: &SwitchedFile,
        offset: u64,
        pieces: impl Iterator<Item = &'a [u8]>,
    ) -> io::Result<()> {
        self.move_to(file, offset)?;
        for piece in pieces {
            let start = self.length;
            self.length += piece.len();
            let end = self.length;
            self.bytes()[start..end].copy_from_slice(piece);
        }
        self.write(file)
    }

    /// Prepares an append at `offset`: puts the bytes of its block that precede `offset` at the start of the
    /// buffer, because a direct write must repeat them. Reads them from the file if they are not buffered.
    fn move_to(&mut self, file: &SwitchedFile, offset: u64) -> io::Result<()> {
        let bytes_before = usize::try_from(offset % BLOCK_BYTES as u64).expect("less than a block");
        let file_offset = offset - bytes_before as u64;
        let is_buffered = self.file_offset <= file_offset && offset <= self.file_offset + self.length as u64;
        if is_buffered && bytes_before > 0 {
            let start = usize::try_from(file_offset - self.file_offset).expect("the block is in the buffer");
            self.bytes().copy_within(start..start + bytes_before, 0);
        } else if bytes_before > 0 {
            file.cached()?.read_exact_at(&mut self.bytes()[..bytes_before], file_offset)?;
        }
        (self.file_offset, self.length) = (file_offset, bytes_before);
        Ok(())
    }

    /// Writes the content of the buffer to the file, with zeros up to the end of the last block.
    fn write(&mut self, file: &SwitchedFile) -> io::Result<()> {
        let (file_offset, length) = (self.file_offset, self.length);
        let end_of_block = length.next_multiple_of(BLOCK_BYTES);
        self.bytes()[length..end_of_block].fill(0);
        match write_directly(file, &self.bytes()[..end_of_block], file_offset) {
            // Direct I/O is not possible here. Write everything again normally.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                self.is_direct = false;
                file.cached()?.write_all_at(&self.bytes()[..length], file_offset)
            }
            result => result,
        }
    }
}

/// Writes whole blocks with direct I/O.
fn write_directly(file: &SwitchedFile, blocks: &[u8], offset: u64) -> io::Result<()> {
    file.switched(true)?.write_all_at(blocks, offset)
}

impl fmt::Debug for AppendBuffer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AppendBuffer { file_offset, length, is_direct, .. } = self;
        write!(
            formatter,
            "AppendBuffer {{ file_offset: {file_offset}, length: {length}, is_direct: {is_direct} }}"
        )
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{OpenOptions, remove_file};

    use quorate_base::prng::Prng;

    use super::*;

    /// Appends data of many lengths to a file, and checks that it can be read back. Returns how many appends
    /// used direct I/O, and how many should have: all, unless the file system of the temporary directory does
    /// not support it. `shift`: by how many bytes the memory of the buffer is not aligned.
    fn appends(file_length: usize, shift: usize) -> (usize, usize) {
        let name = format!("quorate-direct-{}-{file_length}-{shift}", std::process::id());
        let path = std::env::temp_dir().join(name);
        let options = OpenOptions::new().create(true).truncate(true).read(true).write(true).open(&path);
        let file = SwitchedFile::new(options.unwrap());
        file.cached().unwrap().write_all_at(&vec![0x55; file_length], 0).unwrap();
        let (mut append_buffer, mut prng) = (AppendBuffer::new(file.either()).unwrap(), Prng::new(7));
        let is_supported = write_directly(&file, &append_buffer.bytes()[..BLOCK_BYTES], 0).is_ok();
        append_buffer.start += shift;
        let (mut expected, mut direct, mut count) = (Vec::new(), 0, 0);
        loop {
            let size = prng.pick(&[1, 100, 4000, 4072, 4096, 9000, BUFFER_BYTES - BLOCK_BYTES - 24]);
            let bytes: Vec<u8> = (0..size).map(|_| u8::try_from(prng.below(256)).unwrap()).collect();
            let (offset, pieces) = (expected.len(), [&bytes[..size / 3], &bytes[size / 3..], &[0; 24]]);
            // If a direct write was not possible, try again with the next append.
            append_buffer.is_direct = true;
            if !append_buffer.fits(offset as u64, size + 24) {
                break;
            }
            assert!(offset + size + 24 <= file_length, "the append must end within the file");
            if prng.chance(100) {
                append_buffer.invalidate();
            }
            append_buffer.append(&file, offset as u64, pieces.into_iter()).unwrap();
            expected.extend(bytes);
            count += 1;
            direct += usize::from(append_buffer.is_direct);
            let mut found = vec![0; expected.len() + 24];
            file.cached().unwrap().read_exact_at(&mut found, 0).unwrap();
            assert!(found.starts_with(&expected), "append {count} of {size} at {offset}");
            assert_eq!(found[expected.len()..], [0; 24], "append {count} of {size} at {offset}");
        }
        assert!(count > 5, "only {count} appends");
        assert_eq!(file.either().metadata().unwrap().len(), file_length as u64, "the file has not grown");
        remove_file(&path).unwrap();
        (direct, if is_supported { count } else { 0 })
    }

    #[test]
    fn appended_data_can_be_read_back() {
        for file_length in [2 << 20, (2 << 20) + 777] {
            let (direct, expected) = appends(file_length, 0);
            assert_eq!(direct, expected, "direct appends");
        }
    }

    #[test]
    fn normal_writes_in_between_are_not_overwritten() {
        let path = std::env::temp_dir().join(format!("quorate-direct-between-{}", std::process::id()));
        let options = OpenOptions::new().create(true).truncate(true).read(true).write(true).open(&path);
        let file = SwitchedFile::new(options.unwrap());
        file.cached().unwrap().write_all_at(&[0x55; 100_000], 0).unwrap();
        let mut append_buffer = AppendBuffer::new(file.either()).unwrap();
        append_buffer.append(&file, 0, [&[1; 5_000][..]].into_iter()).unwrap();
        file.cached().unwrap().write_all_at(&[2; 70_000], 100).unwrap();
        append_buffer.invalidate();
        append_buffer.append(&file, 4_200, [&[3; 50][..]].into_iter()).unwrap();
        let mut found = [0; 4_250];
        file.cached().unwrap().read_exact_at(&mut found, 0).unwrap();
        assert_eq!((&found[..100], &found[4_200..]), (&[1; 100][..], &[3; 50][..]));
        assert!(found[100..4_200].iter().all(|byte| *byte == 2));
        remove_file(&path).unwrap();
    }

    #[test]
    fn appends_work_without_direct_io() {
        // Most file systems reject direct writes from unaligned memory.
        appends(2 << 20, 1);
    }
}
