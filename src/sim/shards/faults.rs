//! Faults in a set of shards. A move is short, so many faults follow one of its steps at once.

use quorate_base::time::Span;

use super::set::{SetEvent, ShardSet};
use crate::bugs::bug::Bug;
use crate::failures::fault::Fault;
use crate::oracle::Checked;
use crate::reports::shard_counters::{MoveStep, Situation};
use crate::runs::settings::ELECTION_TIMEOUT;

impl ShardSet {
    /// Called when a move has reached another step in this shard.
    pub(super) fn plan_fault_after_step(&mut self, shard: usize) {
        if self.checker.step_of(shard).is_none() && self.prng.chance(500) {
            // A part that was held back is most dangerous right after the end of its move.
            (0..self.worlds.len()).for_each(|other| self.restore_path(shard, other));
        }
        if self.options.bug == Some(Bug::AskWithoutClosing)
            && self.checker.step_of(shard) == Some(MoveStep::Sealed)
            && let Some(receiver) = self.checker.partner_of(shard).filter(|_| self.prng.chance(500))
        {
            self.delay_requests(shard, receiver);
            return self.enqueue_within(ELECTION_TIMEOUT.times(8), SetEvent::RestorePath(shard, receiver));
        }
        if self.settings.has_rare_faults_in_cleanup
            && self.checker.step_of(shard) == Some(MoveStep::Cleaning)
            && let Some(fault) = self.pick_rare_fault(shard)
        {
            return self.enqueue(Span(0), SetEvent::FaultOfKind(shard, fault));
        }
        // The two steps behind the seal are the shortest ones, and decide the move.
        let is_sealed = matches!(self.checker.step_of(shard), Some(MoveStep::Sealed | MoveStep::Adopted));
        if self.prng.chance(self.settings.faults_after_steps * if is_sealed { 3 } else { 1 }) {
            let partner = self.checker.partner_of(shard).filter(|_| self.prng.chance(400));
            let delay_max = Span(self.prng.pick(&[1, 2_000, 20_000]));
            self.enqueue_within(delay_max, SetEvent::Fault(partner.unwrap_or(shard)));
        }
    }

    /// Few runs have broken commands, and the cleanup is short, so the two hardly ever meet by chance.
    fn pick_rare_fault(&mut self, shard: usize) -> Option<Fault> {
        let of_shard = &self.worlds[shard].settings.injected_faults;
        let faults: Vec<Fault> =
            Fault::BROKEN_COMMANDS.into_iter().filter(|fault| of_shard.contains(fault)).collect();
        (!faults.is_empty()).then(|| self.prng.pick(&faults))
    }

    /// Injects one of the faults of a shard, or one between it and another shard.
    pub(super) fn inject_fault(&mut self, shard: usize) -> Checked {
        if self.recoveries.is_away(shard) {
            return Ok(());
        }
        if !self.prng.chance(300) {
            self.enqueue_within(ELECTION_TIMEOUT.times(6), SetEvent::Heal(shard));
            return self.worlds[shard].inject_next_fault();
        }
        let other = self.checker.partner_of(shard).unwrap_or(self.prng.place(self.worlds.len()));
        let fault = self.prng.pick(&[Fault::Partition, Fault::Refuse, Fault::Clog]);
        if other == shard || self.options.faults.as_ref().is_some_and(|faults| !faults.contains(&fault)) {
            return Ok(());
        }
        self.trace_line(|| format!("-- fault: {} from shard {shard} to shard {other}", fault.name()));
        match fault {
            Fault::Refuse => self.reset_links(shard, other),
            Fault::Clog => self.delay_requests(shard, other),
            _ => {
                self.checker.counters.count(Situation::LinkCut, true);
                self.links.cut.insert((shard, other));
            }
        }
        if fault != Fault::Refuse {
            self.enqueue_within(ELECTION_TIMEOUT.times(8), SetEvent::RestorePath(shard, other));
        }
        Ok(())
    }

    pub(super) fn inject_fault_of_kind(&mut self, shard: usize, fault: Fault) -> Checked {
        if self.recoveries.is_away(shard) {
            return Ok(());
        }
        self.worlds[shard].inject_fault_of_kind(fault)
    }

    /// The sender gives up its connections, but what it has sent arrives when the path is restored.
    fn delay_requests(&mut self, shard: usize, other: usize) {
        self.stall_links(shard, other);
        self.enqueue_within(Span(30_000), SetEvent::ResetLinks(shard, other));
    }

    /// Counts a fault if its shard takes part in a move.
    pub(super) fn count_fault(&mut self, shard: usize, fault: Fault) {
        if let Some(step) = self.checker.step_of(shard) {
            self.checker.counters.count_fault(fault, step);
        }
    }
}
