//! What a listener is to its clients: a single server, a Sentinel, or a node of a Redis Cluster.
//!
//! Programs ask a server what it is, and choose their behavior from the answer. Without a role, a listener
//! answers the commands of all three kinds, and reports a follower as a replica.

use quorate_raft::NodeId;

use super::node_info::NodeInfo;
use super::subscriptions::Scope;
use crate::error::CommandError;
use crate::spec::{Command, Run};

/// The version of Redis that listeners without a role report. The cache of redis-py needs at least 7.4.
pub(crate) const VERSION_WITHOUT_ROLE: &str = "7.4.0";

/// The release of Redis whose commands, without modules, quorate has.
const VERSION_WITH_ROLE: &str = "8.8.0";

/// The role of a listener for clients.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum ListenerRole {
    /// No role: all of the others at once.
    #[default]
    Mixed,
    /// All nodes together are one Redis server.
    Single,
    /// Tells clients where the leader is, and has no keys.
    Sentinel,
    /// A node of a Redis Cluster.
    Cluster,
}

impl ListenerRole {
    /// The roles that the settings can name.
    pub const NAMED: [(&'static str, ListenerRole); 3] = [
        ("single", ListenerRole::Single),
        ("sentinel", ListenerRole::Sentinel),
        ("cluster", ListenerRole::Cluster),
    ];

    /// Its name in the settings.
    pub fn name(self) -> Option<&'static str> {
        ListenerRole::NAMED.into_iter().find(|(_, role)| *role == self).map(|(name, _)| name)
    }

    /// The role in which the listener acts at present. A shard cannot be a single server, because it
    /// redirects clients to other shards.
    #[must_use]
    pub fn on(self, node: &NodeInfo) -> ListenerRole {
        if self == ListenerRole::Single && node.shard.is_some() { ListenerRole::Cluster } else { self }
    }

    /// Whose subscribers the replies count.
    pub fn scope(self, node: &NodeInfo) -> Scope {
        if self.on(node) == ListenerRole::Single { Scope::Cluster } else { Scope::Node }
    }

    /// Whether the listener says that it is a node of a Redis Cluster.
    pub fn is_in_cluster(self, node: &NodeInfo) -> bool {
        self == ListenerRole::Cluster || self != ListenerRole::Sentinel && node.shard.is_some()
    }

    /// The version of Redis that it reports. Client libraries enable features by it.
    pub fn redis_version(self, node: &NodeInfo) -> &str {
        let default = if self == ListenerRole::Mixed { VERSION_WITHOUT_ROLE } else { VERSION_WITH_ROLE };
        node.modes.redis_version.get().map_or(default, String::as_str)
    }

    /// The mode in the replies to INFO and HELLO.
    pub(crate) fn mode(self, is_in_cluster: bool) -> &'static str {
        match self {
            ListenerRole::Sentinel => "sentinel",
            _ if is_in_cluster => "cluster",
            _ => "standalone",
        }
    }

    /// Checks that a server of this kind has a command.
    ///
    /// # Errors
    ///
    /// The reply to the command, which begins like that of Redis.
    #[inline]
    pub fn check(self, command: &Command, node: &NodeInfo) -> Result<(), CommandError> {
        let is_about_slots = || command.group == "cluster" && command.is_subcommand();
        let is_known = match self.on(node) {
            ListenerRole::Mixed => true,
            ListenerRole::Sentinel => {
                let needs_no_data = matches!(command.run, Run::Local(_) | Run::Subscription(_));
                needs_no_data && command.group != "cluster" || command.group == "connection"
            }
            _ if command.uses_store() && !command.is_subcommand() => true,
            ListenerRole::Single if is_about_slots() => {
                return Err(CommandError::new("This instance has cluster support disabled"));
            }
            ListenerRole::Single | ListenerRole::Cluster => command.group != "sentinel",
        };
        if is_known { Ok(()) } else { Err(self.unknown(command)) }
    }

    fn unknown(self, command: &Command) -> CommandError {
        let (name, role) =
            (command.name.split('|').next().unwrap_or_default(), self.name().unwrap_or_default());
        CommandError::new(&format!("unknown command '{name}': this address has the role {role}"))
    }
}

/// Larger than every id of a node, so that the last five digits of a client's id are its node.
const NODES: u64 = 100_000;

/// The id of a client as the clients of a single server see it. Unlike the number of its connection, it is
/// unique among all nodes.
pub fn id_in_cluster(node: NodeId, connection: u64) -> u64 {
    connection.wrapping_mul(NODES).wrapping_add(node.0.into())
}

/// The node and the connection in a result of [`id_in_cluster`].
pub fn node_and_connection(id: u64) -> Option<(NodeId, u64)> {
    Some((NodeId(u16::try_from(id % NODES).ok()?), id / NODES))
}
