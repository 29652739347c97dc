//! Permissions for ranges of keys.

use quorate_base::work;
use quorate_store::etcd::{EtcdKeys, KeyRange, LeaseId, RangeEnd};
use quorate_store::{Database, Rule, Store, User};

use super::requests::{Accesses, EtcdRequest};
use super::roles::after_prefix;
use crate::acl::Access;
use crate::acl::permissions::{Denial, Needs, allows_command, allows_key, any_permits, find_user};
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::spec::Command;
use crate::table::find_name;

/// Checks that the user of a command may access the keys of its request.
pub(super) fn check(
    store: &Store,
    invocation: &Invocation<'_>,
    request: &EtcdRequest,
) -> Result<(), CommandError> {
    if invocation.user.is_none() && store.users().is_open() {
        return Ok(());
    }
    let user = find_user(store.users(), invocation.user).ok_or(Denial::NotAuthenticated)?;
    let Accesses { ranges, leases } = request.accesses();
    ranges.iter().try_for_each(|(name, range)| check_range(user, name, range))?;
    let Some(etcd) = store.databases().get(invocation.database).etcd() else { return Ok(()) };
    match request {
        _ if !store.version().has(Rule::LeasePermissions) => {}
        EtcdRequest::KeepAlive(lease) => check_lease(user, "set", etcd, *lease)?,
        EtcdRequest::Leases if check_range(user, "get", &KeyRange::all()).is_err() => {
            etcd.leases().ids().try_for_each(|lease| check_lease(user, "get", etcd, lease))?;
        }
        _ => {}
    }
    Ok(leases.into_iter().try_for_each(|(name, lease)| check_lease(user, name, etcd, lease))?)
}

/// Checks whether a user may access every key of a lease. If a pattern such as `app/*` permits one of them,
/// the others with this prefix are skipped.
fn check_lease(user: &User, name: &str, etcd: &EtcdKeys, lease: LeaseId) -> Result<(), Denial> {
    let (command, needs) = command_and_needs(name);
    let mut next = etcd.keys_of(lease).next();
    while let Some(key) = next {
        check_range(user, name, &KeyRange::single(key.clone()))?;
        let permissions = user.all_permissions().filter(|permissions| {
            permissions.allows_database(Database::ETCD) && allows_command(permissions, command)
        });
        let patterns =
            permissions.flat_map(|permissions| &permissions.keys).filter(|it| needs.are_met_by(it));
        let prefixes = patterns.filter_map(|keys| prefix(&keys.pattern));
        let after = match prefixes.filter(|prefix| key.starts_with(prefix)).min() {
            Some(prefix) => after_prefix(prefix),
            None => Some([key, &[0][..]].concat()),
        };
        next = after.and_then(|after| etcd.keys_of_from(lease, after.into()).next());
    }
    Ok(())
}

/// Whether a client may watch the keys in a range.
pub fn allows_watch(access: Access<'_>, range: &KeyRange) -> bool {
    let Access { users, user } = access;
    user.is_none() && users.is_open()
        || find_user(users, user).is_some_and(|user| check_range(user, "get", range).is_ok())
}

/// Checks whether a user may access every key in a range. `name` is the Redis command with
/// the same effect on one key, such as `get`.
fn check_range(user: &User, name: &str, range: &KeyRange) -> Result<(), Denial> {
    work::count_visit();
    let (command, needs) = command_and_needs(name);
    any_permits(user, &[], |permissions| {
        if !permissions.allows_database(Database::ETCD) {
            return Err(Denial::Database);
        }
        if !allows_command(permissions, command) {
            return Err(Denial::Command(command.name));
        }
        let mut keys = permissions.keys.iter();
        let is_allowed = match range.end {
            RangeEnd::Single => allows_key(permissions, &range.start, needs),
            _ => keys.any(|keys| needs.are_met_by(keys) && includes(&keys.pattern, range)),
        };
        if is_allowed { Ok(()) } else { Err(Denial::Key(range.start.to_vec())) }
    })
}

/// The Redis command with this name, and what it needs of a key.
fn command_and_needs(name: &str) -> (&'static Command, Needs) {
    let command = find_name(name.as_bytes()).expect("it is in the table");
    (command, Needs { read: name == "get", write: name != "get" })
}

/// The prefix of a pattern whose only special character is a star at its end.
fn prefix(pattern: &[u8]) -> Option<&[u8]> {
    pattern.strip_suffix(b"*").filter(|prefix| !prefix.iter().any(|byte| b"*?[\\".contains(byte)))
}

/// Whether a pattern surely matches all keys in a range. Only a prefix with a star at the end is recognized.
fn includes(pattern: &[u8], range: &KeyRange) -> bool {
    let Some(prefix) = prefix(pattern).filter(|prefix| range.start.starts_with(prefix)) else { return false };
    let mut after_prefix = prefix.to_vec();
    let Some(last) = after_prefix.last_mut() else { return true };
    *last = last.wrapping_add(1);
    // The range starts with a key that has the prefix. So all its keys have it if the end has it, too. The
    // end is exclusive, so it can also be the first key after those with the prefix: `ac` for `ab*`.
    match &range.end {
        RangeEnd::Before(end) => {
            end.len() > prefix.len() && end.starts_with(prefix) || **end == *after_prefix
        }
        RangeEnd::Single | RangeEnd::Unbounded => false,
    }
}
