//! What becomes of a shard that is restored from a backup: a part of a new set, or of its old one again.

use xxhash_rust::xxh3::xxh3_64;

use super::directory::Directory;
use super::error::ShardError;
use super::operations::Operation;
use super::slot_set::SlotSet;
use super::state::SetId;
use crate::state_machine::Store;

impl Store {
    /// Moves this shard to a new set, which the other shards of the backup get, too. It forgets all
    /// addresses, so it neither contacts the old shards nor sends clients to them.
    ///
    /// Sealed slots stay here: in a backup of all shards, their receiver has not adopted them.
    ///
    /// # Errors
    ///
    /// If this cluster is not a shard.
    pub fn restore_to_new_set(&mut self) -> Result<(), ShardError> {
        self.forget_moves()?;
        self.change_shard(|shard| {
            shard.set = SetId(xxh3_64(&shard.set.0.to_le_bytes()));
            (shard.departure, shard.recovery.is_unconfirmed, shard.recovery.is_replaced) =
                (None, false, false);
            shard.directory.forget_nodes();
        })
    }

    /// Prepares this shard to replace itself in its set. `live` is what the other shards know. Returns the
    /// slots that it has got since the backup, whose keys are lost.
    ///
    /// Sealed slots that `live` leaves here stay sealed until their receiver gives its verdict.
    ///
    /// # Errors
    ///
    /// If this cluster is not a shard.
    pub fn restore_to_old_set(&mut self, live: &Directory) -> Result<SlotSet, ShardError> {
        let slots = |store: &Store| store.shard().map(|shard| shard.slots()).unwrap_or_default();
        let before = slots(self);
        self.forget_moves()?;
        // The shard may have been recovered since the backup.
        let lost = self.change_shard(|shard| {
            let later = live.claim(shard.id).map_or(0, |claim| claim.counter);
            if live.contains(shard.id) && live.generation(shard.id) > shard.directory.generation(shard.id) {
                shard.change_claim(|claim| claim.counter = later);
            }
            std::mem::take(&mut shard.recovery).lost
        })?;
        self.merge_directory(live).map_err(|ShardError(cause)| {
            ShardError::new(format!("{cause}. Use a later backup of this shard, or 'quorate shard forget'"))
        })?;
        // The caller tells the user about these slots.
        self.resume_shard()?;
        Ok(slots(self).without(&before.without(&lost)))
    }

    /// Ends the moves that can be ended without another shard, and deletes the keys of other shards.
    pub(super) fn forget_moves(&mut self) -> Result<(), ShardError> {
        self.cancel_moves()?;
        self.change_shard(|shard| {
            shard.refuse_arrival();
            (shard.problem, shard.unreachable, shard.failure) = Default::default();
        })?;
        // Otherwise these keys would appear if the shard learned that it owns their slots.
        while self.shard().is_some_and(|shard| shard.cleanup.is_some()) {
            self.execute_on_shard(Operation::Clean)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::codec;
    use quorate_base::time::WallClock;

    use super::super::{Exchange, Move, ShardId, ShardNode, SlotCopy};
    use super::*;
    use crate::{ClusterTime, Database, Expiry, Key, Keyspace, Value};

    /// It has the key `bar`, but not `foo`.
    const MOVING: &str = "0-6000";

    fn execute(store: &mut Store, operation: Operation) -> Value {
        store.execute_on_shard(operation).unwrap()
    }

    fn directory(store: &Store) -> Directory {
        store.shard().unwrap().directory.clone()
    }

    /// Two shards in a move that is sealed, and the operation that completes it.
    fn sealed_move() -> (Store, Store, Operation) {
        let (mut one, mut other) = (Store::latest(), Store::latest());
        for key in ["foo", "bar"] {
            let put = |space: &mut Keyspace| space.put(Key::from(key), vec![1].into(), Expiry::Never);
            one.databases_mut().change(Database::default(), put);
        }
        one.enable_shards(ShardId(1), SetId(7)).unwrap();
        let [peer_address, client_address, tls_address] = ["tcp:live:1", "live:2", ""].map(Box::from);
        let node = ShardNode { id: 1, peer_address, client_address, tls_address, has_failed: false };
        execute(&mut one, Operation::Claim(vec![node]));
        other.join_shards(ShardId(2), one.shard().unwrap()).unwrap();
        execute(&mut other, Operation::Share(Exchange::Complete));
        execute(&mut one, Operation::Merge(directory(&other)));
        one.plan_move(Move { to: ShardId(2), slots: SlotSet::parse(MOVING).unwrap() }).unwrap();
        execute(&mut one, Operation::Depart);
        let departure = one.shard().unwrap().departure.clone().unwrap();
        let (number, slots) = (departure.number, departure.slots.clone());
        execute(&mut other, Operation::Begin(ShardId(1), number, slots, directory(&one)));
        let mut copy = SlotCopy::new(ShardId(1), departure);
        execute(&mut other, Operation::Store(copy.next_part(&one, ClusterTime(0))));
        execute(&mut one, Operation::Seal(number));
        let last = Operation::Store(copy.next_part(&one, ClusterTime(0)));
        (one, other, last)
    }

    #[test]
    fn a_backup_under_a_seal_becomes_a_set_without_moves_and_addresses() {
        let (mut one, mut other, _) = sealed_move();
        assert_eq!(other.databases().entries(), 1);
        for store in [&mut one, &mut other] {
            store.restore_to_new_set().unwrap();
            let shard = store.shard().unwrap();
            assert!(shard.plan.is_empty() && shard.departure.is_none() && shard.hidden().is_none());
            assert!(!codec::encode(&**shard).windows(4).any(|bytes| bytes == b"live"));
        }
        assert_eq!([&one, &other].map(|store| store.databases().entries()), [2, 0]);
        assert_eq!(one.shard().unwrap().slots(), SlotSet::all());
        assert!(one.shard().unwrap().set == other.shard().unwrap().set);
        assert_ne!(one.shard().unwrap().set, SetId(7));
    }

    fn recovered(mut store: Store) -> Store {
        store.replace_nodes_of_shard(WallClock(0)).unwrap();
        store
    }

    #[test]
    fn a_recovery_that_knows_no_other_shard_takes_no_slots_from_one() {
        let (mut alone, (_, mut adopter, last)) = (Store::latest(), sealed_move());
        execute(&mut adopter, last);
        alone.enable_shards(ShardId(1), SetId(7)).unwrap();
        let mut alone = recovered(alone);
        execute(&mut alone, Operation::Confirm);
        execute(&mut adopter, Operation::Merge(directory(&alone)));
        assert_eq!(adopter.shard().unwrap().slots(), SlotSet::parse(MOVING).unwrap());
    }

    #[test]
    fn a_refusal_holds_if_a_recovery_finds_an_uncommitted_adoption() {
        let (mut sender, mut receiver, last) = sealed_move();
        let (mut former_leader, number) = (receiver.clone(), sender.shard().unwrap().last_departure);
        execute(&mut former_leader, last);
        execute(&mut receiver, Operation::Close(ShardId(1), number));
        execute(&mut sender, Operation::Conclude(number, Some(directory(&receiver))));
        let new = directory(&recovered(former_leader));
        execute(&mut sender, Operation::Merge(new.clone()));
        assert_eq!(sender.shard().unwrap().slots(), SlotSet::all());
        assert!(receiver.execute_on_shard(Operation::Merge(new)).is_err(), "these are the old nodes");
    }

    #[test]
    fn a_recovered_shard_serves_the_slots_of_a_forgotten_one() {
        let mut store = recovered(sealed_move().1);
        let mut told = directory(&store);
        told.reassign(&SlotSet::all(), ShardId(2));
        told.forget(ShardId(1));
        [Operation::Merge(told), Operation::Confirm].into_iter().for_each(|it| drop(execute(&mut store, it)));
        assert_eq!(store.shard().unwrap().recovery_problem(), None);
    }

    #[test]
    fn a_shard_without_the_users_of_the_others_takes_no_slots_of_a_lost_one() {
        let mut state = (**sealed_move().0.shard().unwrap()).clone();
        let mut new = Store::latest();
        new.join_shards(ShardId(3), &state).unwrap();
        state.directory.reassign(&SlotSet::all(), ShardId(3));
        assert!(new.join_shards(ShardId(3), &state).is_err());
        execute(&mut new, Operation::Share(Exchange::Complete));
        new.join_shards(ShardId(3), &state).unwrap();
        assert_eq!(new.shard().unwrap().slots(), SlotSet::all());
    }

    #[test]
    fn a_shard_that_returns_to_its_set_has_the_slots_that_the_others_know() {
        let (sender, receiver, last) = sealed_move();
        let (mut undecided, moving) = (sender.clone(), SlotSet::parse(MOVING).unwrap());
        assert_eq!(undecided.restore_to_old_set(&directory(&receiver)), Ok(SlotSet::default()));
        assert_eq!(undecided.shard().unwrap().sealed(), Some(&moving));
        let mut adopter = receiver.clone();
        execute(&mut adopter, last);
        let (mut sender, mut receiver, live) = (sender, receiver, directory(&adopter));
        assert_eq!(sender.restore_to_old_set(&live), Ok(SlotSet::default()));
        let shard = sender.shard().unwrap();
        assert!(shard.departure.is_none() && !shard.slots().overlaps(&moving) && shard.set == SetId(7));
        assert_eq!(receiver.restore_to_old_set(&live), Ok(moving));
        assert_eq!(receiver.databases().entries(), 0, "a part of the keys is worse than none");
    }
}
