//! How simulated clusters begin, and how their members change.

mod administrator;
pub(crate) mod auto_membership;
mod halted_nodes;
pub(crate) mod latecomers;
mod lineage;
pub(crate) mod lost_disks;
mod members;
mod newcomers;
mod origins;
pub(crate) mod outsiders;
mod peer_lists;
mod releases;
mod removals;
mod replaced_members;
