//! The order of the steps in a turn of a node, for the server and the simulator.
//!
//! A *turn* is one iteration of the event loop. All input of a turn shares one log write, so the cost of a
//! sync is spread over many requests. For example, a leader that reads 50 SETs starts one write, sends them
//! to its followers, and then executes and answers the entries that were committed meanwhile.
//!
//! **Invariant:** no output leaves before the state that it depends on is stored. [`run`] has the order.

mod input;
mod output;

use std::collections::BTreeMap;

use quorate_base::time::Now;
use quorate_group::{Action, Job, Notice};
use quorate_raft::NodeId;
use quorate_storage::node_files::MemberIdentity;
use quorate_store::UnsupportedVersion;

use super::Node;

/// How far a turn is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// The consensus core has processed the input.
    Processed,
    /// The committed commands were executed.
    Applied,
}

/// The sockets, disks and clocks of a node: the real ones of the server, or simulated ones.
pub trait Surroundings {
    /// The reason why the node must end.
    type Error: From<UnsupportedVersion>;

    /// The node.
    fn node(&mut self) -> &mut Node;

    /// Reads from the connections in [`Node::reads`], and passes the bytes to [`Node::receive`]. Returns the
    /// time after that. If the process was paused before it read, `now` may be much older than the messages.
    /// With this old time, new keys would expire too early, and a leader's expired lease would seem valid.
    fn read(&mut self, now: Now) -> Now;

    /// Passes the requests in [`Node::storage`] to the threads for the disks. A log write for which they have
    /// no room stays there until the next turn.
    ///
    /// # Errors
    ///
    /// The node must end at once.
    fn request_storage(&mut self, step: Step) -> Result<(), Self::Error>;

    /// Calls [`Node::apply`]. That can take long, so heartbeats may be sent meanwhile; see
    /// [`Node::begin_execution`].
    fn apply(&mut self, now: Now) {
        self.node().apply(now);
    }

    /// Begins a job on another thread. Its result must be passed to [`Node::job_done`].
    fn start_job(&mut self, job: Job);

    /// Sends the output of the connections in [`Node::take_unsent`].
    fn send(&mut self, now: Now);

    /// Stores the identities of the other nodes.
    ///
    /// # Errors
    ///
    /// The text says what has failed. The node keeps running, and tries again later.
    fn store_identities(&mut self, identities: &BTreeMap<NodeId, MemberIdentity>) -> Result<(), String>;

    /// Stores that a cluster at this address has superseded that of the node. Returns whether it is stored.
    /// Without this, the next process has to find the successor again.
    fn store_successor(&mut self, _address: &str) -> bool {
        true
    }

    /// Opens or closes a connection.
    fn carry_out(&mut self, now: Now, action: Action);

    /// Tells the operator about an event.
    fn notify(&mut self, notice: Notice);
}

/// Runs a turn: reads, lets the consensus core process the input, writes the log, sends the messages for
/// other nodes, executes what was committed, and sends the replies. Messages that depend on a log write are
/// sent in a later turn, after the write is durable.
///
/// A *turn* is one iteration of the event loop. `surroundings` has the node, and its real or simulated
/// sockets and disks.
///
/// # Errors
///
/// The node must end: the cluster has switched to a version that the node does not support, or
/// [`Surroundings::request_storage`] has failed.
pub fn run<S: Surroundings>(surroundings: &mut S, now: Now) -> Result<(), S::Error> {
    // The time is taken again after reading, because the process may have been paused before.
    let now = surroundings.read(now);
    surroundings.node().process(now);

    // The log write and the messages start before the commands are executed, so that the disk and the other
    // nodes work at the same time.
    surroundings.request_storage(Step::Processed)?;
    if surroundings.node().send_messages(now) {
        surroundings.send(now);
    }

    // An executed entry may activate a cluster version that this node does not support.
    surroundings.apply(now);
    surroundings.node().check_version()?;
    surroundings.request_storage(Step::Applied)?;

    // `deliver` only fills the output buffers. Jobs are work for other threads.
    surroundings.node().deliver(now);
    for job in std::mem::take(&mut surroundings.node().storage.jobs) {
        surroundings.start_job(job);
    }

    // New identities of other nodes must be on disk before this turn's output is sent.
    if let Some(identities) = surroundings.node().storage.identities.take() {
        let stored = surroundings.store_identities(&identities);
        surroundings.node().identities_stored(&stored);
    }

    // If another cluster has superseded this one, its address is stored for the next process.
    if let Some(address) = surroundings.node().group.successor_to_store(now.monotonic) {
        let is_stored = surroundings.store_successor(&address);
        surroundings.node().group.successor_stored(now.monotonic, is_stored);
    }

    surroundings.send(now);
    surroundings.node().end_turn();

    // Actions open and close connections. Notices are lines for the operator's log.
    for action in surroundings.node().take_actions() {
        surroundings.carry_out(now, action);
    }
    for notice in surroundings.node().take_notices() {
        surroundings.notify(notice);
    }
    Ok(())
}
