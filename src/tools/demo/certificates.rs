//! Certificates for a demo with TLS: a certificate authority, and one certificate for all nodes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use quorate_console::Failure;

use crate::authority::{AUTHORITY_YEARS, Authority};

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
    let (authority, ca) = Authority::new()?;
    let node = authority.issue("quorate demo", &["127.0.0.1", "localhost"], AUTHORITY_YEARS)?;
    write(CA, &ca.certificate)?;
    write(CERTIFICATE, &node.certificate)?;
    write(KEY, &node.key)
}
