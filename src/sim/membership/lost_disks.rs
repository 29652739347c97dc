//! Runs in which a majority of the founders has lost its disks, and is bootstrapped again (R18).
//!
//! The other nodes remember the earlier data directories. Until they are reached, the majority is a correct
//! new cluster for the oracle. Then it must give up, so these runs have no clients and no recovery.

use quorate_base::identity::Incarnation;
use quorate_base::time::{Instant, Span};
use quorate_raft::{Index, NodeId};
use quorate_storage::disk::Survival;
use quorate_storage::node_files::{MemberIdentity, NodeFiles};

use crate::bugs::bug::Bug;
use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::reports::trace::Trace;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, up_to};

/// One in this many seeds has such a run, unless options ask for something else.
const SEEDS_PER_RUN: u64 = 50;

/// How often a run changes the network, and may restart a node.
const ROUNDS: usize = 12;

/// The world for these options, if they select such a run.
pub(crate) fn world(options: &RunOptions) -> Option<World> {
    let plain = RunOptions { seed: options.seed, trace: options.trace.clone(), ..RunOptions::default() };
    let is_selected = matches!(options.bug, Some(Bug::CampaignAfterRejection | Bug::ForgetRejection))
        || *options == plain && options.seed % SEEDS_PER_RUN == SEEDS_PER_RUN - 1;
    is_selected.then(|| {
        let nodes = Some(if options.seed.is_multiple_of(3) { 5 } else { 3 });
        let options = RunOptions { nodes, faults: Some(Vec::new()), ..options.clone() };
        World::adjusted(&options, Trace::new(options.trace.clone()), |_| {})
    })
}

impl World {
    /// Runs all of it.
    pub(crate) fn run_with_lost_disks(&mut self) -> Checked {
        let (count, wiped) = (self.machines.len(), self.machines.len() / 2 + 1);
        let earlier = MemberIdentity { added_by: Index(0), incarnation: Incarnation(self.prng.next_u64()) };
        let recorded = self.machines[..wiped].iter().map(|it| (NodeId(it.id()), earlier)).collect();
        for survivor in &self.machines[wiped..] {
            NodeFiles::new(survivor.data.file_disk.clone()).write_peers(&recorded).expect("it has space");
        }
        for _ in 0..ROUNDS {
            for (at, other) in (0..wiped).flat_map(|at| (at + 1..count).map(move |other| (at, other))) {
                if self.prng.chance(if other < wiped { 300 } else { 750 }) {
                    self.network.cut.extend([(at, other), (other, at)]);
                }
            }
            let span = up_to(&mut self.prng, ELECTION_TIMEOUT.times(6));
            self.watch_rejected_nodes(span)?;
            let at = self.prng.place(count);
            self.kill(at, Some(Survival::Nothing))?;
            if self.bug == Some(Bug::ForgetRejection) {
                let mut files = NodeFiles::new(self.machines[at].data.file_disk.clone());
                let mut recorded = files.read_peers().expect("the disk works");
                recorded.remove(&NodeId(self.machines[at].id()));
                files.write_peers(&recorded).expect("the disk works");
            }
            self.heal();
        }
        Ok(())
    }

    /// Runs for some time. D7: no node leads after it was told that it has lost its disk.
    fn watch_rejected_nodes(&mut self, span: Span) -> Checked {
        let end = self.now + span;
        while self.step_with_campaign_bug(end)? {
            if let Some(at) = self.told_of_loss.iter().find(|at| self.leads(**at)) {
                return fail("D7", format!("node {at} leads after it was told that it has lost its disk"));
            }
        }
        Ok(())
    }

    /// Handles the next event. With the bug, it does not change what a node without a leader knows about its
    /// disk.
    fn step_with_campaign_bug(&mut self, end: Instant) -> Result<bool, crate::Violation> {
        if self.bug != Some(Bug::CampaignAfterRejection) {
            return self.step(end);
        }
        let before = self.machines.iter().map(|machine| {
            let process = machine.process.as_ref().filter(|it| it.replica().status().leader.is_none())?;
            Some(process.node.peers.identities.clone())
        });
        let before: Vec<_> = before.collect();
        let has_event = self.step(end)?;
        for (machine, before) in self.machines.iter_mut().zip(before) {
            if let Some((process, before)) = machine.process.as_mut().zip(before)
                && !before.has_lost_disk()
                && process.node.peers.identities.has_lost_disk()
            {
                process.node.peers.identities = before;
            }
        }
        Ok(has_event)
    }

    /// Notes the reason of a rejection that a node has logged.
    pub(crate) fn note_rejection(&mut self, at: usize, reason: &str) {
        if reason.starts_with(&format!("node {at} has come back with an empty disk")) {
            self.told_of_loss.insert(at);
        }
    }
}
