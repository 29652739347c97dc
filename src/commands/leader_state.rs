//! State that only the leader has, because a log entry for each change would cost too much.

use std::any::Any;
use std::fmt::Debug;

use quorate_base::time::Span;
use quorate_store::{ClusterTime, Store, Value};

use crate::batch::Batch;
use crate::invocation::Invocation;

/// What a leader remembers beside the store, and writes to the log only when the store needs it. Each leader
/// begins without the state of its predecessor.
pub trait LeaderState: Any + Debug + Send + Sync {
    /// Whether this leader has not yet written the entry that makes up for the lost state of its predecessor.
    fn is_new(&self) -> bool;

    /// Whether that entry must be written now, even if no client writes.
    fn needs_entry(&self, store: &Store) -> bool;

    /// Calls `propose` with the command that must be in the log before an entry with the timestamp `time`, if
    /// there is one, and with its own timestamp. `propose` returns whether it was appended. `is_behind`: the
    /// log has entries of earlier leaders that the store does not include yet.
    fn log_before(
        &mut self,
        store: &Store,
        time: ClusterTime,
        is_behind: bool,
        propose: &mut dyn FnMut(ClusterTime, &Batch) -> bool,
    );

    /// Reports that requests may have waited for `delay` until `time`, because of long commands. `unapplied`:
    /// the commands in the log that the store does not include yet, with their timestamps.
    fn record_delay(
        &mut self,
        _store: &Store,
        _time: ClusterTime,
        _delay: Span,
        _unapplied: &mut dyn Iterator<Item = (ClusterTime, Invocation<'_>)>,
    ) {
    }

    /// Whether these reads could see something that has ended by `time`. Then they go through the log.
    fn is_stale_for(&self, store: &Store, time: ClusterTime, reads: &Batch) -> bool;

    /// Executes a command with [`Run::Lease`](crate::Run::Lease). `None`: it must be repeated later.
    fn execute(&mut self, store: &Store, invocation: &Invocation<'_>) -> Option<Value>;
}

/// The states with which a leader begins.
pub fn leader_states() -> Vec<Box<dyn LeaderState>> {
    vec![
        // The renewals of leases.
        Box::new(quorate_store::etcd::Renewals::default()),
    ]
}
