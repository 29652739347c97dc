//! CONFIG GET and CONFIG SET, with the names of settings in Redis.
//!
//! * [`Setting`](quorate_store::Setting): settings of the whole cluster, which `cluster_settings` changes
//!   through the log.
//! * [`TUNABLES`] and [`OUTPUT_LIMITS`]: settings of this node, until it restarts.
//! * [`INTERNALS`]: settings that only tune how Redis works inside, such as its encodings. They have no
//!   effect here. But programs set them when they start, and stop at an error. So each node returns what was
//!   set, until it restarts.
//! * [`fixed`]: all others. CONFIG SET accepts only the value that they already have. This is enough for
//!   programs that always set `save` or `appendonly` to this value. Passwords are not among them.

use std::ops::RangeInclusive;

use quorate_base::limits::PATTERN_BYTES_MAX;
use quorate_base::time::Span;
use quorate_base::units::{ShortSuffix, parse_size};
use quorate_wire::resp::number::{matches_ignoring_case, parse_i64};

use super::cluster_settings::{self, check_duplicates, failure};
use super::idle_values;
use crate::context::{Call, NodeInfo, OutputLimits, SavePoint, SavedFile};
use crate::error::CommandError;

/// A setting that only tunes how Redis works inside.
struct Internal {
    name: &'static str,
    /// An older name of the same setting.
    old_name: Option<&'static str>,
    values: Values,
    default: i64,
}

/// The valid values of a setting.
#[derive(Clone, Debug)]
enum Values {
    Integer(RangeInclusive<i64>),
    /// A number of bytes, which can have a unit: `64kb`.
    Bytes(RangeInclusive<i64>),
    /// A number of bytes, or a percentage, which is stored as a negative number.
    BytesOrPercent,
    /// `yes` or `no`, stored as 1 or 0.
    YesOrNo,
}

const fn integer(name: &'static str, range: RangeInclusive<i64>, default: i64) -> Internal {
    Internal { name, old_name: None, values: Values::Integer(range), default }
}

const fn bytes(name: &'static str, min: i64, default: i64) -> Internal {
    Internal { name, old_name: None, values: Values::Bytes(min..=i64::MAX), default }
}

const fn switch(name: &'static str, is_on: bool) -> Internal {
    Internal { name, old_name: None, values: Values::YesOrNo, default: is_on as i64 }
}

impl Internal {
    const fn formerly(self, old_name: &'static str) -> Internal {
        Internal { name: self.name, old_name: Some(old_name), values: self.values, default: self.default }
    }
}

const INT_MAX: i64 = i32::MAX as i64;

/// The settings without an effect, with their defaults in Redis 7.
static INTERNALS: [Internal; 50] = [
    // Encodings of values.
    integer("hash-max-listpack-entries", 0..=i64::MAX, 512).formerly("hash-max-ziplist-entries"),
    bytes("hash-max-listpack-value", 0, 64).formerly("hash-max-ziplist-value"),
    integer("list-max-listpack-size", i32::MIN as i64..=INT_MAX, -2).formerly("list-max-ziplist-size"),
    integer("list-compress-depth", 0..=INT_MAX, 0),
    integer("set-max-intset-entries", 0..=i64::MAX, 512),
    integer("set-max-listpack-entries", 0..=i64::MAX, 128),
    bytes("set-max-listpack-value", 0, 64),
    integer("zset-max-listpack-entries", 0..=i64::MAX, 128).formerly("zset-max-ziplist-entries"),
    bytes("zset-max-listpack-value", 0, 64).formerly("zset-max-ziplist-value"),
    bytes("hll-sparse-max-bytes", 0, 3_000),
    bytes("stream-node-max-bytes", 0, 4_096),
    // Only before cluster version 7.
    integer("stream-node-max-entries", 0..=i64::MAX, 100),
    // Background work, and when memory is freed.
    integer("hz", 0..=INT_MAX, 10),
    switch("dynamic-hz", true),
    switch("activerehashing", true),
    integer("active-expire-effort", 1..=10, 1),
    switch("lazyfree-lazy-eviction", false),
    switch("lazyfree-lazy-expire", false),
    switch("lazyfree-lazy-server-del", false),
    switch("lazyfree-lazy-user-del", false),
    switch("lazyfree-lazy-user-flush", false),
    switch("replica-lazy-flush", false).formerly("slave-lazy-flush"),
    switch("jemalloc-bg-thread", true),
    switch("activedefrag", false),
    bytes("active-defrag-ignore-bytes", 1, 100 << 20),
    integer("active-defrag-threshold-lower", 0..=1_000, 10),
    integer("active-defrag-threshold-upper", 0..=1_000, 100),
    integer("active-defrag-cycle-min", 1..=99, 1),
    integer("active-defrag-cycle-max", 1..=99, 25),
    integer("active-defrag-max-scan-fields", 1..=i64::MAX, 1_000),
    integer("busy-reply-threshold", 0..=i64::MAX, 5_000).formerly("lua-time-limit"),
    // How keys are chosen for eviction.
    integer("maxmemory-samples", 1..=INT_MAX, 5),
    integer("maxmemory-eviction-tenacity", 0..=100, 10),
    integer("lfu-log-factor", 0..=INT_MAX, 10),
    integer("lfu-decay-time", 0..=INT_MAX, 1),
    // The files of Redis, and its replication.
    switch("rdbcompression", true),
    switch("rdb-save-incremental-fsync", true),
    switch("stop-writes-on-bgsave-error", true),
    switch("no-appendfsync-on-rewrite", false),
    switch("aof-rewrite-incremental-fsync", true),
    switch("aof-use-rdb-preamble", true),
    switch("aof-load-truncated", true),
    integer("auto-aof-rewrite-percentage", 0..=INT_MAX, 100),
    bytes("auto-aof-rewrite-min-size", 0, 64 << 20),
    bytes("repl-backlog-size", 1, 1 << 20),
    integer("repl-backlog-ttl", 0..=i64::MAX, 3_600),
    integer("repl-timeout", 1..=INT_MAX, 60),
    integer("repl-ping-replica-period", 1..=INT_MAX, 10).formerly("repl-ping-slave-period"),
    switch("repl-diskless-sync", true),
    integer("repl-diskless-sync-delay", 0..=INT_MAX, 5),
];

const SECOND: Span = Span::milliseconds(1_000);

/// A setting that CONFIG SET can change.
pub(crate) struct Tunable {
    name: &'static str,
    values: Values,
    get: fn(&NodeInfo) -> i64,
    set: fn(&NodeInfo, i64),
}

/// The settings of a node that CONFIG SET changes until the node restarts.
const TUNABLES: [Tunable; 9] = [
    Tunable {
        name: "acllog-max-len",
        // Each denial searches all entries.
        values: Values::Integer(0..=10_000),
        get: |node| to_i64(node.denials.lock().entries_max as u64),
        set: |node, value| node.denials.lock().entries_max = usize::try_from(value).unwrap_or(0),
    },
    Tunable {
        name: "maxmemory-clients",
        values: Values::BytesOrPercent,
        get: |node| node.modes.clients_limit.get(),
        set: |node, value| node.modes.clients_limit.set(value),
    },
    Tunable {
        name: "slowlog-log-slower-than",
        values: Values::Integer(-1..=i64::MAX),
        get: |node| node.statistics.borrow().slow_log.slower_than,
        set: |node, value| node.statistics.borrow_mut().slow_log.slower_than = value,
    },
    Tunable {
        name: "slowlog-max-len",
        // An entry can need 5 kB of memory, so the slow log is limited to about 5 MB.
        values: Values::Integer(0..=1_024),
        get: |node| to_i64(node.statistics.borrow().slow_log.length_max as u64),
        set: |node, value| {
            let log = &mut node.statistics.borrow_mut().slow_log;
            log.length_max = usize::try_from(value).unwrap_or(0);
            log.entries.truncate(log.length_max);
        },
    },
    Tunable {
        name: "latency-monitor-threshold",
        values: Values::Integer(0..=i64::MAX),
        get: |node| to_i64(node.statistics.borrow().latency_events.threshold),
        set: |node, value| node.statistics.borrow_mut().latency_events.threshold = value.unsigned_abs(),
    },
    Tunable {
        name: "tracking-table-max-keys",
        values: Values::Integer(0..=i64::MAX),
        get: |node| to_i64(node.tracking.borrow().keys_max as u64),
        set: |node, value| node.tracking.borrow_mut().set_keys_max(usize::try_from(value).unwrap_or(0)),
    },
    Tunable {
        name: "client-query-buffer-limit",
        values: Values::Bytes(1 << 20..=i64::MAX),
        get: |node| to_i64(node.modes.unread_bytes_max.get() as u64),
        set: |node, value| node.modes.unread_bytes_max.set(usize::try_from(value).unwrap_or(usize::MAX)),
    },
    Tunable {
        name: "timeout",
        values: Values::Integer(0..=i32::MAX as i64),
        get: |node| to_i64(node.modes.timeout.get().0 / SECOND.0),
        set: |node, value| node.modes.timeout.set(SECOND.times(value.unsigned_abs())),
    },
    Tunable {
        name: "tcp-keepalive",
        values: Values::Integer(0..=INT_MAX),
        get: |node| to_i64(node.modes.tcp_keepalive.get()),
        set: |node, value| node.modes.tcp_keepalive.set(value.unsigned_abs()),
    },
];

/// The only such setting whose value is not a number.
const OUTPUT_LIMITS: &str = "client-output-buffer-limit";

/// A node always works as with these settings, but a Redis that gets its configuration does not. So CONFIG
/// REWRITE saves them once CONFIG SET has named them.
const DURABILITY: [&str; 2] = ["appendonly", "appendfsync"];

fn to_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

impl Values {
    /// Parses a value.
    ///
    /// # Errors
    ///
    /// The reason why it is not valid, as in Redis.
    fn parse(&self, text: &[u8]) -> Result<i64, String> {
        let (number, range) = match self {
            Values::Integer(range) => {
                (Some(parse_i64(text).ok_or("argument couldn't be parsed into an integer")?), range)
            }
            Values::Bytes(range) => {
                let size = parse_size(&String::from_utf8_lossy(text), ShortSuffix::Decimal);
                (i64::try_from(size.ok_or("argument must be a memory value")?).ok(), range)
            }
            Values::BytesOrPercent => {
                return match text.strip_suffix(b"%").and_then(parse_i64) {
                    Some(percent @ 0..=100) => Ok(-percent),
                    Some(101..) => Err("percentage argument must be less or equal to 100".into()),
                    _ => Values::Bytes(0..=i64::MAX).parse(text),
                };
            }
            Values::YesOrNo if text.eq_ignore_ascii_case(b"yes") => return Ok(1),
            Values::YesOrNo if text.eq_ignore_ascii_case(b"no") => return Ok(0),
            Values::YesOrNo => return Err("argument must be 'yes' or 'no'".into()),
        };
        number.filter(|number| range.contains(number)).ok_or_else(|| {
            format!("argument must be between {} and {} inclusive", range.start(), range.end())
        })
    }

    fn show(&self, number: i64) -> String {
        match self {
            Values::YesOrNo => if number == 0 { "no" } else { "yes" }.to_owned(),
            Values::BytesOrPercent if number < 0 => format!("{}%", -number),
            _ => number.to_string(),
        }
    }
}

/// The settings that cannot be changed with CONFIG SET on this node alone.
fn fixed(node: &NodeInfo) -> Vec<(&'static str, String)> {
    let constant = [
        ("appendonly", "yes"),
        ("appendfsync", "always"),
        ("databases", if node.shard.is_some() { "1" } else { "16" }),
        ("cluster-enabled", if node.shard.is_some() { "yes" } else { "no" }),
        ("replicaof", ""),
        ("slaveof", ""),
        ("sanitize-dump-payload", "yes"),
        // Followers forward writes to the leader.
        ("replica-read-only", "no"),
        ("slave-read-only", "no"),
    ];
    let constant = constant.iter().chain(idle_values::SETTINGS);
    let mut settings: Vec<_> = constant.map(|&(name, value)| (name, value.to_owned())).collect();
    if let Some(server) = node.statistics.borrow().facts.server.get() {
        settings.extend_from_slice(&server.settings);
    }
    match node.modes.stand_in.get() {
        Some(stand_in) => settings.extend(stand_in.settings()),
        None => settings.push(("save", String::new())),
    }
    settings.push(("maxmemory", node.keyspace.memory_limit.bytes.to_string()));
    settings.push(("maxmemory-policy", node.keyspace.memory_limit.policy.name().to_owned()));
    settings.push(("maxclients", node.clients.connected_max.to_string()));
    settings.push(("proto-max-bulk-len", node.clients.value_bytes_max.to_string()));
    settings.push(("notify-keyspace-events", node.events.to_string()));
    settings.push((quorate_store::Setting::SCRIPT_STEPS_MAX, node.script_steps_max.to_string()));
    settings.push((quorate_store::Setting::ONCE_BYTES_MAX, node.once_bytes_max.to_string()));
    let cluster = &node.keyspace.settings;
    settings.push(("etcd-request-bytes-max", cluster.etcd_request_bytes_max().to_string()));
    settings.push(("etcd-operations-max", cluster.etcd_operations_max().to_string()));
    settings.push(("etcd-leases-max", cluster.etcd_leases_max().to_string()));
    settings.push(("etcd-history-bytes-max", cluster.etcd_history_bytes_max().unwrap_or(0).to_string()));
    settings.push(("unixsocketperm", format!("{:o}", node.modes.socket_mode.get())));
    settings.push(("port", node.port().to_string()));
    // A write needs a majority, which includes the leader.
    let replicas = (node.quorum() - 1).to_string();
    settings.push(("min-replicas-to-write", replicas.clone()));
    settings.push(("min-slaves-to-write", replicas));
    settings
}

/// The value of one of [`INTERNALS`].
pub(crate) fn internal_value(node: &NodeInfo, name: &str) -> i64 {
    let default = || INTERNALS.iter().find(|it| it.name == name).expect("it is in the table").default;
    node.modes.internals.borrow().get(name).copied().unwrap_or_else(default)
}

/// All settings with their values.
fn all(node: &NodeInfo) -> Vec<(&'static str, String)> {
    let mut settings = fixed(node);
    settings.extend(TUNABLES.iter().map(|it| (it.name, it.values.show((it.get)(node)))));
    settings.push((OUTPUT_LIMITS, node.modes.output_limits.get().show(node.modes.bytes_max)));
    let changed = node.modes.internals.borrow();
    for Internal { name, old_name, values, default } in &INTERNALS {
        let is_replicated = cluster_settings::find(name.as_bytes(), node).is_some();
        let value = match is_replicated {
            true => node.stream_node_max_entries.to_string(),
            false => values.show(*changed.get(name).unwrap_or(default)),
        };
        settings.extend(old_name.map(|old_name| (old_name, value.clone())));
        settings.push((name, value));
    }
    settings
}

/// The settings that CONFIG REWRITE saves, with their values: those of Redis on which CONFIG SET has an
/// effect.
pub fn saved_settings(node: &NodeInfo) -> Vec<(String, String)> {
    let others =
        [OUTPUT_LIMITS, "maxmemory", "maxmemory-policy", "notify-keyspace-events", "stream-node-max-entries"];
    let has_save_points = node.modes.stand_in.get().is_some();
    let is_saved = |name| {
        others.contains(&name)
            || DURABILITY.contains(&name) && node.modes.internals.borrow().contains_key(name)
            || name == "save" && has_save_points
            || TUNABLES.iter().any(|it| it.name == name)
    };
    all(node)
        .into_iter()
        .filter(|(name, _)| is_saved(*name))
        .map(|(name, value)| (name.into(), value))
        .collect()
}

/// CONFIG REWRITE and ACL SAVE. `refusal` is the reply of a node without a configuration of Redis.
pub(crate) fn save(call: &mut Call<'_, '_>, file: SavedFile, refusal: &str) {
    match call.node.modes.files.get().map(|files| files.save(file, call.node)) {
        Some(Ok(())) => call.reply.ok(),
        Some(Err(error)) => call.reply.error(&error),
        None => call.reply.error(refusal),
    }
}

/// Maximum length of all patterns of CONFIG GET together, in bytes. It is enough for the names of all
/// settings of Redis.
const CONFIG_PATTERN_BYTES_MAX: usize = 16 * PATTERN_BYTES_MAX;

/// `CONFIG GET pattern ...`
pub(crate) fn get(call: &mut Call<'_, '_>) {
    let patterns = &call.words[2..];
    if patterns.iter().map(|pattern| pattern.len()).sum::<usize>() > CONFIG_PATTERN_BYTES_MAX {
        return call.reply.error("ERR patterns exceed maximum allowed size");
    }
    call.client.has_read_databases |= patterns == [b"databases"];
    let is_wanted =
        |name: &str| patterns.iter().any(|pattern| matches_ignoring_case(pattern, name.as_bytes()));
    let mut found: Vec<_> = all(call.node).into_iter().filter(|(name, _)| is_wanted(name)).collect();
    let is_in_cluster = call.client.role.is_in_cluster(call.node);
    for (name, value) in &mut found {
        match *name {
            "databases" if is_in_cluster => "1".clone_into(value),
            "cluster-enabled" if is_in_cluster => "yes".clone_into(value),
            "port" => *value = call.port().to_string(),
            _ => {}
        }
    }
    call.reply.map(found.len());
    for (name, value) in found {
        call.reply.bulk(name.as_bytes());
        call.reply.bulk(value.as_bytes());
    }
}

/// A valid change of a setting.
pub(crate) enum Change {
    Tunable(&'static Tunable, i64),
    OutputLimits(OutputLimits),
    SavePoints(Vec<SavePoint>),
    Internal(&'static str, i64),
    /// The setting already has this value, and cannot have another one.
    None,
}

impl Change {
    /// Checks a change that CONFIG SET requests.
    pub(crate) fn new(node: &NodeInfo, name: &[u8], value: &[u8]) -> Result<Change, CommandError> {
        let is_named = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        let failed = |reason: String| failure(name, &reason);
        if let Some(tunable) = TUNABLES.iter().find(|it| is_named(it.name)) {
            let number = tunable.values.parse(value).map_err(failed)?;
            return Ok(Change::Tunable(tunable, number));
        }
        if is_named(OUTPUT_LIMITS) {
            let limits = node.modes.output_limits.get().with(&String::from_utf8_lossy(value));
            return limits.map(Change::OutputLimits).map_err(|reason| failure(name, reason));
        }
        if is_named("save") && node.modes.stand_in.get().is_some() {
            let points = SavePoint::parse_all(&String::from_utf8_lossy(value));
            return points.map(Change::SavePoints).ok_or_else(|| failure(name, "Invalid save parameters"));
        }
        let is_internal = |it: &&Internal| is_named(it.name) || it.old_name.is_some_and(is_named);
        if let Some(internal) = INTERNALS.iter().find(is_internal) {
            return Ok(Change::Internal(internal.name, internal.values.parse(value).map_err(failed)?));
        }
        let Some((known, present)) = fixed(node).into_iter().find(|(known, _)| is_named(known)) else {
            let name = String::from_utf8_lossy(name);
            let text = format!("Unknown option or number of arguments for CONFIG SET - '{name}'");
            return Err(CommandError::new(&text));
        };
        let size =
            parse_size(&String::from_utf8_lossy(value), ShortSuffix::Decimal).map(|bytes| bytes.to_string());
        if value.eq_ignore_ascii_case(present.as_bytes()) || size.as_ref() == Some(&present) {
            return Ok(if DURABILITY.contains(&known) { Change::Internal(known, 1) } else { Change::None });
        }
        Err(failed(format!("can't set immutable config; it is '{present}' while the node runs")))
    }

    pub(crate) fn has_no_effect(&self) -> bool {
        matches!(self, Change::Internal(..))
    }

    pub(crate) fn apply(self, node: &NodeInfo) {
        match self {
            Change::Tunable(tunable, value) => (tunable.set)(node, value),
            Change::Internal(name, value) => drop(node.modes.internals.borrow_mut().insert(name, value)),
            Change::OutputLimits(limits) => node.modes.output_limits.set(limits),
            Change::SavePoints(points) => {
                if let Some(stand_in) = node.modes.stand_in.get() {
                    stand_in.save_points.replace(points);
                }
            }
            Change::None => {}
        }
    }
}

/// Whether a setting that is not cluster-wide already has this value. CONFIG SET may name such a setting
/// together with cluster-wide ones, because it changes nothing.
pub(crate) fn has_value(node: &NodeInfo, name: &[u8], value: &[u8]) -> bool {
    let text = String::from_utf8_lossy(value);
    let present = all(node).into_iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()));
    present.is_some_and(|(name, present)| !DURABILITY.contains(&name) && present.eq_ignore_ascii_case(&text))
}

/// `CONFIG SET name value ...`, for settings of this node. Changes all of them, or none if there is an error.
/// If the request names a cluster-wide setting, `cluster_settings` handles it instead.
pub(crate) fn set(call: &mut Call<'_, '_>) {
    let (pairs, rest) = call.words[2..].as_chunks::<2>();
    if !rest.is_empty() {
        return call.reply.error("ERR syntax error");
    }
    let changes = check_duplicates(pairs)
        .and_then(|()| pairs.iter().map(|[name, value]| Change::new(call.node, name, value)).collect());
    let changes: Vec<Change> = match changes {
        Ok(changes) => changes,
        Err(CommandError(error)) => return call.reply.error(&error),
    };
    changes.into_iter().for_each(|change| change.apply(call.node));
    call.reply.ok();
}
