//! Requests for keys and fields that expire, and the check that no read returns an expired key (C30).

use quorate_commands::Batch;
use quorate_store::{Database, Key, Keyspace, Rule, Value};

use super::read_context::ExpiredValue;
use super::requests::EXPIRING;
use crate::bugs::bug::Bug;
use crate::environment::world::World;
use crate::oracle::{Checked, fail};

impl World {
    /// A read of a key whose time has passed on all nodes, but which no log entry has deleted yet.
    pub(crate) fn read_of_expired_key(&mut self) -> Option<(Batch, ExpiredValue)> {
        let leader = self.latest_leader()?;
        let replica = |at: usize| Some(self.machines[at].process.as_ref()?.replica());
        let store = replica(leader.0)?.store();
        let next = store.next_expiry().filter(|_| store.version().has(Rule::TimeWithReadIndex))?;
        let time_of = |at: usize| Some(replica(at)?.time(self.local_time(at).monotonic));
        let time = (0..self.machines.len()).filter_map(time_of).min().filter(|time| next <= *time)?;
        let space = store.databases().get(Database::default());
        let is_expired = |key: &Key| space.peek(key).is_some_and(|entry| entry.is_expired(time));
        let key = |number| Key::new(format!("{}{number}", char::from(EXPIRING)).as_bytes());
        let key = (0..self.settings.clients.keys).map(key).find(is_expired)?;
        let value = Value::bytes(space.string(&key).ok()??);
        self.prng.chance(500).then(|| (Batch::one(&[b"get", key.as_bytes()]), ExpiredValue { leader, value }))
    }

    /// C30: checks the reply to such a read.
    pub(crate) fn check_expired_value(&self, expired: &ExpiredValue, reply: &Value) -> Checked {
        if *reply == expired.value && self.latest_leader() == Some(expired.leader) {
            return fail("C30", format!("a read returns {reply:?}, which had expired before it was sent"));
        }
        Ok(())
    }

    /// Sometimes, a write for a hash with fields that expire. `oracle::fields` checks it.
    pub(crate) fn random_field_request(&mut self) -> Option<Batch> {
        let leader = self.latest_leader().and_then(|(at, _)| self.machines[at].process.as_ref());
        let space = leader.map(|it| it.replica().store().databases().get(Database::default()));
        let is_wanted = self.settings.tested_bug == Some(Bug::ShowExpiredFields)
            || space.is_some_and(Keyspace::has_hidden_fields);
        let share = if is_wanted { 500 } else { 100 };
        let clients = &self.settings.clients;
        // A client that is not authenticated can only send short commands.
        if !clients.has_collections || clients.has_users || !self.prng.chance(share) {
            return None;
        }
        let key = format!("{}h{}", char::from(EXPIRING), self.prng.below(2));
        let (field, time) = (self.prng.below(6), 1 + self.prng.below(5));
        let line = match self.prng.below(3) {
            0 => format!("hsetex {key} PX {time} FIELDS 5 0 v 1 v 2 v 3 v 4 v"),
            1 => format!("hsetnx {key} {field} v"),
            _ => format!("hdel {key} {field}"),
        };
        Some(Batch::one(&line.split(' ').collect::<Vec<_>>()))
    }
}
