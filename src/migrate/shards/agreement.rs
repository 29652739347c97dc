//! Compares the states of shards, which were read at different moments.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use quorate_store::shards::{Directory, Shard, ShardId};

/// What several shards of one set know together.
pub(crate) struct Agreement {
    pub(crate) directory: Directory,
    /// The shards whose state is missing, or older than a move that another one knows. Without any, each
    /// slot is in exactly one of the states, with its latest epoch.
    pub(crate) outdated: BTreeSet<ShardId>,
}

/// The slots of a shard, with their epochs.
fn owned(directory: &Directory, id: ShardId) -> impl Iterator<Item = (RangeInclusive<u16>, ShardId, u64)> {
    directory.ranges().filter(move |(_, owner, _)| *owner == id)
}

impl Agreement {
    /// # Panics
    ///
    /// If there is no state.
    pub(crate) fn of<'a>(states: impl Iterator<Item = &'a Shard> + Clone) -> Agreement {
        let mut directory = states.clone().next().expect("there is a shard").directory.clone();
        states.clone().for_each(|state| directory.merge(&state.directory));
        let owners = directory.ranges().map(|(_, owner, _)| owner);
        let mut outdated: BTreeSet<ShardId> = directory.shards().map(|(id, _)| id).chain(owners).collect();
        for state in states {
            if owned(&state.directory, state.id).eq(owned(&directory, state.id)) {
                outdated.remove(&state.id);
            } else {
                outdated.insert(state.id);
            }
        }
        Agreement { directory, outdated }
    }

    /// The shards with which this one has exchanged slots since it had this state.
    pub(crate) fn partners(&self, state: &Shard) -> BTreeSet<ShardId> {
        let slots = state.slots().union(&self.directory.slots_of(state.id));
        let moved = slots.iter().filter(|slot| state.directory.epoch(*slot) != self.directory.epoch(*slot));
        moved.flat_map(|slot| [state.directory.owner(slot), self.directory.owner(slot)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_store::shards::{Exchange, Move, Operation, SetId, SlotCopy, SlotSet};
    use quorate_store::{ClusterTime, Store};

    use super::*;

    fn state(store: &Store) -> Shard {
        Shard::clone(store.shard().unwrap())
    }

    fn merge(store: &mut Store, other: &Shard) {
        store.execute_on_shard(Operation::Merge(other.directory.clone())).unwrap();
    }

    /// Moves a slot. The sender does not learn the verdict.
    fn adopt(from: &mut Store, to: &mut Store) {
        let slots = SlotSet::parse("5").unwrap();
        from.plan_move(Move { to: state(to).id, slots: slots.clone() }).unwrap();
        from.execute_on_shard(Operation::Depart).unwrap();
        let Shard { id, directory, departure, .. } = state(from);
        let departure = departure.unwrap();
        to.execute_on_shard(Operation::Begin(id, departure.number, slots, directory)).unwrap();
        from.execute_on_shard(Operation::Seal(departure.number)).unwrap();
        let mut copy = SlotCopy::new(id, departure);
        while state(to).arrival.is_some() {
            to.execute_on_shard(Operation::Store(copy.next_part(from, ClusterTime(0)))).unwrap();
        }
    }

    #[test]
    fn a_slot_must_be_in_exactly_one_state_with_its_latest_epoch() {
        let outdated = |states: &[&Shard]| {
            Agreement::of(states.iter().copied()).outdated.into_iter().map(|id| id.0).collect::<Vec<_>>()
        };
        let (mut one, mut two) = (Store::latest(), Store::latest());
        one.enable_shards(ShardId(1), SetId(7)).unwrap();
        two.join_shards(ShardId(2), &state(&one)).unwrap();
        two.execute_on_shard(Operation::Share(Exchange::Complete)).unwrap();
        merge(&mut one, &state(&two));
        let (one_first, two_first) = (state(&one), state(&two));
        assert_eq!((outdated(&[&one_first, &two_first]), outdated(&[&one_first])), (vec![], vec![2]));
        adopt(&mut one, &mut two);
        assert_eq!(outdated(&[&state(&one), &two_first]), [0; 0], "it is only sealed");
        assert_eq!(outdated(&[&state(&one), &state(&two)]), [1], "both have it");
        merge(&mut one, &state(&two));
        assert_eq!(outdated(&[&state(&one), &two_first]), [2], "none has it");
        let partners = Agreement::of([&state(&one), &two_first].into_iter()).partners(&two_first);
        assert!(partners.contains(&ShardId(1)));
        adopt(&mut two, &mut one);
        merge(&mut two, &state(&one));
        assert_eq!(outdated(&[&one_first, &state(&two)]), [1], "it has left and returned");
        assert_eq!(outdated(&[&state(&one), &state(&two)]), [0; 0]);
    }
}
