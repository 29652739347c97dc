//! What a seed may cover, according to its settings. Unlike a run, this takes microseconds.

use std::collections::BTreeSet;

use quorate_base::prng::Prng;
use quorate_raft::ReadMode;

use crate::failures::fault::Fault;
use crate::reports::coverage::Factor;
use crate::reports::feature::Feature;
use crate::runs::options::RunOptions;
use crate::runs::settings::{Origin, Settings};

/// The faults and features that are likely to occur in the run of this seed without shards.
pub fn planned_factors(seed: u64) -> BTreeSet<Factor> {
    let settings = Settings::random(&mut Prng::new(seed), &RunOptions { seed, ..RunOptions::default() });
    let (faults, clients) = (settings.faults(), &settings.clients);
    let is_planned = |factor: &Factor| match factor {
        Factor::Fault(fault) => faults.contains(fault),
        Factor::Feature(feature) => match feature {
            Feature::Shards => false,
            Feature::Restore => settings.origin == Origin::Restore,
            Feature::Import => settings.origin == Origin::Import,
            Feature::Recovery => settings.has_auto_membership(),
            Feature::Leases => settings.config.reads == ReadMode::Lease,
            Feature::LocalReads => settings.holders != 0 && settings.nodes > 1,
            Feature::SnapshotTransfer => settings.snapshot_bytes < 1 << 20,
            Feature::CutFile | Feature::DeletedFile => settings.has_damage(),
            Feature::VeryLongCommand => faults.contains(&Fault::LongScript),
            Feature::Jobs => settings.work_max.is_some(),
            Feature::Users => clients.has_users,
            Feature::Collections => clients.has_collections,
            Feature::Blocking => clients.has_blocking,
            Feature::Streams => clients.has_streams,
            Feature::Scripts => clients.scripts > 0,
            Feature::AllCommands => clients.has_generated,
            Feature::ClientCache => clients.has_cache,
            Feature::Etcd => clients.use_etcd,
            Feature::LongLog => settings.is_deep || settings.burst.is_some() && clients.reads < 500,
            Feature::SmallDisks => settings.disk_bytes.is_some(),
            Feature::LargeValues => clients.has_large_values || settings.sizes.large.is_some(),
            Feature::FullMemory => settings.memory_limit.bytes > 0,
        },
    };
    // Many faults need a majority that survives them.
    Factor::all().filter(|factor| settings.nodes >= 3 && is_planned(factor)).collect()
}
