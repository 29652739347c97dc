//! Receives the changes of a source into a spool, and acknowledges those that the cluster has.
//!
//! `WAIT` on the source must not count the cluster before it has the snapshot. So the cluster acknowledges
//! the offset 0 until then. But the source counts every connected replica for a client that has written
//! nothing since replication began. So if possible, the snapshot has a connection of its own, and the one for
//! the changes is opened as late as the backlog of the source safely permits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, thread};

use quorate_client::Access;
use quorate_runtime::Clock;

use super::connection::Server;
use super::replication::{Link, Offset, Request, Start};
use super::spool::Spool;
use super::syntax::field;

/// How many bytes of changes may wait in the backlog of the source. It has at least four times this size.
const BACKLOG_BYTES_MAX: u64 = 4 << 10;

/// How often the backlog is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Starts a thread that writes the changes from `link` to the returned spool. `applied` is the replication
/// offset up to which the cluster has the changes.
pub(super) fn receive(mut link: Link, applied: u64) -> io::Result<Arc<Spool>> {
    let spool = Arc::new(Spool::create(applied)?);
    let shared = Arc::clone(&spool);
    thread::spawn(move || {
        let error = receive_all(&mut link, &shared);
        shared.end(error.map_or_else(|error| error.to_string(), |()| "no longer needed".to_owned()));
    });
    Ok(spool)
}

/// Whether a source will send a snapshot to a replica that has `known`, and shows how its backlog grows.
/// `info` is its reply to INFO.
pub(super) fn may_receive_later(info: &str, known: Option<&Offset>) -> bool {
    let ids = ["master_replid", "master_replid2"].map(|name| field(info, name));
    field(info, "repl_backlog_size").is_some() && known.is_none_or(|known| !ids.contains(&Some(&known.id)))
}

/// Begins to receive the changes after the snapshot with this offset, when it is loaded or when there are
/// many of them. Also returns the id of their history if it has changed.
pub(super) fn receive_later(
    mut source: Server,
    access: &Access,
    snapshot: &Offset,
    is_loaded: &AtomicBool,
) -> io::Result<(Arc<Spool>, Option<String>)> {
    let mut waiting_bytes = || {
        let info = source.request(&[b"INFO", b"replication"]).ok()?.text()?;
        field(&info, "master_repl_offset")?.parse::<u64>().ok()?.checked_sub(snapshot.bytes)
    };
    while !is_loaded.load(Ordering::Relaxed) && waiting_bytes().is_some_and(|bytes| bytes < BACKLOG_BYTES_MAX)
    {
        thread::sleep(CHECK_INTERVAL);
    }
    match Link::open(&source.address, access, Request::Changes(Some(snapshot)))? {
        (link, Start::Continue(id)) => Ok((receive(link, 0)?, id)),
        _ => Err(io::Error::other("the server no longer has the changes since its snapshot")),
    }
}

/// Writes changes to the spool until the connection is lost or they are no longer needed. Acknowledges the
/// applied offset to the source once per second, and when the source asks for it.
fn receive_all(link: &mut Link, spool: &Spool) -> io::Result<()> {
    let clock = Clock::start();
    let mut last = None;
    loop {
        let (applied, is_asked) = spool.applied();
        let second = clock.now().0 / 1_000_000;
        if is_asked || last != Some(second) {
            link.acknowledge(applied)?;
            last = Some(second);
        }
        if !spool.write(&link.receive()?)? {
            return Ok(());
        }
    }
}
