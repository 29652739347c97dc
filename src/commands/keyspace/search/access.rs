//! Which keys of an index a user may use. The commands name no keys, so the usual check does not find them.

use quorate_search::Definition;
use quorate_store::{KeyPattern, Permissions, Store};
use quorate_wire::resp::number::matches;

use crate::acl::denial::Denial;
use crate::acl::matching::{Needs, allows_call, allows_key, find_user};
use crate::error::CommandError;
use crate::invocation::Invocation;

const READ: Needs = Needs { read: true, write: false };
const READ_AND_WRITE: Needs = Needs { read: true, write: true };

/// The keys that a search may show.
pub(super) enum Readable<'a> {
    All,
    /// Those that one of these sets of permissions allows.
    Allowed(Vec<&'a Permissions>),
}

impl<'a> Readable<'a> {
    pub(super) fn of(store: &'a Store, invocation: &Invocation<'_>, definition: &Definition) -> Readable<'a> {
        let sets = permissions_for(store, invocation);
        let allows_all = sets.iter().any(|permissions| allows_prefixes(permissions, definition, READ));
        if allows_all { Readable::All } else { Readable::Allowed(sets) }
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        match self {
            Readable::All => true,
            Readable::Allowed(sets) => sets.iter().any(|permissions| allows_key(permissions, key, READ)),
        }
    }
}

/// Fails unless the user may read and write all keys that have one of the prefixes.
pub(super) fn check_prefixes(
    store: &Store,
    invocation: &Invocation<'_>,
    definition: &Definition,
) -> Result<(), CommandError> {
    let sets = permissions_for(store, invocation);
    if sets.iter().any(|permissions| allows_prefixes(permissions, definition, READ_AND_WRITE)) {
        return Ok(());
    }

    let is_denied = |prefix: &&[u8]| !sets.iter().any(|it| allows_prefix(it, prefix, READ_AND_WRITE));
    let prefix =
        definition.prefixes.iter().map(|it| &it[..]).find(is_denied).unwrap_or(&definition.prefixes[0]);
    Err(Denial::Key([prefix, b"*"].concat()).into_error(invocation.user, invocation.is_in_script))
}

/// The main rules and the selectors of the user that allow this command in its database.
fn permissions_for<'a>(store: &'a Store, invocation: &Invocation<'_>) -> Vec<&'a Permissions> {
    let sets =
        find_user(store.users(), invocation.user).into_iter().flat_map(quorate_store::User::all_permissions);
    let name = invocation.words.first().copied();
    sets.filter(|it| allows_call(it, invocation.command, name) && it.allows_database(invocation.database))
        .collect()
}

fn allows_prefixes(permissions: &Permissions, definition: &Definition, needs: Needs) -> bool {
    definition.prefixes.iter().all(|prefix| allows_prefix(permissions, prefix, needs))
}

/// Whether one pattern matches all keys with a prefix: it matches the prefix, and ends with an asterisk that
/// is neither escaped nor in brackets.
fn allows_prefix(permissions: &Permissions, prefix: &[u8], needs: Needs) -> bool {
    let is_open =
        |pattern: &[u8]| pattern.ends_with(b"*") && !pattern.ends_with(b"\\*") && !pattern.contains(&b'[');
    let allows = |keys: &KeyPattern| {
        needs.are_met_by(keys) && is_open(&keys.pattern) && matches(&keys.pattern, prefix)
    };
    permissions.keys.iter().any(allows)
}
