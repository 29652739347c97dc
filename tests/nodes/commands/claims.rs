//! `XREADGROUP ... CLAIM`. The expected replies are those of Redis 8.8.

use std::time::{Duration, Instant};

use crate::client::Reply;
use crate::helpers::lines::{both_roles, cluster, run, send};
use crate::nodes::wait_until;

const CREATE: &str = "DEL s|XGROUP CREATE s g 0 MKSTREAM";

/// Adds three entries, and makes them pending.
const DELIVER: &str = "MULTI|XADD s 1 f v|XADD s 2 f v|XADD s 3 f v|XREADGROUP GROUP g c STREAMS s >|EXEC";

const CLAIM: &str = "XREADGROUP GROUP g d COUNT 1 CLAIM 0 STREAMS s >";

/// The first digits of all ids in a reply.
fn ids(reply: &Reply) -> String {
    match reply {
        Reply::Array(parts) => parts.iter().map(ids).collect(),
        _ => "123".chars().filter(|id| *reply == Reply::bulk(format!("{id}-0"))).collect(),
    }
}

#[test]
fn entries_are_claimed_in_the_order_of_their_releases_and_deliveries() {
    let nodes = cluster("claims-order", &[]);
    for id in both_roles(&nodes) {
        let mut client = nodes.client(id);
        run(&mut client, &format!("{CREATE}|{DELIVER}|XNACK s g FAIL IDS 3 1 2 3"));
        for expected in ["1", "2", "3", "1"] {
            assert_eq!(ids(&run(&mut client, CLAIM)), expected);
            run(&mut client, &format!("XNACK s g FAIL IDS 1 {expected}"));
        }
        for (change, expected) in [
            ("PING", "12312"),
            ("XNACK s g FAIL IDS 3 3 1 2|XNACK s g SILENT IDS 1 1", "32132"),
            ("XCLAIM s g e 0 3 1 2", "31231"),
            ("XCLAIM s g e 0 2 TIME 0|XNACK s g FAIL IDS 1 3", "32132"),
        ] {
            let lines = format!("{CREATE}|{DELIVER}|{change}|MULTI|{}|EXEC", [CLAIM; 5].join("|"));
            assert_eq!(ids(&run(&mut client, &lines)), expected, "{change}");
        }
    }
}

#[test]
fn a_waiting_consumer_gets_an_entry_when_it_becomes_idle() {
    let mut nodes = cluster("claims-waiting", &[]);
    let wait =
        |timeout, idle| format!("XREADGROUP GROUP g d COUNT 1 BLOCK {timeout} CLAIM {idle} STREAMS s >");
    let [leader, follower] = both_roles(&nodes);
    for id in [leader, follower] {
        let (mut client, began) = (nodes.client(id), Instant::now());
        assert_eq!(ids(&run(&mut client, &format!("{CREATE}|{DELIVER}|XDEL s 1|{}", wait(0, 200)))), "2");
        assert_eq!(ids(&run(&mut client, &format!("{CREATE}|{}", wait(300, 1)))), "");
        assert!(began.elapsed() >= Duration::from_millis(490), "neither reply is early");
    }
    let mut client = nodes.client(follower);
    send(&mut client, &wait(0, 500));
    wait_until("it waits", || nodes.info(follower, "blocked_clients") == "1");
    run(&mut nodes.client(leader), DELIVER);
    nodes.kill(leader);
    assert_eq!(ids(&client.read_reply().expect("the next leader serves it")), "1");
}
