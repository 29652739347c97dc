//! The log entries by which leaders move slots and exchange their directories.
//!
//! An operation can be outdated when it is executed, for example if a former leader has sent it. So each
//! checks the state to which it applies.

use std::ops::Bound;

use quorate_base::codec;
use quorate_base::limits::{
    FLUSH_PAUSE_MILLISECONDS, SHARD_PROBLEM_BYTES_MAX, SHARDS_MAX, SLOT_BYTES_DELETED_PER_STEP,
    SLOT_KEYS_DELETED_PER_STEP, SLOT_KEYS_VISITED_PER_STEP,
};
use quorate_base::lower_limits;
use serde::{Deserialize, Serialize};

use super::directory::{Directory, ShardId, ShardNode};
use super::error::ShardError;
use super::part::Part;
use super::relay::RelayedMessage;
use super::sharing::Exchange;
use super::slot_set::SlotSet;
use super::state::{Arrival, Cleanup, Departure, Move, Shard};
use crate::Rule;
use crate::keys::keyspace::Keyspace;
use crate::state_machine::Store;
use crate::types::{ClusterTime, Database};
use crate::value::Value;

/// A change of the state of a shard. Its leader creates the first kinds, and other shards send the rest.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// Sets the nodes in the claim of this shard.
    Claim(#[serde(deserialize_with = "quorate_base::bounded::list")] Vec<ShardNode>),
    /// Sets [`Shard::problem`] and [`Shard::unreachable`].
    Report(
        #[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>,
        #[serde(deserialize_with = "quorate_base::bounded::list")] Vec<ShardId>,
    ),
    /// Gives up the plan for this reason.
    GiveUp(#[serde(deserialize_with = "quorate_base::bounded::text")] Box<str>),
    /// Begins the first move of the plan. Returns the number of the departure; nil if there is none to begin.
    Depart,
    /// Seals the slots of this departure.
    Seal(u64),
    /// Ends this departure. If its slots are sealed, that needs the verdict: the directory that the receiver
    /// has returned for the last part or for [`Operation::Close`].
    Conclude(u64, Option<Directory>),
    /// Deletes the next keys of slots that belong to other shards.
    Clean,
    /// Takes over what is new in another directory. Returns the result.
    Merge(Directory),
    /// Begins an arrival from this shard, with the number and the slots of its departure, and its directory.
    /// Returns nil if the sender must try again later.
    Begin(ShardId, u64, SlotSet, Directory),
    /// Stores keys of the arrival. The last part makes this shard their owner, and returns its directory.
    Store(Part),
    /// Ends the moves from this shard up to this number, for ever. Returns the directory. See also
    /// [`Operation::ask_for_time`].
    Close(ShardId, u64),
    /// Compares, returns or stores users, functions and settings.
    Share(Exchange),
    /// Publishes the messages of this shard that are new. Returns the position of its last one.
    Publish(ShardId, #[serde(deserialize_with = "quorate_base::bounded::list")] Vec<RelayedMessage>),
    /// Like [`Operation::Depart`], but with at most this number of slots, beginning with the lowest.
    DepartWith(usize),
    /// All other shards have confirmed the slots of this one after its recovery.
    Confirm,
}

impl Operation {
    /// The request for the cluster time and its offset from the wall clocks, which a shard answers with two
    /// integers. Before cluster version 7, it returns its directory: no move has the number 0.
    pub fn ask_for_time(from: ShardId) -> Operation {
        Operation::Close(from, 0)
    }

    /// Whether another shard may send it.
    pub fn is_for_other_shard(&self) -> bool {
        matches!(
            self,
            Operation::Merge(_) | Operation::Begin(..) | Operation::Store(_) | Operation::Close(..)
        ) || self.is_about_sharing() && *self != Operation::Share(Exchange::Complete)
    }

    /// Whether it is about users, functions, settings or messages, and not about slots.
    pub fn is_about_sharing(&self) -> bool {
        matches!(self, Operation::Share(_) | Operation::Publish(..))
    }
}

impl Store {
    /// Executes an operation, and returns its reply.
    ///
    /// # Errors
    ///
    /// If it is outdated or invalid.
    pub fn execute_on_shard(&mut self, operation: Operation) -> Result<Value, ShardError> {
        if !matches!(operation, Operation::Report(..) | Operation::Clean) {
            self.check_not_replaced()?;
        }
        match operation {
            Operation::Claim(nodes) if nodes.iter().all(ShardNode::is_valid) => {
                self.change_shard(|shard| shard.change_claim(|claim| claim.nodes = nodes))?;
            }
            Operation::Claim(_) => return Err(ShardError::new("invalid address")),
            Operation::Report(text, mut unreachable) => self.change_shard(|shard| {
                unreachable.truncate(SHARDS_MAX);
                (shard.problem, shard.unreachable) = (Shard::shorten(&text), unreachable);
            })?,
            Operation::GiveUp(text) => {
                self.change_shard(|shard| shard.failure = Shard::shorten(&text))?;
                self.cancel_moves()?;
            }
            Operation::Depart => return self.depart(usize::MAX),
            Operation::DepartWith(count) if self.version().has(Rule::MovesInBatches) => {
                return self.depart(count.max(1));
            }
            Operation::Confirm if self.version().has(Rule::ShardRecoveries) => {
                self.change_shard(Shard::confirm)?;
            }
            Operation::DepartWith(_) | Operation::Confirm => {
                return Err(ShardError::new("invalid operation"));
            }
            Operation::Seal(number) => self.seal(number)?,
            Operation::Conclude(number, verdict) => self.conclude(number, verdict.as_ref())?,
            Operation::Clean => self.clean()?,
            Operation::Merge(directory) => {
                self.merge_directory(&directory)?;
                // Otherwise the reply would pass for that of the new nodes.
                self.check_not_replaced()?;
                return self.encoded_directory();
            }
            Operation::Begin(from, number, slots, directory) => {
                return self.begin(from, number, slots, &directory);
            }
            Operation::Store(part) => {
                self.store_part(&part)?;
                if part.is_last {
                    self.adopt()?;
                    return self.encoded_directory();
                }
            }
            Operation::Share(_) | Operation::Publish(..) if self.shard().is_none() => {
                return Err(ShardError::no_shard());
            }
            Operation::Share(exchange) => return Ok(self.exchange(exchange)),
            Operation::Publish(..)
                if self.versions().is_joining && self.version().has(Rule::MessagesNeedSharedUsers) =>
            {
                return Err(ShardError::new("this shard waits for the users of the others"));
            }
            Operation::Publish(from, messages) => return Ok(self.receive_messages(from, &messages)),
            Operation::Close(from, number) => return self.close(from, number),
        }
        Ok(Value::Okay)
    }

    fn begin(
        &mut self,
        from: ShardId,
        number: u64,
        slots: SlotSet,
        directory: &Directory,
    ) -> Result<Value, ShardError> {
        let known = &self.shard().ok_or_else(ShardError::no_shard)?.directory;
        if self.version().has(Rule::ShardRecoveries) && known.has_replaced(from, directory) {
            return Err(ShardError::new(format!("these nodes of the shard {from} were replaced")));
        }
        self.merge_directory(directory)?;
        // Otherwise it could serve the slots without their password, or without their functions.
        if self.versions().is_joining {
            return Ok(Value::Nil);
        }
        let clock = self.clock();
        self.change_shard(|shard| shard.begin_arrival(from, number, slots, clock))?
    }

    fn close(&mut self, from: ShardId, number: u64) -> Result<Value, ShardError> {
        let shard = self.shard().ok_or_else(ShardError::no_shard)?;
        if number == 0 && self.version().has(Rule::ExactMoves) {
            let numbers = [self.clock().0.cast_signed(), self.wall_offset().milliseconds];
            return Ok(Value::Array(numbers.map(Value::Integer).into()));
        }
        // The old nodes may have adopted the slots, and have passed them on.
        if shard.recovery.is_unconfirmed {
            return Err(ShardError::new("this shard was recovered, and waits for all others"));
        }
        self.change_shard(|shard| shard.close(from, number))?;
        self.encoded_directory()
    }

    fn conclude(&mut self, number: u64, verdict: Option<&Directory>) -> Result<(), ShardError> {
        verdict.iter().try_for_each(|directory| self.merge_directory(directory))?;
        let has_ended = |it: &mut Departure| it.number == number && (verdict.is_some() || !it.is_sealed);
        let knows_recoveries = self.version().has(Rule::ShardRecoveries);
        self.change_shard(|shard| {
            if let Some(ended) = shard.departure.take_if(has_ended)
                && ended.is_sealed
                && knows_recoveries
                && !shard.recovery.is_unconfirmed
            {
                // A recovery of the receiver can bring back an adoption, even one that was not committed.
                shard.directory.outdo_adoption(&ended.slots, shard.id);
            }
        })
    }

    fn encoded_directory(&self) -> Result<Value, ShardError> {
        Ok(Value::Bytes(codec::encode(&self.shard().ok_or_else(ShardError::no_shard)?.directory).into()))
    }

    fn depart(&mut self, slots_max: usize) -> Result<Value, ShardError> {
        let clock = self.clock();
        self.change_shard(|shard| {
            let Some(Move { to, slots }) = shard.plan.first().filter(|_| shard.departure.is_none()) else {
                return Value::Nil;
            };
            // With the clock, the numbers continue to grow after the shard was restored from a backup.
            let number = shard.last_departure.saturating_add(1).max(clock.0);
            let slots = slots.iter().take(slots_max).collect();
            shard.departure = Some(Departure { number, to: *to, slots, is_sealed: false });
            shard.last_departure = number;
            Value::Integer(number.cast_signed())
        })
    }

    fn seal(&mut self, number: u64) -> Result<(), ShardError> {
        self.change_shard(|shard| {
            let departure = shard.departure.as_mut().filter(|departure| departure.number == number);
            departure.map(|departure| departure.is_sealed = true).ok_or_else(ShardError::ended)
        })??;
        // The next owner does not know which clients have cached values.
        self.outdate_all_keys();
        Ok(())
    }

    /// Makes this shard the owner of the slots that have arrived.
    fn adopt(&mut self) -> Result<(), ShardError> {
        self.change_shard(|shard| {
            let Some(Arrival { from, number, slots, .. }) = shard.arrival.take() else { return };
            shard.directory.assign(&slots, shard.id);
            shard.close(from, number);
        })?;
        // For WATCH: keys of these slots may have been created and deleted while another shard owned them.
        self.databases_mut().change(Database::default(), Keyspace::mark_all_deleted);
        Ok(())
    }

    /// Takes over what is new in another directory. It may show that sealed slots were adopted.
    pub(super) fn merge_directory(&mut self, other: &Directory) -> Result<(), ShardError> {
        // It would serve these slots without their password.
        if self.versions().is_joining && self.shard().is_some_and(|it| !other.slots_of(it.id).is_empty()) {
            return Err(ShardError::new("a shard cannot own slots before it has the users of the others"));
        }
        self.check_not_replaced()?;
        let knows_recoveries = self.version().has(Rule::ShardRecoveries);
        let outdoes_removed = self.version().has(Rule::RemovalAfterRecovery);
        let has_new_slots = self.change_shard(|shard| {
            if knows_recoveries && shard.yield_to_successor(other) {
                return true;
            }
            let earlier = shard.directory.clone();
            let (before, claim) = (shard.slots(), earlier.claim(shard.id).cloned());
            shard.directory.merge(other);
            // A shard that was restored from a backup must outdo its own later claims.
            if let Some(claim) = claim.filter(|claim| Some(claim) != shard.directory.claim(shard.id)) {
                shard.change_claim(|merged| merged.nodes = claim.nodes);
            }
            let after = shard.slots();
            if outdoes_removed {
                shard.outdo_removed_receiver();
            }
            shard.end_impossible_moves(&before, &after);
            if knows_recoveries {
                shard.follow_recoveries(&earlier);
            }
            after != before
        })?;
        if has_new_slots {
            self.outdate_all_keys();
        }
        Ok(())
    }

    fn clean(&mut self) -> Result<(), ShardError> {
        let shard = self.shard().ok_or_else(ShardError::no_shard)?;
        let Some(Cleanup { slots, next }) = &shard.cleanup else { return Ok(()) };
        let space = self.databases().get(Database::default());
        let mut keys = space.scan(next.as_ref().map_or(Bound::Unbounded, Bound::Included));
        let visited = keys.by_ref().take(lower_limits::for_work(SLOT_KEYS_VISITED_PER_STEP).max(1));
        let counts_bytes = self.version().has(Rule::MovesInBatches);
        let (mut foreign, mut bytes) = (Vec::new(), 0);
        for (key, entry) in visited.filter(|(key, _)| slots.contains_key(key.as_bytes())) {
            foreign.push(key.to_key());
            bytes += if counts_bytes { entry.sizes(key).counted } else { 0 };
            if foreign.len() >= SLOT_KEYS_DELETED_PER_STEP || bytes >= SLOT_BYTES_DELETED_PER_STEP {
                break;
            }
        }
        let cleanup =
            keys.next().map(|(next, _)| Cleanup { slots: slots.clone(), next: Some(next.to_key()) });
        drop(keys);
        let delete = |space: &mut Keyspace| foreign.iter().for_each(|key| drop(space.take(key)));
        self.databases_mut().change(Database::default(), delete);
        self.change_shard(|shard| shard.cleanup = cleanup)
    }
}

impl Shard {
    /// A text as [`Shard::problem`] and [`Shard::failure`] store it: short, and on one line.
    pub fn shorten(text: &str) -> Box<str> {
        let printable = text.chars().map(|character| if character.is_control() { ' ' } else { character });
        printable.take(SHARD_PROBLEM_BYTES_MAX / 4).collect()
    }

    fn begin_arrival(
        &mut self,
        from: ShardId,
        number: u64,
        slots: SlotSet,
        clock: ClusterTime,
    ) -> Result<Value, ShardError> {
        if self.has_left() || self.is_closed(from, number) {
            return Err(ShardError::ended());
        }
        self.close(from, number.saturating_sub(1));
        // This shard may not know yet that it has lost these slots, or may still have their old keys.
        let is_ready = self.arrival.is_none()
            && !self.recovery.is_unconfirmed
            && self.flushed_at.is_none_or(|at| clock.0.saturating_sub(at.0) >= FLUSH_PAUSE_MILLISECONDS)
            && slots.without(&self.directory.slots_of(from)).is_empty()
            && self.cleanup.as_ref().is_none_or(|cleanup| !cleanup.slots.overlaps(&slots));
        if !is_ready || from == self.id {
            return Ok(Value::Nil);
        }
        self.arrival = Some(Arrival {
            from,
            number,
            slots,
            parts: 0,
            progress: 0,
            has_evictions: false,
            pieces: Vec::new(),
            pieces_hash: 0,
        });
        Ok(Value::Okay)
    }

    /// Called after a merge, with the slots that this shard has owned before and after it.
    fn end_impossible_moves(&mut self, before: &SlotSet, after: &SlotSet) {
        let lost = before.without(after);
        if !lost.is_empty() {
            // A shard that was thought to be lost has the only copy of its keys.
            if !self.directory.is_forgotten(self.id) {
                self.abandon(&lost);
            }
            self.plan.iter_mut().for_each(|planned| planned.slots = planned.slots.without(&lost));
            self.plan.retain(|planned| !planned.slots.is_empty());
        }
        // A directory in which the receiver has left has all its adoptions, or outdoes them, and no further
        // one can follow.
        let directory = &self.directory;
        self.departure.take_if(|it| it.slots.overlaps(&lost) || !directory.contains(it.to));
        if let Some(gone) = self.plan.iter().find(|planned| !directory.contains(planned.to)) {
            self.failure = format!("the shard {} was removed", gone.to).into();
            self.plan.retain(|planned| directory.contains(planned.to));
        }
        if self.arrival.as_ref().is_some_and(|it| !it.slots.without(&directory.slots_of(it.from)).is_empty())
        {
            self.refuse_arrival();
        }
        // A shard only learns from others that it owns a slot after a restore, or the loss of a shard.
        if let Some(cleanup) = self.cleanup.as_mut().filter(|cleanup| cleanup.slots.overlaps(after)) {
            cleanup.slots = cleanup.slots.without(after);
        }
    }
}
