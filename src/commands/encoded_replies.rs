//! Replies that a read writes in the protocol of its client, without a value for each element.
//!
//! Only a client of the node that executes the read gets them. Log entries, scripts, transactions and other
//! nodes need the values. Commands make such replies with `collections::reply_strings`.

use quorate_wire::resp::Protocol;

use crate::batch::Batch;
use crate::invocation::Invocation;
use crate::limits::reply_room;
use crate::spec::Run;

/// Lets the reads of a batch reply with `Value::Encoded`, as long as the batch stays on this node.
pub fn accept_encoded_replies(batch: &mut Batch, protocol: Protocol) {
    batch.reply_protocol = Some(protocol);
}

/// Ends the encoding, also after a panic.
#[derive(Debug)]
#[must_use]
pub struct Encoding(());

impl Encoding {
    /// Lets one read of a batch encode its reply, if the batch accepts that.
    #[inline]
    pub fn begin(batch: &Batch, read: &Invocation<'_>) -> Encoding {
        let is_plain = |_: &Protocol| matches!(read.command.run, Run::Read(_) | Run::ReadGuarded(_));
        reply_room::set_protocol(batch.reply_protocol.filter(is_plain));
        Encoding(())
    }
}

impl Drop for Encoding {
    #[inline]
    fn drop(&mut self) {
        reply_room::set_protocol(None);
    }
}
