//! Executes the commands of an append-only file in memory. The result is then copied like an RDB file.
//!
//! So the import can be repeated, although commands such as INCR would have another result the second time,
//! and the file is checked completely before the cluster changes. The clock of this store stands at 0: no key
//! expires before the last command, which may extend its time.
//!
//! Known limitation: the whole data set must fit into the memory of this process.

use super::super::Failure;
use super::Report;
use super::loader::KeySink;
use super::parts::divide_keys;
use crate::commands::{self, Batch, CommandError, ObjectBuilder, Update, visit};
use crate::rdb::Part;
use crate::runtime::Clock;
use crate::store::{ClusterTime, Database, Expiry, Key, Store, SupportedVersions, Value};

/// Keys in memory.
pub(super) struct Dataset {
    store: Store,
    /// The database that the commands have selected.
    database: u64,
    /// The commands since MULTI.
    transaction: Option<Vec<Vec<Vec<u8>>>>,
    /// The parts of the key that is being loaded.
    parts: Vec<Part<'static>>,
    key: (u64, Vec<u8>, Option<u64>),
    report: Report,
}

impl Dataset {
    pub(super) fn new() -> Dataset {
        let mut store = Store::default();
        store.activate(SupportedVersions::default().latest);
        let (database, transaction, parts) = (0, None, Vec::new());
        Dataset { store, database, transaction, parts, key: (0, Vec::new(), None), report: Report::default() }
    }

    /// A file begins, in the first database.
    pub(super) fn begin_file(&mut self) {
        (self.database, self.transaction) = (0, None);
    }

    /// Whether the file has ended in a transaction, which is then ignored.
    pub(super) fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Executes a command. Commands of a transaction are executed when it is complete.
    pub(super) fn execute(&mut self, words: Vec<Vec<u8>>) {
        match (words[0].to_ascii_lowercase().as_slice(), &mut self.transaction) {
            (b"multi", _) => self.transaction = Some(Vec::new()),
            (b"exec", transaction) => {
                let commands = transaction.take().unwrap_or_default();
                commands.into_iter().for_each(|words| self.execute_divided(words));
            }
            (_, Some(commands)) => commands.push(words),
            (_, None) => self.execute_divided(words),
        }
    }

    /// Executes a command at once. A `DEL`, `UNLINK` or `MSET` with more keys than quorate permits in one
    /// command is executed as several commands.
    fn execute_divided(&mut self, words: Vec<Vec<u8>>) {
        divide_keys(words).iter().for_each(|words| self.execute_now(words));
    }

    /// Executes one command without queuing or dividing it. A failure is added to the report, and loading
    /// continues.
    fn execute_now(&mut self, words: &[Vec<u8>]) {
        if words[0].eq_ignore_ascii_case(b"select") {
            let number = words.get(1).and_then(|number| std::str::from_utf8(number).ok()?.parse().ok());
            self.database = number.unwrap_or(u64::MAX);
            return;
        }
        if let Err(CommandError(error)) = self.try_execute(words) {
            let name = String::from_utf8_lossy(&words[0]).to_uppercase();
            let key = words.get(1).map(Vec::as_slice);
            self.report.skip(format!("the command {name} has failed: {error}"), 1, key);
        }
    }

    /// Applies a write to the selected database as a node would: encoded as a log entry, here with time 0.
    fn try_execute(&mut self, words: &[Vec<u8>]) -> Result<(), CommandError> {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let command = commands::find(&words)?;
        let mut batch = Batch::default();
        batch.select(commands::to_database(self.database.to_string().as_bytes())?);
        if !command.is_write() {
            // PUBLISH and similar commands have no effect on keys.
            return Ok(());
        }
        batch.push(command, command.arguments(&words))?;
        let entry = Update::encode(ClusterTime(0), None, &batch);
        let update = Update::decode(&entry).expect("it was just encoded");
        match commands::apply(&mut self.store, &update).pop() {
            Some(Value::Error(error)) => Err(CommandError(error)),
            _ => Ok(()),
        }
    }

    /// The number of keys.
    pub(super) fn keys(&self) -> u64 {
        Database::all().map(|database| self.store.databases().get(database).len() as u64).sum()
    }

    /// Passes on all functions and keys.
    pub(super) fn copy_to(&mut self, sink: &mut dyn KeySink, clock: &Clock) -> Result<(), Failure> {
        sink.report().merge(std::mem::take(&mut self.report));
        for library in self.store.scripts().libraries().values() {
            sink.function(&library.code)?;
        }
        for database in Database::all() {
            let keys = self.store.databases().get(database);
            for (key, entry) in keys.walk(std::ops::Bound::Unbounded) {
                let expires_at = entry.expires_at().map(|time| time.0);
                sink.begin_key(database.number().into(), key.as_bytes().to_vec(), expires_at);
                visit(keys, entry.value(), &mut |part| sink.add(part.clone()));
                sink.end_key(None)?;
                sink.report().show_progress(clock);
            }
        }
        Ok(())
    }

    /// Returns the store and the report, for `quorate restore`. Advances the clock of the store from 0 to
    /// `now`, so that expiry times take effect.
    pub(super) fn into_store(mut self, now: ClusterTime) -> (Store, Report) {
        self.store.advance(now);
        (self.store, self.report)
    }
}

impl KeySink for Dataset {
    fn begin_key(&mut self, database: u64, name: Vec<u8>, expires_at: Option<u64>) {
        self.parts.clear();
        self.key = (database, name, expires_at);
    }

    fn add(&mut self, part: Part<'_>) {
        self.parts.push(part.into_owned());
    }

    fn end_key(&mut self, skipped: Option<String>) -> Result<(), Failure> {
        let (number, name, expires_at) = std::mem::take(&mut self.key);
        let parts = std::mem::take(&mut self.parts);
        let Some(database) = Database::new(number) else {
            let reason = format!("database {number} does not exist in the cluster");
            self.report.skip(reason, 1, Some(&name));
            return Ok(());
        };
        let mut builder = ObjectBuilder::new(self.store.databases().get(database));
        parts.iter().for_each(|part| builder.add(part));
        let value = builder.finish();
        match (skipped, value) {
            (Some(reason), _) => self.report.skip(reason, 1, Some(&name)),
            (None, Some(value)) => {
                let expiry = expires_at.map_or(Expiry::Never, |time| Expiry::At(ClusterTime(time)));
                self.store.databases_mut().change(database, |keys| keys.put(Key::new(&name), value, expiry));
            }
            // Redis does not load empty collections either.
            (None, None) if parts.is_empty() => {}
            (None, None) => self.report.skip("the value is not valid".to_owned(), 1, Some(&name)),
        }
        Ok(())
    }

    fn function(&mut self, code: &[u8]) -> Result<(), Failure> {
        self.execute_now(&[&b"FUNCTION"[..], b"LOAD", b"REPLACE", code].map(<[u8]>::to_vec));
        Ok(())
    }

    fn report(&mut self) -> &mut Report {
        &mut self.report
    }
}
