//! What the execution of a log entry reports to its node, beside the replies.

pub(crate) mod changes;
pub(crate) mod event_classes;
pub(crate) mod messages;
pub(crate) mod script_calls;
pub(crate) mod script_reads;
