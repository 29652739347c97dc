//! The connections of a node: which part of it owns each, and their input and output.

use quorate_base::time::{Instant, Now};
use quorate_group::{Caller, ConnectionId, ConnectionKind, Notice, Port, Read, Received};

use crate::{ListenerRole, Node};

impl Node {
    /// A client has connected from this address. `is_local` says whether the client is on this machine. The
    /// connection is rejected if there are too many clients, or if the client is on another machine and no
    /// password is set. Then the next [`Node::take_actions`] closes it.
    pub fn accept_client(&mut self, now: Instant, address: &str, is_local: bool) -> ConnectionId {
        self.accept(now, ConnectionKind::Client, Caller { address, is_local })
    }

    /// Records that a client that was just accepted uses TLS. Replies with the addresses of nodes then
    /// contain those for TLS.
    pub fn set_tls(&mut self, connection: ConnectionId) {
        self.ports.redis.set_tls(connection);
    }

    /// The TLS handshake of a connection is complete, and no input was received yet. `name` is the common
    /// name in the verified certificate of the other side.
    pub fn set_certificate_name(&mut self, connection: ConnectionId, name: Option<String>) {
        if let Some(name) = name.filter(|_| self.ports.has_certificate_users)
            && let Some(port) = self.ports.of_client(connection)
        {
            port.set_certificate_name(connection, name.into());
        }
    }

    /// Records the role of the listener at which a client was just accepted.
    pub fn set_role(&mut self, connection: ConnectionId, role: ListenerRole) {
        self.ports.redis.set_role(connection, role, self.id);
    }

    /// Whether this node rejects all commands because the first password in its settings is not replicated
    /// yet. Any change of the users ends this state.
    pub fn awaits_password(&self) -> bool {
        self.shared.awaits_password(self.group.store())
    }

    /// Sets the address of this node to which a client has connected, for CLIENT LIST.
    pub fn set_local_address(&mut self, connection: ConnectionId, address: &str) {
        self.ports.redis.set_local_address(connection, address);
    }

    /// Another node has connected to the peer port of this node.
    pub fn accept_peer(&mut self) -> ConnectionId {
        let connection = self.shared.connection_ids.next(ConnectionKind::Peer);
        self.peers.accept(connection);
        connection
    }

    /// A client of the HTTP port has connected. `is_local` says whether the client is on this machine.
    pub fn accept_http(&mut self, now: Instant, is_local: bool) -> ConnectionId {
        self.accept(now, ConnectionKind::Http, Caller { address: "", is_local })
    }

    /// Lets a client of the HTTP port that was just accepted ask only for `/livez` and `/readyz`.
    pub fn limit_to_probes(&mut self, connection: ConnectionId) {
        self.ports.monitor.limit_to_probes(connection);
    }

    /// A client of the etcd port has connected. `is_local` says whether the client is on this machine.
    pub fn accept_etcd(&mut self, is_local: bool) -> ConnectionId {
        self.accept(self.pause.last_turn, ConnectionKind::Etcd, Caller { address: "", is_local })
    }

    fn accept(&mut self, now: Instant, kind: ConnectionKind, caller: Caller<'_>) -> ConnectionId {
        let connection = self.shared.connection_ids.next(kind);
        self.pause.record_event(connection, 0);
        let (ports, mut cluster) = self.parts();
        match ports.of(connection) {
            Some(port) => port.accept(now, connection, caller, &mut cluster),
            None => cluster.close(connection, Vec::new()),
        }
        connection
    }

    /// A connection that was requested with `Action::Connect` is open.
    pub fn connected(&mut self, now: Now, connection: ConnectionId) {
        match self.ports.of(connection) {
            Some(port) => port.opened(connection),
            None => self.peers.opened(now.monotonic, connection),
        }
    }

    /// A connection has failed, or could not be opened. If a request of its client is in progress, it may
    /// still be executed, but its reply is dropped.
    pub fn disconnected(&mut self, now: Now, connection: ConnectionId, cause: &str) {
        let (ports, mut cluster) = self.parts();
        match ports.of(connection) {
            Some(port) => port.fail(connection, cause, &mut cluster),
            None => self.peers.disconnected(now.monotonic, connection, cause),
        }
    }

    /// Keeps what the notices of this turn say about the connections to other nodes, for INFO.
    pub(crate) fn record_link_failures(&self) {
        for notice in &self.peers.notices {
            let failures = &mut self.shared.clients.statistics.borrow_mut().link_failures;
            match notice {
                Notice::Connected { to, .. } => failures.clear(*to),
                Notice::Disconnected { from: to, address, cause, .. }
                | Notice::RejectedBy { by: to, address, reason: cause } => {
                    let is_rejection = matches!(notice, Notice::RejectedBy { .. });
                    failures.record(*to, is_rejection, (&address.to_string(), cause), &self.shared.members);
                }
                _ => {}
            }
        }
    }

    /// A connection may be readable.
    pub fn mark_readable(&mut self, connection: ConnectionId) {
        self.pause.record_event(connection, 0);
        match self.ports.of(connection) {
            Some(port) => port.mark_readable(connection),
            None => self.peers.mark_readable(connection),
        }
    }

    /// A client has closed its side of a connection. There may still be unread input.
    pub fn closed(&mut self, connection: ConnectionId) {
        let (ports, mut cluster) = self.parts();
        if let Some(port) = ports.of_client(connection) {
            port.mark_closed(connection, &mut cluster);
        }
    }

    /// Appends the connections to read from now, each with the maximum number of bytes.
    pub fn reads(&mut self, now: Now, reads: &mut Vec<Read>) {
        self.peers.reads(reads);
        self.ports.monitor.reads(now.monotonic, reads);
        self.ports.shards.reads(now.monotonic, reads);
        if self.is_resuming() {
            self.read_ahead(reads);
        } else if self.shutdown.is_none() {
            self.ports.for_clients_mut().for_each(|port| port.reads(now.monotonic, reads));
        }
    }

    /// The connections on which other nodes send their messages, after they have been accepted.
    pub fn peer_inputs(&self) -> impl Iterator<Item = ConnectionId> {
        self.peers.incoming.accepted()
    }

    /// Bytes were read from a connection.
    pub fn receive(&mut self, connection: ConnectionId, bytes: &[u8], received: Received) {
        self.pause.record_event(connection, bytes.len());
        match self.ports.of(connection) {
            Some(port) => port.receive(connection, bytes, received),
            None => {
                self.peers.receive(connection, bytes, received);
                if let Some(buffers) = self.peers.incoming.take_shard(connection) {
                    self.ports.shards.add_caller(connection, buffers, received);
                }
            }
        }
    }

    /// Appends the connections that have unsent output since the last turn.
    pub fn take_unsent(&mut self, connections: &mut Vec<ConnectionId>) {
        connections.append(&mut self.shared.unsent);
    }

    /// Whether this is an open connection of a client, not of another node.
    pub fn is_client(&mut self, connection: ConnectionId) -> bool {
        connection.kind() != ConnectionKind::Peer
            && self.ports.of(connection).is_some_and(|port| port.contains(connection))
    }

    /// The output of a connection that was not sent yet.
    pub fn output(&mut self, connection: ConnectionId) -> &[u8] {
        let output = match self.ports.of(connection) {
            Some(port) => port.output(connection),
            None => self.peers.buffers(connection).map(|buffers| buffers.unsent()),
        };
        output.unwrap_or_default()
    }

    /// The first `count` bytes of the output of a connection have been sent.
    pub fn mark_sent(&mut self, connection: ConnectionId, count: usize) {
        if let Some(port) = self.ports.of(connection) {
            port.mark_sent(connection, count, &mut self.shared.actions);
        } else if let Some(buffers) = self.peers.buffers(connection) {
            buffers.mark_sent(count);
        }
    }
}
