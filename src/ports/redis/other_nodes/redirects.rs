//! CLIENT TRACKING with REDIRECT to a connection at another node.
//!
//! Invalidations must not get lost unnoticed. If the node of the target stops responding, or the connection
//! to it has changed, the reader's connection is closed. If the node of the reader stops responding, the
//! target is told to empty its cache.

use quorate_group::peers::ClientsMessage;
use quorate_group::{ClusterView, ConnectionId, SubscriberLoss};
use quorate_raft::NodeId;
use quorate_store::Key;

use crate::clients::Clients;
use crate::port::RedisPort;
use crate::subscribers::connection;

/// The limit for the keys in the invalidations for other nodes in one turn, in bytes. Further invalidations
/// empty the whole cache instead.
const KEY_BYTES_PER_TURN: usize = 256 << 10;

/// The invalidations of a turn for connections at other nodes.
#[derive(Debug, Default)]
pub(crate) struct Redirected {
    /// The node of the target, the reader, and the message.
    messages: Vec<(NodeId, u64, ClientsMessage)>,
    key_bytes: usize,
}

impl Redirected {
    /// Adds an invalidation. Without keys, all are outdated.
    pub(crate) fn add(&mut self, reader: u64, (node, target): (NodeId, u64), keys: &[Key]) {
        let fits = keys.iter().all(|key| {
            self.key_bytes += size_of::<Key>() + key.as_bytes().len();
            self.key_bytes <= KEY_BYTES_PER_TURN
        });
        let keys = if fits { keys.to_vec() } else { Vec::new() };
        self.messages.push((node, reader, ClientsMessage::Invalidation { reader, target, keys }));
    }
}

impl RedisPort {
    /// Returns whether a connection exists, and remembers that another node sends invalidations to it.
    pub(super) fn accept_redirect(&mut self, from: NodeId, target: u64) -> bool {
        let Some(target) = self.clients.find(target) else { return false };
        let targets = self.others.redirect_targets.entry(from).or_default();
        if targets.len() >= 2 * self.clients.len() {
            targets.retain(|known| self.clients.get(*known).is_some());
        }
        targets.insert(target);
        true
    }

    /// Sends the invalidations of this turn whose targets are at other nodes.
    pub(super) fn send_invalidations(&mut self, cluster: &mut ClusterView<'_>) {
        for (node, reader, message) in std::mem::take(&mut self.clients.redirected).messages {
            if !(self.others.sources.contains_key(&node) && cluster.send_about_clients(node, message)) {
                self.close(connection(reader), &[], cluster);
            }
        }
    }

    /// Passes an invalidation from another node to its target.
    pub(super) fn receive_invalidation(
        &mut self,
        from: NodeId,
        (reader, target): (u64, u64),
        keys: &[Key],
        cluster: &mut ClusterView<'_>,
    ) {
        let slow = self.clients.slow_subscribers();
        self.disconnect_subscribers(&slow, SubscriberLoss::Slow, cluster);
        let is_expected =
            |target: &_| self.others.redirect_targets.get(&from).is_some_and(|it| it.contains(target));
        match self.clients.find(target).filter(is_expected) {
            Some(target) => {
                let keys = Some(keys).filter(|keys| !keys.is_empty());
                self.clients.push_invalidation(target, true, keys, &mut [None, None]);
            }
            None => _ = cluster.send_about_clients(from, ClientsMessage::RedirectBroken(reader)),
        }
    }

    /// Another node has stopped responding.
    pub(super) fn end_redirects(&mut self, node: NodeId) {
        self.clients.close_redirecting_to(node);
        let mut frames = [None, None];
        for target in self.others.redirect_targets.get(&node).into_iter().flatten() {
            self.clients.push_invalidation(*target, true, None, &mut frames);
        }
    }
}

impl Clients {
    /// The connection with a number that a client or another node has named, if it is open.
    pub(crate) fn find(&self, number: u64) -> Option<ConnectionId> {
        usize::try_from(number).ok().map(ConnectionId).filter(|id| self.get(*id).is_some())
    }

    /// Closes the connections whose invalidations go to another node.
    pub(super) fn close_redirecting_to(&mut self, node: NodeId) {
        let readers = self.tracking.borrow().redirecting();
        let is_affected = |reader: &u64| self.target_of(*reader).is_some_and(|(at, _)| at == Some(node));
        let affected: Vec<ConnectionId> = readers.into_iter().filter(is_affected).map(connection).collect();
        self.killed.extend(affected);
    }
}
