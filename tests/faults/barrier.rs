//! No port of a follower overtakes a confirmed change. Node 1 leads, and node 3 is behind.
