//! A turn of a replica without a disk.

use quorate_base::time::Now;
use quorate_raft::WriteAck;
use quorate_replica::{Output, Replica};

/// Ends a turn of a replica without a disk. Log writes count as durable at once, and the messages that depend
/// on them are sent with the others.
pub fn turn_in_memory(replica: &mut Replica, now: Now, output: &mut Output) {
    replica.turn(now, output);
    while let Some(mut write) = output.write.take() {
        output.peers.append(&mut write.then_send);
        replica.write_completed(WriteAck(write.sequence));
        replica.turn(now, output);
    }
}
