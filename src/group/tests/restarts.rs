//! What a node knows about its own membership after a restart.

use std::collections::BTreeMap;

use quorate_base::identity::Incarnation;
use quorate_base::time::{Instant, Now, Span, WallClock};
use quorate_raft::{Config, Entry, HardState, Index, Membership, NodeId, Payload, Recovered, Term};
use quorate_replica::Replica;
use quorate_storage::node_files::MemberIdentity;
use quorate_store::Store;

use super::cluster::shared_state;
use super::network::{IDS, peers_with};
use crate::peers::PeerIdentities;
use crate::{Duty, Group, Roster, SnapshotSchedule};

const OTHER: NodeId = IDS[0];
const OWN: NodeId = IDS[1];
const OWN_DISK: Incarnation = Incarnation(7);
const ADDED_BY: Index = Index(1);

/// Starts a node whose log adds its id with the directory `named`, and then removes it. Nothing is known to
/// be committed.
fn may_vote_after_restart(first_entry: Index, named: Incarnation) -> bool {
    let added = Membership::of_single_voter(OWN, ADDED_BY);
    let mut roster = Roster::of(&added);
    roster.name_directories(|_| Some(MemberIdentity { added_by: ADDED_BY, incarnation: named }), |_| None);
    let memberships = [added.with_note(&roster.to_note()), Membership::of_voters(&[OTHER])];

    let term = Term(1);
    let recovered = Recovered {
        hard_state: HardState { term, vote: None },
        entries: memberships.map(|it| Entry { term, payload: Payload::Membership(it.into()) }).into(),
        ..Recovered::default()
    };
    let now = Now { monotonic: Instant(0), wall: WallClock(0) };
    let replica = Replica::new(Config::new(OWN, Vec::new()), recovered, Store::latest(), now.monotonic, 1);
    let snapshots = SnapshotSchedule::new(1 << 30, 0, 0);
    let mut group = Group::new(OWN, replica, snapshots, Span::milliseconds(5_000), 1);

    let recorded = BTreeMap::from([(OWN, MemberIdentity { added_by: first_entry, incarnation: OWN_DISK })]);
    let mut peers = peers_with(OWN, PeerIdentities::new(OWN, OWN_DISK, false, recorded));
    group.apply_membership(now.monotonic, &mut peers, &mut shared_state(now));
    group.may(Duty::Vote, &peers)
}

#[test]
fn a_node_that_has_joined_votes_until_its_removal_is_committed() {
    assert!(may_vote_after_restart(ADDED_BY, OWN_DISK));
}

#[test]
fn the_uncommitted_removal_of_another_directory_gives_no_vote() {
    assert!(!may_vote_after_restart(ADDED_BY.next(), OWN_DISK), "that entry has added an earlier member");
    assert!(!may_vote_after_restart(ADDED_BY, Incarnation(8)), "the roster names another directory");
}
