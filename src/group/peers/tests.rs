//! The connections of a single node, whose peer is played by the test.

use quorate_base::identity::Incarnation;

use super::*;

/// Node 4, whose settings contain no addresses. Node 1 is the only other member.
fn joined_node(key: &ClusterKey) -> Peers {
    let founder = NodeId(1);
    let joined = NodeId(4);
    let settings = PeerSettings {
        key: key.clone(),
        cluster_name: "quorate".into(),
        id: joined,
        client_addresses: ClientAddresses::default(),
        etcd_url: Box::default(),
        identities: PeerIdentities::new(joined, Incarnation(1), false, BTreeMap::new()),
        process: Process { number: 1, pid: 1 },
        addresses: Vec::new(),
        election_timeout: Span::milliseconds(1_000),
    };
    let mut peers = Peers::new(settings, 1);
    peers.configure(Instant(0), &[founder], &Membership::of_voters(&[founder]));
    peers
}

/// The first message of node 1, which is at `unix:/founder`.
fn greeting(key: &ClusterKey) -> Greeting {
    let mut caller = PeerIdentities::new(NodeId(1), Incarnation(2), true, BTreeMap::new());
    caller.configure(&[], &Membership::of_voters(&[NodeId(1)]));
    let hello = caller.hello(NodeId(4), Process { number: 2, pid: 2 }, "unix:/founder");
    Greeting::new(hello, 3, key)
}

/// The connection that node 1 opens.
const CALLER: ConnectionId = ConnectionId(2);

/// Receives and processes a message of node 1.
fn receive(peers: &mut Peers, message: &PeerMessage) {
    let mut bytes = Vec::new();
    append_frame(&mut bytes, peers.cluster(), |buffer| codec::encode_into(message, buffer));
    peers.receive(CALLER, &bytes, Received::All);
    peers.turn(Instant(0), &mut |_, message| panic!("{message:?}"));
}

/// The addresses to which this node connects now.
fn open_connections(peers: &mut Peers) -> Vec<String> {
    peers.open_connections(Instant(0), &mut || ConnectionId(1));
    let actions = std::mem::take(&mut peers.actions).into_iter();
    let addresses = actions.filter_map(|action| match action {
        Action::Connect(_, address) => Some(address.to_string()),
        _ => None,
    });
    addresses.collect()
}

/// A leader that joined later may not know the address of a founder, and the founder may not know the
/// leader. Then neither would ever connect to the other one.
#[test]
fn a_member_without_an_address_is_connected_when_another_node_has_sent_its_address() {
    let mut peers = joined_node(&ClusterKey::new(ClusterId(7), b""));
    assert!(open_connections(&mut peers).is_empty());
    peers.record_addresses(Instant(0), vec![(NodeId(1), "unix:/founder".into())]);
    assert_eq!(open_connections(&mut peers), ["unix:/founder"]);
}

#[test]
fn an_address_that_does_not_answer_is_reported_once() {
    let mut peers = joined_node(&ClusterKey::new(ClusterId(7), b""));
    peers.record_addresses(Instant(0), vec![(NodeId(1), "unix:/silent".into())]);
    peers.notices.clear();
    for second in 0..60 {
        let now = Instant(0) + Span::milliseconds(second * 1_000);
        peers.open_connections(now, &mut || ConnectionId(1));
    }
    let [Notice::Disconnected { cause, .. }] = &peers.notices[..] else { panic!("{:?}", peers.notices) };
    assert_eq!(cause, "no answer");
}

#[test]
fn each_cause_of_an_outage_is_reported_once() {
    let mut peers = joined_node(&ClusterKey::new(ClusterId(7), b""));
    peers.record_addresses(Instant(0), vec![(NodeId(1), "unix:/founder".into())]);
    peers.notices.clear();
    let causes = ["refused", "refused", "the certificate has expired", "refused"];
    for (attempt, cause) in (0..).zip(causes) {
        let now = Instant(0) + Span::milliseconds(attempt * 10_000);
        peers.open_connections(now, &mut || ConnectionId(1));
        peers.disconnected(now, ConnectionId(1), cause);
    }
    let [Notice::Disconnected { cause: first, .. }, Notice::Disconnected { cause: second, .. }] =
        &peers.notices[..]
    else {
        panic!("{:?}", peers.notices)
    };
    assert_eq!([first, second], ["refused", "the certificate has expired"]);
}

#[test]
fn a_node_that_accepts_this_one_after_a_rejection_is_reported_as_connected() {
    let key = ClusterKey::new(ClusterId(7), b"");
    let mut peers = joined_node(&key);
    peers.record_addresses(Instant(0), vec![(NodeId(1), "unix:/founder".into())]);
    peers.notices.clear();
    let at = |second: u64| Instant(0) + Span::milliseconds(second * 1_000);
    let connect = |peers: &mut Peers, second| {
        peers.open_connections(at(second), &mut || ConnectionId(1));
        peers.opened(at(second), ConnectionId(1));
    };
    let respond = |peers: &mut Peers, second, message: &PeerMessage| {
        let mut bytes = Vec::new();
        append_frame(&mut bytes, key.cluster, |buffer| codec::encode_into(message, buffer));
        peers.receive(ConnectionId(1), &bytes, Received::All);
        peers.turn(at(second), &mut |_, message| panic!("{message:?}"));
    };
    connect(&mut peers, 0);
    respond(&mut peers, 0, &PeerMessage::Rejected("no".into()));
    connect(&mut peers, 10);
    let hello = peers.buffers(ConnectionId(1)).expect("it is open").unsent().to_vec();
    let mut stream = handshake::PeerStream::default();
    stream.parse(&hello, &key, &mut |_, message| panic!("{message:?}")).expect("it is valid");
    let greeting = stream.greeting().expect("it was just parsed");
    respond(&mut peers, 10, &greeting.challenge(&key, 5, ClusterVersion::default()));
    assert_eq!((peers.notices.len(), peers.deadline()), (1, Some(at(12))), "it may be rejected again");
    peers.open_connections(at(12), &mut || ConnectionId(2));
    assert_eq!(peers.deadline(), None);
    peers.disconnected(at(20), ConnectionId(1), "reset");
    let texts: Vec<String> = peers.notices.iter().map(ToString::to_string).collect();
    let wanted = [
        "node 1 at unix:/founder rejects this node: no",
        "connected to node 1 at unix:/founder",
        "lost the connection to node 1 at unix:/founder: reset",
    ];
    assert_eq!(texts, wanted);
}

/// A node of another cluster also sends a rejection, but in a frame that this node does not accept.
#[test]
fn the_log_says_which_of_two_nodes_has_rejected_the_other() {
    for (cluster, is_rejected) in [(7, true), (8, false)] {
        let mut peers = joined_node(&ClusterKey::new(ClusterId(7), b""));
        peers.record_addresses(Instant(0), vec![(NodeId(1), "unix:/founder".into())]);
        open_connections(&mut peers);
        peers.opened(Instant(0), ConnectionId(1));
        peers.notices.clear();
        let rejection = PeerMessage::Rejected("no".into());
        let mut bytes = Vec::new();
        append_frame(&mut bytes, ClusterId(cluster), |buffer| codec::encode_into(&rejection, buffer));
        peers.receive(ConnectionId(1), &bytes, Received::All);
        peers.turn(Instant(0), &mut |_, message| panic!("{message:?}"));
        let [notice] = &peers.notices[..] else { panic!("{:?}", peers.notices) };
        assert_eq!(matches!(notice, Notice::RejectedBy { .. }), is_rejected, "{notice}");
    }
}

/// Anyone who has seen a hello can send it again.
#[test]
fn a_caller_that_repeats_its_hello_without_reading_is_disconnected() {
    let key = ClusterKey::new(ClusterId(7), b"");
    let mut peers = joined_node(&key);
    peers.accept(CALLER);
    (0..100).for_each(|_| receive(&mut peers, &PeerMessage::Hello(greeting(&key))));
    assert!(peers.buffers(CALLER).is_none());
}

/// A process with a copied data directory sends the hello of the original node, and its own address.
#[test]
fn only_accepted_callers_are_connected_by_the_address_in_their_hello() {
    let key = ClusterKey::new(ClusterId(7), b"");
    let mut peers = joined_node(&key);
    let greeting = greeting(&key);
    peers.accept(CALLER);
    receive(&mut peers, &PeerMessage::Hello(greeting.clone()));
    assert!(open_connections(&mut peers).is_empty());
    let sent = peers.buffers(CALLER).expect("it is open").unsent().to_vec();
    let responses = handshake::Responses::parse(&sent, key.cluster).expect("it is a challenge");
    let answer = greeting.answer(&key, responses.challenges[0]).expect("it is genuine");
    receive(&mut peers, &answer);
    peers.identities_stored(&Ok(()));
    peers.turn(Instant(0), &mut |_, message| panic!("{message:?}"));
    assert_eq!(open_connections(&mut peers), ["unix:/founder"]);
}
