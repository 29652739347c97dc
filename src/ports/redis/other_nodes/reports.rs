//! Reports the subscriptions and the numbers of clients to the nodes that have asked for them.
//!
//! A report has the present number of subscribers of a channel, and not a difference. So the reports of
//! changes can be sent between the parts of a long copy of all subscriptions.

use std::rc::Rc;

use quorate_base::time::{Instant, Span};
use quorate_commands::{ClientTotals, SubscriptionKind, Subscriptions};
use quorate_group::ClusterView;
use quorate_group::peers::ClientsMessage;
use quorate_raft::NodeId;
use quorate_store::Bytes;

use crate::port::RedisPort;

/// A message ends with the name at which it reaches this size, in bytes.
const MESSAGE_BYTES: usize = 256 << 10;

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
        (self.copy, self.totals) = (Progress::Nothing, None);
    }

    /// Sends the changed names, and the next part of the copy. Returns `false` if a message was not sent.
    fn update(
        &mut self,
        own: &Subscriptions,
        changed: &[Name],
        send: &mut dyn FnMut(ClientsMessage) -> bool,
    ) -> bool {
        let mut changed = changed.iter().cloned().peekable();
        while !matches!(self.copy, Progress::Nothing) && changed.peek().is_some() {
            if !send(ClientsMessage::Subscriptions { is_first: false, counts: next_part(own, &mut changed) })
            {
                self.copy = Progress::Nothing;
                return false;
            }
        }
        let last = match &self.copy {
            Progress::Nothing => None,
            Progress::Through(name) => Some(name),
            Progress::All => return true,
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
    let (mut counts, mut bytes) = (Vec::new(), 0);
    while bytes < MESSAGE_BYTES
        && let Some((kind, name)) = names.next()
    {
        bytes += name.len() + COUNT_BYTES;
        counts.push((kind, Bytes::from(&*name), u32::try_from(own.count(kind, &name)).unwrap_or(u32::MAX)));
    }
    counts
}

impl RedisPort {
    /// Sends each reader what has changed.
    pub(super) fn report(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        let mut own = self.clients.subscriptions.borrow_mut();
        let changed: Vec<Name> = own.take_changes().into_iter().collect();
        own.record_changes(!self.others.readers.is_empty());
        let (counts, tracking) = (self.counts(), self.clients.tracking.borrow().counts().0);
        let totals = ClientTotals::new(counts, cluster.blocked_count(), tracking);
        let (mut next, is_due) = (None, self.others.next_totals <= now);
        self.others.readers.retain(|node, _| cluster.knows_node(*node));
        for (node, reader) in &mut self.others.readers {
            // The next message from that node, or the next heartbeat, causes another attempt.
            if !cluster.has_room_for_reports(*node) {
                if !changed.is_empty() {
                    reader.begin_again();
                }
                continue;
            }
            let mut send = |message| cluster.send_about_clients(*node, message);
            if !reader.update(&own, &changed, &mut send) {
                continue;
            }
            if reader.totals != Some(totals) && is_due && send(ClientsMessage::Totals(totals)) {
                (reader.totals, self.others.next_totals) = (Some(totals), now + TOTALS_INTERVAL);
            }
            if !matches!(reader.copy, Progress::All) {
                next = Some(now);
            } else if reader.totals != Some(totals) && !is_due {
                next = next.or(Some(self.others.next_totals));
            }
        }
        next.into_iter().for_each(|time| self.others.wake_at(time));
    }

    /// Passes lines for MONITOR to the nodes that want them.
    pub(crate) fn send_monitored(&self, lines: &[u8], cluster: &mut ClusterView<'_>) {
        let readers = self.others.readers.iter().filter(|(_, reader)| reader.has_monitors);
        for node in readers.map(|(node, _): (&NodeId, _)| *node) {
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
        let (mut own, mut copy, mut reader) =
            (Subscriptions::default(), Subscriptions::default(), Reader::default());
        let (mut prng, mut parts) = (Prng::new(1), 0);
        own.record_changes(true);
        for turn in 0..200 {
            for _ in 0..if turn < 180 { 40 } else { 0 } {
                let (number, client) = (prng.next_u64() % NAMES, prng.next_u64() % 3);
                match prng.next_u64() % 3 {
                    0 => own.remove(client, kind(number), &name(number)),
                    _ => own.add(client, kind(number), &name(number)),
                }
            }
            let changed: Vec<Name> = own.take_changes().into_iter().collect();
            reader.update(&own, &changed, &mut |message| {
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
