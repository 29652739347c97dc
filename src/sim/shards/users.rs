//! Changes of a user that clients send to any shard: their check, and a fault that is aimed at them.

use quorate_base::time::Span;
use quorate_store::Store;

use super::set::{SetEvent, ShardSet};
use super::workload::{USER, change_of_user};
use crate::failures::fault::Fault;
use crate::oracle::{Checked, fail};
use crate::reports::shard_counters::Situation;
use crate::runs::settings::ELECTION_TIMEOUT;

/// A follower that has received nothing since a new shard has joined.
#[derive(Clone, Copy, Debug)]
pub(super) struct CutOffFollower {
    shard: usize,
    at: usize,
    new_shard: usize,
}

impl ShardSet {
    /// Called when a shard has joined. May cut off a follower of another one.
    pub(super) fn hide_join_from_follower(&mut self, new_shard: usize) {
        let is_allowed = self.options.faults.as_ref().is_none_or(|faults| faults.contains(&Fault::Isolate));
        if !self.settings.changes_user || !is_allowed || self.faults_stopped || new_shard == 0 {
            return;
        }
        let shard = self.prng.place(new_shard);
        let world = &mut self.worlds[shard];
        let (nodes, at) = (world.machines.len(), self.prng.place(world.machines.len()));
        let allows_any_fault = !world.settings.hides_failures && !world.settings.is_fast;
        if nodes >= 3 && allows_any_fault && !world.leads(at) {
            world.network.cut.extend((0..nodes).filter(|other| *other != at).map(|other| (other, at)));
            self.cut_off = Some(CutOffFollower { shard, at, new_shard });
            self.trace_line(|| format!("-- fault: node {at} of shard {shard} misses a join"));
            self.enqueue(ELECTION_TIMEOUT.times(30), SetEvent::Heal(shard));
        }
    }

    /// Once the new shard serves slots, that follower gets a change, which cannot reach the new shard.
    pub(super) fn change_user_at_cut_off_follower(&mut self) {
        let Some(CutOffFollower { shard, at, new_shard }) = self.cut_off else { return };
        let serves = self.checker.shard(new_shard).is_some_and(|it| !it.slots().is_empty());
        let idle = (0..self.clients.len() - 1).find(|client| self.clients[*client].is_idle());
        let Some(client) = idle.filter(|_| serves && !self.faults_stopped) else { return };
        self.cut_off = None;
        self.checker.counters.count(Situation::JoinMissed, true);
        self.send_at_once(client, (shard, at), change_of_user(self.last_request + 1));
        self.links.cut.insert((shard, new_shard));
        self.enqueue_within(ELECTION_TIMEOUT.times(8), SetEvent::RestorePath(shard, new_shard));
        self.enqueue_within(Span(20_000), SetEvent::Heal(shard));
    }
}

/// M10: a shard that serves slots has the key pattern that each confirmed change has added.
pub(super) fn check_user(at: usize, store: &Store, confirmed: &[Vec<u8>]) -> Checked {
    if store.shard().is_none_or(|shard| shard.slots().is_empty()) {
        return Ok(());
    }
    let patterns = store.users().get(USER).map_or(&[][..], |user| &user.permissions.keys);
    match confirmed.iter().find(|rule| !patterns.iter().any(|it| it.pattern[..] == rule[1..])) {
        Some(rule) => fail("M10", format!("the user of shard {at} lacks the rule {}", rule.escape_ascii())),
        None => Ok(()),
    }
}
