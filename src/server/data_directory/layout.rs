//! The names of the directories in a data directory.

/// The directory of the log in the data directory.
pub const LOG_DIRECTORY: &str = "log";

/// The directory of the snapshots in the data directory.
pub const SNAPSHOT_DIRECTORY: &str = "snapshots";

/// The name of the data directory of `redis-server`, in the directory of Redis.
pub const SUBDIRECTORY: &str = "quorate";
