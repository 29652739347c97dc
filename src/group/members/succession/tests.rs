//! Two nodes of different clusters exchange probes.

use std::sync::LazyLock;

use quorate_base::identity::ClusterId;
use quorate_base::time::WallClock;

use super::probe::{NEW_RESTORE, YIELDED_RESTORE};
use super::*;
use crate::members::auto_membership::message::INQUIRIES;
use crate::members::roster::Lineage;

const NODE: NodeId = NodeId(3);
const DIRECTORY: Incarnation = Incarnation(33);
const ELECTION_TIMEOUT: Span = Span::milliseconds(1_000);

static MEMBERS: LazyLock<Membership> = LazyLock::new(|| Membership::of_voters(&[NodeId(1), NODE]));
static ROSTER: LazyLock<Roster> = LazyLock::new(Roster::default);

fn own(probe: &Probe) -> OwnCluster<'static> {
    OwnCluster {
        probe: probe.clone(),
        membership: &MEMBERS,
        roster: &ROSTER,
        directory_of: &|_| Some(DIRECTORY),
    }
}

fn production() -> Probe {
    let cluster = ClusterId(1);
    let lineage = Lineage::first(ClusterId(1), None);
    Probe { purpose: Purpose::Ask, nonce: 0, from: NodeId(1), address: "".into(), cluster, lineage }
}

fn successor(origin: Origin) -> Probe {
    Probe { cluster: origin.cluster_id(2), lineage: production().lineage.next(WallClock(9)), ..production() }
}

fn recovered() -> Probe {
    successor(Origin::Recovery(DIRECTORY))
}

/// A restored node that has never served.
fn restored(cluster: ClusterId, id: u16) -> Probe {
    Probe { cluster, from: NodeId(id), lineage: Lineage::first(cluster, None), ..production() }
}

/// The caller and the receiver after a probe. The caller's secret is `ours`.
fn exchange(from: &Probe, target: Target, to: &Probe, secret: &str) -> [Succession; 2] {
    let [own_key, other_key] = ["ours", secret].map(|it| ClusterKey::new(INQUIRIES, it.as_bytes()));
    let [mut caller, mut receiver] = [1, 2].map(Succession::new);
    let question =
        caller.ask(Instant(0), vec![(target, Address::Unix("p3".into()))], &own(from), &own_key).remove(0);
    let answer = match Probe::decode(&question.bytes, &other_key) {
        Some(probe) => receiver.answer(&probe, &own(to)),
        None => Probe { purpose: Purpose::Answer, nonce: question.nonce, ..to.clone() },
    };
    assert!(caller.receive_answer(
        Instant(0),
        question.nonce,
        Probe::decode(&answer.encode(&other_key), &own_key),
        &own(from)
    ));
    [caller, receiver]
}

#[test]
fn only_a_successor_at_the_address_of_a_member_or_a_declared_one_stops_a_node() {
    let old = &production();
    let new = &recovered();
    for (from, target, to, secret, stopped) in [
        (old, Target::Member(NODE), new, "ours", [true, false]),
        (old, Target::Member(NODE), new, "other", [false, false]),
        (old, Target::Listed(NODE), new, "ours", [false, false]),
        (old, Target::Replaced(0), new, "ours", [false, false]),
        (new, Target::Member(NODE), old, "ours", [false, false]),
        (new, Target::Listed(NODE), old, "ours", [false, false]),
        (new, Target::Replaced(0), old, "ours", [false, true]),
        (new, Target::Replaced(0), old, "other", [false, false]),
        (new, Target::Replaced(0), new, "ours", [false, false]),
    ] {
        let nodes = exchange(from, target, to, secret);
        assert_eq!(nodes.map(|node| node.is_superseded()), stopped, "{from:?} {target:?} {secret}");
    }
}

#[test]
fn a_recorded_answer_stops_nothing() {
    let key = ClusterKey::new(INQUIRIES, b"");
    let mut node = Succession::new(1);
    let targets = vec![(Target::Member(NODE), Address::Unix("p3".into()))];
    let nonce = node.ask(Instant(0), targets, &own(&production()), &key)[0].nonce;
    node.receive_answer(
        Instant(0),
        nonce,
        Some(Probe { purpose: Purpose::Answer, ..recovered() }),
        &own(&production()),
    );
    assert!(!node.is_superseded());
}

#[test]
fn a_node_of_an_unrelated_cluster_is_reported_until_it_stops_answering() {
    let unrelated =
        Probe { cluster: ClusterId(5), lineage: Lineage::first(ClusterId(5), None), ..production() };
    let [mut node, _] = exchange(&production(), Target::Member(NODE), &unrelated, "ours");
    assert!(!node.is_superseded());
    for foreign in [1, 0] {
        let targets = vec![(Target::Member(NODE), Address::Unix("p3".into()))];
        node.ask(node.deadline().unwrap(), targets, &own(&production()), &ClusterKey::new(INQUIRIES, b""));
        assert_eq!(node.foreign().count(), foreign);
    }
}

#[test]
fn a_restarted_node_resumes_only_if_the_replaced_member_was_removed() {
    let [mut node, _] = exchange(&production(), Target::Member(NODE), &recovered(), "ours");
    node.successor = node.successor.map(|it| Successor::parse(&it.to_string()));
    for removed in MEMBERS.members() {
        node.record_removals(NodeId(2), [removed].into_iter());
        assert_eq!(node.resume(&MEMBERS), removed.id == NODE);
    }
}

#[test]
fn without_the_word_of_the_operator_only_a_node_that_has_had_no_leader_yields() {
    let limit = Instant(0) + ELECTION_TIMEOUT.times(TIMEOUTS_FOR_LEADER);
    for origin in [Origin::Restore, Origin::Recovery(Incarnation(34))] {
        for finds_leader in [false, true] {
            let [mut node, _] = exchange(&production(), Target::Member(NODE), &successor(origin), "ours");
            node.follow_start(Instant(limit.0 - 1), finds_leader, ELECTION_TIMEOUT);
            assert!(!node.is_superseded());

            node.follow_start(limit, false, ELECTION_TIMEOUT);
            assert_eq!(node.is_superseded(), !finds_leader, "{origin:?}");
        }
    }
}

#[test]
fn the_recovery_of_a_learner_is_no_word_of_the_operator() {
    let add = quorate_raft::Change::Add { id: NodeId(4), note: "".into() };
    let membership = MEMBERS.with_change(&add, Index(5));
    let own = OwnCluster { membership: &membership, ..own(&production()) };

    assert!(own.is_replaced_by(NODE, &recovered()));
    assert!(!own.is_replaced_by(NodeId(4), &recovered()));
    assert!(own.is_replaced_by(NodeId(4), &successor(Origin::Declaration)));
}

#[test]
fn a_new_restore_yields_to_any_data_whichever_node_calls() {
    let new = &restored(NEW_RESTORE, 2);
    for (other, stopped) in [
        (&production(), [true, false]),
        (&successor(Origin::Restore), [true, false]),
        (&restored(NEW_RESTORE, 1), [true, false]),
        (&restored(NEW_RESTORE, 3), [false, true]),
        (&restored(YIELDED_RESTORE, 1), [false, false]),
    ] {
        let [caller, receiver] = exchange(new, Target::Listed(NODE), other, "ours");
        assert_eq!([caller.is_yielded_restore(), receiver.is_superseded()], stopped, "{other:?}");

        let [caller, receiver] = exchange(other, Target::Member(NODE), new, "ours");
        assert_eq!([receiver.is_yielded_restore(), caller.is_superseded()], stopped, "{other:?}");
    }
}

#[test]
fn every_text_of_release_0_6_0_keeps_a_node_superseded() {
    for text in ["unix:p3", "unix:p3 in place of node 3", "node 4"] {
        let successor = Successor::parse(text);
        assert!(successor.to_string() == text && !successor.is_peer_of_restore());
    }
}
