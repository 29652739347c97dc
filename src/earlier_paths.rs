//! The public paths of releases 0.1.0 to 0.4.0. New programs should use the documented interfaces.
//!
//! The lists are closed. They name each item, because a glob import or a whole module of another crate would
//! also publish every later item. `tests/developer/public_items` checks the names and signatures.
//!
//! An alias restores the name of an item, not the earlier names of its fields, variants and methods.

#![allow(missing_docs, reason = "these modules are hidden from the documentation")]

// Rustdoc shows re-exports that are not hidden themselves, even through a hidden glob import.
#[doc(hidden)]
pub use self::util::{bounded, identity, prng, shared_bytes};

pub mod lua {
    pub use quorate_lua::{
        Arguments, CoroutineId, Error, Failure, FunctionId, Heap, Host, LibraryFunction, LimitError, Limits,
        Machine, Name, SavedTable, Script, StringId, Strings, TableId, Thrown, Value, conversion_steps,
        format_general, format_number, parse_number, to_integer,
    };

    pub mod library {}
}

pub mod rdb {
    pub use quorate_rdb::{
        Consumer, Dialect, Entry, FileReader, FileWriter, Group, Message, ModuleData, OPCODE_FUNCTION, Part,
        PendingEntry, Producers, ReadError, Reader, Record, StreamInfo, read_command, read_payload,
        read_value, read_value_v5, write_value,
    };

    pub mod encoding {
        pub use quorate_rdb::encoding::{
            ReadError, Reader, VERSION, checksum, open, seal, write_length, write_string,
        };
    }
}

pub mod bench {
    pub use quorate_tools::load::{
        BenchError, Checked, Distribution, End, ErrorClass, Judgement, Kind, KindStatistics, Mix, Outcome,
        Pace, Plan, Progress, Secret, Stage, Statistics, ValueSize, run,
    };
}

pub mod http {
    pub use quorate_wire::http::{
        Body, DecodedBody, HEAD_BYTES_MAX, Invalid, PartialBody, Request, Response, Status, last_response,
        parse, read_body, write_chunk, write_stream_head,
    };
}

pub mod http2 {
    pub use quorate_wire::http2::{ErrorCode, Event, Fields, Http2, Invalid, PREFACE, StreamId};
}

pub mod cli {
    pub use quorate_cli::main;
    pub use quorate_client::{Reply, read_reply};
    pub use quorate_console::{EXIT_DAMAGED, EXIT_FAILED, EXIT_INTERNAL, EXIT_IO, EXIT_USAGE, Failure};
    #[cfg(feature = "simulator")]
    pub use quorate_sim::command_line::main as simulate;

    pub mod settings {
        pub use quorate_server::settings::{Action as Wish, Settings, read};
    }
}

pub mod commands {
    pub use quorate_commands::etcd::allows_watch;
    pub use quorate_commands::{
        Access, Arguments, Attempt, AuthenticatedUser, Batch, COMMANDS, Call, Categories, ClientState,
        ClientsInfo, ClockInfo, Command, CommandCounts, CommandError, Commands, Condition, Credentials,
        DenialLog, DenialSource, Flags, Growth, Handshake, Hello, HotKeys, Invalidation, Invocation,
        KeyCounts, KeyListing, KeyUse, Keys, KeyspaceInfo, LeaderChange, LeaderState, Link, Malformed,
        Member, MigrateRequest, Modes, NodeHealth, NodeInfo, NodeProcess, ObjectBuilder, Outcome, Pause,
        PersistenceInfo, ProcessInfo, RecentLatencies, Rejection, ReplyMode, Run, ShardCounts, SharedModes,
        SharedStatistics, SharedSubscriptions, SharedTracking, Slots, SlowCommand, Special, Statistics,
        SubscriptionCounts, SubscriptionKind, Subscriptions, SyncOptions, Tracking, Update, Wait, WatchedKey,
        Words, activated_version, allows_on_some_keys, allows_request, allows_subscriptions, apply,
        apply_some, authentication, blocking, change_nothing, check_local, check_queued, cluster_settings,
        common_slot, end_moved_subscriptions, eviction, find, find_again, find_name, find_named,
        first_migrate_secret, first_password, hash_password, is_for_cluster, leader_states, may_only_read,
        may_wait, message_of_fields, must_wait, new_version, new_wall_offset, parse_wait, password_reset,
        prefetch, read, record_cross_slot, redirection, replica_count, replies_without_change, revision_of,
        shard_operation, skipped_entry, skipping, slots_of, switch_master, timeout, to_database, to_key,
        transaction, unblocking, without_growth, without_growth_of, write_message,
    };
    pub use quorate_wire::resp::errors::REMOVED;

    use quorate_rdb::Part;
    use quorate_store::{Keyspace, ObjectRef};

    pub fn visit<'a>(store: &Keyspace, value: impl Into<ObjectRef<'a>>, give: &mut dyn FnMut(&Part<'_>)) {
        quorate_commands::visit(store, value.into(), give);
    }

    pub mod etcd {
        pub use quorate_commands::etcd::{
            Comparison, DeleteRequest, EtcdError, EtcdReply, EtcdRequest, EtcdResponse, Operand, Operation,
            PutRequest, RangeRequest, Selection, SortTarget, Txn, allows_watch, check, check_duration,
            check_for_version, command, decode_reply, estimate_response, execute_lease_request,
            renewals_command,
        };
    }

    pub mod large {
        pub use quorate_commands::large::{
            FirstPart, Job, are_current, finish_read, first_part, is_large, steps, visit_keys,
        };
    }
}

pub mod course {
    pub use quorate_course::{
        Adapter, Adapter as Desk, Arguments, DecodeError, DecodeError as Kind, Incoming, Lines, Link,
        Received, SimulatorAddress, SimulatorAddress as Dialect, Urgency, decode, raft_config, run,
        turn_in_memory,
    };
}

pub mod lincheck {
    pub use quorate_lincheck::{
        Action, Answer, Instant, Key, ModelStore, ModelStore as State, Operation, Outcome, Section, Value,
        Verdict, Violation, check,
    };
}

pub mod net {
    pub use quorate_net::{
        ADDRESS_FORMS, Address, ClientCertificates, Endpoint, Listener, Socket, Socket as Connection, Stream,
        Tls, TlsAcceptor, TlsConnector, TlsFiles, TlsStream, Url, is_host_name, look_up, quote_address,
    };
    pub use quorate_wire::frame::{
        FRAME_HEAD_BYTES, FrameError, Frames, HANDSHAKE_VERSION, append_frame, append_frame_of, cluster_of,
    };
}

pub mod node {
    pub use quorate_node::{
        Action, Buffers, ConnectionId, ConnectionKind, Group, Job, JobResult, LeaderLoss, Node, Notice,
        Ports, Read, Received, Setup, SnapshotSchedule, StorageRequests,
    };

    pub mod recovery {
        pub use quorate_node::recovery::{
            FailedEntry, Findings, ReplicatedState, Storage, StorageError, load_snapshot,
        };
    }

    pub mod test_faults {
        pub use quorate_node::test_faults::{CAUSE, corrupt, enable};
    }

    pub mod turn {
        pub use quorate_node::turn::{Step, Surroundings, run};
    }

    pub mod workers {
        pub use quorate_node::workers::{
            IDLE, LogReport, LogRequest, LogWorker, SnapshotReport, SnapshotRequest, SnapshotWorker,
        };
    }

    pub mod peers {
        pub use quorate_node::peers::{
            BETWEEN_SHARDS, BusyHeartbeats, Caller, ClientAddresses, ClusterKey, Hello, Mac, PeerIdentities,
            PeerMessage, PeerSettings, Peers, Process, Rejection,
        };
        pub use quorate_replica::Request as Forwarded;

        pub mod handshake {
            pub use quorate_node::peers::handshake::{
                Greeting, NotForUs, PeerStream, Step, cluster_of_caller,
            };
        }

        pub mod identities {
            pub use quorate_node::peers::identities::{Hello, PeerIdentities, Process, Rejection};
        }
    }
}

pub mod raft {
    pub use quorate_raft::{
        AppendOutcome, Change, ChangeOutcome, ChangeOutcome as Changed, ChangeRejection,
        ChangeRejection as Refusal, Committed, Config, ConfigError, Effects, Entry, EntryRange,
        EntryRange as Stretch, Envelope, HardState, Index, Instant, InvalidMessage, LeaderHeader,
        LeaderHeader as Reign, LogAppend, LogStart, LogWrite, MEMBERS_MAX, Member, MemberRole,
        MemberRole as Standing, Membership, Message, MessageStamp, MessageStamp as Beat, NodeId, Payload,
        Position, ProposalOutcome, ProposalOutcome as Proposal, Raft, ReadId, ReadMode, Recovered,
        Replication, Round, SnapshotChunk, SnapshotChunk as SnapshotPart, SnapshotId, SnapshotOutcome, Span,
        Status, StorageRead, StorageRead as Fetch, StoredData, StoredData as Wanted, Term, Transport,
        VOTERS_MAX, WriteAck, WriteAck as Receipt, WriteSequence,
    };
}

pub mod replica {
    pub use quorate_base::time::Now;
    pub use quorate_replica::{
        AGREEMENT_MS, AdminRequest, AdminRequest as Order, Attempts, Checkpoint, ClockReading, Event, Health,
        Incident, Job, Output, OwnEntry, Purpose, Repair, Replica, Reply, ReplyTo, ReplyTo as Asker, Request,
        Request as Returned, Request as Unexecuted, RequestNumber, RequestNumber as Ticket, Response,
        Response as Answer, describe, execute_entry, skipped_by,
    };

    pub use crate::node::test_faults;
}

pub mod resp {
    pub use super::commands::{COMMANDS, Categories, Command as CommandSpec, Flags, Keys, find, find_name};
    pub use quorate_wire::resp::{
        Bounds, Oversized, OwnedRequest, Protocol, ProtocolError, ReplyError, ReplyView, ReplyWriter,
        Request, RequestParser, Step, quote, words_of,
    };

    pub mod errors {
        pub use quorate_wire::resp::errors::{NO_LEADER, REMOVED};
    }

    pub mod hash_slot {
        pub use quorate_wire::resp::hash_slot::{SLOTS, hash_slot, tag};
    }

    pub mod number {
        pub use quorate_wire::resp::number::{
            IntegerText, format_f64, format_i64, format_u64, matches, matches_ignoring_case, parse_i64,
            write_i64,
        };
    }
}

pub mod runtime {
    pub use quorate_course::{run as run_course, turn_in_memory};
    pub use quorate_runtime::{
        Clock, EXIT_IO, Gone, Mailbox, MailboxSender, MailboxSender as Address, Placement, Undelivered,
        arbitrary_seed, await_events, await_readable, mailbox, run_in_background, spawn, timestamp, utc,
    };
}

pub mod server {
    pub use super::node::peers::handshake::{NotForUs, PeerStream as Hearing, cluster_of_caller as greeting};
    pub use super::node::peers::{Forwarded, Hello, PeerIdentities as Acquaintances, PeerMessage};
    pub use quorate_server::{
        Certificates, Cluster, ClusterBuilder, Listeners, Listeners as Doors, Setup, catch_signals,
        check_files, listen, run, serve, wait_for_cluster, wait_for_cluster as wait_to_be_taken_in,
    };

    pub mod allocator {
        pub use quorate_server::allocator::{Pages, restart_with_small_pages};
    }

    pub mod data_directory {
        pub use quorate_server::data_directory::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY, bootstrap};

        pub mod new_cluster {
            pub use quorate_server::data_directory::new_cluster::{create, next_steps};
        }

        pub mod recover {
            pub use quorate_server::data_directory::recover::recover;
        }
    }

    pub mod settings {
        pub use quorate_server::settings::{Action, Settings, example_file, flags, read};
    }
}

#[cfg(feature = "simulator")]
pub mod sim {
    pub use quorate_sim::{
        Bug, Bug as Planted, DataDirectory, DataDirectory as Node, FailingRun, FailingRun as Failing, Fault,
        INVARIANTS, NodeSettings, NodeSettings as Make, RANDOM_FUNCTION, RunFailure,
        RunFailure as ShrinkFailure, RunOptions, RunOptions as Order, RunResult, RunResult as Outcome,
        RunSize, RunSize as Size, RunStatistics, RunStatistics as Summary, ShardCounters, Sometimes,
        TraceBuffer, TraceBuffer as Lines, Violation, Workers, Workers as Life, random_library,
        random_script, run, shrink, with_whole_log,
    };

    pub mod command_line {
        pub use quorate_sim::command_line::main;
    }
}

pub mod storage {
    pub use self::{ReplicatedState as Image, load_snapshot as load};
    pub use crate::node::recovery::*;

    pub use crate::node::workers;

    pub mod disk {
        pub use quorate_storage::disk::{
            Directory, Disk, DiskFailure, DurabilityBug, LockError, SimDisk, Survival, ZEROS_PER_CALL,
            sync_directories_above,
        };
    }

    pub mod node_files {
        pub use quorate_storage::node_files::{
            FileError, IDENTITY, MemberIdentity, NodeFiles, NodeIdentity, PEERS,
        };
    }

    pub mod snapshot {
        pub use quorate_storage::snapshot::{
            DIVERGED_NAME, Found, Received, SnapshotError, SnapshotStream, Snapshots, StreamError,
        };
    }

    pub mod wal {
        pub use quorate_storage::wal::{
            DurableBatch, Identity, LogSizes, LogSizes as Options, NextSegment, OpenError, ReadError,
            RecoveredLog, TornTail, WriteError, Writer, create, open,
        };
    }
}

pub mod store {
    pub use quorate_base::time::WallClock;
    pub use quorate_store::{
        AnyObject as Object, BlockedClient, BlockedClients, BlockedId, BlockingEvent, Bytes, Change,
        ClientId, ClusterTime, ClusterVersion, Collection, CommandRule, DEFAULT_USER, Database, DatabaseSet,
        Databases, Effect, Entry, EntryRef, EventClasses, EvictionPolicy, Excerpt, ExpiringHash, Expiry,
        GroupName, Hash, Key, KeyPattern, KeyReader, KeyRef, Keyspace, LISTED_BYTES_MAX, LISTED_MAX, List,
        Map, MapRef, MemoryLimit, Message, Name, NodeVersions, ObjectRef, ObjectType, Origin, OutdatedKey,
        PasswordHash, Permissions, Precomputed, Removed, RequestId, Restorer, Revision, Score, Set, Setting,
        Settings, SortedSet, SortedSetRef, Store, Stream, SupportedVersions, Token, TooManyBlocked,
        TooManyUsers, UnsupportedVersion, Usage, User, UserId, Users, Value, Victims, WallOffset, WrongType,
        find_shard,
    };

    pub mod etcd {
        pub use quorate_store::etcd::{
            Change, EtcdKeys, KeyRange, KeyValue, KeyVersion, KeysAtRevision, Lease, LeaseId, Leases,
            LoggedRenewals, RangeEnd, Renewals,
        };
    }

    pub mod scripts {
        pub use quorate_store::scripts::{
            CompiledScripts, Interpreter, KnownScript, Library, LibraryFunction, LoadedLibraries,
            LoadedLibrary, ScriptCall, ScriptCalls, ScriptHash, Scripts, TooManyFunctions,
        };
    }

    pub mod shards {
        pub use quorate_store::shards::{
            Arrival, Claim, Cleanup, Departure, Directory, Edit, Exchange, Item, ItemName, Items, Move,
            Operation, Part, Patch, RelayPosition, RelayedMessage, SetId, Shard, ShardError, ShardId,
            ShardNode, SlotCopy, SlotSet, SlotState, Summary, Version, Versions,
        };
    }

    pub mod stream {
        pub use quorate_store::stream::{
            Consumer, Deduplication, EntryCounter, Excess, Group, GroupEditor, Groups, Pending, References,
            Stream, StreamEntry, StreamId, Totals,
        };
    }

    pub mod version {
        pub use quorate_store::version::{
            ClusterVersion, NodeVersions, SupportedVersions, UnsupportedVersion,
        };
    }
}

pub mod util {

    pub mod bounded {
        pub use quorate_base::bounded::{begin_value, claim, list, text};
    }

    pub mod codec {
        pub use quorate_base::codec::{DecodeError, decode, encode, encode_into, encode_shared};
    }

    pub mod contain {
        pub use quorate_base::contain::{contain, is_contained};
    }

    pub mod escape {
        pub use quorate_base::escape::{is_printable, printable};
    }

    pub mod hexadecimal {
        pub use quorate_base::hexadecimal::{decode, encode};
    }

    pub mod histogram {
        pub use quorate_base::histogram::{BUCKETS, FineHistogram, Histogram};
    }

    pub mod id_map {
        pub use quorate_base::id_map::{IdHasher, IdMap};
    }

    pub mod identity {
        pub use quorate_base::identity::{ClusterId, Incarnation};
    }

    pub mod inline {
        pub use quorate_base::inline::inline;
    }

    pub mod limits {
        pub use quorate_base::limits::{
            BACKUP_READS_MAX, BLOCKED_BYTES_MAX, BLOCKING_COMMAND_BYTES_MAX, CATCH_UP_BYTES_PER_TURN,
            CHECK_STEPS_MAX, CLIENT_ADDRESS_BYTES_MAX, CLIENT_BATCH_BYTES, CLIENT_BATCH_OPERATIONS_MAX,
            CLIENT_CONNECTIONS_MAX, CLIENT_OPERATIONS_MIN, CLIENT_PERMITS_MAX, CLIENT_PERMITS_MIN,
            CLIENT_SESSIONS_MAX, CLIENT_SHARE_BYTES_MIN, CLIENTS_BYTES_MAX, CLIENTS_BYTES_PER_TURN,
            CLIENTS_OPERATIONS_PER_TURN, COMMAND_BYTES_MAX, COMMAND_BYTES_MAX_V3, COURSE_APPEND_BYTES_MAX,
            COURSE_KEY_BYTES_MAX, COURSE_OUTBOX_MAX, COURSE_PACKET_BYTES_MAX, COURSE_RAFT_BYTES_MAX,
            COURSE_VALUE_BYTES_MAX, DATAGRAM_BYTES_MAX, DECODE_BYTES_MAX, ENCODING_JOBS_MAX,
            ENTRY_READ_BYTES, ERROR_BYTES, ETCD_BUFFERS_BYTES_MAX, ETCD_HISTORY_BYTES_MAX,
            ETCD_HISTORY_CHANGES_MAX, ETCD_LEASES_MAX, ETCD_LIST_BYTES_MAX, ETCD_LIST_KEYS_MAX,
            ETCD_READ_BYTES_MAX, ETCD_RECENT_HISTORY_BYTES_MAX, ETCD_REQUEST_BYTES_MAX,
            ETCD_RESPONSE_BYTES_MAX, ETCD_SNAPSHOT_KEYS_MAX, EVICTED_KEY_BYTES_MAX, EVICTED_PER_COMMAND_MAX,
            EXPIRED_FIELDS_PER_COMMAND_MAX, EXPIRED_PER_COMMAND_MAX, FOLLOWER_INFLIGHT_BYTES_MAX,
            FORWARDED_BYTES_MAX, FORWARDED_COMMANDS_MAX, FRAME_BYTES_MAX, FREE_BYTES_TO_START,
            FUNCTIONS_BYTES_MAX, HTTP_CONNECTIONS_MAX, IO_SHARE_DIVISOR, IO_SHARED_BYTES, IO_THREADS_MAX,
            IO_WINDOW_BYTES_MAX, IO_WINDOW_BYTES_MIN, JOB_COMMANDS_MAX, JOB_RESULT_BYTES_MAX, KEY_BYTES_MAX,
            KEYS_PER_COMMAND_MAX, KEYS_VISITED_MAX, LARGE_COMMAND_STEPS, LARGE_REQUESTS_BYTES_MAX,
            LCS_BYTES_MAX, LCS_PAIRS_MAX_V3, LIBRARY_STEPS_MAX, LIST_DEPTH_MAX, LISTED_KEYS_PER_TURN,
            LOAD_CLIENTS_MAX, LOAD_HISTORY_MAX, LOAD_IN_FLIGHT_BYTES_MAX, LOAD_IN_FLIGHT_MAX, LOAD_KEYS_MAX,
            LOAD_REPLY_BYTES_MAX, LOADED_LIBRARIES_BYTES_MAX, LONG_REPLY_VALUES, MAILBOX_BATCHES_MAX,
            MOVED_REPLY_BYTES_MAX, PATTERN_BYTES_MAX, PEER_OUTPUT_BYTES_MAX, PEER_OUTPUT_RESERVE_BYTES,
            PENDING_REQUESTS_MAX, QUEUED_BYTES_MAX, QUEUED_REQUESTS_MAX, READ_BYTES_PER_TURN,
            READ_REPLY_BYTES, RELAY_BYTES_MAX, RELAY_MILLISECONDS_MAX, REPLICAS_MAX, REPLIES_PER_CLIENT_MAX,
            REPLY_BYTES_BEFORE_TRANSACTION, REPLY_BYTES_MAX, REPLY_BYTES_MAX_V3, REPLY_BYTES_PER_CLIENT_MAX,
            REPLY_BYTES_PER_TURN, REPLY_DEPTH_MAX, REQUEST_ROOM_BYTES, REQUEST_VALUES_MAX,
            RESP_ARGUMENTS_MAX, RESP_LINE_BYTES_MAX, RESP_REQUEST_BYTES_MAX, RESP_SKIPPED_ARGUMENT_BYTES_MAX,
            RESP_SPANS_KEPT_MAX, RESP_UNAUTHENTICATED_ARGUMENTS_MAX, RESP_UNAUTHENTICATED_REQUEST_BYTES_MAX,
            RESTORED_BYTES_MAX, SCAN_BYTES_MAX, SCAN_VISITED_MAX, SCRIPT_BYTES_MAX, SCRIPT_ERROR_BYTES_MAX,
            SCRIPT_MEMORY_BYTES_MAX, SCRIPT_STEPS_MAX, SCRIPT_STEPS_MAX_V5, SCRIPT_STEPS_PER_ENTRY,
            SCRIPT_STEPS_SETTING, SCRIPTS_BYTES_MAX, SHARD_PROBLEM_BYTES_MAX, SHARDS_MAX,
            SHARED_ITEMS_PER_REQUEST, SHARED_REQUEST_BYTES, SLOT_KEYS_DELETED_PER_STEP,
            SLOT_KEYS_VISITED_PER_STEP, SLOT_PART_BYTES, SNAPSHOT_BLOCK_BYTES, SNAPSHOT_BLOCK_BYTES_MAX,
            SNAPSHOT_CHUNK_BYTES, SNAPSHOT_MEMBERSHIP_BYTES_MAX, SNAPSHOT_REQUESTS_MAX, SNAPSHOT_SYNC_BYTES,
            SNAPSHOTS_KEPT, STEPS_PER_TURN, STORABLE_REPLY_BYTES_MAX, STORED_REPLY_BYTES_MAX,
            STREAM_PATCH_BYTES_MAX, SUBSCRIPTIONS_BYTES_MAX, TOKEN_BYTES_MAX, TOMBSTONES_BYTES_MAX,
            TRACKED_BYTES_MAX, TRANSACTION_COMMANDS_MAX, TRANSACTION_WORDS_MAX, UNAPPLIED_BYTES_MAX,
            UNCOMMITTED_BYTES_MAX, UNREAD_BYTES_MAX, UNSHARED_SCRIPTS_MAX, USERS_BYTES_MAX, VALUE_BYTES_MAX,
            VALUE_BYTES_MAX_V3, WAL_BATCH_BYTES, WAL_RECORD_BYTES_MAX, WAL_RECYCLED_MAX, WAL_RESERVE_BYTES,
            WAL_SEGMENT_BYTES, WAL_ZEROS_SYNC_BYTES,
        };
    }

    pub mod lower_limits {
        pub use quorate_base::lower_limits::{
            are_active, for_replies, for_script_steps, for_values, for_work, set, set_script_steps,
        };
    }

    pub mod portable {
        pub use quorate_base::portable::{counted_size, to_usize};
    }

    pub mod prng {
        pub use quorate_base::prng::Prng;
    }

    pub mod shared_bytes {
        pub use quorate_base::shared_bytes::{deserialize, serialize};
    }

    pub mod small_map {
        pub use quorate_base::small_map::SmallMap;
    }

    pub mod text {
        pub use quorate_base::text::{NotText, closest, decode, without_byte_order_mark};
    }

    pub mod time {
        pub use quorate_base::time::{Instant, Now, Span, WallClock};
    }

    pub mod units {
        pub use quorate_base::units::{ShortSuffix, parse_milliseconds, parse_size};
    }

    pub mod work {
        pub use quorate_base::work::{
            count_step, count_visit, removes_one_by_one, set_removes_one_by_one, take_steps, take_visits,
        };
    }

    pub mod protobuf {
        pub use quorate_wire::protobuf::{
            Message, Value, read_number, write_bytes, write_bytes_head, write_number,
        };
    }

    pub mod sort {
        pub fn sort_few<T, K: Ord>(elements: &mut [T], key: impl Fn(&T) -> K) {
            elements.sort_by_key(key);
        }
    }

    pub mod tree {
        pub fn collect_tree<T, C: Default + Extend<T>>(elements: impl IntoIterator<Item = T>) -> C {
            let mut tree = C::default();
            tree.extend(elements);
            tree
        }
    }
}

// Only release 0.1.0 had the following modules.

#[doc(hidden)]
pub use self::lincheck as check;
#[doc(hidden)]
pub use self::storage::snapshot;

pub mod codec {
    pub use super::util::codec::{DecodeError as Garbage, *};
}

pub mod disk {
    pub use super::storage::disk::{DurabilityBug as Neglect, *};
}

pub mod keepers {
    pub use super::node::SnapshotSchedule as Imaging;
    pub use super::node::workers::{
        IDLE, LogReport, LogRequest as LogOrder, LogWorker as LogKeeper, SnapshotReport,
        SnapshotRequest as SnapshotOrder, SnapshotWorker as SnapshotKeeper,
    };
}

pub mod kv {
    pub use super::commands::{COMMANDS, Command as Form, Update as Command};
    pub use super::store::{
        Bytes, ClientId, Key, RequestId, Restorer, Revision, Store, Token, Value, WallClock,
    };
}

pub mod limits {
    pub use super::util::limits::{
        CLIENT_SESSIONS_MAX as CLIENTS_MAX, ENTRY_READ_BYTES as READ_BACK_BYTES,
        PEER_OUTPUT_BYTES_MAX as LINK_UNWRITTEN_MAX, QUEUED_BYTES_MAX as HELD_BYTES_MAX,
        QUEUED_REQUESTS_MAX as HELD_REQUESTS_MAX, READ_REPLY_BYTES as READ_ANSWER_BYTES,
        REPLIES_PER_CLIENT_MAX as ANSWERS_PER_CLIENT_MAX,
        REPLY_BYTES_PER_CLIENT_MAX as ANSWER_BYTES_PER_CLIENT_MAX,
        RESP_UNAUTHENTICATED_ARGUMENTS_MAX as RESP_STRANGER_ARGUMENTS_MAX,
        SNAPSHOT_REQUESTS_MAX as SNAPSHOT_ORDERS_MAX, STORED_REPLY_BYTES_MAX as ANSWER_BYTES_MAX,
        WAL_RECYCLED_MAX as WAL_RETIRED_MAX, *,
    };
}

pub mod load {
    pub use super::bench::{
        BenchError as LoadError, ErrorClass as Refusal, KindStatistics as KindFigures, Statistics as Figures,
        *,
    };
}

pub mod wal {
    pub use super::storage::wal::{
        DurableBatch as Durable, NextSegment as Spare, RecoveredLog as Recovered, TornTail as Cut, *,
    };
}
