//! Loads, faults and other servers for the tests of several topics.

pub(crate) mod control_group;
pub(crate) mod figures;
pub(crate) mod lines;
pub(crate) mod load;
pub(crate) mod network;
pub(crate) mod redis;
pub(crate) mod relay;
