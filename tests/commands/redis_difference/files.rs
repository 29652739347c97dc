//! Exchanges values with Redis, and reads files that Redis and Valkey have written.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use quorate_rdb::{FileReader, Record};
use quorate_store::Value;
use quorate_test_support::redis_files;
use serde_json::json;

use super::servers::{Server, with_each_server};
use super::{Ours, Redis, words};
use redis_files::{assert_same, described, expected, read, sorted};

/// The type of a hash with fields that expire, in a payload of Redis.
const EXPIRING_HASH: u8 = 24;

/// Replaces the value of a key in each server by a payload of the other one.
pub(super) fn exchange(server: Server, redis: &mut Redis, store: &mut Ours, key: &str) {
    let dump = words(&["dump", key]);
    match (redis.ask(&dump), store.ask(&dump)) {
        (Value::Bytes(theirs), Value::Bytes(ours)) => {
            let restore =
                |payload: &[u8]| [words(&["restore", key, "0"]), vec![payload.to_vec()], words(&["replace"])];
            assert_eq!(store.ask(&restore(&theirs).concat()), Value::Okay, "{key}: {theirs:?}");
            // Valkey has its own format for fields that expire.
            if server != Server::Valkey91 || ours[0] != EXPIRING_HASH {
                assert_eq!(redis.ask(&restore(&ours).concat()), Value::Okay, "{key}: {ours:?}");
            }
        }
        (theirs, ours) => assert_eq!(theirs, ours, "{key}"),
    }
}

#[test]
fn restore_replies_like_redis() {
    with_each_server(compare_with);
}

fn compare_with(server: Server) {
    let mut redis = Redis::start(server, "payloads");
    let mut store = Ours::like(server);
    assert_eq!(redis.ask(&words(&["set", "a", "10"])), store.ask(&words(&["set", "a", "10"])));
    let Value::Bytes(payload) = redis.ask(&words(&["dump", "a"])) else { panic!("a payload") };
    let damaged = [&payload[..3], b"x", &payload[4..]].concat();
    let options = [
        "",
        "replace",
        "REPLACE ABSTTL",
        "absttl replace",
        "idletime 5 replace",
        "freq 7 replace",
        "idletime",
        "freq",
        "idletime -1",
        "freq 256",
        "idletime 5 freq 5",
        "freq x",
        "foo",
        "replace replace",
    ];
    for payload in [&payload[..], &damaged, b"", b"0123456789", b"\x00\x01"] {
        for ttl in ["0", "100000", "-1", "x"] {
            for options in options {
                let words = [
                    words(&["restore", "a", ttl]),
                    vec![payload.to_vec()],
                    words(&options.split_whitespace().collect::<Vec<_>>()),
                ]
                .concat();
                assert_eq!(redis.ask(&words), store.ask(&words), "{ttl} {options:?} {payload:?}");
                let get = super::words(&["get", "a"]);
                assert_eq!(redis.ask(&get), store.ask(&get), "after {ttl} {options:?}");
            }
        }
    }
    let mut ask = |text: &str| {
        let words = words(&text.split(' ').collect::<Vec<_>>());
        assert_eq!(redis.ask(&words), store.ask(&words), "{text}");
    };
    ["restore a", "restore a 0", "dump", "dump missing", "dump a b"].into_iter().for_each(&mut ask);
}

/// The size of a file up to its checksum. `None` if it is damaged.
fn read_to_end(file: &[u8]) -> Option<usize> {
    let mut reader = FileReader::open(file).ok()?;
    while let Some(record) = reader.next_record().ok()? {
        if matches!(record, Record::Key { .. }) {
            reader.value(&mut |_| {}).ok()?;
        }
    }
    usize::try_from(reader.position()).ok()
}

/// A file that is cut off is refused, and one with a changed byte, too, if it has a checksum.
fn check_damage(file: &[u8], name: &str) {
    let file = &file[..read_to_end(file).expect("a valid file")];
    let has_checksum = file[5..9] > b"0004"[..] && file[file.len() - 8..] != [0; 8];
    for at in (0..file.len()).step_by(file.len().div_ceil(300)) {
        assert_eq!(read_to_end(&file[..at]), None, "{name}, cut off at byte {at}");
        if at < 9 {
            // Another version may have no checksum.
            continue;
        }
        let mut damaged = file.to_vec();
        damaged[at] ^= 1 << (at % 8);
        assert!(read_to_end(&damaged).is_none() || !has_checksum, "{name}, byte {at}");
    }
}

#[test]
fn public_files_have_their_expected_content() {
    let files = described("rdb");
    for (path, description) in &files {
        let file = fs::read(path).expect("a readable file");
        let (content, skipped) = read(&file);
        let (content, expected) = (sorted(content), sorted(expected(description)));
        assert_same(&content, &expected, path);
        println!("{}: {skipped:?}", path.display());
        check_damage(&file, &path.display().to_string());
    }
    assert!(files.is_empty() || files.len() > 30, "the folder has only {} files", files.len());
}

/// Payloads of Redis are restored, and their values have the content of the file that contains them, too.
#[test]
fn public_payloads_are_restored() {
    let mut store = Ours::like(Server::Redis88);
    let described = described("rdb");
    let Some(folder) = described.first().and_then(|(path, _)| path.parent()?.parent()) else { return };
    let payloads = fs::read(folder.join("made/dump-payloads.json")).expect("a readable file");
    let payloads: BTreeMap<String, String> = serde_json::from_slice(&payloads).expect("valid JSON");
    for (name, payload) in payloads {
        let (file, key) = name.split_once(' ').expect("a file and a key");
        let bytes = payload.as_bytes().chunks(2).map(|digits| {
            u8::from_str_radix(std::str::from_utf8(digits).expect("text"), 16).expect("two digits")
        });
        let restore = [words(&["restore", key, "0"]), vec![bytes.collect()], words(&["replace"])].concat();
        assert_eq!(store.ask(&restore), Value::Okay, "{name}");
        let Value::Bytes(dumped) = store.ask(&words(&["dump", key])) else { panic!("{name}") };
        let value = &dumped[..dumped.len() - 10];
        let length = u8::try_from(key.len()).expect("a short name");
        let file_content =
            [b"REDIS0010", &value[..1], &[length], key.as_bytes(), &value[1..], b"\xFF\0\0\0\0\0\0\0\0"];
        let (found, _) = read(&file_content.concat());
        let (_, description) =
            described.iter().find(|(path, _)| path.ends_with(file)).expect("it is described");
        let mut expected = expected(description);
        expected[0] = json!([]);
        expected[1].as_array_mut().expect("a list").retain(|it| it[1] == key);
        assert_same(&sorted(found), &sorted(expected), Path::new(&name));
    }
}
