//! A node with data: it answers inquiries, and asks to be added while it has no leader. As the leader, it
//! adds, replaces and removes members.

use quorate_base::time::{Instant, Now};
use quorate_raft::{Change, ChangeOutcome, ChangeRejection, Index, Member, MemberRole, NodeId, VOTERS_MAX};
use quorate_replica::Replica;
use quorate_store::Rule;

use super::InquirySettings;
use super::inquirer::Inquirer;
use super::message::{Answer, Formatted, INQUIRIES, Inquiry, OTHER_CLUSTER};
use super::removals::Removals;
use super::waiting::Waiting;
use crate::Notice;
use crate::peers::Peers;

/// After how many election timeouts without a leader a node asks. Most elections end earlier.
const TIMEOUTS: u64 = 2;

/// The part of a running node that deals with inquiries.
#[derive(Debug)]
pub struct AutoMembership {
    /// The setting. Without it, the node only answers, and changes nothing.
    pub is_enabled: bool,
    inquirer: Inquirer,
    waiting: Waiting,
    /// The initial voters; empty if this node has joined later.
    founders: Vec<NodeId>,
    removals: Removals,
    /// When this node begins to ask; `None` while it has no reason to.
    asks_from: Option<Instant>,
}

impl AutoMembership {
    /// It is not enabled yet.
    pub fn new(settings: InquirySettings, founders: Vec<NodeId>, seed: u64) -> AutoMembership {
        AutoMembership {
            is_enabled: false,
            waiting: Waiting::new(settings.election_timeout),
            inquirer: Inquirer::new(settings, seed),
            founders,
            removals: Removals::default(),
            asks_from: Some(Instant(0)),
        }
    }

    /// Answers the inquiries that have arrived, and takes the next steps of this node.
    pub fn turn(&mut self, now: Now, replica: &mut Replica, peers: &mut Peers) {
        if self.is_enabled {
            self.removals.update(
                now.monotonic,
                replica.membership(),
                self.inquirer.settings.election_timeout,
            );
        }
        for (connection, bytes) in std::mem::take(&mut peers.inquiries.received) {
            let answer = self.answer(now, &bytes, replica, peers);
            peers.actions.push(crate::Action::Close(connection, answer));
        }
        if self.is_enabled {
            self.remove_unlisted(now, replica, peers);
            self.ask(now.monotonic, replica, peers);
        }
    }

    /// When [`AutoMembership::turn`] has work, if nothing arrives before. A leader has a turn for each
    /// heartbeat anyway.
    pub fn deadline(&self) -> Option<Instant> {
        self.asks_from.filter(|_| self.is_enabled).map(|from| from.max(self.inquirer.deadline()))
    }

    /// Sends inquiries while this node has no leader.
    fn ask(&mut self, now: Instant, replica: &Replica, peers: &mut Peers) {
        let InquirySettings { id, election_timeout, .. } = self.inquirer.settings;
        let is_listed = replica.membership().get(id).is_some();
        let has_leader = replica.status().leader.is_some();
        // The log of a founder that has lost its disk may come from another cluster with the same settings.
        // Without a unique id, the leader would not notice that.
        let is_doubtful = peers.identities.has_lost_disk()
            && replica.store().version_of_data().is_some_and(|version| !version.has(Rule::UniqueIds));
        if is_listed && has_leader || is_doubtful {
            peers.inquiries.replies.clear();
            if self.asks_from.take().is_some() {
                self.inquirer.cancel();
                self.waiting.report(now, None);
            }
            return;
        }
        if now < *self.asks_from.get_or_insert(now + election_timeout.times(TIMEOUTS)) {
            return peers.inquiries.replies.clear();
        }
        for reply in std::mem::take(&mut peers.inquiries.replies) {
            if let Some(Answer::Join(cluster, first_entry)) = self.inquirer.receive(reply)
                && cluster == peers.cluster()
            {
                peers.expect_addition(first_entry);
            }
        }
        if let Some(answers) = self.inquirer.end_round(now) {
            peers.notices.extend(self.waiting.of_running_node(now, &answers).map(Notice::NotAdded));
        }
        let directory = Formatted {
            cluster: peers.cluster(),
            unique_id: replica.store().unique_id().map(|unique| unique.id),
            added_by: peers.identities.own_added_by(),
            first_entry: peers.identities.stored_first_entry(),
        };
        peers.inquiries.questions.extend(self.inquirer.begin_round(now, Some(directory)));
    }

    /// As the leader, removes a member that is down and not in the setting `peers`. Learners stay.
    fn remove_unlisted(&mut self, now: Now, replica: &mut Replica, peers: &mut Peers) {
        let is_unwanted = |member: &&Member| {
            member.role != MemberRole::Learner
                && self.inquirer.settings.peers.iter().all(|(id, _)| *id != member.id)
                && replica.has_stopped_replying(now.monotonic, member.id)
        };
        if let Some(node) = replica.membership().members().iter().find(is_unwanted).map(|member| member.id) {
            self.remove(now, node, Notice::RemovingUnlisted { node }, replica, peers);
        }
    }

    /// Returns what to send back for the inquiry of another node.
    pub fn answer(&mut self, now: Now, bytes: &[u8], replica: &mut Replica, peers: &mut Peers) -> Vec<u8> {
        match Inquiry::decode(bytes, &self.inquirer.settings) {
            Ok(inquiry) => {
                self.decide(now, &inquiry, replica, peers).encode(inquiry.nonce, &self.inquirer.settings.key)
            }
            Err(refusal) => refusal,
        }
    }

    fn decide(&mut self, now: Now, inquiry: &Inquiry, replica: &mut Replica, peers: &mut Peers) -> Answer {
        let unique_id = replica.store().unique_id().map(|unique| unique.id);
        let is_foreign = |directory: Formatted| {
            directory.cluster != peers.cluster()
                || directory.unique_id.zip(unique_id).is_some_and(|(a, b)| a != b)
        };
        // `restore --if-empty` asks with a directory of no cluster, and has to know whether it can join.
        if inquiry.directory.is_some_and(|it| it.cluster == INQUIRIES) && replica.status().leader.is_none() {
            return Answer::NoLeader;
        }
        if inquiry.directory.is_some_and(is_foreign) {
            return refused(OTHER_CLUSTER);
        }
        if let Some(answer) = self.answer_founder(inquiry, peers) {
            return answer;
        }
        match replica.status().leader {
            None => Answer::NoLeader,
            Some(leader) if leader != self.inquirer.settings.id => {
                Answer::AskLeader(leader, peers.address(leader).unwrap_or_default().into())
            }
            Some(_) if !self.is_enabled => refused("it is the leader, and lacks the setting auto-membership"),
            Some(_) => match replica.membership().get(inquiry.from).cloned() {
                Some(member) => self.replace(now, inquiry, &member, replica, peers),
                None => self.add(now, inquiry, replica, peers),
            },
        }
    }

    /// The answer for an empty node with whose directory the cluster was created.
    fn answer_founder(&self, inquiry: &Inquiry, peers: &Peers) -> Option<Answer> {
        let own = &self.inquirer.settings;
        let directory = |id: NodeId| {
            let recorded = peers.identities.recorded().get(&id).filter(|known| known.added_by == Index(0));
            if id == own.id { Some(own.incarnation) } else { recorded.map(|known| known.incarnation) }
        };
        let is_founder = inquiry.directory.is_none()
            && self.founders.contains(&inquiry.from)
            && directory(inquiry.from) == Some(inquiry.incarnation);
        let founders = self.founders.iter().map(|id| (*id, directory(*id)));
        is_founder.then(|| Answer::Founder(peers.cluster(), founders.collect()))
    }

    /// The leader's answer to a node that is no member.
    fn add(&self, now: Now, inquiry: &Inquiry, replica: &mut Replica, peers: &mut Peers) -> Answer {
        let Some(removed_at) = replica.removed_at(inquiry.from) else { return Answer::InProgress };
        // The log may contain entries that have added an earlier directory with this id.
        if inquiry.directory.is_none_or(|directory| directory.first_entry <= removed_at) {
            if inquiry.directory.is_some() && self.removals.is_recent(now.monotonic, inquiry.from) {
                return refused("it was just removed. Stop it, or it is added again soon");
            }
            return Answer::Join(peers.cluster(), removed_at.next());
        }
        let (node, note) = (inquiry.from, (&*inquiry.address).into());
        change(
            now,
            &Change::AddVoter { id: node, note, replaces: None },
            Notice::Adding { node },
            replica,
            peers,
        )
    }

    /// The leader's answer to a node with the id of a member: removes the member if it has another directory.
    fn replace(
        &mut self,
        now: Now,
        inquiry: &Inquiry,
        member: &Member,
        replica: &mut Replica,
        peers: &mut Peers,
    ) -> Answer {
        let node = member.id;
        let recorded = peers.identities.recorded().get(&node).filter(|known| known.added_by == member.since);
        let is_member = match (recorded, inquiry.directory) {
            (Some(known), _) => known.incarnation == inquiry.incarnation,
            // Only a learner can lack the entry that has added it.
            (None, Some(directory)) => member.role.is_learner() || directory.added_by >= Some(member.since),
            (None, None) => false,
        };
        if is_member {
            Answer::InProgress
        } else if member.role == MemberRole::Learner {
            refused("a learner has its id; remove the learner, or start this node with the setting join")
        } else if !replica.has_stopped_replying(now.monotonic, node) {
            refused("a member with its id is running, and has another data directory")
        } else {
            self.remove(now, node, Notice::Replacing { node }, replica, peers)
        }
    }

    fn remove(
        &mut self,
        now: Now,
        node: NodeId,
        notice: Notice,
        replica: &mut Replica,
        peers: &mut Peers,
    ) -> Answer {
        self.removals.automatic = Some(node);
        change(
            now,
            &Change::PromoteAndRemove { promote: Vec::new(), remove: vec![node] },
            notice,
            replica,
            peers,
        )
    }
}

/// Begins a membership change if that is possible now, and logs `notice` then.
fn change(now: Now, change: &Change, notice: Notice, replica: &mut Replica, peers: &mut Peers) -> Answer {
    match replica.try_change(now, change) {
        ChangeOutcome::Started(_) => peers.notices.push(notice),
        ChangeOutcome::Rejected(ChangeRejection::TooManyMembers) => {
            return refused(&format!("a cluster cannot have more members, or more than {VOTERS_MAX} voters"));
        }
        ChangeOutcome::Rejected(ChangeRejection::NoQuorum) => {
            return refused("too few voters are running and up to date");
        }
        ChangeOutcome::Rejected(_) | ChangeOutcome::NotLeader => {}
    }
    Answer::InProgress
}

fn refused(reason: &str) -> Answer {
    Answer::Refused(reason.into())
}
