//! What surrounds the nodes: machines, disks, the network and time.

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
