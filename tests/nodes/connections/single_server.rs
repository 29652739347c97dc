//! Listeners with the role `single`: clients and subscribers of all nodes, also while nodes fail.

use crate::client::{Client, Reply, command};
use crate::helpers::lines::send;
use crate::nodes::{Nodes, info_field, wait_until};

/// Starts a node with a second socket, which has the role `single`.
fn start(nodes: &mut Nodes, id: u16) {
    nodes.start(id, &["--client", &format!("single=unix:s{id}")]);
}

/// Starts three such nodes, and waits until each counts the clients of all.
pub(crate) fn started(mut nodes: Nodes) -> Nodes {
    (1..=3).for_each(|id| start(&mut nodes, id));
    (1..=3).for_each(|id| nodes.await_ready(id));
    await_all_counted(&nodes);
    nodes
}

fn await_all_counted(nodes: &Nodes) {
    let limit = |client: &mut Client| info_field(client, "maxclients").parse::<u64>().expect("a number");
    let total: u64 = (1..=3).map(|id| limit(&mut nodes.client(id))).sum();
    wait_until("each node knows the others", || (1..=3).all(|id| limit(&mut single(nodes, id)) == total));
}

/// A client of a node's listener with the role `single`.
pub(crate) fn single(nodes: &Nodes, id: u16) -> Client {
    Client::connect(&nodes.folder.join(format!("s{id}"))).expect("the node listens")
}

fn run(client: &mut Client, line: &str) -> Reply {
    client.run(&line.split(' ').collect::<Vec<_>>())
}

/// A new client that has sent a command.
fn after(nodes: &Nodes, id: u16, line: &str) -> Client {
    let mut client = single(nodes, id);
    assert!(!run(&mut client, line).is_error(""), "{line}");
    client
}

fn subscribers(client: &mut Client, channel: &str) -> Reply {
    let Reply::Array(mut pair) = client.run(&["PUBSUB", "NUMSUB", channel]) else { panic!("an array") };
    pair.remove(1)
}

fn names(client: &mut Client) -> Vec<String> {
    let list = run(client, "CLIENT LIST").text();
    let names =
        list.split(' ').filter_map(|field| field.strip_prefix("name=")).filter(|name| !name.is_empty());
    let mut names: Vec<String> = names.map(str::to_owned).collect();
    names.sort_unstable();
    names
}

/// These are the requests of Socket.IO's `fetchSockets()` and BullMQ's `getWorkers()`.
#[test]
fn every_node_counts_the_subscribers_and_lists_the_clients_of_all_as_soon_as_they_have_their_reply() {
    let nodes = started(Nodes::new("single-counts", 3).with_long_timeouts());
    let (mut askers, mut kept): (Vec<Client>, _) =
        ((1..=3).map(|id| single(&nodes, id)).collect(), Vec::new());
    for count in 1..=30 {
        let mut client = after(&nodes, 1 + count % 3, &format!("CLIENT SETNAME worker{count}"));
        run(&mut client, if count % 2 == 0 { "SUBSCRIBE room" } else { "PSUBSCRIBE r*" });
        kept.push(client);
        let asker = &mut askers[usize::from(count) / 2 % 3];
        assert_eq!(subscribers(asker, "room"), Reply::Integer(i64::from(count / 2)));
        assert_eq!(run(asker, "PUBLISH room hello"), Reply::Integer(count.into()));
        assert_eq!(names(asker).len(), usize::from(count));
    }
    let mut without_role = nodes.client(1);
    assert_eq!(
        (subscribers(&mut without_role, "room"), names(&mut without_role).len()),
        (Reply::Integer(5), 10)
    );
    assert_eq!(run(&mut askers[0], "CLIENT KILL TYPE pubsub"), Reply::Integer(30));
    assert_eq!(run(&mut askers[0], "PUBLISH room hello"), Reply::Integer(0));
    assert!(kept.iter_mut().all(Client::is_closed));
}

#[test]
fn the_clients_of_a_killed_node_are_forgotten_and_new_ones_count_after_its_restart() {
    let mut nodes = started(Nodes::new("single-kill", 3).with_long_timeouts());
    let (leader, followers) = nodes.roles();
    let _kept = [1, 2, 3].map(|id| after(&nodes, id, "SUBSCRIBE room"));
    let mut asker = single(&nodes, leader);
    nodes.kill(followers[0]);
    wait_until("its subscriber is forgotten", || subscribers(&mut asker, "room") == Reply::Integer(2));
    let _late = after(&nodes, followers[1], "SUBSCRIBE room");
    assert_eq!(run(&mut asker, "CLIENT LIST TYPE pubsub").text().lines().count(), 3);
    start(&mut nodes, followers[0]);
    nodes.await_ready(followers[0]);
    await_all_counted(&nodes);
    let _new = after(&nodes, followers[0], "SUBSCRIBE room");
    for id in 1..=3 {
        assert_eq!(subscribers(&mut single(&nodes, id), "room"), Reply::Integer(4), "node {id}");
    }
}

#[test]
fn the_clients_of_a_frozen_node_do_not_count_until_it_continues() {
    let mut nodes = started(Nodes::new("single-freeze", 3));
    let (_, followers) = nodes.roles();
    let _kept = after(&nodes, followers[0], "CLIENT SETNAME frozen");
    let mut asker = after(&nodes, followers[1], "CLIENT SETNAME asker");
    let mut target = after(&nodes, followers[1], "HELLO 3");
    let mut reader = after(&nodes, followers[0], "SUBSCRIBE room");
    let Reply::Integer(id) = run(&mut target, "CLIENT ID") else { panic!("a number") };
    let mut tracking = single(&nodes, followers[0]);
    wait_until("it is found", || {
        run(&mut tracking, &format!("CLIENT TRACKING ON REDIRECT {id}")) == Reply::ok()
    });
    nodes.signal(followers[0], "STOP");
    assert_eq!(names(&mut asker), ["asker"]);
    wait_until("its subscriber is forgotten", || subscribers(&mut asker, "room") == Reply::Integer(0));
    let empty_cache = Reply::Array(vec![Reply::bulk("invalidate"), Reply::Nil]);
    assert_eq!(target.read_reply().expect("a message"), empty_cache);
    nodes.signal(followers[0], "CONT");
    wait_until("its clients count again", || {
        // The node may have disconnected its subscriber, because it had no leader.
        if reader.request(&["PING"]).is_err() {
            reader = after(&nodes, followers[0], "SUBSCRIBE room");
        }
        names(&mut asker) == ["asker", "frozen"] && subscribers(&mut asker, "room") == Reply::Integer(1)
    });
}

#[test]
fn invalidations_monitors_pauses_and_settings_reach_the_clients_of_other_nodes() {
    let nodes = started(Nodes::new("single-reach", 3).with_long_timeouts());
    let (mut target, mut reader, mut writer) =
        (single(&nodes, 1), after(&nodes, 2, "HELLO 3"), single(&nodes, 3));
    let Reply::Integer(id) = run(&mut target, "CLIENT ID") else { panic!("a number") };
    run(&mut target, "SUBSCRIBE __redis__:invalidate");
    assert!(
        run(&mut reader, &format!("CLIENT TRACKING ON REDIRECT {}", id + 100_000_000)).is_error("ERR The")
    );
    assert_eq!(run(&mut reader, &format!("CLIENT TRACKING ON REDIRECT {id}")), Reply::ok());
    let mut monitor = after(&nodes, 1, "MONITOR");
    run(&mut reader, "GET a");
    assert!(format!("{:?}", monitor.read_reply()).contains(r#""GET" "a""#));
    run(&mut writer, "SET a 1");
    assert!(format!("{:?}", monitor.read_reply()).contains(r#""SET" "a" "1""#));
    let message = format!("{:?}", target.read_reply().expect("a message"));
    assert_eq!(message, r#"["message", "__redis__:invalidate", ["a"]]"#);

    run(&mut reader, "GET a");
    assert_eq!(run(&mut writer, &format!("CLIENT KILL ID {id}")), Reply::Integer(1));
    run(&mut writer, "SET a 2");
    let broken = Reply::Array(vec![Reply::bulk("tracking-redir-broken"), Reply::Integer(id)]);
    assert_eq!(reader.read_reply().expect("a message"), broken);

    let mut admin = after(&nodes, 1, "CONFIG SET slowlog-max-len 7");
    assert_eq!(
        format!("{:?}", run(&mut writer, "CONFIG GET slowlog-max-len")),
        r#"["slowlog-max-len", "7"]"#
    );
    run(&mut admin, "CLIENT PAUSE 600000 WRITE");
    writer.send(&command(&["SET", "a", "3"])).expect("it is connected");
    wait_until("the write waits", || info_field(&mut admin, "blocked_clients") == "1");
    assert_eq!(run(&mut admin, "GET a"), Reply::bulk("2"));
    run(&mut admin, "CLIENT UNPAUSE");
    assert_eq!(writer.read_reply().expect("a reply"), Reply::ok());
}

#[test]
fn a_restarted_node_is_loading_and_runs_nothing_behind_a_refused_command() {
    let mut nodes = Nodes::new("single-loading", 3).started();
    (1..=3).for_each(|id| nodes.kill(id));
    nodes.start(1, &["--client", "single=unix:s1"]);
    assert!(nodes.client(1).run_once(&["GET", "a"]).is_error("CLUSTERDOWN"), "an address without a role");

    // This pipeline needs several batches. The later ones would wait, and get the leader.
    let mut client = Client::connect(&nodes.folder.join("s1")).expect("the node listens");
    let increments = "|incr a".repeat(3_000);
    send(&mut client, &format!("incr a|keys *|get a|blpop q 0{increments}|multi|incr a|exec"));
    assert!(client.read_reply().unwrap().is_error("LOADING"));
    nodes.start(2, &[]);

    let replies: Vec<Reply> = (0..3_006).map(|_| client.read_reply().unwrap()).collect();
    let others: Vec<&Reply> = replies.iter().filter(|reply| !reply.is_error("LOADING")).collect();
    assert_eq!(others, [&Reply::ok(), &Reply::Status("QUEUED".into())]);

    // The pipeline may be longer still. Its rest must not run, although the node serves now.
    assert_eq!(nodes.client(1).run(&["GET", "a"]), Reply::Nil);
    assert!(client.request(&["INCR", "a"]).is_err(), "the connection is closed");
    let mut client = Client::connect(&nodes.folder.join("s1")).expect("the node listens");
    assert_eq!(client.run(&["INCR", "a"]), Reply::Integer(1));

    // A majority that is lost later is another matter.
    nodes.kill(2);
    wait_until("there is no leader", || nodes.info(1, "leader") == "none");
    let mut client = Client::connect(&nodes.folder.join("s1")).expect("the node listens");
    assert!(client.run_once(&["GET", "a"]).is_error("CLUSTERDOWN"));
}
