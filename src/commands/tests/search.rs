//! Search indexes: their replies, and how they follow the keys. The crate `search` tests the queries.

use quorate_base::lower_limits;
use quorate_base::prng::Prng;
use quorate_store::{Key, Room, UserId, indexes};

use super::scripts::of_words;
use super::snapshots::{restore, snapshot};
use super::*;

/// Replies that were recorded from Redis with RediSearch 2.10. `|` separates the words, and `<x y>` stands
/// for the bytes of a vector.
const RECORDED: &str = include_str!("search_replies.txt");

fn word_of(text: &str) -> Vec<u8> {
    match text.strip_prefix('<').and_then(|text| text.strip_suffix('>')) {
        Some(numbers) => numbers.split(' ').flat_map(|it| it.parse::<f32>().unwrap().to_le_bytes()).collect(),
        None => text.into(),
    }
}

/// A reply as a client with RESP2 or RESP3 gets it.
fn in_protocol(reply: &Value, is_resp3: bool) -> Value {
    let all = |values: &[Value]| values.iter().map(|value| in_protocol(value, is_resp3)).collect();
    match reply {
        Value::ByProtocol(forms) => in_protocol(Value::for_protocol(forms, is_resp3), is_resp3),
        Value::Map(values) if is_resp3 => Value::Map(all(values)),
        Value::Array(values) | Value::Map(values) | Value::Set(values) => Value::Array(all(values)),
        other => other.clone(),
    }
}

fn text_of(reply: &Value) -> String {
    format_reply(&in_protocol(reply, false)).replace(['"', '\\'], "")
}

impl Shell {
    fn ask(&mut self, command: &str) -> String {
        let reply = text_of(&self.execute(command));
        assert!(indexes::match_the_keys(&self.store), "{command}");
        reply
    }

    fn ask_all(&mut self, script: &[(&str, &str)]) {
        for (command, expected) in script {
            assert_eq!(self.ask(command), *expected, "{command}");
        }
    }

    /// Applies an entry with one command. `None` if the command must be sent again.
    fn propose(&mut self, batch: &Batch, room: Option<Room>) -> Option<String> {
        let entry = Update::encode_with(ClusterTime(self.clock), None, None, room, batch);
        let mut restored = restore(&snapshot(&mut self.store, 1 << 12)).expect("it is valid");
        let replies = apply_entry(&mut self.store, &entry);

        assert_eq!(apply_entry(&mut restored, &entry), replies);
        assert!(restored == self.store && restored.digest() == self.store.digest());
        assert!(indexes::match_the_keys(&self.store));
        replies.first().map(text_of)
    }

    fn add_hashes(&mut self, database: u8, count: usize) {
        for number in 0..count {
            self.execute(&format!("{database}> hset k{number} n {number} g all"));
        }
    }
}

#[test]
fn the_replies_are_those_of_redisearch() {
    let mut shell = Shell::new();
    let lines: Vec<&str> = RECORDED.lines().collect();
    for [command, expected] in lines.as_chunks().0 {
        let words: Vec<Vec<u8>> = command.split(" | ").map(word_of).collect();
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let mut batch = Batch::default();
        batch.push(find(&words).unwrap(), &words[1..]).unwrap();
        assert_eq!(text_of(&shell.execute_batch(&batch)), expected.trim_start(), "{command}");
    }
}

#[test]
fn resp3_has_maps() {
    let mut shell = Shell::new();
    shell.ask_all(&[("ft.create i schema g tag sortable", "OK"), ("hset k g x", "1")]);
    let mut ask = |command| format_reply(&in_protocol(&shell.execute(command), true)).replace('"', "");
    assert_eq!(
        ask("ft.search i *"),
        "{attributes [] total_results 1 format STRING results [{id k extra_attributes {g x} values []}] \
         warning []}"
    );
    assert!(
        ask("ft.info i")
            .contains("[{identifier g attribute g type TAG SEPARATOR , flags [SORTABLE]}] num_docs 1")
    );
    assert!(
        shell
            .ask("ft.info i")
            .contains("[[identifier g attribute g type TAG SEPARATOR , SORTABLE]] num_docs 1")
    );
}

#[test]
fn an_index_follows_expiry_swaps_and_flushes() {
    let mut shell = Shell::new();
    shell.ask_all(&[
        ("ft.create i schema g tag", "OK"),
        ("1> ft.create j schema g tag", "-Cannot create index on db != 0"),
        ("hset a g x", "1"),
        ("hset b g x other 1", "2"),
        ("1> hset c g x", "1"),
        ("pexpire a 10", "1"),
        ("hpexpire b 10 fields 1 g", "[1]"),
        ("ft.search i @g:{x} nocontent", "[2 a b]"),
    ]);

    // A read can see a later time than the last entry, which would have deleted the key and the field.
    let clock = shell.store.clock();
    shell.store.databases_mut().set_clock_for_reads(ClusterTime(clock.0 + 10));
    assert_eq!(text_of(&shell.read("ft.search i @g:{x}")), "[0]");
    assert_eq!(text_of(&shell.read("ft.search i -@g:{x}")), "[1 b [other 1]]");
    shell.store.databases_mut().set_clock_for_reads(clock);
    assert_eq!(shell.store.databases_mut().take_seen_expiry(), Some(ClusterTime(clock.0 + 10)));

    shell.wait(10);
    shell.ask_all(&[
        ("ft.search i * nocontent", "[1 b]"),
        ("swapdb 0 1", "OK"),
        ("ft.search i * nocontent", "[1 c]"),
        ("1> ft.search i *", "-i: no such index"),
        ("1> flushdb", "OK"),
        ("ft._list", "[i]"),
        ("flushdb", "OK"),
        ("ft._list", "[]"),
    ]);
    assert_eq!(shell.store.databases().memory(), 0);
}

#[test]
fn an_index_equals_a_scan_after_any_commands_and_undos() {
    let too_long = of_words(&["get", &"k".repeat(70_000)]);
    let mut commands = generator::commands_without_shards(Store::latest().version());
    commands.retain(|it| ["search", "hash", "json", "generic"].contains(&it.group) || it.changes_all_keys());

    let mut found = 0;
    for seed in 0..4 {
        let mut prng = Prng::new(seed);
        let mut shell = Shell::new();
        for _ in 0..150 {
            shell.wait(prng.below(30));
            shell.execute("ft.create hashes schema a tag b numeric c text");
            shell.execute("ft.create documents on json schema $.n as a numeric $.s as c text");
            let definitions = shell.ask("ft._list");

            let mut batch = Batch::default();
            (0..6).for_each(|_| {
                batch.append(&generator::accepted(&commands, &shell.store, "", &mut prng).batch);
            });
            let is_undone = prng.chance(300);
            if is_undone {
                batch.append(&too_long);
            }
            shell.propose(&transaction(&[], &batch).unwrap(), None);

            assert!(!is_undone || shell.ask("ft._list") == definitions);
            found += usize::from(shell.ask("ft.search hashes * limit 0 0") != "[0]");
        }
    }
    assert!(found > 100, "{found}");
}

#[test]
fn a_large_index_is_built_in_steps_and_is_invisible_until_the_last() {
    let mut shell = Shell::new();
    shell.add_hashes(0, 50);
    lower_limits::set(None, Some(1_000));
    let create = parse("ft.create i schema n numeric").unwrap();

    let mut steps = 0;
    while shell.propose(&create, None).is_none() {
        shell.ask_all(&[("ft._list", "[]"), ("ft.search i *", "-i: no such index")]);
        shell.ask_all(&[(&format!("del k{steps}"), "1"), (&format!("hset new{steps} n 100"), "1")]);
        steps += 1;
    }
    assert!(steps > 3, "{steps}");
    assert_eq!(shell.ask("ft.search i * limit 0 0"), "[50]");

    // A transaction and a script need one entry.
    let atomic = transaction(&[], &parse("ft.create j schema n numeric").unwrap()).unwrap();
    assert_eq!(shell.propose(&atomic, None).unwrap(), "[OK]");
    let script = of_words(&["eval", "return redis.call('ft.create', 'k', 'schema', 'g', 'tag')", "0"]);
    assert_eq!(shell.propose(&script, None).unwrap(), "OK");

    // A client gives up.
    let memory = shell.store.databases().memory();
    assert_eq!(shell.propose(&parse("ft.create l schema n numeric").unwrap(), None), None);
    shell.clock = shell.store.next_expiry().expect("the leader will propose an entry").0;
    shell.ask("ft._list");
    assert_eq!((shell.store.databases().memory(), shell.store.next_expiry()), (memory, None));
}

#[test]
fn what_does_not_fit_into_an_index_is_refused_and_leaves_nothing() {
    let mut shell = Shell::new();
    shell.add_hashes(1, 2_000);
    let refuse = |shell: &mut Shell, batch: Batch| {
        let memory = shell.store.databases().memory();
        let room = Room::from_pool(&shell.store, 8 << 20, 60 << 10, u64::MAX);
        let reply = (0..).find_map(|_| shell.propose(&batch, Some(room))).unwrap();
        assert!(reply.starts_with("-OOM nothing was done"), "{reply}");
        assert_eq!(shell.store.databases().memory(), memory);
    };

    shell.ask("ft.create i schema n numeric g tag t text");
    refuse(&mut shell, parse("swapdb 1 0").unwrap());
    let text: Vec<String> = (0..9_000).map(|number| format!("w{number}")).collect();
    shell.ask("ft.create again schema t text");
    refuse(&mut shell, of_words(&["hset", "long", "t", &text.join(" ")]));

    shell.ask("swapdb 1 0");
    lower_limits::set(None, Some(150_000));
    refuse(&mut shell, parse("ft.create j schema n numeric g tag").unwrap());
    assert_eq!(shell.ask("ft._list"), "[again i]");
}

#[test]
fn a_write_under_many_indexes_ends_when_they_have_taken_the_free_memory() {
    let mut shell = Shell::new();
    for number in 0..40 {
        shell.execute(&format!("ft.create i{number} schema g tag"));
    }
    shell.ask("hset k g old");

    // Each index takes half a step for each byte of a tag.
    let large = "x".repeat(1 << 20);
    let script = of_words(&["eval", "redis.pcall('hset', 'k', 'g', ARGV[1]) return 1", "0", &large]);
    let write = of_words(&["hset", "k", "g", &large]);
    let short = of_words(&["hset", "k", "g", &large[..8_000]]);
    for batch in [transaction(&[], &write).unwrap(), write, script, short] {
        let steps = indexes::steps(&shell.store);
        let room = Room::from_pool(&shell.store, 8 << 20, 60 << 10, u64::MAX);
        let reply = shell.propose(&batch, Some(room)).unwrap();
        assert!(reply.contains("OOM nothing was done"), "{reply}");
        assert!(indexes::steps(&shell.store) - steps < 10 * large.len() / 2);
        assert_eq!(shell.ask("ft.search i39 @g:{old} nocontent"), "[1 k]");
    }
}

#[test]
fn the_deletion_of_a_wrong_field_adds_nothing_to_an_index() {
    let mut shell = Shell::new();
    shell.ask("ft.create i schema n numeric t text");
    let text: Vec<String> = (0..2_000).map(|number| format!("w{number}")).collect();
    shell.execute_batch(&of_words(&["hset", "k", "n", "wrong", "t", &text.join(" ")]));
    shell.ask_all(&[("ft.search i w7 nocontent", "[0]"), ("ft.search i * nocontent", "[0]")]);

    let memory = shell.store.databases().memory();
    shell.ask_all(&[("hdel k n", "1"), ("ft.search i w7 nocontent", "[1 k]")]);
    assert!(shell.store.databases().memory() <= memory);
}

#[test]
fn a_short_change_of_a_document_cannot_fill_the_indexes() {
    let mut shell = Shell::new();
    for number in 0..40 {
        shell.execute(&format!("ft.create i{number} on json schema $.a[0] as g tag"));
    }
    let document = format!(r#"{{"a":["old","{}"]}}"#, "x".repeat(1 << 20));
    shell.execute_batch(&of_words(&["json.set", "k", "$", &document]));

    let room = Room::from_pool(&shell.store, 16 << 20, 60 << 10, u64::MAX);
    for (command, is_refused) in [("json.del k $.a[0]", true), ("json.del k $.a[1]", false)] {
        let reply = shell.propose(&parse(command).unwrap(), Some(room)).unwrap();
        assert_eq!(reply.contains("OOM nothing was done"), is_refused, "{command}: {reply}");
        assert_eq!(shell.ask("ft.search i39 @g:{old} nocontent"), "[1 k]");
    }
}

#[test]
fn a_path_that_repeats_a_value_cannot_multiply_its_size() {
    let mut shell = Shell::new();
    shell.execute(&format!("ft.create i on json schema $.a[{}0] as g tag", "0,".repeat(3_000)));
    let memory = shell.store.databases().memory();

    shell.execute_batch(&of_words(&["json.set", "k", "$", &format!(r#"{{"a":["{}"]}}"#, "x".repeat(1_500))]));
    assert!(shell.store.databases().memory() < memory + 100_000);
    assert_eq!(shell.ask("ft.search i * nocontent"), "[0]");
}

#[test]
fn a_path_with_too_many_matches_selects_nothing() {
    let mut shell = Shell::new();
    shell.ask("ft.create i on json schema $.n[*] as n numeric");
    shell.ask("ft.create whole on json schema $.n as n numeric");
    for (key, count) in [("long", 70_000), ("short", 60_000)] {
        let document = format!(r#"{{"n":[{}1]}}"#, "1,".repeat(count));
        shell.execute_batch(&of_words(&["json.set", key, "$", &document]));
    }

    assert_eq!(shell.ask("ft.search i @n:[1] nocontent"), "[1 short]");
    assert_eq!(shell.ask("ft.search whole @n:[1] nocontent"), "[2 long short]");
    assert!(shell.ask("ft.search whole * return 1 $.n[*]").contains("for the matches of a path"));
}

#[test]
fn vectors_are_found_in_every_form_of_a_hash_and_among_equal_hashes_of_keys() {
    let mut all: Vec<_> = (0..200_000).map(|it| (Key::hash_of(it.to_string().as_bytes()), it)).collect();
    all.sort_unstable();
    let twins = all.windows(2).filter(|pair| pair[0].0 == pair[1].0).flatten().map(|it| it.1);
    let keys: Vec<String> = twins.chain(0..70).map(|it| it.to_string()).collect();

    let mut shell = Shell::new();
    shell.ask("ft.create i schema v vector flat 6 type float32 dim 1 distance_metric l2");
    let mut expected = Vec::new();
    for (number, key) in (0_u16..).zip(&keys) {
        let (count, length) = [(0, 0), (20, 20), (1, 300), (3, 3_000), (600, 1)][usize::from(number) % 5];
        for field in 0..count {
            shell.execute(&format!("hset {key} f{field} {}", "x".repeat(length)));
        }
        let mut batch = Batch::default();
        let words: [&[u8]; 4] = [b"hset", key.as_bytes(), b"v", &f32::from(number).to_le_bytes()];
        batch.push(find(&words).unwrap(), &words[1..]).unwrap();
        shell.execute_batch(&batch);
        if number % 3 == 0 {
            shell.execute(&format!("hexpire {key} 100 fields 1 v"));
        }
        expected.push(format!("{key} [d {}]", number * number));
    }

    let options = "return 1 d sortby d limit 0 200 params 2 q \0\0\0\0";
    for query in ["*=>[KNN 200 @v $q AS d]", "@v:[VECTOR_RANGE 1e9 $q]=>{$YIELD_DISTANCE_AS: d}"] {
        let words: Vec<&str> = ["ft.search", "i", query].into_iter().chain(options.split(' ')).collect();
        let reply = text_of(&shell.execute_batch(&of_words(&words)));
        assert_eq!(reply, format!("[{} {}]", keys.len(), expected.join(" ")));
    }
}

#[test]
fn a_key_is_not_moved_into_an_index_that_has_no_room_for_it() {
    let mut shell = Shell::new();
    let text: Vec<String> = (0..2_000).map(|number| format!("w{number}")).collect();
    shell.execute_batch(&of_words(&["hset", "x:1", "t", &text.join(" ")]));
    shell.ask("ft.create i prefix 1 d: schema t text t as u text");

    for command in ["rename x:1 d:1", "renamenx x:1 d:1"] {
        let room = Room::from_pool(&shell.store, 8 << 20, 60 << 10, u64::MAX);
        let reply = (0..9).find_map(|_| shell.propose(&parse(command).unwrap(), Some(room))).unwrap();
        assert!(reply.starts_with("-OOM nothing was done"), "{command}: {reply}");
    }
    shell.ask_all(&[("rename x:1 d:1", "OK"), ("ft.search i w7 nocontent", "[1 d:1]")]);
}

#[test]
fn a_large_search_has_the_reply_of_its_last_step() {
    let mut shell = Shell::new();
    shell.ask("ft.create i schema n numeric");
    shell.add_hashes(0, 100);
    lower_limits::set(None, Some(100));
    shell.store.set_recorded(false, true);

    let command = "ft.search i -@n:[5] sortby n desc return 1 n";
    let batch = of_words(&["ft.search", "i", "-@n:[5]", "sortby", "n", "desc", "return", "1", "n"]);
    let invocation = batch.commands().next().unwrap();
    assert!(crate::large::is_large(crate::large::steps(&shell.store, &invocation)));

    let mut listing = KeyListing::of(&invocation).unwrap();
    for step in 0.. {
        if let Some(reply) = listing.step(&shell.store, &invocation) {
            assert!(step > 8, "{step}");
            return assert_eq!(text_of(&reply), shell.ask(command));
        }
        shell.execute(&format!("del k{}", 99 - step));
        shell.execute(&format!("hincrby k{step} n 200"));
        if step == 3 {
            // The new index has its attributes in other positions.
            lower_limits::set(None, None);
            shell.ask_all(&[("ft.dropindex i", "OK"), ("ft.create i schema g tag n numeric", "OK")]);
            lower_limits::set(None, Some(100));
        }
        for outdated in shell.store.take_outdated() {
            listing.note_change(&shell.store, outdated.key.as_ref());
        }
    }
}

#[test]
fn a_script_pays_for_searches_and_for_indexed_writes() {
    let mut shell = Shell::new();
    shell.add_hashes(0, 500);
    shell.execute_batch(&of_words(&["hset", "k0", "t", &"word ".repeat(2_000)]));
    shell.ask("ft.create i schema n numeric t text");

    for call in ["'ft.search', 'i', '*', 'limit', 0, 0", "'hincrby', 'k0', 'n', 1"] {
        let before = shell.store.interpreter().steps();
        shell.apply(&of_words(&["eval", &format!("return redis.call({call})"), "0"]));
        assert!(shell.store.interpreter().steps() - before > 2_500, "{call}");
    }
}

#[test]
fn a_user_finds_only_readable_keys_and_needs_all_keys_of_a_prefix() {
    const DENIED: &str = "-NOPERM No permissions to access a key";
    let mut shell = Shell::new();
    shell.ask_all(&[("ft.create all schema g tag", "OK"), ("hset a:1 g x", "1"), ("hset b:1 g x", "1")]);

    for (rules, command, expected) in [
        ("~a:* +@search", "ft.search all * nocontent", "[1 a:1]"),
        ("~a:* +@read (~b:* +ft.search)", "ft.search all * nocontent", "[2 a:1 b:1]"),
        ("~a:* +@search (~b:* +get)", "ft.search all * limit 0 0", "[1]"),
        ("%W~* +@search", "ft.search all *", "[0]"),
        ("~* +@all db=1", "ft.search all *", "-NOPERM No permissions to access database"),
        ("~a:* +@all", "ft.dropindex all dd", DENIED),
        ("%R~* +@all", "ft.dropindex all", DENIED),
        ("~a:* +@all", "ft.create i prefix 1 a schema g tag", DENIED),
        ("~a: ~a:? +@all", "ft.create i prefix 1 a: schema g tag", DENIED),
        ("~a:\\* +@all", "ft.create i prefix 1 a:* schema g tag", DENIED),
        ("~a:* +@all", "ft.create i prefix 2 a: b: schema g tag", DENIED),
        ("~a:* +@all", "ft.create i prefix 1 a:1 schema g tag", "OK"),
        ("~a:* +@all", "ft.dropindex i dd", "OK"),
    ] {
        assert_eq!(shell.ask(&format!("acl setuser user reset on nopass {rules}")), "OK");
        let created = shell.store.users().get("user").unwrap().created;
        let mut batch = Batch::default();
        batch.set_user(Some(UserId { name: "user", created }));
        batch.append(&parse(command).unwrap());
        assert_eq!(
            text_of(&shell.execute_batch(&batch)).lines().next(),
            Some(expected),
            "{rules}: {command}"
        );
    }
    assert_eq!(shell.ask("keys *"), "[b:1]");
}

/// So a refused read stops it, and an archive lists it for each key.
#[test]
fn dropping_an_index_may_change_any_key() {
    let may_change = |name: &[u8], arguments: &[&[u8]]| {
        crate::may_change_key(crate::find_name(name).unwrap(), arguments, &|key| key == b"b:1")
    };
    assert!(may_change(b"ft.dropindex", &[b"books", b"dd"]));
    assert!(!may_change(b"ft.create", &[b"books", b"schema", b"title", b"text"]));
}

#[test]
fn cluster_version_9_has_no_search() {
    let mut shell = Shell::with_version(ClusterVersion::V9);
    assert!(shell.ask("acl setuser user +@search").contains("Unknown command or category"));
    let script = of_words(&["eval", "return redis.call('ft._list')", "0"]);
    assert!(text_of(&shell.apply(&script)).contains("Unknown Redis command"));
}
