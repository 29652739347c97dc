//! Replies of commands, independent of the protocol.

use std::sync::Arc;

use quorate_base::portable::counted_size;
use serde::{Deserialize, Serialize};

use super::bytes::Bytes;
use super::object::Score;

/// The reply of a command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Value {
    /// Success, without further information.
    Okay,
    /// No value: the key does not exist, or a condition was not met.
    Nil,
    /// A number.
    Integer(i64),
    /// Binary data, such as the value of a key.
    Bytes(Bytes),
    /// A short text without line breaks, such as a type name. RESP sends it as a simple string.
    Text(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// Several replies.
    Array(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Value>),
    /// An error message, including the RESP error code at its start.
    Error(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// Keys and values in turn.
    Map(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Value>),
    /// Distinct replies in any order.
    Set(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Value>),
    /// Names and values in turn. In RESP3, each pair is an array.
    Pairs(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Value>),
    /// A floating-point number.
    Double(Score),
    /// The null array, which RESP2 distinguishes from [`Value::Nil`].
    NilArray,
    /// Keys and values in turn. In RESP2, each pair is an array.
    PairedMap(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Value>),
    /// True or false. RESP2 sends 1 or 0. From cluster version 10 on.
    Boolean(bool),
    /// The reply for RESP2, and then that for RESP3; see [`Value::for_protocol`]. From cluster version 10 on.
    ByProtocol(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<Value>),
    /// A reply in the protocol of its client. It only exists on the node of that client.
    #[serde(skip)]
    Encoded(Vec<u8>),
    /// A reply that several blocked clients may get. It only exists on the node of these clients.
    #[serde(skip)]
    Shared(Arc<Value>),
}

impl Value {
    /// The size that counts for a reply without its content, in bytes.
    pub const OWN_BYTES: usize = counted_size::<Value>(40);

    /// 1 for `true`, 0 for `false`.
    pub fn flag(yes: bool) -> Value {
        Value::Integer(i64::from(yes))
    }

    /// A count, as an integer reply.
    pub fn count(number: usize) -> Value {
        Value::Integer(i64::try_from(number).expect("a count fits in 63 bits"))
    }

    /// A copy of binary data.
    pub fn bytes(bytes: &[u8]) -> Value {
        Value::Bytes(bytes.into())
    }

    /// One of the `forms` of [`Value::ByProtocol`]. Nil if a faulty node has left it out.
    pub fn for_protocol(forms: &[Value], is_resp3: bool) -> &Value {
        forms.get(usize::from(is_resp3)).unwrap_or(&Value::Nil)
    }

    /// The replies in this one; `None` if it is not a list of them.
    #[inline]
    pub fn elements(&self) -> Option<&[Value]> {
        let value = if let Value::Shared(value) = self { value } else { self };
        match value {
            Value::Array(values)
            | Value::Map(values)
            | Value::Set(values)
            | Value::Pairs(values)
            | Value::PairedMap(values) => Some(values),
            _ => None,
        }
    }

    /// Approximate size in memory, in bytes. It is equal on all processors.
    #[inline]
    pub fn size(&self) -> usize {
        let content_bytes = match self {
            Value::Okay | Value::Nil | Value::NilArray | Value::Integer(_) | Value::Double(_) => 0,
            Value::Boolean(_) => 0,
            Value::Bytes(bytes) => bytes.len(),
            Value::Encoded(bytes) => bytes.len(),
            Value::Shared(value) => return size_of_all(std::slice::from_ref(value)),
            Value::Text(text) | Value::Error(text) => text.len(),
            Value::Array(values)
            | Value::Map(values)
            | Value::Set(values)
            | Value::Pairs(values)
            | Value::ByProtocol(values)
            | Value::PairedMap(values) => size_of_all(values),
        };
        Value::OWN_BYTES + content_bytes
    }
}

/// The part of [`Value::size`] for nested replies. It is not inlined, because it is rarely needed.
#[inline(never)]
fn size_of_all(values: &[Value]) -> usize {
    values.iter().map(Value::size).sum()
}
