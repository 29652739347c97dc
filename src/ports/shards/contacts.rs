//! The connections that a leader opens to other shards, and its requests on them.
//!
//! It connects to the leader of the other shard, and after a failure to the next node, which forwards the
//! requests. Every request gets a response. After a failure, it is unknown whether it was executed.

use std::collections::{BTreeMap, VecDeque};

use quorate_base::codec;
use quorate_base::time::{Instant, Span};
use quorate_group::pending::additional_timeout;
use quorate_group::{Action, Buffers, ClusterView, ConnectionId, ConnectionKind, Read};
use quorate_net::Address;
use quorate_store::Value;
use quorate_store::shards::{Operation, Shard, ShardId, ShardNode};

use crate::link::{Hello, Link, Message, Side, UNEXPECTED, WRONG_PROOF};

/// How long the handshake may take.
const CONNECT_TIMEOUT: Span = Span::milliseconds(2_000);

/// How long a reply may take after the one before it. The other node reports a slow leader earlier.
const REPLY_TIMEOUT: Span = Span::milliseconds(10_000);

/// A connection is closed when it was not needed for this time. So many shards that do not change cost
/// neither file descriptors nor time.
const IDLE_TIMEOUT: Span = Span::milliseconds(10_000);

/// The pause after the first failure. It doubles with each further one.
const PAUSE_MIN: Span = Span::milliseconds(5);

/// The longest sum of the pauses until a node is tried again. A node that has lost its disk learns only from
/// these calls that it was a shard.
const ROUND_PAUSE_MAX: Span = Span::milliseconds(1_000);

/// Which part of the leader gets the response to a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    Announcement,
    Sharing,
    Relay,
    Probe,
    /// A step of the departure with this number.
    Move(u64),
    /// The verdict on the departure with this number.
    Verdict(u64),
    /// A round of requests for a client's change of users, functions or settings.
    Change(u64),
    /// The response is not needed.
    None,
}

/// How a request has ended.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) from: ShardId,
    pub(crate) purpose: Purpose,
    /// `None` if the connection has failed.
    pub(crate) reply: Option<Value>,
}

/// The other shards to which this leader has recently sent something.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    contacts: BTreeMap<ShardId, Contact>,
    /// The shard of each connection.
    shards: BTreeMap<ConnectionId, ShardId>,
    /// See [`Contacts::beginning_with`].
    first_node: usize,
}

#[derive(Debug, Default)]
struct Contact {
    connection: Option<Connection>,
    /// Encoded requests that wait for the connection.
    queue: VecDeque<(Purpose, Vec<u8>)>,
    /// The requests that were sent and have no reply yet, with their sizes.
    awaited: VecDeque<(Purpose, usize)>,
    /// See [`Contacts::beginning_with`].
    first_node: usize,
    /// The number of failures since the last reply.
    failures: usize,
    /// The cause of the last one.
    cause: String,
    /// Without a connection: when the next one may be opened. With one: when it has taken too long.
    deadline: Instant,
    /// When there last was a request without a response.
    needed_at: Instant,
    /// The leader of the shard, as far as it is known.
    leader: Option<ShardNode>,
}

#[derive(Debug)]
struct Connection {
    link: Link,
    address: Box<str>,
    hello: Hello,
    is_authenticated: bool,
}

impl Contacts {
    /// Contacts that first try the node at this place in the claim of a shard, instead of its leader.
    pub(crate) fn beginning_with(first_node: usize) -> Contacts {
        Contacts { first_node, ..Contacts::default() }
    }

    /// Queues a request. The caller limits the number of those that have no response yet.
    pub(crate) fn send(&mut self, to: ShardId, purpose: Purpose, operation: Operation) {
        self.send_message(to, purpose, &Message::Request(operation));
    }

    /// The same for any message that gets a reply.
    pub(crate) fn send_message(&mut self, to: ShardId, purpose: Purpose, message: &Message) {
        let new = || Contact { first_node: self.first_node, ..Contact::default() };
        self.contacts.entry(to).or_insert_with(new).queue.push_back((purpose, codec::encode(message)));
    }

    pub(crate) fn link(&mut self, id: ConnectionId) -> Option<&mut Link> {
        self.contacts.get_mut(self.shards.get(&id)?)?.connection.as_mut().map(|it| &mut it.link)
    }

    pub(crate) fn contains(&self, id: ConnectionId) -> bool {
        self.shards.contains_key(&id)
    }

    pub(crate) fn awaits_reply(&self) -> bool {
        self.contacts.values().any(|contact| !contact.awaited.is_empty())
    }

    pub(crate) fn reads(&self) -> impl Iterator<Item = Read> {
        self.contacts.values().filter_map(|contact| contact.connection.as_ref()?.link.read())
    }

    /// The shards of which all nodes were tried in vain, each with the cause.
    pub(crate) fn unreachable<'a>(&'a self, shard: &'a Shard) -> impl Iterator<Item = (ShardId, &'a str)> {
        self.contacts.iter().filter_map(|(id, contact)| {
            (contact.failures > shard.directory.claim(*id)?.nodes.len()).then_some((*id, &*contact.cause))
        })
    }

    /// When [`Contacts::turn`] has work; in the past if it has some now.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.contacts.values().filter_map(Contact::due_at).min()
    }

    /// Closes all connections. The requests get no response.
    pub(crate) fn close(self, cluster: &mut ClusterView<'_>) {
        self.shards.into_keys().for_each(|id| cluster.close(id, Vec::new()));
    }

    /// Opens connections, sends the requests, and returns the responses.
    pub(crate) fn turn(
        &mut self,
        now: Instant,
        caller: ShardId,
        shard: &Shard,
        cluster: &mut ClusterView<'_>,
    ) -> Vec<Response> {
        let mut responses = Vec::new();
        self.contacts.retain(|to, contact| {
            let claim = shard.directory.claim(*to).filter(|claim| !claim.has_left);
            let nodes = claim.map_or(&[][..], |claim| &claim.nodes);
            let mut respond = |purpose, reply| responses.push(Response { from: *to, purpose, reply });
            if !contact.queue.is_empty() || !contact.awaited.is_empty() {
                contact.needed_at = now;
            }
            let is_kept = claim.is_some() && now < contact.needed_at + IDLE_TIMEOUT;
            let served = match claim.filter(|_| is_kept) {
                Some(_) => contact.serve(now, (caller, *to), nodes, &mut respond, cluster),
                None => Err("it is not needed any more".to_owned()),
            };
            if let Some(connection) = &contact.connection {
                self.shards.insert(connection.link.id, *to);
            }
            if let Err(cause) = served {
                let closed = contact.fail(now, &cause, nodes.len(), &mut respond);
                closed.into_iter().for_each(|id| {
                    self.shards.remove(&id);
                    cluster.close(id, Vec::new());
                });
            }
            is_kept
        });
        responses
    }
}

impl Contact {
    fn due_at(&self) -> Option<Instant> {
        match &self.connection {
            None => (!self.queue.is_empty()).then_some(self.deadline),
            Some(it) if it.link.has_news || it.link.read().is_some() => Some(Instant(0)),
            Some(it) if it.is_authenticated && !self.queue.is_empty() => Some(Instant(0)),
            Some(it) => (!it.is_authenticated || !self.awaited.is_empty()).then_some(self.deadline),
        }
    }

    /// An error is the reason to close the connection.
    fn serve(
        &mut self,
        now: Instant,
        shards: (ShardId, ShardId),
        nodes: &[ShardNode],
        respond: &mut impl FnMut(Purpose, Option<Value>),
        cluster: &mut ClusterView<'_>,
    ) -> Result<(), String> {
        self.follow_leader(now, nodes)?;
        let Some(connection) = &mut self.connection else {
            let is_due = !self.queue.is_empty() && self.deadline <= now;
            return if is_due { self.connect(now, shards, nodes, cluster) } else { Ok(()) };
        };
        connection.link.has_news = false;
        let awaited_before = self.awaited.len();
        while let Some(message) = connection.link.next_message(connection.is_authenticated)? {
            match message {
                Message::Challenge(challenge, mac) if !connection.is_authenticated => {
                    if !connection.hello.verify(Side::Receiver, challenge, mac, cluster) {
                        return Err(WRONG_PROOF.to_owned());
                    }
                    let proof = Message::Proof(connection.hello.sign(Side::Caller, challenge, cluster));
                    connection.link.send(&proof, cluster);
                    connection.is_authenticated = true;
                }
                Message::Reply(reply) => {
                    respond(self.awaited.pop_front().ok_or(UNEXPECTED)?.0, Some(reply));
                    self.failures = 0;
                }
                Message::Failed(cause) => {
                    let is_unknown_probe =
                        |it: &mut (Purpose, usize)| it.0 == Purpose::Probe && *cause == *UNEXPECTED;
                    if self.awaited.pop_front_if(is_unknown_probe).is_some() {
                        respond(Purpose::Probe, Some(Value::Okay));
                        self.failures = 0;
                    }
                    return Err(cause.into());
                }
                _ => return Err(UNEXPECTED.to_owned()),
            }
        }
        let has_progress = self.awaited.len() < awaited_before || awaited_before == 0;
        if connection.is_authenticated {
            for (purpose, request) in self.queue.drain(..) {
                connection.link.send_encoded(&request, cluster);
                self.awaited.push_back((purpose, request.len()));
            }
            if has_progress {
                let bytes = self.awaited.front().map_or(0, |(_, bytes)| *bytes);
                self.deadline = now + REPLY_TIMEOUT + additional_timeout(bytes);
            }
        }
        if self.deadline <= now { Err("no answer".to_owned()) } else { Ok(()) }
    }

    /// If the shard has another leader, that is tried next, and at once: the former one may hang.
    fn follow_leader(&mut self, now: Instant, nodes: &[ShardNode]) -> Result<(), String> {
        let Some(leader) = nodes.first().filter(|leader| Some(*leader) != self.leader.as_ref()) else {
            return Ok(());
        };
        if self.connection.as_ref().is_some_and(|connection| connection.address != leader.peer_address) {
            return Err("it does not lead any more".to_owned());
        }
        (self.leader, self.failures) = (Some(leader.clone()), 0);
        if self.connection.is_none() {
            self.deadline = now;
        }
        Ok(())
    }

    fn connect(
        &mut self,
        now: Instant,
        (from, to): (ShardId, ShardId),
        nodes: &[ShardNode],
        cluster: &mut ClusterView<'_>,
    ) -> Result<(), String> {
        let place = (self.first_node + self.failures) % nodes.len().max(1);
        let node = nodes.get(place).ok_or("its addresses are unknown")?;
        let address: Address = node.peer_address.parse()?;
        let mut link = Link::new(cluster.new_call_id(ConnectionKind::Peer), Buffers::default());
        cluster.sockets().0.push(Action::Connect(link.id, address));
        let hello = Hello { from, to, nonce: cluster.random_number() };
        link.send(&Message::Hello(hello), cluster);
        let address = node.peer_address.clone();
        self.connection = Some(Connection { link, address, hello, is_authenticated: false });
        self.deadline = now + CONNECT_TIMEOUT;
        Ok(())
    }

    /// Ends all requests. Returns the connection to close.
    fn fail(
        &mut self,
        now: Instant,
        cause: &str,
        node_count: usize,
        respond: &mut impl FnMut(Purpose, Option<Value>),
    ) -> Option<ConnectionId> {
        let connection = self.connection.take();
        let sent = self.awaited.drain(..).map(|(purpose, _)| purpose);
        let purposes: Vec<Purpose> = sent.chain(self.queue.drain(..).map(|(purpose, _)| purpose)).collect();
        // A connection that ends while it is not needed is no failure.
        if !purposes.is_empty() {
            // Only the cause at the first node is kept, so that the report does not change with each attempt.
            if self.failures == 0 {
                let node = connection.as_ref().map(|connection| format!("{}: ", connection.address));
                self.cause = node.unwrap_or_default() + cause;
            }
            self.failures += 1;
        }
        let pause_max = ROUND_PAUSE_MAX.divided(node_count.max(1) as u64);
        self.deadline = now + PAUSE_MIN.times(1 << self.failures.min(10)).min(pause_max);
        purposes.into_iter().for_each(|purpose| respond(purpose, None));
        connection.map(|connection| connection.link.id)
    }
}
