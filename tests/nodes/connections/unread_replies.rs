//! Clients that send a pipeline, and close their connection without reading the replies.

use std::io::Write;
use std::net::TcpStream;

use crate::client::{Reply, command};
use crate::nodes::{Nodes, wait_until};

/// Commands after which the rest of a pipeline is handled in a later turn.
const INTERRUPTIONS: [&str; 6] =
    ["INFO", "CONFIG GET maxmemory", "HELLO 3", "KEYS x", "WAIT 0 1", "CLIENT LIST"];

#[test]
fn the_whole_pipeline_is_executed() {
    send_pipelines_and_close("0");
}

#[test]
fn the_whole_pipeline_is_executed_with_io_threads() {
    send_pipelines_and_close("2");
}

fn send_pipelines_and_close(threads: &str) {
    let nodes = Nodes::new(&format!("unread-{threads}"), 3).for_shard().with(&["--io-threads", threads]);
    let nodes = nodes.with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    let mut observer = nodes.client(leader);
    for (id, interruption) in
        [leader, followers[0]].into_iter().flat_map(|id| INTERRUPTIONS.map(|it| (id, it)))
    {
        assert_eq!(observer.run(&["SET", "n", "0"]), Reply::ok());
        let pipeline = format!("{interruption}\r\nINCR n\r\n").repeat(4);
        nodes.client(id).send(pipeline.as_bytes()).unwrap();
        TcpStream::connect(nodes.tcp_address(id).unwrap()).unwrap().write_all(pipeline.as_bytes()).unwrap();
        wait_until(interruption, || observer.run(&["GET", "n"]) == Reply::bulk("8"));
    }
}

#[test]
fn the_work_for_a_client_that_has_left_is_limited() {
    let nodes = Nodes::new("unread-large", 1).started();
    let (mut observer, mut leaving) = (nodes.client(1), nodes.client(1));
    assert_eq!(leaving.run(&["CLIENT", "SETNAME", "leaving"]), Reply::ok());
    assert_eq!(leaving.run(&["SET", "large", &"x".repeat(500_000)]), Reply::ok());
    let pair = [command(&["GET", "large"]), command(&["HELLO", "2"])].concat();
    leaving.send(&[pair.repeat(200), command(&["DEL", "large"])].concat()).unwrap();
    drop(leaving);
    wait_until("the connection is closed", || match observer.run(&["CLIENT", "LIST"]) {
        Reply::Bulk(list) => !String::from_utf8_lossy(&list).contains("name=leaving"),
        other => panic!("{other:?}"),
    });
    assert_eq!(observer.run(&["EXISTS", "large"]), Reply::Integer(1));
}
