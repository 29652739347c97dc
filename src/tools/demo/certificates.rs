//! Certificates for a demo with TLS: a certificate authority, and one certificate for all nodes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use quorate_console::Failure;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    date_time_ymd,
};

/// The files in the directory of the demo.
pub(super) const CA: &str = "ca.crt";
pub(super) const CERTIFICATE: &str = "node.crt";
pub(super) const KEY: &str = "node.key";

/// Creates the certificates, unless an earlier start has done so. The key of the authority is not stored.
pub(super) fn create(directory: &Path) -> Result<(), Failure> {
    if [CA, CERTIFICATE, KEY].iter().all(|name| directory.join(name).exists()) {
        return Ok(());
    }
    let write = |name: &str, text: &str| {
        let path = directory.join(name);
        fs::write(&path, text)
            .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o600)))
            .map_err(|error| Failure::io(format!("cannot write {}: {error}", path.display())))
    };
    let (ca, certificate, key) =
        generate().map_err(|error| Failure::io(format!("cannot create certificates: {error}")))?;
    write(CA, &ca)?;
    write(CERTIFICATE, &certificate)?;
    write(KEY, &key)
}

/// The certificate of an authority, and a certificate that it has signed, with its key, in PEM format.
fn generate() -> Result<(String, String, String), rcgen::Error> {
    let mut authority = CertificateParams::new(Vec::new())?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(DnType::CommonName, "quorate demo");
    authority.not_after = date_time_ymd(2100, 1, 1);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;
    let mut node = CertificateParams::new(vec!["127.0.0.1".to_owned(), "localhost".to_owned()])?;
    node.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    node.not_after = date_time_ymd(2100, 1, 1);
    let key = KeyPair::generate()?;
    let certificate = node.signed_by(&key, &authority)?;
    Ok((authority.pem(), certificate.pem(), key.serialize_pem()))
}
