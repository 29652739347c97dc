//! Permissions for ranges of keys.

use quorate_store::etcd::{KeyRange, RangeEnd};
use quorate_store::{Store, User};

use super::requests::EtcdRequest;
use crate::acl::Access;
use crate::acl::permissions::{Denial, Needs, allows_command, allows_key, any_permits, find_user};
use crate::error::CommandError;
use crate::invocation::Invocation;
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
    let accesses = request.accesses(store.databases().get(invocation.database).etcd());
    Ok(accesses.iter().try_for_each(|(name, range)| check_range(user, name, range))?)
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
    let command = find_name(name.as_bytes()).expect("it is in the table");
    let needs = Needs { read: name == "get", write: name != "get" };
    any_permits(user, &[], |permissions| {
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

/// Whether a pattern surely matches all keys in a range. Only a prefix with a star at the end is recognized.
fn includes(pattern: &[u8], range: &KeyRange) -> bool {
    let Some((b'*', prefix)) = pattern.split_last() else { return false };
    if prefix.iter().any(|byte| b"*?[\\".contains(byte)) || !range.start.starts_with(prefix) {
        return false;
    }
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
