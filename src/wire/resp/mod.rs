//! The Redis protocol.
//!
//! All functions are pure. A connection has a buffer for input and one for output. A [`RequestParser`]
//! returns views of the arguments in the input. A [`ReplyWriter`] appends replies to the output, in the
//! protocol version that the client has chosen. Our own clients parse replies with a [`ReplyView`].
//!
//! The behaviour is that of Redis 7, including error texts, empty requests and the quoting of inline
//! commands. Each module describes its differences. Attributes and streamed aggregates of RESP3 are not
//! supported, because Redis does not send them either.

pub mod errors;
pub mod hash_slot;
pub mod number;
mod quote;
mod reply;
mod reply_view;
mod request;

pub use quote::quote;
pub use reply::{Protocol, ReplyWriter};
pub use reply_view::{ReplyError, ReplyView};
pub use request::{Bounds, Oversized, OwnedRequest, ProtocolError, Request, RequestParser, Step, words_of};
