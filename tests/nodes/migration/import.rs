//! Copies of other servers into a cluster.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixListener;
use std::thread;

use crate::backups::backup::{program, succeed};
use crate::client::{Client, Reply};
use crate::helpers::redis::{Redis, Release};
use crate::nodes::{Nodes, free_port, wait_until};

#[test]
fn everything_that_a_cluster_supports_is_imported_and_the_rest_is_reported() {
    let nodes = Nodes::for_clients("import").with(&["--value-bytes-max", "1m"]).started();
    let Some(redis) = Redis::start(&nodes, &["--databases", "17"]) else { return };
    let mut source = redis.client();
    let long = "x".repeat((1 << 20) + 1);
    for number in 0..250 {
        source.run(&["SET", &format!("key:{number}"), &number.to_string()]);
    }
    let collections: [(&[&str], &[&str]); 4] = [
        (&["RPUSH", "list", "a", "b", "a"], &["LRANGE", "list", "0", "-1"]),
        (&["HSET", "hash", "field", "value"], &["HGETALL", "hash"]),
        (&["SADD", "set", "member"], &["SMEMBERS", "set"]),
        (&["ZADD", "zset", "1.5", "x", "-inf", "y"], &["ZRANGE", "zset", "0", "-1", "WITHSCORES"]),
    ];
    for words in collections.iter().map(|(write, _)| *write).chain([
        &["SET", "binary", "\r\n\0"][..],
        &["SET", "mortal", "soon", "EX", "1000"],
        &["SET", "long", &long],
        &["SELECT", "3"],
        &["SET", "elsewhere", "1"],
        &["SELECT", "16"],
        &["SET", "nowhere", "1"],
    ]) {
        assert!(!source.run(words).is_error(""), "{words:?}");
    }
    source.run(&["SELECT", "0"]);
    let library = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)";
    assert_eq!(source.run(&["FUNCTION", "LOAD", library]), Reply::bulk("lib"));
    let mut target = nodes.client(1);
    assert_eq!(target.run(&["SET", "key:7", "old"]), Reply::ok());
    let (code, text) = program(&nodes, &["import", "--from", "unix:redis", "--connect", "unix:redis"]);
    assert!(code == Some(64) && text.contains("is not a node of quorate"), "{code:?}: {text}");
    let (code, text) = program(&nodes, &["import", "--from", "unix:redis", "--connect", "unix:c1"]);
    assert_eq!(code, Some(1), "{text}");
    for part in ["\"long\": ERR nothing was done", "1 key: database 16: ERR DB index"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    for number in 0..250 {
        assert_eq!(target.run(&["GET", &format!("key:{number}")]), Reply::bulk(number.to_string()));
    }
    assert_eq!(target.run(&["GET", "binary"]), Reply::bulk("\r\n\0"));
    assert_eq!(target.run(&["FCALL", "answer", "0"]), Reply::Integer(42));
    let Reply::Integer(ttl) = target.run(&["TTL", "mortal"]) else { panic!("a time to live") };
    assert!((900..=1000).contains(&ttl), "{ttl}");
    for (write, read) in collections {
        let is_reported = text.contains(&format!("{:?}: ERR unknown command", write[1]));
        assert!(is_reported || target.run(read) == source.run(read), "{write:?}: {text}");
    }
    target.run(&["SELECT", "3"]);
    assert_eq!(target.run(&["GET", "elsewhere"]), Reply::bulk("1"));
}

/// The first element of `list` is written before the second one is rejected.
#[test]
fn a_collection_that_cannot_be_copied_completely_does_not_replace_a_key() {
    let nodes = Nodes::for_clients("import-incomplete").with(&["--value-bytes-max", "1m"]).started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let (mut source, mut target) = (redis.client(), nodes.client(1));
    let (longest, too_long) = ("x".repeat(1 << 20), "x".repeat((1 << 20) + 1));
    assert_eq!(source.run(&["RPUSH", "list", &longest, &too_long]), Reply::Integer(2));
    let longest_key = "k".repeat(64 << 10);
    assert_eq!(source.run(&["RPUSH", &longest_key, "new"]), Reply::Integer(1));
    assert_eq!(source.run(&["EXPIRE", &longest_key, "1000"]), Reply::Integer(1));
    for key in ["list", &longest_key] {
        assert_eq!(target.run(&["RPUSH", key, "old"]), Reply::Integer(1));
    }
    let (code, text) = program(&nodes, &["import", "--from", "unix:redis", "--connect", "unix:c1"]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("copied: 1 key\nnot copied: 1 key, such as \"list\": ERR"), "{text}");
    for (key, element) in [("list", "old"), (&longest_key, "new")] {
        let expected = Reply::Array(vec![Reply::bulk(element)]);
        assert_eq!(target.run(&["LRANGE", key, "0", "-1"]), expected);
    }
    let Reply::Integer(ttl) = target.run(&["TTL", &longest_key]) else { panic!("a time to live") };
    assert!((900..=1000).contains(&ttl), "{ttl}");
    assert_eq!(target.run(&["DBSIZE"]), Reply::Integer(2), "no temporary key is left");
}

/// The target also refuses the writes behind each of these keys.
#[test]
fn keys_beyond_a_limit_do_not_keep_others_from_being_copied() {
    let nodes = Nodes::for_clients("import-limits").with(&["--value-bytes-max", "64k"]).started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let mut source = redis.client();
    let too_long = "x".repeat(70_000);

    for number in 0..100 {
        let value = if number % 20 == 0 { &too_long } else { "short" };
        assert_eq!(source.run(&["SET", &format!("string{number}"), value]), Reply::ok());
        assert_eq!(source.run(&["RPUSH", &format!("list{number}"), "a", value]), Reply::Integer(2));
    }
    assert_eq!(source.run(&["RPUSH", &too_long, "a"]), Reply::Integer(1));

    let (code, text) = program(&nodes, &["import", "--from", "unix:redis", "--connect", "unix:c1"]);
    assert!(code == Some(1) && text.contains("copied: 190 keys"), "{text}");
    assert_eq!(nodes.client(1).run(&["DBSIZE"]), Reply::Integer(190), "no temporary key is left");
}

/// The server sends its replies for one key, and then closes the connection.
#[test]
fn an_import_from_a_server_that_dies_reports_what_was_copied() {
    let nodes = Nodes::for_clients("import-dies").started();
    let listener = UnixListener::bind(nodes.folder.join("dying")).expect("a free path");
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("the import connects");
        let (info, select) = ("$10\r\ndb0:keys=1\r\n", "+OK\r\n");
        let scan = "*2\r\n$1\r\n7\r\n*1\r\n$1\r\na\r\n";
        let key = "+string\r\n:-1\r\n$1\r\n1\r\n";
        stream.write_all([info, select, scan, key].concat().as_bytes()).expect("the import reads");
        stream.shutdown(Shutdown::Write).expect("the connection is open");
        // The import closes the connection.
        let _ = stream.read_to_end(&mut Vec::new());
    });
    let (code, text) = program(&nodes, &["import", "--from", "unix:dying", "--connect", "unix:c1"]);
    server.join().expect("the server ends");
    assert_eq!(code, Some(74), "{text}");
    assert!(text.starts_with("quorate: the connection to unix:dying has failed"), "{text}");
    assert!(text.contains("copied before: 1 key") && text.lines().count() == 1, "{text}");
    assert_eq!(nodes.client(1).run(&["GET", "a"]), Reply::bulk("1"));
}

#[test]
fn existing_keys_can_be_kept() {
    let nodes = Nodes::for_clients("import-keep").started();
    let other = Nodes::new("import-keep-from", 1).started();
    let (mut source, mut target) = (other.client(1), nodes.client(1));
    source.run(&["MSET", "old", "source", "new", "source"]);
    for key in ["old-list", "new-list"] {
        source.run(&["RPUSH", key, "source"]);
    }
    target.run(&["MSET", "old", "target", "old-list", "target"]);
    let from = format!("unix:{}", other.socket(1).display());
    let import = ["import", "--from", &from, "--connect", "unix:c1", "--keep-existing"];
    for (copied, kept) in [(2, 2), (0, 4)] {
        let (code, text) = program(&nodes, &import);
        assert_eq!(code, Some(0), "{text}");
        let report = format!("copied: {copied} keys\nnot replaced, because of --keep-existing: {kept} keys");
        assert!(text.contains(&report), "{text}");
    }
    let values = ["target", "target", "source"].map(Reply::bulk);
    assert_eq!(target.run(&["MGET", "old", "old-list", "new"]), Reply::Array(values.into()));
    let list = Reply::Array(vec![Reply::bulk("source")]);
    assert_eq!(target.run(&["LRANGE", "new-list", "0", "-1"]), list);
}

#[test]
fn fields_that_expire_keep_their_expiry_times() {
    let nodes = Nodes::for_clients("import-fields").started();
    let other = Nodes::new("import-fields-from", 1).started();
    let mut source = other.client(1);
    source.run(&["HSET", "hash", "a", "1", "b", "2"]);
    source.run(&["HPEXPIRE", "hash", "1000000", "FIELDS", "1", "a"]);
    let from = format!("unix:{}", other.socket(1).display());
    let (code, text) = program(&nodes, &["import", "--from", &from, "--connect", "unix:c1"]);
    assert_eq!(code, Some(0), "{text}");
    let ttls = nodes.client(1).run(&["HTTL", "hash", "FIELDS", "2", "a", "b"]);
    let Reply::Array(ttls) = ttls else { panic!("{ttls:?}") };
    assert!(matches!(ttls[0], Reply::Integer(900..=1000)) && ttls[1] == Reply::Integer(-1), "{ttls:?}");
}

/// What XINFO reports about how and when a server has stored something, and what replicas of Redis 7.0 do not
/// know either.
const OWN_FIELDS: [&str; 6] =
    ["radix-tree-keys", "radix-tree-nodes", "seen-time", "active-time", "entries-read", "lag"];

/// What only the latest Redis reports.
const NEW_FIELDS: [&str; 7] = [
    "idmp-duration",
    "idmp-maxsize",
    "pids-tracked",
    "iids-tracked",
    "iids-added",
    "iids-duplicates",
    "nacked-count",
];

/// Removes fields with these names and their values from a reply.
fn remove_fields(reply: &mut Reply, names: &[&str]) {
    let Reply::Array(elements) = reply else { return };
    while let Some(at) =
        elements.iter().position(|element| names.iter().any(|name| *element == Reply::bulk(name)))
    {
        elements.drain(at..at + 2);
    }
    elements.iter_mut().for_each(|element| remove_fields(element, names));
}

/// Moves the Unix times out of a reply to XINFO. They say when entries were delivered, and XCLAIM replaces a
/// time in the future by that of its own clock.
fn take_times(reply: &mut Reply, times: &mut Vec<i64>) {
    match reply {
        Reply::Integer(time) if *time > 1_000_000_000_000 => times.push(std::mem::take(time)),
        Reply::Array(elements) => elements.iter_mut().for_each(|element| take_times(element, times)),
        _ => {}
    }
}

/// The value of each key, and the times that depend on a clock: its expiry time, and those in the value.
pub(crate) type Content = BTreeMap<String, (String, Vec<i64>)>;

/// After a change of leader, a cluster counts the time from a later message. This is the largest difference
/// that a busy machine causes, in milliseconds.
const CLOCK_ERROR_MAX: u64 = 2_000;

/// The values and expiry times of all keys of a server, without the order of sets and hashes.
pub(crate) fn content(client: &mut Client) -> Content {
    let Reply::Array(keys) = client.run(&["KEYS", "*"]) else { panic!("a list of keys") };
    let mut content = BTreeMap::new();
    for key in keys {
        let Reply::Bulk(key) = key else { panic!("{key:?}") };
        let key = String::from_utf8(key).expect("names are text");
        let Reply::Status(kind) = client.run(&["TYPE", &key]) else { panic!("a type") };
        let read: &[&str] = match &*kind {
            "string" => &["GET", &key],
            "list" => &["LRANGE", &key, "0", "-1"],
            "set" => &["SMEMBERS", &key],
            "zset" => &["ZRANGE", &key, "0", "-1", "WITHSCORES"],
            "hash" => &["HGETALL", &key],
            _ => &["XINFO", "STREAM", &key, "FULL", "COUNT", "0"],
        };
        let mut value = client.run(read);
        match (&*kind, &mut value) {
            ("set" | "hash", Reply::Array(elements)) => {
                let mut pairs: Vec<_> = elements.chunks(if kind == "set" { 1 } else { 2 }).collect();
                pairs.sort_by_key(|pair| format!("{pair:?}"));
                *elements = pairs.concat();
            }
            // The store has no negative zero, and Redis prints more digits than necessary.
            ("zset", Reply::Array(elements)) => {
                for score in elements.iter_mut().skip(1).step_by(2) {
                    let Reply::Bulk(text) = score else { panic!("{score:?}") };
                    let number: f64 = String::from_utf8_lossy(text).parse().expect("a number");
                    *text = (number + 0.0).to_string().into();
                }
            }
            ("stream", value) => remove_fields(value, &[&OWN_FIELDS[..], &NEW_FIELDS].concat()),
            _ => {}
        }
        let Reply::Integer(expires_at) = client.run(&["PEXPIRETIME", &key]) else { panic!("a time") };
        let mut times = vec![expires_at];
        take_times(&mut value, &mut times);
        content.insert(key, (format!("{value:?}"), times));
    }
    content
}

/// Compares the results of [`content`].
pub(crate) fn assert_same(found: &Content, expected: &Content) {
    for (key, (value, times)) in expected {
        let Some((found, found_times)) = found.get(key) else { panic!("{key} is missing") };
        let short = |text: &str| text.chars().take(1_000).collect::<String>();
        assert!(found == value, "{key} is not {} but {}", short(value), short(found));
        let is_near = |(one, other): (&i64, &i64)| {
            (*one < 0) == (*other < 0) && one.abs_diff(*other) <= CLOCK_ERROR_MAX
        };
        assert!(
            times.iter().zip(found_times).all(is_near),
            "{key} has the times {found_times:?}, not {times:?}"
        );
    }
    assert_eq!(found.len(), expected.len());
}

/// Writes values of all types, small and large ones.
pub(crate) fn fill(client: &mut Client) {
    let numbers: Vec<String> = (0..3_000).map(|number| number.to_string()).collect();
    let long = "text ".repeat(100_000);
    for (command, key) in [("RPUSH", "list"), ("SADD", "set"), ("HSET", "hash"), ("ZADD", "zset")] {
        for (size, count) in [("small", 6), ("large", 3_000)] {
            let key = format!("{key}:{size}");
            let words: Vec<&str> =
                [command, &key].into_iter().chain(numbers[..count].iter().map(String::as_str)).collect();
            assert!(!client.run(&words).is_error(""), "{command}");
        }
    }
    for words in [
        &["SET", "string", "1"][..],
        &["SET", "long", &long],
        &["SET", "mortal", "1", "PXAT", "4102444800001"],
        &["PEXPIREAT", "list:large", "4102444800002"],
        &["PEXPIREAT", "set:small", "4102444800003"],
        &["XADD", "stream", "5-1", "field", "value"],
        &["XADD", "stream", "5-2", "field", &long],
        &["XGROUP", "CREATE", "stream", "group", "0"],
        &["XREADGROUP", "GROUP", "group", "consumer", "COUNT", "1", "STREAMS", "stream", ">"],
        &["XADD", "stream", "7-0", "other", "value"],
    ] {
        assert!(!client.run(words).is_error(""), "{words:?}");
    }
}

#[test]
fn an_rdb_file_is_imported_or_restored() {
    let mut nodes = Nodes::new("import-rdb", 1).started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let (mut source, mut target) = (redis.client(), nodes.client(1));
    fill(&mut source);
    let expected = content(&mut source);
    assert_eq!(source.run(&["SAVE"]), Reply::ok());
    let file = nodes.folder.join("dump.rdb");
    let mut bytes = std::fs::read(&file).expect("Redis has saved it");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(nodes.folder.join("damaged.rdb"), &bytes).expect("a new file");
    let (code, text) = program(&nodes, &["import", "damaged.rdb", "--connect", "unix:c1"]);
    assert!(code == Some(65) && text.contains("(at byte "), "{code:?}: {text}");
    assert_eq!(target.run(&["DBSIZE"]), Reply::Integer(0), "nothing was copied");
    for existing in ["string", "list:small", "list:large"] {
        target.run(&["SET", existing, "old"]);
    }
    let import = ["import", "dump.rdb", "--connect", "unix:c1"];
    let (code, text) = program(&nodes, &[&import[..], &["--keep-existing"]].concat());
    assert!(code == Some(0) && text.contains("--keep-existing: 3 keys"), "{code:?}: {text}");
    assert_eq!(target.run(&["MGET", "string", "list:small"]), Reply::Array(vec![Reply::bulk("old"); 2]));
    for _ in 0..2 {
        let (code, text) = program(&nodes, &import);
        assert!(code == Some(0) && text.contains(&format!("copied: {} keys", expected.len())), "{text}");
        assert_same(&content(&mut target), &expected);
    }
    let (code, text) = program(&nodes, &["restore", "dump.rdb", "--data", "d2", "--id", "2"]);
    assert_eq!(code, Some(0), "{text}");
    nodes.start_without_peers(2);
    nodes.await_ready(2);
    assert_same(&content(&mut nodes.client(2)), &expected);
}

/// The second import would add to the numbers if it executed the commands in the cluster.
#[test]
fn append_only_files_are_imported() {
    let nodes = Nodes::for_clients("import-aof").started();
    let Some(redis) = Redis::start(&nodes, &["--appendonly", "yes", "--appendfsync", "always"]) else {
        return;
    };
    let (mut source, mut target) = (redis.client(), nodes.client(1));
    fill(&mut source);
    source.run(&["BGREWRITEAOF"]);
    wait_until("the file is rewritten", || {
        let Reply::Bulk(info) = source.run(&["INFO", "persistence"]) else { panic!("a text") };
        String::from_utf8_lossy(&info).contains("aof_rewrite_in_progress:0")
    });
    for words in [&["INCRBY", "string", "5"][..], &["RPOPLPUSH", "list:small", "new"], &["DEL", "set:large"]]
    {
        source.run(words);
    }
    source.run(&["PEXPIRE", "hash:small", "1000000"]);
    let expected = content(&mut source);
    for path in ["appendonlydir", "appendonlydir/appendonly.aof.manifest"] {
        let (code, text) = program(&nodes, &["import", path, "--connect", "unix:c1"]);
        assert_eq!(code, Some(0), "{text}");
        assert_same(&content(&mut target), &expected);
    }
    let (code, text) = program(&nodes, &["import", "appendonlydir/appendonly.aof.2.incr.aof"]);
    assert!(code == Some(64) && text.contains("only one of several"), "{code:?}: {text}");
    let mut in_directory = std::process::Command::new(crate::nodes::program());
    in_directory
        .args(["import", "appendonly.aof.2.incr.aof"])
        .current_dir(nodes.folder.join("appendonlydir"));
    let text = in_directory.output().expect("the program starts").stderr;
    assert!(String::from_utf8_lossy(&text).contains("only one of several"), "{}", text.escape_ascii());
    let (code, text) = program(&nodes, &["import", "appendonlydir", "--follow", "--connect", "unix:c1"]);
    assert!(code == Some(64) && text.contains("need --from"), "{code:?}: {text}");
}

#[test]
fn redis_loads_an_exported_file() {
    let nodes = Nodes::for_clients("export").started();
    let mut source = nodes.client(1);
    fill(&mut source);
    source.run(&["SELECT", "9"]);
    source.run(&["SET", "elsewhere", "1"]);
    source.run(&["HSET", "expiring", "a", "1", "b", "2"]);
    source.run(&["HPEXPIREAT", "expiring", "4102444800000", "FIELDS", "1", "b"]);
    source.run(&["SELECT", "0"]);
    let library = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)";
    assert_eq!(source.run(&["FUNCTION", "LOAD", library]), Reply::bulk("lib"));
    let expected = content(&mut source);
    succeed(&nodes, &["backup", "copy", "--connect", "unix:c1"]);
    for words in [&["--connect", "unix:c1"], &["--backup", "copy"]] {
        let (code, text) = program(&nodes, &[&["export", "dump.rdb"], &words[..]].concat());
        assert!(code == Some(1) && text.contains("\"expiring\": some fields expire"), "{code:?}: {text}");
        // Redis loads the file when it starts.
        let Some(redis) = Redis::start(&nodes, &[]) else { return };
        let mut client = redis.client();
        assert_same(&content(&mut client), &expected);
        assert_eq!(client.run(&["FCALL", "answer", "0"]), Reply::Integer(42));
        client.run(&["SELECT", "9"]);
        assert_eq!(client.run(&["KEYS", "*"]), Reply::Array(vec![Reply::bulk("elsewhere")]));
    }
    let words = ["export", "--redis", "7.4", "later.rdb", "--connect", "unix:c1"];
    succeed(&nodes, &words);
    source.run(&["FLUSHALL"]);
    succeed(&nodes, &["import", "later.rdb", "--connect", "unix:c1"]);
    assert_same(&content(&mut source), &expected);
    source.run(&["SELECT", "9"]);
    let times = Reply::Array(vec![Reply::Integer(-1), Reply::Integer(4_102_444_800_000)]);
    assert_eq!(source.run(&["HPEXPIRETIME", "expiring", "FIELDS", "2", "a", "b"]), times);
}

#[test]
fn redis_8_and_valkey_9_load_an_export_with_fields_that_expire() {
    let nodes = Nodes::for_clients("export-fields").started();
    let mut source = nodes.client(1);
    fill(&mut source);
    source.run(&["HSET", "expiring", "a", "1", "b", "2"]);
    source.run(&["HPEXPIREAT", "expiring", "4102444800000", "FIELDS", "1", "b"]);
    let expected = content(&mut source);
    for (release, option) in [(Release::Redis8, "--redis=8.8"), (Release::Valkey9, "--valkey=9.1")] {
        succeed(&nodes, &["export", "dump.rdb", option, "--connect", "unix:c1"]);
        let Some(redis) = Redis::start_release(release, &nodes.folder, &[]) else { continue };
        let mut client = redis.loaded_client();
        assert_same(&content(&mut client), &expected);
        let times = Reply::Array(vec![Reply::Integer(-1), Reply::Integer(4_102_444_800_000)]);
        assert_eq!(client.run(&["HPEXPIRETIME", "expiring", "FIELDS", "2", "a", "b"]), times);
    }
}

#[test]
fn small_hashes_and_sets_keep_their_order_in_an_import_and_an_export() {
    let nodes = Nodes::for_clients("import-order").started();
    wait_until("the order is kept", || nodes.has_latest_version(1));
    // Neither ascending nor descending.
    let numbers: Vec<String> = (0..100).map(|number| (number * 37 % 100 - 20).to_string()).collect();
    let read = |mut client: Client| {
        [["HGETALL", "hash"], ["SMEMBERS", "words"], ["SMEMBERS", "numbers"]].map(|words| client.run(&words))
    };
    for (release, option) in [(Release::Redis8, "--redis=8.8"), (Release::Valkey9, "--valkey=9.1")] {
        let Some(mut redis) = Redis::start_release(release, &nodes.folder, &[]) else { continue };
        let mut source = redis.loaded_client();
        for number in &numbers {
            let word = format!("word{number}");
            for add in [
                &["HSET", "hash", &word, number][..],
                &["SADD", "words", &word],
                &["SADD", "numbers", number],
            ] {
                assert_eq!(source.run(add), Reply::Integer(1));
            }
        }
        let expected = read(source);
        redis.client().run(&["SAVE"]);
        for from in [&["--from", "unix:redis"][..], &["dump.rdb"]] {
            nodes.client(1).run(&["FLUSHALL"]);
            succeed(&nodes, &[&["import", "--connect", "unix:c1"], from].concat());
            assert_eq!(read(nodes.client(1)), expected, "{release:?}, {from:?}");
        }
        fs::remove_file(nodes.folder.join("dump.rdb")).unwrap();
        succeed(&nodes, &["export", "dump.rdb", option, "--connect", "unix:c1"]);
        redis.restart();
        assert_eq!(read(redis.loaded_client()), expected, "{release:?}");
        fs::remove_file(nodes.folder.join("dump.rdb")).unwrap();
    }
}

#[test]
fn an_export_keeps_the_messages_of_producers_or_names_their_stream() {
    let nodes = Nodes::for_clients("export-producers").started();
    wait_until("IDMP is active", || nodes.has_latest_version(1));
    let add = ["XADD", "orders", "IDMP", "p", "m", "*", "a", "b"];
    let id = nodes.client(1).run(&add);
    let (code, text) = program(&nodes, &["export", "dump.rdb", "--redis=7.4", "--connect", "unix:c1"]);
    assert!(code == Some(1) && text.contains("--redis 8.6; it is missing in orders"), "{text}");
    succeed(&nodes, &["export", "dump.rdb", "--redis=8.8", "--connect", "unix:c1"]);
    let Some(redis) = Redis::start_release(Release::Redis8, &nodes.folder, &[]) else { return };
    assert_eq!(redis.loaded_client().run(&add), id);
}

/// Like those of `openssl req -x509`, the certificate says that it belongs to a CA, and has no host names.
#[test]
fn a_source_with_a_self_signed_certificate_is_trusted_only_with_that_certificate() {
    let nodes = Nodes::for_clients("import-self-signed").started();
    for (name, year) in [("own", 4000), ("other", 4000), ("expired", 2000)] {
        let (key, mut parameters) =
            (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
        parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        parameters.not_after = rcgen::date_time_ymd(year, 1, 1);
        fs::write(nodes.folder.join(format!("{name}.crt")), parameters.self_signed(&key).unwrap().pem())
            .unwrap();
        fs::write(nodes.folder.join(format!("{name}.key")), key.serialize_pem()).unwrap();
    }
    for (release, name, trusted, message) in [
        (Release::Redis7, "own", "own.crt", "copied: 1 key"),
        (Release::Redis8, "own", "own.crt", "copied: 1 key"),
        (Release::Valkey9, "own", "own.crt", "copied: 1 key"),
        (Release::Redis7, "own", "other.crt", "is self-signed"),
        (Release::Redis7, "expired", "expired.crt", "has expired"),
    ] {
        let (port, certificate, key) =
            (free_port().to_string(), format!("{name}.crt"), format!("{name}.key"));
        let files = ["--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-auth-clients", "no"];
        let options = [&files[..], &["--bind", "127.0.0.1", "--tls-port", &port]].concat();
        let Some(redis) = Redis::start_release(release, &nodes.folder, &options) else { continue };
        redis.client().run(&["SET", "key", "1"]);
        let from = format!("tls:127.0.0.1:{port}");
        let (code, text) =
            program(&nodes, &["import", "--from", &from, "--from-tls-ca", trusted, "--connect", "unix:c1"]);
        assert!(
            text.contains(message) && (code == Some(0)) == text.contains("copied: 1"),
            "{code:?}: {text}"
        );
    }
}
