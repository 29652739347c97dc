//! The simulated network: TCP connections between nodes, and from clients to nodes.
//!
//! A connection delivers bytes in order. While the network path is interrupted, data is retransmitted; if
//! that takes too long, the connection is reset. The end of a process closes its connections; a power failure
//! does not.
//!
//! The consensus core must also work in the course simulators, which can lose, duplicate and reorder single
//! messages. So in some runs (`Transport::Datagram`), this network does the same with the frames that contain
//! messages of the core. All other data on the connection still arrives in order.

use quorate_base::codec;
use quorate_base::identity::ClusterId;
use quorate_base::time::{Instant, Span};
use quorate_group::peers::handshake::Greeting;
use quorate_group::peers::{ClusterKey, PeerMessage};
use quorate_group::{ConnectionId, Received};
use quorate_net::Address;
use quorate_raft::Transport;
use quorate_wire::frame::{FRAME_HEAD_BYTES, append_frame};

use super::events::{Event, OutsideEvent};
use super::wires::{Chunk, End, Side, WireId, frames, is_raft, machine_at};
use super::world::World;
use crate::bugs::bug::Bug;
use crate::oracle::{Checked, fail};
use crate::runs::settings::{ELECTION_TIMEOUT, NetworkSettings, SECRET, up_to};

/// After an interruption of this length, a connection is reset.
const RESET_TIMEOUT: Span = ELECTION_TIMEOUT.times(4);

/// The time within which a node must close a connection after it has received an invalid frame.
const CLOSE_TIMEOUT: Span = ELECTION_TIMEOUT.times(6);

/// The id of the other cluster.
const OTHER_CLUSTER: ClusterId = ClusterId(0x0ddba11);

impl World {
    /// A node opens a connection.
    pub(crate) fn node_connects(&mut self, at: usize, connection: ConnectionId, address: &Address) {
        let (shard, to) = machine_at(address).expect("all addresses come from `address_of`");
        let from = End::Node { at, connection };
        let wire = match shard.filter(|_| shard != self.settings.shard) {
            Some(other) => {
                let wire = self.network.add_wire([from, End::OtherShard]);
                self.outside.push(OutsideEvent::Dialed(wire, other, to));
                wire
            }
            None => self.open(from, to),
        };
        self.machines[at].wires.insert(connection, (wire, 0));
    }

    /// Opens a connection to a machine.
    pub(crate) fn open(&mut self, from: End, to: usize) -> WireId {
        let id = self.network.add_wire([from, End::NotAccepted { at: to }]);
        let delay = self.random_delay(id, 1);
        self.enqueue(delay, Event::Connect(id));
        id
    }

    /// The delay of a message to one end of a connection.
    fn random_delay(&mut self, id: WireId, to: Side) -> Span {
        let NetworkSettings { delay_min, delay, delayed, lost, .. } = self.settings.network;
        let ends = self.network.wires.get(&id).map(|wire| (wire.ends[1 - to], wire.ends[to]));
        let path = ends.and_then(|(from, to)| from.machine().zip(to.machine()));
        let latency = path.and_then(|path| self.network.latencies.get(&path).copied()).unwrap_or_default();
        let congestion = if self.prng.chance(delayed) { ELECTION_TIMEOUT.times(3) } else { Span(0) };
        if congestion > Span(0) {
            self.coverage.note(crate::Fault::Delay);
        }
        let retransmission = if self.prng.chance(lost) { ELECTION_TIMEOUT.divided(4) } else { Span(0) };
        delay_min
            + latency
            + up_to(&mut self.prng, delay)
            + up_to(&mut self.prng, congestion)
            + up_to(&mut self.prng, retransmission)
    }

    /// Repeats an event later, usually because the network path is interrupted.
    fn retry(&mut self, event: Event) {
        let pause = up_to(&mut self.prng, ELECTION_TIMEOUT.divided(2)) + Span(1_000);
        self.enqueue(pause, event);
    }

    /// Accepts a connection when its first packet arrives.
    pub(crate) fn accept_connection(&mut self, id: WireId) {
        let Some(wire) = self.network.wires.get(&id) else { return };
        let ([from, End::NotAccepted { at }], opener) = (wire.ends, wire.opener) else { return };
        let is_blocked = from.machine().is_some_and(|from| {
            self.network.is_blocked(self.now, (from, at)) || self.network.is_blocked(self.now, (at, from))
        });
        if is_blocked || self.machines[at].is_powered_off {
            return self.retry(Event::Connect(id));
        }
        // Clients only use the cluster that the oracle follows.
        if self.is_refused(id) || self.is_foreign(at) && opener.machine().is_none() {
            return self.refuse(id);
        }
        let now = self.local_time(at).monotonic;
        let machine = &mut self.machines[at];
        let Some(process) = &mut machine.process else {
            from.machine().into_iter().for_each(|from| self.call_newcomer(from, at));
            return self.refuse(id);
        };
        let connection = match opener {
            End::Client(_) | End::Subscriber | End::CachingClient | End::ShardClient => {
                process.node.accept_client(now, "", true)
            }
            End::Etcd(_) => process.node.accept_etcd(true),
            _ => process.node.accept_peer(),
        };
        machine.wires.insert(connection, (id, 1));
        let wire = self.network.wires.get_mut(&id).expect("the connection was found above");
        wire.ends[1] = End::Node { at, connection };
        let delay = self.random_delay(id, 0);
        self.enqueue(delay, Event::Accepted(id));
        self.schedule_turn(at);
    }

    /// Refuses a connection because no process listens, or because of a firewall.
    pub(crate) fn refuse(&mut self, id: WireId) {
        let wire = self.network.wires.remove(&id).expect("the caller has found the connection");
        match wire.ends[0] {
            End::Node { at, connection } => {
                let now = self.local_time(at);
                self.machines[at].wires.remove(&connection);
                if let Some(process) = &mut self.machines[at].process {
                    process.node.disconnected(now, connection, "connection refused");
                }
                self.schedule_turn(at);
            }
            End::Client(client) => self.client_disconnected(client, id),
            End::Subscriber => self.subscriber_disconnected(id),
            End::CachingClient => self.caching_client_disconnected(id),
            End::Etcd(client) => self.etcd_disconnected(client, id),
            End::ShardClient | End::OtherShard => self.outside.push(OutsideEvent::Closed(id)),
            _ => {}
        }
    }

    /// Tells the side that opened a connection that the other side has accepted it.
    pub(crate) fn connection_accepted(&mut self, id: WireId) {
        match self.network.wires.get(&id).map(|wire| wire.ends[0]) {
            Some(End::Node { at, connection }) => {
                let now = self.local_time(at);
                if let Some(process) = &mut self.machines[at].process {
                    process.node.connected(now, connection);
                }
                self.schedule_turn(at);
            }
            Some(End::Client(client)) => self.client_connected(client, id),
            Some(End::Subscriber) => self.subscriber_connected(id),
            Some(End::CachingClient) => self.caching_client_connected(id),
            Some(End::Etcd(client)) => self.etcd_connected(client, id),
            Some(End::OtherShard) => self.outside.push(OutsideEvent::Connected(id)),
            Some(End::OtherCluster) => self.send_foreign_hello(id),
            _ => {}
        }
    }

    /// Opens a connection from a node of another cluster.
    pub(crate) fn connect_from_other_cluster(&mut self, at: usize) {
        self.sometimes.foreign_connections += 1;
        self.open(End::OtherCluster, at);
    }

    /// Sends the first message of a node that belongs to another cluster.
    fn send_foreign_hello(&mut self, id: WireId) {
        let Some(End::Node { at, .. }) = self.network.wires.get(&id).map(|wire| wire.ends[1]) else { return };
        let from = (at + 1) % self.machines.len();
        let hello = self.hello_of(from, at);
        let mut bytes = Vec::new();
        // With the injected bug `AcceptOtherCluster`, the message has the id of this cluster, so the node
        // accepts it.
        let cluster = if self.accepts_other_clusters() { self.cluster() } else { OTHER_CLUSTER };
        let greeting = Greeting::new(hello, self.prng.next_u64(), &ClusterKey::new(cluster, SECRET));
        append_frame(&mut bytes, cluster, |buffer| codec::encode_into(&PeerMessage::Hello(greeting), buffer));
        self.transmit(id, 1, Chunk::Bytes(bytes));
        self.expect_close(id, 1);
    }

    /// S24: an invalid frame was sent, so the receiver must close the connection. The time limit begins when
    /// the frame has arrived.
    fn expect_close(&mut self, id: WireId, to: Side) {
        let Some(wire) = self.network.wires.get_mut(&id) else { return };
        let in_flight = &mut wire.pipes[to].in_flight;
        let arrives = in_flight.back().map_or(self.now, |(at, _)| *at);
        in_flight.push_back((arrives, Chunk::EndOfInvalidFrame));
    }

    /// S24: checks that the receiver of an invalid frame has closed the connection.
    pub(crate) fn check_closed(&mut self, id: WireId) -> Checked {
        let Some(wire) = self.network.wires.get(&id) else { return Ok(()) };
        // A paused or slow node gets more time.
        let mut nodes = wire.ends.iter().filter_map(|end| end.machine());
        if nodes.any(|at| self.machines[at].is_paused || self.machines[at].is_slow) {
            self.enqueue(CLOSE_TIMEOUT, Event::CheckClosed(id));
            return Ok(());
        }
        match wire.ends {
            [End::Closed | End::PoweredOff { .. }, _]
            | [_, End::Closed | End::PoweredOff { .. } | End::NotAccepted { .. }] => Ok(()),
            ends => fail("S24", format!("{ends:?}: the connection is still open after an invalid frame")),
        }
    }

    /// A node sends bytes. If the receiver is another node, some frames are damaged on the way, and datagrams
    /// can be lost or arrive in another order. Some of these writes also cause a node of another cluster to
    /// connect to the sender, which must reject it.
    pub(crate) fn send(&mut self, at: usize, connection: ConnectionId, bytes: Vec<u8>) {
        let Some((id, side)) = self.machines[at].wires.get(&connection).copied() else { return };
        let to = 1 - side;
        let Some(other) = self.network.wires.get(&id).map(|wire| wire.ends[to]) else { return };
        self.trace.add_event(&[at as u64, bytes.len() as u64]);
        self.draw_sent(id, to, &bytes);
        if other.machine().is_none() {
            return self.transmit(id, to, Chunk::Bytes(bytes));
        }
        if self.prng.chance(self.settings.network.other_cluster) {
            self.connect_from_other_cluster(at);
        }
        let is_datagram = self.settings.config.transport == Transport::Datagram;
        let (mut stream, mut has_invalid) = (Vec::new(), false);
        for frame in frames(&bytes) {
            if self.prng.chance(self.settings.network.damaged)
                && frame.len() > FRAME_HEAD_BYTES
                && !self.is_too_early_for_faults()
            {
                let mut frame = frame.to_vec();
                let bit = self.prng.place((frame.len() - FRAME_HEAD_BYTES) * 8) + FRAME_HEAD_BYTES * 8;
                frame[bit / 8] ^= 1 << (bit % 8);
                self.sometimes.messages_damaged += 1;
                self.inject_bugs_into_checksum(&mut frame);
                has_invalid = true;
                stream.append(&mut frame);
            } else if is_datagram && is_raft(frame) {
                // First send what was written before this frame.
                if !stream.is_empty() {
                    self.transmit(id, to, Chunk::Bytes(std::mem::take(&mut stream)));
                }
                self.send_datagram(id, to, frame);
            } else {
                stream.extend_from_slice(frame);
            }
        }
        // One write can arrive in several pieces, but not with an injected bug: `inject_bugs_into_input`
        // needs whole frames.
        if !stream.is_empty() && !is_datagram && self.settings.tested_bug.is_none() && self.prng.chance(100) {
            let rest = stream.split_off(self.prng.place(stream.len()));
            self.transmit(id, to, Chunk::Bytes(std::mem::replace(&mut stream, rest)));
        }
        if !stream.is_empty() {
            self.transmit(id, to, Chunk::Bytes(stream));
        }
        if has_invalid {
            self.expect_close(id, to);
        }
    }

    /// A client sends bytes.
    pub(crate) fn send_to_node(&mut self, id: WireId, bytes: &[u8]) {
        self.draw_sent(id, 1, bytes);
        // One write can arrive in two pieces, but not with most injected bugs: `premature_reply_by_bug` needs
        // whole requests.
        let may_split = self.settings.tested_bug.is_none_or(|bug| bug == Bug::LoseSplitByte);
        let is_split = may_split && self.prng.chance(200);
        let first_length = if is_split { self.prng.place(bytes.len()) } else { 0 };
        let (first, second) = bytes.split_at(first_length);
        for piece in [first, second].into_iter().filter(|piece| !piece.is_empty()) {
            self.transmit(id, 1, Chunk::Bytes(piece.to_vec()));
        }
    }

    /// A client sends nothing more on this connection, and waits for the replies.
    pub(crate) fn end_client_output(&mut self, id: WireId) {
        self.transmit(id, 1, Chunk::End);
    }

    /// Sends a frame that can be lost, duplicated or overtaken by others.
    fn send_datagram(&mut self, id: WireId, to: Side, frame: &[u8]) {
        let network = &self.settings.network;
        let (lost, duplicated) = (network.lost, network.duplicated);
        let copies = 1 + u64::from(self.prng.chance(duplicated));
        self.sometimes.messages_duplicated += copies - 1;
        for _ in 0..copies {
            if self.prng.chance(lost) {
                self.sometimes.messages_lost += 1;
            } else if self.settings.network.is_in_order {
                self.transmit(id, to, Chunk::Bytes(frame.to_vec()));
            } else {
                let delay = self.random_delay(id, to);
                self.enqueue(delay, Event::Datagram(id, to, frame.to_vec()));
            }
        }
    }

    /// Sends data to one end of a connection. It arrives after everything that was sent before.
    pub(crate) fn transmit(&mut self, id: WireId, to: Side, chunk: Chunk) {
        let delay = self.random_delay(id, to);
        let Some(wire) = self.network.wires.get_mut(&id) else { return };
        let pipe = &mut wire.pipes[to];
        let last = pipe.in_flight.back().map_or(Instant(0), |(at, _)| *at);
        let arrives = (self.now + delay).max(last);
        pipe.in_flight.push_back((arrives, chunk));
        self.enqueue(arrives - self.now, Event::Deliver(id, to));
    }

    /// Delivers all data that is due at one end, unless the path is interrupted.
    pub(crate) fn deliver(&mut self, id: WireId, to: Side) -> Checked {
        loop {
            let Some(wire) = self.network.wires.get_mut(&id) else { return Ok(()) };
            let (from, end) = (wire.ends[1 - to], wire.ends[to]);
            let pipe = &mut wire.pipes[to];
            if pipe.in_flight.front().is_none_or(|(at, _)| *at > self.now) {
                return Ok(());
            }
            let path = from.machine().zip(end.machine());
            let is_blocked = path.is_some_and(|path| self.network.is_blocked(self.now, path))
                || end.machine().is_some_and(|at| self.machines[at].is_powered_off)
                || matches!(end, End::NotAccepted { .. });
            let wire = self.network.wires.get_mut(&id).expect("the connection was found above");
            let pipe = &mut wire.pipes[to];
            if is_blocked {
                let since = *pipe.stuck_since.get_or_insert(self.now);
                if since + RESET_TIMEOUT <= self.now {
                    self.reset(id);
                } else {
                    self.retry(Event::Deliver(id, to));
                }
                return Ok(());
            }
            pipe.stuck_since = None;
            let (_, chunk) = pipe.in_flight.pop_front().expect("data is due, as checked above");
            match (end, chunk) {
                // The receiver has closed the connection.
                (End::Closed | End::PoweredOff { .. }, Chunk::Bytes(_)) => {
                    self.reset(id);
                    return Ok(());
                }
                (_, Chunk::Bytes(_)) if pipe.has_gap => {}
                (_, Chunk::Bytes(bytes)) => self.receive(id, to, &bytes)?,
                (_, Chunk::End) => self.receive_end(id, to),
                (_, Chunk::EndOfInvalidFrame) => self.enqueue(CLOSE_TIMEOUT, Event::CheckClosed(id)),
            }
        }
    }

    /// Delivers a frame that other frames may overtake.
    pub(crate) fn deliver_datagram(&mut self, id: WireId, to: Side, frame: &[u8]) -> Checked {
        let Some(wire) = self.network.wires.get(&id) else { return Ok(()) };
        let (from, end) = (wire.ends[1 - to], wire.ends[to]);
        // The handshake is sent as a stream, and must arrive before this frame.
        if let Some(&(arrives, _)) = wire.pipes[to].in_flight.back() {
            let event = Event::Datagram(id, to, frame.to_vec());
            // A long pause is a fault: a few of them in a row make a leader step down.
            if self.settings.injected_faults.is_empty() && arrives >= self.now {
                self.enqueue(arrives - self.now + Span(1), event);
            } else {
                self.retry(event);
            }
            return Ok(());
        }
        let path = from.machine().zip(end.machine());
        let is_blocked = path.is_some_and(|path| self.network.is_blocked(self.now, path));
        if is_blocked || wire.pipes[to].has_gap || !matches!(end, End::Node { .. }) {
            self.sometimes.messages_lost += 1;
            return Ok(());
        }
        self.receive(id, to, frame)
    }

    /// Passes bytes to one end of a connection.
    fn receive(&mut self, id: WireId, to: Side, bytes: &[u8]) -> Checked {
        self.draw_arrival(id, to, bytes);
        let Some(wire) = self.network.wires.get_mut(&id) else { return Ok(()) };
        match wire.ends[to] {
            End::Node { at, connection } => {
                let from = wire.ends[1 - to];
                if let Some(reply) = self.premature_reply_by_bug(at, from, bytes) {
                    self.draw_sent(id, 1 - to, &reply);
                    self.transmit(id, 1 - to, Chunk::Bytes(reply));
                    return Ok(());
                }
                let bytes = self.inject_bugs_into_input(at, from.machine(), bytes);
                let wire = self.network.wires.get_mut(&id).expect("the connection was found above");
                wire.pipes[to].received.extend_from_slice(&bytes);
                if let Some(process) = &mut self.machines[at].process {
                    process.node.mark_readable(connection);
                    self.schedule_turn(at);
                }
                Ok(())
            }
            End::Client(client) => self.client_receive(client, id, bytes),
            End::Subscriber => self.subscriber_receive(id, bytes),
            End::CachingClient => self.caching_client_receive(id, bytes),
            End::Etcd(client) => self.etcd_receive(client, id, bytes),
            // The node can still send after this client has noticed a reset.
            End::ShardClient if wire.pipes[to].has_ended => Ok(()),
            end @ (End::ShardClient | End::OtherShard) if !bytes.is_empty() => {
                let event =
                    if end == End::OtherShard { OutsideEvent::ToShard } else { OutsideEvent::ToClient };
                self.outside.push(event(id, bytes.to_vec()));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Tells one end of a connection that the other side sends nothing more.
    fn receive_end(&mut self, id: WireId, to: Side) {
        let closes_early = self.closes_at_end_of_input(id);
        let Some(wire) = self.network.wires.get_mut(&id) else { return };
        wire.pipes[to].has_ended = true;
        match wire.ends[to] {
            // The injected bug `CloseAtEndOfInput`. Without it, the node still sends the replies.
            End::Node { at, connection } if closes_early => {
                let now = self.local_time(at);
                if let Some(process) = &mut self.machines[at].process {
                    process.node.disconnected(now, connection, "closed by the client");
                }
                self.close(at, connection, Vec::new());
            }
            End::Node { at, connection } => {
                if let Some(process) = &mut self.machines[at].process {
                    process.node.mark_readable(connection);
                    process.node.closed(connection);
                    self.schedule_turn(at);
                }
            }
            End::Client(client) => self.client_disconnected(client, id),
            End::Subscriber => self.subscriber_disconnected(id),
            End::CachingClient => self.caching_client_disconnected(id),
            End::Etcd(client) => self.etcd_disconnected(client, id),
            End::ShardClient | End::OtherShard => self.outside.push(OutsideEvent::Closed(id)),
            _ => self.forget(id),
        }
    }

    /// Resets a connection. Each end detects that after a random time.
    fn reset(&mut self, id: WireId) {
        self.sometimes.connections_reset += 1;
        for side in [0, 1] {
            let delay = up_to(&mut self.prng, ELECTION_TIMEOUT);
            if let Some(wire) = self.network.wires.get_mut(&id) {
                let pipe = &mut wire.pipes[side];
                pipe.has_gap |= !pipe.in_flight.is_empty();
                pipe.in_flight.clear();
            }
            self.enqueue(delay, Event::Reset(id, side));
        }
    }

    /// One end detects that the connection was reset. Nothing more arrives there.
    pub(crate) fn reset_end(&mut self, id: WireId, side: Side) {
        self.receive_end(id, side);
    }

    /// Reads data that arrived for a node, up to `budget` bytes.
    pub(crate) fn read(&mut self, at: usize, connection: ConnectionId, budget: usize) -> (Vec<u8>, Received) {
        let wire = self.machines[at].wires.get(&connection).copied();
        let Some((wire, side)) =
            wire.and_then(|(id, side)| self.network.wires.get_mut(&id).map(|wire| (wire, side)))
        else {
            return (Vec::new(), Received::End);
        };
        let pipe = &mut wire.pipes[side];
        let count = budget.min(pipe.received.len());
        let bytes: Vec<u8> = pipe.received.drain(..count).collect();
        let received = match (pipe.received.is_empty(), pipe.has_ended) {
            (false, _) => Received::More,
            (true, false) => Received::All,
            (true, true) => Received::End,
        };
        (bytes, received)
    }

    /// A node sends its last output on a connection and closes it.
    pub(crate) fn close(&mut self, at: usize, connection: ConnectionId, output: Vec<u8>) {
        if !output.is_empty() {
            self.send(at, connection, output);
        }
        if let Some((id, side)) = self.machines[at].wires.remove(&connection) {
            self.close_end(id, side, End::Closed);
        }
    }

    /// A node closes its direction of a connection.
    pub(crate) fn end_output(&mut self, at: usize, connection: ConnectionId) {
        if let Some((id, side)) = self.machines[at].wires.get(&connection).copied() {
            self.transmit(id, 1 - side, Chunk::End);
        }
    }

    /// Closes one end of a connection. `end` is its new state: `Closed` or `PoweredOff`. The other end is
    /// notified at once, or detects the loss of power later.
    pub(crate) fn close_end(&mut self, id: WireId, side: Side, end: End) {
        let Some(wire) = self.network.wires.get_mut(&id) else { return };
        wire.ends[side] = end;
        if end == End::Closed {
            self.transmit(id, 1 - side, Chunk::End);
        } else {
            // The other end detects this when it sends data, or by a keepalive probe.
            let delay = RESET_TIMEOUT + up_to(&mut self.prng, RESET_TIMEOUT);
            self.enqueue(delay, Event::Reset(id, 1 - side));
        }
        self.forget(id);
    }

    /// Removes a connection if both ends are closed.
    fn forget(&mut self, id: WireId) {
        let is_closed = |end: &End| matches!(end, End::Closed | End::PoweredOff { .. });
        if self.network.wires.get(&id).is_some_and(|wire| wire.ends.iter().all(is_closed)) {
            self.network.wires.remove(&id);
        }
    }

    /// Closes all connections of a process that has ended.
    pub(crate) fn close_connections(&mut self, at: usize, has_power: bool) {
        for (id, side) in std::mem::take(&mut self.machines[at].wires).into_values() {
            self.close_end(id, side, if has_power { End::Closed } else { End::PoweredOff { at } });
        }
    }

    /// The number of bytes that a node has sent on a connection and the receiver has not read.
    pub(crate) fn unread_bytes(&self, at: usize, connection: ConnectionId) -> usize {
        let Some((id, side)) = self.machines[at].wires.get(&connection) else { return 0 };
        let Some(wire) = self.network.wires.get(id) else { return 0 };
        let pipe = &wire.pipes[1 - side];
        let in_flight = pipe.in_flight.iter().map(|(_, chunk)| match chunk {
            Chunk::Bytes(bytes) => bytes.len(),
            Chunk::End | Chunk::EndOfInvalidFrame => 0,
        });
        pipe.received.len() + in_flight.sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::trace::Trace;
    use crate::runs::options::RunOptions;

    #[test]
    fn a_client_that_gives_up_early_is_accepted_as_a_client() {
        let mut world = World::new(&RunOptions::default(), Trace::new(None));
        while world.machines[0].process.is_none() {
            assert!(world.step(Instant(u64::MAX)).is_ok_and(|has_more| has_more));
        }
        let id = world.open(End::Client(0), 0);
        world.close_end(id, 0, End::Closed);
        world.accept_connection(id);
        let End::Node { connection, .. } = world.network.wires[&id].ends[1] else { panic!("it is accepted") };
        let process = world.machines[0].process.as_mut().expect("it runs");
        assert!(process.node.is_client(connection));
    }
}
