//! How simulated clusters begin, and how their members change.
//!
//! A cluster is most fragile while its nodes come and go. So runs play the operator, too. For example, the
//! `administrator` removes a member that has lost its disk, and adds an empty node, while the faults go on.
//!
//! The invariants of the oracle also hold during these changes.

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
