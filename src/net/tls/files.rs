//! Loads the certificate and key files, and creates the TLS configurations.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::{WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime, alg_id};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, ClientConfig, Error, InconsistentKeys, RootCertStore, ServerConfig};

use super::error::{SUPPORTED_KEYS, defect};
use super::node_verifier::NodeVerifier;
use super::pem_file::{read_certificates, read_key};
use super::pinned_verifier::PinnedVerifier;
use super::subject::Subject;
use super::{TlsAcceptor, TlsConnector};

/// Whether clients need a certificate.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum ClientCertificates {
    /// The server does not request one.
    None,
    /// Clients may have a certificate, which must be valid.
    Optional,
    /// Clients must have a valid certificate.
    #[default]
    Required,
}

impl ClientCertificates {
    /// The name in settings.
    pub fn name(self) -> &'static str {
        match self {
            ClientCertificates::None => "none",
            ClientCertificates::Optional => "optional",
            ClientCertificates::Required => "required",
        }
    }

    /// The value with this name.
    pub fn named(name: &str) -> Option<ClientCertificates> {
        let all = [ClientCertificates::None, ClientCertificates::Optional, ClientCertificates::Required];
        all.into_iter().find(|value| value.name() == name)
    }
}

/// Files in PEM format. The path of a file that is not set is empty.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct TlsFiles {
    /// The certificate of this process, followed by those of intermediate CAs.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
    /// The certificates of the CAs that are trusted.
    pub ca: PathBuf,
}

/// Everything that a node needs for TLS.
#[derive(Clone, Debug)]
pub struct Tls {
    /// For connections of clients.
    pub clients: TlsAcceptor,
    /// The same for the etcd port, where clients can choose HTTP/2.
    pub etcd: TlsAcceptor,
    /// For connections of other nodes; `None` without a CA.
    pub peers: Option<TlsAcceptor>,
    /// For connections to other nodes.
    pub connector: TlsConnector,
    /// When the certificate of this node expires, in seconds since 1970. `None`: never.
    pub expires_at: Option<u64>,
}

impl TlsFiles {
    /// Reads the files of a node.
    ///
    /// # Errors
    ///
    /// Which file is wrong, and why.
    pub fn load(&self, client_certificates: ClientCertificates) -> Result<Tls, String> {
        let (chain, key) = self.identity()?;
        let provider = provider();
        let expires_at = expiry(&chain[0], &provider);
        let mut without_p384 = CryptoProvider::clone(&provider);
        without_p384.kx_groups.retain(|group| group.name() != rustls::NamedGroup::secp384r1);
        let config = |provider: &CryptoProvider, verifier: &Arc<dyn ClientCertVerifier>| {
            let config = ServerConfig::builder_with_provider(Arc::new(provider.clone()))
                .with_safe_default_protocol_versions()
                .map_err(|error| error.to_string())?
                .with_client_cert_verifier(Arc::clone(verifier))
                .with_single_cert(chain.clone(), key.clone_key());
            config.map(Arc::new).map_err(|error| self.mismatch(&error))
        };
        let acceptor = |verifier: Arc<dyn ClientCertVerifier>| -> Result<TlsAcceptor, String> {
            Ok(TlsAcceptor {
                all: config(&provider, &verifier)?,
                without_p384: config(&without_p384, &verifier)?,
            })
        };
        if self.ca.as_os_str().is_empty() {
            if client_certificates != ClientCertificates::None {
                return Err("tls-ca is not set; without it, clients can only connect if \
                            tls-client-certificates is none"
                    .to_owned());
            }
            let clients = acceptor(Arc::new(NoClientAuth))?;
            let etcd = clients.with_http2();
            return Ok(Tls { clients, etcd, peers: None, connector: TlsConnector::default(), expires_at });
        }
        let roots = Arc::new(self.roots()?);
        let clients: Arc<dyn ClientCertVerifier> = match client_certificates {
            ClientCertificates::None => Arc::new(NoClientAuth),
            ClientCertificates::Optional => self.client_verifier(&roots, true)?,
            ClientCertificates::Required => self.client_verifier(&roots, false)?,
        };
        let clients = acceptor(clients)?;
        Ok(Tls {
            etcd: clients.with_http2(),
            clients,
            peers: Some(acceptor(Arc::new(self.node_verifier(roots)?))?),
            connector: self.connector()?,
            expires_at,
        })
    }

    /// Checks the certificate of this node in the same way as the other nodes, which connect to it at `host`.
    /// Unless `is_host_certain`, they may use another address. Then a certificate without `host` is not an
    /// error, and this function returns a warning.
    ///
    /// # Errors
    ///
    /// Why all other nodes will reject the certificate.
    pub fn check_for_peers(&self, host: &str, is_host_certain: bool) -> Result<Option<String>, String> {
        let chain = read_certificates(&self.certificate, "tls-cert")?;
        let verifier = self.node_verifier(Arc::new(self.roots()?))?;
        let Err(Error::InvalidCertificate(error)) = verifier.verify_own(&chain, host) else {
            return Ok(None);
        };
        let problem = self.rejection(&error);
        match error {
            CertificateError::NotValidForNameContext { .. } if !is_host_certain => Ok(Some(problem)),
            _ => Err(problem),
        }
    }

    /// Reads the files of a client. Only the CA is required.
    ///
    /// # Errors
    ///
    /// Which file is wrong, and why.
    pub fn connector(&self) -> Result<TlsConnector, String> {
        if self.ca.as_os_str().is_empty() {
            return Ok(TlsConnector::default());
        }
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(self.roots()?);
        let config = if self.certificate.as_os_str().is_empty() && self.key.as_os_str().is_empty() {
            config.with_no_client_auth()
        } else {
            let (chain, key) = self.identity()?;
            config.with_client_auth_cert(chain, key).map_err(|error| self.mismatch(&error))?
        };
        Ok(TlsConnector(Some(Arc::new(config))))
    }

    /// Like [`TlsFiles::connector`], but a server may also have one of the certificates in `ca` itself,
    /// regardless of its issuer and its host names.
    ///
    /// # Errors
    ///
    /// Which file is wrong, and why.
    pub fn connector_with_pinning(&self) -> Result<TlsConnector, String> {
        let TlsConnector(Some(config)) = self.connector()? else { return Ok(TlsConnector::default()) };
        let usual = WebPkiServerVerifier::builder_with_provider(Arc::new(self.roots()?), provider()).build();
        let usual = usual.map_err(|error| format!("{} (tls-ca): {error}", self.ca.display()))?;
        let verifier = PinnedVerifier { usual, trusted: read_certificates(&self.ca, "tls-ca")? };
        let mut config = Arc::unwrap_or_clone(config);
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        Ok(TlsConnector(Some(Arc::new(config))))
    }

    /// Whether every user of this machine can read the private key.
    pub fn is_key_exposed(&self) -> bool {
        fs::metadata(&self.key).is_ok_and(|found| found.permissions().mode() & 0o004 != 0)
    }

    /// Reads the certificates and the private key of this process.
    fn identity(&self) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), String> {
        for (file, name, other) in
            [(&self.certificate, "tls-cert", "tls-key"), (&self.key, "tls-key", "tls-cert")]
        {
            if file.as_os_str().is_empty() {
                return Err(format!("{name} is not set, but required with {other}"));
            }
        }
        let chain = read_certificates(&self.certificate, "tls-cert")?;
        if Subject::of(&chain[0]).is_some_and(|subject| subject.key_algorithm == *alg_id::ECDSA_P521) {
            return Err(format!(
                "{} (tls-cert) has a key with the curve P-521, which is not supported; {SUPPORTED_KEYS}",
                self.certificate.display()
            ));
        }
        Ok((chain, read_key(&self.key, "tls-key")?))
    }

    /// Reads the common name of the certificate, and the private key in DER format.
    ///
    /// # Errors
    ///
    /// Which file is wrong, and why.
    pub fn name_and_key(&self) -> Result<(Option<String>, Vec<u8>), String> {
        let (chain, key) = self.identity()?;
        Ok((Subject::of(&chain[0]).and_then(|subject| subject.common_name), key.secret_der().to_vec()))
    }

    /// Reads the certificates of the trusted CAs.
    fn roots(&self) -> Result<RootCertStore, String> {
        let mut roots = RootCertStore::empty();
        for certificate in read_certificates(&self.ca, "tls-ca")? {
            roots.add(certificate).map_err(|error| format!("{} (tls-ca): {error}", self.ca.display()))?;
        }
        Ok(roots)
    }

    /// Checks the certificates of clients. With `is_optional`, clients without a certificate are accepted.
    fn client_verifier(
        &self,
        roots: &Arc<RootCertStore>,
        is_optional: bool,
    ) -> Result<Arc<dyn ClientCertVerifier>, String> {
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
        let builder = if is_optional { builder.allow_unauthenticated() } else { builder };
        builder.build().map_err(|error| format!("{} (tls-ca): {error}", self.ca.display()))
    }

    /// Checks the certificates of nodes.
    fn node_verifier(&self, roots: Arc<RootCertStore>) -> Result<NodeVerifier, String> {
        let algorithms = provider().signature_verification_algorithms;
        Ok(NodeVerifier { clients: self.client_verifier(&roots, false)?, roots, algorithms })
    }

    /// Explains why other nodes reject the certificate of this node, and what to do.
    fn rejection(&self, error: &CertificateError) -> String {
        let reason = match error {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => format!(
                "is not signed by a CA in {} (tls-ca); sign it with the CA of the other nodes",
                self.ca.display()
            ),
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                "needs extendedKeyUsage=serverAuth,clientAuth".to_owned()
            }
            CertificateError::NotValidForNameContext { .. } => {
                format!("{}; it must contain the address of this node in --peers or RAFT.ADD", defect(error))
            }
            other => defect(other),
        };
        format!("{} (tls-cert) {reason}", self.certificate.display())
    }

    /// Explains why the certificate cannot be used with the private key.
    fn mismatch(&self, error: &Error) -> String {
        let (certificate, key) = (self.certificate.display(), self.key.display());
        match error {
            Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => format!(
                "the private key in {key} (tls-key) does not belong to the first certificate in \
                 {certificate} (tls-cert)"
            ),
            Error::InvalidCertificate(error) => format!("{certificate} (tls-cert) {}", defect(error)),
            Error::General(_) => {
                format!("the private key in {key} (tls-key) cannot be used; {SUPPORTED_KEYS}")
            }
            other => format!("cannot use {certificate} (tls-cert) with {key} (tls-key): {other}"),
        }
    }
}

/// The cryptographic algorithms of all connections.
#[expect(
    deprecated,
    reason = "ring has no post-quantum algorithms; the alternative is a C library ten times its size"
)]
fn provider() -> Arc<CryptoProvider> {
    // A client prefers the first one. By default that is P-384, which is much more expensive.
    let kx_groups = vec![ring::kx_group::X25519, ring::kx_group::SECP256R1, ring::kx_group::SECP384R1];
    Arc::new(CryptoProvider { kx_groups, ..ring::default_provider() })
}

/// The last second that fits into a certificate, at the end of the year 9999.
const LAST_SECOND: u64 = 253_402_300_799;

/// When each certificate in a file expires, in seconds since 1970. Empty if the file cannot be read.
pub fn read_expiries(file: &Path) -> Vec<u64> {
    let (certificates, provider) = (read_certificates(file, "").unwrap_or_default(), provider());
    certificates.iter().map(|certificate| expiry(certificate, &provider).unwrap_or(LAST_SECOND)).collect()
}

/// When a certificate expires, in seconds since 1970. To find it, the certificate is verified for a time in
/// the far future: the error contains the expiry time. The verifier checks the time before the CA, so no CA
/// is needed.
fn expiry(certificate: &CertificateDer<'_>, provider: &CryptoProvider) -> Option<u64> {
    let certificate = ParsedCertificate::try_from(certificate).ok()?;
    let far_future = UnixTime::since_unix_epoch(Duration::from_secs(LAST_SECOND));
    let algorithms = provider.signature_verification_algorithms.all;
    let roots = RootCertStore::empty();
    match verify_server_cert_signed_by_trust_anchor(&certificate, &roots, &[], far_future, algorithms) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            Some(not_after.as_secs())
        }
        _ => None,
    }
}
