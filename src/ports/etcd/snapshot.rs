//! `Snapshot` of the Maintenance service: a copy of all keys and leases, as a file from which etcd can
//! restore a cluster.
//!
//! The file contains the keys as they were at one revision, ordered by their last changes. So every key is
//! first visited to learn its size and its last change. Then the file is written while the client reads it.
//! Both take many turns, so that other clients do not wait.

use quorate_base::limits::{ETCD_READ_BYTES_MAX, ETCD_SNAPSHOT_KEYS_MAX};
use quorate_store::etcd::{EtcdKeys, KeyValue, KeysAtRevision, LeaseId};
use quorate_wire::protobuf;
use ring::digest;

use super::bolt::{
    Content, Tree, {self},
};
use super::failure::{Failure, RESOURCE_EXHAUSTED, UNAVAILABLE};
use super::message::{Encoding, Object};
use super::responses::key_value;

/// How much of the keys is visited in a turn, in bytes.
const VISITED_BYTES: usize = 1 << 20;

/// The size of the parts in which the client gets the file, in bytes.
const PART_BYTES: usize = 64 << 10;

/// The buckets of etcd, in the order of their names. Only three of them have contents.
const BUCKETS: [&str; 10] =
    ["alarm", "auth", "authRoles", "authUsers", "cluster", KEYS, LEASES, "members", "members_removed", META];
const KEYS: &str = "key";
const LEASES: &str = "lease";
const META: &str = "meta";

/// The entries of the bucket `meta`: up to which revision the history was deleted, and was to be deleted.
const COMPACTIONS: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];

/// The size of an encoded revision, in bytes.
const REVISION_BYTES: usize = 17;

/// A copy in progress.
pub(super) struct Snapshot {
    keys: KeysAtRevision,
    /// The leases with their durations in seconds, in the order of the file.
    leases: Vec<(LeaseId, u64)>,
    /// The keys that were visited. When there are all, they have the order of the file.
    entries: Vec<Entry>,
    /// The buckets. Empty until all keys were visited.
    buckets: Vec<(&'static str, Tree)>,
    /// The next node to write: its bucket, and its number there.
    next: (usize, usize),
    /// The part of the file that was written, but not sent.
    unsent: Vec<u8>,
    /// The size of the part that was not sent, in bytes.
    remaining: u64,
    /// The checksum of the file, which follows at its end. `None`: it was sent.
    checksum: Option<digest::Context>,
}

/// A key in the file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    /// The revision of its last change.
    revision: u64,
    /// Its position in the order of the keys.
    position: u32,
    /// The size of the entry, in bytes.
    size: u32,
}

/// The next step of a copy.
pub(super) enum Progress {
    /// More keys must be visited.
    Visiting,
    /// The client gets this message.
    Message(Object),
    Complete,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Snapshot").field("remaining", &self.remaining).finish_non_exhaustive()
    }
}

impl Snapshot {
    /// Begins to copy the present keys.
    pub(super) fn new(etcd: &EtcdKeys) -> Result<Snapshot, Failure> {
        if etcd.key_count() > ETCD_SNAPSHOT_KEYS_MAX {
            let text = "etcdserver: there are too many keys for a snapshot; use 'quorate backup'";
            return Err(Failure::new(RESOURCE_EXHAUSTED, text));
        }
        let seconds = |id| etcd.leases().get(id).map_or(0, |lease| lease.seconds);
        let mut leases: Vec<(LeaseId, u64)> = etcd.leases().ids().map(|id| (id, seconds(id))).collect();
        leases.sort_unstable_by_key(|(id, _)| id.0.cast_unsigned());
        Ok(Snapshot {
            keys: KeysAtRevision::new(etcd),
            leases,
            entries: Vec::new(),
            buckets: Vec::new(),
            next: (0, 0),
            unsent: Vec::new(),
            remaining: 0,
            checksum: Some(digest::Context::new(&digest::SHA256)),
        })
    }

    /// The size of its data, in bytes.
    pub(super) fn size(&self) -> usize {
        self.keys.size() + self.entries.capacity() * size_of::<Entry>() + self.unsent.len()
    }

    /// Whether keys must be visited before the client gets something.
    pub(super) fn is_visiting(&self) -> bool {
        self.buckets.is_empty()
    }

    /// Keeps the old values of the keys that have changed since the last call, so that the file shows one
    /// revision. Fails if too many keys have changed.
    pub(super) fn follow(&mut self, etcd: &EtcdKeys) -> Result<(), Failure> {
        let lost = || Failure::new(UNAVAILABLE, "etcdserver: too many keys have changed during the snapshot");
        self.keys.follow(etcd).then_some(()).ok_or_else(lost)
    }

    /// Does the next step: visits more keys, or returns the next part of the file, and finally its checksum.
    /// `follow` must be called first in each turn. `value` returns the present value of a key.
    pub(super) fn advance<'a>(
        &mut self,
        form: Encoding,
        value: impl Fn(&[u8]) -> &'a [u8],
    ) -> Result<Progress, Failure> {
        if self.is_visiting() {
            self.visit(value)?;
            return Ok(Progress::Visiting);
        }
        while self.unsent.len() < PART_BYTES
            && let Some(node) = self.next_node(&value)
        {
            self.append(&node);
        }
        let part = if self.unsent.is_empty() {
            let Some(checksum) = self.checksum.take() else { return Ok(Progress::Complete) };
            checksum.finish().as_ref().to_vec()
        } else {
            let rest = self.unsent.split_off(self.unsent.len().min(PART_BYTES));
            std::mem::replace(&mut self.unsent, rest)
        };
        self.remaining -= part.len() as u64;
        let message = form.object().number(("remaining_bytes", 2), self.remaining);
        Ok(Progress::Message(message.bytes(("blob", 3), &part)))
    }

    /// Visits the next keys. After the last one, the places of all entries in the file are known.
    fn visit<'a>(&mut self, value: impl Fn(&[u8]) -> &'a [u8]) -> Result<(), Failure> {
        let mut visited = 0;
        while self.entries.len() < self.keys.count() {
            if visited > VISITED_BYTES {
                return Ok(());
            }
            let position = u32::try_from(self.entries.len()).expect("the number of keys is limited");
            let found = self.keys.get(self.entries.len(), &value);
            if found.value.len() > ETCD_READ_BYTES_MAX {
                let text = "etcdserver: a value is too large for a snapshot; use 'quorate backup'";
                return Err(Failure::new(RESOURCE_EXHAUSTED, text));
            }
            let size = REVISION_BYTES + encode(&found).len();
            visited += size;
            let size = u32::try_from(size).expect("keys and values are shorter");
            self.entries.push(Entry { revision: found.version.mod_revision, position, size });
        }
        self.entries.sort_unstable();
        let mut page = bolt::FIRST_PAGE;
        for name in BUCKETS {
            let small = (0..self.count(name)).map(|index| self.small_entry(name, index));
            let tree = match name {
                KEYS => Tree::new(page, self.entries.iter().map(|entry| entry.size as usize)),
                _ => Tree::new(page, small.map(|(key, value)| key.len() + value.len())),
            };
            page = tree.end();
            self.buckets.push((name, tree));
        }
        self.remaining = bolt::size(page) + digest::SHA256.output_len() as u64;
        self.append(&bolt::head(&self.buckets));
        Ok(())
    }

    /// The number of entries in a bucket.
    fn count(&self, bucket: &str) -> usize {
        match bucket {
            KEYS => self.entries.len(),
            LEASES => self.leases.len(),
            META => COMPACTIONS.len(),
            _ => 0,
        }
    }

    /// An entry of a bucket other than that of the keys.
    fn small_entry(&self, bucket: &str, index: usize) -> (Vec<u8>, Vec<u8>) {
        if bucket == META {
            // Without the history before this revision, etcd must not offer it to watches.
            return (COMPACTIONS[index].into(), encode_revision(self.keys.revision(), 0));
        }
        let ((id, seconds), mut lease) = (self.leases[index], Vec::new());
        protobuf::write_number(1, id.0.cast_unsigned(), &mut lease);
        protobuf::write_number(2, seconds, &mut lease);
        (id.0.to_be_bytes().into(), lease)
    }

    /// The next part of the file: a node of a bucket. `None` at the end.
    fn next_node<'a>(&mut self, value: impl Fn(&[u8]) -> &'a [u8]) -> Option<Vec<u8>> {
        while let Some((name, tree)) = self.buckets.get(self.next.0) {
            let entry = |index| {
                let (key, value) = match *name {
                    KEYS => {
                        let Entry { revision, position, .. } = self.entries[index];
                        let found = self.keys.get(position as usize, &value);
                        (encode_revision(revision, position.into()), encode(&found))
                    }
                    _ => self.small_entry(name, index),
                };
                (key, Content::Value(value))
            };
            let node = tree.node(self.next.1, entry);
            if node.is_some() {
                self.next.1 += 1;
                return node;
            }
            self.next = (self.next.0 + 1, 0);
        }
        None
    }

    /// Adds bytes to the file: to the part that is sent next, and to the checksum.
    fn append(&mut self, bytes: &[u8]) {
        self.checksum.as_mut().expect("it follows at the end").update(bytes);
        self.unsent.extend_from_slice(bytes);
    }
}

/// A key with its value and metadata, as etcd stores it.
fn encode(found: &KeyValue) -> Vec<u8> {
    match key_value(Encoding::Protobuf, found) {
        Object::Protobuf(bytes) => bytes,
        Object::Json(_) => unreachable!("this is the other encoding"),
    }
}

/// The position of a change in the history of etcd: its revision, and a number to tell it from others.
fn encode_revision(revision: u64, number: u64) -> Vec<u8> {
    [&revision.to_be_bytes()[..], b"_", &number.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::prelude::BASE64_STANDARD;
    use quorate_store::{Database, Key, Store};
    use quorate_wire::protobuf::{Message, Value};
    use serde_json::json;

    use super::*;
    use crate::bolt::tests::buckets;
    use crate::watches::tests::request;

    const KEY_COUNT: u64 = 3_000;

    /// Puts a key with this number and a value of this many bytes.
    fn put(store: &mut Store, number: u64, bytes: u64) {
        let key = BASE64_STANDARD.encode(format!("key{number}"));
        let value = BASE64_STANDARD.encode("x".repeat(usize::try_from(bytes).expect("small")));
        request(store, "/kv/put", &json!({"key": key, "value": value}));
    }

    /// The next part of the file. `None` at the end.
    fn next_part(snapshot: &mut Snapshot, store: &Store) -> Option<Vec<u8>> {
        let space = store.databases().get(Database::ETCD);
        let value = |key: &[u8]| space.string(&Key::new(key)).ok().flatten().unwrap_or_default();
        snapshot.follow(space.etcd().expect("it was enabled")).expect("the history is complete");
        match snapshot.advance(Encoding::Protobuf, value).expect("it is not too large") {
            Progress::Visiting => Some(Vec::new()),
            Progress::Message(Object::Protobuf(message)) => {
                let message = Message::parse(&message).expect("valid");
                let Some(Value::Bytes(part)) = message.get(3) else { panic!("a part") };
                let remaining =
                    if let Some(Value::Number(remaining)) = message.get(2) { remaining } else { 0 };
                assert_eq!(remaining, snapshot.remaining);
                Some(part.to_vec())
            }
            Progress::Message(Object::Json(_)) => panic!("the other encoding"),
            Progress::Complete => None,
        }
    }

    #[test]
    fn the_file_has_all_keys_of_one_revision_although_they_change() {
        let mut store = Store::latest();
        (0..KEY_COUNT).for_each(|number| put(&mut store, number, number % 7 * 500));
        request(&mut store, "/lease/grant", &json!({"ID": 7, "TTL": 50}));
        request(&mut store, "/kv/deleterange", &json!({"key": BASE64_STANDARD.encode("key5")}));
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        let (mut snapshot, revision) = (Snapshot::new(etcd).expect("there are few keys"), etcd.revision());
        let (mut file, mut number) = (Vec::new(), 0);
        while let Some(part) = next_part(&mut snapshot, &store) {
            file.extend(part);
            // Change keys that were visited, and others.
            put(&mut store, number * 37 % KEY_COUNT, 10);
            request(
                &mut store,
                "/kv/deleterange",
                &json!({"key": BASE64_STANDARD.encode(format!("key{number}"))}),
            );
            number += 1;
        }
        assert!(number > 10, "{number}");
        let checksum = file.split_off(file.len() - 32);
        assert_eq!(digest::digest(&digest::SHA256, &file).as_ref(), checksum);
        let found = buckets(&file);
        assert!(found.iter().map(|(name, _)| &**name).eq(BUCKETS));
        let entries = |name| &found.iter().find(|(other, _)| other == name).expect("a bucket").1;
        assert_eq!(*entries(LEASES), [(7_u64.to_be_bytes().to_vec(), vec![8, 7, 16, 50])]);
        assert_eq!(entries(META)[0].1, encode_revision(revision, 0));
        // The key with number N has revision N + 2.
        let expected = (0..KEY_COUNT).filter(|number| *number != 5);
        assert_eq!(entries(KEYS).len() as u64, KEY_COUNT - 1);
        for ((key, value), number) in entries(KEYS).iter().zip(expected) {
            assert_eq!(key[..8], (number + 2).to_be_bytes());
            let value = Message::parse(value).expect("valid");
            assert_eq!(value.get(1), Some(Value::Bytes(format!("key{number}").as_bytes())));
            let length = if let Some(Value::Bytes(value)) = value.get(5) { value.len() as u64 } else { 0 };
            assert_eq!((length, value.get(4)), (number % 7 * 500, Some(Value::Number(1))));
        }
    }
}
