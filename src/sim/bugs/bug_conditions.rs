//! The conditions under which each injected bug has an effect.
//!
//! A run with a bug begins as a fast cluster without faults, so that many requests are executed. It then gets
//! the faults, clients and limits that the bug needs. So most seeds find the bug, whatever the timing is.
//! `Settings::choose_features` selects the commands, and the runs of a special kind choose their own faults.

use quorate_base::time::Span;
use quorate_raft::{ReadMode, Replication, Transport};

use crate::bugs::bug::Bug::{self, *};
use crate::failures::fault::Fault::{self, *};
use crate::runs::settings::{AfterPipeline, ELECTION_TIMEOUT, Settings};

impl Bug {
    /// The number of nodes.
    pub(crate) fn nodes(self) -> u16 {
        // Two nodes must be a minority.
        if matches!(self, UnconfirmedReadIndex | CountVoteTwice | SkipWithoutAllVoters | OutlastLeaderLease) {
            5
        } else {
            3
        }
    }

    /// The random faults; see also `aimed_faults.rs`. One that is listed twice is twice as frequent.
    pub(crate) fn faults(self) -> &'static [Fault] {
        match self {
            ForgetLastEntry
            | AcceptOldAck
            | LyingDisk
            | SkipDirectorySync
            | SkipSnapshotSync
            | SkipSyncInRecovery
            | WipeDisk
            | NeverReconnect
            | OmitScriptsFromSnapshots
            | ScriptsOfVersion5
            | OmitGroupsFromSnapshots
            | RestoreLastIdFromEntries
            | MisplaceSnapshot => &[Crash],
            ForgetTerm => &[Crash, Crash, TransferLeadership, Delay],
            AcknowledgeBeforeSync
            | DurableBeforeSync
            | AcknowledgeNewestWrite
            | SwapWrites
            | LoseRefusedWrite
            | SendBeforeRefusedWrite
            | TrustStalledWrite => &[StallDisk, Crash],
            SkipLogStart
            | KeepOldStore
            | LoseSnapshotRequests
            | LoseEntriesFromDisk
            | ResendAfterLostConnection => &[Refuse],
            IgnoreLogMismatch | CommitTooEarly | RejectAtStepDown | ForgetReads | ChangeTokenOnRetry
            | CommitBeyondMatch | MatchOwnTail | DropToken | SubmitTwice | SubmitScriptTwice
            | QueueForgetsToken | HideUncertain | IgnoreTimeouts | RejectAtTimeout | WakeAtLeaderChange => {
                &[Isolate]
            }
            IgnorePause | LoseReportsInPause => &[Pause],
            EvictWithoutWrite => &[TransferLeadership, Crash],
            OmitClusterTime => &[JumpClock, TransferLeadership],
            TrustOldConnections => &[ChangeMembers, ChangeMembers, ChangeMembers, Isolate],
            TakeDownForEmpty | TakeNoLeaderForEmpty | KeepIncarnation | ForgetFirstEntry | KeepLostMember
            | KeepUnlistedMember => &[LoseDisk],
            IgnoreCommitReports => &[RollBackDirectory],
            CountStaleVotes => &[Delay, Duplicate],
            RetryFailedSync => &[FailDisk],
            IgnoreFullDisk | StayFull => &[FillDisk],
            OmitMoveFromSnapshots => &[Crash],
            AcceptOtherCluster => &[OtherCluster],
            SkipChecksum => &[Corrupt],
            AskOnlyKnownMembers | AbstainInRepair => &[LoseDisk, DamageFiles],
            ForgetRepairAtRestart => &[DamageFiles, Crash, Crash, Crash],
            ForgetLostEntries
            | ForgetLastLostEntry
            | TakeDamageForTornWrite
            | LoseFragments
            | MisplaceFragment
            | IgnoreDamagedLog => &[DamageFiles],
            _ => &[],
        }
    }
}

impl Settings {
    /// Sets the conditions for a bug.
    pub(crate) fn tune_for_bug(&mut self, bug: Bug, is_disabled: bool) {
        self.limit_to(bug.faults());
        self.injected_faults = bug.faults().iter().copied().filter(|fault| fault.is_injected()).collect();
        self.tune_network(bug);
        self.tune_storage(bug);
        self.tune_clients(bug);
        self.tune_for_latency_bugs(Some(bug));
        if bug == LeaseClockSkew && !is_disabled {
            // The clock of node 0 is slow. So if it is the leader, it uses its lease for too long.
            self.rates.fill(1_500);
            self.rates[0] = 500;
        }
    }

    fn tune_network(&mut self, bug: Bug) {
        let Settings { network, config, .. } = self;
        (self.heal_weight, self.fault_gap, self.turn_delay) = (1, ELECTION_TIMEOUT.times(3), Span(500));
        (network.delay_min, network.delay, config.transport) = (Span(200), Span(2_000), Transport::Stream);
        (config.heartbeat, config.initial_election_timeout) = (ELECTION_TIMEOUT.divided(3), Span(100_000));
        (config.reads, config.uncommitted_bytes_max) = (ReadMode::ReadIndex, 1 << 20);
        (config.append_bytes_max, config.inflight_max, config.inflight_bytes_max) = (1 << 20, 16, 1 << 20);
        match bug {
            CountStaleVotes => {
                (config.transport, network.is_in_order) = (Transport::Datagram, false);
                (network.delayed, network.duplicated, self.fault_gap) = (400, 1_000, ELECTION_TIMEOUT);
            }
            ReuseRequestNumbers => self.fault_gap = ELECTION_TIMEOUT,
            // The old log must arrive in several parts. In later versions, it names the earlier directory.
            ForgetFirstEntry => {
                (config.append_bytes_max, config.inflight_max) = (300, 1);
                self.versions.latest = quorate_store::ClusterVersion::V7;
            }
            // Each of the first entries must have its own record.
            AskOnlyKnownMembers => (config.append_bytes_max, config.inflight_max) = (1, 1),
            CloseAtEndOfInput => network.delay = Span(1),
            TrustLoggedLeases => (network.delay, self.fault_gap) = (Span(40_000), ELECTION_TIMEOUT.times(10)),
            UnconfirmedRead
            | AnswerScriptsUnconfirmed
            | UnconfirmedReadIndex
            | AcceptStaleTerm
            | IgnoreMessageGap => self.fault_gap = ELECTION_TIMEOUT.times(6),
            ForgetTerm => {
                (config.transport, network.is_in_order) = (Transport::Datagram, false);
                (network.delayed, network.delay) = (600, Span(20_000));
                self.fault_gap = ELECTION_TIMEOUT.times(2);
            }
            LeaseClockSkew | ClockStopsInPause | UseTimeBeforePause => {
                (config.reads, config.heartbeat) = (ReadMode::Lease, ELECTION_TIMEOUT.divided(6));
                self.fault_gap = ELECTION_TIMEOUT.times(6);
            }
            ConfirmWithAnyReply => {
                self.fault_gap = ELECTION_TIMEOUT.times(2);
                (config.transport, network.is_in_order) = (Transport::Datagram, false);
                // A leader that sends to all followers in every turn has more unanswered messages.
                config.replication = Replication::All { batch_interval: Span(0) };
            }
            KeepCachesWhenCutOff => self.fault_gap = ELECTION_TIMEOUT.times(12),
            // Several replies or messages must leave the node in one turn.
            ReplyToAnotherClient | SendOutputOnce | SwapMessages | InvalidateBeforeReply => {
                self.turn_delay = Span(20_000);
            }
            HideUncertain | IgnoreTimeouts | RejectAtTimeout => self.request_timeout = ELECTION_TIMEOUT,
            _ => {}
        }
    }

    fn tune_storage(&mut self, bug: Bug) {
        (self.disk.sync, self.disk.step) = (Span(2_000), Span(500));
        (self.snapshot_bytes, self.chunk_bytes) = (1 << 30, 1 << 18);
        match bug {
            SkipLogStart
            | KeepOldStore
            | LoseSnapshotRequests
            | IgnoreMessageGap
            | MisplaceSnapshot
            | SkipSnapshotSync
            | SkipDirectorySync
            | OmitScriptsFromSnapshots
            | ScriptsOfVersion5
            | OmitGroupsFromSnapshots
            | RestoreLastIdFromEntries
            | AbstainInRepair
            | ResendAfterSnapshot => {
                (self.snapshot_bytes, self.config.cached_log_bytes_max) = (600, 0);
                self.options.segment_bytes = 1_024;
                self.config.inflight_max = 2;
            }
            ForgetVote | ReuseRequestNumbers => self.disk.sync = Span(200_000),
            // With small disks, the oracle lets writes evict below `maxmemory`.
            EvictWithoutWrite => self.disk_bytes = Some(4 << 10),
            LoseEntriesFromDisk => self.config.cached_log_bytes_max = 0,
            IgnoreFullDisk | StayFull => self.options.segment_bytes = 1_024,
            // With slow syncs, several writes are in progress.
            CountVoteTwice
            | CountStaleVotes
            | CloseAtEndOfInput
            | CountSlowNodeAsFailed
            | InvalidateBeforeReply
            | AcceptOldAck
            | SwapWrites
            | AcknowledgeNewestWrite
            | SkipSyncInRecovery
            | CheckPermissionTooEarly
            | LoseReportsInPause
            | ReplyAtBlockingTimeout
            | IgnoreReadIndex
            | LowerReadIndex
            | ReadExpiredKeys
            | ForgetLastEntry
            | CommitTooEarly => {
                (self.disk.sync, self.log_requests_max) = (Span(60_000), 8);
            }
            LoseRefusedWrite | SendBeforeRefusedWrite => {
                (self.disk.sync, self.log_requests_max) = (Span(30_000), 1);
            }
            _ => {}
        }
    }

    fn tune_clients(&mut self, bug: Bug) {
        let clients = &mut self.clients;
        (clients.count, clients.keys, clients.gap, clients.pipeline) = (6, 2, Span(50_000), 1);
        (clients.reads, clients.with_token) = (300, 300);
        (clients.timeout, clients.after_pipeline) = (ELECTION_TIMEOUT.times(8), AfterPipeline::KeepOpen);
        match bug {
            // Few requests leave the events for elections, or for the clients of the etcd port.
            ForgetVote
            | ForgetTerm
            | CountVoteTwice
            | CountStaleVotes
            | TrustOldConnections
            | WriteWhenIdle
            | KeepCapacityOfDeadNode
            | OmitClusterTime => (clients.count, clients.gap) = (1, Span(300_000)),
            _ if bug.is_about_etcd() => (clients.count, clients.gap) = (1, Span(300_000)),
            // A new leader must begin without a write.
            EvictWithoutWrite => clients.count = 1,
            // Impatient clients try the old and the new leader.
            UnconfirmedRead
            | AnswerScriptsUnconfirmed
            | ClockStopsInPause
            | IgnorePause
            | LeaseClockSkew
            | UnconfirmedReadIndex
            | ConfirmWithAnyReply
            | UseTimeBeforePause => {
                (clients.keys, clients.reads, clients.timeout) = (1, 600, ELECTION_TIMEOUT.divided(2));
                clients.gap = Span(80_000);
            }
            ChangeTokenOnRetry | DropToken | QueueForgetsToken => {
                (clients.with_token, clients.timeout) = (1_000, ELECTION_TIMEOUT.divided(3));
            }
            ReadAtFollower | IgnoreReadIndex | LowerReadIndex | JoinReadQuestion | ReadDuringJob => {
                (clients.count, clients.keys, clients.reads) = (9, 1, 600);
            }
            DropWatch | MisrouteResponse | SwapMessages | ReuseRequestNumbers => {
                (clients.count, clients.keys, clients.gap) = (9, 1, Span(5_000));
            }
            InvalidateBeforeReply => (clients.keys, clients.reads, clients.gap) = (3, 0, Span(10_000)),
            KeepCachesWhenCutOff => clients.gap = Span(200_000),
            ReadExpiredKeys => clients.keys = 12,
            SwapReplies => clients.pipeline = 4,
            CloseAtEndOfInput => clients.after_pipeline = AfterPipeline::EndOutput,
            _ => {}
        }
    }
}
