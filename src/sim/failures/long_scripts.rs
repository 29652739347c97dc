//! Nodes that execute a script for several election timeouts (R30).
//!
//! Scripts take no virtual time. So this is a pause of the node in which its heartbeats continue.

use quorate_base::time::Instant;
use quorate_group::peers::BusyHeartbeats;

use super::fault::Fault;
use crate::bugs::bug::Bug;
use crate::environment::events::Event;
use crate::environment::world::World;
use crate::reports::feature::Feature;
use crate::runs::settings::ELECTION_TIMEOUT;

impl World {
    /// Lets a node execute a long script, unless it is down or paused.
    pub(crate) fn begin_long_script(&mut self, at: usize) {
        if self.machines[at].process.is_some() && !self.machines[at].is_paused {
            let span = self.long_duration();
            self.enqueue(span, Event::Resume(at, self.machines[at].process_number));
            self.begin_execution(at);
        }
    }

    /// Pauses the node thread, and lends its connections to the heartbeat thread.
    pub(crate) fn begin_execution(&mut self, at: usize) {
        let (now, mut heartbeats) = (self.local_time(at), BusyHeartbeats::new(ELECTION_TIMEOUT));
        self.running(at).node.begin_execution(now, &mut heartbeats);
        let (interval, machine) = (heartbeats.interval(), &mut self.machines[at]);
        (machine.is_paused, machine.paused_at, machine.busy) = (true, self.now, Some(heartbeats));
        self.enqueue(interval, Event::BusyTick(at, self.now));
    }

    /// Does the work of the heartbeat thread for the script that began at this time.
    pub(crate) fn send_busy_heartbeats(&mut self, at: usize, began: Instant) {
        let waits_for_file =
            self.waits_for_file(at) && self.released_bug != Some(Bug::HeartbeatsDuringFileCall);
        let now = self.local_time(at);
        let machine = &mut self.machines[at];
        let is_current = machine.paused_at == began;
        let Some(heartbeats) = machine.busy.as_mut().filter(|_| is_current) else { return };
        heartbeats.tick_unless_waiting(now, waits_for_file);
        let (interval, mut outputs) = (heartbeats.interval(), Vec::new());
        for (connection, buffers) in heartbeats.outputs() {
            outputs.push((connection, buffers.unsent().to_vec()));
            buffers.mark_sent(buffers.unsent().len());
        }
        if self.bug != Some(Bug::NoHeartbeatsDuringScript) {
            for (connection, bytes) in outputs.into_iter().filter(|(_, bytes)| !bytes.is_empty()) {
                self.sometimes.busy_heartbeats += 1;
                self.send(at, connection, bytes);
            }
        }
        self.enqueue(interval, Event::BusyTick(at, began));
    }

    /// Ends the long script of a node. Returns whether there was one.
    pub(crate) fn end_long_script(&mut self, at: usize) -> bool {
        let Some(mut heartbeats) = self.machines[at].busy.take() else { return false };
        self.running(at).node.end_execution(&mut heartbeats);
        if self.waits_for_file(at) {
            return false;
        }
        self.coverage.note(Fault::LongScript);
        if self.now - self.machines[at].paused_at
            > self.settings.request_timeout.max(ELECTION_TIMEOUT.times(4))
        {
            self.coverage.note(Feature::VeryLongCommand);
        }
        true
    }
}
