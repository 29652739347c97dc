//! Runs in which an outsider appears at the address of a member of a working cluster (R42).
//!
//! The outsider was restored or recovered from the data of the cluster, without the word of an operator.
//! Nothing else fails, so the cluster must keep its leader, and none of its nodes may yield (D15).

use quorate_base::identity::Incarnation;
use quorate_base::time::Span;
use quorate_group::{Origin, Roster};
use quorate_raft::{NodeId, Term};
use quorate_storage::disk::Survival;

use crate::bugs::bug::Bug;
use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::reports::trace::Trace;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, up_to};

/// One in this many seeds has such a run, unless options ask for something else.
const SEEDS_PER_RUN: u64 = 50;

/// How many outsiders a run has, one after the other.
const ROUNDS: usize = 4;

/// Longer than an election, and than a starting node waits before it yields.
const PATIENCE: Span = ELECTION_TIMEOUT.times(12);

/// The world for these options, if they select such a run.
pub(crate) fn world(options: &RunOptions) -> Option<World> {
    let plain = RunOptions { seed: options.seed, trace: options.trace.clone(), ..RunOptions::default() };
    let is_selected = options.bug == Some(Bug::YieldToOutsider)
        || *options == plain && options.seed % SEEDS_PER_RUN == SEEDS_PER_RUN - 2;

    is_selected.then(|| {
        let nodes = Some(if options.seed.is_multiple_of(3) { 3 } else { 5 });
        let options = RunOptions { nodes, faults: Some(Vec::new()), ..options.clone() };
        World::adjusted(&options, Trace::new(options.trace.clone()), |_| {})
    })
}

impl World {
    /// Runs all of it.
    pub(crate) fn run_with_outsiders(&mut self) -> Checked {
        let end = self.now + PATIENCE;
        while self.step(end)? {}
        let all = Vec::from_iter(0..self.machines.len());
        let Some(leadership @ (_, NodeId(leader))) = self.leader_of(&all) else {
            return fail("L1", "there is no leader before the first outsider".to_owned());
        };

        let leader = usize::from(leader);
        let [outsider, follower] = [1, 2].map(|step| (leader + step) % all.len());
        for _ in 0..ROUNDS {
            // An outsider that reaches no one at first serves.
            let is_cut_off = self.prng.chance(500);
            if is_cut_off {
                self.cut_off(&[outsider]);
            }
            let origin = self.start_outsider(outsider, leader)?;
            self.watch_cluster(leadership, PATIENCE)?;
            if origin == Origin::Restore && !is_cut_off && self.leads_alone(outsider) {
                return fail("D15", format!("the restored node {outsider} serves beside nodes with data"));
            }

            self.heal();
            let span = up_to(&mut self.prng, PATIENCE);
            self.watch_cluster(leadership, span)?;
            // With three machines, the leader would lose its majority.
            if all.len() > 3 {
                self.kill(follower, Some(Survival::Nothing))?;
                self.start(follower)?;
            }
            self.watch_cluster(leadership, PATIENCE)?;
        }
        Ok(())
    }

    /// Restarts a machine as a new cluster with the data of another machine.
    fn start_outsider(&mut self, at: usize, source: usize) -> Result<Origin, crate::Violation> {
        let (last, mut store) = self.recovered_data(source)?.expect("the leader has data");
        let lineage = Roster::default().next_lineage(self.cluster(), &store, self.local_time(at).wall);
        let replaced_directory = Incarnation(self.prng.next_u64());
        let origin = match self.prng.pick(&[Origin::Restore, Origin::Recovery(replaced_directory)]) {
            _ if self.bug == Some(Bug::YieldToOutsider) => Origin::Declaration,
            origin => origin,
        };

        self.wipe(at)?;
        let cluster = origin.cluster_id(self.prng.next_u64());
        let roster = Roster::of_successor(lineage, Vec::new());
        self.write_first_files(at, cluster, last, &mut store, Some(&roster));
        self.trace_line(|| format!("node {at} becomes an outsider: {origin:?}"));
        self.list_all_peers(at);
        self.start(at)?;
        Ok(origin)
    }

    fn leads_alone(&self, at: usize) -> bool {
        self.machines[at].process.as_ref().is_some_and(|process| process.node.group.leads())
    }

    /// Runs for some time, in which the cluster must keep this leader, and all its nodes.
    fn watch_cluster(&mut self, (term, leader): (Term, NodeId), span: Span) -> Checked {
        let end = self.now + span;
        while self.step(end)? {
            for at in (0..self.machines.len()).filter(|at| !self.is_foreign(*at)) {
                let Some(process) = &self.machines[at].process else { continue };
                if process.node.group.is_superseded() {
                    return fail("D15", format!("node {at} yields to an outsider"));
                }
                if process.node.id() == leader && !(self.leads(at) && process.replica().status().term == term)
                {
                    return fail("D15", format!("node {at} no longer leads beside an outsider"));
                }
            }
        }
        Ok(())
    }
}
