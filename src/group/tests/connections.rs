//! When connections between nodes are reported, kept and closed.

use quorate_base::time::{Instant, Span};
use quorate_raft::{Change, Envelope, Index, LeaderHeader, Membership, Message, MessageStamp, NodeId, Term};
use quorate_replica::ClockReading;

use super::network::{IDS, Network};
use crate::Notice;
use crate::peers::PeerMessage;

/// Sends a message of the consensus core. Returns how many messages arrive.
fn send(network: &mut Network, from: usize, message: Message) -> usize {
    let envelope = Envelope { from: IDS[from], to: IDS[1 - from], term: Term(1), message };
    assert!(network.nodes[from].send(envelope.to, &PeerMessage::Raft(envelope, ClockReading::default())));
    network.transmit(from).len()
}

/// Sends the next heartbeat of the first node. Returns its stamp, and whether a copy has arrived, too.
fn heartbeat(network: &mut Network) -> (MessageStamp, bool) {
    network.now = network.now + Span::milliseconds(100);
    let stamp = MessageStamp { sent: network.now, ..MessageStamp::default() };
    let header = LeaderHeader { stamp, priority: 0 };
    (stamp, send(network, 0, Message::Heartbeat { header, commit: Index(0), reply: true }) == 2)
}

#[test]
fn a_connection_is_reported_once_when_its_handshake_ends() {
    let mut network = Network::connected();
    assert_eq!(network.nodes[1].connected, [IDS[0]]);
    heartbeat(&mut network);
    assert!(heartbeat(&mut network).1, "a copy arrives on that connection");
    assert_eq!(network.nodes[1].connected, [IDS[0]]);
}

#[test]
fn heartbeats_are_copied_until_a_reply_shows_that_the_connection_works() {
    let mut network = Network::connected();
    assert!(!heartbeat(&mut network).1);
    let earlier = MessageStamp { sent: Instant(1), ..MessageStamp::default() };
    send(&mut network, 1, Message::HeartbeatReply { stamp: earlier });
    let (stamp, is_copied) = heartbeat(&mut network);
    assert!(is_copied, "the reply was to an earlier message");
    send(&mut network, 1, Message::HeartbeatReply { stamp });
    assert!(!heartbeat(&mut network).1);
}

#[test]
fn only_unsent_messages_delay_a_shutdown() {
    let mut network = Network::new();
    assert!(network.nodes[0].is_flushed());
    network.connect();
    network.nodes[0].send(IDS[1], &PeerMessage::DiskFull(true));
    assert!(!network.nodes[0].is_flushed());
    network.transmit(0);
    assert!(network.nodes[0].is_flushed());
}

#[test]
fn a_node_keeps_the_etcd_urls_of_members_only() {
    let [mut node, _] = Network::new().nodes;
    node.set_etcd_url(IDS[1], "http://node2".into());
    node.configure(Instant(0), &IDS[1..], &Membership::of_voters(&IDS));
    assert_eq!(IDS.map(|id| node.etcd_url(id)), ["http://node1", "http://node2"]);
    node.configure(Instant(0), &[], &Membership::of_voters(&IDS[..1]));
    assert_eq!(IDS.map(|id| node.etcd_url(id)), ["http://node1", ""]);
    node.set_etcd_url(IDS[1], "http://node2".into());
    assert_eq!(node.etcd_url(IDS[1]), "");
}

#[test]
fn announcements_last_as_long_as_their_connection_whatever_the_membership_is() {
    let [mut node, _] = Network::connected().nodes;
    let set = |text: &str| node.set_client_address(IDS[1], text.into());
    assert_eq!(["a:1", "a:1", "a b:1", "b:1"].map(set), [true, false, false, true]);
    node.configure(Instant(0), &[], &Membership::of_voters(&IDS[..1]));
    node.set_etcd_url(IDS[1], "http://node2".into());
    node.record_list(IDS[1], IDS.into());
    node.configure(Instant(0), &IDS[1..], &Membership::of_voters(&IDS));
    assert_eq!([&*node.client_address(IDS[1], false), node.etcd_url(IDS[1])], ["b:1", "http://node2"]);
    assert_eq!(node.list_of(IDS[1]), Some(&IDS[..]));
}

#[test]
fn a_new_configuration_keeps_the_connection_to_an_unchanged_member() {
    let mut network = Network::new();
    // The second node has not connected in the other direction yet.
    network.transmit(0);
    let node = &mut network.nodes[0];
    let add = Change::Add { id: NodeId(3), note: "".into() };
    node.configure(Instant(0), &IDS[1..], &Membership::of_voters(&IDS).with_change(&add, Index(5)));
    assert!(node.actions.is_empty(), "{:?}", node.actions);
}

#[test]
fn a_founder_is_disconnected_when_another_voter_has_got_its_id() {
    let [mut node, _] = Network::connected().nodes;
    assert!(node.supported(IDS[1]).is_some());
    node.configure(Instant(0), &IDS[1..], &Membership::of_single_voter(IDS[1], Index(9)));
    assert!(node.notices.contains(&Notice::ConnectionOutdated { from: IDS[1] }), "{:?}", node.notices);
    assert!(node.supported(IDS[1]).is_none() && !node.is_connected(IDS[1]));
}
