//! What injected bugs have to remember.

use std::collections::BTreeMap;

use quorate_base::time::Instant;
use quorate_group::ConnectionId;
use quorate_raft::{LeaseMessage, MessageStamp, NodeId, Position, WriteAck};

/// The state of the injected bugs for one machine.
#[derive(Default)]
pub(crate) struct BugState {
    /// The ack of the last durable write.
    pub(crate) last_ack: Option<WriteAck>,
    /// The ack of the last write that was durable before the restart.
    pub(crate) ack_before_restart: Option<WriteAck>,
    /// An ack of the newest write, which may not be durable yet.
    pub(crate) newest_ack: Option<WriteAck>,
    /// The newest heartbeat round sent to each follower.
    pub(crate) newest_heartbeats: BTreeMap<usize, MessageStamp>,
    /// The number of connections that the node has opened to other nodes so far.
    pub(crate) connections: usize,
    /// For bugs that add code to the scripts of a node: the number of the process whose scripts have it.
    pub(crate) altered_scripts_in: u64,
    /// What the node has sent in this turn before it executed commands.
    pub(crate) sent_before_commands: Vec<(ConnectionId, Vec<u8>)>,
    /// For `EvictWithoutWrite`: the first entry that the node has had in the term of its last one.
    pub(crate) first_of_term: Position,
    /// For `ReuseReadIndex`: the first read index.
    pub(crate) read_index: Option<i64>,
    /// For `TakeRevocationForRelease`: what each holder would reply.
    pub(crate) releases: BTreeMap<NodeId, LeaseMessage>,
    /// For `WriteWhenIdle`: when the last unnecessary entry was written.
    pub(crate) unnecessary_write_at: Instant,
}
