//! The versions of what all shards have in common: users, libraries of functions, and settings.
//!
//! The higher version of an item wins, so the order in which changes arrive does not matter. A deleted item
//! keeps its version as a tombstone.

use std::cmp::Reverse;
use std::fmt;

use quorate_base::limits::TOMBSTONES_BYTES_MAX;
use quorate_base::{codec, hexadecimal};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::directory::ShardId;
use crate::bytes::Bytes;
use crate::metadata::scripts::ScriptHash;

/// The size that counts for a tombstone in addition to its name, in bytes.
pub(super) const TOMBSTONE_BYTES: usize = 48;

/// Identifies an item.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ItemName {
    /// A setting of the cluster.
    Setting(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// A user.
    User(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// A library of functions.
    Library(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// A script. It never changes, so its version is not stored. Only shards that get slots receive it.
    Script(ScriptHash),
}

/// When and where an item was changed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Version {
    /// The wall-clock time in milliseconds, but more than all counters that the shard knew.
    pub counter: u64,
    /// The shard that has executed the command.
    pub shard: ShardId,
    /// Whether this is a tombstone.
    pub is_deleted: bool,
}

/// An item on its way to another shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Item {
    /// Its name.
    pub name: ItemName,
    pub(super) version: Version,
    /// The encoding depends on its kind. It is empty in a tombstone.
    pub(super) content: Bytes,
}

/// The versions of all items of a shard.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Versions {
    /// Sorted by name.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    items: Vec<(ItemName, Version)>,
    digest: u64,
    /// Whether the shard has joined its set, and does not have the items of the set yet.
    pub is_joining: bool,
}

impl Versions {
    /// Those of a shard that has just joined.
    pub(super) fn of_new_shard() -> Versions {
        Versions { is_joining: true, ..Versions::default() }
    }

    /// A hash that is equal on shards with the same items; 0 if there are none.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// All items, including the deleted ones.
    pub fn iter(&self) -> impl Iterator<Item = &(ItemName, Version)> {
        self.items.iter()
    }

    /// The version of an item.
    pub fn get(&self, name: &ItemName) -> Option<Version> {
        self.position(name).ok().map(|at| self.items[at].1)
    }

    /// Whether this version of an item would replace the present one.
    pub fn lacks(&self, name: &ItemName, version: Version) -> bool {
        self.get(name) < Some(version)
    }

    /// The highest counter.
    pub fn latest(&self) -> u64 {
        self.items.iter().map(|(_, version)| version.counter).max().unwrap_or(0)
    }

    fn position(&self, name: &ItemName) -> Result<usize, usize> {
        self.items.binary_search_by(|(other, _)| other.cmp(name))
    }

    /// Sets the versions of items.
    pub(super) fn set(&mut self, changes: Vec<(ItemName, Version)>) {
        if changes.is_empty() {
            return;
        }
        self.items.extend(changes);
        self.items.sort_by(|one, other| one.0.cmp(&other.0).then(other.1.cmp(&one.1)));
        self.items.dedup_by(|next, kept| next.0 == kept.0);
        self.forget_old_tombstones();
        self.digest = self.compute_digest();
    }

    fn compute_digest(&self) -> u64 {
        if self.items.is_empty() { 0 } else { xxh3_64(&codec::encode(&self.items)) }
    }

    /// Whether the digest is right, after the versions were read from a snapshot.
    pub(crate) fn is_intact(&self) -> bool {
        self.digest == self.compute_digest()
    }

    fn forget_old_tombstones(&mut self) {
        let mut deleted: Vec<usize> =
            (0..self.items.len()).filter(|at| self.items[*at].1.is_deleted).collect();
        deleted.sort_by_key(|at| Reverse(self.items[*at].1));
        let (mut room, mut stays) = (TOMBSTONES_BYTES_MAX, vec![true; self.items.len()]);
        for at in deleted {
            match room.checked_sub(self.items[at].0.text().len() + TOMBSTONE_BYTES) {
                Some(left) => room = left,
                None => stays[at] = false,
            }
        }
        let mut stays = stays.into_iter();
        self.items.retain(|_| stays.next() == Some(true));
    }
}

impl ItemName {
    /// The **receipt** for an ACL SETUSER with these arguments: a tombstone that tells all shards that it was
    /// executed. No user has a space in its name. The hash is short, so it cannot identify a password.
    pub fn receipt(user: &str, rules: &[&[u8]]) -> ItemName {
        ItemName::User(format!("{user} {:08x}", xxh3_64(&rules.join(&0)) >> 32).into())
    }

    /// The user, if this is a receipt.
    pub fn user_of_receipt(&self) -> Option<ItemName> {
        let ItemName::User(name) = self else { return None };
        name.split_once(' ').map(|(user, _)| ItemName::User(user.into()))
    }

    /// The name without its kind; empty for a script.
    pub(super) fn text(&self) -> &str {
        match self {
            ItemName::Setting(name) | ItemName::User(name) | ItemName::Library(name) => name,
            ItemName::Script(_) => "",
        }
    }
}

impl fmt::Display for ItemName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ItemName::Setting(name) => write!(formatter, "the setting '{name}'"),
            ItemName::User(name) => write!(formatter, "the user '{name}'"),
            ItemName::Library(name) => write!(formatter, "the library '{name}'"),
            ItemName::Script(hash) => write!(formatter, "the script {}", hexadecimal::encode(hash)),
        }
    }
}
