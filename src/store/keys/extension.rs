//! State that another API keeps about the keys of a database, such as revisions and leases.
//!
//! A keyspace reports its changes to its extension, and includes it in digests and snapshots. It does not
//! know what the extension is for. Most databases have none, and pay nothing.

use std::any::Any;
use std::fmt::Debug;

use super::entry::EntryRef;
use super::key::Key;
use crate::hash_table::table::Table;
use crate::metadata::settings::Settings;
use crate::types::{ClusterTime, Database};
use crate::version::ClusterVersion;

/// The replicated state of an extension.
pub(crate) trait Extension: Any + Debug + Send + Sync {
    /// A key is about to change. `old` is its present entry.
    fn before_change(&mut self, key: &Key, old: Option<EntryRef<'_>>);

    /// The changes since the last command are undone.
    fn forget_changes(&mut self);

    /// A command has ended. `entries` has the new values of the keys that it has changed.
    fn end_command(
        &mut self,
        entries: &Table,
        clock: ClusterTime,
        version: ClusterVersion,
        settings: &Settings,
    );

    /// When something of the extension expires next.
    fn next_expiry(&self) -> Option<ClusterTime>;

    /// Removes what expires next. Returns the keys that end with it.
    fn expire_next(&mut self) -> Vec<Key>;

    /// A digest of the state. This call must be cheap.
    fn digest(&self) -> u64;

    /// Begins a snapshot of the present state.
    fn snapshot(&self) -> Box<dyn ExtensionSnapshot>;

    /// Adds a block of a snapshot, other than the first one, after the keys. `None` if it is invalid.
    fn restore(&mut self, block: &[u8], entries: &mut Table) -> Option<()>;

    /// A copy.
    fn duplicate(&self) -> Box<dyn Extension>;

    /// Whether another extension has the same state.
    fn equals(&self, other: &dyn Any) -> bool;
}

/// The state of an extension at the time of a snapshot.
pub(crate) trait ExtensionSnapshot: Debug + Send + Sync {
    /// Appends the next part to a block, with about `bytes_max` bytes. `None` at the end.
    fn write_next(&mut self, bytes_max: usize, block: &mut Vec<u8>) -> Option<()>;

    /// A copy.
    fn duplicate(&self) -> Box<dyn ExtensionSnapshot>;
}

/// Creates an extension from its first block in a snapshot. `None` if the block is invalid.
pub(crate) type Load = fn(&[u8]) -> Option<Box<dyn Extension>>;

/// The extension that a snapshot can contain, with its database. Blocks do not say to which extension they
/// belong, so a second one needs a new cluster version.
pub(crate) const IN_SNAPSHOTS: &[(Database, Load)] = &[
    // Revisions, leases and the history.
    (Database::ETCD, crate::etcd::load),
];

impl Clone for Box<dyn Extension> {
    fn clone(&self) -> Self {
        self.duplicate()
    }
}

impl PartialEq for dyn Extension {
    fn eq(&self, other: &dyn Extension) -> bool {
        self.equals(other)
    }
}

impl Clone for Box<dyn ExtensionSnapshot> {
    fn clone(&self) -> Self {
        self.duplicate()
    }
}
