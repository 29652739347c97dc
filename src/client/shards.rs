//! Finds all shards from the address of one node, and reaches each through any of its nodes.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::thread;
use std::time::Duration;

use quorate_base::codec;
use quorate_net::{Address, Url};
use quorate_store::shards::{Directory, SetId, Shard, ShardId, ShardNode};
use quorate_wire::resp::errors::ErrorKind;

use crate::{Access, Client, Reply};

/// How long a node may take to reply. Without a leader, it replies with an error before that.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// How many shards are queried at the same time.
const QUERIES_MAX: usize = 32;

/// Why a request has no result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RequestError {
    /// No node can be reached, or the connection was lost. The request may have been executed.
    Connection(String),
    /// The text of an error reply.
    Reply(String),
}

impl RequestError {
    /// Whether another attempt may succeed. The first one may have been executed.
    pub fn is_temporary(&self) -> bool {
        self.kind().is_some_and(|kind| kind.is_temporary() || kind == ErrorKind::Uncertain)
            || matches!(self, RequestError::Connection(_))
    }

    fn kind(&self) -> Option<ErrorKind> {
        if let RequestError::Reply(text) = self { ErrorKind::of(text) } else { None }
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (RequestError::Connection(text) | RequestError::Reply(text)) = self;
        formatter.write_str(text)
    }
}

/// The address `HOST:PORT` of a node, which the node at `first` has reported. `None` if it is unknown, or if
/// it is a loopback address of another machine.
pub fn reported_address(endpoint: &str, uses_tls: bool, first: &Address) -> Option<Address> {
    let is_remote = match first {
        Address::Unix(_) => false,
        Address::Tcp(first) | Address::Tls(first) => !first.socket().is_ok_and(|it| it.ip().is_loopback()),
    };
    let (host, port) = endpoint.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']);
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    if port == "0" || (is_loopback && is_remote) {
        return None;
    }
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    Address::parse_only(&format!("{}:{host}:{port}", if uses_tls { "tls" } else { "tcp" }), Url::Redis).ok()
}

/// The client address of a node of a shard. It uses TLS if `first` does, or if the node has no other one.
pub fn address_of_node(node: &ShardNode, first: &Address) -> Option<Address> {
    let uses_tls = matches!(first, Address::Tls(_)) || node.client_address.is_empty();
    reported_address(node.address(uses_tls), uses_tls, first)
}

/// A connection to a cluster or a shard. After a failure, the next request goes to another node.
pub struct ShardClient {
    /// The first one is in use, or is tried next.
    addresses: Vec<Address>,
    access: Access,
    /// The shard to which a node must belong. An outdated address can be that of any server.
    expected: Option<(SetId, ShardId)>,
    client: Option<Client>,
    /// The error with which the node has rejected the password.
    rejected_login: Option<String>,
}

impl ShardClient {
    /// A client for the nodes at these addresses. It connects when it is used.
    pub fn new(addresses: Vec<Address>, access: &Access) -> ShardClient {
        ShardClient { addresses, access: access.clone(), expected: None, client: None, rejected_login: None }
    }

    /// The addresses of the nodes, beginning with the one in use.
    pub fn addresses(&self) -> &[Address] {
        &self.addresses
    }

    /// The certificates and the password that it uses.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// Sends a request once.
    pub fn request<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Reply, RequestError> {
        let was_connected = self.client.is_some();
        self.connect()?;
        match self.send(words) {
            // The users have changed since the login, as they do when a cluster becomes a shard.
            Err(error)
                if was_connected
                    && error.kind().is_some_and(|it| it.is_denial() && it != ErrorKind::ProtectedMode) =>
            {
                self.client = None;
                self.connect().and_then(|()| self.send(words))
            }
            result => result,
        }
    }

    /// The state of the shard; `None` if the cluster has no shards.
    pub fn state(&mut self) -> Result<Option<Shard>, RequestError> {
        decode_state(self.request(&["SHARD.STATE"])?)
    }

    fn connect(&mut self) -> Result<(), RequestError> {
        let (mut refusal, mut errors) = (None, Vec::new());
        for _ in 0..self.addresses.len() {
            if self.client.is_some() {
                break;
            }
            let first = self.addresses[0].clone();
            let Err(error) = self.open() else { break };
            if self.addresses[0] == first {
                self.try_next_node();
            }
            match error {
                RequestError::Connection(text) => errors.push(text),
                reply => refusal = Some(reply),
            }
        }
        if self.client.is_some() {
            return Ok(());
        }
        errors.sort();
        let text =
            if errors.is_empty() { "no address is usable from here".into() } else { errors.join("; ") };
        Err(refusal.unwrap_or(RequestError::Connection(text)))
    }

    /// Connects to the first address.
    fn open(&mut self) -> Result<(), RequestError> {
        let mut address = self.addresses[0].clone();
        let failed =
            |cause| RequestError::Connection(format!("cannot connect to {}: {cause}", self.addresses[0]));
        address.resolve().map_err(failed)?;
        let opened = Client::open(&address, &self.access.tls, Some(REPLY_TIMEOUT));
        let mut client = opened.map_err(|error| failed(error.to_string()))?;
        let login = self.access.login.as_ref().map(|login| client.authenticate(login)).transpose();
        let reply = login.map_err(|error| failed(error.to_string()))?;
        // A new cluster does not have the users of the shards yet, and may need no password.
        self.rejected_login = reply.as_ref().and_then(Reply::error).map(text_of);
        self.client = Some(client);
        let Some(expected) = self.expected else { return Ok(()) };
        match decode_state(self.send(&["SHARD.STATE"])?)? {
            Some(shard) if (shard.set, shard.id) == expected => Ok(()),
            _ => Err(RequestError::Connection(format!("{address} belongs to another cluster"))),
        }
    }

    fn send<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Reply, RequestError> {
        let error = match self.client.as_mut().expect("it is connected").request(words) {
            Ok(Reply::Error(error)) => match &self.rejected_login {
                Some(cause) if ErrorKind::NotAuthenticated.matches(&error) => {
                    RequestError::Reply(cause.clone())
                }
                _ => RequestError::Reply(text_of(&error)),
            },
            Ok(reply) => return Ok(reply),
            Err(error) => RequestError::Connection(format!("no reply from {}: {error}", self.addresses[0])),
        };
        if error.is_temporary() || error.kind() == Some(ErrorKind::ProtectedMode) {
            self.try_next_node();
        }
        Err(error)
    }

    fn try_next_node(&mut self) {
        self.client = None;
        self.addresses.rotate_left(1);
    }
}

fn text_of(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn decode_state(reply: Reply) -> Result<Option<Shard>, RequestError> {
    let invalid = || RequestError::Reply("the state of the shard is invalid, or of a later release".into());
    match reply {
        Reply::Nil => Ok(None),
        Reply::Bulk(bytes) => codec::decode(&bytes).map(Some).map_err(|_| invalid()),
        _ => Err(invalid()),
    }
}

/// A shard that was found.
pub struct FoundShard {
    /// The connection to it.
    pub client: ShardClient,
    /// The result of the last query.
    pub state: Result<Shard, RequestError>,
}

impl FoundShard {
    fn query(&mut self) {
        let mut result = self.client.state();
        // The node may have stopped since the last request.
        if matches!(result, Err(RequestError::Connection(_))) && self.state.is_ok() {
            result = self.client.state();
        }
        let state = result.map(|state| state.filter(|it| Some((it.set, it.id)) == self.client.expected));
        self.state = state.and_then(|it| it.ok_or_else(|| RequestError::Reply("it is not a shard".into())));
    }
}

/// All shards of a set.
pub struct Shards {
    /// The directories of all shards, merged.
    pub directory: Directory,
    /// The shards that have not left.
    pub found: BTreeMap<ShardId, FoundShard>,
    set: SetId,
    first: Address,
    access: Access,
}

impl Shards {
    /// Queries all shards. `client` has just returned `state`.
    pub fn find(client: &ShardClient, state: Shard) -> Shards {
        let (first, access) = (client.addresses[0].clone(), client.access.clone());
        let (directory, found) = (state.directory.clone(), BTreeMap::new());
        let mut shards = Shards { directory, found, set: state.set, first, access };
        shards.add(client, state);
        shards.refresh();
        shards
    }

    /// Adds a shard that the others may not know yet. `client` has just returned `state`.
    pub fn add(&mut self, client: &ShardClient, state: Shard) {
        self.directory.merge(&state.directory);
        self.entry(state.id).client.addresses.insert(0, client.addresses[0].clone());
        let id = state.id;
        self.entry(id).state = Ok(state);
    }

    /// Queries all shards again, including those that their replies name for the first time.
    pub fn refresh(&mut self) {
        self.refresh_except(&[]);
    }

    /// Like [`Shards::refresh`], but these shards keep their last result. A query of one that hangs is slow.
    pub fn refresh_except(&mut self, skipped: &[ShardId]) {
        let mut queried = skipped.to_vec();
        loop {
            self.update_addresses();
            let mut others: Vec<_> = self.found.iter_mut().filter(|(id, _)| !queried.contains(*id)).collect();
            if others.is_empty() {
                return;
            }
            for group in others.chunks_mut(QUERIES_MAX) {
                thread::scope(|scope| group.iter_mut().for_each(|(_, it)| drop(scope.spawn(|| it.query()))));
            }
            for (id, shard) in others {
                queried.push(*id);
                shard.state.iter().for_each(|state| self.directory.merge(&state.directory));
            }
        }
    }

    /// The states of the shards that have replied.
    pub fn states(&self) -> impl Iterator<Item = &Shard> {
        self.found.values().flat_map(|shard| &shard.state)
    }

    /// The identity of the set.
    pub fn set(&self) -> SetId {
        self.set
    }

    /// The client addresses of the nodes of a shard, beginning with its leader.
    pub fn addresses_of(&self, id: ShardId) -> Vec<Address> {
        let nodes = self.directory.claim(id).into_iter().flat_map(|claim| &claim.nodes);
        nodes.filter_map(|node| address_of_node(node, &self.first)).collect()
    }

    fn entry(&mut self, id: ShardId) -> &mut FoundShard {
        self.found.entry(id).or_insert_with(|| FoundShard {
            client: ShardClient { expected: Some((self.set, id)), ..ShardClient::new(vec![], &self.access) },
            state: Err(RequestError::Connection("it was not queried".into())),
        })
    }

    fn update_addresses(&mut self) {
        self.found.retain(|id, _| self.directory.contains(*id));
        for id in self.directory.shards().map(|(id, _)| id).collect::<Vec<_>>() {
            for address in self.addresses_of(id) {
                let known = &mut self.entry(id).client.addresses;
                if !known.iter().any(|known| known.to_string() == address.to_string()) {
                    known.push(address);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_began_with_tls_gets_no_plain_address() {
        let found = |plain: &str, tls: &str, first: &str| {
            let (peer_address, client_address, tls_address) = ("".into(), plain.into(), tls.into());
            let node = ShardNode { id: 1, peer_address, client_address, tls_address, has_failed: false };
            address_of_node(&node, &first.parse().unwrap()).map_or(String::new(), |it| it.to_string())
        };
        assert_eq!(found("a:1", "a:2", "unix:/a"), "tcp:a:1");
        assert_eq!(found("", "[fd00::4]:2", "unix:/a"), "tls:[fd00::4]:2");
        assert_eq!(found("a:1", "a:2", "tls:10.0.0.1:2"), "tls:a:2");
        assert_eq!(found("a:1", "", "tls:10.0.0.1:2"), "");
        assert_eq!(found("127.0.0.1:1", "", "tcp:10.0.0.1:1"), "");
    }
}
