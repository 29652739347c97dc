//! The server: its time, role and databases. `settings` has CONFIG GET and CONFIG SET.

use quorate_base::time::Span;
use quorate_store::{Database, Databases, Keyspace, ScriptTime, Store, Value};
use quorate_wire::resp::number::parse_i64;

use super::{info, settings};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::context::{Call, ListenerRole, Member};
use crate::error::{CommandError, quote};
use crate::help::subcommands::{container, help};
use crate::help::tips;
use crate::keyspace::collections::to_count;
use crate::properties::DatabaseUse;
use crate::spec::{Command, Flags, Keys, Outcome, Run, Special, commands};

pub(crate) const COMMANDS: &[Command] = commands! {
    "config" -2 [CONTAINER] [] Keys::None,
        "server" "2.0.0" "Depends on the subcommand"
        "Container for configuration commands."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "config|get" -3 [ADMIN NOSCRIPT LOADING STALE SHOWS_DATA] [] Keys::None,
        "server" "2.0.0" "O(N) with N patterns"
        "Returns the values of settings."
        syntax "parameter [parameter ...]"
        => Run::Local(settings::get);
    "config|help" 2 [LOADING STALE] [] Keys::None,
        "server" "5.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "config|resetstat" 2 [ADMIN NOSCRIPT LOADING STALE] [] Keys::None,
        "server" "2.0.0" "O(1)"
        "Resets the statistics of INFO."
        => Run::Local(config_resetstat),
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "config|rewrite" 2 [ADMIN NOSCRIPT LOADING STALE AFTER_WRITES] [] Keys::None,
        "server" "2.8.0" "O(1)"
        "Writes settings and users to the configuration file of redis-server."
        => Run::Local(config_rewrite),
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "config|set" -4 [ADMIN NOSCRIPT LOADING STALE SETS_CONFIG HAS_SECRETS FOR_ALL_NODES] [] Keys::None,
        "server" "2.0.0" "O(N) with N settings"
        "Changes settings."
        syntax "parameter value [parameter value ...]"
        => Run::Local(settings::set),
        tips: &[tips::ALL_NODES, tips::ALL_SUCCEEDED];
    "info" -1 [LOADING STALE SHOWS_DATA HAS_SECTIONS] [DANGEROUS] Keys::None,
        "server" "1.0.0" "O(1)"
        "Returns information about the server."
        syntax "[section ...]"
        => Run::Local(info::info),
        tips: &[tips::VARYING_OUTPUT, tips::ALL_SHARDS, tips::SPECIAL_RESPONSE];
    "dbsize" 1 [READONLY FAST SHORT_REPLY] [KEYSPACE] Keys::None,
        "server" "1.0.0" "O(1)"
        "Returns the number of keys in the database."
        => Run::Read(dbsize),
        tips: &[tips::ALL_SHARDS, tips::AGG_SUM];
    "time" 1 [LOADING STALE FAST] [] Keys::None,
        "server" "2.6.0" "O(1)"
        "Returns the time."
        => Run::Local(time),
        in_script: |store, _| time_in_script(store),
        tips: &[tips::VARYING_OUTPUT];
    "lastsave" 1 [LOADING STALE FAST] [ADMIN DANGEROUS] Keys::None,
        "server" "1.0.0" "O(1)"
        "Returns the time of the last snapshot of this node; as redis-server, of the RDB file."
        => Run::Local(last_save),
        tips: &[tips::VARYING_OUTPUT];
    "save" 1 [ADMIN NOSCRIPT NO_MULTI AFTER_WRITES] [] Keys::None,
        "server" "1.0.0" "O(1)"
        "Like BGSAVE. As redis-server, replies when the RDB file is written."
        => Run::Local(|call| take_snapshot(call, "OK"));
    "bgsave" -1 [ADMIN NOSCRIPT AFTER_WRITES] [] Keys::None,
        "server" "1.0.0" "O(1)"
        "Takes a snapshot of this node in the background. As redis-server, also writes the RDB file."
        syntax "[SCHEDULE]"
        => Run::Local(|call| take_snapshot(call, "Background saving started"));
    "bgrewriteaof" 1 [ADMIN NOSCRIPT AFTER_WRITES] [] Keys::None,
        "server" "1.0.0" "O(1)"
        "Takes a snapshot of this node in the background, after which the log becomes shorter."
        => Run::Local(|call| take_snapshot(call, "Background append only file rewriting started"));
    "module" -2 [CONTAINER] [] Keys::None,
        "server" "4.0.0" "Depends on the subcommand"
        "Container for module commands."
        syntax "subcommand [argument ...]"
        => Run::Local(container);
    "module|help" 2 [LOADING STALE] [] Keys::None,
        "server" "5.0.0" "O(1)"
        "Lists the subcommands."
        => Run::Local(|call| help(call, COMMANDS));
    "module|list" 2 [ADMIN NOSCRIPT] [] Keys::None,
        "server" "4.0.0" "O(1)"
        "Returns an empty list: there are no modules."
        => Run::Local(|call| call.reply.array(0)),
        tips: &[tips::VARYING_ORDER];
    "lolwut" -1 [READONLY FAST] [] Keys::None,
        "server" "5.0.0" "O(1)"
        "Returns the versions of Redis and of quorate."
        syntax "[VERSION version]"
        => Run::Local(lolwut);
    "role" 1 [NOSCRIPT LOADING STALE FAST] [ADMIN DANGEROUS] Keys::None,
        "server" "2.8.12" "O(1)"
        "Returns whether this node is the leader or a follower."
        => Run::Local(role);
    "wait" 3 [] [CONNECTION] Keys::None,
        "generic" "3.0.0" "O(1)"
        "Waits until this number of other nodes have the writes of the connection. Returns their number."
        syntax "numreplicas timeout"
        => Run::Special(Special::Wait),
        tips: &[tips::ALL_SHARDS, tips::AGG_MIN];
    "waitaof" 4 [WAITS_FOR_DISKS VERSION_6] [CONNECTION BLOCKING] Keys::None,
        "generic" "7.2.0" "O(1)"
        "Like WAIT, which also counts the nodes with the writes on disk. Returns 1 and their number."
        syntax "numlocal numreplicas timeout"
        => Run::Special(Special::Wait),
        tips: &[tips::ALL_SHARDS, tips::AGG_MIN];
    "_replicas" -1 [READONLY INTERNAL VERSION_4] [] Keys::None,
        "generic" "1.0.0" "O(N) with N nodes"
        "Returns a log index, and how many other nodes have the log up to it."
        => Run::CountReplicas;
    "shutdown" -1 [ADMIN NOSCRIPT LOADING STALE NO_MULTI ALLOW_BUSY] [] Keys::None,
        "server" "1.0.0" "O(1)"
        "Stops this node as SIGTERM does. As redis-server, writes the RDB file, except with NOSAVE."
        syntax "[NOSAVE | SAVE] [NOW] [FORCE]"
        => Run::Special(Special::Shutdown);
    "replconf" -1 [ADMIN NOSCRIPT LOADING STALE ALLOW_BUSY VERSION_6] [] Keys::None,
        "server" "3.0.0" "O(1)"
        "Sets the options of SYNC."
        syntax "[option value ...]"
        => Run::Local(set_sync_options);
    "sync" 1 [ADMIN NOSCRIPT NO_MULTI VERSION_6] [] Keys::None,
        "server" "1.0.0" "O(N) with N keys"
        "Returns all keys and functions as an RDB file, for redis-cli --rdb, and closes the connection."
        => Run::Special(Special::Sync);
    "flushdb" -1 [WRITE DELETES_ALL_KEYS SHORT_REPLY] [KEYSPACE DANGEROUS] Keys::None,
        "server" "1.0.0" "O(N) with N keys in the database"
        "Deletes all keys of the database."
        syntax "[ASYNC | SYNC]"
        => Run::Write(flush_database),
        tips: &[tips::ALL_SHARDS, tips::ALL_SUCCEEDED];
    "flushall" -1 [WRITE DELETES_ALL_KEYS SHORT_REPLY] [KEYSPACE DANGEROUS] Keys::None,
        "server" "1.0.0" "O(N) with N keys in all databases"
        "Deletes all keys of all databases, except those of the etcd API."
        syntax "[ASYNC | SYNC]"
        => Run::WriteDatabases(flush_all),
        databases: DatabaseUse::All,
        tips: &[tips::ALL_SHARDS, tips::ALL_SUCCEEDED];
    "swapdb" 3 [WRITE FAST VERSION_4 SHORT_REPLY] [KEYSPACE DANGEROUS] Keys::None,
        "server" "4.0.0" "O(1)"
        "Exchanges the keys of two databases."
        syntax "index1 index2"
        => Run::WriteDatabases(swap),
        fits_indexes: crate::keyspace::search::memory::fits_swap,
        shard_refusal: |_| Some("SWAPDB is not allowed in cluster mode"),
        databases: DatabaseUse::Named;
};

fn dbsize(store: &Keyspace, _: &Arguments<'_>) -> Outcome {
    Ok(Value::count(store.len()))
}

/// `FLUSHDB [ASYNC | SYNC]`
fn flush_database(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    check_flush_mode(args)?;
    store.clear();
    Ok(Value::Okay)
}

/// `FLUSHALL [ASYNC | SYNC]`
fn flush_all(databases: &mut Databases, selected: Database, args: &Arguments<'_>) -> Outcome {
    check_flush_mode(args)?;
    databases.flush_all(selected);
    Ok(Value::Okay)
}

/// Checks the option `ASYNC` or `SYNC`, which has no effect.
pub(crate) fn check_flush_mode(args: &Arguments<'_>) -> Result<(), CommandError> {
    match args[..] {
        [] => Ok(()),
        [mode] if matches!(&*to_option(mode), "async" | "sync") => Ok(()),
        _ => Err(CommandError::syntax()),
    }
}

/// `SWAPDB index index`
fn swap(databases: &mut Databases, _: Database, args: &Arguments<'_>) -> Outcome {
    let to_number = |word: &[u8], error: &str| {
        let number = parse_i64(word).and_then(|number| i32::try_from(number).ok());
        number.ok_or_else(|| CommandError::new(error))
    };
    let first = to_number(args[0], "invalid first DB index")?;
    let second = to_number(args[1], "invalid second DB index")?;
    let selected = Database::new(first).zip(Database::new(second));
    let (one, other) = selected.ok_or_else(|| CommandError::new("DB index is out of range"))?;
    if [one, other].iter().any(|database| databases.is_extended(*database)) {
        return Err(CommandError::new("the database of the etcd API cannot be swapped"));
    }
    databases.swap(one, other);
    Ok(Value::Okay)
}

/// `TIME`: the Unix time in seconds, and the microseconds of the present second
fn time(call: &mut Call<'_, '_>) {
    let microseconds = call.node.clock.microseconds;
    call.reply.array(2);
    call.reply.bulk((microseconds / 1_000_000).to_string().as_bytes());
    call.reply.bulk((microseconds % 1_000_000).to_string().as_bytes());
}

fn last_save(call: &mut Call<'_, '_>) {
    let time = call.node.modes.stand_in.get().map_or(call.node.persistence.last_save, |it| it.saved_at.get());
    call.reply.integer(i64::try_from(time.0 / 1_000).unwrap_or(i64::MAX));
}

fn lolwut(call: &mut Call<'_, '_>) {
    let version = call.client.role.redis_version(call.node);
    let text = format!("quorate {}\nRedis ver. {version}\n", env!("CARGO_PKG_VERSION"));
    call.reply.verbatim(*b"txt", text.as_bytes());
}

/// `SAVE`, `BGSAVE [SCHEDULE]` and `BGREWRITEAOF`
fn take_snapshot(call: &mut Call<'_, '_>, reply: &str) {
    if call.words.len() > 2 || call.words.len() == 2 && !call.is_option(1, "schedule") {
        return call.reply.error("ERR syntax error");
    }
    call.node.modes.wants_snapshot.set(true);
    if let Some(stand_in) = call.node.modes.stand_in.get().filter(|_| call.is_option(0, "bgsave")) {
        stand_in.request_save();
    }
    call.reply.simple(reply);
}

/// The arguments of WAIT or WAITAOF.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wait {
    /// How many other nodes must have the writes.
    pub replicas: i64,
    /// The maximum time to wait; `None` without a limit.
    pub timeout: Option<Span>,
    /// Whether the command is WAITAOF.
    pub is_for_disks: bool,
}

impl Wait {
    /// Parses the arguments of WAIT or WAITAOF.
    ///
    /// # Errors
    ///
    /// If they are not valid.
    pub fn parse(command: &Command, arguments: &[&[u8]]) -> Result<Wait, CommandError> {
        let is_for_disks = command.flags.has(Flags::WAITS_FOR_DISKS);
        if is_for_disks && !(0..=1).contains(&to_integer(arguments[0])?) {
            return Err(CommandError::new("value is out of range, value must between 0 and 1"));
        }
        if is_for_disks {
            to_count(arguments[1])?;
        }
        let (replicas, timeout) = parse_wait(&arguments[usize::from(is_for_disks)..])?;
        Ok(Wait { replicas, timeout, is_for_disks })
    }

    /// The reply if this many other nodes have the writes. `is_confirmed`: whether the writes are confirmed,
    /// which WAITAOF reports as its local write.
    pub fn reply(&self, is_confirmed: bool, replicas: i64) -> Value {
        let replicas = Value::Integer(replicas);
        if self.is_for_disks { Value::Array(vec![Value::flag(is_confirmed), replicas]) } else { replicas }
    }
}

/// Parses the arguments of WAIT: the number of nodes, and the maximum time to wait. A timeout of 0 means no
/// limit, and is returned as `None`.
///
/// # Errors
///
/// If they are not valid.
pub fn parse_wait(arguments: &[&[u8]]) -> Result<(i64, Option<Span>), CommandError> {
    let wanted = to_integer(arguments[0])?;
    let timeout = parse_i64(arguments[1]);
    let timeout = timeout.ok_or_else(|| CommandError::new("timeout is not an integer or out of range"))?;
    let timeout = u64::try_from(timeout).map_err(|_| CommandError::new("timeout is negative"))?;
    Ok((wanted, Some(Span::milliseconds(1).times(timeout)).filter(|timeout| *timeout > Span(0))))
}

/// `REPLCONF [option value ...]`
fn set_sync_options(call: &mut Call<'_, '_>) {
    let (pairs, []) = call.words[1..].as_chunks() else { return call.reply.error("ERR syntax error") };
    let options = &mut call.client.sync_options;
    for [option, value] in pairs {
        match (&*to_option(option), &*to_option(value)) {
            ("capa", capability) => options.accepts_end_mark |= capability == "eof",
            ("rdb-only", flag @ ("0" | "1")) => options.is_file_only = flag == "1",
            ("rdb-filter-only", "functions") => options.omits_keys = true,
            _ => return call.reply.error(&format!("ERR Unrecognized REPLCONF option: {}", quote(option))),
        }
    }
    call.reply.ok();
}

/// `ROLE`: in the terms of Redis, the leader is a master and all other nodes are replicas. A single server
/// is a master without replicas. The replication offset is a log index.
fn role(call: &mut Call<'_, '_>) {
    let (node, reply) = (call.node, &mut *call.reply);
    let offset = i64::try_from(node.status.commit.0).unwrap_or(i64::MAX);
    let role = call.client.role.on(node);
    if role == ListenerRole::Sentinel {
        reply.array(2);
        reply.bulk(b"sentinel");
        reply.array(1);
        return reply.bulk(node.cluster.as_bytes());
    }
    if node.is_leader() || role == ListenerRole::Single {
        reply.array(3);
        reply.bulk(b"master");
        reply.integer(offset);
        let followers = || node.links.iter().filter(|link| link.is_connected && role != ListenerRole::Single);
        reply.array(followers().count());
        for link in followers() {
            let member = node.members.iter().find(|member| member.id == link.to);
            let (host, port) = member.map(Member::host_and_port).unwrap_or_default();
            reply.array(3);
            let matched = link.matched.unwrap_or_default().0;
            [host, port.to_string(), matched.to_string()].iter().for_each(|text| reply.bulk(text.as_bytes()));
        }
        return;
    }
    let (host, port) = node.leader().map_or((String::new(), 0), Member::host_and_port);
    reply.array(5);
    reply.bulk(b"slave");
    reply.bulk(host.as_bytes());
    reply.integer(i64::from(port));
    reply.bulk(if node.leader().is_some() { b"connected" } else { b"connect" });
    reply.integer(offset);
}

fn config_resetstat(call: &mut Call<'_, '_>) {
    call.node.statistics.borrow_mut().reset(call.node.keyspace.key_counts);
    call.reply.ok();
}

fn config_rewrite(call: &mut Call<'_, '_>) {
    settings::save(
        call,
        crate::context::SavedFile::Configuration,
        "ERR CONFIG REWRITE is not supported: cluster-wide settings are permanent, others last until restart",
    );
}

/// The reply to TIME: cluster time, converted to Unix time. In a log entry it is the entry's timestamp,
/// equal on all nodes; in a read it is the present time. All databases have the same clock.
fn time_in_script(store: &Store) -> Value {
    let parts = ScriptTime::wall_clock(store);
    Value::Array(parts.iter().map(|part| Value::bytes(part.to_string().as_bytes())).collect())
}
