//! Requests to the node from which an archive is copied; see `src/group/disk/archive.rs`.

use std::io;
use std::thread;

use quorate_base::identity::ClusterId;
use quorate_client::{Client, Reply};
use quorate_raft::Position;
use quorate_store::{ClusterTime, UniqueId};
use quorate_wire::resp::errors::ErrorKind;

use super::format::{Record, count_entries};
use crate::backup::{RETRY_INTERVAL, Snapshot, invalid_reply, latest_index, request};
use crate::snapshot::Backup;

/// A reply with log entries.
pub(super) struct Entries {
    pub(super) cluster: ClusterId,
    /// The last entry that the node has applied.
    pub(super) applied: u64,
    pub(super) record: Record,
}

/// Requests the entries from `first` on. `None` if the node has deleted that entry.
pub(super) fn entries(client: &mut Client, first: u64) -> io::Result<Option<Entries>> {
    use Reply::{Bulk, Integer};
    let values = match request(client, &["ENTRIES".to_owned(), first.to_string()]) {
        Ok(Reply::Nil) => return Ok(None),
        Ok(Reply::Array(values)) => <[Reply; 5]>::try_from(values),
        Ok(_) => return Err(invalid_reply()),
        Err(error) if ErrorKind::Syntax.matches(error.to_string().as_bytes()) => {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "the node needs release 0.4.0 or later"));
        }
        Err(error) => return Err(error),
    };
    let Ok([Integer(cluster), Integer(applied), Integer(term), Integer(wall_offset), Bulk(bytes)]) = values
    else {
        return Err(invalid_reply());
    };
    let (count, term) = (count_entries(&bytes).ok_or_else(invalid_reply)?, term.cast_unsigned());
    let record = Record { first, count, term, wall_offset, complete_until: 0, bytes };
    Ok(Some(Entries {
        cluster: ClusterId(cluster.cast_unsigned()),
        applied: applied.cast_unsigned(),
        record,
    }))
}

/// A reply without entries, which has the cluster and the progress of the node.
pub(super) fn state(client: &mut Client) -> io::Result<Entries> {
    // No log has an entry with this index.
    entries(client, i64::MAX.cast_unsigned())?.ok_or_else(invalid_reply)
}

/// The random id of the node's cluster. `None` before cluster version 7.
pub(super) fn unique_id(client: &mut Client) -> io::Result<Option<UniqueId>> {
    match request(client, &["ID"]) {
        Ok(Reply::Nil) => Ok(None),
        Ok(Reply::Bulk(bytes)) => UniqueId::decode(&bytes).map(Some).ok_or_else(invalid_reply),
        Ok(_) => Err(invalid_reply()),
        Err(error) if ErrorKind::Syntax.matches(error.to_string().as_bytes()) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The cluster time in the node's snapshot that ends at this position, if it has a readable one.
pub(super) fn clock_of_snapshot(client: &mut Client, last: Position) -> io::Result<Option<ClusterTime>> {
    match request(client, &[last.index.0, last.term.0, 0]) {
        Ok(Reply::Bulk(chunk)) => {
            let header =
                Backup::new(io::Cursor::new(chunk), String::new()).and_then(|mut it| it.read_header());
            Ok(header.ok().and_then(|header| header.clock()))
        }
        Ok(_) => Err(invalid_reply()),
        Err(error) if ErrorKind::NoSnapshot.matches(error.to_string().as_bytes()) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Waits until the node has a snapshot that includes this entry.
pub(super) fn await_snapshot(client: &mut Client, index: u64) -> io::Result<Snapshot> {
    loop {
        if let Some(snapshot) = Snapshot::find(client, index)? {
            return Ok(snapshot);
        }
        // This fails if the node is cut off. Then it may never get the entry.
        latest_index(client)?;
        thread::sleep(RETRY_INTERVAL);
    }
}
