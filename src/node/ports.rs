//! The ports of a node.

use quorate_etcd::EtcdPort;
use quorate_group::{ClientPort, ConnectionId, ConnectionKind, Port};
use quorate_monitor::Monitor;
use quorate_redis::{Limits, RedisPort};
use quorate_shards::ShardPort;

/// All ports. Each owns the connections of its kind.
pub struct Ports {
    /// The port for clients of Redis.
    pub redis: RedisPort,
    /// The ports for other protocols.
    others: Vec<Box<dyn ClientPort>>,
    pub(crate) monitor: Monitor,
    /// The connections with other shards, and the moves of slots.
    pub shards: ShardPort,
    /// Whether the name in the certificate of a client is its user.
    pub has_certificate_users: bool,
}

impl Ports {
    pub(crate) fn new(limits: Limits, seed: u64) -> Ports {
        let others: Vec<Box<dyn ClientPort>> = vec![
            // etcd has its metrics at the same port as the keys.
            Box::new(EtcdPort::new(limits.clients_max, quorate_monitor::metrics)),
        ];
        Ports {
            redis: RedisPort::new(limits, seed),
            others,
            monitor: Monitor::default(),
            shards: ShardPort::default(),
            has_certificate_users: false,
        }
    }

    /// Sets the URL of this node's dashboard, to which those of the other nodes link.
    pub fn announce_dashboard(&mut self, url: Option<String>) {
        self.monitor.set_url(url);
    }

    /// The ports whose clients read and write keys.
    pub(crate) fn for_clients(&self) -> impl Iterator<Item = &(dyn ClientPort + 'static)> {
        std::iter::once(&self.redis as _).chain(self.others.iter().map(Box::as_ref))
    }

    /// Like [`Ports::for_clients`], to change them.
    pub(crate) fn for_clients_mut(&mut self) -> impl Iterator<Item = &mut (dyn ClientPort + 'static)> {
        std::iter::once(&mut self.redis as _).chain(self.others.iter_mut().map(Box::as_mut))
    }

    /// The port of a client that reads and writes keys.
    pub(crate) fn of_client(&mut self, connection: ConnectionId) -> Option<&mut (dyn ClientPort + 'static)> {
        match connection.kind() {
            ConnectionKind::Client => Some(&mut self.redis),
            ConnectionKind::Peer => None,
            kind => self.others.iter_mut().map(Box::as_mut).find(|port| port.kind() == kind),
        }
    }

    /// The port of a connection; `None` for one with another node of this cluster.
    pub(crate) fn of(&mut self, connection: ConnectionId) -> Option<&mut dyn Port> {
        match connection.kind() {
            ConnectionKind::Peer => self.shards.contains(connection).then_some(&mut self.shards as _),
            ConnectionKind::Http => Some(&mut self.monitor),
            _ => self.of_client(connection).map(|port| port as _),
        }
    }
}
