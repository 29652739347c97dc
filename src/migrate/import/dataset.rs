//! Executes the commands of an append-only file in memory. The result is then copied like an RDB file.
//!
//! So the import can be repeated, although commands such as INCR would have another result the second time,
//! and the file is checked completely before the cluster changes. The clock of this store stands still, and
//! all expiry times are later: no key expires before the last command, which may extend its time.
//!
//! Known limitation: the whole data set must fit into the memory of this process.

use quorate_commands::{Batch, CommandError, ObjectBuilder, Update, visit};
use quorate_console::Failure;
use quorate_rdb::Part;
use quorate_runtime::Clock;
use quorate_store::{ClusterTime, ClusterVersion, Database, Expiry, Key, Object, Store, Value, indexes};

use super::Report;
use super::expiry::Expiries;
use super::loader::{KeySink, ReadParts};
use super::report::Origin;
use super::requests::words;
use super::syntax::{is_one_of, number};
use super::translate::{Translator, applies_to_all_databases};

/// Keys in memory.
pub(super) struct Dataset {
    store: Store,
    /// The Unix time in milliseconds at which the import has begun. Keys that have expired get this time,
    /// and the clock of the store stands just before it.
    now: u64,
    /// The database that the commands have selected.
    database: u64,
    /// The commands since MULTI.
    transaction: Option<Vec<Vec<Vec<u8>>>>,
    /// The value of the key that is being loaded; `None` if it is empty or not valid.
    value: Option<Object>,
    has_parts: bool,
    key: (u64, Vec<u8>, Option<u64>),
    report: Report,
}

impl Dataset {
    pub(super) fn new(now: u64, held: Option<ClusterVersion>) -> Dataset {
        let mut store = crate::import::new_store(held);
        store.advance(ClusterTime(now - 1));
        let (database, transaction) = (0, None);
        Dataset {
            store,
            now,
            database,
            transaction,
            value: None,
            has_parts: false,
            key: (0, Vec::new(), None),
            report: Report::default(),
        }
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
                commands.into_iter().for_each(|words| self.execute_now(words));
            }
            (_, Some(commands)) => commands.push(words),
            (_, None) => self.execute_now(words),
        }
    }

    fn expiries(&self) -> Expiries {
        Expiries::NotBefore(self.now)
    }

    /// Executes a command without queuing it. A failure is added to the report, and loading continues.
    fn execute_now(&mut self, words: Vec<Vec<u8>>) {
        if words[0].eq_ignore_ascii_case(b"select") {
            let number = words.get(1).and_then(|word| number(word));
            self.database = number.unwrap_or(u64::MAX);
            return;
        }
        if let Some(key) = self.sorts_equal_weights(&words) {
            let reason = "SORT has stored elements with equal weights, which can have another order in Redis";
            self.report.skip(reason, 1, Some(key));
        }
        let origin = Origin::of(&words);
        let translated = Translator { expiries: self.expiries(), now: self.now }.translate(words);
        let executed = translated.and_then(|commands| {
            let executed = commands.iter().try_for_each(|words| self.try_execute(words).map(drop));
            executed.map_err(|CommandError(error)| error.to_string())
        });
        if let Err(error) = executed {
            self.report.skip_command(&origin, &error);
        }
    }

    /// The destination of `SORT key BY pattern ALPHA STORE destination`, if different elements have equal
    /// weights. Redis leaves their order to chance.
    fn sorts_equal_weights<'a>(&mut self, command: &'a [Vec<u8>]) -> Option<&'a [u8]> {
        let options = command.get(2..).filter(|_| is_one_of(&command[0], &["sort"]))?;
        let position = |name: &str| options.iter().rposition(|word| is_one_of(word, &[name]));
        let (pattern, destination) =
            (options.get(position("by")? + 1)?, options.get(position("store")? + 1)?);
        if position("alpha").is_none() || !pattern.contains(&b'*') {
            return None;
        }
        let read = words(&[b"SORT", &command[1], b"BY", pattern, b"ALPHA", b"GET", pattern, b"GET", b"#"]);
        let Ok(Value::Array(sorted)) = self.try_execute(&read) else { return None };
        let is_tie = |pairs: &[[Value; 2]]| pairs[0][0] == pairs[1][0] && pairs[0][1] != pairs[1][1];
        sorted.as_chunks::<2>().0.windows(2).any(is_tie).then_some(destination)
    }

    /// Applies a write to the selected database as a node would: encoded as a log entry.
    fn try_execute(&mut self, words: &[Vec<u8>]) -> Result<Value, CommandError> {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let command = quorate_commands::find(&words)?;
        let mut batch = Batch::default();
        if !applies_to_all_databases(words[0]) {
            batch.select(quorate_commands::to_database(self.database.to_string().as_bytes())?);
        }
        if !command.uses_store() {
            return Err(CommandError::new("it does not belong in an append-only file"));
        }
        batch.push(command, command.arguments(&words))?;
        if batch.version() > self.store.version() {
            return Err(CommandError::new(
                "it needs a later cluster version than cluster-version-max allows",
            ));
        }

        let entry = Update::encode(self.store.clock(), None, &batch);
        let update = Update::decode(&entry).expect("it was just encoded");
        match quorate_commands::apply(&mut self.store, &update).pop() {
            Some(Value::Error(error)) => Err(CommandError(error)),
            reply => Ok(reply.unwrap_or(Value::Nil)),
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
        for index in indexes::all(self.store.databases().get(Database::default())) {
            sink.report().omit_index(index.definition().name());
        }

        // The clock of the cluster can be behind, so what has expired gets a time long ago.
        let real_time = |time: u64| if time <= self.now { 1 } else { time };
        for database in Database::all() {
            let keys = self.store.databases().get(database);
            for (key, entry) in keys.walk(std::ops::Bound::Unbounded) {
                let expires_at = entry.expires_at().map(|time| real_time(time.0));
                sink.begin_key(database.number().into(), key.as_bytes().to_vec(), expires_at);
                sink.add_value(&mut |give| {
                    let mut add = |part: &Part<'_>| match part.clone() {
                        Part::Field(field, value, time) => {
                            give(Part::Field(field, value, time.map(real_time)));
                        }
                        other => give(other),
                    };
                    entry.with_value(|value| visit(keys, value, &mut add));
                });
                sink.end_key(None)?;
                sink.report().show_progress(clock);
            }
        }
        Ok(())
    }

    /// Returns the store and the report, for `quorate restore`. Advances the clock of the store, so
    /// that expiry times take effect.
    pub(super) fn into_store(mut self) -> (Store, Report) {
        self.store.advance(ClusterTime(self.now));
        (self.store, self.report)
    }
}

impl KeySink for Dataset {
    fn begin_key(&mut self, database: u64, name: Vec<u8>, expires_at: Option<u64>) {
        self.has_parts = false;
        self.key = (database, name, expires_at.map(|time| self.expiries().time(time)));
    }

    fn add_value(&mut self, read: ReadParts<'_>) {
        let (database, expiries) = (Database::new(self.key.0).unwrap_or_default(), self.expiries());
        let mut builder = ObjectBuilder::new(self.store.databases().get(database));
        read(&mut |part| {
            self.has_parts = true;
            builder.add(&expiries.part(part));
        });
        self.value = builder.finish();
    }

    fn end_key(&mut self, skipped: Option<String>) -> Result<(), Failure> {
        let (number, name, expires_at) = std::mem::take(&mut self.key);
        let value = self.value.take();
        let Some(database) = Database::new(number) else {
            let reason = format!("database {number} does not exist in the cluster");
            self.report.skip(&reason, 1, Some(&name));
            return Ok(());
        };
        match (skipped, value) {
            (Some(reason), _) => self.report.skip(&reason, 1, Some(&name)),
            (None, Some(value)) => {
                let expiry = expires_at.map_or(Expiry::Never, |time| Expiry::At(ClusterTime(time)));
                self.store.databases_mut().change(database, |keys| keys.put(Key::new(&name), value, expiry));
            }
            // Redis does not load empty collections either.
            (None, None) if !self.has_parts => {}
            (None, None) => self.report.skip("the value is not valid", 1, Some(&name)),
        }
        Ok(())
    }

    fn function(&mut self, code: &[u8]) -> Result<(), Failure> {
        if let Err(CommandError(error)) = self.try_execute(&words(&[b"FUNCTION", b"LOAD", b"REPLACE", code]))
        {
            self.report.omit(&format!("functions: {error}"));
        }
        Ok(())
    }

    fn report(&mut self) -> &mut Report {
        &mut self.report
    }
}
