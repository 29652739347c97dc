//! Sends inquiries to all nodes in the setting `peers`, in rounds, and collects the answers.

use std::collections::BTreeMap;

use quorate_base::limits::REPLICAS_MAX;
use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};
use quorate_net::{Address, Url};
use quorate_raft::NodeId;

use super::InquirySettings;
use super::message::{Answer, Formatted, Inquiry};

/// The shortest time that a node has to answer. It includes the lookup of its name, and a TLS handshake.
const ANSWER_TIMEOUT_MIN: Span = Span::milliseconds(2_000);

/// The longest pause between two rounds.
const PAUSE_MAX: Span = Span::milliseconds(500);

/// An inquiry that has to be sent on a new connection.
#[derive(Clone, Debug)]
pub struct Question {
    /// Identifies its [`Reply`].
    pub nonce: u64,
    /// The node.
    pub address: Address,
    /// What to send.
    pub bytes: Vec<u8>,
    /// When to give up.
    pub until: Instant,
}

/// The nonce of a [`Question`], and the bytes that have come back, or why the connection has failed.
pub type Reply = (u64, Result<Vec<u8>, String>);

/// For each node of a round: its answer, or why there is none.
pub(super) type Answers = BTreeMap<NodeId, Result<Answer, String>>;

#[derive(Debug)]
pub(super) struct Inquirer {
    pub(super) settings: InquirySettings,
    prng: Prng,
    /// The inquiries of this round without an answer, by their nonces.
    open: BTreeMap<u64, NodeId>,
    /// `None` between two rounds.
    answers: Option<Answers>,
    /// When this round ends, or the next one begins.
    next_step: Instant,
    /// The longest pause after this round. It doubles with each round, up to [`PAUSE_MAX`].
    pub(super) pause: Span,
    /// The leader that another node has named. It need not be in `peers`.
    leader: Option<(NodeId, Address)>,
    /// Nodes with data that have called this one, and are not in `peers`. They are asked until they are
    /// empty, so one without an address never answers.
    callers: BTreeMap<NodeId, Option<Address>>,
}

impl Inquirer {
    pub(super) fn new(settings: InquirySettings, seed: u64) -> Inquirer {
        let prng = Prng::new(seed);
        let open = BTreeMap::new();
        Inquirer {
            settings,
            prng,
            open,
            answers: None,
            next_step: Instant(0),
            pause: PAUSE_MAX,
            leader: None,
            callers: BTreeMap::new(),
        }
    }

    /// Asks this node, too, from the next round on.
    pub(super) fn add_caller(&mut self, id: NodeId, address: &str) {
        if !self.settings.ids().contains(&id) && self.callers.len() < REPLICAS_MAX {
            self.callers.insert(id, Address::parse_only(address, Url::Peer).ok());
        }
    }

    /// Asks this member, too, in the next round, unless a node has named the leader.
    pub(super) fn suggest(&mut self, id: NodeId, address: &str) {
        if self.leader.is_none() {
            self.leader = Address::parse_only(address, Url::Peer).ok().map(|address| (id, address));
        }
    }

    /// Begins a round if one is due, and returns the messages to send. In a round, this node sends each other
    /// node an inquiry, which asks how it can become a member, and collects the answers. `directory`
    /// describes the data directory of this node, and is `None` if that directory is empty.
    pub(super) fn begin_round(&mut self, now: Instant, directory: Option<Formatted>) -> Vec<Question> {
        // `answers` exists only during a round. `next_step` is the start of the next round, or the end of
        // this one.
        if self.answers.is_some() || now < self.next_step {
            return Vec::new();
        }

        let InquirySettings { id: from, incarnation, name, peers, key, election_timeout } = &self.settings;
        let until = now + election_timeout.times(2).max(ANSWER_TIMEOUT_MIN);
        self.answers = Some(Answers::new());
        self.next_step = until;

        let own = peers.iter().find(|(id, _)| id == from).map(|(_, address)| address.to_string());
        let callers = self.callers.iter().filter_map(|(id, address)| Some((*id, address.clone()?)));

        // Besides the setting `peers`, ask the members that have called this node, and the leader that
        // another node has named. If a node has several addresses, the last one in the chain counts.
        let nodes: BTreeMap<_, _> = callers.chain(self.leader.take()).chain(peers.iter().cloned()).collect();
        let others = nodes.into_iter().filter(|(id, _)| id != from);

        // The nonce links each answer to its inquiry, so that the answers of earlier rounds are ignored.
        let ask = |(to, address)| {
            let inquiry = Inquiry {
                nonce: self.prng.next_u64(),
                from: *from,
                to,
                name: name.clone(),
                address: own.as_deref().unwrap_or_default().into(),
                incarnation: *incarnation,
                directory,
            };
            self.open.insert(inquiry.nonce, to);
            Question { nonce: inquiry.nonce, address, bytes: inquiry.encode(key), until }
        };
        others.map(ask).collect()
    }

    /// Returns the answer in a reply, if it is valid and belongs to this round.
    pub(super) fn receive(&mut self, (nonce, bytes): Reply) -> Option<Answer> {
        let node = self.open.remove(&nonce)?;
        let answer = bytes.and_then(|bytes| Answer::decode(&bytes, nonce, &self.settings.key));
        if let Ok(Answer::AskLeader(leader, address)) = &answer {
            self.leader = Address::parse_only(address, Url::Peer).ok().map(|address| (*leader, address));
        }
        if let Ok(Answer::Empty(..)) = answer {
            self.callers.remove(&node);
        }
        self.answers.as_mut()?.insert(node, answer.clone());
        answer.ok()
    }

    /// Ends the round if all nodes have answered, or its time is over.
    pub(super) fn end_round(&mut self, now: Instant) -> Option<Answers> {
        let mut answers = self.answers.take_if(|_| self.open.is_empty() || self.next_step <= now)?;
        let silent = std::mem::take(&mut self.open).into_values();
        answers.extend(silent.map(|node| (node, Err("no answer".to_owned()))));
        for node in self.callers.keys() {
            answers.entry(*node).or_insert_with(|| Err("it has data, and is not in peers".to_owned()));
        }
        self.next_step = now + self.settings.election_timeout.divided(5).min(self.pause);
        self.pause = self.pause.times(2).min(PAUSE_MAX);
        Some(answers)
    }

    /// Gives up the round: its answers are ignored.
    pub(super) fn cancel(&mut self) {
        self.open.clear();
        if self.answers.take().is_some() {
            self.next_step = Instant(0);
        }
    }

    /// When the round ends, or the next one begins.
    pub(super) fn deadline(&self) -> Instant {
        if self.answers.is_some() && self.open.is_empty() { Instant(0) } else { self.next_step }
    }
}
