//! The users: their passwords, and the rules for what each of them may do.
//!
//! This module only stores the rules. The commands that change and evaluate them are in
//! [`commands`](quorate_commands).
//!
//! Clients that have not authenticated run as the user `default`. Until that user is restricted, it has all
//! permissions, and no checks are made: see [`Users::is_open`].

use std::collections::BTreeMap;
use std::fmt;
use std::sync::OnceLock;

use quorate_base::codec::{
    DecodeError, {self},
};
use quorate_base::limits::USERS_BYTES_MAX;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::bytes::Bytes;
use crate::types::Database;

/// The user of clients that have not authenticated. It cannot be deleted.
pub const DEFAULT_USER: &str = "default";

/// All users.
#[derive(Clone, Debug)]
pub struct Users {
    users: BTreeMap<Box<str>, User>,
    /// The number of changes so far.
    revision: u64,
    /// Whether clients that have not authenticated may do everything.
    is_open: bool,
    /// A hash of everything above; 0 before the first change. It is calculated when it is needed, so that the
    /// time of a change does not depend on the number of users.
    digest: OnceLock<u64>,
    size: EncodedSize,
}

impl PartialEq for Users {
    fn eq(&self, other: &Users) -> bool {
        (self.revision, &self.users) == (other.revision, &other.users)
    }
}

impl Eq for Users {}

/// What the length of [`Users::encode`] follows from.
#[derive(Clone, Copy, Default, Debug)]
struct EncodedSize {
    /// The bytes for the users with their names.
    users: usize,
    /// The bytes for the selectors with the names of their users.
    selectors: usize,
    /// The number of all [`Permissions`].
    permissions: usize,
    /// The number of those that forbid a database.
    restricted: usize,
}

impl EncodedSize {
    /// The size after the part of one user was added or subtracted with `combine`.
    fn with(self, combine: fn(usize, usize) -> usize, name: &str, user: &User) -> EncodedSize {
        let selectors =
            if user.selectors.is_empty() { 0 } else { codec::encode(&(name, &user.selectors)).len() };
        let restricted = user.all_permissions().filter(|it| it.forbidden_databases != DatabaseSet::default());
        EncodedSize {
            users: combine(self.users, codec::encode(&(name, user)).len()),
            selectors: combine(self.selectors, selectors),
            permissions: combine(self.permissions, user.all_permissions().count()),
            restricted: combine(self.restricted, restricted.count()),
        }
    }

    fn bytes(self) -> usize {
        // The revision and the length of each list.
        const NUMBER: usize = size_of::<u64>();
        let selectors = if self.selectors + self.restricted > 0 { NUMBER + self.selectors } else { 0 };
        let databases =
            if self.restricted > 0 { NUMBER + self.permissions * size_of::<DatabaseSet>() } else { 0 };
        2 * NUMBER + self.users + selectors + databases
    }
}

/// Identifies a user on whose behalf a command runs. A user that was deleted and created again is a different
/// user.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UserId<'a> {
    /// The name.
    pub name: &'a str,
    /// Distinguishes users with the same name; see [`User::created`].
    pub created: u64,
}

/// A user. The default has no permissions.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct User {
    /// The revision of [`Users`] when the user was created. It is equal on all shards.
    pub created: u64,
    /// Whether clients can use this user (`on` in ACL SETUSER).
    pub is_enabled: bool,
    /// Whether it can authenticate with any password.
    pub needs_no_password: bool,
    /// The hashes of its passwords.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub passwords: Vec<PasswordHash>,
    /// What the user may do.
    pub permissions: Permissions,
    /// The selectors: the user may also execute every command that one of them permits. They need cluster
    /// version 5, so the encoding of [`Users`] contains them only if there are any.
    #[serde(skip)]
    pub selectors: Vec<Permissions>,
}

/// Rules for commands, keys and channels. The default permits nothing.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Permissions {
    /// Whether it may use commands that no rule mentions.
    pub allows_other_commands: bool,
    /// The rules for commands. The last one that applies to a command decides.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub commands: Vec<CommandRule>,
    /// The keys that it may access.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub keys: Vec<KeyPattern>,
    /// The channels that it may use.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub channels: Vec<Bytes>,
    /// The databases that it may not use. They need cluster version 6, so the encoding of [`Users`] contains
    /// them only if there are any.
    #[serde(skip)]
    pub forbidden_databases: DatabaseSet,
}

/// Some of the databases. The default is none.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DatabaseSet(u16);

const _: () = assert!(Database::COUNT == u16::BITS as usize, "each database has a bit");

impl FromIterator<Database> for DatabaseSet {
    fn from_iter<T: IntoIterator<Item = Database>>(databases: T) -> DatabaseSet {
        DatabaseSet(databases.into_iter().fold(0, |bits, database| bits | 1 << database.number()))
    }
}

/// Allows or forbids commands.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CommandRule {
    /// Whether it allows them.
    pub allows: bool,
    /// A command, which includes its subcommands; a subcommand; or a category, such as `@read`.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub subject: Box<str>,
}

/// Keys that a user may access.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyPattern {
    /// Whether it may read their values.
    pub is_readable: bool,
    /// Whether it may change them.
    pub is_writable: bool,
    /// A glob pattern.
    pub pattern: Bytes,
}

/// The SHA-256 hash of a password.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PasswordHash(pub [u8; 32]);

impl PasswordHash {
    /// Compares in constant time, so that the time says nothing about the hash.
    pub fn is(&self, other: &PasswordHash) -> bool {
        let pairs = self.0.iter().zip(&other.0);
        std::hint::black_box(pairs.fold(0, |different, (one, other)| different | (one ^ other))) == 0
    }
}

/// Hides the hash, because a weak password can be guessed from its hash.
impl fmt::Debug for PasswordHash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("PasswordHash")
    }
}

impl User {
    /// The initial state of the user `default`.
    fn unrestricted() -> User {
        let permissions = Permissions {
            allows_other_commands: true,
            keys: vec![KeyPattern { is_readable: true, is_writable: true, pattern: "*".into() }],
            channels: vec!["*".into()],
            ..Permissions::default()
        };
        User { is_enabled: true, needs_no_password: true, permissions, ..User::default() }
    }

    /// The permissions of the user, followed by those of its selectors. Each command needs all its
    /// permissions from one of them.
    pub fn all_permissions(&self) -> impl Iterator<Item = &Permissions> {
        std::iter::once(&self.permissions).chain(&self.selectors)
    }
}

impl Permissions {
    /// Whether they include a database.
    pub fn allows_database(&self, database: Database) -> bool {
        self.forbidden_databases.0 & 1 << database.number() == 0
    }

    /// Whether they include all keys.
    pub fn allows_all_keys(&self) -> bool {
        let all = |keys: &KeyPattern| keys.is_readable && keys.is_writable && *keys.pattern == *b"*";
        self.keys.iter().any(all)
    }
}

/// The change would exceed [`USERS_BYTES_MAX`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooManyUsers;

impl Users {
    /// Whether clients that have not authenticated may do everything. Their commands need no further check.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Whether clients can use the user `default` without a password.
    pub fn needs_no_password(&self) -> bool {
        if self.is_open {
            return true;
        }

        let user = self.default_user();
        user.is_enabled && user.needs_no_password
    }

    /// The number of changes so far.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The user with this name.
    pub fn get(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// The user `default`. If it needs no password, clients that have not authenticated run as this user.
    pub fn default_user(&self) -> &User {
        &self.users[DEFAULT_USER]
    }

    /// All users by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &User)> {
        self.users.iter().map(|(name, user)| (&**name, user))
    }

    /// Creates or replaces a user. An existing user keeps its [`User::created`].
    ///
    /// # Errors
    ///
    /// If all users together would be too large. Then nothing changes.
    pub fn put(&mut self, name: &str, mut user: User) -> Result<(), TooManyUsers> {
        let (revision, known) = (self.revision + 1, self.get(name));
        user.created = known.map_or(revision, |known| known.created);
        let others = known.map_or(self.size, |known| self.size.with(usize::strict_sub, name, known));
        let size = others.with(usize::strict_add, name, &user);
        if size.bytes() > USERS_BYTES_MAX {
            return Err(TooManyUsers);
        }
        self.users.insert(name.into(), user);
        self.is_open = self.default_user() == &User::unrestricted();
        (self.revision, self.size, self.digest) = (revision, size, OnceLock::new());
        Ok(())
    }

    /// Sets or deletes users as another shard has them, each with its [`User::created`]. After an error,
    /// nothing has changed.
    pub(crate) fn replace(&mut self, changes: Vec<(&str, Option<User>)>) -> Result<(), TooManyUsers> {
        let (mut users, mut revision) = (self.users.clone(), self.revision + 1);
        for (name, user) in changes {
            revision = revision.max(user.as_ref().map_or(0, |user| user.created));
            match user {
                Some(user) => users.insert(name.into(), user),
                None => users.remove(name),
            };
        }
        *self = Users::of(users, revision).ok_or(TooManyUsers)?;
        Ok(())
    }

    /// Deletes users. Returns how many of them existed. Each of these counts as a change.
    ///
    /// # Panics
    ///
    /// If one of them is the default user.
    pub fn remove<'a>(&mut self, names: impl Iterator<Item = &'a str>) -> usize {
        let mut count = 0;
        for name in names {
            assert!(name != DEFAULT_USER, "the default user remains");
            let Some(user) = self.users.remove(name) else { continue };
            (self.size, self.digest) = (self.size.with(usize::strict_sub, name, &user), OnceLock::new());
            self.revision += 1;
            count += 1;
        }
        count
    }

    /// A hash of all users that is equal on all nodes; 0 before the first change.
    pub(crate) fn digest(&self) -> u64 {
        *self.digest.get_or_init(|| xxh3_64(&self.encode()))
    }

    /// Creates the set of all users. `None` if they are too large together, or the default user is missing.
    fn of(users: BTreeMap<Box<str>, User>, revision: u64) -> Option<Users> {
        let is_open = users.get(DEFAULT_USER)? == &User::unrestricted();
        let add = |size: EncodedSize, (name, user): (&str, _)| size.with(usize::strict_add, name, user);
        let size = users.iter().map(|(name, user)| (&**name, user)).fold(EncodedSize::default(), add);
        (size.bytes() <= USERS_BYTES_MAX).then(|| Users {
            users,
            revision,
            is_open,
            digest: OnceLock::new(),
            size,
        })
    }

    /// The encoding in snapshots.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = codec::encode(&(self.revision, self.users.iter().collect::<Vec<_>>()));
        let selectors = self.users.iter().map(|(name, user)| (name, &user.selectors));
        let selectors: Vec<_> = selectors.filter(|(_, selectors)| !selectors.is_empty()).collect();
        let permissions = self.users.values().flat_map(User::all_permissions);
        let databases: Vec<DatabaseSet> = permissions.map(|it| it.forbidden_databases).collect();
        let has_databases = databases.iter().any(|set| *set != DatabaseSet::default());
        if !selectors.is_empty() || has_databases {
            codec::encode_into(&selectors, &mut bytes);
        }
        if has_databases {
            codec::encode_into(&databases, &mut bytes);
        }
        bytes
    }

    /// Decodes users from a snapshot.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Users, DecodeError> {
        let decoded = codec::decode(bytes).map(|users| EncodedUsersV5 { users, selectors: Vec::new() });
        let decoded = decoded.or_else(|_| codec::decode(bytes));
        let decoded = decoded.map(|users| EncodedUsersV6 { users, databases: Vec::new() });
        let EncodedUsersV6 { users, databases } = decoded.or_else(|_| codec::decode(bytes))?;
        let EncodedUsersV5 { users: EncodedUsers { revision, users }, selectors } = users;
        let count = users.len();
        let users = users.into_iter().map(|NamedUser { name, user }| (name, user));
        let mut users: BTreeMap<Box<str>, User> = users.into_iter().collect();
        let has_duplicate = users.len() < count;
        if has_duplicate || revision == 0 {
            return Err(DecodeError);
        }
        for UserSelectors { name, selectors } in selectors {
            users.get_mut(&name).ok_or(DecodeError)?.selectors = selectors;
        }
        let permissions = users
            .values_mut()
            .flat_map(|user| std::iter::once(&mut user.permissions).chain(&mut user.selectors));
        permissions.zip(databases).for_each(|(permissions, set)| permissions.forbidden_databases = set);
        let users = Users::of(users, revision).ok_or(DecodeError)?;
        // Reject an encoding that `encode` would not produce, for example with two lists for one user.
        if users.encode() == bytes { Ok(users) } else { Err(DecodeError) }
    }
}

/// The users in a snapshot.
#[derive(Deserialize)]
struct EncodedUsers {
    revision: u64,
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    users: Vec<NamedUser>,
}

/// The users in a snapshot, if there are selectors.
#[derive(Deserialize)]
struct EncodedUsersV5 {
    users: EncodedUsers,
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    selectors: Vec<UserSelectors>,
}

/// The users in a snapshot, if one of them may not use all databases.
#[derive(Deserialize)]
struct EncodedUsersV6 {
    users: EncodedUsersV5,
    /// The forbidden databases of each user and of each of its selectors, in the order of the users.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    databases: Vec<DatabaseSet>,
}

/// The selectors of the user with this name.
#[derive(Deserialize)]
struct UserSelectors {
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    name: Box<str>,
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    selectors: Vec<Permissions>,
}

/// A user with its name.
#[derive(Deserialize)]
struct NamedUser {
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    name: Box<str>,
    user: User,
}

/// Only the default user, without any restriction.
impl Default for Users {
    fn default() -> Users {
        let users = [(DEFAULT_USER.into(), User::unrestricted())].into();
        Users { digest: 0.into(), ..Users::of(users, 0).expect("one user is small") }
    }
}

impl User {
    /// Whether the user can authenticate with this password.
    pub fn accepts(&self, hash: &PasswordHash) -> bool {
        // Compare all hashes, so that the time does not depend on which one is equal.
        let found = self.passwords.iter().fold(false, |found, known| found | known.is(hash));
        self.needs_no_password || found
    }

    /// Whether the user is enabled and needs a password, in the words of ACL SETUSER.
    pub fn flags(&self) -> Vec<&'static str> {
        let password = self.needs_no_password.then_some("nopass");
        std::iter::once(if self.is_enabled { "on" } else { "off" }).chain(password).collect()
    }
}

impl crate::types::ClientId {
    /// The id under which the tokens of a user are stored, so that no user gets the reply to another one.
    pub fn of_user(user: Option<UserId<'_>>) -> Self {
        // Clients that have not authenticated are the user `default`, too.
        let user = user.filter(|user| user.name != DEFAULT_USER);
        Self(user.map_or(0, |user| xxhash_rust::xxh3::xxh3_64_with_seed(user.name.as_bytes(), user.created)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_keeps_the_databases_of_users_and_selectors() {
        let forbidding = |number| Permissions {
            forbidden_databases: Database::new(number).into_iter().collect(),
            ..Permissions::default()
        };
        let mut users = Users::default();
        for (name, selectors) in [("z", vec![]), ("a", vec![Permissions::default(), forbidding(15)])] {
            users
                .put(name, User { permissions: forbidding(2), selectors, ..User::default() })
                .expect("small");
            assert_eq!(Users::decode(&users.encode()).as_ref(), Ok(&users));
        }
    }

    #[test]
    fn a_user_that_is_created_again_is_another_one() {
        let mut users = Users::default();
        users.put("a", User::default()).expect("small");
        let first = users.get("a").expect("it was created").created;
        users.put("a", User { is_enabled: true, ..User::default() }).expect("small");
        assert_eq!(users.get("a").expect("it was changed").created, first);
        assert_eq!(users.remove(["a", "a"].into_iter()), 1);
        users.put("a", User::default()).expect("small");
        assert_ne!(users.get("a").expect("it was created").created, first);
    }

    /// If each deletion copied all users, this test would take about a minute.
    #[test]
    fn many_users_are_deleted_at_once() {
        let names: Vec<String> = (0..15_000).map(|number| format!("user-{number}")).collect();
        let mut all = Users::default().users;
        all.extend(names.iter().map(|name| (name.as_str().into(), User::default())));
        let mut users = Users::of(all, 1).expect("small");
        assert_eq!(users.remove(names.iter().map(String::as_str)), 15_000);
        assert_eq!(Some(users), Users::of(Users::default().users, 15_001));
    }

    #[test]
    fn users_are_encoded_and_decoded() {
        let mut users = Users::default();
        assert!(users.is_open() && users.needs_no_password());
        let rule = CommandRule { allows: true, subject: "get".into() };
        let passwords = vec![PasswordHash([7; 32])];
        let mut user = User { passwords, ..User::unrestricted() };
        user.permissions.commands.push(rule);
        users.put("a", user.clone()).expect("small");
        assert!(users.is_open(), "the default user is as before");
        assert_eq!(Users::decode(&users.encode()), Ok(users.clone()));
        user.selectors = vec![Permissions::default(), user.permissions.clone()];
        users.put("b", user).expect("small");
        assert_eq!(Users::decode(&users.encode()), Ok(users.clone()));
        users.put(DEFAULT_USER, User::default()).expect("small");
        assert!(!users.is_open() && !users.needs_no_password());
        assert_eq!(Users::decode(&users.encode()), Ok(users.clone()));
        let mut bytes = users.encode();
        bytes[0] ^= 1;
        assert_ne!(Users::decode(&bytes), Ok(users));
        assert!(Users::decode(&bytes[1..]).is_err());
    }

    /// All nodes of a cluster compare the digest, also during an upgrade.
    #[test]
    fn the_encoding_does_not_change() {
        let mut users = Users::default();
        let rule = CommandRule { allows: true, subject: "get".into() };
        let passwords = vec![PasswordHash([7; 32])];
        let mut user = User { passwords, ..User::unrestricted() };
        user.permissions.commands.push(rule);
        users.put("a", user).expect("small");
        assert_eq!(users.digest(), 4_749_664_809_552_288_944);
    }

    #[test]
    fn all_users_together_have_a_limit() {
        let mut users = Users::default();
        let channels = vec![vec![b'x'; USERS_BYTES_MAX / 2].into()];
        let permissions = Permissions { channels, ..Permissions::default() };
        let large = User { permissions, ..User::default() };
        assert_eq!(users.put("a", large.clone()), Ok(()));
        let before = users.clone();
        assert_eq!(users.put("b", large), Err(TooManyUsers));
        assert_eq!(users, before);
    }

    /// Nodes of all releases must refuse the same change.
    #[test]
    fn the_counted_size_is_that_of_the_encoding() {
        let restricted = Permissions {
            forbidden_databases: Database::new(3).into_iter().collect(),
            ..Permissions::default()
        };
        let variants = [
            Some(User::unrestricted()),
            Some(User { selectors: vec![User::unrestricted().permissions; 2], ..User::default() }),
            Some(User { permissions: restricted.clone(), ..User::default() }),
            Some(User { selectors: vec![restricted], ..User::default() }),
            None,
        ];
        let mut users = Users::default();
        for (first, second) in variants.iter().flat_map(|first| variants.iter().map(move |it| (first, it))) {
            for (name, user) in [("a", first), ("another", second)] {
                match user {
                    Some(user) => users.put(name, user.clone()).expect("small"),
                    None => assert!(users.remove([name].into_iter()) <= 1),
                }
                assert_eq!(
                    (users.size.bytes(), users.digest()),
                    (users.encode().len(), xxh3_64(&users.encode()))
                );
            }
        }
    }

    #[test]
    fn a_change_does_not_visit_the_other_users() {
        let mut users = Users::default();
        users.put("a", User::unrestricted()).expect("small");
        let address = |users: &Users| users.default_user().permissions.keys.as_ptr();
        let before = address(&users);
        users.put("b", User::default()).expect("small");
        assert_eq!((address(&users), users.digest.get()), (before, None));
    }

    #[test]
    fn each_password_of_a_user_is_accepted_and_no_similar_one() {
        let user = User { passwords: vec![PasswordHash([1; 32]), PasswordHash([2; 32])], ..User::default() };
        assert!(user.passwords.iter().all(|hash| user.accepts(hash)));

        for at in 0..32 {
            let mut similar = user.passwords[0];
            similar.0[at] = 2;
            assert!(!user.accepts(&similar), "byte {at}");
        }
    }

    #[test]
    fn a_user_of_another_shard_keeps_its_identity_and_later_ones_get_new_ones() {
        let mut users = Users::default();
        users.put("a", User::default()).expect("small");

        let copied = User { created: 9, ..User::default() };
        users.replace(vec![("b", Some(copied)), ("a", None)]).expect("small");
        users.put("c", User::default()).expect("small");

        let created: Vec<_> = users.iter().map(|(name, user)| (name, user.created)).collect();
        assert_eq!(created, [("b", 9), ("c", 10), (DEFAULT_USER, 0)]);
    }
}
