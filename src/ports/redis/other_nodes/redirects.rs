//! CLIENT TRACKING with REDIRECT to a connection at another node.
//!
//! Invalidations must not get lost unnoticed. If the node of the reader cannot send one, or its connection to
//! the other node has changed, it closes the reader's connection. If that node stops responding, the node of
//! the target tells it to empty its cache.

use std::collections::BTreeSet;

use quorate_group::peers::ClientsMessage;
use quorate_group::{ClusterView, ConnectionId, SubscriberLoss};
use quorate_raft::NodeId;
use quorate_store::Key;

use crate::clients::Clients;
use crate::port::RedisPort;
use crate::subscribers::connection;

impl RedisPort {
    /// Returns whether a connection exists, and remembers that another node sends invalidations to it.
    pub(super) fn accept_redirect(&mut self, from: NodeId, target: u64) -> bool {
        let Some(target) = self.clients.find(target) else { return false };
        if let Some(source) = self.others.sources.get_mut(&from) {
            source.redirect_targets.retain(|known| self.clients.get(*known).is_some());
            source.redirect_targets.insert(target);
        }
        true
    }

    /// Sends the invalidations of this turn whose targets are at other nodes.
    pub(super) fn send_invalidations(&mut self, cluster: &mut ClusterView<'_>) {
        for (node, message) in std::mem::take(&mut self.clients.for_other_nodes) {
            let ClientsMessage::Invalidation { reader, .. } = message else { continue };
            if !cluster.send_about_clients(node, message) {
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
        let Some(target) = self.clients.find(target) else {
            return self.others.answers.push((from, ClientsMessage::RedirectBroken(reader), Vec::new()));
        };
        // The node may have been forgotten meanwhile, because it did not respond.
        if let Some(source) = self.others.sources.get_mut(&from) {
            source.redirect_targets.insert(target);
        }
        self.clients.push_invalidation(
            target,
            true,
            Some(keys).filter(|it| !it.is_empty()),
            &mut [None, None],
        );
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

    /// Tells the targets of redirects that all cached keys are outdated.
    pub(super) fn empty_caches(&mut self, targets: &BTreeSet<ConnectionId>) {
        let mut frames = [None, None];
        targets.iter().for_each(|target| self.push_invalidation(*target, true, None, &mut frames));
    }
}
