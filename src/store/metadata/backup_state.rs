//! What `quorate backup` has reported about its backups.
//!
//! It is part of the replicated state, so that every node shows a missing backup, also after a restart.

use quorate_base::time::WallClock;
use serde::{Deserialize, Serialize};

/// The latest reports; see [`Rule::BackupReports`](crate::Rule::BackupReports).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BackupState {
    /// The latest backup that was verified and stored.
    pub last: Option<VerifiedBackup>,
    /// `None` unless backups are expected regularly.
    pub alert: Option<BackupAlert>,
}

/// A backup that the tool has verified and stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VerifiedBackup {
    /// When it was reported.
    pub at: WallClock,
    /// The size of its snapshot.
    pub bytes: u64,
}

/// How often backups are expected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupAlert {
    /// When the alert was turned on. The first backup has the full time from then on.
    pub since: WallClock,
    /// The longest time without a backup, in milliseconds.
    pub age_max: u64,
}

impl BackupState {
    /// From when on a backup is missing. `None` if none is expected.
    pub fn due(self) -> Option<WallClock> {
        let BackupAlert { since, age_max } = self.alert?;
        let start = self.last.map_or(since, |last| last.at.max(since));
        Some(WallClock(start.0.saturating_add(age_max)))
    }

    /// 0 without reports, as in earlier releases.
    pub(crate) fn digest(self) -> u64 {
        let last = self.last.map_or(0, |it| it.at.0 ^ it.bytes.rotate_left(32));
        let alert = self.alert.map_or(0, |it| it.since.0 ^ it.age_max.rotate_left(32));
        last.wrapping_add(alert.rotate_left(16))
    }
}
