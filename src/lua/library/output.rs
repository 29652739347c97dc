//! The text that an encoder creates.

use crate::error::Error;
use crate::machine::Machine;

/// A longer text grows by a quarter at a time, so that little of its memory is unused.
const DOUBLED_BYTES_MAX: usize = 512 << 10;

/// Bytes whose size is limited by the memory limit of the script while they are created.
#[derive(Debug, Default)]
pub(super) struct Output {
    bytes: Vec<u8>,
    /// The size at which the memory limit is checked again.
    check_at: usize,
}

impl Output {
    /// Adds bytes to the end.
    pub(super) fn add(&mut self, machine: &mut Machine, bytes: &[u8]) -> Result<(), Error> {
        let size = self.bytes.len() + bytes.len();
        if size > self.check_at {
            machine.check_room(size)?;
            self.check_at = 2 * size;
        }
        machine.check_buffer(size)?;
        if size > self.bytes.capacity().max(DOUBLED_BYTES_MAX) {
            self.bytes.reserve_exact(bytes.len() + size / 4);
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the bytes as the only result of a library function.
    pub(super) fn finish(self, machine: &mut Machine) -> Result<usize, Error> {
        machine.return_string(&self.bytes)
    }
}
