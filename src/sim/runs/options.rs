//! The options of a run.

use crate::bugs::bug::Bug;
use crate::failures::fault::Fault;
use crate::reports::trace::TraceBuffer;

/// The parameters of a run. Those that are `None` are chosen by the seed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RunOptions {
    /// The seed of the random number generator.
    pub seed: u64,
    /// The lowest and the highest number of shards, both at least 2. `None`: one cluster without shards.
    pub shards: Option<(u16, u16)>,
    /// The number of nodes; with shards, that of each.
    pub nodes: Option<u16>,
    /// The number of clients.
    pub clients: Option<u64>,
    /// The maximum number of client requests; unlimited if `None`.
    pub operations: Option<u64>,
    /// The number of events after which the faults stop.
    pub events: Option<u64>,
    /// The kinds of faults.
    pub faults: Option<Vec<Fault>>,
    /// The numbers of the fault injections to perform, counted from 0; all if `None`.
    pub injections: Option<Vec<u64>>,
    /// The bug to inject.
    pub bug: Option<Bug>,
    /// Whether to use the conditions for that bug without injecting it. Such a run must not fail.
    pub is_bug_disabled: bool,
    /// Receives the last lines of the trace.
    pub trace: Option<TraceBuffer>,
}
