//! What a leader appends to the log so that the members and the [`Roster`] agree.

use quorate_base::time::{Now, WallClock};
use quorate_raft::{Change, ChangeOutcome, ChangeRejection, Index, Member, MemberRole, NodeId, VOTERS_MAX};
use quorate_replica::{AdminRequest, Event, Replica, Reply, ReplyTo, Response};
use quorate_storage::node_files::MemberIdentity;
use quorate_store::Rule;

use super::message::{Answer, Formatted, Inquiry};
use crate::Notice;
use crate::members::roster::{Demand, Roster};
use crate::peers::Peers;
use crate::peers::clock_check::WallClocks;

const REMOVED: &str =
    "it was removed. To make it a member again, run 'quorate member add', or empty its data directory";

const UNKNOWN: &str = "its log does not name this member. It runs on an older copy of its directory, or \
    this node was removed before an upgrade; see 'Which nodes have the data?' in docs/repair/which-data.md";

/// The parts of a node that leads, in one turn.
pub(super) struct Changes<'a> {
    pub(super) now: Now,
    pub(super) replica: &'a mut Replica,
    pub(super) peers: &'a mut Peers,
    /// The member that this node has last removed to add it again. It stands in for the roster before cluster
    /// version 8.
    pub(super) replaced: &'a mut Option<NodeId>,
}

impl Changes<'_> {
    fn has_roster(&self) -> bool {
        self.replica.store().version().has(Rule::Rosters)
    }

    /// The present time, also if the clock of this machine is wrong.
    fn wall(&self) -> WallClock {
        WallClocks { own: self.now.wall, agreed: self.replica.agreed_wall(self.now) }.time()
    }

    /// Names the known directories and addresses in the log, and records what the settings of a majority say.
    /// `own_list` is the setting `peers` of this node if it has `auto-membership`.
    pub(super) fn update_roster(&mut self, own: NodeId, own_list: Option<&[NodeId]>) {
        let membership = self.replica.membership();
        let mut roster = Roster::of(membership);
        let seen_at = |id| self.peers.is_connected(id).then(|| self.wall());
        roster.name_directories(|id| self.peers.identities.known(id), seen_at);
        roster.name_addresses(membership, |id| self.peers.announced_address(id), |id| self.peers.address(id));
        roster.follow_lists(membership, |id| if id == own { own_list } else { self.peers.list_of(id) });
        let was_always_alone = membership.members().len() == 1 && membership.note().is_empty();
        if !self.has_roster() || was_always_alone || roster.to_note() == membership.note() {
            self.peers.has_roster_news = false;
        } else {
            self.begin(&removing(None), &roster, None);
        }
    }

    /// Removes a member that is down, and was taken out of the setting `peers`.
    pub(super) fn remove_unlisted(&mut self) {
        let is_due = |member: &&Member| {
            self.peers.identities.roster().is_unlisted(member)
                && self.replica.has_stopped_replying(self.now.monotonic, member.id)
        };
        if let Some(node) = self.replica.membership().members().iter().find(is_due).map(|member| member.id) {
            let roster = Roster::of(self.replica.membership());
            self.begin(&removing(Some(node)), &roster, Some(Notice::RemovingUnlisted { node }));
        }
    }

    /// Takes the next step for a node that asks to become a member.
    pub(super) fn admit(&mut self, inquiry: &Inquiry) -> Answer {
        // A leader on an older copy must not take a member away from its cluster (R41).
        if let Some(Formatted { added_by: Some(since @ Index(1..)), first_entry: Index(0), .. }) =
            inquiry.directory
            && self.has_roster()
            && Roster::of(self.replica.membership()).has_never_had_member(inquiry.from, since)
        {
            return refused(UNKNOWN);
        }
        match self.replica.membership().get(inquiry.from).cloned() {
            Some(member) => self.replace(inquiry, &member),
            None => self.add(inquiry),
        }
    }

    /// On the leader: answers a node that is no member and asks to become one. The node repeats its inquiry,
    /// and each one takes it a step further:
    ///
    /// 1. The leader reserves a seat: it notes in the log (in the roster) that the node is wanted.
    /// 2. The node gets [`Answer::Join`], which names the first log entry that may add it.
    /// 3. The inquiry shows that the node has stored that index, and the leader proposes to add it.
    ///
    /// The code looks for the latest step first.
    fn add(&mut self, inquiry: &Inquiry) -> Answer {
        let node = inquiry.from;
        let mut roster = Roster::of(self.replica.membership());
        // Only a committed membership proves that the node is no member. `removed_at` is its index.
        let Some(removed_at) = self.replica.removed_at(node) else { return Answer::InProgress };

        // A node that has data but no seat was removed, and its seat is forgotten. Old cluster versions have
        // no roster; there, `replaced` names the node that this leader has removed to add it again.
        let is_stranger =
            roster.demand(node) == Demand::Unknown && *self.replaced != Some(node) && has_data(inquiry);
        if is_stranger && self.has_roster() {
            return refused(REMOVED);
        }

        // The third step. The node now ignores all entries up to `removed_at`, which may have added an
        // earlier data directory with the same id.
        if inquiry.directory.is_some_and(|directory| directory.first_entry > removed_at) {
            return self.propose_addition(inquiry, roster);
        }

        let join = Answer::Join(self.peers.cluster(), removed_at.next());
        let voters = self.replica.membership().members().iter().filter(|it| it.role != MemberRole::Learner);
        // The second step if the node has a seat, and otherwise the first. A node that was removed on purpose
        // returns only with an empty directory.
        match (roster.demand(node), inquiry.directory) {
            (Demand::Wanted, _) => join,
            (Demand::Removed, Some(_)) => refused(REMOVED),
            _ if is_stranger => refused(REMOVED),
            _ if voters.count() >= VOTERS_MAX => too_many_members(),
            _ if !self.has_roster() => join,
            _ => {
                roster.reserve(node);
                // A membership change that removes nobody only writes the roster to the log.
                self.begin(&removing(None), &roster, None)
            }
        }
    }

    /// The last step of [`Changes::add`]: proposes the log entry that adds the asking node.
    fn propose_addition(&mut self, inquiry: &Inquiry, mut roster: Roster) -> Answer {
        let node = inquiry.from;
        let change = Change::AddVoter { id: node, note: (&*inquiry.address).into(), replaces: None };
        self.replaced.take_if(|replaced| *replaced == node);
        // The node calls no member before it has the log, and the settings may have an earlier address.
        self.peers.record_announced_address(node, &inquiry.address);

        // The new entry names the directory (`incarnation`). Another directory with this id may have asked
        // earlier, and could otherwise take the entry for its own.
        let added_by = self.replica.status().last.index.next();
        let identity = MemberIdentity { added_by, incarnation: inquiry.incarnation };
        roster.name_new_member(node, identity, self.wall());
        self.begin(&change, &roster, Some(Notice::Adding { node }))
    }

    /// On the leader: answers a node that asks to become a member, although `member` already has its id. If
    /// the node has another data directory, for example after the loss of its disk, and the member is down,
    /// the leader removes the member. The node is then added at one of its next inquiries. In the texts of
    /// the refusals, "it" is the asking node.
    fn replace(&mut self, inquiry: &Inquiry, member: &Member) -> Answer {
        let node = member.id;
        // The recorded directory (`incarnation`) only counts if it belongs to the log entry that added this
        // member (`since`), and not to an earlier member with the same id.
        let known = self.peers.identities.known(node).filter(|known| known.added_by == member.since);
        // Whether the inquiry comes from the member itself, and not from another directory with its id.
        let is_member = match (known, inquiry.directory) {
            (Some(known), _) => known.incarnation == inquiry.incarnation,
            // Only a learner can lack the entry that has added it.
            (None, Some(directory)) => member.role.is_learner() || directory.added_by >= Some(member.since),
            (None, None) => false,
        };

        if is_member {
            Answer::InProgress
        } else if member.role == MemberRole::Learner {
            refused("a learner has its id; remove the learner, or start this node with the setting join")
        } else if has_data(inquiry) && !member.note.is_empty() && *member.note != *inquiry.address {
            // The `note` of a member is its address. The text does not advise emptying the asking node: it
            // would then pass this check, and take the id back as soon as its replacement is down.
            refused("it was replaced by a node at another address. Stop it, and keep it off")
        } else if !self.replica.has_stopped_replying(self.now.monotonic, node) {
            refused("a member with its id is running, and has another data directory")
        } else {
            let mut roster = Roster::of(self.replica.membership());
            // The seat records in the log that the node is wanted, so a later leader adds it, too.
            roster.reserve(node);
            *self.replaced = Some(node);
            self.begin(&removing(Some(node)), &roster, Some(Notice::Replacing { node }))
        }
    }

    /// Begins a membership change with this roster if that is possible now, and logs `notice` then.
    fn begin(&mut self, change: &Change, roster: &Roster, notice: Option<Notice>) -> Answer {
        let note = self.has_roster().then(|| roster.to_note());
        match self.replica.try_change_with_note(self.now, change, note.as_deref(), None) {
            ChangeOutcome::Started(_) => self.peers.notices.extend(notice),
            ChangeOutcome::Rejected(ChangeRejection::TooManyMembers) => return too_many_members(),
            ChangeOutcome::Rejected(ChangeRejection::NoQuorum) => {
                return refused("too few voters are running and up to date");
            }
            ChangeOutcome::Rejected(_) | ChangeOutcome::NotLeader => {}
        }
        Answer::InProgress
    }
}

/// Passes the request of an administrator to the replica, which replies later. Returns a reply only if the
/// request has failed at once.
///
/// One case is handled here: the removal of a missing node. Such a node is no member, but has a seat: the
/// roster in the log says that the node should be added again.
pub(crate) fn administrate(
    now: Now,
    reply_to: ReplyTo,
    request: AdminRequest,
    replica: &mut Replica,
) -> Option<Reply> {
    if let AdminRequest::Change(Change::PromoteAndRemove { promote, remove }) = &request {
        // Raft cannot remove a node that is no member. So each missing node is taken out of the change, and
        // its seat is given up in the same log entry. `give_up` returns whether the node was missing.
        let mut roster = Roster::of(replica.membership());
        let mut members = remove.clone();
        members.retain(|id| !roster.give_up(*id));
        if members.len() < remove.len() {
            let change = Change::PromoteAndRemove { promote: promote.clone(), remove: members };
            let response = match replica.try_change_with_note(
                now,
                &change,
                Some(&roster.to_note()),
                Some(reply_to.clone()),
            ) {
                ChangeOutcome::Started(_) => return None,
                ChangeOutcome::NotLeader => Response::Overwritten,
                ChangeOutcome::Rejected(rejection) => Response::Rejected(rejection),
            };
            return Some(Reply { reply_to, response });
        }
    }

    replica.on(now, Event::Admin(reply_to, request));
    None
}

/// Whether the asking node has received a part of the log.
fn has_data(inquiry: &Inquiry) -> bool {
    inquiry.directory.is_some_and(|directory| directory.added_by.is_some() || directory.unique_id.is_some())
}

fn removing(node: Option<NodeId>) -> Change {
    Change::PromoteAndRemove { promote: Vec::new(), remove: Vec::from_iter(node) }
}

fn too_many_members() -> Answer {
    refused(&format!("a cluster cannot have more members, or more than {VOTERS_MAX} voters"))
}

pub(super) fn refused(reason: &str) -> Answer {
    Answer::Refused(reason.into())
}
