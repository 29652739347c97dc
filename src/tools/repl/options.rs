//! The command line of `quorate cli`. It has the options of the other tools, and those of redis-cli.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;
use std::{env, fs};

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command, value_parser};
use quorate_client::AccessOptions;
use quorate_console::arguments::{self, operand, option, parse_number, switch, value, values};
use quorate_console::password::PASSWORD_VARIABLE;
use quorate_net::Address;

use super::reply_text::Format;
use super::url::RedisUrl;
use crate::options::{addresses, connect, seconds};

const DESCRIPTION: &str = "\
Examples:
  quorate cli set greeting hello        one command
  quorate cli < commands.txt            one command per line
  quorate cli                           a prompt, on a terminal
  quorate cli help set                  the syntax of a command, or of a group such as @list";

const NOTES: &str = "\
After SUBSCRIBE and MONITOR, messages are printed until you press Ctrl-C.

Without another password, that in REDISCLI_AUTH or VALKEYCLI_AUTH is used.

The prompt shows the syntax of commands, completes them with the tab key, and stores them in \
~/.quorate_history, except for those with passwords.

In commands from stdin and at the prompt, \"double quotes\" may contain \\n, \\r, \\t, \\a, \\b and \\xHH; \
'single quotes' have no escapes.

Exit codes: 0 success, 1 an error reply or an invalid command, 64 invalid arguments, 74 connection failed \
or lost";

const FORMATS: [(&str, Format); 4] =
    [("raw", Format::Raw), ("no-raw", Format::Typed), ("csv", Format::Csv), ("json", Format::Json)];

/// The options that take the place of a command.
const MODES: [&str; 6] = ["scan", "bigkeys", "stat", "latency", "pipe", "rdb"];

/// The command line.
pub fn command() -> Command {
    let words = operand("command", "COMMAND", "a command and its arguments, which can begin with a dash");
    let raw = "print replies without quotes and types (default unless stdout is a terminal)";
    let no_raw = "print replies with quotes and types (default if stdout is a terminal)";
    let repeat = "execute the command N times; -1: until it is interrupted";
    let pipe = "send the requests on stdin, in RESP or one per line, without waiting for each reply";
    arguments::command("cli", "send commands to a node and print the replies")
        .before_help(DESCRIPTION)
        .mut_arg("help", |help| help.short(None).action(ArgAction::SetTrue))
        .args([
            words.value_parser(value_parser!(OsString)).num_args(1..).trailing_var_arg(true),
            switch("raw", raw).overrides_with("no-raw"),
            switch("no-raw", no_raw),
            switch("csv", "print each reply as a row of values").overrides_with_all(["raw", "no-raw"]),
            switch("json", "print replies as JSON; implies -3").overrides_with_all(["raw", "no-raw", "csv"]),
            letter('2', switch("resp2", "use RESP2 (default)")).overrides_with("resp3"),
            letter('3', switch("resp3", "use RESP3")),
            letter('x', switch("stdin", "read the last argument from stdin")),
            letter('r', option("repeat", "N", repeat))
                .value_parser(|text: &str| parse_number("-r", text, &(-1..=i64::MAX))),
            seconds("interval", 0.0, "time between repetitions, or between the requests of --scan")
                .short('i'),
            switch("scan", "list the keys of all shards"),
            switch("bigkeys", "like --scan, but print the largest key and the totals of each type"),
            switch("stat", "print the numbers of keys, clients and requests every second, or as -i says"),
            switch("latency", "measure PING in ms; without a terminal for a second, or as -i says"),
            option("pattern", "PATTERN", "with --scan: only keys that match")
                .value_parser(value_parser!(OsString)),
            option("count", "N", "with --scan: keys per request (default: 1000)"),
            switch("pipe", pipe),
            option("rdb", "FILE", "write all keys and functions to an RDB file; -: to stdout"),
            option("eval", "FILE", "run a Lua script; COMMAND is its keys, a comma, and its arguments")
                .conflicts_with_all(MODES),
            letter('c', switch("cluster", "follow MOVED to other shards, except after MULTI or WATCH")),
            letter('e', switch("errors", "has no effect: an error reply always causes exit code 1")),
        ])
        .group(ArgGroup::new("mode").arg("command").args(MODES))
        .args(connection_arguments().map(|argument| argument.help_heading("Connection")))
        .args(AccessOptions::arguments())
        .mut_arg("tls-ca", |ca| ca.visible_alias("cacert"))
        .mut_arg("tls-cert", |certificate| certificate.visible_alias("cert"))
        .mut_arg("tls-key", |key| key.visible_alias("key"))
        .next_help_heading("Access")
        .args([
            option("pass", "PASSWORD", "the password, which other users of this machine can then see")
                .short('a')
                .value_parser(value_parser!(OsString)),
            switch("no-auth-warning", "do not warn of a password on the command line"),
        ])
        .after_help(NOTES)
}

/// The command line under the name `redis-cli`.
pub(super) fn redis_cli_command() -> Command {
    let timeout = "has no effect: an attempt to connect ends after 2 seconds";
    command()
        .before_help(None::<&str>)
        .after_help("Exit codes: 0 success, or an error reply without -e, 1 any other failure")
        .mut_arg("errors", |errors| errors.help("exit with 1 after an error reply"))
        .arg(letter('t', option("timeout", "SECONDS", timeout)).help_heading("Connection"))
}

fn connection_arguments() -> [Arg; 7] {
    let url = "redis://[[USER:]PASSWORD@]HOST[:PORT][/DATABASE], or rediss://... for TLS";
    let host = "the host of the node (default: 127.0.0.1); without HOST: show this text";
    [
        connect("The first one that can be reached is used")
            .conflicts_with_all(["port", "socket", "url", "tls"]),
        operand("host", "HOST", host).short('h').num_args(0..=1),
        letter('p', option("port", "PORT", "the port of the node (default: 6379)"))
            .value_parser(|text: &str| parse_number("-p", text, &(0..=u16::MAX))),
        letter('s', option("socket", "PATH", "the Unix socket of the node; overrides -h and -p"))
            .conflicts_with("tls"),
        letter('u', option("url", "URL", url))
            .value_parser(RedisUrl::parse)
            .conflicts_with_all(["host", "port", "socket"]),
        switch("tls", "use TLS with -h, -p or -u"),
        letter('n', option("database", "NUMBER", "use this database (default: 0)")),
    ]
}

/// An option that has only a short name.
fn letter(name: char, argument: Arg) -> Arg {
    argument.long(None).short(name)
}

/// Whether there is a `--help`, or a `-h` without a host.
pub(super) fn asks_for_help(matches: &ArgMatches) -> bool {
    matches.get_flag("help") || (matches.contains_id("host") && value::<String>(matches, "host").is_none())
}

/// What `quorate cli` does.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// Executes the commands on stdin.
    Lines,
    Command {
        words: Vec<Vec<u8>>,
        /// Whether stdin is another argument.
        reads_stdin: bool,
        /// How often the command is executed.
        count: u64,
    },
    /// Lists keys. The words are the options of SCAN.
    Scan(Vec<Vec<u8>>),
    /// Finds the largest keys, with these options of SCAN.
    BigKeys(Vec<Vec<u8>>),
    Statistics,
    Latency,
    Pipe,
    /// Writes an RDB file with this name.
    Rdb(String),
}

#[derive(Debug)]
pub(super) struct ReplOptions {
    pub(super) addresses: Vec<Address>,
    pub(super) access: AccessOptions,
    /// The database to select.
    pub(super) database: Option<String>,
    pub(super) is_resp3: bool,
    /// Whether a command is sent again to the node that the reply `MOVED` names.
    pub(super) follows_moved: bool,
    /// `None`: with types and quotes only if stdout is a terminal.
    pub(super) format: Option<Format>,
    pub(super) warns_of_password: bool,
    /// The time between repeated requests.
    pub(super) interval: Duration,
    pub(super) mode: Mode,
}

impl ReplOptions {
    pub(super) fn of(matches: &ArgMatches) -> Result<ReplOptions, String> {
        // The parser cannot check this, because `-h` without a host asks for help.
        if matches.value_source("connect") == Some(ValueSource::CommandLine) && matches.contains_id("host") {
            return Err("--connect cannot be used with -h HOST".into());
        }
        let url = value::<RedisUrl>(matches, "url");
        let addresses = match redis_cli_address(matches, url.as_ref()) {
            Some(text) => vec![text.parse()?],
            None => addresses(matches)?,
        };
        let RedisUrl { user, password, database, .. } = url.unwrap_or_default();
        let password = bytes(matches, "pass").or(password);
        Ok(ReplOptions {
            addresses,
            warns_of_password: password.is_some() && !matches.get_flag("no-auth-warning"),
            access: AccessOptions::of(matches)
                .with_login(user, password.or_else(|| redis_cli_password(matches))),
            database: value(matches, "database").or(database),
            is_resp3: matches.get_flag("resp3") || matches.get_flag("json") && !matches.get_flag("resp2"),
            follows_moved: matches.get_flag("cluster"),
            format: FORMATS.into_iter().find(|(name, _)| matches.get_flag(name)).map(|(_, format)| format),
            interval: value(matches, "interval").unwrap_or_default(),
            mode: mode(matches)?,
        })
    }
}

fn bytes(matches: &ArgMatches, name: &str) -> Option<Vec<u8>> {
    value(matches, name).map(OsString::into_vec)
}

/// The password in the variable of redis-cli, unless there is one in a file or in our own variable.
fn redis_cli_password(matches: &ArgMatches) -> Option<Vec<u8>> {
    let has_other = matches.contains_id("password-file") || env::var_os(PASSWORD_VARIABLE).is_some();
    let mut passwords = ["REDISCLI_AUTH", "VALKEYCLI_AUTH"].into_iter().filter_map(env::var_os);
    passwords.find(|password| !has_other && !password.is_empty()).map(OsString::into_vec)
}

/// The address that the options of redis-cli describe. `None` if there are no such options.
fn redis_cli_address(matches: &ArgMatches, url: Option<&RedisUrl>) -> Option<String> {
    let is_tls = matches.get_flag("tls") || url.is_some_and(|url| url.is_tls);
    let scheme = if is_tls { "tls" } else { "tcp" };
    if let Some(path) = value::<String>(matches, "socket") {
        return Some(format!("unix:{path}"));
    }
    if let Some(url) = url {
        return Some(format!("{scheme}:{}", url.endpoint));
    }
    let (host, port) = (value::<String>(matches, "host"), value::<u16>(matches, "port"));
    if host.is_none() && port.is_none() && !is_tls {
        return None;
    }
    let (host, port) = (host.as_deref().unwrap_or("127.0.0.1"), port.unwrap_or(6379));
    Some(match host.parse::<std::net::Ipv6Addr>() {
        Ok(_) => format!("{scheme}:[{host}]:{port}"),
        Err(_) => format!("{scheme}:{host}:{port}"),
    })
}

fn mode(matches: &ArgMatches) -> Result<Mode, String> {
    let mut words: Vec<Vec<u8>> = values(matches, "command").into_iter().map(OsString::into_vec).collect();
    if let Some(file) = value::<String>(matches, "eval") {
        let script = fs::read(&file).map_err(|error| format!("cannot read {file}: {error}"))?;
        words = evaluation(script, words);
    }
    let is_set = |name| matches.contains_id(name);
    let scans = matches.get_flag("scan") || matches.get_flag("bigkeys");
    if !scans && (is_set("pattern") || is_set("count")) {
        return Err("--pattern and --count need --scan".to_owned());
    }
    if words.is_empty() && (is_set("repeat") || matches.get_flag("stdin")) {
        return Err("-r and -x need a command".to_owned());
    }
    Ok(if scans {
        let count = value(matches, "count").map_or(b"1000".to_vec(), String::into_bytes);
        let pattern = bytes(matches, "pattern").map(|pattern| [b"MATCH".to_vec(), pattern]);
        let options = [b"COUNT".to_vec(), count].into_iter().chain(pattern.into_iter().flatten()).collect();
        if matches.get_flag("scan") { Mode::Scan(options) } else { Mode::BigKeys(options) }
    } else if matches.get_flag("stat") {
        Mode::Statistics
    } else if matches.get_flag("latency") {
        Mode::Latency
    } else if matches.get_flag("pipe") {
        Mode::Pipe
    } else if let Some(file) = value(matches, "rdb") {
        Mode::Rdb(file)
    } else if words.is_empty() {
        Mode::Lines
    } else {
        let count = value(matches, "repeat").map_or(1, |count: i64| count.try_into().unwrap_or(u64::MAX));
        Mode::Command { words, reads_stdin: matches.get_flag("stdin"), count }
    })
}

/// The command EVAL. In `words`, a comma separates the keys from the arguments.
fn evaluation(script: Vec<u8>, mut words: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let comma = words.iter().position(|word| word == b",");
    let keys = comma.unwrap_or(words.len()).to_string();
    if let Some(at) = comma {
        words.remove(at);
    }
    [vec![b"EVAL".to_vec(), script, keys.into_bytes()], words].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<ReplOptions, String> {
        ReplOptions::of(&arguments::parse(command(), line.split_whitespace())?)
    }

    #[test]
    fn options_end_where_the_command_begins() {
        let options = parse("--connect unix:/a --no-raw --raw decrby --no-raw -5 --").unwrap();
        assert_eq!(options.format, Some(Format::Raw));
        let words = ["decrby", "--no-raw", "-5", "--"].map(Vec::from).into();
        assert_eq!(options.mode, Mode::Command { words, reads_stdin: false, count: 1 });
    }

    #[test]
    fn the_options_of_redis_cli_are_an_address() {
        for (line, address) in [
            ("--connect unix:/a --connect unix:/b", "unix:/b"),
            ("-p 7000", "tcp:127.0.0.1:7000"),
            ("-h ::1 ping", "tcp:[::1]:6379"),
            ("--tls -h localhost -p7000", "tls:localhost:7000"),
            ("-p 1 -s a.sock", "unix:a.sock"),
            ("-u rediss://me:secret@127.0.0.1/3", "tls:127.0.0.1:6379"),
        ] {
            assert_eq!(parse(line).unwrap().addresses[0].to_string(), address);
        }
        for line in
            ["--connect 7000", "--connect /a -p 1", "-p x", "--scan get", "--pattern a get", "--pipe -x"]
        {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
