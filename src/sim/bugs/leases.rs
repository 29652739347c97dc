//! Which followers hold read leases (R20), and the injected bugs in these leases.

use quorate_base::prng::Prng;
use quorate_base::time::Span;
use quorate_group::peers::PeerMessage;
use quorate_raft::{Index, LeaseMessage, LeaseStep, NodeId, ReadMode, Replication};
use quorate_store::{EvictionPolicy, MemoryLimit};

use crate::bugs::bug::Bug;
use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings};

/// Together with the seed of a run, this decides which nodes ask for leases.
const HOLDERS_SEED: u64 = 0x1EA5E;

impl Settings {
    /// In most runs with leases, all or some nodes are holders. Some of these runs have the clocks that
    /// differ most: a rate of 950 is just above nine tenths of 1,055.
    pub(crate) fn choose_holders(&mut self, options: &RunOptions) {
        let mut prng = Prng::new(options.seed ^ HOLDERS_SEED);
        if let Some(bug) =
            options.bug.filter(|bug| (Bug::SlowHolderClock..=Bug::HideLocalReads).contains(bug))
        {
            self.tune_for_lease_bug(bug, options.is_bug_disabled);
        } else if options.bug.is_none() && self.config.reads == ReadMode::Lease && prng.chance(850) {
            self.holders = if prng.chance(600) { u64::MAX } else { prng.next_u64() };
            if self.rates.iter().any(|rate| *rate != 1_000) && prng.chance(500) {
                self.rates.fill_with(|| prng.pick(&[950, 1_055]));
            }
        }
    }

    /// Whether the node on this machine asks for leases.
    pub(crate) fn is_holder(&self, at: usize) -> bool {
        self.config.reads == ReadMode::Lease && (self.holders >> (at % 64)) & 1 == 1
    }

    fn tune_for_lease_bug(&mut self, bug: Bug, is_disabled: bool) {
        (self.holders, self.config.reads) = (u64::MAX, ReadMode::Lease);
        (self.config.heartbeat, self.config.replication) =
            (ELECTION_TIMEOUT.divided(6), Replication::Majority);
        self.network.delay = Span(15_000);
        let clients = &mut self.clients;
        (clients.count, clients.keys, clients.reads, clients.gap) = (9, 1, 750, Span(10_000));
        match bug {
            Bug::SlowHolderClock
            | Bug::CommitWithoutReceipt
            | Bug::OutlastLeaderLease
            | Bug::TakeRevocationForRelease => {
                (clients.timeout, clients.gap) = (ELECTION_TIMEOUT.divided(5), Span(40_000));
                self.injected_faults =
                    vec![if bug == Bug::OutlastLeaderLease { Fault::Partition } else { Fault::Isolate }];
                if bug == Bug::SlowHolderClock && !is_disabled {
                    self.rates[1] = 200;
                }
            }
            Bug::IgnoreScriptConflicts => clients.scripts = 500,
            Bug::IgnoreUserConflicts => clients.has_users = true,
            Bug::HideLocalReads => {
                self.memory_limit = MemoryLimit { bytes: 1 << 20, policy: EvictionPolicy::AllKeysLru };
                clients.keys = 12;
            }
            Bug::IgnoreLeaderTime => {
                (clients.keys, clients.reads, clients.gap) = (12, 300, Span(200_000));
            }
            _ => {}
        }
    }
}

impl World {
    /// Changes the state of a node before its turn.
    pub(crate) fn inject_lease_bugs_before_turn(&mut self, bug: Bug, at: usize) {
        let process = self.machines[at].process.as_mut();
        let Some(conflicts) = process.and_then(|it| it.node.group.replica.conflicts()) else { return };
        match bug {
            Bug::IgnoreKeyConflicts => conflicts.keys.fill(Index(0)),
            Bug::IgnoreScriptConflicts | Bug::IgnoreUserConflicts => conflicts.everything = Index(0),
            _ => {}
        }
    }

    /// Changes a message that has arrived at a node.
    pub(crate) fn inject_lease_bugs(&mut self, bug: Bug, at: usize, from: usize, message: &mut PeerMessage) {
        if let (Bug::HideLocalReads, PeerMessage::Accesses(keys)) = (bug, &mut *message) {
            keys.clear();
        }
        let PeerMessage::Lease(lease, time) = message else { return };
        match (bug, &mut lease.step) {
            (Bug::OutlastLeaderLease, LeaseStep::Grant { duration, .. }) => *duration = duration.times(4),
            (Bug::IgnoreLeaderTime, LeaseStep::Grant { .. }) => time.0 = 0,
            (Bug::CommitWithoutReceipt, LeaseStep::Request(_, last)) => *last = Index(u64::MAX),
            (Bug::TakeRevocationForRelease, LeaseStep::Request(requested_at, _)) => {
                let step = LeaseStep::Release(*requested_at);
                let holder = NodeId(self.machines[from].id());
                self.machines[at].bug_state.releases.insert(holder, LeaseMessage { step, ..*lease });
            }
            _ => {}
        }
    }

    /// For `TakeRevocationForRelease`: the leader has just revoked the lease of a slow holder.
    pub(crate) fn inject_bugs_into_revocation(&mut self, at: usize, holder: NodeId) {
        if let Some(release) = self.machines[at].bug_state.releases.remove(&holder) {
            let replica = &mut self.running(at).node.group.replica;
            replica.receive_lease_message(holder, release, replica.store().clock());
        }
    }
}
