//! The replies to a client, in the order of its commands.

use quorate_base::lower_limits;
use quorate_commands::{Command, CommandError, ReplyMode};
use quorate_store::{Database, Value};
use quorate_wire::resp::errors::{ErrorKind, UndoneTransaction};
use quorate_wire::resp::{Bounds, Oversized, ProtocolError, ReplyWriter};

use crate::client;
use crate::encoding::{encode, write_value};
use crate::login::Login;
use crate::session::Session;
use crate::session::transaction::PendingWatch;
use crate::shared_replies::{EQUAL_BYTES_MIN, SHARED_BYTES_MIN};

/// A reply that waits until all earlier replies are written.
#[derive(Debug)]
pub(super) enum QueuedReply {
    /// The complete reply to a command that this node has answered by itself.
    Encoded(Vec<u8>),
    /// The replies to this number of commands: one value from the store for each.
    Values(usize),
    /// The reply to PUBLISH: this number of receivers, unless the next value from the store is an error.
    Published(usize),
    /// The next values are the revisions of keys; the reply is OK.
    Watch(PendingWatch),
    /// The next value is the result of a transaction with these commands. If it is executed and has changed
    /// the database, the connection then uses the new database.
    Exec(Vec<ExecReply>, Option<Database>),
    /// The next value says whether the client is now another user.
    Login(Box<Login>),
}

/// The reply of one command of a transaction.
#[derive(Debug)]
pub(super) enum ExecReply {
    /// The next of the store's replies.
    Value,
    /// The reply to PUBLISH: this number of receivers, unless the next of the store's replies is an error.
    Published(usize),
    /// From a command that this node has answered by itself.
    Encoded(Vec<u8>),
}

/// Number of replies for which an empty queue keeps its memory: enough for a usual pipeline.
const KEPT_QUEUE_LENGTH: usize = 64;

/// The error for a command without a reply. The store replies to every command, so the leader has sent an
/// incorrect response (R27).
pub(super) const MISSING_REPLY: &str =
    "UNCERTAIN the leader has sent an invalid reply; the request may have been executed";

impl Session {
    /// Queues a reply for which the store has to return a value.
    pub(super) fn await_value(&mut self) {
        if let Some(command) = self.last_command {
            self.errors.await_reply(command);
        }
        match self.queue.last_mut() {
            Some(QueuedReply::Values(count)) => *count += 1,
            _ => self.queue.push(QueuedReply::Values(1)),
        }
    }

    /// Whether one of the next values from the store is the result of a transaction.
    pub(crate) fn awaits_transaction(&self) -> bool {
        self.queue.iter().any(|reply| matches!(reply, QueuedReply::Exec(..)))
    }

    /// Replies to a command with an error. In a transaction, EXEC will then execute nothing.
    pub(super) fn reject(&mut self, error: &CommandError, output: &mut Vec<u8>) {
        if let Some(transaction) = &mut self.transaction {
            transaction.has_error = true;
        }
        self.reply(output, |writer| write_value(writer, &Value::Error(error.0.clone())));
    }

    /// Replies to a protocol error, and closes the connection.
    pub(crate) fn refuse(&mut self, error: &ProtocolError, output: &mut Vec<u8>) {
        self.reply(output, |writer| error.write(writer));
        self.close();
    }

    /// Replies to a request that was too large and has been dropped. The error names the setting to raise.
    pub(crate) fn reject_oversized(&mut self, oversized: Oversized, bounds: &Bounds, output: &mut Vec<u8>) {
        let error = match oversized {
            // A request has two limits: one follows from `value-bytes-max`, and `client::bounds` computes it;
            // the other follows from the node's memory. This request is within the first, so the second has
            // refused it.
            Oversized::Request(bytes) if bytes <= client::bounds(bounds.bulk_bytes_max).request_bytes_max => {
                let error = format!(
                    "OOM nothing was done: this node has no memory for a request of at least {bytes} bytes \
                     (setting memory-budget)"
                );
                return self.reject(&CommandError(error.into()), output);
            }
            Oversized::Argument(bytes) => format!(
                "nothing was done: an argument of {bytes} bytes exceeds the limit of {} bytes (setting \
                 value-bytes-max)",
                bounds.bulk_bytes_max
            ),
            Oversized::Request(bytes) => format!(
                "nothing was done: a request of at least {bytes} bytes exceeds the limit of {} bytes \
                 (it depends on the setting value-bytes-max)",
                bounds.request_bytes_max
            ),
        };

        self.reject(&CommandError::new(&error), output);
    }

    /// Writes a reply, or queues it if earlier replies are still missing.
    pub(crate) fn reply(&mut self, output: &mut Vec<u8>, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        let encoded = self.encode(write);
        self.write(encoded, output);
    }

    /// Encodes a reply for the client's version of the protocol.
    pub(super) fn encode(&self, write: impl FnOnce(&mut ReplyWriter<'_>)) -> Vec<u8> {
        let mut encoded = Vec::new();
        write(&mut ReplyWriter::new(&mut encoded, self.state.protocol));
        encoded
    }

    pub(super) fn reply_ok(&mut self, output: &mut Vec<u8>) {
        self.write(b"+OK\r\n".to_vec(), output);
    }

    /// Writes a reply, or queues it if earlier replies are still missing.
    pub(super) fn write(&mut self, encoded: Vec<u8>, output: &mut Vec<u8>) {
        self.errors.note_encoded(self.last_command, &encoded);
        if self.queue.is_empty() {
            output.extend_from_slice(&encoded);
        } else {
            self.queued_bytes += encoded.len();
            self.queue.push(QueuedReply::Encoded(encoded));
        }
    }

    /// Calls `write`, which appends replies to the output. Drops them if the client wants none.
    pub(crate) fn write_wanted(
        &mut self,
        output: &mut Vec<u8>,
        write: impl FnOnce(&mut Session, &mut Vec<u8>),
    ) {
        let mode = self.state.reply_mode;
        let start = output.len();
        write(self, output);
        if mode != ReplyMode::On {
            output.truncate(start);
            self.large_replies.clear();
        }
        if mode == ReplyMode::SkipNext && !self.awaits_reply() {
            self.state.reply_mode = ReplyMode::On;
        }
    }

    /// Writes all queued replies with these values from the store.
    pub(crate) fn write_all(&mut self, values: Vec<Value>, output: &mut Vec<u8>) {
        self.write_some(values, output);
        if !self.queue.is_empty() {
            self.write_errors(MISSING_REPLY, output);
        }
    }

    /// Writes queued replies in order. Stops at the first reply that needs more values from the store than
    /// `values` contains.
    pub(crate) fn write_some(&mut self, values: Vec<Value>, output: &mut Vec<u8>) {
        let mut values = values.into_iter();
        let mut queue = std::mem::take(&mut self.queue);
        let mut replies = queue.drain(..);
        while let Some(reply) = replies.next() {
            if let Some(unfinished) = self.write_queued(reply, &mut values, output) {
                self.queue = std::iter::once(unfinished).chain(replies).collect();
                return;
            }
        }
        drop(replies);
        queue.shrink_to(KEPT_QUEUE_LENGTH);
        self.queue = queue;
    }

    /// Writes one reply from the queue of those that wait for the store. `values` are the store's results, in
    /// the order of the commands, and the reply takes as many as it needs. Returns `None` if the reply is
    /// complete. If the values run out, because the batch was executed only in part, returns what remains.
    ///
    /// `Encoded` is a finished reply of this node, and `Values` stands for several ordinary commands.
    /// `Published` has the number of receivers, which this node has counted. `errors` collects error replies
    /// for the statistics, and `queued_bytes` is the memory of the queue.
    fn write_queued(
        &mut self,
        reply: QueuedReply,
        values: &mut impl Iterator<Item = Value>,
        output: &mut Vec<u8>,
    ) -> Option<QueuedReply> {
        if let QueuedReply::Encoded(encoded) = &reply {
            self.queued_bytes -= encoded.len();
            output.extend_from_slice(encoded);
            return None;
        }

        if let QueuedReply::Values(count) = reply {
            for missing in (1..=count).rev() {
                let Some(value) = values.next() else { return Some(QueuedReply::Values(missing)) };
                self.errors.note_value(&value);
                self.write_reply(value, output);
            }
            return None;
        }

        // All other kinds begin with one value.
        let Some(value) = values.next() else { return Some(reply) };
        self.errors.note(reply.command(), &value);
        match reply {
            QueuedReply::Encoded(_) | QueuedReply::Values(_) => unreachable!("written above"),
            QueuedReply::Published(count) => {
                let value = if let Value::Error(_) = value { value } else { Value::count(count) };
                write_value(&mut ReplyWriter::new(output, self.state.protocol), &value);
            }
            QueuedReply::Exec(replies, new_database) => {
                self.queued_bytes -= bytes_of(&replies);
                // A SELECT in the transaction takes effect only if the transaction was executed.
                if let Value::Array(_) = &value
                    && let Some(database) = new_database
                {
                    self.state.database = database;
                }
                self.write_transaction(value, replies, output);
            }
            QueuedReply::Login(login) => {
                // After other errors, such as a missing leader, the credentials are kept; see `local_login`.
                let is_decided = match &value {
                    Value::Error(error) => ErrorKind::WrongPassword.matches(error.as_bytes()),
                    _ => true,
                };
                if is_decided {
                    self.end_attempt();
                }
                login.finish(&mut self.state, &value, output);
            }
            QueuedReply::Watch(mut watch) => {
                // WATCH has one value for each key, and one reply.
                for revision in std::iter::once(value).chain(values) {
                    watch.add(revision);
                    if watch.keys.is_empty() {
                        self.finish_watch(watch, output);
                        return None;
                    }
                }
                return Some(QueuedReply::Watch(watch));
            }
        }
        None
    }

    /// Writes a value from the store. A large one goes to `large_replies`, with its position in the output,
    /// so that it is not copied there, and clients with equal replies can share it.
    #[inline]
    fn write_reply(&mut self, value: Value, output: &mut Vec<u8>) {
        let protocol = self.state.protocol;
        let size = value.size();
        let mut writer = ReplyWriter::new(output, protocol);

        // Many blocked clients can get the same reply at once, so sharing has its own threshold for them.
        let shared_min = lower_limits::for_large(if self.expects_equal_replies {
            EQUAL_BYTES_MIN
        } else {
            SHARED_BYTES_MIN
        });
        if size < shared_min {
            return write_value(&mut writer, &value);
        }

        self.large_replies.push(match value {
            // The output gets the framing of a string, and its content is sent from the value.
            Value::Bytes(bytes) => (writer.bulk_without_content(bytes.len()), bytes),
            Value::Encoded(bytes) => (output.len(), bytes.into()),
            value => match encode(&value, size, protocol) {
                // Short elements are much larger in memory than in the protocol.
                bytes if bytes.len() < shared_min => {
                    return writer.encoded(&bytes);
                }
                bytes => (output.len(), bytes.into()),
            },
        });
    }

    /// Writes the reply to EXEC. `value` is the store's result for the transaction. `replies` has an item for
    /// each queued command: either the reply that this node has created itself (`Encoded`), or a place for
    /// the store's next reply.
    fn write_transaction(&mut self, value: Value, replies: Vec<ExecReply>, output: &mut Vec<u8>) {
        let mut writer = ReplyWriter::new(output, self.state.protocol);
        // If the store has rolled the transaction back, its error names the position of the failed command.
        // The store does not count the commands that this node answers by itself, but the client does, so the
        // position is translated.
        let mut stored = (0..replies.len()).filter(|at| !matches!(replies[*at], ExecReply::Encoded(_)));
        if let Value::Error(text) = &value
            && let Some(undone) = UndoneTransaction::parse(text)
            && let Some(position) = stored.nth(undone.position)
        {
            return write_value(&mut writer, &Value::Error(UndoneTransaction { position, ..undone }.text()));
        }

        // Without an array, nothing was executed. Nil means that a watched key has changed.
        let Value::Array(values) = value else {
            return if value == Value::Nil { writer.null_array() } else { write_value(&mut writer, &value) };
        };

        let mut values = values.into_iter();
        writer.array(replies.len());
        for reply in replies {
            match reply {
                ExecReply::Encoded(encoded) => output.extend_from_slice(&encoded),
                ExecReply::Value | ExecReply::Published(_) => {
                    let value = match (values.next(), reply) {
                        // The store does not know the receivers of PUBLISH; this node has counted them.
                        (Some(Value::Integer(_)), ExecReply::Published(count)) => Value::count(count),
                        (value, _) => value.unwrap_or_else(|| Value::Error(MISSING_REPLY.into())),
                    };
                    self.write_reply(value, output);
                }
            }
        }
    }

    /// Writes all queued replies after the client's batch has failed. Each command that waits for the store
    /// gets `error`. The replies that this node has already created itself (`Encoded`) are written unchanged.
    pub(crate) fn write_errors(&mut self, error: &str, output: &mut Vec<u8>) {
        let value = Value::Error(error.into());
        for reply in std::mem::take(&mut self.queue) {
            // For the statistics. An encoded reply was counted when it was queued.
            match reply {
                QueuedReply::Values(count) => (0..count).for_each(|_| self.errors.note_value(&value)),
                QueuedReply::Encoded(_) => {}
                _ => self.errors.note(reply.command(), &value),
            }

            // Each reply also gives back the memory that was counted for it.
            match reply {
                QueuedReply::Encoded(encoded) => {
                    self.queued_bytes -= encoded.len();
                    output.extend_from_slice(&encoded);
                }
                QueuedReply::Watch(watch) => {
                    self.watched_bytes -= watch.bytes;
                    ReplyWriter::new(output, self.state.protocol).error(error);
                }
                QueuedReply::Values(count) => {
                    let mut writer = ReplyWriter::new(output, self.state.protocol);
                    (0..count).for_each(|_| writer.error(error));
                }
                QueuedReply::Exec(replies, _) => {
                    self.queued_bytes -= bytes_of(&replies);
                    ReplyWriter::new(output, self.state.protocol).error(error);
                }
                QueuedReply::Published(_) | QueuedReply::Login(_) => {
                    ReplyWriter::new(output, self.state.protocol).error(error);
                }
            }
        }
    }
}

impl QueuedReply {
    /// The command that gets this reply; `None` for [`QueuedReply::Encoded`] and [`QueuedReply::Values`].
    pub(super) fn command(&self) -> Option<&'static Command> {
        let name: &[u8] = match self {
            QueuedReply::Encoded(_) | QueuedReply::Values(_) => return None,
            QueuedReply::Published(_) => b"publish",
            QueuedReply::Watch(_) => b"watch",
            QueuedReply::Exec(..) => b"exec",
            QueuedReply::Login(_) => b"auth",
        };
        quorate_commands::find_name(name)
    }
}

/// The reply to SELECT.
pub(super) fn write_selected(writer: &mut ReplyWriter<'_>, selected: Result<Database, CommandError>) {
    let reply = selected.map_or_else(Value::from, |_| Value::Okay);
    write_value(writer, &reply);
}

/// The total length of the replies that this node has added to a transaction.
pub(super) fn bytes_of(replies: &[ExecReply]) -> usize {
    let bytes = |reply: &ExecReply| if let ExecReply::Encoded(encoded) = reply { encoded.len() } else { 0 };
    replies.iter().map(bytes).sum()
}
