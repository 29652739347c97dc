//! All limits, with their units. Assertions at the end check at compile time that they are consistent.
//!
//! Most limits have one of two reasons. A node executes all commands on one thread, so a large command would
//! delay all others. And no client may use up the memory of a node.

/// Maximum length of a key, in bytes.
pub const KEY_BYTES_MAX: usize = 64 << 10;

/// Maximum length of a value, in bytes. The setting `value-bytes-max` can only reduce it. A request with a
/// long value delays all others.
pub const VALUE_BYTES_MAX: usize = 64 << 20;

/// Room for the other arguments of a request with the longest value, in bytes.
pub const REQUEST_ROOM_BYTES: usize = 8 << 20;

/// Maximum length of a pattern for KEYS and SCAN, in bytes. Matching can take pattern length times key length
/// steps.
pub const PATTERN_BYTES_MAX: usize = 1 << 10;

/// Maximum number of levels of arrays and objects in a JSON document, as in RedisJSON.
pub const JSON_DEPTH_MAX: usize = 127;

/// Maximum length of a JSON path, in bytes.
pub const JSON_PATH_BYTES_MAX: usize = 64 << 10;

/// Maximum number of levels of filters and parentheses in a JSON path.
pub const JSON_PATH_DEPTH_MAX: usize = 64;

/// Maximum size of a regular expression in a JSON path, with its counted repetitions written out.
pub const JSON_REGEX_SIZE_MAX: usize = 4 << 10;

/// A JSON command may take this many steps for each byte of its documents and arguments.
pub const JSON_STEPS_PER_BYTE: usize = 128;

/// It may always take this many steps.
pub const JSON_STEPS_MIN: usize = 2_000_000;

/// It may never take more steps.
pub const JSON_STEPS_MAX: usize = 400_000_000;

/// Maximum memory for the matches and the new texts of a JSON command, in bytes.
pub const JSON_MEMORY_BYTES_MAX: usize = 512 << 20;

/// Maximum number of keys in a command that combines their values, or waits for them. Below version 6 of the
/// cluster, this is also the limit for the keys of all other commands, and for the commands of a transaction.
pub const KEYS_PER_COMMAND_MAX: usize = 16 << 10;

/// Maximum number of commands in a transaction. It blocks all other clients while it is executed.
pub const TRANSACTION_COMMANDS_MAX: usize = 500_000;

/// Maximum number of words in all commands of a transaction.
pub const TRANSACTION_WORDS_MAX: usize = 4 * RESP_ARGUMENTS_MAX;

/// Besides [`REQUEST_ROOM_BYTES`], a request or a transaction has room for this many values of the size
/// `value-bytes-max`, up to [`COMMAND_BYTES_MAX`].
pub const REQUEST_VALUES_MAX: usize = 4;

/// Maximum size of the keys and values of all commands in one log entry, in bytes, including a fixed amount
/// for each command.
pub const COMMAND_BYTES_MAX: usize = VALUE_BYTES_MAX + REQUEST_ROOM_BYTES;

/// Maximum size of the replies to one log entry, in bytes. A short command can request the same value many
/// times, and every node that applies it has to store the replies.
pub const REPLY_BYTES_MAX: usize = VALUE_BYTES_MAX + (16 << 20);

/// Maximum size of the reply to a large read that the node of its client executes, in bytes. Each element
/// counts with 40 bytes more than its content.
pub const LOCAL_REPLY_BYTES_MAX: usize = 512 << 20;

/// Maximum size of the replies before those of a transaction in the same log entry, in bytes. The transaction
/// can have replies of [`REPLY_BYTES_MAX`], and one message to another node contains all of them.
pub const REPLY_BYTES_BEFORE_TRANSACTION: usize = 8 << 20;

/// Limits while the version of the cluster (`store::ClusterVersion`) is below 4, in bytes: for a value, for a
/// command, and for the replies to a log entry. All nodes must apply the same limits to an entry, also nodes
/// of the previous release.
pub const VALUE_BYTES_MAX_V3: usize = 1 << 20;
#[allow(missing_docs, reason = "see above")]
pub const COMMAND_BYTES_MAX_V3: usize = 4 << 20;
#[allow(missing_docs, reason = "see above")]
pub const REPLY_BYTES_MAX_V3: usize = 16 << 20;

/// Maximum size of the elements in a payload of RESTORE, in bytes. A compressed payload can be much shorter.
pub const RESTORED_BYTES_MAX: usize = 256 << 20;

/// Maximum size of the table that LCS needs, in bytes. The table has one bit for each pair of a byte of the
/// first value and a byte of the second one. So two values of equal length can have 11,584 bytes each, as in
/// Redis with its default settings.
pub const LCS_BYTES_MAX: usize = 16 << 20;

/// Maximum product of the lengths of the two values of LCS while the version of the cluster is below 4.
pub const LCS_PAIRS_MAX_V3: usize = 1 << 18;

/// Maximum number of keys that one SCAN call visits, regardless of COUNT, so that other clients do not wait
/// long.
pub const SCAN_VISITED_MAX: u64 = 10_000;

/// One SCAN call ends after returning this many bytes.
pub const SCAN_BYTES_MAX: usize = 1 << 20;

/// Maximum number of keys in the store for which KEYS is allowed while the version of the cluster is below 7.
pub const KEYS_VISITED_MAX: usize = 1_000_000;

/// Maximum number of expired keys that one log entry deletes. The next entry deletes more, and commands of
/// clients can be executed in between.
pub const EXPIRED_PER_COMMAND_MAX: usize = 1_000;

/// Maximum number of expired fields of hashes that one log entry deletes. The next entry deletes more.
pub const EXPIRED_FIELDS_PER_COMMAND_MAX: usize = 1_000;

/// Maximum number of keys that one log entry evicts. If the memory is still full, the next entry evicts more.
pub const EVICTED_PER_COMMAND_MAX: usize = 1_000;

/// When the names of the keys that a log entry evicts have reached this size, in bytes, the next entry evicts
/// the others.
pub const EVICTED_KEY_BYTES_MAX: usize = 256 << 10;

/// Maximum length of a key in the protocol of the course simulators (`docs/course.md`), in bytes.
pub const COURSE_KEY_BYTES_MAX: usize = 1 << 10;

/// Maximum length of a value in the course protocol, in bytes. Its messages must fit into datagrams.
pub const COURSE_VALUE_BYTES_MAX: usize = 4 << 10;

/// Maximum length of the id that a client gives to a request (the token of `ONCE`), in bytes.
pub const TOKEN_BYTES_MAX: usize = 64;

/// For how many seconds a token of `ONCE` is remembered at least, from cluster version 7 on.
pub const TOKEN_SECONDS_MIN: usize = 60;

/// When these tokens and their replies have reached this size, in bytes, new tokens are refused. The setting
/// `once-bytes-max` of the cluster changes it.
pub const ONCE_BYTES_MAX: usize = 64 << 20;

/// The valid values of `once-bytes-max`. Twice the highest one fits into 32 bits.
pub const ONCE_BYTES_SETTING: std::ops::RangeInclusive<usize> = (1 << 20)..=(1 << 30);

/// Older tokens are remembered as long as all tokens and replies have at most this size, in bytes.
pub const OLD_TOKENS_BYTES_MAX: usize = 4 << 20;

/// Maximum number of stored replies per client. A retried request gets the stored reply, and does not take
/// effect again. Beyond the limit, the oldest reply is removed.
pub const REPLIES_PER_CLIENT_MAX: usize = 16 << 10;

/// Maximum size of the stored replies of one client, in bytes. The latest reply is stored even if it is
/// larger.
pub const REPLY_BYTES_PER_CLIENT_MAX: usize = 4 << 20;

/// Maximum size of all stored replies, in bytes. Beyond that, the replies of the client that was inactive for
/// longest are removed. The latest reply is stored even if it is larger.
pub const STORED_REPLY_BYTES_MAX: usize = 64 << 20;

/// Maximum size of all users with their rules, encoded, in bytes. It is small, because a change of one user
/// copies all of them.
pub const USERS_BYTES_MAX: usize = 1 << 20;

/// Maximum size of all stored scripts, in bytes. Beyond that, old ones are removed.
pub const SCRIPTS_BYTES_MAX: usize = 16 << 20;

/// Maximum number of stored scripts that were only sent with EVAL, and never called by their hash. Programs
/// may generate a new text for each call.
pub const UNSHARED_SCRIPTS_MAX: usize = 500;

/// Maximum size of all functions, in bytes. Further ones are rejected.
pub const FUNCTIONS_BYTES_MAX: usize = 16 << 20;

/// Maximum length of a script or of a library of functions, in bytes. All other clients wait while it is
/// compiled.
pub const SCRIPT_BYTES_MAX: usize = 2 << 20;

/// Default for the maximum number of steps of a script: instructions, and the work of library functions and
/// commands. The setting `script-steps-max` of the cluster changes it.
pub const SCRIPT_STEPS_MAX: usize = 200_000_000;

/// The valid values of `script-steps-max`. They fit into 32 bits.
pub const SCRIPT_STEPS_SETTING: std::ops::RangeInclusive<usize> = 10_000..=2_000_000_000;

/// Maximum number of steps of a script while the version of the cluster is below 6.
pub const SCRIPT_STEPS_MAX_V5: usize = 20_000_000;

/// Maximum number of steps of a library outside of its functions.
pub const LIBRARY_STEPS_MAX: usize = SCRIPT_STEPS_MAX_V5;

/// Maximum size of the libraries that a node keeps ready for calls, in bytes. Beyond that, it executes
/// libraries again when they are needed.
pub const LOADED_LIBRARIES_BYTES_MAX: usize = 256 << 20;

/// When the scripts in a log entry have had this many steps, its other commands are proposed again. When
/// those of a turn have, the node applies the other entries in its next turns.
pub const SCRIPT_STEPS_PER_ENTRY: u64 = 5_000_000;

/// A command with more steps, of about ten nanoseconds each, is large: another thread executes it.
pub const LARGE_COMMAND_STEPS: usize = 500_000;

/// When the commands of a batch or of a turn have this many steps, the others are executed in later turns.
pub const STEPS_PER_TURN: usize = 2_000_000;

/// KEYS visits this many keys of a large database in one turn.
pub const LISTED_KEYS_PER_TURN: usize = 5_000;

/// Maximum number of commands in a transaction that another thread executes.
pub const JOB_COMMANDS_MAX: usize = 64;

/// When their results have this size, in bytes, the thread of the node executes the others.
pub const JOB_RESULT_BYTES_MAX: usize = 256 << 20;

/// Maximum size of the committed entries that wait for a large command, in bytes. Beyond that, the thread of
/// the node executes large commands itself.
pub const UNAPPLIED_BYTES_MAX: usize = 64 << 20;

/// Size of the entries that are applied in one turn after they have waited for a large command, in bytes.
pub const CATCH_UP_BYTES_PER_TURN: usize = 512 << 10;

/// Replies with more elements are encoded by another thread.
pub const LONG_REPLY_VALUES: usize = 64 << 10;

/// Maximum number of threads that encode replies.
pub const ENCODING_JOBS_MAX: usize = CLIENT_PERMITS_MAX;

/// An error that a script throws is cut off after this many bytes.
pub const SCRIPT_ERROR_BYTES_MAX: usize = 1 << 20;

/// Maximum size of the values that a script creates, in bytes.
pub const SCRIPT_MEMORY_BYTES_MAX: usize = 128 << 20;

/// The compiler needs about this many bytes for each byte of a script.
pub const COMPILER_BYTES: usize = 32;

/// Maximum size of the arguments of a command such as BLPOP, in bytes. Every node stores them while the
/// client waits.
pub const BLOCKING_COMMAND_BYTES_MAX: usize = 1 << 20;

/// Maximum size of the queue of clients that wait in a command such as BLPOP, including their commands, in
/// bytes.
pub const BLOCKED_BYTES_MAX: usize = 16 << 20;

/// Number of changes that are kept for watches of the etcd API, however old they are, and their maximum size
/// in bytes.
pub const ETCD_HISTORY_CHANGES_MAX: usize = 10_000;
#[allow(missing_docs, reason = "see above")]
pub const ETCD_HISTORY_BYTES_MAX: usize = 16 << 20;

/// Maximum size of the changes of the last minutes, which are kept in addition, in bytes. kube-apiserver
/// needs all changes since it has last compacted the history.
pub const ETCD_RECENT_HISTORY_BYTES_MAX: usize = 128 << 20;

/// Maximum number of leases of the etcd API. Every snapshot copies them.
pub const ETCD_LEASES_MAX: usize = 64 << 10;

/// Maximum size of a request of the etcd API, in bytes, as in etcd, and of a response. In JSON both are a
/// third longer, because of base64.
pub const ETCD_REQUEST_BYTES_MAX: usize = 3 << 19;
#[allow(missing_docs, reason = "see above")]
pub const ETCD_RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Maximum size of the leader's reply to a request of the etcd API that only reads keys, in bytes. The node
/// of the client writes larger responses from its own store.
pub const ETCD_READ_BYTES_MAX: usize = 32 << 20;

/// Maximum size of the keys and values in such a response, in bytes. With its header, it is less than the
/// 2 GiB that etcd can send.
pub const ETCD_LIST_BYTES_MAX: usize = 2_047 << 20;

/// Maximum number of keys in such a response. While it is written, each needs 8 bytes.
pub const ETCD_LIST_KEYS_MAX: usize = 4_000_000;

/// Maximum number of keys in a snapshot for an etcd client. While it is written, each needs 16 bytes.
pub const ETCD_SNAPSHOT_KEYS_MAX: usize = 2_000_000;

/// Maximum size of the input and output of all connections of the etcd port, in bytes. Beyond that, the
/// connection that uses most of it is closed.
pub const ETCD_BUFFERS_BYTES_MAX: usize = 64 << 20;

/// Maximum number of clients whose replies are stored. Beyond that, the replies of the client that was
/// inactive for longest are removed.
pub const CLIENT_SESSIONS_MAX: usize = 1024;

/// Maximum number of shards.
pub const SHARDS_MAX: usize = 1_000;

/// The size from which a part with keys for another shard is full, in bytes. Storing it takes a few
/// milliseconds, for which clients wait.
pub const SLOT_PART_BYTES: usize = 128 << 10;

/// Maximum size of the edits with which the consumer groups of a stream in another shard are updated, in
/// bytes. With more, the stream is sent as a whole.
pub const STREAM_PATCH_BYTES_MAX: usize = 8 << 20;

/// Maximum size of a stored reply that moves to another shard, in bytes. Its part must fit into a command.
pub const MOVED_REPLY_BYTES_MAX: usize = VALUE_BYTES_MAX + REQUEST_ROOM_BYTES / 2;

/// The most data in a batch of slots, in bytes: what is sent again after a failure. The first batch of a move
/// has an eighth of it.
pub const SLOT_BATCH_BYTES: usize = 32 << 20;

/// If the last round of a copy would take longer, it begins again with fewer slots.
pub const SEAL_MILLISECONDS_MAX: u64 = 50;

/// Clocks of two shards that differ by up to this time count as equal when expiry times move.
pub const SHARD_CLOCKS_MILLISECONDS_MAX: u64 = 200;

/// For how long a shard accepts no slots after FLUSHALL. A client that flushes all shards reaches their
/// owner meanwhile.
pub const FLUSH_PAUSE_MILLISECONDS: u64 = 10_000;

/// How many keys one step visits to find those of slots that move.
pub const SLOT_KEYS_VISITED_PER_STEP: usize = 8_192;

/// How many keys of slots that have moved one log entry deletes.
pub const SLOT_KEYS_DELETED_PER_STEP: usize = 1_024;

/// From cluster version 7 on, such an entry also stops when it has deleted this many bytes of data.
pub const SLOT_BYTES_DELETED_PER_STEP: usize = 512 << 10;

/// The size from which a request with users, functions or messages for another shard is full, in bytes.
pub const SHARED_REQUEST_BYTES: usize = 256 << 10;

/// Maximum number of users, libraries, settings and scripts in such a request. Storing one of them can take
/// time in proportion to all users.
pub const SHARED_ITEMS_PER_REQUEST: usize = 32;

/// Maximum size of the names of deleted users and libraries that a shard remembers, in bytes.
pub const TOMBSTONES_BYTES_MAX: usize = 1 << 20;

/// Maximum size of the published messages that a node keeps for other shards, in bytes.
pub const RELAY_BYTES_MAX: usize = 32 << 20;

/// How long a published message may wait for another shard. That is enough for an election on each side.
pub const RELAY_MILLISECONDS_MAX: u64 = 10_000;

/// Maximum length of the text with which a shard reports a problem, in bytes.
pub const SHARD_PROBLEM_BYTES_MAX: usize = 2 << 10;

/// Maximum size of a leader's uncommitted entries, in bytes. Further proposals are rejected. There is room
/// for two of the largest entries, and for small ones.
pub const UNCOMMITTED_BYTES_MAX: usize = 2 * COMMAND_BYTES_MAX + (16 << 20);

/// Maximum number of pending requests on a leader. Further ones are rejected. After an election, all clients
/// of all nodes can send one at the same time.
pub const PENDING_REQUESTS_MAX: usize = 128 << 10;

/// Maximum number of nodes in a new cluster. When a member is added later, a lower limit applies:
/// `MEMBERS_MAX` in `raft/membership.rs`.
pub const REPLICAS_MAX: usize = 64;

/// Maximum size of an encoded message between nodes in the course protocol, in bytes. In base64, and with its
/// envelope, such a message needs less than 8 KiB, which is half of [`COURSE_PACKET_BYTES_MAX`].
pub const COURSE_RAFT_BYTES_MAX: usize = 5900;

/// Maximum size of the entries in one append in the course protocol, in bytes.
pub const COURSE_APPEND_BYTES_MAX: usize = 4 << 10;

/// Maximum size of a UDP datagram of any course simulator, in bytes.
pub const DATAGRAM_BYTES_MAX: usize = 65_535;

/// Maximum size of a packet that the oldest course simulator can receive, in bytes.
pub const COURSE_PACKET_BYTES_MAX: usize = 16_384;

/// Maximum number of messages that wait while a course socket is full. Beyond that, messages to other nodes
/// are dropped, which the protocol tolerates. Replies to clients are never dropped.
pub const COURSE_OUTBOX_MAX: usize = 1024;

/// Maximum length of a message between nodes (the body of a frame), in bytes. There is room for the largest
/// append and for the largest reply.
pub const FRAME_BYTES_MAX: usize = 96 << 20;

/// When the replies to a batch of reads have reached this size, in bytes, the other reads are executed later.
/// A short request can read a lot of data, which must be stored until the client receives it.
pub const READ_REPLY_BYTES: usize = 1 << 20;

/// When the replies to the reads of a turn have reached this size, in bytes, the next turn executes the
/// others. By then, the clients that use too much memory were disconnected.
pub const REPLY_BYTES_PER_TURN: usize = 32 << 20;

/// Maximum size of the commands that a node forwards to the leader together, in bytes: a batch, the command
/// that made it full, and the name of the user.
pub const FORWARDED_BYTES_MAX: usize = CLIENT_BATCH_BYTES + COMMAND_BYTES_MAX + (64 << 10);

/// Maximum number of commands that a node forwards to the leader together: those of a full batch, and one for
/// each key of WATCH.
pub const FORWARDED_COMMANDS_MAX: usize = CLIENT_BATCH_OPERATIONS_MAX + KEYS_PER_COMMAND_MAX;

/// Maximum number of bytes read from one connection before the others are served.
pub const READ_BYTES_PER_TURN: usize = 256 << 10;

/// Default for the maximum number of client connections. Further ones are closed.
pub const CLIENT_CONNECTIONS_MAX: usize = 10_000;

/// The highest value of the setting `clients-max`, which changes that limit.
pub const CLIENT_CONNECTIONS_SETTING_MAX: usize = 65_536;

/// Maximum number of HTTP connections. A new connection replaces the connection that has sent no request for
/// longest.
pub const HTTP_CONNECTIONS_MAX: usize = 32;

/// Maximum number of commands of one client in a log entry.
pub const CLIENT_BATCH_OPERATIONS_MAX: usize = 1024;

/// A client's commands are passed on in batches. When a batch has reached this size, in bytes, no further
/// commands are added to it.
pub const CLIENT_BATCH_BYTES: usize = 256 << 10;

/// Memory for the buffers, queued requests and replies of all client connections, in bytes. The free part is
/// divided among active connections. In addition, each connection can use [`CLIENT_SHARE_BYTES_MIN`], so that
/// small requests are always served, and some connections can exceed their share ([`CLIENT_PERMITS_MAX`]).
pub const CLIENTS_BYTES_MAX: usize = 16 << 20;

/// Default for the memory of all clients that do not read their replies at present, in bytes: these replies,
/// and the requests after them. The setting `client-query-buffer-limit` of a node changes it.
pub const UNREAD_BYTES_MAX: usize = 512 << 20;

/// Minimum share of one connection, in bytes. Applies to its memory, and to its input per iteration of the
/// event loop.
pub const CLIENT_SHARE_BYTES_MIN: usize = 16 << 10;

/// Maximum number of batches in progress whose request or reply is larger than the share of its connection.
pub const CLIENT_PERMITS_MAX: usize = 16;

/// Has no effect. Earlier releases have exported it.
pub const CLIENT_PERMITS_MIN: usize = 4;

/// Memory for the requests that are larger than the share of their connection, beside the largest, in bytes.
pub const LARGE_REQUESTS_BYTES_MAX: usize = 256 << 20;

/// Maximum size of the client requests that are processed in one iteration of the event loop, in bytes.
/// Limits the latency of small requests.
pub const CLIENTS_BYTES_PER_TURN: usize = 2 << 20;

/// Number of commands of all clients that are processed in one iteration of the event loop. It is divided
/// among active connections, so that a client with a single request does not wait long for clients with many.
/// A command takes about 2 µs.
pub const CLIENTS_OPERATIONS_PER_TURN: usize = 8 << 10;

/// Minimum number of commands of one connection in an iteration of the event loop.
pub const CLIENT_OPERATIONS_MIN: usize = 16;

/// Maximum number of I/O threads. The node thread cannot keep more of them busy.
pub const IO_THREADS_MAX: usize = 16;

/// How much input of a connection can always be on the way from its I/O thread to the node, and how much
/// output in the other direction, in bytes.
pub const IO_WINDOW_BYTES_MIN: usize = 8 << 10;

/// The same, while the connections of the I/O thread use little of [`IO_SHARED_BYTES`].
pub const IO_WINDOW_BYTES_MAX: usize = READ_BYTES_PER_TURN;

/// By how many bytes all connections of an I/O thread together can exceed [`IO_WINDOW_BYTES_MIN`], in each
/// direction.
pub const IO_SHARED_BYTES: usize = 16 << 20;

/// A connection gets at most this part of what is left of [`IO_SHARED_BYTES`]. So a hundred connections of a
/// thread that do not read still leave a window of 60 KiB for each of the others.
pub const IO_SHARE_DIVISOR: usize = IO_SHARED_BYTES / IO_WINDOW_BYTES_MAX;

/// Maximum size of unsent messages to another node, in bytes. Further ones are dropped. The entries that a
/// leader sends never reach this limit, because of [`FOLLOWER_INFLIGHT_BYTES_MAX`].
pub const PEER_OUTPUT_BYTES_MAX: usize = 80 << 20;

/// Additional space for short messages such as heartbeats when [`PEER_OUTPUT_BYTES_MAX`] is reached, in
/// bytes.
pub const PEER_OUTPUT_RESERVE_BYTES: usize = 1 << 20;

/// A leader stops sending entries to a follower when this many bytes are not acknowledged. Together with one
/// more append, this limits the memory used for a slow follower.
pub const FOLLOWER_INFLIGHT_BYTES_MAX: usize = 4 << 20;

/// Maximum length of the address at which clients reach a node, in bytes: a host name and a port.
pub const CLIENT_ADDRESS_BYTES_MAX: usize = 261;

/// Maximum size of the subscriptions of all clients of a node, in bytes. Further subscriptions are rejected.
pub const SUBSCRIPTIONS_BYTES_MAX: usize = 64 << 20;

/// A log entry with the numbers of a node's subscribers ends at about this size, in bytes.
pub const SUBSCRIBER_REPORT_BYTES: usize = 256 << 10;

/// Maximum number of steps in which PUBLISH in a script compares its channel with patterns. Further patterns
/// count as matches.
pub const PUBLISH_STEPS_MAX: u64 = 5_000_000;

/// Maximum size of the keys for which a node remembers which clients have cached them, in bytes. Beyond that,
/// the node tells clients to remove some keys from their caches.
pub const TRACKED_BYTES_MAX: usize = 128 << 20;

/// Maximum size of the keys that are tracked for one call of a script, in bytes. If it reads more, the node
/// tells its clients to empty their caches.
pub const SCRIPT_READS_BYTES_MAX: usize = 16 << 20;

/// Maximum number of requests that a node queues while no leader is known. Further ones are rejected. There
/// is room for the default number of connections of both ports, and for more calls on those of etcd.
pub const QUEUED_REQUESTS_MAX: usize = 4 * CLIENT_CONNECTIONS_MAX;

/// Maximum size of the requests that a node queues while no leader is known, in bytes. Only the last
/// request may exceed it.
pub const QUEUED_BYTES_MAX: usize = 64 << 20;

/// Maximum number of requests in the queue of the log thread. While its disk stalls, a leader adds one in
/// each turn with new entries. When the queue is full, the node waits.
pub const LOG_REQUESTS_MAX: usize = 4096;

/// While more bytes of entries wait for the disk of a node, it only applies those that it has synced.
pub const UNSYNCED_BYTES_MAX: usize = 16 << 20;

/// Maximum number of reports in the queue from the storage threads to the node thread.
pub const MAILBOX_BATCHES_MAX: usize = 64;

/// Maximum number of backups that read from a node's disk at the same time. Further reads are rejected, and
/// `quorate backup` tries again.
pub const BACKUP_READS_MAX: usize = 4;

/// Maximum number of pending requests to the snapshot thread: one for each follower and backup, one for the
/// leader's snapshot, one for this node's own, and some for snapshots that are cancelled and started again.
pub const SNAPSHOT_REQUESTS_MAX: usize = REPLICAS_MAX + BACKUP_READS_MAX + 8;

/// Maximum length of an inline command or header line, in bytes, as in Redis.
pub const RESP_LINE_BYTES_MAX: usize = 64 << 10;

/// Maximum number of arguments of a command, including its name, as in Redis before version 7.
pub const RESP_ARGUMENTS_MAX: usize = 1 << 20;

/// Maximum size of an encoded command, in bytes.
pub const RESP_REQUEST_BYTES_MAX: usize = COMMAND_BYTES_MAX;

/// Maximum length of an oversized argument that is skipped, in bytes: the client gets an error and can
/// continue. For longer ones the connection is closed. Equal to the default of Redis' `proto-max-bulk-len`.
pub const RESP_SKIPPED_ARGUMENT_BYTES_MAX: usize = 512 << 20;

/// Maximum number of arguments before a client has authenticated, as in Redis.
pub const RESP_UNAUTHENTICATED_ARGUMENTS_MAX: usize = 10;

/// Maximum size of a request before a client has authenticated, in bytes. It always fits the minimum share of
/// a connection, so unauthenticated clients cannot take memory from others.
pub const RESP_UNAUTHENTICATED_REQUEST_BYTES_MAX: usize = 12 << 10;

/// The parser of a connection keeps memory for the positions of this many arguments between commands. After a
/// command with more arguments, it frees the rest.
pub const RESP_SPANS_KEPT_MAX: usize = 128;

/// Maximum depth of nested lists in the reply of a command.
pub const REPLY_DEPTH_MAX: usize = 32;

/// Size of a segment of the log, in bytes. Its space is allocated in advance.
pub const WAL_SEGMENT_BYTES: u64 = 16 << 20;

/// If a file system cannot allocate space, a new segment is filled with zeros. They are synced after this
/// many bytes, because log writes wait for each sync.
pub const WAL_ZEROS_SYNC_BYTES: u64 = 1 << 20;

/// Free space that a node should have to start again after its disk was full, in bytes. It is enough for a
/// copy of the last segment and two new ones. With less, the node may start, but its disk is soon full again.
pub const FREE_BYTES_TO_START: u64 = 50_000_000;

/// Maximum number of old segments that are kept for recycling if the disk has no space to spare. With the
/// default settings and little data, a snapshot replaces about this many.
pub const WAL_RECYCLED_MAX: usize = 4;

/// Space at the end of a segment that is reserved for terms, votes, and new starts of the log after a
/// snapshot, in bytes. So a node with a full disk can still vote and free space (R16). But writes keep their
/// order: while entries wait for space, later votes must wait, too.
pub const WAL_RESERVE_BYTES: u64 = 64 << 10;

/// Size of the entries that are read from the log for a follower at once, in bytes.
pub const ENTRY_READ_BYTES: usize = 256 << 10;

/// When the log writes that are synced together have reached this size, in bytes, further ones wait for the
/// next sync.
pub const WAL_BATCH_BYTES: usize = 1 << 20;

/// Maximum size of a log record, in bytes. Writes of the consensus core are much smaller.
pub const WAL_RECORD_BYTES_MAX: usize = 1 << 30;

/// Approximate size of a snapshot block, in bytes.
pub const SNAPSHOT_BLOCK_BYTES: usize = 256 << 10;

/// Maximum size of a snapshot block, in bytes. A block ends after the element that makes it large enough, and
/// the largest element is a stored reply.
pub const SNAPSHOT_BLOCK_BYTES_MAX: usize = 96 << 20;

/// Maximum size of the replies to a log entry that a node can store in a snapshot and send to another node,
/// in bytes. Only scripts in cluster version 5 can have longer ones.
pub const STORABLE_REPLY_BYTES_MAX: usize = SNAPSHOT_BLOCK_BYTES_MAX - SNAPSHOT_BLOCK_BYTES - (64 << 10);

/// Maximum size of the membership in a snapshot, in bytes.
pub const SNAPSHOT_MEMBERSHIP_BYTES_MAX: usize = 64 << 10;

/// Size of a snapshot chunk in a message, in bytes.
pub const SNAPSHOT_CHUNK_BYTES: usize = 256 << 10;

/// A snapshot that is being written is synced after this many bytes, so that no sync takes long.
pub const SNAPSHOT_SYNC_BYTES: u64 = 2 << 20;

/// Number of snapshots that are kept: the newest, and one more in case it is damaged.
pub const SNAPSHOTS_KEPT: usize = 2;

/// Maximum size of a decoded value, in bytes. Applies separately to the encoded data and to the list elements
/// in memory.
pub const DECODE_BYTES_MAX: usize = FRAME_BYTES_MAX;

/// Maximum depth of nested lists in a decoded value. The deepest reply can be in the list of a transaction,
/// and that in the list of replies to a batch.
pub const LIST_DEPTH_MAX: usize = REPLY_DEPTH_MAX + 2;

/// Additional size of a log entry besides the key and the value: timestamp, ids, token, options, lengths.
const COMMAND_HEAD_BYTES_MAX: usize = TOKEN_BYTES_MAX + 96;

/// Additional size of an append besides its entries.
const APPEND_HEAD_BYTES_MAX: usize = 128;

/// Default for the maximum number of steps when checking the linearizability of one group of keys. A step can
/// use some hundred bytes of memory.
pub const CHECK_STEPS_MAX: u64 = 2_000_000;

/// Maximum number of connections of the load generator.
pub const LOAD_CLIENTS_MAX: usize = 10_000;

/// Maximum number of requests in flight of the load generator.
pub const LOAD_IN_FLIGHT_MAX: usize = 1_000_000;

/// Maximum size of the requests in flight of the load generator, in bytes.
pub const LOAD_IN_FLIGHT_BYTES_MAX: usize = 256 << 20;

/// Maximum number of keys for the load generator.
pub const LOAD_KEYS_MAX: u32 = 1_000_000_000;

/// Maximum length of a reply that the load generator accepts, in bytes: a value and its header.
pub const LOAD_REPLY_BYTES_MAX: usize = VALUE_BYTES_MAX + (64 << 10);

/// Maximum number of requests that the load generator records in order to check the replies. Each takes 48
/// bytes.
pub const LOAD_HISTORY_MAX: usize = 4_000_000;

/// Encoded size of the error that replaces a reply beyond the limit, in bytes.
pub const ERROR_BYTES: usize = 72;

const _: () = assert!(
    2 * KEY_BYTES_MAX + VALUE_BYTES_MAX + 1024 <= COMMAND_BYTES_MAX,
    "a command with two keys and a value fits into a log entry"
);
const _: () = assert!(
    KEYS_PER_COMMAND_MAX * 64 <= COMMAND_BYTES_MAX,
    "the maximum number of short keys fits into a log entry"
);
const _: () = assert!(
    2 * TRANSACTION_COMMANDS_MAX * ERROR_BYTES < REPLY_BYTES_MAX,
    "the errors for all commands of a transaction leave room for other replies"
);
const _: () = assert!(
    REPLY_BYTES_PER_CLIENT_MAX <= STORED_REPLY_BYTES_MAX,
    "the stored replies of one client fit into the limit for all clients"
);
const _: () = assert!(
    READ_REPLY_BYTES <= REPLY_BYTES_BEFORE_TRANSACTION,
    "the replies to a batch of reads fit into a frame, even if the last one has the maximum size"
);
const _: () = assert!(
    COMMAND_BYTES_MAX + COMMAND_HEAD_BYTES_MAX + APPEND_HEAD_BYTES_MAX <= DECODE_BYTES_MAX,
    "an append with the largest command can be decoded"
);
const _: () = assert!(VALUE_BYTES_MAX + KEY_BYTES_MAX < REPLY_BYTES_MAX, "every value fits into a reply");
const _: () = assert!(
    ETCD_READ_BYTES_MAX < REPLY_BYTES_MAX && ETCD_READ_BYTES_MAX < ETCD_BUFFERS_BYTES_MAX,
    "the largest response to an etcd client fits into a reply and into the buffers"
);
const _: () = assert!(
    COURSE_KEY_BYTES_MAX + COURSE_VALUE_BYTES_MAX + COMMAND_HEAD_BYTES_MAX + APPEND_HEAD_BYTES_MAX
        <= COURSE_RAFT_BYTES_MAX,
    "an append with the largest entry fits into a course message"
);
const _: () = assert!(
    COURSE_KEY_BYTES_MAX <= KEY_BYTES_MAX && COURSE_VALUE_BYTES_MAX <= VALUE_BYTES_MAX,
    "the store accepts every key and value of the course protocol"
);
const _: () = assert!(
    COURSE_APPEND_BYTES_MAX + APPEND_HEAD_BYTES_MAX <= COURSE_RAFT_BYTES_MAX,
    "an append with several entries fits into a course message"
);
const _: () = assert!(
    COURSE_RAFT_BYTES_MAX.div_ceil(3) * 4 + 256 < COURSE_PACKET_BYTES_MAX / 2,
    "the largest message fits into 8 KiB, with base64 and envelope"
);
const _: () = assert!(
    REPLY_BYTES_BEFORE_TRANSACTION + REPLY_BYTES_MAX + KEYS_PER_COMMAND_MAX * ERROR_BYTES
        <= STORABLE_REPLY_BYTES_MAX,
    "the largest stored reply, with errors for commands that exceeded the limit, fits into a block"
);
const _: () = assert!(
    SNAPSHOT_BLOCK_BYTES + KEY_BYTES_MAX + VALUE_BYTES_MAX < SNAPSHOT_BLOCK_BYTES_MAX,
    "the largest key and value fit into a block of a snapshot"
);
const _: () = assert!(
    SNAPSHOT_MEMBERSHIP_BYTES_MAX <= SNAPSHOT_BLOCK_BYTES_MAX,
    "the membership fits into a block of a snapshot"
);
const _: () =
    assert!(2 * BLOCKING_COMMAND_BYTES_MAX < COMMAND_BYTES_MAX, "a command that waits fits into another one");
const _: () = assert!(
    BLOCKED_BYTES_MAX <= DECODE_BYTES_MAX && BLOCKED_BYTES_MAX < SNAPSHOT_BLOCK_BYTES_MAX,
    "all blocked clients fit into a block of a snapshot"
);
const _: () = assert!(SNAPSHOT_BLOCK_BYTES_MAX < u32::MAX as usize, "the length of a block is stored as u32");
const _: () = assert!(SNAPSHOT_CHUNK_BYTES + 1024 < FRAME_BYTES_MAX, "a snapshot chunk fits into a frame");
const _: () = assert!(
    REPLY_BYTES_BEFORE_TRANSACTION + REPLY_BYTES_MAX + 2 * FORWARDED_COMMANDS_MAX * ERROR_BYTES + (64 << 10)
        <= FRAME_BYTES_MAX,
    "the largest reply, with errors for commands that exceeded the limit, fits into a frame"
);
const _: () = assert!(
    FORWARDED_BYTES_MAX + (1 << 20) + (64 << 10) <= FRAME_BYTES_MAX,
    "the largest append fits into a frame"
);
const _: () = assert!(
    CLIENT_SHARE_BYTES_MIN <= CLIENT_BATCH_BYTES,
    "these are the minimum and the maximum share of a connection"
);
const _: () = assert!(
    CLIENT_BATCH_BYTES <= READ_REPLY_BYTES,
    "a connection with a permit can read at least as much as one with the maximum share"
);
const _: () = assert!(
    FOLLOWER_INFLIGHT_BYTES_MAX + COMMAND_BYTES_MAX + (2 << 20) < PEER_OUTPUT_BYTES_MAX,
    "a connection does not drop the entries that a leader sends to a follower"
);
const _: () = assert!(STORABLE_REPLY_BYTES_MAX < FRAME_BYTES_MAX, "a stored reply fits into a frame");
const _: () = assert!(SNAPSHOTS_KEPT > 0, "the newest snapshot is never deleted");
const _: () = assert!(WAL_RESERVE_BYTES < WAL_SEGMENT_BYTES / 2, "most of a segment is for log entries");
const _: () = assert!(
    (WAL_BATCH_BYTES as u64) < WAL_SEGMENT_BYTES - WAL_RESERVE_BYTES,
    "a segment has room for a full batch of writes"
);
const _: () = assert!(WAL_BATCH_BYTES < WAL_RECORD_BYTES_MAX, "a full batch of writes fits into a record");
const _: () = assert!(WAL_RECORD_BYTES_MAX <= u32::MAX as usize, "the length of a record is stored as u32");
const _: () = assert!(
    RESP_ARGUMENTS_MAX * "$1\r\nx\r\n".len() + "*1048576\r\n".len() <= RESP_REQUEST_BYTES_MAX,
    "the maximum number of one-byte arguments fits into a command"
);
const _: () = assert!(RESP_REQUEST_BYTES_MAX < u32::MAX as usize, "positions in a command fit into 32 bits");
const _: () = assert!(
    KEY_BYTES_MAX + VALUE_BYTES_MAX + RESP_LINE_BYTES_MAX < RESP_REQUEST_BYTES_MAX,
    "a SET with the longest key and value is not too large"
);
const _: () = assert!(
    VALUE_BYTES_MAX_V3 < VALUE_BYTES_MAX && REPLY_BYTES_MAX_V3 < REPLY_BYTES_MAX,
    "version 4 of the cluster accepts everything that version 3 accepts"
);
const _: () = assert!(
    RESP_UNAUTHENTICATED_ARGUMENTS_MAX < RESP_ARGUMENTS_MAX,
    "clients may send more after they have authenticated"
);
const _: () = assert!(
    RESP_UNAUTHENTICATED_REQUEST_BYTES_MAX < CLIENT_SHARE_BYTES_MIN,
    "the request of an unauthenticated client fits into the minimum share of a connection"
);
const _: () = assert!(
    RESP_REQUEST_BYTES_MAX < RESP_SKIPPED_ARGUMENT_BYTES_MAX,
    "an argument that is only slightly too large is skipped, and the connection remains open"
);
