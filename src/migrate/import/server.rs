//! Copies a running server with ordinary commands, which every version of Redis and Valkey has.
//!
//! Keys are copied in groups: one pipeline reads their types and times to live, another one their values, and
//! a third one writes them. Collections are written to temporary keys, and renamed when they are complete.
//!
//! With `--keep-existing`, keys that the cluster has are not even read from a server. If a client creates one
//! of the other keys meanwhile, SET NX and RENAMENX keep the client's value. The key is still counted as
//! copied.
//!
//! Known limitation: SCAN can return a key more than once. Such a key is counted each time.

use std::collections::BTreeMap;
use std::thread;

use quorate_client::{Access, AccessOptions, Reply, parse_database};
use quorate_commands::Refusal;
use quorate_console::{Failure, show_progress};
use quorate_net::Address;
use quorate_rdb::read_payload;
use quorate_runtime::Clock;
use quorate_wire::resp::errors::ErrorKind;

use super::connection::Server;
use super::loader::{KeySink, Loader};
use super::redis_cluster::{RESHARDING, Topology};
use super::report::{Imported, Report};
use super::requests::{
    ATTEMPTS_MAX, ELEMENTS_PER_COMMAND_MAX, NO_SUCH_KEY, RETRY_INTERVAL, STATISTICS, Words, extended,
    is_temporary, scan_page, temporary_key, words, write_failure,
};
use super::router::{ONLY_DATABASE_0, Router};
use super::syntax::field;
use super::target::Target;

/// Number of keys that are copied together.
const GROUP_LENGTH: usize = 100;

/// Maximum size of the elements in one command, in bytes.
const ELEMENT_BYTES_PER_COMMAND_MAX: usize = 1 << 20;

/// The time to live of the key that shows the time of the cluster, in milliseconds.
const CLOCK_TTL: u64 = 60_000;

/// How the keys of one type are copied.
struct Type {
    /// The reply of TYPE.
    name: &'static str,
    /// The command that returns the whole value. The key is inserted after the first word.
    read: &'static [&'static str],
    /// The command that adds elements.
    write: &'static str,
    /// The number of words that belong to one element.
    element_words: usize,
}

/// The types that can be copied. Strings are written with their time to live in one command.
const TYPES: [Type; 5] = [
    Type { name: "string", read: &["GET"], write: "SET", element_words: 1 },
    Type { name: "hash", read: &["HGETALL"], write: "HSET", element_words: 2 },
    Type { name: "list", read: &["LRANGE", "0", "-1"], write: "RPUSH", element_words: 1 },
    Type { name: "set", read: &["SMEMBERS"], write: "SADD", element_words: 1 },
    Type { name: "zset", read: &["ZRANGE", "0", "-1", "WITHSCORES"], write: "ZADD", element_words: 2 },
];

/// The types that are copied with DUMP, which has all of a stream.
const DUMPED_TYPES: [&str; 2] = ["stream", "ReJSON-RL"];

/// The clock of the cluster. Some seconds can pass until the time to live that was read for a key is written.
/// So it is converted to a time of this clock.
#[derive(Clone, Copy)]
struct ClusterClock {
    local: Clock,
    /// The time of the cluster when `local` was started: Unix time in milliseconds.
    start: u64,
}

impl ClusterClock {
    /// Reads the clock by which the cluster expires keys: sets a temporary key with a known time to live, and
    /// subtracts that from its expiry time.
    fn start(target: &mut Server) -> Result<ClusterClock, Failure> {
        let (key, ttl) = (temporary_key(b""), CLOCK_TTL.to_string());
        let set = words(&[b"SET", &key, b"", b"PX", ttl.as_bytes()]);
        let replies = target.run_with_retries(&[set, words(&[b"PEXPIRETIME", &key]), words(&[b"DEL", &key])]);
        let start = match replies.as_deref() {
            Ok([_, Reply::Integer(expires_at), _]) => to_milliseconds(*expires_at).saturating_sub(CLOCK_TTL),
            // Perhaps the user has no permission for temporary keys, which only collections need. The clocks
            // of the nodes differ little.
            _ => target.time()?,
        };
        Ok(ClusterClock { local: Clock::start(), start })
    }

    fn now(&self) -> u64 {
        self.start + self.local.now().0 / 1_000
    }
}

/// Converts a time that a server has sent. It is only negative if something has expired.
fn to_milliseconds(time: i64) -> u64 {
    u64::try_from(time).unwrap_or(0)
}

/// Copies a running server with ordinary commands.
pub(super) fn import_server(
    from: Address,
    from_access: &AccessOptions,
    to: &Address,
    to_access: &Access,
    keeps_existing: bool,
) -> Result<Imported, Failure> {
    let access = from_access.read_for_source(&from);
    let source = access.and_then(|access| Ok((Server::connect(from, &access)?, access)));
    let (source, from_access) = source.map_err(|failure| {
        extended(failure, ". The options for this server begin with --from-, as in --from-tls-ca")
    })?;
    let mut target = Server::connect(to.clone(), to_access)?;
    target.is_source = false;
    target.check_is_quorate(to_access)?;
    target.keeps_existing = keeps_existing;
    let clock = ClusterClock::start(&mut target)?;
    let mut report = Report::default();
    let statistics = target.request_on_each(STATISTICS)?;
    let copied = copy_masters((source, &from_access), (&mut target, to_access), clock, &mut report);
    let later = copied.and_then(|()| target.request_on_each(STATISTICS));
    let result = later.map(|later| report.add_evictions(&statistics, &later));
    Ok((report, result))
}

/// Copies a server, or all masters of its Redis Cluster.
fn copy_masters(
    (mut source, from_access): (Server, &Access),
    (target, to_access): (&mut Server, &Access),
    clock: ClusterClock,
    report: &mut Report,
) -> Result<(), Failure> {
    let read_info = |source: &mut Server| {
        let info = source.request(&[b"INFO"])?;
        info.text().filter(|_| !info.is_error()).ok_or_else(|| source.unexpected(&info))
    };
    let info = read_info(&mut source)?;
    let topology = Topology::of(&mut source, &info).unwrap_or_else(|Failure { message, .. }| {
        report.omit(&format!("the keys of other masters: {message}"));
        Topology::single(source.address.clone())
    });
    if !topology.is_sharded() {
        return copy_all((&mut source, &info), target, to_access, clock, report);
    }
    let (mut masters, mut infos) = (Vec::new(), Vec::new());
    for master in &topology.masters {
        match Server::connect(master.address.clone(), from_access) {
            Ok(master) => masters.push(master),
            Err(Failure { message, .. }) => report.omit(&format!("the keys of a master: {message}")),
        }
    }
    // Behind NAT, only the address in --from can be reached.
    if masters.is_empty() {
        return copy_all((&mut source, &info), target, to_access, clock, report);
    }
    masters.iter_mut().try_for_each(|master| read_info(master).map(|info| infos.push(info)))?;
    let was_settled = topology.is_settled(&mut masters)?;
    for (master, info) in masters.iter_mut().zip(&infos) {
        copy_all((master, info), target, to_access, clock, report)?;
    }
    if !was_settled || !topology.is_settled(&mut masters)? {
        report.omit(&format!("possibly some keys, because {RESHARDING}. Repeat the import afterwards"));
    }
    Ok(())
}

/// Copies all databases of a server. Skips a database if the cluster does not have one with the same number.
/// `info` is the reply of the server to INFO.
fn copy_all(
    (source, info): (&mut Server, &str),
    target: &mut Server,
    access: &Access,
    clock: ClusterClock,
    report: &mut Report,
) -> Result<(), Failure> {
    report_broken_link(info, report);
    let fields = info.lines().filter_map(|line| line.split_once(':'));
    let databases: Vec<_> = fields.filter_map(|(name, text)| parse_database(name, text)).collect();
    report.total = databases.iter().fold(report.total, |total, (_, keys)| total.saturating_add(*keys));
    for (database, keys) in databases {
        let select = [b"SELECT", database.as_bytes()];
        let number = database.parse().map_err(|_| source.unexpected(&Reply::Nil))?;
        let selected = match target.router {
            Some(_) if number > 0 => Reply::Error(ONLY_DATABASE_0.into()),
            _ => target.request(&select)?,
        };
        if let Reply::Error(error) = selected {
            let reason = format!("database {database}: {}", String::from_utf8_lossy(&error));
            report.skip(&reason, keys, None);
            report.visited += keys;
            continue;
        }
        let selected = source.request(&select)?;
        if selected.is_error() {
            return Err(source.unexpected(&selected));
        }
        let dumped_keys = copy_database(source, target, clock, report)?;
        if !dumped_keys.is_empty() {
            let nodes = Target::new(vec![target.address.clone()], access.clone());
            let nodes = nodes.with_router(target.router.as_ref().map(Router::another));
            copy_dumped(source, Loader::start(nodes, target.keeps_existing)?, (number, dumped_keys), report)?;
        }
    }
    copy_functions(source, target, report)?;
    let info = source.request(&[b"INFO"])?.text().unwrap_or_default();
    report_broken_link(&info, report);
    source.report_search_indexes(report)
}

/// A replica without a link to its primary has old data, or none. `info` is the reply of the source to INFO.
fn report_broken_link(info: &str, report: &mut Report) {
    if field(info, "master_link_status") == Some("down") {
        report.omit(
            "what only the primary has: the source is a replica whose link is down. Import from the primary, \
             or wait for master_link_status:up",
        );
    }
}

/// Copies the libraries of functions.
fn copy_functions(source: &mut Server, target: &mut Server, report: &mut Report) -> Result<(), Failure> {
    for code in source.libraries(report)? {
        let option: &[&[u8]] = if target.keeps_existing { &[] } else { &[b"REPLACE"] };
        let load = [&[b"FUNCTION", &b"LOAD"[..]], option, &[&code]].concat();
        for reply in target.request_on_each(&load)? {
            report.add_function(&reply, target.keeps_existing);
        }
    }
    Ok(())
}

/// The name of a stream or a document, and when it expires.
type DumpedKey = (Vec<u8>, Option<u64>);

/// Copies streams and documents of the selected database like the values in a file.
fn copy_dumped(
    source: &mut Server,
    mut loader: Loader,
    (database, dumped_keys): (u64, Vec<DumpedKey>),
    report: &mut Report,
) -> Result<(), Failure> {
    let copied = dumped_keys.into_iter().try_for_each(|(key, expires_at)| {
        let dumped = source.request(&[b"DUMP", &key])?;
        loader.begin_key(database, key, expires_at);
        let skipped = match dumped {
            Reply::Bulk(payload) => read_payload(&payload, &mut |part| loader.add(part)).err(),
            // The key has expired or was deleted since its type was read.
            Reply::Nil => None,
            Reply::Error(error) => {
                Some(format!("streams and documents need DUMP: {}", String::from_utf8_lossy(&error)))
            }
            other => return Err(source.unexpected(&other)),
        };
        loader.end_key(skipped)
    });
    let (written, finished) = loader.finish();
    report.merge(written);
    finished.and(copied)
}

/// Copies the database that is selected on both servers. Returns the keys that need DUMP.
fn copy_database(
    source: &mut Server,
    target: &mut Server,
    clock: ClusterClock,
    report: &mut Report,
) -> Result<Vec<DumpedKey>, Failure> {
    let (mut cursor, mut dumped_keys) = (b"0".to_vec(), Vec::new());
    loop {
        let count = GROUP_LENGTH.to_string();
        let scanned = source.request(&[b"SCAN", &cursor, b"COUNT", count.as_bytes()])?;
        let (next_cursor, mut keys) = scan_page(scanned).map_err(|reply| source.unexpected(&reply))?;
        if target.keeps_existing {
            let kept = target.remove_existing(&mut keys)?;
            report.kept += kept;
            report.visited += kept;
        }
        // A reply can have more keys than requested.
        for group in keys.chunks(GROUP_LENGTH) {
            copy_group(source, target, clock, group, &mut dumped_keys, report)?;
            report.visited += group.len() as u64;
            show_progress(&report.progress(clock.local.now()));
        }
        let Some(next_cursor) = next_cursor else { return Ok(dumped_keys) };
        cursor = next_cursor;
    }
}

/// Copies keys in three steps: reads their types and times to live, then their values, and writes them.
/// Streams and documents are only added to `dumped_keys`.
fn copy_group(
    source: &mut Server,
    target: &mut Server,
    clock: ClusterClock,
    keys: &[Vec<u8>],
    dumped_keys: &mut Vec<DumpedKey>,
    report: &mut Report,
) -> Result<(), Failure> {
    // The times to live count from here, so that no copy expires later than the original.
    let read_at = clock.now();
    let type_and_ttl = |key: &Vec<u8>| [words(&[b"TYPE", key]), words(&[b"PTTL", key])];
    let replies = source.run(&keys.iter().flat_map(type_and_ttl).collect::<Vec<_>>())?;
    let (mut found, mut reads) = (Vec::new(), Vec::new());
    for (key, replies) in keys.iter().zip(replies.chunks(2)) {
        let (Some(name), Reply::Integer(ttl)) = (replies[0].text(), &replies[1]) else {
            return Err(source.unexpected(if replies[0].is_error() { &replies[0] } else { &replies[1] }));
        };
        // The key has expired or was deleted since SCAN.
        if name == "none" || *ttl == -2 || *ttl == 0 {
            continue;
        }
        // -1: the key never expires.
        let expires_at = u64::try_from(*ttl).ok().map(|ttl| read_at.saturating_add(ttl));
        match TYPES.iter().find(|kind| kind.name == name) {
            Some(kind) => {
                let (command, options) = kind.read.split_first().expect("a command has a name");
                let options = options.iter().map(|word| word.as_bytes());
                reads.push(words(&[command.as_bytes(), key].into_iter().chain(options).collect::<Vec<_>>()));
                found.push((key, kind, expires_at));
            }
            None if DUMPED_TYPES.contains(&&*name) => dumped_keys.push((key.clone(), expires_at)),
            None => {
                let reason = format!("keys of type {name} are not supported");
                report.print_if_full(&reason, key);
                report.skip(&reason, 1, Some(key));
            }
        }
    }
    let (mut writes, values) = (Vec::new(), source.run(&reads)?);
    let hashes = found.iter().zip(&values).filter(|((_, kind, _), _)| kind.name == "hash");
    let hashes = hashes.map(|((key, ..), value)| (key.as_slice(), value));
    let mut expiries = field_expiries(source, clock, hashes)?;
    for ((key, kind, expires_at), value) in found.into_iter().zip(values) {
        let field_expiries = expiries.remove(key.as_slice()).unwrap_or_else(|| Ok(Vec::new()));
        match (value, field_expiries) {
            // The key has expired or was deleted since its type was read.
            (Reply::Nil, _) => {}
            (Reply::Array(elements), _) if elements.is_empty() => {}
            (Reply::Error(error), _) | (_, Err(error)) => {
                report.skip(&String::from_utf8_lossy(&error), 1, Some(key));
            }
            (value, Ok(field_expiries)) => {
                let fields = if let Reply::Array(elements) = &value { elements.len() / 2 } else { 0 };
                let mut write = KeyWrite::new(key, kind, value, expires_at, target.keeps_existing);
                // If all fields expire, the whole key expires with the last one.
                if field_expiries.len() == fields {
                    let last_expiry = field_expiries.iter().map(|(time, _)| *time).max();
                    write.expires_at = write.expires_at.into_iter().chain(last_expiry).min();
                }
                write.commands.extend(field_expiries.into_iter().map(|(_, command)| command));
                writes.push(write);
            }
        }
    }
    write(target, clock, writes, report)
}

/// The expiry time of a hash field, and the command that sets it.
type FieldExpiry = (u64, Words);

/// The fields of a hash that expire, or the error reply of the source.
type FieldExpiries = Result<Vec<FieldExpiry>, Vec<u8>>;

/// The fields that expire, for each hash that has such fields. Servers that do not support them do not know
/// HPTTL.
fn field_expiries<'a, 'b>(
    source: &mut Server,
    clock: ClusterClock,
    hashes: impl Iterator<Item = (&'a [u8], &'b Reply)>,
) -> Result<BTreeMap<&'a [u8], FieldExpiries>, Failure> {
    // Each request has a limited number of fields. `requested` contains the key and the fields of each.
    let (mut requested, mut requests) = (Vec::new(), Vec::new());
    for (key, value) in hashes {
        let Reply::Array(elements) = value else { continue };
        let bytes = |field: &Reply| if let Reply::Bulk(field) = field { Some(field.clone()) } else { None };
        let fields: Words = elements.iter().step_by(2).filter_map(bytes).collect();
        for fields in fields.chunks(ELEMENTS_PER_COMMAND_MAX) {
            let count = fields.len().to_string();
            requests.push([&words(&[b"HPTTL", key, b"FIELDS", count.as_bytes()]), fields].concat());
            requested.push((key, fields.to_vec()));
        }
    }
    let mut expiries: BTreeMap<&[u8], FieldExpiries> = BTreeMap::new();
    let mut requested = requested.into_iter();
    // The times to live count from the request. So do not send all requests for large hashes at once.
    for requests in requests.chunks(GROUP_LENGTH) {
        let read_at = clock.now();
        for (reply, (key, fields)) in source.run(requests)?.into_iter().zip(&mut requested) {
            match reply {
                Reply::Error(error) if ErrorKind::UnknownCommand.matches(&error) => {}
                Reply::Error(error) if ErrorKind::NoPermission.matches(&error) => {
                    return Err(source.unexpected(&Reply::Error(error)));
                }
                Reply::Error(error) => drop(expiries.insert(key, Err(error))),
                Reply::Array(ttls) => {
                    let Ok(expiries) = expiries.entry(key).or_insert_with(|| Ok(Vec::new())) else {
                        continue;
                    };
                    expiries.extend(fields.iter().zip(ttls).filter_map(|(field, ttl)| {
                        // -1: the field never expires; -2: it has expired in the meantime.
                        let Reply::Integer(ttl) = ttl else { return None };
                        let time = read_at.saturating_add(to_milliseconds(ttl));
                        (ttl != -1).then(|| (time, expire_field(key, field, time)))
                    }));
                }
                other => return Err(source.unexpected(&other)),
            }
        }
    }
    Ok(expiries)
}

/// The command that sets the expiry time of a field. It applies to the temporary key, because the hash is
/// renamed to `key` only afterwards.
fn expire_field(key: &[u8], field: &[u8], time: u64) -> Words {
    words(&[b"HPEXPIREAT", &temporary_key(key), time.to_string().as_bytes(), b"FIELDS", b"1", field])
}

impl Type {
    /// The commands that create a key with this value.
    fn writes(&self, key: &[u8], value: Reply, expires_at: Option<u64>) -> Vec<Words> {
        let expires_at = expires_at.map(|time| time.to_string());
        let mut elements: Words = match value {
            Reply::Bulk(value) => {
                let mut set = words(&[self.write.as_bytes(), key, &value]);
                set.extend(expires_at.into_iter().flat_map(|time| words(&[b"PXAT", time.as_bytes()])));
                return vec![set];
            }
            Reply::Array(elements) => {
                let bytes = |element| if let Reply::Bulk(bytes) = element { Some(bytes) } else { None };
                elements.into_iter().filter_map(bytes).collect()
            }
            _ => Vec::new(),
        };
        if self.name == "zset" {
            // ZADD has the score before the member.
            elements.as_chunks_mut::<2>().0.iter_mut().for_each(|pair| pair.swap(0, 1));
        }
        let mut commands = vec![words(&[b"DEL", key])];
        let (mut count, mut bytes) = (0, 0);
        for element in elements.chunks(self.element_words) {
            // Start a new command if there is only DEL so far, or if the last command is long enough.
            if commands.len() == 1
                || count >= ELEMENTS_PER_COMMAND_MAX
                || bytes >= ELEMENT_BYTES_PER_COMMAND_MAX
            {
                commands.push(words(&[self.write.as_bytes(), key]));
                (count, bytes) = (0, 0);
            }
            (count, bytes) = (count + 1, bytes + element.iter().map(Vec::len).sum::<usize>());
            commands.last_mut().expect("it was just added").extend_from_slice(element);
        }
        commands.extend(expires_at.map(|time| words(&[b"PEXPIREAT", key, time.as_bytes()])));
        commands
    }
}

/// The commands that write one key.
struct KeyWrite<'a> {
    key: &'a [u8],
    /// These commands write a string to the key itself, and a collection to the temporary key.
    commands: Vec<Words>,
    temporary_key: Option<Vec<u8>>,
    /// When the key expires: a time of the [`ClusterClock`].
    expires_at: Option<u64>,
    /// Whether the key is only written if it does not exist.
    keeps_existing: bool,
}

impl<'a> KeyWrite<'a> {
    fn new(
        key: &'a [u8],
        kind: &Type,
        value: Reply,
        expires_at: Option<u64>,
        keeps_existing: bool,
    ) -> KeyWrite<'a> {
        let is_string = matches!(value, Reply::Bulk(_));
        let temporary_key = (!is_string).then(|| temporary_key(key));
        let mut commands = kind.writes(temporary_key.as_deref().unwrap_or(key), value, expires_at);
        if is_string && keeps_existing {
            commands[0].push(b"NX".to_vec());
        }
        KeyWrite { key, commands, temporary_key, expires_at, keeps_existing }
    }

    /// The commands that follow `commands`, depending on whether all of those were successful. RENAME can
    /// fail, so DEL always follows.
    fn last_commands(&self, is_written: bool) -> Vec<Words> {
        let Some(temporary_key) = &self.temporary_key else { return Vec::new() };
        let name: &[u8] = if self.keeps_existing { b"RENAMENX" } else { b"RENAME" };
        let rename = is_written.then(|| words(&[name, temporary_key, self.key]));
        rename.into_iter().chain([words(&[b"DEL", temporary_key])]).collect()
    }
}

/// Writes the keys. After a temporary error, all commands for the key are repeated.
fn write(
    target: &mut Server,
    clock: ClusterClock,
    mut keys: Vec<KeyWrite<'_>>,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut last_error = Vec::new();
    let mut attempts = 0..ATTEMPTS_MAX;
    while attempts.next().is_some() {
        let mut deletions = Vec::new();
        let written = target.run_for_keys(keys.iter().map(|key| key.commands.clone()).collect())?;
        let last_commands = keys.iter().zip(&written).map(|(key, result)| key.last_commands(result.is_ok()));
        let last_results = target.run_for_keys(last_commands.collect())?;
        // If the first and the last commands for a key have failed, the error of the last ones counts: after
        // a temporary failure of DEL, all commands must be repeated.
        let mut results = last_results.into_iter().zip(written).map(|(last, first)| last.and(first));
        keys.retain(|write| {
            match results.next().expect("there is a result for each key") {
                Ok(()) => report.copied += 1,
                // The temporary key is gone because it has expired, so there is nothing to copy. Before that
                // time, the target must have evicted it.
                Err(error)
                    if error == NO_SUCH_KEY && write.expires_at.is_some_and(|time| time <= clock.now()) => {}
                Err(error) if is_temporary(&error) => {
                    last_error = error;
                    return true;
                }
                Err(error) => {
                    let error = String::from_utf8_lossy(&error);
                    report.skip(&error, 1, Some(write.key));

                    // The target has also refused the writes behind this one, such as the last DEL.
                    if Refusal::of(&error).is_some_and(Refusal::is_at_own_limit) {
                        deletions.extend(write.last_commands(false));
                        attempts = 0..ATTEMPTS_MAX;
                    }
                }
            }
            false
        });

        if !deletions.is_empty() {
            target.run_with_retries(&deletions)?;
        }
        if keys.is_empty() {
            return Ok(());
        }
        thread::sleep(RETRY_INTERVAL);
    }
    Err(write_failure(&target.address, &last_error))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::io::{BufReader, Write};
    use std::os::unix::net::UnixListener;

    use quorate_client::read_reply;

    use super::*;

    /// Connects to a target that expects these commands and sends these replies. All of them are about the
    /// key `key` or its temporary key.
    fn with_target<T>(
        name: &str,
        commands: &'static [(&'static str, &'static str)],
        run: impl FnOnce(&mut Server) -> T,
    ) -> T {
        let path = std::env::temp_dir().join(format!("quorate-import-{name}-{}", std::process::id()));
        let listener = UnixListener::bind(&path).expect("a free path");
        let server = thread::spawn(move || {
            let mut stream = BufReader::new(listener.accept().expect("the import connects").0);
            for (name, reply) in commands {
                // A command has the same encoding as a reply that is an array.
                let Ok(Reply::Array(words)) = read_reply(&mut stream) else { panic!("{name} is missing") };
                assert_eq!(words[0].text().as_deref(), Some(*name));
                let key =
                    if matches!(*name, "EXISTS" | "HPTTL") { b"key".to_vec() } else { temporary_key(b"key") };
                assert_eq!(words[1], Reply::Bulk(key));
                write!(stream.get_mut(), "{reply}\r\n").expect("the import reads");
            }
        });
        let address = format!("unix:{}", path.display()).parse().expect("an address");
        let mut target = Server::connect(address, &Access::default()).expect("the target listens");
        let result = run(&mut target);
        server.join().expect("the commands are as expected");
        std::fs::remove_file(path).expect("the socket exists");
        result
    }

    /// Writes a list to a target that expects these commands and sends these replies. The clock of the target
    /// starts with 0. Returns the number of copied keys.
    fn write_list(
        name: &str,
        expires_at: Option<u64>,
        commands: &'static [(&'static str, &'static str)],
    ) -> u64 {
        let list = TYPES.iter().find(|kind| kind.name == "list").expect("a type");
        let value = Reply::Array(vec![Reply::Bulk(b"element".to_vec())]);
        let mut report = Report::default();
        let keys = vec![KeyWrite::new(b"key", list, value, expires_at, false)];
        let clock = ClusterClock { local: Clock::start(), start: 0 };
        let result = with_target(name, commands, |target| write(target, clock, keys, &mut report));
        result.expect("the last attempt succeeds");
        assert_eq!(report.skipped.len(), 0);
        report.copied
    }

    #[test]
    fn the_temporary_key_of_an_existing_key_is_deleted() {
        let commands = &[("EXISTS", "-LOADING"), ("EXISTS", ":1"), ("DEL", "-TRYAGAIN"), ("DEL", ":1")];
        let mut keys = vec![b"key".to_vec()];
        let removed = with_target("existing", commands, |target| target.remove_existing(&mut keys));
        assert_eq!((removed.expect("the last attempts succeed"), keys.len()), (1, 0));
    }

    #[test]
    fn an_error_does_not_mean_that_a_key_is_missing() {
        let commands = &[("EXISTS", "-NOPERM no permission")];
        let mut keys = vec![b"key".to_vec()];
        let removed = with_target("denied", commands, |target| target.remove_existing(&mut keys));
        assert!(removed.expect_err("the target has refused").message.contains("NOPERM no permission"));
    }

    #[test]
    fn after_a_temporary_error_a_collection_is_written_again_from_the_start() {
        let commands = &[
            ("DEL", ":0"),
            ("RPUSH", "-UNCERTAIN"),
            ("DEL", ":1"),
            // The second attempt.
            ("DEL", ":0"),
            ("RPUSH", ":1"),
            ("RENAME", "-UNCERTAIN"),
            ("DEL", ":0"),
            // The third attempt. The target evicts the temporary key.
            ("DEL", ":0"),
            ("RPUSH", ":1"),
            ("RENAME", "-ERR no such key"),
            ("DEL", ":0"),
            // The last attempt.
            ("DEL", ":0"),
            ("RPUSH", ":1"),
            ("RENAME", "+OK"),
            ("DEL", ":0"),
        ];
        assert_eq!(write_list("errors", None, commands), 1);
    }

    #[test]
    fn a_key_with_a_time_to_live_is_only_skipped_when_it_has_expired() {
        let commands = &[
            ("DEL", ":0"),
            ("RPUSH", ":1"),
            ("PEXPIREAT", ":1"),
            ("RENAME", "-ERR no such key"),
            ("DEL", ":0"),
            // The second attempt.
            ("DEL", ":0"),
            ("RPUSH", ":1"),
            ("PEXPIREAT", ":1"),
            ("RENAME", "+OK"),
            ("DEL", ":0"),
        ];
        assert_eq!(write_list("evicted", Some(86_400_000), commands), 1);
        let commands = &[
            ("DEL", ":0"),
            ("RPUSH", ":1"),
            ("PEXPIREAT", ":1"),
            ("RENAME", "-ERR no such key"),
            ("DEL", ":0"),
            // The second attempt. The key has expired.
            ("DEL", ":0"),
            ("RPUSH", ":1"),
            ("PEXPIREAT", ":1"),
            ("RENAME", "-ERR no such key"),
            ("DEL", ":0"),
        ];
        assert_eq!(write_list("expired", Some(50), commands), 0);
    }

    /// A client can create a key after the import has found that it does not exist.
    #[test]
    fn the_commands_that_write_a_key_can_keep_an_existing_one() {
        let kind = |name: &str| TYPES.iter().find(|kind| kind.name == name).expect("a type");
        let string = KeyWrite::new(b"key", kind("string"), Reply::Bulk(b"1".to_vec()), Some(5), true);
        assert_eq!(string.commands, [words(&[b"SET", b"key", b"1", b"PXAT", b"5", b"NX"])]);
        let elements = Reply::Array(vec![Reply::Bulk(b"1".to_vec())]);
        let list = KeyWrite::new(b"key", kind("list"), elements, None, true);
        assert_eq!(list.last_commands(true)[0], words(&[b"RENAMENX", &temporary_key(b"key"), b"key"]));
    }

    #[test]
    fn a_text_can_follow_an_error_that_ends_with_a_period() {
        let error = Reply::Error(b"NOAUTH Authentication required.".to_vec());
        let failure = with_target("period", &[], |source| source.unexpected(&error));
        let message = extended(failure, "; copied before").message;
        assert!(message.ends_with("required. Use --from-password-file; copied before"), "{message}");
        assert_eq!(extended(Failure::io("disabled."), ". The options").message, "disabled. The options");
    }

    /// Another error than that of old servers must not remove the expiry times of fields.
    #[test]
    fn only_an_unknown_command_means_that_no_field_expires() {
        let value = Reply::Array(vec![Reply::Bulk(b"field".to_vec()), Reply::Bulk(b"value".to_vec())]);
        let clock = ClusterClock { local: Clock::start(), start: 0 };
        let expiries = |name, commands| {
            with_target(name, commands, |source| {
                field_expiries(source, clock, [(&b"key"[..], &value)].into_iter())
                    .expect("the replies are valid")
                    .remove(&b"key"[..])
            })
        };
        assert_eq!(expiries("old", &[("HPTTL", "-ERR unknown command 'HPTTL'")]), None);
        assert_eq!(expiries("never", &[("HPTTL", "*1\r\n:-1")]), Some(Ok(vec![])));
        assert_eq!(expiries("busy", &[("HPTTL", "-BUSY a script")]), Some(Err(b"BUSY a script".to_vec())));
        let expiring =
            expiries("expiring", &[("HPTTL", "*1\r\n:90000000")]).expect("a field").expect("no error");
        assert_matches!(&expiring[..], [(90_000_000..100_000_000, _)]);
    }
}
