//! Leases of the etcd API while Redis commands take longer than they last.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::api::{connect, nodes};
use crate::client::{Client, Reply};
use crate::http_client::Connection;
use crate::nodes::{Nodes, heavy_test, wait_until};

const LEASE_SECONDS: u64 = 3;

/// Work is added until a command takes this long, however fast the machine is.
const LONG: Duration = Duration::from_secs(LEASE_SECONDS + 1);

const PAUSE: Duration = Duration::from_millis(300);

const LOOP: &str = "for i = 1, ARGV[1] * 1e5 do local x = math.sin(1) end";

fn cluster(name: &str, size: u16) -> Nodes {
    let nodes = nodes(name, size).with_long_timeouts().started();
    assert_eq!(nodes.client(1).run(&["CONFIG", "SET", "script-steps-max", "2000000000"]), Reply::ok());
    nodes
}

/// Returns the request that names the new lease.
fn grant(connection: &mut Connection) -> Value {
    json!({"ID": connection.done("/v3/lease/grant", &json!({"TTL": LEASE_SECONDS}))["ID"]})
}

fn renew(connection: &mut Connection, lease: &Value) {
    let response = connection.done("/v3/lease/keepalive", lease);
    assert_eq!(response["result"]["TTL"], LEASE_SECONDS.to_string(), "the lease has ended");
}

/// Calls `command` at a node with a growing amount of work. Meanwhile, one client of each node keeps a lease,
/// and another one keeps requesting new ones.
fn check_leases(nodes: &Nodes, at: u16, command: impl Fn(&mut Client, u32) + Sync) {
    let (term, mut client) = (nodes.info(at, "term"), nodes.client(at));
    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            let mut work = 1;
            loop {
                let began = Instant::now();
                command(&mut client, work);
                let took = began.elapsed();
                let applied = |id| nodes.info(id, "applied").parse::<u64>().unwrap();
                let last = applied(at);
                wait_until("all nodes have executed it", || (1..=nodes.size).all(|id| applied(id) >= last));
                if took > LONG {
                    break;
                }
                let needed = (LONG * work * 5 / 4).as_micros() / took.as_micros() + 1;
                work = u32::try_from(needed).unwrap_or(u32::MAX).min(8 * work);
            }
        });
        let keep = |id, is_replaced: bool| {
            let mut connection = connect(nodes, id);
            let mut lease = grant(&mut connection);
            while !worker.is_finished() {
                thread::sleep(PAUSE);
                if is_replaced {
                    lease = grant(&mut connection);
                }
                renew(&mut connection, &lease);
            }
        };
        thread::scope(|clients| {
            for (id, is_replaced) in (1..=nodes.size).flat_map(|id| [(id, false), (id, true)]) {
                let builder = thread::Builder::new().name(format!("node {id}, new leases: {is_replaced}"));
                builder.spawn_scoped(clients, move || keep(id, is_replaced)).unwrap();
            }
        });
    });
    assert_eq!(nodes.info(at, "term"), term, "a new leader would have renewed the leases");
    let mut connection = connect(nodes, at);
    wait_until("leases end without renewals", || {
        connection.done("/v3/lease/leases", &json!({}))["leases"].is_null()
    });
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn leases_survive_a_script_that_all_nodes_execute() {
    let _alone = heavy_test();
    let (nodes, script) = (cluster("lease-script", 3), format!("redis.call('incr', 'runs') {LOOP}"));
    check_leases(&nodes, nodes.leader(), |client, work| {
        assert_eq!(client.run_once(&["EVAL", &script, "0", &work.to_string()]), Reply::Nil);
    });
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn leases_survive_a_script_that_reads_at_a_follower() {
    let _alone = heavy_test();
    let nodes = cluster("lease-read", 3);
    check_leases(&nodes, nodes.followers()[0], |client, work| {
        assert_eq!(client.run_once(&["EVAL_RO", LOOP, "0", &work.to_string()]), Reply::Nil);
    });
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn leases_survive_a_long_union_alone_and_in_a_transaction() {
    let _alone = heavy_test();
    let nodes = cluster("lease-union", 3);
    let fill = "for member = 1, 300000 do redis.call('zadd', 'z', member, member) end";
    assert_eq!(nodes.client(1).run(&["EVAL", fill, "0"]), Reply::Nil);
    let union = |client: &mut Client, work: u32| {
        let count = work.to_string();
        let words = ["ZUNIONSTORE", "sum", &count].into_iter().chain((0..work).map(|_| "z"));
        client.run_once(&words.collect::<Vec<_>>())
    };
    check_leases(&nodes, nodes.leader(), |client, work| {
        assert_eq!(union(client, work), Reply::Integer(300_000));
    });
    check_leases(&nodes, nodes.leader(), |client, work| {
        client.run_once(&["MULTI"]);
        client.run_once(&["ZADD", "z", &format!("-{work}"), "1"]);
        union(client, work);
        assert_eq!(client.run_once(&["EXEC"]), Reply::Array([0, 300_000].map(Reply::Integer).into()));
    });
}
