//! The version of a cluster: which commands, log entries, snapshot blocks and messages its nodes may use.
//!
//! Nodes of two adjacent releases work together, so that a cluster can be upgraded node by node. What only
//! the newer release understands must not be written to the log or sent until every node is upgraded. So a
//! cluster has a version, which is part of the replicated state:
//!
//! * Every node supports a range of versions, and names it when it connects ([`SupportedVersions`]).
//! * When all members are connected and support a higher version, the leader appends the internal command
//!   `_version` to the log. The version is **active** from that entry on, on every node, and also after a
//!   restart and in snapshots. It never decreases.
//! * The setting `cluster-version-max` of any member holds the version: the leader activates no higher one.
//! * Until the activation, every node can return to the previous release. Afterwards that release refuses the
//!   data directory, and the cluster rejects nodes that do not support the active version.
//! * A new cluster starts with the highest version that the first connected members support.
//!
//! # How to gate a feature
//!
//! Use the first version that no release has; at present, [`ClusterVersion::V10`]. Except for a new command,
//! give the change a name in the table of [`Rule`], and ask for it with [`ClusterVersion::has`].
//!
//! * **A command** gets the flag of the version in its row, such as `VERSION_8`. This is all: the leader
//!   rejects requests with the command until the version is active, and other nodes do not forward them to a
//!   leader that does not know the command. So neither the log nor a message contains it before. For
//!   scripts, it is an unknown command until then.
//! * **A log entry** that no client has requested is an internal command, like `_expire`. Propose it only if
//!   `Replica::version` is high enough.
//! * **Something new in an existing command**, such as an option: the property `version` in its row
//!   sees the arguments, and returns the version that a command needs. It does not see the commands of
//!   scripts, so the command must also reject the option while the version of the store is lower.
//! * **A snapshot block**, or a new kind of value in one, must only be written if the store contains
//!   something that a gated command has created, or if [`Store::version`](super::Store::version) is high
//!   enough.
//! * **A message between nodes** is a new variant at the end of
//!   `PeerMessage`. Send it only if `Peers::supports` its rule: two nodes can
//!   use it as soon as both are upgraded. Existing variants never change.
//!
//! The commands for bitmaps have the flag `VERSION_4`, too, so that the simulator and
//! `tests/nodes/releases/upgrades.rs` can use them to test upgrades.
//!
//! # Known limitations
//!
//! * A member that is down prevents the activation. It has to be started or removed.

use std::error::Error;
use std::{fmt, io};

use quorate_base::limits::{REPLY_BYTES_MAX, REPLY_BYTES_MAX_V3, VALUE_BYTES_MAX, VALUE_BYTES_MAX_V3};
use quorate_base::lower_limits;
use serde::{Deserialize, Serialize};

use crate::Rule;

/// The version of a cluster. Releases that read and write the same formats have the same version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ClusterVersion(pub u16);

impl ClusterVersion {
    /// Builds before release 0.2.0. A cluster has this version until another version is activated.
    pub const V3: ClusterVersion = ClusterVersion(3);
    /// Release 0.2.0.
    pub const V4: ClusterVersion = ClusterVersion(4);
    /// Release 0.3.0 (build 06f8c339), the first with scripts and streams.
    pub const V5: ClusterVersion = ClusterVersion(5);
    /// Release 0.4.0 (build 4b2a43a5).
    pub const V6: ClusterVersion = ClusterVersion(6);
    /// Release 0.5.0 (build 3a6c1e92).
    pub const V7: ClusterVersion = ClusterVersion(7);
    /// Release 0.6.0.
    pub const V8: ClusterVersion = ClusterVersion(8);
    /// Release 0.7.0.
    pub const V9: ClusterVersion = ClusterVersion(9);
    /// Release 0.8.0.
    pub const V10: ClusterVersion = ClusterVersion(10);

    /// The version before this one.
    #[must_use]
    pub const fn previous(self) -> ClusterVersion {
        ClusterVersion(self.0.saturating_sub(1))
    }

    /// The maximum length of a value, in bytes. APPEND checks it when a log entry is executed, so it must be
    /// equal on all nodes.
    pub fn value_bytes_max(self) -> usize {
        let bytes_max = if self.has(Rule::LongValues) { VALUE_BYTES_MAX } else { VALUE_BYTES_MAX_V3 };
        lower_limits::for_values(bytes_max)
    }

    /// The maximum size of the replies to a log entry, in bytes. When it is reached, the remaining commands
    /// of the entry are not executed, and are proposed again. All nodes must stop at the same command, so the
    /// limit depends on the version.
    pub fn reply_bytes_max(self) -> usize {
        let bytes_max = if self.has(Rule::LongValues) { REPLY_BYTES_MAX } else { REPLY_BYTES_MAX_V3 };
        lower_limits::for_replies(bytes_max)
    }
}

/// The version of a cluster in which no other version was activated.
impl Default for ClusterVersion {
    fn default() -> ClusterVersion {
        ClusterVersion::V3
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// The versions that a node supports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SupportedVersions {
    /// The oldest supported version.
    pub oldest: ClusterVersion,
    /// The latest supported version.
    pub latest: ClusterVersion,
}

/// The versions that this build supports.
impl Default for SupportedVersions {
    fn default() -> SupportedVersions {
        SupportedVersions { oldest: ClusterVersion::V3, latest: ClusterVersion::V10 }
    }
}

impl SupportedVersions {
    /// Checks that a node which supports these versions can take part in a cluster with the version `active`,
    /// which is `None` for a cluster without data. `node` is the node's name in the error.
    ///
    /// # Errors
    ///
    /// If the node does not support the active version. The text says which release it needs.
    pub fn check(self, node: &str, active: Option<ClusterVersion>) -> Result<(), UnsupportedVersion> {
        let Some(unsupported) = active.filter(|active| !(self.oldest..=self.latest).contains(active)) else {
            return Ok(());
        };
        let SupportedVersions { oldest, latest } = self;
        let supported = if oldest == latest {
            format!("version {latest}")
        } else {
            format!("versions {oldest} to {latest}")
        };
        let advice = if unsupported > latest {
            "it needs a later release of quorate, such as the one that it used before"
        } else {
            "first upgrade the whole cluster to the release in between"
        };
        Err(UnsupportedVersion(format!(
            "the cluster has version {unsupported}, but {node} supports only {supported}; {advice}"
        )))
    }
}

/// Why a node cannot take part in a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnsupportedVersion(String);

impl From<UnsupportedVersion> for io::Error {
    fn from(error: UnsupportedVersion) -> io::Error {
        io::Error::other(error)
    }
}

impl fmt::Display for UnsupportedVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl Error for UnsupportedVersion {}

/// The versions of a node and of its cluster, which the node sends when it connects to another node.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct NodeVersions {
    /// What the node supports.
    pub supported: SupportedVersions,
    /// The active version of the cluster, as far as the node knows. `None` without data.
    pub active: Option<ClusterVersion>,
}
