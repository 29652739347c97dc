//! The checks of a cluster with damaged files, after the faults (R38).
//!
//! The simulator reads the files itself. If their good copies are enough, the nodes must elect a leader
//! (L13), and then repair all files (L14). Otherwise only the other invariants apply.

use quorate_base::time::Span;
use quorate_group::recovery::load_snapshot;
use quorate_node::Node;
use quorate_raft::{NodeId, Position, SnapshotId};
use quorate_replica::Replica;
use quorate_storage::snapshot::Snapshots;
use quorate_store::Rule;

use crate::checks::log_image::LogImage;
use crate::environment::events::Event;
use crate::environment::machine::Process;
use crate::environment::world::World;
use crate::failures::damage::durable;
use crate::oracle::{Checked, Violation, fail};
use crate::reports::excuse::Excuse;
use crate::runs::settings::ELECTION_TIMEOUT;

/// How often the simulator looks at the nodes while they repair their files, and how many times at most.
const ROUND: Span = ELECTION_TIMEOUT.times(5);
const ROUNDS_MAX: usize = 80;

impl World {
    /// L13, L14: after the faults, waits until these nodes have a leader and intact files. Removes the nodes
    /// that do not start. Returns `false` if the run cannot continue, because too much is lost.
    pub(crate) fn await_repairs(&mut self, nodes: &mut Vec<usize>) -> Result<bool, Violation> {
        if !self.has_damaged_files() {
            return Ok(true);
        }
        let (is_dynamic, mut has_leader) = (self.settings.changes_members(), false);
        let mut has_started_all = false;
        // The conditions for bugs are mild, and those about repairs use up this time.
        for round in 0..ROUNDS_MAX / if self.bug.is_some() { 16 } else { 1 } {
            let end = self.now + ROUND;
            while self.step(end)? {}
            nodes.retain(|at| !self.machines[*at].is_lost);
            let running = self.running_among(nodes);
            has_leader = running.iter().any(|at| self.leads(*at)) || self.leader_of(&running).is_some();
            if is_dynamic && !has_leader && round <= 2 {
                self.complete_peers(&running, Excuse::AddressesLost)?;
            } else if is_dynamic && round == 2 && self.bug.is_none() && !self.has_roster() {
                self.complete_peers(&running, Excuse::OlderVersion)?;
            }
            if round == 1 && !has_leader && self.upgrade_for_repair()? {
                continue;
            }
            let is_repaired = has_leader && self.damaged_among(nodes).is_empty();
            let obstacle = match has_leader {
                _ if round == 0 => None,
                true => (!self.is_majority(nodes) && !is_dynamic).then_some(Excuse::MajorityLost),
                false => self.obstacle_to_repair(&running)?,
            };
            if let Some(excuse) = obstacle {
                if !std::mem::replace(&mut has_started_all, true) && self.start_all_members(nodes) {
                    continue;
                }
                self.sometimes.clusters_beyond_repair += 1;
                self.coverage.excuse(excuse);
                return Ok(false);
            }
            if round > 0 && is_repaired {
                self.sometimes.clusters_repaired += 1;
                return Ok(true);
            }
            // Damaged entries that were replaced stay until the log has grown past them.
            (0..self.clients.len()).filter(|_| has_leader).for_each(|client| self.create_requests(client));
            self.grow_log_of_shard();
        }
        let damaged = self.damaged_among(nodes);
        let leader = (0..self.machines.len()).find(|at| self.leads(*at));
        let is_rejected = |at: &usize| leader.is_some_and(|leader| self.has_stranger(&[leader, *at]));
        match has_leader {
            // Without a roster, the leader cannot tell such a node from one with another disk.
            true if self.bug.is_none() && !self.has_roster() && damaged.iter().all(is_rejected) => {
                self.coverage.excuse(Excuse::OlderVersion);
                Ok(false)
            }
            true => fail("L14", format!("the files of nodes {damaged:?} are still damaged")),
            false => fail("L13", format!("nodes {nodes:?} have no leader; {damaged:?} have damaged files")),
        }
    }

    /// Upgrades the nodes whose release helps in a repair only as the leader. Returns whether there are any.
    fn upgrade_for_repair(&mut self) -> Result<bool, Violation> {
        let is_too_old = |at: &usize| !self.machines[*at].data.settings.versions.latest.has(Rule::LogRepair);
        let old: Vec<usize> = (0..self.machines.len()).filter(is_too_old).collect();
        for at in &old {
            self.coverage.excuse(Excuse::OlderVersion);
            self.upgrade(*at)?;
        }
        Ok(!old.is_empty())
    }

    fn is_majority(&self, nodes: &[usize]) -> bool {
        self.oracle.possible_memberships().all(|it| it.has_quorum(|id| nodes.contains(&id.0.into())))
    }

    /// Does what the manual says: starts and connects the other nodes. Returns whether there are any.
    pub(crate) fn start_all_members(&mut self, nodes: &mut Vec<usize>) -> bool {
        let others: Vec<usize> = (0..self.machines.len()).filter(|at| !nodes.contains(at)).collect();
        for at in &others {
            self.trace_line(|| format!("-- an administrator starts node {at}"));
            self.coverage.excuse(Excuse::MembersStarted);
            self.machines[*at].is_lost = false;
            self.enqueue(Span(0), Event::Start(*at));
        }
        self.heal();
        self.lifecycle.disconnected.clear();
        nodes.extend(&others);
        !others.is_empty()
    }

    /// Why these nodes need not elect a leader.
    fn obstacle_to_repair(&self, running: &[usize]) -> Result<Option<Excuse>, Violation> {
        let members = self.with_their_disks(running);
        if !self.is_majority(&members) {
            return Ok(Some(Excuse::MajorityLost));
        }
        if self.can_repair(&members)? {
            return self.obstacle_of_stranger(&members);
        }
        let images: Vec<_> =
            members.iter().map(|at| LogImage::of(&self.machines[*at].data.log_disk)).collect();
        let snapshot = members.iter().filter_map(|at| self.readable_snapshot(*at)).max().unwrap_or_default();
        let has_copy = |_, entry| images.iter().any(|image| image.entries.contains(&entry));
        let last = self.oracle.restorable(&members, snapshot, has_copy)?;
        let has_copies = members.iter().any(|at| self.can_elect(&members, *at, last));
        Ok(Some(if has_copies { Excuse::ScatteredCopies } else { Excuse::NoGoodCopy }))
    }

    /// Why these members may reject one of them, although their files are enough for a repair.
    fn obstacle_of_stranger(&self, members: &[usize]) -> Result<Option<Excuse>, Violation> {
        if !self.has_stranger(members) {
            return Ok(None);
        }
        if !self.has_roster() {
            return Ok(Some(Excuse::OlderVersion));
        }

        let known: Vec<usize> = members.iter().copied().filter(|at| !self.is_new_learner(*at)).collect();
        Ok((!self.can_repair(&known)?).then_some(Excuse::CopyOnNewLearner))
    }

    /// Whether a node is a learner that has never received the entry that adds it, so that no other node has
    /// recorded its directory.
    fn is_new_learner(&self, at: usize) -> bool {
        let id = NodeId(self.machines[at].id());
        let mut seats = self.oracle.possible_memberships().filter_map(|it| it.get(id));

        seats.all(|it| it.role.is_learner() && !self.lifecycle.claims.contains_key(&(at, it.since)))
    }

    /// Whether one of these nodes has lost the entry that added it, and another has never met it.
    fn has_stranger(&self, nodes: &[usize]) -> bool {
        let running = || nodes.iter().filter_map(|at| Some(&self.machines[*at].process.as_ref()?.node));
        running().filter(|node| node.peers.identities.own_added_by().is_none()).map(Node::id).any(|id| {
            running().any(|other| other.id() != id && !other.peers.identities.recorded().contains_key(&id))
        })
    }

    fn running_among(&self, nodes: &[usize]) -> Vec<usize> {
        nodes.iter().copied().filter(|at| self.machines[*at].process.is_some()).collect()
    }

    /// The members among these nodes that could not start from their files alone.
    fn damaged_among(&self, nodes: &[usize]) -> Vec<usize> {
        let is_damaged = |at: &usize| {
            let machine = &self.machines[*at];
            let newest = machine.process.as_ref().and_then(|process| process.replica().snapshot());
            let index = |snapshot: Option<SnapshotId>| snapshot.map(|id| id.last.index);
            machine.was_damaged
                && self.has_directory(*at)
                && !machine.data.durable().is_ok_and(|found| {
                    found.findings.torn_tail.is_none() && index(found.recovered.snapshot) >= index(newest)
                })
        };
        self.members_among(nodes).into_iter().filter(is_damaged).collect()
    }

    /// Does what the manual says: restarts the nodes that lack entries with a complete setting `peers`.
    fn complete_peers(&mut self, nodes: &[usize], excuse: Excuse) -> Checked {
        for at in nodes {
            let node = self.machines[*at].process.as_ref().map(|process| &process.node);
            let lists_all = |node: &Node| node.peers.listed().count() + 1 == self.machines.len();
            if node.is_some_and(|node| node.group.replica.lost_end().is_some() && !lists_all(node)) {
                self.coverage.excuse(excuse);
                self.kill(*at, None)?;
            }
        }
        Ok(())
    }

    /// Those of these nodes that are members, with their present disk in each configuration that may count.
    fn with_their_disks(&self, nodes: &[usize]) -> Vec<usize> {
        let is_member = |at: &usize| {
            let id = NodeId(self.machines[*at].id());
            let mut members = self.oracle.possible_memberships().filter_map(|it| it.get(id)).peekable();
            members.peek().is_some() && members.all(|member| self.has_disk_of(*at, member.since))
        };
        nodes.iter().copied().filter(is_member).collect()
    }

    /// Whether the files of these nodes contain a log for which a majority of them may vote.
    fn can_repair(&self, nodes: &[usize]) -> Result<bool, Violation> {
        let images: Vec<_> = nodes.iter().map(|at| self.offered_entries(*at)).collect();
        let has_copy = |previous: Position, entry: Position| {
            let copies = |image: &'_ LogImage| match previous.term == entry.term {
                true => image.entries.contains(&entry),
                false => image.linked.contains(&entry),
            };
            images.iter().any(copies)
        };
        // Only a leader sends snapshots, so a candidate has to begin with its own.
        for candidate in nodes {
            let snapshot = self.readable_snapshot(*candidate).unwrap_or_default();
            let last = self.oracle.restorable(nodes, snapshot, has_copy)?;
            if self.can_elect(nodes, *candidate, last) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The entries that a node gives to others. Only one that repairs its own log reads compacted ones.
    fn offered_entries(&self, at: usize) -> LogImage {
        let machine = &self.machines[at];
        let image = LogImage::of(&machine.data.log_disk);
        let is_complete = machine.process.as_ref().is_some_and(|it| it.replica().lost_end().is_none());

        if is_complete { image.without_compacted() } else { image }
    }

    pub(crate) fn can_elect(&self, nodes: &[usize], candidate: usize, last: Position) -> bool {
        let replica = |at: usize| self.machines[at].process.as_ref().map(Process::replica);
        let claimed = |at| replica(at).and_then(Replica::lost_end).unwrap_or_default();
        let voters: Vec<usize> = nodes.iter().copied().filter(|at| !self.is_copy_of_newcomer(*at)).collect();

        self.oracle.can_elect(&voters, (candidate, last), claimed)
    }

    /// The end of the newest snapshot of a node that is intact.
    fn readable_snapshot(&self, at: usize) -> Option<Position> {
        let disk = durable(&self.machines[at].data.snapshot_disk);
        let (mut snapshots, found) = Snapshots::open(disk, self.cluster()).ok()?;
        found.snapshots.into_iter().find(|id| load_snapshot(&mut snapshots, *id).is_ok()).map(|id| id.last)
    }
}
