//! The addresses of the other nodes. There are four sources, in the order of priority:
//!
//! 1. the settings of this node, because they can take its network into account;
//! 2. the configuration of the cluster in the log;
//! 3. the hello of the other node itself;
//! 4. third nodes, which forward the addresses that they know.
//!
//! If an address does not work, the next one is tried. For example, when a node was moved, the settings of
//! the others still contain its old address. But an address with TLS in the settings is never replaced by one
//! without: the configuration keeps that with which a node was added.
//!
//! The configuration has the addresses of founders only in its [`Roster`], from cluster version 8 on. They
//! count where the settings have none: copies of the directories with other addresses must not call the
//! original cluster. Without a roster, a leader that joined later finds a founder through the last source.

use std::collections::BTreeMap;

use quorate_net::{Address, Url};
use quorate_raft::{Membership, NodeId};

use crate::members::roster::Roster;

/// The addresses of the other nodes.
#[derive(Debug, Default)]
pub(super) struct PeerAddresses {
    from_settings: BTreeMap<NodeId, Address>,
    /// Addresses in the configuration of the cluster (RAFT.ADD).
    from_membership: BTreeMap<NodeId, Address>,
    /// Addresses from the hellos of the nodes, or from other nodes.
    from_nodes: BTreeMap<NodeId, Address>,
}

/// Maximum number of addresses in `from_nodes`, which other nodes could otherwise fill without limit.
const ANNOUNCED_MAX: usize = 32;

impl PeerAddresses {
    /// The addresses in the settings of this node.
    pub(super) fn new(from_settings: &[(NodeId, Address)]) -> PeerAddresses {
        let from_settings = from_settings.iter().cloned().collect();
        PeerAddresses { from_settings, ..PeerAddresses::default() }
    }

    /// The nodes in the settings of this node.
    pub(super) fn listed(&self) -> impl Iterator<Item = NodeId> {
        self.from_settings.keys().copied()
    }

    /// Replaces the addresses from the configuration of the cluster.
    pub(super) fn configure(&mut self, membership: &Membership, roster: &Roster) {
        let founders = roster.addresses().filter(|(id, _)| !self.from_settings.contains_key(id));
        let texts = founders.chain(membership.members().iter().map(|member| (member.id, &*member.note)));
        self.from_membership =
            texts.filter_map(|(id, text)| Some((id, Address::parse_only(text, Url::Peer).ok()?))).collect();
    }

    /// The address from the last hello of a node, or else from a third node.
    pub(super) fn announced(&self, id: NodeId) -> Option<&Address> {
        self.from_nodes.get(&id)
    }

    /// Records the address that a node has sent in its hello. Returns whether it has changed.
    pub(super) fn record(&mut self, id: NodeId, address: &str) -> bool {
        let has_room = self.from_nodes.len() < ANNOUNCED_MAX || self.from_nodes.contains_key(&id);
        let Some(address) = Address::parse_only(address, Url::Peer).ok().filter(|_| has_room) else {
            return false;
        };
        self.from_nodes.insert(id, address.clone()) != Some(address)
    }

    /// Records the address of node `id` that another node has sent, unless one was already recorded from a
    /// hello or from a third node.
    pub(super) fn record_relayed(&mut self, id: NodeId, address: &str) {
        if !self.from_nodes.contains_key(&id) {
            self.record(id, address);
        }
    }

    /// The addresses to send to other nodes, one for each node: that in the settings, if there is one. Those
    /// in the configuration of the cluster are left out, because all members know them.
    pub(super) fn known(&self) -> BTreeMap<NodeId, Address> {
        let known = self.from_nodes.iter().chain(&self.from_settings);
        known.map(|(id, address)| (*id, address.clone())).collect()
    }

    /// The addresses of a node in the order of priority. Some may be equal.
    pub(super) fn all(&self, id: NodeId) -> impl Iterator<Item = &Address> {
        let sources = [&self.from_settings, &self.from_membership, &self.from_nodes];
        let needs_tls = matches!(self.from_settings.get(&id), Some(Address::Tls(_)));
        let addresses = sources.into_iter().filter_map(move |known| known.get(&id));
        addresses.filter(move |address| !(needs_tls && matches!(address, Address::Tcp(_))))
    }

    /// The address of a node with the highest priority.
    pub(super) fn find(&self, id: NodeId) -> Option<Address> {
        self.all(id).next().cloned()
    }

    /// The address to try after this one has failed.
    pub(super) fn next(&self, id: NodeId, failed: &Address) -> Option<Address> {
        let mut rest = self.all(id).skip_while(|address| *address != failed);
        rest.find(|address| *address != failed).cloned().or_else(|| self.find(id))
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{Change, Index};

    use super::*;

    #[test]
    fn an_address_with_tls_in_the_settings_is_not_replaced_by_one_without() {
        let address = |text| Address::parse_only(text, Url::Peer).unwrap();
        let node = NodeId(4);
        let secure = address("tls:old:2");
        let mut addresses = PeerAddresses::new(&[(node, secure.clone())]);
        let add = Change::Add { id: node, note: "tcp:old:1".into() };
        addresses
            .configure(&Membership::of_voters(&[NodeId(1)]).with_change(&add, Index(1)), &Roster::default());
        assert_eq!(addresses.next(node, &secure), Some(secure.clone()));
        addresses.record(node, "tls:new:2");
        assert_eq!(addresses.next(node, &secure), Some(address("tls:new:2")));
    }

    #[test]
    fn the_roster_has_the_founders_that_the_settings_lack() {
        let unix = |name: &str| Address::Unix(name.into());
        let membership = Membership::of_voters(&[1, 2, 3].map(NodeId));
        let mut roster = Roster::of(&membership);
        roster.name_addresses(&membership, |_| None, |_| Some("unix:/first".into()));
        let moved = |id| (id == NodeId(3)).then(|| "unix:/moved".into());
        roster.name_addresses(&membership, moved, |_| Some("unix:/of-next-leader".into()));
        let mut addresses = PeerAddresses::new(&[(NodeId(1), unix("/settings"))]);
        addresses.configure(&membership, &Roster::of(&membership.clone().with_note(&roster.to_note())));
        for (id, only) in [(1, "/settings"), (2, "/first"), (3, "/moved")] {
            assert_eq!(Vec::from_iter(addresses.all(NodeId(id))), [&unix(only)]);
        }
    }

    #[test]
    fn settings_come_before_the_configuration_and_that_before_announced_addresses() {
        let unix = |name: &str| Address::Unix(name.into());
        let add = |id| Change::Add { id: NodeId(id), note: "unix:/listed".into() };
        let membership = Membership::of_voters(&[NodeId(3)]).with_change(&add(1), Index(1));
        let mut addresses = PeerAddresses::new(&[(NodeId(1), unix("/settings"))]);
        addresses.configure(&membership.with_change(&add(2), Index(2)), &Roster::default());
        for id in [1, 2, 3] {
            assert!(addresses.record(NodeId(id), "unix:/announced"));
            assert!(!addresses.record(NodeId(id), "unix:/announced"), "it is known already");
        }
        addresses.record_relayed(NodeId(3), "unix:/relayed");
        addresses.record_relayed(NodeId(5), "unix:/relayed");
        let found = [1, 2, 3, 4, 5].map(|id| addresses.find(NodeId(id)));
        let expected = ["/settings", "/listed", "/announced", "", "/relayed"];
        assert_eq!(found, expected.map(|name| (!name.is_empty()).then(|| unix(name))));
        assert!(addresses.record(NodeId(5), "unix:/moved"), "a node knows best where it is");
        assert_eq!(addresses.find(NodeId(5)), Some(unix("/moved")));
        for (id, failed, next) in [
            (1, "/settings", "/listed"),
            (1, "/listed", "/announced"),
            (1, "/announced", "/settings"),
            (1, "/forgotten", "/settings"),
            (5, "/moved", "/moved"),
        ] {
            assert_eq!(addresses.next(NodeId(id), &unix(failed)), Some(unix(next)));
        }
    }
}
