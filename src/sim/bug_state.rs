//! What injected bugs have to remember.

use std::collections::BTreeMap;

use quorate_base::time::Instant;
use quorate_group::ConnectionId;
use quorate_raft::{LeaseMessage, MessageStamp, NodeId, Position, WriteAck};

/// The state of the injected bugs for one machine.
#[derive(Default)]
pub(super) struct BugState {
    /// The ack of the last durable write.
    pub(super) last_ack: Option<WriteAck>,
    /// The ack of the last write that was durable before the restart.
    pub(super) ack_before_restart: Option<WriteAck>,
    /// An ack of the newest write, which may not be durable yet.
    pub(super) newest_ack: Option<WriteAck>,
    /// The newest heartbeat round sent to each follower.
    pub(super) newest_heartbeats: BTreeMap<usize, MessageStamp>,
    /// The number of connections that the node has opened to other nodes so far.
    pub(super) connections: usize,
    /// For bugs that add code to the scripts of a node: the number of the process whose scripts have it.
    pub(super) altered_scripts_in: u64,
    /// What the node has sent in this turn before it executed commands.
    pub(super) sent_before_commands: Vec<(ConnectionId, Vec<u8>)>,
    /// For `EvictWithoutWrite`: the first entry that the node has had in the term of its last one.
    pub(super) first_of_term: Position,
    /// For `ReuseReadIndex`: the first read index.
    pub(super) read_index: Option<i64>,
    /// For `TakeRevocationForRelease`: what each holder would reply.
    pub(super) releases: BTreeMap<NodeId, LeaseMessage>,
    /// For `WriteWhenIdle`: when the last unnecessary entry was written.
    pub(super) unnecessary_write_at: Instant,
}
