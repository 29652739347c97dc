//! HTTP/2 (RFC 9113) for a server, without I/O: received bytes go in, and frames for the client come out.
//!
//! An [`Http2`] has the state of one connection. [`Http2::receive`] parses frames and returns events:
//! requests with their header fields, data, and the end of streams. The owner answers each request with
//! [`Http2::respond`], [`Http2::write`] and [`Http2::end`], in any order. [`Http2::flush`] writes as much of
//! the answers as the client accepts at present.
//!
//! | module | contents |
//! |---|---|
//! | `connection` | streams, flow control and limits |
//! | `windows` | how much of each request the client may send |
//! | `frame` | the frames, and the codes of errors |
//! | `hpack`, `huffman` | the compression of header fields (RFC 7541) |
//!
//! # Limits
//!
//! The client decides how much it reads and how many streams it opens, so everything that it can cause has a
//! limit: open streams, the size of header blocks and of the fields in them, and the data of a request that
//! was not handled yet. A stream that the client has reset counts until its request has ended. Answers to
//! PING and SETTINGS are written at once. The owner must read nothing more while too much output is unsent.
//!
//! # Known limitations
//!
//! * The fields of responses are not compressed. They are short.
//! * There is no upgrade from HTTP/1.1, no push, and no priorities.

mod connection;
mod frame;
mod hpack;
mod huffman;
mod windows;

pub use connection::{Event, Fields, Http2, Invalid, StreamId};
pub use frame::ErrorCode;

/// The bytes with which every client begins.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
