//! Certificates for tests: a certificate authority, and files that it has signed.

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    PKCS_ECDSA_P256_SHA256, date_time_ymd,
};

/// What a certificate is valid for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Node,
    Client,
    /// A node whose certificate has expired.
    ExpiredNode,
}

/// A certificate authority with a folder for its files.
pub struct Authority {
    folder: PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// The paths of a certificate and its key.
#[derive(Clone)]
pub struct Identity {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a new key")
}

impl Authority {
    /// Writes its certificate to `NAME.crt` in the folder.
    pub fn new(folder: &Path, name: &str) -> Authority {
        let mut params = CertificateParams::new(Vec::new()).expect("valid parameters");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        let issuer = CertifiedIssuer::self_signed(params, new_key()).expect("a certificate");
        let authority = Authority { folder: folder.to_owned(), issuer };
        fs::write(authority.certificate(name), authority.issuer.pem()).expect("a file of the test");
        authority
    }

    /// The certificate of the authority with this name in the same folder.
    pub fn certificate(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{name}.crt"))
    }

    /// Writes a certificate for these host names or IP addresses to `NAME.crt`, and its key to `NAME.key`.
    /// `name` is also its common name.
    pub fn issue(&self, name: &str, hosts: &[&str], purpose: Purpose) -> Identity {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).expect("valid parameters");
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if purpose != Purpose::Client {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.not_after = date_time_ymd(if purpose == Purpose::ExpiredNode { 2020 } else { 2100 }, 1, 1);
        let key = new_key();
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        let identity =
            Identity { certificate: self.certificate(name), key: self.folder.join(format!("{name}.key")) };
        fs::write(&identity.certificate, certificate.pem()).expect("a file of the test");
        fs::write(&identity.key, key.serialize_pem()).expect("a file of the test");
        identity
    }
}
