//! Writes keys from a file into a cluster.
//!
//! Most values are small, and one command writes each: SET or RESTORE. Several connections send these
//! commands in batches, because a reply only comes when a majority of the nodes has stored the command.
//!
//! A large collection is written in parts to a temporary key, which is renamed when it is complete. These
//! commands are repeated with `ONCE` if a connection is lost, so no part is added twice. But the cluster
//! remembers each token. So those that add a single element, and can be repeated, are transactions.

use std::fs::File;
use std::io::{
    BufReader, Seek, Write, {self},
};
use std::ops::Range;
use std::thread::{
    JoinHandle, {self},
};

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_client::{Reply, encode};
use quorate_console::Failure;
use quorate_rdb::{Consumer, Part, Reader, read_command};
use quorate_runtime::arbitrary_seed;
use quorate_wire::resp::errors::ErrorKind;
use quorate_wire::resp::{Protocol, ReplyWriter};

use super::Report;
use super::expiry::Expiries;
use super::parts::{commands, empty_stream, payload};
use super::requests::{
    ATTEMPTS_MAX, ELEMENTS_PER_COMMAND_MAX, NO_SUCH_KEY, RETRY_INTERVAL, Words, may_repeat, temporary_key,
    write_failure,
};
use super::spool::temporary_file;
use super::target::Target;

/// Number of connections that write small values.
const CONNECTIONS: usize = 4;

/// A batch is sent when it has reached this size, in bytes.
const BATCH_BYTES: usize = 64 << 10;

/// A collection with more bytes than this is written in parts.
const PAYLOAD_BYTES_MAX: usize = 256 << 10;

/// A stream that needs more memory than this is written in parts, in bytes.
const STREAM_BYTES_MAX: usize = 16 << 20;

/// The memory for a part of a stream and for each of its fields, in addition to their texts, in bytes. Their
/// payload needs less.
const OVERHEAD_BYTES: usize = 40;

/// Maximum number of commands that are sent together. Their replies are read afterwards.
const COMMANDS_MAX: usize = 1_000;

/// Passes each part of a value to its argument.
pub(super) type ReadParts<'a> = &'a mut dyn FnMut(&mut dyn FnMut(Part<'_>));

/// Receives the keys of a file or of a server.
pub(super) trait KeySink {
    /// A key begins. Its parts follow.
    fn begin_key(&mut self, database: u64, name: Vec<u8>, expires_at: Option<u64>);

    /// Gets the parts of the value from `read`, which it must call once.
    fn add_value(&mut self, read: ReadParts<'_>);

    /// The value is complete, or it was skipped for this reason.
    fn end_key(&mut self, skipped: Option<String>) -> Result<(), Failure>;

    /// The source code of a library of functions.
    fn function(&mut self, code: &[u8]) -> Result<(), Failure>;

    /// Information about the file: a name and a text.
    fn information(&mut self, _: &[u8], _: &[u8]) {}

    /// The report about what was not copied.
    fn report(&mut self) -> &mut Report;
}

/// Commands that write small values, one for each key.
struct Batch {
    database: u8,
    requests: Vec<u8>,
    keys: Vec<KeyRequest>,
}

/// The positions of a command and of the name of its key in a batch.
struct KeyRequest {
    request: Range<usize>,
    name: Range<usize>,
}

impl Batch {
    fn new(database: u8) -> Batch {
        Batch { database, requests: Vec::new(), keys: Vec::new() }
    }

    /// Adds a command whose first argument is a key.
    fn push(&mut self, command: &[u8], key: &[u8], arguments: &[&[u8]]) {
        let start = self.requests.len();
        let mut writer = ReplyWriter::new(&mut self.requests, Protocol::default());
        writer.array(2 + arguments.len());
        writer.bulk(command);
        writer.bulk(key);
        // A line end follows the name.
        let name_end = self.requests.len() - 2;
        let mut writer = ReplyWriter::new(&mut self.requests, Protocol::default());
        arguments.iter().for_each(|argument| writer.bulk(argument));
        let name = name_end - key.len()..name_end;
        self.keys.push(KeyRequest { request: start..self.requests.len(), name });
    }

    /// Writes the keys, and reports the result of each.
    fn write(mut self, target: &mut Target, report: &mut Report) -> Result<(), Failure> {
        let mut last_error = Vec::new();
        for _ in 0..ATTEMPTS_MAX {
            let mut replies =
                target.execute_batch(self.database, &self.requests, self.keys.len())?.into_iter();
            let mut rejected = Batch::new(self.database);
            for key in self.keys {
                match replies.next().expect("there is a reply for each key") {
                    reply if may_repeat(&reply) => {
                        let start = rejected.requests.len();
                        rejected.requests.extend(&self.requests[key.request.clone()]);
                        let name = key.name.start - key.request.start + start;
                        rejected.keys.push(KeyRequest {
                            request: start..rejected.requests.len(),
                            name: name..name + key.name.len(),
                        });
                        if let Reply::Error(error) = reply {
                            last_error = error;
                        }
                    }
                    Reply::Nil => report.kept += 1,
                    Reply::Error(error) if ErrorKind::KeyExists.matches(&error[..]) => report.kept += 1,
                    Reply::Error(error) => {
                        let reason = String::from_utf8_lossy(&error);
                        report.skip(&reason, 1, Some(&self.requests[key.name]));
                    }
                    _ => report.copied += 1,
                }
            }
            if rejected.keys.is_empty() {
                return Ok(());
            }
            self = rejected;
            thread::sleep(RETRY_INTERVAL);
        }
        Err(write_failure(target.address(), &last_error))
    }
}

/// The key that is being written.
#[derive(Default)]
struct PartialKey {
    database: u8,
    name: Vec<u8>,
    expires_at: Option<u64>,
    /// Parts that were not written yet, and their size in bytes.
    parts: Vec<Part<'static>>,
    bytes: usize,
    /// Whether the temporary key has some parts.
    has_temporary_key: bool,
    /// The commands for the entries of a large stream, which are written after its groups.
    entries: Option<File>,
    /// Whether a pending entry of a stream could not be created.
    has_lost_pending: bool,
    /// Whether the cluster had the key already, and it was not replaced.
    is_kept: bool,
    /// Why the key cannot be copied.
    error: Option<String>,
}

/// Writes keys into a cluster.
pub(super) struct Loader {
    /// For large collections.
    target: Target,
    /// For small values.
    batches: Sender<Batch>,
    workers: Vec<JoinHandle<Result<Report, Failure>>>,
    batch: Batch,
    key: PartialKey,
    keeps_existing: bool,
    /// See [`STREAM_BYTES_MAX`]. A payload must not be longer than the longest value of the cluster.
    stream_bytes_max: usize,
    expiries: Expiries,
    /// Distinguishes the tokens of `ONCE` from those of other imports, and the number of the next one.
    run: u64,
    next_token: u64,
    report: Report,
    /// Why a part could not be written.
    failure: Option<Failure>,
}

impl Loader {
    /// Checks that the cluster has the commands that are needed, and starts the threads that write batches.
    /// With `keeps_existing`, keys that the cluster has are not replaced.
    pub(super) fn start(mut target: Target, keeps_existing: bool) -> Result<Loader, Failure> {
        if let Reply::Error(error) = target.run(0, &[b"DUMP", &temporary_key(b"")[..]])? {
            let error = String::from_utf8_lossy(&error);
            let hint = "the import of files needs RESTORE, which a cluster has when all nodes are upgraded";
            return Err(Failure::io(format!("{} has replied: {error}; {hint}", target.address())));
        }
        let setting = target.run(0, &[&b"CONFIG"[..], b"GET", b"proto-max-bulk-len"])?;
        // Without permission for CONFIG, assume a low limit.
        let value_bytes_max = match &setting {
            Reply::Array(words) => words.get(1).and_then(|word| word.text()?.parse().ok()),
            _ => None,
        };
        let stream_bytes_max = value_bytes_max.unwrap_or(1 << 20).min(STREAM_BYTES_MAX);
        let (batches, received) = bounded(CONNECTIONS);
        let start = |_| {
            let (target, received) = (target.another(), received.clone());
            thread::spawn(move || work(target, &received))
        };
        let workers = (0..CONNECTIONS).map(start).collect();
        Ok(Loader {
            target,
            batches,
            workers,
            batch: Batch::new(0),
            key: PartialKey::default(),
            keeps_existing,
            stream_bytes_max,
            expiries: Expiries::Unchanged,
            run: arbitrary_seed(),
            next_token: 0,
            report: Report::default(),
            failure: None,
        })
    }

    /// Delays the expiry times of all keys and fields. With `--follow`, nothing may expire in the cluster
    /// before the source deletes it.
    pub(super) fn with_expiry_delay(self) -> Loader {
        Loader { expiries: Expiries::Delayed, ..self }
    }

    /// Waits until all keys are written. Returns what was copied, also after a failure.
    pub(super) fn finish(mut self) -> (Report, Result<(), Failure>) {
        let mut result = self.send();
        let mut report = self.report;
        drop(self.batches);
        for worker in self.workers {
            match worker.join().expect("a connection does not panic") {
                Ok(written) => report.merge(written),
                Err(failure) => result = Err(failure),
            }
        }
        (report, result)
    }

    /// Passes the batch to a connection.
    fn send(&mut self) -> Result<(), Failure> {
        let batch = std::mem::replace(&mut self.batch, Batch::new(self.key.database));
        // The channel is only closed when all connections have failed; `finish` then returns why.
        let sent = batch.keys.is_empty() || self.batches.send(batch).is_ok();
        if sent { Ok(()) } else { Err(Failure::io("all connections to the cluster have failed")) }
    }

    /// Executes commands for the current key exactly once, and returns the last reply. Stores an error reply
    /// in `key.error`, and a failure of the cluster in `failure`. Does nothing if either is already set.
    fn once(&mut self, commands: &[Vec<&[u8]>]) -> Option<Reply> {
        if self.failure.is_some() || self.key.error.is_some() {
            return None;
        }
        if let Err(failure) = self.target.check_condition() {
            self.failure = Some(failure);
            return None;
        }
        let mut requests = Vec::new();
        for words in commands {
            let token = format!("import:{:016x}:{}", self.run, self.next_token);
            self.next_token += 1;
            requests.extend(encode(&[&[b"ONCE", token.as_bytes()], &words[..]].concat()));
        }
        for _ in 0..ATTEMPTS_MAX {
            match self.target.exchange(self.key.database, &requests, commands.len()) {
                // Commands that were executed return their first replies again.
                Ok(replies) if replies.iter().find(|it| it.is_error()).is_some_and(may_repeat) => {
                    thread::sleep(RETRY_INTERVAL);
                }
                Ok(mut replies) => {
                    let error = replies.iter().find_map(Reply::error);
                    self.key.error = error.map(|error| String::from_utf8_lossy(error).into_owned());
                    self.key.has_lost_pending |= replies.contains(&Reply::Array(Vec::new()));
                    return replies.pop();
                }
                Err(failure) => {
                    self.failure = Some(failure);
                    return None;
                }
            }
        }
        self.failure = Some(write_failure(self.target.address(), b"temporary errors"));
        None
    }

    /// Executes commands for the temporary key. First deletes what an earlier import has left.
    fn write_temporary(&mut self, commands: impl Iterator<Item = Words>) {
        if !std::mem::replace(&mut self.key.has_temporary_key, true) {
            self.once(&[vec![b"DEL", &temporary_key(&self.key.name)]]);
        }
        let mut commands = commands.peekable();
        while commands.peek().is_some() {
            let (mut some, mut bytes) = (Vec::new(), 0);
            while some.len() < COMMANDS_MAX
                && bytes < PAYLOAD_BYTES_MAX
                && let Some(command) = commands.next()
            {
                bytes += command.iter().map(Vec::len).sum::<usize>();
                some.push(command);
            }
            let some: Vec<Vec<&[u8]>> =
                some.iter().map(|words| words.iter().map(Vec::as_slice).collect()).collect();
            for run in some.chunk_by(|one, next| is_repeatable(one) && one[0] == next[0]) {
                if run.len() == 1 {
                    self.once(run);
                } else if self.failure.is_none() && self.key.error.is_none() {
                    self.failure = self.write_together(run).err();
                }
            }
        }
    }

    /// Executes repeatable commands with the same name in a transaction. Stores an error reply in
    /// `key.error`.
    fn write_together(&mut self, commands: &[Vec<&[u8]>]) -> Result<(), Failure> {
        self.target.check_condition()?;
        let commands: Vec<&[&[u8]]> = commands.iter().map(Vec::as_slice).collect();
        let replies = match self.target.transaction_in(self.key.database, &commands)? {
            Reply::Array(replies) => replies,
            error if may_repeat(&error) => {
                return Err(write_failure(self.target.address(), b"temporary errors"));
            }
            error => vec![error],
        };
        // All entries are refused if the transaction was repeated after it had been executed.
        if let Some([b"XADD", key, id, ..]) = commands.last()
            && replies.iter().all(Reply::is_error)
            && let Reply::Array(found) = self.target.run(self.key.database, &[b"XRANGE", *key, id, id])?
            && !found.is_empty()
        {
            return Ok(());
        }
        let error = replies.iter().find_map(Reply::error);
        self.key.error = error.map(|error| String::from_utf8_lossy(error).into_owned());
        self.key.has_lost_pending |= replies.contains(&Reply::Array(Vec::new()));
        Ok(())
    }

    /// Adds the parts to the temporary key.
    fn write_parts(&mut self) {
        let parts = std::mem::take(&mut self.key.parts);
        self.key.bytes = 0;
        self.write_temporary(commands(&parts, &temporary_key(&self.key.name)));
    }

    /// Moves the entries of a stream from memory to a temporary file.
    fn store_entries(&mut self) -> io::Result<()> {
        let parts = std::mem::take(&mut self.key.parts);
        self.key.bytes = 0;
        let file = match &mut self.key.entries {
            Some(file) => file,
            None => self.key.entries.insert(temporary_file()?),
        };
        let temporary = temporary_key(&self.key.name);
        file.write_all(&commands(&parts, &temporary).flat_map(|words| encode(&words)).collect::<Vec<_>>())
    }

    /// Writes a stream that is too large for one payload to the temporary key: its groups, and then its
    /// entries. If the groups are too large, too, commands add them after the entries.
    fn write_stream(&mut self) {
        let Some(end) = self.key.parts.iter().position(|part| matches!(part, Part::Stream(_))) else {
            return;
        };
        let (temporary, groups) = (temporary_key(&self.key.name), self.key.parts.split_off(end + 1));
        let mut create = empty_stream(&temporary, &groups);
        if create.iter().any(|word| word.len() > self.stream_bytes_max) {
            create = empty_stream(&temporary, &[]);
            self.key.parts.extend(groups);
        }
        self.write_temporary([create].into_iter());
        if let Some(mut file) = self.key.entries.take() {
            let mut error = file.rewind().err().map(|error| error.to_string());
            let mut reader = Reader::new(BufReader::new(file));
            let next = || read_command(&mut reader).map_err(|read| error = Some(read.to_string())).ok()?;
            self.write_temporary(std::iter::from_fn(next));
            if let Some(error) = error {
                self.failure = Some(Failure::io(format!("cannot read a temporary file: {error}")));
            }
        }
        self.write_parts();
    }

    /// Gives the temporary key its final name.
    fn rename(&mut self) {
        let (name, temporary) = (self.key.name.clone(), temporary_key(&self.key.name));
        let time = self.key.expires_at.map(|time| time.to_string());
        let expire = time.as_ref().map(|time| vec![&b"PEXPIREAT"[..], &temporary, time.as_bytes()]);
        let rename: &[u8] = if self.keeps_existing { b"RENAMENX" } else { b"RENAME" };
        let commands: Vec<_> = expire.into_iter().chain([vec![rename, &temporary, &name]]).collect();
        self.key.is_kept = self.once(&commands) == Some(Reply::Integer(0));
        if time.is_some() && self.key.error.as_deref().map(str::as_bytes) == Some(NO_SUCH_KEY) {
            // The key has expired already.
            self.key.error = None;
            if !self.keeps_existing {
                self.once(&[vec![b"DEL", &name]]);
            }
        }
    }

    /// Writes a value with one command.
    fn write_whole(&mut self) -> Result<(), Failure> {
        let PartialKey { database, name, expires_at, parts, .. } = std::mem::take(&mut self.key);
        self.key.database = database;
        // 0 would mean that the key does not expire.
        let time = expires_at.map(|time| time.max(1).to_string());
        let time = time.as_deref().map(str::as_bytes);
        if let [Part::String(value)] = &parts[..] {
            let mut arguments = vec![&**value];
            arguments.extend(time.into_iter().flat_map(|time| [b"PXAT", time]));
            arguments.extend(self.keeps_existing.then_some(&b"NX"[..]));
            return self.push(b"SET", &name, &arguments);
        }
        let payload = payload(&parts.iter());
        let mut arguments = vec![time.unwrap_or(b"0"), &payload, b"ABSTTL"];
        arguments.extend((!self.keeps_existing).then_some(&b"REPLACE"[..]));
        self.push(b"RESTORE", &name, &arguments)
    }

    /// Adds a command to the batch. A long one is executed at once, so that only one of them is in memory.
    fn push(&mut self, command: &[u8], key: &[u8], arguments: &[&[u8]]) -> Result<(), Failure> {
        if arguments.iter().any(|argument| argument.len() >= PAYLOAD_BYTES_MAX) {
            let mut batch = Batch::new(self.key.database);
            batch.push(command, key, arguments);
            return batch.write(&mut self.target, &mut self.report);
        }
        if self.batch.database != self.key.database || self.batch.requests.len() >= BATCH_BYTES {
            self.send()?;
        }
        self.batch.push(command, key, arguments);
        Ok(())
    }

    /// Adds a part to the value of the key that has begun.
    pub(super) fn add(&mut self, part: Part<'_>) {
        if self.key.error.is_some() || self.failure.is_some() {
            return;
        }
        self.key.bytes += match &part {
            Part::Element(bytes) | Part::Member(bytes) | Part::ScoredMember(bytes, _) => bytes.len(),
            Part::Field(field, value, _) => field.len() + value.len(),
            Part::Entry(entry) => {
                OVERHEAD_BYTES + entry.fields.iter().map(|field| field.len() + OVERHEAD_BYTES).sum::<usize>()
            }
            Part::Group(group) => {
                let bytes =
                    |consumer: &Consumer| OVERHEAD_BYTES * (1 + consumer.pending.len()) + consumer.name.len();
                OVERHEAD_BYTES + group.name.len() + group.consumers.iter().map(bytes).sum::<usize>()
            }
            Part::Producers(producers) => producers.bytes(),
            Part::String(_) | Part::Document(_) | Part::Stream(_) => 0,
        };
        self.key.parts.push(self.expiries.part(part).into_owned());
        match self.key.parts.last() {
            Some(Part::Entry(_)) if self.key.bytes >= self.stream_bytes_max => {
                if let Err(error) = self.store_entries() {
                    self.key.error = Some(format!("cannot write a temporary file: {error}"));
                }
            }
            Some(
                Part::String(_)
                | Part::Document(_)
                | Part::Entry(_)
                | Part::Stream(_)
                | Part::Group(_)
                | Part::Producers(_),
            ) => {}
            _ if self.key.parts.len() < ELEMENTS_PER_COMMAND_MAX && self.key.bytes < PAYLOAD_BYTES_MAX => {}
            _ => self.write_parts(),
        }
    }
}

/// Whether a command for the temporary key changes nothing when it is executed again.
fn is_repeatable(words: &[&[u8]]) -> bool {
    matches!(words[0], b"XADD" | b"XCLAIM" | b"XIDMPRECORD" | b"HPEXPIREAT")
}

/// Writes batches until there are no more.
fn work(mut target: Target, batches: &Receiver<Batch>) -> Result<Report, Failure> {
    let mut report = Report::default();
    for batch in batches {
        batch.write(&mut target, &mut report)?;
    }
    Ok(report)
}

impl KeySink for Loader {
    fn begin_key(&mut self, database: u64, name: Vec<u8>, expires_at: Option<u64>) {
        let number = self.target.database(database);
        let (error, database) = (number.clone().err(), number.unwrap_or(self.key.database));
        let expires_at = expires_at.map(|time| self.expiries.time(time));
        self.key = PartialKey { database, name, expires_at, error, ..PartialKey::default() };
    }

    fn add_value(&mut self, read: ReadParts<'_>) {
        read(&mut |part| self.add(part));
    }

    fn end_key(&mut self, skipped: Option<String>) -> Result<(), Failure> {
        self.report.visited += 1;
        self.key.error = skipped.or(self.key.error.take());
        let is_large_stream = self.key.entries.is_some() || self.key.bytes >= self.stream_bytes_max;
        if is_large_stream && self.key.error.is_none() {
            self.write_stream();
        }
        if !self.key.has_temporary_key && self.key.error.is_none() {
            // Redis does not load empty collections either.
            return if self.key.parts.is_empty() { Ok(()) } else { self.write_whole() };
        }
        if self.key.error.is_none() {
            if !self.key.parts.is_empty() {
                self.write_parts();
            }
            self.rename();
        }
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        let error = self.key.error.take();
        if self.key.has_temporary_key {
            let temporary = temporary_key(&self.key.name);
            self.once(&[vec![b"DEL", &temporary]]);
        }
        if self.key.has_lost_pending {
            let reason = "the stream lacks the pending entries whose entries were deleted";
            self.report.skip(reason, 1, Some(&self.key.name));
        }
        match error {
            Some(error) => self.report.skip(&error, 1, Some(&self.key.name)),
            None if self.key.is_kept => self.report.kept += 1,
            None => self.report.copied += 1,
        }
        self.failure.take().map_or(Ok(()), Err)
    }

    fn function(&mut self, code: &[u8]) -> Result<(), Failure> {
        let option: &[&[u8]] = if self.keeps_existing { &[] } else { &[b"REPLACE"] };
        let load = [&[b"FUNCTION", &b"LOAD"[..]], option, &[code]].concat();
        self.target.check_condition()?;
        for reply in self.target.run_on_each(&load)? {
            self.report.add_function(&reply, self.keeps_existing);
        }
        Ok(())
    }

    fn report(&mut self) -> &mut Report {
        &mut self.report
    }
}
