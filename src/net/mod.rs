//! Network I/O: addresses, sockets, buffers and frames.
//!
//! This module does not interpret the data. All sockets are non-blocking and use mio, which reports a change
//! only once. So a caller that stops reading early must remember that there is more data
//! ([`Socket::is_readable`]).

mod address;
mod frame;
mod socket;
mod tls;

pub use address::{
    ADDRESS_FORMS, Address, Endpoint, Listener, Stream, Url, is_host_name, look_up, quote_address,
};
pub use frame::{
    FRAME_HEAD_BYTES, FrameError, Frames, HANDSHAKE_VERSION, append_frame, append_frame_of, cluster_of,
};
pub use socket::Socket;
pub use tls::{ClientCertificates, Tls, TlsAcceptor, TlsConnector, TlsFiles, TlsStream};
