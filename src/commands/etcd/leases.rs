//! The renewals of leases that only the leader knows; see [`Renewals`].

use quorate_base::time::Span;
use quorate_store::etcd::{LeaseId, Leases, Renewals};
use quorate_store::{ClusterTime, Database, Store, Value};

use super::command::{execute_lease_request, renewals_command};
use super::execute::LEASE_SECONDS_MIN;
use super::{EtcdRequest, decode};
use crate::batch::Batch;
use crate::invocation::Invocation;
use crate::leader_state::LeaderState;
use crate::spec::Run;

fn leases(store: &Store) -> Option<&Leases> {
    Some(store.databases().get(Database::ETCD).etcd()?.leases())
}

/// The id of the lease that a command creates, and its duration in seconds.
fn granted_lease(invocation: &Invocation<'_>) -> Option<(LeaseId, u64)> {
    /// Longer requests are not decoded, because they are no grants.
    const GRANT_BYTES_MAX: usize = 32;
    let may_grant = invocation.command.name == "_etcd"
        && invocation.arguments().first().is_some_and(|request| request.len() <= GRANT_BYTES_MAX);
    match may_grant.then(|| decode(invocation))? {
        Ok(EtcdRequest::Grant(id, seconds)) => Some((id?, seconds.max(LEASE_SECONDS_MIN))),
        _ => None,
    }
}

impl LeaderState for Renewals {
    fn is_new(&self) -> bool {
        self.is_new_leader()
    }

    fn needs_entry(&self, store: &Store) -> bool {
        self.is_new_leader() && store.next_lease_end().is_some()
    }

    fn log_before(
        &mut self,
        store: &Store,
        time: ClusterTime,
        is_behind: bool,
        propose: &mut dyn FnMut(ClusterTime, &Batch) -> bool,
    ) {
        let due = match leases(store) {
            Some(leases) => self.due(leases, time),
            // Entries that are not applied yet can create leases.
            None if is_behind || self.has_unlogged_grants() => self.due(&Leases::default(), time),
            None => None,
        };
        if let Some((stamp, renewals)) = due
            && propose(stamp, &renewals_command(&renewals))
        {
            self.set_logged(&renewals);
        }
        self.record_entry(time);
    }

    fn record_delay(
        &mut self,
        store: &Store,
        time: ClusterTime,
        delay: Span,
        unapplied: &mut dyn Iterator<Item = (ClusterTime, Invocation<'_>)>,
    ) {
        let grants = unapplied.filter_map(|(stamp, invocation)| {
            granted_lease(&invocation).map(|(id, seconds)| (id, seconds, stamp))
        });
        self.extend(leases(store).unwrap_or(&Leases::default()), grants, time, delay);
    }

    /// The log entry deletes the keys of an ended lease first. So no client reads a lock that already belongs
    /// to another client.
    fn is_stale_for(&self, store: &Store, time: ClusterTime, reads: &Batch) -> bool {
        let may_read_leased = |read: Invocation<'_>| {
            read.database == Database::ETCD && matches!(read.command.run, Run::Read(_) | Run::ReadGuarded(_))
        };
        leases(store).is_some_and(|leases| self.may_have_ended_lease(leases, time))
            && reads.commands().any(may_read_leased)
    }

    fn execute(&mut self, store: &Store, invocation: &Invocation<'_>) -> Option<Value> {
        execute_lease_request(store, invocation, self)
    }
}
