//! The users and roles of the etcd API, as users of Redis.
//!
//! A role is a disabled user with the name `role:NAME`. Each user with this role has a copy of its
//! permissions as a selector, whose channel `role:NAME` names the role. The role `root` is a selector that
//! permits everything. So checks of permissions, snapshots and ACL files need not know about roles.
//!
//! The other permissions of a user appear as a role with the user's name, which only ACL SETUSER changes.
//!
//! # Known limitations
//!
//! * A permission is a key pattern, so its range must be a single key or a prefix.

use std::collections::BTreeSet;

use quorate_base::limits::PATTERN_BYTES_MAX;
use quorate_store::etcd::{KeyRange, RangeEnd};
use quorate_store::{
    Bytes, CommandRule, DEFAULT_USER, Database, KeyPattern, PasswordHash, Permissions, User, Users,
};
use serde::{Deserialize, Serialize};

use crate::arguments::USER_NAME_BYTES_MAX;

const ROLE_PREFIX: &str = "role:";

/// The name of the administrator, and of the role with all permissions.
pub const ROOT: &str = "root";

/// The error of etcd for a change that would lock out the administrator.
const LOCKOUT: &str = "invalid auth management";

const OWN_ROLE: &str = "this role stands for the rules of a user; change them with 'quorate cli acl setuser'";

/// The text of an error, without `etcdserver: `.
type Refusal = &'static str;

/// A change of the user or the role with a given name. The log contains it, so variants are added at the end.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is a call of etcd")]
pub enum AuthChange {
    Enable,
    Disable,
    AddUser(Option<PasswordHash>),
    DeleteUser,
    ChangePassword(PasswordHash),
    GrantRole(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    RevokeRole(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    AddRole,
    DeleteRole,
    GrantPermission { range: KeyRange, is_readable: bool, is_writable: bool },
    RevokePermission(KeyRange),
}

impl AuthChange {
    /// Makes the change. After an error, `users` may have a part of it.
    pub(super) fn apply(self, users: &mut Users, name: &str) -> Result<(), Refusal> {
        let is_last_administrator = name == ROOT && !users.default_user().is_enabled;
        match self {
            AuthChange::Enable => enable(users),
            AuthChange::Disable if !users.default_user().needs_no_password => Err(
                "the password of the user 'default' also protects the Redis port; remove it with 'quorate \
                 cli acl setuser default on nopass'",
            ),
            AuthChange::Disable => change_user(users, DEFAULT_USER, |user| user.is_enabled = true),
            AuthChange::AddUser(_) if name.is_empty() => Err("user name is empty"),
            AuthChange::AddUser(_) if name.starts_with(ROLE_PREFIX) => Err("this name is reserved for roles"),
            AuthChange::AddUser(_) if users.get(name).is_some() => Err("user name already exists"),
            AuthChange::AddUser(hash) => put(
                users,
                name,
                User { is_enabled: true, passwords: Vec::from_iter(hash), ..User::default() },
            ),
            AuthChange::DeleteUser if name == DEFAULT_USER => Err(LOCKOUT),
            AuthChange::DeleteUser | AuthChange::DeleteRole if is_last_administrator => Err(LOCKOUT),
            AuthChange::DeleteUser => {
                Roles(users).user(name)?;
                users.remove([name].into_iter());
                Ok(())
            }
            AuthChange::ChangePassword(_) if needs_certificate(Roles(users).user(name)?) => {
                Err("this user cannot log in with a password; allow that with 'quorate cli acl setuser'")
            }
            AuthChange::ChangePassword(hash) => change_user(users, name, |user| {
                (user.needs_no_password, user.passwords) = (false, vec![hash]);
            }),
            AuthChange::GrantRole(role) => grant_role(users, name, &role),
            AuthChange::RevokeRole(role) if is_last_administrator && *role == *ROOT => Err(LOCKOUT),
            AuthChange::RevokeRole(role) => revoke_role(users, name, &role),
            AuthChange::AddRole if name.is_empty() => Err("role name is empty"),
            AuthChange::AddRole if users.get(&stored_name(name)).is_some() || Roles(users).is_own(name) => {
                Err("role name already exists")
            }
            AuthChange::AddRole => set_role(users, name, Some(Vec::new())),
            AuthChange::DeleteRole => {
                Roles(users).stored_keys(name)?;
                set_role(users, name, None)
            }
            AuthChange::GrantPermission { range, is_readable, is_writable } => {
                let (mut keys, pattern) = (Roles(users).stored_keys(name)?.to_vec(), pattern(&range)?);
                keys.retain(|keys| keys.pattern != pattern);
                keys.push(KeyPattern { is_readable, is_writable, pattern });
                set_role(users, name, Some(keys))
            }
            AuthChange::RevokePermission(range) => {
                let (mut keys, pattern) = (Roles(users).stored_keys(name)?.to_vec(), pattern(&range));
                let position = keys.iter().position(|keys| Ok(&keys.pattern) == pattern.as_ref());
                keys.remove(position.ok_or("permission is not granted to the role")?);
                set_role(users, name, Some(keys))
            }
        }
    }
}

/// The users as etcd clients see them.
#[derive(Clone, Copy, Debug)]
pub struct Roles<'a>(pub &'a Users);

impl<'a> Roles<'a> {
    /// The names of the users. `default` is one of them only if it is enabled and restricted.
    pub fn user_names(self) -> impl Iterator<Item = &'a str> {
        let hides_default = self.0.is_open() || !self.0.default_user().is_enabled;
        let names = self.0.iter().map(|(name, _)| name).filter(move |name| self.user(name).is_ok());
        names.filter(move |name| *name != DEFAULT_USER || !hides_default)
    }

    /// The names of all roles.
    pub fn names(self) -> BTreeSet<&'a str> {
        let stored = self.0.iter().filter_map(|(name, user)| stored_role(name, user));
        stored.chain(self.user_names().filter(|name| self.is_own(name))).collect()
    }

    /// The roles of a user, if the user exists.
    pub fn of_user(self, name: &'a str) -> Option<BTreeSet<&'a str>> {
        let granted = self.user(name).ok()?.selectors.iter().filter_map(role_of);
        Some(granted.chain(self.is_own(name).then_some(name)).collect())
    }

    /// The permissions of a role, if the role exists.
    pub fn keys(self, role: &str) -> Option<Vec<&'a KeyPattern>> {
        let stored = self.stored_keys(role);
        let keys: Vec<_> = stored.into_iter().flatten().chain(self.own_keys(role)).collect();
        (stored.is_ok() || !keys.is_empty()).then_some(keys)
    }

    /// Whether the user with this name stands for a role, or was granted one.
    pub fn is_or_has_role(self, name: &str) -> bool {
        self.0.get(name).is_some_and(|user| {
            stored_role(name, user).is_some() || user.selectors.iter().any(|it| role_of(it).is_some())
        })
    }

    fn user(self, name: &str) -> Result<&'a User, Refusal> {
        self.0.get(name).filter(|user| stored_role(name, user).is_none()).ok_or("user name not found")
    }

    /// The permissions of a role that the etcd API can change.
    fn stored_keys(self, role: &str) -> Result<&'a [KeyPattern], Refusal> {
        match self.0.get(&stored_name(role)).filter(|user| !user.is_enabled) {
            Some(user) => Ok(&user.permissions.keys),
            None if self.is_own(role) => Err(OWN_ROLE),
            None => Err("role name not found"),
        }
    }

    /// The permissions that a user does not have from roles.
    fn own_keys(self, name: &str) -> impl Iterator<Item = &'a KeyPattern> + use<'a> {
        self.user(name).into_iter().flat_map(|user| {
            let selectors = user.selectors.iter().filter(|selector| role_of(selector).is_none());
            user.permissions.keys.iter().chain(selectors.flat_map(|selector| &selector.keys))
        })
    }

    /// Whether a role stands for such permissions of the user with the same name.
    fn is_own(self, role: &str) -> bool {
        self.own_keys(role).next().is_some()
    }
}

/// Whether a user was added with `--no-password`.
fn needs_certificate(user: &User) -> bool {
    user.passwords.is_empty() && !user.needs_no_password
}

/// The role that the user with this name stands for.
pub(crate) fn role_of_user<'a>(users: &Users, name: &'a str) -> Option<&'a str> {
    stored_role(name, users.get(name)?)
}

/// Updates the users of a role that ACL SETUSER or ACL DELUSER has changed. The role `root` is built in, so
/// its users do not depend on a stored role.
pub(crate) fn follow_role(users: &mut Users, role: &str) -> Result<(), Refusal> {
    if let Some(User { permissions: own, is_enabled: false, .. }) = users.get(&stored_name(role))
        && !own.keys.is_empty()
        && role != ROOT
        && own.commands != permissions(role, Vec::new()).commands
    {
        return Err("only the keys of a role can be changed; use resetkeys instead of reset");
    }
    let keys = Roles(users).stored_keys(role).ok().map(<[_]>::to_vec);
    if role == ROOT { Ok(()) } else { update_holders(users, role, keys.as_deref()) }
}

/// Locks out clients without a user, if `root` can take over.
fn enable(users: &mut Users) -> Result<(), Refusal> {
    if !users.needs_no_password() {
        return Ok(());
    }
    let root = users.get(ROOT).filter(|root| root.is_enabled).ok_or("root user does not exist")?;
    if !root.all_permissions().any(is_unrestricted) {
        return Err("root user does not have root role");
    }
    change_user(users, DEFAULT_USER, |user| user.is_enabled = false)
}

fn grant_role(users: &mut Users, name: &str, role: &str) -> Result<(), Refusal> {
    if Roles(users).user(name)?.selectors.iter().any(|it| role_of(it) == Some(role)) {
        return Ok(());
    }
    let selector = match role {
        ROOT => Users::default().default_user().permissions.clone(),
        _ => permissions(role, Roles(users).stored_keys(role)?.to_vec()),
    };
    change_user(users, name, |user| user.selectors.push(selector))
}

fn revoke_role(users: &mut Users, name: &str, role: &str) -> Result<(), Refusal> {
    if Roles(users).user(name)?.selectors.iter().any(|it| role_of(it) == Some(role)) {
        change_user(users, name, |user| user.selectors.retain(|it| role_of(it) != Some(role)))
    } else if name == role && Roles(users).is_own(role) {
        Err(OWN_ROLE)
    } else {
        Err("role is not granted to the user")
    }
}

/// Stores a role with these permissions, or deletes it, and updates its users.
fn set_role(users: &mut Users, role: &str, keys: Option<Vec<KeyPattern>>) -> Result<(), Refusal> {
    let (stored, selector) = (stored_name(role), keys.map(|keys| permissions(role, keys)));
    if let Some(permissions) = selector.clone() {
        put(users, &stored, User { permissions, ..User::default() })?;
        if role == ROOT {
            // Its users keep all permissions.
            return Ok(());
        }
    } else {
        users.remove([&*stored].into_iter());
    }
    update_holders(users, role, selector.as_ref().map(|it| &it.keys[..]))
}

/// Gives all copies of a role these keys, or removes the copies.
fn update_holders(users: &mut Users, role: &str, keys: Option<&[KeyPattern]>) -> Result<(), Refusal> {
    let is_copy = |selector: &Permissions| role_of(selector) == Some(role);
    let holders = users.iter().filter(|(_, user)| user.selectors.iter().any(is_copy));
    let holders: Vec<_> = holders.map(|(name, user)| (name.to_owned(), user.clone())).collect();
    for (name, mut user) in holders {
        match keys {
            Some(keys) => {
                user.selectors.iter_mut().filter(|it| is_copy(it)).for_each(|it| it.keys = keys.into());
            }
            None => user.selectors.retain(|it| !is_copy(it)),
        }
        put(users, &name, user)?;
    }
    Ok(())
}

fn change_user(users: &mut Users, name: &str, change: impl FnOnce(&mut User)) -> Result<(), Refusal> {
    let mut user = Roles(users).user(name)?.clone();
    change(&mut user);
    if users.get(name) == Some(&user) { Ok(()) } else { put(users, name, user) }
}

fn put(users: &mut Users, name: &str, user: User) -> Result<(), Refusal> {
    if users.get(name).is_none() && (name.len() > USER_NAME_BYTES_MAX || name.bytes().any(ends_word)) {
        return Err("the name is too long, or contains white space");
    }
    users.put(name, user).map_err(|_| "the users have too many permissions")
}

/// Whether a word of an ACL file cannot contain this byte.
fn ends_word(byte: u8) -> bool {
    byte == 0 || byte.is_ascii_whitespace()
}

fn stored_name(role: &str) -> String {
    format!("{ROLE_PREFIX}{role}")
}

/// The role that a user stands for.
fn stored_role<'a>(name: &'a str, user: &User) -> Option<&'a str> {
    name.strip_prefix(ROLE_PREFIX).filter(|_| !user.is_enabled)
}

/// The role of which a selector is a copy.
fn role_of(selector: &Permissions) -> Option<&str> {
    match &selector.channels[..] {
        _ if is_unrestricted(selector) => Some(ROOT),
        [channel] => std::str::from_utf8(channel).ok()?.strip_prefix(ROLE_PREFIX),
        _ => None,
    }
}

fn is_unrestricted(permissions: &Permissions) -> bool {
    permissions.allows_other_commands
        && permissions.commands.is_empty()
        && permissions.allows_all_keys()
        && permissions.allows_database(Database::ETCD)
}

/// The rules of a role with these keys.
fn permissions(role: &str, mut keys: Vec<KeyPattern>) -> Permissions {
    // In an ACL file, no pattern may follow the one for all keys.
    keys.sort_by_key(|keys| (*keys.pattern == *b"*", keys.pattern.clone()));
    Permissions {
        allows_other_commands: false,
        commands: ["get", "set", "del"].map(|name| CommandRule { allows: true, subject: name.into() }).into(),
        keys,
        channels: vec![stored_name(role).as_bytes().into()],
        forbidden_databases: (0..).map_while(Database::new).filter(|it| *it != Database::ETCD).collect(),
    }
}

/// The pattern that matches exactly the keys of a range.
fn pattern(KeyRange { start, end }: &KeyRange) -> Result<Bytes, Refusal> {
    let is_special = |byte: &u8| ends_word(*byte) || b"*?[\\".contains(byte);
    match end {
        RangeEnd::Unbounded if matches!(**start, [] | [0]) => Ok("*".into()),
        _ if start.is_empty() || start.len() >= PATTERN_BYTES_MAX || start.iter().any(is_special) => {
            Err("the key of a permission must have 1 to 1023 bytes, without white space or any of *?[\\")
        }
        RangeEnd::Single => Ok(start.clone()),
        RangeEnd::Before(end) if after_prefix(start).as_deref() == Some(&**end) => {
            Ok([start, &b"*"[..]].concat().into())
        }
        _ => Err("a permission must be for one key or for a prefix"),
    }
}

/// The first key after those with a prefix. `None` if there is no such key.
pub(super) fn after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}
