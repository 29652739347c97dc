//! Everything that a node keeps on disk: a write-ahead log, snapshots, and two small files that identify it.
//!
//! | module | contents |
//! |---|---|
//! | [`disk`] | the file operations that durability depends on, real and simulated |
//! | [`wal`] | the write-ahead log |
//! | [`snapshot`] | snapshot files |
//! | [`node_files`] | the files `identity` and `peers` |

pub mod disk;
pub mod node_files;
pub mod snapshot;
pub mod wal;
