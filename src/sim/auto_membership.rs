//! Runs with the setting `auto-membership` (R40): all nodes begin empty, start in any order, and lose their
//! disks.
//!
//! The founders may have only each other in their setting `peers`, as before a cluster grows. The oracle
//! learns of a lost disk when the next one is formatted. Until then, the node seems to be down.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::identity::Incarnation;
use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_group::auto_membership::FirstStart;
use quorate_group::peers::PeerIdentities;
use quorate_raft::{Index, MemberRole, Membership, NodeId, Replication};
use quorate_storage::disk::{SimDisk, Survival};
use quorate_storage::node_files::NodeFiles;

use crate::bug::Bug;
use crate::events::Event;
use crate::fault::Fault;
use crate::newcomers::EmptyProcess;
use crate::options::RunOptions;
use crate::oracle::{Checked, Violation, fail};
use crate::settings::{ELECTION_TIMEOUT, Settings, up_to};
use crate::world::World;

/// Together with the seed of a run, this decides whether it has the setting.
const SEED: u64 = 0xA070;

/// The time in which the members must follow the settings after the last fault.
const TIMEOUT: Span = ELECTION_TIMEOUT.times(400);

/// What the simulator knows about the disks and settings of the nodes.
#[derive(Default)]
pub(super) struct Lifecycle {
    /// The machines without a formatted disk, with the incarnation of their directory.
    pub(super) empty: BTreeMap<usize, Incarnation>,
    /// Their processes.
    pub(super) processes: BTreeMap<usize, EmptyProcess>,
    /// The number of nodes in the setting `peers` of each machine's last process.
    listed: BTreeMap<usize, usize>,
    /// For each machine: how often it was formatted, and the first log entry that may have added that disk.
    formats: BTreeMap<usize, (u64, Index)>,
    /// For each machine and log entry: the disk that has taken the entry for its own addition.
    claims: BTreeMap<(usize, Index), u64>,
    /// The machines that are no longer wanted.
    retired: BTreeSet<usize>,
}

impl Settings {
    pub(super) fn has_auto_membership(&self) -> bool {
        self.injected_faults.contains(&Fault::LoseDisk)
    }

    /// Adds lost disks to some ordinary runs. No administrator changes their members.
    pub(super) fn choose_auto_membership(&mut self, options: &RunOptions) {
        let is_ordinary = !(self.is_fast || self.hides_failures || self.has_long_commands);
        let is_open = options.bug.is_none() && options.faults.is_none() && options.shards.is_none();
        if is_open && is_ordinary && self.nodes >= 3 && Prng::new(options.seed ^ SEED).chance(400) {
            self.injected_faults.extend([Fault::LoseDisk; 6]);
        }
        if self.has_auto_membership() {
            self.injected_faults.retain(|fault| *fault != Fault::ChangeMembers);
            // Otherwise, the followers of an idle leader would seem to be down.
            if self.config.replication == Replication::Majority {
                self.config.replication = Replication::All { batch_interval: Span(4_000) };
            }
        }
    }
}

impl World {
    /// Lets a machine begin with an empty disk, at some time.
    pub(super) fn begin_empty(&mut self, at: usize) {
        self.lifecycle.empty.insert(at, self.machines[at].data.settings.identity.incarnation);
        let delay = up_to(&mut self.prng, ELECTION_TIMEOUT.times(4));
        self.enqueue(delay, Event::Start(at));
    }

    /// Chooses the setting `peers` for a new process: the number of its nodes, which begin with node 0.
    pub(super) fn choose_peers(&mut self, at: usize) {
        let founders = self.settings.config.voters.len();
        // Empty nodes that list only each other rightly create a cluster, whatever other nodes have.
        let may_be_outdated =
            !self.faults_stopped && at < founders && !self.lifecycle.empty.contains_key(&at);
        let is_outdated = may_be_outdated && self.prng.chance(400);
        let count = if is_outdated { founders } else { self.wanted_peers(at) };
        self.lifecycle.listed.insert(at, count);
    }

    fn wanted_peers(&self, at: usize) -> usize {
        let founders = self.settings.config.voters.len();
        if at < founders && self.lifecycle.empty.len() == self.machines.len() {
            founders
        } else {
            self.machines.len() - self.lifecycle.retired.len()
        }
    }

    /// The number of nodes in the setting `peers`; `None` in other runs.
    pub(super) fn listed_peers(&self, at: usize) -> Option<usize> {
        let is_ignored = self.bug == Some(Bug::KeepUnlistedMember) && !self.lifecycle.retired.is_empty();
        self.lifecycle.listed.get(&at).map(|count| if is_ignored { self.machines.len() } else { *count })
    }

    /// Loses the disk of a machine. That rarely costs the majority, and never the last copy of the data.
    pub(super) fn lose_disk(&mut self, at: usize) -> Checked {
        let has_others =
            (0..self.machines.len()).any(|it| it != at && !self.lifecycle.empty.contains_key(&it));
        let is_harmless = self.lifecycle.formats.len() <= 1 && self.oracle.committed() == 0;
        let is_founded = self.lifecycle.formats.len() >= self.settings.config.voters.len();
        let keeps_majority = is_founded && !self.lacks_majority(Some(at));
        if !(keeps_majority || self.prng.chance(30) && (has_others || is_harmless)) {
            return Ok(());
        }
        self.wipe(at)
    }

    fn wipe(&mut self, at: usize) -> Checked {
        self.kill(at, Some(Survival::Nothing))?;
        let incarnation = match self.bug {
            Some(Bug::KeepIncarnation) => self.machines[at].data.settings.identity.incarnation,
            _ => Incarnation(self.prng.next_u64()),
        };
        self.lifecycle.empty.insert(at, incarnation);
        self.sometimes.disks_lost += 1;
        self.trace_line(|| format!("node {at} has lost its disk"));
        Ok(())
    }

    /// The fault for bugs that create a second cluster: node 0 is empty, and cannot learn of a leader.
    pub(super) fn lose_first_disk_without_leader(&mut self) -> Checked {
        if self.lifecycle.empty.is_empty() && !self.lacks_majority(Some(0)) {
            self.network.cut.extend([(1, 2), (2, 1)]);
            self.wipe(0)?;
        } else if self.lifecycle.empty.contains_key(&0) && self.prng.chance(500) {
            (1..self.machines.len()).try_for_each(|at| self.kill(at, None))?;
        } else {
            self.heal();
        }
        Ok(())
    }

    /// Whether the committed configuration, or a later one in any log, has no majority with its disks.
    fn lacks_majority(&self, without: Option<usize>) -> bool {
        let is_intact = |membership: &Membership, id: NodeId| {
            let (at, since) = (usize::from(id.0), membership.get(id).map(|member| member.since));
            let has_disk = match (self.lifecycle.formats.get(&at), self.lifecycle.empty.get(&at)) {
                (Some((_, first_entry)), None) => since >= Some(*first_entry),
                // A founder that is not formatted yet has its directory while the others know that.
                (_, Some(incarnation)) => self.is_recorded_founder(id, *incarnation),
                (None, None) => false,
            };
            has_disk && without != Some(at)
        };
        let has_cluster = self.lifecycle.empty.len() < self.machines.len();
        has_cluster && self.oracle.possible_memberships().any(|it| !it.has_quorum(|id| is_intact(it, id)))
    }

    /// Whether the log entry `since` has added the present disk of a machine, and not an earlier one.
    pub(super) fn has_disk_of(&self, at: usize, since: Index) -> bool {
        let is_founder = !self.machines[at].data.settings.config.voters.is_empty();
        !self.lifecycle.empty.contains_key(&at)
            && (is_founder || since > Index(0))
            && self.lifecycle.formats.get(&at).is_none_or(|(_, first_entry)| since >= *first_entry)
    }

    fn is_recorded_founder(&self, id: NodeId, incarnation: Incarnation) -> bool {
        let formatted = self.machines.iter().filter(|it| !self.lifecycle.empty.contains_key(&it.id().into()));
        let mut files = formatted.filter_map(|it| NodeFiles::new(it.data.file_disk.fork()).read_peers().ok());
        files.any(|known| known.get(&id).is_some_and(|known| known.incarnation == incarnation))
    }

    /// Formats the disk of an empty machine, and starts its node. D10: no second cluster is created.
    pub(super) fn format(&mut self, at: usize, start: FirstStart, is_creator: bool) -> Checked {
        let FirstStart { founders, identities, .. } = start;
        if is_creator && self.lifecycle.empty.len() < self.machines.len() {
            return fail("D10", format!("node {at} creates a cluster, although another node has data"));
        }
        let id = NodeId(self.machines[at].id());
        let (count, _) = self.lifecycle.formats.get(&at).copied().unwrap_or_default();
        let first_entry = identities.get(&id).map_or(Index(0), |own| own.added_by);
        self.lifecycle.formats.insert(at, (count + 1, first_entry));
        if is_creator {
            self.lifecycle.claims.clear();
        }
        self.lifecycle.processes.remove(&at);
        self.oracle.replace_node(at);
        self.note_empty_log(at);
        self.sometimes.disks_replaced += u64::from(count > 0);
        self.trace_line(|| format!("node {at} formats its disk: founders {founders:?}, {identities:?}"));
        let machine = &mut self.machines[at];
        let data = &mut machine.data;
        data.settings.identity.incarnation = self.lifecycle.empty.remove(&at).expect("it is empty");
        data.settings.config.voters = founders;
        (data.log_disk, data.snapshot_disk, data.file_disk) =
            (SimDisk::new(), SimDisk::new(), SimDisk::new());
        (machine.will_disk_fail, machine.is_disk_full, machine.loses_last_record) = (false, false, false);
        NodeFiles::new(data.file_disk.clone()).write_peers(&identities).expect("an empty disk has space");
        data.format().expect("an empty disk has space for a log");
        machine.write_identity();
        self.start(at)
    }

    /// D11: a log entry that adds a member is about one disk.
    pub(super) fn check_claims(&mut self) -> Checked {
        if self.bug == Some(Bug::ForgetFirstEntry) {
            self.forget_first_entries();
        }
        for (at, (disk, _)) in &self.lifecycle.formats {
            let process = self.machines[*at].process.as_ref();
            if let Some(entry) = process.and_then(|process| process.node.peers.identities.own_added_by())
                && self.lifecycle.claims.entry((*at, entry)).or_insert(*disk) != disk
            {
                return fail(
                    "D11",
                    format!("two disks of node {at} are the member that {entry:?} has added"),
                );
            }
        }
        Ok(())
    }

    /// An injected bug of the nodes that have been added, and begin to receive the log.
    fn forget_first_entries(&mut self) {
        for node in self.machines.iter_mut().filter_map(|it| it.process.as_mut()).map(|it| &mut it.node) {
            let (id, old) = (node.id(), &node.peers.identities);
            if old.must_abstain(false) && node.group.replica.status().leader.is_some() {
                let mut new = PeerIdentities::new(id, old.incarnation(), false, BTreeMap::new());
                new.versions = old.versions;
                node.peers.identities = new;
            }
        }
    }

    /// Most faults wait until the cluster exists. It is only created while all founders are connected.
    pub(super) fn spares_founders(&mut self) -> bool {
        self.settings.has_auto_membership() && self.lifecycle.formats.is_empty() && self.prng.chance(800)
    }

    /// L15: gives all nodes the same settings, and waits until these nodes are the voters. Returns `false` if
    /// the majority has lost its disks.
    pub(super) fn await_voters(&mut self) -> Result<bool, Violation> {
        let end = self.now + TIMEOUT;
        while self.now < end {
            let has_majority = !self.lacks_majority(None);
            for at in 0..self.machines.len() - self.lifecycle.retired.len() {
                let wanted = self.wanted_peers(at);
                if self.lifecycle.listed.insert(at, wanted).is_some_and(|listed| listed != wanted) {
                    self.kill(at, None)?;
                }
            }
            let next = self.now + ELECTION_TIMEOUT.times(if has_majority { 1 } else { 10 });
            while self.step(next)? {}
            if self.are_all_voters() {
                return Ok(true);
            }
            if !has_majority {
                self.sometimes.majorities_lost += 1;
                return Ok(false);
            }
        }
        let members = self.machines.iter().map(|it| it.process.as_ref().map(|it| it.replica().membership()));
        fail("L15", format!("the members do not follow the settings: {:?}", members.collect::<Vec<_>>()))
    }

    /// Whether the wanted nodes run, and each knows that exactly they are voters.
    pub(super) fn are_all_voters(&self) -> bool {
        let wanted = &self.machines[..self.machines.len() - self.lifecycle.retired.len()];
        wanted.iter().all(|machine| {
            machine.process.as_ref().is_some_and(|process| {
                let (members, status) =
                    (process.replica().membership().members(), process.replica().status());
                members.len() == wanted.len()
                    && members.iter().all(|member| member.role == MemberRole::Voter)
                    && status.leader.is_some()
                    && !process.node.peers.identities.must_abstain(false)
            })
        })
    }

    /// L15: the last node is stopped and taken out of the settings, so it must be removed.
    pub(super) fn retire_last_node(&mut self) -> Checked {
        let last = self.machines.len() - 1;
        if last >= 2 {
            self.lifecycle.retired.insert(last);
            self.kill(last, None)?;
            self.machines[last].is_lost = true;
            self.await_voters()?;
        }
        Ok(())
    }
}
