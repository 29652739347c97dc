//! Issues certificates with the authority in the directory of a cluster.

use quorate_console::Failure;
use quorate_net::TlsFiles;

use super::directory::Directory;
use crate::authority::Authority;

/// How long the certificates of nodes and clients are valid.
const CERTIFICATE_YEARS: u32 = 5;

/// Writes the certificates that are missing.
pub(super) struct Issuer {
    authority: Authority,
    /// Whether existing certificates are replaced.
    renews: bool,
}

impl Issuer {
    pub(super) fn read(top: &Directory, renews: bool) -> Result<Issuer, Failure> {
        let files =
            TlsFiles { certificate: top.0.join("ca.crt"), key: top.0.join("ca.key"), ..TlsFiles::default() };
        let (name, key) = files.name_and_key().map_err(Failure::io)?;

        let Some(authority) = name.and_then(|name| Authority::of(&name, &key)) else {
            let message = format!(
                "ca.crt and ca.key in {} are not those that this command has created; for another authority, \
                 see docs/security.md",
                top.0.display()
            );
            return Err(Failure::usage_of("setup", message));
        };
        Ok(Issuer { authority, renews })
    }

    pub(super) fn provide(
        &self,
        directory: &Directory,
        file: &str,
        name: &str,
        hosts: &[&str],
    ) -> Result<(), Failure> {
        if directory.has_identity(file) && !self.renews {
            return Ok(());
        }
        directory.write_identity(file, &self.authority.issue(name, hosts, CERTIFICATE_YEARS)?)
    }
}
