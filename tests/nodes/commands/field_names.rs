//! A node has the names that both Redis 8.8 and Valkey 9.1 have in INFO, CONFIG GET, CLIENT INFO and MEMORY
//! STATS, except for those in the lists here.

use std::collections::BTreeSet;

use crate::client::{Client, Reply};
use crate::helpers::redis::{Redis, Release};
use crate::nodes::Nodes;

/// Each reason, with the names that are missing for it.
type Missing = &'static [(&'static str, &'static str)];

const MISSING_IN_INFO: Missing = &[
    ("there are no modules; each has such a line", "module"),
    ("the program records no hash of its build", "redis_build_id"),
    (
        "the statistics of the allocator are not read",
        "allocator_allocated allocator_active allocator_muzzy allocator_frag_ratio allocator_frag_bytes \
         allocator_rss_ratio allocator_rss_bytes rss_overhead_ratio rss_overhead_bytes",
    ),
    (
        "a node defragments, and frees large values later, but does not count that in these terms",
        "active_defrag_running active_defrag_hits active_defrag_misses active_defrag_key_hits \
         active_defrag_key_misses total_active_defrag_time current_active_defrag_time \
         lazyfree_pending_objects lazyfreed_objects",
    ),
    (
        "each connection has its watched keys and its timeout, and nothing adds them up",
        "watching_clients total_watched_keys clients_in_timeout_table",
    ),
    (
        "blocked clients wait in the store of the cluster, whose keys are not counted",
        "total_blocking_keys total_blocking_keys_on_nokey",
    ),
    (
        "the bytes between nodes are not counted",
        "total_net_repl_input_bytes total_net_repl_output_bytes instantaneous_input_repl_kbps \
         instantaneous_output_repl_kbps",
    ),
    (
        "no clock is read for these steps",
        "expire_cycle_cpu_milliseconds total_eviction_exceeded_time current_eviction_exceeded_time \
         eventloop_duration_sum eventloop_duration_cmd_sum instantaneous_eventloop_duration_usec",
    ),
    (
        "disconnections at a limit are logged, but not counted",
        "evicted_clients client_query_buffer_limit_disconnections client_output_buffer_limit_disconnections",
    ),
    (
        "these events occur, but are not counted",
        "eventloop_cycles instantaneous_eventloop_cycles_per_sec io_threaded_reads_processed \
         io_threaded_writes_processed reply_buffer_shrinks reply_buffer_expands evicted_scripts \
         dump_payload_sanitizations acl_access_denied_tls_cert aof_rewrites_consecutive_failures \
         rdb_last_load_keys_loaded rdb_last_load_keys_expired",
    ),
];

const MISSING_IN_CONFIG: Missing = &[
    ("these are secrets", "requirepass masterauth tls-key-file-pass tls-client-key-file-pass"),
    (
        "a node has its own limits for new connections, which these numbers cannot express",
        "max-new-connections-per-cycle max-new-tls-connections-per-cycle",
    ),
    (
        "the TLS library decides about sessions",
        "tls-session-caching tls-session-cache-size tls-session-cache-timeout",
    ),
    ("a shutdown waits for a majority or a successor, and not for replicas", "shutdown-timeout"),
];

const MISSING_IN_MEMORY_STATS: Missing = &[
    (
        "the statistics of the allocator are not read",
        "allocator.allocated allocator.active allocator.muzzy allocator-fragmentation.ratio \
         allocator-fragmentation.bytes allocator-rss.ratio allocator-rss.bytes rss-overhead.ratio \
         rss-overhead.bytes",
    ),
    ("the index is counted with its keys, and not by itself", "db.0 overhead.db.hashtable.lut"),
];

/// The names before `separator` in the parts of a text.
fn names_in_text<'a>(parts: impl Iterator<Item = &'a str>, separator: char) -> BTreeSet<String> {
    parts.filter_map(|part| Some(part.split_once(separator)?.0.to_owned())).collect()
}

fn names_in_pairs(reply: Reply) -> BTreeSet<String> {
    let Reply::Array(elements) = reply else { panic!("{reply:?} has no pairs") };
    let names: BTreeSet<String> = elements.iter().step_by(2).map(Reply::text).collect();

    assert_eq!(2 * names.len(), elements.len(), "a name is repeated");
    names
}

/// The names in the four replies.
fn names(mut client: Client) -> [BTreeSet<String>; 4] {
    assert_eq!(client.run(&["SET", "a", "b"]), Reply::ok());

    [
        names_in_text(client.run(&["INFO"]).text().lines(), ':'),
        names_in_pairs(client.run(&["CONFIG", "GET", "*"])),
        names_in_text(client.run(&["CLIENT", "INFO"]).text().split(' '), '='),
        names_in_pairs(client.run(&["MEMORY", "STATS"])),
    ]
}

#[test]
fn each_name_of_redis_and_valkey_is_present_or_has_a_reason() {
    let nodes = Nodes::new("field-names", 1).started();
    let names_of = |release| {
        // With this option, INFO has more fields.
        let server = Redis::start_release(release, &nodes.folder, &["--appendonly", "yes"])?;
        let found = names(server.loaded_client());

        drop(server);
        std::fs::remove_dir_all(nodes.folder.join("appendonlydir")).expect("the server has created it");
        Some(found)
    };
    let (Some(redis), Some(valkey)) = (names_of(Release::Redis8), names_of(Release::Valkey9)) else { return };
    let ours = names(nodes.client(1));

    let lists: [Missing; 4] = [MISSING_IN_INFO, MISSING_IN_CONFIG, &[], MISSING_IN_MEMORY_STATS];
    for (at, list) in lists.into_iter().enumerate() {
        let common = redis[at].intersection(&valkey[at]);
        let missing: BTreeSet<&str> =
            common.filter(|it| !ours[at].contains(*it)).map(String::as_str).collect();
        let listed: BTreeSet<&str> = list.iter().flat_map(|(_, names)| names.split(' ')).collect();

        assert!(missing.is_subset(&listed), "without a reason: {:?}", &missing - &listed);
        assert!(listed.is_subset(&missing), "listed, but not missing: {:?}", &listed - &missing);
    }
}
