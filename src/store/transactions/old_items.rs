//! The users, scripts, functions and settings before a transaction that changes them.

use std::sync::Arc;

use crate::metadata::scripts::Scripts;
use crate::shards::Versions;
use crate::{Settings, Store, Users};

/// What [`Store::attempt`] does not undo, because copying it would slow down every script.
#[derive(Debug)]
pub struct OldItems {
    users: Arc<Users>,
    scripts: Scripts,
    settings: Settings,
    versions: Versions,
}

impl OldItems {
    /// Copies the items of a store.
    pub fn of(store: &Store) -> OldItems {
        OldItems {
            users: Arc::clone(store.users()),
            scripts: store.scripts().clone(),
            settings: *store.databases().settings(),
            versions: store.versions.clone(),
        }
    }

    /// Undoes all changes of the items since they were copied.
    pub fn restore(self, store: &mut Store) {
        *store.users_mut() = Arc::unwrap_or_clone(self.users);
        *store.scripts_mut() = self.scripts;
        store.change_settings(self.settings);
        store.versions = self.versions;
    }
}
