//! Serves the clients that wait with `XREADGROUP BLOCK ... CLAIM` when a pending entry has become idle.
//!
//! Only a log entry can serve a client. So the leader asks for [`next_claim`], and appends `_claim` then.

use quorate_base::time::WallClock;
use quorate_store::shards::SlotState;
use quorate_store::{ClusterTime, Database, Key, Store, Stream, Value};
use quorate_wire::resp::hash_slot::hash_slot;

use super::read::claiming_group;
use crate::arguments::Arguments;
use crate::spec::Outcome;

/// When the next waiting client can claim an entry, and how many groups and entries the search has visited.
pub(crate) fn next_claim(store: &Store) -> (Option<ClusterTime>, u64) {
    let mut visited = 0;
    let time = claims(store, &mut visited).map(|(time, ..)| time).min();
    (time, visited)
}

/// `_claim`: marks the streams with idle entries as ready. Their clients are served after the command.
pub(crate) fn wake_claiming_clients(store: &mut Store, _: &Arguments<'_>) -> Outcome {
    let mut visited = 0;
    let due = claims(store, &mut visited).filter(|(time, ..)| *time <= store.clock());
    let mut ready: Vec<(Database, Key)> = due.map(|(_, database, key)| (database, key.clone())).collect();
    ready.dedup();
    store.blocked_mut().add_ready(ready);
    Ok(Value::Okay)
}

/// For each stream, group and idle time of the waiting clients: when its first entry can be claimed.
fn claims<'a>(store: &'a Store, visited: &mut u64) -> impl Iterator<Item = (ClusterTime, Database, &'a Key)> {
    store.blocked().awaited_by_groups().filter_map(move |(database, key, name)| {
        *visited += 1;
        let (name, min_idle) = claiming_group(name?)?;
        if store.shard().is_some_and(|shard| shard.state_of(hash_slot(key.as_bytes())) != SlotState::Owned) {
            return None;
        }
        let stream = store.databases().get(database).peek(key)?.collection::<Stream>()?;
        let pending = stream.groups().pending_by_time(&stream.groups().get(name)?);
        // A deleted entry remains pending, but cannot be claimed.
        let (_, first) = pending.inspect(|_| *visited += 1).find(|(id, _)| stream.get(*id).is_some())?;
        let idle_at = if first.is_released() { 0 } else { first.delivered_at.0.saturating_add(min_idle) };
        Some((store.wall_offset().time(WallClock(idle_at)), database, key))
    })
}
