//! Damaged files: torn records, flipped bits, missing segments, later format versions.
//!
//! A torn write is removed and reported. If a single node has lost entries through other damage, it exits
//! with code 65 and changes nothing. `repair.rs` has the cases in which there is a good copy.

use std::fs;
use std::path::Path;

use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

const KEYS: usize = 30;

/// The size of a segment's header; see `docs/internals/disk-format.md`.
const HEADER_BYTES: usize = 64;

/// A single node with some keys, each in a record of its own, after SIGKILL.
fn written(name: &str) -> Nodes {
    let mut nodes = Nodes::new(name, 1).started();
    let mut client = nodes.client(1);
    for number in 0..KEYS {
        assert_eq!(client.run(&["SET", &format!("k{number}"), "value"]), Reply::ok());
    }
    nodes.kill(1);
    nodes
}

fn assert_keys(nodes: &Nodes, count: usize) {
    let mut client = nodes.client(1);
    for number in 0..KEYS {
        let wanted = if number < count { Reply::bulk("value") } else { Reply::Nil };
        assert_eq!(client.run(&["GET", &format!("k{number}")]), wanted, "k{number}");
    }
}

/// The offsets and lengths of the records in a segment.
fn records(segment: &[u8]) -> Vec<(usize, usize)> {
    let (mut found, mut place) = (Vec::new(), HEADER_BYTES);
    loop {
        let length = u32::from_le_bytes(segment[place..place + 4].try_into().expect("four bytes")) as usize;
        if length == 0 {
            return found;
        }
        let end = place + (24 + length).next_multiple_of(8);
        found.push((place, end));
        place = end;
    }
}

fn change(file: &Path, how: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).expect("a file of the node");
    how(&mut bytes);
    fs::write(file, bytes).expect("a file of the node");
}

fn newest_segment(nodes: &Nodes) -> std::path::PathBuf {
    newest_segment_of(nodes, 1)
}

fn newest_segment_of(nodes: &Nodes, id: u16) -> std::path::PathBuf {
    nodes.files(id, "log", ".wal").pop().expect("there is a segment")
}

#[test]
fn garbage_after_the_last_record_is_removed_and_reported() {
    let mut nodes = written("garbage");
    change(&newest_segment(&nodes), |bytes| {
        let (_, end) = *records(bytes).last().expect("there are records");
        for (place, byte) in bytes[end..end + 1_000].iter_mut().enumerate() {
            *byte = u8::try_from(place * 7 % 251).expect("below 251");
        }
    });
    nodes.restart(1);
    assert!(nodes.log(1).contains("removed an incomplete record"), "{}", nodes.log(1));
    assert_keys(&nodes, KEYS);
    assert_eq!(nodes.client(1).run(&["SET", "more", "v"]), Reply::ok());
    nodes.kill(1);
    nodes.restart(1);
    assert!(!nodes.log(1).contains("removed an incomplete record"), "it is truncated once");
    assert_eq!(nodes.client(1).run(&["GET", "more"]), Reply::bulk("v"));
    assert_keys(&nodes, KEYS);
}

#[test]
fn an_incomplete_last_record_is_removed() {
    let mut nodes = written("torn");
    change(&newest_segment(&nodes), |bytes| {
        let (start, end) = *records(bytes).last().expect("there are records");
        bytes[start + 30..end].fill(0);
    });
    nodes.restart(1);
    assert!(nodes.log(1).contains("removed an incomplete record"), "{}", nodes.log(1));
    assert_keys(&nodes, KEYS - 1);
}

#[test]
fn a_follower_with_a_damaged_last_record_receives_it_again() {
    let mut nodes = Nodes::new("lost-tail", 3).with_long_timeouts().started();
    let leader = nodes.leader();
    let follower = nodes.followers()[0];
    let mut client = nodes.client(leader);
    for number in 0..KEYS {
        assert_eq!(client.run(&["SET", &format!("k{number}"), "value"]), Reply::ok());
    }
    let commit = nodes.info(leader, "commit");
    wait_until("the follower has everything", || nodes.info(follower, "commit") == commit);
    nodes.kill(follower);
    change(&newest_segment_of(&nodes, follower), |bytes| {
        let (start, end) = *records(bytes).last().expect("there are records");
        bytes[(start + end) / 2] ^= 4;
    });
    nodes.restart(follower);
    assert!(nodes.log(follower).contains("the record was synced, but is invalid"), "{}", nodes.log(follower));
    // No writes meanwhile, because they would also bring the follower up to date.
    wait_until("the follower has everything again", || nodes.info(follower, "commit") == commit);
    assert_eq!(nodes.info(leader, "commit"), commit, "the leader is the same, and nothing was written");
}

#[test]
fn a_flipped_bit_in_the_middle_of_the_log_is_damage() {
    let mut nodes = written("rotten");
    let segment = newest_segment(&nodes);
    change(&segment, |bytes| {
        let (start, end) = records(bytes)[KEYS / 2];
        bytes[(start + end) / 2] ^= 4;
    });
    let before = fs::read(&segment).expect("a file of the node");
    for _ in 0..2 {
        let (code, said) = nodes.start_refused(1, &[]);
        assert_eq!(code, Some(65), "{said}");
        assert!(said.lines().count() == 1 && said.contains(".wal"), "one line that names the file: {said}");
    }
    assert_eq!(fs::read(&segment).expect("a file of the node"), before, "nothing was changed");
}

#[test]
fn a_missing_segment_is_detected() {
    let mut nodes = Nodes::new("missing", 1).with(&["--snapshot-bytes", "1g"]).started();
    let (mut client, large) = (nodes.client(1), "x".repeat(1 << 20));
    for _ in 0..36 {
        assert_eq!(client.run(&["SET", "k", &large]), Reply::ok());
    }
    nodes.kill(1);
    let segments = nodes.files(1, "log", ".wal");
    assert!(segments.len() >= 3, "{segments:?}");
    let bytes = fs::read(&segments[1]).expect("a file of the node");
    fs::remove_file(&segments[1]).expect("a file of the node");
    let (code, said) = nodes.start_refused(1, &[]);
    assert_eq!(code, Some(65), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
    fs::write(&segments[1], bytes).expect("a file of the node");
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["STRLEN", "k"]), Reply::Integer(1 << 20));
}

#[test]
fn a_node_starts_with_one_damaged_snapshot_but_not_with_two() {
    let mut nodes = Nodes::new("snapshots", 1).with(&["--snapshot-bytes", "1m"]).started();
    let (mut client, value) = (nodes.client(1), "x".repeat(64 << 10));
    let mut count = 0;
    wait_until("there are two snapshots behind the log's first segment", || {
        for _ in 0..20 {
            count += 1;
            assert_eq!(client.run(&["SET", &format!("k{}", count % 40), &value]), Reply::ok());
        }
        nodes.log(1).matches("took a snapshot").count() > 3
            && nodes.files(1, "snapshots", ".snapshot").len() == 2
    });
    assert_eq!(client.run(&["SET", "last", "v"]), Reply::ok());
    nodes.kill(1);
    let snapshots = nodes.files(1, "snapshots", ".snapshot");
    let flip = |bytes: &mut Vec<u8>| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
    };
    let damaged = snapshots[1].clone();
    change(&damaged, flip);
    nodes.restart(1);
    let said = nodes.log(1);
    assert!(said.contains("using an older snapshot and more of the log instead"), "{said}");
    assert_eq!(nodes.client(1).run(&["DBSIZE"]), Reply::Integer(41));
    assert_eq!(nodes.client(1).run(&["GET", "last"]), Reply::bulk("v"));
    nodes.kill(1);
    // There are three if the node has just completed another one.
    let mut readable = nodes.files(1, "snapshots", ".snapshot");
    readable.retain(|path| *path != damaged);
    readable.iter().for_each(|path| change(path, flip));
    let (code, said) = nodes.start_refused(1, &[]);
    assert_eq!(code, Some(65), "{said}");
    assert!(said.contains("there is no readable snapshot up to that entry"), "{said}");
    // The start deletes the oldest one if there were three.
    readable.iter().filter(|path| path.exists()).for_each(|path| change(path, flip));
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["GET", "last"]), Reply::bulk("v"));
}

#[test]
fn a_newer_format_is_rejected() {
    let mut nodes = written("newer");
    change(&newest_segment(&nodes), |bytes| {
        bytes[8] = 2;
        let checksum = crc32c::crc32c(&bytes[..60]);
        bytes[60..64].copy_from_slice(&checksum.to_le_bytes());
    });
    let (code, said) = nodes.start_refused(1, &[]);
    assert_eq!(code, Some(64), "{said}");
    assert!(said.lines().count() == 1 && said.contains("format"), "{said}");
}

#[test]
fn a_flipped_bit_in_identity_or_peers_is_detected() {
    let mut nodes = Nodes::new("small-files", 3).started();
    assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
    wait_until("node 1 has recorded its peers", || {
        let peers = fs::read_to_string(nodes.data(1).join("peers")).unwrap_or_default();
        peers.contains("2 0 ") && peers.contains("3 0 ")
    });
    nodes.kill(1);
    for name in ["identity", "peers"] {
        let file = nodes.data(1).join(name);
        // Changes a digit of the incarnation of the node or of a peer.
        let flip = |bytes: &mut Vec<u8>| bytes[6] ^= 1;
        change(&file, flip);
        let (code, said) = nodes.start_refused(1, &[]);
        assert_eq!(code, Some(65), "{said}");
        let is_clear = said.contains(&format!("the file {name:?} is damaged. "))
            && said.to_lowercase().contains("replace this node");
        assert!(is_clear && said.lines().count() == 1, "{said}");
        change(&file, flip);
    }
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["GET", "k"]), Reply::bulk("v"));
}
