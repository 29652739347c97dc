//! MIGRATE: copies keys to another server, and deletes them here.
//!
//! A log entry cannot wait for another server. So the node works in rounds, on behalf of the client: it reads
//! some keys with their revisions, sends RESTORE for them, and then deletes each key that still has that
//! revision. Other clients continue meanwhile. A key that one of them changes remains here, and MIGRATE
//! reports that. So no write is lost, whichever step fails.

use std::collections::{BTreeSet, VecDeque};

use quorate_base::limits::RESP_LINE_BYTES_MAX;
use quorate_base::time::Instant;
use quorate_commands as commands;
use quorate_commands::{Batch, ClientState, CommandError, MigrateRequest, WatchedKey};
use quorate_group::{Buffers, ClientBatch, Outcome};
use quorate_net::{Address, Url};
use quorate_store::{Database, Key, Revision, Value};
use quorate_wire::resp::{Protocol, ReplyView, ReplyWriter};

/// The most keys of a round. The limit for a reply can make it shorter.
const ROUND_KEYS_MAX: usize = 256;

/// The number of commands that read one key.
const READS: usize = 3;

/// The most bytes of a key that an error quotes.
const NAME_BYTES_MAX: usize = 128;

/// The state of a MIGRATE.
#[derive(Debug)]
pub(super) struct Migration {
    request: MigrateRequest,
    /// The other server.
    pub(super) address: Address,
    /// A batch without commands that has the user and the database of the client.
    empty: Batch,
    database: Database,
    /// The keys that were not read yet.
    waiting: VecDeque<Key>,
    step: Step,
    /// The keys of this round that were sent, and have no reply yet.
    sent: VecDeque<WatchedKey>,
    /// The keys of this round that the other server has accepted.
    restored: Vec<WatchedKey>,
    /// The bytes from and for the other server.
    pub(super) buffers: Buffers,
    /// The first keys, until the other server has answered AUTH and SELECT.
    held: Vec<u8>,
    /// When the other server has taken too long.
    pub(super) deadline: Instant,
    has_found_key: bool,
    /// The first error. No round begins after it.
    error: Option<String>,
}

#[derive(Debug)]
enum Step {
    /// The keys are read. These replies have arrived.
    Reading(Vec<Value>),
    /// The other server has to answer this many commands, such as AUTH, before it gets the first key.
    Greeting(usize),
    Sending,
    Deleting,
}

/// What a migration needs next.
#[derive(Debug)]
pub(super) enum Next {
    /// This batch is submitted.
    Submit(ClientBatch),
    /// The same, but its first reply needs a reservation.
    SubmitLarge(ClientBatch),
    /// The output is sent to the other server, until it has replied.
    Exchange,
    /// The client gets this reply.
    Reply(Value),
}

impl Migration {
    /// Parses the `words` of MIGRATE, which copies keys to another server and deletes them here, and creates
    /// its state. The first step is [`Migration::read`].
    ///
    /// # Errors
    ///
    /// The reply to invalid arguments.
    pub(super) fn new(words: &[&[u8]], client: &ClientState) -> Result<Migration, CommandError> {
        let mut request = MigrateRequest::parse(words)?;
        let address = Address::parse_only(&format!("tcp:{}", request.target), Url::Redis);
        let address = address.map_err(|reason| CommandError::new(&format!("invalid target: {reason}")))?;

        // All batches of the migration begin as copies of this one, so they have the client's permissions.
        let mut empty = Batch::default();
        empty.set_user(client.user.as_ref().map(commands::AuthenticatedUser::id));

        // A key that is named twice is moved once.
        let mut keys = std::mem::take(&mut request.keys);
        let mut seen = BTreeSet::new();
        keys.retain(|key| seen.insert(key.clone()));

        Ok(Migration {
            request,
            address,
            empty,
            database: client.database,
            waiting: keys.into(),
            step: Step::Reading(Vec::new()),
            sent: VecDeque::new(),
            restored: Vec::new(),
            buffers: Buffers::default(),
            held: Vec::new(),
            // The timeout starts only when the migration waits for the other server.
            deadline: Instant(u64::MAX),
            has_found_key: false,
            error: None,
        })
    }

    /// Begins a round. The revision is read first, so that it is outdated if the key changes before DUMP.
    pub(super) fn read(&mut self) -> Next {
        if let Some(error) = self.error.take() {
            return Next::Reply(Value::Error(error.into()));
        }
        if self.waiting.is_empty() {
            return Next::Reply(if self.has_found_key { Value::Okay } else { Value::Text("NOKEY".into()) });
        }
        self.step = Step::Reading(Vec::new());
        let mut batch = self.empty.clone();
        batch.select(self.database);
        for key in self.waiting.iter().take(ROUND_KEYS_MAX).map(Key::as_bytes) {
            batch.add(&commands::revision_of(key));
            batch.add(&[b"pttl", key]);
            batch.add(&[b"dump", key]);
        }
        Next::Submit(complete(batch))
    }

    /// The memory that it uses, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.buffers.unsent().len() + self.buffers.input().len() + self.held.len()
    }

    /// Whether it waits for the other server.
    pub(super) fn is_exchanging(&self) -> bool {
        matches!(self.step, Step::Greeting(_) | Step::Sending)
    }

    /// The other server has received or sent something.
    pub(super) fn restart_timeout(&mut self, now: Instant) {
        self.deadline = now + self.request.timeout;
    }

    /// Continues MIGRATE with the outcome of its last batch, and returns the next step. MIGRATE works in
    /// *rounds*: a batch reads some keys, they are sent to the other server, and another batch deletes them.
    /// `rest` has the commands of the batch that were not executed.
    pub(super) fn handle_outcome(&mut self, outcome: Outcome) -> Next {
        let (values, rest) = match outcome {
            Outcome::Done(values) => (values, None),
            Outcome::Partial(values, rest) => (values, Some(*rest)),
            Outcome::Failed(error) => return self.end_early(&error),
            Outcome::Blocked => unreachable!("these commands do not wait"),
        };

        let Step::Reading(read) = &mut self.step else {
            // The batch has deleted keys. When no deletion remains, `read` begins the next round.
            self.check_deletions(&values);
            return rest.map_or_else(|| self.read(), Next::Submit);
        };

        // A key needs `READS` replies. As soon as one key has them all, the round goes on, and unread keys
        // wait for the next round. No reply at all means that the next one needs more memory than the
        // connection has; `SubmitLarge` reserves that.
        let needs_room = values.is_empty();
        read.extend(values);
        match rest.filter(|_| read.len() < READS) {
            Some(rest) if needs_room => Next::SubmitLarge(rest),
            Some(rest) => Next::Submit(rest),
            None => {
                let read = std::mem::take(read);
                self.send(&read)
            }
        }
    }

    /// Ends with an error of this node or its cluster.
    pub(super) fn end_early(&self, error: &str) -> Next {
        let error = if self.has_found_key {
            format!("UNCERTAIN the target may have some keys, and these may remain here: {error}")
        } else {
            error.to_owned()
        };
        Next::Reply(Value::Error(error.into()))
    }

    /// Prepares the RESTORE commands that MIGRATE sends to the other server, for the keys that were read
    /// completely, and returns the next step. `read` has three replies for each of the first keys in
    /// `waiting`: its revision, PTTL and DUMP.
    fn send(&mut self, read: &[Value]) -> Next {
        let (keys, _) = read.as_chunks::<READS>();
        let is_first = !self.has_found_key;
        if keys.is_empty() {
            return self.end_early("ERR the leader has sent an invalid reply");
        }

        let mut restores = Vec::new();
        for (values, key) in keys.iter().zip(self.waiting.drain(..keys.len().min(self.waiting.len()))) {
            match values {
                [Value::Integer(revision), Value::Integer(ttl @ -1..), Value::Bytes(payload)] => {
                    // PTTL returns -1 for a key that does not expire. RESTORE wants 0 for that, so a real 0
                    // becomes 1.
                    let ttl = if *ttl < 0 { 0 } else { (*ttl).max(1) }.to_string();
                    let words = [b"RESTORE", key.as_bytes(), ttl.as_bytes(), payload, b"REPLACE"];
                    let word_count = if self.request.replaces { 5 } else { 4 };
                    write_request(&words[..word_count], &mut restores);

                    // The key is later deleted here only if it still has this revision.
                    let revision = Revision(revision.unsigned_abs());
                    self.sent.push_back(WatchedKey { database: self.database, key, revision });
                }
                _ => {
                    // A key that does not exist is skipped. An error is kept, and ends MIGRATE after this
                    // round.
                    let error = |value: &Value| {
                        if let Value::Error(it) = value { Some(it.to_string()) } else { None }
                    };
                    if self.error.is_none() {
                        self.error = values.iter().find_map(error);
                    }
                }
            }
        }

        // There is nothing to send, so the next round of keys is read, or MIGRATE ends.
        if self.sent.is_empty() {
            return self.read();
        }

        self.has_found_key = true;
        self.step = Step::Sending;
        if is_first {
            // The first keys are `held` until AUTH and SELECT have succeeded, so that none gets into a wrong
            // database.
            self.greet();
            self.held = restores;
        } else {
            self.buffers.output().append(&mut restores);
        }
        Next::Exchange
    }

    /// Writes AUTH and SELECT. The keys wait for their replies, so that none gets into a wrong database.
    fn greet(&mut self) {
        let MigrateRequest { credentials, database, .. } = &self.request;
        let output = self.buffers.output();
        if !credentials.is_empty() {
            let words = std::iter::once(&b"AUTH"[..]).chain(credentials.iter().map(Vec::as_slice));
            write_request(&words.collect::<Vec<_>>(), output);
        }
        write_request(&[b"SELECT", database.to_string().as_bytes()], output);
        self.step = Step::Greeting(1 + usize::from(!credentials.is_empty()));
    }

    /// Handles the bytes that the target server of MIGRATE has sent: first the replies to AUTH and SELECT
    /// (`Step::Greeting`, which counts the missing ones), then one reply for each RESTORE. `sent` has the
    /// keys without a reply, and `restored` the accepted ones.
    ///
    /// Returns `Next::Exchange` while replies are missing. After that, the accepted keys are deleted here.
    pub(super) fn receive(&mut self, bytes: &[u8]) -> Next {
        self.buffers.receive(bytes);

        while !self.sent.is_empty() {
            let (error, length) = match ReplyView::parse(self.buffers.input()) {
                // The reply is incomplete. A valid one is a single line, so its length is limited.
                Ok(None) if self.buffers.input().len() <= RESP_LINE_BYTES_MAX => return Next::Exchange,
                Ok(Some((ReplyView::Simple(b"OK"), length))) => (None, length),
                Ok(Some((ReplyView::Error(error), length))) => {
                    let error = String::from_utf8_lossy(error);
                    (Some(format!("ERR Target instance replied with error: {error}")), length)
                }
                _ => return self.abort("the target has sent an invalid reply"),
            };
            self.buffers.consume(length);

            match &mut self.step {
                // `held` has the first RESTORE commands. After a failed AUTH or SELECT, they are never sent.
                Step::Greeting(_) if error.is_some() => self.sent.clear(),
                Step::Greeting(missing @ 2..) => *missing -= 1,
                Step::Greeting(_) => {
                    self.buffers.output().append(&mut self.held);
                    self.step = Step::Sending;
                }
                // The reply to the oldest RESTORE. A key that the target has refused remains here.
                _ => {
                    let key = self.sent.pop_front();
                    if error.is_none() {
                        self.restored.extend(key);
                    }
                }
            }

            // The client gets the first error.
            if self.error.is_none() {
                self.error = error;
            }
        }

        self.buffers.free_parsed();
        self.delete()
    }

    /// The connection to the other server has failed. The keys that it has confirmed are still deleted.
    pub(super) fn abort(&mut self, cause: &str) -> Next {
        self.error.get_or_insert_with(|| format!("IOERR error or timeout with the target instance: {cause}"));
        self.sent.clear();
        self.delete()
    }

    /// Deletes the keys that the other server has accepted, each in a transaction of its own.
    fn delete(&mut self) -> Next {
        if self.request.copies || self.restored.is_empty() {
            self.restored.clear();
            return self.read();
        }
        let mut batch = self.empty.clone();
        for watched in &self.restored {
            let mut deletion = Batch::default();
            deletion.select(self.database);
            deletion.add(&[b"del", watched.key.as_bytes()]);
            let transaction = commands::transaction(std::slice::from_ref(watched), &deletion);
            batch.append(&transaction.expect("one key is small"));
        }
        self.step = Step::Deleting;
        Next::Submit(complete(batch))
    }

    /// Handles the replies to the first deletions that have none yet.
    fn check_deletions(&mut self, replies: &[Value]) {
        let count = replies.len().min(self.restored.len());
        for (reply, watched) in replies.iter().zip(self.restored.drain(..count)) {
            let cause = match reply.elements().and_then(<[Value]>::first).unwrap_or(reply) {
                Value::Integer(_) => continue,
                Value::Error(error) => error.lines().next().unwrap_or_default(),
                _ => "it has changed or expired since it was copied",
            };
            let name = watched.key.as_bytes();
            let name = name[..name.len().min(NAME_BYTES_MAX)].escape_ascii();
            self.error.get_or_insert_with(|| {
                format!("ERR the target has a copy of the key '{name}', which was not deleted here: {cause}")
            });
        }
    }
}

/// A batch to which no further command of the client is added.
fn complete(batch: Batch) -> ClientBatch {
    ClientBatch { is_complete: true, ..ClientBatch::new(batch) }
}

fn write_request(words: &[&[u8]], output: &mut Vec<u8>) {
    let mut writer = ReplyWriter::new(output, Protocol::default());
    writer.array(words.len());
    words.iter().for_each(|word| writer.bulk(word));
}
