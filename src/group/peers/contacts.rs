//! What each node has announced from its settings, this node included. It does so on each new connection.
//!
//! The addresses for clients last as long as the membership, because clients also learn of nodes that are
//! down. The setting `peers` counts while its sender is connected, which can begin before its membership.

use std::collections::BTreeMap;

use quorate_base::limits::{CLIENT_ADDRESS_BYTES_MAX, REPLICAS_MAX};
use quorate_raft::NodeId;

use super::client_addresses::ClientAddresses;

#[derive(Debug, Default)]
struct Contact {
    clients: Option<ClientAddresses>,
    /// If its listeners have roles: where clients in Sentinel mode reach the keys, and the Sentinel.
    sentinel: Option<[ClientAddresses; 2]>,
    etcd_url: Box<str>,
    /// The setting `peers`, if the node has `auto-membership`.
    list: Option<Vec<NodeId>>,
    /// Whether the operator was told that its address for nodes is unknown.
    is_reported: bool,
}

/// One record for each node. Invalid announcements are ignored.
#[derive(Debug)]
pub(super) struct Contacts(BTreeMap<NodeId, Contact>);

impl Contacts {
    pub(super) fn new(own: NodeId, clients: ClientAddresses, etcd_url: Box<str>) -> Contacts {
        Contacts([(own, Contact { clients: Some(clients), etcd_url, ..Contact::default() })].into())
    }

    /// Returns whether something has changed.
    pub(super) fn set_clients(&mut self, id: NodeId, addresses: ClientAddresses) -> bool {
        let contact = self.0.entry(id).or_default();
        // If its listeners still have roles, the next message says so.
        let had_roles = contact.sentinel.take().is_some();
        are_valid(&addresses) && contact.clients.replace(addresses) != contact.clients || had_roles
    }

    pub(super) fn set_sentinel(&mut self, id: NodeId, addresses: [ClientAddresses; 2]) {
        if addresses.iter().all(are_valid) {
            self.0.entry(id).or_default().sentinel = Some(addresses);
        }
    }

    pub(super) fn set_etcd_url(&mut self, id: NodeId, url: Box<str>) {
        if is_address(&url) {
            self.0.entry(id).or_default().etcd_url = url;
        }
    }

    /// An empty list stands for none.
    pub(super) fn set_list(&mut self, id: NodeId, nodes: Vec<NodeId>) {
        self.0.entry(id).or_default().list = (1..=REPLICAS_MAX).contains(&nodes.len()).then_some(nodes);
    }

    /// Records that no address for nodes is known. Returns whether the operator has yet to be told.
    pub(super) fn record_missing_address(&mut self, id: NodeId) -> bool {
        !std::mem::replace(&mut self.0.entry(id).or_default().is_reported, true)
    }

    pub(super) fn retain(
        &mut self,
        is_member: impl Fn(NodeId) -> bool,
        is_connected: impl Fn(NodeId) -> bool,
    ) {
        self.0.retain(|id, _| is_member(*id) || is_connected(*id));
        for (_, contact) in self.0.iter_mut().filter(|(id, _)| !is_member(**id)) {
            *contact = Contact { list: contact.list.take(), ..Contact::default() };
        }
    }

    pub(super) fn clients(&self, id: NodeId) -> Option<&ClientAddresses> {
        self.0.get(&id)?.clients.as_ref()
    }

    pub(super) fn sentinel(&self, id: NodeId) -> Option<&[ClientAddresses; 2]> {
        self.0.get(&id)?.sentinel.as_ref()
    }

    pub(super) fn etcd_url(&self, id: NodeId) -> &str {
        self.0.get(&id).map_or("", |contact| &contact.etcd_url)
    }

    pub(super) fn list(&self, id: NodeId) -> Option<&[NodeId]> {
        self.0.get(&id)?.list.as_deref()
    }
}

fn are_valid(addresses: &ClientAddresses) -> bool {
    is_address(&addresses.tcp) && is_address(&addresses.tls)
}

/// Whether a text from another node is short and has no spaces or line ends, so that it can be part of a
/// reply.
fn is_address(text: &str) -> bool {
    text.len() <= CLIENT_ADDRESS_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_end_with_the_membership_and_a_list_can_precede_it() {
        let mut contacts = Contacts::new(NodeId(1), ClientAddresses::default(), "".into());
        let node = NodeId(2);
        let set = |text: &str| contacts.set_clients(node, ClientAddresses::single(text.into()));
        assert_eq!(["a:1", "a:1", "a b:1", "b:1"].map(set), [true, false, false, true]);
        contacts.set_list(node, vec![node]);
        for (is_member, is_connected) in [(true, false), (false, true), (false, false)] {
            contacts.retain(|_| is_member, |_| is_connected);
            assert_eq!(contacts.clients(node).is_some(), is_member);
            assert_eq!(contacts.list(node).is_some(), is_member || is_connected);
        }
    }
}
