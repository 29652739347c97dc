//! Streams in files and payloads: the two forms of listpacks, and the order of pending entries.

use std::fs;

use quorate_rdb::encoding::{seal, write_string};

use crate::backups::backup::succeed;
use crate::client::{Client, Reply};
use crate::helpers::redis::{Redis, Release};
use crate::nodes::{Nodes, wait_until};

/// The lengths of strings for which the forms differ, with their neighbours.
const LENGTHS: [usize; 6] = [16_377, 16_378, 16_379, 2_097_145, 2_097_146, 2_097_147];

/// A part of the warning about the stream of [`fill`].
pub(super) const NAMED_KEY: &str = r#"in these streams: "edge" in database 0."#;

const SERVERS: [(Release, &str); 3] =
    [(Release::Redis7, "--redis=7.0"), (Release::Redis8, "--redis=8.8"), (Release::Valkey9, "--valkey=9.1")];

/// Writes the stream `edge`, with values and a field of these lengths, and another stream without them.
pub(super) fn fill(client: &mut Client) {
    for (id, length) in (1..).zip(LENGTHS) {
        let reply = client.run(&["XADD", "edge", &id.to_string(), "f", &"v".repeat(length), "g", "last"]);
        assert!(!reply.is_error(""), "{reply:?}");
    }

    client.run(&["XADD", "edge", "7", &"f".repeat(16_378), "v"]);
    client.run(&["XADD", "other", "1", "f", &"v".repeat(16_377)]);
}

/// Checks the stream of [`fill`]. Redis uses the trailing lengths to read it from the end.
pub(super) fn check(client: &mut Client) {
    let entry = |id: usize, fields: &[&str]| {
        let fields = fields.iter().map(Reply::bulk).collect();
        Reply::Array(vec![Reply::bulk(format!("{id}-0")), Reply::Array(fields)])
    };
    let with_length = |(id, length)| entry(id, &["f", &"v".repeat(length), "g", "last"]);
    let mut entries: Vec<Reply> = (1..).zip(LENGTHS).map(with_length).collect();
    entries.push(entry(7, &[&"f".repeat(16_378), "v"]));

    assert!(client.run(&["XRANGE", "edge", "-", "+"]) == Reply::Array(entries.clone()));
    entries.reverse();
    assert!(client.run(&["XREVRANGE", "edge", "+", "-"]) == Reply::Array(entries));
}

/// A list with one element of 16,378 bytes, as Redis 8.8 packs it.
pub(crate) fn payload_of_redis_8_8() -> Vec<u8> {
    let length: u16 = 16_378;
    let total = 6 + 5 + u32::from(length) + 2 + 1;
    let head = [&total.to_le_bytes()[..], &[1, 0, 0xF0], &u32::from(length).to_le_bytes()].concat();
    let listpack = [&head[..], &vec![b'v'; length.into()], &[0x7F, 0xFF, 0xFF]].concat();

    // The type, one node, and the mark for a packed one.
    let mut value = vec![18, 1, 2];
    write_string(&listpack, &mut value);
    seal(value, 10)
}

/// In the payload of a stream with the group `g` and ids below 64: the first id of its pending entries.
pub(crate) fn first_pending_id(payload: &[u8]) -> u8 {
    let name = payload.windows(2).rposition(|bytes| bytes == b"\x01g").expect("it has the group");

    // The last id and the number of read entries follow the name, and then that of the pending ones.
    let counter_bytes = if payload[name + 4] == 0x81 { 9 } else { 1 };
    payload[name + 4 + counter_bytes + 1 + 7]
}

fn started(name: &str) -> Nodes {
    let nodes = Nodes::for_clients(name).started();
    wait_until("the latest version is active", || nodes.has_latest_version(1));
    nodes
}

#[test]
fn both_forms_of_listpacks_are_imported_and_restored() {
    let nodes = started("listpack-import");
    let mut client = nodes.client(1);

    for (release, _) in SERVERS {
        let Some(redis) = Redis::start_release(release, &nodes.folder, &[]) else { continue };
        let mut source = redis.loaded_client();
        fill(&mut source);
        source.run(&["SAVE"]);

        for from in [&["--from", "unix:redis"][..], &["dump.rdb"]] {
            client.run(&["FLUSHALL"]);
            succeed(&nodes, &[&["import", "--connect", "unix:c1"], from].concat());
            check(&mut client);
        }

        let Reply::Bulk(payload) = source.run(&["DUMP", "edge"]) else { panic!("the key exists") };
        assert_eq!(client.run(&[&b"RESTORE"[..], b"edge", b"0", &payload, b"REPLACE"]), Reply::ok());
        check(&mut client);
        fs::remove_file(nodes.folder.join("dump.rdb")).unwrap();
    }

    assert_eq!(client.run(&[&b"RESTORE"[..], b"list", b"0", &payload_of_redis_8_8()]), Reply::ok());
    assert!(client.run(&["LINDEX", "list", "0"]) == Reply::bulk("v".repeat(16_378)));
}

#[test]
fn an_export_has_the_listpacks_of_its_target_and_names_the_keys_that_depend_on_it() {
    let nodes = started("listpack-export");
    let export = ["export", "dump.rdb", "--connect", "unix:c1"];
    assert!(!succeed(&nodes, &export).contains("can crash"));
    fill(&mut nodes.client(1));

    for (release, option) in SERVERS {
        succeed(&nodes, &[&export[..], &[option]].concat());
        let Some(redis) = Redis::start_release(release, &nodes.folder, &[]) else { continue };
        check(&mut redis.loaded_client());
    }

    let text = succeed(&nodes, &export);
    assert!(text.contains(NAMED_KEY) && text.contains("--redis 8.8 or --valkey 9.1"), "{text}");

    succeed(&nodes, &["cli", "--connect", "unix:c1", "--rdb", "copy.rdb"]);
    nodes.await_log(1, NAMED_KEY);
}

#[test]
fn pending_entries_are_written_in_the_order_of_their_ids() {
    let nodes = started("pending-order");
    let mut client = nodes.client(1);
    client.run(&["XGROUP", "CREATE", "jobs", "g", "0", "MKSTREAM"]);
    for (id, consumer) in [("1", "b"), ("2", "a")] {
        client.run(&["XADD", "jobs", id, "f", "v"]);
        client.run(&["XREADGROUP", "GROUP", "g", consumer, "STREAMS", "jobs", ">"]);
    }

    let Reply::Bulk(payload) = client.run(&["DUMP", "jobs"]) else { panic!("the key exists") };
    assert_eq!(first_pending_id(&payload), 1);

    succeed(&nodes, &["export", "dump.rdb", "--connect", "unix:c1"]);
    assert_eq!(first_pending_id(&fs::read(nodes.folder.join("dump.rdb")).unwrap()), 1);
}
