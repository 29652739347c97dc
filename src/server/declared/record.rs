//! What this node has declared before.
//!
//! Nodes get a changed file at different times. So a node only declares what differs from its record: a
//! restart with an old file changes nothing. A watched file can also change after the cluster has had its
//! new content. So the cluster remembers the order of the latest declarations.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use log::warn;
use quorate_commands::parts::part_of;
use quorate_storage::disk::permissions::file_mode;
use quorate_store::Settings;
use tempfile::NamedTempFile;

/// A digest for each part of a declaration that can change alone.
pub(super) type Digests = BTreeSet<u64>;

pub(super) const CONFIGURATION_RECORD: &str = "declared-configuration";
pub(super) const PASSWORD_RECORD: &str = "declared-password";
pub(super) const USERS_RECORD: &str = "declared-users";

/// The names of the records in the data directory.
pub(crate) const RECORDS: [&str; 3] = [CONFIGURATION_RECORD, PASSWORD_RECORD, USERS_RECORD];

/// How many values a record keeps that the configuration no longer has.
const EARLIER_VALUES_MAX: usize = 10_000;

/// The digests of a configuration and earlier ones. Those of parts that it lacks are dropped first.
pub(super) fn with_earlier(present: &Digests, earlier: &Digests) -> Digests {
    let parts: Digests = present.iter().copied().map(part_of).collect();
    let mut earlier: Vec<u64> = earlier.difference(present).copied().collect();
    earlier.sort_by_key(|digest| !parts.contains(&part_of(*digest)));
    earlier.iter().take(EARLIER_VALUES_MAX).chain(present).copied().collect()
}

/// Whether the cluster has had the declaration `new` after `previous`, the last one of this node. Then this
/// node is only catching up. In the other order, the operator goes back to an earlier declaration.
pub(super) fn is_outdated(previous: Option<u64>, new: u64, cluster: &Settings) -> bool {
    let mut older = cluster.declarations().skip_while(|digest| *digest != new);
    older.next().is_some() && previous.is_none_or(|previous| older.any(|digest| digest == previous))
}

/// A file in the data directory, with a digest in each line.
#[derive(Clone, Default)]
pub(super) struct Record {
    pub(super) path: PathBuf,
    /// `None` if the file is missing or damaged.
    pub(super) digests: Option<Digests>,
}

impl Record {
    pub(super) fn open(path: PathBuf) -> Record {
        let text = fs::read_to_string(&path).ok();
        Record { digests: text.and_then(|text| text.lines().map(|line| line.parse().ok()).collect()), path }
    }

    pub(super) fn try_write(&mut self, digests: Digests) -> io::Result<()> {
        if self.digests.as_ref() == Some(&digests) {
            return Ok(());
        }
        let lines: Vec<String> = self.digests.insert(digests).iter().map(|it| format!("{it}\n")).collect();
        replace_file(&self.path, lines.concat().as_bytes())
    }

    pub(super) fn write(&mut self, digests: Digests) {
        if let Err(error) = self.try_write(digests) {
            warn!(
                "cannot write {}: {error}; the next start may repeat a change of users",
                self.path.display()
            );
        }
    }

    /// Called before `new` is sent. Until the reply, the cluster can have either content.
    pub(super) fn keep_common(&mut self, new: &Digests) {
        if let Some(known) = &self.digests {
            self.write(known & new);
        }
    }
}

/// Writes a file durably, and completely or not at all. An existing one keeps its permissions.
pub(crate) fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::IsADirectory)?;
    let mut file = NamedTempFile::new_in(directory)?;
    // With another group, the same permissions would open the file to other users.
    if let Ok(old) = path.metadata()
        && [Some(old.uid()), None].into_iter().any(|owner| fchown(&file, owner, Some(old.gid())).is_ok())
    {
        file.as_file().set_permissions(old.permissions())?;
    } else if !path.exists() {
        file.as_file().set_permissions(Permissions::from_mode(file_mode(directory)))?;
    }
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_change_is_outdated_and_a_rollback_is_not() {
        let mut cluster = Settings::default();
        [2, 1, 2, 3].into_iter().for_each(|digest| cluster.add_declaration(digest));
        for (previous, new) in [(Some(1), 2), (Some(2), 3), (None, 1)] {
            assert!(is_outdated(previous, new, &cluster), "{previous:?} {new}");
        }
        for (previous, new) in [(Some(3), 2), (Some(1), 4), (Some(4), 1), (Some(2), 2), (None, 4)] {
            assert!(!is_outdated(previous, new, &cluster), "{previous:?} {new}");
        }
    }
}
