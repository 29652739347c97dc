//! Network I/O: addresses, sockets and TLS.
//!
//! This module does not interpret the data. All sockets are non-blocking and use mio, which reports a change
//! only once. So a caller that stops reading early must remember that there is more data
//! ([`Socket::is_readable`]).

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

mod address;
mod keepalive;
mod reserved_port;
mod socket;
mod socket_file;
mod tls;

pub use address::{
    ADDRESS_FORMS, Address, Endpoint, LISTEN_BACKLOG, Listener, Stream, Url, is_host_name, limit_received,
    look_up, look_up_all, quote_address,
};
pub use keepalive::Keepalive;
pub use reserved_port::ReservedPort;
pub use socket::Socket;
pub use tls::{
    ClientCertificates, Tls, TlsAcceptor, TlsConnector, TlsFiles, TlsStream, read_certificates, read_expiries,
};
