//! A node with an empty data directory: it finds out whether it creates a cluster or joins one.
//!
//! Only the node with the lowest id creates a cluster, and only if two rounds in a row have found the same
//! empty directories on all nodes. A directory never becomes empty again without a new incarnation, so they
//! were all empty at one moment between these rounds. The cluster consists of exactly these directories: a
//! node that loses its disk afterwards is no founder, and needs a majority to return.
//!
//! The cluster may have grown beyond the setting `peers` of this node. So the nodes that call it must be
//! empty, too.

use std::collections::BTreeMap;

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_base::time::{Instant, Span};
use quorate_raft::{Index, NodeId};
use quorate_storage::node_files::MemberIdentity;

use super::InquirySettings;
use super::inquirer::{Answers, Inquirer, Question, Reply};
use super::message::{Answer, Inquiry};
use super::waiting::Waiting;
use crate::members::succession::inviter;
use crate::peers::call_interval_max;

/// With fewer nodes in `peers`, their empty disks say too little, so the node waits for calls of others.
const CONCLUSIVE_PEERS_MIN: usize = 3;

/// How to format the data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FirstStart {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its initial voters; empty if this node is not one of them.
    pub founders: Vec<NodeId>,
    /// The contents of the file `peers`, which must be stored before the directory is formatted.
    pub identities: BTreeMap<NodeId, MemberIdentity>,
}

/// A node that has no cluster yet.
#[derive(Debug)]
pub struct Newcomer {
    inquirer: Inquirer,
    waiting: Waiting,
    /// The id for a cluster that this node creates.
    new_cluster: ClusterId,
    /// The other directories, if the last round has found all of them empty.
    empty: Option<Vec<(NodeId, Option<Incarnation>)>>,
    /// The last directory with which the node with the lowest id has asked.
    creator: Option<Incarnation>,
    /// How long after its first turn this node creates no cluster.
    creation_delay: Span,
    started_at: Option<Instant>,
    /// The decision, which never changes.
    pub first_start: Option<FirstStart>,
    /// Why this node waits. The caller takes the text, and logs it.
    pub report: Option<String>,
}

impl Newcomer {
    /// The incarnation in the settings must be on the disk, so that it is the same after a restart.
    pub fn new(settings: InquirySettings, new_cluster: ClusterId, seed: u64) -> Newcomer {
        Newcomer {
            creation_delay: Newcomer::time_for_calls(settings.peers.len(), settings.election_timeout),
            started_at: None,
            waiting: Waiting::new(settings.election_timeout),
            inquirer: Inquirer::new(settings, seed),
            new_cluster,
            empty: None,
            creator: None,
            first_start: None,
            report: None,
        }
    }

    /// How long an empty node with this number of nodes in `peers` waits for calls of members.
    pub fn time_for_calls(peers: usize, election_timeout: Span) -> Span {
        if peers >= CONCLUSIVE_PEERS_MIN { Span(0) } else { call_interval_max(election_timeout) }
    }

    /// Shortens the pauses between the first rounds. No decision depends on their length.
    pub fn with_first_pause(mut self, pause: Span) -> Newcomer {
        self.inquirer.pause = pause;
        self
    }

    /// For a node that no other one can call.
    pub fn without_creation_delay(self) -> Newcomer {
        Newcomer { creation_delay: Span(0), ..self }
    }

    /// Records that the member of a cluster has tried to connect, and has sent this address of its own.
    pub fn record_call(&mut self, from: NodeId, address: &str) {
        self.inquirer.add_caller(from, address);
    }

    /// Returns the inquiries to send now. To be called after each reply, and at [`Newcomer::deadline`].
    pub fn turn(&mut self, now: Instant) -> Vec<Question> {
        let has_waited = *self.started_at.get_or_insert(now) + self.creation_delay <= now;
        if let Some(answers) = self.inquirer.end_round(now) {
            // Only the lowest id creates the cluster, and only after two equal rounds in a row.
            let empty = self.all_empty(&answers);
            let is_confirmed = std::mem::replace(&mut self.empty, empty.clone()) == empty;
            let InquirySettings { id, incarnation, peers, .. } = &self.inquirer.settings;
            if let Some(mut founders) = empty.filter(|_| is_confirmed && has_waited && peers[0].0 == *id) {
                founders.insert(0, (*id, Some(*incarnation)));
                self.become_founder(self.new_cluster, &founders);
            }
            self.report = self.waiting.of_empty_node(now, &answers, &self.inquirer.settings.ids());
        }
        if self.first_start.is_some() { Vec::new() } else { self.inquirer.begin_round(now, None) }
    }

    /// The directories of the other nodes, if all are empty and have the same nodes in their settings.
    fn all_empty(&self, answers: &Answers) -> Option<Vec<(NodeId, Option<Incarnation>)>> {
        let ids = self.inquirer.settings.ids();
        let directory = |(node, answer): (&NodeId, &Result<Answer, String>)| match answer {
            Ok(Answer::Empty(incarnation, peers)) if *peers == ids => Some((*node, Some(*incarnation))),
            _ => None,
        };
        answers.iter().map(directory).collect()
    }

    /// Handles what another node has sent back.
    pub fn receive(&mut self, reply: Reply) {
        match self.inquirer.receive(reply) {
            Some(Answer::Founder(cluster, founders)) => self.become_founder(cluster, &founders),
            Some(Answer::Join(cluster, added_by)) => {
                let InquirySettings { id, incarnation, .. } = self.inquirer.settings;
                let identities = [(id, MemberIdentity { added_by, incarnation })].into();
                self.first_start.get_or_insert(FirstStart { cluster, founders: Vec::new(), identities });
            }
            _ => {}
        }
    }

    fn become_founder(&mut self, cluster: ClusterId, founders: &[(NodeId, Option<Incarnation>)]) {
        let others = founders.iter().filter(|(id, _)| *id != self.inquirer.settings.id);
        let identity = |incarnation| MemberIdentity { added_by: Index(0), incarnation };
        let identities = others.filter_map(|(id, known)| Some((*id, identity((*known)?)))).collect();
        let founders = founders.iter().map(|(id, _)| *id).collect();
        self.first_start.get_or_insert(FirstStart { cluster, founders, identities });
    }

    /// On a node without data: returns the reply to `bytes`, in which another node asks how it can become a
    /// member (an inquiry). The reply says whether this node is still empty, because a new cluster is only
    /// created if all nodes are.
    pub fn answer(&mut self, bytes: &[u8]) -> Vec<u8> {
        // The bytes may instead be an invitation from a member of an existing cluster. That member is asked
        // in the next round of inquiries.
        if let Some((member, address)) = inviter(bytes, &self.inquirer.settings.key) {
            self.record_call(member, &address);
        }

        let own = &self.inquirer.settings;
        let inquiry = match Inquiry::decode(bytes, own) {
            Ok(inquiry) => inquiry,
            Err(refusal) => return refusal,
        };

        // `first_start` is the decision to format the directory. From then on, this node does not count as
        // empty.
        let answer = match self.first_start {
            Some(_) => Answer::NoLeader,
            None => Answer::Empty(own.incarnation, own.ids()),
        };
        let bytes = answer.encode(inquiry.nonce, &own.key);

        // Only the node with the lowest id creates a cluster, and `creator` is its last known data directory.
        // If it asks with another one, it may have lost its disk. A delayed answer from before that could
        // name a cluster that no other node knows, so this node discards its own open inquiries.
        let (lowest_id, _) = own.peers[0];
        if inquiry.from == lowest_id && self.creator != Some(inquiry.incarnation) {
            self.creator = Some(inquiry.incarnation);
            self.inquirer.cancel();
        }
        bytes
    }

    /// When [`Newcomer::turn`] has work, if nothing arrives before.
    pub fn deadline(&self) -> Instant {
        self.inquirer.deadline()
    }
}
