//! Finds damaged files and stores that differ, and repairs them.

pub(crate) mod file_checks;
pub(crate) mod integrity;
pub(crate) mod log_repair;
