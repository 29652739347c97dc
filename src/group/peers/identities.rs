//! Which processes this node accepts as its peers (R18).
//!
//! A node whose disk was wiped has lost its vote and the entries that it acknowledged. If it could still vote
//! under its old id, it could help to elect a leader that lacks committed entries. So each data directory has
//! a random [`Incarnation`], and a member is accepted with one incarnation only. A node that was removed and
//! added again is a new member with the same id, and may have another data directory. So a member is
//! identified by its id and by the log entry that added it.
//!
//! # The rule
//!
//! **A member has the data directory that the log names** in its [`Roster`]. Every node records these
//! directories in a file, too, because its log can be damaged.
//!
//! If a node has asked to be added, the entry that adds it names its directory. For any other member,
//! the leader names the first directory that is known to contain the log entry that added it. Until
//! then, and before cluster version 8, each node applies that rule by itself. A node says in its [`Hello`]
//! which entry added it, and repeats the hello on open connections when it receives that entry. If the
//! receiver's configuration agrees, the receiver records the incarnation, and rejects all others.
//!
//! * A data directory that was replaced before its id was added again does not contain the new entry. So its
//!   process is never taken for the new member, not even if its messages arrive late.
//! * A new member needs the log to receive the entry that added it. So a learner that lacks the entry is
//!   accepted, but not recorded. It does not vote.
//! * The leader promotes a learner only when the learner has stored the entry that added it. So a voter that
//!   does not know this entry has lost its disk, and is rejected even if nothing was recorded.
//!
//! Nodes receive a configuration at different times, so a rejection is never final: the rejected node
//! connects again, and is accepted as soon as both sides have the same configuration. All connections are
//! checked again when the configuration changes.
//!
//! # A founder that has lost its disk
//!
//! Founders that are bootstrapped again accept each other, and can elect a leader before they meet a node
//! with the data. When one of them learns of its loss, it records its own id, so that a restart does not
//! forget it. From then on it no longer claims to be a member, and rejects the nodes that take it for one.
//! That ends when a log entry adds it again.
//!
//! # Earlier members with the same id
//!
//! A node that joins learns which is the first log entry that may add it, and records that under its own id.
//! It ignores earlier ones, and does not vote until a later one has added it. With `auto-membership`, it asks
//! the leader for that entry. Otherwise the members that connect to it say so.
//!
//! # Known limitations
//!
//! These do not apply to nodes with `auto-membership`.
//!
//! * Releases before cluster version 8 do not name that entry. While a new node receives the log from such a
//!   leader, it may take the entry of an earlier member for its own, unless that member was the only voter.
//! * If a founder is wiped and bootstrapped again before the log names it, and before this node has ever been
//!   connected to it, this node does not notice, since there is nothing to compare with.
//!
//! This module uses no sockets and files. `Peers` calls it for each connection, and the server or the
//! simulator stores the recorded identities ([`NodeFiles`](quorate_storage::node_files::NodeFiles)).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use quorate_base::identity::Incarnation;
use quorate_raft::{Index, Membership, NodeId};
use quorate_storage::node_files::MemberIdentity;
use quorate_store::{NodeVersions, UnsupportedVersion};
use serde::{Deserialize, Serialize};

use crate::members::roster::Roster;

/// What a founder records under its own id when it learns that it has lost its disk.
const LOST: MemberIdentity = MemberIdentity { added_by: Index(0), incarnation: Incarnation(0) };

/// The first message on every connection between nodes: who opened it, and what that node knows. Sent again
/// when `added_by` changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// The node that opened the connection.
    pub from: NodeId,
    /// The node that the sender wants to reach.
    pub to: NodeId,
    /// The sender's data directory.
    pub incarnation: Incarnation,
    /// The entry that added the sender to the cluster, by the sender's own configuration: 0 for founders,
    /// `None` while it has not received that entry.
    pub added_by: Option<Index>,
    /// The identity that the sender has recorded for the receiver, if there is one.
    pub known: Option<MemberIdentity>,
    /// The sender's process. Two processes with one incarnation run on copies of one data directory.
    pub process: Process,
    /// The address of the sender. The receiver needs it to reply, and may not know it yet.
    #[serde(deserialize_with = "quorate_base::bounded::text")]
    pub address: Box<str>,
    /// The versions of the sender and of its cluster.
    pub versions: NodeVersions,
}

impl Hello {
    /// Whether this is a later hello of the same process.
    pub(super) fn repeats(&self, earlier: &Hello) -> bool {
        let sender = |hello: &Hello| (hello.from, hello.to, hello.incarnation, hello.process);
        sender(self) == sender(earlier)
    }
}

/// Distinguishes a process of a node from earlier ones, and from one on another machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Process {
    /// A random number, drawn when the process starts.
    pub number: u64,
    /// The process id, for error messages.
    pub pid: u32,
}

/// Why a connection is not accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// The caller wanted to reach another node.
    OtherNode {
        /// The node to which the caller wanted to connect.
        wanted: NodeId,
        /// This node.
        found: NodeId,
    },
    /// Another data directory was recorded for the member with this id.
    DiskReplaced(NodeId),
    /// The caller has recorded another data directory for this node, and this node has not received the log
    /// entry yet that added it. So it is unknown which of the two directories belongs to the member.
    NotAddedYet {
        /// The caller.
        by: NodeId,
        /// This node.
        node: NodeId,
    },
    /// One of the two nodes does not support the version of the other node's cluster.
    Version(UnsupportedVersion),
}

/// Decides which nodes may connect, by the configuration of the cluster and the incarnations recorded for its
/// members.
#[derive(Clone, Debug)]
pub struct PeerIdentities {
    node: NodeId,
    incarnation: Incarnation,
    /// Whether this node has bootstrapped the cluster, instead of being added to it.
    is_founder: bool,
    /// The entry that added this node, once this node has received it.
    added_by: Option<Index>,
    /// Earlier entries with the id of this node are about other data directories, or an ended membership.
    first_entry: Index,
    /// Whether `first_entry` is on the disk, or will be before anything is sent.
    is_first_entry_stored: bool,
    /// Every node to which the consensus core may have to send messages, with the entry that added it; `None`
    /// if the node is not a member in the latest configuration.
    peers: BTreeMap<NodeId, Option<Index>>,
    /// All members that are no learners.
    voters: BTreeSet<NodeId>,
    /// That of the latest configuration.
    roster: Roster,
    /// For each member whose identity is known, its data directory and the entry that added it.
    recorded: BTreeMap<NodeId, MemberIdentity>,
    /// Whether this node knows that it has lost its disk. This remains if the record cannot be stored.
    has_lost_disk: bool,
    /// Whether that was recorded since `Peers` has last checked.
    pub(super) is_loss_new: bool,
    /// Whether the log may have lost the entries that added members (R38). Then no identity is removed: a
    /// member that has lost its own entry, too, is only accepted if it is recorded.
    pub keeps_records: bool,
    /// The versions of this node and of its cluster. After a change, all connections are checked again.
    pub versions: NodeVersions,
}

impl PeerIdentities {
    /// Creates the state with which the node `node` decides which other nodes may connect. `incarnation` is
    /// the random id of its data directory, and `is_founder` says whether it has bootstrapped the cluster.
    /// `recorded` comes from the disk: for each member, its data directory and the log entry that added it.
    /// The members themselves follow with [`PeerIdentities::configure`].
    pub fn new(
        node: NodeId,
        incarnation: Incarnation,
        is_founder: bool,
        recorded: BTreeMap<NodeId, MemberIdentity>,
    ) -> PeerIdentities {
        let peers = BTreeMap::new();
        let voters = BTreeSet::new();
        let versions = NodeVersions::default();

        PeerIdentities {
            node,
            incarnation,
            is_founder,
            added_by: None,
            // The record under the id of this node is special. Either it names the first log entry that may
            // add this node, or it is `LOST`: this node is a founder that has learned that it lost its disk.
            first_entry: recorded.get(&node).map_or(Index(0), |own| own.added_by),
            is_first_entry_stored: true,
            peers,
            voters,
            roster: Roster::default(),
            has_lost_disk: recorded.get(&node) == Some(&LOST),
            is_loss_new: false,
            keeps_records: false,
            recorded,
            versions,
        }
    }

    /// Adopts a new membership. A member is identified by its id and by the log entry that added it
    /// (`added_by`; 0 for the founders of the cluster), and has one data directory. This function updates the
    /// entry that added this node, the other nodes, and the directories that are recorded for them. `peers`
    /// are the nodes to which Raft may have to send messages.
    ///
    /// Returns the nodes whose records have changed. The records have to be stored, because an entry that
    /// adds a member can be truncated and replaced by another one at the same index. All connections have to
    /// be checked again, with [`PeerIdentities::accept`].
    pub fn configure(&mut self, peers: &[NodeId], membership: &Membership) -> Vec<NodeId> {
        // The log of a restored cluster begins with a single voter. If that voter had the id of this node,
        // this node must not take its place. That can change the record of this node.
        let own_record = self.recorded.get(&self.node).copied();
        self.ignore_lone_predecessor(membership);

        self.find_own_entry(membership);

        let voters = membership.members().iter().filter(|member| !member.role.is_learner());
        self.voters = voters.map(|member| member.id).collect();
        self.peers = peers.iter().map(|id| (*id, membership.get(*id).map(|member| member.since))).collect();

        let mut changed = self.forget_unneeded_records();
        if self.recorded.get(&self.node) != own_record.as_ref() {
            changed.push(self.node);
        }

        // Record the directories that the roster in the log names.
        for id in peers.iter().filter(|id| **id != self.node) {
            if let Some(known) = self.known(*id) {
                let earlier = self.recorded.insert(*id, known);
                if earlier != Some(known) {
                    changed.push(*id);
                }
            }
        }
        changed
    }

    /// Adopts the roster of a membership, and finds out which log entry has added this node (`added_by`).
    pub(super) fn find_own_entry(&mut self, membership: &Membership) {
        let own = membership.get(self.node).map(|member| member.since);
        // A node that was removed and added again first receives old log entries. In them, its id belongs to
        // the founder that it replaces, which was added at index 0.
        let own = own.filter(|added_by| self.is_founder || *added_by > Index(0));
        // Entries before `first_entry` are about earlier members with this id, too.
        let own = own.filter(|added_by| *added_by >= self.first_entry);
        // Keep the value when the node is removed: the removal may be uncommitted, and can be truncated.
        self.added_by = own.or(self.added_by);

        // The roster is the list in the log that names the data directory of each member. If it names another
        // directory for the entry found above, or for a later one, this node is not that member.
        self.roster = Roster::of(membership);
        let other = self.other_directory();
        self.added_by.take_if(|own| other.is_some_and(|other| other.added_by >= *own));

        // A founder that has lost its disk counts again when a later entry adds it.
        if self.added_by > Some(Index(0)) {
            self.has_lost_disk = false;
        }
    }

    /// Removes the records of data directories that are no longer needed, and returns their nodes.
    fn forget_unneeded_records(&mut self) -> Vec<NodeId> {
        // The record of this node stays while it says something: the disk was lost, early entries do not
        // count, or the node has joined and not yet found its id in the log (`began_empty`).
        let keeps_own = self.has_lost_disk || self.first_entry > Index(0) || self.began_empty();
        // The record of another node stays while it is in `peers`, that is, until its removal is committed.
        // While the log is damaged (`keeps_records`), all of them stay.
        let keeps_other = |id: &NodeId| self.keeps_records || self.peers.contains_key(id);
        let is_kept = |id: &NodeId| if *id == self.node { keeps_own } else { keeps_other(id) };

        let unneeded: Vec<NodeId> = self.recorded.keys().copied().filter(|id| !is_kept(id)).collect();
        self.recorded.retain(|id, _| !unneeded.contains(id));
        unneeded
    }

    /// The record under its own id of a node that has joined, and has not found that id in the log yet.
    fn empty_mark(&self) -> MemberIdentity {
        MemberIdentity { added_by: Index(0), incarnation: self.incarnation }
    }

    fn began_empty(&self) -> bool {
        !self.is_founder && self.recorded.get(&self.node) == Some(&self.empty_mark())
    }

    /// A node that joins is a learner first. So if the log begins with its id as the only voter, that is the
    /// first node of a restored cluster. A leader of an earlier release does not say so.
    fn ignore_lone_predecessor(&mut self, membership: &Membership) {
        let node = self.node;
        let mark = self.empty_mark();
        if membership.members().is_empty() && !self.is_founder && !self.keeps_records {
            self.recorded.entry(node).or_insert(mark);
        } else if let Some(member) = membership.get(node).filter(|_| self.began_empty()) {
            self.recorded.remove(&node);
            if membership.has_quorum(|id| id == node) {
                self.set_first_entry(member.since.next());
            }
        }
    }

    /// The roster of the latest configuration.
    pub(crate) fn roster(&self) -> &Roster {
        &self.roster
    }

    /// The member with the id of this node, if the log names another directory for it.
    fn other_directory(&self) -> Option<MemberIdentity> {
        self.roster.identity(self.node).filter(|named| named.incarnation != self.incarnation)
    }

    /// The data directory of a member, if it is known.
    pub(crate) fn known(&self, id: NodeId) -> Option<MemberIdentity> {
        if id == self.node {
            return Some(MemberIdentity { added_by: self.added_by?, incarnation: self.incarnation });
        }
        let recorded = self.recorded.get(&id).copied();
        let added_by = self.added_by(id);
        // A damaged log may end before the member was replaced. Any other record with another entry belongs
        // to an earlier member with the same id.
        let after_log = recorded.filter(|it| self.keeps_records && Some(it.added_by) > added_by);
        after_log.or(self.roster.identity(id)).or(recorded.filter(|it| Some(it.added_by) == added_by))
    }

    /// Whether this node has bootstrapped the cluster, instead of being added to it.
    pub(super) fn is_founder(&self) -> bool {
        self.is_founder
    }

    /// Whether this node is a founder that knows that it has lost its disk.
    pub fn has_lost_disk(&self) -> bool {
        self.has_lost_disk
    }

    /// Whether this node must not vote or lead, whatever its log says. A node that repairs its log (R38) may
    /// have lost the entry that added it. It does not campaign anyway, and its vote only counts at nodes that
    /// have recorded its data directory.
    pub fn must_abstain(&self, is_repairing: bool) -> bool {
        self.has_lost_disk || (self.waits_for_entry() || self.other_directory().is_some()) && !is_repairing
    }

    /// Whether this node knows the first entry that may add it, but none that has.
    pub(super) fn waits_for_entry(&self) -> bool {
        self.first_entry > Index(0) && self.added_by.is_none()
    }

    /// Whether the cluster may have had entries after `index` before it got the data directory of this node.
    pub(crate) fn is_newer_than(&self, index: Index) -> bool {
        let last_before = match self.added_by {
            Some(entry) => Some(entry.0.saturating_sub(1)),
            None => self.first_entry.0.checked_sub(1),
        };
        self.has_lost_disk || last_before.map_or(!self.is_founder, |last| index.0 < last)
    }

    /// Records that no log entry before this one adds this node. [`PeerIdentities::recorded`] must be stored.
    pub(super) fn set_first_entry(&mut self, first_entry: Index) {
        self.first_entry = self.first_entry.max(first_entry);
        self.is_first_entry_stored = true;
        self.added_by.take_if(|added_by| *added_by < first_entry);
        let own = MemberIdentity { added_by: self.first_entry, incarnation: self.incarnation };
        self.recorded.insert(self.node, own);
    }

    /// The first log entry that may add this node, also after a restart.
    pub(crate) fn stored_first_entry(&self) -> Index {
        if self.is_first_entry_stored { self.first_entry } else { Index(0) }
    }

    /// The data directory of this node.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Records the loss of this node's disk if a hello shows it. A data directory that this cluster has
    /// removed or replaced does not count: a forgotten machine must not stop the cluster.
    pub(super) fn learn_from_hello(&mut self, hello: &Hello) {
        let is_replaced =
            self.recorded.get(&hello.from).is_some_and(|it| it.incarnation != hello.incarnation);
        let is_removed = hello.added_by == Some(Index(0)) && self.added_by(hello.from) != hello.added_by;
        let knows_other = hello.known.is_some_and(|known| known.incarnation != self.incarnation);
        if hello.to == self.node && knows_other && !is_replaced && !is_removed {
            self.record_loss();
        }
    }

    /// Records the loss of this node's disk after the node `by` has named it in a rejection. Rejections have
    /// no MAC, so only that of a founder counts which this node has never accepted.
    pub(super) fn learn_from_rejection(&mut self, by: NodeId) {
        if self.added_by(by) == Some(Index(0)) && !self.recorded.contains_key(&by) {
            self.record_loss();
        }
    }

    fn record_loss(&mut self) {
        if self.added_by == Some(Index(0)) {
            self.has_lost_disk = true;
            self.is_loss_new |= self.recorded.insert(self.node, LOST).is_none();
        }
    }

    /// Whether the consensus core may send messages to the node `id`.
    pub fn is_peer(&self, id: NodeId) -> bool {
        self.peers.contains_key(&id)
    }

    /// The entry that added this node; `None` if the node has not received it yet.
    pub fn own_added_by(&self) -> Option<Index> {
        self.added_by
    }

    /// The entry that added a member, by the present configuration.
    pub fn added_by(&self, id: NodeId) -> Option<Index> {
        self.peers.get(&id).copied().flatten()
    }

    /// The identities that the node must store, and load at the next start.
    pub fn recorded(&self) -> &BTreeMap<NodeId, MemberIdentity> {
        &self.recorded
    }

    /// The first message on a connection to another node.
    pub fn hello(&self, to: NodeId, process: Process, address: &str) -> Hello {
        Hello {
            from: self.node,
            to,
            incarnation: self.incarnation,
            added_by: self.added_by.filter(|_| !self.has_lost_disk),
            known: self.known(to),
            process,
            address: address.into(),
            versions: self.versions,
        }
    }

    /// Whether the sender of a hello may be accepted after it has answered a challenge. The versions must
    /// fit, and neither node may have another data directory than the other node has recorded for it: such a
    /// node has lost its votes and the entries that it acknowledged.
    ///
    /// `incarnation` identifies a data directory. `added_by` is the log entry that added a node: 0 for a
    /// founder of the cluster, and `None` if that entry is unknown. `hello.known` is the sender's record of
    /// this node.
    ///
    /// # Errors
    ///
    /// Why the sender is rejected. It may be accepted later, when both nodes have the same configuration.
    pub fn check(&self, hello: &Hello) -> Result<(), Rejection> {
        if hello.to != self.node {
            return Err(Rejection::OtherNode { wanted: hello.to, found: self.node });
        }

        // Each node must support the version that is active in the cluster of the other one.
        let own_versions = self.versions;
        let other_versions = hello.versions;
        other_versions.supported.check(&format!("node {}", hello.from.0), own_versions.active)?;
        own_versions.supported.check(&format!("node {}", self.node.0), other_versions.active)?;

        // Is this node the member that the sender takes it for? Not if it is a founder that has lost its
        // disk.
        if self.has_lost_disk && hello.known.is_some_and(|known| known.added_by == Index(0)) {
            return Err(Rejection::DiskReplaced(self.node));
        }
        // The sender has recorded another data directory for the id of this node. That is harmless if a later
        // entry has added this node, or will add it (`first_entry` is the earliest that can): then the record
        // is about an earlier member with the same id.
        if let Some(known) = hello.known.filter(|known| known.incarnation != self.incarnation)
            && self.added_by.unwrap_or(self.first_entry) <= known.added_by
        {
            return Err(match self.added_by {
                Some(_) => Rejection::DiskReplaced(self.node),
                None => Rejection::NotAddedYet { by: hello.from, node: self.node },
            });
        }

        // Is the sender the member that this node takes it for?
        let added_by = self.added_by(hello.from);
        let is_valid = match self.known(hello.from) {
            // The log of this node is damaged (`keeps_records`). Both nodes may have lost the entry that
            // replaced this member, and need each other's files. That is safe, because a node with a damaged
            // log counts no votes or acknowledgements.
            Some(known) if self.keeps_records && hello.added_by.is_none() && known.added_by > Index(0) => {
                true
            }
            Some(known) => known.incarnation == hello.incarnation,
            // Nothing is recorded. Only a learner can lack the entry that added it; a voter has lost its
            // disk.
            None => hello.added_by >= added_by || !self.voters.contains(&hello.from),
        };
        // The sender is also accepted if it was added again by an entry that this node does not have yet.
        if is_valid || self.is_ahead(hello) { Ok(()) } else { Err(Rejection::DiskReplaced(hello.from)) }
    }

    /// Whether the sender of a hello has recorded the data directory of this node. Then both nodes have
    /// belonged to the same cluster, and not to two clusters that were created with the same settings.
    pub(super) fn is_known_to(&self, hello: &Hello) -> bool {
        hello.known.is_some_and(|known| known.incarnation == self.incarnation)
    }

    /// Accepts the sender of a hello after it has answered the challenge. If the sender has the log entry
    /// that added it to the cluster, its incarnation is recorded. Then [`PeerIdentities::recorded`] must be
    /// stored before any other message of the connection is processed.
    ///
    /// # Errors
    ///
    /// See [`PeerIdentities::check`].
    pub fn accept(&mut self, hello: &Hello) -> Result<(), Rejection> {
        self.check(hello)?;
        if let Some(added_by) = hello.added_by.filter(|_| hello.added_by == self.added_by(hello.from)) {
            let identity = MemberIdentity { added_by, incarnation: hello.incarnation };
            self.recorded.insert(hello.from, identity);
        }
        Ok(())
    }

    /// Removes the identity that the last [`PeerIdentities::accept`] has recorded, because it could not be
    /// stored.
    pub fn forget(&mut self, id: NodeId) {
        if id == self.node && self.first_entry > Index(0) {
            self.is_first_entry_stored = false;
        } else {
            self.recorded.remove(&id);
        }
    }

    /// Whether the sender was added again by an entry that this node does not have yet. The sender may even
    /// be the leader from which this node will receive that entry.
    fn is_ahead(&self, hello: &Hello) -> bool {
        hello.added_by > self.added_by(hello.from)
    }
}

impl From<UnsupportedVersion> for Rejection {
    fn from(error: UnsupportedVersion) -> Rejection {
        Rejection::Version(error)
    }
}

impl Rejection {
    /// Whether `reason` says that the data of the node `id` is missing. Nodes send the reason only as text,
    /// and in other releases the text may end differently.
    pub(super) fn is_about_lost_data(reason: &str, id: NodeId) -> bool {
        reason.starts_with(&lost_data_reason(id))
    }
}

/// The beginning of the reason for [`Rejection::DiskReplaced`]. Earlier releases look for these words.
fn lost_data_reason(id: NodeId) -> String {
    format!("node {} has come back with an empty disk", id.0)
}

impl fmt::Display for Rejection {
    /// The reason that is logged, and sent to the rejected node.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rejection::OtherNode { wanted, found } => {
                write!(formatter, "the address of node {} leads to node {}", wanted.0, found.0)
            }
            Rejection::DiskReplaced(id) => write!(
                formatter,
                "{}, or with another data directory. It lacks entries that it had acknowledged, so node {} \
                 is not accepted. If it was just removed and added again, wait until all nodes have received \
                 that change. Before you remove or empty any node, see 'Which nodes have the data?' in \
                 docs/repair/which-data.md",
                lost_data_reason(*id),
                id.0
            ),
            Rejection::NotAddedYet { by, node } => write!(
                formatter,
                "node {by} remembers another data directory of node {node}. If node {node} was removed and \
                 added again, wait until both nodes have received that change from the leader. If not, node \
                 {node} has lost its data. Before you remove or empty any node, see 'Which nodes have the \
                 data?' in docs/repair/which-data.md",
                by = by.0,
                node = node.0
            ),
            Rejection::Version(error) => error.fmt(formatter),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::Change;
    use quorate_store::{ClusterVersion, SupportedVersions};

    use super::*;

    const OLD_DISK: Incarnation = Incarnation(30);
    const NEW_DISK: Incarnation = Incarnation(31);
    const ADDED_AGAIN: Index = Index(9);

    /// A founder that has no configuration yet.
    fn node(id: u16) -> PeerIdentities {
        PeerIdentities::new(NodeId(id), Incarnation(u64::from(id) * 10), true, BTreeMap::new())
    }

    fn founders() -> Membership {
        Membership::of_voters(&[NodeId(1), NodeId(2), NodeId(3)])
    }

    /// The configuration in which node 3 is another member than before.
    fn with_node_3_again() -> Membership {
        let without = Membership::of_voters(&[NodeId(1), NodeId(2)]);
        without.with_change(&Change::Add { id: NodeId(3), note: "".into() }, ADDED_AGAIN)
    }

    /// Applies a configuration in which the members are also the peers: no removal is uncommitted.
    fn configure(node: &mut PeerIdentities, membership: &Membership) {
        let others: Vec<NodeId> = membership.members().iter().map(|member| member.id).collect();
        node.configure(&others, membership);
    }

    fn configured(id: u16, membership: &Membership) -> PeerIdentities {
        let mut node = node(id);
        configure(&mut node, membership);
        node
    }

    fn process(number: u64) -> Process {
        Process { number, pid: 1 }
    }

    /// The hello of node 3 to another node, when node 3 has this data directory.
    fn hello_of_3(disk: Incarnation, membership: Option<&Membership>, to: u16) -> Hello {
        let mut three = PeerIdentities::new(NodeId(3), disk, true, BTreeMap::new());
        if let Some(membership) = membership {
            configure(&mut three, membership);
        }
        three.hello(NodeId(to), process(1), "unix:p3")
    }

    #[test]
    fn the_first_incarnation_of_a_member_is_recorded_and_others_are_rejected() {
        let mut one = configured(1, &founders());
        assert_eq!(one.accept(&hello_of_3(OLD_DISK, Some(&founders()), 1)), Ok(()));
        let wiped = hello_of_3(NEW_DISK, Some(&founders()), 1);
        assert_eq!(one.accept(&wiped), Err(Rejection::DiskReplaced(NodeId(3))));
        let mut restarted = PeerIdentities::new(NodeId(1), Incarnation(10), true, one.recorded().clone());
        configure(&mut restarted, &founders());
        assert_eq!(restarted.check(&wiped), Err(Rejection::DiskReplaced(NodeId(3))));
        assert_eq!(restarted.check(&hello_of_3(OLD_DISK, Some(&founders()), 1)), Ok(()));
        // The wiped node rejects the others, too: their hellos say that its disk was replaced.
        let mut three = PeerIdentities::new(NodeId(3), NEW_DISK, true, BTreeMap::new());
        configure(&mut three, &founders());
        let hello = restarted.hello(NodeId(3), process(2), "unix:p1");
        assert_eq!(three.check(&hello), Err(Rejection::DiskReplaced(NodeId(3))));
    }

    #[test]
    fn a_removed_or_replaced_founder_cannot_make_a_node_give_up() {
        let known = Some(MemberIdentity { added_by: Index(0), incarnation: Incarnation(99) });
        let hello = Hello { known, ..hello_of_3(OLD_DISK, Some(&founders()), 1) };
        let mut complete = configured(1, &founders());
        complete.accept(&hello_of_3(NEW_DISK, Some(&founders()), 1)).unwrap();
        for (mut one, gives_up) in [
            (configured(1, &founders()), true),
            (configured(1, &Membership::of_voters(&[NodeId(1), NodeId(2)])), false),
            (configured(1, &with_node_3_again()), false),
            (complete, false),
        ] {
            let mut rejected = one.clone();
            rejected.learn_from_rejection(NodeId(3));
            one.learn_from_hello(&hello);
            assert_eq!([one.has_lost_disk(), rejected.has_lost_disk()], [gives_up; 2], "{one:?}");
        }
    }

    /// The fault that made two nodes reject each other forever: a message of the old node 3 was processed
    /// after this node had learned that node 3 had been added again.
    #[test]
    fn a_data_directory_without_the_entry_that_added_a_member_does_not_identify_it() {
        let mut two = configured(2, &founders());
        let old = hello_of_3(OLD_DISK, Some(&founders()), 2);
        assert_eq!(two.accept(&old), Ok(()));
        configure(&mut two, &with_node_3_again());
        assert_eq!(two.accept(&old), Ok(()), "it may return with its data");
        assert_eq!(two.hello(NodeId(3), process(2), "unix:p2").known, None, "it is not the new member yet");
        assert_eq!(two.accept(&hello_of_3(NEW_DISK, None, 2)), Ok(()));
        assert_eq!(two.accept(&hello_of_3(NEW_DISK, Some(&with_node_3_again()), 2)), Ok(()));
        assert_eq!(two.recorded()[&NodeId(3)].incarnation, NEW_DISK);
        assert_eq!(two.check(&old), Err(Rejection::DiskReplaced(NodeId(3))));
    }

    #[test]
    fn a_node_with_an_old_configuration_and_one_that_was_added_again_accept_each_other() {
        let mut two = configured(2, &founders());
        two.accept(&hello_of_3(OLD_DISK, Some(&founders()), 2)).unwrap();
        // Before the new node 3 has received the log, neither node can know that it is a member.
        let early = hello_of_3(NEW_DISK, None, 2);
        assert_eq!(two.check(&early), Err(Rejection::DiskReplaced(NodeId(3))));
        let hello_of_2 = two.hello(NodeId(3), process(2), "unix:p2");
        let mut three = PeerIdentities::new(NodeId(3), NEW_DISK, false, BTreeMap::new());
        let too_early = Rejection::NotAddedYet { by: NodeId(2), node: NodeId(3) };
        assert_eq!(three.check(&hello_of_2), Err(too_early.clone()));
        configure(&mut three, &founders());
        assert_eq!(three.check(&hello_of_2), Err(too_early), "the old node 3 is still in its log");
        // Node 3 may be the leader now, so node 2 must accept its connection to receive that entry.
        configure(&mut three, &with_node_3_again());
        assert_eq!(three.accept(&hello_of_2), Ok(()));
        let hello = three.hello(NodeId(2), process(3), "unix:p3");
        assert_eq!(two.accept(&hello), Ok(()));
        assert_eq!(two.recorded()[&NodeId(3)].incarnation, OLD_DISK, "nothing is recorded ahead of time");
        configure(&mut two, &with_node_3_again());
        assert_eq!(two.accept(&hello), Ok(()));
        assert_eq!(two.recorded()[&NodeId(3)].incarnation, NEW_DISK);
    }

    #[test]
    fn a_removed_member_stays_connected_and_may_return_with_its_data() {
        let mut one = configured(1, &founders());
        let hello = hello_of_3(OLD_DISK, Some(&founders()), 1);
        one.accept(&hello).unwrap();
        let without = Membership::of_voters(&[NodeId(1), NodeId(2)]);
        // The removal is not committed yet, so it can still be undone.
        assert_eq!(one.configure(&[NodeId(2), NodeId(3)], &without), []);
        assert_eq!(one.accept(&hello), Ok(()));
        assert!(one.recorded().contains_key(&NodeId(3)));
        assert_eq!(one.configure(&[NodeId(2)], &without), [NodeId(3)]);
        assert!(!one.recorded().contains_key(&NodeId(3)));
        configure(&mut one, &with_node_3_again());
        assert_eq!(one.accept(&hello), Ok(()));
        assert_eq!(one.accept(&hello_of_3(OLD_DISK, Some(&with_node_3_again()), 1)), Ok(()));
        assert_eq!(one.recorded()[&NodeId(3)].incarnation, OLD_DISK);
    }

    #[test]
    fn a_learner_is_a_voter_only_with_a_hello_that_names_the_entry_that_added_it() {
        let mut one = configured(1, &founders());
        configure(&mut one, &with_node_3_again());
        let early = hello_of_3(NEW_DISK, None, 1);
        let late = hello_of_3(NEW_DISK, Some(&with_node_3_again()), 1);
        assert!(late.repeats(&early));
        assert_eq!(one.accept(&early), Ok(()), "a learner has yet to receive the log");
        let promote = Change::PromoteAndRemove { promote: vec![NodeId(3)], remove: Vec::new() };
        configure(&mut one, &with_node_3_again().with_change(&promote, Index(12)));
        assert_eq!(one.check(&early), Err(Rejection::DiskReplaced(NodeId(3))));
        assert_eq!(one.accept(&late), Ok(()));
    }

    #[test]
    fn a_voter_that_does_not_know_that_it_is_a_member_has_lost_its_disk() {
        let mut one = configured(1, &founders());
        let wiped = hello_of_3(NEW_DISK, None, 1);
        assert_eq!(
            one.accept(&wiped),
            Err(Rejection::DiskReplaced(NodeId(3))),
            "though nothing was recorded"
        );
    }

    /// That configuration, in which the log names this directory of node 3.
    fn naming(membership: Membership, incarnation: Incarnation) -> Membership {
        let mut roster = Roster::of(&membership);
        let added_by = membership.get(NodeId(3)).unwrap().since;
        roster.name_directories(
            |id| (id == NodeId(3)).then_some(MemberIdentity { added_by, incarnation }),
            |_| None,
        );
        membership.with_note(&roster.to_note())
    }

    #[test]
    fn only_the_directory_that_the_log_names_is_a_member() {
        let membership = naming(founders(), OLD_DISK);
        for (disk, is_member) in [(OLD_DISK, true), (NEW_DISK, false)] {
            let hello = hello_of_3(disk, Some(&founders()), 1);
            assert_eq!(configured(1, &membership).check(&hello).is_ok(), is_member, "they have never met");
            let mut three = PeerIdentities::new(NodeId(3), disk, true, BTreeMap::new());
            configure(&mut three, &membership);
            assert_eq!(three.must_abstain(false), !is_member);
        }
    }

    #[test]
    fn a_log_that_has_lost_a_replacement_does_not_bring_back_the_old_directory() {
        let recorded = configured(1, &naming(with_node_3_again(), NEW_DISK)).recorded().clone();
        let mut damaged = PeerIdentities::new(NodeId(1), Incarnation(10), true, recorded);
        damaged.keeps_records = true;
        configure(&mut damaged, &naming(founders(), OLD_DISK));
        assert_eq!(damaged.check(&hello_of_3(NEW_DISK, None, 1)), Ok(()));
        assert!(damaged.check(&hello_of_3(OLD_DISK, Some(&founders()), 1)).is_err());
    }

    #[test]
    fn a_node_that_began_empty_is_not_the_first_node_of_a_restored_cluster() {
        let start = |recorded| PeerIdentities::new(NodeId(3), NEW_DISK, false, recorded);
        let mut empty = start(BTreeMap::new());
        assert_eq!(empty.configure(&[], &Membership::default()), [NodeId(3)], "the mark must be stored");
        let mut restored = start(BTreeMap::new());
        let mut joined = start(empty.recorded().clone());
        for (node, abstains) in [(&mut restored, false), (&mut joined, true)] {
            configure(node, &Membership::of_single_voter(NodeId(3), Index(5)));
            assert_eq!(node.must_abstain(false), abstains);
        }
        for node in [&mut joined, &mut empty] {
            configure(node, &with_node_3_again());
            configure(node, &Membership::of_single_voter(NodeId(3), ADDED_AGAIN));
            assert!(!node.must_abstain(false), "it has become the only voter");
        }
    }

    #[test]
    fn nodes_without_a_common_version_reject_each_other() {
        let versions = |oldest, latest, active: Option<u16>| NodeVersions {
            supported: SupportedVersions { oldest: ClusterVersion(oldest), latest: ClusterVersion(latest) },
            active: active.map(ClusterVersion),
        };
        let check = |one: NodeVersions, three: NodeVersions| {
            let mut receiver = configured(1, &founders());
            receiver.versions = one;
            let hello = Hello { versions: three, ..hello_of_3(OLD_DISK, Some(&founders()), 1) };
            receiver.check(&hello).map_err(|rejection| rejection.to_string())
        };
        let old = versions(3, 3, Some(3));
        let upgraded = versions(3, 4, Some(3));
        let new = versions(4, 5, None);
        assert_eq!(check(old, upgraded), Ok(()));
        assert_eq!(check(upgraded, old), Ok(()));
        let active = versions(3, 4, Some(4));
        let too_old = |node: u16| {
            Err(format!(
                "the cluster has version 4, but node {node} supports only version 3; it needs a later \
                 release of quorate, such as the one that it used before"
            ))
        };
        assert_eq!(check(active, old), too_old(3));
        assert_eq!(check(old, active), too_old(1));
        assert_eq!(check(active, new), Ok(()), "a new node has no version yet");
        assert!(check(upgraded, new).unwrap_err().ends_with("to the release in between"));
    }

    #[test]
    fn nodes_that_have_both_lost_a_replacement_accept_each_other_during_the_repair() {
        let mut one = configured(1, &with_node_3_again());
        one.accept(&hello_of_3(OLD_DISK, Some(&with_node_3_again()), 1)).unwrap();
        let mut three = PeerIdentities::new(NodeId(3), NEW_DISK, false, BTreeMap::new());
        three.set_first_entry(ADDED_AGAIN.next());
        assert_eq!(three.check(&one.hello(NodeId(3), process(2), "unix:p1")), Ok(()));
        let hello = three.hello(NodeId(1), process(1), "unix:p3");
        one.keeps_records = true;
        assert_eq!(one.accept(&hello), Ok(()));
        one.keeps_records = false;
        assert_eq!(one.check(&hello), Err(Rejection::DiskReplaced(NodeId(3))));
    }

    #[test]
    fn a_hello_for_another_node_is_rejected() {
        let one = configured(1, &founders());
        let hello = hello_of_3(OLD_DISK, Some(&founders()), 2);
        let rejection = one.check(&hello).unwrap_err();
        assert_eq!(rejection, Rejection::OtherNode { wanted: NodeId(2), found: NodeId(1) });
        assert_eq!(rejection.to_string(), "the address of node 2 leads to node 1");
    }
}
