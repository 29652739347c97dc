//! Connections with the other nodes: one in each direction for each of them.
//!
//! Raft assumes that a message comes from the node that it names, and that this node still has its disk. A
//! TCP connection proves neither, and can also stall or fill the memory. For example, node 2 returns with an
//! empty disk, and calls node 1. The [`handshake`] shows that it has the secret, but [`identities`] has
//! recorded another directory for it, so it is rejected before it can vote.
//!
//! Invariant: no message reaches the group before its sender is accepted, and a new identity is on the disk.
//!
//! A node sends on the connections that it has opened (`Outgoing`), and receives on those that others have
//! opened (`Incoming`). So two nodes never have to agree on which of two connections counts, and a
//! connection that fails in one direction affects only that direction. Each connection begins with a
//! [`handshake`].
//!
//! TCP delivers in order, so a lost packet delays everything after it. If a large append is delayed, so are
//! the heartbeats after it, and the followers would elect another leader although this leader works. So while
//! a follower has not replied to the last append, the leader sends a copy of each heartbeat on the connection
//! that the follower has opened. The follower replies to the copy on the connection that the leader has
//! opened. Apart from that, a node sends nothing on a connection that it has accepted after the handshake.
//!
//! A node connects to every node to which its consensus core may have to send messages. It also connects to
//! nodes that have connected to it although they are not members in its configuration. That configuration may
//! be outdated: such a node may have joined since, may even be the leader, and needs replies.
//!
//! Messages that cannot be sent are dropped: the consensus core repeats those that matter. So a follower that
//! does not read its messages needs only a buffer of limited size (R24).
//!
//! Known limitation: a leader whose large packets never arrive, while small ones do, remains the leader and
//! commits nothing.

mod addresses;
mod busy;
mod client_addresses;
mod clients_message;
pub(crate) mod clock_check;
mod cluster_key;
mod contacts;
mod flow_control;
pub mod handshake;
pub mod identities;
mod incoming;
mod inquiries;
pub(crate) mod message;
mod outbox;
mod outgoing;
mod output_limit;
pub(crate) mod records;
pub(crate) mod silence;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use addresses::PeerAddresses;
pub use busy::BusyHeartbeats;
pub use client_addresses::ClientAddresses;
pub use clients_message::{ClientsAnswer, ClientsMessage, ClientsQuestion};
pub use cluster_key::{BETWEEN_SHARDS, ClusterKey, Mac};
use contacts::Contact;
use handshake::Greeting;
pub use identities::{Hello, PeerIdentities, Process, Rejection};
pub use incoming::Caller;
use incoming::Changes;
pub(crate) use incoming::Incoming;
use inquiries::Inquiries;
pub use message::PeerMessage;
pub use outbox::Outbox;
pub(crate) use outgoing::call_interval_max;
use outgoing::{Outgoing, OutgoingState, Response, Timeouts};
use quorate_base::codec;
use quorate_base::identity::ClusterId;
use quorate_base::limits::{PEER_OUTPUT_RESERVE_BYTES, READ_BYTES_PER_TURN};
use quorate_base::prng::Prng;
use quorate_base::small_map::SmallMap;
use quorate_base::time::{Instant, Span};
use quorate_net::Address;
use quorate_raft::{Index, Membership, Message, NodeId, Term};
use quorate_store::{ClusterVersion, Rule, SupportedVersions};
use quorate_wire::frame::append_frame;
use serde::Serialize;
use smallvec::SmallVec;

use crate::{Action, Buffers, ConnectionId, Notice, Read, Received};

/// Maximum number of unauthenticated connections, in addition to one for each other node.
const PENDING_MAX: usize = 8;

/// Maximum number of connected nodes that are not members, as far as this node knows.
const NON_MEMBERS_MAX: usize = 8;

/// The cause that is reported if the other node has not answered in time.
const NO_ANSWER: &str = "no answer";

/// The identity and address of this node, and those of the others.
#[derive(Clone, Debug)]
pub struct PeerSettings {
    /// The cluster and its secret.
    pub key: ClusterKey,
    /// The name of the cluster.
    pub cluster_name: Box<str>,
    /// The id of this node.
    pub id: NodeId,
    /// Where clients reach this node.
    pub client_addresses: ClientAddresses,
    /// Where clients reach the etcd port of this node, as an URL; empty if it has none.
    pub etcd_url: Box<str>,
    /// The identities of the other nodes.
    pub identities: PeerIdentities,
    /// Distinguishes this process from other processes of the same node.
    pub process: Process,
    /// The addresses of nodes in the settings, this node included. The node sends its own address to the
    /// others.
    pub addresses: Vec<(NodeId, Address)>,
    /// The election timeout: other timeouts depend on it.
    pub election_timeout: Span,
}

/// All connections with other nodes.
#[derive(Debug)]
pub struct Peers {
    key: ClusterKey,
    /// Which processes this node accepts as its peers.
    pub identities: PeerIdentities,
    /// Nodes whose identities are being stored. Until that is done, this node sends nothing, and accepts no
    /// new connection of these nodes.
    pub storing: BTreeSet<NodeId>,
    /// Distinguishes this process from other processes of the same node.
    process: Process,
    /// The id of this node.
    id: NodeId,
    pub(super) cluster_name: Arc<str>,
    /// The address at which the other nodes reach this node; empty if the settings do not contain it.
    own_address: Box<str>,
    addresses: PeerAddresses,
    contacts: BTreeMap<NodeId, Contact>,
    /// Whether the members, their directories or their lists have changed since a leader has last compared
    /// them with the roster.
    pub(crate) has_roster_news: bool,
    timeouts: Timeouts,
    /// The connections that this node opens, and on which it sends.
    outgoing: SmallMap<NodeId, Outgoing>,
    /// The limit for the output of each of them that follows the free memory, in bytes.
    output_bytes_max: usize,
    /// The connections that other nodes have opened, and on which this node receives.
    pub incoming: Incoming,
    pub(crate) inquiries: Inquiries,
    /// Whether another node has rejected this node since the last turn because its data is missing.
    pub has_lost_data: bool,
    /// Nodes to which a connection was opened since the last turn.
    pub connected: Vec<NodeId>,
    /// Nodes to which the connection was lost since the last turn.
    pub lost: Vec<NodeId>,
    /// Nodes whose connections to this node were accepted since the last turn. Their messages on an earlier
    /// connection may be lost.
    pub accepted: Vec<NodeId>,
    /// Nodes that are sending a large message, of which another part has arrived since the last turn.
    pub sending_large: Vec<NodeId>,
    prng: Prng,
    /// Connections to open or close.
    pub actions: Vec<Action>,
    /// Events for the operator.
    pub notices: Vec<Notice>,
}

impl Peers {
    /// A node that has no connections yet.
    pub fn new(settings: PeerSettings, seed: u64) -> Peers {
        let PeerSettings { key, id, identities, process, addresses, election_timeout, .. } = settings;
        let mut prng = Prng::new(seed);
        let timeouts = Timeouts::new(election_timeout);
        let own = addresses.iter().find(|(other, _)| *other == id);
        let notices = Vec::from_iter(identities.has_lost_disk().then_some(Notice::DiskLost));

        Peers {
            incoming: Incoming::new(key.clone(), timeouts.answer, prng.next_u64()),
            key,
            identities,
            storing: BTreeSet::new(),
            process,
            cluster_name: settings.cluster_name.into(),
            id,
            own_address: own.map_or_else(Box::default, |(_, address)| address.to_string().into()),
            addresses: PeerAddresses::new(&addresses),
            contacts: [(id, Contact::new(settings.client_addresses, settings.etcd_url))].into(),
            has_roster_news: true,
            timeouts,
            outgoing: SmallMap::default(),
            output_bytes_max: usize::MAX,
            inquiries: Inquiries::default(),
            has_lost_data: false,
            connected: Vec::new(),
            lost: Vec::new(),
            accepted: Vec::new(),
            sending_large: Vec::new(),
            prng,
            actions: Vec::new(),
            notices,
        }
    }

    /// The address of a node: that of the connection to it, if there is one.
    pub fn address(&self, id: NodeId) -> Option<String> {
        let connected = self.outgoing.get(id).filter(|outgoing| outgoing.is_connected());
        let address = connected.map(|outgoing| outgoing.address.clone()).or_else(|| self.addresses.find(id));
        address.map(|address| address.to_string())
    }

    /// The address that this node, or one that is connected to it, has for itself.
    pub(crate) fn announced_address(&self, id: NodeId) -> Option<String> {
        if id == self.id {
            return self.address(id);
        }
        self.addresses.announced(id).filter(|_| self.incoming.is_connected(id)).map(Address::to_string)
    }

    /// Records the address that a node has named as its own, without a connection.
    pub(crate) fn record_announced_address(&mut self, id: NodeId, address: &str) {
        self.addresses.record(id, address);
    }

    /// The other nodes in the setting `peers`.
    pub fn listed(&self) -> impl Iterator<Item = NodeId> {
        self.addresses.listed().filter(|id| *id != self.id)
    }

    /// The address of a node with the highest priority.
    pub(crate) fn first_address(&self, id: NodeId) -> Option<Address> {
        self.addresses.find(id)
    }

    /// The nodes at whose addresses a process runs that has rejected this node, or was rejected by it.
    pub(crate) fn rejecting(&self) -> impl Iterator<Item = (NodeId, &Address)> {
        let rejecting = self.outgoing.iter().filter(|(_, it)| !it.rejection.is_empty() && !it.is_connected());
        rejecting.map(|(id, outgoing)| (id, &outgoing.address))
    }

    /// The id of the cluster.
    pub(super) fn cluster(&self) -> ClusterId {
        self.key.cluster
    }

    /// Computes a MAC for a statement with the secret of the cluster. The tokens of etcd clients use this, so
    /// that every node can verify them.
    pub(super) fn sign(&self, statement: &impl Serialize) -> Mac {
        self.key.sign(statement)
    }

    /// The secret of the cluster, for frames with another cluster id.
    pub(super) fn key_for(&self, cluster: ClusterId) -> ClusterKey {
        let mut key = self.key.clone();
        key.cluster = cluster;
        key
    }

    /// Whether a node of this cluster has computed this MAC.
    pub(super) fn verify(&self, statement: &impl Serialize, mac: Mac) -> bool {
        self.key.verify(statement, mac)
    }

    /// Adapts the connections to a new membership. `peers` are the nodes to which Raft may have to send
    /// messages. This node keeps a connection to each of them, and to other nodes only while those are
    /// connected to this node. Incoming connections that the membership no longer allows are closed.
    pub fn configure(&mut self, now: Instant, peers: &[NodeId], membership: &Membership) {
        let own_added_by_before = self.identities.own_added_by();

        // A leader must compare the new members with the roster, the list of their data directories in the
        // log.
        self.has_roster_news = true;
        // The records of these directories may change. They are stored before anything is sent.
        self.storing.extend(self.identities.configure(peers, membership));

        // The membership has addresses, too. The client addresses of nodes that are gone are dropped.
        self.addresses.configure(membership, self.identities.roster());
        self.forget_contacts();

        // This node has learned which log entry added it to the cluster. The other nodes record its data
        // directory only after a hello that names this entry.
        if self.identities.own_added_by() != own_added_by_before {
            self.repeat_hellos();
        }

        // A connected node may have been replaced by another member with the same id.
        let Peers { identities, storing, actions, notices, .. } = self;
        self.incoming.check_again(identities, storing, actions, notices);

        // If the address of a peer is unknown, an existing connection to that peer is kept.
        for id in peers {
            match self.addresses.find(*id) {
                Some(address) => self.connect(now, *id, address),
                None if self.outgoing.contains_key(*id) => {}
                None => self.report_missing_address(*id),
            }
        }
        self.close_unneeded();
    }

    /// Looks for the entry that added this node in the last membership before its uncommitted removal. A
    /// process that has started since would otherwise keep waiting for that entry, and not vote.
    pub(super) fn recall_own_entry(&mut self, earlier: &Membership) {
        if self.identities.waits_for_entry() {
            self.identities.find_own_entry(earlier);
            if self.identities.own_added_by().is_some() {
                self.repeat_hellos();
            }
        }
    }

    /// Stores that no log entry before this one adds this node to the cluster.
    pub(super) fn expect_addition(&mut self, first_entry: Index) {
        if first_entry > self.identities.stored_first_entry() {
            self.identities.set_first_entry(first_entry);
            self.storing.insert(self.id);
        }
    }

    /// Handles [`PeerMessage::FirstEntry`]. A founder may get it from another cluster that was bootstrapped
    /// with the same settings.
    pub(super) fn receive_first_entry(&mut self, first_entry: Index) {
        if !self.identities.is_founder() && self.identities.own_added_by() < Some(first_entry) {
            self.expect_addition(first_entry);
        }
    }

    /// Sends the hello again, after this node has learned which log entry added it to the cluster.
    fn repeat_hellos(&mut self) {
        for (to, outgoing) in self.outgoing.iter_mut().filter(|(_, outgoing)| outgoing.has_sent_hello()) {
            outgoing.repeat_hello(&self.key, self.identities.hello(to, self.process, &self.own_address));
        }
    }

    /// Connects to the node `to`. An existing connection is kept if its address is still known and the node
    /// was not removed and added again since. Otherwise the connection may lead to a process that hangs, or
    /// to the former machine of the node.
    fn connect(&mut self, now: Instant, to: NodeId, address: Address) {
        let added_by = self.identities.added_by(to);
        let addresses = &self.addresses;
        let is_known = |outgoing: &&mut Outgoing| addresses.all(to).any(|known| *known == outgoing.address);
        if let Some(outgoing) = self.outgoing.get_mut(to).filter(is_known) {
            let is_same = added_by.is_none_or(|added_by| {
                outgoing.added_by == Some(added_by) || self.incoming.is_connected_as(to, added_by)
            });
            outgoing.added_by = added_by.or(outgoing.added_by);
            if is_same {
                return;
            }
        }
        self.close(now, to);
        self.outgoing.insert(to, Outgoing::new(address, added_by, &self.timeouts));
    }

    /// Closes the connection to a node. This node connects again after a pause.
    fn close(&mut self, now: Instant, to: NodeId) {
        let Some(outgoing) = self.outgoing.get_mut(to) else { return };
        if outgoing.is_connected() {
            self.lost.push(to);
        }
        self.actions.extend(outgoing.connection().map(|connection| Action::Close(connection, Vec::new())));
        outgoing.close(now, &self.timeouts, &mut self.prng);
    }

    /// Closes connections to nodes that are not peers and are not connected to this node.
    fn close_unneeded(&mut self) {
        let Peers { outgoing, incoming, identities, actions, .. } = self;
        outgoing.retain(|id, outgoing| {
            let is_needed = identities.is_peer(id) || incoming.is_connected(id);
            if !is_needed {
                actions.extend(outgoing.connection().map(|connection| Action::Close(connection, Vec::new())));
            }
            is_needed
        });
    }

    /// A connection to the peer port was accepted. The caller is not authenticated yet.
    pub fn accept(&mut self, connection: ConnectionId) {
        self.incoming.add(connection, self.outgoing.keys().count() + PENDING_MAX, &mut self.actions);
    }

    /// The node to which this connection was opened, if this node has opened it.
    fn outgoing_at(&mut self, connection: ConnectionId) -> Option<(NodeId, &mut Outgoing)> {
        self.outgoing.iter_mut().find(|(_, outgoing)| outgoing.connection() == Some(connection))
    }

    /// A connection that this node requested is open.
    pub fn opened(&mut self, now: Instant, connection: ConnectionId) {
        self.inquiries.opened(connection);
        let found = self.outgoing.iter_mut().find(|(_, outgoing)| outgoing.connection() == Some(connection));
        if let Some((to, outgoing)) = found {
            let hello = self.identities.hello(to, self.process, &self.own_address);
            let greeting = Greeting::new(hello, self.prng.next_u64(), &self.key);
            outgoing.opened(now, &self.key, greeting, &self.timeouts);
        }
    }

    /// A connection has failed, or could not be opened. An incoming one is only forgotten. For an outgoing
    /// one, the operator is told, and the next attempt is scheduled.
    pub fn disconnected(&mut self, now: Instant, connection: ConnectionId, cause: &str) {
        // The connection may also be one of the short ones on which a node asks to join the cluster.
        self.inquiries.disconnected(connection, cause);

        if self.incoming.remove(connection) {
            return;
        }

        let Some((to, outgoing)) = self.outgoing_at(connection) else { return };
        // `is_lost`: was the handshake of this connection complete? If it was, messages may be lost, and
        // the group learns that from `self.lost`.
        let is_lost = outgoing.is_connected();
        // `was_connected`: was the operator told of the connection? After a rejection, that report is
        // delayed. For the operator, an unreported connection is a failed attempt, which is reported only
        // once for each address and cause.
        let was_connected = outgoing.is_connection_reported();
        if was_connected || outgoing.record_failure(cause) {
            let address = outgoing.address.clone();
            let cause = cause.to_owned();
            self.notices.push(Notice::Disconnected { from: to, address, was_connected, cause });
        }

        if is_lost {
            self.lost.push(to);
        }

        let Peers { outgoing, timeouts, prng, .. } = self;
        outgoing.get_mut(to).expect("the connection was just found").fail(now, timeouts, prng);
    }

    /// There may be something to read from a connection with another node.
    pub fn mark_readable(&mut self, connection: ConnectionId) {
        self.inquiries.mark_readable(connection);
        if !self.incoming.mark_readable(connection)
            && let Some((_, outgoing)) = self.outgoing_at(connection)
        {
            outgoing.mark_readable();
        }
    }

    /// Appends the connections from which to read.
    pub fn reads(&self, reads: &mut Vec<Read>) {
        self.incoming.reads(reads);
        self.inquiries.reads(reads);
        let readable = self.outgoing.values().filter(|outgoing| outgoing.wants_input());
        let readable = readable.filter_map(Outgoing::connection);
        reads.extend(readable.map(|connection| Read { connection, budget: READ_BYTES_PER_TURN }));
    }

    /// Appends received bytes to the input of a connection. [`Peers::turn`] processes them.
    pub fn receive(&mut self, connection: ConnectionId, bytes: &[u8], received: Received) {
        if self.incoming.receive(connection, bytes, received) {
            self.inquiries.received.extend(self.incoming.take_inquiry(connection));
        } else if let Some((_, outgoing)) = self.outgoing_at(connection) {
            outgoing.receive(bytes, received);
        } else {
            self.actions.extend(self.inquiries.receive(connection, bytes, received));
        }
    }

    /// Takes the steps of outgoing connections whose time has come: gives up attempts that take too long,
    /// reports the nodes that accept this node again after a rejection, and opens the connections whose pause
    /// is over.
    pub fn open_connections(&mut self, now: Instant, next_id: &mut impl FnMut() -> ConnectionId) {
        // Inquiries, such as a request to join the cluster, have short connections of their own.
        self.inquiries.open_connections(now, next_id, &mut self.actions);

        for (id, outgoing) in self.outgoing.iter_mut() {
            // The other node has not accepted the connection, or not answered the hello, in time.
            if let OutgoingState::Opening(connection, until) | OutgoingState::Greeting(connection, until) =
                outgoing.state
                && until <= now
            {
                // Only the first failure with this address and cause is reported.
                if outgoing.record_failure(NO_ANSWER) {
                    let address = outgoing.address.clone();
                    let cause = NO_ANSWER.to_owned();
                    let was_connected = false;
                    self.notices.push(Notice::Disconnected { from: id, address, was_connected, cause });
                }
                self.actions.push(Action::Close(connection, Vec::new()));
                outgoing.close(now, &self.timeouts, &mut self.prng);
            }

            // After a rejection, a new connection is not reported at once, because it will probably be
            // rejected, too. This connection has lasted until its deadline, so the other node has accepted
            // it.
            if let OutgoingState::Connected(_, until) = outgoing.state
                && until <= now
                && !outgoing.is_connection_reported()
            {
                outgoing.rejection.clear();
                let address = outgoing.address.clone();
                self.notices.push(Notice::Connected { to: id, address, attempts: 1 });
            }

            if matches!(outgoing.state, OutgoingState::Closed(at) if at <= now) {
                let connection = next_id();
                // A node can have several known addresses. After a failed attempt, try the next one.
                if outgoing.attempts > 0
                    && let Some(address) = self.addresses.next(id, &outgoing.address)
                {
                    outgoing.address = address;
                }
                outgoing.open(now, connection, &self.timeouts);
                self.actions.push(Action::Connect(connection, outgoing.address.clone()));
            }
        }
    }

    /// Processes the input of all connections with other nodes, once in each turn of the event loop. Passes
    /// the messages to `take`, except for those that relay the address of a node, which are recorded here.
    /// Also advances the handshakes, and connects back to the nodes that were accepted.
    pub fn turn(&mut self, now: Instant, take: &mut impl FnMut(NodeId, PeerMessage)) {
        if self.incoming.has_input() {
            // The connections are borrowed while messages are parsed. So the replies to Raft messages
            // (`answered`) and the relayed addresses are only collected, and handled afterwards.
            let mut answered = SmallVec::<[_; 8]>::new();
            let mut addresses = Vec::new();
            let mut take = |from: NodeId, message: PeerMessage| {
                if let PeerMessage::Address(id, address) = message {
                    return addresses.push((id, address));
                }
                answered.extend(replied_to(&message).map(|sent_at| (from, sent_at)));
                take(from, message);
            };

            let Peers { identities, storing, outgoing, incoming, actions, notices, .. } = self;
            // Only a few nodes that are not members can be connected at the same time.
            let may_connect = |id: NodeId, identities: &PeerIdentities| {
                let non_members = outgoing.keys().filter(|id| !identities.is_peer(*id));
                outgoing.contains_key(id) || non_members.count() < NON_MEMBERS_MAX
            };
            let changes = incoming.turn(
                now,
                (identities, storing),
                &may_connect,
                &mut take,
                (&mut *actions, &mut *notices),
            );

            // `unanswered` is the time of the last Raft message that still lacks a reply. While it is set,
            // heartbeats may be stuck behind that message, and are copied to the other connection. A reply
            // shows that the answered message, and all earlier ones, have arrived.
            for (id, sent_at) in answered {
                if let Some(outgoing) = self.outgoing.get_mut(id) {
                    outgoing.unanswered = outgoing.unanswered.filter(|last| *last > sent_at);
                }
            }

            // A new member repeats its hello just before it acknowledges the entry that added it. The leader
            // must name its directory in this turn, or the promotion would come first (D16).
            self.has_roster_news |= changes.has_repeated_hello;

            self.apply_changes(now, &changes);
            self.sending_large = changes.sending_large;
            self.record_addresses(now, addresses);
        }

        // The connections that this node has opened only bring challenges, rejections and copies of
        // heartbeats.
        self.process_responses(now, take);

        // A hello or a rejection above may have shown that this node has lost its disk.
        if std::mem::take(&mut self.identities.is_loss_new) {
            self.leave_after_loss(now);
        }
    }

    /// Stores that this node has lost its disk, and leaves the nodes that have accepted it nevertheless.
    fn leave_after_loss(&mut self, now: Instant) {
        self.storing.insert(self.id);
        self.notices.push(Notice::DiskLost);
        let others: Vec<NodeId> = self.outgoing.keys().collect();
        for id in others {
            if self.incoming.is_connected(id) {
                self.reject_sender(id, &Rejection::DiskReplaced(self.id).to_string());
            }
            if self.is_connected(id) {
                self.close(now, id);
            }
        }
    }

    /// Reacts to the incoming connections that were accepted or have ended in this turn. Records the address
    /// of each accepted node, and connects to that node: replies travel on a connection that this node opens.
    /// The addresses of callers that are not accepted are ignored, because such a caller may be a process
    /// with a copied data directory.
    fn apply_changes(&mut self, now: Instant, changes: &Changes) {
        if *changes == Changes::default() {
            return;
        }

        for hello in changes.accepted.values() {
            self.accepted.push(hello.from);
            // `list` is the node's setting `peers`. The node sends it again on the new connection.
            self.contacts.entry(hello.from).or_default().list = None;
            self.forget_contacts();

            // Other nodes may have no other way to learn the address.
            let is_new = self.addresses.record(hello.from, &hello.address);
            if is_new {
                self.send_to_all(&PeerMessage::Address(hello.from, hello.address.clone()));
            }
            // If the address is new, this node may still be connected to the old address.
            if (is_new || !self.outgoing.contains_key(hello.from))
                && let Some(address) = self.addresses.find(hello.from)
            {
                self.connect(now, hello.from, address);
            }
            // The node is evidently running, so a closed connection to it need not wait for its next attempt.
            self.connect_back(now, hello.from, changes.restarted.contains(&hello.from));
        }

        // Report a restarted node as connected again, even if the connection to its old process still appears
        // to be open: entries that the old process has received may be lost.
        self.connected.extend(changes.restarted.iter().filter(|id| self.outgoing.contains_key(**id)));

        // A connection to a node that is no member is only kept while that node is connected to this one.
        if changes.has_ended {
            self.close_unneeded();
        }
    }

    /// A node has connected to this one, so it is running. If the connection to it is closed, opens that at
    /// once. `has_restarted`: it runs in a new process.
    pub(crate) fn connect_back(&mut self, now: Instant, to: NodeId, has_restarted: bool) {
        let is_stuck = |outgoing: &Outgoing| outgoing.is_opening_slowly(now, &self.timeouts);
        if has_restarted && self.outgoing.get(to).is_some_and(is_stuck) {
            self.close(now, to);
        }
        // The same process would probably repeat a rejection.
        if let Some(outgoing) = self.outgoing.get_mut(to)
            && (has_restarted || outgoing.rejection.is_empty())
        {
            outgoing.skip_pause(now, &self.timeouts);
            if has_restarted {
                outgoing.reset_pause(&self.timeouts);
            }
        }
    }

    /// Whether the process of a node seems to have ended: its connection to this node is closed, and it has
    /// refused a new one. A firewall can have the same effect.
    pub fn is_down(&self, id: NodeId) -> bool {
        self.outgoing.get(id).is_some_and(|outgoing| outgoing.was_refused) && !self.incoming.is_connected(id)
    }

    /// Tells the connected nodes that this node leads in `term` without leases, unless they know it.
    pub fn announce_no_leases(&mut self, term: Term) {
        let must_know = |outgoing: &Outgoing| {
            outgoing.announced_term != Some(term)
                && outgoing.is_connected()
                && outgoing.version.has(Rule::LeaseAnnouncements)
        };
        for outgoing in self.outgoing.values_mut().filter(|outgoing| must_know(outgoing)) {
            outgoing.announced_term = Some(term);
            outgoing.outbox.push(outgoing.version, self.key.cluster, &PeerMessage::NoLeases(term));
        }
    }

    /// Records the addresses of nodes that other nodes have sent, and connects to the members among them.
    fn record_addresses(&mut self, now: Instant, relayed: Vec<(NodeId, Box<str>)>) {
        for (id, address) in relayed {
            self.addresses.record_relayed(id, &address);
            if self.identities.is_peer(id) {
                self.connect_if_needed(now, id);
            }
        }
    }

    /// Connects to a node if its address is known and there is no connection yet.
    fn connect_if_needed(&mut self, now: Instant, id: NodeId) {
        if !self.outgoing.contains_key(id)
            && let Some(address) = self.addresses.find(id)
        {
            self.connect(now, id, address);
        }
    }

    /// Sends a node the addresses of the others, and where clients reach this node.
    pub(super) fn send_addresses(&mut self, to: NodeId) {
        self.send_contact(to);
        for (id, address) in self.addresses.known() {
            if id != to {
                self.send(to, &PeerMessage::Address(id, address.to_string().into()));
            }
        }
    }

    /// Processes the responses of the other nodes on the connections that this node has opened: challenges,
    /// which complete the handshake, copies of heartbeats, and rejections.
    ///
    /// A leader sends a copy of a heartbeat this way if the original may be stuck behind a large message. The
    /// copies go to `take`. Opened and lost connections are listed in `connected` and `lost` for the group,
    /// and in `notices` for the operator. A connection that has ended or was rejected is closed, and opened
    /// again later.
    fn process_responses(&mut self, now: Instant, take: &mut impl FnMut(NodeId, PeerMessage)) {
        let mut closed = Vec::new();
        for (id, outgoing) in self.outgoing.iter_mut().filter(|(_, outgoing)| outgoing.has_input()) {
            let was_connected = outgoing.is_connected();
            let response = outgoing.process(&self.key);

            // The handshake is complete when this node has answered the first challenge.
            if !was_connected && outgoing.is_connected() {
                self.connected.push(id);
                let address = outgoing.address.clone();
                let attempts = std::mem::take(&mut outgoing.attempts);
                // A node that has rejected this one may do so again, so `open_connections` reports it later.
                if outgoing.is_connection_reported() {
                    self.notices.push(Notice::Connected { to: id, address, attempts });
                }
            }

            match response {
                // Heartbeats are only processed if the node's identity was verified, which happens on the
                // connection that it has opened.
                Response::Heartbeats(heartbeats) if self.incoming.is_connected(id) => {
                    let heartbeats = heartbeats.into_iter().filter(|(heartbeat, _)| heartbeat.from == id);
                    heartbeats.for_each(|(heartbeat, clocks)| take(id, PeerMessage::Raft(heartbeat, clocks)));
                }
                Response::Heartbeats(_) => {}
                // The other process may have ended. To find out, `fail` reopens a working connection at once.
                Response::Closed => {
                    if outgoing.is_connection_reported() {
                        let address = outgoing.address.clone();
                        let was_connected = true;
                        let cause = "closed by the other node".to_owned();
                        self.notices.push(Notice::Disconnected { from: id, address, was_connected, cause });
                    }
                    if outgoing.is_connected() {
                        self.lost.push(id);
                    }
                    self.actions.extend(outgoing.connection().map(|id| Action::Close(id, Vec::new())));
                    outgoing.fail(now, &self.timeouts, &mut self.prng);
                }
                Response::Rejected(reason) => {
                    // The reason can be the first sign that this node has lost its disk (R18).
                    if Rejection::is_about_lost_data(&reason, self.id) {
                        self.has_lost_data = true;
                        self.identities.learn_from_rejection(id);
                    }
                    // A rejection repeats with each attempt, so only a new reason is logged.
                    if outgoing.record_rejection(&reason, &self.timeouts) {
                        let address = outgoing.address.clone();
                        self.notices.push(Notice::RejectedBy { by: id, address, reason });
                    }
                    closed.push(id);
                }
                // This node rejects the other one, whose answer is malformed or lacks the secret.
                Response::Invalid(cause) => {
                    if outgoing.record_rejection(&cause, &self.timeouts) {
                        let address = outgoing.address.clone();
                        self.notices.push(Notice::Disconnected { from: id, address, was_connected, cause });
                    }
                    closed.push(id);
                }
            }
        }

        // `close` needs all of `self`, so it follows the loop.
        closed.into_iter().for_each(|id| self.close(now, id));
    }

    /// Sends a message to another node, unless it is not connected or too much output waits for it. Returns
    /// whether the message was sent.
    pub(super) fn send(&mut self, to: NodeId, message: &PeerMessage) -> bool {
        let cluster = self.key.cluster;
        let Some(outgoing) = self.outgoing.get_mut(to).filter(|outgoing| outgoing.is_connected()) else {
            return false;
        };
        if let PeerMessage::Raft(envelope, clocks) = message {
            outgoing.keep_heartbeat(envelope, *clocks);
        }
        let has_room = outgoing.outbox.excess(self.output_bytes_max).is_none();
        if has_room {
            outgoing.outbox.push(outgoing.version, cluster, message);
        }
        has_room
    }

    /// Like [`Peers::send`], unless the release of that node does not know the message.
    pub(crate) fn send_if_supported(&mut self, to: NodeId, rule: Rule, message: &PeerMessage) -> bool {
        self.supports(to, rule) && self.send(to, message)
    }

    /// Sends a short message if the node is connected. Unlike [`Peers::send`], this also works when too much
    /// output waits for the node: [`PEER_OUTPUT_RESERVE_BYTES`] are reserved for such messages.
    pub(super) fn send_short(&mut self, to: NodeId, message: &PeerMessage) {
        if let Some(Outgoing { outbox, .. }) = self.outgoing.get_mut(to).filter(|it| it.is_connected())
            && outbox.excess(self.output_bytes_max).is_none_or(|bytes| bytes < PEER_OUTPUT_RESERVE_BYTES)
        {
            outbox.push(ClusterVersion::default(), self.key.cluster, message);
        }
    }

    /// Sends a message to every connected node.
    fn send_to_all(&mut self, message: &PeerMessage) {
        for id in self.outgoing.keys().collect::<Vec<_>>() {
            self.send(id, message);
        }
    }

    /// Whether this node can send to another node.
    pub fn is_connected(&self, id: NodeId) -> bool {
        self.outgoing.get(id).is_some_and(Outgoing::is_connected)
    }

    /// The latest version that this node and another node support, if this node can send to it.
    pub fn version(&self, id: NodeId) -> Option<ClusterVersion> {
        self.outgoing.get(id).filter(|outgoing| outgoing.is_connected()).map(|outgoing| outgoing.version)
    }

    /// Whether a peer is connected, and both nodes support the rule.
    pub fn supports(&self, peer: NodeId, rule: Rule) -> bool {
        self.version(peer).is_some_and(|version| version.has(rule))
    }

    /// The versions that another node supports, if that node is connected to this node.
    pub fn supported(&self, id: NodeId) -> Option<SupportedVersions> {
        self.incoming.supported(id)
    }

    /// Tells a node that the committed membership at `index` does not contain it. Does nothing if the two
    /// nodes may belong to different clusters: then the other one can have data that exists nowhere else.
    pub(super) fn report_removal(&mut self, to: NodeId, index: Index) {
        let hello = self.incoming.hello_of(to);
        if self.supports(to, Rule::RemovalNotices)
            && hello.is_some_and(|hello| self.identities.is_known_to(hello))
        {
            self.send(to, &PeerMessage::Removed(index));
        }
    }

    /// Sends copies of heartbeats on the connections that the other nodes have opened, and the replies to
    /// such copies. A heartbeat is copied only while an earlier append or heartbeat is not answered. Adds
    /// the connections with unsent output to `unsent`.
    pub fn end_turn(&mut self, now: Instant, unsent: &mut Vec<ConnectionId>) {
        for outgoing in self.outgoing.values_mut() {
            if let Some(heartbeat) = outgoing.heartbeat.take() {
                let is_reply = matches!(heartbeat.0.message, Message::HeartbeatReply { .. });
                if is_reply || outgoing.unanswered.is_some() {
                    self.incoming.send_heartbeat(now, heartbeat);
                } else if let Message::Heartbeat { header, reply: true, .. } = &heartbeat.0.message {
                    // A forwarded request or reply of a client may be large and delay this heartbeat, too. So
                    // the next heartbeat is copied if this one is not answered.
                    outgoing.unanswered = Some(header.stamp.sent);
                }
            }
            if !outgoing.outbox.is_empty() {
                unsent.extend(outgoing.connection());
            }
        }
        unsent.extend(self.incoming.unsent().chain(self.inquiries.unsent()));
    }

    /// The buffers of a connection with another node, whichever of the two has opened it. When their
    /// output was sent, the next call can return more.
    pub fn buffers(&mut self, connection: ConnectionId) -> Option<&mut Buffers> {
        if self.incoming.callers.contains_key(connection) {
            return self.incoming.buffers(connection);
        }
        let outgoing = self.outgoing.values_mut().find(|outgoing| outgoing.connection() == Some(connection));
        outgoing.map(|outgoing| outgoing.outbox.buffers()).or_else(|| self.inquiries.buffers(connection))
    }

    /// Called after the attempt to store the identities. If it has failed, the new identities are forgotten
    /// and their nodes are rejected; these nodes connect again later.
    pub fn identities_stored(&mut self, result: &Result<(), String>) {
        self.has_roster_news = true;
        for id in std::mem::take(&mut self.storing) {
            if let Err(error) = result {
                self.identities.forget(id);
                let reason = format!("cannot record the identity of node {}: {error}", id.0);
                self.reject_sender(id, &reason);
            }
        }
    }

    /// Closes the connection that a node has opened, for example because it has sent an invalid message.
    pub(super) fn reject_sender(&mut self, id: NodeId, reason: &str) {
        self.incoming.reject(id, reason, &mut self.actions, &mut self.notices);
    }

    /// Whether every message was passed on to the operating system, so that the node can shut down.
    pub fn is_flushed(&self) -> bool {
        self.outgoing.values().all(|outgoing| !outgoing.is_connected() || outgoing.outbox.is_empty())
    }

    /// Whether there is work for a connection now, even if no event occurs.
    pub fn has_work(&self) -> bool {
        !self.connected.is_empty()
            || !self.lost.is_empty()
            || self.incoming.has_work(&self.storing)
            || self.inquiries.has_work()
            || self.outgoing.values().any(Outgoing::wants_input)
    }

    /// Whether each node is connected in both directions, and no connection is new, lost or on its way.
    pub(crate) fn are_steady(&self) -> bool {
        let has_changes = !(self.connected.is_empty() && self.accepted.is_empty() && self.lost.is_empty());

        !has_changes
            && !self.has_lost_data
            && self.inquiries.is_idle()
            && self.outgoing.values().all(Outgoing::is_connection_reported)
            && self.incoming.accepted().count() == self.outgoing.keys().count()
    }

    /// The next time at which a connection has to be opened, or an attempt to connect is given up.
    pub fn deadline(&self) -> Option<Instant> {
        self.outgoing.values().filter_map(Outgoing::deadline).chain(self.incoming.deadline()).min()
    }
}

/// If this is a reply, the time at which the answered message was sent on the outgoing connection. `None` for
/// the reply to a copy of a heartbeat: the copy was sent on the incoming connection, so it does not show
/// whether the outgoing one works.
fn replied_to(message: &PeerMessage) -> Option<Instant> {
    let PeerMessage::Raft(envelope, _) = message else { return None };
    match envelope.message {
        Message::HeartbeatReply { stamp }
        | Message::AppendReply { stamp, .. }
        | Message::SnapshotReply { stamp, .. } => (!stamp.is_copy).then_some(stamp.sent),
        _ => None,
    }
}

/// Encodes a message in the form that all releases understand, and appends it to the output.
fn encode(buffers: &mut Buffers, cluster: ClusterId, message: &PeerMessage) {
    append_frame(buffers.output(), cluster, |buffer| codec::encode_into(message, buffer));
}
