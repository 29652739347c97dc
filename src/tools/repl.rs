//! `quorate cli`: sends commands from the arguments, from stdin or from a prompt, and prints the replies. It
//! behaves like redis-cli.

use std::ffi::OsString;
use std::io::{
    BufRead, IsTerminal, {self},
};
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;

use quorate_client::{Access, AccessOptions, Client, Reply, default_addresses, parse_addresses};
use quorate_console::{EXIT_FAILED, Failure, show, show_bytes, stdout_is_terminal, wrong_argument};
use quorate_net::Address;
use quorate_wire::resp::words_of;

use super::line_editor::LineEditor;
use super::reply_text;

/// The help text.
pub const HELP: &str = "\
quorate cli: send commands to a node and print the replies

Usage: quorate cli [OPTIONS] [COMMAND...]

  quorate cli set greeting hello        one command
  quorate cli < commands.txt            one command per line
  quorate cli                           a prompt, on a terminal

Options:
  --connect ADDRESS  the node: unix:PATH, tcp:HOST:PORT or tls:HOST:PORT; or set QUORATE_CONNECT
                     (default: tcp:127.0.0.1:6379). Of several addresses, separated by commas, the
                     first one that can be reached is used
  --tls-ca FILE      for tls: addresses: certificates of the trusted CAs
  --tls-cert FILE    certificate of this client, if the node requires one
  --tls-key FILE     private key of --tls-cert
  -n NUMBER          use this database (default: 0)
  --raw              print replies without quotes and types (default unless stdout is a terminal)
  --no-raw           print replies with quotes and types (default if stdout is a terminal)
  --user NAME        authenticate as this user (default: 'default', if there is a password)
  --password-file FILE
                     file with the password; or set QUORATE_PASSWORD
  --help             show this text

After SUBSCRIBE, messages are printed until you press Ctrl-C.

The prompt completes commands with the tab key, and stores them in ~/.quorate_history, except for
those with passwords.

In commands from stdin and at the prompt, \"double quotes\" may contain \\n, \\r, \\t, \\a, \\b and \\xHH;
'single quotes' have no escapes.

Exit codes: 0 success, 1 an error reply, 64 invalid arguments, 74 connection failed or lost
";

#[derive(Debug)]
struct ReplOptions {
    addresses: Vec<Address>,
    access: AccessOptions,
    /// The database to select.
    database: Option<String>,
    /// Whether to print types and quotes. `None`: only if stdout is a terminal.
    is_formatted: Option<bool>,
    is_help: bool,
    /// Empty if commands come from stdin.
    command: Vec<Vec<u8>>,
}

/// Runs the command.
pub fn run(arguments: Vec<OsString>) -> Result<ExitCode, Failure> {
    let options = ReplOptions::parse(arguments)?;
    if options.is_help {
        return show(HELP);
    }
    let is_formatted = options.is_formatted.unwrap_or_else(stdout_is_terminal);
    let access = options.access.read(&options.addresses)?;
    let ReplOptions { addresses, database, .. } = options;
    let (client, transaction, has_failed) = (None, None, false);
    let mut repl = Repl { client, addresses, access, database, transaction, is_formatted, has_failed };
    repl.connect()?;
    if !options.command.is_empty() {
        repl.execute(&options.command)?;
    } else if io::stdin().is_terminal() {
        return repl.run_prompt();
    } else {
        repl.run_script()?;
    }
    Ok(if repl.has_failed { ExitCode::from(EXIT_FAILED) } else { ExitCode::SUCCESS })
}

impl ReplOptions {
    fn parse(arguments: Vec<OsString>) -> Result<ReplOptions, Failure> {
        use lexopt::prelude::{Long, Short, Value, ValueExt};
        let usage = |message: String| Failure::usage_of("cli", message);
        let wrong = |error: lexopt::Error| wrong_argument("cli", HELP, &error);
        let (addresses, access) = (Vec::new(), AccessOptions::default());
        let (database, is_formatted, is_help, command) = (None, None, false, Vec::new());
        let mut options = ReplOptions { addresses, access, database, is_formatted, is_help, command };
        let mut parser = lexopt::Parser::from_args(arguments);
        while let Some(argument) = parser.next().map_err(wrong)? {
            match argument {
                Long("connect") => {
                    let text = parser.value().and_then(ValueExt::string).map_err(wrong)?;
                    options.addresses = parse_addresses(&text).map_err(usage)?;
                }
                Short('n') => {
                    options.database = Some(parser.value().and_then(ValueExt::string).map_err(wrong)?);
                }
                Long("raw") => options.is_formatted = Some(false),
                Long("no-raw") => options.is_formatted = Some(true),
                Long("help") | Short('h') => options.is_help = true,
                Long(name) => {
                    let name = name.to_owned();
                    if !options.access.parse(&name, &mut parser).map_err(wrong)? {
                        return Err(wrong(Long(&name).unexpected()));
                    }
                }
                Value(name) => {
                    // All further arguments belong to the command, even if they start with a dash.
                    options.command.push(name.into_vec());
                    options.command.extend(parser.raw_args().map_err(wrong)?.map(OsStringExt::into_vec));
                }
                other => return Err(wrong(other.unexpected())),
            }
        }
        if options.addresses.is_empty() {
            options.addresses = default_addresses().map_err(usage)?;
        }
        Ok(options)
    }
}

struct Repl {
    /// The connection. `None` after it was closed or lost.
    client: Option<Client>,
    /// The addresses of the nodes. The first one is that of the connection.
    addresses: Vec<Address>,
    access: Access,
    /// The database that was selected. A new connection selects it again.
    database: Option<String>,
    /// For each command since MULTI: the database that it selects, if it is SELECT. `None` outside of a
    /// transaction.
    transaction: Option<Vec<Option<String>>>,
    is_formatted: bool,
    /// Whether there was an error reply.
    has_failed: bool,
}

impl Repl {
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
        self.transaction = None;
        let address = &self.addresses[0];
        let failure = |error| Failure::io(format!("cannot connect to {address}: {error}"));
        let mut client = Client::connect(address, &self.access, None).map_err(failure)?;
        if let Some(database) = &self.database
            && let Reply::Error(error) = client.request(&["SELECT", database]).map_err(failure)?
        {
            let error = String::from_utf8_lossy(&error);
            return Err(Failure::io(format!("cannot use database {database}: {error}")));
        }
        self.client = Some(client);
        Ok(())
    }

    /// Sends a command and prints all replies. After SUBSCRIBE, prints messages until the connection is
    /// closed. Returns `false` if stdout is closed.
    fn execute(&mut self, command: &[Vec<u8>]) -> Result<bool, Failure> {
        if self.client.is_none() {
            self.connect()?;
        }
        let client = self.client.as_mut().expect("it is connected");
        let reply = client.request(command).map_err(|error| {
            self.client = None;
            let address = &self.addresses[0];
            Failure::io(format!("no reply from {address}, the command may have been executed: {error}"))
        })?;
        if command[0].eq_ignore_ascii_case(b"quit") {
            self.client = None;
        }
        self.note_reply(command, &reply);
        self.has_failed |= reply.is_error();
        let is_formatted = self.is_formatted && (!reply_text::is_report(command) || reply.is_error());
        let to_text = if is_formatted { reply_text::formatted } else { reply_text::raw };
        let mut is_open = show_bytes(&to_text(&reply))?;
        let further_replies = if let Reply::Array(_) = reply { further_replies(command) } else { 0 };
        for _ in 0..further_replies {
            let Some(client) = self.client.as_mut().filter(|_| is_open) else { break };
            let reply = client.receive().map_err(|error| {
                self.client = None;
                Failure::io(format!("lost the connection to {}: {error}", self.addresses[0]))
            })?;
            is_open = show_bytes(&to_text(&reply))?;
        }
        Ok(is_open)
    }

    /// Remembers whether a transaction is open, and which database is selected.
    fn note_reply(&mut self, command: &[Vec<u8>], reply: &Reply) {
        let name = command[0].to_ascii_lowercase();
        let selected = command.get(1).filter(|_| name == b"select");
        let selected = selected.map(|database| String::from_utf8_lossy(database).into_owned());
        match (name.as_slice(), reply) {
            (_, Reply::Status(status)) if status == b"QUEUED" => {
                self.transaction.get_or_insert_default().push(selected);
            }
            (b"select", Reply::Status(_)) => self.database = selected,
            (b"multi", Reply::Status(_)) => self.transaction = Some(Vec::new()),
            (b"exec", Reply::Array(replies)) => {
                let queued = self.transaction.take().unwrap_or_default();
                let executed = queued.into_iter().zip(replies).filter(|(_, reply)| !reply.is_error());
                if let Some(database) = executed.rev().find_map(|(selected, _)| selected) {
                    self.database = Some(database);
                }
            }
            (b"exec" | b"discard", _) => self.transaction = None,
            (b"reset", _) => (self.database, self.transaction) = (None, None),
            _ => {}
        }
    }

    /// Executes the commands on stdin, one per line, until stdin ends or stdout is closed.
    fn run_script(&mut self) -> Result<(), Failure> {
        while let Some(line) = read_line()? {
            match words_of(&line) {
                None => {
                    self.has_failed = true;
                    show("Invalid argument(s)\n")?;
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
                show("Invalid argument(s)\n")?;
                continue;
            };
            let Some(name) = command.first().map(|word| word.to_ascii_lowercase()) else { continue };
            match name.as_slice() {
                b"exit" | b"quit" => return Ok(ExitCode::SUCCESS),
                b"help" => drop(show("Enter a Redis command such as 'set a 1', or 'exit'.\n")?),
                _ => match self.execute(&command) {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(failure) => drop(show(&format!("Error: {}\n", failure.message))?),
                },
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// How many replies to a command follow the first one. UNSUBSCRIBE has a reply for each channel. After
/// SUBSCRIBE, messages arrive until the connection is closed.
fn further_replies(command: &[Vec<u8>]) -> usize {
    match command[0].to_ascii_lowercase().as_slice() {
        b"subscribe" | b"psubscribe" | b"ssubscribe" => usize::MAX,
        b"unsubscribe" | b"punsubscribe" | b"sunsubscribe" => command.len().saturating_sub(2),
        _ => 0,
    }
}

fn read_line() -> Result<Option<Vec<u8>>, Failure> {
    let mut line = Vec::new();
    let length = io::stdin().lock().read_until(b'\n', &mut line);
    let length = length.map_err(|error| Failure::io(format!("cannot read from stdin: {error}")))?;
    Ok((length > 0).then_some(line))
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
            transaction: None,
            is_formatted: false,
            has_failed: false,
        };
        let [ok, queued] = ["OK", "QUEUED"].map(|text| Reply::Status(text.into()));
        let note = |repl: &mut Repl, line: &str, reply: &Reply| {
            repl.note_reply(&words_of(line.as_bytes()).unwrap(), reply);
        };
        note(&mut repl, "multi", &ok);
        note(&mut repl, "select 3", &queued);
        // The connection is lost, and with it the transaction.
        repl.connect().unwrap();
        note(&mut repl, "multi", &ok);
        note(&mut repl, "exec", &Reply::Array(Vec::new()));
        assert_eq!(repl.database, None);
        note(&mut repl, "multi", &ok);
        for line in ["select 1", "get a", "select x"] {
            note(&mut repl, line, &queued);
        }
        assert_eq!(repl.database, None);
        note(&mut repl, "exec", &Reply::Array(vec![ok, Reply::Nil, Reply::Error(b"ERR".to_vec())]));
        assert_eq!((repl.database.as_deref(), repl.transaction), (Some("1"), None));
        std::fs::remove_file(path).unwrap();
    }

    #[test]
    fn options_end_where_the_command_begins() {
        let parse = |line: &str| ReplOptions::parse(line.split(' ').map(OsString::from).collect());
        let options = parse("--connect unix:/a --raw decrby --raw -5").unwrap();
        assert_eq!(options.addresses[0].to_string(), "unix:/a");
        assert_eq!(options.is_formatted, Some(false));
        assert_eq!(options.command, [&b"decrby"[..], b"--raw", b"-5"]);
        assert!(parse("--connect 7000 ping").is_err());
        assert!(parse("--nonsense").is_err());
        assert_eq!(ReplOptions::parse(Vec::new()).unwrap().addresses[0].to_string(), "tcp:127.0.0.1:6379");
    }
}
