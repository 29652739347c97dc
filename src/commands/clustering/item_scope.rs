//! Which of the items that all shards have in common a request depends on, and may change.

use std::collections::BTreeSet;

use quorate_base::contain::contain;
use quorate_store::shards::ItemName;
use quorate_store::{MemoryLimit, Rule, Store, Value};

use super::shards::argument_of_unchanged;
use crate::batch::{Batch, Commands};
use crate::execute::execute;
use crate::invocation::Invocation;
use crate::properties::Items;
use crate::table::find_name;

/// Some users, libraries and settings.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct ItemScope {
    names: BTreeSet<ItemName>,
    /// The names of functions are unique among all libraries, so a new one depends on all others.
    has_all_libraries: bool,
}

impl ItemScope {
    /// The scope of these commands; `None` if they change no items.
    pub fn of<'a>(commands: impl IntoIterator<Item = Invocation<'a>>) -> Option<ItemScope> {
        let mut scope = ItemScope::default();
        for invocation in commands {
            scope.add(&invocation);
            invocation.transaction().into_iter().flatten().for_each(|inner| scope.add(&inner));
        }
        (scope != ItemScope::default()).then_some(scope)
    }

    fn add(&mut self, invocation: &Invocation<'_>) {
        let words = invocation.words.iter().map(|word| Box::<str>::from(String::from_utf8_lossy(word)));
        match invocation.command.properties.items {
            Some(Items::User) => self.names.extend(words.take(1).map(ItemName::User)),
            Some(Items::Users) => self.names.extend(words.map(ItemName::User)),
            Some(Items::Settings) => self.names.extend(words.step_by(2).map(ItemName::Setting)),
            Some(Items::Libraries) => self.names.extend(words.map(ItemName::Library)),
            Some(Items::AllLibraries) => self.has_all_libraries = true,
            None => {}
        }
    }

    /// Whether an item belongs to it.
    pub fn contains(&self, name: &ItemName) -> bool {
        self.has_all_libraries && matches!(name, ItemName::Library(_))
            || self.names.contains(name.user_of_receipt().as_ref().unwrap_or(name))
    }

    /// Whether it contains a user.
    pub fn has_users(&self) -> bool {
        self.names.iter().any(|name| matches!(name, ItemName::User(_)))
    }

    /// The same request with an empty scope: `_unchanged` replaces the changes of items. `None` unless they
    /// all succeed, and only set what all shards are known to have. `configured` counts as the memory limit
    /// if the cluster has none.
    pub fn without_changes(store: &Store, batch: &Batch, configured: Option<MemoryLimit>) -> Option<Batch> {
        if !store.version().has(Rule::ConfirmedItems) {
            return None;
        }
        let mut trial = Trial { store, copy: store.copy_of_items(), configured };
        // After a panic, the request takes the usual way, on which it is reported.
        contain(|| trial.replace(batch.commands(), batch.for_same_client())).ok().flatten()
    }
}

/// Executes changes in a copy of the items.
struct Trial<'a> {
    store: &'a Store,
    copy: Store,
    configured: Option<MemoryLimit>,
}

impl Trial<'_> {
    /// Appends the commands or their replacements to `batch`.
    fn replace(&mut self, commands: Commands<'_>, mut batch: Batch) -> Option<Batch> {
        for invocation in commands {
            batch.select(invocation.database);
            let (mark, command, words) = (invocation.mark(), invocation.command, &invocation.words);
            let pushed = if let Some(inner) = invocation.transaction() {
                let inner = self.replace(inner, Batch::default())?;
                batch.push_marked(mark, command, &[&[inner.as_bytes()], &words[1..]].concat())
            } else if command.properties.items.is_some() {
                let argument = argument_of_unchanged(&self.reply_without_change(&invocation)?)?;
                batch.push_marked(mark, find_name(b"_unchanged").expect("it is in the table"), &[&argument])
            } else {
                batch.push_marked(mark, command, words)
            };
            pushed.ok()?;
        }
        Some(batch)
    }

    fn reply_without_change(&mut self, invocation: &Invocation<'_>) -> Option<Value> {
        let reply = execute(&mut self.copy, invocation).ok()?;
        let (store, copy) = (self.store, &self.copy);
        let settings = |store: &Store| store.databases().settings().with_defaults(self.configured);
        let is_unchanged = settings(store) == settings(copy)
            && store.users().iter().eq(copy.users().iter())
            && store.scripts().libraries() == copy.scripts().libraries();
        // The reply of FUNCTION LOAD names its library, and says nothing about the others.
        let scope = ItemScope::of([invocation.clone()])?;
        let is_meant = |name: &ItemName| match (&reply, name) {
            (Value::Bytes(loaded), ItemName::Library(name)) => **loaded == *name.as_bytes(),
            _ => scope.contains(name),
        };
        let mut unconfirmed =
            store.versions().iter().filter(|(_, it)| it.counter > store.confirmed_counter());
        (is_unchanged && !unconfirmed.any(|(name, _)| is_meant(name))).then_some(reply)
    }
}
