//! The limits for the memory that commands use, and the refusals at these limits.

pub(crate) mod allowance;
pub(crate) mod fullness;
pub(crate) mod growth;
pub(crate) mod memory_limit;
pub(crate) mod refusal;
pub(crate) mod reply_room;
pub(crate) mod shortage;
