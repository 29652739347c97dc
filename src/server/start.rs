//! Starts the threads of a node.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use log::{info, warn};
use mio::{Poll, Waker};
use quorate_base::limits::{
    ENTRY_READ_BYTES, LOG_REQUESTS_MAX, MAILBOX_BATCHES_MAX, REPLICAS_MAX, SNAPSHOT_CHUNK_BYTES,
    SNAPSHOT_REQUESTS_MAX,
};
use quorate_base::time::Span;
use quorate_net::Listener;
use quorate_node::ListenerRole;
use quorate_node::peers::{BETWEEN_SHARDS, ClientAddresses, ClusterKey, PeerSettings};
use quorate_node::recovery::{Findings, Storage};
use quorate_node::workers::{LogWorker, SnapshotWorker};
use quorate_node::{Node, SnapshotSchedule, expect_shard, hold_version, set_whole_room, take_no_turns};
use quorate_raft::Config;
use quorate_runtime::{Clock, MailboxSender, Placement, arbitrary_seed, mailbox};
use quorate_storage::disk::Directory;
use quorate_storage::node_files::NodeFiles;
use quorate_storage::wal::DamageAtStart;
use quorate_store::{MemoryLimit, PasswordHash, SupportedVersions};
use ring::rand::{SecureRandom, SystemRandom};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::allocator::Pages;
use super::certificates::Certificates;
use super::data_directory::{room, space};
use super::declared::Sources;
use super::event_loop::{EventLoop, LoopState, WAKE};
use super::heartbeat_thread::HeartbeatThread;
use super::host::Host;
use super::host_names::{self, HostNames};
use super::io_threads::IoThreads;
use super::job_threads::JobThreads;
use super::listeners::{Listeners, make_room_for_clients};
use super::log_handle::LogHandle;
use super::log_thread::LogThread;
use super::process_info;
use super::redis_files::{Replacement, forget_stop};
use super::redis_view;
use super::report::Report;
use super::settings::Settings;
use super::settings::threads::default_threads;
use super::snapshot_thread::SnapshotThread;

/// The settings and open files of a node.
pub struct Setup {
    /// The settings of the consensus core.
    pub config: Config,
    /// The identities and addresses of this node and of the others.
    pub peers: PeerSettings,
    /// The data directory.
    pub data: PathBuf,
    /// The file with the identities of the other nodes.
    pub files: NodeFiles<Directory>,
    /// The opened log and snapshots.
    pub storage: Storage<Directory>,
    /// The size of the memory pages.
    pub pages: Pages,
    /// The sockets on which the node listens.
    pub listeners: Listeners,
    /// The certificates in `listeners`, if there are any, to read them again when they change.
    pub certificates: Option<Certificates>,
    /// Minimum growth of the log between two snapshots, in bytes.
    pub snapshot_bytes: u64,
    /// Maximum length of a value, in bytes.
    pub value_bytes_max: usize,
    /// The limit for the memory of all keys, until CONFIG SET changes it for the whole cluster.
    pub memory_limit: MemoryLimit,
    /// Limit for the messages that a subscriber has not read, in bytes.
    pub subscriber_bytes_max: usize,
    /// Maximum number of client connections. The limit of the operating system may allow fewer.
    pub clients_max: usize,
    /// Whether clients of other machines are rejected as long as there is no password.
    pub is_protected: bool,
    /// The password that the user `default` gets if the cluster has no users yet.
    pub first_password: Option<PasswordHash>,
    /// Whether the user `default` gets `first_password` and all permissions even if the cluster has users.
    pub resets_password: bool,
    /// The cluster versions that this node supports.
    pub versions: SupportedVersions,
    /// Whether the log has a thread of its own.
    pub placement: Placement,
    /// The signals that end the process or reload its certificates.
    pub signals: Signals,
    /// Called once, when the node can serve clients.
    pub on_ready: Box<dyn Fn()>,
}

/// The settings that [`Setup`] lacks.
#[derive(Default)]
pub(super) struct Options {
    /// Only those are used that `Setup` has no field for.
    pub(super) settings: Settings,
    /// The roles of the listeners for clients.
    pub(super) roles: Vec<ListenerRole>,
    /// See `Node::announce_for_sentinel`.
    pub(super) for_sentinel: Option<[ClientAddresses; 2]>,
    /// Where browsers find the dashboard of this node.
    pub(super) http_url: Option<String>,
    pub(super) declared: Sources,
    /// Set if the node runs as `redis-server`.
    pub(super) replacement: Option<Replacement>,
    /// See [`Settings::compared_fields`].
    pub(super) compared_settings: String,
    /// Whether another shard has called this node before its start.
    pub(super) is_called_as_shard: bool,
}

impl Options {
    /// Those that the settings contain.
    pub(super) fn of(settings: &Settings, peer_secrets: &[u8]) -> Options {
        let compared_settings = settings.compared_fields() + &secrets_field(peer_secrets);
        Options { settings: settings.clone(), compared_settings, ..Options::default() }
    }
}

/// The line of INFO that shows how far a change of the secret has got. Like `peer_secret_tag`, it has only
/// 16 bits of a MAC for each secret.
fn secrets_field(secrets: &[u8]) -> String {
    let tag = |secret| format!("{:04x}", ClusterKey::new(BETWEEN_SHARDS, secret).tag());
    let tags: Vec<String> = secrets.split(|byte| *byte == b'\n').map(tag).collect();
    format!("peer_secret_file_of_node:{}\r\n", tags.join("+"))
}

/// Delays the effect of signals until the node runs, so that they do not interrupt the recovery of the log.
///
/// # Errors
///
/// If the signal handlers cannot be installed.
pub fn catch_signals() -> io::Result<Signals> {
    Signals::new([SIGTERM, SIGINT, SIGHUP])
}

/// After this time without a result, the client gets an error. This is shorter than the timeouts of client
/// libraries, so that they receive the error. Requests wait longer if the election timeout is long, because
/// otherwise they would fail whenever the leader changes.
const REQUEST_TIMEOUT_MIN: Span = Span::milliseconds(2_000);

/// Requests never wait longer than this, however long the election timeout is. So `quorate status` and
/// `quorate backup`, which wait for ten seconds, still receive the error.
const REQUEST_TIMEOUT_MAX: Span = Span::milliseconds(8_000);

/// Runs a node until the process gets SIGTERM or SIGINT.
///
/// # Errors
///
/// An error of the event loop, of a disk, or of a thread that cannot be started.
pub fn run(setup: Setup) -> io::Result<()> {
    let mut options = Options::default();
    options.settings.io_threads = default_threads();
    options.settings.tcp_keepalive = 300;
    run_in(Host::Process, setup, options)
}

/// The schedule for the snapshots of a node that has just recovered.
fn snapshot_schedule(
    growth_min: u64,
    placement: Placement,
    data: &Path,
    storage: &Storage<Directory>,
) -> SnapshotSchedule {
    let last_bytes = storage.recovered.snapshot.map_or(0, |id| id.bytes);
    let mut schedule = SnapshotSchedule::new(growth_min, last_bytes, storage.written_at_snapshot);
    schedule.count_recovery(storage.findings.duration, storage.writer.written_bytes());
    schedule.watch_disk(process_info::disk_space);
    set_whole_room(&mut schedule, space::file_system_bytes(data));
    let (start, next) = storage.writer.range();
    let (record, file) = room::open(data, next > start.index.next());
    schedule.keep_disk_record(record, file);

    if placement == Placement::Fused {
        take_no_turns(&mut schedule);
    }
    schedule
}

/// Runs a node on this thread until it has shut down or halted.
pub(super) fn run_in(host: Host, setup: Setup, mut options: Options) -> io::Result<()> {
    let Setup { config, peers, mut files, storage, listeners, signals, on_ready, pages, .. } = setup;
    let (clock, seed) = (Clock::start(), arbitrary_seed());
    let schedule = snapshot_schedule(setup.snapshot_bytes, setup.placement, &setup.data, &storage);
    take_directory(setup.data, &options)?;
    let Storage { recovered, store, writer, snapshots, findings, .. } = storage;
    let (log_bytes, damage) = (writer.stored_bytes(), writer.damage());
    let (clients_max, sockets_max) =
        limit_clients(&listeners, &peers, options.settings.io_threads, setup.clients_max);
    let poll = Poll::new()?;
    let (to_node, reports) = mailbox(MAILBOX_BATCHES_MAX, Some(Waker::new(poll.registry(), WAKE)?));
    let (to_snapshots, for_snapshots) = mailbox(SNAPSHOT_REQUESTS_MAX, None);
    let log = start_log(&host, setup.placement, LogWorker::new(writer, ENTRY_READ_BYTES), &to_node, clock)?;
    let snapshots = SnapshotWorker::new(snapshots, SNAPSHOT_CHUNK_BYTES);
    let snapshot_thread = SnapshotThread::new(snapshots, for_snapshots, to_node.clone(), clock);
    start_snapshots(&host, snapshot_thread)?;
    let ((to_lookups, names), node) = (mailbox(REPLICAS_MAX, None), to_node.clone());
    host.spawn("host names", move || host_names::run(&names, &node, clock))?;
    // The thread for the certificates ends when this sender is dropped.
    let to_certificates = start_certificates(&host, setup.certificates, to_node.clone(), clock)?;
    let state = start_declarations(&host, &mut options, to_node.clone(), clock)?;
    let jobs = JobThreads::start_first(&host, to_node.clone())?;
    let io = IoThreads::start(&host, options.settings.io_threads, sockets_max, &to_node, clock)?;
    match &host {
        Host::Process => listen_to_signals(signals, to_node, to_certificates.clone())?,
        Host::Embedded(embedded) => embedded.attach(to_node),
    }
    let heartbeats = HeartbeatThread::start(&host, clock, config.election_timeout)?;
    let node = quorate_node::Setup {
        request_timeout: config.election_timeout.times(2).clamp(REQUEST_TIMEOUT_MIN, REQUEST_TIMEOUT_MAX),
        config,
        recovered,
        store,
        snapshots: schedule,
        log_bytes,
        peers,
        clients_max,
        value_bytes_max: setup.value_bytes_max,
        memory_limit: setup.memory_limit,
        subscriber_bytes_max: setup.subscriber_bytes_max,
        process: process_info::read,
        random: fill_randomly,
        is_protected: setup.is_protected,
        first_password: setup.first_password,
        resets_password: setup.resets_password,
        versions: setup.versions,
        seed,
    };
    let node = create_node(node, (findings, damage), &mut files, clock, &options, &listeners)?;
    let (snapshots, host_names) = (to_snapshots, HostNames::new(to_lookups));
    EventLoop {
        host,
        poll,
        clock,
        node,
        listeners,
        roles: options.roles,
        files,
        reports,
        log,
        snapshots,
        jobs,
        io,
        heartbeats,
        pages: pages.with_memory_limit(setup.memory_limit),
        host_names,
        on_ready,
        state,
    }
    .run(options.replacement)
}

/// Makes this the data directory of the node on this thread.
fn take_directory(data: PathBuf, options: &Options) -> io::Result<()> {
    if options.replacement.is_none() {
        forget_stop(&data)?;
    }
    process_info::set_data_directory(data);
    Ok(())
}

/// Starts the thread that declares passwords and users. Returns the state of the event loop, whose end
/// also ends that thread.
fn start_declarations(
    host: &Host,
    options: &mut Options,
    node: MailboxSender<Report>,
    clock: Clock,
) -> io::Result<LoopState> {
    let declarations = std::mem::take(&mut options.declared).start(host, node, clock)?;
    Ok(LoopState::new(declarations, options.settings.shutdown_wait, options.settings.http_tls_only))
}

/// Creates the node, with the results of its recovery and a clock for the time of its log entries.
fn create_node(
    setup: quorate_node::Setup,
    (findings, damage): (Findings, DamageAtStart),
    files: &mut NodeFiles<Directory>,
    clock: Clock,
    options: &Options,
    listeners: &Listeners,
) -> io::Result<Node> {
    static CLOCK: LazyLock<Clock> = LazyLock::new(Clock::start);
    let process = setup.peers.process.number;
    let facts =
        redis_view::facts(&options.settings, listeners, options.replacement.as_ref(), setup.is_protected);
    let mut node = Node::new(setup, clock.present());
    quorate_commands::show_server(&node.ports.redis.state().statistics.borrow(), facts);
    if options.settings.local_reads {
        node.group.enable_local_reads(process);
    }
    if options.settings.sharded || options.is_called_as_shard {
        expect_shard(&mut node.group);
    }
    if let Some(version) = options.settings.held_version() {
        info!("cluster-version-max is set: this node lets the cluster activate no version above {version}");
        hold_version(&mut node.group, version);
    }
    node.group.watch_memory(process_info::measure_memory);
    if options.roles.contains(&ListenerRole::Single) {
        node.ports.redis.act_as_single_server();
    }
    if let Some(addresses) = options.for_sentinel.clone() {
        node.announce_for_sentinel(clock.now(), addresses);
    }
    if !options.settings.redis_version.is_empty() {
        node.ports.redis.report_version(&options.settings.redis_version);
    }
    node.auto_membership.is_enabled = options.settings.auto_membership;
    node.ports.has_certificate_users = options.settings.tls_certificate_users;
    node.ports.announce_dashboard(options.http_url.clone());
    if let Some(address) = files.read_successor().map_err(io::Error::other)? {
        node.group.start_superseded(&address, &mut node.peers);
    }
    node.group.begin_process(findings, || CLOCK.now());
    node.group.protect_files(clock.now(), damage);
    let modes = node.ports.redis.state().modes;
    modes.tcp_keepalive.set(options.settings.tcp_keepalive);
    modes.socket_mode.set(options.settings.unixsocketperm);
    modes.compared_settings.get_or_init(|| options.compared_settings.clone());
    Ok(node)
}

/// Logs and returns the limit for the clients of each port. Also returns the number of file descriptors for
/// the clients of all ports.
fn limit_clients(
    listeners: &Listeners,
    peers: &PeerSettings,
    io_threads: usize,
    wanted: usize,
) -> (usize, usize) {
    let has_etcd = !listeners.etcd.is_empty();
    let possible = make_room_for_clients(wanted, peers.addresses.len(), io_threads, listeners);
    if possible < wanted {
        warn!(
            "the limit for open files allows only {possible} clients, but clients-max is {wanted}; raise \
             'ulimit -Hn', or LimitNOFILE with systemd"
        );
    }

    log_addresses(listeners, possible.min(wanted));
    (possible.min(wanted), possible * (1 + usize::from(has_etcd)))
}

/// Logs where the node listens.
fn log_addresses(listeners: &Listeners, clients_max: usize) {
    let addresses = |listeners: &[Listener]| {
        let addresses = listeners.iter().filter_map(|listener| listener.address().ok());
        let mut texts: Vec<_> = addresses.map(|address| address.to_string()).collect();
        // A host name has a listener for each of its addresses.
        texts.dedup();
        texts.join(", ")
    };
    info!("listening for clients at {}; client limit: {clients_max}", addresses(&listeners.clients));
    if !listeners.peers.is_empty() {
        info!("listening for other nodes at {}", addresses(&listeners.peers));
    }
    if !listeners.http.is_empty() {
        info!("listening for HTTP at {}", addresses(&listeners.http));
    }
    if !listeners.etcd.is_empty() {
        info!("listening for clients of the etcd API at {}", addresses(&listeners.etcd));
    }
}

/// Fills a buffer with random bytes of the operating system.
fn fill_randomly(bytes: &mut [u8]) {
    SystemRandom::new().fill(bytes).expect("the operating system has random bytes");
}

/// Starts the log thread, unless the settings say that the node thread does its work.
fn start_log(
    host: &Host,
    placement: Placement,
    worker: LogWorker<Directory>,
    node: &MailboxSender<Report>,
    clock: Clock,
) -> io::Result<LogHandle> {
    let worker = worker.with_reservations();
    if placement == Placement::Fused {
        return Ok(LogHandle::Fused(Box::new(worker)));
    }
    let (log, for_log) = mailbox(LOG_REQUESTS_MAX, None);
    let thread = LogThread::new(worker, for_log, node.clone(), clock);
    host.spawn("log", move || thread.run())?;
    Ok(LogHandle::Split(log))
}

/// Starts the snapshot thread. It has a low priority, except with little memory: there, writes often wait for
/// a snapshot (R37), so other processes must not be able to delay it.
fn start_snapshots(host: &Host, thread: SnapshotThread<Directory>) -> io::Result<()> {
    let is_background = !process_info::has_little_memory();
    host.spawn("snapshots", move || {
        if is_background {
            quorate_runtime::run_in_background();
        }
        thread.run()
    })?;
    Ok(())
}

/// Starts the thread that reloads the certificates, if there are any. Returns its mailbox.
fn start_certificates(
    host: &Host,
    certificates: Option<Certificates>,
    node: MailboxSender<Report>,
    clock: Clock,
) -> io::Result<Option<MailboxSender<()>>> {
    let Some(certificates) = certificates else { return Ok(None) };
    let (sender, reload_requests) = mailbox(1, None);
    host.spawn("certificates", move || certificates.watch(&reload_requests, &node, clock))?;
    Ok(Some(sender))
}

/// Starts the thread that handles signals. The first SIGTERM or SIGINT shuts the node down, and the second
/// one ends the process immediately. SIGHUP reloads the certificates.
fn listen_to_signals(
    mut signals: Signals,
    node: MailboxSender<Report>,
    certificates: Option<MailboxSender<()>>,
) -> io::Result<()> {
    quorate_runtime::spawn("signals", move || {
        let mut is_ending = false;
        for signal in signals.forever() {
            match (signal, &certificates) {
                // If the mailbox is full, the certificates are about to be reloaded anyway.
                (SIGHUP, Some(certificates)) => drop(certificates.try_send(())),
                (SIGHUP, None) => info!("SIGHUP has no effect, because there are no certificates to reload"),
                _ if std::mem::replace(&mut is_ending, true) => {
                    signal_hook::low_level::emulate_default_handler(signal)?;
                }
                // If this fails, the node has ended, and the process ends soon.
                (SIGINT, _) => drop(node.send(Report::Interrupt)),
                _ => drop(node.send(Report::Terminate)),
            }
        }
        Ok(())
    })?;
    Ok(())
}
