//! The names of the injected bugs. `bug_effects.rs` implements them, and `bug_conditions.rs` says what they
//! need. Every bug must be found by a check; otherwise the checks are too weak.

use quorate_storage::disk::DurabilityBug;

use crate::named::named;

named! {
    /// A bug that the simulator can inject into the nodes.
    Bug:
    /// Messages that depend on a write, such as acknowledgements and votes, are sent before the write is
    /// synced.
    AcknowledgeBeforeSync = "acknowledge-before-sync",
    /// A write counts as durable as soon as it is passed to the log worker.
    DurableBeforeSync = "durable-before-sync",
    /// After a restart, a node has forgotten its vote.
    ForgetVote = "forget-vote",
    /// After a restart, a node has forgotten its term and uses the term of its last entry.
    ForgetTerm = "forget-term",
    /// After a restart, the last entry of the log is missing.
    ForgetLastEntry = "forget-last-entry",
    /// After a restart, the acknowledgement of an older log write counts for a newer write.
    AcceptOldAck = "accept-old-ack",
    /// The log worker is not informed that a snapshot from the leader replaces the log's entries.
    SkipLogStart = "skip-log-start",
    /// A snapshot is stored with the position of the previous log entry.
    MisplaceSnapshot = "misplace-snapshot",
    /// After receiving a snapshot from the leader, a node keeps its old store.
    KeepOldStore = "keep-old-store",
    /// A leader answers reads without confirming its leadership.
    UnconfirmedRead = "unconfirmed-read",
    /// A follower answers reads from its own store.
    ReadAtFollower = "read-at-follower",
    /// A leader replies to a write before the write is committed.
    ReplyBeforeCommit = "reply-before-commit",
    /// Some power failures lose synced data.
    LyingDisk = "lying-disk",
    /// A follower forwards each request to the leader twice.
    ForwardTwice = "forward-twice",
    /// A follower forwards a `ONCE` request without its token.
    DropToken = "drop-token",
    /// When a candidate receives one vote, it also counts votes of all other nodes.
    CountVoteTwice = "count-vote-twice",
    /// A leader treats a rejected append as a successful one.
    IgnoreLogMismatch = "ignore-log-mismatch",
    /// The numbers of forwarded requests start again at the same value after each restart.
    ReuseRequestNumbers = "reuse-request-numbers",
    /// When an older log write becomes durable, the leader counts the newest write as durable (ABA problem).
    AcknowledgeNewestWrite = "acknowledge-newest-write",
    /// Directories are never synced, so a power failure can remove new files.
    SkipDirectorySync = "skip-directory-sync",
    /// After a failed sync, a node syncs again. If that succeeds, the data counts as durable.
    RetryFailedSync = "retry-failed-sync",
    /// A write that failed because the disk was full counts as successful.
    IgnoreFullDisk = "ignore-full-disk",
    /// Snapshots are not synced.
    SkipSnapshotSync = "skip-snapshot-sync",
    /// Recovery does not sync the log that it has read, so data that was never durable counts as durable.
    SkipSyncInRecovery = "skip-sync-in-recovery",
    /// Terms and votes are not written to the log.
    DropHardState = "drop-hard-state",
    /// A batch in the log carries a commit index that is too high.
    CommitTooEarly = "commit-too-early",
    /// Two writes reach the log in the wrong order.
    SwapWrites = "swap-writes",
    /// Some writes reach the log without their entries.
    LoseWrite = "lose-write",
    /// Some power failures erase the whole disk, and the node restarts with its old id.
    WipeDisk = "wipe-disk",
    /// A node that is told during a campaign that it has lost its disk keeps campaigning.
    CampaignAfterRejection = "campaign-after-rejection",
    /// After a restart, a node has forgotten that it has lost its disk.
    ForgetRejection = "forget-rejection",
    /// Every restore and recovery stops the running cluster, as if the operator had given `--replaces`.
    YieldToOutsider = "yield-to-outsider",
    /// Any reply of a follower confirms the leader's latest heartbeat round (etcd issue 20418).
    ConfirmWithAnyReply = "confirm-with-any-reply",
    /// A leader that steps down reports "nothing was done" for all its pending requests.
    RejectAtStepDown = "reject-at-step-down",
    /// A leader that steps down never answers its pending reads.
    ForgetReads = "forget-reads",
    /// A client retries a `ONCE` request with another token.
    ChangeTokenOnRetry = "change-token-on-retry",
    /// A leader's reply is assigned to another forwarded request.
    MisrouteResponse = "misroute-response",
    /// A heartbeat makes a follower commit its whole log.
    CommitBeyondMatch = "commit-beyond-match",
    /// A follower acknowledges its whole log, including entries that were not compared with the leader's
    /// (Apache Ratis issue 2605).
    MatchOwnTail = "match-own-tail",
    /// A follower accepts messages of a leader with an earlier term.
    AcceptStaleTerm = "accept-stale-term",
    /// A candidate counts votes that were granted in an earlier term.
    CountStaleVotes = "count-stale-votes",
    /// A node accepts messages from another cluster.
    AcceptOtherCluster = "accept-other-cluster",
    /// A node accepts messages without verifying their checksum.
    SkipChecksum = "skip-checksum",
    /// While a process is paused, its monotonic clock stands still. Leases are enabled.
    ClockStopsInPause = "clock-stops-in-pause",
    /// A node ignores its timers and only acts when it receives something.
    IgnoreTimers = "ignore-timers",
    /// A leader writes an unnecessary log entry every 20 seconds.
    WriteWhenIdle = "write-when-idle",
    /// After a member was removed and added again, other nodes still accept a connection of its old process
    /// as that of the new member.
    TrustOldConnections = "trust-old-connections",
    /// A node closes the connection of a client that has ended its output, without waiting for the replies.
    CloseAtEndOfInput = "close-at-end-of-input",
    /// A request that waits for a leader is sent to the new leader twice.
    SubmitTwice = "submit-twice",
    /// A `ONCE` request that waits for a leader loses its token.
    QueueForgetsToken = "queue-forgets-token",
    /// A node replies "nothing was done" where the correct error is `UNCERTAIN`.
    HideUncertain = "hide-uncertain",
    /// Two clients receive each other's replies.
    ReplyToAnotherClient = "reply-to-another-client",
    /// The first two replies of a pipeline are in the wrong order.
    SwapReplies = "swap-replies",
    /// Every reply is sent twice.
    ReplyTwice = "reply-twice",
    /// A follower forwards a transaction without its watched keys.
    DropWatch = "drop-watch",
    /// Requests never time out.
    IgnoreTimeouts = "ignore-timeouts",
    /// When a request that was sent times out, the node reports that nothing was done.
    RejectAtTimeout = "reject-at-timeout",
    /// After losing the connection to the leader, a follower forwards a write a second time.
    ResendAfterLostConnection = "resend-after-lost-connection",
    /// A follower reports a request as rejected although it has forwarded it.
    BusyAfterForwarding = "busy-after-forwarding",
    /// A follower reports a successful write as rejected because of full disks.
    ClaimDiskFull = "claim-disk-full",
    /// If a request arrives in two pieces, the last byte of the first piece is lost.
    LoseSplitByte = "lose-split-byte",
    /// A node never opens a connection again after its first ones.
    NeverReconnect = "never-reconnect",
    /// A leader never reads the snapshot chunks that a follower needs.
    LoseSnapshotRequests = "lose-snapshot-requests",
    /// Leases are enabled, and clocks run at half or one and a half times the true rate.
    LeaseClockSkew = "lease-clock-skew",
    /// Messages do not contain the leader's time, so every new leader uses wall clocks for the expiry of
    /// keys.
    OmitClusterTime = "omit-cluster-time",
    /// All clocks run at half of the rate that the expiry checks assume.
    SlowClocks = "slow-clocks",
    /// After a node has received a snapshot, its subscribers remain connected although they missed messages.
    IgnoreMessageGap = "ignore-message-gap",
    /// A subscriber gets two published messages in the wrong order.
    SwapMessages = "swap-messages",
    /// A client that caches values gets an invalidation message before the reply with the old value.
    InvalidateBeforeReply = "invalidate-before-reply",
    /// Only the leader sends invalidation messages to clients that cache values.
    InvalidateOnLeaderOnly = "invalidate-on-leader-only",
    /// A node that cannot execute new log entries does not tell its clients to empty their caches.
    KeepCachesWhenCutOff = "keep-caches-when-cut-off",
    /// When a blocking command times out, the node replies before the client is removed from the queue.
    ReplyAtBlockingTimeout = "reply-at-blocking-timeout",
    /// A node without a leader replies to blocked clients as if their timeouts had passed.
    WakeAtLeaderChange = "wake-at-leader-change",
    /// The leader ignores requests to remove blocked clients from the queue.
    IgnoreUnblock = "ignore-unblock",
    /// An element is sent to the wrong blocked client.
    ServeAnotherClient = "serve-another-client",
    /// An element goes to two blocked clients.
    ServeTwoClients = "serve-two-clients",
    /// A leader evicts no keys although the memory limit is exceeded.
    IgnoreMemoryLimit = "ignore-memory-limit",
    /// A leader evicts keys although half of the memory is free.
    EvictTooEarly = "evict-too-early",
    /// A new leader with a small disk evicts keys below `maxmemory` before any client has written.
    EvictWithoutWrite = "evict-without-write",
    /// A follower evicts other keys than the leader.
    EvictOtherKeys = "evict-other-keys",
    /// With the policy `allkeys-lru`, followers answer reads, so the leader does not know which keys are
    /// used.
    HideFollowerReads = "hide-follower-reads",
    /// A follower reports successful requests as rejected because the memory is full.
    ClaimOutOfMemory = "claim-out-of-memory",
    /// One of ten messages with changes for a watch is lost.
    LoseWatchedChanges = "lose-watched-changes",
    /// A watch gets some changes twice.
    RepeatWatchedChanges = "repeat-watched-changes",
    /// The leader executes forwarded transactions of the etcd API without their comparisons.
    IgnoreComparisons = "ignore-comparisons",
    /// The leader executes the wrong operations of forwarded transactions of the etcd API: those for the case
    /// that the comparisons are false if they are true, and the other way round.
    SwapBranches = "swap-branches",
    /// The leader does not connect the keys in forwarded transactions of the etcd API with their leases.
    IgnoreLeaseOfKey = "ignore-lease-of-key",
    /// The leader renews another lease than the forwarded request names.
    RenewAnotherLease = "renew-another-lease",
    /// A new leader does not renew all leases, although only the previous leader knew the latest renewals.
    TrustLoggedLeases = "trust-logged-leases",
    /// The leader does not extend leases while long commands delay their renewals.
    EndLeasesWhileBusy = "end-leases-while-busy",
    /// A watch does not report deleted keys.
    OmitDeletedKeys = "omit-deleted-keys",
    /// A new watch begins one revision too late.
    BeginWatchTooLate = "begin-watch-too-late",
    /// A new watch begins one revision too early.
    BeginWatchTooEarly = "begin-watch-too-early",
    /// The leader executes forwarded requests as the default user, who may do everything.
    ForwardAsDefaultUser = "forward-as-default-user",
    /// The leader checks whether a forwarded transaction is allowed, but not the commands in it.
    CheckOuterCommandOnly = "check-outer-command-only",
    /// Permissions are checked when the leader receives a request, and not when it is executed.
    CheckPermissionTooEarly = "check-permission-too-early",
    /// The leader checks whether a forwarded script may be called, but not the commands that it executes.
    CheckScriptOnly = "check-script-only",
    /// On one node, scripts see the fields of tables in another order.
    ReorderTables = "reorder-tables",
    /// On one node, scripts see another time.
    UseOtherTime = "use-other-time",
    /// On one node, scripts get other random numbers.
    UseOtherRandomNumbers = "use-other-random-numbers",
    /// One node has a lower limit for the memory of scripts.
    LowerLimitOnOneNode = "lower-limit-on-one-node",
    /// One node removes the stored scripts.
    RemoveScriptOnOneNode = "remove-script-on-one-node",
    /// Snapshots do not contain the stored scripts.
    OmitScriptsFromSnapshots = "omit-scripts-from-snapshots",
    /// The changes of a script that exceeds a limit are not undone.
    KeepChangesAfterLimit = "keep-changes-after-limit",
    /// A script that waits for a leader is sent to the new leader twice.
    SubmitScriptTwice = "submit-script-twice",
    /// A leader executes a script that writes as if it only read: without a log entry.
    WriteInReadPath = "write-in-read-path",
    /// A leader answers scripts that only read without confirming its leadership.
    AnswerScriptsUnconfirmed = "answer-scripts-unconfirmed",
    /// Clients that wait for an element are not served after a script has added one.
    IgnoreWaitingClients = "ignore-waiting-clients",
    /// On one node, some steps of a script count for the next one.
    CountEarlierSteps = "count-earlier-steps",
    /// On one node, the limit for the steps of scripts is a little lower.
    LowerStepLimitOnOneNode = "lower-step-limit-on-one-node",
    /// Scripts run by the rules of cluster version 5: they can leave changes in the interpreter, and find out
    /// which empty databases exist.
    ScriptsOfVersion5 = "scripts-of-version-5",
    /// If the keys of a table were chosen for that, the search for its length does not end.
    SearchLengthForever = "search-length-forever",
    /// If the memory is full, a script cannot store what it has taken from a list.
    LoseTakenElement = "lose-taken-element",
    /// Scripts do not learn that the memory is full, and use more.
    ForgetFullMemory = "forget-full-memory",
    /// An acknowledged entry of a stream stays pending.
    ForgetAcknowledgement = "forget-acknowledgement",
    /// A claimed entry of a stream stays with its consumer.
    ClaimWithoutEffect = "claim-without-effect",
    /// Clients that wait for a stream are not served when an entry is added.
    MissWaitingReaders = "miss-waiting-readers",
    /// After the last entry of a stream was deleted, its id is given to a new entry.
    ReuseIds = "reuse-ids",
    /// A consumer group gets the last entry again.
    DeliverAgain = "deliver-again",
    /// XADD does not remove the oldest entries.
    IgnoreMaximumLength = "ignore-maximum-length",
    /// Entries count as acknowledged when they are delivered.
    AcknowledgeAtDelivery = "acknowledge-at-delivery",
    /// A reader that waits for new entries misses the next ones.
    StartTooLate = "start-too-late",
    /// If several streams do not fit into a reply, XREADGROUP returns an error, but has delivered the entries
    /// of the first ones.
    LoseUnreturnedEntries = "lose-unreturned-entries",
    /// Snapshots do not contain the consumer groups.
    OmitGroupsFromSnapshots = "omit-groups-from-snapshots",
    /// After a snapshot, the last id of a stream is that of its last entry, even if later ones were deleted.
    RestoreLastIdFromEntries = "restore-last-id-from-entries",
    /// A follower gets a read index that is too low.
    LowerReadIndex = "lower-read-index",
    /// A follower executes reads before it has applied the entry at the read index.
    IgnoreReadIndex = "ignore-read-index",
    /// Reads that arrive after a follower has asked for the read index use the answer, too.
    JoinReadQuestion = "join-read-question",
    /// A follower uses its first read index again and again.
    ReuseReadIndex = "reuse-read-index",
    /// A leader answers followers that ask for the read index without confirming its leadership.
    UnconfirmedReadIndex = "unconfirmed-read-index",
    /// Many elements are removed from a value one by one, and not at once.
    RemoveOneByOne = "remove-one-by-one",
    /// A read returns an expired key until the next log entry is applied.
    ReadExpiredKeys = "read-expired-keys",
    /// An expired field exists until it is deleted, which can take many log entries.
    ShowExpiredFields = "show-expired-fields",
    /// The arrays in the replies to forwarded commands are reversed. Clients send generated requests.
    ReverseForwardedArrays = "reverse-forwarded-arrays",
    /// While an entry waits for the job of its large command, reads do not wait for the entry.
    ReadDuringJob = "read-during-job",
    /// The result of a job does not reach the node.
    LoseJob = "lose-job",
    /// A log write is lost if the log worker has no room for it.
    LoseRefusedWrite = "lose-refused-write",
    /// Messages that depend on a log write are sent before the log worker has room for it.
    SendBeforeRefusedWrite = "send-before-refused-write",
    /// A log write counts as durable if its disk stalls.
    TrustStalledWrite = "trust-stalled-write",
    /// Reports of the disks that arrive while a process is paused are lost.
    LoseReportsInPause = "lose-reports-in-pause",
    /// A node does not notice that its disk has space again.
    StayFull = "stay-full",
    /// After a pause, a node processes the messages that have arrived meanwhile with the time before it.
    UseTimeBeforePause = "use-time-before-pause",
    /// After a pause, a node executes the commands of clients that have closed their connections.
    IgnorePause = "ignore-pause",
    /// What a turn has sent before the commands were executed is sent again at its end.
    SendOutputAgain = "send-output-again",
    /// If a turn has sent something before the commands were executed, its replies are not sent.
    SendOutputOnce = "send-output-once",
    /// Entries that a leader has read from its disk for a follower are lost.
    LoseEntriesFromDisk = "lose-entries-from-disk",
    /// A follower forgets a leader that refuses connections, although that leader uses leases.
    ForgetLeaderWithLeases = "forget-leader-with-leases",
    /// A follower forgets its leader when another node asks for a pre-vote, so one broken link deposes the
    /// leader.
    ForgetLeaderAtPreVote = "forget-leader-at-pre-vote",
    /// A node sends nothing while it executes a long script.
    NoHeartbeatsDuringScript = "no-heartbeats-during-script",
    /// A node sends its forwarded writes again as soon as it knows a later term, before it has executed an
    /// entry of that term.
    ResendAtNewTerm = "resend-at-new-term",
    /// A node sends its withdrawn writes again before it has executed the leader's log.
    ResendBeforeEndOfLog = "resend-before-end-of-log",
    /// A node sends its forwarded writes again although a snapshot may contain them.
    ResendAfterSnapshot = "resend-after-snapshot",
    /// A node does not recognize its forwarded writes in the log.
    OverlookOwnEntry = "overlook-own-entry",
    /// A leader appends a write that was forwarded to it in an earlier term.
    AppendInLaterTerm = "append-in-later-term",
    /// A leader does not answer when a node withdraws its writes.
    IgnoreWithdrawal = "ignore-withdrawal",
    /// A deposed leader replies with an error instead of sending its clients' writes to the new leader.
    FailReplacedWrite = "fail-replaced-write",
    /// A node gives up a blocked client whose removal from the queue waits for a long command.
    GiveUpUnblocking = "give-up-unblocking",
    /// Requests time out while another node executes a long script.
    IgnoreBusyLeader = "ignore-busy-leader",
    /// A node answers the commands of a subscriber before it has executed the confirmed writes.
    OvertakeWrites = "overtake-writes",
    /// Nodes do not get the digests of the others.
    LoseStateReports = "lose-state-reports",
    /// Nodes compare digests that belong to different entries.
    CompareOtherEntries = "compare-other-entries",
    /// A node claims that a majority has its digest.
    ConfirmOwnDigest = "confirm-own-digest",
    /// A node takes the state of any other node for the right one.
    TrustOtherNode = "trust-other-node",
    /// A node keeps using its store although it differs from the majority.
    ServeAfterDiverging = "serve-after-diverging",
    /// A leader sends no snapshot to a halted follower.
    IgnoreRepairRequest = "ignore-repair-request",
    /// An entry is skipped although a voter that may have executed it is not reachable.
    SkipWithoutAllVoters = "skip-without-all-voters",
    /// An entry is skipped although another voter can execute it.
    CountSlowNodeAsFailed = "count-slow-node-as-failed",
    /// A leader that cannot execute an entry does not hand over to a node that can.
    KeepLeadAfterPanic = "keep-lead-after-panic",
    /// Nodes do not tell the others that an entry has failed.
    HidePanic = "hide-panic",
    /// The journal of a node lacks the last entries that it has executed.
    ForgetExecution = "forget-execution",
    /// A node relies on its journal after a power failure.
    TrustJournalAfterPowerCut = "trust-journal-after-power-cut",
    /// The memory of a node that is down still limits the writes of the others.
    KeepCapacityOfDeadNode = "keep-capacity-of-dead-node",
    /// A follower confirms reads before its term is on disk.
    ConfirmBeforeTermIsStored = "confirm-before-term-is-stored",
    /// The reply to a heartbeat that overtakes acknowledgements counts as one.
    AcknowledgeWithEarlyReply = "acknowledge-with-early-reply",
    /// A snapshot is stored before the log has its entries on disk.
    SnapshotAheadOfLog = "snapshot-ahead-of-log",
    /// A leader lets a follower commit entries that the leader has not synced.
    DelegateUnsyncedEntries = "delegate-unsynced-entries",
    /// A follower commits delegated entries before it has synced them.
    CommitDelegatedAtOnce = "commit-delegated-at-once",
    /// The reads of a leader ignore the entries that a follower may have committed.
    ForgetDelegation = "forget-delegation",
    /// The leader does not learn which keys change while it copies slots.
    ForgetChangedKeys = "forget-changed-keys",
    /// The receiver of slots does not learn that keys were deleted after they were sent.
    LoseDeletions = "lose-deletions",
    /// The stored replies to requests with `ONCE` do not move with their slots.
    LoseStoredReplies = "lose-stored-replies",
    /// Only the last piece of a large collection is moved.
    LosePiece = "lose-piece",
    /// The edits of large collections are not moved.
    LoseEdits = "lose-edits",
    /// The receiver of slots does not raise its revision to that of the sender.
    KeepOwnRevision = "keep-own-revision",
    /// Keys get new revisions when they move.
    RenewRevisions = "renew-revisions",
    /// The absolute expiry times of keys that move are 7 ms later.
    ShiftExpiryTimes = "shift-expiry-times",
    /// The sender deletes sealed keys that have expired, so that both shards notify their subscribers.
    ExpireSealedKeys = "expire-sealed-keys",
    /// A change of a user is confirmed when its own shard has it.
    ChangeUserLocally = "change-user-locally",
    /// A follower that has missed the join of a shard confirms a change of a user without that shard.
    ConfirmWithoutNewShard = "confirm-without-new-shard",
    /// Slots go to a shard that evicts keys, although their owner does not.
    MoveToCache = "move-to-cache",
    /// A recovered shard looks like its old nodes.
    KeepGeneration = "keep-generation",
    /// A recovered shard serves its slots before it has asked the others.
    ServeUnconfirmedSlots = "serve-unconfirmed-slots",
    /// A recovered shard serves slots whose move it has missed.
    ServeLostSlots = "serve-lost-slots",
    /// Keys that move expire two seconds too early.
    ShortenTimeToLive = "shorten-time-to-live",
    /// Keys that move expire two seconds too late.
    ExtendTimeToLive = "extend-time-to-live",
    /// The receiver adopts the slots after the first round, before they are sealed.
    AdoptBeforeSeal = "adopt-before-seal",
    /// The sender ends a seal without a verdict.
    UnsealWithoutVerdict = "unseal-without-verdict",
    /// The receiver says that it has not adopted slots, but still accepts their last part.
    AskWithoutClosing = "ask-without-closing",
    /// Shards that take no part in a move do not learn of it.
    LoseAnnouncements = "lose-announcements",
    /// Entries that follow a seal in the log change keys of its slots.
    WriteBehindSeal = "write-behind-seal",
    /// A node answers reads of sealed slots.
    ReadBehindSeal = "read-behind-seal",
    /// Blocked clients keep waiting in a shard that has lost their slot.
    KeepBlockedClients = "keep-blocked-clients",
    /// The keys of slots that have moved are not deleted.
    SkipCleanup = "skip-cleanup",
    /// `MOVED` is stored as the reply to a request with `ONCE`.
    StoreRedirection = "store-redirection",
    /// A snapshot lacks the move that is in progress.
    OmitMoveFromSnapshots = "omit-move-from-snapshots",
    /// An empty node takes a node that refuses connections for an empty one.
    TakeDownForEmpty = "take-down-for-empty",
    /// An empty node takes a node without a leader for an empty one.
    TakeNoLeaderForEmpty = "take-no-leader-for-empty",
    /// A new disk gets the incarnation of the lost one.
    KeepIncarnation = "keep-incarnation",
    /// A node that joins forgets the first log entry that may add it.
    ForgetFirstEntry = "forget-first-entry",
    /// The leader ignores the inquiries of empty nodes.
    KeepLostMember = "keep-lost-member",
    /// The leader does not remove a member that is down and not in its settings.
    KeepUnlistedMember = "keep-unlisted-member",
    /// A node ignores what others report as committed.
    IgnoreCommitReports = "ignore-commit-reports",
    /// A node whose log was damaged votes and campaigns with what remains of it.
    ForgetLostEntries = "forget-lost-entries",
    /// A node takes its damaged log for one entry shorter than it was.
    ForgetLastLostEntry = "forget-last-lost-entry",
    /// A damaged last record is removed as a torn write, although it was synced.
    TakeDamageForTornWrite = "take-damage-for-torn-write",
    /// After a restart in the middle of a repair, a node has forgotten its loss.
    ForgetRepairAtRestart = "forget-repair-at-restart",
    /// Nodes without a leader get no entries from each other.
    LoseFragments = "lose-fragments",
    /// The entries for a repair are one index too early.
    MisplaceFragment = "misplace-fragment",
    /// A running node ignores the damage that it finds in its log.
    IgnoreDamagedLog = "ignore-damaged-log",
    /// A damaged node asks only the members that the rest of its log names.
    AskOnlyKnownMembers = "ask-only-known-members",
    /// A damaged node does not vote if it has lost the entry that added it.
    AbstainInRepair = "abstain-in-repair",
    /// The clock of a holder of a lease is slower than permitted.
    SlowHolderClock = "slow-holder-clock",
    /// The lease of a follower lasts longer than that of its leader.
    OutlastLeaderLease = "outlast-leader-lease",
    /// A leader commits entries that a holder has not received.
    CommitWithoutReceipt = "commit-without-receipt",
    /// A leader stops waiting for a slow holder as soon as it has revoked the lease.
    TakeRevocationForRelease = "take-revocation-for-release",
    /// A holder reads keys that its unapplied entries name.
    IgnoreKeyConflicts = "ignore-key-conflicts",
    /// A holder reads while a script is not applied.
    IgnoreScriptConflicts = "ignore-script-conflicts",
    /// A holder reads while a change of permissions is not applied.
    IgnoreUserConflicts = "ignore-user-conflicts",
    /// A holder takes the time only from its log.
    IgnoreLeaderTime = "ignore-leader-time",
    /// The leader does not learn which keys the holders have read.
    HideLocalReads = "hide-local-reads",
    /// A transaction continues after one of its commands has reached a limit.
    SplitTransactions = "split-transactions",
    /// The estimated capacity of the disks evicts keys without a write, like a lower `maxmemory`.
    EvictForDisk = "evict-for-disk",
    /// A node that catches up learns that a skipped entry is committed before it gets `_skip`.
    CommitBeforeSkip = "commit-before-skip",
    /// Heartbeats continue while the node thread waits for a file.
    HeartbeatsDuringFileCall = "heartbeats-during-file-call",
}

// The ranges in these functions depend on the order of the variants.
impl Bug {
    /// Whether the bug only has an effect on shards. Then the run has several.
    pub(crate) fn is_about_shards(self) -> bool {
        (Bug::ForgetChangedKeys..=Bug::OmitMoveFromSnapshots).contains(&self)
    }

    /// Whether the bug only has an effect if there are clients of the etcd port.
    pub(crate) fn is_about_etcd(self) -> bool {
        (Bug::LoseWatchedChanges..=Bug::BeginWatchTooEarly).contains(&self)
    }

    /// Whether the bug only has an effect on commands that wait for an element.
    pub(crate) fn is_about_blocking(self) -> bool {
        (Bug::ReplyAtBlockingTimeout..=Bug::ServeTwoClients).contains(&self)
            || [Bug::IgnoreWaitingClients, Bug::MissWaitingReaders, Bug::StartTooLate].contains(&self)
    }

    /// Whether the bug only has an effect if the permissions of a user change.
    pub(crate) fn is_about_users(self) -> bool {
        (Bug::ForwardAsDefaultUser..=Bug::CheckScriptOnly).contains(&self)
    }

    /// Whether the bug only has an effect on scripts.
    pub(crate) fn is_about_scripts(self) -> bool {
        (Bug::CheckScriptOnly..=Bug::ForgetFullMemory).contains(&self)
    }

    /// Whether the bug only has an effect on large collections.
    pub(crate) fn is_about_collections(self) -> bool {
        matches!(self, Bug::RemoveOneByOne | Bug::ShowExpiredFields) || self.is_about_jobs()
    }

    /// Whether the bug only has an effect on large commands.
    pub(crate) fn is_about_jobs(self) -> bool {
        matches!(self, Bug::ReadDuringJob | Bug::LoseJob)
    }

    /// Whether the bug only has an effect on streams.
    pub(crate) fn is_about_streams(self) -> bool {
        (Bug::ForgetAcknowledgement..=Bug::RestoreLastIdFromEntries).contains(&self)
    }

    /// Whether the bug only has an effect if clients cache values.
    pub(crate) fn is_about_caches(self) -> bool {
        (Bug::InvalidateBeforeReply..=Bug::KeepCachesWhenCutOff).contains(&self)
    }

    /// Whether the bug only has an effect in clusters with a memory limit.
    pub(crate) fn is_about_memory(self) -> bool {
        (Bug::IgnoreMemoryLimit..=Bug::ClaimOutOfMemory).contains(&self) || self.needs_full_memory()
    }

    /// Whether the bug only has an effect if the memory is full.
    pub(crate) fn needs_full_memory(self) -> bool {
        [Bug::ForgetFullMemory, Bug::LoseTakenElement].contains(&self)
    }

    /// Whether the bug only has an effect if most nodes have joined later.
    pub(crate) fn needs_grown_cluster(self) -> bool {
        [Bug::AskOnlyKnownMembers, Bug::AbstainInRepair].contains(&self)
    }

    /// The bug in operations on the log's disk.
    pub(crate) fn in_log_disk(self) -> Option<DurabilityBug> {
        match self {
            Bug::SkipDirectorySync => Some(DurabilityBug::NoDirectorySync),
            Bug::RetryFailedSync => Some(DurabilityBug::RetryFailedSync),
            Bug::IgnoreFullDisk => Some(DurabilityBug::IgnoreFullDisk),
            _ => None,
        }
    }

    /// The bug in operations on the snapshots' disk.
    pub(crate) fn in_snapshot_disk(self) -> Option<DurabilityBug> {
        if self == Bug::SkipSnapshotSync { Some(DurabilityBug::NoSync) } else { self.in_log_disk() }
    }
}
