//! What each node has announced from its settings, this node included. It does so on each new connection.
//!
//! A record lasts while its node is a peer or connected. Clients also learn of members that are down, and a
//! connection can begin before a membership, or outlast one. Invalid announcements are ignored.

use quorate_base::limits::{CLIENT_ADDRESS_BYTES_MAX, REPLICAS_MAX};
use quorate_commands::SentinelAddresses;
use quorate_raft::NodeId;
use quorate_store::Rule;

use super::{ClientAddresses, PeerMessage, Peers};
use crate::Notice;

#[derive(Debug, Default)]
pub(super) struct Contact {
    clients: Option<ClientAddresses>,
    /// If its listeners have roles: where clients in Sentinel mode reach the keys, and the Sentinel.
    sentinel: Option<[ClientAddresses; 2]>,
    etcd_url: Box<str>,
    /// The setting `peers`, if the node has `auto-membership`.
    pub(super) list: Option<Vec<NodeId>>,
    /// Whether the operator was told that its address for nodes is unknown.
    is_reported: bool,
}

impl Contact {
    pub(super) fn new(clients: ClientAddresses, etcd_url: Box<str>) -> Contact {
        Contact { clients: Some(clients), etcd_url, ..Contact::default() }
    }
}

impl Peers {
    /// Where clients reach a node, with or without TLS; empty if that is unknown.
    pub fn client_address(&self, id: NodeId, uses_tls: bool) -> Box<str> {
        let addresses = self.contacts.get(&id).and_then(|contact| contact.clients.as_ref());
        addresses.map_or("", |addresses| addresses.for_client(uses_tls)).into()
    }

    /// Where clients in Sentinel mode reach a node whose listeners have roles.
    pub fn sentinel_addresses(&self, id: NodeId, uses_tls: bool) -> Option<SentinelAddresses> {
        let addresses = self.contacts.get(&id)?.sentinel.as_ref()?;
        let [server, sentinel] = addresses.each_ref().map(|it| it.for_client(uses_tls).into());
        Some(SentinelAddresses { server, sentinel })
    }

    /// The URL of the etcd port of a node; empty if it has none, or if that is unknown.
    pub(crate) fn etcd_url(&self, id: NodeId) -> &str {
        self.contacts.get(&id).map_or("", |contact| &contact.etcd_url)
    }

    /// The setting `peers` of a node that is connected, and has `auto-membership`.
    pub(crate) fn list_of(&self, id: NodeId) -> Option<&[NodeId]> {
        self.contacts.get(&id)?.list.as_deref().filter(|_| self.incoming.is_connected(id))
    }

    /// A node of an earlier release has announced its only address for clients. Returns whether that is new.
    pub fn set_client_address(&mut self, id: NodeId, address: Box<str>) -> bool {
        self.set_client_addresses(id, ClientAddresses::single(address))
    }

    /// A node has announced its addresses for clients. Returns whether they are new, and those of a peer.
    pub fn set_client_addresses(&mut self, id: NodeId, addresses: ClientAddresses) -> bool {
        let Some(contact) = self.contact(id) else { return false };
        // If its listeners still have roles, the next message says so.
        let had_roles = contact.sentinel.take().is_some();
        let is_new = are_valid(&addresses) && contact.clients.as_ref() != Some(&addresses);
        if is_new {
            contact.clients = Some(addresses);
        }
        (is_new || had_roles) && self.identities.is_peer(id)
    }

    /// Sets where clients in Sentinel mode reach the keys of a node, and its Sentinel.
    pub fn set_sentinel_addresses(&mut self, id: NodeId, addresses: [ClientAddresses; 2]) {
        if let Some(contact) = self.contact(id).filter(|_| addresses.iter().all(are_valid)) {
            contact.sentinel = Some(addresses);
        }
    }

    /// A node has announced the URL of its etcd port.
    pub fn set_etcd_url(&mut self, id: NodeId, url: Box<str>) {
        if let Some(contact) = self.contact(id).filter(|_| is_address(&url)) {
            contact.etcd_url = url;
        }
    }

    /// Handles [`PeerMessage::Listed`]. An empty list stands for none.
    pub(crate) fn record_list(&mut self, from: NodeId, nodes: Vec<NodeId>) {
        if let Some(contact) = self.contact(from) {
            contact.list = (1..=REPLICAS_MAX).contains(&nodes.len()).then_some(nodes);
        }
        self.has_roster_news = true;
    }

    /// Tells the operator once that the address of a peer is unknown.
    pub(super) fn report_missing_address(&mut self, id: NodeId) {
        if let Some(contact) = self.contact(id).filter(|contact| !contact.is_reported) {
            contact.is_reported = true;
            self.notices.push(Notice::NoAddress { of: id });
        }
    }

    /// Tells the node `to` where clients reach this node: at its Redis port, in Sentinel mode, and at its
    /// etcd port. The receiver passes these addresses on to its clients. It gets only the messages that its
    /// release supports; each `Rule` names such a feature.
    pub(super) fn send_contact(&mut self, to: NodeId) {
        let own = &self.contacts[&self.id];
        let clients = own.clients.clone().unwrap_or_default();
        let sentinel = own.sentinel.clone();
        // Earlier releases store only one address for each node.
        if self.supports(to, Rule::SeveralClientAddresses) {
            self.send(to, &PeerMessage::ClientAddresses(clients));
        } else {
            self.send_if_supported(
                to,
                Rule::NodeAnnouncements,
                &PeerMessage::ClientAddress(clients.first().into()),
            );
        }

        // Only a node whose listeners have roles has separate addresses for clients in Sentinel mode: one for
        // the keys (`server`), and one for the Sentinel. They must be sent second, because the message above
        // makes the receiver forget them.
        if let Some([server, sentinel]) = sentinel {
            self.send_if_supported(
                to,
                Rule::ListenerRoles,
                &PeerMessage::SentinelAddresses(server, sentinel),
            );
        }

        let url = self.etcd_url(self.id).into();
        self.send_if_supported(to, Rule::NodeAnnouncements, &PeerMessage::EtcdUrl(url));
    }

    pub(super) fn forget_contacts(&mut self) {
        let contacts = std::mem::take(&mut self.contacts);
        self.contacts = contacts.into_iter().filter(|(id, _)| self.needs_contact(*id)).collect();
    }

    fn needs_contact(&self, id: NodeId) -> bool {
        id == self.id || self.identities.is_peer(id) || self.incoming.is_connected(id)
    }

    fn contact(&mut self, id: NodeId) -> Option<&mut Contact> {
        self.needs_contact(id).then(|| self.contacts.entry(id).or_default())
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
