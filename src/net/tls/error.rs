//! Explains TLS errors to operators. The same problem always has the same text, so that the server can count
//! repetitions instead of logging each one.

use std::io::{
    ErrorKind, {self},
};

use rustls::pki_types::alg_id;
use rustls::{AlertDescription, CertificateError, Error};

/// The advice after a key that ring, the cryptography library, does not support.
pub(super) const SUPPORTED_KEYS: &str = "use a key with P-256, P-384, Ed25519, or RSA with 2048 to 4096 bits";

/// Converts a TLS error to an I/O error with an explanation.
pub(super) fn explained(error: &Error) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, explanation(error))
}

fn explanation(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => format!("the certificate of the other side {}", defect(error)),
        Error::NoCertificatesPresented => {
            "the other side has sent no certificate, but one is required; a client also sends none if its \
             key has the curve P-521, which is not supported"
                .to_owned()
        }
        Error::AlertReceived(alert) => {
            format!("the other side has refused the connection: {}", refusal(*alert))
        }
        Error::InvalidMessage(_) => "the other side does not use TLS on this connection".to_owned(),
        other => other.to_string(),
    }
}

/// What is wrong with a certificate, as the end of a sentence.
pub(super) fn defect(error: &CertificateError) -> String {
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "has expired".to_owned(),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet; are the clocks right?".to_owned()
        }
        CertificateError::UnknownIssuer => "is not signed by a CA in tls-ca".to_owned(),
        CertificateError::BadSignature => {
            "has a wrong signature; has another CA with the same name signed it?".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names: Vec<&str> = presented.iter().map(|name| bare_name(name)).collect();
            let names = if names.is_empty() { "no name at all".to_owned() } else { names.join(", ") };
            format!("is not valid for {}, only for {names}", expected.to_str())
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "has an extended key usage that does not allow this connection".to_owned()
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { signature_algorithm_id, .. } => {
            let algorithm = match **signature_algorithm_id == *alg_id::ECDSA_SHA512 {
                true => "ECDSA with SHA-512, which is not supported",
                false => "an algorithm that is not supported, such as SHA-1",
            };
            format!(
                "(or that of an intermediate CA) is signed by {algorithm}; sign it with SHA-256 or SHA-384, \
                 by a CA whose key does not have the curve P-521"
            )
        }
        CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
            public_key_algorithm_id,
            ..
        } => {
            let key = match **public_key_algorithm_id == *alg_id::ECDSA_P521 {
                true => "with the curve P-521, which is not supported",
                false => "of a kind that is not supported",
            };
            format!("or its CA has a key {key}; {SUPPORTED_KEYS}")
        }
        // The type of this error is private.
        CertificateError::Other(error) if error.to_string() == "UnsupportedCertVersion" => {
            "has version 1 of X.509, but version 3 is needed: create it with extensions like subjectAltName"
                .to_owned()
        }
        CertificateError::Other(error) if error.to_string() == "CaUsedAsEndEntity" => {
            "is self-signed, or that of a CA; an import accepts it if it is in --from-tls-ca".to_owned()
        }
        other => format!("is invalid: {other}"),
    }
}

/// The name in a text of rustls such as `DnsName("node1")` or `IpAddress(10.0.0.1)`.
fn bare_name(text: &str) -> &str {
    let name = text.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
    name.map_or(text, |name| name.trim_matches('"'))
}

/// Why the other side has refused the connection, according to its TLS alert.
fn refusal(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateRequired => "it requires a certificate".to_owned(),
        AlertDescription::CertificateExpired => "the certificate of this side has expired".to_owned(),
        AlertDescription::UnknownCA => "it does not trust the CA of this side's certificate".to_owned(),
        AlertDescription::DecryptError => {
            "it cannot verify the signature of this side's certificate; has another CA with the same name \
             signed it? Nodes also do not support ECDSA with SHA-512, or a CA with the curve P-521"
                .to_owned()
        }
        AlertDescription::HandshakeFailure => {
            "there is no algorithm that both sides support (TLS alert HandshakeFailure); does its \
             certificate have a key with the curve P-521, which is not supported?"
                .to_owned()
        }
        AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateUnknown => {
            format!("it does not accept the certificate of this side (TLS alert {alert:?})")
        }
        other => format!("TLS alert {other:?}"),
    }
}
