//! A certificate authority for `quorate setup` and `quorate demo --tls`.
//!
//! Its certificates have the key usages and key identifiers of RFC 5280, on which Python 3.13 and other
//! strict clients insist.

use std::time::{Duration, SystemTime};

use quorate_base::hexadecimal;
use quorate_console::Failure;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};

const DAY: Duration = Duration::from_secs(86_400);

/// How long the certificate of an authority is valid. Replacing it takes several steps on every client.
pub(crate) const AUTHORITY_YEARS: u32 = 30;

/// A certificate and its private key, in PEM format.
pub(crate) struct Identity {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// An authority with its private key.
pub(crate) struct Authority {
    key: KeyPair,
}

impl Authority {
    /// A new authority, and its own certificate.
    pub(crate) fn new() -> Result<(Authority, Identity), Failure> {
        let authority = Authority { key: KeyPair::generate().map_err(failure)? };
        let certificate = authority.parameters().self_signed(&authority.key).map_err(failure)?.pem();
        let key = authority.key.serialize_pem();
        Ok((authority, Identity { certificate, key }))
    }

    /// The authority with this key in DER format. `None` unless [`Authority::new`] has created it together
    /// with a certificate for this name.
    pub(crate) fn of(name: &str, key: &[u8]) -> Option<Authority> {
        Some(Authority { key: KeyPair::try_from(key).ok()? }).filter(|authority| authority.name() == name)
    }

    /// The name ends with a part of the public key, because two authorities with one name confuse clients.
    fn name(&self) -> String {
        let public_key = self.key.public_key_raw();
        format!("quorate CA {}", hexadecimal::encode(&public_key[public_key.len() - 8..]))
    }

    fn parameters(&self) -> CertificateParams {
        let mut parameters = parameters(&self.name(), AUTHORITY_YEARS);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        parameters
    }

    /// A certificate for a node at these hosts. Without hosts, it is for a client, and nodes do not accept it
    /// as that of another node.
    pub(crate) fn issue(&self, name: &str, hosts: &[&str], years: u32) -> Result<Identity, Failure> {
        let mut parameters = parameters(name, years);
        let names = CertificateParams::new(hosts.iter().copied().map(str::to_owned).collect::<Vec<_>>());
        parameters.subject_alt_names = names.map_err(failure)?.subject_alt_names;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages =
            if hosts.is_empty() { vec![ClientAuth] } else { vec![ServerAuth, ClientAuth] };
        parameters.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().map_err(failure)?;
        let certificate = parameters.signed_by(&key, &Issuer::new(self.parameters(), &self.key));
        Ok(Identity { certificate: certificate.map_err(failure)?.pem(), key: key.serialize_pem() })
    }
}

/// A certificate is valid from yesterday, because the clocks of other machines may be behind.
fn parameters(name: &str, years: u32) -> CertificateParams {
    let now = date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let mut parameters = CertificateParams::default();
    (parameters.not_before, parameters.not_after) = (now - DAY, now + DAY * 365 * years);
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of map_err")]
fn failure(error: rcgen::Error) -> Failure {
    Failure::io(format!("cannot create a certificate: {error}"))
}
