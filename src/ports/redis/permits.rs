//! Permits for requests and replies that are larger than the share of their connection.
//!
//! They are assigned in the order of the requests for them, and nothing is read from a connection that waits
//! for one. A client that keeps a permit for long while others wait, because it does not finish its request
//! or reads its reply very slowly, is disconnected. Usually a client that does not read loses only its permit
//! (`clients::stalls`).

use std::collections::{BTreeMap, VecDeque};

use quorate_base::time::{Instant, Span};
use quorate_group::ConnectionId;

/// How long a client may keep a permit while others wait for one.
pub(super) const PERMIT_TIMEOUT: Span = Span::milliseconds(30_000);

/// What a permit allows. A node with much memory needs only the first kind.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum PermitSize {
    /// A request or reply for which the node has memory even if all such permits are assigned.
    Medium,
    /// A request or reply of any size. A small node has one such permit.
    Large,
}

impl PermitSize {
    pub(super) const ALL: [PermitSize; 2] = [PermitSize::Medium, PermitSize::Large];
}

/// The permits of one size.
#[derive(Debug)]
pub(super) struct Permits {
    /// The maximum number of connections that can have a permit at the same time.
    pub(super) max: usize,
    /// Connections with a permit, and since when.
    holders: BTreeMap<ConnectionId, Instant>,
    /// Connections that wait for a permit, in the order in which they get one.
    waiting: VecDeque<ConnectionId>,
}

impl Permits {
    pub(super) fn new(max: usize) -> Permits {
        Permits { max, holders: BTreeMap::new(), waiting: VecDeque::new() }
    }

    /// Assigns a permit to a connection if one is free, and otherwise puts the connection into the queue.
    /// Returns whether the connection has a permit now.
    pub(super) fn ask(&mut self, now: Instant, connection: ConnectionId) -> bool {
        let is_free = self.waiting.is_empty() && self.holders.len() < self.max;
        if is_free {
            self.holders.insert(connection, now);
        } else {
            self.waiting.push_back(connection);
        }
        is_free
    }

    /// The next time at which a permit must be assigned or withdrawn.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        if self.can_assign() { Some(now) } else { self.next_expiry().map(|(at, _)| at) }
    }

    /// Whether a permit is free and a connection waits for it.
    fn can_assign(&self) -> bool {
        self.holders.len() < self.max && !self.waiting.is_empty()
    }

    /// Assigns a free permit to the first connection in the queue.
    pub(super) fn assign_next(&mut self, now: Instant) -> Option<ConnectionId> {
        let connection = if self.can_assign() { self.waiting.pop_front()? } else { return None };
        self.holders.insert(connection, now);
        Some(connection)
    }

    /// The connections with a permit, if others wait because none is free.
    pub(super) fn awaited(&self) -> impl Iterator<Item = ConnectionId> {
        let are_awaited = !self.waiting.is_empty() && self.holders.len() + self.waiting.len() > self.max;
        self.holders.keys().copied().take_while(move |_| are_awaited)
    }

    /// Lets the time for which a connection may keep its permit begin again.
    pub(super) fn renew(&mut self, now: Instant, connection: ConnectionId) {
        self.holders.entry(connection).and_modify(|since| *since = now);
    }

    /// A connection does not need its permit any more.
    pub(super) fn release(&mut self, connection: ConnectionId) {
        self.holders.remove(&connection);
    }

    /// A connection was closed.
    pub(super) fn forget(&mut self, connection: ConnectionId) {
        self.release(connection);
        self.waiting.retain(|waiting| *waiting != connection);
    }

    /// If a connection waits and no permit is free: the connection that has had its permit for the longest
    /// time, and when that permit expires.
    pub(super) fn next_expiry(&self) -> Option<(Instant, ConnectionId)> {
        if self.waiting.is_empty() || self.can_assign() {
            return None;
        }
        self.holders.iter().map(|(connection, since)| (*since + PERMIT_TIMEOUT, *connection)).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 16;

    #[test]
    fn permits_are_assigned_in_the_order_of_asking() {
        let (mut permits, now) = (Permits::new(MAX), Instant(0));
        for number in 0..MAX {
            assert!(permits.ask(now + Span(number as u64), ConnectionId(number)));
        }
        assert_eq!(permits.next_expiry(), None, "no connection waits");
        let [first, gone, second] = [100, 101, 102].map(ConnectionId);
        assert!([first, gone, second].into_iter().all(|connection| !permits.ask(now, connection)));
        assert_eq!(permits.next_expiry(), Some((now + PERMIT_TIMEOUT, ConnectionId(0))));
        assert_eq!(permits.assign_next(now), None);
        permits.forget(gone);
        permits.release(ConnectionId(3));
        permits.release(ConnectionId(4));
        assert!(!permits.ask(now, ConnectionId(4)), "others asked before");
        let assigned = std::iter::from_fn(|| permits.assign_next(now)).collect::<Vec<_>>();
        assert_eq!(assigned, [first, second]);
    }

    #[test]
    fn only_one_client_is_disconnected_for_each_that_waits() {
        let (mut permits, later) = (Permits::new(MAX), Instant(0) + PERMIT_TIMEOUT);
        for number in 0..MAX {
            assert!(permits.ask(Instant(0), ConnectionId(number)));
        }
        assert!(!permits.ask(later, ConnectionId(100)));
        let (deadline, connection) = permits.next_expiry().expect("a client waits");
        assert_eq!(deadline, later);
        permits.forget(connection);
        assert_eq!(permits.next_expiry(), None);
        assert_eq!(permits.assign_next(later), Some(ConnectionId(100)));
    }
}
