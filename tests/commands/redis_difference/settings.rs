//! CONFIG SET and CONFIG GET: the same settings accept the same values, and return them in the same form.

use quorate_commands::{Call, ClientState, CommandError, NodeInfo, Run};
use quorate_store::Value;
use quorate_wire::resp::ReplyWriter;

use super::client::read_reply;
use super::servers::{Server, with_each_server};
use super::{Redis, to_value, words};

/// The names of the settings without an effect that Redis 7.0 has, too. Old names are among them. Not
/// `repl-backlog-size`: Redis replaces small sizes by 16 KiB.
const NAMES: &[&str] = &[
    "hash-max-listpack-entries",
    "hash-max-ziplist-entries",
    "hash-max-listpack-value",
    "hash-max-ziplist-value",
    "list-max-listpack-size",
    "list-max-ziplist-size",
    "list-compress-depth",
    "set-max-intset-entries",
    "zset-max-listpack-entries",
    "zset-max-ziplist-entries",
    "zset-max-listpack-value",
    "zset-max-ziplist-value",
    "hll-sparse-max-bytes",
    "stream-node-max-bytes",
    "dynamic-hz",
    "activerehashing",
    "active-expire-effort",
    "lazyfree-lazy-eviction",
    "lazyfree-lazy-expire",
    "lazyfree-lazy-server-del",
    "lazyfree-lazy-user-del",
    "lazyfree-lazy-user-flush",
    "replica-lazy-flush",
    "slave-lazy-flush",
    "jemalloc-bg-thread",
    "active-defrag-ignore-bytes",
    "active-defrag-threshold-lower",
    "active-defrag-threshold-upper",
    "active-defrag-cycle-min",
    "active-defrag-cycle-max",
    "active-defrag-max-scan-fields",
    "busy-reply-threshold",
    "lua-time-limit",
    "maxmemory-samples",
    "maxmemory-eviction-tenacity",
    "lfu-log-factor",
    "lfu-decay-time",
    "rdbcompression",
    "rdb-save-incremental-fsync",
    "stop-writes-on-bgsave-error",
    "no-appendfsync-on-rewrite",
    "aof-rewrite-incremental-fsync",
    "aof-use-rdb-preamble",
    "aof-load-truncated",
    "auto-aof-rewrite-percentage",
    "auto-aof-rewrite-min-size",
    "repl-backlog-ttl",
    "repl-timeout",
    "repl-ping-replica-period",
    "repl-ping-slave-period",
    "repl-diskless-sync",
    "repl-diskless-sync-delay",
];

const VALUES: &[&str] =
    &["0", "1", "50", "-1", "-3", "3000000000", "20kb", "1M", "yes", "No", "x", "9223372036854775808"];

const OUTPUT_LIMITS: &[&str] = &[
    "pubsub 32mb 8mb 60",
    "NORMAL 1g 2m 3 replica 4kb 5 6",
    "slave 0 0 0 normal 1gb 0 0 normal 0 0 0",
    "normal 9 9 9 master 0 0 0",
    "normal 1 2",
    "normal x 0 0",
    "normal 0 -1 0",
    "normal 0 0 -1",
    "",
];

/// The reply of a node to a command that needs no store.
fn ask_node(client: &mut ClientState, node: &NodeInfo, request: &[&str]) -> Value {
    let words: Vec<&[u8]> = request.iter().map(|word| word.as_bytes()).collect();
    let run = match quorate_commands::find(&words).map(|command| command.run) {
        Ok(Run::Local(run)) => run,
        Ok(other) => panic!("{request:?} needs more than a node: {other:?}"),
        Err(CommandError(error)) => return Value::Error(error),
    };
    let mut reply = Vec::new();
    let mut writer = ReplyWriter::new(&mut reply, client.protocol);
    run(&mut Call { words: &words, client, node, reply: &mut writer });
    to_value(read_reply(&mut &*reply))
}

#[test]
fn settings_without_an_effect_are_set_and_returned_as_in_redis() {
    // Valkey has other defaults.
    with_each_server(|server| {
        if server != Server::Valkey91 {
            compare_with(server);
        }
    });
}

fn compare_with(server: Server) {
    let mut redis = Redis::start(server, "settings");
    let (mut client, node, mut differences) = (ClientState::new(1, ""), NodeInfo::default(), Vec::new());
    let mut compare = |request: &[&str]| {
        let replies = [redis.ask(&words(request)), ask_node(&mut client, &node, request)];
        if !server.agrees(&replies[0], &replies[1]) {
            differences.push(format!("{request:?}: {replies:?}"));
        }
    };
    // Redis 8.8 accepts fewer values for this setting.
    for name in NAMES.iter().filter(|name| server == Server::Redis70 || **name != "maxmemory-samples") {
        compare(&["config", "get", name]);
        for value in VALUES {
            compare(&["config", "set", name, value]);
            compare(&["CONFIG", "GET", name]);
        }
    }
    for limits in OUTPUT_LIMITS {
        compare(&["config", "set", "client-output-buffer-limit", limits]);
        compare(&["config", "get", "client-output-buffer-limit"]);
    }
    for seconds in VALUES {
        compare(&["config", "set", "tcp-keepalive", seconds]);
        compare(&["config", "get", "tcp-keepalive"]);
    }
    compare(&["config", "set", "hash-max-ziplist-entries", "7"]);
    compare(&["config", "get", "hash-max-listpack-entries"]);
    compare(&["config", "set", "hz", "20", "HZ", "30"]);
    compare(&["config", "set", "list-compress-depth", "1", "lfu-decay-time", "x"]);
    compare(&["config", "get", "list-compress-depth"]);
    compare(&["config", "set", "no-such-setting", "1"]);
    assert!(differences.is_empty(), "Redis has the first:\n{}", differences.join("\n"));
}
