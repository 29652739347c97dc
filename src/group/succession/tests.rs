//! Two nodes of different clusters exchange probes.

use std::sync::LazyLock;

use quorate_base::identity::ClusterId;
use quorate_base::time::WallClock;

use super::*;
use crate::auto_membership::message::INQUIRIES;
use crate::roster::Lineage;

const NODE: NodeId = NodeId(3);

static MEMBERS: LazyLock<Membership> = LazyLock::new(|| Membership::of_voters(&[NodeId(1), NODE]));
static ROSTER: LazyLock<Roster> = LazyLock::new(Roster::default);

fn own(probe: &Probe) -> OwnCluster<'static> {
    OwnCluster { probe: probe.clone(), membership: &MEMBERS, roster: &ROSTER }
}

fn production() -> Probe {
    let (cluster, lineage) = (ClusterId(1), Lineage::first(ClusterId(1), None));
    Probe { purpose: Purpose::Ask, nonce: 0, from: NodeId(1), address: "".into(), cluster, lineage }
}

fn recovered() -> Probe {
    Probe { cluster: ClusterId(2), lineage: production().lineage.next(WallClock(9)), ..production() }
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
        question.nonce,
        Probe::decode(&answer.encode(&other_key), &own_key),
        &own(from)
    ));
    [caller, receiver]
}

#[test]
fn only_a_successor_at_the_address_of_a_member_or_a_declared_one_stops_a_node() {
    let (old, new) = (&production(), &recovered());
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
    let (key, mut node) = (ClusterKey::new(INQUIRIES, b""), Succession::new(1));
    let targets = vec![(Target::Member(NODE), Address::Unix("p3".into()))];
    let nonce = node.ask(Instant(0), targets, &own(&production()), &key)[0].nonce;
    node.receive_answer(nonce, Some(Probe { purpose: Purpose::Answer, ..recovered() }), &own(&production()));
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
fn a_claim_only_stops_an_earlier_recovery_that_has_stayed_alone() {
    let (alone, successor) =
        (Membership::of_voters(&[NODE]), Roster::of_successor(recovered().lineage, Vec::new()));
    for (membership, roster, made_at, stops) in [
        (&alone, &successor, 10, true),
        (&alone, &successor, 8, false),
        (&alone, &*ROSTER, 10, false),
        (&*MEMBERS, &successor, 10, false),
    ] {
        let (mut node, lineage) = (Succession::new(1), production().lineage.next(WallClock(made_at)));
        let claim = Probe { purpose: Purpose::Claim, cluster: ClusterId(3), lineage, ..production() };
        node.answer(&claim, &OwnCluster { probe: recovered(), membership, roster });
        assert_eq!(node.is_superseded(), stops);
    }
}

#[test]
fn a_log_with_a_learner_lacks_the_promotion_of_that_member_only() {
    let (id, since) = (NodeId(2), Index(5));
    let add = quorate_raft::Change::Add { id, note: "".into() };
    let copy = Membership::of_voters(&[NodeId(1)]).with_change(&add, since);
    let voter = UnknownMember { id, since, voter_by: Some(Index(9)), commit: Position::default() };
    assert_eq!(voter.missing_entry(&copy), Some(Index(9)));
    assert_eq!(UnknownMember { voter_by: None, ..voter }.missing_entry(&copy), None);
    assert_eq!(UnknownMember { since: Index(0), ..voter }.missing_entry(&copy), None);
}
