//! How many bytes a node writes at its first start, and while data is loaded.

use crate::client::{Reply, command};
use crate::helpers::figures;
use crate::nodes::Nodes;

#[test]
fn an_empty_node_needs_little_space_also_after_a_restart() {
    let mut nodes = Nodes::new("empty-space", 1).with_long_timeouts().started();
    for _ in 0..2 {
        assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
        let bytes: u64 =
            nodes.files(1, "log", "").iter().flat_map(|file| file.metadata()).map(|it| it.len()).sum();
        assert!(bytes < 4 << 20, "{bytes} bytes");
        nodes.kill(1);
        nodes.restart(1);
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_first_start_writes_little_and_loading_less_than_twice_the_data() {
    let mut nodes = Nodes::new("writes", 1).on_disk("writes").with_long_timeouts().started();
    let (process, mut client) = (nodes.process(1), nodes.client(1));
    assert_eq!(client.run(&["SET", "k", "v"]), Reply::ok());
    let at_start = figures::written(process);
    assert!(at_start < 4 << 20, "{at_start} bytes at the start");
    // More than `snapshot-bytes`.
    let (batches, value) = (100, "x".repeat(10_000));
    for batch in 0..batches {
        let set = |key| command(&["SET", &format!("{batch}:{key}"), &value]);
        client.send(&(0..100).flat_map(set).collect::<Vec<u8>>()).expect("the node reads");
        (0..100).for_each(|_| assert_eq!(client.read_reply().expect("a reply"), Reply::ok()));
    }
    let (written, data) = (figures::written(process) - at_start, batches * 100 * value.len() as u64);
    println!("{at_start} bytes at the start, {written} for {data} bytes of data");
    assert!(written < 2 * data, "{written} bytes for {data} bytes of data");
    assert!(
        nodes.files(1, "snapshots", "").iter().all(|file| file.ends_with("lock")),
        "a snapshot was begun"
    );
}
