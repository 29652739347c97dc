//! Certificates that expire soon: those of the nodes, and those with which this command connects.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::SystemTime;

use super::Row;

const DAY: u64 = 86_400;

/// The log of a node has the same limit.
const WARNING_SECONDS: u64 = 30 * DAY;

/// The seconds that each of these certificates has left, by its owner. `files` has seconds since 1970.
pub(super) fn expiring(rows: &[Row], files: &[(PathBuf, u64)]) -> BTreeMap<String, u64> {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let of_nodes = super::members::reports(rows).filter_map(|report| {
        Some((format!("node {}", report.text("node")), report.number("tls_certificate_expires_in_seconds")?))
    });
    let of_files =
        files.iter().map(|(file, at)| (format!("file {}", file.display()), at.saturating_sub(now)));
    of_nodes.chain(of_files).filter(|(_, seconds)| *seconds < WARNING_SECONDS).collect()
}

pub(super) fn warning(owner: &str, seconds: u64) -> String {
    let when = match seconds / DAY {
        _ if seconds == 0 => "has expired".to_owned(),
        0 => "expires within a day".to_owned(),
        days => format!("expires within {} days", days + 1),
    };
    format!("WARNING: the certificate of {owner} {when}; see docs/run/secure.md.")
}
