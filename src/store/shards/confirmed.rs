//! Which items all shards are known to have.
//!
//! A shard stores one counter. An item is **confirmed** if the counter of its version is not higher. A
//! command that leaves confirmed items as they are needs no other shard. One that repeats an unconfirmed
//! change does: its reply says that all shards have the change.

use quorate_base::limits::TOMBSTONES_BYTES_MAX;

use super::directory::ShardId;
use super::items::{Item, ItemName, TOMBSTONE_BYTES, Version};
use crate::Rule;
use crate::metadata::settings::Setting;
use crate::state_machine::Store;

impl Item {
    /// Tells a shard that all shards have had the versions with this digest. It has the form of a setting,
    /// which a shard with an earlier cluster version refuses without an effect.
    pub fn confirmation(sender: ShardId, digest: u64) -> Item {
        Item {
            name: ItemName::Setting(Setting::CONFIRMED_ITEMS.into()),
            version: Version { counter: 0, shard: sender, is_deleted: false },
            content: digest.to_le_bytes().to_vec().into(),
        }
    }
}

impl Store {
    /// The highest counter of a confirmed item.
    pub fn confirmed_counter(&self) -> u64 {
        self.databases().settings().confirmed_items.unwrap_or(0)
    }

    /// Whether tombstones with these names would displace only confirmed ones, which are the oldest. A shard
    /// that has missed a forgotten deletion would bring its item back.
    pub fn has_room_for_tombstones<'a>(&self, names: impl Iterator<Item = &'a str>) -> bool {
        let size = |name: &str| name.len() + TOMBSTONE_BYTES;
        let unconfirmed =
            self.versions.iter().filter(|(_, it)| it.is_deleted && it.counter > self.confirmed_counter());
        let kept: usize = unconfirmed.map(|(name, _)| size(name.text())).sum();
        !self.version().has(Rule::KeptTombstones)
            || kept == 0
            || kept + names.map(size).sum::<usize>() <= TOMBSTONES_BYTES_MAX
    }

    /// Executes an [`Item::confirmation`]. Returns whether `items` is one.
    pub(super) fn confirm(&mut self, items: &[Item]) -> bool {
        let [Item { name: ItemName::Setting(name), content, .. }] = items else { return false };
        let is_confirmation = **name == *Setting::CONFIRMED_ITEMS && self.version().has(Rule::ConfirmedItems);
        if is_confirmation && **content == self.versions.digest().to_le_bytes() {
            self.set_confirmed_counter(self.versions.latest());
        }
        is_confirmation
    }

    /// Stores new versions. They are not confirmed, even if they arrive late and so have low counters.
    pub(super) fn set_versions(&mut self, changes: Vec<(ItemName, Version)>) {
        self.versions.set(changes.clone());
        // An old tombstone may have been forgotten again at once.
        let stored = changes.into_iter().filter(|(name, _)| self.versions.get(name).is_some());
        let below = stored.map(|(_, version)| version.counter.saturating_sub(1)).min();
        if let Some(below) = below.filter(|below| *below < self.confirmed_counter()) {
            self.set_confirmed_counter(below);
        }
    }

    fn set_confirmed_counter(&mut self, counter: u64) {
        let mut settings = *self.databases().settings();
        settings.confirmed_items = Some(counter);
        self.change_settings(settings);
    }

    /// A store without keys, in which a change of users, functions or settings can be tried.
    #[must_use]
    pub fn copy_of_items(&self) -> Store {
        let mut copy = Store::with_version(self.version());
        copy.set_shard(self.shard().map(|shard| (**shard).clone()));
        copy.change_settings(*self.databases().settings());
        copy.replace_room(self.room());
        copy.users_mut().clone_from(self.users());
        copy.scripts_mut().clone_from(self.scripts());
        copy.versions = self.versions.clone();
        copy
    }
}
