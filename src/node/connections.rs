//! The connections of a node: which part of it owns each, and their input and output.

use quorate_base::time::{Instant, Now};
use quorate_commands::Rejection;

use crate::Node;
use crate::buffers::{ConnectionId, ConnectionKind, Received};
use crate::client::Client;
use crate::output::{Action, Read};

/// The reply to a client that connects when there are too many.
const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";

/// The reply to a client that connects over the network when no password is set.
pub(super) const PROTECTED: &[u8] =
    b"-DENIED this node accepts only connections over 127.0.0.1 or a Unix socket, \
because the user 'default' has no password. To change that, set a password: over such a connection with \
ACL SETUSER default >PASSWORD, or with the setting password-file. Or set protected-mode to false: then every \
client that can connect has all permissions.\r\n";

/// The reply to a client that connects from another machine when this node does not know yet whether there is
/// a password.
const NO_LEADER_YET: &[u8] =
    b"-LOADING this node has no leader yet, and does not know whether there is a password; \
try again\r\n";

impl Node {
    /// A client has connected from this address. `is_local` says whether the client is on this machine. The
    /// connection is rejected if there are too many clients, or if the client is on another machine and no
    /// password is set. Then the next [`Node::take_actions`] closes it.
    pub fn accept_client(&mut self, now: Instant, address: &str, is_local: bool) -> ConnectionId {
        let connection = self.connection_ids.next(ConnectionKind::Client);
        self.pause.record_event(connection, 0);
        let awaits_password = self.awaits_password();
        let lacks_password = awaits_password || self.group.replica.store().users().needs_no_password();
        if !is_local && self.is_protected && lacks_password {
            // Without a leader, this node possibly has not applied the log entry yet that sets the password.
            let is_early = awaits_password || self.group.replica.status().leader.is_none();
            let reply = if is_early { NO_LEADER_YET } else { PROTECTED };
            self.clients.statistics.borrow_mut().reject(Rejection::ProtectedMode);
            self.actions.push(Action::Close(connection, reply.to_vec()));
        } else if !self.clients.accept(now, connection, address) {
            self.actions.push(Action::Close(connection, TOO_MANY_CLIENTS.to_vec()));
        }
        connection
    }

    /// Records that a client that was just accepted uses TLS. Replies with the addresses of nodes then
    /// contain those for TLS.
    pub fn set_tls(&mut self, connection: ConnectionId) {
        if let Some(client) = self.clients.get_mut(connection) {
            client.session.set_tls();
        }
    }

    /// Whether this node rejects all commands because the first password in its settings is not replicated
    /// yet. Any change of the users ends this state.
    pub fn awaits_password(&self) -> bool {
        self.first_password.is_some() && self.group.replica.store().users().revision() == 0
    }

    /// Sets the address of this node to which a client has connected, for CLIENT LIST.
    pub fn set_local_address(&mut self, connection: ConnectionId, address: &str) {
        if let Some(client) = self.clients.get_mut(connection) {
            client.session.set_local_address(address);
        }
    }

    /// Another node has connected to the peer port of this node.
    pub fn accept_peer(&mut self) -> ConnectionId {
        let connection = self.connection_ids.next(ConnectionKind::Peer);
        self.peers.accept(connection);
        connection
    }

    /// A client of the HTTP port has connected. `is_local` says whether the client is on this machine.
    pub fn accept_http(&mut self, now: Instant, is_local: bool) -> ConnectionId {
        let connection = self.connection_ids.next(ConnectionKind::Http);
        self.http.accept(now, connection, is_local, &mut self.actions);
        connection
    }

    /// A client of the etcd port has connected. `is_local` says whether the client is on this machine.
    pub fn accept_etcd(&mut self, is_local: bool) -> ConnectionId {
        let connection = self.connection_ids.next(ConnectionKind::Etcd);
        self.pause.record_event(connection, 0);
        self.etcd.accept(connection, is_local, self.clients.limit, &mut self.actions);
        connection
    }

    /// A connection that was requested with [`Action::Connect`] is open.
    pub fn connected(&mut self, now: Now, connection: ConnectionId) {
        self.peers.opened(now.monotonic, connection);
    }

    /// A connection has failed, or could not be opened. If a request of its client is in progress, it may
    /// still be executed, but its reply is dropped.
    pub fn disconnected(&mut self, now: Now, connection: ConnectionId, cause: &str) {
        match connection.kind() {
            ConnectionKind::Client => self.forget_client(connection),
            ConnectionKind::Etcd => {
                let in_progress = self.etcd.remove(connection).into_iter().flatten();
                in_progress.for_each(|number| self.group.pending.forget(number));
            }
            ConnectionKind::Http => self.http.remove(connection),
            ConnectionKind::Peer => self.peers.disconnected(now.monotonic, connection, cause),
        }
    }

    /// Removes the state of a client whose connection has ended or is about to be closed.
    pub(super) fn forget_client(&mut self, connection: ConnectionId) {
        if let Some(number) = self.clients.remove(connection) {
            self.group.pending.forget(number);
            self.group.blocked.forget(number);
        }
    }

    /// A connection may be readable.
    pub fn mark_readable(&mut self, connection: ConnectionId) {
        self.pause.record_event(connection, 0);
        match connection.kind() {
            ConnectionKind::Client => self.clients.mark_readable(connection),
            ConnectionKind::Etcd => self.etcd.mark_readable(connection),
            ConnectionKind::Http => self.http.mark_readable(connection),
            ConnectionKind::Peer => self.peers.mark_readable(connection),
        }
    }

    /// A client has closed its side of a connection. There may still be unread input.
    pub fn closed(&mut self, connection: ConnectionId) {
        self.etcd.mark_closed(connection);
        self.clients.closed(connection);
        // A blocked client must leave the queue before the next turn handles a command that adds an element.
        if self.clients.get_mut(connection).is_some_and(|client| client.has_left()) {
            self.forget_client(connection);
            self.actions.push(Action::Close(connection, Vec::new()));
        }
    }

    /// Appends the connections to read from now, each with the maximum number of bytes.
    pub fn reads(&mut self, now: Now, reads: &mut Vec<Read>) {
        self.peers.reads(reads);
        self.http.reads(reads);
        if self.is_resuming() {
            self.read_ahead(reads);
        } else if self.shutdown.is_none() {
            self.clients.reads(now.monotonic, reads);
            self.etcd.reads(reads);
        }
    }

    /// The connections on which other nodes send their messages, after they have been accepted.
    pub fn peer_inputs(&self) -> impl Iterator<Item = ConnectionId> {
        self.peers.incoming.accepted()
    }

    /// Bytes were read from a connection.
    pub fn receive(&mut self, connection: ConnectionId, bytes: &[u8], received: Received) {
        self.pause.record_event(connection, bytes.len());
        match connection.kind() {
            ConnectionKind::Client => self.clients.receive(connection, bytes, received),
            ConnectionKind::Etcd => self.etcd.receive(connection, bytes, received),
            ConnectionKind::Http => self.http.receive(connection, bytes, received),
            ConnectionKind::Peer => self.peers.receive(connection, bytes, received),
        }
    }

    /// Appends the connections that have unsent output since the last turn.
    pub fn take_unsent(&mut self, connections: &mut Vec<ConnectionId>) {
        connections.append(&mut self.unsent);
    }

    /// Whether this is an open connection of a client, not of another node.
    pub fn is_client(&mut self, connection: ConnectionId) -> bool {
        match connection.kind() {
            ConnectionKind::Client => self.clients.get_mut(connection).is_some(),
            ConnectionKind::Etcd => self.etcd.contains(connection),
            ConnectionKind::Http => self.http.contains(connection),
            ConnectionKind::Peer => false,
        }
    }

    /// The output of a connection that was not sent yet.
    pub fn output(&mut self, connection: ConnectionId) -> &[u8] {
        let output = match connection.kind() {
            ConnectionKind::Client => self.clients.get_mut(connection).map(Client::output),
            ConnectionKind::Etcd => self.etcd.output(connection),
            ConnectionKind::Http => self.http.buffers(connection).map(|buffers| buffers.unsent()),
            ConnectionKind::Peer => self.peers.buffers(connection).map(|buffers| buffers.unsent()),
        };
        output.unwrap_or_default()
    }

    /// The first `count` bytes of the output of a connection have been sent.
    pub fn mark_sent(&mut self, connection: ConnectionId, count: usize) {
        let buffers = match connection.kind() {
            ConnectionKind::Client => return self.clients.mark_sent(connection, count, &mut self.actions),
            ConnectionKind::Etcd => return self.etcd.mark_sent(connection, count),
            ConnectionKind::Http => self.http.buffers(connection),
            ConnectionKind::Peer => self.peers.buffers(connection),
        };
        if let Some(buffers) = buffers {
            buffers.mark_sent(count);
        }
    }
}
