//! A node with data: it answers inquiries, and asks to be added while it has no leader. As the leader, it
//! makes the [`Changes`] that are due.

use quorate_base::time::{Instant, Now};
use quorate_raft::{Index, NodeId};
use quorate_replica::Replica;
use quorate_store::Rule;

use super::InquirySettings;
use super::changes::{Changes, refused};
use super::inquirer::Inquirer;
use super::message::{Answer, Formatted, INQUIRIES, Inquiry, OTHER_CLUSTER};
use super::waiting::Waiting;
use crate::peers::{PeerMessage, Peers};
use crate::{Notice, Roster};

/// After how many election timeouts without a leader a node asks. Most elections end earlier.
const TIMEOUTS: u64 = 2;

/// The part of a running node that deals with inquiries.
#[derive(Debug)]
pub struct AutoMembership {
    /// The setting. Without it, the node neither asks, nor adds or removes members.
    pub is_enabled: bool,
    /// Whether the node must do none of that at present.
    pub(crate) is_suspended: bool,
    inquirer: Inquirer,
    waiting: Waiting,
    /// The initial voters; empty if this node has joined later.
    founders: Vec<NodeId>,
    /// See [`Changes::replaced`].
    replaced: Option<NodeId>,
    /// When this node begins to ask; `None` while it has no reason to.
    asks_from: Option<Instant>,
}

impl AutoMembership {
    /// It is not enabled yet.
    pub fn new(settings: InquirySettings, founders: Vec<NodeId>, seed: u64) -> AutoMembership {
        AutoMembership {
            is_enabled: false,
            is_suspended: false,
            waiting: Waiting::new(settings.election_timeout),
            inquirer: Inquirer::new(settings, seed),
            founders,
            replaced: None,
            asks_from: Some(Instant(0)),
        }
    }

    /// Does the work of the setting `auto-membership` in one turn of the event loop. Answers the nodes that
    /// ask to become members (inquiries). On the leader, updates the roster, the list of wanted nodes in the
    /// log, and removes members that are down and were taken out of the setting `peers`. If this node has no
    /// leader or is no member, it sends inquiries itself.
    pub fn turn(&mut self, now: Now, replica: &mut Replica, peers: &mut Peers) {
        // Each node sends the ids in its setting `peers` once on each new connection. The leader compares
        // these lists with the roster.
        for peer in peers.connected.clone() {
            peers.send_if_supported(
                peer,
                Rule::Rosters,
                &PeerMessage::Listed(self.list().unwrap_or_default()),
            );
        }

        // Each inquiry has its own connection, which ends with the answer.
        for (connection, bytes) in std::mem::take(&mut peers.inquiries.received) {
            let answer = self.answer(now, &bytes, replica, peers);
            peers.actions.push(crate::Action::Close(connection, answer));
        }

        // The leader updates the roster even without `auto-membership`, because the roster also names the
        // data directories of the members. Only the other steps need `is_active`: the setting is on, and not
        // suspended.
        let own = self.inquirer.settings.id;
        let is_active = self.is_active();
        if replica.status().leader == Some(own) {
            let list = peers.has_roster_news.then(|| self.list());
            let mut changes = Changes { now, replica, peers, replaced: &mut self.replaced };
            if let Some(list) = list {
                changes.update_roster(own, list.as_deref());
            }
            if is_active {
                changes.remove_unlisted();
            }
        }

        if is_active {
            self.ask(now.monotonic, replica, peers);
        }
        // Replies that `ask` has not taken are of no use any more.
        peers.inquiries.replies.clear();
    }

    fn is_active(&self) -> bool {
        self.is_enabled && !self.is_suspended
    }

    /// The nodes that the settings want. Without `auto-membership`, `peers` only has addresses.
    fn list(&self) -> Option<Vec<NodeId>> {
        self.is_enabled.then(|| self.inquirer.settings.ids())
    }

    /// When [`AutoMembership::turn`] has work, if nothing arrives before. A leader has a turn for each
    /// heartbeat anyway.
    pub fn deadline(&self) -> Option<Instant> {
        self.asks_from.filter(|_| self.is_active()).map(|from| from.max(self.inquirer.deadline()))
    }

    /// While this node has no leader, or is no member, it asks the other nodes in rounds how it can become a
    /// member (inquiries). So it is added again if it was removed or replaced. Also handles the answers, and
    /// tells the operator why the node is not added.
    fn ask(&mut self, now: Instant, replica: &Replica, peers: &mut Peers) {
        let InquirySettings { id, election_timeout, .. } = self.inquirer.settings;
        let is_listed = replica.membership().get(id).is_some();
        let has_leader = replica.status().leader.is_some();
        // A founder that has lost its disk must not ask if its data has no unique cluster id. Its log may
        // come from another cluster with the same settings, and the leader would not notice that.
        let is_doubtful = peers.identities.has_lost_disk()
            && replica.store().version_of_data().is_some_and(|version| !version.has(Rule::UniqueIds));

        // There is nothing to ask for. `asks_from`, the time at which the inquiries begin, is cleared.
        if is_listed && has_leader || is_doubtful {
            if self.asks_from.take().is_some() {
                self.inquirer.cancel();
                self.waiting.report(now, None);
            }
            return;
        }

        // An ordinary election should end without any inquiry.
        if now < *self.asks_from.get_or_insert(now + election_timeout.times(TIMEOUTS)) {
            return;
        }

        // The leader has named the first log entry that may add this node. The leader adds this node when a
        // later inquiry shows that this index is stored.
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

        // A member that has called this node with a probe may not be in the setting `peers`, so it is asked,
        // too.
        if let Some((member, address)) = peers.inquiries.prober.take() {
            self.inquirer.suggest(member, &address);
        }
        if self.inquirer.deadline() <= now {
            peers
                .inquiries
                .questions
                .extend(self.inquirer.begin_round(now, Some(own_directory(id, replica, peers))));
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

    /// The answer to a node that asks how it can become a member. Any node can refuse a node with the data of
    /// another cluster, and can confirm to a founder that the cluster was created with its directory.
    /// Everything else is a membership change, which only the leader can make.
    fn decide(&mut self, now: Now, inquiry: &Inquiry, replica: &mut Replica, peers: &mut Peers) -> Answer {
        // Two clusters with the same settings can have the same cluster id. Only the random id in their
        // stores tells them apart.
        let unique_id = replica.store().unique_id().map(|unique| unique.id);
        let is_foreign = |directory: Formatted| {
            directory.cluster != peers.cluster()
                || directory.unique_id.zip(unique_id).is_some_and(|(a, b)| a != b)
        };

        // `restore --if-empty` asks with the placeholder `INQUIRIES` as its cluster, and has to know whether
        // it can join.
        if inquiry.directory.is_some_and(|it| it.cluster == INQUIRIES) && replica.status().leader.is_none() {
            return Answer::NoLeader;
        }

        if inquiry.directory.is_some_and(is_foreign) {
            return refused(OTHER_CLUSTER);
        }

        // A founder must get its answer without a leader, because the first election may need its vote.
        if let Some(answer) = self.answer_founder(inquiry, peers) {
            return answer;
        }

        match replica.status().leader {
            None => Answer::NoLeader,
            // This node must not take part in membership changes at present.
            Some(_) if self.is_suspended => Answer::NoLeader,
            Some(leader) if leader != self.inquirer.settings.id => {
                Answer::AskLeader(leader, peers.address(leader).unwrap_or_default().into())
            }
            Some(_) if !self.is_enabled => refused("it is the leader, and lacks the setting auto-membership"),
            Some(_) => Changes { now, replica, peers, replaced: &mut self.replaced }.admit(inquiry),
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
}

/// What an inquiry says about the directory of this node.
fn own_directory(id: NodeId, replica: &Replica, peers: &Peers) -> Formatted {
    let added_by = peers.identities.own_added_by();
    let named = Roster::of(replica.applied_membership()).identity(id);
    let has_joined = named.is_some_and(|it| Some(it.added_by) == added_by);
    Formatted {
        cluster: peers.cluster(),
        unique_id: replica.store().unique_id().map(|unique| unique.id),
        added_by,
        first_entry: if has_joined { Index(0) } else { peers.identities.stored_first_entry() },
    }
}
