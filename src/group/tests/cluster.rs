//! A leader and a follower whose disks and network take no time.

use std::rc::Rc;
use std::sync::Arc;

use quorate_base::time::{Instant, Now, Span, WallClock};
use quorate_commands::{Batch, NodeInfo, NodeProcess, ProcessInfo};
use quorate_raft::{Config, Index, Message, Recovered, WriteAck};
use quorate_replica::Replica;
use quorate_store::Store;

use super::network::{IDS, Network};
use crate::peers::PeerMessage;
use crate::{
    ClientBatch, ClientsState, ConnectionId, Group, Outcome, Requester, Shared, SnapshotSchedule,
    StorageRequests,
};

pub(super) const LEADER: usize = 0;
pub(super) const FOLLOWER: usize = 1;
pub(super) const CLIENT: Requester = Requester::Client(ConnectionId(100));

pub(super) struct Cluster {
    pub(super) groups: [Group; 2],
    pub(super) network: Network,
    /// Whether clients of the follower cache values.
    pub(super) has_caches: bool,
    /// Whether the follower stores log entries, but does not learn that they are committed.
    pub(super) is_follower_behind: bool,
}

impl Cluster {
    /// Connects the nodes, and elects the first one.
    pub(super) fn new(network: Network) -> Cluster {
        Cluster::with_stores(network, Store::default)
    }

    pub(super) fn with_latest_version(network: Network) -> Cluster {
        Cluster::with_stores(network, Store::latest)
    }

    fn with_stores(mut network: Network, store: fn() -> Store) -> Cluster {
        network.connect();
        let groups = [(IDS[LEADER], 10), (IDS[FOLLOWER], 1_000)].map(|(id, timeout)| {
            let mut config = Config::new(id, IDS.into());
            config.initial_election_timeout = Span::milliseconds(timeout);
            let replica = Replica::new(config, Recovered::default(), store(), Instant(0), 1);
            Group::new(id, replica, SnapshotSchedule::new(1 << 30, 0, 0), Span::milliseconds(5_000), 1)
        });
        let mut cluster = Cluster { groups, network, has_caches: false, is_follower_behind: false };
        (0..50).for_each(|_| cluster.advance(Span::milliseconds(20)));
        assert!(cluster.groups[LEADER].leads());
        cluster
    }

    pub(super) fn now(&self) -> Now {
        Now { monotonic: self.network.now, wall: WallClock(self.network.now.0 / 1_000) }
    }

    /// Submits a request to a node, and returns its outcome. No time passes.
    pub(super) fn execute(&mut self, node: usize, batch: Batch) -> Outcome {
        let now = self.now();
        self.groups[node].request(now, CLIENT, ClientBatch::new(batch), &mut self.network.nodes[node]);
        self.advance(Span(0));
        self.groups[node].pending.outcomes.pop().expect("the request has ended").1
    }

    /// Lets time pass, and then runs enough turns for a forwarded write.
    pub(super) fn advance(&mut self, span: Span) {
        self.network.now = self.network.now + span;
        [LEADER, FOLLOWER].repeat(6).into_iter().for_each(|node| self.turn(node));
    }

    pub(super) fn turn(&mut self, node: usize) {
        let now = self.now();
        let other = 1 - node;
        let mut storage = StorageRequests::default();
        let messages = self.network.transmit(other);
        let group = &mut self.groups[node];
        let peers = &mut self.network.nodes[node];
        for message in messages {
            match message {
                PeerMessage::Raft(mut envelope, clocks) => {
                    if let Message::Append { commit, .. } | Message::Heartbeat { commit, .. } =
                        &mut envelope.message
                        && self.is_follower_behind
                    {
                        *commit = Index(0);
                    }
                    group.receive_raft(now, IDS[other], envelope, clocks);
                }
                PeerMessage::Progress(_) if self.is_follower_behind => {}
                message => group.receive(now, IDS[other], message, peers),
            }
        }
        group.set_caches(node == FOLLOWER && self.has_caches, peers);
        group.unblock(now, peers);
        group.flush(now, &mut storage);
        group.apply(now, &mut storage);
        if let Some(write) = storage.write {
            group.replica.write_completed(WriteAck(write.sequence));
            group.output.peers.extend(write.then_send);
        }
        group.send_messages(peers);
        group.deliver(now, peers);
    }
}

/// What the group shares with the ports, on a node without clients.
pub(super) fn shared_state(now: Now) -> Shared {
    let clients = ClientsState {
        counts: NodeInfo::default().clients,
        modes: Rc::default(),
        statistics: Rc::default(),
        subscriptions: Rc::default(),
        tracking: Rc::default(),
        denials: Arc::default(),
    };
    let process = NodeProcess { run_id: [0; 20], secret_tag: 0, info: ProcessInfo::default, random: |_| () };
    Shared::new(now, process, clients)
}
