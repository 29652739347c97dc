//! The thread that reads certificates again when their files have changed or the process gets SIGHUP, and
//! warns before they expire.

use std::os::unix::fs::MetadataExt;
use std::{fs, io};

use log::{info, warn};
use quorate_base::time::Span;
use quorate_console::shell_path;
use quorate_net::{ClientCertificates, Tls, TlsFiles};
use quorate_runtime::{Clock, Gone, Mailbox, MailboxSender};

use super::process_info;
use super::report::Report;

/// How often the files are checked.
pub(super) const CHECK_INTERVAL: Span = Span::milliseconds(1_000);

/// A certificate that expires within this time causes a warning every day, in seconds.
const WARN_BEFORE: u64 = 30 * DAY;

const DAY: u64 = 86_400;

/// A certificate counts as expired this time before it expires, in seconds, because the clocks of other nodes
/// may be ahead.
const EXPIRY_MARGIN: u64 = 300;

/// The TLS settings, and the certificates and keys that were loaded.
#[derive(Clone, Debug)]
pub struct Certificates {
    /// The files.
    pub files: TlsFiles,
    /// Whether clients need a certificate.
    pub client_certificates: ClientCertificates,
    /// The host at which other nodes connect to this node. `None` if they do not use TLS.
    pub peer_host: Option<String>,
    /// Whether the loaded certificate is valid for `peer_host`. If not, the other nodes may use another
    /// address, and a new certificate for that address must not be refused.
    is_host_certain: bool,
    /// The content of the files.
    pub loaded: Tls,
    /// The versions of the files that were loaded.
    loaded_versions: Versions,
    /// The versions of the files at the last check.
    last_versions: Versions,
    /// Why the present files were not loaded. This is logged once a day, not at every check.
    logged_error: String,
}

/// The inode, size and modification time of each of the three files, to notice changes.
type Versions = [Option<(u64, u64, i64, i64)>; 3];

/// The present versions of the files; `None` for a file that cannot be found.
fn versions(files: &TlsFiles) -> Versions {
    [&files.certificate, &files.key, &files.ca].map(|path| {
        let found = fs::metadata(path).ok()?;
        Some((found.ino(), found.size(), found.mtime(), found.mtime_nsec()))
    })
}

impl Certificates {
    /// Reads the files when the process starts. If other nodes will reject the certificate, this is only a
    /// warning, because there is no older certificate that could be kept.
    ///
    /// # Errors
    ///
    /// Which file is wrong, and why.
    pub fn load(
        files: TlsFiles,
        client_certificates: ClientCertificates,
        peer_host: Option<String>,
    ) -> Result<Certificates, String> {
        let versions = versions(&files);
        let loaded = files.load(client_certificates)?;
        if files.is_key_exposed() {
            let (key, word) = (files.key.display(), shell_path(&files.key));
            warn!("every user of this machine can read the private key {key}; use chmod 600 {word}");
        }
        let (loaded_versions, last_versions) = (versions, versions);
        let mut certificates = Certificates {
            files,
            client_certificates,
            peer_host,
            is_host_certain: false,
            loaded,
            loaded_versions,
            last_versions,
            logged_error: String::new(),
        };
        // Even an error, which means that all other nodes will reject the certificate, becomes a warning.
        let problem = certificates.check().unwrap_or_else(Some);
        certificates.is_host_certain = problem.is_none();
        warn_of_rejection(problem);
        Ok(certificates)
    }

    /// Checks the certificate in the files in the same way as the other nodes. Returns a warning if some of
    /// them may reject it, or an error if all of them will.
    fn check(&self) -> Result<Option<String>, String> {
        let check = |host: &String| self.files.check_for_peers(host, self.is_host_certain);
        self.peer_host.as_ref().map_or(Ok(None), check)
    }

    /// Reads the files if they are not the loaded ones, or if `is_requested`. Returns whether there are new
    /// certificates. To be called every [`CHECK_INTERVAL`]: files that are refused now may be loaded later.
    /// `now` is in seconds since 1970. `is_requested`: the process has got SIGHUP.
    pub(super) fn reload(&mut self, now: u64, is_requested: bool) -> bool {
        let found = versions(&self.files);
        // The files are replaced one after the other. So read them only if none has changed since the last
        // check.
        let is_steady = std::mem::replace(&mut self.last_versions, found) == found;
        if is_requested || !is_steady {
            self.logged_error.clear();
        }
        if !is_requested && (found == self.loaded_versions || !is_steady) {
            return false;
        }
        // If the old certificate expires soon, the new certificate is loaded even if it is not valid for
        // `peer_host`: an expired certificate would be worse.
        self.is_host_certain &= self.loaded.expires_at.is_none_or(|at| now + EXPIRY_MARGIN < at);
        let checked = self.check();
        match checked.and_then(|problem| Ok((problem, self.files.load(self.client_certificates)?))) {
            Ok((problem, loaded)) => {
                let file = self.files.certificate.display();
                info!("reloaded the certificate {file}; new connections use it");
                self.is_host_certain = problem.is_none();
                warn_of_rejection(problem);
                (self.loaded, self.loaded_versions) = (loaded, found);
                true
            }
            Err(error) => {
                if error != self.logged_error {
                    warn!("cannot load the new certificates, keeping the old ones: {error}");
                    self.logged_error = error;
                }
                false
            }
        }
    }

    /// Reads the files again when they have changed, and for each message in `requests`, which stands for a
    /// SIGHUP. Returns when the node has ended.
    pub(super) fn watch(
        mut self,
        requests: &Mailbox<()>,
        node: &MailboxSender<Report>,
        clock: Clock,
    ) -> io::Result<()> {
        let mut warned_at = None;
        loop {
            let expires_at = self.loaded.expires_at;
            process_info::set_certificate_expiry(expires_at);
            let now = clock.present().wall.0 / 1_000;
            if warned_at.is_none_or(|at| now >= at + DAY) {
                warned_at = Some(now);
                self.logged_error.clear();
                if let Some(warning) = expiry_warning(expires_at, now) {
                    warn!("the certificate {} {warning}", self.files.certificate.display());
                }
            }
            let is_requested = match requests.receive(clock.real(clock.now() + CHECK_INTERVAL)) {
                Ok(request) => request.is_some(),
                Err(Gone) => return Ok(()),
            };
            if self.reload(now, is_requested) {
                warned_at = None;
                if node.send(Report::Certificates(Box::new(self.loaded.clone()))).is_err() {
                    return Ok(());
                }
            }
        }
    }
}

fn warn_of_rejection(problem: Option<String>) {
    if let Some(problem) = problem {
        warn!("other nodes will reject the certificate of this node: {problem}");
    }
}

/// The end of the warning about a certificate that has expired or will expire soon. Both times are in seconds
/// since 1970.
fn expiry_warning(expires_at: Option<u64>, now: u64) -> Option<String> {
    let left = expires_at?.saturating_sub(now);
    match left {
        0 => Some("has expired".to_owned()),
        1..DAY => Some("expires within a day".to_owned()),
        DAY..WARN_BEFORE => Some(format!("expires in {} days", left / DAY)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    /// Replaces the key and the certificate, which is its own CA.
    fn replace(files: &TlsFiles, host: &str, first_year: i32) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![host.to_owned()]).unwrap();
        params.not_before = date_time_ymd(first_year, 1, 1);
        fs::write(&files.key, key.serialize_pem()).unwrap();
        fs::write(&files.certificate, params.self_signed(&key).unwrap().pem()).unwrap();
    }

    #[test]
    fn a_certificate_that_was_refused_is_loaded_when_the_old_one_expires() {
        let folder = std::env::temp_dir().join(format!("quorate-certificates-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let (certificate, key) = (folder.join("crt"), folder.join("key"));
        let files = TlsFiles { ca: certificate.clone(), certificate, key };
        replace(&files, "node1.internal", 2000);
        let host = Some("node1.internal".to_owned());
        let mut certificates = Certificates::load(files.clone(), ClientCertificates::Required, host).unwrap();
        let end = certificates.loaded.expires_at.unwrap();
        // The first check after a change only notices it.
        let mut reload = |left: [u64; 4]| left.map(|left| certificates.reload(end - left, false));
        replace(&files, "10.0.0.1", 2000);
        assert_eq!(reload([DAY, DAY, DAY, 60]), [false, false, false, true]);
        replace(&files, "node1.internal", 2090);
        assert_eq!(reload([DAY, DAY, 60, 0]), [false; 4], "it is not valid yet");
        // The loaded certificate does not contain the host either.
        replace(&files, "node1.other-domain.example", 2000);
        assert_eq!(reload([DAY; 4]), [false, true, false, false]);
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn certificates_that_expire_soon_cause_a_warning() {
        let now = 1_800_000_000;
        let warning = |left: u64| expiry_warning(Some(now + left), now);
        assert_eq!(warning(0).as_deref(), Some("has expired"));
        assert_eq!(expiry_warning(Some(now - DAY), now).as_deref(), Some("has expired"));
        assert_eq!(warning(DAY - 1).as_deref(), Some("expires within a day"));
        assert_eq!(warning(3 * DAY + 5).as_deref(), Some("expires in 3 days"));
        assert_eq!((warning(WARN_BEFORE), expiry_warning(None, now)), (None, None));
    }
}
