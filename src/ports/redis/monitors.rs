//! MONITOR: sends the commands that this node receives from its clients, and those of the scripts that it
//! executes, to the clients that have asked for them. Those of a single server also get the commands of the
//! other nodes.
//!
//! Like messages for subscribers, the lines wait in a queue with a limit, and a client that does not read
//! them is disconnected.

use quorate_base::time::Now;
use quorate_commands::{Access, AuthenticatedUser, ListenerRole};
use quorate_group::{ClusterView, ConnectionId, SubscriberLoss};
use quorate_store::{Database, Users};
use quorate_wire::resp::quote;

use super::client::Client;
use super::clients::Clients;
use super::push_queue::Frame;
use super::subscribers::connection;
use crate::port::RedisPort;

impl RedisPort {
    /// Passes the lines about the commands of this turn to the clients that have sent MONITOR.
    pub(super) fn deliver_monitored(&mut self, now: Now, cluster: &mut ClusterView<'_>) {
        if !self.clients.modes.monitors.borrow().is_empty() && cluster.lacks_users() {
            // This node would not notice that they have lost their permission.
            self.disconnect_subscribers(&self.clients.monitors(), SubscriberLoss::Gap, cluster);
        }
        let mut lines = std::mem::take(&mut *self.clients.modes.lines.borrow_mut());
        if !lines.is_empty() {
            self.send_monitored(&lines, cluster);
        }
        let room =
            if self.clients.modes.monitors.borrow().is_empty() { 0 } else { self.clients.lines_bytes_max() };
        for (database, words) in cluster.store().interpreter().calls.take(room) {
            let microseconds = cluster.wall_clocks(now).time().0 * 1_000;
            write_line(microseconds, database, "lua", words.iter().map(Vec::as_slice), &mut lines);
        }
        if !lines.is_empty() {
            self.push_lines(lines, |_| true, cluster);
        }
    }

    /// Passes the lines of another node to the monitors of a single server.
    pub(super) fn deliver_lines_of_other_node(&mut self, lines: &[u8], cluster: &mut ClusterView<'_>) {
        self.push_lines(lines.to_vec(), is_for_cluster, cluster);
    }

    fn push_lines(&mut self, lines: Vec<u8>, is_wanted: fn(&Client) -> bool, cluster: &mut ClusterView<'_>) {
        let receivers = |clients: &Clients| {
            let monitors = clients.monitors().into_iter();
            monitors.filter(|monitor| clients.get(*monitor).is_some_and(is_wanted)).collect::<Vec<_>>()
        };
        // In both cases, lines are missing.
        let slow = if lines.is_empty() || lines.len() > self.clients.lines_bytes_max() {
            receivers(&self.clients)
        } else {
            self.clients.slow_subscribers()
        };
        self.disconnect_subscribers(&slow, SubscriberLoss::Slow, cluster);
        let frame = Frame::new(lines, &self.clients.waiting);
        for monitor in receivers(&self.clients) {
            self.clients.push(monitor, &frame);
        }
    }
}

fn is_for_cluster(monitor: &Client) -> bool {
    monitor.settings().role == ListenerRole::Single
}

/// Appends the line for a command. `source` is the address of its client, or `lua`.
pub(super) fn write_line<'a>(
    microseconds: u64,
    database: Database,
    source: &str,
    words: impl Iterator<Item = &'a [u8]>,
    lines: &mut Vec<u8>,
) {
    let seconds = microseconds / 1_000_000;
    let micros = microseconds % 1_000_000;
    lines.extend_from_slice(format!("+{seconds}.{micros:06} [{} {source}]", database.number()).as_bytes());
    for word in words {
        lines.push(b' ');
        quote(word, lines);
    }
    lines.extend_from_slice(b"\r\n");
}

impl Clients {
    /// The limit for the lines of one turn, in bytes.
    fn lines_bytes_max(&self) -> usize {
        self.modes.bytes_max.min(self.messages_bytes_max())
    }

    /// The clients that have sent MONITOR.
    fn monitors(&self) -> Vec<ConnectionId> {
        self.modes.monitors.borrow().iter().copied().map(connection).collect()
    }

    /// Whether a client of a single server has sent MONITOR.
    pub(super) fn has_monitors_of_cluster(&self) -> bool {
        self.monitors().into_iter().any(|monitor| self.get(monitor).is_some_and(is_for_cluster))
    }

    /// The clients that have sent MONITOR, and whose users may not do that any more.
    pub(super) fn forbidden_monitors(&mut self, users: &Users) -> Vec<ConnectionId> {
        let words: &[&[u8]] = &[b"monitor"];
        let command = quorate_commands::find(words).expect("it is in the table");
        let mut monitors = self.monitors();
        monitors.retain(|monitor| {
            let user = self.get_mut(*monitor).and_then(|client| client.settings().user.clone());
            let access = Access { users, user: user.as_ref().map(AuthenticatedUser::id) };
            quorate_commands::check_local(access, command, words).is_err()
        });
        monitors
    }
}
