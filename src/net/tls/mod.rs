//! TLS for connections over TCP.
//!
//! A [`TlsStream`] encrypts and decrypts the data of another stream. A node has a [`TlsConnector`] for the
//! connections that it opens, and three [`TlsAcceptor`]s: one for clients, one for the etcd port, and one for
//! other nodes, which rejects the certificates of clients. All are made from the files in [`TlsFiles`]. When
//! a file changes, the node makes new ones, which apply to new connections.
//!
//! This is the only module that uses rustls.

mod client_hello;
mod error;
mod files;
mod node_verifier;
mod pem_file;
mod pinned_verifier;
mod stream;
mod subject;

#[cfg(test)]
mod tests;

use std::io::{
    Read, Write, {self},
};
use std::sync::Arc;

use client_hello::PendingHello;
pub use files::{ClientCertificates, Tls, TlsFiles, read_expiries};
pub use pem_file::read_certificates;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
pub use stream::TlsStream;

/// The first byte of every TLS connection: a record with a part of the handshake.
const HANDSHAKE_RECORD: u8 = 0x16;

/// Whether these are the first bytes of a TLS connection: a handshake record with major version 3.
pub(super) fn is_tls(bytes: &[u8]) -> bool {
    bytes.starts_with(&[HANDSHAKE_RECORD, 3])
}

/// Accepts TLS connections.
#[derive(Clone, Debug)]
pub struct TlsAcceptor {
    all: Arc<ServerConfig>,
    /// The same settings for clients that prefer another curve; see `client_hello`.
    without_p384: Arc<ServerConfig>,
}

impl TlsAcceptor {
    /// The same settings, with which clients can choose between HTTP/2 and HTTP/1.1. Clients that use gRPC
    /// insist on this choice.
    fn with_http2(&self) -> TlsAcceptor {
        let [all, without_p384] = [&self.all, &self.without_p384].map(|config| {
            let mut config = ServerConfig::clone(config);
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
            Arc::new(config)
        });
        TlsAcceptor { all, without_p384 }
    }

    /// Begins the handshake on a stream that was accepted.
    ///
    /// # Errors
    ///
    /// If the settings contradict each other.
    pub fn accept<S: Read + Write>(&self, stream: S) -> io::Result<TlsStream<S>> {
        let session =
            ServerConnection::new(Arc::clone(&self.all)).map_err(|error| error::explained(&error))?;
        Ok(TlsStream::new(stream, session.into(), Some(PendingHello::new(self.clone()))))
    }
}

/// Opens TLS connections. The default has no certificate authority and opens none.
#[derive(Clone, Debug, Default)]
pub struct TlsConnector(Option<Arc<ClientConfig>>);

impl TlsConnector {
    /// Begins the handshake on a stream to `host`. The server's certificate must be valid for that name or IP
    /// address.
    ///
    /// # Errors
    ///
    /// If no certificate authority is known, or `host` cannot be in a certificate.
    pub fn connect<S: Read + Write>(&self, stream: S, host: &str) -> io::Result<TlsStream<S>> {
        let no_ca = || io::Error::other("a tls: address requires tls-ca, the file with the trusted CA");
        let config = self.0.as_ref().ok_or_else(no_ca)?;
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| io::Error::other(format!("{host:?} is not a valid host name")))?;
        let session = ClientConnection::new(Arc::clone(config), name);
        Ok(TlsStream::new(stream, session.map_err(|error| error::explained(&error))?.into(), None))
    }
}
