//! Reports the subscriptions and the numbers of clients to the nodes that have asked for them.
//!
//! A report has the present number of subscribers of a channel, and not a difference. So the reports of
//! changes can be sent between the parts of a long copy of all subscriptions.

use std::collections::BTreeSet;
use std::rc::Rc;

use quorate_base::limits::VALUE_BYTES_MAX;
use quorate_base::time::{Instant, Span};
use quorate_commands::{ClientTotals, SubscriptionKind, Subscriptions};
use quorate_group::ClusterView;
use quorate_group::peers::ClientsMessage;
use quorate_raft::NodeId;
use quorate_store::Bytes;

use crate::port::RedisPort;

/// A message ends with the name at which it reaches this size, in bytes.
const MESSAGE_BYTES: usize = 256 << 10;

/// Changes up to this size are also sent while much output waits, in bytes: SUBSCRIBE waits for them.
const SHORT_BYTES: usize = 4 << 10;

/// What a name needs in a message beside its bytes.
const COUNT_BYTES: usize = 16;

/// The shortest time between two reports of the totals, which change with every blocking command.
const TOTALS_INTERVAL: Span = Span::milliseconds(100);

/// A channel or pattern.
type Name = (SubscriptionKind, Rc<[u8]>);

/// A node that counts the clients of this node.
#[derive(Debug, Default)]
pub(super) struct Reader {
    copy: Progress,
    /// The names whose changes were not sent yet, and their size in bytes.
    changed: BTreeSet<Name>,
    changed_bytes: usize,
    /// The totals that it has.
    totals: Option<ClientTotals>,
    /// Whether it wants the lines for MONITOR.
    pub(super) has_monitors: bool,
}

/// How much of all subscriptions was sent.
#[derive(Debug, Default)]
enum Progress {
    #[default]
    Nothing,
    Through(Name),
    All,
}

impl Reader {
    /// Messages to this node may be lost.
    pub(super) fn begin_again(&mut self) {
        *self = Reader { has_monitors: self.has_monitors, ..Reader::default() };
    }

    /// Remembers changes, unless a new copy would be shorter.
    fn add_changes(&mut self, own: &Subscriptions, changed: &BTreeSet<Name>) {
        for name in changed.iter().filter(|_| !matches!(self.copy, Progress::Nothing)) {
            if self.changed.insert(name.clone()) {
                self.changed_bytes += name.1.len() + COUNT_BYTES;
            }
        }
        if self.changed_bytes > own.memory() + MESSAGE_BYTES {
            self.begin_again();
        }
    }

    /// Updates the copy that another node (this *reader*) keeps of this node's subscriptions, `own`. Sends
    /// the counts of the `changed` channels and patterns, and then the next part of the full copy, if that is
    /// unfinished.
    ///
    /// `has_room` says that the connection to the reader is not congested, and `send` returns whether it has
    /// sent the message. Returns `false` if the full copy has to wait, or if a message could not be sent.
    fn update(
        &mut self,
        own: &Subscriptions,
        has_room: bool,
        send: &mut dyn FnMut(ClientsMessage) -> bool,
    ) -> bool {
        // A few changes are sent even over a congested connection, because the reply to SUBSCRIBE waits for
        // them.
        while !self.changed.is_empty() && (has_room || self.changed_bytes <= SHORT_BYTES) {
            let counts = next_part(own, &mut std::iter::from_fn(|| self.changed.pop_first()));
            self.changed_bytes -= counts.iter().map(|(_, name, _)| name.len() + COUNT_BYTES).sum::<usize>();
            if !send(ClientsMessage::Subscriptions { is_first: false, counts }) {
                // The names were taken from `changed`, so only a new copy can repair this.
                self.begin_again();
                return false;
            }
        }

        // The copy continues after the last name that was sent, with one message in each call.
        let last = match &self.copy {
            Progress::All => return true,
            _ if !has_room => return false,
            Progress::Nothing => None,
            Progress::Through(name) => Some(name),
        };

        let mut rest = own.names_after(last).peekable();
        let counts = next_part(own, &mut rest);
        let progress = match counts.last().filter(|_| rest.peek().is_some()) {
            Some((kind, name, _)) => Progress::Through((*kind, Rc::from(&**name))),
            None => Progress::All,
        };
        drop(rest);

        let is_sent = send(ClientsMessage::Subscriptions { is_first: last.is_none(), counts });
        if is_sent {
            self.copy = progress;
        }
        is_sent
    }
}

/// Takes as many names as fit a message, each with its number of subscribers.
fn next_part(
    own: &Subscriptions,
    names: &mut impl Iterator<Item = Name>,
) -> Vec<(SubscriptionKind, Bytes, u32)> {
    let mut counts = Vec::new();
    let mut bytes = 0;
    while bytes < MESSAGE_BYTES
        && let Some((kind, name)) = names.next()
    {
        bytes += name.len() + COUNT_BYTES;
        counts.push((kind, Bytes::from(&*name), u32::try_from(own.count(kind, &name)).unwrap_or(u32::MAX)));
    }
    counts
}

impl RedisPort {
    /// Sends what has changed to each *reader*: a node that counts the clients of this one. Subscriptions are
    /// sent at once. The *totals* (the numbers of connected, blocked and tracking clients) change often, and
    /// are sent at most once in [`TOTALS_INTERVAL`]. Schedules another turn if something remains to be sent.
    pub(super) fn report(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        let mut own = self.clients.subscriptions.borrow_mut();
        let changed = own.take_changes();
        own.record_changes(!self.others.readers.is_empty());

        let counts = self.counts();
        let tracking = self.clients.tracking.borrow().counts().0;
        let totals = ClientTotals::new(counts, cluster.blocked_count(), tracking);
        let mut next = None;
        let is_due = self.others.next_totals <= now;

        // Forget removed nodes. A connected one stays: a new member can ask before this node knows of it.
        self.others.readers.retain(|node, _| cluster.is_member(*node) || cluster.is_connected_from(*node));
        let reachable = cluster.nodes_with_clients();

        for (node, reader) in &mut self.others.readers {
            reader.add_changes(&own, &changed);
            let has_room = !cluster.is_congested(*node);
            let mut send = |message| cluster.send_about_clients(*node, message);
            // If the reader cannot be updated now, its next message or the next heartbeat causes another
            // attempt.
            if !reachable.contains(node) || !reader.update(&own, has_room, &mut send) {
                continue;
            }

            if reader.totals != Some(totals) && is_due && send(ClientsMessage::Totals(totals)) {
                reader.totals = Some(totals);
                self.others.next_totals = now + TOTALS_INTERVAL;
            }

            // The first transfer of all subscriptions (`copy`) continues at once. Changed totals wait for
            // their interval.
            if !matches!(reader.copy, Progress::All) {
                next = Some(now);
            } else if reader.totals != Some(totals) && !is_due {
                next = next.or(Some(self.others.next_totals));
            }
        }

        if let Some(time) = next {
            self.others.wake_at(time);
        }
    }

    /// The members that get the lines for MONITOR.
    pub(super) fn nodes_with_monitors(&self, cluster: &ClusterView<'_>) -> impl Iterator<Item = NodeId> {
        let nodes =
            self.others.readers.iter().filter(|(_, reader)| reader.has_monitors).map(|(node, _)| *node);
        nodes.filter(move |node| cluster.nodes_with_clients().contains(node))
    }

    /// Passes lines for MONITOR to the nodes that want them. If they are too long, a node only learns that.
    pub(crate) fn send_monitored(&self, lines: &[u8], cluster: &mut ClusterView<'_>) {
        for node in self.nodes_with_monitors(cluster).collect::<Vec<_>>() {
            let bytes_max =
                if cluster.is_congested(node) { SHORT_BYTES } else { self.clients.modes.bytes_max };
            let lines = if lines.len() <= bytes_max.min(VALUE_BYTES_MAX) { lines } else { &[] };
            cluster.send_about_clients(node, ClientsMessage::Monitored(lines.into()));
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;
    use quorate_commands::Scope;

    use super::*;

    #[test]
    fn a_reader_gets_the_right_numbers_although_they_change_in_a_copy_and_messages_are_refused() {
        const NAMES: u64 = 600;
        let name = |number: u64| format!("{number:03}").repeat(1_000).into_bytes();
        let kind = |number: u64| SubscriptionKind::ALL[usize::from(number.to_le_bytes()[0]) % 3];
        let mut own = Subscriptions::default();
        let mut copy = Subscriptions::default();
        let mut reader = Reader::default();
        let mut prng = Prng::new(1);
        let mut parts = 0;
        own.record_changes(true);
        for turn in 0..200 {
            for _ in 0..if turn < 180 { 40 } else { 0 } {
                let number = prng.next_u64() % NAMES;
                let client = prng.next_u64() % 3;
                match prng.next_u64() % 3 {
                    0 => own.remove(client, kind(number), &name(number)),
                    _ => own.add(client, kind(number), &name(number)),
                }
            }
            let changed = own.take_changes();
            reader.add_changes(&own, &changed);
            reader.update(&own, turn % 4 != 1, &mut |message| {
                let ClientsMessage::Subscriptions { is_first, counts } = message else {
                    panic!("{message:?}")
                };
                if turn < 178 && prng.next_u64().is_multiple_of(12) || turn == 176 {
                    return false;
                }
                if is_first {
                    copy.forget_node(NodeId(1));
                }
                counts
                    .iter()
                    .for_each(|(kind, name, count)| copy.set_on_node(NodeId(1), *kind, name, *count));
                true
            });
            parts += usize::from(matches!(reader.copy, Progress::Through(_)));
        }
        assert!(parts > 20, "{parts} turns were in the middle of a copy");
        for (kind, name) in (0..NAMES).map(|number| (kind(number), name(number))) {
            assert_eq!(copy.count_in(Scope::Cluster, kind, &name), own.count(kind, &name));
        }
    }
}
