//! Tests of commands that use the store.
//!
//! Most tests are scripts: lists of commands, written as in `redis-cli`, each with the expected reply. `""`
//! is an empty argument, and `3> get a` uses database 3. Every command is encoded and decoded, as on its way
//! through the log.

mod acl;
mod bitmaps;
mod blocking;
mod collections;
mod conflicts;
mod counters;
mod databases;
mod execution;
mod expiry;
mod field_expiry;
mod fullness;
mod hidden_fields;
mod introspection;
mod json;
mod keys;
mod large;
mod limits;
mod notifications;
mod old_values;
mod once;
mod replay;
mod room;
mod script_costs;
mod script_isolation;
mod script_order;
mod scripts;
mod search;
mod sharing;
mod snapshots;
mod sort;
mod streams;
mod strings;
mod subscriber_counts;
mod transactions;

use quorate_store::{
    ClientId, ClusterTime, ClusterVersion, Key, RequestId, Restorer, Revision, Store, Token, Value,
};
use quorate_wire::resp::number::format_double;

use super::*;

/// A store that executes commands in text form.
struct Shell {
    store: Store,
    /// The timestamp of the next log entry, in milliseconds.
    clock: u64,
}

impl Shell {
    /// An empty store with the latest cluster version.
    fn new() -> Shell {
        Shell::with_version(quorate_store::SupportedVersions::default().latest)
    }

    /// The clock does not start at 0, so that a test can also use earlier times.
    fn with_version(version: ClusterVersion) -> Shell {
        Shell { store: Store::with_version(version), clock: 1_000_000 }
    }

    /// Runs a script with a new store.
    fn check(script: &[(&str, &str)]) {
        Shell::new().run_script(script);
    }

    /// Executes the commands, and compares each reply with the expected one.
    fn run_script(&mut self, script: &[(&str, &str)]) {
        for (command, expected) in script {
            assert_eq!(format_reply(&self.execute(command)), *expected, "{command}");
        }
    }

    fn execute(&mut self, command: &str) -> Value {
        let checked = command.strip_prefix("acl setuser ").map_or(Ok(()), |rules| {
            let rules: Vec<&[u8]> = rules.split(' ').map(unquoted).collect();
            check_rules(self.store.users(), self.store.version(), &rules)
        });
        match checked.and_then(|()| parse(command)) {
            Ok(batch) => self.execute_batch(&batch),
            Err(error) => error.into(),
        }
    }

    /// Executes a batch of one command, as a read or through the log. Returns the reply.
    fn execute_batch(&mut self, batch: &Batch) -> Value {
        if batch.is_read_only() {
            // A read does not advance the clock of the store, so a log entry does it first.
            self.apply(&Batch::one(&["_expire"]));
            return read(&self.store, &batch.commands().next().expect("one command"));
        }
        self.apply(batch)
    }

    /// Executes a read without advancing the clock of the store before.
    fn read(&self, command: &str) -> Value {
        read(&self.store, &parse(command).expect("a valid command").commands().next().expect("one command"))
    }

    /// Applies a log entry with one command, and returns the reply.
    fn apply(&mut self, batch: &Batch) -> Value {
        let mut replies = apply_entry(&mut self.store, &Update::encode(ClusterTime(self.clock), None, batch));
        assert_eq!(replies.len(), 1);
        replies.remove(0)
    }

    fn wait(&mut self, milliseconds: u64) {
        self.clock += milliseconds;
    }
}

fn apply_entry(store: &mut Store, entry: &[u8]) -> Vec<Value> {
    apply(store, &Update::decode(entry).expect("it was encoded here"))
}

/// A batch of one command, or the error that a client gets before the command is logged.
fn parse(command: &str) -> Result<Batch, CommandError> {
    let (database, command) = command.split_once("> ").unwrap_or(("0", command));
    let words: Vec<&[u8]> = command.split(' ').map(unquoted).collect();
    let command = find(&words)?;
    let mut batch = Batch::default();
    batch.select(to_database(database.as_bytes()).expect("a database"));
    batch.push(command, command.arguments(&words))?;
    Ok(batch)
}

/// The argument that a word of a script stands for.
fn unquoted(word: &str) -> &[u8] {
    if word == "\"\"" { b"" } else { word.as_bytes() }
}

/// A reply as text, similar to the output of `redis-cli`.
fn format_reply(value: &Value) -> String {
    match value {
        Value::Okay => "OK".into(),
        Value::Encoded(_) => unreachable!("no command returns an encoded reply"),
        Value::Shared(value) => format_reply(value),
        Value::Nil => "nil".into(),
        Value::Integer(number) => number.to_string(),
        Value::Bytes(bytes) => format!("{bytes:?}"),
        Value::Text(text) => text.to_string(),
        Value::Array(values) => {
            format!("[{}]", values.iter().map(format_reply).collect::<Vec<_>>().join(" "))
        }
        Value::Map(values) | Value::Set(values) | Value::PairedMap(values) => {
            format!("{{{}}}", values.iter().map(format_reply).collect::<Vec<_>>().join(" "))
        }
        Value::Pairs(values) => {
            format!("({})", values.iter().map(format_reply).collect::<Vec<_>>().join(" "))
        }
        Value::Double(number) => format_double(number.get()),
        Value::Boolean(value) => value.to_string(),
        Value::ByProtocol(forms) => forms.iter().map(format_reply).collect::<Vec<_>>().join(" or "),
        Value::NilArray => "nil-array".into(),
        Value::Error(text) => format!("-{text}"),
    }
}

#[test]
fn the_number_of_arguments_is_checked() {
    for command in COMMANDS.iter().filter(|command| !command.flags.has(Flags::INTERNAL)) {
        let error = CommandError::wrong_arity(command.name);
        let fewest = usize::try_from(command.arity.unsigned_abs()).expect("a few");
        let name: Vec<&[u8]> = command.name.split('|').map(str::as_bytes).collect();
        let is_rejected = |count: usize| {
            let words = [&name[..], &vec![&b"1"[..]; count.saturating_sub(name.len())]].concat();
            find(&words).is_err_and(|found| found == error)
        };
        assert!(fewest <= name.len() || is_rejected(fewest - 1), "{}", command.name);
        assert!(command.arity < 0 || is_rejected(fewest + 1), "{}", command.name);
    }
}
