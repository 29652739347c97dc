//! Faults of the nodes that are not fixed yet. docs/internals/known-failures.md describes them.

use crate::named::named;

named! {
    /// The cause of a violation that is counted, but does not end a series of runs.
    KnownFailure:
    /// Old nodes elect a leader, although they can reach the recovered cluster.
    OldClusterServesAfterRecovery = "old-cluster-serves-after-recovery",
    /// Old nodes of a shard acknowledge a write before they have asked the other shards.
    OldShardAcknowledgesWrites = "old-shard-acknowledges-writes",
    /// Old nodes of a shard know that they were replaced, but keep sending clients to themselves.
    OldShardRedirectsToItself = "old-shard-redirects-to-itself",
    /// An empty node creates a cluster while a member that it does not list calls it.
    CreationBesideUnlistedMembers = "creation-beside-unlisted-members",
    /// A node votes as if an older copy of its directory were the latest.
    VoteFromOlderCopy = "vote-from-older-copy",
    /// Damaged nodes have enough good copies, but reject each other.
    UnknownAfterDamage = "unknown-after-damage",
}
