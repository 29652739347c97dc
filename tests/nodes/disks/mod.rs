//! Disks that are full, fail or hang.

mod disk_errors;
mod disk_writes;
mod frozen_disk;
pub(crate) mod full_disk;
pub(crate) mod hanging_disk;
