//! The context of a command that the receiving node executes without the store.

use quorate_raft::NodeId;
use quorate_store::{ClientId, DEFAULT_USER, Database, PasswordHash, UserId};
use quorate_wire::resp::{Protocol, ReplyWriter};
use serde::{Deserialize, Serialize};

use super::listener_role::{ListenerRole, id_in_cluster};
use super::modes::ReplyMode;
use super::node_info::{NodeInfo, host_and_port};
use super::subscriptions::SubscriptionCounts;

/// A command being answered by the node that received it.
#[derive(Debug)]
pub struct Call<'a, 'b> {
    /// The words of the request, the name first.
    pub words: &'a [&'a [u8]],
    /// The connection that sent the request.
    pub client: &'a mut ClientState,
    /// This node and its cluster.
    pub node: &'a NodeInfo,
    /// Receives the reply.
    pub reply: &'a mut ReplyWriter<'b>,
}

/// The state of a client connection that commands read or change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientState {
    /// The id of the connection.
    pub id: u64,
    /// Where the client has connected from.
    pub address: Box<str>,
    /// The address of this node to which the client has connected.
    pub local_address: Box<str>,
    /// The name that the client has chosen.
    pub name: Vec<u8>,
    /// The protocol version that the client has chosen.
    pub protocol: Protocol,
    /// The database that its commands use.
    pub database: Database,
    /// The user as which the client has authenticated.
    pub user: Option<AuthenticatedUser>,
    /// The password with which it has authenticated.
    pub password: Option<PasswordHash>,
    /// How many subscriptions the client has.
    pub subscriptions: SubscriptionCounts,
    /// Whether the client has enabled CLIENT TRACKING.
    pub is_tracking: bool,
    /// Whether the connection uses TLS.
    pub is_tls: bool,
    /// Whether the client has sent `CONFIG GET databases`; see CLUSTER NODES.
    pub has_read_databases: bool,
    /// Whether the client has sent INFO; see CLUSTER NODES.
    pub has_read_info: bool,
    /// Whether the client has sent MONITOR.
    pub is_monitor: bool,
    /// What the client has requested with REPLCONF.
    pub sync_options: SyncOptions,
    /// Whether the client gets replies.
    pub reply_mode: ReplyMode,
    /// The name and the version of the client library.
    pub library: (Box<str>, Box<str>),
    /// The role of the listener to which it has connected.
    pub role: ListenerRole,
    /// This node, if the client sees the ids of a single server; see [`id_in_cluster`].
    pub node_in_ids: Option<NodeId>,
}

/// The options of REPLCONF, which apply to SYNC.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct SyncOptions {
    /// Whether the client wants only a file, and no changes after it (`rdb-only`).
    pub is_file_only: bool,
    /// Whether the client can receive a file whose size is not known in advance (`capa eof`).
    pub accepts_end_mark: bool,
    /// Whether the file contains only functions (`rdb-filter-only functions`).
    pub omits_keys: bool,
}

/// The user as which a client has authenticated; see [`UserId`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuthenticatedUser {
    /// The name.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub name: Box<str>,
    /// The revision at which the user was created. If it is deleted and created again, this differs.
    pub created: u64,
}

impl AuthenticatedUser {
    /// The id of the user.
    pub fn id(&self) -> UserId<'_> {
        UserId { name: &self.name, created: self.created }
    }
}

impl ClientState {
    /// The state of a new connection from this address.
    pub fn new(id: u64, address: &str) -> ClientState {
        ClientState {
            id,
            address: address.into(),
            local_address: Box::default(),
            name: Vec::new(),
            protocol: Protocol::default(),
            database: Database::default(),
            user: None,
            password: None,
            subscriptions: SubscriptionCounts::default(),
            is_tracking: false,
            is_tls: false,
            has_read_databases: false,
            has_read_info: false,
            is_monitor: false,
            sync_options: SyncOptions::default(),
            reply_mode: ReplyMode::default(),
            library: Default::default(),
            role: ListenerRole::default(),
            node_in_ids: None,
        }
    }

    /// The state after RESET.
    #[must_use]
    pub fn reset(&self) -> ClientState {
        ClientState {
            local_address: self.local_address.clone(),
            library: self.library.clone(),
            is_tls: self.is_tls,
            role: self.role,
            node_in_ids: self.node_in_ids,
            ..ClientState::new(self.id, &self.address)
        }
    }

    /// The reply to CLIENT ID.
    pub(crate) fn shown_id(&self) -> i64 {
        let id = self.node_in_ids.map_or(self.id, |node| id_in_cluster(node, self.id));
        i64::try_from(id).unwrap_or(i64::MAX)
    }

    /// The name of the client's user: `default` before authentication.
    pub fn user_name(&self) -> &str {
        self.user.as_ref().map_or(DEFAULT_USER, |user| &user.name)
    }

    /// The fields of CLIENT LIST that identify the client, for ACL LOG.
    pub fn describe(&self) -> String {
        let (id, name, user) = (self.shown_id(), String::from_utf8_lossy(&self.name), self.user_name());
        let ClientState { address, local_address, protocol, database, library, .. } = self;
        let (database, protocol, (library, version)) = (database.number(), protocol.version(), library);
        format!(
            "id={id} addr={address} laddr={local_address} name={name} db={database} user={user} \
             resp={protocol} lib-name={library} lib-ver={version}"
        )
    }

    /// The id under which the cluster stores the replies to this client's requests with a token (`ONCE`). It
    /// depends on the user, so that no user gets the reply to another user's request.
    pub fn token_owner(&self) -> ClientId {
        ClientId::of_user(self.user.as_ref().map(AuthenticatedUser::id))
    }
}

impl<'a> Call<'a, '_> {
    /// The word at `index`; the name is at 0.
    pub(crate) fn word(&self, index: usize) -> Option<&'a [u8]> {
        self.words.get(index).copied()
    }

    /// The port of the client's listener if that has a role, and otherwise the announced one.
    pub(crate) fn port(&self) -> u16 {
        let (_, port) = host_and_port(&self.client.local_address);
        if port > 0 && self.client.role != ListenerRole::Mixed { port } else { self.node.port() }
    }

    /// Whether the word at `index` exists and is `option`, in upper or lower case.
    pub(crate) fn is_option(&self, index: usize, option: &str) -> bool {
        self.word(index).is_some_and(|word| word.eq_ignore_ascii_case(option.as_bytes()))
    }
}
