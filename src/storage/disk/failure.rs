//! The error type for disk operations.

use std::error::Error;
use std::sync::Arc;
use std::{fmt, io};

/// A failed disk operation. The content of the file is unknown afterwards.
#[derive(Clone, Debug)]
pub struct DiskFailure {
    /// A verb that fits between "cannot" and the name of the file, such as "write" or "sync".
    pub operation: &'static str,
    /// The name of the file or directory.
    pub file: String,
    /// The error of the operating system.
    pub error: Arc<io::Error>,
}

impl DiskFailure {
    /// Whether the disk is full or a quota is exceeded.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self.error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }
}

impl fmt::Display for DiskFailure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "cannot {} {}: {}", self.operation, self.file, self.error)
    }
}

impl Error for DiskFailure {}

/// Converts an I/O error to a [`DiskFailure`], which names the operation and the file.
pub(crate) trait During<T> {
    fn during(self, operation: &'static str, file: &str) -> Result<T, DiskFailure>;
}

impl<T> During<T> for io::Result<T> {
    fn during(self, operation: &'static str, file: &str) -> Result<T, DiskFailure> {
        self.map_err(|error| DiskFailure { operation, file: file.to_owned(), error: Arc::new(error) })
    }
}
