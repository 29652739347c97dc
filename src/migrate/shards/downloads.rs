//! Finds snapshots of all shards in which each slot has exactly one owner.
//!
//! A snapshot begins with the state of its shard, which names the other shards. So this needs no other
//! permission than a backup of one cluster, and a snapshot that does not fit is replaced before it is copied.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{io, thread};

use quorate_client::{Access, Client};
use quorate_console::{Failure, show_progress};
use quorate_net::Address;
use quorate_store::shards::{Directory, SetId, Shard, ShardId};

use super::agreement::Agreement;
use super::{addresses, connect, has_no_address};
use crate::backup::{Download, RETRY_INTERVAL, Snapshot, latest_index, prefixed};

/// How often snapshots are requested before the moves of slots count as too frequent. A round does not count
/// if fewer slots wait for their move than ever before: a long move has many batches, but it ends.
const ROUNDS_MAX: u32 = 30;

/// While other shards take their snapshots, those that are complete are read after this number of checks.
const CHECKS_PER_KEEP: u32 = 100;

/// The state of each shard, and the snapshot that contains it.
pub(crate) type Downloads = BTreeMap<ShardId, (Shard, Download)>;

/// A node that takes a snapshot which includes this index.
struct Requested {
    id: ShardId,
    address: Address,
    client: Client,
    index: u64,
}

/// Adds the other shards to `first`, which comes from the node at `address`.
pub(crate) fn begin_all(
    first: (Shard, Download),
    address: &Address,
    access: &Access,
) -> Result<Downloads, Failure> {
    let (first_id, set) = (first.0.id, first.0.set);
    let mut downloads = Downloads::from([(first_id, first)]);
    let (mut rounds_left, mut fewest) = (ROUNDS_MAX, usize::MAX);
    for round in 0_u64.. {
        let agreement = Agreement::of(downloads.values().map(|(state, _)| state));
        if agreement.outdated.is_empty() {
            return Ok(downloads);
        }
        let planned = downloads.values().flat_map(|(state, _)| &state.plan).map(|it| it.slots.len()).sum();
        if (1..fewest).contains(&planned) {
            fewest = planned;
        } else if let Some(left) = rounds_left.checked_sub(1) {
            rounds_left = left;
        } else {
            break;
        }
        let mut wanted = agreement.outdated.clone();
        // If slots keep moving between two shards, their snapshots must begin at the same time.
        for (state, _) in agreement.outdated.iter().filter(|_| round > 0).filter_map(|id| downloads.get(id)) {
            wanted
                .extend(agreement.partners(state).into_iter().filter(|id| agreement.directory.contains(*id)));
        }
        let request = |id| request_snapshot(&agreement.directory, id, (address, id == first_id), access);
        let requested = wanted.into_iter().map(request).collect::<Result<_, _>>()?;
        await_snapshots(requested, set, &mut downloads)?;
        // A snapshot that is still the latest one is there at once.
        thread::sleep(if round > 1 { RETRY_INTERVAL } else { Duration::ZERO });
    }
    Err(Failure::io("slots keep moving between the snapshots of the shards; try again when they have moved"))
}

/// Connects to a node of a shard: to `first` if that is one, and otherwise preferably to a follower.
fn request_snapshot(
    directory: &Directory,
    id: ShardId,
    (first, is_own): (&Address, bool),
    access: &Access,
) -> Result<Requested, Failure> {
    let mut candidates = if is_own { vec![first.clone()] } else { addresses(directory, id, first) };
    let leaders = candidates.len().min(1);
    candidates.rotate_left(leaders);
    let mut reason = has_no_address(id);
    for address in candidates {
        let connected = connect(&address, access);
        match connected.and_then(|mut client| Ok((latest_index(&mut client)?, client))) {
            Ok((index, client)) => return Ok(Requested { id, address, client, index }),
            Err(error) => reason = format!("cannot reach the shard {id}: {address}: {error}"),
        }
    }
    Err(Failure::io(reason))
}

/// Waits until all these nodes have their snapshots, and adds them to `downloads`.
fn await_snapshots(
    mut waiting: Vec<Requested>,
    set: SetId,
    downloads: &mut Downloads,
) -> Result<(), Failure> {
    for check in 1.. {
        for mut node in std::mem::take(&mut waiting) {
            let id = node.id;
            let place = format!("the shard {id}: {}", node.address);
            let failure = |error: io::Error| Failure::io(format!("{place}: {error}"));
            let Some(snapshot) = Snapshot::find(&mut node.client, node.index).map_err(failure)? else {
                waiting.push(node);
                continue;
            };
            let mut download = Download::new(node.address, node.client, snapshot);
            let state = download.read_shard().map_err(|failure| prefixed(&place, failure))?;
            let state = state.filter(|it| (it.id, it.set) == (id, set));
            let state = state.ok_or_else(|| Failure::io(format!("{place} is no node of that shard")))?;
            downloads.insert(id, (state, download));
        }
        if waiting.is_empty() {
            break;
        }
        show_progress(&format!("shards that are taking a snapshot: {}", waiting.len()));
        thread::sleep(RETRY_INTERVAL);
        for (id, (_, download)) in downloads.iter_mut().filter(|_| check % CHECKS_PER_KEEP == 0) {
            download.keep().map_err(|error| Failure::io(format!("the shard {id}: {error}")))?;
        }
    }
    Ok(())
}
