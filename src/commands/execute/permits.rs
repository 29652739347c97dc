//! Writes whose large reply has to wait for memory on the node of their client.
//!
//! A node that gets more replies than it has memory for must drop some, and so the elements that their
//! commands have removed. A read therefore needs a permit for a large reply, and so does a write: if its
//! [`Room`](quorate_store::Room) lacks one, it has no effect, and its node sends it again with a permit.
//!
//! # Known limitations
//!
//! * Commands that wait, commands for streams, and those that store something need no permit outside of a
//!   transaction. Neither does a transaction with watched keys that may write before its large reply.

use quorate_base::limits::REPLY_BYTES_MAX;
use quorate_store::{Store, Value};

use super::limits::is_read_of_client;
use crate::invocation::Invocation;
use crate::spec::{Categories, Flags, Run};

/// Lowers the limit for the reply to a command that needs a permit for more. Returns whether it has done so.
#[inline]
pub(super) fn limit_reply(store: &Store, invocation: &mut Invocation<'_>) -> bool {
    let (room, command) = (store.room(), invocation.command);
    let is_lowered = room.unpermitted_bytes_max() < invocation.reply_bytes_max
        && match command.run {
            Run::Transaction | Run::Script { .. } => true,
            // XREADGROUP would return fewer entries. A lower limit also makes the result of a job useless.
            Run::Write(_) => {
                !command.explicit_categories.has(Categories::STREAM)
                    && !command.flags.has(Flags::DENYOOM)
                    && !command.flags.has(Flags::SHORT_REPLY)
                    && room.reply_bytes_max() < REPLY_BYTES_MAX
            }
            _ => false,
        };
    if is_lowered {
        invocation.reply_bytes_max = room.unpermitted_bytes_max();
    }
    is_lowered
}

/// Whether this is a read among writes that needs a permit for its reply.
#[inline]
pub(super) fn is_needed_for_read(store: &Store, invocation: &Invocation<'_>, reply: &Value) -> bool {
    let room = store.room();
    room.lacks_permit && is_read_of_client(invocation) && reply.size() > room.unpermitted_bytes_max()
}
