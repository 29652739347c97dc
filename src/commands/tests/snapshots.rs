//! Snapshots of a store that changes while the snapshot is taken.

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_base::codec::DecodeError;
use quorate_base::limits::{CLIENT_SESSIONS_MAX, REPLY_BYTES_PER_CLIENT_MAX, REPLY_DEPTH_MAX};
use quorate_base::prng::Prng;

use super::replay::{cases, log};
use super::*;

/// The first byte of the block with the scripts.
const KIND_SCRIPTS: u8 = 12;

/// Loads a snapshot.
pub(super) fn restore(blocks: &[Vec<u8>]) -> Result<Store, DecodeError> {
    let mut restorer = Restorer::new();
    blocks.iter().try_for_each(|block| restorer.add_block(block))?;
    restorer.finish()
}

/// The blocks of a snapshot of a store that does not change.
pub(super) fn snapshot(store: &mut Store, bytes: usize) -> Vec<Vec<u8>> {
    store.begin_snapshot(bytes);
    std::iter::from_fn(|| store.next_snapshot_block()).collect()
}

/// Executes a command at the time `stamp`.
fn run(store: &mut Store, stamp: u64, text: &str) {
    let batch = parse(text).expect("a valid command");
    apply_entry(store, &Update::encode(ClusterTime(stamp), None, &batch));
}

/// Executes a command as a request with a token, whose reply the store keeps.
fn run_once(store: &mut Store, client: u64, token: u64, text: &str) {
    let batch = parse(text).expect("a valid command");
    apply_entry(store, &Update::encode(ClusterTime(0), Some(&request_id(client, token)), &batch));
}

fn request_id(client: u64, token: u64) -> RequestId {
    RequestId { client: ClientId(client), token: Token(token.to_string().into()) }
}

/// A release that cannot decode a snapshot finds out from its first block which version it needs.
#[test]
fn a_snapshot_begins_with_the_version_of_the_cluster() {
    let mut store = Store::with_version(ClusterVersion::V3);
    run(&mut store, 1, "set a 1");
    assert_eq!(snapshot(&mut store, 100).len(), 2, "the first version is omitted, as in earlier builds");
    let before = store.digest();
    apply_entry(&mut store, &Update::encode(ClusterTime(1), None, &new_version(ClusterVersion::V4)));
    assert_ne!(store.digest(), before);
    let blocks = snapshot(&mut store, 100);
    assert_eq!(blocks[0], [5, 4, 0]);
    assert_eq!(restore(&blocks).as_ref(), Ok(&store));
    let mut restorer = Restorer::new();
    assert!(restorer.add_block(&blocks[0]).is_ok());
    assert!(restorer.add_block(b"something new").is_err());
    assert_eq!(restorer.version(), ClusterVersion::V4);
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn a_snapshot_contains_the_state_at_its_start(
        log in log(),
        cut in 0usize..60,
        bytes in 1usize..150,
        blocks_between in vec(0usize..3, 60),
    ) {
        let cut = cut.min(log.len());
        let mut store = Store::latest();
        log[..cut].iter().for_each(|entry| drop(entry.apply(&mut store)));
        let mut expected = store.clone();
        store.begin_snapshot(bytes);
        prop_assert!(store.is_taking_snapshot() && store == expected);
        let mut blocks = Vec::new();
        for (entry, count) in log[cut..].iter().zip(blocks_between) {
            blocks.extend((0..count).map_while(|_| store.next_snapshot_block()));
            entry.apply(&mut store);
        }
        blocks.extend(std::iter::from_fn(|| store.next_snapshot_block()));
        prop_assert!(!store.is_taking_snapshot());

        let mut restored = restore(&blocks).expect("a valid snapshot");
        prop_assert_eq!(restored.digest(), expected.digest());
        prop_assert_eq!(restored.next_expiry(), expected.next_expiry());
        prop_assert_eq!(&restored, &expected);
        // Later commands have the same effects and replies in both stores.
        for entry in &log[cut..] {
            prop_assert_eq!(entry.apply(&mut restored), entry.apply(&mut expected));
        }
        prop_assert_eq!(&restored, &expected);
        prop_assert_eq!(&restored, &store, "and the snapshot has not changed the store");
    }

    #[test]
    fn a_damaged_snapshot_is_rejected(log in log(), bytes in 1usize..300, seed in any::<u64>()) {
        let is_latest = seed.is_multiple_of(2);
        let mut store = if is_latest { Store::latest() } else { Store::with_version(ClusterVersion::V3) };
        // The first entry would change the version.
        log[1..].iter().for_each(|entry| drop(entry.apply(&mut store)));
        let mut blocks = snapshot(&mut store, bytes);
        let mut prng = Prng::new(seed);
        let block = prng.place(blocks.len());
        // The digest has only the hashes of scripts. The checksums of the file protect their texts.
        prop_assume!(blocks[block][0] != KIND_SCRIPTS);
        let place = prng.place(blocks[block].len());
        match prng.below(5) {
            0 => blocks[block].truncate(place),
            1 => drop(blocks.remove(block)),
            2 => blocks.insert(block, blocks[block].clone()),
            _ => blocks[block][place] ^= 1 << prng.below(8),
        }
        // Tokens that are repeated are ignored, so a block of them may occur twice.
        let is_equal = restore(&blocks).map(|changed| changed == store);
        prop_assert!(is_equal.is_err() || is_equal == Ok(true), "byte {place} of {:?}", blocks.get(block));
    }

    #[test]
    fn random_blocks_are_rejected(blocks in vec(vec(any::<u8>(), 0..60), 0..4)) {
        prop_assert!(restore(&blocks).is_err());
    }
}

/// Uses many keys, small blocks, and all kinds of changes.
#[test]
fn a_snapshot_is_correct_however_fast_the_keys_change() {
    for seed in 0..60 {
        let mut prng = Prng::new(seed);
        let mut store = Store::latest();
        let mut clock = 0;
        for _ in 0..800 {
            change(&mut store, &mut prng, &mut clock, false);
        }
        let at_start = store.clone();
        store.begin_snapshot(300);
        let (pace, has_flushes) = (1 + prng.below(30), prng.below(3) > 0);
        let mut blocks = Vec::new();
        while let Some(block) = store.next_snapshot_block() {
            blocks.push(block);
            for _ in 0..prng.below(pace) {
                change(&mut store, &mut prng, &mut clock, has_flushes);
            }
        }
        assert_eq!(restore(&blocks).expect("a valid snapshot"), at_start, "seed {seed}");
    }
}

/// Applies a random command. `has_flushes`: whether FLUSHALL and SWAPDB are allowed.
fn change(store: &mut Store, prng: &mut Prng, clock: &mut u64, has_flushes: bool) {
    *clock += prng.below(4);
    let [one, other] = [(); 2].map(|()| match prng.below(400) {
        number if number % 3 == 0 => format!("a-key-that-needs-its-own-allocation:{number}"),
        number => number.to_string(),
    });
    let number = prng.below(1_000);
    let text = match prng.below(200) {
        0 if has_flushes => "flushall".to_owned(),
        1 if has_flushes => format!("swapdb {} {}", number % 3, number % 2),
        2..5 => format!("move {one} {}", number % 3),
        5..80 => format!("set {one} {number}"),
        80..110 => format!("set {one} {number} PX {}", 1 + 2 * number),
        110..120 => format!("rename {one} {other}"),
        120..130 => format!("mset {one} {number} {other} x"),
        130..140 => format!("pexpire {one} {number}"),
        140..150 => format!("persist {one}"),
        150..160 => format!("getdel {one}"),
        160..170 => format!("append {one} {number}"),
        170..180 => format!("copy {one} copy:{other} REPLACE"),
        180..185 => format!("incr {one}"),
        _ => format!("del {one} {other}"),
    };
    // A few large collections, which are changed in place while they are saved.
    let collection = number % 4;
    let text = match prng.below(12) {
        0 => format!("rpush list:{collection} {number} some-more-text-to-fill-the-leaves"),
        1 => format!("lset list:{collection} {} {one}", number / 20),
        2 => format!("hset hash:{collection} {one} {number}"),
        7 => format!("hpexpire hash:{collection} {number} FIELDS 1 {one}"),
        3 => format!("sadd set:{collection} {one} {other}"),
        4 => format!("zadd zset:{collection} {number} {one}"),
        5 => format!("zrem zset:{collection} {one}"),
        6 if number < 30 => format!("del list:{collection} hash:{collection}"),
        _ => text,
    };
    let text = if number.is_multiple_of(10) { "get x" } else { &text };
    let text = &if number.is_multiple_of(7) { format!("{}> {text}", number % 3) } else { text.to_owned() };
    let once = number.is_multiple_of(4).then(|| request_id(prng.below(5), prng.below(5_000)));
    let batch = parse(text).expect("a valid command");
    apply_entry(store, &Update::encode(ClusterTime(*clock), once.as_ref(), &batch));
}

#[test]
fn replies_that_are_removed_meanwhile_are_in_the_snapshot() {
    let mut store = Store::with_version(ClusterVersion::V3);
    // The store remembers at most two replies of this size for a client.
    let half = "x".repeat(REPLY_BYTES_PER_CLIENT_MAX / 6);
    run(&mut store, 0, &format!("set k {half}"));
    for token in 0..2 {
        run_once(&mut store, 0, token, "mget k k");
        run_once(&mut store, 1, token, "mget k k");
    }
    let at_start = store.clone();
    store.begin_snapshot(1);
    let mut blocks: Vec<_> = (0..3).map_while(|_| store.next_snapshot_block()).collect();
    // The replies of one client are removed because it has sent more requests, those of the other one because
    // it is inactive.
    run_once(&mut store, 1, 3, "mget k k");
    for client in 2..=CLIENT_SESSIONS_MAX as u64 {
        run_once(&mut store, client, 0, "strlen k");
    }
    assert!(store.recorded_replies(&request_id(0, 1)).is_none());
    assert!(store.recorded_replies(&request_id(1, 0)).is_none());
    blocks.extend(std::iter::from_fn(|| store.next_snapshot_block()));
    let restored = restore(&blocks).expect("a valid snapshot");
    assert_eq!(restored, at_start);
    assert!(restored.recorded_replies(&request_id(0, 1)).is_some());
}

#[test]
fn all_types_of_replies_are_restored() {
    let mut store = Store::latest();
    let script = ["set k 7", "get k", "get none", "incr k", "type k", "scan 0", "mget k none"];
    for (token, text) in (0..).zip(script) {
        run_once(&mut store, 1, token, text);
    }
    run_once(&mut store, 2, 0, "set k text");
    run_once(&mut store, 2, 1, "incr k");
    let mut commands = parse("scan 0").expect("a valid command");
    commands.append(&parse("incr k").expect("a valid command"));
    let entry = Update::encode(
        ClusterTime(0),
        Some(&request_id(2, 2)),
        &transaction(&[], &commands).expect("it is short"),
    );
    apply_entry(&mut store, &entry);
    assert_eq!(restore(&snapshot(&mut store, 10)).expect("a valid snapshot"), store);
}

#[test]
fn the_depth_of_nested_lists_in_a_reply_is_limited() {
    // Deeper than the reply of any command. The deepest is that of `SCAN` in a transaction.
    const { assert!(REPLY_DEPTH_MAX > 3) };
    let header = snapshot(&mut Store::with_version(ClusterVersion::V3), 1).remove(0);
    // The reply to a request: a million nested arrays with one element each.
    let array = [6, 1, 0, 0, 0];
    let reply = [&[3][..], &[1; 16], &[0; 4], &[1, 0, 0, 0], &array.repeat(1_000_000), &[0]].concat();
    assert_eq!(Restorer::new().add_block(&reply), Err(DecodeError), "the header must come first");
    let mut restorer = Restorer::new();
    assert_eq!(restorer.add_block(&header), Ok(()));
    assert_eq!(restorer.add_block(&reply), Err(DecodeError));
}

#[test]
fn a_cancelled_snapshot_does_not_affect_the_next_one() {
    let mut store = Store::latest();
    (0..50).for_each(|number| run(&mut store, 0, &format!("set {number} v")));
    store.begin_snapshot(50);
    store.next_snapshot_block();
    run(&mut store, 0, "flushall");
    store.cancel_snapshot();
    assert!(!store.is_taking_snapshot() && store.next_snapshot_block().is_none());
    run(&mut store, 0, "set k v");
    assert_eq!(restore(&snapshot(&mut store, 50)).expect("a valid snapshot"), store);
    assert!(restore(&[]).is_err(), "a snapshot has at least one block");
}

#[test]
fn blocks_have_about_the_requested_size() {
    let mut store = Store::latest();
    (0..1_000).for_each(|number| run(&mut store, 0, &format!("set key:{number} value")));
    let blocks = snapshot(&mut store, 1_000);
    let (last, others) = blocks[2..].split_last().expect("many blocks");
    assert!(others.iter().all(|block| (1_000..1_050).contains(&block.len())) && last.len() < 1_050);
}

#[test]
#[should_panic(expected = "only one snapshot at a time")]
fn only_one_snapshot_can_be_in_progress() {
    let mut store = Store::latest();
    store.begin_snapshot(50);
    store.begin_snapshot(50);
}

#[test]
fn users_are_part_of_a_snapshot() {
    let mut store = Store::latest();
    run(&mut store, 1, "set k v");
    assert!(
        snapshot(&mut store, 100).iter().all(|block| block[0] != 4),
        "without users there is no block for them, as in earlier builds"
    );
    run(&mut store, 1, "acl setuser a on >pw +@all ~*");
    let blocks = snapshot(&mut store, 100);
    assert_eq!(restore(&blocks), Ok(store));
    let without_users: Vec<Vec<u8>> = blocks.into_iter().filter(|block| block[0] != 4).collect();
    assert!(restore(&without_users).is_err());
}
