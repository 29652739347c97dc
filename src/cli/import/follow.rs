//! `quorate import --follow`: the cluster becomes a replica of a running server.
//!
//! The server sends a snapshot, and then every change. Changes are applied in transactions, and each one also
//! stores how far the cluster has got, in the key [`PROGRESS_KEY`]. A transaction only takes effect if this
//! key has not changed since the last one. So after a lost connection or a change of leader, a repeated
//! transaction cannot take effect twice, and another process can continue.
//!
//! `switch` ends this by changing the key. The process that follows then ends, because its next transaction
//! fails.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use super::super::access::Access;
use super::super::client::{Reply, encode};
use super::super::{EXIT_FAILED, Failure, show_progress};
use super::delayed_expiry::{self, delay};
use super::file::Input;
use super::loader::{KeySink, Loader};
use super::parts::divide_keys;
use super::replication::{Link, Offset, Start};
use super::spool::{Spool, temporary_file};
use super::target::{Target, may_repeat};
use super::{ATTEMPTS_MAX, RETRY_INTERVAL, Report, Words, file, words};
use crate::net::Address;
use crate::rdb::{Reader, read_command};
use crate::runtime::{Clock, arbitrary_seed};
use crate::store::Database;

/// This key contains how far the cluster has got: the id of the history, the offset, and the database that
/// the source has selected. While a snapshot is loaded, it begins with [`LOADING`].
pub(super) const PROGRESS_KEY: &[u8] = b"quorate-import:follow";

const LOADING: &str = "loading";

/// The content of this key when the cluster no longer follows, until all expiry times are restored.
pub(super) const SWITCHED: &str = "switched";

/// Maximum number of commands in a transaction.
const COMMANDS_MAX: usize = 1_000;

/// When the commands of a transaction have reached this size, it gets no more, in bytes.
const COMMAND_BYTES: usize = 1 << 20;

/// How long to wait before the next attempt to connect to the source.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// How far the cluster has got.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Progress {
    pub(super) offset: Offset,
    /// The database of the next command.
    database: u64,
    /// How many commands after the offset were already executed, because a transaction of the source was
    /// divided.
    done: usize,
}

impl Progress {
    fn encode(&self) -> String {
        format!("{} {} {} {}", self.offset.id, self.offset.bytes, self.database, self.done)
    }

    pub(super) fn decode(text: &str) -> Option<Progress> {
        let [id, bytes, database, done] = text.split(' ').collect::<Vec<_>>()[..] else { return None };
        let offset = Offset { id: id.to_owned(), bytes: bytes.parse().ok()? };
        Some(Progress { offset, database: database.parse().ok()?, done: done.parse().ok()? })
    }
}

/// Why following has ended.
enum End {
    /// The progress was changed or deleted by another process.
    Replaced,
    Failed(Failure),
}

impl From<Failure> for End {
    fn from(failure: Failure) -> End {
        End::Failed(failure)
    }
}

/// Copies the changes of a server.
struct Follower {
    from: Address,
    access: Access,
    target: Target,
    /// The revision of the key with the progress.
    revision: i64,
    /// Whether the source has accepted a connection, so that later failures can be temporary.
    was_connected: bool,
    report: Report,
}

/// Follows a server until `--switch` is called, or until the process is stopped.
pub(super) fn follow(from: Address, access: Access, mut target: Target) -> Result<ExitCode, Failure> {
    target.check_is_quorate()?;
    let mut follower =
        Follower { from, access, target, revision: 0, was_connected: false, report: Report::default() };
    let end = follower.run();
    show_progress("");
    match end {
        End::Replaced => {
            eprintln!("the cluster no longer follows {}", follower.from);
            eprintln!("{}", follower.report);
            let is_complete = follower.report.skipped.is_empty();
            Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
        }
        End::Failed(failure) => Err(failure),
    }
}

impl Follower {
    /// Follows the source, and connects again after each lost connection, until following ends.
    fn run(&mut self) -> End {
        let mut last_reason = String::new();
        loop {
            match self.follow_once() {
                Ok(reason) => {
                    show_progress("");
                    if reason != last_reason {
                        eprintln!("{}: {reason}; connecting again", self.from);
                    }
                    last_reason = reason;
                    thread::sleep(RECONNECT_INTERVAL);
                }
                Err(end) => return end,
            }
        }
    }

    /// Connects, and applies changes until the connection is lost. Returns the reason.
    fn follow_once(&mut self) -> Result<String, End> {
        let progress = self.read_progress()?;
        let offset = progress.as_ref().map(|progress| &progress.offset);
        let (mut link, start) = match Link::open(&self.from, &self.access, offset) {
            Ok(opened) => opened,
            Err(error) => return self.connection_failure(&error).map_err(End::Failed),
        };
        self.was_connected = true;
        let (progress, spool) = match (start, progress) {
            (Start::Continue(id), Some(mut progress)) => {
                progress.offset.id = id.unwrap_or(progress.offset.id);
                let spool = self.receive(link, progress.offset.bytes)?;
                (progress, spool)
            }
            (Start::Continue(_), None) => {
                return Err(Failure::io(format!("{} has sent no snapshot", self.from)).into());
            }
            (Start::Snapshot(offset), _) => {
                self.begin_loading()?;
                let snapshot = match self.receive_snapshot(&mut link) {
                    Ok(snapshot) => snapshot,
                    Err(error) => return Ok(error.to_string()),
                };
                let spool = self.receive(link, offset.bytes)?;
                let database = self.load(&snapshot)?;
                let progress = Progress { offset, database, done: 0 };
                self.execute(Vec::new(), &progress.encode())?;
                eprintln!("{}; following {}", self.report, self.from);
                (progress, spool)
            }
        };
        let end = self.apply_changes(&spool, progress);
        spool.abandon();
        end
    }

    /// Decides whether to connect again after this error. `Ok` contains the reason to print before the next
    /// attempt; `Err` ends the import.
    fn connection_failure(&self, error: &io::Error) -> Result<String, Failure> {
        let text = error.to_string();
        let is_reply = error.kind() == ErrorKind::Other;
        let is_temporary =
            ["NOMASTERLINK", "LOADING", "MASTERDOWN"].iter().any(|code| text.starts_with(code));
        if is_temporary || self.was_connected && !is_reply {
            return Ok(text);
        }
        let hint = if text.starts_with("ERR unknown command") || text.starts_with("NOPERM") {
            ". This server does not permit replication; omit --follow to copy it with ordinary commands"
        } else {
            ""
        };
        Err(Failure::io(format!("cannot follow {}: {text}{hint}", self.from)))
    }

    /// How far the cluster has got. `None` if it is empty, or has only a part of a snapshot.
    fn read_progress(&mut self) -> Result<Option<Progress>, End> {
        match &self.stored_progress()? {
            (Reply::Integer(revision), value) if !value.is_error() => {
                // Another process follows the same source, or the switch is complete.
                if self.revision > 0 && self.revision != *revision {
                    return Err(End::Replaced);
                }
                self.revision = *revision;
                match value.text() {
                    Some(text) if text.starts_with(LOADING) => Ok(None),
                    Some(text) if text == SWITCHED => {
                        let text = "the cluster no longer follows another server, but '--switch' was \
                                    interrupted; repeat it";
                        Err(Failure::usage_of("import", text).into())
                    }
                    Some(text) => Ok(Progress::decode(&text)),
                    None => self.check_empty().map(|()| None),
                }
            }
            (revision, value) => {
                let reply = if revision.is_error() { revision } else { value };
                Err(self.target.unexpected(reply).into())
            }
        }
    }

    /// The revision and the value of the key with the progress, from the same moment.
    fn stored_progress(&mut self) -> Result<(Reply, Reply), Failure> {
        let mut revision = self.target.run(0, &[b"REVISION", PROGRESS_KEY])?;
        loop {
            let value = self.target.run(0, &[b"GET", PROGRESS_KEY])?;
            let later = self.target.run(0, &[b"REVISION", PROGRESS_KEY])?;
            // A transaction whose connection was lost can still be executed now.
            if std::mem::replace(&mut revision, later.clone()) == later {
                return Ok((revision, value));
            }
        }
    }

    /// Following replaces everything in the cluster, so it must not contain other keys.
    fn check_empty(&mut self) -> Result<(), End> {
        let keyspace = self.target.run(0, &[&b"INFO"[..], b"keyspace"])?;
        if keyspace.text().is_some_and(|text| text.lines().any(|line| line.starts_with("db"))) {
            let text = "the cluster contains keys, and --follow makes it a copy of the other server. If \
                        nobody needs the keys, delete them with 'quorate cli FLUSHALL'";
            return Err(Failure::usage_of("import", text).into());
        }
        Ok(())
    }

    /// Deletes everything, before a snapshot is loaded.
    fn begin_loading(&mut self) -> Result<(), End> {
        let commands = [words(&[b"FLUSHALL"]), words(&[b"FUNCTION", b"FLUSH"])];
        // Another process that follows has another number.
        self.execute(commands.iter().collect(), &format!("{LOADING} {:016x}", arbitrary_seed()))
    }

    /// Stores the snapshot of the source in a temporary file, because `load` reads it twice: to check it, and
    /// to copy it.
    fn receive_snapshot(&mut self, link: &mut Link) -> io::Result<File> {
        let mut snapshot = temporary_file()?;
        let mut received = 0;
        link.receive_snapshot(|bytes| {
            received += bytes.len();
            show_progress(&format!("receiving a snapshot: {} MB", received / 1_000_000));
            snapshot.write_all(bytes)
        })?;
        Ok(snapshot)
    }

    /// Starts a thread that writes the changes from `link` to the returned spool. `applied` is the
    /// replication offset at which these changes begin.
    fn receive(&self, mut link: Link, applied: u64) -> Result<Arc<Spool>, End> {
        let cannot_store = |error| Failure::io(format!("cannot create a temporary file: {error}"));
        let spool = Arc::new(Spool::create(applied).map_err(cannot_store)?);
        let shared = Arc::clone(&spool);
        thread::spawn(move || {
            let error = receive_all(&mut link, &shared);
            shared.end(error.map_or_else(|error| error.to_string(), |()| "no longer needed".to_owned()));
        });
        Ok(spool)
    }

    /// Loads a snapshot. Returns the database that the source has selected.
    fn load(&mut self, snapshot: &File) -> Result<u64, End> {
        let open = || Input::of_file("the snapshot".to_owned(), snapshot);
        let summary = file::check(open()?)?;
        // If another process has begun to follow, it has deleted everything, and must not get older values.
        let target = self.target.another().with_condition(PROGRESS_KEY, self.revision);
        let mut loader = Loader::start(target, false)?.with_expiry_delay(delayed_expiry::DELAY);
        loader.report().total = summary.keys;
        let copied = file::copy(open()?, &mut loader, &Clock::start());
        let (report, finished) = loader.finish();
        self.report = report;
        finished.and(copied)?;
        show_progress("");
        Ok(summary.database)
    }

    /// Applies changes until the connection is lost. Returns the reason.
    fn apply_changes(&mut self, spool: &Spool, mut progress: Progress) -> Result<String, End> {
        let mut pending = Vec::new();
        loop {
            let Changes { commands, bytes, is_asked, database, ignored } =
                Changes::read(&pending, progress.database).map_err(|error| {
                    Failure::damaged(format!("{} has sent invalid data: {error}", self.from))
                })?;
            if bytes == 0 {
                // The next command or transaction is incomplete. Do not try again after each piece of a
                // long one.
                let enough = 2 * pending.len();
                loop {
                    match spool.read() {
                        Ok(bytes) => pending.extend(bytes),
                        Err(reason) => return Ok(reason),
                    }
                    if pending.len() >= enough || spool.unread() == 0 {
                        break;
                    }
                }
                continue;
            }
            if ignored > 0 {
                let reason = "changes of databases that do not exist in the cluster".to_owned();
                self.report.skip(reason, ignored, None);
            }
            let offset = Offset { bytes: progress.offset.bytes + bytes as u64, ..progress.offset.clone() };
            let done = progress.done.saturating_sub(commands.len());
            progress = self.apply(&commands, &progress, Progress { offset, database, done })?;
            pending.drain(..bytes);
            spool.set_applied(progress.offset.bytes, is_asked);
            let behind = spool.unread() + pending.len() as u64;
            show_progress(&format!("following {}: {behind} bytes behind", self.from));
        }
    }

    /// Executes changes of the source, and stores the progress after them. A transaction of the source can be
    /// larger than the cluster permits, so it may be divided.
    fn apply(&mut self, commands: &[Words], before: &Progress, after: Progress) -> Result<Progress, End> {
        let mut done = before.done.min(commands.len());
        let last_select = |commands: &[Words]| commands.iter().rfind(|words| words[0] == b"SELECT").cloned();
        let mut selected = last_select(&commands[..done]).or_else(|| select(before.database));
        loop {
            let end = done + transaction_length(&commands[done..]);
            let part = selected.iter().chain(&commands[done..end]).collect();
            if end == commands.len() {
                self.execute(part, &after.encode())?;
                return Ok(after);
            }
            self.execute(part, &Progress { done: end, ..before.clone() }.encode())?;
            selected = last_select(&commands[done..end]).or(selected);
            done = end;
        }
    }

    /// Executes commands in a transaction that also sets the progress. Commands that the cluster refuses are
    /// left out, and reported.
    fn execute(&mut self, mut commands: Vec<&Words>, progress: &str) -> Result<(), End> {
        for _ in 0..ATTEMPTS_MAX {
            let revision = self.revision.to_string();
            let mut requests =
                [encode(&["MULTI"]), encode(&[b"EXPECT", PROGRESS_KEY, revision.as_bytes()])].concat();
            commands.iter().for_each(|words| requests.extend(encode(words)));
            requests.extend(encode(&["SELECT", "0"]));
            requests.extend(encode(&[b"SET", PROGRESS_KEY, progress.as_bytes()]));
            requests.extend(encode(&[b"REVISION", PROGRESS_KEY]));
            requests.extend(encode(&["EXEC"]));
            let mut replies = self.target.exchange(0, &requests, commands.len() + 6)?;
            let result = replies.pop().expect("EXEC has a reply");
            let results = match result {
                Reply::Array(results) => results,
                // The transaction was executed before the connection was lost, or another process has changed
                // the progress.
                Reply::Nil => return self.check_progress(progress),
                error if may_repeat(&error) || replies.iter().any(may_repeat) => {
                    thread::sleep(RETRY_INTERVAL);
                    if self.check_progress(progress).is_ok() {
                        return Ok(());
                    }
                    continue;
                }
                error => {
                    // The replies to MULTI and EXPECT come first.
                    let replies = &replies[2..2 + commands.len()];
                    if !replies.iter().any(Reply::is_error) {
                        return Err(self.target.unexpected(&error).into());
                    }
                    self.note_errors(&commands, replies);
                    let mut replies = replies.iter();
                    commands.retain(|_| replies.next().is_some_and(|reply| !reply.is_error()));
                    continue;
                }
            };
            let Some(Reply::Integer(revision)) = results.last() else {
                return Err(self.target.unexpected(&Reply::Nil).into());
            };
            self.revision = *revision;
            // EXPECT and SELECT have results, too, but not necessarily.
            let offset = results.len().saturating_sub(commands.len() + 3);
            self.note_errors(&commands, &results[offset..]);
            return Ok(());
        }
        Err(Failure::io(format!("{} does not accept writes", self.target.address())).into())
    }

    /// Checks whether the transaction that sets the progress to `expected` was executed. If so, remembers the
    /// new revision of the key. Any other progress gives `End::Replaced`.
    fn check_progress(&mut self, expected: &str) -> Result<(), End> {
        match &self.stored_progress()? {
            (Reply::Integer(revision), value) if value.text().as_deref() == Some(expected) => {
                self.revision = *revision;
                Ok(())
            }
            _ => Err(End::Replaced),
        }
    }

    /// Adds the commands that have failed to the report.
    fn note_errors(&mut self, commands: &[&Words], replies: &[Reply]) {
        for (command, error) in
            commands.iter().zip(replies).filter_map(|(words, reply)| Some((words, reply.error()?)))
        {
            let name = String::from_utf8_lossy(&command[0]).to_uppercase();
            let reason = format!("the command {name} has failed: {}", String::from_utf8_lossy(error));
            show_progress("");
            let key = command.get(1).map(Vec::as_slice);
            eprintln!("{}: {reason}", key.map(String::from_utf8_lossy).unwrap_or_default());
            self.report.skip(reason, 1, key);
        }
    }
}

/// How many of these commands the next transaction can have: at least one, if there are any.
fn transaction_length(commands: &[Words]) -> usize {
    let mut bytes = 0;
    let fits = |words: &&Words| {
        let is_first = bytes == 0;
        let visits_all_keys =
            [&b"flushall"[..], b"flushdb", b"swapdb"].iter().any(|name| words[0].eq_ignore_ascii_case(name));
        // The cluster permits only 64 of these commands in a transaction.
        bytes += if visits_all_keys { COMMAND_BYTES / 32 } else { words.iter().map(Vec::len).sum() };
        is_first || bytes <= COMMAND_BYTES
    };
    commands.iter().take(COMMANDS_MAX).take_while(fits).count()
}

/// Writes changes to the spool until the connection is lost or they are no longer needed. Acknowledges the
/// applied offset to the source once per second, and when the source asks for it.
fn receive_all(link: &mut Link, spool: &Spool) -> io::Result<()> {
    let clock = Clock::start();
    let mut last = None;
    loop {
        let (applied, is_asked) = spool.applied();
        let second = clock.now().0 / 1_000_000;
        if is_asked || last != Some(second) {
            link.acknowledge(applied)?;
            last = Some(second);
        }
        if !spool.write(&link.receive()?)? {
            return Ok(());
        }
    }
}

/// Complete commands at the beginning of the changes that were received.
struct Changes {
    /// The commands for the cluster.
    commands: Vec<Words>,
    /// The size of all commands, in bytes.
    bytes: usize,
    /// Whether the source has asked for the offset.
    is_asked: bool,
    /// The database that is selected afterwards.
    database: u64,
    /// The number of commands for databases that the cluster does not have.
    ignored: u64,
}

/// The command that selects a database. `None` if the cluster does not have it.
fn select(database: u64) -> Option<Words> {
    Database::new(database).map(|_| words(&[b"SELECT", database.to_string().as_bytes()]))
}

impl Changes {
    /// Converts the complete commands at the start of `input` to commands for the cluster. Leaves out a
    /// transaction whose `EXEC` has not arrived. `database` is the one that is selected at the start.
    fn read(input: &[u8], database: u64) -> Result<Changes, crate::rdb::ReadError> {
        let now = Clock::start().present().wall.0;
        let mut reader = Reader::new(input);
        // The number of commands up to the end of the last transaction, and whether another one has begun.
        let (mut complete, mut is_in_transaction) = (0, false);
        let mut commands = Vec::new();
        let mut changes = Changes { commands: Vec::new(), bytes: 0, is_asked: false, database, ignored: 0 };
        let (mut selected, mut ignored) = (database, 0);
        while commands.len() < COMMANDS_MAX || is_in_transaction {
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
                // Messages are for the clients of the source.
                b"ping" | b"publish" | b"spublish" => {}
                b"replconf" => changes.is_asked = true,
                b"select" => {
                    let number =
                        command.get(1).and_then(|number| std::str::from_utf8(number).ok()?.parse().ok());
                    selected = number.ok_or_else(|| reader.error("SELECT without a database"))?;
                    commands.extend(select(selected));
                }
                _ if Database::new(selected).is_none() => ignored += 1,
                b"swapdb" => {
                    // The key with the progress must stay in its database.
                    let databases = command[1..].to_vec();
                    commands.push(command);
                    for database in databases {
                        commands.extend([words(&[b"SELECT", &database]), words(&[b"DEL", PROGRESS_KEY])]);
                    }
                    commands.extend(select(selected));
                }
                _ => commands.extend(divide_keys(delay(command, now))),
            }
            if !is_in_transaction {
                changes.bytes = usize::try_from(reader.position()).expect("it is in memory");
                (changes.database, changes.ignored) = (selected, ignored);
                complete = commands.len();
            }
        }
        commands.truncate(complete);
        Ok(Changes { commands, ..changes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(commands: &[&str]) -> Vec<u8> {
        let encode = |text: &&str| super::super::super::client::encode(&text.split(' ').collect::<Vec<_>>());
        commands.iter().flat_map(encode).collect()
    }

    #[test]
    fn only_complete_commands_and_transactions_are_applied() {
        let input =
            encoded(&["SELECT 3", "SET a 1", "PING", "MULTI", "SET b 2", "SELECT 4", "SET c 3", "EXEC"]);
        let complete = encoded(&["SELECT 3", "SET a 1", "PING"]).len();
        let texts = |changes: &Changes| {
            let text = |words: &Words| String::from_utf8(words.join(&b' ')).expect("text");
            changes.commands.iter().map(text).collect::<Vec<_>>()
        };
        for cut in [complete, complete + 5, input.len() - 1] {
            let changes = Changes::read(&input[..cut], 0).expect("valid commands");
            assert_eq!((changes.bytes, changes.database), (complete, 3));
            assert_eq!(texts(&changes), ["SELECT 3", "SET a 1"]);
        }
        let changes = Changes::read(&input, 0).expect("valid commands");
        assert_eq!((changes.bytes, changes.database), (input.len(), 4));
        assert_eq!(texts(&changes)[2..], ["SET b 2", "SELECT 4", "SET c 3"]);
        assert_eq!(Changes::read(&input[..4], 0).expect("an incomplete command").bytes, 0);
        assert!(Changes::read(b"garbage\r\n", 0).is_err());
    }

    #[test]
    fn transactions_have_a_limited_length() {
        let length = |command: &[&[u8]]| transaction_length(&vec![words(command); 2_000]);
        assert_eq!(length(&[b"INCR", b"a"]), COMMANDS_MAX);
        assert_eq!(length(&[b"SET", b"a", &vec![b'x'; COMMAND_BYTES / 2]]), 1);
        assert_eq!(length(&[b"SET", b"a", &vec![b'x'; COMMAND_BYTES * 2]]), 1);
        assert_eq!(length(&[b"swapdb", b"0", b"1"]), 32);
        assert_eq!(transaction_length(&[]), 0);
    }

    #[test]
    fn the_progress_is_restored() {
        let offset = Offset { id: "abc".to_owned(), bytes: 7 };
        let progress = Progress { offset, database: 2, done: 3 };
        assert_eq!(Progress::decode(&progress.encode()), Some(progress));
        assert_eq!(Progress::decode(LOADING), None);
    }
}
