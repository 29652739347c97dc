//! The addresses at which a node listens, and how many clients it accepts.
//!
//! File descriptors for files and other nodes have priority over those for clients: if the log cannot open
//! its next segment, the process ends. So the client limit is the limit of the operating system minus a
//! reserve.

use std::io;

use mio::{Registry, Token};
use quorate_base::limits::{CLIENT_CONNECTIONS_MAX, HTTP_CONNECTIONS_MAX};
use quorate_net::{Address, Keepalive, Listener, Stream, Tls, TlsConnector};
use quorate_raft::MEMBERS_MAX;

/// File descriptors that clients cannot use: for files, threads and libraries, and for connections above the
/// client limit until the end of the turn in which they were accepted.
const RESERVED_DESCRIPTORS: usize = 48;

/// File descriptors that clients cannot use, for each node of the cluster: two connections, one in each
/// direction; two more while broken ones are being closed; and two unauthenticated ones.
const RESERVED_DESCRIPTORS_PER_NODE: usize = 6;

/// File descriptors of an I/O thread: its event loop, and a way to wake it.
const RESERVED_DESCRIPTORS_PER_IO_THREAD: usize = 2;

/// Where a node listens.
#[derive(Debug, Default)]
pub struct Listeners {
    /// For clients.
    pub clients: Vec<Listener>,
    /// For the other nodes.
    pub peers: Vec<Listener>,
    /// For monitoring over HTTP.
    pub http: Vec<Listener>,
    /// For clients of the etcd API.
    pub etcd: Vec<Listener>,
    /// For addresses with TLS, if there are any.
    pub tls: Option<Tls>,
}

/// What has opened an accepted connection. This follows from the listener.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Caller {
    /// A client of the Redis protocol.
    Client,
    /// Another node.
    Peer,
    /// A client of the HTTP port.
    Http,
    /// A client of the etcd port.
    Etcd,
}

impl Listeners {
    /// Registers the listeners, with tokens from `first` on.
    pub(super) fn register(&mut self, registry: &Registry, first: usize) -> io::Result<()> {
        let listeners =
            self.clients.iter_mut().chain(&mut self.peers).chain(&mut self.http).chain(&mut self.etcd);
        listeners
            .enumerate()
            .try_for_each(|(place, listener)| listener.register(registry, Token(first + place)))
    }

    /// Closes the listeners for clients: a proxy tries another node if its connection is refused, but not if
    /// it is accepted and closed later. The other listeners get new tokens.
    pub(super) fn close_for_clients(&mut self, registry: &Registry, first: usize) -> io::Result<()> {
        self.clients.clear();
        self.etcd.clear();
        self.peers.iter_mut().chain(&mut self.http).try_for_each(|listener| listener.deregister(registry))?;
        self.register(registry, first)
    }

    /// The number of listeners, and so of the tokens that `register` uses.
    pub(super) fn count(&self) -> usize {
        self.clients.len() + self.peers.len() + self.http.len() + self.etcd.len()
    }

    /// Whether the listener with this number is one of `peers`.
    pub(super) fn is_for_peers(&self, listener: usize) -> bool {
        (self.clients.len()..self.clients.len() + self.peers.len()).contains(&listener)
    }

    /// Accepts a connection at the listener with this number. The listeners of `clients` have the first
    /// numbers, then those of `peers`, `http` and `etcd`.
    pub(super) fn accept(&self, listener: usize) -> io::Result<(Caller, Stream)> {
        let (tls, first_peer) = (self.tls.as_ref(), self.clients.len());
        let first_http = first_peer + self.peers.len();
        let first_etcd = first_http + self.http.len();
        let client_tls = tls.map(|tls| &tls.clients);
        Ok(if listener < first_peer {
            (Caller::Client, self.clients[listener].accept(client_tls)?)
        } else if listener < first_http {
            let peer_tls = tls.and_then(|tls| tls.peers.as_ref());
            let stream = self.peers[listener - first_peer].accept(peer_tls)?;
            stream.set_keepalive(Keepalive::QUICK)?;
            stream.set_user_timeout()?;
            (Caller::Peer, stream)
        } else if listener < first_etcd {
            (Caller::Http, self.http[listener - first_http].accept(client_tls)?)
        } else {
            (Caller::Etcd, self.etcd[listener - first_etcd].accept(tls.map(|tls| &tls.etcd))?)
        })
    }

    /// Opens a connection to another node.
    pub(super) fn connect(&self, address: &Address) -> io::Result<Stream> {
        let stream = match &self.tls {
            Some(tls) => address.connect(&tls.connector)?,
            None => address.connect(&TlsConnector::default())?,
        };
        stream.set_user_timeout()?;
        Ok(stream)
    }
}

/// Raises the limit for open files, and returns for how many clients of the Redis port it has room: at most
/// `wanted`, or the default. The etcd port can have as many. The connections of the HTTP port and of other
/// nodes need file descriptors, too. `nodes` is the number of nodes in the settings.
pub(super) fn make_room_for_clients(
    wanted: usize,
    nodes: usize,
    io_threads: usize,
    listeners: &Listeners,
) -> usize {
    // Every cluster can grow to `MEMBERS_MAX` nodes. The setting `peers` can contain more.
    let nodes = nodes.max(MEMBERS_MAX);
    let http = if listeners.http.is_empty() { 0 } else { HTTP_CONNECTIONS_MAX };
    let reserved = RESERVED_DESCRIPTORS
        + RESERVED_DESCRIPTORS_PER_NODE * nodes
        + http
        + RESERVED_DESCRIPTORS_PER_IO_THREAD * io_threads;
    let ports = 1 + usize::from(!listeners.etcd.is_empty());
    // Rejected clients keep their descriptors for a moment, also with a low `clients-max`.
    let wanted = wanted.max(CLIENT_CONNECTIONS_MAX);

    quorate_system::process::raise_descriptors_max(reserved + ports * wanted);
    let descriptors = quorate_system::process::descriptors_max().unwrap_or(usize::MAX);
    (descriptors.saturating_sub(reserved) / ports).clamp(1, wanted)
}
