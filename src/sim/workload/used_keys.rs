//! The eviction policy `allkeys-lru` (C18): the leader chooses the keys to evict, so it has to know the reads
//! of all clients, also of those that are connected to followers.

use quorate_commands::Batch;
use quorate_raft::Term;
use quorate_store::{Database, EvictionPolicy, Key, Value};

use super::read_context::LearningLeader;
use crate::environment::world::World;
use crate::oracle::{Checked, fail};
use crate::runs::settings::ELECTION_TIMEOUT;

/// The unit in which a store measures how long a key was not used, in milliseconds.
const IDLE_UNIT: u64 = 64;

impl World {
    /// The present leader, if it has to learn which keys clients read: there is a memory limit with the
    /// policy `allkeys-lru`. A client stores the result with a new read, for `check_used_keys`.
    pub(crate) fn learning_leader(&self) -> Option<LearningLeader> {
        let limit = self.settings.memory_limit;
        if limit.bytes == 0 || limit.policy != EvictionPolicy::AllKeysLru {
            return None;
        }
        let (at, term) = self.latest_leader()?;
        let process_number = self.machines[at].process_number;
        Some(LearningLeader { at, process_number, term, clock: self.oracle.clock() })
    }

    /// The leader of the latest term, if it has one.
    pub(crate) fn latest_leader(&self) -> Option<(usize, Term)> {
        let term = |at: &usize| Some(self.machines[*at].process.as_ref()?.replica().status().term);
        let latest = (0..self.machines.len()).max_by_key(|at| term(at))?;
        let latest = term(&latest)?;
        let leader = (0..self.machines.len()).find(|at| self.leads(*at) && term(at) == Some(latest))?;
        Some((leader, latest))
    }

    /// C18, after a reply. Holders report their reads a moment later, and a fault can lose such a report.
    pub(crate) fn check_used_keys(
        &mut self,
        leader: &LearningLeader,
        read: &Batch,
        reply: &Value,
    ) -> Checked {
        if self.settings.holders == 0 {
            return self.check_leader_knows(leader, read, reply);
        }
        if !self.faults_stopped && self.settings.faults().is_empty() {
            self.unreported_reads.push_back((
                self.now + ELECTION_TIMEOUT,
                *leader,
                read.clone(),
                reply.clone(),
            ));
        }
        while let Some((_, leader, read, reply)) = self.unreported_reads.pop_front_if(|it| it.0 <= self.now) {
            self.check_leader_knows(&leader, &read, &reply)?;
        }
        Ok(())
    }

    /// After the reply to a `GET` or `MGET`, checks that the leader counts the keys as used since the
    /// read was created. `leader` is from that time. Does nothing if the leader has changed, since a later
    /// one does not know of the read.
    fn check_leader_knows(&mut self, leader: &LearningLeader, read: &Batch, reply: &Value) -> Checked {
        let Some(present) = self.learning_leader() else { return Ok(()) };
        if (LearningLeader { clock: leader.clock, ..present }) != *leader {
            return Ok(());
        }
        let read = read.commands().next().expect("every request has a command");
        let values = if let Value::Array(values) = reply { &values[..] } else { std::slice::from_ref(reply) };
        if !["get", "mget"].contains(&read.command.name) {
            return Ok(());
        }
        let process = self.machines[leader.at].process.as_ref().expect("it leads");
        if process.replica().status().applied.0 < self.oracle.committed() {
            // The read may be in an entry that a follower has committed and executed first (R35).
            return Ok(());
        }
        let store = process.replica().store();
        // The store rounds both times down to whole units, which can add one.
        let idle_max = store.clock().0.saturating_sub(leader.clock.0) / IDLE_UNIT + 1;
        let arguments = read.arguments();
        // A read of a missing key, or without permission, does not count as an access.
        let is_use = |value: &Value| !matches!(value, Value::Nil | Value::Error(_));
        let found = arguments.iter().zip(values).filter(|(_, value)| is_use(value));
        for (key, _) in found {
            self.sometimes.uses_learned += 1;
            let idle = u64::from(store.databases().get(Database::default()).idle(&Key::new(key)));
            if idle > idle_max {
                let key = key.escape_ascii();
                let text = format!("{key} was just read, but counts as unused for {} ms", idle * IDLE_UNIT);
                return fail("C18", format!("node {}: {text}", leader.at));
            }
        }
        Ok(())
    }
}
