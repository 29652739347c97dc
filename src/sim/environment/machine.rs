//! A simulated machine with its disks and clocks.

use std::collections::BTreeMap;

use quorate_base::identity::Incarnation;
use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Now, Span};
use quorate_group::peers::BusyHeartbeats;
use quorate_group::{ConnectionId, Job};
use quorate_node::Node;
use quorate_raft::{Config, Index, NodeId};
use quorate_replica::{Replica, RequestNumber};
use quorate_storage::disk::SimDisk;
use quorate_storage::wal::Identity;

use crate::bugs::bug_state::BugState;
use crate::environment::data_directory::{DataDirectory, NodeSettings, Workers};
use crate::environment::events::{Event, Report};
use crate::environment::wires::{Side, WireId};
use crate::runs::settings::Settings;

/// A running node.
pub(crate) struct Process {
    pub(crate) node: Node,
    pub(crate) workers: Workers,
}

/// A request of a node at the last check of its timeout.
pub(crate) struct WaitingRequest {
    /// When its timeout has last begun, on the node's clock for requests.
    pub(crate) since: Instant,
    pub(crate) may_take_effect: bool,
}

/// A machine with its disks and clocks, and the node that runs on it.
pub(crate) struct Machine {
    pub(crate) data: DataDirectory,
    pub(crate) process: Option<Process>,
    /// Increases with each start of the process.
    pub(crate) process_number: u64,
    /// The connections of the process: for the id that the node uses, the simulated connection, and which of
    /// its two ends belongs to this machine.
    pub(crate) wires: BTreeMap<ConnectionId, (WireId, Side)>,
    /// When the process was started, in true time.
    pub(crate) started: Instant,
    /// The rate of the monotonic clock, in thousandths of the true rate.
    pub(crate) rate: u64,
    /// The error of the wall clock without its drift, in milliseconds: the initial error plus all jumps.
    /// Positive if the clock is ahead.
    pub(crate) wall_error: i64,
    /// The drift of the wall clock, in milliseconds per second.
    pub(crate) drift: i64,
    /// When the wall clock was last wrong.
    pub(crate) wrong_clock_at: Option<Instant>,
    /// The jobs of the process that have not ended, by their numbers.
    pub(crate) jobs: BTreeMap<u64, Job>,
    /// The reports of the storage workers and jobs for the next turn.
    pub(crate) reports: Vec<Report>,
    /// Whether a turn is already scheduled because of new input. Further input waits for the same turn.
    pub(crate) has_input: bool,
    /// The time of the next turn.
    pub(crate) turn_at: Option<Instant>,
    /// The time of the earliest `Wake` event in the queue. After a restart, it can be earlier than `turn_at`,
    /// because events are not removed from the queue.
    pub(crate) wake_event_at: Option<Instant>,
    /// Since when the node may have entries that it has not passed to the log worker.
    pub(crate) unwritten_since: Option<Instant>,
    /// Until when the process executes the commands of its last turn.
    pub(crate) busy_until: Instant,
    /// If a turn was interrupted by a pause: the time when the turn began.
    pub(crate) turn_began: Option<Now>,
    /// The number of consecutive turns that were each followed by another turn without a pause.
    pub(crate) busy_turns: u32,
    /// The last entry that its node had executed after its last turn.
    pub(crate) last_applied: Index,
    pub(crate) is_paused: bool,
    /// The heartbeats of a process that counts as paused because it executes a long script.
    pub(crate) busy: Option<BusyHeartbeats>,
    /// Whether turns and disk operations take longer.
    pub(crate) is_slow: bool,
    /// The time of every sync of the log, and until when the disk stalls, if these are not random.
    pub(crate) exact_disk: Option<(Span, Instant)>,
    /// For how long each step of a snapshot stalls that disk.
    pub(crate) exact_snapshot_step: Option<Span>,
    /// Whether the machine is without power. Then it does not respond to packets.
    pub(crate) is_powered_off: bool,
    /// The bit on one of its disks that has flipped permanently. The node may not have read it yet.
    pub(crate) flipped_bit: Option<Bit>,
    /// Whether its log or its snapshots were ever damaged, and whether the repair file was.
    pub(crate) was_damaged: bool,
    pub(crate) has_damaged_repair_file: bool,
    pub(crate) is_disk_full: bool,
    /// Whether the last record of the log will be damaged before the next start.
    pub(crate) loses_last_record: bool,
    /// Whether one of the next disk operations will fail.
    pub(crate) will_disk_fail: bool,
    /// The number of snapshots at the start of the process. The limit for stored snapshots (B3) is at least
    /// this number.
    pub(crate) snapshots_found: usize,
    /// Whether the machine stays down until the end of the run.
    pub(crate) is_lost: bool,
    /// Whether the log worker is in the middle of a step.
    pub(crate) log_is_busy: bool,
    /// Whether the snapshot worker is in the middle of a step.
    pub(crate) snapshots_are_busy: bool,
    /// Worker steps that finished while the process was paused.
    pub(crate) deferred: Vec<Event>,
    /// The client requests in progress at the node, to check that they time out.
    pub(crate) requests: BTreeMap<RequestNumber, WaitingRequest>,
    /// When `requests` was last checked.
    pub(crate) checked_at: Instant,
    /// The last applied entry at that time.
    pub(crate) checked_applied: Index,
    /// For `Bug::LyingDisk`: an old copy of the log's disk. After a power failure, it takes the place of the
    /// disk.
    pub(crate) old_log: Option<SimDisk>,
    pub(crate) bug_state: BugState,
    /// For `Bug::ClockStopsInPause`: how long the monotonic clock stood still.
    pub(crate) clock_stopped: Span,
    pub(crate) paused_at: Instant,
    /// The connections that were closed at the end of a long pause, each with its request in progress then.
    pub(crate) abandoned: BTreeMap<ConnectionId, Option<RequestNumber>>,
    /// Number of snapshots received since the faults stopped.
    pub(crate) snapshots_after_faults: u64,
    /// The last entry in the last snapshot that it has received.
    pub(crate) last_received_snapshot: Index,
    /// The process, and the numbers of operations of its disks, when a copy of the disks was last checked.
    checked_disks: Option<(u64, [u64; 3])>,
}

/// One of the disks of a [`DataDirectory`](crate::DataDirectory).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskName {
    Log,
    Snapshots,
    /// The files `identity` and `peers`.
    SmallFiles,
}

/// A bit on one of a node's disks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Bit {
    pub(crate) disk: DiskName,
    pub(crate) file: String,
    /// The position of the byte in the file.
    pub(crate) offset: usize,
    /// The number of the bit in the byte, from 0 to 7.
    pub(crate) bit: u8,
}

impl Process {
    pub(crate) fn replica(&self) -> &Replica {
        &self.node.group.replica
    }

    /// Whether the last log write still waits for space in the log worker's queue. Until there is space, the
    /// node creates no other write.
    pub(crate) fn is_write_blocked(&self) -> bool {
        self.node.storage.write.is_some()
    }
}

impl Machine {
    /// Whether a bit on one of its disks has flipped.
    pub(crate) fn has_flipped_bit(&self) -> bool {
        self.flipped_bit.is_some()
    }

    pub(crate) fn new(settings: &Settings, id: u16, prng: &mut Prng) -> Machine {
        let incarnation = Incarnation(prng.next_u64());
        let mut config = Config { id: NodeId(id), ..settings.config.clone() };
        // A node that joins later does not know the founders.
        if !config.voters.contains(&config.id) {
            config.voters.clear();
        }
        let data = DataDirectory::new(NodeSettings {
            config,
            identity: Identity { cluster: settings.cluster(), node: NodeId(id), incarnation },
            options: settings.options,
            snapshot_bytes: settings.snapshot_bytes,
            chunk_bytes: settings.chunk_bytes,
            read_back_bytes: settings.read_back_bytes,
            versions: settings.versions,
        });
        Machine {
            data,
            process: None,
            process_number: 0,
            wires: BTreeMap::new(),
            started: Instant(0),
            rate: settings.rates[usize::from(id)],
            wall_error: i64::try_from(prng.below(100)).expect("small"),
            drift: settings.drifts[usize::from(id)],
            wrong_clock_at: None,
            jobs: BTreeMap::new(),
            reports: Vec::new(),
            has_input: false,
            turn_at: None,
            wake_event_at: None,
            unwritten_since: None,
            busy_until: Instant(0),
            turn_began: None,
            busy_turns: 0,
            last_applied: Index(0),
            is_paused: false,
            busy: None,
            is_slow: false,
            exact_disk: None,
            exact_snapshot_step: None,
            is_powered_off: false,
            flipped_bit: None,
            was_damaged: false,
            has_damaged_repair_file: false,
            is_disk_full: false,
            will_disk_fail: false,
            loses_last_record: false,
            is_lost: false,
            snapshots_found: 0,
            log_is_busy: false,
            snapshots_are_busy: false,
            deferred: Vec::new(),
            requests: BTreeMap::new(),
            checked_at: Instant(0),
            checked_applied: Index(0),
            old_log: None,
            bug_state: BugState::default(),
            clock_stopped: Span(0),
            paused_at: Instant(0),
            abandoned: BTreeMap::new(),
            snapshots_after_faults: 0,
            last_received_snapshot: Index(0),
            checked_disks: None,
        }
    }

    /// Whether the disks may have changed since the last call.
    pub(crate) fn take_disk_change(&mut self) -> bool {
        let present = (self.process_number, self.data.disks().map(SimDisk::operations));
        // Faults change the disks of a stopped node without an operation.
        self.checked_disks.replace(present) != Some(present) || self.process.is_none()
    }

    pub(crate) fn id(&self) -> u16 {
        self.data.settings.config.id.0
    }
}
