//! The thread that sends heartbeats while the node thread executes a long command, such as a script.
//!
//! The node thread lends it the sockets for the time of each execution. Almost all executions end before this
//! thread looks at them, and then cost only two uncontended locks. [`BusyHeartbeats`] decides what is sent.
//! Nothing is sent while the node thread waits for a file, so a node whose disk hangs is replaced.

use std::sync::Arc;
use std::time::Duration;
use std::{io, mem};

use parking_lot::{Condvar, Mutex};
use quorate_base::id_map::IdMap;
use quorate_base::time::{Now, Span};
use quorate_node::peers::BusyHeartbeats;
use quorate_node::{ConnectionId, Node};
use quorate_runtime::{Clock, FileCalls};

use super::event_loop::Connection;
use super::host::Host;

/// The node thread's handle. The thread ends when this is dropped.
pub(super) struct HeartbeatThread(Arc<Shared>);

struct Shared {
    execution: Mutex<Execution>,
    /// Wakes the thread after the node was idle, and at the end.
    wake: Condvar,
}

/// The execution in progress, if there is one.
struct Execution {
    heartbeats: BusyHeartbeats,
    node_thread: FileCalls,
    /// The connections of the node. `None` between executions.
    connections: Option<IdMap<ConnectionId, Connection>>,
    /// The connections whose sockets this thread has filled.
    full: Vec<ConnectionId>,
    /// Whether no execution has begun since the last tick. Then the thread sleeps until one begins.
    is_idle: bool,
    is_asleep: bool,
    has_node_ended: bool,
}

impl HeartbeatThread {
    /// To be called on the node thread.
    pub(super) fn start(host: &Host, clock: Clock, election_timeout: Span) -> io::Result<HeartbeatThread> {
        let execution = Execution {
            heartbeats: BusyHeartbeats::new(election_timeout),
            node_thread: FileCalls::of_this_thread(),
            connections: None,
            full: Vec::new(),
            is_idle: true,
            is_asleep: false,
            has_node_ended: false,
        };
        let shared = Arc::new(Shared { execution: Mutex::new(execution), wake: Condvar::new() });
        let for_thread = Arc::clone(&shared);
        host.spawn("heartbeats", move || {
            run(&for_thread, clock);
            Ok(())
        })?;
        Ok(HeartbeatThread(shared))
    }

    /// Calls [`Node::apply`], and lends the connections to the thread meanwhile. Returns the connections
    /// whose sockets have become full.
    pub(super) fn apply(
        &self,
        now: Now,
        node: &mut Node,
        connections: &mut IdMap<ConnectionId, Connection>,
    ) -> Vec<ConnectionId> {
        {
            let mut execution = self.0.execution.lock();
            node.begin_execution(now, &mut execution.heartbeats);
            (execution.connections, execution.is_idle) = (Some(mem::take(connections)), false);
            if mem::take(&mut execution.is_asleep) {
                self.0.wake.notify_one();
            }
        }
        node.apply(now);
        let mut execution = self.0.execution.lock();
        *connections = execution.connections.take().expect("only this thread takes the connections back");
        node.end_execution(&mut execution.heartbeats);
        mem::take(&mut execution.full)
    }
}

impl Drop for HeartbeatThread {
    fn drop(&mut self) {
        self.0.execution.lock().has_node_ended = true;
        self.0.wake.notify_one();
    }
}

fn run(shared: &Shared, clock: Clock) {
    let mut execution = shared.execution.lock();
    let interval = Duration::from_micros(execution.heartbeats.interval().0);
    while !execution.has_node_ended {
        if mem::replace(&mut execution.is_idle, true) && execution.connections.is_none() {
            execution.is_asleep = true;
            shared.wake.wait(&mut execution);
        } else {
            shared.wake.wait_for(&mut execution, interval);
            execution.send_heartbeats(clock.present());
        }
    }
}

impl Execution {
    /// Sends heartbeats if the execution takes long, after the output that was unsent at its beginning.
    fn send_heartbeats(&mut self, now: Now) {
        let Some(connections) = &mut self.connections else { return };
        if !self.heartbeats.tick_unless_waiting(now, self.node_thread.is_waiting()) {
            return;
        }
        for (id, buffers) in self.heartbeats.outputs() {
            let Some(Connection { socket, .. }) = connections.get_mut(&id) else { continue };
            // This thread gets no events, so it also tries sockets that were full. After an error the output
            // remains, and the node thread gets an error, too.
            while !buffers.unsent().is_empty()
                && let Ok(count @ 1..) = socket.write(buffers.unsent())
            {
                buffers.mark_sent(count);
            }
            if !socket.is_writable() && !self.full.contains(&id) {
                self.full.push(id);
            }
        }
    }
}
