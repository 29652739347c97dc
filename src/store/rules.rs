//! The differences between cluster versions, by name.
//!
//! All nodes must execute a log entry in the same way, also while they run different releases, and when a
//! later release replays the entry. So a change of a result, a step count, a format or a message is a
//! [`Rule`], which applies from a [`ClusterVersion`] on. Code asks for the rule, with
//! [`ClusterVersion::has`]. The rules of a released version never change.

use crate::ClusterVersion;

macro_rules! rules {
    ($($version:ident { $($(#[$description:meta])+ $name:ident,)+ })+) => {
        /// A behaviour that a cluster has from a certain version on.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum Rule {
            $($($(#[$description])+ $name,)+)+
        }

        impl Rule {
            /// The first cluster version with this rule.
            #[inline]
            pub const fn since(self) -> ClusterVersion {
                match self {
                    $($(Rule::$name)|+ => ClusterVersion::$version,)+
                }
            }
        }
    };
}

impl ClusterVersion {
    /// Whether a cluster with this version follows the rule.
    #[inline]
    pub const fn has(self, rule: Rule) -> bool {
        self.0 >= rule.since().0
    }
}

rules! {
    V4 {
        /// Values and replies have the higher limits, and LCS is limited by the memory that it needs.
        LongValues,
        /// A command checks that its reply fits before it changes anything.
        ReplyRoomChecks,
        /// RANDOMKEY uses no random number in an empty database.
        EmptyDatabaseDrawsNothing,
        /// Deletions are recorded, so that WATCH notices a key that was created and deleted.
        DeletionMarks,
        /// An entry can name its client, for CLIENT TRACKING with NOLOOP.
        EntryOrigins,
        /// The leader counts the nodes that have a write, for WAIT.
        ReplicaCounts,
        /// The leader proposes entries for its own state, such as renewed leases.
        LeaderStateEntries,
        /// The leader evicts keys above the memory limit.
        Eviction,
        /// Nodes send each other their client address and their etcd URL.
        NodeAnnouncements,
        /// Nodes tell each other whether their clients cache values.
        CacheAnnouncements,
        /// Nodes send each other reports for the dashboard.
        DashboardReports,
    }
    V5 {
        /// ACL rules can have selectors.
        AclSelectors,
        /// ACL rules can name commands of Redis that quorate lacks.
        AclForMissingCommands,
        /// The store has scripts and functions.
        Scripts,
        /// ONCE does not remember the error for invalid arguments.
        OnceIgnoresInvalidArguments,
        /// Counts, scores, increments and repeated options are rejected as in Redis 7.0.
        Redis7ArgumentChecks,
        /// A range of names in a sorted set with several scores is that of Redis.
        LexRangesWithMixedScores,
        /// Large random samples of a set depend on its revision, so another thread can draw them.
        SamplesByRevision,
        /// The history of etcd records when its revisions were made.
        EtcdRevisionTimes,
        /// Flushing a small database aborts only transactions that watch an existing key.
        FlushMarksEachKey,
        /// A follower asks the leader for a read index, and executes reads itself.
        FollowerReads,
        /// The leader reports which forwarded requests are in progress, and which it has executed.
        ForwardingProgress,
        /// Nodes send each other all their client addresses.
        SeveralClientAddresses,
        /// A removed node is told about its removal.
        RemovalNotices,
        /// The leader tells the other nodes which followers have stopped replying.
        UnresponsiveReports,
    }
    V6 {
        /// Descriptions of users, denials and ACL DRYRUN are those of Redis 8.8.
        Redis8Acl,
        /// ACL rules can name databases and first arguments.
        DatabasePermissions,
        /// The leader checks the permissions of a command when it is queued.
        PermissionChecksInMulti,
        /// Commands can have more keys, and transactions more commands. The error names the limit.
        ManyKeys,
        /// Nested etcd transactions can have more operations.
        LongEtcdTransactions,
        /// Negative revisions and lease ids mean what they mean in etcd.
        SignedEtcdNumbers,
        /// The etcd API continues at the revision of a restore, also if the backup had not used it.
        RestoredEtcdRevisions,
        /// A stopped script leaves the revisions and leases of etcd unchanged.
        UndoRestoresEtcd,
        /// Commands that cannot give a blocked client anything do not wake it.
        SelectiveWakeUps,
        /// A blocked client is served by executing its whole command again.
        BlockedCommandsRunAgain,
        /// Every reply of a script can be stored in a snapshot, so none is replaced.
        StorableReplies,
        /// Scripts and FUNCTION accept and reject what Redis 8.8 does.
        Redis8Scripts,
        /// No script or function can change the interpreter for later ones.
        IsolatedScripts,
        /// The steps of a command in a script follow the work that it has done.
        StepsFollowWork,
        /// `script-steps-max` limits scripts, and their errors name the limit.
        ScriptStepsSetting,
        /// Invalid arguments get the errors of Redis 8.8, in its order.
        Redis8ArgumentChecks,
        /// Commands have the options that Redis and Valkey have added since 7.0.
        Redis8Options,
        /// OBJECT ENCODING, XINFO and LCS reply as Redis 8.8 does.
        Redis8Replies,
        /// RESTORE reads the payloads of Redis 8.8.
        Redis8Payloads,
        /// Small hashes and sets have the order that Redis gives them.
        RedisElementOrder,
        /// The counters and the lag of a consumer group are those of Redis 8.8.
        Redis8GroupCounters,
        /// A consumer has separate times for its last request and its last delivery.
        ConsumerActiveTimes,
        /// A group or consumer with the name `streams` is not taken for the keyword.
        StreamKeysAfterOptions,
        /// A database that was never used has the version of the cluster.
        CurrentEmptyDatabases,
        /// Sizes in memory include what the allocator rounds up.
        AllocatedSizes,
        /// A forwarded write is marked in the log, so that its node finds its outcome after a failover.
        MarkedAttempts,
        /// A node tells the others while it executes a long command.
        ExecutingNotices,
        /// A leader announces that it uses no leases, so that it can be replaced at once.
        LeaseAnnouncements,
        /// Nodes compare digests of their data, and report their condition.
        ComparableDigests,
        /// An entry that no voter can execute is skipped.
        SkippedEntries,
    }
    V7 {
        /// The leader gives the cluster a random id, which snapshots contain.
        UniqueIds,
        /// The cluster stores what `quorate backup --follow` reports about its archive.
        ArchiveReports,
        /// The files of the nodes can declare the password and the users.
        DeclaredUsers,
        /// KEYS works with any number of keys in the database.
        KeysInLargeDatabases,
        /// A deletion of the etcd API can return as many old values as a read.
        LargeEtcdDeletions,
        /// Renewing and listing leases needs permissions for their keys.
        LeasePermissions,
        /// Expired fields of a hash are missing for all commands, even before they are deleted.
        HiddenExpiredFields,
        /// The leader sends its time with a read index, if a key has just expired.
        TimeWithReadIndex,
        /// A token of ONCE belongs to one command, and is remembered for a minimum time.
        TimedTokens,
        /// A batch names the connection that caches the result of a script.
        TrackedScriptReads,
        /// Pending entries with the same time are claimed in the order of their releases or deliveries.
        ClaimsInOrder,
        /// The leader serves a client that waits with CLAIM when an entry has become idle.
        TimedClaims,
        /// A log entry says how much memory it may use.
        EntryRooms,
        /// The buffers of library functions and the code of `loadstring` count for the memory of a script.
        CountedScriptBuffers,
        /// A shard accepts an ACL SETUSER again whose change has arrived from another shard.
        RepeatableUserChanges,
        /// A shard without the present users of its set exchanges no published messages with it.
        MessagesNeedSharedUsers,
        /// Nodes report how much data their disks can hold, and the error for more data names the disk.
        DiskCapacities,
        /// A shard that has never got the items of its set can join another set.
        SecondJoin,
        /// Every node records how far it has executed the log, and reports a failure at such an entry.
        ExecutionJournal,
        /// The leader sends its progress, with which followers commit entries before it has their reply.
        FollowerCommits,
        /// Sizes in memory are those of medium collections, and of sorted sets with abbreviated members.
        PackedSizes,
        /// A node with less than 128 MiB leaves more of it to its clients, and holds fewer keys.
        LargerReserve,
        /// Nodes tell each other about their clients, and the addresses of listeners with roles.
        ListenerRoles,
        /// The latest deletions are recorded one by one, so those of other keys abort no transaction.
        RecentDeletions,
        /// `notify-keyspace-events` has the classes for overwritten keys, changed types, arrays and fields.
        Redis8EventClasses,
        /// `stream-node-max-entries` is a setting of the cluster.
        StreamBlockSetting,
        /// `cjson` marks arrays with a metatable on request, and encodes marked tables as arrays.
        MarkedJsonArrays,
        /// Followers forward all reads under an LRU policy, so OBJECT IDLETIME knows the last access.
        IdleTimes,
        /// Nodes without a leader copy log entries from each other, to repair damaged logs.
        LogRepair,
        /// A shard records that messages of another one will never arrive.
        SkippedMessages,
        /// The keys of a hash slot can be counted and listed in a database of any size.
        SlotsInLargeDatabases,
        /// A departure can have only some slots of a move, and each step of its cleanup has a size limit.
        MovesInBatches,
        /// Keys move with their revisions and expiry times, and only their next owner deletes expired ones.
        ExactMoves,
        /// A shard accepts no slots for a while after FLUSHALL.
        PauseAfterFlush,
        /// A recovered shard checks its slots with the others, and its old nodes stop serving.
        ShardRecoveries,
        /// The leader of a shard tells which shards there are, before it responds to forwarded requests.
        ShardsInResponses,
        /// Release 0.4.0 cannot have restored the data, so a restore continues at revisions with 14 digits.
        ShortRevisions,
    }
    V8 {
        /// The cluster remembers the latest declarations, and the users and settings that were replaced.
        DeclarationHistory,
        /// A shard knows which items all shards have, and can set them to the same values without the others.
        ConfirmedItems,
        /// A recovered shard leaves only after its confirmation, and its old nodes adopt no slots then.
        RemovalAfterRecovery,
        /// Sizes in memory are those of short lists in records, and of integers in lists as numbers.
        CompactListSizes,
        /// A transaction or a script that reaches a limit is undone as a whole. Large replies need a permit.
        WholeTransactions,
        /// A key that a command names several times counts once for the size of its result.
        DistinctSourceKeys,
        /// Strings are not copied for the undo of RENAME or PFADD, and an undo restores them in place.
        UndoInPlace,
        /// A batch says how full the nodes are, so that consumers can continue while producers cannot.
        ConsumerMargin,
        /// XREADGROUP delivers as many entries as fit into its reply, unless it can be undone.
        PartialDeliveries,
        /// A node tells the others that a write to its log does not end.
        StalledDiskReports,
        /// A leader evicts no keys for the capacity of the disks without a write.
        NoEvictionForDisks,
        /// Nodes report their subscribers through the log, and PUBLISH and PUBSUB count them in scripts.
        SubscriberCounts,
        /// A node tells all others which of its blocked clients have left.
        CancellationReports,
        /// The leader defers the log entry of a blocking command that follows a timeout.
        IdleWaits,
        /// Nodes report their measured memory, and a log entry can use all of it that is free.
        MemoryPool,
        /// Nodes tell a new member which log entries are about earlier members with its id.
        FirstEntries,
        /// A membership names the data directories, and the nodes that should be members.
        Rosters,
        /// Nodes tell each other on every new connection which entries are committed.
        CommitReports,
        /// The history of etcd records which keys have lost changes, and which compaction a client requested.
        LostEtcdChanges,
        /// The limits of the etcd API are settings of the cluster.
        EtcdLimitSettings,
        /// The etcd API changes users and roles.
        EtcdRoles,
        /// Members have long ids in the etcd API, unless the cluster was upgraded from an earlier version.
        LongEtcdMemberIds,
        /// Followers hold read leases, and tell the leader which keys they have read.
        FollowerLeases,
        /// FLUSHALL leaves the database of the etcd API alone, unless its client has selected that database.
        FlushSparesEtcd,
        /// A log entry stores the text of EVAL_RO, so that EVALSHA_RO finds it.
        StoredReadScripts,
        /// A batch names the commands that `rename-command` has renamed for a script.
        RenamedInScripts,
        /// A shard refuses to delete more items than it can remember for a shard that is down.
        KeptTombstones,
        /// A geohash can have the two further bits that Redis sets at the eastern and northern limit.
        GeohashLimits,
    }
    V9 {
        /// Scores in scripts and in the reply to ZSCAN have an exponent in the same cases as in Redis 8.
        Redis8Doubles,
        /// RESTORE also reads the listpacks of Redis 8.8 and Valkey 9.1, with their shorter trailing lengths.
        ShortestListpackLengths,
        /// DUMP writes the pending entries of a group in the order of their ids.
        SortedPendingEntries,
        /// No command of an entry runs after one that was refused at a limit which Redis lacks.
        RefusalEndsEntry,
    }
    V10 {
        /// Nodes tell each other the highest version that their settings let the cluster activate.
        HeldVersions,
        /// The cluster stores when a backup was last verified, and when the next one is due.
        BackupReports,
        /// Each call of a script in the log sees a later microsecond than the one before.
        DistinctScriptTimes,
        /// A script that was just sent is the last to be removed, also if loaded ones fill the room.
        NewestScriptsStay,
        /// Keys can hold JSON documents, which RESTORE accepts, and ACL rules can name `@json`.
        JsonDocuments,
        /// Database 0 can have search indexes, and ACL rules can name `@search`.
        SearchIndexes,
        /// Voters report their snapshots, and the leader lets them take turns.
        SnapshotTurns,
    }
}
