//! The internal commands for requests of the etcd API.

use quorate_base::codec;
use quorate_store::etcd::{LoggedRenewals, Renewals};
use quorate_store::{Database, Store, Value};

use super::requests::EtcdRequest;
use super::roles::AuthChange;
use super::{encode, execute, permitted_request};
use crate::batch::Batch;
use crate::error::CommandError;
use crate::invocation::Invocation;
use crate::table::find_name;

/// Appends the command for a request to a batch. `has_metadata`: whether the database has the metadata of the
/// etcd API. If not, the command is a write even if the request only reads, because only a log entry can
/// create the metadata.
///
/// # Errors
///
/// If the request is too large.
pub fn command(request: &EtcdRequest, has_metadata: bool, batch: &mut Batch) -> Result<(), CommandError> {
    let name = match request {
        EtcdRequest::KeepAlive(_) | EtcdRequest::TimeToLive(..) => "_etcd_lease",
        _ if has_metadata && request.is_read_only() => "_etcd_read",
        _ => "_etcd",
    };
    batch.select(Database::ETCD);
    batch.push(find_name(name.as_bytes()).expect("it is in the table"), &[&codec::encode(request)])
}

/// Executes the command `_etcd_lease` on the leader. `None`: the lease has ended, or may have ended, but is
/// not deleted yet. Then the request must be repeated.
pub fn execute_lease_request(
    store: &Store,
    invocation: &Invocation<'_>,
    renewals: &mut Renewals,
) -> Option<Value> {
    let space = store.databases().get(Database::ETCD);
    match permitted_request(store, invocation) {
        Ok(request) => execute::lease_request(space, &request, renewals).map(|reply| encode(&reply)),
        Err(error) => Some(error.into()),
    }
}

/// The command that writes renewals of leases to the log.
pub fn renewals_command(renewals: &LoggedRenewals) -> Batch {
    let mut batch = Batch::default();
    batch.select(Database::ETCD);
    batch.add(&[&b"_renewals"[..], &codec::encode(renewals)]);
    batch
}

impl AuthChange {
    /// Appends the command for this change to a batch. Its own errors begin with `ERR etcdserver: `.
    ///
    /// # Errors
    ///
    /// If the request is too large.
    pub fn add_to(&self, name: &str, batch: &mut Batch) -> Result<(), CommandError> {
        batch.select(Database::ETCD);
        let command = find_name(b"_etcd_auth").expect("it is in the table");
        batch.push(command, &[name.as_bytes(), &codec::encode(self)])
    }
}
