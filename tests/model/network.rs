//! The messages in flight. A lost datagram needs no step: to the nodes, it is one that has not arrived yet.

use smallvec::SmallVec;

use crate::hashed::Hashed;
use crate::history::Read;
use crate::raft::{Envelope, Index, LeaderProgress, LeaseMessage, LogFragment, Term, Transport};

#[derive(Clone, PartialEq, Hash, Debug)]
pub(crate) struct Packet {
    pub(crate) from: u16,
    pub(crate) to: u16,
    pub(crate) content: Hashed<Content>,
}

#[derive(Clone, Hash, Debug)]
pub(crate) enum Content {
    Raft(Envelope),
    Progress(LeaderProgress),
    Lease(LeaseMessage),
    Fragment(LogFragment),
    ReadIndexRequest(Read, Term),
    ReadIndex(Read, Index),
    /// The start of a new connection. Until it arrives, the receiver still sends on the old one.
    Connected,
}

#[derive(Clone, PartialEq, Hash, Debug)]
pub(crate) struct Network {
    pub(crate) transport: Transport,
    /// Sorted, so that equal networks have equal hashes. Only a stream keeps the order of its packets.
    pub(crate) packets: Vec<Packet>,
    cuts: SmallVec<[(u16, u16); 4]>,
}

impl Packet {
    pub(crate) fn new(from: u16, to: u16, content: Content) -> Packet {
        Packet { from, to, content: Hashed::new(content) }
    }

    fn link(&self) -> (u16, u16) {
        (self.from, self.to)
    }
}

impl Network {
    pub(crate) fn new(transport: Transport) -> Network {
        Network { transport, packets: Vec::new(), cuts: SmallVec::new() }
    }

    pub(crate) fn send(&mut self, packet: &Packet) {
        let is_new_connection =
            |it: &Packet| (it.to, it.from) == packet.link() && matches!(*it.content, Content::Connected);
        if !self.packets.iter().any(is_new_connection) {
            self.insert(packet.clone());
        }
    }

    /// The places of the packets that can arrive next.
    pub(crate) fn deliverable(&self) -> impl Iterator<Item = usize> {
        let order = |place: usize| self.order(&self.packets[place]);
        (0..self.packets.len()).filter(move |&place| place == 0 || order(place - 1) != order(place))
    }

    pub(crate) fn is_datagram(&self, place: usize) -> bool {
        self.transport == Transport::Datagram && !matches!(*self.packets[place].content, Content::Connected)
    }

    pub(crate) fn cut(&mut self, one: u16, other: u16) {
        self.lose(one, other);
        self.cuts.push(pair(one, other));
        self.cuts.sort_unstable();
    }

    pub(crate) fn connect(&mut self, one: u16, other: u16) {
        self.cuts.retain(|cut| *cut != pair(one, other));
        if self.transport == Transport::Stream {
            self.reconnect(one, other);
            self.insert(Packet::new(other, one, Content::Connected));
        }
    }

    pub(crate) fn reconnect(&mut self, from: u16, to: u16) {
        self.lose(from, to);
        self.insert(Packet::new(from, to, Content::Connected));
    }

    /// `None`: there is nothing to repeat.
    pub(crate) fn repeat(&mut self, from: u16, to: u16) -> Option<()> {
        let first = self.packets.iter().position(|it| it.link() == (from, to))?;
        let sent: Vec<Packet> = self.packets.iter().filter(|it| it.link() == (from, to)).cloned().collect();
        if self.transport == Transport::Datagram {
            sent.into_iter().for_each(|packet| self.insert(packet));
        } else {
            let Content::Raft(newest) = &*sent.last()?.content else { return None };
            self.packets.insert(first, Packet::new(from, to, Content::Raft(newest.heartbeat_copy()?)));
        }
        Some(())
    }

    fn insert(&mut self, packet: Packet) {
        if !self.cuts.contains(&pair(packet.from, packet.to)) {
            let place = self.packets.partition_point(|other| self.order(other) <= self.order(&packet));
            self.packets.insert(place, packet);
        }
    }

    fn lose(&mut self, one: u16, other: u16) {
        self.packets.retain(|packet| pair(packet.from, packet.to) != pair(one, other));
    }

    fn order(&self, packet: &Packet) -> impl Ord + use<> {
        (packet.link(), (self.transport == Transport::Datagram).then_some(packet.content.digest))
    }
}

fn pair(one: u16, other: u16) -> (u16, u16) {
    (one.min(other), one.max(other))
}
