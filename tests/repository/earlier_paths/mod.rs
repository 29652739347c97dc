//! The public paths of the library in earlier releases. This file does not compile if one is lost, or if a
//! signature changes; `src/earlier_paths.rs` keeps them.

mod signatures;
mod values;

#[test]
fn the_earlier_paths_do_not_export_whole_modules() {
    let exports: Vec<&str> =
        include_str!("../../../src/earlier_paths.rs").split("pub use quorate_").skip(1).collect();
    assert!(exports.len() > 50, "the exports are found");
    for (export, _) in exports.iter().map(|rest| rest.split_once(';').unwrap()) {
        assert!(export.contains("::") && !export.contains('*'), "quorate_{export} also exports later items");
    }
}

/// Imports these names from a module of `quorate`, in a scope of their own.
macro_rules! exists {
    ($($module:ident)::+ : $($name:ident)+) => {
        const _: () = {
            #[allow(unused_imports, reason = "the import is the test")]
            use quorate::$($module)::+::{$($name),+};
        };
    };
}

exists!(bench: BenchError Checked Distribution End ErrorClass Judgement Kind KindStatistics Mix Outcome Pace
    Plan Progress Secret Stage Statistics ValueSize run);
exists!(bounded: begin_value claim list text);
exists!(check: Action Answer Instant Key Operation Outcome Section State Value Verdict Violation check);
#[cfg(feature = "simulator")]
exists!(cli: simulate);
exists!(cli: EXIT_DAMAGED EXIT_FAILED EXIT_INTERNAL EXIT_IO EXIT_USAGE Failure Reply main read_reply);
exists!(cli::settings: Settings Wish read);
exists!(codec: Garbage decode encode encode_into encode_shared);
exists!(commands: Access Arguments AuthenticatedUser Batch COMMANDS Call Categories ClientState ClientsInfo
    ClockInfo Command CommandCounts CommandError Commands Credentials DenialLog Flags Handshake Hello
    Invalidation Invocation KeyCounts KeyListing KeyUse Keys KeyspaceInfo LeaderChange Link Malformed Member
    Modes NodeInfo NodeProcess ObjectBuilder Outcome Pause PersistenceInfo ProcessInfo REMOVED Rejection
    ReplyMode Run SharedModes SharedStatistics SharedSubscriptions SharedTracking SlowCommand Special
    Statistics SubscriptionCounts SubscriptionKind Subscriptions Tracking Update WatchedKey Words
    activated_version allows_subscriptions allows_watch apply apply_some authentication blocking
    change_nothing check_local cluster_settings eviction find find_again find_name find_named first_password
    hash_password is_for_cluster may_only_read may_wait new_version new_wall_offset parse_wait password_reset
    prefetch read replica_count replies_without_change revision_of switch_master timeout to_database to_key
    transaction unblocking visit without_growth write_message);
exists!(commands::etcd: Comparison DeleteRequest EtcdError EtcdReply EtcdRequest EtcdResponse Operand
    Operation PutRequest RangeRequest SortTarget Txn check check_duration command decode_reply
    execute_lease_request renewals_command);
exists!(commands::large: FirstPart Job are_current finish_read first_part is_large steps visit_keys);
exists!(course: Adapter Arguments DecodeError Desk Dialect Incoming Kind Lines Link Received SimulatorAddress
    Urgency decode raft_config run turn_in_memory);
exists!(disk: Directory Disk DiskFailure LockError Neglect SimDisk Survival);
exists!(http: Body DecodedBody HEAD_BYTES_MAX Invalid PartialBody Request Response Status parse read_body
    write_chunk write_stream_head);
exists!(http2: ErrorCode Event Fields Http2 Invalid PREFACE StreamId);
exists!(identity: ClusterId Incarnation);
exists!(keepers: IDLE Imaging LogKeeper LogOrder LogReport SnapshotKeeper SnapshotOrder SnapshotReport);
exists!(kv: Bytes COMMANDS ClientId Command Form Key RequestId Restorer Revision Store Token Value WallClock);
exists!(limits: ANSWERS_PER_CLIENT_MAX ANSWER_BYTES_MAX ANSWER_BYTES_PER_CLIENT_MAX CHECK_STEPS_MAX
    CLIENTS_MAX CLIENT_BATCH_BYTES CLIENT_BATCH_OPERATIONS_MAX CLIENT_CONNECTIONS_MAX COMMAND_BYTES_MAX
    COURSE_APPEND_BYTES_MAX COURSE_KEY_BYTES_MAX COURSE_OUTBOX_MAX COURSE_PACKET_BYTES_MAX
    COURSE_RAFT_BYTES_MAX COURSE_VALUE_BYTES_MAX DATAGRAM_BYTES_MAX DECODE_BYTES_MAX EXPIRED_PER_COMMAND_MAX
    FRAME_BYTES_MAX HELD_BYTES_MAX HELD_REQUESTS_MAX KEYS_PER_COMMAND_MAX KEYS_VISITED_MAX KEY_BYTES_MAX
    LINK_UNWRITTEN_MAX LIST_DEPTH_MAX LOAD_CLIENTS_MAX LOAD_HISTORY_MAX LOAD_IN_FLIGHT_BYTES_MAX
    LOAD_IN_FLIGHT_MAX LOAD_KEYS_MAX LOAD_REPLY_BYTES_MAX MAILBOX_BATCHES_MAX PATTERN_BYTES_MAX
    PENDING_REQUESTS_MAX READ_ANSWER_BYTES READ_BACK_BYTES READ_BYTES_PER_TURN REPLICAS_MAX REPLY_BYTES_MAX
    REPLY_DEPTH_MAX RESP_ARGUMENTS_MAX RESP_LINE_BYTES_MAX RESP_REQUEST_BYTES_MAX RESP_SPANS_KEPT_MAX
    RESP_STRANGER_ARGUMENTS_MAX SCAN_BYTES_MAX SCAN_VISITED_MAX SNAPSHOTS_KEPT SNAPSHOT_BLOCK_BYTES
    SNAPSHOT_BLOCK_BYTES_MAX SNAPSHOT_CHUNK_BYTES SNAPSHOT_MEMBERSHIP_BYTES_MAX SNAPSHOT_ORDERS_MAX
    SNAPSHOT_SYNC_BYTES TOKEN_BYTES_MAX VALUE_BYTES_MAX WAL_BATCH_BYTES WAL_RECORD_BYTES_MAX WAL_RESERVE_BYTES
    WAL_RETIRED_MAX WAL_SEGMENT_BYTES);
exists!(lincheck: Action Answer Instant Key ModelStore Operation Outcome Section State Value Verdict Violation
    check);
exists!(load: Checked Distribution End Figures Judgement Kind KindFigures LoadError Mix Outcome Pace Plan
    Progress Refusal Stage ValueSize run);
exists!(lua: Arguments CoroutineId Error Failure FunctionId Heap Host LibraryFunction LimitError Limits
    Machine Name Script StringId Strings TableId Thrown Value conversion_steps format_general format_number
    library parse_number to_integer);
exists!(net: ADDRESS_FORMS Address ClientCertificates Connection Endpoint FRAME_HEAD_BYTES FrameError Frames
    HANDSHAKE_VERSION Listener Socket Stream Tls TlsAcceptor TlsConnector TlsFiles TlsStream Url append_frame
    append_frame_of cluster_of look_up quote_address);
exists!(node: Action Buffers ConnectionId Group Job JobResult LeaderLoss Node Notice Read Received Setup
    SnapshotSchedule StorageRequests);
exists!(node::peers: ClientAddresses ClusterKey Forwarded Hello Mac PeerIdentities PeerMessage PeerSettings
    Peers Process Rejection);
exists!(node::peers::handshake: Greeting NotForUs PeerStream Step cluster_of_caller);
exists!(node::peers::identities: Hello PeerIdentities Process Rejection);
exists!(node::turn: Step Surroundings run);
exists!(prng: Prng);
exists!(raft: AppendOutcome Beat Change ChangeOutcome ChangeRejection Changed Committed Config Effects Entry
    EntryRange Envelope Fetch HardState Index Instant InvalidMessage LeaderHeader LogAppend LogStart LogWrite
    MEMBERS_MAX Member MemberRole Membership Message MessageStamp NodeId Payload Position Proposal
    ProposalOutcome Raft ReadId ReadMode Receipt Recovered Refusal Reign Replication Round SnapshotChunk
    SnapshotId SnapshotOutcome SnapshotPart Span Standing Status StorageRead StoredData Stretch Term Transport
    VOTERS_MAX Wanted WriteAck WriteSequence);
exists!(rdb: Consumer Dialect Entry FileReader FileWriter Group OPCODE_FUNCTION Part PendingEntry ReadError
    Reader Record StreamInfo read_command read_value write_value);
exists!(rdb::encoding: ReadError Reader VERSION checksum open seal write_length write_string);
exists!(replica: AGREEMENT_MS AdminRequest Answer Asker ClockReading Event Job Now Order Output Purpose
    Replica Reply ReplyTo Request RequestNumber Response Returned Ticket Unexecuted);
exists!(resp: Bounds COMMANDS Categories CommandSpec Flags Keys Oversized OwnedRequest Protocol ProtocolError
    ReplyError ReplyView ReplyWriter Request RequestParser Step find find_name quote words_of);
exists!(resp::hash_slot: SLOTS hash_slot);
exists!(resp::number: IntegerText format_f64 format_i64 format_u64 matches matches_ignoring_case parse_i64
    write_i64);
exists!(runtime: Address Clock EXIT_IO Gone Mailbox MailboxSender Placement Undelivered arbitrary_seed
    await_events await_readable mailbox run_course timestamp turn_in_memory utc);
exists!(server: Acquaintances Certificates Doors Forwarded Hearing Hello Listeners NotForUs PeerMessage Setup
    catch_signals greeting listen run wait_for_cluster wait_to_be_taken_in);
exists!(server::allocator: Pages restart_with_small_pages);
exists!(shared_bytes: deserialize serialize);
#[cfg(feature = "simulator")]
exists!(sim: Bug DataDirectory Failing FailingRun Fault INVARIANTS Life Lines Make Node NodeSettings Order
    Outcome Planted RunFailure RunOptions RunResult RunSize RunStatistics ShrinkFailure Size Sometimes Summary
    TraceBuffer Violation Workers run shrink with_whole_log);
exists!(snapshot: Found Received SnapshotError Snapshots);
exists!(storage: Findings Image ReplicatedState Storage StorageError load load_snapshot);
exists!(storage::disk: Directory Disk DiskFailure DurabilityBug LockError SimDisk Survival
    sync_directories_above);
exists!(storage::node_files: FileError IDENTITY MemberIdentity NodeFiles NodeIdentity PEERS);
exists!(storage::snapshot: Found Received SnapshotError SnapshotStream Snapshots StreamError);
exists!(storage::wal: DurableBatch Identity LogSizes NextSegment OpenError Options ReadError RecoveredLog
    TornTail WriteError Writer create open);
exists!(storage::workers: IDLE LogReport LogRequest LogWorker SnapshotReport SnapshotRequest SnapshotWorker);
exists!(store: BlockedClient BlockedClients BlockedId BlockingEvent Bytes Change ClientId ClusterTime
    ClusterVersion Collection CommandRule DEFAULT_USER Database Databases Effect Entry EventClasses
    EvictionPolicy Excerpt ExpiringHash Expiry Hash Key KeyPattern KeyReader Keyspace List Map MemoryLimit
    Message NodeVersions Object ObjectType Origin OutdatedKey PasswordHash Permissions Precomputed Removed
    RequestId Restorer Revision Score Set Setting Settings SortedSet Store Stream SupportedVersions Token
    TooManyBlocked TooManyUsers UnsupportedVersion User UserId Users Value Victims WallClock WallOffset
    WrongType);
exists!(store::etcd: Change EtcdKeys KeyRange KeyValue KeyVersion KeysAtRevision Lease LeaseId Leases
    LoggedRenewals RangeEnd Renewals);
exists!(store::scripts: CompiledScripts Interpreter KnownScript Library LibraryFunction ScriptHash Scripts
    TooManyFunctions);
exists!(store::stream: Consumer EntryCounter Excess Group GroupEditor Groups Pending Stream StreamEntry
    StreamId Totals);
exists!(store::version: ClusterVersion NodeVersions SupportedVersions UnsupportedVersion);
exists!(util::bounded: begin_value claim list text);
exists!(util::codec: DecodeError decode encode encode_into encode_shared);
exists!(util::hexadecimal: decode encode);
exists!(util::histogram: BUCKETS Histogram);
exists!(util::id_map: IdHasher IdMap);
exists!(util::identity: ClusterId Incarnation);
exists!(util::inline: inline);
exists!(util::limits: BACKUP_READS_MAX BLOCKED_BYTES_MAX BLOCKING_COMMAND_BYTES_MAX CATCH_UP_BYTES_PER_TURN
    CHECK_STEPS_MAX CLIENTS_BYTES_MAX CLIENTS_BYTES_PER_TURN CLIENTS_OPERATIONS_PER_TURN
    CLIENT_ADDRESS_BYTES_MAX CLIENT_BATCH_BYTES CLIENT_BATCH_OPERATIONS_MAX CLIENT_CONNECTIONS_MAX
    CLIENT_OPERATIONS_MIN CLIENT_PERMITS_MAX CLIENT_PERMITS_MIN CLIENT_SESSIONS_MAX CLIENT_SHARE_BYTES_MIN
    COMMAND_BYTES_MAX COMMAND_BYTES_MAX_V3 COURSE_APPEND_BYTES_MAX COURSE_KEY_BYTES_MAX COURSE_OUTBOX_MAX
    COURSE_PACKET_BYTES_MAX COURSE_RAFT_BYTES_MAX COURSE_VALUE_BYTES_MAX DATAGRAM_BYTES_MAX DECODE_BYTES_MAX
    ENCODING_JOBS_MAX ENTRY_READ_BYTES ETCD_BUFFERS_BYTES_MAX ETCD_HISTORY_BYTES_MAX ETCD_HISTORY_CHANGES_MAX
    ETCD_LEASES_MAX ETCD_READ_BYTES_MAX ETCD_RECENT_HISTORY_BYTES_MAX ETCD_REQUEST_BYTES_MAX
    ETCD_RESPONSE_BYTES_MAX ETCD_SNAPSHOT_KEYS_MAX EVICTED_KEY_BYTES_MAX EVICTED_PER_COMMAND_MAX
    EXPIRED_FIELDS_PER_COMMAND_MAX EXPIRED_PER_COMMAND_MAX FOLLOWER_INFLIGHT_BYTES_MAX FORWARDED_BYTES_MAX
    FORWARDED_COMMANDS_MAX FRAME_BYTES_MAX FREE_BYTES_TO_START FUNCTIONS_BYTES_MAX HTTP_CONNECTIONS_MAX
    JOB_COMMANDS_MAX JOB_RESULT_BYTES_MAX KEYS_PER_COMMAND_MAX KEYS_VISITED_MAX KEY_BYTES_MAX
    LARGE_COMMAND_STEPS LARGE_REQUESTS_BYTES_MAX LCS_BYTES_MAX LCS_PAIRS_MAX_V3 LISTED_KEYS_PER_TURN
    LIST_DEPTH_MAX LOAD_CLIENTS_MAX LOAD_HISTORY_MAX LOAD_IN_FLIGHT_BYTES_MAX LOAD_IN_FLIGHT_MAX LOAD_KEYS_MAX
    LOAD_REPLY_BYTES_MAX LONG_REPLY_VALUES MAILBOX_BATCHES_MAX PATTERN_BYTES_MAX PEER_OUTPUT_BYTES_MAX
    PEER_OUTPUT_RESERVE_BYTES PENDING_REQUESTS_MAX QUEUED_BYTES_MAX QUEUED_REQUESTS_MAX READ_BYTES_PER_TURN
    READ_REPLY_BYTES REPLICAS_MAX REPLIES_PER_CLIENT_MAX REPLY_BYTES_BEFORE_TRANSACTION REPLY_BYTES_MAX
    REPLY_BYTES_MAX_V3 REPLY_BYTES_PER_CLIENT_MAX REPLY_BYTES_PER_TURN REPLY_DEPTH_MAX REQUEST_ROOM_BYTES
    RESP_ARGUMENTS_MAX RESP_LINE_BYTES_MAX RESP_REQUEST_BYTES_MAX RESP_SKIPPED_ARGUMENT_BYTES_MAX
    RESP_SPANS_KEPT_MAX RESP_UNAUTHENTICATED_ARGUMENTS_MAX RESP_UNAUTHENTICATED_REQUEST_BYTES_MAX
    RESTORED_BYTES_MAX SCAN_BYTES_MAX SCAN_VISITED_MAX SCRIPTS_BYTES_MAX SCRIPT_BYTES_MAX
    SCRIPT_MEMORY_BYTES_MAX SCRIPT_STEPS_MAX SCRIPT_STEPS_PER_ENTRY SNAPSHOTS_KEPT SNAPSHOT_BLOCK_BYTES
    SNAPSHOT_BLOCK_BYTES_MAX SNAPSHOT_CHUNK_BYTES SNAPSHOT_MEMBERSHIP_BYTES_MAX SNAPSHOT_REQUESTS_MAX
    SNAPSHOT_SYNC_BYTES STEPS_PER_TURN STORED_REPLY_BYTES_MAX SUBSCRIPTIONS_BYTES_MAX TOKEN_BYTES_MAX
    TRACKED_BYTES_MAX UNAPPLIED_BYTES_MAX UNCOMMITTED_BYTES_MAX UNSHARED_SCRIPTS_MAX USERS_BYTES_MAX
    VALUE_BYTES_MAX VALUE_BYTES_MAX_V3 WAL_BATCH_BYTES WAL_RECORD_BYTES_MAX WAL_RECYCLED_MAX WAL_RESERVE_BYTES
    WAL_SEGMENT_BYTES WAL_ZEROS_SYNC_BYTES);
exists!(util::lower_limits: are_active for_replies for_values for_work set);
exists!(util::prng: Prng);
exists!(util::protobuf: Message Value read_number write_bytes write_number);
exists!(util::shared_bytes: deserialize serialize);
exists!(util::small_map: SmallMap);
exists!(util::sort: sort_few);
exists!(util::text: NotText closest decode without_byte_order_mark);
exists!(util::tree: collect_tree);
exists!(util::units: ShortSuffix parse_milliseconds parse_size);
exists!(util::work: count_step set_removes_one_by_one take_steps);
exists!(wal: Cut Durable Identity OpenError Options ReadError Recovered Spare WriteError Writer create open);
