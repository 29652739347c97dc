//! Random writes that are generated from the command list of a server, and from its COMMAND DOCS.

use quorate_base::prng::Prng;

use super::random_commands::DATABASES;
use crate::client::{Client, Reply};

/// Commands that need another server or a Redis Cluster.
const NEED_OTHER_SERVERS: [&str; 3] = ["migrate", "trimslots", "cluster|flushslot"];

/// These commands are chosen less often, so that data remains.
const DESTRUCTIVE: [&str; 6] =
    ["flushall", "flushdb", "function|flush", "xgroup|destroy", "xsetid", "swapdb"];

/// The kinds of keys. The name of a key begins with the group of the commands that usually get it. Only
/// the commands for HyperLogLogs get those, because their bytes differ between servers.
const GROUPS: [&str; 8] = ["string", "list", "set", "sorted-set", "hash", "stream", "geo", "bitmap"];

const KEYS_PER_GROUP: u64 = 3;

/// Writes that give the other commands something to work on. `?` is the number of a key.
const FILLING: [&str; 13] = [
    "XGROUP CREATE stream:? g0 0 MKSTREAM",
    "XGROUP CREATE stream:? g1 0 MKSTREAM",
    "XADD stream:? * a b",
    "XADD stream:? * c d",
    "XADD stream:? * e f",
    "XREADGROUP GROUP g0 c0 COUNT 3 STREAMS stream:? >",
    "XREADGROUP GROUP g1 c1 COUNT 3 STREAMS stream:? >",
    "HSET hash:? a 1 b 2 1 3",
    "RPUSH list:? 1 a 2",
    "SADD set:? 1 2 a",
    "ZADD sorted-set:? 1 a 2 b 3 1",
    "GEOADD geo:? 13.1 38.2 a 13.3 38.1 b",
    "PFCOUNT hyperloglog:?",
];

/// The value of a field in a reply that has names and values in turn.
pub(crate) fn field<'a>(reply: &'a Reply, name: &str) -> Option<&'a Reply> {
    elements(reply).chunks(2).find(|pair| text(&pair[0]) == name).map(|pair| &pair[1])
}

/// The elements of an array. Any other reply has none.
pub(crate) fn elements(reply: &Reply) -> &[Reply] {
    if let Reply::Array(elements) = reply { elements } else { &[] }
}

pub(crate) fn text(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Status(text) => text.clone(),
        other => format!("{other:?}"),
    }
}

fn text_of(reply: &Reply, name: &str) -> String {
    field(reply, name).map(text).unwrap_or_default()
}

/// Generates and executes commands.
pub(crate) struct Writer {
    /// The names of the commands, and their documentation.
    commands: Vec<(String, Reply)>,
    /// Commands with these names or options are not sent.
    excluded: &'static [&'static str],
    prng: Prng,
    /// The command that is being generated, its group, and its first key.
    command: String,
    group: String,
    key: Option<String>,
    /// The number of items that an argument such as `numkeys` has announced.
    announced: Option<u64>,
    /// The commands that were sent, and those among them that have not failed.
    pub(crate) sent: usize,
    pub(crate) accepted: Vec<String>,
}

impl Writer {
    pub(crate) fn new(server: &mut Client, seed: u64, excluded: &'static [&'static str]) -> Writer {
        let names = server.run(&["COMMAND", "LIST", "FILTERBY", "ACLCAT", "write"]);
        let mut names: Vec<String> = elements(&names).iter().map(text).collect();
        names.retain(|name| !NEED_OTHER_SERVERS.contains(&&**name) && !excluded.contains(&&**name));
        names.sort();
        let documented = |name: String| {
            let documentation = elements(&server.run(&["COMMAND", "DOCS", &name]))[1].clone();
            (name, documentation)
        };
        Writer {
            commands: names.into_iter().map(documented).collect(),
            excluded,
            prng: Prng::new(seed),
            command: String::new(),
            group: String::new(),
            key: None,
            announced: None,
            sent: 0,
            accepted: Vec::new(),
        }
    }

    /// The number of commands to choose from.
    pub(crate) fn choices(&self) -> usize {
        self.commands.len()
    }

    /// Executes this number of commands.
    pub(crate) fn write(&mut self, server: &mut Client, count: usize) {
        for _ in 0..count {
            if self.prng.below(200) == 0 {
                server.run(&["SELECT", self.prng.pick(&DATABASES)]);
            }
            if self.prng.below(4) == 0 {
                let number = self.prng.below(KEYS_PER_GROUP).to_string();
                server.run(&self.prng.pick(&FILLING).replace('?', &number).split(' ').collect::<Vec<_>>());
            }
            let words = self.generate(server);
            // No command waits in a transaction.
            let reply = if self.command.starts_with('b') || self.command == "xreadgroup" {
                server.run(&["MULTI"]);
                server.run(&words);
                let reply = server.run(&["EXEC"]);
                elements(&reply).first().cloned().unwrap_or(reply)
            } else {
                server.run(&words)
            };
            self.sent += 1;
            if !reply.is_error("") && !self.accepted.contains(&self.command) {
                self.accepted.push(self.command.clone());
            }
        }
    }

    fn generate(&mut self, server: &mut Client) -> Vec<Vec<u8>> {
        loop {
            let (name, documentation) = self.commands[self.prng.place(self.commands.len())].clone();
            if DESTRUCTIVE.contains(&&*name)
                && self.prng.below(if name.starts_with("flush") { 40 } else { 4 }) > 0
            {
                continue;
            }
            let mut words: Vec<Vec<u8>> = name.split('|').map(Vec::from).collect();
            (self.command, self.group) = (name, text_of(&documentation, "group"));
            (self.key, self.announced) = (None, None);
            for argument in field(&documentation, "arguments").map_or(&[][..], elements) {
                self.add(argument, server, &mut words);
            }
            if !words.iter().any(|word| self.excluded.iter().any(|name| name.as_bytes() == word)) {
                return words;
            }
        }
    }

    /// Adds the words for an argument.
    fn add(&mut self, argument: &Reply, server: &mut Client, words: &mut Vec<Vec<u8>>) {
        let flags: Vec<String> =
            field(argument, "flags").map_or(&[][..], elements).iter().map(text).collect();
        let has = |flag: &str| flags.iter().any(|found| found == flag);
        let (kind, token) = (text_of(argument, "type"), text_of(argument, "token"));
        let is_likely = token.starts_with("STORE") || kind == "oneof";
        if has("optional") && self.prng.below(if is_likely { 2 } else { 4 }) > 0 {
            return;
        }
        let count = match self.announced {
            _ if !has("multiple") => 1,
            Some(count) => count,
            None if self.command == "xreadgroup" => 1,
            None => 1 + self.prng.below(3),
        };
        let parts = field(argument, "arguments").map_or(&[][..], elements);
        for at in 0..count {
            if !token.is_empty() && (at == 0 || has("multiple_token")) {
                words.push(token.clone().into());
            }
            match &*kind {
                "pure-token" => {}
                "block" => parts.iter().for_each(|part| self.add(part, server, words)),
                "oneof" => {
                    let part = &parts[self.prng.place(parts.len())];
                    self.add(part, server, words);
                }
                _ => words.push(self.value(&kind, &text_of(argument, "name").to_lowercase(), server)),
            }
        }
    }

    fn random_key(&mut self) -> String {
        let is_other = self.group == "generic" || self.group != "hyperloglog" && self.prng.below(30) == 0;
        let group = if is_other { self.prng.pick(&GROUPS) } else { &self.group };
        format!("{group}:{}", self.prng.below(KEYS_PER_GROUP))
    }

    /// The value of an argument with this type and name.
    fn value(&mut self, kind: &str, name: &str, server: &mut Client) -> Vec<u8> {
        let choices: &[&str] = match (kind, name) {
            ("key", _) => {
                let key = self.random_key();
                self.key.get_or_insert(key.clone());
                return key.into();
            }
            (_, "serialized-value") => {
                let key = self.random_key();
                let dump = if self.group == "generic" { ["DUMP", &key] } else { ["FUNCTION", "DUMP"] };
                return if let Reply::Bulk(payload) = server.run(&dump) { payload } else { Vec::new() };
            }
            (_, "numkeys" | "numfields" | "numids" | "num-vertices") => {
                return self.announced.insert(1 + self.prng.below(3)).to_string().into();
            }
            (_, "id") if self.command == "xreadgroup" => &[">", ">", ">", "0"],
            (_, "threshold") if self.prng.below(2) == 0 => &["3", "8", "20"],
            (_, "id" | "last-id" | "stream-id" | "threshold") => {
                let entries = server.run(&["XRANGE", self.key.as_deref().unwrap_or_default(), "-", "+"]);
                let entries = elements(&entries);
                let entry = entries.get(self.prng.place(entries.len() + 1));
                return entry.map_or("1-1".to_owned(), |entry| text(&elements(entry)[0])).into();
            }
            (_, "function-code") => {
                let (name, result) = (self.prng.below(3), self.prng.below(9));
                let code = format!("redis.register_function('f{name}', function() return {result} end)");
                return format!("#!lua name=l{name}\n{code}").into();
            }
            _ => self.choices_for(kind, name),
        };
        self.prng.pick(choices).into()
    }

    /// The values for an argument that does not depend on the data.
    fn choices_for(&self, kind: &str, name: &str) -> &'static [&'static str] {
        match (kind, name) {
            // Each time has passed, passes at once, or is long after the end of the test.
            (_, "unix-time-seconds") => &["5", "4102444800", "4102448400", "4102452000"],
            (_, "unix-time-milliseconds") => &["5", "4102444800001", "4102448400002", "9999999999999"],
            (_, "seconds") => &["0", "100000", "200000", "300000"],
            (_, "milliseconds" | "ttl") => &["0", "1", "20", "100000000", "200000000"],
            (_, "db" | "destination-db" | "index1" | "index2") => &DATABASES,
            (_, "group" | "groupname") => &["g0", "g1"],
            (_, "consumer" | "consumername") => &["c0", "c1", "c2"],
            (_, "min-idle-time") => &["0"],
            (_, "start") if self.group == "stream" => &["0"],
            (_, "library-name") => &["l0", "l1", "l2"],
            (_, "longitude") => &["12.51", "13.17", "13.93", "15.02"],
            (_, "latitude") => &["37.49", "38.11", "38.97"],
            (_, "radius" | "width" | "height") => &["70", "150", "90000"],
            (_, "operation") => &["AND", "OR", "XOR", "NOT"],
            (_, "subcommand") => &["TODENSE", "GETREG"],
            // Redis 8.8 sends two replies to SET with GET and an invalid digest.
            (_, "ifdeq-digest" | "ifdne-digest") => &["0123456789abcdef"],
            (_, "encoding") => &["u8", "i5"],
            (_, "value") if self.command == "setbit" => &["0", "1"],
            ("string", "min" | "max") => &["-", "+", "[a", "(b", "0", "2"],
            ("pattern", _) => &["nosort", "#", "string:*", "hash:*->a"],
            ("integer", _) => &["-1", "0", "1", "1", "2", "3", "17"],
            ("double", _) => &["0.1", "1", "2.5", "-3", "1e3"],
            _ => &[
                "a",
                "b",
                "c",
                "1",
                "2",
                "-7",
                "0.5",
                "",
                "px",
                "fields",
                "a longer text, which is not packed\r\n\0",
            ],
        }
    }
}
