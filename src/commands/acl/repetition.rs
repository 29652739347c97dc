//! An ACL SETUSER that a client sends to all shards. All but the first one already have its result, in which
//! a password to remove is missing, and a selector to add exists.

use std::collections::BTreeSet;

use quorate_base::codec;
use quorate_store::{ClusterVersion, User, Users, Value};

use super::rules::{self, UserBuilder};
use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::spec::Outcome;

/// The user after the rules that can be applied, and the number of the others.
fn apply_possible(
    user: &User,
    version: ClusterVersion,
    args: &Arguments<'_>,
) -> Result<(User, usize), CommandError> {
    let (mut user, rules) = (UserBuilder::new(user.clone()), rules::join_selectors(&args[1..], version)?);
    let failed = rules.iter().filter(|rule| rules::apply(&mut user, rule, version).is_err()).count();
    Ok((user.build(), failed))
}

/// Whether the command, which was just executed, would succeed again without a further change.
pub(crate) fn is_idempotent(users: &Users, version: ClusterVersion, args: &Arguments<'_>) -> bool {
    users.get(&String::from_utf8_lossy(args[0])).is_some_and(|user| {
        apply_possible(user, version, args).is_ok_and(|(again, failed)| failed == 0 && again == *user)
    })
}

/// Executes a command that has succeeded before. Its rules are valid, so those that fail have nothing to do.
pub(crate) fn set_again(users: &mut Users, version: ClusterVersion, args: &Arguments<'_>) -> Outcome {
    let name = String::from_utf8_lossy(args[0]);
    let Some(user) = users.get(&name) else { return super::set(users, version, args) };
    let ((mut user, _), mut seen) = (apply_possible(user, version, args)?, BTreeSet::new());
    user.selectors.retain(|selector| seen.insert(codec::encode(&(selector, selector.forbidden_databases))));
    super::put(users, &name, user).map(|()| Value::Okay)
}
