//! The page cache, and reserved space for files.

use std::fs::File;
use std::io;

/// Turns direct I/O (`O_DIRECT`) on or off.
///
/// # Errors
///
/// `InvalidInput` if the operating system or the file system does not support it.
pub fn set_direct(file: &File, is_direct: bool) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        use rustix::fs::{OFlags, fcntl_setfl};

        return Ok(fcntl_setfl(file, if is_direct { OFlags::DIRECT } else { OFlags::empty() })?);
    }
    Err(io::ErrorKind::InvalidInput.into())
}

/// Asks Linux to read these bytes from the disk the next time. If that fails, they come from the cache.
pub fn drop_cached(file: &File, offset: u64, bytes: usize) {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        use rustix::fs::{Advice, fadvise};

        // The kernel drops only whole pages, and large ones if the file system uses them.
        const PAGE_BYTES_MAX: u64 = 2 << 20;
        let start = offset - offset % PAGE_BYTES_MAX;
        let length = (offset + bytes as u64).next_multiple_of(PAGE_BYTES_MAX) - start;
        let _ = fadvise(file, 0, None, Advice::Random);
        let _ = fadvise(file, start, std::num::NonZeroU64::new(length), Advice::DontNeed);
    }
}

/// Extends a file and reserves the space, without writing to it. Returns `false` if that is not supported.
///
/// # Errors
///
/// Those of the operating system, such as a full disk.
pub fn allocate(file: &File, length: u64) -> io::Result<bool> {
    #[cfg(target_os = "linux")]
    if crate::is_linux() {
        use rustix::fs::{FallocateFlags, fallocate};
        use rustix::io::{Errno, retry_on_intr};

        return match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, length)) {
            Ok(()) => Ok(true),
            // The file system does not support the call, or a sandbox forbids it.
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM) => Ok(false),
            Err(error) => Err(error.into()),
        };
    }
    Ok(false)
}
