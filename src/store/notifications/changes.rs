//! Which keys a log entry has changed, and how.
//!
//! Every change of a key is recorded where it happens, in [`Keyspace`](crate::Keyspace), so none can be
//! forgotten. [`commands`](quorate_commands) turns the changes into keyspace notifications, and into
//! invalidation messages for clients that cache values. Like published messages, the changes are not part of
//! the replicated state: a node records changes only while one of its clients needs them.

use crate::keys::entry::EntryRef;
use crate::keys::key::Key;
use crate::keys::keyspace::Expiry;
use crate::types::{ClusterTime, Origin};

/// A change of a database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// The change of one key.
    Key(Key, Effect),
    /// All keys were deleted, or replaced by those of another database.
    AllKeys,
    /// The name of a keyspace notification.
    Event(Key, &'static str),
    /// The same for an event about these fields of a hash.
    Fields(Key, &'static str, Vec<Box<[u8]>>),
}

impl Change {
    /// The event for a hash whose expired fields were deleted.
    pub const FIELDS_EXPIRED: &'static str = "hexpired";
}

/// What happened to a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The key has a new value or a new expiry time.
    Written {
        /// Whether the key did not exist before.
        is_new: bool,
        /// Whether this write has set an expiry time.
        expires: bool,
    },
    /// The key was written, but its value is the same as before.
    Unchanged,
    /// The key was deleted.
    Deleted,
    /// The key was deleted because its expiry time had passed.
    Expired,
}

/// A key whose cached values are outdated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutdatedKey {
    /// The key; `None`: all keys.
    pub key: Option<Key>,
    /// The connection that has changed the key, if this client wants no messages about its own changes.
    pub origin: Option<Origin>,
}

/// The changes of a database since the last call of `Keyspace::take_changes`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    /// Whether a client of this node needs them.
    pub(crate) are_recorded: bool,
    pub(crate) list: Vec<Change>,
}

impl Changes {
    /// Records the change of one key.
    pub(crate) fn add(&mut self, key: &Key, effect: Effect) {
        if self.are_recorded {
            self.list.push(Change::Key(key.clone(), effect));
        }
    }

    /// Records that a key gets a new value, with this expiry time. If the old entry has expired, but was not
    /// deleted yet, first records that the key has expired.
    pub(crate) fn add_written(
        &mut self,
        key: &Key,
        old: Option<EntryRef<'_>>,
        clock: ClusterTime,
        expiry: Expiry,
    ) {
        if self.are_recorded {
            let had_expired = old.is_some_and(|entry| entry.is_expired(clock));
            if had_expired {
                self.add(key, Effect::Expired);
            }
            let expires = matches!(expiry, Expiry::At(_));
            self.add(key, Effect::Written { is_new: had_expired || old.is_none(), expires });
        }
    }

    /// Records that all keys were deleted or replaced.
    pub(crate) fn add_all(&mut self) {
        if self.are_recorded {
            self.list.push(Change::AllKeys);
        }
    }
}
