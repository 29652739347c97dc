//! The threads of a replica under a simulator of the networks course.
//!
//! Passing work to another thread costs about 3 us of CPU time, and the other thread starts to work 25 to 50
//! us later. So there are two ways to run a replica:
//!
//! * *fused*: one thread for the socket and the replica. It is faster if several replicas share a machine.
//! * *split*: an event loop for the socket and a worker for the replica, connected by channels. It is faster
//!   if every thread can have a core of its own.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

mod fused;
mod memory;
mod split;

use std::io;

pub use memory::turn_in_memory;
use quorate_base::time::Instant;
use quorate_replica::{Output, Replica};
use quorate_runtime::{Clock, Placement};

use super::{Adapter, Link};

/// Runs a replica until its simulator closes the connection.
///
/// # Errors
///
/// If the socket fails or a thread cannot be started.
pub fn run(
    placement: Placement,
    replica: Replica,
    adapter: Adapter,
    link: Link,
    clock: Clock,
) -> io::Result<()> {
    match placement {
        Placement::Fused => fused::run(replica, adapter, link, clock),
        Placement::Split => split::run(replica, adapter, link, clock),
    }
}

/// Sends the replies and messages of a turn to the simulator.
fn transmit(adapter: &mut Adapter, link: &mut Link, now: Instant, output: &mut Output) -> io::Result<()> {
    let mut result = Ok(());
    adapter.write(now, output, |message, urgency| {
        if result.is_ok() {
            result = link.send(message, urgency);
        }
    });
    result.and_then(|()| link.flush())
}
