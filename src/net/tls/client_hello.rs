//! Lets a client choose the curve of the key exchange.
//!
//! rustls chooses P-384 whenever both sides support it, although most clients prefer X25519 and P-384 is
//! several times as expensive. So a server reads the client's first message before it chooses its settings.

use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;

use rustls::server::Acceptor;
use rustls::{NamedGroup, ServerConfig, ServerConnection};

use super::TlsAcceptor;

/// The first message of a client, while it is received.
pub(super) struct PendingHello {
    acceptor: Acceptor,
    settings: TlsAcceptor,
}

impl PendingHello {
    pub(super) fn new(settings: TlsAcceptor) -> PendingHello {
        PendingHello { acceptor: Acceptor::default(), settings }
    }

    /// Reads once, and returns the number of bytes.
    pub(super) fn read(&mut self, stream: &mut impl Read) -> io::Result<usize> {
        self.acceptor.read_tls(stream)
    }

    /// The session, once the message is complete. After an error, the client gets an alert.
    pub(super) fn session(
        &mut self,
        stream: &mut impl Write,
    ) -> Result<Option<ServerConnection>, rustls::Error> {
        let session = self.acceptor.accept().and_then(|accepted| {
            let Some(accepted) = accepted else { return Ok(None) };
            let config = self.settings.for_groups(accepted.client_hello().named_groups().unwrap_or_default());
            accepted.into_connection(config).map(Some)
        });
        session.map_err(|(error, mut alert)| {
            // The connection is closed next, whether this fails or not.
            let _ = alert.write_all(stream);
            error
        })
    }
}

impl fmt::Debug for PendingHello {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("PendingHello")
    }
}

impl TlsAcceptor {
    /// The settings for a client that supports these groups, and prefers the earlier ones.
    fn for_groups(&self, groups: &[NamedGroup]) -> Arc<ServerConfig> {
        let supported = &self.all.crypto_provider().kx_groups;
        let preferred = groups.iter().find(|group| supported.iter().any(|ours| ours.name() == **group));
        Arc::clone(if preferred == Some(&NamedGroup::secp384r1) { &self.all } else { &self.without_p384 })
    }
}
