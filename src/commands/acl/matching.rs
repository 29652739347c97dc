//! Whether the rules of a user match one command or one key.

use quorate_store::{KeyPattern, Permissions, User, UserId, Users};
use quorate_wire::resp::number::matches;

use crate::spec::{CATEGORY_NAMES, Command, KeyUse};

/// The user as which a client sends commands: without authentication, the default user if it needs no
/// password. `None` if the user was disabled or deleted, even if there is a new user with the same name.
pub(crate) fn find_user<'a>(users: &'a Users, id: Option<UserId<'_>>) -> Option<&'a User> {
    let user = match id {
        None => Some(users.default_user()).filter(|user| user.needs_no_password),
        Some(UserId { name, created }) => users.get(name).filter(|user| user.created == created),
    };
    user.filter(|user| user.is_enabled)
}

/// Whether the rules permit a command with this first argument. As in Redis, the last rule about it decides.
pub(crate) fn allows_call(permissions: &Permissions, command: &Command, argument: Option<&[u8]>) -> bool {
    let names_argument = |subject: &str| {
        let named = subject.strip_prefix(command.name).and_then(|rest| rest.strip_prefix('|'));
        named.zip(argument).is_some_and(|(named, argument)| named.as_bytes().eq_ignore_ascii_case(argument))
    };
    let mut rules = permissions.commands.iter().rev();
    let rule = rules.find(|rule| concerns(&rule.subject, command) || names_argument(&rule.subject));
    rule.map_or(permissions.allows_other_commands, |rule| rule.allows)
}

/// Whether a rule with this subject applies to a command. The subject is a category, or the name of the
/// command or of its container.
fn concerns(subject: &str, command: &Command) -> bool {
    if let Some(name) = subject.strip_prefix('@') {
        let category = CATEGORY_NAMES.iter().find(|(_, category)| *category == name);
        return category.is_some_and(|(category, _)| command.categories().has(*category));
    }
    let rest = command.name.strip_prefix(subject);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
}

/// Which access to a key a command needs.
#[derive(Clone, Copy)]
pub(crate) struct Needs {
    pub(crate) read: bool,
    pub(crate) write: bool,
}

impl Needs {
    /// `usage` contains the flags of the key specification, such as `access`. If they name no access to the
    /// value, as for EXISTS, any rule whose pattern matches the key is enough.
    pub(super) fn of(command: &Command, usage: KeyUse, arguments: &[&[u8]]) -> Needs {
        let usage = used_as(command, usage, arguments);
        let write = ["insert", "update", "delete"].iter().any(|flag| usage.contains(flag));
        Needs { read: usage.contains(&"access"), write }
    }

    /// Whether a rule about keys permits this access.
    pub(crate) fn are_met_by(self, keys: &KeyPattern) -> bool {
        (keys.is_readable || !self.read) && (keys.is_writable || !self.write)
    }
}

/// How a request uses a key for which the row of its command has `usage`. For SET and BITFIELD, this depends
/// on the other arguments.
pub(crate) fn used_as(command: &Command, usage: KeyUse, arguments: &[&[u8]]) -> KeyUse {
    command.properties.key_use.map_or(usage, |key_use| key_use(arguments))
}

pub(crate) fn allows_key(permissions: &Permissions, key: &[u8], needs: Needs) -> bool {
    permissions.keys.iter().any(|keys| needs.are_met_by(keys) && matches(&keys.pattern, key))
}
