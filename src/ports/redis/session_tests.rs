//! Tests of the replies to a client, with a store but without a cluster.

#![cfg(test)]

use std::sync::Arc;

use quorate_base::time::{Span, WallClock};
use quorate_commands::{Link, Member, NodeInfo, ProcessInfo, Update};
use quorate_group::ClientBatch;
use quorate_raft::{Index, MemberRole, NodeId, Position, Status, Term};
use quorate_store::{ClusterTime, Store, Value};
use quorate_wire::resp::OwnedRequest;

use super::session::{Handled, Session};

/// The session of one client, and a store that executes its batches at once.
struct TestClient {
    session: Session,
    node: NodeInfo,
    store: Store,
}

impl TestClient {
    /// A client of node 2 in a cluster of three nodes. Node 3 has only a Unix socket for clients.
    fn new(leader: Option<u16>) -> TestClient {
        let addresses = ["127.0.0.1:7001", "[::1]:7002", ""];
        let members = (1..).zip(addresses).map(|(id, address)| Member {
            id: NodeId(id),
            role: MemberRole::Voter,
            address: format!("tcp:10.0.0.{id}:16379"),
            client_address: address.into(),
            sentinel_addresses: None,
        });
        let term = Term(4);
        let commit = Index(9);
        let last = Position { term, index: commit };
        let status = Status { term, leader: leader.map(NodeId), last, commit, ..Status::default() };
        let mut node = NodeInfo { id: NodeId(2), members: members.collect(), status, ..NodeInfo::default() };
        node.clients.connected = 5;
        node.clients.connected_max = 100;
        node.clock.time = WallClock(1_000);
        node.version = quorate_store::SupportedVersions::default().latest;
        node.process.info = || ProcessInfo { resident: 1, ..ProcessInfo::default() };
        TestClient { session: Session::new(7, ""), node, store: Store::latest() }
    }

    /// Replaces the links to the other nodes: only these nodes respond.
    fn set_responsive(&mut self, nodes: &[u16]) {
        let link = |id: &u16| Link {
            to: NodeId(*id),
            is_connected: true,
            has_full_disk: false,
            condition: quorate_commands::Condition::Serving,
            matched: None,
        };
        self.node.links = nodes.iter().map(link).collect();
    }

    /// Sends a command whose words are separated by spaces. Returns the reply with a space for each line end.
    fn ask(&mut self, line: &str) -> String {
        self.ask_together(&[line])
    }

    /// Sends commands that arrive together. Returns the replies.
    fn ask_together(&mut self, lines: &[&str]) -> String {
        let mut batch = ClientBatch::default();
        let mut output = Vec::new();
        for line in lines {
            let words: Vec<&str> = line.split(' ').collect();
            let request = OwnedRequest::new(&words).expect("a request");
            let handled = self.session.handle(request.view(), &self.node, &mut batch, &mut output);
            assert!(handled == Handled::Done, "{line}");
        }
        if !batch.is_empty() {
            let values = self.execute(&batch.request.batch);
            self.session.write_all(values, &mut output);
            self.node.users = Arc::clone(self.store.users());
        }
        // The client reads these replies before it sends more.
        String::from_utf8(output).expect("answers are text here").replace("\r\n", " ")
    }

    fn execute(&mut self, batch: &quorate_commands::Batch) -> Vec<Value> {
        if batch.is_read_only() {
            return batch.commands().map(|read| quorate_commands::read(&self.store, &read)).collect();
        }
        let entry = Update::encode(ClusterTime(1_000), None, batch);
        quorate_commands::apply(&mut self.store, &Update::decode(&entry).expect("it was just encoded"))
    }

    /// Sends commands one after the other, and checks their replies.
    fn check(&mut self, exchanges: &[(&str, &str)]) {
        for (line, wanted) in exchanges {
            assert_eq!(self.ask(line).trim_end(), *wanted, "{line}");
        }
    }
}

/// The id of a node in the replies to CLUSTER commands.
fn name(id: u16) -> String {
    format!("{id:040x}")
}

#[test]
fn the_leader_owns_all_slots_and_the_others_are_its_replicas() {
    let mut client = TestClient::new(Some(1));
    client.set_responsive(&[1, 3]);
    let one = name(1);
    let two = name(2);
    let three = name(3);
    let nodes = client.ask("CLUSTER NODES");
    let wanted = format!(
        "{one} 127.0.0.1:7001@7001 master - 0 0 4 connected 0-16383\n\
         {two} ::1:7002@7002 myself,slave {one} 0 0 4 connected\n\
         {three} 127.0.0.1:0@0 slave {one} 0 0 4 connected\n"
    );
    assert_eq!(nodes, format!("${} {wanted} ", wanted.len()));
    let node = |host: &str, port: u16, name: &str| format!("*4 ${} {host} :{port} $40 {name} *0", host.len());
    let slots = format!("*1 *4 :0 :16383 {} {} ", node("127.0.0.1", 7001, &one), node("::1", 7002, &two));
    assert_eq!(client.ask("CLUSTER SLOTS"), slots);
    let shards = client.ask("CLUSTER SHARDS");
    let head = format!("*1 *4 $5 slots *2 :0 :16383 $5 nodes *2 *14 $2 id $40 {one} $4 port :7001 $2 ip");
    assert!(shards.starts_with(&head), "{shards}");
    assert_eq!(shards.matches("$7 replica $18 replication-offset :9 $6 health $6 online").count(), 1);
    let replicas = client.ask(&format!("CLUSTER REPLICAS {one}"));
    assert!(replicas.starts_with("*2 $") && replicas.contains(&format!("{three} 127.0.0.1:0@0 slave {one}")));
    assert_eq!(client.ask("CLUSTER REPLICAS x"), "-ERR Unknown node x ");
    assert!(client.ask("CLUSTER INFO").contains(" cluster_state:ok cluster_slots_assigned:16384 "));
}

#[test]
fn without_a_leader_the_node_that_replies_owns_the_slots() {
    let mut client = TestClient::new(None);
    client.set_responsive(&[1, 3]);
    let nodes = client.ask("CLUSTER NODES");
    assert!(nodes.contains(&format!("{} ::1:7002@7002 myself,master - 0 0 4 connected 0-16383", name(2))));
    assert_eq!(nodes.matches(" slave ").count(), 2);
    assert!(client.ask("CLUSTER SLOTS").starts_with("*1 *4 :0 :16383 *4 $3 ::1 :7002 "));
    assert!(client.ask("CLUSTER INFO").contains("cluster_state:fail"));
}

#[test]
fn clients_learn_which_replicas_do_not_respond() {
    let mut client = TestClient::new(Some(2));
    let one = name(1);
    let two = name(2);
    client.set_responsive(&[3]);
    let nodes = client.ask("CLUSTER NODES");
    let failed = format!("{one} 127.0.0.1:7001@7001 slave,fail {two} 0 0 4 disconnected\n");
    assert!(nodes.contains(&failed), "{nodes}");
    assert_eq!(client.ask("CLUSTER SLOTS"), format!("*1 *3 :0 :16383 *4 $3 ::1 :7002 $40 {two} *0 "));
    let shards = client.ask("CLUSTER SHARDS");
    assert!(shards.contains("$6 health $6 online") && shards.contains("$6 health $4 fail"), "{shards}");
    client.set_responsive(&[1, 3]);
    assert!(!client.ask("CLUSTER NODES").contains("fail"));
    assert!(client.ask("CLUSTER SLOTS").starts_with("*1 *4 "));
}

/// Old versions of StackExchange.Redis send these commands on a new connection.
#[test]
fn a_client_that_has_read_info_does_not_take_the_node_for_a_redis_cluster() {
    let mut client = TestClient::new(Some(1));
    assert!(client.ask("CLUSTER NODES").contains("myself,"));
    assert!(client.ask("INFO server").contains("redis_mode:standalone"));
    assert!(client.ask("CLUSTER NODES").contains("myself,"), "a person may send INFO, too");
    client.ask("CONFIG GET databases");
    assert!(client.ask("CLUSTER NODES").starts_with("-ERR This instance has cluster support disabled"));
    assert!(client.ask("CLUSTER SLOTS").starts_with("*1 "));
}

#[test]
fn a_removed_node_names_no_master() {
    let mut client = TestClient::new(None);
    client.node.is_removed = true;
    let error = "-CLUSTERDOWN nothing was done: this node was removed from its cluster; use another one";
    client.check(&[
        ("SENTINEL MASTERS", "*0"),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME quorate", "*-1"),
        ("CLUSTER SLOTS", error),
        ("CLUSTER SHARDS", error),
        ("CLUSTER NODES", error),
    ]);
    assert!(client.ask("SENTINEL MASTER quorate").starts_with("-ERR No such master with that name"));
    // A node that was added again follows a leader before it has received the entry that has added it.
    client.node.status.leader = Some(NodeId(1));
    assert!(client.ask("SENTINEL MASTERS").contains(" 127.0.0.1 "));
}

#[test]
fn every_node_answers_as_a_sentinel() {
    let mut client = TestClient::new(Some(1));
    let wrong = "-ERR No such master with that name; the name of this cluster is 'quorate'";
    client.check(&[
        ("SENTINEL GET-MASTER-ADDR-BY-NAME quorate", "*2 $9 127.0.0.1 $4 7001"),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME other", "*-1"),
        ("SENTINEL MASTER other", wrong),
        ("SENTINEL CKQUORUM quorate", "-NOQUORUM 1 usable Sentinels. Too few nodes can store writes"),
        ("ROLE", "*5 $5 slave $9 127.0.0.1 :7001 $9 connected :9"),
    ]);
    let master = "$4 name $7 quorate $2 ip $9 127.0.0.1 $4 port $4 7001 $5 runid ";
    let masters = client.ask("SENTINEL MASTERS");
    assert!(masters.starts_with(&format!("*1 *20 {master}")) && masters.contains("$5 flags $6 master"));
    let replicas = client.ask("SENTINEL REPLICAS quorate");
    let replica = "*1 *20 $4 name $8 ::1:7002 $2 ip $3 ::1 $4 port $4 7002 $5 runid ";
    assert!(replicas.starts_with(replica) && replicas.contains("$5 flags $5 slave "), "{replicas}");
    let sentinels = client.ask("SENTINEL SENTINELS quorate");
    assert!(sentinels.starts_with("*1 *10 $4 name $14 127.0.0.1:7001 "), "{sentinels}");
    client.node.status.leader = None;
    client.check(&[("SENTINEL GET-MASTER-ADDR-BY-NAME quorate", "*-1")]);
    assert!(client.ask("SENTINEL MASTER quorate").contains("master,s_down,o_down"));
}

#[test]
fn a_subscriber_that_uses_resp2_can_only_change_its_subscriptions() {
    let mut client = TestClient::new(Some(2));
    let refused = "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET \
                   are allowed in this context";
    client.check(&[
        ("UNSUBSCRIBE", "*3 $11 unsubscribe $-1 :0"),
        ("SUBSCRIBE a b", "*3 $9 subscribe $1 a :1 *3 $9 subscribe $1 b :2"),
        ("PSUBSCRIBE a*", "*3 $10 psubscribe $2 a* :3"),
        ("SSUBSCRIBE a", "*3 $10 ssubscribe $1 a :1"),
        ("PING", "*2 $4 pong $0"),
        ("PING x", "*2 $4 pong $1 x"),
        ("GET a", refused),
        ("MONITOR", &refused.replace("'get'", "'monitor'")),
        ("CLIENT REPLY OFF", &refused.replace("'get'", "'client|reply'")),
        ("UNSUBSCRIBE b x", "*3 $11 unsubscribe $1 b :2 *3 $11 unsubscribe $1 x :2"),
        ("PUNSUBSCRIBE", "*3 $12 punsubscribe $2 a* :1"),
        ("SUNSUBSCRIBE", "*3 $12 sunsubscribe $1 a :0"),
        ("GET a", refused),
        ("UNSUBSCRIBE", "*3 $11 unsubscribe $1 a :0"),
        ("GET a", "$-1"),
        ("SUBSCRIBE a", "*3 $9 subscribe $1 a :1"),
        ("RESET", "+RESET"),
        ("PUBSUB CHANNELS", "*0"),
        ("MULTI", "+OK"),
        ("SUBSCRIBE a", "-ERR Command not allowed inside a transaction"),
    ]);
}

#[test]
fn a_subscriber_that_uses_resp3_can_use_all_commands() {
    let mut client = TestClient::new(Some(2));
    assert!(client.ask("HELLO 3").starts_with("%7 "));
    client.check(&[
        ("SUBSCRIBE a", ">3 $9 subscribe $1 a :1"),
        ("PSUBSCRIBE [ab]", ">3 $10 psubscribe $4 [ab] :2"),
        ("SSUBSCRIBE a", ">3 $10 ssubscribe $1 a :1"),
        ("PING", "+PONG"),
        ("PUBLISH a 1", ":2"),
        ("PUBLISH b 1", ":1"),
        ("PUBLISH c 1", ":0"),
        ("SPUBLISH a 1", ":1"),
        ("PUBSUB CHANNELS", "*1 $1 a"),
        ("PUBSUB CHANNELS b*", "*0"),
        ("PUBSUB NUMSUB a b", "*4 $1 a :1 $1 b :0"),
        ("PUBSUB NUMPAT", ":1"),
        ("PUBSUB SHARDNUMSUB a", "*2 $1 a :1"),
        (
            "PUBSUB shardchannels a b",
            "-ERR unknown subcommand or wrong number of arguments for 'shardchannels'. Try PUBSUB HELP.",
        ),
    ]);
}

#[test]
fn channels_need_permission() {
    let mut client = TestClient::new(Some(2));
    let denied = "-NOPERM No permissions to access a channel";
    client.check(&[
        ("ACL SETUSER alice on nopass resetchannels &a* +@pubsub +@transaction", "+OK"),
        ("ACL DRYRUN alice PUBLISH b 1", "$55 User alice has no permissions to access the 'b' channel"),
        ("AUTH alice any", "+OK"),
        ("PUBLISH ab 1", ":0"),
        ("PUBLISH b 1", denied),
        ("SPUBLISH b 1", denied),
        ("MULTI", "+OK"),
        ("PUBLISH b 1", denied),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
        ("SUBSCRIBE ab b", "-NOPERM No permissions to access a channel"),
        ("PSUBSCRIBE ab*", "-NOPERM No permissions to access a channel"),
        ("SSUBSCRIBE b", "-NOPERM No permissions to access a channel"),
        ("PSUBSCRIBE a*", "*3 $10 psubscribe $2 a* :1"),
        ("SUBSCRIBE ab", "*3 $9 subscribe $2 ab :2"),
    ]);
}

#[test]
fn keys_of_a_slot_are_counted_and_named() {
    let mut client = TestClient::new(Some(2));
    client.check(&[
        ("MSET foo 1 bar 2 {foo}x 3", "+OK"),
        ("CLUSTER KEYSLOT foo", ":12182"),
        ("CLUSTER COUNTKEYSINSLOT 12182", ":2"),
        ("CLUSTER COUNTKEYSINSLOT 5061", ":1"),
        ("CLUSTER COUNTKEYSINSLOT 0", ":0"),
        ("CLUSTER COUNTKEYSINSLOT 16384", "-ERR Invalid slot"),
        ("CLUSTER COUNTKEYSINSLOT x", "-ERR value is not an integer or out of range"),
        ("CLUSTER GETKEYSINSLOT 5061 9", "*1 $3 bar"),
        ("CLUSTER GETKEYSINSLOT 12182 0", "*0"),
        ("CLUSTER GETKEYSINSLOT 12182 -1", "-ERR Invalid slot or number of keys"),
    ]);
}

#[test]
fn shutdown_has_no_reply_unless_it_fails() {
    let mut client = TestClient::new(Some(2));
    client.check(&[("SHUTDOWN ABORT", "-ERR No shutdown in progress."), ("SHUTDOWN x", "-ERR syntax error")]);
    assert!(!client.node.modes.wants_shutdown.get());
    client.check(&[("SHUTDOWN NOSAVE", "")]);
    assert!(client.node.modes.wants_shutdown.get() && client.session.is_closing());
}

#[test]
fn unsupported_commands_get_an_error_that_says_so() {
    let mut client = TestClient::new(Some(2));
    client.check(&[("REPLCONF capa eof", "+OK")]);
    for line in ["LATENCY GRAPH x", "SYNC", "CONFIG REWRITE"] {
        let answer = client.ask(line);
        assert!(answer.starts_with("-ERR ") && answer.contains("not supported"), "{line}: {answer}");
    }
    client.check(&[
        ("CLIENT REPLY ON", "+OK"),
        ("CLIENT REPLY x", "-ERR syntax error"),
        ("CLIENT TRACKINGINFO", "*6 $5 flags *1 $3 off $8 redirect :-1 $8 prefixes *0"),
        ("CLIENT GETREDIR", ":-1"),
        ("CLIENT NO-EVICT on", "+OK"),
        ("CLIENT NO-EVICT x", "-ERR syntax error"),
        ("SELECT x", "-ERR value is not an integer or out of range"),
        ("LATENCY RESET", ":0"),
        ("LATENCY HISTOGRAM", "*0"),
        ("SLOWLOG GET x", "-ERR count should be greater than or equal to -1"),
    ]);
}

#[test]
fn config_set_accepts_the_present_value_of_a_setting() {
    let mut client = TestClient::new(Some(2));
    client.check(&[
        ("CONFIG SET maxmemory 0", "+OK"),
        ("CONFIG SET APPENDONLY YES timeout 0", "+OK"),
        ("CONFIG SET nope 1", "-ERR Unknown option or number of arguments for CONFIG SET - 'nope'"),
        ("CONFIG SET save 1 timeout", "-ERR syntax error"),
        ("CONFIG GET databases", "*2 $9 databases $2 16"),
    ]);
    // Other settings may only accompany a cluster-wide one if they do not change.
    client.check(&[
        ("CONFIG SET timeout 0 maxmemory 1gb hash-max-ziplist-entries 512", "+OK"),
        (
            "CONFIG SET maxmemory 1gb timeout 7",
            "-ERR CONFIG SET failed (possibly related to argument 'timeout') - this is not a cluster-wide \
             setting, but another one is; use two commands",
        ),
    ]);
}

#[test]
fn settings_of_the_slow_log_and_of_latencies_can_be_changed() {
    let mut client = TestClient::new(Some(2));
    client.check(&[
        ("CONFIG SET SLOWLOG-LOG-SLOWER-THAN -1 latency-monitor-threshold 5", "+OK"),
        ("CONFIG GET slowlog-log*", "*2 $23 slowlog-log-slower-than $2 -1"),
        (
            "CONFIG SET slowlog-log-slower-than 7 databases 1",
            "-ERR CONFIG SET failed (possibly related to \
            argument 'databases') - can't set immutable config; it is '16' while the node runs",
        ),
        (
            "CONFIG SET slowlog-max-len 9999",
            "-ERR CONFIG SET failed (possibly related to argument \
            'slowlog-max-len') - argument must be between 0 and 1024 inclusive",
        ),
        ("CONFIG GET slowlog-log-slower-than", "*2 $23 slowlog-log-slower-than $2 -1"),
    ]);
    for milliseconds in [7_000, 4_999, 9_000] {
        let mut statistics = client.node.statistics.borrow_mut();
        statistics.log_written(WallClock(3_000), Span(milliseconds));
    }
    client.check(&[
        ("LATENCY LATEST", "*1 *4 $16 aof-fsync-always :3 :9 :9"),
        ("LATENCY HISTORY aof-fsync-always", "*1 *2 :3 :9"),
        ("LATENCY HISTORY command", "*0"),
        ("LATENCY RESET command", ":0"),
        ("LATENCY RESET", ":1"),
        ("LATENCY LATEST", "*0"),
    ]);
}

#[test]
fn info_returns_the_requested_sections() {
    let mut client = TestClient::new(Some(1));
    let all = client.ask("INFO");
    for part in ["# Server", "# Clients", "# Memory", "used_memory:", "uptime_in_seconds:", "# Raft node:2 "]
    {
        assert!(all.contains(part), "{part}: {all}");
    }
    let everything = client.ask("INFO everything");
    assert!(everything.contains("# Commandstats") && !all.contains("# Commandstats"), "{everything}");
    let replication = client.ask("INFO REPLICATION");
    let wanted = "# Replication role:slave master_host:127.0.0.1 master_port:7001 master_link_status:up \
                  master_sync_in_progress:0 slave_repl_offset:9 ";
    assert!(replication.contains(wanted) && !replication.contains("# Server"), "{replication}");
    let two = client.ask("INFO cluster server");
    assert!(two.contains("# Server redis_version:7.4.0") && two.contains("  # Cluster cluster_enabled:0 "));
    assert_eq!(client.ask("INFO nope"), "$0  ");
}

#[test]
fn help_is_generated_from_the_command_table() {
    let mut client = TestClient::new(Some(1));
    let help = client.ask("SLOWLOG HELP");
    let head = "*9 +SLOWLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are: +GET +    Returns the";
    assert!(help.starts_with(head), "{help}");
    assert!(client.ask("COMMAND HELP").starts_with("*15 +COMMAND "));
}

#[test]
fn replies_of_the_node_itself_keep_their_place_in_a_transaction() {
    TestClient::new(Some(2)).check(&[
        ("MULTI", "+OK"),
        ("PING x", "+QUEUED"),
        ("SET a 1", "+QUEUED"),
        ("CLIENT ID", "+QUEUED"),
        ("GET a", "+QUEUED"),
        ("UNWATCH", "+QUEUED"),
        ("SELECT 16", "+QUEUED"),
        ("EXEC", "*6 $1 x +OK :7 $1 1 +OK -ERR DB index is out of range"),
        ("MULTI", "+OK"),
        ("PING", "+QUEUED"),
        ("EXEC", "*1 +PONG"),
        ("MULTI", "+OK"),
        ("EXEC", "*0"),
        ("MULTI", "+OK"),
        ("SHUTDOWN", "-ERR Command not allowed inside a transaction"),
        ("RAFT.BACKUP", "-ERR Command not allowed inside a transaction"),
        ("RAFT.BACKUP 5", "-ERR Command not allowed inside a transaction"),
        ("PING", "+QUEUED"),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
        ("MULTI", "+OK"),
        ("RESET", "+RESET"),
        ("EXEC", "-ERR EXEC without MULTI"),
    ]);
}

#[test]
fn a_connection_uses_the_database_that_it_selects() {
    TestClient::new(Some(2)).check(&[
        ("SET a 0", "+OK"),
        ("SELECT 1", "+OK"),
        ("GET a", "$-1"),
        ("SET a 1", "+OK"),
        ("SELECT 16", "-ERR DB index is out of range"),
        ("ONCE token GET a", "$1 1"),
        ("RESET", "+RESET"),
        ("GET a", "$1 0"),
    ]);
}

#[test]
fn select_in_a_transaction_lasts_if_the_transaction_is_executed() {
    let mut client = TestClient::new(Some(2));
    client.check(&[
        ("SELECT 1", "+OK"),
        ("MULTI", "+OK"),
        ("SET a 1", "+QUEUED"),
        ("SELECT 2", "+QUEUED"),
        ("SET a 2", "+QUEUED"),
        ("SELECT x", "+QUEUED"),
        ("GET a", "+QUEUED"),
        ("EXEC", "*5 +OK +OK +OK -ERR value is not an integer or out of range $1 2"),
        ("GET a", "$1 2"),
        ("MULTI", "+OK"),
        ("SELECT 1", "+QUEUED"),
        ("DISCARD", "+OK"),
        ("GET a", "$1 2"),
        ("WATCH a", "+OK"),
        ("SET a 3", "+OK"),
        ("MULTI", "+OK"),
        ("SELECT 1", "+QUEUED"),
        ("EXEC", "*-1"),
        ("GET a", "$1 3"),
    ]);
    assert!(client.session.settings().describe().contains(" db=2 "));
}

#[test]
fn an_invalid_setting_does_not_abort_a_transaction() {
    let mut client = TestClient::new(Some(2));
    client.check(&[
        ("MULTI", "+OK"),
        ("SET a 1", "+QUEUED"),
        ("CONFIG SET maxmemory bla", "+QUEUED"),
        ("CONFIG SET maxmemory 1gb MAXMEMORY 2gb", "+QUEUED"),
        ("CONFIG SET maxmemory 1gb", "+QUEUED"),
        ("WAIT x 0", "+QUEUED"),
        (
            "EXEC",
            "*5 +OK -ERR CONFIG SET failed (possibly related to argument 'maxmemory') - argument must be a \
             memory value -ERR CONFIG SET failed (possibly related to argument 'MAXMEMORY') - duplicate \
             parameter +OK -ERR value is not an integer or out of range",
        ),
        ("GET a", "$1 1"),
    ]);
}

#[test]
fn select_after_a_transaction_in_the_same_packet_lasts() {
    let mut client = TestClient::new(Some(2));
    assert_eq!(client.ask_together(&["MULTI", "SET a 1", "EXEC", "SELECT 1"]), "+OK +QUEUED *1 +OK +OK ");
    client.check(&[("SET b 2", "+OK"), ("SELECT 0", "+OK"), ("GET b", "$-1"), ("GET a", "$1 1")]);
}

#[test]
fn the_replies_that_a_node_adds_to_a_transaction_are_limited() {
    let mut client = TestClient::new(Some(2));
    let long = format!("COMMAND INFO{}", " client".repeat(100));
    let lines: Vec<&str> = ["MULTI", "SET a 1"].into_iter().chain([&*long; 100]).chain(["EXEC"]).collect();
    let reply = client.ask_together(&lines);
    assert!(reply.contains("+QUEUED -EXECABORT") && reply.ends_with("exceed 1 MiB "), "{reply}");
    client.check(&[("GET a", "$-1")]);
    assert_eq!(client.session.queued_bytes(), 0);
}

#[test]
fn a_write_can_depend_on_the_revision_of_a_lock() {
    let mut client = TestClient::new(Some(2));
    let take = ["MULTI", "SET lock me NX", "REVISION lock", "EXEC"];
    let replies = take.map(|command| client.ask(command));
    let token = replies[3].trim_end().strip_prefix("*2 +OK :").expect("the lock is taken");
    let token: u64 = token.parse().expect("a number");
    let write = |client: &mut TestClient, token: u64, reply: &str| {
        let expect = format!("EXPECT lock {token}");
        client.check(&[("MULTI", "+OK"), (&expect, "+QUEUED"), ("SET data 1", "+QUEUED"), ("EXEC", reply)]);
    };
    write(&mut client, token, "*2 +OK +OK");
    // Another client takes the lock.
    client.check(&[
        ("DEL lock", ":1"),
        ("REVISION lock", ":0"),
        ("FLUSHALL", "+OK"),
        ("SET lock other", "+OK"),
    ]);
    write(&mut client, token, "*-1");
    let next: u64 = client.ask("REVISION lock")[1..].trim_end().parse().expect("a number");
    assert!(next > token);
    write(&mut client, next, "*2 +OK +OK");
    client.check(&[("PEXPIRE lock 1000", ":1")]);
    write(&mut client, next, "*-1");
    // An error in EXPECT must not leave the write unprotected.
    assert!(client.ask("EXPECT lock 1").starts_with("-ERR EXPECT needs a key and its revision"));
    client.check(&[("MULTI", "+OK")]);
    assert!(client.ask("EXPECT lock None").starts_with("-ERR EXPECT needs a key and its revision"));
    client.check(&[("SET data 2", "+QUEUED")]);
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
}

#[test]
fn watched_keys_belong_to_the_database_in_which_they_were_named() {
    let exec = |changed: &'static str, reply: &'static str| {
        TestClient::new(Some(2)).check(&[
            ("SELECT 1", "+OK"),
            ("WATCH a", "+OK"),
            ("SELECT 2", "+OK"),
            ("WATCH b", "+OK"),
            ("SELECT 3", "+OK"),
            ("MSET a 1 b 1", "+OK"),
            ("SELECT 1", "+OK"),
            (changed, "+OK"),
            ("MULTI", "+OK"),
            ("PING", "+QUEUED"),
            ("EXEC", reply),
        ]);
    };
    exec("SET a 1", "*-1");
    exec("SET b 1", "*1 +PONG");
    exec("SWAPDB 1 3", "*-1");
    exec("SWAPDB 3 4", "*1 +PONG");
}

#[test]
fn an_expected_key_belongs_to_the_database_that_its_transaction_has_selected() {
    let mut client = TestClient::new(Some(2));
    client.check(&[("SELECT 1", "+OK"), ("SET lock me", "+OK")]);
    let expect = format!("EXPECT lock {}", client.ask("REVISION lock").trim_matches([':', ' ']));

    client.check(&[("SELECT 0", "+OK"), ("MULTI", "+OK"), ("SELECT 1", "+QUEUED"), (&expect, "+QUEUED")]);
    client.check(&[("DEL lock", "+QUEUED"), ("EXEC", "*3 +OK +OK :1")]);
}

#[test]
fn each_end_of_a_transaction_forgets_the_watched_keys() {
    for end in
        [&["UNWATCH"][..], &["MULTI", "DISCARD"], &["MULTI", "EXEC"], &["MULTI", "GET", "EXEC"], &["RESET"]]
    {
        let mut client = TestClient::new(Some(2));
        client.check(&[("WATCH k", "+OK")]);
        for line in end {
            client.ask(line);
        }

        client.check(&[("SET k 1", "+OK"), ("MULTI", "+OK"), ("INCR k", "+QUEUED"), ("EXEC", "*1 :2")]);
    }
}

#[test]
fn a_transaction_whose_watched_keys_have_changed_returns_nil() {
    let mut client = TestClient::new(Some(2));
    client.check(&[("SET a 1", "+OK"), ("WATCH a", "+OK")]);
    // Another client changes the watched key.
    let mut other = Session::new(8, "");
    std::mem::swap(&mut other, &mut client.session);
    client.check(&[("SET a 2", "+OK")]);
    std::mem::swap(&mut other, &mut client.session);
    client.check(&[("MULTI", "+OK"), ("PING", "+QUEUED"), ("EXEC", "*-1")]);
}

#[test]
fn a_transaction_that_is_too_large_is_rejected() {
    let mut client = TestClient::new(Some(2));
    let value = "x".repeat(20 << 20);
    client.check(&[("MULTI", "+OK")]);
    for _ in 0..3 {
        client.check(&[(&format!("SET a {value}"), "+QUEUED")]);
    }
    let refused = "-ERR the transaction is too large; none of its commands is executed. The limit is \
                   75497472 bytes, and depends on the setting value-bytes-max";
    for _ in 0..3 {
        client.check(&[(&format!("SET a {value}"), refused)]);
        assert_eq!(client.session.held_bytes(), 0, "the memory of the commands is free");
    }
    client.check(&[("PING", refused)]);
    let aborted = "-EXECABORT Transaction discarded because of previous errors.";
    client.check(&[("EXEC", aborted), ("GET a", "$-1"), ("MULTI", "+OK"), ("EXEC", "*0")]);
    let key = "k".repeat(quorate_base::limits::KEY_BYTES_MAX + 1);
    assert!(client.ask(&format!("WATCH {key}")).starts_with("-ERR "));
}

#[test]
fn a_transaction_is_discarded_when_the_keys_have_taken_its_memory() {
    let mut client = TestClient::new(Some(2));
    client.check(&[("MULTI", "+OK"), (&format!("SET a {}", "x".repeat(3 << 20)), "+QUEUED")]);
    client.node.modes.request_bytes_max.set(Some(2 << 20));
    assert!(client.ask("EXEC").starts_with("-EXECABORT Transaction discarded because of: OOM "));
    client.check(&[("GET a", "$-1")]);
}

#[test]
fn a_transaction_has_a_limited_number_of_commands_that_visit_all_keys() {
    let mut client = TestClient::new(Some(2));
    client.check(&[("MULTI", "+OK")]);
    client.check(&[("SWAPDB 0 1", "+QUEUED"); 64]);
    assert!(client.ask("SWAPDB 0 1").contains("or 64 commands that visit all keys"));
}

/// Replaces the session by that of a new connection, and returns the old one.
fn reconnect(client: &mut TestClient) -> Session {
    std::mem::replace(&mut client.session, Session::new(8, ""))
}

const NO_AUTH: &str = "-NOAUTH Authentication required.";
const WRONG_PASSWORD: &str = "-WRONGPASS invalid username-password pair or user is disabled.";

#[test]
fn a_client_becomes_a_user_with_its_password() {
    let mut client = TestClient::new(Some(2));
    client.check(&[
        ("ACL WHOAMI", "$7 default"),
        ("AUTH default whatever", "+OK"),
        ("AUTH alice pw", WRONG_PASSWORD),
        ("ACL SETUSER alice on >pw ~a* +get +set +ping +acl|whoami", "+OK"),
        ("AUTH alice wrong", WRONG_PASSWORD),
        ("SET b 1", "+OK"),
        ("AUTH alice pw", "+OK"),
        ("ACL WHOAMI", "$5 alice"),
        ("SET a 1", "+OK"),
        ("GET b", "-NOPERM No permissions to access a key"),
        ("DEL a", "-NOPERM User alice has no permissions to run the 'del' command"),
        ("INFO", "-NOPERM User alice has no permissions to run the 'info' command"),
        ("AUTH alice wrong", WRONG_PASSWORD),
        ("ACL WHOAMI", "$5 alice"),
        ("RESET", "+RESET"),
        ("ACL WHOAMI", "$7 default"),
    ]);
    assert!(client.ask("HELLO 3 AUTH alice pw SETNAME me").starts_with("%7 $6 server "));
    assert_eq!(client.ask("GET a"), "$1 1 ");
    assert_eq!(client.ask("HELLO 2 AUTH alice wrong"), format!("{WRONG_PASSWORD} "));
    assert_eq!(client.ask("GET none"), "-NOPERM No permissions to access a key ");
}

#[test]
fn clients_must_authenticate_when_the_default_user_has_a_password() {
    let mut client = TestClient::new(Some(2));
    let before = client.ask("AUTH pw");
    assert!(before.starts_with("-ERR AUTH <password> called without any password"), "{before}");
    client.check(&[
        ("ACL SETUSER default >pw", "+OK"),
        ("GET a", NO_AUTH),
        ("PING", NO_AUTH),
        ("MULTI", NO_AUTH),
        ("NOSUCH", "-ERR unknown command 'NOSUCH', with args beginning with:"),
        ("AUTH wrong", WRONG_PASSWORD),
        ("AUTH pw", "+OK"),
        ("SET a 1", "+OK"),
        ("RESET", "+RESET"),
        ("GET a", NO_AUTH),
    ]);
    assert!(client.ask("HELLO 3").starts_with("-NOAUTH HELLO must be called with the client already"));
    assert!(client.ask("HELLO 3 AUTH default pw").starts_with("%7 "));
}

#[test]
fn a_user_that_was_deleted_and_created_again_is_another_one() {
    let mut client = TestClient::new(Some(2));
    client.check(&[
        ("ACL SETUSER alice on >pw +@all ~*", "+OK"),
        ("AUTH alice pw", "+OK"),
        ("PING", "+PONG"),
    ]);
    let mut alice = reconnect(&mut client);
    client.check(&[("ACL DELUSER alice", ":1"), ("ACL SETUSER alice on >pw +@all ~*", "+OK")]);
    std::mem::swap(&mut client.session, &mut alice);
    client.check(&[("GET a", NO_AUTH), ("PING", NO_AUTH), ("AUTH alice pw", "+OK"), ("PING", "+PONG")]);
    std::mem::swap(&mut client.session, &mut alice);
    client.check(&[("ACL SETUSER alice off", "+OK")]);
    std::mem::swap(&mut client.session, &mut alice);
    client.check(&[("GET a", NO_AUTH), ("PING", NO_AUTH), ("AUTH alice pw", WRONG_PASSWORD)]);
}

#[test]
fn each_command_of_a_transaction_needs_permission() {
    let mut client = TestClient::new(Some(2));
    let rules = "ACL SETUSER alice on nopass ~a* +@transaction +set +get +ping +acl|whoami";
    client.check(&[
        (rules, "+OK"),
        ("AUTH alice any", "+OK"),
        ("MULTI", "+OK"),
        ("SET a 1", "+QUEUED"),
        ("SET b 1", "-NOPERM No permissions to access a key"),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
        ("GET a", "$-1"),
        ("MULTI", "+OK"),
        ("INFO", "-NOPERM User alice has no permissions to run the 'info' command"),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
        ("WATCH b", "-NOPERM No permissions to access a key"),
        ("WATCH a", "+OK"),
        ("MULTI", "+OK"),
        ("AUTH default x", "-ERR Command not allowed inside a transaction"),
        ("DISCARD", "+OK"),
        ("ONCE t GET a", "-NOPERM User alice has no permissions to run the 'once' command"),
    ]);
}

#[test]
fn users_do_not_get_the_recorded_replies_of_others() {
    let mut client = TestClient::new(Some(2));
    client.check(&[
        ("ACL SETUSER alice on nopass ~a* +get +once", "+OK"),
        ("SET secret 1", "+OK"),
        ("ONCE t GETDEL secret", "$1 1"),
        ("AUTH alice any", "+OK"),
        ("ONCE t GET a", "$-1"),
        ("ONCE u GET secret", "-NOPERM No permissions to access a key"),
    ]);
}

#[test]
fn a_node_that_waits_for_its_first_password_rejects_all_commands() {
    let mut client = TestClient::new(Some(2));
    client.node.awaits_password = true;
    for line in ["GET a", "PING", "INFO", "AUTH pw", "HELLO 3", "HELLO 3 AUTH default pw"] {
        assert!(client.ask(line).starts_with("-LOADING nothing was done: "), "{line}");
    }
}

#[test]
fn wait_does_not_rely_on_learners() {
    let mut client = TestClient::new(Some(2));
    let learner = Member { id: NodeId(4), role: MemberRole::Learner, ..client.node.members[0].clone() };
    client.node.members = client.node.members.iter().cloned().chain([learner]).collect();
    client.check(&[("WAIT 1 0", ":1")]);
}

#[test]
fn generated_passwords_have_the_wanted_length() {
    TestClient::new(Some(2)).check(&[
        ("ACL GENPASS", &format!("$64 {}", "07".repeat(32))),
        ("ACL GENPASS 5", "$2 07"),
        ("ACL GENPASS 9", "$3 070"),
        (
            "ACL GENPASS 0",
            "-ERR ACL GENPASS argument must be the number of bits for the output password, a positive number \
             up to 4096",
        ),
    ]);
}

#[test]
fn only_the_leader_rejects_a_forbidden_command_when_it_is_queued() {
    let denial = "NOPERM User default has no permissions to run the 'incr' command";
    let mut leader = TestClient::new(Some(2));
    leader.check(&[
        ("ACL SETUSER default -incr", "+OK"),
        ("MULTI", "+OK"),
        ("INCR a", &format!("-{denial}")),
    ]);
    leader.check(&[("EXEC", "-EXECABORT Transaction discarded because of previous errors.")]);
    let log = leader.ask("ACL LOG");
    assert!(log.contains("context $5 multi") && log.contains(" cmd=incr"), "{log}");
    assert!(leader.ask("INFO stats").contains("acl_access_denied_cmd:1 "));
    let mut follower = TestClient::new(Some(1));
    follower.check(&[("ACL SETUSER default -incr", "+OK"), ("MULTI", "+OK"), ("INCR a", "+QUEUED")]);
    follower.check(&[("EXEC", &format!("-EXECABORT Transaction discarded because of: {denial}"))]);
}

#[test]
fn a_rule_for_a_first_argument_restricts_select_also_in_scripts() {
    let mut client = TestClient::new(Some(1));
    client.check(&[("ACL SETUSER default -select +select|1", "+OK"), ("SELECT 1", "+OK")]);
    assert!(client.ask("SELECT 10").starts_with("-NOPERM"));
    client.check(&[("EVAL return(redis.call('select',1)) 0", "+OK")]);
    assert!(client.ask("EVAL return(redis.call('select',2)) 0").starts_with("-ERR ACL failure in script"));
    assert!(client.ask("ACL SETUSER default -select|1").contains("Unknown command"));
}

#[test]
fn publish_in_a_transaction_counts_the_subscribers_of_the_node() {
    let mut client = TestClient::new(Some(1));
    client.ask("HELLO 3");
    client.ask("SUBSCRIBE a");
    let replies = client.ask_together(&["MULTI", "PUBLISH b x", "PING", "DEL a", "PUBLISH a x", "EXEC"]);
    assert!(replies.ends_with("*4 :0 +PONG :0 :1 "), "{replies}");
}

#[test]
fn the_commands_of_valkey_select_a_hash_slot_and_the_slow_log() {
    TestClient::new(Some(1)).check(&[
        ("MSET foo 1 bar 2", "+OK"),
        ("CLUSTERSCAN 0 SLOT 12182", "*2 $1 0 *1 $3 foo"),
        ("CLUSTERSCAN 0 SLOT 16384", "-ERR Invalid or out of range slot"),
        ("SCAN 0 SLOT 12182", "-ERR syntax error"),
        ("COMMANDLOG GET -1 slow", "*0"),
        (
            "COMMANDLOG LEN large-reply",
            "-ERR type should be slow: large requests and replies are not recorded",
        ),
    ]);
}

#[test]
fn maxmemory_clients_lowers_the_limit_for_clients_that_do_not_read() {
    let mut client = TestClient::new(Some(1));
    client.node.modes.memory_bytes_max.set(100 << 20);
    client.check(&[("CONFIG SET client-query-buffer-limit 8mb maxmemory-clients 5%", "+OK")]);
    client.check(&[("CONFIG GET maxmemory-clients", "*2 $17 maxmemory-clients $2 5%")]);
    assert_eq!(client.node.modes.unread_limit(), (5 << 20, "maxmemory-clients"));
    for higher in ["0", "9mb"] {
        client.check(&[(&format!("CONFIG SET maxmemory-clients {higher}"), "+OK")]);
        assert_eq!(client.node.modes.unread_limit(), (8 << 20, "client-query-buffer-limit"));
    }
}
