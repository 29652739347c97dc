//! Checks the files that a restore to the end of an archive needs, while the archive is written.
//!
//! Usually it only compares a list of the files with the previous one, because downloads cost money.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};
use quorate_console::Failure;

use super::directory::{Archive, base_name, log_name, name_before};
use super::records::{Problem, Records};
use super::verify::verify_base;
use crate::s3::Version;
use crate::snapshot::cannot_read;

/// How often files are read although they seem to be unchanged.
const READ_INTERVAL: Span = Span::milliseconds(6 * 3_600_000);

/// What earlier checks have seen.
#[derive(Default)]
pub(super) struct Checker {
    /// The newest base backup and the complete files after it.
    versions: BTreeMap<String, Version>,
    read_at: Instant,
}

impl Checker {
    /// Describes the damage, if there is any. `archive` has the files that were written, among them a base
    /// backup and the entries before `end`.
    pub(super) fn check(
        &mut self,
        archive: &Archive,
        end: u64,
        now: Instant,
    ) -> Result<Option<String>, Failure> {
        let base = *archive.bases.last().expect("there is a base backup");
        let logs = if end > base + 1 { archive.logs_from(base + 1) } else { &[] };
        let listed = match archive.place.list(&name_before(base.min(logs.first().copied().unwrap_or(base)))) {
            Ok(listed) => listed,
            Err(error) => {
                let failure = cannot_read(&archive.place, &error);
                return if archive.place.local().is_some() {
                    Ok(Some(failure.message))
                } else {
                    Err(failure)
                };
            }
        };
        let (mut listed, mut versions) = (BTreeMap::from_iter(listed), BTreeMap::new());
        for name in logs.iter().map(|first| log_name(*first)).chain([base_name(base)]) {
            let Some(version) = listed.remove(&name) else {
                return Ok(Some(format!("{} is missing", archive.place.join(&name))));
            };
            versions.insert(name, version);
        }
        // The last file still grows.
        logs.last().and_then(|first| versions.remove(&log_name(*first)));
        let is_unchanged = self.versions.contains_key(&base_name(base))
            && self.versions.iter().all(|(name, version)| versions.get(name) == Some(version));
        self.versions = versions;
        if is_unchanged && now < self.read_at + READ_INTERVAL {
            return Ok(None);
        }
        self.read_at = now;
        let damage = read(archive, base, end).err();
        archive.place.check_reads()?;
        Ok(damage)
    }
}

/// Reads a base backup and the entries after it.
fn read(archive: &Archive, base: u64, end: u64) -> Result<(), String> {
    verify_base(archive, base).map_err(|failure| failure.message)?;
    let (mut records, mut next) = (Records::new(archive, base + 1), base + 1);
    while next < end {
        let record = records.next().unwrap_or_else(|| Err(Problem::gap(next, end)));
        next = next.max(record.map_err(|problem| problem.to_string())?.end());
    }
    Ok(())
}
