//! The renewals of leases that only the leader knows; see [`Renewals`].

use quorate_store::etcd::{Leases, Renewals};
use quorate_store::{ClusterTime, Database, Store, Value};

use super::command::{execute_lease_request, renewals_command};
use crate::batch::Batch;
use crate::invocation::Invocation;
use crate::leader_state::LeaderState;
use crate::spec::Run;

fn leases(store: &Store) -> Option<&Leases> {
    Some(store.databases().get(Database::ETCD).etcd()?.leases())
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
            // The entries of earlier leaders can create leases.
            None if is_behind => self.due(&Leases::default(), time),
            None => None,
        };
        if let Some((stamp, renewals)) = due
            && propose(stamp, &renewals_command(&renewals))
        {
            self.set_logged(&renewals);
        }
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
