//! The first part of a turn: the input from other nodes and from clients.

use quorate_base::time::Now;
use quorate_group::peers::PeerMessage;
use quorate_group::{ClientPort, ConnectionKind, Duty};
use quorate_raft::NodeId;

use crate::Node;

impl Node {
    /// The first part of a turn: handles the input from other nodes and from clients, and lets the consensus
    /// core produce its log write and its messages.
    pub(super) fn process(&mut self, now: Now) {
        self.group.pending.begin_turn(now.monotonic);
        self.check_pause(now);
        self.group.begin_turn(now, &self.peers, &mut self.shared);

        self.receive_from_peers(now);
        self.check_leadership(now);
        self.submit_requests(now);
        self.select_changes();

        self.group.flush(now, &mut self.storage);
    }

    /// Forgets a leader that is down, and hands over the leadership if this node cannot keep it.
    fn check_leadership(&mut self, now: Now) {
        self.check_leader(now.monotonic);
        self.check_successor(now);

        if self.may(Duty::HandOver) {
            self.group.transfer_leadership_if_disk_full(now, &mut self.shared.notices);
            self.group.transfer_leadership_if_disk_slow(now.monotonic, &mut self.shared.notices);
        }
    }

    /// Submits the new requests of clients, those of the node itself, and those that have waited.
    fn submit_requests(&mut self, now: Now) {
        self.check_returned_requests();
        if self.may(Duty::TakeRequests) {
            self.for_each_port(|port, cluster| port.handle_requests(now, cluster));
        }

        self.submit_declaration(now);
        let (ports, mut cluster) = self.parts();
        ports.redis.check_up_to_date(now, &mut cluster);
        ports.shards.turn(now, &ports.redis, &mut cluster);

        if self.may(Duty::SubmitQueue) {
            self.group.submit_queue(now, &mut self.peers);
        }
        self.group.continue_reads(now, &mut self.peers);
    }

    /// Lets the store collect published messages and changed keys only while clients of this node need them.
    fn select_changes(&mut self) {
        let awaits_changes = self.ports.for_clients().any(ClientPort::awaits_changes);
        self.group.set_caches(awaits_changes, &mut self.peers);

        let redis = &self.ports.redis;
        let needs_keys = redis.awaits_changes() || self.ports.shards.is_copying();
        self.group.collect_changes(redis.has_subscribers(), needs_keys);
    }

    /// Opens the missing connections to other nodes, handles the messages of these nodes, and then the
    /// connections that were lost or established in this turn.
    fn receive_from_peers(&mut self, now: Now) {
        self.peers
            .open_connections(now.monotonic, &mut || self.shared.connection_ids.next(ConnectionKind::Peer));

        // Most messages are for the replica and go there directly. The others are handled afterwards, because
        // they may need `peers`, which is borrowed meanwhile. `directory` identifies this node's data
        // directory.
        let mut others = Vec::new();
        let directory = self.peers.identities.incarnation();
        self.peers.turn(now.monotonic, &mut |from, message| {
            // A leadership transfer is noted, to explain the next change of the leader.
            if let PeerMessage::Raft(envelope, _) = &message {
                self.leaders.receive(envelope);
            }
            if let Some(other) = self.group.receive_in_order(now, from, message, directory) {
                others.push((from, other));
            }
        });

        // `sending_large` has the nodes from which a part of a large message has arrived. Such a node is not
        // silent. If it leads, the message may be the reply to a client's request, which must not time out.
        for from in std::mem::take(&mut self.peers.sending_large) {
            self.group.wait_for_leader(now.monotonic, from, &self.peers);
            self.group.silence.record_message(now.monotonic, from);
        }

        // Updates which nodes are watched for silence.
        self.group.expect_messages(now.monotonic);

        // Clients that have disconnected while they waited in BLPOP are removed before the requests of this
        // turn are handled: an LPUSH must not give its element to such a client.
        self.group.unblock(now, &mut self.peers);

        // Messages that the Redis port has exchanged with these nodes may be lost.
        for peer in self.peers.lost.iter().chain(&self.peers.connected) {
            self.ports.redis.reconnect(*peer);
        }
        for (from, message) in others {
            self.receive_message(now, from, message);
        }

        // The messages may have shown that the place of this node in its cluster has changed.
        self.group.end_input(now, &mut self.auto_membership, &mut self.peers);

        for peer in std::mem::take(&mut self.peers.lost) {
            self.group.disconnected(now, peer);
            if self.shutdown.is_some_and(|shutdown| shutdown.successor == Some(peer)) {
                // This leader is shutting down, and the node that was to take over is gone.
                self.choose_successor(now);
            }
        }
        for peer in std::mem::take(&mut self.peers.connected) {
            self.group.connected(now, peer, &mut self.peers);
        }
    }

    /// Handles a message of another node that is not for the consensus core: passes it to the port that it
    /// concerns, records the addresses in it, or leaves it to the Raft group, which handles forwarded
    /// requests and the rest.
    fn receive_message(&mut self, now: Now, from: NodeId, message: PeerMessage) {
        // After its start, this node is not ready until it has applied as much of the log as the others
        // report.
        if let PeerMessage::State(report) = &message {
            self.start.record_applied(report.applied);
        }

        match message {
            // The monitor (the HTTP port) of the other node asks for this node's state. The ports first
            // update the counts that are too expensive to keep current.
            PeerMessage::ReportRequest => {
                self.for_each_port(|port, cluster| port.publish_counts(now.monotonic, cluster));
                let (ports, mut cluster) = self.parts();
                ports.monitor.send_report(now, from, &mut cluster);
            }
            PeerMessage::Report(text) => self.ports.monitor.receive_report(now, from, &text),
            // The next three messages say where clients reach the sender. The list of members for clients
            // contains these addresses, so `members_changed` has it built again.
            PeerMessage::ClientAddress(address) => {
                if self.peers.set_client_address(from, address) {
                    self.group.output.members_changed = true;
                }
            }
            PeerMessage::ClientAddresses(addresses) => {
                if self.peers.set_client_addresses(from, addresses) {
                    self.group.output.members_changed = true;
                }
            }
            PeerMessage::SentinelAddresses(server, sentinel) => {
                self.peers.set_sentinel_addresses(from, [server, sentinel]);
                self.group.output.members_changed = true;
            }
            // A message about the Redis clients of one of the two nodes.
            PeerMessage::Clients(message) => {
                let (ports, mut cluster) = self.parts();
                ports.redis.receive_from_node(now, from, message, &mut cluster);
            }
            PeerMessage::EtcdUrl(url) => self.peers.set_etcd_url(from, url),
            message => self.group.receive(now, from, message, &mut self.peers),
        }
    }
}
