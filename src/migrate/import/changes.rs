//! Converts the changes that a server sends to its replicas into transactions for the cluster.

use quorate_rdb::{ReadError, Reader, read_command};
use quorate_store::Database;

use super::expiry::Expiries;
use super::progress::PROGRESS_KEY;
use super::redis_cluster::{needs_new_copy, replace_functions};
use super::report::{Origin, short_name};
use super::requests::{Words, words};
use super::syntax::{is_one_of, number};
use super::translate::{Translator, applies_to_all_databases, may_differ};

/// Maximum number of commands in a transaction.
const COMMANDS_MAX: usize = 1_000;

/// When the commands of a transaction have reached this size, it gets no more, in bytes.
const COMMAND_BYTES: usize = 1 << 20;

/// Each argument of a script counts as at least this size, in bytes. The scripts of a transaction have a
/// common limit for their steps.
const SCRIPT_ARGUMENT_BYTES: usize = 256;

/// A command for the cluster, and the command of the source for which it stands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Change {
    pub(super) origin: Origin,
    /// The error is the reason why the command of the source cannot be copied.
    pub(super) words: Result<Words, String>,
    /// See [`may_differ`].
    pub(super) may_differ: bool,
}

impl Change {
    /// A command of the import itself.
    pub(super) fn new(words: Words) -> Change {
        Change { origin: Origin::of(&words), words: Ok(words), may_differ: false }
    }

    /// The command that selects a database. `None` if the cluster does not have it.
    pub(super) fn select(database: u64) -> Option<Change> {
        Database::new(database).map(|_| Change::new(words(&[b"SELECT", database.to_string().as_bytes()])))
    }

    /// The commands that empty the database of the etcd API, which FLUSHALL can leave alone. They
    /// follow a FLUSHALL, whose user may lack the permission for FLUSHDB.
    pub(super) fn flush_etcd() -> [Change; 2] {
        [words(&[b"SELECT", b"15"]), words(&[b"FLUSHALL"])].map(Change::new)
    }

    pub(super) fn is_select(&self) -> bool {
        self.words.as_ref().is_ok_and(|words| words[0] == b"SELECT")
    }

    /// How much of a transaction this command takes, in bytes.
    fn weight(&self) -> usize {
        let Ok(words) = &self.words else { return 0 };
        // The cluster permits only 64 of these commands in a transaction.
        if is_one_of(&words[0], &["flushall", "flushdb", "swapdb"]) {
            return COMMAND_BYTES / 32;
        }
        let least = if is_one_of(&words[0], &["eval"]) { SCRIPT_ARGUMENT_BYTES } else { 1 };
        words.iter().map(|word| word.len().max(least)).sum()
    }
}

/// How many of these commands the next transaction can have: at least one, if there are any.
pub(super) fn transaction_length(commands: &[Change]) -> usize {
    let mut bytes = 0;
    let fits = |change: &&Change| {
        let is_first = bytes == 0;
        bytes += change.weight();
        is_first || bytes <= COMMAND_BYTES
    };
    commands.iter().take(COMMANDS_MAX).take_while(fits).count()
}

/// Complete commands at the beginning of the changes that were received.
pub(super) struct Changes {
    /// The commands for the cluster.
    pub(super) commands: Vec<Change>,
    /// The size of all commands, in bytes.
    pub(super) bytes: usize,
    /// The size up to the end of the last command that changes data, if there is one.
    pub(super) changed_bytes: Option<usize>,
    /// Whether the source has asked for the offset.
    pub(super) is_asked: bool,
    /// The database that is selected afterwards.
    pub(super) database: u64,
    /// The name of a command after which all masters of a Redis Cluster must be copied again.
    pub(super) needs_new_copy: Option<String>,
}

impl Changes {
    /// Converts the complete commands at the start of `input` to commands for the cluster. Leaves out a
    /// transaction whose `EXEC` has not arrived. `database` is the one that is selected at the start, and
    /// `now` the Unix time in milliseconds. `is_one_of_many`: whether the keys are divided among masters
    /// or shards, so that a command for all keys cannot be repeated in one step.
    pub(super) fn read(
        input: &[u8],
        database: u64,
        now: u64,
        is_one_of_many: bool,
    ) -> Result<Changes, ReadError> {
        let translator = Translator { expiries: Expiries::Delayed, now };
        let mut reader = Reader::new(input);
        let mut changes = Changes {
            commands: Vec::new(),
            bytes: 0,
            changed_bytes: None,
            is_asked: false,
            database,
            needs_new_copy: None,
        };
        // The commands since the end of the last transaction, and whether another one has begun.
        let (mut queued, mut is_in_transaction) = (Vec::new(), false);
        while changes.commands.len() < COMMANDS_MAX {
            let command = match read_command(&mut reader) {
                Ok(Some(command)) => command,
                Ok(None) => break,
                // The rest has not arrived yet.
                Err(_) if reader.is_at_end()? => break,
                Err(error) => return Err(error),
            };
            match &*command[0].to_ascii_lowercase() {
                b"multi" => is_in_transaction = true,
                b"exec" => is_in_transaction = false,
                b"replconf" => changes.is_asked = true,
                _ => queued.push(command),
            }
            if is_in_transaction {
                continue;
            }
            changes.bytes = usize::try_from(reader.position()).expect("it is in memory");
            for mut command in queued.drain(..) {
                if is_one_of_many {
                    replace_functions(&mut command);
                    if needs_new_copy(&command) {
                        changes.needs_new_copy = Some(short_name(&command[0]).to_uppercase());
                    }
                }
                if is_one_of(&command[0], &["select"]) {
                    let selected = command.get(1).and_then(|word| number(word));
                    changes.database = selected.ok_or_else(|| reader.error("SELECT without a database"))?;
                    changes.commands.extend(Change::select(changes.database));
                } else {
                    changes.add(command, translator);
                }
            }
        }
        Ok(changes)
    }

    /// Adds what the cluster executes for a command of the source.
    fn add(&mut self, command: Words, translator: Translator) {
        let (origin, may_differ) = (Origin::of(&command), may_differ(&command));
        let has_database = Database::new(self.database).is_some() || applies_to_all_databases(&command[0]);
        let swapped = if is_one_of(&command[0], &["swapdb"]) { command[1..].to_vec() } else { Vec::new() };
        let is_flush = is_one_of(&command[0], &["flushall"]);
        let commands = match translator.translate(command) {
            Ok(commands) if commands.is_empty() => return,
            _ if !has_database => {
                vec![Err(format!("database {} does not exist in the cluster", self.database))]
            }
            Ok(commands) => commands.into_iter().map(Ok).collect(),
            Err(reason) => vec![Err(reason)],
        };
        self.changed_bytes = Some(self.bytes);
        self.commands.extend(commands.into_iter().map(|words| Change {
            origin: origin.clone(),
            words,
            may_differ,
        }));
        if is_flush {
            self.commands.extend(Change::flush_etcd().into_iter().chain(Change::select(self.database)));
        }
        if !swapped.is_empty() {
            // The key with the progress must stay in its database.
            for select in swapped.iter().filter_map(|database| Change::select(number(database)?)) {
                self.commands.extend([select, Change::new(words(&[b"DEL", PROGRESS_KEY]))]);
            }
            self.commands.extend(Change::select(self.database));
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::encode;

    use super::super::syntax::{from_text, to_text};
    use super::*;

    fn encoded(commands: &[&str]) -> Vec<u8> {
        commands.iter().flat_map(|text| encode(&from_text(text))).collect()
    }

    fn texts(changes: &Changes) -> Vec<String> {
        let text =
            |change: &Change| change.words.clone().map_or_else(|reason| reason, |words| to_text(&words));
        changes.commands.iter().map(text).collect()
    }

    #[test]
    fn only_complete_commands_and_transactions_are_applied() {
        let input =
            encoded(&["SELECT 3", "SET a 1", "PING", "MULTI", "SET b 2", "SELECT 4", "SET c 3", "EXEC"]);
        let complete = encoded(&["SELECT 3", "SET a 1", "PING"]).len();
        for cut in [complete, complete + 5, input.len() - 1] {
            let changes = Changes::read(&input[..cut], 0, 0, false).expect("valid commands");
            assert_eq!((changes.bytes, changes.database), (complete, 3));
            assert_eq!(changes.changed_bytes, Some(encoded(&["SELECT 3", "SET a 1"]).len()));
            assert_eq!(texts(&changes), ["SELECT 3", "SET a 1"]);
        }
        let changes = Changes::read(&input, 0, 0, false).expect("valid commands");
        assert_eq!((changes.bytes, changes.database), (input.len(), 4));
        assert_eq!(texts(&changes)[2..], ["SET b 2", "SELECT 4", "SET c 3"]);
        assert_eq!(Changes::read(&input[..4], 0, 0, false).expect("an incomplete command").bytes, 0);
        assert!(Changes::read(b"garbage\r\n", 0, 0, false).is_err());
    }

    #[test]
    fn only_changes_of_a_missing_database_are_lost() {
        let changes =
            Changes::read(&encoded(&["SET a 1", "PING", "FUNCTION FLUSH", "FLUSHALL"]), 16, 0, false);
        let expected = [
            "database 16 does not exist in the cluster",
            "FUNCTION FLUSH",
            "FLUSHALL",
            "SELECT 15",
            "FLUSHALL",
        ];
        assert_eq!(texts(&changes.expect("valid commands")), expected);
    }

    #[test]
    fn transactions_have_a_limited_length() {
        let length = |command: &[&[u8]]| transaction_length(&vec![Change::new(words(command)); 2_000]);
        assert_eq!(length(&[b"INCR", b"a"]), COMMANDS_MAX);
        for bytes in [COMMAND_BYTES / 2, COMMAND_BYTES * 2] {
            let large = Change::new(words(&[b"SET", b"a", &vec![b'x'; bytes]]));
            assert_eq!(transaction_length(&vec![large; 3]), 1);
        }
        assert_eq!(length(&[b"swapdb", b"0", b"1"]), 32);
        assert_eq!(transaction_length(&[]), 0);
    }
}
