//! Prepares the data of a shard for `quorate restore`.

use quorate_client::{Access, RequestError, ShardClient, Shards};
use quorate_console::Failure;
use quorate_net::Address;
use quorate_store::Store;
use quorate_store::shards::{Shard, ShardError};

use super::describe;
use super::files::ShardFiles;
use crate::place::Place;

/// What the user must know about a restored shard.
pub struct Restored {
    /// Lines for the user.
    pub text: String,
    /// Whether the shard has the keys of all its slots, as far as they are in a backup.
    pub is_complete: bool,
}

fn usage(text: String) -> Failure {
    Failure::usage_of("restore", text)
}

/// Fails if this is a backup of all shards, each of which needs its own data directory.
pub fn check_is_one_shard(path: &Place) -> Result<(), Failure> {
    let Some(files) = ShardFiles::find(path) else { return Ok(()) };
    let names = files.places().map(Place::to_string).collect::<Vec<_>>().join(", ");
    Err(usage(format!("{path} is a backup of shards. Restore each file to a cluster of its own: {names}")))
}

/// Moves a shard to a new set, or with `live` back into the set of the node at that address. `None` if the
/// data has no shards.
pub fn restore(store: &mut Store, live: Option<(&Address, &Access)>) -> Result<Option<Restored>, Failure> {
    let Some(shard) = store.shard().cloned() else {
        return live.map_or(Ok(None), |_| Err(usage("--rejoin needs the backup of a shard".to_owned())));
    };
    let failure = |ShardError(text)| Failure::damaged(text);
    let Some((address, access)) = live else {
        store.restore_to_new_set().map_err(failure)?;
        let text = format!(
            "This is only {}. It belongs to a new set, and does not contact the old shards. Restore and \
             start the others, and connect them with this one:\n  \
             quorate shard add --no-balance --connect ADDRESS OTHER_ADDRESS ...",
            describe(&shard)
        );
        return Ok(Some(Restored { text, is_complete: true }));
    };
    let live = find_others(&shard, address, access)?;
    let empty = store.restore_to_old_set(&live.directory).map_err(failure)?;
    store.replace_nodes_of_shard(quorate_runtime::Clock::start().present().wall).map_err(failure)?;
    let described = describe(store.shard().expect("it remains a shard"));
    let mut lines = vec![format!("This is {described}. It rejoins its set. Keep its old nodes off.")];
    if !empty.is_empty() {
        lines.push(format!("not restored: the keys of the slots {empty}, which it has got since the backup"));
    }
    // Only the receiver of slots is sure to know that they have moved.
    for (id, other) in live.found.iter().filter(|(id, _)| **id != shard.id) {
        let unknown = |error| format!("not checked: whether the shard {id} has taken slots from it: {error}");
        lines.extend(other.state.as_ref().err().map(unknown));
    }
    Ok(Some(Restored { text: lines.join("\n"), is_complete: lines.len() == 1 }))
}

/// Queries all shards of the set, and checks that this one is lost: two clusters with its id would both
/// accept writes.
fn find_others(shard: &Shard, first: &Address, access: &Access) -> Result<Shards, Failure> {
    let mut client = ShardClient::new(vec![first.clone()], access);
    let state = client.state().map_err(|error| Failure::io(format!("{first}: {error}")))?;
    let state = state.filter(|state| state.set == shard.set);
    let state = state.ok_or_else(|| usage(format!("{first} does not belong to the set of this backup")))?;
    let (live, id) = (Shards::find(&client, state), shard.id);
    match live.found.get(&id).map(|found| &found.state) {
        None => Err(usage(format!("the shard {id} was removed from its set"))),
        Some(Err(RequestError::Connection(_))) => Ok(live),
        // A node without a majority replies with an error.
        Some(_) => Err(usage(format!(
            "a node of the shard {id} still runs. Stop all of them. If one has the data, prefer 'quorate \
             recover'"
        ))),
    }
}
