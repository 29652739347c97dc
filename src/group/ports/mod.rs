//! The border between the group and the ports, which own the connections of clients.

pub(crate) mod buffers;
pub(crate) mod client_budget;
pub(crate) mod info;
pub(crate) mod output;
pub(crate) mod port;
pub(crate) mod view;
