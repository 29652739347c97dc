//! Files of Redis and Valkey, imported into a cluster and exported again.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_test_support::redis_files as content;
use serde_json::Value as Json;

use super::follower::Follower;
use crate::backups::backup::{program, succeed};
use crate::client::Reply;
use crate::nodes::Nodes;
use content::{assert_same, described, expected, read, sorted};

/// Removes keys and fields that have expired from a description.
fn remove_expired(keys: &mut Vec<Json>) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis();
    let is_valid =
        |time: Option<&Json>| time.and_then(Json::as_u64).is_none_or(|time| u128::from(time) > now);
    keys.retain_mut(|key| {
        if let Some(elements) = key[2].as_array_mut() {
            // Only fields of hashes have a third part.
            elements.retain(|element| is_valid(element.get(2)));
        }
        is_valid(key.get(3)) && key[2].as_array().is_none_or(|elements| !elements.is_empty())
    });
}

/// Compares the content of a cluster with a description.
fn check(nodes: &Nodes, path: &Path, description: &Path) {
    succeed(nodes, &["export", "--redis", "7.4", "exported.rdb", "--connect", "unix:c1"]);
    let exported = fs::read(nodes.folder.join("exported.rdb")).expect("it was exported");
    let mut expected = expected(description);
    let keys = expected[1].as_array_mut().expect("a list");
    remove_expired(keys);
    // The store has no negative zero.
    let zero = |key: &mut Json| {
        let scores = key[2].as_array_mut().into_iter().flatten().filter_map(|pair| pair.get_mut(1));
        scores.filter(|score| score.as_f64() == Some(0.0)).for_each(|score| *score = Json::from(0.0));
    };
    keys.iter_mut().for_each(zero);
    assert_same(&sorted(read(&exported).0), &sorted(expected), path);
}

#[test]
fn public_files_are_imported_and_exported() {
    let nodes = Nodes::for_clients("redis-files").started();
    let mut client = nodes.client(1);
    for (path, description) in ["rdb", "aof", ""].into_iter().flat_map(described) {
        for words in [&["FLUSHALL"][..], &["FUNCTION", "FLUSH"]] {
            assert_eq!(client.run(words), Reply::ok());
        }
        let name = path.display().to_string();
        let (code, text) = program(&nodes, &["import", &name, "--connect", "unix:c1"]);
        let is_complete = !text.contains("of a module");
        assert_eq!(code, Some(if is_complete { 0 } else { 1 }), "{name}: {text}");
        check(&nodes, &path, &description);
    }
}

/// Plays a server that has recorded what it once sent to a replica, until the replica has acknowledged all.
fn replay(listener: UnixListener, recorded: &[u8]) {
    let find = |part: &[u8]| recorded.windows(part.len()).position(|bytes| bytes == part);
    let start = find(b"+OK\r\n").expect("the reply to REPLCONF");
    let sync = find(b"FULLRESYNC").expect("the reply to PSYNC");
    let offset = recorded[sync..].split(|byte| matches!(byte, b' ' | b'\r')).nth(2).expect("an offset");
    let offset: usize = String::from_utf8_lossy(offset).parse().expect("a number");
    let changes = match find(b"$EOF:") {
        Some(mark) => {
            let mark = &recorded[mark + 5..mark + 45];
            recorded.windows(40).rposition(|bytes| bytes == mark).expect("the end") + 40
        }
        None => {
            let size = sync + recorded[sync..].iter().position(|byte| *byte == b'$').expect("a size") + 1;
            let line = recorded[size..].split(|byte| *byte == b'\r').next().expect("a line");
            size + line.len() + 2 + String::from_utf8_lossy(line).parse::<usize>().expect("a number")
        }
    };
    // The recording has no reply to INFO, which comes first, on a connection of its own.
    drop(listener.accept().expect("a client"));
    let (mut replica, _) = listener.accept().expect("a replica");
    drop(listener);
    let await_text = |stream: &mut UnixStream, text: &str| {
        let (mut received, mut buffer) = (Vec::new(), [0; 1000]);
        while !String::from_utf8_lossy(&received).contains(text) {
            let count = stream.read(&mut buffer).expect("a request");
            received.extend(&buffer[..count]);
        }
    };
    replica.write_all(b"+PONG\r\n").expect("a connection");
    replica.write_all(&recorded[start..changes]).expect("a connection");
    await_text(&mut replica, "ACK");
    replica.write_all(&recorded[changes..]).expect("a connection");
    await_text(&mut replica, &format!("\n{}\r", offset + recorded.len() - changes));
}

#[test]
fn recorded_replication_is_followed() {
    let nodes = Nodes::for_clients("redis-replication").started();
    for (path, description) in described("bin") {
        let recorded = fs::read(&path).expect("a readable file");
        let listener = UnixListener::bind(nodes.folder.join("source")).expect("a free path");
        let follower = Follower::start(&nodes, "unix:source");
        replay(listener, &recorded);
        drop(follower);
        // A recording cannot be compared with the cluster, so only the last step of the switch runs.
        let mut client = nodes.client(1);
        client.run(&["SET", "quorate-import:follow", "switched"]);
        succeed(&nodes, &["import", "--from", "unix:source", "--connect", "unix:c1", "--switch"]);
        check(&nodes, &path, &description);
        client.run(&["FLUSHALL"]);
        fs::remove_file(nodes.folder.join("source")).expect("a socket");
    }
}
