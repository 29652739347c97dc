//! Finds the clients that exceed the setting `client-output-buffer-limit`.
//!
//! The hard limit for subscribers is applied in `subscribers`, like the setting that it replaces.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Span};
use quorate_commands::OutputLimit;
use quorate_group::{ConnectionId, Notice};

use super::Clients;
use crate::session::Operation;

/// Output up to this size never counts, as in Redis. So no limit prevents the command that raises it.
const UNCOUNTED_BYTES_MAX: u64 = 16 << 10;

/// The clients above their soft limit, with the time at which each is disconnected.
pub(super) type SoftDeadlines = BTreeMap<ConnectionId, Instant>;

impl Clients {
    /// The hard limit for the messages that wait for one subscriber, in bytes.
    pub(crate) fn subscriber_limit(&self) -> usize {
        match self.modes.output_limits.get().subscribers {
            None => self.subscriber_bytes_max,
            Some(OutputLimit { hard: 0, .. }) => usize::MAX,
            Some(OutputLimit { hard, .. }) => usize::try_from(hard).unwrap_or(usize::MAX),
        }
    }

    /// Applies `client-output-buffer-limit`, before the output of this turn is sent. Returns the connections
    /// to close: those at their hard limit, and those that have been at their soft limit for too long. A
    /// limit of 0 is off. `soft_deadlines` has the time at which each client above its soft limit is closed.
    pub(crate) fn exceed_output_limits(&mut self, now: Instant) -> Vec<ConnectionId> {
        let limits = self.modes.output_limits.get();
        // The hard limit for subscribers is applied where their messages are queued.
        let for_subscribers = OutputLimit { hard: 0, ..limits.subscribers.unwrap_or_default() };
        if limits.normal.hard == 0 && limits.normal.soft == 0 && for_subscribers.soft == 0 {
            self.soft_deadlines.clear();
            return Vec::new();
        }

        // Check the connections with work in this turn (`busy`), because only their output can have grown,
        // and those whose deadline has passed.
        let mut exceeding = Vec::new();
        let due = self.soft_deadlines.iter().filter(|(_, deadline)| **deadline <= now).map(|(id, _)| id);
        let mut checked: Vec<ConnectionId> = self.busy.iter().chain(due).copied().collect();
        checked.sort_unstable();
        checked.dedup();

        for id in checked {
            let deadline = self.soft_deadlines.remove(&id);
            let Some(client) = self.connections.get(&id) else { continue };
            // SYNC needs no limit: it writes its next part only when the client has read most of the output.
            if let Some(Operation::Sync(_)) = client.session.operation {
                continue;
            }

            // Redis counts whole seconds, and closes only after more than `soft_seconds`. Hence the `+ 1`.
            let limit = if client.settings().is_subscriber() { for_subscribers } else { limits.normal };
            let deadline = deadline.unwrap_or(now + Span::milliseconds((limit.soft_seconds + 1) * 1_000));
            let reaches = |limit| reaches(client.output.bytes(), limit);
            if reaches(limit.hard) || reaches(limit.soft) && deadline <= now {
                self.notices.push(Notice::OutputLimit { address: client.settings().address.clone() });
                exceeding.push(id);
            } else if reaches(limit.soft) {
                self.soft_deadlines.insert(id, deadline);
            }
        }

        exceeding
    }

    /// A client has read some of its output. If the rest is below its soft limit, the time starts again.
    pub(super) fn check_soft_limit(&mut self, id: ConnectionId) {
        if self.soft_deadlines.contains_key(&id)
            && let Some(client) = self.connections.get(&id)
        {
            let limits = self.modes.output_limits.get();
            let limit =
                if client.settings().is_subscriber() { limits.subscribers } else { Some(limits.normal) };
            if !reaches(client.output.bytes(), limit.unwrap_or_default().soft) {
                self.soft_deadlines.remove(&id);
            }
        }
    }
}

fn reaches(bytes: usize, limit: u64) -> bool {
    limit > 0 && bytes as u64 >= limit.max(UNCOUNTED_BYTES_MAX + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::push_queue::Frame;

    const CLIENT: ConnectionId = ConnectionId(1);

    fn limited(setting: &str) -> Clients {
        let mut clients = Clients::new(10, 1 << 20, 1 << 20, 0);
        clients.accept(Instant(0), CLIENT, "");
        clients.modes.output_limits.set(clients.modes.output_limits.get().with(setting).expect("valid"));
        clients
    }

    /// Adds output in a turn at this second. Returns whether the client is disconnected.
    fn turn(clients: &mut Clients, second: u64, bytes: usize) -> bool {
        if bytes > 0 {
            let frame = Frame::new(vec![0; bytes], &clients.waiting);
            clients.push(CLIENT, &frame);
        }
        let exceeding = clients.exceed_output_limits(Instant(second * 1_000_000));
        clients.end_turn(&mut Vec::new());
        exceeding == [CLIENT]
    }

    #[test]
    fn the_hard_limit_applies_at_once_but_not_to_short_output() {
        let mut clients = limited("normal 50k 0 0");
        assert!(!turn(&mut clients, 0, 49_999) && turn(&mut clients, 0, 1));
        assert!(!turn(&mut limited("normal 1 0 0"), 0, 16 << 10));
        assert!(!turn(&mut limited("pubsub 50k 50k 0 replica 1 1 0"), 0, 60_000), "it has another class");
    }

    #[test]
    fn the_soft_limit_applies_if_it_is_exceeded_all_the_time() {
        let mut clients = limited("normal 0 50k 5");
        assert!(!turn(&mut clients, 0, 60_000) && !turn(&mut clients, 5, 0));
        let sent = clients.get_mut(CLIENT).expect("it is connected").output.next().len();
        clients.mark_sent(CLIENT, sent, &mut Vec::new());
        assert!(!turn(&mut clients, 6, 60_000) && !turn(&mut clients, 11, 1));
        assert_eq!(clients.deadline(Instant(11_000_000)), Some(Instant(12_000_000)));
        assert!(turn(&mut clients, 12, 0));
    }
}
