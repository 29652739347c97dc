//! What the clients and the cluster of a run use.

use crate::named::named;

named! {
    /// A feature that some runs have. Each must meet all others, and all faults.
    Feature:
    /// The cluster is one of several shards.
    Shards = "shards",
    /// The cluster has begun with a backup.
    Restore = "restore",
    /// The cluster has begun with the data of Redis.
    Import = "import",
    /// One node was recovered as a new cluster.
    Recovery = "recovery",
    /// The leader answers reads with a lease.
    Leases = "leases",
    /// A follower has answered a read with a lease.
    LocalReads = "local-reads",
    /// A follower has received a snapshot.
    SnapshotTransfer = "snapshot-transfer",
    /// Damage has cut a file short.
    CutFile = "cut-file",
    /// Damage has deleted a file.
    DeletedFile = "deleted-file",
    /// A script has taken longer than four election timeouts, and than the timeout of a request.
    VeryLongCommand = "very-long-command",
    /// Another thread has executed a large command.
    Jobs = "jobs",
    /// The permissions of the clients change.
    Users = "users",
    /// Lists, hashes, sets and sorted sets.
    Collections = "collections",
    /// A blocking command has ended.
    Blocking = "blocking",
    /// Streams and consumer groups.
    Streams = "streams",
    /// Scripts and functions.
    Scripts = "scripts",
    /// Requests for all commands of the table.
    AllCommands = "all-commands",
    /// A value in the cache of a client was invalidated.
    ClientCache = "client-cache",
    /// Clients of the etcd port.
    Etcd = "etcd",
    /// At least 500 entries were committed.
    LongLog = "long-log",
    /// The nodes measure small disks, which other programs share.
    SmallDisks = "small-disks",
    /// A value of more than a mebibyte was written, or short values count as large.
    LargeValues = "large-values",
    /// A write was refused, or a key evicted, because of the memory limit.
    FullMemory = "full-memory",
}
