//! Memory that no estimate knows, in real control groups.

use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::thread;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::client::{Client, Reply, command, may_repeat, read_reply};
use crate::helpers::control_group::ControlGroup;
use crate::nodes::{Nodes, free_port, wait_until};

fn start(name: &str, size: u16, group: &ControlGroup, options: &[&str]) -> Nodes {
    start_in(group, Nodes::new(name, size).with(options))
}

fn start_in(group: &ControlGroup, nodes: Nodes) -> Nodes {
    let nodes = nodes.in_group(&group.processes()).started();
    wait_until("the cluster has its version", || nodes.info(1, "cluster_version") != "3");
    nodes
}

/// Sets these keys in one pipeline. Returns the first error.
pub(super) fn set_all(
    client: &mut Client,
    keys: impl Iterator<Item = usize>,
    bytes: usize,
) -> Result<(), Reply> {
    let value = "v".repeat(bytes);
    let commands: Vec<_> = keys.map(|key| command(&["SET", &format!("key:{key:012}"), &value])).collect();
    client.send(&commands.concat()).unwrap();
    let replies: Vec<_> = commands.iter().map(|_| client.read_reply().expect("the node is alive")).collect();
    replies.into_iter().find(|reply| *reply != Reply::ok()).map_or(Ok(()), Err)
}

/// Adds keys until that is refused. Returns about their number, and the error.
pub(super) fn fill(client: &mut Client, bytes: usize) -> (usize, Reply) {
    let count = 100_000 / bytes;
    let add = |first| Some((first, set_all(client, first..first + count, bytes).err()?));
    (0..1_000_000).step_by(count).find_map(add).expect("there is a limit")
}

#[test]
fn a_node_with_64_mib_holds_238000_values_of_100_bytes_and_names_its_limit() {
    let Some(group) = ControlGroup::new("holds", 64 << 20) else { return };
    let mut nodes = start("holds-keys", 1, &group, &[]);
    let (count, error) = fill(&mut nodes.client(1), 100);
    assert!(count >= 238_000, "{count}");
    assert!(error.is_error("OOM command not allowed when the memory of node 1 is full"), "{error:?}");
    let capacity = nodes.info(1, "memory_capacity");
    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["SET", "a", "1"]), error);
    assert_eq!(nodes.info(1, "memory_capacity"), capacity);
}

#[test]
fn three_nodes_in_one_control_group_refuse_writes_and_evict_nothing() {
    let Some(group) = ControlGroup::new("shared", 160 << 20) else { return };
    let nodes = start("one-group", 3, &group, &["--maxmemory", "100m", "--maxmemory-policy", "allkeys-lru"]);
    let mut client = nodes.client(nodes.roles().1[0]);
    let (count, error) = fill(&mut client, 10_000);
    assert!(count >= 2_500, "{count}");
    assert!(error.is_error("OOM command not allowed when other programs use the memory"), "{error:?}");
    assert!((1..=3).all(|id| nodes.info(id, "evicted_keys") == "0"));
    assert_eq!(client.run(&["FLUSHALL"]), Reply::ok());
    wait_until("writes work", || client.run(&["SET", "a", "1"]) == Reply::ok());
}

#[test]
fn a_read_in_a_pipeline_with_a_script_gets_no_more_memory_than_alone() {
    let Some(group) = ControlGroup::new("beside-script", 64 << 20) else { return };
    let nodes = start("beside-script", 1, &group, &[]);
    let (mut client, value) = (nodes.client(1), "v".repeat(100_000));
    assert_eq!(client.run(&["SET", "k", &value]), Reply::ok());

    // The leader executes such a pipeline without a log entry once it knows the script.
    let script = ["EVAL", "return 1", "0"];
    assert_eq!(client.run(&script), Reply::Integer(1));
    let mut read_between_scripts = |copies| {
        let read = command(&[vec!["MGET"], vec!["k"; copies]].concat());
        client.send(&[command(&script), read, command(&script)].concat()).unwrap();
        let [before, reply, _] = [(); 3].map(|()| client.read_reply().expect("the node is alive"));
        assert_eq!(before, Reply::Integer(1));
        reply
    };

    for copies in [1, 20, 150] {
        assert!(read_between_scripts(copies) == Reply::Array(vec![Reply::bulk(&value); copies]), "{copies}");
    }
    for copies in [400, 1_000] {
        assert!(read_between_scripts(copies).is_error("OOM nothing was done"), "{copies}");
    }
}

#[test]
fn a_node_restarts_after_it_has_served_many_blocked_readers() {
    let Some(group) = ControlGroup::new("readers", 64 << 20) else { return };
    let mut nodes = start("replayed-readers", 1, &group, &[]);
    let mut readers: Vec<Client> = (0..200).map(|_| nodes.client(1)).collect();
    let read = command(&["XREAD", "BLOCK", "0", "STREAMS", "news", "0"]);
    readers.iter_mut().for_each(|reader| reader.send(&read).unwrap());
    wait_until("all wait", || nodes.info(1, "blocked_clients") == "200");
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["XADD", "news", "1-1", "text", &"x".repeat(500_000)]), Reply::bulk("1-1"));
    assert!(readers.iter_mut().all(|reader| matches!(reader.read_reply(), Ok(Reply::Array(_)))));
    // The next entry records that the first one is committed, so the replay executes it.
    assert_eq!(client.run(&["SET", "a", "1"]), Reply::ok());
    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["XLEN", "news"]), Reply::Integer(1));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_node_that_one_sorted_set_has_filled_loads_its_snapshot() {
    let Some(group) = ControlGroup::new("sorted", 64 << 20) else { return };
    let mut nodes = start("one-sorted-set", 1, &group, &[]);
    let mut client = nodes.client(1);
    for first in (0..880_000).step_by(2_000) {
        let pairs = (first..first + 2_000).flat_map(|it: u32| [it / 3, it].map(|it| it.to_string()));
        let words: Vec<String> = ["ZADD", "z"].map(str::to_owned).into_iter().chain(pairs).collect();
        assert_eq!(client.run(&words), Reply::Integer(2_000));
    }
    crate::backups::backup::succeed(&nodes, &["backup", "--connect", "unix:c1", "copy"]);
    nodes.kill(1);
    nodes.restart(1);
    for rank in (1..880_000).step_by(43_997).chain([879_999]) {
        assert_eq!(nodes.client(1).run(&["ZRANK", "z", &rank.to_string()]), Reply::Integer(rank));
    }
}

/// Fills a node with one collection, and changes a few of its elements everywhere. `element` returns the
/// arguments that add one.
fn survives_scattered_changes(add: &str, count: usize, element: fn(usize) -> Vec<String>, change: &[String]) {
    let Some(group) = ControlGroup::new(add, 64 << 20) else { return };
    let mut nodes = start(&format!("scattered-{add}"), 1, &group, &[]);
    let mut client = nodes.client(1);
    for first in (0..count).step_by(1_000) {
        let words = [add, "k"].map(str::to_owned).into_iter().chain((first..first + 1_000).flat_map(element));
        assert!(!client.run(&words.collect::<Vec<_>>()).is_error(""), "{add} {first}");
    }
    let mut last_reply = |commands: &[Vec<u8>]| {
        client.send(&commands.concat()).unwrap();
        commands.iter().fold(Reply::ok(), |_, _| client.read_reply().expect("the node is alive"))
    };
    let script = command(&["EVAL", "return 1", "0"]);
    let with_undo = last_reply(&[command(&["MULTI"]), command(change), script, command(&["EXEC"])]);
    assert!(format!("{with_undo:?}").contains("OOM nothing was done"), "{add}: {with_undo:?}");
    let quarter = Reply::Integer((count / 4).try_into().unwrap());
    assert_eq!(last_reply(&[command(&["BGSAVE"]), command(change)]), quarter, "{add}");
    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(change), Reply::Integer(0), "{add}");
}

#[test]
fn a_full_node_does_not_copy_a_collection_for_a_snapshot_a_job_or_an_undo() {
    let words = |line: String| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let value = |at| vec![format!("{:0200}", at % 4)];
    survives_scattered_changes("RPUSH", 170_000, value, &words(format!("LREM k 0 {:0200}", 0)));
    let member = |at: usize| vec![(at % 4).to_string(), format!("{at:x<200}")];
    survives_scattered_changes("ZADD", 120_000, member, &words("ZREMRANGEBYSCORE k 0 0".to_owned()));
    let names = (0..35_000).map(|at: usize| at.to_string()).collect::<Vec<_>>().join(" ");
    let field = |at: usize| vec![at.to_string(), "v".repeat(200)];
    survives_scattered_changes("HSET", 140_000, field, &words(format!("HDEL k {names}")));
}

#[test]
fn a_cache_whose_values_grow_survives_and_refuses_nothing() {
    // Two thirds of the memory, and more than it has.
    for maxmemory in ["42m", "100m"] {
        let Some(group) = ControlGroup::new("cache", 64 << 20) else { return };
        let options = ["--maxmemory", maxmemory, "--maxmemory-policy", "allkeys-random"];
        let mut nodes = start("growing-cache", 1, &group, &options);
        let mut keys = 0..;
        for (bytes, pipelines) in [(4_000, 600), (9_000, 150), (20_000, 100)] {
            let mut client = nodes.client(1);
            for _ in 0..pipelines {
                assert_eq!(
                    set_all(&mut client, keys.by_ref().take(20), bytes),
                    Ok(()),
                    "{maxmemory} {bytes}"
                );
            }
            nodes.kill(1);
            nodes.restart(1);
        }
        let used: u64 = nodes.info(1, "used_memory").parse().unwrap();
        assert!(used > 30 << 20, "only {used} bytes are left");
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_string_that_has_filled_a_node_can_be_read() {
    let Some(group) = ControlGroup::new("string", 64 << 20) else { return };
    let nodes = start("one-string", 1, &group, &[]);
    let (mut client, part) = (nodes.client(1), "x".repeat(200_000));
    for step in ["'APPEND', 'k', ARGV[1]", "'SETRANGE', 'k', i * #ARGV[1], 'x'"] {
        let script = format!("for i = 1, 170 do redis.call({step}) end");
        let reply = client.run(&["EVAL", &script, "0", &part]);
        assert!(reply.is_error("OOM"), "{step}: {reply:?}");
        client.run(&["DEL", "k"]);
    }
    let parts = (0..300).take_while(|_| !client.run(&["APPEND", "k", &part]).is_error("OOM")).count();
    assert!((100..160).contains(&parts), "{parts}");
    assert!(client.run(&["GETDEL", "k"]) == Reply::bulk(part.repeat(parts)));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_full_node_copies_a_long_string_beside_an_unread_reply() {
    for kibibytes in [9 << 10, (10 << 10) - 64, 12 << 10, 15 << 10] {
        let Some(group) = ControlGroup::new("unread-string", 64 << 20) else { return };
        let nodes = start("unread-string", 1, &group, &[]);
        let (mut client, part) = (nodes.client(1), "x".repeat(64 << 10));
        for length in (64..=kibibytes).step_by(64) {
            assert_eq!(client.run(&["APPEND", "k", &part]), Reply::Integer(length << 10));
        }
        fill(&mut client, 10_000);
        let is_saved = || nodes.info(1, "rdb_bgsave_in_progress") == "0";
        wait_until("no snapshot is written", is_saved);
        let mut reader = nodes.client(1);
        reader.send(&command(&["GET", "k"])).unwrap();
        wait_until("the reply waits", || {
            let line = nodes.info(1, "memory_for_clients");
            line.split(['=', ',']).nth(1).unwrap().parse::<i64>().unwrap() >= kibibytes << 10
        });
        assert_eq!(client.run(&["DEL", "key:000000000000"]), Reply::Integer(1));
        assert!(!client.run(&["BGSAVE"]).is_error(""));
        wait_until("the snapshot has ended", is_saved);
        assert_eq!(client.run(&["STRLEN", "k"]), Reply::Integer(kibibytes << 10));
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn blocked_workers_leave_memory_for_the_writes_that_wake_them() {
    let Some(group) = ControlGroup::new("workers", 64 << 20) else { return };
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let nodes = start("crowd-of-workers", 1, &group, &[]);
    let mut client = nodes.client(1);
    (0..2_400).step_by(20).for_each(|first| set_all(&mut client, first..first + 20, 12_000).unwrap());
    let mut crowd: Vec<Client> = (0..400).map(|_| nodes.client(1)).collect();
    for (number, worker) in crowd.iter_mut().enumerate() {
        let queues: Vec<String> = (0..100).map(|queue| format!("{number}:{queue}")).collect();
        worker.send(format!("BLPOP {} 0\r\n", queues.join(" ")).as_bytes()).unwrap();
        assert_eq!(client.run(&["SET", "a", "1"]), Reply::ok(), "{number} workers");
    }
    // Connections take the rest.
    while client.run(&["SET", "a", "1"]) == Reply::ok() {
        crowd.extend((0..100).map(|_| nodes.client(1)));
    }
    assert_eq!(client.run(&["RPUSH", "0:0", "job"]), Reply::Integer(1));
    let script = "return redis.call('RPUSH', KEYS[1], 'job')";
    assert_eq!(client.run(&["EVAL", script, "1", "1:0"]), Reply::Integer(1));
    assert!(crowd[..2].iter_mut().all(|worker| matches!(worker.read_reply(), Ok(Reply::Array(_)))));
}

/// Lets a request of each of 3,000 clients arrive at once at a node that is almost full. Returns the first
/// reply to each.
fn survives_burst(name: &str, request: impl Fn(usize) -> Vec<u8>) -> Option<Vec<Reply>> {
    let group = ControlGroup::new(name, 64 << 20)?;
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let mut nodes = start(name, 1, &group, &[]);
    let mut client = nodes.client(1);
    (0..2_400).step_by(20).for_each(|first| set_all(&mut client, first..first + 20, 12_000).unwrap());
    let mut crowd: Vec<Client> = (0..3_000).map(|_| nodes.client(1)).collect();
    wait_until("all are connected", || nodes.info(1, "connected_clients") == "3002");
    nodes.signal(1, "STOP");
    crowd.iter_mut().enumerate().for_each(|(number, client)| client.send(&request(number)).unwrap());
    // After a long pause, the node also reads ahead.
    std::thread::sleep(std::time::Duration::from_secs(1));
    nodes.signal(1, "CONT");
    let replies = crowd.iter_mut().map(|client| client.read_reply().expect("the node is alive")).collect();
    assert_eq!(client.run(&["DBSIZE"]), Reply::Integer(2_400));
    Some(replies)
}

#[test]
fn thousands_of_clients_can_send_values_at_once() {
    let set = |number| command(&["SET", &format!("key:{:012}", number % 1_000), &"w".repeat(12_000)]);
    let Some(replies) = survives_burst("burst-of-values", set) else { return };
    assert_eq!(replies.iter().find(|reply| **reply != Reply::ok()), None);
}

#[test]
fn thousands_of_clients_can_subscribe_at_once_until_the_memory_is_used() {
    let subscribe = |number| {
        let channels = (0..300).map(|topic| format!("user:{number}:{topic}"));
        command(&["SUBSCRIBE".to_owned()].into_iter().chain(channels).collect::<Vec<_>>())
    };
    let Some(replies) = survives_burst("burst-of-subscribers", subscribe) else { return };
    let refused = replies.iter().filter(|reply| reply.is_error("ERR the clients of this node have too many"));
    let confirmed = replies.iter().filter(|reply| matches!(reply, Reply::Array(_))).count();
    assert!(confirmed >= 50 && confirmed + refused.count() == replies.len(), "{confirmed}");
}

/// Sets these keys in one pipeline. Like [`Client::run`], it repeats what has timed out, and nothing else.
fn set_over_tcp(mut stream: &TcpStream, keys: Range<usize>, bytes: usize) {
    let value = "v".repeat(bytes);
    let keys = Vec::from_iter(keys.map(|key| format!("key:{key:012}")));
    let mut pending = Vec::from_iter(keys.iter().map(|key| ["SET", key, &value]));
    let mut replies = BufReader::new(stream);

    for _ in 0..10 {
        let pipeline = Vec::from_iter(pending.iter().map(|words| command(words))).concat();
        stream.write_all(&pipeline).expect("the node is alive");
        pending.retain(|words| {
            let reply = read_reply(&mut replies).expect("the node is alive");
            assert!(reply == Reply::ok() || may_repeat(words, &reply), "{reply:?}");
            reply != Reply::ok()
        });
    }

    assert_eq!(pending.len(), 0, "these writes have timed out in each attempt");
}

/// Only control groups of version 2 are charged for the buffers of TCP. The kernel that has them may be
/// emulated on a busy machine, and then stands still for seconds.
#[test]
fn requests_that_wait_in_sockets_do_not_end_a_node() {
    let Some(group) = ControlGroup::new("sockets", 128 << 20) else { return };
    let address = format!("127.0.0.1:{}", free_port());
    let nodes = Nodes::new("sockets", 1).with(&["--client", &format!("tcp:{address}")]);
    let nodes = start_in(&group, nodes.with_long_timeouts());
    // As in a pool, the connections are older than the data.
    let streams: Vec<_> = (0..50).map(|_| TcpStream::connect(&address).unwrap()).collect();
    for first in (0..7_200).step_by(100) {
        set_over_tcp(&TcpStream::connect(&address).unwrap(), first..first + 100, 10_000);
    }

    thread::scope(|scope| {
        for (number, stream) in streams.into_iter().enumerate() {
            let first = number * 140;
            scope.spawn(move || (0..5).for_each(|_| set_over_tcp(&stream, first..first + 200, 10_000)));
        }
    });

    assert_eq!(nodes.client(1).run(&["DBSIZE"]), Reply::Integer(7_200));
}
