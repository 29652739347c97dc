//! The requests of the etcd API, as internal commands.
//!
//! The node that receives a request translates it from JSON to one of three internal commands (in the etcd
//! port). `_etcd` is executed by all nodes, through the log. `_etcd_read` and `_etcd_lease` are executed by
//! the leader. Each has one argument, an encoded [`EtcdRequest`], and returns an encoded [`EtcdReply`]. They
//! use database 15; see [`store::etcd`](quorate_store::etcd).
//!
//! `_etcd_lease` renews leases. The leader remembers the renewals, and writes them to the log from time to
//! time with the internal command `_renewals`; see [`Renewals`](quorate_store::etcd::Renewals).
//!
//! | module | contents |
//! |---|---|
//! | `requests` | the types of requests and replies |
//! | `command` | the commands for these requests |
//! | `check` | checks before a request is executed, with the limits of etcd |
//! | `permissions` | whether a user may access a range of keys |
//! | `roles` | users and roles, which the command `_etcd_auth` changes |
//! | `leases` | what only the leader knows about leases |
//! | `range` | reads, also of earlier revisions |
//! | `selection` | reads in steps, for large responses |
//! | `execute` | all other requests |
//!
//! The log contains encoded requests, so their types can only change by adding variants at the end.

mod check;
mod command;
mod execute;
mod leases;
mod permissions;
mod range;
mod requests;
mod roles;
mod selection;

#[cfg(test)]
mod tests;

pub use check::{check, check_duration, check_for_store, check_for_version};
pub use command::{command, execute_lease_request, renewals_command};
pub use permissions::allows_watch;
use quorate_base::codec;
use quorate_store::{Database, Databases, EventClasses, Store, Users, Value};
use range::Room;
pub use requests::{
    Comparison, DeleteRequest, EtcdError, EtcdReply, EtcdRequest, EtcdResponse, Operand, Operation,
    PutRequest, RangeRequest, SortTarget, Txn,
};
pub use roles::{AuthChange, ROOT, Roles};
pub(crate) use roles::{follow_role, role_of_user};
pub use selection::{Selection, estimate_old_values, estimate_response};

use super::acl::{UserRules, remember_user};
use super::arguments::Arguments;
use super::error::CommandError;
use super::invocation::Invocation;
use super::spec::{Command, Flags, Keys, Outcome, Run, commands};

pub(super) const COMMANDS: &[Command] = commands! {
    "_etcd" 2 [WRITE INTERNAL VERSION_4] [] Keys::None,
        "generic" "1.0.0" "Depends on the request"
        "Executes a request of the etcd API."
        => Run::WriteGuarded(write, may_grow),
        event_class: EventClasses::STRING;
    "_etcd_read" 2 [READONLY INTERNAL VERSION_4] [] Keys::None,
        "generic" "1.0.0" "O(N) with N keys in the range"
        "Executes a request of the etcd API that only reads."
        => Run::ReadGuarded(read);
    "_etcd_lease" 2 [READONLY INTERNAL VERSION_4] [] Keys::None,
        "generic" "1.0.0" "O(log N) with N leases"
        "Renews a lease, or returns its remaining time."
        => Run::Lease;
    "_renewals" 2 [WRITE INTERNAL ROUTINE KEEPS_LIVE_KEYS VERSION_4] [] Keys::None,
        "generic" "1.0.0" "O(N log N) with N leases"
        "Writes renewals of leases to the log."
        => Run::WriteDatabases(log_renewals);
    "_etcd_auth" 3 [WRITE INTERNAL VERSION_8 HAS_SECRETS] [] Keys::None,
        "server" "1.0.0" "O(N) with N users"
        "Changes a user or a role for a client of the etcd API."
        => Run::WriteStore(change_users),
        permissions: &["acl|setuser", "acl|deluser"];
};

/// `_renewals renewals`: renews leases that the leader has renewed before without a log entry.
fn log_renewals(databases: &mut Databases, database: Database, args: &Arguments<'_>) -> Outcome {
    let renewals = codec::decode(args[0]).map_err(|_| CommandError::new("invalid renewals of leases"))?;
    // Without leases, this must not create the database.
    if databases.get(database).etcd().is_some() {
        databases.change(database, |space| {
            space.etcd_mut().expect("it was just found").renew_leases(renewals);
        });
    }
    Ok(Value::Okay)
}

/// Decodes the reply that one of the commands for etcd requests has returned. `None`: the value is something
/// else, such as the error that the user may not execute the command.
pub fn decode_reply(value: &Value) -> Option<EtcdReply> {
    let Value::Bytes(bytes) = value else { return None };
    codec::decode(bytes).ok()
}

fn decode(invocation: &Invocation<'_>) -> Result<EtcdRequest, CommandError> {
    codec::decode(invocation.arguments()[0]).map_err(|_| CommandError::new("invalid request of the etcd API"))
}

/// The request in a command, if its user may access the keys.
fn permitted_request(store: &Store, invocation: &Invocation<'_>) -> Result<EtcdRequest, CommandError> {
    let request = decode(invocation)?;
    permissions::check(store, invocation, &request).map(|()| request)
}

/// `_etcd request`: executes any request. The first one creates the metadata of the etcd API.
fn write(store: &mut Store, invocation: &Invocation<'_>) -> Outcome {
    let request = permitted_request(store, invocation)?;
    let leases_max = store.etcd_leases_max();
    Ok(store.databases_mut().change(invocation.database, |space| {
        space.enable_etcd();
        encode(&execute::write(space, &request, leases_max))
    }))
}

/// `_etcd_auth name change`: changes the users completely or not at all.
fn change_users(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    let (Ok(name), Ok(change)) = (std::str::from_utf8(args[0]), codec::decode::<AuthChange>(args[1])) else {
        return Err(CommandError::syntax());
    };
    let mut users = Users::clone(store.users());
    change.apply(&mut users, name).map_err(|text| CommandError::new(&format!("etcdserver: {text}")))?;
    replace_users(store, users);
    Ok(Value::Okay)
}

/// Replaces all users, and remembers what they have lost.
pub(crate) fn replace_users(store: &mut Store, users: Users) {
    let before = std::mem::replace(store.users_mut(), users);
    for (name, user) in before.iter() {
        if store.users().get(name) != Some(user) {
            remember_user(store, name, UserRules::digests(name, user));
        }
    }
}

/// `_etcd_read request`: executes a request that only reads.
fn read(store: &Store, invocation: &Invocation<'_>) -> Outcome {
    let request = permitted_request(store, invocation)?;
    Ok(encode(&execute::read(store.databases().get(invocation.database), &request, Room::of_read())))
}

/// Whether a request may need more memory, because it puts keys. As in etcd, this is also so for a
/// transaction that may put keys only under a condition.
fn may_grow(invocation: &Invocation<'_>) -> bool {
    // `accesses` returns the name `set` only for puts.
    decode(invocation).is_ok_and(|request| request.accesses().ranges.iter().any(|(name, _)| *name == "set"))
}

/// Whether a command is a request of the etcd API that creates a lease.
pub(crate) fn grants_lease(invocation: &Invocation<'_>) -> bool {
    matches!(invocation.command.run, Run::WriteGuarded(..))
        && invocation.command.flags.has(Flags::INTERNAL)
        && matches!(decode(invocation), Ok(EtcdRequest::Grant(..)))
}

fn encode(reply: &EtcdReply) -> Value {
    Value::Bytes(codec::encode(reply).into())
}
