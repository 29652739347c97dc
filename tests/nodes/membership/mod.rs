//! Nodes that join, leave, lose their disks, or meet another cluster.

pub(crate) mod auto_membership;
mod host_names;
mod identity;
mod kept_directories;
mod lost_disks;
pub(crate) mod member_health;
mod member_histories;
mod members;
mod recovery;
pub(crate) mod succession;
