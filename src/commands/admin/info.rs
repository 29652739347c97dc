//! INFO: the sections of Redis, as far as they apply to quorate, and one about Raft.
//!
//! `redis-cli --stat` and exporters read these fields. Those about machinery that a node lacks have their
//! [idle values](idle_values). What a node does not measure is left out, because these tools distinguish a
//! missing value from a zero.

use std::fmt::Write;

use quorate_base::budget::ConsumerUse;
use quorate_base::hexadecimal;
use quorate_base::histogram::Histogram;
use quorate_base::time::{Instant, Span};

use super::memory_report::{MemoryReport, human};
use super::{idle_values, settings};
use crate::clustering::sentinel;
use crate::context::statistics::UnsuccessfulCalls;
use crate::context::subscriptions::Kind;
use crate::context::{
    Call, ClientTotals, Condition, FileHealth, LeaseStatistics, ListenerRole, Member, NodeHealth, NodeInfo,
    ProcessInfo, ShardCounts,
};
use crate::spec::Command;

/// A section of the reply.
struct Section {
    title: &'static str,
    /// Whether INFO without arguments shows it.
    is_default: bool,
    /// Whether a Sentinel has it, and whether other servers do.
    is_present: (bool, bool),
    write: fn(&NodeInfo, Context) -> String,
}

/// What a section needs beside the state of the node.
#[derive(Clone, Copy)]
struct Context {
    process: ProcessInfo,
    /// The role in which the client's listener acts.
    role: ListenerRole,
    /// The port of that listener.
    port: u16,
}

/// A section that INFO without arguments shows.
const fn section(title: &'static str, write: fn(&NodeInfo, Context) -> String) -> Section {
    Section { title, is_default: true, is_present: (true, true), write }
}

impl Section {
    const fn on_request(self) -> Section {
        Section { is_default: false, ..self }
    }

    const fn in_sentinel(self, has_it: bool) -> Section {
        Section { is_present: (has_it, !has_it), ..self }
    }
}

/// All sections, in the order of the reply.
const SECTIONS: [Section; 15] = [
    section("Server", |node, it| server(node, it) + &program(node)),
    section("Clients", |node, it| clients(node, it.role)),
    section("Memory", |node, it| memory(node, it.process)),
    section("Persistence", |node, it| {
        persistence(node, it.role) + &crate::admin::archive::info(node) + &crate::admin::backups::info(node)
    }),
    section("Stats", |node, it| stats(node, it.role) + &traffic(node) + idle_values::STATS),
    section("Replication", |node, it| replication(node, it.role) + &backlog(node)).in_sentinel(false),
    section("CPU", |node, it| cpu(node, it.process)),
    // There are no modules.
    section("Modules", |_, _| String::new()),
    section("Commandstats", |node, _| command_stats(node)).on_request(),
    section("Errorstats", |node, _| error_stats(node)),
    section("Latencystats", |node, _| latency_stats(node)).on_request(),
    section("Cluster", |node, it| cluster(node, it.role) + &for_new_shards(node)).in_sentinel(false),
    section("Keyspace", |node, _| keyspace(node)).in_sentinel(false),
    section("Sentinel", |node, _| sentinel::info(node)).in_sentinel(true),
    section("Raft", |node, it| raft(node) + &client_addresses(node, it.role)),
];

/// `INFO [section ...]`
pub(crate) fn info(call: &mut Call<'_, '_>) {
    let wanted = &call.words[1..];
    let asks_for = |name: &str| wanted.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    let asks_for_default = wanted.is_empty() || asks_for("default");
    let asks_for_all = asks_for("all") || asks_for("everything");
    call.client.has_read_info = true;
    let role = call.client.role.on(call.node);
    let context = Context { process: (call.node.process.info)(), role, port: call.port() };
    let shown = SECTIONS
        .iter()
        .filter(
            |section| {
                if role == ListenerRole::Sentinel { section.is_present.0 } else { section.is_present.1 }
            },
        )
        .filter(|section| asks_for_all || asks_for_default && section.is_default || asks_for(section.title));
    let texts =
        shown.map(|section| format!("# {}\r\n{}", section.title, (section.write)(call.node, context)));
    call.reply.verbatim(*b"txt", texts.collect::<Vec<_>>().join("\r\n").as_bytes());
}

fn server(node: &NodeInfo, Context { process, role, port }: Context) -> String {
    format!(
        "redis_version:{}\r\nredis_mode:{}\r\nquorate_version:{}\r\nos:{}\r\n\
         arch_bits:{}\r\nprocess_id:{}\r\nrun_id:{}\r\ntcp_port:{}\r\n\
         server_time_usec:{}\r\nuptime_in_seconds:{}\r\n\
         uptime_in_days:{}\r\n{}{}",
        role.redis_version(node),
        role.mode(role.is_in_cluster(node)),
        env!("CARGO_PKG_VERSION"),
        process.system,
        usize::BITS,
        process.id,
        hexadecimal::encode(&node.process.run_id),
        port,
        node.clock.microseconds,
        process.uptime,
        process.uptime / 86_400,
        certificate(node, process),
        node.modes.compared_settings.get().map_or("", String::as_str),
    )
}

/// The part of the section `Server` about the program, and how it was started.
fn program(node: &NodeInfo) -> String {
    // Redis has 24 bits for this clock, which counts seconds.
    let lru_clock = (node.clock.time.0 / 1_000) & 0xFF_FFFF;
    let hz = settings::internal_value(node, "hz");
    let mut text =
        format!("{}hz:{hz}\r\nconfigured_hz:{hz}\r\nlru_clock:{lru_clock}\r\n", idle_values::SERVER);

    for (name, value) in node.statistics.borrow().facts.server.get().iter().flat_map(|it| &it.fields) {
        // A path must not end its line.
        let _ = write!(text, "{name}:{}\r\n", value.replace(char::is_control, "?"));
    }
    text
}

/// The remaining lifetime of the node's TLS certificate. Empty without a certificate.
fn certificate(node: &NodeInfo, process: ProcessInfo) -> String {
    if process.certificate_expires_at == 0 {
        return String::new();
    }
    let remaining = process.certificate_expires_at.saturating_sub(node.clock.time.0 / 1_000);
    format!("tls_certificate_expires_in_seconds:{remaining}\r\n")
}

fn clients(node: &NodeInfo, role: ListenerRole) -> String {
    let own = ClientTotals::new(node.clients, 0, node.tracking.borrow().counts().0);
    let (totals, of_node) = match role {
        ListenerRole::Single => {
            (own.plus(node.modes.other_clients.get()), format!("clients_of_node:{}\r\n", own.connected))
        }
        _ => (own, String::new()),
    };
    let ClientTotals { connected, connected_max, blocked, tracking } = totals;

    let traffic = &node.statistics.borrow().traffic;
    format!(
        "connected_clients:{connected}\r\nmaxclients:{connected_max}\r\ntracking_clients:{tracking}\r\n\
         blocked_clients:{blocked}\r\npubsub_clients:{}\r\nclient_recent_max_input_buffer:{}\r\n\
         client_recent_max_output_buffer:{}\r\n{}{of_node}",
        node.subscriptions.borrow().subscriber_count(),
        traffic.input.bytes(node.now),
        traffic.output.bytes(node.now),
        idle_values::CLIENTS,
    )
}

/// The memory that is in use, and its limits.
fn memory(node: &NodeInfo, process: ProcessInfo) -> String {
    format!(
        "{}maxmemory:{}\r\nmaxmemory_human:{}\r\nmaxmemory_policy:{}\r\n\
         number_of_cached_scripts:{}\r\nmemory_capacity:{}\r\ndisk_capacity:{}\r\nmaxmemory_of_node:{}\r\n\
         maxmemory_policy_of_node:{}\r\ncluster_settings:{}\r\n{}",
        MemoryReport::new(node, process).info(),
        node.keyspace.memory_limit.bytes,
        human(node.keyspace.memory_limit.bytes),
        node.keyspace.memory_limit.policy.name(),
        node.keyspace.scripts,
        node.keyspace.capacity,
        node.keyspace.disk_capacity,
        node.keyspace.configured_limit.bytes,
        node.keyspace.configured_limit.policy.name(),
        node.keyspace.settings.names().collect::<Vec<_>>().join(","),
        budget(node),
    )
}

/// The memory that the process may use, the use and limit of each consumer, and what is refused.
fn budget(node: &NodeInfo) -> String {
    let line = |ConsumerUse { name, used, share }| format!("memory_for_{name}:used={used},share={share}\r\n");
    let (memory, refusals) = (node.memory, &node.statistics.borrow().refusals);
    format!(
        "memory_budget:{}\r\n{}memory_task:{}\r\nwrites_refused:{}\r\nlasting_refusals:{}\r\n",
        memory.budget.total(),
        memory.consumers().map(line).collect::<String>(),
        refusals.task.unwrap_or_default(),
        refusals.cause.as_deref().unwrap_or_default(),
        refusals.lasting(node.now).join(","),
    )
}

/// The fields about RDB files describe snapshots, and those about the append-only file describe the log.
/// Only as `redis-server`, a node has an RDB file.
fn persistence(node: &NodeInfo, role: ListenerRole) -> String {
    let (changes, is_saving, saved_at, has_failed) = match node.modes.stand_in.get() {
        Some(it) => (it.changes.get(), it.is_saving(), it.saved_at.get(), it.error.borrow().is_some()),
        None => (
            node.status.applied.0.saturating_sub(node.status.snapshot.0),
            node.persistence.is_taking_snapshot,
            node.persistence.last_save,
            node.persistence.has_failed_to_save,
        ),
    };

    // Libraries wait while a server loads. A Sentinel has no data, and must tell them where the leader is.
    let is_loading = node.statistics.borrow().facts.is_loading.get() && role != ListenerRole::Sentinel;
    format!(
        "loading:{}\r\nrdb_changes_since_last_save:{changes}\r\nrdb_bgsave_in_progress:{}\r\n\
         rdb_last_save_time:{}\r\nrdb_last_bgsave_status:{}\r\naof_enabled:1\r\n\
         aof_last_write_status:{}\r\naof_current_size:{}\r\nlog_is_full:{}\r\n\
         snapshot_size:{}\r\n{}{}",
        u8::from(is_loading),
        u8::from(is_saving),
        saved_at.0 / 1_000,
        if has_failed { "err" } else { "ok" },
        if node.persistence.is_disk_full { "err" } else { "ok" },
        node.persistence.log_bytes,
        u8::from(node.persistence.is_disk_full),
        node.persistence.snapshot_bytes,
        saves(node, is_saving),
        idle_values::PERSISTENCE,
    )
}

/// How often and how long files were written. A snapshot shortens the log, so it also counts as a rewrite.
fn saves(node: &NodeInfo, is_saving: bool) -> String {
    let facts = &node.statistics.borrow().facts;
    let snapshots = facts.snapshots.get();
    let files = if node.modes.stand_in.get().is_some() { facts.rdb_file.get() } else { snapshots };

    let seconds = |span: Option<Span>| span.map_or("-1".to_owned(), |span| (span.0 / 1_000_000).to_string());
    let running = files.began.filter(|_| is_saving).map(|began| node.now - began);

    format!(
        "rdb_last_bgsave_time_sec:{}\r\nrdb_current_bgsave_time_sec:{}\r\nrdb_saves:{}\r\n\
         aof_last_rewrite_time_sec:{}\r\naof_last_bgrewrite_status:{}\r\naof_rewrites:{}\r\n\
         aof_base_size:{}\r\n",
        seconds(files.last),
        seconds(running),
        files.completed,
        seconds(snapshots.last),
        if node.persistence.has_failed_to_save { "err" } else { "ok" },
        snapshots.completed,
        node.persistence.snapshot_bytes,
    )
}

fn stats(node: &NodeInfo, role: ListenerRole) -> String {
    let statistics = node.statistics.borrow();
    let channels = |kind| node.subscriptions.borrow().count_names_in(role.scope(node), kind);
    let (keys, (_, tracked_keys)) = (node.keyspace.key_counts, node.tracking.borrow().counts());
    let (tracked_items, tracked_prefixes) = node.tracking.borrow().reader_counts();
    let denied = |reason| node.denials.lock().counts.get(reason).copied().unwrap_or(0);
    format!(
        "total_connections_received:{}\r\ntotal_commands_processed:{}\r\ninstantaneous_ops_per_sec:{}\r\n\
         total_net_input_bytes:{}\r\ntotal_net_output_bytes:{}\r\nrejected_connections:{}\r\n\
         expired_keys:{}\r\nevicted_keys:{}\r\nkeyspace_hits:{}\r\nkeyspace_misses:{}\r\n\
         total_error_replies:{}\r\npubsub_channels:{}\r\npubsub_patterns:{}\r\npubsubshard_channels:{}\r\n\
         tracking_total_keys:{tracked_keys}\r\ntracking_total_items:{tracked_items}\r\n\
         tracking_total_prefixes:{tracked_prefixes}\r\nexpired_subkeys:{}\r\nacl_access_denied_auth:{}\r\n\
         acl_access_denied_cmd:{}\r\nacl_access_denied_key:{}\r\nacl_access_denied_channel:{}\r\n",
        statistics.connections,
        statistics.total_commands,
        statistics.commands_per_second(node.now),
        statistics.input_bytes,
        statistics.output_bytes,
        statistics.rejected_connections(),
        keys.expired,
        keys.evicted,
        keys.hits,
        keys.misses,
        statistics.total_errors,
        channels(Kind::Channel),
        channels(Kind::Pattern),
        channels(Kind::ShardChannel),
        node.keyspace.expired_fields,
        denied("auth"),
        denied("command"),
        denied("key"),
        denied("channel"),
    )
}

/// The part of the section `Stats` about the sockets of clients.
fn traffic(node: &NodeInfo) -> String {
    let statistics = node.statistics.borrow();
    let rates = statistics.per_second(node.now);

    format!(
        "instantaneous_input_kbps:{:.2}\r\ninstantaneous_output_kbps:{:.2}\r\n\
         total_reads_processed:{}\r\ntotal_writes_processed:{}\r\n",
        rates.input_bytes as f64 / 1_024.0,
        rates.output_bytes as f64 / 1_024.0,
        statistics.traffic.reads,
        statistics.traffic.writes,
    )
}

/// The leader is the master, and the other nodes are its replicas. The offsets are indexes of log entries.
fn replication(node: &NodeInfo, role: ListenerRole) -> String {
    let (offset, id, is_single) = (node.status.commit.0, node.cluster_id.0, role == ListenerRole::Single);
    if node.is_leader() || is_single {
        let connected = || node.links.iter().filter(|link| link.is_connected && !is_single);
        let mut text = format!("role:master\r\nconnected_slaves:{}\r\n", connected().count());
        for (number, link) in connected().enumerate() {
            let member = node.members.iter().find(|member| member.id == link.to);
            let (host, port) = member.map(Member::host_and_port).unwrap_or_default();
            let matched = link.matched.unwrap_or_default().0;
            // `lag` is the number of seconds since the last heartbeat of the replica. It is always 0 here,
            // because only replicas that have replied recently are listed.
            let _ =
                write!(text, "slave{number}:ip={host},port={port},state=online,offset={matched},lag=0\r\n");
        }
        return text + &format!("master_replid:{id:040x}\r\nmaster_repl_offset:{offset}\r\n");
    }
    let (host, port) = node.leader().map_or((String::new(), 0), Member::host_and_port);
    let link = if node.leader().is_some() { "up" } else { "down" };
    let received = node.status.last.index.0;
    format!(
        "role:slave\r\nmaster_host:{host}\r\nmaster_port:{port}\r\nmaster_link_status:{link}\r\n\
         master_sync_in_progress:0\r\nslave_repl_offset:{offset}\r\nslave_read_only:0\r\n\
         slave_read_repl_offset:{received}\r\nslave_priority:100\r\nreplica_announced:1\r\n\
         connected_slaves:0\r\nmaster_replid:{id:040x}\r\nmaster_repl_offset:{offset}\r\n"
    )
}

/// The part of the section `Replication` about the backlog of Redis, which a node lacks.
fn backlog(node: &NodeInfo) -> String {
    let size = settings::internal_value(node, "repl-backlog-size");
    format!("{}repl_backlog_size:{size}\r\n", idle_values::REPLICATION)
}

fn cpu(node: &NodeInfo, process: ProcessInfo) -> String {
    // Redis shows seconds with six decimals.
    let seconds = |milliseconds: u64| format!("{}.{:03}000", milliseconds / 1_000, milliseconds % 1_000);
    let lines = |suffix: &str, (user, system)| {
        format!("used_cpu_sys{suffix}:{}\r\nused_cpu_user{suffix}:{}\r\n", seconds(system), seconds(user))
    };

    let of_thread = node.statistics.borrow().facts.server.get().and_then(|server| (server.thread_cpu)());
    lines("", process.cpu)
        + idle_values::CPU
        + &of_thread.map(|it| lines("_main_thread", it)).unwrap_or_default()
}

fn command_stats(node: &NodeInfo) -> String {
    let statistics = node.statistics.borrow();
    let line = |command: &Command, latencies: &Histogram, UnsuccessfulCalls { rejected, failed }| {
        let (for_clients, for_scripts) = statistics.executions(command);
        let (name, calls) = (command.name, for_clients + for_scripts);
        let sum = if for_clients == 0 { 0 } else { latencies.sum() };
        // The mean latency in hundredths of a microsecond, because Redis shows two decimals.
        let mean = sum.saturating_mul(100) / calls.max(1);
        let (whole, hundredths) = (mean / 100, mean % 100);
        format!(
            "cmdstat_{name}:calls={calls},usec={sum},usec_per_call={whole}.{hundredths:02},\
             rejected_calls={rejected},failed_calls={failed}\r\n"
        )
    };
    statistics.calls().map(|(command, latencies, errors)| line(command, latencies, errors)).collect()
}

/// The number of error replies for each code.
fn error_stats(node: &NodeInfo) -> String {
    let statistics = node.statistics.borrow();
    // A script can return any code. It must not end the name of the field, or its line.
    let is_unsafe = |letter: char| !letter.is_ascii_graphic() || "#:".contains(letter);
    let line = |code: &str, count| format!("errorstat_{}:count={count}\r\n", code.replace(is_unsafe, "_"));
    statistics.error_codes.iter().map(|(code, count)| line(code, count)).collect()
}

fn latency_stats(node: &NodeInfo) -> String {
    let line = |name: &str, latencies: &Histogram| {
        let percentiles_in_thousandths = [("p50", 500), ("p99", 990), ("p99.9", 999)];
        let values = percentiles_in_thousandths
            .map(|(label, thousandths)| format!("{label}={}.000", latencies.percentile(thousandths)));
        format!("latency_percentiles_usec_{name}:{}\r\n", values.join(","))
    };
    node.statistics.borrow().commands().map(|(command, latencies)| line(command.name, latencies)).collect()
}

fn cluster(node: &NodeInfo, role: ListenerRole) -> String {
    let Some(shard) = &node.shard else {
        let recovery = if node.is_empty_shard() { "shard_recovery:empty\r\n" } else { "" };
        return format!(
            "cluster_enabled:{}\r\n{recovery}{}",
            u8::from(role.is_in_cluster(node)),
            unfit_for_shards(node)
        );
    };
    let ShardCounts { shards, owned, planned, sealed, arriving, progress } = ShardCounts::of(shard);
    let recovery = match &shard.recovery {
        recovery if recovery.is_replaced => "replaced",
        recovery if recovery.is_unconfirmed => "unconfirmed",
        recovery if !recovery.lost.is_empty() => "incomplete",
        _ => "ok",
    };
    format!(
        "cluster_enabled:1\r\nshard:{}\r\nshards:{shards}\r\nshard_slots:{owned}\r\n\
         shard_slots_planned:{planned}\r\nshard_slots_sealed:{sealed}\r\nshard_slots_arriving:{arriving}\r\n\
         shard_arrival_percent:{}\r\nshard_problem:{}\r\nshard_failure:{}\r\nshard_recovery:{recovery}\r\n",
        shard.id,
        progress / 10,
        shard.problem,
        shard.failure,
    )
}

/// What `quorate shard add` checks before it connects two clusters.
fn for_new_shards(node: &NodeInfo) -> String {
    let is_archived = u8::from(node.persistence.is_archived);
    format!("peer_secret_tag:{:04x}\r\nlog_archived:{is_archived}\r\n", node.process.secret_tag)
}

/// When this node last had requests that shards would reject. Empty if it had none.
fn unfit_for_shards(node: &NodeInfo) -> String {
    let statistics = node.statistics.borrow();
    let seconds = |time: Instant| node.now.0.saturating_sub(time.0) / 1_000_000;
    let commands = statistics.cross_slot.iter().map(|(name, time)| format!("{name}={}", seconds(*time)));
    let commands = Some(commands.collect::<Vec<_>>().join(",")).filter(|list| !list.is_empty());
    let etcd = statistics.last_etcd_request.map(|at| format!("etcd_request_seconds_ago:{}\r\n", seconds(at)));
    commands.map(|list| format!("cross_slot_seconds_ago:{list}\r\n")).into_iter().chain(etcd).collect()
}

/// The databases that have keys.
fn keyspace(node: &NodeInfo) -> String {
    let databases = node.keyspace.databases.iter().enumerate().filter(|(_, (keys, _))| *keys > 0);
    databases
        .map(|(number, (keys, expiring))| {
            let time_to_live = node.keyspace.times_to_live.get(number).unwrap_or(&0);
            let hashes = node.keyspace.expiring_hashes.get(number).unwrap_or(&0);
            format!("db{number}:keys={keys},expires={expiring},avg_ttl={time_to_live},subexpiry={hashes}\r\n")
        })
        .collect()
}

fn raft(node: &NodeInfo) -> String {
    let leader = node.status.leader.map_or("none".to_owned(), |leader| leader.0.to_string());
    let mut text = format!(
        "node:{}\r\nstate:{}\r\nterm:{}\r\nleader:{leader}\r\nlast:{}\r\ncommit:{}\r\napplied:{}\r\n\
         clock_ahead_ms:{}\r\nclock_ignored:{}\r\ncluster_id:{:016x}\r\nbootstrap_id:{:016x}\r\n\
         cluster_version:{}\r\n",
        node.id.0,
        node.role(),
        node.status.term.0,
        node.status.last.index.0,
        node.status.commit.0,
        node.status.applied.0,
        node.clock.ahead,
        u8::from(node.clock.is_ignored),
        node.cluster_id.0,
        node.bootstrap_id.0,
        node.version,
    );
    let statistics = node.statistics.borrow();
    let NodeHealth { condition, compared, repairs, skips, panics } = node.health;
    // The result of `write!` is ignored, because writing to a string cannot fail.
    let _ = write!(
        text,
        "data_condition:{}\r\ncompared:{}\r\nrepairs:{repairs}\r\nskipped_entries:{skips}\r\n\
         command_panics:{panics}\r\n",
        condition.name(),
        compared.0,
    );
    let FileHealth { checks, damages, is_damaged, lacks_entries } = statistics.files;
    let files = match (lacks_entries, is_damaged) {
        (true, _) => "incomplete",
        (false, true) => "damaged",
        (false, false) => "ok",
    };
    let _ = write!(text, "file_condition:{files}\r\nfile_checks:{checks}\r\nfile_damages:{damages}\r\n");
    let _ = write!(text, "last_term:{}\r\ndurable:{}\r\n", node.status.last.term.0, node.status.durable.0);
    if condition == Condition::Failed {
        let _ = write!(text, "failed_entry:{}\r\n", node.status.applied.next().0);
    }
    let _ = write!(text, "leader_changes:{}\r\n", statistics.leader_changes);
    if let Some(change) = statistics.last_leader_changes.front() {
        let seconds = node.clock.time.0.saturating_sub(change.at.0) / 1_000;
        let _ = write!(
            text,
            "last_leader_change_term:{}\r\nlast_leader_change_seconds_ago:{seconds}\r\n\
             last_leader_change_cause:{}\r\n",
            change.term.0, change.cause,
        );
    }
    text + &statistics.leases.as_ref().map(leases).unwrap_or_default() + &members(node)
}

/// The part of the section `raft` about read leases.
fn leases(LeaseStatistics { is_held, holders, local_reads, remote_reads }: &LeaseStatistics) -> String {
    let ids: Vec<String> = holders.iter().map(|id| id.0.to_string()).collect();
    let holders = (!ids.is_empty()).then(|| format!("read_lease_holders:{}\r\n", ids.join(",")));
    format!(
        "read_lease:{}\r\n{}local_reads:{local_reads}\r\nremote_reads:{remote_reads}\r\n\
         local_reads_perc:{}%\r\n",
        u8::from(*is_held),
        holders.unwrap_or_default(),
        100 * local_reads / (local_reads + remote_reads).max(1),
    )
}

/// The part of the section `raft` about the members.
fn members(node: &NodeInfo) -> String {
    let (statistics, mut text) = (node.statistics.borrow(), String::new());
    for (name, nodes) in [
        ("stalled_disks", &statistics.stalled_disks),
        ("missing_members", &statistics.members.missing),
        ("unseen_nodes", &statistics.members.unseen),
        ("foreign_nodes", &statistics.members.foreign),
        ("voters_ahead", &statistics.members.ahead),
    ] {
        let ids: Vec<String> = nodes.iter().map(|id| id.0.to_string()).collect();
        text.extend((!ids.is_empty()).then(|| format!("{name}:{}\r\n", ids.join(","))));
    }
    text.extend(statistics.members.is_superseded.then_some("superseded:1\r\n"));
    text.extend(statistics.members.is_older_copy.then_some("older_copy:1\r\n"));
    if let Some(count) = node.tolerated_failures() {
        let _ = write!(text, "tolerated_failures:{count}\r\n");
    }
    let _ = write!(text, "members:{}\r\n", node.members.len());
    for member in node.members.iter() {
        let _ = write!(text, "member{}:address={},{}\r\n", member.id.0, member.address, member.role());
    }
    text.push_str(&statistics.link_failures.fields(&node.members));
    if node.is_leader() {
        let disconnected = node.links.iter().filter(|link| !link.is_connected);
        let ids: Vec<String> = disconnected.map(|link| link.to.0.to_string()).collect();
        let _ = write!(text, "disconnected_members:{}\r\n", ids.join(","));
    }
    text
}

/// Where the tools of quorate find the other nodes, at a listener without CLUSTER NODES.
fn client_addresses(node: &NodeInfo, role: ListenerRole) -> String {
    if !matches!(role, ListenerRole::Single | ListenerRole::Sentinel) {
        return String::new();
    }
    let members = node.members.iter().map(|member| format!("{}={}", member.id.0, member.client_address));
    format!("client_addresses:{}\r\n", members.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use quorate_raft::{NodeId, Status};

    use super::*;
    use crate::Link;

    #[test]
    fn the_leader_lists_the_members_to_which_it_is_not_connected() {
        let link = |id| Link {
            to: NodeId(id),
            is_connected: id == 2,
            has_full_disk: false,
            condition: Condition::Serving,
            matched: None,
        };
        let mut node = NodeInfo { links: (2..=4).map(link).collect(), ..NodeInfo::default() };
        assert!(!raft(&node).contains("disconnected_members"), "only the leader knows it");
        node.status = Status { leader: Some(node.id), ..Status::default() };
        assert!(raft(&node).ends_with("\r\ndisconnected_members:3,4\r\n"));
    }
}
