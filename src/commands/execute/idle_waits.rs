//! Recognizes blocking commands that would only wait, so that their log entries can be deferred.

use quorate_store::stream::StreamId;
use quorate_store::{BlockedId, ClusterTime, Key, Keyspace, Store, Stream};

use super::check;
use crate::batch::{Batch, blocking};
use crate::invocation::Invocation;
use crate::keyspace::blocking::{Request, to_id};
use crate::spec::Flags;

/// After this many milliseconds, a consumer that waits again needs a log entry that resets its idle time.
const UNSEEN_MAX: u64 = 30_000;

/// The id of the request, if `batch` is one `_block` that would only add its client to the queue at `now`.
pub fn would_wait(store: &Store, batch: &Batch, now: ClusterTime) -> Option<BlockedId> {
    with_command(store, batch, |id, command, request| {
        check(store, command).ok()?;
        let space = store.databases().get(command.database);
        let finds_nothing = match request {
            Request::Pop(_) => request.keys().ok()?.iter().all(|key| !space.contains(key)),
            Request::Read(read) => read.read(space).ok()?.is_none(),
            Request::ReadGroup(read) => {
                is_idle_consumer(space, &command.arguments(), &read.keys().ok()?, now)
            }
        };
        finds_nothing.then_some(id)
    })
}

/// If `batch` is `_block` with XREAD: the same request with the present last ids in place of `$`.
pub fn with_fixed_ids(store: &Store, batch: &Batch) -> Option<Batch> {
    with_command(store, batch, |id, command, request| {
        let Request::Read(read) = request else { return None };
        let words =
            read.waiting_arguments(store.databases().get(command.database), &command.arguments()).ok()?;
        let mut fixed = batch.for_same_client();
        fixed.select(command.database);
        fixed.push(command.command, &words.iter().map(Vec::as_slice).collect::<Vec<_>>()).ok()?;
        Some(blocking(id, &fixed))
    })
}

/// The requests that `batch` names, if it is one `_unblock` that names any.
pub fn unblocked_by(batch: &Batch) -> Option<Vec<BlockedId>> {
    let removal = batch.commands().next().filter(|it| batch.len() == 1 && it.command.name == "_unblock")?;
    let arguments = removal.arguments();
    let (node, requests) = arguments.split_first().filter(|(_, requests)| !requests.is_empty())?;
    requests.iter().map(|request| to_id(node, request).ok()).collect()
}

/// Whether XREADGROUP with these valid arguments finds no entry until a stream changes, and has nothing to
/// record at `now`. Only recognizes the documented syntax, which begins with the one option `GROUP`.
fn is_idle_consumer(space: &Keyspace, arguments: &[&[u8]], keys: &[Key], now: ClusterTime) -> bool {
    let (options, streams) = arguments.split_at(arguments.len() - 2 * keys.len());
    let [first, group, consumer, others @ ..] = options else { return false };
    let has_option = |name: &[u8]| others.iter().any(|word| word.eq_ignore_ascii_case(name));
    let is_idle_in = |key: &Key| {
        let stream = space.collection::<Stream>(key).ok()??;
        let group = stream.groups().get(group)?;
        let seen_at = stream.groups().consumer(&group, consumer)?.seen_at;
        let may_claim = has_option(b"claim") && stream.groups().pending_count(&group) > 0;
        let has_entry = stream.range(group.last_id.next()?, StreamId::MAX).next().is_some();
        Some(!has_entry && !may_claim && space.wall_offset().wall(now).0.abs_diff(seen_at.0) < UNSEEN_MAX)
    };
    first.eq_ignore_ascii_case(b"group")
        && !has_option(b"group")
        && keys
            .iter()
            .zip(&streams[keys.len()..])
            .all(|(key, id)| *id == b">" && is_idle_in(key) == Some(true))
}

/// Calls `inspect` with the command in `batch`, if that is one valid `_block`.
fn with_command<T>(
    store: &Store,
    batch: &Batch,
    inspect: impl FnOnce(BlockedId, &Invocation<'_>, &Request<'_>) -> Option<T>,
) -> Option<T> {
    let block = batch.commands().next().filter(|_| batch.len() == 1)?;
    let command = block.blocking()?.next().filter(|it| it.command.flags.has(Flags::BLOCKING))?;
    let (outer, arguments) = (block.arguments(), command.arguments());
    let request = Request::parse(command.command, &arguments, store.version()).ok()?;
    inspect(to_id(outer[0], outer[1]).ok()?, &command, &request)
}
