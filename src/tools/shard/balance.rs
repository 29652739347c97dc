//! Decides which slots move where. As few slots as possible move, in few ranges.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_store::shards::{ShardId, SlotSet};

/// The slots of each shard.
pub(super) type Owners = BTreeMap<ShardId, SlotSet>;

/// Slots that go from one shard to another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Transfer {
    pub(super) from: ShardId,
    pub(super) to: ShardId,
    pub(super) slots: SlotSet,
}

/// The moves after which the numbers of slots differ by at most one.
pub(super) fn balance(owners: &Owners) -> Vec<Transfer> {
    let total: usize = owners.values().map(SlotSet::len).sum();
    let mut ids: Vec<ShardId> = owners.keys().copied().collect();
    // If the slots cannot be divided evenly, the shards that have most keep one more.
    ids.sort_by_key(|id| Reverse(owners[id].len()));
    let share = |rank| total / ids.len() + usize::from(rank < total % ids.len());
    reach(owners, &ids.iter().enumerate().map(|(rank, id)| (*id, share(rank))).collect())
}

/// The moves that give all slots of one shard to those that have fewest. No other slot moves.
pub(super) fn drain(owners: &Owners, leaving: ShardId) -> Vec<Transfer> {
    let mut targets: BTreeMap<ShardId, usize> = owners.iter().map(|(id, slots)| (*id, slots.len())).collect();
    for _ in 0..targets.remove(&leaving).unwrap_or(0) {
        targets.values_mut().min().into_iter().for_each(|count| *count += 1);
    }
    targets.insert(leaving, 0);
    reach(owners, &targets)
}

/// The moves that give these slots to a shard.
pub(super) fn gather(owners: &Owners, slots: &SlotSet, to: ShardId) -> Vec<Transfer> {
    let transfer = |(from, owned): (&ShardId, &SlotSet)| Transfer {
        from: *from,
        to,
        slots: owned.without(&owned.without(slots)),
    };
    owners.iter().map(transfer).filter(|it| it.from != to && !it.slots.is_empty()).collect()
}

/// The moves after which each shard has its target number of slots.
fn reach(owners: &Owners, targets: &BTreeMap<ShardId, usize>) -> Vec<Transfer> {
    let mut present = owners.clone();
    let mut moved: BTreeMap<(ShardId, ShardId), SlotSet> = BTreeMap::new();
    // Each shard first gets slots beside its own, before another one can take them.
    for must_touch in [true, false] {
        for to in owners.keys() {
            while let Some((from, slots)) = next_piece(&present, targets, *to, must_touch) {
                present.entry(from).and_modify(|owned| *owned = owned.without(&slots));
                present.entry(*to).and_modify(|owned| *owned = owned.union(&slots));
                let earlier = moved.entry((from, *to)).or_default();
                *earlier = earlier.union(&slots);
            }
        }
    }
    moved.into_iter().map(|((from, to), slots)| Transfer { from, to, slots }).collect()
}

/// The best range for a shard that has too few slots, from one that has too many: one that touches its own
/// slots, or a whole range, or else the longest one.
fn next_piece(
    present: &Owners,
    targets: &BTreeMap<ShardId, usize>,
    to: ShardId,
    must_touch: bool,
) -> Option<(ShardId, SlotSet)> {
    let own = &present[&to];
    let missing = targets[&to].checked_sub(own.len()).filter(|missing| *missing > 0)?;
    let pieces = present.iter().flat_map(|(from, owned)| {
        let wanted = owned.len().saturating_sub(targets[from]).min(missing);
        let wanted = u16::try_from(wanted).expect("there are 16,384 slots");
        owned.ranges().filter(move |_| wanted > 0).map(move |range| {
            let (first, last) = range.into_inner();
            let (count, is_whole) = (wanted.min(last - first + 1), wanted > last - first);
            let follows_own = first.checked_sub(1).is_some_and(|slot| own.contains(slot));
            let first = if follows_own { first } else { last + 1 - count };
            (follows_own || own.contains(last + 1), is_whole, count, first, *from)
        })
    });
    let (_, _, count, first, from) = pieces.filter(|(touches, ..)| *touches || !must_touch).max()?;
    Some((from, SlotSet::of_ranges(std::iter::once(first..=first + count - 1))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owners(texts: &[&str]) -> Owners {
        (0..).zip(texts).map(|(id, text)| (ShardId(id), SlotSet::parse(text).unwrap_or_default())).collect()
    }

    fn shown(transfers: &[Transfer]) -> Vec<String> {
        transfers.iter().map(|it| format!("{}>{} {}", it.from.0, it.to.0, it.slots)).collect()
    }

    /// Returns the number of moved slots.
    fn apply(owners: &mut Owners, transfers: &[Transfer]) -> usize {
        for Transfer { from, to, slots } in transfers {
            assert!(slots.without(&owners[from]).is_empty());
            owners.insert(*from, owners[from].without(slots));
            owners.insert(*to, owners[to].union(slots));
        }
        transfers.iter().map(|it| it.slots.len()).sum()
    }

    #[test]
    fn new_shards_get_one_range_each() {
        assert_eq!(shown(&balance(&owners(&["0-16383", "", ""]))), ["0>1 10923-16383", "0>2 5462-10922"]);
        assert_eq!(balance(&owners(&["0-5460", "5461-10921", "10922-16383"])), []);
    }

    #[test]
    fn slots_go_to_their_neighbors() {
        assert_eq!(shown(&balance(&owners(&["0-99", "100-16383"]))), ["1>0 100-8191"]);
        let three = owners(&["10923-16383", "5462-10922", "0-5461"]);
        assert_eq!(shown(&drain(&three, ShardId(1))), ["1>0 8192-10922", "1>2 5462-8191"]);
    }

    #[test]
    fn only_the_slots_of_a_leaving_shard_move() {
        let uneven = owners(&["0-15999", "16000-16099", "16100-16383"]);
        assert_eq!(shown(&drain(&uneven, ShardId(1))), ["1>2 16000-16099"]);
    }

    #[test]
    fn named_slots_come_from_all_their_owners() {
        let (three, slots) = (owners(&["0-9", "10-19", "20-16383"]), SlotSet::parse("5-25").unwrap());
        assert_eq!(shown(&gather(&three, &slots, ShardId(1))), ["0>1 5-9", "2>1 20-25"]);
    }

    #[test]
    fn growing_and_shrinking_move_only_the_share_of_one_shard() {
        let mut present = owners(&["0-16383"]);
        let check = |present: &Owners| {
            let share = 16_384 / present.len();
            assert!(present.values().all(|slots| (share..=share + 1).contains(&slots.len())));
            let ranges: usize = present.values().map(|slots| slots.ranges().count()).sum();
            assert!(ranges <= 80, "{ranges} ranges");
        };
        for id in 1..12 {
            present.insert(ShardId(id), SlotSet::default());
            let transfers = balance(&present);
            assert_eq!(apply(&mut present, &transfers), 16_384 / present.len());
            check(&present);
        }
        for id in (0..11).map(|number| ShardId(number * 5 % 12)) {
            let (transfers, owned) = (drain(&present, id), present[&id].len());
            assert_eq!(apply(&mut present, &transfers), owned);
            assert_eq!(present.remove(&id), Some(SlotSet::default()));
            check(&present);
        }
    }
}
