//! What CLIENT PAUSE, CLIENT REPLY, MONITOR and CONFIG SET change on a node. `node::session` applies it to
//! the requests and replies of clients.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_base::time::{Instant, Span};
use serde::{Deserialize, Serialize};

use super::node_info::{ClientsInfo, NodeInfo};
use super::output_limits::OutputLimits;
use super::stand_in::StandIn;
use crate::admin::hot_keys::HotKeys;

/// Whether a client gets replies, as chosen with CLIENT REPLY.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum ReplyMode {
    /// Every command gets a reply.
    #[default]
    On,
    /// No command gets a reply.
    Off,
    /// The next command gets no reply.
    SkipNext,
}

/// CLIENT PAUSE: commands of the clients of this node wait until a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pause {
    /// When the pause ends.
    pub until: Instant,
    /// Whether only commands that may change something wait.
    pub is_for_writes: bool,
}

/// What commands such as CLIENT PAUSE and MONITOR have set on a node.
#[derive(Debug, Default)]
pub struct Modes {
    /// The pause, if there is one. It can be over already.
    pub pause: Cell<Option<Pause>>,
    /// The clients that have sent MONITOR.
    pub monitors: RefCell<BTreeSet<u64>>,
    /// The lines for these clients that were not passed to them yet.
    pub lines: RefCell<Vec<u8>>,
    /// Limit for `lines`, in bytes.
    pub bytes_max: usize,
    /// The counts of HOTKEYS, from their start until they are reset.
    pub hot_keys: RefCell<Option<HotKeys>>,
    /// After this time, idle clients are disconnected; 0: never.
    pub timeout: Cell<Span>,
    /// The setting `tcp-keepalive` for new connections, in seconds.
    pub tcp_keepalive: Cell<u64>,
    /// The setting `unixsocketperm`.
    pub socket_mode: Cell<u32>,
    /// The setting `client-output-buffer-limit`.
    pub output_limits: Cell<OutputLimits>,
    /// Limit for the requests and replies of all clients that do not read at present, in bytes.
    pub unread_bytes_max: Cell<usize>,
    /// The setting `maxmemory-clients`: bytes, or if it is negative, percent of `maxmemory`.
    pub clients_limit: Cell<i64>,
    /// The setting `maxmemory`, as of the latest requests.
    pub memory_bytes_max: Cell<u64>,
    /// The largest request or transaction for which the node has memory at present, in bytes.
    pub request_bytes_max: Cell<Option<usize>>,
    /// The memory of the Redis port and that of the etcd port as of the latest turn, in bytes.
    pub buffer_bytes: [Cell<usize>; 2],
    /// The settings without an effect that CONFIG SET has changed, by their names.
    pub internals: RefCell<BTreeMap<&'static str, i64>>,
    /// Whether a client has asked for a snapshot of this node.
    pub wants_snapshot: Cell<bool>,
    /// Whether a client has sent SHUTDOWN.
    pub wants_shutdown: Cell<bool>,
    /// Whether a client of another node gets the lines for MONITOR.
    pub is_monitored_elsewhere: Cell<bool>,
    /// The clients of all other nodes, if this node has a listener with the role `single`.
    pub other_clients: Cell<ClientTotals>,
    /// The setting `redis-version`.
    pub redis_version: OnceCell<String>,
    /// The lines of INFO with the settings that should be equal on all nodes.
    pub compared_settings: OnceCell<String>,
    /// Set if the node runs with a configuration of Redis.
    pub files: OnceCell<Box<dyn SaveFiles + Send>>,
    /// Set if the node runs as `redis-server`.
    pub stand_in: OnceCell<StandIn>,
}

/// What a command saves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SavedFile {
    /// CONFIG REWRITE
    Configuration,
    /// ACL SAVE
    Users,
}

/// Writes the files of a configuration of Redis. The server provides it, because commands do no I/O.
pub trait SaveFiles: std::fmt::Debug {
    /// Saves the users and settings that this node has.
    ///
    /// # Errors
    ///
    /// The reply to the client.
    fn save(&self, file: SavedFile, node: &NodeInfo) -> Result<(), String>;
}

/// The numbers in the section `Clients` of INFO.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClientTotals {
    pub(crate) connected: u64,
    pub(crate) connected_max: u64,
    pub(crate) blocked: u64,
    pub(crate) tracking: u64,
}

impl ClientTotals {
    /// The numbers of a node. `blocked` is added to that in `clients`.
    pub fn new(clients: ClientsInfo, blocked: usize, tracking: usize) -> ClientTotals {
        ClientTotals {
            connected: clients.connected as u64,
            connected_max: clients.connected_max as u64,
            blocked: (clients.blocked + blocked) as u64,
            tracking: tracking as u64,
        }
    }

    /// The sum for two nodes.
    #[must_use]
    pub fn plus(self, other: ClientTotals) -> ClientTotals {
        ClientTotals {
            connected: self.connected.saturating_add(other.connected),
            connected_max: self.connected_max.saturating_add(other.connected_max),
            blocked: self.blocked.saturating_add(other.blocked),
            tracking: self.tracking.saturating_add(other.tracking),
        }
    }
}

/// The modes of a node, shared by the code that sets and reads them.
pub type SharedModes = Rc<Modes>;

impl Modes {
    /// The memory for the requests, replies and messages of all clients, in bytes.
    pub fn client_bytes(&self) -> usize {
        self.buffer_bytes.iter().map(Cell::get).sum()
    }

    /// The limit for all clients that do not read at present, in bytes, and the setting that causes it.
    pub fn unread_limit(&self) -> (usize, &'static str) {
        let limit = self.clients_limit.get();
        let bytes = limit.unsigned_abs() * if limit < 0 { self.memory_bytes_max.get() / 100 } else { 1 };
        match usize::try_from(bytes) {
            Ok(bytes @ 1..) if bytes < self.unread_bytes_max.get() => (bytes, "maxmemory-clients"),
            _ => (self.unread_bytes_max.get(), "client-query-buffer-limit"),
        }
    }

    /// Whether a client of any node gets the lines for MONITOR.
    pub fn is_monitored(&self) -> bool {
        !self.monitors.borrow().is_empty() || self.is_monitored_elsewhere.get()
    }

    /// Whether no command has to be delayed, shown to monitors or counted for HOTKEYS. This is the usual
    /// case.
    pub fn are_unused(&self, now: Instant) -> bool {
        self.pause.get().is_none()
            && !self.is_monitored()
            && !self.hot_keys.borrow().as_ref().is_some_and(|hot_keys| hot_keys.is_active(now))
    }
}
