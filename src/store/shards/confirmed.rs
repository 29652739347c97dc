//! Which items all shards are known to have.
//!
//! A shard stores one counter. An item is **confirmed** if the counter of its version is not higher. A
//! command that leaves confirmed items as they are needs no other shard. One that repeats an unconfirmed
//! change does: its reply says that all shards have the change.

use super::directory::ShardId;
use super::items::{Item, ItemName, Version};
use crate::Rule;
use crate::settings::Setting;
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
        let below = changes.iter().map(|(_, version)| version.counter.saturating_sub(1)).min();
        if let Some(below) = below.filter(|below| *below < self.confirmed_counter()) {
            self.set_confirmed_counter(below);
        }
        self.versions.set(changes);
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
