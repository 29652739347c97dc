//! Error replies of a node that the tools recognize.

/// The reply of a node that does not belong to the cluster any more.
pub const REMOVED: &str =
    "CLUSTERDOWN nothing was done: this node was removed from its cluster; use another one";

/// The reply to a request that times out and cannot have taken effect.
pub const NO_LEADER: &str =
    "CLUSTERDOWN nothing was done: no leader is known; an election is in progress, or a majority is down";
