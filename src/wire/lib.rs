//! The protocols, as functions between bytes and values. Nothing here opens a socket or knows a command.

pub mod frame;
pub mod http;
pub mod http2;
pub mod protobuf;
pub mod resp;
