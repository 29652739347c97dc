//! A new node that joins a running cluster does not know the cluster yet. It waits for the first node that
//! connects to it with a valid hello (the first message of a connection between nodes), and belongs to the
//! cluster of that node from then on.

use std::io;
use std::time::Duration;

use log::warn;
use mio::{Events, Poll, Token};
use quorate_base::identity::ClusterId;
use quorate_base::time::Instant;
use quorate_net::Socket;
use quorate_node::auto_membership::message::INQUIRIES;
use quorate_node::is_probe;
use quorate_node::peers::ClusterKey;
use quorate_node::peers::handshake::{NotForUs, cluster_of_caller};
use quorate_raft::NodeId;
use quorate_runtime::{Clock, await_events};
use quorate_wire::frame::cluster_of;
use signal_hook::consts::SIGHUP;
use signal_hook::iterator::Signals;

use super::certificates::{CHECK_INTERVAL, Certificates};
use super::listeners::Listeners;
use super::repeated::RepeatedWarnings;
use super::service_manager::{ServiceState, notify};

/// How often signals are checked.
const PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MIN: Duration = Duration::from_millis(2);

/// The largest number of connections. If there are more, the oldest is closed.
const CALLERS_MAX: usize = 16;

/// The most that is read from a connection, in bytes: more than a hello has.
const INPUT_BYTES_MAX: usize = 2 << 10;

/// A connection, and the bytes received from it.
struct Caller {
    token: Token,
    socket: Socket,
    input: Vec<u8>,
}

/// What an empty node does with the connections of other nodes until it knows its cluster.
pub(super) trait Waiter {
    /// What ends the wait.
    type Result;

    /// Looks at all bytes of a connection. Returns the reply with which to close it, or `None` to wait for
    /// more.
    fn read(&mut self, input: &[u8]) -> Result<Option<Vec<u8>>, NotForUs>;

    /// Called after the connections were read, and at least once in [`PAUSE`].
    fn turn(&mut self, now: Instant, listeners: &Listeners) -> io::Result<Option<Self::Result>>;
}

/// A node with the setting `join`.
struct Joining<'a> {
    id: NodeId,
    secret: &'a [u8],
    cluster: Option<ClusterId>,
}

impl Waiter for Joining<'_> {
    type Result = ClusterId;

    fn read(&mut self, input: &[u8]) -> Result<Option<Vec<u8>>, NotForUs> {
        if cluster_of(input) == Some(INQUIRIES) {
            if is_probe(input, &ClusterKey::from_lines(INQUIRIES, self.secret)) {
                return Ok(Some(Vec::new()));
            }
            let reason = "the other node has the setting auto-membership, and this one has join".to_owned();
            return Err(NotForUs { reason, reply: Vec::new() });
        }
        let cluster = cluster_of_caller(input, self.id, self.secret)?;
        self.cluster = self.cluster.or(cluster);
        Ok(cluster.map(|_| Vec::new()))
    }

    fn turn(&mut self, _: Instant, _: &Listeners) -> io::Result<Option<ClusterId>> {
        Ok(self.cluster)
    }
}

/// Waits until a node with the same secret connects and sends a hello to node `id`. Returns the cluster of
/// that node, or `None` if the process has received a signal to terminate. If the files of the certificates
/// change meanwhile, the new certificates are used.
///
/// # Errors
///
/// An error of the listeners or of the event loop.
pub fn wait_for_cluster(
    listeners: &mut Listeners,
    certificates: &mut Option<Certificates>,
    id: NodeId,
    secret: &[u8],
    signals: &mut Signals,
) -> io::Result<Option<ClusterId>> {
    notify(ServiceState::Joining);
    wait_as(Joining { id, secret, cluster: None }, listeners, certificates, signals)
}

/// Like [`wait_for_cluster`], until `waiter` has a result.
pub(super) fn wait_as<W: Waiter>(
    waiter: W,
    listeners: &mut Listeners,
    certificates: &mut Option<Certificates>,
    signals: &mut Signals,
) -> io::Result<Option<W::Result>> {
    let mut poll = Poll::new()?;
    for (place, listener) in listeners.peers.iter_mut().enumerate() {
        listener.register(poll.registry(), Token(place))?;
    }
    let found = wait(&mut poll, listeners, certificates, waiter, signals)?;
    listeners.peers.iter_mut().try_for_each(|listener| listener.deregister(poll.registry()))?;
    Ok(found)
}

/// Does the work of [`wait_as`] after the listeners were registered.
fn wait<W: Waiter>(
    poll: &mut Poll,
    listeners: &mut Listeners,
    certificates: &mut Option<Certificates>,
    mut waiter: W,
    signals: &mut Signals,
) -> io::Result<Option<W::Result>> {
    let mut events = Events::with_capacity(CALLERS_MAX);
    let (mut callers, mut last_token): (Vec<Caller>, usize) = (Vec::new(), listeners.peers.len());
    // The other nodes try again after a rejection, so the same warning would be logged many times.
    let mut rejections = RepeatedWarnings::default();
    let clock = Clock::start();
    let mut next_check = clock.now() + CHECK_INTERVAL;
    loop {
        let received: Vec<i32> = signals.pending().collect();
        if received.iter().any(|signal| *signal != SIGHUP) {
            return Ok(None);
        }
        let is_reload_requested = !received.is_empty();
        if is_reload_requested || clock.now() >= next_check {
            next_check = clock.now() + CHECK_INTERVAL;
            if let Some(certificates) = certificates
                && certificates.reload(clock.present().wall.0 / 1_000, is_reload_requested)
            {
                listeners.tls = Some(certificates.loaded.clone());
            }
        }
        // No event announces the answers to inquiries, and most waits are short.
        let pause = Duration::from_micros(clock.now().0 / 8).clamp(PAUSE_MIN, PAUSE);
        await_events(poll, &mut events, pause)?;
        for event in &events {
            if let Some(caller) = callers.iter_mut().find(|caller| caller.token == event.token()) {
                caller.socket.record_event(event);
            }
        }
        // Try every listener, also without an event: after an error of `accept`, no event reports the
        // connections that are still waiting.
        for listener in 0..listeners.peers.len() {
            // `accept` counts the listeners for clients first.
            while let Ok((_, stream)) = listeners.accept(listeners.clients.len() + listener) {
                last_token += 1;
                let token = Token(last_token);
                let socket = Socket::new(stream, poll.registry(), token)?;
                callers.push(Caller { token, socket, input: Vec::new() });
                callers.drain(..callers.len().saturating_sub(CALLERS_MAX));
            }
        }
        let now = clock.now();
        let mut warnings = rejections.take_due(now);
        callers.retain_mut(|caller| match caller.read(&mut waiter) {
            Ok(is_open) => is_open,
            Err(reason) => {
                warnings.extend(rejections.add(now, &reason, &caller.socket.remote_host()));
                false
            }
        });
        for warning in warnings {
            warn!("rejected a connection to the peer port: {warning}");
        }
        if let Some(found) = waiter.turn(now, listeners)? {
            return Ok(Some(found));
        }
    }
}

impl Caller {
    /// Reads what has arrived. Returns whether more may follow.
    ///
    /// # Errors
    ///
    /// Why the connection is rejected.
    fn read(&mut self, waiter: &mut impl Waiter) -> Result<bool, String> {
        if self.socket.is_handshaking() && !self.socket.handshake().map_err(|error| error.to_string())? {
            return Ok(true);
        }
        let is_open = self.read_input();
        let (reply, result) = match waiter.read(&self.input) {
            Ok(None) => return Ok(is_open),
            Ok(Some(reply)) => (reply, Ok(false)),
            Err(NotForUs { reason, reply }) => (reply, Err(reason)),
        };
        if !reply.is_empty() {
            // If the write fails, the other node only notices that the connection is closed.
            let _ = self.socket.write(&reply);
        }
        result
    }

    /// Appends what has arrived to `input`. Returns whether more may follow.
    fn read_input(&mut self) -> bool {
        let mut buffer = [0; INPUT_BYTES_MAX];
        while self.socket.is_readable() && self.input.len() < INPUT_BYTES_MAX {
            match self.socket.read(&mut buffer) {
                Ok(Some(count)) => self.input.extend_from_slice(&buffer[..count]),
                Ok(None) | Err(_) => return false,
            }
        }
        self.input.len() < INPUT_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::{Read, Write};
    use std::net::Shutdown;
    use std::os::unix::net::UnixStream;
    use std::thread;

    use quorate_base::codec;
    use quorate_base::identity::Incarnation;
    use quorate_net::Address;
    use quorate_node::peers::handshake::Greeting;
    use quorate_node::peers::{PeerIdentities, PeerMessage, Process};
    use quorate_wire::frame::append_frame;
    use signal_hook::consts::{SIGUSR1, SIGUSR2};
    use signal_hook::low_level::raise;

    use super::*;

    #[test]
    fn a_waiting_connection_is_accepted_without_another_event() {
        let path = std::env::temp_dir().join(format!("quorate-joining-{}", std::process::id()));
        let mut listener = Address::Unix(path.clone()).listen().unwrap();
        let (mut poll, mut events) = (Poll::new().unwrap(), Events::with_capacity(1));
        listener.register(poll.registry(), Token(0)).unwrap();
        let mut caller = UnixStream::connect(&path).unwrap();
        caller.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        caller.shutdown(Shutdown::Write).unwrap();
        // Take the event, as if `accept` had failed after it.
        poll.poll(&mut events, Some(Duration::from_secs(5))).unwrap();
        assert!(!events.is_empty());
        let mut signals = Signals::new([SIGUSR1]).unwrap();
        let thread = thread::spawn(move || {
            let end = caller.read(&mut [0]);
            raise(SIGUSR1).unwrap();
            end
        });
        let mut listeners = Listeners { peers: vec![listener], ..Listeners::default() };
        let found = wait(
            &mut poll,
            &mut listeners,
            &mut None,
            Joining { id: NodeId(1), secret: b"", cluster: None },
            &mut signals,
        )
        .unwrap();
        assert!(found.is_none(), "the signal has ended the wait");
        assert_eq!(thread.join().unwrap().unwrap(), 0, "the node has accepted and closed the connection");
    }

    #[test]
    fn a_node_with_another_secret_gets_the_reason() {
        let path = std::env::temp_dir().join(format!("quorate-joining-secret-{}", std::process::id()));
        let mut listener = Address::Unix(path.clone()).listen().unwrap();
        let mut poll = Poll::new().unwrap();
        listener.register(poll.registry(), Token(0)).unwrap();
        let thread = thread::spawn(move || {
            ["other", "ours"].map(|secret| {
                let caller = PeerIdentities::new(NodeId(1), Incarnation(1), true, BTreeMap::new());
                let hello = caller.hello(NodeId(2), Process { number: 1, pid: 1 }, "");
                let greeting = Greeting::new(hello, 1, &ClusterKey::new(ClusterId(7), secret.as_bytes()));
                let (mut bytes, message) = (Vec::new(), PeerMessage::Hello(greeting));
                append_frame(&mut bytes, ClusterId(7), |buffer| codec::encode_into(&message, buffer));
                let mut connection = UnixStream::connect(&path).unwrap();
                connection.write_all(&bytes).unwrap();
                let mut reply = Vec::new();
                connection.read_to_end(&mut reply).unwrap();
                String::from_utf8_lossy(&reply).into_owned()
            })
        });
        let mut listeners = Listeners { peers: vec![listener], ..Listeners::default() };
        let mut signals = Signals::new([SIGUSR2]).unwrap();
        let found = wait(
            &mut poll,
            &mut listeners,
            &mut None,
            Joining { id: NodeId(2), secret: b"ours", cluster: None },
            &mut signals,
        )
        .unwrap();
        assert_eq!(found, Some(ClusterId(7)));
        let [rejected, accepted] = thread.join().unwrap();
        assert!(rejected.ends_with("the two nodes have different secrets (setting peer-secret-file)"));
        assert_eq!(accepted, "", "the node closes the connection and starts");
    }
}
