//! Whether a user may execute a command.
//!
//! The state machine calls [`check`] when it executes a command. A node calls [`check_local`] for commands
//! that it executes without the store.

use quorate_base::limits::KEY_BYTES_MAX;
use quorate_store::{
    Bytes, ClusterVersion, Database, Permissions, Rule, Store, SupportedVersions, User, UserId, Users,
};
use quorate_wire::resp::number::matches;

use super::databases;
pub(crate) use super::denial::Denial;
use super::matching::allows_call;
pub(crate) use super::matching::{Needs, allows_key, find_user, used_as};
use crate::connections::pubsub;
use crate::context::subscriptions::{Kind, Subscriptions};
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::keyspace::generic::sort;
use crate::spec::{Command, Flags, KeyUse};
use crate::table::find_name;

/// Checks that the user of a command may execute it. The state machine calls this before it executes the
/// command.
///
/// Not inlined, so that the caller stays short enough to be inlined: most clusters never call this function,
/// because they have no users.
#[inline(never)]
pub(crate) fn check(store: &Store, invocation: &Invocation<'_>) -> Result<(), CommandError> {
    find_denial(store, invocation).map_err(|denial| match invocation.is_in_script {
        is_in_script if store.version().has(Rule::Redis8Acl) => {
            denial.into_error(invocation.user, is_in_script)
        }
        true => denial.in_script(),
        false => denial.into(),
    })
}

/// The part of `check` that decides, before the denial becomes an error reply.
fn find_denial(store: &Store, invocation: &Invocation<'_>) -> Result<(), Denial> {
    let users = store.users();
    // An internal command needs the permissions for the commands that the client has sent.
    let names = match invocation.command.properties.permissions {
        Some(names) => names,
        // The others need no permission. `_block` checks the command inside of it.
        None if invocation.command.flags.has(Flags::INTERNAL) => return Ok(()),
        None => &[invocation.command.name],
    };
    let user = find_user(users, invocation.user).ok_or(Denial::NotAuthenticated)?;
    for name in names {
        let command = find_name(name.as_bytes()).expect("it is in the table");
        check_user(user, command, &invocation.arguments(), Some(invocation.database), store.version())?;
    }
    Ok(())
}

/// The data with which a node checks the permissions of a client.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    /// The users, as of the last log entry that this node has applied. The leader may have newer ones.
    pub users: &'a Users,
    /// The user as which the client has authenticated.
    pub user: Option<UserId<'a>>,
}

/// Checks a command when a node receives it. For commands that the state machine checks, this only checks
/// that the client has authenticated, so that other clients cannot fill the log. These commands include MULTI
/// and EXEC: if a node with outdated users rejected MULTI, the commands after it would be executed one by
/// one.
///
/// # Errors
///
/// The reply to the client if the command is not allowed.
pub fn check_local(access: Access<'_>, command: &Command, words: &[&[u8]]) -> Result<(), CommandError> {
    let Access { users, user: id } = access;
    if command.flags.has(Flags::NO_AUTH) || command.is_checked_by_store() && id.is_some() {
        return Ok(());
    }
    // The client's user was created by a log entry that this node has not applied yet.
    if id.is_some_and(|id| id.created > users.revision()) {
        let text = "TRYAGAIN nothing was done: this node does not know the new user yet, try again";
        return Err(CommandError(text.into()));
    }
    let user = find_user(users, id).ok_or(Denial::NotAuthenticated)?;
    if command.is_checked_by_store() {
        return Ok(());
    }
    check_request(user, command, words, None).map_err(|denial| denial.into_error(id, false))
}

/// Checks a command of a transaction when it is queued, also if the state machine checks it again. Only for
/// the leader: with outdated users, a follower would reject a command whose permission was confirmed.
///
/// # Errors
///
/// The reply to the client if the command is not allowed.
pub fn check_queued(access: Access<'_>, command: &Command, words: &[&[u8]]) -> Result<(), CommandError> {
    find_user(access.users, access.user).map_or(Ok(()), |user| {
        let checked = check_request(user, command, words, None);
        checked.map_err(|denial| denial.into_error(access.user, false))
    })
}

/// Whether the user may execute a request, including its keys, as far as this node knows.
pub fn allows_request(access: Access<'_>, database: Database, command: &Command, words: &[&[u8]]) -> bool {
    find_user(access.users, access.user)
        .is_some_and(|user| check_request(user, command, words, Some(database)).is_ok())
}

/// Whether the user may use a command, regardless of its keys, as far as this node knows.
pub fn allows_on_some_keys(access: Access<'_>, command: &Command) -> bool {
    find_user(access.users, access.user).is_some_and(|user| {
        std::iter::once(&user.permissions).chain(&user.selectors).any(|it| allows_command(it, command))
    })
}

/// Like [`check_user`], for a request that is not in the log.
fn check_request(
    user: &User,
    command: &Command,
    words: &[&[u8]],
    selected: Option<Database>,
) -> Result<(), Denial> {
    check_user(user, command, command.arguments(words), selected, SupportedVersions::default().latest)
}

/// Checks a command against the rules of a user. One of its sets of permissions must permit the whole
/// command. If none does, returns the denial that is closest to a permission, as Redis does. `selected` is
/// the database of the connection, if it is to be checked.
pub(super) fn check_user(
    user: &User,
    command: &Command,
    arguments: &[&[u8]],
    selected: Option<Database>,
    version: ClusterVersion,
) -> Result<(), Denial> {
    if command.flags.has(Flags::NO_AUTH) {
        return Ok(());
    }
    any_permits(user, arguments, |permissions| {
        if !databases::are_allowed(permissions, command, arguments, selected) {
            return Err(Denial::Database);
        }
        check_permissions(permissions, command, arguments, version)
    })
}

/// Whether `check` succeeds for one of the user's sets of permissions. If not, returns the error that was
/// found latest in the order of the checks, or for the last argument.
pub(crate) fn any_permits(
    user: &User,
    arguments: &[&[u8]],
    check: impl Fn(&Permissions) -> Result<(), Denial>,
) -> Result<(), Denial> {
    let place = |name: &[u8]| arguments.iter().position(|argument| *argument == name);
    let rank = |denial: &Denial| match denial {
        Denial::Database => (0, None),
        Denial::NotAuthenticated | Denial::Command(_) => (1, None),
        Denial::Key(name) | Denial::SortPattern { pattern: name, .. } => (2, place(name)),
        Denial::Channel(name) => (3, place(name)),
    };
    let mut outcome = check(&user.permissions);
    for selector in &user.selectors {
        let Err(denial) = &outcome else { break };
        match check(selector) {
            Err(other) if rank(&other) <= rank(denial) => {}
            other => outcome = other,
        }
    }
    outcome
}

/// Checks a command against one set of permissions: the main rules of a user, or a selector. Checks the
/// command first, then its channels, then its keys.
fn check_permissions(
    permissions: &Permissions,
    command: &Command,
    arguments: &[&[u8]],
    version: ClusterVersion,
) -> Result<(), Denial> {
    if !allows_call(permissions, command, arguments.first().copied()) {
        return Err(Denial::Command(command.name));
    }
    let (channels, are_patterns) = pubsub::channels(command, arguments);
    if let Some(channel) = channels.iter().find(|channel| !allows_channel(permissions, channel, are_patterns))
    {
        return Err(Denial::Channel(channel.to_vec()));
    }
    if permissions.allows_all_keys() {
        return Ok(());
    }
    // With a pattern (`BY` or `GET`), SORT can read any key.
    if let Some(pattern) = sort::pattern_of(command, arguments)
        && !permissions.keys.iter().any(|keys| keys.is_readable && *keys.pattern == *b"*")
    {
        let is_weight = |pair: &[&[u8]]| pair[0].eq_ignore_ascii_case(b"by") && pair[1] == pattern;
        let option = if arguments[1..].windows(2).any(is_weight) { "BY" } else { "GET" };
        return Err(Denial::SortPattern { option, pattern: pattern.to_vec() });
    }
    // If the argument with the number of keys is invalid, it is unknown which arguments are keys. The command
    // is denied, because it would fail anyway.
    let first = || Denial::Key(arguments.first().copied().unwrap_or_default().to_vec());
    let keys = command.keys_in_version(arguments, version).ok_or_else(first)?;
    let is_denied =
        |(key, usage): &(&[u8], KeyUse)| !allows_key(permissions, key, Needs::of(command, usage, arguments));
    match keys.into_iter().find(is_denied) {
        Some((key, _)) => Err(Denial::Key(key.to_vec())),
        None => Ok(()),
    }
}

/// Whether the rules permit a command with any arguments.
pub(crate) fn allows_command(permissions: &Permissions, command: &Command) -> bool {
    allows_call(permissions, command, None)
}

/// Whether the rules permit a channel, or a subscription to a pattern. As in Redis, a pattern must be equal
/// to one in the rules, unless they permit all channels.
fn allows_channel(permissions: &Permissions, channel: &[u8], is_pattern: bool) -> bool {
    // Longer names are not valid, and matching them would take too long.
    let is_valid = channel.len() <= KEY_BYTES_MAX;
    let is_match = |allowed: &[u8]| if is_pattern { allowed == channel } else { matches(allowed, channel) };
    let allows = |allowed: &Bytes| **allowed == *b"*" || is_valid && is_match(allowed);
    permissions.channels.iter().any(allows)
}

/// Whether a client may keep its subscriptions after a change of the users. Otherwise the node closes the
/// connection. `client` is the id of the connection.
pub fn allows_subscriptions(access: Access<'_>, client: u64, subscriptions: &Subscriptions) -> bool {
    let Access { users, user } = access;
    if user.is_none() && users.is_open() {
        return true;
    }
    let Some(user) = find_user(users, user) else { return false };
    Kind::ALL.into_iter().all(|kind| {
        let names = subscriptions.names(client, kind);
        let is_pattern = kind == Kind::Pattern;
        let is_allowed =
            |name| user.all_permissions().any(|permissions| allows_channel(permissions, name, is_pattern));
        names.iter().all(|name| is_allowed(name))
    })
}
