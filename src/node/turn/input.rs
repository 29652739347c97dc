//! The first part of a turn: the input from other nodes and from clients.

use quorate_base::time::Now;
use quorate_commands::Member;
use quorate_group::peers::PeerMessage;
use quorate_group::{ClientPort, ConnectionKind, Notice};
use quorate_raft::NodeId;
use quorate_store::NodeVersions;

use crate::Node;

impl Node {
    /// The first part of a turn: handles the input from other nodes and from clients, and lets the consensus
    /// core produce its log write and its messages.
    pub(super) fn process(&mut self, now: Now) {
        self.group.pending.begin_turn(now.monotonic);
        self.check_pause(now);
        self.group.replica.measure_backlog(now.monotonic);
        self.activate_version(now);
        self.group.replica.identify_cluster(now, &self.shared.process.run_id);
        self.peers
            .open_connections(now.monotonic, &mut || self.shared.connection_ids.next(ConnectionKind::Peer));
        self.receive_from_peers(now);
        self.check_leader(now.monotonic);
        self.check_returned_requests();
        if self.shutdown.is_none() {
            self.group.transfer_leadership_if_disk_full(now, &mut self.shared.notices);
            self.group.transfer_leadership_if_disk_slow(now.monotonic, &mut self.shared.notices);
        }
        if self.shutdown.is_none() && !self.is_resuming() {
            self.for_each_port(|port, cluster| port.handle_requests(now, cluster));
        }
        self.submit_declaration(now);
        let (ports, mut cluster) = self.parts();
        ports.redis.check_up_to_date(now, &mut cluster);
        ports.shards.turn(now, &ports.redis, &mut cluster);
        if !self.is_resuming() {
            self.group.submit_queue(now, &mut self.peers);
        }
        self.group.continue_reads(now, &mut self.peers);
        let awaits_changes = self.ports.for_clients().any(ClientPort::awaits_changes);
        self.group.set_caches(awaits_changes, &mut self.peers);
        // The store collects published messages and changed keys only while clients of this node need them.
        let redis = &self.ports.redis;
        let needs_keys = redis.awaits_changes() || self.ports.shards.is_copying();
        self.group.replica.set_subscribers_and_caches(redis.has_subscribers(), needs_keys);
        self.group.flush(now, &mut self.storage);
    }

    /// Activates the latest cluster version that all members support. A member that is not connected is
    /// assumed to support only the active version. In a new cluster, which has no version yet, such members
    /// do not count: they have no data.
    fn activate_version(&mut self, now: Now) {
        let NodeVersions { supported, active } = self.peers.identities.versions;
        if self.group.replica.version() >= supported.latest {
            return;
        }
        let latest = |member: &Member| match self.peers.supported(member.id) {
            _ if member.id == self.id => supported.latest,
            Some(supported) => supported.latest,
            None => active.unwrap_or(supported.latest),
        };
        let common = self.shared.members.iter().map(latest).min();
        let note = self.group.replica.upgrade(now, common.unwrap_or_default());
        self.shared.notices.extend(note.map(Notice::from));
    }

    /// Handles the messages of other nodes, and the changes of the connections to them.
    fn receive_from_peers(&mut self, now: Now) {
        let (mut others, directory) = (Vec::new(), self.peers.identities.incarnation());
        // Most messages are for the replica and go there directly.
        self.peers.turn(now.monotonic, &mut |from, message| {
            self.group.silence.record_message(now.monotonic, from);
            match message {
                PeerMessage::Raft(envelope, clocks) => {
                    self.leaders.receive(&envelope);
                    self.group.receive_raft(now, from, envelope, clocks);
                }
                // The reply to a later heartbeat depends on it.
                PeerMessage::Progress(progress) => self.group.replica.receive_progress(from, progress),
                PeerMessage::Committed(report) => {
                    self.group.receive_commit_report(now.monotonic, report, directory)
                }
                message => others.push((from, message)),
            }
        });
        // A large message may be the reply to a client's request, which must not time out while the message
        // arrives.
        for from in std::mem::take(&mut self.peers.sending_large) {
            self.group.wait_for_leader(now.monotonic, from, &self.peers);
            self.group.silence.record_message(now.monotonic, from);
        }
        self.group.expect_messages(now.monotonic);
        // Clients that have disconnected while they waited in BLPOP are removed before the requests of this
        // turn are handled: an LPUSH must not give its element to such a client.
        self.group.unblock(now, &mut self.peers);
        for peer in self.peers.lost.iter().chain(&self.peers.connected) {
            self.ports.redis.reconnect(*peer);
        }
        for (from, message) in others {
            self.receive_message(now, from, message);
        }
        if std::mem::take(&mut self.peers.has_lost_data) {
            self.group.replica.data_lost();
        }
        self.group.look_for_successor(now, &mut self.peers);
        // A superseded node must not be added anywhere.
        self.auto_membership.is_enabled &= !self.group.is_superseded();
        self.auto_membership.turn(now, &mut self.group.replica, &mut self.peers);
        let abstains =
            self.group.is_superseded() || self.peers.identities.must_abstain(self.group.lacks_entries());
        self.group.replica.abstain(now, abstains);
        for peer in self.peers.accepted.drain(..) {
            self.group.pending.replies_lost(now.monotonic, peer);
        }
        for peer in std::mem::take(&mut self.peers.lost) {
            self.group.disconnected(now, peer);
            if self.shutdown.is_some_and(|shutdown| shutdown.successor == Some(peer)) {
                self.choose_successor(now);
            }
        }
        for peer in std::mem::take(&mut self.peers.connected) {
            self.group.connected(now, peer, &mut self.peers);
        }
    }

    /// Handles a message that is not for the consensus core.
    fn receive_message(&mut self, now: Now, from: NodeId, message: PeerMessage) {
        if let PeerMessage::State(report) = &message {
            self.start.record_applied(report.applied);
        }
        match message {
            PeerMessage::ReportRequest => {
                self.for_each_port(|port, cluster| port.publish_counts(now.monotonic, cluster));
                let (ports, mut cluster) = self.parts();
                ports.monitor.send_report(now, from, &mut cluster);
            }
            PeerMessage::Report(text) => self.ports.monitor.receive_report(now, from, &text),
            PeerMessage::ClientAddress(address) => {
                // `members` contains the address, so `configure` has to update it.
                self.group.output.members_changed |= self.peers.set_client_address(from, address);
            }
            PeerMessage::ClientAddresses(addresses) => {
                self.group.output.members_changed |= self.peers.set_client_addresses(from, addresses);
            }
            PeerMessage::SentinelAddresses(server, sentinel) => {
                self.peers.set_sentinel_addresses(from, [server, sentinel]);
                self.group.output.members_changed = true;
            }
            PeerMessage::Clients(message) => {
                let (ports, mut cluster) = self.parts();
                ports.redis.receive_from_node(now, from, message, &mut cluster);
            }
            PeerMessage::NoLeases(term) => self.group.replica.record_term_without_leases(term),
            PeerMessage::EtcdUrl(url) => self.peers.set_etcd_url(from, url),
            message => self.group.receive(now, from, message, &mut self.peers),
        }
    }
}
