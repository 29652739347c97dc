//! An administrator who follows docs/repair.md, but only where halted nodes cannot help each other.

use quorate_base::time::Span;
use quorate_commands::Condition;
use quorate_group::Repair;
use quorate_replica::Replica;
use quorate_store::Value;

use crate::environment::machine::Process;
use crate::environment::world::World;
use crate::oracle::Checked;
use crate::reports::excuse::Excuse;
use crate::runs::settings::ELECTION_TIMEOUT;

/// After the faults have stopped, the administrator looks at the cluster in these intervals.
const VISIT_INTERVAL: Span = ELECTION_TIMEOUT.times(30);

impl World {
    /// Helps if a visit is due, and the manual says that this state needs help.
    pub(crate) fn visit_halted_nodes(&mut self) -> Checked {
        if !self.faults_stopped
            || !self.has_broken_commands()
            || self.now < *self.broken.next_visit.get_or_insert(self.now + VISIT_INTERVAL)
        {
            return Ok(());
        }
        self.broken.next_visit = None;
        let is_isolated = |at: &usize| {
            let mut others = (0..self.machines.len()).filter(|other| other != at);
            self.has_peers() && others.all(|other| self.network.cut.contains(&(other, *at)))
        };
        let (isolated, reachable): (Vec<usize>, Vec<usize>) = (0..self.machines.len()).partition(is_isolated);
        let mut nodes = self.members_among(&reachable);
        nodes.retain(|at| self.machines[*at].process.is_some());
        let Some(excuse) = self.reason_to_help(&nodes) else { return Ok(()) };
        self.coverage.excuse(excuse);
        for at in isolated {
            self.kill(at, None)?;
            self.machines[at].is_lost = true;
        }
        let can_execute = |replica: &Replica| {
            replica.condition() == Condition::Failed
                && self.oracle.committed_update(replica.status().applied.next().0).is_some()
        };
        if nodes.iter().filter_map(|at| self.replica_at(*at)).any(can_execute) {
            return self.restart_with_enough_memory();
        }
        self.skip_or_trust(nodes);
        Ok(())
    }

    pub(crate) fn is_halted(&self, at: usize) -> bool {
        self.replica_at(at).is_some_and(|replica| replica.condition().is_halted())
    }

    fn replica_at(&self, at: usize) -> Option<&Replica> {
        self.machines[at].process.as_ref().map(Process::replica)
    }

    /// Why these running members may wait for an administrator, if they do.
    fn reason_to_help(&self, nodes: &[usize]) -> Option<Excuse> {
        let replicas = || nodes.iter().filter_map(|at| self.replica_at(*at));
        let halted = replicas().find(|replica| replica.condition() != Condition::Serving)?;
        let Some(failed) = replicas().find(|replica| replica.condition() == Condition::Failed) else {
            let is_right = |at: usize| nodes.contains(&at) && !self.broken.changed.contains(&at);
            let has_majority = halted.membership().has_quorum(|id| is_right(id.0.into()));
            return (!has_majority || !self.must_end_right()).then_some(Excuse::DisputedData);
        };
        let (members, applied) = (failed.membership(), failed.status().applied);
        let has_executing_voter = members.members().iter().filter(|it| !it.role.is_learner()).any(|voter| {
            let replica = self.replica_at(voter.id.0.into()).filter(|_| nodes.contains(&voter.id.0.into()));
            replica.is_some_and(|it| it.condition() == Condition::Serving && it.status().applied > applied)
        });
        let has_never_executed = |replica: &Replica| {
            (replica.condition(), replica.status().applied) == (Condition::Failed, applied)
                && !replica.has_failed_after_execution()
        };
        let are_all_present =
            members.members().iter().chain(failed.applied_membership().members()).all(|it| {
                nodes.contains(&it.id.0.into()) && members.get(it.id).is_some_and(|now| now.since == it.since)
            });
        let know_members = replicas().all(|replica| !replica.applied_membership().members().is_empty());
        let can_skip = know_members && are_all_present && replicas().all(has_never_executed);
        (!has_executing_voter && !can_skip).then_some(Excuse::UndecidedEntry)
    }

    fn restart_with_enough_memory(&mut self) -> Checked {
        self.trace_line(|| "-- an administrator restarts the failed nodes with enough memory".to_owned());
        self.broken.has_enough_memory = true;
        for at in 0..self.machines.len() {
            if self.replica_at(at).is_some_and(|replica| replica.condition() == Condition::Failed) {
                self.kill(at, None)?;
            }
        }
        Ok(())
    }

    /// Sends RAFT.SKIP or RAFT.TRUST to one voter that accepts it, if possible with the right state.
    fn skip_or_trust(&mut self, mut nodes: Vec<usize>) {
        nodes.sort_by_key(|at| !self.has_right_state(*at));
        for at in nodes {
            let (now, is_right) = (self.local_time(at).monotonic, self.has_right_state(at));
            let group = &mut self.running(at).node.group;
            let is_voter = group.replica.membership().get(group.id()).is_some_and(|it| !it.role.is_learner());
            let has_failed = group.replica.condition() == Condition::Failed;
            let repair =
                if has_failed { Repair::Skip(group.replica.status().applied.next()) } else { Repair::Trust };
            if is_voter && group.repair(now, repair) == Value::Okay {
                self.trace_line(|| format!("-- an administrator sends {repair:?} to node {at}"));
                self.broken.may_be_wrong |= !has_failed && !is_right;
                self.sometimes.administrators_decided += 1;
                return self.schedule_turn(at);
            }
        }
    }
}
