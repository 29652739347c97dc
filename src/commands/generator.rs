//! Random requests for tests, made from the syntax in the row of each command.
//!
//! The name of an argument selects its values, and an unknown name gets a small number. So a new command is
//! tested without a change here. There are few keys and values, so that most requests find something.

use quorate_base::prng::Prng;
use quorate_store::{ClusterVersion, Store, Value};

use crate::batch::Batch;
use crate::help::syntax::{self, Argument, Form, KEY_NAMES};
use crate::spec::{Command, Flags};
use crate::table::COMMANDS;

const GROUPS: [&str; 6] = ["string", "list", "hash", "set", "sorted-set", "stream"];

/// Words at the limits of what commands accept. Any argument can be one of them.
const EXTREMES: [&str; 10] = [
    "",
    "0",
    "-1",
    "255",
    "x",
    "inf",
    "1e308",
    "9223372036854775807",
    "-9223372036854775808",
    "18446744073709551615",
];

/// How many of 1,000 arguments are extreme, and how many keys are those of another type.
const UNUSUAL: u64 = 30;

const SCRIPTS: [&str; 3] =
    ["return 1", "return redis.call('type', KEYS[1])", "return redis.call('del', KEYS[1])"];

const PATHS: [&str; 12] =
    ["$", "$", ".", "$.a", "$.a", "a", ".n", "$..*", "$..a[0]", "$.*", "$.a[-2:]", "$..[?(@>1||@=~'s')]"];

const DOCUMENTS: [&str; 6] = [
    r#"{"a":[1,2.5,"s",[true]],"n":7,"s":"text"}"#,
    r#"{"a":[1,2.5,"s",[true]],"n":7,"s":"text"}"#,
    r#"{"a":{"a":[0.1],"b":false},"n":null}"#,
    "[2,{}]",
    "1",
    "null",
];

const QUERIES: [&str; 8] =
    ["*", "*", "@a:{1|text}", "-@b:{7}", "@b:[0 (7]|@n:[7 7]", "text|7", "(@c:{te*})|*ext", "@a:[$1 inf]"];

/// The digest of the first script.
const SCRIPT_DIGEST: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";

const LIBRARY: &str = "#!lua name=library\nredis.register_function{function_name = 'f', \
                       flags = {'no-writes'}, callback = function(keys) return #keys end}";

/// The commands of clients that a store with this version executes.
pub fn store_commands(version: ClusterVersion) -> Vec<&'static Command> {
    let is_offered =
        |it: &&Command| it.uses_store() && !it.flags.has(Flags::INTERNAL) && it.version() <= version;
    COMMANDS.iter().filter(is_offered).collect()
}

/// The same without the commands that administrate shards.
pub fn commands_without_shards(version: ClusterVersion) -> Vec<&'static Command> {
    let mut commands = store_commands(version);
    commands.retain(|command| !command.name.starts_with("shard."));
    commands
}

/// A random command. Those that remove everything are rare, and those that add something are frequent.
pub fn choose(commands: &[&'static Command], prng: &mut Prng) -> &'static Command {
    loop {
        let command = prng.pick(commands);
        let per_mille = match command.name {
            "flushall" | "flushdb" | "swapdb" => 30,
            _ if command.flags.has(Flags::DENYOOM) => 1_000,
            _ => 400,
        };
        if prng.chance(per_mille) {
            return command;
        }
    }
}

/// Whether a read has the same reply on every node, until the next log entry.
pub fn has_stable_reply(command: &Command) -> bool {
    !command.properties.tips.unwrap_or_default().contains(&crate::help::tips::VARYING_OUTPUT)
}

/// A command with random arguments.
#[derive(Clone, Debug)]
pub struct GeneratedCommand {
    /// Its row.
    pub command: &'static Command,
    /// What a client sends.
    pub words: Vec<Vec<u8>>,
    /// What the store executes.
    pub batch: Batch,
}

/// One of these commands, with arguments that a node passes on to its store. Most keys begin with `prefix`.
pub fn accepted(
    commands: &[&'static Command],
    store: &Store,
    prefix: &str,
    prng: &mut Prng,
) -> GeneratedCommand {
    loop {
        let command = choose(commands, prng);
        let words = request_with_prefix(command, store, prefix, prng);
        let slices: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let (arguments, mut batch) = (command.arguments(&slices), Batch::default());
        let has_valid_rules = || crate::check_rules(store.users(), store.version(), arguments).is_ok();
        if command.accepts(words.len())
            && (command.name != "acl|setuser" || has_valid_rules())
            && batch.push(command, arguments).is_ok()
        {
            return GeneratedCommand { command, words, batch };
        }
    }
}

/// The words of a random request. Times and payloads are taken from `store`.
pub fn request(command: &Command, store: &Store, prng: &mut Prng) -> Vec<Vec<u8>> {
    request_with_prefix(command, store, "", prng)
}

fn request_with_prefix(command: &Command, store: &Store, prefix: &str, prng: &mut Prng) -> Vec<Vec<u8>> {
    let words = command.name.split('|').map(Into::into).collect();
    Generator { command, store, prefix, repetitions: 1 + prng.below(3), is_long: false, prng, words }.finish()
}

/// A request that has all its lists, each with the same element `count` times.
pub fn long_request(command: &Command, store: &Store, count: usize, prng: &mut Prng) -> Vec<Vec<u8>> {
    let words = command.name.split('|').map(Into::into).collect();
    Generator { command, store, prefix: "", repetitions: count as u64, is_long: true, prng, words }.finish()
}

/// A request that is being generated.
struct Generator<'a> {
    command: &'a Command,
    store: &'a Store,
    /// The beginning of the keys.
    prefix: &'a str,
    prng: &'a mut Prng,
    /// The length of all lists in the request, so that they match each other and counts such as `numkeys`.
    repetitions: u64,
    /// See [`long_request`].
    is_long: bool,
    words: Vec<Vec<u8>>,
}

impl Generator<'_> {
    fn finish(mut self) -> Vec<Vec<u8>> {
        syntax::parse(self.command.syntax).iter().for_each(|argument| self.add(argument));
        self.words
    }

    fn add(&mut self, argument: &Argument) {
        let is_needed = argument.name == "key" || self.is_long && argument.has_list();
        if argument.is_optional && !is_needed && self.prng.chance(650) {
            return;
        }

        // The first element can have a token that the others lack.
        let mut second = 0..0;
        for repetition in 0..if argument.is_repeated { self.repetitions } else { 1 } {
            if self.is_long && repetition > 1 {
                self.words.extend_from_within(second.clone());
                continue;
            }

            let start = self.words.len();
            let token =
                argument.token.filter(|token| repetition == 0 || !["WEIGHTS", "STREAMS"].contains(token));
            self.words.extend(token.map(Into::into));
            match &argument.form {
                Form::Token => {}
                Form::Word => {
                    let word = self.word(&argument.name);
                    self.words.push(word);
                }
                Form::OneOf(choices) => {
                    let choice = self.prng.place(choices.len());
                    self.add(&choices[choice]);
                }
                Form::Block(parts) => parts.iter().for_each(|part| self.add(part)),
            }
            second = start..self.words.len();
        }
    }

    fn word(&mut self, name: &str) -> Vec<u8> {
        let wall = self.store.wall_offset().wall(self.store.clock()).0;
        let text = match name {
            _ if self.prng.chance(UNUSUAL) && !self.is_long => self.prng.pick(&EXTREMES).to_owned(),
            _ if KEY_NAMES.contains(&name) => self.key(),
            "payload" => return self.payload(),
            "nargs" => (2 * self.repetitions).to_string(),
            "numkeys" | "numfields" | "numids" | "numprefixes" => self.repetitions.to_string(),
            "unix-seconds" => (wall / 1_000 + self.prng.below(4)).to_string(),
            "unix-milliseconds" => (wall + self.prng.below(3_000)).to_string(),
            _ => self.prng.pick(values(self.command, name)).to_owned(),
        };
        text.into_bytes()
    }

    fn key(&mut self) -> String {
        // Commands for all types do not use the keys for documents. So some documents get other keys.
        let unusual = if self.command.group == "json" { 5 * UNUSUAL } else { UNUSUAL };
        let has_any_type =
            ["generic", "scripting"].contains(&self.command.group) || self.prng.chance(unusual);
        let group = if has_any_type { self.prng.pick(&GROUPS) } else { self.command.group };
        format!("{}{group}{}", self.prefix, self.prng.below(3))
    }

    /// What DUMP or FUNCTION DUMP returns.
    fn payload(&mut self) -> Vec<u8> {
        let batch = if self.command.group == "scripting" {
            Batch::one(&["function|dump"])
        } else {
            Batch::one(&["dump", &self.key()])
        };
        let reply = batch.commands().next().map(|dump| crate::execute::read(self.store, &dump));
        if let Some(Value::Bytes(payload)) = reply { payload.to_vec() } else { Vec::new() }
    }
}

/// The usual values of an argument.
fn values(command: &Command, name: &str) -> &'static [&'static str] {
    match (command.group, name) {
        ("search", "index") => &["i", "j"],
        ("search", "prefix") => &["", "", "h", "json1"],
        // These are also the paths of the older kind.
        ("search", "field") => &["a", "b", "c", "n", "s"],
        ("search", "type") => &["tag", "numeric", "text"],
        ("search", "query") => &QUERIES,
        ("search", "offset") => &["0", "0", "1"],
        ("search", "dialect") => &["1", "2", "3"],
        ("json", "path") => &PATHS,
        ("json", "json") => &DOCUMENTS,
        ("json", "json-string") => &["\"s\"", "\"\\n\""],
        ("json", "number") => &["1", "-2", "0.5"],
        ("json", "format") => &["EXPAND", "EXPAND1"],
        ("json", "input-format") => &["JSON"],
        ("json", "float-type") => &["FP16", "FP32"],
        ("stream", "id") if command.name == "xreadgroup" => &[">", ">", "0"],
        ("stream", "id" | "last-id") => &["0", "1-1", "2-0", "3-5", "7-0"],
        ("stream", "start") => &["-", "0", "2"],
        ("stream", "end") => &["+", "+", "5"],
        (_, "min" | "max") if command.name.contains("lex") => &["-", "+", "[a", "(c"],
        (_, "min" | "max") => &["-inf", "+inf", "0", "(2", "5"],
        ("bitmap", "type") => &["u5", "i8", "i64"],
        (_, "type") => &["string", "zset"],
        (_, "start" | "stop" | "end" | "index" | "rank") => &["0", "1", "2", "-1", "-2"],
        (_, "bit" | "database" | "index1" | "index2" | "cursor") => &["0", "0", "1"],
        (_, "member" | "member1" | "member2" | "field" | "element" | "pivot") => &["a", "b", "c", "1", "20"],
        (_, "value") => &["0", "1", "7", "text"],
        (_, "score" | "weight") => &["0", "1", "2.5", "-3"],
        (_, "group" | "consumer" | "username") => &["a", "b"],
        (_, "milliseconds" | "min-idle-time") => &["1", "40", "2000"],
        (_, "pattern") => &["*", "s*", "[ab]"],
        (_, "unit") => &["m", "km"],
        (_, "rule") => &["on", "~s*", "+@read", "-get", ">password", "(+set ~a)", "reset"],
        (_, "command") => &["get", "del"],
        (_, "digest") => &["0123456789abcdef"],
        (_, "script") => &SCRIPTS,
        (_, "sha1") => &[SCRIPT_DIGEST],
        (_, "code") => &[LIBRARY],
        (_, "library") => &["library"],
        (_, "function") => &["f"],
        _ => &["1", "2", "3", "10"],
    }
}
