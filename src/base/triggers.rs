//! The steps of a turn that run only when their input has changed.
//!
//! Skipping such a step must change nothing. So the simulator repeats some seeds with every step in every
//! turn, and compares the traces. On all other threads, the triggers decide.

use std::cell::Cell;

/// A step that has a trigger.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TriggeredStep {
    /// Computes the limits for memory and disks, after the data, the settings or a report have changed.
    Limits,
    /// Reports the numbers of subscribers, from the first subscription on.
    SubscriberReports,
    /// Tells clients of changed keys, while a client uses tracking or a reply waits for that.
    Invalidations,
    /// Checks the members and their connections, unless the cluster is settled.
    Members,
    /// Serves the clients of etcd, from the first connection on.
    EtcdClients,
}

impl TriggeredStep {
    /// All steps.
    pub const ALL: [TriggeredStep; 5] = [
        TriggeredStep::Limits,
        TriggeredStep::SubscriberReports,
        TriggeredStep::Invalidations,
        TriggeredStep::Members,
        TriggeredStep::EtcdClients,
    ];

    /// Whether the step runs in this turn.
    #[inline]
    pub fn is_due(self, is_triggered: bool) -> bool {
        match MODE.get() {
            Triggers::Decide => is_triggered,
            Triggers::AllFire => true,
            Triggers::Forget(step) => is_triggered && step != self,
        }
    }
}

/// How a thread treats the triggers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Triggers {
    /// A step runs if its input has changed.
    Decide,
    /// Every step runs in every turn.
    AllFire,
    /// An injected bug: this step never runs.
    Forget(TriggeredStep),
}

thread_local! {
    static MODE: Cell<Triggers> = const { Cell::new(Triggers::Decide) };
}

impl Triggers {
    /// Runs a simulation on this thread in this mode.
    pub fn during<T>(self, simulate: impl FnOnce() -> T) -> T {
        let before = MODE.replace(self);
        let result = simulate();

        MODE.set(before);
        result
    }
}
