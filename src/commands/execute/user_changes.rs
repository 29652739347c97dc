//! Executes changes of users, and records them for the other shards.

use std::collections::BTreeSet;

use quorate_store::shards::ItemName;
use quorate_store::{ClusterVersion, DEFAULT_USER, Rule, Store, Users};

use crate::UserRules;
use crate::acl;
use crate::arguments::Arguments;
use crate::clustering::sharing::{check_deletions, check_joined};
use crate::error::CommandError;
use crate::etcd::{follow_role, replace_users, role_of_user};
use crate::invocation::Invocation;
use crate::properties::Items;
use crate::spec::{Flags, Outcome};

/// Executes a command that changes users.
pub(super) fn change_users(
    store: &mut Store,
    invocation: &Invocation<'_>,
    change: fn(&mut Users, ClusterVersion, &Arguments<'_>) -> Outcome,
) -> Outcome {
    let (command, args) = (invocation.command, &invocation.arguments());
    // A first password protects a new shard until it has the users of the others.
    if !command.flags.has(Flags::BEFORE_JOIN) {
        check_joined(store)?;
    }
    let (version, revision) = (store.version(), store.users().revision());
    // Cluster clients send the command to all shards, so its change may have arrived from another one.
    let may_repeat = command.flags.has(Flags::SETS_USER)
        && store.shard().is_some()
        && version.has(Rule::RepeatableUserChanges);
    let receipt = may_repeat.then(|| ItemName::receipt(&String::from_utf8_lossy(args[0]), &args[1..]));
    let is_repeated = receipt.as_ref().is_some_and(|receipt| store.versions().get(receipt).is_some());
    let change = if is_repeated { acl::repetition::set_again } else { change };
    let names = match command.properties.items {
        Some(Items::User) => &args[..1],
        Some(Items::Users) => &args[..],
        _ => &[DEFAULT_USER.as_bytes()],
    };
    let names = || names.iter().filter_map(|name| std::str::from_utf8(name).ok());
    let existing: BTreeSet<&str> = names().filter(|name| store.users().get(name).is_some()).collect();
    let roles: Vec<&str> = existing.iter().filter_map(|name| role_of_user(store.users(), name)).collect();
    // Shards have no etcd API, so a role permits nothing there.
    if !roles.is_empty() && store.shard().is_none() && version.has(Rule::EtcdRoles) {
        let mut users = Users::clone(store.users());
        let reply = change(&mut users, version, args)?;
        let followed = roles.iter().try_for_each(|role| follow_role(&mut users, role));
        followed.map_err(|cause| CommandError::new(&format!("nothing was done: {cause}")))?;
        replace_users(store, users);
        return Ok(reply);
    }
    if let Some(Items::Users) = command.properties.items {
        check_deletions(store, existing.iter().copied())?;
    }
    let digests = |name| Some((name, UserRules::digests(name, store.users().get(name)?)));
    let before: Vec<_> = existing.into_iter().filter_map(digests).collect();
    let reply = change(store.users_mut(), version, args)?;
    for (name, digests) in before {
        acl::remember_user(store, name, digests);
    }
    if store.shard().is_none() || store.users().revision() == revision {
        return Ok(reply);
    }
    if let Some(new) = names().find(|name| store.users().get(name).is_some_and(|it| it.created > revision)) {
        store.date_new_user(new);
    }
    store.share(names().map(|name| ItemName::User(name.into())));
    if let Some(receipt) = receipt.filter(|_| !acl::repetition::is_idempotent(store.users(), version, args)) {
        store.share_receipt(receipt);
    }
    Ok(reply)
}
