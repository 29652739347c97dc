//! Records changes of users, functions and settings, and takes over those of other shards.

use quorate_base::codec;
use quorate_base::limits::{SHARED_ITEMS_PER_REQUEST, SHARED_REQUEST_BYTES};
use serde::{Deserialize, Serialize};

use super::items::{Item, ItemName, Version, Versions};
use super::state::Shard;
use crate::bytes::Bytes;
use crate::metadata::scripts::{Library, ScriptHash};
use crate::metadata::settings::{Setting, Settings};
use crate::metadata::users::{DEFAULT_USER, DatabaseSet, Permissions, User};
use crate::state_machine::Store;
use crate::value::Value;

/// Counters and [`User::created`] stay below this, so that they cannot overflow.
const COUNTER_LIMIT: u64 = 1 << 62;

const INVALID: &str = "it is invalid";

/// A step by which two shards get the same items.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Exchange {
    /// Returns a [`Summary`].
    Compare {
        /// That of the versions of the sender.
        digest: u64,
        /// Whether the sender needs [`Summary::scripts`].
        lists_scripts: bool,
    },
    /// Returns the first of these items, as [`Items`].
    Fetch(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<ItemName>),
    /// Stores the items that are newer. Returns a text if one of them cannot be stored.
    Put(Items),
    /// Ends [`Versions::is_joining`]. Only the own leader sends it.
    Complete,
}

/// Some items.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Items(#[serde(deserialize_with = "quorate_base::bounded::list")] pub Vec<Item>);

/// Which items a shard has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Summary {
    /// See [`Versions::is_joining`]. Such a shard fetches the items itself.
    pub is_joining: bool,
    /// `None` if it is joining, or has the same versions as the sender.
    pub versions: Option<Versions>,
    /// Its loaded scripts, ascending; empty unless the sender needs them.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub scripts: Vec<ScriptHash>,
}

/// A user with the fields that its own encoding lacks.
#[derive(Serialize, Deserialize)]
struct WholeUser {
    user: User,
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    selectors: Vec<Permissions>,
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    forbidden_databases: Vec<DatabaseSet>,
}

fn encode_user(user: &User) -> Bytes {
    let forbidden_databases = user.all_permissions().map(|it| it.forbidden_databases).collect();
    let (user, selectors) = (user.clone(), user.selectors.clone());
    codec::encode(&WholeUser { user, selectors, forbidden_databases }).into()
}

fn decode_user(bytes: &[u8]) -> Option<User> {
    let WholeUser { mut user, selectors, forbidden_databases } = codec::decode(bytes).ok()?;
    user.selectors = selectors;
    let permissions = std::iter::once(&mut user.permissions).chain(&mut user.selectors);
    permissions.zip(forbidden_databases).for_each(|(it, set)| it.forbidden_databases = set);
    (user.created < COUNTER_LIMIT).then_some(user)
}

impl Item {
    /// Its name without the kind, and its content; `None` in a tombstone.
    fn open<T>(&self, decode: fn(&[u8]) -> Option<T>) -> Result<(&str, Option<T>), String> {
        let content = (!self.version.is_deleted).then(|| decode(&self.content).ok_or(INVALID));
        Ok((self.name.text(), content.transpose()?))
    }
}

/// Changes by the clients of this shard.
impl Store {
    /// The versions of the items that all shards have in common.
    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Gives new versions to items that a command has set or deleted. Does nothing without shards, and in a
    /// shard that is joining: the items of the set will replace its own.
    pub fn share(&mut self, names: impl IntoIterator<Item = ItemName>) {
        let Some(shard) = self.shard().map(|shard| shard.id).filter(|_| !self.versions.is_joining) else {
            return;
        };
        let counter = self.wall_time().max(self.versions.latest() + 1);
        let changes = names.into_iter().filter_map(|name| {
            let is_deleted = match &name {
                ItemName::User(name) => self.users().get(name).is_none(),
                ItemName::Library(name) => !self.scripts().libraries().contains_key(name),
                ItemName::Setting(_) | ItemName::Script(_) => false,
            };
            let has_existed = !is_deleted || self.versions.get(&name).is_some();
            has_existed.then_some((name, Version { counter, shard, is_deleted }))
        });
        let changes = changes.collect();
        self.set_versions(changes);
    }

    /// Stores an [`ItemName::receipt`] for the change that was just shared.
    pub fn share_receipt(&mut self, receipt: ItemName) {
        let Some(shard) = self.shard().map(|shard| shard.id) else { return };
        let version = Version { counter: self.versions.latest(), shard, is_deleted: true };
        // Without the receipt, a repetition can only fail, or add a selector twice.
        if self.has_room_for_tombstones([receipt.text()].into_iter()) {
            self.set_versions(vec![(receipt, version)]);
        }
    }

    /// Raises [`User::created`] of a new user to the present time. In other shards, it is then above the
    /// revision of the users until it has arrived, as if it had been created there.
    pub fn date_new_user(&mut self, name: &str) {
        let Some(mut user) = self.users().get(name).cloned() else { return };
        user.created = user.created.max(self.wall_time());
        self.users_mut().replace(vec![(name, Some(user))]).expect("its size is the same");
    }

    fn wall_time(&self) -> u64 {
        self.wall_offset().wall(self.clock()).0.min(COUNTER_LIMIT / 2)
    }

    /// Makes all items of this cluster those of its new set.
    pub(super) fn share_all(&mut self) {
        let settings = self.databases().settings().encode();
        let settings = settings.lines().filter_map(|line| line.split_once(' '));
        let own =
            [Setting::DECLARATIONS, Setting::REPLACED, Setting::CONFIRMED_ITEMS, Setting::SHORT_MEMBER_IDS];
        let settings = settings.filter(|(name, _)| !own.contains(name));
        let settings = settings.map(|(name, _)| ItemName::Setting(name.into()));
        let users = self.users().iter().map(|(name, _)| ItemName::User(name.into()));
        let libraries = self.scripts().libraries().keys().cloned().map(ItemName::Library);
        let names: Vec<ItemName> = settings.chain(users).chain(libraries).collect();
        self.share(names);
    }
}

/// The exchange with other shards.
impl Store {
    /// The items for one request. It takes as many names as it needs, and skips unknown ones.
    pub fn items(&self, names: impl Iterator<Item = ItemName>) -> Items {
        let (mut items, mut bytes) = (Vec::new(), 0);
        for item in names.filter_map(|name| self.item(name)) {
            bytes += item.content.len() + item.name.text().len();
            items.push(item);
            if bytes >= SHARED_REQUEST_BYTES || items.len() >= SHARED_ITEMS_PER_REQUEST {
                break;
            }
        }
        Items(items)
    }

    fn item(&self, name: ItemName) -> Option<Item> {
        let version = match name {
            ItemName::Script(_) => Version { counter: 0, shard: self.shard()?.id, is_deleted: false },
            _ => self.versions.get(&name)?,
        };
        let content = match &name {
            _ if version.is_deleted => Bytes::default(),
            ItemName::Setting(name) => {
                let settings = self.databases().settings().encode();
                settings.lines().find_map(|line| line.strip_prefix(&**name)?.strip_prefix(' '))?.into()
            }
            ItemName::User(name) => encode_user(self.users().get(name)?),
            ItemName::Library(name) => codec::encode(self.scripts().libraries().get(name)?).into(),
            ItemName::Script(hash) => self.scripts().get(hash)?.clone(),
        };
        Some(Item { name, version, content })
    }

    pub(super) fn exchange(&mut self, exchange: Exchange) -> Value {
        match exchange {
            Exchange::Compare { digest, lists_scripts } => {
                let is_joining = self.versions.is_joining;
                let versions =
                    (!is_joining && self.versions.digest() != digest).then(|| self.versions.clone());
                let scripts = if lists_scripts { self.scripts().shared().collect() } else { Vec::new() };
                Value::Bytes(codec::encode(&Summary { is_joining, versions, scripts }).into())
            }
            Exchange::Fetch(names) => Value::Bytes(codec::encode(&self.items(names.into_iter())).into()),
            Exchange::Put(Items(items)) => {
                if self.confirm(&items) {
                    return Value::Okay;
                }
                self.drop_own_items();
                self.put_items(&items).map_or(Value::Okay, |text| Value::Text(Shard::shorten(&text)))
            }
            Exchange::Complete => {
                self.versions.is_joining = false;
                Value::Okay
            }
        }
    }

    /// Removes what a cluster had before it joined, when the first items of the set arrive. The user
    /// `default` stays until it is replaced, so that a shard with a password is never open.
    fn drop_own_items(&mut self) {
        if !self.versions.is_joining || self.versions.iter().next().is_some() {
            return;
        }
        self.scripts_mut().clear_functions();
        self.change_settings(Settings::default());
        let users = std::sync::Arc::clone(self.users());
        self.users_mut().remove(users.iter().map(|(name, _)| name).filter(|name| *name != DEFAULT_USER));
    }

    /// Returns why an item was not stored. It then keeps its old version.
    fn put_items(&mut self, items: &[Item]) -> Option<String> {
        let is_new =
            |it: &&Item| it.version.counter < COUNTER_LIMIT && self.versions.lacks(&it.name, it.version);
        let mut items: Vec<&Item> = items.iter().take(SHARED_ITEMS_PER_REQUEST).filter(is_new).collect();
        items.sort_by_key(|item| (&item.name, std::cmp::Reverse(item.version)));
        items.dedup_by_key(|item| &item.name);
        let (mut stored, mut refusal) = (Vec::new(), None);
        let is_same_kind = |one: &&Item, other: &&Item| {
            use ItemName::{Library, User};
            matches!((&one.name, &other.name), (User(_), User(_)) | (Library(_), Library(_)))
        };
        for group in items.chunk_by(is_same_kind) {
            // Some changes are only possible together, such as two libraries that swap their functions.
            if self.put_together(group).is_ok() {
                stored.extend(group);
                continue;
            }
            for item in group {
                match self.put_together(&[item]) {
                    Ok(()) => stored.push(item),
                    Err(cause) => refusal = Some(format!("cannot store {}: {cause}", item.name)),
                }
            }
        }
        let versioned = stored.into_iter().filter(|item| !matches!(item.name, ItemName::Script(_)));
        self.set_versions(versioned.map(|item| (item.name.clone(), item.version)).collect());
        refusal
    }

    /// Stores users, or libraries, or one other item. After an error, nothing has changed.
    fn put_together(&mut self, items: &[&Item]) -> Result<(), String> {
        match &items[0].name {
            ItemName::Setting(name) => {
                let mut settings = *self.databases().settings();
                settings.set_in(self.version(), name, &String::from_utf8_lossy(&items[0].content))?;
                self.change_settings(settings);
            }
            ItemName::User(_) => {
                let users = items.iter().map(|item| item.open(decode_user)).collect::<Result<_, _>>()?;
                self.users_mut().replace(users).map_err(|_| "all users together would be too large")?;
            }
            ItemName::Library(_) => {
                let libraries = items.iter().map(|item| item.open(|bytes| codec::decode(bytes).ok()));
                let libraries: Vec<(&str, Option<Library>)> = libraries.collect::<Result<_, _>>()?;
                let old = |name: &str| self.scripts().libraries().get(name).cloned();
                let before = libraries.iter().map(|(name, _)| (*name, old(name))).collect();
                if let Err(cause) = self.put_libraries(libraries) {
                    return self.put_libraries(before).and(Err(cause));
                }
            }
            ItemName::Script(hash) => crate::metadata::scripts::keep(self, *hash, &items[0].content, true),
        }
        Ok(())
    }

    /// After an error, some of the libraries are missing.
    fn put_libraries(&mut self, libraries: Vec<(&str, Option<Library>)>) -> Result<(), String> {
        let scripts = self.scripts_mut();
        libraries.iter().for_each(|(name, _)| scripts.set_library(name, None).expect("it gets smaller"));
        for (name, library) in libraries {
            let mut functions = library.iter().flat_map(|library| &library.functions);
            if let Some(other) = functions.find_map(|function| scripts.library_of(&function.name)) {
                return Err(format!("the library '{other}' has a function with the same name"));
            }
            scripts.set_library(name, library).map_err(|_| "all functions together would be too large")?;
        }
        Ok(())
    }
}
