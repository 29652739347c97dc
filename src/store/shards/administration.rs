//! What an operator can ask a shard to do. These functions only change its state; its leader does the rest.

use super::directory::{Directory, ShardId};
use super::error::ShardError;
use super::items::Versions;
use super::state::{Move, SetId, Shard};
use crate::Rule;
use crate::state_machine::Store;
use crate::types::Database;

impl Store {
    /// Makes this cluster the first shard of a new set. It owns all slots.
    ///
    /// # Errors
    ///
    /// If it is a shard already, or has keys in other databases than 0.
    pub fn enable_shards(&mut self, id: ShardId, set: SetId) -> Result<(), ShardError> {
        self.check_unsharded()?;
        if let Some(database) = Database::all().skip(1).find(|it| self.databases().get(*it).len() > 0) {
            let number = database.number();
            return Err(ShardError::new(format!("database {number} has keys; shards only have database 0")));
        }
        self.set_shard(Some(Shard::new(id, set, Directory::of_first(id))));
        self.share_all();
        Ok(())
    }

    /// Makes this cluster a shard without slots, in the set of another shard. If it belongs to that set
    /// already, it learns what the other one knows, such as new addresses, and announces itself again.
    ///
    /// # Errors
    ///
    /// If it has keys, or belongs to another set.
    pub fn join_shards(&mut self, id: ShardId, other: &Shard) -> Result<(), ShardError> {
        if self.shard().is_some_and(|shard| shard.set == other.set && !shard.has_left()) {
            self.merge_directory(&other.directory)?;
            return self.change_shard(|shard| shard.change_claim(|_| {}));
        }
        let is_stranded = self.versions == Versions::of_new_shard()
            && self.shard().is_some_and(|shard| shard.set != other.set && !shard.has_left());
        if !is_stranded || !self.version().has(Rule::SecondJoin) {
            self.check_unsharded()?;
        }
        if self.databases().entries() > 0 {
            return Err(ShardError::new("this cluster has keys; a new shard must be empty"));
        }
        if other.directory.claim(id).is_some() {
            return Err(ShardError::new(format!("another shard has the id {id}")));
        }
        if other.directory.is_full() {
            return Err(ShardError::new("there are too many shards"));
        }
        let mut shard = Shard::new(id, other.set, other.directory.clone());
        shard.change_claim(|_| {});
        self.set_shard(Some(shard));
        self.versions = Versions::of_new_shard();
        Ok(())
    }

    fn check_unsharded(&self) -> Result<(), ShardError> {
        match self.shard() {
            None => Ok(()),
            Some(shard) if shard.has_left() => {
                Err(ShardError::new("this shard was removed; start its nodes with empty data directories"))
            }
            Some(shard) => Err(ShardError::new(format!("this cluster is already the shard {}", shard.id))),
        }
    }

    /// Adds a move to the plan.
    ///
    /// # Errors
    ///
    /// If the receiver is unknown, a slot belongs to another shard or is in the plan already, or a recovery
    /// is not complete.
    pub fn plan_move(&mut self, wanted: Move) -> Result<(), ShardError> {
        self.change_shard(|shard| {
            if let Some(problem) = shard.recovery_problem() {
                return Err(ShardError::new(problem));
            }
            if wanted.to == shard.id || !shard.directory.contains(wanted.to) {
                return Err(ShardError::new(format!("{} is not the id of another shard", wanted.to)));
            }
            if wanted.slots.is_empty() || !wanted.slots.without(&shard.slots()).is_empty() {
                return Err(ShardError::new(format!("the shard {} does not own all these slots", shard.id)));
            }
            if shard.plan.iter().any(|planned| planned.slots.overlaps(&wanted.slots)) {
                return Err(ShardError::new("some of these slots are moving already"));
            }
            shard.plan.push(wanted);
            shard.failure = Box::default();
            Ok(())
        })?
    }

    /// Removes all moves from the plan. One whose slots are sealed may still happen.
    ///
    /// # Errors
    ///
    /// If this cluster is not a shard.
    pub fn cancel_moves(&mut self) -> Result<(), ShardError> {
        self.change_shard(|shard| {
            shard.plan.clear();
            shard.departure.take_if(|departure| !departure.is_sealed);
        })
    }

    /// Removes this shard from its set. The last shard becomes a cluster without shards.
    ///
    /// # Errors
    ///
    /// If there are other shards, and this one owns slots, or may own some that its recovery has missed.
    pub fn leave_shards(&mut self) -> Result<(), ShardError> {
        self.check_not_replaced()?;
        let shard = self.shard().ok_or_else(ShardError::no_shard)?;
        let is_alone = shard.directory.shards().map(|(id, _)| id).eq([shard.id]);
        if is_alone && shard.departure.is_none() && shard.hidden().is_none() {
            self.set_shard(None);
            return Ok(());
        }
        if !shard.slots().is_empty() {
            return Err(ShardError::new(format!("the shard {} still owns slots", shard.id)));
        }
        if self.version().has(Rule::RemovalAfterRecovery)
            && let Some(problem) = shard.recovery_problem()
        {
            return Err(ShardError::new(problem));
        }
        self.change_shard(|shard| {
            shard.refuse_arrival();
            shard.change_claim(|claim| claim.has_left = true);
        })
    }

    /// Must be called when all keys were deleted. A move in progress has then lost its copies, or has copies
    /// of deleted keys, so it begins again.
    pub fn restart_moves(&mut self) {
        let flushed_at = self.version().has(Rule::PauseAfterFlush).then_some(self.clock());
        // Without shards, there is nothing to do.
        let _ = self.change_shard(|shard| {
            shard.flushed_at = flushed_at;
            shard.refuse_arrival();
            shard.departure.take_if(|departure| !departure.is_sealed);
        });
    }
}
