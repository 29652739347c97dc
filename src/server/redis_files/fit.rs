//! Checks that a node with imported keys could accept writes, while Redis can still have its files back.

use std::ops::Bound;
use std::path::Path;

use log::warn;
use quorate_base::pool::{PROGRAM_BYTES, Pool, to_usize};
use quorate_node::DiskSpace;
use quorate_store::{Database, Store};

use crate::data_directory::space;
use crate::settings::Settings;
use crate::{allocator, process_info};

/// Lets an import need no more memory for the keys than the node will.
pub fn prepare_allocator(settings: &Settings) {
    process_info::set_memory_budget(settings.memory_budget);
    if process_info::has_little_memory() {
        allocator::avoid_gaps();
    }
}

/// Returns the cause and the remedy if the keys exceed a limit. The data directory must exist.
/// `reuses_files`: the log and the snapshots in that directory will be deleted.
pub fn check_fit(store: &Store, settings: &Settings, reuses_files: bool) -> Result<(), String> {
    let (keys, maxmemory) = (store.databases().memory(), to_usize(settings.maxmemory));
    let pool = Pool::new(process_info::measure_memory(true).total);
    // The allocator needs a little more than the keys count.
    let highest = pool.usable().saturating_sub(pool.working_bytes() + PROGRAM_BYTES + keys / 32);
    let limit = if maxmemory == 0 { pool.planned_keys() } else { maxmemory }.min(highest);
    let lasting = match settings.maxmemory_policy.name() {
        _ if maxmemory == 0 || keys > highest + highest / 4 => keys,
        name if name.starts_with("allkeys") => 0,
        name if name.starts_with("volatile") && keys > limit => bytes_without_expiry(store),
        _ => keys,
    };
    let need = format!("its keys need {} MiB here", keys.div_ceil(1 << 20));
    if lasting > limit && limit == maxmemory {
        return Err(format!("{need}, and maxmemory is {} MiB. Raise maxmemory", limit >> 20));
    } else if lasting > limit {
        let mut totals = (pool.total() >> 20..).map(|mebibytes| Pool::new(mebibytes << 20));
        let enough = totals.find(|it| it.planned_keys() > keys + keys / 8).map_or(0, |it| it.total() >> 20);
        let (total, limit) = (pool.total() >> 20, limit >> 20);
        return Err(format!(
            "{need}, and {total} MiB of memory hold {limit} MiB. Give the node {enough} MiB"
        ));
    }
    let data = Path::new(&settings.data);
    let (space, needed) = (space::measure(data, u64::MAX), DiskSpace::room_for(keys as u64));
    let room = if reuses_files { space.room() } else { space.free };
    if room < needed && space::file_system_bytes(data) > 0 {
        let (needed, room) = (needed.div_ceil(1 << 20), room >> 20);
        return Err(format!(
            "its keys need {needed} MiB on the disk, and {room} MiB are free. Add disk space"
        ));
    }
    if keys > limit {
        warn!("the node will evict keys: {need}, and the limit is {} MiB", limit >> 20);
    }
    Ok(())
}

fn bytes_without_expiry(store: &Store) -> usize {
    let all = Database::all().flat_map(|database| store.databases().get(database).walk(Bound::Unbounded));
    let lasting = all.filter(|(_, entry)| entry.expires_at().is_none());
    lasting.map(|(key, entry)| entry.memory(&key.to_key(), store.version())).sum()
}
