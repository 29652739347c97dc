//! The connections between two nodes, without sockets.

use std::collections::BTreeMap;

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_base::time::{Instant, Span};
use quorate_raft::{Membership, NodeId};

use crate::peers::{ClientAddresses, ClusterKey, PeerIdentities, PeerMessage, PeerSettings, Peers, Process};
use crate::{Action, ConnectionId, Received};

pub(super) const IDS: [NodeId; 2] = [NodeId(1), NodeId(2)];

/// Two founders of a cluster. A connection has the same id at both ends.
pub(super) struct Network {
    pub(super) nodes: [Peers; 2],
    pub(super) now: Instant,
    connections: usize,
}

impl Network {
    /// Nodes that have not connected yet.
    pub(super) fn new() -> Network {
        let nodes = [founder(IDS[0], IDS[1]), founder(IDS[1], IDS[0])];
        Network { nodes, now: Instant(0), connections: 0 }
    }

    /// Nodes that have completed their handshakes.
    pub(super) fn connected() -> Network {
        let mut network = Network::new();
        network.connect();
        network
    }

    /// Completes the handshakes.
    pub(super) fn connect(&mut self) {
        for from in [0, 1].repeat(4) {
            assert!(self.transmit(from).is_empty());
        }
        assert!(self.nodes[0].is_connected(IDS[1]) && self.nodes[1].is_connected(IDS[0]));
    }

    /// Ends a turn of `nodes[from]`. Returns the messages that the other node receives.
    pub(super) fn transmit(&mut self, from: usize) -> Vec<PeerMessage> {
        let [sender, receiver] = self.nodes.get_disjoint_mut([from, 1 - from]).expect("two nodes");
        sender.open_connections(self.now, &mut || {
            self.connections += 1;
            ConnectionId(self.connections)
        });
        for action in std::mem::take(&mut sender.actions) {
            let Action::Connect(connection, _) = action else { panic!("{action:?}") };
            receiver.accept(connection);
            sender.opened(self.now, connection);
        }
        let mut unsent = Vec::new();
        let mut messages = Vec::new();
        sender.end_turn(self.now, &mut unsent);
        for connection in unsent {
            while let Some(buffers) = sender.buffers(connection).filter(|it| !it.unsent().is_empty()) {
                receiver.receive(connection, buffers.unsent(), Received::All);
                buffers.mark_sent(buffers.unsent().len());
            }
        }
        receiver.turn(self.now, &mut |_, message| messages.push(message));
        receiver.identities_stored(&Ok(()));
        messages
    }
}

fn founder(id: NodeId, other: NodeId) -> Peers {
    let identities = PeerIdentities::new(id, Incarnation(id.0.into()), true, BTreeMap::new());
    let mut peers = peers_with(id, identities);
    peers.configure(Instant(0), &[other], &Membership::of_voters(&IDS));
    peers
}

/// The connections of a node that knows no members yet.
pub(super) fn peers_with(id: NodeId, identities: PeerIdentities) -> Peers {
    let address = |id: NodeId| format!("unix:/node{}", id.0).parse().expect("an address");
    let settings = PeerSettings {
        key: ClusterKey::new(ClusterId(7), b""),
        cluster_name: "quorate".into(),
        id,
        client_addresses: ClientAddresses::default(),
        etcd_url: format!("http://node{}", id.0).into(),
        identities,
        process: Process { number: id.0.into(), pid: 1 },
        addresses: IDS.map(|id| (id, address(id))).into(),
        election_timeout: Span::milliseconds(1_000),
    };
    Peers::new(settings, id.0.into())
}
