//! Replies that a read writes in the protocol of its client, without a [`Value`] for each element.
//!
//! Only a client of the node that executes the read gets them. Log entries, scripts, transactions and other
//! nodes need the values. Like the limit in `reply_room`, the protocol belongs to the thread.

use std::cell::Cell;

use quorate_store::Value;
use quorate_wire::resp::{Protocol, ReplyWriter};

use crate::batch::Batch;
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::spec::{Outcome, Run};
use crate::{allowance, reply_room};

/// The size of a short string in the protocol, in bytes. A reply begins with this room for each element.
const USUAL_ELEMENT_BYTES: usize = 40;

thread_local! {
    static PROTOCOL: Cell<Option<Protocol>> = const { Cell::new(None) };
}

/// The kind of a reply with several elements. RESP3 distinguishes them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Shape {
    Array,
    Set,
    Map,
}

impl Shape {
    pub(crate) fn of(self, values: Vec<Value>) -> Value {
        match self {
            Shape::Array => Value::Array(values),
            Shape::Set => Value::Set(values),
            Shape::Map => Value::Map(values),
        }
    }
}

/// Lets the reads of a batch reply with [`Value::Encoded`], as long as the batch stays on this node.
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
        PROTOCOL.set(batch.reply_protocol.filter(|_| matches!(read.command.run, Run::Read(_))));
        Encoding(())
    }
}

impl Drop for Encoding {
    #[inline]
    fn drop(&mut self) {
        PROTOCOL.set(None);
    }
}

/// The whole reply of a command, which consists of `count` strings. Its limit is the same in both forms.
pub(crate) fn reply_strings(
    shape: Shape,
    count: impl FnOnce() -> usize,
    strings: impl Iterator<Item = impl AsRef<[u8]>>,
) -> Outcome {
    let Some(protocol) = PROTOCOL.get() else {
        let values = crate::keyspace::collections::reply(strings.map(|it| Value::bytes(it.as_ref())))?;
        return Ok(shape.of(values));
    };

    let (count, bytes_max) = (count(), reply_room::bytes_max());
    let mut counted = count.saturating_mul(Value::OWN_BYTES);
    if allowance::exceeds(counted, bytes_max) {
        return Err(CommandError::reply_too_long());
    }

    let mut bytes = Vec::with_capacity((count + 1) * USUAL_ELEMENT_BYTES);
    let mut writer = ReplyWriter::new(&mut bytes, protocol);
    match shape {
        Shape::Array => writer.array(count),
        Shape::Set => writer.set(count),
        Shape::Map => writer.map(count / 2),
    }

    let mut written = 0;
    for string in strings {
        let string = string.as_ref();
        counted += string.len();
        if allowance::exceeds(counted, bytes_max) {
            return Err(CommandError::reply_too_long());
        }
        writer.bulk(string);
        written += 1;
    }
    assert_eq!(written, count, "the header announces all elements");

    // Only the length counts against the memory of the client.
    bytes.shrink_to(2 * bytes.len());
    Ok(Value::Encoded(bytes))
}
