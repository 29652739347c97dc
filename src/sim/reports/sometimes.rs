//! Coverage counters: how often the runs reach each rare situation.
//!
//! A simulator that never installs a snapshot does not test snapshots. So in a long series of runs, no
//! counter may be zero.

use std::ops::AddAssign;

use crate::oracle::TurnEvents;

macro_rules! counters {
    ($($name:ident = $text:literal,)*) => {
        /// The number of times that each situation occurred.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the names describe the counters")]
        pub struct Sometimes {
            $(pub $name: u64,)*
        }

        impl AddAssign for Sometimes {
            fn add_assign(&mut self, other: Sometimes) {
                $(self.$name += other.$name;)*
            }
        }

        impl Sometimes {
            /// The description and the count of every situation.
            pub fn all(&self) -> Vec<(&'static str, u64)> {
                vec![$(($text, self.$name),)*]
            }

            /// The situations that never occurred.
            pub fn missing(&self) -> Vec<&'static str> {
                self.all().into_iter().filter(|(_, count)| *count == 0).map(|(text, _)| text).collect()
            }
        }
    };
}

counters! {
    etcd_requests = "responses of the etcd port",
    etcd_locks = "locks with a lease acquired",
    etcd_events = "changes received by a watch",
    elections = "leaders elected",
    stepped_down = "leaders stepped down",
    lost_disks_noticed = "nodes that know that they have lost their disks",
    leaders_forgotten = "leaders forgotten because they refused connections",
    single_links_broken = "single links broken in a run whose leader must not change",
    busy_heartbeats = "heartbeats sent during a long script",
    logs_truncated = "logs truncated at a conflict",
    logs_truncated_during_write = "logs truncated during a write",
    commits_before_own_disk = "commits before the entry was on the leader's disk",
    pre_votes_refused = "pre-votes rejected",
    votes_refused = "votes rejected",
    appends_refused = "appends rejected",
    leadership_transfers = "leadership transfers started",
    membership_changes = "membership changes requested",
    memberships_joint = "joint configurations entered",
    memberships_left = "joint configurations left",
    memberships_truncated = "configurations truncated from a log",
    elected_while_joint = "leaders elected in a joint configuration",
    leaders_removed = "leaders removed from the cluster",
    members_replaced = "removed members added again with an empty disk",
    members_replaced_during_partition = "removed members added again during a network partition",
    connections_outlived = "connections older than the configuration of their member",
    connections_rejected = "connections rejected",
    connections_reset = "connections reset",
    messages_lost = "messages lost",
    messages_duplicated = "messages duplicated",
    messages_damaged = "messages damaged and rejected",
    paths_interrupted = "network paths interrupted",
    pauses = "pauses",
    kills = "processes killed",
    power_cuts = "power failures",
    torn_steps = "storage worker steps interrupted",
    interrupted_recoveries = "recoveries interrupted",
    torn_tails = "torn writes removed from a log",
    disk_failures = "processes ended by a disk error",
    full_disks = "full disks detected",
    stalls = "disks stalled",
    slow_nodes = "nodes slowed down",
    clocks_jumped = "wall clocks jumped",
    clocks_corrected = "wall clocks corrected",
    clocks_drifting = "wall clocks drifting",
    foreign_connections = "connections from another cluster",
    upgrades = "nodes upgraded",
    rollbacks = "nodes returned to the previous release",
    releases_refused = "nodes with a release that is too old for their data",
    requests_too_new = "requests rejected because they need a later version of the cluster",
    flipped_bits_detected = "flipped bits detected",
    identity_files_damaged = "identity files with a flipped bit",
    flipped_bits_unread = "flipped bits never read",
    flipped_bits_torn = "flipped bits treated as a torn write",
    nodes_down_after_flipped_bit = "nodes down because of damage",
    files_damaged = "files damaged",
    logs_rebuilt = "starts with a log that was damaged",
    fragments_read = "entries read for a repair without a leader",
    damaged_logs_found = "damaged logs found in the background",
    damaged_snapshots_found = "damaged snapshots found in the background",
    damaged_reads = "reads of entries that met damage",
    clusters_repaired = "clusters that repaired all files",
    clusters_beyond_repair = "clusters that waited, because too much was damaged",
    snapshots_taken = "snapshots taken",
    snapshots_for_scripts = "snapshots begun because of the steps of scripts",
    snapshots_received = "snapshots received",
    logs_replaced_by_snapshot = "logs replaced by a snapshot",
    snapshot_chunks_stored = "snapshot chunks stored",
    transfers_resumed = "snapshot transfers resumed after an interruption",
    transfers_outdated = "snapshot transfers resumed although there was a newer snapshot",
    last_records_damaged = "last log records damaged after they were acknowledged",
    entries_read_back = "entries read from disk for followers",
    snapshots_loaded_at_start = "starts with a snapshot",
    committed_at_start = "starts with committed entries after the snapshot",
    requests = "requests made",
    replies_received = "requests answered",
    outputs_ended = "client connections half-closed after a pipeline",
    invalid_inputs = "invalid requests after a pipeline",
    jobs = "large commands and long replies that another thread has handled",
    follower_reads = "turns in which a read waited for its read index on a follower",
    local_reads = "turns in which a read used the lease of a follower",
    slow_holders = "leases revoked, because their holders delayed a commit",
    transactions_aborted = "transactions aborted because a watched key has changed",
    unnecessary_writes = "writes answered without a log entry, because they changed nothing",
    elements_taken = "blocking commands that returned an element",
    blocked_timeouts = "blocking commands that ended with a timeout",
    idle_waits = "blocking commands that timed out without a log entry",
    streams = "requests about streams",
    scripts = "requests about scripts",
    random_scripts = "requests with random scripts or libraries",
    scripts_stopped = "scripts stopped at a limit",
    scripts_missing = "scripts called by their hash that were not stored",
    permissions_denied = "requests rejected because of a missing permission",
    out_of_memory = "requests rejected because the memory was full",
    rooms_exceeded = "scripts and transactions undone because the memory was too small",
    memory_pressure = "turns in which gaps filled the memory of a node",
    disks_too_small = "requests rejected because the disks were too small",
    long_logs = "runs that committed more than 2,000 entries",
    replies_cut = "replies beyond the limit in a transaction",
    uses_learned = "reads that a leader has to know to evict other keys",
    keys_evicted = "runs in which keys were evicted",
    large_values = "values of more than a mebibyte written",
    messages_delivered = "messages delivered to a subscriber",
    cached_values_invalidated = "cached values invalidated",
    caches_emptied = "caches emptied because a node may have missed changes",
    states_disputed = "nodes that differed from another one and saw no majority",
    states_diverged = "nodes that differed from the majority",
    states_repaired = "halted nodes that a snapshot has repaired",
    commands_panicked = "commands that have panicked",
    deaths_at_entries = "processes that have died at an entry",
    entries_skipped = "entries skipped",
    administrators_decided = "decisions of an administrator about halted nodes",
    disks_lost = "disks lost with auto-membership",
    disks_replaced = "lost disks replaced without an administrator",
    majorities_lost = "majorities lost with their disks",
    retried = "requests retried",
    uncertain = "requests with an uncertain outcome",
    rejected = "requests not executed",
    idle = "idle clusters checked",
    histories_checked = "client histories checked",
    histories_undecided = "client histories too complex to check",
    disk_images_checked = "disks checked while in use",
}

impl Sometimes {
    /// Counts what a turn changed in the membership of a node.
    pub(crate) fn note_members(&mut self, events: &TurnEvents) {
        self.memberships_joint += u64::from(events.is_joint && !events.was_joint);
        self.memberships_left += u64::from(events.was_joint && !events.is_joint);
        self.memberships_truncated += u64::from(events.membership_truncated);
        self.elected_while_joint += u64::from(events.was_elected && events.is_joint);
        self.leaders_removed += u64::from(events.was_removed);
    }
}
