//! Snapshot files: any bytes, and blocks with valid checksums and invalid contents.
//!
//! The format is implemented here again, following `docs/internals/disk-format.md` and not the code.

use std::mem;

use quorate_raft::{Index, Position, SnapshotId, Term};
use quorate_storage::disk::{Disk, SimDisk};
use quorate_storage::snapshot::{Received, SnapshotError, Snapshots};
use quorate_store::{Restorer, Store};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::cluster::CLUSTER;
use super::history::History;
use super::log_files::{ROOMY, u32_at};
use super::pieces::Pieces;
use super::verdict::Verdict;
use super::weigh::weigh;

const HEADER_BYTES: usize = 48;
const BLOCK_HEAD_BYTES: usize = 8;
const FOOTER_BYTES: usize = 40;

/// Memory per byte of a file: a value of one byte takes 24 bytes, and 1.5 times as much while a list grows.
/// An empty key also takes space in several indexes.
const MEMORY_PER_BYTE: u64 = 48;
const MEMORY_MORE: u64 = 64 << 10;

/// Reads a file from a disk, and then receives the same file from a leader.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let last = position_in(input);
    let disk = SimDisk::new();
    let name = format!("{:016x}-{:016x}.snapshot", last.index.0, last.term.0);
    disk.tamper(&name, Some(input.to_vec()));
    let (loaded, weight) = weigh(|| load(&disk));
    assert_eq!(disk.content(&name).as_deref(), Some(input), "damaged files were changed");
    assert_eq!(receive(last, input), loaded.is_whole, "received snapshots are checked like stored ones");
    if let Some(store) = &loaded.store {
        check_image(store, input);
    }
    let decoded = u64::from(loaded.is_whole) + u64::from(loaded.store.is_some());
    Verdict { decoded, peak: weight.peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

/// The result of loading a file.
struct Loaded {
    /// Whether all checksums are valid.
    is_whole: bool,
    /// And whether the blocks can be decoded.
    store: Option<Store>,
}

fn load(disk: &SimDisk) -> Loaded {
    let nothing = Loaded { is_whole: false, store: None };
    let Ok((mut snapshots, found)) = Snapshots::open(disk.clone(), CLUSTER) else { return nothing };
    let [id] = found.snapshots[..] else { return nothing };
    match quorate_node::recovery::load_snapshot(&mut snapshots, id) {
        Ok(state) => Loaded { is_whole: true, store: Some(state.store) },
        Err(SnapshotError::Damaged { .. }) => {
            // Loads the file again without decoding the blocks.
            let (mut snapshots, _) = Snapshots::open(disk.clone(), CLUSTER).expect("it was opened before");
            Loaded { is_whole: snapshots.load(id, |_| Ok::<(), String>(())).is_ok(), store: None }
        }
        Err(other) => panic!("{other}"),
    }
}

/// Receives the file in chunks. Returns whether it is accepted.
fn receive(last: Position, input: &[u8]) -> bool {
    let digest = input.len().checked_sub(16).and_then(|place| input[place..].first_chunk());
    let digest = digest.map_or(0, |digest| u64::from_le_bytes(*digest));
    let id = SnapshotId { last, bytes: input.len() as u64, digest };
    let mut disk = SimDisk::new();
    let (mut snapshots, _) = Snapshots::open(disk.clone(), CLUSTER).expect("an empty disk");
    let mut offset = 0;
    for piece in Pieces::cut(input) {
        match snapshots.receive(id, offset, piece) {
            Ok(Received::Partial { next_offset }) => {
                offset += piece.len() as u64;
                assert_eq!(next_offset, offset, "a part was lost");
            }
            Ok(Received::Complete { id: received }) => {
                assert_eq!(received, id);
                return true;
            }
            Err(error) => {
                assert!(!matches!(error, SnapshotError::Failed(_) | SnapshotError::Full { .. }), "{error}");
                assert_eq!(disk.names().expect("it does not fail"), [""; 0], "some files were not removed");
                return false;
            }
        }
    }
    false
}

/// Checks that a restored store creates the same snapshot, which starts with the same digest.
fn check_image(store: &Store, file: &[u8]) {
    let mut other = store.clone();
    other.begin_snapshot(300);
    let mut restorer = Restorer::new();
    let mut is_first = true;
    while let Some(block) = other.next_snapshot_block() {
        restorer.add_block(&block).expect("a store's own image");
        assert!(!mem::take(&mut is_first) || blocks(file).get(1) == Some(&&block[..]), "another summary");
    }
    assert!(restorer.finish().as_ref() == Ok(store), "an image of an image is different");
}

fn position_in(file: &[u8]) -> Position {
    let number = |offset: usize| file.get(offset..offset + 8).and_then(|bytes| bytes.try_into().ok());
    let [index, term] = [24, 32].map(|offset| number(offset).map_or(1, u64::from_le_bytes));
    Position { index: Index(index), term: Term(term) }
}

/// A file with these blocks, of which the first one is the membership. Each starts with its length in two
/// bytes.
pub(crate) fn sealed(body: &[u8]) -> Vec<u8> {
    let mut file = b"quorsnp\n\x01\0\0\0\0\0\0\0".to_vec();
    for number in [CLUSTER.0, 31, 3] {
        file.extend(number.to_le_bytes());
    }
    file.extend([0; 4]);
    let mut checksum = crc32c::crc32c(&file);
    file.extend(checksum.to_le_bytes());
    let (mut digest, mut blocks, mut rest) = (xxh3_64_with_seed(&file, 0), 0u64, body);
    while let Some((length, after)) = rest.split_first_chunk::<2>() {
        let (block, after) = after.split_at(after.len().min(usize::from(u16::from_le_bytes(*length))));
        rest = after;
        let length = u32::try_from(block.len()).expect("two bytes").to_le_bytes();
        let before = crc32c::crc32c_append(crc32c::crc32c(&checksum.to_le_bytes()), &length);
        checksum = crc32c::crc32c_append(before, block);
        digest = xxh3_64_with_seed(block, digest);
        blocks += 1;
        file.extend(length);
        file.extend(checksum.to_le_bytes());
        file.extend(block);
    }
    let bytes = (file.len() + FOOTER_BYTES) as u64;
    let start = file.len();
    file.extend(b"quorend\n");
    for number in [blocks, bytes, digest] {
        file.extend(number.to_le_bytes());
    }
    file.extend(checksum.to_le_bytes());
    let footer = crc32c::crc32c(&file[start..]);
    file.extend(footer.to_le_bytes());
    file
}

/// The blocks of a valid file.
fn blocks(file: &[u8]) -> Vec<&[u8]> {
    let (mut blocks, mut offset) = (Vec::new(), HEADER_BYTES);
    while offset + FOOTER_BYTES < file.len() {
        let length = u32_at(file, offset) as usize;
        offset += BLOCK_HEAD_BYTES;
        blocks.push(&file[offset..offset + length]);
        offset += length;
    }
    blocks
}

/// The blocks of a file in the format of [`sealed`].
fn unsealed(file: &[u8]) -> Vec<u8> {
    let length = |block: &&[u8]| u16::try_from(block.len()).expect("blocks here are short").to_le_bytes();
    blocks(file).iter().flat_map(|block| [&length(block)[..], block].concat()).collect()
}

/// Snapshots that nodes create, and their blocks.
pub(crate) struct Corpus {
    pub(crate) files: Vec<Vec<u8>>,
    pub(crate) bodies: Vec<Vec<u8>>,
}

/// The snapshots of three nodes with a typical history.
pub(crate) fn corpus() -> Corpus {
    let history = History::full(ROOMY);
    let mut files = Vec::new();
    for node in &history.cluster.nodes {
        let names = node.snapshot_disk.clone().names().expect("it does not fail");
        files.extend(names.iter().filter_map(|name| node.snapshot_disk.content(name)));
    }
    files.sort();
    files.dedup();
    let bodies = files.iter().map(|file| unsealed(file)).collect();
    Corpus { files, bodies }
}

#[test]
fn a_footer_that_does_not_match_the_blocks_is_damage() {
    let Corpus { bodies, .. } = corpus();
    let whole = sealed(&bodies[0]);
    assert_eq!(check(&whole).decoded, 2, "a complete and valid file");
    let footer = whole.len() - FOOTER_BYTES;
    // The number of blocks, the size, the digest, the checksum of the last block.
    for place in [8, 16, 24, 32] {
        let mut file = whole.clone();
        file[footer + place] ^= 1;
        let checksum = crc32c::crc32c(&file[footer..footer + 36]);
        file[footer + 36..].copy_from_slice(&checksum.to_le_bytes());
        assert_eq!(check(&file).decoded, 0, "byte {place} of the footer");
    }
}
