//! Which of the items that all shards have in common a request depends on, and may change.

use std::collections::BTreeSet;

use quorate_store::shards::ItemName;

use super::invocation::Invocation;
use super::properties::Items;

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
}
