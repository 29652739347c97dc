//! Keeps the messages between nodes within the memory of the smallest voter (R37).
//!
//! A follower forwards only a few large writes at a time. The others wait in its queue, where they count as
//! memory of its clients.

use quorate_base::lower_limits;
use quorate_base::time::Instant;
use quorate_raft::NodeId;
use quorate_replica::RequestNumber;

use crate::Group;
use crate::peers::Peers;
use crate::requests::forwarded_writes::LARGE_WRITE_BYTES;

impl Group {
    /// The memory that this node uses for its log and for other nodes, in bytes.
    pub fn replication_bytes(&self, peers: &Peers) -> usize {
        self.replica.replication_bytes() + peers.buffered_bytes()
    }

    /// Called at the end of each turn of the event loop. Adapts the limits of the log and of the output for
    /// other nodes to the free memory.
    ///
    /// Also keeps the request queue of a follower moving. A follower forwards only a limited amount of large
    /// writes to the leader at a time (`forwarded_writes`), and the other writes wait in that queue.
    pub(crate) fn limit_replication(&mut self, now: Instant, peers: &mut Peers) {
        self.adapt_to_pool(now, peers);

        // A forwarded write stops counting when it has finished (it is no longer pending), or is back in the
        // queue (it has no attempt). Only a finished write shows progress.
        let requests = self.pending.requests();
        let was_full = self.has_forwarded_enough();
        let mut has_finished = false;
        self.forwarded_writes.retain(|number| {
            let Some(pending) = requests.get(&number) else {
                has_finished = true;
                return false;
            };
            pending.attempt().is_some()
        });

        // If there is room again, ask for another turn, which forwards the next queued writes.
        if was_full && !self.has_forwarded_enough() {
            self.has_new_requests = true;
        }
        if was_full && has_finished {
            // The queue advances, so its requests must not time out.
            for number in self.pending.queued().clone() {
                self.pending.restart_timeout(now, number);
            }
        }
    }

    fn has_forwarded_enough(&self) -> bool {
        self.forwarded_writes.bytes() >= self.replica.replication_limits().forwarded_bytes
    }

    /// Whether a write of this size can be forwarded now. If so, it is counted.
    pub(crate) fn admit_write(
        &mut self,
        number: RequestNumber,
        bytes: usize,
        to: NodeId,
        peers: &Peers,
    ) -> bool {
        if peers.is_congested(to) {
            return false;
        }
        if bytes >= lower_limits::for_large(LARGE_WRITE_BYTES) {
            let is_overtaking = self.pending.queued().first().is_some_and(|first| *first < number);
            if self.has_forwarded_enough() || is_overtaking && self.forwarded_writes.bytes() > 0 {
                return false;
            }
            self.forwarded_writes.add(number, bytes);
        }
        true
    }
}
