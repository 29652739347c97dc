//! Simulated connections, and the network paths that they use.
//!
//! A simulated connection is called a "wire", since a node has its own [`ConnectionId`] for its end.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_base::time::{Instant, Span};
use quorate_group::ConnectionId;
use quorate_net::Address;
use quorate_wire::frame::FRAME_HEAD_BYTES;

/// A network path in one direction: the numbers of the sending and the receiving machine.
pub(crate) type Path = (usize, usize);

/// One end of a connection: 0 is the side that opened it, and 1 the side that accepted it.
pub(crate) type Side = usize;

/// Identifies a simulated connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct WireId(pub(crate) u64);

/// The process or machine at one end of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum End {
    /// A running node.
    Node {
        at: usize,
        connection: ConnectionId,
    },
    Client(usize),
    Subscriber,
    CachingClient,
    /// A client of the etcd port.
    Etcd(usize),
    /// A node of another cluster.
    OtherCluster,
    /// A client of a set of shards.
    ShardClient,
    /// A node of another shard.
    OtherShard,
    /// The machine that is to accept the connection.
    NotAccepted {
        at: usize,
    },
    /// The end was closed, or its process has ended.
    Closed,
    /// The machine lost power and does not respond.
    PoweredOff {
        at: usize,
    },
}

/// Data in flight.
#[derive(Clone, Debug)]
pub(crate) enum Chunk {
    Bytes(Vec<u8>),
    /// The sender has closed its direction of the connection.
    End,
    /// No data, but the end of an invalid frame: the receiver must close the connection.
    EndOfInvalidFrame,
}

/// Data in flight to one end, and data that arrived there and was not read yet.
#[derive(Default)]
pub(crate) struct Pipe {
    /// The chunks that were sent, each with the time at which it arrives.
    pub(crate) in_flight: VecDeque<(Instant, Chunk)>,
    /// Since when `in_flight` could not be delivered because the network path is interrupted.
    pub(crate) stuck_since: Option<Instant>,
    /// Data that has arrived and was not read yet.
    pub(crate) received: Vec<u8>,
    /// Whether no further data arrives: the sender has closed its direction, or the connection was reset.
    pub(crate) has_ended: bool,
    /// Whether a reset has discarded a part of the stream. Later bytes and datagrams are lost, too.
    pub(crate) has_gap: bool,
}

/// A simulated TCP connection. [`Side`] is the index into both arrays.
pub(crate) struct Wire {
    pub(crate) ends: [End; 2],
    /// What has opened the connection. `ends` does not show it any more after that end was closed.
    pub(crate) opener: End,
    /// For each end, the data that is sent to it.
    pub(crate) pipes: [Pipe; 2],
}

#[derive(Default)]
pub(crate) struct Network {
    /// Paths that deliver nothing.
    pub(crate) cut: BTreeSet<Path>,
    /// Paths that deliver nothing until the given time.
    clogged: BTreeMap<Path, Instant>,
    /// Paths on which connections are refused until the given time.
    pub(crate) refused: BTreeMap<Path, Instant>,
    /// Paths on which all messages take longer, and by how much.
    pub(crate) latencies: BTreeMap<Path, Span>,
    pub(crate) wires: BTreeMap<WireId, Wire>,
    last_wire: u64,
}

impl Network {
    /// Adds a connection. The first end opens it.
    pub(crate) fn add_wire(&mut self, ends: [End; 2]) -> WireId {
        self.last_wire += 1;
        let id = WireId(self.last_wire);
        self.wires.insert(id, Wire { ends, opener: ends[0], pipes: Default::default() });
        id
    }

    /// Interrupts a path until this time.
    pub(crate) fn clog(&mut self, path: Path, until: Instant) {
        self.clogged.insert(path, until);
    }

    /// Repairs all paths.
    pub(crate) fn heal(&mut self) {
        self.cut.clear();
        self.clogged.clear();
        self.latencies.clear();
    }

    /// Whether a path delivers nothing at the moment.
    pub(crate) fn is_blocked(&self, now: Instant, path: Path) -> bool {
        self.cut.contains(&path) || self.clogged.get(&path).is_some_and(|until| *until > now)
    }
}

impl End {
    /// The machine at this end, if the simulator can interrupt its network paths.
    pub(crate) fn machine(self) -> Option<usize> {
        match self {
            End::Node { at, .. } | End::NotAccepted { at } | End::PoweredOff { at } => Some(at),
            End::Client(_)
            | End::Subscriber
            | End::CachingClient
            | End::Etcd(_)
            | End::OtherCluster
            | End::ShardClient
            | End::OtherShard
            | End::Closed => None,
        }
    }
}

/// The simulated address of a machine, which contains its number, and that of its shard if it has one.
pub(crate) fn address_of(shard: Option<usize>, machine: usize) -> Address {
    Address::Unix(shard.map_or(format!("/{machine}"), |shard| format!("/{shard}/{machine}")).into())
}

/// The shard and the machine with this address; see [`address_of`].
pub(crate) fn machine_at(address: &Address) -> Option<(Option<usize>, usize)> {
    let address = address.to_string();
    let mut numbers = address.strip_prefix("unix:/")?.rsplit('/').map(|number| number.parse().ok());
    let machine = numbers.next()??;
    Some((numbers.next().flatten(), machine))
}

/// The address that a machine of a shard announces to clients.
pub(crate) fn address_for_clients(shard: usize, machine: usize) -> String {
    format!("shard{shard}:{}", machine + 1)
}

/// The shard and the machine with this address; see [`address_for_clients`].
pub(crate) fn machine_for_clients(address: &str) -> Option<(usize, usize)> {
    let (shard, port) = address.strip_prefix("shard")?.split_once(':')?;
    Some((shard.parse().ok()?, port.parse::<usize>().ok()?.checked_sub(1)?))
}

/// The frames in the output of a node.
pub(crate) fn frames(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let head = bytes.first_chunk::<4>()?;
        let length = FRAME_HEAD_BYTES + u32::from_le_bytes(*head) as usize;
        let (frame, rest) = bytes.split_at_checked(length).expect("nodes send whole frames");
        bytes = rest;
        Some(frame)
    })
}

/// Whether a frame contains a message of the consensus core (the third variant of [`PeerMessage`]). Only
/// these frames may be lost, duplicated or reordered in runs with datagrams.
pub(crate) fn is_raft(frame: &[u8]) -> bool {
    frame.get(FRAME_HEAD_BYTES..FRAME_HEAD_BYTES + 4) == Some(&2u32.to_le_bytes())
}
