//! `quorate shard forget`: removes shards that are lost for good.
//!
//! The new directory is written to the logs of the other shards. It only follows from their state, so a
//! command that was interrupted gives the slots to the same shards when it is run again.

use quorate_base::codec;
use quorate_client::RequestError;
use quorate_console::Failure;
use quorate_store::shards::{Departure, Directory, Shard, ShardId};

use super::balance::{self, Owners};
use super::operator::{Operator, foreign_keys, unknown};
use super::progress::note;
use super::requests::{change, failed, failure_of, repeat};

const IF_NOT_READY: &str = "Nothing was changed. All other shards must work, and must have finished their \
moves; if a further one is lost for good, name it too";

const IF_REACHED: &str = "Nothing was changed. If the nodes to forget still run, stop them, or use 'quorate \
shard remove' on a machine that can reach them. If they hang, a longer --timeout helps";

const IF_UNFINISHED: &str = "The shards were forgotten. Run this command again to wait for the others";

/// What keeps a shard from taking over slots. It must not have a part of their keys, and must not be about to
/// adopt any from a lost shard.
fn obstacle(shard: &Shard, lost: &[ShardId]) -> Option<&'static str> {
    let departure = shard.departure.as_ref().filter(|it| !lost.contains(&it.to));
    foreign_keys(shard).or(departure.map(|_| "has slots to move"))
}

/// The directory without the lost shards, and the data that is lost with them.
fn without(present: &Directory, lost: &[ShardId], others: &[&Shard]) -> (Directory, Vec<String>) {
    let (mut directory, mut losses) = (present.clone(), Vec::new());
    let is_waiting = |it: &&Departure| it.is_sealed && lost.contains(&it.to) && present.contains(it.to);
    for shard in others {
        // It still has the keys of its sealed slots, so it keeps those that no other shard has got since.
        let Some(Departure { to, slots, .. }) = shard.departure.as_ref().filter(is_waiting) else { continue };
        let third = others.iter().filter(|it| it.id != shard.id);
        let slots = third.fold(slots.clone(), |slots, it| slots.without(&present.slots_of(it.id)));
        if !slots.is_empty() {
            losses.push(format!("any writes to the slots {slots} since their move to the shard {to}"));
            directory.reassign(&slots, shard.id);
        }
    }
    for id in lost {
        let ids = others.iter().map(|shard| shard.id).chain([*id]);
        let owners: Owners = ids.map(|id| (id, directory.slots_of(id))).collect();
        if !owners[id].is_empty() {
            losses.push(format!("the keys of the slots {} in the shard {id}", owners[id]));
        }
        balance::drain(&owners, *id).iter().for_each(|it| directory.reassign(&it.slots, it.to));
        if directory.contains(*id) {
            directory.forget(*id);
        }
    }
    (directory, losses)
}

impl Operator {
    /// Removes these shards. All others must be available. `may_lose_keys`: also if they have slots.
    pub(super) fn forget(&mut self, lost: &[ShardId], may_lose_keys: bool) -> Result<(), Failure> {
        let mut others = Vec::new();
        // While this waits, a shard may name one that was unknown.
        while others.is_empty() || others != self.ids_without(lost) {
            self.check_lost(lost)?;
            others = self.ids_without(lost);
            if others.is_empty() {
                return Err(failed("--connect must name a shard that stays"));
            }
            self.wait_or_advise(&others, IF_NOT_READY, |shard, _| obstacle(shard, lost))?;
            self.confirm_loss(&others, lost)?;
        }
        // The waits do not query the lost shards. One may have returned meanwhile.
        self.shards.refresh_except(&others);
        self.check_lost(lost)?;
        let states: Vec<&Shard> = self.shards.states().collect();
        let (directory, losses) = without(&self.shards.directory, lost, &states);
        for (id, found) in &self.shards.found {
            found.state.as_ref().err().into_iter().for_each(|error| note(&format!("shard {id}: {error}")));
        }
        if !losses.is_empty() && !may_lose_keys {
            return Err(failed(format!(
                "nothing was changed, because this would be lost:\n  {}\n'quorate restore --rejoin' brings a \
                 shard back from a backup. To continue without this data, make sure that all its nodes are \
                 stopped, and add --force",
                losses.join("\n  ")
            )));
        }
        losses.iter().for_each(|loss| note(&format!("giving up {loss}")));
        let mut state = states[0].clone();
        state.directory = directory;
        self.tell(&others, &state, lost)?;
        let is_reported = |shard: &Shard| lost.iter().any(|id| shard.unreachable.contains(id));
        self.wait_or_advise(&others, IF_UNFINISHED, |shard, _| {
            obstacle(shard, &[]).or(is_reported(shard).then_some("still tries to reach a lost shard"))
        })
    }

    /// Fails unless each shard was removed already, or none of its nodes can be reached.
    fn check_lost(&self, lost: &[ShardId]) -> Result<(), Failure> {
        for id in lost {
            match self.shards.found.get(id).map(|found| &found.state) {
                Some(Err(RequestError::Connection(_))) => {}
                None if self.shards.directory.claim(*id).is_some() => {}
                None => return Err(unknown(*id)),
                // A node without a majority replies with an error.
                Some(_) => {
                    return Err(failed(format!(
                        "a node of the shard {id} still runs. 'quorate shard remove' keeps the keys of a \
                         shard that works, and 'quorate recover' brings one back from a single node"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Waits until none of these shards reaches a lost one. A shard that only this machine cannot reach would
    /// continue to serve its slots.
    fn confirm_loss(&mut self, ids: &[ShardId], lost: &[ShardId]) -> Result<(), Failure> {
        let timeout = self.timeout;
        for id in ids {
            // Probes are slow, and 0.4.0 has none. A shard that joins again announces itself to all others.
            let (name, client) = (id.to_string(), &mut self.found(*id)?.client);
            repeat(timeout, || {
                let state = client.state()?.map(|state| codec::encode(&state)).unwrap_or_default();
                client.request(&[b"SHARD.JOIN", name.as_bytes(), &state])
            })
            .map_err(|error| failure_of(&format!("shard {id}"), &error))?;
        }
        self.wait_or_advise(ids, IF_REACHED, |shard, _| {
            let is_reached = |id: &ShardId| shard.directory.contains(*id) && !shard.unreachable.contains(id);
            let reached = lost.iter().any(is_reached).then_some("has not confirmed the loss");
            reached.or(obstacle(shard, lost))
        })
    }

    /// Makes these shards merge the directory of a state.
    fn tell(&mut self, ids: &[ShardId], state: &Shard, lost: &[ShardId]) -> Result<(), Failure> {
        let (encoded, timeout) = (codec::encode(state), self.timeout);
        let knows = |shard: &Shard| !lost.iter().any(|id| shard.directory.contains(*id));
        for id in ids {
            let name = id.to_string();
            let words = [b"SHARD.JOIN", name.as_bytes(), &encoded];
            change(&mut self.found(*id)?.client, &words, timeout, |shard| shard.is_some_and(knows))
                .map_err(|error| failure_of(&format!("shard {id}"), &error))?;
        }
        Ok(())
    }
}
