//! Connections that other nodes have opened to this node.
//!
//! A node sends on only one connection, so a new connection of a node replaces its old connection. If the two
//! connections belong to different processes, either the old process has ended unnoticed, or two processes
//! run on copies of one data directory. To find out, this node sends a challenge on the old connection. If
//! the old process answers, the new connection is rejected.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::identity::ClusterId;
use quorate_base::limits::READ_BYTES_PER_TURN;
use quorate_base::lower_limits;
use quorate_base::prng::Prng;
use quorate_base::small_map::SmallMap;
use quorate_base::time::{Instant, Span};
use quorate_raft::{Envelope, Index, NodeId};
use quorate_replica::ClockReading;
use quorate_store::{ClusterVersion, SupportedVersions};
use quorate_wire::frame::{claimed_frame_bytes, cluster_of};

use super::cluster_key::{BETWEEN_SHARDS, ClusterKey, Mac};
use super::encode;
use super::handshake::{PeerStream, Step};
use super::identities::{Hello, PeerIdentities, Process};
use super::message::PeerMessage;
use crate::members::auto_membership::message::{INQUIRIES, is_complete};
use crate::{Action, Buffers, ConnectionId, Notice, Read, Received};

/// Shortest time between two heartbeats on an incoming connection: well below any useful election timeout,
/// and long enough to cost nothing under load.
const HEARTBEAT_INTERVAL: Span = Span::milliseconds(20);

/// Maximum number of nodes for which the last rejection is remembered, so that it is not reported again.
const REJECTIONS_MAX: usize = 32;

/// Maximum size of unread challenges to a caller that is not accepted yet, in bytes.
const CHALLENGES_BYTES_MAX: usize = 1 << 10;

/// From this size on, in bytes, an incomplete message counts as large: requests whose reply it may contain
/// get more time.
const LARGE_MESSAGE_BYTES: usize = 256 << 10;

/// When this many bytes of a message have arrived, room for the rest is reserved. Otherwise the input would
/// grow in steps, each of which copies it.
const RESERVED_MESSAGE_BYTES: usize = 1 << 20;

/// The reply to a Redis client that has connected to the port for nodes.
const REPLY_TO_CLIENT: &[u8] =
    b"-ERR this port is for the other nodes of the cluster; clients use the addresses in --client\r\n";

/// All connections that other nodes have opened.
#[derive(Debug)]
pub struct Incoming {
    key: ClusterKey,
    pub callers: SmallMap<ConnectionId, Caller>,
    /// The last rejection of each node; `None` stands for callers without a valid hello.
    rejections: BTreeMap<Option<NodeId>, Rejections>,
    /// The time of the last turn.
    now: Instant,
    /// For each member, the process that was accepted last.
    processes: BTreeMap<NodeId, Process>,
    /// How long an old connection has to answer before a new process of the same node replaces it.
    answer_timeout: Span,
    prng: Prng,
}

/// A connection that another node has opened.
#[derive(Debug)]
pub struct Caller {
    buffers: Buffers,
    stream: PeerStream,
    is_readable: bool,
    has_ended: bool,
    /// The random number that the caller has to sign, to prove that it is running.
    challenge: u64,
    /// Set while an older process of the same node is challenged. If that process does not answer until this
    /// time, this caller replaces it.
    waits_until: Option<Instant>,
    /// When the last heartbeat was sent on this connection.
    heartbeat_at: Instant,
    /// The size of the incomplete message in the input after the last turn, in bytes.
    partial_bytes: usize,
}

/// The state shared by all connections during a turn, and the changes of the turn.
struct Turn<'a> {
    now: Instant,
    key: &'a ClusterKey,
    answer_timeout: Span,
    identities: &'a mut PeerIdentities,
    /// Whether a node that is not a member may connect: only a few of them can at the same time.
    may_connect: &'a dyn Fn(NodeId, &PeerIdentities) -> bool,
    /// Nodes whose identity is being stored.
    storing: &'a mut BTreeSet<NodeId>,
    /// The accepted connection of each node, with its hello.
    connected: BTreeMap<NodeId, (ConnectionId, Hello)>,
    /// Accepted connections to challenge, because another process claims to be the same node.
    challenged: BTreeSet<ConnectionId>,
    /// Nodes whose accepted connection has answered such a challenge: the old process is still running.
    alive: BTreeSet<NodeId>,
    changes: Changes,
}

/// The changes of connections in a turn.
#[derive(PartialEq, Debug, Default)]
pub(super) struct Changes {
    /// The callers that were accepted.
    pub(super) accepted: BTreeMap<NodeId, Hello>,
    /// Accepted nodes that run in another process than before.
    pub(super) restarted: BTreeSet<NodeId>,
    /// Whether an accepted caller has repeated its hello.
    pub(super) has_repeated_hello: bool,
    /// Whether a connection has ended.
    pub(super) has_ended: bool,
    /// Nodes of which another part of a large message has arrived.
    pub(super) sending_large: Vec<NodeId>,
}

impl Incoming {
    pub(super) fn new(key: ClusterKey, answer_timeout: Span, seed: u64) -> Incoming {
        Incoming {
            key,
            callers: SmallMap::default(),
            rejections: BTreeMap::new(),
            now: Instant(0),
            processes: BTreeMap::new(),
            answer_timeout,
            prng: Prng::new(seed),
        }
    }

    /// The versions that a connected node supports.
    pub(super) fn supported(&self, id: NodeId) -> Option<SupportedVersions> {
        self.hello_of(id).map(|hello| hello.versions.supported)
    }

    /// The hello of a connected node.
    pub(super) fn hello_of(&self, id: NodeId) -> Option<&Hello> {
        let mut hellos = self.callers.values().filter_map(Caller::accepted_hello);
        hellos.find(|hello| hello.from == id)
    }

    /// Adds a new connection. If there are `pending_max` unauthenticated callers already, closes one of them:
    /// the oldest that has not sent a hello, or the oldest if all have sent one. So unauthenticated callers
    /// cannot prevent a node from connecting.
    pub(super) fn add(&mut self, connection: ConnectionId, pending_max: usize, actions: &mut Vec<Action>) {
        // A pending caller has answered the challenge, and only waits to be accepted.
        let is_authenticated = |caller: &Caller| caller.stream.is_accepted() || caller.stream.is_pending();

        let unauthenticated = || self.callers.iter().filter(|(_, caller)| !is_authenticated(caller));
        // `false` sorts first, so callers without a hello go first. Among equals, the lowest connection
        // number is the oldest.
        let oldest =
            unauthenticated().map(|(connection, caller)| (caller.stream.hello().is_some(), connection)).min();
        if unauthenticated().count() >= pending_max
            && let Some((_, oldest)) = oldest
        {
            self.callers.remove(oldest);
            actions.push(Action::Close(oldest, Vec::new()));
        }

        let caller = Caller {
            buffers: Buffers::default(),
            stream: PeerStream::default(),
            is_readable: false,
            has_ended: false,
            challenge: self.prng.next_u64(),
            waits_until: None,
            heartbeat_at: Instant(0),
            partial_bytes: 0,
        };
        self.callers.insert(connection, caller);
    }

    /// There is something to read from a connection. Returns whether another node has opened it.
    pub(super) fn mark_readable(&mut self, connection: ConnectionId) -> bool {
        self.callers.get_mut(connection).map(|caller| caller.is_readable = true).is_some()
    }

    /// The connections of the callers that were accepted.
    pub fn accepted(&self) -> impl Iterator<Item = ConnectionId> {
        self.callers.iter().filter(|(_, caller)| caller.stream.is_accepted()).map(|(id, _)| id)
    }

    /// Adds the connections from which to read.
    pub(super) fn reads(&self, reads: &mut Vec<Read>) {
        let readable = self.callers.iter().filter(|(_, caller)| caller.wants_input());
        reads.extend(readable.map(|(id, _)| Read { connection: id, budget: READ_BYTES_PER_TURN }));
    }

    /// Whether [`Incoming::turn`] has work.
    pub(super) fn has_input(&self) -> bool {
        self.callers.values().any(|caller| {
            caller.has_ended || caller.stream.is_pending() || !caller.buffers.input().is_empty()
        })
    }

    /// Appends received bytes to the input. Returns whether another node has opened this connection.
    pub(super) fn receive(&mut self, connection: ConnectionId, bytes: &[u8], received: Received) -> bool {
        let Some(caller) = self.callers.get_mut(connection) else { return false };
        caller.buffers.receive(bytes);
        caller.is_readable = received == Received::More;
        caller.has_ended = received == Received::End;
        true
    }

    /// If a node of another shard has opened this connection, removes it, and returns what it has sent.
    pub fn take_shard(&mut self, connection: ConnectionId) -> Option<Buffers> {
        let caller = self.callers.get_mut(connection).filter(|caller| caller.stream.hello().is_none())?;
        cluster_of(caller.buffers.input()).filter(|cluster| *cluster == BETWEEN_SHARDS)?;
        self.callers.remove(connection).map(|caller| caller.buffers)
    }

    /// If this connection has brought a whole inquiry, removes it, and returns the inquiry.
    pub(super) fn take_inquiry(&mut self, connection: ConnectionId) -> Option<(ConnectionId, Vec<u8>)> {
        let caller = self.callers.get_mut(connection).filter(|caller| caller.stream.hello().is_none())?;
        let input = caller.buffers.input();
        cluster_of(input).filter(|cluster| *cluster == INQUIRIES && is_complete(input))?;
        self.callers.remove(connection).map(|caller| (connection, caller.buffers.input().to_vec()))
    }

    /// The connection has failed. Returns whether another node had opened it.
    pub(super) fn remove(&mut self, connection: ConnectionId) -> bool {
        self.callers.remove(connection).is_some()
    }

    pub(super) fn buffers(&mut self, connection: ConnectionId) -> Option<&mut Buffers> {
        self.callers.get_mut(connection).map(|caller| &mut caller.buffers)
    }

    /// The size of the input that is not parsed yet, in bytes.
    pub(super) fn input_bytes(&self) -> usize {
        self.callers.values().map(|caller| caller.buffers.input().len()).sum()
    }

    /// The connections with unsent output.
    pub(super) fn unsent(&self) -> impl Iterator<Item = ConnectionId> {
        let unsent = self.callers.iter().filter(|(_, caller)| !caller.buffers.unsent().is_empty());
        unsent.map(|(connection, _)| connection)
    }

    /// Whether a node has an accepted connection to this node.
    pub(crate) fn is_connected(&self, id: NodeId) -> bool {
        self.callers.values().any(|caller| caller.sends_for(id))
    }

    /// Whether the member that this log entry added is connected, and not an earlier member with the same id.
    pub(super) fn is_connected_as(&self, id: NodeId, added_by: Index) -> bool {
        let mut hellos = self.callers.values().filter_map(Caller::accepted_hello);
        hellos.any(|hello| hello.from == id && hello.added_by == Some(added_by))
    }

    /// Sends a heartbeat to a node on the connection that the node has opened. The heartbeat is dropped if
    /// the previous heartbeat was sent within [`HEARTBEAT_INTERVAL`], or is still unsent because the
    /// connection is stalled.
    pub(super) fn send_heartbeat(&mut self, now: Instant, (heartbeat, clocks): (Envelope, ClockReading)) {
        let caller = self.callers.values_mut().find(|caller| caller.sends_for(heartbeat.to));
        if let Some(caller) = caller
            && caller.heartbeat_at + HEARTBEAT_INTERVAL <= now
            && caller.buffers.unsent().is_empty()
        {
            caller.heartbeat_at = now;
            encode(&mut caller.buffers, self.key.cluster, &PeerMessage::Raft(heartbeat, clocks));
        }
    }

    /// Whether there is work for a connection now, even if no event occurs.
    pub(super) fn has_work(&self, storing: &BTreeSet<NodeId>) -> bool {
        self.callers.values().any(|caller| match caller.stream.hello() {
            // The caller can be accepted when the old connection of its node has ended.
            Some(hello) if caller.waits_until.is_some() => !self.is_connected(hello.from),
            // The caller can be accepted when its identity is stored.
            Some(hello) if caller.stream.is_pending() => !storing.contains(&hello.from),
            _ => caller.is_readable,
        })
    }

    /// The next time at which a caller replaces an old connection that has not answered a challenge.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.callers.values().filter_map(|caller| caller.waits_until).min()
    }

    /// Called after a change of the configuration. Closes the connections that would not be accepted any
    /// more.
    pub(super) fn check_again(
        &mut self,
        identities: &mut PeerIdentities,
        storing: &mut BTreeSet<NodeId>,
        actions: &mut Vec<Action>,
        notices: &mut Vec<Notice>,
    ) {
        self.callers.retain(|connection, caller| {
            let Some(hello) = caller.accepted_hello() else { return true };
            let is_kept = accept(identities, storing, hello).is_ok();
            if !is_kept {
                // This is no rejection yet: the node connects again, and its next hello may be accepted.
                notices.push(Notice::ConnectionOutdated { from: hello.from });
                actions.push(Action::Close(connection, Vec::new()));
            }
            is_kept
        });
    }

    /// Closes the connections of a node, after sending it the reason.
    pub(super) fn reject(
        &mut self,
        id: NodeId,
        reason: &str,
        actions: &mut Vec<Action>,
        notices: &mut Vec<Notice>,
    ) {
        note_rejection(&mut self.rejections, self.now, Some(id), reason, notices);
        let cluster = self.key.cluster;
        self.callers.retain(|connection, caller| {
            let is_kept = caller.stream.hello().is_none_or(|hello| hello.from != id);
            if !is_kept {
                actions.push(caller.rejection(cluster, connection, reason));
            }
            is_kept
        });
    }

    /// Processes the input of all connections that other nodes (the callers) have opened, and passes their
    /// messages to `take`. Accepts or rejects the callers that have completed the handshake, and closes the
    /// connections that have ended. Returns these changes.
    ///
    /// `identities` has the data directory of each member. A caller whose directory is new is added to
    /// `storing`, and waits until that record is on the disk. `may_connect` says whether a node that is not a
    /// member may connect: only a few such nodes can at the same time. `actions` gets the connections to
    /// close, and `notices` the events for the operator.
    pub(super) fn turn(
        &mut self,
        now: Instant,
        (identities, storing): (&mut PeerIdentities, &mut BTreeSet<NodeId>),
        may_connect: &dyn Fn(NodeId, &PeerIdentities) -> bool,
        take: &mut impl FnMut(NodeId, PeerMessage),
        (actions, notices): (&mut Vec<Action>, &mut Vec<Notice>),
    ) -> Changes {
        self.now = now;
        let mut turn = Turn {
            now,
            key: &self.key,
            answer_timeout: self.answer_timeout,
            identities,
            may_connect,
            storing,
            connected: self.connected(),
            challenged: BTreeSet::new(),
            alive: BTreeSet::new(),
            changes: Changes::default(),
        };

        // The decisions that concern other connections of the same node are collected in `turn`, and follow
        // when all input is processed.
        let rejections = &mut self.rejections;
        self.callers.retain(|connection, caller| {
            let processed = caller.process(connection, &mut turn, take);
            // While a large message arrives, the requests whose reply it may contain get more time.
            if caller.record_partial_message() {
                turn.changes.sending_large.extend(caller.accepted_hello().map(|hello| hello.from));
            }
            let action = match processed {
                Ok(()) if !caller.has_ended => return true,
                Ok(()) => Action::Close(connection, Vec::new()),
                Err(reason) => {
                    let from = caller.stream.hello().map(|hello| hello.from);
                    note_rejection(rejections, now, from, &reason, notices);
                    caller.rejection(turn.key.cluster, connection, &reason)
                }
            };
            turn.changes.has_ended = true;
            actions.push(action);
            false
        });

        let Turn { connected, challenged, alive, mut changes, .. } = turn;
        self.replace_earlier_connections(&mut changes, &connected, identities, actions, notices);

        // If a second process claims to be a connected node, the first process is challenged. If the first
        // process answers (it is then in `alive`), the second one runs on a copy of its directory, and is
        // rejected.
        for connection in challenged {
            if let Some(caller) = self.callers.get_mut(connection) {
                caller.send_challenge(&self.key, identities.versions.supported.latest);
            }
        }
        alive.into_iter().for_each(|id| self.reject_copies(id, actions, notices));
        changes
    }

    /// Finishes the acceptance of the nodes in `changes.accepted`, which have connected in this turn. Closes
    /// their earlier connections, adds the nodes that run in a new process to `changes.restarted`, and tells
    /// the operator if a node was rejected before. `connected` has the newest connection of each node.
    #[inline]
    fn replace_earlier_connections(
        &mut self,
        changes: &mut Changes,
        connected: &BTreeMap<NodeId, (ConnectionId, Hello)>,
        identities: &PeerIdentities,
        actions: &mut Vec<Action>,
        notices: &mut Vec<Notice>,
    ) {
        // `processes` has the last accepted process of each node. It only grows in this function, so dropping
        // the former members here keeps it bounded.
        if !changes.accepted.is_empty() {
            self.processes.retain(|id, _| identities.is_peer(*id));
        }

        for (id, Hello { process, .. }) in &changes.accepted {
            let (newest, _) = &connected[id];
            if self.processes.insert(*id, *process).is_some_and(|earlier| earlier != *process) {
                changes.restarted.insert(*id);
            }

            // A node sends on only one connection.
            self.callers.retain(|connection, caller| {
                let is_kept = !caller.sends_for(*id) || connection == *newest;
                if !is_kept {
                    actions.push(Action::Close(connection, Vec::new()));
                }
                is_kept
            });

            if let Some(Rejections { count, .. }) = self.rejections.remove(&Some(*id)) {
                notices.push(Notice::AcceptedAgain { from: *id, rejections: count });
            }
        }
    }

    /// The accepted connection of each node, to compare new callers with it. Empty if no caller waits to be
    /// accepted.
    fn connected(&self) -> BTreeMap<NodeId, (ConnectionId, Hello)> {
        if self.callers.values().all(|caller| caller.stream.is_accepted()) {
            return BTreeMap::new();
        }
        let accepted = self.callers.iter().filter(|(_, caller)| caller.stream.is_accepted());
        let hellos = accepted.filter_map(|(id, caller)| Some((id, caller.stream.hello()?.clone())));
        hellos.map(|(id, hello)| (hello.from, (id, hello))).collect()
    }

    /// Rejects the callers that wait to replace the connection of the node `id`, because its old process is
    /// still running.
    fn reject_copies(&mut self, id: NodeId, actions: &mut Vec<Action>, notices: &mut Vec<Notice>) {
        let Incoming { key, callers, rejections, now, .. } = self;
        let first = callers.values().find(|caller| caller.sends_for(id));
        let Some(first) = first.and_then(|caller| caller.stream.hello()).cloned() else { return };
        callers.retain(|connection, caller| {
            let is_copy = caller.waits_until.is_some();
            let Some(copy) = caller.stream.hello().filter(|hello| is_copy && hello.from == id) else {
                return true;
            };
            let reason = two_processes(&first, copy);
            note_rejection(rejections, *now, Some(id), &reason, notices);
            actions.push(caller.rejection(key.cluster, connection, &reason));
            false
        });
    }
}

impl Caller {
    /// The last hello, if the node was accepted.
    pub fn accepted_hello(&self) -> Option<&Hello> {
        self.stream.hello().filter(|_| self.stream.is_accepted())
    }

    /// Whether this is the accepted connection of the node `id`.
    fn sends_for(&self, id: NodeId) -> bool {
        self.accepted_hello().is_some_and(|hello| hello.from == id)
    }

    /// Whether to read from the connection. Not while the caller waits to be accepted.
    fn wants_input(&self) -> bool {
        self.is_readable && !self.has_ended && self.waits_until.is_none() && !self.stream.is_pending()
    }

    /// Processes the input of this connection, which another node (the caller) has opened, and passes its
    /// messages to `take`. Also takes the steps of the handshake: a hello gets a challenge, and the right
    /// answer (the proof) gets the caller accepted. An error is the reason to close the connection; "it" in
    /// that text is the caller.
    fn process(
        &mut self,
        connection: ConnectionId,
        turn: &mut Turn<'_>,
        take: &mut impl FnMut(NodeId, PeerMessage),
    ) -> Result<(), String> {
        loop {
            let (used, step) = self.stream.parse(self.buffers.input(), turn.key, take)?;
            self.buffers.consume(used);
            self.fit_input(used);

            match step {
                Step::Hello => self.receive_hello(turn)?,
                Step::Proof(mac) => self.receive_proof(mac, turn)?,
                // The proof has come in an earlier turn, in which the caller could not be accepted yet.
                Step::Wait if self.stream.is_pending() => {}
                Step::Wait => return Ok(()),
            }

            // A pending caller has sent its proof. Its further input is not parsed until it is accepted.
            if self.stream.is_pending() {
                self.try_to_accept(connection, turn)?;
                if !self.stream.is_accepted() {
                    return Ok(());
                }
            }
        }
    }

    /// Handles the hello that was just parsed. A caller that is not accepted yet gets a challenge.
    fn receive_hello(&mut self, turn: &mut Turn<'_>) -> Result<(), String> {
        let Some(hello) = self.stream.hello() else { return Ok(()) };

        // An accepted caller repeats its hello when it learns which log entry added it to the cluster. Its
        // data directory can then be recorded.
        if self.stream.is_accepted() {
            turn.changes.has_repeated_hello = true;
            return accept(turn.identities, turn.storing, hello);
        }

        // Anyone can replay a hello, so the unsent challenges must not fill the memory.
        if self.buffers.unsent().len() > CHALLENGES_BYTES_MAX {
            return Err("it repeats its hello without reading the answers".to_owned());
        }

        // The hello may also show that this node has lost its disk.
        turn.identities.learn_from_hello(hello);
        turn.check(hello)?;
        self.send_challenge(turn.key, turn.latest());
        Ok(())
    }

    /// Verifies the caller's answer to a challenge.
    fn receive_proof(&self, mac: Mac, turn: &mut Turn<'_>) -> Result<(), String> {
        if !self.is_answer(turn.key, mac) {
            return Err("it cannot prove that it belongs to the cluster".to_owned());
        }

        // An accepted caller is challenged again if a second process claims to be the same node. The answer
        // shows that this first process is still running.
        if let Some(hello) = self.stream.hello()
            && self.stream.is_accepted()
        {
            turn.alive.insert(hello.from);
        }
        Ok(())
    }

    /// Accepts a caller that has answered the challenge, unless it has to wait for a later turn. It waits
    /// while an older process of the same node still has time to answer (`waits_until`), and while its
    /// identity is being stored.
    fn try_to_accept(&mut self, connection: ConnectionId, turn: &mut Turn<'_>) -> Result<(), String> {
        let Some(hello) = self.stream.hello() else { return Ok(()) };
        if !turn.may_replace(hello, &mut self.waits_until) || turn.storing.contains(&hello.from) {
            return Ok(());
        }

        // `accept` adds a new identity to `storing`. It must be on the disk before the first message is
        // processed (R18).
        accept(turn.identities, turn.storing, hello)?;
        if turn.storing.contains(&hello.from) {
            return Ok(());
        }

        turn.changes.accepted.insert(hello.from, hello.clone());
        turn.connected.insert(hello.from, (connection, hello.clone()));
        self.stream.accept(turn.latest());
        Ok(())
    }

    /// Lets a large message use its own size in the input, and only until it is parsed. `used`: the number of
    /// bytes that were just parsed.
    fn fit_input(&mut self, used: usize) {
        if used > RESERVED_MESSAGE_BYTES {
            self.buffers.free_parsed();
        }
        let input = self.buffers.input();
        if input.len() > RESERVED_MESSAGE_BYTES
            && self.stream.is_accepted()
            && let Some(bytes) = claimed_frame_bytes(input)
        {
            // The last read can contain further messages.
            self.buffers.reserve_input(bytes.saturating_sub(input.len()) + READ_BYTES_PER_TURN);
        }
    }

    /// Records the size of the incomplete message in the input. Returns whether another part of a large
    /// message has arrived since the last call.
    fn record_partial_message(&mut self) -> bool {
        let before = std::mem::replace(&mut self.partial_bytes, self.buffers.input().len());
        self.partial_bytes > before.max(lower_limits::for_large(LARGE_MESSAGE_BYTES))
    }

    /// Whether this looks like a program with a text protocol, such as a Redis client. A frame of a node
    /// begins with its length, as four bytes in little-endian order. The first frame is short, so the upper
    /// two bytes are zero.
    fn is_text_protocol(&self) -> bool {
        self.stream.hello().is_none() && self.buffers.input().get(2..4).is_some_and(|upper| upper != [0, 0])
    }

    /// Asks the caller to prove that it is running and has the secret of the cluster.
    fn send_challenge(&mut self, key: &ClusterKey, latest: ClusterVersion) {
        if let Some(greeting) = self.stream.greeting() {
            encode(&mut self.buffers, key.cluster, &greeting.challenge(key, self.challenge, latest));
        }
    }

    /// Whether the caller has answered the challenge with the right MAC.
    fn is_answer(&self, key: &ClusterKey, mac: Mac) -> bool {
        self.stream.greeting().is_some_and(|greeting| greeting.is_answered(key, self.challenge, mac))
    }

    /// Closes the connection, after sending the caller the reason.
    fn rejection(&mut self, cluster: ClusterId, connection: ConnectionId, reason: &str) -> Action {
        if self.is_text_protocol() {
            return Action::Close(connection, REPLY_TO_CLIENT.to_vec());
        }
        encode(&mut self.buffers, cluster, &PeerMessage::Rejected(reason.into()));
        Action::Close(connection, self.buffers.unsent().to_vec())
    }
}

impl Turn<'_> {
    /// The latest version that this node supports.
    fn latest(&self) -> ClusterVersion {
        self.identities.versions.supported.latest
    }

    /// Whether a caller may be accepted after it has answered a challenge. An error is the reason why not.
    fn check(&self, hello: &Hello) -> Result<(), String> {
        self.identities.check(hello).map_err(|rejection| rejection.to_string())?;
        if !self.identities.is_peer(hello.from) && !(self.may_connect)(hello.from, self.identities) {
            return Err(format!(
                "node {} is not a member, and too many non-members are connected",
                hello.from.0
            ));
        }
        Ok(())
    }

    /// Whether a new connection may replace the accepted connection of the same node now. If the accepted
    /// connection belongs to another process, that process is challenged first, and may only be replaced if
    /// it does not answer until `waits_until`. If it answers, [`Incoming::reject_copies`] rejects the new
    /// connection.
    fn may_replace(&mut self, hello: &Hello, waits_until: &mut Option<Instant>) -> bool {
        let old = self.connected.get(&hello.from).filter(|(_, old)| old.process != hello.process);
        let Some((old_connection, _)) = old else {
            *waits_until = None;
            return true;
        };
        let deadline = *waits_until.get_or_insert_with(|| {
            self.challenged.insert(*old_connection);
            self.now + self.answer_timeout
        });
        let has_timed_out = deadline <= self.now;
        if has_timed_out {
            *waits_until = None;
        }
        has_timed_out
    }
}

/// Accepts a caller. If its identity is new, adds the node to `storing`: the identity must be stored before
/// this node sends anything.
fn accept(
    identities: &mut PeerIdentities,
    storing: &mut BTreeSet<NodeId>,
    hello: &Hello,
) -> Result<(), String> {
    let before = identities.recorded().get(&hello.from).copied();
    identities.accept(hello).map_err(|rejection| rejection.to_string())?;
    if identities.recorded().get(&hello.from).copied() != before {
        storing.insert(hello.from);
    }
    Ok(())
}

/// Why the second of two processes with one identity is rejected.
fn two_processes(first: &Hello, second: &Hello) -> String {
    format!(
        "node {} runs twice: process {} (reached at {}) is connected, and process {} (reached at {}) has \
         the same identity, so its data directory is a copy. Stop the copy and remove its directory; until \
         then it is ignored",
        first.from.0, first.process.pid, first.address, second.process.pid, second.address
    )
}

/// Rejections of one node.
#[derive(Debug)]
struct Rejections {
    /// The reason that was reported last, and when.
    reason: String,
    reported_at: Instant,
    count: u64,
}

/// Shortest time between two reports about callers without a valid hello. Unauthenticated callers can cause
/// any number of different errors, and must not fill the log.
const REPORT_INTERVAL: Span = Span::milliseconds(10_000);

/// Counts that this node has rejected a connection of the node `from`, and tells the operator, unless the
/// last report about that node had the same reason. `from` is `None` for all callers without a valid hello.
/// Those can cause any number of different errors, so they are reported at most once in `REPORT_INTERVAL`.
fn note_rejection(
    rejections: &mut BTreeMap<Option<NodeId>, Rejections>,
    now: Instant,
    from: Option<NodeId>,
    reason: &str,
    notices: &mut Vec<Notice>,
) {
    if let Some(last) = rejections.get_mut(&from) {
        last.count += 1;
        let is_unknown = from.is_none();
        if last.reason == reason || is_unknown && now < last.reported_at + REPORT_INTERVAL {
            return;
        }
        last.reported_at = now;
        reason.clone_into(&mut last.reason);
    } else {
        // A caller can claim any id, so the table needs a limit. Clearing it only repeats some reports.
        if rejections.len() >= REJECTIONS_MAX {
            rejections.clear();
        }
        let reason = reason.to_owned();
        rejections.insert(from, Rejections { reason, reported_at: now, count: 1 });
    }

    notices.push(Notice::Rejected { from, reason: reason.to_owned() });
}
