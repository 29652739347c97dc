//! The parts of HTTP/1.1 that this server needs: requests are parsed from received bytes, and responses are
//! appended to the output of a connection. Sockets, timeouts and pages are in `node::http` and
//! `node::monitoring`.
//!
//! [`Request::body`] says whether a body follows the head. The caller reads it with [`read_body`], or rejects
//! the request.

mod body;
mod request;
mod response;

pub use body::{DecodedBody, PartialBody, read_body};
pub use request::{Body, HEAD_BYTES_MAX, Invalid, Request, parse};
pub use response::{Response, Status, last_response, write_chunk, write_stream_head};
