//! Runs with the setting `auto-membership` (R40): all nodes begin empty, start in any order, and lose their
//! disks.

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_group::Roster;
use quorate_group::auto_membership::FirstStart;
use quorate_group::peers::PeerIdentities;
use quorate_raft::{Index, NodeId, Replication};
use quorate_storage::node_files::NodeFiles;

use crate::bugs::bug::Bug;
use crate::environment::events::Event;
use crate::environment::world::World;
use crate::failures::directories::{Directories, Witness};
use crate::failures::fault::Fault;
use crate::membership::administrator::Administrator;
use crate::membership::newcomers::EmptyProcess;
use crate::membership::peer_lists::PeerLists;
use crate::oracle::{Checked, fail};
use crate::reports::excuse::Excuse;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings, up_to};

/// Together with the seed of a run, this decides whether it has the setting.
const SEED: u64 = 0xA070;

/// How long the creation of a cluster can prolong the phase with faults.
const CREATION_MAX: Span = ELECTION_TIMEOUT.times(40);

/// When a directory was formatted. The default is for those with which a run begins.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Formatting {
    /// Distinguishes the directories of a machine.
    pub(crate) number: u64,
    /// The first log entry that may have added the directory.
    pub(crate) first_entry: Index,
}

/// What the simulator knows about the disks and settings of the nodes.
#[derive(Default)]
pub(crate) struct Lifecycle {
    /// The machines without a formatted disk, with the incarnation of their directory.
    pub(crate) empty: BTreeMap<usize, Incarnation>,
    /// Their processes.
    pub(crate) processes: BTreeMap<usize, EmptyProcess>,
    pub(crate) peers: PeerLists,
    pub(crate) directories: Directories,
    pub(crate) administrator: Administrator,
    /// The last directory of each machine that has got one during the run.
    pub(crate) formats: BTreeMap<usize, Formatting>,
    /// The number of the newest directory.
    pub(crate) formatted: u64,
    /// For each machine and log entry: the disk that has taken the entry for its own addition.
    pub(crate) claims: BTreeMap<(usize, Index), u64>,
    /// The machines that are no longer wanted.
    pub(crate) retired: BTreeSet<usize>,
    /// The machines that receive nothing after the last fault.
    pub(crate) disconnected: BTreeSet<usize>,
    /// The cluster from which this one was recovered.
    pub(crate) predecessor: Option<ClusterId>,
    /// The roster with which a recovered cluster begins.
    pub(crate) first_roster: Option<Roster>,
    /// Whether it has the addresses of the old nodes.
    pub(crate) is_declared: bool,
    pub(crate) witnesses: Vec<Witness>,
}

impl Settings {
    pub(crate) fn has_auto_membership(&self) -> bool {
        self.injected_faults.contains(&Fault::LoseDisk)
    }

    /// Adds lost disks, and the other faults of members and directories, to some ordinary runs.
    pub(crate) fn choose_auto_membership(&mut self, options: &RunOptions) {
        let is_ordinary = !(self.is_fast || self.hides_failures);
        let is_open = options.bug.is_none() && options.faults.is_none();
        if is_open && is_ordinary && self.nodes >= 3 && Prng::new(options.seed ^ SEED).chance(400) {
            self.injected_faults.extend([Fault::LoseDisk; 6]);
        }
        if is_open && is_ordinary {
            self.choose_origin_and_directory_faults(options.seed);
        }
        if self.has_auto_membership() {
            // Otherwise, the followers of an idle leader would seem to be down.
            if self.config.replication == Replication::Majority {
                self.config.replication = Replication::All { batch_interval: Span(4_000) };
            }
        }
    }
}

impl World {
    /// Lets a machine begin with an empty disk, at some time.
    pub(crate) fn begin_empty(&mut self, at: usize) {
        self.lifecycle.empty.insert(at, self.machines[at].data.settings.identity.incarnation);
        let delay = up_to(&mut self.prng, ELECTION_TIMEOUT.times(4));
        self.enqueue(delay, Event::Start(at));
    }

    /// Loses the disk of a machine. That rarely costs the majority, and never the last copy of the data.
    pub(crate) fn lose_disk(&mut self, at: usize) -> Checked {
        let has_others = (0..self.machines.len()).any(|it| it != at && self.has_directory(it));
        let is_harmless = self.lifecycle.formats.len() <= 1 && self.oracle.committed() == 0;
        let is_early = self.lifecycle.formats.len() < self.settings.config.voters.len();
        let is_too_early_for_bug = is_early && self.settings.tested_bug.is_some();
        let keeps_majority = !is_too_early_for_bug && !self.lacks_majority(&[at]);
        if !(keeps_majority || self.prng.chance(30) && (has_others || is_harmless)) {
            self.coverage.excuse(Excuse::MajoritySpared);
            return Ok(());
        }
        self.sometimes.disks_lost += u64::from(self.has_directory(at));
        self.wipe(at)
    }

    /// The fault for bugs that create a second cluster: node 0 is empty, and cannot learn of a leader.
    pub(crate) fn lose_first_disk_without_leader(&mut self) -> Checked {
        if self.lifecycle.empty.is_empty() && !self.lacks_majority(&[0]) {
            self.network.cut.extend([(1, 2), (2, 1)]);
            self.wipe(0)?;
        } else if self.lifecycle.empty.contains_key(&0) && self.prng.chance(500) {
            (1..self.machines.len()).try_for_each(|at| self.kill(at, None))?;
        } else {
            self.heal();
        }
        Ok(())
    }

    pub(crate) fn formatting(&self, at: usize) -> Formatting {
        self.lifecycle.formats.get(&at).copied().unwrap_or_default()
    }

    /// Whether the log entry `since` has added the present disk of a machine, and not another one.
    pub(crate) fn has_disk_of(&self, at: usize, since: Index) -> bool {
        let is_founder = !self.machines[at].data.settings.config.voters.is_empty();
        let Formatting { number, first_entry } = self.formatting(at);
        self.has_directory(at)
            && (is_founder || since > Index(0))
            && since >= first_entry
            && self.lifecycle.claims.get(&(at, since)).is_none_or(|disk| *disk == number)
    }

    /// Formats the disk of an empty machine, and starts its node.
    pub(crate) fn format(&mut self, at: usize, start: FirstStart, is_creator: bool) -> Checked {
        let FirstStart { cluster, founders, identities } = start;
        let cluster = if is_creator { self.check_creation(at, &founders)? } else { cluster };
        let first_entry =
            identities.get(&NodeId(self.machines[at].id())).map_or(Index(0), |own| own.added_by);
        self.sometimes.disks_replaced += u64::from(self.lifecycle.formats.contains_key(&at));
        self.trace_line(|| {
            format!("node {at} formats its disk: {cluster:?} of {founders:?}, {identities:?}")
        });
        self.format_directory(at, cluster, founders, first_entry);
        let mut files = NodeFiles::new(self.machines[at].data.file_disk.clone());
        files.write_peers(&identities).expect("an empty disk has space");
        self.start(at)
    }

    /// Records which disk each log entry has added. D11: with `auto-membership`, that is only one.
    pub(crate) fn check_claims(&mut self) -> Checked {
        if self.bug == Some(Bug::ForgetFirstEntry) {
            self.forget_first_entries();
        }
        let is_automatic = self.settings.has_auto_membership();
        for (at, Formatting { number: disk, first_entry }) in &self.lifecycle.formats {
            let process = self.machines[*at].process.as_ref().filter(|_| !self.is_foreign(*at));
            if let Some(entry) = process.and_then(|process| process.node.peers.identities.own_added_by())
                && (is_automatic || entry >= *first_entry)
                && self.lifecycle.claims.entry((*at, entry)).or_insert(*disk) != disk
                && is_automatic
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

    /// In the short runs for injected bugs, most faults wait until the cluster exists.
    pub(crate) fn bug_waits_for_cluster(&mut self) -> bool {
        let is_early = self.settings.has_auto_membership() && self.lifecycle.formats.is_empty();
        self.settings.tested_bug.is_some() && is_early && self.prng.chance(800)
    }

    /// Runs until the cluster exists. It is only created while all founders are connected.
    pub(crate) fn await_cluster(&mut self) -> Checked {
        let end = self.now + CREATION_MAX;
        while self.settings.tested_bug.is_none() && !self.has_cluster() && self.step(end)? {}
        Ok(())
    }
}
