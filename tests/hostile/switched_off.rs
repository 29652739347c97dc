//! The disks of stopped nodes, and the start of such a node after one of its files was damaged.

use std::assert_matches;
use std::ops::Range;

use quorate_commands::Update;
use quorate_node::recovery::{Storage, StorageError};
use quorate_raft::{Index, Payload, Recovered, SnapshotId};
use quorate_storage::disk::{Disk, SimDisk};
use quorate_storage::snapshot::{SnapshotError, Snapshots};
use quorate_storage::wal::OpenError;
use quorate_store::Store;

use super::cluster::CLUSTER;
use super::log_files::{self, LogContent, read_back};
use super::replica::Node;

/// A stopped node.
pub(crate) struct Image {
    pub(crate) node: Node,
    pub(crate) files: Vec<File>,
    /// The content of its disks, and the same without the last record.
    whole: Contents,
    shorter: Option<Contents>,
}

/// A file that is not empty.
pub(crate) struct File {
    pub(crate) which: Which,
    pub(crate) name: String,
    pub(crate) bytes: usize,
    /// The position of its last record, if it is the newest segment and has several records: a segment gets
    /// its name when the first one is durable.
    pub(crate) tail: Option<Range<usize>>,
    /// Whether the file is complete.
    pub(crate) is_complete: bool,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Which {
    Log,
    Snapshots,
}

/// The data of a node.
#[derive(PartialEq, Debug)]
struct Contents {
    log: LogContent,
    snapshot: Option<SnapshotId>,
    /// The store after all entries of the log were applied.
    digest: u64,
}

/// How a node starts with a damaged file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Outcome {
    /// It refuses to start.
    Refused,
    /// It uses an older snapshot and has the same data.
    FellBack,
    /// It removes the last record.
    Cut,
    /// The damage was in unused space.
    Unharmed,
}

impl Image {
    pub(crate) fn of(node: &Node) -> Image {
        let node = copy(node);
        let files: Vec<File> =
            [Which::Log, Which::Snapshots].into_iter().flat_map(|which| files(&node, which)).collect();
        let whole = Contents::of(copy(&node).open().expect("it is valid"));
        let shorter = without_last_record(&node, &files).map(Contents::of);
        Image { node, files, whole, shorter }
    }

    pub(crate) fn content(&self, file: &File) -> Vec<u8> {
        disk(&self.node, file.which).content(&file.name).expect("it exists")
    }

    /// The node with this content in one of its files.
    fn with(&self, file: &File, bytes: Vec<u8>) -> Node {
        let node = copy(&self.node);
        disk(&node, file.which).tamper(&file.name, Some(bytes));
        node
    }

    /// Starts the node with a damaged file. Panics if the damage is not detected.
    pub(crate) fn start_damaged(&self, file: &File, place: usize, bytes: Vec<u8>) -> Outcome {
        let context =
            || format!("{:?}/{} of {:?}, byte {place}", file.which, file.name, self.node.settings.identity);
        let node = self.with(file, bytes.clone());
        let storage = match node.open() {
            Ok(storage) => storage,
            Err(error) => {
                let left = disk(&node, file.which).content(&file.name);
                assert_eq!(left, Some(bytes), "{}: evidence was changed", context());
                let is_damage = match error {
                    StorageError::Log(OpenError::Damaged { .. }) | StorageError::Gap { .. } => true,
                    // The last record alone can determine that an older segment is no longer needed.
                    StorageError::Log(OpenError::MissingSegment { .. }) => self.shorter.is_none(),
                    _ => false,
                };
                assert!(is_damage, "{}: {error}", context());
                return Outcome::Refused;
            }
        };
        let (is_cut, is_spoilt) =
            (storage.findings.torn_tail.is_some(), !storage.findings.damaged.is_empty());
        let found = Contents::of(storage);
        if is_cut && Some(&found) == self.shorter.as_ref() {
            let is_last = file.tail.as_ref().is_some_and(|tail| tail.contains(&place));
            assert!(is_last, "{}: a record was cut off that can be told from a torn one", context());
            return Outcome::Cut;
        }
        assert_eq!((&found.log, found.digest), (&self.whole.log, self.whole.digest), "{}", context());
        if is_spoilt {
            assert_eq!(file.which, Which::Snapshots, "{}", context());
            return Outcome::FellBack;
        }
        assert_eq!(found.snapshot, self.whole.snapshot, "{}", context());
        if file.which == Which::Snapshots {
            check_not_loaded(&node, &file.name, &context());
        }
        Outcome::Unharmed
    }
}

/// Another node with a copy of the disks.
fn copy(node: &Node) -> Node {
    let mut other = Node::new(node.settings.clone());
    (other.log_disk, other.snapshot_disk) = (node.log_disk.fork(), node.snapshot_disk.fork());
    other
}

/// The data of the node without its last record, if such a state is possible.
fn without_last_record(node: &Node, files: &[File]) -> Option<Storage<SimDisk>> {
    let node = copy(node);
    let (newest, tail) = files.iter().find_map(|file| Some((file, file.tail.clone()?)))?;
    let mut bytes = node.log_disk.content(&newest.name).expect("it exists");
    bytes[tail].fill(0);
    node.log_disk.tamper(&newest.name, Some(bytes));
    match node.open() {
        // The last record was the start of the log, after which older segments were deleted.
        Err(StorageError::Log(OpenError::MissingSegment { .. })) => None,
        opened => Some(opened.expect("a log ends where its records end")),
    }
}

/// Checks that a damaged snapshot is rejected when it is needed later.
fn check_not_loaded(node: &Node, name: &str, context: &str) {
    let (mut snapshots, found) = Snapshots::open(node.snapshot_disk.clone(), CLUSTER).expect(context);
    let named =
        |id: &&SnapshotId| name == format!("{:016x}-{:016x}.snapshot", id.last.index.0, id.last.term.0);
    let Some(id) = found.snapshots.iter().find(named) else {
        // One more than necessary, because its deletion was not durable. Opening the directory has deleted
        // it.
        return assert_eq!(node.snapshot_disk.content(name), None, "{context}");
    };
    let loaded = snapshots.load(*id, |_| Ok::<(), String>(()));
    assert_matches!(loaded, Err(SnapshotError::Damaged { .. }), "{context}: {loaded:?}");
}

impl Contents {
    fn of(storage: Storage<SimDisk>) -> Contents {
        let Storage { recovered, store, mut writer, .. } = storage;
        let Recovered { hard_state, snapshot, applied, .. } = recovered;
        let (start, _) = writer.range();
        let log = LogContent { hard_state, start, entries: read_back(&mut writer, start, usize::MAX) };
        let digest = carried_out(store, &log, applied);
        Contents { log, snapshot, digest }
    }
}

/// The digest of the store after applying the remaining entries.
fn carried_out(mut store: Store, log: &LogContent, applied: Index) -> u64 {
    let known = usize::try_from(applied.0 - log.start.index.0).expect("a small number");
    for entry in log.entries.iter().skip(known) {
        if let Payload::Command(bytes) = &entry.payload {
            quorate_commands::apply(&mut store, &Update::decode(bytes).expect("a leader encoded it"));
        }
    }
    store.digest()
}

pub(crate) fn disk(node: &Node, which: Which) -> &SimDisk {
    match which {
        Which::Log => &node.log_disk,
        Which::Snapshots => &node.snapshot_disk,
    }
}

pub(crate) fn files(node: &Node, which: Which) -> Vec<File> {
    let disk = disk(node, which);
    let mut names = disk.clone().names().expect("it does not fail");
    names.retain(|name| name.ends_with(".wal") || name.ends_with(".snapshot"));
    names.sort();
    let newest = names.last().cloned();
    let file = |name: String| {
        let content = disk.content(&name).expect("it exists");
        let is_complete = which == Which::Snapshots || Some(&name) != newest.as_ref();
        let last = log_files::records(&content).into_iter().skip(1).last();
        let tail = last.filter(|_| !is_complete).map(|(start, end)| start..end);
        File { which, name, bytes: content.len(), tail, is_complete }
    };
    names.into_iter().map(file).collect()
}
