//! `quorate cli`: sends commands from the arguments, from stdin or from a prompt, and prints the replies. It
//! behaves like redis-cli. Under that name, it also has the exit codes and the messages of redis-cli.

mod bulk;
mod input;
mod line_editor;
mod options;
mod rdb;
mod redirection;
mod reply_mode;
mod reply_text;
mod reports;
mod syntax;
mod url;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use clap::ArgMatches;
use line_editor::LineEditor;
pub use options::command;
use options::{Mode, ReplOptions};
use quorate_client::{Access, Aggregate, Client, Reply, Value, encode};
use quorate_console::{EXIT_FAILED, Failure, arguments, print, show, show_bytes, stdout_is_terminal};
use quorate_net::Address;
use quorate_wire::resp::words_of;
use reply_mode::ReplyMode;
use reply_text::Format;

/// Which program the messages and the exit codes are those of.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Manner {
    Quorate,
    /// An error reply is no failure, unless `-e` is set. Then it goes to stderr, and ends the program.
    RedisCli {
        stops_at_error: bool,
    },
}

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    if options::asks_for_help(matches) {
        return show(&arguments::help(command(), "quorate cli"));
    }
    let options = ReplOptions::of(matches).map_err(|message| Failure::usage_of("cli", message))?;
    if options.warns_of_password {
        eprintln!(
            "Warning: other users can see a password in -a or -u; prefer QUORATE_PASSWORD or --password-file"
        );
    }
    run_in_manner(options, Manner::Quorate)
}

/// Runs the command under the name `redis-cli` or `valkey-cli`. Every failure has the exit code 1, which is
/// also the only one that a health check of Docker may have.
pub fn run_as_redis_cli(name: &str, words: &[OsString]) -> ExitCode {
    let run = || {
        let usage = |message| Failure::usage_of("cli", message);
        let matches = arguments::parse(options::redis_cli_command(), words).map_err(usage)?;
        if options::asks_for_help(&matches) {
            return show(&arguments::help(options::redis_cli_command(), name));
        }
        let options = ReplOptions::of(&matches).map_err(usage)?;
        if options.warns_of_password {
            eprintln!(
                "Warning: Using a password with '-a' or '-u' option on the command line interface may not be \
                 safe."
            );
        }
        run_in_manner(options, Manner::RedisCli { stops_at_error: matches.get_flag("errors") })
    };
    run().unwrap_or_else(|failure| {
        eprintln!("{}", failure.message);
        ExitCode::from(EXIT_FAILED)
    })
}

fn run_in_manner(options: ReplOptions, manner: Manner) -> Result<ExitCode, Failure> {
    let format = options.format.unwrap_or(if stdout_is_terminal() { Format::Typed } else { Format::Raw });
    let mut access = options.access.read(&options.addresses)?;
    if manner != Manner::Quorate {
        // Health checks often have the certificate of the server itself in --cacert.
        access.tls = options.access.read_for_source(&options.addresses[0])?.tls;
    }
    let ReplOptions { addresses, database, is_resp3, follows_moved, interval, mode, .. } = options;
    let (client, transaction, reply_mode, has_failed) = (None, None, ReplyMode::On, false);
    let mut repl = Repl {
        client,
        addresses,
        access,
        database,
        is_resp3,
        follows_moved,
        is_watching: false,
        transaction,
        reply_mode,
        format,
        has_failed,
        manner,
    };
    let period = if interval.is_zero() { Duration::from_secs(1) } else { interval };
    match mode {
        Mode::Command { mut words, reads_stdin, count } => {
            words.extend(reads_stdin.then(input::read_all).transpose()?);
            repl.repeat(&words, count, interval)?;
        }
        Mode::Scan(options) => repl.has_failed = !bulk::scan(&mut repl, &options, interval)?,
        Mode::BigKeys(options) => repl.has_failed = !reports::big_keys(&mut repl, &options, interval)?,
        Mode::Statistics => reports::statistics(&mut repl, period)?,
        Mode::Latency => reports::latency(&mut repl, period)?,
        Mode::Pipe => repl.has_failed = !bulk::pipe(repl.client()?)?,
        Mode::Rdb(file) => rdb::download(repl.take_client()?, &file)?,
        Mode::Lines => {
            repl.connect()?;
            if io::stdin().is_terminal() {
                return repl.run_prompt();
            }
            repl.run_script()?;
        }
    }
    repl.await_unanswered()?;
    Ok(if repl.has_failed { ExitCode::from(EXIT_FAILED) } else { ExitCode::SUCCESS })
}

struct Repl {
    /// The connection. `None` after it was closed or lost.
    client: Option<Client>,
    /// The addresses of the nodes. The first one is that of the connection.
    addresses: Vec<Address>,
    access: Access,
    /// The database that was selected. A new connection selects it again.
    database: Option<String>,
    /// Whether the connection uses RESP3. Then a new connection does, too.
    is_resp3: bool,
    follows_moved: bool,
    /// Whether the connection watches keys.
    is_watching: bool,
    /// For each command since MULTI: the database that it selects, if it is SELECT. `None` outside of a
    /// transaction.
    transaction: Option<Vec<Option<String>>>,
    reply_mode: ReplyMode,
    format: Format,
    /// Whether there was an error reply.
    has_failed: bool,
    manner: Manner,
}

impl Repl {
    /// The connection, which is opened if necessary.
    fn client(&mut self) -> Result<&mut Client, Failure> {
        if self.client.is_none() {
            self.connect()?;
        }
        Ok(self.client.as_mut().expect("it is connected"))
    }

    /// Like [`Repl::client`], for a caller that uses another protocol afterwards.
    fn take_client(&mut self) -> Result<Client, Failure> {
        self.client()?;
        Ok(self.client.take().expect("it is connected"))
    }

    /// Connects to the first node that can be reached, and selects the same database as on the previous
    /// connection.
    fn connect(&mut self) -> Result<(), Failure> {
        let mut result = self.connect_to_first();
        for _ in 1..self.addresses.len() {
            if result.is_ok() {
                break;
            }
            self.addresses.rotate_left(1);
            result = self.connect_to_first();
        }
        result
    }

    /// Connects to the first entry of `addresses` only, and selects the database. A transaction of the
    /// previous connection is forgotten.
    fn connect_to_first(&mut self) -> Result<(), Failure> {
        (self.transaction, self.is_watching, self.reply_mode) = (None, false, ReplyMode::On);
        let address = &self.addresses[0];
        let failure = |error| Failure::io(format!("cannot connect to {address}: {error}"));
        let mut client = match self.manner {
            Manner::Quorate => Client::connect(address, &self.access, None).map_err(failure)?,
            Manner::RedisCli { .. } => {
                let (client, is_accepted) = connect_as_redis_cli(address, &self.access)?;
                if !is_accepted {
                    self.client = Some(client);
                    return Ok(());
                }
                client
            }
        };
        if let Some(database) = &self.database
            && let Reply::Error(error) = client.request(&["SELECT", database]).map_err(failure)?
        {
            let error = String::from_utf8_lossy(&error);
            return Err(Failure::io(format!("cannot use database {database}: {error}")));
        }
        if self.is_resp3 {
            let reply = client.send(&encode(&["HELLO", "3"])).and_then(|()| client.receive());
            if let Some(error) = reply.map_err(failure)?.error() {
                return Err(Failure::io(format!("cannot use RESP3: {}", String::from_utf8_lossy(error))));
            }
        }
        self.client = Some(client);
        Ok(())
    }

    /// Executes a command `count` times, or until stdout is closed.
    fn repeat(&mut self, command: &[Vec<u8>], count: u64, interval: Duration) -> Result<(), Failure> {
        for remaining in (0..count).rev() {
            if !self.execute(command)? || remaining == 0 {
                break;
            }
            thread::sleep(interval);
        }
        Ok(())
    }

    /// Sends a command and prints all replies. After SUBSCRIBE, prints messages until the connection is
    /// closed. Returns `false` if stdout is closed.
    fn execute(&mut self, command: &[Vec<u8>]) -> Result<bool, Failure> {
        if command[0].eq_ignore_ascii_case(b"help") {
            let text = syntax::help(&command[1..]);
            self.has_failed |= text.is_none();
            return show_bytes(text.as_deref().unwrap_or("There is no such command or group.\n").as_bytes());
        }
        self.client()?;
        let was_off = self.reply_mode == ReplyMode::Off;
        if !self.reply_mode.advance(command, self.transaction.is_some()) {
            return self.send(command).map(|()| true);
        }
        let is_shutdown = self.manner != Manner::Quorate && command[0].eq_ignore_ascii_case(b"shutdown");
        let reply = match self.request_from_owner(command) {
            // The server closes the connection instead of a reply.
            Err(_) if is_shutdown => return Ok(true),
            reply => reply?,
        };
        if command[0].eq_ignore_ascii_case(b"quit") {
            self.client = None;
        }
        self.note_reply(command, &reply);
        let is_error = reply.error().is_some();
        match (self.manner, reply.error()) {
            (Manner::Quorate, _) => self.has_failed |= is_error,
            (Manner::RedisCli { stops_at_error: true }, Some(error)) => {
                return Err(Failure::io(String::from_utf8_lossy(error)));
            }
            (Manner::RedisCli { .. }, _) => {}
        }
        if is_error && was_off {
            self.reply_mode = ReplyMode::Off;
        }
        let format = if reply_text::is_report(command) && !is_error { Format::Raw } else { self.format };
        let mut is_open = show_bytes(&format.text(&reply))?;
        let further_replies =
            if is_error || self.transaction.is_some() { 0 } else { further_replies(command) };
        for _ in 0..further_replies {
            let Some(client) = self.client.as_mut().filter(|_| is_open) else { break };
            let reply = client.receive().map_err(|error| {
                self.client = None;
                Failure::io(format!("lost the connection to {}: {error}", self.addresses[0]))
            })?;
            is_open = show_bytes(&format.text(&reply))?;
        }
        Ok(is_open)
    }

    /// Sends a command that gets no reply.
    fn send(&mut self, command: &[Vec<u8>]) -> Result<(), Failure> {
        let sent = self.client()?.send(&encode(command));
        if sent.is_err() || command[0].eq_ignore_ascii_case(b"quit") {
            self.client = None;
        }
        sent.map_err(|error| Failure::io(format!("lost the connection to {}: {error}", self.addresses[0])))
    }

    /// Waits until the node has executed the commands without replies, so that the program does not end
    /// earlier.
    fn await_unanswered(&mut self) -> Result<(), Failure> {
        if self.client.is_some() && self.reply_mode != ReplyMode::On {
            self.request(&[b"RESET".to_vec()])?;
        }
        Ok(())
    }

    /// Sends a command and returns its first reply. Messages of `CLIENT TRACKING` can arrive before it. As in
    /// redis-cli, the raw format omits them.
    fn request(&mut self, command: &[Vec<u8>]) -> Result<Value, Failure> {
        let is_formatted = self.format == Format::Typed;
        let client = self.client()?;
        let mut reply = client.send(&encode(command)).and_then(|()| client.receive());
        while let Some(message) = reply.as_ref().ok().filter(|reply| reply.is_invalidation()) {
            if is_formatted {
                show_bytes(&reply_text::invalidation(message))?;
            }
            reply = client.receive();
        }
        reply.map_err(|error| {
            self.client = None;
            let address = &self.addresses[0];
            Failure::io(format!("no reply from {address}, the command may have been executed: {error}"))
        })
    }

    /// Remembers the protocol, whether a transaction is open, and which database is selected.
    fn note_reply(&mut self, command: &[Vec<u8>], reply: &Value) {
        let name = command[0].to_ascii_lowercase();
        let selected = command.get(1).filter(|_| name == b"select");
        let selected = selected.map(|database| String::from_utf8_lossy(database).into_owned());
        match name.as_slice() {
            b"watch" => self.is_watching |= reply.error().is_none(),
            b"exec" | b"discard" => self.is_watching &= self.transaction.is_none(),
            b"unwatch" | b"reset" => self.is_watching = false,
            _ => {}
        }
        match (name.as_slice(), reply) {
            (_, Value::Plain(Reply::Status(status))) if status == b"QUEUED" => {
                self.transaction.get_or_insert_default().push(selected);
            }
            (b"select", Value::Plain(Reply::Status(_))) => self.database = selected,
            (b"multi", Value::Plain(Reply::Status(_))) => self.transaction = Some(Vec::new()),
            (b"hello", Value::Aggregate(kind, _)) => self.is_resp3 = *kind == Aggregate::Map,
            (b"exec", Value::Aggregate(_, replies)) => {
                let queued = self.transaction.take().unwrap_or_default();
                let executed = queued.into_iter().zip(replies).filter(|(_, reply)| reply.error().is_none());
                if let Some(database) = executed.rev().find_map(|(selected, _)| selected) {
                    self.database = Some(database);
                }
            }
            (b"exec" | b"discard", _) => self.transaction = None,
            (b"reset", _) => (self.database, self.transaction, self.is_resp3) = (None, None, false),
            _ => {}
        }
    }

    /// Executes the commands on stdin, one per line, until stdin ends or stdout is closed.
    fn run_script(&mut self) -> Result<(), Failure> {
        input::skip_byte_order_mark(&mut io::stdin().lock())?;
        while let Some(line) = input::read_line(&mut io::stdin().lock())? {
            match words_of(&line) {
                None => {
                    self.has_failed |= self.manner == Manner::Quorate;
                    print("Invalid argument(s)\n")?;
                }
                Some(command) if command.is_empty() => {}
                Some(command) => {
                    if !self.execute(&command)? {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    /// Reads and executes commands interactively. Errors do not end the prompt.
    fn run_prompt(&mut self) -> Result<ExitCode, Failure> {
        let mut editor = LineEditor::new()?;
        loop {
            // The prompt shows the address without `tcp:`, as redis-cli does.
            let address = self.addresses[0].to_string();
            let address = address.split_once(':').map_or("", |(_, address)| address);
            let state = match (&self.client, &self.transaction) {
                (None, _) => "(not connected)",
                (Some(_), Some(_)) => "(TX)",
                (Some(_), None) => "",
            };
            let database = self.database.as_ref().filter(|database| *database != "0");
            let database = database.map_or_else(String::new, |database| format!("[{database}]"));
            let Some(line) = editor.read(&format!("{address}{database}{state}> "))? else { break };
            let Some(command) = words_of(line.as_bytes()) else {
                print("Invalid argument(s)\n")?;
                continue;
            };
            let Some(name) = command.first().map(|word| word.to_ascii_lowercase()) else { continue };
            match name.as_slice() {
                b"exit" | b"quit" => return Ok(ExitCode::SUCCESS),
                _ => match self.execute(&command) {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(failure) => print(&format!("Error: {}\n", failure.message))?,
                },
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Connects and authenticates. Also returns whether the password was accepted: redis-cli reports a wrong one,
/// and sends its command nevertheless.
fn connect_as_redis_cli(address: &Address, access: &Access) -> Result<(Client, bool), Failure> {
    let failure = |error: io::Error| {
        let (address, error) = (address.to_string(), error.to_string());
        let place = address.split_once(':').unwrap_or_default().1;
        let reason = error.split(" (os error").next().unwrap_or_default();
        Failure::io(format!("Could not connect to Redis at {place}: {reason}"))
    };
    let mut client = Client::open(address, &access.tls, None).map_err(failure)?;
    let reply = access.login.as_ref().map(|login| client.authenticate(login)).transpose().map_err(failure)?;
    let error = reply.as_ref().and_then(Reply::error);
    error.inspect(|error| eprintln!("AUTH failed: {}", String::from_utf8_lossy(error)));
    Ok((client, error.is_none()))
}

/// How many replies to a command follow the first one. UNSUBSCRIBE has a reply for each channel. After
/// SUBSCRIBE and MONITOR, messages arrive until the connection is closed.
fn further_replies(command: &[Vec<u8>]) -> usize {
    match command[0].to_ascii_lowercase().as_slice() {
        b"subscribe" | b"psubscribe" | b"ssubscribe" | b"monitor" => usize::MAX,
        b"unsubscribe" | b"punsubscribe" | b"sunsubscribe" => command.len().saturating_sub(2),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn lines_are_split_as_in_redis_cli() {
        let words = |line: &str| {
            let words = words_of(line.as_bytes())?;
            Some(words.into_iter().map(|word| String::from_utf8(word).unwrap()).collect::<Vec<_>>())
        };
        assert_eq!(words("set a 1\n").unwrap(), ["set", "a", "1"]);
        assert_eq!(words("  set 'a b' \"\\x41\\n\"").unwrap(), ["set", "a b", "A\n"]);
        assert_eq!(words("*3 x").unwrap(), ["*3", "x"]);
        let long = "x".repeat(1 << 20);
        assert_eq!(words(&format!("set a {long}")).unwrap(), ["set", "a", &long]);
        for empty in ["\n", "", " \r\n"] {
            assert_eq!(words(empty), Some(Vec::new()));
        }
        assert_eq!(words("set \"a"), None);
        assert_eq!(words("set 'a'b"), None);
    }

    #[test]
    fn a_transaction_selects_a_database_only_when_it_is_executed() {
        let path = std::env::temp_dir().join(format!("quorate-repl-{}", std::process::id()));
        let _listener = UnixListener::bind(&path).unwrap();
        let mut repl = Repl {
            client: None,
            addresses: vec![format!("unix:{}", path.display()).parse().unwrap()],
            access: Access::default(),
            database: None,
            is_resp3: false,
            follows_moved: false,
            is_watching: false,
            transaction: None,
            reply_mode: ReplyMode::On,
            format: Format::Raw,
            has_failed: false,
            manner: Manner::Quorate,
        };
        let [ok, queued] = ["OK", "QUEUED"].map(|text| Value::Plain(Reply::Status(text.into())));
        let array = |elements| Value::Aggregate(Aggregate::Array, elements);
        let note = |repl: &mut Repl, line: &str, reply: &Value| {
            repl.note_reply(&words_of(line.as_bytes()).unwrap(), reply);
        };
        note(&mut repl, "multi", &ok);
        note(&mut repl, "select 3", &queued);
        // The connection is lost, and with it the transaction.
        repl.connect().unwrap();
        note(&mut repl, "multi", &ok);
        note(&mut repl, "exec", &array(Vec::new()));
        assert_eq!(repl.database, None);
        note(&mut repl, "multi", &ok);
        for line in ["select 1", "get a", "select x"] {
            note(&mut repl, line, &queued);
        }
        assert_eq!(repl.database, None);
        note(
            &mut repl,
            "exec",
            &array(vec![ok, Value::Plain(Reply::Nil), Value::Plain(Reply::Error(b"ERR".to_vec()))]),
        );
        assert_eq!((repl.database.as_deref(), repl.transaction), (Some("1"), None));
        std::fs::remove_file(path).unwrap();
    }
}
