//! Histories of a cluster, as changes of its membership.

use quorate_base::prng::Prng;
use quorate_raft::Change;

use super::*;

fn ids(numbers: &[u16]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

/// The roster after the voters have become these, and the first of them have reported their lists.
fn step(roster: &Roster, voters: &[u16], lists: &[&[u16]]) -> Roster {
    let membership = Membership::of_voters(&ids(voters)).with_note(&roster.to_note());
    let lists: BTreeMap<_, _> = ids(voters).into_iter().zip(lists.iter().map(|list| ids(list))).collect();
    let mut next = Roster::of(&membership);
    next.follow_lists(&membership, |id| lists.get(&id).map(Vec::as_slice));
    next
}

const ALL: &[u16] = &[1, 2, 3];

fn three() -> Roster {
    step(&Roster::default(), ALL, &[ALL; 3])
}

#[test]
fn outdated_lists_neither_remove_a_new_member_nor_bring_back_the_old_one() {
    let replaced = step(&three(), &[1, 2, 4], &[ALL, ALL, &[1, 2, 4]]);
    let later = step(&replaced, &[1, 2, 4], &[ALL, ALL]);
    assert_eq!([3, 4, 5].map(|id| later.wants(NodeId(id))), [Some(false), Some(true), None]);
}

#[test]
fn only_a_majority_takes_a_node_out() {
    assert_eq!(step(&three(), ALL, &[&[1], ALL]).wants(NodeId(3)), Some(true));
    assert_eq!(step(&three(), ALL, &[&[1, 2], &[1, 2]]).wants(NodeId(3)), Some(false));
}

#[test]
fn a_member_stays_if_new_voters_list_it() {
    let unlisted = step(&three(), ALL, &[&[1, 2], &[1, 2]]);
    assert_eq!(step(&unlisted, &[3, 4, 5], &[&[3, 4, 5][..]; 3]).wants(NodeId(3)), Some(true));
}

#[test]
fn one_of_two_voters_can_be_exchanged() {
    let two = step(&Roster::default(), &[1, 2], &[&[1, 2], &[1, 2]]);
    assert_eq!(step(&two, ALL, &[&[1, 3], &[1, 2], &[1, 3]]).wants(NodeId(2)), Some(false));
}

#[test]
fn a_removed_node_is_wanted_when_it_is_listed_anew() {
    let removed = step(&three(), &[1], &[ALL]);
    assert_eq!(step(&removed, &[1], &[ALL]).missing().count(), 0);
    let unlisted = step(&removed, &[1], &[&[1]]);
    let listed = step(&step(&unlisted, &[1], &[&[1, 3]]), &[1], &[]);
    assert_eq!(Vec::from_iter(listed.missing()), [NodeId(3)]);
}

#[test]
fn a_replaced_member_is_missing_until_it_is_added_or_given_up() {
    let node = NodeId(3);
    let mut roster = three();
    let disk = |number| Some(MemberIdentity { added_by: Index(0), incarnation: Incarnation(number) });
    roster.name_directories(|_| disk(7), |_| None);
    roster.name_directories(|_| disk(8), |_| None);
    assert_eq!(step(&roster, ALL, &[]).identity(node), disk(7));
    roster.reserve(node);
    let without = Membership::of_voters(&ids(&[1, 2])).with_note(&roster.to_note());
    assert_eq!(Vec::from_iter(Roster::of(&without).missing()), [node]);
    let mut added = Roster::of(&without.with_change(&Change::Add { id: node, note: "".into() }, Index(9)));
    added.name_directories(|_| disk(7), |_| None);
    assert_eq!((added.missing().count(), added.identity(node)), (0, None));
    assert!(roster.give_up(node) && !roster.give_up(NodeId(1)));
    assert_eq!(step(&roster, &[1, 2], &[ALL, ALL]).wants(node), Some(false));
}

#[test]
fn the_roster_does_not_grow_without_end() {
    let roster = (2..200).fold(three(), |roster, id| step(&roster, &[1, id], &[]));
    assert_eq!(roster.seats.len(), 2 + FORMER_MAX);
    assert!(!roster.has_never_had(NodeId(150)) && three().has_never_had(NodeId(150)));
}

#[test]
fn only_a_later_cluster_from_the_same_data_is_a_successor() {
    let first = Lineage::first(ClusterId(1), Some(ClusterId(2)));
    let second = first.next(WallClock(500));
    let sibling = first.next(WallClock(900));
    let with_wrong_clock = second.next(WallClock(3));
    for (later, earlier) in [(second, first), (sibling, second), (with_wrong_clock, second)] {
        assert!(later.succeeds(earlier) && !earlier.succeeds(later) && !later.succeeds(later));
    }
    assert!(!second.succeeds(Lineage::first(ClusterId(1), Some(ClusterId(3)))), "only equal settings");
    let unattended = first.beside(WallClock(700));
    assert!(!unattended.succeeds(first) && !second.succeeds(unattended));
    assert!(sibling.succeeds(unattended) && unattended.next(WallClock(3)).succeeds(unattended));
    assert!(!second.succeeds(Lineage::first(ClusterId(4), None)));
}

#[test]
fn new_voters_with_outdated_lists_bring_back_no_removed_node() {
    let old: &[u16] = &[1, 2, 3, 4, 5];
    let two = step(&step(&Roster::default(), old, &[old; 5]), &[1, 2], &[&[1, 2], &[1, 2]]);
    let later = step(&two, &[2, 3, 4], &[&[1, 2], old, old]);
    assert_eq!(later.wants(NodeId(5)), Some(false));
    assert_eq!(step(&later, &[2, 3, 4], &[old; 3]).wants(NodeId(5)), Some(true));
}

/// Node 1 stays, and others come and go with a few ids.
#[test]
fn a_copy_has_had_exactly_the_members_before_it() {
    let mut prng = Prng::new(1);
    let mut copies = vec![three()];
    let mut members = Vec::new();
    for index in 1..200 {
        let id = NodeId(2 + u16::try_from(prng.below(5)).unwrap());
        let mut roster = copies.last().unwrap().clone();
        let mut membership = Membership::of_voters(&ids(&[1]));
        match prng.below(4) {
            0 => roster.reserve(id),
            1 => _ = roster.give_up(id),
            _ => {
                membership = membership.with_change(&Change::Add { id, note: "".into() }, Index(index));
                members.push((id, index));
            }
        }
        copies.push(Roster::of(&membership.with_note(&roster.to_note())));
    }
    for (index, copy) in (0..).zip(copies) {
        for (id, since) in &members {
            assert_eq!(copy.has_never_had_member(*id, Index(*since)), *since > index, "{id:?} {copy:?}");
        }
    }
}

#[test]
fn a_recovery_with_a_slow_clock_is_later_than_the_members_in_its_data() {
    let node = NodeId(3);
    let store = Store::default();
    let mut roster = Roster::of(&Membership::of_single_voter(node, Index(9)));
    let earlier = roster.next_lineage(ClusterId(1), &store, WallClock(400));
    let disk = MemberIdentity { added_by: Index(9), incarnation: Incarnation(7) };
    roster.name_directories(|_| Some(disk), |_| Some(WallClock(500)));
    assert!(roster.has_joined_after(node, earlier));
    assert!(!roster.has_joined_after(node, roster.next_lineage(ClusterId(1), &store, WallClock(3))));
}

#[test]
fn the_entry_that_adds_a_member_decides_between_two_directories() {
    let node = NodeId(4);
    let mut roster = three();
    let disk = |number| MemberIdentity { added_by: Index(9), incarnation: Incarnation(number) };
    roster.name_new_member(node, disk(7), WallClock(1));
    let members = Membership::of_voters(&ids(ALL)).with_note(&roster.to_note());
    let mut added = Roster::of(&members.with_change(&Change::Add { id: node, note: "".into() }, Index(9)));
    added.name_directories(|_| Some(disk(8)), |_| None);
    assert_eq!(added.identity(node), Some(disk(7)));
}
