//! Limits the time and the memory of one command. A short path can visit a document billions of times.

use quorate_base::limits::{JSON_MEMORY_BYTES_MAX, JSON_STEPS_MAX, JSON_STEPS_MIN, JSON_STEPS_PER_BYTE};

use crate::JsonError;

/// One step is enough to find the end of a value with this many bytes.
const SCANNED_BYTES: usize = 8;

/// One step is enough to copy this many bytes.
const COPIED_BYTES: usize = 32;

/// The steps for a value besides those for its bytes.
const VALUE_STEPS: usize = 2;

/// Counts steps of about ten nanoseconds, and bytes of memory. The counts are equal on all processors.
#[derive(Debug)]
pub struct Budget {
    steps: usize,
    steps_max: usize,
    bytes: usize,
    peak_bytes: usize,
    bytes_max: usize,
}

impl Budget {
    /// The budget for documents and arguments with this many bytes in all.
    pub fn for_input(bytes: usize) -> Budget {
        let steps_max = bytes.saturating_mul(JSON_STEPS_PER_BYTE).clamp(JSON_STEPS_MIN, JSON_STEPS_MAX);
        Budget { steps: 0, steps_max, bytes: 0, peak_bytes: 0, bytes_max: JSON_MEMORY_BYTES_MAX }
    }

    /// For a document that a node has stored before, and must be able to load again.
    pub(crate) fn unlimited() -> Budget {
        Budget { steps_max: usize::MAX, bytes_max: usize::MAX, ..Budget::for_input(0) }
    }

    /// The same budget with at most this much memory.
    #[must_use]
    pub fn with_memory(self, bytes: usize) -> Budget {
        Budget { bytes_max: self.bytes_max.min(bytes), ..self }
    }

    /// The steps so far.
    pub fn steps(&self) -> usize {
        self.steps
    }

    /// The most bytes that were requested at the same time, including a request that was refused.
    pub fn peak_bytes(&self) -> usize {
        self.peak_bytes
    }

    /// Counts steps.
    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), JsonError> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > self.steps_max { Err(JsonError::TooManySteps) } else { Ok(()) }
    }

    /// Counts the steps to read a value of this size once.
    ///
    /// # Errors
    ///
    /// If no steps are left.
    #[inline]
    pub fn scan(&mut self, bytes: usize) -> Result<(), JsonError> {
        self.spend(VALUE_STEPS + bytes / SCANNED_BYTES)
    }

    /// Counts memory that is about to be allocated, and the steps to fill it.
    ///
    /// # Errors
    ///
    /// If no memory or no steps are left.
    #[inline]
    pub fn take(&mut self, bytes: usize) -> Result<(), JsonError> {
        self.bytes = self.bytes.saturating_add(bytes);
        self.peak_bytes = self.peak_bytes.max(self.bytes);
        if self.bytes > self.bytes_max {
            return Err(JsonError::TooMuchMemory);
        }
        self.spend(bytes / COPIED_BYTES)
    }

    /// Counts memory that was taken and is free again.
    #[inline]
    pub fn release(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}
