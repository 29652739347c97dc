//! The fields and settings about machinery of Redis that a node lacks, such as forks and the cluster bus.
//!
//! Tools fail without them, so they have the values of a Redis in which that machinery is idle or off. What a
//! node does, but does not measure, does not belong here. `tests/nodes/commands/field_names.rs` lists that.

/// For the section `Server` of INFO. Redis has these values if it is built without git and GCC.
pub(crate) const SERVER: &str = "redis_git_sha1:00000000\r\nredis_git_dirty:0\r\ngcc_version:0.0.0\r\n";

/// For the section `Clients`.
pub(crate) const CLIENTS: &str = "cluster_connections:0\r\n";

/// For the section `Memory`.
pub(crate) const MEMORY: &str = "\
    mem_not_counted_for_evict:0\r\nmem_replication_backlog:0\r\nmem_clients_slaves:0\r\n\
    mem_cluster_links:0\r\nmem_aof_buffer:0\r\nmem_overhead_db_hashtable_rehashing:0\r\n";

/// For the section `Persistence`. The fields that begin with `current` describe a child process.
pub(crate) const PERSISTENCE: &str = "\
    async_loading:0\r\ncurrent_cow_peak:0\r\ncurrent_cow_size:0\r\ncurrent_cow_size_age:0\r\n\
    current_fork_perc:0.00\r\ncurrent_save_keys_processed:0\r\ncurrent_save_keys_total:0\r\n\
    rdb_last_cow_size:0\r\naof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0\r\n\
    aof_current_rewrite_time_sec:-1\r\naof_last_cow_size:0\r\naof_pending_rewrite:0\r\n\
    aof_buffer_length:0\r\naof_pending_bio_fsync:0\r\naof_delayed_fsync:0\r\n\
    module_fork_in_progress:0\r\nmodule_fork_last_cow_size:0\r\n";

/// For the section `Stats`.
pub(crate) const STATS: &str = "\
    sync_full:0\r\nsync_partial_ok:0\r\nsync_partial_err:0\r\nexpired_stale_perc:0.00\r\n\
    expired_time_cap_reached_count:0\r\nlatest_fork_usec:0\r\ntotal_forks:0\r\n\
    migrate_cached_sockets:0\r\nslave_expires_tracked_keys:0\r\nunexpected_error_replies:0\r\n\
    io_threaded_total_prefetch_batches:0\r\nio_threaded_total_prefetch_entries:0\r\n";

/// For the section `Replication`.
pub(crate) const REPLICATION: &str = "\
    master_failover_state:no-failover\r\nmaster_replid2:0000000000000000000000000000000000000000\r\n\
    second_repl_offset:-1\r\nrepl_backlog_active:0\r\nrepl_backlog_first_byte_offset:0\r\n\
    repl_backlog_histlen:0\r\n";

/// For the section `CPU`.
pub(crate) const CPU: &str = "used_cpu_sys_children:0.000000\r\nused_cpu_user_children:0.000000\r\n";

/// The fields of MEMORY STATS that are 0.
pub(crate) const MEMORY_STATS: [&str; 6] = [
    "replication.backlog",
    "clients.slaves",
    "cluster.links",
    "aof.buffer",
    "overhead.db.hashtable.rehashing",
    "db.dict.rehashing.count",
];

/// For CONFIG GET. Where Redis can switch a behaviour, the value says how a node behaves.
pub(crate) const SETTINGS: &[(&str, &str)] = &[
    // The process.
    ("always-show-logo", "no"),
    ("crash-log-enabled", "yes"),
    ("crash-memcheck-enabled", "no"),
    ("disable-thp", "no"),
    ("ignore-warnings", ""),
    ("locale-collate", "C"),
    ("oom-score-adj", "no"),
    ("oom-score-adj-values", "0 200 800"),
    ("proc-title-template", "{title} {listen-addr} {server-mode}"),
    ("set-proc-title", "no"),
    ("syslog-enabled", "no"),
    ("syslog-facility", "local0"),
    ("syslog-ident", "redis"),
    ("aof-rewrite-cpulist", ""),
    ("aof_rewrite_cpulist", ""),
    ("bgsave-cpulist", ""),
    ("bgsave_cpulist", ""),
    ("bio-cpulist", ""),
    ("bio_cpulist", ""),
    ("server-cpulist", ""),
    ("server_cpulist", ""),
    // Commands.
    ("acl-pubsub-default", "resetchannels"),
    ("enable-debug-command", "no"),
    ("enable-module-command", "no"),
    ("enable-protected-configs", "no"),
    ("hide-user-data-from-log", "no"),
    ("latency-tracking", "yes"),
    ("latency-tracking-info-percentiles", "50 99 99.9"),
    // Sockets and OpenSSL.
    ("bind-source-addr", ""),
    ("socket-mark-id", "0"),
    ("tls-ca-cert-dir", ""),
    ("tls-ciphers", ""),
    ("tls-ciphersuites", ""),
    ("tls-client-cert-file", ""),
    ("tls-client-key-file", ""),
    ("tls-dh-params-file", ""),
    ("tls-prefer-server-ciphers", "no"),
    ("tls-protocols", "TLSv1.2 TLSv1.3"),
    // The files of Redis, and its replication.
    ("aof-timestamp-enabled", "no"),
    ("rdb-del-sync-files", "no"),
    ("rdbchecksum", "yes"),
    ("masteruser", ""),
    ("min-replicas-max-lag", "10"),
    ("min-slaves-max-lag", "10"),
    ("propagation-error-behavior", "ignore"),
    ("repl-disable-tcp-nodelay", "no"),
    ("repl-diskless-load", "disabled"),
    ("repl-diskless-sync-max-replicas", "0"),
    ("replica-announced", "yes"),
    ("replica-ignore-disk-write-errors", "no"),
    ("replica-ignore-maxmemory", "yes"),
    ("slave-ignore-maxmemory", "yes"),
    ("replica-priority", "100"),
    ("slave-priority", "100"),
    ("replica-serve-stale-data", "no"),
    ("slave-serve-stale-data", "no"),
    // The bus and the failover of Redis Cluster.
    ("cluster-allow-pubsubshard-when-down", "no"),
    ("cluster-allow-reads-when-down", "no"),
    ("cluster-allow-replica-migration", "no"),
    ("cluster-announce-bus-port", "0"),
    ("cluster-announce-hostname", ""),
    ("cluster-announce-human-nodename", ""),
    ("cluster-announce-tls-port", "0"),
    ("cluster-config-file", ""),
    ("cluster-link-sendbuf-limit", "0"),
    ("cluster-migration-barrier", "1"),
    ("cluster-port", "0"),
    ("cluster-preferred-endpoint-type", "ip"),
    ("cluster-replica-no-failover", "no"),
    ("cluster-slave-no-failover", "no"),
    ("cluster-replica-validity-factor", "0"),
    ("cluster-slave-validity-factor", "0"),
    ("cluster-require-full-coverage", "no"),
    ("cluster-slot-stats-enabled", "no"),
];
