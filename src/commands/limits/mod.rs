//! The limits for the memory that commands use, and the refusals at these limits.
//!
//! A short request can need much memory, for its reply or for what it stores. So `growth` estimates the need
//! beforehand, and `fullness` says which writes the leader refuses. While a command runs, it counts: for
//! example, SUNIONSTORE stops when the union exceeds its `allowance`.
//!
//! A limit that decides the result of a log entry is equal on all nodes. Only a read that a single node
//! executes may depend on the memory of that node (`reply_room`).

pub(crate) mod allowance;
pub(crate) mod fullness;
pub(crate) mod growth;
pub(crate) mod memory_limit;
pub(crate) mod refusal;
pub(crate) mod reply_room;
pub(crate) mod shortage;
