//! What surrounds the nodes: machines, disks, the network and time.
//!
//! A real network or disk never behaves twice in the same way. Here, everything that a node waits for is one
//! of the `events` in the queue of the `world`. For example, a write to the log becomes `disk_work` that ends
//! after a random time, and the node learns of that in a later `turn`.
//!
//! Time is virtual, and all random decisions use one generator, so the seed determines the run.

pub(crate) mod data_directory;
mod disk_work;
pub(crate) mod events;
mod jobs;
pub(crate) mod machine;
mod network;
mod start;
mod turn;
pub(crate) mod wires;
pub(crate) mod world;
