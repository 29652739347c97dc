//! The transaction of a client connection: MULTI, EXEC, WATCH and EXPECT.

use std::collections::VecDeque;

use quorate_base::limits::{
    COMMAND_BYTES_MAX, KEYS_PER_COMMAND_MAX, TRANSACTION_COMMANDS_MAX, TRANSACTION_WORDS_MAX,
};
use quorate_commands as commands;
use quorate_commands::{Command, CommandError, Mark, NodeInfo, Run, Special, WatchedKey, Words};
use quorate_group::ClientBatch;
use quorate_store::{Database, Key, Revision, Value};
use quorate_wire::resp::errors::{AFTER_REFUSAL, DISCARDED};
use quorate_wire::resp::number::parse_i64;
use quorate_wire::resp::{OwnedRequest, ReplyWriter, Request};

use crate::client::bounds;
use crate::encoding::write_value;
use crate::session::Session;
use crate::session::replies::{ExecReply, MISSING_REPLY, QueuedReply, write_selected};

/// A WATCH whose keys have no revisions yet.
#[derive(Debug)]
pub(super) struct PendingWatch {
    /// The database of the keys.
    pub(super) database: Database,
    /// The keys that wait for a revision.
    pub(super) keys: VecDeque<Key>,
    /// The keys whose revision has arrived.
    pub(super) watched: Vec<WatchedKey>,
    /// Why one of the keys cannot be watched. Then no key is watched.
    pub(super) error: Option<Box<str>>,
    /// The size of all keys.
    pub(super) bytes: usize,
}

/// In a transaction, a command that may visit all keys, such as SWAPDB, counts as this number of words,
/// because it takes long. So a transaction can have 64 of them.
const ALL_KEYS_WORDS: usize = TRANSACTION_WORDS_MAX / 64;

/// The commands between MULTI and EXEC.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    pub(super) batch: commands::Batch,
    /// The database of the next command.
    pub(super) database: Database,
    /// All commands in order.
    pub(super) commands: Vec<TransactionCommand>,
    /// The number of words in all commands.
    words: usize,
    /// The size of the commands, and of the replies that this node adds.
    pub(super) bytes: usize,
    /// The limit for `bytes`.
    bytes_max: usize,
    /// How many bytes the memory of the node allows.
    memory_max: usize,
    /// Whether a command was rejected. EXEC then executes nothing.
    pub(super) has_error: bool,
    /// The error for all further commands, after the transaction has exceeded a limit.
    refusal: Option<String>,
}

/// A command between MULTI and EXEC.
#[derive(Debug)]
pub(super) enum TransactionCommand {
    /// A command that the store executes. It is in the batch of the transaction.
    Store,
    /// A command that this node answers by itself, such as PING.
    Local(OwnedRequest),
}

/// The assumed size of a reply that this node adds to a transaction, in bytes.
pub(super) const LOCAL_REPLY_BYTES: usize = 16 << 10;

/// Limit for the replies that this node itself adds to a transaction, in bytes. If another one follows, the
/// transaction is discarded: nothing else runs on this node while it creates these replies.
const LOCAL_REPLIES_BYTES_MAX: usize = 1 << 20;

const LOCAL_REPLIES_TOO_LONG: &str =
    "EXECABORT Transaction discarded because of: ERR the replies to commands such as INFO exceed 1 MiB";

/// The memory that a command in a transaction needs in addition to its words, in bytes.
const QUEUED_COMMAND_BYTES: usize = 64;

const TRANSACTION_TOO_LARGE: &str = "ERR the transaction is too large; none of its commands is executed";

/// The limit for the keys that a connection watches, in bytes.
const WATCHED_BYTES_MAX: usize = 1 << 20;

/// The memory that a watched key needs in addition to its name, in bytes.
const WATCHED_KEY_BYTES: usize = 32;

const SAVES_OWN_CHANGES: &str =
    "EXECABORT Transaction discarded because of: ERR send CONFIG REWRITE and ACL SAVE after EXEC";

/// The error for a transaction above this size, in bytes.
fn lacks_memory(limit: usize) -> String {
    format!(
        "OOM this node has memory for a transaction of {limit} bytes (setting memory-budget); no command is \
         executed"
    )
}

impl Transaction {
    /// Whether it changes users or settings, and saves them. This node would write the files before the store
    /// has executed the changes.
    fn saves_own_changes(&self) -> bool {
        let saves = |queued: &TransactionCommand| {
            let TransactionCommand::Local(request) = queued else { return false };
            let command = commands::find(&Words::new(request.view().iter()));
            command.is_ok_and(|command| ["config|rewrite", "acl|save"].contains(&command.name))
        };
        self.batch.may_change_items() && self.commands.iter().any(saves)
    }
}

impl Session {
    /// Removes all watched keys.
    pub(super) fn unwatch(&mut self) {
        self.watched = Vec::new();
        self.watched_bytes = 0;
    }

    /// Adds a command to the transaction. This node will answer it, with about `reply_bytes`.
    pub(super) fn queue_request(&mut self, request: Request<'_>, reply_bytes: usize, output: &mut Vec<u8>) {
        if let Some(transaction) = &mut self.transaction {
            transaction.commands.push(TransactionCommand::Local(request.to_owned()));
        }
        let request_bytes = request.iter().map(|word| word.len() + size_of::<usize>()).sum::<usize>();
        self.confirm_queued(request.len(), request_bytes + reply_bytes, output);
    }

    /// Counts a command that was just added to the transaction, with its number of `words` and its size in
    /// `bytes`. Replies QUEUED, or an error if the transaction exceeds a limit now.
    fn confirm_queued(&mut self, words: usize, bytes: usize, output: &mut Vec<u8>) {
        let Some(transaction) = &mut self.transaction else { return };
        transaction.bytes += bytes + QUEUED_COMMAND_BYTES;
        transaction.words += words;

        // Nothing else runs while the transaction is executed, so its length is limited, not only its size.
        let too_large = |limit: String| format!("{TRANSACTION_TOO_LARGE}. The limit is {limit}");
        let error = if transaction.commands.len() > TRANSACTION_COMMANDS_MAX {
            too_large(format!("{TRANSACTION_COMMANDS_MAX} commands"))
        } else if transaction.words > TRANSACTION_WORDS_MAX {
            too_large(format!("{TRANSACTION_WORDS_MAX} arguments, or 64 commands that visit all keys"))
        } else if transaction.bytes > transaction.bytes_max {
            too_large(format!("{} bytes, and depends on the setting value-bytes-max", transaction.bytes_max))
        } else if transaction.bytes > transaction.memory_max {
            lacks_memory(transaction.memory_max)
        } else {
            return self.reply(output, |writer| writer.simple("QUEUED"));
        };

        // `refusal` keeps the first such error, which all further commands of the transaction get, too.
        let error = transaction.refusal.take().unwrap_or(error);
        // Frees the memory of the commands: EXEC will not execute them. The new limit is 0 bytes, so all
        // further commands are rejected, too.
        **transaction =
            Transaction { has_error: true, refusal: Some(error.clone()), ..Transaction::default() };
        self.reply(output, |writer| writer.error(&error));
    }

    /// Adds a command for the store to the transaction.
    pub(super) fn add_to_transaction(
        &mut self,
        mark: Option<Mark<'_>>,
        command: &Command,
        arguments: &[&[u8]],
        output: &mut Vec<u8>,
    ) {
        let transaction = self.transaction.as_mut().expect("MULTI has begun one");
        let size_before = transaction.batch.size();
        transaction.batch.select(transaction.database);
        if let Err(error) = transaction.batch.push_marked(mark, command, arguments) {
            return self.reject(&error, output);
        }

        let bytes = transaction.batch.size() - size_before;
        transaction.commands.push(TransactionCommand::Store);
        let words = if command.visits_all_keys() { ALL_KEYS_WORDS } else { 1 + arguments.len() };
        self.confirm_queued(words, bytes, output);
    }

    /// MULTI: begins a transaction.
    pub(super) fn multi(&mut self, node: &NodeInfo, output: &mut Vec<u8>) {
        if self.transaction.is_some() {
            return self.reply(output, |writer| writer.error("ERR MULTI calls can not be nested"));
        }
        let database = self.state.database;
        let bytes_max = bounds(node.clients.value_bytes_max).request_bytes_max;
        let memory_max = node.modes.request_bytes_max.get().unwrap_or(usize::MAX);
        self.transaction =
            Some(Box::new(Transaction { database, bytes_max, memory_max, ..Transaction::default() }));
        self.reply_ok(output);
    }

    /// EXEC: adds the transaction to the batch as a single command. The replies to commands that this node
    /// answers by itself, such as PING, are created now, and wait for those of the store.
    ///
    /// The transaction is discarded if a command was rejected, if it is too large, or if the `fence` stops
    /// it: the client has sent it before it could know that an earlier command has failed. It is also
    /// discarded if it changes users or settings and saves them, because the files would be written before
    /// the change.
    ///
    /// `note_sources` tells the fence which keys the transaction reads, in case its own result does not fit.
    pub(super) fn exec(&mut self, node: &NodeInfo, batch: &mut ClientBatch, output: &mut Vec<u8>) {
        let Some(transaction) = self.transaction.take() else {
            return self.reply(output, |writer| writer.error("ERR EXEC without MULTI"));
        };
        // EXEC ends the transaction and all watches, also if it fails.
        let watched = std::mem::take(&mut self.watched);
        self.watched_bytes = 0;

        if transaction.has_error {
            let error = "EXECABORT Transaction discarded because of previous errors.";
            return self.reply(output, |writer| writer.error(error));
        }
        if let Some(error) = self.fence.error_for_all() {
            return self.reply(output, |writer| writer.error(error));
        }
        if self.fence.is_up() && transaction.batch.commands().any(|it| self.fence.stops(&it)) {
            return self.reply(output, |writer| writer.error(&format!("{DISCARDED}{AFTER_REFUSAL}")));
        }
        // The limit may have fallen since MULTI, and the commands are copied next.
        if let Some(limit) = node.modes.request_bytes_max.get().filter(|limit| transaction.bytes > *limit) {
            let error = format!("EXECABORT Transaction discarded because of: {}", lacks_memory(limit));
            return self.reply(output, |writer| writer.error(&error));
        }
        if node.modes.files.get().is_some() && transaction.saves_own_changes() {
            return self.reply(output, |writer| writer.error(SAVES_OWN_CHANGES));
        }

        let command = commands::transaction(&watched, &transaction.batch);
        let Some(command) = command.ok().filter(|command| command.size() <= COMMAND_BYTES_MAX) else {
            return self.reply(output, |writer| writer.error(TRANSACTION_TOO_LARGE));
        };

        let Some((replies, local_bytes)) = self.plan_replies(transaction.commands, &transaction.batch, node)
        else {
            return self.reply(output, |writer| writer.error(LOCAL_REPLIES_TOO_LONG));
        };

        // Nothing can refuse the transaction here any more.
        if self.state.is_tracking {
            node.tracking.borrow_mut().record_all_reads(self.state.id, transaction.batch.commands());
        }
        self.note_sources(batch.request.batch.len(), &transaction.batch);
        // The input can still have the commands, too. A fourth copy would need all of the spare memory.
        drop(transaction.batch);
        batch.request.batch.append(&command);

        // After a SELECT in the transaction, the database of later commands depends on the result of EXEC.
        let changes_database = transaction.database != self.state.database;
        if changes_database {
            batch.is_complete = true;
        }
        self.queued_bytes += local_bytes;
        self.queue.push(QueuedReply::Exec(replies, changes_database.then_some(transaction.database)));
    }

    /// Plans the reply to each of the `queued` commands of a transaction. A `Local` command is executed now.
    /// A `Store` command, which is the next one in `batch`, gets a place for the store's reply. Also returns
    /// the size of the local replies, in bytes. `None` if these are too long.
    fn plan_replies(
        &mut self,
        queued: Vec<TransactionCommand>,
        batch: &commands::Batch,
        node: &NodeInfo,
    ) -> Option<(Vec<ExecReply>, usize)> {
        let mut local_bytes = 0;
        let mut stored = batch.commands();
        let reply = |command| match command {
            TransactionCommand::Store => Some(match stored.next().map(|it| (it.command.run, it)) {
                Some((Run::Publish { is_sharded }, publish)) => {
                    ExecReply::Published(self.count_receivers(node, is_sharded, publish.arguments()[0]))
                }
                _ => ExecReply::Value,
            }),
            TransactionCommand::Local(_) if local_bytes > LOCAL_REPLIES_BYTES_MAX => None,
            TransactionCommand::Local(request) => {
                let encoded = self.call_queued(request.view(), node);
                local_bytes += encoded.len();
                Some(ExecReply::Encoded(encoded))
            }
        };

        let replies = queued.into_iter().map(reply).collect::<Option<_>>()?;
        Some((replies, local_bytes))
    }

    /// Records the sources of the transaction at this position of the batch. It is undone as a whole, so all
    /// of them count if one result does not fit.
    fn note_sources(&mut self, position: usize, commands: &commands::Batch) {
        let mut reads_or_copies = false;
        for it in commands.commands() {
            self.fence.sources.add(position, it.database, it.command, &it.arguments());
            let is_script = matches!(it.command.run, Run::Script { .. });
            reads_or_copies |= !is_script && !commands::has_short_reply(it.command);
        }

        // Otherwise its result can be the cause of a lack of memory, however large the request is.
        if !reads_or_copies {
            self.fence.sources.note_write(position, commands.size());
        }
    }

    /// During EXEC, executes a queued command that this node answers by itself, such as PING or SELECT, and
    /// returns its encoded reply.
    fn call_queued(&mut self, request: Request<'_>, node: &NodeInfo) -> Vec<u8> {
        let words = Words::new(request.iter());
        let command = commands::find(&words);
        // Permissions are checked again, because they may have changed since the command was queued.
        let checked = command.and_then(|command| {
            self.check(command, &words, node)?;
            // A valid CONFIG SET of a cluster setting goes to the store. This one is invalid, so get its
            // error.
            if commands::is_for_cluster(command, &words) {
                commands::cluster_settings(&words, node)?;
            }
            Ok((command, command.run))
        });

        match checked {
            Ok((command, Run::Local(run))) => self.call_for_all_nodes((command, run), &words, node),
            Err(CommandError(error)) => self.encode(|writer| writer.error(&error)),
            Ok((_, Run::Special(Special::Select))) => {
                self.encode(|writer| write_selected(writer, self.to_selected(words[1], node)))
            }
            Ok((command, Run::Special(Special::Wait))) => match commands::Wait::parse(command, &words[1..]) {
                // WAIT cannot block in a transaction. It reports the nodes that are certain to have each
                // write.
                Ok(wait) => {
                    self.encode(|writer| write_value(writer, &wait.reply(true, certain_replicas(node))))
                }
                Err(CommandError(error)) => self.encode(|writer| writer.error(&error)),
            },
            // EXPECT: the reply is only sent if the transaction was executed, so the revision was right.
            // CLIENT REPLY ON: it is only queued if replies are on.
            // UNWATCH: EXEC has already removed the watched keys.
            _ => b"+OK\r\n".to_vec(),
        }
    }

    /// DISCARD: ends the transaction without executing it.
    pub(super) fn discard(&mut self, output: &mut Vec<u8>) {
        if self.transaction.take().is_none() {
            return self.reply(output, |writer| writer.error("ERR DISCARD without MULTI"));
        }
        self.unwatch();
        self.reply_ok(output);
    }

    /// WATCH: requests the present revisions of the keys from the store. The reply is written when they have
    /// arrived.
    pub(super) fn watch(
        &mut self,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) {
        if self.transaction.is_some() {
            return self.reply(output, |writer| writer.error("ERR WATCH inside MULTI is not allowed"));
        }

        // As in Redis Cluster, all keys must have the same hash slot.
        if node.shard.is_some()
            && let Err(error) = commands::common_slot(request.iter().skip(1))
        {
            return self.reject(&error, output);
        }

        let keys = match request.iter().skip(1).map(commands::to_key).collect::<Result<VecDeque<Key>, _>>() {
            Ok(keys) => keys,
            Err(error) => return self.reject(&error, output),
        };

        let bytes: usize = keys.iter().map(watched_bytes).sum();
        // All keys have to fit one request for their revisions, and the log entry of the transaction.
        if self.watched_bytes + bytes > WATCHED_BYTES_MAX || keys.len() > KEYS_PER_COMMAND_MAX {
            let error = "ERR too many watched keys: the limits are 1 MiB in total and 16384 keys in a WATCH";
            return self.reply(output, |writer| writer.error(error));
        }

        // One read for each key. `PendingWatch` collects the revisions in the same order.
        self.watched_bytes += bytes;
        let database = self.state.database;
        batch.request.batch.select(database);
        keys.iter().for_each(|key| batch.request.batch.add(&commands::revision_of(key.as_bytes())));
        let watch = PendingWatch { database, keys, watched: Vec::new(), error: None, bytes };
        self.queue.push(QueuedReply::Watch(watch));
    }

    /// `EXPECT key revision`: the transaction is only executed if the key still has this revision.
    ///
    /// EXPECT is sent after MULTI, so that an error in it prevents the whole transaction.
    pub(super) fn expect(&mut self, request: Request<'_>, output: &mut Vec<u8>) {
        let key = commands::to_key(request.get(1).unwrap_or_default());
        let revision = request.get(2).and_then(parse_i64).and_then(|number| u64::try_from(number).ok());
        let revision = revision.map(Revision).filter(|revision| *revision < Revision::LIMIT);
        let text = "EXPECT needs a key and its revision, and is only allowed inside MULTI";
        let Some(transaction) = &self.transaction else {
            return self.reject(&CommandError::new(text), output);
        };
        let Some((key, revision)) = key.ok().zip(revision) else {
            return self.reject(&CommandError::new(text), output);
        };

        let bytes = watched_bytes(&key);
        if self.watched_bytes + bytes > WATCHED_BYTES_MAX {
            let text = "too many watched keys: the limit is 1 MiB in total";
            return self.reject(&CommandError::new(text), output);
        }

        let watched = WatchedKey { database: transaction.database, key, revision };
        self.watched_bytes += bytes;
        self.watched.push(watched);
        self.queue_request(request, 0, output);
    }

    /// Whether a WATCH still waits for the revisions of its keys.
    pub(super) fn has_open_watch(&self) -> bool {
        self.queue.iter().any(|reply| matches!(reply, QueuedReply::Watch(_)))
    }

    /// Replies to WATCH, after the store has returned the revisions of all keys or an error.
    pub(super) fn finish_watch(&mut self, watch: PendingWatch, output: &mut Vec<u8>) {
        let mut writer = ReplyWriter::new(output, self.state.protocol);
        if let Some(error) = watch.error {
            self.watched_bytes -= watch.bytes;
            return write_value(&mut writer, &Value::Error(error));
        }
        self.watched.extend(watch.watched);
        writer.ok();
    }
}

impl PendingWatch {
    /// Records the store's reply for the next key: its revision, or an error.
    pub(super) fn add(&mut self, revision: Value) {
        let key = self.keys.pop_front().expect("every revision belongs to a key");
        match revision {
            Value::Integer(revision) => {
                let revision = Revision(revision.unsigned_abs());
                self.watched.push(WatchedKey { database: self.database, key, revision });
            }
            Value::Error(error) => self.error = Some(error),
            _ => self.error = Some(MISSING_REPLY.into()),
        }
    }
}

/// The number of other nodes that are certain to have every confirmed write: a leader confirms a write only
/// after a majority of the voters has stored it.
pub(super) fn certain_replicas(node: &NodeInfo) -> i64 {
    i64::try_from(node.quorum() - 1).unwrap_or(i64::MAX)
}

/// The memory that counts for a watched key.
pub(super) fn watched_bytes(key: &Key) -> usize {
    WATCHED_KEY_BYTES + key.as_bytes().len()
}
