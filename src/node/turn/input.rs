//! The first part of a turn: the input from other nodes and from clients.

use std::rc::Rc;

use quorate_base::time::Now;
use quorate_commands::Member;
use quorate_raft::Status;
use quorate_store::NodeVersions;

use crate::buffers::ConnectionKind;
use crate::peers::PeerMessage;
use crate::{Action, Node, Notice};

impl Node {
    /// The first part of a turn: handles the input from other nodes and from clients, and lets the consensus
    /// core produce its log write and its messages.
    pub(super) fn process(&mut self, now: Now) {
        self.check_pause(now);
        self.activate_version(now);
        self.peers.open_connections(now.monotonic, &mut || self.connection_ids.next(ConnectionKind::Peer));
        self.receive_from_peers(now);
        self.check_returned_requests(now);
        if self.shutdown.is_none() {
            self.group.transfer_leadership_if_disk_full(now, &mut self.notices);
        }
        if self.shutdown.is_none() && !self.is_resuming() {
            self.receive_from_clients(now);
            self.receive_from_etcd(now);
        }
        self.set_first_password(now);
        self.check_up_to_date(now);
        self.group.pending.end_pause(now.monotonic);
        if !self.is_resuming() {
            self.group.submit_queue(now, &mut self.peers);
        }
        self.group.continue_reads(now, &mut self.peers);
        let has_caches = !self.clients.tracking.borrow().is_empty();
        self.group.set_caches(has_caches || self.etcd.awaits_changes(), &mut self.peers);
        // The store collects published messages and changed keys only while clients of this node need them.
        let has_subscribers = !self.clients.subscriptions.borrow().is_empty();
        self.group.replica.set_subscribers_and_caches(has_subscribers, has_caches);
        self.group.flush(now, &mut self.storage);
    }

    /// Activates the latest cluster version that all members support. A member that is not connected is
    /// assumed to support only the active version. In a new cluster, which has no version yet, such members
    /// do not count: they have no data.
    fn activate_version(&mut self, now: Now) {
        let NodeVersions { supported, active } = self.peers.identities.versions;
        if self.group.replica.version() >= supported.latest || !self.group.leads() {
            return;
        }
        let latest = |member: &Member| match self.peers.supported(member.id) {
            _ if member.id == self.id => supported.latest,
            Some(supported) => supported.latest,
            None => active.unwrap_or(supported.latest),
        };
        let common = self.members.iter().map(latest).min();
        self.group.replica.activate(now, common.unwrap_or_default());
    }

    /// Handles the messages of other nodes, and the changes of the connections to them.
    fn receive_from_peers(&mut self, now: Now) {
        let mut others = Vec::new();
        // Most messages are for the replica and go there directly.
        self.peers.turn(now.monotonic, &mut |from, message| {
            self.group.silence.record_message(now.monotonic, from);
            match message {
                PeerMessage::Raft(envelope, clocks) => {
                    self.leaders.receive(&envelope);
                    self.group.receive_raft(now, from, envelope, clocks);
                }
                message => others.push((from, message)),
            }
        });
        // A large message may be the reply to a client's request, which must not time out while the message
        // arrives.
        for from in std::mem::take(&mut self.peers.sending_large) {
            self.group.pending.extend_timeouts(now.monotonic, from);
            self.group.silence.record_message(now.monotonic, from);
        }
        self.group.expect_messages(now.monotonic);
        // Clients that have disconnected while they waited in BLPOP are removed before the requests of this
        // turn are handled: an LPUSH must not give its element to such a client.
        self.group.unblock(now, &mut self.peers);
        for (from, message) in others {
            match message {
                PeerMessage::ReportRequest => self.send_report(now, from),
                PeerMessage::Report(text) => self.receive_report(now, from, &text),
                PeerMessage::ClientAddress(address) => {
                    // `members` contains the address, so `configure` has to update it.
                    self.group.output.members_changed |= self.peers.set_client_address(from, address);
                }
                PeerMessage::ClientAddresses(addresses) => {
                    self.group.output.members_changed |= self.peers.set_client_addresses(from, addresses);
                }
                PeerMessage::EtcdUrl(url) => self.peers.set_etcd_url(from, url),
                message => self.group.receive(now, from, message, &mut self.peers),
            }
        }
        if std::mem::take(&mut self.peers.has_lost_data) {
            self.group.replica.data_lost();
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

    /// Handles the requests of clients, and closes connections: those that have kept a permit for too long,
    /// and those that CLIENT KILL has selected.
    fn receive_from_clients(&mut self, now: Now) {
        while let Some(connection) = self.clients.find_expired_permit(now.monotonic) {
            let address = self.clients.get_mut(connection).map(|client| client.state().address.clone());
            self.notices.push(Notice::SlowClient { address: address.unwrap_or_default() });
            self.forget_client(connection);
            self.actions.push(Action::Close(connection, Vec::new()));
        }
        self.clients.resume(now.monotonic);
        self.clients.remove_idle(now.monotonic);
        if self.clients.has_work() {
            self.fine_clock.update(now.monotonic, self.wall_clocks(now).time());
            let info = self.info(now);
            let tracking = Rc::clone(&self.clients.tracking);
            self.clients.handle_requests(now, &info, &mut |client, batch| {
                let has_cache = tracking.borrow().contains(client.0 as u64);
                self.group.request_of_client(now, client, batch, has_cache, &mut self.peers)
            });
            self.deliver_monitored();
            if self.clients.modes.wants_snapshot.take() {
                self.request_snapshot(now);
            }
        }
        self.notices.append(&mut self.clients.notices);
        for (number, end) in std::mem::take(&mut self.clients.unblocked) {
            self.group.blocked.end(number, end);
        }
        for connection in std::mem::take(&mut self.clients.killed) {
            self.forget_client(connection);
            self.actions.push(Action::Close(connection, Vec::new()));
        }
    }

    /// Takes a snapshot for BGSAVE, unless the last one is up to date.
    fn request_snapshot(&mut self, now: Now) {
        let Status { applied, snapshot, .. } = self.group.replica.status();
        if applied > snapshot {
            // If the disk was full, the first request only clears this state.
            let _ = self.group.snapshots.request(applied) || self.group.snapshots.request(applied);
        } else {
            self.last_save = now.wall;
        }
    }

    /// Asks the leader to set the password in `password-file`. Repeats this until the password is set, or is
    /// ignored because the cluster already has users.
    fn set_first_password(&mut self, now: Now) {
        let Some(password) = &mut self.first_password else { return };
        if self.group.replica.status().leader.is_some() {
            let users = self.group.replica.store().users();
            self.notices.extend(password.check_users(now.monotonic, users));
        }
        if let Some((client, batch)) = password.request(now.monotonic) {
            self.group.request(now, client, batch, &mut self.peers);
        }
    }
}
