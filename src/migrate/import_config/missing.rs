//! Settings of Redis and Valkey that have no counterpart, and do not make a node more open if they are
//! missing.

use std::collections::BTreeMap;

use super::output::Output;
use super::source::Directive;

/// Settings without a counterpart, and the reason. A name that ends with * stands for all with this
/// beginning.
const MISSING: &[(&str, &[&str])] = &[
    (
        "not needed: every write is on the disks of a majority of the nodes before its reply",
        &[
            "save",
            "dbfilename",
            "dir",
            "rdb*",
            "stop-writes-on-bgsave-error",
            "append*",
            "aof*",
            "auto-aof*",
            "no-appendfsync-on-rewrite",
            "sanitize-dump-payload",
        ],
    ),
    (
        "not needed: the nodes in 'peers' replicate all data, and elect a leader",
        &[
            "replicaof",
            "slaveof",
            "master*",
            "primary*",
            "replica*",
            "slave*",
            "repl-*",
            "min-*",
            "cluster-*",
            "dual-channel-replication-enabled",
            "slot-migration-*",
            "propagation-error-behavior",
            "availability-zone",
            "import-mode",
            "lua-replicate-commands",
        ],
    ),
    (
        "not needed: the service manager starts the node, and logs go to stderr (QUORATE_LOG sets the level)",
        &[
            "daemonize",
            "supervised",
            "pidfile",
            "logfile",
            "loglevel",
            "log-format",
            "log-timestamp-format",
            "syslog-*",
            "always-show-logo",
            "hide-user-data-from-log",
            "set-proc-title",
            "proc-title-template",
            "oom-score-adj*",
            "disable-thp",
            "locale-collate",
            "crash-*",
            "use-exit-on-panic",
            "shutdown-*",
        ],
    ),
    (
        "not needed: they adjust how Redis uses memory and threads",
        &[
            "*-max-listpack-*",
            "*-max-ziplist-*",
            "*-max-intset-entries",
            "hll-sparse-max-bytes",
            "stream-node-max-bytes",
            "array-*",
            "list-compress-depth",
            "activerehashing",
            "active-*",
            "activedefrag",
            "lazyfree-*",
            "hz",
            "dynamic-hz",
            "jemalloc-bg-thread",
            "io-threads*",
            "maxmemory-samples",
            "maxmemory-eviction-tenacity",
            "maxmemory-clients",
            "lfu-*",
            "*_cpulist",
            "*-cpulist",
            "events-per-io-thread",
            "max-new-*",
            "lookahead",
            "key-memory-histograms",
            "hash-seed",
            "mptcp",
            "prefetch-batch-max-size",
            "tracking-table-max-keys",
            "client-query-buffer-limit",
            "tcp-backlog",
            "bind-source-addr",
            "socket-mark-id",
            "acllog-max-len",
            "extended-redis-compatibility",
            "ignore-warnings",
            "enable-*",
            "lua-time-limit",
            "busy-reply-threshold",
            "proto-*",
            "latency-*",
            "slowlog-*",
            "commandlog-*",
        ],
    ),
    ("not supported: clients are never disconnected because they are idle", &["timeout"]),
    (
        "not supported: modules",
        &["loadmodule", "loadmodule-ex", "*.*", "search-*", "ts-*", "bf-*", "cf-*", "vset-*"],
    ),
    ("not supported: a socket has the group of the node", &["unixsocketgroup"]),
    ("not supported", &["tls-*", "rdma-*", "stream-idmp-*", "databases"]),
];

/// Lists the settings that were not converted. An unknown one is a problem, because it may restrict access.
pub(super) fn note_missing(mut settings: BTreeMap<String, Directive>, output: &mut Output) {
    for (reason, patterns) in MISSING {
        let is_listed = |name: &String, directive: &mut Directive| {
            directive.has_plain_name() && patterns.iter().any(|pattern| matches(pattern, name))
        };
        let names: Vec<String> = settings.extract_if(.., is_listed).map(|(name, _)| name).collect();
        if !names.is_empty() {
            output.note(&format!("{reason}: {}", names.join(", ")));
        }
    }
    for directive in settings.values() {
        output.problem(directive, &format!("unknown: {}", directive.shown_name()));
    }
}

/// Whether a name matches a pattern with at most one * at each end.
fn matches(pattern: &str, name: &str) -> bool {
    let middle = pattern.trim_matches('*');
    match (pattern.starts_with('*'), pattern.ends_with('*')) {
        (false, false) => name == pattern,
        (false, true) => name.starts_with(middle),
        (true, false) => name.ends_with(middle),
        (true, true) => name.contains(middle),
    }
}
