//! COMMAND and its subcommands, and the errors for unknown commands and wrong numbers of arguments.

use quorate_base::limits::KEY_BYTES_MAX;
use quorate_wire::resp::{Protocol, ReplyWriter};

use super::*;

/// The reply to a command that needs no store. Line ends are replaced by spaces.
fn reply_to(protocol: Protocol, line: &str) -> String {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let Ok(Command { run: Run::Local(run), .. }) = find(&words) else { panic!("{line} is not local") };
    let node = NodeInfo::default();
    let mut buffer = Vec::new();
    let mut client = ClientState::new(1, "");
    let reply = &mut ReplyWriter::new(&mut buffer, protocol);
    run(&mut Call { words: &words, client: &mut client, node: &node, reply });
    String::from_utf8(buffer).expect("replies are text here").replace("\r\n", " ")
}

fn resp2_reply(line: &str) -> String {
    reply_to(Protocol::Resp2, line)
}

/// The name of the command that a request stands for, or the error.
fn found(words: &[&[u8]]) -> Result<&'static str, String> {
    find(words).map(|command| command.name).map_err(|error| error.0.into())
}

/// The commands that clients can use, without subcommands.
fn top_level() -> impl Iterator<Item = &'static Command> {
    public().filter(|command| !command.name.contains('|'))
}

/// The commands and subcommands that clients can use.
fn public() -> impl Iterator<Item = &'static Command> {
    COMMANDS.iter().filter(|command| !command.flags.has(Flags::INTERNAL))
}

#[test]
fn help_lists_all_subcommands() {
    for container in COMMANDS.iter().filter(|command| command.flags.has(Flags::CONTAINER)) {
        if find_name(format!("{}|help", container.name).as_bytes()).is_some() {
            let lines = 1 + 2 * container.subcommands(&COMMANDS).count();
            let reply = resp2_reply(&format!("{} help", container.name));
            assert!(reply.starts_with(&format!("*{lines} ")), "{reply}");
        }
    }
}

#[test]
fn patterns_and_channels_have_a_maximum_length() {
    let long = "*a".repeat(10_000);
    let list = resp2_reply(&format!("command list filterby pattern {long}"));
    assert_eq!(list, "-ERR pattern exceeds maximum allowed size ");
    let settings = resp2_reply(&format!("config get save {long}"));
    assert_eq!(settings, "-ERR patterns exceed maximum allowed size ");
    let channel = "a".repeat(KEY_BYTES_MAX);
    Shell::check(&[
        (&format!("publish {channel} m"), "0"),
        (&format!("publish {channel}a m"), "-ERR key exceeds maximum allowed size"),
    ]);
}

#[test]
fn every_command_is_found_by_its_name() {
    for command in &COMMANDS {
        assert_eq!(command.name, command.name.to_ascii_lowercase());
        for name in [command.name.to_owned(), command.name.to_ascii_uppercase()] {
            assert_eq!(find_name(name.as_bytes()).map(|found| found.name), Some(command.name));
        }
        if let Some((container, _)) = command.name.split_once('|') {
            let container = find_name(container.as_bytes()).expect("it is there");
            assert!(container.flags.has(Flags::CONTAINER));
            assert!(container.subcommands(&COMMANDS).any(|subcommand| subcommand.name == command.name));
        }
    }
}

#[test]
fn rows_are_consistent() {
    for command in &COMMANDS {
        let name = command.name;
        let is_write = matches!(command.run, Run::Write(_));
        let is_read = matches!(command.run, Run::Read(_));
        assert!(
            !is_write || command.flags.has(Flags::WRITE) && !command.flags.has(Flags::READONLY),
            "{name}"
        );
        assert!(!is_read || !command.flags.has(Flags::WRITE), "{name}");
        assert!(command.arity != 0 && !command.complexity.is_empty(), "{name}");
        assert_eq!(command.since.split('.').count(), 3, "{name}");
        assert!(command.summary.ends_with('.') && command.summary.is_ascii(), "{name}");
        let (first, _, _) = command.keys.range();
        assert!(command.arity.abs() > first, "{name} has room for its keys");
    }
}

#[test]
fn internal_commands_are_unknown_to_clients() {
    for command in COMMANDS.iter().filter(|command| command.flags.has(Flags::INTERNAL)) {
        assert!(
            found(&[command.name.as_bytes()])
                .expect_err("it is refused")
                .starts_with("ERR unknown command '_")
        );
        assert!(!resp2_reply("COMMAND LIST").contains(command.name));
        assert_eq!(resp2_reply(&format!("COMMAND DOCS {}", command.name)), "*0 ");
    }
}

#[test]
fn command_info_has_the_form_of_redis() {
    let spec = "$5 flags *2 +RO +access $12 begin_search *4 $4 type $5 index $4 spec *2 $5 index :1 \
                $9 find_keys *4 $4 type $5 range $4 spec *6 $7 lastkey :0 $7 keystep :1 $5 limit :0";
    let head = "*10 $3 get :2 *2 +readonly +fast :1 :1 :1 *3 +@read +@string +@fast";
    assert_eq!(resp2_reply("COMMAND INFO GET nope"), format!("*2 {head} *0 *1 *6 {spec} *0 $-1 "));
    let resp3 = reply_to(Protocol::Resp3, "command info get nope");
    let spec = spec.replace("flags *2", "flags ~2").replace("find_keys *4", "find_keys %2");
    let spec = spec.replace("begin_search *4", "begin_search %2").replace("spec *2", "spec %1");
    let (spec, head) = (spec.replace("spec *6", "spec %3"), head.replace(" *", " ~"));
    assert_eq!(resp3, format!("*2 {head} ~0 ~1 %3 {spec} ~0 _ "));
    assert!(
        resp2_reply("COMMAND INFO config|get").starts_with("*1 *10 $10 config|get :-3 *4 +admin +noscript")
    );
}

#[test]
fn command_lists_and_counts_all_commands() {
    let count = resp2_reply("COMMAND COUNT");
    assert_eq!(count, format!(":{} ", top_level().count()));
    let listed = public().count();
    assert!(resp2_reply("COMMAND").starts_with(&count.replace(':', "*")));
    assert_eq!(resp2_reply("COMMAND"), resp2_reply("COMMAND INFO"));
    assert!(resp2_reply("COMMAND LIST").starts_with(&format!("*{listed} $5 hello ")));
    assert!(reply_to(Protocol::Resp3, "COMMAND DOCS").starts_with(&count.replace(':', "%")));
    assert!(resp2_reply("COMMAND HELP").starts_with("*15 +COMMAND <subcommand>"));
}

#[test]
fn lists_are_filtered() {
    assert_eq!(resp2_reply("COMMAND LIST FILTERBY PATTERN GET[ER]*"), "*2 $5 getex $8 getrange ");
    assert_eq!(
        resp2_reply("COMMAND LIST filterby aclcat TRANSACTION"),
        "*6 $5 multi $4 exec $7 discard $5 watch $7 unwatch $6 expect "
    );
    for nothing in ["MODULE x", "ACLCAT nope", "ACLCAT @transaction", "PATTERN x"] {
        assert_eq!(resp2_reply(&format!("COMMAND LIST FILTERBY {nothing}")), "*0 ");
    }
    for wrong in
        ["x", "FILTERBY", "FILTERBY PATTERN", "FILTERBY FOO x", "FILTERBY PATTERN a b", "BY PATTERN a"]
    {
        assert_eq!(resp2_reply(&format!("COMMAND LIST {wrong}")), "-ERR syntax error ");
    }
}

#[test]
fn command_docs_omits_unknown_commands() {
    assert_eq!(reply_to(Protocol::Resp3, "COMMAND DOCS nope"), "%0 ");
    let text = reply_to(Protocol::Resp3, "COMMAND DOCS nope GET slowlog|len");
    assert!(text.starts_with("%2 $3 get %5 $7 summary $"), "{text}");
    assert!(text.contains("$5 since $5 1.0.0 $5 group $6 string $10 complexity $4 O(1) $9 arguments *1 "));
    assert!(text.contains("$3 key $11 slowlog|len %4"), "{text}");
    let text = resp2_reply("COMMAND DOCS slowlog");
    assert!(text.contains("$11 subcommands *8 $11 slowlog|get *10 "), "{text}");
}

#[test]
fn a_request_cannot_have_more_names_than_there_are_commands() {
    let names = " get".repeat(COMMANDS.len());
    for command in ["COMMAND INFO", "COMMAND DOCS", "LATENCY HISTOGRAM"] {
        let reply = resp2_reply(&format!("{command}{names}"));
        assert_eq!(reply, "-ERR more names than there are commands ");
    }
}

#[test]
fn command_getkeys_returns_the_keys() {
    let keys = |request: &str| resp2_reply(&format!("COMMAND GETKEYS {request}"));
    assert_eq!(keys("get a"), "*1 $1 a ");
    assert_eq!(keys("MSET a 1 b"), "*2 $1 a $1 b ");
    assert_eq!(keys("msetex 2 a 1 b 2"), "*2 $1 a $1 b ");
    assert_eq!(keys("nope a"), "-ERR Invalid command specified ");
    assert_eq!(keys("config nope a"), "-ERR Invalid command specified ");
    assert_eq!(keys("config|get a"), "-ERR Invalid command specified ");
    assert_eq!(keys("config get a"), "-ERR The command has no key arguments ");
    assert_eq!(keys("get a b"), "-ERR Invalid number of arguments specified for command ");
    assert_eq!(keys("msetex 9 a 1"), "-ERR Invalid arguments specified for command ");
    assert_eq!(
        resp2_reply("COMMAND GETKEYSANDFLAGS rename a b"),
        "*2 *2 $1 a *3 +RW +access +delete *2 $1 b *2 +OW +update "
    );
}

#[test]
fn names_ignore_case() {
    assert_eq!(found(&[b"GeT", b"k"]), Ok("get"));
    assert_eq!(found(&[b"CONFIG", b"geT", b"k"]), Ok("config|get"));
    assert_eq!(found(&[b"command"]), Ok("command"));
    assert!(find_name(b"ge\x14").is_none(), "differs in the bit that letters ignore");
}

#[test]
fn errors_quote_unknown_commands() {
    let refusal = |words: &[&[u8]]| found(words).expect_err("it is refused");
    assert_eq!(
        refusal(&[b"foo", b"a", b"b"]),
        "ERR unknown command 'foo', with args beginning with: 'a' 'b' "
    );
    assert_eq!(refusal(&[b""]), "ERR unknown command '', with args beginning with: ");
    assert_eq!(
        refusal(&[b"fo\r\no\n", b"a\0b"]),
        "ERR unknown command 'fo  o ', with args beginning with: 'a' "
    );
    assert_eq!(
        refusal(&[b"config|get", b"x"]),
        "ERR unknown command 'config|get', with args beginning with: 'x' "
    );
    assert_eq!(refusal(&[b"Client", b"foo", b"x"]), "ERR unknown subcommand 'foo'. Try CLIENT HELP.");
    let (f, a, b) = ("f".repeat(200), "a".repeat(120), "b".repeat(32));
    assert_eq!(
        refusal(&[f.as_bytes(), a.as_bytes(), b.as_bytes(), b"c"]),
        format!("ERR unknown command '{}', with args beginning with: '{a}' 'bbbbb' ", &f[..128])
    );
    assert_eq!(
        refusal(&[b"foo", f.as_bytes(), b"b"]),
        format!("ERR unknown command 'foo', with args beginning with: '{}' ", &f[..128])
    );
}

#[test]
fn a_wrong_number_of_arguments_is_an_error() {
    let wrong = |name| Err(format!("ERR wrong number of arguments for '{name}' command"));
    assert_eq!(found(&[b"GET"]), wrong("get"));
    assert_eq!(found(&[b"get", b"a", b"b"]), wrong("get"));
    assert_eq!(found(&[b"set", b"a"]), wrong("set"));
    assert_eq!(found(&[b"set", b"a", b"b", b"NX"]), Ok("set"));
    assert_eq!(found(&[b"CONFIG"]), wrong("config"));
    assert_eq!(found(&[b"CONFIG", b"GET"]), wrong("config|get"));
}

#[test]
fn keys_are_found_by_the_rule_in_the_row() {
    let keys = |words: &[&[u8]]| {
        let keys = find(words).expect("it is in the table").keys.find(words)?;
        Some(
            keys.iter()
                .map(|(key, _)| String::from_utf8_lossy(key).into_owned())
                .collect::<Vec<_>>()
                .join(","),
        )
    };
    assert_eq!(keys(&[b"ping"]).as_deref(), Some(""));
    assert_eq!(keys(&[b"set", b"a", b"b"]).as_deref(), Some("a"));
    assert_eq!(keys(&[b"rename", b"a", b"b"]).as_deref(), Some("a,b"));
    assert_eq!(keys(&[b"del", b"a", b"b", b"c"]).as_deref(), Some("a,b,c"));
    assert_eq!(keys(&[b"mset", b"a", b"1", b"b"]).as_deref(), Some("a,b"));
    assert_eq!(keys(&[b"msetex", b"2", b"a", b"1", b"b", b"2", b"EX", b"9"]).as_deref(), Some("a,b"));
    for count in [&b"0"[..], b"-1", b"x", b"3", b"9223372036854775807"] {
        assert_eq!(keys(&[b"msetex", count, b"a", b"1", b"b"]), None);
    }
}

/// The least and the greatest number of words that a syntax allows, up to the end of its brackets.
fn word_counts<'a>(tokens: &mut impl Iterator<Item = &'a str>) -> (i64, i64) {
    let (mut least, mut most) = (0, 0);
    while let Some(token) = tokens.next() {
        let (low, high) = match token {
            "]" | ">" => break,
            "|" => {
                let (low, high) = word_counts(tokens);
                return (least.min(low), most.max(high));
            }
            "[" => (0, word_counts(tokens).1),
            "<" => word_counts(tokens),
            "..." => (0, 1_000),
            _ => (1, 1),
        };
        (least, most) = (least + low, most + high);
    }
    (least, most)
}

#[test]
fn the_syntax_of_each_command_agrees_with_its_arity() {
    for command in crate::COMMANDS.iter().filter(|command| !command.flags.has(crate::Flags::INTERNAL)) {
        let crate::Command { name, syntax, arity, .. } = *command;
        let count = |brackets: [char; 2]| syntax.matches(brackets).count();
        assert_eq!(count(['[', '<']), count([']', '>']), "{name}");
        let spaced = syntax.replace('[', "[ ").replace('<', "< ").replace(']', " ]").replace('>', " >");
        let (least, most) = word_counts(&mut name.split('|').chain(spaced.split_whitespace()));
        assert_eq!(least, arity.abs(), "{name}");
        // Like Redis, QUIT ignores arguments.
        assert_eq!(most > least, arity < 0 && name != "quit", "{name}");
    }
}
