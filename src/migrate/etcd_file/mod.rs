//! Loads the file of `etcdctl snapshot save`, for `quorate restore`.
//!
//! The file is a database of bbolt, followed by its SHA-256. The bucket `key` has all changes since the last
//! compaction, in the order of their revisions.

mod bolt;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use bolt::{Bolt, invalid};
use quorate_base::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_console::Failure;
use quorate_store::etcd::{KeyVersion, LeaseId};
use quorate_store::{Bytes, ClusterTime, ClusterVersion, Database, Expiry, Key, Keyspace, Revision, Store};
use quorate_wire::protobuf::{Message, Value};
use ring::digest;

use crate::import::Report;
use crate::snapshot::cannot_read;

/// The size of a revision in the bucket `key`, in bytes. One more byte marks a deletion.
const REVISION_BYTES: usize = 17;

/// Loads the keys and leases, which begin again `now`. Returns the store, and what it does not contain.
/// `None` if this is not such a file.
pub fn load(
    path: &Path,
    now: ClusterTime,
    held: Option<ClusterVersion>,
) -> Result<Option<(Store, Report)>, Failure> {
    // Opening a pipe would disturb the program that writes to it.
    let file = path.is_file().then(|| File::open(path).ok()).flatten();
    let Some(file) = file.filter(bolt::is_database) else { return Ok(None) };
    let loaded =
        check_sum(&file).and_then(|()| Bolt::open(file)).and_then(|mut bolt| read(&mut bolt, now, held));
    loaded.map(Some).map_err(|error| match error.kind() {
        ErrorKind::InvalidData | ErrorKind::InvalidInput | ErrorKind::UnexpectedEof => Failure::damaged(
            format!("{} is not a complete file of 'etcdctl snapshot save': {error}", path.display()),
        ),
        _ => cannot_read(path.display(), &error),
    })
}

fn check_sum(mut file: &File) -> io::Result<()> {
    let (mut context, mut buffer) = (digest::Context::new(&digest::SHA256), Vec::new());
    let mut content = file.take(file.metadata()?.len().saturating_sub(digest::SHA256_OUTPUT_LEN as u64));
    while content.by_ref().take(1 << 20).read_to_end(&mut buffer)? > 0 {
        context.update(&buffer);
        buffer.clear();
    }
    file.read_to_end(&mut buffer)?;
    if buffer == context.finish().as_ref() {
        Ok(())
    } else {
        Err(invalid("its checksum is wrong or missing"))
    }
}

fn parse(bytes: &[u8]) -> io::Result<Message<'_>> {
    Message::parse(bytes).ok_or_else(|| invalid("a key or lease is not valid"))
}

fn number(message: Message<'_>, field: u32) -> u64 {
    if let Some(Value::Number(number)) = message.get(field) { number } else { 0 }
}

fn bytes(message: Message<'_>, field: u32) -> &[u8] {
    if let Some(Value::Bytes(bytes)) = message.get(field) { bytes } else { &[] }
}

fn parse_revision(bytes: &[u8]) -> io::Result<u64> {
    let revision = bytes.first_chunk().map(|bytes| u64::from_be_bytes(*bytes));
    revision
        .filter(|revision| *revision < Revision::LIMIT.0 / 2)
        .ok_or_else(|| invalid("a revision is not valid"))
}

fn read(bolt: &mut Bolt, now: ClusterTime, held: Option<ClusterVersion>) -> io::Result<(Store, Report)> {
    let (mut leases, mut keys, mut revision) = (BTreeMap::new(), BTreeMap::new(), 1);
    let mut report = Report::default();
    bolt.visit("lease", &mut |_, lease| {
        let lease = parse(lease)?;
        leases.insert(LeaseId(number(lease, 1).cast_signed()), number(lease, 2));
        Ok(())
    })?;
    let has_keys = bolt.visit("key", &mut |position, change| {
        let change = parse(change)?;
        revision = revision.max(parse_revision(position)?);
        let key = Bytes::from(bytes(change, 1));
        if position.len() > REVISION_BYTES {
            keys.remove(&key);
            return Ok(());
        }
        let [create_revision, mod_revision, version, lease] = [2, 3, 4, 6].map(|field| number(change, field));
        let lease = Some(LeaseId(lease.cast_signed())).filter(|id| leases.contains_key(id));
        let version = KeyVersion { create_revision, mod_revision, version, lease };
        keys.insert(key, (Bytes::from(bytes(change, 5)), version));
        Ok(())
    })?;
    if !has_keys {
        return Err(invalid("it is the database of another program"));
    }
    // A compaction can have removed the latest changes, if they were deletions.
    bolt.visit("meta", &mut |name, value| {
        if name.ends_with(b"CompactRev") {
            revision = revision.max(parse_revision(value)?);
        }
        Ok(())
    })?;
    bolt.visit("authUsers", &mut |name, _| {
        let name = String::from_utf8_lossy(name);
        report.omit(&format!("the user {name:?} of etcd; create users with ACL SETUSER"));
        Ok(())
    })?;
    let mut store = crate::import::new_store(held);
    store.advance(now);
    store.databases_mut().change(Database::ETCD, |space| {
        let versions = put_all(space, keys, &mut report);
        space.adopt_etcd(revision, versions, leases);
    });
    Ok((store, report))
}

/// Stores the values. Returns the metadata of the keys that were stored.
fn put_all(
    space: &mut Keyspace,
    keys: BTreeMap<Bytes, (Bytes, KeyVersion)>,
    report: &mut Report,
) -> Vec<(Bytes, KeyVersion)> {
    let mut versions = Vec::new();
    for (key, (value, version)) in keys {
        if key.len() > KEY_BYTES_MAX || value.len() > VALUE_BYTES_MAX {
            report.skip("the key or its value is too long", 1, Some(&key));
            continue;
        }
        space.put(Key::new(&key), value.into(), Expiry::Never);
        versions.push((key, version));
        report.copied += 1;
    }
    versions
}
