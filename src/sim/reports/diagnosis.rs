//! What a run has covered.

use quorate_raft::ReadMode;

use crate::environment::world::World;
use crate::failures::fault::Fault;
use crate::reports::coverage::Coverage;
use crate::reports::excuse::Excuse;
use crate::reports::feature::Feature;

impl World {
    /// The coverage at the end of the run: what was noted, and what the counters show.
    pub(crate) fn final_coverage(&self) -> Coverage {
        let (mut coverage, counted, settings) = (self.coverage.clone(), &self.sometimes, &self.settings);
        coverage.commands.extend(self.oracle.successful_commands());
        if self.oracle.has_used_wrong_clocks() {
            coverage.excuse(Excuse::WrongClocks);
        }
        if (settings.clients.use_etcd || settings.shard.is_some()) && !self.oracle.is_cluster_time_exact() {
            coverage.excuse(Excuse::InexactTime);
        }
        // Generated requests have no counters.
        let successes = |name: &str| u64::from(self.oracle.successful_commands().contains(name));
        let replies_if = |is_used: bool| if is_used { counted.replies_received } else { 0 };
        let features = [
            (Feature::Shards, u64::from(settings.shard.is_some())),
            (Feature::Leases, u64::from(settings.config.reads == ReadMode::Lease)),
            (Feature::LocalReads, counted.local_reads),
            (Feature::SnapshotTransfer, counted.snapshots_received),
            (Feature::Jobs, counted.jobs),
            (Feature::Users, replies_if(settings.clients.has_users)),
            (Feature::Collections, replies_if(settings.clients.has_collections)),
            (Feature::Blocking, counted.elements_taken + counted.blocked_timeouts + successes("blpop")),
            (Feature::Streams, counted.streams + successes("xadd")),
            (Feature::Scripts, counted.scripts + successes("eval")),
            (Feature::AllCommands, replies_if(settings.clients.has_generated)),
            (Feature::ClientCache, counted.cached_values_invalidated),
            (Feature::Etcd, counted.etcd_requests),
            (Feature::LargeValues, counted.large_values),
            (Feature::FullMemory, counted.out_of_memory + counted.keys_evicted),
        ];
        features.into_iter().filter(|(_, count)| *count > 0).for_each(|(feature, _)| coverage.note(feature));
        self.features_of_depth().for_each(|feature| coverage.note(feature));
        let faults = [
            (Fault::Pause, counted.pauses),
            (Fault::Slow, counted.slow_nodes),
            (Fault::FailDisk, counted.disk_failures),
            (Fault::FillDisk, counted.full_disks),
            (Fault::DamageTail, counted.last_records_damaged),
            (Fault::TransferLeadership, counted.leadership_transfers),
            (Fault::JumpClock, counted.clocks_jumped),
            (Fault::ChangeRelease, counted.upgrades),
            (Fault::LoseDisk, counted.disks_lost),
            (Fault::DamageFiles, counted.files_damaged),
            (Fault::Lose, counted.messages_lost),
            (Fault::Duplicate, counted.messages_duplicated),
            (Fault::Corrupt, counted.messages_damaged),
            (Fault::OtherCluster, counted.foreign_connections),
            (Fault::Skew, u64::from(!settings.have_equal_clocks())),
            (Fault::StallDisk, counted.stalls),
            (Fault::InterruptRecovery, counted.interrupted_recoveries),
        ];
        faults.into_iter().filter(|(_, count)| *count > 0).for_each(|(fault, _)| coverage.note(fault));
        coverage
    }
}
