//! What a world does differently as a shard.

use quorate_commands::Batch;
use quorate_group::{ClientBatch, Requester};

use crate::environment::world::World;
use crate::reports::excuse::Excuse;

/// Parts of the errors for requests that need another shard.
const ERRORS_ABOUT_OTHERS: [&str; 4] = [
    "functions and settings of the others",
    "moving to a shard that does not answer",
    "of users, functions or settings",
    "the change was executed",
];

impl World {
    /// C20: whether this error is about another shard, whose faults are not hidden.
    pub(crate) fn blames_other_shard(&self, error: &[u8]) -> bool {
        let has = |part: &str| String::from_utf8_lossy(error).contains(part);
        let is_excused = self.settings.shard.is_some() && ERRORS_ABOUT_OTHERS.into_iter().any(has)
            || has("its shard has no TCP address") && self.awaits_recovered_shard();
        if is_excused {
            self.coverage.excuse(Excuse::OtherShardSilent);
        }
        is_excused
    }

    /// Whether another shard has lost all its nodes, and the new ones have not announced their addresses.
    fn awaits_recovered_shard(&self) -> bool {
        let Some(own) = self.oracle.committed_store().shard() else { return false };
        own.directory.shards().any(|(id, claim)| {
            id != own.id
                && own.directory.generation(id) > 0
                && claim.nodes.iter().all(|node| node.any_address().is_empty())
        })
    }

    /// Writes an entry without an effect. A shard has no clients of its own, and may own no slots.
    pub(crate) fn grow_log_of_shard(&mut self) {
        let leader = (0..self.machines.len()).find(|at| self.leads(*at) && !self.machines[*at].is_paused);
        let Some(at) = leader.filter(|_| self.settings.shard.is_some()) else { return };
        let batch = ClientBatch::new(Batch::one(&["del", &format!("test:{}", "x".repeat(500))]));
        let (now, node) = (self.local_time(at), &mut self.running(at).node);
        node.group.request(now, Requester::Nobody, batch, &mut node.peers);
        // The deferred commands of idle workers get their timestamps now, too.
        self.machines[at].unwritten_since.get_or_insert(self.now);
        self.schedule_turn(at);
    }
}
